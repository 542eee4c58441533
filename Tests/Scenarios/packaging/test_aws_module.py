"""OpenTofu applies and destroys scripts/deploy/aws against moto, which only records resources."""

import base64
import json
import re

import pytest

from harness import handbook
from harness.aws import Moto, Tofu, aws_tools

pytestmark = [pytest.mark.packaging, pytest.mark.usefixtures(aws_tools.__name__)]

# What the reader of docs/aws.md has already, with the outputs that the page says to add.
VAULT_NODES = """
variable "subnet_ids" {}
variable "image_id" {}
variable "package_url" {}
variable "package_sha256" {}
variable "secret_arn" {}
resource "aws_launch_template" "vault" {
  image_id               = var.image_id
  instance_type          = "t3.small"
  user_data              = base64encode(module.redirector.user_data)
  vpc_security_group_ids = [module.redirector.security_group_id]
}
data "aws_subnet" "vault" { id = var.subnet_ids[0] }
resource "aws_lb_target_group" "vault" {
  name     = "own"
  vpc_id   = data.aws_subnet.vault.vpc_id
  protocol = "TCP"
  port     = 8200
}
resource "aws_autoscaling_group" "vault" {
  name_prefix         = "vault-"
  min_size            = 1
  max_size            = 1
  vpc_zone_identifier = var.subnet_ids
  target_group_arns   = [aws_lb_target_group.vault.arn]
  launch_template { id = aws_launch_template.vault.id }
  # LIFECYCLE
}
output "module" { value = module.redirector }
"""


@pytest.fixture
def moto(tmp_path):
    with Moto(tmp_path / "moto") as moto:
        yield moto


def set_variables(tofu: Tofu, moto: Moto):
    """Those of the example and of the manual."""
    inputs = moto.inputs(image_id=moto.image)
    del inputs["settings"], inputs["client_cidrs"]
    tofu.set(**inputs)


def groups(moto: Moto) -> list[dict]:
    return moto.call("autoscaling", "describe_auto_scaling_groups")["AutoScalingGroups"]


def attributes(moto: Moto, kind: str, **arn) -> dict:
    found = moto.call("elbv2", f"describe_{kind}_attributes", **arn)["Attributes"]
    return {each["Key"]: each["Value"] for each in found}


def launch_template(moto: Moto) -> dict:
    (version,) = moto.call(
        "ec2", "describe_launch_template_versions",
        LaunchTemplateId=groups(moto)[0]["LaunchTemplate"]["LaunchTemplateId"],
    )["LaunchTemplateVersions"]
    return version["LaunchTemplateData"]


def rules(moto: Moto) -> set[tuple]:
    """Those of the module's security groups: group, direction, port and peer."""
    found = moto.call("ec2", "describe_security_groups")["SecurityGroups"]
    names = {group["GroupId"]: group["GroupName"].split("-")[2] for group in found
             if group["GroupName"].startswith("vault-redirector-")}
    return {
        (names[rule["GroupId"]], "to" if rule["IsEgress"] else "from",
         "all" if rule["IpProtocol"] == "-1" else rule["FromPort"],
         rule.get("CidrIpv4") or names[rule["ReferencedGroupInfo"]["GroupId"]])
        for rule in moto.call("ec2", "describe_security_group_rules")["SecurityGroupRules"]
        if rule["GroupId"] in names}


def rules_for(listeners: list[int], targets: list[int]) -> set[tuple]:
    return {
        *(("balancer", "from", port, "10.0.0.0/16") for port in listeners),
        *(("balancer", "to", port, "targets") for port in targets),
        *(("targets", "from", port, "balancer") for port in targets)}


def assert_load_balancer(moto: Moto, check: tuple[str, str], proxy: bool, ports: dict[int, int]):
    (balancer,) = moto.call("elbv2", "describe_load_balancers")["LoadBalancers"]
    arn = {"LoadBalancerArn": balancer["LoadBalancerArn"]}
    assert (balancer["Type"], balancer["Scheme"]) == ("network", "internal")
    assert len(balancer["SecurityGroups"]) == 1
    assert attributes(moto, "load_balancer", **arn)["load_balancing.cross_zone.enabled"] == "true"
    targets = {each["TargetGroupArn"]: each
               for each in moto.call("elbv2", "describe_target_groups")["TargetGroups"]}
    assert {
        (each["Protocol"], each["Port"], targets[action["TargetGroupArn"]]["Port"])
        for each in moto.call("elbv2", "describe_listeners", **arn)["Listeners"]
        for action in each["DefaultActions"]
    } == {("TCP", *pair) for pair in ports.items()}
    for arn, target in targets.items():
        if target["TargetGroupName"] == "own":
            continue
        assert target.items() >= {
            "Protocol": "TCP", "HealthCheckProtocol": check[0], "HealthCheckPort": check[1],
            "HealthCheckPath": "/vault-redirector-health", "Matcher": {"HttpCode": "200"},
            "HealthCheckIntervalSeconds": 5, "HealthCheckTimeoutSeconds": 4,
            "HealthyThresholdCount": 2, "UnhealthyThresholdCount": 2}.items()
        found = attributes(moto, "target_group", TargetGroupArn=arn)
        found.setdefault("proxy_protocol_v2.enabled", "false")  # AWS's default, which moto omits.
        assert found.items() >= {
            "proxy_protocol_v2.enabled": json.dumps(proxy),
            "preserve_client_ip.enabled": json.dumps(not proxy),
            "deregistration_delay.timeout_seconds": "300",
            "target_health_state.unhealthy.draining_interval_seconds": "300",
            "target_health_state.unhealthy.connection_termination.enabled": "false"}.items()
    (group,) = groups(moto)
    assert set(group["TargetGroupARNs"]) == set(targets)
    assert group["HealthCheckType"] == "EC2"


