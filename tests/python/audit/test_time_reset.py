"""A reset of a Raft group's time is audited."""

import json

import pytest

from support.wait import wait_until

pytestmark = pytest.mark.replicated


def test_reset_is_recorded_with_the_previous_time(cluster):
    session = cluster.client("sts").get_session_token()["Credentials"]
    cluster.tidegate("--at", "n5", "cluster", "reset-time", "1")

    def search() -> list[dict]:
        args = ["audit", "search", "-o", "json", "--event", "ResetGroupTime"]
        return json.loads(cluster.tidegate("--at", "n1", *args).stdout)["Records"]

    (record,) = wait_until(search, "the record")
    assert record["userIdentity"]["accessKeyId"] == cluster.keys[0]
    assert record["requestParameters"] == {"group": 1}
    assert "previousTime" in record["additionalEventData"]
    # The group's time was not ahead, so no session ends.
    cluster.client_for("sts", session).get_caller_identity()
