//! Every bound of the ledger. The gRPC API refuses a value outside its bounds with the name of the
//! field. At a bound on a number of records the ledger answers Overloaded, unless the comment says
//! otherwise.
//!
//! The *lost log* is the part of the Raft log after a backup, which a restore of that backup lacks.

pub use crate::release::RELEASE;

pub const DAY_MS: u64 = 86_400_000;

// Texts.

/// For ids of invoices and customers, holder names, payment references and provider objects.
pub const TEXT_BYTES_MAX: usize = 128;
/// For the names of a provider and of an account there.
pub const PROVIDER_BYTES_MAX: usize = 64;
/// The longest digest in use.
pub const FINGERPRINT_BYTES_MAX: usize = 64;
/// For an operator's reason: a sentence or two and a link.
pub const EVIDENCE_BYTES_MAX: usize = 1_024;
/// Part of every idempotency key, so it must leave room for the invoice id.
pub const LEDGER_ID_BYTES_MAX: usize = 32;
/// Stripe accepts keys up to this length, including the suffix.
pub const KEY_BYTES_MAX: usize = 255;
/// The longest suffix that a gate adds to a key.
pub const KEY_SUFFIX: &str = ":confirm";

// Requests.

/// With a shorter TTL, one late keep-alive would end the lease.
pub const TTL_MS_MIN: u64 = 1_000;
/// A restored ledger grants no lease for this long, or for the TTL limit chosen at the bootstrap.
pub const TTL_MS_MAX: u64 = 300_000;
pub const WAIT_MS_MAX: u64 = 300_000;
pub const AMOUNT_MINOR_MAX: u64 = 1_000_000_000_000;
pub const PRIORITY_MIN: i16 = -1_000;
pub const PRIORITY_MAX: i16 = 1_000;
pub const CLAIM_MAX: u16 = 1_000;
/// A reported key may contain any number up to this one, and the next attempt gets the one after.
pub const ATTEMPT_NUMBER_MAX: u32 = 1_000_000;

// Charge attempts.

pub const VALID_FOR_MS_MIN: u64 = 1_000;
/// No provider documents that it keeps keys for longer.
pub const VALID_FOR_MS_MAX: u64 = 30 * DAY_MS;
pub const KEY_RETENTION_MS_MAX: u64 = VALID_FOR_MS_MAX;
/// For this long after a restore, the provider may know keys of the lost log. Twice the documented
/// time, because some providers keep keys for longer than they promise.
pub const OLD_KEYS_MS: u64 = 2 * KEY_RETENTION_MS_MAX;
pub const IN_FLIGHT_MS_MAX: u64 = 7 * DAY_MS;
/// How long a provider may need for a payment. A bank debit takes a few days.
pub const PENDING_MS_MAX: u64 = 30 * DAY_MS;

// Own charges. The times apply if a request names none.

/// The TTL of the lease that Begin takes, unless the cluster's limit is lower.
pub const OWN_TTL_MS: u64 = 30_000;
/// How long after its permission a holder may send.
pub const OWN_SEND_WINDOW_MS: u64 = 60_000;
/// From sending a request until the provider's records show its charge.
pub const OWN_IN_FLIGHT_MS: u64 = 300_000;
/// The wait after an attempt that was not sent.
pub const OWN_NOT_SENT_WAIT_MS: u64 = 10_000;
/// The wait after each decline of an own invoice, in days. An account seldom fills up sooner.
pub const OWN_DECLINE_WAITS_DAYS: [u64; 7] = [1, 1, 2, 2, 2, 3, 3];
/// The longest wait until an application's next call that the ledger advises.
pub const CALL_AGAIN_MS_MAX: u64 = 3_600_000;
/// The holders of one attempt whose provider honours keys. After that many, it needs a person.
pub const OWN_HOLDERS_MAX: usize = 7;
/// The wait after a pending payment has failed. Some providers present it again within a day.
pub const OWN_FAILURE_WAIT_MS: u64 = DAY_MS;
/// A pending payment needs a person this long after its expected end.
pub const PENDING_OVERDUE_MS: u64 = 3 * DAY_MS;
/// Attempts in a row that a look-up may end without a payment. A person must then search.
pub const LOST_ATTEMPTS_MAX: u32 = 3;
/// For this long after its ticket, the answer of a look-up can stand before a permission.
pub const LOOK_UP_FRESH_MS: u64 = 300_000;
/// The payments, returns, refunds and reversals in one answer of a look-up.
pub const FOUND_MAX: usize = 200;
/// The check of a payment lapses if no caller has made it in this time.
pub const CHECK_AWAITED_MS: u64 = 7 * DAY_MS;
/// The providers whose look-up the ledger follows. A further one replaces the oldest without a miss.
pub const LOOK_UP_PROOFS_MAX: usize = 256;
/// The missed payments that the ledger keeps for one provider.
pub const MISSED_PAYMENTS_MAX: usize = 16;
/// The retries that an application may ask for on one invoice. The ledger must remember each.
pub const OWN_RETRIES_MAX: usize = 64;
/// Payments that an invoice tracks beside its journal. The oldest failure is forgotten.
pub const TRACKED_PAYMENTS_MAX: usize = 32;
/// The different pieces of news that wait for an invoice's first Begin. Further ones are refused.
pub const EARLY_NEWS_MAX: usize = 32;
/// The pieces of news that an invoice remembers as not recorded.
pub const UNRECORDED_NEWS_MAX: usize = 16;
/// How far below and above an invoice's newest attempt the ledger looks for the reference of news.
pub const REFERENCES_TRIED: u64 = 32;
/// The length of an attempt's reference. Authorize.net takes no longer one.
pub const REFERENCE_LENGTH: usize = 20;
/// The code under which the audit log records an attempt that was not sent.
pub const NOT_SENT: &str = "not_sent";

