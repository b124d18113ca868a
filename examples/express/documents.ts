// The service's data. Nothing here refers to Tidegate.

import { DatabaseSync } from "node:sqlite";

export interface Document {
  id: string;
  owner: string;
  visibility: string | null;
  title: string;
}

const db = new DatabaseSync(":memory:");
db.exec(`
  CREATE TABLE documents (id TEXT PRIMARY KEY, owner TEXT NOT NULL, visibility TEXT, title TEXT);
  INSERT INTO documents VALUES
    ('diary', 'alice', NULL, 'Diary'),
    ('recipes', 'alice', 'public', 'Recipes'),
    ('taxes', 'bob', 'private', 'Tax return');
`);

export function list({ sql, params }: { sql: string; params: (string | number)[] }): Document[] {
  const query = db.prepare(`SELECT * FROM documents WHERE ${sql} ORDER BY id`);
  return query.all(...params) as unknown as Document[];
}

/** Returns a document, or throws an error that Express reports as 404. */
export function get(id: string): Document {
  const [document] = list({ sql: "id = ?", params: [id] });
  if (!document) throw Object.assign(new Error("no such document"), { status: 404 });
  return document;
}

export function remove(id: string): void {
  db.prepare("DELETE FROM documents WHERE id = ?").run(id);
}
