// Translates a node's responses into the public types.
"use strict";

/** @import * as api from "../index.js" */
/** @import * as wire from "./wire.js" */

/** @type {api.ChargeReason[]} */
const REASONS = [
  "paid",
  "held",
  "not_before",
  "outcome_unknown",
  "needs_person",
  "cancelled",
  "paused",
  "other_amount",
  "pending",
  "outdated",
];

/** @param {wire.State} state @returns {api.ChargeState} */
function stateOf(state) {
  return {
    reason: REASONS.find((reason) => reason === state.reason) ?? "unspecified",
    message: state.message,
    waitMs: state.wait_ms ?? 0,
    holder: state.holder ?? "",
    key: state.key ?? "",
    reference: state.reference ?? "",
    paymentId: state.payment_id ?? "",
    dueMinor: state.due_minor ?? 0,
    totalMinor: state.total_minor ?? 0,
  };
}

/** @param {wire.Invoice} invoice @returns {api.OwnInvoice} */
function invoiceOf(invoice) {
  return {
    invoiceId: invoice.invoice_id,
    state: stateOf(invoice.state),
    totalMinor: invoice.total_minor,
    currency: invoice.currency,
    customerId: invoice.customer_id,
    version: invoice.version ?? undefined,
    creditedMinor: invoice.credited_minor,
    paidMinor: invoice.paid_minor,
    refundedMinor: invoice.refunded_minor,
    returnedMinor: invoice.returned_minor,
    dueMinor: invoice.due_minor,
    needsPerson: invoice.needs_person,
  };
}

module.exports = { invoiceOf, stateOf };
