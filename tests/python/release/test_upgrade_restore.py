"""The current `tidegate restore --safe` on a backup of a cluster of the real previous release."""

from support.backups import back_up, lose_all_but_the_safe, start_restored
from support.members import roles, voters
from support.upgrade import MARKS, REPLICA, STANDBY, current_apply_version, previous_cluster
from support.upgrade_application import running_application
from support.wait import wait_until

pytestmark = MARKS


def test_cluster_returns_from_a_backup_and_the_safe(tidegate, previous, tmp_path):
    backups = tmp_path / "backups"
    with previous_cluster(previous, tidegate) as operator:
        cluster = operator.cluster
        with running_application(cluster) as application:
            application.verify("start the previous release")
            application.verify_audit_log(node=1)
        keys = cluster.keys
        back_up(cluster, backups)
        safe = lose_all_but_the_safe(cluster)

        cluster.program = tidegate
        cluster.tidegate("backup", "verify", backups, "--safe", safe)
        result = cluster.tidegate("restore", backups, "--safe", safe, "--to", cluster.dir)
        assert "has no settings" not in result.stdout
        start_restored(cluster)
        assert cluster.keys == keys
        assert voters(cluster) == {(1, 2, 3)}
        assert (roles(cluster)[STANDBY], roles(cluster)[REPLICA]) == ("standby", "replica")
        wait_until(
            lambda: operator.apply_versions(1) == {current_apply_version()},
            "the current apply version",
        )

        # The tenant's profile has the old nodes' addresses, and the path of their CA.
        for node in cluster.nodes:
            for grant in application.grants:
                request = ["authorize", "s3:GetObject", application.object_arn]
                application.tidegate("--at", f"n{node}", *request, "--principal", grant.arn)
            for who in application.sessions + application.revoked:
                assert application.identify(who, node) == "InvalidClientTokenId", who.arn
            session = application.assume(application.role, node)
            assert application.identify(session, node) == session.arn
        application.grants.append(application.grant(REPLICA))
        application.verify_audit_log(node=1)
