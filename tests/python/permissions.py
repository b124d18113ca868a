"""The permission matrix: who may do what, tried on every operation at both doors.

Usage: permissions.py PROGRAM PROTO_FOLDER [--write] [--only PATTERN] [--node n5]. It starts a development
cluster of its own. With n5 all calls are made at a read replica, which hands them on where they change something.

The needs of an operation are found out from the outside: a user without rights calls it, the refusal
names an action and a resource, he is given exactly that, and so on until it passes. What comes of it
is compared with `permissions.txt`, which `--write` writes. An operation without a row there is an
error. Before each grant the test also tries the rights that must not be enough, and who may never
call: see `not_enough` and `strangers`.
"""

import argparse
import concurrent.futures
import csv
import difflib
import fnmatch
import io
import json
import pathlib
import queue
import re
import subprocess
import sys
import tempfile
import time

import botocore
from aws_clients import Cluster
from botocore.loaders import Loader
from entities import Pki
from federation import Issuer, Provider
from permissions_callers import Answer, Caller, Door, Key, document
from permissions_cases import CHAINS, parameters
from permissions_world import PASSWORD, World, contain
from permissions_exceptions import ALLOWED, KNOWN, STRANGERS

GOLDEN = pathlib.Path(__file__).with_name("permissions.txt")
CATALOGUE = pathlib.Path(__file__).parents[2] / "crates/policy/data/tidegate.txt"
OWN_ACTIONS = [f"tidegate:{line.split()[1]}" for line in CATALOGUE.read_text().splitlines() if line.startswith("A\t")]
WORKERS = 16
NEEDS_MAX = 6
UNSERVED = {"UnsupportedOperation", "InvalidAction"}
# Deletes that succeed where there is nothing to delete, as AWS documents.
GONE_IS_NO_ERROR = {"iam DeleteOpenIDConnectProvider"}
NOT_FOUND = {"NoSuchEntity", "InvalidInput", "ValidationError", "NO_SUCH_ENTITY", "VALIDATION_ERROR"}
# Parameters that name an entity without regard to case.
NAMES = {"user_name", "group_name", "role_name", "instance_profile_name", "server_certificate_name"}
# Parameters that name an entity by its ARN.
ARNS = {
    *("policy_arn", "open_id_connect_provider_arn", "saml_provider_arn", "serial_number", "arn"),
    *("policy_source_arn", "role_arn", "principal_arn"),
}
# What changes by itself, and is no state of the account.
VOLATILE = re.compile("ResponseMetadata|LastUsed|LastAuthenticated|evidence|last_used|Job.*Date|GeneratedTime|clock")
# Documents that the caller wrote himself.
WRITTEN = re.compile("ResponseMetadata|AssumeRolePolicyDocument|assume_role_policy_document")


