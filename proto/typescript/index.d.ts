// The public API. `tsc` checks the code in lib/ against it. That code is JavaScript, so that the
// folder installs without a build.

/** A whole number is the same id as its decimal string. */
export type Id = string | number | bigint;

/** A safe integer in the currency's minor unit, such as cents. Above zero, unless it says so. */
export type Amount = number | bigint;

export interface ClientOptions {
  /**
   * The name that `billingctl cluster status` shows. Another ledger would permit every charge
   * again. So unless all endpoints are on loopback, `provider`, `chargeOnce`, `submitOwnInvoice`,
   * `run` and `dueInvoices` fail with a `RangeError` without it. Default: the ledger of most
   * endpoints at the first call.
   */
  ledger?: string | undefined;
  /** The name that operators see. Give each process its own. Default: process id and host. */
  holder?: Id | undefined;
  /**
   * Your name for the payment provider, the same in all instances: 1 to 64 printable ASCII
   * characters without spaces. The cluster then pauses new attempts during that provider's outage.
   * Default: all clients without a name count as one provider.
   */
  provider?: string | undefined;
  /**
   * How long a call tries to reach a node. A call that waits for its turn fails only once no node
   * has answered this client for so long. Default: 10,000.
   */
  timeoutMs?: number | undefined;
  /**
   * The most charges that ask for a permission, send or look up at once, because an outage leaves
   * each of them unknown. Further calls wait in order, and `timeoutMs` does not count meanwhile.
   * Default: 64.
   */
  maxSends?: number | undefined;
  /** The path of the CA's PEM file, which switches TLS on. */
  cacert?: string | undefined;
  /** The path of this client's certificate. It needs `key` and `cacert`. */
  cert?: string | undefined;
  /** The path of the certificate's key. */
  key?: string | undefined;
  /** A bearer token. Without TLS, all endpoints must be loopback addresses. */
  token?: string | undefined;
  /** The path of a file with that token. */
  tokenFile?: string | undefined;
  /** Gets warnings, such as an outcome that no node has taken yet. Default: `console`. */
  logger?: { warn(message: string): void } | undefined;
}

export interface CallOptions {
  /** Ends the call, which rejects with the signal's reason. Its request may still be applied. */
  signal?: AbortSignal | undefined;
}

/** The options of `chargeOnce`. */
export interface ChargeRequest {
  /** The whole invoice. One of zero is paid at once. */
  totalMinor: Amount;
  /** The ISO 4217 code. */
  currency: string;
  customerId: Id;
  /**
   * Sends one request to the provider, with retries and redirects off. Return `NoAnswer` for your
   * HTTP library's own errors. Any error or other value means that the request may still leave.
   */
  send: (permission: Permission) => Outcome | Failed | PromiseLike<Outcome | Failed>;
  /**
   * Searches the provider for the invoice's payments: before each attempt, while one is open, and
   * to check a new payment. It may run several times in a call. Return all of them, from all pages.
   * After an error or any other value, nothing is charged. An error in a check is only logged.
   */
  lookUp?: ((attempt: LookUp) => LookUpAnswer | PromiseLike<LookUpAnswer>) | undefined;
  /**
   * The longest time from sending until the provider's search shows the payment. Required with
   * `lookUp`, because a search can lag by 36 hours. Default: 300,000.
   */
  inFlightMs?: number | undefined;
  /** `send` gives the provider the reference, and not the key. Set it alike in all instances. */
  sendsReference?: boolean | undefined;
  /**
   * How long the provider promises to honour an idempotency key. Set it only if `send` passes the
   * key or the reference as one. The next caller then continues an attempt that is unknown.
   */
  keysHonouredMs?: number | undefined;
  /** A number that you raise with each change of the invoice. A higher one corrects the total. */
  version?: number | bigint | undefined;
  /** What to charge, which must be exactly what is due. Default: the total. */
  amountMinor?: Amount | undefined;
  /**
   * In place of `amountMinor`: the total, less the transfers and credit notes that your own code
   * has booked. It may be zero or less. The permission is for what is due, if that is no more.
   * Otherwise the reason is `other_amount`.
   */
  atMostMinor?: Amount;
  /** The name that operators see. Default: the client's. */
  holder?: Id | undefined;
  /** Your name for the payment provider that `send` calls. Default: the client's. */
  provider?: string | undefined;
  /** How long the invoice's lease lasts without a renewal: 1,000 to 300,000. Default: 30,000. */
  ttlMs?: number | undefined;
  /** How long after the permission `send` may send. Default: 60,000. */
  sendWindowMs?: number | undefined;
  /** How long the report is repeated while no node takes it. Default: 300,000. */
  reportForMs?: number | undefined;
  /** A lease that you already hold on the invoice. The report of the outcome ends it. */
  lease?: Lease | undefined;
  /**
   * An abort before `send` leaves the invoice free. A running `send` is awaited, and only `Charged`
   * or `Pending` then counts. No abort stops the report. For a deployment, use `drain` instead.
   */
  signal?: AbortSignal | undefined;
}

