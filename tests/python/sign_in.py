"""Attacks sign-in on five real processes: lockout, sessions, tokens of `aws login`, and root's recovery.

Usage: sign_in.py PROGRAM [TEST...]. The numbers in the names of tests are Keycloak's issues.
"""

import base64
import concurrent.futures
import copy
import hashlib
import json
import re
import secrets
import ssl
import sys
import time
import urllib.parse

import httpx
import jwt
from audit_stage import until
from aws_clients import refused
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519
from sign_in_stage import ACCOUNT, NODES, PASSWORD, SESSION, Browser, People, people, policy, totp

NEW = "and goes out again at 12"
TESTS = []
test = TESTS.append


def at_once(count: int, call) -> list:
    with concurrent.futures.ThreadPoolExecutor(count) as pool:
        return list(pool.map(call, range(count)))


def guess(browser: Browser, name: str, count: int) -> None:
    assert not any(at_once(count, lambda n: browser.at(NODES[n % 5]).gets_in(name, "wrong")))


def with_app(stage: People, name: str) -> tuple[Browser, str]:
    """A user who has enrolled an app, and its seed. The next code is good."""
    browser = Browser(stage, "n4").entered(stage.user(name, "iam:*", "signin:*"))
    page = browser.send("/me/app")
    assert "did not match" in browser.send("/me/app", page.hidden | {"code": "12345"}).text
    assert browser.send("/me/app", page.hidden | {"code": totp(page.codes[0], stage.now())}).to == "/"
    stage.advance(30)
    return browser, page.codes[0]


@test
def tries_spread_over_nodes_lock_at_exactly_five_and_ten_34680(stage):
    own, stranger = Browser(stage).entered(stage.user("ada")), Browser(stage)
    guess(stranger, "ada", 4)
    assert stranger.at("n5").gets_in("ADA") and stage.wrong_tries("ada") == 4, "a password resets nothing"
    guess(stranger, "ada", 10)
    assert stage.wrong_tries("ada") == 5 and not stranger.gets_in("ada")
    guess(own, "ada", 4)
    assert own.gets_in("ada")
    guess(own, "ada", 1)
    assert stage.wrong_tries("ada") == 10 and not own.gets_in("ada") and own.is_in()


@test
def a_lock_outlives_every_process_52126(stage):
    guess(Browser(stage), stage.user("bob"), 3)
    stage.stop()
    stage.start_nodes()
    guess(Browser(stage), "bob", 2)
    stage.stop()
    stage.start_nodes()
    assert not Browser(stage).gets_in("bob")


@test
def no_try_is_lost_when_the_count_begins_again_52646(stage):
    guess(Browser(stage), stage.user("cem"), 5)
    stage.advance(28 * 60)
    assert not Browser(stage).gets_in("cem")
    stage.advance(2 * 60)
    guess(Browser(stage), "cem", 4)
    assert stage.wrong_tries("cem") == 4 and Browser(stage).gets_in("cem")


@test
def a_region_that_is_cut_off_says_so_and_keeps_its_sessions_47873(stage):
    away = Browser(stage, "n5").entered(stage.user("dora"))
    stage.tidegate("cluster", "partition", "ap-southeast-2")
    time.sleep(4)
    for name, password in (("dora", PASSWORD), ("dora", "wrong"), ("nobody", "wrong")):
        page = Browser(stage, "n5").sign_in(name, password)
        assert page.status == 503 and "ap-southeast-2 can’t reach the home" in page.text, page
    assert away.is_in() and Browser(stage, "n4").gets_in("dora")
    assert "this browser only" in away.send("/signout", {}).heading and not away.is_in()
    stage.tidegate("cluster", "heal")
    stage.wait_for_all()


@test
def twenty_right_sign_ins_at_once_48272(stage):
    stage.user("emil")
    assert all(at_once(20, lambda n: Browser(stage, NODES[n % 5]).gets_in("emil")))
    assert len(stage.json("sign-in", "sessions", "emil", "--consistency", "strong")["sessions"]) == 20


