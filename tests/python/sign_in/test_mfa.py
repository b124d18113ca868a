"""MFA devices and recovery codes."""

from support.cluster import ACCOUNT, NODES
from support.sign_in import (
    NEW_PASSWORD,
    PASSWORD,
    Browser,
    concurrently,
    fail_sign_ins,
    totp,
    user_with_mfa,
)
from support.wait import wait_until


def test_codes_are_single_use_and_failures_count_toward_lockout(cluster):
    own, seed = user_with_mfa(cluster, "jon")
    recovery_codes, code = own.send("/me/recovery-codes", {}).codes, totp(seed, cluster.now())
    assert not Browser(cluster).can_sign_in("jon", "wrong", code)
    ticket = Browser(cluster).sign_in("jon").hidden
    assert Browser(cluster).send("/signin/code", ticket | {"code": code}).status == 200, (
        "the ticket belongs to another browser"
    )
    assert (
        own.send(
            "/signin/password",
            own.sign_in("jon").hidden | {"new": NEW_PASSWORD, "again": NEW_PASSWORD},
        ).status
        == 200
    ), "MFA cannot be bypassed"
    for once in (code, recovery_codes[0]):
        assert (
            sum(
                concurrently(
                    3, lambda n: Browser(cluster, NODES[n + 2]).can_sign_in("jon", code=once)
                )
            )
            == 1
        )
    assert cluster.failed_attempts("jon") == 2
    fail_sign_ins(Browser(cluster), "jon", 3)
    assert not Browser(cluster).can_sign_in("jon", code=recovery_codes[1])
    assert own.can_sign_in("jon", code=recovery_codes[1]) and cluster.failed_attempts("jon") == 0


def test_removing_a_device_ends_sessions_and_pending_sign_ins(cluster):
    def remove(name):
        cluster.iam.deactivate_mfa_device(
            UserName=name, SerialNumber=f"arn:aws:iam::{ACCOUNT}:mfa/{name}"
        )

    attacker, _ = user_with_mfa(cluster, "walt")
    remove("walt")
    wait_until(lambda: not attacker.is_signed_in(), "the session ends")
    for name, stop in (
        ("wendy", remove),
        ("wim", lambda name: cluster.tidegate("sign-in", "revoke", name)),
    ):
        attacker, seed = user_with_mfa(cluster, name)
        cluster.iam.update_login_profile(
            UserName=name, Password=NEW_PASSWORD, PasswordResetRequired=True
        )
        page = attacker.send(
            "/signin/code",
            attacker.sign_in(name, NEW_PASSWORD).hidden | {"code": totp(seed, cluster.now())},
        )
        assert page.heading == "Set a new password"
        stop(name)
        assert (
            "The page has expired"
            in attacker.send(
                "/signin/password",
                page.hidden | {"new": NEW_PASSWORD * 2, "again": NEW_PASSWORD * 2},
            ).text
        )


def test_quarantine_lists_credentials_created_for_others(cluster):
    key = cluster.iam.create_access_key(
        UserName=cluster.create_user("zack", "iam:UpdateLoginProfile")
    )["AccessKey"]
    cluster.create_user("zeno", "iam:*")
    cluster.client(
        "iam", "n1", "/strong", keys=(key["AccessKeyId"], key["SecretAccessKey"])
    ).update_login_profile(UserName="zeno", Password=NEW_PASSWORD)
    attacker = Browser(cluster).signed_in("zeno", NEW_PASSWORD)
    for _ in range(2):
        page = attacker.send("/me/app")
        assert (
            attacker.send(
                "/me/app", page.hidden | {"code": totp(page.codes[0], cluster.now())}
            ).location
            == "/"
        )
    assert (
        attacker.send(
            "/me/password",
            {"old": NEW_PASSWORD, "new": NEW_PASSWORD * 2, "again": NEW_PASSWORD * 2},
        ).status
        == 303
    )
    left = cluster.tidegate_json("quarantine", "add", key["AccessKeyId"], "--reason", "test")[
        "accepted"
    ]["remaining"]
    devices = {f"MFA device arn:aws:iam::{ACCOUNT}:mfa/{name}" for name in ("zeno", "zeno-2")}
    assert {one["description"] for one in left} == {"password of zeno"} | devices, left


def test_recovery_codes_are_deleted_with_any_device_or_the_password(cluster):
    def remove(name):
        cluster.iam.deactivate_mfa_device(
            UserName=name, SerialNumber=f"arn:aws:iam::{ACCOUNT}:mfa/{name}-2"
        )

    def recreate_login_profile(name):
        cluster.iam.delete_login_profile(UserName=name)
        cluster.iam.create_login_profile(UserName=name, Password=PASSWORD)

    for name, clean in (("zita", remove), ("zora", recreate_login_profile)):
        attacker, _ = user_with_mfa(cluster, name)
        page = attacker.send("/me/app")
        attacker.send("/me/app", page.hidden | {"code": totp(page.codes[0], cluster.now())})
        first, second, *_ = attacker.send("/me/recovery-codes", {}).codes
        assert Browser(cluster).can_sign_in(name, code=first)
        clean(name)
        assert not Browser(cluster).can_sign_in(name, code=second)
