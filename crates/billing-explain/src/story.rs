//! The state and the audit records of an invoice as sentences for a clerk. They say "billingd"
//! and "charge", and leave out workers, attempts, leases, tokens and keys.

use std::iter;

use billing_proto::v1::{self, InvoiceStatus};
use billing_types::{
    ActionKind, AuditEvent, AuditRecord, CHAIN_START, EntryKind, FencingToken, Reference,
    Resolution, VoidRowAnswer,
};
use jiff::tz::TimeZone;

use crate::advice::{Advice, advice_for};
use crate::audience::Audience;
use crate::books;
use crate::cause::Cause;
use crate::collection::{case_sentence, invoice_step};
use crate::decline::{self, Remedy, last_decline};
use crate::facts::InvoiceFacts;
use crate::invoice::{due, is_by_bank};
use crate::journal::{dispute_sentence, grace_sentence, refund_reason};
use crate::question::{has_higher_amount, key_list, plain_reason, question};
use crate::schedule::{next_charge, next_charge_sentence};
use crate::text::{customer_name, id_argument, local, local_stamp, money, span};
use crate::{own_charge, own_payment};

/// The gate's code for an attempt that waits for the customer to complete 3-D Secure.
const AWAITS_CUSTOMER: &str = "awaits_customer";

/// One thing that happened to an invoice, perhaps several times in a row.
pub struct Event {
    pub first_at: prost_types::Timestamp,
    /// `first_at` in the reader's time zone.
    pub local_time: String,
    /// The actor of the first audit record.
    pub first_actor: String,
    pub text: String,
    pub count: u64,
}

impl Event {
    /// The text, and how often it happened if that is more than once.
    pub fn text_with_count(&self) -> String {
        match self.count {
            1 => self.text.clone(),
            count => format!("{} This happened {count} times.", self.text),
        }
    }
}

/// Turns audit records into sentences, oldest first. Leaves out the records that make no difference
/// to the customer, and merges equal sentences in a row.
pub fn events(records: &[v1::AuditRecord], state: &InvoiceFacts, zone: &TimeZone) -> Vec<Event> {
    events_for(Audience::Operator, records, state, zone)
}

/// As [`events`], with the reasons of workers as this audience reads them.
pub fn events_for(
    audience: Audience,
    records: &[v1::AuditRecord],
    state: &InvoiceFacts,
    zone: &TimeZone,
) -> Vec<Event> {
    // The words of an application or a person stay, even if they sound technical.
    let audience = if state.has_own_charges() {
        Audience::Operator
    } else {
        audience
    };
    let mut events: Vec<Event> = Vec::new();
    for (nth, record) in records.iter().enumerate() {
        let text = match AuditRecord::from_canonical(&record.canonical, CHAIN_START) {
            Ok(decoded) if is_told_by_neighbour(&decoded.what, records, nth) => None,
            Ok(decoded) => lease_sentence(state, &decoded.what)
                .or_else(|| own_charge_sentence(state, &decoded.what))
                .or_else(|| sentence(audience, decoded, state, zone)),
            // A newer server has kinds of records that this program cannot decode.
            Err(_) => Some(format!("{}: {}", record.what, record.detail)),
        };
        let Some(text) = text else { continue };
        let first_at = record.wall_time.unwrap_or_default();

        match events.last_mut() {
            Some(last) if last.text == text => last.count += 1,
            _ => events.push(Event {
                first_at,
                local_time: local_stamp(&first_at, zone),
                first_actor: record.actor.clone(),
                text,
                count: 1,
            }),
        }
    }
    events
}

/// Whether the event of `records[nth]` is a strike that only follows from an undo or a won dispute.
/// The ledger audits both in one command, for readers that know only strikes.
fn is_told_by_neighbour(event: &AuditEvent, records: &[v1::AuditRecord], nth: usize) -> bool {
    let AuditEvent::PaymentStruck { reference, .. } = event else {
        return false;
    };
    let neighbour = |other: Option<usize>| {
        let record = records.get(other?)?;
        let is_same_command = record.cluster_time_ms == records[nth].cluster_time_ms;
        crate::audit::event(record).filter(|_| is_same_command)
    };
    matches!(
        neighbour(nth.checked_sub(1)),
        Some(AuditEvent::Undone { .. })
    ) || matches!(neighbour(Some(nth + 1)), Some(AuditEvent::DisputeWon { id }) if id == *reference)
}