@test
def a_reset_and_an_administrator_unlock_45388(stage):
    guess(Browser(stage), stage.user("fay"), 5)
    stage.iam.update_login_profile(UserName="fay", Password=NEW)
    assert Browser(stage, "n5").gets_in("fay", NEW)
    guess(Browser(stage), "fay", 5)
    stage.tidegate("sign-in", "unlock", "fay")
    assert Browser(stage).gets_in("fay", NEW)


@test
def every_failure_has_one_answer(stage):
    guess(Browser(stage), stage.user("gus"), 5)
    stage.user("hal")
    with_app(stage, "ida")
    answers = set()
    for name, password, account in (("gus", PASSWORD, ACCOUNT), ("hal", "x", ACCOUNT), ("ida", PASSWORD, ACCOUNT), ("who", "x", ACCOUNT), ("who", "x", "no-such-firm")):
        browser, start = Browser(stage, "n4"), time.monotonic()
        first = browser.sign_in(name, password, account=account)
        second = browser.send("/signin/code", first.hidden | {"code": "12345"})
        assert time.monotonic() - start > 0.5
        answers.add(tuple((p.status, len(p.text), *sorted(p.headers), re.sub('(value|options)=".*?"', "", p.text)) for p in (first, second)))
    assert len(answers) == 1, answers


@test
def a_code_works_once_and_counts_with_passwords(stage):
    own, seed = with_app(stage, "jon")
    spare, code = own.send("/me/recovery-codes", {}).codes, totp(seed, stage.now())
    assert not Browser(stage).gets_in("jon", "wrong", code)
    ticket = Browser(stage).sign_in("jon").hidden
    assert Browser(stage).send("/signin/code", ticket | {"code": code}).status == 200, "a ticket of another browser"
    assert own.send("/signin/password", own.sign_in("jon").hidden | {"new": NEW, "again": NEW}).status == 200, "no way around the factor"
    for once in (code, spare[0]):
        assert sum(at_once(3, lambda n: Browser(stage, NODES[n + 2]).gets_in("jon", code=once))) == 1
    assert stage.wrong_tries("jon") == 2
    guess(Browser(stage), "jon", 3)
    assert not Browser(stage).gets_in("jon", code=spare[1])
    assert own.gets_in("jon", code=spare[1]) and stage.wrong_tries("jon") == 0


@test
def the_two_sets_of_rules(stage):
    own, seed = with_app(stage, "kim")
    bad = lambda password: refused("PasswordPolicyViolation", 400, stage.iam.update_login_profile, UserName="lou", Password=password)
    stage.iam.update_login_profile(UserName=stage.user("lou"), Password="tide" * 16)
    assert "commonest" in bad("Password1") and Browser(stage).gets_in("lou", "tide" * 16)
    stage.tidegate("sign-in", "set-rules", "pci", "--wait")
    assert "12 characters" in bad("tide" * 16)
    guess(Browser(stage), "kim", 5)
    page = own.sign_in("kim", code=totp(seed, stage.now()))
    assert page.heading == "Choose your own password", page
    assert "last 4" in own.send("/signin/password", page.hidden | {"new": PASSWORD, "again": PASSWORD}).text
    assert own.send("/signin/password", page.hidden | {"new": NEW, "again": NEW}).to == "/"
    assert stage.wrong_tries("kim") == 5, "a code does not unlock"
    page = own.sign_in("lou", "tide" * 16)
    assert own.send("/signin/password", page.hidden | {"new": NEW, "again": NEW}).to == "/" and own.gets_in("lou", NEW)
    stage.advance(90 * 86400)
    assert own.sign_in("lou", NEW).heading == "Choose your own password"
    assert own.gets_in("kim", NEW, totp(seed, stage.now()))
    stage.tidegate("sign-in", "set-rules", "modern", "--wait")
    stage.iam.update_account_password_policy(MaxPasswordAge=1, HardExpiry=True)
    assert own.sign_in("lou", NEW).heading == "Your password has expired"
    stage.iam.delete_account_password_policy()


