"""`tidegate gateway import`: keys keep working, and nobody can do more than at the store."""

import dataclasses
import datetime
import io
import json
import pathlib
import subprocess
import zipfile

import pytest

from support.gateway import (
    Gateway,
    Identity,
    Store,
    Tenant,
    running,
    running_gateway,
    running_store,
    unique,
)
from support.store_import import CORS, is_allowed, object_requests, other_requests
from support.tools import require

KEYS = ("a", "secret/a")
WEBHOOK = "arn:minio:sqs::test:webhook"


def statement(effect: str, actions: str, *resources: str, **more) -> dict:
    arns = [f"arn:aws:s3:::{resource}" for resource in resources]
    return {"Effect": effect, "Action": actions.split(), "Resource": arns} | more


def document(*statements: dict) -> dict:
    return {"Version": "2012-10-17", "Statement": list(statements)}


@dataclasses.dataclass
class Move:
    """A store of its own, because an import takes all buckets, and the account to move it to."""

    gateway: Gateway
    tenant: Tenant
    export: pathlib.Path = None
    buckets: list = None

    def __post_init__(self):
        self.store, self.keys = self.gateway.store, {}

    def tool(self, *command: str, stdin: str | None = None) -> str:
        admin, folder = self.store.admin, self.store.folder
        host = f"http://{admin.key_id}:{admin.secret}@{self.store.address}"
        env = self.store.environment(admin, MC_HOST_m=host, GARAGE_CONFIG_FILE="garage.toml")
        options = {"cwd": folder, "env": env, "input": stdin, "text": True}
        result = subprocess.run(command, capture_output=True, **options)
        assert result.returncode == 0, result
        return result.stdout

    def operator(self, *args, code=0, key: Identity | None = None) -> list[str]:
        command = ("--at", "n1", "gateway", *args, "--upstream", self.store.url)
        env = dict(self.gateway.variables)
        if key:
            env["TIDEGATE_UPSTREAM_ACCESS_KEY_ID"] = key.key_id
            env["TIDEGATE_UPSTREAM_SECRET_ACCESS_KEY"] = key.secret
        result = self.gateway.cluster.tidegate(*command, code=code, env=env)
        for known in (*self.keys.values(), self.store.admin):
            assert known.secret not in result.stdout + result.stderr
        return (result.stdout + result.stderr).splitlines()

    def run(self, *args, tenant: Tenant | None = None, export=None, **options) -> list[str]:
        root, profile = (tenant or self.tenant).root, self.store.folder / "account.toml"
        keys = f'access_key_id = "{root.key_id}"\nsecret_access_key = "{root.secret}"\n'
        profile.touch(0o600)
        profile.write_text(keys + "endpoints = []\n")
        export = export or self.export
        return self.operator("import", export, "--account-profile", profile, *args, **options)

    def differences(self, name: str | None, requests: list) -> tuple[set, set, int]:
        """Returns the requests that a key gains and loses, and the number that it keeps."""
        who, gained, lost, kept = self.keys.get(name), set(), set(), 0
        for request in requests:
            before, after = (is_allowed(s, who, *request) for s in (self.store, self.gateway))
            if (before, after) == (False, True):
                gained.add(request[:2])
            elif (before, after) == (True, False):
                lost.add(request[:2])
            kept += bool(before and after)
        return gained, lost, kept


class NotifyingStore(Store):
    """A MinIO with the notification target `WEBHOOK`."""

    def spawn(self, *command, env: dict) -> None:
        target = {
            "MINIO_NOTIFY_WEBHOOK_ENABLE_test": "on",
            "MINIO_NOTIFY_WEBHOOK_ENDPOINT_test": f"{self.url}/minio/health/live",
        }
        super().spawn(*command, env=env | target)


