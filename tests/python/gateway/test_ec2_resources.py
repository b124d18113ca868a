"""EC2 requests are decided on the resources that moto acts on, each with its own keys."""

import contextlib
import json
import types

import pytest
from botocore.exceptions import ClientError

from support.cluster import HOME_REGION, dev_cluster
from support.dev_gateway import DevGateway
from support.gateway import policy, running_store

IMAGE = "ami-12c6146b"
ZONE = HOME_REGION + "a"
RED = [{"Key": "team", "Value": "red"}]


@pytest.fixture(scope="module")
def aws(tidegate):
    with running_store("moto") as moto:
        args = ["--upstream", moto.url, "--in-memory"]
        with dev_cluster(tidegate, nodes=1, cls=DevGateway, args=args) as dev:
            ec2, iam = dev.gateway_client("ec2"), dev.gateway_client("iam")
            iam.create_user(UserName="u")
            key = iam.create_access_key(UserName="u")["AccessKey"]
            user = dev.gateway_client("ec2", keys=(key["AccessKeyId"], key["SecretAccessKey"]))
            yield types.SimpleNamespace(ec2=ec2, iam=iam, user=user, ids=create_resources(ec2))


def create_resources(ec2) -> dict:
    vpc = ec2.create_vpc(CidrBlock="10.0.0.0/16")["Vpc"]["VpcId"]
    subnet = ec2.create_subnet(VpcId=vpc, CidrBlock="10.0.0.0/24", AvailabilityZone=ZONE)
    subnet = subnet["Subnet"]["SubnetId"]
    instance = ec2.run_instances(ImageId=IMAGE, MinCount=1, MaxCount=1, SubnetId=subnet)
    instance = instance["Instances"][0]["InstanceId"]
    eni = ec2.create_network_interface(SubnetId=subnet)["NetworkInterface"]["NetworkInterfaceId"]
    volume = ec2.create_volume(AvailabilityZone=ZONE, Size=7, Encrypted=True)["VolumeId"]
    ec2.attach_volume(VolumeId=volume, InstanceId=instance, Device="/dev/sdf")
    table = ec2.create_route_table(VpcId=vpc)["RouteTable"]["RouteTableId"]
    address = ec2.allocate_address()
    template = ec2.create_launch_template(
        LaunchTemplateName="web", LaunchTemplateData={"ImageId": IMAGE}
    )
    peer = ec2.create_vpc(CidrBlock="10.2.0.0/16")["Vpc"]["VpcId"]
    peering = ec2.create_vpc_peering_connection(VpcId=peer, PeerVpcId=vpc)["VpcPeeringConnection"]
    ids = {"vpc": vpc, "subnet": subnet, "i": instance, "eni": eni, "vol": volume, "rtb": table} | {
        "eip": address["AllocationId"],
        "key": ec2.create_key_pair(KeyName="my key")["KeyPairId"],
        "lt": template["LaunchTemplate"]["LaunchTemplateId"],
        "pcx": peering["VpcPeeringConnectionId"],
        "sg": ec2.create_security_group(GroupName="web", Description="d", VpcId=vpc)["GroupId"],
        "snap": ec2.create_snapshot(VolumeId=volume)["SnapshotId"],
    }
    ec2.create_tags(Resources=list(ids.values()), Tags=RED)
    acl = ec2.describe_network_acls(Filters=[{"Name": "vpc-id", "Values": [vpc]}])["NetworkAcls"][0]
    block = ec2.associate_vpc_cidr_block(VpcId=vpc, CidrBlock="10.1.0.0/16")
    block6 = ec2.associate_subnet_cidr_block(SubnetId=subnet, Ipv6CidrBlock="2001:db8::/64")
    attached = ec2.attach_network_interface(
        NetworkInterfaceId=eni, InstanceId=instance, DeviceIndex=1
    )
    associated = ec2.associate_address(AllocationId=ids["eip"], NetworkInterfaceId=eni)
    return ids | {
        "aclassoc": acl["Associations"][0]["NetworkAclAssociationId"],
        "ami": IMAGE,
        "attachment": attached["AttachmentId"],
        "block": block["CidrBlockAssociation"]["AssociationId"],
        "block6": block6["Ipv6CidrBlockAssociation"]["AssociationId"],
        "eipassoc": associated["AssociationId"],
        "ip": address["PublicIp"],
        "region": HOME_REGION,
        "rtbassoc": ec2.associate_route_table(RouteTableId=table, SubnetId=subnet)["AssociationId"],
    }


def send(aws, form: str) -> str:
    """Sends `Operation&Name=Value` as the user, and returns the error code."""

    def replace(params, **_):
        params["body"] = f"Version=2016-11-15&Action={form}".format(**aws.ids)

    with contextlib.ExitStack() as stack, pytest.raises(ClientError) as raised:
        aws.user.meta.events.register("before-call", replace)
        stack.callback(aws.user.meta.events.unregister, "before-call", replace)
        aws.user.describe_regions()
    return raised.value.response["Error"]["Code"]


