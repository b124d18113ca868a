"""Decisions for external subjects, OIDC tokens and caller tokens, and with supplied policies."""

import json
import re
import threading
import time

import pytest

from support.callers import policy_document, trust_policy
from support.cluster import ACCOUNT, dev_cluster
from support.escalation import EVERYTHING, SESSION_NAME, OpenCall, deny, grpc_only
from support.identity_providers import OidcIssuer
from support.wait import wait_until

pytestmark = grpc_only

OTHER = "999999999999"
ORDERS = f"arn:aws:shop::{ACCOUNT}:order"
ALLOW, DENY, EXPLICIT = "EFFECT_ALLOW", "EFFECT_IMPLICIT_DENY", "EFFECT_EXPLICIT_DENY"
INVALID, FORBIDDEN = "VALIDATION_ERROR", "ACCESS_DENIED"
OWN_ORDERS = {"Action": "shop:Get", "Resource": ORDERS + "/${tidegate:Subject}/*"}
WEB_IDENTITY = "sts:AssumeRoleWithWebIdentity"


@pytest.fixture(scope="module")
def cluster(tidegate):
    with dev_cluster(tidegate, nodes=1, start=False) as started:
        settings = '\n[audit]\ndecisions = [{ resource = "arn:aws:audited:*" }]\n'
        started.start(settings, args=["--in-memory"])
        yield started


@pytest.fixture
def app(env):
    service = env.user({"Action": "tidegate:Explain"})
    policy = "arn:aws:iam::aws:policy/TidegateApplication"
    env.as_root("AttachUserPolicy", UserName=service.name, PolicyArn=policy)
    return service


@pytest.fixture
def issuer(env):
    issuer = OidcIssuer()
    issuer.add("one", "ES256")
    created = env.as_root("CreateOpenIDConnectProvider", Url=issuer.url, ClientIDList=["tide"])
    issuer.arn = created["OpenIDConnectProviderArn"]
    yield issuer
    issuer.close()


def when(action: str, key: str, value: str) -> dict:
    return {"Action": action, "Condition": {"StringEquals": {key: value}}}


def create_role(env, *statements: dict, trust: str = "", **tags: str) -> str:
    role = {"RoleName": env.unique("Customer")}
    created = env.as_root(
        "CreateRole",
        **role,
        AssumeRolePolicyDocument=trust or trust_policy({"AWS": env.arn("root")}, "sts:AssumeRole"),
        Tags=[{"Key": key, "Value": value} for key, value in tags.items()],
    )
    document = policy_document(*statements)
    env.as_root("PutRolePolicy", **role, PolicyName="Own", PolicyDocument=document)
    return created["Role"]["Arn"]


def web_role(env, issuer, *statements: dict, actions=WEB_IDENTITY, **conditions: str) -> str:
    required = {f"{issuer.name}:{k}": v for k, v in ({"aud": "tide"} | conditions).items()}
    trust = trust_policy({"Federated": issuer.arn}, actions, {"StringEquals": required})
    return create_role(env, *statements, trust=trust)


def build(principal, action="shop:Get", resource=f"{ORDERS}/ada/1", context=None, **fields):
    entries = [{"key": key, "values": [value]} for key, value in (context or {}).items()]
    request = {"principal": principal} if principal else {"as_caller": True}
    request |= {"action": action, "resource": resource}
    return request | {"context": entries} | fields


def outcome(caller, *args, **fields) -> str:
    """Returns the effect of a request, or the reason of its error."""
    response = caller.call("DecisionService/Authorize", {"request": build(*args, **fields)})
    return response.body["decision"]["effect"] if response.ok else response.code


def decide_everywhere(caller, *args, **fields) -> dict:
    """Returns the decision on a request, which must be the same from every method."""
    request = build(*args, include_message=True, **fields)
    decision, *others = (
        caller.call_ok(f"DecisionService/{method}", request=request)["decision"]
        for method in ("Authorize", "AuthorizeStream", "Explain")
    )
    others += caller.call_ok("DecisionService/BatchAuthorize", requests=[request] * 3)["decisions"]
    for found in (decision, *others):
        # The message for an expired token contains the time of the request.
        found["message"] = re.sub(r"date/time \d+ must", "date/time must", found.get("message", ""))
    assert others == [decision] * 5
    return decision


