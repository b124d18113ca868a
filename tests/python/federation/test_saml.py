"""AssumeRoleWithSAML, with responses signed by signxml."""

import base64
import hashlib
import json
import time

import pytest

from support.aws import (
    assert_error,
)
from support.cluster import ACCOUNT
from support.identity_providers import SamlProvider, federated_trust
from support.production import ONE_VOTER, production_cluster

ROLE = f"arn:aws:iam::{ACCOUNT}:role/staff"
PROVIDER = f"arn:aws:iam::{ACCOUNT}:saml-provider/corp"
ATTRIBUTES = {
    "Role": f"{ROLE},{PROVIDER}",
    "RoleSessionName": "ada@corp",
    "SessionDuration": "1800",
    "PrincipalTag:Team": "blue",
}


@pytest.fixture(scope="module")
def provider(iam):
    """A provider that is registered in IAM and trusted by the role `staff`."""
    provider = SamlProvider()
    arn = iam.create_saml_provider(Name="corp", SAMLMetadataDocument=provider.metadata)[
        "SAMLProviderArn"
    ]
    condition = {
        "StringEquals": {
            "saml:aud": "https://signin.aws.amazon.com/saml",
            "saml:sub_type": "persistent",
        }
    }
    document = federated_trust(arn, ["sts:AssumeRoleWithSAML", "sts:TagSession"], condition)
    role = iam.create_role(RoleName="staff", AssumeRolePolicyDocument=document)["Role"]["Arn"]
    statement = {
        "Effect": "Allow",
        "Action": "iam:ListRoles",
        "Resource": "*",
        "Condition": {"StringEquals": {"saml:sub": "ada"}},
    }
    policy = json.dumps({"Version": "2012-10-17", "Statement": statement})
    iam.put_role_policy(RoleName="staff", PolicyName="own", PolicyDocument=policy)
    assert (arn, role) == (PROVIDER, ROLE)
    return provider


def parameters(response: bytes, **more) -> dict:
    return {
        "RoleArn": ROLE,
        "PrincipalArn": PROVIDER,
        "SAMLAssertion": base64.b64encode(response).decode(),
    } | more


def wrapped(provider: SamlProvider) -> bytes:
    """Returns an unsigned assertion for `root` that contains a signed one for `ada`."""
    good = provider.response(ATTRIBUTES)
    signed = good[good.index(b"<saml:Assertion") : good.index(b"</samlp:Response>")]
    evil = provider.response(ATTRIBUTES, id="_evil", subject="root", signed=False)
    return evil.replace(
        b"</saml:Subject>", b"</saml:Subject><saml:Advice>" + signed + b"</saml:Advice>", 1
    )


def test_invalid_metadata_is_rejected(iam):
    assert_error(
        "InvalidInput",
        400,
        iam.create_saml_provider,
        Name="bad",
        SAMLMetadataDocument="<a>" + "x" * 1000 + "</a>",
    )


def entities(*content: str, attributes="") -> str:
    start = f'<EntitiesDescriptor xmlns="urn:oasis:names:tc:SAML:2.0:metadata" {attributes}>'
    return f"{start}{''.join(content)}</EntitiesDescriptor>"


def test_metadata_can_be_wrapped_with_service_providers(cluster, iam, anonymous, provider):
    other = SamlProvider()
    service = other.metadata.replace("IDPSSODescriptor", "SPSSODescriptor")

    def upload(year: int) -> None:
        attributes = f'validUntil="{year}-01-01T00:00:00Z"'
        document = entities(service, entities(provider.metadata), attributes=attributes)
        iam.update_saml_provider(SAMLProviderArn=PROVIDER, SAMLMetadataDocument=document)
        assert iam.get_saml_provider(SAMLProviderArn=PROVIDER)["ValidUntil"].year == year

    assume = anonymous.assume_role_with_saml
    upload(2020)
    assert_error("ExpiredTokenException", 400, assume, **parameters(provider.response(ATTRIBUTES)))
    upload(2099)
    assert assume(**parameters(provider.response(ATTRIBUTES)))["Subject"] == "ada"
    assert_error("InvalidIdentityToken", 400, assume, **parameters(other.response(ATTRIBUTES)))

    for document, reason in [
        (entities(provider.metadata, other.metadata), "2 identity providers"),
        (entities(service), "no entity has an IDPSSODescriptor"),
        (provider.metadata + "<", "not well-formed"),
    ]:
        request = {"Name": "bad", "SAMLMetadataDocument": document}
        assert reason in assert_error("InvalidInput", 400, iam.create_saml_provider, **request)


def test_assertion_can_come_from_a_file_with_wrapped_lines(anonymous, provider):
    lines = base64.encodebytes(provider.response(ATTRIBUTES)).decode()
    for text in (lines, "\ufeff" + lines.replace("\n", " \r\n")):
        assert anonymous.assume_role_with_saml(**parameters(b"", SAMLAssertion=text))["Subject"]


