//! What people read about an invoice that its application charges itself, where that differs from
//! a worker's invoice. No text here counts on a worker, on Stripe, or on a look-up by billingd.
//!
//! Only the application's reports tell the ledger of such an invoice's payments, and one payment
//! can be reported under two names. So each refund is advised only after that question.

use billing_core::{AuditEvent, IdempotencyKey, Resolution};
use billing_proto::v1::{self, InvoiceStatus, NextStepKind, PersonReason};

use crate::audience::Audience;
use crate::balance::entry_amount;
use crate::facts::{EntryFacts, InvoiceFacts, StepFacts};
use crate::text::{decimal, quoted, span};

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

    /// Returns the payments that count and were reported without the provider's id. Each has the
    /// key of its attempt as its id.
    pub fn payments_under_key(&self) -> impl Iterator<Item = &EntryFacts> {
        self.receipts()
            .filter(|entry| self.has_own_charges() && key_of(entry).is_some())
    }

    /// Returns the payment that a step asks to confirm or strike, and the sum to refund of it, if
    /// it is one too many. A confirmation then changes nothing.
    pub fn surplus_own_payment(&self, step: &StepFacts) -> Option<(&str, i64)> {
        let entry = self.asked_own_payment(step)?;
        let minor = self
            .kept_minor(entry)
            .min(self.sums().to_refund.cast_signed());
        let is_surplus = minor > 0 && self.payments.len() > 1 && entry.currency == self.currency;
        is_surplus.then_some((entry.id.as_str(), minor))
    }

    /// Returns the application's payment that this step asks to confirm or strike. None also during
    /// a dispute, when nothing may be refunded.
    fn asked_own_payment(&self, step: &StepFacts) -> Option<&EntryFacts> {
        let is_asked = self.has_own_charges()
            && step.kind == NextStepKind::ConfirmOrStrike
            && self.open_disputes().is_empty();
        self.entry(step.entry_id())
            .filter(|entry| is_asked && entry.own)
    }
}

impl EntryFacts {
    /// Returns the key of the payment's attempt, if the payment has that key as its id.
    pub(crate) fn key(&self) -> Option<IdempotencyKey> {
        self.id.as_str().parse().ok().filter(|_| self.own)
    }
}

fn key_of(entry: &EntryFacts) -> Option<IdempotencyKey> {
    entry.key()
}

/// Names an entry so that a person finds it at the provider: `"pay_1" (80.00 EUR)`.
fn entry_name(state: &InvoiceFacts, entry: &EntryFacts) -> String {
    let mut remarks = vec![entry_amount(entry)];
    if key_of(entry).is_some() {
        // The ledger tells the provider's id only for the newest attempt.
        let keyed = state.entries.iter().filter_map(key_of);
        let is_newest = keyed.max_by_key(|key| key.number) == key_of(entry);
        let own = state.own_charge().filter(|_| is_newest);
        remarks.push(match own.map_or("", |own| &own.payment_id) {
            "" => "a key in place of the provider's id".to_owned(),
            id => format!("the provider's \"{id}\""),
        });
    }
    remarks.retain(|remark| !remark.is_empty());
    if remarks.is_empty() {
        format!("\"{}\"", entry.id)
    } else {
        format!("\"{}\" ({})", entry.id, remarks.join(", "))
    }
}

fn receipt_names(state: &InvoiceFacts) -> String {
    let names: Vec<_> = state
        .receipts()
        .map(|entry| entry_name(state, entry))
        .collect();
    names.join(" and ")
}

/// Returns the holders of the newest attempt in quotes, because they are an application's text.
fn holders(state: &InvoiceFacts) -> String {
    format!("\"{}\"", state.own_charge().map_or("", |own| &own.holder))
}

/// Returns how long the provider's records may lack a request of the open attempt.
fn time_in_flight(state: &InvoiceFacts) -> String {
    let attempt = state.invoice_message().open_attempt.as_ref();
    let terms = attempt.and_then(|attempt| attempt.terms.as_ref());
    span(terms.map_or(0, |terms| terms.in_flight_max_ms))
}

/// Returns what a person confirms with "not charged". None: the invoice has no open own attempt.
pub fn stop_question(state: &InvoiceFacts) -> Option<String> {
    state.own_charge().and(state.open_attempt.as_ref())?;
    Some(format!(
        "{} was permitted to charge, and must have stopped at least {} before you searched the \
         provider's records. If it can still send its request, the customer pays twice.",
        holders(state),
        time_in_flight(state)
    ))
}

