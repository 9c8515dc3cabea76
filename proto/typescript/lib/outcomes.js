// Builds outcomes and news. Never throws, because an error inside `send` would lose a payment.
"use strict";

/** @import * as api from "../index.js" */

/**
 * Keeps a misplaced argument, as in `Charged(id, 2000)`, so that the report sees a wrong field.
 * @template T
 * @param {T} options
 */
function fields(options) {
  const isRecord = Object.prototype.toString.call(options ?? {}) === "[object Object]";
  return isRecord ? options : /** @type {T} */ ({ "(no object)": options });
}

/** @type {typeof api.Charged} */
function Charged(paymentId, options) {
  return { ...fields(options), kind: "charged", paymentId };
}

/** @type {typeof api.Pending} */
function Pending(paymentId, options) {
  return { ...fields(options), kind: "pending", paymentId };
}

/** @type {typeof api.Declined} */
function Declined(code, options) {
  return { ...fields(options), kind: "declined", code };
}

/** @type {typeof api.NotSent} */
function NotSent(detail, options) {
  return { ...fields(options), kind: "not_sent", detail };
}

/** @type {typeof api.NoAnswer} */
function NoAnswer(detail) {
  return { kind: "no_answer", detail };
}

/** @type {typeof api.Unknown} */
function Unknown(detail) {
  return { kind: "unknown", detail };
}

/** @type {typeof api.Failed} */
function Failed(paymentId, code, options) {
  return { ...fields(options), kind: "failed", paymentId, code };
}

/** @type {typeof api.NoPayment} */
function NoPayment() {
  return { kind: "no_payment" };
}

/** @type {typeof api.Returned} */
function Returned(paymentId, back) {
  return { ...fields(back), kind: "returned", paymentId };
}

/** @type {typeof api.Refunded} */
function Refunded(paymentId, back) {
  return { ...fields(back), kind: "refunded", paymentId };
}

/** @type {typeof api.Reversed} */
function Reversed(paymentId, reversedId) {
  return { kind: "reversed", paymentId, reversedId };
}

/** @type {typeof api.Found} */
function Found(status, options) {
  return { ...fields(options), kind: "found", status };
}

module.exports = {
  Charged,
  Declined,
  Failed,
  Found,
  NoAnswer,
  NoPayment,
  NotSent,
  Pending,
  Refunded,
  Returned,
  Reversed,
  Unknown,
};
