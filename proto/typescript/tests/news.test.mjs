// What a provider says about a payment later, or before billingd knows the invoice. The provider's
// books judge each story.

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { test } from "node:test";
import {
  Charged,
  Failed,
  NoAnswer,
  NoPayment,
  Pending,
  Refunded,
  Returned,
  Reversed,
} from "billingd";
import { startNode } from "billingd/testing";
import { billingctl, connect, DEBT, until, wrong } from "./support.mjs";

const node = await startNode();
const client = connect(node.endpoint);
const TOTAL = DEBT.totalMinor;
const startedAt = Date.now();

/** One invoice, and what the provider holds for it. */
class Story {
  id = randomUUID();
  /** The id of the first payment. */
  paymentId = `${this.id}-1`;
  heldMinor = 0;
  requests = 0;
  #events = 0;

  /** @param {Partial<import("billingd").ChargeRequest>} [options] */
  charge(options, by = client) {
    const send = (/** @type {import("billingd").Permission} */ { amountMinor }) => {
      this.heldMinor += amountMinor;
      this.requests += 1;
      return Charged(`${this.id}-${this.requests}`);
    };
    return by.chargeOnce(this.id, { ...DEBT, send, ...options });
  }

  /**
   * Leaves an attempt whose reply is lost.
   * @param {number} takenMinor
   */
  async loseReply(takenMinor) {
    const send = () => {
      this.heldMinor += takenMinor;
      this.requests += 1;
      return NoAnswer("lost");
    };
    const options = { send, sendWindowMs: 1000, inFlightMs: 1000 };
    // A busy machine can use up the send window, so that nothing is sent.
    await until(async () => (await this.charge(options)).outcome?.kind === "no_answer");
  }

