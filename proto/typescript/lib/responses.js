// Translates a node's responses into the public types.
"use strict";

const { CursorGone, HeldByOther, Refused } = require("./errors.js");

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

// An unpaid invoice always gets a time, because an application takes none for "finished". A node of
// version 0.8 sends none while it waits for older members, and no route shows that beforehand.
const CALL_AGAIN_IN_MS_DEFAULT = 10_000;

const NEEDS_UPGRADE =
  "the cluster is too old for this call, and has changed nothing: upgrade all its nodes";
const ROUTES_SINCE_0_9 = ["charges/submit-own-invoice", "charges/get-due-invoices"];

/** The HTTP codes for which the gRPC clients have another name. */
const REFUSAL_REASONS = new Map([
  ["invalid_request", "INVALID_ARGUMENT"],
  ["unauthorized", "UNAUTHENTICATED"],
  ["forbidden", "PERMISSION_DENIED"],
]);

/**
 * @param {wire.State} state
 * @returns {api.ChargeState}
 */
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

/**
 * @param {api.Outcome | undefined} outcome
 * @param {wire.State} state
 * @returns {api.ChargeResult}
 */
function resultOf(outcome, state) {
  const isFinal = state.reason === "paid" || state.reason === "cancelled";
  return {
    isPaid: state.reason === "paid",
    callAgainInMs: isFinal ? undefined : state.call_again_in_ms || CALL_AGAIN_IN_MS_DEFAULT,
    needsPerson: state.needs_person || state.reason === "needs_person",
    outcome,
    state: stateOf(state),
  };
}

/**
 * @param {wire.Invoice} invoice
 * @returns {api.OwnInvoice}
 */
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
    toRefundMinor: invoice.to_refund_minor,
  };
}

/**
 * @param {string} route
 * @param {import("./transport.js").Reply} reply
 */
function refusalOf(route, { status, body = {}, summary }) {
  const { code = "refused", state } = body;
  if (status === 404) {
    const needs = ROUTES_SINCE_0_9.includes(route)
      ? "This call needs version 0.9 or later"
      : "This client needs version 0.8 or later";
    return new Refused("UNIMPLEMENTED", `${NEEDS_UPGRADE}. ${needs} (no /v1/${route})`);
  }
  if (code === "cursor_gone") return new CursorGone("CURSOR_GONE", summary);
  // This route has no code of its own for an unknown invoice.
  const isNotFound = route === "charges/get-own-invoice" && code === "refused";
  const reason = isNotFound ? "NOT_FOUND" : (REFUSAL_REASONS.get(code) ?? code.toUpperCase());
  const Refusal = reason === "HELD_BY_OTHER" ? HeldByOther : Refused;
  return new Refusal(reason, summary, state && stateOf(state));
}

module.exports = { invoiceOf, refusalOf, resultOf, stateOf };
