"""Runs unmodified audit tools on the log of a workload that includes simulated attacks.

Usage: trail.py PROGRAM TOOLS SIGMA_RULES. `run trail` installs the tools. Log files are delivered
to a folder and to SeaweedFS, which verifies signatures. Each Sigma rule must match its simulated
attacks and nothing else.
"""

import collections
import contextlib
import json
import pathlib
import re
import sqlite3
import subprocess
import sys
import types

import boto3
from botocore.exceptions import BotoCoreError, ClientError
from sigma.backends.sqlite import sqliteBackend
from sigma.collection import SigmaCollection
from support.audit import FAST_DELIVERY, check_validate_logs, delivered_records, sink_settings
from support.aws import READ_POLICY_JSON, aws_cli
from support.cluster import HOME_REGION, Cluster, Profile, dev_cluster
from support.sign_in import Browser
from support.tools import free_port
from support.wait import wait_until

from audit import PASSWORD, environment, prowler

TOOLS = pathlib.Path(sys.argv[2]).absolute()
PASSING = {
    "cloudtrail_multi_region_enabled",
    "cloudtrail_multi_region_enabled_logging_management_events",
    "cloudtrail_log_file_validation_enabled",
}


def sigma(records: list[dict]) -> dict[str, set]:
    """Returns the IDs of the events that each Sigma rule matches."""
    fields = {"eventID"}

    class Backend(sqliteBackend):
        def escape_and_quote_field(self, name):
            fields.add(name)
            return f"`{name}`"

    def member(value, path: str):
        for name in path.split("."):
            value = value.get(name) if isinstance(value, dict) else None
        return str(value) if isinstance(value, (dict, list)) else value

    rules = {
        file.stem: Backend().convert(SigmaCollection.from_yaml(file.read_text()))
        for file in pathlib.Path(sys.argv[3]).glob("*.yml")
    }
    table = sqlite3.connect(":memory:")
    table.row_factory = sqlite3.Row
    table.create_function(
        "regexp",
        2,
        lambda pattern, value: value is not None and bool(re.search(pattern, str(value))),
    )
    table.execute(f"CREATE TABLE logs ({','.join(f'`{name}` COLLATE NOCASE' for name in fields)})")
    table.executemany(
        f"INSERT INTO logs VALUES ({','.join('?' * len(fields))})",
        [[member(r, name) for name in fields] for r in records],
    )
    return {
        rule: {row["eventID"] for query in queries for row in table.execute(query)}
        for rule, queries in rules.items()
    }