@pytest.fixture(scope="module")
def minio(gateway_cluster):
    """A MinIO with users and policies, before its import."""
    require("mc")
    with (
        running(NotifyingStore, "minio") as store,
        running_gateway(gateway_cluster, store) as gateway,
    ):
        move = Move(gateway, Tenant(gateway_cluster))
        data, logs, public = move.buckets = unique("data"), unique("app") + "-logs", unique("pub")
        for bucket in move.buckets:
            assert store.request(store.admin, "PUT", f"/{bucket}").status == 200
            for key in (*KEYS, "ada/a", "ada-app/a"):
                store.put(bucket, key, b"")
        everyone, named = {"Principal": {"AWS": ["*"]}}, {"Principal": {"AWS": ["idle"]}}
        policy = document(
            statement("Allow", "s3:GetObject", f"{public}/*", **everyone),
            statement("Deny", "s3:GetObject", f"{public}/secret/*", **everyone),
            statement("Allow", "s3:PutObject", f"{public}/*", **named),
            statement("Deny", "s3:GetBucketPolicy s3:ListAllMyBuckets", public, **everyone),
        )
        body = json.dumps(policy).encode()
        assert store.request(store.admin, "PUT", f"/{public}?policy", body=body).status == 204
        populate_minio(move)
        move.tool("mc", "admin", "cluster", "iam", "export", "m")
        move.export = store.folder / "m-iam-info.zip"
        yield move


def add_minio_users(store: Store, secrets: dict, policies: dict) -> None:
    """Adds users and attaches policies. With `mc`, each step spends a second on Argon2."""

    def put(target: str, body=b"") -> None:
        response = store.request(store.admin, "PUT", f"/minio/admin/v3/{target}", body=body)
        assert response.status == 200, response

    users = {name: {"secretKey": secret, "status": "enabled"} for name, secret in secrets.items()}
    with zipfile.ZipFile(upload := io.BytesIO(), "w") as archive:
        archive.writestr("iam-assets/users.json", json.dumps(users))
    put("import-iam", upload.getvalue())
    for name, attached in policies.items():
        if attached:
            names = attached.replace(" ", "%2C")
            put(f"set-user-or-group-policy?isGroup=false&policyName={names}&userOrGroup={name}")


def populate_minio(move: Move) -> None:
    data = move.buckets[0]
    prefix = {"StringLike": {"s3:prefix": ["${aws:username}/*"]}}
    group = {"StringEquals": {"aws:groups": ["interns"]}}
    secret = {"StringLike": {"s3:prefix": ["secret/*"]}}
    is_public = {"StringEquals": {"s3:ExistingObjectTag/Public": ["yes"]}}
    is_not_public = {"StringNotEquals": is_public["StringEquals"]}
    one_byte = {"StringLike": {"s3:prefix": ["?"]}}
    is_old = {"NumericGreaterThanIfExists": {"s3:signatureAge": [600_000]}}
    policies = {
        "loose-allow": [
            statement("Allow", "s3:GetObject", f"{data}/tagged", Condition=is_public),
            statement("Allow", "s3:GetObject", f"{data}/?"),
            statement("Allow", "s3:ListBucket", data, Condition=one_byte),
            statement("Allow", "s3:GetObject s3:GetObjectVersionAttributes", f"{data}/ada/a"),
        ],
        "loose-deny": [
            statement("Deny", "s3:GetObject", f"{data}/tagged", Condition=is_not_public),
            statement("Deny", "s3:PutObject", f"{data}/??"),
            statement("Deny", "s3:PutObject", f"{move.buckets[1]}/aged", Condition=is_old),
        ],
        "home": [
            statement("Allow", "s3:*", f"{data}/${{aws:username}}/*"),
            statement("Allow", "s3:ListBucket", data, Condition=prefix),
        ],
        "no-secrets": [statement("Deny", "s3:GetObject s3:PutObjectTagging", "*/secret/*")],
        "wide": [statement("Allow", "s3:*", f"{data}/*", "*-logs")],
        "narrow": [
            statement("Deny", "s3:ListBucket s3:GetBucketPolicy s3:DeleteObject", f"{data}/*"),
            statement("Deny", "s3:ListBucketVersions", data),
        ],
        "no-listing": [statement("Deny", "s3:*", data, Condition=secret)],
        "no-interns": [statement("Deny", "s3:PutObject", f"{data}/*", Condition=group)],
    }

    def admin(*args: str, statements=None):
        if statements:
            (move.store.folder / "p.json").write_text(json.dumps(document(*statements)))
        move.tool("mc", "admin", *args)

    def key(name: str) -> tuple[str, str]:
        move.keys[name] = Identity(name, unique("secret/of+key") + "-end")
        return move.keys[name].keys

    for name, statements in policies.items():
        admin("policy", "create", "m", name, "p.json", statements=statements)
    users = {
        "ada": "home",
        "Ada": "readonly",
        "staff": "",
        "wide": "wide",
        "narrow": "readwrite narrow",
        "intern": "readwrite no-interns",
        "blind": "readwrite no-listing",
        "loose-allow": "loose-allow",
        "loose-deny": "readwrite loose-deny",
        "quarantined": "readwrite",
        "idle": "",
        "disabled": "readwrite",
        "suspended": "readwrite",
    }
    add_minio_users(move.store, dict(map(key, users)), users)
    for name, member in (("staff", "staff"), ("interns", "intern"), ("closed", "suspended")):
        admin("group", "add", "m", name, member)
    admin("policy", "attach", "m", "readwrite", "no-secrets", "--group", "staff")

    def service_account(name: str, parent: str, *args: str, statements=None):
        key_id, secret = key(name)
        options = ("--access-key", key_id, "--secret-key", secret, *args)
        admin("user", "svcacct", "add", "m", parent, *options, statements=statements)

    reads = [statement("Allow", "s3:GetObject", f"{data}/*")]
    expiry = (datetime.date.today() + datetime.timedelta(days=30)).isoformat()
    service_account("ada-app", "ada", "--expiry", expiry)
    service_account("reader", "staff", "--policy", "p.json", statements=reads)
    only_admin = [{"Effect": "Allow", "Action": ["admin:Prometheus"]}]
    service_account("metrics", "staff", "--policy", "p.json", statements=only_admin)
    service_account("off", "staff")
    service_account("stopped", "quarantined")
    service_account("orphan", "disabled")
    service_account("of-root", move.store.admin.key_id)
    admin("user", "svcacct", "disable", "m", "off")
    admin("user", "disable", "m", "disabled")
    admin("group", "disable", "m", "closed")


