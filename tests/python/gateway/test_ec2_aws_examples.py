"""The scenarios of AWS's "Example policies to control access the Amazon EC2 API".

That page refers to "Example IAM policies for Amazon EBS" for volumes and snapshots. The expected
results follow AWS's descriptions. Reserved Instances and the retired Elastic GPUs are omitted.
"""

import json
import re
import types

import pytest
from botocore.exceptions import ClientError

from support.cluster import ACCOUNT, HOME_REGION, dev_cluster
from support.dev_gateway import DevGateway
from support.gateway import running_store

pytestmark = pytest.mark.slow

RUN, ME, ELSEWHERE = "RunInstances", "${aws:username}", "us-west-1"
SPOT = "spot-instances-request"
AMAZON_IMAGE = "ami-12c6146b"
OWNED = {"owner": "ada", "team": "a"}
ZONE = {"AvailabilityZone": HOME_REGION + "a"}


def arn(resource: str) -> str:
    account = "" if resource.startswith(("image", "snapshot")) else ACCOUNT
    return f"arn:aws:ec2:{HOME_REGION}:{account}:{resource}" + ("" if "/" in resource else "/*")


def allow(actions: str, resources="", element="Resource", **conditions) -> dict:
    """Returns a statement. `_` in the name of an operator stands for `:`."""
    condition = {operator.replace("_", ":"): keys for operator, keys in conditions.items()}
    return {
        "Effect": "Allow",
        "Action": [f"ec2:{action}" for action in actions.split()],
        element: [arn(resource) for resource in resources.split()] or "*",
    } | ({"Condition": condition} if condition else {})


def deny(*args, **conditions) -> dict:
    return allow(*args, **conditions) | {"Effect": "Deny"}


def launch_only(resources="", **conditions) -> list:
    """Allows a launch, with the types in `resources` restricted."""
    kinds = "image instance volume key-pair security-group subnet network-interface".split()
    others = allow(RUN, " ".join(kind for kind in kinds if kind not in re.split("[ /]", resources)))
    return [others, allow(RUN, resources, **conditions)] if resources else [others]


def tag_on_create(action: str, kind: str, only_team=False) -> dict:
    keys = {"ec2:CreateAction": action} | (SETS_TEAM if only_team else {})
    return allow("CreateTags", kind, StringEquals=keys, **ONLY_TEAM if only_team else {})


def pairs(**values) -> list:
    return [{"Key": key, "Value": value} for key, value in values.items()]


def tags(kinds: str, **values) -> dict:
    specifications = [{"ResourceType": kind, "Tags": pairs(**values)} for kind in kinds.split()]
    return {"TagSpecifications": specifications}


def disks(**encrypted) -> dict:
    mappings = [
        {"DeviceName": f"/dev/{name}", "Ebs": {"VolumeSize": 16, "Encrypted": value}}
        for name, value in encrypted.items()
    ]
    return {"BlockDeviceMappings": mappings}


def call(operation: str, **defaults):
    """Returns a builder of calls, whose first argument is the type of the denied resource."""
    return lambda denied=None, **members: (operation, defaults | members, denied)


