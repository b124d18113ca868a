"""A trust policy's Deny sees every value that an identity provider sent, or the request fails."""

import base64
import json
import uuid

import pytest
from botocore.credentials import Credentials
from botocore.exceptions import ClientError
from tidegate import Client

from support.identity_providers import (
    ATTRIBUTE,
    ATTRIBUTE_PREFIX,
    OidcIssuer,
    SamlProvider,
)

BANNED = "ffffffff-0000-0000-0000-000000000000"
ENTITLEMENT = "urn:oid:1.3.6.1.4.1.5923.1.1.1.7"

ALLOWED = "allowed"
DENIED = "denied"
UNKNOWN = "denied, because the claim is unknown"


def guids(count: int) -> list[str]:
    return [str(uuid.UUID(int=n)) for n in range(count)]


def create_role(iam, name: str, provider: str, action: str, key: str) -> str:
    """Creates a role that trusts everyone from a provider, unless `key` contains `BANNED`."""
    allow = {"Effect": "Allow", "Principal": {"Federated": provider}, "Action": action}
    deny = allow | {"Effect": "Deny", "Condition": {"ForAnyValue:StringEquals": {key: BANNED}}}
    trust = json.dumps({"Version": "2012-10-17", "Statement": [allow, deny]})
    return iam.create_role(RoleName=name, AssumeRolePolicyDocument=trust)["Role"]["Arn"]


def outcome(call, key: str, **parameters) -> str:
    try:
        call(**parameters)
    except ClientError as error:
        code, message = error.response["Error"]["Code"], error.response["Error"]["Message"]
        if code != "AccessDenied":
            return message
        return UNKNOWN if f"a policy tests {key}," in message else DENIED
    return ALLOWED


@pytest.fixture(scope="module")
def issuer(iam):
    issuer = OidcIssuer()
    issuer.add("one", "ES256")
    created = iam.create_open_id_connect_provider(Url=issuer.url, ClientIDList=["tide"])
    provider = created["OpenIDConnectProviderArn"]
    action = "sts:AssumeRoleWithWebIdentity"
    issuer.role = create_role(iam, "web", provider, action, f"{issuer.name}:groups")
    statement = {"Effect": "Allow", "Action": "shop:Get", "Resource": "*"}
    document = json.dumps({"Version": "2012-10-17", "Statement": statement})
    iam.put_role_policy(RoleName="web", PolicyName="shop", PolicyDocument=document)
    yield issuer
    issuer.close()


OTHER_CLAIMS = {f"claim{n}": "x" for n in range(70)}
TOKENS = {
    "56 groups": ({"groups": [*guids(55), BANNED]}, DENIED),
    "57 groups": ({"groups": [*guids(56), BANNED]}, DENIED),
    "200 groups": ({"groups": [*guids(199), BANNED]}, DENIED),
    "200 other groups": ({"groups": guids(200)}, ALLOWED),
    "70 other claims": (OTHER_CLAIMS | {"groups": [BANNED]}, DENIED),
    "70 other claims and another group": (OTHER_CLAIMS | {"groups": guids(1)}, ALLOWED),
    "null in the list": ({"groups": [None, BANNED]}, DENIED),
    "null and another group": ({"groups": [None, *guids(1)]}, ALLOWED),
    "nested list": ({"groups": [[BANNED]]}, UNKNOWN),
    "two spellings": ({"groups": guids(1), "Groups": [BANNED]}, UNKNOWN),
    "distributed groups": ({"_claim_names": {"groups": "src1"}}, UNKNOWN),
    "omitted groups": ({"hasgroups": True}, UNKNOWN),
    "untested object": ({"groups": guids(1), "address": {"city": "Kiel"}}, ALLOWED),
    "untested object named like a wildcard": ({"groups": guids(1), "g*": {"a": 1}}, ALLOWED),
    "untested objects in amr": ({"amr": [{"method": "otp"}]}, ALLOWED),
    "untested distributed claim": ({"_claim_names": {"roles": "src1"}}, ALLOWED),
}


@pytest.mark.parametrize(("claims", "expected"), TOKENS.values(), ids=TOKENS)
def test_web_identity(anonymous, issuer, claims, expected):
    parameters = {
        "RoleArn": issuer.role,
        "RoleSessionName": "run",
        "WebIdentityToken": issuer.token(**claims),
    }
    key = f"{issuer.name}:groups"
    assert outcome(anonymous.assume_role_with_web_identity, key, **parameters) == expected


@pytest.mark.parametrize(("claims", "expected"), TOKENS.values(), ids=TOKENS)
def test_decision_with_a_web_identity_token(cluster, issuer, claims, expected):
    with Client(
        cluster.endpoint("n1")["address"],
        credentials=Credentials(*cluster.keys),
        ca_bundle=cluster.profile["ca"],
        timeout=60,
    ) as client:
        token = issuer.token(**claims)
        decision = client.check("shop:Get", "*", principal=issuer.role, web_identity_token=token)
    assert decision.allowed == (expected == ALLOWED), decision.message
    assert ("a policy tests" in decision.message) == (expected == UNKNOWN)


@pytest.fixture(scope="module")
def provider(iam):
    provider = SamlProvider()
    created = iam.create_saml_provider(Name="corp", SAMLMetadataDocument=provider.metadata)
    provider.arn = created["SAMLProviderArn"]
    action = "sts:AssumeRoleWithSAML"
    provider.role = create_role(iam, "saml", provider.arn, action, "saml:edupersonentitlement")
    return provider


def entitlements(*values: str) -> str:
    """Returns a SAML attribute with several values."""
    separator = "</saml:AttributeValue><saml:AttributeValue>"
    return ATTRIBUTE.format(name=ENTITLEMENT, value=separator.join(values))


NESTED = f"<group>{BANNED}</group>"
RESPONSES = {
    "200 values": (entitlements(*guids(199), BANNED), DENIED),
    "200 other values": (entitlements(*guids(200)), ALLOWED),
    "nested element": (entitlements(NESTED), UNKNOWN),
    "name ID": (entitlements(f"<saml:NameID>{BANNED}</saml:NameID>"), DENIED),
    "another name ID": (entitlements("<saml:NameID>abc</saml:NameID>"), ALLOWED),
    "two attributes": (entitlements(*guids(1)) + entitlements(BANNED), UNKNOWN),
    "untested nested element": (ATTRIBUTE.format(name="urn:oid:2.5.4.3", value=NESTED), ALLOWED),
    "nested element in a tag": (
        ATTRIBUTE.format(name=ATTRIBUTE_PREFIX + "PrincipalTag:Team", value=NESTED),
        "PrincipalTag:Team must be text",
    ),
    "encrypted attribute": ("<saml:EncryptedAttribute/>", "encrypted attributes are not supported"),
}


@pytest.mark.parametrize(("attributes", "expected"), RESPONSES.values(), ids=RESPONSES)
def test_saml(anonymous, provider, attributes, expected):
    required = {"Role": f"{provider.role},{provider.arn}", "RoleSessionName": "ada"}
    response = provider.response(required, more_attributes=attributes)
    parameters = {
        "RoleArn": provider.role,
        "PrincipalArn": provider.arn,
        "SAMLAssertion": base64.b64encode(response).decode(),
    }
    found = outcome(anonymous.assume_role_with_saml, "saml:edupersonentitlement", **parameters)
    if expected in (ALLOWED, DENIED, UNKNOWN):
        assert found == expected
    else:
        assert expected in found
