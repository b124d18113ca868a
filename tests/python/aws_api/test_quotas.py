"""Quotas that the operator raises for a member account."""

import json

import pytest

from support.aws import (
    READ_POLICY_JSON,
    TRUST,
    assert_error,
    padded_policy,
)
from support.cluster import ACCOUNT, Profile

MEMBER = "111122223333"


def account(cluster, args: str, code: int = 0, profile=None) -> str:
    """Runs `tidegate account`, by default as the operator, and returns all of its output."""
    result = cluster.tidegate(
        "--profile", profile or cluster.profile_path, "account", *args.split(), code=code
    )
    return result.stdout + result.stderr


@pytest.fixture
def member(cluster, tmp_path):
    """The path of the member account's profile."""
    path = tmp_path / "member.toml"
    account(
        cluster,
        f"create big big@example.com --account-id {MEMBER} --save-profile {path} --wait=all",
    )
    return path


def test_member_cannot_set_quotas_or_read_those_of_another_account(cluster, member):
    assert "ACCESS_DENIED" in account(cluster, f"set-quota {MEMBER} PoliciesPerRole 11", 1, member)
    assert "ACCESS_DENIED" in account(cluster, f"quotas {ACCOUNT}", 1, member)


def test_quota_has_an_upper_bound(cluster, member):
    assert "between 10 and 25" in account(cluster, f"set-quota {MEMBER} PoliciesPerRole 26", 1)


@pytest.mark.replicated
def test_raised_quotas_apply_to_one_account(cluster, member, pki):
    for quota in ("PoliciesPerRole 11", "ACLSizePerRole 4096", "ServerCertificatesPerAccount 21"):
        account(cluster, f"set-quota {MEMBER} {quota} --at n4 --wait=all")
        assert quota in " ".join(account(cluster, f"quotas {MEMBER}", profile=member).split())
    iam = Profile(member).client("iam", path="/read-your-writes")
    for client, value in ((iam, 11), (cluster.client("iam"), 10)):
        assert client.get_account_summary()["SummaryMap"]["AttachedPoliciesPerRoleQuota"] == value
    iam.create_role(
        RoleName="big", AssumeRolePolicyDocument=padded_policy(json.loads(TRUST)["Statement"], 3000)
    )

    def attach(name: str) -> None:
        arn = iam.create_policy(PolicyName=name, PolicyDocument=READ_POLICY_JSON)["Policy"]["Arn"]
        iam.attach_role_policy(RoleName="big", PolicyArn=arn)

    def upload(name: str) -> None:
        iam.upload_server_certificate(
            ServerCertificateName=name, CertificateBody=pki.ec_pem, PrivateKey=pki.ec_key
        )

    for add, limit in ((attach, 11), (upload, 21)):
        for count in range(limit):
            add(f"n{count}")
        assert assert_error("LimitExceeded", 409, add, name="more").endswith(f": {limit}")
