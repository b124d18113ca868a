"""Alarms about sinks and administrators' credentials, and searches that admit what they miss."""

import collections
import gzip
import html
import http.server
import json
import re
import threading

import pytest

from support.audit import FAST_DELIVERY, sink_settings
from support.aws import READ_POLICY_JSON, TRUST, current_step, one_time_code
from support.callers import Connection, Key
from support.cluster import ACCOUNT, NODES, dev_cluster
from support.login_client import LoginClient
from support.passkey import add_passkey
from support.pki import Pki
from support.sign_in import NEW_PASSWORD, PASSWORD, Browser, ConsoleCluster, policy, totp
from support.wait import wait_until

ADMINISTRATOR = "arn:aws:iam::aws:policy/AdministratorAccess"
CREDENTIALS = "AdministratorCredentialsChanged"
EVERYTHING = policy({"Action": "*", "Resource": "*"})


class Receiver(http.server.BaseHTTPRequestHandler):
    """A webhook and a bucket. The first segment of the path names the destination."""

    def do_POST(self):
        name, body = self.path.split("/")[1], self.rfile.read(int(self.headers["Content-Length"]))
        is_failing = name in self.server.failing
        if not is_failing:
            content = json.loads(gzip.decompress(body) if self.command == "PUT" else body)
            self.server.received[name] += content.get("Records", [])
        self.send_response(503 if is_failing else 200)
        self.end_headers()

    do_PUT = do_POST

    def log_message(self, *_):
        pass


class Destinations(http.server.ThreadingHTTPServer):
    def __init__(self):
        super().__init__(("127.0.0.1", 0), Receiver)
        self.received, self.failing = collections.defaultdict(list), set()

    def url(self, name: str) -> str:
        return f"http://127.0.0.1:{self.server_port}/{name}"

    def has(self, name: str, *texts: str) -> bool:
        """Returns true if the destination has received one record with all `texts`."""
        return any(all(t in json.dumps(r) for t in texts) for r in list(self.received[name]))

    def wait_for(self, name: str, *texts: str) -> None:
        wait_until(lambda: self.has(name, *texts), f"{name} receives {texts}")


@pytest.fixture(scope="module")
def hooks():
    with Destinations() as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield server
        server.shutdown()


@pytest.fixture(scope="module")
def cluster(tidegate, hooks):
    """A cluster whose sink `pager` receives the operator account's alarms."""
    settings = FAST_DELIVERY + 'account_hosts = ["127.0.0.1"]\nprivate_hosts = true\n'
    settings += sink_settings("siem", "webhook", hooks.url("siem"), node=2, alarms_only=True)
    with dev_cluster(tidegate, cls=ConsoleCluster, settings=settings) as cluster:
        run(cluster, "sink", "create", "pager", "webhook", hooks.url("pager"), "--alarms-only")
        yield cluster


def run(cluster, *args, profile=None):
    env = {"TIDEGATE_PROFILE": str(profile)} if profile else None
    return cluster.tidegate("--at", "n1", *args, env=env)


def administrator(cluster, name: str, creator=None):
    """Creates an administrator with an access key. Returns its profile and the key's ID."""
    cluster.iam.create_user(UserName=name)
    cluster.iam.attach_user_policy(UserName=name, PolicyArn=ADMINISTRATOR)
    profile = cluster.folder / f"{name}.toml"
    run(cluster, "key", "create", name, "--save-profile", profile, profile=creator)
    keys = cluster.iam.list_access_keys(UserName=name)["AccessKeyMetadata"]
    return profile, keys[0]["AccessKeyId"]


def quarantine(cluster, target: str) -> tuple[str, str]:
    """Returns the new quarantine's ID and the command's output."""
    output = run(cluster, "quarantine", "add", target, "--reason", "stolen").stdout
    return output.split()[1], output