/// Says what an undo has taken back, without a full stop.
fn undone(action: ActionKind, entry: Option<&Reference>) -> String {
    let what = match (action, entry) {
        (ActionKind::Cancellation, _) => "the cancellation".to_owned(),
        (ActionKind::Keep, None) => "the decision to keep what was paid".to_owned(),
        // The record does not say whether it was a total, or the sums of an upgrade.
        (ActionKind::Answer, None) => "the answer about the invoice's sums".to_owned(),
        (_, None)
        | (
            ActionKind::Rise | ActionKind::VoidRow | ActionKind::StillOwed | ActionKind::Reopening,
            _,
        ) => {
            format!("the {}", action.word())
        }
        (ActionKind::MarkPaid, Some(id)) => format!("the marking as paid by \"{id}\""),
        (ActionKind::Split, Some(id)) => format!("a split of \"{id}\""),
        (ActionKind::Strike, Some(id)) => format!("the voiding of \"{id}\", so it counts again"),
        (ActionKind::Keep, Some(id)) => format!("the decision to keep \"{id}\""),
        (ActionKind::Charged, Some(id)) => format!("the resolution as charged by \"{id}\""),
        (ActionKind::Correction, Some(id)) => format!("the correction of \"{id}\""),
        (ActionKind::Answer, Some(id)) => format!("the answer about \"{id}\""),
        (
            ActionKind::Transfer
            | ActionKind::CreditNote
            | ActionKind::Refund
            | ActionKind::Dispute,
            Some(id),
        ) => format!("the {} \"{id}\"", action.word()),
    };
    format!("A person undid {what}")
}

/// Ends a sentence, with the words of an operator, a worker or the provider if there are any.
fn citing(sentence: &str, words: Option<impl ToString>) -> String {
    match words {
        Some(words) => format!(
            "{sentence}: \"{}\".",
            words.to_string().trim_end_matches('.')
        ),
        None => format!("{sentence}."),
    }
}

/// None: the id is an invoice, whose leases make no difference to the customer.
fn lease_sentence(state: &InvoiceFacts, event: &AuditEvent) -> Option<String> {
    if !state.is_only_leased() {
        return None;
    }
    Some(match event {
        AuditEvent::Acquired { holder, .. } => format!("\"{holder}\" got the lease."),
        AuditEvent::Released { holder } => format!("\"{holder}\" released the lease."),
        AuditEvent::LeaseEnded { holder } => format!("The lease of \"{holder}\" ended."),
        AuditEvent::LeaseExpired { holder } | AuditEvent::SessionLost { holder, .. } => {
            format!("The lease of \"{holder}\" ended without a release.")
        }
        AuditEvent::ForceReleased { reason, holder } => citing(
            &format!("A person took the lease from \"{holder}\""),
            Some(reason),
        ),
        _ => return None,
    })
}

/// None: workers charge the invoice, or [`sentence`] is true for this event too.
fn own_charge_sentence(state: &InvoiceFacts, event: &AuditEvent) -> Option<String> {
    state.own_charge()?;
    let (sentence, cited) = own_charge::event(event)?;
    Some(citing(&sentence, cited))
}

