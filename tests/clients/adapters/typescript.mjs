// The suite's application for the TypeScript client. It has no retries and no rules of its own.

import { createInterface } from "node:readline";
import * as billingd from "../../../proto/typescript/lib/index.js";

const { env } = process;
const client = new billingd.Client(env.BILLINGD_URLS, { ledger: env.BILLINGD_LEDGER });
const SOON = { retryInMs: 1000 };
let cancellation = new AbortController();

async function callProvider(path, request = {}) {
  const stop = new AbortController();
  const timer = setTimeout(() => stop.abort(), Number(env.PROVIDER_TIMEOUT_MS));
  cancellation.signal.addEventListener("abort", () => stop.abort());
  try {
    const response = await fetch(env.PROVIDER_URL + path, { ...request, signal: stop.signal });
    if (![200, 402].includes(response.status)) throw new Error(`status ${response.status}`);
    return { isDeclined: response.status === 402, body: await response.json() };
  } finally {
    clearTimeout(timer);
  }
}

function statusOf({ status, id, amountMinor }) {
  return {
    succeeded: billingd.Charged(id, { amountMinor }),
    pending: billingd.Pending(id),
    failed: billingd.Failed(id, "no_funds", SOON),
    returned: billingd.Returned(id, { returnId: `back_${id}`, amountMinor }),
    refunded: billingd.Refunded(id, { refundId: `back_${id}`, amountMinor }),
  }[status];
}

async function charge(invoiceId, totalMinor, version) {
  cancellation = new AbortController();
  const result = await client.chargeOnce(invoiceId, {
    totalMinor: Number(totalMinor),
    currency: "EUR",
    customerId: "cus_42",
    version: Number(version),
    sendsReference: true,
    ttlMs: Number(env.TTL_MS),
    sendWindowMs: Number(env.SEND_WINDOW_MS),
    inFlightMs: Number(env.IN_FLIGHT_MS),
    keysHonouredMs: Number(env.KEYS_HONOURED_MS) || undefined,
    signal: cancellation.signal,
    async send({ amountMinor, reference }) {
      const { isDeclined, body } = await callProvider("/charges", {
        method: "POST",
        headers: { "content-type": "application/json" },
        body: JSON.stringify({ invoice_id: invoiceId, amount_minor: amountMinor, reference }),
      });
      return isDeclined ? billingd.Declined(body.code, SOON) : statusOf(body);
    },
    async lookUp({ reference }) {
      const { body } = await callProvider(`/payments?reference=${reference}`);
      return body.payments.length === 0 ? billingd.NoPayment() : statusOf(body.payments[0]);
    },
  });
  return result.state;
}

function news(invoiceId, status, id, reference, amountMinor, atUnixMs) {
  const payment = statusOf({ status, id, amountMinor: Number(amountMinor) });
  return client.reportPayment(invoiceId, payment, { reference, at: new Date(Number(atUnixMs)) });
}

async function stop() {
  await client.drain();
  process.exit();
}

process.on("SIGTERM", stop);
for await (const line of createInterface({ input: process.stdin })) {
  const [command, ...words] = line.split(" ");
  if (command === "cancel") {
    cancellation.abort();
  } else {
    const run = { charge, news }[command];
    run(...words).then(
      (state) => console.log(state.reason),
      (error) => console.log(`error ${JSON.stringify(String(error))}`),
    );
  }
}
await stop();
