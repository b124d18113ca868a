"""Every page with long names and hundreds of rows, on a desktop and on a phone."""

import re
import urllib.parse

import pytest

from support.busy_account import (
    ADMIN,
    ARN,
    BUCKET,
    CDK_BUCKET,
    CDK_ROLES,
    GROUP,
    INLINE,
    ISSUER,
    OBJECT,
    PATH,
    POLICY,
    PROFILE,
    ROLE,
    SERVICE,
    USER,
    BusyAccount,
)
from support.chromium import save_screenshot
from support.cluster import ACCOUNT, dev_cluster
from support.console import Console
from support.sign_in import Browser, ConsoleCluster
from support.tools import REPOSITORY
from support.wait import wait_until

pytestmark = pytest.mark.slow

WIDTHS = (1280, 800, 390)
# `{name}` is a key of the fixture `values`.
PAGES = (
    "/",
    "/search?q=payments",
    "/propagation",
    "/users",
    "/users?after=first.last180",
    "/groups",
    "/roles",
    "/policies",
    "/policies?scope=aws",
    f"/user?name={USER}",
    f"/group?name={GROUP}",
    f"/role?name={ROLE}",
    f"/role?name={CDK_ROLES[2]}",
    f"/policy?name={POLICY}",
    "/users/new",
    "/roles/new",
    f"/roles/usage?name={ROLE}",
    f"/user/delete?name={USER}",
    f"/group/delete?name={GROUP}",
    f"/role/delete?name={ROLE}",
    f"/policy/delete?name={POLICY}",
    f"/versions?name={POLICY}&left=v1&right=v2",
    f"/edit?kind=role&name={ROLE}&inline={INLINE}",
    "/password-policy",
    "/providers",
    f"/provider?name={ARN}:oidc-provider/{ISSUER}",
    "/instance-profiles",
    f"/instance-profile?name={PROFILE}",
    "/storage",
    f"/storage/policy?name={BUCKET}",
    "/resources",
    f"/resource?name=arn:aws:s3:::{BUCKET}",
    "/services",
    f"/service?name={SERVICE}",
    f"/simulator?principal={ROLE}&action=s3:PutObject&resource={OBJECT}",
    "/who-can",
    f"/who-can?resource=arn:aws:iam::{ACCOUNT}:role{PATH}{ROLE}",
    f"/who-can?resource={CDK_BUCKET}",
    "/audit",
    "/event?id={event}",
    "/compliance",
    "/compliance/controls",
    "/compliance/report",
    "/compliance/reviews",
    "/compliance/reviews/campaign?id=1",
    "/compliance/reviews/campaign?id=1&q=payments",
    "/compliance/reviews/confirm?id=1&do=keep&all=1",
    "/accounts",
    "/account?name={account}",
    "/organization?account={account}&policy={scp}",
    "/cluster",
    "/development",
    "/attention",
    f"/switchrole?account={ACCOUNT}&roleName={ROLE}",
)
# Downloads, and fragments for scripts.
NOT_PAGES = {"/audit/export", "/compliance/reviews/download", "/suggestions", "/live"}
# Returns what overflows its box, and the tokens that are broken across lines: short words, and
# cells that hold only a time, an address or an action.
FIND_DEFECTS = r"""() => {
  const defects = new Set();
  const isBroken = (node, start, end) => {
    const range = new Range();
    range.setStart(node, start);
    range.setEnd(node, end);
    const boxes = [...range.getClientRects()];
    return boxes.some(box => box.top >= boxes[0].bottom - 2);
  };
  const check = root => {
    for (const e of [root, ...root.querySelectorAll('*')]) {
      if (e.closest('svg, input, select, textarea, #syntax, .visually-hidden, .skip')) continue;
      // Some boxes reach half a rem into the margin, and the diagram spans the window.
      const slack = e === root ? 0 : e.querySelector('#map') ? Infinity : 12;
      if (e.clientWidth && e.scrollWidth > e.clientWidth + slack)
        defects.add(`overflow: ${e.cloneNode().outerHTML.slice(0, 80)}`);
    }
    const texts = document.createTreeWalker(root, NodeFilter.SHOW_TEXT);
    while (texts.nextNode()) {
      const node = texts.currentNode;
      const tokens = [...node.data.matchAll(/(?<!\S)[\w.:]{2,16}(?!\S)/g)];
      if (node.parentElement.closest('td'))
        tokens.push(...node.data.matchAll(/^\d[\d.: -]+(UTC)?$/g));
      if (location.pathname == '/audit')
        tokens.push(...node.data.matchAll(/^([A-Z][a-z]+){2,5}$/g));
      for (const {0: token, index} of tokens)
        if (isBroken(node, index, index + token.length)) defects.add(`broken: ${token}`);
    }
  };
  document.querySelectorAll('main details').forEach(e => e.open = true);
  check(document.documentElement);
  for (const dialog of [...document.querySelectorAll('dialog[popover]')].slice(0, 20)) {
    dialog.showPopover();
    check(dialog);
    dialog.hidePopover();
  }
  return [...defects];
}"""


@pytest.fixture(scope="module")
def cluster(tidegate):
    with dev_cluster(tidegate, nodes=1, cls=ConsoleCluster, start=False) as cluster:
        cluster.set_storage_url("https://s3.example.com")
        cluster.start()
        yield cluster


@pytest.fixture(scope="module")
def values(cluster) -> dict:
    busy = BusyAccount(cluster)
    event = cluster.wait_for_record("DeleteUser", ROLE)["eventID"]
    return {"account": busy.account, "scp": busy.scp, "event": event}


def find_defects(page, name: str) -> list:
    defects = []
    for width in WIDTHS:
        page.set_viewport_size({"width": width, "height": 900})
        save_screenshot(page, f"layout-{name}-{width}")
        defects += [(page.url, width, defect) for defect in page.evaluate(FIND_DEFECTS)]
    return defects


def test_every_page_is_listed():
    routes = (REPOSITORY / "crates/server/console/src/routes.rs").read_text()
    listed = {urllib.parse.urlsplit(address).path for address in PAGES}
    assert set(re.findall(r'(?m)^    \("(/[^"]*)", "', routes)) - listed == NOT_PAGES


def test_no_page_overflows_or_breaks_a_token(chromium, cluster, values):
    defects = []
    with Console(cluster, chromium, ADMIN) as console:
        for number, address in enumerate(PAGES):
            assert console.page.goto(address.format(**values)).status == 200, address
            defects += find_defects(console.page, f"{number:02}")
        # The last page switches to a role, which adds a bar to every page.
        console.submit("Switch role")
        defects += find_defects(console.page, "role")
    assert not defects, "\n".join(map(str, defects))


def test_adoption_names_the_bucket_in_both_accounts(cluster):
    account, keys = cluster.create_account("owner")
    arn = "arn:aws:s3:::adopted"
    cluster.tidegate("resource", "adopt", arn, account)
    assert cluster.wait_for_record("AdoptResource", arn)["resources"][0]["ARN"] == arn
    trail = cluster.client("cloudtrail", keys=keys)
    by_bucket = [{"AttributeKey": "ResourceName", "AttributeValue": arn}]
    wait_until(lambda: trail.lookup_events(LookupAttributes=by_bucket)["Events"], "the copy")
    browser = Browser(cluster).signed_in(cluster.create_user("auditor", "cloudtrail:*"))
    assert ">adopted</td>" in browser.send(f"/audit?resource={arn}").text
