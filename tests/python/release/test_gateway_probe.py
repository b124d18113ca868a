"""`tidegate gateway probe` on real stores, and on a MinIO that a proxy makes dishonest."""

import contextlib
import dataclasses
import http.server
import re
import signal
import threading
import time

import pytest

from support.gateway import Response, Store
from support.probe import buckets, probe, start_probe

CONDITIONS = "if-none-match:PutObject if-none-match:CompleteMultipartUpload"
# The differences from the built-in profiles are explained in docs/reference/gateway-stores.md.
EXPECTED = {
    "minio": "versioning:uuid object-lock lifecycle tags part-copy directory-markers " + CONDITIONS,
    "seaweedfs": f"versioning {CONDITIONS} if-none-match:CopyObject if-match:PutObject "
    "if-match:CopyObject if-match:CompleteMultipartUpload if-match:DeleteObject",
    "rclone": "",
}


@dataclasses.dataclass
class Call:
    store: Store
    method: str
    target: str
    headers: dict
    body: bytes

    def send(self, without: str = "", **changes) -> Response:
        call = dataclasses.replace(self, **changes)
        headers = {name: value for name, value in call.headers.items() if name != without}
        return self.store.request(self.store.admin, call.method, call.target, headers, call.body)


class Handler(http.server.BaseHTTPRequestHandler):
    def forward(self) -> None:
        body = self.rfile.read(int(self.headers.get("content-length", 0)))
        signed = ("authorization", "host", "x-amz-date", "content-length")
        headers = {name: value for name, value in self.headers.items() if name not in signed}
        call = Call(self.server.store, self.command, self.path, headers, body)
        response = self.server.alter(call) or call.send()
        self.send_response_only(response.status)
        for name, value in response.headers.items():
            if name.lower() not in ("transfer-encoding", "server"):
                self.send_header(name, value)
        self.send_header("connection", "close")
        self.end_headers()
        self.wfile.write(response.body)

    do_DELETE = do_GET = do_HEAD = do_POST = do_PUT = forward


@contextlib.contextmanager
def altered(store: Store, alter):
    """Yields a store that answers with `alter(call)`, or as `store` does if that is `None`."""
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler) as proxy:
        proxy.socket.listen(64)
        proxy.store, proxy.admin, proxy.alter = store, store.admin, alter
        proxy.url = f"http://127.0.0.1:{proxy.server_port}"
        threading.Thread(target=proxy.serve_forever, daemon=True).start()
        try:
            yield proxy
        finally:
            proxy.shutdown()


@pytest.mark.parametrize("kind", EXPECTED)
def test_real_stores(tidegate, stores, tmp_path, kind):
    store, outside = stores(kind), []
    before = buckets(store)

    def watch(call):
        source = "/" + call.headers.get("x-amz-copy-source", "tidegate-probe-")
        if not all(target.startswith("/tidegate-probe-") for target in (call.target, source)):
            outside.append((call.method, call.target))

    with altered(store, watch) as proxy:
        verdicts = probe(tidegate, proxy, tmp_path / "store.json")
    supported = {name for name in verdicts if verdicts[name] == "yes"}
    assert supported == set(EXPECTED[kind].split()), verdicts
    assert set(outside) == {("GET", "/")} and buckets(store) == before


def subtle_faults(call):
    if call.method == "DELETE" and "versionId" in call.target:
        return call.send(headers=call.headers | {"x-amz-bypass-governance-retention": "true"})
    if "x-amz-copy-source-range" in call.headers:
        return Response(503, {}, b"")
    if "x-amz-copy-source" in call.headers:
        return call.send(without="x-amz-tagging-directive")
    if call.method == "DELETE" and call.target.endswith("/b/"):
        return call.send(target=call.target[:-1])
    if call.method == "PUT" and "if-none-match" in call.headers:
        if call.send(method="HEAD", headers={}, body=b"").status == 200:
            return Response(412, {}, b"")
        time.sleep(0.5)
        return call.send(without="if-none-match")
    response = call.send()
    del response.headers["x-amz-expiration"]
    return response


def test_a_success_without_its_effect_leaves_the_feature_off(tidegate, stores, tmp_path):
    with altered(stores("minio"), subtle_faults) as proxy:
        verdicts = probe(tidegate, proxy, tmp_path / "store.json")
    expected = {
        "versioning:uuid": "yes",
        "object-lock": "no: .* does not prevent deletion",
        "lifecycle": "unknown: .* x-amz-expiration",
        "tags": "no: a copy inherits tags",
        "part-copy": "unknown: .* 503",
        "directory-markers": "no: deleting `b/` reaches `b`",
        "if-none-match:PutObject": "no: . of 8 racing writers succeed",
    }
    for name, pattern in expected.items():
        assert re.match(pattern, verdicts[name]), verdicts


def test_a_version_id_must_not_reach_another_key(tidegate, stores, tmp_path):
    def find_by_id(call):
        if call.method == "GET" and "/key?versionId" in call.target:
            response = call.send(target=call.target.replace("/key?", "/other?"))
            return response if response.status == 200 else None

    with altered(stores("minio"), find_by_id) as proxy:
        verdicts = probe(tidegate, proxy, tmp_path / "store.json")
    assert verdicts["versioning"] == "no: a version ID that the key does not have reads an object"
    assert verdicts["object-lock"] == "no: it needs versioning"


@pytest.mark.parametrize("moment", [b"COMPLIANCE", b"<Status>ON", b"<Days>1"])
def test_an_interrupted_probe_removes_its_locks(tidegate, stores, tmp_path, moment):
    store, file = stores("minio"), tmp_path / "store.json"
    before = buckets(store)

    def interrupt(call):
        if moment in call.body:
            process.send_signal(signal.SIGINT)

    with altered(store, interrupt) as proxy:
        process = start_probe(tidegate, proxy, file)
        _, errors = process.communicate()
    assert process.returncode == 1 and "interrupted" in errors
    assert buckets(store) == before and not file.exists()
