// Sends a request to the nodes until one of the client's ledger answers.
//
// Every node forwards to the leader, and every request is safe to repeat. So a slow node is not
// given up: the next node may get a copy, and the first answer counts.
"use strict";

const { Batches } = require("./batches.js");
const { CopyBudget } = require("./copies.js");
const { ClientStopped, Refused, Unavailable } = require("./errors.js");
const { findLedger } = require("./ledger.js");
const { Preference } = require("./preference.js");
const { refusalOf } = require("./responses.js");
const { Rotation } = require("./rotation.js");
const { Semaphore } = require("./semaphore.js");
const { now, waitFor } = require("./time.js");

/** @import { Request } from "./copies.js" */
/** @import { Instant } from "./time.js" */
/** @import { Exchange, Reply, Transport } from "./transport.js" */
/** @import { Responses } from "./wire.js" */
/**
 * @typedef {object} CallOptions
 * @property {number} [timeoutMs] Default: the client's.
 * @property {boolean} [hasFixedDeadline] The time-out counts from the start, whatever happens.
 * @property {AbortSignal} [signal]
 * @property {AbortSignal} [stop] Ends the call only while it has sent nothing.
 * @property {string} [lane] The calls with which this one waits for its turn. Default: its route.
 * @property {number} [waitMs] How long the request asks a node to wait before it answers.
 * @property {boolean} [isGet] The fields are the query of a GET, with what is left of `waitMs`.
 *   Such a call changes nothing, so `close` ends it.
 * @property {boolean} [outlastsDenial] Go on after a denial, since new credentials may arrive.
 * @property {Copies} [copies] Counts the copies of a Begin, and marks all but the first as repeats.
 */
/** @typedef {{ sent: number, notApplied: number }} Copies */
/**
 * An answer or a refusal is the cluster's. A denial is one node's, which may have outdated tokens or
 * lack the route.
 * @typedef {"answered" | "refused" | "denied" | "foreign" | "busy" | "down"} Kind
 */
/** @typedef {{ request: Request, reply: Reply, kind: Kind, sentAt: Instant }} SortedReply */

// Like a GET, this route changes nothing, and a retry asks for the rest of its wait. But it gets no
// copy during that wait, because the ids that the leader hands to a second copy would come late.
const DUE_ROUTE = /** @type {const} */ ("charges/get-due-invoices");
const SAME_NODE_AFTER_SILENCE_MS_MIN = 5000;
// With less time left, a call sends nothing, because its request would be applied unseen.
const TIME_LEFT_MS_MIN = 200;
// A node takes only so many calls. With a lane for each route, a burst of new charges neither uses
// them up, nor makes renewals and reports wait behind it.
const CALLS_PER_LANE_MAX = 32;
// For how many time-outs a call asks full nodes while they answer other calls. There is a limit,
// because a cluster with full disks refuses only new work, and does so for long.
const FULL_NODE_TIMEOUTS_MAX = 6;
// The longest bodies that a node reads.
const REQUEST_BYTES_MAX = 4 * 1024;
const REPORT_BYTES_MAX = 256 * 1024;
const REPORT_ROUTES = ["charges/finish", "charges/answer-look-up"];
// The longest page of events, or list of due invoices, that the client reads.
const LIST_LENGTH_MAX = 16 * 1024 * 1024;
// A cheap read that every client may make.
const NO_EVENTS = { after: "now" };

/**
 * A node closes the connection while a larger request still arrives, so its refusal can get lost.
 * @param {string} route
 * @param {string} body
 */
function refuseTooLarge(route, body) {
  const bytesMax = REPORT_ROUTES.includes(route) ? REPORT_BYTES_MAX : REQUEST_BYTES_MAX;
  if (Buffer.byteLength(body) <= bytesMax) return;
  const why = `an id or a text is too long: this request has at most ${bytesMax} bytes`;
  throw new Refused("TOO_LARGE", why);
}

/**
 * @param {Reply} reply
 * @param {string} ledger
 * @returns {Kind}
 */
function kindOf({ status, body, ledger: answeredBy }, ledger) {
  if (status === 429 || status >= 500) return "busy";
  if (status === 404) return "denied";
  if (!body) return "down";
  if (status === 401 || status === 403) return "denied";
  if (status === 421 || answeredBy !== ledger) return "foreign";
  if (status === 200 || body.code === "no_permission") return "answered";
  return body.code ? "refused" : "down";
}

/** @param {SortedReply | undefined} sorted */
function explain(sorted) {
  if (!sorted) return "no answer";
  const { kind, reply } = sorted;
  if (kind !== "foreign" || reply.status === 421) return reply.summary;
  return reply.ledger ? `has the ledger ${reply.ledger}` : "names no ledger";
}

class Nodes {
  #transport;
  #ledgerSetting;
  /**
   * The ledger's name, once its cluster has passed the check.
   * @type {string | undefined}
   */
  #ledger;
  /** @type {Promise<string> | undefined} */
  #check;
  #batches;
  #preference;
  /** @type {Map<string, Semaphore>} */
  #lanes = new Map();
  #budget = new CopyBudget();
  /** After `close`, calls still work, so that no report is lost. */
  isClosed = false;