/** The options of `submitOwnInvoice`. */
export interface SubmitRequest extends CallOptions {
  /** The whole invoice. One of zero is paid at once. */
  totalMinor: Amount;
  /** The ISO 4217 code. */
  currency: string;
  customerId: Id;
  /** As in `chargeOnce`. A lower one than the recorded one changes nothing. */
  version?: number | bigint | undefined;
  /**
   * No attempt begins before this time: a `Date`, or Temporal's `Instant` or `ZonedDateTime`. Only
   * a higher `version` moves it. Default: the recorded time, or else at once.
   */
  dueAt?: Date | { readonly epochMilliseconds: number } | undefined;
  /** The provider whose `run` gets the invoice. Default: the client's. */
  provider?: string | undefined;
}

export interface DueOptions extends CallOptions {
  /** Only ids that begin with this text. */
  prefix?: string | undefined;
  /** The most ids to return: 1 to 1,000. Ask only for those you can begin now. Default: 100. */
  limit?: number | undefined;
  /**
   * How long to wait while no invoice is due: at most 60,000. The client's `timeoutMs` counts from
   * the end of this wait. Default: 0.
   */
  waitMs?: number | undefined;
  /** Only the invoices of this provider. Default: the client's. */
  provider?: string | undefined;
}

export interface RunOptions extends Pick<DueOptions, "prefix" | "provider"> {
  /** The most handlers that run at once. Default: 16. */
  maxHandlers?: number | undefined;
}

export interface NewsOptions extends CallOptions {
  /** The reference or key that the provider shows. With it, news settles an unknown outcome. */
  reference?: string | undefined;
  /**
   * The provider's time of this status. Without it, late news and reversals may need a person. A
   * date in 1970 throws, except for a return, a refund or a reversal, which then has no date.
   */
  at?: Date | undefined;
  /**
   * If the provider shows only a day: its first and its last millisecond. Other news of that day
   * may then be earlier or later. `at` must lie in that day.
   */
  day?: { first: Date; last: Date } | undefined;
}

/** A transfer or a credit note. */
export interface EntryOptions extends CallOptions {
  /** The bank's unique reference, or the credit note's number. A repeat with it changes nothing. */
  id: Id;
  amountMinor: Amount;
  currency: string;
  /** Default: now. */
  at?: Date | undefined;
}

export interface EventOptions extends CallOptions {
  /**
   * The cursor of a page or an event. `"now"`: begin after the newest event. Default, or empty:
   * begin with the oldest one.
   */
  after?: string | undefined;
  /** The most events to return: 1 to 1,000. Default: 100. */
  limit?: number | undefined;
  /**
   * How long to wait while no event follows the cursor: at most 60,000. The client's `timeoutMs`
   * counts from the end of this wait. Default: 0.
   */
  waitMs?: number | undefined;
}

export interface LeaseOptions {
  /** How long the lease lasts without a renewal: 1,000 to 300,000. Default: 30,000. */
  ttlMs?: number | undefined;
  /** How long to wait while it is held or the cluster is down, or `Infinity`. Default: 0. */
  waitMs?: number | undefined;
  /** Ends the wait. A lease that was granted unseen ends with its TTL. */
  signal?: AbortSignal | undefined;
}