def test_signed_response_yields_a_session(cluster, anonymous, provider):
    before = int(time.time())
    result = anonymous.assume_role_with_saml(**parameters(provider.response(ATTRIBUTES)))
    assert result["AssumedRoleUser"]["Arn"].endswith("assumed-role/staff/ada@corp"), result
    assert (result["Subject"], result["SubjectType"], result["Issuer"]) == (
        "ada",
        "persistent",
        "urn:corp",
    ), result
    assert result["Audience"] == "https://signin.aws.amazon.com/saml", result
    qualifier = base64.b64encode(hashlib.sha1(f"urn:corp{ACCOUNT}/corp".encode()).digest()).decode()
    assert result["NameQualifier"] == qualifier, result
    issued = result["Credentials"]["Expiration"].timestamp() - int(ATTRIBUTES["SessionDuration"])
    assert before <= issued <= time.time()
    assert cluster.client_for("iam", result["Credentials"]).list_roles()["Roles"]


def test_production_accepts_only_its_own_recipient(tidegate):
    with production_cluster(tidegate, ONE_VOTER) as cluster:
        iam, provider = cluster.client("iam"), SamlProvider()
        iam.create_saml_provider(Name="corp", SAMLMetadataDocument=provider.metadata)
        actions = ["sts:AssumeRoleWithSAML", "sts:TagSession"]
        trust = federated_trust(PROVIDER, actions, {"StringEquals": {"saml:sub": "ada"}})
        iam.create_role(RoleName="staff", AssumeRolePolicyDocument=trust)
        assume = cluster.client("sts", keys=("nobody", "nothing")).assume_role_with_saml
        for_aws = provider.response(ATTRIBUTES)
        assert_error("InvalidIdentityToken", 400, assume, **parameters(for_aws))
        url = cluster.config(1)["federation"]["issuer_url"] + "/saml"
        own = provider.response(ATTRIBUTES, recipient=url, audience=url)
        own = own.replace(b"https://signin.aws.amazon.com/saml", url.encode())
        assert assume(**parameters(own))["Audience"] == url


INVALID_RESPONSES = {
    "tampered": (
        "InvalidIdentityToken",
        400,
        lambda provider: provider.response(ATTRIBUTES).replace(b">ada<", b">eve<"),
    ),
    "unsigned": (
        "InvalidIdentityToken",
        400,
        lambda provider: provider.response(ATTRIBUTES, signed=False),
    ),
    "signature_wrapping": ("InvalidIdentityToken", 400, lambda provider: wrapped(provider)),
    "wrong_key": (
        "InvalidIdentityToken",
        400,
        lambda provider: SamlProvider().response(ATTRIBUTES),
    ),
    "wrong_audience": (
        "InvalidIdentityToken",
        400,
        lambda provider: provider.response(ATTRIBUTES, audience="urn:other"),
    ),
    "wrong_recipient": (
        "InvalidIdentityToken",
        400,
        lambda provider: provider.response(ATTRIBUTES, recipient="https://other/saml"),
    ),
    "external_entity": (
        "InvalidIdentityToken",
        400,
        lambda provider: (
            b"<!DOCTYPE a [<!ENTITY e SYSTEM 'file:///etc/passwd'>]>"
            + provider.response(ATTRIBUTES)
        ),
    ),
    "no_session_name": (
        "InvalidIdentityToken",
        400,
        lambda provider: provider.response(
            {k: v for k, v in ATTRIBUTES.items() if k != "RoleSessionName"}
        ),
    ),
    "not_xml": ("InvalidIdentityToken", 400, lambda provider: b"no xml"),
    "expired": (
        "ExpiredTokenException",
        400,
        lambda provider: provider.response(ATTRIBUTES, age=3600),
    ),
    "failure_status": (
        "IDPRejectedClaim",
        403,
        lambda provider: provider.response(ATTRIBUTES).replace(
            b"status:Success", b"status:Responder"
        ),
    ),
    "other_role": (
        "AccessDenied",
        403,
        lambda provider: provider.response(ATTRIBUTES | {"Role": f"{ROLE}2,{PROVIDER}"}),
    ),
    "source_identity_not_allowed": (
        "AccessDenied",
        403,
        lambda provider: provider.response(ATTRIBUTES | {"SourceIdentity": "ada"}),
    ),
}


@pytest.mark.parametrize(
    ("code", "status", "build"), INVALID_RESPONSES.values(), ids=INVALID_RESPONSES
)
def test_invalid_response_is_rejected(anonymous, provider, code, status, build):
    assert_error(code, status, anonymous.assume_role_with_saml, **parameters(build(provider)))


def test_provider_and_role_must_match_response(anonymous, provider):
    good = provider.response(ATTRIBUTES)
    assert_error(
        "InvalidIdentityToken",
        400,
        anonymous.assume_role_with_saml,
        **parameters(good, PrincipalArn=PROVIDER + "2"),
    )
    assert_error(
        "AccessDenied", 403, anonymous.assume_role_with_saml, **parameters(good, RoleArn=ROLE + "2")
    )


def test_provider_can_be_deleted(iam, provider):
    arn = iam.create_saml_provider(Name="unused", SAMLMetadataDocument=provider.metadata)[
        "SAMLProviderArn"
    ]
    iam.delete_saml_provider(SAMLProviderArn=arn)
    assert_error("NoSuchEntity", 404, iam.get_saml_provider, SAMLProviderArn=arn)
