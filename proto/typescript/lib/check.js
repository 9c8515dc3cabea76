// Converts the application's arguments, or throws `TypeError` or `RangeError`. An error names only
// the type of a value, because a provider's response that is passed by mistake can hold a secret.
"use strict";

const { isDate, isGeneratorFunction } = require("./builtins.js").types;

/**
 * @template T
 * @typedef {(name: string, value: unknown) => T} Check
 */

// The ledger keeps no more of any text.
const TEXT_LENGTH_MAX = 1024;
const WAIT_MS_MAX = 31 * 24 * 3_600_000;
// Unix seconds that are taken for milliseconds give a date in 1970.
const UNIX_MS_MIN = Date.UTC(1971, 0);

/**
 * @param {unknown} value
 * @returns {string}
 */
function typeName(value) {
  if (value === null) return "null";
  return (typeof value === "object" && value.constructor?.name) || typeof value;
}

/**
 * @param {string} name
 * @param {string} rule
 * @param {unknown} value
 */
function wrongType(name, rule, value) {
  return new TypeError(`${name} must be ${rule}, and not this ${typeName(value)}`);
}

/**
 * Also lets `null` pass, as a database's row has it.
 * @template T
 * @param {Check<T>} check
 * @returns {Check<T | undefined>}
 */
function optional(check) {
  return (name, value) => (value === undefined || value === null ? undefined : check(name, value));
}

/**
 * Checks each option. Refuses an unknown one, because a misspelt `ledger` would protect nothing.
 * @template {Record<string, Check<unknown>>} T
 * @param {unknown} given
 * @param {T} checks
 */
function options(given, checks) {
  if (Object.prototype.toString.call(given ?? {}) !== "[object Object]") {
    throw wrongType("the options", "an object", given);
  }
  const values = Object(given);
  const stray = Object.keys(values).find((name) => !Object.hasOwn(checks, name));
  if (stray !== undefined) {
    throw new TypeError(`unknown option ${stray}: use ${Object.keys(checks).join(", ")}`);
  }
  const entries = Object.entries(checks).map(([name, check]) => [name, check(name, values[name])]);
  return /** @type {{ [K in keyof T]: ReturnType<T[K]> }} */ (Object.fromEntries(entries));
}

/** @type {Check<string>} */
function text(name, value) {
  if (typeof value !== "string") throw wrongType(name, "a string", value);
  return value;
}

/** @type {Check<string>} */
function headerValue(name, value) {
  const trimmed = text(name, value).trim();
  if (!/^[!-~]+$/.test(trimmed)) throw new RangeError(`${name} is empty, or has a wrong character`);
  return trimmed;
}

/**
 * Refuses an empty name, because the cluster would take it for none.
 * @type {Check<string>}
 */
function provider(name, value) {
  const given = text(name, value);
  if (/^[!-~]{1,64}$/.test(given)) return given;
  throw new RangeError(`${name} must be 1 to 64 printable ASCII characters without spaces`);
}

/**
 * Refuses a number that may have lost its last digits, because it could be another id.
 * @type {Check<string>}
 */
function id(name, value) {
  if (typeof value === "string") return value;
  if (typeof value === "bigint" || Number.isSafeInteger(value)) return String(value);
  throw wrongType(name, "a string, a safe integer or a bigint", value);
}

/**
 * A provider's code, or a detail. The buffer replaces half a surrogate pair.
 * @type {Check<string>}
 */
function shortText(name, value) {
  return Buffer.from(id(name, value).slice(0, TEXT_LENGTH_MAX)).toString();
}

/**
 * The id of a payment, a return or a refund. Half a surrogate pair becomes its escape, because a
 * node takes an id with a replacement character for none, and then refuses news about it.
 * @type {Check<string>}
 */
function providersId(name, value) {
  const shortened = id(name, value).slice(0, TEXT_LENGTH_MAX);
  return shortened.replace(/\p{Cs}/gu, (half) => `\\u${half.charCodeAt(0).toString(16)}`);
}