// Orders and customer attempts.

/// For the description, the receipt address and the metadata together.
pub const DETAILS_BYTES_MAX: usize = 4_096;
/// Declines after which an invoice needs a person, even if its application goes on. Until release
/// 5, no request gets another attempt then.
pub const REQUEST_DECLINES_MAX: u32 = RETRY_WAITS_MAX as u32 + 1;
/// The time over which the card networks count the declines of a card.
pub const DECLINE_WINDOW_MS: u64 = 30 * DAY_MS;
/// How many declines of one payment method an invoice's requests may cause in how many
/// milliseconds. Mastercard allows 10 in a day. Visa allows 20 retries in 30 days, and Stripe may
/// block a retry after the 15th. See
/// support.stripe.com/questions/payment-blocked-due-to-excessive-retries.
pub const METHOD_DECLINE_LIMITS: [(usize, u64); 2] = [
    (10, DAY_MS),
    (REQUEST_DECLINES_MAX as usize, DECLINE_WINDOW_MS),
];
/// Payment methods that may be declined within [`DECLINE_WINDOW_MS`]. A thief could test stolen
/// cards on more.
pub const DECLINED_METHODS_MAX: usize = REQUEST_DECLINES_MAX as usize;
/// Repeats with other metadata that an invoice recognizes. The oldest one is forgotten, and would
/// need a person again.
pub const REPEATS_KEPT_MAX: usize = 64;
/// Metadata keys that the ledger names for such repeats. It drops further ones.
pub const REPEAT_KEYS_MAX: usize = 16;
/// Stripe's metadata keys have up to 40 characters.
pub const METADATA_NAME_BYTES_MAX: usize = 160;
/// Declined attempts ahead of the schedule after which a request no longer skips a wait. One card
/// then stays below ten declines a day, and seven scheduled retries remain.
pub const EARLY_ATTEMPTS_MAX: u32 = 8;
/// How often the banks allow a returned debit to be presented again.
pub const DEBIT_REPEATS_MAX: usize = 2;
/// How many of the invoices that one payment names go to REVIEW for it. No more ids fit into a
/// value of Stripe's metadata.
pub const LISTED_ASKED_MAX: usize = 250;
/// Other invoices that one report of a payment lists. A repeat can list more.
pub const LISTED_INVOICES_MAX: usize = 16;
/// Former payers of one invoice. Each costs a request before a charge. A further one is refused.
pub const FORMER_PAYERS_MAX: usize = 8;
/// Names of sources that are tied to a table.
pub const SOURCES_MAX: usize = 256;
/// Declined payment methods of an order. At the limit, the ledger forgets the oldest one that no
/// bank has declined, or else the oldest one.
pub const METHOD_DECLINES_MAX: usize = REQUEST_DECLINES_MAX as usize + 4;
/// How long the customer has to pay, from the last request for the payment form.
pub const CUSTOMER_ATTEMPT_MS: u64 = 30 * 60_000;
/// Each customer attempt gives a new object, on which a thief could test stolen cards.
pub const CUSTOMER_ATTEMPTS_A_DAY_MAX: usize = 5;

// Records that are kept.

