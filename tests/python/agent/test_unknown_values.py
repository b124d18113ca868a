"""No decision API reads the shape of a value, or a missing owner, in its caller's favor.

The properties are checked for every list of one or two of `VALUES`, under every operator.
"""

import itertools
import json
import secrets
from typing import NamedTuple

import pytest
from botocore.credentials import Credentials
from tidegate import AtLeast, Client, Request, Subject, TidegateError

from support import authzen
from support.agent import SERVICE
from support.clients import DOCUMENT, IAM, policy, token_of
from support.grpc import GrpcClient

VALUES = ["1", "2", "3"]
SENT = [*VALUES, *(list(v) for n in (1, 2) for v in itertools.permutations(VALUES, n))]
# Each operator compares with "2". These are the values for which it is true.
OPERATORS = {
    "StringEquals": {"2"},
    "StringNotEquals": {"1", "3"},
    "StringLikeIfExists": {"2"},
    "NumericGreaterThan": {"3"},
    "NumericNotEqualsIfExists": {"1", "3"},
    "ForAnyValue:StringEquals": {"2"},
}
RESOURCE = DOCUMENT + "1"
FOREIGN = "arn:aws:docs::222222222222:document/"
NOBODY = {"Effect": "Deny", "Action": "sts:AssumeRole", "Principal": {"AWS": "*"}}


class Case(NamedTuple):
    """A request for an action that one condition allows, or denies."""

    effect: str
    operator: str
    value: str | list[str]

    @property
    def action(self) -> str:
        return f"docs:{self.effect}{self.operator.replace(':', '')}"

    @property
    def values(self) -> list[str]:
        return self.value if isinstance(self.value, list) else [self.value]

    @property
    def is_allowed(self) -> bool:
        holds_for_one = not OPERATORS[self.operator].isdisjoint(self.values)
        if self.effect == "Deny":
            return not holds_for_one
        return holds_for_one and (len(self.values) == 1 or self.operator.startswith("For"))


CASES = [Case(*case) for case in itertools.product(("Allow", "Deny"), OPERATORS, SENT)]


def statements_on(key: str) -> list[dict]:
    statements = [authzen.grant("docs:Deny*", "*")]
    for effect, operator in itertools.product(("Allow", "Deny"), OPERATORS):
        statement = authzen.grant(Case(effect, operator, "").action, "*", **{operator: {key: "2"}})
        statements.append(statement | {"Effect": effect})
    return statements


def assert_properties(decisions: list[bool]) -> None:
    assert [c for c, found in zip(CASES, decisions, strict=True) if found != c.is_allowed] == []


@pytest.fixture(scope="module")
def create_role(cluster, agent):
    def create(*statements: dict) -> str:
        """Returns the name of a new role, once the agent has it."""
        name = secrets.token_hex(8)
        cluster.iam.create_role(RoleName=name, AssumeRolePolicyDocument=policy(NOBODY))
        written = cluster.iam.put_role_policy(
            RoleName=name, PolicyName="p", PolicyDocument=policy(*statements)
        )
        with Client(agent=agent.address, timeout=60) as client:
            fresh = AtLeast(token_of(written))
            client.check("docs:Read", RESOURCE, principal=f"{IAM}role/{name}", consistency=fresh)
        return name

    return create


@pytest.fixture(params=["node", "agent"])
def service(request, cluster, agent):
    """A client of the decision service."""
    address = {"agent": agent.address}
    if request.param == "node":
        address = {
            "endpoints": cluster.endpoint("n1")["address"],
            "credentials": Credentials(*cluster.service_keys),
            "ca_bundle": cluster.profile["ca"],
        }
    with Client(**address, timeout=60) as client:
        yield client


