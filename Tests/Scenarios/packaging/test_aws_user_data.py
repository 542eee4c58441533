"""The user data that scripts/deploy/aws renders, in a fresh Debian with systemd and the AWS CLI.

The container has no way out. moto listens on its loopback, under the names of AWS's services.
"""

import contextlib
import datetime
import functools
import hashlib
import http.server
import json
import os
import pathlib
import shutil
import socket
import ssl
import subprocess
import threading

import pytest

from harness import handbook, proxy
from harness.alarms import assert_no_alarm
from harness.authority import Authority
from harness.aws import CREDENTIALS, NODE, REGION, S3, SECRETS_MANAGER, Moto, Tofu, aws_tools
from harness.consul import StandInConsul, entry
from harness.http import Connection
from harness.polling import wait_until
from harness.systemd import FreshSystem, fill_apt_cache, obstacle
from harness.terminal import Terminal
from harness.vault import StandInVault

PACKAGE, SYSTEM = os.environ.get("REDIRECTOR_PACKAGE"), os.environ.get("REDIRECTOR_SYSTEM")
FILE = "/etc/vault-redirector/secret.pem"
BALANCER = "10.0.1.5"  # In the first of Moto.cidrs.
TEXT = """it's "a" \\n \\\\ $HOME ${HOME} $(touch /root/ran) `touch /root/ran` %n # ü\\"""
DAY = datetime.timedelta(days=1)
# Debian has no dnf that knows its libraries. The first call fails, as when the RPM lock is held.
DNF = """#!/bin/sh
mkdir /run/dnf-was-locked 2>/dev/null && exit 1
shift 2
rpm --query "$(rpm --query --package "$@")" || exec rpm --upgrade --nodeps "$@"
"""
# Makes Debian's package unavailable, as in Ubuntu 24.04.
NO_AWSCLI = "Package: awscli\nPin: version *\nPin-Priority: -1"
# The Snap Store is out of reach. This puts Debian's CLI where the snap's would be.
SNAP = """#!/bin/sh -e
test "$*" = "install aws-cli --classic"
rm /etc/apt/preferences
apt-get install -y --no-install-recommends awscli
mkdir -p /snap/bin
mv /usr/bin/aws /snap/bin
"""

pytestmark = [pytest.mark.packaging, pytest.mark.usefixtures(aws_tools.__name__)]


