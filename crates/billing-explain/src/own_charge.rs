//! What people read about an invoice that its application charges itself, where that differs from
//! a worker's invoice. No text here counts on a worker, on Stripe, or on a look-up by billingd.

use billing_core::{AuditEvent, IdempotencyKey, Resolution};
use billing_proto::v1::{self, InvoiceStatus, PersonReason};

use crate::advice::commands::{await_dispute, correct_total};
use crate::audience::Audience;
use crate::facts::{EntryFacts, InvoiceFacts};
use crate::text::{quoted, span};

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
            .filter(|entry| self.has_own_charges() && entry.key().is_some())
    }
}

impl EntryFacts {
    /// Returns the key of the payment's attempt, if the payment has that key as its id.
    pub(crate) fn key(&self) -> Option<IdempotencyKey> {
        self.id.as_str().parse().ok().filter(|_| self.own)
    }
}

/// Returns the holders of the newest attempt in quotes, because they are an application's text.
fn holders(state: &InvoiceFacts) -> String {
    format!("\"{}\"", state.own_charge().map_or("", |own| &own.holder))
}

/// Returns what a person confirms with "not charged". None: the invoice has no open own attempt.
pub fn stop_question(state: &InvoiceFacts) -> Option<String> {
    state.own_charge().and(state.open_attempt.as_ref())?;
    Some(format!(
        "{} was permitted to charge, and must have stopped at least {} before you searched the \
         provider's records. If it can still send its request, the customer pays twice.",
        holders(state),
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
            format!(
                "answer the dispute at the provider before its deadline; {}",
                await_dispute(None, true)
            )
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