def grant(aws, *statements) -> None:
    aws.iam.put_user_policy(UserName="u", PolicyName="p", PolicyDocument=policy(*statements))


TAG = "ec2:ResourceTag/team=red"
NEW_TAG = "TagSpecification.1.Tag.1.Key=a&TagSpecification.1.ResourceType"
MODIFY = "ModifyInstanceAttribute&InstanceId={i}"
SHARE = "ModifySnapshotAttribute&SnapshotId={snap}"
STOP = "StopInstances&InstanceId.1={i}"
# A request, one of its resources, and keys of that resource. An empty value is an absent key.
CASES = [
    (STOP, "instance/{i}", "aws:ResourceTag/team=red ec2:InstanceType=m1.small ec2:Vpc="),
    (STOP, "instance/{i}", "ec2:AvailabilityZone={region}a ec2:Region={region} ec2:InstanceID={i}"),
    (STOP, "instance/{i}", "ec2:Tenancy=default ec2:InstanceProfile= ec2:RootDeviceType=ebs"),
    (STOP, "instance/{i}", "ec2:MetadataHttpTokens=optional ec2:EbsOptimized=false"),
    ("DeleteSecurityGroup&GroupId=sg-1&GroupName=web", "*/{sg}", TAG + " ec2:Vpc=*:vpc/{vpc}"),
    ("CreateSecurityGroup&GroupName=a", "vpc/vpc-*", "ec2:Tenancy=default"),
    ("DeleteLaunchTemplate&LaunchTemplateName=web", "launch-template/{lt}", TAG),
    ("DeleteTags&ResourceId.1={key}", "key-pair/my key", TAG),
    ("DeleteKeyPair&KeyPairId={key}", "key-pair/my key", "ec2:KeyPairName=my?key"),
    ("ReleaseAddress&PublicIp={ip}", "elastic-ip/{eip}", TAG + " ec2:PublicIpAddress={ip}"),
    ("DisassociateAddress&AssociationId={eipassoc}", "*/{eni}", "ec2:Subnet=*:subnet/{subnet}"),
    ("DisassociateRouteTable&AssociationId={rtbassoc}", "*/{rtb}", "ec2:Vpc=*/{vpc}"),
    ("DisassociateRouteTable&AssociationId={rtbassoc}", "*/{subnet}", "ec2:Vpc=*/{vpc}"),
    ("DisassociateVpcCidrBlock&AssociationId={block}", "vpc/{vpc}", TAG),
    ("DisassociateSubnetCidrBlock&AssociationId={block6}", "*/{subnet}", TAG),
    ("ReplaceNetworkAclAssociation&AssociationId={aclassoc}&NetworkAclId=a", "*/{subnet}", TAG),
    ("DetachNetworkInterface&AttachmentId={attachment}", "instance/{i}", TAG),
    ("DetachVolume&VolumeId={vol}&InstanceId=i-1", "instance/{i}", TAG),
    ("AcceptVpcPeeringConnection&VpcPeeringConnectionId={pcx}", "*/{vpc}", TAG),
    ("DeleteVpcPeeringConnection&VpcPeeringConnectionId={pcx}", "*", "ec2:AccepterVpc=*/{vpc}"),
    ("CreateSnapshots&InstanceSpecification.InstanceId={i}", "*/{vol}", "ec2:Encrypted=true"),
    ("CreateSnapshot&VolumeId={vol}", "snapshot/*", "ec2:ParentVolume=*/{vol} ec2:VolumeSize=7"),
    ("CreateVolume&SnapshotId={snap}", "volume/*", "ec2:Encrypted=true ec2:VolumeSize=7"),
    ("CopySnapshot&SourceRegion={region}&SourceSnapshotId={snap}", "*/{snap}", TAG),
    ("DeleteSnapshot&SnapshotId={snap}", "*", "ec2:ParentVolume=*/{vol} ec2:Owner=????????????"),
    ("DeregisterImage&ImageId={ami}", "image/*", "ec2:Owner=amazon ec2:Public=true"),
    (f"CreateSubnet&VpcId={{vpc}}&{NEW_TAG}=subnet", "vpc/*", "aws:TagKeys="),
    (f"CreateVpc&{NEW_TAG}=vpc", "vpc/*", "aws:RequestTag/a=* ec2:ResourceTag/a="),
    ("CreateTags&ResourceId.1={i}&Tag.1.Key=a", "*", "ec2:CreateAction= aws:RequestTag/a=*"),
    (MODIFY + "&Attribute=instanceType&Value=a", "*", "ec2:Attribute/InstanceType=a"),
    (MODIFY + "&UserData.Value=YQ==", "*", "ec2:Attribute=UserData"),
    (SHARE + "&OperationType=add&UserGroup.1=all", "*", "ec2:Add/group=all ec2:Add/userId="),
]


