"""Calls every read operation, on every entity, in an account that has used every feature."""

import re
import urllib.parse

import pytest

from support.audit import sink_settings
from support.aws import current_step, one_time_code
from support.callers import Connection, Key
from support.cluster import ACCOUNT, HOME_REGION, dev_cluster
from support.evidence_report import review
from support.passkey import add_passkey
from support.permission_matrix.entities import Entities
from support.permission_matrix.matrix import Matrix, golden_rows, is_read, permission_matrix
from support.sign_in import PASSWORD, Browser, ConsoleCluster, user_with_mfa
from support.tools import REPOSITORY

# A voter and a read replica.
NODES = ("n1", "n5")
READS = [op for op, row in golden_rows().items() if is_read(op) and not row.endswith("unsupported")]
READS += [
    "AccessReviewService/ExportAccessReview",
    "ControlService/PreviewControls",
    "ControlService/PreviewControlMinimum",
]
TRAIL = f"arn:aws:cloudtrail:{HOME_REGION}:{ACCOUNT}:trail/files"
CLOUDTRAIL_READS = {
    "cloudtrail LookupEvents": {},
    "cloudtrail ListPublicKeys": {},
    "cloudtrail DescribeTrails": {},
    "cloudtrail ListTrails": {},
    "cloudtrail ListTags": {"ResourceIdList": [TRAIL]},
    "cloudtrail GetTrail": {"Name": TRAIL},
    "cloudtrail GetTrailStatus": {"Name": TRAIL},
    "cloudtrail GetEventSelectors": {"TrailName": TRAIL},
    "cloudtrail GetInsightSelectors": {"TrailName": TRAIL},
}
# Overrides for the permission table, which assumes an IAM user and does not cover CloudTrail.
OUTCOMES = {
    "cloudtrail GetInsightSelectors": "InsightNotEnabledException",
    "organizations DescribeEffectivePolicy": "EffectivePolicyNotFoundException",
    "organizations DescribeResourcePolicy": "ResourcePolicyNotFoundException",
}
# The errors of a request that does not apply to an entity, such as one without a login profile.
INAPPLICABLE = {"NoSuchEntity", "NO_SUCH_ENTITY", "InvalidInput"}
# Writes that populate the account. Their parameters come from the permission matrix.
FEATURES = (
    "iam CreateAccountAlias",
    "iam UpdateAccountPasswordPolicy",
    "iam PutAccountProperties",
    "iam SetSecurityTokenServicePreferences",
    "iam PutRolePermissionsBoundary",
    "iam UpdateRoleDescription",
    "iam CreateServiceLinkedRole",
    "iam UpdateAccessKey",
    "iam EnableOutboundWebIdentityFederation",
    "iam EnableOrganizationsRootCredentialsManagement",
    "iam EnableOrganizationsRootSessions",
    "IamService/ImportHardwareToken",
    "SignInService/PutSignInProvider",
    "SignInService/RevokeSessions",
    "UserStatusService/DisableUser",
    "InstanceService/RegisterInstance",
    "ControlService/SetControls",
    "ControlService/CreateControlException",
    "DefinitionService/PutServiceDefinition",
    "QuarantineService/Quarantine",
    "QuarantineService/RevokeSessionsBefore",
    "DecisionService/Authorize",
)
SESSIONS = (
    "sts AssumeRole",
    "sts AssumeRoleWithSAML",
    "sts AssumeRoleWithWebIdentity",
    "sts GetFederationToken",
    "sts GetSessionToken",
)


def use_sign_in(cluster: ConsoleCluster, entities: Entities) -> Browser:
    """Uses passwords and all kinds of MFA device. Returns an administrator's browser."""
    serial = entities.hardware_token("Gaht00000009")["serial_number"]
    codes = [one_time_code("A" * 32, current_step() + offset) for offset in (-1, 0)]
    entities.root.call_ok(
        "iam EnableMFADevice",
        UserName=entities.user(),
        SerialNumber=serial,
        AuthenticationCode1=codes[0],
        AuthenticationCode2=codes[1],
    )
    entities.root.call_ok("SignInService/SetRootPassword", password=PASSWORD)
    account = entities.root.call_ok("AccountService/GetAccount", account_id=ACCOUNT)["account"]
    add_passkey(Browser(cluster).signed_in(account["email"]))
    browser, _ = user_with_mfa(cluster, "jon")
    add_passkey(browser)
    recovery_code = browser.send("/me/recovery-codes", {}).codes[0]
    assert Browser(cluster).can_sign_in("jon", code=recovery_code)
    assert not Browser(cluster).can_sign_in("Boss", "wrong")
    return Browser(cluster).signed_in(cluster.create_user("mia", "*", "tidegate:*"))


def use_credentials(matrix: Matrix) -> None:
    """Uses an access key and each kind of session.

    Last-used dates appear only after a minute, so test_credentials.py covers their reads.
    """
    user = matrix.user("Tess", {"Action": "*"})
    for operation in SESSIONS:
        credentials = user.call_ok(operation, **matrix.parameters(operation))["Credentials"]
        matrix.connection.caller(Key.of(credentials)).call("IamService/ListUsers")


