"""Virtual MFA devices and hardware tokens. Tests that use codes freeze the clock."""

import base64
import concurrent.futures
import csv
import io
import json
import os
import subprocess

import pytest
from botocore.exceptions import ClientError

from support.aws import (
    allow,
    assert_error,
    error_code,
    one_time_code,
)
from support.cluster import ACCOUNT, NODES
from support.wait import wait_until

HARDWARE_SERIAL = "GAHT12345678"


def codes(seed: bytes, first: int, second: int) -> dict:
    return {
        "AuthenticationCode1": one_time_code(seed, first),
        "AuthenticationCode2": one_time_code(seed, second),
    }


@pytest.fixture
def step(cluster, iam):
    """Freezes the clock, creates the user `mia` and returns the current TOTP time step."""
    cluster.tidegate("cluster", "set-clock", "--freeze", "--wait=all")
    return int(iam.create_user(UserName="mia")["User"]["CreateDate"].timestamp()) // 30


@pytest.fixture
def keys(iam, step):
    """The access key of `mia`, whose permissions all require MFA."""
    mfa = {"Condition": {"Bool": {"aws:MultiFactorAuthPresent": "true"}}}
    iam.put_user_policy(
        UserName="mia", PolicyName="own", PolicyDocument=allow("iam:ListUsers", "sts:*", **mfa)
    )
    key = iam.create_access_key(UserName="mia")["AccessKey"]
    return key["AccessKeyId"], key["SecretAccessKey"]


@pytest.fixture
def device(iam):
    tags = [{"Key": "a", "Value": "1"}]
    return iam.create_virtual_mfa_device(VirtualMFADeviceName="phone", Path="/dev/", Tags=tags)[
        "VirtualMFADevice"
    ]


@pytest.fixture
def serial(device):
    return device["SerialNumber"]


@pytest.fixture
def seed(device):
    return device["Base32StringSeed"]


@pytest.fixture
def enabled(iam, step, serial, seed):
    """Enables the device for `mia`, which uses up the codes through `step`."""
    iam.enable_mfa_device(UserName="mia", SerialNumber=serial, **codes(seed, step - 1, step))


@pytest.fixture
def session(cluster, keys, serial, seed, enabled):
    """A function that calls GetSessionToken with the code of a time step."""

    def get_session_token(number: int, node: str = "n1"):
        sts = cluster.client("sts", node=node, keys=keys, path="/read-your-writes")
        return sts.get_session_token(SerialNumber=serial, TokenCode=one_time_code(seed, number))[
            "Credentials"
        ]

    return get_session_token


def test_create_virtual_device(iam, device, serial, seed):
    assert serial == "arn:aws:iam::000000000001:mfa/dev/phone" and len(seed) == 64, serial
    assert device["QRCodePNG"].startswith(b"\x89PNG"), device["QRCodePNG"][:8]
    assert_error(
        "EntityAlreadyExists",
        409,
        iam.create_virtual_mfa_device,
        VirtualMFADeviceName="Phone",
        Path="/dev/",
    )
    assert_error(
        "ValidationError",
        400,
        iam.create_virtual_mfa_device,
        VirtualMFADeviceName="phone",
        Path="dev/",
    )
    unassigned = iam.list_virtual_mfa_devices(AssignmentStatus="Unassigned")["VirtualMFADevices"]
    assert [d["SerialNumber"] for d in unassigned] == [
        serial
    ] and "Base32StringSeed" not in unassigned[0], unassigned


def test_device_tags(iam, serial):
    assert iam.list_mfa_device_tags(SerialNumber=serial)["Tags"] == [{"Key": "a", "Value": "1"}]
    iam.tag_mfa_device(SerialNumber=serial, Tags=[{"Key": "b", "Value": "2"}])
    iam.untag_mfa_device(SerialNumber=serial, TagKeys=["a"])
    assert iam.list_mfa_device_tags(SerialNumber=serial)["Tags"] == [{"Key": "b", "Value": "2"}]


def test_devices_with_the_same_name_and_different_paths_are_distinct(iam):
    iam.create_virtual_mfa_device(VirtualMFADeviceName="phone")
    device = iam.create_virtual_mfa_device(VirtualMFADeviceName="phone", Path="/office/")[
        "VirtualMFADevice"
    ]["SerialNumber"]
    assert device.endswith(":mfa/office/phone")
    iam.delete_virtual_mfa_device(SerialNumber=device)
    left = [
        one["SerialNumber"].split(":")[-1]
        for one in iam.list_virtual_mfa_devices(AssignmentStatus="Unassigned")["VirtualMFADevices"]
    ]
    assert left == ["mfa/phone"]


