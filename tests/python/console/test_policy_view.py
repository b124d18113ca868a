"""Policies are shown in color, with a summary by service."""

import pytest
from playwright.sync_api import expect

from support.cluster import ACCOUNT
from support.console import Console
from support.sign_in import policy

BUCKET = "arn:aws:s3:::summarized"
MANAGED = f"arn:aws:iam::{ACCOUNT}:policy/summarized"
READ = {"Action": ["s3:GetObject", "s3:List*"], "Resource": [BUCKET, f"{BUCKET}/*"]}
DOCUMENT = policy(
    READ,
    {"NotAction": ["iam:*", "organizations:*"], "NotResource": f"{BUCKET}/secret/*"},
    {"Action": ["shop:Refund", "sqs:*"], "Resource": "*"},
    {
        "Effect": "Deny",
        "Action": "s3:*",
        "Resource": "*",
        "Condition": {"Bool": {"aws:SecureTransport": False}},
    },
)


@pytest.fixture(scope="module")
def console(shared_cluster, chromium):
    iam = shared_cluster.iam
    iam.create_policy(PolicyName="summarized", PolicyDocument=DOCUMENT)
    trust = policy({"Action": "sts:AssumeRole", "Principal": {"AWS": ACCOUNT}})
    iam.create_role(RoleName="summarized", AssumeRolePolicyDocument=trust)
    iam.put_role_policy(RoleName="summarized", PolicyName="own", PolicyDocument=DOCUMENT)
    shared_cluster.register_bucket(BUCKET, READ | {"Principal": "*"})
    user = shared_cluster.create_user("summary-reader", "*", "tidegate:*")
    with Console(shared_cluster, chromium, user) as console:
        yield console


PAGES = {
    "managed": (f"/policy?name={MANAGED}", "All resources except"),
    "versions": (f"/versions?name={MANAGED}&left=v1&right=v1", "without TLS"),
    "inline": ("/edit?kind=role&name=summarized&inline=own", "All actions except"),
    "trust": ("/role?name=summarized", ACCOUNT),
    "bucket": (f"/resource?name={BUCKET}", "Anyone"),
    "simulator": ("/simulator?principal=role/summarized&action=sqs:SendMessage", "Amazon SQS"),
}


@pytest.mark.parametrize("name", PAGES)
def test_policy_has_colors_and_a_summary(console, name):
    path, text = PAGES[name]
    console.page.goto(path)
    expect(console.page.get_by_label("Summary by service").first).to_contain_text(text)
    colors = {
        console.page.locator(selector).first.evaluate("e => getComputedStyle(e).color")
        for selector in ("h1", "span.key", "span.string")
    }
    assert len(colors) == 3
    console.check_page(f"summary-{name}")


def test_summary_follows_the_draft(console):
    console.page.goto("/edit?kind=policy")
    draft = console.page.get_by_label("Policy document")
    draft.fill(policy({"Action": "sqs:SendMessage", "Resource": "*"}))
    console.expect_text("Limited: write", "#policy-summary")
    draft.fill("{")
    console.expect_text("No summary", "#policy-summary")


@pytest.mark.parametrize(("action", "is_typo"), [("s3:GetObjet", True), ("shop:Refund", False)])
def test_simulator_points_out_a_misspelled_action(console, action, is_typo):
    console.page.goto(f"/simulator?principal=role/summarized&action={action}")
    assert ("is not a known action" in console.page.content()) == is_typo
