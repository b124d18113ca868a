"""The sign-in that is tested with every real OpenID provider."""

import contextlib

import httpx

from support.cluster import ACCOUNT
from support.identity_providers import federated_trust
from support.sign_in import Browser, Page
from support.storage import provider_redirect
from support.wait import wait_until

# Every character but the letters needs encoding in a form.
SECRET = "hush +/:%&=hush"


def secret_option(cluster, secret: str = SECRET) -> tuple:
    (cluster.folder / "secret").write_text(secret)
    return "--client-secret", cluster.folder / "secret"


def wait_for_discovery(issuer: str) -> None:
    def is_up():
        with contextlib.suppress(httpx.HTTPError):
            return httpx.get(f"{issuer}/.well-known/openid-configuration").is_success

    wait_until(is_up, issuer)


def check_real_provider(cluster, name: str, issuer: str, authorize, signs_groups=False) -> None:
    """Signs in as ada@example.com of the group `staff`.

    `authorize` takes the URL of the provider's sign-in page, and returns the one it redirects to.
    `signs_groups` says whether the ID token has the groups too, and not only userinfo.
    """
    created = cluster.iam.create_open_id_connect_provider(Url=issuer, ClientIDList=["tide"])
    arn = created["OpenIDConnectProviderArn"]
    in_group = {"ForAnyValue:StringEquals": {f"{issuer.removeprefix('http://')}:groups": "staff"}}
    trust = federated_trust(arn, "sts:AssumeRoleWithWebIdentity", in_group)
    cluster.iam.create_role(RoleName=name, AssumeRolePolicyDocument=trust)
    browser = Browser(cluster)

    def sign_in(*options) -> Page:
        args = "put-provider", name, arn, "--client-id", "tide", "--scopes", "email groups"
        cluster.tidegate("sign-in", *args, *options)
        callback = authorize(provider_redirect(browser, ACCOUNT, name))
        return browser.send(callback.removeprefix(cluster.console_url()))

    assert "did not issue a token" in sign_in(*secret_option(cluster, "wrong")).text
    page = sign_in(*secret_option(cluster))
    assert page.status == 303 if signs_groups else "no role in this account" in page.text
    browser.cookies.clear()
    assert sign_in(*secret_option(cluster), "--userinfo").status == 303
    assert browser.send("/").heading == "Signed in as “ada@example.com”"
