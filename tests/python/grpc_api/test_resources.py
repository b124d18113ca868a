"""The registry of resources behind a gateway."""

import json

import pytest

from support.callers import Connection
from support.escalation import Environment
from support.wait import wait_until

pytestmark = pytest.mark.replicated


STRONG = {"consistency": {"strong": True}}


@pytest.fixture(scope="module")
def env(cluster):
    return Environment(Connection(cluster), "grpc")


def call(caller, method: str, **request):
    return caller.call(f"ResourceService/{method}", request)


def register(caller, method: str, arn: str, account: str, **more) -> dict:
    """Returns the fields that identify the claim in later writes."""
    body = caller.call_ok(f"ResourceService/{method}", arn=arn, account_id=account, **more)
    return {name: body["resource"][name] for name in ("arn", "account_id", "claim_id")}


def policy(resource: str, **statement) -> str:
    base = {"Sid": "read-1", "Effect": "Allow", "Principal": "*", "Action": "s3:GetObject"}
    statement = {k: v for k, v in (base | {"Resource": resource} | statement).items() if v}
    return json.dumps({"Version": "2012-10-17", "Statement": [statement]})


def test_claim_is_exclusive_and_audited_for_the_owner(env):
    (owner, account), arn = env.member_account(), "arn:aws:s3:::claimed"
    claim = register(env.root, "ClaimResource", arn, account)
    # A read replica forwards the request.
    replica = env.connection.at("n4").operator
    assert register(replica, "ClaimResource", arn, account) == claim
    for method in ("ClaimResource", "AdoptResource"):
        taken = call(env.root, method, arn=arn, account_id=env.account)
        assert taken.code == "ENTITY_ALREADY_EXISTS"
    assert call(env.root, "ActivateResource", **claim).code == "CONCURRENT_MODIFICATION"
    assert call(env.root, "ConfirmResourceClaim", **claim).body["resource"]["state"] == "CREATING"
    assert call(env.root, "ActivateResource", **claim).body["resource"]["state"] == "ACTIVE"
    again = call(env.root, "ClaimResource", arn=arn, account_id=account)
    assert again.code == "UNMODIFIABLE_ENTITY"

    attribute = {"attribute_key": "EventName", "attribute_value": "ClaimResource"}
    wait_until(
        lambda: (
            arn in str(owner.call_ok("AuditService/LookupEvents", lookup_attributes=[attribute]))
        ),
        "the owner's audit log has the claim",
    )
    env.root.call_ok("AccountService/DeleteAccount", account_id=account)
    assert call(env.root, "GetResource", arn=arn, **STRONG).body["resource"]["state"] == "ORPHANED"
    assert call(env.root, "ReleaseResource", **claim).ok
    assert call(env.root, "GetResource", arn=arn, **STRONG).code == "NO_SUCH_ENTITY"


def test_retry_with_the_same_request_id_returns_the_same_claim(env):
    request = (env.root, "AdoptResource", "arn:aws:s3:::retried", env.account)
    assert register(*request, request_id="once") == register(*request, request_id="once")


def test_policies_are_validated_and_analyzed(env):
    arn = "arn:aws:s3:::website"
    claim, objects = register(env.root, "AdoptResource", arn, env.account), f"{arn}/*"
    replica = env.connection.at("n4").operator

    def put(document: str):
        return call(replica, "PutResourcePolicy", **claim, policy=document)

    for document in (
        "",
        "{",
        policy("arn:aws:s3:::other/*"),
        policy(""),
        policy(objects, Principal=None),
        policy(objects, Action="iam:CreateUser"),
        policy(f"{arn}/{'x' * 20_480}"),
    ):
        assert put(document).code == "MALFORMED_POLICY_DOCUMENT", document[:200]
    for document in (
        policy(objects, Effect="Deny"),
        policy(objects, Principal={"AWS": env.arn("root")}),
        policy(f"{arn}/{'x' * 20_000}", Effect="Deny"),
    ):
        response = put(document)
        assert response.ok and not response.body["resource"].get("is_public"), response
    assert put(policy(objects)).code == "UNMODIFIABLE_ENTITY"
    assert call(env.root, "PutPublicAccessBlock", **claim, public_access_block={}).ok
    assert put(policy(objects)).body["resource"]["is_public"]
    assert call(replica, "GetResource", arn=arn).body["resource"]["policy"] == policy(objects)
    assert call(env.root, "DeleteResourcePolicy", **claim).ok
    assert not call(env.root, "GetResource", arn=arn).body["resource"].get("policy")


def test_tenant_can_only_read_its_own_resources(env):
    tenant, account = env.member_account()
    own = ["arn:aws:s3:::own-1", "arn:aws:s3:::own-2", f"arn:aws:sqs:us-east-1:{account}:jobs"]
    claims = [register(env.root, "AdoptResource", arn, account) for arn in own]
    other = register(env.root, "AdoptResource", "arn:aws:s3:::foreign", env.account)

    def listed(**request) -> tuple[list[str], str]:
        body = tenant.call_ok("ResourceService/ListResources", **request, **STRONG)
        return [r["arn"] for r in body["resources"]], body.get("next_page_token", "")

    first, token = listed(page_size=2)
    assert first + listed(page_token=token)[0] == own
    assert listed(service="sqs") == (own[2:], "")
    assert call(tenant, "GetResource", arn=own[0]).ok
    assert call(tenant, "GetResource", arn=other["arn"]).code == "NO_SUCH_ENTITY"
    assert call(tenant, "ListResources", account_id=env.account).code == "ACCESS_DENIED"
    assert call(tenant, "ReleaseResource", **claims[0]).code == "ACCESS_DENIED"
    for method in ("ClaimResource", "AdoptResource"):
        denied = call(tenant, method, arn="arn:aws:s3:::free", account_id=account)
        assert denied.code == "ACCESS_DENIED"


def test_command_line(env):
    arn, run = "arn:aws:s3:::existing", env.cluster.tidegate
    run("resource", "adopt", arn, env.account, "--wait=all")
    resource = json.loads(run("resource", "get", arn, "--output", "json").stdout)["resource"]
    assert all(resource["public_access_block"].values())
    assert resource["claim_id"] in run("resource", "list", "--service", "s3").stdout
    run("resource", "release", arn, env.account, resource["claim_id"], "--wait=all")
    assert arn not in run("resource", "list").stdout


def test_releasing_a_policy_needs_a_confirmation(env):
    arn, run = "arn:aws:s3:::guarded", env.cluster.tidegate
    claim = register(env.root, "AdoptResource", arn, env.account)
    document = policy(f"{arn}/*", Effect="Deny")
    env.root.call_ok("ResourceService/PutResourcePolicy", policy=document, **claim)
    release = "resource", "release", arn, env.account, claim["claim_id"]
    assert "add --yes" in run(*release, code=64).stderr
    run(*release, "--yes", "--wait=all")
    assert arn not in run("resource", "list").stdout
