// When the look-up runs, and what its answers do.

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { request } from "node:http";
import { text } from "node:stream/consumers";
import { test } from "node:test";
import {
  Charged,
  Declined,
  Failed,
  Found,
  NoAnswer,
  NoPayment,
  Pending,
  Refunded,
  Refused,
  Returned,
  Reversed,
} from "billingd";
import { startNode } from "billingd/testing";
import { connect, DEBT, mustNotSend, serve, until, wrong } from "./support.mjs";

/** @typedef {Partial<import("billingd").ChargeRequest>} Options */

const node = await startNode();
const client = connect(node.endpoint);

/** One invoice, and what its provider has for it. */
class Invoice {
  id = randomUUID();
  /** @type {Found[]} */
  payments = [];
  /** @type {import("billingd").LookUp[]} */
  asked = [];

  /** By default, it has a provider of its own, whose look-up has no proof. */
  constructor(provider = randomUUID()) {
    this.provider = provider;
  }

  /** @param {{ reference: string }} permission */
  book({ reference }) {
    const payment = Charged(randomUUID());
    this.payments.push(Found(payment, { reference }));
    return payment;
  }

  /** @param {Options} [options] */
  charge(options, by = client) {
    return by.chargeOnce(this.id, {
      ...DEBT,
      provider: this.provider,
      sendsReference: true,
      inFlightMs: 1000,
      send: (permission) => this.book(permission),
      lookUp: (question) => {
        this.asked.push(question);
        return this.payments;
      },
      ...options,
    });
  }

  /**
   * Leaves an attempt with the shortest send window, which a busy machine can use up.
   * @param {Options["send"]} send
   */
  attempt(send) {
    return until(
      async () => (await this.charge({ send, sendWindowMs: 1000 })).state.reason !== "not_before",
    );
  }
}

/** Returns the name of a provider whose look-up has found a payment. */
async function proven(provider = randomUUID()) {
  assert((await new Invoice(provider).charge()).isPaid);
  return provider;
}

test("the look-up runs before the first attempt, and after it until it is proven", async () => {
  const first = new Invoice();
  const result = await first.charge({
    send({ invoiceId, customerId, currency, reference }) {
      assert.deepEqual([invoiceId, customerId, currency], [first.id, "cus_42", "EUR"]);
      assert.equal(first.asked.length, 1);
      return first.book({ reference });
    },
  });
  const { reference, status } = first.payments[0] ?? assert.fail("no payment");
  assert.deepEqual([result.isPaid, result.outcome], [true, status]);
  const question = {
    reference,
    invoiceId: first.id,
    customerId: "cus_42",
    currency: "EUR",
    isOpen: false,
    paymentId: undefined,
  };
  assert.deepEqual(
    first.asked.map((asked) => ({ ...asked })),
    [question, question],
  );

  const second = new Invoice(first.provider);
  assert((await second.charge()).isPaid);
  assert.equal(second.asked.length, 1);
});

test("a look-up that fails or gives no answer charges nothing", async () => {
  const invoice = new Invoice();
  await assert.rejects(invoice.charge({ lookUp: () => Promise.reject(new Error("down")) }), /down/);
  const declined = Found(wrong(Declined("x")), { reference: null });
  for (const found of [undefined, [Charged("p")], [NoPayment()], [declined], Array(1)]) {
    const result = await invoice.charge({ lookUp: () => wrong(found) });
    assert(result.state.reason === "not_before" && result.callAgainInMs);
  }
  for (const found of [
    Found(Charged("p"), wrong({})),
    Found(Charged("p"), { reference: wrong(undefined) }),
    Found(Charged("p"), { reference: null, at: wrong("today") }),
    Found(Charged(), { reference: null }),
  ]) {
    await assert.rejects(invoice.charge({ lookUp: () => [found] }), TypeError);
  }
  assert.deepEqual(invoice.payments, []);
  assert((await invoice.charge()).isPaid);
});

