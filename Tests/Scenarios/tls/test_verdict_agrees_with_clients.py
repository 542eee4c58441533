"""--check-replacement agrees with real clients that trust only the roots.

It refuses what curl or Go rejects, warns about what only Python's strict mode rejects, and is
otherwise silent.
"""

import datetime
import os
import socket
import ssl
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


def curve(name):
    return "ec", "-pkeyopt", f"ec_paramgen_curve:{name}"


LEAVES = {
    "renewed": {},
    "expired": PAST,
    "not yet valid": {"start": DAY},
    "critical extension": {"extensions": LEAF + CRITICAL},
    "for clients": {"extensions": LEAF + FOR_CLIENTS},
    "no SAN": {"extensions": "basicConstraints=CA:FALSE\n"},
    "only a URI": {"extensions": "subjectAltName=URI:spiffe://example.com/vault\n"},
    **{name: {"kind": curve(name)} for name in ("P-384", "P-521", "brainpoolP256r1", "secp256k1")},
    **{name: {"kind": (name,)} for name in ("rsa", "rsa-pss", "ed25519", "ed448")},
}
INTERMEDIATES = {
    "reissued": {},
    "expired": PAST,
    "critical extension": {"extensions": AUTHORITY + CRITICAL},
    "for clients": {"extensions": AUTHORITY + FOR_CLIENTS},
    "name constraints":
        {"extensions": AUTHORITY + "nameConstraints=critical,permitted;DNS:example.org\n"},
    "no CA": {"extensions": "basicConstraints=critical,CA:FALSE\n"},
    "no basic constraints": {"extensions": "keyUsage=critical,keyCertSign\n"},
    "no key usage": {"extensions": "basicConstraints=critical,CA:TRUE\n"},
    "not critical": {"extensions": "basicConstraints=CA:TRUE\nkeyUsage=keyCertSign\n"},
    "path length 0": {"extensions": "basicConstraints=critical,CA:TRUE,pathlen:0\n"},
}


def chains(root, upper, lower, next_root, directory):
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
    next_upper = Authority(directory / "next-upper", "Next upper", next_root)
    next_lower = Authority(directory / "next-lower", "Next lower", next_upper)
    links = [next_lower.certificate, next_upper.certificate]
    for count in range(3):
        yield f"new issuer, {count} of 2 links", usual, next_lower.issue(), links[:count]
    unknown = Authority(directory / "unknown", "Unknown")
    yield "unknown root", usual, unknown.issue(), [unknown.certificate]
    brainpool = Authority(directory / "brainpool", "Brainpool", root, curve("brainpoolP256r1"))
    yield "brainpool intermediate", usual, brainpool.issue(), [brainpool.certificate]


def strict_python_connects(port, roots):
    """As Python 3.13 does by default."""
    context = ssl.create_default_context(cafile=roots)
    context.verify_flags |= ssl.VERIFY_X509_STRICT | ssl.VERIFY_X509_PARTIAL_CHAIN
    try:
        with socket.create_connection(("127.0.0.1", port), timeout=60) as connection:
            context.wrap_socket(connection, server_hostname="localhost").close()
    except ssl.SSLError:
        return False
    return True


def test_each_chain(binary, serving, tmp_path):
    def run(*command):
        return subprocess.run(
            command, capture_output=True, text=True, timeout=60, env=os.environ | only_roots)

    (tmp_path / "client.go").write_text(GO_CLIENT)
    subprocess.run(["go", "build", "client.go"], cwd=tmp_path, check=True)
    root, next_root = Authority(tmp_path / "root"), Authority(tmp_path / "next", "Next root")
    upper = Authority(tmp_path / "upper", "Upper", root)
    lower = Authority(tmp_path / "lower", "Lower", upper)
    roots = join(tmp_path / "roots.pem", root.certificate, next_root.certificate)
    only_roots = {"SSL_CERT_FILE": str(roots), "SSL_CERT_DIR": "/nonexistent"}
    verdicts, expected = {}, {}
    for name, above_live, leaf, above in chains(root, upper, lower, next_root, tmp_path):
        live = join(tmp_path / "live.pem", lower.issue().certificate, *above_live)
        files = ("-c", join(tmp_path / "new.pem", leaf.certificate, *above), "-k", leaf.key)
        check = run(binary, "--check-replacement", live, *files)
        warned = {client for client in ("Go", "Python") if client in check.stdout}
        verdicts[name] = "refused" if check.returncode else warned

        server = serving(*files, tls=False)
        address = f"localhost:{server.port}"
        connects = {
            "curl": run("curl", "--cacert", roots, f"https://{address}/").returncode == 0,
            "Go": run(tmp_path / "client", address).returncode == 0,
            "Python": strict_python_connects(server.port, roots)}
        server.kill()
        print(name, connects)
        failing = {client for client, succeeds in connects.items() if not succeeds}
        expected[name] = "refused" if failing & {"curl", "Go"} else failing
    assert verdicts == expected
    assert all(each in expected.values() for each in ("refused", set(), {"Python"}))