@pytest.mark.parametrize(
    "offsets", [(0, -1), (1, 2), (-3, -2)], ids=["reversed", "too_early", "too_late"]
)
def test_enabling_requires_two_consecutive_current_codes(iam, step, serial, seed, offsets):
    pair = codes(seed, step + offsets[0], step + offsets[1])
    message = assert_error(
        "InvalidAuthenticationCode",
        403,
        iam.enable_mfa_device,
        UserName="mia",
        SerialNumber=serial,
        **pair,
    )
    assert message == "Authentication code for device is not valid."


def test_enabled_device_is_listed_and_in_use(iam, step, serial, seed, enabled):
    assert_error(
        "EntityAlreadyExists",
        409,
        iam.enable_mfa_device,
        UserName="mia",
        SerialNumber=serial,
        **codes(seed, step, step + 1),
    )
    listed = iam.list_mfa_devices(UserName="mia")["MFADevices"]
    assert [(d["UserName"], d["SerialNumber"]) for d in listed] == [("mia", serial)], listed
    assert iam.get_mfa_device(SerialNumber=serial, UserName="mia")["EnableDate"]
    assert iam.get_account_summary()["SummaryMap"]["MFADevicesInUse"] == 1
    wait_until(
        lambda: iam.generate_credential_report()["State"] == "COMPLETE",
        "the credential report is complete",
    )
    report = csv.DictReader(io.StringIO(iam.get_credential_report()["Content"].decode()))
    assert {r["user"]: r["mfa_active"] for r in report}["mia"] == "true"
    assert_error("DeleteConflict", 409, iam.delete_virtual_mfa_device, SerialNumber=serial)


def test_invalid_codes_and_serial_numbers_are_rejected(cluster, keys, step, serial, session):
    message = assert_error("AccessDenied", 403, lambda: session(step))
    assert message.startswith(
        "MultiFactorAuthentication failed with invalid MFA one time pass code."
    ), message
    message = assert_error(
        "AccessDenied",
        403,
        cluster.client("sts", keys=keys).get_session_token,
        SerialNumber=serial[:-1],
        TokenCode="000000",
    )
    assert "verify your MFA serial number is valid and associated with this user" in message, (
        message
    )
    assert_error(
        "ValidationError",
        400,
        cluster.client("sts", keys=keys).get_session_token,
        TokenCode="000000",
    )


@pytest.mark.replicated
def test_code_is_accepted_once_across_all_nodes(cluster, iam, step, session):
    # A node that has not yet received the device would reject the code for the wrong reason.
    for node in NODES:
        assert cluster.client("iam", node, "/strong").list_mfa_devices(UserName="mia")["MFADevices"]

    def try_at(node: str):
        try:
            return session(step + 1, node)
        except ClientError as error:
            assert error.response["Error"]["Code"] == "AccessDenied", error
            return None

    with concurrent.futures.ThreadPoolExecutor(len(NODES)) as pool:
        sessions = [credentials for credentials in pool.map(try_at, NODES) if credentials]
    assert len(sessions) == 1
    sts = cluster.client_for("sts", sessions[0])
    wait_until(lambda: not error_code(sts.get_caller_identity), "n1 accepts the session")
    assert sts.get_caller_identity()["Arn"].endswith(":user/mia")


def test_only_a_session_with_a_code_satisfies_mfa_conditions(cluster, keys, step, session):
    credentials = session(step + 1)
    assert cluster.client_for("iam", credentials).list_users()["Users"]
    message = assert_error(
        "AccessDenied", 403, cluster.client_for("sts", credentials).get_session_token
    )
    assert message == "Cannot call GetSessionToken with session credentials", message
    # Long-term keys lack the condition key, and a session without a code may not call IAM.
    assert_error("AccessDenied", 403, cluster.client("iam", keys=keys).list_users)
    plain = cluster.client("sts", keys=keys).get_session_token(DurationSeconds=900)["Credentials"]
    without = {
        "keys": (plain["AccessKeyId"], plain["SecretAccessKey"]),
        "token": plain["SessionToken"],
    }
    assert_error("InvalidClientTokenId", 403, cluster.client("iam", **without).list_users)


def test_assume_role_that_requires_recent_mfa(cluster, iam, keys, step, serial, seed, session):
    trust = {
        "Effect": "Allow",
        "Principal": {"AWS": "arn:aws:iam::000000000001:user/mia"},
        "Action": "sts:AssumeRole",
        "Condition": {"NumericLessThan": {"aws:MultiFactorAuthAge": "300"}},
    }
    document = json.dumps({"Version": "2012-10-17", "Statement": trust})
    iam.create_role(RoleName="guarded", AssumeRolePolicyDocument=document)
    request = {"RoleArn": "arn:aws:iam::000000000001:role/guarded", "RoleSessionName": "mia"}
    sts = cluster.client("sts", keys=keys)
    assert_error("AccessDenied", 403, sts.assume_role, **request)
    assert cluster.client_for("sts", session(step + 1)).assume_role(**request)["AssumedRoleUser"]
    cluster.tidegate("cluster", "set-clock", "--advance", "30s", "--wait=all")
    code = one_time_code(seed, step + 2)
    assert sts.assume_role(**request, SerialNumber=serial, TokenCode=code)["AssumedRoleUser"][
        "Arn"
    ].endswith("/guarded/mia")


