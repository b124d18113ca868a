"""Nodes behind nginx, which terminates TLS and reports its clients in headers."""

import json
import pathlib
import re
import subprocess
import types

import grpc
import pytest

from support.gateway import Identity, policy, unique
from support.grpc import Signer
from support.ingress import ELSEWHERE, OFFICE, PROXY, Endpoint, ingress, nginx
from support.production import ONE_VOTER, production_cluster
from support.sign_in import PASSWORD, Browser
from support.tools import REPOSITORY, free_port
from support.wait import wait_until

WHOAMI = "/?Action=GetCallerIdentity&Version=2011-06-15"
FORGED = {"X-Forwarded-For": OFFICE, "X-Forwarded-Proto": "https"}


@pytest.fixture(scope="module")
def site(tidegate, tmp_path_factory):
    """The AWS endpoints lead to a read replica, which forwards writes to the voter."""
    aws, rpc = (f"https://127.0.0.1:{free_port()}" for _ in range(2))
    plain_aws, plain_console = (f"http://127.0.0.1:{free_port()}" for _ in range(2))
    console = f"https://localhost:{free_port()}"
    args = ["--set", f"listen.trusted_proxies=x-forwarded={PROXY}"]
    args += ["--set", f"console.url={console}"]
    topology = (*ONE_VOTER, "--replica", "eu-central-1")
    with production_cluster(tidegate, topology, args=args) as cluster:
        routes = dict.fromkeys([aws, plain_aws], f"https://{cluster.address(2, 'aws')}")
        routes |= dict.fromkeys(
            [console, plain_console], f"https://{cluster.address(1, 'console')}"
        )
        routes[rpc] = f"grpcs://{cluster.address(1, 'grpc')}"
        files = [cluster.node_dir(1) / cluster.config(1)["tls"][n] for n in ("certificate", "key")]
        ca = cluster.profile["ca"]
        with ingress(tmp_path_factory.mktemp("ingress"), *files, routes):
            yield types.SimpleNamespace(
                cluster=cluster,
                tls_files=files,
                office=Endpoint(aws, ca),
                elsewhere=Endpoint(aws, ca, ELSEWHERE),
                plain=Endpoint(plain_aws),
                rpc=rpc.removeprefix("https://"),
                console=console,
                plain_console=plain_console,
            )


def create_user(site, address: str, is_secure: bool) -> Identity:
    """Creates a user who may call IAM only from `address`, with or without TLS."""
    iam, name = site.cluster.client("iam"), unique("user")
    arn = iam.create_user(UserName=name)["User"]["Arn"]
    condition = {"IpAddress": {"aws:SourceIp": address}, "Bool": {"aws:SecureTransport": is_secure}}
    document = policy({"Action": "iam:*", "Condition": condition})
    iam.put_user_policy(UserName=name, PolicyName="Own", PolicyDocument=document)
    user = Identity.of(iam.create_access_key(UserName=name)["AccessKey"], arn)
    replica = Endpoint(site.cluster.endpoint(2)["aws"], site.cluster.profile["ca"])
    wait_until(
        lambda: replica.request(user, "GET", WHOAMI, service="sts").status == 200,
        "the replica knows the user",
    )
    return user


@pytest.mark.parametrize("is_secure", [True, False])
def test_the_voter_sees_the_client_and_its_scheme(site, is_secure):
    user = create_user(site, OFFICE, is_secure)

    def create_group(endpoint):
        target = f"/?Action=CreateGroup&GroupName={unique('group')}&Version=2010-05-08"
        headers = endpoint.sign(user, "GET", target, service="iam") | FORGED
        return endpoint.request(None, "GET", target, headers)

    allowed, denied = (site.office, site.plain) if is_secure else (site.plain, site.office)
    response = create_group(allowed)
    assert response.status == 200
    assert create_group(denied).code == create_group(site.elsewhere).code == "AccessDenied"

    def audited():
        by_event = [{"AttributeKey": "EventName", "AttributeValue": "CreateGroup"}]
        trail = site.cluster.client("cloudtrail", region="us-east-1")
        events = trail.lookup_events(LookupAttributes=by_event)["Events"]
        records = (json.loads(event["CloudTrailEvent"]) for event in events)
        request_id = response.headers["x-amzn-requestid"]
        return next((record for record in records if record.get("requestID") == request_id), None)

    record = wait_until(audited, "the audit record")
    # The cipher suite of the proxy's own connection says nothing about the client.
    assert record["sourceIPAddress"] == OFFICE and "tlsDetails" not in record


