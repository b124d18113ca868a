"""`tidegate dev --nodes 1`: an ordinary cluster with one voter."""

import signal
import time

from support.cluster import dev_cluster


def user_names(cluster) -> list[str]:
    return [
        user["UserName"] for user in cluster.client("iam", path="/strong").list_users()["Users"]
    ]


def test_keeps_its_node_and_its_data_after_a_restart(tidegate):
    with dev_cluster(tidegate, nodes=1) as cluster:
        assert [endpoint["node"] for endpoint in cluster.profile["endpoints"]] == ["n1"]
        cluster.client("iam").create_user(UserName="ada")
        cluster.stop()
        refused = cluster.tidegate("dev", "--data", cluster.data, "--nodes", "5", code=None)
        assert refused.returncode != 0 and "created with --nodes 1" in refused.stderr
        cluster.start()
        assert user_names(cluster) == ["ada"]


def test_serves_at_once_after_a_stall(tidegate):
    with dev_cluster(tidegate, nodes=1, timeout_factor=1) as cluster:
        cluster.process.send_signal(signal.SIGSTOP)
        try:
            # This is the fault. It is longer than an election timeout and a leader's lease.
            time.sleep(6)
        finally:
            cluster.process.send_signal(signal.SIGCONT)
        cluster.client("iam").create_user(UserName="ada")
        assert user_names(cluster) == ["ada"]


def test_rejects_delays_that_no_node_would_see(tidegate):
    with dev_cluster(tidegate, nodes=1, start=False) as cluster:
        new = cluster.folder / "new"
        for options in ["--data", cluster.data], ["--data", new, "--nodes", "1"]:
            refused = cluster.tidegate("dev", *options, "--propagation", "aws-like", code=None)
            assert refused.returncode != 0 and "needs --nodes 5" in refused.stderr
        assert not new.exists()


def test_rejects_delays_at_run_time(cluster):
    for target in [], ["--at", "n1"]:
        refused = cluster.tidegate("cluster", "set-propagation", "aws-like", *target, code=1)
        assert "needs --nodes 5" in refused.stderr
    cluster.tidegate("cluster", "set-propagation", "instant")