def test_subject_is_a_session_of_the_role(env, app):
    role = create_role(
        env,
        OWN_ORDERS,
        when("shop:Refund", "aws:PrincipalTag/tier", "gold"),
        when("shop:Pay", "aws:MultiFactorAuthPresent", "true"),
        deny("aws:MultiFactorAuthPresent", "false", "shop:Pay"),
    )
    ada = {"id": "ada"}
    assert decide_everywhere(app, role, subject=ada)["effect"] == ALLOW
    for name in ("bob", "Ada", "*", "a?a", "${*}"):
        assert outcome(app, role, subject={"id": name}) == DENY, name
    for tier, expected in (("gold", ALLOW), ("iron", DENY)):
        subject = ada | {"attributes": {"tier": tier}}
        assert outcome(app, role, "shop:Refund", subject=subject) == expected
    mfa = {"aws:MultiFactorAuthPresent": "true"}
    assert outcome(app, role, "shop:Pay", subject=ada) == EXPLICIT
    assert outcome(app, role, "shop:Pay", subject=ada, context=mfa) == ALLOW
    assert outcome(app, role, subject=ada, context=mfa) == ALLOW
    user = env.user(when("shop:Get", "aws:PrincipalTag/tier", "gold"))
    assert outcome(app, user.arn, subject={"attributes": {"tier": "gold"}}) == ALLOW
    assert outcome(app, user.arn) == DENY


def test_invalid_subjects_are_rejected(env, app):
    role = create_role(env, EVERYTHING, tenant="acme")
    assert outcome(app, role, subject={"id": "ada", "attributes": {"tenant": "acme"}}) == ALLOW
    for attributes in (
        {"tenant": "other"},
        {"tEnant": "other"},
        {"a": "1", "aA": "1", "aa": "2"},
        {"aws:x": "1"},
        {"": "1"},
        {"k" * 100_000: "1"},
        {"k": "v" * 257},
        {f"k{n}": "" for n in range(51)},
    ):
        assert outcome(app, role, subject={"id": "ada", "attributes": attributes}) == INVALID
    for name in ("", "a\nb", "a" * 256):
        assert outcome(app, role, subject={"id": name}) == INVALID
    for principal in ("", app.arn, env.arn("root")):
        assert outcome(app, principal, subject={"id": "ada"}) == INVALID
    foreign = f"arn:aws:iam::{OTHER}:role/Any"
    assert outcome(app, role, "sts:AssumeRole", foreign, subject={"id": "ada"}) == INVALID


def test_identity_cannot_be_asserted_without_permission(env, app, issuer):
    ignored = ["tidegate:Subject", "aws:PrincipalTag/name", "aws:userid", "aws:username"]
    guarded = ["aws:SourceIdentity", "aws:FederatedProvider", "saml:sub", f"{issuer.name}:sub"]
    role = create_role(env, *(when("shop:Get", key, "ada") for key in ignored + guarded))
    client = env.decision_client()
    assert outcome(client, role, subject={"id": "ada"}) == FORBIDDEN
    assert outcome(client, client.arn, subject={"attributes": {"name": "ada"}}) == FORBIDDEN
    assert outcome(env.user({"Action": "tidegate:AssertSubject"}), role, subject={}) == FORBIDDEN
    for key in ignored:
        for spelling in (key, key.upper()):
            assert outcome(client, role, context={spelling: "ada"}) == DENY, key
        assert outcome(app, role, subject={"id": "eve"}, context={key: "ada"}) == DENY, key
    for key in guarded:
        assert outcome(client, role, context={key.upper(): "ada"}) == FORBIDDEN, key
        assert outcome(app, role, context={key: "ada"}) == ALLOW, key


