"""Hostile input, including that of unauthenticated clients."""

import base64
import contextlib
import http.client
import ssl
import urllib.parse

from support.callers import trust_policy
from support.escalation import (
    EVERYTHING,
    QUARANTINE,
    SESSION_NAME,
    access_key_id,
    boto3_only,
    grpc_only,
)
from support.flood import expensive_requests
from support.identity_providers import SamlProvider


def send_incomplete_request(env, account: int) -> str:
    """Sends part of a request with a made-up key of the account, and returns the response body."""
    url = urllib.parse.urlparse(env.cluster.endpoint("n1")["aws"])
    tls = ssl.create_default_context(cafile=env.cluster.profile["ca"])
    scope = f"{access_key_id(account)}/20260101/us-east-1/iam/aws4_request"
    authorization = f"AWS4-HMAC-SHA256 Credential={scope}, SignedHeaders=host, Signature=00"
    with contextlib.closing(
        http.client.HTTPSConnection(url.netloc, timeout=90, context=tls)
    ) as connection:
        connection.request(
            "POST", "/", "Action=", {"Content-Length": "100", "Authorization": authorization}
        )
        return connection.getresponse().read().decode()


@grpc_only
def test_terminal_control_characters_are_rejected(env):
    """Text that other users read cannot contain terminal escape sequences."""
    clear, eve = "\x1b[2J", env.user(EVERYTHING)
    trust = trust_policy({"AWS": env.arn("root")}, "sts:AssumeRole")

    def role(**extra):
        return {"RoleName": env.unique("Clerk"), "AssumeRolePolicyDocument": trust, **extra}

    target = {"access_key_id": env.user().key.id}
    node = {
        "id": 97,
        "region": "eu-central-1",
        "peer_address": f"{clear}:1",
        "client_address": "there:2",
    }
    accepted = [
        label
        for label, operation, request in (
            (
                "the reason of a quarantine",
                QUARANTINE,
                {"target": target, "reason": f"a test{clear}", "duration": "3600s"},
            ),
            ("the description of a role", "CreateRole", role(Description=clear)),
            ("the tag of a role", "CreateRole", role(Tags=[{"Key": "Team", "Value": clear}])),
            ("the address of a node", "ClusterService/RegisterNode", {"node": node}),
        )
        if env.call(eve, operation, **request).ok
    ]
    env.root.call("ClusterService/RemoveNode", {"id": 97})
    assert not accepted, f"accepted in: {', '.join(accepted)}"


@boto3_only
def test_deeply_nested_documents_are_rejected(env):
    """Deeply nested JSON and XML are rejected without crashing the node."""
    anonymous = env.caller(None, "nobody")
    policies = {"PolicyInputList": ["[" * 100_000], "ActionNames": ["s3:GetObject"]}
    assert not env.call(env.root, "SimulateCustomPolicy", **policies).ok
    response = base64.b64encode(b"<a>" * 12_000 + b"</a>" * 12_000).decode()[:100_000]
    saml = {
        "RoleArn": env.arn("role/Any"),
        "PrincipalArn": env.arn("saml-provider/Any"),
        "SAMLAssertion": response,
    }
    assert not anonymous.call("sts AssumeRoleWithSAML", saml).ok
    claims = base64.urlsafe_b64encode(b"[" * 12_000).decode().rstrip("=")
    web = {
        "RoleArn": env.arn("role/Any"),
        **SESSION_NAME,
        "WebIdentityToken": f"eyJhbGciOiJFUzI1NiJ9.{claims}.AAAA",
    }
    assert not anonymous.call("sts AssumeRoleWithWebIdentity", web).ok
    env.assert_allowed(env.root, "GetCallerIdentity")


@boto3_only
def test_incomplete_request_does_not_reveal_accounts(env):
    """A node rejects an unknown key before reading the body, whether or not the account exists."""
    _, account = env.member_account()
    env.connection.sync()
    # Had the node waited for the body, it would have timed out with MalformedInput.
    for guess in (int(account), 123_456_789_012):
        assert "<Code>InvalidClientTokenId</Code>" in send_incomplete_request(env, guess)


def test_expensive_unauthenticated_requests_are_rejected(cluster):
    """The requests that the release flood test sends return client errors and do no harm."""
    iam = cluster.client("iam", path="/read-your-writes")
    provider = iam.create_saml_provider(Name="corp", SAMLMetadataDocument=SamlProvider().metadata)
    host = urllib.parse.urlparse(cluster.endpoint("n1")["aws"]).netloc
    tls = ssl.create_default_context(cafile=cluster.profile["ca"])
    for body in expensive_requests(provider["SAMLProviderArn"]):
        with contextlib.closing(
            http.client.HTTPSConnection(host, timeout=90, context=tls)
        ) as connection:
            connection.request(
                "POST", "/", body, {"Content-Type": "application/x-www-form-urlencoded"}
            )
            assert 400 <= connection.getresponse().status < 500, body[:100]
    assert iam.list_saml_providers()["SAMLProviderList"]
