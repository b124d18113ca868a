"""Who can call an agent, and which calls it accepts."""

import contextlib
import json
import re
import socket
import stat
import subprocess
from http.client import HTTPConnection

import grpc
import pytest
import requests
from tidegate import Client, Request, TidegateError

from support import authzen
from support.agent import SERVICE, running_agent, write_profile
from support.clients import DOCUMENT, READ

EVALUATION = "/authzen/docs/access/v1/evaluation"
BODY = authzen.evaluation("ada", "Read", resource={"type": "document", "id": "1"})


def code_of(agent, path: str, metadata=()) -> str:
    """Returns the status of a call with an empty message."""
    with agent.channel() as channel:
        call = channel.unary_unary(path).future(b"", metadata=metadata)
        return call.code().name


def fails_to_start(agent, *args, profile=None) -> str:
    command = [agent.command[0], "--profile", profile or agent.profile, "agent", *args]
    result = subprocess.run(command, capture_output=True, text=True, timeout=90)
    assert result.returncode != 0
    return result.stderr


def test_the_token_is_required(tcp_agent):
    token = tcp_agent.token
    for value in [None, "Bearer", f"Bearer {token[:-1]}", f"Bearer {token}0", f"Basic {token}"]:
        assert tcp_agent.request(EVALUATION, BODY, Authorization=value)[0] == 401
        assert tcp_agent.request("/metrics", Authorization=value)[0] == 401
        metadata = [("authorization", value)] if value else []
        for method in [
            "Authorize",
            "BatchAuthorize",
            "AuthorizeStream",
            "Explain",
            "PlanResources",
        ]:
            assert code_of(tcp_agent, SERVICE + method, metadata) == "UNAUTHENTICATED"
    assert tcp_agent.metric("unauthenticated_total") >= 35
    assert tcp_agent.request(EVALUATION, BODY)[0] == 200
    with Client(agent=tcp_agent.address, agent_token_file=tcp_agent.token_file) as client:
        assert client.check(**READ, timeout=60)
    assert token not in tcp_agent.log.read_text()


def test_health_checks_and_discovery_need_no_token(tcp_agent):
    assert tcp_agent.request("/readyz", Authorization=None) == (200, "ready\n")
    assert code_of(tcp_agent, "/grpc.health.v1.Health/Check") == "OK"
    _, text = tcp_agent.request("/.well-known/authzen-configuration", Authorization=None)
    assert json.loads(text)["policy_decision_point"] == tcp_agent.address


@pytest.mark.parametrize(
    "headers",
    [
        {"Origin": "http://localhost"},
        {"Host": "rebound.example.com"},
        {"Host": "127.0.0.1.example.com"},
        {"Host": "example.com@localhost"},
    ],
)
def test_web_pages_are_rejected(tcp_agent, headers):
    assert tcp_agent.request(EVALUATION, BODY, **headers)[0] == 403
    assert tcp_agent.request("/readyz", **headers)[0] == 403


@pytest.mark.parametrize(
    "path",
    [
        "/tidegate.iam.v1.IamService/CreateAccessKey",
        "/tidegate.sts.v1.StsService/GetSessionToken",
        "/tidegate.follower.v1.FollowerService/Follow",
        SERVICE + "../tidegate.sts.v1.StsService/GetCallerIdentity",
    ],
)
def test_only_decisions_are_served(agent, path):
    assert code_of(agent, path) == "UNIMPLEMENTED"
    assert agent.request(path, {})[0] == 404


def test_a_client_that_is_still_sending_gets_the_response(agent, tcp_agent):
    body = "x" * (16 << 20)  # Larger than the socket buffers.
    assert agent.request("/unknown", body)[0] == 404
    assert agent.request(EVALUATION, body)[0] == 413
    assert tcp_agent.request(EVALUATION, body, Authorization=None)[0] == 401


