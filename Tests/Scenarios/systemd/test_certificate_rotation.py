"""No rotation by the manual, a hook or the AWS module takes clients down."""

import datetime
import shlex
import shutil

import pytest

from harness import handbook
from harness.authority import AUTHORITY, CLIENT, LEAF, NAMELESS, RSA, Authority, join
from harness.consul import StandInConsul, entry
from harness.load import UnitClients
from harness.systemd import Systemd, obstacle
from harness.terminal import Terminal, steps
from harness.tls import client_context, leaf, leaf_of

pytestmark = [
    pytest.mark.systemd, pytest.mark.skipif(obstacle() is not None, reason=str(obstacle()))]

DAY = datetime.timedelta(days=1)
PAST = {"start": -9 * DAY, "end": -2 * DAY}
LIVE = "/etc/vault-redirector"
SOCKET = "vault-redirector.socket"
INSTALL = "vault-redirector-install-certificate"
# The exit code of the install command.
BAD = {
    "no-san": 69, "for-clients": 69, "intermediate-missing": 69, "intermediate-wrong": 69,
    "intermediate-expired": 69, "expired": 69, "not-yet-valid": 69, "another-name": 65,
    "lost-name": 65, "mismatched-key": 78}
GOOD = ["same-ca", "new-ca", "other-key-type"]


@pytest.fixture(scope="module")
def candidates(tmp_path_factory):
    """A directory with the clients' ca.pem, and a subdirectory for each pair."""
    authorities = tmp_path_factory.mktemp("authorities")
    root = Authority(authorities / "root")
    new_root = Authority(authorities / "new-root", "New root")
    old = Authority(authorities / "old", "Old", root)
    new = Authority(authorities / "new", "New", new_root)
    expired = root.issue("Old", extensions=AUTHORITY, key=old.pair.key, **PAST)
    chains = {
        "first": [old.issue(), old],
        "same-ca": [old.issue(), old],
        "new-ca": [new.issue(), new],
        "other-key-type": [new.issue(kind=RSA), new],
        "no-san": [old.issue(extensions=NAMELESS), old],
        "for-clients": [old.issue(extensions=LEAF.replace(NAMELESS, CLIENT)), old],
        "intermediate-missing": [old.issue()],
        "intermediate-wrong": [old.issue(), new],
        "intermediate-expired": [old.issue(), expired],
        "expired": [old.issue(**PAST), old],
        "not-yet-valid": [old.issue(start=DAY), old],
        "another-name": [old.issue(extensions="subjectAltName=DNS:other.example.com"), old],
        "lost-name": [old.issue(extensions="subjectAltName=DNS:localhost"), old],
        "valid-soon": [old.issue(start=DAY / 48), old],
        "mismatched-key": [old.issue(), old],
    }
    directory = tmp_path_factory.mktemp("candidates")
    for name, chain in chains.items():
        (directory / name).mkdir()
        join(directory / name / "chain.pem", *(each.certificate for each in chain))
        join(directory / name / "key.pem", chain[0].key)
    shutil.copy(directory / "first/key.pem", directory / "mismatched-key")
    join(directory / "ca.pem", root.certificate, new_root.certificate)
    directory.chmod(0o755)
    return directory


@pytest.fixture
def systemd(binary, certificates, candidates, tmp_path):
    """The first pair is installed, and the others are in /etc/candidates."""
    shutil.copytree(candidates, tmp_path / "etc/candidates")
    with Systemd(tmp_path, binary, certificates) as systemd:
        systemd.run("mount", "-t", "tmpfs", "-o", "mode=755", "tmpfs", LIVE)  # /etc is read-only.
        assert run(systemd, "first", f"{INSTALL} chain.pem key.pem")[0] == 0
        yield systemd


def run(systemd, candidate, commands):
    """Types commands in a candidate's directory. Returns the exit code and the output."""
    output = Terminal(systemd).type(f"cd /etc/candidates/{candidate}; set +e\n{commands}\necho $?")
    text, _, code = output.rstrip().rpartition("\n")
    return int(code), text


def live_files(systemd):
    return systemd.run("find", LIVE, "-mindepth", "1", "-printf", "%p %i %C@\n")


def is_installed(systemd, candidate):
    return run(systemd, candidate, f"diff chain.pem {LIVE} && diff key.pem {LIVE}")[0] == 0