def test_policy_restricts_asserted_attributes(env):
    role, other = create_role(env, EVERYTHING), create_role(env, EVERYTHING)
    service = env.user(
        {"Action": "tidegate:Authorize"},
        {"Action": "tidegate:AssertSubject", "Resource": role},
        deny("aws:TagKeys", "admin", "tidegate:AssertSubject", "ForAnyValue:StringEquals"),
    )
    for key, expected in (("tier", ALLOW), ("admin", FORBIDDEN), ("aDMIN", FORBIDDEN)):
        assert outcome(service, role, subject={"id": "a", "attributes": {key: "1"}}) == expected
    assert outcome(service, other, subject={"id": "a"}) == FORBIDDEN


def test_token_is_verified_against_the_trust_policy(env, app, issuer):
    role = web_role(env, issuer, OWN_ORDERS, {"Action": "shop:List"}, plan="paid")

    def token(**claims):
        return issuer.token(**{"sub": "ada", "plan": "paid"} | claims)

    assert outcome(env.user(), role, web_identity_token=token()) == FORBIDDEN
    assert not issuer.requests, "an unauthorized caller caused a fetch"
    assert decide_everywhere(app, role, web_identity_token=token())["effect"] == ALLOW
    assert outcome(env.decision_client(), role, web_identity_token=token()) == ALLOW
    assert outcome(app, role, web_identity_token=token(sub="bob")) == DENY
    assert issuer.requests.count("/keys") == 1
    head, _, signature = token().split(".")
    for reason, rejected in (
        ("expired", token(exp=int(time.time()) - 3600)),
        ("audience", token(aud="other")),
        ("no OIDC provider", token(iss="https://idp.invalid")),
        ("signature", f"{head}.{token(sub='eve').split('.')[1]}.{signature}"),
        (WEB_IDENTITY, token(plan="free")),
        ("sts:TagSession", token(**{"https://aws.amazon.com/tags/principal_tags/a": "b"})),
    ):
        decision = decide_everywhere(app, role, "shop:List", web_identity_token=rejected)
        assert decision["effect"] == DENY and reason in decision["message"]
    forged = {f"{issuer.name}:plan": "paid"}
    assert outcome(app, role, web_identity_token=token(plan=None), context=forged) == DENY
    assert outcome(app, role, web_identity_token="nonsense") == INVALID
    assert outcome(app, role, web_identity_token=token(), subject={"id": "ada"}) == INVALID
    assert outcome(app, app.arn, web_identity_token=token()) == INVALID
    env.as_root("DeleteOpenIDConnectProvider", OpenIDConnectProviderArn=issuer.arn)
    assert outcome(app, role, web_identity_token=token()) == DENY


def outcome_with_entries(app, principal, entries, **fields) -> str:
    """Like `outcome`, for a context in which a key can occur more than once."""
    context = [{"key": key, "values": values} for key, values in entries]
    request = build(principal, **fields) | {"context": context}
    response = app.call("DecisionService/Authorize", {"request": request})
    return response.body["decision"]["effect"] if response.ok else response.code


def test_repeated_key_cannot_hide_a_value(env, app):
    denies = deny("shop:group", "banned", operator="ForAnyValue:StringEquals")
    user = env.user(EVERYTHING, denies, deny("aws:ResourceTag/env", "prod"))
    for entries, expected in (
        ([("shop:group", ["staff"]), ("shop:group", ["staff"])], ALLOW),
        ([("shop:group", ["banned"]), ("shop:Group", ["staff"])], INVALID),
        ([("aws:ResourceTag/env", ["prod"]), ("aws:ResourceTag/Env", ["dev"])], EXPLICIT),
        ([("aws:ResourceTag/env", ["prod"]), ("aws:ResourceTag/env", [])], INVALID),
        ([("shop:group", ["banned"]), ("shop:other", []), ("shop:group", ["staff"])], INVALID),
    ):
        assert outcome_with_entries(app, user.arn, entries) == expected, entries


