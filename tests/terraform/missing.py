"""Fails if the provider has an IAM resource that the stack has not made.

Usage: missing.py STACK, the folder of an applied stack.
"""

import json
import subprocess
import sys


def terraform(*words: str) -> str:
    return subprocess.check_output(["terraform", f"-chdir={sys.argv[1]}", *words], text=True)


(provider,) = json.loads(terraform("providers", "schema", "-json"))["provider_schemas"].values()
known = {name for name in provider["resource_schemas"] if name.startswith("aws_iam_")}
made = {address.split(".")[0] for address in terraform("state", "list").splitlines()}
missing = sorted(known - made)
print(f"{len(known)} kinds of IAM resources, not made: {missing or 'none'}")
sys.exit(1 if missing else 0)