/// None: the record makes no difference to the customer.
fn sentence(
    audience: Audience,
    record: AuditRecord,
    state: &InvoiceFacts,
    zone: &TimeZone,
) -> Option<String> {
    const UNPROVEN: &str = " An earlier request could still succeed, so the charge stayed open.";
    let currency = state.currency_code();
    Some(match record.what {
        AuditEvent::Submitted {
            customer,
            amount,
            currency,
        } => {
            let sum = money(amount.get().into(), currency.as_str());
            let customer = customer_name(customer.as_str());
            format!("The invoice was submitted: {sum} for customer {customer}.")
        }
        AuditEvent::Corrected {
            amount, currency, ..
        } => {
            let sum = money(amount.get().into(), currency.as_str());
            format!("The invoice was corrected. Its amount was then {sum}.")
        }
        AuditEvent::Begun => "A charge began.".into(),
        AuditEvent::TakenOver => "The same charge was continued.".into(),
        // Without a lease, the report may be an operator's. Then `Resolved` follows and says so.
        AuditEvent::Charged { reference } if record.token == FencingToken::NONE => {
            format!("Payment {reference} was recorded.")
        }
        AuditEvent::Charged { reference } => format!("The provider confirmed payment {reference}."),
        AuditEvent::Declined { code, proven, .. } => {
            let open = if proven { "" } else { UNPROVEN };
            format!("The provider declined the charge ({code}).{open}")
        }
        AuditEvent::NotCharged {
            code,
            reason,
            proven,
            retry_in,
            counted,
            ..
        } => {
            let what = if counted && is_by_bank(code.as_str()) {
                // A worker's reason is the provider's message, which addresses the cardholder. That
                // of an own charge names the failed payment.
                let reason = reason.filter(|_| state.has_own_charges());
                citing(
                    &format!("The provider declined the charge ({code})"),
                    reason,
                )
            } else {
                let reason = reason.map(|reason| audience.reason(reason.as_str()));
                citing(&format!("The charge was not made ({code})"), reason)
            };
            let next = match (proven, retry_in) {
                (false, _) => UNPROVEN.into(),
                (true, Some(wait)) => {
                    format!(" A retry was set for {} later.", span(wait.get()))
                }
                (true, None) => String::new(),
            };
            what + &next
        }
        AuditEvent::LookedUpNone { counts: true } => {
            "billingd asked the provider, which had no payment.".into()
        }
        AuditEvent::LookedUpNone { counts: false } => {
            "billingd asked the provider, which had no payment yet.".into()
        }
        AuditEvent::ObjectCancelled { object } => {
            format!("Payment {object} was cancelled at the provider.")
        }
        AuditEvent::Pending { expected_by } => format!(
            "The provider was still processing the payment. The next check was set for {}.",
            local(expected_by.0, zone)
        ),
        AuditEvent::Unknown { detail } => citing(
            "The provider gave no clear answer",
            detail.map(|detail| audience.reason(detail.as_str())),
        ),
        AuditEvent::Postponed { reason } if record.decision().is_some() => {
            let (first, rest) = reason.as_str().split_at_checked(1).unwrap_or_default();
            format!("{}{}.", first.to_uppercase(), rest.trim_end_matches('.'))
        }
        AuditEvent::Postponed { reason } => citing(
            "The charge was put off",
            Some(audience.reason(reason.as_str())),
        ),
        AuditEvent::LeaseExpired { .. } | AuditEvent::SessionLost { .. } => {
            "The work on the invoice was interrupted.".into()
        }
        AuditEvent::ForceReleased { reason, .. } => {
            citing("A person stopped the work on the invoice", Some(reason))
        }
        AuditEvent::Resolved { verdict, evidence } => {
            let decision = match verdict {
                Resolution::Charged(charged) => {
                    format!("A person confirmed payment {}", charged.reference)
                }
                Resolution::NotCharged => "A person confirmed that no money moved".into(),
            };
            citing(&decision, Some(evidence))
        }
        AuditEvent::MarkedPaid { reference } => citing(
            "A person recorded a payment made another way",
            Some(reference),
        ),
        AuditEvent::PaymentStruck {
            reference,
            evidence,
        } => citing(
            &format!("Entry {reference} was voided, so it no longer counts"),
            Some(evidence),
        ),
        AuditEvent::ObjectForgotten { object, evidence } => citing(
            &format!("A person recorded that the provider no longer knows {object}"),
            Some(evidence),
        ),
        AuditEvent::WithdrawalAsked { reason } => {
            citing("A person asked to cancel the open payment", reason)
        }
        AuditEvent::InvoiceCancelled { reason } => citing("The invoice was cancelled", reason),
        AuditEvent::Requeued { reason } => citing("The invoice was reopened for charging", reason),
        AuditEvent::RetriedNow { reason } => citing("The retry was brought forward", reason),
        AuditEvent::PutInReview { reason } => {
            format!(
                "The invoice was set aside for review: {}.",
                plain_reason(reason)
            )
        }
        AuditEvent::EntryRecorded {
            id,
            kind,
            amount,
            currency,
        } => {
            let sum = match (amount, currency) {
                (1.., Some(currency)) => money(amount.into(), currency.as_str()),
                _ => "an unknown amount".into(),
            };
            match kind {
                EntryKind::Payment => format!("Payment {id} was for {sum}."),
                EntryKind::Transfer => format!("The amount of \"{id}\" is {sum}."),
                EntryKind::CreditNote => format!("Credit note {id} lowered the invoice by {sum}."),
                EntryKind::Refund { payment } => {
                    format!("Refund {id} gave back {sum} of payment {payment}.")
                }
                EntryKind::Dispute { payment } => {
                    format!("A bank took back {sum} of payment {payment} ({id}).")
                }
            }
        }
        AuditEvent::DisputeOpened {
            id,
            payment,
            amount,
            currency: named,
        } => {
            let currency = named.as_ref().map_or(currency, |named| named.as_str());
            let sum = money(amount.get().into(), currency);
            format!("The customer opened a dispute about {sum} of payment {payment} ({id}).")
        }
        AuditEvent::OtherCustomerPaid { payment, customer } => format!(
            "Payment {payment} names this invoice, but customer {customer} made it, who is not known as the payer."
        ),
        AuditEvent::PaymentDisowned { payment, evidence } => citing(
            &format!("A person said that payment {payment} is not for this invoice"),
            Some(evidence),
        ),
        AuditEvent::DisputeWon { id } => {
            format!("The dispute {id} was won, so you keep that money.")
        }
        AuditEvent::Undone {
            action,
            entry,
            reason,
        } => citing(&undone(action, entry.as_ref()), reason),
        AuditEvent::EntryCorrected {
            id,
            amount,
            currency: named,
            reason,
        } => {
            let currency = named.as_ref().map_or(currency, |named| named.as_str());
            let sum = money(amount.get().into(), currency);
            citing(
                &format!("Entry \"{id}\" was corrected, and then counted with {sum}"),
                reason,
            )
        }
        AuditEvent::RefundExplained {
            refund,
            gift,
            returned,
        } => {
            let purpose = match (gift, returned) {
                (_, 0) => "was a gift".to_owned(),
                (0, _) => "returned an overpayment".to_owned(),
                _ => format!(
                    "returned an overpayment of {}, and that the other {} were a gift",
                    money(returned.into(), currency),
                    money(gift.into(), currency)
                ),
            };
            format!("A person said that refund {refund} {purpose}.")
        }
        AuditEvent::NewRulesAccepted => {
            "A person accepted the sums that an upgrade gave the invoice.".into()
        }
        AuditEvent::RowChanged { open: 0 } => {
            "Your database showed that nothing was open any more.".into()
        }
        AuditEvent::RowChanged { open } => {
            format!(
                "Your database showed {} as open.",
                money(open.into(), currency)
            )
        }
        AuditEvent::RiseAccepted { open, by_limit } => {
            let who = if by_limit {
                "The limit in billing.toml"
            } else {
                "A person"
            };
            let sum = money(open.get().into(), currency);
            format!("{who} accepted the higher amount of {sum}.")
        }
        AuditEvent::VoidRowDecided { answer } => match answer {
            VoidRowAnswer::Move { to } => {
                format!("A person said that invoice {to} has replaced this one.")
            }
            VoidRowAnswer::Refund => {
                "A person said that the invoice is void, so its money goes back.".into()
            }
            VoidRowAnswer::Archived => "A person said that the invoice is only archived.".into(),
        },
        AuditEvent::AttemptOutdated => {
            "The open amount changed during a charge, so that charge had to be cancelled.".into()
        }
        AuditEvent::PaymentSplit {
            payment,
            to,
            amount,
        } => {
            let share = match amount {
                0 => "nothing".to_owned(),
                amount => money(amount.into(), currency),
            };
            format!("A person gave {share} of payment {payment} to invoice {to}.")
        }
        AuditEvent::DefaultMethodChosen => "A person chose the default payment method.".into(),
        AuditEvent::DebtTakenBack => {
            "The provider knew no such customer, so the id was freed.".into()
        }
        AuditEvent::ChargeRequested => "An application asked for the charge.".into(),
        AuditEvent::RepeatDiffered { keys, .. } if has_higher_amount(&keys) => {
            "A job's call was refused, because it asked for more than the lowered debt.".to_owned()
        }
        AuditEvent::RepeatDiffered { payment, keys } => format!(
            "A job's call got payment {payment}, although its metadata differed in {}.",
            key_list(&keys)
        ),
        AuditEvent::LostChangeFound(change) => format!("billingd was restored, and {change}."),
        AuditEvent::DueConfirmed { amount } => format!(
            "A person confirmed that {} is still owed.",
            money(amount.get().into(), currency)
        ),
        AuditEvent::RepeatsAccepted => "A person checked the calls with other metadata.".into(),
        AuditEvent::CustomerAttemptOpened => {
            "The customer got a payment form, so retries waited.".into()
        }
        AuditEvent::Paid => "The invoice was closed as paid.".into(),
        AuditEvent::Failed => "Automatic charging ended.".into(),
        AuditEvent::Acquired { .. }
        | AuditEvent::Released { .. }
        | AuditEvent::LeaseEnded { .. }
        | AuditEvent::ObjectAttached { .. }
        | AuditEvent::WaitingEnded
        | AuditEvent::Bootstrapped { .. }
        | AuditEvent::Restored { .. }
        | AuditEvent::ChargesAllowed { .. }
        | AuditEvent::ProviderPaused { .. }
        | AuditEvent::ProviderResumed { .. }
        | AuditEvent::SessionOpened { .. }
        | AuditEvent::SessionClosed { .. }
        | AuditEvent::SessionExpired { .. }
        | AuditEvent::SourceRegistered { .. }
        | AuditEvent::UpgradeFinished { .. } => return None,
    })
}

