"""An agent gives the same answers as a node, and follows the cluster's changes."""

import json
import signal
import subprocess

import grpc
import pytest
from google.protobuf.json_format import MessageToDict
from tidegate import AtLeast, Client, Request, TidegateError

from support import authzen
from support.agent import PERMISSIONS, SERVICE, running_agent, write_profile
from support.clients import DOCUMENT, IAM, READ, policy
from support.grpc import GrpcClient
from support.wait import wait_until

ADA = {"principal": IAM + "user/ada"}
SHORT = 1.0
PRINCIPALS = ["user/ada", "user/bob", "user/mallory", "user/nobody", "role/customer", "root"]
REQUESTS = [
    {"principal": IAM + principal, "action": action, "resource": resource} | extra
    for principal in PRINCIPALS
    for action in ["docs:Read", "docs:Pay", "iam:GetUser", "Read"]
    for resource in [DOCUMENT + "1", DOCUMENT + "secret", IAM + "user/bob", "1"]
    for extra in [
        {},
        {"context": [{"key": "docs:Amount", "values": ["5"]}]},
        {"context": [{"key": "aws:SourceIp", "values": ["nowhere"]}]},
        {
            "subject": {"id": "carol"},
            "context": [{"key": "aws:ResourceTag/owner", "values": ["carol"]}],
        },
    ]
]


def effect(client: Client, principal: str, **options) -> str:
    """Returns the effect of reading a document, or the reason that there is no decision."""
    try:
        return client.check("docs:Read", DOCUMENT + "1", principal=principal, **options).effect
    except TidegateError as error:
        return error.reason


def evaluation(user: str, document="1", **members) -> dict:
    resource = {"type": "document", "id": document}
    return authzen.evaluation(user, "Read", resource=resource) | members


def evaluate(agent, body: dict, base="", **headers) -> tuple[int, dict]:
    endpoint = "evaluations" if "evaluations" in body else "evaluation"
    status, text = agent.request(f"{base}/authzen/docs/access/v1/{endpoint}", body, **headers)
    return status, json.loads(text)


def test_local_decisions_equal_those_of_a_node(cluster, agent, pb):
    node = GrpcClient(
        cluster.profile | dict(zip(["access_key_id", "secret_access_key"], cluster.service_keys)),
        "n1",
    )
    forwarded = agent.metric("forwarded_decisions_total")
    expected, actual = [], []
    with node.channel, agent.channel() as channel:
        call = channel.unary_unary(
            SERVICE + "BatchAuthorize", None, pb.BatchAuthorizeResponse.FromString
        )
        for start in range(0, len(REQUESTS), 16):
            batch = pb.BatchAuthorizeRequest(requests=REQUESTS[start : start + 16])
            expected += node.call(
                SERVICE + "BatchAuthorize", batch, pb.BatchAuthorizeResponse
            ).decisions
            actual += call(batch.SerializeToString()).decisions
    assert list(map(MessageToDict, actual)) == list(map(MessageToDict, expected))
    assert {decision.effect for decision in actual} == {0, 1, 2, 3}
    assert agent.metric("forwarded_decisions_total") == forwarded


def test_authzen_responses_equal_those_of_a_node(cluster, agent):
    def without_metadata(body):
        if isinstance(body, dict):
            for name in ("decision_id", "node", "staleness_ms", "token"):
                del body["context"][name]
        return body

    node = authzen.Client(cluster, keys=cluster.service_keys)
    items = [evaluation(user) for user in ("ada", "bob", "mallory", "nobody", "Ada", "")]
    items += [evaluation("ada", "secret"), evaluation("ada", action={})]
    first_deny = {"options": {"evaluations_semantic": "deny_on_first_deny"}}
    for body in [*items, {"evaluations": items}, {"evaluations": items} | first_deny]:
        expected = node.post(body, base="/authzen/docs")
        status, actual = evaluate(agent, body)
        assert (status, without_metadata(actual)) == (
            expected.status_code,
            without_metadata(expected.json()),
        )
    assert evaluate(agent, items[0])[1]["decision"] is True
    assert evaluate(agent, items[0], X_Tidegate_Consistency="bounded:0")[0] == 503
    assert evaluate(agent, items[0], X_Tidegate_Consistency="soon")[0] == 400


def test_authzen_resolves_names_in_fresh_state(cluster, agent):
    name, _, token = cluster.create_user(path="/staff/")
    assert evaluate(agent, evaluation(name), X_Tidegate_Token=token)[1]["decision"] is True
    name, _, _ = cluster.create_user(path="/staff/")
    assert evaluate(agent, evaluation(name), base="/strong")[1]["decision"] is True


