"""Upstream stores, gateways in front of them, and the accounts and users that call them.

`support.gateway_fixtures` has the fixtures. A typical test:

    def test_example(gateway, tenant):
        bucket = gateway.create_bucket(tenant.root)
        user = tenant.user({"Action": "s3:PutObject", "Resource": f"arn:aws:s3:::{bucket}/a/*"})
        gateway.client("s3", user).put_object(Bucket=bucket, Key="a/x", Body=b"")
        response = gateway.request(user, "PUT", f"/{bucket}/a/../x")
        assert response.status == 400
"""

import contextlib
import dataclasses
import hashlib
import html
import http.client
import itertools
import json
import os
import pathlib
import re
import ssl
import subprocess
import sys
import tempfile
import urllib.parse

import pytest
from botocore.auth import S3SigV4Auth, SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

from support.callers import Connection
from support.cluster import ACCOUNT, RUNNING, Cluster, aws_client
from support.pki import openssl
from support.tools import free_port, require
from support.wait import wait_until

STORES = ("moto", "garage", "seaweedfs", "minio", "rclone")
REGION = "us-east-1"
SUPPORT = pathlib.Path(__file__).parent

_numbers = itertools.count(1)


def on_stores(*kinds: str):
    """Runs a test once for each kind of store, which its `gateway` fixture is then in front of."""
    return pytest.mark.parametrize("gateway", kinds, indirect=True)


def unique(prefix: str) -> str:
    """Returns a name that no other test in this process has."""
    return f"{prefix}-{next(_numbers)}"


def object_path(bucket: str, key: str) -> str:
    return f"/{bucket}/{urllib.parse.quote(key)}"


def policy(*statements: dict) -> str:
    """Returns a policy document. `Effect` defaults to `Allow`, and `Resource` to `*`."""
    filled = [{"Effect": "Allow", "Resource": "*"} | statement for statement in statements]
    return json.dumps({"Version": "2012-10-17", "Statement": filled})


@dataclasses.dataclass(frozen=True)
class Identity:
    """The credentials of a root user, an IAM user or a session."""

    key_id: str
    secret: str
    token: str | None = None
    arn: str = ""

    @classmethod
    def of(cls, fields: dict, arn: str = "") -> "Identity":
        """Converts the `AccessKey` or `Credentials` of an IAM or STS response."""
        key = fields["AccessKeyId"], fields["SecretAccessKey"]
        return cls(*key, fields.get("SessionToken"), arn)

    @property
    def keys(self) -> tuple[str, str]:
        return self.key_id, self.secret

    @property
    def name(self) -> str:
        return self.arn.rpartition("/")[2]

    def credentials(self) -> Credentials:
        return Credentials(self.key_id, self.secret, self.token)


def create_account(cluster: Cluster, name: str) -> tuple[str, tuple[str, str]]:
    """Like `Cluster.create_account`, but starts no process if there is one node to wait for."""
    if not isinstance(cluster, Cluster) or len(cluster.node_names) > 1:
        return cluster.create_account(name)
    connection = Connection(cluster)
    with connection.channel:
        root, account = connection.create_account(name)
        connection.sync()
    return account, (root.key.id, root.key.secret)


