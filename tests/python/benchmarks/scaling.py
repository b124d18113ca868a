"""The CPU time of what users run, at a usual size and at ten times that size.

A figure is the time of the node and of the CLI together. A ratio well above 10 is a defect, and so
is one well above 1 in a row whose result does not grow.
"""

import contextlib
import json
import pathlib
import random
import resource
import subprocess
import tempfile
import time
from collections.abc import Iterator

from support import large_organization as exports
from support.aws import READ_POLICY_JSON, TRUST
from support.bulk import call_all
from support.cluster import ACCOUNT, dev_cluster
from support.grpc import GrpcClient, generate_stubs
from support.sign_in import Browser, ConsoleCluster
from support.tools import REPOSITORY

SCALES = (1, 10)
# The usual sizes.
USERS = 400
ACCOUNTS = 50
CASES = 300
PRINCIPALS = 50
CONTEXT_KEYS = 40
# The number of requests over which a decision's time is averaged.
DECISIONS = 200
ARN = f"arn:aws:iam::{ACCOUNT}"
DECISION_SERVICE = "/tidegate.decision.v1.DecisionService"
CONSOLE_PAGES = (
    "/",
    "/users",
    "/user?name=user-7",
    "/group?name=everyone",
    "/roles",
    "/policies",
    "/search?q=user-7",
    "/who-can?action=s3:GetObject",
    "/compliance",
    "/audit",
)
# Exit codes of a command that ran to its end: success, a finding, and an unknown result.
COMPLETED = (0, 5, 6)


class Meter:
    """Collects milliseconds of CPU time by row, with one figure for each scale."""

    def __init__(self, tidegate: str):
        self.tidegate = tidegate
        self.rows: dict[str, list[float]] = {}
        self.node: subprocess.Popen | None = None

    def seconds(self) -> float:
        children = resource.getrusage(resource.RUSAGE_CHILDREN)
        # This is Linux's `clock_getcpuclockid`, which Python lacks. /proc counts only whole ticks.
        node = time.clock_gettime((~self.node.pid << 3) | 2) if self.node else 0
        return children.ru_utime + children.ru_stime + node

    @contextlib.contextmanager
    def row(self, name: str, repeats: int = 1) -> Iterator[None]:
        before = self.seconds()
        yield
        self.rows.setdefault(name, []).append((self.seconds() - before) * 1000 / repeats)

    def command(self, name: str, *args, repeats: int = 1) -> None:
        with self.row(name, repeats):
            for _ in range(repeats):
                result = subprocess.run([self.tidegate, *args], capture_output=True, text=True)
                assert result.returncode in COMPLETED, result


def write_export(path: pathlib.Path, principals: int) -> None:
    account = exports.Account(exports.IDENTITY, random.Random(1))
    boundary = account.policy("boundary", exports.document(exports.allow("s3:* dynamodb:*")))
    exports.add_landing_zone(account)
    for team in exports.TEAMS:
        exports.add_team(account, team, boundary)
    for number in range(principals):
        exports.add_ordinary_principal(account, number, boundary)
    path.write_text(json.dumps(account.details()))


def write_cases(path: pathlib.Path, count: int, policy: str) -> None:
    defaults = f"{{principal: '{ARN}:user/ada', identity: {policy}, action: 's3:GetObject'}}"
    cases = (
        f"  - name: case {n}\n    resource: arn:aws:s3:::bucket-{n % 20}/{n}\n    expect: allowed\n"
        for n in range(count)
    )
    path.write_text(f"defaults: {defaults}\ncases:\n{''.join(cases)}")


def bucket_policy(statements: int, **members) -> str:
    allowed = (exports.allow("s3:Get*", f"arn:aws:s3:::bucket-{n}/*") for n in range(statements))
    return json.dumps(exports.document(*(statement | members for statement in allowed)))


