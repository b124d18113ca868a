"""Instance profiles in launches and stacks, and the credentials of instances."""

import json
import subprocess
import sys

import pytest
import requests
from botocore.exceptions import ClientError

from support.cluster import ACCOUNT, aws_client, dev_cluster
from support.dev_gateway import DevGateway
from support.gateway import policy, running_store

IAM = f"arn:aws:iam::{ACCOUNT}"
WEB = f"{IAM}:instance-profile/team/web"
IMAGE = "ami-12c6146b"


def trust(service: str) -> dict:
    principal = {"Service": f"{service}.amazonaws.com"}
    return {"Statement": [{"Effect": "Allow", "Principal": principal, "Action": "sts:AssumeRole"}]}


@pytest.fixture(scope="module")
def dev(tidegate):
    with running_store("moto") as moto:
        args = ["--upstream", moto.url, "--in-memory"]
        with dev_cluster(tidegate, nodes=1, cls=DevGateway, args=args) as cluster:
            iam = cluster.gateway_client("iam")
            iam.create_instance_profile(InstanceProfileName="empty")
            for name, service in [("web", "ec2"), ("admin", "ec2"), ("function", "lambda")]:
                role, document = f"{name}-role", json.dumps(trust(service))
                iam.create_role(RoleName=role, Path="/app/", AssumeRolePolicyDocument=document)
                iam.create_instance_profile(InstanceProfileName=name, Path="/team/")
                iam.add_role_to_instance_profile(InstanceProfileName=name, RoleName=role)
            yield cluster


def user(dev, name: str, *statements: dict):
    iam = dev.gateway_client("iam")
    iam.create_user(UserName=name)
    iam.put_user_policy(UserName=name, PolicyName="p", PolicyDocument=policy(*statements))
    key = iam.create_access_key(UserName=name)["AccessKey"]
    return dev.gateway_client("ec2", keys=(key["AccessKeyId"], key["SecretAccessKey"]))


def launch(ec2, count=1, **profile) -> str:
    """Returns the ID of the last instance."""
    reply = ec2.run_instances(
        ImageId=IMAGE, MinCount=count, MaxCount=count, IamInstanceProfile=profile
    )
    return reply["Instances"][-1]["InstanceId"]


def session(dev, role: str, **more) -> str:
    """Returns `ROLE/SESSION`, or the error's message."""
    admin = dev.profile["admin"]
    url, token = f"http://{admin['address']}/credentials", f"Bearer {admin['token']}"
    body = requests.post(url, json={"role": role} | more, headers={"authorization": token}).json()
    return body.get("message") or body["Arn"].split("/", 1)[1]


def test_a_profile_needs_pass_role_on_its_role(dev):
    to_ec2 = {"StringEquals": {"iam:PassedToService": "ec2.amazonaws.com"}}
    passing = {"Action": "iam:PassRole", "Resource": f"{IAM}:role/app/web-*", "Condition": to_ec2}
    ec2 = user(dev, "launcher", {"Action": "ec2:*"}, passing)
    for profile in [{"Name": "WEB"}, {"Arn": WEB}, {"Arn": WEB, "Name": "web"}]:
        instance = launch(ec2, 2, **profile)
        assert session(dev, instance) == f"web-role/{instance}"
    for profile, error in [
        ({"Name": "ADMIN"}, "UnauthorizedOperation"),
        ({"Name": "missing"}, "InvalidParameterValue.*Invalid IAM Instance Profile name"),
        ({"Name": "empty"}, "has no associated IAM Roles"),
        ({"Arn": WEB, "Name": "admin"}, "Invalid IAM Instance Profile name"),
        ({"Arn": WEB.replace("team/", "")}, "Invalid IAM Instance Profile ARN"),
        ({"Arn": WEB.replace(ACCOUNT, "9" * 12)}, "Invalid IAM Instance Profile ARN"),
    ]:
        with pytest.raises(ClientError, match=error):
            launch(ec2, **profile)
    bare, admin = launch(ec2, Name=""), {"IamInstanceProfile": {"Name": "admin"}}
    with pytest.raises(ClientError, match="UnauthorizedOperation"):
        ec2.associate_iam_instance_profile(InstanceId=bare, **admin)
    reply = ec2.associate_iam_instance_profile(InstanceId=bare, IamInstanceProfile={"Name": "web"})
    association = reply["IamInstanceProfileAssociation"]["AssociationId"]
    with pytest.raises(ClientError, match="UnauthorizedOperation"):
        ec2.replace_iam_instance_profile_association(AssociationId=association, **admin)


def test_a_role_that_does_not_trust_ec2_is_a_finding(dev):
    ec2 = dev.gateway_client("ec2")
    wrong, right = launch(ec2, Name="function"), launch(ec2, Name="web")
    found = dev.tidegate("dev", "findings", code=5).stdout
    ec2.terminate_instances(InstanceIds=[wrong])
    assert f"{wrong} -> " in found and right not in found


def test_a_denial_does_not_describe_the_profile(dev):
    ec2 = user(dev, "outsider", {"Action": "ec2:*", "Resource": "arn:aws:ec2:*:*:image/*"})
    messages = set()
    for name in ["web", "empty", "missing"]:
        with pytest.raises(ClientError, match="UnauthorizedOperation") as denial:
            launch(ec2, Name=name)
        messages.add(str(denial.value))
    assert len(messages) == 1


def test_conditions_see_the_real_arn(dev):
    is_web = {"ArnEquals": {"ec2:InstanceProfile": WEB}}
    deny = {"Effect": "Deny", "Action": "ec2:RunInstances", "Condition": is_web}
    ec2 = user(dev, "limited", {"Action": "*"}, deny)
    launch(ec2, Name="admin")
    with pytest.raises(ClientError, match="UnauthorizedOperation"):
        launch(ec2, Name="WEB")


