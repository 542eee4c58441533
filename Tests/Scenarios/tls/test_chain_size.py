"""A chain is refused for its size exactly where curl begins to reject it."""

import re
import ssl
import subprocess

import pytest

from harness.authority import LEAF, Authority, join

LIMIT = 100 << 10


def message_bytes(chain):
    """Of TLS 1.3's Certificate message (RFC 8446 §4.4.2)."""
    blocks = re.findall(r"(?s)-----BEGIN .*?-----END CERTIFICATE-----", chain.read_text())
    return 4 + sum(len(ssl.PEM_cert_to_DER_cert(block)) + 5 for block in blocks)


@pytest.mark.parametrize(("size", "exit_code"), [(LIMIT, 0), (LIMIT + 1, 69)])
def test_the_limit_is_curl_s(binary, serving, tmp_path, size, exit_code):
    # Unlike ECDSA's, these signatures have one length.
    root = Authority(tmp_path / "root", kind=("ed25519",))
    issuer = Authority(tmp_path / "issuer", "Issuer", root, kind=("ed25519",))
    chain, padding = tmp_path / "chain.pem", 100_000
    # A serial number's length varies, too.
    for _ in range(20):
        leaf = issuer.issue(extensions=f"{LEAF}nsComment={padding * 'x'}\n")
        missing = size - message_bytes(join(chain, leaf.certificate, issuer.certificate))
        if missing == 0:
            break
        padding += missing
    assert missing == 0

    files = ("-c", chain, "-k", leaf.key)
    run = serving(*files, tls=False)
    curl = subprocess.run(
        ["curl", "-sS", "--tlsv1.3", "--cacert", root.certificate, "-w", "%{http_code}",
         "-o", "/dev/null", f"https://127.0.0.1:{run.port}/v1/sys/health"],
        capture_output=True, text=True, timeout=60, check=False)
    check = subprocess.run(
        [binary, "--check-replacement", tmp_path / "none", *files],
        capture_output=True, text=True, timeout=60, check=False)
    assert check.returncode == exit_code, check.stdout
    if exit_code == 0:
        assert curl.stdout == "307", curl.stderr
    else:
        assert "excessive message size" in curl.stderr
        assert f"take {size} bytes" in check.stdout