  /**
   * @param {Transport} transport
   * @param {string | undefined} ledger
   * @param {number} timeoutMs
   */
  constructor(transport, ledger, timeoutMs) {
    this.#transport = transport;
    this.#ledgerSetting = ledger;
    this.#batches = new Batches(transport);
    this.#preference = new Preference(transport.endpoints, this.#isLeader.bind(this));
    this.timeoutMs = timeoutMs;
  }

  close() {
    this.isClosed = true;
    this.#transport.disconnect();
  }

  /**
   * Returns the response, when the call got its turn, and when the answered copy left. Rejects with
   * `Refused`, `Unavailable` or a signal's reason.
   * @template {keyof Responses} Route
   * @param {Route} route
   * @param {object} fields
   * @param {CallOptions} [options]
   */
  async call(route, fields, options = {}) {
    const { timeoutMs = this.timeoutMs, waitMs = 0, signal, stop } = options;
    const startedAt = performance.now();
    // A call that waits for its turn fails only if the cluster has stopped answering.
    const deadline = () =>
      options.hasFixedDeadline || waitMs > 0
        ? startedAt + waitMs + timeoutMs
        : Math.max(startedAt, this.#budget.lastAnswerAt) + timeoutMs;
    signal?.throwIfAborted();
    const text = JSON.stringify(fields);
    refuseTooLarge(route, text);
    // No node before version 0.9 has the route of due invoices, so it needs no check.
    let ledger = route === DUE_ROUTE ? this.#ledgerSetting : undefined;
    if (ledger === undefined) {
      this.#ledger ??= await this.#awaitCheck(options);
      ledger = this.#ledger;
    }
    // A wait for a lease would keep its permit for minutes. The nodes limit those requests.
    const lane = waitMs > 0 ? undefined : this.#laneOf(options.lane ?? route);
    const hasTurn = !lane || (await lane.acquire(deadline, signal, stop));
    try {
      signal?.throwIfAborted();
      stop?.throwIfAborted();
      if (!hasTurn || deadline() - performance.now() < Math.min(TIME_LEFT_MS_MIN, timeoutMs / 10)) {
        throw new Unavailable("nothing was sent, because no node has answered in time");
      }
      const turnAt = now();
      const { reply, sentAt } = await this.#firstAnswer(route, text, ledger, deadline, options);
      return { body: /** @type {Responses[Route]} */ (reply.body), turnAt, sentAt };
    } finally {
      if (hasTurn) lane?.release();
    }
  }

  /**
   * The first calls share one check. After a failed one, the next call checks again.
   * @param {CallOptions} options
   */
  async #awaitCheck({ signal, stop }) {
    this.#check ??= this.#checkCluster().catch((error) => {
      this.#check = undefined;
      throw error;
    });
    const check = this.#check;
    await waitFor(check, Infinity, signal, stop);
    signal?.throwIfAborted();
    stop?.throwIfAborted();
    return check;
  }

  /**
   * Returns the ledger, and rejects if its nodes are older than version 0.8. No route names a
   * version, but those nodes have no events.
   */
  async #checkCluster() {
    const ledger = this.#ledgerSetting ?? (await findLedger(this.#transport, this.timeoutMs));
    const until = performance.now() + this.timeoutMs;
    const query = JSON.stringify(NO_EVENTS);
    await this.#firstAnswer("events", query, ledger, () => until, { isGet: true });
    return ledger;
  }

  /**
   * Only an answer to a read counts, because a node that is cut off may still take itself for the
   * leader.
   * @param {string} endpoint
   * @param {number} silenceMs
   */
  async #isLeader(endpoint, silenceMs) {
    const ledger = this.#ledger ?? this.#ledgerSetting;
    if (ledger === undefined || this.isClosed) return false;
    const options = { ledger, silenceMs };
    const reply = await this.#transport.get(endpoint, "events", NO_EVENTS, options).reply;
    return kindOf(reply, ledger) === "answered" && reply.isLeader === true;
  }

  /** @param {string} name */
  #laneOf(name) {
    const lane = this.#lanes.get(name) ?? new Semaphore(CALLS_PER_LANE_MAX);
    this.#lanes.set(name, lane);
    return lane;
  }

  /**
   * @param {string} route
   * @param {string} text The fields, as JSON.
   * @param {string} ledger
   * @param {() => number} deadline
   * @param {CallOptions} options
   */
  async #firstAnswer(route, text, ledger, deadline, options) {
    const { endpoints } = this.#transport;
    const [askedFirst] = this.#preference.order;
    /** @type {Map<string, SortedReply>} */
    const replies = new Map();
    /** @param {Kind} kind */
    const withKind = (kind) =>
      [...replies.values()].filter((sorted) => sorted.kind === kind).map(({ reply }) => reply);
    for await (const sorted of this.#replies(route, text, ledger, deadline, options)) {
      const { request, reply, kind } = sorted;
      const { endpoint } = request;
      if (kind === "answered" || kind === "refused") {
        this.#preference.noteAnswer(endpoint, reply.isLeader, endpoint === askedFirst);
        this.#batches.noteAnswer(endpoint, reply);
        this.#budget.recordAnswer(request);
        if (kind === "refused") throw refusalOf(route, reply);
        return sorted;
      }
      replies.set(endpoint, sorted);
      const [denial] = withKind("denied");
      const mayBeServed = replies.size < endpoints.length || withKind("busy").length > 0;
      if (denial && !mayBeServed && !options.outlastsDenial) throw refusalOf(route, denial);
      // `run` survives `Unavailable`, and would ask the nodes of another ledger for good.
      const strangers = withKind("foreign").filter(({ status }) => status === 421);
      if (route === DUE_ROUTE && strangers.length > endpoints.length / 2)
        throw refusalOf(route, reply);
    }
    throw new Unavailable(
      endpoints.map((one) => `${one}: ${explain(replies.get(one))}`).join("; "),
    );
  }

  /**
   * Sends the request to the nodes in turn, and yields their replies.
   * @param {string} route
   * @param {string} text The fields, as JSON.
   * @param {string} ledger
   * @param {() => number} deadline
   * @param {CallOptions} options
   */
  async *#replies(route, text, ledger, deadline, options) {
    const { timeoutMs = this.timeoutMs, waitMs = 0, signal, stop, copies } = options;
    const patienceMs = Math.max(SAME_NODE_AFTER_SILENCE_MS_MIN, this.timeoutMs / 2);
    const isList = options.isGet || route === DUE_ROUTE;
    const lengthMax = isList ? LIST_LENGTH_MAX : undefined;
    const post = { ledger, silenceMs: waitMs + 2 * patienceMs, lengthMax };
    const waitUntil = performance.now() + waitMs;
    const silentUntil = route === DUE_ROUTE ? waitUntil : 0;
    const sameNodeMs = waitMs + patienceMs;
    const { order } = this.#preference;
    const rotation = new Rotation(order, this.#budget, sameNodeMs, waitMs > 0, silentUntil);
    /** @type {Set<Exchange>} */
    const open = new Set();
    /** @type {SortedReply[]} */
    const arrived = [];
    let until = deadline();
    const untilMax = until + (FULL_NODE_TIMEOUTS_MAX - 1) * timeoutMs;
    let wake = () => {};
    let isFirst = true;

    /**
     * A list asks only for the rest of its wait, so that a retry ends within the call's time.
     * @param {string} endpoint
     * @param {string} copy
     */
    const start = (endpoint, copy) => {
      if (!isList) {
        // A call that waits for a lease would hold up the others of its batch. A retry goes alone,
        // because a proxy may fail every batch.
        const sender = waitMs === 0 && isFirst ? this.#batches : this.#transport;
        isFirst = false;
        return sender.post(endpoint, route, copy, post);
      }
      const restMs = Math.max(0, Math.floor(waitUntil - performance.now()));
      const fields = { ...JSON.parse(copy), wait_ms: restMs };
      return options.isGet
        ? this.#transport.get(endpoint, route, fields, post)
        : this.#transport.post(endpoint, route, JSON.stringify(fields), post);
    };

    /** @param {Request} request */
    const send = async (request) => {
      const isRepeat = copies !== undefined && copies.sent > 0;
      const copy = isRepeat ? JSON.stringify({ ...JSON.parse(text), repeat: true }) : text;
      if (copies) copies.sent += 1;
      const sentAt = now();
      const exchange = start(request.endpoint, copy);
      open.add(exchange);
      const reply = await exchange.reply;
      open.delete(exchange);
      const kind = kindOf(reply, ledger);
      const isTurnedAway = reply.isUnsent || kind === "denied" || reply.status === 421;
      if (copies && (isTurnedAway || reply.isFull)) copies.notApplied += 1;
      // A call that a full node has turned away still waits for its turn.
      if (reply.isFull && !stop?.aborted) until = Math.min(deadline(), untilMax);
      arrived.push({ request, reply, kind, sentAt });
      if (kind !== "answered") rotation.retry(request, reply.isFull ?? false);
      wake();
    };
    /** @param {number} time */
    const wakeIfDue = (time) => {
      if (rotation.isDue(time)) wake();
    };

    // Waits for a lease need no budget, and each answer would have to visit all of them.
    if (waitMs === 0) this.#budget.listeners.add(wakeIfDue);
    try {
      for (;;) {
        while (arrived.length > 0) yield* arrived.splice(0);
        signal?.throwIfAborted();
        if (isList && this.isClosed) throw new ClientStopped("the client is closed");
        if (performance.now() >= until) return;
        const request = rotation.next();
        if (request) void send(request);
        /** @type {PromiseWithResolvers<void>} */
        const woken = Promise.withResolvers();
        wake = woken.resolve;
        await waitFor(woken.promise, Math.min(rotation.nextAt, until) - performance.now(), signal);
      }
    } finally {
      this.#budget.listeners.delete(wakeIfDue);
      for (const exchange of open) exchange.hangUp();
    }
  }
}

// TypeScript takes a class for a type only if it is exported in this form.
exports.DUE_ROUTE = DUE_ROUTE;
exports.Nodes = Nodes;