@test
def a_session_ends_when_idle_and_after_twelve_hours(stage):
    busy, idle = Browser(stage).entered(stage.user("max", "iam:*")), Browser(stage).entered("max")
    stage.advance(600)
    assert busy.is_in() and idle.send("/", x_tidegate_passive="1").status == 200
    assert "why=fresh" in busy.send("/me/passkey").to and "why=fresh" in busy.send("/me/app", {}).to
    stage.advance(600)
    assert busy.is_in() and "why=idle" in idle.send("/").to
    for _ in range(49):
        stage.advance(840)
        assert "why=fresh" in busy.send("/me/app").to
    stage.advance(840)
    assert "why=ended" in busy.send("/").to


@test
def an_ended_session_is_gone_everywhere(stage):
    def quarantine(_):
        made = stage.json("quarantine", "add", f"arn:aws:iam::{ACCOUNT}:user/ned", "--reason", "test")
        assert not Browser(stage).gets_in("ned")
        stage.tidegate("quarantine", "lift", made["accepted"]["quarantine_id"], "--at", "n1")
        stage.advance(1)

    stage.user("ned", "iam:ChangePassword")
    for end in (
        lambda own: own.send("/signout", {}),
        lambda own: own.sign_in("ned"),
        lambda own: own.send("/me/password", {"old": PASSWORD, "new": PASSWORD, "again": PASSWORD}),
        lambda _: stage.tidegate("sign-in", "revoke", "ned"),
        quarantine,
        lambda _: stage.iam.delete_login_profile(UserName="ned"),
    ):
        own = Browser(stage).entered("ned")
        thief = own.at("n5")
        assert thief.is_in()
        end(own)
        until("the copy of the cookie is worthless", lambda: "why=ended" in thief.send("/").to)


@test
def a_session_follows_a_rename_and_no_namesake(stage):
    browser = Browser(stage, "n5").entered(stage.user("zoe"))
    stage.iam.update_user(UserName="zoe", NewUserName="abi")
    until("n5 knows her new name", lambda: browser.send("/").heading == "You are abi")
    guess(Browser(stage), "abi", 5)
    stage.iam.delete_login_profile(UserName="abi")
    stage.iam.delete_user(UserName="abi")
    assert Browser(stage, "n5").gets_in(stage.user("abi")) and not browser.is_in()


@test
def fixation_forgery_framing_and_redirects_fail(stage):
    mallory = Browser(stage).entered(stage.user("mallory"))
    victim = mallory.at("n1")
    page = victim.sign_in(stage.user("olga", "iam:*"))
    assert victim.is_in() and not mallory.is_in()
    assert all(re.match("__Host-.*; Path=/; Secure; HttpOnly", line) for line in page.headers.get_all("set-cookie"))
    assert any(line.startswith(SESSION) and "SameSite=Lax" in line for line in page.headers.get_all("set-cookie"))
    for path in ("/signin", "/signout", "/me/password", "/me/app", "/v1/authorize", f"/signin/saml/{ACCOUNT}/x", "/samlx"):
        for origin in ("", "null", "https://evil.example", stage.url("n2")):
            assert victim.send(path, {}, origin=origin).status == 403, (path, origin)
    victim.send("/signout")
    assert victim.is_in()
    for path in ("/signin", "/me/app", Cli(victim).path()):
        assert "frame-ancestors 'none'" in victim.send(path).headers["content-security-policy"]
    for target in ("//evil.example", "https://evil.example", "/\\evil.example", "/\t/evil.example", "/users"):
        victim.send("/signin?" + urllib.parse.urlencode({"next": target}))
        assert victim.sign_in("olga").to == (target if target == "/users" else "/")
    for uri in ("https://evil.example/oauth/callback", "http://127.0.0.1:1@evil.example/oauth/callback", "http://127.0.0.1.evil.example:1/oauth/callback"):
        assert victim.send(Cli(victim).path(redirect_uri=uri), {"answer": "no"}).status == 400
    assert "<b>x" not in Browser(stage).sign_in('"><b>x').text
    trust, cookie = ssl.create_default_context(cafile=stage.cluster.profile["ca"]), victim.cookies[SESSION]
    answer = httpx.post(stage.cluster.endpoint("n1")["aws"], content="Action=GetUser&Version=2010-05-08", headers={"cookie": f"{SESSION}={cookie}"}, verify=trust)
    assert "MissingAuthenticationToken" in answer.text
    assert "iam:EnableMFADevice" in Browser(stage).entered("mallory").send("/me/passkey").text


