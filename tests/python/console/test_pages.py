"""Every page of the console in Chromium, on a cluster with three regions.

The tests share one account. The fixtures create its entities as the administrator mia.
"""

import json
import re
import shlex

import pytest
from playwright.sync_api import expect

from support.aws import aws_cli
from support.cluster import ACCOUNT, dev_cluster
from support.console import Console
from support.sign_in import PASSWORD, Browser, ConsoleCluster, policy
from support.wait import wait_until

pytestmark = pytest.mark.slow

REMOTE = "ap-southeast-2"
ARN = f"arn:aws:iam::{ACCOUNT}"
CAT = "arn:aws:s3:::photos/cat.jpg"
PHOTOS = {
    "Sid": "Photos",
    "Action": ["s3:GetObject", "s3:DeleteObject"],
    "Resource": "arn:aws:s3:::photos/*",
}
NO_PHOTOS = {"Sid": "NoPhotos", "Effect": "Deny", "Action": "s3:*", "Resource": PHOTOS["Resource"]}
XSS = "\"'></textarea></title><img src=x id=injected onerror=alert(1)><script>alert(1)</script>"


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
    """Creates the user ada in the console, and returns the access key."""
    with Console(cluster, chromium, "mia") as console:
        console.follow("Users", "Create user")
        console.submit("Create user", fields={"Name": "ada", "Initial password": PASSWORD})
        console.follow("View ada")
        console.expect_text("Saved. Propagated to all 5 nodes.", "#toast")
        console.submit("Create access key")
        keys = tuple(console.page.locator(".rows span").all_inner_texts())
        console.follow("Done")
        assert keys[1] not in console.page.content()
        return keys


@pytest.fixture(scope="module")
def engineers(chromium, cluster, ada):
    """Creates the group engineers in the console, with two members and the policy photos."""
    with Console(cluster, chromium, "mia") as console:
        console.follow("Policies", "Create policy")
        console.submit("Save", fields={"Name": "photos", "Policy document": policy(PHOTOS)})
        console.follow("Groups")
        console.submit("Create group", fields={"Name": "engineers"})
        for user in ("ada", "worker-07"):
            console.submit("Add user", fields={"User": user})
        form = console.open_form("Attach policy", fields={"Policy": "phot"})
        expect(form.locator("option").first).to_have_attribute("value", f"{ARN}:policy/photos")
        console.page.keyboard.press("Escape")
        console.submit("Attach policy", fields={"Policy": "photos"})


def test_link_delays_can_be_set(console):
    console.follow("Inject faults or set the clock")
    console.submit("Set latency", "us-east-1", {"One-way latency": "40ms"})
    console.submit("Set latency", REMOTE, {"One-way latency": "120ms"})
    console.expect_text("120 ms from the home region")
    console.check_page("development")


def test_user_list_is_paged_and_filtered(console):
    console.follow("Users")
    console.expect_text("52 users", "h1")
    console.follow("Show next 50")
    expect(console.page.locator("tbody a")).to_have_text(["worker-49", "worker-50"])
    console.page.get_by_label("Search by user name").press_sequentially("ER-1")
    console.expect_text("10 users", "h1")
    console.check_page("users")


def test_rejected_form_keeps_its_input(console):
    console.follow("Users", "Create user")
    console.submit("Create user", fields={"Name": "MIA"}, fails=True)
    expect(console.page.get_by_label("Name", exact=True)).to_have_value("MIA")
    console.check_page("failed-form")


def test_failure_shows_the_hint_after_the_message(cluster, console):
    tags = [{"Key": f"k{number}", "Value": ""} for number in range(50)]
    cluster.iam.tag_user(UserName="worker-00", Tags=tags)
    console.page.goto("/user?name=worker-00")
    console.submit("Add tag", fields={"Key": "more"}, fails=True)
    console.expect_text("has reached the maximum limit. The limit is 50.", "#failure")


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
        console.open_form("Add tag", fields={"Key": "team", "Value": "a b"})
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


def test_simulator_explains_decisions(console, engineers):
    console.simulate("s3:GetObject", "photos/cat.jpg")
    console.expect_text("ada is allowed to perform s3:GetObject", "h1")
    console.simulate("s3:GetObject", "photos")
    console.expect_text("allows it on arn:aws:s3:::photos/some-file.")
    console.simulate("s3:ListBucket", "photos")
    console.expect_text("allows it on arn:aws:s3:::photos.")
    console.simulate("s3:GetObject", "payroll/2026.csv")
    console.expect_text("ada is not allowed to perform s3:GetObject", "h1")
    console.expect_text(
        "Statement Photos of “photos” would allow it, but only for arn:aws:s3:::photos/*"
    )
    console.expect_text("arn:aws:s3:::payroll/2026.csv", ".fixes")
    marked = "".join(console.page.locator(".highlight").all_inner_texts())
    assert json.loads(marked)["Sid"] == "Photos", marked
    console.check_page("simulator")


