"""Records and budgets of gateway use that take a minute or many requests to observe."""

from support.cluster import dev_cluster
from support.gateway import Tenant, running_gateway, unique
from support.wait import wait_until


def test_last_used_data_and_attempts_during_a_quarantine(gateway, tenant):
    statement, region = {"Action": "sqs:ListQueues"}, "ap-south-1"
    user, quarantined, role = tenant.user(statement), tenant.user(statement), tenant.role(statement)
    session = tenant.assume(role)
    for caller in (user, session):
        gateway.client("sqs", caller, region).list_queues()
    gateway.cluster.tidegate("quarantine", "add", quarantined.arn, "--reason", "test")
    assert gateway.request(quarantined, "GET", f"/{unique('bucket')}").status == 403

    def last_used():
        used = tenant.iam.get_access_key_last_used(AccessKeyId=user.key_id)["AccessKeyLastUsed"]
        return "LastUsedDate" in used and used

    used = wait_until(last_used, "the key's last use", timeout=150)
    assert (used["ServiceName"], used["Region"]) == ("sqs", region)

    def last_accessed():
        job = tenant.iam.generate_service_last_accessed_details(
            Arn=role, Granularity="ACTION_LEVEL"
        )
        report = tenant.iam.get_service_last_accessed_details(JobId=job["JobId"])
        return [found for found in report["ServicesLastAccessed"] if "LastAuthenticated" in found]

    [service] = wait_until(last_accessed, "the role's last access", timeout=150)
    assert (service["ServiceNamespace"], service["LastAuthenticatedRegion"]) == ("sqs", region)
    assert service["TrackedActionsLastAccessed"][0]["ActionName"] == "ListQueues"

    # Uses are recorded by the minute, and `AssumeRole` is one. Only a later use replaces it.
    sqs = gateway.client("sqs", session, region)

    def has_the_gateways_region() -> bool:
        sqs.list_queues()
        used = tenant.iam.get_role(RoleName=role.rpartition("/")[2])["Role"]["RoleLastUsed"]
        return used["Region"] == region

    wait_until(has_the_gateways_region, "the role's last use", timeout=150)

    def attempts():
        args = ["audit", "search", "--account", tenant.id, "--key", quarantined.key_id]
        return "AuthenticationFailed" in gateway.cluster.tidegate(*args, code=None).stdout

    wait_until(attempts, "the record of the attempt", timeout=150)


def test_a_tenant_cannot_spend_the_audit_budget_of_the_gateway(tidegate, stores):
    settings = "\n[audit]\ndaily_bytes_max = 1048576\n"
    with (
        dev_cluster(tidegate, settings=settings, args=["--in-memory"]) as cluster,
        running_gateway(cluster, stores("moto")) as gateway,
    ):
        noisy, quiet = Tenant(cluster).root, Tenant(cluster).root
        own, other = gateway.create_bucket(noisy), gateway.create_bucket(quiet)

        def status(who, bucket: str) -> int:
            return gateway.request(who, "GET", f"/{bucket}?publicAccessBlock").status

        assert {status(noisy, "missing") for _ in range(1_000)} == {404}
        assert {status(noisy, own) for _ in range(3_000)} == {200}
        assert status(quiet, other) == 200
        gateway.create_bucket(quiet)