@pytest.fixture(scope="module")
def imported(minio):
    """The output of each step of MinIO's import, and the account's users after the dry run."""
    data, _, public = minio.buckets
    output = {
        "adopt": minio.operator("adopt", "--dry-run", "--account", minio.tenant.id, data, public),
        "dry": minio.run("--dry-run", "--allow-public"),
        "users": minio.tenant.iam.list_users()["Users"],
    }
    minio.tenant.iam.create_group(GroupName="staff")
    output["blocked"] = minio.run("--exclude", "wide", code=1)
    output["private"] = not is_allowed(minio.gateway, None, "GET", f"/{public}/a")
    output["staff"] = minio.tenant.iam.get_group(GroupName="staff")["Users"]
    minio.tenant.iam.delete_group(GroupName="staff")
    output["final"] = minio.run("--allow-public")
    return output


def test_adopt_reports_that_a_public_bucket_becomes_private(minio, imported):
    data, _, public = minio.buckets
    assert imported["adopt"][0] == f"{data}: would be adopted"
    assert imported["adopt"][1].startswith(f"{public}: would be adopted; public in the store, but")


def test_dry_run_lists_what_cannot_be_translated(minio, imported):
    text = "\n".join(imported["dry"])
    assert imported["users"] == []
    for line in (
        "statement 4 omits s3:ListAllMyBuckets",
        "service account ada-app: would be imported",
        "Run the gateway with --list-accessible-buckets",
        "policy no-interns: warning, statement 1 denies more, because StringEquals on aws:groups",
        "policy consoleAdmin: warning, statement 1 has actions that no gateway serves: admin:*",
        "policy diagnostics: left out, it has no effect at a gateway",
        "service account of-root: left out, it belongs to the root user",
        f"policy of bucket {minio.buckets[2]}: warning, statement 3 names users",
    ):
        assert line in text


def test_public_access_needs_a_flag(minio, imported):
    assert imported["private"]
    warning = f"bucket {minio.buckets[2]}: warning, public in the store, but private"
    assert any(line.startswith(warning) for line in imported["blocked"])


def test_existing_entities_are_not_merged(imported):
    assert imported["staff"] == []
    for line in (
        "group staff: skipped, the account has a different one with this name",
        "user staff: skipped, its group staff is not imported",
        "service account reader: skipped, its user staff is skipped",
        "user wide: left out, it is excluded",
    ):
        assert line in imported["blocked"]
    assert "service account reader: imported" in imported["final"]
    assert "service account ada-app: already imported" in imported["final"]


def minio_requests(move: Move) -> list[tuple]:
    data, logs, public = move.buckets
    requests = [r for bucket in move.buckets for key in KEYS for r in object_requests(bucket, key)]
    requests += object_requests(data, "ada/a") + object_requests(data, "ada-app/a")
    requests += [("GET", f"/{data}?prefix={name}%2F") for name in ("ada", "ada-app", "secret")]
    requests += [("GET", f"/{logs}"), ("GET", f"/{public}"), ("GET", "/")]
    return requests + other_requests(data, "secret/a")


