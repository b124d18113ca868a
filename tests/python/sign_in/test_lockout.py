"""Failed attempts, lockout and password rules."""

import json
import re

from support.aws import assert_error
from support.cluster import ACCOUNT, NODES
from support.controlled_account import ControlledAccount
from support.sign_in import (
    NEW_PASSWORD,
    PASSWORD,
    SESSION_COOKIE,
    Browser,
    concurrently,
    fail_sign_ins,
    totp,
    user_with_mfa,
)
from support.wait import wait_until


def test_attempts_across_nodes_lock_at_exactly_five_and_ten(cluster):
    """Keycloak issue 34680."""
    own, anonymous = Browser(cluster).signed_in(cluster.create_user("ada")), Browser(cluster)
    fail_sign_ins(anonymous, "ada", 4)
    assert anonymous.at("n5").can_sign_in("ADA") and cluster.failed_attempts("ada") == 4, (
        "a correct password does not reset the counter"
    )
    fail_sign_ins(anonymous, "ada", 10)
    assert cluster.failed_attempts("ada") == 5 and not anonymous.can_sign_in("ada")
    fail_sign_ins(own, "ada", 4)
    assert own.can_sign_in("ada")
    fail_sign_ins(own, "ada", 1)
    assert (
        cluster.failed_attempts("ada") == 10 and not own.can_sign_in("ada") and own.is_signed_in()
    )


def test_lockout_survives_a_restart_of_all_nodes(cluster):
    """Keycloak issue 52126."""
    fail_sign_ins(Browser(cluster), cluster.create_user("bob"), 3)
    cluster.stop()
    cluster.start_nodes()
    fail_sign_ins(Browser(cluster), "bob", 2)
    cluster.stop()
    cluster.start_nodes()
    assert not Browser(cluster).can_sign_in("bob")


def test_no_attempt_is_lost_when_the_counter_resets(cluster):
    """Keycloak issue 52646."""
    fail_sign_ins(Browser(cluster), cluster.create_user("cem"), 5)
    cluster.advance_clock(28 * 60)
    assert not Browser(cluster).can_sign_in("cem")
    cluster.advance_clock(2 * 60)
    fail_sign_ins(Browser(cluster), "cem", 4)
    assert cluster.failed_attempts("cem") == 4 and Browser(cluster).can_sign_in("cem")


def test_concurrent_correct_sign_ins_all_succeed(cluster):
    """Keycloak issue 48272."""
    cluster.create_user("emil")
    assert all(concurrently(20, lambda n: Browser(cluster, NODES[n % 5]).can_sign_in("emil")))
    assert (
        len(
            cluster.tidegate_json("sign-in", "sessions", "emil", "--consistency", "strong")[
                "sessions"
            ]
        )
        == 20
    )


def test_password_reset_and_administrator_unlock(cluster):
    """Keycloak issue 45388."""
    fail_sign_ins(Browser(cluster), cluster.create_user("fay"), 5)
    cluster.iam.update_login_profile(UserName="fay", Password=NEW_PASSWORD)
    assert Browser(cluster, "n5").can_sign_in("fay", NEW_PASSWORD)
    fail_sign_ins(Browser(cluster), "fay", 5)
    cluster.tidegate("sign-in", "unlock", "fay")
    assert Browser(cluster).can_sign_in("fay", NEW_PASSWORD)


def test_failures_are_indistinguishable(cluster):
    """Response timing is checked in release/test_sign_in_timing.py."""
    fail_sign_ins(Browser(cluster), cluster.create_user("gus"), 5)
    cluster.create_user("hal")
    user_with_mfa(cluster, "ida")
    responses = set()
    for name, password, account in (
        ("gus", PASSWORD, ACCOUNT),
        ("hal", "x", ACCOUNT),
        ("ida", PASSWORD, ACCOUNT),
        ("who", "x", ACCOUNT),
        ("who", "x", "no-such-firm"),
    ):
        browser = Browser(cluster, "n4")
        first = browser.sign_in(name, password, account=account)
        second = browser.send("/signin/code", first.hidden | {"code": "12345"})
        responses.add(
            tuple(
                (
                    p.status,
                    len(p.text),
                    *sorted(p.headers),
                    re.sub('(value|options)=".*?"', "", p.text),
                )
                for p in (first, second)
            )
        )
    assert len(responses) == 1, responses