class Cli:
    """The protocol of `aws login`. A copy of this object is a stolen cache file."""

    CLIENT, BACK = "arn:aws:signin:::devtools/same-device", "http://127.0.0.1:9/oauth/callback"

    def __init__(self, browser: Browser):
        self.browser, self.verifier, self.key = browser, secrets.token_hex(32), ec.generate_private_key(ec.SECP256R1())
        self.code, self.tokens = "", {}

    def path(self, **other) -> str:
        challenge = base64.urlsafe_b64encode(hashlib.sha256(self.verifier.encode()).digest())[:43]
        query = {"response_type": "code", "client_id": self.CLIENT, "state": "s", "redirect_uri": self.BACK}
        return "/v1/authorize?" + urllib.parse.urlencode(query | {"code_challenge": challenge, "code_challenge_method": "SHA-256"} | other)

    def consent(self) -> "Cli":
        page = self.browser.send(self.path())
        assert page.status == 200, page
        self.code = self.browser.send(self.path(), page.hidden | {"answer": "yes"}).to.partition("code=")[2]
        return self

    def exchange(self, node: str, **grant) -> str:
        client = Browser(self.browser.stage, node)
        header = {"typ": "dpop+jwt", "jwk": jwt.algorithms.ECAlgorithm.to_jwk(self.key.public_key(), as_dict=True)}
        proof = jwt.encode({"htm": "POST", "htu": f"{client.url}/v1/token", "iat": int(time.time()), "jti": secrets.token_hex()}, self.key, "ES256", header)
        answer = json.loads(client.send("/v1/token", json.dumps({"clientId": self.CLIENT} | grant), dpop=proof, origin="").text)
        self.tokens = self.tokens if "error" in answer else answer
        return answer.get("error", "ok")

    def redeem(self, verifier: str = "") -> str:
        return self.exchange("n4", grantType="authorization_code", code=self.code, codeVerifier=verifier or self.verifier, redirectUri=self.BACK)

    def refresh(self, node: str = "n1") -> str:
        return self.exchange(node, grantType="refresh_token", refreshToken=self.tokens["refreshToken"])

    def login(self) -> "Cli":
        assert self.consent().redeem() == "ok"
        return self

    def client(self, service: str):
        made = self.tokens["accessToken"]
        return self.browser.stage.cluster.client(service, "n4", "/strong", (made["accessKeyId"], made["secretAccessKey"]), made["sessionToken"])


def as_session(stage: People, made: dict, service: str = "sts"):
    made = made["Credentials"]
    return stage.cluster.client(service, "n1", "/strong", (made["AccessKeyId"], made["SecretAccessKey"]), made["SessionToken"])


@test
def an_authorization_code_works_once(stage):
    browser = Browser(stage).entered(stage.user("pia"))
    assert not Cli(browser).consent().code
    stage.allow("pia", {"Action": ["signin:*", "iam:GetUser"], "Resource": "*"})
    cli, late = Cli(browser).consent(), Cli(browser).consent()
    assert cli.redeem("x" * 64) == "AUTHCODE_EXPIRED" and cli.redeem() == "ok"
    assert "PasswordLastUsed" in cli.client("iam").get_user()["User"]
    assert cli.redeem() == "AUTHCODE_EXPIRED"
    refused("InvalidClientTokenId", 403, cli.client("iam").get_user)
    stage.advance(301)
    assert late.redeem() == "AUTHCODE_EXPIRED"


