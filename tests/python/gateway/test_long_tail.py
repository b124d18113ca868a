"""Operations without a reviewed mapping, which are checked by action only."""

import json
import uuid

import pytest
import requests
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from botocore.exceptions import ClientError

from support.cluster import ACCOUNT, HOME_REGION, dev_cluster
from support.dev_gateway import DevGateway
from support.gateway import policy, running_store

ALL, DENY = {"Action": "*"}, {"Effect": "Deny", "Action": "*"}
DB = f"arn:aws:rds:{HOME_REGION}:{ACCOUNT}:db:"
ROLE = f"arn:aws:iam::{ACCOUNT}:role/"
DEPENDS = "because a policy depends on the resource"


@pytest.fixture(scope="module")
def dev(tidegate):
    with running_store("moto") as moto:
        args = ["--upstream", moto.url, "--in-memory", "--enable-all-services"]
        with dev_cluster(tidegate, nodes=1, cls=DevGateway, args=args) as cluster:
            yield cluster


def user(dev, service: str, *statements: dict, name=None, **options):
    """Returns a client for a new user."""
    iam, name = dev.client("iam"), name or uuid.uuid4().hex
    iam.create_user(UserName=name, **options)
    iam.put_user_policy(UserName=name, PolicyName="p", PolicyDocument=policy_of(*statements))
    key = iam.create_access_key(UserName=name)["AccessKey"]
    return dev.gateway_client(service, keys=(key["AccessKeyId"], key["SecretAccessKey"]))


def policy_of(*statements: dict) -> str:
    document = json.loads(policy(*statements))
    for statement in document["Statement"]:
        if "NotResource" in statement:
            del statement["Resource"]
    return json.dumps(document)


def denied(message: str):
    return pytest.raises(ClientError, match=f"(AccessDenied|Unauthorized).*{message}")


@pytest.mark.parametrize(
    ("statements", "message"),
    [
        ([ALL | {"Resource": "arn:aws:rds:*:*:db:*"}], None),
        ([ALL, DENY | {"Resource": "arn:aws:s3:::bucket"}], None),
        ([ALL, DENY | {"NotResource": "arn:aws:rds:*"}], None),
        ([ALL | {"Resource": [DB, DB + "?", DB + "${*}", DB + "a*"]}], DEPENDS),
        ([ALL | {"NotResource": DB + "a"}], DEPENDS),
        ([ALL, DENY | {"Resource": "arn:aws:rds:*:*:db:a"}], DEPENDS),
        ([ALL, DENY | {"NotResource": DB + "?"}], DEPENDS),
        ([ALL, DENY | {"Condition": {"StringEquals": {"aws:ResourceTag/a": "b"}}}], "tag/a"),
        ([ALL, DENY], "explicit deny"),
        ([{"Action": "s3:*"}], "no identity-based policy"),
    ],
)
def test_no_policy_may_depend_on_an_unknown_resource(dev, statements, message):
    rds = user(dev, "rds", *statements)
    if message:
        with denied(message):
            rds.describe_db_instances()
    else:
        rds.describe_db_instances()


def test_firehose_cannot_call_motos_own_api(dev):
    firehose = user(dev, "firehose", ALL)
    http = {"EndpointConfiguration": {"Url": "http://127.0.0.1:9/moto-api/reset"}}
    backup = {"S3Configuration": {"RoleARN": ROLE + "a", "BucketARN": "arn:aws:s3:::backup"}}
    with denied("--allow-http-subscriptions"):
        firehose.create_delivery_stream(
            DeliveryStreamName="a", HttpEndpointDestinationConfiguration=http | backup
        )
    with denied("--allow-http-subscriptions"):
        firehose.update_destination(
            DeliveryStreamName="a",
            CurrentDeliveryStreamVersionId="1",
            DestinationId="a",
            HttpEndpointDestinationUpdate=http,
        )