class Workload:
    """A workload of routine user activity and intruder activity in one account."""

    def __init__(self, cluster: Profile):
        self.cluster, self.attacks, self.all = cluster, collections.defaultdict(set), set()
        root = self.client("iam", None)
        self.account = self.do(root.create_user, "root_account_usage", UserName="ada")["User"][
            "Arn"
        ].split(":")[4]
        self.do(
            root.attach_user_policy,
            "root_account_usage",
            "iam_attach_critical_managed_policy",
            UserName="ada",
            PolicyArn="arn:aws:iam::aws:policy/AdministratorAccess",
        )
        self.ada = self.do(
            root.create_access_key, "root_account_usage", "iam_backdoor_users_keys", UserName="ada"
        )["AccessKey"]
        self.work()
        self.intrude()
        self.sign_in()

    def client(self, service: str, key: dict | None, **config):
        keys = key and (key["AccessKeyId"], key["SecretAccessKey"])
        return self.cluster.client(
            service,
            path="/read-your-writes",
            keys=keys,
            token=key and key.get("SessionToken"),
            **config,
        )

    def do(self, call, *rules: str, **parameters) -> dict:
        """Makes a request that must match exactly the given rules."""
        try:
            response = call(**parameters)
        except ClientError as error:
            response = error.response
        for events in (self.all, *(self.attacks[f"aws_{rule}"] for rule in rules)):
            events.add(response["ResponseMetadata"]["HTTPHeaders"]["x-tidegate-event-id"])
        return response

    def work(self) -> None:
        iam, do = self.client("iam", self.ada), self.do
        do(iam.create_group, GroupName="staff")
        # No user creates their own key: some versions of the backdoor rule flag that too.
        for name in (f"clerk{number}" for number in range(20)):
            do(iam.get_user, UserName=name)
            do(iam.create_user, UserName=name)
            do(iam.add_user_to_group, UserName=name, GroupName="staff")
            do(
                iam.put_user_policy,
                UserName=name,
                PolicyName="reads",
                PolicyDocument=READ_POLICY_JSON,
            )
            do(iam.create_login_profile, UserName=name, Password=PASSWORD)
            do(iam.list_users)
        trust = {
            "Statement": {
                "Effect": "Allow",
                "Action": "sts:AssumeRole",
                "Principal": {"AWS": self.account},
            }
        }
        self.role = do(
            iam.create_role, RoleName="reader", AssumeRolePolicyDocument=json.dumps(trust)
        )["Role"]["Arn"]
        do(
            iam.attach_role_policy,
            RoleName="reader",
            PolicyArn="arn:aws:iam::aws:policy/IAMReadOnlyAccess",
        )
        do(self.client("cloudtrail", self.ada).describe_trails)

    def intrude(self) -> None:
        iam, sts, trail = (
            self.client(service, self.ada) for service in ("iam", "sts", "cloudtrail")
        )
        do, browser = self.do, self.client("iam", self.ada, user_agent="S3 Browser 10.9.9")
        do(
            self.client("sts", self.ada, user_agent="TruffleHog 3").get_caller_identity,
            "sts_getcalleridentity_trufflehog",
        )
        for call in (trail.stop_logging, trail.update_trail, trail.delete_trail):
            do(call, "cloudtrail_disable_logging", Name="bucket")
        do(iam.create_access_key, "iam_backdoor_users_keys", UserName="clerk3")
        do(
            iam.update_login_profile,
            "update_login_profile",
            UserName="clerk4",
            Password=PASSWORD + "!",
        )
        do(
            iam.update_saml_provider,
            "susp_saml_activity",
            SAMLProviderArn=f"arn:aws:iam::{self.account}:saml-provider/idp",
        )
        do(browser.create_user, "iam_s3browser_user_or_accesskey_creation", UserName="backup")
        do(
            browser.create_login_profile,
            "iam_s3browser_loginprofile_creation",
            UserName="backup",
            Password=PASSWORD,
        )
        do(sts.get_session_token, "sts_getsessiontoken_misuse")
        reader = self.client(
            "iam", do(sts.assume_role, RoleArn=self.role, RoleSessionName="look")["Credentials"]
        )
        do(reader.get_user, "sts_assumerole_misuse", UserName="ada")
        do(reader.get_group, "sts_assumerole_misuse", GroupName="staff")

    def sign_in(self) -> None:
        """Signs in with a wrong password, then with the correct password but without MFA."""
        trail, seen = self.client("cloudtrail", self.ada), set()
        console = types.SimpleNamespace(
            console_url=lambda node: self.cluster.endpoint(node)["console"]
        )
        attributes = [{"AttributeKey": "EventName", "AttributeValue": "ConsoleLogin"}]
        for password, rule in (
            ("wrong", "failed_authentication"),
            (PASSWORD, "success_without_mfa"),
        ):
            Browser(console).sign_in("clerk5", password, account=self.account)
            new = wait_until(
                lambda: (
                    {
                        e["EventId"]
                        for e in trail.lookup_events(LookupAttributes=attributes)["Events"]
                    }
                    - seen
                ),
                "the ConsoleLogin record",
            )
            for events in (seen, self.all, self.attacks[f"aws_cloudtrail_console_login_{rule}"]):
                events |= new


@contextlib.contextmanager
def seaweed(folder: pathlib.Path, key: dict):
    """Runs a local S3 server that accepts one key. Creates bucket `audit` and yields a client."""
    credentials = [{"accessKey": key["AccessKeyId"], "secretKey": key["SecretAccessKey"]}]
    (folder / "weed").mkdir()
    (folder / "s3.json").write_text(
        json.dumps(
            {"identities": [{"name": "ada", "credentials": credentials, "actions": ["Admin"]}]}
        )
    )
    ports = {
        f"{part}.port{kind}": free_port()
        for part in ("master", "volume", "filer", "s3")
        for kind in ("", ".grpc")
    }
    args = "server -dir=weed -ip=127.0.0.1 -ip.bind=127.0.0.1"
    args += " -master.telemetry=false -filer -s3 -s3.config=s3.json -s3.port.iceberg=0"
    args += " -s3.port.lance=0 -master.volumeSizeLimitMB=64 -volume.max=100"
    args += " -volume.minFreeSpace=0 -volume.preStopSeconds=0"
    args = [
        TOOLS / "trail/bin/weed",
        *args.split(),
        *(f"-{name}={port}" for name, port in ports.items()),
    ]
    keys = {
        "aws_access_key_id": key["AccessKeyId"],
        "aws_secret_access_key": key["SecretAccessKey"],
    }
    s3 = boto3.client(
        "s3", "us-east-1", endpoint_url=f"http://127.0.0.1:{ports['s3.port']}", **keys
    )

    def create_bucket():
        with contextlib.suppress(BotoCoreError, ClientError):
            return s3.create_bucket(Bucket="audit")

    with subprocess.Popen(
        args, cwd=folder, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL
    ) as server:
        try:
            wait_until(create_bucket, "the bucket")
            yield s3
        finally:
            server.terminate()


