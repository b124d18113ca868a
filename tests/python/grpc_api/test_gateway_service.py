"""GatewayService, with signatures made by botocore."""

import base64
import contextlib
import copy
import datetime
import functools
import hashlib
import json
import secrets
import types

import grpc
import pytest
from botocore.auth import HmacV1Auth, S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from google.protobuf import message_factory

from support.callers import (
    Connection,
    encode_request,
    grpc_error,
    grpc_methods,
    policy_document,
    rpc_path,
    to_dict,
)
from support.cluster import ACCOUNT, dev_cluster
from support.escalation import EVERYTHING, Environment, OpenCall, deny
from support.production import ONE_VOTER, production_cluster
from support.wait import wait_until

AUTHORIZE = "GatewayService/AuthorizeSignedRequest"
VERIFY = "GatewayService/VerifySignatures"
MULTIPLEX = "GatewayService/Multiplex"
GATEWAY = {"Action": ["tidegate:AuthorizeSignedRequest", "tidegate:VerifySignatures"]}
CLIENT = {"source_ip": "203.0.113.7", "operation": "GetObject", "secure_transport": True}
HASH = hashlib.sha256(b"").hexdigest()
GET = "s3:GetObject"


class Signature:
    """The signature of a request that `caller` made `age` seconds ago."""

    def __init__(self, caller, service="s3", region="garage", age=0, expires=None):
        key = caller.key
        time = datetime.datetime.now(datetime.UTC) - datetime.timedelta(seconds=age)
        self.auth = S3SigV4Auth(Credentials(key.id, key.secret, key.token), service, region)
        self.request = AWSRequest("GET", "https://gateway.example/bucket/key")
        self.request.context["timestamp"] = time.strftime("%Y%m%dT%H%M%SZ")
        self.text = self.auth.string_to_sign(
            self.request, self.auth.canonical_request(self.request)
        )
        self.credential = {
            "access_key_id": key.id,
            "session_token": key.token or "",
            "region": region,
            "service": service,
            "signed_at": time.strftime("%Y-%m-%dT%H:%M:%SZ"),
        }
        if expires is not None:
            end = time + datetime.timedelta(seconds=expires)
            self.credential["expires_at"] = end.strftime("%Y-%m-%dT%H:%M:%SZ")

    def sign(self, text: str) -> dict:
        signature = bytes.fromhex(self.auth.signature(text, self.request))
        return {"string_to_sign": text, "signature": base64.b64encode(signature).decode()}

    def chunk(self, kind="PAYLOAD", hashes=3) -> dict:
        lines = [f"AWS4-HMAC-SHA256-{kind}", *self.text.split("\n")[1:3], *[HASH] * hashes]
        return self.sign("\n".join(lines))

    def fields(self) -> dict:
        return {"credential": copy.copy(self.credential), "signed": self.sign(self.text)}


def reason(error: dict) -> str:
    return error["reason"].removeprefix("ERROR_REASON_")


def outcome(gateway, client, action=None, resource="*", **keys) -> str:
    """Returns the effect or error. `client` is a caller, request fields, or `None` if anonymous."""
    if not isinstance(client, dict):
        client = Signature(client).fields() if client else {"anonymous": True}
    context = [{"key": key, "values": [value]} for key, value in keys.items()]
    permissions = [{"action": action, "resource": resource, "context": context}] if action else []
    request = {**client, "permissions": permissions, "client_request": CLIENT}
    response = gateway.call(AUTHORIZE, request)
    if rejection := (response.body or {}).get("rejection"):
        assert "decisions" not in response.body and "signer" not in response.body
        return reason(rejection)
    if not response.ok or not action:
        return response.code
    return response.body["decisions"][0]["effect"].removeprefix("EFFECT_")


def verify(gateway, signature, *signed) -> str:
    body = gateway.call_ok(VERIFY, credential=signature.credential, signed=list(signed))
    return "ok" if body.get("valid") else reason(body["rejection"])


