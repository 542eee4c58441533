"""sslscan and testssl.sh find the policy's versions, ciphers and groups, and no fault.

The ciphers are in the policy's order. testssl.sh takes minutes, so it runs only with
`scripts/test --tier slow`.
"""

import json
import subprocess
import xml.etree.ElementTree

import pytest

from harness.authority import LEAF, P256, RSA, Authority, join

SUITES = ["TLS_AES_128_GCM_SHA256", "TLS_AES_256_GCM_SHA384", "TLS_CHACHA20_POLY1305_SHA256"]
CIPHERS = [
    f"ECDHE-{key}-{cipher}"
    for cipher in ("AES128-GCM-SHA256", "AES256-GCM-SHA384", "CHACHA20-POLY1305")
    for key in ("ECDSA", "RSA")
]
GROUPS = {"x25519", "secp256r1 (NIST P-256)", "secp384r1 (NIST P-384)"}
POLICIES = {
    "intermediate": {"TLSv1.2": CIPHERS, "TLSv1.3": SUITES},
    "modern": {"TLSv1.3": SUITES},
}
# testssl.sh complains about a certificate without this, but does not fetch the list without
# --phone-out.
LISTED = LEAF + "crlDistributionPoints=URI:http://127.0.0.1/root.crl\n"


@pytest.fixture(scope="module")
def pki(tmp_path_factory):
    """A root, and the options for an ECDSA and an RSA pair from an intermediate of that root."""
    directory = tmp_path_factory.mktemp("scanned")
    root = Authority(directory / "root")
    between = Authority(directory / "between", "Between", issuer=root)
    words = []
    for kind in (P256, RSA):
        pair = between.issue(kind=kind, extensions=LISTED)
        chain = join(directory / f"{kind[0]}.pem", pair.certificate, between.certificate)
        words += ["-c", chain, "-k", pair.key]
    return root, words


@pytest.fixture(params=POLICIES)
def run(request, serving, pki):
    run = serving(*pki[1], "--tls-policy", request.param, tls=False)
    run.policy = POLICIES[request.param]
    return run


def test_sslscan(run):
    done = subprocess.run(
        ["sslscan", "--timeout=60", "--xml=-", f"127.0.0.1:{run.port}"], stdin=subprocess.DEVNULL,
        capture_output=True, text=True, timeout=300)
    assert done.returncode == 0, done.stderr
    found = xml.etree.ElementTree.fromstring(done.stdout).find("ssltest")
    versions = {
        f"{one.get('type').upper()}v{one.get('version')}"
        for one in found.iter("protocol") if one.get("enabled") == "1"}
    assert versions == set(run.policy)
    ciphers = {version: [] for version in versions}
    for one in found.iter("cipher"):
        ciphers[one.get("sslversion")].append(one.get("cipher"))
    assert ciphers == run.policy
    groups = {version: set() for version in versions}
    for one in found.iter("group"):
        groups[one.get("sslversion")].add(one.get("name"))
    # A later OpenSSL offers a post-quantum group before these, for TLS 1.3 only.
    assert all(names - {"X25519MLKEM768"} == GROUPS for names in groups.values()), groups
    assert found.find("renegotiation").get("supported") == "0"
    assert all(one.get("vulnerable") == "0" for one in found.iter("heartbleed"))


@pytest.mark.slow
def test_testssl(run, pki, tmp_path):
    output = tmp_path / "testssl.json"
    done = subprocess.run(
        ["testssl", "--quiet", "--nodns", "none", "--warnings", "off", "--color", "0", "--add-ca",
         pki[0].certificate, "--protocols", "--std", "--pfs", "--server-preference",
         "--server-defaults", "--vulnerable", "--jsonfile", output, f"127.0.0.1:{run.port}"],
        stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
        timeout=1200)
    print(done.stdout)
    findings = json.loads(output.read_text())
    # WARN means that a check could not be made, such as one for TLS 1.2 if that is not offered.
    severe = [
        (one["id"], one["severity"], one["finding"]) for one in findings
        if one["severity"] not in ("OK", "INFO", "LOW", "WARN")]
    assert severe == []
    found = {one["id"]: one["finding"] for one in findings}
    for version, name in (("TLSv1.2", "TLS1_2"), ("TLSv1.3", "TLS1_3")):
        assert found[name].startswith("offered") == (version in run.policy)
        order = found.get(f"cipherorder_{version.replace('.', '_')}", "").split()
        assert order == run.policy.get(version, [])
    for name in ("SSLv2", "SSLv3", "TLS1", "TLS1_1"):
        assert found[name].startswith("not offered")
