// Limits the charges that ask for a permission, send or look up. An outage of the provider leaves
// each of them unknown, and each needs one of the application's connections.
"use strict";

const { Unavailable } = require("./errors.js");
const { Semaphore } = require("./semaphore.js");

// Ends a deadlock, in which every `send` waits for a job that waits here.
const STANDSTILL_MS_MAX = 300_000;

class SendLimit {
  #permits;
  #releasedAt = -Infinity;

  /** @param {number} maxSends */
  constructor(maxSends) {
    this.#permits = new Semaphore(maxSends);
  }

  /**
   * Waits in order for a permit, and returns a function that releases it. A repeat of that function
   * does nothing.
   * @param {(AbortSignal | undefined)[]} signals
   */
  async acquire(...signals) {
    const startedAt = performance.now();
    const deadline = () => Math.max(startedAt, this.#releasedAt) + STANDSTILL_MS_MAX;
    let hasPermit = await this.#permits.acquire(deadline, ...signals);
    if (!hasPermit) {
      for (const signal of signals) signal?.throwIfAborted();
      throw new Unavailable(
        "nothing was sent, because maxSends charges have run for five minutes, and none has ended",
      );
    }
    return () => {
      if (!hasPermit) return;
      hasPermit = false;
      this.#releasedAt = performance.now();
      this.#permits.release();
    };
  }
}

// TypeScript takes a class for a type only if it is exported in this form.
exports.SendLimit = SendLimit;
