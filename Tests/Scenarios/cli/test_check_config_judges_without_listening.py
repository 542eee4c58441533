"""--check-config loads everything, prints what is in force and what is wrong, and never listens."""

import datetime
import os
import pty
import socket
import subprocess

import pytest

from harness.authority import AUTHORITY, NAMELESS, P256, RSA, Authority, join
from harness.consul import StandInConsul, entry

CONSUL = "127.0.0.1:8500"
DAYS = datetime.timedelta(days=1)

INTERMEDIATE = [
    "versions: TLS 1.2, TLS 1.3",
    "TLS 1.3 cipher suites: TLS_AES_128_GCM_SHA256, TLS_AES_256_GCM_SHA384, "
    "TLS_CHACHA20_POLY1305_SHA256",
    "TLS 1.2 ciphers: ECDHE-ECDSA-AES128-GCM-SHA256, ECDHE-RSA-AES128-GCM-SHA256, "
    "ECDHE-ECDSA-AES256-GCM-SHA384, ECDHE-RSA-AES256-GCM-SHA384, "
    "ECDHE-ECDSA-CHACHA20-POLY1305, ECDHE-RSA-CHACHA20-POLY1305",
]


@pytest.fixture(scope="module")
def check(binary):
    """Runs it, and returns the exit code and the printed lines without the verdict."""

    def run(*arguments):
        done = subprocess.run(
            [binary, "--check-config", *map(str, arguments)], stdin=subprocess.DEVNULL,
            capture_output=True, text=True, timeout=60, env={"VAULT_REDIRECTOR_PORT": "1"})
        *lines, verdict = (done.stdout + done.stderr).splitlines()
        assert verdict.startswith(f"configuration is {'invalid' if done.returncode else 'valid'}")
        return done.returncode, lines

    return run


@pytest.fixture(scope="module")
def pki(tmp_path_factory):
    directory = tmp_path_factory.mktemp("check")
    root = Authority(directory / "root")
    return root, Authority(directory / "intermediate", "Intermediate", issuer=root), directory


def tls(certificates):
    return ["-S", "-c", certificates.chain, "-k", certificates.key]


def test_both_types_of_key_and_the_policy_are_shown(check, certificates):
    code, lines = check(
        *tls(certificates), "-c", certificates.rsa_chain, "-k", certificates.rsa_key, CONSUL)
    assert code == 0
    assert lines[:3] == INTERMEDIATE
    # From OpenSSL 3.5 on, the post-quantum group is there, and comes first.
    groups = lines[3].removeprefix("groups: ").removeprefix("X25519MLKEM768, ")
    assert groups == "X25519, prime256v1, secp384r1"
    assert lines[4].startswith("a modern client gets: X25519")
    assert lines[5].startswith("certificate: ECDSA P-256, CN=localhost, serial ")
    assert lines[6].startswith("certificate: RSA 2048, CN=localhost, serial ")
    assert lines[7:9] == ["client certificates: not asked for", f"discovery: Consul at {CONSUL}"]


def test_modern_is_tls_1_3_alone(check, certificates):
    code, lines = check(*tls(certificates), "--tls-policy", "modern", CONSUL)
    assert code == 0
    assert lines[:2] == ["versions: TLS 1.3", INTERMEDIATE[1]]
    assert not any("TLS 1.2" in line for line in lines)
    assert lines == check(*tls(certificates), "--tls-min", "1.3", CONSUL)[1]


def test_ones_own_lists_are_in_force(check, certificates):
    code, lines = check(
        *tls(certificates), "--tls-ciphers", "ECDHE-ECDSA-CHACHA20-POLY1305",
        "--tls-ciphersuites", "TLS_AES_256_GCM_SHA384", "--tls-groups", "P-384", CONSUL)
    assert code == 0
    assert lines[1:4] == [
        "TLS 1.3 cipher suites: TLS_AES_256_GCM_SHA384",
        "TLS 1.2 ciphers: ECDHE-ECDSA-CHACHA20-POLY1305", "groups: P-384"]


def test_a_cipher_that_mozilla_left_out_is_a_warning(check, certificates):
    code, lines = check(
        *tls(certificates), "--tls-ciphers", "ECDHE-ECDSA-AES128-GCM-SHA256:AES128-GCM-SHA256",
        CONSUL)
    assert code == 0
    assert lines[0] == (
        "warning: --tls-ciphers: allows weak ciphers (CBC, or no ECDHE): AES128-GCM-SHA256")