/// Returns the answers to the ledger's next step. An operator's text begins in lower case and has
/// no full stop. None: the words for any other invoice are true.
pub fn step(audience: Audience, state: &InvoiceFacts, step: &StepFacts) -> Option<String> {
    state.own_charge()?;
    if let Some((payment, minor)) = state.surplus_own_payment(step) {
        return Some(refund(audience, state, payment, minor));
    }
    if let Some(entry) = state.asked_own_payment(step) {
        return Some(check_payment(audience, state, entry));
    }
    match (step.kind, audience) {
        (NextStepKind::ResolveAttempt, _) => look_up(audience, state),
        (NextStepKind::SplitPayment, _) => Some(split(audience, state, step)),
        // Only the payment's own invoice shows whether it repeats another entry.
        (NextStepKind::TakeShare, Audience::Clerk) => Some(format!(
            "First answer the question of invoice {}, because \"{}\" may only repeat another \
             payment there.",
            step.other_invoice_id(),
            step.entry_id()
        )),
        (NextStepKind::TakeShare, Audience::Operator) => Some(format!(
            "{} may only repeat another payment, so answer the question of its own invoice: \
             billingctl invoice explain {}",
            step.entry_id(),
            quoted(step.other_invoice_id())
        )),
        (NextStepKind::AwaitDispute, Audience::Operator) => Some(AWAIT_DISPUTE.to_owned()),
        (NextStepKind::StateDebt, Audience::Operator) if step.entry.is_some() => Some(format!(
            "{} took more than the debt, so a restore may have lost a correction; state the total \
             as your books have it, even if it is the same: {}",
            step.entry_id(),
            correcting_command(state)
        )),
        _ => None,
    }
}

const AWAIT_DISPUTE: &str = "refund nothing until the bank has decided the dispute; the program \
    that has reported it must also report the decision";

/// Asks for the outcome of the open attempt. The application may not have given the key to its
/// provider, so a search for the key alone proves nothing.
fn look_up(audience: Audience, state: &InvoiceFacts) -> Option<String> {
    let attempt = state.open_attempt.as_ref()?;
    let holders = holders(state);
    let key = &attempt.idempotency_key;
    let besides = match receipt_names(state).as_str() {
        "" => String::new(),
        recorded => format!(", other than {recorded}"),
    };
    let search = format!("for any payment of this invoice, with or without that key{besides}");
    let wait = match attempt.look_up_in_ms {
        0 => String::new(),
        ms => format!("wait {}, in which the charge may still succeed, ", span(ms)),
    };
    let look_again = format!(
        "{wait}make sure that {holders} has been stopped for at least {}, and then search again",
        time_in_flight(state)
    );
    let id = quoted(state.invoice_id());
    let resolve = format!("billingctl charge resolve {id} --key {}", quoted(key));
    Some(match audience {
        Audience::Clerk => format!(
            "{holders} was permitted to charge under the key {key}. Search your provider's records \
             {search}. If there is one, resolve it as charged, and record any further one as a \
             transfer. If there is none, {look_again}. Only then resolve it as not charged."
        ),
        Audience::Operator => format!(
            "{holders} was permitted to charge under the key {key}; search your provider's records \
             {search}; if there is one: {resolve} --charged PAYMENT_ID --evidence TEXT; add \
             --amount MINOR --currency CODE if it took another amount, and record any further one \
             with billingctl invoice paid --amount; if there is none, {look_again}; if there is \
             still none: {resolve} --not-charged --evidence TEXT"
        ),
    })
}

fn strike_command(state: &InvoiceFacts, reference: &str) -> String {
    format!(
        "billingctl charge strike {} --reference {} --evidence TEXT",
        quoted(state.invoice_id()),
        quoted(reference)
    )
}

