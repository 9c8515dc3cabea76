//! Translates invoices, leases, charge attempts and outcomes between the ledger and protobuf. A
//! value that is out of bounds is refused with the name of its field.

use std::sync::Arc;

use billing_types::{
    AccountId, ActionKind, AmountMinor, AttemptOutcome, AttemptState, Bill, Bound, ChargeAttempt,
    Charged, Claimed, ClaimedInvoice, Currency, CustomerId, DeclineCode, Detail, Finality,
    Fingerprint, InFlightMs, InvoiceId, InvoiceStatus, InvoiceView, LeaseView, Leased,
    MembershipReason, NextStepKind, NotCharged, ObjectId, OutOfBounds, Owner, PersonReason,
    Priority, ProviderId, Reference, Retry, RetryInMs, RetryWaits, ReviewReason, SessionView,
    StopReason, SubmitInvoice, Terms, UndoWarning, UnpaidCause, ValidForMs, VoidReason, WallTime,
};
use prost_types::Timestamp;

use crate::note::note;
use crate::v1::{self, settle_charge_request as wire};

/// Converts a wall-clock time to a protobuf timestamp.
#[must_use]
pub fn timestamp(time: WallTime) -> Timestamp {
    // Neither cast loses anything: `u64::MAX / 1_000` fits an i64, and 10^9 nanoseconds an i32.
    Timestamp {
        seconds: (time.0 / 1_000) as i64,
        nanos: ((time.0 % 1_000) * 1_000_000) as i32,
    }
}

/// Reads a timestamp, rounded down to a millisecond. An error names `field`.
pub fn wall_time(time: &Timestamp, field: &'static str) -> Result<WallTime, OutOfBounds> {
    let out = || OutOfBounds::new(field, "a time from 1970-01-01 to 9999-12-31");
    const SECONDS_MAX: u64 = 253_402_300_799; // The end of year 9999, protobuf's limit.
    let seconds = u64::try_from(time.seconds).map_err(|_| out())?;
    let nanos = u64::try_from(time.nanos).map_err(|_| out())?;
    if seconds > SECONDS_MAX || nanos >= 1_000_000_000 {
        return Err(out());
    }
    Ok(WallTime(seconds * 1_000 + nanos / 1_000_000))
}

/// Returns the value as a string. On the wire, an empty string stands for no value.
pub fn text_or_empty(value: Option<&impl ToString>) -> String {
    value.map(ToString::to_string).unwrap_or_default()
}

/// Reads an optional value from a string, which is empty for `None`. `read` checks the bounds.
pub fn value_or_none<T>(
    text: &str,
    read: impl FnOnce(&str) -> Result<T, OutOfBounds>,
) -> Result<Option<T>, OutOfBounds> {
    (!text.is_empty()).then(|| read(text)).transpose()
}

/// An enum of the ledger whose variants have the same names on the wire.
#[doc(hidden)]
pub trait WireEnum: Sized {
    /// Returns the variant's number on the wire.
    fn number(self) -> i32;
    /// `None` for `Unspecified`, and for a value that this build does not know.
    fn from_number(number: i32) -> Option<Self>;

    /// `None` for `Unspecified`. A value that this build does not know is refused.
    fn or_none(number: i32, unknown: OutOfBounds) -> Result<Option<Self>, OutOfBounds> {
        (number != 0)
            .then(|| Self::from_number(number).ok_or(unknown))
            .transpose()
    }
}

macro_rules! wire_enums {
    ($($ledger:ident = $wire:ty { $($variant:ident)* })*) => {$(
        impl From<$ledger> for $wire {
            fn from(value: $ledger) -> $wire {
                match value {
                    $($ledger::$variant => <$wire>::$variant,)*
                }
            }
        }

        impl WireEnum for $ledger {
            fn number(self) -> i32 {
                <$wire>::from(self).into()
            }

            fn from_number(number: i32) -> Option<$ledger> {
                match <$wire>::try_from(number).ok()? {
                    <$wire>::Unspecified => None,
                    $(<$wire>::$variant => Some($ledger::$variant),)*
                }
            }
        }
    )*};
}

