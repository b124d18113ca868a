"""HTTP requests as bytes, for tests that decide themselves when a connection is closed."""

import http.client
import socket
import ssl
import urllib.parse

from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

from support.cluster import Profile


def http_request(path: str, headers, body: str | None) -> bytes:
    """Encodes an HTTP/1.1 request: a POST if it has a body, which must be ASCII."""
    lines = [f"{'GET' if body is None else 'POST'} {path} HTTP/1.1"]
    lines += [f"{name}: {value}" for name, value in headers.items()]
    return "\r\n".join([*lines, f"content-length: {len(body or '')}", "", body or ""]).encode()


def iam_request(endpoint: dict, keys: tuple[str, str], fields: dict) -> bytes:
    """Encodes and signs a request in IAM's Query protocol."""
    body = urllib.parse.urlencode({"Version": "2010-05-08"} | fields)
    headers = {
        "host": urllib.parse.urlsplit(endpoint["aws"]).netloc,
        "content-type": "application/x-www-form-urlencoded",
    }
    request = AWSRequest("POST", f"{endpoint['aws']}/", headers, body)
    SigV4Auth(Credentials(*keys), "iam", endpoint["region"]).add_auth(request)
    return http_request("/", request.headers, body)


def connect(cluster: Profile, url: str) -> socket.socket:
    site = urllib.parse.urlsplit(url)
    connection = socket.create_connection(("127.0.0.1", site.port), 90)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    if site.scheme == "http":
        return connection
    tls = ssl.create_default_context(cafile=cluster.profile["ca"])
    return tls.wrap_socket(connection, server_hostname=site.hostname)


def exchange(connection, request: bytes) -> int:
    """Sends a request, and returns the status. The connection stays open."""
    connection.sendall(request)
    response = http.client.HTTPResponse(connection)
    response.begin()
    response.read()
    return response.status
