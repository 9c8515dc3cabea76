// Charges invoices once, however many copies of this program run. Needs Node 20, and no package.
// Copy `chargeOnce` and `call`. docs/reference/http-leases.md explains them.
//
//   BILLINGD_URLS=http://127.0.0.1:8101 PROVIDER_URL=http://127.0.0.1:9000 node charge_once.mjs inv-7
import { randomUUID } from "node:crypto";
import { hostname } from "node:os";
import { setTimeout as sleep } from "node:timers/promises";

const nodes = process.env.BILLINGD_URLS.split(",");
const headers = { "content-type": "application/json" };
if (process.env.BILLINGD_TOKEN) headers.authorization = `Bearer ${process.env.BILLINGD_TOKEN}`;

// Calls `send(permission)` if this process may charge the invoice now, and reports what it returns.
// `send` must send one request, with retries off, and should end within the lease's `ttl_ms`.
// Returns the invoice's state, such as { reason: "paid" }. Always safe to call again.
async function chargeOnce(invoice, send) {
  const begin = { ...invoice, holder: `${hostname()}/${process.pid}`, request_id: randomUUID() };
  const { status, body, age } = await call("begin", 30_000, (repeat) => ({ ...begin, repeat }));
  if (body.code === "no_permission") return body.state;
  if (status !== 200) throw new Error(`nothing was charged: ${body.detail}`);

  const { key, token, send_within_ms, expires_in_ms } = body;
  let outcome = { outcome: "not_sent", detail: "the permission came too late", retry_in_ms: 0 };
  let error;
  if (age() < 0.98 * Math.min(send_within_ms, expires_in_ms) - 100) {
    try {
      outcome = await send(body);
    } catch (thrown) {
      // The request may have arrived. The error stays here, because its text can contain a secret.
      outcome = { outcome: "unknown", detail: "the application's function has thrown" };
      error = thrown;
    }
  }
  try {
    const finished = await call("finish", 300_000, () => ({ ...outcome, key, token }));
    if (finished.status !== 200) throw new Error(finished.body.detail);
    return error === undefined ? finished.body.state : { ...finished.body.state, error };
  } catch (cause) {
    const report = JSON.stringify(outcome);
    throw new Error(`${report} of attempt ${key} is not recorded: ${cause.message}`, { cause });
  }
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
      if (response.status < 429) return { status: response.status, body, age };
      failure = body.detail;
    } catch (error) {
      failure = error.message;
    }
    if (performance.now() > end) throw new Error(`no node has answered ${route}: ${failure}`);
    if (nodes[0] === node) nodes.push(nodes.shift());
    await sleep(200);
  }
}

// Your call to the provider. Report a decline only if its answer says that it has not charged.
async function charge(invoice_id, { key, amount_minor }) {
  const body = new Blob([JSON.stringify({ invoice_id, amount_minor, reference: key })]);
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
  if (response.status === 402 && code) return { outcome: "declined", code };
  return { outcome: "unknown", detail: `status ${response.status}` };
}

const ttl_ms = Number(process.env.TTL_MS ?? 30_000);
for (const invoice_id of process.argv.slice(2)) {
  const invoice = { invoice_id, total_minor: 4900, currency: "EUR", customer_id: "cus_42", ttl_ms };
  try {
    const state = await chargeOnce(invoice, (permission) => charge(invoice_id, permission));
    console.log(`${invoice_id} ${state.reason}: ${state.message}`);
  } catch (error) {
    console.log(`${invoice_id} error: ${error.message}`);
  }
}
