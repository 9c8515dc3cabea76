// What the client refuses by itself, because no repeat of the call could succeed.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Charged } from "billingd";
import { Nodes } from "../lib/nodes.js";
import { connect, DEBT, mustNotSend } from "./support.mjs";

const REMOTE = "127.0.0.1:8101,billingd.invalid:8101";
const NEEDS_NAME = /RangeError: own charges need the ledger's name/;
const SENT = /a request would leave/;

/**
 * Ends each call before its first connection.
 * @param {import("node:test").TestContext} t
 */
function mockNodes(t) {
  t.mock.method(Nodes.prototype, "call", () => Promise.reject(new Error(SENT.source)));
}

/** @param {import("billingd").Client} client */
const ownCharges = (client) => [
  () => client.chargeOnce("a", { ...DEBT, send: mustNotSend }),
  () => client.submitOwnInvoice("a", DEBT),
  () => client.run(mustNotSend),
  () => client.dueInvoices(),
];

test("without the ledger's name, a client with a provider fails at its start", () => {
  assert.throws(() => connect(REMOTE, { provider: "acme" }), NEEDS_NAME);
  assert.throws(() => connect("https://billingd.invalid", { provider: "acme" }), NEEDS_NAME);
});

test("without the name, a client makes no own charge, and keeps its news and leases", async (t) => {
  mockNodes(t);
  const client = connect(REMOTE);
  for (const call of ownCharges(client)) await assert.rejects(call, NEEDS_NAME);
  await assert.rejects(client.reportPayment("a", Charged("pay_1")), SENT);
  await assert.rejects(client.holder("job"), SENT);
});

test("the ledger's name or loopback is enough for own charges", async (t) => {
  mockNodes(t);
  const named = connect(REMOTE, { provider: "acme", ledger: "shop.1" });
  const local = connect("127.0.0.2:8101,localhost:8101,[::1]:8101", { provider: "acme" });
  for (const call of [named, local].flatMap(ownCharges)) await assert.rejects(call, SENT);
});
