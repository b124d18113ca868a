"""The gateway as a server: startup, failover, shutdown, TLS, logs, metrics and audit-only mode."""

import contextlib
import http.client
import http.server
import json
import signal
import socket
import ssl
import threading
import urllib.parse

import pytest

from support.callers import Connection
from support.cluster import ACCOUNT, TIMEOUT_FACTOR, dev_cluster
from support.gateway import (
    REGION,
    STORES,
    Gateway,
    Identity,
    Store,
    Tenant,
    on_stores,
    policy,
    running_gateway,
    unique,
)
from support.wait import wait_until


def admin(gateway: Gateway, path: str) -> tuple[int, str]:
    address = gateway.admin_url.removeprefix("http://")
    with contextlib.closing(http.client.HTTPConnection(address, timeout=90)) as connection:
        connection.request("GET", path)
        response = connection.getresponse()
        return response.status, response.read().decode()


def metric(gateway: Gateway, name: str) -> float:
    lines = (line.rpartition(" ") for line in admin(gateway, "/metrics")[1].splitlines())
    return sum(float(value) for key, _, value in lines if key == f"tidegate_gateway_{name}")


def record(gateway: Gateway, response) -> dict:
    return gateway.record(response.headers["x-amz-request-id"])


def send_head(gateway: Gateway, method: str, target: str, headers: dict, prefix=b""):
    """Opens a connection and sends only the head of a request."""
    connection = socket.create_connection(("127.0.0.1", gateway.port), 90)
    fields = {"host": f"127.0.0.1:{gateway.port}"} | headers
    lines = [f"{method} {target} HTTP/1.1", *(f"{k}: {v}" for k, v in fields.items()), "", ""]
    connection.sendall(prefix + "\r\n".join(lines).encode())
    return connection


def status(connection: socket.socket) -> int:
    """Reads the head of one response, which can be an interim one."""
    head = b""
    while not head.endswith(b"\r\n\r\n"):
        byte = connection.recv(1)
        assert byte, f"the connection closed after {head!r}"
        head += byte
    return int(head.split()[1])


def start_upload(gateway: Gateway, who: Identity, target: str, body: bytes) -> socket.socket:
    headers = gateway.sign(who, "PUT", target, body=body)
    headers |= {"content-length": len(body), "expect": "100-continue"}
    return send_head(gateway, "PUT", target, headers)


class Link:
    """A TCP relay to a node. The mode `closed` drops connections, and `hung` their data."""

    def __init__(self, address: str, mode: str):
        self.target, self.mode = urllib.parse.urlsplit(address), mode
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.address = address.replace(str(self.target.port), str(self.listener.getsockname()[1]))
        threading.Thread(target=self._accept, daemon=True).start()

    def _accept(self):
        with contextlib.suppress(OSError):
            while True:
                client, _ = self.listener.accept()
                node = socket.create_connection(("127.0.0.1", self.target.port))
                for pair in (client, node), (node, client):
                    threading.Thread(target=self._copy, args=pair, daemon=True).start()

    def _copy(self, source, destination):
        with source, contextlib.suppress(OSError):
            while (data := source.recv(65536)) and self.mode != "closed":
                if self.mode == "open":
                    destination.sendall(data)
            destination.shutdown(socket.SHUT_RDWR)

    def close(self):
        self.listener.shutdown(socket.SHUT_RDWR)
        self.listener.close()


class CustomGateway(Gateway):
    """A gateway whose user and profile can be changed before it starts."""

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self._create_user()

    def link(self, node: str, mode="open") -> Link:
        address = self.cluster.endpoint(node)["address"]
        link = Link(address, mode)
        self.profile.write_text(self.profile.read_text().replace(address, link.address))
        return link

    def launch(self, *args, at="n1", **variables):
        # The gateway exits if its key does not reach the node within a few seconds.
        for node in set(at.split(",")) - {"n1"}:
            self.cluster.client("iam", node, "/strong").get_user(UserName=self.user.name)
        self.spawn(
            *(self.cluster.program, "--profile", self.profile, "--at", at, "gateway"),
            *("--upstream", self.store.url, "--access-log", self.access_log, *args),
            env=self.variables
            | {"TIDEGATE_GATEWAY_LISTEN": f"127.0.0.1:{self.port}"}
            | {"TIDEGATE_GATEWAY_ADMIN_LISTEN": self.admin_url.removeprefix("http://")}
            | variables,
        )

    def wait_for_readiness(self, expected=200):
        self.wait_for(lambda: admin(self, "/readyz")[0] == expected, f"/readyz is {expected}")

    def failure(self) -> str:
        assert self.process.wait(90) != 0
        return self.log.read_text()


