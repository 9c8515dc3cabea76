//! What people read about an application's payments that are unknown or pending, or whose reports
//! contradict each other. [`crate::choices`] has the answers.

use billing_proto::note::doubt_clause;
use billing_proto::v1::{self, EntryDoubt, InvoiceStatus};
use jiff::tz::TimeZone;

use crate::audience::Audience;
use crate::cause::Cause;
use crate::charging::place;
use crate::facts::InvoiceFacts;
use crate::text::{clean, in_quotes, local_stamp};

impl InvoiceFacts {
    /// Returns the application's payments that the provider has not decided. While there is one,
    /// the ledger refuses attempts, retries and "not charged".
    pub fn pending_payments(&self) -> &[v1::PendingPayment] {
        self.own_charge().map_or(&[], |own| &own.pending)
    }

    /// Whether the invoice needs a person who must first find out about a pending payment.
    pub fn asks_about_pending(&self) -> bool {
        self.asks_about_any_pending() && self.asked_news().is_none()
    }

    /// As [`InvoiceFacts::asks_about_pending`], even if unrecorded news comes first.
    pub(crate) fn asks_about_any_pending(&self) -> bool {
        let is_next = match self.cause() {
            None => self.obstacle().is_some(),
            Some(cause) => cause == Cause::NothingLeft,
        };
        is_next && !self.pending_payments().is_empty()
    }

    /// Whether the customer pays too much if all pending payments succeed.
    pub(crate) fn has_surplus_pending(&self) -> bool {
        self.pending_payments().len() > 1
            || self.is_withdrawn()
            || (matches!(
                self.api_status(),
                InvoiceStatus::Paid | InvoiceStatus::Cancelled
            ) && self.uncollected_minor() == 0)
    }

    /// Returns the payments in question that have succeeded after a return or a strike, or whose id
    /// another invoice has too.
    pub fn doubted_payments(&self) -> impl Iterator<Item = &v1::DoubtedPayment> {
        let doubted = self.own_charge().into_iter().flat_map(|own| &own.doubted);
        doubted.filter(|payment| {
            let entry = self.entry(&payment.entry_id);
            entry.is_some_and(|entry| entry.doubtful && !entry.struck)
        })
    }
}

/// Says who was permitted to make the open attempt, and by which text the provider knows it.
pub(crate) fn permission(state: &InvoiceFacts) -> Option<String> {
    let holders = in_quotes(&state.own_charge()?.holder);
    let name = match state.sent_reference() {
        Some(reference) => format!("reference {reference}"),
        None => format!("key {}", state.open_attempt.as_ref()?.idempotency_key),
    };
    Some(format!(
        "{holders} was permitted to charge under the {name}"
    ))
}

/// Says what a person must know about an attempt in REVIEW, without a full stop.
pub(crate) fn unreported(state: &InvoiceFacts) -> Option<String> {
    let permission = permission(state)?;
    if !state.pending_payments().is_empty() || state.running_holders().is_some() {
        return Some(permission);
    }
    Some(match overdue_look_up(state) {
        Some(why) => format!("{permission}, and can send nothing more; {why}"),
        None => format!("{permission}, and can send nothing more"),
    })
}

/// Says why no look-up has ended the open attempt, and how one still can. In lower case and without
/// a full stop. None: the attempt has no look-up.
pub(crate) fn overdue_look_up(state: &InvoiceFacts) -> Option<String> {
    let own = state.own_charge().filter(|_| state.awaits_look_up())?;
    // The proof belongs to the provider's name, so an old instance could use that of a new one.
    if let Some(unproven) = unproven_look_up(state) {
        return Some(format!(
            "{unproven}; if it searches in the wrong place, stop all instances of the application \
             before you start the corrected one"
        ));
    }
    let naming = match own.provider.as_str() {
        "" => "without a provider's name".to_owned(),
        name => format!("with the provider {}", in_quotes(&clean(name))),
    };
    Some(format!(
        "no look-up has settled this for a day, which one still can: let the application call \
         charge_once for it {naming}, as for that charge, and read its log if it does so already, \
         because the look-up may fail"
    ))
}

