// Limits how many calls run at once. The others wait in order, each until its own time-out.
"use strict";

const { waitFor } = require("./time.js");

class Semaphore {
  #free;
  /** @type {Set<() => void>} */
  #waiters = new Set();

  /** @param {number} permits */
  constructor(permits) {
    this.#free = permits;
  }

  /**
   * False: the time or the signal has ended the wait, and the caller has no permit.
   * @param {number} timeoutMs
   * @param {AbortSignal} [signal]
   */
  async acquire(timeoutMs, signal) {
    if (this.#free > 0) {
      this.#free -= 1;
      return true;
    }
    let admit = () => {};
    const admitted = new Promise((resolve) => {
      admit = () => resolve(true);
    });
    this.#waiters.add(admit);
    await waitFor(admitted, timeoutMs, signal);
    const wasWaiting = this.#waiters.delete(admit);
    return !wasWaiting;
  }

  release() {
    const [admit] = this.#waiters;
    if (admit) {
      this.#waiters.delete(admit);
      admit();
    } else {
      this.#free += 1;
    }
  }
}

module.exports = { Semaphore };