wire_enums! {
    PersonReason = v1::PersonReason {
        Question OpenDispute RepeatDiffers MoneyReturned Failed NoMethod UnknownCustomer MethodBlocked
        AccountRefused OtherAccount Held Stalled NoWorker ChargesPaused ApplicationSilent
        ReconcileFinding RefundFailed PendingPayment InvoiceChanged NoPaymentFound LateReturn
        UnrecordedNews BeginRefused
    }
    UnpaidCause = v1::UnpaidCause {
        Declined LackOfFunds AuthenticationNeeded MethodCondemned AmountRefused RequestRefused
        NoMethod UnknownCustomer MethodBlocked AccountRefused OtherPaymentRunning Temporary Held
    }
    InvoiceStatus = v1::InvoiceStatus {
        Pending Processing Charging InDoubt Waiting Paid Failed Review Cancelled
    }
    Finality = v1::Finality { None Sticky SoleSend Object NoObject }
    Bound = v1::rejection::Bound {
        SessionsOpen LeasesPerSession WaitersPerInvoice WaitersPerSession ProvidersPaused
        ChargesPerInvoice
    }
    MembershipReason = v1::rejection::MembershipReason {
        IdUsed NotAMember WrongRole Lags EvenVoters NoMajority InProgress
    }
    Owner = v1::Owner { Operator Api Source }
    StopReason = v1::StopReason { RowClosed PaymentRunning RowRepeated }
    NextStepKind = v1::NextStepKind {
        AcceptRise DecideVoidRow AwaitVoidRow
        ResolveAttempt Refund ConfirmOrStrike ListPayment CheckDispute RecordLostEntries StateDebt
        SplitPayment TakeShare KeepOrRefund ExplainRefund AwaitDispute AcceptNewRules
        CheckRepeats CheckLostChange StateTotal
    }
    ReviewReason = v1::ReviewReason {
        Unanswered SecondCharge OtherSum AttemptNotOpen WasCancelled NotSubmitted RowRaised VoidRow
        LostChange
    }
    VoidReason = v1::VoidReason { Struck Undone Reversed OtherCustomer SecondId SamePayment }
    ActionKind = v1::ActionKind {
        Transfer MarkPaid CreditNote Refund Dispute Split Strike Keep Cancellation Correction Answer
        Rise VoidRow StillOwed Charged Reopening
    }
    UndoWarning = v1::UndoWarning { MoneyMovedSince NotByOperator }
}

/// Reads the status that a list is filtered by. Unspecified means every status.
pub fn status_filter(status: i32) -> Result<Option<InvoiceStatus>, OutOfBounds> {
    match status {
        0 => Ok(None),
        _ => status_from_wire(status).map(Some),
    }
}

/// Reads the status of an invoice. Unspecified is refused.
pub fn status_from_wire(status: i32) -> Result<InvoiceStatus, OutOfBounds> {
    InvoiceStatus::from_number(status).ok_or(OutOfBounds::new("status", "one of InvoiceStatus"))
}

/// Reads the proof that a decline is final: why no other request with its idempotency key can
/// succeed. Unspecified means that there is no proof. An unknown value is refused.
pub fn finality_from_wire(finality: i32) -> Result<Finality, OutOfBounds> {
    let unknown = OutOfBounds::new("declined.finality", "one of Finality");
    Ok(Finality::or_none(finality, unknown)?.unwrap_or(Finality::None))
}

impl From<AttemptState> for v1::AttemptState {
    fn from(state: AttemptState) -> v1::AttemptState {
        match state {
            AttemptState::Open => v1::AttemptState::Open,
            // The first release does not know withdrawn attempts. Its clients treat them as closing
            // and send no charge. Newer clients read the field `withdrawn`.
            AttemptState::Closing | AttemptState::Withdrawn => v1::AttemptState::Closing,
            AttemptState::Settled => v1::AttemptState::Settled,
            AttemptState::Declined => v1::AttemptState::Declined,
            AttemptState::Cancelled => v1::AttemptState::Cancelled,
        }
    }
}

impl From<SessionView> for v1::Session {
    fn from(session: SessionView) -> v1::Session {
        v1::Session {
            session_id: session.session.as_bytes().to_vec(),
            holder: session.holder.to_string(),
            ttl_ms: session.ttl_ms,
            expires_in_ms: session.expires_in_ms.unwrap_or(0),
        }
    }
}

impl From<LeaseView> for v1::Lease {
    fn from(lease: LeaseView) -> v1::Lease {
        v1::Lease {
            invoice_id: lease.invoice.to_string(),
            token: lease.token.0,
            holder: lease.holder.to_string(),
            session_id: lease.session.as_bytes().to_vec(),
            expires_in_ms: lease.expires_in_ms,
        }
    }
}

