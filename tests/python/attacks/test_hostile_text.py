"""Text that a tenant chose cannot run code, control a terminal, forge output or hide evidence.

`HostileAccount` fills the free-text fields. Every command and console page must be listed here.
"""

import csv
import hashlib
import html
import io
import json
import re
import shlex
import urllib.parse

import pytest
import yaml

from support.callers import Connection
from support.cluster import ACCOUNT, dev_cluster
from support.hostile_text import (
    BUCKET,
    NAME,
    TEXTS,
    HostileAccount,
    assert_inert,
    assert_printable,
    shell_arguments,
)
from support.reviews import Account
from support.sign_in import Browser, ConsoleCluster
from support.tools import REPOSITORY
from support.wait import wait_until

# Commands that show what is stored, with their arguments. `{name}` is a key of `values`.
READS = {
    "account get": "{account}",
    "account list": "",
    "audit search": "--limit 1000",
    "audit show": "{event}",
    "authorize": "s3:GetObject {object} --principal {user}",
    "can-i": "s3:GetObject {object}",
    "compliance controls show": "--history",
    "compliance exception list": "",
    "compliance inactive": "",
    "compliance report": "--standard pci-dss",
    "compliance review items": "1 role/hostile",
    "compliance review list": "",
    "compliance review show": "1",
    "doctor": "--all",
    "explain": "s3:GetObject {object} --principal {user}",
    "group attached": "hostile",
    "group get": "hostile",
    "group get-policy": "hostile own",
    "group list": "",
    "key list": "-- {name}",
    "plan": "hostile:Read arn:aws:hostile:::x/ --principal {user}",
    "policy check": "{file}",
    "policy compare": "{empty} {file}",
    "policy context-keys": "{file}",
    "policy entities": "{policy}",
    "policy escalation": "--action s3:GetObject --resource {object} --verify --all",
    "policy explain": "s3:GetObject {object} --identity {file} --principal {user}",
    "policy external": "--account {details} --registry",
    "policy get": "{policy}",
    "policy get-version": "{policy} v1",
    "policy lint": "{file}",
    "policy list": "--scope Local",
    "policy simulate": "--action s3:GetObject --resource {object} --identity {file} "
    "--principal {user}",
    "policy what-can": "--account {details} {user}",
    "policy who-can": "--account {details} s3:GetObject {object}",
    "propagation followers": "",
    "quarantine list": "",
    "resource get": BUCKET,
    "resource list": "",
    "role get": "hostile",
    "role get-policy": "hostile own",
    "role list": "",
    "service get": "hostile",
    "service list": "",
    "sign-in sessions": "reader",
    "sign-in settings": "",
    "sign-in show": "hostile",
    "sink list": "",
    "user get": "hostile",
    "user get-policy": "hostile own",
    "user groups": "hostile",
    "user list": "",
    "user status": "gone",
    "user statuses": "",
}
# Commands that get hostile text as every required argument. Most fail, and quote it.
ECHOES = {
    "account": "create delete join-organization leave-organization quotas set-quota reopen",
    "compliance exception": "delete",
    "compliance review": "assign cancel keep revoke sign-off",
    "group": "add-user attach create delete delete-policy detach policies put-policy remove-user",
    "hardware-token": "delete import",
    "instance": "deregister list register",
    "key": "delete import set",
    "policy": "add-version create delete delete-version generate review set-default test versions",
    "quarantine": "lift revoke-sessions",
    "resource": "adopt put-policy release",
    "role": "assume attach attached clear-boundary create delete delete-policy detach policies "
    "put-policy set-boundary set-trust",
    "service": "delete put",
    "sign-in": "delete-provider put-provider root-password set-rules",
    "sink": "create delete",
    "user": "attach attached clear-boundary create delete delete-policy detach disable enable "
    "policies put-policy require-mfa set set-boundary update",
}
# Commands, and groups of commands, that the two lists do not cover.
OTHERS = {
    "has its own test in this file": "quarantine add, compliance review export, "
    "compliance review verify, changes apply",
    "prints only ARNs and tokens, escaped like the outputs of `changes apply`": "changes watch",
    "prints only IDs, numbers and its own arguments": "compliance exception create, "
    "compliance review start, compliance review schedule, key create, sign-in cancel-recovery, "
    "sign-in revoke, sign-in unlock, sink resume, wait, whoami, propagation watch, recover-root, "
    "key token",
    "prints a table of the same kind as a listed command": "audit follow, "
    "compliance controls set, compliance controls minimum",
    "tested with hostile file names in audit/test_trail.py": "audit verify",
    "tested with hostile key names in gateway/test_import.py": "gateway import",
    "tested with a hostile target in gateway/test_workloads.py": "dev",
    "prints only what an operator chose": "backup, cluster, env, health, init, login, restore, "
    "status, gateway policy, gateway replace-key, bootstrap, invite, join",
    "prints only valid bucket names": "gateway adopt, gateway delete",
    "is a server, whose log is escaped": "agent, metadata, node, serve",
    "does not read a tenant's data": "check, completions, demo, policy export-script, protocol, "
    "gateway probe",
}
# The pages that need a query, or that no link leads to. The others are found by following links.
PAGES = (
    "/simulator?principal=hostile&action=s3:GetObject&resource={object}",
    "/who-can?action=s3:GetObject&resource={object}",
    "/audit?principal={text}",
    "/users?q={text}",
    "/search?q={text}",
    "/search?q=hostile",
    "/event?id={event}",
    "/roles/usage?name=hostile",
    "/versions?arn={policy}",
    "/compliance/reviews/confirm?id=2&do=keep",
    "/suggestions?kind=user",
    "/organization?account={account}&policy={scp}&hostile",
    "/organization?q={text}&from={text}&account={account}&policy={text}",
    "/storage?after={text}",
    "/storage/policy?name=hostile",
    "/storage/policy?name={text}",
    "/live",
    "/attention",
)