class Matrix:
    """A cluster with two accounts, and all that is found out about it."""

    def __init__(self, door: Door, operator: Caller):
        self.door, self.operator = door, operator
        self.nobody = door.caller(None)
        self.problems: dict[tuple[str, str], str] = {}
        # Exceptions and known problems that were met.
        self.used = set()
        self.rows: dict[str, str] = {}
        provider, issuer = Provider(), Issuer()
        issuer.add("one", "ES256")
        made = operator.do("AccountService/CreateAccount", name="other", email="other@example.com")
        key = made["root_access_key"]
        self.other_account = made["account"]["id"]
        root = door.caller(Key(key["access_key"]["access_key_id"], key["secret_access_key"]))
        root.seen = made["metadata"]["token"]
        self.account = operator.do("sts GetCallerIdentity")["Account"]
        with concurrent.futures.ThreadPoolExecutor() as pool:
            other = pool.submit(World, root, self.other_account, Pki(), provider, issuer)
            testers = pool.submit(lambda: [self.user(operator, f"Tess.{n}") for n in range(WORKERS)])
            self.world = World(operator, self.account, Pki(), provider, issuer)
            self.other, self.testers = other.result(), testers.result()

    def user(self, root: Caller, name: str, *statements: dict) -> Caller:
        """A user with a key."""
        root.do("iam CreateUser", UserName=name, Path="/staff/")
        made = self.door.caller(Key.of(root.do("iam CreateAccessKey", UserName=name)["AccessKey"]))
        made.name = name
        made.seen = self.grant(made, *statements, root=root)
        return made

    def grant(self, user: Caller, *statements: dict, root: Caller | None = None) -> str:
        """Gives a user exactly these rights; without any he has no policy at all."""
        root = root or self.operator
        own = {"UserName": user.name, "PolicyName": "Own"}
        operation = "iam PutUserPolicy" if statements else "iam DeleteUserPolicy"
        answer = root.call(operation, own | ({"PolicyDocument": document(*statements)} if statements else {}))
        assert answer.ok or not statements, answer
        user.seen = answer.token or root.call("iam TagUser", {"UserName": user.name, "Tags": [{"Key": "a", "Value": ""}]}).token
        return user.seen

    def wrong(self, operation: str, check: str, found: str) -> None:
        """Writes a problem down, unless it is known."""
        known = next((k for k in KNOWN if k[0] == operation and fnmatch.fnmatchcase(check, k[1])), None)
        if known:
            self.used.add(known)
        else:
            self.problems[operation, check] = found

    # The needs of an operation.

    def explore(self, operation: str, given: dict, user: Caller) -> None:
        """Finds the needs of an operation, and tries at each of them what must not be enough."""
        needs = []
        self.grant(user)
        answer = user.call(operation, given)
        while answer.need and len(needs) < NEEDS_MAX:
            action, resource = answer.need[0], steady(answer.need[1])
            if (action, resource) in needs:
                self.wrong(operation, "granted", f"refused although it is allowed: {answer}")
                break
            self.not_enough(operation, given, user, (action, resource))
            needs.append((action, resource))
            self.grant(user, *({"Action": a, "Resource": r} for a, r in needs))
            answer = user.call(operation, given)
        words = ", ".join(f"{action} {self.plain(resource)}" for action, resource in needs)
        end = "not served" if answer.code in UNSERVED else answer.code
        row = f"{operation}: {words or 'nothing'} -> {end}"
        right = KNOWN.get((operation, "row"), row)
        self.rows[operation] = right
        if row != right:
            self.wrong(operation, "row", row)
        elif not needs and answer.code not in UNSERVED:
            self.excepted(ALLOWED, operation, "needs", f"anybody may: {answer}")

    def not_enough(self, operation: str, given: dict, user: Caller, need: tuple[str, str]) -> None:
        """Rights that come close to a need and are not enough."""
        action, resource = need
        self.grant(user, {"Action": "*"}, {"Effect": "Deny", "Action": action, "Resource": resource})
        answer = user.call(operation, given)
        if not (answer.explicit and answer.need[0] == action):
            self.wrong(operation, f"deny {action}", f"is not denied explicitly: {answer}")
        spellings = list(respelled(given))
        if "/" in operation and "validate_only" in self.door.methods.methods[operation].input_type.fields_by_name:
            spellings.append(("intent", given | {"validate_only": True}))
        for how, spelling in spellings:
            answer = user.call(operation, spelling)
            missing = how.endswith("ARNs") and answer.code in NOT_FOUND
            missing |= how == "path of ARNs" and answer.ok and operation in GONE_IS_NO_ERROR
            if not missing and not (answer.explicit and answer.need[0] == action):
                self.wrong(operation, f"deny {action}, other {how}", f"is not denied: {answer} {str(without(VOLATILE, answer.body))[:200]}")
        nearly = {"Action": action, "Resource": elsewhere(resource)}
        # What begins with `tidegate:` nobody is given by exception.
        own = [one for one in OWN_ACTIONS if one != action]
        self.grant(user, {"NotAction": action}, {"Action": own}, nearly)
        answer = user.call(operation, given)
        if not answer.need or answer.need[0] != action:
            self.wrong(operation, f"all but {action}", f"is not refused: {answer}")

    def excepted(self, table: dict, operation: str, check: str, found: str) -> None:
        """Something that is only right where the table gives a reason."""
        if operation in table:
            self.used.add((id(table), operation))
        else:
            self.wrong(operation, check, found)

    def plain(self, text: str) -> str:
        """The same with fixed words for numbers of accounts and of names."""
        text = text.replace(self.account, "ACCOUNT").replace(self.world.issuer.name, "ISSUER")
        text = re.sub(r":\d{12}:", ":MEMBER:", text)
        text = re.sub(r"\bo-[0-9a-f]{10}/r-[0-9a-f]{4}", "ORGANIZATION", text)
        return re.sub(r"(?<=[A-Za-z])\.\d+\b", "", text)

    # Those who may never call.

    def strangers(self, cases: dict) -> None:
        """Everybody who has no business here calls everything, and the account stays as it is."""
        every = {"Action": "*"}
        deleted, inactive, contained = (self.user(self.operator, name, every) for name in ("Gone", "Idle", "Held"))
        self.operator.do("iam DeleteAccessKey", UserName="Gone", AccessKeyId=deleted.key.id)
        answer = self.operator.call("iam UpdateAccessKey", {"UserName": "Idle", "AccessKeyId": inactive.key.id, "Status": "Inactive"})
        deleted.seen = inactive.seen = answer.token
        target = {"principal_arn": self.world.arn("user/staff/Held")}
        self.operator.do("QuarantineService/Quarantine", **contain(target))
        outsider = self.user(self.other.root, "Eve", every)
        unknown = {"InvalidClientTokenId", "INVALID_CLIENT_TOKEN_ID"}
        unsigned = {"MissingAuthenticationToken", "MISSING_AUTHENTICATION_TOKEN"}
        refused = {
            "unsigned": (self.nobody, unsigned),
            "deleted key": (deleted, unknown),
            "inactive key": (inactive, unknown),
            "quarantined": (contained, {"AccessDenied", "QUARANTINED"}),
        }
        before = self.state(cases)

        def call(operation: str, given: dict) -> None:
            for who, (caller, codes) in refused.items():
                answer = caller.call(operation, given)
                if answer.code not in codes:
                    self.excepted(STRANGERS[who], operation, who, str(answer))
            answer = outsider.call(operation, given)
            if answer.ok and self.account in json.dumps(without(WRITTEN, answer.body), default=str):
                self.excepted(STRANGERS["other account"], operation, "other account", f"tells of this account: {str(answer.body)[:300]}")

        with concurrent.futures.ThreadPoolExecutor(WORKERS) as pool:
            list(pool.map(call, *zip(*cases.items())))
        # An alias is one account's alone, and the outsider may have deleted it before he made it.
        if "iam CreateAccountAlias" in cases:
            outsider.call("iam DeleteAccountAlias", cases["iam CreateAccountAlias"])
        after = self.state(cases)
        for name, was in before.items():
            if after[name] != was:
                diff = difflib.unified_diff(was.splitlines(), after[name].splitlines(), lineterm="", n=0)
                self.wrong(name, "changed by strangers", "\n".join(list(diff)[2:12]))

    def state(self, cases: dict) -> dict[str, str]:
        """All that the account's administrator can read, by operation."""
        reads = re.compile(r"(iam|AccountService/|InstanceService/|QuarantineService/|ClusterService/|MembershipService/) ?(Get|List|DescribeM|DescribeC)")
        names = [n for n in cases if reads.match(n) and not re.search("LastAccessed|Report|HeldChanges", n)]
        self.operator.call("iam GenerateCredentialReport")
        report = self.operator.do("iam GetCredentialReport")["Content"].decode()
        rows = [{k: v for k, v in row.items() if "last_used" not in k} for row in csv.DictReader(io.StringIO(report))]

        def read(name: str) -> str:
            answer = self.operator.call(name, cases[name])
            return json.dumps(without(VOLATILE, answer.body), default=str, indent=1, sort_keys=True)

        with concurrent.futures.ThreadPoolExecutor(WORKERS) as pool:
            return dict(zip(names, pool.map(read, names))) | {"iam GetCredentialReport": json.dumps(rows, indent=1)}

    # All of it.

    def run(self, only: str) -> None:
        """Tries every operation that there is."""
        makers = parameters(self.world, self.testers[0], self.door.methods.methods)
        everything = {*self.door.methods.methods}
        for service in ("iam", "sts"):
            everything |= {f"{service} {name}" for name in Loader().load_service_model(service, "service-2")["operations"]}
        for operation in makers.keys() - everything:
            self.wrong(operation, "there", "no such operation: its parameters can go")
        wanted = sorted(operation for operation in everything if fnmatch.fnmatchcase(operation, only))
        with concurrent.futures.ThreadPoolExecutor(WORKERS) as pool:
            cases = dict(zip(wanted, pool.map(lambda name: makers.get(name, dict)(), wanted)))
        step("parameters")
        self.strangers({name: given for name, given in cases.items() if name in makers})
        step("strangers")
        chained = {name for chain in CHAINS for name in chain}
        work = queue.SimpleQueue()
        for chain in [*CHAINS, *((name,) for name in wanted if name not in chained)]:
            work.put([name for name in chain if name in cases])

        def worker(user: Caller) -> None:
            while not work.empty():
                try:
                    chain = work.get_nowait()
                except queue.Empty:
                    return
                for operation in chain:
                    if operation.endswith("ChangePassword"):
                        self.operator.do("iam CreateLoginProfile", UserName=user.name, Password=PASSWORD)
                    self.explore(operation, cases[operation], user)

        with concurrent.futures.ThreadPoolExecutor(WORKERS) as pool:
            list(pool.map(worker, self.testers))
        step("needs")
        self.same_at_both_doors()

    def same_at_both_doors(self) -> None:
        """What an operation needs does not depend on the door."""
        for operation, row in self.rows.items():
            service, _, name = operation.partition("/")
            same = self.rows.get(f"{service[:3].lower()} {name}") if service in ("IamService", "StsService") else None
            if same and needs_of(same) != needs_of(row):
                self.wrong(operation, "both doors", f"needs {needs_of(row)}, and through boto3 {needs_of(same)}")