def test_boundaries_and_session_policies_count(dev):
    document = policy(ALL, DENY | {"Resource": DB + "a"})
    arn = dev.client("iam").create_policy(PolicyName="b", PolicyDocument=document)["Policy"]["Arn"]
    found = user(dev, "sts", ALL).get_federation_token(Name="guest", Policy=document)["Credentials"]
    keys = found["AccessKeyId"], found["SecretAccessKey"]
    session = dev.gateway_client("rds", keys=keys, token=found["SessionToken"])
    for rds in session, user(dev, "rds", ALL, PermissionsBoundary=arn):
        with denied(DEPENDS):
            rds.describe_db_instances()


def test_a_failed_mapping_evades_nothing(dev):
    arn = dev.gateway_client("ecs").create_cluster(clusterName="prod")["cluster"]["clusterArn"]
    ecs = user(dev, "ecs", ALL, DENY | {"Resource": arn})
    for name in arn, "arn:x/prod", "../prod", "x/prod", arn.replace(ACCOUNT, "9" * 12):
        with denied(""):
            ecs.delete_cluster(cluster=name)


def test_roles_need_pass_role(dev):
    others = [{"NotAction": "iam:*"}, {"Action": "iam:PassRole", "Resource": ROLE + "app"}]
    firehose, scaling = user(dev, "firehose", *others), user(dev, "autoscaling", *others)

    def create(role: str) -> None:
        target = {"RoleARN": role, "BucketARN": "arn:aws:s3:::bucket"}
        firehose.create_delivery_stream(DeliveryStreamName="s", S3DestinationConfiguration=target)

    for role in ROLE + "admin", "admin":
        with denied("iam:PassRole"):
            create(role)
    create(ROLE + "app")

    iam, trust = dev.client("iam"), {"Principal": {"AWS": ACCOUNT}, "Action": "sts:AssumeRole"}
    document = json.dumps({"Statement": trust | {"Effect": "Allow"}})
    iam.create_role(RoleName="admin", AssumeRolePolicyDocument=document)
    iam.create_instance_profile(InstanceProfileName="web")
    iam.add_role_to_instance_profile(InstanceProfileName="web", RoleName="admin")
    with denied("iam:PassRole on resource: .*role/admin"):
        scaling.create_launch_configuration(LaunchConfigurationName="c", IamInstanceProfile="web")
    tagged = {"Condition": {"StringEquals": {"iam:ResourceTag/a": "b"}}}
    denials = DENY | {"Resource": ROLE + "admin"}, DENY | tagged
    for client in scaling, *(user(dev, "autoscaling", ALL, denial) for denial in denials):
        with denied(f"iam:PassRole.*{DEPENDS}"):
            client.create_auto_scaling_group(
                AutoScalingGroupName="g", LaunchTemplate={"LaunchTemplateName": "t"}
            )
    user(dev, "glue", ALL).create_job(Name="job", Role="admin", Command={"Name": "glueetl"})


def test_route53(dev):
    root = dev.gateway_client("route53")
    own, other = (
        root.create_hosted_zone(Name="a.test", CallerReference=n)["HostedZone"]["Id"] for n in "ab"
    )
    client = user(dev, "route53", ALL | {"Resource": f"arn:aws:route53:::{own[1:]}"})
    record = {"Name": "a.test.", "Type": "TXT", "TTL": 1, "ResourceRecords": [{"Value": '"<&é"'}]}
    batch = {"Changes": [{"Action": "CREATE", "ResourceRecordSet": record}]}
    client.change_resource_record_sets(HostedZoneId=own, ChangeBatch=batch)
    assert record in client.list_resource_record_sets(HostedZoneId=own)["ResourceRecordSets"]
    with denied(other[1:]):
        client.change_resource_record_sets(HostedZoneId=other, ChangeBatch=batch)
    with pytest.raises(root.exceptions.InvalidInput):
        root.list_tags_for_resource(ResourceType="healthcheck", ResourceId=other)


