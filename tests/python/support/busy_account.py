"""An account with hundreds of entities, the names of `cdk bootstrap`, and the longest names."""

import json

from support.bulk import call_all
from support.callers import Connection, Key, trust_policy
from support.cluster import ACCOUNT
from support.identity_providers import SamlProvider
from support.sign_in import ConsoleCluster, policy

ARN = f"arn:aws:iam::{ACCOUNT}"
COUNT = 200
CDK_ROLES = [
    f"cdk-hnb659fds-{purpose}-role-{ACCOUNT}-eu-central-1"
    for purpose in ("cfn-exec", "deploy", "file-publishing", "image-publishing", "lookup")
]
CDK_BUCKET = f"cdk-hnb659fds-assets-{ACCOUNT}-eu-central-1"


def long_name(start: str, length: int) -> str:
    """Returns a name without a hyphen, which a browser would break a line at."""
    return (start + "PaymentsReconciliationServiceStack4F9C1A7E" * 20)[:length]


USER, ROLE, ADMIN = long_name("User", 64), long_name("Role", 64), long_name("Admin", 64)
GROUP, PROFILE, INLINE = (long_name(kind, 128) for kind in ("Group", "Profile", "Inline"))
PATH = "/division_emea/business_unit_payments/platform_engineering/service_accounts/production/"
POLICY = f"{ARN}:policy{PATH}{long_name('Policy', 128)}"
BUCKET = long_name("bucket", 63).lower()
OBJECT = f"arn:aws:s3:::{CDK_BUCKET}/assets/{'3f9a1c7e' * 8}.zip"
ISSUER = f"oidc.eks.eu-central-1.amazonaws.com/id/{'B7D3A91F' * 4}"
SERVICE = "paymentsreconciliation"
READ = {
    "Sid": long_name("Read", 64),
    "Action": ["s3:GetObject*", "s3:GetBucket*", "s3:List*", "kms:Decrypt", "ssm:GetParameter"],
    "Resource": [f"arn:aws:s3:::{name}/*" for name in (CDK_BUCKET, BUCKET)],
}
TRUST = trust_policy({"AWS": f"{ARN}:root"}, "sts:AssumeRole")


