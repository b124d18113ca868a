"""Rotation of the cluster key, and the mistakes that an operator can make in it."""

import json
import time

import pytest
from botocore.exceptions import ClientError

from support.key_rotation import Rotation
from support.production import ONE_VOTER, production_cluster
from support.sign_in import PASSWORD, Browser, totp
from support.wait import wait_until

VOTER, REPLICA = 1, 2
TOPOLOGY = (*ONE_VOTER, "--replica", "eu-central-1")


def new_session(cluster) -> dict:
    return cluster.client("sts").get_session_token()["Credentials"]


def session_error(cluster, session: dict, node: int) -> str | None:
    try:
        cluster.client_for("sts", session, node=node).get_caller_identity()
    except ClientError as error:
        return error.response["Error"]["Code"]
    return None


def begin_sign_in(cluster):
    """Submits a password. Returns the browser, and a function that submits the MFA code."""
    iam = cluster.client("iam", path="/read-your-writes")
    iam.create_user(UserName="ada")
    iam.create_login_profile(UserName="ada", Password=PASSWORD)
    device = iam.create_virtual_mfa_device(VirtualMFADeviceName="ada")["VirtualMFADevice"]
    seed, now = device["Base32StringSeed"].decode(), time.time()
    iam.enable_mfa_device(
        UserName="ada",
        SerialNumber=device["SerialNumber"],
        AuthenticationCode1=totp(seed, now - 30),
        AuthenticationCode2=totp(seed, now),
    )
    browser = Browser(cluster)
    form = browser.sign_in("ada").hidden
    # Enrollment has used up the current code.
    return browser, lambda: browser.send(
        "/signin/code", form | {"code": totp(seed, max(now + 30, time.time()))}
    )


def renewed_token(cluster, token: str) -> str | None:
    """Sends a consistency token, and returns its replacement."""
    sts = cluster.client("sts")
    sts.meta.events.register(
        "before-sign", lambda request, **_: request.headers.add_header("x-tidegate-at-least", token)
    )
    return sts.get_caller_identity()["ResponseMetadata"]["HTTPHeaders"].get("x-tidegate-joined")


def test_old_key_is_accepted_until_it_is_removed(tidegate):
    with production_cluster(tidegate, TOPOLOGY) as cluster:
        rotation, old_session = Rotation(cluster), new_session(cluster)
        created = cluster.client("iam").create_group(GroupName="staff")
        old_token = created["ResponseMetadata"]["HTTPHeaders"]["x-tidegate-token"]
        backup = cluster.tidegate("backup", "create", "--to", cluster.folder, "-o", "json").stdout

        rotation.deploy(rotation.added, REPLICA)
        expected = ["active on all nodes", "inactive on n2; missing on n1"]
        wait_until(lambda: rotation.progress() == expected, "doctor reports the missing key")
        rotation.deploy(rotation.added, VOTER)
        browser, submit_code = begin_sign_in(cluster)

        rotation.deploy(rotation.activated, VOTER)
        assert submit_code().status == 303 and browser.is_signed_in()
        session, token = new_session(cluster), renewed_token(cluster, old_token)
        assert token not in (None, old_token)
        for node in (VOTER, REPLICA):
            assert session_error(cluster, old_session, node) is None
            assert session_error(cluster, session, node) is None

        rotation.deploy(rotation.activated, REPLICA)
        rotation.deploy(rotation.removed, VOTER, REPLICA)
        wait_until(lambda: rotation.progress() == ["active on all nodes"], "a single key")
        for node in (VOTER, REPLICA):
            assert session_error(cluster, old_session, node) == "InvalidClientTokenId"
            assert session_error(cluster, session, node) is None
        assert browser.is_signed_in()
        assert renewed_token(cluster, token) is None
        with pytest.raises(ClientError, match="invalid consistency token"):
            renewed_token(cluster, old_token)

        verify = ["backup", "verify", json.loads(backup)["file"], "--cluster-key"]
        cluster.tidegate(*verify, cluster.safe / "cluster.key")
        refused = cluster.tidegate(*verify, cluster.node_dir(VOTER) / "cluster.key", code=1)
        assert "which is not in the key file" in refused.stderr


def test_skipped_and_missed_steps_are_refused(tidegate):
    with production_cluster(tidegate, TOPOLOGY) as cluster:
        rotation = Rotation(cluster)
        assert "lacks the caller's active key" in rotation.failed_start(rotation.activated, REPLICA)
        assert "written with a different key" in rotation.failed_start(rotation.removed, REPLICA)
        rotation.deploy(rotation.before, REPLICA)

        # A read replica that lags behind does not stall the rotation.
        rotation.deploy(rotation.activated, VOTER)
        wait_until(lambda: "incompatible cluster keys" in cluster.logs(REPLICA), "a warning")
        rotation.deploy(rotation.removed, VOTER)
        cluster.tidegate("--at", "n1", "user", "create", "grace")

        assert "the other nodes use a different" in rotation.failed_start(rotation.before, REPLICA)
        rotation.deploy(rotation.activated, REPLICA)
        rotation.deploy(rotation.removed, REPLICA)
        cluster.client("iam", REPLICA, "/strong").get_user(UserName="grace")


def test_key_that_seals_secrets_cannot_be_removed(tidegate):
    with production_cluster(tidegate, ONE_VOTER, start=False) as cluster:
        path = cluster.config_path(VOTER)
        settings = path.read_text()
        path.write_text(settings.replace("\nsealing_key =", "\n# sealing_key ="))
        cluster.start()
        cluster.wait_healthy()
        rotation = Rotation(cluster)
        rotation.deploy(rotation.activated, VOTER)
        assert "still seals 1 secrets" in rotation.failed_start(rotation.removed, VOTER)

        path.write_text(settings)
        rotation.deploy(rotation.activated, VOTER)
        wait_until(lambda: "re-encrypted secrets" in cluster.logs(VOTER), "re-encryption")
        rotation.deploy(rotation.removed, VOTER)
        cluster.tidegate("whoami")