@pytest.mark.parametrize(("option", "value", "code"), [
    ("--tls-policy", "old", 64),
    ("--tls-min", "1.1", 64),
    ("--tls-ciphers", "NONSENSE", 78),
    ("--tls-ciphers", "", 64),
    ("--tls-ciphersuites", "TLS_NONSENSE", 78),
    ("--tls-ciphersuites", "", 64),
    ("--tls-groups", "X25519:nonsense", 78),
    ("--tls-groups", "", 64),
    ("--client-verify", "required", 64),
    ("--cert-watch", "sometimes", 64),
])
def test_a_bad_value_is_named(check, binary, certificates, option, value, code):
    # With --check-config all of these exit with 78. A start tells wrong use (64) from files that do
    # not fit (78).
    checked, [line] = check(*tls(certificates), option, value, CONSUL)
    assert checked == 78
    assert line.startswith("error: ") and option in line
    done = subprocess.run(
        [binary, *map(str, tls(certificates)), option, value, "-P", "0", CONSUL],
        stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=60)
    assert done.returncode == code, done.stderr
    assert option in done.stderr and len(done.stderr.splitlines()) == 1


def test_every_warning_names_its_file_and_stops_nothing(check, pki):
    root, intermediate, directory = pki
    good = intermediate.issue()
    expired = intermediate.issue(start=-9 * DAYS, end=-2 * DAYS)
    future = intermediate.issue(start=2 * DAYS, end=9 * DAYS)
    nameless = intermediate.issue(extensions=NAMELESS)
    open_key = intermediate.issue()
    open_key.key.chmod(0o644)
    other = Authority(directory / "other", "Other")
    chain = lambda pair, *more: join(
        directory / f"{pair.certificate.stem}-{len(more)}.pem", pair.certificate, *more)
    between = intermediate.certificate
    findings = {
        chain(good): (
            good.key,
            "the issuer of `CN=localhost` is missing: add the certificate of `CN=Intermediate`"),
        chain(good, other.certificate, between): (good.key, "the chain is out of order"),
        chain(expired, between): (expired.key, "`CN=localhost` expired at "),
        chain(future, between): (future.key, "`CN=localhost` is not valid before "),
        chain(nameless, between): (nameless.key, "no subject alternative name"),
    }
    for path, (key, words) in findings.items():
        code, lines = check("-S", "-c", path, "-k", key, CONSUL)
        assert code == 0, lines
        [warning] = [line for line in lines if line.startswith("warning: ")]
        assert warning.startswith(f"warning: {path}: ") and words in warning
    code, lines = check("-S", "-c", chain(open_key, between), "-k", open_key.key, CONSUL)
    assert code == 0
    assert lines[0] == (
        f"warning: {open_key.key}: every user can read or change this secret (mode 0644): "
        "use chmod 0600")


def test_a_chain_that_fits_gives_no_warning(check, pki):
    _, intermediate, directory = pki
    for kind in (P256, RSA):
        pair = intermediate.issue(kind=kind)
        path = join(directory / "fits.pem", pair.certificate, intermediate.certificate)
        code, lines = check("-S", "-c", path, "-k", pair.key, CONSUL)
        assert code == 0
        assert not any(line.startswith("warning: ") for line in lines)


def test_each_error_has_a_line(check, certificates, tmp_path):
    words = ["-S", "-c", certificates.chain, "-k", "/missing/key", "--vault-cacert", "/missing/ca"]
    code, lines = check(*words, "--bind", "192.0.2.1", "--vault-addr", "https://127.0.0.1:1")
    assert code == 78 and all(line.startswith("error: ") for line in lines)
    assert [line.split()[1] for line in lines] == ["--vault-cacert:", "--key-path:"]
    code, [line] = check("--bind", "192.0.2.1", CONSUL)
    assert code == 78 and line.startswith("error: --bind, --port: cannot listen on 192.0.2.1:1")


@pytest.mark.parametrize("flags", [
    ["--workers", "--hold", "--log-format"],
    ["--cert-path", "--key-path", "--client-ca", "--client-crl", "--ticket-key-file"],
])
def test_each_wrong_value_and_each_file_has_a_line(check, flags):
    code, lines = check("-S", *(f"{flag}=/none/{n}" for n, flag in enumerate(flags)), CONSUL)
    assert (code, len(lines)) == (78, len(flags))
    assert all(any(flag in line for line in lines) for flag in flags)


def test_revocation_lists_have_a_limit(check, certificates, tmp_path):
    with (tmp_path / "lists").open("wb") as file:
        file.truncate((64 << 20) + 1)
    code, [line] = check(
        *tls(certificates), "--client-ca", certificates.ca, "--client-crl", file.name, CONSUL)
    assert code == 78 and line.startswith("error: --client-crl: ") and "too large" in line


def test_a_socket_that_was_left_stays(check, tmp_path):
    with socket.socket(socket.AF_UNIX) as left:
        left.bind(str(tmp_path / "socket"))
    assert check("--admin", f"unix:{tmp_path}/socket", CONSUL)[0] == 0
    assert (tmp_path / "socket").is_socket()


def test_a_port_in_use_may_be_the_running_process_s(check):
    with socket.create_server(("127.0.0.1", 0)) as server:
        place = "127.0.0.1:%d" % server.getsockname()[1]
        assert check("--admin", place, CONSUL) == check(CONSUL)


