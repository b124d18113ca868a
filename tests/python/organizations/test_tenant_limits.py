"""An account and the accounts that it created share one allowance in every limit."""

import contextlib
import itertools

import grpc
import pytest
from botocore.exceptions import ClientError

from support.audit import fill_share, large_change
from support.callers import Connection, Key, encode_request
from support.cluster import is_idle
from support.gateway import Tenant
from support.production import ONE_VOTER, production_cluster
from support.raw_http import connect, exchange, iam_request
from support.sponsors import EVERYTHING, Member, Sponsor
from support.wait import wait_until

CONNECTIONS = 64
SEARCH = "AnalysisService/FindEscalationPaths"


@pytest.fixture(scope="module")
def cluster(tidegate):
    args = ["--set", f"limits.connections_max={CONNECTIONS}"]
    with production_cluster(tidegate, ONE_VOTER, args=args) as cluster:
        yield cluster


@pytest.fixture(scope="module")
def sponsor(cluster) -> Sponsor:
    return Sponsor(cluster)


@pytest.fixture(scope="module")
def members(sponsor) -> list[Member]:
    members = [Member(sponsor) for _ in range(4)]
    for member in members:
        member.admin = member.user(EVERYTHING)
    # Leaving the organization does not leave the tenant.
    sponsor.organizations.remove_account_from_organization(AccountId=members[0].id)
    return members


@pytest.fixture
def stack():
    with contextlib.ExitStack() as stack:
        yield stack


def grpc_caller(cluster, stack, who):
    connection = Connection(cluster, read_your_writes=False)
    stack.callback(connection.channel.close)
    return connection.caller(Key(*who.keys))


def start_stream(caller, operation: str, timeout: float):
    request = encode_request(operation, {})
    metadata = caller.metadata(operation, request)
    return caller.connection.start_rpc(
        operation, request, metadata, "unary_stream", timeout=timeout
    )


def own_iam(member: Member):
    """Returns the client of a new administrator. The sponsor pays for `member.iam`."""
    return member.cluster.client("iam", keys=member.user(EVERYTHING).keys)


def test_a_full_audit_share_does_not_stop_the_management_account(tidegate):
    args = ["--set", f"audit.bytes_max={2 << 20}"]
    with production_cluster(tidegate, ONE_VOTER, args=args) as cluster:
        sponsor = Sponsor(cluster)
        member = Member(sponsor)
        fill_share(member, own_iam(member))

        # No reserve pays for these changes. The key that they create is the member's own.
        iam = own_iam(member)
        with pytest.raises(ClientError, match=f"{member.id} has exhausted its share"):
            large_change(iam)

        search = ["--at", "n1", "audit", "search", "--event", "AuditShareLow", "-o", "json"]
        search += ["--account", sponsor.id]
        wait_until(lambda: member.id in cluster.tidegate(*search).stdout, "the alarm")

        sponsor.organizations.remove_account_from_organization(AccountId=member.id)
        with pytest.raises(ClientError, match=f"{member.id} has exhausted its share"):
            large_change(member.iam)


def test_members_share_an_audit_share(tidegate):
    args = ["--set", f"audit.bytes_max={2 << 20}"]
    with production_cluster(tidegate, ONE_VOTER, args=args) as cluster:
        sponsor, neighbor = Sponsor(cluster), Tenant(cluster)
        for _ in range(18):
            large_change(neighbor.iam)
        for _ in range(3):
            member = Member(sponsor)
            fill_share(member, own_iam(member))
            sponsor.organizations.close_account(AccountId=member.id)
        for tenant in (neighbor, sponsor):
            tenant.assume(tenant.role())

        # The records of the closed accounts still count.
        late = own_iam(Member(sponsor))
        with pytest.raises(ClientError, match="exhausted its share"):
            for _ in range(5):
                large_change(late)


def test_costly_searches_delay_only_their_tenant(cluster, sponsor, members, stack):
    for member, role in itertools.product(members, range(20)):
        patterns = [f"*a?aa{role:02}{number:05}*" for number in range(500)]
        condition = {"StringLike": {"aws:RequestTag/a": patterns}}
        member.role({"Action": "*", "Condition": condition})
    others = [grpc_caller(cluster, stack, who) for who in (Tenant(cluster).root, sponsor.root)]
    callers = [grpc_caller(cluster, stack, member.admin) for member in members]
    searches = [start_stream(caller, SEARCH, 120) for caller in callers]
    for caller in callers:
        caller.call_ok("StsService/GetCallerIdentity")
    for caller in others:
        assert list(start_stream(caller, SEARCH, 15))

    # The tenant's own searches wait for each other.
    with pytest.raises(grpc.RpcError):
        list(start_stream(callers[0], SEARCH, 1))
    for search in searches:
        search.cancel()
    process = cluster.processes[1]
    wait_until(lambda: is_idle(process), "the searches have stopped", 15, interval_max=0.02)


@pytest.mark.parametrize("attackers", ["members", "tenants"])
def test_idle_connections_leave_room_at_a_node(cluster, sponsor, members, stack, attackers):
    endpoint, neighbor = cluster.endpoint(1), Tenant(cluster)
    if attackers == "members":
        keys = [member.admin.keys for member in members]
    else:
        keys = [Tenant(cluster).root.keys for _ in range(5)]

    def hold_connection(keys) -> int:
        request = iam_request(endpoint, keys, {"Action": "GetUser"})
        return exchange(stack.enter_context(connect(cluster, endpoint["aws"])), request)

    for key in keys * (CONNECTIONS // 4):
        with contextlib.suppress(OSError):
            hold_connection(key)
    for key in (cluster.keys, sponsor.root.keys, neighbor.root.keys):
        assert hold_connection(key) == 200
