"""Reads `[template, parameters, region]` as JSON, and prints the expanded template or an error."""

# ruff: noqa: E402
import sys

# Before Python 3.11, PYTHONSAFEPATH does not keep the current directory out of the path.
sys.path[:] = filter(None, sys.path)

import contextlib
import json
import os
import resource
import types

SAM = "AWS::Serverless-2016-10-31"
REJECTED = 3
LIMITS = {resource.RLIMIT_AS: 1 << 30, resource.RLIMIT_CPU: 30, resource.RLIMIT_CORE: 0}


def fail(message, code=REJECTED):
    print(message)
    sys.exit(code)


def deny_network(event, _arguments):
    if event.startswith("socket."):
        raise PermissionError("the translator cannot use the network")


def deny_client(*_arguments, **_options):
    fail("the Serverless Application Repository is not available. Use an S3 URL as the Location")


def expand(template, given):
    import boto3
    from samtranslator.model.exceptions import InvalidDocumentException
    from samtranslator.translator.transform import transform

    boto3.client = deny_client
    declared, transforms = template.get("Parameters") or {}, template["Transform"]
    # A default must not stand in for a value that only the deployment determines.
    values, template["Parameters"] = {}, {name: dict(slot) for name, slot in declared.items()}
    for name, slot in template["Parameters"].items():
        value = given.get(name, slot.pop("Default", None))
        if value is not None and not slot.get("Type", "").startswith("AWS::SSM::Parameter::Value"):
            values[name] = value
    try:
        # The translator has its own list of AWS managed policies, and asks the loader for others.
        result = transform(template, values, types.SimpleNamespace(load=dict))
    except InvalidDocumentException as error:
        fail(" ".join(each.message for each in [error, *error.causes]))
    result["Parameters"] = declared
    if isinstance(transforms, list):
        result["Transform"] = [each for each in transforms if each not in (SAM, {"Name": SAM})]
    return result


for kind, limit in LIMITS.items():
    # The limit can be lower already.
    with contextlib.suppress(ValueError):
        resource.setrlimit(kind, (limit, limit))
sys.addaudithook(deny_network)
source, parameters, os.environ["AWS_DEFAULT_REGION"] = json.load(sys.stdin)
os.environ.update(AWS_CONFIG_FILE=os.devnull, AWS_SHARED_CREDENTIALS_FILE=os.devnull)
try:
    print(json.dumps(expand(source, parameters), separators=(",", ":")))
except ImportError as error:
    fail(error, code=1)
except Exception as error:
    fail(f"Internal transform failure: {error!r}")
