"""The backup flags and signature counters of passkeys."""

import secrets

import pytest

from support.passkey import BACKED_UP, BACKUP_ELIGIBLE, Passkey, add_passkey, passkey_form
from support.sign_in import Browser

SYNCED = BACKUP_ELIGIBLE | BACKED_UP


def new_user(cluster) -> Browser:
    return Browser(cluster).signed_in(cluster.create_user(secrets.token_hex(4), "iam:*"))


def check(cluster, passkey: Passkey, steps: list[tuple[int, int, bool]]) -> None:
    """Registers a passkey. Each step has backup flags, a counter and whether a sign-in works."""
    add_passkey(new_user(cluster), passkey)
    for step in steps:
        passkey.backup_flags, passkey.counter, is_accepted = step
        assert passkey.can_sign_in(Browser(cluster)) == is_accepted, step


@pytest.mark.parametrize("registered", [0, BACKUP_ELIGIBLE, SYNCED])
def test_backup_flags_can_change(cluster, registered):
    later = [registered, SYNCED, BACKUP_ELIGIBLE, SYNCED, 0, BACKED_UP]
    check(cluster, Passkey(registered), [(flags, 0, flags != BACKED_UP) for flags in later])


def test_a_backup_without_eligibility_cannot_be_registered(cluster):
    browser = new_user(cluster)
    form = passkey_form(browser, browser.send("/me/passkey"), Passkey(BACKED_UP))
    assert "The passkey was not added" in browser.send("/me/passkey", form).text


def test_only_a_device_bound_passkey_must_increase_its_counter(cluster):
    bound = [(0, 5, False), (0, 0, False), (0, 7, True), (0, 7, False), (0, 6, False)]
    synced = [(SYNCED, 0, True), (SYNCED, 20, True), (SYNCED, 3, True)]
    check(cluster, Passkey(counter=5), [*bound, *synced, (0, 7, False), (0, 8, True)])