def credential_alarms(cluster, hooks, marker: str, owner: str) -> list[str]:
    """Returns the operations that raised an alarm about `owner`, once all have been delivered."""
    # The records of one node arrive in order.
    cluster.iam.create_user(UserName=marker)
    cluster.iam.attach_user_policy(UserName=marker, PolicyArn=ADMINISTRATOR)
    hooks.wait_for("pager", "AttachUserPolicy", f"user/{marker}")
    alarms = [record["additionalEventData"] for record in hooks.received["pager"]]
    messages = [alarm["message"] for alarm in alarms if alarm["rule"] == CREDENTIALS]
    return [message.split()[2] for message in messages if message.endswith(owner)]


def change_credentials(cluster, pki: Pki, name: str) -> list[str]:
    """Changes each kind of credential in each way. Returns the names of the operations."""
    operations = []

    def call(method: str, client=cluster.iam, **parameters) -> dict:
        operations.append(client.meta.method_to_api_mapping[method])
        named = {"UserName": name.upper()} if client is cluster.iam else {}
        return getattr(client, method)(**named, **parameters)

    key = call("create_access_key")["AccessKey"]
    own = cluster.client_for("iam", key, path="/read-your-writes")
    second = call("create_access_key", own)["AccessKey"]["AccessKeyId"]
    call("update_access_key", AccessKeyId=second, Status="Inactive")
    call("update_access_key", own, AccessKeyId=second, Status="Active")
    call("create_login_profile", Password=PASSWORD)
    call("update_login_profile", Password=NEW_PASSWORD)
    call("change_password", own, OldPassword=NEW_PASSWORD, NewPassword=PASSWORD + "!")
    device = cluster.iam.create_virtual_mfa_device(VirtualMFADeviceName=name)["VirtualMFADevice"]
    step, serial = current_step(), device["SerialNumber"]
    first, last = (one_time_code(device["Base32StringSeed"], n) for n in (step - 1, step))
    call(
        "enable_mfa_device",
        SerialNumber=serial,
        AuthenticationCode1=first,
        AuthenticationCode2=last,
    )
    call("deactivate_mfa_device", SerialNumber=serial)
    call("upload_ssh_public_key", SSHPublicKeyBody=pki.ssh)
    uploaded = call("upload_signing_certificate", own, CertificateBody=pki.own_pem)
    call("delete_signing_certificate", CertificateId=uploaded["Certificate"]["CertificateId"])
    created = call("create_service_specific_credential", ServiceName="codecommit.amazonaws.com")
    credential = created["ServiceSpecificCredential"]["ServiceSpecificCredentialId"]
    call("reset_service_specific_credential", own, ServiceSpecificCredentialId=credential)
    call("delete_access_key", AccessKeyId=second)
    return operations


def test_every_credential_change_of_an_administrator_raises_an_alarm(cluster, hooks):
    pki, iam = Pki(), cluster.iam
    iam.create_group(GroupName="admins")
    iam.put_group_policy(GroupName="admins", PolicyName="all", PolicyDocument=EVERYTHING)
    iam.create_user(UserName="Ada", Path="/staff/")
    iam.add_user_to_group(GroupName="admins", UserName="ada")
    iam.create_user(UserName="clerk")
    actions = ["iam:*AccessKey", "iam:ChangePassword", "iam:Upload*", "iam:Reset*"]
    cluster.allow("clerk", {"Action": actions, "Resource": "arn:aws:iam::*:user/${aws:username}"})
    change_credentials(cluster, pki, "clerk")
    operations = change_credentials(cluster, pki, "ada")
    assert credential_alarms(cluster, hooks, "first", "user/staff/Ada") == operations
    assert not hooks.has("pager", "user/clerk")


@pytest.mark.parametrize("action", ["AddUserToGroup", "CreateAccessKey", "PassRole"])
def test_a_step_of_an_escalation_path_raises_alarms(cluster, hooks, action):
    name = f"may-{action}"
    cluster.iam.create_user(UserName=name)
    cluster.allow(name, {"Action": f"iam:{action}", "Resource": "*"})
    cluster.iam.create_access_key(UserName=name)
    hooks.wait_for("pager", '"AdministratorChanged"', "PutUserPolicy", f"user/{name}")
    hooks.wait_for("pager", CREDENTIALS, f"user/{name}")


