"""Terraform configurations for `tidegate policy review`, and checks of its report."""

import json
import subprocess

from support.analysis import FINDING, IAM, OWN, PASSED, UNKNOWN, allow, deny, policy, trust
from support.terraform_plan import Ref
from support.tools import REPOSITORY

# The kinds of findings, in the order of the report.
FAILING = ["public", "external", "administrator", "indirect", "guardrail", "unknown"]
KINDS = [*FAILING, "access", "lost"]

ROLE, GRANT, BUCKET = "aws_iam_role.app", "aws_iam_role_policy.app", "aws_s3_bucket_policy.data"
SCP, SCP_ATTACHMENT = "aws_organizations_policy.main", "aws_organizations_policy_attachment.main"
QUEUE, ENDPOINT = "aws_sqs_queue.jobs", "aws_vpc_endpoint_policy.main"

ORGANIZATION = ("--account", REPOSITORY / "examples/organization")
VENDOR = {"AWS": "arn:aws:iam::999999999999:root"}
LAMBDA = trust({"Service": "lambda.amazonaws.com"})
OBJECTS = "arn:aws:s3:::data/*"
READ, EVERYTHING = allow("s3:GetObject", OBJECTS), allow("*")
NEW_QUEUE = {QUEUE: {"name": "jobs"}}


def app(*statements: dict, trusted: dict = LAMBDA, **attributes) -> dict:
    """Returns the role `app`, with an inline policy if there are statements."""
    role = {ROLE: {"name": "app", "assume_role_policy": policy(trusted)} | attributes}
    return role | (grant(policy(*statements)) if statements else {})


def grant(document, role=Ref(f"{ROLE}.id")) -> dict:
    return {GRANT: {"name": "p", "role": role, "policy": document}}


def hidden() -> dict:
    """Returns a role whose policy is unknown, because it names a new queue."""
    return NEW_QUEUE | app() | grant(Ref(f"{QUEUE}.arn"))


def share(principal, action="s3:GetObject", resource=OBJECTS, **elements) -> dict:
    return allow(action, resource, Principal=principal, **elements)


def bucket(*statements: dict) -> dict:
    attributes = {"bucket": Ref("aws_s3_bucket.data.id"), "policy": policy(*statements)}
    return {"aws_s3_bucket.data": {"bucket": "data"}} | ({BUCKET: attributes} if statements else {})


def unexamined(*statements: dict) -> dict:
    return {ENDPOINT: {"vpc_endpoint_id": "vpce-1234", "policy": policy(*statements)}}


def github(subject: str) -> dict:
    host = "token.actions.githubusercontent.com"
    condition = {"StringLike": {f"{host}:sub": subject}}
    principal = {"Federated": f"{IAM}:oidc-provider/{host}"}
    return trust(principal, "sts:AssumeRoleWithWebIdentity", Condition=condition)


def scp(statement: dict, name="guardrail") -> dict:
    """Returns an SCP on the unit of the account 222222222222 in `ORGANIZATION`."""
    return {
        SCP: {"name": name, "content": policy(statement)},
        SCP_ATTACHMENT: {"policy_id": Ref(f"{SCP}.id"), "target_id": "ou-ab12-workload"},
    }


def only_region(region: str) -> dict:
    return deny("*", Condition={"StringNotEquals": {"aws:RequestedRegion": region}})


def check_report(result: subprocess.CompletedProcess) -> dict:
    """Returns the JSON report, after checking the properties that every report has."""
    verdicts = {PASSED: "passed", FINDING: "failed", UNKNOWN: "unknown"}
    assert result.returncode in verdicts, result
    assert "tgzq" not in result.stdout, "the report shows a raw placeholder"
    report = json.loads(result.stdout)
    assert report["result"] == verdicts[result.returncode], result
    assert all(finding["addresses"] for finding in report["findings"]), result.stdout
    kinds = [finding["kind"] for finding in report["findings"] if not finding["accepted"]]
    assert kinds == sorted(kinds, key=KINDS.index)
    return report


def review(analyze, plan: dict, *args) -> dict:
    return check_report(analyze("review", plan, "--account-id", OWN, "-o", "json", *args))


def addresses(report: dict, kind: str) -> set[str]:
    findings = [finding for finding in report["findings"] if finding["kind"] == kind]
    return {address for finding in findings for address in finding["addresses"]}
