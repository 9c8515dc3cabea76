// Plain leases, and a charge under one.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Charged, HeldByOther, LeaseLost } from "billingd";
import { startNode } from "billingd/testing";
import { billingctl, connect, DEBT, mustNotSend, proxy, until } from "./support.mjs";

const node = await startNode();
const ana = connect(node.endpoint, { holder: "ana" });
const ben = connect(node.endpoint, { holder: "ben" });

test("a block outlasts its TTL, and the waiter follows with a higher token", async () => {
  const { token, waiting } = await ana.lease("job", { ttlMs: 8000 }, async (lease) => {
    const firstEnd = performance.now() + 8000;
    await assert.rejects(ben.acquire("job"), HeldByOther);
    await assert.rejects(ben.acquire("job", { waitMs: 100 }), HeldByOther);
    const waiting = ben.acquire("job", { ttlMs: 8000, waitMs: Infinity });
    await until(() => performance.now() > firstEnd);
    assert.equal((await ben.holder("job"))?.name, "ana");
    return { token: lease.token, waiting };
  });
  const next = await waiting;
  assert(BigInt(next.token) > BigInt(token));
  await Promise.all([next.release(), next.release()]);
  assert(next.lost && !next.signal.aborted);
});

test("an error of the work passes, and the lease is released", async () => {
  await assert.rejects(
    ana.lease("failing", {}, () => assert.fail("the work")),
    /the work/,
  );
  assert.equal(await ana.holder("failing"), undefined);
});

test("a signal ends a wait", async () => {
  await ana.lease("wanted", {}, async () => {
    const options = { waitMs: Infinity, signal: AbortSignal.timeout(200) };
    await assert.rejects(ben.acquire("wanted", options), { name: "TimeoutError" });
  });
});

test("a forced release is a loss, at the next renewal or at the block's end", async () => {
  const force = () =>
    billingctl(
      `--endpoints=${node.grpcEndpoint}`,
      "lease",
      "force-release",
      "forced",
      "--reason=test",
    );
  await assert.rejects(ana.lease("forced", { ttlMs: 300_000 }, force), LeaseLost);
  const lease = await ana.acquire("forced", { ttlMs: 10_000 });
  await force();
  await until(() => lease.signal.aborted);
  await assert.rejects(lease.release(), /LEASE_ENDED/);
});

test("a holder that hears of no renewal loses its lease by its own clock", async () => {
  let isCutOff = false;
  const client = connect(await proxy(node.endpoint, () => isCutOff && "lose"));
  const lease = await client.acquire("cut-off", { ttlMs: 4000 });
  isCutOff = true;
  await until(() => lease.signal.aborted);
  isCutOff = false;
  await assert.rejects(lease.release(), LeaseLost);
});

test("check notices a loss while the event loop is blocked", async () => {
  const lease = await ana.acquire("blocked", { ttlMs: 3000 });
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 3000);
  assert.throws(() => lease.check(), LeaseLost);
  await assert.rejects(ana.chargeOnce("blocked", { ...DEBT, lease, send: mustNotSend }), LeaseLost);
});

test("the report of a charge ends the caller's lease without a loss", async () => {
  await ana.lease("inv-1", {}, async (lease) => {
    const options = { ...DEBT, lease, send: () => Charged() };
    await assert.rejects(ana.chargeOnce("inv-2", options), /a lease on inv-2/);
    assert((await ana.chargeOnce("inv-1", options)).isPaid);
    assert(lease.lost);
  });
});
