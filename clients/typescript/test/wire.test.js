import assert from "node:assert/strict";
import { test } from "node:test";

import { tagEntries } from "../dist/wire.js";

test("integer tags are sent as decimal text", () => {
  const entries = tagEntries("tags", { a: 0, b: -7, c: 2n ** 64n, d: null });
  assert.deepEqual(Object.fromEntries(entries), { a: "0", b: "-7", c: "18446744073709551616" });
});