/** The connections to one cluster. Share it within a process. Every call is safe to repeat. */
export class Client {
  /**
   * Connects at the first call, and only to `endpoints`. Reloads credentials whose files change.
   * Throws on Deno and Bun, where a charge is not safe.
   *
   * @param endpoints The URL or `host:port` of each node's HTTP port, in a list or with commas.
   */
  constructor(endpoints: string | readonly string[], options?: ClientOptions);
  /**
   * Calls `send` if this process may charge the invoice now, and records what it returns. Any
   * number of processes may call this for the same invoice.
   *
   * Rejects with `Refused`, `Unavailable` or `LeaseLost` instead of calling `send`, with
   * `NotReported` after it, and with any error of `send`, or of `lookUp` outside a check.
   */
  chargeOnce(invoiceId: Id, options: ChargeRequest): Promise<ChargeResult>;
  /**
   * States or corrects an invoice, so that `run` gets it when it is due. Charges nothing, and is
   * refused as `chargeOnce` is. A repeat changes nothing, so submit all open invoices each day.
   */
  submitOwnInvoice(invoiceId: Id, options: SubmitRequest): Promise<OwnInvoice>;
  /**
   * Calls `handler` with the id of each due invoice, but never twice at once with one id. The
   * handler reads the invoice, and awaits `chargeOnce`. After its error, the id comes again.
   *
   * Resolves after `stop`, once its handlers have ended. It outlasts a cluster that is down or too
   * old, and rejects for a wrong argument, another ledger or a refused token.
   */
  run(handler: (invoiceId: string) => unknown, options?: RunOptions): Promise<void>;
  /**
   * Returns the ids for which `chargeOnce` would be of use now, for a job queue of your own. An id
   * without such a call comes again, at growing intervals. `close` ends a wait with
   * `ClientStopped`.
   */
  dueInvoices(options?: DueOptions): Promise<string[]>;
  /**
   * Records what a webhook says. Any process may send it, twice, late and in any order, also before
   * the invoice's first charge. After an error, let the provider repeat its webhook.
   */
  reportPayment(invoiceId: Id, news: PaymentEvent, options?: NewsOptions): Promise<ChargeState>;
  /** Records a payment that you have found at the provider for the attempt with this key. */
  reportCharged(
    key: string,
    paymentId: Id,
    options?: CallOptions & { amountMinor?: Amount | undefined },
  ): Promise<ChargeState>;
  /**
   * Records that the provider has no payment for the attempt, so that the next call charges.
   *
   * Search only after `outcome_unknown` has come with a `waitMs` of 0. Pass that state's `holder`
   * only if it had been stopped for `inFlightMs` by then. If it can still send, the customer pays
   * twice. `evidence` says where you have searched.
   */
  reportNotCharged(
    key: string,
    options: CallOptions & { stoppedHolder: string; evidence: string },
  ): Promise<ChargeState>;
  /** Reads an invoice. It is refused with the reason `NOT_FOUND` if no call has named it yet. */
  getOwnInvoice(invoiceId: Id, options?: CallOptions): Promise<OwnInvoice>;
  /** Cancels the unpaid rest, also before the first charge. A paid invoice is `Refused`. */
  cancelOwnInvoice(
    invoiceId: Id,
    options?: CallOptions & { reason?: string | undefined },
  ): Promise<OwnInvoice>;
  /**
   * Allows new attempts after a final decline or a return, and ends the wait after another decline.
   * `retryId` names the cause, such as the id of the new card. Each id counts once.
   *
   * With `amountMinor`, it makes the higher total of a paid invoice due, such as a late fee. That
   * amount must be the whole open sum.
   */
  retryOwnInvoice(
    invoiceId: Id,
    options: CallOptions & { retryId: Id; amountMinor?: Amount },
  ): Promise<OwnInvoice>;
  /** Records money that the customer has paid another way. */
  recordOwnTransfer(invoiceId: Id, options: EntryOptions): Promise<OwnInvoice>;
  /** Lowers what the customer owes, by at most the unpaid rest and your goodwill refunds. */
  recordOwnCreditNote(invoiceId: Id, options: EntryOptions): Promise<OwnInvoice>;
  /**
   * Reads the changes of invoices after a cursor, whoever has made them. Store the page's `cursor`
   * together with its effects, and pass it to the next call.
   *
   * Rejects with `CursorGone` if the cursor is too old, or from before a restore. After
   * `Unavailable`, call again with the same cursor. `close` ends a wait with `ClientStopped`.
   */
  readEvents(options?: EventOptions): Promise<EventPage>;
  /**
   * Holds and renews the lease on any id while `work` runs. It is not reentrant, and it is no
   * permission to charge. Rejects with `LeaseLost` if the lease was lost meanwhile.
   */
  lease<T>(id: Id, options: LeaseOptions, work: (lease: Lease) => T | PromiseLike<T>): Promise<T>;
  /** As `lease`, without a block. The renewals keep the process alive until `release`. */
  acquire(id: Id, options?: LeaseOptions): Promise<Lease>;
  /** Who holds the lease, or `undefined`. That may have changed when this returns. */
  holder(id: Id, options?: CallOptions): Promise<Holder | undefined>;
  /** Ends `run`, and lets no further `send` start, for good. Running work and news go on. */
  stop(): void;
  readonly isStopped: boolean;
  /**
   * Stops the client, and waits for its handlers, charges and reports, by default without a
   * limit. False: some still run after `timeoutMs`, or the caller is itself inside one.
   */
  drain(timeoutMs?: number): Promise<boolean>;
  /** Drains the client, and closes its connections. A held lease is lost at its next renewal. */
  close(): Promise<void>;
}

