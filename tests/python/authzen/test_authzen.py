"""The OpenID AuthZEN API: the working group's vectors, the mapping, and bearer tokens."""

import base64
import json
import pathlib

import pytest

from support.authzen import (
    BASE,
    Client,
    bearer_token,
    create_caller,
    create_scenario,
    create_user,
    evaluation,
    grant,
    policy,
)
from support.aws import TRUST
from support.cluster import ACCOUNT, dev_cluster
from support.wait import wait_until

VECTORS = json.loads(pathlib.Path(__file__).with_name("vectors.json").read_text())
CERTIFICATION = [case for case in VECTORS["certification"] if "/search/" not in case["path"]]
EVALUATION = f"{BASE}/access/v1/evaluation"
IAM = f"arn:aws:iam::{ACCOUNT}"
ANY = {"type": "any", "id": "*"}
SETTINGS = """
[[audit.decisions]]
resource = "arn:aws:records::*:audited/*"
"""


@pytest.fixture(scope="module")
def cluster(tidegate):
    with dev_cluster(tidegate, settings=SETTINGS, args=["--in-memory"]) as started:
        started.client("iam").enable_outbound_web_identity_federation()
        create_scenario(started.client("iam"))
        yield started


@pytest.fixture(scope="module")
def iam(cluster):
    return cluster.client("iam")


@pytest.fixture(scope="module")
def keys(cluster):
    return create_caller(cluster, "pep")


@pytest.fixture(scope="module")
def pep(cluster, keys):
    return Client(cluster, bearer_token(cluster.client("sts", keys=keys)))


def error_of(response) -> tuple[int, str]:
    assert isinstance(response.json(), str), response.text
    return response.status_code, response.headers["X-Tidegate-Error"]


@pytest.mark.parametrize("case", CERTIFICATION, ids=lambda case: f"{case['level']}-{case['id']}")
def test_certification(cluster, keys, pep, case):
    for client in pep, Client(cluster, keys=keys):
        body = json.dumps(case["request"]).encode()
        response = client.send("POST", BASE + case["path"], body, {"X-Request-ID": case["id"]})
        assert response.status_code == case["status"], response.text
        assert response.headers["X-Request-ID"] == case["id"]
        assert response.headers["Content-Type"] == "application/json"
        assert '"error"' not in response.text or case["id"] == "one-item-broken"
        result = response.json()
        if "decision" in case:
            assert result["decision"] is case["decision"]
        if "decisions" in case:
            assert "decision" not in result
            for item, expected in zip(result["evaluations"], case["decisions"], strict=True):
                assert isinstance(item["decision"], bool) and expected in (None, item["decision"])


@pytest.mark.parametrize(
    ("content_type", "body", "status"),
    [
        ("Application/JSON; charset=utf-8", json.dumps(evaluation()), 200),
        ("text/plain", json.dumps(evaluation()), 400),
        ("application/json", json.dumps(evaluation())[:-1], 400),
        ("application/json", "", 400),
        ("application/json", "[]", 400),
        pytest.param("application/json", "[" * 10_000, 400, id="deeply nested"),
    ],
)
def test_content_type_and_syntax(pep, content_type, body, status):
    response = pep.send("POST", EVALUATION, body.encode(), {"Content-Type": content_type})
    assert response.status_code == status, response.text


def test_todo_interop(iam, pep):
    scenario = VECTORS["todo_interop"]
    own = {"StringEquals": {"aws:ResourceTag/ownerID": "${aws:PrincipalTag/email}"}}
    read = grant(["todo:can_read_user", "todo:can_read_todos"], "*")
    edit = grant(["todo:can_update_todo", "todo:can_delete_todo"], "*", **own)
    editor = [read, grant("todo:can_create_todo", "*"), edit]
    roles = {
        "viewer": [read],
        "editor": editor,
        "admin": [*editor, grant("todo:can_delete_todo", "*")],
        "evil_genius": [*editor, grant("todo:can_update_todo", "*")],
    }
    for name, subject in scenario["subjects"].items():
        domain = "the-citadel.com" if name in ("rick", "morty") else "the-smiths.com"
        statements = [statement for role in scenario["roles"][name] for statement in roles[role]]
        create_user(iam, subject, *statements, Tags=[{"Key": "email", "Value": f"{name}@{domain}"}])
    items, expected = [], []
    for name, action, kind, resource_id, owner, decision in scenario["rows"]:
        resource = {"type": kind, "id": resource_id}
        resource |= {"properties": {"ownerID": owner}} if owner else {}
        items.append(evaluation(scenario["subjects"][name], action, resource=resource))
        expected.append(decision)
    assert [pep.decide(item, base="/authzen/todo") for item in items] == expected
    assert pep.decide({"evaluations": items}, base="/authzen/todo") == expected


