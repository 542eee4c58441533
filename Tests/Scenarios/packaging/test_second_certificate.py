"""After a certificate is retired by the manual's steps, its other procedures work as typed."""

import os

import pytest

from harness import openbao, real
from harness.alarms import assert_no_alarm
from harness.authority import NAMELESS, P256, RSA, Authority, join
from harness.classic import server_layer
from harness.guide import Page, Shell
from harness.polling import wait_until
from harness.sources import LIVE
from harness.systemd import FreshSystem, obstacle
from harness.tarball import ENVIRONMENT

pytestmark = pytest.mark.packaging

PACKAGE, SYSTEM = os.environ.get("REDIRECTOR_PACKAGE"), os.environ.get("REDIRECTOR_SYSTEM")

ADD, RETIRE_FIRST = "Add a second certificate", "Retire the first certificate"
NAME = "vault.example.com"
SOURCES, NEXT = "/root/redirector", "/root/next"
FIRST, SECOND = f"{SOURCES}/", f"{SOURCES}/second-"
CHANGED = "changed: the new settings are in effect"
SIGNATURES = {RSA: "rsa_pss_rsae_sha256", P256: "ecdsa_secp256r1_sha256"}
TEMPLATE = "/usr/share/doc/vault-redirector/examples/agent-template.hcl"
AGENT = """
vault {{
  address = "{address}"
  ca_cert = "/root/redirector/ca.pem"
}}
auto_auth {{
  method "token_file" {{
    config = {{ token_file_path = "/root/token" }}
  }}
}}
"""


class Host:
    """A host with one Vault node, whose PKI engine has the CA of the redirector's certificates."""

    def __init__(self, system, cluster, authority):
        self.system, self.shell, self.page = system, Shell(system), Page("certificates")
        self.second_page = Page("second-certificate")
        self._cluster, self._node, self._authority = cluster, cluster.serve(), authority
        self.shell.run(f"install -d -m 700 {SOURCES} {NEXT}")
        system.put(cluster.certificates.ca, f"{SOURCES}/ca.pem")

    def install(self, package):
        self.system.put(package, "/root/package.deb")
        self.shell.run("dpkg --install /root/package.deb")

    def issue(self, kind, prefix):
        """Writes PREFIXchain.pem and PREFIXkey.pem, and returns the serial number."""
        pair = self._authority.issue(NAME, kind, f"{NAMELESS}subjectAltName=DNS:{NAME}\n")
        chain = join(
            self._authority.directory / "chain.pem", pair.certificate, self._authority.certificate)
        self.system.put(chain, f"{prefix}chain.pem")
        self.system.put(pair.key, f"{prefix}key.pem")
        return pair.serial

    def play(self):
        """The whole setup command with one certificate, as a playbook runs it."""
        return self.shell.run(
            f"cd {SOURCES} && vault-redirector-setup --balancer haproxy --drain-delay 0 --port 8443"
            f" --vault-seed {self._node.api} --vault-cacert ca.pem --bind 127.0.0.1"
            " --cert-path chain.pem --key-path key.pem")

    def served(self):
        """The serial number that clients get, for each type of key that the service has."""
        serials = {}
        for kind, signature in SIGNATURES.items():
            printed = self.system.run("sh", "-c", f"""
                openssl s_client -connect 127.0.0.1:8443 -sigalgs {signature} </dev/null 2>&1 |
                  openssl x509 -noout -serial 2>/dev/null""", check=False)
            if printed:
                serials[kind] = printed.strip().removeprefix("serial=")
        return serials

    def wait_until_served(self, serials):
        wait_until(f"the certificates {serials}", lambda: self.served() == serials, interval=0.3)

    def pair_files(self):
        return set(self.shell.run(f"cd {LIVE} && ls *chain.pem* *key.pem*").split())

    def issue_by_agent(self):
        """Starts an agent with the packaged template, and returns the serial number it gets."""
        ca = self._authority.pair
        self._post("sys/mounts/pki", type="pki")
        self._post("pki/config/ca", pem_bundle=ca.certificate.read_text() + ca.key.read_text())
        self._post("pki/roles/vault-redirector", allow_any_name=True, key_type="ec")
        self.shell.run(
            f"echo {self._cluster.root_token} >/root/token\n"
            f"echo '{AGENT.format(address=self._node.api)}' | cat - {TEMPLATE} >/root/agent.hcl\n"
            "systemd-run --setenv HOME=/root vault agent -config /root/agent.hcl")

        def issued():
            return self._cluster.call(self._node, "LIST", "pki/certs").body.get("data")

        (serial,) = wait_until("the agent's certificate", issued, interval=0.3)["keys"]
        return serial.replace(":", "").upper()

    def _post(self, path, **body):
        response = self._cluster.call(self._node, "POST", path, body)
        assert response.status in (200, 204), (path, response)


