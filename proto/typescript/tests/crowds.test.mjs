// Many calls at once, at mock nodes that are slow, frozen or full. tests/clients has real bursts.

import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { Charged, ClientStopped, Unavailable } from "billingd";
import { CopyBudget } from "../lib/copies.js";
import { Rotation } from "../lib/rotation.js";
import { SendLimit } from "../lib/send-limit.js";
import { connect, DEBT, mustNotSend, serve, until } from "./support.mjs";

const ledger = "shop.1";
const LANE = 32;
const PERMISSION = {
  key: "key",
  reference: "reference",
  token: "1",
  amount_minor: 4900,
  send_within_ms: 60_000,
  expires_in_ms: 60_000,
};
const never = () => new Promise(() => {});

/**
 * Starts a node that permits every charge. It answers once `before` has ended, with the status 503
 * if that returns "full".
 * @param {(route: string) => unknown} before
 * @param {object} [permission] Its answer to a Begin.
 */
async function mockNode(before, permission = PERMISSION) {
  /** @type {string[]} */
  const routes = [];
  const url = await serve(async (request, response) => {
    const route = request.url?.split("/").at(-1) ?? "";
    routes.push(route);
    response.setHeader("billing-ledger", ledger);
    if (route.startsWith("events")) {
      response.end("{}"); // The client checks the node's version.
    } else if ((await before(route)) === "full") {
      response.writeHead(503, { "retry-after": "1" }).end('{"code":"unavailable"}');
    } else {
      response.end(JSON.stringify(route === "begin" ? permission : { state: { reason: "paid" } }));
    }
  });
  /** @param {string} route */
  const count = (route) => routes.filter((one) => one === route).length;
  return { url, count };
}

/**
 * @param {import("billingd").Client} client
 * @param {number} count
 * @param {Partial<import("billingd").ChargeRequest>} [options]
 */
function charges(client, count, options) {
  const terms = { ...DEBT, send: () => Charged(), ...options };
  return Array.from({ length: count }, (_, id) => client.chargeOnce(id, terms));
}

/**
 * Replaces the monotonic clock, and returns a function that moves it on.
 * @param {import("node:test").TestContext} t
 */
function mockClock(t) {
  let ms = 1_000_000;
  t.mock.method(performance, "now", () => ms);
  return (stepMs = 0) => {
    ms += stepMs;
  };
}

/** @param {CopyBudget} budget */
function openCalls(budget, nodes = ["a", "b", "c"]) {
  const calls = Array.from({ length: LANE }, () => new Rotation(nodes, budget, 5000, false));
  return () => calls.flatMap((call) => call.next() ?? []);
}

test("the budget has ten copies, and gains one in 500 ms or with ten answers", (t) => {
  const pass = mockClock(t);
  const budget = new CopyBudget();
  const send = openCalls(budget);
  const first = send();
  assert.equal(first.length, LANE);
  pass(199);
  assert.equal(send().length, 0);
  pass(1);
  assert.equal(send().length, 10);
  pass(499);
  assert.equal(send().length, 0);
  pass(1);
  assert.equal(send().length, 1);
  for (const request of first.slice(0, 20)) budget.recordAnswer(request);
  assert.equal(send().length, 2);
  pass(3_600_000);
  assert.equal(send().length, 10);
});

test("copies are free once a node is overtaken, also if it has answered before it froze", (t) => {
  const pass = mockClock(t);
  const budget = new CopyBudget();
  const send = openCalls(budget);
  const [first] = send();
  pass(5);
  budget.recordAnswer(first ?? assert.fail());
  pass(195);
  const [copy] = send();
  pass(5);
  budget.recordAnswer(copy ?? assert.fail());
  assert.equal(send().length, LANE - 10);
});

for (const copyAfterMs of [200, 2000]) {
  test(`a slow answer to a copy after ${copyAfterMs} ms frees no copy at once`, (t) => {
    const pass = mockClock(t);
    const budget = new CopyBudget();
    const send = openCalls(budget);
    const [first] = send();
    pass(copyAfterMs);
    const [copy] = send();
    pass(250);
    budget.recordAnswer(copy ?? assert.fail());
    // The other answers of the same batch are on their way.
    pass(199);
    assert.equal(budget.isOvertaken(first ?? assert.fail()), false);
    assert.equal(send().length, 0);
    pass(1);
    assert(send().length >= LANE - 10);
  });
}

