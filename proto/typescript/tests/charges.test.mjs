// Arguments, changes of an invoice, look-ups and the stop. tests/clients has the kills.

import assert from "node:assert/strict";
import { getEventListeners } from "node:events";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import {
  Charged,
  ClientStopped,
  Declined,
  Failed,
  NoPayment,
  NotReported,
  Pending,
  Refunded,
  Refused,
  Returned,
  Unavailable,
  Unknown,
} from "billingd";
import { startNode } from "billingd/testing";
import { connect, DEBT, mustNotSend, proxy, until, wrong } from "./support.mjs";

const node = await startNode();
const client = connect(node.endpoint);

/**
 * @param {string} id
 * @param {Partial<import("billingd").ChargeRequest>} [options]
 */
const charge = (id, options, by = client) =>
  by.chargeOnce(id, { ...DEBT, send: mustNotSend, ...options });

test("a wrong argument is refused before anything is sent", async () => {
  const cases = [
    { totalMinor: 49.5 },
    { totalMinor: "4900" },
    { totalMinor: 2n ** 53n },
    { totalMinor: -1 },
    { amountMinor: 0 },
    { atMostMinor: 0.5 },
    { atMostMinor: null },
    { atMostMinor: undefined },
    { customerId: undefined },
    { version: -1 },
    { inFlight: 3600 },
    { inFlightMs: NaN },
    { keysHonouredMs: Infinity },
    { sendsReference: "false" },
    { lookUp: NoPayment },
    { send: Promise.resolve() },
    { *send() {} },
    { lease: {} },
    { signal: new AbortController() },
  ];
  for (const options of cases) {
    const message = new RegExp(Object.keys(options).join());
    await assert.rejects(charge("wrong", wrong(options)), { name: /^(Type|Range)Error$/, message });
  }
  for (const id of [undefined, {}, 1.5, 2 ** 53])
    await assert.rejects(charge(wrong(id)), TypeError);
  for (const news of [Charged(), Declined("x"), Returned("p", wrong({ returnId: "r" })), null]) {
    await assert.rejects(client.reportPayment("wrong", wrong(news)), TypeError);
  }
  for (const at of [new Date(1_800_000_000), new Date(NaN), wrong(Date.now())]) {
    await assert.rejects(client.reportPayment("wrong", Charged("p"), { at }), /at must be/);
  }
  await assert.rejects(client.getOwnInvoice("wrong"), { reason: "NOT_FOUND" });
});

test("a number, a bigint and a string name the same invoice", async () => {
  await client.chargeOnce(7, { ...DEBT, send: () => Charged() });
  for (const id of [7n, "7"])
    assert((await client.chargeOnce(id, { ...DEBT, send: mustNotSend })).isPaid);
});

test("a lower total after the payment is the sum to refund", async () => {
  const id = "lowered";
  await charge(id, { version: 1, send: () => Charged("p-lowered") });
  assert((await charge(id, { totalMinor: 4000, version: 2 })).isPaid);
  assert.equal((await client.getOwnInvoice(id)).toRefundMinor, 900);
  const refund = Refunded("p-lowered", { refundId: "r-lowered", amountMinor: 900 });
  await client.reportPayment(id, refund, { at: new Date() });
  assert.equal((await client.getOwnInvoice(id)).toRefundMinor, 0);
});