def test_the_principal_never_defaults_to_the_agent(agent, client, pb):
    # The agent's own user is allowed this action.
    request = {"action": "docs:Administer", "resource": DOCUMENT + "1"}
    for method in (client.check, client.explain, client.plan):
        with pytest.raises(TidegateError, match="must name its principal"):
            method(*request.values())
    results = client.check_batch([Request(**READ), Request(**request), Request(**READ)])
    assert list(map(bool, results)) == [True, False, True]
    assert results[1].error.reason == "VALIDATION_ERROR"
    with agent.channel() as channel, pytest.raises(grpc.RpcError, match="must name its principal"):
        message = pb.AuthorizeRequest(request=request).SerializeToString()
        channel.unary_unary(SERVICE + "Authorize")(message)


def test_requests_are_limited_in_size(agent, client):
    with pytest.raises(TidegateError, match="TOO_LARGE"):
        client.check_batch([Request("docs:Read", "*")] * 1001)
    assert agent.request(EVALUATION, "x" * (1 << 20))[0] == 413


def test_socket_permissions(cluster, agent):
    assert stat.S_IMODE(agent.socket.stat().st_mode) == 0o600
    with running_agent(cluster, cluster.service_keys, args=["--socket-mode", "660"]) as shared:
        assert stat.S_IMODE(shared.socket.stat().st_mode) == 0o660


def test_the_admin_listener_serves_no_decisions(cluster):
    args = ["--admin-listen", "127.0.0.1:0"]
    with (
        running_agent(cluster, cluster.service_keys, args=args) as agent,
        requests.Session() as http,
    ):
        url, http.trust_env = re.search(r"are at (\S+)", agent.log.read_text())[1], False
        assert "tidegate_agent_ready 1" in http.get(url + "/metrics").text
        assert http.post(url + EVALUATION, json=BODY).status_code == 404
        cluster.tidegate("health", url.removeprefix("http://"))


def test_idle_connections_do_not_keep_out_probes(cluster):
    args = ["--admin-listen", "127.0.0.1:0"]
    with (
        running_agent(cluster, cluster.service_keys, args=args) as agent,
        contextlib.ExitStack() as idle,
    ):
        address = re.search(r"are at http://(\S+)", agent.log.read_text())[1]
        host, port = address.split(":")
        for _ in range(64):
            idle.enter_context(socket.create_connection((host, int(port))))
        probe = idle.enter_context(contextlib.closing(HTTPConnection(address)))
        probe.request("GET", "/readyz")
        assert probe.getresponse().status == 200


def test_unsafe_settings_are_rejected(agent, tcp_agent):
    token, path = ["--token-file", tcp_agent.token_file], agent.folder / "other.sock"
    assert "127.0.0.1:PORT" in fails_to_start(agent, "--listen", "0.0.0.0:0", *token)
    assert "--token-file" in fails_to_start(agent, "--listen", "127.0.0.1:0")
    assert "--token-file" in fails_to_start(agent, f"--listen=unix:{path}", "--socket-mode=666")
    file = agent.folder / "weak"
    for text, mode, message in [
        ("", 0o600, "32 to"),
        ("x" * 31, 0o600, "32 to"),
        ("x" * 32, 0o644, "all users"),
    ]:
        file.write_text(text)
        file.chmod(mode)
        assert message in fails_to_start(agent, "--listen", "127.0.0.1:0", "--token-file", file)
    public = agent.folder / "public"
    public.mkdir()
    public.chmod(0o777)
    assert "private directory" in fails_to_start(agent, f"--listen=unix:{public}/agent.sock")


def test_a_path_in_use_is_left_alone(agent):
    file, link, foreign = (agent.folder / name for name in ("file", "link", "foreign"))
    file.write_text("data")
    link.symlink_to(agent.socket)
    for path in (file, link):
        assert "is not a socket" in fails_to_start(agent, f"--listen=unix:{path}")
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(str(foreign))
        listener.listen()
        for path in (agent.socket, foreign):
            assert "another process" in fails_to_start(agent, f"--listen=unix:{path}")
    assert file.read_text() == "data" and foreign.is_socket() and agent.is_ready()


def test_an_agent_without_permission_exits(cluster, agent):
    profile = agent.folder / "unauthorized.toml"
    write_profile(cluster, cluster.create_key(cluster.create_user()[0]), profile)
    listen = f"--listen=unix:{agent.folder}/unauthorized.sock"
    assert "tidegate:Follow" in fails_to_start(agent, listen, profile=profile)
