// Charges invoices once, however many copies of this program run. Needs Node 20, and no package.
// An earlier manual told users to copy this file, so a test keeps it working. New code uses proto/typescript.
//
//   export BILLINGD_URLS=http://127.0.0.1:8101 BILLINGD_LEDGER=NAME PROVIDER_URL=http://127.0.0.1:9000
//   node charge_once.mjs inv-7
import { randomUUID } from "node:crypto";
import { hostname } from "node:os";
import { setTimeout as sleep } from "node:timers/promises";

const nodes = process.env.BILLINGD_URLS.split(",");
const headers = { "content-type": "application/json" };
if (process.env.BILLINGD_TOKEN) headers.authorization = `Bearer ${process.env.BILLINGD_TOKEN}`;
// The name that `billingctl cluster status` shows. Another ledger would permit each charge again.
const LEDGER = process.env.BILLINGD_LEDGER;
if (LEDGER !== undefined) headers["billing-ledger"] = LEDGER;

// Calls `send(permission)` if this process may charge the invoice now, and reports what it returns.
// `send` must send one request, with retries off, and should end within the lease's `ttl_ms`. Once it
// has ended, nothing of it may still send: abort a slow request, and never race it against a timer.
//
// Calls `lookUp(attempt)` first if an earlier attempt is pending or its outcome is unknown. If that
// throws, nothing changes. Returns the invoice's state, such as { reason: "paid" }. Always safe to
// call again.
async function chargeOnce(invoice, send, lookUp) {
  const terms = { ...invoice, sends_reference: true, has_look_up: lookUp !== undefined };
  let begun = await begin(terms);
  const asked = begun.body.state;
  if (asked?.look_up_ticket) {
    const found = await lookUp({ reference: asked.reference, payment_id: asked.payment_id });
    const state = await report("answer-look-up", 30_000, { ...found, key: asked.key, ticket: asked.look_up_ticket });
    if (state.reason !== "not_before" || state.wait_ms > 0) return state;
    begun = await begin(terms);
  }
  const { status, body, age } = begun;
  if (body.code === "no_permission") return body.state;
  if (status !== 200) throw new Error(`nothing was charged: ${body.detail}`);

  const { key, reference, amount_minor, token, send_within_ms, expires_in_ms } = body;
  let outcome = { outcome: "not_sent", detail: "the permission came too late", retry_in_ms: 0 };
  let error;
  if (age() < 0.98 * Math.min(send_within_ms, expires_in_ms) - 100) {
    try {
      outcome = await send({ reference, amount_minor });
    } catch (thrown) {
      // The request may have arrived. The error stays here, because its text can contain a secret.
      outcome = { outcome: "unknown", detail: "the application's function has thrown" };
      error = thrown;
    }
  }
  try {
    // A function that returns no outcome may have left its request running.
    const function_ended = outcome?.outcome !== undefined;
    const state = await report("finish", 300_000, { outcome: "unknown", function_ended, ...outcome, key, token });
    return error === undefined ? state : { ...state, error };
  } catch (cause) {
    throw new Error(`${JSON.stringify(outcome)} of attempt ${key} is not recorded: ${cause.message}`, { cause });
  }
}

// Asks for a permission. If an answer was lost and none came, gives back the one that it may have had.
async function begin(terms) {
  const request = { invoice_id: terms.invoice_id, request_id: randomUUID() };
  const fields = { ...terms, ...request, holder: `${hostname()}/${process.pid}` };
  let wasRepeated = false;
  let begun;
  try {
    begun = await call("begin", 30_000, (repeat) => {
      wasRepeated = repeat;
      return { ...fields, repeat };
    });
    return begun;
  } finally {
    if (wasRepeated && begun?.status !== 200) await report("give-back", 30_000, request);
  }
}

// Sends a request that is safe to repeat, and returns the invoice's state. Throws unless it is recorded.
async function report(route, limit, fields) {
  const { status, body } = await call(route, limit, () => fields);
  if (status !== 200) throw new Error(`${route} is refused: ${body.detail}`);
  return body.state;
}

