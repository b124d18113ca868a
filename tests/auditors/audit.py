"""Checks that Prowler and ScoutSuite flag a misconfigured account and pass a hardened one.

Usage: audit.py PROGRAM TOOLS. The `run` script installs the tools. In each account, exactly the
checks listed here must fail.
"""

import base64
import csv
import json
import os
import pathlib
import subprocess
import sys
import time

from support.aws import allow, one_time_code
from support.cluster import Profile, dev_cluster
from support.wait import wait_until

AWS = "arn:aws:iam::aws:policy/"
PASSWORD = "correct horse 9 Battery!"

CLEAN = {"prowler": set(), "scout": set()}
# The checks that detect the misconfigurations created by `misconfigure`.
MISCONFIGURED = {
    "prowler": {
        "iam_avoid_root_usage",
        "iam_aws_attached_policy_no_administrative_privileges",
        "iam_check_saml_providers_sts",
        "iam_customer_attached_policy_no_administrative_privileges",
        "iam_inline_policy_no_administrative_privileges",
        "iam_inline_policy_no_full_access_to_cloudtrail",
        "iam_inline_policy_no_full_access_to_kms",
        "iam_inline_policy_no_wildcard_marketplace_subscribe",
        "iam_no_custom_policy_permissive_role_assumption",
        "iam_no_root_access_key",
        "iam_password_policy_expires_passwords_within_90_days_or_less",
        "iam_password_policy_lowercase",
        "iam_password_policy_minimum_length_14",
        "iam_password_policy_number",
        "iam_password_policy_reuse_24",
        "iam_password_policy_symbol",
        "iam_password_policy_uppercase",
        "iam_policy_attached_only_to_group_or_roles",
        "iam_policy_no_full_access_to_cloudtrail",
        "iam_policy_no_full_access_to_kms",
        "iam_policy_no_wildcard_marketplace_subscribe",
        "iam_role_access_not_stale_to_bedrock",
        "iam_root_hardware_mfa_enabled",
        "iam_root_mfa_enabled",
        "iam_securityaudit_role_created",
        "iam_support_role_created",
        "iam_user_access_not_stale_to_bedrock",
        "iam_user_administrator_access_policy",
        "iam_user_hardware_mfa_enabled",
        "iam_user_mfa_enabled_console_access",
        "iam_user_no_setup_initial_access_key",
        "iam_user_two_active_access_key",
        "iam_user_with_temporary_credentials",
    },
    "scout": {
        "iam-assume-role-lacks-external-id-and-mfa",
        "iam-assume-role-policy-allows-all",
        "iam-group-with-no-users",
        "iam-managed-policy-allows-full-privileges",
        "iam-password-policy-expiration-threshold",
        "iam-password-policy-minimum-length",
        "iam-password-policy-no-expiration",
        "iam-password-policy-reuse-enabled",
        "iam-root-account-no-hardware-mfa",
        "iam-root-account-no-mfa",
        "iam-root-account-with-active-keys",
        "iam-user-with-inline-policies",
        "iam-user-with-multiple-access-keys",
        "iam-user-with-password-and-key",
        "iam-user-without-mfa",
    },
}


def trust(principal: dict, **rest) -> str:
    statement = {"Effect": "Allow", "Principal": principal, "Action": "sts:AssumeRole", **rest}
    return json.dumps({"Version": "2012-10-17", "Statement": [statement]})


def tidegate(profile: pathlib.Path, *args, stdin: bytes = b"") -> None:
    command = [sys.argv[1], "--profile", profile, *args]
    result = subprocess.run(command, input=stdin, capture_output=True)
    assert result.returncode == 0, result


def enable_token(iam, profile: pathlib.Path, user: str, serial: str) -> None:
    seed = base64.b32encode(os.urandom(20))
    tidegate(profile, "hardware-token", "import", serial, "-", "--wait=all", stdin=seed)
    step = int(time.time()) // 30
    codes = {f"AuthenticationCode{n + 1}": one_time_code(seed, step + n) for n in range(2)}
    iam.enable_mfa_device(UserName=user, SerialNumber=serial, **codes)


