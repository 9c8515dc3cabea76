//! Lets a higher version of an invoice correct its debt, and compares the debt of a Begin with the
//! recorded one. See docs/internals/own-invoices.md.

use super::request::Begin;
use super::state::{own_refusal, own_state};
use crate::command::{StateDebt, SubmitInvoice};
use crate::debt::Owner;
use crate::ids::{FencingToken, InvoiceId, Priority};
use crate::journal::Origin;
use crate::ledger::Ledger;
use crate::ledger::legacy::own_branches::{former_way_to_correct, refuse_without_state};
use crate::ledger::legacy::own_flags::convert_for_version;
use crate::ledger::money::debts::{apply_statement, store_correction};
use crate::ledger::record::context::Context;
use crate::ledger::record::invoice_handle::InvoiceHandle;
use crate::ledger::record::state::{Invoice, Phase};
use crate::own_charge::{OwnChargeState, OwnDebt};
use crate::own_invoice::OwnVersion;
use crate::rejection::{Rejection, invalid};
use crate::reply::Reply;
use crate::rule;

/// Stores a new version, which must not be outdated, and corrects the debt if that is possible now.
pub(super) fn raise_version(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    debt: &OwnDebt,
    number: u64,
) {
    if invoice.highest_version() == Some(number) {
        return;
    }
    convert_for_version(cx, invoice, debt);
    let next_debt = Some(debt.clone());
    let known = invoice.extension.version.as_deref();
    let is_accepted = known.is_some_and(|known| known.is_accepted && known.next_debt == next_debt);
    invoice.change().extension.version = Some(Box::new(OwnVersion {
        number,
        next_debt,
        is_accepted,
    }));
    follow_version(cx, invoice);
}

impl Ledger {
    /// Follows the versions of the invoices that the current command has changed. An operator's
    /// answer, for example, can end the attempt for which a correction has waited.
    pub(crate) fn follow_versions(&mut self) {
        let waits = |id: &&InvoiceId| self.invoice(id).and_then(Invoice::next_debt).is_some();
        let changed = self.work.changed_debts.iter();
        let waiting: Vec<InvoiceId> = changed.filter(waits).cloned().collect();
        for id in waiting {
            self.with_existing_invoice(&id, follow_version);
        }
    }
}

/// Records the debt of the highest version. Another total counts at once. Another customer or
/// currency counts only on an open invoice whose money neither is recorded nor may run.
///
/// For example, a fee raises 49 to 54 while a debit of 49 is pending. If the debit fails, 54 are
/// due. If it succeeds, the invoice is paid, and a person decides about the 5.
pub(super) fn follow_version(cx: &mut Context, invoice: &mut InvoiceHandle) {
    let Some(next) = invoice.next_debt().cloned() else {
        return;
    };
    if invoice.has_one_sum() {
        count_total(cx, invoice);
    }
    if Some(&next) == invoice.debt().as_ref() || restate(cx, invoice, &next) {
        invoice.end_next_debt();
    }
}

/// Lets the total of the highest version count, unless the journal is full.
fn count_total(cx: &mut Context, invoice: &mut InvoiceHandle) {
    let Some((submit, recorded)) = invoice.next_total().zip(invoice.submission.clone()) else {
        return;
    };
    let origin = std::mem::replace(&mut cx.origin, Origin::Ledger);
    if store_correction(cx, invoice, &recorded, &submit).is_ok() {
        invoice.change().extension.open_amount_at = None;
    }
    cx.origin = origin;
}

/// Replaces the whole debt of an open invoice, and returns whether its money has allowed that.
fn restate(cx: &mut Context, invoice: &mut InvoiceHandle, next: &OwnDebt) -> bool {
    let Some((recorded, stated)) = invoice.debt().zip(invoice.stated()) else {
        return false;
    };
    // If a person has dealt with that version, it may be billed under another id.
    if !invoice.is_open() || invoice.may_be_charged() || invoice.is_version_accepted() {
        return false;
    }
    let submit = submission_of(&invoice.id, next, Priority::default());
    let mut correction = StateDebt::new(submit, Owner::Api);
    correction.replaces_revision = stated.revision;
    correction.former_customer = Some(recorded.customer);
    let is_restated = apply_statement(cx, invoice, &correction).is_ok();
    if is_restated {
        invoice.change().extension.open_amount_at = None;
    }
    is_restated
}