@pytest.fixture(scope="module")
def world(tidegate):
    """A gateway, and users who are allowed everything in two member accounts."""
    settings = '\n[[audit.decisions]]\nresource = "arn:aws:s3:::audited/*"\n'
    with dev_cluster(tidegate, start=False) as cluster:
        # Without a sealing key, read replicas can decrypt secrets too.
        key = cluster.folder / "sealing.key"
        key.write_text(secrets.token_hex(32))
        for voter in cluster.data.glob("n[123].toml"):
            voter.write_text(f'sealing_key = "{key}"\n{voter.read_text()}')
        cluster.start(settings, args=["--in-memory"])
        env = Environment(Connection(cluster), "grpc")
        (root, account), (other_root, other_account) = env.member_account(), env.member_account()

        def register(arn: str, *statements: dict) -> dict:
            adopted = env.root.call_ok("ResourceService/AdoptResource", arn=arn, account_id=account)
            claim = {"arn": arn, "account_id": account, "claim_id": adopted["resource"]["claim_id"]}
            if arn.startswith("arn:aws:s3:"):
                block(claim)
            if statements:
                policy = policy_document(*({"Resource": f"{arn}/*"} | s for s in statements))
                env.root.call_ok("ResourceService/PutResourcePolicy", **claim, policy=policy)
            return claim

        def block(claim: dict, **settings) -> None:
            method = "ResourceService/PutPublicAccessBlock"
            env.root.call_ok(method, **claim, public_access_block=settings)

        register("arn:aws:s3:::private")
        yield types.SimpleNamespace(
            env=env,
            gateway=env.user(GATEWAY),
            root=root,
            account=account,
            ada=env.member_user(root, EVERYTHING),
            other_root=other_root,
            other_account=other_account,
            eve=env.member_user(other_root, EVERYTHING),
            register=register,
            block=block,
        )


def test_only_a_permitted_operator_is_a_gateway(world):
    signature = Signature(world.ada)
    for caller in (world.eve, world.other_root, world.env.user({"Action": "s3:*"})):
        assert caller.call(AUTHORIZE, signature.fields()).code == "ACCESS_DENIED"
        request = {"credential": signature.credential, "signed": [signature.chunk()]}
        assert caller.call(VERIFY, request).code == "ACCESS_DENIED"
    signer = world.gateway.call_ok(AUTHORIZE, **signature.fields())["signer"]
    assert (signer["arn"], signer["account_id"]) == (world.ada.arn, world.account)
    for request in ({}, {"anonymous": True, **signature.fields()}):
        assert world.gateway.call(AUTHORIZE, request).code == "VALIDATION_ERROR"


def test_time_and_scope(world):
    cases = [
        ({"age": 600}, "ok"),
        ({"age": 1200}, "REQUEST_TIME_TOO_SKEWED"),
        ({"age": -1200}, "REQUEST_TIME_TOO_SKEWED"),
        ({"age": -1200, "expires": 3600}, "REQUEST_TIME_TOO_SKEWED"),
        ({"age": 500_000, "expires": 604_800}, "ok"),
        ({"age": 120, "expires": 60}, "ACCESS_DENIED"),
        ({"expires": 604_801}, "INCOMPLETE_SIGNATURE"),
        ({"region": "a/b"}, "INCOMPLETE_SIGNATURE"),
    ]
    for service in (
        "iam",
        "STS",
        "cloudtrail",
        "access-analyzer",
        "organizations",
        "tidegate",
        "signin",
    ):
        cases.append(({"service": service}, "SIGNATURE_DOES_NOT_MATCH"))
    for options, expected in cases:
        fields = Signature(world.ada, **options).fields()
        assert outcome(world.gateway, fields) == expected, options


def test_signature_is_bound_to_the_credential(world):
    signature = Signature(world.ada)
    forgeries = [
        Signature(world.eve).fields()["signed"],
        Signature(world.ada, age=1200).fields()["signed"],
        signature.chunk(),
        signature.sign(signature.text.replace("/garage/", "/other/")),
        signature.sign(signature.text + "\n"),
        {"string_to_sign": signature.text},
    ]
    for signed in forgeries:
        fields = signature.fields() | {"signed": signed}
        assert outcome(world.gateway, fields) == "SIGNATURE_DOES_NOT_MATCH", signed


def signed_as(caller, kind: str, seconds=600) -> dict:
    """Returns the fields for a signature of this kind, whose text expires in `seconds`."""
    signature = Signature(caller, expires=3600)
    end = datetime.datetime.now(datetime.UTC) + datetime.timedelta(seconds=seconds)
    policy = {"expiration": end.strftime("%Y-%m-%dT%H:%M:%SZ"), "conditions": []}
    text = {
        "UNSPECIFIED": signature.text,
        "URL_V2": f"PUT\n\n\n{int(end.timestamp())}\n/private/a",
    }.get(kind, base64.b64encode(json.dumps(policy).encode()).decode())
    signed = signature.sign(text)
    if kind.endswith("V2"):
        signed["signature"] = HmacV1Auth(signature.auth.credentials).sign_string(text)
    credential = signature.credential | {"kind": f"SIGNATURE_KIND_{kind}"}
    return {"credential": credential, "signed": signed}


