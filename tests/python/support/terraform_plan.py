"""Builds the output of `terraform show -json` from two configurations, without Terraform.

A configuration maps the addresses of a root module to their attributes. A policy is a `dict`.
The format follows Terraform 1.15 with version 6 of the AWS provider. It omits `planned_values`.
"""

import dataclasses
import json
import re

from support.analysis import IAM, OWN

REGION = "eu-west-1"
PROVIDER = "registry.terraform.io/hashicorp/aws"
UNKNOWN = object()
# The attributes that the provider computes. They are unknown while a resource is new.
COMPUTED = {
    "aws_iam_role": {"arn": IAM + ":role/{name}", "inline_policy": [], "managed_policy_arns": []},
    "aws_iam_user": {"arn": IAM + ":user/{name}"},
    "aws_iam_policy": dict.fromkeys(["arn", "id"], IAM + ":policy/{name}"),
    "aws_iam_role_policy": {"id": "{role}:{name}"},
    "aws_iam_user_policy": {"id": "{user}:{name}"},
    "aws_iam_policy_document": {"json": "", "minified_json": ""},
    "aws_s3_bucket": {"arn": "arn:aws:s3:::{bucket}", "id": "{bucket}", "policy": ""},
    "aws_sqs_queue": {"arn": f"arn:aws:sqs:{REGION}:{OWN}:{{name}}", "policy": ""}
    | dict.fromkeys(["id", "url"], f"https://sqs.{REGION}.amazonaws.com/{OWN}/{{name}}"),
    "aws_sns_topic": dict.fromkeys(["arn", "id"], f"arn:aws:sns:{REGION}:{OWN}:{{name}}"),
    "aws_kms_key": {"arn": f"arn:aws:kms:{REGION}:{OWN}:key/1234", "id": "1234", "key_id": "1234"},
    "aws_secretsmanager_secret": {"arn": f"arn:aws:secretsmanager:{REGION}:{OWN}:secret:a-bcdefg"},
    "aws_lambda_function": {"arn": f"arn:aws:lambda:{REGION}:{OWN}:function:{{function_name}}"},
    "aws_organizations_policy": {"id": "p-{name}"},
}
DEFAULTS = {
    "aws_iam_role": {"path": "/", "permissions_boundary": None, "tags": None},
    "aws_iam_user": {"path": "/", "permissions_boundary": None, "tags": None},
    "aws_iam_policy": {"path": "/", "tags": None},
    "aws_organizations_policy": {"type": "SERVICE_CONTROL_POLICY"},
}


@dataclasses.dataclass
class Ref:
    """An expression that refers to an attribute. It is unknown if the attribute is."""

    target: str


@dataclasses.dataclass
class Sensitive:
    """An attribute whose value derives from a sensitive variable."""

    value: object


def identity(address: str) -> dict:
    data, kind, name, key = re.fullmatch(r"(data\.)?(\w+)\.(\w+)(?:\[(.*)\])?", address).groups()
    fields = {"address": address, "mode": "data" if data else "managed", "type": kind, "name": name}
    return fields | ({"index": json.loads(key)} if key else {})


def evaluate(value, state: dict):
    match value:
        case Ref(target):
            address, attribute = target.rsplit(".", 1)
            return state[address].get(attribute, UNKNOWN)
        case Sensitive(inner):
            return evaluate(inner, state)
        case {"Statement": _}:
            return json.dumps(value, separators=(",", ":"), sort_keys=True)
        case dict():
            return {name: evaluate(each, state) for name, each in value.items()}
        case list():
            return [evaluate(each, state) for each in value]
    return value


def values(configuration: dict, existing) -> dict:
    """Evaluates a configuration in order. Only the `existing` addresses have computed values."""
    state = {}
    for address, attributes in configuration.items():
        kind = identity(address)["type"]
        given = DEFAULTS.get(kind, {}) | evaluate(attributes, state)
        if re.match("aws_(?!iam|organizations)", kind):
            given["region"] = REGION
        for name, value in ({"id": given.get("name", "id")} | COMPUTED.get(kind, {})).items():
            given.setdefault(
                name, (value and value.format(**given)) if address in existing else UNKNOWN
            )
        state[address] = given
    return state


def known(value):
    if isinstance(value, dict):
        return {name: known(each) for name, each in value.items() if each is not UNKNOWN}
    if isinstance(value, list):
        return [known(each) for each in value]
    return None if value is UNKNOWN else value


def marks(value, is_marked):
    """Returns the shape of `value`, as in `after_unknown` and `after_sensitive`."""
    if isinstance(value, dict) and "Statement" not in value:
        pairs = ((name, marks(each, is_marked)) for name, each in value.items())
        return {name: mark for name, mark in pairs if mark is not False}
    return (
        [marks(each, is_marked) for each in value] if isinstance(value, list) else is_marked(value)
    )


def sensitive(attributes):
    return marks(attributes, lambda value: isinstance(value, Sensitive))


def expressions(attributes: dict) -> dict:
    return {name: expression(value) for name, value in attributes.items()}


def expression(value):
    match value:
        case Ref(target) | [Ref(target)]:
            return {"references": [target, target.rsplit(".", 1)[0]]}
        case Sensitive():
            return {"references": ["var.secret"]}
        case {"Statement": _} | [{"Statement": _}, *_]:
            return {}  # A plan does not show function calls, such as `jsonencode`.
        case [dict(), *_]:
            return [expressions(block) for block in value]
    return {"constant_value": value}


def plan(before: dict, after: dict, moved: dict | None = None, secret: str = "") -> dict:
    """Returns the plan from `before` to `after`. `moved` maps old addresses to new ones.

    Every data source is deferred. `secret` is the value of a sensitive variable.
    """
    moved = moved or {}
    before = {moved.get(address, address): each for address, each in before.items()}
    old, new = values(before, before), values(after, before)
    changes, prior, configured = [], [], {}
    for address in sorted(old | new):
        fields = identity(address) | {"provider_name": PROVIDER}
        if address in old:
            action = "delete" if address not in new else "update"
            secrets = sensitive(before[address])
            prior.append(fields | {"values": old[address], "sensitive_values": secrets})
        else:
            action = "read" if fields["mode"] == "data" else "create"
        fields |= {"previous_address": source for source in moved if moved[source] == address}
        fields["change"] = {
            "actions": ["no-op" if old.get(address) == new.get(address) else action],
            "before": old.get(address),
            "after": known(new.get(address)),
            "after_unknown": marks(new.get(address, {}), lambda value: value is UNKNOWN),
            "before_sensitive": sensitive(before.get(address)),
            "after_sensitive": sensitive(after.get(address)),
        }
        changes.append(fields)
    for address, attributes in after.items():
        block = address.partition("[")[0]
        body = {"provider_config_key": "aws", "expressions": expressions(attributes)}
        configured[block] = identity(block) | body
    provider = {
        "name": "aws",
        "full_name": PROVIDER,
        "expressions": expressions({"region": REGION}),
    }
    module = {"resources": list(configured.values())}
    result = {
        "format_version": "1.2",
        "planned_values": {"root_module": {}},
        "terraform_version": "1.15.5",
        "configuration": {"provider_config": {"aws": provider}, "root_module": module},
        "applyable": old != new,
        "complete": True,
        "errored": False,
    }
    if changes:
        result["resource_changes"] = changes
    if prior:
        result["prior_state"] = {"values": {"root_module": {"resources": prior}}}
    if secret:
        result["variables"] = {"secret": {"value": secret}}
        module["variables"] = {"secret": {"sensitive": True}}
    return result
