"""Gateways and agents follow the cluster's membership, and leave a stale node."""

import contextlib
import types

from support.agent import running_agent
from support.cluster import dev_cluster
from support.gateway import Gateway, Tenant, running_store
from support.production import ONE_VOTER, production_cluster
from support.wait import wait_until

TOPOLOGY = (*ONE_VOTER, "--standby", "us-east-1", "--replica", "ap-southeast-2")


@contextlib.contextmanager
def gateway_at(region: str, cluster, folder):
    with running_store("moto") as store:
        gateway = Gateway(folder, cluster, store)
        try:
            gateway.start(at=region)
            yield gateway
        finally:
            gateway.stop()


def test_a_revocation_reaches_a_gateway_whose_node_is_cut_off(tidegate, tmp_path):
    with dev_cluster(tidegate, args=["--in-memory"]) as cluster:
        tenant, remote = Tenant(cluster), cluster.endpoint("n5")
        user = tenant.user({"Action": "s3:*"})
        with gateway_at(remote["region"], cluster, tmp_path) as gateway:
            wait_until(lambda: gateway.request(user, "GET", "/").status == 200, "the key works")
            cluster.tidegate("cluster", "partition", remote["region"])
            tenant.iam.delete_access_key(UserName=user.name, AccessKeyId=user.key_id)
            wait_until(lambda: gateway.request(user, "GET", "/").status == 403, "the revocation")

            before = len(gateway.log.read_text())
            cluster.tidegate("cluster", "heal")
            wait_until(lambda: remote["address"] in gateway.log.read_text()[before:], "the return")


def test_a_gateway_drops_the_nodes_that_a_recovery_evicts(tidegate, tmp_path):
    with production_cluster(tidegate, (*ONE_VOTER, "--standby", "us-east-1")) as cluster:
        root = Tenant(cluster).root
        with gateway_at("eu-central-1", cluster, tmp_path) as gateway:
            cluster.tidegate("user", "create", "marker", "--wait")
            cluster.kill(1)
            key = cluster.safe / "recovery.pem"
            cluster.tidegate("--at", "n2", "cluster", "recover", 2, "--recovery-key", key, "--yes")
            wait_until(lambda: 'nodes=["n2"]' in gateway.log.read_text(), "n1 is dropped")
            gateway.create_bucket(root)


def test_clients_of_a_lost_region_use_a_standby_that_they_have_learned(tidegate, tmp_path, stores):
    with production_cluster(tidegate, TOPOLOGY) as cluster, contextlib.ExitStack() as stack:
        root = Tenant(cluster).root
        profile = cluster.profile | {"endpoints": [cluster.endpoint(1)]}
        home = types.SimpleNamespace(program=tidegate, profile=profile)
        agent = stack.enter_context(running_agent(home, root.keys, args=["--at", "eu-central-1"]))
        gateway = Gateway(tmp_path, cluster, stores("moto"))
        stack.callback(gateway.stop)
        gateway.start(at="eu-central-1", nodes=["n1"])
        bucket = gateway.create_bucket(root)
        for client in gateway, agent:
            learned = 'nodes=["n1", "n2"]'
            wait_until(lambda log=client.log: learned in log.read_text(), "the standby is known")
        wait_until(
            lambda: bucket in cluster.tidegate("--at", "n2", "resource", "list").stdout, "n2"
        )

        cluster.kill(1)
        assert gateway.request(root, "PUT", f"/{bucket}/key", body=b"data").status == 200
        assert gateway.client("sts", root).get_caller_identity()["Arn"] == root.arn

        key = cluster.safe / "recovery.pem"
        cluster.tidegate("--at", "n2", "cluster", "recover", 2, "--recovery-key", key, "--yes")
        wait_until(lambda: gateway.request(root, "PUT", f"/{bucket}-2").status == 200, "a write")
        wait_until(lambda: agent.metric("connected") == 1, "the agent follows the standby")


def test_a_restarted_gateway_remembers_the_standby(tidegate, tmp_path, stores):
    with production_cluster(tidegate, TOPOLOGY) as cluster, contextlib.ExitStack() as stack:
        root = Tenant(cluster).root
        gateway = Gateway(tmp_path, cluster, stores("moto"))
        stack.callback(gateway.stop)
        gateway.start(at="eu-central-1", nodes=["n1"])
        bucket = gateway.create_bucket(root)
        wait_until(lambda: 'nodes=["n1", "n2"]' in gateway.log.read_text(), "the standby is known")
        wait_until(lambda: list(tmp_path.rglob("*.members")), "the members are saved")
        wait_until(
            lambda: bucket in cluster.tidegate("--at", "n2", "resource", "list").stdout, "n2"
        )

        gateway.stop()
        cluster.kill(1)
        gateway.launch(tidegate)
        assert gateway.request(root, "PUT", f"/{bucket}/key", body=b"data").status == 200
