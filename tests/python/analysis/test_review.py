"""`tidegate policy review` reports each change with the right kind, address and verdict."""

import json

import pytest

from support.analysis import (
    IAM,
    OWN,
    account,
    allow,
    deny,
    group,
    managed,
    policy,
    role,
    trust,
    user,
)
from support.review import (
    BUCKET,
    ENDPOINT,
    EVERYTHING,
    FAILING,
    GRANT,
    LAMBDA,
    NEW_QUEUE,
    OBJECTS,
    ORGANIZATION,
    QUEUE,
    READ,
    ROLE,
    SCP,
    SCP_ATTACHMENT,
    VENDOR,
    addresses,
    app,
    bucket,
    github,
    grant,
    hidden,
    only_region,
    review,
    scp,
    share,
    unexamined,
)
from support.terraform_plan import REGION, Ref, plan

ATTACHMENT, MANAGED = "aws_iam_role_policy_attachment.app", "aws_iam_policy.shared"
DOCUMENT, PERMISSION = "data.aws_iam_policy_document.app", "aws_lambda_permission.app"
GUARD, MEMBERSHIP = "aws_iam_user_policy.guard", "aws_iam_user_group_membership.ada"
EXCLUSIVE, RENAMED = "aws_iam_user_policies_exclusive.ada", "aws_iam_role.renamed"
REGRANT = "aws_iam_role_policy.renamed"

AWS = "arn:aws:iam::aws:policy"
ADMINISTRATOR, SHARED = f"{AWS}/AdministratorAccess", f"{IAM}:policy/shared"
JOBS = f"arn:aws:sqs:{REGION}:{OWN}:jobs"
FUNCTION_ARN = f"arn:aws:lambda:{REGION}:{OWN}:function:app"
BLOCK = "aws_s3_bucket_public_access_block.data"
TAGS = {"tags": {"team": "a"}}
MAIN = github("repo:acme/shop:ref:refs/heads/main")
FUNCTION = {"aws_lambda_function.app": {"function_name": "app", "role": Ref(f"{ROLE}.arn")}}
DEPLOY = {"name": "p", "policy": policy(allow("lambda:UpdateFunctionCode", FUNCTION_ARN))}
DEPLOYER = {
    "aws_iam_role.ci": {"name": "ci", "assume_role_policy": policy(MAIN), "inline_policy": [DEPLOY]}
}
VENDOR_DEPLOYS = {
    PERMISSION: {
        "action": "lambda:UpdateFunctionCode",
        "function_name": "app",
        "principal": "999999999999",
        "statement_id": "a",
    }
}
TLS_ONLY = deny("s3:*", OBJECTS, Principal="*", Condition={"Bool": {"aws:SecureTransport": False}})
RECEIVE = {"actions": ["sqs:ReceiveMessage"], "resources": [Ref(f"{QUEUE}.arn")]}
WILDCARD = {"actions": ["*"], "resources": ["*"]}
COMPUTED, OUTPUT = {"terraform_data.text": {}}, Ref("terraform_data.text.output")
OPEN_ROLE = app(trusted=trust(VENDOR), managed_policy_arns=[ADMINISTRATOR])

ADMIN = role("admin", trust({"AWS": f"{IAM}:root"}), EVERYTHING)
SERVICE_ADMIN = role("lambda-admin", LAMBDA, EVERYTHING)
ASSUME = allow("sts:AssumeRole", ADMIN["Arn"])
NO_ASSUME = policy(deny("sts:AssumeRole"))
GUARDED = user("ada", ASSUME)
GUARDED["UserPolicyList"].append({"PolicyName": "guard", "PolicyDocument": NO_ASSUME})
# The SCP `p-protect1` of the example organization.
EXEMPT = {"ArnNotLike": {"aws:PrincipalArn": "arn:aws:iam::*:role/OrganizationAccountAccessRole"}}
PROTECT = deny(["s3:DeleteBucket"], Condition=EXEMPT)


