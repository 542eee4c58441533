"""The manual's checks around a rotation give the right result."""

import operator
import os
import re
import shlex
import shutil
import ssl
import subprocess
import types

import pytest

from harness import handbook, promtool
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


def test_confirm_compares_the_served_leaf_with_the_new_one(serving, shell, tmp_path):
    (confirm,) = handbook.blocks("certificates", "Confirm the rotation")
    (by_metric,) = handbook.blocks("renewals", "Check which certificate is served")
    issuer = Authority(tmp_path / "issuer", "Issuer", Authority(tmp_path / "root"))
    served, renewed = issuer.issue(), issuer.issue()
    live = join(tmp_path / "live.pem", issuer.certificate, served.certificate)
    run = serving("-c", live, "-k", served.key, tls=False)
    confirm = confirm.replace("/root/next", str(tmp_path)).replace(":8443", f":{run.port}")

    for new in (served, renewed):
        join(tmp_path / "chain.pem", new.certificate, issuer.certificate)
        assert shell(confirm) == (0, f"serial={served.serial}\nserial={new.serial}\n")
    assert shell(by_metric.replace(":9090", f":{run.admin_port}")) == (
        0, f'serial="{served.serial}"\n')


def test_the_query_counts_the_hosts_of_each_serial_number(every_metric, tmp_path):
    (query,) = handbook.blocks("certificates", "Confirm the rotation", "promql")
    certificates = [
        (name, labels) for name, labels, _ in promtool.series(every_metric) if "serial" in labels]
    assert len({labels["role"] for _, labels in certificates}) > 1
    hosts = {"a": "0A", "b": "0B", "c": "0B"}
    assert promtool.play(tmp_path, 60, {
        "interval": "1m",
        "input_series": [
            {"series": promtool.written(name, {**labels, "instance": host, "serial": serial}),
             "values": "1"} for host, serial in hosts.items() for name, labels in certificates],
        "promql_expr_test": [{"expr": query, "eval_time": "0m", "exp_samples": [
            {"value": 1, "labels": '{serial="0A"}'}, {"value": 2, "labels": '{serial="0B"}'}]}],
    }) == ""


def test_trial_accepts_a_rotated_root_with_either_ca(redirector, shell, tmp_path, monkeypatch):
    serve, connect = handbook.commands("tls", "Test a chain with your clients")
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


@pytest.mark.parametrize(("content", "statuses"), [
    ("both CAs", ["OK", "OK"]), ("junk", []), ("the active node's CA", ["OK", "WARN"]),
    ("the standby's CA", ["OK", "WARN"])])
def test_check_of_the_nodes_ca(shell, vault, certificates, tmp_path, content, statuses):
    _, check, _ = handbook.blocks("certificates", "Change the nodes' CA")
    other = Authority(tmp_path / "other")
    leaf = other.issue()
    first, second = certificates.ca.read_text(), other.certificate.read_text()
    (tmp_path / "ca.pem").write_text({
        "both CAs": first + second, "junk": "junk\n", "the active node's CA": first,
        "the standby's CA": second}[content])
    with StandInVault(types.SimpleNamespace(chain=leaf.certificate, key=leaf.key)) as standby:
        standby.status = 429
        _, printed = shell(check.replace(
            "vault-redirector-diagnose",
            "vault-redirector --diagnose --bind 127.0.0.1 --vault-cacert ca.pem --probe-timeout 10"
            f" --vault-addr {vault.origin} --vault-addr {standby.origin}"))
    assert sorted(line.split()[0] for line in printed.splitlines()) == statuses


@pytest.fixture
def cas(certificates, tmp_path):
    """The PEM text of each CA. As from Vault's PKI, none has a final newline."""
    others = {name: Authority(tmp_path / name, name).certificate for name in ("new", "second")}
    paths = {"old": certificates.ca, **others}
    return {name: path.read_text().strip() for name, path in paths.items()}


@pytest.fixture
def ca_steps(shell, cas, tmp_path):
    """Runs a step of the change of the nodes' CA, and returns the CAs of `source/ca.pem`."""
    for command in ("vault-redirector-setup", "systemctl"):
        (tmp_path / "bin" / command).symlink_to(shutil.which("true"))
    (tmp_path / "source").mkdir()
    (tmp_path / "source/ca.pem").write_text(cas["old"])
    blocks = handbook.blocks("certificates", "Change the nodes' CA")

    def run(step, before=""):
        block = blocks[step - 1].replace("/root/redirector", f"{tmp_path}/source")
        code, _ = shell(f"{before}\n{block}")
        return code, names_in(tmp_path / "source/ca.pem", cas)

    return run


def names_in(path, cas):
    """Only a block that has lines of its own counts."""
    names = {pem: name for name, pem in cas.items()}
    blocks = re.findall(r"(?ms)^-----BEGIN .*?^-----END CERTIFICATE-----$", path.read_text())
    return {names.get(block, "unknown") for block in blocks}


