"""Backups, restores and the size limit of the audit log."""

import contextlib
import datetime
import gzip
import http.server
import json
import os
import pathlib
import shutil
import ssl
import subprocess
import threading
import time
import tomllib

import pytest
from botocore.exceptions import ClientError

from support.audit import FAST_DELIVERY, delivered_records, sink_settings
from support.gateway import Tenant
from support.production import ONE_VOTER, production_cluster
from support.sign_in import Browser, totp
from support.wait import wait_until

LAST_BACKUP = "tidegate_last_backup_timestamp_seconds"
SIZE = "tidegate_audit_log_bytes"
DROPPED = "tidegate_audit_dropped_total"
MIB = 1 << 20


def add_sink(cluster, folder) -> None:
    with cluster.config_path(1).open("a") as config:
        config.write(FAST_DELIVERY.replace("2000", "1000").replace("6000", "1000"))
        config.write(sink_settings("archive", "folder", folder))


def search(cluster, node: int, *filters) -> tuple[list[dict], str]:
    """Returns the matching records and the warnings."""
    result = cluster.tidegate("--at", f"n{node}", "audit", "search", *filters, "-o", "json")
    return json.loads(result.stdout)["Records"], result.stderr


def restrict_a_member(cluster) -> tuple[str, str]:
    """Creates a member whose SCP denies `iam:ListUsers`. Returns its ID and the policy's ARN."""
    client, scp = cluster.client("organizations"), "SERVICE_CONTROL_POLICY"
    client.create_organization()
    client.enable_policy_type(RootId=client.list_roots()["Roots"][0]["Id"], PolicyType=scp)
    created = client.create_account(AccountName="shop", Email="shop@example.com")
    member = created["CreateAccountStatus"]["AccountId"]
    deny = {"Effect": "Deny", "Action": "iam:ListUsers", "Resource": "*"}
    content = json.dumps({"Version": "2012-10-17", "Statement": [deny]})
    policy = client.create_policy(Name="deny", Description="", Type=scp, Content=content)
    summary = policy["Policy"]["PolicySummary"]
    client.attach_policy(PolicyId=summary["Id"], TargetId=member)
    return member, summary["Arn"]


