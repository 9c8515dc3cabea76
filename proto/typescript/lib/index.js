// The package's exports. Node finds their names for `import` by reading this object literal.
"use strict";

const { Client } = require("./client.js");
const {
  BillingdError,
  ClientStopped,
  CursorGone,
  HeldByOther,
  LeaseLost,
  NotReported,
  Refused,
  Unavailable,
} = require("./errors.js");
const {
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
} = require("./outcomes.js");

module.exports = {
  BillingdError,
  Charged,
  Client,
  ClientStopped,
  CursorGone,
  Declined,
  Failed,
  Found,
  HeldByOther,
  LeaseLost,
  NoAnswer,
  NoPayment,
  NotReported,
  NotSent,
  Pending,
  Refunded,
  Refused,
  Returned,
  Reversed,
  Unavailable,
  Unknown,
};