@pytest.mark.parametrize("node", ["n1", "n5"], ids=["voter", "read-replica"])
def test_a_signature_is_valid_only_as_its_own_kind(world, node):
    gateway = world.env.connection.at(node).caller(world.gateway.key)
    kinds, put = ("UNSPECIFIED", "FORM", "URL_V2", "FORM_V2"), "s3:PutObject"
    arn = "arn:aws:s3:::private/a"
    wait_until(lambda: outcome(gateway, world.ada, put, arn) == "ALLOW", "the user to propagate")
    for kind in kinds:
        fields = signed_as(world.ada, kind)
        for claimed in kinds:
            fields["credential"]["kind"] = f"SIGNATURE_KIND_{claimed}"
            expected = "ALLOW" if claimed == kind else "SIGNATURE_DOES_NOT_MATCH"
            assert outcome(gateway, fields, put, arn) == expected, (kind, claimed)
            chunks = gateway.call_ok(VERIFY, **fields | {"signed": [fields["signed"]]})
            assert not chunks.get("valid")
    for kind in kinds[1:]:
        fields = signed_as(world.ada, kind)
        assert outcome(gateway, fields, "sqs:SendMessage") == "INCOMPLETE_SIGNATURE"
        expected = "ALLOW" if kind == "URL_V2" else "INCOMPLETE_SIGNATURE"
        assert outcome(gateway, fields, GET, arn) == expected
        # The signed time counts, but an upload in progress can still be checked.
        expired = signed_as(world.ada, kind, -60)
        assert outcome(gateway, expired, put, arn) == "ACCESS_DENIED"
        assert outcome(gateway, expired) == outcome(gateway, fields)
    for kind in kinds[2:]:
        distant = signed_as(world.ada, kind, 8 * 86_400)
        assert outcome(gateway, distant, put, arn) != "ALLOW"


@pytest.mark.parametrize("node", ["n1", "n5"], ids=["voter", "read-replica"])
def test_uploads_sessions_and_quarantine(world, node):
    env = world.env
    user = env.user(EVERYTHING)
    policy = policy_document({"Action": "sqs:SendMessage"})
    guest = env.session(user.call_ok("sts GetFederationToken", Name="guest", Policy=policy))
    connection = env.connection.at(node)
    gateway = connection.caller(world.gateway.key)
    queue = f"arn:aws:sqs:garage:{env.account}:jobs"
    assert outcome(gateway, user, "sqs:DeleteQueue", queue) == "ALLOW"
    assert outcome(gateway, guest, "sqs:SendMessage", queue) == "ALLOW"
    assert outcome(gateway, guest, "sqs:DeleteQueue", queue) == "IMPLICIT_DENY"
    for client, is_local in ((user, node == "n1"), (guest, True)):
        metadata = gateway.call_ok(AUTHORIZE, **Signature(client).fields())["consistency_metadata"]
        assert (metadata["node"] == node) == is_local
    forged = Signature(user).fields() | {"signed": Signature(guest).fields()["signed"]}
    assert outcome(gateway, forged) == "SIGNATURE_DOES_NOT_MATCH"

    upload = Signature(user, age=5 * 3600)
    assert verify(gateway, upload, upload.chunk(), upload.chunk("TRAILER", 2)) == "ok"
    for bad in (upload.sign(upload.text), Signature(world.eve).chunk()):
        assert verify(gateway, upload, upload.chunk(), bad) == "SIGNATURE_DOES_NOT_MATCH"

    env.quarantine(user.arn)
    wait_until(lambda: outcome(gateway, user) == "QUARANTINED", "the quarantine")
    assert outcome(gateway, guest) == "QUARANTINED"
    assert verify(gateway, upload, upload.chunk()) == "QUARANTINED"


