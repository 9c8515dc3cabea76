//! Lets a higher version of an invoice correct its debt, and compares the debt of a Begin with the
//! recorded one. See docs/internals/own-invoices.md.

use crate::command::{BeginOwnCharge, StateDebt, SubmitInvoice};
use crate::debt::Owner;
use crate::ids::{FencingToken, InvoiceId, Priority};
use crate::ledger::Ledger;
use crate::ledger::legacy::Addition;
use crate::ledger::record::invoice_handle::InvoiceHandle;
use crate::ledger::record::state::{Invoice, Phase};
use crate::own_charge::{OwnChargeState, OwnDebt};
use crate::own_invoice::OwnVersion;
use crate::rejection::{Rejection, invalid};
use crate::reply::Reply;
use crate::rule;

impl Ledger {
    /// Stores the version of a Begin if it is the highest so far, and corrects the debt if that is
    /// possible now.
    pub(super) fn raise_version(&mut self, begin: &BeginOwnCharge, number: u64) {
        self.with_existing_invoice(&begin.invoice, |ledger, invoice| {
            let next_debt = Some(debt_of(begin));
            let is_accepted = invoice
                .extension
                .version
                .as_deref()
                .is_some_and(|known| known.is_accepted && known.next_debt == next_debt);
            invoice.change().extension.version = Some(Box::new(OwnVersion {
                number,
                next_debt,
                is_accepted,
            }));
            ledger.follow_version(invoice);
        });
        self.follow_shared_payments();
    }

    /// Follows the versions of the invoices that the current command has changed. An operator's
    /// answer, for example, can end the attempt for which a correction has waited.
    pub(in crate::ledger) fn follow_versions(&mut self) {
        let waits = |id: &&InvoiceId| self.invoice(id).and_then(Invoice::next_debt).is_some();
        let changed = self.context.changed_debts.iter();
        let waiting: Vec<InvoiceId> = changed.filter(waits).cloned().collect();
        for id in waiting {
            self.with_existing_invoice(&id, Self::follow_version);
        }
    }

    /// Records the debt of the highest version, unless a payment may run, the invoice is closed or in
    /// REVIEW, or money ties it to its customer and currency.
    ///
    /// For example, a fee raises 49 to 54 while a debit of 49 is pending. If the debit fails, 54 are
    /// due. If it succeeds, the invoice is paid, and a person decides about the 5.
    pub(super) fn follow_version(&mut self, invoice: &mut InvoiceHandle) {
        let (Some(next), Some(recorded), Some(stated)) =
            (invoice.next_debt(), invoice.debt(), invoice.stated())
        else {
            return;
        };
        if *next != recorded {
            let is_open = matches!(invoice.phase, Phase::Ready | Phase::Failed);
            // After a return, an accepted difference may be billed under another id already.
            let version = invoice.extension.version.as_deref();
            let is_accepted = version.is_some_and(|version| version.is_accepted);
            if !is_open || is_accepted || invoice.may_be_charged() {
                return;
            }
            let submit = SubmitInvoice {
                invoice: invoice.id.clone(),
                customer: next.customer.clone(),
                amount: next.total,
                currency: next.currency,
                due_at: None,
                priority: Priority::default(),
            };
            let mut correction = StateDebt::new(submit, Owner::Api);
            correction.replaces_revision = stated.revision;
            correction.former_customer = Some(recorded.customer);
            if self.apply_statement(invoice, &correction).is_err() {
                return;
            }
            invoice.change().extension.open_amount_at = None;
        }
        if let Some(version) = &mut invoice.change().extension.version {
            version.next_debt = None;
            version.is_accepted = false;
        }
    }

    /// Returns why a caller with a lower version than `version` gets no permission. A payment or an
    /// open attempt says more than the version does.
    pub(super) fn outdated_state(&self, invoice: &Invoice, version: u64) -> OwnChargeState {
        match self.own_refusal(invoice, FencingToken::NONE, false) {
            Some(
                state @ (OwnChargeState::Paid { .. }
                | OwnChargeState::Cancelled
                | OwnChargeState::Pending { .. }
                | OwnChargeState::OutcomeUnknown { .. }),
            ) => state,
            _ => OwnChargeState::Outdated { version },
        }
    }