@pytest.fixture(params=["node", "agent"])
def evaluate(request, cluster, agent):
    """A function that decides AuthZEN evaluations, none of which may fail."""

    def at_node(items: list[dict], base="/authzen/docs") -> list[bool]:
        client = authzen.Client(cluster, keys=cluster.service_keys)
        return client.decide({"evaluations": items}, base=base)

    def at_agent(items: list[dict], base="/authzen/docs") -> list[bool]:
        status, text = agent.request(f"{base}/access/v1/evaluations", {"evaluations": items})
        assert status == 200 and '"error"' not in text, text
        return [item["decision"] for item in json.loads(text)["evaluations"]]

    return at_node if request.param == "node" else at_agent


@pytest.mark.parametrize("key", ["docs:Level", "aws:ResourceTag/level"])
def test_lists_in_checks_batches_explanations_and_plans(create_role, service, key):
    principal = f"{IAM}role/{create_role(*statements_on(key))}"
    calls = [(c.action, {"principal": principal, "context": {key: c.value}}) for c in CASES]
    assert_properties([service.check(a, RESOURCE, **options).allowed for a, options in calls])
    batch = service.check_batch([Request(a, RESOURCE, **options) for a, options in calls])
    assert_properties([decision.allowed for decision in batch])
    # An agent forwards the other methods, and a plan takes no tags.
    if key == "docs:Level":
        explained = [service.explain(a, RESOURCE, **options) for a, options in calls]
        assert_properties([explanation.decision.allowed for explanation in explained])
        plans = [service.plan(a, DOCUMENT, **options) for a, options in calls]
        assert_properties([{"always": True, "never": False}[plan.kind] for plan in plans])


def test_lists_in_single_calls(cluster, create_role, pb):
    principal = f"{IAM}role/{create_role(*statements_on('docs:Level'))}"
    keys = dict(zip(["access_key_id", "secret_access_key"], cluster.service_keys))
    node = GrpcClient(cluster.profile | keys, "n1")

    def is_allowed(case: Case) -> bool:
        request = {"principal": principal, "action": case.action, "resource": RESOURCE}
        request["context"] = [{"key": "docs:Level", "values": case.values}]
        message = pb.AuthorizeRequest(request=request)
        response = node.call(SERVICE + "Authorize", message, pb.AuthorizeResponse)
        return response.decision.effect == pb.EFFECT_ALLOW

    with node.channel:
        assert_properties([is_allowed(case) for case in CASES])


def evaluation(role: str, action: str, member: str, properties: dict) -> dict:
    item = authzen.evaluation("ada", action, role)
    if member == "context":
        return item | {"context": properties}
    item[member]["properties"] = properties
    return item


@pytest.mark.parametrize(
    ("member", "key"),
    [
        ("context", "docs:level"),
        ("action", "docs:action/level"),
        ("resource", "aws:ResourceTag/level"),
        ("resource", "docs:resource/level"),
        ("subject", "aws:PrincipalTag/level"),
    ],
)
def test_lists_in_authzen(create_role, evaluate, member, key):
    role = create_role(*statements_on(key))
    items = [evaluation(role, case.action, member, {"level": case.value}) for case in CASES]
    assert_properties(evaluate(items))


def test_a_scalar_is_also_an_element(create_role, evaluate):
    has_two = {"Bool": {"aws:PrincipalTag/level.2": "true"}}
    role = create_role(
        authzen.grant("docs:Allow", "*", **has_two),
        authzen.grant("docs:Deny", "*"),
        authzen.grant("docs:Deny", "*", **has_two) | {"Effect": "Deny"},
    )
    for action in ("Allow", "Deny"):
        items = [evaluation(role, action, "subject", {"level": value}) for value in SENT]
        assert evaluate(items) == [("2" in value) == (action == "Allow") for value in SENT]