@pytest.mark.parametrize(
    "name", [None, "ada", "Ada", "staff", "wide", "narrow", "intern", "ada-app", "reader"]
)
def test_minio_keys_keep_their_access(minio, imported, name):
    data = minio.buckets[0]
    gained, lost, kept = minio.differences(name, minio_requests(minio))
    assert not gained and kept
    # These are the documented differences. The intern's `Deny` has lost its condition.
    writes = {("PUT", key) for key in ("a", "secret/a", "ada/a", "ada-app/a")}
    writes |= {("PUT", "secret/a.copy"), ("PUT", "secret/a.tagged"), ("POST", "secret/a?uploads")}
    expected = {
        "intern": {(method, f"/{data}/{target}") for method, target in writes},
        "staff": {("PUT", f"/{data}/secret/a.tagged")},
        **dict.fromkeys(("Ada", "wide"), {("GET", "/")}),
    }
    assert lost == expected.get(name, set())


@pytest.mark.parametrize("name", ["idle", "disabled", "suspended", "metrics", "off", "orphan"])
def test_minio_keys_without_access_gain_none(minio, imported, name):
    requests = [r for bucket in minio.buckets for r in object_requests(bucket, "a")]
    assert minio.differences(name, requests) == (set(), set(), 0)


def test_an_object_s_acl_follows_the_permissions_on_its_bucket(minio, imported):
    request = ("GET", f"/{minio.buckets[0]}/ada/a?acl")
    assert minio.differences("ada", [request]) == (set(), set(), 0)
    assert minio.differences("wide", [request]) == (set(), set(), 1)


def test_a_deny_of_a_prefix_covers_its_multipart_uploads(minio, imported):
    data = minio.buckets[0]
    requests = [("GET", f"/{data}?uploads&prefix=secret%2Fa"), ("GET", f"/{data}?prefix=ada%2F")]
    assert minio.differences("blind", requests) == (set(), set(), 1)


@pytest.mark.parametrize("name", ["loose-allow", "loose-deny"])
def test_patterns_and_tag_keys_that_iam_matches_differently_gain_nothing(minio, imported, name):
    data, store = minio.buckets[0], minio.store
    tags = {"x-amz-tagging": "public=yes"}
    assert store.request(store.admin, "PUT", f"/{data}/tagged", tags).status == 200
    attributes = {"x-amz-object-attributes": "ETag"}
    requests = [
        *object_requests(data, "%C3%A9"),
        ("GET", f"/{data}?prefix=%C3%A9"),
        ("GET", f"/{data}/tagged"),
        ("GET", f"/{data}/ada/a"),
        ("GET", f"/{data}/ada/a?attributes&versionId=null", b"", attributes),
    ]
    assert store.request(store.admin, "PUT", f"/{data}/%C3%A9").status == 200
    gained, _, kept = minio.differences(name, requests)
    assert not gained and kept


def test_a_deny_of_uploads_without_a_signature_age_covers_presigned_urls(minio, imported):
    for server in (minio.store, minio.gateway):
        s3 = server.client("s3", minio.keys["loose-deny"])
        for key, expected in (("a", True), ("aged", False)):
            url = s3.generate_presigned_url("put_object", {"Bucket": minio.buckets[1], "Key": key})
            assert is_allowed(server, None, "PUT", url) == expected, (server.url, key)


def test_a_quarantine_of_a_user_stops_its_service_accounts(minio, imported):
    request = (minio.gateway, minio.keys["stopped"], "GET", f"/{minio.buckets[0]}/a")
    assert is_allowed(*request)
    arn = minio.tenant.iam.get_user(UserName="quarantined")["User"]["Arn"]
    minio.gateway.cluster.tidegate("quarantine", "add", arn, "--reason", "test")
    assert not is_allowed(*request)


def test_a_later_user_of_the_same_name_gets_no_service_account(minio, imported):
    name, key_id = unique("user"), unique("app")
    minio.tenant.iam.create_user(UserName=name, Path="/minio/")
    user = {"secretKey": "one-secret", "status": "enabled"}
    account = user | {"parent": name, "claims": {"sa-policy": "inherited-policy"}}
    lines = minio.run(export=rewrite(minio, users={name: user}, svcaccts={key_id: account}))
    assert f"service account {key_id}: left out, its user {name} was imported earlier" in lines
    assert minio.tenant.iam.list_access_keys(UserName=name)["AccessKeyMetadata"] == []