class Tenant:
    """A new account: its `id`, its `root` user, and an `iam` client for that user at n1."""

    def __init__(self, cluster: Cluster):
        self.cluster = cluster
        self.id, keys = create_account(cluster, unique("tenant"))
        self.root = Identity(*keys, arn=f"arn:aws:iam::{self.id}:root")
        self.iam = cluster.client("iam", keys=keys)

    def user(self, *statements: dict) -> Identity:
        """Creates a user whose inline policy `Own` has these statements (see `policy`)."""
        name = unique("user")
        arn = self.iam.create_user(UserName=name)["User"]["Arn"]
        if statements:
            document = policy(*statements)
            self.iam.put_user_policy(UserName=name, PolicyName="Own", PolicyDocument=document)
        return Identity.of(self.iam.create_access_key(UserName=name)["AccessKey"], arn)

    def role(self, *statements: dict, service: str | None = None) -> str:
        """Creates a role that trusts the account and `service`, and returns its ARN."""
        name = unique("role")
        actions = ["sts:AssumeRole", "sts:TagSession", "sts:SetSourceIdentity"]
        principal = {"AWS": self.root.arn} | ({"Service": service} if service else {})
        trusted = {"Effect": "Allow", "Principal": principal, "Action": actions}
        trust = json.dumps({"Version": "2012-10-17", "Statement": trusted})
        arn = self.iam.create_role(RoleName=name, AssumeRolePolicyDocument=trust)["Role"]["Arn"]
        if statements:
            document = policy(*statements)
            self.iam.put_role_policy(RoleName=name, PolicyName="Own", PolicyDocument=document)
        return arn

    def assume(self, role: str, user: Identity | None = None, **parameters) -> Identity:
        """Assumes a role as `user` or as a new user. `parameters` are those of `AssumeRole`."""
        user = user or self.user({"Action": "sts:*"})
        sts = self.cluster.client("sts", keys=user.keys, token=user.token)
        session = sts.assume_role(RoleArn=role, **{"RoleSessionName": user.name} | parameters)
        return Identity.of(session["Credentials"], session["AssumedRoleUser"]["Arn"])


@dataclasses.dataclass
class Response:
    status: int
    headers: http.client.HTTPMessage
    body: bytes

    @property
    def code(self) -> str | None:
        """The error code in an XML body."""
        found = re.search(b"<Code>(.*?)</Code>", self.body)
        return found and found[1].decode()

    def keys(self) -> list[str]:
        """Returns the object keys in an XML body."""
        return [html.unescape(key) for key in re.findall("<Key>(.*?)</Key>", self.body.decode())]


class Server:
    """A process that serves AWS requests on loopback, at `url`."""

    def __init__(self, folder: pathlib.Path):
        self.folder, self.log = folder, folder / "log"
        self.port = free_port()
        self.url = f"http://127.0.0.1:{self.port}"
        self.ca: str | None = None
        self.process: subprocess.Popen | None = None

    def client(self, service: str, who: Identity, region=REGION, **config):
        """Returns a boto3 client that never retries. `config` is passed to its `Config`."""
        if service == "s3":
            config = {"signature_version": "s3v4"} | config
        return aws_client(service, self.url, region, self.ca, who.keys, who.token, **config)

    def environment(self, who: Identity, **more: str) -> dict:
        """Returns the environment variables that point an unmodified AWS client at the server."""
        variables = {
            "PATH": os.environ["PATH"],
            "HOME": str(self.folder),
            "AWS_ENDPOINT_URL": self.url,
            "AWS_CA_BUNDLE": self.ca,
            "AWS_REGION": REGION,
            "AWS_DEFAULT_REGION": REGION,
            "AWS_ACCESS_KEY_ID": who.key_id,
            "AWS_SECRET_ACCESS_KEY": who.secret,
            "AWS_SESSION_TOKEN": who.token,
            "AWS_EC2_METADATA_DISABLED": "true",
            "AWS_MAX_ATTEMPTS": "1",
        }
        return {name: value for name, value in variables.items() if value} | more

    def sign(
        self, who: Identity, method: str, target: str, headers=(), body=b"", service="s3"
    ) -> dict:
        """Returns `headers` with a SigV4 signature. `target` is an encoded path and query."""
        request = AWSRequest(method, self.url + target, dict(headers), body)
        if service == "s3":
            digest = request.headers.get("x-amz-content-sha256", hashlib.sha256(body).hexdigest())
            auth = S3SigV4Auth(who.credentials(), service, REGION)
            auth.payload = lambda _: digest
        else:
            auth = SigV4Auth(who.credentials(), service, REGION)
        auth.add_auth(request)
        return dict(request.headers)

    def request(
        self, who: Identity | None, method: str, target: str, headers=(), body=b"", service="s3"
    ) -> Response:
        """Sends `target` unmodified, signed by `who`, or unsigned if that is `None`.

        `target` can also be a URL of this server, such as a presigned one.
        """
        target = target.removeprefix(self.url)
        if who:
            headers = self.sign(who, method, target, headers, body, service)
        with contextlib.closing(self.connect()) as connection:
            connection.request(method, target, body, dict(headers))
            response = connection.getresponse()
            return Response(response.status, response.headers, response.read())

    def connect(self) -> http.client.HTTPConnection:
        if not self.ca:
            return http.client.HTTPConnection("127.0.0.1", self.port, timeout=90)
        context = ssl.create_default_context(cafile=self.ca)
        return http.client.HTTPSConnection("127.0.0.1", self.port, timeout=90, context=context)

    def create_bucket(self, who: Identity) -> str:
        """Creates a bucket with a unique name, and returns the name."""
        name = unique("bucket")
        response = self.request(who, "PUT", f"/{name}")
        assert response.status == 200, response
        return name

    def spawn(self, *command, env: dict | None = None, stdout=None) -> None:
        with self.log.open("a") as log:
            self.process = subprocess.Popen(
                [str(argument) for argument in command],
                cwd=self.folder,
                env={"PATH": os.environ["PATH"], "HOME": str(self.folder)} | (env or {}),
                stdout=stdout or log,
                stderr=log,
            )

    def wait_for(self, condition, description: str) -> None:
        """Polls `condition`, which may raise network errors. Fails if the process exits."""

        def check():
            assert self.process.poll() is None, f"the server exited:\n{self.log_tail()}"
            with contextlib.suppress(OSError, http.client.HTTPException):
                return condition()

        wait_until(check, description)

    def log_tail(self, lines: int = 30) -> str:
        text = self.log.read_text(errors="replace") if self.log.exists() else ""
        return "\n".join(text.splitlines()[-lines:])

    def stop(self) -> None:
        if self.process:
            self.process.kill()
            self.process.communicate()