SETS_TEAM = {"aws:RequestTag/team": "a"}
SETS_BOTH = SETS_TEAM | {"aws:RequestTag/owner": ME}
MINE = {"aws:ResourceTag/owner": ME}
ONLY_TEAM = {"ForAllValues_StringEquals": {"aws:TagKeys": "team"}}
HAS_TEAM = {"ForAnyValue_StringEquals": {"aws:TagKeys": ["team", "project"]}}
SMALL_TYPES = {"ec2:InstanceType": ["t2.micro", "t2.small"]}
SMALL_ENCRYPTED = {"NumericLessThan": {"ec2:VolumeSize": "20"}, "Bool": {"ec2:Encrypted": "true"}}
ANY_TEMPLATE = {"ArnLike": {"ec2:LaunchTemplate": arn("launch-template")}}
MY_TEMPLATE = {"ArnLike": {"ec2:LaunchTemplate": arn("launch-template/<template>")}}
NO_OVERRIDE = {"Bool": {"ec2:IsLaunchTemplateResource": "true"}}
PASS = {
    "Effect": "Allow",
    "Action": "iam:PassRole",
    "Resource": f"arn:aws:iam::{ACCOUNT}:role/dev*",
}
ATTACH_ROLE = "AssociateIamInstanceProfile ReplaceIamInstanceProfileAssociation"
ONE = {"MinCount": 1, "MaxCount": 1}
LAUNCH = ONE | {"ImageId": "<image>", "InstanceType": "t2.micro", "KeyName": "ada"}
ROUTE = {"RouteTableId": "<routes>", "DestinationCidrBlock": "0.0.0.0/0"}
ATTACHMENT = {"InstanceId": "<instance>", "VolumeId": "<volume>", "Device": "/dev/sdh"}
TEMPLATE, TEMPLATE2 = {"LaunchTemplateId": "<template>"}, {"LaunchTemplateId": "<template2>"}
DEV, ADMIN = ({"IamInstanceProfile": {"Name": name}} for name in ("for-dev", "for-admin"))

# fmt: off
describe = call("describe_instances", InstanceIds=["<instance>"])
run = call("run_instances", **LAUNCH)
spot = call("run_instances", **LAUNCH, InstanceMarketOptions={"MarketType": "spot"})
templated = call("run_instances", **ONE, LaunchTemplate=TEMPLATE)
stop, start, reboot, terminate = (
    call(f"{verb}_instances", InstanceIds=["<instance>"])
    for verb in ("stop", "start", "reboot", "terminate"))
tag = call("create_tags", Resources=["<instance>"], Tags=pairs(team="a"))
untag = call("delete_tags", Resources=["<volume>"], Tags=pairs(team="a"))
associate = call("associate_iam_instance_profile", InstanceId="<spare>", **DEV)
replace = call("replace_iam_instance_profile_association", AssociationId="<association>", **DEV)
disassociate = call("disassociate_iam_instance_profile", AssociationId="<association>")
metadata = call("modify_instance_metadata_options", InstanceId="<instance>")
volume = call("create_volume", **ZONE, Size=19, Encrypted=True)
snapshot = call("create_snapshot", VolumeId="<volume>")
snapshots = call("create_snapshots", InstanceSpecification={"InstanceId": "<instance>"})
copy = call("copy_snapshot", SourceRegion=HOME_REGION, SourceSnapshotId="<snapshot>")
INSTANCE2 = {"InstanceSpecification": {"InstanceId": "<instance2>"}}


def each(denied: str, other: dict, *calls) -> list:
    """Expects each call to be denied with the members in `other`, and allowed without them."""
    return [case for build in calls for case in (build(denied, **other), build())]


