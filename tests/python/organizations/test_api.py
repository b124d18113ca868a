"""The AWS Organizations API: its responses, its errors, and who may call it.

The permission matrix covers each operation's permissions, retries and audit record.
"""

import pytest

from support.audit import lookup_records
from support.callers import Caller, Connection, Key, policy_document
from support.permission_matrix.entities import numbered
from support.permission_matrix.matrix import is_read
from support.permission_matrix.organization import (
    CONTENT,
    IAM,
    ORGANIZATIONS_OPERATIONS,
    RCP,
    SCP,
    TAGS,
    Organization,
    organizations,
)
from support.wait import wait_until

pytestmark = pytest.mark.replicated


FULL_ACCESS = "p-FullAWSAccess"


def outcome(caller: Caller, name: str, **parameters) -> str:
    """Returns `ok`, or the exception without its suffix, followed by its reason if it has one."""
    response = caller.call(f"organizations {name}", parameters)
    return f"{response.code.removesuffix('Exception')} {response.body.get('Reason', '')}".strip()


def user(root: Caller, *statements: dict) -> Caller:
    name = {"UserName": numbered("ada")}
    root.call_ok("iam CreateUser", **name)
    document = policy_document(*statements)
    root.call_ok("iam PutUserPolicy", **name, PolicyName="Own", PolicyDocument=document)
    return root.connection.caller(Key.of(root.call_ok("iam CreateAccessKey", **name)["AccessKey"]))


def enter(org: Organization, account: str, role="OrganizationAccountAccessRole") -> Caller:
    session = user(org.manager, {"Action": "sts:AssumeRole"}).call_ok(
        "sts AssumeRole", RoleArn=f"arn:aws:iam::{account}:role/{role}", RoleSessionName="test"
    )
    return org.manager.connection.caller(Key.of(session["Credentials"]))


def tenant(connection: Connection) -> Caller:
    voter = connection.at("n1")
    root, _ = voter.create_account(numbered("tenant"))
    connection.catch_up_with(voter)
    return connection.caller(root.key)


@pytest.fixture(scope="module")
def connection(memory_cluster) -> Connection:
    """A read replica, which forwards every write."""
    return Connection(memory_cluster, "n5")


@pytest.fixture(scope="module")
def org(connection) -> Organization:
    return Organization(tenant(connection))


@pytest.fixture(scope="module")
def requests(org) -> dict[str, dict]:
    """Valid parameters by operation, which name the resources of `org`."""
    factories = organizations(org)
    return {name.split()[1]: factories.get(name, dict)() for name in ORGANIZATIONS_OPERATIONS}


def test_life_cycle(connection):
    org = Organization(tenant(connection))
    prefix = f"arn:aws:organizations::{org.management_account}"
    described = org.do("DescribeOrganization")["Organization"]
    assert (described["Arn"], described["FeatureSet"]) == (f"{prefix}:organization/{org.id}", "ALL")
    assert org.do("ListRoots")["Roots"][0]["PolicyTypes"] == [{"Type": SCP, "Status": "ENABLED"}]

    unit, request = org.unit(), org.new_account()
    status = org.account_request(**request, RoleName="Admin")
    assert org.do("ListCreateAccountStatus", States=["SUCCEEDED"])["CreateAccountStatuses"] == [
        status
    ]
    id = status["AccountId"]
    org.do("MoveAccount", AccountId=id, SourceParentId=org.root, DestinationParentId=unit)
    (account,) = org.do("ListAccountsForParent", ParentId=unit)["Accounts"]
    assert account == {
        "Id": id,
        "Arn": f"{prefix}:account/{org.id}/{id}",
        "Name": request["AccountName"],
        "Email": request["Email"],
        "Status": "ACTIVE",
        "State": "ACTIVE",
        "Paths": [f"{org.id}/{org.root}/{unit}/{id}/"],
        "JoinedMethod": "CREATED",
        "JoinedTimestamp": status["RequestedTimestamp"],
    }
    parents = org.do("ListParents", ChildId=id)["Parents"]
    assert parents == [{"Id": unit, "Type": "ORGANIZATIONAL_UNIT"}]
    assert org.do("ListTagsForResource", ResourceId=id)["Tags"] == TAGS
    targets = org.do("ListTargetsForPolicy", PolicyId=FULL_ACCESS)["Targets"]
    assert {t["TargetId"] for t in targets} == {org.root, unit, id, org.management_account}

    member = enter(org, id, "Admin")
    org.do("RemoveAccountFromOrganization", AccountId=id)
    assert outcome(member, "DescribeOrganization") == "AWSOrganizationsNotInUse"
    org.do("CloseAccount", AccountId=org.account())
    org.do("DeleteOrganizationalUnit", OrganizationalUnitId=unit)
    org.do("DeleteOrganization")
    assert outcome(org.manager, "ListRoots") == "AWSOrganizationsNotInUse"


