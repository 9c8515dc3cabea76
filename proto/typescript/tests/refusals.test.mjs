// What the client refuses by itself, because no repeat of the call could succeed.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Charged } from "billingd";
import { Nodes } from "../lib/nodes.js";
import { connect, DEBT, mustNotSend, serve } from "./support.mjs";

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

test("an id or a text of a megabyte is refused in each call, and nothing is sent", async () => {
  let requests = 0;
  const endpoint = await serve((_, response) => {
    requests += 1;
    response.writeHead(401).end("{}");
  });
  const client = connect(endpoint, { ledger: "shop.1" });
  const huge = "x".repeat(1 << 20);
  const terms = { ...DEBT, send: mustNotSend };
  for (const call of [
    () => client.chargeOnce(huge, terms),
    () => client.chargeOnce("a", { ...terms, customerId: huge }),
    () => client.chargeOnce("a", { ...terms, holder: huge }),
    () => client.submitOwnInvoice(huge, DEBT),
    () => client.run(mustNotSend, { prefix: huge }),
    () => client.dueInvoices({ prefix: huge }),
    () => client.reportPayment("a", Charged("pay_1"), { reference: huge }),
    () => client.reportCharged(huge, "pay_1"),
    () => client.getOwnInvoice(huge),
    () => client.retryOwnInvoice("a", { retryId: huge }),
    () => client.readEvents({ after: huge }),
    () => client.acquire(huge, { waitMs: Infinity }),
    () => client.holder(huge),
  ]) {
    await assert.rejects(call, { name: "Refused", reason: "TOO_LARGE" }, String(call));
  }
  assert.equal(requests, 0);
});