@pytest.fixture(scope="module")
def cluster(tidegate):
    with dev_cluster(tidegate, nodes=1, cls=ConsoleCluster, start=False) as cluster:
        cluster.set_storage_url("https://s3.example.com")
        cluster.start(log="warn,tidegate_api=debug,tidegate_service=debug")
        yield cluster


@pytest.fixture(scope="module")
def hostile(cluster):
    return HostileAccount(cluster)


@pytest.fixture(scope="module")
def values(cluster, hostile):
    iam = cluster.iam
    details = iam.get_account_authorization_details(
        Filter=["User", "Group", "Role", "LocalManagedPolicy"]
    )
    files = {
        "details": details,
        "file": iam.get_user_policy(UserName="hostile", PolicyName="own")["PolicyDocument"],
        "empty": {"Statement": {"Effect": "Deny", "Action": "*", "Resource": "*"}},
    }
    for name, content in files.items():
        (cluster.folder / name).write_text(json.dumps(content, default=str))
    cluster.wait_for_record("SignOffAccessReview")
    return {name: cluster.folder / name for name in files} | {
        "account": hostile.account,
        "event": cluster.wait_for_record("CreateRole", "FORGED")["eventID"],
        "name": NAME,
        "object": f"{BUCKET}/{TEXTS[2]}",
        "policy": hostile.policy,
        "scp": hostile.scp,
        "text": TEXTS[0],
        "user": hostile.user,
    }


def run(cluster, *args):
    result = cluster.tidegate(*args, code=None)
    assert_inert(result.stderr)
    return result


def commands(cluster, prefix: tuple = ()):
    """Yields the commands below `prefix`, other than those in `OTHERS`."""
    name = " ".join(prefix)
    if any(name in names.split(", ") for names in OTHERS.values()):
        return
    is_leaf = name in READS or " ".join(prefix[:-1]) in ECHOES
    text = "" if is_leaf and name not in ECHOES else cluster.tidegate(*prefix, "-h").stdout
    children = set(re.findall(r"(?m)^  ([a-z][a-z-]+)  ", text)) - {"help"}
    if not children:
        yield name
    for child in children:
        yield from commands(cluster, (*prefix, child))


def test_every_command_is_listed(cluster):
    echoes = {f"{noun} {verb}" for noun, verbs in ECHOES.items() for verb in verbs.split()}
    assert set(commands(cluster)) == set(READS) | echoes


@pytest.mark.parametrize("command", READS)
def test_stored_text_is_escaped(cluster, values, command):
    args = command.split() + [word.format(**values) for word in READS[command].split()]
    result = run(cluster, *args)
    assert result.stdout, result.stderr
    assert_inert(result.stdout)
    output = run(cluster, "-o", "json", *args).stdout
    assert_inert(output)
    json.loads(output)


@pytest.mark.parametrize("noun", ECHOES)
def test_quoted_text_is_escaped(cluster, hostile, noun):
    for verb in ECHOES[noun].split():
        command = [*noun.split(), verb]
        usage = re.search("Usage: (.*)", cluster.tidegate(*command, "-h").stdout)[1]
        words = re.findall(r"--[a-z-]+|<\w+>", usage)
        # This text has no line break, which a local error keeps in the user's own arguments.
        args = [word if word.startswith("--") else TEXTS[3] for word in words]
        assert_inert(run(cluster, *command, *args).stdout)