@test
def a_stolen_cache_file_ends_the_session_with_its_roles(stage):
    owner = Cli(Browser(stage).entered(stage.user("quin", "signin:*", "sts:AssumeRole"))).login()
    trust = policy({"Action": "sts:AssumeRole", "Principal": {"AWS": ACCOUNT}})
    role = stage.iam.create_role(RoleName="loot", AssumeRolePolicyDocument=trust)["Role"]["Arn"]
    keyless = Cli(owner.browser)
    keyless.tokens = owner.tokens
    assert keyless.refresh() == "TOKEN_EXPIRED"
    copies = [copy.copy(owner) for _ in NODES]
    assert set(at_once(5, lambda n: copies[n].refresh(NODES[n]))) == {"ok"}
    thief = copies[0]
    assert all(other.tokens == thief.tokens != owner.tokens for other in copies)
    loot = as_session(stage, thief.client("sts").assume_role(RoleArn=role, RoleSessionName="thief"))
    loot.get_caller_identity()
    stage.advance(31)
    assert owner.refresh() == thief.refresh() == "TOKEN_EXPIRED"
    refused("InvalidClientTokenId", 403, loot.get_caller_identity)
    stage.record("Alarm", "TokenReused", "quin")


@test
def an_access_key_adds_no_factor_under_the_consoles_policy(stage):
    admin = Browser(stage).entered(stage.user("vera", "iam:*"))
    assert admin.send("/users", {"Action": "CreateUser", "UserName": "val", "password": PASSWORD, "may_keep_factors": "on"}).status == 303
    assert Browser(stage).entered("val").send("/me/app").codes
    key = stage.iam.create_access_key(UserName="val")["AccessKey"]
    thief = stage.cluster.client("iam", "n1", "/strong", keys=(key["AccessKeyId"], key["SecretAccessKey"]))
    refused("AccessDenied", 403, lambda: thief.create_virtual_mfa_device(VirtualMFADeviceName="val"))


@test
def a_removed_factor_takes_sessions_and_half_done_sign_ins_along(stage):
    def remove(name):
        stage.iam.deactivate_mfa_device(UserName=name, SerialNumber=f"arn:aws:iam::{ACCOUNT}:mfa/{name}")

    thief, _ = with_app(stage, "walt")
    remove("walt")
    until("the session ends", lambda: not thief.is_in())
    for name, stop in (("wendy", remove), ("wim", lambda name: stage.tidegate("sign-in", "revoke", name))):
        thief, seed = with_app(stage, name)
        stage.iam.update_login_profile(UserName=name, Password=NEW, PasswordResetRequired=True)
        page = thief.send("/signin/code", thief.sign_in(name, NEW).hidden | {"code": totp(seed, stage.now())})
        assert page.heading == "Choose your own password"
        stop(name)
        assert "open too long" in thief.send("/signin/password", page.hidden | {"new": NEW * 2, "again": NEW * 2}).text


@test
def a_former_thief_has_only_a_strangers_tries(stage):
    def anew(_, name):
        stage.iam.delete_login_profile(UserName=name)
        stage.iam.create_login_profile(UserName=name, Password=NEW)

    def herself(own, _):
        own.send("/me/password", {"old": PASSWORD, "new": NEW, "again": NEW})

    for name, change in (("xena", anew), ("xia", herself)):
        own, thief = Browser(stage).entered(stage.user(name, "iam:ChangePassword")), Browser(stage).entered(name)
        change(own, name)
        guess(thief, name, 7)
        assert stage.wrong_tries(name) == 5
    assert own.gets_in("xia", NEW)


@test
def an_old_session_makes_no_credential_for_its_user(stage):
    iam = Cli(Browser(stage).entered(stage.user("yara", "signin:*", "iam:*"))).login().client("iam")
    make = lambda: iam.create_service_specific_credential(UserName="yara", ServiceName="codecommit.amazonaws.com")
    make()
    key = stage.iam.create_access_key(UserName="yara")["AccessKey"]["AccessKeyId"]
    stage.advance(301)
    refused("AccessDenied", 403, make)
    iam.update_access_key(AccessKeyId=key, Status="Inactive")
    refused("AccessDenied", 403, lambda: iam.update_access_key(AccessKeyId=key, Status="Active"))


