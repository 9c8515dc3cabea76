// The client prefers the leader among its endpoints.

import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { Preference } from "../lib/preference.js";
import { connect, serve, until } from "./support.mjs";

const ledger = "shop.1";

/**
 * Starts a node that gives its own name as the holder of each lease.
 * @param {string} name
 * @param {() => string} leader
 */
function mockNode(name, leader) {
  return serve((_, response) => {
    response.writeHead(200, {
      "billing-ledger": ledger,
      "billing-is-leader": `${leader() === name}`,
    });
    response.end(JSON.stringify({ lease: { holder: name } }));
  });
}

test("calls go to the leader, also after an election", async () => {
  let leader = "c";
  const urls = await Promise.all(["a", "b", "c"].map((name) => mockNode(name, () => leader)));
  const client = connect(urls, { ledger });
  for (leader of ["c", "b", "a"]) {
    await until(async () => (await client.holder("job"))?.name === leader);
  }
});

test("a search is made once a second, and no late answer of a follower undoes it", async (t) => {
  let ms = 0;
  t.mock.method(performance, "now", () => ms);
  let leader = "none";
  /** @type {string[]} */
  const asked = [];
  const preference = new Preference(["a", "b", "c"], async (endpoint) => {
    asked.push(endpoint);
    return endpoint === leader;
  });
  /** @type {Preference["noteAnswer"]} */
  const answer = (...values) => preference.noteAnswer(...values);
  answer("a", undefined, true);
  answer("a", true, true);
  assert.equal(asked.length, 0);
  for (ms of [0, 999]) answer("a", false, true);
  await nextTurn();
  assert.deepEqual([asked, preference.order[0]], [["b", "c"], "a"]);
  [ms, leader] = [1000, "c"];
  answer("a", false, true);
  await nextTurn();
  answer("a", false, true);
  assert.deepEqual(preference.order, ["c", "a", "b"]);
  // The leader is silent, and a follower has answered a copy.
  answer("b", false, false);
  assert.deepEqual(preference.order, ["b", "a", "c"]);
});
