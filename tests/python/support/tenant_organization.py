"""An organization that a tenant manages, whose members have root credentials."""

import secrets

from support.callers import Caller, Connection, Key, policy_document
from support.permission_matrix.organization import SCP, Organization


class Account:
    """A new account in no organization, with its root user and an administrator."""

    def __init__(self, connection: Connection):
        self.root, self.id = connection.create_account(f"tenant-{secrets.token_hex(4)}")
        self.admin = self.user("admin", "*", "tidegate:*")

    def user(self, name: str, *actions: str) -> Caller:
        arn = self.root.call_ok("iam CreateUser", UserName=name)["User"]["Arn"]
        policy = {"PolicyName": "own", "PolicyDocument": policy_document({"Action": actions})}
        self.root.call_ok("iam PutUserPolicy", UserName=name, **policy)
        key = Key.of(self.root.call_ok("iam CreateAccessKey", UserName=name)["AccessKey"])
        return self.root.connection.caller(key, name, arn)


class TenantOrganization(Organization):
    def __init__(self, connection: Connection):
        self.connection, self.management = connection, Account(connection)
        super().__init__(self.management.root)

    def member(self) -> Account:
        account = Account(self.connection)
        self.connection.operator.call_ok(
            "AccountService/AddOrganizationMember", account_id=account.id, organization_id=self.id
        )
        return account

    def move(self, account: Account, parent: str) -> None:
        old = self.do("ListParents", ChildId=account.id)["Parents"][0]["Id"]
        self.do("MoveAccount", AccountId=account.id, SourceParentId=old, DestinationParentId=parent)

    def deny(self, target: str, action: str, kind: str = SCP, **elements) -> str:
        """Attaches a new policy that denies `action`, and returns its ID."""
        statement = {"Effect": "Deny", "Action": action, **elements}
        policy = self.policy(Type=kind, Content=policy_document(statement))
        self.do("AttachPolicy", PolicyId=policy, TargetId=target)
        return policy
