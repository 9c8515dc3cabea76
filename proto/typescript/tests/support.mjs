// What the tests share: an invoice, HTTP servers on loopback, and waits for a condition.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { createServer } from "node:http";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { text } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { Client } from "billingd";

export const PATIENCE_MS = 60_000;
export const DEBT = { totalMinor: 4900, currency: "EUR", customerId: "cus_42" };
export const run = promisify(execFile);
export const mustNotSend = () => assert.fail("send has run");

/**
 * Lets a value of a wrong type pass the type checker.
 * @param {unknown} value
 */
export const wrong = (value) => /** @type {never} */ (value);

/**
 * @param {string | string[]} endpoints
 * @param {import("billingd").ClientOptions} [options]
 */
export function connect(endpoints, options) {
  return new Client(endpoints, { timeoutMs: PATIENCE_MS, logger: { warn() {} }, ...options });
}

/** @param {string[]} args */
export async function billingctl(...args) {
  const program = join(dirname(process.env.BILLINGD_PROGRAM ?? ""), "billingctl");
  return (await run(program, args)).stdout;
}

/** @type {string[]} */
const temporaryFolders = [];
process.on("exit", () => {
  for (const folder of temporaryFolders) rmSync(folder, { recursive: true });
});

export function temporaryFolder() {
  const folder = mkdtempSync(join(tmpdir(), "billingd-test-"));
  temporaryFolders.push(folder);
  return folder;
}

/** @param {() => unknown} condition */
export async function until(condition) {
  const end = performance.now() + PATIENCE_MS;
  while (!(await condition())) {
    assert(performance.now() < end, `never true: ${condition}`);
    await sleep(50);
  }
}

/**
 * Returns the URL of a server that does not keep the process alive.
 * @param {import("node:http").RequestListener} listener
 */
export async function serve(listener) {
  const server = createServer({ keepAliveTimeout: PATIENCE_MS }, listener).listen(0, "127.0.0.1");
  await once(server, "listening");
  server.unref().on("connection", (socket) => socket.unref());
  return `http://127.0.0.1:${Object(server.address()).port}`;
}

/**
 * Returns the calls of a POST, each with the last part of its path.
 * @param {string} route
 * @param {Record<string, unknown> & { calls?: { route: string, body: string }[] }} fields
 * @returns {{ route: string, fields: Record<string, unknown> }[]}
 */
export function callsIn(route, fields) {
  if (route !== "batch") return [{ route, fields }];
  return (fields.calls ?? []).map((call) => ({
    route: call.route.split("/").at(-1) ?? "",
    fields: JSON.parse(call.body),
  }));
}

/**
 * Stands in front of a node. `onReply` sees each call of a POST once the node has answered it, and
 * how many calls that POST has. It can delay the reply, or lose it by returning "lose".
 * @param {string} endpoint
 * @param {(route: string, fields: Record<string, unknown>, count: number) => unknown} onReply
 */
export function proxy(endpoint, onReply) {
  return serve(async (request, response) => {
    try {
      const body = await text(request);
      const post = { method: "POST", headers: { "content-type": "application/json" }, body };
      const reply = await fetch(`http://${endpoint}${request.url}`, body ? post : {});
      const answer = await reply.text();
      const route = request.url?.split("/").at(-1) ?? "";
      const calls = body ? callsIn(route, JSON.parse(body)) : [];
      const verdicts = calls.map((call) => onReply(call.route, call.fields, calls.length));
      if ((await Promise.all(verdicts)).includes("lose")) {
        response.destroy();
      } else {
        response.writeHead(reply.status, Object.fromEntries(reply.headers)).end(answer);
      }
    } catch {
      response.destroy(); // The client has hung up, or the node is gone.
    }
  });
}
