"""--check-replacement refuses a chain exactly if curl or Go, trusting only the root, rejects it."""

import datetime
import subprocess

import pytest

from harness.authority import AUTHORITY, LEAF, Authority, join

pytestmark = pytest.mark.clients

DAY = datetime.timedelta(days=1)
PAST = {"start": -9 * DAY, "end": -2 * DAY}
CRITICAL = "1.3.6.1.4.1.32473.1=critical,DER:05:00\n"
FOR_CLIENTS = "extendedKeyUsage=clientAuth\n"
GO_CLIENT = """package main
import ("crypto/tls"; "log"; "os")
func main() {
	if _, err := tls.Dial("tcp", os.Args[1], nil); err != nil { log.Fatal(err) }
}
"""
LEAVES = {
    "renewed": {},
    "expired": PAST,
    "not yet valid": {"start": DAY},
    "critical extension": {"extensions": LEAF + CRITICAL},
    "for clients": {"extensions": LEAF + FOR_CLIENTS},
    "no SAN": {"extensions": "basicConstraints=CA:FALSE\n"},
    "only a URI": {"extensions": "subjectAltName=URI:spiffe://example.com/vault\n"},
}
INTERMEDIATES = {
    "reissued": {},
    "expired": PAST,
    "critical extension": {"extensions": AUTHORITY + CRITICAL},
    "for clients": {"extensions": AUTHORITY + FOR_CLIENTS},
    "name constraints":
        {"extensions": AUTHORITY + "nameConstraints=critical,permitted;DNS:example.org\n"},
    "no CA": {"extensions": "basicConstraints=critical,CA:FALSE\n"},
    "path length 0": {"extensions": "basicConstraints=critical,CA:TRUE,pathlen:0\n"},
}


def chains(root, upper, lower, directory):
    """Yields each name, with the live chain's files above the leaf, the new leaf and its chain."""
    usual = [lower.certificate, upper.certificate]
    for name, options in LEAVES.items():
        yield f"leaf: {name}", usual, lower.issue(**options), usual
    for index, (label, issuer, authority) in enumerate(
            [("Lower", upper, lower), ("Upper", root, upper)]):
        def changed(*certificates, index=index):
            return [*usual[:index], *certificates, *usual[index + 1:]]

        yield f"{label}: missing", usual, lower.issue(), changed()
        for name, options in INTERMEDIATES.items():
            new = issuer.issue(label, key=authority.pair.key, **{"extensions": AUTHORITY} | options)
            yield f"{label}: {name}", usual, lower.issue(), changed(new.certificate)
            if name == "expired":
                yield f"{label}: expired spare", usual, lower.issue(), [*usual, new.certificate]
    old_root = Authority(directory / "old-root", "Old root")
    cross = old_root.issue("Root", extensions=AUTHORITY, key=root.pair.key, **PAST).certificate
    yield "expired cross-certificate dropped", [*usual, cross], lower.issue(), usual
    yield "expired cross-certificate kept", [*usual, cross], lower.issue(), [*usual, cross]
    expired_root = root.issue("Root", extensions=AUTHORITY, key=root.pair.key, **PAST).certificate
    yield "expired root beside its reissue", usual, lower.issue(), [
        *usual, expired_root, root.certificate]


def test_each_chain(binary, serving, tmp_path):
    def succeeds(*command, **options):
        return subprocess.run(command, capture_output=True, timeout=60, **options).returncode == 0

    (tmp_path / "client.go").write_text(GO_CLIENT)
    subprocess.run(["go", "build", "client.go"], cwd=tmp_path, check=True)
    root = Authority(tmp_path / "root")
    upper = Authority(tmp_path / "upper", "Upper", root)
    lower = Authority(tmp_path / "lower", "Lower", upper)
    only_root = {"SSL_CERT_FILE": root.certificate, "SSL_CERT_DIR": "/nonexistent"}
    verdicts, clients = {}, {}
    for name, above_live, leaf, above in chains(root, upper, lower, tmp_path):
        live = join(tmp_path / "live.pem", lower.issue().certificate, *above_live)
        files = ("-c", join(tmp_path / "new.pem", leaf.certificate, *above), "-k", leaf.key)
        verdicts[name] = succeeds(binary, "--check-replacement", live, *files)
        run = serving(*files, tls=False)
        address = f"localhost:{run.port}"
        by_curl = succeeds("curl", "--cacert", root.certificate, f"https://{address}/")
        by_go = succeeds(tmp_path / "client", address, env=only_root)
        run.kill()
        clients[name] = by_curl and by_go
        print(f"{name}: curl {by_curl}, Go {by_go}")
    assert verdicts == clients
    assert set(clients.values()) == {True, False}