/// Returns sentences about the invoice: who owes what, its status, its sums, and whether it used
/// test mode.
pub fn summary(state: &InvoiceFacts) -> Vec<String> {
    let sent = state.invoice_message().invoice.as_ref();
    let mut sentences = vec![match state.customer_id() {
        "" => format!(
            "No invoice was submitted under the id {}.",
            state.invoice_id()
        ),
        customer => format!(
            "Invoice {} asks customer {} for {}, due {}.",
            state.invoice_id(),
            customer_name(customer),
            state.total_text(),
            sent.map(due).unwrap_or_default()
        ),
    }];
    sentences.push(status_sentence(Audience::Operator, state));
    sentences.extend(refund_reason(state));
    sentences.extend(balance_sentences(state));
    sentences.extend(books::sentences(state));
    let disputes = state.open_disputes().iter();
    sentences.extend(disputes.map(|dispute| dispute_sentence(state, dispute)));
    if state.receipts().any(|entry| entry.test) {
        sentences.push("It has a payment in test mode, which moves no real money.".into());
    } else if state.newest_account().is_some_and(|account| !account.live) {
        sentences.push("The last charge used test mode, which moves no real money.".into());
    }
    sentences
}

/// Says in a sentence or two where the invoice stands, and why.
pub fn status_sentence(audience: Audience, state: &InvoiceFacts) -> String {
    let mut sentences = vec![standing(audience, state)];
    sentences.extend(own_payment::sentences(audience, state));
    let standing = sentences.join(" ");
    if state.api_status() == InvoiceStatus::Review {
        standing
    } else if state.awaits_total() {
        format!("{standing} It needs a decision: {}", question(state))
    } else if let Some(why) = state.why_no_amount() {
        format!("{standing} Its open amount is in question: {why}")
    } else {
        standing
    }
}

