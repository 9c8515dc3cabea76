// Translates outcomes, answers of look-ups and news into the fields of their requests.
"use strict";

const { isDate } = require("./builtins.js").types;
const check = require("./check.js");
const { Declined, Unknown } = require("./outcomes.js");

/** @import * as api from "../index.js" */
/** @typedef {(message: string) => void} Warn */
/** @typedef {{ outcome: api.Outcome, fields: Record<string, unknown> }} Report */

const id = check.providersId;
const text = check.optional(check.shortText);
const wait = check.optional(check.waitMs);
const purpose = check.optional(check.refundPurpose);
const currency = check.optional(check.text);
const retry = { retryInMs: wait, never: check.optional(check.flag) };

/** The fields of each kind. */
const FIELDS = {
  charged: { paymentId: check.optional(id), amountMinor: check.optional(check.amount), currency },
  pending: { paymentId: id, expectedInMs: wait, currency },
  declined: { code: text, ...retry },
  not_sent: { detail: text, retryInMs: wait },
  no_answer: { detail: text },
  unknown: { detail: text },
  failed: { paymentId: id, code: text, ...retry },
  no_payment: {},
  returned: { paymentId: id, returnId: id, amountMinor: check.amount },
  refunded: { paymentId: id, refundId: id, amountMinor: check.amount, purpose },
  reversed: { paymentId: id, reversedId: id },
};

/** @type {api.PaymentEvent["kind"][]} */
const NEWS_KINDS = ["charged", "pending", "failed", "returned", "refunded", "reversed"];

/** @type {Record<string, string>} */
const WIRE_NAMES = {
  paymentId: "payment_id",
  amountMinor: "amount_minor",
  expectedInMs: "expected_in_ms",
  retryInMs: "retry_in_ms",
  returnId: "id",
  refundId: "id",
  reversedId: "id",
};

/** @param {Record<string, unknown>} fields */
function renamed(fields) {
  const entries = Object.entries(fields).map(([name, value]) => [WIRE_NAMES[name] ?? name, value]);
  return Object.fromEntries(entries);
}

/**
 * @template {keyof typeof FIELDS} K
 * @param {unknown} value
 * @param {K[]} kinds
 * @returns {value is Extract<api.Outcome | api.NoPayment | api.PaymentEvent, { kind: K }>}
 */
function hasKind(value, ...kinds) {
  return kinds.includes(Object(value).kind);
}

/** @param {unknown} value */
function isOutcome(value) {
  return (
    hasKind(value, "charged", "pending", "failed") ||
    hasKind(value, "declined", "not_sent", "no_answer", "unknown")
  );
}

/**
 * Returns the report of an outcome. Money may have moved, so an unusable field is only logged and
 * left out. A payment whose amount is in doubt is unknown: "49.00" may be euros or cents.
 * @param {api.Outcome | api.Failed} outcome
 * @param {number} askedMinor
 * @param {Warn} warn
 * @returns {Report}
 */
function reportOf(outcome, askedMinor, warn) {
  /** @type {Record<string, check.Check<unknown>>} */
  const checks = FIELDS[outcome.kind];
  /** @type {Record<string, unknown>} */
  const fields = {};
  let isAmountInDoubt = false;
  for (const name of new Set([...Object.keys(checks), ...Object.keys(outcome)])) {
    if (name === "kind") continue;
    const value = Reflect.get(outcome, name);
    const spellsAsked = name === "amountMinor" && value === String(askedMinor);
    try {
      const convert = Object.hasOwn(checks, name) && checks[name];
      if (!convert) throw new TypeError(`"${outcome.kind}" has no field ${name}`);
      fields[name] = convert(name, spellsAsked ? askedMinor : value);
    } catch (error) {
      warn(`an outcome has an unusable field: ${error}`);
      if (name === "never") fields.never = Boolean(value);
      isAmountInDoubt ||= outcome.kind === "charged" ? name !== "paymentId" : name === "currency";
    }
  }
  if (isAmountInDoubt) {
    const detail = `the amount of the payment ${fields.paymentId ?? "without an id"} is unclear`;
    return reportOf(Unknown(detail), askedMinor, warn);
  }
  if (outcome.kind === "failed") {
    // A decline that names its payment.
    const { kind, paymentId, code, ...retry } = outcome;
    fields.paymentId ||= undefined;
    return { outcome: Declined(code, retry), fields: renamed(fields) };
  }
  return { outcome, fields: renamed(fields) };
}

