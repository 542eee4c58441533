-- Chooses the node for haproxy.cfg, holds requests, and spares the standbys most checks.
local hold = tonumber(os.getenv("HOLD") or 10) -- seconds
local since = {} -- for each server that is up, when it came up

local function now()
  local time = core.now()
  return time.sec + time.usec / 1e6
end

-- Of two active nodes, the one that began later wins.
local function newest()
  local found
  for name, time in pairs(since) do
    if not found or time > since[found] then found = name end
  end
  return found
end

local function check(standbys_too)
  for name, server in pairs(core.backends.vault.servers) do
    if standbys_too or since[name] then server:check_enable() else server:check_disable() end
  end
end

core.event_sub({"SERVER_UP", "SERVER_DOWN"}, function(event, server)
  if server.proxy_name ~= "vault" then return end
  since[server.name] = event == "SERVER_UP" and now() or nil
  check(not newest())
end)

-- While a node is active, standbys are checked for a little more than `inter` in each second.
core.register_task(function()
  while true do
    check(true)
    core.msleep(110)
    check(not newest())
    core.msleep(890)
  end
end)

core.register_action("find_node", {"http-req"}, function(txn)
  local began = now()
  -- A long election holds a thousand requests, so they poll less often after the first second.
  while not newest() and now() < began + hold do core.msleep(now() < began + 1 and 5 or 100) end
  local name = newest()
  if name then txn:set_var("txn.node", os.getenv("NODE_" .. name:upper())) end
end)