impl From<&Terms> for v1::ChargeTerms {
    fn from(terms: &Terms) -> v1::ChargeTerms {
        v1::ChargeTerms {
            provider: terms.provider.to_string(),
            account: terms.account.to_string(),
            live: terms.live,
            fingerprint: terms.fingerprint.as_bytes().to_vec(),
            valid_for_ms: terms.valid_for.get(),
            in_flight_max_ms: terms.in_flight_max.get(),
            can_look_up: terms.can_look_up,
            sticky: terms.sticky,
        }
    }
}

impl TryFrom<v1::ChargeTerms> for Terms {
    type Error = OutOfBounds;
    fn try_from(terms: v1::ChargeTerms) -> Result<Terms, OutOfBounds> {
        Ok(Terms {
            provider: ProviderId::new(&terms.provider)?,
            account: AccountId::new(&terms.account)?,
            live: terms.live,
            fingerprint: Fingerprint::new(&terms.fingerprint)?,
            valid_for: ValidForMs::new(terms.valid_for_ms)?,
            in_flight_max: InFlightMs::new(terms.in_flight_max_ms)?,
            can_look_up: terms.can_look_up,
            sticky: terms.sticky,
        })
    }
}

impl From<ChargeAttempt> for v1::ChargeAttempt {
    fn from(attempt: ChargeAttempt) -> v1::ChargeAttempt {
        v1::ChargeAttempt {
            number: attempt.number.get(),
            idempotency_key: attempt.idempotency_key.to_string(),
            withdrawn: attempt.state == AttemptState::Withdrawn,
            token: attempt.token.0,
            send_within_ms: attempt.send_within_ms,
            provider_object: text_or_empty(attempt.provider_object.as_ref()),
            taken_over: attempt.taken_over,
            state: v1::AttemptState::from(attempt.state).into(),
            terms: attempt.terms.as_deref().map(v1::ChargeTerms::from),
            look_up_in_ms: attempt.look_up_in_ms,
        }
    }
}

impl From<Leased> for v1::AcquireLeaseResponse {
    fn from(leased: Leased) -> v1::AcquireLeaseResponse {
        v1::AcquireLeaseResponse {
            lease: Some(leased.lease.into()),
            open_attempt: leased.open_attempt.map(|open| Box::new((*open).into())),
        }
    }
}

impl From<Bill> for v1::Invoice {
    fn from(bill: Bill) -> v1::Invoice {
        v1::Invoice {
            invoice_id: bill.invoice.to_string(),
            customer_id: bill.customer.to_string(),
            amount_minor: amount_to_wire(bill.amount),
            currency: bill.currency.to_string(),
            due_at: Some(timestamp(bill.due_at)),
            priority: bill.priority.get().into(),
        }
    }
}

impl TryFrom<v1::Invoice> for SubmitInvoice {
    type Error = OutOfBounds;
    fn try_from(invoice: v1::Invoice) -> Result<SubmitInvoice, OutOfBounds> {
        Ok(SubmitInvoice {
            invoice: InvoiceId::new(&invoice.invoice_id)?,
            customer: CustomerId::new(&invoice.customer_id)?,
            amount: amount_from_wire(invoice.amount_minor)?,
            currency: Currency::new(&invoice.currency)?,
            due_at: invoice
                .due_at
                .as_ref()
                .map(|due| wall_time(due, "due_at"))
                .transpose()?,
            priority: Priority::new(invoice.priority.into())?,
        })
    }
}

impl From<Claimed> for v1::ClaimInvoicesResponse {
    fn from(claimed: Claimed) -> v1::ClaimInvoicesResponse {
        v1::ClaimInvoicesResponse {
            claimed: claimed.leased.into_iter().map(claimed_to_wire).collect(),
            next_due_in_ms: claimed.next_due_in_ms.unwrap_or(0),
        }
    }
}

fn claimed_to_wire(claimed: ClaimedInvoice) -> v1::claim_invoices_response::ClaimedInvoice {
    v1::claim_invoices_response::ClaimedInvoice {
        lease: Some(claimed.lease.into()),
        invoice: Some(claimed.bill.into()),
        open_attempt: claimed.open_attempt.map(v1::ChargeAttempt::from),
    }
}

