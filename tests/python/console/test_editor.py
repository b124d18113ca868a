"""The policy editor, and the drafts and redirects that preserve a user's work and place."""

import html
import json
import re
import urllib.parse

import pytest
from playwright.sync_api import expect

from support.callers import Connection
from support.cluster import ACCOUNT
from support.console import Console
from support.sign_in import PASSWORD, SESSION_COOKIE, Browser, policy
from support.tenant_organization import TenantOrganization

pytestmark = pytest.mark.slow

AUTHOR, COLLEAGUE = "editor-author", "editor-colleague"
NEW_POLICY = "/edit?kind=policy"
STORAGE = "JSON.stringify([localStorage, sessionStorage])"


@pytest.fixture(scope="module")
def cluster(shared_cluster):
    for name in (AUTHOR, COLLEAGUE):
        shared_cluster.create_user(name, "*", "tidegate:*")
    return shared_cluster


@pytest.fixture
def console(chromium, cluster):
    with Console(cluster, chromium, AUTHOR) as console:
        yield console


def document(sid: str) -> str:
    return policy({"Sid": sid, "Action": "s3:GetObject", "Resource": "*"})


def editor(page):
    return page.get_by_label("Policy document")


def put_policy(cluster, name: str, sid: str) -> str:
    """Saves an inline policy, and returns the path of its editor."""
    cluster.iam.put_user_policy(UserName=COLLEAGUE, PolicyName=name, PolicyDocument=document(sid))
    return f"/edit?kind=user&name={COLLEAGUE}&inline={name}"


def sign_in(page, user: str) -> None:
    page.get_by_label("Account ID or alias").fill(ACCOUNT)
    page.get_by_label("User name").fill(user)
    page.get_by_label("Password").fill(PASSWORD)
    with page.expect_navigation():
        page.keyboard.press("Enter")


def test_format_changes_only_whitespace(cluster):
    browser = Browser(cluster).signed_in(AUTHOR)

    def format_text(text: str) -> tuple[str, bool]:
        page = browser.send(NEW_POLICY, {"PolicyDocument": text, "format": "true"}).text
        result = re.search("<textarea[^>]*>\n(.*)</textarea>", page, re.S)[1]
        return html.unescape(result), "Not formatted" in page

    assert format_text('{"b":1.0E2,"b":[ ],"1":"\\u0041 \\",{"}') == (
        '{\n  "b": 1.0E2,\n  "b": [],\n  "1": "\\u0041 \\",{"\n}',
        False,
    )
    for invalid in ('{"a": 1 2}', '{"a": [1,]}', "{} {}", "", "[" * 5000):
        assert format_text(invalid) == (invalid, True)


def test_sign_in_returns_to_the_page_of_a_form(cluster):
    browser, path = Browser(cluster), "/users?q=a%2Bb&after=m"
    location = browser.send(path, {"Action": "CreateUser", "UserName": "never"}).location
    form = browser.send(location).hidden
    # Neither another tab nor the expiry of the cookie changes the destination.
    browser.send("/signin?next=/groups")
    credentials = {"account": ACCOUNT, "user": AUTHOR, "password": PASSWORD}
    assert browser.send("/signin", form | credentials).location == path
    assert browser.sign_in(AUTHOR).location == "/"
    evil = credentials | {"next": "//evil.example"}
    assert browser.send("/signin", evil).location == "/"
    assert Browser(cluster).send("/suggestions", sec_fetch_dest="empty").location == "/signin"


