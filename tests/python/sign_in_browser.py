"""Takes Chromium through every page of sign-in, with the AWS CLI v2, OpenBao and `samlp` as real peers.

Usage: sign_in_browser.py PROGRAM TOOLS [PICTURES]. `browser_tools` fills the folder TOOLS. Each page must
pass axe-core, dark and light, and the browser's log must stay free of errors.
"""

import contextlib
import json
import os
import pathlib
import re
import shutil
import subprocess
import sys
import urllib.parse

import httpx
from audit_stage import free_port, until
from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import expect, sync_playwright
from sign_in_stage import ACCOUNT, PASSWORD, Browser, Page, People, people, policy, totp

OWN = "and goes out again at 12"


class Tour:
    def __init__(self, stage: People, page, stack: contextlib.ExitStack):
        self.stage, self.page, self.stack, self.errors = stage, page, stack, []
        self.tools = pathlib.Path(sys.argv[2]).resolve()
        page.on("console", lambda said: said.type == "error" and "//localhost" in page.url and self.errors.append(said.text))
        page.on("pageerror", lambda error: self.errors.append(str(error)))
        self.devtools = page.context.new_cdp_session(page)
        self.devtools.send("WebAuthn.enable")
        options = {"protocol": "ctap2", "transport": "internal", "hasResidentKey": True, "hasUserVerification": True, "isUserVerified": True}
        self.authenticator = self.devtools.send("WebAuthn.addVirtualAuthenticator", {"options": options})

    def sees(self, heading: str, picture: str = "", status: int = 0) -> None:
        try:
            expect(self.page.locator("h1")).to_contain_text(heading, timeout=30_000)
        except AssertionError as error:
            raise AssertionError((self.page.url, self.page.inner_text("body"), self.errors)) from error
        self.page.wait_for_load_state()
        for scheme in ("dark", "light") if picture else ():
            self.page.emulate_media(color_scheme=scheme)
            faults = [v for v in Axe().run(self.page).response["violations"] if v["impact"] in ("serious", "critical")]
            assert not faults, (picture, faults)
            for folder in sys.argv[3:]:
                self.page.screenshot(path=f"{folder}/{picture}-{scheme}.png", full_page=True, caret="initial")
        assert all(f"status of {status} " in error for error in self.errors), self.errors
        self.errors.clear()

    def press(self, name: str, within=None, **fields: str) -> None:
        for field, value in fields.items():
            self.page.fill(f"input[name={field}]:visible", value)
        within = within or self.page
        with self.page.expect_navigation():
            within.get_by_role("button", name=name).or_(within.get_by_role("link", name=name)).first.click()

    def confirm(self, name: str, **fields: str) -> None:
        """Opens a dialog of the console, and says yes."""
        self.page.get_by_role("button", name=name).first.click()
        self.press(name, self.page.locator("dialog:visible"), **fields)

    def start(self, *words, **more) -> subprocess.Popen:
        process = subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, **more)
        self.stack.callback(process.kill)
        return process

    def as_the_browser(self) -> Browser:
        return Browser(self.stage, "n4", {cookie["name"]: cookie["value"] for cookie in self.page.context.cookies()})

    def password(self, password: str = OWN) -> None:
        self.press("Go on", account=ACCOUNT, user="ada", password=password)

    def newcomer(self) -> None:
        """Knows only what `tidegate dev` has printed."""
        printed = (self.stage.folder / "log").read_text()
        url, email, password = re.search(r"(http://\S+)\s+E-mail +(\S+)\s+First password +(\S+)", printed).groups()
        self.page.goto(url)
        self.sees("Sign in as the root user", "root")
        self.press("Go on", email=email, password=password)
        self.sees("root")
        self.press("Users")
        self.confirm("Make a user", UserName="ada", password=PASSWORD)
        self.sees("ada")
        self.press("Sign out")
        self.page.goto(self.stage.url("n4"))
        self.sees("Sign in", "user")
        self.password(PASSWORD)
        self.press("Save and sign in", new="Password1", again="Password1")
        self.sees("Choose your own password", "first-password")
        self.press("Save and sign in", new=OWN, again=OWN)
        self.press("Add a passkey")
        self.sees("Add a passkey", "add-passkey")
        self.press("Add passkey", label="<b>blue</b> key")
        self.press("Sign out")
        for _ in range(5):
            Browser(self.stage).sign_in("ada", "wrong")
        with self.page.expect_request("**/signin/passkey") as posted:
            self.press("Sign in with a passkey")
        self.sees("You are ada")
        assert self.stage.wrong_tries("ada") == 0, "a passkey unlocks"
        assert "did not match" in self.as_the_browser().send("/signin/passkey", posted.value.post_data).text, "a replay"

    def factors(self) -> None:
        self.press("Add codes from an app")
        self.sees("Add codes from an app", "add-app")
        seed = self.page.inner_text("code")
        self.press("Add app", code=totp(seed, self.stage.now()))
        self.press("Make recovery codes")
        self.sees("Make new recovery codes?", "confirm")
        self.press("Make codes")
        self.sees("Keep these codes safe", "recovery-codes")
        spare = self.page.inner_text("code")
        self.press("Back to the console")
        self.press("Change password")
        self.sees("Change your password", "own-password")
        self.press("Change password", old=OWN, new=OWN, again=OWN)
        self.password("wrong")
        self.sees("Is it you?", "second-step")
        self.press("Check the code", code=spare)
        self.sees("Sign in", "no-match")
        for code in (spare, totp(seed, self.stage.now() + 30)):
            self.password()
            self.press("Check the code", code=code)
            self.sees("You are ada")
            self.press("Sign out")
        # A passkey that has not verified its user is no sign-in by itself.
        self.devtools.send("WebAuthn.setResponseOverrideBits", self.authenticator | {"isBadUV": True})
        self.press("Sign in with a passkey")
        self.sees("Sign in")
        self.devtools.send("WebAuthn.setResponseOverrideBits", self.authenticator | {"isBogusSignature": True})
        self.press("Sign in with a passkey")
        self.sees("Sign in")
        self.devtools.send("WebAuthn.setResponseOverrideBits", self.authenticator)
        self.password()
        self.press("Use passkey")
        self.sees("You are ada")

    def login(self, words: list, env: dict, picture: str = "") -> None:
        process = self.start(*words, env=env)
        self.page.goto(next(line.strip() for line in process.stdout if "/v1/authorize" in line))
        self.sees("act as ada?", picture)
        self.press("Let it act as ada")
        code = ""
        if "--remote" in words:
            self.sees("Paste this code", picture and "paste")
            code = self.page.inner_text("code")
        said = process.communicate(code + "\n", 60)[0]
        assert process.returncode == 0 and "user/ada" in said, said

    def command_lines(self) -> None:
        stage, aws = self.stage, next(self.tools.glob("awscli/v2/*/dist/aws"))
        env = dict(re.findall(r"export (\w+)='(.*)'", stage.tidegate("dev", "env", "--at", "n5").stdout))
        env |= {"HOME": str(stage.folder), "PATH": os.environ["PATH"], "BROWSER": "true", "AWS_EC2_METADATA_DISABLED": "true", "AWS_PAGER": ""}
        get_user = lambda: subprocess.run([aws, "iam", "get-user", "--profile", "ada"], env=env, capture_output=True, text=True, check=False)
        self.login([aws, "login", "--profile", "ada"], env, "aws-login")
        assert "user/ada" in get_user().stdout
        self.login([aws, "login", "--profile", "ada", "--remote"], env, "aws-login-remote")
        cache = next(stage.folder.glob(".aws/login/cache/*"))
        stolen = re.sub(r'("expiresAt": ")\d+', r"\g<1>2020", cache.read_text())
        cache.write_text(stolen)
        assert "user/ada" in get_user().stdout and json.loads(stolen)["refreshToken"] not in cache.read_text()
        stage.advance(31)
        for text in (stolen, cache.read_text()):
            cache.write_text(text)
            assert get_user().returncode != 0
        for more in ([], ["--remote"]):
            self.login([stage.program, "login", "--profile", stage.data / "profile.toml", "--at", "n1", *more], env)
        tokens, own = stage.data / "login.tokens", {"env": {"TIDEGATE_PROFILE": str(stage.data / "login.toml")}}
        tokens.write_text(json.dumps(json.loads(tokens.read_text()) | {"expires": 0}))
        assert len(stage.json("sign-in", "sessions", **own)["sessions"]) == 4
        self.page.goto(stage.url("n1"))
        self.sees("You are ada", "home")
        for _ in range(3):
            self.confirm("End")
        stage.tidegate("sign-in", "sessions", "--at", "n1", code=1, **own)

    def another_name(self) -> None:
        """A node does not start under a name to which no browser offers the passkeys."""
        last = self.page.url
        self.page.goto("about:blank")
        self.stage.stop()
        words = ("node", "--config", self.stage.data / "n1.toml", "--set", "console.url=https://iam.example")
        assert "people have passkeys for `localhost`" in self.stage.tidegate(*words, code=1).stderr
        self.stage.start(log="error,openraft=off")
        self.stage.wait_for_all()
        self.page.goto(last)

    def removal(self) -> None:
        assert len(self.stage.iam.list_mfa_devices(UserName="ada")["MFADevices"]) == 2
        self.stage.advance(300)
        self.press("Remove")
        self.sees("Sign in")
        self.press("Sign in with a passkey")
        self.sees("Remove “<b>blue</b> key”?", "remove")
        self.press("Remove it")
        self.press("Sign out")
        self.press("Sign in with a passkey")
        self.press("as the root user")
        self.press("Lost the password?")
        self.sees("Recover the root user", "recover")

    def roles(self, provider: str, action: str, *names: str, **more) -> None:
        for name in names:
            trust = policy({"Action": action, "Principal": {"Federated": provider}} | more)
            self.stage.iam.create_role(RoleName=name, AssumeRolePolicyDocument=trust)

    def choose_provider(self, name: str) -> None:
        self.page.goto(self.stage.url("n4") + "/signin")
        self.press("with your identity provider")
        self.sees("identity provider", "sso")
        self.press("Go on", account=ACCOUNT)
        self.sees("identity provider", "providers")
        self.page.get_by_role("link", name=f"Go to {name}").click()

    def saml(self) -> None:
        stage, port, arn, path = self.stage, free_port(), f"arn:aws:iam::{ACCOUNT}:saml-provider/idp", f"/saml/{ACCOUNT}/okta"
        subprocess.run("openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=idp -keyout idp.key -out idp.pem".split(), cwd=stage.folder, check=True, capture_output=True)
        pairs = [f"arn:aws:iam::{ACCOUNT}:role/{name},{arn}" for name in ("reader", "writer", "absent")]
        script, env = pathlib.Path(__file__).resolve().with_name("saml_provider.js"), os.environ | {"NODE_PATH": str(self.tools / "node_modules")}
        self.start("node", script, str(port), stage.url("n4") + path, *pairs, cwd=stage.folder, env=env)
        stage.iam.create_saml_provider(Name="idp", SAMLMetadataDocument=fetched(f"http://127.0.0.1:{port}/metadata"))
        self.roles(arn, "sts:AssumeRoleWithSAML", "reader", "writer", "withheld")
        stage.tidegate("sign-in", "put-provider", "okta", arn, "--at", "n1", "--wait")
        assert not Browser(stage).send(f"/signin/sso?account={ACCOUNT}&provider=okta").to
        self.choose_provider("okta")
        self.sees("Choose a role", "roles")
        form = Page(200, None, self.page.content()).hidden | {"role": f"arn:aws:iam::{ACCOUNT}:role/reader"}
        assert "has not asked" in Browser(stage, "n4").send("/signin" + path, form).text
        assert self.as_the_browser().send("/signin" + path, form | {"role": form["role"].replace("reader", "withheld")}).status == 403
        self.page.get_by_label("writer").check()
        self.press("Sign in")
        self.sees("alice", "home-of-a-role")
        assert "assumed-role/writer/alice" in self.page.content()
        assert "used before" in self.as_the_browser().send("/signin" + path, form).text
        self.page.goto(f"http://127.0.0.1:{port}/idp", wait_until="commit")
        self.sees("That was refused", "refused", 403)
        stage.tidegate("sign-in", "put-provider", "okta", arn, "--allow-unsolicited", "--wait")
        self.page.goto(f"http://127.0.0.1:{port}/idp", wait_until="commit")
        self.sees("Sign in as alice?", "unsolicited")
        form |= Page(200, None, self.page.content()).hidden
        assert Browser(stage, "n4").send(path, form, origin="https://evil.example").status == 200, "another site can't answer for her"
        self.press("Sign in")
        self.sees("You are")
        stage.tidegate("sign-in", "delete-provider", "okta", "--wait")
        assert not self.as_the_browser().is_in()

    def oidc(self) -> None:
        stage, address, path = self.stage, f"127.0.0.1:{free_port()}", f"/signin/oidc/{ACCOUNT}/bao"
        self.start(pathlib.Path(sys.executable).with_name("bao"), "server", "-dev", "-dev-no-store-token", "-dev-root-token-id=root", f"-dev-listen-address={address}")
        issuer = f"http://{address}/v1/identity/oidc/provider/default"
        fetched(f"{issuer}/.well-known/openid-configuration")
        bao = httpx.Client(base_url=f"http://{address}/v1", headers={"x-vault-token": "root"}, timeout=60)
        until("OpenBao knows its token", lambda: bao.post("/sys/auth/userpass", json={"type": "userpass"}).is_success)
        bao.post("/auth/userpass/users/bo", json={"password": PASSWORD})
        bao.post("/identity/oidc/client/tidegate", json={"redirect_uris": [stage.url("n4") + path], "assignments": ["allow_all"]})
        client = bao.get("/identity/oidc/client/tidegate").json()["data"]
        bao.headers["x-vault-token"] = bao.post("/auth/userpass/login/bo", json={"password": PASSWORD}).json()["auth"]["client_token"]
        arn = stage.iam.create_open_id_connect_provider(Url=issuer, ClientIDList=[client["client_id"]])["OpenIDConnectProviderArn"]
        (stage.folder / "secret").write_text(client["client_secret"])
        stage.tidegate("sign-in", "put-provider", "bao", arn, "--client-id", client["client_id"], "--client-secret", stage.folder / "secret", "--at", "n1", "--wait")

        def authorized() -> str:
            """Makes the call that OpenBao's own page makes for a person who is signed in there."""
            browser, start = self.as_the_browser(), f"/signin/sso?account={ACCOUNT}&provider=bao&"
            asked = browser.send(start + re.search(r"click=\w+", browser.send(start).text)[0]).to
            return f"{path}?" + urllib.parse.urlencode(bao.get(f"{issuer}/authorize?{asked.partition('?')[2]}").json())

        action = "sts:AssumeRoleWithWebIdentity"
        self.roles(arn, action, "others", Condition={"StringEquals": {f"{issuer[7:]}:sub": "somebody else"}})
        page = self.as_the_browser().send(authorized())
        assert "no role of this account trusts you" in page.text, page
        self.roles(arn, action, "staff")
        answer = authorized()
        assert "has not asked" in Browser(stage, "n4").send(answer).text
        self.page.goto(stage.url("n4") + answer)
        self.sees("You are")
        assert self.as_the_browser().send(answer).status == 403
        self.roles(arn, action, "on-call")
        self.page.goto(stage.url("n4") + authorized())
        self.sees("Choose a role")
        form = Page(200, None, self.page.content()).hidden | {"role": f"arn:aws:iam::{ACCOUNT}:role/staff"}
        self.press("Sign in")
        self.sees("You are")
        assert "used before" in self.as_the_browser().send(path, form).text
        stage.record("ConsoleLogin", "assumed-role/on-call", "Success")
        stage.iam.delete_open_id_connect_provider(OpenIDConnectProviderArn=arn)
        until("its sessions end with the provider", lambda: not self.as_the_browser().is_in())


def fetched(url: str) -> str:
    def attempt():
        with contextlib.suppress(httpx.HTTPError):
            return httpx.get(url).raise_for_status().text

    return until(url, attempt)


def main() -> None:
    with people(sys.argv[1]) as stage, sync_playwright() as playwright, contextlib.ExitStack() as stack:
        stage.start(log="error,openraft=off")
        chromium = playwright.chromium.launch(executable_path=shutil.which("chromium"), args=["--no-sandbox"])
        tour = Tour(stage, chromium.new_page(viewport={"width": 1280, "height": 800}), stack)
        # The providers go by the real clock, which the last two steps leave.
        for step in (tour.saml, tour.oidc, tour.newcomer, tour.factors, tour.command_lines, tour.another_name, tour.removal):
            step()
            print(f"{step.__name__}: ok", flush=True)


if __name__ == "__main__":
    main()