# Each example is a list of statements and calls. `<x>` is ada's resource, and `<x2>` is bob's.
EXAMPLES = {
    "read only": [allow("Describe*"), describe(), call("describe_vpcs")(), stop("instance")],
    "all instances": [
        allow("DescribeInstances RunInstances StopInstances StartInstances TerminateInstances"),
        run(), stop(), start(), terminate(DryRun=True), reboot("instance")],
    "particular instances": [
        allow("DescribeInstances"), allow("StopInstances StartInstances", "instance/<instance>"),
        allow("TerminateInstances", "instance", StringEquals=MINE), describe(),
        *each("instance", {"InstanceIds": ["<instance>", "<instance2>"]}, stop, start),
        terminate(DryRun=True), terminate("instance", InstanceIds=["<instance2>"])],
    "image by ID": [*launch_only("image/<image>"), run(), run("image", ImageId="<image2>")],
    "image by owner": [
        *launch_only("image/ami-*", StringEquals={"ec2:Owner": "amazon"}),
        run(), run("image", ImageId="<image2>")],
    "allowed types": [
        *launch_only("instance", StringEquals=SMALL_TYPES),
        run(), run("instance", InstanceType="m5.large")],
    "denied types": [
        *launch_only(), deny(RUN, "instance", StringNotEquals=SMALL_TYPES),
        run(), run("instance", InstanceType="m5.large")],
    "allowed subnet": [
        *launch_only("subnet/<subnet>"),
        run(SubnetId="<subnet>"), run("subnet", SubnetId="<subnet2>"), run("subnet")],
    "denied subnets": [
        *launch_only(),
        deny(RUN, "network-interface", ArnNotEquals={"ec2:Subnet": arn("subnet/<subnet>")}),
        run(SubnetId="<subnet>"), run("network-interface", SubnetId="<subnet2>")],
    "encrypted volumes": [
        *launch_only("volume", Bool={"ec2:Encrypted": "true"}),
        run(**disks(sda1=True)), run("volume"), run("volume", **disks(sda1=True, sdf=False))],
    "tag instances at launch": [
        allow(RUN), tag_on_create(RUN, "instance"), run(**tags("instance", team="a")),
        run("volume", **tags("volume", team="a")), tag("instance")],
    "required tags at launch": [
        *launch_only("instance volume", StringEquals=SETS_BOTH), tag_on_create(RUN, "*"),
        run(**tags("instance volume", **OWNED)), run("volume", **tags("instance", **OWNED)),
        run("instance|volume")],
    "required tag key at launch": [
        *launch_only("instance volume", **HAS_TEAM), tag_on_create(RUN, "*"),
        run(**tags("instance volume", team="x")), run("instance", **tags("volume", team="x"))],
    "optional tag at launch": [
        allow(RUN), tag_on_create(RUN, "*", only_team=True), run(),
        run(**tags("network-interface", team="a")), run("instance", **tags("instance", **OWNED))],
    "no tags at launch": [
        *launch_only(SPOT), deny("CreateTags"), run(), run("instance", **tags("instance", a="b"))],
    "tags in a template": [
        allow(RUN, **NO_OVERRIDE, ArnLike={"ec2:LaunchTemplate": arn("launch-template/<tagging>")}),
        tag_on_create(RUN, "instance"), templated(LaunchTemplate={"LaunchTemplateName": "tagging"}),
        templated(".+")],
    "one template": [
        allow(RUN, **MY_TEMPLATE), templated(), templated(SubnetId="<subnet2>"),
        templated(".+", LaunchTemplate=TEMPLATE2), run(".+")],
    "template without overrides": [
        allow(RUN, **ANY_TEMPLATE, **NO_OVERRIDE),
        templated(), templated("image", ImageId="<image2>"), run(".+")],
    "network from a template": [
        allow(RUN, "subnet network-interface", "NotResource", **ANY_TEMPLATE),
        allow(RUN, "subnet network-interface", **ANY_TEMPLATE, **NO_OVERRIDE),
        templated(ImageId="<image2>"), templated("subnet|network-interface", SubnetId="<subnet2>")],
    "tagged template": [
        allow(RUN, "launch-template", "NotResource", **ANY_TEMPLATE, **NO_OVERRIDE),
        allow(RUN, "launch-template", StringEquals=MINE),
        templated(), templated("launch-template", LaunchTemplate=TEMPLATE2)],
    "spot": [*launch_only(SPOT), spot(), spot(SPOT, **tags(SPOT, team="a"))],
    # EC2 evaluates a Spot request only if it has tags.
    "denied spot": [*launch_only(), deny(RUN, SPOT), spot(), spot(SPOT, **tags(SPOT, team="a"))],
    "spot with tags": [
        *launch_only(SPOT), allow("CreateTags"),
        spot(**tags(SPOT, team="a")), spot("launch-template", LaunchTemplate=TEMPLATE)],
    "spot without tags": [
        *launch_only(SPOT), deny("CreateTags"), spot(), spot(SPOT, **tags(SPOT, team="a"))],
    "required spot tag": [
        *launch_only(SPOT, StringEquals=SETS_TEAM), allow("CreateTags"),
        spot(), spot(**tags(SPOT, team="a")), spot(SPOT, **tags(SPOT, team="b"))],
    "denied spot tag": [
        *launch_only(SPOT), deny(RUN, SPOT, StringEquals=SETS_TEAM), allow("CreateTags"),
        spot(**tags(SPOT, team="b")), spot(SPOT, **tags(SPOT, team="a"))],
    "add one tag": [
        allow("CreateTags", "instance", StringEquals=SETS_TEAM),
        tag(), tag("instance", Tags=pairs(team="b")), tag("volume", Resources=["<volume>"])],
    "tag own resources": [
        allow("CreateTags", "*", StringEquals=SETS_TEAM | MINE),
        tag(Resources=["<vpc>", "<subnet>", "<template>", "<key>"], Tags=pairs(team="a", b="c")),
        tag("vpc", Resources=["<vpc>", "<vpc2>"]), tag("instance", Tags=pairs(b="c"))],
    "delete tags by key": [
        allow("DeleteTags", "volume", **ONLY_TEAM),
        untag(Tags=[{"Key": "team"}]), untag("volume", Tags=[{"Key": "owner"}])],
    "delete one tag of own resources": [
        allow("DeleteTags", "*", StringEquals=SETS_TEAM | MINE, **ONLY_TEAM), untag(),
        untag("volume", Resources=["<volume2>"]), untag("volume", Tags=pairs(**OWNED))],
    "roles of tagged instances": [
        allow(f"{ATTACH_ROLE} DisassociateIamInstanceProfile", "instance", StringEquals=MINE), PASS,
        associate("instance", InstanceId="<spare2>"), associate(),
        replace("instance", AssociationId="<association2>"),
        *each("instance", {"AssociationId": "<association2>"}, disassociate)],
    "roles by name": [
        allow(ATTACH_ROLE), PASS, associate("role", **ADMIN), associate(InstanceId="<spare2>"),
        replace("role", AssociationId="<association2>", **ADMIN),
        replace(AssociationId="<association2>")],
    "routes of one VPC": [
        allow("CreateRoute ReplaceRoute DeleteRoute", "route-table",
              StringEquals={"ec2:Vpc": arn("vpc/<vpc>")}),
        *each("route-table", {"RouteTableId": "<routes2>"},
              call("create_route", **ROUTE, GatewayId="<gateway>"),
              call("replace_route", **ROUTE, GatewayId="<gateway>"),
              call("delete_route", **ROUTE))],
    "change one template": [
        allow("CreateLaunchTemplateVersion ModifyLaunchTemplate", "launch-template/<template>"),
        *each("launch-template", TEMPLATE2,
              call("create_launch_template_version", **TEMPLATE, LaunchTemplateData=disks(a=True)),
              call("modify_launch_template", **TEMPLATE, DefaultVersion="1"))],
    "delete tagged templates": [
        allow("DeleteLaunchTemplate*", "launch-template", StringEquals=MINE),
        *each("launch-template", TEMPLATE2, call("delete_launch_template", **TEMPLATE, DryRun=True),
              call("delete_launch_template_versions", **TEMPLATE, Versions=["1"], DryRun=True))],
    "require IMDSv2": [
        allow(RUN), deny(RUN, "instance", StringNotEquals={"ec2:MetadataHttpTokens": "required"}),
        run(MetadataOptions={"HttpTokens": "required"}), run("instance")],
    "keep IMDSv2": [
        allow("*"),
        deny("ModifyInstanceMetadataOptions", "instance", Null={"ec2:Attribute/HttpTokens": False},
             StringNotEquals={"ec2:Attribute/HttpTokens": "required"}),
        metadata(HttpTokens="required"), metadata(HttpPutResponseHopLimit=2),
        metadata("instance", HttpTokens="optional")],
    "hop limit": [
        allow(RUN),
        deny(RUN, "instance", NumericGreaterThan={"ec2:MetadataHttpPutResponseHopLimit": "3"}),
        run(MetadataOptions={"HttpPutResponseHopLimit": 3}),
        run("instance", MetadataOptions={"HttpPutResponseHopLimit": 4})],
    "attach volumes": [
        allow("AttachVolume DetachVolume", "instance volume", StringEquals=MINE),
        *each("volume", {"VolumeId": "<volume2>"}, call("attach_volume", **ATTACHMENT)),
        *each("instance", {"InstanceId": "<instance2>"}, call("detach_volume", **ATTACHMENT))],
    "small encrypted volumes": [
        allow("CreateVolume", "volume", **SMALL_ENCRYPTED), volume(), volume("volume", Size=20),
        call("create_volume", **ZONE, Size=1)("volume")],
    "snapshots of small encrypted volumes": [
        allow("CreateSnapshot", "snapshot"), allow("CreateSnapshot", "volume", **SMALL_ENCRYPTED),
        snapshot(), snapshot("volume", VolumeId="<volume2>")],
    "snapshots by volume type": [
        allow("CreateSnapshots", "snapshot instance"),
        allow("CreateSnapshots", "volume", StringLikeIfExists={"ec2:VolumeType": "gp2"}),
        snapshots(), snapshots("volume", **INSTANCE2)],
    "snapshots by instance type": [
        allow("CreateSnapshot CreateSnapshots", "instance snapshot volume",
              StringEqualsIgnoreCase={"ec2:Region": HOME_REGION},
              StringLikeIfExists={"ec2:InstanceType": "t2.*"}),
        snapshot(), snapshots(), snapshots("instance", **INSTANCE2)],
    "delete own snapshots": [
        allow("DeleteSnapshot", "snapshot", StringEquals=MINE),
        *each("snapshot", {"SnapshotId": "<snapshot2>"},
              call("delete_snapshot", SnapshotId="<snapshot>", DryRun=True))],
    "share own snapshots": [
        allow("ModifySnapshotAttribute", "snapshot", StringEquals=MINE),
        *each("snapshot", {"SnapshotId": "<snapshot2>"},
              call("modify_snapshot_attribute", SnapshotId="<snapshot>", OperationType="add",
                   Attribute="createVolumePermission", UserIds=["444455556666"]))],
    "tagged copies": [
        allow("CopySnapshot", "snapshot/${*}", StringEquals=SETS_TEAM), allow("CreateTags"),
        allow("CopySnapshot", "snapshot/snap-*"),
        copy(**tags("snapshot", team="a")), copy("snapshot")],
    "copies by owner": [
        allow("CopySnapshot", "snapshot/${*}"),
        allow("CopySnapshot", "snapshot/snap-*", StringEquals={"ec2:Owner": ACCOUNT}),
        copy(), copy("snapshot", SourceSnapshotId="<public>")],
}
for action, create, kind, other in [
    ("CreateVolume", volume, "volume", None),
    ("CreateSnapshot", snapshot, "snapshot", {"VolumeId": "<volume2>"}),
    ("CreateSnapshots", snapshots, "snapshot", INSTANCE2),
]:
    EXAMPLES[f"{action} with required tags"] = [
        allow(action, kind, "NotResource"), allow(action, kind, StringEquals=SETS_BOTH),
        tag_on_create(action, kind),
        create(**tags(kind, **OWNED)), create(kind), tag(kind, Resources=[f"<{kind}>"])]
    EXAMPLES[f"{action} with an optional tag"] = [
        allow(action), tag_on_create(action, kind, only_team=True),
        create(), create(**tags(kind, team="a")), create(kind, **tags(kind, **OWNED))]
    if other:
        EXAMPLES[f"{action} of own volumes"] = [
            allow(action, "instance"), allow(action, "volume", StringEquals=MINE),
            allow(action, kind, StringEquals=SETS_BOTH), allow("CreateTags", kind),
            create(**tags(kind, **OWNED, b="c")), create("volume", **tags(kind, **OWNED), **other)]
        EXAMPLES[f"{action} with a denied tag"] = [
            allow(f"{action} CreateTags"), deny(action, kind, **HAS_TEAM),
            create(**tags(kind, b="c")), create(kind, **tags(kind, team="a"))]
