"""Builds CloudTrail events in AWS's format."""

import json
import pathlib

from support.analysis import IAM, deny, policy

APP = f"{IAM}:role/app"


def event(operation: str, parameters: dict | None = None, by: str = APP, **fields) -> dict:
    """Returns a successful call, such as `s3:GetObject`, by a session of the role `by`."""
    source, name = operation.split(":")
    account = by.split(":")[4]
    return {
        "eventVersion": "1.08",
        "userIdentity": {
            "type": "AssumedRole",
            "arn": f"arn:aws:sts::{account}:assumed-role/{by.split('/')[-1]}/worker",
            "accountId": account,
            "sessionContext": {
                "sessionIssuer": {"type": "Role", "arn": by, "accountId": account},
                "attributes": {"creationDate": "2026-03-01T09:00:00Z", "mfaAuthenticated": "false"},
            },
        },
        "eventTime": "2026-03-01T10:00:00Z",
        "eventSource": f"{source}.amazonaws.com",
        "eventName": name,
        "awsRegion": "eu-west-1",
        "sourceIPAddress": "203.0.113.7",
        "requestParameters": parameters,
        "responseElements": None,
        "eventType": "AwsApiCall",
        "recipientAccountId": account,
        "tlsDetails": {"tlsVersion": "TLSv1.3", "cipherSuite": "TLS_AES_128_GCM_SHA256"},
    } | fields


def restrict_region(export: pathlib.Path, account: str, region: str) -> None:
    """Attaches an SCP that closes all other regions to an account of an organization export."""
    scp = policy(deny("*", Condition={"StringNotEquals": {"aws:RequestedRegion": region}}))
    (export / "scps/region.json").write_text(json.dumps(scp))
    with (export / "attachments.txt").open("a") as attachments:
        attachments.write(f"\nregion {account}\n")
