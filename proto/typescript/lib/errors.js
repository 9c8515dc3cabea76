// The errors of this package. index.d.ts says what each one means.
"use strict";

/** @import * as api from "../index.js" */

class BillingdError extends Error {
  name = this.constructor.name;
}

class Refused extends BillingdError {
  /**
   * @param {string} reason
   * @param {string} message
   * @param {api.ChargeState} [state]
   */
  constructor(reason, message, state) {
    super(`${reason}: ${message}`);
    this.reason = reason;
    this.state = state;
  }
}

class HeldByOther extends Refused {}
class CursorGone extends Refused {}
class Unavailable extends BillingdError {}
class ClientStopped extends Unavailable {}
class LeaseLost extends BillingdError {}

class NotReported extends BillingdError {
  /**
   * @param {string} key
   * @param {api.Outcome} outcome
   * @param {unknown} cause
   */
  constructor(key, outcome, cause) {
    super(`the outcome "${outcome.kind}" of attempt ${key} is not recorded: ${cause}`, { cause });
    this.key = key;
    this.outcome = outcome;
  }
}

/**
 * @param {unknown} error
 * @param {string[]} reasons
 */
function isRefusal(error, ...reasons) {
  return error instanceof Refused && reasons.includes(error.reason);
}

module.exports = {
  BillingdError,
  ClientStopped,
  CursorGone,
  HeldByOther,
  LeaseLost,
  NotReported,
  Refused,
  Unavailable,
  isRefusal,
};