def test_removing_a_privileged_role_from_an_instance_profile_raises_an_alarm(cluster, hooks):
    iam, names = cluster.iam, {"InstanceProfileName": "fleet", "RoleName": "fleet"}
    trust = policy({"Action": "sts:AssumeRole", "Principal": {"Service": "ec2.amazonaws.com"}})
    iam.create_role(RoleName="fleet", AssumeRolePolicyDocument=trust)
    iam.attach_role_policy(RoleName="fleet", PolicyArn=ADMINISTRATOR)
    iam.create_instance_profile(InstanceProfileName="fleet")
    iam.add_role_to_instance_profile(**names)
    iam.remove_role_from_instance_profile(**names)
    assert credential_alarms(cluster, hooks, "after-fleet", "role/fleet") == [
        "AddRoleToInstanceProfile",
        "RemoveRoleFromInstanceProfile",
    ]


def test_root_and_indirect_administrators_raise_alarms(cluster, hooks):
    iam, provider = cluster.iam, f"arn:aws:iam::{ACCOUNT}:oidc-provider/id.example"
    principals = [{"AWS": ACCOUNT}, {"Service": "ec2.amazonaws.com"}]
    trust = policy(
        *({"Action": "sts:AssumeRole", "Principal": principal} for principal in principals),
        {"Action": "sts:AssumeRoleWithWebIdentity", "Principal": {"Federated": provider}},
    )
    role = iam.create_role(RoleName="ops", AssumeRolePolicyDocument=trust)["Role"]["Arn"]
    iam.attach_role_policy(RoleName="ops", PolicyArn=ADMINISTRATOR)
    for name, resource in (("deputy", role), ("intern", role + "-readers")):
        iam.create_user(UserName=name)
        cluster.allow(name, {"Action": "sts:AssumeRole", "Resource": resource})
        run(cluster, "key", "create", name)
    iam.create_open_id_connect_provider(Url="https://id.example", ThumbprintList=["a" * 40])
    run(cluster, "instance", "register", "--role-name", "ops")
    iam.create_access_key()
    (cluster.folder / "password").write_text(PASSWORD + "\n")
    run(cluster, "sign-in", "root-password", cluster.folder / "password")
    assert credential_alarms(cluster, hooks, "second", "role/ops") == [
        "CreateOpenIDConnectProvider",
        "RegisterInstance",
    ]
    assert hooks.has("pager", CREDENTIALS, "user/deputy") and not hooks.has("pager", "user/intern")
    for operation in ("CreateAccessKey", "SetRootPassword"):
        assert hooks.has("pager", f"{operation} on the credentials of arn:aws:iam::{ACCOUNT}:root")


def test_indirect_routes_to_an_administrator_role_raise_alarms(cluster, hooks):
    def trust(principal: str) -> str:
        return policy({"Action": "sts:AssumeRole", "Principal": {"AWS": principal}})

    iam = cluster.iam
    hop = iam.create_role(RoleName="hop", AssumeRolePolicyDocument=trust(ACCOUNT))["Role"]["Arn"]
    iam.create_role(RoleName="top", AssumeRolePolicyDocument=trust(hop))
    iam.attach_role_policy(RoleName="top", PolicyArn=ADMINISTRATOR)
    with_mfa = {"Bool": {"aws:MultiFactorAuthPresent": "true"}}
    assume = {"Action": "sts:AssumeRole", "Resource": hop, "Condition": with_mfa}
    iam.create_user(UserName="mole")
    cluster.allow("mole", assume)
    iam.create_access_key(UserName="mole")
    iam.create_group(GroupName="moles")
    iam.put_group_policy(GroupName="moles", PolicyName="p", PolicyDocument=policy(assume))
    managed = iam.create_policy(PolicyName="harmless", PolicyDocument=READ_POLICY_JSON)["Policy"]
    iam.create_policy_version(
        PolicyArn=managed["Arn"], PolicyDocument=policy(assume), SetAsDefault=True
    )
    iam.update_assume_role_policy(RoleName="hop", PolicyDocument=trust("*"))
    assert credential_alarms(cluster, hooks, "fourth", "user/mole") == ["CreateAccessKey"]
    for operation, target in (
        ("PutUserPolicy", "user/mole"),
        ("PutGroupPolicy", "group/moles"),
        ("CreatePolicyVersion", "policy/harmless"),
        ("UpdateAssumeRolePolicy", "role/hop"),
    ):
        assert hooks.has("pager", '"AdministratorChanged"', operation, target), operation