def test_rotation_by_the_manual_fails_no_call(systemd, candidates):
    rotate = steps("renewals")["Install a certificate by hand"][0].typed
    confirm = steps("certificates")["Confirm the rotation"][0].typed
    confirm = confirm.replace("/root/next", ".").replace("8443", "8080")
    undo = steps("certificates")["Go back"][0].typed
    tls = client_context(candidates / "ca.pem")
    systemd.install(SOCKET)

    def is_confirmed(name):
        served, new = run(systemd, name, confirm)[1].split()
        return served == new

    consul = StandInConsul()
    consul.port = 8500  # The unit's.
    with consul:
        consul.set([entry("vault-a", address="192.0.2.1")])
        systemd.systemctl("start", SOCKET)
        clients = UnitClients(systemd, tls, keep_alive=0, count=1)

        before = live_files(systemd)
        for name, expected in BAD.items():
            code, text = run(systemd, name, rotate)
            assert code == expected, (name, text)
            assert "error: chain.pem" in text or "error: key.pem" in text, (name, text)
            assert live_files(systemd) == before, name
            assert not is_confirmed(name), name
            clients.wait()

        code, text = run(systemd, "new-ca", rotate)
        assert code == 69 and "--vault-cacert" in text and "--force" in text, text
        assert live_files(systemd) == before
        systemd.add("[Service]\nEnvironment=VAULT_CACERT=/etc/candidates/ca.pem\n")

        for name in GOOD:
            process = systemd.show("MainPID")
            code, text = run(systemd, name, rotate)
            assert code == 0, (name, text)
            assert systemd.show("MainPID") != process, name
            assert is_confirmed(name), name
            assert leaf(systemd, tls) == leaf_of(candidates / name / "chain.pem"), name
            clients.wait()

        # The previous pair survives a repeated command.
        in_dash = f"dash -c {shlex.quote(undo)}"
        assert run(systemd, GOOD[-1], f"{INSTALL} chain.pem key.pem && {in_dash}")[0] == 0
        assert leaf(systemd, tls) == leaf_of(candidates / GOOD[-2] / "chain.pem")
        clients.wait()
        clients.stop(systemd, SOCKET)
    modes = systemd.run("find", LIVE, "-mindepth", "1", "-printf", "%u:%g:%m\n")
    assert modes.split() == 4 * ["root:ssl-cert:640"]


def test_force_hooks_and_arguments(systemd):
    force = f"{INSTALL} --force chain.pem key.pem"
    certbot = (
        "cp chain.pem /root/fullchain.pem; cp key.pem /root/privkey.pem;"
        f" RENEWED_LINEAGE=/root {INSTALL}")
    for name, command, expected in [
        ("lost-name", force, 0),
        ("expired", force, 0),
        ("mismatched-key", force, 78),
        ("lost-name", certbot, 0),
        ("valid-soon", certbot, 0),
        ("valid-soon", f"{INSTALL} chain.pem key.pem", 69),
        ("intermediate-missing", certbot, 69),
        ("same-ca", f"LEGO_CERT_PATH=chain.pem LEGO_CERT_KEY_PATH=key.pem {INSTALL}", 0),
        ("same-ca", f"LEGO_HOOK_CERT_PATH=chain.pem LEGO_HOOK_CERT_KEY_PATH=key.pem {INSTALL}", 0),
        ("same-ca", f"{INSTALL} <(cat chain.pem) <(cat key.pem)", 0),
        ("same-ca", f"VAULT_REDIRECTOR_HOLD=wrong {INSTALL} chain.pem key.pem", 0),
        ("same-ca", f"{INSTALL} key.pem chain.pem", 78),
        ("same-ca", f"{INSTALL} chain.pem missing.pem", 66),
        ("same-ca", f"{INSTALL} chain.pem", 64),
        ("same-ca", INSTALL, 64),
    ]:
        assert run(systemd, "first", force)[0] == 0
        code, text = run(systemd, name, command)
        assert code == expected, (name, command, text)
        assert is_installed(systemd, name if code == 0 else "first"), (name, command)

    code, text = run(systemd, "another-name", certbot)
    assert code == 0 and "skipped /root/fullchain.pem" in text, text
    assert is_installed(systemd, "first")
    assert run(systemd, "expired", force)[0] == 0
    assert run(systemd, "intermediate-missing", certbot)[0] == 0
    assert is_installed(systemd, "intermediate-missing")


