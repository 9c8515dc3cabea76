// The client's methods, which index.d.ts documents. Each checks its arguments before it sends.
"use strict";

const { hostname } = require("./builtins.js").os;
const { isGeneratorObject } = require("./builtins.js").types;
const { chargeOnce } = require("./charge.js");
const check = require("./check.js");
const { dueInvoices, run } = require("./due.js");
const { BillingdError, ClientStopped } = require("./errors.js");
const { readEvents } = require("./events.js");
const { Lease, acquire } = require("./lease.js");
const { Nodes } = require("./nodes.js");
const { dateCheck, dayFields, newsFields } = require("./reports.js");
const { invoiceOf, stateOf } = require("./responses.js");
const { SendLimit } = require("./send-limit.js");
const { RunningCharges } = require("./stopping.js");
const { Transport } = require("./transport.js");

/** @import * as api from "../index.js" */
/** @import { InvoiceRoute, Responses } from "./wire.js" */
/**
 * The checked arguments of one `chargeOnce`, and the parts of its client.
 * @typedef {ReturnType<typeof checkCharge> & {
 *   nodes: Nodes, running: RunningCharges, warn: (message: string) => void,
 *   afterSend: () => void
 * }} Charge
 */

const { optional } = check;
const TIMEOUT_MS_DEFAULT = 10_000;
const TTL_MS_DEFAULT = 30_000;
const REPORT_FOR_MS_DEFAULT = 300_000;
const SENDS_DEFAULT = 64;

/**
 * @param {string} invoiceId
 * @param {unknown} options
 * @param {{ holder: string, provider: string | undefined }} defaults
 */
function checkCharge(invoiceId, options, defaults) {
  const given = check.options(options, {
    totalMinor: check.total,
    currency: check.text,
    customerId: check.id,
    send: check.callback,
    lookUp: optional(check.callback),
    inFlightMs: optional(check.durationMs),
    sendsReference: optional(check.flag),
    keysHonouredMs: optional(check.durationMs),
    version: optional(check.version),
    amountMinor: optional(check.amount),
    atMostMinor: optional(check.signedAmount),
    holder: optional(check.id),
    provider: optional(check.provider),
    ttlMs: optional(check.durationMs),
    sendWindowMs: optional(check.durationMs),
    reportForMs: optional(check.durationMs),
    lease: optional((name, lease) => {
      if (lease instanceof Lease && lease.invoiceId === invoiceId) return lease;
      throw check.wrongType(name, `a lease on ${invoiceId}`, lease);
    }),
    signal: check.signal,
  });
  if (given.lookUp && given.inFlightMs === undefined) {
    const meaning = "the longest time until the provider's search shows a payment";
    throw new TypeError(`lookUp needs inFlightMs: ${meaning}`);
  }
  // It may be the database's NULL, or a misspelt column, so it must not stand for the total.
  if (given.atMostMinor === undefined && Object.hasOwn(Object(options), "atMostMinor")) {
    throw new TypeError("atMostMinor has no value: pass an integer, or leave the option out");
  }
  if (given.amountMinor !== undefined && given.atMostMinor !== undefined) {
    throw new TypeError("amountMinor and atMostMinor exclude each other");
  }
  given.lease?.check();
  const { holder = defaults.holder, provider = defaults.provider } = given;
  const { reportForMs = REPORT_FOR_MS_DEFAULT } = given;
  return { ...given, invoiceId, holder, provider, reportForMs };
}

/** @type {check.Check<{ warn(message: string): void }>} */
function checkLogger(name, value) {
  const logger = Object(value ?? console);
  check.callback(`${name}.warn`, logger.warn);
  return {
    warn(message) {
      try {
        logger.warn(`billingd: ${message}`);
      } catch {
        // A broken logger must not stop a report.
        process.emitWarning(`billingd: ${message}`);
      }
    },
  };
}

/** Deno's `fetch` repeats a POST whose reused connection breaks, which charges a customer twice. */
function refuseOtherRuntimes() {
  const runtime = ["Deno", "Bun"].find((name) => name.toLowerCase() in process.versions);
  if (runtime === undefined) return;
  const why = "fetch may send a charge twice";
  throw new BillingdError(`this client needs Node: on the runtime ${runtime}, ${why}`);
}

/** npm only warns of an older Node, where a missing function would fail in the middle of a charge. */
function refuseOlderNode() {
  const { node } = process.versions;
  if (Number.parseInt(node, 10) >= 26) return;
  throw new BillingdError(`this client needs Node 26 or later, and this is ${node}`);
}

/** @implements {api.Client} */
class Client {
  #nodes;
  #holder;
  #provider;
  #warn;
  #sends;
  #lacksLedgerName;
  #running = new RunningCharges();

