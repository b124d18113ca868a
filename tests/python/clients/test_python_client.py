"""Behavior of the Python client that the shared cases do not cover."""

import asyncio
import base64
import datetime
import os
import subprocess
import sys
import threading
import uuid
from concurrent.futures import ThreadPoolExecutor
from typing import Annotated

import pytest
from botocore.credentials import Credentials
from fastapi import FastAPI
from fastapi.testclient import TestClient
from tidegate import AsyncClient, AtLeast, Client, Request, Subject, TidegateError, _core, _proto
from tidegate._plan import to_plan
from tidegate._request import to_request
from tidegate.fastapi import AsyncPermissions

from support.clients import DOCUMENT, IAM, READ, token_of
from support.drivers import client_environment
from support.drivers.python import SOURCE
from support.grpc import generate_stubs
from support.tools import free_port
from support.wait import wait_until

FORK = """
import os, sys, tidegate
client = tidegate.Client(timeout=60)
check = lambda: client.require("docs:Administer", "*")
for _ in "before the first check", "with an open stream":
    if (child := os.fork()) == 0:
        check()
        sys.exit(0)
    assert os.waitpid(child, 0)[1] == 0
    check()
"""


def connect(cluster, *nodes, kind=Client, **options):
    defaults = {"credentials": Credentials(*cluster.service_keys), "timeout": 60}
    return kind(cluster.urls(*nodes), ca_bundle=cluster.profile["ca"], **defaults | options)


@pytest.fixture
def client(cluster):
    with connect(cluster, "n1") as opened:
        yield opened


def reason_of(call, *args, **kwargs) -> str:
    with pytest.raises(TidegateError) as raised:
        call(*args, **kwargs)
    return raised.value.reason


def write(cluster) -> str:
    tag = {"Key": "n", "Value": os.urandom(4).hex()}
    return token_of(cluster.iam.tag_user(UserName="bob", Tags=[tag]))


def test_descriptors_are_current(tmp_path):
    subprocess.run([sys.executable, SOURCE / "generate.py", tmp_path / "out"], check=True)
    committed = (SOURCE / "src/tidegate/_descriptors.binpb").read_bytes()
    assert (tmp_path / "out").read_bytes() == committed, "run clients/python/generate.py"


def test_coexists_with_generated_code(client, protos):
    generate_stubs(protos)
    from tidegate.decision.v1 import decision_pb2

    assert decision_pb2.AuthorizationRequest is not _proto.AuthorizationRequest
    assert client.check(**READ)


@pytest.mark.parametrize(
    "fields",
    [
        {"principal": None},
        {"subject": None},
        {"subject": Subject("")},
        {"subject": Subject(False)},
        {"subject": Subject(None, {"org": "7"})},
        {"subject": Subject("", {"org": None})},
        {"web_identity_token": ""},
        {"context": {"docs:Amount": None}},
        {"context": {"docs:Amount": float("nan")}},
        {"context": {"docs:Due": datetime.datetime(2030, 1, 1)}},
        {"resource": "\ud800"},
        {"consistency": "strnog"},
        {"timeout": 0},
    ],
    ids=ascii,
)
def test_ambiguous_argument_is_an_error(client, fields):
    assert reason_of(client.check, **READ | fields) == "VALIDATION_ERROR"


def test_subject_is_converted_to_text():
    team = uuid.UUID(int=1)
    attributes = {"org": 7, "admin": False, "team": team, "plan": None}
    subject = to_request("docs:Read", "*", subject=Subject(0, attributes)).subject
    assert subject.id == "0"
    assert dict(subject.attributes) == {"org": "7", "admin": "false", "team": str(team)}


def test_only_an_allow_is_true(client):
    resources = [DOCUMENT + "1", DOCUMENT + "secret", "1"]
    results = client.check_batch(Request(**READ | {"resource": r}) for r in resources)
    assert list(map(bool, results)) == [True, False, False]
    assert not client.explain(**READ | {"action": "docs:Delete"})


@pytest.mark.parametrize(
    "node", [{}, {"all_of": {}}, {"negation": {"comparison": {"operator": 99}}}]
)
def test_unknown_filter_is_an_error(node):
    assert reason_of(to_plan, _proto.PLAN.response(filter=node)) == "UNSUPPORTED_POLICY"


def test_wait_for_followers_includes_all_nodes(client, cluster):
    client.wait_for_propagation(write(cluster), followers=True)
    with pytest.raises(ValueError, match="region"):
        client.wait_for_propagation(followers=True, region="us-east-1")


