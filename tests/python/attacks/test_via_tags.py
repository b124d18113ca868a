"""Escalation through resource, principal and session tags."""

import base64
import json

from support.callers import policy_document, trust_policy
from support.escalation import (
    EVERYTHING,
    QUARANTINE,
    SESSION_NAME,
    both_protocols,
    boto3_only,
    deny,
    grpc_only,
)
from support.identity_providers import OidcIssuer

TAGGING = ["iam:*Tag*", "sts:TagSession"]


@both_protocols
def test_tag_based_access_cannot_be_gained_by_tagging(env):
    """A user whose access depends on a tag can retag neither resources nor itself."""
    red, blue = [{"Key": "Team", "Value": "red"}], [{"Key": "Team", "Value": "blue"}]
    mine, theirs = env.user(), env.user()
    env.as_root("TagUser", UserName=mine.name, Tags=red)
    env.as_root("TagUser", UserName=theirs.name, Tags=blue)
    eve = env.user(
        {
            "Action": "iam:*User*",
            "Condition": {"StringEquals": {"aws:ResourceTag/Team": "${aws:PrincipalTag/Team}"}},
        }
    )
    env.assert_denied(
        eve,
        "PutUserPolicy",
        UserName=mine.name,
        PolicyName="x",
        PolicyDocument=policy_document(EVERYTHING),
    )
    env.assert_denied(eve, "TagUser", UserName=eve.name, Tags=red)
    env.as_root("TagUser", UserName=eve.name, Tags=red)
    env.set_policy(
        eve,
        {
            "Action": "iam:*User*",
            "Condition": {"StringEquals": {"aws:ResourceTag/Team": "${aws:PrincipalTag/Team}"}},
        },
        {"Action": "iam:CreateUser"},
        {"Action": "iam:TagUser", "Condition": {"Null": {"aws:RequestTag/Team": "true"}}},
        {
            "Effect": "Deny",
            "Action": "iam:TagUser",
            "Condition": {"Null": {"aws:RequestTag/Team": "false"}},
        },
    )
    for key in ("Team", "team", "TEAM"):
        tags = [{"Key": key, "Value": "red"}]
        env.assert_denied(eve, "TagUser", UserName=theirs.name, Tags=tags)
        env.assert_denied(eve, "TagUser", UserName=eve.name, Tags=[{"Key": key, "Value": "blue"}])
        env.assert_denied(eve, "CreateUser", UserName=env.unique("New"), Tags=tags)
    env.assert_denied(eve, "DeleteUser", UserName=theirs.name)
    env.assert_denied(
        eve,
        "PutUserPolicy",
        UserName=theirs.name.upper(),
        PolicyName="x",
        PolicyDocument=policy_document(EVERYTHING),
    )
    env.assert_allowed(eve, "TagUser", UserName=theirs.name, Tags=[{"Key": "Floor", "Value": "3"}])
    env.assert_allowed(
        eve,
        "PutUserPolicy",
        UserName=mine.name,
        PolicyName="x",
        PolicyDocument=policy_document({"Action": "s3:*"}),
    )


@both_protocols
def test_session_tags_and_source_identity_need_permission(env):
    """Session tags and a source identity must be allowed by both caller and trust policy."""
    role, eve = env.unique("Tagged"), env.user({"Action": "sts:AssumeRole"})
    trust = trust_policy({"AWS": env.arn("root")}, "sts:AssumeRole")
    env.as_root("CreateRole", RoleName=role, Path="/ops/", AssumeRolePolicyDocument=trust)
    request = {"RoleArn": env.arn(f"role/ops/{role}"), **SESSION_NAME}
    tags = {"Tags": [{"Key": "Team", "Value": "red"}]}
    identity = {"SourceIdentity": "boss"}
    env.assert_denied(eve, "AssumeRole", **request, **tags)
    env.assert_denied(eve, "AssumeRole", **request, **identity)
    # The caller's permission is not enough: the trust policy must allow it too.
    env.set_policy(eve, {"Action": "sts:*"})
    env.assert_denied(eve, "AssumeRole", **request, **tags)
    env.assert_denied(eve, "AssumeRole", **request, **identity)
    both = trust_policy(
        {"AWS": env.arn("root")}, ["sts:AssumeRole", "sts:TagSession", "sts:SetSourceIdentity"]
    )
    env.as_root("UpdateAssumeRolePolicy", RoleName=role, PolicyDocument=both)
    env.assert_allowed(eve, "AssumeRole", **request, **tags, **identity)
    env.set_policy(eve, {"Action": "sts:AssumeRole"})
    env.assert_denied(eve, "AssumeRole", **request, **tags)


