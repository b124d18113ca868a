"""Attempts to forge or omit global condition keys."""

import datetime

import pytest

from support import raw_http
from support.escalation import OpenCall, both_protocols, boto3_only, deny, grpc_only

pytestmark = pytest.mark.replicated


@both_protocols
def test_requested_region_cannot_be_chosen(env):
    """`aws:RequestedRegion` is `us-east-1` for IAM, whatever the caller signs."""
    own, other = (
        {"Condition": {"StringEquals": {"aws:RequestedRegion": r}}}
        for r in ("us-east-1", "mars-north-1")
    )
    env.assert_allowed(env.user({"Action": "iam:ListUsers", **own}), "ListUsers")
    eve = env.user({"Action": "iam:ListUsers", **other})
    env.assert_denied(eve, "ListUsers")
    eve.signer.region = "mars-north-1"
    response = env.call(eve, "IamService/ListUsers")
    assert not response.ok, "the signing region became aws:RequestedRegion"


@boto3_only
def test_requested_region_is_independent_of_signing_region(env):
    """Signing for another valid region does not bypass a deny on `aws:RequestedRegion`."""
    regions = ("eu-central-1", "us-east-1")
    for denied, expected in zip(regions, ("ok", "AccessDenied")):
        eve = env.user({"Action": "iam:ListUsers"}, deny("aws:RequestedRegion", denied))
        for signed in regions:

            def sign_for_region(request, region=signed, **_):
                request.context.setdefault("signing", {}).update(region=region)

            caller = env.connection.caller(eve.key)
            caller.client("iam").meta.events.register_first("before-sign.iam", sign_for_region)
            assert caller.call("iam ListUsers").code == expected, f"{denied=} {signed=}"


@boto3_only
def test_source_ip_ignores_forwarding_headers(env):
    """`aws:SourceIp` is the peer address, even if a read replica forwards the request."""
    forged = {"X-Forwarded-For": "10.1.1.1", "X-Real-Ip": "10.1.1.1", "Forwarded": "for=10.1.1.1"}
    for network, expected in (("127.0.0.0/8", "ok"), ("10.0.0.0/8", "AccessDenied")):
        eve = env.user(
            {"Action": "iam:CreateGroup", "Condition": {"IpAddress": {"aws:SourceIp": network}}}
        )
        for node in ("n1", "n4"):
            caller = env.connection.at(node).caller(eve.key)
            caller.client("iam").meta.events.register(
                "before-call.iam", lambda params, **_: params["headers"].update(forged)
            )
            response = caller.call("iam CreateGroup", {"GroupName": env.unique("New")})
            assert response.code == expected, f"{network} at {node}"


@boto3_only
@pytest.mark.parametrize(("key", "header"), [("UserAgent", b"user-agent"), ("Referer", b"referer")])
def test_header_that_is_not_ascii_is_still_tested(env, key, header):
    denies = deny(f"aws:{key}", "*banned*", operator="StringLike")
    eve = env.user({"Action": "iam:CreateGroup"}, denies)
    for node in ("n1", "n4"):
        endpoint = env.cluster.endpoint(node)
        for value, expected in ((b"fine \xff", 200), (b"banned \xff", 403)):
            fields = {"Action": "CreateGroup", "GroupName": env.unique("New")}
            request = raw_http.iam_request(endpoint, (eve.key.id, eve.key.secret), fields)
            request = request.replace(b"\r\n", b"\r\n%s: %s\r\n" % (header, value), 1)
            with raw_http.connect(env.cluster, endpoint["aws"]) as connection:
                assert raw_http.exchange(connection, request) == expected, f"{value} at {node}"


@both_protocols
def test_data_perimeter_keys_are_present(env):
    """The keys that AWS recommends for data perimeters are set in every request of a member."""
    env.organization()
    keys = (
        "PrincipalOrgID",
        "PrincipalOrgPaths",
        "ResourceOrgID",
        "ResourceAccount",
        "PrincipalIsAWSService",
        "ViaAWSService",
    )
    allow = {"Action": "iam:ListRoles"}
    missing = [
        {"Effect": "Deny", "Action": "*", "Condition": {"Null": {f"aws:{key}": "true"}}}
        for key in keys
    ]
    eve = env.user()
    env.set_policy(eve, allow, *missing)
    env.assert_allowed(eve, "ListRoles")
    foreign = {"StringNotEquals": {"aws:PrincipalOrgID": "o-elsewhere"}}
    env.set_policy(eve, allow, {"Effect": "Deny", "Action": "*", "Condition": foreign})
    env.assert_denied(eve, "ListRoles")


@grpc_only
def test_current_time_advances_for_open_calls(env):
    """A permission that expires also ends for calls and streams that are already open."""
    end = datetime.datetime.now(datetime.UTC) + datetime.timedelta(hours=1)
    until = {"Condition": {"DateLessThan": {"aws:CurrentTime": end.strftime("%Y-%m-%dT%H:%M:%SZ")}}}
    eve = env.user({"Action": ["iam:ListUsers", "tidegate:Authorize"], **until})
    colleague = env.user()
    request = {"request": {"principal": colleague.arn, "action": "iam:ListRoles", "resource": "*"}}
    call = OpenCall(eve, "IamService/ListUsers", {})
    stream = OpenCall(eve, "DecisionService/AuthorizeStream")
    before = stream.send(request)
    assert "decision" in before.body and "error" not in before.body["decision"], before
    # No other test in this module depends on the time.
    env.root.call_ok("ClusterService/SetClock", advance="7200s")
    env.assert_denied(eve, "ListUsers")
    after = stream.send(request)
    stream.close()
    assert call.send().code == "ACCESS_DENIED"
    assert not after.ok or "error" in after.body["decision"], after.body