@pytest.fixture
def custom(tmp_path, gateway_cluster, stores):
    """`custom(store)` returns a new `CustomGateway`, by default in front of moto."""
    with contextlib.ExitStack() as stack:

        def create(store=None, cluster=gateway_cluster):
            folder = tmp_path / unique("gateway")
            folder.mkdir()
            gateway = CustomGateway(folder, cluster, store or stores("moto"))
            stack.callback(gateway.stop)
            return gateway

        yield create


@on_stores(*STORES)
def test_the_kind_of_upstream_is_detected_and_hidden(gateway, shared_tenant):
    assert f" is {gateway.store.kind} (S3 region {REGION})" in gateway.log.read_text()
    root = shared_tenant.root
    bucket = gateway.create_bucket(root)
    gateway.request(root, "PUT", f"/{bucket}/key", {"x-amz-meta-color": "red"}, b"data")
    for method, body in ("GET", b"data"), ("HEAD", b""):
        response = gateway.request(root, method, f"/{bucket}/key")
        assert (response.body, response.headers["content-length"]) == (body, "4")
        assert response.headers["x-amz-meta-color"] == "red"
        assert not {"server", "x-amz-id-2", "connection"} & set(response.headers)
        assert record(gateway, response)["outcome"] == "forwarded"


@pytest.mark.parametrize(
    "args, variables, message",
    [
        ([], {"TIDEGATE_GATEWAY_MAX_STALENES": "1s"}, "variable TIDEGATE_GATEWAY_MAX_STALENES;"),
        ([], {"TIDEGATE_GATEWAY_AUDIT_ONLY": "flase"}, "invalid value 'flase'"),
        (["--listen", "192.0.2.1:7480"], {}, "--allow-http"),
        (["--enable-service", "sqz"], {}, 'unknown service "sqz"'),
        (["--domain", "https://s3.test"], {}, "invalid domain"),
        (["--url", "http://s3.test/path"], {}, "the URL of the gateway must be"),
        (["--upstream-account", "42"], {}, "invalid account ID"),
        (["--tls-cert", "none.pem", "--tls-key", "none.pem"], {}, "failed to read `none.pem`"),
        ([], {"TIDEGATE_UPSTREAM_SECRET_ACCESS_KEY": "wrong"}, "rejected the gateway's key"),
        (["--upstream-region", "elsewhere"], {}, f"expects the region `{REGION}`"),
    ],
)
def test_bad_settings_prevent_startup(custom, stores, args, variables, message):
    gateway = custom(stores("garage"))
    gateway.launch(*args, **variables)
    assert message in gateway.failure()


def test_a_key_without_the_required_permissions_prevents_startup(custom, tenant):
    limited, foreign = custom(), custom()
    denial = policy({"Effect": "Deny", "Action": "tidegate:ReleaseResource"})
    iam = limited.cluster.client("iam")
    iam.put_user_policy(UserName=limited.user.name, PolicyName="Deny", PolicyDocument=denial)
    text = foreign.profile.read_text()
    for own, other in zip(foreign.user.keys, tenant.root.keys):
        text = text.replace(own, other)
    foreign.profile.write_text(text)
    limited.launch()
    foreign.launch()
    assert "it is not allowed tidegate:ReleaseResource. " in limited.failure()
    assert "restricted to the operator account" in foreign.failure()