def test_resync_a_device_that_is_five_minutes_ahead(iam, step, serial, seed, session):
    iam.resync_mfa_device(UserName="mia", SerialNumber=serial, **codes(seed, step + 9, step + 10))
    assert session(step + 11)


def test_deactivate_and_delete_a_device(iam, ada, serial, enabled):
    assert "remove tokens" in assert_error("DeleteConflict", 409, iam.delete_user, UserName="mia")
    assert_error(
        "NoSuchEntity", 404, iam.deactivate_mfa_device, UserName="ada", SerialNumber=serial
    )
    iam.deactivate_mfa_device(UserName="mia", SerialNumber=serial)
    iam.delete_virtual_mfa_device(SerialNumber=serial)
    assert_error("NoSuchEntity", 404, iam.get_mfa_device, SerialNumber=serial)
    iam.delete_user(UserName="mia")


@pytest.fixture
def hardware_seed():
    return base64.b32encode(os.urandom(32))


@pytest.fixture
def hardware_token(cluster, hardware_seed):
    """A function that runs `tidegate hardware-token` and expects `error`, or success."""

    def run(args: str, stdin: bytes = hardware_seed, error: str = "") -> None:
        command = [
            cluster.program,
            "--profile",
            cluster.profile_path,
            "hardware-token",
            *args.split(),
            "--wait=all",
        ]
        result = subprocess.run(command, input=stdin, capture_output=True)
        assert result.returncode == bool(error) and error in result.stderr.decode(), result

    return run


@pytest.mark.replicated
def test_hardware_token_import_is_validated(hardware_token, hardware_seed):
    hardware_token("import GAHT1 -", error="the serial number must be")
    for wrong in (hardware_seed[:16], b"A" * 112, b"no seed!"):
        hardware_token(f"import {HARDWARE_SERIAL} -", wrong, error="the seed must be")
    hardware_token(f"import {HARDWARE_SERIAL} - --at n4", hardware_seed.lower() + b"\n")
    hardware_token(f"import {HARDWARE_SERIAL} -", error="already exists")


def test_virtual_device_operations_exclude_hardware_tokens(iam, hardware_token):
    hardware_token(f"import {HARDWARE_SERIAL} -")
    assert iam.list_virtual_mfa_devices()["VirtualMFADevices"] == []
    arn = f"arn:aws:iam::{ACCOUNT}:mfa/hardware:{HARDWARE_SERIAL}"
    for serial in (HARDWARE_SERIAL, arn, arn.replace("hardware", "HARDWARE")):
        assert_error("NoSuchEntity", 404, iam.delete_virtual_mfa_device, SerialNumber=serial)
    create = iam.create_virtual_mfa_device
    for path, name in (("/", "hardware:123456789"), ("/hardware:", "123456789")):
        assert_error("ValidationError", 400, create, Path=path, VirtualMFADeviceName=name)
    create(VirtualMFADeviceName=HARDWARE_SERIAL)


@pytest.mark.replicated
def test_hardware_token_lifecycle(cluster, iam, keys, step, hardware_token, hardware_seed):
    hardware_token(f"import {HARDWARE_SERIAL} - --at n4", hardware_seed.lower() + b"\n")
    iam.create_virtual_mfa_device(VirtualMFADeviceName=HARDWARE_SERIAL)
    sts = cluster.client("sts", keys=keys)
    token = {"UserName": "mia", "SerialNumber": HARDWARE_SERIAL}
    assert_error(
        "InvalidAuthenticationCode",
        403,
        iam.enable_mfa_device,
        **token,
        **codes(hardware_seed, step + 8, step + 9),
    )
    iam.enable_mfa_device(**token, **codes(hardware_seed, step - 1, step))
    (listed,) = iam.list_mfa_devices(UserName="mia")["MFADevices"]
    assert listed["SerialNumber"] == HARDWARE_SERIAL, listed
    iam.resync_mfa_device(**token, **codes(hardware_seed, step + 8, step + 9))
    code = {"SerialNumber": HARDWARE_SERIAL, "TokenCode": one_time_code(hardware_seed, step + 10)}
    sts.get_session_token(**code)
    assert_error("AccessDenied", 403, sts.get_session_token, **code)
    hardware_token(f"delete {HARDWARE_SERIAL}", error="Must deactivate first")
    iam.deactivate_mfa_device(**token)
    hardware_token(f"delete {HARDWARE_SERIAL}")
    hardware_token(f"delete {HARDWARE_SERIAL}", error="cannot be found")
