"""moto's server in AWS's place, and OpenTofu with a copy of the module in scripts/deploy/aws."""

import contextlib
import json
import os
import pathlib
import shutil
import socket
import subprocess
import sys

import pytest

from .certs import REPOSITORY, Certificates
from .environment import FOR_DOWNLOADS
from .polling import wait_until
from .ports import Port

MODULE = REPOSITORY / "scripts/deploy/aws"
TOOLS = REPOSITORY / ".tools"
REGION = "eu-west-1"
NODE = "10.0.1.10"  # Of a Vault node: the diagnosis fails for one on loopback.
SECRETS_MANAGER = f"secretsmanager.{REGION}.amazonaws.com"
S3 = f"s3.{REGION}.amazonaws.com"
CREDENTIALS = {
    "AWS_ACCESS_KEY_ID": "test", "AWS_SECRET_ACCESS_KEY": "test",
    "AWS_EC2_METADATA_DISABLED": "true"}
PROVIDER = """
provider "aws" {
  skip_metadata_api_check = true
}
"""
# boto3 is installed with moto, apart from the packages of the tests.
CALL = """
import boto3, json, sys
service, action, arguments = json.load(sys.stdin)
json.dump(getattr(boto3.client(service), action)(**arguments), sys.stdout, default=str)
"""


@pytest.fixture(scope="module")
def aws_tools():
    # Two files need these tools, and may run at the same time.
    script = REPOSITORY / "scripts/lib/aws.sh"
    subprocess.run(["flock", script, script], env=FOR_DOWNLOADS, check=True)


class Moto:
    """Serves every AWS API over TLS on loopback, for a `with` block. It has a VPC from the start.

    `environment` directs an AWS client to it, and to nothing else.
    """

    cidrs = ["10.0.1.0/24", "10.0.2.0/24"]

    def __init__(self, directory: pathlib.Path, port: int | None = None):
        self.certificates = Certificates.make(directory, SECRETS_MANAGER, S3, NODE)
        self._port = port

    def __enter__(self) -> "Moto":
        with contextlib.ExitStack() as stack:
            port = self._port or stack.enter_context(contextlib.closing(Port())).number
            self.environment = CREDENTIALS | {
                "AWS_ENDPOINT_URL": f"https://127.0.0.1:{port}", "AWS_REGION": REGION,
                "AWS_DEFAULT_REGION": REGION, "AWS_CA_BUNDLE": str(self.certificates.ca),
                "HOME": str(self.certificates.directory), "PATH": os.defpath,
                "PYTHONPATH": str(TOOLS / "moto")}
            log = self.certificates.directory / "moto.log"
            server = subprocess.Popen(
                [sys.executable, "-m", "moto.server", "-H", "127.0.0.1", "-p", str(port),
                 "-c", self.certificates.chain, "-k", self.certificates.key],
                env=self.environment, stdout=stack.enter_context(log.open("w")),
                stderr=subprocess.STDOUT)
            stack.callback(stack.enter_context(server).kill)

            def is_listening() -> bool:
                assert server.poll() is None, log.read_text()
                with socket.socket() as probe:
                    return probe.connect_ex(("127.0.0.1", port)) == 0

            wait_until("moto's start", is_listening)
            vpc = self.call("ec2", "create_vpc", CidrBlock="10.0.0.0/16")["Vpc"]["VpcId"]
            self.subnets = [
                self.call("ec2", "create_subnet", VpcId=vpc, CidrBlock=cidr,
                          AvailabilityZone=REGION + zone)["Subnet"]["SubnetId"]
                for cidr, zone in zip(self.cidrs, "ab", strict=True)]
            self.image = self.call("ec2", "describe_images")["Images"][0]["ImageId"]
            self.secret = self.call(
                "secretsmanager", "create_secret", Name="vault/redirector",
                SecretString=self.certificates.chain.read_text()
                + self.certificates.key.read_text())["ARN"]
            self._end = stack.pop_all().close
        return self

    def __exit__(self, *_):
        self._end()

    def call(self, service: str, action: str, **arguments) -> dict:
        """One call of boto3."""
        return json.loads(subprocess.run(
            [sys.executable, "-c", CALL], input=json.dumps([service, action, arguments]),
            env=self.environment, stdout=subprocess.PIPE, text=True, check=True).stdout)

    def inputs(self, **changes) -> dict:
        """The module's required variables, without a layout."""
        return {
            "subnet_ids": self.subnets, "client_cidrs": ["10.0.0.0/16"], "secret_arn": self.secret,
            "package_url": "https://packages.example.com/vault-redirector.deb",
            "package_sha256": 64 * "a",
            "settings": {"VAULT_REDIRECTOR_VAULT_SEED": "https://vault-nodes.example.com:8200"},
        } | changes

    def new_group(self) -> dict:
        return {"image_id": self.image, "subnet_ids": self.subnets}


class Tofu:
    """Works in `root`, a directory within a copy of the module.

    REDIRECTOR_TERRAFORM may name a `terraform` to run instead.
    """

    def __init__(self, directory: pathlib.Path, moto: Moto, root: str = "."):
        shutil.copytree(MODULE, directory / "aws")
        self.directory = directory / "aws" / root
        self.directory.mkdir(exist_ok=True)
        (self.directory / "provider.tf").write_text(PROVIDER)
        # conda-forge files the provider under Terraform's registry, and OpenTofu has its own.
        self._plugins = directory / "plugins"
        (provider,) = TOOLS.glob("aws/plugins/*/hashicorp/aws/*/linux_*")
        for registry in ("registry.terraform.io", "registry.opentofu.org"):
            link = self._plugins.joinpath(registry, *provider.parts[-4:])
            link.parent.mkdir(parents=True)
            link.symlink_to(provider)
        self._environment = moto.environment | {"CHECKPOINT_DISABLE": "1"}

    def init(self) -> "Tofu":
        self.run("init", f"-plugin-dir={self._plugins}")
        return self

    def set(self, **variables):
        (self.directory / "terraform.tfvars.json").write_text(json.dumps(variables))

    def run(self, verb: str, *words: str, fails: bool = False) -> str:
        """Returns the output; after a failure, the errors, without their line breaks."""
        program = os.environ.get("REDIRECTOR_TERRAFORM", TOOLS / "aws/bin/tofu")
        done = subprocess.run(
            [program, verb, "-no-color", *words], cwd=self.directory, env=self._environment,
            stdin=subprocess.DEVNULL, capture_output=True, text=True)
        assert (done.returncode != 0) == fails, done.stderr or done.stdout
        return " ".join(done.stderr.split()) if fails else done.stdout

    def planned_user_data(self, **variables) -> str:
        self.set(**variables)
        self.run("plan", "-out=plan")
        plan = json.loads(self.run("show", "-json", "plan"))
        return plan["planned_values"]["outputs"]["user_data"]["value"]
