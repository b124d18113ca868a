"""For random policies on typed columns, a filtered list has exactly the rows that checks allow."""

import enum
import json
import random
import shutil
import uuid
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal

import pytest
import sqlalchemy as sa
import tidegate.sqlalchemy
from botocore.credentials import Credentials
from tidegate import Client, Request, TidegateError
from tidegate.sqlalchemy import to_filter

from support import drivers
from support.clients import DOCUMENT, IAM, policy
from support.databases import url_of
from support.typescript import CLIENT, install, run

SEED = 58
BOB = IAM + "user/bob"
NOON = datetime(2026, 3, 1, 12, tzinfo=UTC)
UUIDS = [uuid.UUID("0a1b2c3d-0000-4000-8000-00000000abcd"), uuid.UUID(int=2**128 - 1)]
TIMES = [NOON + timedelta(microseconds=n) for n in (-1, 0, 999, 1000, 500_000, 999_999, 10**6)]
TIMES += [datetime(1969, 12, 31, 23, 59, 59, 999_500, UTC)]


class Status(enum.StrEnum):
    DRAFT = "draft"
    SECRET = "top-secret"
    # Its name is the value of another member.
    draft = "DRAFT"


class Level(enum.Enum):
    LOW = 1
    HIGH = 100


ORDERS = "Equals NotEquals LessThan LessThanEquals GreaterThan GreaterThanEquals".split()
STRING_OPERATORS = "Equals NotEquals Like NotLike EqualsIgnoreCase NotEqualsIgnoreCase".split()
NUMBERS = ["0", "1", "-1", "0.1", "0.3", "2.67", "2.68", "99.99", "100", "9007199254740992"]
DATES = ["2026-03-01", "2026-03-01T12:00:00Z", "2026-03-01T13:00:00.001+01:00", "1970-01-01"]
DATES += ["1772366401", "2026-03-01T12:00:00.5Z"]
NUMERIC = (["Numeric" + order for order in ORDERS], NUMBERS)
DATED = (["Date" + order for order in ORDERS], DATES)
BOOL = (["Bool"], ["true", "false"])


def strings(*values: str) -> tuple:
    return ["String" + operator for operator in STRING_OPERATORS], values


# For each tag: its SQLAlchemy type, its values, and the operators and values of its conditions.
TAGS = {
    "team": (sa.String, ["red", "Red", "", "true"], [strings("red", "r*", ""), BOOL]),
    "status": (sa.Enum(Status), list(Status), [strings("draft", "DRAFT", "SECRET", "top-*")]),
    "level": (sa.Enum(Level), list(Level), [strings("1", "LOW"), NUMERIC]),
    "owner": (sa.Uuid, UUIDS, [strings(*map(str, UUIDS), UUIDS[0].hex, "0A1B*", "*-4000-*")]),
    "locked": (sa.Boolean, [True, False], [strings("true", "1", "f*"), BOOL]),
    "size": (sa.BigInteger, [0, 1, -1, 100, 2**53 + 1], [strings("1", "01", "1*"), NUMERIC]),
    "amount": (
        sa.Numeric(10, 2),
        [*map(Decimal, "0 0.1 2.675 99.99 99.994 99.995 99.999 100.004 100.01 -0.001".split())],
        [NUMERIC],
    ),
    "ratio": (sa.Double, [0.0, 0.1, 0.1 + 0.2, 0.3, -1.0, 1e-9, 1e22, 100.0], [NUMERIC]),
    "due": (sa.Date, [date(2026, 2, 28), date(2026, 3, 1), date(2026, 3, 2), date.min], [DATED]),
    "created": (sa.DateTime(timezone=True), TIMES, [DATED]),
    "changed": (sa.DateTime, [time.replace(tzinfo=None) for time in TIMES], [DATED]),
}
# The tag `flag` is a generated column with a field of `data`, as the error for JSON advises.
FLAGS = [{"flag": True}, {"flag": False}, {"flag": None}, {}]
CONDITIONS = {tag: conditions for tag, (_, _, conditions) in TAGS.items()} | {"flag": [BOOL]}


def random_condition(rng: random.Random, tag: str) -> dict:
    key = "aws:ResourceTag/" + tag
    if rng.random() < 0.1:
        return {"Null": {key: rng.choice(["true", "false"])}}
    operators, values = rng.choice(CONDITIONS[tag])
    prefix = rng.choice(["", "", "", "ForAllValues:", "ForAnyValue:"])
    operator = prefix + rng.choice(operators) + rng.choice(["", "", "IfExists"])
    return {operator: {key: rng.sample(values, rng.choice([1, 1, 2]))}}


def random_policies(rng: random.Random, tags: list[str], rounds: int = 14) -> list[str]:
    """Returns resource policies. Each tag decides in some allows and in some denies."""
    base = {"Action": "docs:Sort", "Resource": DOCUMENT + "*", "Principal": {"AWS": BOB}}
    policies = []
    for number, tag in enumerate(tags * rounds):
        statements = [base | {"Effect": "Allow", "Condition": random_condition(rng, tag)}]
        if rng.random() < 0.5:
            statements = [base | {"Effect": "Allow"}, statements[0] | {"Effect": "Deny"}]
        if number % 5 == 0:
            other = random_condition(rng, rng.choice(tags))
            statements.append(base | {"Effect": rng.choice(["Allow", "Deny"]), "Condition": other})
        policies.append(policy(*statements))
    return policies


