// A lease from its request to its release, and until when this process may rely on it.
"use strict";

const { randomUUID } = require("./builtins.js").crypto;
const { HeldByOther, LeaseLost, Unavailable, isRefusal } = require("./errors.js");
const { Deadline, pause } = require("./time.js");

/** @import * as api from "../index.js" */
/** @import { Nodes } from "./nodes.js" */
/** @import * as wire from "./wire.js" */
/**
 * @typedef {object} LeaseRequest
 * @property {Nodes} nodes
 * @property {(message: string) => void} warn
 * @property {string} id
 * @property {string} holder
 * @property {number} ttlMs
 * @property {number} waitMs
 * @property {AbortSignal} [signal]
 */

// With four, the holder learns of a forced release within a third of the TTL.
const RENEWALS_PER_TTL = 4;
// The longest wait of one request. A longer wait joins the queue again.
const WAIT_MS_MAX = 300_000;
const ASK_AGAIN_MS = 500;

/** @param {LeaseRequest} request */
async function acquire(request) {
  const until = performance.now() + request.waitMs;
  for (;;) {
    const waitMs = Math.max(0, Math.round(until - performance.now()));
    try {
      return await ask(request, Math.min(waitMs, WAIT_MS_MAX));
    } catch (error) {
      const leftMs = until - performance.now();
      if (error instanceof HeldByOther && waitMs > WAIT_MS_MAX) continue;
      // The request was withdrawn when a connection broke, or its lease ended before the answer.
      if (isRefusal(error, "LEASE_ENDED") && leftMs > -request.nodes.timeoutMs) continue;
      // A full queue has the reason `REFUSED`.
      const mayPass = error instanceof Unavailable || isRefusal(error, "GRANTS_NOT_YET", "REFUSED");
      if (!mayPass || leftMs <= 0) throw error;
      await pause(Math.min(ASK_AGAIN_MS, leftMs), request.signal);
    }
  }
}

/**
 * @param {LeaseRequest} request
 * @param {number} waitMs
 */
async function ask(request, waitMs) {
  const { nodes, id, holder, ttlMs, signal } = request;
  const fields = { id, holder, ttl_ms: ttlMs, wait_ms: waitMs, request_id: randomUUID() };
  const { body: granted, turnAt } = await nodes.call("leases/acquire", fields, { waitMs, signal });
  let deadline = new Deadline(turnAt, granted.expires_in_ms);
  // The instant of the grant is unknown, so after a wait only a renewal gives a useful deadline.
  if (deadline.remainingMs < ttlMs - ttlMs / RENEWALS_PER_TTL) {
    const { body, sentAt } = await nodes.call("leases/renew", { id, token: granted.token });
    deadline = new Deadline(sentAt, body.expires_in_ms);
  }
  const lease = new Lease(request, granted, deadline);
  if (lease.lost || signal?.aborted) {
    await lease.release();
    signal?.throwIfAborted();
  }
  return lease;
}

/** @implements {api.Lease} */
class Lease {
  #request;
  #deadline;
  /** Aborts at any end of the lease, with the error for `check`. */
  #ended = new AbortController();
  /** Aborts only at a loss. A release or a report is none. */
  #lost = new AbortController();
  /** @type {Promise<void> | undefined} */
  #released;

  /**
   * @param {LeaseRequest} request
   * @param {wire.Lease} granted
   * @param {Deadline} deadline
   */
  constructor(request, granted, deadline) {
    this.#request = request;
    this.#deadline = deadline;
    this.invoiceId = request.id;
    this.token = granted.token;
    this.openAttempt = granted.open_attempt;
    this.signal = this.#lost.signal;
    void this.#renewUntilEnded();
  }

  /** @param {Lease} lease */
  static endByReport(lease) {
    if (!lease.lost) lease.#end("the report of its charge has ended it");
  }

  get remainingMs() {
    if (this.#ended.signal.aborted) return 0;
    const { remainingMs } = this.#deadline;
    if (remainingMs === 0) this.#lose("it was not renewed in time");
    return remainingMs;
  }

  get lost() {
    return this.remainingMs === 0;
  }

  check() {
    if (this.lost) throw this.#ended.signal.reason;
  }

  async release() {
    this.#released ??= this.#release();
    await this.#released;
    this.signal.throwIfAborted();
  }

  async #release() {
    const { nodes, id, warn } = this.#request;
    if (!this.lost) this.#end("this process has released it");
    try {
      const { body } = await nodes.call("leases/release", { id, token: this.token });
      // A slow release can find the lease expired, although the work has ended in time.
      const wasRevoked = body.lost && this.#deadline.remainingMs > 0;
      if (wasRevoked) this.#lose("the cluster had ended it before its release");
    } catch (error) {
      warn(`the lease on ${id} may stand until its TTL ends: ${error}`);
    }
  }

  /** @param {string} why */
  #end(why) {
    const error = new LeaseLost(`the lease on ${this.invoiceId} is lost: ${why}`);
    this.#ended.abort(error);
    return error;
  }

  /** @param {string} why */
  #lose(why) {
    this.#lost.abort(this.#end(why));
  }

  async #renewUntilEnded() {
    const { nodes, id, ttlMs } = this.#request;
    const { signal } = this.#ended;
    const fields = { id, token: this.token };
    try {
      for (;;) {
        await pause(Math.min(ttlMs / RENEWALS_PER_TTL, this.remainingMs / 2), signal);
        this.check();
        if (nodes.isClosed) throw new Unavailable("the client is closed");
        const { body, sentAt } = await nodes.call("leases/renew", fields, {
          timeoutMs: this.remainingMs,
          hasFixedDeadline: true,
          signal,
          outlastsDenial: true,
        });
        this.check();
        this.#deadline = new Deadline(sentAt, body.expires_in_ms);
      }
    } catch (error) {
      if (!signal.aborted) this.#lose(`it was not renewed: ${error}`);
    }
  }
}

module.exports = { Lease, acquire };
