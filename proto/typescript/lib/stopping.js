// Stops a client's charges for a deployment, and waits for those that run.
"use strict";

const { AsyncLocalStorage } = require("./builtins.js").asyncHooks;
const { ClientStopped } = require("./errors.js");
const { waitFor } = require("./time.js");

/** @typedef {{ owner: RunningCharges | undefined, isCharge: boolean }} Call */
/** @type {import("node:async_hooks").AsyncLocalStorage<Call>} */
const currentCall = new AsyncLocalStorage();

/** One client's calls of `chargeOnce`, the give-backs that outlast them, and its handlers. */
class RunningCharges {
  #stopped = new AbortController();
  /** Aborts with `ClientStopped`. */
  stopSignal = this.#stopped.signal;
  /** @type {Set<Promise<unknown>>} */
  #work = new Set();

  /** Whether the caller is a running handler, or the `send` or `lookUp` of a running charge. */
  get includesCaller() {
    return currentCall.getStore()?.owner === this;
  }

  get isCallerInCharge() {
    return this.includesCaller && currentCall.getStore()?.isCharge;
  }

  get isStopped() {
    return this.stopSignal.aborted;
  }

  stop() {
    this.#stopped.abort(new ClientStopped("the client is stopped, and begins no charge"));
  }

  /**
   * @template T
   * @param {() => Promise<T>} charge
   */
  run(charge) {
    return this.#runAs({ owner: this, isCharge: true }, charge);
  }

  /** @param {() => Promise<void>} handler */
  runHandler(handler) {
    return this.#runAs({ owner: this, isCharge: false }, handler);
  }

  /**
   * @template T
   * @param {Call} call
   * @param {() => Promise<T>} work
   */
  async #runAs(call, work) {
    try {
      return await this.add(currentCall.run(call, work));
    } finally {
      call.owner = undefined;
    }
  }

  /**
   * @template T
   * @param {Promise<T>} work
   */
  add(work) {
    const forget = () => this.#work.delete(work);
    this.#work.add(work);
    work.then(forget, forget);
    return work;
  }

  /** @param {number} timeoutMs */
  async waitUntilIdle(timeoutMs) {
    const until = performance.now() + timeoutMs;
    while (this.#work.size > 0 && performance.now() < until) {
      await waitFor(Promise.allSettled(this.#work), until - performance.now());
    }
    return this.#work.size === 0;
  }
}

// TypeScript takes a class for a type only if it is exported in this form.
exports.RunningCharges = RunningCharges;
