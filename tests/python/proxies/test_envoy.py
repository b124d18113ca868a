"""External authorization, through a real Envoy with the configuration from the guide."""

import copy
import http.client
import http.server
import json
import socket
import ssl
import threading
import types

import grpc
import pytest
import yaml

from support.authority import Authority
from support.cluster import ACCOUNT
from support.kubernetes import background
from support.proxies import REPLICA, create_role, create_user, deactivate, decision_record, policy
from support.recipes import runnable_blocks
from support.tools import REPOSITORY, free_port, require
from support.wait import wait_until

AUDIENCE = "https://reports"
BALANCER, OFFICE = "127.0.0.2", "192.0.2.1"
ARN = f"arn:aws:reports::{ACCOUNT}:"
STS = {"Action": "sts:*", "Resource": "*"}
READ = {"Action": "reports:Read", "Resource": [ARN + "report/sales", ARN + "file/public/*"]}
SECRET = {"Effect": "Deny", "Action": "reports:Read", "Resource": ARN + "file/public/sécret 1"}
DEFAULTS = {"audience": AUDIENCE, "action": "reports:Read", "resource": ARN + "report/sales"}
# The settings of each route, by the first segment of its path.
ROUTES = {
    "reports": {"path": "/reports/{name}", "resource": ARN + "report/{name}"},
    "files": {"path": "/files/{key+}", "resource": ARN + "file/{key}"},
    "fixed": {},
    "strong": {"consistency": "strong"},
    "stale": {"consistency": "bounded:0"},
    "balanced": {"trusted_proxies": f"x-forwarded={BALANCER},fd00::/8"},
    "rfc7239": {"trusted_proxies": f"forwarded={BALANCER}"},
    # Envoy reaches the node from this address.
    "only-envoy": {"trusted_proxies": "x-forwarded=127.0.0.1"},
}
INVALID_ROUTES = {
    "typo": {"paht": "/typo"},
    "no-audience": {"audience": ""},
    "no-service": {"action": "Read"},
    "own-service": {"action": "STS:AssumeRole"},
    "any-resource": {"resource": "*"},
    "no-account": {"resource": "arn:aws:s3:::bucket"},
    "chosen-account": {"path": "/{a}", "resource": "arn:aws:reports::{a}:report"},
    "unbound": {"resource": ARN + "{name}"},
    "unclosed": {"path": "/{a}", "resource": ARN + "{a"},
    "partial": {"path": "/part{a}"},
    "repeated": {"path": "/{a}/{a}"},
    "rest-first": {"path": "/{a+}/b"},
    "consistency": {"consistency": "bounded"},
    "no-family": {"trusted_proxies": BALANCER},
}


