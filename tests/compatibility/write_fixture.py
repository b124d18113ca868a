"""Writes the compatibility fixture of a release with its binary, $TIDEGATE. See README.md."""

import argparse
import base64
import contextlib
import gzip
import json
import os
import pathlib
import shutil
import tempfile
import time

from cryptography.hazmat.primitives.serialization import (
    Encoding,
    NoEncryption,
    PrivateFormat,
    PublicFormat,
)

from support.audit import delivered_records, sink_settings
from support.aws import TRUST, allow, current_step, one_time_code
from support.callers import Connection
from support.cluster import ACCOUNT
from support.follower import RawFollower
from support.identity_providers import SamlProvider, federated_trust
from support.passkey import add_passkey
from support.production import ONE_VOTER, ProductionCluster
from support.sign_in import PASSWORD, Browser, policy
from support.wait import wait_until

ARN = f"arn:aws:iam::{ACCOUNT}"
SAML_METADATA = "urn:oasis:names:tc:SAML:2.0:metadata"
TAGS = [{"Key": "team", "Value": "tides"}]
AUDIT_SETTINGS = """
[audit]
file_interval_ms = 4000
digest_interval_ms = 8000
account_hosts = ["audit.invalid"]
"""


class Cluster(ProductionCluster):
    def client(self, service: str, **options):
        # The default user agent describes the machine, and the audit log would record it.
        return super().client(service, user_agent="fixture", **options)

    def run(self, command: str, input: str | None = None):
        """Runs a CLI command whose arguments have no spaces. Returns its first JSON value."""
        output = self.tidegate(*command.split(), "-o", "json", input=input).stdout
        return json.JSONDecoder().raw_decode(output)[0]


def write_identities(cluster: Cluster, iam) -> None:
    boundary = "arn:aws:iam::aws:policy/AdministratorAccess"
    common = {"Path": "/staff/", "Tags": TAGS}
    iam.create_user(UserName="Ada", PermissionsBoundary=boundary, **common)
    iam.create_group(GroupName="Readers", Path="/teams/")
    iam.add_user_to_group(GroupName="Readers", UserName="Ada")
    arn = iam.create_policy(
        PolicyName="Read", PolicyDocument=allow("s3:ListBucket"), Description="Reads", **common
    )["Policy"]["Arn"]
    document = allow("s3:GetObject", "iam:*", "signin:*")
    iam.create_policy_version(PolicyArn=arn, PolicyDocument=document, SetAsDefault=True)
    iam.attach_group_policy(GroupName="Readers", PolicyArn=arn)
    deny = policy({"Effect": "Deny", "Action": "s3:*", "Resource": "arn:aws:s3:::*/private/*"})
    iam.put_user_policy(UserName="Ada", PolicyName="NotPrivate", PolicyDocument=deny)

    trusted = {"Service": "ec2.amazonaws.com", "AWS": f"{ARN}:user/staff/Ada"}
    iam.create_role(
        RoleName="Web",
        AssumeRolePolicyDocument=policy({"Action": "sts:AssumeRole", "Principal": trusted}),
        Description="Serves pages",
        MaxSessionDuration=7200,
        PermissionsBoundary=boundary,
        **common,
    )
    iam.attach_role_policy(RoleName="Web", PolicyArn=arn)
    iam.create_instance_profile(InstanceProfileName="Servers", **common)
    iam.add_role_to_instance_profile(InstanceProfileName="Servers", RoleName="Web")
    cluster.run("instance register --profile-name Servers")
    linked = iam.create_service_linked_role(AWSServiceName="autoscaling.amazonaws.com")
    iam.delete_service_linked_role(RoleName=linked["Role"]["RoleName"])

    for name in ("disabled", "deleted"):
        iam.create_user(UserName=name)
        cluster.run(f"user disable {name} --reason left")
    iam.delete_user(UserName="deleted")


def write_credentials(cluster: Cluster, iam, provider: SamlProvider) -> dict:
    """Returns the secrets that the test checks."""
    key = iam.create_access_key(UserName="Ada")["AccessKey"]
    cluster.client_for("iam", key).get_user()
    cluster.run(f"key import {ACCOUNT} Ada imported-key -", "a-throwaway-imported-secret")
    iam.create_login_profile(UserName="Ada", Password=PASSWORD)
    add_passkey(Browser(cluster).signed_in("Ada"))
    device = iam.create_virtual_mfa_device(VirtualMFADeviceName="phone")["VirtualMFADevice"]
    seed, step = device["Base32StringSeed"], current_step()
    iam.enable_mfa_device(
        UserName="Ada",
        SerialNumber=device["SerialNumber"],
        AuthenticationCode1=one_time_code(seed, step - 1),
        AuthenticationCode2=one_time_code(seed, step),
    )

    certificate = provider.certificate.public_bytes(Encoding.PEM).decode()
    private = provider.key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
    public = provider.key.public_key().public_bytes(Encoding.OpenSSH, PublicFormat.OpenSSH)
    iam.upload_server_certificate(
        ServerCertificateName="site", CertificateBody=certificate, PrivateKey=private.decode()
    )
    iam.upload_signing_certificate(UserName="Ada", CertificateBody=certificate)
    iam.upload_ssh_public_key(UserName="Ada", SSHPublicKeyBody=public.decode())
    iam.create_service_specific_credential(UserName="Ada", ServiceName="codecommit.amazonaws.com")
    session = cluster.client_for("sts", key).get_session_token()["Credentials"]
    names = ("AccessKeyId", "SecretAccessKey", "SessionToken")
    return {
        "password": PASSWORD,
        "mfa_seed": base64.b32decode(seed).hex(),
        "access_key": {name: key.get(name) for name in names},
        "session": {name: session[name] for name in names},
    }