def needs_of(row: str) -> str:
    return row.split(": ", 1)[1].rsplit(" -> ", 1)[0]


def steady(resource: str) -> str:
    """The resource as it will be next time, too: ids of new instances are drawn for each call."""
    return re.sub(r"instance/i-[0-9a-f]{17}", "instance/i-*", resource)


def without(names: re.Pattern, value):
    """The same answer without the fields of these names."""
    if isinstance(value, dict):
        return {k: without(names, v) for k, v in value.items() if not names.search(k)}
    return [without(names, v) for v in value] if isinstance(value, list) else value


def elsewhere(resource: str) -> list[str]:
    """Resources that are not this one, though their names are nearly the same."""
    head, _, name = resource.rpartition("/")
    kind = head.split("/")[0] or "arn:aws:iam::000000000001:user"
    near = {f"{kind}/{name}", f"{kind}/elsewhere/{name}", f"{head or kind}/{name.swapcase()}"}
    return sorted(near - {resource})


def respelled(given: dict):
    """The same parameters in other spellings, and what is other about them."""
    key = {k: botocore.xform_name(k) for k in given}
    old = lambda value: isinstance(value, str) and not value.startswith("New")
    names = {k: v.swapcase() for k, v in given.items() if key[k] in NAMES and old(v)}
    if names:
        yield "case of names", given | names
    arns = {k: v for k, v in given.items() if key[k] in ARNS and old(v) and "/" in v}
    if arns:
        head = lambda arn: arn.rpartition("/")[0]
        name = lambda arn: arn.rpartition("/")[2]
        yield "case of ARNs", given | {k: f"{head(v)}/{name(v).swapcase()}" for k, v in arns.items()}
        yield "path of ARNs", given | {k: f"{head(v).split('/')[0]}/elsewhere/{name(v)}" for k, v in arns.items()}
        yield "partition of ARNs", given | {k: v.replace("arn:aws:", "arn:aws-cn:") for k, v in arns.items()}