/**
 * The right to send one request to the provider. Once `send` has ended without a payment, the key,
 * the reference and the amount throw, so that a job in a queue cannot charge later.
 *
 * Read only the name that you send. After a read of the other one, as by `{ ...permission }`, a
 * look-up that finds no payment needs a person.
 */
export interface Permission {
  /** Give it to the provider too, so that your look-up finds all payments of the invoice. */
  readonly invoiceId: string;
  /** The customer to charge. */
  readonly customerId: string;
  /** The ISO 4217 code of the amount. */
  readonly currency: string;
  /** Names the attempt. Give it to the provider uncut, unless you have set `sendsReference`. */
  readonly key: string;
  /** Names the attempt in 20 capital letters and digits. Send it only with `sendsReference`. */
  readonly reference: string;
  /** The amount to charge. */
  readonly amountMinor: number;
  /** The fencing token of the lease. */
  readonly token: string;
  /** An earlier holder may have sent the same key. Only with `keysHonouredMs`. */
  readonly continued: boolean;
  /** The time left to send. Zero once `send` has ended. */
  readonly remainingMs: number;
  /** True when `send` starts. Check it after slow preparations, and return `NotSent` if false. */
  readonly maySend: boolean;
}

/** What to search for. The name that you do not send throws, because it finds nothing. */
export interface LookUp {
  /** Search for exactly this id. */
  readonly invoiceId: string;
  /** The customer whose payments you are to search. */
  readonly customerId: string;
  readonly currency: string;
  /** Whether the attempt is pending or unknown. Otherwise it has ended, or is the next one. */
  readonly isOpen: boolean;
  /** Only without `sendsReference`. */
  readonly key: string;
  /** Only with `sendsReference`. */
  readonly reference: string;
  /**
   * The id of the pending payment, or its hash if it has over 128 bytes or a control character.
   * `undefined`: none is pending, or billingd checks that your search finds the payment.
   */
  readonly paymentId: string | undefined;
}

/** A provider's payment. `send`, `lookUp` and `reportPayment` all take it. */
export type PaymentStatus = Charged | Pending | Failed;
/** How an attempt has ended. The audit log keeps codes and details, so put no secrets in them. */
export type Outcome = Charged | Pending | Declined | NotSent | NoAnswer | Unknown;
/** What `lookUp` returns: all that the provider has for the invoice, or the attempt's status. */
export type LookUpAnswer = readonly Found[] | PaymentStatus | Returned | Refunded | NoPayment;
/** What a webhook says. */
export type PaymentEvent = PaymentStatus | Returned | Refunded | Reversed;

/** The provider has taken the money. */
export function Charged(
  paymentId?: Id,
  options?: Pick<Charged, "amountMinor" | "currency">,
): Charged;
export interface Charged {
  readonly kind: "charged";
  /** The provider's id. Without one, the cluster derives it from the key. News needs one. */
  readonly paymentId?: Id | undefined;
  /** What was taken. Default: the amount of the permission. */
  readonly amountMinor?: Amount | undefined;
  /** The ISO 4217 code in upper case. Default: the invoice's. */
  readonly currency?: string | undefined;
}

/** The provider decides later, or may retry. No attempt follows until the outcome is known. */
export function Pending(
  paymentId: Id,
  options?: Pick<Pending, "expectedInMs" | "currency">,
): Pending;
export interface Pending {
  readonly kind: "pending";
  readonly paymentId: Id;
  /** A person is asked three days after this time, and after 21 days at the latest. */
  readonly expectedInMs?: number | undefined;
  /** The ISO 4217 code in upper case. Default: the invoice's. */
  readonly currency?: string | undefined;
}