def test_empty_list_hides_no_value(env, app):
    user = env.user(
        EVERYTHING,
        deny("aws:CurrentTime", "2020-01-01", "shop:Order", "DateGreaterThan"),
        deny("aws:MultiFactorAuthPresent", "false", "shop:Pay", "BoolIfExists"),
    )
    for action, key in (
        ("shop:Order", "aws:CurrentTime"),
        ("shop:Pay", "aws:MultiFactorAuthPresent"),
    ):
        assert outcome_with_entries(app, user.arn, [(key, [])], action=action) == EXPLICIT, key


def test_decision_to_assume_a_role_drops_no_tag(env, app):
    denies = deny("aws:TagKeys", "admin", operator="ForAnyValue:StringEquals")
    user = env.user(EVERYTHING, denies, deny("aws:RequestTag/env", "prod"))
    fields = {"action": "sts:AssumeRole", "resource": create_role(env, EVERYTHING)}
    team = ("aws:RequestTag/team", ["blue"])
    for entries, expected in (
        ([("aws:RequestTag/env", ["prod"])], EXPLICIT),
        ([("aws:RequestTag/Env", ["dev"]), ("aws:RequestTag/env", ["prod"])], INVALID),
        ([team, ("aws:TagKeys", ["team", "admin"])], INVALID),
        ([("aws:TagKeys", ["admin"])], EXPLICIT),
    ):
        assert outcome_with_entries(app, user.arn, entries, **fields) == expected, entries


def test_token_provides_the_keys_of_its_session(env, app, issuer):
    keys = {
        "aws:PrincipalTag/tier": "gold",
        "aws:FederatedProvider": issuer.arn,
        f"{issuer.name}:sub": "ada",
        "aws:MultiFactorAuthPresent": "false",
    }
    statement = {"Action": "shop:Get", "Condition": {"StringEquals": keys}}
    role = web_role(env, issuer, statement, actions=[WEB_IDENTITY, "sts:TagSession"])
    token = issuer.token(sub="ada", **{"https://aws.amazon.com/tags/principal_tags/tier": "gold"})
    forged = {"aws:MultiFactorAuthPresent": "true", f"{issuer.name}:sub": "eve"}
    assert outcome(app, role, web_identity_token=token, context=forged) == ALLOW


def test_unreachable_provider_is_an_error_of_one_request(env, app, issuer):
    role = web_role(env, issuer, EVERYTHING)
    issuer.close()
    stream = OpenCall(app, "DecisionService/AuthorizeStream")
    failed = stream.send({"request": build(role, web_identity_token=issuer.token())})
    assert failed.body["decision"]["error"]["retryable"]
    assert stream.send({"request": build(role)}).body["decision"]["effect"] == ALLOW
    stream.close()


def test_slow_provider_does_not_fail_the_rest_of_its_batch(env, app, issuer):
    role = web_role(env, issuer, EVERYTHING)
    valid = build(role, web_identity_token=issuer.token())
    assert app.call_ok("DecisionService/Authorize", request=valid)["decision"]["effect"] == ALLOW
    slow, release = OidcIssuer(), threading.Event()
    slow.add("one", "ES256")
    slow.discovery = release.wait
    env.as_root("CreateOpenIDConnectProvider", Url=slow.url, ClientIDList=["tide"])
    requests = [build(role, web_identity_token=slow.token()), valid]
    call = OpenCall(app, "DecisionService/BatchAuthorize", {"requests": requests})
    try:
        waiting, cached = call.send().body["decisions"]
    finally:
        release.set()
        slow.close()
    assert waiting["error"]["retryable"]
    assert cached.get("effect") == ALLOW, cached


