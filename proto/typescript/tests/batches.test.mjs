// Calls that wait together share a request, and each keeps its own answer.

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { json } from "node:stream/consumers";
import { after, test } from "node:test";
import { Charged } from "billingd";
import { startNode } from "billingd/testing";
import { callsIn, connect, DEBT, proxy, serve, until } from "./support.mjs";

const node = await startNode();
after(node.close);
const ledger = "shop.1";

/**
 * Starts a node at which each lease's holder has the lease's id as its name. `before` can delay the
 * answer, or return the status of a failure.
 * @param {(path: string, ids: unknown[]) => unknown} [before]
 * @param {Record<string, string>} [headers]
 */
async function mockNode(before, headers = { "billing-is-leader": "true" }) {
  /** @type {string[]} */
  const requests = [];
  let hangUps = 0;
  const url = await serve(async (request, response) => {
    response.setHeaders(new Map(Object.entries({ "billing-ledger": ledger, ...headers })));
    if (request.method === "GET") return void response.end("{}");
    response.on("close", () => {
      if (!response.writableEnded) hangUps += 1;
    });
    const path = request.url?.split("/").at(-1) ?? "";
    const ids = callsIn(path, Object(await json(request))).map(({ fields }) => fields.id);
    requests.push(`${path} ${ids}`);
    const status = await before?.(path, ids);
    if (typeof status === "number") return void response.writeHead(status).end();
    const answers = ids.map((holder) => ({ status: 200, body: { lease: { holder } } }));
    response.end(JSON.stringify(path === "batch" ? { answers } : answers[0]?.body));
  });
  return { client: connect(url, { ledger }), url, requests, hangUps: () => hangUps };
}

/**
 * @param {import("billingd").Client} client
 * @param {string[]} ids
 */
async function assertOwnAnswers(client, ids) {
  const names = await Promise.all(ids.map(async (id) => (await client.holder(id))?.name));
  assert.deepEqual(names, ids);
}

test("calls of one turn share a request, and a lone or a long one goes alone", async () => {
  const { client, requests } = await mockNode();
  await assertOwnAnswers(client, ["a", "b", "c"]);
  await assertOwnAnswers(client, ["d"]);
  assert.deepEqual(requests.splice(0), ["batch a,b,c", "get d"]);
  const long = "x".repeat(3000);
  await assertOwnAnswers(client, ["a", long, "b"]);
  assert.deepEqual(requests.toSorted(), ["batch a,b", `get ${long}`]);
});

test("a node of version 0.8 gets no batch", async () => {
  const { client, requests } = await mockNode(undefined, {});
  await assertOwnAnswers(client, ["a", "b"]);
  assert.deepEqual(requests.toSorted(), ["get a", "get b"]);
});

test("the calls of a batch that is turned away go alone", async () => {
  const { client, requests } = await mockNode((path) => path === "batch" && 404);
  await assertOwnAnswers(client, ["a", "b"]);
  assert.deepEqual(requests.toSorted(), ["batch a,b", "get a", "get b"]);
});

test("the calls of a batch at a frozen node move on, and the client hangs up", async () => {
  const frozen = await mockNode(() => new Promise(() => {}));
  const healthy = await mockNode(() => until(() => frozen.requests.length > 0));
  const client = connect([frozen.url, healthy.url], { ledger });
  await assertOwnAnswers(client, ["a", "b"]);
  await until(() => frozen.hangUps() > 0);
});

test("an abort ends its own call, and not the others of its batch", async () => {
  const { promise: thawed, resolve: thaw } = Promise.withResolvers();
  const { client, requests } = await mockNode(() => thawed);
  const controller = new AbortController();
  const aborted = client.holder("a", { signal: controller.signal });
  const other = client.holder("b");
  await until(() => requests.length > 0);
  controller.abort();
  await assert.rejects(aborted, { name: "AbortError" });
  thaw(true);
  assert.equal((await other)?.name, "b");
  assert.deepEqual(
    requests.map((request) => request.replace("b,a", "a,b")),
    ["batch a,b"],
  );
});

test("a wait for a lease holds up no call of the same turn", async () => {
  const [busy, free] = [randomUUID(), randomUUID()];
  const held = await node.client.acquire(busy);
  const waiting = node.client.acquire(busy, { waitMs: 60_000 });
  await (await node.client.acquire(free)).release();
  await held.release();
  await (await waiting).release();
});

for (const lostRoute of ["begin", "finish"]) {
  test(`after the lost answer to several calls of ${lostRoute}, each invoice is paid once`, async () => {
    const ids = Array.from({ length: 5 }, () => randomUUID());
    /** @type {Record<string, unknown>[]} */
    const begins = [];
    let lost = 0;
    const url = await proxy(node.endpoint, (route, fields, count) => {
      if (route === "begin") begins.push(fields);
      return route === lostRoute && count === ids.length && ++lost <= ids.length && "lose";
    });
    const client = connect(url);
    /** @type {string[]} */
    const sent = [];
    const send = (/** @type {import("billingd").Permission} */ { invoiceId }) => {
      sent.push(invoiceId);
      return Charged(randomUUID());
    };
    const results = await Promise.all(ids.map((id) => client.chargeOnce(id, { ...DEBT, send })));
    assert(lost >= ids.length && results.every((result) => result.isPaid));
    assert.deepEqual(sent.toSorted(), ids.toSorted());
    assert.equal(new Set(begins.map((begin) => begin.request_id)).size, ids.length);
    assert(begins.every((begin, index) => begin.repeat === index >= ids.length));
  });
}

test("a refusal of one call leaves the others of its batch alone", async () => {
  /** @type {number[]} */
  const counts = [];
  const client = connect(
    await proxy(node.endpoint, (route, _, count) => route === "begin" && counts.push(count)),
  );
  const paidId = randomUUID();
  const terms = { ...DEBT, send: () => Charged(randomUUID()) };
  await node.client.chargeOnce(paidId, terms);
  const [before, damaged, paid, last] = await Promise.all(
    [randomUUID(), "\ud800", paidId, randomUUID()].map((id) =>
      client.chargeOnce(id, terms).then(
        ({ outcome, state }) => outcome?.kind ?? state.reason,
        (error) => error.reason,
      ),
    ),
  );
  assert.equal(counts[0], 4);
  assert.deepEqual(
    [before, damaged, paid, last],
    ["charged", "INVALID_ARGUMENT", "paid", "charged"],
  );
});
