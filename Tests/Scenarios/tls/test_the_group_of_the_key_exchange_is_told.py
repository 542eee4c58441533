"""The metric and the access log name the group that was agreed on, and --check-config foresees it.

A client that knows a post-quantum group gets it. One that does not pays no round trip for that.
"""

import re
import subprocess

import pytest

from harness.fetching import REQUEST, TARGET, check, client, go
from harness.log import event
from harness.metrics import wait_for_count
from harness.openssl import HAS_POST_QUANTUM
from harness.tls import fetch, s_client, versioned

HYBRID, NIST_HYBRID = "X25519MLKEM768", "SecP256r1MLKEM768"
LOGGED = ("--access-log", "on")
post_quantum = pytest.mark.skipif(not HAS_POST_QUANTUM, reason="platform lacks OpenSSL 3.5")


def ask(run, groups: str, *arguments: object) -> str:
    """Fetches a redirect. The client sends a share for each group with a `*`, or for the first."""
    output = s_client(run, "-groups", groups, "-msg", "-ign_eof", *arguments, sends=REQUEST)
    assert "HTTP/1.1 307 " in output, output
    return output


def hellos(output: str) -> int:
    return output.count(", ClientHello")


def check_agreed(run, *groups: str):
    """Stops a run with an access log. It must have had one client for each of these groups."""
    metrics = wait_for_count(run, "tls_key_exchanges_total", len(groups))
    counted = metrics.nonzero("tls_key_exchanges_total", "group")
    assert counted == {group: groups.count(group) for group in groups}
    assert run.stop() == 0  # The log is complete now.
    logged = re.findall(r"event=access .* group=(\S+)", "\n".join(run.lines))
    assert sorted(logged) == sorted(groups)


@pytest.mark.parametrize(("groups", "expected"), [
    ("", HYBRID if HAS_POST_QUANTUM else "X25519"), ("secp384r1", "P-384"),
    ("P-256:X25519", "X25519"),  # The client has sent a share for the second one.
    ("P-521", "other"),
    pytest.param("P-256/X25519", "P-256", marks=post_quantum),
    pytest.param(f"{NIST_HYBRID}:P-256", "P-256", marks=post_quantum)])
def test_check_config_names_the_group_of_a_modern_client(binary, certificates, groups, expected):
    report = client(
        binary, "--check-config", "-c", certificates.chain, "-k", certificates.key,
        *(["--tls-groups", groups] if groups else []), "-P", "0", "-S", "127.0.0.1:8500")
    assert f"a modern client gets: {expected}" in report.splitlines()


@pytest.mark.parametrize(("suites", "system", "code", "said"), [
    ("TLS_AES_128_CCM_SHA256", "", 0, "a modern client gets: no connection"),
    ("TLS_AES_128_CCM_SHA256", "", 0, "most clients with TLS 1.3 accept none of the suites"),
    ("TLS_AES_128_GCM_SHA256", "[default]\nconfig_diagnostics = 1\n[all]\nno = 1", 78, "ssl.cnf"),
    ("TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256", "", 78, "--tls-ciphersuites"),
    ("TLS_AES_128_GCM_SHA256", "Protocol = -TLSv1.2", 0, "versions: TLS 1.3")])
def test_check_config_says_who_cannot_connect(
    binary, certificates, tmp_path, suites, system, code, said
):
    settings = tmp_path / "openssl.cnf"
    settings.write_text(
        "openssl_conf = all\n[all]\nssl_conf = ssl\n[ssl]\nsystem_default = system\n"
        f"[system]\nMinProtocol = TLSv1.2\n{system}\n")
    done = subprocess.run(
        [binary, "--check-config", "-c", certificates.chain, "-k", certificates.key,
         "--tls-ciphersuites", suites, "-P", "0", "-S", "127.0.0.1:8500"],
        env={"OPENSSL_CONF": settings}, capture_output=True, text=True, timeout=60)
    assert done.returncode == code and said in done.stdout + done.stderr


@pytest.mark.parametrize(("groups", "version"), [
    ("X448", "1.3"), pytest.param(HYBRID, "1.2", marks=post_quantum)])
def test_groups_that_lock_clients_out_are_warned_of(serving, groups, version):
    run = serving("--tls-groups", groups)
    run.stop()  # The log is complete now.
    assert any(map(event("tls_file_warning", "--tls-groups", f"TLS {version} "), run.lines))


