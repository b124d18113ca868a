"""The AuthZEN API on a read replica, which holds no secrets."""

from support.authzen import Client, bearer_token, create_caller, create_scenario, evaluation
from support.production import ONE_VOTER, production_cluster


def test_a_read_replica_verifies_signatures_and_bearer_tokens(tidegate):
    with production_cluster(tidegate, (*ONE_VOTER, "--replica", "us-east-1")) as cluster:
        iam = cluster.client("iam")
        create_scenario(iam)
        keys = create_caller(cluster, "pep")
        enabled = iam.enable_outbound_web_identity_federation()
        fresh = {"X-Tidegate-Token": enabled["ResponseMetadata"]["HTTPHeaders"]["x-tidegate-token"]}
        token = bearer_token(cluster.client("sts", keys=keys))
        assert Client(cluster, keys=keys, node="n2").decide(evaluation(), headers=fresh)
        cluster.kill(1)
        assert Client(cluster, token, node="n2").decide(evaluation())
