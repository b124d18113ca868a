"""Takes Chromium through every page of the console, on a cluster of three regions.

Usage: console.py PROGRAM [PICTURES]. Each page must pass axe-core, work by keyboard and fit a phone. The browser's
log must stay free of errors. With PICTURES each page is saved there: dark and light, 1440 and 390 wide.
"""

import json
import re
import shlex
import shutil
import sys
import time

from audit_stage import aws, until
from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import expect, sync_playwright
from sign_in_stage import ACCOUNT, PASSWORD, Browser, People, people, policy

ASIA = "ap-southeast-2"
ARN = f"arn:aws:iam::{ACCOUNT}"
CAT = "arn:aws:s3:::photos/cat.jpg"
PHOTOS = {"Sid": "Photos", "Action": ["s3:GetObject", "s3:DeleteObject"], "Resource": "arn:aws:s3:::photos/*"}
SCRIPT = "\"'></textarea></title><img src=x id=planted onerror=alert(1)><script>alert(1)</script>"
PATIENCE_MS = 60_000
# Lists the controls, strikes each one off when it shows the focus, and gives the number of stops.
WATCH_FOCUS = """() => {
  const all = [...document.querySelectorAll('a[href], button, input, select, textarea, summary, [tabindex="0"]')]
    .filter(e => e.checkVisibility() && !e.disabled && (e.type != 'radio' || e.checked));
  const dialog = [...document.querySelectorAll('dialog')].find(e => e.checkVisibility());
  const shows = e => [e, e.parentElement].some(e => getComputedStyle(e).outlineStyle != 'none');
  window.unreached ??= new Set();
  if (!unreached.size) all.filter(e => !dialog || dialog.contains(e)).forEach(e => unreached.add(e));
  addEventListener('focusin', event => shows(event.target) && unreached.delete(event.target));
  return all.length;
}"""


