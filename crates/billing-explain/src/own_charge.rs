//! What people read about an invoice that its application charges itself, where that differs from
//! a worker's invoice. No text here counts on a worker, on Stripe, or on a look-up by billingd.

use billing_proto::v1::{self, EntryKind, InvoiceStatus, PersonReason};
use billing_types::{ActionKind, AuditEvent, Finality, IdempotencyKey, Resolution, ReviewReason};

use crate::advice::commands::{await_dispute, correct_total, record_pending, record_refund};
use crate::advice::{Advice, advice_for};
use crate::audience::Audience;
use crate::facts::{EntryFacts, InvoiceFacts};
use crate::own_payment::{overdue_look_up, permission, unproven_look_up};
use crate::text::{flag, id_argument, in_quotes, money, quoted, span};

impl InvoiceFacts {
    /// Returns the newest attempt of an application that charges the invoice itself. None: workers
    /// may charge it.
    pub fn own_charge(&self) -> Option<&v1::OwnCharge> {
        self.message().collection.as_ref()?.own_charge.as_ref()
    }

    /// Whether the invoice's application charges it with `Begin` and `Finish`.
    pub fn has_own_charges(&self) -> bool {
        self.own_charge().is_some()
    }

    /// Names the holders of the open attempt that may still send their request. None: each has
    /// reported that its request is over, or no own attempt is open.
    pub fn running_holders(&self) -> Option<&str> {
        let own = self.own_charge().filter(|own| !own.holders_ended)?;
        self.open_attempt.as_ref()?;
        Some(&own.running_holders)
    }

    /// Whether the application looks the open attempt up when it next calls.
    pub fn awaits_look_up(&self) -> bool {
        self.open_attempt.is_some() && self.own_charge().is_some_and(|own| own.has_look_up)
    }

    /// Whether the invoice is listed as stalled, although no request can charge it now. Its
    /// application has reported "not sent", or a search has found no payment.
    pub(crate) fn is_stalled_without_charge(&self) -> bool {
        self.has_own_charges()
            && self.person_reason() == Some(PersonReason::Stalled)
            && self.open_attempt.is_none()
            && !self.is_leased
    }

    /// Returns the reference of the open attempt, if the provider has got that in place of its key.
    pub fn sent_reference(&self) -> Option<&str> {
        let own = self.own_charge().filter(|own| own.sends_reference)?;
        let key = &self.open_attempt.as_ref()?.idempotency_key;
        let attempt = own.attempts.iter().find(|attempt| attempt.key == *key)?;
        Some(&attempt.reference)
    }

    /// Returns the payments that count and were reported without the provider's id. Each has the
    /// key of its attempt as its id.
    pub fn payments_under_key(&self) -> impl Iterator<Item = &EntryFacts> {
        self.receipts()
            .filter(|entry| self.has_own_charges() && entry.key().is_some())
    }
}

impl EntryFacts {
    /// Returns the key of the payment's attempt, if the payment has that key as its id.
    pub(crate) fn key(&self) -> Option<IdempotencyKey> {
        self.id.as_str().parse().ok().filter(|_| self.own)
    }
}

/// Returns what a person confirms with "not charged". None: the invoice has no open own attempt, or
/// each of its holders has reported that its request is over.
pub fn stop_question(state: &InvoiceFacts) -> Option<String> {
    Some(format!(
        "{} was permitted to charge, and must have stopped at least {} before you searched the \
         provider's records. If it can still send its request, the customer pays twice.",
        in_quotes(state.running_holders()?),
        span(state.in_flight_ms())
    ))
}