def test_oversized_request_is_an_error(client):
    with pytest.raises(TidegateError) as raised:
        client.check(**READ, context={"docs:Text": "x" * (2 << 20)})
    assert not raised.value.retryable
    assert client.check(**READ)


def test_certificate_is_verified(cluster):
    with Client(cluster.urls("n1"), credentials=Credentials(*cluster.service_keys)) as client:
        assert reason_of(client.check, **READ, timeout=0.3) in ("UNAVAILABLE", "DEADLINE_EXCEEDED")
    assert reason_of(Client, "http://127.0.0.1:1") == "VALIDATION_ERROR"


def test_closed_client_fails(client):
    client.check(**READ)
    client.close()
    assert reason_of(client.check, **READ) == reason_of(client.explain, **READ) == "CLOSED"


def test_open_stream_picks_up_new_credentials(cluster):
    key = cluster.iam.create_access_key(UserName="service")["AccessKey"]
    credentials = Credentials(key["AccessKeyId"], key["SecretAccessKey"])
    with connect(cluster, "n1", credentials=lambda: credentials) as client:
        assert client.check(**READ)
        credentials = Credentials(*cluster.service_keys)
        cluster.iam.delete_access_key(UserName="service", AccessKeyId=key["AccessKeyId"])
        assert client.check(**READ)


@pytest.mark.parametrize("method", ["check", "explain"])
def test_tokens_are_merged(cluster, client, method):
    for _ in range(34):
        client.observe(write(cluster))
    assert getattr(client, method)(**READ)
    assert client.token.count(",") == 0


def test_forged_token_does_not_displace_others(cluster, client):
    client.observe(write(cluster))
    client.check(**READ)
    genuine = client.token
    forged = _proto.Token.FromString(base64.urlsafe_b64decode(genuine + "==")[16:])
    for position in forged.positions:
        position.index += 1000
    text = base64.urlsafe_b64encode(bytes(16) + forged.SerializeToString()).decode().rstrip("=")
    assert reason_of(client.check, **READ, consistency=AtLeast(text)) == "INVALID_TOKEN"
    client.observe(text)
    assert reason_of(client.check, **READ) == "INVALID_TOKEN"
    assert client.token == genuine


def test_returns_to_first_node(cluster, monkeypatch):
    monkeypatch.setattr(_core, "FAILBACK_INTERVAL", 0)
    with connect(cluster, "n5", "n1") as client:
        with cluster.lagging("n5"):
            client.observe(write(cluster))
            assert client.check(**READ).node == "n1"
        wait_until(lambda: client.check(**READ).node == "n5", "the client is back on n5")


def test_deadline_includes_the_wait_for_a_thread(cluster):
    async def main():
        loop, is_done = asyncio.get_running_loop(), threading.Event()
        loop.set_default_executor(ThreadPoolExecutor(1))
        busy = loop.run_in_executor(None, is_done.wait, 30)
        async with connect(cluster, "n1", kind=AsyncClient) as client:
            for call in (
                client.explain(**READ, timeout=0.05),
                client.wait_for_propagation(write(cluster), timeout=0.05),
            ):
                with pytest.raises(TidegateError, match="DEADLINE_EXCEEDED"):
                    await call
                assert not busy.done()
            is_done.set()

    asyncio.run(main())


def test_works_in_forked_child(cluster):
    env = client_environment(cluster, cluster.service_keys) | {"PYTHONPATH": str(SOURCE / "src")}
    subprocess.run([sys.executable, "-c", FORK], env=env, check=True, timeout=120)


def test_fastapi_statuses(cluster):
    def identify(user: str = ""):
        return {"principal": f"{IAM}user/{user}"} if user else {}

    def status(client, user):
        app = FastAPI()

        @app.get("/")
        async def read(
            auth: Annotated[AsyncPermissions, AsyncPermissions.depends(client, identify)],
        ):
            await auth.require("docs:Read", DOCUMENT + "1")

        return TestClient(app).get("/", params={"user": user}).status_code

    client = connect(cluster, "n1", kind=AsyncClient)
    assert [status(client, user) for user in ("ada", "bob", "")] == [200, 403, 500]
    url, credentials = f"https://127.0.0.1:{free_port()}", Credentials("a", "b")
    assert status(AsyncClient(url, credentials=credentials, timeout=0.05), "ada") == 503
