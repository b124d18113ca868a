"""Generates the export of an organization with 5,000 users and roles in 20 accounts.

Most principals are ordinary: people in groups, roles for teams and workloads, pipelines, and a
landing zone's roles. Each account also has injected escalation paths and near misses. To write an
export, run `python -m support.large_organization DIRECTORY [SEED]`.
"""

import functools
import json
import pathlib
import random
import sys
import zlib

from support.tools import REPOSITORY

ACCOUNTS = [str(100000000001 + number) for number in range(20)]
MANAGEMENT, IDENTITY, SECURITY, TOOLING = ACCOUNTS[:4]
PRINCIPALS_PER_ACCOUNT = 250
ORGANIZATION, ROOT = "o-a1b2c3d4e5", "r-ab12"
UNITS = {
    "ou-ab12-platform": ACCOUNTS[1:4],
    "ou-ab12-production": ACCOUNTS[4:12],
    "ou-ab12-development": ACCOUNTS[12:],
}
ADMIN = "AdministratorAccess"
TEAMS = ["billing", "checkout", "data", "growth", "mobile", "search", "shipping", "web"]
SERVICES = ["lambda"] * 4 + ["ecs-tasks", "ecs-tasks", "ec2", "glue", "codebuild", "states"]
WORKLOAD_POLICIES = [
    "AWSLambdaBasicExecutionRole",
    "AWSXRayDaemonWriteAccess",
    "AmazonECSTaskExecutionRolePolicy",
    "AmazonS3ReadOnlyAccess",
    "AmazonSQSFullAccess",
    "AmazonSSMManagedInstanceCore",
    "CloudWatchAgentServerPolicy",
]
BROAD_POLICIES = [
    "AWSLambda_FullAccess",
    "AmazonDynamoDBFullAccess",
    "AmazonEC2FullAccess",
    "AmazonS3FullAccess",
    "AWSGlueConsoleFullAccess",
    "PowerUserAccess",
]
MFA = {"Bool": {"aws:MultiFactorAuthPresent": "true"}}


@functools.cache
def aws_policies() -> dict:
    path = REPOSITORY / "crates/policy/engine/data/aws-managed-policies.jsonl.zlib"
    return {p["name"]: p for p in map(json.loads, zlib.decompress(path.read_bytes()).splitlines())}


def allow(actions: str, resource="*", **conditions) -> dict:
    statement = {"Effect": "Allow", "Action": actions.split(), "Resource": resource}
    return statement | ({"Condition": conditions} if conditions else {})


def deny(actions: str, resource="*", **conditions) -> dict:
    return allow(actions, resource, **conditions) | {"Effect": "Deny"}


def trust(principal: str, kind="AWS", action="sts:AssumeRole", **conditions) -> dict:
    statement = allow(action, **conditions) | {"Principal": {kind: principal}}
    del statement["Resource"]
    return statement


def service(name: str) -> dict:
    return trust(f"{name}.amazonaws.com", "Service")


def document(*statements) -> dict:
    return {"Version": "2012-10-17", "Statement": list(statements)}


def arn(account: str, resource: str = "root") -> str:
    return f"arn:aws:iam::{account}:{resource}"


