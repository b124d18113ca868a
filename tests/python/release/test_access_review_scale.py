"""A scheduled access review of 5,000 identities, completed on the command line."""

import hashlib
import json
import time

from support.bulk import call_all
from support.cluster import dev_cluster

USERS = 5_000


def test_scheduled_review_of_a_full_account(tidegate):
    with dev_cluster(tidegate) as cluster:

        def review(*args) -> str:
            return cluster.tidegate("compliance", "review", *args).stdout

        call_all(cluster, "CreateUser", [{"UserName": f"user-{n:04}"} for n in range(USERS)])
        review("schedule", "--scope", "users", "--every-days", "150")
        deadline = time.monotonic() + 60
        while "Scheduled review" not in review("list"):
            assert time.monotonic() < deadline, "the schedule started no review"
            time.sleep(0.5)
        revoked = review("revoke", "1", "--all", "--search", "user-1", "--reason", "left")
        assert "1000 items" in revoked
        assert "4000 items" in review("keep", "1", "--all", "--reason", "r" * 512)
        signed = review("sign-off", "1")
        result = review("export", "1")
        assert hashlib.sha256(result.encode()).hexdigest() in signed
        assert len(result.splitlines()) == USERS + 1
        assert json.loads(result.splitlines()[0])["revoke"] == 1_000
        assert "Access review 1: left" in cluster.tidegate("user", "status", "user-1999").stdout
