"""Errors of STS sessions and of inbound and outbound federation."""

import base64
import contextlib
import json
import time
import types

from support.aws import (
    allow,
)
from support.cluster import ACCOUNT
from support.error_cases.account import (
    POLICY,
    ROLE,
    SAML,
    Account,
    Late,
)
from support.identity_providers import OidcIssuer, SamlProvider, federated_trust

# Nothing listens on this port.
UNREACHABLE_ISSUER = "http://127.0.0.1:1"
ASSUME_ROLE = {"RoleArn": ROLE, "RoleSessionName": "session"}
WEB_IDENTITY = {"RoleArn": f"arn:aws:iam::{ACCOUNT}:role/ci", "RoleSessionName": "run"}
SAML_ROLE = {"RoleArn": f"arn:aws:iam::{ACCOUNT}:role/staff", "PrincipalArn": SAML + "corp"}
OUTBOUND = {"Audience": ["https://api.example.com"], "SigningAlgorithm": "ES384"}


def oversized_policies() -> dict:
    """Returns session policies that are within their individual limits, but too large together."""
    statement = {
        "Effect": "Allow",
        "Action": "s3:GetObject",
        "Resource": "arn:aws:s3:::" + "x" * 1850,
    }
    document = json.dumps({"Version": "2012-10-17", "Statement": statement})
    return {"Policy": document, "PolicyArns": [{"arn": POLICY + "x" * 1000} for _ in range(4)]}


def invalid_policies():
    """Yields the error code, part of the message and the parameters of invalid session policies."""
    yield "MalformedPolicyDocument", "The policy is not in the valid JSON format.", {"Policy": "{"}
    yield (
        "MalformedPolicyDocument",
        "is not attachable",
        {"PolicyArns": [{"arn": f"arn:aws:iam::{ACCOUNT}:policy/none"}]},
    )
    yield "PackedPolicyTooLarge", "% of allotted space", oversized_policies()


def set_up_sessions(account: Account):
    # The root user cannot assume roles.
    account.user = account.user_client("sts", "u", "sts:AssumeRole")
    assert account.user.assume_role(**ASSUME_ROLE)["AssumedRoleUser"]["Arn"].endswith(
        "assumed-role/r/session"
    )


def sessions():
    yield "GetFederationToken", "MalformedPolicyDocument", "", {"Name": "bob", "Policy": "{"}
    yield (
        "GetFederationToken",
        "PackedPolicyTooLarge",
        "% of allotted space",
        {"Name": "bob", **oversized_policies()},
    )
    yield (
        "DecodeAuthorizationMessage",
        "InvalidAuthorizationMessageException",
        "",
        {"EncodedMessage": "eA=="},
    )
    for code, part, more in invalid_policies():
        yield "AssumeRole", code, part, ASSUME_ROLE | more, "user"
    yield "GetOutboundWebIdentityFederationInfo", "FeatureDisabled", "is not enabled", {}
    yield "DisableOutboundWebIdentityFederation", "FeatureDisabled", "is not enabled", {}
    yield "GetWebIdentityToken", "OutboundWebIdentityFederationDisabledException", "", OUTBOUND


def set_up_web_identity(account: Account):
    with contextlib.closing(OidcIssuer()) as issuer:
        issuer.add("one", "ES256")
        arn = account.iam.create_open_id_connect_provider(Url=issuer.url, ClientIDList=["tide"])[
            "OpenIDConnectProviderArn"
        ]
        document = federated_trust(
            arn, "sts:AssumeRoleWithWebIdentity", {"StringEquals": {f"{issuer.name}:aud": "tide"}}
        )
        account.iam.create_role(RoleName="ci", AssumeRolePolicyDocument=document)
        account.iam.create_open_id_connect_provider(Url=UNREACHABLE_ISSUER, ClientIDList=["tide"])
        now = int(time.time())
        account.tokens = types.SimpleNamespace(
            valid=issuer.token(),
            wrong_audience=issuer.token(aud="other"),
            unknown_issuer=issuer.token(iss="https://none.example.com"),
            expired=issuer.token(iat=now - 9000, exp=now - 3600),
            unreachable_issuer=issuer.token(iss=UNREACHABLE_ISSUER),
        )
        # This also makes the node cache the issuer's keys.
        response = account.sts.assume_role_with_web_identity(
            **WEB_IDENTITY, WebIdentityToken=account.tokens.valid
        )
        assert response["Audience"] == "tide"