fn standing(audience: Audience, state: &InvoiceFacts) -> String {
    match state.api_status() {
        InvoiceStatus::Pending | InvoiceStatus::Processing | InvoiceStatus::Failed => {
            let unpaid = match state.sums().paid {
                0 => "It is not paid",
                _ => "It is paid in part",
            };
            let reason = decline::other_reason(audience, state);
            let mut sentences = vec![citing(unpaid, reason)];
            sentences.extend(decline::sentence(state));
            sentences.join(" ")
        }
        InvoiceStatus::Charging | InvoiceStatus::InDoubt if state.has_amount_changed() => {
            "The open amount changed during a charge. That charge may still succeed.".into()
        }
        InvoiceStatus::Charging => "A charge is in progress.".into(),
        InvoiceStatus::InDoubt => {
            "The outcome of a charge is unknown. The customer may have paid.".into()
        }
        InvoiceStatus::Waiting if state.awaits_debt() => {
            format!(
                "{} Until then nothing is charged or refunded.",
                waits_for(state)
            )
        }
        InvoiceStatus::Waiting => waits_for(state).into(),
        InvoiceStatus::Paid => match state.payment_ids().as_slice() {
            [] if state.other_money() > 0 => "It is paid, without a payment in billingd.".into(),
            [] => "It is paid.".into(),
            [only] => citing("It is paid. The payment's reference is", Some(*only)),
            all => format!("It is paid. The payments are {}.", all.join(", ")),
        },
        // Whichever tool shows an application's invoice, its reader may be a clerk.
        InvoiceStatus::Review if audience == Audience::Clerk || state.has_own_charges() => {
            format!("It needs a decision: {}", question(state))
        }
        InvoiceStatus::Review => format!("It needs an operator's decision: {}", question(state)),
        InvoiceStatus::Cancelled => "It is cancelled.".into(),
        InvoiceStatus::Unspecified => "This version of billingctl does not know its status.".into(),
    }
}

