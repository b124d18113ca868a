"""Reloading of certificates, public certificates, and CA rotation."""

import os
import pathlib
import re
import signal
import urllib.request

import pytest

from support.agent import running_agent
from support.authority import Authority, expiration, presented
from support.gateway import Identity, running_gateway, running_store
from support.members import add
from support.production import ONE_VOTER, production_cluster
from support.wait import wait_until

EXPIRATION = "tidegate_certificate_expiration_timestamp_seconds"
FAILING = "tidegate_tls_reload_failing"


def node_names(node: int) -> tuple[str, ...]:
    return f"n{node}.prod.tidegate", "localhost", "127.0.0.1"


def write(folder: pathlib.Path, stem: str, pair: tuple[str, str]) -> str:
    """Writes a certificate and its key, and returns the certificate."""
    (folder / f"{stem}.pem").write_text(pair[0])
    (folder / f"{stem}.key").write_text(pair[1])
    return pair[0]


def swap_volume(folder: pathlib.Path, version: str, pair: tuple[str, str]) -> None:
    """Updates the node's certificate as Kubernetes updates a mounted secret."""
    (folder / version).mkdir()
    write(folder / version, "node", pair)
    links = {"..data": version, "node.pem": "..data/node.pem", "node.key": "..data/node.key"}
    for name, target in links.items():
        if name == "..data" or not (folder / name).is_symlink():
            (folder / "link").symlink_to(target)
            os.replace(folder / "link", folder / name)


def test_a_node_reloads_its_certificate(tidegate):
    with production_cluster(tidegate, ONE_VOTER) as cluster:
        ca, folder = Authority.load(cluster.safe), cluster.node_dir(1)

        def served():
            ports = ("peer", "grpc", "aws", "console")
            return {presented(cluster.address(1, port)) for port in ports}

        def wait_for(certificate):
            def is_reported():
                return cluster.metric(1, EXPIRATION, certificate="node") == expiration(certificate)

            wait_until(is_reported, "the new expiration time")
            assert served() == {certificate}
            wait_until(lambda: cluster.metric(1, FAILING) == 0, "the end of the alarm")

        # One file at a time, without a signal.
        before, (certificate, key) = served(), ca.issue(*node_names(1), days=100)
        (folder / "node.pem").write_text(certificate)
        wait_until(lambda: cluster.metric(1, FAILING) == 1, "the alarm")
        assert served() == before
        assert "does not match the private key" in cluster.logs(1)
        assert "tls-reload" in cluster.tidegate("doctor", code=5).stdout
        (folder / "node.key").write_text(key)
        cluster.signal(1, signal.SIGHUP)
        wait_for(certificate)
        wait_until(lambda: "checked TLS files on request" in cluster.logs(1), "the signal")

        for days in 101, 102:
            pair = ca.issue(*node_names(1), days=days)
            swap_volume(folder, f"..{days}", pair)
            cluster.signal(1, signal.SIGHUP)
            wait_for(pair[0])

        swap_volume(folder, "..expired", ca.issue(*node_names(1), days=-1))
        cluster.signal(1, signal.SIGHUP)
        wait_until(lambda: "expired on" in cluster.logs(1), "the expired certificate is rejected")
        assert served() == {pair[0]}
        cluster.tidegate("user", "create", "ada")


def test_a_mismatched_certificate_is_a_startup_error(tidegate):
    with production_cluster(tidegate, ONE_VOTER, start=False) as cluster:
        ca, names = Authority.load(cluster.safe), node_names(1)
        for pair, reason in [
            (ca.issue(*node_names(2)), "is not the certificate of node n1"),
            ((ca.issue(*names)[0], ca.issue(*names)[1]), "does not match the private key"),
            (Authority("other").issue(*names), "was not issued by a CA in"),
            (ca.issue(*names, days=-1), "expired on"),
        ]:
            write(cluster.node_dir(1), "node", pair)
            result = cluster.tidegate("node", "--config", cluster.config_path(1), code=1)
            assert f"node.pem` {reason}" in result.stderr


def test_a_public_certificate_serves_only_its_names(tidegate):
    with production_cluster(tidegate, ONE_VOTER, start=False) as cluster:
        public, folder = Authority("public"), cluster.node_dir(1)
        roots = cluster.folder / "roots.pem"
        roots.write_text(public.pem)
        certificate = write(folder, "public", public.issue("localhost"))
        write(folder, "console", public.issue("localhost"))
        grpc = cluster.address(1, "grpc")
        settings = {
            "tls.client_certificate": folder / "public.pem",
            "tls.client_key": folder / "public.key",
            "console.certificate": folder / "console.pem",
            "console.key": folder / "console.key",
            "listen.advertised_grpc": grpc.replace("127.0.0.1", "localhost"),
        }
        cluster.start(args=[f"--set={name}={value}" for name, value in settings.items()])
        cluster.wait_healthy()
        for address in grpc, cluster.address(1, "aws"):
            assert presented(address, "localhost") == certificate
            assert presented(address, "n1.prod.tidegate") == (folder / "node.pem").read_text()
        assert presented(cluster.address(1, "peer"), "localhost") != certificate

        text = cluster.profile_path.read_text().replace("127.0.0.1", "localhost")
        profile, system = cluster.profile_path.with_name("public.toml"), {"SSL_CERT_FILE": roots}
        profile.write_text(re.sub("(?m)^ca = .*", "", text))
        cluster.tidegate("--profile", profile, "whoami", env=system)
        assert cluster.tidegate("--profile", profile, "whoami", code=None).returncode != 0
        # A profile's CA replaces the system's.
        profile.write_text(text)
        assert cluster.tidegate("--profile", profile, "whoami", env=system, code=None).returncode

        # The invitation names the voter by its public name, which the new node has no CA for.
        add(cluster, 2, "--replica", "eu-central-1")

        for label, stem, port in ("client", "public", "aws"), ("console", "console", "console"):
            renewed = write(folder, stem, public.issue("localhost", days=90))
            cluster.signal(1, signal.SIGHUP)

            def is_reported(label=label, renewed=renewed):
                return cluster.metric(1, EXPIRATION, certificate=label) == expiration(renewed)

            wait_until(is_reported, f"the new {label} certificate")
            assert presented(cluster.address(1, port), "localhost") == renewed


