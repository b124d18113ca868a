"""`RunInstances` decides on each resource, and launches what it authorized."""

import types
import uuid

import pytest
from botocore.exceptions import ClientError

from support.cluster import HOME_REGION, dev_cluster
from support.dev_gateway import DevGateway
from support.gateway import policy, running_store

IMAGE = "ami-12c6146b"


@pytest.fixture(scope="module")
def aws(tidegate):
    with running_store("moto") as moto:
        args = ["--upstream", moto.url, "--in-memory"]
        with dev_cluster(tidegate, nodes=1, cls=DevGateway, args=args) as dev:
            ec2, iam = dev.gateway_client("ec2"), dev.gateway_client("iam")
            iam.create_user(UserName="u")
            key = iam.create_access_key(UserName="u")["AccessKey"]
            user = dev.gateway_client("ec2", keys=(key["AccessKeyId"], key["SecretAccessKey"]))
            subnets = {s["AvailabilityZone"]: s for s in ec2.describe_subnets()["Subnets"]}
            a, b = (subnets[HOME_REGION + zone]["SubnetId"] for zone in "ab")
            yield types.SimpleNamespace(ec2=ec2, iam=iam, user=user, a=a, b=b)


def deny(aws, resource: str, condition=None, action="ec2:RunInstances") -> None:
    prefix = "arn:aws:iam::*:" if action == "iam:PassRole" else "arn:aws:ec2:*:*:"
    statement = {"Effect": "Deny", "Action": action, "Resource": prefix + resource}
    document = policy({"Action": "*"}, statement | ({"Condition": condition} if condition else {}))
    aws.iam.put_user_policy(UserName="u", PolicyName="p", PolicyDocument=document)


def launch(aws, **members) -> dict:
    image = {} if "LaunchTemplate" in members else {"ImageId": IMAGE}
    return aws.user.run_instances(MinCount=1, MaxCount=1, **image | members)["Instances"][0]


def template(aws, **data) -> dict:
    name = {"LaunchTemplateName": uuid.uuid4().hex}
    aws.ec2.create_launch_template(**name, LaunchTemplateData={"ImageId": IMAGE} | data)
    return name


def denied(aws, **members) -> None:
    """Checks that the members are denied in a request and, if possible, in a template."""
    with pytest.raises(ClientError, match="UnauthorizedOperation"):
        launch(aws, **members)
    if not members.keys() & {"SubnetId", "LaunchTemplate"}:
        denied(aws, LaunchTemplate=template(aws, **members))


def tags(kind: str, **values) -> list:
    return [{"ResourceType": kind, "Tags": [{"Key": k, "Value": v} for k, v in values.items()]}]


def test_every_way_to_select_a_subnet(aws):
    deny(aws, f"subnet/{aws.a}")
    interface = aws.ec2.create_network_interface(SubnetId=aws.a)["NetworkInterface"]
    first = {"DeviceIndex": 0, "SubnetId": aws.b}
    denied(aws)
    denied(aws, SubnetId=aws.a)
    denied(aws, NetworkInterfaces=[first, {"DeviceIndex": 1, "SubnetId": aws.a}])
    denied(aws, NetworkInterfaces=[first | {"NetworkInterfaceId": interface["NetworkInterfaceId"]}])
    assert launch(aws, Placement={"AvailabilityZone": HOME_REGION + "b"})["SubnetId"] == aws.b
    assert launch(aws, LaunchTemplate=template(aws, NetworkInterfaces=[first]))["SubnetId"] == aws.b


def test_every_way_to_select_a_group(aws):
    default = aws.ec2.describe_security_groups(GroupNames=["default"])["SecurityGroups"][0]
    web = aws.ec2.create_security_group(GroupName="web", Description="web")["GroupId"]
    deny(aws, f"security-group/{default['GroupId']}")
    denied(aws)
    denied(aws, SecurityGroups=["web", "default"])
    denied(aws, SecurityGroupIds=[default["GroupId"]])
    denied(aws, NetworkInterfaces=[{"DeviceIndex": 0, "Groups": [web, default["GroupId"]]}])
    instance = launch(aws, LaunchTemplate=template(aws, SecurityGroups=["web"]))
    assert [group["GroupId"] for group in instance["SecurityGroups"]] == [web]