def use_bedrock(iam, profile: pathlib.Path, role: str) -> None:
    """Requests the authorization decision that Bedrock would need for a call by the role."""
    arn = iam.get_role(RoleName=role)["Role"]["Arn"]
    tidegate(profile, "authorize", "bedrock:ListCustomModels", "--principal", arn)

    def is_recorded() -> bool:
        job = iam.generate_service_last_accessed_details(Arn=arn)["JobId"]
        report = iam.get_service_last_accessed_details(JobId=job, MaxItems=1000)
        used = (row for row in report["ServicesLastAccessed"] if "LastAuthenticated" in row)
        return any(row["ServiceNamespace"] == "bedrock" for row in used)

    wait_until(is_recorded, "the use of Bedrock is recorded")


def root_key(iam) -> dict:
    return {"AccessKeyId": iam.list_access_keys()["AccessKeyMetadata"][0]["AccessKeyId"]}


def add_auditor(iam) -> dict:
    """Creates the user that the tools run as, and returns its access key."""
    iam.create_group(GroupName="auditors")
    iam.attach_group_policy(GroupName="auditors", PolicyArn=f"{AWS}IAMReadOnlyAccess")
    iam.create_user(UserName="auditor")
    iam.add_user_to_group(GroupName="auditors", UserName="auditor")
    return iam.create_access_key(UserName="auditor")["AccessKey"]


def harden(iam, profile: pathlib.Path) -> None:
    """Applies the CIS benchmark. The last step deletes the root user's access key."""
    root = iam.get_user()["User"]["Arn"]
    kinds = ("Symbols", "Numbers", "UppercaseCharacters", "LowercaseCharacters")
    iam.update_account_password_policy(
        MinimumPasswordLength=14,
        MaxPasswordAge=90,
        PasswordReusePrevention=24,
        **{f"Require{kind}": True for kind in kinds},
    )
    with_mfa = trust({"AWS": root}, Condition={"Bool": {"aws:MultiFactorAuthPresent": "true"}})
    for policy in ("SecurityAudit", "AWSSupportAccess"):
        iam.create_role(RoleName=policy, AssumeRolePolicyDocument=with_mfa)
        iam.attach_role_policy(RoleName=policy, PolicyArn=AWS + policy)
    metadata = f"""<EntityDescriptor xmlns="urn:oasis:names:tc:SAML:2.0:metadata"
        entityID="https://idp.example.com"><IDPSSODescriptor/>{" " * 1000}</EntityDescriptor>"""
    iam.create_saml_provider(Name="staff", SAMLMetadataDocument=metadata)
    iam.create_user(UserName="ada")
    iam.add_user_to_group(GroupName="auditors", UserName="ada")
    iam.create_login_profile(UserName="ada", Password=PASSWORD)
    # The root user has the account's name.
    for number, user in enumerate(("ada", "auditor", "clean")):
        enable_token(iam, profile, user, f"GAHT{number:08}")
    # Prowler requires a role with SecurityAudit, and reports its Bedrock permissions if unused.
    use_bedrock(iam, profile, "SecurityAudit")
    iam.delete_access_key(**root_key(iam))


def misconfigure(iam, _profile: pathlib.Path) -> None:
    """Misconfigures the account. The root user keeps and uses its key, and has no MFA device."""
    iam.update_account_password_policy(MinimumPasswordLength=6)
    iam.create_user(UserName="eve")
    iam.create_login_profile(UserName="eve", Password=PASSWORD)
    for _ in range(2):
        iam.create_access_key(UserName="eve")
    iam.attach_user_policy(UserName="eve", PolicyArn=f"{AWS}AdministratorAccess")
    iam.put_user_policy(UserName="eve", PolicyName="all", PolicyDocument=allow("*"))
    iam.create_group(GroupName="empty")
    iam.create_role(RoleName="open", AssumeRolePolicyDocument=trust({"AWS": "*"}))
    everything = iam.create_policy(PolicyName="all", PolicyDocument=allow("*"))["Policy"]["Arn"]
    iam.attach_role_policy(RoleName="open", PolicyArn=everything)
    key = root_key(iam)
    wait_until(
        lambda: "LastUsedDate" in iam.get_access_key_last_used(**key)["AccessKeyLastUsed"],
        "the use of the root key is recorded",
    )