class Tour:
    """mia, an administrator, at a browser."""

    def __init__(self, stage: People, chromium):
        self.stage, self.iam, self.chromium, self.errors, self.looks = stage, stage.iam, chromium, [], 0
        self.page = self.window(stage.user("mia", "*", "tidegate:*"))

    def window(self, user: str, **options):
        context = self.chromium.new_context(base_url=self.stage.url(), viewport={"width": 1440, "height": 900}, reduced_motion="reduce", **options)
        cookies = Browser(self.stage).entered(user).cookies.items()
        context.add_cookies([{"name": name, "value": value, "domain": "localhost", "path": "/", "secure": True} for name, value in cookies if value])
        context.set_default_timeout(PATIENCE_MS)
        page = context.new_page()
        page.on("console", lambda said: said.type == "error" and self.errors.append(said.text))
        page.on("pageerror", lambda error: self.errors.append(str(error)))
        page.on("dialog", lambda dialog: self.errors.append(f"a script ran: {dialog.message}"))
        page.goto("/")
        return page

    def cookies(self) -> dict:
        return {cookie["name"]: cookie["value"] for cookie in self.page.context.cookies()}

    def sees(self, text, within: str = "main") -> None:
        expect(self.page.locator(within)).to_contain_text(text)
        assert not self.errors, self.errors

    def reloads_until(self, text: str) -> None:
        until(text, lambda: text in self.page.inner_text("body") or not self.page.reload())

    def look(self, name: str) -> None:
        """Checks the page as it is. axe-core is slow, so pages take turns with the two schemes."""
        self.looks += 1
        self.page.emulate_media(color_scheme=("dark", "light")[self.looks % 2])
        found = Axe().run(self.page).response["violations"]
        faults = [(v["id"], v["nodes"][0]["html"]) for v in found if v["impact"] in ("serious", "critical")]
        assert not faults, (name, faults)
        for width in (390, 1440):
            self.page.set_viewport_size({"width": width, "height": 900})
            assert self.page.evaluate("document.documentElement.scrollWidth") <= width, f"{name} is wider than {width}"
            for scheme in ("dark", "light") if sys.argv[2:] else ():
                self.page.emulate_media(color_scheme=scheme)
                self.page.screenshot(path=f"{sys.argv[2]}/{name}-{width}-{scheme}.png", full_page=True, caret="initial")
        assert not self.errors, self.errors
        self.tab_through(name)

    def tab_through(self, name: str) -> None:
        """The Tab key must reach every control of the page, or of its open dialog, and show where it is."""
        for _ in range(3):
            for _ in range(self.page.evaluate(WATCH_FOCUS) + 3):
                self.page.keyboard.press("Tab")
            missed = self.page.evaluate("[...unreached].filter(e => e.isConnected).map(e => e.outerHTML)")
            if not missed:
                return
        raise AssertionError((name, missed))

    def follow(self, *links: str) -> None:
        for link in links:
            with self.page.expect_navigation():
                self.page.get_by_role("link", name=link, exact=True).first.press("Enter")

    def form(self, button: str, section: str = "", fields: dict | None = None):
        """Opens the form of a button where it is a dialog, and fills it in by its labels."""
        scope = self.page.locator(f"section:has(> h2:text-is('{section}'))" if section else "main")
        found = scope.get_by_role("button", name=button, exact=True).first
        form = found.locator("xpath=ancestor::form")
        if found.get_attribute("popovertarget"):
            found.press("Enter")
            form = self.page.locator("dialog:visible")
        for label, value in (fields or {}).items():
            field = form.get_by_label(label).first
            (field.select_option if field.locator("option").count() else field.fill)(value)
        return form

    def do(self, button: str, section: str = "", fields: dict | None = None, fails: bool = False) -> None:
        form = self.form(button, section, fields)
        with self.page.expect_navigation():
            form.get_by_role("button", name=button, exact=True).press("Enter")
        failures = self.page.locator("#failure").all_inner_texts()
        assert bool(failures) == fails, (button, failures)

    def ask(self, action: str, on: str) -> None:
        self.follow("Why")
        self.do("Ask", fields={"Who": "ada", "Does what": action, "On what": on})

    def distances(self) -> None:
        self.follow("Set distances, cuts and the clock")
        self.do("Set the distance", "us-east-1", {"One way": "40ms"})
        self.do("Set the distance", ASIA, {"One way": "120ms"})
        self.sees("120 ms from home")
        self.look("development")

    def users(self) -> None:
        for number in range(51):
            self.iam.create_user(UserName=f"worker-{number:02}")
        self.follow("Users")
        self.sees("52 users", "h1")
        self.follow("Show the next 50")
        expect(self.page.locator("tbody a")).to_have_text(["worker-49", "worker-50"])
        self.page.get_by_label("Find a user").press_sequentially("ER-1")
        self.sees("10 users", "h1")
        self.look("users")
        self.do("Make a user", fields={"Name": "MIA"}, fails=True)
        expect(self.page.get_by_label("Name", exact=True)).to_have_value("MIA")
        self.look("failed-form")
        self.page.keyboard.press("Escape")
        self.do("Make a user", fields={"Name": "ada", "First password": PASSWORD})
        self.sees("Saved. On all 5 nodes.", "#tray")
        assert len(self.iam.list_attached_user_policies(UserName="ada")["AttachedPolicies"]) == 2
        assert self.iam.get_login_profile(UserName="ada")["LoginProfile"]["PasswordResetRequired"]
        self.do("Make a key")
        self.key = tuple(self.page.locator(".rows span").all_inner_texts())
        self.ada = self.stage.cluster.client("sts", "n1", "/strong", keys=self.key)
        self.follow("I have copied it")
        assert self.ada.get_caller_identity()["Arn"] == f"{ARN}:user/ada"
        self.reloads_until("by mia.")
        assert self.key[1] not in self.page.content()

    def a_shown_command_works(self) -> None:
        command = self.form("Set a tag", fields={"Key": "team", "Value": "a b"}).locator("code").text_content()
        profile = self.stage.cluster.profile
        aws(self.stage.environment((profile["access_key_id"], profile["secret_access_key"])), *shlex.split(command)[1:])
        self.page.reload()
        self.reloads_until("a b\n")

    def groups_and_policies(self) -> None:
        self.follow("Policies", "Make a policy")
        self.do("Save", fields={"Name": "photos", "Policy text": policy(PHOTOS)})
        self.follow("Groups")
        self.do("Make a group", fields={"Name": "engineers"})
        for user in ("ada", "worker-07"):
            self.do("Add a user", fields={"User": user})
        form = self.form("Attach a policy", fields={"Policy": "phot"})
        expect(form.locator("option").first).to_have_attribute("value", f"{ARN}:policy/photos")
        self.page.keyboard.press("Escape")
        self.do("Attach a policy", fields={"Policy": "photos"})
        self.look("group")
        self.follow("ada")
        self.look("user")

    def why(self) -> None:
        self.ask("s3:GetObject", "photos/cat.jpg")
        self.sees("ada may do s3:GetObject", "h1")
        self.ask("s3:GetObject", "photos")
        self.sees("allows it on arn:aws:s3:::photos/some-file.")
        self.ask("s3:ListBucket", "photos")
        self.sees("allows it on arn:aws:s3:::photos.")
        self.ask("s3:GetObject", "payroll/2026.csv")
        self.sees("ada may not do s3:GetObject", "h1")
        self.sees("Statement Photos of “photos” would, but only for arn:aws:s3:::photos/*")
        self.sees("arn:aws:s3:::payroll/2026.csv", ".ways")
        marked = "".join(self.page.locator(".hit").all_inner_texts())
        assert json.loads(marked)["Sid"] == "Photos", marked
        self.look("why")

    def editor(self) -> None:
        for _ in range(3):
            self.stage.tidegate("authorize", "s3:DeleteObject", CAT, "--principal", f"{ARN}:user/ada", "--at", "n1")
        until("three decisions", lambda: len(self.stage.json("audit", "search", "--decisions")["Records"]) == 3)
        # This user keeps the right by another policy, and so loses nothing.
        self.stage.allow("worker-07", PHOTOS)
        self.follow("Policies", "photos", "Edit the policy")
        draft = policy(PHOTOS | {"Action": ["s3:GetObject", "s3:PutObjct"]}, {"Action": "iam:PassRole", "Resource": "*"})
        self.page.get_by_label("Policy text").fill(draft[:-9])
        self.sees("Can’t tell", "#losses")
        self.page.get_by_label("Policy text").fill(json.dumps(json.loads(draft), indent=2))
        self.sees("Risk, line", "#findings")
        self.sees("ada can no longer do s3:DeleteObject", "#losses")
        self.sees("ada did so 3 times", "#losses")
        assert "worker-07" not in self.page.inner_text("#losses")
        self.look("editor")
        self.page.get_by_role("button", name="Write s3:PutObject").click()
        self.sees("s3:PutObject", "#gains")
        self.do("Save")
        self.look("policy")
        self.follow("Compare")
        expect(self.page.locator(".hit").first).to_contain_text("s3:DeleteObject")
        self.look("versions")
        self.follow("Back to the policy")
        self.do("Put in force")
        self.do("Delete", "Versions")

    def roles(self) -> None:
        self.follow("Roles", "Make a role")
        self.do("Save", fields={"Name": "deploy"})
        self.follow("Edit the trust policy")
        self.page.get_by_label("Policy text").fill(policy({"Action": "sts:AssumeRole", "Principal": {"AWS": f"{ARN}:user/ada"}}))
        self.sees("any other user", "#losses")
        theirs = policy({"Action": "sts:AssumeRole", "Principal": {"AWS": f"{ARN}:user/worker-07"}})
        self.iam.update_assume_role_policy(RoleName="deploy", PolicyDocument=theirs)
        self.do("Save", fails=True)
        self.sees("Somebody has changed this policy since you opened it")
        self.sees("worker-07", "#losses")
        self.do("Save")
        self.ada.assume_role(RoleArn=f"{ARN}:role/deploy", RoleSessionName="release")
        self.follow("Write an inline policy")
        self.sees("deploy may do s3:GetObject", "#gains")
        self.page.get_by_label("Policy text").fill(policy(PHOTOS, {"Action": "shop:Refund", "Resource": "*"}))
        self.sees("deploy may do shop:Refund", "#gains")
        self.do("Save", fields={"Name": "reads"})
        self.follow("Write an inline policy")
        self.do("Save", fields={"Name": "READS"}, fails=True)
        self.sees("A policy with the name reads exists")
        self.do("Save", fields={"Name": "draft"})
        self.follow("draft")
        self.iam.delete_role_policy(RoleName="deploy", PolicyName="draft")
        until("n1 has lost it", lambda: Browser(self.stage, cookies=self.cookies()).send("/edit?kind=role&name=deploy&inline=draft").status == 404)
        self.do("Save", fields={"Policy text": policy(PHOTOS | {"Sid": "Rescued"})}, fails=True)
        self.sees(re.compile("The draft is not saved.*Rescued", re.S))
        self.page.goto("/role?name=deploy")
        self.do("Set a boundary", fields={"Policy": "photos"})
        self.do("Change", fields={"Description": "Ships the shop."})
        self.reloads_until("from 127.0.0.1")
        self.look("role")
        self.do("Void all sessions")
        self.follow("Back to deploy")
        self.do("Remove", "Policies")
        self.do("Delete", "Policies")
        self.do("Delete the role")
        self.sees("No role", "h1")

    def a_change_travels(self) -> None:
        self.follow("Map")
        self.iam.add_user_to_group(GroupName="engineers", UserName="mia")
        self.sees(re.compile("root added mia to engineers.*It was everywhere"), "#answer")
        self.sees(re.compile(r"after \d"), f"tr:has-text('{ASIA}')")
        self.page.emulate_media(reduced_motion="no-preference")
        self.look("map")
        assert self.page.evaluate("document.querySelector('#replay').click(), document.querySelectorAll('.wide .ahead').length") > 0
        expect(self.page.locator(".ahead")).to_have_count(0)
        self.page.emulate_media(reduced_motion="reduce")

    def a_region_is_cut_off(self) -> None:
        # Asia must have confirmed all, and n1 must have seen that state.
        self.ask("s3:GetObject", CAT)
        until("all regions agree", lambda: self.page.reload() and "behind" not in self.page.inner_text(".says"))
        self.page.goto("/development")
        self.do("Cut off", ASIA)
        self.sees(f"{ASIA} is cut off", "#warning")
        self.page.goto("/group?name=engineers")
        self.do("Detach")
        self.sees(f"On 4 of 5 nodes, not yet in {ASIA}", "#tray")
        self.follow("See it travel")
        self.sees("The change is on 4 of 5 nodes", "h1")
        self.look("map-cut")
        self.stage.allow("ada", {"Sid": "NoPhotos", "Effect": "Deny", "Action": "s3:*", "Resource": PHOTOS["Resource"]})
        self.ask("s3:GetObject", CAT)
        self.reloads_until(f"ada may not do s3:GetObject, except in {ASIA}")
        self.sees("Yes, still", ".says")
        self.sees("Tried out")
        # The page has not asked Asia. Asia agrees.
        self.stage.tidegate("authorize", "s3:GetObject", CAT, "--principal", f"{ARN}:user/ada", "--at", "n5")
        self.look("why-cut")
        self.page.goto(self.stage.url("n5") + "/map")
        self.sees("This page may be old", "#warning")
        self.follow("Groups")
        self.do("Make a group", fields={"Name": "stranded"}, fails=True)
        self.sees("Home has not answered in time", "dialog")
        self.stage.tidegate("backup", "create", "--to", self.stage.folder / "backups", "--at", "n1")
        self.page.goto("/cluster")
        self.sees("Gave a backup")
        self.sees("What to do")
        self.look("cluster")

    def quarantine(self) -> None:
        self.page.goto("/user?name=ada")
        self.do("Quarantine ada", fields={"Reason": "key in a build log"})
        self.sees(re.compile("ada is denied on [1-4] of 5 nodes"), "h1")
        self.sees("--at n5")
        self.stage.tidegate("authorize", "iam:GetUser", "*", "--principal", f"{ARN}:user/ada", "--at", "n1", code=2)
        self.look("receipt")
        self.follow("Back to ada")
        self.sees("not confirmed", ".reach li:has-text('n5')")
        self.look("quarantined")
        # The quarantine follows her through a rename, and her namesake is free.
        self.iam.update_user(UserName="ada", NewUserName="ada-old")
        self.iam.create_user(UserName="ada")
        self.follow("Users")
        self.reloads_until("ada-old")
        expect(self.page.locator("tr:has-text('quarantined') a")).to_have_text(["ada-old"])
        self.iam.delete_user(UserName="ada")
        self.iam.update_user(UserName="ada-old", NewUserName="ada")
        self.page.goto("/development")
        self.do("Connect", ASIA)
        expect(self.page.locator("#warning p")).to_have_count(0)
        self.page.goto("/user?name=ada")
        self.reloads_until(f"{ASIA}\ndenies")
        self.do("Lift the quarantine")
        self.sees("Stop ada now", "aside")

    def held_changes_and_the_clock(self) -> None:
        self.page.goto("/development")
        self.do("Hold changes", ASIA)
        self.iam.create_group(GroupName="late")
        self.reloads_until("group/late created")
        for button in ("Release changes", "Stop it", "Move it forward", "Let it run"):
            self.do(button)

    def audit(self) -> None:
        self.follow("Home")
        self.look("home")
        self.follow("Audit")
        self.page.get_by_label("To", exact=True).fill("ada")
        expect(self.page).to_have_url(re.compile("on=ada"))
        self.look("audit")
        self.follow("CreateAccessKey")
        self.sees("mia gave ada an access key", "h1")
        self.sees("HeadlessChrome")
        self.look("event")
        self.follow("Ask why")
        self.sees("mia may do iam:CreateAccessKey", "h1")

    def script_stays_text(self) -> None:
        iam = self.stage.cluster.client("iam", path="/read-your-writes", user_agent=SCRIPT)
        condition = {"Condition": {"StringNotEquals": {"aws:UserAgent": SCRIPT}}}
        trust = policy({"Action": "sts:AssumeRole", "Principal": {"AWS": f"{ARN}:root"}} | condition)
        path = "/\"><img/id='planted'/src=x>/"
        iam.create_role(RoleName="..", Path=path, Description=SCRIPT, AssumeRolePolicyDocument=trust, Tags=[{"Key": "javascript:x", "Value": "onerror=x"}])
        iam.put_role_policy(RoleName="..", PolicyName="x", PolicyDocument=policy(PHOTOS | condition))
        event = self.stage.record("PutRolePolicy", "planted")["eventID"]

        def is_text() -> None:
            assert "planted" in self.page.content() and not self.page.locator("#planted, main script").count(), self.page.url

        pages = (f"/event?id={event}", f"/users?q={SCRIPT}", f"/audit?who={SCRIPT}", f"/why?who={SCRIPT}&action={SCRIPT}")
        for address in (*pages, f"/why?who=..&action=s3:GetObject&on={CAT}", "/edit?kind=role&name=..&inline=x", "/roles"):
            self.page.goto(address)
            is_text()
        self.follow("..")
        command = self.form("Set a tag", fields={"Key": "a", "Value": "\\';id #"}).locator("code").text_content()
        assert "type it yourself" in command, command
        self.page.keyboard.press("Escape")
        self.do("Set a tag", fields={"Key": SCRIPT}, fails=True)
        is_text()
        self.page.keyboard.press("Escape")
        self.do("Quarantine ..", fields={"Reason": SCRIPT})
        is_text()

    def by_keyboard(self) -> None:
        self.page.goto("/groups")
        for key in ("Tab", "Enter", "Tab", "Enter", *"keys", "Enter"):
            self.page.keyboard.press(key)
        self.sees("keys", "h1")
        self.page.wait_for_load_state()
        self.page.get_by_role("button", name="Delete the group").press("Enter")
        expect(self.page.locator(":focus")).to_have_text("Leave it")
        self.page.keyboard.press("Enter")
        expect(self.page.locator(":focus")).to_have_text("Delete the group")

    def without_script(self) -> None:
        self.page.close()
        self.page = self.window("mia", java_script_enabled=False)
        self.follow("Users")
        self.do("Find", fields={"Find a user": "ad"})
        self.follow("ada", "own")
        self.do("Check", fields={"Policy text": policy(PHOTOS)})
        self.sees("ada may do", "#gains")
        self.do("Save")
        self.do("Turn off")
        self.do("Rename", fields={"New name": "lovelace"})
        self.sees("lovelace", "h1")
        self.sees("Turned off.")
        self.sees("by mia.")

    def with_few_rights(self) -> None:
        self.page = self.window(self.stage.user("tom", "iam:Get*", "iam:List*"))
        self.follow("Users", "lovelace")
        expect(self.page.locator("main form")).to_have_count(0)
        self.sees("“Make a key” needs iam:CreateAccessKey")
        self.look("few-rights")
        self.stage.tidegate("sign-in", "revoke", "tom")
        self.sees("You are signed out", "#warning")


def main() -> None:
    expect.set_options(timeout=PATIENCE_MS)
    with people(sys.argv[1]) as stage, sync_playwright() as playwright:
        stage.start('\n[[audit.decisions]]\nresource = "arn:aws:s3:::photos/*"\n', log="warn,openraft=off")
        tour = Tour(stage, playwright.chromium.launch(executable_path=shutil.which("chromium"), args=["--no-sandbox"]))
        for step in (
            *(tour.distances, tour.users, tour.a_shown_command_works, tour.groups_and_policies, tour.why, tour.editor, tour.roles),
            *(tour.a_change_travels, tour.a_region_is_cut_off, tour.quarantine, tour.audit, tour.script_stays_text),
            *(tour.held_changes_and_the_clock, tour.by_keyboard, tour.without_script, tour.with_few_rights),
        ):
            start = time.monotonic()
            try:
                step()
            except Exception:
                print(tour.page.url, tour.page.inner_text("body")[:1500], tour.errors, sep="\n")
                raise
            print(f"{step.__name__.replace('_', ' ')}: {time.monotonic() - start:.0f} s", flush=True)


if __name__ == "__main__":
    main()
