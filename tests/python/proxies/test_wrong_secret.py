"""At every entry point, a wrong secret gets the same response before and after a quarantine."""

import base64
import dataclasses
import functools
import json
import re
import types

import grpc
import pytest
import requests
from botocore.auth import SigV4QueryAuth
from botocore.awsrequest import AWSRequest

from support.cluster import ACCOUNT, HOME_REGION
from support.gateway import Identity, Server, running_gateway, running_store
from support.grpc import GrpcClient
from support.proxies import REPLICA, create_role, create_user
from support.sign_in import PASSWORD, Browser

EVERYTHING = {"Action": "*", "Resource": "*"}
AUDIENCE = "tidegate-authzen"
JSON = {"Content-Type": "application/x-amz-json-1.1"}
WHOAMI = "/?Action=GetCallerIdentity&Version=2011-06-15"
AWS_REQUESTS = {
    "sts": ("GET", WHOAMI, {}),
    "iam": ("GET", "/?Action=ListUsers&Version=2010-05-08", {}),
    "cloudtrail": ("POST", "/", JSON | {"X-Amz-Target": "CloudTrail_20131101.LookupEvents"}),
    "organizations": ("POST", "/", JSON | {"X-Amz-Target": "AWSOrganizationsV20161128.ListRoots"}),
    "access-analyzer": ("POST", "/policy/validation", {}),
}
GRPC_METHODS = [
    "/tidegate.sts.v1.StsService/GetCallerIdentity",
    "/tidegate.decision.v1.DecisionService/Authorize",
    # Followers and agents.
    "/tidegate.follower.v1.FollowerService/Follow",
]
# A gateway's own errors, and Envoy's, do not give the reason.
REJECTED = re.compile("(?i)quarantined|access denied")
# What differs between any two responses: IDs, times, and the hashes of texts that contain a time.
VARIABLE = re.compile(r"(?i)[0-9a-f-]{16,}|\d{8}(T\d{6}Z)?|<(\w+Bytes|\w+Id|StringToSign)>[^<]*")


@pytest.fixture(scope="module")
def gateway(cluster, iam):
    iam.enable_outbound_web_identity_federation()
    with (
        running_store("moto") as store,
        running_gateway(cluster, store, "--allow-signature-v2") as started,
    ):
        yield started


def describe(response) -> str:
    return f"{response.status} {response.headers['x-tidegate-hint']} {response.body.decode()}"


def node_server(cluster, node: str) -> Server:
    server = Server(cluster.folder)
    server.url, server.ca = cluster.endpoint(node)["aws"], cluster.profile["ca"]
    server.port = int(server.url.rpartition(":")[2])
    return server


def signed(server: Server, service: str, request: tuple, who: Identity) -> str:
    return describe(server.request(who, *request, service=service))


def presign(url: str, who: Identity, headers=None) -> str:
    request = AWSRequest("GET", url + WHOAMI, headers)
    SigV4QueryAuth(who.credentials(), "sts", HOME_REGION, expires=60).add_auth(request)
    return request.url


def presigned_sts(server: Server, who: Identity) -> str:
    return describe(server.request(None, "GET", presign(server.url, who)))


def presigned_s3(gateway, version: str, who: Identity) -> str:
    s3 = gateway.client("s3", who, signature_version=version)
    url = s3.generate_presigned_url("get_object", {"Bucket": "photos", "Key": "a"})
    response = gateway.request(None, "GET", url)
    return re.sub("<SignatureProvided>[^<]*", "", describe(response))


def form(gateway, version: str, who: Identity) -> str:
    s3 = gateway.client("s3", who, signature_version=version)
    post = s3.generate_presigned_post("photos", "a")
    response = requests.post(post["url"], post["fields"], files={"file": b"a"})
    return re.sub("<SignatureProvided>[^<]*", "", response.text)


def kubernetes(server: Server, who: Identity) -> str:
    url = presign("https://sts.invalid", who, {"x-k8s-aws-id": "prod"})
    token = "k8s-aws-v1." + base64.urlsafe_b64encode(url.encode()).decode().rstrip("=")
    review = {"apiVersion": "authentication.k8s.io/v1", "kind": "TokenReview"}
    body = json.dumps(review | {"spec": {"token": token}}).encode()
    return describe(server.request(None, "POST", f"/kubernetes/{ACCOUNT}/prod", {}, body))


def call_grpc(cluster, node: str, path: str, who: Identity) -> str:
    client = GrpcClient(cluster.profile, node)
    signer = client.signer
    signer.access_key_id, signer.secret, signer.token = who.key_id, who.secret, who.token
    with client.channel, pytest.raises(grpc.RpcError) as raised:
        client.channel.unary_unary(path)(b"", metadata=signer.metadata(path, b""), timeout=90)
    return f"{raised.value.code()} {raised.value.details()}"


def signed_entry_points(cluster, gateway) -> dict:
    """Returns functions that send a request as an `Identity`, and describe the response."""
    bind = functools.partial
    nodes = {node: node_server(cluster, node) for node in ("n1", REPLICA)}
    points = {}
    for name, server in (nodes | {"gateway": gateway}).items():
        points[name, "presigned"] = bind(presigned_sts, server)
        for service, request in AWS_REQUESTS.items():
            points[name, service] = bind(signed, server, service, request)
    for node, server in nodes.items():
        points[node, "kubernetes"] = bind(kubernetes, server)
        evaluation = ("POST", "/access/v1/evaluation", {})
        points[node, "authzen"] = bind(signed, server, "tidegate", evaluation)
        for path in GRPC_METHODS:
            points[node, path] = bind(call_grpc, cluster, node, path)
    points["gateway", "s3"] = bind(signed, gateway, "s3", ("GET", "/photos/a"))
    points["gateway", "s3 creation"] = bind(signed, gateway, "s3", ("PUT", "/photos"))
    points["gateway", "sns"] = bind(signed, gateway, "sns", ("GET", "/?Action=ListTopics"))
    for version in ("s3", "s3v4"):
        points["gateway", "url", version] = bind(presigned_s3, gateway, version)
        points["gateway", "form", version] = bind(form, gateway, version)
    return points


