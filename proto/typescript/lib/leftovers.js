// Runs the application's `send`, and finds work that it has left behind.
//
// Once the client reports that `send` has ended, a look-up that finds no payment lets the next
// attempt begin. But nothing stops a promise: after `Promise.race` with a timer, the request may
// still wait in a queue. So the client must not report the end while code of `send` can still run.
"use strict";

const { AsyncLocalStorage, createHook } = require("./builtins.js").asyncHooks;
const { channel } = require("./builtins.js").diagnostics;
const { timers } = require("./builtins.js");
const { promiseHooks } = require("./builtins.js").v8;

/**
 * A promise, a timer, a child process or a request of `fetch`, with the stack that has made it.
 * @typedef {object} Work
 * @property {string} type
 * @property {{ hasRef?(): boolean, _destroyed?: boolean }} resource
 * @property {string} [stack]
 */

// Above this many unfinished pieces of work, the watch gives up, and assumes a leftover.
const WORK_MAX = 10_000;
// The codes with which an HTTP library or a socket says that it has closed a slow request.
const NETWORK_TIME_OUT = /^(ETIMEDOUT|ESOCKETTIMEDOUT|ECONNABORTED|UND_ERR_\w+_TIMEOUT)$/;

/** @type {import("node:async_hooks").AsyncLocalStorage<Watch>} */
const currentWatch = new AsyncLocalStorage();
/** @type {WeakMap<object, Watch>} */
const watchOf = new WeakMap();
let watchesOpen = 0;
/** @type {ReturnType<typeof promiseHooks.createHook> | undefined} */
let stopPromiseHook;

// A signal's reason can end any wait. These errors are known to have closed a request of `fetch`.
const fetchErrors = new WeakSet();

/** @param {unknown} message */
function onFetch(message) {
  currentWatch.getStore()?.add("FETCH", Object(message).request, onFetch);
}

/** @param {unknown} message */
function onAnsweredFetch(message) {
  const { request, response } = Object(message);
  // After an interim response, such as 102, the provider is still at work.
  if (response.statusCode >= 200) onSettled(request);
}

/** @param {unknown} message */
function onFailedFetch(message) {
  const { request, error } = Object(message);
  onSettled(request);
  fetchErrors.add(Object(error));
}

const fetchListeners = new Map([
  [channel("undici:request:create"), onFetch],
  [channel("undici:request:headers"), onAnsweredFetch],
  [channel("undici:request:error"), onFailedFetch],
]);

const resourceHook = createHook({
  init: function init(_id, type, _trigger, resource) {
    if (type === "Timeout" || type === "PROCESSWRAP")
      currentWatch.getStore()?.add(type, resource, init);
  },
});

/**
 * @param {Promise<unknown>} promise
 * @param {Promise<unknown>} [parent]
 */
function onPromise(promise, parent) {
  // Only `await` and `then` make a promise with a parent, so it stands for code that waits to run.
  if (parent) currentWatch.getStore()?.add("PROMISE", promise, onPromise);
}

/** @param {object} resource */
function onSettled(resource) {
  watchOf.get(resource)?.work.delete(resource);
}

/**
 * Node's own waits do not count, such as that of `fetch` for a body that is never read. Nor do the
 * timers of libraries, such as the one that closes an idle database connection.
 * @param {Work} work
 */
function isLeftover({ type, resource, stack }) {
  if (resource._destroyed || (resource.hasRef && !resource.hasRef())) return false;
  if (type === "PROCESSWRAP" || type === "FETCH") return true;
  const frames = String(stack).split("\n").slice(1);
  const plumbing = /node:(internal\/)?(async_hooks|promise_hooks|timers)|\(<anonymous>\)/;
  const maker = frames.find((frame) => !plumbing.test(frame)) ?? "";
  return !/[ (]node:/.test(maker) && !(type === "Timeout" && maker.includes("node_modules"));
}

/** The unfinished work of one `send`. The hooks run only while a watch is open. */
class Watch {
  /** @type {Map<object, Work>} */
  work = new Map();
  #isOpen = true;
  #hasOverflowed = false;

  constructor() {
    if (watchesOpen === 0) {
      stopPromiseHook = promiseHooks.createHook({ init: onPromise, settled: onSettled });
      resourceHook.enable();
      for (const [events, listener] of fetchListeners) events.subscribe(listener);
    }
    watchesOpen += 1;
  }

  /**
   * @param {string} type
   * @param {object} resource
   * @param {(...args: never[]) => void} hook
   */
  add(type, resource, hook) {
    this.#hasOverflowed ||= this.work.size >= WORK_MAX;
    if (!this.#isOpen || this.#hasOverflowed) return;
    const work = { type, resource };
    Error.captureStackTrace(work, hook);
    this.work.set(resource, work);
    watchOf.set(resource, this);
  }

  /** @param {() => unknown} send */
  run(send) {
    return currentWatch.run(this, send);
  }

  async hasLeftovers() {
    // The handlers of a failed request finish within the next turn of the event loop.
    await timers.setImmediate();
    await timers.setImmediate();
    return this.#hasOverflowed || [...this.work.values()].some(isLeftover);
  }

  close() {
    this.#isOpen = false;
    this.work.clear();
    watchesOpen -= 1;
    if (watchesOpen === 0) {
      stopPromiseHook?.();
      resourceHook.disable();
      for (const [events, listener] of fetchListeners) events.unsubscribe(listener);
    }
  }
}

/**
 * Whether the error has cut short a wait for anything but the network, such as for a job in a
 * queue. That work can go on where no watch sees it.
 * @param {unknown} thrown
 */
function hasGivenUp(thrown) {
  const chain = new Set([Object(thrown)]);
  // Stripe's library keeps the cause in `detail`.
  for (const { cause, detail, errors } of chain) {
    for (const inner of [cause, detail, errors].flat()) if (inner) chain.add(Object(inner));
  }
  const errors = [...chain];
  if (errors.some((error) => /^spawn/.test(error.syscall))) return true;
  if (errors.some((error) => fetchErrors.has(error) || NETWORK_TIME_OUT.test(error.code))) {
    return false;
  }
  if (errors.some((error) => error.name === "AbortError")) return true;
  // "504 Gateway Timeout" is an answer to the request.
  return errors.some((error) =>
    /(?<!gateway )timed?.?out|deadline/i.test(`${error.name} ${error.message ?? error}`),
  );
}

module.exports = { Watch, hasGivenUp };
