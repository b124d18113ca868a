"""The gRPC API, used by a client that is generated from the .proto files."""

import datetime
import json
import uuid

import grpc
import pytest

from support.aws import (
    allow,
    one_time_code,
)
from support.grpc import GrpcClient, Signer, generate_stubs
from support.tools import REPOSITORY

pytestmark = pytest.mark.replicated


@pytest.fixture(scope="module", autouse=True)
def stubs(protos):
    generate_stubs(protos)


def assert_status(status: grpc.StatusCode, call, *args, **kwargs) -> None:
    with pytest.raises(grpc.RpcError) as error:
        call(*args, **kwargs)
    assert error.value.code() == status, error.value


def test_signer_reproduces_the_documented_vector():
    """The test vector comes from docs/reference/signing.md."""
    signer = Signer("AKIAEXAMPLE", "wJalrXUtnFEMI/K7MDENG+bPxRfiCYEXAMPLEKEY", "127.0.0.1:7401")
    now = datetime.datetime(2026, 11, 23, 21, tzinfo=datetime.timezone.utc)
    signature = signer.metadata("/tidegate.iam.v1.IamService/CreateUser", b"\x0a\x03ada", now)[0][1]
    assert (
        signature == (REPOSITORY / "crates/iam/authn/testdata/signature.txt").read_text().strip()
    ), signature


def test_read_replica_authorizes_with_a_propagated_policy(cluster):
    from tidegate.decision.v1 import decision_pb2 as decision
    from tidegate.iam.v1 import iam_pb2 as iam
    from tidegate.propagation.v1 import propagation_pb2 as propagation

    home, replica = GrpcClient(cluster.profile, "n1"), GrpcClient(cluster.profile, "n5")
    created = home.call(
        "/tidegate.iam.v1.IamService/CreateUser",
        iam.CreateUserRequest(user_name="grace", request_id=uuid.uuid4().hex),
        iam.CreateUserResponse,
    )
    attached = home.call(
        "/tidegate.iam.v1.IamService/AttachUserPolicy",
        iam.AttachUserPolicyRequest(
            user_name="grace",
            policy_arn="arn:aws:iam::aws:policy/AmazonS3ReadOnlyAccess",
            request_id=uuid.uuid4().hex,
        ),
        iam.AttachUserPolicyResponse,
    )
    finished = None
    for event in home.stream(
        "/tidegate.propagation.v1.PropagationService/WaitForPropagation",
        propagation.WaitForPropagationRequest(token=attached.metadata.token),
        propagation.WaitForPropagationResponse,
    ):
        if event.HasField("finished"):
            finished = event.finished
    assert finished is not None and finished.covered, finished
    cluster.wait_for_staleness_bounds()
    for action, expected in (
        ("s3:GetObject", decision.EFFECT_ALLOW),
        ("s3:PutObject", decision.EFFECT_IMPLICIT_DENY),
    ):
        authz = decision.AuthorizationRequest(
            principal=created.user.arn, action=action, resource="arn:aws:s3:::photos/cat.jpg"
        )
        response = replica.call(
            "/tidegate.decision.v1.DecisionService/Authorize",
            decision.AuthorizeRequest(request=authz),
            decision.AuthorizeResponse,
        )
        consistency = response.consistency_metadata
        assert response.decision.effect == expected, response
        assert consistency.node == "n5" and consistency.region == "ap-southeast-2", consistency
        assert (
            consistency.token
            and consistency.decision_id
            and consistency.HasField("staleness_bound")
        ), consistency


def test_wrong_secret_is_rejected(cluster):
    from tidegate.decision.v1 import decision_pb2 as decision

    client = GrpcClient(cluster.profile | {"secret_access_key": "wrong"}, "n5")
    path = "/tidegate.decision.v1.DecisionService/Authorize"
    assert_status(
        grpc.StatusCode.UNAUTHENTICATED,
        client.call,
        path,
        decision.AuthorizeRequest(),
        decision.AuthorizeResponse,
    )


def test_assume_role_with_tags_source_identity_and_mfa(cluster):
    from tidegate.sts.v1 import sts_pb2 as sts

    admin = cluster.client("iam", path="/read-your-writes")
    mira = admin.create_user(UserName="mira")["User"]["Arn"]
    admin.put_user_policy(
        UserName="mira",
        PolicyName="own",
        PolicyDocument=allow("sts:AssumeRole", "sts:TagSession", "sts:SetSourceIdentity"),
    )
    conditions = {
        "StringEquals": {"sts:ExternalId": "agreed"},
        "Bool": {"aws:MultiFactorAuthPresent": "true"},
    }
    actions = ["sts:AssumeRole", "sts:TagSession", "sts:SetSourceIdentity"]
    trust = {
        "Effect": "Allow",
        "Principal": {"AWS": mira},
        "Action": actions,
        "Condition": conditions,
    }
    document = json.dumps({"Version": "2012-10-17", "Statement": trust})
    role = admin.create_role(RoleName="tagged", AssumeRolePolicyDocument=document)["Role"]["Arn"]
    tagged = {"StringEquals": {"aws:PrincipalTag/team": "blue", "aws:SourceIdentity": "mira"}}
    admin.put_role_policy(
        RoleName="tagged", PolicyName="own", PolicyDocument=allow("iam:ListUsers", Condition=tagged)
    )
    device = admin.create_virtual_mfa_device(VirtualMFADeviceName="mira")["VirtualMFADevice"]

    def code(step: int) -> str:
        return one_time_code(device["Base32StringSeed"], step)

    # Freeze the clock so that the codes stay valid however long the test takes.
    cluster.tidegate("cluster", "set-clock", "--freeze", "--wait=all")
    step = int(admin.create_user(UserName="clock")["User"]["CreateDate"].timestamp()) // 30
    pair = {"AuthenticationCode1": code(step - 1), "AuthenticationCode2": code(step)}
    admin.enable_mfa_device(UserName="mira", SerialNumber=device["SerialNumber"], **pair)
    key = admin.create_access_key(UserName="mira")["AccessKey"]
    node = GrpcClient(
        {
            **cluster.profile,
            "access_key_id": key["AccessKeyId"],
            "secret_access_key": key["SecretAccessKey"],
        },
        "n1",
    )

    def assume(**more):
        fields = {
            "role_arn": role,
            "role_session_name": "grpc",
            "tags": [sts.SessionTag(key="team", value="blue")],
            "transitive_tag_keys": ["team"],
            "source_identity": "mira",
            "external_id": "agreed",
        }
        request = sts.AssumeRoleRequest(**{**fields, **more})
        return node.call("/tidegate.sts.v1.StsService/AssumeRole", request, sts.AssumeRoleResponse)

    mfa = {"serial_number": device["SerialNumber"], "token_code": code(step + 1)}
    assert_status(grpc.StatusCode.PERMISSION_DENIED, assume)
    assert_status(grpc.StatusCode.PERMISSION_DENIED, assume, **mfa | {"token_code": code(step - 9)})
    assert_status(grpc.StatusCode.INVALID_ARGUMENT, assume, serial_number=device["SerialNumber"])
    assert_status(grpc.StatusCode.RESOURCE_EXHAUSTED, assume, policies=["x" * 4097])
    result = assume(**mfa)
    assert result.source_identity == "mira", result
    assert_status(grpc.StatusCode.PERMISSION_DENIED, assume, **mfa)
    credentials = result.credentials
    iam = cluster.client(
        "iam",
        keys=(credentials.access_key_id, credentials.secret_access_key),
        token=credentials.session_token,
    )
    assert any(user["UserName"] == "mira" for user in iam.list_users()["Users"])