/// Asks whether the provider shows a payment as it is recorded. The ledger does not keep the report
/// that has contradicted it, so the provider may show another amount, no payment, or two.
fn check_payment(audience: Audience, state: &InvoiceFacts, entry: &EntryFacts) -> String {
    let name = entry_name(state, entry);
    let id = quoted(state.invoice_id());
    let rest = state.amount_text(state.open_minor());
    let excess = state.amount_text(state.sums().to_refund.cast_signed());
    let effect = match (rest.as_str(), excess.as_str()) {
        ("", "") => String::new(),
        ("", _) => {
            format!(", which keeps {excess} too much unless you first refund and record that")
        }
        _ => format!(", which gives up the other {rest}"),
    };
    let or_rest = if rest.is_empty() {
        ""
    } else {
        ", or if you want to collect the rest"
    };
    match audience {
        Audience::Clerk => format!(
            "Compare {name} with all payments of this invoice at your provider, and record any \
             further one as a transfer. If the provider shows it with that amount, confirm \
             it{effect}. If not{or_rest}, void it, and record what was really paid as a transfer \
             with a new reference."
        ),
        Audience::Operator => format!(
            "compare {name} with all payments of this invoice at your provider, and record any \
             further one with billingctl invoice paid --amount; if the provider shows it with that \
             amount, confirm it{effect}: billingctl charge resolve {id} --charged {} --evidence \
             TEXT; if not{or_rest}: {}; then record what was really paid, if anything, under a new \
             reference: billingctl invoice paid {id} --reference TEXT --amount AMOUNT",
            quoted(entry.id.as_str()),
            strike_command(state, entry.id.as_str())
        ),
    }
}

/// Asks whether the recorded money is real, before a part of `payment` is refunded or given to
/// another invoice. The advice for real money follows the returned text.
///
/// For example, the holder has reported 80 without an id, and a person has recorded the same 80 as
/// `pay_1`. After a refund of the seeming overpayment, nothing would be paid.
fn check_money(audience: Audience, state: &InvoiceFacts, payment: &str) -> String {
    let amounts: Vec<_> = state.receipts().map(|entry| entry.amount).collect();
    let separate = "are really separate money";
    // Of two equal entries, either may go. Otherwise only the person knows which one repeats.
    let (is_real, if_not, struck) = match amounts[..] {
        [] | [_] => ("was really paid", "it was not", Some(payment)),
        [first, second] if first == second => (
            separate,
            "they are one payment under two names",
            Some(payment),
        ),
        _ => (separate, "one of them only repeats another", None),
    };
    let check = format!(
        "see at your provider or bank whether {} {is_real}",
        receipt_names(state)
    );
    match audience {
        Audience::Clerk => format!(
            "First {check}. If {if_not}, refund nothing and void {}. Otherwise",
            struck.map_or("that one".to_owned(), |id| format!("\"{id}\""))
        ),
        Audience::Operator => format!(
            "first {check}; if {if_not}, refund nothing: {}; otherwise",
            strike_command(state, struck.unwrap_or("REFERENCE"))
        ),
    }
}

/// Advises to refund `minor` of `payment`, if the recorded money is real.
pub fn refund(audience: Audience, state: &InvoiceFacts, payment: &str, minor: i64) -> String {
    let check = check_money(audience, state, payment);
    let sum = state.amount_text(minor);
    match audience {
        Audience::Clerk => format!(
            "{check} pay {sum} of \"{payment}\" back, unless your books show that it was owed. Then \
             record the refund."
        ),
        Audience::Operator => format!(
            "{check} refund {sum} of {payment}, unless your books show that it was owed, then: \
             billingctl invoice refunded {} --payment {} --amount {} --reference REFUND_ID",
            quoted(state.invoice_id()),
            quoted(payment),
            decimal(minor, state.currency_code())
        ),
    }
}

/// Advises to split a payment, if the recorded money is real. Otherwise the other invoice would be
/// PAID by money that has never come.
fn split(audience: Audience, state: &InvoiceFacts, step: &StepFacts) -> String {
    let payment = step.entry_id();
    let other = step.other_invoice_id();
    let check = check_money(audience, state, payment);
    let find_out = format!("{check} find out how much of \"{payment}\" is for invoice {other}");
    match audience {
        Audience::Clerk => format!("{find_out}, and split the payment."),
        Audience::Operator => format!(
            "{find_out}, then: billingctl invoice split {} --payment {} --to {} --amount AMOUNT, \
             or --amount 0 if none of it is",
            quoted(state.invoice_id()),
            quoted(payment),
            quoted(other)
        ),
    }
}