def test_backup_and_restore(tidegate, tmp_path):
    backups, trail, drill = tmp_path / "backups", tmp_path / "trail", tmp_path / "drill"
    with (
        production_cluster(tidegate, ONE_VOTER, start=False) as old,
        production_cluster(tidegate, (*ONE_VOTER, "--replica", "eu-central-1"), start=False) as new,
    ):
        add_sink(old, trail)
        old.start()
        old.wait_healthy()
        old.tidegate("user", "create", "ada")
        member, scp_arn = restrict_a_member(old)
        iam = old.client("iam")
        iam.attach_user_policy(
            UserName="ada", PolicyArn="arn:aws:iam::aws:policy/AdministratorAccess"
        )
        ada = iam.create_access_key(UserName="ada")["AccessKey"]
        old.tidegate("compliance", "controls", "minimum", "--key-age-days-max", "777", "--yes")
        wait_until(
            lambda: old.tidegate("audit", "verify", trail, code=None).returncode == 0, "logs"
        )

        # A file size limit makes writes fail as on a full disk.
        limited = ["sh", "-c", 'trap "" XFSZ; ulimit -f 1; exec "$@"', "sh", tidegate]
        create = ["--profile", old.profile_path, "backup", "create", "--to", backups]
        failed = subprocess.run([*limited, *create], capture_output=True, text=True)
        assert "failed to write the backup" in failed.stderr, failed
        assert not list(backups.iterdir())
        node = json.loads(old.tidegate("cluster", "node", "-o", "json").stdout)
        assert not node.get("last_backup") and node["audit_log"]

        created = json.loads(old.tidegate("backup", "create", "--to", backups, "-o", "json").stdout)
        assert created["complete"]
        recorded = wait_until(lambda: old.metric(1, LAST_BACKUP), "the time of the backup")
        old.restart()
        wait_until(lambda: old.metric(1, LAST_BACKUP) == recorded, "the same time after a restart")
        old.stop()

        restore = ["restore", created["file"], "--config", new.config_path(1)]
        for key, error in [("cluster.key", "key is wrong"), ("sealing.key", "cannot be decrypted")]:
            assert error in new.tidegate(*restore, code=1).stderr
            assert not list((new.node_dir(1) / "data").iterdir())
            for path in new.dir.glob(f"*/{key}"):
                shutil.copy(old.safe / key, path)
        profile = new.profile_path.read_text()
        for field in ("access_key_id", "secret_access_key"):
            profile = profile.replace(new.profile[field], old.profile[field])
        new.profile_path.write_text(profile)
        add_sink(new, drill)
        assert "work again" in new.tidegate(*restore).stderr
        new.start()
        new.wait_healthy()

        session = new.client_for("sts", ada).assume_role(
            RoleArn=f"arn:aws:iam::{member}:role/OrganizationAccountAccessRole",
            RoleSessionName="ada",
        )["Credentials"]
        with pytest.raises(ClientError, match=scp_arn):
            new.client_for("iam", session).list_users()
        for shown in ("minimum", "show"):
            assert "777" in new.tidegate("compliance", "controls", shown).stdout
        report = new.tidegate("doctor").stdout
        assert "a single voter" in report and "paused since the restore" in report
        assert "paused since the restore" in new.tidegate("sink", "list").stdout
        wait_until(lambda: search(new, 2, "--event", "CreateUser")[0], "the old event on n2")
        for node in (1, 2):
            records, warnings = search(new, node, "--event", "CreateUser")
            assert [record["requestParameters"]["userName"] for record in records] == ["ada"]
            assert "restored from a backup" in warnings
        assert "restored" not in search(new, 1, "--since", "0s")[1]
        assert "valid: verified" in new.tidegate("--at", "n1", "audit", "verify", trail).stdout

        assert not drill.exists()
        new.tidegate("sink", "resume")
        expected = {"CreateUser", "ResumeSinks"}
        wait_until(lambda: expected <= {r["eventName"] for r in delivered_records(drill)}, "files")


def add_device(iam, user: str) -> tuple[str, str]:
    """Gives a user an MFA device, and returns its serial number and seed."""
    device = iam.create_virtual_mfa_device(VirtualMFADeviceName=user)["VirtualMFADevice"]
    serial, seed = device["SerialNumber"], device["Base32StringSeed"].decode()
    now = time.time()
    iam.enable_mfa_device(
        UserName=user,
        SerialNumber=serial,
        AuthenticationCode1=totp(seed, now - 30),
        AuthenticationCode2=totp(seed, now),
    )
    return serial, seed