    /// Refuses a Begin whose debt differs from `expected`, and names the way to correct it. The reply
    /// has the invoice's state, so that the error hides no payment and no key.
    pub(super) fn refuse_other_debt(
        &self,
        invoice: &Invoice,
        expected: &OwnDebt,
        begin: &BeginOwnCharge,
    ) -> Result<Reply, Rejection> {
        let (field, recorded) = if expected.total != begin.total {
            ("total_minor", expected.total.to_string())
        } else if expected.currency != begin.currency {
            ("currency", expected.currency.to_string())
        } else {
            ("customer_id", expected.customer.to_string())
        };
        let has_versions = self.has(Addition::OwnPayments);
        let way = match invoice.phase {
            Phase::Paid => "It is paid, so charge only a further debt, under an id of its own",
            Phase::Cancelled => "It is cancelled",
            _ if has_versions && invoice.has_own_charges() => {
                "If the invoice has changed, state a higher version, or correct it under the same id \
                 with `billingctl invoice submit --correct-attempted`"
            }
            _ if field == "customer_id" => {
                "If another customer owes it, correct it under the same id with StateDebts"
            }
            Phase::Ready | Phase::Failed | Phase::Review(_) => {
                "If the invoice has changed, correct it under the same id with `billingctl invoice \
                 submit --correct-attempted` or StateDebts"
            }
        };
        let mut bound = format!("{recorded}, as recorded for invoice {}. {way}", invoice.id);
        if !has_versions {
            return Err(invalid(field, bound));
        }
        let state = self.own_state(invoice, false);
        match &state {
            OwnChargeState::Paid {
                payment: Some(payment),
            } => bound += &format!(". Its payment is {payment}"),
            OwnChargeState::Pending { .. } | OwnChargeState::OutcomeUnknown { .. } => {
                bound += &format!(". Note that {state}");
            }
            _ => {}
        }
        Ok(Reply::OwnChargeState(Box::new(OwnChargeState::OtherDebt {
            why: invalid(field, bound),
            state: Box::new(invoice.with_total(state)),
        })))
    }
}

/// How the debt of a Begin stands to the invoice.
pub(super) enum Standing {
    /// It is the debt of the highest version, or the recorded one.
    Current,
    /// Its version is the highest so far.
    Higher(u64),
    /// A Begin has stated this higher version.
    Outdated(u64),
    /// It should be this debt.
    Other(OwnDebt),
}

impl Invoice {
    /// Returns the recorded debt, if one is stated.
    pub(super) fn debt(&self) -> Option<OwnDebt> {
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
    pub(super) fn standing_of(
        &self,
        recorded: OwnDebt,
        begin: &BeginOwnCharge,
        version: Option<u64>,
    ) -> Standing {
        let highest = self.extension.version.as_ref().map(|known| known.number);
        let expected = match (version, highest) {
            (Some(version), Some(highest))
                if version < highest && rule!(LowerVersionIsOutdated) =>
            {
                return Standing::Outdated(highest);
            }
            (Some(version), _) if Some(version) != highest => {
                if self.has_own_charges() || debt_of(begin) == recorded {
                    return Standing::Higher(version);
                }
                recorded
            }
            (Some(_), _) => self.next_debt().cloned().unwrap_or(recorded),
            (None, _) => recorded,
        };
        if debt_of(begin) == expected {
            Standing::Current
        } else {
            Standing::Other(expected)
        }
    }

    /// Whether an attempt or a pending payment may still take money.
    pub(super) fn may_be_charged(&self) -> bool {
        self.unresolved_attempt().is_some() || self.has_pending_payment()
    }

    /// Whether a person must decide about a version that the ledger cannot follow. A cancellation
    /// gives up any total, but credit notes give up only their amounts.
    ///
    /// For example, a credit note of 49 closes an invoice of 49, and a fee then raises it to 54.
    pub(crate) fn asks_about_version(&self) -> bool {
        let version = self.extension.version.as_deref();
        let Some(version) = version.filter(|version| version.next_debt.is_some()) else {
            return false;
        };
        match self.phase {
            Phase::Paid => !version.is_accepted && rule!(PaidInvoiceChangeIsListed),
            Phase::Ready | Phase::Failed => !self.may_be_charged(),
            Phase::Cancelled => !self.is_cancelled(),
            Phase::Review(_) => false,
        }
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
    /// Notes an operator's word that the payments of a PAID invoice also pay its highest version.
    pub(super) fn accept_version(&mut self) {
        if self.phase == Phase::Paid
            && self.next_debt().is_some()
            && let Some(version) = &mut self.change().extension.version
        {
            version.is_accepted = true;
        }
    }
}

fn debt_of(begin: &BeginOwnCharge) -> OwnDebt {
    OwnDebt {
        customer: begin.customer.clone(),
        total: begin.total,
        currency: begin.currency,
    }
}
