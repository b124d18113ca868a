"""Names with several addresses or only IPv6, and providers and sinks behind an HTTP proxy."""

import base64
import contextlib
import hashlib
import http.server
import json
import ssl
import threading

import pytest
from botocore.exceptions import ClientError

from support.identity_providers import OidcIssuer, federated_trust
from support.network import (
    BAD_ADDRESS,
    FAULTS,
    GOOD_ADDRESS,
    ConnectProxy,
    bad_address,
    in_private_network,
    set_hosts,
    sysctl,
)
from support.pki import openssl
from support.production import ONE_VOTER, production_cluster
from support.wait import wait_until

# The private network has no route to these.
PUBLIC, OTHER_PUBLIC = "1.2.3.4", "1.2.3.5"
PASSWORD = "pass@w0rd"


class Provider(contextlib.AbstractContextManager):
    """An issuer with TLS on `GOOD_ADDRESS`, for any name below `idp.test`."""

    def __init__(self, folder):
        key, self.certificate = folder / "idp.key", folder / "idp.pem"
        openssl(
            *("req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"),
            *("-subj", "/CN=idp", "-addext", "subjectAltName=DNS:*.idp.test"),
            *("-keyout", str(key), "-out", str(self.certificate)),
        )
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(self.certificate, key)
        self.issuer = OidcIssuer()
        self.issuer.add("one", "ES256")
        self.address = GOOD_ADDRESS, 443
        handler = self.issuer.server.RequestHandlerClass
        self.server = http.server.ThreadingHTTPServer(self.address, handler)
        self.server.socket = context.wrap_socket(self.server.socket, server_side=True)
        threading.Thread(target=self.server.serve_forever, daemon=True).start()

    def __exit__(self, *_):
        self.server.shutdown()
        self.server.server_close()
        self.issuer.close()

    def assume_role(self, cluster, host: str) -> str:
        """Registers the provider under a new name. Returns "ok", or the error code of STS."""
        self.issuer.url = f"https://{host}"
        thumbprint = hashlib.sha1(ssl.PEM_cert_to_DER_cert(self.certificate.read_text()))
        iam = cluster.client("iam")
        arn = iam.create_open_id_connect_provider(
            Url=self.issuer.url, ClientIDList=["tide"], ThumbprintList=[thumbprint.hexdigest()]
        )["OpenIDConnectProviderArn"]
        condition = {"StringEquals": {f"{host}:aud": "tide"}}
        trust = federated_trust(arn, "sts:AssumeRoleWithWebIdentity", condition)
        role = iam.create_role(RoleName=host, AssumeRolePolicyDocument=trust)["Role"]["Arn"]
        try:
            cluster.client("sts").assume_role_with_web_identity(
                RoleArn=role, RoleSessionName="test", WebIdentityToken=self.issuer.token()
            )
        except ClientError as error:
            return error.response["Error"]["Code"]
        return "ok"


def bootstrap(cluster) -> None:
    (cluster.node_dir(1) / "data").mkdir(mode=0o700)
    cluster.tidegate("bootstrap", "--config", cluster.config_path(1))


@in_private_network
def test_voter_rejoins_at_its_second_address(tidegate):
    names = {"a.test": ["127.0.0.1"], "b.test": ["127.0.0.1"], "c.test": [GOOD_ADDRESS]}
    set_hosts(names)
    topology = [f"--voter=eu-central-1={name}" for name in names]
    with production_cluster(tidegate, topology, start=False) as cluster:
        ports = {name: cluster.address(3, name).rpartition(":")[2] for name in ("peer", "grpc")}
        args = [f"--set=listen.{name}={GOOD_ADDRESS}:{port}" for name, port in ports.items()]
        bootstrap(cluster)
        cluster.start(1, 2, wait=False)
        cluster.start(3, args=args)
        cluster.wait_healthy()
        for fault in FAULTS:
            cluster.stop(3)
            set_hosts(names | {"c.test": [BAD_ADDRESS, GOOD_ADDRESS]})
            # `doctor` calls each node. The CLI does not leave an address that has accepted it.
            affected = [ports["peer"]] if fault == "hangs" else ports.values()
            with bad_address(fault, *map(int, affected)):
                cluster.start(3, args=args)
                cluster.wait_ready(3, path="/readyz?voter")
                cluster.wait_healthy()


@in_private_network
def test_provider_is_reached_at_its_second_address(tidegate, tmp_path):
    set_hosts({f"{fault}.idp.test": [BAD_ADDRESS, GOOD_ADDRESS] for fault in FAULTS})
    args = ["--set=federation.private_providers=true"]
    with (
        ConnectProxy() as proxy,
        Provider(tmp_path) as provider,
        production_cluster(
            tidegate, ONE_VOTER, args=args, env={"HTTPS_PROXY": f"http://{proxy.address}"}
        ) as cluster,
    ):
        for fault in FAULTS:
            with bad_address(fault, 443):
                assert provider.assume_role(cluster, f"{fault}.idp.test") == "ok", fault
        assert proxy.targets == []