/// Says why an invoice is WAITING. The status alone does not mean that money is on its way.
pub fn waits_for(state: &InvoiceFacts) -> &'static str {
    if state.cause() == Some(Cause::LostInvoice) {
        "A restore has lost the invoice, so it must be submitted again."
    } else if state.cause() == Some(Cause::NewsOfLostAttempt) {
        "The provider reports a charge of this invoice, which a restore may have lost, so its \
         application must ask for it again."
    } else if state.awaits_debt() {
        "Its entries wait for the invoice."
    } else if state.has_payment_form() {
        "The customer has a payment form. No payment is known yet."
    } else {
        "The provider is processing the payment. That can take days."
    }
}

/// The sums that the amount and the status do not imply.
fn balance_sentences(state: &InvoiceFacts) -> Vec<String> {
    let Some(balance) = &state.balance else {
        return Vec::new();
    };
    let unless_all = |minor: u64| {
        if minor.cast_signed() == state.total_minor() {
            0
        } else {
            minor
        }
    };
    let is_plain = state.api_status() == InvoiceStatus::Paid && balance.refunded == 0;
    let paid = if is_plain {
        unless_all(balance.paid)
    } else {
        balance.paid
    };
    let to_collect = state.to_collect().map_or(0, i64::unsigned_abs);
    let open = match state.entries.as_slice() {
        [] => unless_all(to_collect),
        _ => to_collect,
    };
    // An application does not say whether a return is a chargeback or a returned debit.
    let taken_back = if state.has_own_charges() {
        "Returns have taken back"
    } else {
        "Chargebacks have taken back"
    };
    let parts = [
        ("Credit notes lower it by", balance.credited),
        (taken_back, balance.disputed),
        ("The paid amount is", paid),
        ("Refunds have given back", balance.refunded),
        ("The open amount is", open),
        ("No entry covers", balance.gap),
    ];
    parts
        .into_iter()
        .filter(|(_, minor)| *minor > 0)
        .map(|(words, minor)| format!("{words} {}.", state.amount_text(minor.cast_signed())))
        .collect()
}

/// What a worker must still cancel at the provider, and what can happen until then. None: nothing.
pub fn open_at_provider(state: &InvoiceFacts) -> Option<String> {
    if state.has_own_charges() {
        return own_charge::withdrawal(state);
    }
    let payment = match state.object_id() {
        "" => "the open payment".to_owned(),
        object => format!("payment {object}"),
    };
    if state.is_withdrawn() && state.api_status() != InvoiceStatus::Review {
        let then = match (state.attempt_outdated, state.to_collect()) {
            (true, Some(open @ 1..)) => format!(
                " Then it charges the open amount of {}.",
                state.amount_text(open)
            ),
            _ => String::new(),
        };
        return Some(format!(
            "billingd cancels {payment} at the provider, unless the money has moved already.{then}"
        ));
    }
    state.closing_object.then(|| {
        format!(
            "billingd has yet to cancel {payment} at the provider. \
             Until then the customer can complete it."
        )
    })
}

/// Says what happens next to the invoice, and what a person must do.
pub fn next_step(audience: Audience, state: &InvoiceFacts, now_ms: u64, zone: &TimeZone) -> String {
    let sentences = [
        open_at_provider(state),
        crate::deferral::sentence(state, now_ms),
        grace_sentence(state, now_ms, zone),
        decline_hint(state).map(str::to_owned),
        outlook(audience, state, now_ms, zone),
        need(audience, state, now_ms, zone),
        transfer_hint(audience, state).map(str::to_owned),
    ];
    let sentences: Vec<_> = sentences.into_iter().flatten().collect();
    sentences.join(" ")
}

