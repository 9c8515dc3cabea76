// What the client reports for each way in which `send` can end.

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { test } from "node:test";
import { Charged, Declined, Failed, NoAnswer, NotSent, Pending, Unknown } from "billingd";
import { startNode } from "billingd/testing";
import { connect, DEBT, proxy, wrong } from "./support.mjs";

/** @typedef {import("billingd").ChargeRequest["send"]} Send */

const node = await startNode();
/** @type {Map<string | undefined, Record<string, unknown>>} */
const reports = new Map();
const client = connect(
  await proxy(node.endpoint, (route, fields) => {
    if (route === "finish") reports.set(String(fields.key).split(".").at(-1), fields);
  }),
);

/**
 * @param {Send} send
 * @param {AbortSignal} [signal]
 */
async function reportAfter(send, signal) {
  const id = randomUUID();
  // So many unknown outcomes would pause a shared provider.
  await client.chargeOnce(id, { ...DEBT, send, signal, provider: id }).catch(() => {});
  assert.notEqual((await client.getOwnInvoice(id)).state.reason, "held", "the report was refused");
  return reports.get(id) ?? assert.fail("no report");
}

/** @type {[string, Send, string, boolean][]} */
const ENDS = [
  ["returns NoAnswer", () => NoAnswer("status 503"), "no_answer", true],
  ["returns NotSent", () => NotSent("rate limit"), "not_sent", true],
  ["returns Declined", () => Declined("x"), "declined", true],
  ["returns Unknown", () => Unknown(), "unknown", false],
  ["throws", () => Promise.reject(new TypeError("fetch failed")), "unknown", false],
  ["rejects without an error", () => Promise.reject(), "unknown", false],
  ["returns nothing", () => wrong(undefined), "unknown", false],
  ["returns the provider's response", () => wrong({ status: "declined" }), "unknown", false],
  [
    "logs its permission, and sends the right name",
    (permission) => NoAnswer(JSON.stringify(permission) + permission.key),
    "no_answer",
    true,
  ],
  ["sends the wrong name", ({ reference }) => NoAnswer(reference), "unknown", false],
  ["spreads its permission", (permission) => NoAnswer({ ...permission }.key), "unknown", false],
];

for (const [name, send, outcome, hasEnded] of ENDS) {
  test(`a send that ${name} ${hasEnded ? "has ended" : "may go on"}`, async () => {
    const report = await reportAfter(send);
    assert.deepEqual([report.outcome, report.function_ended], [outcome, hasEnded]);
  });
}

test("the client refuses an older Node before any charge", (t) => {
  const { node: version } = process.versions;
  t.after(() => Object.defineProperty(process.versions, "node", { value: version }));
  Object.defineProperty(process.versions, "node", { value: "24.11.0" });
  assert.throws(() => connect(node.endpoint), /needs Node 26 or later, and this is 24\.11\.0/);
});

test("a queued job cannot use the permission after a decline", async () => {
  let kept = {};
  await reportAfter((permission) => {
    kept = permission;
    return Declined("x");
  });
  for (const field of ["key", "reference", "amountMinor"]) {
    assert.throws(() => Reflect.get(kept, field), /has ended/);
  }
});

test("after an abort, only a payment counts", async () => {
  const outcomes = [];
  for (const outcome of [
    Charged("a1"),
    Pending("a2"),
    Declined("x"),
    Failed("a3", "x"),
    NotSent(),
    NoAnswer(),
  ]) {
    const controller = new AbortController();
    const send = () => {
      controller.abort();
      return outcome;
    };
    const report = await reportAfter(send, controller.signal);
    outcomes.push(`${report.outcome} ${report.function_ended}`);
  }
  assert.deepEqual(outcomes, ["charged true", "pending true", ...Array(4).fill("unknown false")]);
});

test("Failed is reported as Declined is, and names its payment", async () => {
  const reportOf = async (/** @type {import("billingd").Declined | Failed} */ outcome) => {
    const { key, token, ...fields } = await reportAfter(() => outcome);
    return fields;
  };
  for (const options of [undefined, { retryInMs: 5000 }, { never: true }]) {
    const declined = await reportOf(Declined("no_funds", options));
    const id = randomUUID();
    const failed = await reportOf(Failed(id, "no_funds", options));
    assert.deepEqual(failed, { ...declined, payment_id: id });
    for (const unusable of [undefined, "", {}]) {
      assert.deepEqual(await reportOf(Failed(wrong(unusable), "no_funds", options)), declined);
    }
  }
  const send = () => Failed("f1", "no_funds", { never: true });
  const { outcome } = await client.chargeOnce("failed", { ...DEBT, send });
  assert.deepEqual(outcome, Declined("no_funds", { never: true }));
});

test("an error's text stays out of the audit log", async () => {
  const report = await reportAfter(() => Promise.reject(new RangeError("sk_live_1")));
  assert.equal(report.detail, "the function has raised RangeError");
});

test("a wrong field loses no outcome, and an unclear amount is unknown", async () => {
  const unclear = { outcome: "unknown", detail: "the amount of the payment p is unclear" };
  /** @type {[import("billingd").Outcome, object][]} */
  const cases = [
    [Charged(7n, { amountMinor: 4900n }), { payment_id: "7", amount_minor: 4900 }],
    [Charged(8, { amountMinor: wrong("4900") }), { payment_id: "8", amount_minor: 4900 }],
    [Charged(2 ** 60), {}],
    [Charged(wrong({ secret: 1 })), {}],
    [Charged("p", { amountMinor: wrong("49.00") }), unclear],
    [Charged("p", { amountMinor: 49.5 }), unclear],
    [Charged("p", { amountMinor: 0 }), unclear],
    [Charged("p", wrong({ amount: 2000 })), unclear],
    [Charged("p", wrong(2000)), unclear],
    [Charged("p", { currency: wrong(978) }), unclear],
    [Charged(9, { currency: "eur" }), { payment_id: "9", currency: "eur" }],
    [Pending(10, { currency: "USD" }), { payment_id: "10", currency: "USD" }],
    [Declined(51, { retryInMs: NaN, never: wrong("yes") }), { code: "51", never: true }],
    [Declined("x", { retryInMs: Infinity }), { code: "x", retry_in_ms: 31 * 86_400_000 }],
    [NotSent("x".repeat(1e6)), { detail: "x".repeat(1024) }],
  ];
  for (const [outcome, expected] of cases) {
    const { key, token, function_ended, ...fields } = await reportAfter(() => outcome);
    assert.deepEqual(fields, { outcome: outcome.kind, ...expected });
  }
});