class Store(Server):
    """An upstream of one of the `STORES`. `admin` is its unrestricted key."""

    admin = Identity("GK0123456789abcdef01234567", "0123456789abcdef" * 4)

    def __init__(self, folder: pathlib.Path, kind: str):
        super().__init__(folder)
        self.kind, self.data = kind, folder / "data"
        self.address = f"127.0.0.1:{self.port}"

    def start(self) -> None:
        self.data.mkdir()
        self._launch()

    def restart(self) -> None:
        """Kills a store other than Garage, and starts it again with its data."""
        self.stop()
        self._launch()

    def _launch(self) -> None:
        getattr(self, f"_start_{self.kind}")()
        self.wait_for(lambda: self.request(self.admin, "GET", "/").status == 200, self.kind)
        if self.kind == "seaweedfs":
            self._await_uploads()
        elif self.kind == "minio":
            # It loads its buckets in the background, and one that is deleted meanwhile can return.
            health = "/minio/health/cluster"
            self.wait_for(lambda: self.request(None, "GET", health).status == 200, "its buckets")

    def _await_uploads(self) -> None:
        """Just after it starts, SeaweedFS blocks every upload but the first, and can fail
        concurrent ones. Sequential uploads return once that period is over."""
        assert self.request(self.admin, "PUT", "/warm-up").status == 200
        for _ in range(3):
            self.put("warm-up", "object", b"content")
        for target in ("/warm-up/object", "/warm-up"):
            assert self.request(self.admin, "DELETE", target).status == 204

    def put(self, bucket: str, key: str, body: bytes) -> None:
        response = self.request(self.admin, "PUT", object_path(bucket, key), body=body)
        assert response.status == 200, response

    def get(self, bucket: str, key: str) -> bytes | None:
        """Returns an object's content, or `None` if it does not exist."""
        response = self.request(self.admin, "GET", object_path(bucket, key))
        assert response.status in (200, 404), response
        return response.body if response.status == 200 else None

    def keys(self, bucket: str) -> list[str]:
        return self.request(self.admin, "GET", f"/{bucket}").keys()

    def _start_moto(self) -> None:
        require("moto_server")
        # By default, moto creates over 1,000 images for each account and region that uses EC2.
        settings = {"MOTO_AMIS_PATH": str(SUPPORT / "moto_images.json")}
        # `-P` keeps the modules next to the script, such as `grpc`, off the import path.
        command = (sys.executable, "-P", SUPPORT / "moto_server.py")
        self.spawn(*command, "--host", "127.0.0.1", "--port", self.port, env=settings)

    def _start_garage(self) -> None:
        require("garage")
        rpc = f"127.0.0.1:{free_port()}"
        config = self.folder / "garage.toml"
        config.write_text(f"""
            metadata_dir = "{self.folder}/metadata"
            data_dir = "{self.data}"
            db_engine = "sqlite"
            replication_factor = 1
            rpc_bind_addr = "{rpc}"
            rpc_public_addr = "{rpc}"
            rpc_secret = "{self.admin.secret}"
            [s3_api]
            s3_region = "{REGION}"
            api_bind_addr = "{self.address}"
        """)
        self.spawn("garage", "-c", config, "server")

        def garage(*args: str, check=True):
            command = ["garage", "-c", config, *args]
            return subprocess.run(command, capture_output=True, text=True, check=check)

        self.wait_for(lambda: garage("status", check=False).returncode == 0, "Garage's RPC port")
        garage("layout", "assign", "-z", "a", "-c", "10G", garage("node", "id", "-q").stdout[:16])
        garage("layout", "apply", "--version", "1")
        garage("key", "import", "--yes", *self.admin.keys)
        garage("key", "allow", "--create-bucket", self.admin.key_id)

    def _start_seaweedfs(self) -> None:
        require("weed")
        key = {"accessKey": self.admin.key_id, "secretKey": self.admin.secret}
        identity = {"name": "admin", "credentials": [key], "actions": ["Admin"]}
        (self.folder / "s3.json").write_text(json.dumps({"identities": [identity]}))
        listeners = ["master.port", "volume.port", "filer.port"]
        listeners += [f"{name}.grpc" for name in (*listeners, "s3.port")]
        self.spawn(
            *("weed", "server", f"-dir={self.data}", "-ip=127.0.0.1", "-ip.bind=127.0.0.1"),
            *(f"-{name}={free_port()}" for name in listeners),
            *("-s3", f"-s3.port={self.port}", "-s3.port.iceberg=0", "-s3.config=s3.json"),
            *("-master.volumeSizeLimitMB=64", "-volume.max=2000", "-master.telemetry=false"),
            # By default, the first write to each bucket creates seven volumes.
            env={"WEED_MASTER_VOLUME_GROWTH_COPY_1": "1"},
        )

    def _start_minio(self) -> None:
        require("minio")
        settings = {
            "MINIO_ROOT_USER": self.admin.key_id,
            "MINIO_ROOT_PASSWORD": self.admin.secret,
            "MINIO_BROWSER": "off",
            "MINIO_UPDATE": "off",
            "MINIO_CALLHOME_ENABLE": "off",
        }
        self.spawn("minio", "server", "--address", self.address, self.data, env=settings)

    def _start_rclone(self) -> None:
        require("rclone")
        key = ",".join(self.admin.keys)
        self.spawn("rclone", "serve", "s3", "--addr", self.address, "--auth-key", key, self.data)