# fmt: on


def create_owned(ec2, image: str, owner: str, instance_type: str, **disk) -> dict:
    def create(kind: str, **members) -> str:
        method = getattr(ec2, "create_" + kind.replace("-", "_"))
        created = method(**members, **tags(kind, owner=owner))
        name = kind.title().replace("-", "")
        return created.get(name, created)[name + "Id"]

    ids = {"vpc": create("vpc", CidrBlock="10.0.0.0/16"), "volume": create("volume", **ZONE | disk)}
    ids["subnet"] = create("subnet", VpcId=ids["vpc"], CidrBlock="10.0.0.0/24", **ZONE)
    ids["routes"] = create("route-table", VpcId=ids["vpc"])
    ids["gateway"] = create("internet-gateway")
    ids["snapshot"] = create("snapshot", VolumeId=ids["volume"])
    ids["key"] = create("key-pair", KeyName=owner, KeyType="ed25519")
    data = {"ImageId": image, "InstanceType": instance_type}
    launched = ec2.run_instances(
        MinCount=2, MaxCount=2, **data, **tags("instance volume", owner=owner)
    )
    ids["instance"], ids["spare"] = (instance["InstanceId"] for instance in launched["Instances"])
    association = ec2.associate_iam_instance_profile(InstanceId=ids["instance"], **DEV)
    ids["association"] = association["IamInstanceProfileAssociation"]["AssociationId"]
    data["NetworkInterfaces"] = [{"DeviceIndex": 0, "SubnetId": ids["subnet"]}]
    ids["template"] = create("launch-template", LaunchTemplateName=owner, LaunchTemplateData=data)
    return ids