/** @type {Check<string>} */
function refundPurpose(name, value) {
  if (value === "goodwill" || value === "overpayment") return value;
  const rule = '"goodwill" or "overpayment"';
  if (typeof value !== "string") throw wrongType(name, rule, value);
  throw new RangeError(`${name} must be ${rule}`);
}

/**
 * @param {number} min
 * @param {string} rule
 * @returns {Check<number>}
 */
function integer(min, rule) {
  return (name, value) => {
    if (typeof value !== "bigint" && !Number.isInteger(value)) throw wrongType(name, rule, value);
    const number = Number(value);
    if (number >= min && Number.isSafeInteger(number)) return number;
    throw new RangeError(`${name} must be from ${min} to ${Number.MAX_SAFE_INTEGER}`);
  };
}

const amount = integer(1, "an integer in the minor unit, such as cents");
const total = integer(0, "an integer in the minor unit, such as cents");
const signedAmount = integer(
  Number.MIN_SAFE_INTEGER,
  "an integer in the minor unit, such as cents",
);
const version = integer(0, "an integer");
const count = integer(1, "an integer");

/**
 * A time that may be zero or infinite. A negative one has passed, and counts as zero.
 * @type {Check<number>}
 */
function limitMs(name, value) {
  if (typeof value === "number" && !Number.isNaN(value)) return Math.max(0, Math.ceil(value));
  throw wrongType(name, "a number of milliseconds", value);
}

/** @type {Check<number>} */
function durationMs(name, value) {
  const ms = limitMs(name, value);
  if (ms > 0 && Number.isSafeInteger(ms)) return ms;
  throw new RangeError(`${name} must be above zero, and finite`);
}

/**
 * A wait in an outcome. Also takes digits in a string, and the date at which the wait ends.
 * @type {Check<number>}
 */
function waitMs(name, value) {
  if (isDate(value)) return waitMs(name, value.getTime() - Date.now());
  if (typeof value === "string" && /^\d+$/.test(value)) return waitMs(name, Number(value));
  return Math.min(limitMs(name, value), WAIT_MS_MAX);
}

/** @type {Check<number>} */
function unixMs(name, value) {
  if (!isDate(value)) throw wrongType(name, "a Date", value);
  if (value.getTime() >= UNIX_MS_MIN) return value.getTime();
  throw new RangeError(`${name} must be a valid date after 1970: new Date() takes milliseconds`);
}

/**
 * Also takes Temporal's `Instant` and `ZonedDateTime`.
 * @type {Check<number>}
 */
function zonedTime(name, value) {
  if (isDate(value)) return unixMs(name, value);
  const { epochMilliseconds } = Object(value);
  if (typeof epochMilliseconds === "number") return unixMs(name, new Date(epochMilliseconds));
  throw wrongType(name, "a time with a zone: a Date, an Instant or a ZonedDateTime", value);
}

/**
 * Also takes 0 and 1, as a database's row has them.
 * @type {Check<boolean>}
 */
function flag(name, value) {
  if (typeof value === "boolean" || value === 0 || value === 1) return Boolean(value);
  throw wrongType(name, "true or false", value);
}

/** @type {Check<(argument: unknown) => unknown>} */
function callback(name, value) {
  if (typeof value !== "function" || isGeneratorFunction(value)) {
    throw wrongType(name, "a function that does its work when it is called", value);
  }
  return (argument) => value(argument);
}

const signal = optional((name, value) => {
  if (value instanceof AbortSignal) return value;
  throw wrongType(name, "an AbortSignal", value);
});

module.exports = {
  amount,
  callback,
  count,
  durationMs,
  flag,
  headerValue,
  id,
  limitMs,
  optional,
  options,
  provider,
  providersId,
  refundPurpose,
  shortText,
  signal,
  signedAmount,
  text,
  total,
  typeName,
  unixMs,
  version,
  waitMs,
  wrongType,
  zonedTime,
};
