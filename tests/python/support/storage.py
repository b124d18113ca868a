"""A cluster whose console has a Storage page, and users who sign in with OpenID Connect."""

import contextlib
import html
import json
import pathlib
import re
import tempfile
import urllib.parse

from support.cluster import dev_cluster
from support.gateway import Gateway, running_store
from support.identity_providers import OidcIssuer, federated_trust
from support.sign_in import Browser, ConsoleCluster, Page


@contextlib.contextmanager
def storage_gateway(tidegate: str):
    """Yields a gateway whose address is the `console.storage_url` of its one-node cluster."""
    with (
        dev_cluster(tidegate, nodes=1, cls=ConsoleCluster, start=False) as cluster,
        running_store("rclone") as store,
        tempfile.TemporaryDirectory(prefix="tidegate-") as folder,
    ):
        gateway = Gateway(pathlib.Path(folder), cluster, store)
        cluster.set_storage_url(gateway.url)
        cluster.start()
        try:
            gateway.start()
            yield gateway
        finally:
            gateway.stop()


def snippets(page: Page) -> dict[str, str]:
    """Returns the texts that a page offers to copy, by the start of their labels."""
    found = re.findall(r"(?s)<small>([^:<]*)[^<]*</small>\s*<div><pre[^>]*>(.*?)</pre>", page.text)
    return {label: html.unescape(text) for label, text in found}


def redeem(handler) -> None:
    """Serves the token endpoint. An authorization code is the ID token itself."""
    form = handler.rfile.read(int(handler.headers["content-length"])).decode()
    body = json.dumps({"id_token": urllib.parse.parse_qs(form)["code"][0]}).encode()
    handler.send_response(200)
    handler.send_header("content-length", str(len(body)))
    handler.end_headers()
    handler.wfile.write(body)


def provider_redirect(browser: Browser, account: str, name: str) -> str:
    """Starts a sign-in with the provider `name`, and returns the URL that the browser is sent to."""
    start = f"/signin/sso?account={account}&provider={name}&"
    return browser.send(start + re.search(r"click=\w+", browser.send(start).text)[0]).location


class Provider(OidcIssuer):
    """An issuer with the code flow. Like Dex, it sends `groups` only for that scope."""

    def __init__(self):
        super().__init__()
        self.add("one", "ES256")
        self.server.RequestHandlerClass.do_POST = redeem

    def discovery(self):
        endpoints = {"authorization_endpoint": "authorize", "token_endpoint": "token"}
        return super().discovery() | {k: f"{self.url}/{path}" for k, path in endpoints.items()}

    def sign_in(self, browser: Browser, account: str, name: str, groups=(), **claims) -> Page:
        """Signs in through the provider `name`. `scope` and `id_token` are then those it used."""
        url = provider_redirect(browser, account, name)
        query = dict(urllib.parse.parse_qsl(url.partition("?")[2]))
        self.scope = query["scope"]
        claims |= {"groups": groups} if "groups" in self.scope.split() else {}
        self.id_token = self.token(nonce=query["nonce"], **claims)
        callback = urllib.parse.urlencode({"state": query["state"], "code": self.id_token})
        return browser.send(f"/signin/oidc/{account}/{name}?{callback}")

    def enable(self, cluster: ConsoleCluster, name: str, *options: str) -> str:
        """Enables sign-in for the operator's account, and creates a role for the group `staff`.

        The provider and the role are both called `name`. Returns the provider's ARN.
        """
        created = cluster.iam.create_open_id_connect_provider(Url=self.url, ClientIDList=["tide"])
        arn = created["OpenIDConnectProviderArn"]
        in_group = {"ForAnyValue:StringEquals": {f"{self.name}:groups": "staff"}}
        trust = federated_trust(arn, "sts:AssumeRoleWithWebIdentity", in_group)
        cluster.iam.create_role(RoleName=name, AssumeRolePolicyDocument=trust)
        cluster.tidegate("sign-in", "put-provider", name, arn, "--client-id", "tide", *options)
        return arn
