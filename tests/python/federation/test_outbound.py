"""Outbound web identity federation: tokens that the cluster issues and PyJWT verifies."""

import contextlib
import hashlib
import json
import ssl
import urllib.error
import urllib.request

import jwt
import pytest

from support.aws import (
    assert_error,
)
from support.cluster import ACCOUNT
from support.identity_providers import federated_trust
from support.wait import wait_until

REQUEST = {"Audience": ["https://api.example.com"], "SigningAlgorithm": "ES384"}


@pytest.fixture
def cluster(empty_cluster):
    return empty_cluster


@pytest.fixture
def iam(cluster):
    return cluster.client("iam", path="/read-your-writes")


@pytest.fixture
def sts(cluster):
    return cluster.client("sts", path="/read-your-writes")


@pytest.fixture
def context(cluster):
    return ssl.create_default_context(cafile=cluster.profile["ca"])


@pytest.fixture
def issuer(iam):
    """Enables the feature and returns the issuer's URL."""
    return iam.enable_outbound_web_identity_federation()["IssuerIdentifier"]


@pytest.fixture
def verify(issuer, context):
    """A function that verifies a token with the published keys and returns its claims."""

    def verify(token, audience="https://api.example.com"):
        with urllib.request.urlopen(
            f"{issuer}/.well-known/openid-configuration", context=context
        ) as response:
            document = json.load(response)
        assert document["issuer"] == issuer, document
        keys = jwt.PyJWKClient(document["jwks_uri"], ssl_context=context)
        return jwt.decode(
            token,
            keys.get_signing_key_from_jwt(token),
            algorithms=document["id_token_signing_alg_values_supported"],
            audience=audience,
            issuer=issuer,
        )

    return verify


def test_feature_is_disabled_until_enabled(iam, sts):
    assert_error("FeatureDisabled", 404, iam.get_outbound_web_identity_federation_info)
    assert_error(
        "OutboundWebIdentityFederationDisabledException", 403, sts.get_web_identity_token, **REQUEST
    )
    issuer = iam.enable_outbound_web_identity_federation()["IssuerIdentifier"]
    assert_error("FeatureEnabled", 409, iam.enable_outbound_web_identity_federation)
    info = iam.get_outbound_web_identity_federation_info()
    assert (info["IssuerIdentifier"], info["JwtVendingEnabled"]) == (issuer, True), info


@pytest.mark.parametrize("algorithm", ["ES384", "RS256"])
def test_token_verifies_with_the_published_keys(sts, verify, algorithm):
    result = sts.get_web_identity_token(
        **REQUEST | {"SigningAlgorithm": algorithm, "Tags": [{"Key": "Env", "Value": "prod"}]}
    )
    claims = verify(result["WebIdentityToken"])
    assert (
        claims["sub"] == f"arn:aws:iam::{ACCOUNT}:root" and claims["exp"] - claims["iat"] == 300
    ), claims
    aws_claims = claims["https://sts.amazonaws.com/"]
    assert aws_claims["aws_account"] == ACCOUNT and aws_claims["request_tags"] == {"Env": "prod"}, (
        aws_claims
    )
    with pytest.raises(jwt.InvalidAudienceError):
        verify(result["WebIdentityToken"], audience="https://other.example.com")


def test_invalid_requests_are_rejected(sts, issuer):
    assert_error(
        "ValidationError",
        400,
        sts.get_web_identity_token,
        **REQUEST | {"SigningAlgorithm": "HS256"},
    )
    assert_error(
        "ValidationError", 400, sts.get_web_identity_token, **REQUEST | {"DurationSeconds": 59}
    )
    many = [f"https://{'a' * 990}{n}" for n in range(10)]
    assert_error(
        "JWTPayloadSizeExceededException",
        400,
        sts.get_web_identity_token,
        **REQUEST | {"Audience": many},
    )


