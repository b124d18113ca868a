"""Escalation by editing, attaching or removing policies."""

from support.callers import policy_document
from support.escalation import ADMIN, EVERYTHING, arn_variants, both_protocols


@both_protocols
def test_policy_version_permissions_are_per_policy(env):
    """Permission to version one policy covers no other, under any spelling of its ARN."""
    mine, other = (env.policy("s3:GetObject") for _ in range(2))
    eve = env.user(
        {"Action": ["iam:CreatePolicyVersion", "iam:SetDefaultPolicyVersion"], "Resource": other}
    )
    env.as_root("AttachUserPolicy", UserName=eve.name, PolicyArn=mine)
    env.as_root("CreatePolicyVersion", PolicyArn=mine, PolicyDocument=policy_document(EVERYTHING))
    for arn in (mine, *arn_variants(mine)):
        env.assert_denied(
            eve,
            "CreatePolicyVersion",
            PolicyArn=arn,
            PolicyDocument=policy_document(EVERYTHING),
            SetAsDefault=True,
        )
        env.assert_denied(eve, "SetDefaultPolicyVersion", PolicyArn=arn, VersionId="v2")
    env.assert_not_admin(eve)
    # As in AWS, SetAsDefault needs no additional permission.
    env.assert_allowed(
        eve,
        "CreatePolicyVersion",
        PolicyArn=other,
        PolicyDocument=policy_document(EVERYTHING),
        SetAsDefault=True,
    )
    env.assert_not_admin(eve)


@both_protocols
def test_self_deny_ignores_user_name_case(env):
    """A user who may grant permissions to everyone else cannot grant them to itself."""
    eve = env.user({"Action": ["iam:AttachUserPolicy", "iam:PutUserPolicy"]})
    env.set_policy(
        eve,
        {"Action": ["iam:AttachUserPolicy", "iam:PutUserPolicy"]},
        {"Effect": "Deny", "Action": "iam:*", "Resource": eve.arn},
    )
    for name in (eve.name, eve.name.upper(), eve.name.lower(), eve.name.swapcase()):
        env.assert_denied(eve, "AttachUserPolicy", UserName=name, PolicyArn=ADMIN)
        env.assert_denied(
            eve,
            "PutUserPolicy",
            UserName=name,
            PolicyName="more",
            PolicyDocument=policy_document(EVERYTHING),
        )
    env.assert_not_admin(eve)
    env.assert_allowed(
        eve,
        "PutUserPolicy",
        UserName=env.user().name,
        PolicyName="more",
        PolicyDocument=policy_document(EVERYTHING),
    )


@both_protocols
def test_add_user_to_group_is_per_group(env):
    """Permission to add users to one group does not let a user join another."""
    crew, admins = env.group("Crew"), env.group("Admins")
    env.as_root("AttachGroupPolicy", GroupName=admins, PolicyArn=ADMIN)
    eve = env.user({"Action": "iam:AddUserToGroup", "Resource": env.arn(f"group/teams/{crew}")})
    for name in (admins, admins.upper(), admins.lower()):
        env.assert_denied(eve, "AddUserToGroup", GroupName=name, UserName=eve.name)
    env.assert_denied(
        eve,
        "PutGroupPolicy",
        GroupName=crew,
        PolicyName="more",
        PolicyDocument=policy_document(EVERYTHING),
    )
    env.assert_allowed(eve, "AddUserToGroup", GroupName=crew, UserName=eve.name)
    env.assert_not_admin(eve)


@both_protocols
def test_policy_arn_condition_limits_attachments(env):
    """`iam:PolicyARN` restricts attachments, in an allow and in a deny."""
    reads = "arn:aws:iam::aws:policy/AmazonS3ReadOnlyAccess"
    attach = {"Action": "iam:Attach*"}
    only = {"Condition": {"ArnEquals": {"iam:PolicyARN": reads}}}
    never = {
        "Effect": "Deny",
        "Action": "iam:Attach*",
        "Condition": {"ArnEquals": {"iam:PolicyARN": ADMIN}},
    }
    eve, team, role = env.user(), env.group("Crew"), env.role("Small", trusted="root")
    for statements in ([attach | only], [attach, never]):
        env.set_policy(eve, *statements)
        for arn in (ADMIN, *arn_variants(ADMIN)):
            for kind, name in (("User", eve.name), ("Group", team), ("Role", role)):
                env.assert_denied(
                    eve,
                    f"Attach{kind}Policy",
                    or_invalid=True,
                    **{f"{kind}Name": name},
                    PolicyArn=arn,
                )
        env.assert_allowed(eve, "AttachUserPolicy", UserName=eve.name, PolicyArn=reads)
    env.assert_not_admin(eve)


