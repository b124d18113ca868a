// Compares filtered lists with checks, for the rows and policies in `cases.json`. Run by
// tests/python/clients/test_list_filters.py.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { DatabaseSync } from "node:sqlite";
import { test } from "node:test";

import { PGlite } from "@electric-sql/pglite";
import { Client, toSql, toTags } from "@tidegate/client";

const { rows, policies } = JSON.parse(readFileSync("cases.json", "utf8"));
const [BOB, PREFIX] = [
  "arn:aws:iam::000000000001:user/bob",
  "arn:aws:docs::000000000001:document/",
];
// The declared type of each column, and its type in PostgreSQL.
const COLUMNS = {
  id: ["integer", "int"],
  team: ["text", "text"],
  status: ["enum", "status"],
  owner: ["uuid", "uuid"],
  locked: ["boolean", "boolean"],
  size: ["integer", "bigint"],
  amount: ["number", "numeric(10, 2)"],
  ratio: ["number", "float8"],
  due: ["date", "date"],
  created: ["timestamp", "timestamptz"],
};
const tags = { flag: { column: "flag", type: "boolean" } };
for (const [column, [type]] of Object.entries(COLUMNS)) tags[column] = { column, type };

async function check(dialect, query) {
  const isSqlite = dialect === "sqlite";
  const types = Object.entries(COLUMNS).map(([column, [, type]]) => `${column} ${type}`);
  const flag = isSqlite ? "data ->> 'flag'" : "CAST(data ->> 'flag' AS boolean)";
  await query(
    `CREATE TABLE t (${types}, data json, flag boolean GENERATED ALWAYS AS (${flag}) STORED)`,
  );
  for (const row of rows) {
    const created = isSqlite && row.created ? new Date(row.created).toISOString() : row.created;
    const values = Object.keys(COLUMNS).map((column) => ({ ...row, created })[column]);
    const literals = [...values, JSON.stringify(row.data)].map((value) => {
      return typeof value === "string" ? `'${value}'` : String(value);
    });
    await query(`INSERT INTO t VALUES (${literals})`);
  }
  const stored = await query("SELECT *, CAST(due AS TEXT) AS due FROM t ORDER BY id");
  const client = new Client({ timeoutMs: 60_000 });
  let selective = 0;
  for (const resourcePolicy of policies) {
    const options = { principal: BOB, resourcePolicy };
    const decisions = await client.checkBatch(
      stored.map((row) => {
        return {
          ...options,
          action: "docs:Sort",
          resource: PREFIX + row.id,
          tags: toTags(row, tags),
        };
      }),
    );
    const allowed = decisions.map((decision) => decision.allowed);
    const plan = await client.plan("docs:Sort", PREFIX, options);
    const { sql, params } = toSql(plan, { dialect, name: "id", tags });
    const listed = await query(`SELECT ${sql} AS ok FROM t ORDER BY id`, params);
    assert.deepEqual(
      listed.map(({ ok }) => (ok === null ? null : Boolean(ok))),
      allowed,
      resourcePolicy,
    );
    assert.deepEqual(
      stored.map((row) => plan.matches(String(row.id), toTags(row, tags))),
      allowed,
    );
    selective += new Set(allowed).size - 1;
  }
  assert.ok(selective > policies.length / 2);
  client.close();
}

test("SQLite lists what checks allow", async () => {
  const db = new DatabaseSync(":memory:", { readBigInts: true });
  await check("sqlite", (sql, params = []) => db.prepare(sql).all(...params));
  db.close();
});

test("PostgreSQL lists what checks allow", async () => {
  const db = new PGlite();
  await db.exec(`
    SET timezone = 'Asia/Kathmandu';
    CREATE TYPE status AS ENUM ('draft', 'top-secret', 'DRAFT')`);
  await check("postgresql", async (sql, params) => (await db.query(sql, params)).rows);
  // The database rejects a column that does not have the declared type.
  const wrong = { text: "json", enum: "text", timestamp: "timestamp", date: "timestamptz" };
  for (const [type, actual] of Object.entries(wrong)) {
    const operator = actual.startsWith("time") ? "dateLessThan" : "equals";
    const filter = { type: "comparison", tag: "a", operator, value: "1" };
    const options = { dialect: "postgresql", name: "id", tags: { a: { column: "a", type } } };
    const { sql, params } = toSql({ filter }, options);
    const query = `SELECT ${sql} FROM (SELECT CAST(NULL AS ${actual}) AS a) t`;
    await assert.rejects(db.query(query, params), /does not exist/, type);
  }
  await db.close();
});
