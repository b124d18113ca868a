"""The feed of changes. `clients/test_changes.py` covers the loss of its node."""

import asyncio
import contextlib
import json
import os
import subprocess
from collections.abc import Iterator

import pytest
from botocore.credentials import Credentials
from tidegate import AsyncClient, Changes, Checkpoint, TidegateError, Watch

from support.callers import Caller, Connection, policy_document, trust_policy
from support.changes import apply, library, read_until, step
from support.cluster import ACCOUNT
from support.tenant_organization import Account, TenantOrganization
from support.wait import wait_until

pytestmark = pytest.mark.replicated

EC2 = trust_policy({"Service": "ec2.amazonaws.com"}, "sts:AssumeRole")
LAMBDA = trust_policy({"Service": "lambda.amazonaws.com"}, "sts:AssumeRole")


@pytest.fixture
def account(cluster) -> Account:
    return Account(Connection(cluster))


@contextlib.contextmanager
def watching(caller: Caller, node: str = "n5", token: str = "", **options) -> Iterator[Watch]:
    """Yields a watch that resumes at `token`, or that has returned its first checkpoint."""
    with library(caller, node) as client, client.watch(token, **options) as watch:
        if not token:
            assert isinstance(next(watch), Checkpoint)
        yield watch


def create_user(caller: Caller, name: str) -> str:
    return caller.call_ok("IamService/CreateUser", UserName=name)["user"]["arn"]


def failure(caller: Caller, **options) -> str:
    with library(caller) as client, pytest.raises(TidegateError) as caught:
        next(client.watch(**options))
    return caught.value.reason


def test_reports_what_can_change_a_decision(account):
    def arn(name: str) -> str:
        return f"arn:aws:iam::{account.id}:{name}"

    def after(name: str, operation: str, **parameters) -> dict:
        """Makes a write that the feed must report as a change of the entity `name`."""
        applied = writer.apply_change_set([step(operation, **parameters)])
        while arn(name) not in changes or changes[arn(name)].revision < applied.revision:
            changes.update(read_until(watch, arn(name)))
        return applied.outputs[0]

    changes = {}
    document = policy_document({"Action": "docs:Read"})
    with library(account.root) as writer, watching(account.admin) as watch:
        after("user/ada", "CreateUser", UserName="ada")
        created = after("user/ada", "CreateAccessKey", UserName="ada")
        key = {"UserName": "ada", "AccessKeyId": created["AccessKey"]["AccessKeyId"]}
        after("user/ada", "UpdateAccessKey", **key, Status="Inactive")
        after("user/ada", "DeleteAccessKey", **key)
        after("group/staff", "CreateGroup", GroupName="staff")
        after("user/ada", "AddUserToGroup", UserName="ada", GroupName="staff")
        after("user/bob", "UpdateUser", UserName="ada", NewUserName="bob")
        after("policy/read", "CreatePolicy", PolicyName="read", PolicyDocument=document)
        version = {"PolicyDocument": document, "SetAsDefault": True}
        after("policy/read", "CreatePolicyVersion", PolicyArn=arn("policy/read"), **version)
        after("role/app", "CreateRole", RoleName="app", AssumeRolePolicyDocument=EC2)
        after("role/app", "UpdateAssumeRolePolicy", RoleName="app", PolicyDocument=LAMBDA)
        after("role/app", "DeleteRole", RoleName="app")
    assert {a for a, c in changes.items() if c.deleted} == {arn("user/ada"), arn("role/app")}
    assert {change.account for change in changes.values()} == {account.id}


def test_reports_guardrails_as_the_root(cluster):
    organization = TenantOrganization(Connection(cluster))
    member = organization.member()
    with watching(member.admin, "n1") as watch:
        organization.deny(member.id, "docs:Read")
        read_until(watch, f"arn:aws:iam::{member.id}:root")


