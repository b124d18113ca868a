"""Text that a tenant chose cannot forge a line or control a terminal through a log or a sink."""

import collections
import contextlib
import gzip
import http.server
import json
import socketserver
import ssl
import threading

import pytest

from support.audit import FAST_DELIVERY, sink_settings
from support.cluster import dev_cluster
from support.hostile_text import HostileAccount, assert_inert
from support.sign_in import ConsoleCluster
from support.wait import wait_until


class Http(http.server.BaseHTTPRequestHandler):
    """A webhook and a bucket."""

    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"]))
        if self.command == "PUT":
            self.server.received["s3"].append(gzip.decompress(body).decode())
        else:
            self.server.received["webhook"].append(body.decode())
        self.send_response(200)
        self.end_headers()

    do_PUT = do_POST

    def log_message(self, *_):
        pass


class Syslog(socketserver.StreamRequestHandler):
    def handle(self):
        rest = self.rfile.read()
        while rest:
            length, rest = rest.split(b" ", 1)
            line, rest = rest[: int(length)], rest[int(length) :]
            self.server.received["syslog"].append(line.split(b" ", 7)[7].decode())


@contextlib.contextmanager
def serving(cluster, handler, received):
    """Runs a TLS server with a node's certificate, and yields its address."""
    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), handler) as server:
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(cluster.data / "n1/node.pem", cluster.data / "n1/node.key")
        server.socket = tls.wrap_socket(
            server.socket, server_side=True, do_handshake_on_connect=False
        )
        server.daemon_threads, server.received = True, received
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f"127.0.0.1:{server.server_address[1]}"
        finally:
            server.shutdown()


@pytest.fixture(scope="module")
def outputs(tidegate):
    """`outputs(kind)` returns the JSON documents that a kind of sink, or the log, has so far."""
    received = collections.defaultdict(list)
    with (
        dev_cluster(tidegate, cls=ConsoleCluster, start=False) as cluster,
        serving(cluster, Http, received) as web,
        serving(cluster, Syslog, received) as syslog,
    ):
        folder, secret = cluster.folder / "files", cluster.folder / "secret"
        secret.write_text("secret")
        settings = (
            f'{FAST_DELIVERY}ca = "{cluster.data}/ca.pem"\n'
            + sink_settings("files", "folder", folder)
            + sink_settings(
                "bucket", "s3", f"https://{web}/b/p", access_key_id="a", secret_file=secret
            )
            + sink_settings("hook", "webhook", f"https://{web}/")
            + sink_settings("siem", "syslog", syslog)
        )
        for config in cluster.data.glob("n?.toml"):
            config.write_text(config.read_text() + settings)
        # Only `tidegate node` logs as JSON.
        with pytest.MonkeyPatch.context() as patch:
            patch.setenv("TIDEGATE_LOG", "info,tidegate_api=debug,tidegate_service=debug")
            cluster.start_nodes()
        HostileAccount(cluster)

        def read(kind: str) -> list[str]:
            if kind == "log":
                return cluster.log.read_bytes().decode().split("\n")[:-1]
            if kind == "folder":
                return [gzip.decompress(f.read_bytes()).decode() for f in folder.rglob("*.json.gz")]
            return list(received[kind])

        yield read


@pytest.mark.parametrize("kind", ["folder", "s3", "syslog", "webhook"])
def test_sink(outputs, kind):
    wait_until(lambda: any("SignOffAccessReview" in text for text in outputs(kind)), "the records")
    documents = outputs(kind)
    for document in documents:
        assert_inert(document)
    assert "\u202e" in json.dumps(list(map(json.loads, documents)), ensure_ascii=False)


def test_json_log(outputs):
    wait_until(lambda: any("pwned" in line for line in outputs("log")), "hostile text in the log")
    for line in outputs("log"):
        assert_inert(line)
        json.loads(line)