def test_explain_and_plan(client):
    assert client.explain("docs:Pay", DOCUMENT + "1", **ADA).missing_keys == ("docs:Amount",)
    assert client.plan("docs:List", DOCUMENT, **ADA).kind == "always"


def test_a_token_reads_its_write(cluster, client):
    name, arn, _ = cluster.create_user()
    for written, expected in [("Deny", "explicit_deny"), ("Allow", "allow")] * 3:
        token = cluster.put_policy(name, written)
        assert effect(client, arn, consistency=AtLeast(token)) == expected
    client.observe(cluster.put_policy(name, "Deny"))
    assert not client.check_batch([Request("docs:Read", DOCUMENT + "1", principal=arn)])[0]


def test_a_forged_token_affects_only_its_request(client):
    token = client.check(**READ).token
    forged = ("B" if token[0] == "A" else "A") + token[1:]
    assert effect(client, READ["principal"], consistency=AtLeast(forged)) == "INVALID_TOKEN"
    assert client.check(**READ)


def test_a_stream_does_not_go_back_after_a_node_has_answered(cluster, client):
    name, arn, _ = cluster.create_user()
    for written, expected in [("Deny", "explicit_deny"), ("Allow", "allow")] * 5:
        cluster.put_policy(name, written)
        assert effect(client, arn, consistency="strong") == expected
        assert effect(client, arn) == expected


def test_a_stream_keeps_the_order_on_request(agent, pb):
    messages = [
        pb.AuthorizeStreamRequest(correlation_id=1, request=READ, consistency={"strong": True}),
        pb.AuthorizeStreamRequest(correlation_id=2, in_order=True),
        pb.AuthorizeStreamRequest(correlation_id=3, request=READ, in_order=True),
    ]
    with agent.channel() as channel:
        call = channel.stream_stream(
            SERVICE + "AuthorizeStream", None, pb.AuthorizeStreamResponse.FromString
        )
        responses = list(call(message.SerializeToString() for message in messages))
    assert [(r.correlation_id, r.decision.effect) for r in responses] == [(1, 1), (2, 0), (3, 1)]


def test_quarantine_and_lift(cluster, client):
    _, arn, token = cluster.create_user()
    assert effect(client, arn, consistency=AtLeast(token)) == "allow"
    cluster.tidegate("quarantine", "add", arn, "--reason", "leaked")
    wait_until(lambda: effect(client, arn) == "explicit_deny", "the quarantine arrives")
    quarantine = client.check("docs:Read", DOCUMENT + "1", principal=arn).quarantine
    assert quarantine.reason == "leaked"
    cluster.tidegate("quarantine", "lift", quarantine.id)
    wait_until(lambda: effect(client, arn) == "allow", "the lift arrives")


def test_a_revoked_session_is_denied(cluster, client):
    role, user = IAM + "role/customer", cluster.create_user("sts:AssumeRole")[0]
    sts = cluster.client("sts", keys=cluster.create_key(user))
    session = sts.assume_role(RoleArn=role, RoleSessionName="work")["Credentials"]
    identity = cluster.client_for("sts", session).get_caller_identity()
    caller = identity["ResponseMetadata"]["HTTPHeaders"]["x-tidegate-caller"]
    grant = {"Effect": "Allow", "Principal": {"AWS": role}, "Action": "docs:Read", "Resource": "*"}
    assert effect(client, caller, resource_policy=policy(grant)) == "allow"
    cluster.tidegate("quarantine", "revoke-sessions", role)
    assert effect(client, caller, resource_policy=policy(grant)) == "implicit_deny"


def test_audited_decisions_reach_the_audit_log(cluster, agent, client):
    resource = DOCUMENT + "audited"
    ids = [
        client.check("docs:Read", resource, **ADA).decision_id,
        client.check_batch([Request("docs:Edit", resource, **ADA)])[0].decision_id,
        evaluate(agent, evaluation("ada", "audited"))[1]["context"]["decision_id"],
    ]

    def are_recorded():
        search = cluster.tidegate("audit", "search", "--decisions", "--output", "json", code=None)
        return all(decision_id in search.stdout for decision_id in ids)

    assert all(ids) and wait_until(are_recorded, "the audit records")


def test_the_cli_needs_no_profile(cluster, agent, tcp_agent, tmp_path):
    def run(agent, *args):
        command = [cluster.program, *args, "--principal", READ["principal"]]
        return subprocess.run(command, env=agent.environment(), cwd=tmp_path).returncode

    for each in (agent, tcp_agent):
        assert run(each, "authorize", "docs:Read", DOCUMENT + "1") == 0
        assert run(each, "authorize", "docs:Read", DOCUMENT + "secret") == 2
    assert run(agent, "explain", "docs:Read", DOCUMENT + "secret") == 2
    assert run(agent, "plan", "docs:Read", DOCUMENT) == 0