class Upstream(http.server.BaseHTTPRequestHandler):
    """Responds with the headers that it received."""

    def do_GET(self):
        body = json.dumps(self.headers.items()).encode()
        self.send_response(200)
        self.send_header("content-length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass


def tls_socket(authority: Authority) -> dict:
    chain, key = ({"inline_string": pem} for pem in authority.issue("127.0.0.1"))
    kind = "type.googleapis.com/envoy.extensions.transport_sockets.tls.v3.DownstreamTlsContext"
    context = {"tls_certificates": [{"certificate_chain": chain, "private_key": key}]}
    return {"name": "tls", "typed_config": {"@type": kind, "common_tls_context": context}}


def configuration(cluster, ports: dict[str, int], upstream: int, authority: Authority) -> dict:
    """Returns the guide's configuration, with more routes and listeners."""
    blocks = runnable_blocks(REPOSITORY / "docs/guides/envoy.md")
    text = next(block.text for block in blocks if block.options.get("file") == "envoy.yaml")
    text = text.replace("NODE_PORT", cluster.endpoint(REPLICA)["address"].rpartition(":")[2])
    config = yaml.safe_load(text.replace("data/ca.pem", cluster.profile["ca"]))
    resources = config["static_resources"]
    template = resources["listeners"].pop()
    for name, port in ports.items():
        listener = copy.deepcopy(template)
        listener["address"]["socket_address"]["port_value"] = port
        if name == "tls":
            listener["filter_chains"][0]["transport_socket"] = tls_socket(authority)
        manager = listener["filter_chains"][0]["filters"][0]["typed_config"]
        if name == "appending":
            manager |= {"use_remote_address": True, "xff_num_trusted_hops": 1}
        authorizer = manager["http_filters"][0]["typed_config"]
        authorizer["encode_raw_headers"] = name == "raw"
        authorizer["grpc_service"]["timeout"] = "60s"
        routes = manager["route_config"]["virtual_hosts"][0]["routes"]
        per_route = routes.pop()["typed_per_filter_config"]["envoy.filters.http.ext_authz"]
        route = {"route": {"cluster": "upstream"}}
        for prefix, settings in (ROUTES | INVALID_ROUTES).items():
            extensions = {f"tidegate_{k}": v for k, v in (DEFAULTS | settings).items()}
            checked = per_route | {"check_settings": {"context_extensions": extensions}}
            filters = {"typed_per_filter_config": {"envoy.filters.http.ext_authz": checked}}
            routes.append({"match": {"prefix": f"/{prefix}"}} | route | filters)
        routes.append({"match": {"prefix": "/"}} | route)
        resources["listeners"].append(listener)
    address = {"address": {"socket_address": {"address": "127.0.0.1", "port_value": upstream}}}
    endpoints = [{"lb_endpoints": [{"endpoint": address}]}]
    assignment = {"cluster_name": "upstream", "endpoints": endpoints}
    resources["clusters"].append({"name": "upstream", "load_assignment": assignment})
    return config


def is_listening(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


@pytest.fixture(scope="module")
def get(cluster, iam):
    """A function that sends a request through Envoy, without normalizing its path."""
    require("envoy")
    iam.enable_outbound_web_identity_federation()
    ports = {name: free_port() for name in ("map", "raw", "tls", "appending")}
    file, authority = cluster.folder / "envoy.json", Authority("envoy")
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    tls.load_verify_locations(cadata=authority.pem)

    def get(
        path: str, token: str | None, *headers: tuple[str, str], listener="map", peer="127.0.0.1"
    ):
        if listener == "tls":
            connection = http.client.HTTPSConnection("127.0.0.1", ports[listener], context=tls)
        else:
            connection = http.client.HTTPConnection(
                "127.0.0.1", ports[listener], source_address=(peer, 0)
            )
        connection.putrequest("GET", path)
        for header in ([("authorization", f"Bearer {token}")] if token else []) + list(headers):
            connection.putheader(*header)
        connection.endheaders()
        with connection.getresponse() as response:
            body = response.read().decode()
        connection.close()
        return types.SimpleNamespace(status=response.status, headers=response.headers, body=body)

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Upstream) as upstream:
        threading.Thread(target=upstream.serve_forever, daemon=True).start()
        file.write_text(json.dumps(configuration(cluster, ports, upstream.server_port, authority)))
        log, flags = cluster.folder / "envoy.log", ["--disable-hot-restart", "--concurrency", "1"]
        with background(log, "envoy", "--config-path", file, *flags) as envoy:
            wait_until(lambda: envoy.poll() or all(map(is_listening, ports.values())), "Envoy")
            assert envoy.poll() is None, log.read_text()
            yield get
        upstream.shutdown()


def token(cluster, key: dict, audience=AUDIENCE) -> str:
    sts = cluster.client_for("sts", key)
    response = sts.get_web_identity_token(Audience=[audience], SigningAlgorithm="ES384")
    return response["WebIdentityToken"]


@pytest.fixture(scope="module")
def ada(cluster, iam, get):
    key = create_user(iam, READ, SECRET, STS)
    return key | {"Token": token(cluster, key)}


@pytest.mark.parametrize("listener", ["map", "raw"])
def test_upstream_gets_headers_that_the_client_cannot_forge(cluster, get, ada, listener):
    names = ["X-Tidegate-Principal"] * 2 + ["x_tidegate_principal", "x-tidegate-staleness-ms"]
    forged = [(name, "forged") for name in [*names, "x-tidegate-caller"]]
    response = get("/reports/sales?a=/../", ada["Token"], *forged, listener=listener)
    assert response.status == 200 and "forged" not in response.body, response
    received = dict(json.loads(response.body))
    assert received["x-tidegate-principal"] == ada["Arn"]
    assert received["x-tidegate-staleness-ms"].isdigit()
    record = decision_record(cluster, received["x-tidegate-decision-id"])
    assert record["userIdentity"]["arn"] == ada["Arn"]
    assert record["requestParameters"]["resource"] == ARN + "report/sales"


def test_paths_map_to_resources_or_are_rejected(get, ada):
    expected = {
        200: ["/fixed/any/path/", "/strong", "/files/public/a/b.txt", "/files/public/%C3%A9%20a"],
        403: [
            "/reports/salaries", "/reports/", "/reports/sales/", "/reports/sales/a", "/reports/*",
            "/reportsx/sales", "/files", "/files/private/a", "/files/public/a/",
            "/files/public/a:b", "/files/public/s%C3%A9cret%201", "/files/public/s%c3%a9cret%201",
        ],
        400: [
            "/files/public/../private/a", "/files/public/./a", "/files/public/%2e%2E/private/a",
            "/files/public/..%2Fprivate", "/files/public/..%5cprivate", "/files/public/..\\private",
            "/files/public/%252e%252e/a", "/files/public/..;/a", "/files/public//a",
            "/files/public/%61", "/files/public/a%00", "/files/public/a%20", "/files/public/%ff",
            "/files/public/%c0%ae", "/files/public/a%", "/files/public/a%3Fb", "/fixed/../a",
            "/files/public/" + "a" * 3000,
        ],
        500: ["/unconfigured", *(f"/{name}" for name in INVALID_ROUTES)],
        503: ["/stale"],
    }  # fmt: skip
    expected = {path: status for status, paths in expected.items() for path in paths}
    assert {path: get(path, ada["Token"]).status for path in expected} == expected


@pytest.mark.parametrize("listener", ["map", "raw"])
def test_request_needs_one_valid_token(cluster, get, ada, listener):
    valid, other = ada["Token"], token(cluster, ada, "https://other")
    forged = valid.rpartition(".")[0] + "." + other.rpartition(".")[2]
    cases = [[], ["Bearer a.b.c"], ["Bearer \xff"], [f"Basic {valid}"], [f"Bearer {other}"]]
    for values in [*cases, [f"Bearer {forged}"], [f"Bearer {valid}"] * 2]:
        response = get("/fixed", None, *(("authorization", v) for v in values), listener=listener)
        assert (response.status, response.headers["www-authenticate"]) == (401, "Bearer"), values


def test_another_account_cannot_authorize_itself(cluster, get):
    _, keys = cluster.create_account("tenant")
    cluster.client("iam", keys=keys).enable_outbound_web_identity_federation()
    root = {"AccessKeyId": keys[0], "SecretAccessKey": keys[1]}
    assert get("/fixed", token(cluster, root)).status == 403


def test_session_policies_and_conditions_apply(cluster, iam, get, ada):
    role, sts = create_role(iam, READ, STS), cluster.client_for("sts", ada)

    def status(condition: dict) -> int:
        session_policy = policy(READ | {"Condition": condition}, STS)
        session = sts.assume_role(RoleArn=role, RoleSessionName="work", Policy=session_policy)
        bearer = token(cluster, session["Credentials"])
        return get("/fixed", bearer, ("x-forwarded-for", "192.0.2.1")).status

    assert status({"IpAddress": {"aws:SourceIp": "127.0.0.1"}}) == 200
    assert status({"IpAddress": {"aws:SourceIp": "192.0.2.1"}}) == 403


@pytest.mark.parametrize("key", ["aws:ResourceTag/class", "reports:Class"])
def test_keys_that_only_the_upstream_knows_are_unknown(cluster, iam, get, key):
    def status(*statements: dict) -> int:
        return get("/fixed", token(cluster, create_user(iam, *statements, STS))).status

    deny = READ | {"Effect": "Deny", "Condition": {"StringEquals": {key: "secret"}}}
    assert status(READ, deny) == 403
    assert status(READ, deny | {"Action": "reports:Write"}) == 200
    assert status(READ | {"Condition": {"StringNotEquals": {key: "secret"}}}) == 403


@pytest.mark.parametrize("listener", ["map", "raw", "appending"])
def test_forwarding_headers_count_only_from_a_listed_peer(cluster, iam, get, listener):
    condition = {
        "IpAddress": {"aws:SourceIp": [OFFICE, "2001:db8::1"]},
        "Bool": {"aws:SecureTransport": "true"},
    }
    bearer = token(cluster, create_user(iam, READ | {"Condition": condition}, STS))

    def status(*lines: str, path="/balanced", peer=BALANCER, scheme="https", more=()) -> int:
        headers = [("x-forwarded-for", line) for line in lines] + [("x-forwarded-proto", scheme)]
        return get(path, bearer, *headers, *more, listener=listener, peer=peer).status

    expected = {
        (OFFICE,): 200,
        (f"{OFFICE}:4711",): 200,
        (f"::ffff:{OFFICE}",): 200,
        ("[2001:db8::1]:4711, fd00::1",): 200,
        (f"garbage, {OFFICE}, {BALANCER}",): 200,
        ("192.0.2.9", OFFICE): 200,
        (OFFICE, "192.0.2.9"): 403,
        (f"{OFFICE}, 192.0.2.9",): 403,
        (f"{OFFICE}, unknown",): 400,
        (f"{OFFICE}, \xff",): 400,
        ("0.0.0.0",): 400,
        # An Envoy that appends its peer makes the balancer the client.
        (): 403 if listener == "appending" else 400,
    }
    assert {lines: status(*lines) for lines in expected} == expected
    assert status(OFFICE, scheme="http") == 403
    assert status(OFFICE, peer="127.0.0.3") == 403
    assert status(OFFICE, path="/fixed") == status(OFFICE, path="/only-envoy") == 403
    standard = [("forwarded", f"for={OFFICE};proto=https")]
    assert status(path="/rfc7239", more=standard) == 200
    assert status(OFFICE, path="/rfc7239") == 400
    assert status("192.0.2.9", more=standard) == 403


def test_only_tls_is_a_secure_transport(cluster, iam, get):
    secure = READ | {"Condition": {"Bool": {"aws:SecureTransport": "true"}}}
    bearer = token(cluster, create_user(iam, secure, STS))
    assert get("/fixed", bearer, listener="tls").status == 200
    assert get("/fixed", bearer).status == 403
    assert get("/fixed", bearer, ("x-forwarded-proto", "https")).status == 403
    assert get("https://localhost/fixed", bearer).status == 403


def test_revocations_apply_to_existing_tokens(cluster, iam, get):
    first, second = create_user(iam, READ, STS), create_user(iam, READ, STS)
    tokens = token(cluster, first), token(cluster, second)
    assert [get("/fixed", bearer).status for bearer in tokens] == [200, 200]
    deactivate(iam, first)
    cluster.tidegate("quarantine", "add", second["Arn"], "--reason", "test")
    assert [get("/fixed", bearer).status for bearer in tokens] == [401, 403]


def test_malformed_messages_are_never_allowed(cluster):
    with open(cluster.profile["ca"], "rb") as ca:
        tls = grpc.ssl_channel_credentials(ca.read())
    address = cluster.endpoint("n1")["address"].removeprefix("https://")
    with grpc.secure_channel(address, tls) as channel:
        check = channel.unary_unary("/envoy.service.auth.v3.Authorization/Check")
        for message in (b"", b"\x0a\x00", b"\x78\x00" * 70_000):
            # `status { code: PERMISSION_DENIED }`
            assert check(message).startswith(b"\x0a\x02\x08\x07")
        with pytest.raises(grpc.RpcError) as raised:
            check(b"\xff")
        assert raised.value.code() == grpc.StatusCode.INVALID_ARGUMENT
