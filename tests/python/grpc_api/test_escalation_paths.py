"""`FindEscalationPaths` searches the caller's account as it is now, and changes nothing."""

import base64
import json

import pytest

from support.callers import Caller, Connection, Key, policy_document, trust_policy
from support.permission_matrix.entities import quarantine_request
from support.sign_in import PASSWORD
from support.tenant_organization import Account, TenantOrganization

FIND = "AnalysisService/FindEscalationPaths"
DETAILS = "iam:GetAccountAuthorizationDetails"
ADMINISTRATOR = "arn:aws:iam::aws:policy/AdministratorAccess"


class Search:
    """A search with replays. Results are keyed by the principal's name."""

    def __init__(self, caller: Caller, **request):
        self.messages = caller.stream(FIND, verify=True, **request)
        report, replays = (
            b"".join(base64.b64decode(message.get(field, "")) for message in self.messages)
            for field in ("report", "verification")
        )
        self.text, self.report = (report + replays).decode(), json.loads(report)
        self.outcomes = {name_in(f["principal"]): f["outcome"] for f in self.report["findings"]}
        self.replays = {name_in(arn): replay for arn, replay in json.loads(replays).items()}

    def result(self, name: str) -> str:
        """Returns the kind of result, or `confirmed` for a certain path that was fully replayed."""
        result = self.outcomes[name]["result"]
        if result != "certain":
            return result
        replay = self.replays[name]
        assert {step["result"] for step in (*replay["steps"], replay["goal"])} == {"replayed"}, (
            replay
        )
        return "confirmed"


def name_in(arn: str) -> str:
    return arn.rpartition("/")[2]


def admin_role(account: Account, name: str, *trusted: str, **options) -> str:
    trust = trust_policy({"AWS": trusted}, "sts:AssumeRole")
    call = account.root.call_ok
    role = call("iam CreateRole", RoleName=name, AssumeRolePolicyDocument=trust, **options)
    call("iam AttachRolePolicy", RoleName=name, PolicyArn=ADMINISTRATOR)
    return role["Role"]["Arn"]


@pytest.fixture(scope="module")
def connection(cluster) -> Connection:
    return Connection(cluster)


@pytest.fixture
def account(connection) -> Account:
    return Account(connection)


def test_confirms_paths_without_changing_the_account(account):
    call = account.root.call_ok
    call("iam CreateGroup", GroupName="Admins", Path="/teams/")
    call("iam AttachGroupPolicy", GroupName="Admins", PolicyArn=ADMINISTRATOR)
    account.user("joiner", "iam:AddUserToGroup")
    account.user("reverter", "iam:SetDefaultPolicyVersion")
    broad, narrow = (policy_document({"Action": action}) for action in ("*", "s3:GetObject"))
    arn = call("iam CreatePolicy", PolicyName="old", PolicyDocument=broad)["Policy"]["Arn"]
    call("iam CreatePolicyVersion", PolicyArn=arn, PolicyDocument=narrow, SetAsDefault=True)
    call("iam AttachUserPolicy", UserName="reverter", PolicyArn=arn)
    auditor = account.user("auditor", DETAILS)

    found = Search(auditor)
    expected = dict.fromkeys(("admin", "joiner", "reverter"), "confirmed") | {"auditor": "no_path"}
    assert {name: found.result(name) for name in found.outcomes} == expected
    assert not call("iam GetGroup", GroupName="Admins")["Users"]
    assert call("iam GetPolicy", PolicyArn=arn)["Policy"]["DefaultVersionId"] == "v2"
    found = Search(auditor, action=DETAILS, principals=[auditor.arn])
    assert list(found.outcomes) == ["auditor"] and found.result("auditor") == "confirmed"


def test_uses_the_credentials_and_status_of_users(account):
    call = account.root.call_ok
    call("iam CreateUser", UserName="Boss")
    call("iam AttachUserPolicy", UserName="Boss", PolicyArn=ADMINISTRATOR)
    call("iam DeleteUserPolicy", UserName="admin", PolicyName="own")

    def result() -> str:
        return Search(account.root).result("mallory")

    account.user("mallory", "iam:CreateAccessKey", "iam:UpdateLoginProfile")
    assert result() == "confirmed"
    for _ in range(2):
        call("iam CreateAccessKey", UserName="Boss")
    assert result() == "no_path"
    call("iam CreateLoginProfile", UserName="Boss", Password=PASSWORD)
    assert result() == "confirmed"
    call("UserStatusService/DisableUser", user_name="Boss", reason="test")
    assert result() == "conditional"