def test_the_key_exchange_of_rsa_has_no_group(serving, certificates):
    cipher = "AES128-GCM-SHA256"
    run = serving(
        *LOGGED, "-c", certificates.rsa_chain, "-k", certificates.rsa_key, "--tls-ciphers", cipher,
        tls=False)
    ask(run, "X25519", "-tls1_2", "-cipher", cipher)
    check_agreed(run)


@pytest.mark.parametrize("version", ["-tls1_2", "-tls1_3"])
def test_classical_groups_cost_no_round_trip(serving, certificates, version):
    # With an ECDSA key, a client of TLS 1.2 would have to offer its curve, too.
    run = serving(*LOGGED, "-c", certificates.rsa_chain, "-k", certificates.rsa_key, tls=False)
    groups = ["X25519"] + 2 * ["P-256"] + 3 * ["P-384"]
    for group in groups:
        assert hellos(ask(run, group, version)) == 1
    check_agreed(run, *groups)


def test_a_classical_share_is_not_refused_for_a_better_classical_one(serving):
    run = serving(*LOGGED)
    assert hellos(ask(run, "P-256:X25519")) == 1
    check_agreed(run, "P-256")


def test_a_rare_group_is_another_one(serving):
    run = serving(*LOGGED, "--tls-groups", "P-521")
    ask(run, "P-521")
    check_agreed(run, "other")


@pytest.mark.parametrize(("version", "exchanges"), [("1.2", 1), ("1.3", 2)])
def test_only_tls_1_3_exchanges_keys_when_it_resumes(serving, certificates, version, exchanges):
    run = serving()
    context = versioned(certificates.client_context(), version)
    _, session, _ = fetch(run, context)
    assert fetch(run, context, session)[2]
    assert wait_for_count(run, "tls_handshakes_total", 2)("tls_key_exchanges_total") == exchanges


def test_no_group_is_logged_in_clear(serving, dial):
    run = serving(*LOGGED, tls=False)
    with dial(run) as connection:
        assert connection.request("GET", "/v1/x").status == 307
    assert " group=" not in run.wait_for_event("access")


@post_quantum
@pytest.mark.parametrize(
    ("groups", "count"),
    [(HYBRID, 1), (f"*{HYBRID}:*X25519", 1), (f"*X25519:*{HYBRID}", 1),
     (f"{HYBRID}:*X25519", 2), (f"*X25519:{HYBRID}", 2)])
def test_who_offers_the_hybrid_gets_it_even_without_a_share(serving, groups, count):
    run = serving(*LOGGED)
    output = ask(run, groups)
    assert f"Negotiated TLS1.3 group: {HYBRID}" in output
    assert hellos(output) == count
    check_agreed(run, HYBRID)


@post_quantum
def test_a_list_without_a_slash_takes_the_share_that_came(serving):
    run = serving(*LOGGED, "--tls-groups", f"{HYBRID}:X25519")
    assert hellos(ask(run, f"{HYBRID}:*X25519")) == 1
    check_agreed(run, "X25519")


@post_quantum
def test_the_hybrid_with_p_256_may_be_asked_for(serving):
    assert "handshake failure" in s_client(serving(), "-tls1_3", "-groups", NIST_HYBRID)
    run = serving(*LOGGED, "--tls-groups", f"{NIST_HYBRID}:P-256")
    assert f"Negotiated TLS1.3 group: {NIST_HYBRID}" in ask(run, NIST_HYBRID)
    check_agreed(run, NIST_HYBRID)


@post_quantum
def test_curl_gets_the_hybrid_by_default(serving, certificates, vault):
    run = serving(*LOGGED)
    check(client(
        "curl", "-q", "--silent", "--show-error", "--include", "--cacert", certificates.ca,
        f"https://127.0.0.1:{run.port}{TARGET}"), vault)
    check_agreed(run, HYBRID)


@post_quantum
@pytest.mark.clients
def test_go_gets_the_hybrid_also_when_it_resumes(serving, certificates, tmp_path):
    if "go1.24" not in client("go", "list", "-f", "{{context.ReleaseTags}}", "runtime"):
        pytest.skip("platform lacks Go 1.24")
    run = serving(*LOGGED)
    go(run, certificates, tmp_path)
    wait_for_count(run, "tls_key_exchanges_total", 2, group=HYBRID)
    assert run.stop() == 0
    assert sum(" tls=1.3" in line and f" group={HYBRID}" in line for line in run.lines) == 2