/// Returns an operator's [`next_step`] as lines. Advice with several choices becomes a numbered
/// list. No line of it ends with a full stop, which could be copied with a command.
pub fn next_step_lines(state: &InvoiceFacts, now_ms: u64, zone: &TimeZone) -> Vec<String> {
    let text = next_step(Audience::Operator, state, now_ms, zone);
    let own_steps = state
        .person_reason()
        .and_then(|reason| own_charge::operator_steps(state, reason));
    let listed = iter::once(Advice::new(Audience::Operator, state))
        .chain(own_steps)
        .filter(|advice| advice.choices.len() > 1)
        .find_map(|advice| Some((text.split_once(&advice.line())?, advice)));
    let Some(((before, after), advice)) = listed else {
        return vec![text];
    };
    let lead = match advice.background {
        Some(background) => format!("{before}{background}:"),
        None => before.trim_end().to_owned(),
    };
    let mut lines = vec![lead];
    let numbered = (1..).zip(advice.choices);
    lines.extend(numbered.map(|(number, choice)| format!("  {number}. {choice}")));
    let after = after.trim_start_matches([';', ' ']);
    if !after.is_empty() {
        lines.push(after.to_owned());
    }
    lines
}

/// Says where a transfer for an unpaid row belongs. If it is typed into billingd as well, it can
/// count twice. An operator's step has that in place of its command.
fn transfer_hint(audience: Audience, state: &InvoiceFacts) -> Option<&'static str> {
    let is_idle = matches!(
        state.api_status(),
        InvoiceStatus::Pending | InvoiceStatus::Failed
    );
    let has_step = audience == Audience::Operator && state.person_reason().is_some();
    (is_idle && state.source.is_some() && state.named_step.is_none() && !has_step).then_some(
        "If a transfer comes, book it only in your application, where billingd reads it.",
    )
}

/// Says what the customer can do after the newest decline. An invoice that needs a person has that
/// in its step.
fn decline_hint(state: &InvoiceFacts) -> Option<&'static str> {
    let is_idle = matches!(
        state.api_status(),
        InvoiceStatus::Pending | InvoiceStatus::Failed
    );
    if !is_idle || state.closing_object || state.lost_a_payment() {
        return None;
    }
    match (last_decline(state), decline::remedy(state)) {
        (Some(AWAITS_CUSTOMER), _) if state.object.is_some() => {
            Some("The customer has begun 3-D Secure and can still complete it.")
        }
        (Some(AWAITS_CUSTOMER), _) => Some("The customer has abandoned 3-D Secure."),
        _ if state.person_reason().is_some() || state.deferral().is_some() => None,
        (_, Some(Remedy::PayNow)) => Some(
            "Ask the customer to pay on your site or by transfer. A retry of this card fails \
             again.",
        ),
        (_, Some(Remedy::OtherMethod)) => Some("Ask the customer for another payment method."),
        (_, Some(Remedy::Retry) | None) => None,
    }
}

/// Says what billingd does next by itself. None: a person must act first, or [`open_at_provider`]
/// says it.
fn outlook(
    audience: Audience,
    state: &InvoiceFacts,
    now_ms: u64,
    zone: &TimeZone,
) -> Option<String> {
    let reopen = match audience {
        Audience::Clerk => "reopen it.".to_owned(),
        Audience::Operator => format!(
            "billingctl invoice requeue {} --reason TEXT",
            id_argument(state.invoice_id())
        ),
    };
    Some(match state.api_status() {
        InvoiceStatus::Cancelled if state.awaits_debt() => {
            "It stays cancelled when its invoice arrives.".into()
        }
        _ if state.obstacle().is_some() || state.is_withdrawn() => return None,
        InvoiceStatus::Review => return None,
        InvoiceStatus::Pending | InvoiceStatus::Failed | InvoiceStatus::Cancelled
            if state.awaits_total() =>
        {
            "No charge follows while this question is open.".into()
        }
        InvoiceStatus::Waiting | InvoiceStatus::Paid if state.named_step.is_some() => return None,
        InvoiceStatus::Pending | InvoiceStatus::Failed if state.person_reason().is_none() => {
            case_sentence(audience, state, now_ms, zone)?
        }
        InvoiceStatus::Pending if !state.is_submitted() => return None,
        InvoiceStatus::Pending => next_charge_sentence(state, now_ms, zone),
        InvoiceStatus::Failed => "No charge follows.".into(),
        InvoiceStatus::Processing if state.is_only_leased() => {
            "A program holds a lease on this id, and may use it only as a lock.".into()
        }
        InvoiceStatus::Processing | InvoiceStatus::Charging => {
            "The invoice is being worked on. Look again in a minute.".into()
        }
        InvoiceStatus::InDoubt if state.has_own_charges() => {
            next_charge_sentence(state, now_ms, zone)
        }
        InvoiceStatus::InDoubt => look_up_sentences(state, &next_charge(state, now_ms, zone)),
        InvoiceStatus::Waiting if !state.pending_payments().is_empty() => {
            "Your application reports the outcome, and no further charge begins before that. Do \
             not ask the customer to pay again."
                .into()
        }
        InvoiceStatus::Waiting if state.has_payment_form() => {
            "If no payment comes, billingd closes the form, and the earlier status returns.".into()
        }
        InvoiceStatus::Waiting => look_up_sentences(state, "for the outcome"),
        InvoiceStatus::Paid => "billingd does not charge the customer again.".into(),
        InvoiceStatus::Cancelled if state.source.is_some() => format!(
            "No charge follows. If it is open in your database and should be charged: {reopen}"
        ),
        InvoiceStatus::Cancelled => format!("No charge follows. To charge it after all: {reopen}"),
        InvoiceStatus::Unspecified => "Use the billingctl of the cluster's version.".into(),
    })
}