  /**
   * @param {string | readonly string[]} endpoints
   * @param {api.ClientOptions} [options]
   */
  constructor(endpoints, options) {
    refuseOtherRuntimes();
    refuseOlderNode();
    const given = check.options(options, {
      ledger: optional(check.headerValue),
      holder: optional(check.id),
      provider: optional(check.provider),
      timeoutMs: optional(check.durationMs),
      maxSends: optional(check.count),
      cacert: optional(check.text),
      cert: optional(check.text),
      key: optional(check.text),
      token: optional(check.headerValue),
      tokenFile: optional(check.text),
      logger: checkLogger,
    });
    this.#warn = given.logger.warn;
    this.#holder = given.holder ?? `${process.pid}@${hostname()}`;
    this.#provider = given.provider;
    this.#sends = new SendLimit(given.maxSends ?? SENDS_DEFAULT);
    const transport = new Transport(endpoints, given, this.#warn);
    this.#nodes = new Nodes(transport, given.ledger, given.timeoutMs ?? TIMEOUT_MS_DEFAULT);
    this.#lacksLedgerName = given.ledger === undefined && !transport.isOnLoopback;
    // The application's loop would catch the error of each charge, and charge nothing.
    if (given.provider !== undefined) this.#requireLedgerName();
  }

  /**
   * @param {api.Id} invoiceId
   * @param {api.ChargeRequest} options
   */
  async chargeOnce(invoiceId, options) {
    this.#requireLedgerName();
    const defaults = { holder: this.#holder, provider: this.#provider };
    const given = checkCharge(check.id("invoiceId", invoiceId), options, defaults);
    const running = this.#running;
    // A charge inside `send` or `lookUp` would wait for the permit of its own caller.
    const isNested = running.isCallerInCharge;
    return running.run(async () => {
      const releaseSend = isNested
        ? () => {}
        : await this.#sends.acquire(given.signal, running.stopSignal);
      try {
        // A check can follow the report, so a charge with a look-up keeps its permit to the end.
        const afterSend = given.lookUp ? () => {} : releaseSend;
        return await chargeOnce({ ...this.#parts(), ...given, afterSend });
      } finally {
        releaseSend();
      }
    });
  }

  /** @type {api.Client["submitOwnInvoice"]} */
  async submitOwnInvoice(invoiceId, options) {
    this.#requireLedgerName();
    const given = check.options(options, {
      totalMinor: check.total,
      currency: check.text,
      customerId: check.id,
      version: optional(check.version),
      dueAt: optional(check.zonedTime),
      provider: optional(check.provider),
      signal: check.signal,
    });
    const fields = {
      total_minor: given.totalMinor,
      currency: given.currency,
      customer_id: given.customerId,
      version: given.version,
      due_at_unix_ms: given.dueAt,
      provider: given.provider ?? this.#provider,
    };
    return this.#invoiceAfter("charges/submit-own-invoice", invoiceId, fields, given.signal);
  }

  /** @type {api.Client["dueInvoices"]} */
  async dueInvoices(options) {
    this.#requireLedgerName();
    return dueInvoices({ ...this.#parts(), nodes: this.#openNodes() }, options);
  }

  /** @type {api.Client["run"]} */
  async run(handler, options) {
    this.#requireLedgerName();
    return run(this.#parts(), handler, options);
  }

  /**
   * @param {api.Id} invoiceId
   * @param {api.PaymentEvent} news
   * @param {api.NewsOptions} [options]
   */
  async reportPayment(invoiceId, news, options) {
    const { reference, at, day, signal } = check.options(options, {
      reference: optional(check.text),
      at: dateCheck(news, this.#warn),
      day: optional(dayFields),
      signal: check.signal,
    });
    const fields = {
      invoice_id: check.id("invoiceId", invoiceId),
      reference,
      at_unix_ms: at,
      day,
      ...newsFields(news),
    };
    return stateOf((await this.#call("charges/report-payment", fields, signal)).state);
  }

  /** @type {api.Client["reportCharged"]} */
  async reportCharged(key, paymentId, options) {
    const { amountMinor, signal } = check.options(options, {
      amountMinor: optional(check.amount),
      signal: check.signal,
    });
    const fields = {
      key: check.text("key", key),
      outcome: "charged",
      payment_id: check.providersId("paymentId", paymentId),
      amount_minor: amountMinor,
    };
    return stateOf((await this.#call("charges/finish", fields, signal)).state);
  }

  /** @type {api.Client["reportNotCharged"]} */
  async reportNotCharged(key, options) {
    const { stoppedHolder, evidence, signal } = check.options(options, {
      stoppedHolder: check.id,
      evidence: check.text,
      signal: check.signal,
    });
    const fields = {
      key: check.text("key", key),
      outcome: "not_charged",
      stopped_holder: stoppedHolder,
      evidence,
    };
    return stateOf((await this.#call("charges/finish", fields, signal)).state);
  }

  /** @type {api.Client["getOwnInvoice"]} */
  async getOwnInvoice(invoiceId, options) {
    const { signal } = check.options(options, { signal: check.signal });
    return this.#invoiceAfter("charges/get-own-invoice", invoiceId, {}, signal);
  }

  /** @type {api.Client["cancelOwnInvoice"]} */
  async cancelOwnInvoice(invoiceId, options) {
    const { reason, signal } = check.options(options, {
      reason: optional(check.shortText),
      signal: check.signal,
    });
    return this.#invoiceAfter("charges/cancel-own-invoice", invoiceId, { reason }, signal);
  }

  /** @type {api.Client["retryOwnInvoice"]} */
  async retryOwnInvoice(invoiceId, options) {
    const { retryId, amountMinor, signal } = check.options(options, {
      retryId: check.id,
      amountMinor: optional(check.amount),
      signal: check.signal,
    });
    // A plain retry would also charge money that a bank has returned.
    if (amountMinor === undefined && Object.hasOwn(Object(options), "amountMinor")) {
      throw new TypeError("amountMinor has no value: pass an integer, or leave the option out");
    }
    const fields = { retry_id: retryId, amount_minor: amountMinor };
    return this.#invoiceAfter("charges/retry-own-invoice", invoiceId, fields, signal);
  }

  /** @type {api.Client["recordOwnTransfer"]} */
  async recordOwnTransfer(invoiceId, options) {
    return this.#recordEntry("charges/record-own-transfer", invoiceId, options);
  }

  /** @type {api.Client["recordOwnCreditNote"]} */
  async recordOwnCreditNote(invoiceId, options) {
    return this.#recordEntry("charges/record-own-credit-note", invoiceId, options);
  }

  /** @type {api.Client["readEvents"]} */
  async readEvents(options) {
    return readEvents(this.#openNodes(), options);
  }

  /** @type {api.Client["lease"]} */
  async lease(id, options, work) {
    check.callback("the third argument of lease(id, options, work)", work);
    const lease = await this.acquire(id, options);
    try {
      const result = await work(lease);
      if (isGeneratorObject(result)) throw new TypeError("a generator would run without the lease");
      await lease.release();
      return result;
    } catch (error) {
      // The error of the work counts, and not a loss that the release reports.
      await lease.release().catch(() => {});
      throw error;
    }
  }

  /** @type {api.Client["acquire"]} */
  async acquire(id, options) {
    const given = check.options(options, {
      ttlMs: optional(check.durationMs),
      waitMs: optional(check.limitMs),
      signal: check.signal,
    });
    const { ttlMs = TTL_MS_DEFAULT, waitMs = 0, signal } = given;
    const client = { nodes: this.#openNodes(), warn: this.#warn, holder: this.#holder };
    return acquire({ ...client, id: check.id("id", id), ttlMs, waitMs, signal });
  }

  /** @type {api.Client["holder"]} */
  async holder(id, options) {
    const { signal } = check.options(options, { signal: check.signal });
    const { lease } = await this.#call("leases/get", { id: check.id("id", id) }, signal);
    if (!lease) return undefined;
    return { name: lease.holder, token: lease.token, expiresInMs: lease.expires_in_ms };
  }

  stop() {
    this.#running.stop();
  }

  get isStopped() {
    return this.#running.isStopped;
  }

  async drain(timeoutMs = Infinity) {
    this.stop();
    if (this.#running.includesCaller) {
      this.#warn(
        "drain does not wait inside a charge or a handler, because it would wait for itself",
      );
      return false;
    }
    return this.#running.waitUntilIdle(check.limitMs("timeoutMs", timeoutMs));
  }

  async close() {
    await this.drain();
    this.#nodes.close();
  }

  #requireLedgerName() {
    if (!this.#lacksLedgerName) return;
    const rule = "own charges need the ledger's name unless all endpoints are on loopback";
    const why = "another ledger would permit each charge again";
    const advice = "give the client the `ledger` that `billingctl cluster status` shows";
    throw new RangeError(`${rule}, because ${why}: ${advice}`);
  }

  #parts() {
    return {
      nodes: this.#nodes,
      running: this.#running,
      provider: this.#provider,
      warn: this.#warn,
    };
  }

  #openNodes() {
    if (this.#nodes.isClosed) throw new ClientStopped("the client is closed");
    return this.#nodes;
  }

  /**
   * @template {keyof Responses} Route
   * @param {Route} route
   * @param {object} fields
   * @param {AbortSignal} [signal]
   */
  async #call(route, fields, signal) {
    return (await this.#openNodes().call(route, fields, { signal })).body;
  }

  /**
   * @param {InvoiceRoute} route
   * @param {api.Id} invoiceId
   * @param {object} change
   * @param {AbortSignal} [signal]
   */
  async #invoiceAfter(route, invoiceId, change, signal) {
    const fields = { invoice_id: check.id("invoiceId", invoiceId), ...change };
    return invoiceOf(await this.#call(route, fields, signal));
  }

  /**
   * @param {InvoiceRoute} route
   * @param {api.Id} invoiceId
   * @param {api.EntryOptions} options
   */
  #recordEntry(route, invoiceId, options) {
    const { id, amountMinor, currency, at, signal } = check.options(options, {
      id: check.id,
      amountMinor: check.amount,
      currency: check.text,
      at: optional(check.unixMs),
      signal: check.signal,
    });
    const fields = { id, amount_minor: amountMinor, currency, at_unix_ms: at };
    return this.#invoiceAfter(route, invoiceId, fields, signal);
  }
}

module.exports = { Client };
