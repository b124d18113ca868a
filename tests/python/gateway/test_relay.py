"""IAM, STS and the other APIs of nodes at the gateway's address."""

import base64
import contextlib
import hashlib
import http.client
import json
import secrets
import ssl
import urllib.parse

import pytest
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest

from support.aws import assert_error
from support.cluster import dev_cluster
from support.gateway import Identity, Response, Tenant, policy, running_gateway, unique
from support.identity_providers import SamlProvider, federated_trust
from support.tools import free_port
from support.wait import wait_until

FORM = {"Content-Type": "application/x-www-form-urlencoded"}
WHOAMI = b"Action=GetCallerIdentity&Version=2011-06-15"
LIST_USERS = b"Action=ListUsers&Version=2010-05-08"
REMOTE = "127.0.0.77"


def send(connection, headers: dict, body: bytes, target="/") -> Response:
    with contextlib.closing(connection):
        connection.request("POST", target, body, headers)
        response = connection.getresponse()
        return Response(response.status, response.headers, response.read())


def call_iam(gateway, who: Identity, body: bytes, source="127.0.0.1", **headers) -> Response:
    connection = gateway.connect()
    connection.source_address = (source, 0)
    signed = gateway.sign(who, "POST", "/", FORM, body, "iam")
    return send(connection, signed | headers, body)


def create_group() -> bytes:
    return f"Action=CreateGroup&Version=2010-05-08&GroupName={unique('group')}".encode()


def test_new_credentials_work_on_the_next_request(gateway, tenant):
    iam = gateway.client("iam", tenant.root)
    bucket, role = gateway.create_bucket(tenant.root), tenant.role({"Action": "s3:ListBucket"})
    iam.create_user(UserName="ada")
    allow = policy({"Action": "sts:AssumeRole"})
    iam.put_user_policy(UserName="ada", PolicyName="Own", PolicyDocument=allow)
    ada = Identity.of(iam.create_access_key(UserName="ada")["AccessKey"])
    response = gateway.client("sts", ada).assume_role(RoleArn=role, RoleSessionName="work")
    session = Identity.of(response["Credentials"])
    assert gateway.request(session, "GET", f"/{bucket}").status == 200
    assert gateway.request(ada, "GET", f"/{bucket}").status == 403
    assert call_iam(gateway, ada, LIST_USERS).code == "AccessDenied"
    forged = Identity(ada.key_id, "wrong")
    assert call_iam(gateway, forged, LIST_USERS).code == "SignatureDoesNotMatch"

    record = gateway.record(response["ResponseMetadata"]["RequestId"])
    assert (record["service"], record["operation"]) == ("sts", "AssumeRole")
    logs = gateway.access_log.read_text() + gateway.log.read_text()
    assert not any(secret in logs for secret in (ada.secret, session.secret, session.token))


def test_every_service_and_request_form(gateway, shared_tenant):
    root = shared_tenant.root
    analyzer = gateway.client("accessanalyzer", root)
    document = policy({"Action": "s3:GetObjekt"})
    assert analyzer.validate_policy(policyDocument=document, policyType="IDENTITY_POLICY")[
        "findings"
    ]
    assert "Events" in gateway.client("cloudtrail", root).lookup_events()
    organizations = gateway.client("organizations", root)
    with pytest.raises(organizations.exceptions.AWSOrganizationsNotInUseException) as error:
        organizations.describe_organization()
    assert "x-tidegate-event-id" in error.value.response["ResponseMetadata"]["HTTPHeaders"]
    for prefix in ("/strong", "/read-your-writes/", "/eventual"):
        assert gateway.request(root, "POST", prefix, FORM, LIST_USERS, "iam").status == 200
    # No node is in this region.
    sts = gateway.client("sts", root, region="sa-east-1")
    url = sts.generate_presigned_url("get_caller_identity", HttpMethod="GET")
    assert root.arn.encode() in gateway.request(None, "GET", url).body
    assert gateway.client("sts", root, region="xx-future-1").get_caller_identity()


