//! Keeps for each provider whether its look-up has found a payment, and says which payment a caller
//! is to check. Records no money, and ends no attempt.

use std::ops::Range;

use billing_leases::{Attempt, Proof};
use billing_types::limits::{CHECK_AWAITED_MS, LOOK_UP_PROOFS_MAX, MISSED_PAYMENTS_MAX};
use billing_types::{
    Addition, AttemptNumber, FactKind, InvoiceId, LookUpProof, ProviderId, WallTime, rule,
};

use crate::ledger::record::{Context, Invoice, InvoiceHandle};

/// Whether "no payment" counts from the look-up of this attempt's provider.
pub(crate) fn is_believed(cx: &Context, attempt: &Attempt) -> bool {
    !cx.has(Addition::ProvenLookUps)
        || !rule!(LookUpNeedsProof)
        || proof_of(cx, attempt).is_some_and(LookUpProof::stands)
}

fn proof_of<'a>(cx: &'a Context, attempt: &Attempt) -> Option<&'a LookUpProof> {
    let provider = attempt.extension.provider.as_ref()?;
    let mut proofs = cx.extension.look_up_proofs.iter().flatten();
    proofs.find(|proof| proof.provider == *provider)
}

/// Whether a look-up is to check the attempt's payment at the time `wall`.
pub(super) fn is_check_due(
    cx: &Context,
    invoice: &Invoice,
    attempt: &Attempt,
    wall: WallTime,
) -> bool {
    time_of_check(cx, invoice, attempt).is_some_and(|time| time.contains(&wall))
}

/// Returns when a look-up is to check the attempt's payment: once after its time in flight, and
/// again while it is missed.
pub(super) fn time_of_check(
    cx: &Context,
    invoice: &Invoice,
    attempt: &Attempt,
) -> Option<Range<WallTime>> {
    if !attempt.has_look_up() || !rule!(PaymentIsChecked) {
        return None;
    }
    if attempt.extension.was_checked.is_some() {
        let is_it = |(id, number): &(InvoiceId, _)| *id == invoice.id && *number == attempt.number;
        let is_missed = proof_of(cx, attempt)?.missed.iter().any(is_it);
        return is_missed.then_some(WallTime(0)..WallTime(u64::MAX));
    }
    // A request that has got no answer from the provider may have paid too, while the search lagged.
    let was_lost = matches!(attempt.proof, Some(Proof::NoPayment { .. }));
    let paid_at = if attempt.was_not_sent() || was_lost {
        let mut later = invoice
            .attempts()
            .filter(|later| later.number > attempt.number);
        later.find_map(|later| recorded_at(invoice, later))
    } else {
        recorded_at(invoice, attempt)
    };
    let due_at = paid_at?.plus(attempt.in_flight_ms());
    Some(due_at..due_at.plus(CHECK_AWAITED_MS))
}

/// Returns when the ledger heard of the attempt's payment, if that counts.
fn recorded_at(invoice: &Invoice, attempt: &Attempt) -> Option<WallTime> {
    let payment = invoice.payment_of_attempt(attempt.number)?;
    let journal = invoice.journal();
    let fact = journal
        .iter()
        .find(|fact| matches!(&fact.kind, FactKind::Entry(entry) if entry.id == *payment))?;
    fact.recorded_at
}

/// Notes that the look-up of the attempt's provider has shown the attempt's payment.
pub(super) fn note_found(cx: &mut Context, invoice: &Invoice, number: AttemptNumber) {
    if let Some(proof) = proof_to_change(cx, invoice, number) {
        proof.has_found = true;
        proof
            .missed
            .retain(|(id, missed)| *id != invoice.id || *missed != number);
    }
}

/// Notes the check of an attempt's payment. The first miss withdraws the provider's proof.
pub(super) fn note_checked(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    number: AttemptNumber,
    is_missed: bool,
) {
    let Some(extension) = invoice.change().slot.extension_mut(number) else {
        return;
    };
    let is_first = extension.was_checked.replace(()).is_none();
    if !is_first || !is_missed || !rule!(MissWithdrawsProof) {
        return;
    }
    let words = format!("a look-up has missed the payment of attempt {number}");
    cx.audit_decision(&invoice.id, &words);
    if let Some(proof) = proof_to_change(cx, invoice, number) {
        proof.has_found = false;
        if proof.missed.len() < MISSED_PAYMENTS_MAX {
            proof.missed.push((invoice.id.clone(), number));
        }
    }
}

/// Returns the record of the attempt's provider, and adds a missing one. Returns None if all places
/// are taken by providers with a miss. That provider then has no proof.
fn proof_to_change<'a>(
    cx: &'a mut Context,
    invoice: &Invoice,
    number: AttemptNumber,
) -> Option<&'a mut LookUpProof> {
    let provider: &Option<ProviderId> = invoice.attempt(number)?.extension.provider.as_ref()?;
    let proofs = cx.extension.look_up_proofs.get_or_insert_default();
    if let Some(at) = proofs.iter().position(|proof| proof.provider == *provider) {
        return proofs.get_mut(at);
    }
    if proofs.len() >= LOOK_UP_PROOFS_MAX {
        let oldest = proofs.iter().position(|proof| proof.missed.is_empty())?;
        proofs.remove(oldest);
    }
    proofs.push(LookUpProof {
        provider: provider.clone(),
        has_found: false,
        missed: Vec::new(),
    });
    proofs.last_mut()
}

/// Takes a person's answer about an invoice that an alert names. It ends all misses of that
/// provider, whose look-up must then find another payment, and the sign of lost entries.
pub(super) fn clear_warnings(cx: &mut Context, invoice: &InvoiceId) {
    let mut proofs = cx.extension.look_up_proofs.iter_mut().flatten();
    if let Some(proof) = proofs.find(|proof| proof.missed.iter().any(|(id, _)| id == invoice)) {
        proof.has_found = false;
        proof.missed.clear();
        cx.audit_decision(
            invoice,
            "a person has checked the look-up that missed a payment",
        );
    }
    let lost = &mut cx.extension.lost_entries;
    if lost.take_if(|lost| lost.invoice == *invoice).is_some() {
        cx.audit_decision(invoice, "a person has checked what the ledger has lost");
    }
}
