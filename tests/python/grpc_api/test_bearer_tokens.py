"""gRPC without a client library: bearer tokens, `tidegate key token`, reflection and grpcurl."""

import json
import pathlib
import queue
import subprocess
import types

import grpc
import pytest
from grpc_reflection.v1alpha import reflection_pb2

from support import authzen
from support.agent import SERVICE, running_agent, write_profile
from support.authzen import bearer_token, grant, policy
from support.callers import (
    BEARER_OPERATIONS,
    Connection,
    encode_request,
    grpc_error,
    grpc_methods,
    to_dict,
    trust_policy,
)
from support.gateway import running_gateway, running_store, unique
from support.grpc import Signer
from support.tools import REPOSITORY, require

pytestmark = pytest.mark.replicated

AUTHORIZE, STREAM = "DecisionService/Authorize", "DecisionService/AuthorizeStream"
WAIT = "PropagationService/WaitForPropagation"
REQUEST = {"as_caller": True, "action": "records:read", "resource": "*"}
ACCEPTED = {
    AUTHORIZE: {"request": REQUEST},
    "DecisionService/BatchAuthorize": {"requests": [REQUEST]},
    STREAM: {"request": REQUEST},
    WAIT: {},
}
EVERYTHING = grant(["*", "tidegate:*"], "*")
# A voter, and a read replica that forwards writes.
NODES = ["n1", "n5"]


@pytest.fixture(scope="module")
def token(cluster) -> str:
    """A token of the root user, whom no policy restricts."""
    cluster.client("iam").enable_outbound_web_identity_federation()
    cluster.tidegate("wait")
    return bearer_token(cluster.client("sts"), seconds=3600)


@pytest.fixture(scope="module")
def nodes(cluster) -> dict[str, Connection]:
    return {node: Connection(cluster, node) for node in NODES}


def start(node: Connection, operation: str, token: str | None, request, **options):
    metadata = [("authorization", f"Bearer {token}")] if token else []
    return node.start_rpc(operation, request, metadata, **options)


def call(node: Connection, operation: str, token: str | None, parameters=None) -> str | dict:
    """Returns the last message of the response, or the reason of the error."""
    method, request = grpc_methods()[operation], encode_request(operation, parameters or {})
    try:
        request = iter([request]) if method.client_streaming else request
        result = start(node, operation, token, request)
        return to_dict(list(result)[-1] if method.server_streaming else result)
    except grpc.RpcError as error:
        return grpc_error(error).code


def create_user(cluster, *statements: dict, root=None) -> types.SimpleNamespace:
    iam, name = cluster.client("iam", keys=root), unique("user")
    authzen.create_user(iam, name, *statements)
    key = iam.create_access_key(UserName=name)["AccessKey"]
    arn = iam.get_user(UserName=name)["User"]["Arn"]
    return types.SimpleNamespace(
        name=name, arn=arn, keys=(key["AccessKeyId"], key["SecretAccessKey"])
    )


@pytest.mark.parametrize("node", NODES)
def test_only_decisions_and_waits_accept_a_token(nodes, token, node):
    for operation in grpc_methods():
        result = call(nodes[node], operation, token, ACCEPTED.get(operation))
        if operation == WAIT:
            assert result["finished"]["covered"]
        elif operation in ACCEPTED:
            assert "EFFECT_ALLOW" in json.dumps(result), operation
        elif operation in BEARER_OPERATIONS:
            # The proof is a parameter, for which the token is no substitute.
            assert isinstance(result, str) and result == call(nodes[node], operation, None)
        else:
            assert result == "INCOMPLETE_SIGNATURE", operation


def aws_requests():
    """Yields the name, method, path, headers and body of a request for every AWS operation."""
    rows = (REPOSITORY / "crates/server/api/testdata/operations.txt").read_text().splitlines()
    model = json.loads((REPOSITORY / "crates/protocols/aws/data/accessanalyzer.json").read_text())
    versions = {"iam": "2010-05-08", "sts": "2011-06-15"}
    targets = {"cloudtrail": "CloudTrail_20131101", "organizations": "AWSOrganizationsV20161128"}
    for table, action, _, *flags in map(str.split, rows):
        service, name = action.split(":")
        if table == "aws" and "Unsigned" not in flags:
            form = {"Content-Type": "application/x-www-form-urlencoded"}
            yield action, "POST", "/", form, f"Action={name}&Version={versions[service]}"
        elif table == "json":
            headers = {"Content-Type": "application/x-amz-json-1.1"}
            headers["X-Amz-Target"] = f"{targets[service]}.{name}"
            yield action, "POST", "/", headers, "{}"
        elif table == "rest":
            http = model["operations"][name]["http"]
            yield action, http["method"], http["requestUri"], {}, "{}"


@pytest.mark.parametrize("node", NODES)
def test_no_aws_operation_accepts_a_token(cluster, token, node):
    client, requests = authzen.Client(cluster, token, node=node), list(aws_requests())
    assert len(requests) > 200
    for action, method, path, headers, body in requests:
        response = client.send(method, path, body.encode(), headers)
        assert "IncompleteSignature" in f"{response.headers} {response.text}", action