def new(configuration: dict) -> dict:
    return plan({}, configuration)


def added(existing: dict, changes: dict) -> dict:
    return plan(existing, existing | changes)


def export(*entities: dict) -> tuple:
    return "--account", account(*entities)


def attach(arn) -> dict:
    return {ATTACHMENT: {"role": Ref(f"{ROLE}.name"), "policy_arn": arn}}


def shared(statement: dict) -> dict:
    return {MANAGED: {"name": "shared", "policy": policy(statement)}}


def deferred(*statements: dict, **attributes) -> dict:
    """Returns a queue, and a role whose policy is a deferred document."""
    document = {DOCUMENT: {"statement": list(statements)} | attributes}
    return NEW_QUEUE | document | app() | grant(Ref(f"{DOCUMENT}.json"))


def invoke(principal: str, **attributes) -> dict:
    attributes |= {"action": "lambda:InvokeFunction", "function_name": "app", "statement_id": "a"}
    return added(app() | FUNCTION, {PERMISSION: {"principal": principal} | attributes})


def readdressed(statement: dict) -> dict:
    """Returns a plan that destroys a policy, and creates it at another address."""
    return plan(app(statement), app() | {REGRANT: app(statement)[GRANT]})


def function_with(role_arn: str) -> dict:
    return {"aws_lambda_function.app": {"function_name": "app", "role": role_arn}}


def block(is_on: bool) -> dict:
    settings = ["block_public_acls", "block_public_policy"]
    settings += ["ignore_public_acls", "restrict_public_buckets"]
    return bucket() | {BLOCK: {"bucket": "data"} | dict.fromkeys(settings, is_on)}


def opened(kind: str, action: str, **attributes) -> tuple:
    """Returns the case of a new resource that another account can use."""
    attributes["policy"] = policy(share(VENDOR, action, "*"))
    return "external", f"{kind}.main", new({f"{kind}.main": attributes})