class BusyAccount:
    """Fills the operator's account. `ADMIN` can sign in."""

    def __init__(self, cluster: ConsoleCluster):
        self.cluster, self.root = cluster, Connection(cluster).operator
        cluster.create_user(ADMIN, "*", "tidegate:*")
        self.create_many()
        self.create_identities()
        self.create_resources()
        self.create_organization()
        self.create_evidence()
        self.root.connection.sync()

    def create_many(self) -> None:
        users = [{"UserName": f"first.last{n:03}@example.com"} for n in range(COUNT)]
        call_all(self.cluster, "CreateUser", users)
        call_all(self.cluster, "CreateGroup", [{"GroupName": GROUP, "Path": PATH}])
        call_all(self.cluster, "AddUserToGroup", [user | {"GroupName": GROUP} for user in users])
        names = [f"ShopStack-Handler{n:03}ServiceRoleFCDC14AE-1X9KQ2M7ZP4TB" for n in range(COUNT)]
        roles = [
            {"RoleName": name, "AssumeRolePolicyDocument": TRUST} for name in CDK_ROLES + names
        ]
        call_all(self.cluster, "CreateRole", roles)
        policies = [{"PolicyName": name, "PolicyDocument": policy(READ)} for name in names]
        call_all(self.cluster, "CreatePolicy", policies)

    def create_identities(self) -> None:
        call, document = self.root.call_ok, policy(READ)
        described = {"Path": PATH, "Description": f"Deploys {OBJECT} to production. " * 3}
        name = POLICY.rpartition("/")[2]
        call("iam CreatePolicy", PolicyName=name, PolicyDocument=document, **described)
        changed = policy(READ | {"Action": "s3:*"})
        call("iam CreatePolicyVersion", PolicyArn=POLICY, PolicyDocument=changed)
        tags = [{"Key": long_name("Key", 128), "Value": long_name("Value", 256)}]
        call("iam CreateUser", UserName=USER, Path=PATH, Tags=tags)
        call(
            "iam CreateRole", RoleName=ROLE, AssumeRolePolicyDocument=TRUST, Tags=tags, **described
        )
        for group in ("developers", long_name("Other", 128)):
            call("iam CreateGroup", GroupName=group)
            call("iam AddUserToGroup", GroupName=group, UserName=USER)
        owners = [("User", USER), ("Group", GROUP), ("Role", ROLE), ("Role", CDK_ROLES[2])]
        for kind, name in owners:
            owner = {f"{kind}Name": name}
            call(f"iam Attach{kind}Policy", **owner, PolicyArn=POLICY)
            call(f"iam Put{kind}Policy", **owner, PolicyName=INLINE, PolicyDocument=document)
        call("iam CreateInstanceProfile", InstanceProfileName=PROFILE, Path=PATH)
        call("iam AddRoleToInstanceProfile", InstanceProfileName=PROFILE, RoleName=ROLE)
        call("iam CreateOpenIDConnectProvider", Url=f"https://{ISSUER}", ClientIDList=[GROUP])
        metadata = SamlProvider().metadata
        call("iam CreateSAMLProvider", Name=long_name("Saml", 128), SAMLMetadataDocument=metadata)

    def create_resources(self) -> None:
        for name in (CDK_BUCKET, BUCKET):
            arn = f"arn:aws:s3:::{name}"
            public = {"Principal": "*", "Action": "s3:GetObject", "Resource": f"{arn}/*"}
            self.cluster.register_bucket(arn, public)
        actions = {long_name("Get", 48): {"accessLevel": "Read"}}
        document = json.dumps({"prefix": SERVICE, "actions": actions})
        self.root.call_ok("DefinitionService/PutServiceDefinition", document=document)

    def create_organization(self) -> None:
        call, scp = self.root.call_ok, "SERVICE_CONTROL_POLICY"
        owner = {"name": long_name("Account", 50), "email": f"{long_name('aws', 50)}@example.com"}
        self.account = call("AccountService/CreateAccount", **owner)["account"]["id"]
        created = call("organizations CreateOrganization")["Organization"]["Id"]
        parent = root = call("organizations ListRoots")["Roots"][0]["Id"]
        call("organizations EnablePolicyType", RootId=root, PolicyType=scp)
        member = {"account_id": self.account, "organization_id": created}
        call("AccountService/AddOrganizationMember", **member)
        for name in ("Workloads", "Production", long_name("Unit", 128)):
            unit = call("organizations CreateOrganizationalUnit", ParentId=parent, Name=name)
            parent = unit["OrganizationalUnit"]["Id"]
        move = {"SourceParentId": root, "DestinationParentId": parent}
        call("organizations MoveAccount", AccountId=self.account, **move)
        content = policy(READ | {"Effect": "Deny"})
        fields = {"Name": long_name("Deny", 128), "Description": "", "Content": content}
        summary = call("organizations CreatePolicy", Type=scp, **fields)["Policy"]["PolicySummary"]
        self.scp = summary["Id"]
        call("organizations AttachPolicy", PolicyId=self.scp, TargetId=parent)

    def create_evidence(self) -> None:
        run, connection = self.cluster.tidegate, self.root.connection
        reason = ("--reason", f"See https://tickets.example.com/{long_name('browse/', 90)}")
        run("compliance", "exception", "create", "mfa", "--user", USER, "--for", "1day", *reason)
        run("compliance", "review", "start", "--name", long_name("Review", 64))
        run("quarantine", "add", f"{ARN}:user{PATH}{USER}", *reason)
        self.root.call_ok("iam CreateAccessKey", UserName=USER)
        key = self.root.call_ok("iam CreateAccessKey", UserName=ADMIN)["AccessKey"]
        admin = connection.caller(Key.of(key))
        for role in (f"{ARN}:role/{CDK_ROLES[2]}", f"{ARN}:role{PATH}{ROLE}"):
            session = {"RoleArn": role, "RoleSessionName": long_name("Session", 64)}
            credentials = admin.call_ok("sts AssumeRole", **session)["Credentials"]
            connection.caller(Key.of(credentials)).call("iam DeleteUser", {"UserName": USER})
        admin.call("iam DeleteRolePermissionsBoundary", {"RoleName": "missing"})