def test_credentials_follow_the_association(dev):
    url, ca = dev.endpoint("n1")["gateway"], dev.profile["ca"]
    ec2 = aws_client("ec2", url, "ap-south-1", ca, dev.keys, None)
    instance = launch(ec2)
    assert "has no instance profile" in session(dev, instance)
    reply = ec2.associate_iam_instance_profile(
        InstanceId=instance, IamInstanceProfile={"Name": "function"}
    )
    assert "does not allow ec2.amazonaws.com" in session(dev, instance)
    for name in ["admin", "web"]:
        reply = ec2.replace_iam_instance_profile_association(
            AssociationId=reply["IamInstanceProfileAssociation"]["AssociationId"],
            IamInstanceProfile={"Name": name},
        )
        assert session(dev, instance) == f"{name}-role/{instance}"

    env = dev.exports("--role", instance, "--imds")
    assert env["AWS_REGION"] == "ap-south-1" and "AWS_ACCESS_KEY_ID" not in env
    script = "import boto3; print(boto3.client('sts').get_caller_identity()['Arn'])"
    output = subprocess.check_output([sys.executable, "-c", script], env=env, text=True)
    assert output.endswith(f"/web-role/{instance}\n")

    ec2.terminate_instances(InstanceIds=[instance])
    assert "is terminated" in session(dev, instance)
    imds = env["AWS_EC2_METADATA_SERVICE_ENDPOINT"] + "/latest"
    token = requests.put(
        f"{imds}/api/token", headers={"x-aws-ec2-metadata-token-ttl-seconds": "99"}
    )
    path = f"{imds}/meta-data/iam/security-credentials/web-role"
    assert requests.get(path).status_code == 401
    assert requests.get(path, headers={"x-aws-ec2-metadata-token": token.text}).status_code == 404
    assert "does not exist" in session(dev, "i-" + "0" * 17)
    assert "needs an EC2 instance" in session(dev, "web-role", imds=True)


def test_stacks_copy_and_use_profiles(dev):
    def template(role) -> str:
        resources = {
            "Role": ("IAM::Role", {"RoleName": "own", "AssumeRolePolicyDocument": trust("ec2")}),
            "Profile": ("IAM::InstanceProfile", {"Path": "/stack/", "Roles": [role]}),
            "App": ("EC2::Instance", {"ImageId": IMAGE, "IamInstanceProfile": {"Ref": "Profile"}}),
            "Other": ("EC2::Instance", {"ImageId": IMAGE, "IamInstanceProfile": "direct"}),
        }
        declared = {k: {"Type": f"AWS::{t}", "Properties": p} for k, (t, p) in resources.items()}
        return json.dumps({"Resources": declared})

    iam, stacks, name = dev.gateway_client("iam"), dev.gateway_client("cloudformation"), "s" * 120
    iam.create_instance_profile(InstanceProfileName="direct")
    iam.add_role_to_instance_profile(InstanceProfileName="direct", RoleName="admin-role")
    stacks.create_stack(StackName=name, TemplateBody=template("web-role"))
    assert session(dev, "App").startswith("web-role/i-")
    assert session(dev, f"{name}/Other").startswith("admin-role/i-")
    assert iam.list_instance_profiles(PathPrefix="/stack/")["InstanceProfiles"]
    stacks.update_stack(StackName=name, TemplateBody=template({"Ref": "Role"}))
    assert session(dev, "App").startswith("own/i-")
    assert dev.tidegate("dev", "findings").stdout == "No findings in the deployed resources.\n"
    stacks.delete_stack(StackName=name)
    assert not iam.list_instance_profiles(PathPrefix="/stack/")["InstanceProfiles"]
    assert "was not found" in session(dev, "own")

    # The placeholder of a deleted profile must not keep its name taken.
    iam.remove_role_from_instance_profile(InstanceProfileName="direct", RoleName="admin-role")
    iam.delete_instance_profile(InstanceProfileName="direct")
    properties = {"InstanceProfileName": "direct", "Roles": ["web-role"]}
    body = {"Resources": {"P": {"Type": "AWS::IAM::InstanceProfile", "Properties": properties}}}
    stacks.create_stack(StackName="again", TemplateBody=json.dumps(body))
    assert session(dev, launch(dev.gateway_client("ec2"), Name="direct")).startswith("web-role/")


@pytest.mark.parametrize(
    "zone",
    ["eu-central-1b", "!Select [1, !GetAZs '']", "!Select [1, !GetAZs {Ref: 'AWS::Region'}]"],
)
def test_templates_can_have_user_data_and_select_zones(dev, zone):
    template = f"""
        Resources:
          Vpc: {{Type: "AWS::EC2::VPC", Properties: {{CidrBlock: 10.0.0.0/16}}}}
          Subnet:
            Type: AWS::EC2::Subnet
            Properties: {{VpcId: !Ref Vpc, CidrBlock: 10.0.0.0/24, AvailabilityZone: {zone}}}
          Host:
            Type: AWS::EC2::Instance
            Properties:
              ImageId: {IMAGE}
              IamInstanceProfile: web
              SubnetId: !Ref Subnet
              UserData: !Base64
                Fn::Sub: echo ${{AWS::Region}}
    """
    name = f"zones-{len(zone)}"
    dev.gateway_client("cloudformation").create_stack(StackName=name, TemplateBody=template)
    assert session(dev, f"{name}/Host").startswith("web-role/i-")