def assert_only_the_instances_read_the_secret(moto: Moto, tofu: Tofu, policy: dict):
    assert policy["Statement"] == [
        {"Effect": "Allow", "Action": "secretsmanager:GetSecretValue", "Resource": moto.secret}]
    user_data = base64.b64decode(launch_template(moto)["UserData"]).decode()
    assert moto.secret in user_data and len(user_data) < 8192  # Half of EC2's limit.
    for text in (user_data, (tofu.directory / "terraform.tfstate").read_text()):
        assert "PRIVATE KEY" not in text
        assert moto.certificates.key.read_text().splitlines()[1] not in text


def assert_destroyed(moto: Moto, tofu: Tofu):
    tofu.run("destroy", "-auto-approve")
    assert moto.call("elbv2", "describe_load_balancers")["LoadBalancers"] == []
    assert moto.call("elbv2", "describe_target_groups")["TargetGroups"] == []
    assert groups(moto) == [] and rules(moto) == set()
    assert moto.call("secretsmanager", "get_secret_value", SecretId=moto.secret)["SecretString"]


def test_example_creates_a_group(moto, tmp_path):
    tofu = Tofu(tmp_path, moto, "example").init()
    tofu.run("fmt", "-check", "-diff", "-recursive", "..")
    tofu.run("validate")
    set_variables(tofu, moto)
    tofu.run("apply", "-auto-approve")
    assert_load_balancer(moto, ("HTTP", "8081"), proxy=False, ports={443: 8080})
    assert rules(moto) == {("targets", "to", "all", "0.0.0.0/0"), *rules_for([443], [8080, 8081])}
    template = launch_template(moto)
    assert template["MetadataOptions"]["HttpTokens"] == "required"
    assert template["BlockDeviceMappings"][0]["Ebs"]["Encrypted"] is True
    assert template["NetworkInterfaces"][0]["AssociatePublicIpAddress"] is False
    (role,) = moto.call("iam", "list_instance_profiles")["InstanceProfiles"][0]["Roles"]
    (name,) = moto.call("iam", "list_role_policies", RoleName=role["RoleName"])["PolicyNames"]
    policy = moto.call("iam", "get_role_policy", RoleName=role["RoleName"], PolicyName=name)
    assert_only_the_instances_read_the_secret(moto, tofu, policy["PolicyDocument"])
    assert_destroyed(moto, tofu)


def test_manual_attaches_to_a_group_unless_it_uses_elb_checks(moto, tmp_path):
    tofu = Tofu(tmp_path, moto, "user")
    module, lifecycle = handbook.blocks("aws", language="hcl")
    assert "passthrough" not in module
    with_passthrough = r'\1"../"\n  passthrough = true'
    configuration = re.sub(r'(source *= )".*"', with_passthrough, module) + VAULT_NODES
    main = tofu.directory / "main.tf"
    main.write_text(configuration.replace("# LIFECYCLE", lifecycle))
    set_variables(tofu.init(), moto)
    tofu.run("apply", "-auto-approve")
    assert_load_balancer(moto, ("HTTPS", "8080"), proxy=True, ports={443: 8080, 8200: 8082})
    assert rules(moto) == rules_for([443, 8200], [8080, 8082])
    outputs = json.loads(tofu.run("output", "-json", "module"))
    assert f'_PROXY_PROTOCOL_FROM="{",".join(moto.cidrs)}"' in outputs["user_data"]
    assert "vault-redirector-setup --balancer nlb" in outputs["user_data"]
    assert_only_the_instances_read_the_secret(moto, tofu, json.loads(outputs["iam_policy"]))

    tofu.run("plan", "-detailed-exitcode")  # Fails unless the plan is empty.
    main.write_text(configuration)
    assert "~ target_group_arns" in tofu.run("plan")

    main.write_text(configuration.replace("# LIFECYCLE", "lifecycle { ignore_changes = all }"))
    moto.call(
        "autoscaling", "update_auto_scaling_group", HealthCheckType="ELB",
        AutoScalingGroupName=groups(moto)[0]["AutoScalingGroupName"])
    assert "uses ELB health checks" in tofu.run("plan", fails=True)
    assert_destroyed(moto, tofu)


