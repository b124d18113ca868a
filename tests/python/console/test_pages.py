"""Every page of the console in Chromium, on a cluster with three regions.

The tests share one account. The fixtures create its entities as the administrator mia.
"""

import json
import re
import shlex

import pytest
from playwright.sync_api import expect

from support.aws import aws_cli
from support.chromium import launch_chromium
from support.cluster import ACCOUNT, dev_cluster
from support.console import Console
from support.sign_in import PASSWORD, Browser, ConsoleCluster, policy
from support.wait import wait_until

REMOTE = "ap-southeast-2"
ARN = f"arn:aws:iam::{ACCOUNT}"
CAT = "arn:aws:s3:::photos/cat.jpg"
PHOTOS = {
    "Sid": "Photos",
    "Action": ["s3:GetObject", "s3:DeleteObject"],
    "Resource": "arn:aws:s3:::photos/*",
}
NO_PHOTOS = {"Sid": "NoPhotos", "Effect": "Deny", "Action": "s3:*", "Resource": PHOTOS["Resource"]}
XSS = "\"'></textarea></title><img src=x id=planted onerror=alert(1)><script>alert(1)</script>"


@pytest.fixture(scope="module")
def chromium():
    with launch_chromium() as chromium:
        yield chromium


@pytest.fixture(scope="module")
def cluster(tidegate):
    settings = '\n[[audit.decisions]]\nresource = "arn:aws:s3:::photos/*"\n'
    with dev_cluster(
        tidegate, cls=ConsoleCluster, settings=settings, log="warn,openraft=off"
    ) as cluster:
        cluster.create_user("mia", "*", "tidegate:*")
        for number in range(51):
            cluster.iam.create_user(UserName=f"worker-{number:02}")
        yield cluster


@pytest.fixture
def console(chromium, cluster):
    with Console(cluster, chromium, "mia") as console:
        yield console


@pytest.fixture
def heal(cluster):
    """Reconnects all regions after the test."""
    yield
    cluster.tidegate("cluster", "heal")
    cluster.wait_until_serving()


@pytest.fixture(scope="module")
def ada(chromium, cluster) -> tuple[str, str]:
    """Creates the user ada in the console, and returns her access key."""
    with Console(cluster, chromium, "mia") as console:
        console.follow("Users")
        console.submit("Make a user", fields={"Name": "ada", "First password": PASSWORD})
        console.expect_text("Saved. On all 5 nodes.", "#tray")
        console.submit("Make a key")
        keys = tuple(console.page.locator(".rows span").all_inner_texts())
        console.follow("I have copied it")
        assert keys[1] not in console.page.content()
        return keys


@pytest.fixture(scope="module")
def engineers(chromium, cluster, ada):
    """Creates the group engineers in the console, with two members and the policy photos."""
    with Console(cluster, chromium, "mia") as console:
        console.follow("Policies", "Make a policy")
        console.submit("Save", fields={"Name": "photos", "Policy text": policy(PHOTOS)})
        console.follow("Groups")
        console.submit("Make a group", fields={"Name": "engineers"})
        for user in ("ada", "worker-07"):
            console.submit("Add a user", fields={"User": user})
        form = console.open_form("Attach a policy", fields={"Policy": "phot"})
        expect(form.locator("option").first).to_have_attribute("value", f"{ARN}:policy/photos")
        console.page.keyboard.press("Escape")
        console.submit("Attach a policy", fields={"Policy": "photos"})


def test_link_delays_can_be_set(console):
    console.follow("Set distances, cuts and the clock")
    console.submit("Set the distance", "us-east-1", {"One way": "40ms"})
    console.submit("Set the distance", REMOTE, {"One way": "120ms"})
    console.expect_text("120 ms from home")
    console.check_page("development")