def test_cloudfront(dev):
    root, tags = dev.gateway_client("cloudfront"), {"Items": [{"Key": "a", "Value": "b"}]}
    origin = {"Id": "o", "DomainName": "b.s3.amazonaws.com"}
    config = {
        "CallerReference": "a",
        "Comment": "",
        "Enabled": False,
        "Origins": {"Quantity": 1, "Items": [origin]},
        "DefaultCacheBehavior": {"TargetOriginId": "o", "ViewerProtocolPolicy": "allow-all"},
    }
    created = root.create_distribution_with_tags(
        DistributionConfigWithTags={"DistributionConfig": config, "Tags": tags}
    )
    arn, name = created["Distribution"]["ARN"], created["Distribution"]["Id"]
    client = user(dev, "cloudfront", ALL | {"Resource": arn})
    assert client.list_tags_for_resource(Resource=arn)["Tags"] == tags
    with denied("distribution/OTHER"):
        client.get_distribution(Id="OTHER")
    client.delete_distribution(Id=name, IfMatch=created["ETag"])


def test_a_bucket_policy_can_name_an_origin_access_identity(dev):
    s3 = dev.gateway_client("s3")
    s3.create_bucket(Bucket="site", CreateBucketConfiguration={"LocationConstraint": HOME_REGION})
    arn = "arn:aws:iam::cloudfront:user/CloudFront Origin Access Identity E2QWRUHAPOMQZL"
    grant = {"Principal": {"AWS": arn}, "Action": "s3:ListBucket", "Resource": "arn:aws:s3:::site"}
    s3.put_bucket_policy(Bucket="site", Policy=policy(grant))
    assert arn in s3.get_bucket_policy(Bucket="site")["Policy"]
    with denied(""):
        user(dev, "s3", {"Action": "sqs:*"}).list_objects_v2(Bucket="site")


def test_other_services_and_paths_are_not_forwarded(dev):
    zones = "/2013-04-01/hostedzone"
    for service, path, body, message in [
        ("route53", "/moto-api/reset", "", "InvalidInput"),
        ("cloudfront", "/", "Action=CreateUser&Version=2010-05-08", "no known operation"),
        ("tagging", "/", "{}", "not supported"),
        ("route53", zones + "/..%2F..%2Fmoto-api%2Freset", "", "ambiguous"),
        ("route53", zones + "?Action=ListHostedZones", "", "unknown or repeated"),
        ("route53", zones, '<!DOCTYPE a [<!ENTITY b "c">]><a>&b;</a>', "not valid XML"),
        ("route53", zones, "<a>" * 50_000, "not valid XML"),
    ]:
        request = AWSRequest("POST", dev.endpoint("n1")["gateway"] + path, data=body)
        SigV4Auth(Credentials(*dev.keys), service, "us-east-1").add_auth(request)
        response = requests.post(
            request.url, body, headers=dict(request.headers), verify=dev.profile["ca"]
        )
        assert message in response.text, path


def test_calls_are_marked(dev):
    user(dev, "rds", ALL, name="marked").describe_db_instances()
    assert "operation: rds:DescribeDBInstances" in dev.tidegate("dev", "findings").stdout
    result = dev.tidegate("policy", "generate", "--principal", "user/marked")
    assert "checked by action only" in result.stderr
    user(dev, "rds", *json.loads(result.stdout)["Statement"]).describe_db_instances()


def test_names_and_arns_are_interchangeable(dev):
    ecs, containers = user(dev, "ecs", ALL), [{"name": "a", "image": "a", "memory": 1}]
    cluster = ecs.create_cluster(clusterName="web")["cluster"]["clusterArn"]
    ecs.register_task_definition(family="web", containerDefinitions=containers)
    ecs.create_service(cluster=cluster, serviceName="web", taskDefinition="web:1", desiredCount=0)
    ecs = user(dev, "ecs", ALL, DENY | {"Condition": {"ArnEquals": {"ecs:cluster": cluster}}})
    with denied("explicit deny"):
        ecs.delete_service(cluster="x/web", service="web")