def test_serial_and_end_are_printed_as_openssl_reads_them(systemd):
    """They tell an operator which pair the files for going back have held."""
    def expected_line(candidate):
        _, text = run(systemd, candidate, "openssl x509 -in chain.pem -noout -serial -enddate")
        serial, end = text.splitlines()
        time = datetime.datetime.strptime(end, "notAfter=%b %d %H:%M:%S %Y GMT")
        return f"{serial}, valid until {time:%Y-%m-%dT%H:%M:%SZ}"

    for installed, files in [
        ("same-ca", "chain.pem key.pem"), ("first", f"{LIVE}/chain.pem~ {LIVE}/key.pem~"),
    ]:
        code, text = run(systemd, "same-ca", f"{INSTALL} {files}")
        assert code == 0 and is_installed(systemd, installed), text
        assert text.splitlines()[-2:] == [
            expected_line(installed), f"installed {LIVE}/chain.pem and {LIVE}/key.pem"]


def test_pair_goes_where_the_service_reads_it(systemd, candidates):
    """Only systemd knows these settings: they are in a drop-in, with a specifier."""
    assert run(systemd, "other-key-type", f"install -m 640 -g ssl-cert chain.pem {LIVE}/rsa.pem"
               f" && cat key.pem >>{LIVE}/rsa.pem")[0] == 0
    systemd.add("[Service]\nEnvironment='OPTIONS=-S 127.0.0.1:8500"
                " -c /etc/%N/rsa.pem -k /etc/%N/rsa.pem -c /etc/%N/chain.pem -k /etc/%N/key.pem'\n")
    code, text = run(systemd, "other-key-type", f"""echo >>{LIVE}/rsa.pem
        {INSTALL} chain.pem key.pem && cat chain.pem key.pem | cmp - {LIVE}/rsa.pem""")
    assert code == 0, text
    assert is_installed(systemd, "first")
    systemd.systemctl("start")


def use_two_pairs(systemd):
    """Set-up's names, with the RSA pair second."""
    assert run(systemd, "other-key-type", f"""
        install -m 640 -g ssl-cert chain.pem {LIVE}/other-chain.pem
        install -m 640 -g ssl-cert key.pem {LIVE}/other-key.pem
        echo >>{LIVE}/other-chain.pem""")[0] == 0
    systemd.add(f"[Service]\nEnvironment='OPTIONS=-S 127.0.0.1:8500 -c {LIVE}/chain.pem"
                f" -k {LIVE}/key.pem -c {LIVE}/other-chain.pem -k {LIVE}/other-key.pem'\n")


def renews_only_the_rsa_pair(systemd, command):
    code, text = run(
        systemd, "other-key-type", f"{command} && cmp chain.pem {LIVE}/other-chain.pem")
    assert code == 0, text
    assert is_installed(systemd, "first")
    systemd.systemctl("start")


@pytest.mark.parametrize("has_lock_file", [True, False])
def test_hook_in_a_strict_sandbox_installs(systemd, tmp_path, has_lock_file):
    use_two_pairs(systemd)
    if not has_lock_file:
        systemd.run("rm", "/run/vault-redirector.lock")
    (tmp_path / "etc/systemd/system/renew.service").write_text(
        f"[Service]\nType=oneshot\nProtectSystem=strict\nReadWritePaths={LIVE}\n"
        "WorkingDirectory=/etc/candidates/other-key-type\n"
        f"Environment=LEGO_CERT_PATH=chain.pem LEGO_CERT_KEY_PATH=key.pem\nExecStart={INSTALL}\n")
    renews_only_the_rsa_pair(systemd, "systemctl start renew")


def test_hook_of_a_user_in_the_group_installs_and_takes_the_lock(systemd):
    use_two_pairs(systemd)
    systemd.run("sh", "-ec", f"chgrp ssl-cert {LIVE}; chmod g+w {LIVE}")
    hook = ("LEGO_CERT_PATH=chain.pem LEGO_CERT_KEY_PATH=key.pem"
            f" setpriv --reuid 1000 --regid 1000 --groups ssl-cert {INSTALL}")
    # The holder of the lock keeps it until the hook says that it waits.
    renews_only_the_rsa_pair(systemd, f"""exec 9</run/vault-redirector.lock; flock 9
        {hook} >/run/output 2>&1 9<&- &
        timeout 60 sh -c 'until grep -q "waiting for another" /run/output; do sleep 0.05; done'
        waited=$?; exec 9<&-; wait $! && test $waited = 0 || {{ cat /run/output; false; }}""")