test("an invoice takes a fee, a retry, a credit note, a transfer and a refund", async () => {
  const id = 'a/"ü"?#';
  await charge(id, { version: 0, send: () => Declined("expired", { never: true }) });
  await assert.rejects(
    charge(id, { totalMinor: 5400 }),
    (error) => error instanceof Refused && error.state?.totalMinor === 4900,
  );
  const raised = { totalMinor: 5400, version: 2 };
  assert.equal((await charge(id, raised)).state.reason, "needs_person");
  await client.retryOwnInvoice(id, { retryId: "card_2" });
  assert.equal((await charge(id, { version: 0 })).state.reason, "outdated");
  await client.recordOwnCreditNote(id, { id: "CN-1", amountMinor: 900, currency: "EUR" });
  await client.recordOwnTransfer(id, {
    id: 4711,
    amountMinor: 2000,
    currency: "EUR",
    at: new Date(),
  });
  assert.equal((await charge(id, raised)).state.dueMinor, 2500);
  await charge(id, { ...raised, amountMinor: 2500, send: () => Charged("p1") });
  await client.reportPayment(id, Refunded("p1", { refundId: "r1", amountMinor: 100 }));
  const { state, ...invoice } = await client.getOwnInvoice(id);
  assert.equal(state.reason, "paid");
  assert.deepEqual(invoice, {
    ...DEBT,
    ...raised,
    invoiceId: id,
    creditedMinor: 900,
    paidMinor: 4500,
    refundedMinor: 100,
    returnedMinor: 0,
    dueMinor: 0,
    toRefundMinor: 0,
    needsPerson: true, // The invoice was lowered, so a person says whether the refund is goodwill.
  });
});

test("the result says when to call again, and whether a person is needed", async () => {
  /** @param {import("billingd").ChargeResult} result */
  const advice = ({ callAgainInMs, needsPerson }) => [callAgainInMs, needsPerson];
  assert.deepEqual(advice(await charge("advice-1", { send: () => Charged("a1") })), [
    undefined,
    false,
  ]);
  // The customer has now paid more than the total.
  const lowered = await charge("advice-1", { totalMinor: 100, version: 2 });
  assert.deepEqual([lowered.isPaid, ...advice(lowered)], [true, undefined, true]);
  await client.cancelOwnInvoice("advice-2");
  assert.deepEqual(advice(await charge("advice-2")), [undefined, false]);

  const later = await charge("advice-3", { send: () => Declined("x", { retryInMs: 86_400_000 }) });
  assert.deepEqual(advice(later), [3_600_000, false]);
  const never = await charge("advice-4", { send: () => Declined("x", { never: true }) });
  assert(never.needsPerson && Number(never.callAgainInMs) > 0);
});

test("a cancellation holds before the first charge", async () => {
  await client.cancelOwnInvoice("cancelled", { reason: "a mistake" });
  assert.equal((await charge("cancelled")).state.reason, "cancelled");
});

test("the application resolves unknown outcomes", async () => {
  const options = { sendWindowMs: 1000, inFlightMs: 1000, send: () => Unknown() };
  const stateOf = async (id = "") => (await client.getOwnInvoice(id)).state;
  for (const id of ["found", "missing"]) {
    await until(async () => (await charge(id, options)).state.reason === "outcome_unknown");
  }
  assert.equal((await client.reportCharged((await stateOf("found")).key, "p2")).paymentId, "p2");
  await until(async () => (await stateOf("missing")).waitMs === 0);
  const { key, holder } = await stateOf("missing");
  await client.reportNotCharged(key, { stoppedHolder: holder, evidence: "the dashboard" });
  await until(async () => (await charge("missing", { send: () => Charged() })).isPaid);
});

test("a look-up with a wrong name or a wrong answer changes nothing", async () => {
  const options = { inFlightMs: 1000, lookUp: NoPayment };
  const { state } = await charge("debit", { ...options, send: () => Pending("p3") });
  /** @param {(attempt: import("billingd").LookUp) => unknown} lookUp */
  const ask = (lookUp) => charge("debit", { ...options, lookUp: wrong(lookUp) });
  await assert.rejects(
    ask((attempt) => attempt.reference),
    /search for its key/,
  );
  await assert.rejects(
    ask((attempt) => Object(attempt).invoice_id),
    /has no invoice_id/,
  );
  await assert.rejects(
    ask(() => Failed(wrong(undefined), "search failed")),
    TypeError,
  );
  for (const found of [undefined, null, {}, Declined("x"), Charged("p3", { amountMinor: 0.5 })]) {
    assert.equal((await ask(() => found)).state.reason, "pending");
  }
  const result = await ask((attempt) => {
    assert.deepEqual(JSON.parse(JSON.stringify(attempt)), {
      key: state.key,
      invoiceId: "debit",
      customerId: "cus_42",
      currency: "EUR",
      isOpen: true,
      paymentId: "p3",
    });
    return Charged(attempt.paymentId);
  });
  assert(result.isPaid);
});