def test_password_change_revokes_known_browser_attempts(cluster):
    def recreate_login_profile(_, name):
        cluster.iam.delete_login_profile(UserName=name)
        cluster.iam.create_login_profile(UserName=name, Password=NEW_PASSWORD)

    def change_own_password(own, _):
        own.send("/me/password", {"old": PASSWORD, "new": NEW_PASSWORD, "again": NEW_PASSWORD})

    for name, change in (("xena", recreate_login_profile), ("xia", change_own_password)):
        own = Browser(cluster).signed_in(cluster.create_user(name, "iam:ChangePassword"))
        attacker = Browser(cluster).signed_in(name)
        change(own, name)
        fail_sign_ins(attacker, name, 7)
        assert cluster.failed_attempts(name) == 5
    assert own.can_sign_in("xia", NEW_PASSWORD)


def test_a_copied_seed_cookie_expires(cluster):
    account = ControlledAccount(cluster)
    account.create_user("ada")
    account.set_controls(require_mfa=True)
    browser, first = account.begin("ada")
    assert browser.sign_in("ada", account=account.id).codes[0] == first.codes[0]
    cluster.advance_clock(301)
    assert browser.sign_in("ada", account=account.id).codes[0] != first.codes[0]


def test_passwords_are_normalized(cluster):
    name = cluster.create_user("renee", "iam:ChangePassword")
    composed, decomposed = "\u00e9" * 15, "e\u0301" * 15
    update = cluster.iam.update_login_profile
    # This has 28 code points, but only 14 after normalization.
    assert_error("PasswordPolicyViolation", 400, update, UserName=name, Password=decomposed[2:])
    update(UserName=name, Password=decomposed)
    own = Browser(cluster).signed_in(name, composed)
    own.send("/me/password", {"old": decomposed, "new": composed * 2, "again": decomposed * 2})
    assert Browser(cluster).can_sign_in(name, decomposed * 2)


def test_modern_and_pci_password_rules(cluster):
    own, seed = user_with_mfa(cluster, "kim")

    def rejection(password):
        return assert_error(
            "PasswordPolicyViolation",
            400,
            cluster.iam.update_login_profile,
            UserName="lou",
            Password=password,
        )

    cluster.iam.update_login_profile(UserName=cluster.create_user("lou"), Password="tide" * 16)
    assert "commonly used password" in rejection("Password1") and Browser(cluster).can_sign_in(
        "lou", "tide" * 16
    )
    cluster.tidegate("sign-in", "set-rules", "pci", "--wait")
    assert "12 characters" in rejection("tide" * 16)
    fail_sign_ins(Browser(cluster), "kim", 5)
    page = own.sign_in("kim", code=totp(seed, cluster.now()))
    assert page.heading == "Set a new password", page
    assert (
        "last 4"
        in own.send("/signin/password", page.hidden | {"new": PASSWORD, "again": PASSWORD}).text
    )
    assert (
        own.send(
            "/signin/password", page.hidden | {"new": NEW_PASSWORD, "again": NEW_PASSWORD}
        ).location
        == "/"
    )
    assert cluster.failed_attempts("kim") == 5, "a code does not unlock"
    page = own.sign_in("lou", "tide" * 16)
    assert own.send(
        "/signin/password", page.hidden | {"new": NEW_PASSWORD, "again": NEW_PASSWORD}
    ).location == "/" and own.can_sign_in("lou", NEW_PASSWORD)
    cluster.advance_clock(90 * 86400)
    assert own.sign_in("lou", NEW_PASSWORD).heading == "Set a new password"
    assert own.can_sign_in("kim", NEW_PASSWORD, totp(seed, cluster.now()))
    cluster.tidegate("sign-in", "set-rules", "modern", "--wait")
    cluster.iam.update_account_password_policy(MaxPasswordAge=1, HardExpiry=True)
    assert own.sign_in("lou", NEW_PASSWORD).heading == "Your password has expired"
    cluster.iam.delete_account_password_policy()