def test_without_a_node_the_gateway_is_unready_and_fails_closed(custom, shared_tenant):
    gateway, root = custom(), shared_tenant.root
    with contextlib.closing(gateway.link("n1", "closed")) as link:
        gateway.launch()
        gateway.wait_for(lambda: gateway.request(root, "GET", "/"), "the listener")
        assert [admin(gateway, path)[0] for path in ("/healthz", "/readyz")] == [200, 503]
        response = gateway.request(root, "GET", "/")
        assert (response.status, response.code) == (503, "ServiceUnavailable")
        assert record(gateway, response)["outcome"] == "failed"
        target = {"x-amz-target": "DynamoDB_20120810.ListTables"}
        target["content-type"] = "application/x-amz-json-1.0"
        response = gateway.request(root, "POST", "/", target, b"{}", "dynamodb")
        assert response.status == 503
        assert "ServiceUnavailable" in json.loads(response.body)["__type"]

        link.mode = "open"
        gateway.wait_for_readiness()
        assert gateway.request(root, "GET", "/").status == 200
        link.mode = "closed"
        assert gateway.request(root, "GET", "/").status == 503
        gateway.wait_for_readiness(503)


@pytest.fixture(scope="module")
def five_nodes(tidegate):
    with dev_cluster(tidegate, timeout_factor=TIMEOUT_FACTOR, args=["--in-memory"]) as cluster:
        yield cluster


@pytest.mark.parametrize("mode", ["closed", "hung"])
def test_requests_fail_over_to_another_node(custom, five_nodes, mode):
    gateway, root = custom(cluster=five_nodes), Tenant(five_nodes).root
    with contextlib.closing(gateway.link("n1")) as link:
        gateway.launch(at="n1,n2,n3")
        gateway.wait_for_readiness()
        bucket = gateway.create_bucket(root)
        link.mode = mode
        assert gateway.request(root, "PUT", f"/{bucket}/key", body=b"data").status == 200
        assert metric(gateway, "failovers_total") >= 1


def test_a_stale_node_is_not_used(custom, tidegate):
    with dev_cluster(tidegate, args=["--in-memory"]) as cluster:
        root = Tenant(cluster).root
        home, unbounded, bounded, with_spare = (custom(cluster=cluster) for _ in range(4))
        home.launch()
        unbounded.launch(at="n5")
        bounded.launch("--max-staleness", "2s", at="n5")
        with_spare.launch("--max-staleness", "2s", at="n5,n1")
        for gateway in home, unbounded, bounded, with_spare:
            gateway.wait_for_readiness()
        bucket = home.create_bucket(root)
        arn = f"arn:aws:s3:::{bucket}"
        document = policy({"Principal": "*", "Action": "s3:ListBucket", "Resource": arn})
        s3 = home.client("s3", root)
        s3.delete_public_access_block(Bucket=bucket)
        s3.put_bucket_policy(Bucket=bucket, Policy=document)

        def list_objects(gateway):
            return gateway.request(None, "GET", f"/{bucket}").status

        wait_until(lambda: list_objects(bounded) == 200, "a decision on fresh state")
        cluster.tidegate("cluster", "partition", cluster.endpoint("n5")["region"])
        wait_until(lambda: list_objects(bounded) == 503, "the node is too stale")
        assert list_objects(unbounded) == 200
        # On a busy machine, even n1 can briefly exceed the bound.
        wait_until(lambda: metric(with_spare, "failovers_total") >= 1, "a failover")
        wait_until(lambda: list_objects(with_spare) == 200, "a decision by the spare node")