test("a node that answers in the same batch is not overtaken", (t) => {
  const pass = mockClock(t);
  const budget = new CopyBudget();
  const send = openCalls(budget);
  const [first, second] = send();
  pass(200);
  const [copy] = send();
  pass(500);
  budget.recordAnswer(copy ?? assert.fail());
  pass(20);
  budget.recordAnswer(first ?? assert.fail());
  pass(1000);
  assert.equal(budget.isOvertaken(second ?? assert.fail()), false);
});

test("a single node gets copies within the budget, and all once its connections seem dead", (t) => {
  const pass = mockClock(t);
  const budget = new CopyBudget();
  const send = openCalls(budget, ["a"]);
  send();
  pass(4999);
  assert.equal(send().length, 0);
  pass(1);
  const copies = send();
  assert.equal(copies.length, 10);
  budget.recordAnswer(copies[0] ?? assert.fail());
  assert.equal(send().length, LANE - 10);
});

test("a call backs off from a full node, and not from one that has failed", (t) => {
  const pass = mockClock(t);
  t.mock.method(Math, "random", () => 1);
  /** @param {boolean} isFull */
  const pauses = (isFull) => {
    const call = new Rotation(["a"], new CopyBudget(), 5000, false);
    return Array.from({ length: 8 }, () => {
      call.retry(call.next() ?? assert.fail(), isFull);
      const pauseMs = call.nextAt - performance.now();
      pass(pauseMs);
      return pauseMs;
    });
  };
  assert.deepEqual(pauses(true), [200, 200, 200, 400, 800, 1600, 2000, 2000]);
  assert.deepEqual(pauses(false), Array(8).fill(200));
});

test("a node that is down makes no copy free", (t) => {
  const pass = mockClock(t);
  const budget = new CopyBudget();
  for (let copies = 0; copies < 10; copies += 1) budget.spend();
  const call = new Rotation(["down", "slow", "c"], budget, 5000, false);
  call.retry(call.next() ?? assert.fail(), false);
  pass(50);
  assert.equal(call.next()?.endpoint, "slow");
  pass(449);
  assert.equal(call.next(), undefined);
});

test("a frozen node costs a full lane less than the budget would", async () => {
  const [frozen, healthy] = [await mockNode(never), await mockNode(() => {})];
  const client = connect([frozen.url, healthy.url], { ledger });
  const startedAt = performance.now();
  await Promise.all(charges(client, LANE));
  // The budget alone would need more than 8 s for the copies.
  assert(performance.now() - startedAt < 7000);
});

test("a long wait for a turn fails no call, and uses up no send window", async () => {
  const node = await mockNode(() => sleep(600), { ...PERMISSION, send_within_ms: 5000 });
  const client = connect(node.url, { ledger, timeoutMs: 5000 });
  let sent = 0;
  const send = () => Charged(++sent);
  await Promise.all(charges(client, 10 * LANE, { send }));
  assert.equal(sent, 10 * LANE);
});

test("a call outlasts a full node while the cluster answers others", async () => {
  const freeAt = performance.now() + 4000;
  const node = await mockNode((route) => route === "begin" && performance.now() < freeAt && "full");
  const client = connect(node.url, { ledger, timeoutMs: 3500 });
  let isDone = false;
  const charged = Promise.all(charges(client, 1)).finally(() => {
    isDone = true;
  });
  while (!isDone) await client.reportPayment(1, Charged("p")).then(() => sleep(100));
  await charged;
  assert(node.count("begin") <= 10);
});

test("a call gives a full node up after six time-outs, though others are answered", async (t) => {
  const pass = mockClock(t);
  const node = await mockNode((route) => route === "begin" && "full");
  const client = connect(node.url, { ledger, timeoutMs: 10_000 });
  const startedAt = performance.now();
  let hasFailed = false;
  const failed = assert.rejects(Promise.all(charges(client, 1)), Unavailable).finally(() => {
    hasFailed = true;
  });
  await until(() => node.count("begin") > 0);
  while (!hasFailed && performance.now() - startedAt < 100_000) {
    pass(500);
    await client.reportPayment(1, Charged("p"));
  }
  const tookMs = performance.now() - startedAt;
  pass(10_000);
  await failed;
  assert(tookMs >= 60_000 && tookMs < 70_000, `${tookMs} ms`);
});

