// The provider's name, as a setting of the client and of a call.

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { test } from "node:test";
import { Charged, Unknown } from "billingd";
import { startNode } from "billingd/testing";
import { connect, DEBT, proxy } from "./support.mjs";

const node = await startNode();
// Ten unknown outcomes and the first probe, with room for further probes on a slow machine.
const CALLS_UNTIL_PAUSED_MAX = 16;
const PAYS = { ...DEBT, send: () => Charged() };

test("the client's provider is paused, and a call can name another", async () => {
  const client = connect(node.endpoint, { provider: "acme" });
  let result;
  for (let calls = 0; result?.state.reason !== "paused"; calls += 1) {
    assert(calls < CALLS_UNTIL_PAUSED_MAX, "no pause");
    result = await client.chargeOnce(randomUUID(), { ...DEBT, send: () => Unknown() });
  }
  assert.match(result.state.message, /acme/);
  assert(result.state.waitMs > 0 && result.callAgainInMs);
  assert((await client.chargeOnce(randomUUID(), { ...PAYS, provider: "other" })).isPaid);
});

test("without a name, the request has no such field", async () => {
  /** @type {boolean[]} */
  const hasName = [];
  const url = await proxy(node.endpoint, (route, fields) => {
    if (route === "begin") hasName.push("provider" in fields);
  });
  await connect(url).chargeOnce(randomUUID(), PAYS);
  assert.deepEqual(hasName, [false]);
});

test("a wrong name is refused before anything is sent", async () => {
  for (const provider of ["", "two words", "é", "x".repeat(65)]) {
    assert.throws(() => connect(node.endpoint, { provider }), RangeError);
    await assert.rejects(node.client.chargeOnce("inv-1", { ...PAYS, provider }), RangeError);
  }
});