def test_resources_show_owner_policy_and_public_status(cluster, console, ada):
    site, ledgers = "arn:aws:s3:::site", "arn:aws:s3:::ledgers"
    read = {"Sid": "Read", "Principal": "*", "Action": "s3:GetObject"}
    cluster.register_bucket(site, read | {"Resource": f"{site}/*"})
    cluster.register_bucket(
        ledgers, read | {"Resource": f"{ledgers}/*"}, restrict_public_buckets=True
    )
    console.follow("Resources")
    expect(console.page.locator(".rows b")).to_have_text(["Public access blocked", "Public"])
    console.check_page("resources")
    console.follow("ledgers", "Simulate an anonymous request")
    console.expect_text("RestrictPublicBuckets is set", ".lead")
    console.follow("Resources", "site")
    console.expect_text(f"Account {ACCOUNT}")
    console.check_page("resource")
    console.follow("Simulate an anonymous request")
    console.expect_text("anonymous is allowed to perform s3:GetObject", "h1")
    console.expect_text("Statement Read of the resource policy of “site” allows it", ".lead")
    marked = "".join(console.page.locator(".highlight").all_inner_texts())
    assert json.loads(marked)["Sid"] == "Read", marked
    console.check_page("simulator-anonymous")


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
    console.follow("Policies", "photos", "Edit policy")
    draft = policy(
        PHOTOS | {"Action": ["s3:GetObject", "s3:PutObjct"]},
        {"Action": "iam:PassRole", "Resource": "*"},
    )
    console.page.get_by_label("Policy document").fill(draft[:-9])
    console.expect_text("Unable to determine", "#losses")
    console.page.get_by_label("Policy document").fill(json.dumps(json.loads(draft), indent=2))
    console.expect_text("Security warning, line", "#findings")
    console.expect_text("ada can no longer perform s3:DeleteObject", "#losses")
    console.expect_text("ada used this at least 3 times", "#losses")
    assert "worker-07" not in console.page.inner_text("#losses")
    console.check_page("editor")
    console.page.get_by_role("button", name="Replace with s3:PutObject").click()
    console.expect_text("s3:PutObject", "#gains")
    console.submit("Save")
    console.check_page("policy")
    console.follow("Compare")
    expect(console.page.locator(".highlight").first).to_contain_text("s3:DeleteObject")
    console.check_page("versions")
    console.follow("Back to policy")
    console.submit("Set as default")
    console.submit("Delete", "Versions")


def test_role_lifecycle_and_edit_conflicts(cluster, console, ada, engineers):
    console.follow("Roles", "Create role")
    console.submit("Review role", fields={"Name": "deploy"})
    console.submit("Create role")
    console.follow("View deploy", "Edit trust policy")
    console.page.get_by_label("Policy document").fill(
        policy({"Action": "sts:AssumeRole", "Principal": {"AWS": f"{ARN}:user/ada"}})
    )
    console.expect_text("any other user", "#losses")
    theirs = policy({"Action": "sts:AssumeRole", "Principal": {"AWS": f"{ARN}:user/worker-07"}})
    cluster.iam.update_assume_role_policy(RoleName="deploy", PolicyDocument=theirs)
    console.submit("Save", fails=True)
    console.expect_text("This policy has changed since you opened it")
    console.expect_text("worker-07", "#losses")
    console.submit("Save")
    sts = cluster.client("sts", path="/strong", keys=ada)
    sts.assume_role(RoleArn=f"{ARN}:role/deploy", RoleSessionName="release")
    console.follow("Create inline policy")
    console.expect_text("deploy can perform s3:GetObject", "#gains")
    console.page.get_by_label("Policy document").fill(
        policy(PHOTOS, {"Action": "shop:Refund", "Resource": "*"})
    )
    console.expect_text("deploy can perform shop:Refund", "#gains")
    console.submit("Save", fields={"Name": "reads"})
    console.follow("Create inline policy")
    console.submit("Save", fields={"Name": "READS"}, fails=True)
    console.expect_text("A policy named reads already exists")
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
    console.submit(
        "Save", fields={"Policy document": policy(PHOTOS | {"Sid": "Rescued"})}, fails=True
    )
    console.expect_text(re.compile("Your draft was not saved.*Rescued", re.S))
    console.page.goto("/role?name=deploy")
    console.submit("Set permissions boundary", fields={"Policy": "photos"})
    console.submit("Edit", fields={"Description": "Ships the shop."})
    console.reload_until("from 127.0.0.1")
    console.check_page("role")
    console.submit("Revoke active sessions")
    console.follow("Back to deploy")
    console.submit("Remove", "Policies")
    console.submit("Delete", "Policies")
    console.follow("Delete role")
    console.submit("Delete role")
    console.expect_text("No role found", "h1")