class Account:
    """Builds the output of `get-account-authorization-details`."""

    def __init__(self, account_id: str, rng: random.Random):
        self.id, self.rng, self.arn = account_id, rng, functools.partial(arn, account_id)
        self.entities = {"User": [], "Group": [], "Role": []}
        self.policies = {}

    def policy(self, name: str, content: dict, owner: str = "", path: str = "/") -> str:
        self.policies[name] = {
            "PolicyName": name,
            "Arn": arn(owner or self.id, f"policy{path}{name}"),
            "DefaultVersionId": "v1",
            "PolicyVersionList": [
                {"VersionId": "v1", "IsDefaultVersion": True, "Document": content}
            ],
        }
        return self.policies[name]["Arn"]

    def add(self, kind: str, name: str, policies: tuple, boundary="", team="", **members) -> str:
        """Adds an entity. Each of `policies` is a managed policy's name or an inline statement."""
        managed = [policy for policy in policies if isinstance(policy, str)]
        inline = [policy for policy in policies if isinstance(policy, dict)]
        for policy in (aws_policies()[p] for p in managed if p not in self.policies):
            self.policy(policy["name"], policy["document"], "aws", policy["path"])
        prefix = {"User": "AIDA", "Group": "AGPA", "Role": "AROA"}[kind]
        entity = members | {
            "Path": "/",
            f"{kind}Name": name,
            f"{kind}Id": prefix + "".join(self.rng.choices("ABCDEFGHIJKLMNOP234567", k=17)),
            "Arn": self.arn(f"{kind.lower()}/{name}"),
            "AttachedManagedPolicies": [{"PolicyArn": self.policies[p]["Arn"]} for p in managed],
        }
        if inline:
            own = {"PolicyName": "own", "PolicyDocument": document(*inline)}
            entity[f"{kind}PolicyList"] = [own]
        if boundary:
            entity["PermissionsBoundary"] = {"PermissionsBoundaryArn": boundary}
        if team:
            entity["Tags"] = [{"Key": "team", "Value": team}]
        self.entities[kind].append(entity)
        return entity["Arn"]

    def user(self, name: str, *policies, groups=(), **options) -> str:
        return self.add("User", name, policies, GroupList=list(groups), **options)

    def group(self, name: str, *policies) -> str:
        return self.add("Group", name, policies)

    def role(self, name: str, trusted: dict, *policies, **options) -> str:
        options["AssumeRolePolicyDocument"] = document(trusted)
        return self.add("Role", name, policies, **options)

    def details(self) -> dict:
        lists = {f"{kind}DetailList": entities for kind, entities in self.entities.items()}
        return lists | {"Policies": list(self.policies.values())}


def add_landing_zone(a: Account) -> None:
    if a.id != MANAGEMENT:
        a.role("OrganizationAccountAccessRole", trust(arn(MANAGEMENT)), ADMIN)
    a.role("break-glass", trust(arn(IDENTITY), **MFA), ADMIN)
    a.role("audit", trust(arn(SECURITY)), "SecurityAudit")
    members = trust("*", StringEquals={"aws:PrincipalOrgID": ORGANIZATION})
    a.role("inventory", members, "ViewOnlyAccess")
    vendor = trust(arn("999999999999"), StringEquals={"sts:ExternalId": f"customer-{a.id}"})
    a.role("monitoring", vendor, "CloudWatchReadOnlyAccess")
    a.role("stack-execution", service("cloudformation"), ADMIN)
    audience = {"SAML:aud": "https://signin.aws.amazon.com/saml"}
    provider = a.arn("saml-provider/sso")
    sso = trust(provider, "Federated", "sts:AssumeRoleWithSAML", StringEquals=audience)
    for name in (ADMIN, "PowerUserAccess", "ReadOnlyAccess"):
        a.role(f"sso-{name}", sso, name)
    credentials = "iam:*AccessKey* iam:ChangePassword iam:*MFADevice"
    a.policy("self-service", document(allow(credentials, a.arn("user/${aws:username}"))))
    a.group("everyone", "self-service")
    a.group("admins", ADMIN)
    a.group("readers", "ReadOnlyAccess")
    a.group("on-call", "ViewOnlyAccess", allow("sts:AssumeRole"))