def test_a_name_does_not_change_hands_while_a_node_has_the_old_owner(custom, tidegate):
    with dev_cluster(tidegate, args=["--in-memory"]) as cluster:
        successor = Tenant(cluster)
        old, new = Tenant(cluster).root, successor.root
        home, stale = custom(cluster=cluster), custom(cluster=cluster)
        home.launch()
        stale.launch(at="n5")
        for gateway in home, stale:
            gateway.wait_for_readiness()
        bucket = home.create_bucket(old)

        def send(gateway, who, method, key=""):
            response = gateway.request(who, method, f"/{bucket}{key}")
            return response.code or response.status

        wait_until(lambda: send(stale, old, "GET") == 200, "the bucket has reached the node")
        released = home.create_bucket(old)
        Connection(cluster, "n5").sync()
        cluster.tidegate("cluster", "partition", cluster.endpoint("n5")["region"])
        results = [send(home, old, method) for method in ("DELETE", "PUT", "DELETE", "DELETE")]
        assert results == [204, 200, 204, "NoSuchBucket"]
        assert send(home, new, "PUT") == "OperationAborted"

        call, arn = Connection(cluster).operator.call_ok, f"arn:aws:s3:::{released}"
        found = call("ResourceService/GetResource", arn=arn)["resource"]
        claim = {field: found[field] for field in ("arn", "account_id", "claim_id")}
        call("ResourceService/ReleaseResource", **claim)
        adopt = ("--at", "n1", "gateway", "adopt", released, "--upstream", home.store.url)
        adopt += ("--account", successor.id)
        assert "former owner" in cluster.tidegate(*adopt, code=1, env=home.variables).stderr

        cluster.tidegate("cluster", "heal")
        wait_until(lambda: send(home, new, "PUT") == 200, "the name is free")
        assert send(home, new, "PUT", "/secret") == 200
        assert f"{released}: adopted" in cluster.tidegate(*adopt, env=home.variables).stdout
        assert send(stale, old, "GET", "/secret") in ("AccessDenied", "NoSuchBucket")


def test_shutdown_finishes_requests_in_progress(custom, shared_tenant):
    gateway, root = custom(), shared_tenant.root
    gateway.launch()
    gateway.wait_for_readiness()
    target = f"/{gateway.create_bucket(root)}/key"
    with start_upload(gateway, root, target, b"data") as upload:
        assert status(upload) == 100
        gateway.process.terminate()
        gateway.wait_for_readiness(503)

        def is_refusing():
            with socket.socket() as probe:
                return probe.connect_ex(("127.0.0.1", gateway.port)) != 0

        wait_until(is_refusing, "the listener is closed")
        upload.sendall(b"data")
        assert status(upload) == 200
    assert gateway.process.wait(90) == 0
    assert gateway.records()[-1]["operation"] == "PutObject"
    assert gateway.store.request(Store.admin, "GET", target).body == b"data"


def test_shutdown_has_a_deadline(custom, shared_tenant):
    gateway, root = custom(), shared_tenant.root
    gateway.launch("--shutdown-timeout", "100ms")
    gateway.wait_for_readiness()
    with start_upload(gateway, root, f"/{gateway.create_bucket(root)}/key", b"data") as upload:
        assert status(upload) == 100
        gateway.process.terminate()
        assert gateway.process.wait(90) == 0
    assert "still in progress at the shutdown deadline" in gateway.log.read_text()


def test_sighup_reloads_the_certificate_and_reopens_the_log(gateway_cluster, stores, tenant):
    secure = {"Bool": {"aws:SecureTransport": "true"}}
    user = tenant.user({"Action": "s3:ListAllMyBuckets", "Condition": secure})
    with running_gateway(gateway_cluster, stores("moto"), tls=True) as gateway:
        assert gateway.request(user, "GET", "/").status == 200

        (gateway.folder / "tls.key").write_text("damaged")
        gateway.process.send_signal(signal.SIGHUP)
        wait_until(lambda: "failed to reload" in gateway.log.read_text(), "the reload fails")
        assert gateway.request(user, "GET", "/").status == 200

        gateway._create_certificate()
        gateway.access_log.unlink()
        gateway.process.send_signal(signal.SIGHUP)
        wait_until(gateway.access_log.exists, "the access log is reopened")
        gateway.wait_for(lambda: gateway.request(user, "GET", "/"), "the new certificate")
        assert record(gateway, gateway.request(user, "GET", "/"))["status"] == 200