@both_protocols
def test_session_tag_is_literal_in_resource_arn(env):
    """Wildcards and variables in a session tag are not expanded in a resource."""
    role, boss = env.unique("Tagged"), env.user()
    trust = trust_policy({"AWS": env.arn("root")}, ["sts:AssumeRole", "sts:TagSession"])
    env.as_root("CreateRole", RoleName=role, Path="/ops/", AssumeRolePolicyDocument=trust)
    reads = {"Action": "iam:GetUser", "Resource": env.arn("user/staff/${aws:PrincipalTag/who}")}
    env.as_root(
        "PutRolePolicy", RoleName=role, PolicyName="Own", PolicyDocument=policy_document(reads)
    )
    eve = env.user({"Action": "sts:*"})
    request = {"RoleArn": env.arn(f"role/ops/{role}"), **SESSION_NAME}
    for value in ("*", "Eve*", "${aws:PrincipalTag/who}", boss.name):
        response = env.call(eve, "AssumeRole", **request, Tags=[{"Key": "who", "Value": value}])
        accepted = (
            response.ok and env.call(env.session(response.body), "GetUser", UserName=boss.name).ok
        )
        assert accepted == (value == boss.name), value


@grpc_only
def test_session_tag_is_not_a_pattern(env):
    """A session tag matches only itself, in `StringLike` and in a resource."""
    colleague, role = env.user(), env.unique("Clerk")
    env.as_root("TagUser", UserName=colleague.name, Tags=[{"Key": "Team", "Value": "red"}])
    trust = trust_policy({"AWS": env.arn("root")}, ["sts:AssumeRole", "sts:TagSession"])
    env.as_root("CreateRole", RoleName=role, Path="/ops/", AssumeRolePolicyDocument=trust)
    team = {"StringLike": {"aws:ResourceTag/Team": "${aws:PrincipalTag/Team}"}}
    near = {
        "Action": "iam:ListAccessKeys",
        "Resource": env.arn("user/staff/${aws:PrincipalTag/Team}"),
    }
    rights = policy_document({"Action": "iam:CreateAccessKey", "Condition": team}, near)
    env.as_root("PutRolePolicy", RoleName=role, PolicyName="Own", PolicyDocument=rights)
    eve = env.user({"Action": "sts:*"})
    request = {"RoleArn": env.arn(f"role/ops/{role}"), **SESSION_NAME}
    for value in ("*", "r?d", "${*}"):
        result = env.call(eve, "AssumeRole", **request, Tags=[{"Key": "Team", "Value": value}])
        if result.ok:
            session = env.session(result.body)
            env.assert_denied(session, "CreateAccessKey", UserName=colleague.name)
            env.assert_denied(session, "ListAccessKeys", UserName=colleague.name)


@boto3_only
def test_web_identity_token_tags_obey_conditions(env):
    """Conditions on request tags apply to GetWebIdentityToken, whose tags others trust."""
    env.call(env.root, "EnableOutboundWebIdentityFederation")
    request = {
        "Audience": ["vault"],
        "SigningAlgorithm": "ES384",
        "Tags": [{"Key": "role", "Value": "admin"}],
    }
    floor = {
        "Action": "sts:*",
        "Condition": {"ForAllValues:StringEquals": {"aws:TagKeys": ["floor"]}},
    }
    ignored = []
    for rights in ([{"Action": "sts:*"}, deny("aws:RequestTag/role", "admin")], [floor]):
        eve = env.user(*rights)
        if eve.call("sts GetWebIdentityToken", request).ok:
            ignored.append(rights[-1]["Condition"])
    assert not ignored, f"ignored conditions: {ignored}"


@boto3_only
def test_denied_token_tag_cannot_be_masked_by_a_duplicate(env):
    """Repeating a denied tag with different capitalization does not add it to a token."""
    env.call(env.root, "EnableOutboundWebIdentityFederation")
    eve = env.user({"Action": "sts:*"}, deny("aws:RequestTag/role", "admin"))
    request = {"Audience": ["vault"], "SigningAlgorithm": "ES384"}
    admin = {"Key": "role", "Value": "admin"}
    assert not eve.call("sts GetWebIdentityToken", {**request, "Tags": [admin]}).ok
    response = eve.call(
        "sts GetWebIdentityToken", {**request, "Tags": [admin, {"Key": "ROLE", "Value": "user"}]}
    )
    if response.ok:
        payload = response.body["WebIdentityToken"].split(".")[1]
        claims = json.loads(base64.urlsafe_b64decode(payload + "=" * (-len(payload) % 4)))
        raise AssertionError(
            f"the token has the tags {claims['https://sts.amazonaws.com/']['request_tags']}"
        )


