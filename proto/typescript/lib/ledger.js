// Finds the ledger of a client that has not named one. A stray address of another cluster must not
// win by answering first, because its ledger would permit every charge again.
"use strict";

const { Unavailable } = require("./errors.js");
const { pause, waitFor } = require("./time.js");

/** @import { Reply, Transport } from "./transport.js" */

const ASK_AGAIN_MS = 200;
// How long a silent endpoint has to say that it is of another ledger.
const OBJECT_WITHIN_MS_MAX = 5000;

/**
 * Returns the ledger that most endpoints have, or to which none objects.
 * @param {Transport} transport
 * @param {number} timeoutMs
 */
async function findLedger(transport, timeoutMs) {
  const until = performance.now() + timeoutMs;
  const silenceMs = Math.min(timeoutMs / 2, OBJECT_WITHIN_MS_MAX);
  const { endpoints } = transport;
  /** @type {Map<string, Reply>} */
  const replies = new Map();
  const names = () => [...replies.values()].flatMap((reply) => reply.ledger ?? []);
  /** @param {string} name */
  const hasMajority = (name) => names().filter((one) => one === name).length > endpoints.length / 2;
  do {
    const decided = new AbortController();
    const asked = endpoints.map(async (endpoint) => {
      // A node answers this path with 404 and its ledger's name, even without a leader.
      const exchange = transport.post(endpoint, "charges", "{}", { silenceMs });
      decided.signal.addEventListener("abort", exchange.hangUp);
      const reply = await exchange.reply;
      if (reply.ledger || !replies.get(endpoint)?.ledger) replies.set(endpoint, reply);
      if (names().some(hasMajority)) decided.abort();
    });
    await waitFor(Promise.all(asked), silenceMs, decided.signal);
    const found = new Set(names()).size === 1 ? names()[0] : names().find(hasMajority);
    if (found) return found;
    await pause(ASK_AGAIN_MS);
  } while (performance.now() < until);
  const answers = endpoints.map((endpoint) => {
    const { ledger, status, summary = "no answer" } = replies.get(endpoint) ?? {};
    if (ledger) return `${endpoint}: has the ledger ${ledger}`;
    const hint = status ? " (is it a node of version 0.8 or later?)" : "";
    return `${endpoint}: names no ledger${hint}: ${summary}`;
  });
  throw new Unavailable(answers.join("; "));
}

module.exports = { findLedger };
