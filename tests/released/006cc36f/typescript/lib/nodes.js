// Sends a request to the nodes until one of the client's ledger answers.
//
// Every node forwards to the leader, and every request is safe to repeat. So a slow node is not
// given up: the next node gets a copy, and the first answer counts.
"use strict";

const { Unavailable } = require("./errors.js");
const { findLedger } = require("./ledger.js");
const { refusalOf } = require("./responses.js");
const { Semaphore } = require("./semaphore.js");
const { now, waitFor } = require("./time.js");

/** @import { Instant } from "./time.js" */
/** @import { Reply, Transport } from "./transport.js" */
/** @import { Responses } from "./wire.js" */
/**
 * @typedef {object} CallOptions
 * @property {number} [timeoutMs] Default: the client's.
 * @property {AbortSignal} [signal]
 * @property {number} [waitMs] How long the request asks a node to wait before it answers.
 * @property {boolean} [outlastsDenial] Go on after 401 and 403, since new credentials may arrive.
 * @property {Copies} [copies] Counts the copies of a Begin, and marks all but the first as repeats.
 */
/** @typedef {{ sent: number, notApplied: number }} Copies */
/**
 * An answer or a refusal is the cluster's. A denial is one node's, whose tokens may be outdated.
 * @typedef {"answered" | "refused" | "denied" | "foreign" | "busy" | "down"} Kind
 */
/** @typedef {Reply & { kind: Kind, sentAt: Instant }} SortedReply */

const NEXT_NODE_AFTER_SILENCE_MS = 200;
const NEXT_NODE_AFTER_FAILURE_MS = 50;
const SAME_NODE_AFTER_FAILURE_MS = 200;
const SAME_NODE_AFTER_SILENCE_MS_MIN = 5000;
// Each call needs a connection of its own. With a limit for each route, a burst of new charges
// neither uses up the nodes' connections, nor makes renewals and reports wait behind it.
const CALLS_PER_ROUTE_MAX = 32;

/**
 * @param {Reply} reply
 * @param {string} ledger
 * @returns {Kind}
 */
function kindOf({ status, body, ledger: answeredBy }, ledger) {
  if (status === 429 || status >= 500) return "busy";
  if (!body) return "down";
  if (status === 401 || status === 403) return "denied";
  if (status === 421 || answeredBy !== ledger) return "foreign";
  if (status === 200 || body.code === "no_permission") return "answered";
  return body.code ? "refused" : "down";
}

/** @param {SortedReply | undefined} reply */
function explain(reply) {
  if (reply?.kind !== "foreign" || reply.status === 421) return reply?.summary ?? "no answer";
  return reply.ledger ? `has the ledger ${reply.ledger}` : "names no ledger: upgrade it to 0.7";
}

class Nodes {
  #transport;
  #ledger;
  /** @type {Promise<string> | undefined} */
  #search;
  /** The endpoints, beginning with the one that has answered last. */
  #order;
  /** @type {Map<string, Semaphore>} */
  #limits = new Map();
  /** After `close`, calls still work, so that no report is lost. */
  isClosed = false;

  /**
   * @param {Transport} transport
   * @param {string | undefined} ledger
   * @param {number} timeoutMs
   */
  constructor(transport, ledger, timeoutMs) {
    this.#transport = transport;
    this.#ledger = ledger;
    this.#order = transport.endpoints;
    this.timeoutMs = timeoutMs;
  }

  close() {
    this.isClosed = true;
    this.#transport.disconnect();
  }

  /**
   * Returns the response, and when the answered copy left. Rejects with `Refused`, `Unavailable` or
   * the signal's reason.
   * @template {keyof Responses} Route
   * @param {Route} route
   * @param {object} fields
   * @param {CallOptions} [options]
   */
  async call(route, fields, options = {}) {
    const { timeoutMs = this.timeoutMs, waitMs = 0, signal } = options;
    const until = performance.now() + waitMs + timeoutMs;
    signal?.throwIfAborted();
    this.#ledger ??= await this.#findLedger(signal);
    // A wait for a lease would keep its permit for minutes. The nodes limit those requests.
    const limit = waitMs > 0 ? undefined : this.#limitOf(route);
    if (limit && !(await limit.acquire(until - performance.now(), signal))) {
      signal?.throwIfAborted();
      throw new Unavailable("nothing was sent, because too many earlier calls were still waiting");
    }
    try {
      const { body, sentAt } = await this.#firstAnswer(route, fields, this.#ledger, until, options);
      return { body: /** @type {Responses[Route]} */ (body), sentAt };
    } finally {
      limit?.release();
    }
  }