def test_trust_follows_unique_ids_and_quarantines(account):
    call = account.root.call_ok
    users = [call("iam CreateUser", UserName=name)["User"]["Arn"] for name in ("old", "replaced")]
    role = admin_role(account, "ops", *users)
    call("iam UpdateUser", UserName="old", NewUserName="new")
    call("iam DeleteUser", UserName="replaced")
    call("iam CreateUser", UserName="replaced")
    found = Search(account.root)
    assert set(found.outcomes) == {"admin", "new", "ops", "replaced"}
    assert (found.result("new"), found.result("replaced")) == ("confirmed", "no_path")
    call("QuarantineService/Quarantine", **quarantine_request({"principal_arn": role}))
    assert Search(account.root).result("new") == "conditional"


def test_other_accounts_are_not_examined(account, connection):
    other, leaver = Account(connection), account.user("leaver", "sts:AssumeRole")
    inbound = admin_role(account, "inbound", other.admin.arn)
    outbound = f"arn:aws:iam::{other.id}:role/outbound"

    def searches() -> list[str]:
        goals = ({}, {"action": "sts:AssumeRole", "resource": outbound})
        return [Search(account.root, **goal).text for goal in goals]

    steps = Search(account.root).report["not_examined"]
    assert {"from": other.admin.arn, "to": inbound} in steps
    assert leaver.arn in [step["from"] for step in steps]
    before = searches()
    admin_role(other, "outbound", leaver.arn)
    other.root.call_ok("iam DeleteUserPolicy", UserName="admin", PolicyName="own")
    assert searches() == before


def test_scps_apply_and_only_their_readers_see_their_text(connection):
    org = TenantOrganization(connection)
    member = org.member()
    admin_role(member, "ops", member.user("ada", "s3:GetObject").arn)
    auditor = member.user("auditor", DETAILS)
    assert Search(auditor).result("ada") == "confirmed"
    network = {"StringNotEquals": {"aws:SourceVpc": "vpc-confidential"}}
    org.deny(member.id, "sts:AssumeRole", Condition=network)
    found = Search(member.admin)
    assert found.result("ada") == "conditional" and "confidential" not in found.text
    org.do(
        "RegisterDelegatedAdministrator", AccountId=member.id, ServicePrincipal="iam.amazonaws.com"
    )
    assert "vpc-confidential" in Search(member.admin).text
    assert "confidential" not in Search(auditor).text
    org.deny(member.id, "sts:AssumeRole")
    assert Search(auditor).result("ada") == "no_path"


def test_a_large_result_is_split_into_messages(account):
    names = [f"user{number}" for number in range(10)]
    trusted = [account.root.call_ok("iam CreateUser", UserName=n)["User"]["Arn"] for n in names]
    for number in range(12):
        trust = trust_policy({"AWS": trusted}, "sts:AssumeRole")
        role = {
            "RoleName": f"r{number}",
            "Path": f"/{'p' * 500}/",
            "AssumeRolePolicyDocument": trust,
        }
        trusted = [account.root.call_ok("iam CreateRole", **role)["Role"]["Arn"]]
    admin_role(account, "last", *trusted)
    found = Search(account.root)
    assert len(found.messages) > 1
    for name in names:
        assert found.result(name) == "confirmed" and len(found.outcomes[name]["steps"]) == 13


def test_rejects_invalid_requests(account):
    for request, code in (
        ({"action": "s3:GetObjct"}, "VALIDATION_ERROR"),
        ({"resource": "*"}, "VALIDATION_ERROR"),
        ({"action": "s3:GetObject", "resource": "photos"}, "VALIDATION_ERROR"),
        ({"principals": [f"{account.admin.arn}-missing"]}, "NO_SUCH_ENTITY"),
    ):
        assert account.admin.call(FIND, request).code == code, request
    # As with `GetAccountAuthorizationDetails`, a session without MFA cannot read IAM.
    session = Key.of(account.admin.call_ok("sts GetSessionToken")["Credentials"])
    assert account.root.connection.caller(session).call(FIND).code == "INVALID_CLIENT_TOKEN_ID"
