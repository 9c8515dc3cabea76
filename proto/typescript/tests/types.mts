// Programs that must compile. `npm run lint` checks them, and nothing runs them.

import * as billingd from "billingd";
import { startNode } from "billingd/testing";

declare const client: billingd.Client;
declare const invoice: Omit<billingd.ChargeRequest, "send">;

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

// A list takes each event, and needs its reference.
const found = billingd.Found(reversed, { reference: null });
await client.chargeOnce(1, { ...invoice, send: statusOf, lookUp: async () => [found] });
// @ts-expect-error: The reference is missing.
billingd.Found(event, {});
// @ts-expect-error: A list has only `Found`.
await client.chargeOnce(1, { ...invoice, send: statusOf, lookUp: () => [statusOf(1)] });

// A refund has one of two purposes, or none.
const back = { refundId: "re_1", amountMinor: 900 };
await client.reportPayment(1, billingd.Refunded("pay_1", back));
await client.reportPayment(1, billingd.Refunded("pay_1", { ...back, purpose: "goodwill" }));
// @ts-expect-error: This is no purpose.
billingd.Refunded("pay_1", { ...back, purpose: "gift" });

// A handler may return anything, and a due time needs a zone.
await client.run((id) => client.chargeOnce(id, { ...invoice, atMostMinor: 0n, send: statusOf }));
export const due: string[] = await client.dueInvoices({ prefix: "sub-", waitMs: 1000 });
const debt = { totalMinor: 4900, currency: "EUR", customerId: 42 };
await client.submitOwnInvoice(1, { ...debt, dueAt: new Date() });
// @ts-expect-error: A day has no zone.
await client.submitOwnInvoice(1, { ...debt, dueAt: "2027-02-01" });

export const ledger: string = (await startNode()).ledger;
