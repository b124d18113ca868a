"""AssumeRoleWithWebIdentity, with tokens signed by PyJWT."""

import contextlib
import json
import time

import boto3
import jwt
import pytest
from botocore.config import Config
from cryptography.hazmat.primitives.asymmetric import rsa

from support.aws import (
    assert_error,
    error_code,
)
from support.callers import Connection
from support.cluster import ACCOUNT, dev_cluster
from support.identity_providers import OidcIssuer, federated_trust
from support.wait import wait_until

UNKNOWN_KEY = rsa.generate_private_key(65537, 2048)
KEYS = {"one": "RS256", "two": "ES256", "three": "PS384", "four": "ES512"}


@pytest.fixture(scope="module")
def cluster(tidegate):
    with dev_cluster(tidegate, nodes=1, values={"keys_retry_ms": 100}) as started:
        yield started


class Federation:
    """An issuer, its provider in IAM, and a role that trusts it."""

    def __init__(self, cluster, name: str, keys: dict[str, str]):
        self.issuer = issuer = OidcIssuer()
        for kid, algorithm in keys.items():
            issuer.add(kid, algorithm)
        iam = cluster.client("iam", path="/read-your-writes")
        arn = iam.create_open_id_connect_provider(Url=issuer.url, ClientIDList=["tide"])[
            "OpenIDConnectProviderArn"
        ]
        condition = {
            "StringEquals": {f"{issuer.name}:aud": "tide"},
            "StringLike": {f"{issuer.name}:sub": "repo:acme/*"},
        }
        document = federated_trust(
            arn, ["sts:AssumeRoleWithWebIdentity", "sts:TagSession"], condition
        )
        role = iam.create_role(RoleName=name, AssumeRolePolicyDocument=document)["Role"]
        # The session's permissions depend on the token's claims.
        statement = {
            "Effect": "Allow",
            "Action": "iam:ListRoles",
            "Resource": "*",
            "Condition": {
                "StringEquals": {
                    f"{issuer.name}:sub": "repo:acme/app",
                    "aws:PrincipalTag/Team": "blue",
                    "aws:FederatedProvider": arn,
                }
            },
        }
        policy = json.dumps({"Version": "2012-10-17", "Statement": statement})
        iam.put_role_policy(RoleName=name, PolicyName="own", PolicyDocument=policy)
        self.provider, self.role = arn, role["Arn"]
        self.sts = cluster.client("sts", keys=("nobody", "nothing"))

    def assume(self, token: str, **more) -> dict:
        parameters = {"RoleArn": self.role, "RoleSessionName": "run-1", "WebIdentityToken": token}
        return self.sts.assume_role_with_web_identity(**parameters | more)


@pytest.fixture(scope="module")
def ci(cluster):
    federation = Federation(cluster, "ci", KEYS)
    with contextlib.closing(federation.issuer):
        yield federation


@pytest.mark.parametrize("kid", KEYS, ids=KEYS.values())
def test_token_yields_a_session(cluster, ci, kid):
    result = ci.assume(ci.issuer.token(kid))
    assert result["AssumedRoleUser"]["Arn"] == f"arn:aws:sts::{ACCOUNT}:assumed-role/ci/run-1", (
        result
    )
    assert (
        result["SubjectFromWebIdentityToken"] == "repo:acme/app" and result["Audience"] == "tide"
    ), result
    assert result["Provider"] == ci.provider, result
    identity = cluster.client_for("sts", result["Credentials"]).get_caller_identity()
    assert identity["Arn"] == f"arn:aws:sts::{ACCOUNT}:assumed-role/ci/run-1", identity


def test_whitespace_around_a_token_is_ignored(cluster, ci):
    token, operator = ci.issuer.token(), Connection(cluster).operator
    request = {"principal": ci.role, "action": "iam:ListRoles", "resource": "*"}
    for text in (f"{token}\n", f"{token}\r\n", f" {token} \n\n", f"\ufeff{token}\r\n"):
        assert ci.assume(text)["SubjectFromWebIdentityToken"] == "repo:acme/app"
        operator.call_ok(
            "DecisionService/Authorize", request=request | {"web_identity_token": text}
        )
    for text in (f"{token[:-9]}\n{token[-9:]}", f"{token}\n{token}", " " * 9):
        assert_error("InvalidIdentityToken", 400, ci.assume, token=text)


def test_claims_and_tags_determine_session_permissions(cluster, ci):
    result = ci.assume(ci.issuer.token())
    assert_error("AccessDenied", 403, cluster.client_for("iam", result["Credentials"]).list_roles)
    tags = {"https://aws.amazon.com/tags": {"principal_tags": {"Team": ["blue"]}}}
    tagged = ci.assume(ci.issuer.token(**tags))
    assert cluster.client_for("iam", tagged["Credentials"]).list_roles()["Roles"]
    other = ci.assume(ci.issuer.token(sub="repo:acme/other", **tags))
    assert_error("AccessDenied", 403, cluster.client_for("iam", other["Credentials"]).list_roles)