def create_resources(ec2) -> dict:
    (image,) = ec2.describe_images(ImageIds=[AMAZON_IMAGE])["Images"]
    public = image["BlockDeviceMappings"][0]["Ebs"]["SnapshotId"]
    ids = {"image": image["ImageId"], "public": public}
    ids |= create_owned(ec2, ids["image"], "ada", "t2.micro", Size=1, Encrypted=True)
    others = create_owned(ec2, ids["image"], "bob", "m5.large", Size=1, VolumeType="gp3")
    ids |= {name + "2": value for name, value in others.items()}
    ids["image2"] = ec2.create_image(InstanceId=ids["instance2"], Name="bob")["ImageId"]
    ec2.attach_volume(InstanceId=ids["instance2"], VolumeId=ids["volume2"], Device="/dev/sdf")
    data = {"ImageId": ids["image"]} | tags("instance", team="a")
    template = ec2.create_launch_template(LaunchTemplateName="tagging", LaunchTemplateData=data)
    return ids | {"tagging": template["LaunchTemplate"]["LaunchTemplateId"]}


@pytest.fixture(scope="module")
def aws(tidegate):
    with running_store("moto") as moto:
        args = ["--upstream", moto.url, "--in-memory"]
        with dev_cluster(tidegate, nodes=1, cls=DevGateway, args=args) as dev:
            ec2, iam = dev.gateway_client("ec2"), dev.gateway_client("iam")
            trust = {"Principal": {"Service": "ec2.amazonaws.com"}, "Action": "sts:AssumeRole"}
            trust = json.dumps({"Statement": trust | {"Effect": "Allow"}})
            for role in ("dev", "admin"):
                iam.create_role(RoleName=role, AssumeRolePolicyDocument=trust)
                iam.create_instance_profile(InstanceProfileName=f"for-{role}")
                iam.add_role_to_instance_profile(InstanceProfileName=f"for-{role}", RoleName=role)
            iam.create_user(UserName="ada")
            key = iam.create_access_key(UserName="ada")["AccessKey"]
            ada = dev.gateway_client("ec2", keys=(key["AccessKeyId"], key["SecretAccessKey"]))
            yield types.SimpleNamespace(
                dev=dev, ec2=ec2, iam=iam, ada=ada, ids=create_resources(ec2)
            )


