// Asks for a permission, and gives back any that the cluster may have granted unseen. Without that,
// an invoice that the provider has never seen would need a person.
"use strict";

const { randomUUID } = require("./builtins.js").crypto;
const { Refused, isRefusal } = require("./errors.js");
const { Lease } = require("./lease.js");
const { waitFor } = require("./time.js");

/** @import { Charge } from "./client.js" */

// How often Begin is asked under a new id because its lease had ended before the answer came.
const REISSUES_MAX = 3;
// For how long the client tries to give a permission back: the default TTL.
const GIVE_BACK_FOR_MS = 30_000;
// How long a failed or aborted call waits for that. The rest goes on in the background.
const GIVE_BACK_WAIT_MS = 1000;
// With these reasons, a node has turned the request away before it reached the ledger.
const DENIALS = ["UNAUTHENTICATED", "PERMISSION_DENIED", "UNIMPLEMENTED"];

/**
 * Returns the permission or the refusal, and when its request left.
 * @param {Charge} charge
 */
async function begin(charge) {
  for (let reissues = 0; ; reissues += 1) {
    try {
      return await beginOnce(charge);
    } catch (error) {
      const isUsedUp = isRefusal(error, "LEASE_ENDED") && !charge.lease;
      if (!isUsedUp || reissues >= REISSUES_MAX) throw error;
    }
  }
}

/** @param {Charge} charge */
async function beginOnce(charge) {
  const { nodes, signal } = charge;
  const stop = charge.running.stopSignal;
  stop.throwIfAborted();
  const fields = {
    invoice_id: charge.invoiceId,
    total_minor: charge.totalMinor,
    currency: charge.currency,
    customer_id: charge.customerId,
    amount_minor: charge.amountMinor,
    at_most_minor: charge.atMostMinor,
    version: charge.version,
    holder: charge.holder,
    provider: charge.provider,
    token: charge.lease?.token,
    ttl_ms: charge.ttlMs,
    send_window_ms: charge.sendWindowMs,
    in_flight_ms: charge.inFlightMs,
    keys_honoured_ms: charge.keysHonouredMs,
    sends_reference: charge.sendsReference,
    has_look_up: charge.lookUp !== undefined,
    request_id: randomUUID(),
    repeat: false,
  };
  const copies = { sent: 0, notApplied: 0 };
  const mayBeApplied = () => copies.sent - copies.notApplied;
  try {
    let { body, sentAt } = await nodes.call("charges/begin", fields, { copies, signal, stop });
    if ("code" in body && body.state.reason === "held" && mayBeApplied() > 1) {
      // A repeat may have overtaken the first copy, which then found this request's own lease.
      // That lease is running, so this call must not wait behind new charges.
      const options = { copies, signal, lane: "repeated Begins" };
      ({ body, sentAt } = await nodes.call("charges/begin", fields, options));
    }
    if (!("code" in body)) return { granted: body, sentAt };
    // Another copy may have got a permission whose lease or send window has ended since.
    const mayHideOne = mayBeApplied() > 1 && !["paid", "cancelled"].includes(body.state.reason);
    const freed = mayHideOne && (await giveBack(charge, fields.request_id, nodes.timeoutMs));
    return { refusal: freed || body.state };
  } catch (error) {
    const isAnswer = error instanceof Refused && !isRefusal(error, ...DENIALS);
    if (isAnswer && mayBeApplied() > 1) {
      const freed = await giveBack(charge, fields.request_id, nodes.timeoutMs);
      if (freed) return { refusal: freed };
    } else if (!isAnswer && mayBeApplied() > 0) {
      await giveBack(charge, fields.request_id, GIVE_BACK_WAIT_MS);
    }
    throw error;
  }
}

/**
 * Returns the invoice's new state if a permission was given back within `waitMs`. Never rejects.
 * @param {Charge} charge
 * @param {string} requestId
 * @param {number} waitMs
 */
async function giveBack({ nodes, running, warn, invoiceId, lease }, requestId, waitMs) {
  const fields = { invoice_id: invoiceId, request_id: requestId };
  const options = { timeoutMs: GIVE_BACK_FOR_MS, outlastsDenial: true };
  /** @type {import("./wire.js").State | null | undefined} */
  let state;
  const given = nodes.call("charges/give-back", fields, options).then(
    ({ body }) => {
      state = body.state;
      if (state && lease) Lease.endByReport(lease);
    },
    (error) => {
      if (error instanceof Refused) return;
      warn(`nothing was sent for ${invoiceId}, but its outcome may be listed as unknown: ${error}`);
    },
  );
  await waitFor(running.add(given), waitMs);
  return state;
}

module.exports = { begin };
