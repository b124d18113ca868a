"""A Deny sees every value that an identity provider sent, or the request fails."""

import base64
import json
import uuid

import boto3
import jwt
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
    created = iam.create_open_id_connect_provider(Url=issuer.url, ClientIDList=["tide", BANNED])
    provider = created["OpenIDConnectProviderArn"]
    issuer.arn = provider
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


def assume(anonymous, role: str, token: str, **more) -> dict:
    parameters = {"RoleArn": role, "RoleSessionName": "run", "WebIdentityToken": token}
    return anonymous.assume_role_with_web_identity(**parameters, **more)["Credentials"]


def web_role(iam, issuer, *denies: dict) -> str:
    """Creates a role that trusts the issuer, unless one of the conditions `denies` holds."""
    allow = {
        "Effect": "Allow",
        "Principal": {"Federated": issuer.arn},
        "Action": "sts:AssumeRoleWithWebIdentity",
    }
    statements = [allow, *(allow | {"Effect": "Deny", "Condition": each} for each in denies)]
    trust = json.dumps({"Version": "2012-10-17", "Statement": statements})
    return iam.create_role(RoleName=uuid.uuid4().hex, AssumeRolePolicyDocument=trust)["Role"]["Arn"]


TRUST_DENIES = {
    "plain operator": ("StringEquals", "groups", BANNED, {"groups": ["a", BANNED]}, DENIED),
    "plain operator, other groups": ("StringEquals", "groups", "c", {"groups": guids(2)}, ALLOWED),
    "plain negation": ("StringNotEquals", "groups", "staff", {"groups": guids(2)}, DENIED),
    "second client ID": ("StringEquals", "aud", BANNED, {"aud": ["tide", BANNED]}, DENIED),
    "foreign audience": ("StringNotEquals", "aud", "tide", {"aud": ["x", "tide"]}, ALLOWED),
    "all audiences": ("ForAnyValue:StringEquals", "oaud", "x", {"aud": ["x", "tide"]}, DENIED),
    "large integer": ("StringEquals", "id", str(2**70), {"id": 2**70}, UNKNOWN),
    "amr in capitals": ("ForAnyValue:StringEquals", "amr", "sms", {"AMR": ["sms"]}, UNKNOWN),
}


@pytest.mark.parametrize("case", TRUST_DENIES.values(), ids=TRUST_DENIES)
def test_deny_in_the_trust_policy(iam, anonymous, issuer, case):
    operator, claim, value, claims, expected = case
    key = f"{issuer.name}:{claim}"
    role = web_role(iam, issuer, {operator: {key: value}})
    token = issuer.token(**claims)
    assert outcome(assume, key, anonymous=anonymous, role=role, token=token) == expected


def test_duplicate_member(anonymous, issuer):
    claims = jwt.decode(issuer.token(groups=[BANNED]), options={"verify_signature": False})
    payload = json.dumps(claims).removesuffix("}") + ', "groups": []}'
    algorithm, key = issuer.keys["one"]
    token = jwt.PyJWS().encode(payload.encode(), key, algorithm, headers={"kid": "one"})
    with pytest.raises(ClientError, match="has the member groups twice"):
        assume(anonymous, issuer.role, token)


def deny_banned(key: str) -> str:
    """Returns a policy that allows everything, unless `key` contains `BANNED`."""
    allow = {"Effect": "Allow", "Action": "*", "Resource": "*"}
    deny = allow | {"Effect": "Deny", "Condition": {"ForAnyValue:StringEquals": {key: BANNED}}}
    return json.dumps({"Version": "2012-10-17", "Statement": [allow, deny]})


def can_write(cluster, iam, credentials: dict) -> bool:
    client = boto3.client(
        "iam",
        endpoint_url=iam.meta.endpoint_url,
        region_name="us-east-1",
        verify=cluster.profile["ca"],
        aws_access_key_id=credentials["AccessKeyId"],
        aws_secret_access_key=credentials["SecretAccessKey"],
        aws_session_token=credentials["SessionToken"],
    )
    found = outcome(client.create_group, "", GroupName=uuid.uuid4().hex)
    assert found in (ALLOWED, DENIED)
    return found == ALLOWED