def run_tools(cluster: Cluster, workload: Workload, s3) -> None:
    files = cluster.folder / "files"
    wait_until(
        lambda: workload.all <= {record["eventID"] for record in delivered_records(files)},
        "all records",
    )
    records = [
        record
        for record in delivered_records(files)
        if record["recipientAccountId"] == workload.account
    ]
    found = sigma(records)
    # Only some versions of the rule set have this rule.
    if (optional := "aws_iam_attach_critical_managed_policy") not in found:
        del workload.attacks[optional]
    assert {rule: events for rule, events in found.items() if events} == workload.attacks, (
        found,
        workload.attacks,
    )
    events = set().union(*workload.attacks.values())
    print(
        f"Sigma: {len(workload.attacks)} of {len(found)} rules matched {len(events)} attack events"
    )
    print(f"  no false positives in {len(records)} records")

    def scraper(*args, text=None):
        return subprocess.run(
            [TOOLS / "trailscraper/bin/trailscraper", *args],
            input=text,
            capture_output=True,
            check=True,
        ).stdout

    policy = json.loads(
        scraper(
            "generate",
            text=scraper("select", "--log-dir", files, "--filter-assumed-role-arn", workload.role),
        )
    )
    used = {
        (action, arn.split(":")[5])
        for s in policy["Statement"]
        for action in s["Action"]
        for arn in s["Resource"]
    }
    assert used == {("iam:GetUser", "user/ada"), ("iam:GetGroup", "group/staff")}, policy
    assert workload.all <= {
        record["eventID"] for record in json.loads(scraper("select", "--log-dir", files))["Records"]
    }
    print("trailscraper: read all records; the generated policy matches the role's activity")

    env = environment(cluster, workload.ada, cluster.folder) | {
        "AWS_ENDPOINT_URL_S3": s3.meta.endpoint_url
    }
    assert workload.all <= {
        event["EventId"]
        for region in (HOME_REGION, "us-east-1")
        for event in json.loads(aws_cli(env, "cloudtrail", "lookup-events", "--region", region))[
            "Events"
        ]
    }
    check_validate_logs(
        env, s3, "audit", f"arn:aws:cloudtrail:{HOME_REGION}:{workload.account}:trail/bucket"
    )
    print("AWS CLI: listed all events, validated the logs, detected a modified and a missing file")

    evaluated, failed = prowler(env, "cloudtrail")
    assert PASSING <= evaluated - failed, (evaluated, failed)
    print("Prowler passed:", *sorted(evaluated - failed), "\nProwler failed:", *sorted(failed))


def main() -> None:
    with dev_cluster(str(pathlib.Path(sys.argv[1]).absolute()), start=False) as cluster:
        cluster.start(FAST_DELIVERY + sink_settings("files", "folder", cluster.folder / "files"))
        profile, secret = cluster.folder / "shop.toml", cluster.folder / "secret"
        cluster.tidegate(
            "account", "create", "shop", "shop@example.com", "--save-profile", profile, "--wait"
        )
        workload = Workload(Profile(profile))
        cluster.stop()
        secret.write_text(workload.ada["SecretAccessKey"])
        with seaweed(cluster.folder, workload.ada) as s3:
            cluster.start(
                sink_settings(
                    "bucket",
                    "s3",
                    f"{s3.meta.endpoint_url}/audit",
                    access_key_id=workload.ada["AccessKeyId"],
                    secret_file=secret,
                )
            )
            run_tools(cluster, workload, s3)


if __name__ == "__main__":
    main()
