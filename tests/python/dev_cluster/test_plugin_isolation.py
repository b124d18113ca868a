"""The pytest plugin keeps the clients that a suite creates at import time away from AWS."""

import http.server
import os
import subprocess
import sys
import threading

import pytest

from support.tools import REPOSITORY

CONFTEST = """
import boto3
KEY = boto3.Session().get_credentials().access_key
"""
WITH_FIXTURE = """
import os, boto3, pytest, conftest
from botocore.config import Config
from pytest_tidegate import TidegateError

ONCE = Config(retries={"total_max_attempts": 1})
KEY = boto3.Session().get_credentials().access_key
IMPORTED = boto3.client("sqs", config=ONCE)

# This test needs no cluster, so it replaces the fixtures that start one.
@pytest.fixture
def _tidegate_clusters():
    pass

@pytest.fixture
def tidegate(_tidegate_clusters):
    pass

@pytest.fixture(scope="module")
def early_key():
    return boto3.Session().get_credentials().access_key

def test_with_cluster(early_key, tidegate):
    assert {conftest.KEY, KEY, early_key} == {"invalid"}
    with pytest.raises(TidegateError, match="not at import time"):
        IMPORTED.list_queues()

def test_without_cluster():
    assert boto3.Session().get_credentials().access_key == "real"
"""
UNRELATED = """
import conftest

def test_unrelated():
    assert conftest.KEY == "real"
"""


@pytest.fixture
def proxy():
    """A proxy that forwards nothing, so that no request can leave the machine."""
    with http.server.HTTPServer(("127.0.0.1", 0), http.server.BaseHTTPRequestHandler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}"
        server.shutdown()


@pytest.mark.parametrize("module", [WITH_FIXTURE, UNRELATED], ids=["with_fixture", "unrelated"])
@pytest.mark.parametrize("source", ["variables", "file"])
def test_only_a_suite_with_fixtures_loses_its_key(tmp_path, proxy, module, source):
    (tmp_path / "conftest.py").write_text(CONFTEST)
    (tmp_path / "test_module.py").write_text(module)
    env = {
        "HOME": str(tmp_path),
        "PATH": os.environ["PATH"],
        "PYTHONPATH": str(REPOSITORY / "deploy/python"),
        "PYTHONDONTWRITEBYTECODE": "1",
        "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1",
        "AWS_EC2_METADATA_DISABLED": "true",
        "AWS_DEFAULT_REGION": "eu-central-1",
        "https_proxy": proxy,
    }
    if source == "file":
        (tmp_path / ".aws").mkdir()
        keys = "[default]\naws_access_key_id = real\naws_secret_access_key = real\n"
        (tmp_path / ".aws/credentials").write_text(keys)
    else:
        env |= {"AWS_ACCESS_KEY_ID": "real", "AWS_SECRET_ACCESS_KEY": "real"}
    command = sys.executable, "-m", "pytest", "-p", "pytest_tidegate.pytest_plugin"
    if source == "file":
        command += "-p", "xdist.plugin", "-n1"
    result = subprocess.run(command, cwd=tmp_path, env=env, capture_output=True, text=True)
    assert result.returncode == 0, result.stdout + result.stderr