def write_federation(cluster: Cluster, iam, provider: SamlProvider) -> None:
    iam.enable_outbound_web_identity_federation()
    iam.create_open_id_connect_provider(
        Url="https://id.invalid", ClientIDList=["shop"], ThumbprintList=["ab" * 20]
    )
    metadata = provider.metadata.replace("HTTP-POST", "HTTP-Redirect")
    metadata = f'<EntitiesDescriptor xmlns="{SAML_METADATA}">{metadata}</EntitiesDescriptor>'
    arn = iam.create_saml_provider(Name="corp", SAMLMetadataDocument=metadata)["SAMLProviderArn"]
    trust = federated_trust(arn, "sts:AssumeRoleWithSAML", {"StringEquals": {"saml:sub": "ada"}})
    role = iam.create_role(RoleName="Staff", AssumeRolePolicyDocument=trust)["Role"]["Arn"]
    cluster.run(f"sign-in put-provider corp {arn} --allow-unsolicited")

    browser, path = Browser(cluster), f"/saml/{ACCOUNT}/corp"
    url = browser.url + path
    attributes = {"Role": f"{role},{arn}", "RoleSessionName": "ada"}
    response = provider.response(attributes, recipient=url, audience=url)
    response = response.replace(b"https://signin.aws.amazon.com/saml", url.encode())
    browser.send("/signin")
    form = {"SAMLResponse": base64.b64encode(response), "role": role}
    page = browser.send(f"/signin{path}", form)
    assert page.status == 303, page


def write_settings(cluster: Cluster, iam) -> None:
    iam.create_account_alias(AccountAlias="harbor")
    iam.update_account_password_policy(
        MinimumPasswordLength=14, RequireNumbers=True, MaxPasswordAge=80, PasswordReusePrevention=5
    )
    iam.put_account_properties(Properties={"Team/Owner": "ada"})
    iam.set_security_token_service_preferences(GlobalEndpointTokenVersion="v2Token")
    iam.generate_credential_report()
    iam.generate_service_last_accessed_details(Arn=f"{ARN}:user/staff/Ada")
    definition = {"prefix": "docs", "actions": {"Read": {"accessLevel": "Read"}}}
    cluster.run("service put -", json.dumps(definition))
    cluster.run("sink create hook webhook https://audit.invalid/ --secret-file -", "throwaway")
    cluster.run(f"account set-quota {ACCOUNT} RolesPerAccount 1234")
    bucket = f"arn:aws:s3:::photos {ACCOUNT}"
    claim = cluster.run(f"resource adopt {bucket}")["resource"]["claim_id"]
    grant = allow("s3:ListBucket", Principal={"AWS": ACCOUNT}, Resource="arn:aws:s3:::photos")
    cluster.run(f"resource put-policy {bucket} {claim} -", grant)

    cluster.run("sign-in set-rules pci")
    cluster.run("compliance controls set --inactive-days 90 --key-age-days-max 365 --yes")
    cluster.run("compliance exception create key-age --user Ada --reason legacy --for 30d")
    cluster.run("compliance review start --name first --scope users --reviewer root")
    cluster.run("compliance review schedule --every-days 180 --scope users --reviewer root")


def write_node_local_records(cluster: Cluster, iam) -> None:
    for name in ("quarantined", "lifted"):
        iam.create_role(RoleName=name, AssumeRolePolicyDocument=TRUST)
        cluster.run(f"quarantine add {ARN}:role/{name} --reason {name}")
    listed = cluster.run("quarantine list")["quarantines"]
    lifted = next(found for found in listed if found["reason"] == "lifted")
    cluster.run(f"quarantine lift {lifted['quarantine_id']}")
    cluster.run(f"quarantine revoke-sessions {ARN}:role/staff/Web")
    with RawFollower(Connection(cluster).operator) as follower:
        follower.update()


