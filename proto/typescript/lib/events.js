// Reads the cluster's events, a page at a time. Keeps no cursor: the application stores it.
"use strict";

const check = require("./check.js");

/** @import * as api from "../index.js" */
/** @import * as wire from "./wire.js" */
/** @import { Nodes } from "./nodes.js" */

const EVENTS_PER_PAGE_DEFAULT = 100;
const EVENTS_PER_PAGE_MAX = 1000;
const WAIT_MS_MAX = 60_000;

/**
 * @param {Nodes} nodes
 * @param {api.EventOptions} [options]
 * @returns {Promise<api.EventPage>}
 */
async function readEvents(nodes, options) {
  const given = check.options(options, {
    after: check.optional(check.text),
    limit: check.optional(check.count),
    waitMs: check.optional(check.limitMs),
    signal: check.signal,
  });
  const { limit = EVENTS_PER_PAGE_DEFAULT, waitMs = 0, signal } = given;
  if (limit > EVENTS_PER_PAGE_MAX) {
    throw new RangeError(`limit must be from 1 to ${EVENTS_PER_PAGE_MAX}`);
  }
  if (waitMs > WAIT_MS_MAX) throw new RangeError(`waitMs must be from 0 to ${WAIT_MS_MAX}`);
  let after = given.after ?? "";
  if (after === "now" && waitMs > 0) {
    // A retry with "now" would skip the events since the first request.
    after = (await readEvents(nodes, { after, signal })).cursor;
  }
  const { body } = await nodes.call("events", { after, limit }, { waitMs, signal, isGet: true });
  return {
    events: body.events.map(eventOf),
    cursor: body.cursor,
    hasMore: body.has_more,
    lacksOldest: body.lacks_oldest,
  };
}

/**
 * @param {wire.Event} event
 * @returns {api.InvoiceEvent}
 */
function eventOf(event) {
  return {
    cursor: event.cursor,
    kind: event.kind,
    invoiceId: event.invoice_id,
    at: new Date(event.at_unix_ms),
    actor: event.actor,
    entry: event.entry ? entryOf(event.entry) : undefined,
    reason: event.reason ?? "",
    detail: event.detail,
    current: event.current ? invoiceOf(event.current) : undefined,
  };
}

/**
 * @param {wire.EventEntry} entry
 * @returns {api.EventEntry}
 */
function entryOf(entry) {
  return {
    id: entry.id,
    kind: entry.kind,
    amountMinor: entry.amount_minor,
    currency: entry.currency ?? "",
    paymentId: entry.payment_id ?? "",
  };
}

/**
 * @param {wire.EventInvoice} invoice
 * @returns {api.EventInvoice}
 */
function invoiceOf(invoice) {
  return {
    status: invoice.status,
    customerId: invoice.customer_id,
    currency: invoice.currency,
    totalMinor: invoice.total_minor,
    version: invoice.version ?? undefined,
    creditedMinor: invoice.credited_minor,
    owedMinor: invoice.owed_minor,
    paidMinor: invoice.paid_minor,
    returnedMinor: invoice.returned_minor,
    refundedMinor: invoice.refunded_minor,
    dueMinor: invoice.due_minor,
    toRefundMinor: invoice.to_refund_minor,
    needsPerson: invoice.needs_person,
    personReason: invoice.person_reason ?? "",
    entries: invoice.entries.map(entryOf),
  };
}

module.exports = { readEvents };