@pytest.mark.parametrize("base", ["", BASE, f"/strong{BASE}/role/customer"])
def test_discovery(cluster, base):
    anonymous = Client(cluster)
    response = anonymous.send("GET", f"/.well-known/authzen-configuration{base}")
    assert response.headers["Content-Type"] == "application/json"
    url = anonymous.url + base
    assert url.startswith("https://")
    assert response.json() == {
        "policy_decision_point": url,
        "access_evaluation_endpoint": f"{url}/access/v1/evaluation",
        "access_evaluations_endpoint": f"{url}/access/v1/evaluations",
    }


def test_wrong_paths_and_methods(pep):
    assert pep.send("POST", f"{BASE}/access/v1/search/subject").status_code == 404
    assert pep.post(evaluation(), base="/authzen/iam").status_code == 404
    response = pep.send("GET", EVALUATION)
    assert (response.status_code, response.headers["Allow"]) == (405, "POST")


@pytest.mark.parametrize(
    ("semantic", "actions", "expected"),
    [
        ("execute_all", ["", "read", "", "write", "read"], [False, True, False, False, True]),
        ("deny_on_first_deny", ["read", "write", "read"], [True, False]),
        ("deny_on_first_deny", ["read", "", "read"], [True, False]),
        ("permit_on_first_permit", ["write", "", "read", "read"], [False, False, True]),
        ("permit_on_first_permit", ["", ""], [False, False]),
    ],
)
def test_batch_semantics(pep, semantic, actions, expected):
    items = [{"action": {"name": action}} for action in actions]
    body = evaluation("bob", evaluations=items, options={"evaluations_semantic": semantic})
    results = pep.post(body).json()["evaluations"]
    assert [result["decision"] for result in results] == expected
    assert ["error" in r["context"] for r in results] == [not a for a in actions[: len(results)]]


def test_batch_limits(pep):
    assert pep.decide(evaluation(evaluations=[{}] * 1000)) == [True] * 1000
    assert error_of(pep.post(evaluation(evaluations=[{}] * 1001))) == (413, "TOO_LARGE")
    unknown = evaluation(evaluations=[{}], options={"evaluations_semantic": "first"})
    assert error_of(pep.post(unknown)) == (400, "VALIDATION_ERROR")


def test_arns_at_the_root(pep):
    resource = {"type": "record", "id": f"arn:aws:records::{ACCOUNT}:record/1"}
    for subject, allowed in (f"{IAM}:user/staff/alice", True), ("bob", False):
        body = evaluation(subject, "records:write", resource=resource)
        assert pep.decide(body, base="") is allowed
    assert "/authzen/SERVICE" in pep.post(evaluation(), base="").json()


def test_an_id_with_colons_cannot_name_another_type(iam, pep):
    create_user(iam, "dora", grant("records:read", "arn:aws:records:*:*:folder/*"))

    def request(kind: str, name: str) -> dict:
        return evaluation("dora", resource={"type": kind, "id": name})

    for name in "https://shop:8443/folder/1", "order:17", "/todos/{id}":
        assert pep.decide(request("folder", name)) and not pep.decide(request("file", name))
    for name in "x:folder/1", f"x:{ACCOUNT}:folder/1", "https://x:folder/1", "x:1a/1", "x:":
        assert error_of(pep.post(request("file", name))) == (400, "VALIDATION_ERROR"), name
    assert error_of(pep.post(request("17", "1"))) == (400, "VALIDATION_ERROR")


@pytest.mark.parametrize("name", ["nobody", "Alice"])
def test_an_unknown_subject_is_not_a_plain_deny(pep, name):
    result = pep.post(evaluation(name)).json()
    assert (result["decision"], result["context"]["error"]["code"]) == (False, "NO_SUCH_ENTITY")


