"""`to_filter` and `Plan.matches` against a naive evaluator, for random plans.

To test other databases too, set `SQLALCHEMY_URLS` to their URLs, separated by spaces.
"""

import os
import random

import pytest
import sqlalchemy as sa
from sqlalchemy.dialects import mssql
from sqlalchemy.orm import DeclarativeBase, Mapped, mapped_column
from tidegate import AllOf, AnyOf, Comparison, Not, Operator, Plan, TidegateError
from tidegate.sqlalchemy import to_filter

from support.databases import url_of

CHARACTERS = "aaAAk\u212aéÉe😀1 \n%_!*?[]^\\'"
TEXT_OPERATORS = [Operator.EQUALS, Operator.EQUALS_IGNORE_ASCII_CASE, Operator.LIKE]
URLS = ["sqlite", "postgresql", *os.environ.get("SQLALCHEMY_URLS", "").split()]
# On SQLite and MySQL, the column ignores case.
TEXT = sa.String(20).with_variant(sa.String(20, collation="NOCASE"), "sqlite")


class Base(DeclarativeBase):
    pass


class Row(Base):
    __tablename__ = "plan_rows"

    id: Mapped[int] = mapped_column(primary_key=True)
    name: Mapped[str] = mapped_column(TEXT)
    team: Mapped[str | None] = mapped_column(TEXT)
    size: Mapped[int | None]
    void: Mapped[bool | None]


def ascii_lower(text: str) -> str:
    return text.encode().lower().decode()


def is_like(text: str, pattern: str) -> bool:
    if pattern[:1] == "*":
        return any(is_like(text[skip:], pattern[1:]) for skip in range(len(text) + 1))
    if not pattern or not text:
        return pattern == text
    if pattern[0] == "\\":
        return text[0] == pattern[1] and is_like(text[1:], pattern[2:])
    return pattern[0] in ("?", text[0]) and is_like(text[1:], pattern[1:])


def is_true(node, row: dict) -> bool:
    if isinstance(node, Not):
        return not is_true(node.operand, row)
    if not isinstance(node, Comparison):
        return (all if isinstance(node, AllOf) else any)(is_true(n, row) for n in node.operands)
    if (value := row.get(node.tag or "name")) is None:
        return False
    if node.operator is Operator.LIKE:
        return is_like(str(value), node.value)
    fold = str if node.operator is Operator.EQUALS else ascii_lower
    return node.operator is Operator.EXISTS or fold(str(value)) == node.value


def random_text(rng: random.Random) -> str:
    return "".join(rng.choices(CHARACTERS, k=rng.choice([0, 1, 1, 2, 2, 3])))


def random_filter(rng: random.Random, depth: int):
    if depth and rng.random() < 0.3:
        return Not(random_filter(rng, depth - 1))
    if depth and rng.random() < 0.4:
        return rng.choice([AllOf, AnyOf])(tuple(random_filter(rng, depth - 1) for _ in range(2)))
    tag = rng.choice([None, None, "team", "team", "size", "unused"])
    operator = rng.choice([*TEXT_OPERATORS, Operator.EXISTS, Operator.LIKE])
    value = rng.choice(["1", "01", "1 ", "-1"]) if tag == "size" else random_text(rng)
    if operator is Operator.LIKE:
        literals = ["\\" + c if c in "*?\\" else c for c in value]
        parts = literals + rng.choices("**?", k=rng.randrange(4))
        value = "".join(rng.sample(parts, len(parts)))
    elif operator is Operator.EQUALS_IGNORE_ASCII_CASE:
        value = ascii_lower(value)
    return Comparison(tag, operator, value)


@pytest.fixture
def db(request):
    engine = sa.create_engine(url_of(getattr(request, "param", "sqlite"), request))
    Base.metadata.create_all(engine)
    with engine.connect() as connection:
        yield connection
    Base.metadata.drop_all(engine)
    engine.dispose()


@pytest.mark.parametrize("db", URLS, indirect=True)
def test_filter_selects_matching_rows(db):
    rng = random.Random(1)
    rows = [
        {
            "id": id,
            "name": random_text(rng),
            "team": rng.choice([None, random_text(rng), random_text(rng)]),
            "size": rng.choice([None, 1, -1, 11]),
        }
        for id in range(1, 200)
    ]
    db.execute(sa.insert(Row), rows)
    columns = {"Team": Row.team, "size": Row.size, "unused": None}
    for _ in range(400):
        plan = Plan(random_filter(rng, 3))
        expected = {row["id"] for row in rows if is_true(plan.filter, row)}
        condition = to_filter(plan, name=Row.name, tags=columns)
        assert set(db.scalars(sa.select(Row.id).where(condition))) == expected, plan
        for row in rng.sample(rows, 40):
            tags = {"TEAM": row["team"], "size": row["size"]}
            assert plan.matches(row["name"], tags) == (row["id"] in expected), (plan, row)


