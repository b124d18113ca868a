"""A tenant's accounts cannot take all the connections of a gateway."""

import contextlib
import resource

from support.gateway import Tenant, running_gateway, running_store
from support.production import ONE_VOTER, production_cluster
from support.raw_http import connect, exchange, http_request
from support.sponsors import Member, Sponsor

CONNECTIONS = 4_096


def test_idle_connections_leave_room_for_others(tidegate):
    _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
    with contextlib.ExitStack() as stack:
        cluster = stack.enter_context(production_cluster(tidegate, ONE_VOTER))
        store = stack.enter_context(running_store("moto"))
        gateway = stack.enter_context(running_gateway(cluster, store))
        sponsor, neighbor = Sponsor(cluster), Tenant(cluster)
        target = f"/{gateway.create_bucket(sponsor.root)}/key"
        host = {"host": gateway.url.removeprefix("http://")}
        for member in [Member(sponsor) for _ in range(4)]:
            request = http_request(target, gateway.sign(member.root, "GET", target, host), None)
            for _ in range(CONNECTIONS // 4):
                with contextlib.suppress(ConnectionError):
                    exchange(stack.enter_context(connect(cluster, gateway.url)), request)
        for tenant in (neighbor, sponsor):
            assert gateway.request(tenant.root, "GET", "/").status == 200