def test_roles_sessions_and_external_subjects(cluster, iam, pep):
    iam.create_role(RoleName="customer", Path="/shop/", AssumeRolePolicyDocument=TRUST)
    document = policy(
        grant("records:list"),
        grant("records:read", StringEquals={"aws:ResourceTag/owner": "${tidegate:Subject}"}),
        grant("records:export", Bool={"aws:PrincipalTag/plans.gold": "true"}),
        grant("records:edit", **{"ForAnyValue:StringEquals": {"records:resource/teams": "red"}}),
        grant("records:pay", NumericLessThan={"records:Amount": "100"}),
    )
    iam.put_role_policy(RoleName="customer", PolicyName="own", PolicyDocument=document)
    properties = {"owner": "auth0|17", "teams": ["blue", "red"]}
    resource = {"type": "record", "id": "1", "properties": properties}
    for subject, allowed in ("auth0|17", True), ("alice", False):
        assert pep.decide(evaluation(subject, kind="customer", resource=resource)) is allowed
        body = evaluation(subject, resource=resource)
        assert pep.decide(body, base=f"{BASE}/role/customer") is allowed
    assert pep.decide(evaluation("17", "edit", "customer", resource=resource))
    for amount, allowed in (99.5, True), (100, False):
        body = evaluation("17", "pay", "customer", context={"amount": amount})
        assert pep.decide(body) is allowed
    body = evaluation("17", "export", "customer")
    assert not pep.decide(body)
    body["subject"]["properties"] = {"plans": ["basic", "gold"]}
    assert pep.decide(body)
    assert pep.decide(evaluation("customer", "list", "role"))

    keys = create_caller(cluster, "visitor")
    identity = cluster.client("sts", keys=keys).get_caller_identity()
    caller = identity["ResponseMetadata"]["HTTPHeaders"]["x-tidegate-caller"]
    context = pep.post(evaluation(caller, kind="session")).json()["context"]
    assert context["reason"] == "implicit_deny" and "user/visitor" in context["message"]
    iam.delete_access_key(UserName="visitor", AccessKeyId=keys[0])
    response = pep.post(evaluation(caller, "sts:GetWebIdentityToken", "session", resource=ANY), "")
    assert (response.status_code, response.json()["decision"]) == (200, False)


def test_the_caller_needs_permissions(cluster):
    admin = evaluation()
    admin["subject"]["properties"] = {"role": "admin"}
    reader = Client(cluster, keys=create_caller(cluster, "reader", "TidegateDecisionClient"))
    assert reader.decide(evaluation())
    assert error_of(reader.post(admin)) == (403, "ACCESS_DENIED")
    other = Client(cluster, keys=create_caller(cluster, "other", "AmazonS3ReadOnlyAccess"))
    for name in "bob", "nobody":
        assert error_of(other.post(evaluation(name))) == (403, "ACCESS_DENIED")


def test_consistency(cluster, iam, keys, pep):
    iam.create_user(UserName="carol", Path="/new/")
    written = iam.put_user_policy(
        UserName="carol", PolicyName="own", PolicyDocument=policy(grant("records:read"))
    )
    token = {"X-Tidegate-Token": written["ResponseMetadata"]["HTTPHeaders"]["x-tidegate-token"]}
    for client in Client(cluster, pep.token, node="n5"), Client(cluster, keys=keys, node="n5"):
        assert client.decide(evaluation("carol"), headers=token)
        response = client.post(evaluation("carol"), base=f"/strong{BASE}")
        context = response.json()["context"]
        assert (context["reason"], context["node"]) == ("allowed", "n5")
        assert context["token"] == response.headers["X-Tidegate-Token"]
        assert "staleness_ms" in context
        stale = client.post(evaluation(), headers={"X-Tidegate-Consistency": "bounded:0"})
        assert error_of(stale) == (503, "TOO_STALE")


def test_decisions_are_audited(cluster, pep):
    response = pep.post(evaluation(resource={"type": "audited", "id": "1"}))
    search = ["--at", "n1", "audit", "search", "--decisions", "--output", "json"]

    def records():
        output = cluster.tidegate(*search, code=None).stdout
        return output if response.json()["context"]["decision_id"] in output else None

    found = wait_until(records, "the audit record")
    assert f"{IAM}:user/pep" in found and pep.token not in found


