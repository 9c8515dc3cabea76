// Decides when a call may send a copy of its request to a further node, because a node is silent.
//
// Every node forwards to the same leader, so copies only add to the work of a slow cluster. They
// therefore have a budget, like the retries of gRPC. But a frozen node must not hold calls up, so a
// copy is free once another node has overtaken the silent one. A slow answer overtakes only after a
// further silence, because a slow cluster commits old and new requests in one batch, and their
// answers then arrive in any order.
"use strict";

/**
 * A request to one node. `sentAt` is a time of `performance.now()`.
 * @typedef {{ endpoint: string, sentAt: number }} Request
 */

const COPY_AFTER_SILENCE_MS = 200;
const LOST_AFTER_MS = 2000;
const COPIES_MAX = 10;
const COPIES_PER_ANSWER = 0.1;
const ONE_COPY_EVERY_MS = 500;

/** The budget of one client, and what the client has heard from each node. */
class CopyBudget {
  /** When the budget was empty, had it only grown with time since. */
  #emptyAt = -Infinity;
  /** @type {Map<string, number>} */
  #answeredAt = new Map();
  /** When the newest request left whose answer counts. */
  #overtakerSentAt = -Infinity;
  /**
   * The slow answers that do not count yet: when their newest request left, and when they will.
   * @type {{ sentAt: number, countsAt: number } | undefined}
   */
  #slowAnswers;
  /**
   * The open calls, each of which checks after an answer whether it may send now.
   * @type {Set<(now: number) => void>}
   */
  listeners = new Set();

  /** When the budget has a whole copy. */
  get nextCopyAt() {
    return this.#emptyAt + ONE_COPY_EVERY_MS;
  }

  spend() {
    const emptyAtIfFull = performance.now() - COPIES_MAX * ONE_COPY_EVERY_MS;
    this.#emptyAt = Math.max(this.#emptyAt, emptyAtIfFull) + ONE_COPY_EVERY_MS;
  }

  /** When the cluster last answered this client. */
  get lastAnswerAt() {
    return Math.max(-Infinity, ...this.#answeredAt.values());
  }

  /** @param {Request} request */
  recordAnswer({ endpoint, sentAt }) {
    this.#emptyAt -= COPIES_PER_ANSWER * ONE_COPY_EVERY_MS;
    const now = performance.now();
    this.#answeredAt.set(endpoint, now);
    this.#countSlowAnswersIfDue();
    if (now - sentAt <= COPY_AFTER_SILENCE_MS) {
      this.#overtakerSentAt = Math.max(this.#overtakerSentAt, sentAt);
    } else {
      this.#slowAnswers ??= { sentAt, countsAt: now + COPY_AFTER_SILENCE_MS };
      this.#slowAnswers.sentAt = Math.max(this.#slowAnswers.sentAt, sentAt);
    }
    for (const listener of this.listeners) listener(now);
  }

  /**
   * Whether another node has answered a later request, and this request's node has answered
   * nothing since that one left. An answer to a far later request counts from any node, because one
   * connection can die alone.
   * @param {Request} request
   */
  isOvertaken({ endpoint, sentAt }) {
    this.#countSlowAnswersIfDue();
    const laterSentAt = this.#overtakerSentAt;
    if (laterSentAt >= sentAt + LOST_AFTER_MS) return true;
    const answeredAt = this.#answeredAt.get(endpoint) ?? -Infinity;
    return laterSentAt >= sentAt + COPY_AFTER_SILENCE_MS && answeredAt < laterSentAt;
  }

  #countSlowAnswersIfDue() {
    if (this.#slowAnswers && performance.now() >= this.#slowAnswers.countsAt) {
      this.#overtakerSentAt = Math.max(this.#overtakerSentAt, this.#slowAnswers.sentAt);
      this.#slowAnswers = undefined;
    }
  }
}

// TypeScript takes a class for a type only if it is exported in this form.
exports.COPY_AFTER_SILENCE_MS = COPY_AFTER_SILENCE_MS;
exports.CopyBudget = CopyBudget;