/**
 * Returns the fields for what a look-up has returned, or `undefined` if that is no answer.
 * @param {unknown} found
 * @param {number} askedMinor
 * @param {Warn} warn
 */
function answerFields(found, askedMinor, warn) {
  if (Array.isArray(found)) {
    const all = [...found]; // `every` would skip the holes of a sparse array.
    if (!all.every(isFound)) return undefined;
    return { answer: "all", found: all.map((one) => foundFields(one, warn)) };
  }
  if (hasKind(found, "failed", "returned", "refunded", "no_payment")) {
    const { kind, ...fields } = found;
    const answer = renamed(check.options(fields, FIELDS[kind]));
    delete answer.purpose; // Only news and a list have one.
    return { answer: kind, ...answer };
  }
  if (hasKind(found, "charged", "pending")) {
    const { outcome, fields } = reportOf(found, askedMinor, warn);
    if (outcome.kind === found.kind) return { answer: found.kind, ...fields };
  }
  return undefined;
}

/**
 * @param {unknown} value
 * @returns {value is api.Found}
 */
function isFound(value) {
  const { kind, status } = Object(value);
  return kind === "found" && hasKind(status, ...NEWS_KINDS);
}

/**
 * Throws for a wrong field, because a list that lacks a payment would permit a second one.
 * @param {api.Found} found
 * @param {Warn} warn
 */
function foundFields({ kind, status, ...given }, warn) {
  const { reference, at, customerId } = check.options(given, {
    // `undefined` is refused, because it may come from a misspelt field of the provider's.
    reference: (name, value) => {
      if (value === null || typeof value === "string") return value ?? undefined;
      throw check.wrongType(name, "a string, or null if the payment has none", value);
    },
    at: dateCheck(status, warn),
    customerId: check.optional(check.id),
  });
  return { reference, at_unix_ms: at, customer_id: customerId, ...newsFields(status) };
}

/**
 * Throws for a wrong field, so that the provider repeats its webhook.
 * @param {unknown} news
 */
function newsFields(news) {
  if (!hasKind(news, ...NEWS_KINDS)) {
    throw check.wrongType("news", "Charged, Pending, Failed, Returned, Refunded or Reversed", news);
  }
  const { kind, ...fields } = news;
  const checked = check.options(fields, { ...FIELDS[kind], paymentId: id });
  return { status: kind === "charged" ? "succeeded" : kind, ...renamed(checked) };
}

/**
 * Returns the check of the date of this news. No look-up brings a return, a refund or a reversal of
 * a paid invoice again, so an unusable `Date` is only logged and left out there.
 * @param {unknown} news
 * @param {Warn} warn
 * @returns {check.Check<number | undefined>}
 */
function dateCheck(news, warn) {
  return check.optional((name, value) => {
    try {
      return check.unixMs(name, value);
    } catch (error) {
      if (!isDate(value) || !hasKind(news, "returned", "refunded", "reversed")) throw error;
      warn(`news is reported without its date: ${error}`);
      return undefined;
    }
  });
}

/** @type {check.Check<{ first_unix_ms: number, last_unix_ms: number }>} */
function dayFields(name, value) {
  const { first, last } = Object(value);
  return {
    first_unix_ms: check.unixMs(`${name}.first`, first),
    last_unix_ms: check.unixMs(`${name}.last`, last),
  };
}

module.exports = { answerFields, dateCheck, dayFields, hasKind, isOutcome, newsFields, reportOf };