def test_credential_changes_in_the_browser_raise_alarms(cluster, hooks):
    cluster.create_user("mia", "*")
    cluster.iam.update_login_profile(UserName="mia", PasswordResetRequired=True)
    browser = Browser(cluster)
    new = {"new": NEW_PASSWORD, "again": NEW_PASSWORD}
    assert browser.send("/signin/password", browser.sign_in("mia").hidden | new).status == 303
    page = browser.send("/me/app")
    browser.send("/me/app", page.hidden | {"code": totp(page.codes[0], cluster.now())})
    add_passkey(browser)
    browser.send("/me/recovery-codes", {})
    assert credential_alarms(cluster, hooks, "third", "user/mia") == [
        "CreateLoginProfile",
        "UpdateLoginProfile",
        "ConsoleLogin",
        "EnableMFADevice",
        "EnableMFADevice",
        "RecoveryCodesUpdated",
    ]


def test_quarantine_lists_and_suspends_the_sinks_of_a_stolen_key(cluster, hooks):
    eve, stolen = administrator(cluster, "eve")
    puppet, puppet_key = administrator(cluster, "puppet", creator=eve)
    run(cluster, "sink", "create", "direct", "webhook", hooks.url("direct"), profile=eve)
    run(cluster, "sink", "create", "indirect", "webhook", hooks.url("indirect"), profile=puppet)
    cluster.iam.delete_access_key(UserName="puppet", AccessKeyId=puppet_key)
    hooks.wait_for("pager", "SinkChanged", "user/eve called CreateSink on sink direct", "127.0.0.1")

    quarantine_id, report = quarantine(cluster, stolen)
    assert re.findall(r"tidegate sink delete (\w+)", report) == ["direct", "indirect"]
    cluster.iam.create_group(GroupName="confidential")
    cluster.iam.detach_user_policy(UserName="puppet", PolicyArn=ADMINISTRATOR)
    for name in ("direct", "indirect"):
        hooks.wait_for(name, "SinkChanged", f"sink {name} is suspended")
        # A quarantine cannot silence a sink, but it learns nothing beyond the rule.
        hooks.wait_for(name, '"AdministratorChanged"', "details withheld")
        assert not hooks.has(name, "confidential") and not hooks.has(name, "DetachUserPolicy")
    wait_until(lambda: run(cluster, "sink", "list").stdout.count("suspended") == 2, "the status")

    run(cluster, "sink", "delete", "direct")
    run(cluster, "quarantine", "lift", quarantine_id)
    hooks.wait_for("indirect", "CreateGroup", "confidential")
    hooks.wait_for("indirect", "called DetachUserPolicy")
    hooks.wait_for("direct", "this sink receives no newer records")
    run(cluster, "sink", "delete", "indirect")
    hooks.wait_for("indirect", "this sink receives no newer records")
    assert not hooks.has("direct", "confidential")


