"""Reviews and the PCI DSS report count everyone who can become an administrator."""

import itertools
import json

import pytest

from support import reviews
from support.callers import Connection, policy_document, trust_policy
from support.evidence_report import findings
from support.reviews import ADMINISTRATOR
from support.sign_in import PASSWORD, Browser
from support.tenant_organization import TenantOrganization

ASSUME = "sts:AssumeRole"
ELSEWHERE = {"Action": ASSUME, "Resource": "arn:aws:iam::999999999999:role/admin"}
STATUSES = {"YES": "FAIL", "NO": "PASS", "UNKNOWN": "UNKNOWN"}
# The action, a resource on which it leads to an administrator, and one on which it does not.
PATHS = {
    "join the group": ("iam:AddUserToGroup", "group/admins", "group/staff"),
    "create a key": ("iam:CreateAccessKey", "user/boss", "user/${aws:username}"),
    "reset a password": ("iam:UpdateLoginProfile", "user/boss", "user/${aws:username}"),
    "rewrite a trust policy": ("iam:UpdateAssumeRolePolicy", "role/top", "role/idle"),
    "assume a role in two hops": (ASSUME, "role/hop", "role/top"),
}


class Account(reviews.Account):
    """An account with an open review, whose finding for 8.4.1 depends only on the user `eve`."""

    def __init__(self, root, account_id: str):
        super().__init__(root, account_id)
        call = root.call_ok
        for name in ("boss", "eve"):
            call("iam CreateUser", UserName=name)
            call("iam CreateLoginProfile", UserName=name, Password=PASSWORD)
        for name in ("admins", "staff"):
            call("iam CreateGroup", GroupName=name)
        call("iam AttachGroupPolicy", GroupName="admins", PolicyArn=ADMINISTRATOR)
        call("iam AddUserToGroup", GroupName="admins", UserName="boss")
        self.exempt("boss")
        trust = self.trust_policy("root")
        for name in ("hop", "idle"):
            call("iam CreateRole", RoleName=name, AssumeRolePolicyDocument=trust)
        self.role("top", trusted="role/hop")
        self.start()

    def exempt(self, name: str) -> None:
        exception = {"control": "mfa", "user_name": name, "reason": "test", "duration": "86400s"}
        self.root.call_ok("ControlService/CreateControlException", **exception)

    def on(self, action: str, resource: str) -> dict:
        return {"Action": action, "Resource": self.arn(resource)}

    def put(self, *statements: dict, kind="User", name="eve") -> None:
        policy = {"PolicyName": "own", "PolicyDocument": policy_document(*statements)}
        self.root.call_ok(f"iam Put{kind}Policy", **{f"{kind}Name": name}, **policy)

    def expect(self, administrator: str, reason: str = "") -> None:
        """Checks what the review, its filter and the report say about `eve`."""
        access = self.items()["eve"]["access"]
        assert access["administrator"] == f"REVIEW_ADMINISTRATOR_{administrator}", access
        assert access["administrator_reason"].endswith(reason)
        assert ("eve" in self.items(administrator=True)) == (administrator != "NO")
        finding = findings(self.root)["8.4.1"]
        assert finding["status"] == f"FINDING_STATUS_{STATUSES[administrator]}", finding
        if administrator != "NO":
            detail = f"no MFA device; {access['administrator_reason']}"
            assert finding["identities"] == [{"arn": self.arn("user/eve"), "detail": detail}]

    def result(self) -> dict:
        """Returns the access of each identity in the signed result."""
        lines = self.call(self.root, "ExportAccessReview").body["data"].splitlines()[1:]
        return {item["arn"].split("/")[-1]: item["access"] for item in map(json.loads, lines)}


@pytest.fixture
def account(tenant) -> Account:
    return Account(*tenant)


@pytest.mark.parametrize("path", PATHS)
def test_a_path_to_administrator_requires_mfa(account, path):
    action, target, harmless = PATHS[path]
    account.put(account.on(action, target))
    account.expect("YES", f"has a path to administrator through {action}")
    account.put(account.on(action, harmless))
    account.expect("NO")
    account.put(account.on(action, target), {"Effect": "Deny", "Action": action})
    account.expect("NO")


def test_a_conditional_path_counts(account):
    office = {"Condition": {"IpAddress": {"aws:SourceIp": "203.0.113.0/24"}}}
    account.put(account.on("iam:AddUserToGroup", "group/admins") | office)
    account.expect("YES", "has a conditional path to administrator through iam:AddUserToGroup")