export interface RetryOptions {
  /** The wait before the next attempt, which is cut to 31 days. */
  readonly retryInMs?: number | undefined;
  /** No further attempt follows, and the invoice needs a person. */
  readonly never?: boolean | undefined;
}

/** The provider has refused, and has made no payment. Default waits: 1, 1, 2, 2, 2, 3, 3 days. */
export function Declined(code: Id, options?: RetryOptions): Declined;
export interface Declined extends RetryOptions {
  readonly kind: "declined";
  readonly code: Id;
}

/**
 * You have not called your HTTP library, or the provider has answered with a rate limit that it
 * documents as not charging. No error of the library proves that nothing was sent.
 */
export function NotSent(detail?: string, options?: Pick<NotSent, "retryInMs">): NotSent;
export interface NotSent {
  readonly kind: "not_sent";
  readonly detail?: string | undefined;
  /** Default: 10,000. */
  readonly retryInMs?: number | undefined;
}

/**
 * Your HTTP library has made this very request, and it is over without a result: a time-out, a
 * broken connection, a status 5xx. A look-up that finds no payment can then end the attempt. Never
 * return it when you only stop waiting, as for a queued job or after `Promise.race`.
 */
export function NoAnswer(detail?: string): NoAnswer;
export interface NoAnswer {
  readonly kind: "no_answer";
  readonly detail?: string | undefined;
}

/** The request may have charged the customer, or may still do so. "No payment" needs a person. */
export function Unknown(detail?: string): Unknown;
export interface Unknown {
  readonly kind: "unknown";
  readonly detail?: string | undefined;
}

/**
 * A payment has failed for good. If the provider may retry it, use `Pending`. From `send`, it is a
 * `Declined` that names its payment, and has that wait. Otherwise the default wait is a day.
 */
export function Failed(paymentId: Id, code: Id, options?: RetryOptions): Failed;
export interface Failed extends RetryOptions {
  readonly kind: "failed";
  readonly paymentId: Id;
  readonly code: Id;
}

/** One entry of a look-up's list, which has at most 200, in any order. */
export function Found(status: PaymentEvent, options: Omit<Found, "kind" | "status">): Found;
export interface Found {
  readonly kind: "found";
  /** It needs the payment's id. */
  readonly status: PaymentEvent;
  /**
   * The reference or key that the provider shows with the payment. `null`: it shows none. Such a
   * payment needs a person, unless it states the invoice's customer, currency and amount due.
   */
  readonly reference: string | null;
  /** The provider's time of this status. */
  readonly at?: Date | undefined;
  /** Your id of the customer who has paid. */
  readonly customerId?: Id | undefined;
}

/** The provider has answered, and shows no payment for the attempt. */
export function NoPayment(): NoPayment;
export interface NoPayment {
  readonly kind: "no_payment";
}

/** The bank has taken money back. It is owed again, and charged only after a retry. */
export function Returned(paymentId: Id, back: Pick<Returned, "returnId" | "amountMinor">): Returned;
export interface Returned {
  readonly kind: "returned";
  readonly paymentId: Id;
  /** The provider's id of the return. If it is the payment's, a person is asked. */
  readonly returnId: Id;
  readonly amountMinor: Amount;
}

/** You have given money back. It returns an overpayment, is goodwill, or needs a person. */
export function Refunded(
  paymentId: Id,
  back: Pick<Refunded, "refundId" | "amountMinor" | "purpose">,
): Refunded;
export interface Refunded {
  readonly kind: "refunded";
  readonly paymentId: Id;
  /** The provider's id of the refund. If it is the payment's, a person is asked. */
  readonly refundId: Id;
  readonly amountMinor: Amount;
  /**
   * Default: it is goodwill if the invoice has one payment, and was never overpaid or lowered.
   * Otherwise it returns an overpayment, and a person decides about any rest. A look-up states the
   * purpose only in a list.
   */
  readonly purpose?: RefundPurpose | undefined;
}

/**
 * What a refund was for. `"goodwill"`: you give all of it up. `"overpayment"`: it returns money
 * that is too much, or will be once you have lowered the invoice.
 */
export type RefundPurpose = "goodwill" | "overpayment";

/**
 * A return or a refund is undone: the dispute is won, or the refund has failed. Report both with
 * `at`, or a person must say which is newer.
 */
export function Reversed(paymentId: Id, reversedId: Id): Reversed;
export interface Reversed {
  readonly kind: "reversed";
  readonly paymentId: Id;
  /** The `returnId` or the `refundId`. */
  readonly reversedId: Id;
}

