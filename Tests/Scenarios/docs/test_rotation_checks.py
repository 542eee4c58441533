"""The manual's checks around a rotation give the right result."""

import os
import shlex
import shutil
import ssl
import subprocess
import types

import pytest

from harness import handbook
from harness.authority import AUTHORITY, Authority, join
from harness.vault import StandInVault


@pytest.fixture
def shell(binary, tmp_path):
    """Runs commands in the test's directory, and returns the exit code and the output."""
    (tmp_path / "bin").mkdir()
    (tmp_path / "bin/vault-redirector").symlink_to(binary)
    environment = os.environ | {"PATH": f"{tmp_path / 'bin'}:{os.environ['PATH']}"}

    def run(commands):
        done = subprocess.run(
            ["bash", "-c", commands], cwd=tmp_path, env=environment, stdout=subprocess.PIPE,
            text=True, timeout=60, check=False)
        return done.returncode, done.stdout

    return run


@pytest.mark.parametrize("is_leaf_first", [True, False])
def test_confirm_matches_only_the_served_leaf(serving, shell, tmp_path, is_leaf_first):
    (confirm,) = handbook.blocks("certificates", "Confirm the rotation")
    confirm = confirm.replace("/root/redirector", str(tmp_path))
    issuer = Authority(tmp_path / "issuer", "Issuer", Authority(tmp_path / "root"))
    served, renewed = issuer.issue(), issuer.issue()
    live = join(tmp_path / "live.pem", served.certificate, issuer.certificate)
    run = serving("-c", live, "-k", served.key, tls=False)

    def confirm_pair(leaf):
        order = [leaf, issuer] if is_leaf_first else [issuer, leaf]
        join(tmp_path / "chain.pem", *(each.certificate for each in order))
        join(tmp_path / "key.pem", leaf.key)
        return shell(confirm.replace(":9090", f":{run.admin_port}"))

    assert confirm_pair(renewed) == (1, "")
    code, printed = confirm_pair(served)
    (line,) = printed.splitlines()
    assert code == 0 and served.serial in line and 'role="leaf"' in line


def test_trial_accepts_a_rotated_root_with_either_ca(redirector, shell, tmp_path, monkeypatch):
    serve, connect = handbook.commands("tls", "Try a chain with your clients")
    old, new, other = (Authority(tmp_path / name, name) for name in ("old", "new", "other"))
    cross = old.issue("new", extensions=AUTHORITY, key=new.pair.key)
    leaf = new.issue(extensions="subjectAltName=DNS:vault.example.com")
    join(tmp_path / "chain.pem", *(each.certificate for each in (leaf, new, cross, old)))
    join(tmp_path / "key.pem", leaf.key)
    monkeypatch.chdir(tmp_path)
    run = redirector(*shlex.split(serve.replace("9443", "0"))[1:])

    for root, result in [(old, (0, "accepted\n")), (new, (0, "accepted\n")), (other, (60, ""))]:
        join(tmp_path / "ca.pem", root.certificate)
        assert shell(connect.replace("9443", str(run.port))) == result


@pytest.mark.parametrize("step", [1, 2])
@pytest.mark.parametrize(("content", "shown"), [
    ("both CAs", None), ("junk", "FAIL"), ("the active node's CA", "is untrusted"),
    ("the standby's CA", "is untrusted")])
def test_check_of_the_nodes_ca(shell, vault, certificates, tmp_path, step, content, shown):
    check = handbook.blocks("certificates", "Change the nodes' CA")[step - 1].splitlines()[-1]
    other = Authority(tmp_path / "other")
    leaf = other.issue()
    first, second = certificates.ca.read_text(), other.certificate.read_text()
    (tmp_path / "ca.pem").write_text({
        "both CAs": first + second, "junk": "junk\n", "the active node's CA": first,
        "the standby's CA": second}[content])
    with StandInVault(types.SimpleNamespace(chain=leaf.certificate, key=leaf.key)) as standby:
        standby.status = 429
        code, printed = shell(check.replace(
            "vault-redirector-diagnose",
            "vault-redirector --diagnose --bind 127.0.0.1 --vault-cacert ca.pem --probe-timeout 10"
            f" --vault-addr {vault.origin} --vault-addr {standby.origin}"))
    if shown:
        assert code == 1 and shown in printed
    else:
        assert (code, printed) == (0, "")


