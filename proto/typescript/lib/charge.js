// One call of `chargeOnce`: an attempt, after one look-up if the cluster asks for it. The cluster
// decides what an answer proves: see docs/internals/own-payments.md.
"use strict";

const { Attempt } = require("./attempt.js");
const { begin } = require("./begin.js");
const { typeName } = require("./check.js");
const { answerFields } = require("./reports.js");
const { resultOf } = require("./responses.js");

/** @import * as api from "../index.js" */
/** @import { Charge } from "./client.js" */
/** @import { State } from "./wire.js" */

/**
 * @param {Charge} charge
 * @returns {Promise<api.ChargeResult>}
 */
async function chargeOnce(charge) {
  let { outcome, state } = await attempt(charge);
  const answered = state.look_up_ticket && (await lookUp(charge, state));
  if (answered) {
    state = answered;
    const isFree = state.reason === "not_before" && state.wait_ms === 0;
    // Under the caller's own lease, the state is `held`, and only Begin can say more.
    if (isFree || (charge.lease && state.reason === "held")) {
      ({ outcome, state } = await attempt(charge));
    }
  }
  return resultOf(outcome, state);
}

/**
 * @param {Charge} charge
 * @returns {Promise<{ outcome?: api.Outcome, state: State }>}
 */
async function attempt(charge) {
  const { granted, sentAt, refusal } = await begin(charge);
  return granted ? new Attempt(charge, granted, sentAt).run() : { state: refusal };
}

/**
 * Returns the invoice's new state, or `undefined` if the application has given no answer.
 * @param {Charge} charge
 * @param {State} asked
 */
async function lookUp(charge, asked) {
  const { nodes, signal, warn } = charge;
  const found = await charge.lookUp?.(question(asked, charge.sendsReference));
  const answer = answerFields(found, charge.amountMinor ?? charge.totalMinor, warn);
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
 * @param {State} asked
 * @param {boolean} [sendsReference]
 */
function question(asked, sendsReference) {
  const name = sendsReference ? "reference" : "key";
  const setting = `${sendsReference ? "with" : "without"} sendsReference`;
  // `await`, `JSON.stringify` and test libraries probe any object for these.
  const probes = /^(then|toJSON|asymmetricMatch|nodeType|tagName|[$@_].*)$/;
  return new Proxy(
    { [name]: asked[name], paymentId: asked.payment_id },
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