/// Says what a person does about this reason. None: the words for any other invoice are true.
pub(crate) fn need(
    audience: Audience,
    state: &InvoiceFacts,
    reason: PersonReason,
) -> Option<String> {
    state.own_charge()?;
    Some(match (reason, audience) {
        (_, Audience::Operator) if state.asks_about_pending() => advice_for(state),
        (_, Audience::Clerk) if state.asks_about_pending() => {
            "A payment is pending, so look it up at your provider before anything else.".to_owned()
        }
        (PersonReason::Question, Audience::Operator)
            if !state.is_submitted() && state.api_status() == InvoiceStatus::Cancelled =>
        {
            "submit the invoice with its whole amount, so that billingd records the provider's news \
             about it; it stays cancelled"
                .to_owned()
        }
        (PersonReason::BeginRefused, _) => crate::refused_begin::step(audience, state)?,
        (PersonReason::UnrecordedNews, Audience::Operator) => advice_for(state),
        (PersonReason::RefundFailed, Audience::Clerk) => {
            "See whether another refund or a return has given the customer that money. If not, and \
             the customer is still to get it, refund it again, and record that with the provider's \
             id of the new refund. Then mark the failure as checked."
                .to_owned()
        }
        (PersonReason::MoneyReturned, Audience::Clerk) if state.open_attempt.is_some() => {
            "Wait until the newer charge has an outcome, and then read the new advice.".to_owned()
        }
        (PersonReason::MoneyReturned, Audience::Operator) if state.open_attempt.is_some() => {
            "let the application call charge_once for it, until the newer charge has an outcome; \
             then read the new advice"
                .to_owned()
        }
        (PersonReason::MoneyReturned, Audience::Clerk) => {
            "First look at your provider, which may present a debit again by itself. If you \
             have won the dispute, say that the return is reversed. If your provider is \
             collecting or has collected money that does not count here, mark that payment as \
             still running, and read the new advice. Otherwise retry only if the amount is still \
             owed, and the customer agrees."
                .to_owned()
        }
        (PersonReason::Stalled, Audience::Clerk) if state.is_stalled_without_charge() => {
            let lead = if state.reason.is_empty() {
                ""
            } else {
                "If the customer can remove the cause, as with a missing card, ask the customer for \
                 that or for a transfer. "
            };
            format!(
                "{lead}Your application may charge it whenever it next asks, without a retry, so \
                 defer the charge while you wait for a transfer. If it stays on the list, have the \
                 application's log checked."
            )
        }
        (PersonReason::Stalled, Audience::Clerk) if state.awaits_look_up() => {
            let why = unproven_look_up(state)
                .unwrap_or_else(|| "no look-up has settled the charge for a day".to_owned());
            format!(
                "Ask your operator to check the application's look-up, because {why}. Do not ask \
                 the customer to pay again."
            )
        }
        (PersonReason::Failed, Audience::Clerk) => {
            "Ask the customer for a transfer, or for another payment method. Retry once your \
             application can charge the customer."
                .to_owned()
        }
        (PersonReason::InvoiceChanged | PersonReason::LateReturn, Audience::Operator)
            if state.own_sum().is_some() =>
        {
            advice_for(state)
        }
        (PersonReason::InvoiceChanged, Audience::Operator) => changed(state)?,
        (PersonReason::InvoiceChanged, Audience::Clerk) if state.own_sum().is_none() => {
            "Find out what the customer owes. Refund what was too much, or have the difference \
             billed as a new invoice. Then tell your operator."
                .to_owned()
        }
        (PersonReason::OpenDispute, Audience::Operator) if state.step().is_none() => {
            format!(
                "answer the dispute at the provider before its deadline; {}",
                await_dispute(None, true)
            )
        }
        (_, Audience::Operator) => operator_steps(state, reason)?.line(),
        (_, Audience::Clerk) => return None,
    })
}