def test_buckets_belong_to_their_owner(world):
    gateway, ada, eve = world.gateway, world.ada, world.eve
    assert outcome(gateway, ada, GET, "arn:aws:s3:::private/a") == "ALLOW"
    for client in (eve, world.other_root, None):
        claim = {"s3:ResourceAccount": world.other_account}
        assert outcome(gateway, client, GET, "arn:aws:s3:::private/a", **claim) == "IMPLICIT_DENY"
    pending = {"arn": "arn:aws:s3:::pending", "account_id": world.account}
    world.env.root.call_ok("ResourceService/ClaimResource", **pending)
    for bucket in ("arn:aws:s3:::pending", "arn:aws:s3:::unknown"):
        assert outcome(gateway, ada, GET, f"{bucket}/a") == "NO_SUCH_ENTITY"
        assert outcome(gateway, ada, "s3:CreateBucket", bucket) == "ALLOW"
        assert outcome(gateway, None, "s3:CreateBucket", bucket) == "IMPLICIT_DENY"


def test_resource_policies(world):
    gateway, ada, eve = world.gateway, world.ada, world.eve
    nobody, bucket = world.env.member_user(world.other_root), "arn:aws:s3:::shared"
    claim = world.register(
        bucket,
        {"Principal": "*", "Action": GET},
        {"Principal": "*", "Effect": "Deny", "Action": "s3:*", "Resource": bucket},
    )
    clients = (ada, eve, nobody, None)
    effects = [outcome(gateway, client, GET, f"{bucket}/a") for client in clients]
    assert effects == ["ALLOW", "ALLOW", "IMPLICIT_DENY", "ALLOW"]
    world.block(claim, restrict_public_buckets=True)
    effects = [outcome(gateway, client, GET, f"{bucket}/a") for client in clients]
    assert effects == ["ALLOW", *["IMPLICIT_DENY"] * 3]

    assert outcome(gateway, world.root, "s3:PutBucketPolicy", bucket) == "ALLOW"
    assert outcome(gateway, world.root, "s3:ListBucket", bucket) == "EXPLICIT_DENY"
    assert outcome(gateway, ada, "s3:PutBucketPolicy", bucket) == "EXPLICIT_DENY"
    assert not world.env.is_authorized(ada, "", "s3:ListBucket", bucket)

    key = f"arn:aws:kms:garage:{world.account}:key/1"
    world.register(key, {"Principal": {"AWS": ada.arn}, "Action": "kms:Encrypt", "Resource": "*"})
    assert outcome(gateway, ada, "kms:Encrypt", key) == "ALLOW"
    assert outcome(gateway, ada, "kms:Decrypt", key) == "IMPLICIT_DENY"
    queue = f"arn:aws:sqs:garage:{world.account}:jobs"
    assert outcome(gateway, eve, "sqs:SendMessage", queue) == "IMPLICIT_DENY"


def test_actions_and_condition_keys(world):
    gateway, ada, target = world.gateway, world.ada, "arn:aws:s3:::private/a"
    for action in ("iam:CreateUser", "STS:AssumeRole", "tidegate:CreateAccount"):
        assert outcome(gateway, ada, action) == "VALIDATION_ERROR"
    role = f"arn:aws:iam::{world.account}:role/app"
    assert outcome(gateway, ada, "iam:PassRole", role) == "ALLOW"
    assert outcome(gateway, world.eve, "iam:PassRole", role) == "IMPLICIT_DENY"
    for key in ("aws:PrincipalTag/team", "aws:ResourceAccount", "aws:username", "saml:sub"):
        assert outcome(gateway, ada, GET, target, **{key: "1"}) == "VALIDATION_ERROR", key
    keys = {
        "aws:RequestedRegion": "garage",
        "aws:ResourceAccount": world.account,
        "s3:ResourceAccount": world.account,
        "s3:prefix": "home/",
    }
    condition = {"StringEquals": keys, "IpAddress": {"aws:SourceIp": "203.0.113.0/24"}}
    user = world.env.member_user(
        world.root, {"Action": GET, "Condition": condition}, deny("aws:ResourceTag/Vital", "yes")
    )
    prefix = {"s3:prefix": "home/"}
    assert outcome(gateway, user, GET, target, **prefix) == "ALLOW"
    assert outcome(gateway, user, GET, target) == "IMPLICIT_DENY"
    tagged = prefix | {"aws:ResourceTag/Vital": "yes"}
    assert outcome(gateway, user, GET, target, **tagged) == "EXPLICIT_DENY"


