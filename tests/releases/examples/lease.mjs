// An earlier manual told users to copy this lease client, so tests/process/lease/http_leases/examples.rs keeps it working.
// New code uses proto/typescript.
import assert from "node:assert";
import { setTimeout as sleep } from "node:timers/promises";

const nodes = ["http://127.0.0.1:8101", "http://127.0.0.1:8102", "http://127.0.0.1:8103"];

// Tries one node after the other, and returns or throws by the time `end`.
async function call(route, fields, end, timeout = 2000) {
  const post = { method: "POST", headers: { "content-type": "application/json" }, body: JSON.stringify(fields) };
  for (let sent; (sent = performance.now()) + timeout + 200 < end; await sleep(200)) {
    const reply = await fetch(`${nodes[0]}/v1/leases/${route}`, { ...post, signal: AbortSignal.timeout(timeout) })
      .then(async (response) => ({ ...(await response.json()), status: response.status })).catch(() => ({}));
    if (reply.status === 200) return { ...reply, until: sent + 0.98 * reply.expires_in_ms - 100 };
    if (reply.status < 429) throw new Error(reply.detail);
    nodes.push(nodes.shift());
  }
  throw new Error(`${route}: no node has answered in time`);
}

export async function withLease(id, work) {
  const ask = { id, holder: `node:${process.pid}`, request_id: crypto.randomUUID(), ttl_ms: 15_000, wait_ms: 60_000 };
  const { token } = await call("acquire", ask, performance.now() + 90_000, 10_000);
  const stop = new AbortController(), { signal } = stop;
  let deadline = performance.now() + 15_000;
  const check = () => assert(!signal.aborted && performance.now() < deadline, "lease lost");
  const renew = async () => {
    deadline = (await call("renew", { id, token }, deadline)).until;
    sleep(3000, null, { signal }).then(renew).catch((error) => stop.abort(error));
  };
  await renew().then(() => work({ token, signal, check })).then(check).finally(async () => {
    stop.abort();
    const { lost } = await call("release", { id, token }, deadline).catch(() => ({}));
    assert(!lost, "lease lost");
  });
}