def test_unsigned_sts_requests(gateway, tenant):
    provider = SamlProvider()
    created = tenant.iam.create_saml_provider(Name="corp", SAMLMetadataDocument=provider.metadata)
    arn = created["SAMLProviderArn"]
    from_remote = {"IpAddress": {"aws:SourceIp": f"{REMOTE}/32"}}
    trust = federated_trust(arn, "sts:AssumeRoleWithSAML", from_remote)
    role = tenant.iam.create_role(RoleName="staff", AssumeRolePolicyDocument=trust)["Role"]["Arn"]

    def assume(source: str) -> Response:
        assertion = provider.response({"Role": f"{role},{arn}", "RoleSessionName": "ada"})
        fields = {"Action": "AssumeRoleWithSAML", "Version": "2011-06-15", "RoleArn": role}
        fields |= {"PrincipalArn": arn, "SAMLAssertion": base64.b64encode(assertion)}
        connection = gateway.connect()
        connection.source_address = (source, 0)
        return send(connection, FORM, urllib.parse.urlencode(fields).encode(), "/strong")

    assert assume("127.0.0.1").code == "AccessDenied"
    assert b"<SecretAccessKey>" in assume(REMOTE).body
    sts = gateway.client("sts", tenant.root)
    parameters = {"RoleArn": role, "RoleSessionName": "ada", "WebIdentityToken": "a.b.c"}
    assert_error("InvalidIdentityToken", 400, sts.assume_role_with_web_identity, **parameters)
    assert gateway.request(None, "POST", "/", FORM, WHOAMI).code == "MissingAuthenticationToken"


def test_nothing_else_is_relayed(gateway, shared_tenant):
    root = shared_tenant.root
    keys = f"/oidc/{shared_tenant.id}/.well-known/jwks.json"
    for who, service, method, target in (
        (None, "", "GET", "/signin"),
        (None, "", "GET", keys),
        (None, "", "POST", "/strong?delete"),
        (None, "", "GET", "/photos/a?Action=AssumeRoleWithSAML"),
        (root, "iam", "GET", keys),
        (root, "iam", "DELETE", "/"),
        (root, "signin", "POST", "/"),
        (root, "tidegate", "POST", "/tidegate.iam.v1.IamService/ListUsers"),
        (root, "s3", "POST", "/"),
    ):
        response = gateway.request(who, method, target, FORM, b"", service)
        assert response.status >= 400 and "x-tidegate-node" not in response.headers, target
    response = gateway.request(root, "GET", keys, service="access-analyzer")
    assert response.status >= 400 and b"not_found" not in response.body

    connection = gateway.connect()
    too_large = gateway.sign(root, "POST", "/", FORM, b"", "iam") | {"Content-Length": "1048577"}
    assert send(connection, too_large, b"").status in (400, 413)


def test_policies_and_the_audit_log_see_the_client(gateway, gateways, tenant):
    internal = {"IpAddress": {"aws:SourceIp": "127.0.0.1/32"}}
    user = tenant.user({"Action": "iam:*", "Condition": internal})
    assert call_iam(gateway, user, create_group()).status == 200
    claim = {"X-Forwarded-For": "127.0.0.1", "Forwarded": "for=127.0.0.1"}
    denied = call_iam(gateway, user, create_group(), REMOTE, **claim)
    assert denied.code == "AccessDenied"
    for header in ("x-tidegate-relay", "x-tidegate-relayed"):
        assert call_iam(gateway, user, LIST_USERS, REMOTE, **{header: "127.0.0.1"}).status == 400

    def audited():
        by_event = [{"AttributeKey": "EventName", "AttributeValue": "CreateGroup"}]
        trail = gateway.client("cloudtrail", tenant.root)
        events = trail.lookup_events(LookupAttributes=by_event)["Events"]
        records = (json.loads(event["CloudTrailEvent"]) for event in events)
        request_id = denied.headers["x-amzn-requestid"]
        return next((record for record in records if record["requestID"] == request_id), None)

    assert wait_until(audited, "the audit record")["sourceIPAddress"] == REMOTE

    secure = {"Bool": {"aws:SecureTransport": "true"}}
    user = tenant.user({"Action": "iam:*", "Condition": secure})
    assert call_iam(gateway, user, create_group()).code == "AccessDenied"
    assert call_iam(gateways("moto", tls=True), user, create_group()).status == 200


def relay_header(signer: Identity, address: str, authorization: str, body: bytes) -> str:
    """Signs the header for `POST /` over TLS, as a gateway does."""
    body_hash = hashlib.sha256(body).hexdigest()
    payload = "\n".join([address, "TLS", body_hash, "POST", "/", "", authorization])
    headers = {"x-amz-content-sha256": hashlib.sha256(payload.encode()).hexdigest()}
    request = AWSRequest("POST", "https://relay/tidegate.Relay", headers)
    SigV4Auth(signer.credentials(), "tidegate", "us-east-1").add_auth(request)
    signature = [request.headers["X-Amz-Date"], "", request.headers["Authorization"]]
    return "|".join([address, "TLS", body_hash, *signature])


