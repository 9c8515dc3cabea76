// What the client reports for each way in which `send` can end.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { randomUUID } from "node:crypto";
import { subscribe, unsubscribe } from "node:diagnostics_channel";
import { EventEmitter, once } from "node:events";
import { get } from "node:http";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { Charged, Declined, Failed, NotSent, Pending, Unknown } from "billingd";
import { startNode } from "billingd/testing";
import { connect, DEBT, proxy, run, serve, wrong } from "./support.mjs";

/** @typedef {import("billingd").ChargeRequest["send"]} Send */

const node = await startNode();
/** @type {Map<string | undefined, Record<string, unknown>>} */
const reports = new Map();
const client = connect(
  await proxy(node.endpoint, (route, fields) => {
    if (route === "finish") reports.set(String(fields.key).split(".").at(-1), fields);
  }),
);
/** @type {Map<unknown, AbortController>} */
const timeOuts = new Map();
const provider = await serve((request, response) => {
  const timeOut = timeOuts.get(request.headers.id);
  if (request.url === "/silent" || request.url === "/half") {
    setTimeout(() => timeOut?.abort(new DOMException("timeout", "TimeoutError")), 200);
  }
  if (request.url === "/reset") response.destroy();
  if (request.url === "/504") response.writeHead(504).end("<html>");
  if (request.url === "/half") response.writeHead(200).write("{");
});
const queued = () => new Promise(() => {});

/**
 * @param {Send} send
 * @param {AbortSignal} [signal]
 */
async function reportAfter(send, signal) {
  const id = randomUUID();
  await client.chargeOnce(id, { ...DEBT, send, signal }).catch(() => {});
  assert.notEqual((await client.getOwnInvoice(id)).state.reason, "held", "the report was refused");
  return reports.get(id) ?? assert.fail("no report");
}

/**
 * @param {string} path
 * @returns {Send}
 */
const fetches = (path) => async () => {
  // The time-out starts once the provider has the request, however slow the machine is.
  const id = randomUUID();
  const timeOut = new AbortController();
  timeOuts.set(id, timeOut);
  const request = { method: "POST", headers: { id }, body: "{}", signal: timeOut.signal };
  const response = await fetch(provider + path, request);
  return Charged(Object(await response.json()).id);
};

/** @type {Record<string, Send>} */
const ENDED = {
  throws: () => {
    throw new Error("504 Gateway Timeout");
  },
  "logs its permission, and sends the right name": (permission) =>
    Unknown(JSON.stringify(permission) + permission.key),
  "rejects without an error": () => Promise.reject(),
  "loses its connection": fetches("/reset"),
  "gets no JSON": fetches("/504"),
  "gets the time-out of fetch": fetches("/silent"),
  "wraps a socket's time-out": () =>
    Promise.reject(Object.assign(new Error("timeout"), { detail: { code: "ETIMEDOUT" } })),
  "gets half a response": fetches("/half"),
  "leaves a response unread": async () => Unknown((await fetch(`${provider}/504`)).statusText),
  "gets an error of node:http": () => once(get(`${provider}/reset`), "response").then(wrong),
  "has waited for its timer and its child": async () => {
    clearTimeout(setTimeout(() => {}, 60_000));
    await new Promise((resolve) => setTimeout(resolve, 1));
    await run("true");
    return Unknown();
  },
};

/** @type {Record<string, Send>} */
const NOT_ENDED = {
  "races a queued request with a timer": () =>
    Promise.race([queued().then(wrong), sleep(1, Unknown())]),
  "calls a lost race not sent": () => Promise.race([wrong(queued()), sleep(1, NotSent())]),
  "fails beside a running task": () =>
    Promise.all([queued(), Promise.reject(new Error())]).then(wrong),
  "forgets an await": () => {
    void (async () => await queued())();
    return Unknown();
  },
  "gives up on a job": () => Promise.reject(new Error("", { cause: new Error("job 7 timed out") })),
  "gives up on an event": () =>
    once(new EventEmitter(), "done", { signal: AbortSignal.abort() }).then(wrong),
  "gives up with a signal's reason": () => Promise.reject(new DOMException("", "TimeoutError")),
  "logs its permission, and sends the wrong name": (permission) =>
    Unknown(JSON.stringify(permission) + permission.reference),
  "spreads its permission, and sends the wrong name": (permission) =>
    Unknown({ ...permission }.reference),
  "returns nothing": () => wrong(undefined),
  "returns the provider's response": () => wrong({ status: "declined" }),
  "sends the reference without the setting": ({ reference }) => Unknown(reference),
};

for (const [hasEnded, cases] of /** @type {const} */ ([
  [true, ENDED],
  [false, NOT_ENDED],
])) {
  for (const [name, send] of Object.entries(cases)) {
    test(`a send that ${name} ${hasEnded ? "has ended" : "may go on"}`, async () => {
      const report = await reportAfter(send);
      assert.deepEqual([report.outcome, report.function_ended], ["unknown", hasEnded]);
    });
  }
}

test("one send's leftovers do not count for another that runs at the same time", async () => {
  const sends = [ENDED, NOT_ENDED, ENDED].flatMap((cases) => Object.values(cases));
  const ended = await Promise.all(
    sends.map(async (send) => (await reportAfter(send)).function_ended),
  );
  assert.deepEqual(
    ended,
    sends.map((send) => Object.values(ENDED).includes(send)),
  );
});