def test_message_from_a_node_is_one_line(cluster):
    assert "\\r\\nFORGED" in run(cluster, "instance", "deregister", TEXTS[0]).stderr


def test_change_set_outputs_and_errors(cluster):
    path = cluster.folder / "changes.json"
    document = {"Statement": {"Effect": "Deny", "Action": "*", "Resource": "*"}}
    parameters = {"PolicyName": "in-a-set", "PolicyDocument": document}
    steps = [{"operation": "CreatePolicy", "parameters": parameters}]
    for text in TEXTS:
        parameters["Description"] = text
        for name in ("CreatePolicy", text):
            steps[0]["operation"] = name
            path.write_text(json.dumps({"steps": steps}))
            result = run(cluster, "changes", "apply", path, "--dry-run")
            assert result.stdout or result.stderr
            assert_inert(result.stdout)


def test_json_and_yaml_are_lossless(cluster, hostile):
    stored = cluster.iam.get_policy(PolicyArn=hostile.policy)["Policy"]["Description"]
    assert "\u202e" in stored
    for name, parse in (("json", json.loads), ("yaml", yaml.safe_load)):
        output = run(cluster, "-o", name, "policy", "get", hostile.policy).stdout
        assert_printable(output)
        assert parse(output)["policy"]["description"].splitlines() == stored.splitlines()


def assert_safe_csv(text: str) -> None:
    assert_printable(text)
    for row in csv.reader(io.StringIO(text)):
        for part in re.split("[;\n]", "\n".join(row)):
            assert not part.startswith(("=", "+", "-", "@")), row


def test_reports(cluster, hostile):
    report = ("compliance", "report", "--standard", "pci-dss", "--format")
    page, table, events = (run(cluster, *report, name).stdout for name in ("html", "csv", "ocsf"))
    assert_printable(page + events)
    assert "injected" in page and "<injected" not in page
    assert "\u202e" in json.dumps(json.loads(events), ensure_ascii=False)
    assert_safe_csv(table)


def test_escalation_graph_and_baseline(cluster, values):
    search = ("policy", "escalation", "--account", values["details"], "--action", "s3:GetObject")
    graph = run(cluster, *search, "--format", "mermaid").stdout
    assert "injected" in graph
    label = r'"([A-Za-z0-9 /.,-]|#\d+;|<br>)+"'
    node, edge = rf"[\[(]+{label}[\])]+", rf" -\.?->(\|{label}\|)? n\d+"
    for line in graph.splitlines()[1:]:
        assert re.fullmatch(rf"  n\d+({node}|{edge})", line), line
    baseline = cluster.folder / "baseline.json"
    run(cluster, *search, "--baseline", baseline, "--update-baseline", "--accept-unknown")
    assert_inert(baseline.read_text())
    assert "baseline: nothing new" in run(cluster, *search, "--baseline", baseline).stdout


def test_credential_report(cluster, hostile):
    wait_until(lambda: cluster.iam.generate_credential_report()["State"] == "COMPLETE", "a report")
    assert_safe_csv(cluster.iam.get_credential_report()["Content"].decode())


def test_signed_export_is_escaped_and_verifies(cluster, values):
    result = run(cluster, "compliance", "review", "export", "1").stdout
    assert_inert(result)
    digest = cluster.tidegate_json("compliance", "review", "show", "1")["result_digest"]
    assert hashlib.sha256(result.encode()).hexdigest() == digest
    (cluster.folder / "result").write_text(result)
    verified = run(cluster, "compliance", "review", "verify", cluster.folder / "result")
    assert verified.stdout.startswith("valid"), verified


