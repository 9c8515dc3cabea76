// Asks the cluster which invoices are due, and runs the application's handler for them. Keeps no
// queue: an id that is dropped here comes again.
"use strict";

const check = require("./check.js");
const { BillingdError, ClientStopped, Refused, isRefusal } = require("./errors.js");
const { DUE_ROUTE } = require("./nodes.js");
const { pause, waitFor } = require("./time.js");

/** @import * as api from "../index.js" */
/** @import { Nodes } from "./nodes.js" */
/** @import { RunningCharges } from "./stopping.js" */
/**
 * @typedef {object} ClientParts
 * @property {Nodes} nodes
 * @property {RunningCharges} running
 * @property {string | undefined} provider
 * @property {(message: string) => void} warn
 */

const { optional } = check;
const IDS_PER_CALL_DEFAULT = 100;
const IDS_PER_CALL_MAX = 1000;
const WAIT_MS_MAX = 60_000;
const HANDLERS_DEFAULT = 16;
// A frozen node holds `run` up for this long.
const RUN_WAIT_MS = 10_000;
const BACK_OFF_MS_FIRST = 250;
const BACK_OFF_MS_MAX = 10_000;
// Only a change of the program or its settings ends these refusals.
const LASTING_REFUSALS = [
  "INVALID_ARGUMENT",
  "TOO_LARGE",
  "OTHER_LEDGER",
  "UNAUTHENTICATED",
  "PERMISSION_DENIED",
];

/**
 * @param {ClientParts} client
 * @param {api.DueOptions} [options]
 */
async function dueInvoices(client, options) {
  const given = check.options(options, {
    prefix: optional(check.text),
    limit: optional(check.count),
    waitMs: optional(check.limitMs),
    provider: optional(check.provider),
    signal: check.signal,
  });
  const { prefix, limit = IDS_PER_CALL_DEFAULT, waitMs = 0, signal } = given;
  if (limit > IDS_PER_CALL_MAX) throw new RangeError(`limit must be from 1 to ${IDS_PER_CALL_MAX}`);
  if (waitMs > WAIT_MS_MAX) throw new RangeError(`waitMs must be from 0 to ${WAIT_MS_MAX}`);
  const fields = { provider: given.provider ?? client.provider, prefix, limit };
  const { body } = await client.nodes.call(DUE_ROUTE, fields, { waitMs, signal });
  return body.invoice_ids;
}

/**
 * @param {ClientParts} client
 * @param {unknown} handler
 * @param {api.RunOptions} [options]
 */
async function run(client, handler, options) {
  const handle = check.callback("the handler", handler);
  const { maxHandlers = HANDLERS_DEFAULT, ...filter } = check.options(options, {
    prefix: optional(check.text),
    maxHandlers: optional(check.count),
    provider: optional(check.provider),
  });
  const { running } = client;
  /** @type {Map<string, Promise<void>>} */
  const handlers = new Map();
  let wake = () => {};

  /** @param {string} id */
  const start = async (id) => {
    await running.runHandler(() => handleOrLog(client, handle, id));
    handlers.delete(id);
    wake();
  };

  try {
    while (!running.isStopped) {
      const limit = Math.min(maxHandlers - handlers.size, IDS_PER_CALL_MAX);
      if (limit <= 0) {
        /** @type {PromiseWithResolvers<void>} */
        const freed = Promise.withResolvers();
        wake = freed.resolve;
        await waitFor(freed.promise, Infinity, running.stopSignal);
        continue;
      }
      for (const id of await askUntilAnswered(client, { ...filter, limit })) {
        if (!running.isStopped && !handlers.has(id)) handlers.set(id, start(id));
      }
    }
  } finally {
    await Promise.all(handlers.values());
  }
}

/**
 * Returns no ids once the client is stopped.
 * @param {ClientParts} client
 * @param {api.DueOptions} options
 */
async function askUntilAnswered(client, options) {
  const signal = client.running.stopSignal;
  const causesLogged = new Set();
  for (let pauseMs = BACK_OFF_MS_FIRST; ; pauseMs = Math.min(2 * pauseMs, BACK_OFF_MS_MAX)) {
    try {
      return await dueInvoices(client, { ...options, waitMs: RUN_WAIT_MS, signal });
    } catch (error) {
      if (signal.aborted) return [];
      if (!(error instanceof BillingdError) || isRefusal(error, ...LASTING_REFUSALS)) throw error;
      const cause = error instanceof Refused ? error.reason : error.name;
      if (!causesLogged.has(cause)) client.warn(`run gets no invoices, and keeps asking: ${error}`);
      causesLogged.add(cause);
    }
    // The jitter keeps the instances from returning together.
    await pause(pauseMs * (0.5 + Math.random() / 2), signal);
  }
}

/**
 * @param {ClientParts} client
 * @param {(id: string) => unknown} handle
 * @param {string} id
 */
async function handleOrLog({ running, warn }, handle, id) {
  try {
    await handle(id);
  } catch (error) {
    if (error instanceof ClientStopped && running.isStopped) return;
    // Only the type's name of any other error, because its text can contain a secret.
    const why = error instanceof BillingdError ? error : check.typeName(error);
    warn(`the handler of invoice ${id} has failed with ${why}`);
  }
}

module.exports = { dueInvoices, run };
