// The suite's application for the TypeScript client. It has no retries and no rules of its own.

import { setMaxListeners } from "node:events";
import { createInterface } from "node:readline";
import * as billingd from "../../../proto/typescript/lib/index.js";

const { env } = process;
const client = new billingd.Client(env.BILLINGD_URLS, {
  ledger: env.BILLINGD_LEDGER,
  provider: env.PROVIDER_NAME || undefined,
});
const SOON = { retryInMs: 1000 };
let cancellation = new AbortController();
let answered = Promise.resolve();

/** The HTTP library has failed, or the provider has answered with a status 5xx. */
class RequestEnded extends Error {}

async function callProvider(path, request = {}) {
  const stop = new AbortController();
  const timer = setTimeout(() => stop.abort(), Number(env.PROVIDER_TIMEOUT_MS));
  const cancel = () => stop.abort();
  const { signal } = cancellation;
  signal.addEventListener("abort", cancel);
  try {
    const url = env.PROVIDER_URL + path;
    const { status, text } = await fetch(url, { ...request, signal: stop.signal })
      .then(async (response) => ({ status: response.status, text: await response.text() }))
      .catch((error) => Promise.reject(new RequestEnded(error.name)));
    if (status >= 500) throw new RequestEnded(`status ${status}`);
    if (![200, 402].includes(status)) throw new Error(`status ${status}`);
    return { isDeclined: status === 402, body: JSON.parse(text) };
  } finally {
    clearTimeout(timer);
    signal.removeEventListener("abort", cancel);
  }
}

function statusOf({ status, id, amountMinor, currency }) {
  return {
    succeeded: billingd.Charged(id, { amountMinor, currency }),
    pending: billingd.Pending(id, { expectedInMs: 1000, currency }),
    failed: billingd.Failed(id, "no_funds", SOON),
    returned: billingd.Returned(id, { returnId: `back_${id}`, amountMinor }),
    refunded: billingd.Refunded(id, { refundId: `back_${id}`, amountMinor }),
  }[status];
}

async function chargeOnce(invoiceId, totalMinor, version, atMostMinor) {
  const result = await client.chargeOnce(invoiceId, {
    totalMinor: Number(totalMinor),
    currency: "EUR",
    customerId: "cus_42",
    version: Number(version),
    ...(atMostMinor === undefined ? {} : { atMostMinor: Number(atMostMinor) }),
    sendsReference: true,
    ttlMs: Number(env.TTL_MS),
    sendWindowMs: Number(env.SEND_WINDOW_MS),
    inFlightMs: Number(env.IN_FLIGHT_MS),
    keysHonouredMs: Number(env.KEYS_HONOURED_MS) || undefined,
    signal: cancellation.signal,
    async send({ amountMinor, reference }) {
      try {
        const { isDeclined, body } = await callProvider("/charges", {
          method: "POST",
          headers: { "content-type": "application/json" },
          body: JSON.stringify({ invoice_id: invoiceId, amount_minor: amountMinor, reference }),
        });
        if (!isDeclined) return statusOf(body);
        if (body.payment_id) return billingd.Failed(body.payment_id, body.code, SOON);
        return billingd.Declined(body.code, SOON);
      } catch (error) {
        if (error instanceof RequestEnded) return billingd.NoAnswer(error.message);
        throw error;
      }
    },
    async lookUp(asked) {
      const { body } = await callProvider(`/payments?invoice_id=${asked.invoiceId}`);
      return body.payments.map((payment) => {
        const status = statusOf({ ...payment, amountMinor: payment.amount_minor });
        const { reference, customer_id: customerId } = payment;
        return billingd.Found(status, { reference, customerId });
      });
    },
  });
  return result.state.reason;
}

function charge(invoiceId, totalMinor, version, atMostMinor) {
  cancellation = new AbortController();
  return chargeOnce(invoiceId, totalMinor, version, atMostMinor);
}

async function burst(prefix, count, totalMinor) {
  cancellation = new AbortController();
  setMaxListeners(Number(count) + 1, cancellation.signal);
  const ids = Array.from({ length: Number(count) }, (_, number) => `${prefix}-${number}`);
  const ends = await Promise.all(ids.map((id) => chargeOnce(id, totalMinor, 1).catch(String)));
  for (const [number, end] of ends.entries()) {
    if (end !== "paid") console.error(`${ids[number]}: ${end}`);
  }
  return `paid ${ends.filter((end) => end === "paid").length}`;
}

async function submit(invoiceId, totalMinor, dueAtUnixMs) {
  const invoice = await client.submitOwnInvoice(invoiceId, {
    totalMinor: Number(totalMinor),
    currency: "EUR",
    customerId: "cus_42",
    version: 1,
    dueAt: dueAtUnixMs === "0" ? undefined : new Date(Number(dueAtUnixMs)),
  });
  return invoice.state.reason;
}

async function run(prefix, totalMinor, maxHandlers) {
  setMaxListeners(2 * Number(maxHandlers), cancellation.signal);
  async function collect(invoiceId) {
    console.log(invoiceId);
    await chargeOnce(invoiceId, totalMinor, 1, totalMinor);
  }
  await client.run(collect, { prefix, maxHandlers: Number(maxHandlers) });
  return "stopped";
}

async function news(invoiceId, status, id, reference, amountMinor, atUnixMs) {
  const payment = statusOf({ status, id, amountMinor: Number(amountMinor) });
  const options = { reference, at: new Date(Number(atUnixMs)) };
  return (await client.reportPayment(invoiceId, payment, options)).reason;
}

async function stop() {
  await client.drain();
  await answered;
  process.exit();
}

process.on("SIGTERM", stop);
for await (const line of createInterface({ input: process.stdin })) {
  const [command, ...words] = line.split(" ");
  if (command === "cancel") {
    cancellation.abort();
  } else {
    const action = { burst, charge, news, run, submit }[command];
    answered = action(...words).then(
      (answer) => console.log(answer),
      (error) => console.log(`error ${JSON.stringify(String(error))}`),
    );
  }
}
await stop();