def test_gateways_and_agents_reject_a_token(cluster, token):
    header = {"Authorization": f"Bearer {token}"}
    with running_store("moto") as store, running_gateway(cluster, store) as gateway:
        for target in "/", "/?Action=GetCallerIdentity&Version=2011-06-15":
            assert gateway.request(None, "GET", target, header).status in (400, 403)
    with running_agent(cluster, cluster.keys, tcp=True) as agent, agent.channel() as channel:
        for method in "Authorize", "Explain", "PlanResources":
            metadata = [("authorization", header["Authorization"])]
            result = channel.unary_unary(SERVICE + method).future(b"", metadata=metadata)
            assert result.code() == grpc.StatusCode.UNAUTHENTICATED


def test_invalid_tokens_are_rejected(cluster, nodes, token):
    for invalid in "garbage", token[:-8], bearer_token(cluster.client("sts"), audience="shop"):
        for operation, parameters in ACCEPTED.items():
            assert call(nodes["n1"], operation, invalid, parameters) == "INVALID_CLIENT_TOKEN_ID"
    assert token[-40:] not in cluster.log.read_text()


@pytest.mark.parametrize("header", ["Bearer", "Bearer ", "eyJhbGciOiJub25lIn0.e30."])
def test_a_header_without_a_token_names_the_command(nodes, header):
    request = encode_request(AUTHORIZE, ACCEPTED[AUTHORIZE])
    with pytest.raises(grpc.RpcError) as raised:
        nodes["n1"].start_rpc(AUTHORIZE, request, [("authorization", header)])
    assert "tidegate key token" in raised.value.details()


def test_a_token_reveals_as_much_as_over_authzen(cluster, nodes, token):
    for may_authorize in False, True:
        actions = ["records:read", "sts:GetWebIdentityToken"]
        user = create_user(cluster, grant(actions + ["tidegate:Authorize"] * may_authorize, "*"))
        own = bearer_token(cluster.client("sts", keys=user.keys))
        decision = call(nodes["n1"], AUTHORIZE, own, ACCEPTED[AUTHORIZE])["decision"]
        result = authzen.Client(cluster, own).post(authzen.evaluation(user.name)).json()
        assert decision["effect"] == "EFFECT_ALLOW" and result["decision"]
        assert bool(decision.get("statements")) == may_authorize
        assert bool(result["context"].get("statements")) == may_authorize
        assert call(nodes["n1"], WAIT, own) == "ACCESS_DENIED"


@pytest.mark.parametrize(
    ("cause", "reason"),
    [
        ("key", "INVALID_CLIENT_TOKEN_ID"),
        ("quarantine", "QUARANTINED"),
        ("session", "SESSION_REVOKED"),
        ("issuer", "INVALID_CLIENT_TOKEN_ID"),
        ("expiry", "EXPIRED_TOKEN"),
    ],
)
def test_idle_streams_end_with_their_token(cluster, nodes, tmp_path, cause, reason):
    account, root = cluster.create_account(cause)
    write_profile(cluster, root, tmp_path / "root.toml")
    as_root = ["--profile", tmp_path / "root.toml", "--at", "n1"]
    iam, user = cluster.client("iam", keys=root), create_user(cluster, EVERYTHING, root=root)
    iam.enable_outbound_web_identity_federation()
    sts, role = cluster.client("sts", keys=user.keys), f"arn:aws:iam::{account}:role/service"
    if cause == "session":
        trust = trust_policy({"AWS": account}, "sts:AssumeRole")
        iam.create_role(RoleName="service", AssumeRolePolicyDocument=trust)
        iam.put_role_policy(RoleName="service", PolicyName="own", PolicyDocument=policy(EVERYTHING))
        session = sts.assume_role(RoleArn=role, RoleSessionName="one")
        sts = cluster.client_for("sts", session["Credentials"])
    token = bearer_token(sts, seconds=600)

    requests = queue.SimpleQueue()
    decisions = start(nodes["n1"], STREAM, token, iter(requests.get, None))
    # Each request is answered while the stream is still open.
    for _ in range(2):
        requests.put(encode_request(STREAM, ACCEPTED[STREAM]))
        assert to_dict(next(decisions))["decision"]["effect"] == "EFFECT_ALLOW"
    # This follower never connects, so the wait is idle once the nodes have the account.
    scope = {"followers": {"follower_ids": ["absent"]}}
    wait = start(nodes["n1"], WAIT, token, encode_request(WAIT, {"scope": scope}))
    arrivals = set()
    while len(arrivals) < len(cluster.node_names):
        if (event := next(wait)).HasField("arrival"):
            arrivals.add(event.arrival.node)

    if cause == "key":
        iam.update_access_key(UserName=user.name, AccessKeyId=user.keys[0], Status="Inactive")
    elif cause == "quarantine":
        cluster.tidegate(*as_root, "quarantine", "add", user.arn, "--reason", "test")
    elif cause == "session":
        cluster.tidegate(*as_root, "quarantine", "revoke-sessions", role)
    elif cause == "issuer":
        iam.disable_outbound_web_identity_federation()
    else:
        cluster.tidegate("cluster", "set-clock", "--advance", "601s", "--wait=all")
    for stream in decisions, wait:
        with pytest.raises(grpc.RpcError) as raised:
            list(stream)
        assert grpc_error(raised.value).code == reason
    requests.put(None)