def check(aws, *example, client=None) -> None:
    """Makes the calls under the statements, as ada or as a `client` with the role `admin`."""
    items = json.loads(re.sub(r"<(\w+)>", lambda name: aws.ids[name[1]], json.dumps(example)))
    statements = [item for item in items if isinstance(item, dict)]
    document = json.dumps({"Version": "2012-10-17", "Statement": statements})
    if client:
        aws.iam.put_role_policy(RoleName="admin", PolicyName="p", PolicyDocument=document)
    else:
        aws.iam.put_user_policy(UserName="ada", PolicyName="p", PolicyDocument=document)
    failures = []
    for operation, members, denied in items[len(statements) :]:
        try:
            getattr(client or aws.ada, operation)(**members)
            result = "allowed"
        except ClientError as error:
            result = "{Code}: {Message}".format(**error.response["Error"])
        expected = "DryRunOperation" if "DryRun" in members else "allowed"
        if denied:
            resource = "" if denied == "*" else rf"resource: \S+:({denied})/.*"
            expected = f"UnauthorizedOperation.*{resource}(no identity-based policy|explicit deny)"
        if not re.match(expected, result):
            failures.append(f"{operation}({members}): {result}")
    assert not failures, "\n".join(failures)


@pytest.mark.parametrize("name", EXAMPLES)
def test_example(aws, name):
    assert {item[2] is None for item in EXAMPLES[name] if isinstance(item, tuple)} == {True, False}
    check(aws, *EXAMPLES[name])