def test_tags_belong_to_one_resource(aws):
    deny(aws, "instance/*", {"StringNotEquals": {"aws:RequestTag/team": "a"}})
    denied(aws, TagSpecifications=tags("volume", team="a"))
    tagged = template(aws, TagSpecifications=tags("instance", team="a", empty=""))
    denied(aws, LaunchTemplate=tagged, TagSpecifications=tags("instance", team="b"))
    launch(aws, LaunchTemplate=tagged, TagSpecifications=tags("volume", team="b"))


def test_each_volume_has_its_own_keys(aws):
    deny(aws, "*", {"Bool": {"ec2:Encrypted": "false"}})
    root = {"DeviceName": "/dev/sda1", "Ebs": {"VolumeSize": 8, "Encrypted": True}}
    denied(aws, BlockDeviceMappings=[root | {"DeviceName": "/dev/sdf"}])
    denied(aws, BlockDeviceMappings=[root, {"DeviceName": "/dev/sdf", "Ebs": {"VolumeSize": 1}}])
    launch(aws, LaunchTemplate=template(aws, BlockDeviceMappings=[root]))


def test_a_template_passes_its_profile(aws):
    trust = '{"Statement": {"Effect": "Allow", "Principal": {"Service": "ec2.amazonaws.com"}, '
    trust += '"Action": "sts:AssumeRole"}}'
    aws.iam.create_role(RoleName="app", AssumeRolePolicyDocument=trust)
    aws.iam.create_instance_profile(InstanceProfileName="web")
    aws.iam.add_role_to_instance_profile(InstanceProfileName="web", RoleName="app")
    data = {"IamInstanceProfile": {"Name": "web"}, "MetadataOptions": {"HttpTokens": "required"}}
    deny(aws, "role/app", action="iam:PassRole")
    denied(aws, **data)
    deny(aws, "instance/*", {"Null": {"ec2:InstanceProfile": "true"}})
    denied(aws)
    instance = launch(aws, LaunchTemplate=template(aws, UserData="aGk=", **data))
    assert instance["IamInstanceProfile"]["Arn"].endswith("/web")
    assert instance["MetadataOptions"]["HttpTokens"] == "required"


def test_unchecked_and_missing_resources(aws):
    deny(aws, "key-pair/*")
    denied(aws, Placement={"HostId": "h-1"})
    for code, members in {
        "InvalidSubnetID.NotFound": {"SubnetId": "subnet-1"},
        "InvalidGroup.NotFound": {"SecurityGroups": ["defaul?"]},
        "InvalidLaunchTemplateName": {"LaunchTemplate": {"LaunchTemplateName": "none"}},
    }.items():
        with pytest.raises(ClientError, match=code):
            launch(aws, **members)


def test_an_interface_has_one_instance(aws):
    deny(aws, "key-pair/*")
    interface = aws.ec2.create_network_interface(SubnetId=aws.b)["NetworkInterface"]
    interfaces = [{"DeviceIndex": 0, "NetworkInterfaceId": interface["NetworkInterfaceId"]}]
    first = launch(aws, NetworkInterfaces=interfaces)
    with pytest.raises(ClientError, match="InUse"):
        launch(aws, NetworkInterfaces=interfaces)
    aws.ec2.terminate_instances(InstanceIds=[first["InstanceId"]])
    launch(aws, NetworkInterfaces=interfaces)


def test_a_volume_has_the_size_of_its_snapshot(aws):
    volume = aws.ec2.create_volume(Size=50, AvailabilityZone=HOME_REGION + "a")["VolumeId"]
    snapshot = aws.ec2.create_snapshot(VolumeId=volume)["SnapshotId"]
    mappings = [{"DeviceName": "/dev/sdf", "Ebs": {"SnapshotId": snapshot}}]
    deny(aws, "volume/*", {"NumericEquals": {"ec2:VolumeSize": "50"}})
    denied(aws, BlockDeviceMappings=mappings)
    deny(aws, "key-pair/*")
    launch(aws, BlockDeviceMappings=mappings)