def test_unreviewed_ec2_operations(dev):
    tags = [{"ResourceType": "transit-gateway", "Tags": [{"Key": "a", "Value": "b"}]}]
    ec2 = user(dev, "ec2", {"Action": "ec2:*"})
    ec2.create_transit_gateway(TagSpecifications=tags)
    ec2 = user(dev, "ec2", {"Action": "ec2:CreateTransitGateway*"})
    with denied("ec2:CreateTags"):
        ec2.create_transit_gateway(TagSpecifications=tags)


def test_spot_fleet_tags(dev):
    tags = {"ResourceType": "spot-fleet-request", "Tags": [{"Key": "a", "Value": "b"}]}
    config = {
        "AllocationStrategy": "lowestPrice",
        "IamFleetRole": ROLE + "fleet",
        "LaunchSpecifications": [{"ImageId": "ami-12c6146b", "InstanceType": "t2.small"}],
        "SpotPrice": "1",
        "TagSpecifications": [tags],
        "TargetCapacity": 1,
    }
    requested = user(dev, "ec2", ALL).request_spot_fleet(SpotFleetRequestConfig=config)
    fleet = requested["SpotFleetRequestId"]
    ec2 = user(dev, "ec2", ALL, DENY | {"Condition": {"StringEquals": {"aws:ResourceTag/a": "b"}}})
    with denied("ec2:CancelSpotFleetRequests"):
        ec2.cancel_spot_fleet_requests(SpotFleetRequestIds=[fleet], TerminateInstances=True)


def test_redshift_checks_roles_groups_and_new_users(dev):
    arn = f"arn:aws:redshift:{HOME_REGION}:{ACCOUNT}:"
    to_redshift = {"StringEquals": {"iam:PassedToService": "redshift.amazonaws.com"}}
    client = user(
        dev,
        "redshift",
        {"Action": ["redshift:CreateCluster", "redshift:Get*"]},
        {"Action": "redshift:JoinGroup", "Resource": arn + "dbgroup:c/readers"},
        {"Action": "redshift:CreateClusterUser", "Resource": arn + "dbuser:c/new"},
        {"Action": "iam:PassRole", "Resource": ROLE + "own", "Condition": to_redshift},
    )
    cluster, roles = {"ClusterIdentifier": "c"}, [ROLE + "own", ROLE + "admin"]
    new = cluster | {"NodeType": "ra3.large", "MasterUsername": "a", "MasterUserPassword": "b"}
    with denied("PassRole.*admin"):
        client.create_cluster(**new, IamRoles=roles)
    client.create_cluster(**new, IamRoles=roles[:1])

    client.get_cluster_credentials(**cluster, DbUser="a", DbGroups=["readers"], AutoCreate=False)
    client.get_cluster_credentials(**cluster, DbUser="new", DbGroups=[], AutoCreate=True)


def test_rds_identifiers_are_not_case_sensitive(dev):
    owner = user(dev, "rds", ALL | {"Resource": DB + "prod"})
    owner.create_db_instance(
        DBInstanceIdentifier="Prod", DBInstanceClass="db.t3.micro", Engine="mysql"
    )
    other = user(
        dev, "rds", ALL, DENY | {"Resource": [DB + "prod", "arn:aws:rds:*:*:cluster:prod"]}
    )
    for name in "PROD", DB + "Prod", DB.upper() + "PROD", DB + "x:prod":
        with denied(""):
            other.stop_db_instance(DBInstanceIdentifier=name)
        with denied(""):
            other.list_tags_for_resource(ResourceName=name)
    with denied("cluster:prod"):
        other.stop_db_cluster(DBClusterIdentifier="PROD")