/// Returns the ways in which an operator can deal with this reason. None: it has no such list.
pub(crate) fn operator_steps(state: &InvoiceFacts, reason: PersonReason) -> Option<Advice> {
    state.own_charge()?;
    let id = id_argument(state.invoice_id());
    let pending = record_pending(state.invoice_id(), None, None);
    let retry = format!("billingctl invoice retry {id}");
    let then_charged = "the application's next charge_once then charges it";
    let other_way = format!(
        "if the customer pays another way: billingctl invoice paid {id} --reference TEXT --amount \
         AMOUNT"
    );
    let give_up = format!("to give it up: billingctl invoice cancel {id} --reason TEXT");
    let (background, choices) = match reason {
        // The ledger refuses "charged" for the id of a struck payment, unless that is pending.
        PersonReason::MoneyReturned => (
            Some("first look at your provider, which may present a debit again by itself"),
            won_disputes(state)
                .chain([
                    format!(
                        "if it is collecting or has collected money for this invoice that does not \
                     count here: {pending}; then read the new advice"
                    ),
                    format!(
                        "otherwise, only if {} and the customer agrees to a new charge: \
                     {retry}; {then_charged}",
                        state.still_owed()
                    ),
                    other_way,
                    give_up,
                ])
                .collect(),
        ),
        PersonReason::NoPaymentFound => (
            Some(
                "the look-up may have missed payments, so search your provider for this invoice \
                 yourself",
            ),
            vec![
                format!(
                    "for each payment that has succeeded: billingctl charge resolve {id} --charged \
                     PAYMENT_ID --evidence TEXT; for each that is still running: {pending}; if you \
                     find any, have the look-up corrected"
                ),
                format!(
                    "once all are recorded, or if you find none: billingctl invoice answer {id} \
                     --look-up-checked; then read the new advice"
                ),
            ],
        ),
        // An overpayment whose refund has failed is asked about again.
        PersonReason::RefundFailed if state.step().is_none() => (
            None,
            vec![
                format!(
                    "if the customer is still to get that money, and no other refund or return has \
                     given it back, refund it again, then: {}",
                    record_refund(state.invoice_id(), failed_refunds_payment(state), "AMOUNT")
                ),
                format!(
                    "once that is recorded, or if nothing is to go back: billingctl invoice answer \
                     {id} --refund-checked"
                ),
            ],
        ),
        PersonReason::Failed => (
            None,
            vec![
                format!(
                    "once the customer can pay, with another payment method after a final decline: \
                     {retry}; {then_charged}"
                ),
                other_way,
                give_up,
            ],
        ),
        PersonReason::ApplicationSilent => (
            None,
            vec![
                "let the application call charge_once for it, and read its log if it should \
                 have done so"
                    .to_owned(),
                other_way,
                give_up,
            ],
        ),
        PersonReason::Stalled if !state.is_leased => return Some(stalled(state)),
        _ => return None,
    };
    Some(Advice {
        background: background.map(str::to_owned),
        choices,
    })
}

/// Returns a step for each return that counts, for the case that no news has reported its reversal.
pub(crate) fn won_disputes(state: &InvoiceFacts) -> impl Iterator<Item = String> {
    let returns = state
        .money_back()
        .filter(|back| back.kind == EntryKind::Dispute);
    returns.map(|back| {
        format!(
            "if it shows that the return {} is reversed, as after a won dispute: billingctl invoice \
             answer {} {}; then read the new advice",
            in_quotes(back.id.as_str()),
            id_argument(state.invoice_id()),
            flag("--reversed", back.id.as_str())
        )
    })
}

/// Returns the payment of the first refund that has failed.
fn failed_refunds_payment(state: &InvoiceFacts) -> &str {
    let refund = state.failed_refunds().first();
    let payment = refund.and_then(|id| state.entry(id)?.payment.as_ref());
    payment.map_or("PAYMENT_ID", |payment| payment.as_str())
}

/// Says what an operator does about a version that waits, on an invoice without one sum.
fn changed(state: &InvoiceFacts) -> Option<String> {
    let next = state.own_charge()?.next_debt.as_ref()?;
    let id = id_argument(state.invoice_id());
    let stated = format!(
        "its application now says that {} owes {}",
        quoted(&next.customer_id),
        money(next.total_minor.unsigned_abs().into(), &next.currency)
    );
    let is_same_payer = state.bill.as_ref().is_some_and(|bill| {
        bill.customer.as_str() == next.customer_id && bill.currency.as_str() == next.currency
    });
    let payment = state
        .payment_ids()
        .first()
        .map(|payment| flag("--charged", payment));
    Some(match payment {
        Some(payment) if state.api_status() == InvoiceStatus::Paid => format!(
            "{stated}; refund what was paid too much or by the wrong customer, and bill only what is \
             missing, under an id of its own; then: billingctl charge resolve {id} {payment} \
             --evidence TEXT"
        ),
        _ if state.api_status() == InvoiceStatus::Cancelled => format!(
            "{stated}, but credit notes have closed the invoice; if anything is still owed, bill \
             that and any later fee under an id of its own; then: billingctl invoice cancel {id} \
             --reason TEXT"
        ),
        _ if is_same_payer => format!(
            "{stated}, but money is owed again after a person has dealt with that difference; if it \
             was billed under another id or refunded, let the application state the recorded total \
             under a higher version; only if it was not, state the new total: {}",
            correct_total(state.invoice_id(), &next.customer_id, &next.currency)
        ),
        _ => format!(
            "{stated}, but money has moved under the recorded customer and currency; if those are \
             right, let the application state them under a higher version; otherwise: billingctl \
             invoice cancel {id} --reason TEXT; then refund that money, and bill the right customer \
             under a new id"
        ),
    })
}

