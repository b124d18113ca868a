"""Searches the audit trail, sends it to all four kinds of sink, and tampers with its files.

Usage: audit_trail.py PROGRAM. It starts a development cluster of its own.
"""

import collections
import gzip
import hashlib
import http.server
import json
import logging
import os
import pathlib
import shutil
import socketserver
import ssl
import subprocess
import sys
import threading
import time
import tomllib
import urllib.request

import boto3
from audit_stage import FAST, HOME, Stage, aws, delivered, free_port, sink, staged, until, validates
from aws_clients import Cluster, refused
from moto.server import ThreadedMotoServer

ADMINISTRATOR = "arn:aws:iam::aws:policy/AdministratorAccess"
OPERATOR = "000000000001"
# The records that each sink has got, by its path, and the paths that fail.
got, down = collections.defaultdict(list), set()


class Webhook(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        records = json.loads(self.rfile.read(int(self.headers["Content-Length"])))["Records"]
        status = 503 if self.path in down else 307 if self.path == "/moved" else 200
        if status == 200 and self.headers["Authorization"] == "Bearer sesame":
            got[self.path] += records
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
            got["syslog"].append(json.loads(line.split(b" ", 7)[7]))


def listening(stage: Stage, handler) -> str:
    """Serves over TLS with the certificate of a node, and returns the address."""
    server, tls = socketserver.ThreadingTCPServer(("127.0.0.1", 0), handler), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(stage.data / "n1/node.pem", stage.data / "n1/node.key")
    server.socket, server.daemon_threads = tls.wrap_socket(server.socket, server_side=True), True
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return f"127.0.0.1:{server.server_address[1]}"


def lookup(client, **attributes: str) -> list[dict]:
    named = [{"AttributeKey": key, "AttributeValue": value} for key, value in attributes.items()]
    pages = client.get_paginator("lookup_events").paginate(LookupAttributes=named)
    return [json.loads(event["CloudTrailEvent"]) for page in pages for event in page["Events"]]


def event_id(answer: dict) -> str:
    return answer["ResponseMetadata"]["HTTPHeaders"]["x-tidegate-event-id"]


class Story:
    """The operator, with the administrator ada and the intern bob, and one tenant."""

    def __init__(self, stage: Stage):
        self.stage, self.client = stage, stage.cluster.client
        self.iam, self.trail = self.client("iam", path="/read-your-writes"), self.client("cloudtrail")
        self.secret = stage.folder / "secret"
        self.secret.write_text("sesame\n")
        self.hook, port = f"https://{listening(stage, Webhook)}", free_port()
        logging.getLogger("werkzeug").disabled = True
        ThreadedMotoServer("127.0.0.1", port, verbose=False).start()
        self.store = f"http://127.0.0.1:{port}"
        self.s3 = boto3.client("s3", "us-east-1", endpoint_url=self.store, aws_access_key_id="a", aws_secret_access_key="b")
        self.s3.create_bucket(Bucket="audit")
        stage.start(
            f'{FAST}account_hosts = ["127.0.0.1", "169.254.*"]\nprivate_hosts = true\nca = "{stage.data}/ca.pem"\n'
            + 'decisions = [{ resource = "arn:aws:s3:::cards/*", effect = "deny" }]\n'
            + sink("files", "folder", stage.folder / "files")
            + sink("bucket", "s3", f"{self.store}/audit/prod", 2, access_key_id="a", secret_file=self.secret)
            + sink("siem", "syslog", listening(stage, Syslog), 4)
            + sink("hook", "webhook", f"{self.hook}/all", secret_file=self.secret)
            + sink("pager", "webhook", f"{self.hook}/alarms", secret_file=self.secret, alarms_only=True)
        )
        self.ada, self.bob, self.sleeper = map(self.user, ("ada", "bob", "sleeper"))
        self.iam.attach_user_policy(UserName="ada", PolicyArn=ADMINISTRATOR)
        self.profile = stage.folder / "tenant.toml"
        stage.tidegate("account", "create", "shop", "shop@example.com", "--save-profile", self.profile, "--wait")
        stage.tidegate("group", "create", "everywhere", "--wait")
        self.tenant = Cluster(self.profile)
        self.shop = self.tenant.client("sts").get_caller_identity()["Account"]

    def user(self, name: str) -> tuple[str, str]:
        self.iam.create_user(UserName=name)
        key = self.iam.create_access_key(UserName=name)["AccessKey"]
        return key["AccessKeyId"], key["SecretAccessKey"]

    def search(self, *words: str) -> list[dict]:
        return json.loads(self.stage.tidegate("audit", "search", "-o", "json", *words).stdout)["Records"]

    def strangers_knock(self) -> None:
        wrong = self.client("sts", keys=(self.ada[0], "wrong"))
        for _ in range(30):
            refused("SignatureDoesNotMatch", 403, wrong.get_caller_identity)
        for number in range(12):
            refused("InvalidClientTokenId", 403, self.client("sts", keys=(f"AKIA{number:016}", "x")).get_caller_identity)

    def a_carried_call_is_found_by_each_attribute_at_any_node(self) -> None:
        made = event_id(self.client("iam", "n5", keys=self.ada).create_user(UserName="carl"))
        for node in ("n1", "n4", "n5"):
            trail = self.client("cloudtrail", node)
            (record,) = until("the record", lambda: lookup(trail, ResourceName="carl"))
            assert (record["eventID"], record["sourceIPAddress"], record["tlsDetails"]["tlsVersion"]) == (made, "127.0.0.1", "TLSv1.3")
        attributes = {"EventId": made, "EventName": "CreateUser", "ReadOnly": "false", "Username": "ada", "ResourceName": "carl"}
        attributes |= {"ResourceType": "AWS::IAM::User", "EventSource": "iam.amazonaws.com", "AccessKeyId": self.ada[0]}
        for key, value in attributes.items():
            assert record in lookup(trail, **{key: value}) and not lookup(trail, **{key: value + "x"}), key
        assert lookup(trail, **attributes) == [record]
        words = "cloudtrail lookup-events --page-size 1 --lookup-attributes AttributeKey=EventName,AttributeValue=CreateUser"
        events = json.loads(aws(self.stage.environment(self.ada), *words.split()))["Events"]
        assert [event["Resources"][0]["ResourceName"] for event in events] == ["carl", "sleeper", "bob", "ada"]
        assert "AdministratorAccess" in self.stage.tidegate("--at", "n1", "audit", "show", made).stdout
        token = trail.lookup_events(MaxResults=1)["NextToken"]
        refused("InvalidNextTokenException", 400, self.tenant.client("cloudtrail").lookup_events, NextToken=token)
        refused("InvalidMaxResultsException", 400, trail.lookup_events, MaxResults=51)
        refused("InvalidTimeRangeException", 400, trail.lookup_events, StartTime=9, EndTime=1)
        refused("InvalidLookupAttributesException", 400, trail.lookup_events, LookupAttributes=[{"AttributeKey": "X", "AttributeValue": "y"}])

    def nobody_stops_the_trail_and_readers_need_the_right(self) -> None:
        intern = self.client("cloudtrail", keys=self.bob)
        until("both trails", lambda: len(self.trail.describe_trails()["trailList"]) == 2)
        name, trail = {"Name": "files"}, {"TrailName": "files"}
        for call, given in {"stop_logging": name, "delete_trail": name, "update_trail": name, "put_event_selectors": trail}.items():
            refused("OperationNotPermittedException", 400, getattr(self.trail, call), **given)
            refused("AccessDeniedException", 400, getattr(intern, call), **given)
        tags = {"ResourceIdList": [self.trail.get_trail(**name)["Trail"]["TrailARN"]]}
        reads = {"lookup_events": {}, "describe_trails": {}, "list_public_keys": {}, "get_trail_status": name, "get_event_selectors": trail, "list_tags": tags}
        for call, given in [*reads.items()] * 3:
            getattr(self.trail, call)(**given)
            refused("AccessDeniedException", 400, getattr(intern, call), **given)
        until("the refusals", lambda: len(self.search("--who", "bob", "--since", "2d", "--denied")) == 22)
        until("the tries", lambda: len(self.search("--error", "OperationNotPermittedException")) == 4)
        assert "only a cluster operator" in self.stage.tidegate("--profile", self.profile, "audit", "search", "--account", OPERATOR, code=1).stderr

    def the_other_account_learns_only_ids(self) -> None:
        trust = {"Statement": {"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": {"AWS": OPERATOR}}}
        role = self.tenant.client("iam", path="/read-your-writes").create_role(RoleName="guest", AssumeRolePolicyDocument=json.dumps(trust))
        made = self.client("sts", keys=self.ada).assume_role(RoleArn=role["Role"]["Arn"], RoleSessionName="visit")
        theirs = self.tenant.client("cloudtrail")
        (copy,) = until("their copy", lambda: lookup(theirs, EventName="AssumeRole"))
        (own,) = lookup(self.trail, EventId=event_id(made))
        assert copy["sharedEventID"] == own["sharedEventID"] and copy["eventID"] != own["eventID"] and "additionalEventData" not in copy
        assert copy["userIdentity"] == {"type": "AWSAccount", "principalId": own["userIdentity"]["principalId"], "accountId": OPERATOR}
        session = made["Credentials"]
        self.client("sts", keys=(session["AccessKeyId"], session["SecretAccessKey"]), token=session["SessionToken"]).get_caller_identity()
        until("the session's call", lambda: self.search("--account", self.shop, "--session", "visit", "--source", "127.0.0.1"))
        until("the operator's look", lambda: any(r["userIdentity"]["accountId"] == OPERATOR for r in lookup(theirs, EventName="LookupEvents")))

    def chosen_decisions_are_data_events(self) -> None:
        words = [self.stage.program, "--profile", self.stage.data / "profile.toml", "--at", "n4", "audit", "follow", "--decisions"]
        with subprocess.Popen(words, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as follower:
            guard = threading.Timer(60, follower.kill)
            guard.start()
            follower.stderr.readline()
            for user, bucket, code in (("ada", "cards", 0), ("bob", "cats", 2), ("bob", "cards", 2)):
                question = ["--principal", f"arn:aws:iam::{OPERATOR}:user/{user}", "s3:GetObject", f"arn:aws:s3:::{bucket}/1"]
                self.stage.tidegate("--at", "n1", "authorize", *question, code=code)
            assert "cards/1 user/bob" in follower.stdout.readline()
            guard.cancel()
            follower.kill()
        (record,) = self.search("--at", "n1", "--decisions")
        assert record["eventCategory"] == "Data" and not lookup(self.trail, EventName="Authorize")

    def a_region_that_is_cut_off_says_so_and_catches_up(self) -> None:
        far = self.stage.cluster.endpoint("n5")["region"]
        for region in (HOME, "us-east-1"):
            self.stage.tidegate("cluster", "set-link", region, far, "--partitioned")
            self.stage.tidegate("cluster", "set-link", far, region, "--partitioned")
        made = [event_id(self.iam.create_group(GroupName="late"))]
        until("the warning", lambda: "events of n1" in self.stage.tidegate("--at", "n5", "audit", "search").stderr)
        made.append(event_id(self.client("sts", "n5", keys=self.ada).get_session_token()))
        alone = self.client("cloudtrail", "n5")
        until("its own record", lambda: lookup(alone, EventId=made[1]))
        assert not lookup(alone, EventId=made[0]) and "n1" in alone.lookup_events()["ResponseMetadata"]["HTTPHeaders"]["x-tidegate-gaps"]
        self.stage.tidegate("cluster", "clear-links")
        until("both records in both regions", lambda: all(lookup(trail, EventId=one) for trail in (alone, self.trail) for one in made))

    def an_account_sends_its_own_records_to_allowed_places(self) -> None:
        run = lambda *words, code=0: self.stage.tidegate("--profile", self.profile, "sink", *words, code=code)
        assert "does not allow" in run("create", "out", "webhook", "https://localhost/", code=1).stderr
        assert "s3 or webhook" in run("create", "out", "folder", "/etc", code=1).stderr
        for name, url in {"own": f"{self.hook}/own", "moved": f"{self.hook}/moved", "cloud": "https://169.254.169.254/"}.items():
            run("create", name, "webhook", url, "--secret-file", self.secret)
        self.s3.create_bucket(Bucket="shop")
        run("create", "kept", "s3", f"{self.store}/shop", "--access-key-id", "a", "--secret-file", self.secret)
        until("both fail", lambda: all(why in run("list", "-o", "json").stdout for why in ("answered 307", "may be dialled")))
        assert {r["recipientAccountId"] for r in until("records", lambda: got["/own"])} == {self.shop} and not got["/elsewhere"]
        assert all(self.shop in found["Key"] for found in until("files", lambda: self.s3.list_objects(Bucket="shop").get("Contents")))
        for name in ("own", "moved", "cloud", "kept"):
            run("delete", name)

    def a_sink_goes_on_at_its_cursor_after_an_outage_and_a_restart(self) -> None:
        down.add("/all")
        self.iam.create_group(GroupName="meanwhile")
        until("the alarm", lambda: any("sink hook fails" in r["additionalEventData"]["message"] for r in got["/alarms"]))
        metrics = tomllib.loads((self.stage.data / "n1.toml").read_text())["listen"]["metrics"]
        assert b'tidegate_audit_sink_failing{sink="hook"} 1' in urllib.request.urlopen(f"http://{metrics}/metrics").read()
        self.stage.stop()
        down.clear()
        self.stage.start()
        ids = lambda records: [record["eventID"] for record in records]
        until("the change", lambda: lookup(self.trail, ResourceName="meanwhile"))
        everything = set(ids(lookup(self.trail)))
        until("all sinks", lambda: all(everything <= set(ids(r)) for r in (got["/all"], got["syslog"], delivered(self.stage.folder / "files"))))
        numbers = collections.defaultdict(list)
        for data in filter(None, (record.get("additionalEventData") for record in got["/all"])):
            numbers[data["node"]].append(data["sequence"])
        assert all(sequence == sorted(set(sequence)) for sequence in numbers.values()), numbers

    def strangers_were_counted(self) -> None:
        counts = [int(r["additionalEventData"]["count"]) for r in lookup(self.trail, EventName="AuthenticationFailed", AccessKeyId=self.ada[0])]
        assert sum(counts) == 30 and len(counts) <= 2, counts

    def the_aws_cli_validates_the_bucket(self) -> None:
        env = self.stage.environment(self.ada, AWS_ENDPOINT_URL_S3=self.store)
        validates(env, self.s3, "audit", f"arn:aws:cloudtrail:{HOME}:{OPERATOR}:trail/bucket")
        said = self.stage.tidegate("audit", "verify", "s3://audit/prod", "--sink", "bucket", env=env | {"AWS_ENDPOINT_URL": self.store})
        assert "countersigned by n4, n5" in said.stdout, said

    def verify_finds_a_missing_end_and_a_rewritten_history(self) -> None:
        files, copy = self.stage.folder / "files", self.stage.folder / "copy"
        verify = lambda place, code: self.stage.tidegate("audit", "verify", place, "--sink", "files", code=code).stdout
        shutil.copytree(files, copy, ignore=shutil.ignore_patterns("*.part"))
        digests = sorted(copy.glob(f"AWSLogs/{OPERATOR}/CloudTrail-Digest/**/*.gz"))
        for last in digests[-2:]:
            last.unlink()
        # A thief of the key empties a log file and mends its hash. No signature would help him here.
        first, empty = json.loads(gzip.decompress(digests[0].read_bytes())), b'{"Records":[]}'
        log = copy / first["logFiles"][0]["s3Object"]
        log.write_bytes(gzip.compress(empty))
        first["logFiles"][0]["hashValue"] = hashlib.sha256(empty).hexdigest()
        digests[0].write_bytes(gzip.compress(json.dumps(first).encode()))
        planted = log.with_name("a_b_c_00000000T0000Z_planted.json.gz")
        planted.write_bytes(gzip.compress(empty))
        assert verify(files, 0).startswith("valid")
        said = verify(copy, 5)
        for finding, file in (("MISSING ", digests[-2]), ("CHANGED ", digests[0]), ("UNLISTED", planted)):
            assert f"{finding} {file.relative_to(copy)}" in said, said

    def saved_keys_verify_the_files_without_a_node(self) -> None:
        keys, copy = self.stage.folder / "keys.json", self.stage.folder / "saved"
        env = self.stage.environment(self.ada, AWS_ENDPOINT_URL_S3=self.store)
        keys.write_text(aws(env, "cloudtrail", "list-public-keys", "--output", "json"))
        env |= {"TIDEGATE_PROFILE": "none.toml", "AWS_ENDPOINT_URL": self.store}

        def verify(code: int, place=copy, keys=keys, account: str = OPERATOR) -> str:
            said = self.stage.tidegate("audit", "verify", place, "--public-keys", keys, "--account", account, code=code, env=env)
            return said.stdout + said.stderr

        assert verify(0, "s3://audit/prod").startswith("valid")
        files, pattern = self.stage.folder / "files", f"AWSLogs/{OPERATOR}/CloudTrail-Digest/**/*.gz"
        until("seven digests", lambda: len(list(files.glob(pattern))) >= 7)
        shutil.copytree(files, copy, ignore=shutil.ignore_patterns("*.part"))
        digests = sorted(copy.glob(pattern))
        signature = lambda digest: digest.with_name(digest.name + ".signature")
        # The copy may have missed the files of the last round.
        digests.pop().unlink()
        # The next digest vouches for one that has lost its signature.
        signature(digests[1]).unlink()
        said = verify(0)
        assert said.startswith(f"valid: {len(digests)} digests") and said.count("a chain of digests covers") == 1, said
        assert "needs --account" in verify(64, account="")
        wrong = self.stage.folder / "wrong.json"
        wrong.write_text('{"PublicKeyList": [{"Value": "AAAA"}]}')
        assert "none of these keys" in verify(5, keys=wrong)
        assert "has no keys" in verify(64, keys=signature(digests[0]))
        assert "no digest" in verify(1, account="77")
        log = copy / json.loads(gzip.decompress(digests[0].read_bytes()))["logFiles"][0]["s3Object"]
        replayed = digests[-1].with_name(digests[-1].name.replace("Z.json", "9Z.json"))
        shutil.copy(digests[-2], replayed)
        shutil.copy(signature(digests[-2]), signature(replayed))
        for file in (log, digests[1], digests[-1]):
            file.write_bytes(gzip.compress(gzip.decompress(file.read_bytes()) + b" "))
        digests[3].unlink()
        # A pipe, loops of links and strange names neither hold it up nor hide.
        os.mkfifo(signature(digests[1]))
        for name in ("loop", "another", "a\nvalid: yes"):
            log.with_name(name).symlink_to(".")
        log.with_name(os.fsdecode(b"x\xff.json.gz")).touch()
        said = verify(5)
        findings = {log: "CHANGED ", digests[1]: "CHANGED ", digests[3]: "MISSING ", digests[-1]: "UNSIGNED", replayed: "UNSIGNED"}
        findings |= {log.with_name(name): "UNLISTED" for name in ("loop", "a\\nvalid: yes", "x\ufffd.json.gz")}
        for file, finding in findings.items():
            assert f"{finding} {file.relative_to(copy)}" in said, said
        assert said.count("a chain of digests covers") == 3 and "\nvalid" not in said, said

    def no_date_in_its_name_excuses_a_planted_file(self) -> None:
        vector = json.loads((pathlib.Path(__file__).parents[2] / "crates/audit/testdata/digests.json").read_text())
        place, keys = self.stage.folder / "vector", self.stage.folder / "vector.json"
        keys.write_text(json.dumps({"PublicKeyList": [{"Value": vector["public_key_pkcs1_der_base64"]}]}))

        def put(key: str, text: str) -> None:
            (place / key).parent.mkdir(parents=True, exist_ok=True)
            (place / key).write_bytes(gzip.compress(text.encode()) if key.endswith(".gz") else text.encode())

        def plant(minute: str) -> str:
            day = f"{minute[:4]}/{minute[4:6]}/{minute[6:8]}"
            put(key := f"AWSLogs/123456789012/CloudTrail/{HOME}/{day}/123456789012_CloudTrail_{HOME}_{minute}Z_x.json.gz", "{}")
            return key

        for case in vector["digests"]:
            put(case["log_key"], case["log_uncompressed"])
            put(case["digest_key"], case["digest_uncompressed"])
            put(case["digest_key"] + ".signature", case["x-amz-meta-signature"])
        verify = lambda code: self.stage.tidegate("audit", "verify", place, "--account", "123456789012", "--public-keys", keys, code=code).stdout
        # The last digest ends at noon, so the next one may still be due.
        plant("20261218T1210")
        assert "1 files lie outside" in verify(0)
        planted = [plant("20261218T1700"), plant("19690101T0000")]
        said = verify(5)
        assert all(f"UNLISTED {key}" in said for key in planted), said

    def each_rule_has_raised_its_alarm(self) -> None:
        self.stage.tidegate("quarantine", "add", f"arn:aws:iam::{OPERATOR}:user/bob", "--reason", "curious")
        self.stage.tidegate("cluster", "set-clock", "--advance", "91days", "--wait")
        for keys in (self.ada, self.sleeper):
            self.client("sts", keys=keys).get_caller_identity()
        alarms = lambda rule: {r["additionalEventData"]["message"] for r in got["/alarms"] if r["additionalEventData"]["rule"] == rule}
        for rule in ("RootUsed", "SinkFailed", "AdministratorChanged", "ManyRefusals", "ManyNamesTried", "Quarantine", "DormantKeyUsed"):
            until(rule, lambda: alarms(rule))
            assert rule in (self.stage.folder / "log").read_text()
        assert len(alarms("AdministratorChanged")) == 1 and not alarms("RecordsLost")
        assert all("sleeper" in message for message in alarms("DormantKeyUsed")), "ada comes from where she came before"


def main() -> None:
    with staged(sys.argv[1]) as stage:
        story = Story(stage)
        steps = list(vars(Story))
        for name in steps[steps.index("strangers_knock") : steps.index("each_rule_has_raised_its_alarm") + 1]:
            began = time.monotonic()
            getattr(story, name)()
            print(f"{name.replace('_', ' ')}: {time.monotonic() - began:.0f} s", flush=True)


if __name__ == "__main__":
    main()
