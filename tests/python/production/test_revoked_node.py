"""A revoked node's quarantine reaches a home region that was down until after the revocation."""

import json

from support.callers import Connection
from support.production import production_cluster
from support.user_status import create_user
from support.wait import wait_until


def test_a_quarantine_is_imported_after_its_node_is_revoked(tidegate):
    with production_cluster(tidegate) as cluster:

        def listed() -> list[dict]:
            output = cluster.tidegate("--at", "n1", "quarantine", "list", "-o", "json").stdout
            return json.loads(output)["quarantines"]

        connection = Connection(cluster)
        root, account = connection.create_account("shop")
        ada = create_user(root, "ada")
        operator = connection.operator
        group = operator.call_ok("MembershipService/AddGroup", voters=[4])["group"]
        operator.call_ok("MembershipService/MigrateAccount", account_id=account, group=group)
        wait_until(
            lambda: not operator.call_ok("MembershipService/DescribeMembership").get("migrations"),
            "the account has moved to n4",
        )
        cluster.stop(4)
        add = ("quarantine", "add", ada.arn, "--reason", "a test", "--timeout", "1s")
        cluster.tidegate("--at", "n5", *add, code=3)
        wait_until(listed, "n1 has the quarantine")
        cluster.tidegate("--at", "n1", "cluster", "revoke-node", 5, "--yes")
        cluster.stop(5)
        assert [item.get("imported", False) for item in listed()] == [False]

        cluster.start(4)
        cluster.wait_ready(4)
        wait_until(lambda: listed()[0].get("imported"), "n4 imports the quarantine")
        at_home = Connection(cluster, "n4").caller(ada.key)
        assert at_home.call("StsService/GetCallerIdentity").code == "QUARANTINED"
