"""Builds account exports, and runs the offline `tidegate policy` commands on them."""

import json
import pathlib
import subprocess

PASSED, ERROR, FINDING, UNKNOWN, USAGE = 0, 1, 5, 6, 64

OWN = "111111111111"
IAM = f"arn:aws:iam::{OWN}"


def allow(action, resource="*", **elements) -> dict:
    return {"Effect": "Allow", "Action": action, "Resource": resource} | elements


def deny(action, resource="*", **elements) -> dict:
    return allow(action, resource, **elements) | {"Effect": "Deny"}


def trust(principal, action="sts:AssumeRole", **elements) -> dict:
    return {"Effect": "Allow", "Principal": principal, "Action": action} | elements


def policy(*statements: dict) -> dict:
    return {"Version": "2012-10-17", "Statement": list(statements)}


def inline(*statements: dict) -> list:
    return [{"PolicyName": "p", "PolicyDocument": policy(*statements)}] if statements else []


def user(name: str, *statements: dict, **members) -> dict:
    return {"Arn": f"{IAM}:user/{name}", "UserPolicyList": inline(*statements)} | members


def group(name: str, *statements: dict, **members) -> dict:
    identity = {"Arn": f"{IAM}:group/{name}", "GroupName": name}
    return identity | {"GroupPolicyList": inline(*statements)} | members


def role(name: str, trusted: dict, *statements: dict, **members) -> dict:
    identity = {"Arn": f"{IAM}:role/{name}", "AssumeRolePolicyDocument": policy(trusted)}
    return identity | {"RolePolicyList": inline(*statements)} | members


def managed(name: str, *statements: dict) -> dict:
    version = {"Document": policy(*statements), "IsDefaultVersion": True, "VersionId": "v1"}
    return {"Arn": f"{IAM}:policy/{name}", "PolicyVersionList": [version]}


def account(*entities: dict) -> dict:
    """Returns the authorization details of an account with these entities."""
    lists = {"UserDetailList": "user", "GroupDetailList": "group", "RoleDetailList": "role"}
    return {
        name: [entity for entity in entities if f":{kind}/" in entity["Arn"]]
        for name, kind in (lists | {"Policies": "policy"}).items()
    }


def run_policy(tidegate: str, folder: pathlib.Path, *args) -> subprocess.CompletedProcess:
    """Runs `tidegate policy` in `folder`. An argument that is a `dict` is passed as a JSON file."""
    words = []
    for index, arg in enumerate(args):
        if isinstance(arg, dict):
            (folder / f"input{index}.json").write_text(json.dumps(arg))
            arg = f"input{index}.json"
        words.append(str(arg))
    command = [tidegate, "policy", *words]
    return subprocess.run(command, cwd=folder, capture_output=True, text=True, check=False)
