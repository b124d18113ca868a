"""Searching the audit log, delivery to all four kinds of sink, file validation and alarms."""

import collections
import contextlib
import gzip
import hashlib
import http.server
import json
import logging
import os
import shutil
import socketserver
import ssl
import subprocess
import threading
import tomllib
import urllib.request

import boto3
import pytest
from moto.server import ThreadedMotoServer

from support.audit import (
    FAST_DELIVERY,
    check_validate_logs,
    delivered_records,
    lookup_records,
    sink_settings,
)
from support.aws import assert_error, aws_cli
from support.cluster import ACCOUNT, HOME_REGION, Cluster, Profile, dev_cluster
from support.tools import REPOSITORY
from support.wait import wait_until

ADMINISTRATOR = "arn:aws:iam::aws:policy/AdministratorAccess"
DIGESTS = f"AWSLogs/{ACCOUNT}/CloudTrail-Digest/**/*.gz"


class Webhook(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        records = json.loads(self.rfile.read(int(self.headers["Content-Length"])))["Records"]
        status = (
            503 if self.path in self.server.world.failing else 307 if self.path == "/moved" else 200
        )
        if status == 200 and self.headers["Authorization"] == "Bearer sesame":
            self.server.world.received[self.path] += records
        self.send_response(status)
        self.send_header("Location", "/elsewhere")
        self.end_headers()

    def log_message(self, *_):
        pass


class Syslog(socketserver.StreamRequestHandler):
    def handle(self):
        rest = self.rfile.read()
        while rest:
            length, rest = rest.split(b" ", 1)
            line, rest = rest[: int(length)], rest[int(length) :]
            self.server.world.received["syslog"].append(json.loads(line.split(b" ", 7)[7]))


def lookup(client, **attributes: str) -> list[dict]:
    named = [{"AttributeKey": key, "AttributeValue": value} for key, value in attributes.items()]
    pages = client.get_paginator("lookup_events").paginate(LookupAttributes=named)
    return [json.loads(event["CloudTrailEvent"]) for page in pages for event in page["Events"]]


def event_id(response: dict) -> str:
    return response["ResponseMetadata"]["HTTPHeaders"]["x-tidegate-event-id"]


class World:
    """The sinks, the operator's users ada (an administrator), bob and sleeper, and one tenant."""

    def __init__(self, cluster: Cluster, stack: contextlib.ExitStack):
        self.cluster, self.stack = cluster, stack
        # The records that each webhook path has received, and the paths that respond with 503.
        self.received, self.failing = collections.defaultdict(list), set()
        self.iam = cluster.client("iam", path="/read-your-writes")
        self.trail = cluster.client("cloudtrail")
        self.secret = cluster.folder / "secret"
        self.secret.write_text("sesame\n")
        self.webhook_url = f"https://{self.serve(Webhook)}"
        self.start_s3()
        secret = {"secret_file": self.secret}
        cluster.start(
            FAST_DELIVERY
            + 'account_hosts = ["127.0.0.1", "169.254.*"]\nprivate_hosts = true\n'
            + f'ca = "{cluster.data}/ca.pem"\n'
            + 'decisions = [{ resource = "arn:aws:s3:::cards/*", effect = "deny" }]\n'
            + sink_settings("files", "folder", cluster.folder / "files")
            + sink_settings(
                "bucket", "s3", f"{self.s3_url}/audit/prod", 2, access_key_id="a", **secret
            )
            + sink_settings("siem", "syslog", self.serve(Syslog), 4)
            + sink_settings("hook", "webhook", f"{self.webhook_url}/all", **secret)
            + sink_settings(
                "pager", "webhook", f"{self.webhook_url}/alarms", alarms_only=True, **secret
            )
        )
        self.ada, self.bob, self.sleeper = map(self.create_user, ("ada", "bob", "sleeper"))
        self.iam.attach_user_policy(UserName="ada", PolicyArn=ADMINISTRATOR)
        profile = cluster.folder / "tenant.toml"
        cluster.tidegate(
            "account", "create", "shop", "shop@example.com", "--save-profile", profile, "--wait"
        )
        cluster.tidegate("group", "create", "everywhere", "--wait")
        self.tenant = Profile(profile)
        self.tenant_id = self.tenant.client("sts").get_caller_identity()["Account"]
        self.fail_authentication()

    def serve(self, handler) -> str:
        """Starts a TLS server with a node's certificate, and returns its address."""
        server = socketserver.ThreadingTCPServer(("127.0.0.1", 0), handler)
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(self.cluster.data / "n1/node.pem", self.cluster.data / "n1/node.key")
        server.socket = tls.wrap_socket(
            server.socket, server_side=True, do_handshake_on_connect=False
        )
        server.daemon_threads, server.world = True, self
        threading.Thread(target=server.serve_forever, daemon=True).start()
        self.stack.callback(server.server_close)
        self.stack.callback(server.shutdown)
        return f"127.0.0.1:{server.server_address[1]}"

    def start_s3(self) -> None:
        logging.getLogger("werkzeug").disabled = True
        server = ThreadedMotoServer("127.0.0.1", 0, verbose=False)
        server.start()
        self.stack.callback(server.stop)
        self.s3_url = f"http://127.0.0.1:{server.get_host_and_port()[1]}"
        keys = {"aws_access_key_id": "a", "aws_secret_access_key": "b"}
        self.s3 = boto3.client("s3", "us-east-1", endpoint_url=self.s3_url, **keys)
        self.s3.create_bucket(Bucket="audit")

    def create_user(self, name: str) -> tuple[str, str]:
        self.iam.create_user(UserName=name)
        key = self.iam.create_access_key(UserName=name)["AccessKey"]
        return key["AccessKeyId"], key["SecretAccessKey"]

    def fail_authentication(self) -> None:
        """Failures are aggregated before they are recorded, so they happen ahead of the tests."""
        wrong = self.cluster.client("sts", keys=(self.ada[0], "wrong"))
        for _ in range(30):
            assert_error("SignatureDoesNotMatch", 403, wrong.get_caller_identity)
        for number in range(12):
            unknown = self.cluster.client("sts", keys=(f"AKIA{number:016}", "x"))
            assert_error("InvalidClientTokenId", 403, unknown.get_caller_identity)

    def search(self, *args: str) -> list[dict]:
        return json.loads(self.cluster.tidegate("audit", "search", "-o", "json", *args).stdout)[
            "Records"
        ]

    def alarms(self, rule: str) -> set[str]:
        """Returns the messages of the alarms that `rule` has raised."""
        alarms = (record["additionalEventData"] for record in self.received["/alarms"])
        return {alarm["message"] for alarm in alarms if alarm["rule"] == rule}

    def copy_files(self, copy, digests: int) -> list:
        """Copies the folder sink once it has enough digests. Returns the digests of the copy."""
        files = self.cluster.folder / "files"
        wait_until(lambda: len(list(files.glob(DIGESTS))) >= digests, f"{digests} digests")
        shutil.copytree(files, copy, ignore=shutil.ignore_patterns("*.part"))
        return sorted(copy.glob(DIGESTS))


@pytest.fixture(scope="module")
def world(tidegate):
    with contextlib.ExitStack() as stack, dev_cluster(tidegate, start=False) as cluster:
        yield World(cluster, stack)


@pytest.fixture(scope="module")
def cluster(world):
    return world.cluster


def test_forwarded_request_is_found_by_each_attribute_at_any_node(cluster, world):
    created = event_id(cluster.client("iam", "n5", keys=world.ada).create_user(UserName="carl"))
    for node in ("n1", "n4", "n5"):
        trail = cluster.client("cloudtrail", node, region="us-east-1")
        (record,) = wait_until(lambda: lookup(trail, ResourceName="carl"), "the record")
        assert (
            record["eventID"],
            record["sourceIPAddress"],
            record["tlsDetails"]["tlsVersion"],
        ) == (created, "127.0.0.1", "TLSv1.3")
    attributes = {
        "EventId": created,
        "EventName": "CreateUser",
        "ReadOnly": "false",
        "Username": "ada",
        "ResourceName": "carl",
    }
    attributes |= {
        "ResourceType": "AWS::IAM::User",
        "EventSource": "iam.amazonaws.com",
        "AccessKeyId": world.ada[0],
    }
    for key, value in attributes.items():
        assert record in lookup(trail, **{key: value}) and not lookup(
            trail, **{key: value + "x"}
        ), key
    assert lookup(trail, **attributes) == [record]
    args = "cloudtrail lookup-events --region us-east-1 --page-size 1 --lookup-attributes"
    args += " AttributeKey=EventName,AttributeValue=CreateUser"
    events = json.loads(aws_cli(cluster.environment(world.ada), *args.split()))["Events"]
    assert [event["Resources"][0]["ResourceName"] for event in events] == [
        "carl",
        "sleeper",
        "bob",
        "ada",
    ]
    assert "AdministratorAccess" in cluster.tidegate("--at", "n1", "audit", "show", created).stdout


def test_each_event_is_found_in_one_region(cluster, world):
    def identify(node: str, region=None) -> dict:
        return cluster.client("sts", node, region=region).get_caller_identity()

    organizations = cluster.client("organizations", "n5")
    with pytest.raises(organizations.exceptions.AWSOrganizationsNotInUseException) as raised:
        organizations.describe_organization()
    expected = {
        event_id(cluster.client("iam", "n5").list_users()): "us-east-1",
        event_id(raised.value.response): "us-east-1",
        event_id(identify("n1")): HOME_REGION,
        event_id(identify("n5")): "ap-southeast-2",
        event_id(identify("n1", "us-east-1")): "us-east-1",
    }
    for one, region in expected.items():
        wait_until(lambda: lookup_records(cluster, EventId=one), "the record")
        assert [r["awsRegion"] for r in lookup_records(cluster, EventId=one)] == [region]
        assert lookup(cluster.client("cloudtrail", region=region), EventId=one)
    # The lookups above are recorded too, and can outnumber the default limit.
    records = world.search("--at", "n1", "--limit", "10000")
    assert expected.keys() <= {record["eventID"] for record in records}


def test_invalid_lookups_are_rejected(cluster, world):
    trail = cluster.client("cloudtrail", region="us-east-1")
    token = wait_until(lambda: trail.lookup_events(MaxResults=1).get("NextToken"), "a second page")
    for other in (world.tenant.client("cloudtrail", region="us-east-1"), world.trail):
        assert_error("InvalidNextTokenException", 400, other.lookup_events, NextToken=token)
    assert_error("InvalidMaxResultsException", 400, trail.lookup_events, MaxResults=51)
    assert_error("InvalidTimeRangeException", 400, trail.lookup_events, StartTime=9, EndTime=1)
    assert_error(
        "InvalidLookupAttributesException",
        400,
        trail.lookup_events,
        LookupAttributes=[{"AttributeKey": "X", "AttributeValue": "y"}],
    )


@pytest.fixture(scope="module")
def denied_requests(cluster, world):
    """Calls the CloudTrail API as the operator, and as bob, who is denied 22 times."""
    unprivileged = cluster.client("cloudtrail", keys=world.bob)
    wait_until(lambda: len(world.trail.describe_trails()["trailList"]) == 2, "both trails")
    name, trail = {"Name": "files"}, {"TrailName": "files"}
    for call, parameters in {
        "stop_logging": name,
        "delete_trail": name,
        "update_trail": name,
        "put_event_selectors": trail,
    }.items():
        assert_error(
            "OperationNotPermittedException", 400, getattr(world.trail, call), **parameters
        )
        assert_error("AccessDeniedException", 400, getattr(unprivileged, call), **parameters)
    tags = {"ResourceIdList": [world.trail.get_trail(**name)["Trail"]["TrailARN"]]}
    reads = {
        "lookup_events": {},
        "describe_trails": {},
        "list_public_keys": {},
        "get_trail_status": name,
        "get_event_selectors": trail,
        "list_tags": tags,
    }
    for call, parameters in [*reads.items()] * 3:
        getattr(world.trail, call)(**parameters)
        assert_error("AccessDeniedException", 400, getattr(unprivileged, call), **parameters)


def test_trail_cannot_be_stopped_and_reading_needs_permission(cluster, world, denied_requests):
    wait_until(
        lambda: len(world.search("--principal", "bob", "--since", "2d", "--denied")) == 22,
        "the denials",
    )
    wait_until(
        lambda: len(world.search("--error", "OperationNotPermittedException")) == 4, "the attempts"
    )
    assert (
        "only a cluster operator"
        in cluster.tidegate(
            "--profile", world.tenant.profile_path, "audit", "search", "--account", ACCOUNT, code=1
        ).stderr
    )


def test_cross_account_record_reveals_only_ids(cluster, world):
    trust = {
        "Statement": {"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": {"AWS": ACCOUNT}}
    }
    role = world.tenant.client("iam", path="/read-your-writes").create_role(
        RoleName="guest", AssumeRolePolicyDocument=json.dumps(trust)
    )
    created = cluster.client("sts", keys=world.ada).assume_role(
        RoleArn=role["Role"]["Arn"], RoleSessionName="visit"
    )
    theirs = world.tenant.client("cloudtrail")
    (copy,) = wait_until(lambda: lookup(theirs, EventName="AssumeRole"), "their copy")
    (own,) = wait_until(
        lambda: lookup(world.trail, EventId=event_id(created)), "the caller's record"
    )
    assert (
        copy["sharedEventID"] == own["sharedEventID"]
        and copy["eventID"] != own["eventID"]
        and "additionalEventData" not in copy
    )
    assert copy["userIdentity"] == {
        "type": "AWSAccount",
        "principalId": own["userIdentity"]["principalId"],
        "accountId": ACCOUNT,
    }
    session = created["Credentials"]
    cluster.client(
        "sts",
        keys=(session["AccessKeyId"], session["SecretAccessKey"]),
        token=session["SessionToken"],
    ).get_caller_identity()
    wait_until(
        lambda: world.search(
            "--account", world.tenant_id, "--session", "visit", "--source", "127.0.0.1"
        ),
        "the session's call",
    )
    wait_until(
        lambda: any(
            r["userIdentity"]["accountId"] == ACCOUNT
            for r in lookup(theirs, EventName="LookupEvents")
        ),
        "the operator's search",
    )


def test_selected_decisions_are_data_events(cluster, world):
    args = [
        cluster.program,
        "--profile",
        cluster.data / "profile.toml",
        "--at",
        "n4",
        "audit",
        "follow",
        "--decisions",
    ]
    with subprocess.Popen(
        args, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True
    ) as follower:
        guard = threading.Timer(120, follower.kill)
        guard.daemon = True
        guard.start()
        follower.stderr.readline()
        for user, bucket, code in (("ada", "cards", 0), ("bob", "cats", 2), ("bob", "cards", 2)):
            request = [
                "--principal",
                f"arn:aws:iam::{ACCOUNT}:user/{user}",
                "s3:GetObject",
                f"arn:aws:s3:::{bucket}/1",
            ]
            cluster.tidegate("--at", "n1", "authorize", *request, code=code)
        assert "cards/1 user/bob" in follower.stdout.readline()
        guard.cancel()
        follower.kill()
    (record,) = world.search("--at", "n1", "--decisions")
    assert record["eventCategory"] == "Data" and not lookup(world.trail, EventName="Authorize")


def test_partitioned_region_reports_gaps_and_catches_up(cluster, world, request):
    request.addfinalizer(lambda: cluster.tidegate("cluster", "clear-links"))
    far = cluster.endpoint("n5")["region"]
    for region in (HOME_REGION, "us-east-1"):
        cluster.tidegate("cluster", "set-link", region, far, "--partitioned")
        cluster.tidegate("cluster", "set-link", far, region, "--partitioned")
    created = [event_id(world.iam.create_group(GroupName="late"))]
    wait_until(
        lambda: "events from n1" in cluster.tidegate("--at", "n5", "audit", "search").stderr,
        "the warning",
    )
    created.append(event_id(cluster.client("sts", "n5", keys=world.ada).get_session_token()))
    isolated = cluster.client("cloudtrail", "n5")
    wait_until(lambda: lookup(isolated, EventId=created[1]), "its own record")
    assert (
        not lookup_records(cluster, "n5", EventId=created[0])
        and "n1" in isolated.lookup_events()["ResponseMetadata"]["HTTPHeaders"]["x-tidegate-gaps"]
    )
    cluster.tidegate("cluster", "clear-links")
    wait_until(
        lambda: all(
            lookup_records(cluster, node, EventId=one) for node in ("n5", "n1") for one in created
        ),
        "both records in both regions",
    )


def test_account_sinks_are_limited_to_own_records_and_allowed_hosts(cluster, world):
    def run(*args, code=0):
        return cluster.tidegate("--profile", world.tenant.profile_path, "sink", *args, code=code)

    assert "does not allow" in run("create", "out", "webhook", "https://localhost/", code=1).stderr
    assert "s3 or webhook" in run("create", "out", "folder", "/etc", code=1).stderr
    for name, url in {
        "own": f"{world.webhook_url}/own",
        "moved": f"{world.webhook_url}/moved",
        "cloud": "https://169.254.169.254/",
    }.items():
        run("create", name, "webhook", url, "--secret-file", world.secret)
    world.s3.create_bucket(Bucket="shop")
    run(
        "create",
        "kept",
        "s3",
        f"{world.s3_url}/shop",
        "--access-key-id",
        "a",
        "--secret-file",
        world.secret,
    )
    wait_until(
        lambda: all(
            reason in run("list", "-o", "json").stdout
            for reason in ("returned 307", "does not resolve to a permitted address")
        ),
        "both fail",
    )
    assert {
        r["recipientAccountId"] for r in wait_until(lambda: world.received["/own"], "records")
    } == {world.tenant_id} and not world.received["/elsewhere"]
    assert all(
        world.tenant_id in found["Key"]
        for found in wait_until(
            lambda: world.s3.list_objects(Bucket="shop").get("Contents"), "files"
        )
    )
    for name in ("own", "moved", "cloud", "kept"):
        run("delete", name)


@pytest.fixture(scope="module")
def sink_outage(cluster, world):
    """Makes a webhook fail until that is reported, then repairs it while the cluster is down."""
    world.failing.add("/all")
    world.iam.create_group(GroupName="during-outage")
    wait_until(
        lambda: any(
            "sink hook is failing" in r["additionalEventData"]["message"]
            for r in world.received["/alarms"]
        ),
        "the alarm",
    )
    metrics = tomllib.loads((cluster.data / "n1.toml").read_text())["listen"]["metrics"]
    assert (
        b'tidegate_audit_sink_failing{sink="hook"} 1'
        in urllib.request.urlopen(f"http://{metrics}/metrics").read()
    )
    cluster.stop()
    world.failing.clear()
    cluster.start()


def test_sinks_resume_at_their_cursor_after_an_outage_and_a_restart(cluster, world, sink_outage):
    def ids(records):
        return [record["eventID"] for record in records]

    wait_until(lambda: lookup_records(world.cluster, ResourceName="during-outage"), "the change")
    everything = set(ids(lookup_records(world.cluster)))
    wait_until(
        lambda: all(
            everything <= set(ids(r))
            for r in (
                world.received["/all"],
                world.received["syslog"],
                delivered_records(cluster.folder / "files"),
            )
        ),
        "all sinks",
    )
    numbers = collections.defaultdict(list)
    for data in filter(
        None, (record.get("additionalEventData") for record in world.received["/all"])
    ):
        numbers[data["node"]].append(data["sequence"])
    assert all(sequence == sorted(set(sequence)) for sequence in numbers.values()), numbers


def test_authentication_failures_are_aggregated(world):
    def counts():
        records = lookup_records(
            world.cluster, EventName="AuthenticationFailed", AccessKeyId=world.ada[0]
        )
        return [int(record["additionalEventData"]["count"]) for record in records]

    wait_until(lambda: sum(counts()) >= 30, "all failures are recorded", timeout=180)
    assert sum(counts()) == 30 and len(counts()) <= 2
    # Only the client receives the canonical request, which names the signed headers.
    records = lookup_records(
        world.cluster, EventName="AuthenticationFailed", AccessKeyId=world.ada[0]
    )
    assert records and "x-amz-date" not in json.dumps(records)


def test_aws_cli_and_verify_accept_the_bucket(cluster, world):
    env = cluster.environment(world.ada, AWS_ENDPOINT_URL_S3=world.s3_url)
    check_validate_logs(
        env, world.s3, "audit", f"arn:aws:cloudtrail:{HOME_REGION}:{ACCOUNT}:trail/bucket"
    )
    env["AWS_ENDPOINT_URL"] = world.s3_url
    verify = ("audit", "verify", "s3://audit/prod", "--sink", "bucket")
    wait_until(
        lambda: "countersigned by n4, n5" in cluster.tidegate(*verify, env=env).stdout,
        "the countersignatures",
    )


def test_verify_detects_truncation_and_rewritten_history(cluster, world):
    files, copy = cluster.folder / "files", cluster.folder / "copy"

    def verify(location, code):
        return cluster.tidegate("audit", "verify", location, "--sink", "files", code=code).stdout

    digests = world.copy_files(copy, digests=4)
    for last in digests[-2:]:
        last.unlink()
    # Empty a log file and update its hash. This is detected even with a stolen signing key.
    first, empty = json.loads(gzip.decompress(digests[0].read_bytes())), b'{"Records":[]}'
    log = copy / first["logFiles"][0]["s3Object"]
    log.write_bytes(gzip.compress(empty))
    first["logFiles"][0]["hashValue"] = hashlib.sha256(empty).hexdigest()
    digests[0].write_bytes(gzip.compress(json.dumps(first).encode()))
    injected = log.with_name("a_b_c_00000000T0000Z_injected.json.gz")
    injected.write_bytes(gzip.compress(empty))
    assert verify(files, 0).startswith("valid")
    output = verify(copy, 5)
    for finding, file in (
        ("MISSING ", digests[-2]),
        ("CHANGED ", digests[0]),
        ("UNLISTED", injected),
    ):
        assert f"{finding} {file.relative_to(copy)}" in output, output


def test_verify_works_offline_with_saved_public_keys(cluster, world):
    keys, copy = cluster.folder / "keys.json", cluster.folder / "saved"
    env = cluster.environment(world.ada, AWS_ENDPOINT_URL_S3=world.s3_url)
    keys.write_text(aws_cli(env, "cloudtrail", "list-public-keys", "--output", "json"))
    env |= {"TIDEGATE_PROFILE": "none.toml", "AWS_ENDPOINT_URL": world.s3_url}

    def verify(code: int, location=copy, keys=keys, account: str = ACCOUNT) -> str:
        output = cluster.tidegate(
            "audit",
            "verify",
            location,
            "--public-keys",
            keys,
            "--account",
            account,
            code=code,
            env=env,
        )
        return output.stdout + output.stderr

    digests = world.copy_files(copy, digests=7)
    assert verify(0, "s3://audit/prod").startswith("valid")

    def signature(digest):
        return digest.with_name(digest.name + ".signature")

    # The copy may be missing files from the most recent delivery.
    digests.pop().unlink()
    # A digest without a signature file is still covered by the next digest.
    signature(digests[1]).unlink()
    output = verify(0)
    assert (
        output.startswith(f"valid: verified {len(digests)} digests")
        and output.count("a digest chain covers") == 1
    ), output
    assert "requires --account" in verify(64, account="")
    wrong = cluster.folder / "wrong.json"
    wrong.write_text('{"PublicKeyList": [{"Value": "AAAA"}]}')
    assert "no digest is signed by any of the given keys" in verify(5, keys=wrong)
    assert "no keys in" in verify(64, keys=signature(digests[0]))
    assert "no digests found" in verify(1, account="77")
    log = copy / json.loads(gzip.decompress(digests[0].read_bytes()))["logFiles"][0]["s3Object"]
    replayed = digests[-1].with_name(digests[-1].name.replace("Z.json", "9Z.json"))
    shutil.copy(digests[-2], replayed)
    shutil.copy(signature(digests[-2]), signature(replayed))
    for file in (log, digests[1], digests[-1]):
        file.write_bytes(gzip.compress(gzip.decompress(file.read_bytes()) + b" "))
    digests[3].unlink()
    # A FIFO, symlink loops and odd names must neither block the command nor go unreported.
    os.mkfifo(signature(digests[1]))
    for name in ("loop", "another", "a\nvalid: yes"):
        log.with_name(name).symlink_to(".")
    log.with_name(os.fsdecode(b"x\xff.json.gz")).touch()
    output = verify(5)
    findings = {
        log: "CHANGED ",
        digests[1]: "CHANGED ",
        digests[3]: "MISSING ",
        digests[-1]: "UNSIGNED",
        replayed: "UNSIGNED",
    }
    findings |= {
        log.with_name(name): "UNLISTED" for name in ("loop", "a\\nvalid: yes", "x\ufffd.json.gz")
    }
    for file, finding in findings.items():
        assert f"{finding} {file.relative_to(copy)}" in output, output
    assert output.count("a digest chain covers") == 3 and "\nvalid" not in output, output


def test_verify_reports_injected_files_with_implausible_dates(cluster):
    vector = json.loads((REPOSITORY / "crates/protocols/audit/testdata/digests.json").read_text())
    location, keys = cluster.folder / "vector", cluster.folder / "vector.json"
    keys.write_text(
        json.dumps({"PublicKeyList": [{"Value": vector["public_key_pkcs1_der_base64"]}]})
    )

    def put(key: str, text: str) -> None:
        (location / key).parent.mkdir(parents=True, exist_ok=True)
        (location / key).write_bytes(
            gzip.compress(text.encode()) if key.endswith(".gz") else text.encode()
        )

    def inject(minute: str) -> str:
        day = f"{minute[:4]}/{minute[4:6]}/{minute[6:8]}"
        name = f"123456789012_CloudTrail_{HOME_REGION}_{minute}Z_x.json.gz"
        put(key := f"AWSLogs/123456789012/CloudTrail/{HOME_REGION}/{day}/{name}", "{}")
        return key

    for case in vector["digests"]:
        put(case["log_key"], case["log_uncompressed"])
        put(case["digest_key"], case["digest_uncompressed"])
        put(case["digest_key"] + ".signature", case["x-amz-meta-signature"])

    def verify(code):
        return cluster.tidegate(
            "audit",
            "verify",
            location,
            "--account",
            "123456789012",
            "--public-keys",
            keys,
            code=code,
        ).stdout

    # The last digest ends at noon, so the next one may still be due.
    inject("20261218T1210")
    assert "1 files are outside" in verify(0)
    injected = [inject("20261218T1700"), inject("19690101T0000")]
    output = verify(5)
    assert all(f"UNLISTED {key}" in output for key in injected), output


# Keep this test last: it advances the clock by 91 days.
def test_every_alarm_rule_fires(cluster, world, denied_requests, sink_outage):
    cluster.tidegate("quarantine", "add", f"arn:aws:iam::{ACCOUNT}:user/bob", "--reason", "curious")
    cluster.tidegate("cluster", "set-clock", "--advance", "91days", "--wait")
    for keys in (world.ada, world.sleeper):
        cluster.client("sts", keys=keys).get_caller_identity()
    for rule in (
        "RootUsed",
        "SinkFailed",
        "AdministratorChanged",
        "ManyAccessDenials",
        "CredentialSpraying",
        "Quarantine",
        "DormantKeyUsed",
    ):
        wait_until(lambda: world.alarms(rule), rule)
        assert rule in cluster.log.read_text()
    assert len(world.alarms("AdministratorChanged")) == 1 and not world.alarms("RecordsLost")
    assert all("sleeper" in message for message in world.alarms("DormantKeyUsed")), (
        "ada's address is not new"
    )