/// Returns why a caller with a lower version than `version` gets no permission. A payment or an
/// open attempt says more than the version does.
pub(super) fn outdated_state(cx: &Context, invoice: &Invoice, version: u64) -> OwnChargeState {
    match own_refusal(cx, invoice, FencingToken::NONE, false) {
        Some(
            state @ (OwnChargeState::Paid { .. }
            | OwnChargeState::Cancelled
            | OwnChargeState::Pending { .. }
            | OwnChargeState::OutcomeUnknown { .. }),
        ) => state,
        _ => OwnChargeState::Outdated { version },
    }
}

/// Returns the refusal of a Begin whose debt differs from `expected`, with the way to correct it.
/// It has the invoice's state, so that the error hides no payment and no key.
pub(super) fn other_debt_state(
    cx: &Context,
    invoice: &Invoice,
    expected: &OwnDebt,
    stated: &OwnDebt,
) -> Result<OwnChargeState, Rejection> {
    let (field, recorded) = if expected.total != stated.total {
        ("total_minor", expected.total.to_string())
    } else if expected.currency != stated.currency {
        ("currency", expected.currency.to_string())
    } else {
        ("customer_id", expected.customer.to_string())
    };
    let way =
        former_way_to_correct(cx, invoice, field).unwrap_or_else(|| way_to_correct(invoice, field));
    let mut bound = format!("{recorded}, as recorded for invoice {}. {way}", invoice.id);
    refuse_without_state(cx, field, &bound)?;
    let state = own_state(cx, invoice, false);
    match &state {
        OwnChargeState::Paid {
            payment: Some(payment),
        } => bound += &format!(". Its payment is {payment}"),
        OwnChargeState::Pending { .. } | OwnChargeState::OutcomeUnknown { .. } => {
            bound += &format!(". Note that {state}");
        }
        _ => {}
    }
    Ok(OwnChargeState::OtherDebt {
        why: invalid(field, bound),
        state: Box::new(invoice.with_total(state)),
    })
}

/// Tells the caller of a refused Begin how to correct this field of the debt.
fn way_to_correct(invoice: &Invoice, field: &str) -> &'static str {
    match invoice.phase {
        Phase::Paid => "It is paid. If the invoice has changed, state a higher version",
        Phase::Cancelled => "It is cancelled",
        _ if invoice.has_own_charges() => {
            "If the invoice has changed, state a higher version, or correct it under the same id \
             with `billingctl invoice submit --correct-attempted`"
        }
        Phase::Ready | Phase::Failed | Phase::Review(_) => way_without_version(field),
    }
}

/// As [`way_to_correct`], for an unsettled invoice that no version corrects.
pub(crate) fn way_without_version(field: &str) -> &'static str {
    if field == "customer_id" {
        "If another customer owes it, correct it under the same id with StateDebts"
    } else {
        "If the invoice has changed, correct it under the same id with `billingctl invoice submit \
         --correct-attempted` or StateDebts"
    }
}

/// How the debt of a Begin stands to the invoice.
pub(super) enum Standing {
    /// The invoice has no debt yet.
    New,
    /// It is the debt of the highest version, or the recorded one.
    Current,
    /// Its version is the highest so far.
    Higher,
    /// A Begin has stated this higher version.
    Outdated(u64),
    /// It should be this debt.
    Other(OwnDebt),
}

impl Invoice {
    /// Returns the recorded debt, if one is stated.
    pub(crate) fn debt(&self) -> Option<OwnDebt> {
        self.submission.as_ref().map(|debt| OwnDebt {
            customer: debt.customer.clone(),
            total: debt.amount,
            currency: debt.currency,
        })
    }

    /// Returns the debt of the highest version, as long as it differs from the recorded one.
    pub(crate) fn next_debt(&self) -> Option<&OwnDebt> {
        self.extension.version.as_ref()?.next_debt.as_ref()
    }

    /// Compares a Begin with the recorded debt. Only an invoice of the application is corrected,
    /// because another system may use the same id for another debt.
    pub(super) fn standing_of(&self, begin: &Begin<'_>) -> Standing {
        let Some(recorded) = self.debt() else {
            return Standing::New;
        };
        let highest = self.highest_version();
        let expected = match (begin.caller.version, highest) {
            (Some(version), Some(highest))
                if version < highest && rule!(LowerVersionIsOutdated) =>
            {
                return Standing::Outdated(highest);
            }
            (Some(version), _) if Some(version) != highest => {
                if self.has_own_charges() || begin.debt == recorded {
                    return Standing::Higher;
                }
                recorded
            }
            (Some(_), _) => self.next_debt().cloned().unwrap_or(recorded),
            (None, _) => recorded,
        };
        if begin.debt == expected {
            Standing::Current
        } else {
            Standing::Other(expected)
        }
    }

