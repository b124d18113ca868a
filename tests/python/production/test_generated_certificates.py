"""rustls and OpenSSL accept every certificate that Tidegate generates, for each of its names.

The rustls client is `tidegate backup`, in a private network where every name leads to the server.
"""

import contextlib
import http.server
import ipaddress
import json
import os
import pathlib
import socket
import ssl
import subprocess
import threading
import urllib.parse

import pytest
from cryptography import x509

from support.client_network import IPV6, client_network
from support.cluster import dev_cluster
from support.dev_gateway import DevGateway
from support.faulty_node import Relay
from support.gateway import running_store
from support.pki import openssl
from support.production import ONE_VOTER, production_cluster
from support.serve import prepared
from support.wait import wait_until

PORT = 8443
IPV4 = "192.0.2.1"
LOOPBACK = {"localhost", "127.0.0.1"}


class EmptyBucket(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        body = b"<ListBucketResult></ListBucketResult>"
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


def names_in(pem: str) -> set[str]:
    extensions = x509.load_pem_x509_certificate(pem.encode()).extensions
    names = extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    return {str(n.value) for n in names if isinstance(n, x509.DNSName | x509.IPAddress)}


class Verifier:
    """Connects to a server on this machine's loopback interface, under any name."""

    def __init__(self, program: str, network, folder: pathlib.Path):
        self.program, self.network, self.folder = program, network, folder

    def with_openssl(self, name: str, port: int, ca) -> str:
        """Returns the server's certificate."""
        context = ssl.create_default_context(cafile=ca)
        context.verify_flags |= ssl.VERIFY_X509_STRICT
        with socket.create_connection(("127.0.0.1", port)) as connection:
            with context.wrap_socket(connection, server_hostname=name) as stream:
                pem = ssl.DER_cert_to_PEM_cert(stream.getpeercert(binary_form=True))
        leaf = self.folder / "leaf.pem"
        leaf.write_text(pem)
        openssl("verify", "-x509_strict", "-purpose", "sslserver", "-CAfile", ca, leaf)
        return pem

    def with_rustls(self, name: str, port: int, ca, bucket="vault", keys=("a", "b"), **more):
        try:
            address = str(ipaddress.ip_address(name))
        except ValueError:
            address = "127.0.0.1"
            self.network.names[name] = [address]
        host = f"[{name}]" if ":" in name else name
        env = {
            "PATH": os.environ["PATH"],
            "AWS_ENDPOINT_URL": f"https://{host}:{PORT}",
            "AWS_ACCESS_KEY_ID": keys[0],
            "AWS_SECRET_ACCESS_KEY": keys[1],
            "SSL_CERT_FILE": str(ca),
        }
        command = [*self.network.enter, self.program, "backup", "list", f"s3://{bucket}"]
        relay = Relay(f"https://127.0.0.1:{port}", lambda: self.network.listen(address, PORT))
        with contextlib.closing(relay):
            result = subprocess.run(command, env=env | more, capture_output=True, text=True)
        assert result.returncode == 0, f"{name}: {result.stderr}"

    def node(self, folder: pathlib.Path, ca: pathlib.Path | None = None) -> set[str]:
        """Verifies the certificate in a node's directory, and returns its names."""
        certificate, ca = folder / "node.pem", ca or folder / "ca.pem"
        openssl("verify", "-x509_strict", "-purpose", "sslclient", "-CAfile", ca, certificate)
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(certificate, folder / "node.key")
        names = names_in(certificate.read_text())
        with http.server.HTTPServer(("127.0.0.1", 0), EmptyBucket) as server:
            server.socket = context.wrap_socket(server.socket, server_side=True)
            threading.Thread(target=server.serve_forever, args=[0.01], daemon=True).start()
            try:
                for name in names:
                    self.with_openssl(name, server.server_port, ca)
                    self.with_rustls(name, server.server_port, ca)
            finally:
                server.shutdown()
        return names


@pytest.fixture(scope="module")
def verify(tidegate, tmp_path_factory):
    folder = tmp_path_factory.mktemp("network")
    with client_network(folder) as network:
        network.assign(IPV4)
        yield Verifier(tidegate, network, folder)


@pytest.fixture
def run(tidegate, tmp_path):
    def check(*args, code=0) -> str:
        result = subprocess.run([tidegate, *args], cwd=tmp_path, capture_output=True, text=True)
        assert (result.returncode == 0) == (code == 0), result
        return result.stderr

    return check


@pytest.fixture(scope="module")
def moto():
    with running_store("moto") as store:
        yield store


@pytest.fixture(scope="module")
def dev(tidegate, moto):
    args = ["--upstream", moto.url, "--domain", "s3.example", "--domain", "store"]
    with dev_cluster(tidegate, nodes=1, cls=DevGateway, args=args) as cluster:
        s3 = cluster.gateway_client("s3", s3={"addressing_style": "path"})
        for bucket in "vault", "with.dots":
            location = {"LocationConstraint": s3.meta.region_name}
            s3.create_bucket(Bucket=bucket, CreateBucketConfiguration=location)
        cluster.port = urllib.parse.urlsplit(cluster.endpoint("n1")["gateway"]).port
        yield cluster


def test_backup_to_the_development_gateway(dev):
    created = dev.tidegate("backup", "create", "--to", "s3://vault/a", env=dev.exports())
    assert "s3://vault/a/" in created.stdout
    untrusted = dev.exports() | {"AWS_CA_BUNDLE": ""}
    assert (
        "UnknownIssuer"
        in dev.tidegate("backup", "list", "s3://vault", env=untrusted, code=1).stderr
    )


def test_development_gateway(verify, dev):
    ca = dev.profile["ca"]
    names = names_in(verify.with_openssl("127.0.0.1", dev.port, ca))
    assert names == {*LOOPBACK, "::1", "s3.example", "store"}
    for name in names:
        verify.with_openssl(name, dev.port, ca)
        verify.with_rustls(name, dev.port, ca, keys=dev.keys)
    with pytest.raises(ssl.SSLCertVerificationError, match="mismatch"):
        verify.with_openssl("notlocalhost", dev.port, ca)


@pytest.mark.parametrize(
    ("bucket", "domain"),
    [("vault", "localhost"), ("vault", "store"), ("with.dots", "s3.example")],
)
def test_virtual_hosted_bucket(verify, dev, bucket, domain):
    server = f"{bucket}.{domain}", dev.port, dev.profile["ca"]
    verify.with_openssl(*server)
    verify.with_rustls(*server, bucket, dev.keys, AWS_VIRTUAL_HOSTED_STYLE_REQUEST="true")


@pytest.mark.parametrize(
    ("option", "name"),
    [("--listen=::1", "::1"), ("--listen=127.0.0.2", "127.0.0.2"), ("--host=Box", "box")],
)
def test_development_node(verify, run, tmp_path, option, name):
    listen = ["--listen=127.0.0.1"] if option.startswith("--host") else []
    run("dev", "--nodes=1", "--base-port=0", "--write-configs-only", option, *listen)
    names = verify.node(tmp_path / "data/n1", tmp_path / "data/ca.pem")
    assert names == {"n1.dev.tidegate", *LOOPBACK, "::1", name}


def test_added_development_node(verify, run, tmp_path):
    run("dev", "--nodes=1", "--base-port=0", "--write-configs-only")
    run("dev", "--add-node=2:us-east-1")
    assert "n2.dev.tidegate" in verify.node(tmp_path / "data/n2", tmp_path / "data/ca.pem")


def test_init_and_renewal(verify, run, tmp_path):
    hosts = ["box.test", IPV4, IPV6]
    urls = ["--console-url=https://console.test", "--issuer-url=https://issuer"]
    run("init", "prod", *(f"--voter=a={host}" for host in hosts), *urls)
    for node, host in enumerate(hosts, 1):
        expected = {f"n{node}.prod.tidegate", host, "console.test", "issuer", *LOOPBACK}
        assert verify.node(tmp_path / f"prod/n{node}") == expected
    run("init", "prod", "--renew")
    assert IPV6 in verify.node(tmp_path / "prod/n3")


def test_init_with_an_existing_ca(verify, run, tmp_path):
    files = ["-keyout", tmp_path / "ca.key", "-out", tmp_path / "ca.pem"]
    options = ["-subj", "/O=Example/CN=IAM", "-addext", "keyUsage=critical,keyCertSign"]
    openssl("req", "-x509", "-newkey", "rsa:2048", "-nodes", *files, *options)
    run("init", "prod", "--ca-cert=ca.pem", "--ca-key=ca.key")
    verify.node(tmp_path / "prod/n1")


def test_invitation_and_restore(verify, tidegate, tmp_path):
    with production_cluster(tidegate, ONE_VOTER) as cluster:
        backup = ["backup", "create", "--to", tmp_path / "backups", "-o", "json"]
        wait_until(lambda: json.loads(cluster.tidegate(*backup).stdout)["complete"], "a backup")
        restored = tmp_path / "restored"
        cluster.tidegate("restore", tmp_path / "backups", "--safe", cluster.safe, "--to", restored)
        verify.node(restored / "n1")

        machine, invitation = tmp_path / "machine", tmp_path / "invitation"
        key = cluster.tidegate("join", machine).stdout.strip()
        cluster.tidegate("invite", key, "--replica", "us-east-1", "--to", invitation)
        cluster.tidegate("join", machine, invitation)
        verify.node(machine)


def test_serve_and_its_renewal(verify, tidegate, moto):
    with prepared(tidegate, moto) as serve:
        serve.start()
        verify.node(serve.dir / "n1")
        serve.stop()
        (serve.dir / "n1/node.pem").write_text("")
        serve.start()
        verify.node(serve.dir / "n1")


@pytest.mark.parametrize(
    "args",
    [
        "init prod --voter=a=box.1",
        "init prod --console-url=https://console.test.",
        "init prod --issuer-url=https://*.example.test",
        "dev --write-configs-only --listen=127.0.0.1 --host=box-",
        "dev --write-configs-only --listen=127.0.0.1 --host=box.1",
    ],
)
def test_name_that_clients_cannot_match_is_rejected(run, args):
    name = args.rpartition("=")[2].removeprefix("https://")
    assert f"`{name}`" in run(*args.split(), code=1)