@pytest.fixture
def store():
    with running_store("moto") as store:
        yield store


def gateway_metric(gateway, name: str) -> float:
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with opener.open(f"{gateway.admin_url}/metrics") as response:
        found = re.search(rf"(?m)^tidegate_gateway_{name} (\S+)$", response.read().decode())
    return float(found[1])


def test_a_ca_rotation_cuts_off_old_certificates(tidegate, store):
    with production_cluster(tidegate, (*ONE_VOTER, *("--replica", "eu-central-1") * 2)) as cluster:
        old, new, ca_file = Authority.load(cluster.safe), Authority("new"), cluster.profile["ca"]
        profile = cluster.profile_path
        profile.write_text(profile.read_text().replace('"ca.pem"', f'"{ca_file}"'))

        def reload(nodes, change):
            for node in nodes:
                count = cluster.logs(node).count("reloaded TLS files")
                change(node, cluster.node_dir(node))
                cluster.signal(node, signal.SIGHUP)

                def has_reloaded(node=node, count=count):
                    return cluster.logs(node).count("reloaded TLS files") > count

                wait_until(has_reloaded, f"n{node} reloads")

        def trust(nodes, bundle):
            reload(nodes, lambda _, folder: (folder / "ca.pem").write_text(bundle))

        def has_user(node, name):
            users = cluster.client("iam", node).list_users()["Users"]
            return name in [user["UserName"] for user in users]

        with running_gateway(cluster, store, "--log=info", tls=True) as gateway:
            operator = Identity(*cluster.keys)
            trust([1, 2, 3], old.pem + new.pem)
            pathlib.Path(ca_file).write_text(old.pem + new.pem)
            # n3 keeps its old certificate, and its connections.
            reload([1, 2], lambda n, folder: write(folder, "node", new.issue(*node_names(n))))
            assert "closing a connection" not in cluster.logs(1)
            trust([1, 2], new.pem)
            wait_until(lambda: "UnknownIssuer" in cluster.logs(3) + cluster.logs(1), "a rejection")
            closed = re.compile("closing a connection.*n3.prod")
            wait_until(lambda: closed.search(cluster.logs(1)), "n1 closes its link to n3")
            cluster.tidegate("--at", "n1", "user", "create", "after")
            wait_until(lambda: has_user(2, "after"), "replication to the renewed node")
            assert "after" not in cluster.tidegate("--at", "n3", "user", "list", code=None).stdout

            pathlib.Path(ca_file).write_text(new.pem)
            wait_until(lambda: "closing a connection" in gateway.log.read_text(), "the gateway")
            gateway.wait_for(lambda: gateway.request(operator, "GET", "/").status == 200, "S3")
            gateway.client("iam", operator).get_user(UserName="after")

            renewed = write(gateway.folder, "tls", new.issue("127.0.0.1", days=90))
            name = 'certificate_expiration_timestamp_seconds{certificate="listener"}'
            wait_until(lambda: gateway_metric(gateway, name) == expiration(renewed), "the renewal")
            assert presented(f"127.0.0.1:{gateway.port}") == renewed
            (gateway.folder / "tls.key").write_text("damaged")
            gateway.process.send_signal(signal.SIGHUP)
            wait_until(lambda: gateway_metric(gateway, "tls_reload_failing") == 1, "the alarm")
            assert presented(f"127.0.0.1:{gateway.port}") == renewed


def test_an_agent_follows_a_ca_rotation(tidegate):
    with (
        production_cluster(tidegate, ONE_VOTER) as cluster,
        running_agent(cluster, cluster.keys, args=["--log=info"]) as agent,
    ):
        old, new, folder = Authority.load(cluster.safe), Authority("new"), cluster.node_dir(1)
        ca_file = pathlib.Path(cluster.profile["ca"])

        def trust(bundle, metric, value):
            ca_file.write_text(bundle)
            agent.process.send_signal(signal.SIGHUP)
            wait_until(lambda: agent.metric(metric) == value, f"{metric} is {value}")

        trust("damaged", "tls_reload_failing", 1)
        wait_until(lambda: agent.metric("connected") == 1, "a connection with the previous CA")
        trust(old.pem + new.pem, "tls_reload_failing", 0)

        # Without a signal. The node still has its old certificate.
        ca_file.write_text(new.pem)
        wait_until(lambda: "closing a connection" in agent.log.read_text(), "the old CA is dropped")
        wait_until(lambda: agent.metric("connected") == 0, "the end of the stream")
        name = 'certificate_expiration_timestamp_seconds{certificate="ca"}'
        wait_until(lambda: agent.metric(name) == expiration(new.pem), "the new expiration time")

        (folder / "ca.pem").write_text(new.pem)
        write(folder, "node", new.issue(*node_names(1)))
        cluster.signal(1, signal.SIGHUP)
        wait_until(lambda: agent.metric("connected") == 1, "a connection with the new CA")
