// Stops a client's charges for a deployment, and waits for those that run.
"use strict";

const { AsyncLocalStorage } = require("./builtins.js").asyncHooks;
const { ClientStopped } = require("./errors.js");
const { waitFor } = require("./time.js");

/** @type {import("node:async_hooks").AsyncLocalStorage<{ owner: RunningCharges | undefined }>} */
const currentCall = new AsyncLocalStorage();

/** The calls of `chargeOnce` of one client, and the give-backs that outlast them. */
class RunningCharges {
  #stopped = new AbortController();
  /** Aborts with `ClientStopped`. */
  stopSignal = this.#stopped.signal;
  /** @type {Set<Promise<unknown>>} */
  #work = new Set();

  /** Whether the caller is the `send` or `lookUp` of a running charge. */
  get includesCaller() {
    return currentCall.getStore()?.owner === this;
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
  async run(charge) {
    /** @type {{ owner: RunningCharges | undefined }} */
    const call = { owner: this };
    try {
      return await this.add(currentCall.run(call, charge));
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