@pytest.mark.parametrize(("form", "resource", "keys"), CASES)
def test_resources_and_their_keys(aws, form, resource, keys):
    arn, condition = "arn:aws:ec2:*:*:" + resource.format(**aws.ids), {}
    for key, value in (pair.split("=") for pair in keys.format(**aws.ids).split()):
        condition.setdefault("StringLike" if value else "Null", {})[key] = value or "true"
    statement = {"Action": "ec2:*", "Resource": arn, "Condition": condition}
    grant(aws, {"Action": "*"}, statement | {"Effect": "Deny"})
    assert send(aws, form + "&DryRun=true") == "UnauthorizedOperation"
    # An unknown key would also cause that denial, but cannot satisfy an Allow.
    others = {"Effect": "Allow", "Action": "*", "NotResource": arn}
    document = {"Version": "2012-10-17", "Statement": [others, statement | {"Effect": "Allow"}]}
    aws.iam.put_user_policy(UserName="u", PolicyName="p", PolicyDocument=json.dumps(document))
    assert send(aws, form + "&DryRun=TRUE") == "DryRunOperation"


def test_each_attribute_and_each_tagged_resource_is_a_decision(aws):
    condition = {"StringEquals": {"ec2:Attribute": "InstanceType"}}
    grant(aws, {"Action": "ec2:Modify*", "Condition": condition}, {"Action": "ec2:CreateVpc"})
    assert send(aws, MODIFY + "&InstanceType=a&UserData.Value=YQ==") == "UnauthorizedOperation"
    # moto would remove the instance's security groups.
    assert send(aws, MODIFY + "&InstanceType=a") == "UnauthorizedOperation"
    assert send(aws, f"CreateVpc&{NEW_TAG}=vpc") == "UnauthorizedOperation"


def test_requests_that_moto_would_misread_are_refused(aws):
    grant(aws, {"Action": "*"})
    for form in [
        MODIFY + "&Attribute=id&Value=i-1",
        MODIFY + "&DisableApiStop.Value=no",
        f"CreateVpc&{NEW_TAG}=volume",
        "CreateVpc&TagSpecification.member.1.ResourceType=vpc",
        "CreateVolume&Size=1_000",
        "CreateVolume&Size=1&AvailabilityZone={region}c&AvailabilityZoneId=euc1-az2",
        "CreateTags&ResourceId.1={i}&Tag.1.Key=aws:a",
        "CreateSecurityGroup&GroupName=sg-1",
        "DescribeSecurityGroups&Filter.1.Name=group-name&Filter.1.Value.1=(a*)*b",
    ]:
        assert send(aws, form) == "InvalidParameterValue", form
    assert send(aws, "RevokeSecurityGroupEgress&GroupId=web") == "InvalidGroupId.Malformed"
    assert send(aws, "DisassociateRouteTable&AssociationId=a") == "InvalidAssociationID.NotFound"
    assert send(aws, "CreateTransitGateway") == "UnauthorizedOperation"


def test_attached_resources_stay_with_their_instance(aws):
    grant(aws, {"Action": "ec2:*"})
    assert send(aws, "AttachVolume&VolumeId={vol}&InstanceId=i-1&Device=a") == "VolumeInUse"
    for form in "AttachNetworkInterface&InstanceId=i-1&DeviceIndex=1", "DeleteNetworkInterface":
        assert send(aws, form + "&NetworkInterfaceId={eni}") == "InvalidNetworkInterface.InUse"
    free = aws.user.create_network_interface(SubnetId=aws.ids["subnet"])["NetworkInterface"]
    aws.user.delete_network_interface(NetworkInterfaceId=free["NetworkInterfaceId"])


def test_deleting_a_vpc_needs_permission_on_its_dhcp_options(aws):
    vpc = aws.ec2.create_vpc(CidrBlock="10.9.0.0/16")["Vpc"]["VpcId"]
    created = aws.ec2.create_dhcp_options(
        DhcpConfigurations=[{"Key": "domain-name", "Values": ["example.com"]}]
    )
    aws.ec2.associate_dhcp_options(DhcpOptionsId=created["DhcpOptions"]["DhcpOptionsId"], VpcId=vpc)
    grant(aws, {"Action": "ec2:DeleteVpc"})
    assert send(aws, f"DeleteVpc&VpcId={vpc}") == "UnauthorizedOperation"
    aws.ec2.associate_dhcp_options(DhcpOptionsId="default", VpcId=vpc)
    aws.user.delete_vpc(VpcId=vpc)


def test_look_ups_for_a_launch_are_bounded(aws):
    grant(aws, {"Action": "ec2:*"})
    launch = "RunInstances&ImageId={ami}&DryRun=true"
    # As a regular expression, this name would not match itself.
    aws.user.create_security_group(GroupName="(a*)*b", Description="d")
    assert send(aws, launch + "&SecurityGroup.1=(a*)*b") == "DryRunOperation"
    groups = "".join(f"&SecurityGroup.{n}=default" for n in range(1, 300))
    assert send(aws, launch + groups) == "InvalidParameterValue"