@pytest.fixture(scope="module")
def cluster(tidegate):
    with dev_cluster(tidegate, cls=ConsoleCluster, start=False) as cluster:
        cluster.start(sink_settings("files", "folder", cluster.folder / "files"))
        yield cluster


@pytest.fixture(scope="module")
def matrix(cluster):
    with permission_matrix(Connection(cluster)) as matrix:
        yield matrix


@pytest.fixture(scope="module")
def administrator(cluster, matrix) -> Browser:
    """Uses every feature, and returns the browser of an administrator."""
    for operation in FEATURES:
        matrix.operator.call_ok(operation, **matrix.parameters(operation))
    browser = use_sign_in(cluster, matrix.entities)
    use_credentials(matrix)
    review(matrix.operator, "USERS")
    matrix.operator.call_ok("iam GenerateCredentialReport")
    return browser


@pytest.fixture(scope="module")
def entities(matrix, administrator) -> dict[str, list[str]]:
    """All values of each parameter that names an entity."""

    def listed(operation: str, member: str, field: str, **parameters) -> list[str]:
        items = matrix.operator.call_ok(f"iam {operation}", **parameters)[member]
        return [item[field] for item in items]

    def of_all_users(operation: str, member: str, field: str) -> list[str]:
        return [v for user in users for v in listed(operation, member, field, UserName=user)]

    users = listed("ListUsers", "Users", "UserName")
    principals = [
        arn for kind in ("Users", "Groups", "Roles") for arn in listed(f"List{kind}", kind, "Arn")
    ]
    policies = listed("ListPolicies", "Policies", "Arn", OnlyAttached=True)
    return {
        "UserName": users,
        "user_name": ["", *users],
        "GroupName": listed("ListGroups", "Groups", "GroupName"),
        "RoleName": listed("ListRoles", "Roles", "RoleName"),
        "PolicyArn": policies,
        "PolicySourceArn": principals,
        "Arn": principals,
        "AccessKeyId": of_all_users("ListAccessKeys", "AccessKeyMetadata", "AccessKeyId"),
        "SerialNumber": of_all_users("ListMFADevices", "MFADevices", "SerialNumber"),
    }


@pytest.fixture(scope="module")
def requests(matrix, entities) -> dict[str, list[dict]]:
    """The parameters of the requests, by operation. Those of the permission matrix come first."""
    table = {}
    for operation in READS:
        base = matrix.parameters(operation)
        if "review_id" in base:
            base = base | {"review_id": "1"}
        variants = [base | {name: value} for name in base for value in entities.get(name, ())]
        table[operation] = [base, *variants]
    # The root user has no status.
    table["UserStatusService/GetUserStatus"].remove({"user_name": ""})
    table["iam GetMFADevice"] += [{"SerialNumber": serial} for serial in entities["SerialNumber"]]
    for arn in entities["Arn"] + entities["PolicyArn"]:
        request = {"Arn": arn, "Granularity": "ACTION_LEVEL"}
        job = matrix.operator.call_ok("iam GenerateServiceLastAccessedDetails", **request)["JobId"]
        for operation in READS:
            if "ServiceLastAccessedDetails" in operation:
                table[operation].append(table[operation][0] | {"JobId": job})
    # Without a user name, these operations apply to the caller, which is the root user.
    for name in ("GetUser", "GetLoginProfile", "ListAccessKeys", "ListMFADevices"):
        table[f"iam {name}"].append({})
    return table | {operation: [request] for operation, request in CLOUDTRAIL_READS.items()}


@pytest.mark.parametrize("node", NODES)
def test_every_read_succeeds(matrix, requests, node):
    operator, failures = matrix.connection.at(node).operator, []
    for operation, (base, *variants) in requests.items():
        response = operator.call(operation, base)
        if response.code != OUTCOMES.get(operation, "ok"):
            failures.append(f"{operation}: {response}")
        for parameters in variants:
            response = operator.call(operation, parameters)
            if not response.ok and response.code not in INAPPLICABLE:
                failures.append(f"{operation} {parameters}: {response}")
    assert not failures, "\n".join(failures)


@pytest.mark.parametrize("node", NODES)
def test_console_shows_every_entity(matrix, administrator, entities, node):
    matrix.connection.at(node).sync()
    browser = administrator.at(node)
    paths = ["/", "/users", "/groups", "/roles", "/policies", "/audit", "/propagation", "/cluster"]
    for page, parameter in (
        ("user", "UserName"),
        ("group", "GroupName"),
        ("role", "RoleName"),
        ("policy", "PolicyArn"),
    ):
        paths += [f"/{page}?name={urllib.parse.quote(name)}" for name in entities[parameter]]
    pages = {path: browser.send(path) for path in paths}
    assert not {path: page for path, page in pages.items() if page.status != 200}


def test_every_read_in_the_registry_is_called():
    registry = (REPOSITORY / "crates/server/api/testdata/operations.txt").read_text()
    registry = registry.replace("access-analyzer", "accessanalyzer")
    rows = re.findall(r"(?m)^(aws|json|rest|rpc) (\w+):(\w+) (?:Read|Decision)\b", registry)
    called = {operation.split("/")[-1] for operation in (*READS, *CLOUDTRAIL_READS)}
    reads = {name if table == "rpc" else f"{service} {name}" for table, service, name in rows}
    assert reads <= called, reads - called