/// Says who finds out what became of the open attempt. `when` ends the sentence about a look-up.
fn look_up_sentences(state: &InvoiceFacts, when: &str) -> String {
    let attempt = state.open_attempt.as_ref();
    // The ledger does not record whether a worker has begun the attempt. These are signs of one.
    let has_worker = state.source.is_some() || state.order.is_some() || state.object.is_some();
    let outlook = match attempt {
        _ if state.has_own_charges() => "Your application reports the outcome.".to_owned(),
        Some(attempt) if !attempt.can_look_up => {
            let repeat = if attempt.is_open && attempt.send_within_ms > 0 {
                " The program that began it may repeat its request with the same key."
            } else {
                ""
            };
            format!(
                "The provider cannot be asked about this charge.{repeat} Unless its outcome is \
                 reported, the invoice goes to a person, who looks for the payment at the provider."
            )
        }
        _ if has_worker => format!("billingd asks the provider {when}."),
        _ => format!(
            "A worker, or the application that began the charge, can ask the provider {when}."
        ),
    };
    format!("{outlook} Do not ask the customer to pay again.")
}

/// Says why the invoice needs a person, and what that person does. None: it needs none.
fn need(audience: Audience, state: &InvoiceFacts, now_ms: u64, zone: &TimeZone) -> Option<String> {
    let Some(step) = invoice_step(audience, state) else {
        // A PAID invoice from before the upgrade can have a gap, and has no case.
        let has_step = state.awaits_total()
            || (state.named_step.is_some() && state.api_status() != InvoiceStatus::Cancelled);
        return has_step.then(|| format!("For the operator: {}", advice_for(state)));
    };
    let step = match audience {
        Audience::Clerk => step,
        Audience::Operator => format!("For the operator: {step}"),
    };
    // `status_sentence` gives the question of a review.
    if state.api_status() == InvoiceStatus::Review {
        return Some(step);
    }
    let case = case_sentence(audience, state, now_ms, zone)?;
    Some(format!("{case} {step}"))
}

#[test]
fn no_look_up_is_promised_that_cannot_happen() {
    use billing_proto::v1;
    for status in [InvoiceStatus::InDoubt, InvoiceStatus::Waiting] {
        for (can_look_up, source, words) in [
            (false, "", "cannot be asked"),
            (false, "shop", "cannot be asked"),
            (true, "", "the application that began the charge, can ask"),
            (true, "shop", "billingd asks the provider"),
        ] {
            let mut read = v1::InvoiceBalance::default();
            source.clone_into(&mut read.source);
            let invoice = read.invoice.get_or_insert_default();
            invoice.set_status(status);
            let attempt = invoice.open_attempt.get_or_insert_default();
            attempt.terms.get_or_insert_default().can_look_up = can_look_up;
            let next = next_step(Audience::Operator, &read.into(), 0, &TimeZone::UTC);
            assert!(next.contains(words), "{next}");
            assert!(next.contains("Do not ask the customer to pay"), "{next}");
        }
    }
}