def test_propagation_page_shows_a_change_propagating(cluster, console, engineers):
    console.follow("Propagation")
    cluster.iam.add_user_to_group(GroupName="engineers", UserName="mia")
    console.expect_text(re.compile("root added mia to engineers.*It reached all nodes"), "#summary")
    console.expect_text(re.compile(r"after \d"), f"tr:has-text('{REMOTE}')")
    console.page.emulate_media(reduced_motion="no-preference")
    console.check_page("propagation")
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
    console.simulate("s3:GetObject", CAT)
    wait_until(
        lambda: console.page.reload() and "behind" not in console.page.inner_text(".decisions"),
        "all regions agree",
    )
    console.page.goto("/development")
    console.submit("Partition", REMOTE)
    console.expect_text(f"{REMOTE} is partitioned", "#warning")
    console.page.goto("/group?name=engineers")
    console.submit("Detach")
    console.expect_text(f"Propagated to 4 of 5 nodes; waiting for {REMOTE}", "#toast")
    console.follow("View propagation")
    console.expect_text("The change has reached 4 of 5 nodes", "h1")
    console.check_page("propagation-partitioned")
    cluster.allow("ada", NO_PHOTOS)
    console.simulate("s3:GetObject", CAT)
    console.reload_until(f"ada is not allowed to perform s3:GetObject, except in {REMOTE}")
    console.expect_text("Still allowed", ".decisions")
    console.expect_text("Verified: with")
    # The page inferred the decision of the remote region. Check that it was right.
    cluster.tidegate(
        "authorize", "s3:GetObject", CAT, "--principal", f"{ARN}:user/ada", "--at", "n5"
    )
    console.check_page("simulator-partitioned")
    console.page.goto(cluster.console_url("n5") + "/propagation")
    console.expect_text("This page may be stale", "#warning")
    console.follow("Groups")
    console.submit("Create group", fields={"Name": "stranded"}, fails=True)
    console.expect_text("The home region did not respond in time", "dialog")
    cluster.tidegate("backup", "create", "--to", cluster.folder / "backups", "--at", "n1")
    console.page.goto("/cluster")
    console.expect_text("Last backup")
    console.expect_text("To fix:")
    console.check_page("cluster")


def test_quarantine_during_a_partition(cluster, console, ada, heal):
    console.page.goto("/development")
    console.submit("Partition", REMOTE)
    console.expect_text(f"{REMOTE} is partitioned", "#warning")
    console.page.goto("/user?name=ada")
    console.submit("Quarantine ada", fields={"Reason": "key in a build log"})
    console.expect_text(re.compile("ada is quarantined on [1-4] of 5 nodes"), "h1")
    console.expect_text("--at n5")
    cluster.tidegate(
        "authorize", "iam:GetUser", "*", "--principal", f"{ARN}:user/ada", "--at", "n1", code=2
    )
    console.check_page("receipt")
    console.follow("Back to ada")
    console.expect_text("Not confirmed", ".node-status li:has-text('n5')")
    console.check_page("quarantined")
    # Leave the user's page first, because it polls and would not find the renamed user.
    console.follow("Users")
    # The quarantine follows a rename, and does not apply to a new user with the old name.
    cluster.iam.update_user(UserName="ada", NewUserName="ada-old")
    cluster.iam.create_user(UserName="ada")
    console.reload_until("ada-old")
    expect(console.page.locator("tr:has-text('quarantined') a")).to_have_text(["ada-old"])
    cluster.iam.delete_user(UserName="ada")
    cluster.iam.update_user(UserName="ada-old", NewUserName="ada")
    console.page.goto("/development")
    console.submit("Reconnect", REMOTE)
    expect(console.page.locator("#warning p")).to_have_count(0)
    console.page.goto("/user?name=ada")
    console.reload_until(f"{REMOTE}\nEnforced")
    console.submit("Lift quarantine")
    console.expect_text("A quarantine immediately denies all requests", "aside")


