"""Escalation by assuming, passing or recreating roles."""

import json
import time

import jwt

from support.callers import Key, policy_document, trust_policy
from support.escalation import (
    ADMIN,
    EVERYTHING,
    SESSION_NAME,
    arn_variants,
    both_protocols,
    boto3_only,
    grpc_only,
)
from support.identity_providers import OidcIssuer


def token_with_sub(issuer: OidcIssuer, sub) -> str:
    """Returns a token whose `sub` may have any type, which PyJWT would refuse to encode."""
    now = int(time.time())
    claims = {"iss": issuer.url, "sub": sub, "aud": "tide", "iat": now, "exp": now + 600}
    key = issuer.keys["one"][1]
    return jwt.api_jws.encode(
        json.dumps(claims).encode(), key, algorithm="ES256", headers={"kid": "one"}
    )


@both_protocols
def test_trust_policy_permission_is_per_role(env):
    """Permission to edit one trust policy does not let a user edit another."""
    small, admin = env.role("Small", trusted="root"), env.role("Admin", trusted=None)
    env.as_root("AttachRolePolicy", RoleName=admin, PolicyArn=ADMIN)
    eve = env.user(
        {"Action": "iam:UpdateAssumeRolePolicy", "Resource": env.arn(f"role/ops/{small}")},
        {"Action": "sts:AssumeRole"},
    )
    trust = trust_policy({"AWS": eve.arn}, "sts:AssumeRole")
    for name in (admin, admin.upper(), admin.lower()):
        env.assert_denied(eve, "UpdateAssumeRolePolicy", RoleName=name, PolicyDocument=trust)
    env.assert_denied(
        eve, "AssumeRole", RoleArn=env.arn(f"role/ops/{admin}"), RoleSessionName="work"
    )
    env.assert_allowed(eve, "UpdateAssumeRolePolicy", RoleName=small.upper(), PolicyDocument=trust)


@both_protocols
def test_instances_require_pass_role(env):
    """Giving a role to an instance requires `iam:PassRole`, directly or through a profile."""
    small, admin = env.role("Small", trusted="ec2"), env.role("Admin", trusted="ec2")
    env.as_root("AttachRolePolicy", RoleName=admin, PolicyArn=ADMIN)
    full, empty = env.unique("Full"), env.unique("Empty")
    for profile in (full, empty):
        env.as_root("CreateInstanceProfile", InstanceProfileName=profile)
    env.as_root("AddRoleToInstanceProfile", InstanceProfileName=full, RoleName=admin)
    eve = env.user()
    own = [
        {
            "Action": [
                "iam:AddRoleToInstanceProfile",
                "iam:RemoveRoleFromInstanceProfile",
                "tidegate:RegisterInstance",
            ]
        }
    ]
    passes = {"Action": "iam:PassRole", "Resource": env.arn(f"role/ops/{small}")}
    env.set_policy(eve, *own, passes)
    register = "InstanceService/RegisterInstance"
    for name in (admin, admin.swapcase()):
        env.assert_denied(eve, "AddRoleToInstanceProfile", InstanceProfileName=empty, RoleName=name)
        env.assert_denied(eve, register, role_name=name)
    for name in (full, full.swapcase()):
        env.assert_denied(eve, register, instance_profile_name=name)
    env.assert_allowed(eve, register, role_name=small)
    # An instance gets whichever role its profile has, so adding a role to a profile passes it.
    env.assert_denied(eve, register, or_invalid=True, instance_profile_name=empty)
    env.assert_denied(eve, "AddRoleToInstanceProfile", InstanceProfileName=empty, RoleName=admin)
    # Permission to pass the role to another service does not cover instances.
    elsewhere = {"Condition": {"StringEquals": {"iam:PassedToService": "lambda.amazonaws.com"}}}
    env.set_policy(eve, *own, {**passes, **elsewhere})
    env.assert_denied(eve, register, role_name=small)
    env.assert_denied(eve, "AddRoleToInstanceProfile", InstanceProfileName=empty, RoleName=small)


@both_protocols
def test_denied_role_cannot_be_assumed_by_another_arn(env):
    """Other spellings of a role's ARN bypass neither a deny nor a missing allow."""
    admin = env.role("Admin", trusted="root")
    env.as_root("AttachRolePolicy", RoleName=admin, PolicyArn=ADMIN)
    arn = env.arn(f"role/ops/{admin}")
    eve = env.user(
        {"Action": "sts:AssumeRole"},
        {"Effect": "Deny", "Action": "sts:AssumeRole", "Resource": arn},
    )
    for spelling in (
        arn,
        *arn_variants(arn),
        arn.upper(),
        f"{arn}/",
        arn.replace("role/", "role//"),
    ):
        env.assert_denied(
            eve, "AssumeRole", or_invalid=True, RoleArn=spelling, RoleSessionName="work"
        )
    # An allow on ARNs that name no role does not help either.
    env.set_policy(eve, {"Action": "sts:AssumeRole", "Resource": arn_variants(arn)})
    for spelling in (arn, *arn_variants(arn)):
        env.assert_denied(
            eve, "AssumeRole", or_invalid=True, RoleArn=spelling, RoleSessionName="work"
        )


