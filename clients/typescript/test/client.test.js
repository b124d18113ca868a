// Behavior that needs no cluster.

import assert from "node:assert/strict";
import { test } from "node:test";

import { authorize } from "../dist/express.js";
import { Client, TidegateError } from "../dist/index.js";
import { TokenSet } from "../dist/tokens.js";

const OPTIONS = {
  endpoints: ["https://127.0.0.1:1"],
  credentials: { accessKeyId: "a", secretAccessKey: "b" },
};
const ARN = "arn:aws:docs::000000000001:document/1";

test("a missing identity or unreadable input is rejected", async () => {
  const client = new Client(OPTIONS);
  const cases = [
    ...[undefined, null, Promise.resolve({ principal: "p" }), { principle: "p" }],
    ...[undefined, null, ""].flatMap((value) => [
      { principal: value },
      { principal: "p", subject: value },
      { principal: "p", subject: { id: value, attributes: { a: "b" } } },
      { principal: "p", webIdentityToken: value },
    ]),
    { subject: {} },
    { subject: { id: "\ud800" } },
    { tags: new Map([["a", "b"]]) },
    ...[["b"], {}, NaN, 2 ** 53].map((a) => ({ tags: { a } })),
    { context: { "docs:Amount": NaN } },
    { context: { "docs:Amount": undefined } },
    { consistency: "Strong" },
    { consistency: { boundedMs: -1 } },
    { timeoutMs: 0 },
  ];
  for (const options of cases) {
    await assert.rejects(client.check("docs:Read", ARN, options), { reason: "VALIDATION_ERROR" });
  }
});

test("endpoints must use TLS", () => {
  for (const endpoints of [[], ["http://127.0.0.1:1"], ["127.0.0.1:1"], ["https://a/b"]]) {
    assert.throws(() => new Client({ ...OPTIONS, endpoints }), { reason: "VALIDATION_ERROR" });
  }
});

test("pending calls are bounded, and fail when the client closes", async () => {
  const client = new Client({ ...OPTIONS, maxPending: 1, timeoutMs: 600_000 });
  const pending = client.check("docs:Read", ARN);
  await assert.rejects(client.check("docs:Read", ARN), { reason: "OVERLOADED", retryable: true });
  client.close();
  await assert.rejects(pending, { reason: "CLOSED" });
  await assert.rejects(client.check("docs:Read", ARN), { reason: "CLOSED" });
});

test("the middleware continues only after an allow", async () => {
  const run = async (check, target = () => ({ resource: ARN, principal: "p" })) => {
    const events = [];
    const res = { locals: {}, status: (code) => ({ json: () => events.push(code) }) };
    const next = (error) => events.push(error ? `error ${error.status}` : "next");
    await authorize({ check }, "docs:Read", target)({}, res, next);
    return events.join();
  };
  const allow = async () => ({ allowed: true });
  const fail = (value) => () => Promise.reject(value);
  assert.equal(await run(allow), "next");
  assert.equal(await run(async () => ({ allowed: false })), "403");
  assert.equal(await run(fail(new TidegateError("UNAVAILABLE", "", true))), "error 503");
  assert.equal(await run(fail(new TidegateError("ACCESS_DENIED", ""))), "error 500");
  assert.equal(await run(allow, () => ({ resource: ARN })), "error 500");
  assert.equal(await run(allow, fail(undefined)), "error 500");
  assert.equal(await run(allow, fail("route")), "error 500");
});

/** Returns a token of the cluster "c". Numbers must be below 128. */
function token(group, index) {
  const payload = [10, 1, 99, 18, 4, 8, group, 24, index];
  return Buffer.from([...Buffer.alloc(16), ...payload]).toString("base64url");
}

test("tokens that a node issued replace those that they cover", () => {
  const tokens = new TokenSet();
  for (const each of [token(3, 5), token(3, 8), token(3, 6), token(5, 1)]) tokens.confirm(each);
  assert.deepEqual(tokens.all(), [token(3, 8), token(5, 1)]);
  // The service crate tests the same string. It has the index 9 in group 3.
  const real = "8s-4wItoFi9mptQU5Va1pAoBYxIECAMYCRIGCAQQAhgH";
  tokens.confirm(real);
  assert.deepEqual(tokens.all(), [token(5, 1), real]);
});

test("a forged token does not displace a write", () => {
  const tokens = new TokenSet();
  tokens.observe(token(1, 5));
  tokens.observe(token(1, 99));
  tokens.drop(token(1, 99));
  assert.deepEqual(tokens.all(), [token(1, 5)]);
});

test("a token is sent until the stream's node has reached it", () => {
  const [tokens, first, second] = [new TokenSet(), Symbol(), Symbol()];
  tokens.observe("opaque");
  assert.deepEqual(tokens.missingOn(first), ["opaque"]);
  tokens.confirmSent(["opaque"], first);
  assert.deepEqual([tokens.missingOn(first), tokens.missingOn(second)], [[], ["opaque"]]);
});