export interface ChargeResult {
  /** Whether the invoice is paid or overpaid, by this call or earlier. */
  readonly isPaid: boolean;
  /**
   * When to call again, if you do not use `run`: in more than zero milliseconds, and in at most an
   * hour. `undefined`: the invoice is paid or cancelled.
   */
  readonly callAgainInMs?: number | undefined;
  /**
   * billingd lists the invoice for a person, which can also happen to a paid one. `chargeOnce`
   * always sets this. It is optional only for results that your own tests build.
   */
  readonly needsPerson?: boolean;
  /** The reported outcome, with `Declined` for `Failed`. `undefined`: there was no permission. */
  readonly outcome: Outcome | undefined;
  readonly state: ChargeState;
}

/** A later release may add reasons. This client reads them as `unspecified`. */
export type ChargeReason =
  | "paid"
  | "held"
  | "not_before"
  | "outcome_unknown"
  | "needs_person"
  | "cancelled"
  | "paused"
  | "other_amount"
  | "pending"
  | "outdated"
  | "unspecified";

/** Why the invoice may not be charged now. With other reasons, a field is empty or zero. */
export interface ChargeState {
  readonly reason: ChargeReason;
  /** The reason and the next step, for people. */
  readonly message: string;
  /**
   * `held`: until the lease ends. `not_before`: until the next attempt may begin.
   * `outcome_unknown`: until a search can show that nothing was charged.
   * `paused`: until the next probe of a provider that seems to be down.
   */
  readonly waitMs: number;
  /** `held`: the holder of the lease. `outcome_unknown`: all that have got a permission. */
  readonly holder: string;
  /** `outcome_unknown` and `pending`: the key of the attempt. */
  readonly key: string;
  /** The reference of `key`. */
  readonly reference: string;
  /** `paid`: the id of the first payment. `pending`: that of the pending one. */
  readonly paymentId: string;
  /** `other_amount`: what is due. */
  readonly dueMinor: number;
  /** The recorded total, if the invoice has a version, and in `Refused.state`. */
  readonly totalMinor: number;
}

/** What the ledger has of an invoice. */
export interface OwnInvoice {
  readonly invoiceId: string;
  /** What `chargeOnce` would get now. `not_before` without a wait stands for a permission. */
  readonly state: ChargeState;
  /** Zero, with an empty currency and customer: no call has stated the invoice yet. */
  readonly totalMinor: number;
  readonly currency: string;
  readonly customerId: string;
  /** The highest version so far. */
  readonly version: number | undefined;
  /** The sum of the credit notes. */
  readonly creditedMinor: number;
  /** Payments and transfers, less what a bank has returned. */
  readonly paidMinor: number;
  readonly refundedMinor: number;
  readonly returnedMinor: number;
  /** What remains to be charged. */
  readonly dueMinor: number;
  /** billingd lists the invoice for a person. */
  readonly needsPerson: boolean;
  /**
   * What the customer has paid too much. It is zero during any question, open dispute or running
   * payment, and for an excess of recorded transfers alone. billingd does not make a refund happen
   * only once: the sum stays until you report it.
   *
   * The client always sets this. It is optional only for invoices that your own tests build.
   */
  readonly toRefundMinor?: number;
}

/** What one call of `readEvents` has read. */
export interface EventPage {
  /** The oldest first. */
  readonly events: readonly InvoiceEvent[];
  /** The `after` of your next call, also if `events` is empty. */
  readonly cursor: string;
  /** More events may exist already, even if `events` is empty. */
  readonly hasMore: boolean;
  /**
   * Only without `after`: the cluster no longer has its oldest events. Read each of your invoices
   * once with `getOwnInvoice`.
   */
  readonly lacksOldest: boolean;
}

/** A change of an invoice. */
export interface InvoiceEvent {
  /** Identifies the event, and continues after it. */
  readonly cursor: string;
  /**
   * Such as `payment`, `transfer`, `paid` or `person_needed`. A later release may add kinds, so
   * store `current` for every kind.
   */
  readonly kind: string;
  readonly invoiceId: string;
  /** When the cluster recorded the change. */
  readonly at: Date;
  /** Who has made the change, as the audit log names the caller. */
  readonly actor: string;
  /** The entry that the event records, corrects or takes back. */
  readonly entry: EventEntry | undefined;
  /** With `declined`: the code. With `person_needed`: why, such as `money_returned`. */
  readonly reason: string;
  /** The words of the audit log, for people. */
  readonly detail: string;
  /** The invoice now, which may be long after the event. `undefined`: the ledger has dropped it. */
  readonly current: EventInvoice | undefined;
}