@test
def a_quarantine_names_what_its_target_has_added_in_anothers_name(stage):
    key = stage.iam.create_access_key(UserName=stage.user("zack", "iam:UpdateLoginProfile"))["AccessKey"]
    stage.user("zeno", "iam:*")
    stage.cluster.client("iam", "n1", "/strong", keys=(key["AccessKeyId"], key["SecretAccessKey"])).update_login_profile(UserName="zeno", Password=NEW)
    thief = Browser(stage).entered("zeno", NEW)
    for _ in range(2):
        page = thief.send("/me/app")
        assert thief.send("/me/app", page.hidden | {"code": totp(page.codes[0], stage.now())}).to == "/"
    assert thief.send("/me/password", {"old": NEW, "new": NEW * 2, "again": NEW * 2}).status == 303
    left = stage.json("quarantine", "add", key["AccessKeyId"], "--reason", "test")["accepted"]["remaining"]
    devices = {f"MFA device arn:aws:iam::{ACCOUNT}:mfa/{name}" for name in ("zeno", "zeno-2")}
    assert {one["what"] for one in left} == {"password of zeno"} | devices, left


@test
def recovery_codes_go_with_any_factor_and_with_the_password(stage):
    def remove(name):
        stage.iam.deactivate_mfa_device(UserName=name, SerialNumber=f"arn:aws:iam::{ACCOUNT}:mfa/{name}-2")

    def anew(name):
        stage.iam.delete_login_profile(UserName=name)
        stage.iam.create_login_profile(UserName=name, Password=PASSWORD)

    for name, clean in (("zita", remove), ("zora", anew)):
        thief, _ = with_app(stage, name)
        page = thief.send("/me/app")
        thief.send("/me/app", page.hidden | {"code": totp(page.codes[0], stage.now())})
        first, second, *_ = thief.send("/me/recovery-codes", {}).codes
        assert Browser(stage).gets_in(name, code=first)
        clean(name)
        assert not Browser(stage).gets_in(name, code=second)


@test
def the_operator_deletes_a_root_password_as_at_aws(stage):
    saved, email = stage.folder / "mall.toml", "owner@mall.example"
    account = stage.json("account", "create", "mall", email, "--save-profile", saved)["account"]["id"]
    (stage.folder / "password").write_text(PASSWORD + "\n")
    stage.advance(1)
    stage.json("sign-in", "root-password", stage.folder / "password", env={"TIDEGATE_PROFILE": str(saved)})
    own = type(stage.cluster)(saved).client("iam", path="/strong")
    own.create_account_alias(AccountAlias="mall")
    own.create_user(UserName="clerk")
    own.create_login_profile(UserName="clerk", Password=PASSWORD)
    until("the alias works", lambda: Browser(stage).gets_in("clerk", account="mall"))
    # A role has no user name either, and is not the root user.
    role = own.create_role(RoleName="all", AssumeRolePolicyDocument=policy({"Action": "sts:AssumeRole", "Principal": {"AWS": ACCOUNT}}))["Role"]["Arn"]
    own.attach_role_policy(RoleName="all", PolicyArn="arn:aws:iam::aws:policy/AdministratorAccess")
    key = stage.iam.create_access_key(UserName=stage.user("opal", "sts:*"))["AccessKey"]
    sts = stage.cluster.client("sts", "n1", "/strong", keys=(key["AccessKeyId"], key["SecretAccessKey"]))
    administrator = as_session(stage, sts.assume_role(RoleArn=role, RoleSessionName="try"), "iam")
    for call in (administrator.get_login_profile, administrator.delete_login_profile):
        refused("ValidationError", 400, call)
    browser = Browser(stage).entered(email)
    stage.iam.enable_organizations_root_credentials_management()
    stage.iam.enable_organizations_root_sessions()
    task = {"arn": "arn:aws:iam::aws:policy/root-task/IAMDeleteRootUserCredentials"}
    root = as_session(stage, sts.assume_root(TargetPrincipal=account, TaskPolicyArn=task), "iam")
    assert root.get_login_profile()["LoginProfile"]["UserName"] == "mall"
    root.delete_login_profile()
    for call in (root.get_login_profile, root.delete_login_profile):
        refused("NoSuchEntity", 404, call)
    until("root's browser is out", lambda: not browser.is_in())
    assert not Browser(stage).gets_in(email)


