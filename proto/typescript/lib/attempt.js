// Uses one permission: runs `send`, renews the lease meanwhile, and reports the outcome. A lost
// lease does not stop `send`, because its request may be on its way, and its outcome still counts.
"use strict";

const { typeName } = require("./check.js");
const { BillingdError, NotReported, Refused, Unavailable } = require("./errors.js");
const { Lease } = require("./lease.js");
const { NotSent, Unknown } = require("./outcomes.js");
const { hasKind, isOutcome, reportOf } = require("./reports.js");
const { Deadline, after, pause } = require("./time.js");

/** @import * as api from "../index.js" */
/** @import { Charge } from "./client.js" */
/** @import { Instant } from "./time.js" */
/** @import * as wire from "./wire.js" */

const RENEWALS_PER_TTL = 3;
const RENEWAL_PAUSE_MS_MIN = 100;
// `send` has not started, so the next attempt has a short wait.
const SOON = { retryInMs: 1000 };

class Attempt {
  #charge;
  #granted;
  #sendWindow;
  #leaseTime;
  #hasSendEnded = false;
  /**
   * Ends the renewals. Most sends end before the first one, and need no signal.
   * @type {AbortController | undefined}
   */
  #renewals;
  /** @type {Set<"key" | "reference">} */
  #namesRead = new Set();
  /**
   * It is right at each point at which an error can be thrown.
   * @type {api.Outcome | api.Failed}
   */
  #outcome = NotSent("the call was aborted", SOON);

  /**
   * @param {Charge} charge
   * @param {wire.Permission} granted
   * @param {Instant} sentAt
   */
  constructor(charge, granted, sentAt) {
    this.#charge = charge;
    this.#granted = granted;
    this.#sendWindow = new Deadline(sentAt, granted.send_within_ms);
    this.#leaseTime = new Deadline(sentAt, granted.expires_in_ms);
  }

  async run() {
    const { signal, running, lease } = this.#charge;
    try {
      signal?.throwIfAborted();
      this.#refuseTooMuch();
      if (running.isStopped) {
        this.#outcome = NotSent("the client was stopped", SOON);
      } else if (
        this.#sendWindow.remainingMs > 0 &&
        this.#leaseTime.remainingMs > 0 &&
        !lease?.lost
      ) {
        await this.#send();
      } else {
        this.#outcome = NotSent("the permission came too late", SOON);
      }
    } catch (error) {
      // The caller gets its own error. A report that fails has logged the key and the outcome.
      await this.#report().catch(() => {});
      throw error;
    }
    return this.#report();
  }

  /** A node of version 0.8 does not know `atMostMinor`, and can permit the whole total. */
  #refuseTooMuch() {
    const { atMostMinor = Infinity } = this.#charge;
    if (this.#granted.amount_minor <= atMostMinor) return;
    this.#outcome = NotSent("the permission is above at_most_minor");
    const why = "the cluster has ignored atMostMinor, so nothing was sent";
    throw new Refused("UNIMPLEMENTED", `${why}: upgrade all its nodes to version 0.9 or later`);
  }

  async #send() {
    const { send, signal } = this.#charge;
    const cancelFirstRenewal = after(this.#renewalInMs(), () => this.#renewWhileSending());
    this.#outcome = Unknown("the function was cancelled");
    try {
      const returned = await send(this.#permission());
      if (!isOutcome(returned)) {
        this.#outcome = Unknown(`the function has returned no outcome, but ${typeName(returned)}`);
      } else if (!signal?.aborted || hasKind(returned, "charged", "pending")) {
        // After an abort, only a payment counts, because the request may have been on its way.
        this.#outcome = returned;
      }
    } catch (error) {
      // Only the type's name, because an error's text can contain a secret.
      this.#outcome = Unknown(`the function has raised ${typeName(error)}`);
      throw error;
    } finally {
      this.#hasSendEnded = true;
      cancelFirstRenewal();
      this.#renewals?.abort();
    }
  }

  /** @returns {api.Permission & { toJSON(): object }} */
  #permission() {
    const granted = this.#granted;
    const namesRead = this.#namesRead;
    const name = this.#charge.sendsReference ? "reference" : "key";
    const remainingMs = () => (this.#hasSendEnded ? 0 : this.#sendWindow.remainingMs);
    const refuseLateUse = () => {
      if (this.#hasSendEnded && !hasKind(this.#outcome, "charged", "pending")) {
        throw new BillingdError("this permission has ended with send, so nothing may use it");
      }
    };
    return {
      invoiceId: this.#charge.invoiceId,
      customerId: this.#charge.customerId,
      currency: this.#charge.currency,
      token: granted.token,
      continued: granted.continued,
      // A JSON logger must not count as a reader of both names.
      toJSON: () => ({ [name]: granted[name], amountMinor: granted.amount_minor }),
      get amountMinor() {
        refuseLateUse();
        return granted.amount_minor;
      },
      get key() {
        refuseLateUse();
        namesRead.add("key");
        return granted.key;
      },
      get reference() {
        refuseLateUse();
        namesRead.add("reference");
        return granted.reference;
      },
      get remainingMs() {
        return remainingMs();
      },
      get maySend() {
        return remainingMs() > 0;
      },
    };
  }

  #renewalInMs() {
    return Math.max(this.#leaseTime.remainingMs / RENEWALS_PER_TTL, RENEWAL_PAUSE_MS_MIN);
  }

  async #renewWhileSending() {
    const { nodes, invoiceId } = this.#charge;
    const fields = { id: invoiceId, token: this.#granted.token };
    this.#renewals = new AbortController();
    const options = { signal: this.#renewals.signal, outlastsDenial: true };
    do {
      try {
        const { body, sentAt } = await nodes.call("leases/renew", fields, options);
        this.#leaseTime = new Deadline(sentAt, body.expires_in_ms);
      } catch (error) {
        if (!(error instanceof Unavailable)) return;
      }
    } while (await pause(this.#renewalInMs(), options.signal));
  }

  /** After a read of both names, as by a spread, the provider may have got either one. */
  #hasReadWrongName() {
    return this.#namesRead.has(this.#charge.sendsReference ? "key" : "reference");
  }

  async #report() {
    const { nodes, lease, warn, reportForMs } = this.#charge;
    const { key, token, amount_minor } = this.#granted;
    this.#charge.afterSend();
    if (lease) Lease.endByReport(lease);
    const hasReadWrongName = this.#hasReadWrongName();
    if (hasReadWrongName) {
      const advice = "read only the reference with sendsReference, and only the key without it";
      warn(`a look-up may miss attempt ${key}: ${advice} (a spread reads both)`);
      // A look-up that finds no payment must not end this attempt.
      if (this.#outcome.kind === "no_answer") this.#outcome = Unknown(this.#outcome.detail);
    }
    const { outcome, fields } = reportOf(this.#outcome, amount_minor, warn);
    const report = {
      key,
      token,
      outcome: outcome.kind,
      ...fields,
      function_ended: outcome.kind !== "unknown" && !hasReadWrongName,
    };
    const cancelWarning = after(nodes.timeoutMs, () => {
      // If the process is killed meanwhile, this line is all that is left of the outcome.
      warn(`no node has taken the report ${JSON.stringify(report)} yet`);
    });
    try {
      const options = { timeoutMs: reportForMs, outlastsDenial: true };
      const { body } = await nodes.call("charges/finish", report, options);
      return { outcome, state: body.state };
    } catch (error) {
      warn(`the report ${JSON.stringify(report)} is not recorded: ${error}`);
      throw new NotReported(key, outcome, error);
    } finally {
      cancelWarning();
    }
  }
}

module.exports = { Attempt };
