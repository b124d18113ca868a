"""A gateway whose only node is a read replica, while the voters are down."""

import contextlib
import dataclasses
import http.client

import pytest

from support.gateway import Tenant, running_gateway
from support.production import ONE_VOTER, production_cluster
from support.wait import wait_until

VOTER, STANDBY = 1, 2
TOPOLOGY = (*ONE_VOTER, "--standby", "us-east-1", "--replica", "ap-southeast-2")


@pytest.fixture
def cluster(tidegate):
    with production_cluster(tidegate, TOPOLOGY) as cluster:
        yield cluster


def test_access_keys_work_and_the_gateway_is_ready_while_a_standby_is_up(cluster, stores):
    tenant = Tenant(cluster)
    root, unprivileged = tenant.root, tenant.user()
    with running_gateway(cluster, stores("moto"), "--at", "n3") as gateway:
        target = f"/{gateway.create_bucket(root)}/key"

        def send(who, method="GET", body=b""):
            response = gateway.request(who, method, target, body=body)
            return response.code or response.status

        def is_ready() -> bool:
            address = gateway.admin_url.removeprefix("http://")
            with contextlib.closing(http.client.HTTPConnection(address, timeout=90)) as connection:
                connection.request("GET", "/readyz")
                return connection.getresponse().status == 200

        opened = {"operation": "Multiplex", "outcome": "success"}
        wait_until(lambda: cluster.metric(3, "tidegate_requests_total", **opened), "the stream")

        cluster.tidegate("user", "create", "marker", "--wait")
        cluster.kill(VOTER)
        wait_until(lambda: send(root, "PUT", b"data") == 200, "a decision by the standby")
        assert send(root) == 200
        assert send(unprivileged) == "AccessDenied"
        assert send(dataclasses.replace(root, secret="wrong")) == "SignatureDoesNotMatch"

        cluster.kill(STANDBY)
        wait_until(lambda: not is_ready(), "/readyz to fail")
        assert send(root) == "ServiceUnavailable"
        cluster.start(STANDBY, wait=False)
        wait_until(is_ready, "/readyz to succeed")