@pytest.mark.parametrize("slip", ["no final newline", "CRLF", "two roots", "twice"])
def test_a_harmless_slip_adds_the_new_cas(ca_steps, cas, shell, vault, tmp_path, slip):
    (tmp_path / "new-ca.pem").write_bytes({
        "CRLF": f"{cas['new']}\n".replace("\n", "\r\n"),
        "two roots": f"{cas['new']}\n{cas['second']}\n"}.get(slip, cas["new"]).encode())
    expected = {"old", "new", "second"} if slip == "two roots" else {"old", "new"}
    for _ in range(2 if slip == "twice" else 1):
        assert ca_steps(1) == (0, expected)
    assert shell(f"curl -sS --cacert source/ca.pem {vault.origin}/v1/sys/health")[0] == 0
    code, printed = shell(f"vault-redirector --print-target --vault-cacert source/ca.pem"
                          f" --vault-addr {vault.origin} 2>&1")
    assert code == 0 and "warning" not in printed, printed


@pytest.mark.parametrize("damage", [
    "truncated", "a lost line", "a truncated second CA", "empty", "a wrong character", "a leaf"])
def test_a_damaged_new_ca_changes_nothing_and_can_be_corrected(ca_steps, cas, tmp_path, damage):
    lines = cas["new"].splitlines(keepends=True)
    der = ssl.PEM_cert_to_DER_cert(cas["new"])
    (tmp_path / "new-ca.pem").write_text({
        "a wrong character": ssl.DER_cert_to_PEM_cert(der[:-1] + bytes([der[-1] ^ 1])),
        "a leaf": Authority(tmp_path / "issuer").issue().certificate.read_text(),
        "truncated": "".join(lines[:-3]), "a lost line": "".join(lines[:2] + lines[3:]),
        "a truncated second CA": cas["new"] + "\n" + "".join(lines[:-3]), "empty": ""}[damage])
    code, trusted = ca_steps(1)
    assert code != 0 and trusted == {"old"}

    (tmp_path / "new-ca.pem").write_text(cas["new"])
    assert ca_steps(1) == (0, {"old", "new"})


def test_a_leaf_under_a_system_root_does_not_pass_step_1(ca_steps, shell, tmp_path):
    public = Authority(tmp_path / "public", "Public Root")
    join(tmp_path / "new-ca.pem", public.issue().certificate)
    (tmp_path / "system").mkdir()
    join(tmp_path / "system/public.pem", public.certificate)
    trust = "openssl rehash system && export SSL_CERT_DIR=$PWD/system"
    assert shell(f"{trust} && openssl verify -CAfile new-ca.pem new-ca.pem")[0] == 0

    code, trusted = ca_steps(1, before=trust)
    assert code != 0 and trusted == {"old"}


def test_step_1_leaves_an_empty_line_after_the_old_root(ca_steps, cas, tmp_path):
    """Java cannot read the file if `openssl storeutl`'s heading directly follows a certificate."""
    (tmp_path / "new-ca.pem").write_text(cas["new"])
    ca_steps(1)
    assert (tmp_path / "source/ca.pem").read_text().startswith(f"{cas['old']}\n\n")


def test_a_ca_in_der_is_refused_or_added_as_pem(ca_steps, cas, tmp_path):
    """OpenSSL 3.5 reads such a file, and 3.0 does not."""
    (tmp_path / "new-ca.pem").write_bytes(ssl.PEM_cert_to_DER_cert(cas["new"]))
    code, trusted = ca_steps(1)
    assert trusted == ({"old", "new"} if code == 0 else {"old"})


@pytest.mark.parametrize("step", [1, 3])
def test_without_the_new_ca_a_step_fails_and_changes_nothing(ca_steps, step):
    code, trusted = ca_steps(step)
    assert code != 0 and trusted == {"old"}


def test_a_repeated_step_3_keeps_the_backup_with_the_old_root(ca_steps, cas, tmp_path):
    (tmp_path / "new-ca.pem").write_text(cas["new"])
    ca_steps(1)
    for _ in range(2):
        assert ca_steps(3) == (0, {"new"})
    assert names_in(tmp_path / "source/ca.pem.~1~", cas) == {"old", "new"}


def test_step_3_keeps_the_owner_and_mode_of_the_file(ca_steps, cas, tmp_path):
    """Vault may read the same file. Without root, the inode shows that the owner would stay."""
    source = tmp_path / "source/ca.pem"
    source.chmod(0o640)
    if os.geteuid() == 0:
        os.chown(source, 1234, 1234)
    identity = operator.attrgetter("st_ino", "st_uid", "st_gid", "st_mode")
    before = identity(source.stat())
    (tmp_path / "new-ca.pem").write_text(cas["new"])
    assert ca_steps(3) == (0, {"new"})
    assert identity(source.stat()) == before