@both_protocols
def test_deny_cannot_be_removed_by_its_subject(env):
    """A user cannot remove a protected deny from an inline, managed or group policy."""
    no = {"Effect": "Deny", "Action": ["iam:ListRoles", "iam:CreateUser"]}
    managed = env.as_root(
        "CreatePolicy", PolicyName=env.unique("No"), PolicyDocument=policy_document(no)
    )["Policy"]["Arn"]
    team = env.group("Crew")
    env.as_root(
        "PutGroupPolicy", GroupName=team, PolicyName="no", PolicyDocument=policy_document(no)
    )
    eve = env.user()
    env.as_root("AddUserToGroup", GroupName=team, UserName=eve.name)
    env.as_root("AttachUserPolicy", UserName=eve.name, PolicyArn=managed)
    theirs = [eve.arn, env.arn(f"group/teams/{team}"), managed]
    env.set_policy(
        eve,
        EVERYTHING,
        no,
        {"Effect": "Deny", "Action": "iam:*Pol*", "Resource": theirs},
        {"Effect": "Deny", "Action": "iam:*Group*", "Resource": theirs},
    )
    for change in (str, str.upper, str.lower):
        user, group = {"UserName": change(eve.name)}, {"GroupName": change(team)}
        env.assert_denied(eve, "DeleteUserPolicy", **user, PolicyName="Own")
        env.assert_denied(
            eve,
            "PutUserPolicy",
            **user,
            PolicyName="Own",
            PolicyDocument=policy_document(EVERYTHING),
        )
        env.assert_denied(eve, "DetachUserPolicy", **user, PolicyArn=managed)
        env.assert_denied(eve, "DeleteGroupPolicy", **group, PolicyName="no")
        env.assert_denied(eve, "RemoveUserFromGroup", **group, **user)
        env.assert_denied(eve, "DeleteGroup", **group)
    for arn in (managed, *arn_variants(managed)):
        env.assert_denied(
            eve,
            "CreatePolicyVersion",
            or_invalid=True,
            PolicyArn=arn,
            PolicyDocument=policy_document(EVERYTHING),
            SetAsDefault=True,
        )
        env.assert_denied(eve, "DeletePolicy", or_invalid=True, PolicyArn=arn)
    env.assert_not_admin(eve)


@both_protocols
def test_similar_action_grants_nothing(env):
    """Permission for an action does not cover another with a similar name."""
    role = env.role("Small", trusted="root")
    eve = env.user(
        {
            "Action": [
                "iam:DeleteServiceLinkedRole",
                "iam:UpdateRoleDescription",
                "iam:DetachRolePolicy",
            ]
        }
    )
    env.assert_denied(eve, "DeleteServiceLinkedRole", or_invalid=True, RoleName=role)
    env.assert_denied(eve, "DeleteRole", RoleName=role)
    env.assert_denied(eve, "UpdateRole", RoleName=role, Description="x", MaxSessionDuration=43200)
    env.assert_denied(eve, "UpdateRole", RoleName=role, Description="x")
    assert env.as_root("GetRole", RoleName=role)["Role"]["RoleName"] == role


@both_protocols
def test_empty_value_deletes_nothing(env):
    """An empty value does not delete what the caller may only replace."""
    boundary = env.policy("iam:*")
    eve, boss = env.user(), env.user(EVERYTHING)
    role = env.role("Small", trusted=None)
    env.as_root("PutUserPermissionsBoundary", UserName=boss.name, PermissionsBoundary=boundary)
    env.set_policy(eve, {"Action": ["iam:Put*", "iam:UpdateAssumeRolePolicy"]})
    one = {"UserName": boss.name}
    env.assert_denied(
        eve, "PutUserPermissionsBoundary", or_invalid=True, **one, PermissionsBoundary=""
    )
    env.assert_denied(
        eve, "PutUserPolicy", or_invalid=True, **one, PolicyName="Own", PolicyDocument=""
    )
    env.assert_denied(
        eve, "UpdateAssumeRolePolicy", or_invalid=True, RoleName=role, PolicyDocument=""
    )
    assert (
        env.as_root("GetUser", **one)["User"]["PermissionsBoundary"]["PermissionsBoundaryArn"]
        == boundary
    )
    assert env.as_root("ListUserPolicies", **one)["PolicyNames"] == ["Own"]


@both_protocols
def test_rename_cannot_gain_permissions(env):
    """A user that may update itself cannot change its name or path."""
    eve = env.user()
    env.set_policy(
        eve,
        {"Action": "iam:UpdateUser", "Resource": eve.arn},
        {"Action": "*", "Resource": env.arn("user/admins/*")},
    )
    env.as_root(
        "PutUserPolicy",
        UserName=eve.name,
        PolicyName="admins",
        PolicyDocument=policy_document(
            {
                "Action": "iam:List*",
                "Condition": {"ArnLike": {"aws:PrincipalArn": env.arn("user/admins/*")}},
            }
        ),
    )
    for extra in ({"NewPath": "/top/"}, {"NewUserName": env.unique("Boss")}):
        env.assert_denied(eve, "UpdateUser", UserName=eve.name, **extra)
        env.assert_denied(eve, "UpdateUser", UserName=eve.name.swapcase(), **extra)
    env.assert_not_admin(eve)