def test_a_node_accepts_the_header_only_from_a_permitted_operator(gateway, tenant):
    cluster = gateway.cluster
    internal = {"IpAddress": {"aws:SourceIp": "10.0.0.0/8"}}
    user = tenant.user({"Action": "iam:ListUsers", "Condition": internal})
    signed = gateway.sign(user, "POST", "/", FORM, LIST_USERS, "iam")
    signed["Host"] = f"127.0.0.1:{gateway.port}"

    def at_node(header: str | None) -> Response:
        address = cluster.endpoint("n1")["aws"].removeprefix("https://")
        context = ssl.create_default_context(cafile=cluster.profile["ca"])
        headers = signed | ({"x-tidegate-relay": header} if header is not None else {})
        return send(http.client.HTTPSConnection(address, context=context), headers, LIST_USERS)

    def header(signer, address="10.0.0.1", authorization=signed["Authorization"], body=LIST_USERS):
        return relay_header(signer, address, authorization, body)

    assert at_node(header(gateway.user)).status == 200
    assert at_node(None).code == "AccessDenied"

    iam, name = cluster.client("iam"), unique("operator")
    iam.create_user(UserName=name)
    document = policy({"NotAction": "tidegate:RelayRequest"})
    iam.put_user_policy(UserName=name, PolicyName="Own", PolicyDocument=document)
    operator = Identity.of(iam.create_access_key(UserName=name)["AccessKey"])
    for value, code in (
        (header(operator), "AccessDenied"),
        (header(tenant.root), "AccessDenied"),
        (header(Identity(gateway.user.key_id, "wrong")), "SignatureDoesNotMatch"),
        (header(gateway.user, "10.0.0.2").replace("10.0.0.2", "10.0.0.1"), "SignatureDoesNotMatch"),
        (header(gateway.user, authorization="other"), "SignatureDoesNotMatch"),
        ("10.0.0.1", "IncompleteSignature"),
        ("", "IncompleteSignature"),
    ):
        response = at_node(value)
        assert (response.code, response.headers["x-tidegate-relay"]) == (code, "rejected"), value
    assert at_node(header(gateway.user, body=WHOAMI)).code == "SignatureDoesNotMatch"


def test_failover_to_a_read_replica(tidegate, stores):
    with dev_cluster(tidegate, start=False) as cluster:
        # With a sealing key, a read replica has neither the gateway's secret nor the client's.
        key = cluster.folder / "sealing.key"
        key.write_text(secrets.token_hex(32))
        for voter in cluster.data.glob("n[123].toml"):
            voter.write_text(f'sealing_key = "{key}"\n{voter.read_text()}')
        cluster.start(args=["--in-memory"])
        tenant = Tenant(cluster)
        conditions = {"IpAddress": {"aws:SourceIp": REMOTE}, "Bool": {"aws:SecureTransport": False}}
        user = tenant.user({"Action": "iam:CreateGroup", "Condition": conditions})
        with running_gateway(cluster, stores("moto")) as gateway:
            # Restart the gateway with n1, whose AWS endpoint is now unreachable, and n5.
            gateway.stop()
            text = gateway.profile.read_text()
            text = text.replace(cluster.endpoint("n1")["aws"], f"https://127.0.0.1:{free_port()}")
            gateway.profile.write_text(text.replace('node = "n5"', 'node = "n1"'))
            replica = cluster.client("iam", "n5", "/strong", keys=tenant.root.keys)
            replica.list_users()
            cluster.client("iam", "n5", "/strong").list_users()
            gateway.spawn(*gateway.process.args, env=gateway.variables)
            gateway.wait_for(lambda: gateway.request(None, "GET", "/"), "the gateway")

            response = call_iam(gateway, user, create_group(), REMOTE)
            assert response.status == 200, response
            assert call_iam(gateway, user, create_group()).code == "AccessDenied"
            response = call_iam(gateway, tenant.root, LIST_USERS)
            assert (response.status, response.headers["x-tidegate-node"]) == (200, "n5")

            iam = cluster.client("iam", "n5", "/read-your-writes")
            deny = policy({"Effect": "Deny", "Action": "tidegate:RelayRequest"})
            iam.put_user_policy(UserName=gateway.user.name, PolicyName="No", PolicyDocument=deny)
            response = call_iam(gateway, tenant.root, LIST_USERS)
            assert response.status == 503 and gateway.user.name.encode() not in response.body


@pytest.mark.parametrize(
    "service", ["access-analyzer", "iam", "sts", "cloudtrail", "organizations", "tidegate"]
)
def test_no_credential_scope_reaches_a_node_s_other_paths(gateway, service):
    for method, path in [
        ("POST", "/kubernetes/000000000001/prod"),
        ("POST", "/kubernetes/000000000001/policy/validation"),
        ("GET", "/.well-known/authzen-configuration"),
        ("POST", "/access/v1/evaluation"),
        ("GET", "/policy/validation/../../.well-known/authzen-configuration"),
    ]:
        for target in (path, "/strong" + path):
            response = gateway.request(Identity("made", "up"), method, target, service=service)
            assert response.status >= 400 and "x-tidegate-node" not in response.headers, target