def test_user_list_is_paged_and_filtered(console):
    console.follow("Users")
    console.expect_text("52 users", "h1")
    console.follow("Show the next 50")
    expect(console.page.locator("tbody a")).to_have_text(["worker-49", "worker-50"])
    console.page.get_by_label("Find a user").press_sequentially("ER-1")
    console.expect_text("10 users", "h1")
    console.check_page("users")


def test_rejected_form_keeps_its_input(console):
    console.follow("Users")
    console.submit("Make a user", fields={"Name": "MIA"}, fails=True)
    expect(console.page.get_by_label("Name", exact=True)).to_have_value("MIA")
    console.check_page("failed-form")


def test_new_user_gets_default_policies_and_a_working_key(cluster, console, ada):
    assert len(cluster.iam.list_attached_user_policies(UserName="ada")["AttachedPolicies"]) == 2
    assert cluster.iam.get_login_profile(UserName="ada")["LoginProfile"]["PasswordResetRequired"]
    sts = cluster.client("sts", path="/strong", keys=ada)
    assert sts.get_caller_identity()["Arn"] == f"{ARN}:user/ada"
    console.page.goto("/user?name=ada")
    console.reload_until("by mia.")
    assert ada[1] not in console.page.content()


def test_displayed_cli_command_works(cluster, console, ada):
    console.page.goto("/user?name=ada")
    command = (
        console.open_form("Set a tag", fields={"Key": "team", "Value": "a b"})
        .locator("code")
        .text_content()
    )
    aws_cli(cluster.environment(), *shlex.split(command)[1:])
    console.page.reload()
    console.reload_until("a b\n")


def test_group_and_user_pages(console, engineers):
    console.follow("Groups", "engineers")
    console.check_page("group")
    console.follow("ada")
    console.check_page("user")


def test_why_page_explains_decisions(console, engineers):
    console.ask_why("s3:GetObject", "photos/cat.jpg")
    console.expect_text("ada may do s3:GetObject", "h1")
    console.ask_why("s3:GetObject", "photos")
    console.expect_text("allows it on arn:aws:s3:::photos/some-file.")
    console.ask_why("s3:ListBucket", "photos")
    console.expect_text("allows it on arn:aws:s3:::photos.")
    console.ask_why("s3:GetObject", "payroll/2026.csv")
    console.expect_text("ada may not do s3:GetObject", "h1")
    console.expect_text("Statement Photos of “photos” would, but only for arn:aws:s3:::photos/*")
    console.expect_text("arn:aws:s3:::payroll/2026.csv", ".ways")
    marked = "".join(console.page.locator(".hit").all_inner_texts())
    assert json.loads(marked)["Sid"] == "Photos", marked
    console.check_page("why")


def test_policy_editor_shows_findings_gains_and_losses(cluster, console, engineers):
    for _ in range(3):
        cluster.tidegate(
            "authorize", "s3:DeleteObject", CAT, "--principal", f"{ARN}:user/ada", "--at", "n1"
        )
    wait_until(
        lambda: len(cluster.tidegate_json("audit", "search", "--decisions")["Records"]) == 3,
        "three decisions",
    )
    # This user keeps the permission through another policy, and so loses nothing.
    cluster.allow("worker-07", PHOTOS)
    console.follow("Policies", "photos", "Edit the policy")
    draft = policy(
        PHOTOS | {"Action": ["s3:GetObject", "s3:PutObjct"]},
        {"Action": "iam:PassRole", "Resource": "*"},
    )
    console.page.get_by_label("Policy text").fill(draft[:-9])
    console.expect_text("Can’t tell", "#losses")
    console.page.get_by_label("Policy text").fill(json.dumps(json.loads(draft), indent=2))
    console.expect_text("Risk, line", "#findings")
    console.expect_text("ada can no longer do s3:DeleteObject", "#losses")
    console.expect_text("ada did so 3 times", "#losses")
    assert "worker-07" not in console.page.inner_text("#losses")
    console.check_page("editor")
    console.page.get_by_role("button", name="Write s3:PutObject").click()
    console.expect_text("s3:PutObject", "#gains")
    console.submit("Save")
    console.check_page("policy")
    console.follow("Compare")
    expect(console.page.locator(".hit").first).to_contain_text("s3:DeleteObject")
    console.check_page("versions")
    console.follow("Back to the policy")
    console.submit("Put in force")
    console.submit("Delete", "Versions")


