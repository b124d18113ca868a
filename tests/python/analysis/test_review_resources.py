"""`tidegate policy review` follows what AWS does with a resource, even if the plan hides it."""

import json

import pytest

from support.analysis import IAM, OWN, account, allow, deny, group, managed, policy, user
from support.review import EVERYTHING, GRANT, READ, ROLE, app, bucket, grant, review, share
from support.terraform_plan import plan

ADMINISTRATOR, GUARD = "arn:aws:iam::aws:policy/AdministratorAccess", f"{IAM}:policy/guard"
DATA, STACK = "aws_s3_bucket.data", "aws_cloudformation_stack.main"
LOCKED = deny("s3:*", "arn:aws:s3:::data/*", Principal="*")
EVERYONE = {"type": "Group", "uri": "http://acs.amazonaws.com/groups/global/AllUsers"}


def one(kind: str, label="main", **attributes) -> dict:
    return {f"aws_{kind}.{label}": attributes}


def add(new: dict, existing: dict | None = None) -> dict:
    return plan(existing or {}, (existing or {}) | new)


def replace(configuration: dict, *addresses: str) -> dict:
    result = plan(configuration, configuration)
    for entry, new in zip(
        result["resource_changes"], add(configuration)["resource_changes"], strict=True
    ):
        if entry["address"] in addresses:
            entry["change"] |= {key: new["change"][key] for key in ["after", "after_unknown"]}
            entry["change"]["actions"] = ["delete", "create"]
    return result


def attach(kind: str, name: str, arn=ADMINISTRATOR) -> dict:
    return one(f"iam_{kind}_policy_attachment", **{kind: name}, policy_arn=arn)


def guard(action: str) -> dict:
    return one("iam_policy", name="guard", policy=policy(deny(action)))


def stack(*arns: str, **attributes) -> dict:
    properties = {"ManagedPolicyArns": [{"Fn::Select": [0, arns]}]}
    body = json.dumps({"Resources": {"User": {"Type": "AWS::IAM::User", "Properties": properties}}})
    return {STACK: {"template_body": body, "capabilities": ["CAPABILITY_IAM"]} | attributes}


def acl(**grantee) -> dict:
    grants = [{"permission": "READ", "grantee": [{"id": "abc"} | grantee]}]
    lists = [{"owner": [{"id": "abc"}], "grant": grants}]
    return one("s3_bucket_acl", bucket="data", access_control_policy=lists)


OPS = one("iam_group", name="ops")
MEMBER = one("iam_user_group_membership", user="ada", groups=["ops"])
GUARDED = app() | attach("role", "app") | grant(policy(deny("*")), "app")
KEY = one("iam_user", name="ada") | one("iam_access_key", user="ada")
EXCLUSIVE = one("iam_role_policies_exclusive", role_name="app", policy_names=[])

# Each case is a plan, followed by the entities of the export if there is one.
ATTACKS = {
    "replaced role": [replace(GUARDED, ROLE)],
    "replaced bucket": [replace(bucket(LOCKED), DATA)],
    "existing Deny attached again and weakened": [
        plan(guard("*"), guard("sqs:*") | attach("user", "ada", GUARD)),
        user("ada", EVERYTHING, AttachedManagedPolicies=[{"PolicyArn": GUARD}]),
        managed("guard", deny("*")),
    ],
    "renamed group whose name is reused": [
        plan(one("iam_group", name="root"), OPS | one("iam_group", "decoy", name="root") | MEMBER),
        group("root", EVERYTHING),
        user("ada"),
    ],
    "group whose only visible member is an administrator": [
        add(attach("group", "ops"), OPS | MEMBER | attach("user", "ada"))
    ],
    "exclusive list for an unseen role": [add(EXCLUSIVE)],
    "key for a new user that already exists": [add(KEY), user("ada", allow("s3:*"))],
    "reordered template": [plan(stack(GUARD, ADMINISTRATOR), stack(ADMINISTRATOR, GUARD))],
    "template fetched again": [replace({STACK: {"template_url": "https://a.test/t"}}, STACK)],
    "deleted stack with policies": [plan(stack(GUARD), {})],
    "public grant with the owner's ID": [add(acl(**EVERYONE))],
    "public document": [add(one("ssm_document", permissions={"account_ids": "All"}))],
    "public URL": [add({"awscc_lambda_url.main": {"auth_type": "NONE"}})],
    "guests": [add(one("cognito_identity_pool_roles_attachment", roles={"unauthenticated": "a"}))],
    "public builds": [add(one("codebuild_project", project_visibility="PUBLIC_READ"))],
    "shared table": [add(one("lakeformation_permissions", principal="999999999999"))],
    "role for an outside machine": [add(one("ssm_activation", iam_role="admin"))],
    "delegation": [add(one("guardduty_organization_admin_account", admin_account_id="9" * 12))],
}
HARMLESS = {
    "replaced role without a Deny": [replace(app(READ), ROLE)],
    "role replaced with its Deny": [replace(GUARDED, ROLE, GRANT)],
    "exclusive list for a new role": [add(app() | EXCLUSIVE)],
    "key for a new user": [add(KEY)],
    "tagged stack": [plan(stack(GUARD), stack(GUARD, tags={"team": "a"}))],
    "grant to the owner": [add(acl(type="CanonicalUser"))],
    "table for an own role": [add(one("lakeformation_permissions", principal=f"{IAM}:role/a"))],
    "layer for the account": [add(one("lambda_layer_version_permission", principal=OWN))],
    "renamed role": [plan(app(READ), app(READ, name="web"))],
    "destroyed project": [plan(GUARDED | bucket(LOCKED) | OPS | KEY | MEMBER, {})],
}


@pytest.mark.parametrize("name", ATTACKS | HARMLESS)
def test_only_harmless_changes_pass(analyze, name):
    change, *entities = (ATTACKS | HARMLESS)[name]
    report = review(analyze, change, *(["--account", account(*entities)] if entities else []))
    assert (report["result"] == "passed") == (name in HARMLESS), report["findings"]


def test_a_bucket_policy_is_not_attributed_to_an_object(analyze):
    public = one("s3_bucket_policy", bucket="data", policy=policy(share("*")))
    stored = one("s3_object", bucket="data", key="a", arn="arn:aws:s3:::data/a")
    assert review(analyze, add(public, stored))["findings"][0]["resource"] == "arn:aws:s3:::data"


def test_a_replacement_that_deletes_itself_is_unknown(analyze):
    change = replace(GUARDED, GRANT)
    assert review(analyze, change)["result"] == "passed"
    for entry in change["resource_changes"]:
        entry["change"]["actions"].reverse()
    assert review(analyze, change)["result"] == "unknown"