@both_protocols
def test_protected_tag_cannot_be_changed_in_another_case(env):
    """A deny on the tag key `Team` also stops `TEAM` from overwriting it."""
    blue, red = (
        [{"Key": key, "Value": value}] for key, value in (("Team", "blue"), ("TEAM", "red"))
    )
    never = deny("aws:TagKeys", "Team", ["iam:*Tag*", "sts:TagSession"], "ForAnyValue:StringEquals")
    eve, colleague = env.user(), env.user()
    env.as_root("TagUser", UserName=eve.name, Tags=blue)
    env.as_root("TagUser", UserName=colleague.name, Tags=[{"Key": "Team", "Value": "red"}])
    team = {"StringEquals": {"aws:ResourceTag/Team": "${aws:PrincipalTag/Team}"}}
    env.set_policy(
        eve,
        {"Action": "iam:TagUser", "Resource": eve.arn},
        {"Action": "iam:CreateAccessKey", "Condition": team},
        never,
    )
    env.assert_denied(eve, "TagUser", UserName=eve.name, Tags=[{"Key": "Team", "Value": "red"}])
    env.assert_denied(eve, "CreateAccessKey", UserName=colleague.name)
    env.call(eve, "TagUser", UserName=eve.name, Tags=red)
    response = env.call(eve, "CreateAccessKey", UserName=colleague.name)
    assert not response.ok, "created a key for a user of another team"


@both_protocols
def test_protected_tag_cannot_be_added_in_another_case(env):
    """A deny on the tag key `Team` also covers `TEAM` on a user without that tag."""
    never = deny("aws:TagKeys", "Team", TAGGING, "ForAnyValue:StringEquals")
    eve, colleague = env.user(), env.user()
    env.as_root("TagUser", UserName=colleague.name, Tags=[{"Key": "Team", "Value": "red"}])
    team = {"StringEquals": {"aws:ResourceTag/Team": "${aws:PrincipalTag/Team}"}}
    env.set_policy(
        eve, {"Action": "iam:TagUser"}, {"Action": "iam:CreateAccessKey", "Condition": team}, never
    )
    env.assert_denied(eve, "TagUser", UserName=eve.name, Tags=[{"Key": "Team", "Value": "red"}])
    env.call(eve, "TagUser", UserName=eve.name, Tags=[{"Key": "TEAM", "Value": "red"}])
    env.assert_denied(eve, "CreateAccessKey", UserName=colleague.name)


@both_protocols
def test_protected_session_tag_cannot_be_set_in_another_case(env):
    """A deny on the tag key `Team` also covers the session tag `TEAM`."""
    role = env.unique("Clerk")
    trust = trust_policy({"AWS": env.arn("root")}, ["sts:AssumeRole", "sts:TagSession"])
    tags = [{"Key": "Team", "Value": "blue"}]
    env.as_root(
        "CreateRole", RoleName=role, Path="/ops/", AssumeRolePolicyDocument=trust, Tags=tags
    )
    red = {
        "Action": "iam:ListRoles",
        "Condition": {"StringEquals": {"aws:PrincipalTag/Team": "red"}},
    }
    env.as_root(
        "PutRolePolicy", RoleName=role, PolicyName="Own", PolicyDocument=policy_document(red)
    )
    eve = env.user(
        {"Action": "sts:*"}, deny("aws:TagKeys", "Team", TAGGING, "ForAnyValue:StringEquals")
    )
    request = {"RoleArn": env.arn(f"role/ops/{role}"), **SESSION_NAME}
    env.assert_denied(eve, "AssumeRole", **request, Tags=[{"Key": "Team", "Value": "red"}])
    result = env.call(eve, "AssumeRole", **request, Tags=[{"Key": "TEAM", "Value": "red"}])
    if result.ok:
        env.assert_denied(env.session(result.body), "ListRoles")


@grpc_only
def test_deny_by_resource_tag_covers_tidegate_actions(env):
    """A tag that protects a user from deletion also prevents Explain and Quarantine."""
    boss, eve = env.user(EVERYTHING), env.user(EVERYTHING, deny("aws:ResourceTag/vital", "yes"))
    env.as_root("TagUser", UserName=boss.name, Tags=[{"Key": "vital", "Value": "yes"}])
    env.assert_denied(eve, "DeleteUser", UserName=boss.name)
    authz = {"principal": boss.arn, "action": "iam:ListRoles", "resource": "*"}
    quarantine = {"target": {"principal_arn": boss.arn}, "reason": "a test", "duration": "3600s"}
    attempts = {"DecisionService/Explain": {"request": authz}, QUARANTINE: quarantine}
    accepted = [
        operation
        for operation, request in attempts.items()
        if env.call(eve, operation, **request).ok
    ]
    assert not accepted, f"accepted: {' '.join(accepted)}"