def environment(cluster: Profile, key: dict, home: pathlib.Path) -> dict:
    """Returns the tools' environment. A nonexistent proxy blocks every host but the cluster."""
    return {
        "PATH": os.environ["PATH"],
        "HOME": str(home),
        "AWS_ENDPOINT_URL": cluster.endpoint("n1")["aws"] + "/read-your-writes",
        "AWS_DEFAULT_REGION": cluster.endpoint("n1")["region"],
        "AWS_CA_BUNDLE": cluster.profile["ca"],
        "AWS_ACCESS_KEY_ID": key["AccessKeyId"],
        "AWS_SECRET_ACCESS_KEY": key["SecretAccessKey"],
        "AWS_EC2_METADATA_DISABLED": "true",
        "http_proxy": "http://127.0.0.1:1",
        "https_proxy": "http://127.0.0.1:1",
        "no_proxy": "127.0.0.1,localhost",
    }


def run(tool: str, options: str, env: dict, service: str = "iam") -> None:
    program = pathlib.Path(sys.argv[2], tool, "bin", tool).absolute()
    args = [program, "aws", "--services", service, *options.split()]
    result = subprocess.run(args, env=env, cwd=env["HOME"], capture_output=True, text=True)
    assert result.returncode == 0, result.stdout + result.stderr


def prowler(env: dict, service: str = "iam") -> tuple[set, set]:
    """Returns the checks that evaluated at least one resource, and those that failed."""
    region = env["AWS_DEFAULT_REGION"]
    run("prowler", f"-f {region} -M csv -o . -F report -b --ignore-exit-code-3", env, service)
    with open(f"{env['HOME']}/report.csv", newline="") as report:
        rows = list(csv.DictReader(report, delimiter=";"))
    failed = {row["CHECK_ID"] for row in rows if row["STATUS"] == "FAIL"}
    return {row["CHECK_ID"] for row in rows}, failed


def scout(env: dict) -> tuple[set, set]:
    """Returns the rules that evaluated at least one resource, and those that failed."""
    run("scout", f"--no-browser -r {env['AWS_DEFAULT_REGION']}", env)
    (report,) = pathlib.Path(env["HOME"]).rglob("scoutsuite_results_*.js")
    rules = json.loads(report.read_text().split("=", 1)[1])["services"]["iam"]["findings"]
    failed = {name for name, rule in rules.items() if rule["flagged_items"]}
    return {name for name, rule in rules.items() if rule["checked_items"]}, failed


def audit(folder: pathlib.Path, name: str, prepare, expected: dict) -> bool:
    """Runs both tools on a new account. Returns whether exactly the expected checks fail."""
    home = folder / name
    home.mkdir()
    profile = home / "profile.toml"
    create = ["account", "create", name, f"{name}@example.com", "--save-profile", profile]
    tidegate(folder / "data/profile.toml", *create, "--wait=all")
    cluster = Profile(profile)
    iam = cluster.client("iam", path="/read-your-writes")
    env = environment(cluster, add_auditor(iam), home)
    prepare(iam, profile)
    passed = True
    for tool in (scout, prowler):
        evaluated, failed = tool(env)
        print(f"{tool.__name__}, {name} account: {len(failed)} of {len(evaluated)} checks fail")
        for check in sorted(failed ^ expected[tool.__name__]):
            print(f"  {check} should {'pass' if check in failed else 'fail'}")
            passed = False
    return passed


def main() -> None:
    with dev_cluster(os.path.abspath(sys.argv[1])) as cluster:
        clean = audit(cluster.folder, "clean", harden, CLEAN)
        faulty = audit(cluster.folder, "faulty", misconfigure, MISCONFIGURED)
    sys.exit(0 if clean and faulty else 1)


if __name__ == "__main__":
    main()
