"""SQL expressions and parameters that differ between dialects."""

import math
import re
import string
from typing import Any

import sqlalchemy as sa
from sqlalchemy.ext.compiler import compiles
from sqlalchemy.sql.functions import FunctionElement

from ._errors import TidegateError
from ._plan import pattern_parts


def unsupported(message: str) -> TidegateError:
    return TidegateError("UNSUPPORTED_POLICY", message)


class Pattern(sa.TypeDecorator[str]):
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


class Threshold(sa.TypeDecorator[float]):
    """A bound, which is sent as the least stored number that the application reads as reaching it.

    SQLite stores a decimal with all of its digits, and SQLAlchemy rounds it to `digits` places.
    """

    impl = sa.Double
    cache_ok = True

    def __init__(self, digits: int | None) -> None:
        super().__init__()
        self.digits = digits

    def process_bind_param(self, value: float | None, dialect: sa.Dialect) -> float | None:
        if value is None or self.digits is None or dialect.name != "sqlite":
            return value
        low, high = math.nextafter(value - 1, -math.inf), math.nextafter(value + 1, math.inf)
        while low < (middle := low / 2 + high / 2) < high:
            low, high = (middle, high) if round(middle, self.digits) < value else (low, middle)
        return high


class _Template(FunctionElement[Any]):
    """An expression with a SQL template for each dialect. By default, it is a condition."""

    type: sa.types.TypeEngine[Any] = sa.Boolean()
    inherit_cache = True
    templates: dict[str, str]
    advice = "use `check_batch` instead"


_PG_TEXT = 'CAST({0} AS TEXT) COLLATE "C"'
_MYSQL_TEXT = "CONVERT({0} USING utf8mb4)"
_MYSQL_VALUE = "CAST(CONVERT({1} USING utf8mb4) AS BINARY)"
# MySQL's LOWER also converts letters outside ASCII.
_MYSQL_LOWER = "REPLACE(" * 26 + f"CAST({_MYSQL_TEXT} AS BINARY)"
_MYSQL_LOWER += "".join(f", '{c}', '{c.lower()}')" for c in string.ascii_uppercase)


class Group(_Template):
    """Parentheses that SQLAlchemy does not remove."""

    inherit_cache = True
    templates = {"sqlite": "{0}", "postgresql": "{0}", "mysql": "{0}"}


class Equals(_Template):
    inherit_cache = True
    templates = {
        "sqlite": "{0} COLLATE BINARY = {1}",
        "postgresql": f"{_PG_TEXT} = {{1}}",
        "mysql": f"CAST({_MYSQL_TEXT} AS BINARY) = {_MYSQL_VALUE}",
    }


class EqualsIgnoreCase(_Template):
    inherit_cache = True
    templates = {
        "sqlite": "{0} COLLATE NOCASE = {1}",
        "postgresql": f"lower({_PG_TEXT}) = {{1}}",
        "mysql": f"{_MYSQL_LOWER} = {_MYSQL_VALUE}",
    }


class Like(_Template):
    inherit_cache = True
    templates = {
        "sqlite": "{0} GLOB {1}",
        "postgresql": f"{_PG_TEXT} LIKE {{1}} ESCAPE '!'",
        "mysql": f"{_MYSQL_TEXT} COLLATE utf8mb4_bin LIKE CONVERT({{1}} USING utf8mb4) ESCAPE '!'",
    }


class IsMatchable(_Template):
    """False for text that a pattern cannot be applied to. SQLite's GLOB stops at a NUL."""

    inherit_cache = True
    templates = {
        "sqlite": "coalesce(instr({0}, char(0)), 0) = 0",
        "postgresql": "true",
        "mysql": "true",
    }


class IsText(_Template):
    """False for a value of another type, which only SQLite allows in a text column."""

    inherit_cache = True
    templates = {"sqlite": "typeof({0}) IN ('text', 'null')", "postgresql": "true", "mysql": "true"}


class Double(_Template):
    """A number as the double that its text parses to. It is NULL unless the number is finite."""

    type = sa.Double()
    inherit_cache = True
    templates = {
        "sqlite": "CASE WHEN typeof({0}) IN ('integer', 'real') AND {0} - {0} = 0 "
        "THEN CAST({0} AS REAL) END",
        "postgresql": "CASE WHEN {0} - {0} = 0 THEN CAST(CAST({0} AS TEXT) AS FLOAT8) END",
        "mysql": "CAST({0} AS DOUBLE)",
    }


class FloatAsDouble(Double):
    inherit_cache = True
    templates = {dialect: Double.templates[dialect] for dialect in ("sqlite", "postgresql")}
    advice = "a float may have single precision there, so use a `Numeric` column"


class RealAsDouble(Double):
    inherit_cache = True
    templates = {"sqlite": Double.templates["sqlite"]}
    advice = "drivers disagree about single-precision floats, so use a `Double` or `Numeric` column"


class Millis(_Template):
    """A date or timestamp in milliseconds since the Unix epoch. One without a zone is in UTC."""

    type = sa.BigInteger()
    inherit_cache = True
    templates = {
        # SQLite's date functions round fractions. Text that SQLAlchemy did not write yields NULL.
        "sqlite": "CASE WHEN {0} GLOB '????-??-??*' AND ltrim(substr({0}, 20), '.0123456789') = '' "
        "THEN strftime('%s', substr({0}, 1, 19)) * 1000 "
        "+ CAST(substr(substr({0}, 21) || '000', 1, 3) AS INTEGER) END",
        "postgresql": "CASE WHEN isfinite({0}) THEN extract(epoch FROM {0}) * 1000 END",
        "mysql": "TIMESTAMPDIFF(MICROSECOND, '1970-01-01', {0}) / 1000",
    }


class ZonedMillis(Millis):
    inherit_cache = True
    templates = {"postgresql": Millis.templates["postgresql"]}
    advice = "it stores no time zones; if the column's times are in UTC, pass `in_utc(column)`"


@compiles(_Template)
def _compile(element: _Template, compiler: Any, **options: Any) -> str:
    dialect = compiler.dialect.name
    # `str(statement)` uses the dialect "default".
    template = element.templates.get(
        {"mariadb": "mysql", "default": "sqlite"}.get(dialect, dialect)
    )
    if template is None:
        problem = f"the plan cannot be converted exactly for the SQL dialect `{dialect}`"
        raise unsupported(f"{problem}: {element.advice}")
    # Each occurrence is compiled separately, because it may have positional parameters.
    operands = list(element.clauses)

    def operand(match: re.Match[str]) -> str:
        return f"({compiler.process(operands[int(match[1])], **options)})"

    return "(" + re.sub(r"\{(\d)\}", operand, template) + ")"
