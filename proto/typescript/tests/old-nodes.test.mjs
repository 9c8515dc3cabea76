// The client uses no cluster before version 0.8, and goes on once that cluster is upgraded.

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { after, test } from "node:test";
import { Charged, Unavailable } from "billingd";
import { startNode } from "billingd/testing";
import { connect, DEBT, mustNotSend, serve } from "./support.mjs";

const node = await startNode();
after(node.close);
const { ledger } = node;
const TOO_OLD = { reason: "UNIMPLEMENTED", message: /changed nothing: upgrade all its nodes/ };

/**
 * Starts a node that refuses each charge with `state`. A test sets the status of its two routes.
 * @param {{ events: number, begin: number }} statuses
 * @param {object} [state]
 */
async function mockNode(statuses, state = { reason: "paid" }) {
  /** @type {string[]} */
  const routes = [];
  const url = await serve((request, response) => {
    const route = request.url?.match(/[\w-]+(?=\?|$)/)?.[0] ?? "";
    routes.push(route);
    const status = route === "events" ? statuses.events : statuses.begin;
    const bodies = {
      404: { code: "not_found" },
      409: { code: "no_permission", state },
      503: { code: "unavailable", detail: "the upgrade is not finished" },
    };
    response.writeHead(status, { "billing-ledger": ledger });
    response.end(JSON.stringify(Reflect.get(bodies, status) ?? {}));
  });
  return { url, routes };
}

/** @param {import("billingd").Client} client */
const charge = (client) => client.chargeOnce("inv-1", { ...DEBT, send: mustNotSend });

test("an old node gets no call until it is upgraded, and is then not checked again", async () => {
  const statuses = { events: 404, begin: 409 };
  const { url, routes } = await mockNode(statuses);
  const client = connect(url, { ledger });
  await assert.rejects(charge(client), TOO_OLD);
  await assert.rejects(client.acquire("job"), TOO_OLD);
  assert.deepEqual(routes.splice(0), ["events", "events"]);
  statuses.events = 200;
  assert((await charge(client)).isPaid && (await charge(client)).isPaid);
  assert.deepEqual(routes, ["events", "begin", "begin"]);
});

test("an unfinished upgrade is named, and not remembered", async () => {
  const statuses = { events: 503, begin: 409 };
  const { url, routes } = await mockNode(statuses);
  const client = connect(url, { ledger, timeoutMs: 2000 });
  const isNamed = (/** @type {unknown} */ error) =>
    error instanceof Unavailable && error.message.includes("upgrade is not finished");
  await assert.rejects(charge(client), isNamed);
  assert(!routes.includes("begin"));
  statuses.events = 200;
  assert((await charge(client)).isPaid);
});

test("a route that a node lacks is refused, unless another node has it", async () => {
  const { url, routes } = await mockNode({ events: 200, begin: 404 });
  await assert.rejects(charge(connect(url, { ledger })), TOO_OLD);
  assert.deepEqual(routes, ["events", "begin"]); // Nothing is given back.
  const both = connect([url, node.endpoint], { ledger });
  assert((await both.chargeOnce(randomUUID(), { ...DEBT, send: () => Charged() })).isPaid);
});

test("an unpaid invoice never looks finished", async () => {
  const { url } = await mockNode({ events: 200, begin: 409 }, { reason: "needs_person" });
  const result = await charge(connect(url, { ledger }));
  assert.deepEqual([result.callAgainInMs, result.needsPerson], [10_000, true]);
});
