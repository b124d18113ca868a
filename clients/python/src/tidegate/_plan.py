"""Plans: the condition under which a principal may perform an action on resources of one type."""

import dataclasses
import enum
import functools
import re
import string
from collections.abc import Iterator, Mapping
from datetime import timedelta
from typing import Literal, TypeAlias, TypeVar

from ._errors import TidegateError, invalid
from ._proto import Message
from ._request import Tags, tag_values
from ._results import staleness_of
from ._values import parse_date, parse_number

T = TypeVar("T")
_LOWERCASE = str.maketrans(string.ascii_uppercase, string.ascii_lowercase)


class Operator(enum.Enum):
    """The operator of a comparison."""

    EXISTS = 1
    EQUALS = 2
    EQUALS_IGNORE_ASCII_CASE = 3
    LIKE = 4
    """`*` matches any text and `?` one character. A backslash makes the next one literal."""
    NUMBER_LESS_THAN = 5
    """Both numbers are rounded to a `float`. False if the tag is not a number."""
    NUMBER_LESS_THAN_EQUALS = 6
    NUMBER_GREATER_THAN = 7
    NUMBER_GREATER_THAN_EQUALS = 8
    DATE_LESS_THAN = 9
    """The value is in milliseconds since the Unix epoch. False if the tag is not a date."""
    DATE_GREATER_THAN_EQUALS = 10


@dataclasses.dataclass(frozen=True, slots=True)
class Comparison:
    """A test of a tag, or of the name if `tag` is None. It is false if the tag is missing."""

    tag: str | None
    operator: Operator
    value: str


@dataclasses.dataclass(frozen=True, slots=True)
class AllOf:
    """True if every operand is true."""

    operands: tuple["Filter", ...]


@dataclasses.dataclass(frozen=True, slots=True)
class AnyOf:
    """True if at least one operand is true."""

    operands: tuple["Filter", ...]


@dataclasses.dataclass(frozen=True, slots=True)
class Not:
    """True if the operand is false."""

    operand: "Filter"


Filter: TypeAlias = bool | Comparison | AllOf | AnyOf | Not


@dataclasses.dataclass(frozen=True, slots=True)
class Plan:
    """A filter that is true for exactly the resources that a check would allow."""

    filter: Filter
    token: str = ""
    staleness: timedelta | None = None
    node: str = ""
    decision_id: str = ""

    @property
    def kind(self) -> Literal["always", "never", "conditional"]:
        if isinstance(self.filter, bool):
            return "always" if self.filter else "never"
        return "conditional"

    def matches(self, name: str, tags: Tags | None = None) -> bool:
        """Evaluates the filter. `name` is the part of the resource's ARN after the prefix."""
        if not isinstance(name, str):
            raise invalid(f"the resource name {name!r} is not a string")
        return _evaluate(self.filter, name, by_lowercase_key(tag_values(tags or {})))

    def __bool__(self) -> bool:
        raise TypeError("a plan is neither true nor false: use `kind` or `matches`")


def by_lowercase_key(tags: Mapping[str, T]) -> dict[str, T]:
    folded = {key.translate(_LOWERCASE): value for key, value in tags.items()}
    if len(folded) < len(tags):
        raise invalid(f"tag keys must differ in more than case: {sorted(tags)}")
    return folded


def pattern_parts(pattern: str) -> Iterator[tuple[str, bool]]:
    """Yields each character of a `LIKE` pattern, and whether it is a wildcard."""
    characters = iter(pattern)
    for character in characters:
        if character != "\\":
            yield character, character in "*?"
        elif escaped := next(characters, ""):
            yield escaped, False
        else:
            raise _unsupported("a pattern that ends with a backslash")


@functools.lru_cache(maxsize=256)
def _regex(pattern: str) -> re.Pattern[str]:
    segments = [""]
    for character, is_wildcard in pattern_parts(pattern):
        if is_wildcard and character == "*":
            segments.append("")
        else:
            segments[-1] += "." if is_wildcard else re.escape(character)
    first, *rest = segments
    # The first occurrence of an inner segment is always best. Atomic groups rule out the others,
    # which would take exponential time.
    inner = "".join(f"(?>.*?{segment})" for segment in rest[:-1])
    return re.compile(first + inner + (f".*{rest[-1]}" if rest else ""), re.DOTALL)


def _evaluate(node: Filter, name: str, tags: Mapping[str, str]) -> bool:
    match node:
        case bool():
            return node
        case AllOf(operands):
            return all(_evaluate(operand, name, tags) for operand in operands)
        case AnyOf(operands):
            return any(_evaluate(operand, name, tags) for operand in operands)
        case Not(operand):
            return not _evaluate(operand, name, tags)
    actual = name if node.tag is None else tags.get(node.tag)
    return actual is not None and passes(node, actual)


def passes(node: Comparison, actual: str) -> bool:
    """Evaluates a comparison for the text of a name or tag."""
    match node.operator:
        case Operator.EXISTS:
            return True
        case Operator.EQUALS:
            return actual == node.value
        case Operator.EQUALS_IGNORE_ASCII_CASE:
            return actual.translate(_LOWERCASE) == node.value
        case Operator.LIKE:
            return _regex(node.value).fullmatch(actual) is not None
        case Operator.NUMBER_LESS_THAN:
            return parse_number(actual) < float(node.value)
        case Operator.NUMBER_LESS_THAN_EQUALS:
            return parse_number(actual) <= float(node.value)
        case Operator.NUMBER_GREATER_THAN:
            return parse_number(actual) > float(node.value)
        case Operator.NUMBER_GREATER_THAN_EQUALS:
            return parse_number(actual) >= float(node.value)
        case Operator.DATE_LESS_THAN:
            return parse_date(actual) < int(node.value)
        case Operator.DATE_GREATER_THAN_EQUALS:
            return parse_date(actual) >= int(node.value)


def _unsupported(what: str) -> TidegateError:
    return TidegateError("UNSUPPORTED_POLICY", f"the filter has {what}; upgrade tidegate-client")


def _to_filter(node: Message) -> Filter:
    match node.WhichOneof("node"):
        case "constant":
            return bool(node.constant)
        case "all_of" if node.all_of.operands:
            return AllOf(tuple(map(_to_filter, node.all_of.operands)))
        case "any_of" if node.any_of.operands:
            return AnyOf(tuple(map(_to_filter, node.any_of.operands)))
        case "negation":
            return Not(_to_filter(node.negation))
        case "comparison":
            test = node.comparison
            try:
                return Comparison(test.tag or None, Operator(test.operator), test.value)
            except ValueError:
                raise _unsupported(f"the unknown operator {test.operator}") from None
    raise _unsupported("an unknown kind of node")


def to_plan(response: Message) -> Plan:
    metadata = response.consistency_metadata
    staleness = staleness_of(metadata)
    condition = _to_filter(response.filter)
    return Plan(condition, metadata.token, staleness, metadata.node, metadata.decision_id)
