"""The errors for a provider on a private network. Nodes never connect to these addresses."""

import contextlib

import pytest

from support.aws import assert_error
from support.cluster import ACCOUNT
from support.identity_providers import OidcIssuer

SETTING = "federation.private_providers"
ROLE = f"arn:aws:iam::{ACCOUNT}:role/home"


@pytest.fixture
def issuer():
    with contextlib.closing(OidcIssuer()) as issuer:
        issuer.add("one", "ES256")
        yield issuer


def sts_error(anonymous, token: str) -> str:
    parameters = {"RoleArn": ROLE, "RoleSessionName": "ada", "WebIdentityToken": token}
    call = anonymous.assume_role_with_web_identity
    return assert_error("IDPCommunicationError", 400, call, **parameters)


def test_error_names_the_setting_but_not_the_kind_of_address(cluster, iam, anonymous, issuer):
    messages = set()
    for url in ("https://192.168.1.10", "https://169.254.1.1"):
        provider = iam.create_open_id_connect_provider(Url=url, ClientIDList=["tide"])
        messages.add(sts_error(anonymous, issuer.token(iss=url)))
        args = ["home", provider["OpenIDConnectProviderArn"], "--client-id", "tide"]
        assert SETTING in cluster.tidegate("sign-in", "put-provider", *args, code=None).stderr
    (message,) = messages
    assert SETTING in message


def test_error_does_not_reveal_the_address_of_the_keys(iam, anonymous, issuer):
    issuer.discovery = lambda: {"issuer": issuer.url, "jwks_uri": "https://10.1.2.3/keys"}
    iam.create_open_id_connect_provider(Url=issuer.url, ClientIDList=["tide"])
    message = sts_error(anonymous, issuer.token())
    assert SETTING in message and "10.1.2.3" not in message