def random_rows(rng: random.Random) -> list[dict]:
    """Returns rows in which every value of every column occurs, and NULL too."""
    columns = {tag: [*values, None] for tag, (_, values, _) in TAGS.items()} | {"data": FLAGS}
    shuffled = {tag: rng.sample((values * 12)[:12], 12) for tag, values in columns.items()}
    return [{"id": id} | {tag: shuffled[tag][id] for tag in shuffled} for id in range(12)]


@pytest.fixture(scope="module")
def client(cluster):
    credentials, ca = Credentials(*cluster.service_keys), cluster.profile["ca"]
    with Client(cluster.urls("n1"), ca_bundle=ca, credentials=credentials, timeout=60) as opened:
        yield opened


@pytest.mark.parametrize("database", ["sqlite", "postgresql"])
def test_sqlalchemy_lists_what_checks_allow(client, database, request):
    rng, data = random.Random(SEED), sa.Column("data", sa.JSON)
    flag = "data ->> 'flag'" if database == "sqlite" else "CAST(data ->> 'flag' AS boolean)"
    table = sa.Table(
        "typed_rows",
        sa.MetaData(),
        sa.Column("id", sa.Integer),
        *(sa.Column(tag, kind) for tag, (kind, _, _) in TAGS.items()),
        data,
        sa.Column("flag", sa.Boolean, sa.Computed(flag, persisted=True)),
    )
    columns = {tag: table.c[tag] for tag in CONDITIONS}
    for tag in ["changed", "created"] if database == "sqlite" else ["changed"]:
        columns[tag] = tidegate.sqlalchemy.in_utc(columns[tag])

    def sent(value):
        is_naive = isinstance(value, datetime) and not value.tzinfo
        return value.replace(tzinfo=UTC) if is_naive else value

    engine = sa.create_engine(url_of(database, request), poolclass=sa.NullPool)
    with engine.connect() as db:
        table.create(db)
        db.execute(table.insert(), random_rows(rng))
        read = db.execute(table.select()).mappings()
        rows = {row["id"]: {tag: sent(row[tag]) for tag in columns} for row in read}
        selective = 0
        for document in (policies := random_policies(rng, list(columns))):
            fields = {"principal": BOB, "resource_policy": document}
            checks = (
                Request("docs:Sort", f"{DOCUMENT}{id}", tags=rows[id], **fields) for id in rows
            )
            allowed = {id for id, result in zip(rows, client.check_batch(checks)) if result.allowed}
            plan = client.plan("docs:Sort", DOCUMENT, **fields)
            condition = to_filter(plan, name=table.c.id, tags=columns)
            assert set(db.scalars(sa.select(table.c.id).where(condition))) == allowed, document
            assert {id for id in rows if plan.matches(str(id), rows[id])} == allowed, document
            selective += 0 < len(allowed) < len(rows)
        assert selective > len(policies) / 2


FIELD = sa.column("data", sa.JSON)["flag"]
CAST = sa.cast(sa.column("status", sa.Enum(Status)), sa.String)


@pytest.mark.parametrize(
    "column",
    [
        CAST,
        sa.cast(sa.column("owner", sa.Uuid), sa.String),
        sa.cast(sa.column("locked", sa.Boolean), sa.String),
        sa.type_coerce(sa.column("owner", sa.Uuid), sa.String),
        sa.func.coalesce(CAST, ""),
        sa.select(CAST).scalar_subquery(),
        sa.select(CAST.label("status")).subquery().c.status,
        FIELD,
        FIELD.as_string(),
        FIELD.as_boolean(),
        FIELD.as_integer(),
        sa.cast(FIELD, sa.String),
    ],
)
def test_sqlalchemy_refuses_casts_and_json(column):
    with pytest.raises(TidegateError, match="without the cast|column of its own"):
        to_filter(tidegate.Plan(True), tags={"a": column})


def test_typescript_lists_what_checks_allow(cluster, tmp_path):
    def encode(value):
        if isinstance(value, enum.Enum):
            return value.name
        return value.isoformat() if isinstance(value, date) else str(value)

    rng = random.Random(SEED)
    tags = [tag for tag in CONDITIONS if tag not in ("level", "changed")]
    rows = [row | {"size": row["size"] and str(row["size"])} for row in random_rows(rng)]
    cases = {"rows": rows, "policies": random_policies(rng, tags)}
    (tmp_path / "cases.json").write_text(json.dumps(cases, default=encode))
    install(tmp_path, "@electric-sql/pglite")
    script = shutil.copy(CLIENT / "test/filters.js", tmp_path / "filters.mjs")
    run("node", script, cwd=tmp_path, env=drivers.client_environment(cluster, cluster.service_keys))