def test_role_lifecycle_and_edit_conflicts(cluster, console, ada, engineers):
    console.follow("Roles", "Make a role")
    console.submit("Save", fields={"Name": "deploy"})
    console.follow("Edit the trust policy")
    console.page.get_by_label("Policy text").fill(
        policy({"Action": "sts:AssumeRole", "Principal": {"AWS": f"{ARN}:user/ada"}})
    )
    console.expect_text("any other user", "#losses")
    theirs = policy({"Action": "sts:AssumeRole", "Principal": {"AWS": f"{ARN}:user/worker-07"}})
    cluster.iam.update_assume_role_policy(RoleName="deploy", PolicyDocument=theirs)
    console.submit("Save", fails=True)
    console.expect_text("Somebody has changed this policy since you opened it")
    console.expect_text("worker-07", "#losses")
    console.submit("Save")
    sts = cluster.client("sts", path="/strong", keys=ada)
    sts.assume_role(RoleArn=f"{ARN}:role/deploy", RoleSessionName="release")
    console.follow("Write an inline policy")
    console.expect_text("deploy may do s3:GetObject", "#gains")
    console.page.get_by_label("Policy text").fill(
        policy(PHOTOS, {"Action": "shop:Refund", "Resource": "*"})
    )
    console.expect_text("deploy may do shop:Refund", "#gains")
    console.submit("Save", fields={"Name": "reads"})
    console.follow("Write an inline policy")
    console.submit("Save", fields={"Name": "READS"}, fails=True)
    console.expect_text("A policy with the name reads exists")
    console.submit("Save", fields={"Name": "draft"})
    console.follow("draft")
    cluster.iam.delete_role_policy(RoleName="deploy", PolicyName="draft")
    wait_until(
        lambda: (
            Browser(cluster, cookies=console.cookies())
            .send("/edit?kind=role&name=deploy&inline=draft")
            .status
            == 404
        ),
        "n1 has applied the deletion",
    )
    console.submit("Save", fields={"Policy text": policy(PHOTOS | {"Sid": "Rescued"})}, fails=True)
    console.expect_text(re.compile("The draft is not saved.*Rescued", re.S))
    console.page.goto("/role?name=deploy")
    console.submit("Set a boundary", fields={"Policy": "photos"})
    console.submit("Change", fields={"Description": "Ships the shop."})
    console.reload_until("from 127.0.0.1")
    console.check_page("role")
    console.submit("Void all sessions")
    console.follow("Back to deploy")
    console.submit("Remove", "Policies")
    console.submit("Delete", "Policies")
    console.submit("Delete the role")
    console.expect_text("No role", "h1")


def test_map_shows_a_change_propagating(cluster, console, engineers):
    console.follow("Map")
    cluster.iam.add_user_to_group(GroupName="engineers", UserName="mia")
    console.expect_text(re.compile("root added mia to engineers.*It was everywhere"), "#answer")
    console.expect_text(re.compile(r"after \d"), f"tr:has-text('{REMOTE}')")
    console.page.emulate_media(reduced_motion="no-preference")
    console.check_page("map")
    assert (
        console.page.evaluate(
            "document.querySelector('#replay').click(),"
            " document.querySelectorAll('.wide .ahead').length"
        )
        > 0
    )
    expect(console.page.locator(".ahead")).to_have_count(0)
    console.page.emulate_media(reduced_motion="reduce")


