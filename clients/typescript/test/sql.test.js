// Compares SQL conditions, in both databases, with `Plan.matches`.

import assert from "node:assert/strict";
import { DatabaseSync } from "node:sqlite";
import { test } from "node:test";

import { PGlite } from "@electric-sql/pglite";

import { toSql, toTags } from "../dist/index.js";
import { toPlan } from "../dist/plan.js";

const TEXTS = [
  ...[
    "",
    "a",
    "A",
    "ab",
    "aB",
    "a ",
    "a\nb",
    "é",
    "É",
    "K",
    "k",
    "\u212a",
    "😀",
    "a😀b",
    "7",
    "07",
  ],
  ...["%", "_", "!", "a%", "*", "?", "[", "]", "[a]", "^", "\\", "a\\b", "'", '"', "\\u0000"],
];
const literal = (text) => text.replace(/[*?\\]/g, "\\$&");
const compare = (operator, value, tag) => ({ type: "comparison", tag, operator, value });
const not = (operand) => ({ type: "not", operand });

function filters() {
  const patterns = ["*", "?", "??", "a?b", "a*b", "*b", "*?*?", "[a-z]"];
  patterns.push(...TEXTS.flatMap((text) => [literal(text), `*${literal(text)}*`]));
  const leaves = [
    compare("exists", "", "team"),
    compare("exists", "", "unused"),
    compare("equals", "07", "size"),
    compare("equals", "7", "size"),
    compare("like", "a*"),
    ...patterns.map((pattern) => compare("like", pattern, "team")),
    ...TEXTS.map((text) => compare("equals", text, "team")),
    ...["a", "ab", "é", "É", "k"].map((text) => compare("equalsIgnoreAsciiCase", text, "team")),
  ];
  const pairs = leaves.slice(0, 16).flatMap((leaf, n) => {
    const operands = [not(leaf), leaves[(7 * n + 3) % leaves.length]];
    return ["allOf", "anyOf"].map((type) => ({ type, operands }));
  });
  const constants = [true, false].map((value) => ({ type: "constant", value }));
  return [...constants, ...[...leaves, ...pairs].flatMap((filter) => [filter, not(filter)])];
}

async function check(dialect, texts, query) {
  const rows = [null, ...texts].map((team, id) => {
    return { id, name: texts[id] ?? "z", team, size: id % 2 ? 7 : null };
  });
  // Texts are sent as bytes, because a driver may stop at a NUL.
  const text = (n) => (dialect === "sqlite" ? "CAST(? AS TEXT)" : `convert_from($${n}, 'UTF8')`);
  for (const { id, name, team, size } of rows) {
    const values = [name, team].map((value) => (value ? Buffer.from(value) : null));
    const [first, second] = [name, team].map((value, n) => {
      return value === "" ? `coalesce(${text(n + 1)}, '')` : text(n + 1);
    });
    await query(`INSERT INTO t VALUES (${id}, ${first}, ${second}, ${size})`, values);
  }
  const tags = {
    Team: { column: "t.group", type: "text" },
    size: { column: "size", type: "integer" },
    unused: null,
  };
  for (const filter of filters()) {
    const plan = toPlan(filter, {});
    const { sql, params } = toSql(plan, { dialect, name: "name", tags });
    const actual = await query(`SELECT ${sql} AS ok FROM t ORDER BY id`, params);
    assert.deepEqual(
      actual.map(({ ok }) => (ok === null ? null : Boolean(ok))),
      rows.map(({ name, team, size }) => plan.matches(name, { team, size: size?.toString() })),
      JSON.stringify(filter),
    );
  }
}

test("SQLite agrees with the plan", async () => {
  const db = new DatabaseSync(":memory:");
  db.exec('CREATE TABLE t (id INT, name TEXT, "group" TEXT COLLATE NOCASE, size INT)');
  const texts = [...TEXTS, "a\0", "a\0b", "\0", "\\\0", "\\u0000\0", "a\0😀\n"];
  await check("sqlite", texts, (sql, params = []) => db.prepare(sql).all(...params));
  const misspelled = toSql({ filter: compare("like", "*") }, { dialect: "sqlite", name: "nome" });
  assert.throws(() => db.prepare(`SELECT ${misspelled.sql} FROM t`), /no such column/);
  db.close();
});

