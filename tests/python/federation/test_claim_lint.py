"""The linter's findings for claims, compared with what a session really carries."""

import contextlib
import json

from support.aws import error_code
from support.identity_providers import OidcIssuer, federated_trust

CLAIMS = {"sub": "ada", "aud": "tide", "amr": "pwd", "preferred_username": "ada", "team": "blue"}


def test_lint_agrees_with_sessions(cluster, iam, anonymous, tmp_path):
    with contextlib.closing(OidcIssuer()) as issuer:
        issuer.add("one", "ES256")
        provider = iam.create_open_id_connect_provider(Url=issuer.url, ClientIDList=["tide"])
        condition = {"StringEquals": {f"{issuer.name}:aud": "tide"}}
        trust = federated_trust(
            provider["OpenIDConnectProviderArn"], "sts:AssumeRoleWithWebIdentity", condition
        )
        role = iam.create_role(RoleName="linted", AssumeRolePolicyDocument=trust)["Role"]["Arn"]
        session = anonymous.assume_role_with_web_identity(
            RoleArn=role, RoleSessionName="ada", WebIdentityToken=issuer.token(**CLAIMS)
        )
    own = cluster.client_for("iam", session["Credentials"])
    analyzer, file = cluster.client("accessanalyzer"), tmp_path / "policy.json"
    for claim, value in CLAIMS.items():
        resource = f"arn:aws:iam::*:user/${{{issuer.name}:{claim}}}"
        statement = {"Effect": "Allow", "Action": "iam:GetUser", "Resource": resource}
        document = json.dumps({"Version": "2012-10-17", "Statement": statement})
        iam.put_role_policy(RoleName="linted", PolicyName="own", PolicyDocument=document)
        is_denied = error_code(own.get_user, UserName=value) == "AccessDenied"
        assert is_denied == (claim in ("preferred_username", "team"))

        file.write_text(document)
        report = cluster.tidegate("policy", "lint", file).stdout
        assert ("CLAIM_NOT_IN_SESSION" in report) == is_denied, report
        assert ("aws:PrincipalTag" in report) == is_denied, report
        assert ("USER_EDITABLE_CLAIM" in report) == (claim == "preferred_username"), report
        # This operation reports only the checks that AWS has.
        validated = analyzer.validate_policy(policyDocument=document, policyType="IDENTITY_POLICY")
        assert validated["findings"] == []
