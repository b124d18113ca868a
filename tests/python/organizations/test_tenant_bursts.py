"""Simultaneous requests do not take a tenant beyond its limits."""

import contextlib
import json
import secrets
import select
import socket
import time

from support.audit import large_change
from support.flood import forged_jwt
from support.gateway import Tenant
from support.production import ONE_VOTER, production_cluster
from support.raw_http import connect, exchange, iam_request
from support.sponsors import EVERYTHING, Member, Sponsor
from support.wait import wait_until


def send_together(cluster, stack, requests: list[bytes]) -> list[socket.socket]:
    url = cluster.endpoint(1)["aws"]
    connections = [stack.enter_context(connect(cluster, url)) for _ in requests]
    for part in (slice(-1), slice(-1, None)):
        for connection, request in zip(connections, requests, strict=True):
            connection.sendall(request[part])
    return connections


def large_request(cluster, keys) -> bytes:
    statement = {"Effect": "Deny", "Action": "s3:*", "Resource": "*"}
    statement["Condition"] = {"StringEquals": {"s3:prefix": secrets.token_urlsafe(7_200)}}
    document = json.dumps({"Version": "2012-10-17", "Statement": statement})
    fields = {"Action": "PutRolePolicy", "RoleName": "filler", "PolicyName": "filler"}
    return iam_request(cluster.endpoint(1), keys, fields | {"PolicyDocument": document})


def test_a_burst_of_changes_stays_within_the_audit_share(tidegate):
    args = ["--set", f"audit.bytes_max={2 << 20}"]
    with (
        production_cluster(tidegate, ONE_VOTER, args=args) as cluster,
        contextlib.ExitStack() as stack,
    ):
        sponsor, neighbor = Sponsor(cluster), Tenant(cluster)
        member = Member(sponsor)
        keys = member.user(EVERYTHING).keys
        large_change(member.iam)

        # A member's share is less than 600 KB, and each record has 7,200 random bytes.
        requests = [large_request(cluster, keys) for _ in range(120)]
        statuses = [exchange(sent, b"") for sent in send_together(cluster, stack, requests)]
        assert 0 < statuses.count(200) < 90
        for tenant in (neighbor, sponsor):
            large_change(tenant.iam)


def test_a_silent_provider_leaves_request_slots_free(tidegate):
    args = ["--set", "limits.requests_max=16", "--set", "federation.private_providers=true"]
    with (
        production_cluster(tidegate, ONE_VOTER, args=args) as cluster,
        socket.create_server(("127.0.0.1", 0)) as provider,
        contextlib.ExitStack() as stack,
    ):
        tenant, neighbor, endpoint = Tenant(cluster), Tenant(cluster), cluster.endpoint(1)
        url, now = f"https://localhost:{provider.getsockname()[1]}", int(time.time())
        tenant.iam.create_open_id_connect_provider(
            Url=url, ClientIDList=["a"], ThumbprintList=["0" * 40]
        )
        claims = {"iss": url, "aud": "a", "sub": "s", "iat": now, "exp": now + 600}
        fields = {
            "Action": "AssumeRoleWithWebIdentity",
            "Version": "2011-06-15",
            "RoleArn": f"arn:aws:iam::{tenant.id}:role/absent",
            "RoleSessionName": "flood",
            "WebIdentityToken": forged_jwt("key", claims),
        }
        request = iam_request(endpoint, (cluster.keys[0], "wrong"), fields)
        for _ in range(24):
            stack.enter_context(connect(cluster, endpoint["aws"])).sendall(request)
        assert select.select([provider], [], [], 30)[0], "the node did not call the provider"

        def is_served() -> bool:
            read = iam_request(endpoint, neighbor.root.keys, {"Action": "GetUser"})
            with connect(cluster, endpoint["aws"]) as connection:
                return exchange(connection, read) == 200

        wait_until(is_served, "a free request slot", 3)