def sweep(points: dict, credential) -> dict:
    return {name: VARIABLE.sub("", send(credential)) for name, send in points.items()}


def check(cluster, target: str, points: dict, right, wrong) -> None:
    before = sweep(points, wrong)
    cluster.tidegate("quarantine", "add", target, "--reason", "stolen laptop")
    after = sweep(points, wrong)
    assert {name: after[name] for name in points if after[name] != before[name]} == {}
    # This shows that each request gets as far as the status check.
    told = sweep(points, right)
    assert {name: text for name, text in told.items() if not REJECTED.search(text)} == {}
    assert {name: text for name, text in after.items() if REJECTED.search(text)} == {}


def new_identity(cluster, iam, kind: str) -> Identity:
    """Returns a key or a role's session. `arn` is that of the user."""
    key = create_user(iam, EVERYTHING)
    user = Identity.of(key, key["Arn"])
    if kind == "key":
        return user
    sts = cluster.client("sts", keys=user.keys)
    session = sts.assume_role(RoleArn=create_role(iam, EVERYTHING), RoleSessionName="work")
    return Identity.of(session["Credentials"], user.arn)


@pytest.mark.parametrize("kind", ["key", "session"])
def test_signatures(cluster, iam, gateway, kind):
    who = new_identity(cluster, iam, kind)
    wrong = dataclasses.replace(who, secret="wrong")
    check(cluster, who.arn, signed_entry_points(cluster, gateway), who, wrong)


def field(number: int, *parts: bytes) -> bytes:
    """Encodes a length-delimited protobuf field of less than 16 KiB."""
    value = b"".join(parts)
    return bytes([number << 3 | 2, len(value) & 0x7F | 0x80, len(value) >> 7]) + value


def entries(number: int, **values: str) -> bytes:
    pairs = values.items()
    return b"".join(field(number, field(1, k.encode()), field(2, v.encode())) for k, v in pairs)


def envoy(cluster, token: str) -> str:
    http = field(2, field(2, b"GET"), entries(3, authorization=f"Bearer {token}"), field(4, b"/"))
    resource = f"arn:aws:reports::{ACCOUNT}:report"
    settings = {"audience": AUDIENCE, "action": "reports:Read", "resource": resource}
    route = entries(10, **{f"tidegate_{name}": value for name, value in settings.items()})
    source = field(1, field(1, field(1, field(2, b"192.0.2.1"))))
    with GrpcClient(cluster.profile, "n1").channel as channel:
        call = channel.unary_unary("/envoy.service.auth.v3.Authorization/Check")
        return call(field(1, source, field(4, http), route)).decode(errors="replace")


def authzen(server: Server, token: str) -> str:
    headers = {"authorization": f"Bearer {token}"}
    return describe(server.request(None, "POST", "/access/v1/evaluation", headers))


def test_bearer_tokens(cluster, iam, gateway):
    who = new_identity(cluster, iam, "key")
    sts = cluster.client("sts", keys=who.keys)
    response = sts.get_web_identity_token(Audience=[AUDIENCE], SigningAlgorithm="ES384")
    token = response["WebIdentityToken"]
    points = {
        "envoy": functools.partial(envoy, cluster),
        "authzen": functools.partial(authzen, node_server(cluster, "n1")),
    }
    check(cluster, who.arn, points, token, token[:-8] + "A" * 8)


def browser(cluster) -> Browser:
    url = cluster.endpoint("n1")["console"]
    return Browser(types.SimpleNamespace(profile=cluster.profile, console_url=lambda _: url))


def test_broker(cluster, iam):
    def broker(who: Identity) -> str:
        session = {"sessionId": who.key_id, "sessionKey": who.secret, "sessionToken": who.token}
        fields = {"Action": "getSigninToken", "Session": json.dumps(session)}
        return repr(browser(cluster).send("/federation", fields))

    who = new_identity(cluster, iam, "session")
    check(cluster, who.arn, {"broker": broker}, who, dataclasses.replace(who, secret="wrong"))


def test_password(cluster, iam):
    who = new_identity(cluster, iam, "key")
    iam.create_login_profile(UserName=who.name, Password=PASSWORD)
    assert browser(cluster).can_sign_in(who.name)
    before = repr(browser(cluster).sign_in(who.name, "wrong", "000000"))
    cluster.tidegate("quarantine", "add", who.arn, "--reason", "stolen laptop")
    assert repr(browser(cluster).sign_in(who.name, "wrong", "000000")) == before
    assert not browser(cluster).can_sign_in(who.name)


def test_unknown_and_inactive_keys_keep_their_code(cluster, iam):
    who = new_identity(cluster, iam, "key")
    iam.update_access_key(UserName=who.name, AccessKeyId=who.key_id, Status="Inactive")
    for node in ("n1", REPLICA):
        for key_id in (who.key_id, "AKIA" + "A" * 16):
            wrong = Identity(key_id, "wrong")
            response = node_server(cluster, node).request(wrong, "GET", WHOAMI, service="sts")
            assert response.code == "InvalidClientTokenId"
