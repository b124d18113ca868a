"""Calls every operation at both doors, in its denied, failing and good form, and reads the log files.

Usage: audit_walk.py PROGRAM PROTO_FOLDER [NODE]. Each call must have exactly one record, with its
outcome. No secret of any request or answer may stand in a record, in the nodes' log or in their files.
"""

import collections
import concurrent.futures
import json
import pathlib
import re
import sys

import botocore
from audit_stage import FAST, delivered, sink, staged, until
from botocore.loaders import Loader
from entities import Pki
from federation import Issuer, Provider
from permissions_callers import Caller, Door, Key, document
from permissions_cases import CHAINS, parameters
from permissions_exceptions import BEARER
from permissions_world import PASSWORD, World

EXAMPLES = json.loads(pathlib.Path(__file__).with_name("audit_examples.json").read_text())
MODELS = pathlib.Path(__file__).parents[2] / "crates/query/data"
# Decisions are data events, and off by default.
DECISIONS = re.compile("DecisionService/.*Authorize")
SECRET = re.compile(r"password$|secret|seed$|private_key$|_code\d?$|assertion$|^(session|web_identity|trade_in)_token$|png$")
PLANTED = "PLANTED-\u2603-secret"


def secrets_in(value, name: str = ""):
    """The values of all secret members."""
    if isinstance(value, dict):
        for key, inner in value.items():
            yield from secrets_in(inner, botocore.xform_name(key))
    # No secret is shorter than a code. A count of secrets is, and gRPC's JSON gives it as a text.
    elif SECRET.search(name) and isinstance(value, (str, bytes)) and len(value) >= 6:
        text = value if isinstance(value, str) else value.decode("latin-1")
        # A code of six digits is in any long file by chance, so it counts only as a whole value.
        yield f'"{text}"' if len(text) == 6 else max(text.splitlines(), key=len)[-40:]


class Walk:
    """Makes calls, and remembers their outcomes and secrets."""

    def __init__(self, door: Door, root: Caller):
        self.door, self.root, self.calls, self.secrets = door, root, [], {"PLANTED-", root.key.secret}
        self.models = {name: Loader().load_service_model(name, "service-2") for name in ("iam", "sts")}
        self.account = root.do("sts GetCallerIdentity")["Account"]
        self.denied = self.user("Denied", {"Effect": "Deny", "Action": "*"})
        self.failing, self.good = (self.user(name, {"Action": ["*", "tidegate:*"]}) for name in ("Failing", "Good"))
        root.do("iam CreateLoginProfile", UserName="Good", Password=PASSWORD)

    def user(self, name: str, statement: dict) -> Caller:
        self.root.do("iam CreateUser", UserName=name)
        self.root.do("iam PutUserPolicy", UserName=name, PolicyName="Own", PolicyDocument=document(statement))
        made = self.root.call("iam CreateAccessKey", {"UserName": name})
        caller = self.door.caller(Key.of(made.body["AccessKey"]))
        caller.seen = made.token
        return caller

    def spoiled(self, operation: str, given: dict) -> dict:
        """The parameters with a wrong value in every text, and a planted one in every secret member."""
        if "/" in operation:
            fields = self.door.methods.methods[operation].input_type.fields
            texts = [f.name for f in fields if f.type == f.TYPE_STRING and f.default_value == ""]
            given = {botocore.xform_name(name): value for name, value in given.items()}
        else:
            model = self.models[operation[:3]]
            shape = model["shapes"].get(model["operations"][operation[4:]].get("input", {}).get("shape"), {})
            texts = [name for name, m in shape.get("members", {}).items() if model["shapes"][m["shape"]]["type"] == "string"]
        wrong = {name: PLANTED if SECRET.search(botocore.xform_name(name)) else "no such \u2603" for name in texts if name != "request_id"}
        return given | wrong if wrong else {}

    def call(self, caller: Caller, operation: str, given: dict) -> None:
        given = {name: value() if callable(value) else value for name, value in given.items()}
        answer = caller.call(operation, given)
        self.secrets.update([*secrets_in(given), *secrets_in(answer.body)])
        if operation.endswith("CreateJoinToken") and answer.ok:
            self.secrets.add(answer.body["token"][-40:])
        self.calls.append((caller, operation, answer))

    def walk(self, operation: str, given: dict) -> None:
        if operation not in BEARER:
            self.call(self.denied, operation, given)
        if spoiled := self.spoiled(operation, given):
            self.call(self.failing, operation, spoiled)
        self.call(self.good, operation, given)

    def expected(self) -> collections.Counter:
        """The records that the calls must have: by key, door, operation and outcome."""
        counts = collections.Counter()
        for caller, operation, answer in self.calls:
            if not DECISIONS.match(operation) and (answer.ok or operation not in BEARER):
                key = None if operation in BEARER else caller.key.id
                counts[key, "/" in operation, re.split("[ /]", operation)[1], outcome(answer.code)] += 1
        return counts

    def found(self, records: list[dict]) -> collections.Counter:
        keys = {None, self.denied.key.id, self.failing.key.id, self.good.key.id}
        return collections.Counter(
            (r["userIdentity"].get("accessKeyId"), "Boto" not in r.get("userAgent", ""), r["eventName"], outcome(r.get("errorCode", "ok")))
            for r in records
            if r["eventType"] == "AwsApiCall" and r["userIdentity"].get("accessKeyId") in keys and r["userIdentity"]["type"] != "AWSAccount"
        )


