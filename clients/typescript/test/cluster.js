// Behavior that needs a cluster and is not in the shared cases. Run by tests/python/clients.

import assert from "node:assert/strict";
import { test } from "node:test";
import { rootCertificates } from "node:tls";

import { Client } from "@tidegate/client";

const [ADA, ARN] = ["arn:aws:iam::000000000001:user/ada", "arn:aws:docs::000000000001:document/1"];
const timeoutMs = 60_000;
const read = (client, options) => client.check("docs:Read", ARN, { principal: ADA, ...options });
const keys = {
  accessKeyId: process.env.AWS_ACCESS_KEY_ID,
  secretAccessKey: process.env.AWS_SECRET_ACCESS_KEY,
};

test("TLS is verified even if Node.js is told not to", async () => {
  process.env.NODE_TLS_REJECT_UNAUTHORIZED = "0";
  const client = new Client({ ca: rootCertificates[0], timeoutMs: 500 });
  await assert.rejects(read(client), { retryable: true });
  delete process.env.NODE_TLS_REJECT_UNAUTHORIZED;
});

test("rejected credentials are reloaded", async () => {
  const sequence = [{ ...keys, accessKeyId: "AKIAAAAAAAAAAAAAAAAA" }, keys];
  const client = new Client({ credentials: async () => sequence.shift(), timeoutMs });
  assert.ok((await read(client)).allowed);
});

test("an open stream switches to refreshed credentials", async (t) => {
  let current = keys;
  const client = new Client({ credentials: async () => current, timeoutMs });
  assert.ok((await read(client)).allowed);
  current = { ...keys, accessKeyId: "AKIAAAAAAAAAAAAAAAAA" };
  const later = Date.now() + 600_000;
  const clock = t.mock.method(Date, "now", () => later);
  const last = read(client);
  clock.mock.restore();
  assert.ok((await last).allowed, "the refresh does not delay or fail a check");
  await assert.rejects(read(client), { reason: "INVALID_CLIENT_TOKEN_ID" });
});

test("an oversized request does not affect concurrent checks", async () => {
  const client = new Client({ timeoutMs });
  const large = read(client, { context: { "docs:Note": "x".repeat(2 << 20) } });
  const [, small] = await Promise.all([assert.rejects(large, { retryable: false }), read(client)]);
  assert.ok(small.allowed);
});

test("invalid tokens are dropped, and valid ones are kept", async () => {
  const { token } = await read(new Client({ timeoutMs }));
  const client = new Client({
    timeoutMs,
    endpoints: [process.env.TIDEGATE_ENDPOINTS.split(",")[0]],
  });
  client.observe(token);
  for (let n = 0; n < 40; n++) client.observe(`forged${n}`);
  const atLeast = { consistency: { atLeast: "forged" } };
  await assert.rejects(read(client, atLeast), { reason: "INVALID_TOKEN" });
  assert.equal(client.token, token);
  assert.ok((await read(client)).allowed);
});
