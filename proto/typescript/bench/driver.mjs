// Makes the calls that `billing-bench own-charges` asks for. docs/internals/benchmarks.md has the
// protocol. Except for `run`, this must also work with the last release's client.
import assert from "node:assert";
import { createInterface } from "node:readline";
// The last release lacks `Found`, so an import by name would fail.
import * as billingd from "billingd";

const { Charged, Client, Found } = billingd;

/** @typedef {{ id: string, customerId: string, paymentId: string }} Invoice */

const totalMinor = 4900;
const currency = "EUR";
const PAGE_EVENTS = 100;
const IN_FLIGHT_MS = 3_600_000;

const endpoints = process.argv[2] ?? "";
const client = new Client(endpoints);
let cursor = "";

/**
 * Each call returns whether its answer is right.
 * @type {Record<string, (invoice: Invoice) => Promise<boolean>>}
 */
const calls = {
  charge: (invoice) => charge(invoice, true),
  repeat: (invoice) => charge(invoice, false),
  async news({ id, paymentId }) {
    const state = await client.reportPayment(id, Charged(paymentId));
    return state.reason === "paid";
  },
  async read({ id }) {
    const invoice = await client.getOwnInvoice(id);
    return invoice.paidMinor === totalMinor;
  },
  async events() {
    const page = await client.readEvents({ after: cursor, limit: PAGE_EVENTS });
    cursor = page.hasMore ? page.cursor : "";
    return page.events.length === PAGE_EVENTS || !page.hasMore;
  },
  async run({ id, customerId }) {
    const submitted = await client.submitOwnInvoice(id, { totalMinor, currency, customerId });
    return submitted.dueMinor === totalMinor;
  },
};

/**
 * @param {Invoice} invoice
 * @param {boolean} isNew
 */
async function charge({ id, customerId, paymentId }, isNew) {
  const send = () => Charged(paymentId);
  const result = await client.chargeOnce(id, { totalMinor, currency, customerId, send });
  return result.isPaid && (result.outcome !== undefined) === isNew;
}

/**
 * Returns when it has charged each invoice. A stopped client stays so, so this has its own.
 * @param {number} maxHandlers
 * @param {Invoice[]} invoices
 */
async function collectAll(maxHandlers, invoices) {
  const runner = new Client(endpoints);
  const unpaid = new Map(invoices.map((invoice) => [invoice.id, invoice]));
  /** @param {string} id */
  async function collect(id) {
    const invoice = unpaid.get(id);
    assert(invoice, `${id} is not unpaid`);
    /** @type {billingd.Found[]} */
    const payments = [];
    const result = await runner.chargeOnce(id, {
      totalMinor,
      currency,
      customerId: invoice.customerId,
      send(permission) {
        const charged = Charged(invoice.paymentId);
        payments.push(Found(charged, { reference: permission.key }));
        return charged;
      },
      lookUp: () => payments,
      inFlightMs: IN_FLIGHT_MS,
    });
    assert(result.isPaid && payments.length === 1, `run: a wrong answer for ${id}`);
    unpaid.delete(id);
    if (unpaid.size === 0) runner.stop();
  }
  await runner.run(collect, { maxHandlers });
  await runner.close();
}

/** @param {string} line */
async function turn(line) {
  const [name = "", count, ...words] = line.split(" ");
  const callers = Number(count);
  const invoices = words.map((word) => {
    const [id = "", customerId = "", paymentId = ""] = word.split(",");
    return { id, customerId, paymentId };
  });
  const left = invoices.values();
  async function caller() {
    for (const invoice of left) {
      assert(await calls[name]?.(invoice), `${name}: a wrong answer for ${invoice.id}`);
    }
  }
  await Promise.all(Array.from({ length: callers }, caller));
  if (name === "run") await collectAll(callers, invoices);
}

console.log("ready");
for await (const line of createInterface({ input: process.stdin })) {
  await turn(line);
  console.log("ready");
}
await client.close();
