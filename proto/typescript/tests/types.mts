// Programs that must compile. `npm run lint` checks them, and nothing runs them.

import * as billingd from "billingd";
import { startNode, type TestNode } from "billingd/testing";

declare const client: billingd.Client;
declare const permission: billingd.Permission;
declare const state: billingd.ChargeState;
declare const invoice: Omit<billingd.ChargeOptions, "send">;

// One mapping serves `send`, the look-up and news.
declare function statusOf(payment: unknown): billingd.PaymentStatus;
await client.chargeOnce(1, { ...invoice, send: async () => statusOf(1), lookUp: statusOf });
await client.reportPayment(1, statusOf(1));
// @ts-expect-error: Only a look-up can find no payment.
await client.chargeOnce(1, { ...invoice, send: billingd.NoPayment });

// A look-up may find that money has gone back, and only news can reverse that.
declare const returned: billingd.Returned | billingd.Refunded;
declare const event: billingd.PaymentEvent;
const reversed = billingd.Reversed("pay_1", "dp_1");
await client.chargeOnce(1, { ...invoice, send: statusOf, lookUp: async () => returned });
await client.reportPayment(1, reversed);
await client.reportPayment(1, event);
// @ts-expect-error: A reversal is no answer.
await client.chargeOnce(1, { ...invoice, send: statusOf, lookUp: () => reversed });

export const ledger: string = (await startNode()).ledger;

// The rest is written for version 0.7.

export function exhaustive(outcome: billingd.Outcome): number {
  switch (outcome.kind) {
    case "charged":
    case "pending":
      return 1;
    case "declined":
    case "not_sent":
    case "unknown":
      return 0;
  }
}

export function isMoneyBack(news: billingd.PaymentNews | billingd.LookUpOutcome): boolean {
  switch (news.kind) {
    case "charged":
    case "pending":
    case "failed":
    case "no_payment":
      return false;
    case "returned":
    case "refunded":
      return true;
  }
}

async function fakeReport(_: billingd.Id, news: billingd.PaymentNews) {
  return { ...state, dueMinor: Number(isMoneyBack(news)) };
}

async function fake(_: billingd.Id, options: billingd.ChargeOptions) {
  const outcome = await options.send(permission);
  return { isPaid: exhaustive(outcome) === 1, outcome, state };
}

export const mock: Pick<billingd.Client, "chargeOnce" | "reportPayment"> = {
  chargeOnce: fake,
  reportPayment: fakeReport,
};
export const result: billingd.ChargeResult = await fake(1, {
  ...invoice,
  send: () => billingd.Charged(),
});

// This is how the mocks of Jest and Vitest get their types.
export const spy = (...args: Parameters<billingd.Client["chargeOnce"]>) => fake(...args);
export const newsSpy = (...[id, news]: Parameters<billingd.Client["reportPayment"]>) =>
  fakeReport(id, news);

export class Subclass extends billingd.Client {
  override chargeOnce(id: billingd.Id, options: billingd.ChargeOptions) {
    return id === 0 ? fake(id, options) : super.chargeOnce(id, options);
  }

  override reportPayment(id: billingd.Id, news: billingd.PaymentNews) {
    return id === 0 ? fakeReport(id, news) : super.reportPayment(id, news);
  }
}

export const node: TestNode = { endpoint: "", grpcEndpoint: "", client, log: "", async close() {} };