/// Translates an invoice as it was after the log entry `applied_index`. Adds the note for
/// operators. An invoice without a debt gets an `Invoice` with only its id.
#[must_use]
pub fn invoice_to_wire(view: InvoiceView, applied_index: u64) -> v1::GetInvoiceResponse {
    let note = note(&view);
    let tried_again =
        matches!(view.status, InvoiceStatus::Pending | InvoiceStatus::InDoubt) || view.awaits_debt;
    v1::GetInvoiceResponse {
        charge_references: texts(&view.charge_references),
        struck_references: texts(&view.struck_references),
        last_terms: view.last_terms.as_deref().map(v1::ChargeTerms::from),
        next_attempt_in_ms: if tried_again { view.next_try_in_ms } else { 0 },
        reason: text_or_empty(view.reason.as_ref()),
        // An id that was leased or charged without being submitted.
        invoice: Some(match view.bill {
            Some(bill) => bill.into(),
            None => v1::Invoice {
                invoice_id: view.invoice.to_string(),
                ..v1::Invoice::default()
            },
        }),
        status: v1::InvoiceStatus::from(view.status).into(),
        lease: view.lease.map(v1::Lease::from),
        open_attempt: view.open_attempt.map(v1::ChargeAttempt::from),
        charge_reference: text_or_empty(view.charge_reference.as_ref()),
        attempts: view.attempts,
        applied_index,
        note,
    }
}

fn texts(references: &[Reference]) -> Vec<String> {
    references.iter().map(ToString::to_string).collect()
}

pub(crate) fn amount_to_wire(amount: AmountMinor) -> i64 {
    // An amount is at most 10^12.
    amount.get() as i64
}

/// Reads an amount in minor units. Refuses zero, a negative amount and one above the ledger's
/// limit.
pub(crate) fn amount_from_wire(amount: i64) -> Result<AmountMinor, OutOfBounds> {
    // Zero stands for a negative amount here, because it is out of bounds as well.
    AmountMinor::new(u64::try_from(amount).unwrap_or(0))
}

/// Reads an optional amount. Zero stands for no amount.
pub(crate) fn amount_or_none(amount: i64) -> Result<Option<AmountMinor>, OutOfBounds> {
    (amount != 0).then(|| amount_from_wire(amount)).transpose()
}

/// Reads a payment. A zero amount and an empty currency mean those of the invoice.
pub(crate) fn charged_from_wire(
    reference: &str,
    amount_minor: i64,
    currency: &str,
) -> Result<Charged, OutOfBounds> {
    Ok(Charged {
        reference: Reference::new(reference)?,
        amount: amount_or_none(amount_minor)?,
        currency: value_or_none(currency, Currency::new)?,
    })
}

fn sum_to_wire(charged: &Charged) -> (i64, String) {
    (
        charged.amount.map(amount_to_wire).unwrap_or_default(),
        text_or_empty(charged.currency.as_ref()),
    )
}

impl From<&AttemptOutcome> for wire::Outcome {
    fn from(outcome: &AttemptOutcome) -> wire::Outcome {
        match outcome {
            AttemptOutcome::Charged(charged) => {
                let (amount_minor, currency) = sum_to_wire(charged);
                wire::Outcome::Charged(wire::Charged {
                    reference: charged.reference.to_string(),
                    amount_minor,
                    currency,
                })
            }
            AttemptOutcome::Declined {
                code,
                retryable,
                finality,
            } => wire::Outcome::Declined(wire::Declined {
                code: code.to_string(),
                retryable: *retryable,
                finality: v1::Finality::from(*finality).into(),
            }),
            AttemptOutcome::LookedUp(None) => wire::Outcome::LookedUp(wire::LookedUp::default()),
            AttemptOutcome::LookedUp(Some(charged)) => {
                let (amount_minor, currency) = sum_to_wire(charged);
                let reference = Some(charged.reference.to_string());
                wire::Outcome::LookedUp(wire::LookedUp {
                    reference,
                    amount_minor,
                    currency,
                })
            }
            AttemptOutcome::Cancelled { object } => wire::Outcome::Cancelled(wire::Cancelled {
                object: object.to_string(),
            }),
            AttemptOutcome::Pending { expected_by } => wire::Outcome::Pending(wire::Pending {
                expected_by: Some(timestamp(*expected_by)),
            }),
            AttemptOutcome::Unknown { detail } => wire::Outcome::Unknown(wire::Unknown {
                detail: text_or_empty(detail.as_ref()),
            }),
            AttemptOutcome::NotCharged(ended) => {
                wire::Outcome::NotCharged(not_charged_to_wire(ended))
            }
            AttemptOutcome::Undecided { detail } => wire::Outcome::Undecided(wire::Undecided {
                detail: text_or_empty(detail.as_ref()),
            }),
        }
    }
}

