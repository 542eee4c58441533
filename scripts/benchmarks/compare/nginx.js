// The health checks and the redirect of nginx.conf.

// Notes since when a node has answered 200. An active node is asked at every other turn: 100 ms.
// The others are asked once a second, and at each turn while no node is active.
async function check(node) {
  const active = ngx.shared.active;
  const turns = active.has(node) ? 2 : active.size() ? 20 : 1;
  if (ngx.shared.turns.incr(node, 1) % turns) return;
  try {
    // njs looks for the Host among the certificate's names, and the nodes are given by address.
    const options = {headers: {Host: 'localhost'}};
    const answer = await ngx.fetch('https://' + node + '/v1/sys/health', options);
    if (answer.status == 200) active.add(node, Date.now());
    else active.delete(node);
  } catch (error) {
    active.delete(node);
  }
}

// Of two active nodes, the one that began later wins. Without one, it looks again every 5 ms.
function redirect(request) {
  const deadline = Date.now() + ${HOLD} * 1000;
  (function look() {
    const newest = ngx.shared.active.items().sort((one, other) => other[1] - one[1])[0];
    if (newest) request.return(307, 'https://' + newest[0] + request.variables.request_uri);
    else if (Date.now() >= deadline) request.return(503);
    else setTimeout(look, 5);
  })();
}

export default {
  redirect,
  a: () => check('${NODE_A}'),
  b: () => check('${NODE_B}'),
  c: () => check('${NODE_C}'),
};
