"""`explain`, `who-can`, `what-can` and `external` agree with the gateway."""

import json
import types

import pytest

from support.gateway import Identity, Tenant, policy, unique

ALLOWED, ERROR, DENIED, UNKNOWN = 0, 1, 2, 6


@pytest.fixture(scope="module")
def world(gateway, gateway_cluster):
    """A bucket with a policy. ada and bob are in the owner's account, and eve in another one."""
    owner, other = Tenant(gateway_cluster), Tenant(gateway_cluster)
    ada, bob = owner.user(), owner.user({"Action": "s3:*"})
    eve = other.user({"Action": "s3:GetObject"})
    s3, bucket = gateway.client("s3", owner.root), gateway.create_bucket(owner.root)
    arn = f"arn:aws:s3:::{bucket}"
    for key in ("ada/x", "eve/x", "public/x", "secret/x"):
        s3.put_object(Bucket=bucket, Key=key, Body=b"")

    def statement(sid: str, principal, prefix: str, effect="Allow") -> dict:
        fields = {"Sid": sid, "Effect": effect, "Principal": principal, "Action": "s3:GetObject"}
        return fields | {"Resource": f"{arn}/{prefix}/*"}

    def restrict(is_restricted: bool) -> None:
        settings = {"RestrictPublicBuckets": is_restricted}
        s3.put_public_access_block(Bucket=bucket, PublicAccessBlockConfiguration=settings)

    restrict(False)
    document = policy(
        statement("ForAda", {"AWS": ada.arn}, "ada"),
        statement("ForEve", {"AWS": eve.arn}, "eve"),
        statement("ForAll", "*", "public"),
        statement("NoSecrets", "*", "secret", "Deny"),
        {"Effect": "Deny", "Principal": "*", "Action": "s3:GetBucketPolicy", "Resource": arn},
    )
    s3.put_bucket_policy(Bucket=bucket, Policy=document)
    export = gateway.folder / unique("export")
    export.write_text(json.dumps(owner.iam.get_account_authorization_details(), default=str))

    def run(who: Identity, *args: str):
        profile, text = gateway.folder / unique("profile"), gateway_cluster.profile_path.read_text()
        for operator, own in zip(gateway_cluster.keys, who.keys):
            text = text.replace(operator, own)
        profile.write_text(text)
        return gateway_cluster.tidegate("--profile", profile, "--at", "n1", *args, code=None)

    def analyze(*args: str):
        options = ("--account", export, "--registry", "-o", "json")
        return json.loads(run(owner.root, "policy", *args, *options).stdout)

    def can_get(who: Identity | None, key: str) -> bool:
        status = gateway.request(who, "GET", f"/{bucket}/{key}").status
        assert status in (200, 403)
        return status == 200

    return types.SimpleNamespace(**locals())


@pytest.fixture(params=[False, True], ids=["public", "restricted"])
def is_restricted(request, world):
    world.restrict(request.param)
    yield request.param
    world.restrict(False)


def test_explain_in_the_owners_account(world, is_restricted):
    for who, key, is_allowed, text in (
        (world.ada, "ada/x", True, "`ForAda`"),
        (world.ada, "eve/x", False, "no identity-based policy allows"),
        (world.ada, "public/x", True, "`ForAll`"),
        (world.bob, "secret/x", False, "`NoSecrets`"),
        (None, "ada/x", False, ""),
        (None, "public/x", not is_restricted, "RestrictPublic" if is_restricted else "`ForAll`"),
    ):
        principal = who.arn if who else "anonymous"
        args = ("explain", "s3:GetObject", f"{world.arn}/{key}", "--principal", principal)
        result = world.run(world.owner.root, *args)
        assert world.can_get(who, key) == is_allowed, (principal, key)
        assert result.returncode == (ALLOWED if is_allowed else DENIED), result
        assert text in result.stdout, result


def test_another_account_learns_nothing_about_the_policy(world):
    root = world.other.root
    for command, principal in (
        ("explain", world.eve.arn),
        ("explain", "anonymous"),
        ("authorize", world.eve.arn),
    ):
        outputs = set()
        for key in ("public/x", "secret/x"):
            args = (command, "s3:GetObject", f"{world.arn}/{key}", "--principal", principal)
            result = world.run(root, *args)
            assert result.returncode == (UNKNOWN if command == "explain" else ERROR), result
            outputs.add((result.stdout + result.stderr).replace(key, "KEY"))
        assert len(outputs) == 1 and "unknown" in outputs.pop()
    # The user's own policies are enough to deny this.
    args = ("explain", "s3:PutObject", f"{world.arn}/eve/x", "--principal", world.eve.arn)
    assert world.run(root, *args).returncode == DENIED

    args = ("policy", "who-can", "s3:GetObject", f"{world.arn}/*", "--account", world.export)
    result = world.run(root, *args, "--registry")
    assert (result.returncode, result.stdout) == (UNKNOWN, "") and "is unknown" in result.stderr
    args = ("policy", "external", "--registry", "--account-id", world.owner.id)
    result = world.run(root, *args)
    assert result.returncode != ALLOWED and not result.stdout


def test_an_operator_sees_the_policy_only_with_get_resource(world, gateway):
    operator = Identity(*gateway.cluster.keys)
    for key, code in (("public/x", ALLOWED), ("ada/x", DENIED)):
        result = world.run(operator, "explain", "s3:GetObject", f"{world.arn}/{key}")
        assert (result.returncode, world.can_get(operator, key)) == (code, code == ALLOWED)
    iam, name = gateway.cluster.client("iam"), unique("operator")
    iam.create_user(UserName=name)
    document = policy({"Action": ["s3:*", "tidegate:Explain"]})
    iam.put_user_policy(UserName=name, PolicyName="Own", PolicyDocument=document)
    limited = Identity.of(iam.create_access_key(UserName=name)["AccessKey"])
    result = world.run(limited, "explain", "s3:GetObject", f"{world.arn}/public/x")
    assert result.returncode == UNKNOWN and "ForAll" not in result.stdout


def test_who_can(world, is_restricted):
    callers = (world.owner.root, world.ada, world.bob, world.eve, None)
    for key in ("ada/x", "eve/x", "public/x", "secret/x"):
        rows = world.analyze("who-can", "s3:GetObject", f"{world.arn}/{key}")["access"]
        listed = {row["principal"] for row in rows}
        for who in callers:
            is_listed = (who.arn if who else "anonymous") in listed
            assert is_listed == world.can_get(who, key), (who, key, listed)
    rows = world.analyze("who-can", "s3:GetBucketPolicy", world.arn)["access"]
    assert [row["principal"] for row in rows] == [world.owner.root.arn]
    assert world.s3.get_bucket_policy(Bucket=world.bucket)["Policy"]


def test_what_can(world):
    def statements(who: Identity) -> set:
        rows = world.analyze("what-can", who.arn)["resource_policies"]
        return {(row["resource"].removeprefix(world.arn), row["verdict"]) for row in rows}

    assert statements(world.ada) == {("/ada/*", "always"), ("/public/*", "always")}
    assert statements(world.bob) == {("/secret/*", "never"), ("", "never")}


def test_external(world, is_restricted):
    principals = {row["principal"] for row in world.analyze("external")["access"]}
    assert principals == (set() if is_restricted else {"*", "anonymous", world.eve.arn})
