// Limits how many calls run at once. The others wait in order, each until its own deadline.
"use strict";

const { waitFor } = require("./time.js");

class Semaphore {
  #free;
  /** @type {Set<() => void>} */
  #waiters = new Set();
  /** A new iterator would step over all the deleted entries that the set still stores. */
  #nextWaiter = this.#waiters.values();

  /** @param {number} permits */
  constructor(permits) {
    this.#free = permits;
  }

  /**
   * False: the deadline or a signal has ended the wait, and the caller has no permit.
   * @param {() => number} deadline A time of `performance.now()`, which may move on meanwhile.
   * @param {(AbortSignal | undefined)[]} signals
   */
  async acquire(deadline, ...signals) {
    if (this.#free > 0) {
      this.#free -= 1;
      return true;
    }
    /** @type {PromiseWithResolvers<void>} */
    const { promise: admitted, resolve: admit } = Promise.withResolvers();
    this.#waiters.add(admit);
    const mayWait = () => performance.now() < deadline() && !signals.some((one) => one?.aborted);
    while (this.#waiters.has(admit) && mayWait()) {
      await waitFor(admitted, deadline() - performance.now(), ...signals);
    }
    const wasWaiting = this.#waiters.delete(admit);
    return !wasWaiting;
  }

  release() {
    // An iterator that has reached the end sees no later entries, so it must never get there.
    const admit = this.#waiters.size > 0 && this.#nextWaiter.next().value;
    if (admit) {
      this.#waiters.delete(admit);
      admit();
    } else {
      this.#free += 1;
    }
  }
}

// TypeScript takes a class for a type only if it is exported in this form.
exports.Semaphore = Semaphore;