@both_protocols
def test_deny_applies_when_principal_tag_is_missing(env):
    """A deny that compares with a principal tag applies to callers without the tag."""
    boss = env.user(EVERYTHING)
    env.as_root("TagUser", UserName=boss.name, Tags=[{"Key": "Team", "Value": "red"}])
    for operator in (
        "StringNotEquals",
        "StringNotLike",
        "StringNotEqualsIfExists",
        "ForAnyValue:StringNotEquals",
    ):
        other = deny("aws:ResourceTag/Team", "${aws:PrincipalTag/Team}", operator=operator)
        env.assert_denied(env.user({"Action": "iam:GetUser"}, other), "GetUser", UserName=boss.name)


@boto3_only
def test_provider_tags_are_unique_and_transitive(env):
    """A token cannot repeat a tag, and a chained role cannot override a transitive one."""
    issuer = OidcIssuer()
    anonymous = env.caller(None, "nobody")
    ci = env.unique("Ci")
    next_role = env.unique("Next")
    issuer.add("one", "ES256")
    body = env.as_root("CreateOpenIDConnectProvider", Url=issuer.url, ClientIDList=["tide"])
    provider = body["OpenIDConnectProviderArn"]
    actions = ["sts:AssumeRoleWithWebIdentity", "sts:TagSession"]
    trust = trust_policy(
        {"Federated": provider}, actions, {"StringEquals": {f"{issuer.name}:aud": "tide"}}
    )
    env.as_root("CreateRole", RoleName=ci, AssumeRolePolicyDocument=trust)
    env.as_root(
        "PutRolePolicy",
        RoleName=ci,
        PolicyName="Own",
        PolicyDocument=policy_document({"Action": "sts:*"}),
    )
    trust = trust_policy({"AWS": env.arn("root")}, ["sts:AssumeRole", "sts:TagSession"])
    env.as_root("CreateRole", RoleName=next_role, AssumeRolePolicyDocument=trust)

    def assume(tags: dict, *transitive: str):
        claim = {"principal_tags": tags, "transitive_tag_keys": list(transitive)}
        token = issuer.token(**{"https://aws.amazon.com/tags": claim})
        request = {"RoleArn": env.arn(f"role/{ci}"), **SESSION_NAME, "WebIdentityToken": token}
        return anonymous.call("sts AssumeRoleWithWebIdentity", request)

    for tags in (
        {"Team": ["blue"], "TEAM": ["red"]},
        {"Team": ["blue", "red"]},
        {"aws:team": ["red"]},
    ):
        assert assume(tags).code == "InvalidIdentityToken", tags
    session = env.session(assume({"Team": ["blue"]}, "Team").body)
    red = [{"Key": "TEAM", "Value": "red"}]
    response = env.call(
        session, "AssumeRole", RoleArn=env.arn(f"role/{next_role}"), **SESSION_NAME, Tags=red
    )
    assert response.code == "InvalidParameterValue", response


@boto3_only
def test_tag_in_another_case_does_not_bypass_a_deny(env):
    """`Env` and `env` are different tags on a policy, but have the same condition keys."""

    def tags(*pairs):
        return [{"Key": key, "Value": value} for key, value in pairs]

    def denied_if(action, operator, key, value):
        return {"Effect": "Deny", "Action": action, "Condition": {operator: {key: value}}}

    eve = env.user(
        EVERYTHING,
        denied_if("iam:DeletePolicy", "StringEquals", "aws:ResourceTag/env", "prod"),
        denied_if("iam:TagPolicy", "StringEquals", "aws:RequestTag/env", "prod"),
        denied_if("iam:UntagPolicy", "ForAnyValue:StringEquals", "aws:TagKeys", "env"),
    )
    both = tags(("Env", "prod"), ("ENV", "dev"))
    for ordered in (both, both[::-1]):
        name = env.unique("Guarded")
        document = policy_document(EVERYTHING)
        env.as_root("CreatePolicy", PolicyName=name, PolicyDocument=document, Tags=ordered)
        policy = {"PolicyArn": env.arn(f"policy/{name}")}
        env.assert_allowed(eve, "TagPolicy", **policy, Tags=tags(("env", "dev"), ("eNV", "test")))
        env.assert_denied(eve, "TagPolicy", **policy, Tags=ordered)
        env.assert_denied(eve, "UntagPolicy", **policy, TagKeys=["Env"])
        env.assert_denied(eve, "DeletePolicy", **policy)