@in_private_network
def test_node_with_a_name_serves_both_families(tidegate):
    set_hosts({"a.test": ["::1"]})
    sysctl("ipv6/bindv6only", 1)
    with production_cluster(tidegate, ["--voter=eu-central-1=a.test"], start=False) as cluster:
        bootstrap(cluster)
        cluster.start()
        cluster.tidegate("whoami")
        iam = cluster.client("iam")
        iam.create_user(UserName="ada")
        condition = {"StringEquals": {"aws:SourceIp": "127.0.0.1"}}
        statement = {"Effect": "Allow", "Action": "*", "Resource": "*", "Condition": condition}
        policy = json.dumps({"Version": "2012-10-17", "Statement": statement})
        iam.put_user_policy(UserName="ada", PolicyName="own", PolicyDocument=policy)
        key = iam.create_access_key(UserName="ada")["AccessKey"]
        with pytest.raises(ClientError, match="AccessDenied"):
            cluster.client_for("iam", key).list_users()

        set_hosts({"a.test": ["127.0.0.1"]})
        cluster.client_for("iam", key).list_users()

        sysctl("ipv6/conf/all/disable_ipv6", 1)
        cluster.restart(wait=False)
        cluster.tidegate("health", cluster.config_path(1), "--wait=90s")
        cluster.client_for("iam", key).list_users()


@in_private_network
def test_providers_and_sinks_are_reached_through_a_proxy(tidegate, tmp_path):
    set_hosts(
        {
            "public.idp.test": [PUBLIC],
            "second.idp.test": [OTHER_PUBLIC, PUBLIC],
            "mixed.idp.test": ["169.254.169.254", GOOD_ADDRESS, OTHER_PUBLIC],
            "private.idp.test": [GOOD_ADDRESS],
            "wrong.test": [PUBLIC],
            "denied.idp.test": [PUBLIC],
        }
    )
    basic = base64.b64encode(f"ada:{PASSWORD}".encode()).decode()
    with (
        ConnectProxy(f"Basic {basic}") as proxy,
        Provider(tmp_path) as provider,
        production_cluster(tidegate, ONE_VOTER, start=False) as cluster,
    ):
        with cluster.config_path(1).open("a") as config:
            url = f"http://ada:{PASSWORD.replace('@', '%40')}@{proxy.address}"
            config.write(f'[proxy]\nurl = "{url}"\nhosts = ["listed.idp.test", "*.siem.test"]\n')
        cluster.start()
        proxy.routes = {
            f"{PUBLIC}:443": provider.address,
            "listed.idp.test:443": provider.address,
            f"{OTHER_PUBLIC}:443": "hangs",
        }
        for host, expected, targets in [
            ("public.idp.test", "ok", [PUBLIC]),
            ("second.idp.test", "ok", [OTHER_PUBLIC, PUBLIC]),
            ("listed.idp.test", "ok", ["listed.idp.test"]),
            ("unlisted.idp.test", "IDPCommunicationError", []),
            ("private.idp.test", "IDPCommunicationError", []),
            ("mixed.idp.test", "IDPCommunicationError", [OTHER_PUBLIC]),
            ("wrong.test", "InvalidIdentityToken", [PUBLIC]),
        ]:
            proxy.targets.clear()
            assert provider.assume_role(cluster, host) == expected, host
            assert set(proxy.targets) == {f"{target}:443" for target in targets}, host
        wait_until(lambda: "tunnel (no response)" in cluster.logs(1), "a warning")

        sink = '{ name = "siem", kind = "webhook", address = "https://a.siem.test", node = 1 }'
        proxy.authorization = "another password"
        cluster.restart(args=[f"--set=audit.sinks=[{sink}]"])
        assert provider.assume_role(cluster, "denied.idp.test") == "IDPCommunicationError"
        wait_until(lambda: "proxy authorization required" in cluster.logs(1), "a warning")
        wait_until(lambda: "a.siem.test:443" in proxy.targets, "a delivery to the sink")

        node = "node", "--config", cluster.config_path(1), "--print-config"
        shown = cluster.tidegate(*node)
        assert f"<redacted>@{proxy.address}" in shown.stdout
        invalid = cluster.tidegate(*node, f"--set=proxy.url={url}/path", code=None)
        assert "expected http://HOST:PORT" in invalid.stderr
        doctor = cluster.tidegate("doctor", "--all", code=None)
        text = shown.stdout + invalid.stderr + doctor.stdout + cluster.logs(1)
        assert "w0rd" not in text and basic not in text