def test_quarantine_finds_sinks_behind_sessions_passwords_and_deleted_keys(cluster, hooks):
    connection = Connection(cluster)
    connection.sync()

    def new_key(creator, user: str):
        key = creator.call_ok("iam CreateAccessKey", UserName=user)["AccessKey"]
        return connection.caller(Key.of(key))

    def create_sink(caller, name: str) -> None:
        caller.call_ok("AuditService/CreateSink", sink_name=name, kind="webhook", address=url(name))

    url, root = hooks.url, connection.operator
    for name in ("thief", "first-hop", "second-hop", "clerk2"):
        root.call_ok("iam CreateUser", UserName=name)
        root.call_ok("iam AttachUserPolicy", UserName=name, PolicyArn=ADMINISTRATOR)
    thief = new_key(root, "thief")
    role = thief.call_ok("iam CreateRole", RoleName="mask", AssumeRolePolicyDocument=TRUST)["Role"]
    thief.call_ok("iam AttachRolePolicy", RoleName="mask", PolicyArn=ADMINISTRATOR)
    session = thief.call_ok("sts AssumeRole", RoleArn=role["Arn"], RoleSessionName="mask")
    create_sink(connection.caller(Key.of(session["Credentials"])), "by-role")
    thief.call_ok("iam CreateLoginProfile", UserName="clerk2", Password=PASSWORD)
    connection.sync()
    token = LoginClient(Browser(cluster).signed_in("clerk2")).login().tokens["accessToken"]
    key = Key(token["accessKeyId"], token["secretAccessKey"], token["sessionToken"])
    create_sink(connection.caller(key), "by-password")
    first = new_key(thief, "first-hop")
    second = new_key(first, "second-hop")
    thief.call_ok("iam DeleteAccessKey", UserName="first-hop", AccessKeyId=first.key.id)
    create_sink(second, "laundered")

    responder = Browser(cluster).signed_in(cluster.create_user("responder", "*"))
    arn = f"arn:aws:iam::{ACCOUNT}:user/thief"
    form = {"Action": "Quarantine", "arn": arn, "reason": "stolen", "duration": "1h"}
    receipt = responder.send("/user?name=thief", form).text
    assert re.findall(r"audit sink (\S+) .*?\), (suspended|not traced)", receipt) == [
        ("by-password", "suspended"),
        ("by-role", "suspended"),
        ("laundered", "not traced"),
    ]
    for name in ("by-password", "by-role"):
        hooks.wait_for(name, f"sink {name} is suspended")

    def is_imported() -> bool:
        listed = root.call_ok("QuarantineService/ListQuarantines")["quarantines"]
        return any(q["target_arn"] == arn and q.get("imported") for q in listed)

    wait_until(is_imported, "the import")
    cluster.advance_clock(3_700)
    thief.call_ok("sts GetCallerIdentity")
    credential_alarms(cluster, hooks, "after-expiry", "nobody")
    alarm = next(r for r in hooks.received["pager"] if "after-expiry" in json.dumps(r))
    hooks.wait_for("by-role", alarm["additionalEventData"]["cause"])
    assert not hooks.has("by-role", "after-expiry")
    for name in ("by-password", "by-role", "laundered"):
        run(cluster, "sink", "delete", name)


def test_bucket_receives_its_deletion_at_once(cluster, hooks):
    (secret := cluster.folder / "secret").write_text("secret")
    key = ("--access-key-id", "a", "--secret-file", secret)
    run(cluster, "sink", "create", "bucket", "s3", hooks.url("bucket"), *key)
    run(cluster, "sink", "delete", "bucket")
    hooks.wait_for("bucket", "SinkChanged", ":root called DeleteSink on sink bucket")
    hooks.wait_for("pager", "SinkChanged", ":root called DeleteSink on sink bucket")


def test_alarms_are_found_by_the_key_and_resources_of_their_cause(cluster):
    profile, key = administrator(cluster, "mallory")
    cluster.iam.create_user(UserName="promoted")
    run(cluster, "user", "attach", "promoted", ADMINISTRATOR, profile=profile)
    cluster.wait_for_record("AdministratorChanged", "user/promoted")

    def search(*args: str) -> list[dict]:
        return cluster.tidegate_json("audit", "search", *args)["Records"]

    for args in (["--key", key], ["--resource", "promoted"], ["--principal", "mallory"]):
        for event in ("Alarm", "AdministratorChanged"):
            [alarm] = search("--event", event, *args)
            assert "mallory called AttachUserPolicy" in alarm["additionalEventData"]["message"]
        assert "Alarm" not in [record["eventName"] for record in search(*args)]


