// The service's data. Nothing here refers to Tidegate.

import sqlite from "node-sqlite3-wasm";

export interface Document {
  id: string;
  owner: string;
  visibility: string | null;
  title: string;
}

const db = new sqlite.Database();
db.exec(`
  CREATE TABLE documents (id TEXT PRIMARY KEY, owner TEXT NOT NULL, visibility TEXT, title TEXT);
  INSERT INTO documents VALUES
    ('diary', 'alice', NULL, 'Diary'),
    ('recipes', 'alice', 'public', 'Recipes'),
    ('taxes', 'bob', 'private', 'Tax return');
`);

export function list({ sql, params }: { sql: string; params: (string | number)[] }): Document[] {
  return db.all(
    `SELECT * FROM documents WHERE ${sql} ORDER BY id`,
    params,
  ) as unknown as Document[];
}

/** Returns a document, or throws an error that Express reports as 404. */
export function get(id: string): Document {
  const [document] = list({ sql: "id = ?", params: [id] });
  if (!document) throw Object.assign(new Error("no such document"), { status: 404 });
  return document;
}

export function remove(id: string): void {
  db.run("DELETE FROM documents WHERE id = ?", [id]);
}