@test
def a_link_changes_no_field_of_a_form(stage):
    browser = Browser(stage).entered(stage.user("tom", "signin:*", "iam:*"))
    path = Cli(browser).path(answer="yes")
    for padding in range(20, 40):
        assert "access_denied" in browser.send(path + "&x" * padding, browser.send(path).hidden | {"answer": "no"}).to
    browser.send("/me/password?new=Evil-0123&again=Evil-0123" + "&x" * 29, {"old": PASSWORD, "new": NEW, "again": NEW})
    assert browser.gets_in("tom", NEW)


@test
def a_thief_keeps_no_foothold(stage):
    own, seed = with_app(stage, "uma")
    ticket, cli = own.sign_in("uma").hidden, Cli(own).login()
    for _ in range(4):
        at_once(9, lambda _: Browser(stage).sign_in("uma"))
    other = own.at("n1")
    del other.cookies[SESSION]
    assert other.send("/signin/code", ticket | {"code": totp(seed, stage.now())}).status == 303, "her ticket is not pushed out"
    stage.advance(300)
    assert "Sign in again" in refused("AccessDenied", 403, cli.client("iam").create_access_key)
    assert "Sign in again" in refused("AccessDenied", 403, cli.client("iam").update_login_profile, UserName="UMA", Password=NEW)
    stage.tidegate("sign-in", "revoke", "uma", "--session", own.send(cli.path()).hidden["session"])
    assert cli.refresh() == "TOKEN_EXPIRED" and other.is_in()


@test
def each_refresh_asks_the_policies_and_keeps_the_age_of_the_factor(stage):
    browser, seed = with_app(stage, "rex")
    plain = Cli(browser).login()
    cli = Cli(browser.entered("rex", code=totp(seed, stage.now()))).login()
    young = {"Bool": {"aws:MultiFactorAuthPresent": "true"}, "NumericLessThan": {"aws:MultiFactorAuthAge": "600"}}
    stage.allow("rex", {"Action": "iam:GetUser", "Resource": "*", "Condition": young})
    cli.client("iam").get_user()
    refused("AccessDenied", 403, plain.client("iam").get_user)
    assert cli.refresh() == "INSUFFICIENT_PERMISSIONS"
    stage.allow("rex", {"Action": "iam:GetUser", "Resource": "*", "Condition": young}, {"Action": ["signin:*", "iam:Deact*"], "Resource": "*"})
    stage.advance(11 * 3600)
    assert cli.refresh() == "ok"
    refused("AccessDenied", 403, cli.client("iam").get_user)
    assert "Sign in again" in refused("AccessDenied", 403, cli.client("iam").deactivate_mfa_device, UserName="rex", SerialNumber=f"arn:aws:iam::{ACCOUNT}:mfa/rex")
    stage.advance(3600)
    assert cli.refresh() == "TOKEN_EXPIRED"
    cli = Cli(browser.entered("rex", code=totp(seed, stage.now()))).login()
    stage.iam.update_login_profile(UserName="rex", Password=NEW)
    assert cli.refresh() == "USER_CREDENTIALS_CHANGED"