test("a send that does not await its fetch may go on, even if it says not sent", async () => {
  for (const outcome of [Unknown(), NotSent()]) {
    /** @type {PromiseWithResolvers<import("node:http").ServerResponse>} */
    const arrival = Promise.withResolvers();
    const slowProvider = await serve((_, response) => arrival.resolve(response));
    let reply;
    const report = await reportAfter(() => {
      reply = fetch(slowProvider, { method: "POST", body: "{}" });
      return outcome;
    });
    (await arrival.promise).end();
    await reply;
    assert.deepEqual([report.outcome, report.function_ended], ["unknown", false]);
  }
});

test("an interim response does not end a fetch", async (t) => {
  /** @type {PromiseWithResolvers<import("node:http").ServerResponse>} */
  const arrival = Promise.withResolvers();
  const slowProvider = await serve((_, response) => {
    response.writeProcessing();
    arrival.resolve(response);
  });
  const interim = Promise.withResolvers();
  /** @param {unknown} message */
  const onHeaders = (message) => {
    if (Object(message).response.statusCode === 102) interim.resolve(true);
  };
  subscribe("undici:request:headers", onHeaders);
  t.after(() => unsubscribe("undici:request:headers", onHeaders));
  let reply;
  const report = await reportAfter(async () => {
    reply = fetch(slowProvider, { method: "POST", body: "{}" });
    await interim.promise;
    return Unknown();
  });
  (await arrival.promise).end();
  await reply;
  assert.equal(report.function_ended, false);
});

test("the client refuses an older Node before any charge", (t) => {
  const { node: version } = process.versions;
  t.after(() => Object.defineProperty(process.versions, "node", { value: version }));
  Object.defineProperty(process.versions, "node", { value: "24.11.0" });
  assert.throws(() => connect(node.endpoint), /needs Node 26 or later, and this is 24\.11\.0/);
});

test("a send that leaves a timer or a child process may go on", async (t) => {
  const afterTimer = await reportAfter(() => {
    const timer = setTimeout(() => {}, 600_000);
    t.after(() => clearTimeout(timer));
    return Unknown();
  });
  const afterChild = await reportAfter(() => {
    const child = execFile("cat");
    t.after(() => child.kill());
    return Unknown();
  });
  assert.deepEqual([afterTimer.function_ended, afterChild.function_ended], [false, false]);
});

test("a queued job cannot use the permission after a decline", async () => {
  let kept = {};
  await reportAfter((permission) => {
    kept = permission;
    return Declined("x");
  });
  for (const field of ["key", "reference", "amountMinor"]) {
    assert.throws(() => Reflect.get(kept, field), /has ended/);
  }
});

test("after an abort, only a payment counts", async () => {
  const outcomes = [];
  for (const outcome of [
    Charged("a1"),
    Pending("a2"),
    Declined("x"),
    Failed("a3", "x"),
    NotSent(),
  ]) {
    const controller = new AbortController();
    const send = () => {
      controller.abort();
      return outcome;
    };
    const report = await reportAfter(send, controller.signal);
    outcomes.push(`${report.outcome} ${report.function_ended}`);
  }
  assert.deepEqual(outcomes, ["charged true", "pending true", ...Array(3).fill("unknown false")]);
});

test("Failed is reported as Declined is, and names its payment", async () => {
  const leaves = () => void queued().then(wrong);
  for (const options of [undefined, { retryInMs: 5000 }, { never: true }]) {
    for (const prepare of [() => {}, leaves]) {
      const reportOf = async (/** @type {import("billingd").Declined | Failed} */ outcome) => {
        const { key, token, ...fields } = await reportAfter(() => {
          prepare();
          return outcome;
        });
        return fields;
      };
      const declined = await reportOf(Declined("no_funds", options));
      assert.equal(declined.function_ended, prepare !== leaves);
      const id = randomUUID();
      assert.deepEqual(await reportOf(Failed(id, "no_funds", options)), {
        ...declined,
        payment_id: id,
      });
      for (const unusable of [undefined, "", {}]) {
        assert.deepEqual(await reportOf(Failed(wrong(unusable), "no_funds", options)), declined);
      }
    }
  }
  const send = () => Failed("f1", "no_funds", { never: true });
  const { outcome } = await client.chargeOnce("failed", { ...DEBT, send });
  assert.deepEqual(outcome, Declined("no_funds", { never: true }));
});

test("an error's text stays out of the audit log", async () => {
  const report = await reportAfter(() => Promise.reject(new RangeError("sk_live_1")));
  assert.equal(report.detail, "the function has raised RangeError");
});

test("a wrong field loses no outcome, and an unclear amount is unknown", async () => {
  const unclear = { outcome: "unknown", detail: "the amount of the payment p is unclear" };
  /** @type {[import("billingd").Outcome, object][]} */
  const cases = [
    [Charged(7n, { amountMinor: 4900n }), { payment_id: "7", amount_minor: 4900 }],
    [Charged(8, { amountMinor: wrong("4900") }), { payment_id: "8", amount_minor: 4900 }],
    [Charged(2 ** 60), {}],
    [Charged(wrong({ secret: 1 })), {}],
    [Charged("p", { amountMinor: wrong("49.00") }), unclear],
    [Charged("p", { amountMinor: 49.5 }), unclear],
    [Charged("p", { amountMinor: 0 }), unclear],
    [Charged("p", wrong({ amount: 2000 })), unclear],
    [Charged("p", wrong(2000)), unclear],
    [Declined(51, { retryInMs: NaN, never: wrong("yes") }), { code: "51", never: true }],
    [Declined("x", { retryInMs: Infinity }), { code: "x", retry_in_ms: 31 * 86_400_000 }],
    [NotSent("x".repeat(1e6)), { detail: "x".repeat(1024) }],
  ];
  for (const [outcome, expected] of cases) {
    const { key, token, function_ended, ...fields } = await reportAfter(() => outcome);
    assert.deepEqual(fields, { outcome: outcome.kind, ...expected });
  }
});