# A case has the kind and address of a finding, the plan, and further arguments.
FINDINGS = {
    "public bucket": ("public", BUCKET, added(bucket(), bucket(share("*")))),
    "new public bucket": ("public", BUCKET, new(bucket(share({"AWS": "*"})))),
    "bucket loses a Deny": (
        "public",
        BUCKET,
        plan(bucket(share("*"), TLS_ONLY), bucket(share("*"))),
    ),
    "public function": ("public", PERMISSION, invoke("*")),
    "public role": ("public", ROLE, new(app(trusted=trust({"AWS": "*"})))),
    "every repository": ("public", ROLE, plan(app(trusted=MAIN), app(trusted=github("repo:*")))),
    "every branch": (
        "external",
        ROLE,
        plan(app(trusted=MAIN), app(trusted=github("repo:acme/shop:*"))),
    ),
    "new federated role": ("external", ROLE, new(app(trusted=MAIN))),
    "role for another account": ("external", ROLE, plan(app(), app(trusted=trust(VENDOR)))),
    "shared bucket": ("external", BUCKET, new(bucket(share(VENDOR)))),
    "shared function": ("external", PERMISSION, invoke("999999999999")),
    "shared queue": opened("aws_sqs_queue", "sqs:SendMessage", name="a"),
    "shared topic": opened("aws_sns_topic", "sns:Publish", name="a"),
    "shared key": opened("aws_kms_key", "kms:Decrypt"),
    "shared secret": opened("aws_secretsmanager_secret", "secretsmanager:GetSecretValue", name="a"),
    "wildcard": ("administrator", GRANT, plan(app(READ), app(READ, EVERYTHING))),
    "wildcard beside a new queue": ("administrator", GRANT, new(deferred(RECEIVE, WILDCARD))),
    "wildcard in a source document": (
        "administrator",
        GRANT,
        new(deferred(RECEIVE, source_policy_documents=[policy(EVERYTHING)])),
    ),
    "wildcard in an override": (
        "administrator",
        GRANT,
        new(
            deferred(
                RECEIVE | {"sid": "A"}, override_policy_documents=[policy(allow("*", Sid="A"))]
            )
        ),
    ),
    "wildcard in a block": (
        "administrator",
        ROLE,
        new(app(inline_policy=[{"name": "p", "policy": policy(EVERYTHING)}])),
    ),
    "wildcard in a new managed policy": (
        "administrator",
        MANAGED,
        new(app() | shared(EVERYTHING) | attach(Ref(f"{MANAGED}.arn"))),
    ),
    "wildcard for an unseen role": ("administrator", GRANT, new(grant(policy(EVERYTHING), "old"))),
    "AdministratorAccess": ("administrator", ATTACHMENT, added(app(), attach(ADMINISTRATOR))),
    "managed_policy_arns": ("administrator", ROLE, new(app(managed_policy_arns=[ADMINISTRATOR]))),
    "role edits itself": ("administrator", GRANT, plan(app(), app(allow("iam:PutRolePolicy")))),
    "boundary removed": (
        "administrator",
        ROLE,
        added(shared(READ) | app(EVERYTHING, permissions_boundary=SHARED), app()),
    ),
    "more for a vendor": (
        "indirect",
        GRANT,
        added(app(trusted=trust(VENDOR)), grant(policy(READ))),
    ),
    "more for a repository": ("indirect", GRANT, added(app(trusted=MAIN), grant(policy(READ)))),
    "more for a function that a repository deploys": (
        "indirect",
        GRANT,
        added(app() | FUNCTION | DEPLOYER, grant(policy(READ))),
    ),
    "more for a function that a vendor deploys": (
        "indirect",
        GRANT,
        added(app() | FUNCTION | VENDOR_DEPLOYS, grant(policy(READ))),
    ),
    "hidden policy": ("unknown", GRANT, new(hidden())),
    "policy becomes hidden": ("unknown", GRANT, plan(app(READ), hidden())),
    "hidden trust policy": ("unknown", ROLE, new(COMPUTED | app(assume_role_policy=OUTPUT))),
    "hidden queue policy": (
        "unknown",
        QUEUE,
        new(COMPUTED | {QUEUE: {"name": "a", "policy": OUTPUT}}),
    ),
    "hidden action": ("unknown", GRANT, new(COMPUTED | deferred(WILDCARD | {"actions": [OUTPUT]}))),
    "hidden source document": (
        "unknown",
        GRANT,
        new(COMPUTED | deferred(RECEIVE, source_policy_documents=[OUTPUT])),
    ),
    "hidden attachment": ("unknown", ATTACHMENT, added(app(), COMPUTED | attach(OUTPUT))),
    "policy from outside the input": ("unknown", ATTACHMENT, added(app(), attach(SHARED))),
    "invalid policy": ("unknown", GRANT, plan(app(), app(EVERYTHING | {"Effect": "Permit"}))),
    "not examined": ("unknown", ENDPOINT, new(unexamined(share("*")))),
    "nested policy of another type": (
        "unknown",
        "aws_future.a",
        new({"aws_future.a": {"access": [{"rules": policy(share("*"))}]}}),
    ),
    "new action": ("access", GRANT, plan(app(READ), app(READ, allow("s3:PutObject", OBJECTS)))),
    "function reads its new queue": ("access", GRANT, new(deferred(RECEIVE) | FUNCTION)),
    "function writes logs": (
        "access",
        ATTACHMENT,
        new(app() | attach(f"{AWS}/service-role/AWSLambdaBasicExecutionRole")),
    ),
    "policy deleted": ("lost", GRANT, plan(app(READ), app())),
    "policy at a new address": ("lost", REGRANT, readdressed(READ)),
    "Deny at a new address": ("unknown", REGRANT, readdressed(deny("s3:*"))),
    "operator's actions": ("unknown", GRANT, new(app(allow("tidegate:*")))),
    "administrator narrowed": ("lost", GRANT, plan(app(EVERYTHING), app(READ))),
    "export: removed Deny opens a path": (
        "administrator",
        GUARD,
        plan({GUARD: {"name": "guard", "user": "ada", "policy": NO_ASSUME}}, {}),
        *export(GUARDED, ADMIN),
    ),
    "export: exclusive list removes a Deny": (
        "administrator",
        EXCLUSIVE,
        new({EXCLUSIVE: {"user_name": "ada", "policy_names": ["p"]}}),
        *export(GUARDED, ADMIN),
    ),
    "export: existing role": ("administrator", GRANT, new(app(ASSUME)), *export(ADMIN)),
    "export: existing group": (
        "administrator",
        MEMBERSHIP,
        new({MEMBERSHIP: {"user": "ada", "groups": ["admins"]}}),
        *export(user("ada"), group("admins", EVERYTHING)),
    ),
    "export: existing attachment": (
        "administrator",
        MANAGED,
        plan(shared(READ), shared(EVERYTHING)),
        *export(
            managed("shared", READ), user("ada", AttachedManagedPolicies=[{"PolicyArn": SHARED}])
        ),
    ),
    "export: existing policy": (
        "access",
        ATTACHMENT,
        added(app(), attach(SHARED)),
        *export(managed("shared", READ), role("app", LAMBDA)),
    ),
    "export: unrelated path": (
        "access",
        GRANT,
        new(app(READ)),
        *export(user("ada", ASSUME), ADMIN),
    ),
    "organization: path into a member": (
        "administrator",
        GRANT,
        new(app(allow("sts:AssumeRole", "arn:aws:iam::333333333333:role/*"))),
        *ORGANIZATION,
    ),
    "organization: new SCP": ("lost", SCP_ATTACHMENT, new(scp(only_region(REGION))), *ORGANIZATION),
    "organization: stricter SCP": (
        "lost",
        SCP,
        plan(scp(PROTECT, "protect1"), scp(deny("s3:Delete*"), "protect1")),
        *ORGANIZATION,
    ),
    "organization: SCP removed": (
        "guardrail",
        SCP_ATTACHMENT,
        plan(scp(PROTECT, "protect1"), {}),
        *ORGANIZATION,
    ),
    "organization: hidden SCP": (
        "unknown",
        SCP,
        plan(
            scp(PROTECT, "protect1"),
            COMPUTED | scp(PROTECT) | {SCP: {"name": "protect1", "content": OUTPUT}},
        ),
        *ORGANIZATION,
    ),
    "stricter SCP on unseen accounts": ("lost", SCP, plan(scp(PROTECT), scp(deny("s3:*")))),
    "weaker SCP on unseen accounts": ("guardrail", SCP, plan(scp(deny("iam:*")), scp(PROTECT))),
    "function changes to an administrator role": (
        "administrator",
        "aws_lambda_function.app",
        added(app(READ) | FUNCTION, function_with(SERVICE_ADMIN["Arn"])),
        *export(SERVICE_ADMIN, role("app", LAMBDA, READ)),
    ),
    "function changes to an unseen role": (
        "unknown",
        "aws_lambda_function.app",
        added(app(READ) | FUNCTION, function_with(SERVICE_ADMIN["Arn"])),
    ),
    "code of a function with an ordinary role": (
        "access",
        GRANT,
        plan(app() | FUNCTION, app(allow("lambda:UpdateFunctionCode", FUNCTION_ARN)) | FUNCTION),
        *export(SERVICE_ADMIN, role("app", LAMBDA)),
    ),
    "S3 without a source": ("external", PERMISSION, invoke("s3.amazonaws.com")),
    "API Gateway without a source": ("external", PERMISSION, invoke("apigateway.amazonaws.com")),
    "Block Public Access is switched off": ("guardrail", BLOCK, plan(block(True), block(False))),
    "Block Public Access is deleted": ("guardrail", BLOCK, plan(block(True), bucket())),
}