def test_a_decision_names_the_unknown_keys_that_it_depends_on(world):
    user = world.env.member_user(world.root, EVERYTHING, deny("aws:ResourceTag/Vital", "yes"))
    get = {"action": GET, "resource": "arn:aws:s3:::private/a"}
    permissions = [get | {"unknown_keys": [key]} for key in ("s3:prefix", "aws:ResourceTag/*")]
    request = Signature(user).fields() | {"client_request": CLIENT}
    body = world.gateway.call_ok(AUTHORIZE, **request, permissions=permissions)
    assert [d["effect"] for d in body["decisions"]] == ["EFFECT_ALLOW", "EFFECT_EXPLICIT_DENY"]
    assert body["missing_keys"] == [{"permission": 1, "keys": ["aws:resourcetag/vital"]}]


def test_largest_request_is_decided_in_the_queue(world):
    permission = {"action": GET, "resource": "arn:aws:s3:::private/a"}
    request = Signature(world.ada).fields() | {"client_request": CLIENT}
    body = world.gateway.call_ok(AUTHORIZE, **request, permissions=[permission] * 2048)
    assert [decision["effect"] for decision in body["decisions"]] == ["EFFECT_ALLOW"] * 2048
    response = world.gateway.call(AUTHORIZE, request | {"permissions": [permission] * 2049})
    assert response.code == "TOO_LARGE"


def test_decisions_are_recorded_for_the_signer_and_the_owner(world):
    statement = {"Sid": "OwnersOwn", "Principal": {"AWS": world.other_account}, "Action": GET}
    world.register("arn:aws:s3:::audited", statement)
    resource = "arn:aws:s3:::audited/a"
    requests = [(world.eve, GET), (world.eve, "s3:PutObject"), (None, "s3:DeleteObject")]
    effects = [outcome(world.gateway, *request, resource) for request in requests]
    assert effects == ["ALLOW", "IMPLICIT_DENY", "IMPLICIT_DENY"]

    def recorded(account: str, *actions: str) -> str:
        """Returns the account's records for `resource`, once there is one for each action."""
        args = ["audit", "search", "--decisions", "--account", account, "-o", "json"]
        output = world.env.cluster.tidegate(*args, code=None).stdout
        # Other tests record decisions on other resources in the same accounts.
        records = [
            record
            for record in (json.loads(output)["Records"] if output else [])
            if (record.get("requestParameters") or {}).get("resource") == resource
        ]
        found = {record["requestParameters"]["action"] for record in records}
        return json.dumps(records) if found == set(actions) else ""

    actions = [action for _, action in requests]
    signers = wait_until(
        lambda: recorded(world.other_account, *actions[:2]), "the signer's records"
    )
    for part in (world.eve.arn, CLIENT["source_ip"], "/Own, statement 1"):
        assert part in signers
    assert "OwnersOwn" not in signers
    owners = wait_until(lambda: recorded(world.account, *actions), "the owner's records")
    assert "anonymous" in owners and world.eve.arn not in owners


def test_s3_actions_need_a_registered_bucket(world):
    gateway, eve, own = world.gateway, world.eve, world.other_account
    cases = {
        "*": "VALIDATION_ERROR",
        "arn:aws:S3:::private/a": "VALIDATION_ERROR",
        f"arn:aws:sqs:garage:{own}:private": "VALIDATION_ERROR",
        "arn:aws:s3:::PRIVATE/a": "NO_SUCH_ENTITY",
        "arn:aws-cn:s3:::private/a": "NO_SUCH_ENTITY",
        "arn:aws:s3:garage::private/a": "NO_SUCH_ENTITY",
        f"arn:aws:s3::{own}:private/a": "NO_SUCH_ENTITY",
        f"arn:aws:s3:garage:{own}:accesspoint/private/object/a": "NO_SUCH_ENTITY",
    }
    for resource, expected in cases.items():
        assert outcome(gateway, eve, GET, resource) == expected, resource
        assert outcome(gateway, eve, "s3:CreateBucket", resource) == "VALIDATION_ERROR", resource
    assert outcome(gateway, eve, "s3:ListAllMyBuckets") == "ALLOW"
    assert outcome(gateway, None, "s3:ListAllMyBuckets") == "IMPLICIT_DENY"