def measure_offline(meter: Meter, folder: pathlib.Path, scale: int) -> None:
    meter.command("--version", "--version", repeats=5)
    cases, export, changed = folder / "cases.yaml", folder / "old.json", folder / "new.json"
    (folder / "policy.json").write_text(bucket_policy(20))
    for name, policy in (
        ("a policy file", "{file: policy.json}"),
        ("an AWS policy", "'arn:aws:iam::aws:policy/AmazonS3FullAccess'"),
    ):
        write_cases(cases, CASES * scale, policy)
        meter.command(f"policy test, {CASES} cases, {name}", "policy", "test", cases)

    write_export(export, PRINCIPALS * scale)
    write_export(changed, PRINCIPALS * scale + 1)
    for name, *args in (
        ("lint", export),
        ("who-can", "--account", export, "s3:GetObject"),
        ("what-can", "--account", export, "audit"),
        ("external", "--account", export),
        ("escalation", "--account", export),
        ("compare", export, changed),
    ):
        meter.command(f"policy {name}, {PRINCIPALS} principals", "policy", name, *args)

    seed = folder / "seed.toml"
    users = (
        f"[[account.user]]\nname = 'user-{n}'\ninline.own = '{READ_POLICY_JSON}'\n"
        for n in range(USERS * scale)
    )
    seed.write_text(f"[[account]]\nid = '111122223333'\n{''.join(users)}")
    command = [meter.tidegate, "dev", "--seed", seed, "--data", folder / "seeded", "--nodes", "1"]
    command += ["--base-port", "0", "--print-ready"]
    with (
        meter.row(f"dev --seed, {USERS} users"),
        subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL) as process,
    ):
        ready = process.stdout.readline()
        process.terminate()
    assert ready == b"ready\n"


def measure_decisions(meter: Meter, cluster: ConsoleCluster, scale: int) -> None:
    from tidegate.decision.v1 import decision_pb2 as pb

    client = GrpcClient(cluster.profile, "n1")
    plain = {
        "principal": f"{ARN}:user/user-0",
        "action": "s3:GetObject",
        "resource": "arn:aws:s3:::bucket-1/key",
    }
    policy = bucket_policy(4 * scale, Principal={"AWS": ACCOUNT})
    path = f"{DECISION_SERVICE}/Authorize"
    for name, request in (
        ("a signed decision", plain),
        ("a decision, 0.5 KB resource policy", plain | {"resource_policy": policy}),
    ):
        with meter.row(name, DECISIONS):
            for _ in range(DECISIONS):
                client.call(path, pb.AuthorizeRequest(request=request), pb.AuthorizeResponse)

    token = cluster.tidegate("key", "token", "--enable-issuer").stdout.strip()
    call, message = client.channel.unary_unary(path), pb.AuthorizeRequest(request=plain)
    with meter.row("a decision with a bearer token", DECISIONS):
        for _ in range(DECISIONS):
            call(message.SerializeToString(), metadata=[("authorization", f"Bearer {token}")])

    context = [{"key": f"app:key{n}", "values": ["value"]} for n in range(CONTEXT_KEYS * scale)]
    batch = pb.BatchAuthorizeRequest(requests=[plain | {"context": context}] * 50)
    with meter.row(f"a batch of 50, {CONTEXT_KEYS} context keys", 5):
        for _ in range(5):
            client.call(f"{DECISION_SERVICE}/BatchAuthorize", batch, pb.BatchAuthorizeResponse)
    client.channel.close()


def grow_account(cluster: ConsoleCluster, numbers: range) -> None:
    users = [{"UserName": f"user-{n}"} for n in numbers]
    call_all(cluster, "CreateUser", users)
    call_all(cluster, "CreateAccessKey", users)
    call_all(cluster, "AddUserToGroup", [user | {"GroupName": "everyone"} for user in users])
    roles = [{"RoleName": f"role-{n}", "AssumeRolePolicyDocument": TRUST} for n in numbers[::5]]
    call_all(cluster, "CreateRole", roles)
    cluster.tidegate("user", "create", "user-0", code=1)