@pytest.fixture
def cas(certificates, tmp_path):
    """The PEM text of each CA. As from Vault's PKI, neither has a final newline."""
    new = Authority(tmp_path / "authority", "New").certificate
    return {"old": certificates.ca.read_text().strip(), "new": new.read_text().strip()}


@pytest.fixture
def ca_steps(shell, cas, tmp_path):
    """Runs a step of the change of the nodes' CA, and returns the CAs of `source/ca.pem`."""
    for command in ("vault-redirector-diagnose", "systemctl"):
        (tmp_path / "bin" / command).symlink_to(shutil.which("true"))
    for directory in ("source", "new"):
        (tmp_path / directory).mkdir()
    (tmp_path / "source/ca.pem").write_text(cas["old"])
    blocks = handbook.blocks("certificates", "Change the nodes' CA")

    def run(step, directory):
        block = blocks[step - 1].replace("/root/redirector", f"{tmp_path}/source")
        code, _ = shell(f"cd {directory}\n{block}")
        text = (tmp_path / "source/ca.pem").read_text()
        for name, pem in cas.items():
            text = text.replace(pem, name)
        return code, set(text.split())

    return run


@pytest.mark.parametrize("directory", ["new", "source"])
def test_step_1_undoes_step_3_in_any_directory(ca_steps, cas, tmp_path, directory):
    (tmp_path / directory / "new-ca.pem").write_text(cas["new"])
    for _ in range(2):
        assert ca_steps(1, directory) == (0, {"old", "new"})
        assert ca_steps(3, directory) == (0, {"new"})
    assert (tmp_path / "source/ca.pem").read_text() == cas["new"]


def test_curl_reads_the_joined_cas(ca_steps, cas, shell, vault, tmp_path):
    (tmp_path / "source/new-ca.pem").write_text(cas["new"])
    assert ca_steps(1, "source")[0] == 0
    assert shell(f"curl -sS --cacert source/both-cas.pem {vault.origin}/v1/sys/health")[0] == 0


@pytest.mark.parametrize("damage", [
    "truncated", "a lost line", "a truncated second CA", "empty", "DER", "altered",
    "a second CA without BEGIN"])
def test_a_damaged_new_ca_changes_nothing_and_can_be_corrected(ca_steps, cas, tmp_path, damage):
    lines = cas["new"].splitlines(keepends=True)
    der = ssl.PEM_cert_to_DER_cert(cas["new"])
    (tmp_path / "new/new-ca.pem").write_text({
        "DER": der.decode("latin-1"),
        "altered": ssl.DER_cert_to_PEM_cert(der[:-1] + bytes([der[-1] ^ 1])),
        "a second CA without BEGIN": cas["new"] + "\n" + "".join(lines[1:]),
        "truncated": "".join(lines[:-3]), "a lost line": "".join(lines[:2] + lines[3:]),
        "a truncated second CA": cas["new"] + "\n" + "".join(lines[:-3]), "empty": ""}[damage],
        encoding="latin-1")
    code, trusted = ca_steps(1, "new")
    assert code != 0 and trusted == {"old"}

    (tmp_path / "new/new-ca.pem").write_text(cas["new"])
    assert ca_steps(1, "new") == (0, {"old", "new"})


@pytest.mark.parametrize("step", [1, 3])
def test_without_the_new_ca_a_step_fails_and_changes_nothing(ca_steps, step):
    code, trusted = ca_steps(step, "new")
    assert code != 0 and trusted == {"old"}