/// Says why "no payment" cannot end the open attempt, in lower case and without a full stop. None:
/// its look-up has a proof.
pub(crate) fn unproven_look_up(state: &InvoiceFacts) -> Option<String> {
    let own = state.own_charge().filter(|own| own.look_up_unproven)?;
    Some(format!(
        "the look-up {} has never found a payment, or has missed one, so its \"no payment\" does not \
         count",
        place(&own.provider)
    ))
}

/// Formats a pending payment: `pay_7, since 2026-12-01 10:00 CET, expected by 2026-12-04 10:00 CET`.
pub(crate) fn pending_line(payment: &v1::PendingPayment, zone: &TimeZone) -> String {
    format!("{}, {}", payment.payment_id, remarks(payment, zone))
}

fn remarks(payment: &v1::PendingPayment, zone: &TimeZone) -> String {
    let since = payment.since.unwrap_or_default();
    let mut parts = vec![format!("since {}", local_stamp(&since, zone))];
    if let Some(at) = &payment.expected_at {
        parts.push(format!("expected by {}", local_stamp(at, zone)));
    }
    if payment.unclear {
        parts.push("by a report that may be late or misplaced".to_owned());
    } else if payment.presented_again {
        parts.push("presented again".to_owned());
    }
    parts.join(", ")
}

/// Returns a sentence for each pending payment.
pub(crate) fn sentences(audience: Audience, state: &InvoiceFacts) -> Vec<String> {
    let sentence = |payment: &v1::PendingPayment| {
        format!(
            "Payment {} has been pending {}.",
            audience.reference(&payment.payment_id),
            remarks(payment, &TimeZone::UTC)
        )
    };
    state.pending_payments().iter().map(sentence).collect()
}

/// Says why a person must look at the pending payments, in lower case and without a full stop.
pub fn why_listed(audience: Audience, state: &InvoiceFacts) -> String {
    let pending = state.pending_payments();
    let ids = pending.iter().map(|payment| &payment.payment_id);
    let names: Vec<_> = ids.map(|id| audience.reference(id)).collect();
    let names = names.join(" and ");
    let is_beside_attempt = state.open_attempt.as_ref().is_some_and(|open| {
        let mut keys = pending.iter().map(|payment| &payment.key);
        keys.any(|key| !key.is_empty() && *key != open.idempotency_key)
    });
    if pending.iter().any(|payment| payment.unclear) {
        format!("billingd cannot tell whether {names} is still running for this invoice")
    } else if state.has_surplus_pending() {
        format!("with {names}, the customer may pay too much")
    } else if is_beside_attempt {
        format!("{names} is running beside another charge, so the customer may pay twice")
    } else if state.person_reason() == Some(v1::PersonReason::PendingPayment) {
        format!("the outcome of {names} is overdue")
    } else {
        format!("the invoice cannot be charged again while {names} is running")
    }
}

/// Says why this entry is in question, in lower case and without a full stop. None: the reason of
/// the review says it.
pub(crate) fn doubt(state: &InvoiceFacts, entry_id: &str) -> Option<String> {
    let doubt = state.doubt_about(entry_id);
    let cause = doubt_clause(doubt, &in_quotes(entry_id));
    match doubt {
        EntryDoubt::SharedId | EntryDoubt::SucceededAgain => doubted(state, entry_id).or(cause),
        // Version 0.7 has recorded no cause for those two.
        _ => cause.or_else(|| doubted(state, entry_id)),
    }
}

/// As [`doubt`], for one of [`InvoiceFacts::doubted_payments`].
fn doubted(state: &InvoiceFacts, entry_id: &str) -> Option<String> {
    let doubted = state
        .doubted_payments()
        .find(|payment| payment.entry_id == entry_id)?;
    let payment = in_quotes(&doubted.payment_id);
    Some(match doubted.other_invoice_id.as_str() {
        "" => format!(
            "payment {payment} was returned or voided, and then reported as succeeded, which is \
             recorded as {}",
            in_quotes(entry_id)
        ),
        other => format!(
            "payment {payment} is also recorded on invoice {other}, perhaps because the provider \
             cuts the keys that your application sends"
        ),
    })
}
