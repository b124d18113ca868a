"""Deleting entities with their dependents, inherited policies, and the lists."""

import html
import itertools
import re
import urllib.parse

import pytest

from support.aws import current_step, one_time_code
from support.callers import Connection, Key, policy_document, trust_policy
from support.console import Console
from support.passkey import add_passkey
from support.pki import Pki
from support.sign_in import PASSWORD, Browser, Page, concurrently
from support.wait import wait_until

pytestmark = [pytest.mark.replicated, pytest.mark.slow]


EVERYTHING = {"Action": ["*", "tidegate:*"]}
READ = policy_document({"Action": "s3:GetObject"})
NO_USERS = policy_document({"Effect": "Deny", "Action": "iam:ListUsers"})
BUILT_IN = "arn:aws:iam::aws:policy/"
NUMBERS = itertools.count()


class Account:
    """A new account. Its root user's calls are visible at n1 when they return."""

    def __init__(self, cluster, connection: Connection):
        self.cluster, self.connection = cluster, connection
        self.root, self.id = connection.create_account(f"entities-{next(NUMBERS)}")
        self.admin = self.sign_in("admin", EVERYTHING)

    def iam(self, operation: str, **parameters) -> dict:
        return self.root.call_ok(f"iam {operation}", **parameters)

    def grant(self, user: str, *statements: dict) -> None:
        document = policy_document(*statements)
        self.iam("PutUserPolicy", UserName=user, PolicyName="own", PolicyDocument=document)
        self.connection.sync()

    def sign_in(self, user: str, *statements: dict) -> Browser:
        self.iam("CreateUser", UserName=user, Path="/staff/")
        self.iam("CreateLoginProfile", UserName=user, Password=PASSWORD)
        self.grant(user, *statements)
        return Browser(self.cluster).signed_in(user, account=self.id)

    def policy(self, name: str, document: str = READ) -> str:
        created = self.iam("CreatePolicy", PolicyName=name, Path="/team/", PolicyDocument=document)
        return created["Policy"]["Arn"]

    def group(self, name: str, *members: str) -> None:
        self.iam("CreateGroup", GroupName=name, Path="/teams/")
        for member in members:
            self.iam("AddUserToGroup", GroupName=name, UserName=member)

    def role(self, name: str, *documents: str) -> str:
        trust = trust_policy({"AWS": self.id}, "sts:AssumeRole")
        role = self.iam("CreateRole", RoleName=name, Path="/ops/", AssumeRolePolicyDocument=trust)
        for n, document in enumerate(documents):
            self.iam("PutRolePolicy", RoleName=name, PolicyName=f"p{n}", PolicyDocument=document)
        return role["Role"]["Arn"]

    def exists(self, kind: str, name: str) -> bool:
        parameter = "PolicyArn" if kind == "Policy" else f"{kind}Name"
        self.iam("CreateGroup", GroupName=f"barrier-{next(NUMBERS)}")
        code = self.root.call(f"iam Get{kind}", {parameter: name}).code
        assert code in ("ok", "NoSuchEntity"), code
        return code == "ok"


@pytest.fixture(scope="module")
def connection(shared_cluster) -> Connection:
    return Connection(shared_cluster)


@pytest.fixture(scope="module")
def account(shared_cluster, connection) -> Account:
    return Account(shared_cluster, connection)


def url(kind: str, name: str) -> str:
    return f"/{kind}/delete?" + urllib.parse.urlencode({"name": name})


def confirm(browser: Browser, kind: str, name: str, page: Page | None = None) -> Page:
    page = page or browser.send(url(kind, name))
    assert "plan" in page.hidden, text(page)
    return browser.send(url(kind, name), page.hidden)


def text(page: Page) -> str:
    main = page.text.partition("<main")[2]
    return " ".join(html.unescape(re.sub("<[^>]*>", " ", main)).split())


def commands(page: Page) -> list[str]:
    return re.findall(r"(?:aws iam|tidegate user) ([a-z-]+)", text(page))


def assert_refused(browser: Browser, kind: str, name: str, reason: str) -> None:
    page = browser.send(url(kind, name))
    assert reason in text(page) and "plan" not in page.hidden, text(page)


