// Deadlines and waits.
"use strict";

const { clearTimeout, setTimeout } = require("./builtins.js").timers;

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
 * Calls `action` after the time. Returns a function that cancels this.
 * @param {number} ms
 * @param {() => void} action
 */
function after(ms, action) {
  const timer = setTimeout(action, Math.min(Math.max(Math.ceil(ms), 0), TIMER_MS_MAX));
  return () => clearTimeout(timer);
}

/**
 * Waits for the time. False: the signal has aborted first.
 * @param {number} ms
 * @param {AbortSignal} [signal]
 */
async function pause(ms, signal) {
  await waitFor(undefined, ms, signal);
  return !signal?.aborted;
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
 * @param {Promise<unknown> | undefined} promise
 * @param {number} ms
 * @param {(AbortSignal | undefined)[]} signals
 * @returns {Promise<void>}
 */
function waitFor(promise, ms, ...signals) {
  return new Promise((resolve) => {
    const end = () => {
      cancelTimer();
      for (const signal of signals) if (signal) waitsOf(signal).delete(end);
      resolve();
    };
    const cancelTimer = after(ms, end);
    promise?.then(end, end);
    for (const signal of signals) if (signal) waitsOf(signal).add(end);
    if (signals.some((signal) => signal?.aborted)) end();
  });
}

// TypeScript takes a class for a type only if it is exported in this form.
exports.Deadline = Deadline;
exports.after = after;
exports.now = now;
exports.pause = pause;
exports.waitFor = waitFor;