impl TryFrom<wire::Outcome> for AttemptOutcome {
    type Error = OutOfBounds;
    fn try_from(outcome: wire::Outcome) -> Result<AttemptOutcome, OutOfBounds> {
        Ok(match outcome {
            wire::Outcome::Charged(wire::Charged {
                reference,
                amount_minor,
                currency,
            }) => AttemptOutcome::Charged(charged_from_wire(&reference, amount_minor, &currency)?),
            wire::Outcome::Declined(wire::Declined {
                code,
                retryable,
                finality,
            }) => AttemptOutcome::Declined {
                code: DeclineCode::new(&code)?,
                retryable,
                finality: finality_from_wire(finality)?,
            },
            wire::Outcome::LookedUp(wire::LookedUp {
                reference: None, ..
            }) => AttemptOutcome::LookedUp(None),
            wire::Outcome::LookedUp(wire::LookedUp {
                reference: Some(reference),
                amount_minor,
                currency,
            }) => {
                // An empty reference is refused. It must never mean that no payment was found.
                AttemptOutcome::LookedUp(Some(charged_from_wire(
                    &reference,
                    amount_minor,
                    &currency,
                )?))
            }
            wire::Outcome::Cancelled(wire::Cancelled { object }) => AttemptOutcome::Cancelled {
                object: ObjectId::new(&object)?,
            },
            wire::Outcome::Pending(wire::Pending { expected_by }) => AttemptOutcome::Pending {
                expected_by: wall_time(
                    &expected_by.ok_or(OutOfBounds::new("pending.expected_by", "set"))?,
                    "pending.expected_by",
                )?,
            },
            wire::Outcome::Unknown(wire::Unknown { detail }) => AttemptOutcome::Unknown {
                detail: value_or_none(&detail, Detail::new)?,
            },
            wire::Outcome::Undecided(wire::Undecided { detail }) => AttemptOutcome::Undecided {
                detail: value_or_none(&detail, Detail::new)?,
            },
            wire::Outcome::NotCharged(ended) => {
                AttemptOutcome::NotCharged(Box::new(not_charged_from_wire(&ended)?))
            }
        })
    }
}

fn not_charged_to_wire(ended: &NotCharged) -> wire::NotCharged {
    let waits: Vec<RetryInMs> = match &ended.retry {
        Retry::Never => Vec::new(),
        Retry::After(waits) => waits.clone().into(),
        Retry::Uncounted(wait) => vec![*wait],
    };
    wire::NotCharged {
        code: ended.code.to_string(),
        reason: text_or_empty(ended.reason.as_ref()),
        finality: v1::Finality::from(ended.finality).into(),
        retry_in_ms: waits.into_iter().map(RetryInMs::get).collect(),
        uncounted: matches!(ended.retry, Retry::Uncounted(_)),
    }
}

fn not_charged_from_wire(ended: &wire::NotCharged) -> Result<NotCharged, OutOfBounds> {
    let waits = ended
        .retry_in_ms
        .iter()
        .map(|wait| RetryInMs::new(*wait))
        .collect::<Result<Vec<_>, _>>()?;
    Ok(NotCharged {
        code: DeclineCode::new(&ended.code)?,
        reason: value_or_none(&ended.reason, Detail::new)?,
        finality: finality_from_wire(ended.finality)?,
        retry: match waits.as_slice() {
            [] if ended.uncounted => {
                return Err(OutOfBounds::new("retry_in_ms", "set where uncounted is"));
            }
            [] => Retry::Never,
            [first, ..] if ended.uncounted => Retry::Uncounted(*first),
            [..] => Retry::After(RetryWaits::new(waits)?),
        },
    })
}

/// Reads the terms of a BeginCharge. Without terms, those of a manual charge apply.
pub(crate) fn terms_or_manual(terms: Option<v1::ChargeTerms>) -> Result<Arc<Terms>, OutOfBounds> {
    terms
        .map_or_else(|| Ok(Terms::manual()), Terms::try_from)
        .map(Arc::new)
}

/// Returns a function for `map_err` that replaces the field name in an error with `field`.
pub(crate) fn in_field(field: &'static str) -> impl Fn(OutOfBounds) -> OutOfBounds {
    move |out| OutOfBounds {
        field: field.into(),
        ..out
    }
}
