// Deadlines and waits.
"use strict";

const { timers } = require("./builtins.js");

// The margin for clocks that run differently: see docs/internals/time.md.
const USABLE_SHARE = 0.98;
const MARGIN_MS = 100;
// Node fires a longer timer at once.
const TIMER_MS_MAX = 2 ** 31 - 1;

/** @typedef {{ monotonic: number, wall: number }} Instant */

/** @returns {Instant} */
function now() {
  return { monotonic: performance.now(), wall: Date.now() };
}

/**
 * The end of a time that the cluster has granted. Either clock can end it, because the monotonic
 * one stands still while the machine is suspended, and the wall clock can be set back.
 */
class Deadline {
  #sentAt;
  #usableMs;

  /**
   * @param {Instant} sentAt
   * @param {number} grantedMs
   */
  constructor(sentAt, grantedMs) {
    this.#sentAt = sentAt;
    this.#usableMs = grantedMs * USABLE_SHARE - MARGIN_MS;
  }

  get remainingMs() {
    const { monotonic, wall } = now();
    const elapsedMs = Math.max(monotonic - this.#sentAt.monotonic, wall - this.#sentAt.wall);
    return elapsedMs < this.#usableMs ? this.#usableMs - elapsedMs : 0;
  }
}

/**
 * Waits for the time. False: the signal has aborted first.
 * @param {number} ms
 * @param {AbortSignal} [signal]
 */
function pause(ms, signal) {
  const delay = Math.min(Math.max(ms, 0), TIMER_MS_MAX);
  return timers.setTimeout(delay, true, { signal }).catch(() => false);
}

/** @type {WeakMap<AbortSignal, Set<() => void>>} */
const waitsBySignal = new WeakMap();

/**
 * Many calls may share the application's signal. Node warns above ten listeners, so they share one.
 * @param {AbortSignal} signal
 */
function waitsOf(signal) {
  return waitsBySignal.getOrInsertComputed(signal, () => {
    const waits = new Set();
    signal.addEventListener("abort", () => {
      for (const end of waits) end();
    });
    return waits;
  });
}

/**
 * Waits until the promise settles, the time is over or a signal aborts. Leaves no timer behind.
 * @param {Promise<unknown>} promise
 * @param {number} ms
 * @param {(AbortSignal | undefined)[]} signals
 */
async function waitFor(promise, ms, ...signals) {
  const done = new AbortController();
  const end = () => done.abort(null);
  promise.then(end, end);
  if (signals.some((signal) => signal?.aborted)) return;
  for (const signal of signals) if (signal) waitsOf(signal).add(end);
  await pause(ms, done.signal);
  for (const signal of signals) if (signal) waitsOf(signal).delete(end);
}

// TypeScript takes a class for a type only if it is exported in this form.
exports.Deadline = Deadline;
exports.now = now;
exports.pause = pause;
exports.waitFor = waitFor;