def test_duplicate_email_fails_in_the_status(org):
    request = org.new_account()
    _, second = (org.do("CreateAccount", **request)["CreateAccountStatus"] for _ in range(2))
    assert (second["State"], second["FailureReason"]) == ("FAILED", "EMAIL_ALREADY_EXISTS")
    assert "AccountId" not in second
    polled = org.do("DescribeCreateAccountStatus", CreateAccountRequestId=second["Id"])
    assert polled["CreateAccountStatus"] == second


def test_update_changes_only_the_given_members(org):
    id = org.policy(Description="old")
    expected = org.do("DescribePolicy", PolicyId=id)["Policy"]
    expected["PolicySummary"]["Description"] = ""
    assert org.do("UpdatePolicy", PolicyId=id, Description="")["Policy"] == expected
    assert expected["Content"] == CONTENT


def test_pages_add_up_to_the_whole_list(org, requests):
    for name, parameters in requests.items():
        if not name.startswith("List") or name == "ListTagsForResource":
            continue
        lists = []
        for size in (1, 20):
            items, token = [], {}
            while token is not None:
                page = org.do(name, **parameters, **token, MaxResults=size)
                (listed,) = (value for value in page.values() if isinstance(value, list))
                assert len(listed) <= size
                items += listed
                token = {"NextToken": page["NextToken"]} if "NextToken" in page else None
            lists.append(items)
        assert lists[0] == lists[1], name


def test_other_policy_types_are_empty(org):
    assert org.do("ListPolicies", Filter="TAG_POLICY")["Policies"] == []
    assert org.do("ListPoliciesForTarget", TargetId=org.root, Filter="TAG_POLICY")["Policies"] == []


def test_errors(org):
    policy, manager = org.new_policy(), {"AccountId": org.management_account}
    full_access = {"PolicyId": FULL_ACCESS, "TargetId": org.root}
    cases = {
        "InvalidInput INVALID_NEXT_TOKEN": ("ListRoots", {"NextToken": "x"}),
        "InvalidInput MAX_VALUE_EXCEEDED": ("ListRoots", {"MaxResults": 21}),
        "InvalidInput INVALID_PATTERN": ("DescribeAccount", {"AccountId": "*"}),
        "InvalidInput IMMUTABLE_POLICY": ("DeletePolicy", {"PolicyId": FULL_ACCESS}),
        "InvalidInput DUPLICATE_TAG_KEY": ("CreatePolicy", policy | {"Tags": TAGS * 2}),
        "InvalidInput INVALID_SYSTEM_TAGS_PARAMETER": (
            "TagResource",
            {"ResourceId": org.root, "Tags": [{"Key": "aws:x", "Value": ""}]},
        ),
        "MalformedPolicyDocument": ("CreatePolicy", policy | {"Content": "{"}),
        "ConstraintViolation POLICY_CONTENT_LIMIT_EXCEEDED": (
            "CreatePolicy",
            policy | {"Content": CONTENT.ljust(10_241)},
        ),
        "ConstraintViolation MIN_POLICY_TYPE_ATTACHMENT_LIMIT_EXCEEDED": (
            "DetachPolicy",
            full_access,
        ),
        "ConstraintViolation CANNOT_CLOSE_MANAGEMENT_ACCOUNT": ("CloseAccount", manager),
        "DuplicatePolicyAttachment": ("AttachPolicy", full_access),
        "PolicyTypeNotAvailableForOrganization": ("CreatePolicy", policy | {"Type": "TAG_POLICY"}),
        "PolicyTypeNotEnabled": ("DisablePolicyType", {"RootId": org.root, "PolicyType": RCP}),
        "AccountNotRegistered": ("ListDelegatedServicesForAccount", manager),
        "MasterCannotLeaveOrganization": ("LeaveOrganization", {}),
        "UnsupportedAPIEndpoint": ("EnableAllFeatures", {}),
    }
    assert [outcome(org.manager, name, **p) for name, p in cases.values()] == list(cases)