def test_restore_blocks_what_was_revoked_since(tidegate, tmp_path):
    trail = tmp_path / "trail"
    with production_cluster(tidegate, ONE_VOTER, start=False) as cluster:
        # Digests keep their hourly default.
        with cluster.config_path(1).open("a") as config:
            config.write("\n[audit]\nfile_interval_ms = 1000\n")
            config.write(sink_settings("archive", "folder", trail))
        cluster.start()
        tenant = Tenant(cluster)
        deleted, quarantined, kept, late = (tenant.user() for _ in range(4))
        tenant.iam.create_login_profile(UserName=kept.name, Password="An old passw0rd")
        serial, seed = add_device(tenant.iam, late.name)
        wait_until(lambda: list(trail.rglob("*.json.gz")), "the first delivery")
        create = ["backup", "create", "--to", tmp_path, "-o", "json"]
        file = json.loads(cluster.tidegate(*create).stdout)["file"]

        tenant.iam.delete_access_key(UserName=deleted.name, AccessKeyId=deleted.key_id)
        with pytest.raises(ClientError, match="NoSuchEntity"):
            tenant.iam.delete_access_key(UserName=deleted.name, AccessKeyId=kept.key_id)
        tenant.iam.update_login_profile(UserName=kept.name, Password="A new passw0rd")
        tenant.iam.deactivate_mfa_device(UserName=late.name, SerialNumber=serial)
        cluster.tidegate("quarantine", "add", quarantined.arn, "--reason=leaked")
        first_key, new_profile = cluster.keys, cluster.dir / "admin/new.toml"
        cluster.tidegate("key", "create", "--save-profile", new_profile, "--wait")
        cluster.tidegate(
            "--profile", new_profile, "key", "delete", cluster.profile["access_key_id"]
        )
        verify = ["backup", "verify", file, "--safe", cluster.safe, "--audit-log", trail, "-o=json"]

        def find() -> dict:
            return json.loads(cluster.tidegate(*verify).stdout)["revoked_since"]

        wait_until(lambda: len(find()["blocks"]) == 5, "the signed records")
        cutoff = max(block["time"] for block in find()["blocks"])
        wait_until(lambda: time.strftime("%FT%TZ", time.gmtime()) > cutoff, "the next second")
        tenant.iam.delete_access_key(UserName=late.name, AccessKeyId=late.key_id)
        wait_until(lambda: len(find()["blocks"]) == 6, "the last signed record")
        cluster.stop()

        def identify(keys) -> str:
            return cluster.client("sts", keys=keys).get_caller_identity()["Arn"]

        shutil.rmtree(cluster.node_dir(1) / "data")
        log = "--audit-log", trail, "--audit-until", cutoff, "-o=json"
        restore = ["restore", file, "--config", cluster.config_path(1)]
        assert "no log files" in cluster.tidegate(*restore, "--audit-log", tmp_path, code=1).stderr
        result = json.loads(cluster.tidegate(*restore, *log).stdout)
        revoked = result["revoked_since"]
        assert [change["reason"] for change in revoked["ignored_changes"]] == [
            "it is after --audit-until"
        ]
        (new_key,) = result["keys"]
        profile = cluster.profile_path.read_text()
        for field, value in tomllib.loads(pathlib.Path(new_key["profile"]).read_text()).items():
            profile = profile.replace(cluster.profile[field], value)
        cluster.profile_path.write_text(profile)
        cluster.read_profile()
        cluster.start()
        for keys in (deleted.keys, quarantined.keys, first_key):
            with pytest.raises(ClientError, match="quarantine"):
                identify(keys)
        assert [identify(user.keys) for user in (kept, late)] == [kept.arn, late.arn]
        sign_in = kept.name, "An old passw0rd", "", tenant.id
        assert not Browser(cluster).can_sign_in(*sign_in)
        profile = profile.replace(cluster.keys[0], tenant.root.key_id)
        root = cluster.dir / "admin/tenant.toml"
        root.write_text(profile.replace(cluster.keys[1], tenant.root.secret))
        cluster.tidegate("--profile", root, "sign-in", "unlock", kept.name)
        assert Browser(cluster).can_sign_in(*sign_in)
        sts = cluster.client("sts", keys=late.keys)
        with pytest.raises(ClientError, match="AccessDenied"):
            sts.get_session_token(SerialNumber=serial, TokenCode=totp(seed, time.time() + 30))
        cluster.tidegate("--profile", root, "sign-in", "unlock", late.name)
        sts.get_session_token(SerialNumber=serial, TokenCode=totp(seed, time.time() + 30))
        (block,) = (b for b in revoked["blocks"] if b["access_key_id"] == deleted.key_id)
        cluster.tidegate("--profile", root, "quarantine", "lift", block["quarantine_id"])
        assert identify(deleted.keys) == deleted.arn
        cluster.stop()

        # A directory that was restored without the blocks does not pass for one with them.
        directory = ["restore", file, "--safe", cluster.safe, "--to"]
        cluster.tidegate(*directory, tmp_path / "plain")
        assert (
            "already exists"
            in cluster.tidegate(*directory, tmp_path / "plain", *log, code=1).stderr
        )
        (key,) = json.loads(cluster.tidegate(*directory, tmp_path / "new", *log).stdout)["keys"]
        assert key["created"]
        check_gaps(find, trail, deleted.key_id)