test("a permission ends with send, and when the machine was suspended", async (t) => {
  /** @type {import("billingd").Permission | undefined} */
  let kept;
  await charge("suspended", {
    send(permission) {
      kept = permission;
      const later = Date.now() + 60_000;
      const clock = t.mock.method(Date, "now", () => later);
      assert(!permission.maySend);
      clock.mock.restore();
      assert(permission.maySend);
      return Charged();
    },
  });
  assert.equal(kept?.maySend, false);
});

test("a report without an answer hands over its key and outcome, and logs them", async () => {
  let logged = "";
  const logger = {
    warn(message = "") {
      logged += message;
    },
  };
  const cutOff = connect(await proxy(node.endpoint, (route) => route === "finish" && "lose"), {
    logger,
  });
  const options = { reportForMs: 300, send: () => Charged("p4") };
  const error = await charge("unreported", options, cutOff).catch((error) => error);
  assert(error instanceof NotReported);
  assert.deepEqual(error.outcome, Charged("p4"));
  assert(logged.includes(error.key) && logged.includes("p4"));
  assert.equal((await client.reportCharged(error.key, "p4")).reason, "paid");
});

test("a Begin whose replies are all lost leaves the invoice free", async () => {
  let isGranted = false;
  const endpoint = await proxy(node.endpoint, (route) => {
    isGranted ||= route === "begin";
    return route === "begin" && "lose";
  });
  const cutOff = connect(endpoint, { timeoutMs: 1000 });
  await until(() =>
    assert.rejects(charge("unseen", {}, cutOff), Unavailable).then(() => isGranted),
  );
  assert(await cutOff.drain());
  await until(async () => (await charge("unseen", { send: () => Charged() })).isPaid);
});

test("drain waits for a running charge, but not for itself", async () => {
  const stopping = connect(node.endpoint);
  let mayEnd = false;
  const send = async () => {
    assert.equal(await stopping.drain(), false);
    await until(() => mayEnd);
    return Charged();
  };
  const running = charge("drained", { send }, stopping);
  await until(() => stopping.isStopped);
  await assert.rejects(charge("next", {}, stopping), ClientStopped);
  assert.equal(await stopping.drain(10), false);
  mayEnd = true;
  assert(await stopping.drain());
  assert.equal((await stopping.getOwnInvoice("drained")).state.reason, "paid");
  await Promise.all([running, stopping.close()]);
  await assert.rejects(stopping.holder("any"), /closed/);
});

test("a burst of duplicate jobs with one signal charges each invoice once", async () => {
  const { signal } = new AbortController();
  const ids = Array.from({ length: 100 }, (_, number) => `burst-${number}`);
  /** @type {string[]} */
  const charged = [];
  await Promise.all(
    [...ids, ...ids].map((id) => {
      const send = () => {
        charged.push(id);
        assert(getEventListeners(signal, "abort").length <= 1);
        return Charged();
      };
      return charge(id, { send, signal });
    }),
  );
  assert.deepEqual(charged.sort(), ids.sort());
});

test("without a ledger name, a stray address does not win by being first", async (t) => {
  const stray = await startNode();
  t.after(stray.close);
  await charge("named", { send: () => Charged() });
  const slow = () => proxy(node.endpoint, () => sleep(300));
  assert((await charge("named", {}, connect([stray.endpoint, await slow(), await slow()]))).isPaid);
  const tied = connect([stray.endpoint, node.endpoint], { timeoutMs: 6000 });
  await assert.rejects(charge("named", {}, tied), /has the ledger.*has the ledger/);
  // The proxy drops the request's header, so only the reply's header shows the other ledger.
  const misled = connect(await slow(), { ledger: "shop.1", timeoutMs: 2000 });
  await assert.rejects(misled.getOwnInvoice("named"), Unavailable);
});