def test_options_of_a_new_bucket(world):
    new, versioning = "arn:aws:s3:::new", "s3:PutBucketVersioning"
    needed = [("s3:CreateBucket", new), (versioning, new)]
    unrelated = [("s3:ListBucket", new), (versioning, "arn:aws:s3:::private")]
    permissions = [{"action": action, "resource": arn} for action, arn in needed + unrelated]
    request = Signature(world.eve).fields() | {"client_request": CLIENT, "permissions": permissions}
    body = world.gateway.call(AUTHORIZE, request).body
    allowed = [decision.get("effect") == "EFFECT_ALLOW" for decision in body["decisions"]]
    assert allowed == [True, True, False, False]
    assert outcome(world.gateway, world.eve, versioning, new) == "NO_SUCH_ENTITY"


def test_resource_policy_applies_only_to_its_service(world):
    world.register("arn:aws:s3:::open", {"Principal": "*", "Action": "*"})
    for action, expected in ((GET, "ALLOW"), ("sqs:SendMessage", "IMPLICIT_DENY")):
        assert outcome(world.gateway, None, action, "arn:aws:s3:::open/a") == expected


def test_boundaries_and_revocations(world):
    env, gateway = world.env, world.gateway
    user, queue = env.user(EVERYTHING), f"arn:aws:sqs:garage:{env.account}:jobs"
    role = env.arn(f"role/ops/{env.role('App', trusted='root')}")
    session = env.session(user.call_ok("sts AssumeRole", RoleArn=role, RoleSessionName="work"))

    def decide(client, action="sqs:GetQueueUrl") -> str:
        fields = Signature(client).fields() | {"consistency": {"strong": True}}
        return outcome(gateway, fields, action, queue)

    boundary = "arn:aws:iam::aws:policy/ReadOnlyAccess"
    env.as_root("PutUserPermissionsBoundary", UserName=user.name, PermissionsBoundary=boundary)
    assert (decide(user), decide(user, "sqs:DeleteQueue")) == ("ALLOW", "IMPLICIT_DENY")
    env.as_root("UpdateAccessKey", UserName=user.name, AccessKeyId=user.key.id, Status="Inactive")
    assert decide(user) == "INVALID_CLIENT_TOKEN_ID"

    assert outcome(gateway, session) == "ok"
    env.root.call_ok("QuarantineService/RevokeSessionsBefore", role_arn=role)
    wait_until(lambda: outcome(gateway, session) == "SESSION_REVOKED", "the revocation")


def test_a_decision_for_a_role_needs_its_accounts_request_to_the_service(world):
    service = "lambda.amazonaws.com"
    trust = {"Effect": "Allow", "Principal": {"Service": service}, "Action": "sts:AssumeRole"}
    role = world.root.call_ok(
        "iam CreateRole",
        RoleName="worker",
        AssumeRolePolicyDocument=json.dumps({"Statement": trust}),
    )["Role"]["Arn"]

    def decide(signature, account=world.account, action="sts:AssumeRole") -> str:
        actor = {"service": service, "source_account": account, "role": role, "session_name": "f"}
        permissions = [{"action": action, "resource": role, "actor": actor}]
        response = world.gateway.call(AUTHORIZE, signature.fields() | {"permissions": permissions})
        if rejection := (response.body or {}).get("rejection"):
            return reason(rejection)
        if not response.ok:
            return response.code
        return response.body["decisions"][0]["effect"].removeprefix("EFFECT_")

    own, foreign = Signature(world.ada, "lambda"), Signature(world.other_root, "lambda")
    wait_until(lambda: decide(own) == "ALLOW", "the role")
    assert decide(own, action="iam:GetRole") == "VALIDATION_ERROR"
    assert decide(Signature(world.ada)) == "INCOMPLETE_SIGNATURE"
    assert decide(foreign) == "ACCESS_DENIED"
    assert decide(foreign, world.other_account) == "IMPLICIT_DENY"


def test_an_unsigned_decision_for_a_role_needs_development_mode(tidegate, world):
    def decide(gateway, role: str):
        actor = {"service": "lambda.amazonaws.com", "source_account": ACCOUNT, "role": role}
        permission = {"action": GET, "resource": "arn:aws:s3:::private/a", "actor": actor}
        return gateway.call(AUTHORIZE, {"anonymous": True, "permissions": [permission]})

    role = f"arn:aws:iam::{ACCOUNT}:role/worker"
    assert "does not exist" in decide(world.gateway, role).body["decisions"][0]["message"]
    with production_cluster(tidegate, ONE_VOTER) as cluster:
        response = decide(Connection(cluster).operator, role)
        assert response.code == "ACCESS_DENIED" and "signed request" in response.message