def test_the_proxy_protocol_supplies_the_source_address(gateways, tenant):
    gateway = gateways("moto", "--proxy-protocol-from", "127.0.0.0/8")
    office = {"IpAddress": {"aws:SourceIp": "192.0.2.7"}}
    user = tenant.user({"Action": "s3:ListAllMyBuckets", "Condition": office})
    for source, expected in ("192.0.2.7", 200), ("192.0.2.8", 403):
        addresses = socket.inet_aton(source) + socket.inet_aton("127.0.0.1") + bytes(4)
        prefix = b"\r\n\r\n\0\r\nQUIT\n\x21\x11\0\x0c" + addresses
        headers = gateway.sign(user, "GET", "/") | {"x-forwarded-for": "192.0.2.7"}
        with send_head(gateway, "GET", "/", headers, prefix) as connection:
            assert status(connection) == expected


def test_a_denied_upload_gets_its_error(gateway, tenant):
    target, user = f"/{gateway.create_bucket(tenant.root)}/key", tenant.user()
    with start_upload(gateway, user, target, b"data") as upload:
        assert status(upload) == 403, "there must be no `100 Continue`"
    # This client reads only after it has sent more than the socket's buffers hold.
    response = gateway.request(user, "PUT", target, body=bytes(32 << 20))
    assert (response.status, response.code) == (403, "AccessDenied")


def test_the_log_names_the_principal_and_the_deciding_statement(gateway, tenant):
    bucket = gateway.create_bucket(tenant.root)
    arn = f"arn:aws:s3:::{bucket}"
    user = tenant.user(
        {"Sid": "Read", "Action": "s3:GetObject"},
        {"Sid": "NoSecrets", "Effect": "Deny", "Action": "s3:*", "Resource": f"{arn}/secret"},
    )
    gateway.request(tenant.root, "PUT", f"/{bucket}/key", body=b"data")

    response = gateway.request(user, "GET", f"/{bucket}/secret")
    message = (
        f"User: {user.arn} is not authorized to perform: s3:GetObject on resource: "
        f'"{arn}/secret" with an explicit deny in an identity-based policy'
    )
    assert f"<Message>{message}</Message>" in response.body.decode().replace("&quot;", '"')
    entry = record(gateway, response)
    assert entry.pop("time").endswith("Z") and entry.pop("duration_ms") > 0
    assert (entry.pop("bytes_in"), entry.pop("bytes_out")) == (0, len(response.body))
    statement = {"policy": f"user/{user.name}/Own", "index": 1, "sid": "NoSecrets"}
    read = {"action": "s3:GetObject", "resource": f"{arn}/secret", "effect": "explicit_deny"}
    listing = {"action": "s3:ListBucket", "resource": arn, "effect": "implicit_deny"}
    assert entry == {
        "request_id": response.headers["x-amz-request-id"],
        "source_ip": "127.0.0.1",
        "principal": user.arn,
        "access_key_id": user.key_id,
        "service": "s3",
        "operation": "GetObject",
        "permissions": [
            read | {"needed": True, "statements": [statement]},
            listing | {"needed": False},
        ],
        "outcome": "denied",
        "status": 403,
        "error_code": "AccessDenied",
        "error": message,
    }

    entry = record(gateway, gateway.request(user, "GET", f"/{bucket}/key"))
    assert (entry["outcome"], entry["permissions"][1]["needed"]) == ("forwarded", False)
    response = gateway.request(user, "GET", f"/{bucket}/missing")
    assert b"not authorized to perform: s3:ListBucket" in response.body
    entry = record(gateway, response)
    assert (entry["outcome"], entry["permissions"][1]["needed"]) == ("denied", True)


def test_the_log_has_no_secrets_or_unverified_principals(gateway, tenant):
    bucket = gateway.create_bucket(tenant.root)
    session = tenant.assume(tenant.role({"Action": "s3:*"}))
    parameters = {"Bucket": bucket, "Key": "key"}
    url = gateway.client("s3", session).generate_presigned_url("put_object", parameters)
    assert record(gateway, gateway.request(None, "PUT", url))["principal"] == session.arn
    entry = record(gateway, gateway.request(None, "PUT", url.replace("/key", "/other")))
    assert (entry["outcome"], entry.get("principal")) == ("rejected", None)
    swapped = Identity(tenant.root.secret, tenant.root.key_id)
    assert record(gateway, gateway.request(swapped, "GET", "/"))["outcome"] == "rejected"
    logs = gateway.access_log.read_text() + gateway.log.read_text()
    for secret in url[-64:], session.token[:40], tenant.root.secret, gateway.user.secret:
        assert secret not in logs