MANY_NAMES = {f"claim{n}": "x" for n in range(300)}
SESSIONS = {
    "the group": ("groups", {"groups": [BANNED]}, False),
    "omitted groups": ("groups", {"hasgroups": True}, False),
    "the group and many names": ("groups", MANY_NAMES | {"groups": [BANNED]}, False),
    "objects in amr": ("amr", {"amr": [{"method": BANNED}]}, False),
    "long amr": ("amr", {"amr": [*guids(199), BANNED]}, False),
    "no groups": ("groups", {}, True),
    "empty groups": ("groups", {"groups": []}, True),
    "200 untested groups": ("roles", {"groups": guids(200)}, True),
    "stored claim and many names": ("amr", MANY_NAMES | {"amr": ["pwd"]}, True),
}


@pytest.mark.parametrize("case", SESSIONS.values(), ids=SESSIONS)
def test_deny_in_the_policies_of_a_session(cluster, iam, anonymous, issuer, case):
    claim, claims, is_allowed = case
    role, token = web_role(iam, issuer), issuer.token(**claims)
    policy = deny_banned(f"{issuer.name}:{claim}")
    own = {"RoleName": role.rpartition("/")[2], "PolicyName": "p"}

    iam.put_role_policy(**own, PolicyDocument=deny_banned("other:key"))
    assert can_write(cluster, iam, assume(anonymous, role, token, Policy=policy)) == is_allowed

    iam.put_role_policy(**own, PolicyDocument=policy)
    assert can_write(cluster, iam, assume(anonymous, role, token)) == is_allowed
    with Client(
        cluster.endpoint("n1")["address"],
        credentials=Credentials(*cluster.keys),
        ca_bundle=cluster.profile["ca"],
        timeout=60,
    ) as client:
        decision = client.check("shop:Get", "*", principal=role, web_identity_token=token)
    assert decision.allowed == is_allowed, decision.message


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


def with_namespaces(attribute: str) -> str:
    """Declares two namespaces on each value, as Okta does."""
    value = (
        '<saml:AttributeValue xmlns:xs="http://www.w3.org/2001/XMLSchema" '
        'xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance" xsi:type="xs:string">'
    )
    return attribute.replace("<saml:AttributeValue>", value)


NESTED = f"<group>{BANNED}</group>"
RESPONSES = {
    "200 values": (entitlements(*guids(199), BANNED), DENIED),
    "200 other values": (entitlements(*guids(200)), ALLOWED),
    "200 values from Okta": (with_namespaces(entitlements(*guids(199), BANNED)), DENIED),
    "200 other values from Okta": (with_namespaces(entitlements(*guids(200))), ALLOWED),
    "many prefixes": ("".join(f'<a xmlns:p{n}="urn:x"/>' for n in range(200)), "too many names"),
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


@pytest.mark.parametrize("attributes", ["", entitlements(BANNED)], ids=["absent", "present"])
def test_deny_in_the_policies_of_a_saml_session(cluster, iam, anonymous, provider, attributes):
    name = uuid.uuid4().hex
    role = create_role(iam, name, provider.arn, "sts:AssumeRoleWithSAML", "saml:cn")
    policy = deny_banned("saml:eduPersonEntitlement")
    iam.put_role_policy(RoleName=name, PolicyName="p", PolicyDocument=policy)
    required = {"Role": f"{role},{provider.arn}", "RoleSessionName": "ada"}
    response = base64.b64encode(provider.response(required, more_attributes=attributes)).decode()
    assumed = anonymous.assume_role_with_saml(
        RoleArn=role, PrincipalArn=provider.arn, SAMLAssertion=response
    )
    assert can_write(cluster, iam, assumed["Credentials"]) == (not attributes)
