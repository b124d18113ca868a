// Feeds that are hard to provoke in a real cluster. The shared cases cover the rest.

import assert from "node:assert/strict";
import { test } from "node:test";

import { TidegateError } from "../dist/errors.js";
import { TokenSet } from "../dist/tokens.js";
import { Watcher } from "../dist/watch.js";

const checkpoint = (token) => ({ case: "checkpoint", value: { token, consistencyToken: "" } });
const RESET = { case: "reset", value: { reason: "too old" } };

/** Returns a watch whose calls yield or throw the items of one script after another. */
function scripted(...scripts) {
  const log = { tokens: [], repairs: [], reads: 0 };
  async function* serverStream(_method, input) {
    log.tokens.push(input.token);
    for (const event of scripts.shift()) {
      if (typeof event === "string") throw new TidegateError(event, "", event === "UNAVAILABLE");
      log.reads += 1;
      yield { event: await event };
    }
  }
  const context = {
    nodes: [{ serverStream }, { serverStream }],
    tokens: new TokenSet(),
    timeoutMs: 60_000,
    closed: new AbortController().signal,
    repair: async (error) => log.repairs.push(error.reason),
  };
  const watch = new Watcher(context, {});
  return { watch, events: watch[Symbol.asyncIterator](), log };
}

test("a watch resumes with new credentials, and surfaces a reset", async () => {
  const { events, log } = scripted([checkpoint("a"), "EXPIRED_TOKEN"], [RESET, "ACCESS_DENIED"]);
  assert.equal((await events.next()).value.token, "a");
  assert.deepEqual((await events.next()).value, { type: "reset", reason: "too old" });
  await assert.rejects(events.next(), { reason: "ACCESS_DENIED" });
  assert.deepEqual(log, { tokens: ["", "a"], repairs: ["EXPIRED_TOKEN"], reads: 2 });
});

test("a watch ends once all nodes have rejected it", async () => {
  const { events } = scripted(["INVALID_TOKEN"], ["INVALID_TOKEN"], ["INVALID_TOKEN"]);
  await assert.rejects(events.next(), { reason: "INVALID_TOKEN" });
});

test("a watch reads on demand, and can be closed while it waits", async () => {
  const { watch, events, log } = scripted([checkpoint("a"), new Promise(() => {})]);
  await events.next();
  assert.deepEqual([watch.token, log.reads], ["a", 1]);
  const waiting = events.next();
  watch.close();
  assert.equal((await waiting).done, true);
});