def test_user_is_deleted_with_everything_that_belongs_to_it(chromium, account):
    name, pki, iam = "a+b.c=d,e", Pki(), account.iam
    user = {"UserName": name}
    browser = account.sign_in(name, {"Action": "iam:*"})
    add_passkey(browser)
    device = iam("CreateVirtualMFADevice", VirtualMFADeviceName="phone")["VirtualMFADevice"]
    serial, step = device["SerialNumber"], current_step()
    codes = {
        f"AuthenticationCode{n}": one_time_code(device["Base32StringSeed"], step + n - 1)
        for n in (1, 2)
    }
    iam("EnableMFADevice", **user, SerialNumber=serial, **codes)
    key = iam("CreateAccessKey", **user)["AccessKey"]["AccessKeyId"]
    iam("UploadSSHPublicKey", **user, SSHPublicKeyBody=pki.ssh)
    iam("UploadSigningCertificate", **user, CertificateBody=pki.own_pem)
    iam("CreateServiceSpecificCredential", **user, ServiceName="codecommit.amazonaws.com")
    shared, limit = account.policy("shared"), account.policy("limit")
    iam("AttachUserPolicy", **user, PolicyArn=shared)
    iam("PutUserPermissionsBoundary", **user, PermissionsBoundary=limit)
    account.group("engineers", name)
    iam("AttachGroupPolicy", GroupName="engineers", PolicyArn=f"{BUILT_IN}IAMReadOnlyAccess")
    iam("PutGroupPolicy", GroupName="engineers", PolicyName="reads", PolicyDocument=READ)

    assert commands(account.admin.send(url("user", name))) == [
        *("disable", "delete-login-profile", "delete-access-key", "delete-signing-certificate"),
        *("delete-ssh-public-key", "delete-service-specific-credential", "deactivate-mfa-device"),
        *("delete-virtual-mfa-device", "remove-user-from-group", "detach-user-policy"),
        *("delete-user-policy", "delete-user"),
    ]
    account.connection.sync()
    with Console(account.cluster, chromium, "admin", account=account.id) as console:
        console.follow("Policies")
        console.page.get_by_label("Search by policy name").fill("IAMReadOnlyAccess")
        console.follow("AWS managed (1)")
        console.check_page("built-in-policies")
        console.follow("Users", name)
        console.expect_text(re.compile(r"IAMReadOnlyAccess\s+Inherited from group engineers"))
        console.expect_text(re.compile(r"reads\s+Inherited from group engineers \(inline\)"))
        console.follow("Delete user")
        for item in (key, "blue key", "phone", "engineers", "shared", "limit"):
            console.expect_text(item)
        console.check_page("delete-user")
        console.submit("Delete user")
        console.expect_text("Saved", "#toast")
    assert not account.exists("User", name)
    assert account.exists("Group", "engineers") and account.exists("Policy", shared)
    assert account.exists("Policy", limit) and not iam("ListVirtualMFADevices")["VirtualMFADevices"]


def test_only_what_was_confirmed_is_deleted(account):
    admin, user = account.admin, {"UserName": "changing"}
    account.iam("CreateUser", **user)
    page = admin.send(url("user", "changing"))
    account.iam("DeleteUser", **user)
    account.iam("CreateUser", **user)
    assert "now belongs to a different user" in text(confirm(admin, "user", "changing", page))

    page = admin.send(url("user", "changing"))
    key = account.iam("CreateAccessKey", **user)["AccessKey"]["AccessKeyId"]
    # A read replica must not plan from a view that lacks the key.
    again = confirm(admin.at("n5"), "user", "changing", page)
    assert "has changed since you opened" in text(again) and key in text(again), again
    assert confirm(admin.at("n5"), "user", "changing", again).status == 303
    assert not account.exists("User", "changing")


def test_permissions_are_checked_before_the_first_step(account):
    user = {"UserName": "kept"}
    account.iam("CreateUser", **user)
    account.iam("CreateAccessKey", **user)
    account.group("guarded", "kept")
    attached = account.policy("guarded")
    account.iam("AttachUserPolicy", **user, PolicyArn=attached)
    tess = account.sign_in("tess", EVERYTHING)
    page = tess.send(url("user", "kept"))
    for action, scope in (
        ("DeleteUser", {}),
        ("DeleteAccessKey", {}),
        ("RemoveUserFromGroup", {"Resource": "arn:aws:iam::*:group/teams/guarded"}),
        ("DetachUserPolicy", {"Condition": {"ArnEquals": {"iam:PolicyARN": attached}}}),
    ):
        account.grant("tess", EVERYTHING, {"Effect": "Deny", "Action": f"iam:{action}"} | scope)
        assert_refused(tess, "user", "kept", f"You need the iam:{action} permission")
        assert "Nothing was removed" in text(confirm(tess, "user", "kept", page))

    account.grant("tess", {"Action": ["iam:GetUser", "iam:DeleteUser"]})
    limited = tess.send(url("user", "kept"))
    assert "iam:ListAccessKeys" in text(limited) and "guarded" not in text(limited)
    assert "Completed 0 of 1 step" in text(confirm(tess, "user", "kept", limited))
    assert account.iam("ListAccessKeys", **user)["AccessKeyMetadata"]

    account.grant("tess", {"Action": "iam:*"})
    assert confirm(tess, "user", "kept").status == 303