def test_pages_report_a_partitioned_region(cluster, console, engineers, heal):
    # The remote region must have acknowledged every change, and n1 must know that it has.
    console.ask_why("s3:GetObject", CAT)
    wait_until(
        lambda: console.page.reload() and "behind" not in console.page.inner_text(".says"),
        "all regions agree",
    )
    console.page.goto("/development")
    console.submit("Cut off", REMOTE)
    console.expect_text(f"{REMOTE} is cut off", "#warning")
    console.page.goto("/group?name=engineers")
    console.submit("Detach")
    console.expect_text(f"On 4 of 5 nodes, not yet in {REMOTE}", "#tray")
    console.follow("See it travel")
    console.expect_text("The change is on 4 of 5 nodes", "h1")
    console.check_page("map-cut")
    cluster.allow("ada", NO_PHOTOS)
    console.ask_why("s3:GetObject", CAT)
    console.reload_until(f"ada may not do s3:GetObject, except in {REMOTE}")
    console.expect_text("Yes, still", ".says")
    console.expect_text("Tried out")
    # The page inferred the decision of the remote region. Check that it was right.
    cluster.tidegate(
        "authorize", "s3:GetObject", CAT, "--principal", f"{ARN}:user/ada", "--at", "n5"
    )
    console.check_page("why-cut")
    console.page.goto(cluster.console_url("n5") + "/map")
    console.expect_text("This page may be old", "#warning")
    console.follow("Groups")
    console.submit("Make a group", fields={"Name": "stranded"}, fails=True)
    console.expect_text("Home has not answered in time", "dialog")
    cluster.tidegate("backup", "create", "--to", cluster.folder / "backups", "--at", "n1")
    console.page.goto("/cluster")
    console.expect_text("Gave a backup")
    console.expect_text("What to do")
    console.check_page("cluster")


def test_quarantine_during_a_partition(cluster, console, ada, heal):
    console.page.goto("/development")
    console.submit("Cut off", REMOTE)
    console.expect_text(f"{REMOTE} is cut off", "#warning")
    console.page.goto("/user?name=ada")
    console.submit("Quarantine ada", fields={"Reason": "key in a build log"})
    console.expect_text(re.compile("ada is denied on [1-4] of 5 nodes"), "h1")
    console.expect_text("--at n5")
    cluster.tidegate(
        "authorize", "iam:GetUser", "*", "--principal", f"{ARN}:user/ada", "--at", "n1", code=2
    )
    console.check_page("receipt")
    console.follow("Back to ada")
    console.expect_text("not confirmed", ".reach li:has-text('n5')")
    console.check_page("quarantined")
    # The quarantine follows a rename, and does not apply to a new user with the old name.
    cluster.iam.update_user(UserName="ada", NewUserName="ada-old")
    cluster.iam.create_user(UserName="ada")
    console.follow("Users")
    console.reload_until("ada-old")
    expect(console.page.locator("tr:has-text('quarantined') a")).to_have_text(["ada-old"])
    cluster.iam.delete_user(UserName="ada")
    cluster.iam.update_user(UserName="ada-old", NewUserName="ada")
    console.page.goto("/development")
    console.submit("Connect", REMOTE)
    expect(console.page.locator("#warning p")).to_have_count(0)
    console.page.goto("/user?name=ada")
    console.reload_until(f"{REMOTE}\ndenies")
    console.submit("Lift the quarantine")
    console.expect_text("Stop ada now", "aside")


def test_audit_search_and_event_pages(console, ada):
    console.follow("Home")
    console.check_page("home")
    console.follow("Audit")
    console.page.get_by_label("To", exact=True).fill("ada")
    expect(console.page).to_have_url(re.compile("on=ada"))
    console.check_page("audit")
    console.follow("CreateAccessKey")
    console.expect_text("mia gave ada an access key", "h1")
    console.expect_text("HeadlessChrome")
    console.check_page("event")
    console.follow("Ask why")
    console.expect_text("mia may do iam:CreateAccessKey", "h1")