  /**
   * Moves money at the provider, and returns the webhook, which has a later date than all others.
   * @param {import("billingd").PaymentEvent} news
   * @param {number} movedMinor
   */
  event(news, movedMinor) {
    this.heldMinor += movedMinor;
    this.#events += 1;
    const at = new Date(startedAt + this.#events * 600_000);
    return () => client.reportPayment(this.id, news, { at });
  }

  chargeback() {
    return this.event(Returned(this.paymentId, { returnId: "dp_1", amountMinor: TOTAL }), -TOTAL);
  }

  win() {
    return this.event(Reversed(this.paymentId, "dp_1"), TOTAL);
  }

  /**
   * @param {number} heldMinor What both the provider and the ledger must have.
   * @param {boolean} needsPerson
   */
  async assertEnd(heldMinor, needsPerson) {
    const invoice = await client.getOwnInvoice(this.id);
    assert.deepEqual(
      [this.heldMinor, invoice.paidMinor - invoice.refundedMinor, invoice.needsPerson],
      [heldMinor, heldMinor, needsPerson],
    );
  }
}

for (const order of ["in order", "late"]) {
  test(`a won chargeback is not charged again after a retry, with webhooks ${order}`, async () => {
    const story = new Story();
    await story.charge();
    const webhooks = [story.chargeback(), story.win()];
    if (order === "late") webhooks.reverse();
    for (const deliver of [...webhooks, ...webhooks]) await deliver();
    await client.retryOwnInvoice(story.id, { retryId: "card_2" });
    assert((await story.charge()).isPaid);
    await story.assertEnd(TOTAL, false);
  });
}

test("a second chargeback under the same id is owed again", async () => {
  const story = new Story();
  await story.charge();
  for (const deliver of [story.chargeback(), story.win(), story.chargeback()]) await deliver();
  assert.equal((await story.charge()).isPaid, false);
  await story.assertEnd(0, true);
  await client.retryOwnInvoice(story.id, { retryId: "card_2" });
  await story.charge();
  await story.assertEnd(TOTAL, false);
});

test("a chargeback that has only the day of the win is listed", async () => {
  const story = new Story();
  await story.charge();
  const back = Returned(story.paymentId, { returnId: "dp_1", amountMinor: TOTAL });
  const won = Reversed(story.paymentId, "dp_1");
  await client.reportPayment(story.id, back, { at: new Date("2026-01-02T00:00Z") });
  await client.reportPayment(story.id, won, { at: new Date("2026-01-09T10:00Z") });
  await story.assertEnd(TOTAL, false);
  const day = { first: new Date("2026-01-09T00:00Z"), last: new Date("2026-01-09T23:59:59.999Z") };
  await client.reportPayment(story.id, back, { at: day.first, day });
  assert((await client.getOwnInvoice(story.id)).needsPerson);
});

test("a failed refund lists its invoice", async () => {
  const story = new Story();
  await story.charge();
  await story.event(Refunded(story.paymentId, { refundId: 7n, amountMinor: 900 }), -900)();
  await story.assertEnd(TOTAL - 900, false);
  await story.event(Reversed(story.paymentId, 7n), 900)();
  await story.assertEnd(TOTAL, true);
});

test("a refund of an overpayment waits for the lower total", async () => {
  const story = new Story();
  await story.charge();
  const back = { refundId: "re_1", amountMinor: 900 };
  await story.event(Refunded(story.paymentId, { ...back, purpose: "overpayment" }), -900)();
  await story.assertEnd(TOTAL - 900, true);
  await story.charge({ totalMinor: TOTAL - 900, version: 2 });
  await story.assertEnd(TOTAL - 900, false);
});

for (const purpose of /** @type {const} */ (["goodwill", undefined])) {
  test(`a refund on a lowered invoice needs a purpose, and has ${purpose ?? "none"}`, async () => {
    const story = new Story();
    await client.recordOwnCreditNote(story.id, { id: story.id, amountMinor: 500, currency: "EUR" });
    await story.charge({ amountMinor: TOTAL - 500 });
    const refund = Refunded(story.paymentId, { refundId: "re_1", amountMinor: 900, purpose });
    await story.event(refund, -900)();
    await story.assertEnd(TOTAL - 1400, purpose === undefined);
  });
}

test("a wrong purpose is refused before the call", async () => {
  const story = new Story();
  for (const purpose of ["gift", "", true]) {
    const back = { refundId: "re_1", amountMinor: 900, purpose: wrong(purpose) };
    await assert.rejects(client.reportPayment(story.id, Refunded(story.paymentId, back)), {
      name: typeof purpose === "string" ? "RangeError" : "TypeError",
      message: /purpose must be "goodwill" or "overpayment"/,
    });
  }
});

test("the purpose in a look-up's single status is ignored", async () => {
  const story = new Story();
  await story.loseReply(TOTAL - 900);
  const lookUp = () =>
    Refunded(story.paymentId, { refundId: "re_1", amountMinor: 900, purpose: "overpayment" });
  assert((await story.charge({ lookUp, inFlightMs: 1000 })).isPaid);
  await story.assertEnd(TOTAL - 900, false);
});

test("each id from send names the same payment in news and in a look-up", async () => {
  const pairAtTheCut = `${"y".repeat(1023)}\u{1f600}`;
  const texts = ["x".repeat(200), "x".repeat(300_000), "a\nb", "half \ud800", pairAtTheCut];
  for (const paymentId of [0, 4711, 2n ** 70n, ...texts]) {
    const story = new Story();
    await story.charge({ send: () => Pending(paymentId) });
    assert((await story.charge({ lookUp: () => Charged(paymentId), inFlightMs: 1000 })).isPaid);
    await story.event(Charged(paymentId), TOTAL)();
    await story.event(
      Refunded(paymentId, { refundId: `re${paymentId}`, amountMinor: 900 }),
      -900,
    )();
    await story.assertEnd(TOTAL - 900, false);
  }
});

test("a debit from the checkout holds the first charge back", async () => {
  const story = new Story();
  await story.event(Pending(story.paymentId), 0)();
  assert.equal((await story.charge()).state.reason, "pending");
  await story.event(Charged(story.paymentId), TOTAL)();
  assert((await story.charge()).isPaid);
  await story.assertEnd(TOTAL, false);
});

test("the refund of an invoice from before billingd is taken, and needs nobody", async () => {
  const story = new Story();
  story.heldMinor = TOTAL;
  await story.event(Refunded(story.paymentId, { refundId: "re_1", amountMinor: 900 }), -900)();
  const list = [`--endpoints=${node.grpcEndpoint}`, "invoice", "list", "--needs-person"];
  assert(!(await billingctl(...list)).includes(story.id));
  assert((await story.charge()).isPaid);
  assert.equal(story.requests, 0);
});

test("a return with a date in seconds counts, and one under the payment's id is listed", async () => {
  const [dated, unnamed] = [new Story(), new Story()];
  await Promise.all([dated.charge(), unnamed.charge()]);
  dated.heldMinor = 0;
  const returned = Returned(dated.paymentId, { returnId: "dp_1", amountMinor: TOTAL });
  await client.reportPayment(dated.id, returned, { at: new Date(startedAt / 1000) });
  await dated.assertEnd(0, true);
  const back = { returnId: unnamed.paymentId, amountMinor: TOTAL };
  await unnamed.event(Returned(unnamed.paymentId, back), -TOTAL)();
  assert((await unnamed.charge()).needsPerson);
});

test("a look-up's return or refund counts", async () => {
  const [returned, refunded] = [new Story(), new Story()];
  await Promise.all([returned.loseReply(0), refunded.loseReply(TOTAL - 900)]);
  /** @type {[Story, () => import("billingd").LookUpAnswer][]} */
  const lookUps = [
    [returned, () => Returned(returned.paymentId, { returnId: "dp_1", amountMinor: TOTAL })],
    [refunded, () => Refunded(refunded.paymentId, { refundId: "re_1", amountMinor: 900 })],
  ];
  const reasons = [];
  for (const [story, lookUp] of lookUps) {
    reasons.push((await story.charge({ lookUp, inFlightMs: 1000 })).state.reason);
  }
  assert.deepEqual(reasons, ["needs_person", "paid"]);
  await returned.assertEnd(0, true);
  await refunded.assertEnd(TOTAL - 900, false);
});

test("a look-up's never sends no further request to the stolen card", async () => {
  const proof = new Story();
  const finds = () => (proof.requests ? Charged(proof.paymentId) : NoPayment());
  await proof.charge({ lookUp: finds, inFlightMs: 1000 });
  const story = new Story();
  await story.loseReply(0);
  const lookUp = () => Failed(story.paymentId, "stolen_card", { never: true });
  const reason = async () => (await story.charge({ lookUp, inFlightMs: 1000 })).state.reason;
  await until(async () => (await reason()) !== "outcome_unknown");
  assert.deepEqual([await reason(), story.requests], ["needs_person", 1]);
  await story.assertEnd(0, true);
});
