"""The gateway's table of operations, compared with botocore's models. No cluster is needed."""

import functools
import json
import pathlib
import re
import tomllib

import botocore.session
import pytest

from support.tools import REPOSITORY

CRATE = REPOSITORY / "crates/protocols/mock"
GROUPS = tomllib.loads(pathlib.Path(__file__).with_name("unchecked_members.toml").read_text())

ROW_FIELDS = {
    "service",
    "op",
    "do",
    "keys",
    "sure",
    "deny",
    "http",
    "need",
    "in",
    "opaque",
    "policy",
}
RULE_FIELDS = {"action", "on", "when", "keys", "from"}
REFERENCE = re.compile(r"(?P<paths>!?[\w.,\[\]]+)(=[^|]*)?(\|(?P<conversion>\w+))?")
BUILT_IN = {"P", "R", "A", "*|leading", "*|attributes"}

READS = ("BatchDescribe", "BatchGet", "Describe", "Get", "List")
MEMBER_NAME = re.compile(
    r"[Rr]ole|InstanceProfile|[Cc]redentials$|(Id|ID|Identifier|Arn|ARN|^id|^arn)(s|List)?$"
)

model = functools.cache(botocore.session.get_session().get_service_model)


@functools.cache
def declared(file: str, pattern: str) -> set[str]:
    """Returns the words of a declaration in the gateway's source, in lowercase."""
    source = re.sub("//.*", "", (CRATE / "src/services" / file).read_text())
    found = re.findall(pattern, source, re.DOTALL)
    assert found, f"{file} no longer matches {pattern}"
    return set(re.findall(r"[\w-]+", " ".join(found).lower()))


@pytest.fixture(scope="module")
def rows():
    return list(map(json.loads, (CRATE / "data/operations.jsonl").read_text().splitlines()))


def references(templates) -> list[str]:
    return [name for template in templates for name in re.findall("{(.*?)}", template)]


def defects(row: dict):
    """Yields the parts of a row that the gateway would ignore or could not evaluate."""
    yield from row.keys() - ROW_FIELDS
    if row["sure"] not in {"hand", "name", "near", "look", "any", "guess"}:
        yield row["sure"]
    if not (row.get("do") or "deny" in row or row["sure"] == "guess"):
        yield "no rules"
    templates, used = [row.get("policy", {}).get("on", "*")], [*row.get("keys", {}).values()]
    for rule in row.get("do", []):
        yield from rule.keys() - RULE_FIELDS
        if not re.fullmatch(r"[a-z0-9-]+:\w+", rule["action"]):
            yield rule["action"]
        when = rule.get("when", "?A")
        if not when.startswith(("?", "!")):
            yield when
        templates += rule["on"]
        used += [when[1:], *rule.get("from", {}).values()]
    yield from (text for text in templates if not re.fullmatch(r"([^{}]|{[^{}]+})+", text))
    conversions = declared("convert.rs", "enum Conversion {(.*?)}")
    for text in {*used, *references(templates)} - BUILT_IN:
        match = REFERENCE.fullmatch(text)
        if not match or match["conversion"] not in {None, *conversions}:
            yield text


def identifiers(shape, path=(), parents=()):
    """Yields the paths of the members that look like a role, an ID or an ARN."""
    if shape is None or shape.name in parents:
        return
    if shape.type_name == "structure":
        for name, member in shape.members.items():
            # Rules name a nested member as on the wire, where EC2's lists are singular.
            is_singular = path and member.serialization.get("name") == name.removesuffix("s")
            part = name.removesuffix("s") if is_singular else name
            yield from identifiers(member, (*path, part), (*parents, shape.name))
    elif shape.type_name in {"list", "map"}:
        inner = shape.member if shape.type_name == "list" else shape.value
        yield from identifiers(inner, path, parents)
    elif shape.type_name == "string" and not shape.enum:
        # EC2 has members such as `Groups`, whose elements are of the shape `SecurityGroupId`.
        if MEMBER_NAME.search(path[-1]) or MEMBER_NAME.search(shape.name):
            yield ".".join(path)


def is_fully_checked_write(row: dict) -> bool:
    services = declared("catalog.rs", r"const (?:DEFAULT|DEVELOPMENT):.*?= \[(.*?)\]")
    always = [text for rule in row.get("do", []) if "when" not in rule for text in rule["on"]]
    is_denied = "deny" in row or row["sure"] == "guess" or "{!" in "".join(always)
    is_reviewed = row["sure"] == "hand" if row["service"] == "ec2" else row["service"] in services
    return is_reviewed and not is_denied and not row["op"].startswith(READS)


def unchecked(row: dict):
    """Yields the identifiers that are in no rule's resource. A condition key is not a check."""
    checked = tuple(
        path.replace("[]", "").lstrip("!") + "."
        for rule in row["do"]
        for text in references(rule["on"])
        for path in REFERENCE.fullmatch(text)["paths"].split(",")
    )
    for path in identifiers(model(row["service"]).operation_model(row["op"]).input_shape):
        if not f"{path}.".startswith(checked):
            yield f"{row['op']}.{path}"


def compare_with_list(rows) -> tuple[list[str], list[str]]:
    """Returns the unchecked members that are not listed, and the entries that match no member."""
    listed = set()
    for group in GROUPS["group"]:
        assert group["reason"]
        for service in group.keys() - {"reason"}:
            listed.update(f"{service}:{name}" for name in group[service].split())
    missing, used = [], set()
    for row in filter(is_fully_checked_write, rows):
        for member in unchecked(row):
            parts = member.split(".")
            runs = (parts[start:end] for end in range(2, len(parts) + 1) for start in range(end))
            names = {f"{row['service']}:{'.'.join(run)}" for run in runs}
            used |= names
            if not names & listed:
                missing.append(f"{row['service']}:{member}")
    return missing, sorted(listed - used)


def test_every_row_is_well_formed(rows):
    assert [(row["service"], row["op"], part) for row in rows for part in defects(row)] == []
    assert len({(row["service"], row["op"]) for row in rows}) == len(rows), "a row is repeated"


@pytest.mark.parametrize(
    "change",
    [
        {"on": ["{Name|nothing}"]},
        {"on": ["{Name"]},
        {"from": {"sqs:Key": "Name|nothing"}},
        {"when": "Name"},
        {"if": "?Name"},
    ],
)
def test_a_malformed_rule_is_found(change):
    rule = {"action": "sqs:CreateQueue", "on": ["{Name|name}"]}
    assert len([*defects({"sure": "hand", "do": [rule, rule | change]})]) == 1


def test_every_identifier_is_checked_or_listed(rows):
    missing, stale = compare_with_list(rows)
    assert not missing, f"add a rule, or an entry in unchecked_members.toml: {' '.join(missing)}"
    assert not stale, f"remove from unchecked_members.toml: {' '.join(stale)}"


def test_a_missing_rule_and_a_stale_entry_are_found(rows):
    row = next(row for row in rows if (row["service"], row["op"]) == ("lambda", "CreateFunction"))
    rules = [rule for rule in row["do"] if rule["action"] != "iam:PassRole"]
    missing, stale = compare_with_list([row | {"do": rules}])
    assert missing == ["lambda:CreateFunction.Role"]
    assert "lambda:RevisionId" in stale