test("a payment from the checkout pays in silence only with its customer", async () => {
  for (const customerId of ["cus_42", undefined]) {
    const invoice = new Invoice();
    const payment = Charged(randomUUID(), { amountMinor: 4900, currency: "EUR" });
    invoice.payments.push(Found(payment, { reference: null, customerId }));
    const { isPaid, needsPerson } = await invoice.charge({ send: mustNotSend });
    assert.equal(needsPerson, customerId === undefined);
    assert(isPaid || needsPerson);
  }
});

test("a list is applied in the order of its dates", async () => {
  const invoice = new Invoice();
  const { id } = invoice;
  const { reference } = (await invoice.charge({ send: () => NoAnswer() })).state;
  const after = (minutes = 0) => ({ reference, at: new Date(Date.now() + minutes * 60_000) });
  invoice.payments.push(
    Found(Reversed(id, "dp_1"), after(2)),
    Found(Returned(id, { returnId: "dp_1", amountMinor: 4900 }), after(1)),
    Found(Refunded(id, { refundId: "re_1", amountMinor: 900, purpose: "goodwill" }), after(3)),
    Found(Pending(id), { reference }),
    Found(Charged(id), after(0)),
  );
  assert((await invoice.charge({ send: mustNotSend })).isPaid);
  assert(invoice.asked.at(-1)?.isOpen);
  const { paidMinor, refundedMinor, needsPerson } = await client.getOwnInvoice(id);
  assert.deepEqual([paidMinor, refundedMinor, needsPerson], [4900, 900, false]);
});

test("a list of the greatest length is taken, and a longer one charges nothing", async () => {
  const invoice = new Invoice();
  const failures = Array.from({ length: 201 }, () =>
    Found(Failed(randomUUID(), "insufficient_funds"), {
      reference: null,
      at: new Date(),
      customerId: "cus_42",
    }),
  );
  await assert.rejects(invoice.charge({ lookUp: () => failures }), Refused);
  assert.deepEqual(invoice.payments, []);
  assert((await invoice.charge({ lookUp: () => failures.slice(1) })).isPaid);
});

test("only Begin names the pending payment", async () => {
  const invoice = new Invoice();
  await invoice.charge({
    send({ reference }) {
      invoice.payments.push(Found(Pending(invoice.id), { reference }));
      return Pending(invoice.id);
    },
  });
  assert.equal((await invoice.charge()).state.reason, "pending");
  assert.deepEqual(
    invoice.asked.map(({ paymentId }) => paymentId),
    [undefined, undefined, invoice.id],
  );
});

test("under the caller's own lease, an open attempt is looked up once", async () => {
  const invoice = new Invoice();
  await invoice.charge({ send: () => NoAnswer() });
  const { state } = await client.lease(invoice.id, {}, (lease) => invoice.charge({ lease }));
  assert.deepEqual([state.reason, invoice.asked.length], ["outcome_unknown", 2]);
});

test("a check lists a second payment", async () => {
  const invoice = new Invoice(await proven());
  await invoice.attempt((permission) => {
    invoice.book(permission); // The HTTP library has sent the request twice.
    return invoice.book(permission);
  });
  await until(async () => (await invoice.charge({ send: mustNotSend })).needsPerson);
  assert.equal(invoice.asked.at(-1)?.paymentId, undefined);
});

test("a check's error is logged without its text, and changes no result", async () => {
  /** @type {string[]} */
  const logged = [];
  const logging = connect(node.endpoint, { logger: { warn: (line) => logged.push(line) } });
  const invoice = new Invoice();
  const lookUp = () => (invoice.payments.length ? Promise.reject(new RangeError("secret")) : []);
  const { isPaid, outcome } = await invoice.charge({ lookUp }, logging);
  assert.deepEqual([isPaid, outcome?.kind, logged.length], [true, "charged", 1]);
  await until(async () => {
    assert((await invoice.charge({ lookUp }, logging)).isPaid);
    return logged.length > 1;
  });
  for (const line of logged) assert.match(line, /has failed with RangeError$/);
});