def web_identity():
    operation = "AssumeRoleWithWebIdentity"
    for code, part, more in invalid_policies():
        yield (
            operation,
            code,
            part,
            {**WEB_IDENTITY, "WebIdentityToken": Late("tokens.valid"), **more},
        )
    for code, part, token in (
        ("InvalidIdentityToken", "Incorrect token audience", Late("tokens.wrong_audience")),
        (
            "InvalidIdentityToken",
            "No OpenIDConnect provider found in your account",
            Late("tokens.unknown_issuer"),
        ),
        ("InvalidIdentityToken", "", "no.token.atall"),
        ("ExpiredTokenException", "Token expired", Late("tokens.expired")),
        ("IDPCommunicationError", "could not be reached", Late("tokens.unreachable_issuer")),
    ):
        yield operation, code, part, {**WEB_IDENTITY, "WebIdentityToken": token}


def set_up_saml(account: Account):
    provider = SamlProvider()
    arn = account.iam.create_saml_provider(Name="corp", SAMLMetadataDocument=provider.metadata)[
        "SAMLProviderArn"
    ]
    condition = {"StringEquals": {"saml:aud": "https://signin.aws.amazon.com/saml"}}
    document = federated_trust(arn, "sts:AssumeRoleWithSAML", condition)
    role = account.iam.create_role(RoleName="staff", AssumeRolePolicyDocument=document)["Role"][
        "Arn"
    ]
    attributes = {"Role": f"{role},{arn}", "RoleSessionName": "ada"}
    response = provider.response(attributes)
    responses = {
        "valid": response,
        "tampered": response.replace(b">ada<", b">eve<"),
        "wrong_audience": provider.response(attributes, audience="urn:other"),
        "expired": provider.response(attributes, age=3600),
        "failure": response.replace(b"status:Success", b"status:Responder"),
    }
    account.responses = types.SimpleNamespace(
        **{name: base64.b64encode(xml).decode() for name, xml in responses.items()}
    )
    assert (
        account.sts.assume_role_with_saml(**SAML_ROLE, SAMLAssertion=account.responses.valid)[
            "Subject"
        ]
        == "ada"
    )


def saml():
    for code, part, more in invalid_policies():
        yield (
            "AssumeRoleWithSAML",
            code,
            part,
            {**SAML_ROLE, "SAMLAssertion": Late("responses.valid"), **more},
        )
    for code, part, name in (
        ("InvalidIdentityToken", "ignature", "tampered"),
        ("InvalidIdentityToken", "audience", "wrong_audience"),
        ("ExpiredTokenException", "", "expired"),
        ("IDPRejectedClaim", "", "failure"),
    ):
        yield (
            "AssumeRoleWithSAML",
            code,
            part,
            {**SAML_ROLE, "SAMLAssertion": Late(f"responses.{name}")},
        )


def set_up_outbound(account: Account):
    account.iam.enable_outbound_web_identity_federation()
    assert account.sts.get_web_identity_token(**OUTBOUND)["WebIdentityToken"]
    account.iam.put_role_policy(
        RoleName="r", PolicyName="tokens", PolicyDocument=allow("sts:GetWebIdentityToken")
    )
    user = account.user_client("sts", "u", "sts:AssumeRole")
    session = user.assume_role(**ASSUME_ROLE, DurationSeconds=900)["Credentials"]
    account.short_session = account.cluster.client_for("sts", session, path="/read-your-writes")
    assert account.short_session.get_web_identity_token(**OUTBOUND)["WebIdentityToken"]


def outbound():
    yield "EnableOutboundWebIdentityFederation", "FeatureEnabled", "enabled", {}
    many = [f"https://{'a' * 990}{n}" for n in range(10)]
    yield (
        "GetWebIdentityToken",
        "JWTPayloadSizeExceededException",
        "",
        {**OUTBOUND, "Audience": many},
    )
    # The token would outlive the session.
    yield (
        "GetWebIdentityToken",
        "SessionDurationEscalationException",
        "",
        {**OUTBOUND, "DurationSeconds": 901},
        "short_session",
    )