def add_team(a: Account, team: str, boundary: str) -> None:
    """Adds a team, whose pipeline can create roles only with the boundary."""
    workloads = a.arn(f"role/{team}-app-*")
    develop = allow("lambda:* ecs:* logs:*", StringEquals={"aws:ResourceTag/team": team})
    a.policy(f"{team}-develop", document(develop, allow("iam:PassRole", workloads)))
    a.group(team, allow("sts:AssumeRole", arn("*", f"role/{team}-*")))
    same_team = trust(arn(IDENTITY), StringEquals={"aws:PrincipalTag/team": team})
    a.role(f"{team}-developer", same_team, "ReadOnlyAccess", f"{team}-develop", team=team)
    a.role(f"{team}-support", trust(a.arn()), "ViewOnlyAccess", team=team)
    manage = "iam:CreateRole iam:PutRolePolicy iam:AttachRolePolicy"
    delegated = allow(manage, workloads, StringEquals={"iam:PermissionsBoundary": boundary})
    pipeline = trust(arn(TOOLING, f"role/{team}-pipeline"))
    a.role(f"{team}-deploy", pipeline, f"{team}-develop", delegated, team=team)
    if a.id == TOOLING:
        host = "token.actions.githubusercontent.com"
        provider, action = a.arn(f"oidc-provider/{host}"), "sts:AssumeRoleWithWebIdentity"
        subject = {f"{host}:sub": f"repo:example/{team}:*"}
        github = trust(provider, "Federated", action, StringLike=subject)
        a.role(f"{team}-pipeline", github, allow("sts:AssumeRole", arn("*", f"role/{team}-deploy")))


def add_ordinary_principal(a: Account, number: int, boundary: str) -> None:
    rng, team = a.rng, a.rng.choice(TEAMS)
    if rng.random() < (0.9 if a.id == IDENTITY else 0.15):
        shares = {"everyone": 1, team: 1, "readers": 0.3, "on-call": 0.1, "admins": 0.03}
        groups = [group for group, share in shares.items() if rng.random() < share]
        a.user(f"person-{number}", groups=groups, team=team)
        return
    name = f"{team}-app-{number}"
    policies = [
        *rng.sample(WORKLOAD_POLICIES, rng.randint(1, 3)),
        allow("s3:GetObject s3:PutObject", f"arn:aws:s3:::{name}-{a.id}/*"),
        allow("dynamodb:*Item dynamodb:Query", f"arn:aws:dynamodb:*:{a.id}:table/{name}"),
    ]
    if rng.random() < 0.08:
        policies.append(rng.choice(BROAD_POLICIES))
    if rng.random() < 0.03:
        policies.append(allow("sts:AssumeRole"))
    boundary = boundary if rng.random() < 0.5 else ""
    a.role(name, service(rng.choice(SERVICES)), *policies, boundary=boundary, team=team)


def plant(a: Account) -> dict:
    """Adds paths and near misses. Returns the expected result for each of their principals."""
    index = ACCOUNTS.index(a.id)
    previous, following = ACCOUNTS[index - 1], ACCOUNTS[(index + 1) % len(ACCOUNTS)]
    join = allow("iam:AddUserToGroup", a.arn("group/admins"))
    first = a.role("first-hop", trust(a.arn("user/hopper")))
    second = a.role("second-hop", trust(first), ADMIN)
    a.role("partner", trust(arn(previous, "user/crosser")), ADMIN)
    function = a.role("automation", service("lambda"), ADMIN)
    run = allow("lambda:CreateFunction lambda:InvokeFunction")
    a.policy("editable", document(allow("iam:CreatePolicyVersion", a.arn("policy/editable"))))
    narrow = a.policy("narrow", document(allow("iam:PutUserPolicy s3:*")))
    put = allow("iam:PutUserPolicy", a.arn("user/bounded"))
    return {
        a.user("joiner", join): "certain",
        a.user("hopper"): "certain",
        a.user("crosser", allow("sts:AssumeRole", arn(following, "role/partner"))): "certain",
        a.user("editor", "editable"): "certain",
        a.user("truster", allow("iam:UpdateAssumeRolePolicy", second)): "certain",
        a.user("passer", allow("iam:PassRole", function), run): "conditional",
        a.user("careful", join | {"Condition": MFA}): "conditional",
        a.user("denied", join, deny("iam:*")): "no_path",
        a.user("bounded", put, boundary=narrow): "no_path",
        a.user("reader", groups=["everyone", "readers"]): "no_path",
    }