fn stalled(state: &InvoiceFacts) -> Advice {
    let Some(attempt) = &state.open_attempt else {
        let cause = match state.reason.as_str() {
            "" => String::new(),
            reason => format!(
                "the last known cause is {}; if the customer can remove it, as with a missing \
                 card, ask the customer; ",
                in_quotes(reason)
            ),
        };
        let only = format!(
            "{cause}let the application call charge_once again, which needs no retry, and read its \
             log if no charge gets through; do not charge the customer by hand"
        );
        return Advice {
            background: None,
            choices: vec![only],
        };
    };
    let call = overdue_look_up(state).unwrap_or_else(|| {
        "let the application call charge_once for it, which continues the charge with the same key"
            .to_owned()
    });
    let id = state.invoice_id();
    let key = &attempt.idempotency_key;
    Advice {
        background: Some(format!("{call}; do not charge the customer by hand")),
        choices: vec![
            format!(
                "if your provider shows that the payment has succeeded: billingctl charge resolve \
                 {} {} --charged PAYMENT_ID --evidence TEXT",
                id_argument(id),
                flag("--key", key)
            ),
            format!(
                "if it is still running: {}",
                record_pending(id, Some(key), None)
            ),
        ],
    }
}

/// Says how the application goes on with a PENDING or IN_DOUBT invoice. `earliest` is the end of
/// its wait, if it has one.
pub(crate) fn outlook(state: &InvoiceFacts, earliest: Option<String>) -> String {
    let wait = earliest.map(|at| format!(" It may do so {at}."));
    let wait = wait.unwrap_or_default();
    let Some(permission) = permission(state) else {
        return format!("Its application charges it when it next asks for permission.{wait}");
    };
    let next = if !state.pending_payments().is_empty() {
        "No further charge begins while a payment is pending.".to_owned()
    } else if state.awaits_look_up() {
        format!(
            "The application looks the payment up when it next asks, so no person needs to act \
             now.{}",
            without_payment(state)
        )
    } else {
        format!("The application continues that charge with the same key when it next asks.{wait}")
    };
    format!("{permission}. {next} Do not ask the customer to pay again.")
}

/// Returns a sentence with a leading space, if a look-up that finds no payment would leave the open
/// attempt to a person. With honoured keys, the next holder continues the attempt.
fn without_payment(state: &InvoiceFacts) -> String {
    if state.own_charge().is_some_and(|own| own.has_keys) {
        return String::new();
    }
    let why = match state.running_holders() {
        Some(holders) => Some(format!(
            "the request of {} may still leave",
            in_quotes(holders)
        )),
        None => unproven_look_up(state),
    };
    why.map(|why| format!(" If it finds none, a person may have to decide, because {why}."))
        .unwrap_or_default()
}

/// Says that a cancellation or a changed amount waits for the open attempt. None: nothing waits.
pub(crate) fn withdrawal(state: &InvoiceFacts) -> Option<String> {
    let change = if state.has_amount_changed() {
        "changed amount"
    } else if state.attempt_outdated {
        return None;
    } else {
        "cancellation"
    };
    state.is_withdrawn().then(|| {
        if state.pending_payments().is_empty() {
            format!(
                "billingd cannot stop a request that the application has sent, so the {change} \
                 waits for the outcome of that charge."
            )
        } else {
            format!(
                "billingd cannot stop a pending payment, so the {change} waits for its outcome. \
                 Have your provider cancel it if you can. If it succeeds, billingd says what to \
                 refund."
            )
        }
    })
}

