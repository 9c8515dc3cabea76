// Submissions, due invoices and `run`, and the amounts that an application need not know.

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { json } from "node:stream/consumers";
import { after, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { Charged, ClientStopped, Declined, NoPayment } from "billingd";
import { startNode } from "billingd/testing";
import { connect, DEBT, mustNotSend, PATIENCE_MS, serve, until, wrong } from "./support.mjs";

const node = await startNode();
after(node.close);
const { client, ledger } = node;
const PAYS = { ...DEBT, send: () => Charged() };
const never = () => new Promise(() => {});

/**
 * Starts a node at which `answer` returns the due ids, or the status and the body of a response.
 * @param {(count: number, route: string) => unknown} answer
 */
async function mockNode(answer) {
  /** @type {Record<string, unknown>[]} */
  const requests = [];
  const url = await serve(async (request, response) => {
    response.setHeader("billing-ledger", ledger);
    if (request.method === "GET") return response.end("{}"); // The client checks the version.
    requests.push(Object(await json(request)));
    const reply = await answer(requests.length, request.url?.split("/").at(-1) ?? "");
    const { status = 200, body = { invoice_ids: reply } } = Object(reply);
    return response.writeHead(status).end(JSON.stringify(body));
  });
  return { url, requests };
}

/** @param {string} url */
function connectWithLog(url, timeoutMs = PATIENCE_MS) {
  /** @type {string[]} */
  const log = [];
  const logger = { warn: (/** @type {string} */ line) => void log.push(line) };
  return { runner: connect(url, { ledger, logger, timeoutMs }), log };
}

test("run charges a submitted invoice, and comes back after a decline", async () => {
  const id = randomUUID();
  const runner = connect(node.endpoint, { provider: "acme" });
  assert.equal((await runner.submitOwnInvoice(id, { ...DEBT, version: 1 })).dueMinor, 4900);
  let sends = 0;
  const send = () => (++sends === 1 ? Declined("no_funds", { retryInMs: 1000 }) : Charged());
  const collect = async (/** @type {string} */ due) => {
    if ((await runner.chargeOnce(due, { ...DEBT, version: 1, send })).isPaid) runner.stop();
  };
  await runner.run(collect, { prefix: id });
  assert.equal(sends, 2);
});

test("an invoice is due for its provider and prefix, and not before its time", async () => {
  const prefix = randomUUID();
  const named = connect(node.endpoint, { provider: "one" });
  const tomorrow = Date.now() + 86_400_000;
  await named.submitOwnInvoice(`${prefix}/a`, DEBT);
  await named.submitOwnInvoice(`${prefix}/b`, { ...DEBT, provider: "two" });
  await named.submitOwnInvoice(randomUUID(), DEBT);
  for (const dueAt of [new Date(tomorrow), Temporal.Now.zonedDateTimeISO().add({ hours: 24 })]) {
    const { state } = await named.submitOwnInvoice(prefix + randomUUID(), { ...DEBT, dueAt });
    assert(state.reason === "not_before" && state.waitMs > 86_000_000);
  }
  const waiting = { prefix, waitMs: PATIENCE_MS };
  assert.deepEqual(await named.dueInvoices(waiting), [`${prefix}/a`]);
  assert.deepEqual(await named.dueInvoices({ ...waiting, provider: "two" }), [`${prefix}/b`]);
  await assert.rejects(named.submitOwnInvoice(`${prefix}/a`, { ...DEBT, totalMinor: 1 }), {
    reason: "INVALID_ARGUMENT",
    message: /must be 4900/,
  });
});

test("a total of zero is paid at once", async () => {
  const free = { ...DEBT, totalMinor: 0 };
  assert.equal((await client.submitOwnInvoice(randomUUID(), free)).state.reason, "paid");
  assert((await client.chargeOnce(randomUUID(), { ...free, send: mustNotSend })).isPaid);
});

test("atMostMinor permits what is due, and never more", async () => {
  const id = randomUUID();
  await client.recordOwnTransfer(id, { id: `bank-${id}`, amountMinor: 900, currency: "EUR" });
  for (const atMostMinor of [3999, 0, -900n]) {
    const { state } = await client.chargeOnce(id, { ...DEBT, atMostMinor, send: mustNotSend });
    assert.equal(state.reason, "other_amount");
  }
  // Digits in a string count only if they spell the permission's amount.
  const payment = Charged(id, { amountMinor: wrong("4000") });
  let isSent = false;
  const { runner, log } = connectWithLog(node.endpoint);
  const { isPaid } = await runner.chargeOnce(id, {
    ...DEBT,
    atMostMinor: 4900,
    inFlightMs: 1000,
    lookUp: () => (isSent ? payment : NoPayment()),
    send({ amountMinor }) {
      isSent = amountMinor === 4000;
      return payment;
    },
  });
  assert.deepEqual([isPaid, isSent, log], [true, true, []]);
});

test("a permission above atMostMinor is reported as not sent", async () => {
  const granted = { key: "k", amount_minor: 4900, send_within_ms: 60_000, expires_in_ms: 60_000 };
  const old = await mockNode((_, route) => ({ body: route === "begin" ? granted : { state: {} } }));
  const terms = { ...DEBT, atMostMinor: 4899, send: mustNotSend };
  await assert.rejects(connect(old.url, { ledger }).chargeOnce(1, terms), {
    reason: "UNIMPLEMENTED",
    message: /ignored atMostMinor/,
  });
  assert.equal(old.requests[1]?.outcome, "not_sent");
});

test("a retry with an amount makes a late fee due", async () => {
  const id = randomUUID();
  await client.chargeOnce(id, { ...PAYS, version: 1 });
  const raised = { ...DEBT, totalMinor: 5400, version: 2 };
  await client.submitOwnInvoice(id, raised);
  const noFee = JSON.parse('{ "retryId": "fee", "amountMinor": null }');
  await assert.rejects(client.retryOwnInvoice(id, noFee), /amountMinor has no value/);
  await client.retryOwnInvoice(id, { retryId: "fee", amountMinor: 500 });
  let amount = 0;
  const send = (/** @type {import("billingd").Permission} */ { amountMinor }) => {
    amount = amountMinor;
    return Charged();
  };
  await client.chargeOnce(id, { ...raised, atMostMinor: 5400, send });
  assert.equal(amount, 500);
});

test("a wrong argument is refused before anything is sent", async () => {
  const { url, requests } = await mockNode(never);
  const { runner } = connectWithLog(url);
  for (const dueAt of ["2027-02-01", "2027-02-01T09:00", Temporal.Now.plainDateISO(), 1e12]) {
    await assert.rejects(runner.submitOwnInvoice(1, { ...DEBT, dueAt: wrong(dueAt) }), /a zone/);
  }
  await assert.rejects(
    runner.chargeOnce(1, { ...PAYS, amountMinor: 1, atMostMinor: 0 }),
    /exclude/,
  );
  for (const options of [{ limit: 0 }, { limit: 1001 }, { waitMs: 60_001 }, { provider: "" }]) {
    await assert.rejects(runner.dueInvoices(options), RangeError);
  }
  await assert.rejects(runner.run(wrong(undefined)), TypeError);
  await assert.rejects(runner.run(never, { maxHandlers: 0 }), RangeError);
  assert.throws(() => connect(url, { maxSends: 0 }), RangeError);
  assert.deepEqual(requests, []);
});

test("a thousand long ids fit into an answer", async () => {
  const ids = Array.from({ length: 1000 }, (_, id) => String(id).padEnd(128, '"'));
  const { url } = await mockNode(() => ids);
  assert.deepEqual(await connectWithLog(url, 5000).runner.dueInvoices({ limit: 1000 }), ids);
});

test("a wait gets no copy, but passes a node that fails or stays silent", async () => {
  const failing = await mockNode(() => sleep(500, { status: 503, body: { code: "unavailable" } }));
  const frozen = await mockNode(never);
  const healthy = await mockNode(() => ["a"]);
  const all = connect([failing.url, frozen.url, healthy.url], { ledger });
  assert.deepEqual(await all.dueInvoices({ waitMs: 2000 }), ["a"]);
  assert(Number(frozen.requests[0]?.wait_ms) <= 1500);
  assert.equal(healthy.requests[0]?.wait_ms, 0);
});

test("close ends a wait for due invoices", async () => {
  const { url, requests } = await mockNode(never);
  const { runner } = connectWithLog(url);
  const ended = assert.rejects(runner.dueInvoices({ waitMs: 60_000 }), ClientStopped);
  await until(() => requests.length > 0);
  await runner.close();
  await ended;
});

test("run asks for its free handlers, runs an id once at a time, and drain waits", async () => {
  const answers = [["a"], ["a", "b"], ["c"]];
  const { url, requests } = await mockNode((count) => answers[count - 1] ?? never());
  const { runner } = connectWithLog(url);
  /** @type {[string, (value?: unknown) => void][]} */
  const started = [];
  const handler = (/** @type {string} */ id) => new Promise((end) => started.push([id, end]));
  let hasEnded = false;
  const running = runner.run(handler, { maxHandlers: 3 }).then(() => {
    hasEnded = true;
  });
  await until(() => started.length === 3);
  await sleep(200);
  assert.deepEqual(
    started.map(([id]) => id),
    ["a", "b", "c"],
  );
  assert.equal(requests.length, 3);
  started[0]?.[1]();
  await until(() => requests.length === 4);
  assert.deepEqual(
    requests.map(({ limit }) => limit),
    [3, 2, 1, 1],
  );
  assert.deepEqual([await runner.drain(200), hasEnded], [false, false]);
  const stoppedAt = performance.now();
  for (const [, end] of started) end();
  assert(await runner.drain());
  await running;
  assert(performance.now() - stoppedAt < 8000, "the stop has not ended the wait");
});

test("run logs the type of a handler's error, and a handler can stop it", async () => {
  const { url } = await mockNode((count) => [`inv-${count}`]);
  const { runner, log } = connectWithLog(url);
  const handler = async (/** @type {string} */ id) => {
    if (id === "inv-1") throw new SyntaxError("sk_live_secret");
    assert.equal(await runner.drain(), false);
    await runner.chargeOnce(id, PAYS); // `ClientStopped` is no failure.
  };
  await runner.run(handler, { maxHandlers: 1 });
  assert.equal(log[0], "billingd: the handler of invoice inv-1 has failed with SyntaxError");
  assert.match(log.slice(1).join("\n"), /^billingd: drain does not wait.*$/);
});

test("run outlasts a cluster that is too old or down, and logs each cause once", async () => {
  /** @type {unknown} */
  let reply = { status: 404 };
  const { url, requests } = await mockNode(() => reply);
  const { runner, log } = connectWithLog(url, 1000);
  const startedAt = performance.now();
  const running = runner.run(() => runner.stop());
  await until(() => requests.length >= 3);
  assert(performance.now() - startedAt > 350, "no back-off");
  reply = { status: 503, body: { code: "unavailable", detail: "no leader" } };
  await until(() => log.length > 1);
  reply = ["a"];
  await running;
  assert.match(log.join("\n"), /^.*needs version 0\.9.*\n.*no leader$/);
});

test("run rejects at once for another ledger or a refused token", async () => {
  const startedAt = performance.now();
  const stranger = connect(node.endpoint, { ledger: "other.0123456789abcdef" });
  await assert.rejects(stranger.run(mustNotSend), { reason: "OTHER_LEDGER" });
  const { url } = await mockNode(() => ({ status: 401, body: { code: "unauthorized" } }));
  await assert.rejects(connect(url, { ledger }).run(mustNotSend), { reason: "UNAUTHENTICATED" });
  assert(performance.now() - startedAt < PATIENCE_MS / 2);
});
