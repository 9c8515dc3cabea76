// One call of `chargeOnce`: the look-ups that the cluster asks for, and at most one attempt. The
// cluster decides what an answer proves: see docs/internals/look-ups.md.
"use strict";

const { Attempt } = require("./attempt.js");
const { begin } = require("./begin.js");
const { typeName } = require("./check.js");
const { answerFields } = require("./reports.js");
const { resultOf } = require("./responses.js");

/** @import * as api from "../index.js" */
/** @import { Charge } from "./client.js" */
/** @import { State } from "./wire.js" */

// After so many, the call returns its refusal, and the next call goes on.
const LOOK_UPS_MAX = 32;
const OPEN_REASONS = ["outcome_unknown", "pending"];

/**
 * @param {Charge} charge
 * @returns {Promise<api.ChargeResult>}
 */
async function chargeOnce(charge) {
  /** @type {Set<string | undefined>} */
  const openKeysAsked = new Set();
  for (let lookUps = 0; ; lookUps += 1) {
    const { granted, sentAt, refusal } = await begin(charge);
    if (granted) {
      const { outcome, state } = await new Attempt(charge, granted, sentAt).run();
      const isEnding = charge.running.isStopped || charge.signal?.aborted;
      const mayCheck = state.look_up_ticket && !isEnding;
      const permitted = { ...charge, amountMinor: granted.amount_minor };
      return resultOf(outcome, mayCheck ? await checkPayment(permitted, state) : state);
    }
    if (!refusal.look_up_ticket || lookUps >= LOOK_UPS_MAX) return resultOf(undefined, refusal);
    if (OPEN_REASONS.includes(refusal.reason)) {
      // Under the caller's own lease, Begin also follows an answer that has left the attempt open.
      if (openKeysAsked.has(refusal.key)) return resultOf(undefined, refusal);
      openKeysAsked.add(refusal.key);
    } else if (refusal.reason !== "not_before") {
      return resultOf(undefined, await checkPayment(charge, refusal));
    }
    const pendingId = refusal.reason === "pending" ? refusal.payment_id : undefined;
    const state = await lookUp(charge, refusal, pendingId);
    if (!state || !mayBeFree(charge, state)) return resultOf(undefined, state ?? refusal);
  }
}

/**
 * Under the caller's own lease, the state is `held`, and only Begin can say more.
 * @param {Charge} charge
 * @param {State} state
 */
function mayBeFree(charge, { reason, wait_ms }) {
  return (reason === "not_before" && !wait_ms) || (reason === "held" && charge.lease !== undefined);
}

/**
 * Looks up a payment that the cluster knows, and returns the invoice's state. The look-up does not
 * get the payment's id, because it is to prove its search. Only an abort makes this reject.
 * @param {Charge} charge
 * @param {State} asked
 */
async function checkPayment(charge, asked) {
  try {
    return (await lookUp(charge, asked, undefined)) ?? asked;
  } catch (error) {
    charge.signal?.throwIfAborted();
    // Only the type's name, because an error's text can contain a secret.
    charge.warn(`the check of attempt ${asked.key} has failed with ${typeName(error)}`);
    return asked;
  }
}

/**
 * Returns the invoice's new state, or `undefined` if the application has given no answer.
 * @param {Charge} charge
 * @param {State} asked
 * @param {string | undefined} pendingId
 */
async function lookUp(charge, asked, pendingId) {
  const { nodes, signal, warn } = charge;
  const found = await charge.lookUp?.(question(charge, asked, pendingId));
  const askedMinor = charge.amountMinor ?? charge.atMostMinor ?? charge.totalMinor;
  const answer = answerFields(found, askedMinor, warn);
  if (!answer) {
    warn(`the look-up of attempt ${asked.key} has returned no answer, but ${typeName(found)}`);
    return undefined;
  }
  const fields = { key: asked.key, ticket: asked.look_up_ticket, ...answer };
  const { body } = await nodes.call("charges/answer-look-up", fields, { signal });
  return body.state;
}

/**
 * Has only the name that `send` gives the provider. A search for the other one would find no
 * payment, and the customer would pay again. So would a search for a misspelt field's `undefined`.
 * @param {Charge} charge
 * @param {State} asked
 * @param {string | undefined} paymentId
 */
function question({ invoiceId, customerId, currency, sendsReference }, asked, paymentId) {
  const name = sendsReference ? "reference" : "key";
  const setting = `${sendsReference ? "with" : "without"} sendsReference`;
  // `await`, `JSON.stringify` and test libraries probe any object for these.
  const probes = /^(then|toJSON|asymmetricMatch|nodeType|tagName|[$@_].*)$/;
  return new Proxy(
    {
      [name]: asked[name],
      invoiceId,
      customerId: asked.customer_id || customerId,
      currency: asked.currency || currency,
      isOpen: OPEN_REASONS.includes(asked.reason),
      paymentId,
    },
    {
      get(fields, field) {
        if (typeof field === "symbol" || field in fields || probes.test(field))
          return Reflect.get(fields, field);
        throw new TypeError(
          `the attempt has no ${field}: ${setting}, send and search for its ${name}`,
        );
      },
    },
  );
}

module.exports = { chargeOnce };