def check_gaps(find, trail, key_id: str) -> None:
    """Damages the file that has the deletion of a key, and the digests of its account."""

    def revokes(path) -> bool:
        records = json.loads(gzip.decompress(path.read_bytes()))["Records"]
        deletions = [r for r in records if r["eventName"] == "DeleteAccessKey"]
        return any(r["requestParameters"]["accessKeyId"] == key_id for r in deletions)

    (log,) = filter(revokes, trail.glob("AWSLogs/*/CloudTrail/**/*.json.gz"))
    log.write_bytes(gzip.compress(gzip.decompress(log.read_bytes()) + b" "))
    revoked = find()
    assert f"{log.relative_to(trail)} was changed" in revoked["gaps"]
    assert key_id not in [block["access_key_id"] for block in revoked["blocks"]]
    account = trail.joinpath(*log.relative_to(trail).parts[:2])
    for path in (log, min(account.glob("CloudTrail-Digest/**/*.json.gz"))):
        path.unlink()
        assert f"{path.relative_to(trail)} is missing" in find()["gaps"]
    shutil.rmtree(account)
    assert f"account {account.name} has no signed digest" in find()["gaps"]


class Webhook(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        self.server.received += self.rfile.read(int(self.headers["Content-Length"])).decode()
        self.send_response(200)
        self.end_headers()

    def log_message(self, *_):
        pass


@contextlib.contextmanager
def https_webhook(node_dir):
    """Yields a server that uses a node's certificate."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(node_dir / "node.pem", node_dir / "node.key")
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Webhook) as server:
        server.socket, server.received = context.wrap_socket(server.socket, server_side=True), ""
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield server
        finally:
            server.shutdown()


def test_restore_omits_old_events_and_pauses_a_tenants_sink(tidegate, tmp_path):
    with (
        production_cluster(tidegate, ONE_VOTER, start=False) as cluster,
        https_webhook(cluster.node_dir(1)) as webhook,
    ):
        args = ["--set", 'audit.account_hosts=["127.0.0.1"]', "--set", "audit.private_hosts=true"]
        args += ["--set", f"audit.ca={cluster.profile['ca']}"]
        cluster.start(args=args)
        tenant = ["--profile", tmp_path / "shop.toml"]
        shop = ["shop", "shop@example.com", "--save-profile", tenant[1], "--wait"]
        cluster.tidegate("account", "create", *shop)
        url = f"https://127.0.0.1:{webhook.server_port}/"
        cluster.tidegate(*tenant, "sink", "create", "hook", "webhook", url)
        cluster.tidegate(*tenant, "user", "create", "omitted")
        wait_until(lambda: "omitted" in webhook.received, "delivery before the backup")
        since = datetime.datetime.now(datetime.UTC).isoformat(timespec="milliseconds")
        cluster.tidegate(*tenant, "user", "create", "included")
        create = ["backup", "create", "--to", tmp_path, "--audit-since", since, "-o", "json"]
        file = json.loads(cluster.tidegate(*create).stdout)["file"]
        cluster.stop()

        shutil.rmtree(cluster.node_dir(1) / "data")
        # A node that has waited with an empty disk has a store, and the error says what to do.
        cluster.start(wait=False)
        cluster.wait_ready(path="/livez")
        cluster.stop()
        restore = ["restore", file, "--config", cluster.config_path(1)]
        assert "empty that directory" in cluster.tidegate(*restore, code=1).stderr
        shutil.rmtree(cluster.node_dir(1) / "data")
        cluster.tidegate(*restore)
        webhook.received = ""
        cluster.start(args=args)
        cluster.tidegate(*tenant, "user", "create", "drill")

        def find():
            return cluster.tidegate(*tenant, "audit", "search", "--event", "CreateUser", "-o=json")

        wait_until(lambda: "drill" in find().stdout, "the new event")
        found = find()
        assert "included" in found.stdout and "omitted" not in found.stdout
        assert "restored from a backup" in found.stderr
        assert "operator" in cluster.tidegate(*tenant, "sink", "resume", code=1).stderr
        cluster.restart(args=args)
        assert "paused since the restore" in cluster.tidegate(*tenant, "sink", "list").stdout
        assert not webhook.received

        cluster.tidegate("sink", "resume")
        wait_until(lambda: "drill" in webhook.received, "delivery after resuming")


def flood(cluster, node: int, condition, description: str) -> None:
    """Sends reads to a node until `condition` is true. Each record has 20 KB of random text."""
    iam = cluster.client("iam", node=f"n{node}")
    statement = {"Effect": "Allow", "Action": "iam:GetUser", "Resource": "*"}
    policy = json.dumps({"Version": "2012-10-17", "Statement": statement})

    def send():
        for _ in range(8):
            actions = [f"s3:{os.urandom(62).hex()}" for _ in range(150)]
            iam.simulate_custom_policy(PolicyInputList=[policy], ActionNames=actions, MaxItems=1)
        return condition()

    wait_until(send, description)


def test_flood_cannot_evict_evidence(tidegate):
    smallest = ["--set", f"audit.bytes_max={MIB}"]
    topology = (*ONE_VOTER, "--replica", "eu-central-1")
    with production_cluster(tidegate, topology, start=False) as cluster:

        def find(node: int, event: str) -> list[dict]:
            return search(cluster, node, "--event", event)[0]

        cluster.start(1, wait=False)
        cluster.start(2, args=smallest)
        cluster.wait_healthy()
        account, tenant = cluster.create_account("tenant")
        cluster.tidegate("user", "create", "intruder")
        wait_until(lambda: find(2, "CreateUser"), "the event on the replica")

        flood(cluster, 1, lambda: cluster.metric(1, SIZE) > MIB, "more than a window of records")
        cluster.tidegate("group", "create", "last")
        wait_until(lambda: find(2, "CreateGroup"), "the end of the flood on the replica")
        wait_until(lambda: cluster.metric(2, SIZE) < 0.75 * MIB, "eviction on the replica")
        records, warnings = search(cluster, 2, "--event", "CreateUser")
        assert not records and "keeps only the events since" in warnings

        cluster.restart(1, args=smallest)
        assert cluster.metric(1, "tidegate_audit_log_limit_bytes") == MIB
        with pytest.raises(ClientError, match="audit log of n1 is full"):
            cluster.client("iam", keys=tenant).create_user(UserName="unrecorded")
        assert find(1, "CreateUser")

        # The full voter fetches nothing, so the replica has the only copy of its own records.
        cluster.client("iam", node="n2", keys=tenant).list_groups()
        own = ("--account", account, "--event", "ListGroups")
        wait_until(lambda: search(cluster, 2, *own)[0], "the replica's own event")
        flood(cluster, 2, lambda: cluster.metric(2, DROPPED), "dropped records")
        assert search(cluster, 2, *own)[0]

        cluster.restart(1)
        wait_until(lambda: search(cluster, 1, *own)[0], "the replica's event on the voter")
        wait_until(lambda: cluster.metric(2, SIZE) < 0.75 * MIB, "room on the replica")

        cluster.restart(2, args=["--set", "audit.keep=full"])
        wait_until(lambda: "keeps only" not in search(cluster, 2)[1], "the evicted records")
        assert find(2, "CreateUser")


def test_full_log_does_not_block_revoking_a_node(tidegate):
    topology = (*ONE_VOTER, "--replica", "eu-central-1")
    with production_cluster(tidegate, topology) as cluster:
        flood(cluster, 1, lambda: cluster.metric(1, SIZE) > MIB, "a large log")
        cluster.restart(1, args=["--set", f"audit.bytes_max={MIB}"])
        wait_until(lambda: cluster.metric(1, "tidegate_audit_failing"), "a full log")
        cluster.tidegate("--at", "n1", "cluster", "revoke-node", 2, "--yes")
        wait_until(lambda: search(cluster, 1, "--event", "SetIssuing")[0], "the record")