class Instance:
    """A booted system with what EC2 would provide, before its user data has run."""

    def __init__(self, stack: contextlib.ExitStack, directory: pathlib.Path):
        assert obstacle() is None
        fill_apt_cache(SYSTEM, "--no-install-recommends awscli ca-certificates curl rpm")
        self.directory = directory
        self.system = stack.enter_context(FreshSystem(SYSTEM))
        self.type = Terminal(self.system).type
        for address in (BALANCER, NODE):
            subprocess.run(["ip", "address", "add", address, "dev", "lo"], check=True)
        # Debian 12's AWS CLI has no setting for an endpoint. No port is taken in the container.
        self.moto = stack.enter_context(Moto(directory / "moto", port=443))
        self.certificates = self.moto.certificates
        self.vault = stack.enter_context(StandInVault(self.certificates, host=NODE))
        self.vault.leader = self.vault.origin
        self.vault.cluster_id = "blue"
        self.vault.accepts_proxy = True
        self.files = directory / "files"
        self.files.mkdir()
        self._server = stack.enter_context(http.server.HTTPServer(
            ("127.0.0.1", 0),
            functools.partial(http.server.SimpleHTTPRequestHandler, directory=self.files)))
        threading.Thread(target=self._server.serve_forever, daemon=True).start()
        stack.callback(self._server.shutdown)
        self.system.put(self.certificates.ca, "/srv/moto.pem")
        self.environment = " ".join(
            f"{name}={value}" for name, value in
            (CREDENTIALS | {"AWS_CA_BUNDLE": "/srv/moto.pem"}).items())
        self.resolve_secrets_manager("127.0.0.1")
        self.type(f"""
            echo 'Acquire::Retries "0";' >/etc/apt/apt.conf.d/no-network
            apt-get install -y --no-install-recommends ca-certificates curl
            for directory in /etc/systemd/system/vault-redirector{{,-aws}}.service.d; do
              mkdir -p $directory
              printf '[Service]\\nEnvironment={self.environment}\\n' >$directory/role.conf
            done""")

    def resolve_secrets_manager(self, address: str):
        self.type(f"printf '127.0.0.1 localhost {S3}\\n{address} {SECRETS_MANAGER}\\n' >/etc/hosts")

    def render(self, package: pathlib.Path, **changes):
        """Puts the user data in /root/user-data."""
        shutil.copy(package, self.files)
        inputs = self.moto.inputs(
            package_url=f"http://127.0.0.1:{self._server.server_port}/{package.name}?a='$b'&c=[1]",
            package_sha256=hashlib.sha256(package.read_bytes()).hexdigest().upper() + "\n",
            vault_ca_pem=self.certificates.ca.read_text(), passthrough=True,
            settings={"VAULT_REDIRECTOR_VAULT_SEED": self.vault.origin,
                      "VAULT_REDIRECTOR_DRAIN_DELAY": "0", "TEXT": TEXT})
        script = self.directory / "user-data"
        script.write_text(
            Tofu(self.directory, self.moto).init().planned_user_data(**inputs | changes))
        script.chmod(0o700)
        self.system.put(script, "/root/user-data")
        self.has_proxy = "existing_group" in changes

    def upload(self, package: pathlib.Path) -> str:
        """Returns its URL in S3. The dot keeps the bucket's name out of the host name."""
        bucket = "example.packages"
        self.moto.call("s3", "create_bucket", Bucket=bucket,
                       CreateBucketConfiguration={"LocationConstraint": REGION})
        self.moto.call("s3", "upload_file", Filename=str(package), Bucket=bucket, Key=package.name)
        return f"s3://{bucket}/{package.name}"

    def store(self, secret: str):
        self.moto.call(
            "secretsmanager", "put_secret_value", SecretId=self.moto.secret, SecretString=secret)

    def restart(self) -> str:
        """As the manual says. Returns the journal's line about the secret."""
        self.type("journalctl --rotate --vacuum-time 1us")
        restart, read = handbook.commands("aws", "Rotate the certificate")
        self.type(restart)
        return wait_until("the line", lambda: [
            line for line in self.type(read, check=False).splitlines() if "secret" in line])[0]

    def get(self, port: int, path: str, ca: pathlib.Path | None = None):
        """A request as the load balancer passes it on."""
        context = ssl.create_default_context(cafile=ca or self.certificates.ca)
        with Connection(port, source=BALANCER) as connection:
            if self.has_proxy:
                connection.send(proxy.v2())
            connection.socket = context.wrap_socket(connection.socket, server_hostname="localhost")
            return connection.request("GET", path)

    def assert_redirects(self, ca: pathlib.Path | None = None):
        response = self.get(8080, "/v1/a", ca)
        assert (response.status, response["Location"]) == (307, f"{self.vault.origin}/v1/a")


def test_wrong_checksum_installs_nothing(tmp_path):
    with contextlib.ExitStack() as stack:
        instance = Instance(stack, tmp_path)
        instance.render(
            pathlib.Path(PACKAGE), new_group=instance.moto.new_group(), package_sha256=64 * "0")
        listing = "find /etc /usr /var/lib/dpkg /tmp | sort"
        before = instance.type(listing)
        assert "does not match package_sha256" in instance.type("! ./user-data")
        assert instance.type(listing) == before