# Plans that change no access.
UNCHANGED = {
    "empty plan": new({}),
    "existing findings": added(OPEN_ROLE | bucket(share("*")) | unexamined(share("*")), {}),
    "description of a role with an unseen policy": added(
        app() | attach(SHARED), app(description="a")
    ),
    "tag defers a document": plan(
        NEW_QUEUE | app(allow("sqs:ReceiveMessage", JOBS)),
        deferred(RECEIVE) | {QUEUE: {"name": "jobs"} | TAGS},
    ),
    "moved block": plan(OPEN_ROLE, {RENAMED: OPEN_ROLE[ROLE]}, moved={ROLE: RENAMED}),
    "new address without a moved block": plan(OPEN_ROLE, {RENAMED: OPEN_ROLE[ROLE]}),
    "reformatted policy": plan(app(EVERYTHING), app(allow(["*"], ["*"], Sid="All"))),
    "inline policy becomes managed": plan(
        app(READ), app() | shared(READ) | attach(Ref(f"{MANAGED}.arn"))
    ),
    "resources without a policy": new(NEW_QUEUE | bucket()),
    "lifecycle policy": new({"aws_ecr_lifecycle_policy.a": {"policy": '{"rules":[]}'}}),
}

# Plans that pass, with or without findings.
HARMLESS = {
    "tag on an open administrator": plan(OPEN_ROLE, {ROLE: OPEN_ROLE[ROLE] | TAGS}),
    "Block Public Access is switched on": plan(block(False), block(True)),
    "bucket requires TLS": new(bucket(TLS_ONLY)),
    "public bucket narrowed": plan(bucket(share("*", "s3:*")), bucket(share("*"))),
    "trust narrowed": plan(app(trusted=github("repo:*")), app(trusted=MAIN)),
    "bucket for its own account": new(bucket(share({"AWS": f"{IAM}:root"}))),
    "topic invokes a function": invoke("sns.amazonaws.com", source_arn=JOBS.replace("sqs", "sns")),
    "everything destroyed": plan(OPEN_ROLE | bucket(share("*")), {}),
}


