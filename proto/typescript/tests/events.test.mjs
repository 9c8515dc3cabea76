// `readEvents`: pages, waits, failing nodes, a cursor that is gone, and later nodes.

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { test } from "node:test";
import { Charged, ClientStopped, CursorGone, Returned } from "billingd";
import { startNode } from "billingd/testing";
import { connect, DEBT, serve, until, wrong } from "./support.mjs";

const node = await startNode();
const { ledger } = node;
const client = connect(node.endpoint);
const newest = async () => (await client.readEvents({ after: "now" })).cursor;

/** @param {string} id */
const charge = (id) => client.chargeOnce(id, { ...DEBT, version: 0, send: () => Charged(id) });

/** A node that answers only its first request by itself, which is the client's check. */
async function silentNode() {
  /** @type {import("node:http").ServerResponse[]} */
  const held = [];
  let requests = 0;
  const url = await serve((_, response) => {
    if (++requests === 1) response.setHeader("billing-ledger", ledger).end("{}");
    else held.push(response);
  });
  return { held, url };
}

test("an event has its entry, and the invoice as it is now", async () => {
  const [id, after] = [randomUUID(), await newest()];
  await charge(id);
  const back = Returned(id, { returnId: "ret_1", amountMinor: 900 });
  await client.reportPayment(id, back, { at: new Date() });
  const { events } = await client.readEvents({ after });
  /** @param {string} kind */
  const of = (kind) => events.find((event) => event.kind === kind) ?? assert.fail(kind);
  const paid = { id, kind: "payment", amountMinor: 4900, currency: "EUR", paymentId: "" };
  const returned = { ...paid, id: "ret_1", kind: "dispute", amountMinor: 900, paymentId: id };
  assert.deepEqual([of("payment").entry, of("dispute").entry], [paid, returned]);
  assert.equal(of("person_needed").reason, "money_returned");
  const { invoiceId, entry, at, current } = of("created");
  assert.deepEqual([invoiceId, entry], [id, undefined]);
  assert(Math.abs(Date.now() - at.getTime()) < 300_000);
  assert.deepEqual(current, {
    ...DEBT,
    status: current?.status,
    version: 0,
    creditedMinor: 0,
    owedMinor: 4900,
    paidMinor: 4000,
    returnedMinor: 900,
    refundedMinor: 0,
    dueMinor: 900,
    toRefundMinor: 0,
    needsPerson: true,
    personReason: "money_returned",
    entries: [paid, returned],
  });
});

test("a page may be longer than any other response, and the next one continues it", async () => {
  const after = await newest();
  await Promise.all(Array.from({ length: 50 }, () => charge(randomUUID())));
  const { events } = await client.readEvents({ after, limit: 1000 });
  assert(JSON.stringify(events).length > 64 * 1024);
  const first = await client.readEvents({ after, limit: 1 });
  const rest = await client.readEvents({ after: first.cursor, limit: 1000 });
  assert.deepEqual([first.hasMore, rest.hasMore], [true, false]);
  assert.deepEqual([...first.events, ...rest.events], events);
});

test("a wait outlasts the time-out, and ends with an event", async () => {
  const impatient = connect(node.endpoint, { ledger, timeoutMs: 2000 });
  const startedAt = performance.now();
  const { events, cursor } = await impatient.readEvents({ after: "now", waitMs: 2500 });
  assert(events.length === 0 && performance.now() - startedAt > 2400);
  const reading = impatient.readEvents({ after: cursor, waitMs: 60_000 });
  await charge("awaited");
  assert.equal((await reading).events[0]?.invoiceId, "awaited");
});

test("another node answers for a frozen one", async () => {
  const [frozen, after] = [await silentNode(), await newest()];
  const both = connect([frozen.url, node.endpoint], { ledger });
  const reading = both.readEvents({ after, waitMs: 60_000 });
  await until(() => frozen.held.length === 1);
  await charge("past-frozen");
  assert.equal((await reading).events[0]?.invoiceId, "past-frozen");
});

test("a retry keeps its place after `now`, and asks only for the rest of the wait", async () => {
  const { url, held } = await silentNode();
  /** @param {number} nth */
  const request = async (nth) => {
    await until(() => held[nth]);
    return held[nth] ?? assert.fail();
  };
  const page = JSON.stringify({ events: [], cursor: "a&b" });
  const reading = connect(url, { ledger }).readEvents({ after: "now", waitMs: 60_000 });
  (await request(0)).setHeader("billing-ledger", ledger).end(page);
  (await request(1)).destroy();
  const retry = await request(2);
  const query = new URL(`${url}${retry.req.url}`).searchParams;
  assert.equal(query.get("after"), "a&b");
  assert(Number(query.get("wait_ms")) < 59_900);
  retry.setHeader("billing-ledger", ledger).end(page);
  await reading;
});

test("a signal and close end a wait", async () => {
  const { url, held } = await silentNode();
  const waiting = connect(url, { ledger });
  const signal = AbortSignal.timeout(100);
  await assert.rejects(waiting.readEvents({ waitMs: 60_000, signal }), { name: "TimeoutError" });
  const before = held.length;
  const ended = assert.rejects(waiting.readEvents({ waitMs: 60_000 }), ClientStopped);
  await until(() => held.length > before);
  await waiting.close();
  await ended;
});

test("a cursor of another ledger is gone", async (t) => {
  const other = await startNode();
  t.after(other.close);
  const after = (await other.client.readEvents()).cursor;
  await assert.rejects(client.readEvents({ after, waitMs: 60_000 }), CursorGone);
});

test("wrong arguments are refused", async () => {
  for (const options of [{ limit: 0 }, { limit: 1001 }, { waitMs: 60_001 }]) {
    await assert.rejects(client.readEvents(options), RangeError);
  }
  await assert.rejects(client.readEvents(wrong("a cursor")), TypeError);
  await assert.rejects(client.readEvents({ after: "&limit=1" }), { reason: "INVALID_ARGUMENT" });
});

test("a later node may add kinds and fields", async () => {
  const current = { status: "WAIVED", entries: [{ kind: "waiver", fee: {} }], tags: [] };
  const page = JSON.stringify({ events: [{ kind: "waived", current, more: 1 }], total: 1 });
  const later = await serve((_, response) =>
    response.setHeader("billing-ledger", ledger).end(page),
  );
  const [event] = (await connect(later, { ledger }).readEvents()).events;
  assert.deepEqual([event?.kind, event?.current?.entries[0]?.kind], ["waived", "waiver"]);
});