@pytest.fixture(scope="module")
def layer(tmp_path_factory):
    with server_layer(tmp_path_factory.mktemp("servers") / "layer") as layer:
        yield layer


@pytest.fixture
def host(layer, certificates, tmp_path):
    assert obstacle() is None
    vault = real.program("vault")
    with (
        FreshSystem(SYSTEM, layer) as system,
        openbao.Cluster(tmp_path, certificates, 1, vault, "disable_mlock = true") as cluster,
    ):
        yield Host(system, cluster, Authority(tmp_path / "authority"))


def serve_both(host, package):
    """RSA, rotated once so that it has `~` files, and then ECDSA. Returns what is served."""
    host.install(package)
    host.issue(RSA, FIRST)
    host.play()
    serials = {RSA: rotate(host, RSA), P256: host.issue(P256, SECOND)}
    (add,) = host.second_page[ADD]
    add.run(host.shell, shown=CHANGED)
    assert host.served() == serials
    assert f"REDIRECTOR_CERT_SOURCE={FIRST}chain.pem\n" in host.shell.run(f"cat {ENVIRONMENT}")
    return serials


def rotate(host, kind):
    (overwrite_and_reload,) = host.page["Rotate the certificate"]
    serial = host.issue(kind, f"{NEXT}/")
    overwrite_and_reload.run(host.shell)
    host.wait_until_served({kind: serial})
    return serial


def retire_the_first(host, remaining):
    update, delete, rename = host.second_page[RETIRE_FIRST]
    update.run(host.shell, shown=CHANGED)
    assert host.served() == {P256: remaining}
    delete.run(host.shell)
    # As where the retired source files are links into certbot's archive.
    archive = host.shell.run("mktemp -d").strip()
    host.shell.run(f"cd {SOURCES} && mv chain.pem key.pem {archive} && ln -s {archive}/* .")
    archived = host.shell.run(f"cat {archive}/*")
    refused = rename.edited({"--update": "--update --no-such-flag"})
    assert host.shell.attempt(refused).status == 64
    rename.run(host.shell, shown=CHANGED)
    assert host.shell.run(f"cat {archive}/*") == archived
    assert host.served() == {P256: remaining}
    assert host.shell.run(f"ls {SOURCES}").split() == ["ca.pem", "chain.pem", "key.pem"]
    assert_playbook_changes_nothing(host)


def assert_playbook_changes_nothing(host):
    printed = host.play()
    assert printed.splitlines()[-1].startswith("unchanged"), printed


def rotate_and_go_back(host, kind):
    go_back, _ = host.page["Go back"]
    before = host.served()
    rotate(host, kind)
    go_back.run(host.shell)
    assert host.served() == before


def test_rotation_going_back_and_an_agent_work_after_a_move_to_ecdsa(host):
    serials = serve_both(host, PACKAGE)
    retire_the_first(host, serials[P256])
    assert host.pair_files() == {"chain.pem", "key.pem"}

    rotate_and_go_back(host, P256)

    _, remove_ec_parameters = host.page["Renew automatically"]
    remove_ec_parameters.run(host.shell)
    host.wait_until_served({P256: host.issue_by_agent()})


def test_a_second_certificate_of_the_previous_release_can_remain_alone(host, old_package):
    serials = serve_both(host, old_package)
    host.install(PACKAGE)
    retire_the_first(host, serials[P256])
    rotate_and_go_back(host, P256)


def test_retirement_is_refused_until_the_source_has_the_second_copy_s_renewal(host):
    update, delete, _ = host.second_page[RETIRE_FIRST]
    serials = serve_both(host, PACKAGE)
    serials[P256] = host.issue(P256, f"{NEXT}/")
    host.shell.run(f"vault-redirector-install-certificate {NEXT}/chain.pem {NEXT}/key.pem"
                   " && systemctl reload vault-redirector")
    host.wait_until_served(serials)

    status, printed = host.shell.attempt(update.typed)
    assert status == 78 and f"{LIVE}/other-chain.pem" in printed, printed
    # An operator who overlooks the refusal loses no copy that is in use.
    delete.run(host.shell)
    host.system.systemctl("restart")
    assert host.served() == serials

    host.shell.run(
        f"cp {LIVE}/other-chain.pem {SECOND}chain.pem && cp {LIVE}/other-key.pem {SECOND}key.pem")
    retire_the_first(host, serials[P256])
    assert_no_alarm(host.system, has_one_node=True)


def test_retiring_the_second_certificate_keeps_the_first_one_s_backups(host):
    update, delete = host.second_page["Retire the second certificate"]
    serials = serve_both(host, PACKAGE)
    update.run(host.shell, shown=CHANGED)
    delete.run(host.shell)
    assert host.served() == {RSA: serials[RSA]}
    assert host.pair_files() == {"chain.pem", "key.pem", "chain.pem~", "key.pem~"}
    assert_playbook_changes_nothing(host)
    rotate_and_go_back(host, RSA)
