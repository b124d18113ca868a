"""Converts a plan to a SQLAlchemy filter, for SQLite, PostgreSQL, MySQL and MariaDB.

The filter compares code points, whatever the columns' collations, and a NULL is a missing tag.
"""

import string
from collections.abc import Callable, Mapping
from typing import Any, TypeAlias

import sqlalchemy as sa
from sqlalchemy.ext.compiler import compiles
from sqlalchemy.sql.functions import FunctionElement

from ._errors import TidegateError, invalid
from ._plan import AllOf, AnyOf, Filter, Not, Operator, Plan, by_lowercase_key, pattern_parts

__all__ = ["to_filter"]

Column: TypeAlias = sa.SQLColumnExpression[Any]

# SQLite limits an expression's depth to 1,000, and each operand of a chain adds a level.
_CHAIN_MAX = 100


def to_filter(
    plan: Plan, *, name: Column | None = None, tags: Mapping[str, Column | None] | None = None
) -> sa.ColumnElement[bool]:
    """Returns a `WHERE` condition that selects the rows that the plan allows.

    Args:
        name: The column with the part of the resource's ARN after the plan's prefix.
        tags: The column for each tag, or `None` for a tag that no row has. Columns must be
            strings, integers or booleans. Any SQL expression will do, such as a scalar subquery.

    Raises:
        TidegateError: The plan tests a tag or name without a column (`UNSUPPORTED_POLICY`), or a
            column has another type (`VALIDATION_ERROR`).
    """
    columns: dict[str | None, Column | None] = {} if name is None else {None: name}
    columns.update(by_lowercase_key(tags or {}).items())
    texts = {key: None if column is None else _as_text(column) for key, column in columns.items()}
    guards: dict[str | None, sa.ColumnElement[bool]] = {}

    def convert(node: Filter) -> sa.ColumnElement[bool]:
        match node:
            case bool():
                return sa.true() if node else sa.false()
            case AllOf(operands):
                return _join(sa.and_, [sa.true(), *map(convert, operands)])
            case AnyOf(operands):
                return _join(sa.or_, [sa.false(), *map(convert, operands)])
            case Not(operand):
                return sa.not_(convert(operand))
        if node.tag not in texts:
            what = "the resource name" if node.tag is None else f"the tag `{node.tag}`"
            raise _unsupported(f"a policy tests {what}, but `to_filter` has no column for it")
        if (text := texts[node.tag]) is None:
            return sa.false()
        if node.operator is Operator.LIKE:
            guards[node.tag] = _IsMatchable(text)
        # With this test first, a comparison is never NULL, so its negation is exact.
        return sa.and_(text.is_not(None), *_compare(text, node.operator, node.value))

    return sa.and_(convert(plan.filter), *guards.values())


def _join(
    operator: Callable[..., sa.ColumnElement[bool]], operands: list[sa.ColumnElement[bool]]
) -> sa.ColumnElement[bool]:
    if len(operands) <= _CHAIN_MAX:
        return operator(*operands)
    starts = range(0, len(operands), _CHAIN_MAX)
    return _join(operator, [_Group(operator(*operands[i : i + _CHAIN_MAX])) for i in starts])


def _unsupported(message: str) -> TidegateError:
    return TidegateError("UNSUPPORTED_POLICY", message)


def _as_text(column: Column) -> sa.ColumnElement[str]:
    expression: sa.ColumnElement[Any] = column.label(None).element
    kind = expression.type
    if isinstance(kind, sa.Integer):
        return sa.cast(expression, sa.String)
    if isinstance(kind, sa.Boolean):
        # A cast would yield `1` in SQLite and MySQL, where a check sends `true`.
        true, false = (sa.literal_column(text, sa.String) for text in ("'true'", "'false'"))
        return sa.case((expression == sa.false(), false), (expression.is_not(None), true))
    # The database's text for these differs from the value that the application sees.
    if isinstance(kind, sa.String) and not isinstance(kind, sa.Enum | sa.CHAR | sa.NCHAR):
        return expression
    raise invalid(f"{column} has the type {kind!r}: cast it to the string that checks use")