def test_role_sessions_gain_nothing_and_a_failure_can_be_resumed(chromium, account):
    arn = account.role("deploy", NO_USERS, policy_document({"Action": "iam:List*"}))
    boundary = f"{BUILT_IN}IAMReadOnlyAccess"
    account.iam("PutRolePermissionsBoundary", RoleName="deploy", PermissionsBoundary=boundary)
    account.iam("CreateInstanceProfile", InstanceProfileName="web")
    account.iam("AddRoleToInstanceProfile", InstanceProfileName="web", RoleName="deploy")
    ada = account.connection.caller(
        Key.of(account.iam("CreateAccessKey", UserName="admin")["AccessKey"])
    )
    assumed = ada.call_ok("sts AssumeRole", RoleArn=arn, RoleSessionName="live")
    session = account.connection.caller(Key.of(assumed["Credentials"]))
    assert session.call("iam ListRoles").ok

    # Fails the second step, in a way that the checks before the first cannot foresee.
    blocked = {"StringEquals": {"iam:PermissionsBoundary": f"{BUILT_IN}AWSDenyAll"}}
    rita = account.sign_in(
        "rita", EVERYTHING, {"Effect": "Deny", "Action": "iam:GetRole", "Condition": blocked}
    )
    with Console(account.cluster, chromium, "rita", account=account.id) as console:
        console.page.goto(url("role", "deploy"))
        console.submit("Delete role", fails=True)
        console.expect_text(re.compile("Completed 1 of 5 steps.*Done:.*Failed:.*Not started", re.S))
        console.expect_text(f"restore its permissions boundary {boundary}")
        console.check_page("delete-incomplete")
    account.grant("rita", EVERYTHING)
    assert session.call("iam ListRoles").code == "AccessDenied"
    assert confirm(rita, "role", "deploy").location.startswith("/roles")
    assert not account.exists("Role", "deploy")
    assert not account.iam("GetInstanceProfile", InstanceProfileName="web")["InstanceProfile"][
        "Roles"
    ]


def test_deny_is_not_removed_from_a_principal_that_cannot_be_blocked(account):
    account.role("allowing", READ)
    account.role("denying", NO_USERS)
    account.iam("CreateUser", UserName="restricted")
    account.group("restrictions", "restricted")
    account.iam("PutGroupPolicy", GroupName="restrictions", PolicyName="p", PolicyDocument=NO_USERS)
    dana = account.sign_in(
        "dana", {"Action": "iam:*"}, {"Effect": "Deny", "Action": "iam:Put*PermissionsBoundary"}
    )
    assert_refused(dana, "role", "denying", "iam:PutRolePermissionsBoundary")
    assert_refused(dana, "user", "restricted", "iam:PutUserPermissionsBoundary")
    assert confirm(dana, "role", "allowing").status == 303


def test_service_linked_role_is_deleted(account):
    role = account.iam("CreateServiceLinkedRole", AWSServiceName="autoscaling.amazonaws.com")
    assert confirm(account.admin, "role", role["Role"]["RoleName"]).status == 303
    assert not account.exists("Role", role["Role"]["RoleName"])


def test_path_cannot_imitate_another_kind_of_principal(account):
    trust, path = trust_policy({"AWS": account.id}, "sts:AssumeRole"), "/:role/aws-service-role/"
    account.iam("CreateRole", RoleName="sticky", Path=path, AssumeRolePolicyDocument=trust)
    assert confirm(account.admin, "role", "sticky").status == 303

    account.iam("CreateUser", UserName="mimic", Path="/:assumed-role/Admin/")
    account.iam("CreateLoginProfile", UserName="mimic", Password=PASSWORD)
    account.grant("mimic", EVERYTHING)
    mimic = Browser(account.cluster).signed_in("mimic", account=account.id)
    assert mimic.send("/groups", {"Action": "CreateGroup", "GroupName": "mimicked"}).status == 303
    search = "/audit?resource=mimicked"
    wait_until(lambda: "/event?id=" in mimic.send(search).text, "the change is audited")
    assert not re.search(r"(?<!assumed-role/)Admin/mimic", mimic.send(search).text)


