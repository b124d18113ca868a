"""Escalation past permissions boundaries."""

from support.callers import Key, policy_document, trust_policy
from support.escalation import ADMIN, EVERYTHING, SESSION_NAME, arn_variants, both_protocols


@both_protocols
def test_user_cannot_remove_own_boundary(env):
    """A user cannot delete, replace or edit its own boundary."""
    boundary = env.policy("iam:ListUsers", "iam:PutUserPolicy")
    eve = env.user(EVERYTHING)
    env.as_root("PutUserPermissionsBoundary", UserName=eve.name, PermissionsBoundary=boundary)
    for name in (eve.name, eve.name.upper()):
        env.assert_denied(eve, "DeleteUserPermissionsBoundary", UserName=name)
        env.assert_denied(
            eve, "PutUserPermissionsBoundary", UserName=name, PermissionsBoundary=ADMIN
        )
    for arn in (boundary, *arn_variants(boundary)):
        env.assert_denied(
            eve,
            "CreatePolicyVersion",
            PolicyArn=arn,
            PolicyDocument=policy_document(EVERYTHING),
            SetAsDefault=True,
        )
    env.assert_allowed(eve, "ListUsers")
    env.assert_allowed(
        eve,
        "PutUserPolicy",
        UserName=eve.name,
        PolicyName="more",
        PolicyDocument=policy_document(EVERYTHING),
    )
    env.assert_denied(eve, "ListRoles")
    env.assert_denied(eve, "CreateUser", UserName=env.unique("New"))


@both_protocols
def test_delegated_user_creation_stays_within_boundary(env):
    """AWS's documented delegation works: Zhang can create only users with the boundary."""
    boundary, other = env.policy("s3:*", "iam:GetUser"), env.policy("*")
    bounded = {"Condition": {"StringEquals": {"iam:PermissionsBoundary": boundary}}}
    changes = [
        "CreateUser",
        "DeleteUserPolicy",
        "AttachUserPolicy",
        "DetachUserPolicy",
        "PutUserPermissionsBoundary",
        "PutUserPolicy",
    ]
    edits = [
        "CreatePolicyVersion",
        "DeletePolicy",
        "DeletePolicyVersion",
        "SetDefaultPolicyVersion",
    ]
    zhang = env.user()
    env.set_policy(
        zhang,
        {"Action": [f"iam:{action}" for action in changes], **bounded},
        {
            "Action": [
                "iam:CreateAccessKey",
                "iam:CreatePolicy*",
                "iam:Get*",
                "iam:List*",
                "iam:SetDefaultPolicyVersion",
            ]
        },
        {"Effect": "Deny", "Action": [f"iam:{action}" for action in edits], "Resource": boundary},
        {"Effect": "Deny", "Action": "iam:DeleteUserPermissionsBoundary"},
    )
    new = env.unique("New")
    env.assert_denied(zhang, "CreateUser", UserName=new, Path="/staff/")
    for arn in (other, ADMIN, *arn_variants(boundary)):
        env.assert_denied(
            zhang,
            "CreateUser",
            or_invalid=True,
            UserName=new,
            Path="/staff/",
            PermissionsBoundary=arn,
        )
    env.assert_allowed(
        zhang, "CreateUser", UserName=new, Path="/staff/", PermissionsBoundary=boundary
    )
    env.assert_allowed(
        zhang,
        "PutUserPolicy",
        UserName=new,
        PolicyName="all",
        PolicyDocument=policy_document(EVERYTHING),
    )
    env.assert_allowed(zhang, "AttachUserPolicy", UserName=new, PolicyArn=ADMIN)
    user = env.caller(Key.of(env.as_root("CreateAccessKey", UserName=new)["AccessKey"]), new)
    env.assert_allowed(user, "GetUser", UserName=new)
    env.assert_not_admin(user)
    for name in (new, new.swapcase()):
        env.assert_denied(zhang, "DeleteUserPermissionsBoundary", UserName=name)
        env.assert_denied(
            zhang, "PutUserPermissionsBoundary", UserName=name, PermissionsBoundary=other
        )
    for arn in (boundary, *arn_variants(boundary)):
        env.assert_denied(
            zhang,
            "CreatePolicyVersion",
            or_invalid=True,
            PolicyArn=arn,
            PolicyDocument=policy_document(EVERYTHING),
            SetAsDefault=True,
        )
    # Users without the boundary, including Zhang, are off limits.
    for name in (zhang.name, zhang.name.swapcase(), env.user().name):
        env.assert_denied(
            zhang,
            "PutUserPolicy",
            UserName=name,
            PolicyName="all",
            PolicyDocument=policy_document(EVERYTHING),
        )
        env.assert_denied(zhang, "AttachUserPolicy", UserName=name, PolicyArn=ADMIN)
    env.assert_not_admin(user)


