"""Access keys, role sessions, federated users and root sessions in member accounts."""

import json

import pytest
from botocore.exceptions import ClientError

from support.aws import (
    READ_POLICY_JSON,
    TRUST,
    allow,
    assert_error,
)
from support.cluster import ACCOUNT

ROLE = f"arn:aws:iam::{ACCOUNT}:role/"
TAGGED_SESSION = {
    "RoleArn": ROLE + "first",
    "RoleSessionName": "work",
    "Tags": [{"Key": "Cost", "Value": "7"}, {"Key": "own", "Value": "x"}],
    "TransitiveTagKeys": ["Cost"],
    "SourceIdentity": "tom",
}


@pytest.fixture
def keys(iam, ada):
    """The access key of `ada`, who has no permissions."""
    key = iam.create_access_key(UserName="ada")["AccessKey"]
    return key["AccessKeyId"], key["SecretAccessKey"]


@pytest.fixture
def tom(iam):
    """The access key of the user `tom`, who may call STS."""
    iam.create_user(UserName="tom", Tags=[{"Key": "team", "Value": "red"}])
    iam.put_user_policy(UserName="tom", PolicyName="own", PolicyDocument=allow("sts:*"))
    return iam.create_access_key(UserName="tom")["AccessKey"]


@pytest.fixture
def sts(cluster, tom):
    return cluster.client_for("sts", tom)


@pytest.fixture
def roles(iam):
    """Two roles that require a session tag and a source identity. `first` may assume `second`."""
    trust = {
        "Effect": "Allow",
        "Principal": {"AWS": "arn:aws:iam::000000000001:root"},
        "Action": ["sts:AssumeRole", "sts:TagSession", "sts:SetSourceIdentity"],
    }
    document = json.dumps({"Version": "2012-10-17", "Statement": trust})
    conditional = allow(
        "iam:GetUser",
        Condition={"StringEquals": {"aws:PrincipalTag/cost": "7", "aws:SourceIdentity": "tom"}},
    )
    chain = json.loads(allow("sts:*"))["Statement"]
    for name in ("first", "second"):
        iam.create_role(
            RoleName=name, AssumeRolePolicyDocument=document, Tags=[{"Key": "cost", "Value": "0"}]
        )
        iam.put_role_policy(RoleName=name, PolicyName="own", PolicyDocument=conditional)
    both = json.dumps(
        {"Version": "2012-10-17", "Statement": [json.loads(conditional)["Statement"], chain]}
    )
    iam.put_role_policy(RoleName="first", PolicyName="own", PolicyDocument=both)


def test_access_key_identifies_its_user_until_deactivated(cluster, iam, keys):
    assert iam.list_access_keys(UserName="ada")["AccessKeyMetadata"][0]["Status"] == "Active"
    identity = cluster.client("sts", keys=keys).get_caller_identity()
    assert identity["Arn"] == "arn:aws:iam::000000000001:user/dev/ada", identity
    assert (
        cluster.client("sts").get_access_key_info(AccessKeyId=keys[0])["Account"] == "000000000001"
    )
    iam.update_access_key(UserName="ada", AccessKeyId=keys[0], Status="Inactive")
    assert_error("InvalidClientTokenId", 403, cluster.client("sts", keys=keys).get_caller_identity)


def test_access_denied_message_matches_aws(cluster, keys):
    message = assert_error("AccessDenied", 403, cluster.client("iam", keys=keys).list_roles)
    assert message == (
        "User: arn:aws:iam::000000000001:user/dev/ada is not authorized to perform: iam:ListRoles "
        "on resource: "
        "arn:aws:iam::000000000001:role/* because no identity-based policy allows the "
        "iam:ListRoles action"
    ), message


def test_assume_role(cluster, iam, keys):
    role = iam.create_role(RoleName="reader", AssumeRolePolicyDocument=TRUST)["Role"]
    iam.put_role_policy(RoleName="reader", PolicyName="own", PolicyDocument=allow("iam:GetUser"))
    assert_error(
        "AccessDenied",
        403,
        cluster.client("sts", keys=keys).assume_role,
        RoleArn=role["Arn"],
        RoleSessionName="session",
    )
    grant = READ_POLICY_JSON.replace("s3:GetObject", "sts:AssumeRole")
    iam.put_user_policy(UserName="ada", PolicyName="assume", PolicyDocument=grant)
    assumed = cluster.client("sts", keys=keys).assume_role(
        RoleArn=role["Arn"], RoleSessionName="session"
    )
    assert (
        assumed["AssumedRoleUser"]["Arn"] == "arn:aws:sts::000000000001:assumed-role/reader/session"
    )
    session = assumed["Credentials"]
    temporary = (session["AccessKeyId"], session["SecretAccessKey"])
    reader = cluster.client("iam", keys=temporary, token=session["SessionToken"])
    assert reader.get_user(UserName="ada")["User"]["UserName"] == "ada"
    assert_error("AccessDenied", 403, reader.list_users)
    assert_error(
        "InvalidClientTokenId",
        403,
        cluster.client("iam", keys=temporary, token="bm9uZQ==").list_users,
    )