@pytest.mark.parametrize("key", ["aws:RequestedRegion", "ec2:Region"])
def test_one_region(aws, key):
    for region, denied in [(HOME_REGION, None), (ELSEWHERE, "*")]:
        calls = describe(denied), run(denied, **tags("instance", a="b")), tag(denied)
        check(aws, allow("*"), deny("*", StringNotEquals={key: region}), *calls)


@pytest.fixture(scope="module")
def instance(aws):
    """A client with the credentials of the instance `<source>`."""
    launched = aws.ec2.run_instances(**ONE, ImageId=aws.ids["image"], **ADMIN)
    aws.ids["source"] = launched["Instances"][0]["InstanceId"]
    env = aws.dev.exports("--role", aws.ids["source"])
    keys = env["AWS_ACCESS_KEY_ID"], env["AWS_SECRET_ACCESS_KEY"]
    return aws.dev.gateway_client("ec2", keys=keys, token=env["AWS_SESSION_TOKEN"])


def test_source_instance(aws, instance):
    for name, denied in [("<source>", None), ("<instance>", "*")]:
        source = {"ec2:SourceInstanceARN": arn(f"instance/{name}")}
        check(aws, allow("Describe*", ArnEquals=source), describe(denied), client=instance)


def test_one_role_changes_metadata_options(aws, instance):
    admins = {"aws:PrincipalARN": "arn:aws:iam::*:role/admin"}
    statements = allow("*"), deny("ModifyInstanceMetadataOptions", StringNotLike=admins)
    check(aws, *statements, metadata(HttpTokens="required"), client=instance)
    check(aws, *statements, metadata("instance", HttpTokens="required"))


def test_role_delivery(aws, instance):
    # Tidegate has no IMDSv1, so only a higher minimum can deny. Users are never affected.
    for minimum, denied in [("2.0", None), ("3.0", "*")]:
        statements = allow("*"), deny("*", NumericLessThan={"ec2:RoleDelivery": minimum})
        check(aws, *statements, describe(denied), client=instance)
        check(aws, *statements, describe())