    /// Returns the highest version that a Begin has stated.
    pub(super) fn highest_version(&self) -> Option<u64> {
        self.extension.version.as_ref().map(|known| known.number)
    }

    /// Whether an attempt or a pending payment may still take money.
    pub(super) fn may_be_charged(&self) -> bool {
        self.unresolved_attempt().is_some() || self.has_pending_payment()
    }

    /// Returns the recorded debt with the total of the highest version, if that differs and counts. Under
    /// another customer, it counts only while the invoice is cancelled, because the ledger then does
    /// not ask about that version.
    pub(crate) fn next_total(&self) -> Option<SubmitInvoice> {
        let next = self.next_debt()?;
        let recorded = self.submission.as_ref()?;
        let is_cancelled = self.phase == Phase::Cancelled || self.is_cancelled();
        let counts = next.currency == recorded.currency
            && (next.customer == recorded.customer || is_cancelled);
        let debt = OwnDebt {
            customer: recorded.customer.clone(),
            ..next.clone()
        };
        (counts && next.total != recorded.amount)
            .then(|| submission_of(&self.id, &debt, recorded.priority))
    }

    pub(crate) fn is_version_accepted(&self) -> bool {
        let version = self.extension.version.as_deref();
        version.is_some_and(|version| version.is_accepted)
    }

    /// Whether a person must decide about a version that does not count. While a payment runs, that
    /// question comes after all others: see [`Invoice::awaits_payment_for_version`].
    pub(crate) fn asks_about_version(&self) -> bool {
        self.next_debt().is_some()
            && !self.defers_version_question()
            && match self.phase {
                Phase::Paid => !self.is_version_accepted() && rule!(PaidInvoiceChangeIsListed),
                Phase::Ready | Phase::Failed => !self.may_be_charged(),
                Phase::Cancelled => !self.is_cancelled(),
                Phase::Review(_) => !self.is_version_accepted(),
            }
    }

    /// Whether that is the only question besides an excess, whose sum the answer may change.
    pub(crate) fn asks_only_about_version(&self) -> bool {
        self.asks_about_version()
            && self.unresolved_attempt().is_none()
            && self.share_question().is_none()
            && self.account().questions.is_empty()
    }

    /// Whether a version names another customer or currency than the running payment is for.
    pub(crate) fn awaits_payment_for_version(&self) -> bool {
        self.next_debt().is_some() && self.has_one_sum() && !self.is_cancelled()
    }

    /// Adds the recorded total to a state.
    fn with_total(&self, state: OwnChargeState) -> OwnChargeState {
        match &self.submission {
            Some(debt) => OwnChargeState::WithTotal {
                state: Box::new(state),
                total: debt.amount,
            },
            None => state,
        }
    }

    /// Builds the reply with this state. With a version, the recorded total can differ from the
    /// caller's, so the reply has it.
    pub(super) fn reply_with(&self, state: OwnChargeState) -> Reply {
        let state = match self.extension.version {
            Some(_) => self.with_total(state),
            None => state,
        };
        Reply::OwnChargeState(Box::new(state))
    }
}

impl InvoiceHandle {
    /// Notes an operator's word that the recorded money stays, although the highest version has
    /// another debt.
    pub(super) fn accept_version(&mut self) {
        let is_asked = match self.phase {
            Phase::Paid => self.next_debt().is_some(),
            Phase::Review(_) => self.asks_only_about_version(),
            Phase::Ready | Phase::Failed | Phase::Cancelled => false,
        };
        if is_asked && let Some(version) = &mut self.change().extension.version {
            version.is_accepted = true;
        }
    }

    /// Notes that the recorded debt is that of the highest version.
    pub(crate) fn end_next_debt(&mut self) {
        if let Some(version) = &mut self.change().extension.version {
            version.next_debt = None;
            version.is_accepted = false;
        }
    }
}

/// Builds the statement of a version.
pub(super) fn submission_of(id: &InvoiceId, debt: &OwnDebt, priority: Priority) -> SubmitInvoice {
    SubmitInvoice {
        invoice: id.clone(),
        customer: debt.customer.clone(),
        amount: debt.total,
        currency: debt.currency,
        due_at: None,
        priority,
    }
}