def test_rsa_pair_is_renewed_after_a_drop_in_was_deleted(systemd, tmp_path):
    use_two_pairs(systemd)
    systemd.add("[Service]\nNice=1\n")
    systemd.systemctl("start")  # systemd forgets a unit that nothing uses.
    (tmp_path / "etc/systemd/system/vault-redirector.service.d/1.conf").unlink()
    renews_only_the_rsa_pair(systemd, f"{INSTALL} chain.pem key.pem")
    systemd.systemctl("restart")


@pytest.mark.parametrize("key", ["cred:tls.key", "%d/tls.key"])
def test_credential_is_followed_to_its_source(systemd, key):
    systemd.run("mount", "--make-rshared", "/run")  # Credentials need this in a container.
    systemd.add(f"[Service]\nEnvironment='OPTIONS=-S 127.0.0.1:8500 -c {LIVE}/chain.pem -k {key}'\n"
                "LoadCredential=tls.key:/etc/candidates/first/key.pem\n")
    code, text = run(systemd, "same-ca", f"{INSTALL} chain.pem key.pem")
    assert code == 78 and "/etc/candidates/first/key.pem" in text, text
    assert is_installed(systemd, "first")

    systemd.add("[Service]\nLoadCredential=tls.key:/etc/%N/tls.key\n")
    code, text = run(systemd, "same-ca", f"{INSTALL} chain.pem key.pem")
    assert code == 0, text
    systemd.systemctl("start")


def test_directory_credential_is_renewed_where_systemd_finds_it(systemd):
    systemd.run("mount", "--make-rshared", "/run")  # Credentials need this in a container.
    # The second file has the same name as a credential, and systemd skips it.
    systemd.run("sh", "-ec", f"cd {LIVE}; mkdir -p tls/private; cp key.pem tls/private_key.pem;"
                " mv key.pem tls/private")
    systemd.add(f"[Service]\nLoadCredential=tls:{LIVE}/tls\nEnvironment='OPTIONS=-S 127.0.0.1:8500"
                f" -c {LIVE}/chain.pem -k cred:tls_private_key.pem'\n")
    code, text = run(systemd, "same-ca", f"{INSTALL} chain.pem key.pem")
    assert code == 0, text
    systemd.systemctl("start")


def test_encrypted_file_has_no_names_below_it(systemd):
    systemd.run("mount", "--make-rshared", "/run")  # Credentials need this in a container.
    systemd.run("sh", "-ec", f"""
        cd {LIVE}; mkdir tls; mv key.pem tls
        echo token | systemd-creds encrypt --with-key=host --name=vault - /run/token""")
    systemd.add(f"[Service]\nLoadCredentialEncrypted=vault:/run/token\n"
                f"LoadCredential=vault_tls:{LIVE}/tls\nEnvironment='OPTIONS=-S 127.0.0.1:8500"
                f" -c {LIVE}/chain.pem -k cred:vault_tls_key.pem'\n")
    code, text = run(systemd, "same-ca", f"{INSTALL} chain.pem key.pem")
    assert code == 0, text
    systemd.systemctl("start")


def test_aws_fetch_keeps_a_working_secret(systemd, tmp_path):
    """With a fake AWS CLI. The packaging tier has the real one."""
    tools = tmp_path / "etc/tools"
    tools.mkdir()
    shutil.copy(handbook.REPOSITORY / "scripts/deploy/aws/fetch-secret.sh", tools)
    (tools / "aws").write_text("#!/bin/sh\ncat chain.pem key.pem\n")
    (tools / "aws").chmod(0o755)
    fetch = "PATH=/etc/tools:$PATH bash /etc/tools/fetch-secret.sh arn ssl-cert -S 127.0.0.1:8500"
    compare = f"cat chain.pem key.pem | cmp - {LIVE}/secret.pem"

    # A first boot takes whatever loads.
    for name in ["expired", *GOOD, "lost-name", "first"]:
        code, text = run(systemd, name, f"{fetch} && {compare}")
        assert code == 0, (name, text)
    before = live_files(systemd)
    for name in BAD.keys() - {"lost-name"} | {"valid-soon"}:
        assert "secret not installed" in run(systemd, name, fetch)[1], name
        assert live_files(systemd) == before, name

    override = f"mv {LIVE}/secret.pem{{,~}}"
    assert override in handbook.text("aws")
    assert run(systemd, "another-name", f"{override} && {fetch} && {compare}")[0] == 0