// Tries one node after the other for `limit` ms. `fields` learns whether this is a repeat.
async function call(route, limit, fields) {
  const end = performance.now() + limit;
  for (let repeat = false; ; repeat = true) {
    const node = nodes[0];
    const post = { method: "POST", headers, body: JSON.stringify(fields(repeat)), redirect: "error" };
    const sent = performance.now();
    const sentWall = Date.now();
    // Only the wall clock runs while the machine is suspended.
    const age = () => Math.max(performance.now() - sent, Date.now() - sentWall);
    let failure;
    try {
      const response = await fetch(`${node}/v1/charges/${route}`, { ...post, signal: AbortSignal.timeout(3000) });
      const body = await response.json();
      if (response.status < 429 && isOwnLedger(response)) return { status: response.status, body, age };
      failure = body.detail ?? "the answer does not name our ledger";
    } catch (error) {
      failure = error.message;
    }
    if (performance.now() > end) throw new Error(`no node has answered ${route}: ${failure}`);
    if (nodes[0] === node) nodes.push(nodes.shift());
    await sleep(200);
  }
}

// Without the setting, stays with the ledger that has answered first. An old node names none.
function isOwnLedger(response) {
  const name = response.headers.get("billing-ledger");
  if (name === null) return LEDGER === undefined;
  headers["billing-ledger"] ??= name;
  return name === headers["billing-ledger"];
}

// Your call to the provider. Report a decline only if its answer says that it has not charged.
// Let every error of fetch pass: even after a connection error, the request may have arrived.
async function charge(invoice_id, { reference, amount_minor }) {
  const body = new Blob([JSON.stringify({ invoice_id, amount_minor, reference })]);
  const response = await fetch(`${process.env.PROVIDER_URL}/charges`, {
    method: "POST",
    headers: { "content-type": "application/json", "content-length": body.size },
    // After status 307, 308 or 421, fetch sends a request again, unless its body is a stream.
    body: body.stream(),
    duplex: "half",
    redirect: "error",
    signal: AbortSignal.timeout(20_000),
  });
  const { id, code } = await response.json();
  if (response.status === 200 && id) return { outcome: "charged", payment_id: id };
  if (response.status === 202 && id) return { outcome: "pending", payment_id: id };
  if (response.status === 402 && code) return { outcome: "declined", code };
  return { outcome: "unknown", detail: `status ${response.status}` };
}

// Your search at the provider. Only an empty list means "no payment", and any doubt must throw.
async function lookUp({ reference, payment_id }) {
  const url = `${process.env.PROVIDER_URL}/payments?reference=${reference}`;
  const response = await fetch(url, { redirect: "error", signal: AbortSignal.timeout(20_000) });
  const { payments } = await response.json();
  if (response.status !== 200 || !Array.isArray(payments)) throw new Error("the search has failed");
  if (payments.length === 0) return { answer: "no_payment" };
  const paid = payments.find(({ status }) => status === "succeeded");
  if (paid) return { answer: "charged", payment_id: paid.id };
  // Only a final failure counts.
  const running = payments.find(({ status, will_retry }) => status === "pending" || will_retry);
  if (running) return { answer: "pending", payment_id: running.id };
  if (payments.some(({ status }) => status !== "failed")) throw new Error("a payment has an unknown status");
  const failed = payments.find(({ id }) => id === payment_id) ?? payments[0];
  return { answer: "failed", payment_id: failed.id, code: failed.code };
}

// Your webhook handler calls this once it has checked the provider's signature. If it throws, answer
// with an error, so that the provider repeats the event. No look-up sees a return or a refund.
async function onWebhook({ invoice_id, payment_id, reference, status, at_unix_ms, amount_minor, code, id }) {
  // `status` is succeeded, pending, failed, returned or refunded. `id` is that of a return or a refund.
  // A failed debit that the provider will retry is pending.
  const news = { invoice_id, payment_id, reference, status, at_unix_ms, amount_minor, code, id };
  return report("report-payment", 10_000, news);
}

const terms = {
  total_minor: 4900,
  currency: "EUR",
  customer_id: "cus_42",
  ttl_ms: Number(process.env.TTL_MS ?? 30_000),
  // The longest time until your provider's search shows a payment.
  in_flight_ms: Number(process.env.IN_FLIGHT_MS ?? 36 * 3_600_000),
  send_window_ms: Number(process.env.SEND_WINDOW_MS ?? 60_000),
};
if (process.argv[2] === "--webhook") {
  console.log((await onWebhook(JSON.parse(process.argv[3]))).reason);
} else {
  for (const invoice_id of process.argv.slice(2)) {
    try {
      const state = await chargeOnce({ ...terms, invoice_id }, (permission) => charge(invoice_id, permission), lookUp);
      console.log(`${invoice_id} ${state.reason}: ${state.message}`);
    } catch (error) {
      console.log(`${invoice_id} error: ${error.message}`);
    }
  }
}
