"""Fails if the provider has an IAM resource type that the stack does not use.

Usage: missing.py STACK, the directory of an applied stack.
"""

import json
import subprocess
import sys


def terraform(*args: str) -> str:
    return subprocess.check_output(["terraform", f"-chdir={sys.argv[1]}", *args], text=True)


(provider,) = json.loads(terraform("providers", "schema", "-json"))["provider_schemas"].values()
known = {name for name in provider["resource_schemas"] if name.startswith("aws_iam_")}
created = {address.split(".")[0] for address in terraform("state", "list").splitlines()}
missing = sorted(known - created)
print(f"{len(known)} IAM resource types, not covered: {missing or 'none'}")
sys.exit(1 if missing else 0)