def outcome(code: str) -> str:
    return {"ok": "good", "AccessDenied": "denied", "ACCESS_DENIED": "denied"}.get(code, "failed")


def lacking(example, record, path: str = "") -> list[str]:
    """The members of an example that a record lacks, or has with another type."""
    if type(example) is not type(record):
        return [path]
    if isinstance(example, dict):
        return [found for name in example for found in lacking(example[name], record.get(name, ...), f"{path}.{name}")]
    return lacking(example[0], record[0], path) if isinstance(example, list) else []


def check_forms(walk: Walk, records: list[dict]) -> None:
    calls = [r for r in records if r["eventType"] == "AwsApiCall"]
    assert len({r["eventID"] for r in records}) == len(records), "a record came twice"
    for record in calls:
        assert EXAMPLES["GetCallerIdentity"].keys() <= record.keys(), record
        if record.get("errorCode") == "AccessDenied":
            assert record["requestParameters"] is None and record["responseElements"] is None, record
            named = re.search(r"on resource: (arn:\S+)", record.get("errorMessage", ""))
            assert not named or named[1] in [resource["ARN"] for resource in record["resources"]], record
    for name, example in EXAMPLES.items():
        nearest = min((lacking(example, r) for r in calls if r["eventName"] == example["eventName"]), key=len)
        # AWS writes session tokens whole, and Tidegate does not.
        assert set(nearest) <= {".responseElements.credentials.sessionToken"}, (name, nearest)
    by_id = {record["eventID"]: record for record in records}
    for _, operation, answer in walk.calls:
        if "/" not in operation and (answer.ok or operation not in BEARER):
            said = answer.body["ResponseMetadata"]
            record = by_id[said["HTTPHeaders"]["x-tidegate-event-id"]]
            assert (record["requestID"], record.get("errorCode", "ok")) == (said["RequestId"], answer.code), record
    copies = [r for r in calls if r["userIdentity"]["type"] == "AWSAccount"]
    assert {"AssumeRoot", "CreateAccount"} <= {copy["eventName"] for copy in copies}
    shared = collections.Counter(r.get("sharedEventID") for r in calls)
    assert all(shared[copy["sharedEventID"]] == 2 for copy in copies)


def as_the_examples(walk: Walk, world: World) -> None:
    """Makes the calls of the examples that have more members than the walk's."""
    trust = world.trust.replace('"sts:AssumeRole"', '["sts:AssumeRole", "sts:SetSourceIdentity"]')
    role = walk.root.do("iam CreateRole", RoleName="reader", AssumeRolePolicyDocument=trust)["Role"]["Arn"]
    ada = walk.user("ada", {"Action": "*"})
    session = {"RoleSessionName": "run-1", "DurationSeconds": 3600}
    reader = walk.door.caller(Key.of(ada.do("sts AssumeRole", RoleArn=role, SourceIdentity="ada", **session)["Credentials"]))
    reader.call("iam DeleteUser", {"UserName": "bob"})
    reader.do("sts GetCallerIdentity")
    walk.call(walk.good, "sts AssumeRoleWithWebIdentity", {"RoleArn": world.ci, "WebIdentityToken": world.issuer.token, **session})


def main() -> None:
    with staged(sys.argv[1]) as stage:
        files = stage.folder / "files"
        stage.start(FAST + 'account_hosts = ["127.0.0.1"]\n' + sink("files", "folder", files), log="warn,openraft=off,tidegate=debug")
        door, profile = Door(stage.cluster, pathlib.Path(sys.argv[2]), *sys.argv[3:]), stage.cluster.profile
        home = Door(stage.cluster, pathlib.Path(sys.argv[2]))
        walk, issuer = Walk(door, home.caller(Key(profile["access_key_id"], profile["secret_access_key"]))), Issuer()
        issuer.add("one", "ES256")
        world = World(walk.root, walk.account, Pki(), Provider(), issuer)
        makers = parameters(world, walk.user("Nobody", {"Action": "s3:*"}), door.methods.methods)
        served = {name: json.loads((MODELS / f"{name}.json").read_text())["operations"] for name in walk.models}
        operations = [*door.methods.methods, *(f"{s} {name}" for s in served for name in served[s] if name in walk.models[s]["operations"])]
        single = [(name,) for name in operations if not any(name in chain for chain in CHAINS)]
        with concurrent.futures.ThreadPoolExecutor(4) as pool:
            cases = dict(zip(operations, pool.map(lambda name: makers.get(name, dict)(), operations)))
            walk.good.seen = world.change()
            list(pool.map(lambda chain: [walk.walk(name, cases[name]) for name in chain], single))
        as_the_examples(walk, world)
        for name in (name for chain in CHAINS for name in chain):
            walk.walk(name, cases[name])
        expected = walk.expected()
        try:
            until("all records are delivered", lambda: not expected - walk.found(delivered(files)))
        finally:
            records = delivered(files)
            assert walk.found(records) == expected, (expected - walk.found(records), walk.found(records) - expected)
        check_forms(walk, records)
        stage.stop()
        written = [json.dumps(records).encode(), (stage.folder / "log").read_bytes()]
        written += [file.read_bytes() for file in stage.data.glob("n[15]/store/**/*") if file.is_file()]
        leaked = [secret for secret in walk.secrets if any(secret.encode() in text for text in written)]
        assert not leaked, leaked
    forms = collections.Counter(outcome(answer.code) for _, _, answer in walk.calls)
    print(f"{len(operations)} operations, {dict(forms)}: one record each; {len(walk.secrets)} secrets are nowhere")


if __name__ == "__main__":
    main()