def test_dry_run_reports_notifications_and_replication(minio, imported):
    source, copy, export = unique("source"), unique("copy"), rewrite(minio)
    minio.tool("mc", "mb", "--with-versioning", f"m/{source}", f"m/{copy}")
    minio.tool("mc", "event", "add", f"m/{source}", WEBHOOK)
    remote = "http://{}:{}@{}/{}".format(*minio.store.admin.keys, minio.store.address, copy)
    minio.tool("mc", "replicate", "add", f"m/{source}", "--remote-bucket", remote)
    lines = [line for line in minio.run("--dry-run", export=export) if " rules" in line]
    assert [line.split(" rules")[0] for line in lines] == [
        f"bucket {source}: warning, has notification",
        f"bucket {source}: warning, has replication",
    ]

    key = Identity(unique("gateway"), "gateway-secret")
    settings = "s3:GetBucketNotification s3:GetReplicationConfiguration"
    limited = document(statement("Allow", "s3:*", "*"), statement("Deny", settings, "*"))
    (minio.store.folder / "p.json").write_text(json.dumps(limited))
    minio.tool("mc", "admin", "policy", "create", "m", "limited", "p.json")
    add_minio_users(minio.store, {key.key_id: key.secret}, {key.key_id: "limited"})
    text = "\n".join(minio.run("--dry-run", export=export, key=key))
    for setting in ("notification", "replication"):
        assert f"bucket {copy}: warning, may have {setting} rules" in text
    minio.tool("mc", "rb", "--force", f"m/{source}", f"m/{copy}")


def test_root_keys_are_not_imported(minio, imported):
    for key in (minio.store.admin, minio.keys["of-root"]):
        assert minio.gateway.request(key, "GET", "/").code == "InvalidAccessKeyId"


def test_repeating_an_import_restores_no_access(minio, imported):
    arn = f"arn:aws:iam::{minio.tenant.id}:policy/minio/readwrite"
    minio.tenant.iam.detach_user_policy(UserName="suspended", PolicyArn=arn)
    assert any(line.startswith("0 imported") for line in minio.run("--allow-public"))
    attached = minio.tenant.iam.list_attached_user_policies(UserName="suspended")
    assert attached["AttachedPolicies"] == []


def test_repeating_an_import_brings_back_no_deleted_user(minio, imported):
    iam, (gone, new, group) = (
        minio.tenant.iam,
        map(unique, ("deleted_after_import", "new", "group")),
    )
    user = {"secretKey": "one-secret", "status": "enabled"}
    groups = {group: {"status": "enabled", "members": [gone]}}
    minio.run(export=rewrite(minio, users={gone: user}, groups=groups))
    iam.delete_access_key(UserName=gone, AccessKeyId=gone)
    iam.remove_user_from_group(GroupName=group, UserName=gone)
    iam.delete_user(UserName=gone)
    iam.delete_group(GroupName=group)
    lines = minio.run(export=rewrite(minio, users={gone: user, new: user}, groups=groups))
    assert f"user {gone}: left out, it was deleted or renamed after its import" in lines
    assert f"group {group}: left out, the import is repeated, and no new user needs it" in lines
    assert {gone, new} & {found["UserName"] for found in iam.list_users()["Users"]} == {new}


def test_repeating_an_import_brings_back_no_deleted_bucket_policy(minio, imported):
    bucket, export = unique("public"), rewrite(minio)
    minio.tool("mc", "mb", f"m/{bucket}")
    minio.store.put(bucket, "a", b"")
    minio.tool("mc", "anonymous", "set", "download", f"m/{bucket}")
    assert f"policy of bucket {bucket}: imported" in minio.run("--allow-public", export=export)
    s3 = minio.gateway.client("s3", minio.tenant.root)
    s3.delete_bucket_policy(Bucket=bucket)
    settings = "BlockPublicAcls IgnorePublicAcls BlockPublicPolicy RestrictPublicBuckets"
    blocked = dict.fromkeys(settings.split(), True)
    s3.put_public_access_block(Bucket=bucket, PublicAccessBlockConfiguration=blocked)
    lines = minio.run("--allow-public", export=export)
    assert f"policy of bucket {bucket}: left out, the bucket's policy was deleted" in lines
    assert not is_allowed(minio.gateway, None, "GET", f"/{bucket}/a")