@test
def only_the_recovery_key_and_a_day_bring_root_back(stage):
    saved, email, key = stage.folder / "acme.toml", "owner@acme.example", stage.data / "recovery.pem"
    account = stage.json("account", "create", "acme", email, "--save-profile", saved)["account"]["id"]
    root = {"env": {"TIDEGATE_PROFILE": str(saved)}}
    (stage.folder / "password").write_text(PASSWORD + "\n")
    stage.advance(1)
    stage.json("sign-in", "root-password", stage.folder / "password", **root)
    browser, stranger = Browser(stage).entered(email), Browser(stage, "n5")
    complete = lambda code, of=account: stranger.send("/signin/recover", {"account": of, "code": code, "new": NEW, "again": NEW})
    # A mailbox, another tenant with a key of his own, and a node's certificate.
    assert "did not match" in complete("").text and "did not match" in complete("", email).text
    assert stranger.send("/v1/root-recovery", {"account": account, "email": email}).status == 403
    pem = ed25519.Ed25519PrivateKey.generate().private_bytes(serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
    (stage.folder / "other.pem").write_bytes(pem)
    assert "has not signed" in stage.tidegate("recover-root", ACCOUNT, "--recovery-key", stage.folder / "other.pem", code=1, **root).stderr
    stage.tidegate("recover-root", account, "--recovery-key", stage.data / "n1/node.key", code=1)
    made = stage.json("quarantine", "add", type(stage.cluster)(saved).profile["access_key_id"], "--reason", "test")
    assert "password of the root user" in json.dumps(made), made
    stage.json("quarantine", "lift", made["accepted"]["quarantine_id"], "--account", account)
    stage.advance(1)
    cancelled = stage.json("recover-root", account, "--recovery-key", key)["code"]
    assert "recover the root user" in browser.send("/").text
    stage.json("sign-in", "cancel-recovery", **root)
    assert "did not match" in complete(cancelled).text
    code = stage.json("recover-root", account, "--recovery-key", key)["code"]
    stage.record("Alarm", "RootRecovery", account)
    stage.advance(23 * 3600)
    assert "waiting time ends" in complete(code).text
    stage.advance(3600)
    keys = type(stage.cluster)(saved).client("sts", path="/strong")
    session = as_session(stage, keys.get_session_token())
    browser.entered(email)
    assert "did not match" in complete(code, ACCOUNT).text
    assert complete(code).status == 303 and "did not match" in complete(code).text
    until("root's browser is out", lambda: not browser.is_in())
    for client in (keys, session):
        refused("InvalidClientTokenId", 403, client.get_caller_identity)
    assert not stranger.gets_in(email) and stranger.gets_in(email, NEW)


@test
def the_trail_has_sign_ins_as_cloudtrail_writes_them(stage):
    browser, seed = with_app(stage, "sam")
    browser.entered("sam", code=totp(seed, stage.now())).sign_in("sam", "wrong")
    at_once(10, lambda n: Browser(stage, address="127.9.9.9").sign_in(f"{PASSWORD}{n}"))
    good = stage.record("ConsoleLogin", "user/sam", '"MFAUsed": "Yes"', f'"MFAIdentifier": "arn:aws:iam::{ACCOUNT}:mfa/sam"')
    wrong = stage.record("ConsoleLogin", "user/sam", '"errorMessage": "Failed authentication"')
    unknown = stage.record("ConsoleLogin", "127.9.9.9", "HIDDEN_DUE_TO_SECURITY_REASONS", "No username found in supplied account")
    for record, outcome in ((good, "Success"), (wrong, "Failure"), (unknown, "Failure")):
        expected = {"eventSource": "signin.amazonaws.com", "eventType": "AwsConsoleSignIn", "readOnly": False, "requestParameters": None}
        assert record | expected | {"responseElements": {"ConsoleLogin": outcome}} == record and "errorCode" not in record, record
        assert {"LoginTo", "MobileVersion", "MFAUsed"} <= record["additionalEventData"].keys()
    assert good["awsRegion"] == "us-east-1"
    stage.record("CheckMfa", "user/sam", "Virtual MFA")
    stage.record("Alarm", "ManyNamesTried", "127.9.9.0")
    written = json.dumps(stage.json("audit", "search", "--limit", "1000")) + (stage.folder / "log").read_text()
    assert not any(secret in written for secret in (PASSWORD, seed, browser.cookies[SESSION]))


def main() -> None:
    with people(sys.argv[1]) as stage:
        (stage.folder / "sealing.key").write_text(secrets.token_hex(32))
        for voter in stage.data.glob("n[123].toml"):
            voter.write_text(f'sealing_key = "{stage.folder}/sealing.key"\n{voter.read_text()}')
        stage.start_nodes()
        for run in TESTS:
            if any(word in run.__name__ for word in sys.argv[2:] or [""]):
                start = time.monotonic()
                run(stage)
                print(f"{run.__name__}: ok, {time.monotonic() - start:.0f} s", flush=True)


if __name__ == "__main__":
    main()
