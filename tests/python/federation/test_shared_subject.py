"""`tidegate:Subject` in decisions on the tokens of several OIDC providers."""

import contextlib

from support.callers import Connection, policy_document, trust_policy
from support.cluster import ACCOUNT
from support.identity_providers import OidcIssuer

ORDERS = f"arn:aws:shop::{ACCOUNT}:order"


def test_providers_of_one_role_do_not_share_a_subject(cluster, iam):
    def trust(*providers: str) -> str:
        return trust_policy({"Federated": list(providers)}, "sts:AssumeRoleWithWebIdentity")

    def is_allowed(issuer: OidcIssuer, action: str) -> bool:
        request = {"principal": role, "action": action, "resource": f"{ORDERS}/ada/1"}
        request["web_identity_token"] = issuer.token(sub="ada")
        found = operator.call_ok("DecisionService/Authorize", request=request)
        return found["decision"]["effect"] == "EFFECT_ALLOW"

    connection = Connection(cluster)
    operator = connection.operator
    with contextlib.closing(OidcIssuer()) as first, contextlib.closing(OidcIssuer()) as second:
        arns = []
        for issuer in (first, second):
            issuer.add("one", "ES256")
            created = iam.create_open_id_connect_provider(Url=issuer.url, ClientIDList=["tide"])
            arns.append(created["OpenIDConnectProviderArn"])
        created = iam.create_role(RoleName="customer", AssumeRolePolicyDocument=trust(arns[0]))
        role = created["Role"]["Arn"]
        is_ada = {"StringEquals": {f"{first.name}:sub": "ada"}}
        document = policy_document(
            {"Action": "shop:Get", "Resource": ORDERS + "/${tidegate:Subject}/*"},
            {"Action": "shop:List", "Condition": is_ada},
        )
        iam.put_role_policy(RoleName="customer", PolicyName="own", PolicyDocument=document)
        connection.sync()
        assert is_allowed(first, "shop:Get")

        iam.update_assume_role_policy(RoleName="customer", PolicyDocument=trust(*arns))
        connection.sync()
        assert not is_allowed(second, "shop:Get")
        assert is_allowed(first, "shop:List") and not is_allowed(second, "shop:List")