/// Answers per session. The oldest one is dropped, and its seq is refused from then on.
pub const ANSWERS_KEPT_MAX: usize = 1_024;
/// A hundred sessions can hold a million leases.
pub const LEASES_PER_SESSION_MAX: usize = 10_000;
/// Enough for 10,000 clients that wait for one lease. Takes about 5 MB.
pub const WAITERS_PER_INVOICE_MAX: usize = 16_384;
/// As many as a session can hold leases.
pub const WAITERS_PER_SESSION_MAX: usize = 10_000;
/// Enough for a million leases without a session, and 200,000 sessions that clients have opened.
pub const SESSIONS_OPEN_MAX: usize = 1_200_000;
/// Ids of ended sessions. The limit applies once to the sessions that clients have opened, and once
/// to the sessions that the ledger has opened for a single lease. The oldest id is forgotten.
pub const SESSIONS_ENDED_MAX: usize = 1_000_000;
/// How long the ledger refuses a `request_id` again after its lease has ended.
pub const IMPLICIT_REMEMBERED_MS: u64 = 600_000;
/// Stands for every provider when an operator pauses charges.
pub const ALL_PROVIDERS: &str = "*";
pub const PROVIDERS_PAUSED_MAX: usize = 64;
/// Recorded payments of an invoice.
pub const CHARGES_PER_INVOICE_MAX: usize = 64;
/// Entries of a balance, and payments that the report of a row lists.
pub const ENTRIES_MAX: usize = CHARGES_PER_INVOICE_MAX;
/// Facts in the journal of one invoice.
pub const FACTS_MAX: usize = 256;
/// The last places of a journal are for money that the provider reports.
pub const FACTS_RESERVED: usize = 64;
/// How long nothing is charged after an undo or a correction that makes money due.
pub const CORRECTION_GRACE_MS: u64 = 3_600_000;
/// Struck payments per invoice. The oldest one is forgotten, and a late report would add it again.
pub const STRUCK_KEPT_MAX: usize = 64;
/// Attempts per invoice. The oldest one that did not charge the customer is dropped.
pub const ATTEMPTS_KEPT_MAX: usize = 32;
/// PAID and CANCELLED invoices in memory, few enough for the CPU's cache. Older ones are on disk.
/// The leader proposes it when it starts a release.
pub const SETTLED_KEPT_MAX: u32 = 2_048;
/// An invoice with more attempts or payments stays in memory. One attempt has 1.5 KB at most.
pub const ARCHIVED_ATTEMPTS_MAX: usize = 16;
/// An invoice with more facts stays in memory. Each id that a row lists counts as one.
pub const ARCHIVED_FACTS_MAX: usize = 48;
/// Audit records in memory until release 5. Older ones are on disk.
pub const AUDIT_RECORDS_MAX: usize = 1_000_000;
/// The same since release 5, about 6 MB. The leader proposes it when it starts that release.
pub const AUDIT_RECORDS_KEPT: u32 = 50_000;
pub const AUDIT_CHUNK_RECORDS: usize = 1_024;
/// Rows per read. A higher limit is reduced to this one.
pub const PAGE_MAX: usize = 1_000;

// Retries.

/// Failed attempts until the invoice becomes FAILED, if the gate sends no schedule. A requeue
/// starts again at 0.
pub const RETRIES_MAX: u32 = 8;
/// The wait after the first failed attempt, if the gate sends no schedule. Doubles each time.
pub const RETRY_BACKOFF_MS_MIN: u64 = 60_000;
pub const RETRY_BACKOFF_MS_MAX: u64 = DAY_MS;
/// The shortest wait in a gate's schedule.
pub const RETRY_IN_MS_MIN: u64 = 1_000;
/// The longest wait in a gate's schedule: until the next monthly charge run.
pub const RETRY_IN_MS_MAX: u64 = 31 * DAY_MS;
/// Card networks charge a fee for more than 20 (Visa) or 35 (Mastercard) attempts in 30 days.
pub const RETRY_WAITS_MAX: usize = 15;
/// The wait after a lease that ended without an answer to its attempt. Doubles each time.
pub const DOUBT_BACKOFF_MS_MIN: u64 = 1_000;
pub const DOUBT_BACKOFF_MS_MAX: u64 = 3_600_000;

// Time and tokens.