def test_lost_records_are_counted(custom, shared_tenant):
    gateway = custom()
    gateway.access_log.symlink_to("/dev/full")
    gateway.launch()
    gateway.wait_for_readiness()
    for _ in range(3):
        assert gateway.request(shared_tenant.root, "GET", "/").status == 200
    wait_until(lambda: metric(gateway, "access_log_lost_total") == 3, "three lost records")
    gateway.access_log.unlink()
    gateway.process.send_signal(signal.SIGHUP)
    wait_until(gateway.access_log.exists, "the log is reopened")

    def are_losses_reported():
        # Until the writer has switched files, further records are lost and reported later.
        gateway.request(None, "GET", "/")
        reported = sum(entry.get("lost_records", 0) for entry in gateway.records())
        return reported == metric(gateway, "access_log_lost_total")

    wait_until(are_losses_reported, "the log reports every lost record")


def test_metrics_count_requests_with_bounded_labels(gateway, tenant):
    denied = 'requests_total{service="s3",outcome="denied",status="403"}'
    before = metric(gateway, denied)
    gateway.request(tenant.user(), "GET", "/")
    gateway.request(tenant.root, "POST", "/", service="invented")
    assert metric(gateway, denied) == before + 1
    text = admin(gateway, "/metrics")[1]
    assert 'service="other"' in text and "invented" not in text
    assert (metric(gateway, "ready"), metric(gateway, "audit_only")) == (1, 0)


def test_audit_only_mode_overrides_only_policy_denials(gateways, tenant, other_tenant):
    gateway = gateways("moto", "--audit-only")
    assert "AUDIT-ONLY MODE" in gateway.log.read_text()
    assert metric(gateway, "audit_only") == 1
    bucket, user = gateway.create_bucket(tenant.root), tenant.user()
    response = gateway.request(user, "PUT", f"/{bucket}/key", body=b"data")
    entry = record(gateway, response)
    assert (response.status, entry["outcome"]) == (200, "audit_only")
    assert entry["permissions"][0]["effect"] == "implicit_deny"
    assert gateway.request(user, "DELETE", f"/{bucket}?policy").status == 204

    forged = Identity(user.key_id, "wrong")
    assert gateway.request(forged, "GET", f"/{bucket}/key").code == "SignatureDoesNotMatch"
    assert gateway.request(None, "GET", f"/{bucket}/key").code == "AccessDenied"
    assert gateway.request(user, "DELETE", f"/{bucket}?replication").status == 501
    for query in "", "?policy", "?publicAccessBlock":
        assert gateway.request(other_tenant.root, "DELETE", f"/{bucket}{query}").status == 403
    gateway.cluster.tidegate("--at", "n1", "quarantine", "add", user.arn, "--reason", "test")
    response = gateway.request(user, "GET", f"/{bucket}/key")
    assert response.code == "AccessDenied"
    assert record(gateway, response)["error"].startswith("Quarantined: ")


def test_the_region_of_s3_requests_can_be_fixed(gateways, shared_tenant):
    gateway, root = gateways("moto", "--s3-region", "eu-west-1"), shared_tenant.root
    response = gateway.request(root, "GET", "/")
    assert (response.status, response.code) == (400, "AuthorizationHeaderMalformed")
    s3, bucket = gateway.client("s3", root, "eu-west-1"), unique("bucket")
    s3.create_bucket(Bucket=bucket, CreateBucketConfiguration={"LocationConstraint": "eu-west-1"})
    assert s3.get_bucket_location(Bucket=bucket)["LocationConstraint"] == "eu-west-1"
    assert s3.head_bucket(Bucket=bucket)["BucketRegion"] == "eu-west-1"


