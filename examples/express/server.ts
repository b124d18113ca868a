// A document service whose customers are not IAM users.

import { Client, type TagColumns, toSql, toTags } from "@tidegate/client";
import { authorize } from "@tidegate/client/express";
import express, { type Response } from "express";

import * as documents from "./documents.ts";

const tidegate = new Client();
const ROLE = "arn:aws:iam::000000000001:role/customer";
const PREFIX = "arn:aws:docs::000000000001:document/";
const TAG_COLUMNS: TagColumns = {
  owner: { column: "owner", type: "text" },
  visibility: { column: "visibility", type: "text" },
};
const customer = (res: Response) => ({ principal: ROLE, subject: { id: res.locals.customerId } });
const can = (action: string) =>
  authorize<{ id: string }>(tidegate, action, (req, res) => {
    const row = documents.get(req.params.id);
    return { ...customer(res), resource: PREFIX + row.id, tags: toTags(row, TAG_COLUMNS) };
  });

const app = express();

// Replace this with your own authentication: any caller can set this header.
app.use((req, res, next) => {
  res.locals.customerId = req.get("x-customer");
  if (res.locals.customerId) next();
  else res.status(401).json({ error: "sign in first" });
});

app.get("/documents", async (_req, res) => {
  const plan = await tidegate.plan("docs:Read", PREFIX, customer(res));
  const readable = toSql(plan, { dialect: "sqlite", name: "id", tags: TAG_COLUMNS });
  res.json(documents.list(readable).map(({ id }) => id));
});

app.get("/documents/:id", can("docs:Read"), (req, res) => {
  res.json(documents.get(req.params.id));
});

app.delete("/documents/:id", can("docs:Delete"), (req, res) => {
  documents.remove(req.params.id);
  res.json({ deleted: req.params.id });
});

const port = Number(process.env.PORT ?? 3000);
app.listen(port, "127.0.0.1", (error) => {
  if (error) throw error;
  console.log(`listening on http://127.0.0.1:${port}`);
});