test("a full node has granted nothing, so nothing is given back", async () => {
  const refusal = { code: "no_permission", state: { reason: "not_before" } };
  let requests = 0;
  const node = await mockNode(() => ++requests <= 2 && "full", refusal);
  await Promise.all(charges(connect(node.url, { ledger }), 1));
  assert.deepEqual([node.count("begin"), node.count("give-back")], [3, 0]);
});

test("a dead cluster costs one time-out, and the waiting calls are not sent", async () => {
  const node = await mockNode(never);
  const client = connect(node.url, { ledger, timeoutMs: 1000 });
  const startedAt = performance.now();
  const calls = Array.from({ length: 30 * LANE }, (_, id) => client.holder(id));
  const errors = await Promise.all(calls.map((call) => call.catch((error) => error)));
  assert(errors.every((error) => error instanceof Unavailable));
  assert(errors.some((error) => /nothing was sent/.test(error.message)));
  assert(performance.now() - startedAt < 15_000);
});

test("a signal or a stop ends the wait, and other routes do not wait behind Begins", async () => {
  const { promise: answered, resolve: answer } = Promise.withResolvers();
  const node = await mockNode((route) => route === "begin" && answered);
  const client = connect(node.url, { ledger });
  const open = charges(client, LANE, { send: mustNotSend });
  const controller = new AbortController();
  const cancelled = charges(client, 100, { signal: controller.signal });
  const stopped = charges(client, 100);
  await until(() => node.count("begin") === LANE);
  await client.reportCharged("key", "p");
  controller.abort();
  await Promise.all(cancelled.map((call) => assert.rejects(call, { name: "AbortError" })));
  client.stop();
  await Promise.all(stopped.map((call) => assert.rejects(call, ClientStopped)));
  answer(true);
  for (const { outcome } of await Promise.all(open)) assert.equal(outcome?.kind, "not_sent");
  assert.deepEqual([node.count("begin"), node.count("give-back")], [LANE, 0]);
});

test("64 sends run at once, and the others wait before Begin", async () => {
  const { promise: ended, resolve: end } = Promise.withResolvers();
  const node = await mockNode(() => {});
  let sends = 0;
  const send = async () => {
    sends += 1;
    await ended;
    return Charged();
  };
  const calls = charges(connect(node.url, { ledger }), 70, { send });
  await until(() => sends >= 64);
  await sleep(300);
  assert.deepEqual([sends, node.count("begin")], [64, 64]);
  end(true);
  await Promise.all(calls);
});

test("charges wait for maxSends in order, beyond their time-out, and for no report", async (t) => {
  const pass = mockClock(t);
  const { promise: reported, resolve: report } = Promise.withResolvers();
  const node = await mockNode((route) => route === "finish" && reported);
  const client = connect(node.url, { ledger, maxSends: 1, timeoutMs: 10_000 });
  /** @type {string[]} */
  const order = [];
  const send = (/** @type {import("billingd").Permission} */ { invoiceId }) => {
    if (order.push(invoiceId) === 1) pass(20_000);
    return Charged();
  };
  const calls = charges(client, 4, { send });
  await until(() => node.count("finish") >= 4);
  report(true);
  await Promise.all(calls);
  assert.deepEqual(order, ["0", "1", "2", "3"]);
});

test("a charge inside send does not wait, and one that fails frees its permit", async () => {
  const node = await mockNode(() => {});
  const client = connect(node.url, { ledger, maxSends: 1 });
  await assert.rejects(Promise.all(charges(client, 1, { signal: AbortSignal.abort() })));
  const send = () => Promise.all(charges(client, 1)).then(() => Charged());
  await Promise.all(charges(client, 2, { send }));
  assert.equal(node.count("finish"), 4);
});

test("a wait for maxSends ends if no send ends for five minutes", async (t) => {
  const limit = new SendLimit(1);
  await limit.acquire();
  let ms = 0;
  t.mock.method(performance, "now", () => {
    ms += 300_000;
    return ms;
  });
  await assert.rejects(limit.acquire(), Unavailable);
});