def test_policy_is_detached_but_never_removed_as_a_boundary(account):
    admin, arn = account.admin, account.policy("doomed", NO_USERS)
    account.iam("CreatePolicyVersion", PolicyArn=arn, PolicyDocument=READ)
    account.iam("CreateUser", UserName="holder", PermissionsBoundary=arn)
    account.group("holders", "holder")
    account.role("holding")
    for kind, name in (("User", "holder"), ("Group", "holders"), ("Role", "holding")):
        account.iam(f"Attach{kind}Policy", **{f"{kind}Name": name}, PolicyArn=arn)
    assert_refused(admin, "policy", arn, "is the permissions boundary of holder")
    assert_refused(admin, "policy", f"{BUILT_IN}AWSDenyAll", "Built-in policies can’t be deleted")
    account.iam("DeleteUserPermissionsBoundary", UserName="holder")
    assert "may gain access" in text(admin.send(url("policy", arn)))
    assert confirm(admin, "policy", arn).status == 303
    assert not account.exists("Policy", arn) and account.exists("Role", "holding")


def test_own_access_and_last_administrator_are_protected(shared_cluster, connection):
    account = Account(shared_cluster, connection)
    arn = account.policy("mine")
    account.group("admins", "admin")
    account.iam("AttachGroupPolicy", GroupName="admins", PolicyArn=arn)
    clerk = account.sign_in("clerk", {"Action": ["iam:Get*", "iam:List*", "iam:De*", "iam:Rem*"]})
    assert_refused(account.admin, "user", "ADMIN", "You are signed in as this user")
    assert_refused(account.admin, "group", "admins", "You are a member")
    assert_refused(account.admin, "policy", arn, "This policy applies to you")
    page = clerk.send(url("user", "admin"))
    account.iam("DeleteAccessKey", AccessKeyId=account.root.key.id)
    connection.sync()
    assert "could lock the account out" in text(confirm(clerk, "user", "admin", page))
    assert account.admin.is_signed_in()


def test_lists_are_paged_and_a_large_group_is_deleted(account):
    names = [f"Member-{n:02}" for n in range(52)]
    account.group("crowd")

    def add(n: int) -> None:
        account.iam("CreateUser", UserName=names[n])
        account.iam("AddUserToGroup", GroupName="crowd", UserName=names[n])

    concurrently(4, lambda first: [add(n) for n in range(first, len(names), 4)])
    account.iam("PutGroupPolicy", GroupName="crowd", PolicyName="p", PolicyDocument=NO_USERS)
    account.connection.sync()
    everyone = [user["UserName"] for user in account.iam("ListUsers")["Users"]]
    for path, expected in (("/users", everyone), ("/users?q=member&no_mfa=on", names)):
        seen = []
        while path:
            page = account.admin.send(path)
            assert page.heading.startswith(f"{len(expected)} users")
            seen += re.findall(r'<td class="text"><a href="/user\?name=[^"]*">(.*?)</a>', page.text)
            path = html.unescape("".join(re.findall(r'href="([^"]*)">Show next', page.text)))
        assert seen == expected

    page = account.admin.send(url("group", "crowd"))
    assert commands(page)[-3:] == ["remove-user-from-group", "delete-group-policy", "delete-group"]
    while (page := confirm(account.admin, "group", "crowd")).status != 303:
        assert "too many for one request" in text(page), page
    assert not account.exists("Group", "crowd") and account.exists("User", names[0])


def test_policy_list_separates_built_in_policies(account):
    account.policy("AdministratorOfOurs")
    account.connection.sync()
    own, aws, tidegate = (
        text(account.admin.send(f"/policies?{query}"))
        for query in ("", "scope=aws&after=administrato", "scope=tidegate")
    )
    assert "AdministratorOfOurs" in own and "AdministratorAccess" not in own
    assert "AdministratorAccess" in aws and "AdministratorOfOurs" not in aws
    assert "TidegateApplication" in tidegate and "AdministratorAccess" not in tidegate


def test_unreadable_group_policies_are_reported(account):
    deny = {"Effect": "Deny", "Action": "iam:ListGroupPolicies"}
    nina = account.sign_in("nina", EVERYTHING, deny)
    account.group("private", "nina")
    account.iam("PutGroupPolicy", GroupName="private", PolicyName="hush", PolicyDocument=READ)
    account.connection.sync()
    page = text(nina.send("/user?name=nina"))
    assert "Policies of group private may be missing" in page and "hush" not in page