def test_revoked_or_quarantined_principal_is_denied_with_a_reason(env, app, issuer):
    role, clerk = web_role(env, issuer, EVERYTHING), create_role(env, EVERYTHING)
    eve, retired = env.user(EVERYTHING), env.user(EVERYTHING)
    session = env.session(eve.call_ok("sts AssumeRole", RoleArn=clerk, **SESSION_NAME))
    of_session, of_key = (
        caller.call("sts GetCallerIdentity").headers["x-tidegate-caller"]
        for caller in (session, retired)
    )
    web, asserted = {"web_identity_token": issuer.token()}, {"subject": {"id": "ada"}}
    cases = [(role, web), (of_session, {}), (of_key, {})]
    assert [outcome(app, principal, **fields) for principal, fields in cases] == [ALLOW] * 3
    for arn in (role, clerk):
        env.root.call_ok("QuarantineService/RevokeSessionsBefore", role_arn=arn)
    env.as_root(
        "UpdateAccessKey", UserName=retired.name, AccessKeyId=retired.key.id, Status="Inactive"
    )
    for (principal, fields), reason in zip(cases, ("revoked", "revoked", "invalid"), strict=True):
        decision = decide_everywhere(app, principal, **fields)
        assert decision["effect"] == DENY and reason in decision["message"]
        assert outcome(env.user(), principal, **fields) == FORBIDDEN
    assert outcome(app, role, **asserted) == ALLOW
    for arn in (role, eve.arn):
        env.quarantine(arn)
    public = {"resource_policy": policy_document({"Principal": "*", "Action": "*"})}
    for principal, fields in ((role, web), (role, asserted), (of_session, {}), (eve.arn, public)):
        decision = decide_everywhere(app, principal, **fields)
        assert (decision["effect"], decision["quarantine"]["reason"]) == (EXPLICIT, "a test")


def test_supplied_policy_follows_the_account_rules(env, app):
    plain, reader = env.user(), env.user({"Action": "shop:Get"})

    def policy(user, effect="Allow"):
        return policy_document({"Effect": effect, "Principal": {"AWS": user.arn}, "Action": "*"})

    decision = decide_everywhere(app, plain.arn, resource_policy=policy(plain))
    assert [statement["policy"] for statement in decision["statements"]] == ["resource/request"]
    assert outcome(app, plain.arn, resource_policy=policy(reader)) == DENY
    assert outcome(app, reader.arn, resource_policy=policy(plain)) == ALLOW
    assert outcome(app, reader.arn, resource_policy=policy(reader, "Deny")) == EXPLICIT
    foreign = {"resource": f"arn:aws:shop::{OTHER}:order/1"}
    for place in (foreign, {"resource_owner": OTHER}):
        assert outcome(app, reader.arn, resource_policy=policy(reader), **place) == ALLOW
        assert outcome(app, reader.arn, resource_policy=policy(plain), **place) == DENY
        assert outcome(app, plain.arn, resource_policy=policy(plain), **place) == DENY
    assert outcome(app, reader.arn, resource_owner=OTHER) == DENY
    assert outcome(app, reader.arn, resource_owner=ACCOUNT, **foreign) == INVALID
    assert outcome(app, reader.arn, resource_owner="12") == INVALID
    for malformed in ("{", " ", policy_document(EVERYTHING)):
        assert outcome(app, reader.arn, resource_policy=malformed) == "MALFORMED_POLICY_DOCUMENT"
    assert outcome(app, reader.arn, resource_policy=policy(reader) + " " * 20480) == "TOO_LARGE"
    assert outcome(plain, "", resource_policy=policy(plain)) == FORBIDDEN
    assert outcome(plain, "", resource_owner=OTHER, **foreign) == FORBIDDEN


def test_supplied_policy_with_a_unique_id_ends_with_its_user(env, app):
    name = env.unique("Ada")
    user = env.as_root("CreateUser", UserName=name)["User"]
    shared = policy_document({"Principal": {"AWS": user["UserId"]}, "Action": "*"})
    assert outcome(app, user["Arn"], resource_policy=shared) == ALLOW
    env.as_root("DeleteUser", UserName=name)
    env.as_root("CreateUser", UserName=name)
    assert outcome(app, user["Arn"], resource_policy=shared) == DENY