def write_organization(cluster: Cluster) -> None:
    client, scp = cluster.client("organizations"), "SERVICE_CONTROL_POLICY"
    client.create_organization()
    root = client.list_roots()["Roots"][0]["Id"]
    client.enable_policy_type(RootId=root, PolicyType=scp)
    unit = client.create_organizational_unit(ParentId=root, Name="Shops", Tags=TAGS)
    deny = policy({"Effect": "Deny", "Action": "iam:ListUsers", "Resource": "*"})
    created = client.create_policy(Name="NoLists", Description="Denies", Type=scp, Content=deny)
    policy_id = created["Policy"]["PolicySummary"]["Id"]
    client.attach_policy(PolicyId=policy_id, TargetId=unit["OrganizationalUnit"]["Id"])
    client.create_account(AccountName="shop", Email="shop@example.com")


def write_topology(cluster: Cluster) -> None:
    """Removes a node, names a spare, and migrates an account, which adds an epoch to its keys."""
    account, keys = cluster.create_account("migrated")
    iam = cluster.client("iam", keys=keys)
    iam.create_user(UserName="Grace")
    iam.create_login_profile(UserName="Grace", Password=PASSWORD)
    Browser(cluster).signed_in("Grace", account=account)
    cluster.run("cluster add-group 1")
    group = cluster.config(1)["bootstrap"]["groups"] + 1
    cluster.run(f"cluster migrate-account {account} {group}")
    wait_until(lambda: not cluster.run("cluster migrations").get("migrations"), "the migration")
    cluster.run("cluster register-node 2 us-east-1 127.0.0.1:1 127.0.0.1:2")
    cluster.run("cluster decommission 2")
    cluster.run("cluster register-node 3 eu-central-1 127.0.0.1:3 127.0.0.1:4")
    cluster.run("cluster set-spare 3 --after 1h")


def recover_root(cluster: Cluster) -> None:
    """Replaces the operator's password and access key while the node is stopped."""
    cluster.stop()
    options = f"--offline {cluster.config_path(1)} --save-profile {cluster.profile_path}"
    cluster.run(f"recover-root {ACCOUNT} --recovery-key {cluster.safe}/recovery.pem {options}")
    cluster.read_profile()
    cluster.start()
    cluster.wait_healthy()


def write_cluster(cluster: Cluster) -> None:
    """Runs the node, and leaves the fixture's files in the cluster's directory."""
    sink = cluster.dir / "sink"
    with cluster.config_path(1).open("a") as config:
        config.write(AUDIT_SETTINGS + sink_settings("files", "folder", "../sink"))
    cluster.start()
    cluster.wait_healthy()
    recover_root(cluster)
    iam, provider = cluster.client("iam"), SamlProvider()
    write_identities(cluster, iam)
    expected = write_credentials(cluster, iam, provider)
    write_federation(cluster, iam, provider)
    write_node_local_records(cluster, iam)
    write_settings(cluster, iam)
    write_organization(cluster)
    write_topology(cluster)
    wait_until(lambda: "SetSpare" in str(delivered_records(sink)), "the audit log's delivery")
    digests = f"**/{ACCOUNT}_CloudTrail-Digest*"
    delivered = len(list(sink.glob(digests)))
    wait_until(lambda: len(list(sink.glob(digests))) > max(delivered, 1), "a chain of digests")
    keys = cluster.client("cloudtrail").list_public_keys()["PublicKeyList"]
    keys = [key | {"Value": base64.b64encode(key["Value"]).decode()} for key in keys]
    write_json(cluster.dir / "public-keys.json", {"PublicKeyList": keys})

    # A restart saves the last-used times, and moves the journal into the database.
    cluster.restart()
    expected["events"] = cluster.run("audit search --event CreateRole")["Records"]
    shutil.move(cluster.run("backup create --to backups")["file"], cluster.dir / "backup")
    # A crash leaves this change in the journal.
    cluster.client("iam").create_user(UserName="after-backup")
    cluster.kill()
    write_json(cluster.dir / "expected.json", expected | {"time": int(time.time() * 1000)})


def compress_files(directory: pathlib.Path) -> None:
    """Replaces each file with `NAME.gz`. The database is padded to 8 MiB."""
    for path in [path for path in directory.iterdir() if path.is_file()]:
        path.with_name(f"{path.name}.gz").write_bytes(gzip.compress(path.read_bytes(), mtime=0))
        path.unlink()


def write_json(path: pathlib.Path, value) -> None:
    path.write_text(json.dumps(value, indent=2, default=lambda time: time.isoformat()) + "\n")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("version", help="the release, such as 0.1")
    target = pathlib.Path(__file__).resolve().parent / parser.parse_args().version / "cluster"
    if target.exists():
        parser.error(f"{target} exists, and a fixture is never regenerated")
    program = os.path.abspath(os.environ["TIDEGATE"])
    # All paths are relative, so that the files contain none of this machine's.
    with tempfile.TemporaryDirectory() as folder, contextlib.chdir(folder):
        cluster = Cluster(program, pathlib.Path(), ONE_VOTER)
        try:
            write_cluster(cluster)
        finally:
            cluster.kill()
        compress_files(cluster.node_dir(1) / "data")
        shutil.copytree(cluster.dir, target)


if __name__ == "__main__":
    main()