@pytest.fixture(scope="module")
def planning(tmp_path_factory):
    """The module itself, beside two groups of the user's."""
    directory = tmp_path_factory.mktemp("aws")
    with Moto(directory / "moto") as moto:
        moto.call("autoscaling", "create_launch_configuration", LaunchConfigurationName="vault",
                  ImageId=moto.image, InstanceType="t3.small")
        for checks in ("EC2", "EBS,ELB"):
            moto.call(
                "autoscaling", "create_auto_scaling_group", AutoScalingGroupName=checks,
                HealthCheckType=checks, LaunchConfigurationName="vault", MinSize=0, MaxSize=0,
                VPCZoneIdentifier=moto.subnets[0])
        yield moto, Tofu(directory, moto).init()


def test_passthrough_is_off_by_default(planning):
    moto, tofu = planning
    tofu.run("validate")
    tofu.set(**moto.inputs(existing_group="EC2"))
    assert set(re.findall(r"port += \"?(\d+)", tofu.run("plan"))) == {"443", "8080"}


def test_policy_allows_only_the_package_in_s3(planning):
    moto, tofu = planning
    tofu.set(**moto.inputs(
        existing_group="EC2", package_url="s3://bucket/a b/c~1.deb",
        secret_arn=moto.secret.replace(":aws:", ":aws-us-gov:")))
    tofu.run("plan", "-out=plan")
    outputs = json.loads(tofu.run("show", "-json", "plan"))["planned_values"]["outputs"]
    assert json.loads(outputs["iam_policy"]["value"])["Statement"][1:] == [{
        "Effect": "Allow", "Action": "s3:GetObject",
        "Resource": "arn:aws-us-gov:s3:::bucket/a b/c~1.deb"}]


def test_a_package_url_may_have_another_query(planning):
    moto, tofu = planning
    url = "https://host/a.deb?versionId=1"
    tofu.set(**moto.inputs(existing_group="EC2", package_url=url))
    tofu.run("plan", "-out=plan")
    assert json.loads(tofu.run("show", "-json", "plan"))["variables"]["package_url"]["value"] == url


SEED = {"VAULT_REDIRECTOR_VAULT_SEED": "https://vault-nodes.example.com:8200"}


@pytest.mark.parametrize(("changes", "message"), [
    ({"existing_group": "EBS,ELB"}, "uses ELB health checks"),
    ({"existing_group": None}, "Set either existing_group or new_group."),
    ({"new_group": True}, "not both"),
    ({"name": 21 * "a"}, "at most 20"),
    ({"client_cidrs": []}, "at least one network"),
    ({"client_cidrs": ["10.0.0.1"]}, "IPv4 CIDR block"),
    ({"package_url": "ftp://host/a.deb"}, "http or https URL"),
    ({"package_url": "s3://bucket/*.deb"}, "s3://BUCKET/KEY"),
    ({"package_url": "https://host/a.deb?X-Amz-Expires=60&X-Amz-Signature=0a"}, "presigned URL"),
    ({"package_url": "https://host/a.rpm?AWSAccessKeyId=A&Signature=0a"}, "A presigned"),
    ({"package_sha256": 64 * "a" + "  a.deb"}, "without a file name"),
    ({"secret_arn": "vault/redirector"}, "complete ARN"),
    ({"vault_ca_pem": "BEGIN CERTIFICATE BEGIN PRIVATE KEY"}, "no private key"),
    ({"settings": {}}, "Set VAULT_REDIRECTOR_VAULT_SEED"),
    ({"settings": SEED | {"A": "1\nB=2"}}, "one non-empty line"),
    ({"settings": SEED | {"A=B": "1"}}, "in capitals"),
    ({"settings": SEED | {"OPTIONS": "-v"}}, "The module sets OPTIONS"),
    ({"settings": SEED | {"CONSUL_HTTP_TOKEN": "a"}}, "Use CONSUL_HTTP_TOKEN_FILE"),
    ({"settings": SEED | {"VAULT_REDIRECTOR_TLS_MIN": "1.3"}}, "must allow TLS 1.2"),
], ids=lambda value: value if isinstance(value, str) else "")
def test_plan_refuses(planning, changes, message):
    moto, tofu = planning
    if "new_group" in changes:
        changes = {"new_group": moto.new_group()}
    tofu.set(**moto.inputs(existing_group="EC2") | changes)
    assert message in tofu.run("plan", fails=True)