test("a check counts towards maxSends", async () => {
  const one = connect(node.endpoint, { maxSends: 1 });
  const first = new Invoice();
  const second = new Invoice();
  const checkBegins = Promise.withResolvers();
  const checkEnds = Promise.withResolvers();
  const lookUp = async () => {
    if (first.payments.length > 0) {
      checkBegins.resolve(true);
      await checkEnds.promise;
    }
    return first.payments;
  };
  const calls = [first.charge({ lookUp }, one), second.charge({}, one)];
  await checkBegins.promise;
  // A whole charge of another client takes longer than the second one needs for its look-up.
  await new Invoice().charge();
  assert.equal(second.asked.length, 0);
  checkEnds.resolve(true);
  for (const { isPaid } of await Promise.all(calls)) assert(isPaid);
});

test("an abort passes through a check", async () => {
  const invoice = new Invoice();
  const controller = new AbortController();
  const lookUp = () => {
    if (invoice.payments.length) controller.abort();
    return invoice.payments;
  };
  await assert.rejects(invoice.charge({ lookUp, signal: controller.signal }), {
    name: "AbortError",
  });
  assert.equal((await client.getOwnInvoice(invoice.id)).state.reason, "paid");
});

test("a stop or an abort during send leaves the payment without a check", async () => {
  const stopping = connect(node.endpoint);
  const controller = new AbortController();
  for (const end of [() => controller.abort(), () => stopping.stop()]) {
    const invoice = new Invoice();
    const signal = controller.signal.aborted ? undefined : controller.signal;
    const send = (/** @type {{ reference: string }} */ permission) => {
      end();
      return invoice.book(permission);
    };
    assert((await invoice.charge({ send, signal }, stopping)).isPaid);
    assert.equal(invoice.asked.length, 1);
  }
});

test("no payment ends NoAnswer only once the look-up is proven", async () => {
  const invoice = new Invoice();
  await invoice.attempt(() => NoAnswer("status 503"));
  await until(async () => (await invoice.charge()).state.waitMs === 0);
  assert.equal((await invoice.charge()).state.reason, "outcome_unknown");
  await proven(invoice.provider);
  await until(async () => (await invoice.charge()).isPaid);
  assert.equal(invoice.payments.length, 1);
});

test("a request that is left behind with node:http leads to no second charge", async () => {
  const invoice = new Invoice(await proven());
  const url = await serve(async (incoming, response) => {
    response.end(String(invoice.book({ reference: await text(incoming) }).paymentId));
  });
  let leave = async () => {};
  await assert.rejects(
    invoice.attempt(({ reference }) => {
      const late = request(url, { method: "POST" });
      leave = async () => void (await once(late.end(reference), "response"));
      throw new Error("no answer");
    }),
    /no answer/,
  );
  await until(async () => (await invoice.charge({ send: mustNotSend })).needsPerson);
  await leave();
  assert((await invoice.charge({ send: mustNotSend })).isPaid);
  assert.equal(invoice.payments.length, 1);
});

test("a payment in another currency needs a person, whoever tells of it", async () => {
  const dollars = () => Charged(randomUUID(), { amountMinor: 4900, currency: "USD" });
  assert((await new Invoice().charge({ send: dollars })).needsPerson);
  const [lookedUp, reported] = [new Invoice(), new Invoice()];
  await lookedUp.charge({ send: () => NoAnswer() });
  assert((await lookedUp.charge({ lookUp: dollars })).needsPerson);
  const { reference } = (await reported.charge({ send: () => NoAnswer() })).state;
  await client.reportPayment(reported.id, dollars(), { reference });
  assert((await client.getOwnInvoice(reported.id)).needsPerson);
});