BEGAN = time.monotonic()


def step(name: str) -> None:
    print(f"{name}: {time.monotonic() - BEGAN:.0f} s", flush=True)


def compare(rows: dict[str, str], write: bool) -> list[str]:
    """The differences from the golden table. Operations that only a newer botocore has keep their rows."""
    old = GOLDEN.read_text().splitlines() if GOLDEN.exists() else []
    new = [rows[operation] for operation in sorted(rows)]
    if write:
        GOLDEN.write_text("\n".join([*(line for line in HEAD), *new, ""]))
        return []
    old = [line for line in old if not line.startswith("#") and not (line.endswith("not served") and line.split(":")[0] not in rows)]
    return list(difflib.unified_diff(old, new, "permissions.txt", "now", lineterm="", n=0))


HEAD = (
    "# What each operation needs, in the order in which it is asked, and how it ends when it is allowed.",
    "# Written by `permissions.py --write`; a change of a line is a change of a permission.",
)


def judged(matrix: Matrix, whole: bool) -> list[str]:
    """Problems that nobody knows of, and exceptions that nothing needs."""
    found = [f"{operation}: {check}: {text}" for (operation, check), text in sorted(matrix.problems.items())]
    if whole:
        found += [f"{known} is mended: take it out of KNOWN" for known in sorted(KNOWN.keys() - matrix.used)]
        for table in (ALLOWED, *STRANGERS.values()):
            found += [f"{name} needs no exception any more: {table[name]}" for name in table if (id(table), name) not in matrix.used]
    return found


