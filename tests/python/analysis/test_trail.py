"""`--trail` lists the logged calls that a change denies, and counts those it cannot decide."""

import gzip
import json
import shutil

import pytest

from support.analysis import (
    ERROR,
    FINDING,
    IAM,
    OWN,
    PASSED,
    UNKNOWN,
    USAGE,
    account,
    allow,
    deny,
    policy,
    role,
    trust,
)
from support.tools import REPOSITORY
from support.trail import APP, event, restrict_region

LAMBDA = trust({"Service": "lambda.amazonaws.com"})
ALL, OBJECT, HERE = allow("*"), "arn:aws:s3:::data/a", f"eu-west-1:{OWN}"
KEY = {"bucketName": "data", "key": "a"}
GET = event("s3:GetObject", KEY)
LOG = json.dumps({"Records": [GET, GET]}).encode()
OFFICE = {"IpAddress": {"aws:SourceIp": "203.0.113.0/24"}}
TAGGED = {"StringEquals": {"aws:ResourceTag/team": "${aws:PrincipalTag/team}"}}
MFA = {"Bool": {"aws:MultiFactorAuthPresent": "true"}}
GITHUB = "token.actions.githubusercontent.com"
PROVIDER = f"{IAM}:oidc-provider/{GITHUB}"


def app(*statements, **members) -> dict:
    return account(role("app", LAMBDA, *statements, **members))


def team(name: str) -> dict:
    return app(allow("*", Condition=TAGGED), Tags=[{"Key": "team", "Value": name}])


@pytest.fixture
def replay(analyze):
    """Returns the report, after checking the exit code and that each event has the same result."""

    def run(old, new, log, expected: str, *args) -> dict:
        result = analyze("compare", old, new, "--trail", log, "--fail-on=broken", "-ojson", *args)
        assert result.stdout, result.stderr
        report = json.loads(result.stdout)["replay"]
        counts = report["not_replayed"] | {
            k: report[f"{k}_events"] for k in ("broken", "unaffected")
        }
        assert counts.get(expected) == report["events"], report
        assert result.returncode == {"broken": FINDING, "unaffected": PASSED}.get(expected, UNKNOWN)
        return report

    return run


def test_region_scp_breaks_only_calls_in_a_closed_region(replay, tmp_path):
    old, deploy = REPOSITORY / "examples/organization", "arn:aws:iam::222222222222:role/deploy"
    times = [f"2026-03-0{day}T10:00:00Z" for day in (1, 3, 2)]
    log = {"Records": [event("s3:GetObject", KEY, deploy, eventTime=time) for time in times]}
    for region in ("eu-west-1", "us-east-1"):
        restrict_region(shutil.copytree(old, tmp_path / region), "222222222222", region)
    assert replay(old, "eu-west-1", log, "unaffected")["broken"] == []
    call = {"principal": deploy, "action": "s3:GetObject", "resource": OBJECT, "count": 3}
    assert replay(old, "us-east-1", log, "broken")["broken"] == [call | {"last_time": times[1]}]


@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        (app(ALL), account(role("other", LAMBDA)), "broken"),
        (app(ALL), app(allow("*", Condition=OFFICE)), "unaffected"),
        (app(ALL), app(allow("*", Condition=MFA)), "broken"),
        (app(ALL), app(ALL, deny("*", Condition=TAGGED)), "missing_detail"),
        (app(allow("*", Condition=TAGGED)), app(allow("s3:*", Condition=TAGGED)), "unaffected"),
        (app(allow("*", Condition=TAGGED)), app(ALL, deny("*", OBJECT)), "broken"),
        (team("a"), team("b"), "missing_detail"),
        (app(), app(), "denied_before"),
        (
            app(ALL),
            app(AttachedManagedPolicies=[{"PolicyArn": f"{IAM}:policy/x"}]),
            "unknown_policy",
        ),
    ],
)
def test_change(replay, old, new, expected):
    replay(old, new, GET, expected)


@pytest.mark.parametrize(
    ("call", "action", "resource"),
    [
        (event("s3:HeadObject", KEY), "s3:GetObject", OBJECT),
        (event("s3:GetObject", KEY | {"versionId": "1"}), "s3:GetObjectVersion", OBJECT),
        (event("s3:DeleteObjects", {"bucketName": "b"}), "s3:DeleteObject", "arn:aws:s3:::b/*"),
        (event("monitoring:ListDashboards"), "cloudwatch:ListDashboards", "*"),
        (event("iam:GetRole", {"roleName": "app"}), "iam:GetRole", APP),
        (
            event("lambda:GetFunction20150331v2", {"functionName": "f"}),
            "lambda:GetFunction",
            f"arn:aws:lambda:{HERE}:function:f",
        ),
        (
            event("sqs:SendMessageBatch", {"queueUrl": f"https://sqs.example/{OWN}/q"}),
            "sqs:SendMessage",
            f"arn:aws:sqs:{HERE}:q",
        ),
        (
            event("dynamodb:Query", {"tableName": "t", "indexName": "i"}),
            "dynamodb:Query",
            f"arn:aws:dynamodb:{HERE}:table/t/index/i",
        ),
        (
            event(
                "s3:Other",
                additionalEventData={
                    "decisions": [{"action": "s3:GetObject", "resource": OBJECT, "effect": "Allow"}]
                },
            ),
            "s3:GetObject",
            OBJECT,
        ),
    ],
)
def test_action_and_resource(replay, call, action, resource):
    needed = app(allow(action, resource))
    [broken] = replay(needed, app(), call, "broken")["broken"]
    assert (broken["action"], broken["resource"]) == (action, resource)
    replay(app(ALL), needed, call, "unaffected")


