"""The roles that a sign-in with an identity provider offers."""

import base64

from support.callers import trust_policy
from support.cluster import ACCOUNT, dev_cluster
from support.identity_providers import SamlProvider
from support.sign_in import Browser, ConsoleCluster


def test_user_is_told_about_roles_that_were_not_checked(tidegate):
    with dev_cluster(tidegate, nodes=1, cls=ConsoleCluster) as cluster:
        provider, path = SamlProvider(), f"/saml/{ACCOUNT}/corp"
        metadata = provider.metadata.replace("HTTP-POST", "HTTP-Redirect")
        created = cluster.iam.create_saml_provider(Name="corp", SAMLMetadataDocument=metadata)
        arn = created["SAMLProviderArn"]
        trust = trust_policy({"Federated": arn}, "sts:AssumeRoleWithSAML")
        role = cluster.iam.create_role(RoleName="corp", AssumeRolePolicyDocument=trust)["Role"]
        cluster.tidegate_json("sign-in", "put-provider", "corp", arn, "--allow-unsolicited")

        def sign_in(*roles: str) -> str:
            separator = "</saml:AttributeValue><saml:AttributeValue>"
            pairs = separator.join(f"{each},{arn}" for each in roles)
            recipient = cluster.console_url() + path
            xml = provider.response({"Role": pairs, "RoleSessionName": "ada"}, recipient=recipient)
            xml = xml.replace(b"https://signin.aws.amazon.com/saml", recipient.encode())
            return Browser(cluster).send(path, {"SAMLResponse": base64.b64encode(xml)}).text

        others = [f"{role['Arn']}{n}" for n in range(200)]
        notice = "Only the first 200 of 201 roles"
        assert notice in sign_in(*others, role["Arn"])
        page = sign_in(role["Arn"], *others)
        assert notice in page and role["Arn"] in page
        page = sign_in(role["Arn"], *others[1:])
        assert "Only the first" not in page and role["Arn"] in page