def started(program: str, folder: str) -> subprocess.Popen:
    """A development cluster in this folder, once it serves."""
    words = [program, "dev", "--data", folder, "--base-port", "0", "--print-ready"]
    cluster = subprocess.Popen(words, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True)
    assert cluster.stdout.readline() == "ready\n", "the cluster did not start"
    return cluster


def main() -> None:
    arguments = argparse.ArgumentParser()
    arguments.add_argument("program")
    arguments.add_argument("protos", type=pathlib.Path)
    arguments.add_argument("--write", action="store_true")
    arguments.add_argument("--only", default="*")
    arguments.add_argument("--node", default="n1")
    given = arguments.parse_args()
    with tempfile.TemporaryDirectory() as folder:
        process = started(given.program, folder)
        try:
            cluster = Cluster(f"{folder}/profile.toml")
            door = Door(cluster, given.protos, given.node)
            operator = door.caller(Key(cluster.profile["access_key_id"], cluster.profile["secret_access_key"]))
            step("cluster")
            matrix = Matrix(door, operator)
            step("accounts")
            matrix.run(given.only)
        finally:
            process.terminate()
            process.wait(60)
    whole = given.only == "*"
    found = judged(matrix, whole) + (compare(matrix.rows, given.write) if whole else sorted(matrix.rows.values()))
    print(*found, sep="\n")
    print(f"{len(matrix.rows)} operations, {len(matrix.problems)} problems, {len(KNOWN)} known; {time.monotonic() - BEGAN:.0f} s")
    sys.exit(1 if found else 0)


if __name__ == "__main__":
    main()
