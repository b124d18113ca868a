"""A caller's own bucket, whose name another account has registered behind the gateway."""

import json
import types

import pytest
from tidegate import Client, Request, TidegateError

from support import authzen
from support.agent import running_agent, write_profile
from support.gateway import Tenant, policy

GET = "s3:GetObject"
KEY = "aws:ResourceAccount"


@pytest.fixture(scope="module")
def world(gateway, gateway_cluster):
    """`theirs` is in another account, and allows `nobody`. The policy of `ours` denies everyone."""
    tenant, other = Tenant(gateway_cluster), Tenant(gateway_cluster)
    reader, nobody = tenant.user({"Action": GET}), tenant.user()

    def create(owner: Tenant, effect: str, principal: str) -> str:
        bucket = gateway.create_bucket(owner.root)
        arn = f"arn:aws:s3:::{bucket}/"
        statement = {"Effect": effect, "Principal": {"AWS": principal}, "Action": GET}
        document = policy(statement | {"Resource": arn + "*"})
        gateway.client("s3", owner.root).put_bucket_policy(Bucket=bucket, Policy=document)
        return arn

    theirs, ours = create(other, "Allow", nobody.arn), create(tenant, "Deny", "*")

    def profile(who):
        path = gateway.folder / f"{who.key_id}.toml"
        write_profile(gateway_cluster, who.keys, path)
        return path

    statements = [{"resource_owner": tenant.id}, {"context": {KEY: tenant.id}}]
    return types.SimpleNamespace(**locals())


@pytest.fixture(scope="module")
def agent(world):
    with running_agent(world.gateway_cluster, world.tenant.root.keys) as started:
        yield started


@pytest.fixture(params=["node", "agent"])
def client(request, world, agent):
    endpoint = world.gateway_cluster.endpoint("n1")
    address = {
        "endpoints": endpoint["address"],
        "region": endpoint["region"],
        "credentials": world.tenant.root.credentials(),
        "ca_bundle": world.gateway_cluster.profile["ca"],
    }
    if request.param == "agent":
        address = {"agent": agent.address}
    with Client(**address, timeout=60) as opened:
        # The first read waits for the setup.
        opened.check(GET, "*", principal=world.reader.arn, consistency="strong")
        yield opened


def outcome(client: Client, resource: str, **options) -> str:
    try:
        return client.check(GET, resource, **options).effect
    except TidegateError as error:
        return error.reason


def test_another_accounts_registration_is_ignored(world, client):
    reader, nobody = ({"principal": who.arn} for who in (world.reader, world.nobody))
    resource = world.theirs + "key"
    assert outcome(client, resource, **reader) == "ACCESS_DENIED"
    for own in world.statements:
        assert outcome(client, resource, **reader, **own) == "allow"
        assert outcome(client, resource, **nobody, **own) == "implicit_deny"
        supplied = policy({"Principal": {"AWS": world.nobody.arn}, "Action": GET})
        assert outcome(client, resource, **nobody, **own, resource_policy=supplied) == "allow"
        assert client.check_batch([Request(GET, resource, **reader, **own)])[0]
        assert client.explain(GET, resource, **reader, **own).decision.allowed
        assert client.plan(GET, world.theirs, **reader, **own).kind == "always"


def test_the_callers_own_registration_applies(world, client):
    reader, public = {"principal": world.reader.arn}, policy({"Principal": "*", "Action": GET})
    for own in world.statements:
        assert outcome(client, world.ours + "key", **reader, **own) == "explicit_deny"
        supplied = reader | own | {"resource_policy": public}
        assert outcome(client, world.ours, **supplied) == "VALIDATION_ERROR"
        with pytest.raises(TidegateError, match="registered"):
            client.plan(GET, world.ours, **reader, **own)


def test_a_malformed_or_contradicted_account_is_an_error(world, client):
    own = world.tenant.id
    malformed = [{"context": {KEY: value}} for value in ("", "12", f"{own} ", [], [own, own])]
    malformed += [{"resource_owner": value} for value in ("", "12", world.tenant.root.arn)]
    malformed.append({"resource_owner": own, "context": {KEY: world.other.id}})
    for resource in (world.theirs, world.ours, "arn:aws:s3:::unregistered/"):
        for options in malformed:
            found = outcome(client, resource, principal=world.reader.arn, **options)
            assert found == "VALIDATION_ERROR", (resource, options)


def test_an_agent_decides_without_a_node(world, agent):
    forwarded = agent.metric("forwarded_decisions_total")
    with Client(agent=agent.address, timeout=60) as client:
        for own in world.statements:
            assert outcome(client, world.theirs, principal=world.reader.arn, **own) == "allow"
    assert agent.metric("forwarded_decisions_total") == forwarded


def test_authzen(world, agent):
    resource = {"type": "object", "id": world.theirs + "key"}
    context = {KEY: world.tenant.id}
    body = authzen.evaluation(world.reader.name, GET, resource=resource, context=context)
    node = authzen.Client(world.gateway_cluster, keys=world.tenant.root.keys)
    assert node.decide(body, base="")
    assert json.loads(agent.request("/access/v1/evaluation", body)[1])["decision"]
    assert node.post(body | {"context": {KEY: 12}}, base="").status_code == 400


def test_the_statement_needs_no_permission_and_does_not_affect_the_gateway(world, gateway):
    def authorize(*args: str):
        command = ("--profile", world.profile(world.reader), "--at", "n1", "authorize")
        return world.gateway_cluster.tidegate(*command, GET, world.theirs + "key", *args, code=None)

    assert "state your account" in authorize().stderr
    assert authorize("--resource-owner", world.tenant.id).returncode == 0
    assert "12-digit" in authorize("--resource-owner", "").stderr
    path = world.theirs.replace("arn:aws:s3:::", "/") + "key"
    assert gateway.request(world.reader, "GET", path).status == 403