  /** @param {AbortSignal} [signal] */
  async #findLedger(signal) {
    this.#search ??= findLedger(this.#transport, this.timeoutMs).catch((error) => {
      this.#search = undefined;
      throw error;
    });
    const search = this.#search;
    await waitFor(search, Infinity, signal);
    signal?.throwIfAborted();
    return search;
  }

  /** @param {string} route */
  #limitOf(route) {
    const limit = this.#limits.get(route) ?? new Semaphore(CALLS_PER_ROUTE_MAX);
    this.#limits.set(route, limit);
    return limit;
  }

  /**
   * @param {string} route
   * @param {object} fields
   * @param {string} ledger
   * @param {number} until
   * @param {CallOptions} options
   */
  async #firstAnswer(route, fields, ledger, until, options) {
    const { endpoints } = this.#transport;
    /** @type {Map<string, SortedReply>} */
    const replies = new Map();
    /** @param {Kind} kind */
    const withKind = (kind) => [...replies.values()].filter((reply) => reply.kind === kind);
    for await (const [endpoint, reply] of this.#replies(route, fields, ledger, until, options)) {
      if (reply.kind === "answered" || reply.kind === "refused") {
        this.#order = [endpoint, ...endpoints.filter((other) => other !== endpoint)];
        if (reply.kind === "refused") throw refusalOf(route, reply);
        return reply;
      }
      replies.set(endpoint, reply);
      const [denial] = withKind("denied");
      const mayBeServed = replies.size < endpoints.length || withKind("busy").length > 0;
      if (denial && !mayBeServed && !options.outlastsDenial) throw refusalOf(route, denial);
    }
    throw new Unavailable(
      endpoints.map((one) => `${one}: ${explain(replies.get(one))}`).join("; "),
    );
  }

  /**
   * Sends copies to the nodes in turn, at most one to each at a time, and yields their replies.
   * @param {string} route
   * @param {object} fields
   * @param {string} ledger
   * @param {number} until
   * @param {CallOptions} options
   */
  async *#replies(route, fields, ledger, until, { signal, copies, waitMs = 0 }) {
    const ended = new AbortController();
    const silenceMs = waitMs + Math.max(SAME_NODE_AFTER_SILENCE_MS_MIN, this.timeoutMs / 2);
    const post = { ledger, silenceMs, signal: ended.signal };
    const idle = this.#order.map((endpoint) => ({ endpoint, notBefore: 0 }));
    /** @type {[string, SortedReply][]} */
    const arrived = [];
    let sendAt = 0;
    let wake = () => {};

    /** @param {string} endpoint */
    const send = async (endpoint) => {
      const copy = copies ? { ...fields, repeat: copies.sent > 0 } : fields;
      if (copies) copies.sent += 1;
      const sentAt = now();
      const reply = await this.#transport.post(`${endpoint}/v1/${route}`, copy, post);
      const kind = kindOf(reply, ledger);
      const isTurnedAway = reply.isUnsent || kind === "denied" || reply.status === 421;
      if (copies && isTurnedAway) copies.notApplied += 1;
      arrived.push([endpoint, { ...reply, kind, sentAt }]);
      idle.push({ endpoint, notBefore: performance.now() + SAME_NODE_AFTER_FAILURE_MS });
      sendAt = Math.min(sendAt, performance.now() + NEXT_NODE_AFTER_FAILURE_MS);
      wake();
    };
    const nextCopyAt = () => Math.max(sendAt, idle[0]?.notBefore ?? Infinity);

    try {
      for (;;) {
        while (arrived.length > 0) yield* arrived.splice(0);
        signal?.throwIfAborted();
        if (performance.now() >= until) return;
        const next = performance.now() >= nextCopyAt() && idle.shift();
        if (next) {
          sendAt = performance.now() + NEXT_NODE_AFTER_SILENCE_MS;
          void send(next.endpoint);
        }
        const woken = new Promise((resolve) => {
          wake = () => resolve(true);
        });
        await waitFor(woken, Math.min(nextCopyAt(), until) - performance.now(), signal);
      }
    } finally {
      ended.abort(null);
    }
  }
}

module.exports = { Nodes };