@pytest.mark.replicated
def test_other_nodes_publish_the_keys(cluster, issuer, context):
    def published(node: str):
        url = f"{cluster.endpoint(node)['aws']}/oidc/{ACCOUNT}/.well-known/jwks.json"
        with contextlib.suppress(urllib.error.HTTPError):
            with urllib.request.urlopen(url, context=context) as response:
                return json.load(response)

    for node in ("n2", "n5"):
        assert len(wait_until(lambda: published(node), f"{node} publishes the keys")["keys"]) == 2


def test_account_can_trust_its_own_issuer_by_thumbprint(cluster, iam, sts, issuer, verify):
    host, port = issuer.removeprefix("https://").split("/")[0].split(":")
    der = ssl.PEM_cert_to_DER_cert(ssl.get_server_certificate((host, int(port))))
    provider = iam.create_open_id_connect_provider(
        Url=issuer, ClientIDList=["self"], ThumbprintList=[hashlib.sha1(der).hexdigest()]
    )
    arn = provider["OpenIDConnectProviderArn"]
    name = issuer.removeprefix("https://")
    document = federated_trust(
        arn,
        "sts:AssumeRoleWithWebIdentity",
        {"StringEquals": {f"{name}:sub": f"arn:aws:iam::{ACCOUNT}:root"}},
    )
    role = iam.create_role(RoleName="circle", AssumeRolePolicyDocument=document)["Role"]["Arn"]
    token = sts.get_web_identity_token(**REQUEST | {"Audience": ["self"]})["WebIdentityToken"]
    parameters = {"RoleArn": role, "RoleSessionName": "around", "WebIdentityToken": token}
    session = sts.assume_role_with_web_identity(**parameters, DurationSeconds=900)
    as_role = cluster.client_for("sts", session["Credentials"])
    assert_error("AccessDenied", 403, as_role.get_web_identity_token, **REQUEST)
    policy = {
        "Version": "2012-10-17",
        "Statement": {
            "Effect": "Allow",
            "Action": "sts:GetWebIdentityToken",
            "Resource": "*",
            "Condition": {
                "ForAllValues:StringEquals": {
                    "sts:IdentityTokenAudience": "https://api.example.com"
                },
                "NumericLessThanEquals": {"sts:DurationSeconds": "900"},
            },
        },
    }
    iam.put_role_policy(RoleName="circle", PolicyName="own", PolicyDocument=json.dumps(policy))
    claims = verify(as_role.get_web_identity_token(**REQUEST)["WebIdentityToken"])
    assert (
        claims["sub"] == role and claims["https://sts.amazonaws.com/"]["federated_provider"] == arn
    ), claims
    assert_error(
        "AccessDenied",
        403,
        as_role.get_web_identity_token,
        **REQUEST | {"Audience": ["https://other.example.com"]},
    )
    assert_error(
        "SessionDurationEscalationException",
        403,
        as_role.get_web_identity_token,
        **REQUEST | {"DurationSeconds": 901},
    )
    updated = iam.update_open_id_connect_provider_thumbprint(
        OpenIDConnectProviderArn=arn, ThumbprintList=["0" * 40]
    )
    assert updated["ResponseMetadata"]["HTTPStatusCode"] == 200


def test_reenabling_rotates_the_keys_and_old_tokens_still_verify(iam, sts, issuer, verify):
    old = sts.get_web_identity_token(**REQUEST)["WebIdentityToken"]
    iam.disable_outbound_web_identity_federation()
    assert_error("FeatureDisabled", 404, iam.disable_outbound_web_identity_federation)
    assert_error(
        "OutboundWebIdentityFederationDisabledException", 403, sts.get_web_identity_token, **REQUEST
    )
    verify(old)
    assert iam.enable_outbound_web_identity_federation()["IssuerIdentifier"] == issuer
    new = sts.get_web_identity_token(**REQUEST)["WebIdentityToken"]
    assert jwt.get_unverified_header(new)["kid"] != jwt.get_unverified_header(old)["kid"]
    verify(new)
    verify(old)