def measure_account(meter: Meter, cluster: ConsoleCluster, browser: Browser, scale: int) -> None:
    def command(name: str, *args, repeats: int = 1) -> None:
        meter.command(name, "--profile", cluster.profile_path, *args, repeats=repeats)

    # The backup also waits for the audit log, whose writer would otherwise add to the next rows.
    backups, restored = (cluster.folder / f"{name}-{scale}" for name in ("backups", "restored"))
    command(f"backup create, {USERS} users", "backup", "create", "--to", backups)
    key = ("--cluster-key", cluster.data / "cluster.key")
    command("backup verify", "backup", "verify", backups, *key)
    config = cluster.data / "restored.toml"
    config.write_text(with_data((cluster.data / "n1.toml").read_text(), restored))
    command("restore", "restore", backups, "--config", config)

    command("whoami", "whoami", repeats=5)
    command("user get", "user", "get", "user-7", repeats=5)
    command("user list", "user", "list")
    command("user statuses", "user", "statuses")
    command("group get", "group", "get", "everyone")
    command("audit search", "audit", "search")
    command("audit search --failed", "audit", "search", "--failed")
    command("compliance report", "compliance", "report", "--standard", "pci-dss")
    command("policy escalation, live", "policy", "escalation")
    for name, arguments in (
        ("list_users", {}),
        ("get_group", {"GroupName": "everyone"}),
        ("get_account_authorization_details", {}),
    ):
        with meter.row(f"iam {name}, all pages"):
            list(cluster.iam.get_paginator(name).paginate(**arguments))
    with meter.row("iam credential report"):
        cluster.iam.generate_credential_report()
        cluster.iam.get_credential_report()
    for page in CONSOLE_PAGES:
        with meter.row(f"console {page}"):
            assert browser.send(page).status == 200, page


def with_data(config: str, data: pathlib.Path) -> str:
    """Returns a node's configuration with another data directory."""
    lines = config.splitlines()
    return "\n".join(f'data = "{data}"' if line.startswith("data =") else line for line in lines)


def measure_new_accounts(meter: Meter, cluster: ConsoleCluster) -> None:
    """Adds a row for the node's memory, which counts the audit events of the requests too."""
    from tidegate.iam.v1 import iam_pb2 as pb

    def resident_kib() -> float:
        pages = pathlib.Path(f"/proc/{meter.node.pid}/statm").read_text().split()[1]
        return int(pages) * resource.getpagesize() / 1024

    client = GrpcClient(cluster.profile, "n1")
    path = "/tidegate.iam.v1.AccountService/CreateAccount"
    sizes = []
    for scale in SCALES:
        count, before = ACCOUNTS * scale, resident_kib()
        with meter.row(f"creating one of {ACCOUNTS} accounts", count):
            for name in (f"account-{scale}-{n}" for n in range(count)):
                request = pb.CreateAccountRequest(name=name, email=f"{name}@example.com")
                client.call(path, request, pb.CreateAccountResponse)
        sizes.append((resident_kib() - before) / count)
    meter.rows["KiB of memory for each of them"] = sizes
    client.channel.close()


def measure_cluster(meter: Meter) -> None:
    generate_stubs(REPOSITORY / "proto")
    with dev_cluster(meter.tidegate, nodes=1, cls=ConsoleCluster, start=False) as cluster:
        cluster.start_nodes()
        meter.node = cluster.nodes[0]
        cluster.iam.create_group(GroupName="everyone")
        browser = Browser(cluster).signed_in(cluster.create_user("mia", "*", "tidegate:*"))
        users = 0
        for scale in SCALES:
            grow_account(cluster, range(users, USERS * scale))
            users = USERS * scale
            measure_account(meter, cluster, browser, scale)
            measure_decisions(meter, cluster, scale)
    with dev_cluster(meter.tidegate, nodes=1, cls=ConsoleCluster, start=False) as cluster:
        cluster.start_nodes()
        meter.node = cluster.nodes[0]
        measure_new_accounts(meter, cluster)


def run(tidegate: str) -> None:
    meter = Meter(tidegate)
    for scale in SCALES:
        with tempfile.TemporaryDirectory() as folder:
            measure_offline(meter, pathlib.Path(folder), scale)
    measure_cluster(meter)
    print(f"{'ms of CPU':52}{'1x':>10}{'10x':>10}{'ratio':>7}")
    for name, (usual, large) in meter.rows.items():
        ratio = f"{large / usual:.1f}" if usual > 0 else ""
        print(f"{name:52}{usual:10.2f}{large:10.2f}{ratio:>7}")
