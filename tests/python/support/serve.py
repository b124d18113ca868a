"""`tidegate serve`, with a certificate for `localhost`."""

import contextlib
import http.client
import json
import pathlib
import subprocess
import tempfile
import tomllib

from support.cluster import RUNNING
from support.gateway import Identity, Server, Store
from support.pki import openssl
from support.sign_in import Browser
from support.tools import free_port

EMAIL = "storage@prod.tidegate"


class Serve(Server):
    """`wrapper` and `args` start and end the command line; `env` is added to the environment."""

    def __init__(self, folder: pathlib.Path, program: str, store: Store):
        super().__init__(folder)
        self.program, self.store, self.dir = program, store, folder / "prod"
        self.console_port, self.admin_port = free_port(), free_port()
        self.url = f"https://localhost:{self.port}"
        self.ca = str(folder / "tls.crt")
        # For `Browser`.
        self.profile = {"ca": self.ca}
        self.wrapper: list[str] = []
        self.args = ["--url", self.url, "--tls-cert", "tls.crt", "--tls-key", "tls.key"]
        self.env = {
            "TIDEGATE_UPSTREAM_ACCESS_KEY_ID": store.admin.key_id,
            "TIDEGATE_UPSTREAM_SECRET_ACCESS_KEY": store.admin.secret,
        }
        self.issue_certificate()

    def issue_certificate(self) -> None:
        openssl(
            *("req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"),
            *("-subj", "/CN=serve", "-addext", "subjectAltName=DNS:localhost,IP:127.0.0.1"),
            *("-keyout", str(self.folder / "tls.key"), "-out", self.ca),
        )

    def launch(self) -> None:
        self.spawn(
            *self.wrapper,
            *(self.program, "serve", "prod", "--base-port=0", "--upstream", self.store.url),
            *("--listen", f"127.0.0.1:{self.port}"),
            *("--console-listen", f"127.0.0.1:{self.console_port}"),
            *("--admin-listen", f"127.0.0.1:{self.admin_port}"),
            *self.args,
            env=self.env,
        )

    def start(self) -> None:
        self.launch()
        self.wait_for(self.is_ready, "the gateway is ready")

    def connect(self) -> http.client.HTTPConnection:
        connection = super().connect()
        # Signatures cover the host in `url`.
        connection.host = "localhost"
        return connection

    def is_ready(self) -> bool:
        connection = http.client.HTTPConnection("127.0.0.1", self.admin_port, timeout=90)
        with contextlib.closing(connection):
            connection.request("GET", "/readyz")
            return connection.getresponse().status == 200

    def console_url(self, _node="n1") -> str:
        return f"https://localhost:{self.console_port}"

    def password(self) -> str:
        return (self.dir / "storage.password").read_text().strip()

    def can_sign_in(self, password: str) -> bool:
        return Browser(self).can_sign_in(EMAIL, password)

    def identity(self, profile="storage.toml") -> Identity:
        fields = tomllib.loads((self.dir / profile).read_text())
        return Identity(fields["access_key_id"], fields["secret_access_key"])

    def tidegate(self, *args: str, profile="admin/profile.toml", **options) -> str:
        """Runs the CLI in the data directory, and returns its output."""
        command = [self.program, "--profile", profile, *args]
        result = subprocess.run(command, cwd=self.dir, capture_output=True, text=True, **options)
        assert result.returncode == 0, result.stdout + result.stderr
        return result.stdout

    def doctor(self, profile="admin/profile.toml") -> dict[str, dict]:
        """Returns the findings that did not pass, by check."""
        command = [self.program, "--profile", profile, "doctor", "-o", "json"]
        result = subprocess.run(command, cwd=self.dir, capture_output=True, text=True)
        findings = json.loads(result.stdout)["findings"]
        return {finding["check"]: finding for finding in findings if finding["level"] != "ok"}


@contextlib.contextmanager
def prepared(program: str, store: Store):
    """Yields a server that has not been started yet."""
    with tempfile.TemporaryDirectory(prefix="tidegate-") as folder:
        server = Serve(pathlib.Path(folder), program, store)
        RUNNING.append(server)
        try:
            yield server
        finally:
            RUNNING.remove(server)
            server.stop()