def test_reports_quarantines_and_revocations(cluster):
    operator = Connection(cluster).operator
    user, role = create_user(operator, "leaked"), f"arn:aws:iam::{ACCOUNT}:role/leaked"
    operator.call_ok("iam CreateRole", RoleName="leaked", AssumeRolePolicyDocument=EC2)

    def quarantine(*args: str) -> dict:
        output = cluster.tidegate("--at", "n4", "quarantine", *args, "-o", "json").stdout
        return json.JSONDecoder().raw_decode(output)[0]

    with watching(operator) as watch:
        added = quarantine("add", user, "--reason", "a test")
        assert not read_until(watch, user)[user].deleted
        quarantine("lift", added["accepted"]["quarantine_id"])
        assert not read_until(watch, user)[user].deleted
        token = watch.token
    quarantine("revoke-sessions", role)
    with watching(operator, "n2", token) as watch:
        read_until(watch, role)


def test_resumes_at_any_node_and_never_splits_a_set(account):
    with watching(account.admin) as watch:
        token = watch.token
    applied = apply(account.admin, *(step("CreateUser", UserName=f"u{n}") for n in range(50)))
    arns = [output["User"]["Arn"] for output in applied.outputs]
    for node in "n1", "n4", "n5":
        with watching(account.admin, node, token) as watch:
            changes = read_until(watch, arns[0])
        assert {arn: changes[arn].revision for arn in arns} == dict.fromkeys(arns, applied.revision)


def test_only_an_operator_sees_other_accounts(account):
    connection = account.root.connection
    other = Account(connection)
    with (
        watching(account.admin) as own,
        watching(connection.operator, all_accounts=True) as everything,
    ):
        token = everything.token
        foreign = create_user(other.admin, "ada")
        read_until(everything, foreign)
        assert foreign not in read_until(own, create_user(account.admin, "ada"))
    assert failure(account.root, all_accounts=True) == "ACCESS_DENIED"

    # The operator's token must not widen a tenant's feed.
    with contextlib.suppress(TidegateError), watching(account.admin, token=token) as stolen:
        event = next(stolen)
        if isinstance(event, Changes):
            assert {change.account for change in event.changes} == {account.id}


def test_ends_with_the_permission(account):
    assert failure(account.user("eve", "iam:*")) == "ACCESS_DENIED"
    with watching(account.user("ada", "tidegate:Watch")) as watch:
        account.root.call_ok("iam DeleteUserPolicy", UserName="ada", PolicyName="own")
        later = create_user(account.root, "later")
        with pytest.raises(TidegateError, match="ACCESS_DENIED"):
            read_until(watch, later)


def test_rejects_a_bad_token(account):
    with watching(account.admin) as watch:
        token = watch.token
    middle = len(token) // 2
    altered = token[:middle] + ("A" if token[middle] != "A" else "B") + token[middle + 1 :]
    for bad in "not a token", altered:
        assert failure(account.admin, token=bad) == "INVALID_TOKEN"


def test_canceled_wait_loses_nothing(cluster, account):
    key = account.admin.key
    options = {"credentials": Credentials(key.id, key.secret), "ca_bundle": cluster.profile["ca"]}

    async def main() -> None:
        async with AsyncClient(cluster.endpoint("n1")["address"], **options) as client:
            watch = client.watch()
            await anext(watch)
            waiting = asyncio.ensure_future(anext(watch))
            await asyncio.sleep(0)
            # This blocks the event loop, so the change can arrive while the task still waits.
            arn = create_user(account.admin, "ada")
            waiting.cancel()
            await asyncio.wait([waiting])
            async with asyncio.timeout(90), watch:
                async for event in watch:
                    if isinstance(event, Changes) and arn in [c.arn for c in event.changes]:
                        return

    asyncio.run(main())


def test_cli_prints_the_feed(cluster, tmp_path):
    @contextlib.contextmanager
    def running(*args: str):
        """Yields a function that returns the complete lines of the output."""
        path = tmp_path / f"{len(args)}.out"
        env = os.environ | {"TIDEGATE_PROFILE": str(cluster.profile_path)}
        command = [cluster.program, "changes", "watch", *args]
        with path.open("w") as file, subprocess.Popen(command, stdout=file, env=env) as process:
            try:
                yield lambda: path.read_text().split("\n")[:-1]
            finally:
                process.kill()

    with running("-o", "json") as lines:
        token = json.loads(wait_until(lines, "the first checkpoint")[0])["checkpoint"]["token"]
    arn = create_user(Connection(cluster).operator, "printed")
    with running("--at", "n5", f"--token={token}") as lines:
        wait_until(lambda: any(f"changed {arn} " in line for line in lines()), "the change")