test("PostgreSQL agrees with the plan", async () => {
  const db = new PGlite();
  await db.exec(`
    CREATE COLLATION folded (provider = icu, locale = '@colStrength=primary', deterministic = false);
    CREATE TABLE t (id INT, name TEXT, "group" TEXT COLLATE folded, size INT)`);
  await check("postgresql", TEXTS, async (sql, params) => (await db.query(sql, params)).rows);
  await db.close();
});

test("patterns match code points, newlines and escapes", () => {
  const cases = [
    ["a?b", "a😀b", true],
    ["a??b", "a😀b", false],
    ["a*b", "a\nb", true],
    ["a*", "A", false],
    ["a\\*", "ab", false],
    ["a\\*", "a*", true],
    ["\\\\*", "\\x", true],
    ["*ab", "aab", true],
    [`${"*a".repeat(50)}b`, "a".repeat(200), false],
  ];
  for (const [pattern, name, expected] of cases) {
    assert.equal(toPlan(compare("like", pattern), {}).matches(name), expected, pattern);
  }
});

test("a condition that cannot be exact is an error", () => {
  const inexact = [
    compare("exists", "", "constructor"),
    compare("equals", "a\0"),
    compare("like", "\ufffd"),
    compare("like", "a\\"),
    compare("greaterThan", "1"),
    { type: "xor" },
  ];
  for (const filter of inexact) {
    const convert = () => toSql({ filter: not(filter) }, { dialect: "sqlite", name: "name" });
    assert.throws(convert, { reason: "UNSUPPORTED_POLICY" });
  }
});

test("a column needs a supported type that fits the operator", () => {
  const convert = (column, operator) => () =>
    toSql(
      { filter: compare(operator, "1", "a") },
      { dialect: "sqlite", name: "id", tags: { a: column } },
    );
  for (const column of ["a", { column: "a" }, { column: "a", type: "json" }]) {
    assert.throws(convert(column, "equals"), /JSON field .* column of its own/);
  }
  const mismatches = { text: "numberLessThan", number: "equals", integer: "dateLessThan" };
  for (const [type, operator] of Object.entries(mismatches)) {
    assert.throws(convert({ column: "a", type }, operator), /change the policy's operator/);
  }
});

test("a value of another type is neither listed nor sent", () => {
  const db = new DatabaseSync(":memory:");
  const cases = [
    ["text", "equals", ["1", "x'61'"]],
    ["boolean", "equals", ["2", "'true'"]],
    ["integer", "numberLessThan", ["1.5", "'a'"]],
    ["number", "numberLessThan", ["1e999", "''"]],
    ["date", "dateLessThan", ["'2026-02-30'", "2460000"]],
    ["timestamp", "dateLessThan", ["'2026-01-01 10:00:00'", "'2026-02-30T10:00:00Z'", "1"]],
  ];
  for (const [type, operator, values] of cases) {
    const tags = { a: { column: "a", type } };
    const plan = { filter: not(compare(operator, "0", "a")) };
    const { sql, params } = toSql(plan, { dialect: "sqlite", name: "id", tags });
    for (const value of values) {
      const row = db.prepare(`SELECT a, ${sql} AS ok FROM (SELECT ${value} AS a)`).get(...params);
      assert.equal(row.ok, 0, value);
      assert.throws(() => toTags(row, tags), /is not a valid/, value);
    }
    assert.throws(() => toTags({}, tags), /no column "a"/);
  }
  db.close();
});

test("quotes columns and numbers parameters", () => {
  const options = { dialect: "postgresql", name: 'd.a"b', firstParameter: 3 };
  const { sql, params } = toSql({ filter: compare("equals", "'") }, options);
  assert.ok(sql.includes('CAST("d"."a""b" AS TEXT) COLLATE "C" = $3'), sql);
  assert.deepEqual(params, ["'"]);
});

test("the largest plan is within SQLite's depth limit", () => {
  const operands = Array.from({ length: 2000 }, (_, n) => compare("equals", String(n)));
  const filter = { type: "anyOf", operands };
  const { sql, params } = toSql({ filter }, { dialect: "sqlite", name: "name" });
  const db = new DatabaseSync(":memory:");
  const rows = "SELECT '1999' AS name UNION SELECT '2000'";
  const listed = db.prepare(`SELECT name FROM (${rows}) WHERE ${sql}`).all(...params);
  assert.deepEqual(listed, [{ __proto__: null, name: "1999" }]);
  db.close();
});