def test_failure_uses_mfa_only_if_the_user_has_a_device(cluster):
    user_with_mfa(cluster, "has-device")
    cluster.create_user("no-device")

    def records(name: str) -> list[str]:
        found = cluster.tidegate_json(
            "audit", "search", "--event", "ConsoleLogin", "--limit", "1000"
        )
        return sorted(
            record["additionalEventData"]["MFAUsed"]
            for record in found["Records"]
            if record["userIdentity"].get("userName") == name and "errorMessage" in record
        )

    for name, expected in (("no-device", ["No", "No"]), ("has-device", ["No", "Yes"])):
        Browser(cluster, address="127.8.8.8").sign_in(name, "wrong", code="123456")
        wait_until(lambda: len(records(name)) == 2, "both steps are recorded")
        assert records(name) == expected


def test_sign_ins_are_audited_in_cloudtrail_format(cluster):
    browser, seed = user_with_mfa(cluster, "sam")
    browser.signed_in("sam", code=totp(seed, cluster.now())).sign_in("sam", "wrong")
    concurrently(10, lambda n: Browser(cluster, address="127.9.9.9").sign_in(f"{PASSWORD}{n}"))
    good = cluster.wait_for_record(
        "ConsoleLogin",
        "user/sam",
        '"MFAUsed": "Yes"',
        f'"MFAIdentifier": "arn:aws:iam::{ACCOUNT}:mfa/sam"',
    )
    wrong = cluster.wait_for_record(
        "ConsoleLogin", "user/sam", '"errorMessage": "Failed authentication"'
    )
    unknown = cluster.wait_for_record(
        "ConsoleLogin",
        "127.9.9.9",
        "HIDDEN_DUE_TO_SECURITY_REASONS",
        "No username found in supplied account",
    )
    search = "audit", "search", "--at", "n1", "--event", "ConsoleLogin", "--limit", "1000"
    rows = {row.split()[-1]: row for row in cluster.tidegate(*search).stdout.splitlines()}
    failed = cluster.tidegate(*search, "--failed").stdout
    assert " ok " in rows[good["eventID"]] and good["eventID"] not in failed
    for record in (wrong, unknown):
        assert record["errorMessage"] in rows[record["eventID"]] and record["eventID"] in failed
    assert len(cluster.tidegate_json("audit", "search", "--failed", "--limit", "2")["Records"]) == 2
    for record, outcome in ((good, "Success"), (wrong, "Failure"), (unknown, "Failure")):
        expected = {
            "eventSource": "signin.amazonaws.com",
            "eventType": "AwsConsoleSignIn",
            "readOnly": False,
            "requestParameters": None,
        }
        assert (
            record | expected | {"responseElements": {"ConsoleLogin": outcome}} == record
            and "errorCode" not in record
        ), record
        assert {"LoginTo", "MobileVersion", "MFAUsed"} <= record["additionalEventData"].keys()
    assert good["awsRegion"] == "us-east-1"
    cluster.wait_for_record("CheckMfa", "user/sam", "Virtual MFA")
    cluster.wait_for_record("Alarm", "CredentialSpraying", "127.9.9.0")
    written = (
        json.dumps(cluster.tidegate_json("audit", "search", "--limit", "1000"))
        + cluster.log.read_text()
    )
    assert not any(
        secret in written for secret in (PASSWORD, seed, browser.cookies[SESSION_COOKIE])
    )
