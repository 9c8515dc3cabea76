// Decides which node one call asks next, and when. Sends nothing itself.
"use strict";

const { COPY_AFTER_SILENCE_MS } = require("./copies.js");

/** @import { CopyBudget, Request } from "./copies.js" */

const NEXT_NODE_AFTER_FAILURE_MS = 50;
const SAME_NODE_AFTER_FAILURE_MS = 200;
// The pause for a full node begins below the usual one, so a short burst delays no call further.
const BACK_OFF_MS_FIRST = 50;
const BACK_OFF_MS_MAX = 2000;

class Rotation {
  #budget;
  #sameNodeAfterMs;
  /** All nodes, in the order in which the call asks them. */
  #queue;
  /** @type {Set<Request>} */
  #open = new Set();
  /** The first request, and one more for each copy that the budget has paid. */
  #openMax;
  #sendAt = 0;
  #silentUntil;
  /**
   * The next pause for each node that has said that it is full.
   * @type {Map<string, number>}
   */
  #backOffMs = new Map();

  /**
   * @param {string[]} endpoints
   * @param {CopyBudget} budget
   * @param {number} sameNodeAfterMs When a silent node may get a copy on another connection.
   * @param {boolean} waitsAtNode Silence is then normal, so copies must not empty the budget. The
   *   nodes limit such requests themselves.
   * @param {number} silentUntil A node's silence before this time causes no copy.
   */
  constructor(endpoints, budget, sameNodeAfterMs, waitsAtNode, silentUntil = 0) {
    this.#silentUntil = silentUntil;
    this.#budget = budget;
    this.#sameNodeAfterMs = sameNodeAfterMs;
    this.#queue = endpoints.map((endpoint) => ({ endpoint, notBefore: 0 }));
    this.#openMax = waitsAtNode ? Infinity : 1;
  }

  /** When the next request may leave. An answer to another call can bring that forward. */
  get nextAt() {
    const at = Math.max(this.#sendAt, this.#queue[0]?.notBefore ?? Infinity);
    return this.#needsBudget() ? Math.max(at, this.#budget.nextCopyAt) : at;
  }

  /**
   * Each answer asks this of all open calls, so the cheap comparison comes first.
   * @param {number} now
   */
  isDue(now) {
    return now >= this.#sendAt && now >= this.nextAt;
  }

  /** Returns the request to send now, if one is due. */
  next() {
    const sentAt = performance.now();
    const node = this.isDue(sentAt) && this.#queue[0];
    if (!node) return undefined;
    if (this.#needsBudget()) {
      this.#budget.spend();
      this.#openMax += 1;
    }
    const request = { endpoint: node.endpoint, sentAt };
    this.#open.add(request);
    this.#postpone(node.endpoint, this.#sameNodeAfterMs);
    this.#sendAt = Math.max(sentAt, this.#silentUntil) + COPY_AFTER_SILENCE_MS;
    return request;
  }

  /**
   * Replaces a request that has failed.
   * @param {Request} request
   * @param {boolean} isFull The node has said so.
   */
  retry(request, isFull) {
    this.#open.delete(request);
    const { endpoint } = request;
    this.#postpone(endpoint, isFull ? this.#backOff(endpoint) : SAME_NODE_AFTER_FAILURE_MS);
    this.#sendAt = Math.min(this.#sendAt, performance.now() + NEXT_NODE_AFTER_FAILURE_MS);
  }

  /**
   * @param {string} endpoint
   * @param {number} pauseMs
   */
  #postpone(endpoint, pauseMs) {
    this.#queue = this.#queue.filter((node) => node.endpoint !== endpoint);
    this.#queue.push({ endpoint, notBefore: performance.now() + pauseMs });
    this.#queue.sort((one, other) => one.notBefore - other.notBefore);
  }

  /**
   * Doubles the pause. The jitter keeps a crowd of clients from returning together.
   * @param {string} endpoint
   */
  #backOff(endpoint) {
    const pauseMs = this.#backOffMs.get(endpoint) ?? BACK_OFF_MS_FIRST;
    this.#backOffMs.set(endpoint, Math.min(2 * pauseMs, BACK_OFF_MS_MAX));
    return Math.max(SAME_NODE_AFTER_FAILURE_MS, pauseMs * (0.5 + Math.random() / 2));
  }

  #needsBudget() {
    const awaited = [...this.#open].filter((request) => !this.#budget.isOvertaken(request));
    return awaited.length >= this.#openMax;
  }
}

module.exports = { Rotation };