def test_invalid_credentials(cluster, keys, pep):
    sts = cluster.client("sts", keys=keys)
    header, claims, signature = pep.token.split(".")
    extended = json.loads(base64.urlsafe_b64decode(claims + "=="))
    extended["exp"] += 3600

    def encode(value: dict) -> str:
        return base64.urlsafe_b64encode(json.dumps(value).encode()).decode().rstrip("=")

    assert pep.decide(evaluation())
    assert Client(cluster, bearer_token(sts, algorithm="RS256")).decide(evaluation())
    for client in (
        Client(cluster),
        Client(cluster, keys=(keys[0], "wrong")),
        Client(cluster, "garbage"),
        Client(cluster, bearer_token(sts, audience="shop")),
        Client(cluster, f"{header}.{encode(extended)}.{signature}"),
        Client(cluster, f"{encode({'alg': 'none'})}.{claims}."),
        Client(cluster, extended["https://sts.amazonaws.com/"]["caller"]),
    ):
        response = client.post(evaluation(), headers={"X-Request-ID": "7"})
        assert error_of(response)[0] == 401
        assert response.headers["WWW-Authenticate"].startswith("Bearer")
        assert response.headers["X-Request-ID"] == "7"


def test_a_token_only_requests_decisions(pep):
    form = {"Content-Type": "application/x-www-form-urlencoded"}
    response = pep.send("POST", "/", b"Action=GetCallerIdentity&Version=2011-06-15", form)
    assert "IncompleteSignature" in response.text


def test_a_token_ends_with_its_credentials(cluster, iam, pep):
    keys = create_caller(cluster, "leaked")
    client = Client(cluster, bearer_token(cluster.client("sts", keys=keys)))
    assert client.decide(evaluation())
    iam.update_access_key(UserName="leaked", AccessKeyId=keys[0], Status="Inactive")
    assert error_of(client.post(evaluation()))[0] == 401
    iam.update_access_key(UserName="leaked", AccessKeyId=keys[0], Status="Active")
    cluster.tidegate("--at", "n1", "quarantine", "add", f"{IAM}:user/leaked", "--reason", "test")
    assert error_of(client.post(evaluation())) == (403, "QUARANTINED")
    result = pep.post(evaluation("leaked")).json()
    assert (result["decision"], result["context"]["reason"]) == (False, "quarantined")

    iam.create_role(RoleName="service", AssumeRolePolicyDocument=TRUST)
    everything = policy(grant("*", "*"))
    iam.put_role_policy(RoleName="service", PolicyName="own", PolicyDocument=everything)
    keys = create_caller(cluster, "host", "AdministratorAccess")
    session = cluster.client("sts", keys=keys).assume_role(
        RoleArn=f"{IAM}:role/service", RoleSessionName="one"
    )
    client = Client(cluster, bearer_token(cluster.client_for("sts", session["Credentials"])))
    assert client.decide(evaluation())
    cluster.tidegate("--at", "n1", "quarantine", "revoke-sessions", f"{IAM}:role/service")
    assert error_of(client.post(evaluation())) == (401, "SESSION_REVOKED")


def test_a_token_ends_with_its_issuer_or_its_lifetime(cluster):
    _, keys = cluster.create_account("tenant")
    iam, sts = cluster.client("iam", keys=keys), cluster.client("sts", keys=keys)
    iam.enable_outbound_web_identity_federation()
    client = Client(cluster, bearer_token(sts))
    # Names are resolved in the caller's own account.
    assert client.post(evaluation()).json()["context"]["error"]["code"] == "NO_SUCH_ENTITY"
    iam.disable_outbound_web_identity_federation()
    assert error_of(client.post(evaluation()))[0] == 401
    iam.enable_outbound_web_identity_federation()
    assert error_of(client.post(evaluation()))[0] == 401
    client = Client(cluster, bearer_token(sts, seconds=60))
    cluster.tidegate("cluster", "set-clock", "--advance", "61s", "--wait=all")
    assert error_of(client.post(evaluation())) == (401, "EXPIRED_TOKEN")