def _compare(
    text: sa.ColumnElement[str], operator: Operator, value: str
) -> list[sa.ColumnElement[bool]]:
    # SQLite's GLOB treats the last three as the same character.
    forbidden = "\0\ufffd\ufffe\uffff" if operator is Operator.LIKE else "\0"
    if any(character in value for character in forbidden):
        raise _unsupported(f"the value {value!r} has a character that SQL cannot compare exactly")
    match operator:
        case Operator.EXISTS:
            return []
        case Operator.EQUALS:
            # The plain comparison can use an index, but may also match other values.
            return [text == value, _Equals(text, sa.literal(value))]
        case Operator.EQUALS_IGNORE_ASCII_CASE:
            return [_EqualsIgnoreCase(text, sa.literal(value))]
        case Operator.LIKE:
            return [_Like(text, sa.literal(value, _Pattern()))]


class _Pattern(sa.TypeDecorator[str]):
    """A plan's pattern, which is sent in the syntax of GLOB or LIKE."""

    impl = sa.String
    cache_ok = True

    def process_bind_param(self, value: str | None, dialect: sa.Dialect) -> str:
        if dialect.name == "sqlite":
            wildcards, literals = {"*": "*", "?": "?"}, {c: f"[{c}]" for c in "*?["}
        else:
            wildcards, literals = {"*": "%", "?": "_"}, {c: f"!{c}" for c in "%_!"}
        parts = pattern_parts(value or "")
        return "".join(wildcards[c] if is_wild else literals.get(c, c) for c, is_wild in parts)


class _Test(FunctionElement[bool]):
    """A condition with a SQL template for each dialect."""

    type = sa.Boolean()
    inherit_cache = True
    templates: dict[str, str]


_PG_TEXT = 'CAST({0} AS TEXT) COLLATE "C"'
_MYSQL_TEXT = "CONVERT({0} USING utf8mb4)"
_MYSQL_VALUE = "CAST(CONVERT({1} USING utf8mb4) AS BINARY)"
# MySQL's LOWER also converts letters outside ASCII.
_MYSQL_LOWER = "REPLACE(" * 26 + f"CAST({_MYSQL_TEXT} AS BINARY)"
_MYSQL_LOWER += "".join(f", '{c}', '{c.lower()}')" for c in string.ascii_uppercase)


class _Group(_Test):
    """Parentheses that SQLAlchemy does not remove."""

    inherit_cache = True
    templates = {"sqlite": "{0}", "postgresql": "{0}", "mysql": "{0}"}


class _Equals(_Test):
    inherit_cache = True
    templates = {
        "sqlite": "({0}) COLLATE BINARY = {1}",
        "postgresql": f"{_PG_TEXT} = {{1}}",
        "mysql": f"CAST({_MYSQL_TEXT} AS BINARY) = {_MYSQL_VALUE}",
    }


class _EqualsIgnoreCase(_Test):
    inherit_cache = True
    templates = {
        "sqlite": "({0}) COLLATE NOCASE = {1}",
        "postgresql": f"lower({_PG_TEXT}) = {{1}}",
        "mysql": f"{_MYSQL_LOWER} = {_MYSQL_VALUE}",
    }


class _Like(_Test):
    inherit_cache = True
    templates = {
        "sqlite": "({0}) GLOB {1}",
        "postgresql": f"{_PG_TEXT} LIKE {{1}} ESCAPE '!'",
        "mysql": f"{_MYSQL_TEXT} COLLATE utf8mb4_bin LIKE CONVERT({{1}} USING utf8mb4) ESCAPE '!'",
    }


class _IsMatchable(_Test):
    """False for text that a pattern cannot be applied to. SQLite's GLOB stops at a NUL."""

    inherit_cache = True
    templates = {
        "sqlite": "coalesce(instr({0}, char(0)), 0) = 0",
        "postgresql": "true",
        "mysql": "true",
    }


@compiles(_Test)
def _compile(element: _Test, compiler: Any, **options: Any) -> str:
    dialect = compiler.dialect.name
    # `str(statement)` uses the dialect "default".
    template = element.templates.get(
        {"mariadb": "mysql", "default": "sqlite"}.get(dialect, dialect)
    )
    if template is None:
        raise _unsupported(f"plans cannot be converted exactly for the SQL dialect `{dialect}`")
    operands = [compiler.process(c, **options) for c in element.clauses] if "{" in template else []
    return f"({template.format(*operands)})"