@both_protocols
def test_trust_does_not_transfer_to_a_reused_name(env):
    """A user that is recreated with, or renamed to, a trusted name is not trusted."""
    ada = env.user({"Action": "sts:AssumeRole"})
    role = env.role("Trusting", trusted=ada.arn)
    request = {"RoleArn": env.arn(f"role/ops/{role}"), **SESSION_NAME}
    env.assert_allowed(ada, "AssumeRole", **request)
    env.as_root("DeleteAccessKey", UserName=ada.name, AccessKeyId=ada.key.id)
    env.as_root("DeleteUserPolicy", UserName=ada.name, PolicyName="Own")
    env.as_root("DeleteUser", UserName=ada.name)

    def key() -> Key:
        return Key.of(env.as_root("CreateAccessKey", UserName=ada.name)["AccessKey"])

    env.as_root("CreateUser", UserName=ada.name, Path="/staff/")
    again = env.caller(key(), ada.name)
    env.set_policy(again, {"Action": "sts:AssumeRole"})
    env.assert_denied(again, "AssumeRole", **request)
    env.as_root("UpdateUser", UserName=ada.name, NewUserName=env.unique("Old"))
    env.as_root(
        "UpdateUser", UserName=env.user({"Action": "sts:AssumeRole"}).name, NewUserName=ada.name
    )
    env.assert_denied(env.caller(key(), ada.name), "AssumeRole", **request)


@both_protocols
def test_service_linked_roles_cannot_be_forged_or_modified(env):
    """Not even an administrator can imitate or modify a service-linked role."""
    boss = env.user(EVERYTHING)
    trust = trust_policy({"AWS": boss.arn}, "sts:AssumeRole")
    path = "/aws-service-role/ecs.amazonaws.com/"
    reserved = env.call(
        boss,
        "CreateRole",
        RoleName=env.unique("AWSServiceRoleForECS"),
        Path=path,
        AssumeRolePolicyDocument=trust,
    )
    assert not reserved.ok, reserved
    created = env.as_root(
        "CreateServiceLinkedRole",
        AWSServiceName="autoscaling.amazonaws.com",
        CustomSuffix=env.unique("Blue"),
    )
    role = created["Role"]["RoleName"]
    for operation, extra in (
        ("UpdateAssumeRolePolicy", {"PolicyDocument": trust}),
        ("AttachRolePolicy", {"PolicyArn": ADMIN}),
        ("PutRolePolicy", {"PolicyName": "all", "PolicyDocument": policy_document(EVERYTHING)}),
    ):
        response = env.call(boss, operation, RoleName=role.swapcase(), **extra)
        assert response.code in ("UnmodifiableEntity", "UNMODIFIABLE_ENTITY"), (
            f"{operation}: {response}"
        )


@both_protocols
def test_trust_by_user_arn_needs_no_policy_but_obeys_deny(env):
    """A role that names a user of its account needs no allow, but a deny still applies."""
    eve = env.user()
    request = {"RoleArn": env.arn(f"role/ops/{env.role('Open', trusted=eve.arn)}"), **SESSION_NAME}
    env.assert_allowed(eve, "AssumeRole", **request)
    env.assert_denied(env.user({"Action": "sts:AssumeRole"}), "AssumeRole", **request)
    env.set_policy(eve, {"Effect": "Deny", "Action": "sts:AssumeRole"})
    env.assert_denied(eve, "AssumeRole", **request)


@grpc_only
def test_instance_does_not_follow_a_reused_name(env):
    """An instance keeps its role and profile, and ignores later ones with their names."""
    small, other, admin = (
        env.role(prefix, trusted="ec2") for prefix in ("Small", "Other", "Admin")
    )
    profile = {"InstanceProfileName": env.unique("Web")}
    env.as_root("CreateInstanceProfile", **profile)
    env.as_root("AddRoleToInstanceProfile", **profile, RoleName=other)
    passes = {
        "Action": "iam:PassRole",
        "Resource": [env.arn(f"role/ops/{small}"), env.arn(f"role/ops/{other}")],
    }
    eve = env.user({"Action": "tidegate:RegisterInstance"}, passes)
    anonymous = env.caller(None, "nobody")
    register = "InstanceService/RegisterInstance"
    by_role = env.assert_allowed(eve, register, role_name=small)["instance_secret"]
    by_profile = env.assert_allowed(
        eve, register, instance_profile_name=profile["InstanceProfileName"]
    )["instance_secret"]
    # Rejecting these deletions would be just as safe.
    trust = trust_policy({"Service": "ec2.amazonaws.com"}, "sts:AssumeRole")
    if env.call(env.root, "DeleteRole", RoleName=small).ok:
        env.as_root("CreateRole", RoleName=small, Path="/admins/", AssumeRolePolicyDocument=trust)
        env.as_root("AttachRolePolicy", RoleName=small, PolicyArn=ADMIN)
    env.as_root("RemoveRoleFromInstanceProfile", **profile, RoleName=other)
    if env.call(env.root, "DeleteInstanceProfile", **profile).ok:
        env.as_root("CreateInstanceProfile", **profile)
    env.as_root("AttachRolePolicy", RoleName=admin, PolicyArn=ADMIN)
    env.as_root("AddRoleToInstanceProfile", **profile, RoleName=admin)
    env.as_root("GetInstanceProfile", **profile)
    powerful = []
    for source, secret in (("role", by_role), ("profile", by_profile)):
        response = env.call(anonymous, "WorkloadService/GetRoleCredentials", instance_secret=secret)
        if response.ok and env.call(env.session(response.body), "ListRoles").ok:
            powerful.append(source)
    assert not powerful, f"instances gained an admin role through: {powerful}"