def test_audit_search_and_event_pages(console, ada):
    console.follow("Home")
    console.check_page("home")
    console.follow("Audit")
    console.page.get_by_label("Resource", exact=True).fill("ada")
    expect(console.page).to_have_url(re.compile("resource=ada"))
    console.check_page("audit")
    console.follow("CreateAccessKey")
    console.expect_text("mia created an access key for ada", "h1")
    console.expect_text("HeadlessChrome")
    console.check_page("event")
    console.follow("Open in simulator")
    console.expect_text("mia is allowed to perform iam:CreateAccessKey", "h1")


def test_injected_markup_is_escaped(cluster, console):
    iam = cluster.client("iam", path="/read-your-writes", user_agent=XSS)
    condition = {"Condition": {"StringNotEquals": {"aws:UserAgent": XSS}}}
    trust = policy({"Action": "sts:AssumeRole", "Principal": {"AWS": f"{ARN}:root"}} | condition)
    path = "/\"><img/id='injected'/src=x>/"
    iam.create_role(
        RoleName="..",
        Path=path,
        Description=XSS,
        AssumeRolePolicyDocument=trust,
        Tags=[{"Key": "javascript:x", "Value": "onerror=x"}],
    )
    iam.put_role_policy(RoleName="..", PolicyName="x", PolicyDocument=policy(PHOTOS | condition))
    event = cluster.wait_for_record("PutRolePolicy", "injected")["eventID"]

    def assert_escaped() -> None:
        assert (
            "injected" in console.page.content()
            and not console.page.locator("#injected, main script").count()
        ), console.page.url

    pages = (
        f"/event?id={event}",
        f"/users?q={XSS}",
        f"/audit?principal={XSS}",
        f"/simulator?principal={XSS}&action={XSS}",
    )
    for address in (
        *pages,
        f"/simulator?principal=..&action=s3:GetObject&resource={CAT}",
        "/edit?kind=role&name=..&inline=x",
        "/roles",
    ):
        console.page.goto(address)
        assert_escaped()
    console.follow("..")
    command = (
        console.open_form("Add tag", fields={"Key": "a", "Value": "\\';id #"})
        .locator("code")
        .text_content()
    )
    assert "type it yourself" in command, command
    console.page.keyboard.press("Escape")
    console.submit("Add tag", fields={"Key": XSS}, fails=True)
    assert_escaped()
    console.page.keyboard.press("Escape")
    console.submit("Quarantine ..", fields={"Reason": XSS})
    assert_escaped()


def test_changes_can_be_held_and_the_clock_set(cluster, console):
    console.page.goto("/development")
    console.submit("Hold changes", REMOTE)
    cluster.iam.create_group(GroupName="late")
    console.reload_until("group/late created")
    for button in ("Release changes", "Freeze", "Advance clock", "Resume"):
        console.submit(button)


def test_group_can_be_created_with_the_keyboard_alone(console):
    console.page.goto("/groups")
    for key in ("Tab", "Enter", "Tab", "Enter", *"keys", "Enter"):
        console.page.keyboard.press(key)
    console.expect_text("keys", "h1")
    console.page.wait_for_load_state()
    console.page.get_by_role("button", name="Rename").press("Enter")
    expect(console.page.locator(":focus")).to_have_value("keys")
    console.page.keyboard.press("Escape")
    expect(console.page.locator(":focus")).to_have_text("Rename")


def test_console_works_without_javascript(chromium, cluster, ada):
    cluster.allow("ada", NO_PHOTOS)
    with Console(cluster, chromium, "mia", java_script_enabled=False) as console:
        console.follow("Users")
        console.submit("Search", fields={"Search by user name": "ad"})
        console.follow("ada", "own")
        console.submit("Validate", fields={"Policy document": policy(PHOTOS)})
        console.expect_text("ada can perform", "#gains")
        console.submit("Save")
        console.submit("Deactivate")
        console.submit("Rename", fields={"New name": "lovelace"})
        console.expect_text("lovelace", "h1")
        console.expect_text("Inactive.")
        console.expect_text("by mia.")
    cluster.iam.update_user(UserName="lovelace", NewUserName="ada")


def test_read_only_user_sees_no_forms(chromium, cluster, ada):
    with Console(cluster, chromium, cluster.create_user("tom", "iam:Get*", "iam:List*")) as console:
        console.follow("Users", "ada")
        expect(console.page.locator("main form")).to_have_count(0)
        console.expect_text("“Create access key” requires iam:CreateAccessKey")
        console.check_page("read-only")
        cluster.tidegate("sign-in", "revoke", "tom")
        console.expect_text("You have been signed out", "#warning")