def open_stream(gateway):
    return contextlib.closing(OpenCall(gateway, MULTIPLEX))


def streamed(client, **fields) -> dict:
    """Returns the stream message that authenticates `client`."""
    request = Signature(client).fields() if client else {"anonymous": True}
    payload = base64.b64encode(encode_request(AUTHORIZE, request)).decode()
    return {"method": rpc_path(AUTHORIZE), "payload": payload, **fields}


def streamed_signer(response) -> str:
    decode = message_factory.GetMessageClass(grpc_methods()[AUTHORIZE].output_type).FromString
    return decode(base64.b64decode(response.body["payload"])).signer.arn


@pytest.mark.parametrize("change", ["deactivate", "delete", "quarantine", "policy"])
def test_revoking_a_gateway_ends_its_streams(world, change):
    env, gateway = world.env, world.env.user(GATEWAY)
    key = {"UserName": gateway.name, "AccessKeyId": gateway.key.id}
    with open_stream(gateway) as busy, open_stream(gateway) as idle:
        for stream in (busy, idle):
            assert streamed_signer(stream.send(streamed(world.ada))) == world.ada.arn
        if change == "deactivate":
            env.as_root("UpdateAccessKey", **key, Status="Inactive")
        elif change == "delete":
            env.as_root("DeleteAccessKey", **key)
        elif change == "quarantine":
            env.cluster.tidegate("quarantine", "add", gateway.arn, "--reason", "test")
        else:
            env.set_policy(gateway, {"Action": "tidegate:VerifySignatures"})
        env.connection.sync()
        codes = {"quarantine": "QUARANTINED", "policy": "ACCESS_DENIED"}
        expected = codes.get(change, "INVALID_CLIENT_TOKEN_ID")
        assert busy.send(streamed(world.ada)).code == expected
        with pytest.raises(grpc.RpcError) as ended:
            next(idle.responses)
        assert grpc_error(ended.value).code == expected


def test_a_bad_message_fails_only_itself(world):
    cases = [
        ({"payload": "/w=="}, "VALIDATION_ERROR"),
        ({"method": rpc_path("AccountService/ListAccounts")}, "VALIDATION_ERROR"),
        ({"method": rpc_path(VERIFY), "payload": ""}, "ACCESS_DENIED"),
        ({"tokens": "forged"}, "INVALID_TOKEN"),
    ]
    with open_stream(world.env.user({"Action": "tidegate:AuthorizeSignedRequest"})) as stream:
        for fields, expected in cases * 2:
            assert reason(stream.send(streamed(world.ada, **fields)).body["error"]) == expected
        assert streamed_signer(stream.send(streamed(world.ada))) == world.ada.arn


def test_a_waiting_message_delays_no_other(world):
    user, replica = world.env.user(), world.env.connection.at("n5")
    with open_stream(replica.caller(world.gateway.key)) as stream:
        assert stream.send(streamed(user)).body == {"must_forward": True}
        replica.operator.call_ok("ClusterService/FreezePropagation")
        try:
            token = world.env.root.call("iam CreateUser", {"UserName": "held"}).token
            slow = streamed(None, correlation_id=1, tokens=token)
            stream.messages.put(encode_request(MULTIPLEX, slow))
            fast = stream.send(streamed(None, correlation_id=2)).body
            assert fast["correlation_id"] == "2" and "payload" in fast
            late = stream.send(slow | {"correlation_id": 3, "timeout_millis": 50}).body
            assert late["correlation_id"] == "3" and late["error"]["retryable"]
        finally:
            replica.operator.call_ok("ClusterService/ThawPropagation")
        last = to_dict(next(stream.responses))
        assert last["correlation_id"] == "1" and "payload" in last


def test_a_stream_ends_when_its_signature_expires(world):
    gateway = world.env.user(GATEWAY)
    signed_at = datetime.datetime.now(datetime.UTC) - datetime.timedelta(seconds=292)
    gateway.signer.metadata = functools.partial(gateway.signer.metadata, now=signed_at)
    with open_stream(gateway) as stream:
        assert streamed_signer(stream.send(streamed(world.ada))) == world.ada.arn
        assert list(stream.responses) == []