@pytest.mark.parametrize("constant", [True, False])
def test_constant(db, constant):
    db.execute(sa.insert(Row), {"id": 1, "name": "a"})
    assert bool(db.scalar(sa.select(Row.id).where(to_filter(Plan(constant))))) == constant


def test_largest_plan_is_within_the_depth_limit(db):
    db.execute(sa.insert(Row), [{"id": 1, "name": "1999"}, {"id": 2, "name": "2000"}])
    names = tuple(Comparison(None, Operator.EQUALS, str(n)) for n in range(2000))
    for node, expected in ((AnyOf(names), [1]), (AllOf(tuple(map(Not, names))), [2])):
        condition = to_filter(Plan(node), name=Row.name)
        assert db.scalars(sa.select(Row.id).where(condition)).all() == expected


@pytest.mark.parametrize("db", URLS, indirect=True)
@pytest.mark.parametrize("value", [True, False, None])
@pytest.mark.parametrize("text", ["true", "false", "1"])
def test_boolean_column_agrees_with_checks(db, value, text):
    plan = Plan(Not(Comparison("void", Operator.EQUALS, text)))
    db.execute(sa.insert(Row), {"id": 1, "name": "a", "void": value})
    condition = to_filter(plan, tags={"void": Row.void})
    assert bool(db.scalar(sa.select(Row.id).where(condition))) == plan.matches("a", {"void": value})


def test_nul_does_not_evade_negated_pattern(db):
    db.execute(sa.insert(Row), [{"id": 1, "name": "a\0secret"}, {"id": 2, "name": "a"}])
    plan = Plan(Not(Comparison(None, Operator.LIKE, "*secret")))
    assert db.scalars(sa.select(Row.id).where(to_filter(plan, name=Row.name))).all() == [2]


@pytest.mark.parametrize(
    ("tags", "message"),
    [
        ({}, "the tag `team`.*add it to `tags`"),
        ({"team": "blue"}, "not a column"),
        ({"team": sa.func.lower(Row.team)}, "type_=String"),
        ({"team": Row.team, "Team": Row.name}, "more than case"),
        ({"team": sa.column("team", sa.CHAR(2))}, "column of its own"),
        ({"team": sa.column("team", sa.PickleType)}, "column of its own"),
        ({"team": sa.column("team", sa.String().with_variant(sa.JSON, "sqlite"))}, "dialects"),
        ({"team": sa.column("team", sa.DateTime)}, "in_utc"),
        ({"team": sa.column("team", sa.Float(asdecimal=True))}, "asdecimal"),
        ({"team": sa.cast(Row.team, sa.Integer)}, "without the cast"),
        ({"team": sa.cast(Row.team, sa.String(2))}, "without the cast"),
    ],
)
def test_inexact_mapping_is_an_error(tags, message):
    with pytest.raises(TidegateError, match=message):
        to_filter(Plan(Not(Comparison("team", Operator.EXISTS, ""))), tags=tags)


@pytest.mark.parametrize(
    ("column", "operator", "message"),
    [
        (Row.team, Operator.NUMBER_LESS_THAN, "column of numbers"),
        (Row.size, Operator.DATE_LESS_THAN, "column of dates"),
        (sa.column("a", sa.Numeric), Operator.EQUALS, "column of strings"),
        (sa.column("a", sa.DateTime(timezone=True)), Operator.DATE_LESS_THAN, "in_utc"),
    ],
)
def test_column_must_fit_the_operator(db, column, operator, message):
    with pytest.raises(TidegateError, match=message):
        to_filter(Plan(Comparison("a", operator, "1")), tags={"a": column}).compile(db)


def test_unknown_dialect_is_an_error():
    condition = to_filter(Plan(Comparison(None, Operator.EQUALS, "a")), name=Row.name)
    with pytest.raises(TidegateError, match="mssql"):
        condition.compile(dialect=mssql.dialect())


def test_pattern_does_not_backtrack():
    assert not Plan(Comparison(None, Operator.LIKE, "*a" * 50 + "*b")).matches("a" * 2000)