def test_grpc_sees_the_client(site):
    path = "/tidegate.iam.v1.IamService/ListUsers"
    credentials = grpc.ssl_channel_credentials(pathlib.Path(site.office.ca).read_bytes())
    with grpc.secure_channel(site.rpc, credentials) as channel:

        def list_users(user: Identity):
            metadata = Signer(*user.keys, site.rpc).metadata(path, b"")
            metadata.append(("x-forwarded-for", OFFICE))
            channel.unary_unary(path)(b"", metadata=metadata, timeout=90)

        list_users(create_user(site, "127.0.0.1", True))
        with pytest.raises(grpc.RpcError) as raised:
            list_users(create_user(site, OFFICE, True))
        assert raised.value.code() == grpc.StatusCode.PERMISSION_DENIED


def test_the_guides_grpc_configuration_works_and_the_cli_misses_its_host(site, tidegate, tmp_path):
    guide = (REPOSITORY / "docs/guides/certificates.md").read_text()
    (location,) = [b for b in re.findall("(?s)```nginx\n(.*?)```", guide) if "grpc_pass" in b]
    node = site.cluster.address(1, "grpc")
    location = location.replace("n1.internal:7401", node)
    location = location.replace("/etc/tidegate/ca.pem", site.office.ca)
    without_host = re.sub("grpc_set_header Host .*", "", location)
    ports = {text: free_port() for text in (location, without_host)}
    # nginx cannot verify an IP address in a certificate.
    common = f"grpc_bind {PROXY}; grpc_ssl_name localhost;"
    servers = [
        f"server {{ listen 127.0.0.1:{p} ssl http2; {common} {t} }}" for t, p in ports.items()
    ]

    def run(text: str, secret: str, command: str) -> subprocess.CompletedProcess:
        profile = tmp_path / f"{unique('profile')}.toml"
        profile.write_text(f"""
            access_key_id = "{site.cluster.keys[0]}"
            secret_access_key = "{secret}"
            ca = "{site.office.ca}"
            [[endpoints]]
            node = "n1"
            region = "eu-central-1"
            address = "https://127.0.0.1:{ports[text]}"
        """)
        arguments = [tidegate, "--profile", profile, command]
        return subprocess.run(arguments, capture_output=True, text=True, timeout=90)

    with nginx(tmp_path, *site.tls_files, "".join(servers)):
        # A unary call and a stream.
        for command in "whoami", "wait":
            result = run(location, site.cluster.keys[1], command)
            assert result.returncode == 0, result
            error = run(without_host, site.cluster.keys[1], command).stderr
            assert f"the node received `{node}`" in error and "grpc_set_header Host" in error
            assert "access key" not in error
            error = run(location, "wrong", command).stderr
            assert "check the access key" in error and "proxy" not in error


def test_the_console_sees_the_browser_and_requires_https(site):
    user = create_user(site, OFFICE, True)
    site.cluster.client("iam").create_login_profile(UserName=user.name, Password=PASSWORD)
    browser = Browser(site.cluster, address=OFFICE)
    browser.url = site.console
    browser.signed_in(user.name, account=user.arn.split(":")[4])
    assert browser.send("/users").status == 200
    browser.address = ELSEWHERE
    assert browser.send("/users", **FORGED).status == 403

    browser.url, host = site.plain_console, site.console.removeprefix("https://")
    assert browser.send("/users", host=host).location == f"{site.console}/users"
    for path in "/signin", "/federation":
        assert browser.send(path, {}, host=host, origin=site.console).status == 403


def test_authzen_metadata_has_the_clients_scheme(site):
    for endpoint in site.office, site.plain:
        response = endpoint.request(None, "GET", "/.well-known/authzen-configuration")
        assert json.loads(response.body)["policy_decision_point"] == endpoint.url


def test_a_proxy_must_identify_its_client(site):
    for listener in "aws", "console":
        proxy = Endpoint(f"https://{site.cluster.address(1, listener)}", site.office.ca, PROXY)
        response = proxy.request(None, "GET", "/", {"X-Forwarded-Proto": "https"})
        assert response.status == 400 and b"`x-forwarded-for` header is missing" in response.body


def test_a_malformed_header_does_not_make_a_health_check_the_proxys_own(site):
    # This client is a proxy too, so the entry before its address is read.
    proxy = Endpoint(f"https://{site.rpc}", site.office.ca, PROXY)
    for client, status in (OFFICE, None), ("unknown", "3"):
        headers = {"Content-Type": "application/grpc", "X-Forwarded-For": client}
        response = proxy.request(None, "POST", "/grpc.health.v1.Health/Check", headers, bytes(5))
        assert (response.status, response.headers["grpc-status"]) == (200, status)


def test_a_read_replica_explains_a_signature_mismatch(site):
    user = Identity(site.cluster.keys[0], "wrong")
    response = site.office.request(user, "GET", WHOAMI, service="sts")
    assert f"\nhost:127.0.0.1:{site.office.port}\n".encode() in response.body