def test_console(cluster, values):
    browser = Browser(cluster).signed_in("reader")
    quoted = {name: urllib.parse.quote(str(value), safe="") for name, value in values.items()}
    queue, visits, suggested = ["/", *(page.format(**quoted) for page in PAGES)], {}, set()
    for address in queue:
        path = urllib.parse.urlsplit(address).path
        seen = visits.setdefault(path, set())
        is_hostile = any(word in address for word in ("hostile", "pwned", "FORGED"))
        if address in seen or len(seen) >= (12 if is_hostile else 3):
            continue
        seen.add(address)
        page = browser.send(address)
        assert page.status < 500, (address, page)
        if "csv" in page.headers.get("content-type", ""):
            assert_safe_csv(page.text)
        if "html" not in page.headers.get("content-type", ""):
            assert_printable(page.text)
            continue
        assert "<injected" not in page.text, address
        assert_printable(re.sub("<[^>]*>", "", page.text))
        for markup in re.findall(r'(?s)<div class="cmd".*?<code>(.*?)</code>', page.text):
            suggested.add(html.unescape(re.sub("<[^>]*>", "", markup)))
        links = map(html.unescape, re.findall(r'<a [^>]*href="(/[^"#]*)', page.text))
        queue += [link for link in links if not link.startswith("/signout")]
    for address in ("/audit/export?format=csv", "/audit/export?format=json"):
        assert_printable(browser.send(address).text)
    assert any("pwned" in command for command in suggested)
    for command in suggested:
        shell_arguments(command)
    routes = (REPOSITORY / "crates/server/console/src/routes.rs").read_text()
    assert not set(re.findall(r'(?m)^    \("(/[^"]*)", "', routes)) - set(visits)


def test_saml_sign_in(cluster, hostile):
    provider, path = hostile.arn("saml-provider/hostile"), f"/saml/{ACCOUNT}/hostile"
    cluster.tidegate(
        "sign-in", "put-provider", "hostile", provider, "--allow-unsolicited", "--wait"
    )
    browser, url = Browser(cluster), cluster.console_url() + path
    pages = []
    for role in (f"{hostile.arn('role/' + TEXTS[3])},{provider}", hostile.saml_role):
        response = hostile.saml_response(role, url)
        pages.append(browser.send(path, {"SAMLResponse": response}))
    form = pages[-1].hidden | {"role": hostile.arn("role/federated")}
    pages.append(browser.send(f"/signin{path}", form))
    assert browser.is_signed_in(), pages
    for page in (*pages, browser.send("/")):
        assert page.status < 500 and "<injected" not in page.text, page
        assert_printable(re.sub("<[^>]*>", "", page.text))
    for event in ("AssumeRoleWithSAML", "ConsoleLogin"):
        record = cluster.wait_for_record(event, "saml-provider/hostile")
        assert_inert(run(cluster, "audit", "show", record["eventID"]).stdout)
        assert_inert(run(cluster, "audit", "search", "--event", event).stdout)


def test_quarantine_suggests_safe_commands_that_work(cluster, hostile):
    add = ("quarantine", "add", hostile.arn("user/thief"), "--reason", "stolen")
    output = run(cluster, "-o", "json", *add).stdout
    suggested = [r["command"] for r in json.loads(output.split("\n")[0])["accepted"]["remaining"]]
    arguments = [shell_arguments(command) for command in suggested]
    for provider in hostile.providers:
        assert any(words[-1:] == [provider] for words in arguments), (provider, suggested)
    assert ["iam", "delete-login-profile", f"--user-name={NAME}"] in arguments
    (disable,) = (c for c in suggested if c.startswith("tidegate key set") and NAME in c)
    cluster.tidegate(*shlex.split(disable)[1:])
    assert_inert(run(cluster, *add).stdout)


def test_log_is_escaped(cluster, hostile):
    assert_inert(cluster.log.read_bytes().decode())


@pytest.mark.parametrize("padding", ["between tokens", "in a string"])
def test_padding_hides_no_statement_from_a_review(cluster, padding):
    account = Account(*Connection(cluster).create_account(padding.replace(" ", "-")))
    spaces, trust = " " * 8200, json.loads(account.trust_policy("root"))
    trust["Statement"].append(trust["Statement"][0] | {"Sid": "Hidden", "Principal": {"AWS": "*"}})
    if padding == "in a string":
        trust["Statement"][0]["Condition"] = {"StringNotEquals": {"sts:ExternalId": f'"{spaces}'}}
    document = json.dumps(trust).replace("[{", f"[{spaces}{{")
    account.root.call_ok("iam CreateRole", RoleName="padded", AssumeRolePolicyDocument=document)
    account.start()
    shown = account.items()["padded"]["access"]["trust_policy"]
    if padding == "in a string":
        assert shown.startswith("[truncated") and '"Hidden"' in shown
    else:
        assert json.loads(shown) == trust
    assert account.decide(account.root, "padded").ok and account.sign_off(account.root).ok
    result = account.call(account.root, "ExportAccessReview").body["data"]
    assert json.loads(result.split("\n")[1])["access"]["trustPolicy"] == shown


def test_audit_record_marks_text_that_it_cuts(cluster):
    cluster.client("iam", user_agent="x" * 2000).create_group(GroupName="padded-agent")
    record = cluster.wait_for_record("CreateGroup", "padded-agent")
    assert record["userAgent"].endswith("x[truncated]")