/** Money that has moved, or a credit note. */
export interface EventEntry {
  /** The provider's id, the bank's reference, or the credit note's number. */
  readonly id: string;
  /**
   * `payment`, `transfer`, `credit_note`, `refund`, or `dispute` for money that a bank has taken
   * back. A later release may add kinds.
   */
  readonly kind: string;
  /** Never negative. */
  readonly amountMinor: number;
  /** Empty: the entry has come before its invoice, and has named no currency. */
  readonly currency: string;
  /** With `refund` and `dispute`: the id of the payment. */
  readonly paymentId: string;
}

/** An invoice at the time of the call. Its sums are those of `OwnInvoice`. */
export interface EventInvoice {
  /** As `billingctl` shows it, such as `PENDING`, `PAID` or `CANCELLED`. */
  readonly status: string;
  readonly customerId: string;
  readonly currency: string;
  /** Zero, with an empty currency and customer: no call has stated the invoice yet. */
  readonly totalMinor: number;
  readonly version: number | undefined;
  readonly creditedMinor: number;
  /** The total, less credit notes and what you have given up. */
  readonly owedMinor: number;
  readonly paidMinor: number;
  readonly returnedMinor: number;
  readonly refundedMinor: number;
  readonly dueMinor: number;
  readonly toRefundMinor: number;
  readonly needsPerson: boolean;
  /** With `needsPerson`: why, such as `money_returned`. */
  readonly personReason: string;
  /** The entries that count now, the oldest first. */
  readonly entries: readonly EventEntry[];
}

/** The exclusive right to work on an id. A loss is final. */
export interface Lease {
  /** The leased id, which need not be an invoice's. */
  readonly invoiceId: string;
  /** The fencing token. Send it with each write, and compare two as `BigInt`. */
  readonly token: string;
  /** The invoice's attempt without an outcome when the lease was granted. */
  readonly openAttempt: OpenAttempt | undefined;
  /** Aborts with `LeaseLost` if the lease is lost. Pass it to every call that waits. */
  readonly signal: AbortSignal;
  /** How long the lease is valid without a further renewal. */
  readonly remainingMs: number;
  /** Whether it has ended. Unlike `signal`, this is right while the event loop is blocked. */
  readonly lost: boolean;
  /** Throws `LeaseLost` if the lease has ended. Call it before each step of the work. */
  check(): void;
  /** Ends the lease. Rejects with `LeaseLost` if it was lost before. */
  release(): Promise<void>;
}

/** An attempt that may have charged the customer. */
export interface OpenAttempt {
  readonly key: string;
  /** Counts the attempts of the invoice from 1. */
  readonly number: number;
}

export interface Holder {
  readonly name: string;
  readonly token: string;
  readonly expiresInMs: number;
}

/** The base of this package's errors. A wrong argument is a `TypeError` or a `RangeError`. */
export class BillingdError extends Error {}

/** The cluster has refused the request. Nothing changed. */
export class Refused extends BillingdError {
  constructor(reason: string, message: string, state?: ChargeState);
  /** The cause for programs, such as `INVALID_ARGUMENT`, `UNAUTHENTICATED` or `TOO_EARLY`. */
  readonly reason: string;
  /** The invoice's state, if `chargeOnce` has named another total, currency or customer. */
  readonly state: ChargeState | undefined;
}

/** Another client still held the lease at the end of the wait. */
export class HeldByOther extends Refused {}

/** The events' cursor is too old, or from before a restore. Begin again without `after`. */
export class CursorGone extends Refused {}

/** No node of the ledger has answered in time. `send` has not run. */
export class Unavailable extends BillingdError {}

/** The client is stopped, so this charge has not begun. Another instance can make it. */
export class ClientStopped extends Unavailable {}

/** The lease has ended early, so another holder may have worked at the same time. */
export class LeaseLost extends BillingdError {}

/** No node has confirmed the report. Store both fields: `reportCharged` takes a payment later. */
export class NotReported extends BillingdError {
  constructor(key: string, outcome: Outcome, cause: unknown);
  readonly key: string;
  readonly outcome: Outcome;
}