class Gateway(Server):
    """`tidegate gateway` in front of `store`. It uses node n1, as the clients of `Tenant` do.

    `user` is the gateway's own user, which has only the policy of `tidegate gateway policy`.
    `profile` is the path of that user's profile, and `admin_url` serves health checks and metrics.
    """

    def __init__(self, folder: pathlib.Path, cluster: Cluster, store: Store):
        super().__init__(folder)
        self.cluster, self.store = cluster, store
        self.access_log, self.profile = folder / "access.jsonl", folder / "profile.toml"
        self.admin_url = f"http://127.0.0.1:{free_port()}"
        self.variables = {
            "TIDEGATE_UPSTREAM_ACCESS_KEY_ID": store.admin.key_id,
            "TIDEGATE_UPSTREAM_SECRET_ACCESS_KEY": store.admin.secret,
        }

    def start(self, args=(), tls=False, at="n1", nodes=None) -> None:
        """Starts the gateway. `nodes` limits its profile to the endpoints with those names. If
        `at` is `None`, it uses all of them."""
        self._create_user(args)
        if nodes:
            head, *endpoints = self.profile.read_text().split("[[endpoints]]")
            endpoints = [e for e in endpoints if any(f'"{node}"' in e for node in nodes)]
            self.profile.write_text("[[endpoints]]".join([head, *endpoints]))
        if tls:
            args = [*args, *self._create_certificate()]
        self.arguments = [
            *("--profile", self.profile, *(("--at", at) if at else ()), "gateway"),
            *("--upstream", self.store.url, "--listen", f"127.0.0.1:{self.port}"),
            *("--admin-listen", self.admin_url.removeprefix("http://")),
            *("--access-log", self.access_log, "--print-ready", *args),
        ]
        self.launch(self.cluster.program)

    def launch(self, program: str) -> None:
        """Runs `program` with the arguments that `start` chose, and waits until it is ready."""
        self.spawn(program, *self.arguments, env=self.variables, stdout=subprocess.PIPE)
        ready = self.process.stdout.readline()
        assert ready.startswith(b"ready"), f"the gateway failed to start:\n{self.log_tail()}"

    def records(self) -> list[dict]:
        """Returns the complete lines of the access log."""
        return [json.loads(line) for line in self.access_log.read_text().split("\n")[:-1]]

    def record(self, request_id: str) -> dict:
        """Waits for the access log record of a request."""

        def find():
            lines = self.access_log.read_text().split("\n")[:-1]
            found = (json.loads(line) for line in lines if request_id in line)
            return next((r for r in found if r.get("request_id") == request_id), None)

        return wait_until(find, f"the access log record of {request_id}")

    def _create_user(self, args=()) -> None:
        iam, name = self.cluster.client("iam"), unique("gateway")
        iam.create_user(UserName=name)
        options = [f"--domain={b}" for a, b in itertools.pairwise(args) if a == "--domain"]
        options += [option for option in args if option == "--audit-only"]
        document = self.cluster.tidegate("gateway", "policy", *options).stdout
        iam.put_user_policy(UserName=name, PolicyName="Gateway", PolicyDocument=document)
        key = iam.create_access_key(UserName=name)["AccessKey"]
        self.user = Identity.of(key, f"arn:aws:iam::{ACCOUNT}:user/{name}")
        text = self.cluster.profile_path.read_text()
        for operator, own in zip(self.cluster.keys, self.user.keys):
            text = text.replace(operator, own)
        text = re.sub("(?m)^ca = .*", f"ca = {json.dumps(self.cluster.profile['ca'])}", text)
        self.profile.touch(0o600)
        self.profile.write_text(text)

    def _create_certificate(self) -> list[str]:
        require("openssl")
        names = ("ca.pem", "ca.key", "tls.pem", "tls.key")
        self.ca, ca_key, certificate, key = (str(self.folder / name) for name in names)
        new = "req -x509 -nodes -days 2 -newkey ec -pkeyopt ec_paramgen_curve:P-256".split()
        usage = ("-addext", "keyUsage=keyCertSign")
        openssl(*new, "-subj", "/CN=ca", *usage, "-keyout", ca_key, "-out", self.ca)
        openssl(
            *(*new, "-subj", "/CN=gateway", "-CA", self.ca, "-CAkey", ca_key),
            *("-addext", "basicConstraints=CA:FALSE", "-addext", "subjectAltName=IP:127.0.0.1"),
            *("-keyout", key, "-out", certificate),
        )
        self.url = f"https://127.0.0.1:{self.port}"
        return ["--tls-cert", certificate, "--tls-key", key]


@contextlib.contextmanager
def running(cls, *arguments, **options):
    with tempfile.TemporaryDirectory(prefix="tidegate-") as folder:
        server = cls(pathlib.Path(folder), *arguments)
        RUNNING.append(server)
        try:
            server.start(**options)
            yield server
        finally:
            RUNNING.remove(server)
            server.stop()


def running_store(kind: str) -> contextlib.AbstractContextManager[Store]:
    """Runs an empty store of one of the `STORES`."""
    return running(Store, kind)


def running_gateway(
    cluster: Cluster, store: Store, *args: str, tls=False
) -> contextlib.AbstractContextManager[Gateway]:
    """Runs a gateway. `args` are appended to the command line of `tidegate gateway`."""
    return running(Gateway, cluster, store, args=args, tls=tls)