def test_editor_completes_highlights_and_formats(console):
    page = console.page
    page.goto(NEW_POLICY)
    editor(page).fill('{"Statement":{"Effect":"Allow","Resource":"*","Action":[')
    with page.expect_request(lambda r: "/live" in r.url and "x-tidegate-passive" not in r.headers):
        page.keyboard.type('"dynamod')
    page.get_by_role("option", name="dynamodb:", exact=True).click()
    expect(page.get_by_role("option").first).to_contain_text(re.compile("dynamodb:.+"))
    page.keyboard.type("getit")
    expect(page.get_by_role("option")).to_have_text(["dynamodb:GetItem", "dynamodb:BatchGetItem"])
    page.keyboard.press("ArrowDown")
    page.keyboard.press("Enter")
    expect(editor(page)).to_have_value(re.compile(r'\["dynamodb:BatchGetItem"$'))

    page.get_by_role("button", name="Format").click()
    console.expect_text(re.compile("Not formatted.*line 1 column"), "#format-error")
    editor(page).press("Control+End")
    page.keyboard.type("]}}")
    typed = editor(page).input_value()
    page.get_by_role("button", name="Format").click()
    formatted = json.dumps(json.loads(typed), indent=2)
    expect(editor(page)).to_have_value(formatted)
    assert page.locator("#syntax").text_content() == formatted
    expect(page.locator("#syntax .key").first).to_have_text('"Statement"')
    page.keyboard.press("Control+z")
    expect(editor(page)).to_have_value(typed)
    page.keyboard.press("Control+Shift+z")

    caret = formatted.index("BatchGetItem") + len("Batch")
    editor(page).evaluate("(area, caret) => area.setSelectionRange(caret, caret)", caret)
    page.keyboard.press("Control+Space")
    expect(page.get_by_role("option", selected=True)).to_contain_text("dynamodb:Batch")
    console.check_page("editor-completion")


def test_draft_survives_a_timeout_and_is_private(cluster, console):
    page, path = console.page, put_policy(cluster, "timeout", "Saved")
    page.goto(path)
    editor(page).fill(document("Draft"))
    page.goto("/groups")
    page.go_back()
    expect(editor(page)).to_have_value(document("Draft"))
    cluster.tidegate("sign-in", "revoke", AUTHOR, "--wait")
    console.expect_text("You have been signed out", "#warning")
    with page.expect_navigation():
        page.get_by_role("button", name="Save").click()
    sign_in(page, COLLEAGUE)
    expect(editor(page)).to_have_value(re.compile("Saved"))
    page.goto("/signin?" + urllib.parse.urlencode({"next": path}))
    sign_in(page, AUTHOR)
    expect(editor(page)).to_have_value(document("Draft"))
    # A tab that only showed the draft does not keep it alive.
    with page.context.new_page() as other:
        other.goto(path)
        expect(editor(other)).to_have_value(document("Draft"))
    console.submit("Save")
    assert "Draft" not in page.evaluate(STORAGE)


def test_tabs_keep_their_drafts_and_never_overwrite_silently(cluster, console):
    first, path = console.page, put_policy(cluster, "tabs", "Saved")
    first.goto(path)
    editor(first).fill(document("First"))
    second = first.context.new_page()
    second.goto(path)
    expect(editor(second)).to_have_value(document("First"))
    editor(second).fill(document("Second"))
    first.reload()
    expect(editor(first)).to_have_value(document("First"))
    with second.expect_navigation():
        second.get_by_role("button", name="Save").click()
    second.close()
    first.reload()
    expect(editor(first)).to_have_value(document("First"))
    console.expect_text("The saved version has changed")
    console.check_page("editor-draft")
    console.submit("Save", fails=True)
    console.expect_text("This policy has changed since you opened it")
    first.reload()
    expect(editor(first)).to_have_value(document("First"))
    first.get_by_role("button", name="Discard draft").click()
    expect(editor(first)).to_have_value(re.compile("Second"))
    editor(first).fill(document("Canceled"))
    console.follow("Cancel")
    assert "Sid" not in first.evaluate(STORAGE)


def test_draft_lasts_through_the_steps_of_a_form(console):
    page = console.page
    page.goto("/roles/new")
    page.locator("[name=RoleName]").fill("editor-role")
    for number, name in enumerate(("ReadOnlyAccess", "IAMReadOnlyAccess"), start=1):
        page.locator(f"[name=policy{number}]").fill(f"arn:aws:iam::aws:policy/{name}")
        console.submit("Add another policy")
    console.submit("Review role")
    console.submit("Back")
    page.reload()
    expect(page.locator("[name=policy2]")).to_have_value(re.compile("IAMReadOnlyAccess"))
    console.submit("Review role")
    console.expect_text("IAMReadOnlyAccess")
    console.submit("Create role")
    assert "editor-role" not in page.evaluate(STORAGE)