/// Says how an operator corrects the total, after which `Begin` accepts the new one. None: workers
/// charge the invoice, or it is closed or being charged.
pub fn correction(state: &InvoiceFacts) -> Option<String> {
    use InvoiceStatus::{Failed, Pending, Review};
    let is_open = matches!(state.api_status(), Pending | Failed | Review);
    let is_owed = state.sums().owed > 0
        && state.open_attempt.is_none()
        && state.pending_payments().is_empty();
    (state.has_own_charges() && is_open && is_owed).then(|| {
        format!(
            "If your books have another total, before any payment or credit note, correct it in \
             minor units: {}",
            correct_total(
                state.invoice_id(),
                state.customer_id(),
                state.currency_code()
            )
        )
    })
}

/// Returns the sentence for an audit record, without a full stop, and the words to cite after it.
/// None: the sentence for any other invoice is true.
pub(crate) fn event(event: &AuditEvent) -> Option<(String, Option<String>)> {
    let (sentence, cited) = match event {
        AuditEvent::Begun => ("The application was permitted to charge", None),
        AuditEvent::Charged { reference } => {
            return Some((format!("Payment {reference} was reported"), None));
        }
        AuditEvent::Unknown { detail } => (
            "The application did not know the outcome",
            detail.as_ref().map(ToString::to_string),
        ),
        AuditEvent::Pending { .. } => ("A payment was reported as still running", None),
        // For an own charge, the ledger marks only the failure of a pending payment as sticky.
        AuditEvent::NotCharged {
            code,
            finality: Finality::Sticky,
            proven,
            retry_in,
            ..
        } => {
            let next = match (proven, retry_in) {
                (false, _) => ", but another request could still succeed".to_owned(),
                (true, Some(wait)) => {
                    format!(", so the next charge had to wait {}", span(wait.get()))
                }
                (true, None) => String::new(),
            };
            return Some((format!("The pending payment failed ({code}){next}"), None));
        }
        AuditEvent::LookedUpNone { counts: true } => (
            "The application looked the payment up, and found none",
            None,
        ),
        AuditEvent::LookedUpNone { counts: false } => (
            "The application looked the payment up, and found none yet",
            None,
        ),
        // This also ends a review when the payment turns out to be pending.
        AuditEvent::Requeued { reason: None } => {
            ("The invoice was left to its application again", None)
        }
        // The record does not say whether an operator or the application has searched.
        AuditEvent::Resolved {
            verdict: Resolution::NotCharged,
            evidence,
        } => (
            "A search at the provider found that no money had come",
            Some(evidence.to_string()),
        ),
        AuditEvent::WithdrawalAsked { reason } => (
            "The invoice was to be cancelled during a charge",
            reason.as_ref().map(ToString::to_string),
        ),
        // Each of these reasons stands for several causes, and the record does not say for which.
        AuditEvent::PutInReview {
            reason: ReviewReason::SecondCharge | ReviewReason::OtherSum,
        } => ("The invoice was set aside for review", None),
        // The record does not say which of the two it was.
        AuditEvent::Undone {
            action: ActionKind::Cancellation,
            reason,
            ..
        } => (
            "A person undid a cancellation, or a decision to give money up",
            reason.as_ref().map(ToString::to_string),
        ),
        // The record does not say which of the two it was.
        AuditEvent::AttemptOutdated => (
            "The open charge was not to be continued, because its amount was outdated or in question",
            None,
        ),
        // These answers begin with an id, whose letters must stay as they are.
        AuditEvent::Postponed { reason } if begins_with_entry(reason.as_str()) => {
            return Some((format!("Entry {reason}"), None));
        }
        _ => return None,
    };
    Some((sentence.to_owned(), cited))
}

fn begins_with_entry(decision: &str) -> bool {
    decision.ends_with(" repeats no other entry") || decision.contains(" is the same payment as ")
}