def test_installs_from_s3_with_the_snap_if_apt_has_no_cli(tmp_path):
    with contextlib.ExitStack() as stack:
        instance = Instance(stack, tmp_path)
        package = pathlib.Path(PACKAGE)
        instance.render(
            package, new_group=instance.moto.new_group(), package_url=instance.upload(package))
        instance.type(f"echo '{NO_AWSCLI}' >/etc/apt/preferences")
        assert "cannot install the AWS CLI" in instance.type(
            f"! {instance.environment} ./user-data")
        instance.type(f"install /dev/stdin /usr/local/bin/snap <<<'{SNAP}'")
        instance.type(f"{instance.environment} ./user-data")
        instance.assert_redirects()


def test_an_instance_that_boots_before_its_secret_serves_later(tmp_path):
    with contextlib.ExitStack() as stack:
        instance = Instance(stack, tmp_path)
        instance.render(pathlib.Path(PACKAGE), new_group=instance.moto.new_group())
        instance.store("not yet")
        assert "tries again" in instance.type("! ./user-data")
        certificates = instance.certificates
        instance.store(certificates.chain.read_text() + certificates.key.read_text())
        Terminal(instance.system).expect(
            "systemctl is-enabled vault-redirector-aws", "disabled")
        instance.assert_redirects()


def test_an_instance_that_boots_before_vault_pins_it_later(tmp_path):
    with contextlib.ExitStack() as stack:
        instance = Instance(stack, tmp_path)
        instance.render(pathlib.Path(PACKAGE), new_group=instance.moto.new_group())
        terminal = Terminal(instance.system)
        instance.vault.status = 503
        assert "tries again" in instance.type("./user-data")
        instance.type("systemctl is-active vault-redirector")
        instance.type("systemctl is-enabled vault-redirector-aws")

        # Nobody sees a later attempt's refusal, so that must not end the attempts.
        instance.type("mv /etc/vault-redirector/aws-ca.pem .")
        wait_until("a refusal", lambda: "status=66" in instance.type(
            "journalctl -u vault-redirector-aws"), seconds=120, interval=1)
        instance.type("mv aws-ca.pem /etc/vault-redirector")

        instance.vault.status = 200
        terminal.expect("systemctl is-enabled vault-redirector-aws", "disabled")
        instance.type("grep CLUSTER_ID=blue /etc/default/vault-redirector")
        instance.assert_redirects()


@pytest.mark.parametrize(
    "pin", [{}, {"VAULT_REDIRECTOR_CLUSTER_ID": "blue"}], ids=["found", "given"])
def test_consul_s_nodes_are_probed_with_the_system_s_cas(tmp_path, pin):
    with contextlib.ExitStack() as stack:
        instance = Instance(stack, tmp_path)
        instance.type(
            "cp /srv/moto.pem /usr/local/share/ca-certificates/nodes.crt; update-ca-certificates")
        consul = stack.enter_context(StandInConsul())
        consul.set([entry(NODE, address=NODE, port=instance.vault.port)])
        instance.render(
            pathlib.Path(PACKAGE), new_group=instance.moto.new_group(), vault_ca_pem="",
            settings={"CONSUL_HTTP_ADDR": consul.address, "VAULT_REDIRECTOR_HTTPS": "true"} | pin)
        instance.type("./user-data")
        settings = instance.type("cat /etc/default/vault-redirector").splitlines()
        assert "VAULT_REDIRECTOR_VERIFY_TARGET=true" in settings
        assert "VAULT_REDIRECTOR_CLUSTER_ID=blue" in settings
        instance.assert_redirects()


def test_a_setting_turns_the_header_off_for_a_vault_that_is_not_prepared(tmp_path):
    with contextlib.ExitStack() as stack:
        instance = Instance(stack, tmp_path)
        instance.vault.accepts_proxy = False
        instance.render(
            pathlib.Path(PACKAGE), new_group=instance.moto.new_group(),
            settings={"VAULT_REDIRECTOR_VAULT_SEED": instance.vault.origin,
                      "VAULT_REDIRECTOR_PASSTHROUGH_PROXY_PROTOCOL": "off"})
        instance.type("./user-data")
        assert instance.get(8082, "/v1/sys/health").status == 200