@pytest.mark.parametrize("name", FINDINGS)
def test_finding(analyze, name):
    kind, address, *args = FINDINGS[name]
    report = review(analyze, *args)
    print(json.dumps(report, indent=1))
    assert address in addresses(report, kind)
    if kind == "unknown":
        assert report["result"] == "unknown"
    else:
        assert report["result"] == ("failed" if kind in FAILING else "passed")
        assert not addresses(report, "unknown")
    assert all(each["fails"] == (each["kind"] in FAILING) for each in report["findings"])


@pytest.mark.parametrize("name", UNCHANGED | HARMLESS)
def test_passes(analyze, name):
    report = review(analyze, (UNCHANGED | HARMLESS)[name])
    assert report["result"] == "passed", report
    assert name in HARMLESS or report["findings"] == []


def test_report_says_what_it_cannot_see_without_an_export(analyze):
    assert "--account" in str(review(analyze, new(app(READ)))["assumptions"])


@pytest.mark.parametrize(("kinds", "result"), [("public,access", "failed"), ("public", "passed")])
def test_fail_on_replaces_the_default(analyze, kinds, result):
    change = new(app(READ) | bucket(share(VENDOR)))
    assert review(analyze, change, "--fail-on", kinds)["result"] == result


def test_a_pass_claims_only_what_was_examined(analyze):
    assert "no change in access in the policies examined" in analyze("review", new({})).stdout


def test_fail_on_unknown_still_covers_a_loosened_guardrail(analyze):
    change = plan(scp(deny("iam:*")), scp(PROTECT))
    assert review(analyze, change, "--fail-on", "unknown")["result"] == "failed"