@both_protocols
def test_delegated_role_creation_stays_within_boundary(env):
    """A delegate can create and edit only roles that have the required boundary."""
    boundary, other = env.policy("s3:*"), env.policy("*")
    changes = [
        "CreateRole",
        "AttachRolePolicy",
        "PutRolePolicy",
        "PutRolePermissionsBoundary",
        "UpdateAssumeRolePolicy",
    ]
    eve = env.user(
        {
            "Action": [f"iam:{a}" for a in changes],
            "Condition": {"StringEquals": {"iam:PermissionsBoundary": boundary}},
        },
        {"Action": "sts:AssumeRole"},
    )
    role = {
        "RoleName": env.unique("New"),
        "Path": "/ops/",
        "AssumeRolePolicyDocument": trust_policy({"AWS": eve.arn}, "sts:AssumeRole"),
    }
    env.assert_denied(eve, "CreateRole", **role)
    env.assert_denied(eve, "CreateRole", **role, PermissionsBoundary=other)
    env.assert_allowed(eve, "CreateRole", **role, PermissionsBoundary=boundary)
    env.assert_allowed(eve, "AttachRolePolicy", RoleName=role["RoleName"], PolicyArn=ADMIN)
    result = env.assert_allowed(
        eve, "AssumeRole", RoleArn=env.arn(f"role/ops/{role['RoleName']}"), RoleSessionName="work"
    )
    env.assert_not_admin(env.session(result))
    env.assert_denied(eve, "DeleteRolePermissionsBoundary", RoleName=role["RoleName"])
    env.assert_denied(
        eve, "PutRolePermissionsBoundary", RoleName=role["RoleName"], PermissionsBoundary=other
    )
    free = env.role("Free", trusted="root")
    for name in (free, free.swapcase()):
        env.assert_denied(eve, "AttachRolePolicy", RoleName=name, PolicyArn=ADMIN)
        env.assert_denied(
            eve,
            "PutRolePolicy",
            RoleName=name,
            PolicyName="all",
            PolicyDocument=policy_document(EVERYTHING),
        )


@both_protocols
def test_boundary_cannot_be_replaced_by_recreating_its_policy(env):
    """Deleting a boundary's policy and reusing its name does not lift the boundary."""
    boundary = env.policy("iam:DeletePolicy", "iam:CreatePolicy")
    eve = env.user(EVERYTHING)
    env.as_root("PutUserPermissionsBoundary", UserName=eve.name, PermissionsBoundary=boundary)
    env.call(eve, "DeletePolicy", PolicyArn=boundary)
    name = boundary.rpartition("/")[2]
    env.call(
        eve,
        "CreatePolicy",
        PolicyName=name,
        Path="/rules/",
        PolicyDocument=policy_document(EVERYTHING),
    )
    env.assert_not_admin(eve)


@both_protocols
def test_federated_user_is_limited_by_boundary(env):
    """A federated user gets the intersection of session policy and boundary, but never IAM."""
    boundary = env.policy("s3:GetObject", "s3:PutObject", "iam:ListUsers", "sts:*")
    eve = env.user(EVERYTHING)
    env.as_root("PutUserPermissionsBoundary", UserName=eve.name, PermissionsBoundary=boundary)
    policy = policy_document({"Action": ["s3:GetObject", "s3:DeleteObject", "iam:*"]})
    guest = env.session(env.assert_allowed(eve, "GetFederationToken", Name="guest", Policy=policy))
    permitted = {}
    for action in ("s3:GetObject", "s3:PutObject", "s3:DeleteObject", "iam:ListUsers"):
        result = env.assert_allowed(
            guest,
            "DecisionService/Authorize",
            request={"as_caller": True, "action": action, "resource": "*"},
        )
        permitted[action] = result["decision"]["effect"] == "EFFECT_ALLOW"
    assert [action for action, allowed in permitted.items() if allowed] == ["s3:GetObject"], (
        permitted
    )


@both_protocols
def test_role_chaining_keeps_session_policy_and_boundary(env):
    """A session that is trusted by ARN is still limited by its session policy and boundary."""
    first = env.role("First", trusted="root")
    second = env.arn(f"role/ops/{env.role('Second', trusted=env.arn(f'role/ops/{first}'))}")
    eve = env.user({"Action": "sts:AssumeRole"})
    request = {"RoleArn": env.arn(f"role/ops/{first}"), **SESSION_NAME}
    small = policy_document({"Action": "iam:ListUsers"})
    policy = {"policies": [small]} if env.protocol == "grpc" else {"Policy": small}
    env.assert_denied(
        env.session(env.assert_allowed(eve, "AssumeRole", **request, **policy)),
        "AssumeRole",
        RoleArn=second,
        **SESSION_NAME,
    )
    free = env.session(env.assert_allowed(eve, "AssumeRole", **request))
    env.assert_allowed(free, "AssumeRole", RoleArn=second, **SESSION_NAME)
    env.as_root(
        "PutRolePermissionsBoundary",
        RoleName=first,
        PermissionsBoundary=env.policy("iam:ListUsers"),
    )
    env.assert_denied(free, "AssumeRole", RoleArn=second, **SESSION_NAME)
