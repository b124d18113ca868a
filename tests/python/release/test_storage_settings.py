"""The settings on the Storage page work in the AWS CLI and rclone as they are."""

import contextlib
import os
import re
import shutil
import subprocess
import urllib.parse

import httpx
import pytest

from support.cluster import ACCOUNT
from support.gateway import Identity
from support.sign_in import Browser, policy
from support.storage import Provider, snippets, storage_gateway
from support.tools import require


@pytest.fixture(scope="module")
def gateway(tidegate):
    require("aws2", "rclone")
    with storage_gateway(tidegate) as gateway:
        yield gateway


def paste(home, settings: dict) -> dict:
    """Writes the configuration files, and returns an environment that has nothing else."""
    files = {".aws/config": "AWS CLI", ".config/rclone/rclone.conf": "rclone"}
    for path, label in files.items():
        (home / path).parent.mkdir(parents=True)
        (home / path).write_text(settings[label])
    (home / "aws").write_text(f'#!/bin/sh\nexec {shutil.which("aws2")} "$@"\n')
    (home / "aws").chmod(0o700)
    return {
        "HOME": str(home),
        "PATH": f"{home}:{os.environ['PATH']}",
        "BROWSER": "true",
        "PYTHONUNBUFFERED": "1",
        "AWS_EC2_METADATA_DISABLED": "true",
    }


def assert_lists(gateway, settings: dict, env: dict) -> None:
    bucket = gateway.create_bucket(Identity(*gateway.cluster.keys))
    gateway.store.put(bucket, "report.txt", b"text")
    for command in settings["List a bucket"].replace("BUCKET", bucket).splitlines():
        result = subprocess.run(
            command.split(), env=env, capture_output=True, text=True, check=False, timeout=120
        )
        assert "report.txt" in result.stdout, result


def test_access_key(gateway, tmp_path):
    name = gateway.cluster.create_user("ada", "s3:ListBucket", "iam:CreateAccessKey")
    browser = Browser(gateway.cluster).signed_in(name)
    settings = snippets(browser.send("/storage", {"Action": "CreateAccessKey", "UserName": name}))
    assert_lists(gateway, settings, paste(tmp_path, settings))


def test_aws_login(gateway, tmp_path):
    cluster, browser = gateway.cluster, Browser(gateway.cluster)
    with contextlib.closing(Provider()) as provider:
        provider.enable(cluster, "dex", "--scopes", "groups")
        provider.sign_in(browser, ACCOUNT, "dex", ["staff"])
    document = policy({"Action": ["s3:ListBucket", "signin:*"], "Resource": "*"})
    cluster.iam.put_role_policy(RoleName="dex", PolicyName="own", PolicyDocument=document)
    settings = snippets(browser.send("/storage"))
    env, command = paste(tmp_path, settings), settings["Sign in"].split()
    with subprocess.Popen(command, env=env, stdout=subprocess.PIPE, text=True) as login:
        try:
            url = next(m[0] for line in login.stdout if (m := re.search(r"http://\S+", line)))
            assert url.startswith(cluster.console_url())
            path = f"/v1/authorize?{urllib.parse.urlsplit(url).query}"
            httpx.get(browser.send(path, browser.send(path).hidden | {"answer": "yes"}).location)
            assert login.wait(120) == 0
        finally:
            login.kill()
    assert_lists(gateway, settings, env)
