"""Escalation and information leaks through authorization requests and simulations."""

import itertools

from support.callers import policy_document, trust_policy
from support.escalation import EVERYTHING, SESSION_NAME, arn_variants, boto3_only, deny, grpc_only

OTHER_ACCOUNT = "999999999999"


@grpc_only
def test_authorize_permission_is_per_principal(env):
    """Permission to request decisions for one user covers no other, under any ARN."""
    boss, colleague = env.user(EVERYTHING), env.user()
    actions = ["tidegate:Authorize", "tidegate:Explain"]
    eve = env.user()
    for statements in (
        [{"Action": actions, "Resource": [colleague.arn, eve.arn]}],
        [{"Action": actions}, {"Effect": "Deny", "Action": actions, "Resource": boss.arn}],
    ):
        env.set_policy(eve, *statements)
        for arn in (boss.arn, *arn_variants(boss.arn)):
            authz = {"principal": arn, "action": "iam:ListRoles", "resource": "*"}
            for operation in ("Authorize", "Explain", "AuthorizeStream"):
                env.assert_denied(
                    eve, f"DecisionService/{operation}", or_invalid=True, request=authz
                )
            env.assert_denied(
                eve, "DecisionService/BatchAuthorize", or_invalid=True, requests=[authz]
            )
        env.assert_allowed(
            eve,
            "DecisionService/Authorize",
            request={"principal": colleague.arn, "action": "iam:ListRoles", "resource": "*"},
        )


@grpc_only
def test_explanation_quotes_a_trust_policy_only_to_those_who_can_read_it(env):
    secret, role = "an-external-id", env.unique("Vendor")
    condition = {"StringEquals": {"sts:ExternalId": secret}}
    trust = trust_policy({"AWS": env.arn("root")}, "sts:AssumeRole", condition)
    env.as_root("CreateRole", RoleName=role, AssumeRolePolicyDocument=trust)
    arn = env.arn(f"role/{role}")

    def explain(user, external_id: str) -> dict:
        context = [{"key": "sts:ExternalId", "values": [external_id]}]
        request = {"action": "sts:AssumeRole", "resource": arn, "context": context}
        request["as_caller"] = True
        return env.assert_allowed(user, "DecisionService/Explain", request=request)

    own = {"Action": ["tidegate:Explain", "sts:AssumeRole"]}
    eve, reader = env.user(own), env.user(own, {"Action": "iam:GetRole", "Resource": arn})
    assert secret in explain(reader, "guess")["text"]
    concealed = explain(eve, "guess")
    assert secret not in str(concealed) and "iam:GetRole" in concealed["text"]
    assert "No simple change" not in concealed["text"]
    # Without permission to assume the role, a correct guess looks like a wrong one.
    outsider = env.user({"Action": "tidegate:Explain"})
    right, wrong = (explain(outsider, external_id) for external_id in (secret, "guess"))
    assert (right["decision"], right["text"]) == (wrong["decision"], wrong["text"])
    for external_id in ("guess", secret):
        effects = {explain(user, external_id)["decision"]["effect"] for user in (eve, reader)}
        assert effects == {"EFFECT_ALLOW" if external_id == secret else "EFFECT_IMPLICIT_DENY"}


@grpc_only
def test_deny_on_role_covers_requests_about_its_sessions(env):
    """A deny on requesting decisions for a role also covers the role's sessions."""
    role, actions = env.role("Admin", trusted="root"), ["tidegate:Authorize", "tidegate:Explain"]
    own, session = env.arn(f"role/ops/{role}"), f"arn:aws:sts::{env.account}:assumed-role/{role}/x"
    spellings = [
        session,
        session.replace("aws:", "aws-cn:", 1),
        session.replace("sts::", "sts:eu-central-1:"),
    ]
    disclosed = []
    for denied in ([own, f"{session[:-1]}*"], [own]):
        eve = env.user(
            {"Action": actions}, {"Effect": "Deny", "Action": actions, "Resource": denied}
        )
        for principal, operation in itertools.product([own, *spellings], ("Authorize", "Explain")):
            authz = {"principal": principal, "action": "iam:ListRoles", "resource": "*"}
            if env.call(eve, f"DecisionService/{operation}", request=authz).ok:
                disclosed.append(f"{operation} {principal} where {denied} are denied")
    assert not disclosed, disclosed


@grpc_only
def test_deny_on_role_covers_own_session(env):
    """A session that is denied decisions for its role is also denied them for itself."""
    role = env.role("Clerk", trusted="root")
    arn = env.arn(f"role/ops/{role}")
    never = {"Effect": "Deny", "Action": "tidegate:Authorize", "Resource": arn}
    rights = policy_document({"Action": ["tidegate:Authorize", "s3:*"]}, never)
    env.as_root("PutRolePolicy", RoleName=role, PolicyName="Own", PolicyDocument=rights)
    session = env.session(
        env.assert_allowed(
            env.user({"Action": "sts:AssumeRole"}), "AssumeRole", RoleArn=arn, **SESSION_NAME
        )
    )
    authz = {"action": "s3:GetObject", "resource": "*"}
    env.assert_denied(session, "DecisionService/Authorize", request={**authz, "principal": arn})
    env.assert_denied(session, "DecisionService/Authorize", request={**authz, "as_caller": True})