def test_the_path_of_a_unix_socket_is_judged(check, tmp_path):
    socket_path, file = tmp_path / "socket", tmp_path / "file"
    file.touch()
    with socket.socket(socket.AF_UNIX) as running:
        for _ in range(2):
            # First there is nothing, and then the running process.
            assert check("--admin", f"unix:{socket_path}", CONSUL)[0] == 0
            if not socket_path.exists():
                running.bind(str(socket_path))
                running.listen()
    code, [line] = check("--admin", f"unix:{file}", CONSUL)
    assert code == 78 and line.startswith(f"error: --admin: cannot listen on {file}: ")
    # The service's directory is made at its start.
    code, [line, *_] = check("--admin", f"unix:{tmp_path}/none/x", CONSUL)
    assert code == 0 and line.startswith("warning: --admin: cannot listen on ")


def test_a_ca_that_verifies_no_node_is_noticed(binary, pki, tmp_path):
    root = pki[0].certificate.read_text()
    expired = Authority(tmp_path / "other").issue(
        "Old", extensions=AUTHORITY, start=-9 * DAYS, end=-DAYS)
    hashed, plain = tmp_path / "hashed", tmp_path / "plain"
    for directory in (hashed, plain):
        directory.mkdir()
        (directory / "ca.pem").write_text(root)
    subprocess.run(["openssl", "rehash", hashed], check=True)

    def run(name, value):
        if isinstance(value, str):
            file = tmp_path / "ca.pem"
            file.write_text(value)
            value = file
        done = subprocess.run(
            [binary, "--check-config", "--vault-addr", "https://127.0.0.1:1"], capture_output=True,
            text=True, timeout=60, env={"VAULT_REDIRECTOR_PORT": "1", name: str(value)})
        return done.returncode, done.stdout.splitlines()[0]

    old = expired.certificate.read_text()
    trusted = subprocess.run(
        ["openssl", "x509", "-trustout"], input=root, check=True, capture_output=True,
        text=True).stdout
    for name, value, code, words in [
        ("VAULT_CACERT", root, 0, "TLS: none"), ("VAULT_CACERT", old + root, 0, "TLS: none"),
        ("VAULT_CACERT", old, 0, "`CN=Old` expired at "),
        ("VAULT_CACERT", root.replace("\n", "\n  "), 0, "TLS: none"),
        ("VAULT_CACERT", " " + root, 0, "TLS: none"),
        ("VAULT_CACERT", root[:400], 78, "is damaged"),
        ("VAULT_CACERT", "#" + old + root, 0, "TLS: none"),
        ("VAULT_CACERT", trusted, 0, "TLS: none"),
        ("VAULT_CAPATH", hashed, 0, "TLS: none"),
        ("VAULT_CAPATH", plain, 0, "TLS: none"),
    ]:
        result, line = run(name, value)
        assert (result, words in line) == (code, True), line


def test_the_file_of_ticket_keys_is_judged(check, certificates, tmp_path):
    state = tmp_path / "state"
    words = [*tls(certificates), "--ticket-key-state"]
    assert not any("warning" in line for line in check(*words, state, CONSUL)[1])
    assert not state.exists()
    state.write_text("something else")
    for path, reason in {
        state: "has other content", tmp_path: "is a directory",
        tmp_path / "none/state": "does not exist",
    }.items():
        code, lines = check(*words, path, CONSUL)
        assert code == 0
        assert (
            lines[0].startswith(f"warning: --ticket-key-state: {path}: ") and reason in lines[0]
        ), lines
    os.chown(state, 61184, -1)
    # The service may run as that user.
    assert not any("warning" in line for line in check(*words, state, CONSUL)[1])


def on_a_terminal(binary, *arguments) -> tuple[int, list[str]]:
    ours, terminal = pty.openpty()
    with os.fdopen(ours, "rb", buffering=0) as output:
        process = subprocess.Popen(
            [binary, "--check-config", *arguments], stdin=subprocess.DEVNULL, stdout=terminal,
            env={"VAULT_REDIRECTOR_PORT": "1"})
        os.close(terminal)
        text = b""
        try:
            while piece := output.read(4096):
                text += piece
        except OSError:  # EIO: the process has ended.
            pass
    return process.wait(60), text.decode().splitlines()[:-1]


def test_only_a_terminal_waits_for_consul(binary, check):
    with StandInConsul() as consul:
        address = f"127.0.0.1:{consul.port}"
        consul.set([entry("vault-a")])
        code, plain = check(address)
        assert code == 0 and consul.requests == []
        assert on_a_terminal(binary, address) == (0, plain) and consul.requests != []
        consul.hang()
        code, [warning, *rest] = on_a_terminal(binary, address)
        assert (code, rest) == (0, plain) and warning.startswith("warning: no active node: ")
    code, [warning, *rest] = on_a_terminal(binary, address)
    assert (code, rest) == (0, plain) and warning.startswith("warning: no active node: ")


def test_plain_http_is_said(check):
    code, lines = check(CONSUL)
    assert (code, lines[0]) == (0, "TLS: none, the port speaks plain HTTP")
