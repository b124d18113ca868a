"""An access review of 2,000 identities in Chromium. Run with `-s` to see the time of each step."""

import contextlib
import hashlib
import time

import pytest
from playwright.sync_api import expect

from support.aws import TRUST
from support.bulk import call_all
from support.chromium import launch_chromium
from support.cluster import ACCOUNT, dev_cluster
from support.console import Console
from support.sign_in import ConsoleCluster

pytestmark = [pytest.mark.timing, pytest.mark.timeout(1800)]

# The time that the reviewer may spend waiting for the console, which leaves most of a few minutes
# for reading and typing.
WAIT_SECONDS_MAX = 90


def fill_account(cluster: ConsoleCluster) -> None:
    """Creates 1,500 employees, 298 contractors, 200 roles and two reviewers."""
    iam = cluster.iam
    employees = [{"UserName": f"employee-{n:04}"} for n in range(1500)]
    contractors = [{"UserName": f"contractor-{n:03}"} for n in range(298)]
    call_all(cluster, "CreateUser", employees + contractors)
    roles = [{"RoleName": f"app-{n:03}", "AssumeRolePolicyDocument": TRUST} for n in range(200)]
    call_all(cluster, "CreateRole", roles)
    for group, policy, members in (
        ("staff", "IAMReadOnlyAccess", employees),
        ("platform", "AdministratorAccess", employees[:4]),
    ):
        iam.create_group(GroupName=group)
        iam.attach_group_policy(GroupName=group, PolicyArn=f"arn:aws:iam::aws:policy/{policy}")
        call_all(cluster, "AddUserToGroup", [user | {"GroupName": group} for user in members])
    for reviewer in ("mia", "tom"):
        cluster.create_user(reviewer, "*", "tidegate:*")


def test_review_of_2000_identities(tidegate):
    times = {}

    @contextlib.contextmanager
    def step(name: str):
        start = time.monotonic()
        yield
        times[name] = time.monotonic() - start
        print(f"{name}: {times[name]:.1f} s")

    with dev_cluster(tidegate, cls=ConsoleCluster) as cluster, launch_chromium() as chromium:
        fill_account(cluster)
        with Console(cluster, chromium, "mia") as console:
            page = console.page
            with step("start"):
                console.follow("Compliance", "Access reviews")
                console.submit("Start review", fields={"Name": "Second half of the year"})
                console.expect_text("0 of 2,000 decided")
            campaign = page.url.split("&")[0]
            with step("next page"):
                console.follow("Next page")
                expect(page.locator("tbody tr")).to_have_count(50)
                console.follow("First page")
            with step("administrators"):
                page.get_by_label("Administrators").check()
                console.expect_text("6 identities", "#matching")
                console.follow("Revoke employee-0003")
                console.submit("Revoke employee-0003", fields={"Reason": "Left the platform team"})
                console.follow("Keep all 4 undecided")
                console.submit("Keep 4 identities", fields={"Reason": "Platform team"})
            console.check_page("review-administrators")
            with step("contractors"):
                page.get_by_label("Administrators").uncheck()
                page.locator("main").get_by_label("Search").fill("contractor")
                console.follow("Revoke all 298 undecided")
                console.submit("Revoke 298 identities", fields={"Reason": "Contract ended"})
            with step("roles"):
                page.locator("main").get_by_label("Search").fill("")
                page.get_by_label("Kind").select_option("Role")
                console.follow("Keep all 200 undecided")
                console.submit("Keep 200 identities", fields={"Reason": "In use by applications"})
            with step("confirm the rest"):
                page.goto(campaign)
                console.follow("Keep all 1,496 undecided")
            console.check_page("review-confirm-all")
            with step("keep the rest"):
                console.submit("Keep 1,496 identities", fields={"Reason": "Matches the HR list"})
                console.expect_text("1,999 of 2,000 decided")

            cluster.iam.add_user_to_group(GroupName="platform", UserName="employee-0777")
            page.goto(campaign)
            console.reload_until("1,998 of 2,000 decided")
            with step("changed access"):
                console.follow("1 changed during the review", "Revoke employee-0777")
                console.submit("Revoke employee-0777", fields={"Reason": "Not approved"})
            with Console(cluster, chromium, "tom") as second, step("second reviewer"):
                second.page.goto(campaign)
                second.follow("Keep all 1 undecided")
                second.submit("Keep mia", fields={"Reason": "Security lead"})
            page.goto(campaign)
            console.open_form("Sign off")
            console.check_page("review-sign-off")
            page.keyboard.press("Escape")
            with step("sign off"):
                console.submit("Sign off")
                console.expect_text("300 revoked")
            with step("download"), page.expect_download() as download:
                page.get_by_role("link", name="Download result").click()
            result = download.value.path().read_bytes()
            assert hashlib.sha256(result).hexdigest() == page.inner_text("#digest")
            assert f"arn:aws:iam::{ACCOUNT}:user/employee-1499".encode() in result
            console.follow("Access reviews")
            console.expect_text("1,700 kept, 300 revoked")
            console.check_page("reviews")
    assert sum(times.values()) < WAIT_SECONDS_MAX, times
