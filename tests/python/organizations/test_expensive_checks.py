"""Expensive permission checks are throttled by tenant, and ordinary ones never are."""

import pytest
from botocore.exceptions import ClientError

from support.callers import policy_document
from support.gateway import Tenant
from support.production import ONE_VOTER, production_cluster
from support.sponsors import EVERYTHING, Member, Sponsor

# Matching the user agent takes several million steps.
PATTERNS, LONG_AGENT = 300, "a" * 1_500


def expensive_user(tenant):
    user = tenant.user(EVERYTHING)
    condition = {"StringLike": {"aws:UserAgent": [f"*a?aa{n:03}*" for n in range(PATTERNS)]}}
    document = policy_document({"Effect": "Deny", "Action": "*", "Condition": condition})
    policy = tenant.iam.create_policy(PolicyName="Patterns", PolicyDocument=document)["Policy"]
    tenant.iam.attach_user_policy(UserName=user.name, PolicyArn=policy["Arn"])
    return user


def test_expensive_checks_throttle_only_their_tenant(tidegate):
    with production_cluster(tidegate, ONE_VOTER) as cluster:

        def tagger(user, agent: str):
            iam = cluster.client("iam", keys=user.keys, user_agent=agent)
            return lambda: iam.tag_user(UserName=user.name, Tags=[{"Key": "a", "Value": "b"}])

        sponsor = Sponsor(cluster)
        attacker, sibling = (expensive_user(Member(sponsor)) for _ in range(2))
        others = [tagger(expensive_user(t), LONG_AGENT) for t in (sponsor, Tenant(cluster))]
        ordinary = [tagger(user, "short") for user in (attacker, sibling)]
        tag = tagger(attacker, LONG_AGENT)
        reader = cluster.client("iam", keys=attacker.keys, user_agent=LONG_AGENT)

        tag()
        # Reads do not wait for the disk, so they outpace the refill on a slow machine too.
        with pytest.raises(ClientError, match="ServiceUnavailable"):
            for _ in range(200):
                reader.get_user()
        for call in ordinary + others:
            call()