def test_account_without_an_organization(connection, requests):
    outsider = tenant(connection)
    for name in requests.keys() - {"CreateOrganization"}:
        assert outcome(outsider, name, **requests[name]) == "AWSOrganizationsNotInUse", name


def test_resources_of_another_organization_do_not_exist(connection, requests):
    other = Organization(tenant(connection))
    for name, parameters in requests.items():
        if any(member.endswith("Id") for member in parameters):
            assert outcome(other.manager, name, **parameters).endswith("NotFound"), name
    assert [a["Id"] for a in other.do("ListAccounts")["Accounts"]] == [other.management_account]
    assert [p["Id"] for p in other.do("ListPolicies", Filter=SCP)["Policies"]] == [FULL_ACCESS]


def test_member_reads_only_while_it_is_a_delegated_administrator(org, requests):
    delegation = {"AccountId": org.account(), "ServicePrincipal": IAM}
    member = enter(org, delegation["AccountId"])

    def not_denied() -> set[str]:
        outcomes = {name: outcome(member, name, **p) for name, p in requests.items()}
        assert outcomes.pop("CreateOrganization") == "AlreadyInOrganization"
        return {name for name, code in outcomes.items() if code != "AccessDenied"}

    org.do("RegisterDelegatedAdministrator", **delegation)
    assert not_denied() == {name for name in requests if is_read(f"organizations {name}")}
    listed = org.do("ListDelegatedAdministrators", ServicePrincipal=IAM)["DelegatedAdministrators"]
    assert [account["Id"] for account in listed] == [delegation["AccountId"]]
    org.do("DeregisterDelegatedAdministrator", **delegation)
    assert not_denied() == {"DescribeOrganization", "DescribeEffectivePolicy"}


def test_condition_keys(org):
    def tagging(key: str, value: str) -> dict:
        return {"ResourceId": org.root, "Tags": [{"Key": key, "Value": value}]}

    rcp = policy_document({"Effect": "Deny", "Principal": "*", "Action": "s3:DeleteBucket"})
    policies = [{"PolicyId": id} for id in (org.policy(), org.policy(Type=RCP, Content=rcp))]
    units = [{"OrganizationalUnitId": org.unit(Tags=tags)} for tags in (TAGS, [])]
    services = [{"ServicePrincipal": name} for name in (IAM, "sso.amazonaws.com")]
    removals = [{"ResourceId": org.root, "TagKeys": [key]} for key in "ab"]
    for name, key, value, (allowed, denied) in (
        ("DeletePolicy", "organizations:PolicyType", SCP, policies),
        ("ListPolicies", "organizations:PolicyType", SCP, [{"Filter": SCP}, {"Filter": RCP}]),
        ("EnableAWSServiceAccess", "organizations:ServicePrincipal", IAM, services),
        ("DeleteOrganizationalUnit", "aws:ResourceTag/Team", "tide", units),
        ("TagResource", "aws:RequestTag/a", "1", [tagging("a", "1"), tagging("a", "2")]),
        ("UntagResource", "aws:TagKeys", "a", removals),
    ):
        condition = {"ForAnyValue:StringEquals": {key: value}}
        caller = user(org.manager, {"Action": f"organizations:{name}", "Condition": condition})
        assert outcome(caller, name, **denied) == "AccessDenied", name
        assert outcome(caller, name, **allowed) == "ok", name


def test_write_has_a_token_and_an_audit_record(org):
    response = org.manager.call("organizations CreatePolicy", org.new_policy())
    assert response.token
    cluster, key = org.manager.connection.cluster, org.manager.key
    id, keys = response.headers["x-tidegate-event-id"], (key.id, key.secret)
    (record,) = wait_until(lambda: lookup_records(cluster, keys=keys, EventId=id), "the record")
    assert record["eventSource"] == "organizations.amazonaws.com"
    assert record["requestParameters"]["content"] == CONTENT