def test_the_cli_prints_only_a_token(cluster, nodes, tmp_path):
    _, root = cluster.create_account("fresh")
    write_profile(cluster, root, tmp_path / "root.toml")
    command = ["--profile", tmp_path / "root.toml", "--at", "n5", "key", "token"]
    failed = cluster.tidegate(*command, code=1)
    assert not failed.stdout and "tidegate key token --enable-issuer" in failed.stderr
    for flags in ["--enable-issuer"], ["--enable-issuer"], ["--duration-seconds", "3600"]:
        (token,) = cluster.tidegate(*command, *flags).stdout.splitlines()
        decision = call(nodes["n5"], AUTHORIZE, token, ACCEPTED[AUTHORIZE])["decision"]
        assert decision["effect"] == "EFFECT_ALLOW"
    cluster.tidegate(*command, "--duration-seconds", "0", code=64)


@pytest.mark.parametrize("version", ["v1", "v1alpha"])
def test_reflection_has_health_and_error_details(nodes, version):
    symbols = ["grpc.health.v1.Health", "google.rpc.ErrorInfo", "google.rpc.DebugInfo"]
    symbols.append("tidegate.common.v1.ErrorReason")
    # The messages of the two versions have the same encoding.
    reflect = nodes["n1"].channel.stream_stream(
        f"/grpc.reflection.{version}.ServerReflection/ServerReflectionInfo",
        reflection_pb2.ServerReflectionRequest.SerializeToString,
        reflection_pb2.ServerReflectionResponse.FromString,
    )
    requests = (reflection_pb2.ServerReflectionRequest(file_containing_symbol=s) for s in symbols)
    kinds = [response.WhichOneof("message_response") for response in reflect(requests, timeout=90)]
    assert kinds == ["file_descriptor_response"] * len(symbols)


def grpcurl(cluster, host: str, method: str, metadata=()) -> str:
    require("grpcurl")
    headers = [part for name, value in metadata for part in ("-H", f"{name}: {value}")]
    command = ["grpcurl", "-cacert", cluster.profile["ca"], *headers, host, method]
    result = subprocess.run(command, capture_output=True, text=True, timeout=90)
    return result.stdout + result.stderr


def test_grpcurl_checks_health_and_prints_error_details(cluster, nodes):
    host = nodes["n1"].host
    assert '"SERVING"' in grpcurl(cluster, host, "grpc.health.v1.Health/Check")
    output = grpcurl(cluster, host, SERVICE[1:] + "Authorize")
    assert '"reason": "MISSING_AUTHENTICATION_TOKEN"' in output and "tidegate key token" in output


@pytest.mark.parametrize("node", NODES)
def test_a_wrong_signature_returns_the_canonical_request(cluster, nodes, node):
    session = cluster.client("sts").get_session_token()["Credentials"]
    host, path = nodes[node].host, "/tidegate.sts.v1.StsService/GetCallerIdentity"

    def reject(signer: Signer, signed_name="", value="") -> tuple[str, str]:
        """Returns the message and the details. `signed_name` is one more signed header."""
        metadata = dict(signer.metadata(path, b""))
        if signed_name:
            names = f"SignedHeaders={signed_name};"
            metadata["authorization"] = metadata["authorization"].replace("SignedHeaders=", names)
            metadata[signed_name] = value
        error = nodes[node].channel.unary_unary(path).future(b"", metadata=list(metadata.items()))
        assert grpc_error(error).code == "SIGNATURE_DOES_NOT_MATCH"
        details = dict(error.trailing_metadata())["grpc-status-details-bin"]
        return error.details(), details.decode(errors="replace")

    with_key = Signer(cluster.keys[0], "wrong", host)
    with_session = Signer(session["AccessKeyId"], "wrong", host, token=session["SessionToken"])
    for signer in with_key, with_session:
        message, details = reject(signer, "canary", "echoed-header")
        assert f"POST\n{path}\n\ncanary:echoed-header\nhost:{host}\n" in details
        assert message == "the signature does not match the request"
    assert "x-amz-security-token:<masked>\n" in details
    assert session["SessionToken"][-40:] not in details
    for name, value in ("cookie", "echoed-header"), ("canary", "x" * 3_000):
        assert "DebugInfo" not in reject(with_key, name, value)[1]
    output = grpcurl(cluster, host, path[1:], with_key.metadata(path, b""))
    assert f"host:{host}" in output
    files = [cluster.log, *pathlib.Path(cluster.data).rglob("*")]
    assert not [file for file in files if file.is_file() and b"echoed-header" in file.read_bytes()]
