"""Converts a plan to a SQLAlchemy filter, for SQLite, PostgreSQL, MySQL and MariaDB.

The filter agrees with checks that send each column's value as SQLAlchemy reads it. It compares code
points, whatever the columns' collations, and a NULL is a missing tag.
"""

import math
from collections.abc import Callable, Mapping
from typing import Any, TypeAlias

import sqlalchemy as sa

from . import _sql
from ._columns import Expression, Source, UtcDateTime, to_source
from ._errors import TidegateError, invalid
from ._plan import AllOf, AnyOf, Comparison, Filter, Not, Operator, Plan, by_lowercase_key, passes
from ._sql import unsupported

__all__ = ["in_utc", "to_filter"]

Column: TypeAlias = sa.SQLColumnExpression[Any]
Condition: TypeAlias = sa.ColumnElement[bool]

# SQLite limits an expression's depth to 1,000, and each operand of a chain adds a level.
_CHAIN_MAX = 100
_TEXT_OPERATORS = (Operator.EQUALS, Operator.EQUALS_IGNORE_ASCII_CASE, Operator.LIKE)
_DATE_OPERATORS = (Operator.DATE_LESS_THAN, Operator.DATE_GREATER_THAN_EQUALS)
_UPPER_BOUNDS = (
    Operator.NUMBER_LESS_THAN,
    Operator.NUMBER_LESS_THAN_EQUALS,
    Operator.DATE_LESS_THAN,
)


def to_filter(
    plan: Plan, *, name: Column | None = None, tags: Mapping[str, Column | None] | None = None
) -> Condition:
    """Returns a `WHERE` condition that selects the rows that the plan allows.

    Args:
        name: The column with the part of the resource's ARN after the plan's prefix.
        tags: The column for each tag, or `None` for a tag that no row has. A column can be a
            string, enum, UUID, boolean, number, date or timestamp. It can also be an expression of
            such a type, such as a scalar subquery, but not a cast or a JSON field.

    Raises:
        TidegateError: The plan tests a tag or name that has no column, or whose column does not fit
            the operator (`UNSUPPORTED_POLICY`), or a column has another type (`VALIDATION_ERROR`).
    """
    columns: dict[str | None, Column | None] = {} if name is None else {None: name}
    columns.update(by_lowercase_key(tags or {}).items())
    sources = {key: None if c is None else to_source(c) for key, c in columns.items()}
    # These exclude the rows whose values cannot be compared.
    guards: dict[tuple[str | None, bool], list[Condition]] = {}

    def convert(node: Filter) -> Condition:
        match node:
            case bool():
                return sa.true() if node else sa.false()
            case AllOf(operands):
                return _join(sa.and_, [sa.true(), *map(convert, operands)])
            case AnyOf(operands):
                return _join(sa.or_, [sa.false(), *map(convert, operands)])
            case Not(operand):
                return sa.not_(convert(operand))
        if node.tag not in sources:
            advice = "pass `name`" if node.tag is None else "add it to `tags`, as `None` if unused"
            raise unsupported(
                f"a policy tests {_what(node)}, but `to_filter` has no column for it: {advice}"
            )
        if (source := sources[node.tag]) is None:
            return sa.false()
        if (key := (node.tag, node.operator is Operator.LIKE)) not in guards:
            guards[key] = _guards(source, has_pattern=key[1])
        # With this test first, a comparison is never NULL, so its negation is exact.
        return sa.and_(source.column.is_not(None), *_compare(source, node))

    return sa.and_(convert(plan.filter), *(guard for each in guards.values() for guard in each))


def in_utc(column: Column) -> Column:
    """Declares that a timestamp column without a time zone stores times in UTC.

    Checks must then send `value.replace(tzinfo=UTC)`.
    """
    kind: sa.types.TypeEngine[Any] = column.label(None).type
    if not isinstance(getattr(kind, "impl_instance", kind), sa.DateTime):
        raise invalid(f"`in_utc` needs a timestamp, but {column} has the type {kind!r}")
    return sa.type_coerce(column, UtcDateTime())


def _join(operator: Callable[..., Condition], operands: list[Condition]) -> Condition:
    if len(operands) <= _CHAIN_MAX:
        return operator(*operands)
    starts = range(0, len(operands), _CHAIN_MAX)
    return _join(operator, [_sql.Group(operator(*operands[i : i + _CHAIN_MAX])) for i in starts])


def _what(node: Comparison) -> str:
    return "the resource name" if node.tag is None else f"the tag `{node.tag}`"


def _guards(source: Source, has_pattern: bool) -> list[Condition]:
    if source.members is not None:
        return [_join(sa.or_, [source.column.is_(None), *(test for _, test in source.members)])]
    if source.text is None:
        return []
    return [_sql.IsText(source.text), *([_sql.IsMatchable(source.text)] if has_pattern else [])]


def _compare(source: Source, node: Comparison) -> list[Condition]:
    """Returns conditions that together equal the comparison, if the column is not NULL."""
    if node.operator is Operator.EXISTS:
        return []
    if source.members is not None:
        tests = [test for text, test in source.members if passes(node, text)]
        return [_join(sa.or_, [sa.false(), *tests])]
    if node.operator in _TEXT_OPERATORS:
        if source.text is None:
            # Set operators test for an empty value, which no number or date is.
            if not node.value:
                return [sa.false()]
            raise _mismatch(source, node, "string")
        return _compare_text(source.text, node)
    if node.operator in _DATE_OPERATORS:
        if source.millis is None:
            raise _mismatch(source, node, "date")
        return [_compare_order(source.millis, node, sa.literal(int(node.value), sa.BigInteger))]
    if source.number is None:
        raise _mismatch(source, node, "number")
    bound = float(node.value)
    # For doubles, `<= x` is the same as `<` the next one.
    if node.operator in (Operator.NUMBER_LESS_THAN_EQUALS, Operator.NUMBER_GREATER_THAN):
        bound = math.nextafter(bound, math.inf)
    return [_compare_order(source.number, node, sa.literal(bound, _sql.Threshold(source.digits)))]


def _mismatch(source: Source, node: Comparison, kind: str) -> TidegateError:
    return unsupported(
        f"a policy compares {_what(node)} as a {kind}, but its column has the type "
        f"{source.column.type!r}: use a column of {kind}s, or change the policy's operator"
    )


def _compare_order(value: Expression, node: Comparison, bound: Expression) -> Condition:
    test = value < bound if node.operator in _UPPER_BOUNDS else value >= bound
    return sa.func.coalesce(test, sa.false())


def _compare_text(text: Expression, node: Comparison) -> list[Condition]:
    value = node.value
    # SQLite's GLOB treats the last three as the same character.
    forbidden = "\0\ufffd\ufffe\uffff" if node.operator is Operator.LIKE else "\0"
    if any(character in value for character in forbidden):
        raise unsupported(f"the value {value!r} has a character that SQL cannot compare exactly")
    if node.operator is Operator.LIKE:
        return [_sql.Like(text, sa.literal(value, _sql.Pattern()))]
    if node.operator is Operator.EQUALS_IGNORE_ASCII_CASE:
        return [_sql.EqualsIgnoreCase(text, sa.literal(value))]
    # The plain comparison can use an index, but may also match other values.
    return [text == value, _sql.Equals(text, sa.literal(value))]
