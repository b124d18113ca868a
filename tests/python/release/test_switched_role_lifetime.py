"""A console's role session in a partition, and at the end of its duration."""

import pytest

from support.cluster import ACCOUNT, dev_cluster
from support.sign_in import Browser, ConsoleCluster, policy
from support.wait import wait_until


@pytest.fixture
def cluster(tidegate):
    with dev_cluster(tidegate, cls=ConsoleCluster) as cluster:
        yield cluster


def test_role_session_survives_a_partition_and_expires_before_the_sign_in(cluster):
    name = cluster.create_user("rosa")
    trust = {"Principal": {"AWS": f"arn:aws:iam::{ACCOUNT}:user/rosa"}, "Action": "sts:AssumeRole"}
    cluster.iam.create_role(RoleName="hourly", AssumeRolePolicyDocument=policy(trust))
    link, active = f"/switchrole?account={ACCOUNT}&roleName=hourly", "Switch back to rosa"
    home, remote = (Browser(cluster, node).signed_in(name) for node in ("n1", "n5"))
    form = home.send(link).hidden
    assert home.send(link, form).status == remote.send(link, form).status == 303

    cluster.tidegate("cluster", "partition", "ap-southeast-2")
    wait_until(lambda: Browser(cluster, "n5").sign_in("nobody").status == 503, "n5 is partitioned")
    assert remote.send(link, form).heading == "You cannot switch roles in this region"
    assert active in remote.send("/").text
    assert "this browser only" in remote.send("/switchrole/exit", {}).heading
    assert remote.is_signed_in() and active not in remote.send("/").text
    cluster.tidegate("cluster", "heal")

    for _ in range(5):
        assert active in home.send("/").text
        cluster.advance_clock(721)
    assert "Your role session has ended" in home.send("/").text
