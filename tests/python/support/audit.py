"""Searches of the audit log, audit sinks, and checks of the files that they deliver."""

import gzip
import itertools
import json
import os
import pathlib
import time

from botocore.exceptions import ClientError

from support.aws import aws_cli
from support.cluster import HOME_REGION
from support.wait import wait_until

# Node settings. More keys of the `[audit]` table may be appended.
FAST_DELIVERY = """
[audit]
file_interval_ms = 2000
digest_interval_ms = 6000
"""


def lookup_events(cluster, node="n1", keys=None, **attributes: str) -> list[dict]:
    """Returns the events that `LookupEvents` finds at one node, in all of the cluster's regions."""
    named = [{"AttributeKey": key, "AttributeValue": value} for key, value in attributes.items()]
    events = []
    for region in ("us-east-1", HOME_REGION, "ap-southeast-2"):
        client = cluster.client("cloudtrail", node, keys=keys, region=region)
        pages = client.get_paginator("lookup_events").paginate(LookupAttributes=named)
        events += [event for page in pages for event in page["Events"]]
    return events


def lookup_records(cluster, node="n1", keys=None, **attributes: str) -> list[dict]:
    """Like `lookup_events`, but returns the CloudTrail records."""
    events = lookup_events(cluster, node, keys, **attributes)
    return [json.loads(event["CloudTrailEvent"]) for event in events]


def sink_settings(name: str, kind: str, address, node: int = 1, **more) -> str:
    """Returns the node settings that define an operator's sink."""
    settings = {"name": name, "kind": kind, "address": address, "node": node} | more
    lines = (f"{key} = {json.dumps(value, default=str)}\n" for key, value in settings.items())
    return "[[audit.sinks]]\n" + "".join(lines)


def large_change(iam) -> None:
    """Makes a change whose record has 9 KB of random text."""
    statement = {
        "Effect": "Deny",
        "Action": "s3:*",
        "Resource": "*",
        "Sid": os.urandom(4_500).hex(),
    }
    document = json.dumps({"Version": "2012-10-17", "Statement": statement})
    parameters = {"RoleName": "filler", "PolicyName": "filler", "PolicyDocument": document}
    try:
        iam.put_role_policy(**parameters)
    except iam.exceptions.NoSuchEntityException:
        nobody = {"Effect": "Deny", "Principal": {"AWS": "*"}, "Action": "sts:AssumeRole"}
        trust = json.dumps({"Version": "2012-10-17", "Statement": nobody})
        iam.create_role(RoleName="filler", AssumeRolePolicyDocument=trust)
        iam.put_role_policy(**parameters)


def fill_share(tenant, *clients) -> None:
    """Makes changes until the stored records of a `Tenant` exhaust its share of the log.

    The changes take turns among its IAM `clients`. The default is the root user's.
    """
    turns = itertools.cycle(clients or [tenant.iam])

    def change_until_rejected() -> None:
        for _ in range(500):
            try:
                large_change(next(turns))
            except ClientError as error:
                assert "exhausted its share of the audit log" in str(error), error
                return
        raise AssertionError("the share has no limit")

    # Records count with their uncompressed size until they are stored, so a rejection can end.
    def is_exhausted() -> bool:
        change_until_rejected()
        shown = tenant.cluster.tidegate("--at", "n1", "account", "get", tenant.id, "-o", "json")
        share = json.loads(shown.stdout)["audit_share"]
        return int(share["bytes"]) >= int(share["limit_bytes"])

    wait_until(is_exhausted, "an exhausted share", timeout=120)


def delivered_records(folder: pathlib.Path) -> list[dict]:
    """Returns the records in the log files of a folder sink."""
    return [
        record
        for file in sorted(folder.glob("AWSLogs/*/CloudTrail/**/*.json.gz"))
        for record in json.loads(gzip.decompress(file.read_bytes()))["Records"]
    ]


def check_validate_logs(env: dict, s3, bucket: str, trail: str) -> None:
    """Checks that `aws cloudtrail validate-logs` accepts a bucket, and detects tampering."""
    account = trail.split(":")[4]

    def first_log_file() -> str | None:
        keys = [found["Key"] for found in s3.list_objects_v2(Bucket=bucket).get("Contents", [])]
        digests = [key for key in keys if f"{account}/CloudTrail-Digest/" in key]
        if len(digests) < 3:
            return None
        first = gzip.decompress(s3.get_object(Bucket=bucket, Key=digests[0])["Body"].read())
        return json.loads(first)["logFiles"][0]["s3Object"]

    key = wait_until(first_log_file, "three digests")
    start = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(time.time() - 3600))
    args = ["cloudtrail", "validate-logs", "--trail-arn", trail, "--start-time", start]
    output = aws_cli(env, *args)
    assert "digest files valid" in output and "log files valid" in output
    assert "INVALID" not in output
    original = s3.get_object(Bucket=bucket, Key=key)["Body"].read()
    try:
        s3.put_object(Bucket=bucket, Key=key, Body=gzip.compress(b'{"Records":[]}'))
        assert f"{key}\tINVALID: hash value doesn't match" in aws_cli(env, *args, code=1)
        s3.delete_object(Bucket=bucket, Key=key)
        assert f"{key}\tINVALID: not found" in aws_cli(env, *args, code=1)
    finally:
        s3.put_object(Bucket=bucket, Key=key, Body=original)