def test_the_other_shape_cannot_exceed_the_permission_to_assert(cluster, create_role):
    is_admin = {"Bool": {"aws:PrincipalTag/roles.admin": "true"}}
    role = create_role(
        authzen.grant("docs:Administer", "*", **is_admin),
        authzen.grant(["docs:Read", "docs:Pay"], "*"),
        authzen.grant("docs:Pay", "*", **is_admin) | {"Effect": "Deny"},
    )
    name, _, _ = cluster.create_user("tidegate:Authorize")
    only_scalar = {"ForAllValues:StringEquals": {"aws:TagKeys": "roles"}}
    document = policy(authzen.grant("tidegate:AssertSubject", "*", **only_scalar))
    cluster.iam.put_user_policy(UserName=name, PolicyName="assert", PolicyDocument=document)
    client = authzen.Client(cluster, keys=cluster.create_key(name))
    actions = ("Administer", "Read", "Pay")
    items = [evaluation(role, action, "subject", {"roles": "admin"}) for action in actions]
    assert client.decide({"evaluations": items}, base="/authzen/docs") == [False, True, False]


def test_lists_in_policy_tests(cluster, tmp_path):
    denials = {"Allow": "implicitDeny", "Deny": "explicitDeny"}
    cases = [
        {"name": str(case), "action": case.action, "context": {"docs:Level": case.value}}
        | {"expect": "allowed" if case.is_allowed else denials[case.effect]}
        for case in CASES
    ]
    defaults = {"principal": IAM + "user/ada", "identity": policy(*statements_on("docs:Level"))}
    file = tmp_path / "cases.yaml"
    file.write_text(json.dumps({"defaults": defaults, "cases": cases}))
    result = cluster.tidegate("policy", "test", file, "--allow-unknown-actions")
    assert f"{len(CASES)} cases in 1 file: 0 failed" in result.stdout


def test_the_account_in_the_arn_owns_the_resource(create_role, service):
    principal = f"{IAM}role/{create_role(authzen.grant(['docs:Read', 'iam:GetUser'], '*'))}"
    shared = policy(authzen.grant("docs:Read", "*") | {"Principal": {"AWS": principal}})
    for prefix, options, is_allowed in (
        (DOCUMENT, {}, True),
        (FOREIGN, {}, False),
        (FOREIGN, {"context": {"aws:ResourceAccount": principal.split(":")[4]}}, False),
        (FOREIGN, {"resource_policy": shared}, True),
        ("arn:aws:docs:::document/", {"context": {"aws:ResourceAccount": "222222222222"}}, False),
    ):
        options["principal"] = principal
        request = ("docs:Read", prefix + "1")
        assert service.check(*request, **options).allowed is is_allowed, (prefix, options)
        assert service.check_batch([Request(*request, **options)])[0].allowed is is_allowed
        assert service.explain(*request, **options).decision.allowed is is_allowed
        kind = service.plan("docs:Read", prefix, **options).kind
        assert kind == ("always" if is_allowed else "never")
    assert not service.check("iam:GetUser", "arn:aws:iam::222222222222:user/a", principal=principal)
    for method in (service.check, service.explain, service.plan):
        with pytest.raises(TidegateError, match="expected 12 digits"):
            method("docs:Read", "arn:aws:docs::22222222222:document/", principal=principal)


def test_the_account_in_the_arn_owns_the_resource_in_authzen(create_role, evaluate):
    role = create_role(authzen.grant("docs:Read", "*"))
    items = [
        authzen.evaluation(role, "docs:Read", "role", resource={"type": "document", "id": arn})
        for arn in (RESOURCE, FOREIGN + "1")
    ]
    assert evaluate(items, base="") == [True, False]


def test_a_subject_cannot_reach_into_another_subjects_folder(create_role, service):
    role = create_role(authzen.grant("docs:Read", DOCUMENT + "${tidegate:Subject}/*"))
    for name, is_allowed in ("ada", True), ("ada/17", False):
        options = {"principal": f"{IAM}role/{role}", "subject": Subject(name)}
        assert service.check("docs:Read", DOCUMENT + "ada/17/a", **options).allowed is is_allowed
        assert (service.plan("docs:Read", DOCUMENT, **options).kind != "never") is is_allowed