def test_dialog_is_restored_without_its_secrets(console):
    page = console.page
    page.goto("/groups?q=x")
    console.open_form("Create group", fields={"Name": "unfinished"}).locator("form").evaluate(
        """form => {
          for (const [name, value] of [['type', 'password'], ['data-secret', ''],
              ['autocomplete', 'one-time-code'], ['name', 'ClientSecret']]) {
            const input = form.appendChild(document.createElement('input'));
            input.name = `extra-${name}`;
            input.setAttribute(name, value);
            input.value = 'hunter2';
            input.dispatchEvent(new Event('input', { bubbles: true }));
          }
        }"""
    )
    assert "hunter2" not in page.evaluate(STORAGE)
    page.reload()
    expect(page.locator("dialog:visible").get_by_label("Name")).to_have_value("unfinished")
    page.get_by_role("button", name="Cancel").click()
    assert "unfinished" not in page.evaluate(STORAGE)

    page.goto(NEW_POLICY)
    editor(page).fill(document("Abandoned"))
    assert "Abandoned" in page.evaluate(STORAGE)
    with page.expect_navigation():
        page.get_by_role("button", name="Sign out").click()
    assert SESSION_COOKIE not in console.cookies()
    assert "Abandoned" not in page.evaluate(STORAGE)


def gains(cluster, path: str, form: dict) -> str:
    page = Browser(cluster).signed_in(AUTHOR).send(path, form).text
    return html.unescape(re.search('<section id="gains".*?</section>', page, re.S)[0])


def test_preview_words_conditions_plainly(cluster):
    cluster.client("iam", path="/read-your-writes").create_user(UserName="editor-tls")
    tls = {"Bool": {"aws:SecureTransport": "true"}}
    draft = policy({"Action": "s3:GetObject", "Resource": "*", "Condition": tls})
    shown = gains(cluster, "/edit?kind=user&name=editor-tls", {"PolicyDocument": draft})
    assert "can perform s3:GetObject over TLS" in shown and "SecureTransport" not in shown


def test_preview_shows_that_trust_waives_identity_policies(cluster):
    def trust(principal: str, **more) -> str:
        return policy({"Action": "sts:AssumeRole", "Principal": {"AWS": principal}} | more)

    iam = cluster.client("iam", path="/read-your-writes")
    iam.create_role(RoleName="editor-admin", AssumeRolePolicyDocument=trust(ACCOUNT))
    own_account = {"StringEquals": {"aws:PrincipalAccount": ACCOUNT}}
    for draft in (
        trust(f"arn:aws:iam::{ACCOUNT}:user/{COLLEAGUE}"),
        trust("*", Condition=own_account),
    ):
        shown = gains(cluster, "/edit?kind=trust&name=editor-admin", {"PolicyDocument": draft})
        assert "without an identity policy" in shown


def test_preview_shows_what_a_removed_deny_lets_a_resource_policy_grant(cluster):
    def deny(action: str) -> str:
        return policy({"Effect": "Deny", "Action": action, "Resource": "*"})

    iam = cluster.client("iam", path="/read-your-writes")
    iam.create_user(UserName="editor-denied")
    iam.put_user_policy(
        UserName="editor-denied", PolicyName="own", PolicyDocument=deny("s3:GetObject")
    )
    path = "/edit?kind=user&name=editor-denied&inline=own"
    shown = gains(cluster, path, {"PolicyDocument": deny("s3:PutObject")})
    assert "can perform s3:GetObject, with a resource policy that allows it" in shown


def test_preview_applies_scps_without_showing_their_text(cluster):
    organization = TenantOrganization(Connection(cluster))
    account = organization.member()
    account.user("ada", "sns:Publish")
    account.root.call_ok("iam CreateLoginProfile", UserName="admin", Password=PASSWORD)
    organization.deny(account.id, "sqs:*")
    network = {"StringNotEquals": {"aws:SourceVpc": "vpc-secret"}}
    organization.deny(account.id, "s3:*", Condition=network)
    organization.connection.sync()
    browser = Browser(cluster).signed_in("admin", account=account.id)

    def preview(*actions: str) -> str:
        draft = policy({"Action": actions, "Resource": "*"})
        page = browser.send("/edit?kind=user&name=ada", {"PolicyDocument": draft}).text
        assert "vpc-secret" not in page
        return re.search('<section id="gains".*?</section>', page, re.S)[0]

    assert "can perform" not in preview("sqs:*")
    shown = preview("sqs:SendMessage", "s3:GetObject")
    assert "can perform s3:GetObject" in shown and "sqs:" not in shown
