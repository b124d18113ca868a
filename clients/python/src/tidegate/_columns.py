"""What a check sends for the values of a SQLAlchemy column, as SQL expressions."""

import dataclasses
from collections.abc import Mapping
from typing import Any, TypeAlias

import sqlalchemy as sa
from sqlalchemy.engine.default import DefaultDialect
from sqlalchemy.sql import visitors

from . import _sql
from ._errors import TidegateError, invalid
from ._request import tag_values

Expression: TypeAlias = sa.ColumnElement[Any]
Type: TypeAlias = sa.types.TypeEngine[Any]

# Subclasses come before their base classes.
_FAMILIES = (
    *(sa.Enum, sa.CHAR, sa.NCHAR, sa.String, sa.Uuid, sa.Boolean),
    *(sa.Integer, sa.Float, sa.Numeric, sa.DateTime, sa.Date, sa.JSON),
)
_READ_HOOKS = ("process_result_value", "result_processor", "column_expression")
_OWN_COLUMN = (
    "store the value in a text, numeric, boolean or date column of its own, such as a generated "
    "column, and use that column in checks too"
)


class UtcDateTime(sa.DateTime):
    """The type of a timestamp that checks send as a time in UTC."""


@dataclasses.dataclass(frozen=True)
class Source:
    """A column, and those forms of its value that SQL can compute exactly."""

    column: Expression
    text: Expression | None = None
    number: Expression | None = None
    digits: int | None = None
    """The decimal places that SQLAlchemy rounds the number to, if the database does not."""
    millis: Expression | None = None
    members: list[tuple[str, Expression]] | None = None
    """For a type with few values: the text of each, and the condition that a row has it."""


def to_source(column: sa.SQLColumnExpression[Any]) -> Source:
    """Fails unless the column's type determines what a check sends for each stored value."""
    if not hasattr(column, "label"):
        raise invalid(f"{column!r} is not a column: for a constant, pass `literal(value)`")
    value: Expression = column.label(None).element
    _check_conversions(value)
    kind = _stored_type(value.type)
    family = _family(kind)
    variants: Mapping[str, Type] = getattr(value.type, "_variant_mapping", {})
    if any(_family(variant) is not family for variant in variants.values()):
        raise _refusal(value, "has types of different kinds in different dialects", _OWN_COLUMN)
    if kind is not value.type:
        value = sa.type_coerce(value, kind)
    if family is sa.String:
        return Source(value, text=value)
    if family is sa.Integer:
        return Source(value, text=sa.cast(value, sa.String), number=_sql.Double(value))
    if family is sa.Uuid:
        return Source(value, text=_uuid_text(value))
    if family is sa.Boolean:
        is_false = sa.or_(value == sa.false(), sa.cast(value, sa.String) == "")
        return Source(value, members=[("false", is_false), ("true", sa.not_(is_false))])
    if isinstance(kind, sa.Enum):
        return Source(value, members=_members(value, kind))
    if isinstance(kind, sa.Float):
        if kind.asdecimal:
            raise _refusal(value, "is a float that is rounded when read", "use `asdecimal=False`")
        is_single = isinstance(kind, sa.REAL) or (kind.precision or 53) <= 24
        return Source(value, number=(_sql.RealAsDouble if is_single else _sql.FloatAsDouble)(value))
    if isinstance(kind, sa.Numeric):
        digits = next(n for n in (kind.decimal_return_scale, kind.scale, 10) if n is not None)
        return Source(value, number=_sql.Double(value), digits=digits if kind.asdecimal else None)
    if isinstance(kind, sa.Date | UtcDateTime):
        return Source(value, millis=_sql.Millis(value))
    if isinstance(kind, sa.DateTime) and kind.timezone:
        return Source(value, millis=_sql.ZonedMillis(value))
    if isinstance(getattr(kind, "impl_instance", kind), sa.DateTime):
        advice = "if the stored times are in UTC, pass `in_utc(column)`"
        raise _refusal(value, "has no known time zone", advice)
    if isinstance(kind, sa.types.NullType):
        advice = "declare it, as in `column(name, String)` or `func.lower(column, type_=String)`"
        raise _refusal(value, "has no known type", advice)
    problem = f"has the type {kind!r}, whose stored value can differ from what a check sends"
    raise _refusal(value, problem, _OWN_COLUMN)


def _refusal(column: Expression, problem: str, advice: str) -> TidegateError:
    return invalid(f"{column} {problem}: {advice}")


def _stored_type(kind: Type) -> Type:
    """Unwraps the type decorators that do not change what the application reads."""
    while isinstance(kind, sa.TypeDecorator) and all(
        getattr(type(kind), hook) is getattr(sa.TypeDecorator, hook) for hook in _READ_HOOKS
    ):
        kind = kind.impl_instance
    return kind


def _family(kind: Type) -> type | None:
    return next((family for family in _FAMILIES if isinstance(_stored_type(kind), family)), None)


def _check_conversions(column: Expression) -> None:
    """Rejects casts and JSON fields. They hide the type of the value that the application reads."""
    for node in (node for origin in column.proxy_set for node in visitors.iterate(origin)):
        if isinstance(node, sa.ColumnElement) and _family(node.type) is sa.JSON:
            problem = "is JSON, whose values have no fixed type and no fixed text"
            raise _refusal(column, problem, _OWN_COLUMN)
        if not isinstance(node, sa.Cast | sa.TypeCoerce) or isinstance(node.type, UtcDateTime):
            continue
        before, after = _family(node.clause.type), _family(node.type)
        is_unlimited_text = after is sa.String and not getattr(node.type, "length", None)
        if not (is_unlimited_text and before in (sa.String, sa.Integer)):
            problem = "has a cast, whose result can differ from what a check sends"
            raise _refusal(column, problem, "pass the column itself, without the cast")


def _uuid_text(column: Expression) -> Expression:
    """Returns the canonical form. Most databases store the digits without hyphens."""
    digits = sa.func.lower(sa.func.replace(sa.cast(column, sa.String), "-", ""))
    first, *rest = (
        sa.func.substr(digits, start, length, type_=sa.String)
        for start, length in ((1, 8), (9, 4), (13, 4), (17, 4), (21, 12))
    )
    text: Expression = first
    for group in rest:
        text = text + "-" + group
    return text


def _members(column: Expression, kind: sa.Enum) -> list[tuple[str, Expression]]:
    """The database usually stores the name of a member, but a check sends its value."""
    read = kind.result_processor(DefaultDialect(), None)  # type: ignore[no-untyped-call]
    texts = tag_values({stored: read(stored) for stored in kind.enums})
    return [(text, _sql.Equals(column, sa.literal(stored))) for stored, text in texts.items()]