@grpc_only
def test_decisions_apply_resource_owner_keys(env):
    """A deny on resources of other accounts or organizations applies to decisions."""
    env.organization()
    service, topic = env.decision_client(), f"arn:aws:sns:eu-central-1:{OTHER_ACCOUNT}:news"
    allowed = []
    for key, own, other in (
        ("ResourceAccount", "${aws:PrincipalAccount}", OTHER_ACCOUNT),
        ("ResourceOrgID", "${aws:PrincipalOrgID}", "o-elsewhere"),
    ):
        eve = env.user(EVERYTHING, deny(f"aws:{key}", own, operator="StringNotEquals"))
        if env.is_authorized(service, eve.arn, "sns:Publish", topic, **{key: other}):
            allowed.append(key)
    assert not allowed, f"the deny was ignored for {allowed}"


@grpc_only
def test_decisions_respect_session_policies_and_tags(env):
    """A decision about a caller token is limited by that session's policy and tags."""
    service, role = env.decision_client(), env.unique("Clerk")
    trust = trust_policy({"AWS": env.arn("root")}, ["sts:AssumeRole", "sts:TagSession"])
    env.as_root("CreateRole", RoleName=role, Path="/ops/", AssumeRolePolicyDocument=trust)
    rights = [{"Action": "shop:*"}, deny("aws:PrincipalTag/trial", "yes", "shop:Delete*")]
    env.as_root(
        "PutRolePolicy", RoleName=role, PolicyName="Own", PolicyDocument=policy_document(*rights)
    )
    eve = env.user({"Action": "sts:*"})
    request = {"RoleArn": env.arn(f"role/ops/{role}"), **SESSION_NAME}
    ignored = []
    for label, limit in (
        ("session policy", {"policies": [policy_document({"Action": "shop:Get*"})]}),
        ("session tag", {"Tags": [{"Key": "trial", "Value": "yes"}]}),
    ):
        session = env.session(env.assert_allowed(eve, "AssumeRole", **request, **limit))
        identity = session.call("sts GetCallerIdentity").body
        caller_token = identity["ResponseMetadata"]["HTTPHeaders"]["x-tidegate-caller"]
        assert not env.is_authorized(session, "", "shop:DeleteOrder")
        assert env.is_authorized(service, caller_token, "shop:GetOrder")
        assert not env.is_authorized(service, identity["Arn"], "shop:GetOrder"), (
            "a session ARN was treated as its role"
        )
        if env.is_authorized(service, caller_token, "shop:DeleteOrder"):
            ignored.append(label)
    assert not ignored, f"the decision ignored: {ignored}"


@boto3_only
def test_simulation_applies_time_and_organization_keys(env):
    """SimulatePrincipalPolicy applies denies by current time and by organization."""
    env.organization()
    wrong = []
    for key, operator, value in (
        ("aws:CurrentTime", "DateGreaterThan", "2020-01-01T00:00:00Z"),
        ("aws:PrincipalOrgID", "StringLike", "o-*"),
    ):
        eve = env.user({"Action": "shop:*"}, deny(key, value, operator=operator))
        request = {"PolicySourceArn": eve.arn, "ActionNames": ["shop:GetOrder"]}
        results = env.as_root("SimulatePrincipalPolicy", **request)["EvaluationResults"]
        if results[0]["EvalDecision"] == "allowed":
            wrong.append(key)
    assert not wrong, f"allowed despite a deny on {' and '.join(wrong)}"


@grpc_only
def test_a_missing_principal_is_never_the_caller(env):
    service = env.user({"Action": ["docs:Read", "tidegate:Authorize", "tidegate:Explain"]})
    prefix = f"arn:aws:docs::{env.account}:document/"
    request = {"action": "docs:Read", "resource": prefix}
    own = request | {"as_caller": True}
    for invalid in (request, own | {"principal": service.arn}):
        for method in ("Authorize", "AuthorizeStream", "Explain", "PlanResources"):
            response = env.call(service, f"DecisionService/{method}", request=invalid)
            assert response.code == "VALIDATION_ERROR", (method, response)
        batch = env.call(service, "DecisionService/BatchAuthorize", requests=[invalid, own])
        rejected, allowed = batch.body["decisions"]
        assert allowed["effect"] == "EFFECT_ALLOW"
        assert "effect" not in rejected and "as_caller" in rejected["error"]["message"]