@pytest.fixture(scope="module", params=["deb-existing-group", "rpm-new-group"])
def booted(request, tmp_path_factory):
    with contextlib.ExitStack() as stack:
        instance = Instance(stack, tmp_path_factory.mktemp("instance"))
        moto = instance.moto
        if request.param.startswith("deb"):
            moto.call("autoscaling", "create_launch_configuration", LaunchConfigurationName="vault",
                      ImageId=moto.image, InstanceType="t3.small")
            moto.call("autoscaling", "create_auto_scaling_group", AutoScalingGroupName="vault",
                      LaunchConfigurationName="vault", MinSize=0, MaxSize=0,
                      VPCZoneIdentifier=moto.subnets[0])
            instance.render(pathlib.Path(PACKAGE), existing_group="vault")
        else:
            subprocess.run(
                [handbook.REPOSITORY / "scripts/packaging/repack", PACKAGE, instance.directory],
                check=True)
            instance.render(*instance.directory.glob("*.rpm"), new_group=moto.new_group())
            instance.type(f"""
                apt-get install -y --no-install-recommends awscli rpm
                groupdel ssl-cert
                install /dev/stdin /usr/local/bin/dnf <<<'{DNF}'""")
        instance.type("./user-data")
        yield instance


@pytest.fixture
def instance(booted):
    """Afterwards, the first secret is in effect again."""
    yield booted
    booted.resolve_secrets_manager("127.0.0.1")
    booted.store(booted.certificates.chain.read_text() + booted.certificates.key.read_text())
    assert "secret installed" in booted.restart()


def test_serves_redirects_passthrough_and_health(booted):
    booted.assert_redirects()
    assert booted.get(8082, "/v1/sys/health").status == 200
    if booted.has_proxy:
        assert booted.get(8080, "/vault-redirector-health").status == 200
    else:
        with Connection(8081, source=BALANCER) as connection:
            assert connection.request("GET", "/vault-redirector-health").status == 200
    assert booted.type(
        "systemctl is-enabled vault-redirector{.service,.socket,-passthrough.socket}"
    ).split() == 3 * ["enabled"]


def test_vault_gets_the_address_of_a_relayed_client(booted):
    assert booted.get(8082, "/v1/sys/health").status == 200
    assert ("192.0.2.7" if booted.has_proxy else BALANCER) in booted.vault.proxy_sources


def test_sandbox_is_intact_and_settings_stay_text(booted):
    (process,) = booted.system.show("MainPID")
    status = booted.type(f"cat /proc/{process}/status")
    assert "Uid:\t0" not in status and "Seccomp:\t2" in status and "NoNewPrivs:\t1" in status
    assert booted.type(f"stat -c '%U %a' {FILE}") == "root 640\n"
    # The service is not dumpable, so another unit reads its environment file.
    files = booted.type("systemctl show -P EnvironmentFiles vault-redirector").splitlines()
    assert booted.type(f"""
        printf '[Service]\\nType=oneshot\\nEnvironmentFile={files[-1].split()[0]}
          ExecStart=printenv TEXT\\nStandardOutput=file:/root/text' \
          >/run/systemd/system/text.service
        systemctl start text
        test ! -e /root/ran
        cat text""") == TEXT + "\n"


def test_diagnose_works(booted):
    report = json.loads(booted.type("vault-redirector-diagnose --json", check=False))
    status = {each["check"]: each["status"] for each in report["checks"]}
    assert status["certificate"] == status["active_node"] == "ok", report
    booted.assert_redirects()
    assert_no_alarm(booted.system, has_one_node=True)


