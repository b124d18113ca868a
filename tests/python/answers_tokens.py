"""A part of `answers.py`: a hardware token, from its import to its deletion."""

import base64
import os
import subprocess
import time

from aws_clients import Cluster, one_time_code, refused

SERIAL = "GAHT12345678"


def hardware_tokens(program: str, profile: str) -> None:
    cluster, seed = Cluster(profile), base64.b32encode(os.urandom(32))
    iam = cluster.client("iam", path="/read-your-writes")

    def token(words: str, stdin: bytes = seed, error: str = "") -> None:
        command = [program, "--profile", profile, "hardware-token", *words.split(), "--wait=all"]
        done = subprocess.run(command, input=stdin, capture_output=True)
        assert done.returncode == bool(error) and error in done.stderr.decode(), done

    def codes(last: int) -> dict:
        return {f"AuthenticationCode{n}": one_time_code(seed, last - 2 + n) for n in (1, 2)}

    user = iam.create_user(UserName="holder")["User"]["Arn"]
    key = iam.create_access_key(UserName="holder")["AccessKey"]
    sts = cluster.client("sts", keys=(key["AccessKeyId"], key["SecretAccessKey"]))
    virtual = iam.list_virtual_mfa_devices()["VirtualMFADevices"]
    token("import GAHT1 -", error="a serial number has")
    for wrong in (seed[:16], b"A" * 112, b"no seed!"):
        token(f"import {SERIAL} -", wrong, error="a seed has")
    token(f"import {SERIAL} - --at n4", seed.lower() + b"\n")
    token(f"import {SERIAL} -", error="already exists")

    # The calls for virtual devices do not reach a token.
    assert iam.list_virtual_mfa_devices()["VirtualMFADevices"] == virtual
    arn = user.replace("user/holder", f"mfa/hardware:{SERIAL}")
    for serial in (SERIAL, arn, arn.replace("hardware", "HARDWARE")):
        refused("NoSuchEntity", 404, iam.delete_virtual_mfa_device, SerialNumber=serial)
    create = iam.create_virtual_mfa_device
    for path, name in (("/", "hardware:123456789"), ("/hardware:", "123456789")):
        refused("ValidationError", 400, create, Path=path, VirtualMFADeviceName=name)
    create(VirtualMFADeviceName=SERIAL)

    held, step = {"UserName": "holder", "SerialNumber": SERIAL}, int(time.time()) // 30
    refused("InvalidAuthenticationCode", 403, iam.enable_mfa_device, **held, **codes(step + 9))
    iam.enable_mfa_device(**held, **codes(step))
    (listed,) = iam.list_mfa_devices(UserName="holder")["MFADevices"]
    assert listed["SerialNumber"] == SERIAL, listed
    iam.resync_mfa_device(**held, **codes(step + 9))
    code = {"SerialNumber": SERIAL, "TokenCode": one_time_code(seed, step + 10)}
    sts.get_session_token(**code)
    refused("AccessDenied", 403, sts.get_session_token, **code)
    token(f"delete {SERIAL}", error="Must deactivate first")
    iam.deactivate_mfa_device(**held)
    token(f"delete {SERIAL}")
    token(f"delete {SERIAL}", error="cannot be found")