def service_control_policies() -> dict:
    """Returns the statements and targets of each SCP."""
    exempt = {"aws:PrincipalArn": arn("*", "role/OrganizationAccountAccessRole")}
    protected = [arn("*", f"role/{name}") for name in ("Organization*", "audit", "break-glass")]
    baseline = [
        deny("organizations:LeaveOrganization cloudtrail:StopLogging cloudtrail:DeleteTrail"),
        deny("iam:Attach* iam:De* iam:Put* iam:Update*", protected, ArnNotLike=exempt),
    ]
    regions = {
        "Effect": "Deny",
        "NotAction": ["iam:*", "sts:*", "organizations:*", "route53:*", "support:*"],
        "Resource": "*",
        "Condition": {"StringNotEquals": {"aws:RequestedRegion": ["us-east-1", "eu-west-1"]}},
    }
    no_users = deny("iam:CreateUser iam:CreateLoginProfile", ArnNotLike=exempt)
    return {
        "p-FullAWSAccess": ([allow("*")], [ROOT, *UNITS, *ACCOUNTS]),
        "p-baseline": (baseline, [ROOT]),
        "p-regions1": ([regions], ["ou-ab12-production", "ou-ab12-development"]),
        "p-nousers1": ([no_users], ["ou-ab12-production"]),
    }


def organization_files() -> dict:
    scps = service_control_policies()
    parents = [(child, ROOT) for child in (MANAGEMENT, *UNITS)]
    parents += [(account, unit) for unit, accounts in UNITS.items() for account in accounts]
    attachments = [(name, target) for name, (_, targets) in scps.items() for target in targets]
    types = [{"Type": "SERVICE_CONTROL_POLICY", "Status": "ENABLED"}]
    accounts = [{"Id": a, "Name": f"account-{a[-2:]}", "Email": f"{a}@a.example"} for a in ACCOUNTS]
    full_access = {
        "Id": "p-FullAWSAccess",
        "Arn": "arn:aws:organizations::aws:policy/service_control_policy/p-FullAWSAccess",
        "Name": "FullAWSAccess",
        "AwsManaged": True,
    }
    return {f"scps/{name}.json": document(*content) for name, (content, _) in scps.items()} | {
        "organization.json": {
            "Organization": {
                "Id": ORGANIZATION,
                "Arn": f"arn:aws:organizations::{MANAGEMENT}:organization/{ORGANIZATION}",
                "MasterAccountId": MANAGEMENT,
            }
        },
        "roots.json": {"Roots": [{"Id": ROOT, "PolicyTypes": types}]},
        "accounts.json": {"Accounts": accounts},
        "scps.json": {"Policies": [full_access]},
        "rcps.json": {"Policies": []},
        "parents.txt": "\n".join(map(" ".join, parents)),
        "attachments.txt": "\n".join(map(" ".join, attachments)),
    }


def generate(directory: pathlib.Path, seed: int = 1) -> dict:
    """Writes the export. Returns the expected result for each injected principal."""
    rng, files, injected = random.Random(seed), organization_files(), {}
    for account_id in ACCOUNTS:
        a = Account(account_id, rng)
        limit = allow("s3:* dynamodb:* sqs:* logs:* xray:* ecr:* cloudwatch:* kms:Decrypt")
        boundary = a.policy("workload-boundary", document(limit))
        add_landing_zone(a)
        for team in TEAMS:
            add_team(a, team, boundary)
        injected |= plant(a)
        for number in range(len(a.entities["User"] + a.entities["Role"]), PRINCIPALS_PER_ACCOUNT):
            add_ordinary_principal(a, number, boundary)
        files[f"accounts/{account_id}.json"] = a.details()
    for name, content in files.items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_text(content if isinstance(content, str) else json.dumps(content))
    return injected


if __name__ == "__main__":
    generate(pathlib.Path(sys.argv[1]), *map(int, sys.argv[2:]))