def test_the_cli_explains_mistakes_with_an_agent(cluster, agent, tcp_agent):
    def error(address, *args):
        command = [cluster.program, "authorize", "docs:Read", DOCUMENT + "1", "--agent", address]
        command += ["--principal", READ["principal"], *args]
        result = subprocess.run(command, capture_output=True, text=True)
        assert result.returncode in (1, 64), result
        return result.stderr

    text = error(tcp_agent.address)
    assert "--agent-token-file" in text and "profile" not in text
    assert f"agent: {tcp_agent.address} (from --agent or TIDEGATE_AGENT)" in text
    assert "check that `tidegate agent` listens there" in error(agent.address + ".missing")
    assert "--at selects a node" in error(agent.address, "--at", "n1")


def test_an_agent_that_may_no_longer_follow_forwards_decisions(cluster):
    name, _, _ = cluster.create_user(PERMISSIONS)
    keys = cluster.create_key(name)
    with running_agent(cluster, keys) as agent, Client(agent=agent.address) as client:
        cluster.put_policy(name, "Allow", "tidegate:Authorize")
        wait_until(lambda: not agent.is_ready(), "the agent stops deciding locally")
        assert client.check(**READ, timeout=60)
        assert agent.metric("local_decisions_total") == 0


@pytest.mark.parametrize("cause", ["deleted key", "quarantine"])
def test_revoking_the_agent_stops_its_decisions(cluster, cause):
    name, arn, _ = cluster.create_user(PERMISSIONS)
    keys = cluster.create_key(name)
    with running_agent(cluster, keys) as agent, Client(agent=agent.address) as client:
        assert client.check(**READ, timeout=60)
        if cause == "quarantine":
            cluster.tidegate("quarantine", "add", arn, "--reason", "leaked")
        else:
            cluster.iam.delete_access_key(UserName=name, AccessKeyId=keys[0])
        wait_until(lambda: not agent.is_ready(), "the agent stops deciding")
        with pytest.raises(TidegateError):
            client.check(**READ, timeout=SHORT)

        write_profile(cluster, cluster.service_keys, agent.profile)
        agent.process.send_signal(signal.SIGHUP)
        wait_until(agent.is_ready, "the agent uses its new key")
        assert client.check(**READ, timeout=60)


def test_a_client_continues_after_a_restart(cluster):
    name, arn, token = cluster.create_user()
    with (
        running_agent(cluster, cluster.service_keys) as agent,
        Client(agent=agent.address, timeout=60) as client,
    ):
        assert effect(client, arn, consistency=AtLeast(token)) == "allow"
        agent.kill()
        assert agent.socket.is_socket()
        cluster.put_policy(name, "Deny")
        agent.start(wait=False)
        assert effect(client, arn) == "explicit_deny"
        agent.process.terminate()
        assert agent.process.wait(90) == 0 and not agent.socket.exists()


def test_while_the_cluster_is_down(cluster, agent, client, pb):
    def failure(agent, request: dict) -> str:
        with agent.channel() as channel, pytest.raises(grpc.RpcError) as raised:
            message = pb.AuthorizeRequest(request=request).SerializeToString()
            channel.unary_unary(SERVICE + "Authorize")(message)
        return raised.value.code().name

    name, arn, token = cluster.create_user()
    assert effect(client, arn, consistency=AtLeast(token)) == "allow"
    keys = cluster.service_keys
    with running_agent(cluster, keys, args=["--max-staleness", "2s"]) as strict:
        cluster.kill()
        try:
            for each in (agent, strict):
                wait_until(lambda: each.metric("connected") == 0, "the agent disconnects")
            wait_until(lambda: not strict.is_ready(), "the state is too stale")
            assert failure(strict, READ) == "FAILED_PRECONDITION"
            assert evaluate(strict, evaluation("ada"))[0] == 503

            decision = client.check("docs:Read", DOCUMENT + "1", principal=arn)
            assert decision.allowed and decision.staleness
            assert client.check_batch([Request(**READ)])[0].allowed
            assert agent.is_ready()
            assert failure(agent, READ | {"resource": DOCUMENT + "audited"}) == "UNAVAILABLE"

            strict.kill()
            strict.start(wait=False)
            assert not strict.is_ready() and strict.request("/healthz")[0] == 200
            assert evaluate(strict, evaluation("ada"))[0] == 503
        finally:
            cluster.start()
        wait_until(strict.is_ready, "the agent receives its first state")
    cluster.wait_healthy()
    cluster.put_policy(name, "Deny")
    wait_until(lambda: effect(client, arn) == "explicit_deny", "the agent resumes")