@pytest.mark.parametrize(
    "changes",
    [
        pytest.param({"aud": "other"}, id="audience"),
        pytest.param({"azp": "other"}, id="authorized_party"),
        pytest.param({"iss": "https://evil.example.com"}, id="https_issuer"),
        pytest.param({"iss": "http://evil.example.com"}, id="http_issuer"),
        pytest.param({"key": UNKNOWN_KEY}, id="signing_key"),
        pytest.param({"kid": "nobody", "key": UNKNOWN_KEY}, id="key_id"),
        pytest.param({"sub": None}, id="no_subject"),
    ],
)
def test_token_with_a_wrong_claim_or_key_is_rejected(ci, changes):
    assert_error("InvalidIdentityToken", 400, ci.assume, token=ci.issuer.token(**changes))


def test_wrong_audience_message_matches_aws(ci):
    message = assert_error("InvalidIdentityToken", 400, ci.assume, token=ci.issuer.token(aud="x"))
    assert message == "Incorrect token audience"


def test_token_outside_its_validity_period_is_rejected(ci):
    now = int(time.time())
    assert_error("InvalidIdentityToken", 400, ci.assume, token=ci.issuer.token(nbf=now + 3600))
    assert_error(
        "ExpiredTokenException",
        400,
        ci.assume,
        token=ci.issuer.token(iat=now - 9000, exp=now - 3600),
    )


def test_malformed_token_is_rejected(ci):
    assert_error("InvalidIdentityToken", 400, ci.assume, token="not.a.token")


@pytest.mark.parametrize(
    ("algorithm", "key"), [("none", None), ("HS256", "secret" * 10)], ids=["none", "HS256"]
)
def test_token_without_a_public_key_signature_is_rejected(ci, algorithm, key):
    claims = {"iss": ci.issuer.url, "sub": "x", "aud": "tide", "exp": int(time.time()) + 600}
    assert_error(
        "InvalidIdentityToken", 400, ci.assume, token=jwt.encode(claims, key, algorithm=algorithm)
    )


def test_subject_must_match_the_trust_policy(ci):
    assert_error("AccessDenied", 403, ci.assume, token=ci.issuer.token(sub="repo:evil/app"))


@pytest.mark.parametrize(
    ("code", "status", "parameters"),
    [
        ("AccessDenied", 403, {"RoleArn": f"arn:aws:iam::{ACCOUNT}:role/ci2"}),
        ("ValidationError", 400, {"DurationSeconds": 43200}),
        ("ValidationError", 400, {"DurationSeconds": 60}),
        ("ValidationError", 400, {"ProviderId": "graph.facebook.com"}),
        ("MalformedPolicyDocument", 400, {"Policy": "{}"}),
    ],
)
def test_invalid_parameters_are_rejected(ci, code, status, parameters):
    assert_error(code, status, ci.assume, token=ci.issuer.token(), **parameters)


def test_new_key_is_fetched_once_and_cached(cluster):
    federation = Federation(cluster, "rotating", {"one": "ES256"})
    with contextlib.closing(federation.issuer) as issuer:
        federation.assume(issuer.token())
        before = len(issuer.requests)
        issuer.add("five", "RS512")
        wait_until(
            lambda: not error_code(federation.assume, token=issuer.token("five")),
            "the new key is accepted",
        )
        assert issuer.requests[before:] == ["/.well-known/openid-configuration", "/keys"]
    federation.assume(issuer.token("five"))


def test_unknown_keys_cause_no_fetch_within_the_retry_interval(tidegate):
    with dev_cluster(tidegate, nodes=1, values={"keys_retry_ms": 3_600_000}) as cluster:
        federation = Federation(cluster, "ci", {"one": "ES256"})
        with contextlib.closing(federation.issuer) as issuer:
            federation.assume(issuer.token())
            for _ in range(20):
                assert_error(
                    "InvalidIdentityToken",
                    400,
                    federation.assume,
                    token=issuer.token("six", key=UNKNOWN_KEY),
                )
            assert issuer.requests == ["/.well-known/openid-configuration", "/keys"]


def test_client_authenticates_with_token_file(cluster, ci, tmp_path, monkeypatch):
    """Kubernetes configures pods this way."""
    file = tmp_path / "token.jwt"
    file.write_text(ci.issuer.token())
    endpoint = cluster.endpoint("n1")
    environment = {
        "AWS_WEB_IDENTITY_TOKEN_FILE": str(file),
        "AWS_ROLE_ARN": ci.role,
        "AWS_ROLE_SESSION_NAME": "pod",
        "AWS_ENDPOINT_URL_STS": endpoint["aws"],
        "AWS_CA_BUNDLE": cluster.profile["ca"],
        "AWS_DEFAULT_REGION": endpoint["region"],
    }
    for name, value in environment.items():
        monkeypatch.setenv(name, value)
    pod = boto3.Session().client("sts", config=Config(retries={"total_max_attempts": 1}))
    assert pod.get_caller_identity()["Arn"].endswith("assumed-role/ci/pod")


def test_deleted_provider_is_no_longer_trusted(cluster, iam):
    federation = Federation(cluster, "deleted", {"one": "ES256"})
    with contextlib.closing(federation.issuer) as issuer:
        federation.assume(issuer.token())
        iam.delete_role_policy(RoleName="deleted", PolicyName="own")
        iam.delete_role(RoleName="deleted")
        iam.delete_open_id_connect_provider(OpenIDConnectProviderArn=federation.provider)
        message = assert_error("InvalidIdentityToken", 400, federation.assume, token=issuer.token())
        assert message == f"No OpenIDConnect provider found in your account for {issuer.url}"