def test_an_scp_blocks_a_path(cluster):
    organization = TenantOrganization(Connection(cluster))
    member = organization.member()
    account = Account(member.root, member.id)
    account.exempt("admin")
    account.put(account.on("iam:AddUserToGroup", "group/admins"))
    account.expect("YES")
    organization.deny(member.id, "iam:AddUserToGroup")
    account.expect("NO")


def test_limited_administrators_count(account):
    account.put({"Action": "*"}, {"Effect": "Deny", "Action": "s3:DeleteBucket"})
    account.expect("YES")
    limited = account.on("iam:PutGroupPolicy", "group/staff")
    account.put(limited)
    account.expect("YES", "has a policy that allows granting permissions")
    account.put(limited, kind="Role", name="idle")
    account.put(account.on(ASSUME, "role/idle"))
    account.expect("YES", "can assume a role whose policy allows granting permissions")


def test_a_path_that_leaves_the_account_is_unknown(cluster, account):
    account.put(ELSEWHERE, kind="Role", name="idle")
    account.put(account.on(ASSUME, "role/idle"))
    account.expect("UNKNOWN", "which was not examined")

    key, profile = account.root.key, cluster.folder / f"{account.id}.toml"
    text = cluster.profile_path.read_text()
    profile.write_text(text.replace(cluster.keys[0], key.id).replace(cluster.keys[1], key.secret))
    review = ["--profile", profile, "--at", "n1", "compliance", "review"]
    assert "administrator unknown" in cluster.tidegate(*review, "items", "1", "user/eve").stdout
    filters = ["--all", "--changed", "--administrator"]
    kept = cluster.tidegate(*review, "keep", "1", *filters, "--reason", "needed")
    assert "skipped 2: not known to be an administrator" in kept.stderr

    account.put({"Action": "tidegate:*"}, name="boss")
    browser = Browser(cluster).signed_in("boss", account=account.id)
    page = browser.send("/compliance/reviews/campaign?id=1&q=eve")
    assert "Administrator status unknown" in page.text
    page = browser.send("/compliance/reviews/confirm?id=1&do=revoke&all=1&administrators=on")
    assert "Leaves out 2 identities whose administrator status is unknown" in page.text

    assert account.decide(account.root, *account.items()).ok
    assert account.sign_off(account.root).ok
    assert account.result()["eve"]["administrator"] == "unknown"


def test_a_wildcard_account_is_unknown_if_a_path_leads_back(cluster, account):
    account.put({"Action": ASSUME, "Resource": "arn:aws:iam::*:role/idle"})
    account.expect("NO")
    _, other = Connection(cluster).create_account(f"partner-{account.id}")
    trust = trust_policy({"AWS": other}, ASSUME)
    account.root.call_ok("iam UpdateAssumeRolePolicy", RoleName="top", PolicyDocument=trust)
    account.expect("UNKNOWN", "which was not examined")


def test_a_path_beyond_the_limit_is_unknown(account):
    groups = ["first", "second", "third", "admins"]
    for group, following in itertools.pairwise(groups):
        account.root.call_ok("iam CreateGroup", GroupName=group)
        join = account.on("iam:AddUserToGroup", f"group/{following}")
        account.put(join, kind="Group", name=group)
    account.put(account.on("iam:AddUserToGroup", "group/first"))
    account.expect("UNKNOWN", "with more than two changes")


def test_a_new_path_needs_a_new_decision(account):
    root = account.root
    account.put(account.on("iam:AddUserToGroup", "group/staff"))
    seen = account.items()
    assert account.decide(root, *seen).ok
    digest = account.call(root, "GetAccessReview").body["review"]["result_digest"]

    # The group has no members, so nobody's own access changes.
    root.call_ok("iam AttachGroupPolicy", GroupName="staff", PolicyArn=ADMINISTRATOR)
    assert set(account.items(decision="REVIEW_DECISION_PENDING")) == {"eve"}
    assert "user/eve has changed" in account.sign_off(root, result_digest=digest).message
    assert account.decide(root, "eve", seen=seen).code == "CONCURRENT_MODIFICATION"
    assert account.decide(root, "eve").ok
    assert account.sign_off(root).ok

    root.call_ok("iam DetachGroupPolicy", GroupName="staff", PolicyArn=ADMINISTRATOR)
    result = account.result()
    assert (result["eve"]["administrator"], result["idle"]["administrator"]) == (True, False)
    assert result["eve"]["administratorAction"] == "iam:AddUserToGroup"
    assert "eve" in account.items(administrator=True)