def test_doctor_raises_one_alarm_and_the_account_sees_its_share(cluster):
    account, keys = cluster.create_account("patient")
    profile, text = cluster.data / "patient.toml", cluster.profile_path.read_text()
    for operator, own in zip(cluster.keys, keys):
        text = text.replace(operator, own)
    profile.touch(0o600)
    profile.write_text(text)
    cluster.tidegate("--profile", profile, "doctor", code=None)

    def search(event: str) -> list[dict]:
        args = ("audit", "search", "--account", account, "--event", event)
        return cluster.tidegate_json(*args)["Records"]

    # Each node's second record is written after any alarm that its first one raised.
    wait_until(lambda: len(search("GetReplicationStatus")) >= 2 * len(NODES), "all records")
    assert len(wait_until(lambda: search("RootUsed"), "the alarm")) == 1

    def shows_usage() -> bool:
        shown = run(cluster, "account", "get", account, profile=profile).stdout
        return bool(re.search(r"audit share +[1-9][\d.]* K?i?B of [\d.]+ GiB used", shown))

    wait_until(shows_usage, "the use of the share")


def test_searches_do_not_present_unknown_as_none(cluster):
    def search(*args: str):
        return run(cluster, "audit", "search", "--principal", "nobody", *args)

    wait_until(lambda: search().stdout.startswith("no matching events since"), "no gaps")
    for args, reason in (
        (["--decisions"], "decisions are not recorded"),
        (["--since", "30d"], "the audit log starts there"),
    ):
        result = search(*args)
        assert result.stdout.startswith("unknown") and reason in result.stderr
        assert reason in search(*args, "-o", "json").stderr
    category = [{"AttributeKey": "Category", "AttributeValue": "Data"}]
    response = cluster.client("cloudtrail").lookup_events(LookupAttributes=category)
    assert "not recorded" in response["ResponseMetadata"]["HTTPHeaders"]["x-tidegate-caveats"]

    browser = Browser(cluster).signed_in(cluster.create_user("auditor", "*"))
    page = browser.send("/audit?show=decisions").text
    assert "decisions are not recorded" in page and "No matching events" not in page
    cluster.create_user("reader", "s3:GetObject", "iam:GetUser")
    path = "/edit?kind=user&name=reader&inline=own"
    draft = {"PolicyDocument": policy({"Action": "iam:GetUser", "Resource": "*"})}
    editor = html.unescape(browser.send(path, draft).text)
    assert "Recent use is unknown. The audit log records s3:GetObject only if" in editor
    assert "The audit log starts on" in editor and "No use by" not in editor


# Keep this test last: it kills the cluster.
def test_unreachable_sink_receives_its_deletion_after_a_crash(cluster, hooks):
    hooks.failing.add("pager")
    for name in ("decoy", "replacement"):
        run(cluster, "sink", "delete", "pager")
        run(cluster, "sink", "create", "pager", "webhook", hooks.url(name), "--alarms-only")
    assert "deleted" not in run(cluster, "sink", "list").stdout
    cluster.process.kill()
    cluster.stop()
    # Like a node that takes over delivery, n1 has no cursors.
    files = list((cluster.data / "n1").rglob("trail.sqlite*"))
    assert files
    for file in files:
        file.unlink()
    hooks.failing.clear()
    for config in cluster.data.glob("n?.toml"):
        config.write_text(config.read_text().replace(hooks.url("siem"), hooks.url("elsewhere")))
    cluster.start()
    hooks.wait_for("siem", "SinkChanged", "sink siem was removed from the configuration of n2")
    hooks.wait_for("pager", "SinkChanged", ":root called DeleteSink on sink pager")

    search = ("audit", "search", "--principal", "nobody")
    wait_until(lambda: "may have been lost" in run(cluster, *search).stderr, "the warning")
