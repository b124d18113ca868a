"""nginx as an HTTP proxy that terminates TLS."""

import contextlib
import http.client
import pathlib
import ssl
import subprocess
import urllib.parse

from support.gateway import Server
from support.tools import require
from support.wait import wait_until

# The addresses of nginx and of two clients.
PROXY, OFFICE, ELSEWHERE = "127.0.0.2", "127.0.0.7", "127.0.0.8"
HEADERS = {
    "x-forwarded": {
        "X-Forwarded-For": "$proxy_add_x_forwarded_for",
        "X-Forwarded-Proto": "$scheme",
    },
    "forwarded": {"Forwarded": "$http_forwarded, for=$remote_addr;proto=$scheme;host=$host"},
}


class Endpoint(Server):
    """A client's view of the server at `url`. Its raw requests come from the address `source`."""

    def __init__(self, url: str, ca: str | None = None, source: str = OFFICE):
        self.url, self.ca, self.source = url, ca, source
        self.port = urllib.parse.urlsplit(url).port

    def connect(self) -> http.client.HTTPConnection:
        options = {"timeout": 90, "source_address": (self.source, 0)}
        if self.url.startswith("http:"):
            return http.client.HTTPConnection("127.0.0.1", self.port, **options)
        context = ssl.create_default_context(cafile=self.ca)
        return http.client.HTTPSConnection("127.0.0.1", self.port, context=context, **options)


@contextlib.contextmanager
def ingress(folder: pathlib.Path, certificate, key, routes: dict[str, str], family="x-forwarded"):
    """Runs nginx. `routes` maps its own URLs to upstream URLs, which are `grpcs:` for gRPC."""
    servers = []
    for number, (url, upstream) in enumerate(routes.items()):
        scheme, address = upstream.split("://")
        module, http2 = ("grpc", "http2") if scheme == "grpcs" else ("proxy", "")
        tls = "ssl" if url.startswith("https:") else ""
        headers = HEADERS[family] | {"Host": "$http_host", "Connection": ""}
        # Different clients share the connections that nginx keeps open.
        servers.append(f"""
            upstream u{number} {{ server {address}; keepalive 1; }}
            server {{
                listen 127.0.0.1:{urllib.parse.urlsplit(url).port} {tls} {http2};
                location / {{
                    {module}_pass {scheme}://u{number}; {module}_bind {PROXY};
                    {" ".join(f'{module}_set_header {n} "{v}";' for n, v in headers.items())}
                }}
            }}
        """)
    with nginx(folder, certificate, key, "".join(servers)):
        yield


@contextlib.contextmanager
def nginx(folder: pathlib.Path, certificate, key, servers: str):
    """Runs nginx with `servers` in its `http` block."""
    require("nginx")
    temporary = ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")
    (folder / "nginx.conf").write_text(f"""
        daemon off; master_process off; pid nginx.pid;
        events {{}}
        http {{
            access_log off; {" ".join(f"{name}_temp_path {name};" for name in temporary)}
            ssl_certificate {certificate}; ssl_certificate_key {key};
            proxy_http_version 1.1; proxy_buffer_size 16k; proxy_buffers 8 16k;
            {servers}
        }}
    """)
    with subprocess.Popen(["nginx", "-p", folder, "-c", "nginx.conf", "-e", "stderr"]) as process:
        try:
            # nginx writes this file after it has started to listen.
            wait_until((folder / "nginx.pid").exists, "nginx listens")
            yield
        finally:
            process.kill()
