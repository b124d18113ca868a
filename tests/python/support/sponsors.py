"""A tenant with several accounts: a sponsor, and the members that it creates."""

from support.gateway import Tenant, unique

EVERYTHING = {"Action": ["*", "tidegate:*"]}


class Sponsor(Tenant):
    def __init__(self, cluster):
        super().__init__(cluster)
        self.admin = self.user(EVERYTHING)
        self.organizations = cluster.client("organizations", keys=self.admin.keys)
        self.organizations.create_organization()


class Member(Tenant):
    """An account that `sponsor` creates. Its `root` is a session of the access role."""

    def __init__(self, sponsor: Sponsor):
        self.cluster, name = sponsor.cluster, unique("member")
        created = sponsor.organizations.create_account(AccountName=name, Email=f"{name}@a.example")
        self.id = created["CreateAccountStatus"]["AccountId"]
        role = f"arn:aws:iam::{self.id}:role/OrganizationAccountAccessRole"
        self.root = sponsor.assume(role, sponsor.admin)
        self.iam = self.cluster.client("iam", keys=self.root.keys, token=self.root.token)