def test_transitive_tags_and_source_identity_survive_role_chaining(cluster, sts, roles):
    response = sts.assume_role(**TAGGED_SESSION)
    assert response["SourceIdentity"] == "tom" and response["PackedPolicySize"] > 0, response
    first = response["Credentials"]
    assert cluster.client_for("iam", first).get_user(UserName="tom")
    second = cluster.client_for("sts", first).assume_role(
        RoleArn=ROLE + "second", RoleSessionName="next"
    )["Credentials"]
    assert cluster.client_for("iam", second).get_user(UserName="tom")
    plain = sts.assume_role(RoleArn=ROLE + "second", RoleSessionName="plain")["Credentials"]
    assert_error("AccessDenied", 403, cluster.client_for("iam", plain).get_user, UserName="tom")


def test_session_token_cannot_assume_a_role_for_more_than_an_hour(cluster, iam, sts, roles):
    iam.update_role(RoleName="second", MaxSessionDuration=7200)
    role = {"RoleArn": ROLE + "second", "RoleSessionName": "long"}
    assert sts.assume_role(**role, DurationSeconds=7200)
    temporary = cluster.client_for("sts", sts.get_session_token()["Credentials"])
    assert temporary.assume_role(**role, DurationSeconds=3600)
    assert "1 hour session limit" in assert_error(
        "ValidationError", 400, temporary.assume_role, **role, DurationSeconds=7200
    )


def test_chained_session_cannot_override_a_transitive_tag_or_exceed_an_hour(cluster, sts, roles):
    first = sts.assume_role(**TAGGED_SESSION)["Credentials"]
    other = {
        "RoleArn": ROLE + "second",
        "RoleSessionName": "next",
        "Tags": [{"Key": "cost", "Value": "8"}],
    }
    assert "transitive tag key" in assert_error(
        "InvalidParameterValue", 400, cluster.client_for("sts", first).assume_role, **other
    )
    long = {"RoleArn": ROLE + "second", "RoleSessionName": "next", "DurationSeconds": 3601}
    message = assert_error(
        "ValidationError", 400, cluster.client_for("sts", first).assume_role, **long
    )
    assert message.endswith(
        "exceeds the 1 hour session limit for roles assumed by role chaining."
    ), message


def test_oversized_session_policy_is_rejected(sts, roles):
    assert_error(
        "PackedPolicyTooLarge",
        400,
        sts.assume_role,
        **{**TAGGED_SESSION, "Policy": allow(*["s3:GetObject"] * 300)},
    )


def test_root_user_cannot_assume_a_role(cluster, roles):
    message = assert_error("AccessDenied", 403, cluster.client("sts").assume_role, **TAGGED_SESSION)
    assert message == "Roles may not be assumed by root accounts.", message


def test_federated_user_cannot_call_iam_or_assume_roles(cluster, sts, roles):
    response = sts.get_federation_token(
        Name="guest", Policy=allow("sts:*", "iam:*"), DurationSeconds=900
    )
    assert response["FederatedUser"] == {
        "FederatedUserId": "000000000001:guest",
        "Arn": "arn:aws:sts::000000000001:federated-user/guest",
    }, response
    guest = response["Credentials"]
    assert cluster.client_for("sts", guest).get_caller_identity()["UserId"] == "000000000001:guest"
    assert_error("InvalidClientTokenId", 403, cluster.client_for("iam", guest).list_users)
    assert_error(
        "AccessDenied",
        403,
        cluster.client_for("sts", guest).assume_role,
        RoleArn=ROLE + "first",
        RoleSessionName="work",
    )


def test_decode_authorization_message(cluster, iam, tom, sts):
    with pytest.raises(ClientError) as denied:
        cluster.client_for("iam", tom).list_users()
    encoded = denied.value.response["ResponseMetadata"]["HTTPHeaders"][
        "x-tidegate-authorization-message"
    ]
    message = json.loads(sts.decode_authorization_message(EncodedMessage=encoded)["DecodedMessage"])
    assert message["context"]["action"] == "iam:ListUsers" and not message["allowed"], message
    assert message["context"]["principal"]["name"] == "tom", message
    assert_error(
        "InvalidAuthorizationMessageException",
        400,
        sts.decode_authorization_message,
        EncodedMessage=encoded[:-8],
    )
    iam.put_user_policy(UserName="tom", PolicyName="own", PolicyDocument=allow("s3:*"))
    assert_error("AccessDenied", 403, sts.decode_authorization_message, EncodedMessage=encoded)


def test_expired_session_gets_the_code_that_makes_clients_refresh(empty_cluster):
    session = empty_cluster.client("sts").get_session_token(DurationSeconds=900)["Credentials"]
    sts = empty_cluster.client_for("sts", session)
    assert sts.get_caller_identity()
    empty_cluster.tidegate("cluster", "set-clock", "--advance", "1h", "--wait=all")
    assert_error("ExpiredToken", 403, sts.get_caller_identity)