/// Says what a person does about this reason. None: the words for any other invoice are true.
pub(crate) fn need(
    audience: Audience,
    state: &InvoiceFacts,
    reason: PersonReason,
) -> Option<String> {
    state.own_charge()?;
    let id = quoted(state.invoice_id());
    let otherwise = format!(
        "if the customer pays another way: billingctl invoice paid {id} --reference TEXT --amount \
         AMOUNT; to give it up: billingctl invoice cancel {id} --reason TEXT"
    );
    Some(match (reason, audience) {
        (PersonReason::Failed, Audience::Clerk) => {
            "Ask the customer for a transfer, or for another payment method. Retry once your \
             application can charge the customer."
                .to_owned()
        }
        (PersonReason::Failed, Audience::Operator) => format!(
            "once the customer can pay, with another payment method after a final decline: \
             billingctl invoice retry {id}; the application's next Begin then charges it; \
             {otherwise}"
        ),
        (PersonReason::ApplicationSilent, Audience::Operator) => format!(
            "let the application call Begin for it, and read its log if it does so already: Begin \
             refuses another total; {otherwise}"
        ),
        (PersonReason::Stalled, Audience::Operator) if !state.is_leased => stalled(state),
        (PersonReason::OpenDispute, Audience::Operator) if state.step().is_none() => {
            format!("answer the dispute at the provider before its deadline; {AWAIT_DISPUTE}")
        }
        _ => return None,
    })
}

fn stalled(state: &InvoiceFacts) -> String {
    match &state.open_attempt {
        Some(attempt) => format!(
            "let the application call Begin for it, which continues the charge with the same key; \
             if your provider shows the payment already: billingctl charge resolve {} --key {} \
             --charged PAYMENT_ID --evidence TEXT; do not charge the customer by hand",
            quoted(state.invoice_id()),
            quoted(&attempt.idempotency_key)
        ),
        None => "its application has got no charge through for a day: find the cause in the \
                 invoice's reason and the application's log, and let it call Begin again; do not \
                 charge the customer by hand"
            .to_owned(),
    }
}

/// Says how the application goes on with a PENDING or IN_DOUBT invoice. `earliest` is the end of
/// its wait, if it has one.
pub(crate) fn outlook(state: &InvoiceFacts, earliest: Option<String>) -> String {
    let wait = earliest.map(|at| format!(" It may do so {at}."));
    let wait = wait.unwrap_or_default();
    match &state.open_attempt {
        Some(attempt) => format!(
            "{} was permitted to charge under the key {}. The application continues that charge \
             with the same key when it next asks.{wait} Do not ask the customer to pay again.",
            holders(state),
            attempt.idempotency_key
        ),
        None => format!("Its application charges it when it next asks for permission.{wait}"),
    }
}

/// Says that a cancellation or a changed amount waits for the open attempt. None: nothing waits.
pub(crate) fn withdrawal(state: &InvoiceFacts) -> Option<String> {
    let change = if state.attempt_outdated {
        "changed amount"
    } else {
        "cancellation"
    };
    state.is_withdrawn().then(|| {
        format!(
            "billingd cannot stop a request that the application has sent, so the {change} waits \
             for the outcome of that charge."
        )
    })
}

/// Says how an operator corrects the total, after which `Begin` accepts the new one. None: workers
/// charge the invoice, or it is closed or being charged.
pub fn correction(state: &InvoiceFacts) -> Option<String> {
    use InvoiceStatus::{Failed, Pending, Review};
    let is_open = matches!(state.api_status(), Pending | Failed | Review);
    let is_owed = state.sums().owed > 0 && state.open_attempt.is_none();
    (state.has_own_charges() && is_open && is_owed).then(|| {
        format!(
            "If your books have another total, before any payment or credit note, correct it in \
             minor units: {}",
            correcting_command(state)
        )
    })
}

fn correcting_command(state: &InvoiceFacts) -> String {
    let cell = |text: &str| format!("\"{}\"", text.replace('"', "\"\""));
    let row = format!(
        "{},{},TOTAL_MINOR,{}",
        cell(state.invoice_id()),
        cell(state.customer_id()),
        state.currency_code()
    );
    format!(
        "printf '%s\\n' invoice_id,customer_id,amount_minor,currency {} | billingctl invoice \
         submit - --correct-attempted",
        quoted(&row)
    )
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
        // The record does not say whether an operator or the application has searched.
        AuditEvent::Resolved {
            verdict: Resolution::NotCharged,
            evidence,
        } => (
            "A search at the provider found no payment",
            Some(evidence.to_string()),
        ),
        AuditEvent::WithdrawalAsked { reason } => (
            "The invoice was to be cancelled during a charge",
            reason.as_ref().map(ToString::to_string),
        ),
        AuditEvent::AttemptOutdated => ("The open amount changed during a charge", None),
        _ => return None,
    };
    Some((sentence.to_owned(), cited))
}
