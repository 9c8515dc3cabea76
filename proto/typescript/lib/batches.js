// Sends the calls that one turn of the event loop has made in one request. So no call waits for a
// later one. A batch has the calls of one route, so that no report or renewal waits for a Begin.
"use strict";

const { setImmediate } = require("./builtins.js").timers;
const { RESPONSE_LENGTH_MAX, replyOf } = require("./transport.js");

/** @import { Exchange, Reply, RequestOptions, Transport } from "./transport.js" */
/** @typedef {{ body: string, resolve: (reply: Reply) => void, hangUp?: () => void }} Call */

// So many of the longest bodies, with three bytes for each character, fit into a node's 256 KiB.
const CALLS_MAX = 32;
const BODY_LENGTH_MAX = 2048;
// A node of version 0.8 or a proxy has refused the batch itself, and no call has run.
const TURNED_AWAY = [400, 401, 403, 404, 405, 413];
const HUNG_UP = { status: 0, summary: "no answer" };

/**
 * Returns the reply to each call, or the failure of the whole request for each.
 * @param {Reply} whole
 * @param {number} count
 * @returns {Reply[]}
 */
function split(whole, count) {
  if (whole.status !== 200) return Array(count).fill(whole);
  const { answers } = Object(whole.body);
  const isWhole =
    Array.isArray(answers) &&
    answers.length === count &&
    answers.every((answer) => Number.isInteger(answer?.status) && answer.body instanceof Object);
  if (!isWhole) return Array(count).fill({ status: 0, summary: "the batch's answer is damaged" });
  return answers.map(({ status, body, retry_after }) => replyOf(status, body, retry_after, whole));
}

class Batch {
  #transport;
  #endpoint;
  #route;
  #options;
  /**
   * The calls that have not hung up.
   * @type {Set<Call>}
   */
  #calls = new Set();
  /** @type {Exchange | undefined} */
  #shared;

  /**
   * @param {Transport} transport
   * @param {string} endpoint
   * @param {string} route
   * @param {RequestOptions} options
   */
  constructor(transport, endpoint, route, options) {
    this.#transport = transport;
    this.#endpoint = endpoint;
    this.#route = route;
    this.#options = options;
  }

  get isFull() {
    return this.#calls.size >= CALLS_MAX;
  }

  /**
   * @param {string} body
   * @returns {Exchange}
   */
  add(body) {
    /** @type {PromiseWithResolvers<Reply>} */
    const { promise: reply, resolve } = Promise.withResolvers();
    /** @type {Call} */
    const call = { body, resolve };
    this.#calls.add(call);
    const hangUp = () => {
      this.#calls.delete(call);
      call.hangUp?.();
      if (this.#calls.size === 0) this.#shared?.hangUp();
      resolve(HUNG_UP);
    };
    return { reply, hangUp };
  }

  async send() {
    if (this.#calls.size > 1 && (await this.#sendTogether())) return;
    for (const call of this.#calls) {
      const alone = this.#transport.post(this.#endpoint, this.#route, call.body, this.#options);
      call.hangUp = alone.hangUp;
      void alone.reply.then(call.resolve);
    }
  }

  /** False: the batch was turned away. */
  async #sendTogether() {
    const sent = [...this.#calls];
    const calls = sent.map(({ body }) => ({ route: this.#route, body }));
    const options = { ...this.#options, lengthMax: sent.length * RESPONSE_LENGTH_MAX };
    const text = JSON.stringify({ calls });
    this.#shared = this.#transport.post(this.#endpoint, "batch", text, options);
    const whole = await this.#shared.reply;
    if (TURNED_AWAY.includes(whole.status)) return false;
    for (const [index, reply] of split(whole, sent.length).entries()) sent[index]?.resolve(reply);
    return true;
  }
}

class Batches {
  #transport;
  /**
   * The batch that has not left yet, for each node and route.
   * @type {Map<string, Batch>}
   */
  #unsent = new Map();
  /**
   * The endpoints whose last answer was that of a node with the route for batches.
   * @type {Set<string>}
   */
  #endpoints = new Set();

  /** @param {Transport} transport */
  constructor(transport) {
    this.#transport = transport;
  }

  /**
   * A node of version 0.8 takes no batch, and does not say whether it is the leader.
   * @param {string} endpoint
   * @param {Reply} answer
   */
  noteAnswer(endpoint, { isLeader }) {
    if (isLeader === undefined) this.#endpoints.delete(endpoint);
    else this.#endpoints.add(endpoint);
  }

  /**
   * Like `Transport.post`, for a call that does not wait at the node. All have the same options.
   * @param {string} endpoint
   * @param {string} route
   * @param {string} body
   * @param {RequestOptions} options
   */
  post(endpoint, route, body, options) {
    if (body.length > BODY_LENGTH_MAX || !this.#endpoints.has(endpoint)) {
      return this.#transport.post(endpoint, route, body, options);
    }
    const key = `${endpoint} ${route}`;
    const unsent = this.#unsent.get(key);
    if (unsent && !unsent.isFull) return unsent.add(body);
    const batch = new Batch(this.#transport, endpoint, route, options);
    this.#unsent.set(key, batch);
    setImmediate(() => {
      if (this.#unsent.get(key) === batch) this.#unsent.delete(key);
      void batch.send();
    });
    return batch.add(body);
  }
}

// TypeScript takes a class for a type only if it is exported in this form.
exports.Batches = Batches;