def test_injected_markup_is_escaped(cluster, console):
    iam = cluster.client("iam", path="/read-your-writes", user_agent=XSS)
    condition = {"Condition": {"StringNotEquals": {"aws:UserAgent": XSS}}}
    trust = policy({"Action": "sts:AssumeRole", "Principal": {"AWS": f"{ARN}:root"}} | condition)
    path = "/\"><img/id='planted'/src=x>/"
    iam.create_role(
        RoleName="..",
        Path=path,
        Description=XSS,
        AssumeRolePolicyDocument=trust,
        Tags=[{"Key": "javascript:x", "Value": "onerror=x"}],
    )
    iam.put_role_policy(RoleName="..", PolicyName="x", PolicyDocument=policy(PHOTOS | condition))
    event = cluster.wait_for_record("PutRolePolicy", "planted")["eventID"]

    def assert_escaped() -> None:
        assert (
            "planted" in console.page.content()
            and not console.page.locator("#planted, main script").count()
        ), console.page.url

    pages = (
        f"/event?id={event}",
        f"/users?q={XSS}",
        f"/audit?who={XSS}",
        f"/why?who={XSS}&action={XSS}",
    )
    for address in (
        *pages,
        f"/why?who=..&action=s3:GetObject&on={CAT}",
        "/edit?kind=role&name=..&inline=x",
        "/roles",
    ):
        console.page.goto(address)
        assert_escaped()
    console.follow("..")
    command = (
        console.open_form("Set a tag", fields={"Key": "a", "Value": "\\';id #"})
        .locator("code")
        .text_content()
    )
    assert "type it yourself" in command, command
    console.page.keyboard.press("Escape")
    console.submit("Set a tag", fields={"Key": XSS}, fails=True)
    assert_escaped()
    console.page.keyboard.press("Escape")
    console.submit("Quarantine ..", fields={"Reason": XSS})
    assert_escaped()


def test_changes_can_be_held_and_the_clock_set(cluster, console):
    console.page.goto("/development")
    console.submit("Hold changes", REMOTE)
    cluster.iam.create_group(GroupName="late")
    console.reload_until("group/late created")
    for button in ("Release changes", "Stop it", "Move it forward", "Let it run"):
        console.submit(button)


def test_group_can_be_created_with_the_keyboard_alone(console):
    console.page.goto("/groups")
    for key in ("Tab", "Enter", "Tab", "Enter", *"keys", "Enter"):
        console.page.keyboard.press(key)
    console.expect_text("keys", "h1")
    console.page.wait_for_load_state()
    console.page.get_by_role("button", name="Delete the group").press("Enter")
    expect(console.page.locator(":focus")).to_have_text("Leave it")
    console.page.keyboard.press("Enter")
    expect(console.page.locator(":focus")).to_have_text("Delete the group")


def test_console_works_without_javascript(chromium, cluster, ada):
    cluster.allow("ada", NO_PHOTOS)
    with Console(cluster, chromium, "mia", java_script_enabled=False) as console:
        console.follow("Users")
        console.submit("Find", fields={"Find a user": "ad"})
        console.follow("ada", "own")
        console.submit("Check", fields={"Policy text": policy(PHOTOS)})
        console.expect_text("ada may do", "#gains")
        console.submit("Save")
        console.submit("Turn off")
        console.submit("Rename", fields={"New name": "lovelace"})
        console.expect_text("lovelace", "h1")
        console.expect_text("Turned off.")
        console.expect_text("by mia.")
    cluster.iam.update_user(UserName="lovelace", NewUserName="ada")


def test_read_only_user_sees_no_forms(chromium, cluster, ada):
    with Console(cluster, chromium, cluster.create_user("tom", "iam:Get*", "iam:List*")) as console:
        console.follow("Users", "ada")
        expect(console.page.locator("main form")).to_have_count(0)
        console.expect_text("“Make a key” needs iam:CreateAccessKey")
        console.check_page("few-rights")
        cluster.tidegate("sign-in", "revoke", "tom")
        console.expect_text("You are signed out", "#warning")