def test_supplied_policy_never_replaces_records(env, app):
    eve, role, bucket = env.user(), create_role(env, EVERYTHING), "arn:aws:s3:::registered"
    _, account = env.member_account()
    adopted = env.root.call_ok("ResourceService/AdoptResource", arn=bucket, account_id=account)
    claim = {"arn": bucket, "account_id": account, "claim_id": adopted["resource"]["claim_id"]}
    env.root.call_ok("ResourceService/ActivateResource", **claim)
    public = policy_document({"Principal": "*", "Action": "*"})
    for request in (
        ("sts:AssumeRole", role),
        ("iam:DeleteRole", role),
        ("IAM:ListRoles", "*"),
        ("tidegate:Quarantine", app.arn),
        ("s3:GetObject", f"{bucket}/key"),
    ):
        assert outcome(app, eve.arn, *request, resource_policy=public) == INVALID, request
        assert outcome(app, eve.arn, *request, resource_owner=account) == INVALID, request
    assert outcome(app, eve.arn, "s3:GetObject", f"{bucket}/k", resource_owner=ACCOUNT) == DENY
    guarded = env.user(EVERYTHING, deny("aws:ResourceTag/env", "prod"))
    tags, fields = [("aws:ResourceTag/env", ["dev", "prod"])], {"action": "s3:GetObject"}
    assert outcome_with_entries(app, guarded.arn, tags, resource=bucket, **fields) == EXPLICIT


def test_audit_log_names_the_subject_but_not_the_token(env, app, issuer):
    role, resource = web_role(env, issuer, EVERYTHING), "arn:aws:audited:::1"
    token = issuer.token(sub="ada")
    subject = {"id": "bob", "attributes": {"tier": "private-value"}}
    decide_everywhere(app, role, resource=resource, web_identity_token=token)
    outcome(app, role, resource=resource, subject=subject, resource_owner=ACCOUNT)

    def search(*args):
        return env.cluster.tidegate("--at", "n1", "audit", "search", "-o", "json", *args).stdout

    wait_until(lambda: '"bob"' in search("--decisions"), "the last record")
    text = search("--decisions")
    recorded = [record["requestParameters"] for record in json.loads(text)["Records"]]
    common = {"principal": role, "action": "shop:Get", "resource": resource}
    assert common | {"subject": "ada", "provider": issuer.arn} in recorded
    assert common | {"subject": "bob", "tagKeys": ["tier"], "resourceOwner": ACCOUNT} in recorded
    assert token.split(".")[2] not in text + search("--limit", "1000")


def test_only_a_veto_has_a_message_unless_it_is_requested(env, app):
    user = env.user()
    arn = user.arn

    def messages(caller, principal: str, **fields) -> list[str]:
        resources = (f"{ORDERS}/1", "arn:aws:audited:::order/1")
        requests = [build(principal, "shop:Get", resource, **fields) for resource in resources]
        decisions = caller.call_ok("DecisionService/BatchAuthorize", requests=requests)["decisions"]
        assert [decision["effect"] for decision in decisions] == [DENY] * 2
        return [decision.get("message", "") for decision in decisions]

    for caller, principal in ((app, arn), (user, "")):
        assert messages(caller, principal) == [""] * 2
        assert all("not authorized" in m for m in messages(caller, principal, include_message=True))
    env.root.call_ok("UserStatusService/DisableUser", user_name=user.name, reason="Left")
    assert messages(app, arn) == ["the user is disabled"] * 2


def test_permission_to_query_follows_the_tags_of_a_cached_principal(env):
    app = env.user(
        {"Action": "tidegate:Authorize"},
        when("tidegate:Authorize", "aws:ResourceTag/private", "yes") | {"Effect": "Deny"},
    )
    user = env.user({"Action": "shop:Get"})
    arn = user.arn
    assert outcome(app, arn, "shop:Get") == ALLOW
    env.as_root("TagUser", UserName=user.name, Tags=[{"Key": "private", "Value": "yes"}])
    assert outcome(app, arn, "shop:Get") == FORBIDDEN