def rewrite(move: Move, **files: dict) -> pathlib.Path:
    """Returns an export that has only these files' entities."""
    path = move.store.folder / f"{unique('export')}.zip"
    with zipfile.ZipFile(move.export) as source, zipfile.ZipFile(path, "w") as target:
        for name in source.namelist():
            target.writestr(name, json.dumps(files.get(pathlib.PurePath(name).stem, {})))
    return path


def test_a_user_stays_pending_until_its_key_is_imported(minio, imported):
    other, name = Tenant(minio.gateway.cluster), unique("shared")
    export = rewrite(minio, users={name: {"secretKey": "one-secret", "status": "enabled"}})
    minio.run(export=export)
    refusal = f"user {name}: skipped"
    assert any(line.startswith(refusal) for line in minio.run(export=export, tenant=other, code=1))
    assert other.iam.list_access_keys(UserName=name)["AccessKeyMetadata"] == []
    assert other.iam.get_user(UserName=name)["User"]["Path"].startswith("/importing/")


def test_a_user_with_an_unreadable_policy_is_skipped(minio, imported):
    export = rewrite(
        minio,
        policies={"odd": document(statement("Deny", "s3:*", "*", Unless="a"))},
        users={"odd": {"secretKey": "odd-secret", "status": "enabled"}},
        user_mappings={"odd": {"policy": "odd"}},
    )
    assert "user odd: skipped, its policy odd is not imported" in minio.run(export=export, code=1)


def test_an_invalid_export_is_not_quoted(minio):
    export = rewrite(minio, users={"ada": minio.keys["ada"].secret})
    assert "unexpected content in users.json" in minio.run(export=export, code=1)[-1]


@pytest.mark.parametrize(
    ("item", "count", "message"),
    [("0,", 600_000, "at most 500000 JSON values"), (" ", 33 << 20, "unpacks to over 32 MiB")],
)
def test_an_export_that_unpacks_to_too_much_is_rejected(minio, tmp_path, item, count, message):
    export = tmp_path / "export.zip"
    with zipfile.ZipFile(export, "w", zipfile.ZIP_DEFLATED) as archive:
        archive.writestr("iam-assets/policies.json", '{"a": [' + item * count + "0]}")
    assert message in minio.run(export=export, code=1)[-1]


def test_an_account_with_other_buckets_is_rejected(minio, gateway, tenant):
    bucket = gateway.create_bucket(tenant.root)
    assert f"the account has the bucket `{bucket}`" in minio.run(tenant=tenant, code=1)[-1]
    assert tenant.iam.list_users()["Users"] == []


def test_garage_keys_keep_their_access(gateway_cluster, tenant):
    with running_store("garage") as store, running_gateway(gateway_cluster, store) as gateway:
        move, (bucket, other) = Move(gateway, tenant), (unique("data"), unique("data"))
        for name in (bucket, other):
            move.tool("garage", "bucket", "create", name)
            grant = ("--read", "--write", "--owner", name, "--key", store.admin.key_id)
            move.tool("garage", "bucket", "allow", *grant)
            store.put(name, "a", b"")
        assert is_allowed(store, store.admin, "PUT", f"/{other}?cors", CORS)
        for number, flag in enumerate(("read", "write", "owner")):
            move.keys[flag] = key = Identity(f"GK{tenant.id}{number:012}", f"{number}a" * 32)
            move.tool("garage", "key", "import", "--yes", "-n", f"\x1b[2J{flag}", *key.keys)
            move.tool("garage", "bucket", "allow", f"--{flag}", bucket, "--key", key.key_id)
        move.export = store.folder / "keys.json"
        with move.export.open("w") as export:
            for key in json.loads(move.tool("garage", "json-api", "ListKeys")):
                request = json.dumps({"id": key["id"], "showSecretKey": True})
                export.write(move.tool("garage", "json-api", "GetKeyInfo", request))
        report = move.run()
        assert f"key {store.admin.key_id}: left out, it is the gateway's key" in report
        text = "\n".join(report)
        assert "2Jread" in text and "\x1b" not in text
        assert gateway.request(store.admin, "GET", "/").code == "InvalidAccessKeyId"
        assert b"https://example.org" in gateway.request(tenant.root, "GET", f"/{other}?cors").body
        requests = object_requests(bucket, "a") + object_requests(other, "a")
        for name in move.keys:
            gained, lost, kept = move.differences(name, requests + other_requests(bucket, "a"))
            assert not gained and not lost and kept, name
