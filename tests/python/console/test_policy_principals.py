"""The principals in a policy's summary."""

import re

import pytest

from support.sign_in import Browser, policy


@pytest.mark.parametrize(
    ("kind", "expected"), [("AWS", "Anyone"), ("Service", "* (services only)")]
)
def test_a_wildcard_covers_only_its_type(shared_cluster, kind, expected):
    name = f"denies-{kind}"
    trust = policy({"Effect": "Deny", "Action": "sts:AssumeRole", "Principal": {kind: "*"}})
    shared_cluster.iam.create_role(RoleName=name, AssumeRolePolicyDocument=trust)
    browser = Browser(shared_cluster).signed_in(shared_cluster.create_user(name, "iam:*"))
    page = browser.send(f"/role?name={name}").text
    cell = re.search('(?s)<td data-label="Principals"[^>]*>(.*?)</td>', page)[1]
    assert re.sub("<[^>]*>", "", cell).strip() == expected