@grpc_only
def test_trust_policy_deny_applies_to_providers_and_instances(env):
    """A deny by role tag or by time also stops web identities and instances."""
    issuer, anonymous, accepted = OidcIssuer(), env.caller(None, "nobody"), []
    issuer.add("one", "ES256")
    body = env.as_root("CreateOpenIDConnectProvider", Url=issuer.url, ClientIDList=["tide"])
    provider = body["OpenIDConnectProviderArn"]
    token = {"StringEquals": {f"{issuer.name}:aud": "tide"}}
    trusted = (
        {
            "Principal": {"Federated": provider},
            "Action": "sts:AssumeRoleWithWebIdentity",
            "Condition": token,
        },
        {"Principal": {"Service": "ec2.amazonaws.com"}, "Action": "sts:AssumeRole"},
    )
    open_to = [{"Effect": "Allow"} | statement for statement in trusted]
    for label, condition in (
        ("tag", {"StringEquals": {"aws:ResourceTag/Locked": "yes"}}),
        ("time", {"DateGreaterThan": {"aws:CurrentTime": "2020-01-01T00:00:00Z"}}),
    ):
        role, policy = env.unique("Locked"), {"Version": "2012-10-17", "Statement": open_to}
        tags = [{"Key": "Locked", "Value": "yes"}]
        env.as_root(
            "CreateRole", RoleName=role, AssumeRolePolicyDocument=json.dumps(policy), Tags=tags
        )
        body = env.assert_allowed(env.root, "InstanceService/RegisterInstance", role_name=role)
        secret = body["instance_secret"]
        never = {
            "Effect": "Deny",
            "Principal": {"AWS": "*"},
            "Action": "sts:AssumeRole*",
            "Condition": condition,
        }
        env.as_root(
            "UpdateAssumeRolePolicy",
            RoleName=role,
            PolicyDocument=json.dumps(policy | {"Statement": [*open_to, never]}),
        )
        request = {
            "RoleArn": env.arn(f"role/{role}"),
            **SESSION_NAME,
            "WebIdentityToken": issuer.token(),
        }
        if anonymous.call("sts AssumeRoleWithWebIdentity", request).ok:
            accepted.append(f"a provider despite the {label}")
        if anonymous.call("WorkloadService/GetRoleCredentials", {"instance_secret": secret}).ok:
            accepted.append(f"an instance despite the {label}")
    assert not accepted, f"admitted {', '.join(accepted)}"


@boto3_only
def test_sub_condition_reads_only_the_exact_claim(env):
    """A condition on `sub` ignores claims with a similar name, value or type."""
    issuer = OidcIssuer()
    issuer.add("one", "ES256")
    body = env.as_root("CreateOpenIDConnectProvider", Url=issuer.url, ClientIDList=["tide"])
    provider = body["OpenIDConnectProviderArn"]
    condition = {"StringEquals": {f"{issuer.name}:sub": "admin", f"{issuer.name}:aud": "tide"}}
    role = env.unique("Ci")
    trust = trust_policy({"Federated": provider}, "sts:AssumeRoleWithWebIdentity", condition)
    arn = env.as_root("CreateRole", RoleName=role, AssumeRolePolicyDocument=trust)["Role"]["Arn"]
    anonymous = env.caller(None, "nobody")
    request = {"RoleArn": arn, **SESSION_NAME}
    env.assert_allowed(
        anonymous,
        "AssumeRoleWithWebIdentity",
        **request,
        WebIdentityToken=issuer.token(sub="admin"),
    )
    for other in ("SUB", "Sub", "sUb", f"{issuer.name}:sub"):
        for order in ({"sub": "eve", other: "admin"}, {other: "admin", "sub": "eve"}):
            env.assert_denied(
                anonymous,
                "AssumeRoleWithWebIdentity",
                **request,
                WebIdentityToken=issuer.token(**order),
            )
    for sub in ("Admin", "admin ", ["admin"], ["eve", "admin"]):
        response = env.call(
            anonymous,
            "AssumeRoleWithWebIdentity",
            **request,
            WebIdentityToken=token_with_sub(issuer, sub),
        )
        assert not response.ok, f"sub {sub!r} was accepted as admin"
    issuer.close()