pub const TICK_MS_MIN: u64 = 100;
/// How often the leader ticks for a near deadline that is not a TTL.
pub const TICK_MS_IDLE: u64 = 1_000;
/// How often it ticks for a distant one.
pub const TICK_MS_DISTANT: u64 = 10_000;
/// After a bootstrap or restore, tokens continue at the unix time in milliseconds, shifted left by
/// this. The ledger grants fewer than 2^20 tokens per millisecond, so the new tokens are above all
/// tokens of the lost log. Two restores of one backup get different tokens.
pub const TOKEN_MS_SHIFT: u32 = 20;
/// If the wall clock went back, tokens continue at the last one plus this. That is half a second of
/// tokens. The clock passes it before the restored ledger grants a lease (`TTL_MS_MIN`). Otherwise
/// two restores of a recent backup would grant the same tokens.
pub const TOKEN_JUMP: u64 = 1 << 29;
/// In debug builds, all invariants are checked on all records after this many applies.
pub const FULL_CHECK_EVERY: u64 = 1_000;
/// Outside the simulation, a ledger with more records in memory checks only what an apply has
/// changed. An unoptimized leader would otherwise be silent for so long that it loses its office.
pub const FULL_CHECK_RECORDS_MAX: usize = 500;

const _: () = assert!(TTL_MS_MIN < TTL_MS_MAX && PRIORITY_MIN < PRIORITY_MAX);
const _: () = assert!(
    TOKEN_JUMP >> TOKEN_MS_SHIFT < TTL_MS_MIN,
    "the clock must pass the jump before leases are granted"
);
const _: () = assert!(VALID_FOR_MS_MIN < VALID_FOR_MS_MAX && IN_FLIGHT_MS_MAX < VALID_FOR_MS_MAX);
const _: () = assert!(
    RETRY_BACKOFF_MS_MIN < RETRY_BACKOFF_MS_MAX && DOUBT_BACKOFF_MS_MIN < DOUBT_BACKOFF_MS_MAX
);
const _: () = assert!(
    OWN_HOLDERS_MAX * (TEXT_BYTES_MAX + 2) <= EVIDENCE_BYTES_MAX,
    "a look-up names all holders in one detail"
);
const _: () = assert!(AUDIT_RECORDS_MAX >= 2 * AUDIT_CHUNK_RECORDS);
const _: () = assert!(
    LEDGER_ID_BYTES_MAX + 1 + 7 + 2 + (TEXT_BYTES_MAX * 4).div_ceil(3) + KEY_SUFFIX.len()
        <= KEY_BYTES_MAX,
    "the longest key with its suffix must be one that a provider accepts"
);

/// An invoice needs a person once its application has not called for this long.
pub const APPLICATION_AWAITED_MS: u64 = 7 * DAY_MS;
/// An invoice needs a person once its application's calls have been refused for this long.
pub const BEGINS_REFUSED_MS: u64 = DAY_MS;
/// An invoice needs a person once a passing problem or one lease has held it up for this long.
pub const STALLED_AFTER_MS: u64 = DAY_MS;
/// Likewise for a running payment, also another program's, and for any series of reports that use
/// up no retry. A bank debit takes up to two weeks.
pub const OTHER_PAYMENT_AWAITED_MS: u64 = 21 * DAY_MS;
/// For this long after a decline, a new payment method restarts the invoice.
pub const NEW_METHOD_AWAITED_MS: u64 = 30 * DAY_MS;
/// After this many methods, only an operator restarts it.
pub const TRIED_METHODS_MAX: usize = 16;
/// The combinations of provider account and table whose workers the ledger knows.
pub const WORKER_GROUPS_MAX: usize = 256;
/// The sessions that the ledger keeps for each of them. One open session is enough.
pub const WORKER_SESSIONS_MAX: usize = 4;
/// The findings of reconciliations that the ledger keeps about single invoices and payments.
pub const FINDINGS_MAX: usize = 200;
/// Of these, the findings that no invoice of the ledger shows.
pub const FINDINGS_WITHOUT_INVOICE_MAX: usize = 50;
/// The findings about single rows that no worker charges, of all sources together.
pub const UNCHARGED_ROWS_MAX: usize = 50;
/// The provider accounts and tables of which the ledger notes that they have further findings.
pub const UNLISTED_FINDINGS_MAX: usize = 32;
/// The payments that one finding names.
pub const FINDING_PAYMENTS_MAX: usize = 20;

/// A difference between a row and the amount due becomes a question after this time. Most end sooner,
/// because one side only has yet to hear of a payment.
pub const DIFFERENCE_AWAITED_MS: u64 = 60 * 60 * 1_000;

/// The longest deferral. A mistyped year would otherwise hide a debt for good.
pub const DEFERRAL_DAYS_MAX: u32 = 366;
/// The note of a deferral, which must fit into its audit record beside the day.
pub const DEFERRAL_NOTE_BYTES_MAX: usize = 500;
/// An invoice that waits for its customer raises no alert for this long.
pub const CUSTOMER_AWAITED_MS: u64 = 7 * DAY_MS;
