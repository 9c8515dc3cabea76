// The responses of a node's HTTP routes, as docs/reference/openapi-leases.json describes them.

import type { OpenAttempt } from "../index.js";

export interface State {
  reason: string;
  message: string;
  wait_ms?: number;
  holder?: string;
  key?: string;
  reference?: string;
  payment_id?: string;
  due_minor?: number;
  total_minor?: number;
  look_up_ticket?: string;
  customer_id?: string;
  currency?: string;
  call_again_in_ms?: number;
  needs_person?: boolean;
}

export interface Permission {
  invoice_id: string;
  customer_id: string;
  currency: string;
  key: string;
  reference: string;
  token: string;
  amount_minor: number;
  send_within_ms: number;
  expires_in_ms: number;
  continued: boolean;
}

export interface Invoice {
  invoice_id: string;
  state: State;
  total_minor: number;
  currency: string;
  customer_id: string;
  version: number | null;
  credited_minor: number;
  paid_minor: number;
  refunded_minor: number;
  returned_minor: number;
  due_minor: number;
  needs_person: boolean;
  to_refund_minor: number;
}

export interface EventEntry {
  id: string;
  kind: string;
  amount_minor: number;
  currency: string | null;
  payment_id: string | null;
}

export interface EventInvoice extends Omit<Invoice, "invoice_id" | "state"> {
  status: string;
  owed_minor: number;
  person_reason: string | null;
  entries: EventEntry[];
}

export interface Event {
  cursor: string;
  kind: string;
  invoice_id: string;
  at_unix_ms: number;
  actor: string;
  entry: EventEntry | null;
  reason: string | null;
  detail: string;
  current: EventInvoice | null;
}

export interface Lease {
  id: string;
  holder: string;
  token: string;
  expires_in_ms: number;
  open_attempt?: OpenAttempt;
}

export interface Problem {
  code?: string;
  detail?: string;
  state?: State;
}

export type InvoiceRoute =
  | `charges/${"submit" | "get" | "cancel" | "retry"}-own-invoice`
  | `charges/record-own-${"transfer" | "credit-note"}`;

export interface Responses extends Record<InvoiceRoute, Invoice> {
  "charges/begin": Permission | { code: "no_permission"; state: State };
  "charges/finish": { state: State };
  "charges/give-back": { state: State | null };
  "charges/answer-look-up": { state: State };
  "charges/report-payment": { state: State };
  "charges/get-due-invoices": { invoice_ids: string[] };
  events: { events: Event[]; cursor: string; has_more: boolean; lacks_oldest: boolean };
  "leases/acquire": Lease;
  "leases/renew": Lease;
  "leases/release": { lost: boolean };
  "leases/get": { lease: Lease | null };
}
