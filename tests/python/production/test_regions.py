"""Raft groups whose voters span regions, and clusters with several home regions."""

import json

from support.production import production_cluster
from support.wait import wait_until

EU, US, AP = "eu-central-1", "us-east-1", "ap-southeast-2"
SPANNING = ("--voter", EU, "--voter", US, "--voter", AP)
# The directory has n1, n4 and n7.
TWO_HOMES = (*("--voter", EU) * 3, *("--voter", US) * 3, "--voter", AP, "--home", EU, "--home", US)


def query(cluster, *args) -> dict:
    output = cluster.tidegate(*args, "-o", "json", code=None).stdout
    return json.JSONDecoder().raw_decode(output)[0] if output else {}


def leaders(cluster, node: int) -> set[str]:
    return {g["leader"] for g in query(cluster, "--at", f"n{node}", "status").get("groups", [])}


def region_losses(cluster) -> dict[str, tuple[str, str]]:
    findings = query(cluster, "doctor")["findings"]
    return {
        f["subject"]: (f["level"], f["message"]) for f in findings if f["check"] == "region loss"
    }


def users(cluster, node: int) -> set[str]:
    listed = query(cluster, "--at", f"n{node}", "--consistency", "strong", "user", "list")
    return {user["user_name"] for user in listed["users"]}


def create_account(cluster, name: str, *args) -> tuple[dict, tuple[str, str]]:
    created = query(cluster, "account", "create", name, f"{name}@example.com", "--wait", *args)
    key = created["root_access_key"]
    return created["account"], (key["access_key"]["access_key_id"], key["secret_access_key"])


def test_writes_survive_the_loss_of_each_region(tidegate):
    with production_cluster(tidegate, SPANNING) as cluster:
        assert region_losses(cluster) == dict.fromkeys((EU, US, AP), ("ok", "nothing would stop"))
        assert "nothing would stop" in cluster.tidegate("doctor").stdout
        written = set()
        for lost in (2, 3, 1):
            survivor = lost % 3 + 1
            cluster.tidegate("--at", f"n{lost}", "user", "create", f"before-{lost}")
            cluster.kill(lost)
            cluster.tidegate("--at", f"n{survivor}", "user", "create", f"during-{lost}")
            written |= {f"before-{lost}", f"during-{lost}"}
            assert users(cluster, survivor) == written
            cluster.start(lost)
        wait_until(lambda: leaders(cluster, 1) == {"n1"}, "the leadership to return home")

        cluster.tidegate("cluster", "change-voters", "1,2,3", "--home", US)
        wait_until(lambda: leaders(cluster, 1) == {"n2"}, "the leadership to follow the home")


def test_a_home_region_is_independent_of_the_others(tidegate):
    with production_cluster(tidegate, TWO_HOMES) as cluster:
        losses = region_losses(cluster)
        assert "accounts in g2, g3, g4, g5," in losses[EU][1]
        assert "accounts in g6, g7, g8, g9," in losses[US][1]
        assert losses[AP] == ("ok", "nothing would stop")

        default, _ = create_account(cluster, "default")
        shop, keys = create_account(cluster, "shop", "--home", US)
        assert (default["home_region"], shop["home_region"]) == (EU, US)
        assert default["group"] != 1, "the operator's group spans regions, and is slower"
        refused = cluster.tidegate("account", "create", "x", "x@example.com", "--home", AP, code=1)
        assert f"Choose one of {EU}, {US}" in refused.stderr

        organizations = cluster.client("organizations", "n4", keys=keys)
        organizations.create_organization()
        cluster.tidegate("account", "set-quota", shop["id"], "CreatedAccounts", "1")
        status = organizations.create_account(AccountName="member", Email="member@example.com")
        member = status["CreateAccountStatus"]["AccountId"]
        described = query(cluster, "--consistency", "strong", "account", "get", member)
        assert described["account"]["home_region"] == US

        cluster.kill(1, 2, 3)
        cluster.client("iam", "n5", keys=keys).create_user(UserName="ada")
        # The operator can still act, and strong reads still confirm the directory.
        cluster.tidegate("--at", "n4", "user", "create", "operator")
        assert users(cluster, 5) == {"operator"}
        # Accounts that wait for the lost region do not delay those of the other.
        create = ("--at", "n4", "account", "create", "--timeout")
        for name in ("a", "b", "c"):
            cluster.tidegate(*create, "1s", name, f"{name}@example.com", code=1)
        cluster.tidegate(*create, "4s", "d", "d@example.com", "--home", US)

        key = cluster.safe / "recovery.pem"
        cluster.tidegate(
            "--at", "n4", "cluster", "recover", "4,5,6", "--recovery-key", key, "--yes"
        )
        recovered = query(cluster, "--at", "n4", "account", "get", default["id"])
        assert recovered["account"]["home_region"] == US
        cluster.start(1, 2, 3)
        cluster.tidegate("--at", "n4", "user", "create", "afterward", "--wait")