def test_the_expected_bucket_owner_is_checked(gateway, shared_tenant):
    root = shared_tenant.root
    target = f"/{gateway.create_bucket(root)}"
    for owner, expected in (shared_tenant.id, 200), (ACCOUNT, 403):
        headers = {"x-amz-expected-bucket-owner": owner}
        assert gateway.request(root, "GET", target, headers).status == expected


@pytest.mark.parametrize("key", ["denied", "k" * 1025], ids=["denied", "invalid"])
def test_a_failed_deletion_does_not_reveal_the_bucket_owner(gateway, shared_tenant, key):
    target = f"/{gateway.create_bucket(shared_tenant.root)}?delete"
    body = f"<Delete><Object><Key>{key}</Key></Object></Delete>".encode()
    right, wrong = (
        gateway.request(None, "POST", target, {"x-amz-expected-bucket-owner": owner}, body)
        for owner in (shared_tenant.id, ACCOUNT)
    )
    assert (right.status, right.body) == (wrong.status, wrong.body)


class ScriptedUpstream(http.server.BaseHTTPRequestHandler):
    """Answers with the server's next reply. `None` closes the connection without a response."""

    protocol_version = "HTTP/1.1"

    def respond(self):
        reply = self.server.replies.pop(0) if self.path != "/" else (200, self.server.listing)
        if reply is None:
            self.close_connection = True
            return
        self.send_response(reply[0])
        self.close_connection = reply[1] == "truncated"
        self.send_header("content-length", len(reply[1]) + self.close_connection)
        self.send_header("location", "http://upstream.test/")
        self.end_headers()
        self.wfile.write(reply[1].encode())

    do_GET = do_DELETE = respond

    def log_message(self, *_):
        pass


def test_failures_of_an_https_upstream_are_hidden(custom, shared_tenant, tmp_path):
    root, store, bucket = shared_tenant.root, Store(tmp_path, "other"), unique("scripted")
    marker, target = "tidegate-store-0", f"/{bucket}/key"
    adoption = {"arn": f"arn:aws:s3:::{bucket}", "account_id": shared_tenant.id, "store_id": marker}
    Connection(shared_tenant.cluster).operator.call_ok("ResourceService/AdoptResource", **adoption)
    buckets = f"<Buckets><Bucket><Name>{marker}</Name></Bucket></Buckets>"
    with http.server.ThreadingHTTPServer(("127.0.0.1", store.port), ScriptedUpstream) as server:
        server.listing = f"<ListAllMyBucketsResult>{buckets}</ListAllMyBucketsResult>"
        _, certificate, _, key = (issuer := custom())._create_certificate()
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(certificate, key)
        server.socket = context.wrap_socket(server.socket, server_side=True)
        store.url = store.url.replace("http:", "https:")
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        gateway = custom(store)
        gateway.launch("--upstream-ca", issuer.ca)
        gateway.wait_for_readiness()
        wait_until(lambda: "the strictest profile applies" in gateway.log.read_text(), "the notice")
        error = "<Error><Code>{}</Code><Message>{}</Message></Error>".format
        for method, replies, expected in [
            ("GET", [(403, error("InvalidAccessKeyId", store.admin.key_id))], 502),
            ("GET", [(403, error("Forbidden", store.admin.key_id))], 502),
            ("GET", [(403, error("AccessDenied", ""))], 502),
            ("GET", [(403, error("InvalidObjectState", ""))], 403),
            ("GET", [(307, "")], 502),
            ("GET", [None, (200, "")], 200),
            ("DELETE", [None, (204, "")], 503),
        ]:
            server.replies = replies
            response = gateway.request(root, method, target)
            assert response.status == expected, replies
            assert store.admin.key_id.encode() not in response.body
            assert "location" not in response.headers
        server.replies = [(200, "truncated")]
        with pytest.raises((http.client.HTTPException, ConnectionError)):
            gateway.request(root, "GET", target)
        server.shutdown()