def test_restart_rotates_to_a_pasted_secret(instance, tmp_path):
    authority = Authority(tmp_path / "new")
    names = f"DNS:localhost,IP:127.0.0.1,IP:::1,IP:{NODE},DNS:{SECRETS_MANAGER},DNS:{S3}"
    pair = authority.issue(extensions=f"subjectAltName={names}\n")
    secret = pair.key.read_text() + pair.certificate.read_text() + authority.certificate.read_text()
    instance.store(secret.replace("\n", "\r\n") + "\r\n")
    instance.assert_redirects()
    assert "secret installed" in instance.restart()
    instance.assert_redirects(authority.certificate)
    assert pair.key.read_text().splitlines()[1] not in instance.type("journalctl")
    assert_no_alarm(instance.system, has_one_node=True)


@pytest.mark.parametrize("fault", ["other key", "json", "expired", "early", "refused", "silent"])
def test_restart_keeps_the_working_file(instance, tmp_path, fault):
    validity = {"expired": {"start": -2 * DAY, "end": -DAY}, "early": {"start": DAY}}
    pair = Authority(tmp_path / "new").issue(**validity.get(fault, {}))
    chain, key = pair.certificate.read_text(), pair.key.read_text()
    instance.store({
        "other key": instance.certificates.chain.read_text() + key,
        "json": json.dumps({"chain": chain, "key": key})}.get(fault, chain + key))
    listing = "sha256sum /etc/vault-redirector/*"
    before = instance.type(listing)
    with socket.socket() as endpoint:
        endpoint.bind(("127.0.0.2", 443))
        if fault == "silent":
            endpoint.listen()
        if fault in ("refused", "silent"):
            instance.resolve_secrets_manager("127.0.0.2")
        assert "secret not installed" in instance.restart()
    assert instance.type(listing) == before
    instance.assert_redirects()
    assert key.splitlines()[1] not in instance.type("journalctl")


def test_start_is_retried_until_the_first_secret_is_usable(instance):
    instance.store("not yet")
    instance.type(f"rm {FILE}; ! systemctl restart vault-redirector")
    instance.store(instance.certificates.chain.read_text() + instance.certificates.key.read_text())
    instance.assert_redirects()


def test_user_data_can_run_again(booted):
    before = booted.system.show("MainPID")
    booted.type("./user-data")
    assert booted.system.show("MainPID") == before
    booted.assert_redirects()
    assert booted.get(8082, "/v1/sys/health").status == 200
    assert_no_alarm(booted.system, has_one_node=True)


@pytest.mark.parametrize("mistake", ["another cluster", "misspelt"])
def test_wrong_user_data_fails_and_never_reaches_the_service(booted, mistake):
    before = booted.system.show("MainPID")
    with StandInVault(booted.certificates, host=NODE) as other:
        other.leader = other.origin
        other.cluster_id = "green"
        edit = {"misspelt": "s/_DRAIN_DELAY/_DRAIN_DELAI/",
                "another cluster": f"s,{booted.vault.origin},{other.origin},"}[mistake]
        assert "unchanged" in booted.type(f"sed '{edit}' user-data >wrong; ! bash wrong")
        assert booted.system.show("MainPID") == before
        booted.type("! systemctl is-enabled vault-redirector-aws")
        assert "activating" not in booted.type("! systemctl is-active vault-redirector-aws")
        booted.type("systemctl restart vault-redirector")
        booted.assert_redirects()
    booted.type("./user-data")


def test_manual_creates_a_usable_secret(booted):
    booted.system.put(booted.certificates.chain, "/root/chain.pem")
    booted.system.put(booted.certificates.key, "/root/key.pem")
    (block,) = handbook.blocks("aws", "The secret")
    booted.type(f"export {booted.environment} AWS_REGION={REGION}\n{block}")
    stored = booted.moto.call("secretsmanager", "get_secret_value", SecretId="vault-redirector")
    assert stored["SecretString"] == booted.type("cat chain.pem key.pem")
