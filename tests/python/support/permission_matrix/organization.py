"""The account's organization, and valid parameters for the operations of AWS Organizations."""

import itertools
import re

from support.callers import Caller, policy_document
from support.tools import REPOSITORY
from support.wait import wait_until

REGISTRY = (REPOSITORY / "crates/server/api/testdata/operations.txt").read_text()
ORGANIZATIONS_OPERATIONS = [
    f"organizations {name}" for name in re.findall(r"(?m)^json organizations:(\w+)", REGISTRY)
]
SCP, RCP = "SERVICE_CONTROL_POLICY", "RESOURCE_CONTROL_POLICY"
IAM = "iam.amazonaws.com"
TAGS = [{"Key": "Team", "Value": "tide"}]
CONTENT = policy_document({"Effect": "Deny", "Action": "ec2:RunInstances"})
NUMBERS = itertools.count(1)


def wait_for_account(manager: Caller, created: dict) -> dict:
    """Returns the final status of a CreateAccount request, given its response."""
    request = {"CreateAccountRequestId": created["CreateAccountStatus"]["Id"]}

    def final_status() -> dict | None:
        response = manager.call_ok("organizations DescribeCreateAccountStatus", **request)
        status = response["CreateAccountStatus"]
        return None if status["State"] == "IN_PROGRESS" else status

    return wait_until(final_status, "the account is created")


class Organization:
    """An organization with SCPs enabled, created by the root user of its management account."""

    def __init__(self, manager: Caller):
        self.manager = manager
        created = self.do("CreateOrganization")["Organization"]
        self.id, self.management_account = created["Id"], created["MasterAccountId"]
        self.root = self.do("ListRoots")["Roots"][0]["Id"]
        self.do("EnablePolicyType", RootId=self.root, PolicyType=SCP)
        self.do("EnableAWSServiceAccess", ServicePrincipal=IAM)

    def do(self, name: str, **parameters) -> dict:
        return self.manager.call_ok(f"organizations {name}", **parameters)

    def new_unit(self) -> dict:
        return {"ParentId": self.root, "Name": f"Unit.{next(NUMBERS)}", "Tags": TAGS}

    def new_account(self) -> dict:
        name = f"created-{next(NUMBERS)}"
        return {"AccountName": name, "Email": f"{name}@example.com", "Tags": TAGS}

    def new_policy(self) -> dict:
        name = f"Policy.{next(NUMBERS)}"
        return {"Name": name, "Description": "", "Type": SCP, "Content": CONTENT, "Tags": TAGS}

    def unit(self, **changes) -> str:
        created = self.do("CreateOrganizationalUnit", **self.new_unit() | changes)
        return created["OrganizationalUnit"]["Id"]

    def account_request(self, **changes) -> dict:
        """Creates an account, and returns the final status of the request."""
        created = self.do("CreateAccount", **self.new_account() | changes)
        return wait_for_account(self.manager, created)

    def account(self) -> str:
        return self.account_request()["AccountId"]

    def closed_account(self) -> str:
        account = self.account()
        self.do("CloseAccount", AccountId=account)
        return account

    def policy(self, **changes) -> str:
        created = self.do("CreatePolicy", **self.new_policy() | changes)
        return created["Policy"]["PolicySummary"]["Id"]


def organizations(o: Organization) -> dict:
    def after(name: str, parameters: dict) -> dict:
        o.do(name, **parameters)
        return parameters

    def unit():
        return {"OrganizationalUnitId": o.unit()}

    def policy():
        return {"PolicyId": o.policy()}

    def account():
        return {"AccountId": o.account()}

    def attachment():
        return policy() | {"TargetId": o.unit()}

    def service():
        return {"ServicePrincipal": f"service{next(NUMBERS)}.amazonaws.com"}

    def delegation():
        return account() | after("EnableAWSServiceAccess", service())

    def delegated():
        return after("RegisterDelegatedAdministrator", delegation())

    def not_empty():
        o.account()
        return {}

    parent, rcps = {"ParentId": o.root}, {"RootId": o.root, "PolicyType": RCP}
    table = {
        "AttachPolicy": attachment,
        "CloseAccount": account,
        "CreateAccount": o.new_account,
        "CreateOrganizationalUnit": o.new_unit,
        "CreatePolicy": o.new_policy,
        "DeleteOrganization": not_empty,
        "DeleteOrganizationalUnit": unit,
        "DeletePolicy": policy,
        "DeregisterDelegatedAdministrator": delegated,
        "DescribeAccount": lambda: {"AccountId": o.management_account},
        "DescribeCreateAccountStatus": lambda: {
            "CreateAccountRequestId": o.account_request()["Id"]
        },
        "DescribeEffectivePolicy": lambda: {"PolicyType": "TAG_POLICY"},
        "DescribeOrganizationalUnit": unit,
        "DescribePolicy": policy,
        "DetachPolicy": lambda: after("AttachPolicy", attachment()),
        "DisableAWSServiceAccess": lambda: after("EnableAWSServiceAccess", service()),
        "DisablePolicyType": lambda: rcps,
        "EnableAWSServiceAccess": service,
        "EnablePolicyType": lambda: rcps,
        "ListAccountsForParent": lambda: parent,
        "ListChildren": lambda: parent | {"ChildType": "ACCOUNT"},
        "ListDelegatedServicesForAccount": lambda: {"AccountId": delegated()["AccountId"]},
        "ListOrganizationalUnitsForParent": lambda: parent,
        "ListParents": lambda: {"ChildId": o.unit()},
        "ListPolicies": lambda: {"Filter": SCP},
        "ListPoliciesForTarget": lambda: {"Filter": SCP, "TargetId": o.root},
        "ListTagsForResource": lambda: {"ResourceId": o.policy()},
        "ListTargetsForPolicy": policy,
        "MoveAccount": lambda: (
            account() | {"SourceParentId": o.root, "DestinationParentId": o.unit()}
        ),
        "RegisterDelegatedAdministrator": delegation,
        "RemoveAccountFromOrganization": account,
        "TagResource": lambda: {"ResourceId": o.root, "Tags": TAGS},
        "UntagResource": lambda: {"ResourceId": o.unit(), "TagKeys": ["Team"]},
        "UpdateOrganizationalUnit": lambda: unit() | {"Name": f"Renamed.{next(NUMBERS)}"},
        "UpdatePolicy": lambda: policy() | {"Content": CONTENT},
    }
    return {f"organizations {name}": make for name, make in table.items()}