@pytest.mark.parametrize(
    ("call", "expected"),
    [
        (GET | {"errorCode": "AccessDenied"}, "failed"),
        (event("sts:GetCallerIdentity"), "no_permission_needed"),
        (event("s3:Frobnicate"), "unknown_action"),
        (event("s3:GetObject", KEY, f"{IAM}:role/gone"), "unknown_principal"),
        (event("s3:GetObject"), "missing_detail"),
        (event("s3:CopyObject", KEY), "missing_detail"),
        (event("lambda:CreateFunction20150331", {"functionName": "f", "role": APP}), "broken"),
        ({"hello": 1}, "invalid_event"),
    ],
)
def test_call_is_not_unaffected(replay, call, expected):
    replay(app(ALL), app(allow("s3:*", OBJECT), allow("lambda:*")), call, expected)


def test_an_id_that_fits_several_types_names_no_resource(replay):
    call = event("ssm:ListTagsForResource", {"resourceType": "Parameter", "resourceId": "/a"})
    replay(app(ALL), app(allow("ssm:*", f"arn:aws:ssm:{HERE}:parameter/a")), call, "missing_detail")
    assert [c["resource"] for c in replay(app(ALL), app(), call, "broken")["broken"]] == ["*"]


def github(subject: str) -> dict:
    condition = {"StringLike": {f"{GITHUB}:sub": subject}}
    return trust({"Federated": PROVIDER}, "sts:AssumeRoleWithWebIdentity", Condition=condition)


@pytest.mark.parametrize(
    ("trusted", "identity"),
    [
        (LAMBDA, {"type": "AWSService", "invokedBy": "lambda.amazonaws.com"}),
        (trust({"AWS": "999999999999"}), {"type": "AWSAccount", "accountId": "999999999999"}),
        (
            github("repo:a/*"),
            {"type": "WebIdentityUser", "identityProvider": PROVIDER, "userName": "repo:a/b"},
        ),
    ],
)
def test_outside_caller_needs_the_trust_policy(replay, trusted, identity):
    call = event(trusted["Action"], {"roleArn": APP}, userIdentity=identity)
    old = account(role("app", trusted))
    replay(old, old, call, "unaffected")
    replay(old, account(role("app", github("repo:c/*"))), call, "broken")
    replay(old, account(role("other", trusted)), call, "broken")


def test_directory_with_every_format(replay, tmp_path):
    permission = {"action": "s3:GetObject", "resource": OBJECT, "effect": "allow", "needed": True}
    access = {"service": "s3", "operation": "GetObject", "outcome": "forwarded", "principal": APP}
    folder = tmp_path / "logs/2026"
    folder.mkdir(parents=True)
    (folder / "two.json.gz").write_bytes(gzip.compress(LOG) * 2)
    (folder / "lines").write_text(f"{json.dumps(GET)}\n" * 2)
    (folder / "lookup").write_text(json.dumps({"Events": [{"CloudTrailEvent": json.dumps(GET)}]}))
    (folder / "access").write_text(json.dumps(access | {"permissions": [permission]}))
    (folder / "digest").write_text(json.dumps({"digestStartTime": "2026-03-01T10:00:00Z"}))
    assert replay(app(ALL), app(), "logs", "broken", "--trail", folder)["events"] == 8


@pytest.mark.parametrize(
    "content",
    [b"", b'{"Records": []}', LOG[:-2], LOG + b"x", gzip.compress(LOG)[:-4]],
    ids=["empty", "no-events", "truncated", "trailing", "truncated-gzip"],
)
def test_unusable_log_is_an_error(analyze, tmp_path, content):
    (tmp_path / "log").write_bytes(content)
    assert analyze("compare", app(ALL), app(ALL), "--trail", "log").returncode == ERROR


def test_the_size_of_an_event_is_limited_but_not_that_of_a_log(analyze, tmp_path):
    def replay_padded(megabytes: int, count: int):
        records = [GET | {"userAgent": "a" * (megabytes << 20)}] * count
        (tmp_path / "log").write_bytes(gzip.compress(json.dumps({"Records": records}).encode()))
        return analyze("compare", app(ALL), app(ALL), "--trail", "log")

    assert replay_padded(1, 6).returncode == PASSED
    assert "an event is larger than 4 MiB" in replay_padded(5, 1).stderr


def test_text_is_escaped_and_states_its_limits(analyze):
    call = event("s3:GetObject", KEY | {"key": "\x1b[2J"})
    text = analyze("compare", app(ALL), app(), "--trail", call).stdout
    assert "would break: s3:GetObject" in text and "often not logged" in text and "\x1b" not in text


def test_flags(analyze, replay):
    replay(app(ALL), app(), GET, "broken", "--principal", APP)
    replay(app(ALL), app(), GET, "other_principal", "--principal", f"{IAM}:root")
    assert analyze("compare", app(), app(), "--fail-on", "broken").returncode == USAGE
    assert analyze("compare", policy(ALL), policy(ALL), "--trail", GET).returncode == USAGE
