//! What the operator has entered in the form of an action, and the request that follows from it.
//! The checks here catch a person's mistakes, like those of `billingctl`. Calls nothing.

use billing_core::{Evidence, Reference};
use billing_explain::balance::entry_amount;
use billing_explain::entry::{Mistake, TypedEntry, currency_of, minor_units, share_minor};
use billing_explain::facts::{EntryFacts, InvoiceFacts};
use billing_explain::schedule::newest_key;
use billing_explain::text::{customer_id, decimal, folded};
use billing_proto::Failure;
use billing_proto::balance::row_counting;
use billing_proto::v1::preview_change_request::Change;
use billing_proto::v1::resolve_charge_request::{Charged, NotCharged, Word};
use billing_proto::v1::{self, EntryKind, InvoiceStatus, NextStepKind};
use jiff::Zoned;
use tonic::Status;

use crate::actions::Action;
use crate::visit::{Fields, Visit};

/// Stands in a preview for a reference, reason or customer that is not typed yet.
const NOT_TYPED: &str = "(not typed yet)";

/// Why an action was not confirmed.
pub enum ActionError {
    /// The invoice is not as the form showed it. Nothing changed.
    Stale,
    /// The form has not shown the balance that would result. Nothing changed.
    NotPreviewed,
    /// A field is missing or wrong. Nothing changed.
    Invalid(String),
    /// The ledger would accept the request, and leave the invoice as it is.
    NoEffect,
    /// The new entry looks like a mistake, but the operator may insist. Nothing changed.
    SuspectEntry(String),
    /// The change was made, but so was another one that the form did not show.
    Overlapped,
    Call(Failure),
}

impl From<Status> for ActionError {
    fn from(status: Status) -> ActionError {
        ActionError::Call(status.into())
    }
}

impl From<Mistake> for ActionError {
    fn from(mistake: Mistake) -> ActionError {
        ActionError::Invalid(match mistake {
            Mistake::NoCurrency => "Name the currency in the amount, such as 30.00 EUR".into(),
            Mistake::Struck { reference } => {
                format!("The reference {reference} was voided. A new entry needs a new one")
            }
            Mistake::Recorded { .. } => {
                format!("The reference {mistake}. A new entry needs a new one")
            }
            mistake => mistake.to_string(),
        })
    }
}

/// The values of a form. Empty: not entered, or the action has no such field.
#[derive(Clone, Default)]
pub struct Form {
    /// The id of the recorded entry that the operator has picked.
    pub entry: String,
    /// The id of a new entry.
    pub reference: String,
    pub amount: String,
    pub date: String,
    pub customer: String,
    /// The id of the invoice that gets a part of a payment, if the ledger suggests none.
    pub other_invoice: String,
    pub reason: String,
}

/// The name of the field for [`Form::entry`].
pub fn entry_field(action: Action) -> &'static str {
    match action {
        Action::Refund => "payment",
        _ => "reference",
    }
}

impl Form {
    /// Takes the values from a posted form. Trims all but `entry`, and checks none.
    pub fn read(action: Action, fields: &Fields) -> Form {
        let typed = |name| fields.get(name).trim().to_owned();
        Form {
            // Not trimmed: a recorded id may end with a space.
            entry: fields.get(entry_field(action)).to_owned(),
            reference: typed("reference"),
            amount: typed("amount"),
            date: typed("date"),
            customer: typed("customer"),
            other_invoice: typed("other_invoice"),
            reason: typed("reason"),
        }
    }

    /// Fills in a new form: today's date, the only entry to pick, and the entry, refund or
    /// reference that the invoice suggests. It suggests no amount that only a bank or the
    /// merchant's accounts show.
    pub fn suggested(action: Action, state: &InvoiceFacts, now: &Zoned) -> Form {
        let step = state.step().unwrap_or_default();
        let mut form = Form {
            date: now.date().to_string(),
            ..Form::default()
        };
        if let [only] = action.choices(state)[..] {
            form.entry = only.id.to_string();
        }
        match (action, step.kind) {
            (Action::Refund, NextStepKind::Refund) => {
                let (payment, minor) = state.refund_for(&step);
                form.entry = payment.into();
                form.amount = decimal(minor, state.currency_code());
            }
            (Action::Strike, NextStepKind::ConfirmOrStrike) => {
                form.entry = step.entry_id().to_owned()
            }
            (Action::Charged, _) => form.reference = state.object_id().to_owned(),
            _ => {}
        }
        form
    }

    /// Returns a copy with a placeholder for an empty reference, customer or reason. No sum depends
    /// on these.
    pub fn completed_for_preview(&self) -> Form {
        let mut form = self.clone();
        for field in [&mut form.reference, &mut form.customer, &mut form.reason] {
            if field.is_empty() {
                NOT_TYPED.clone_into(field);
            }
        }
        form
    }

    /// Returns the reason, or an error unless it is one line of 1 to 1,024 bytes.
    pub fn checked_reason(&self) -> Result<String, ActionError> {
        match Evidence::new(&self.reason) {
            Ok(_) => Ok(self.reason.clone()),
            Err(_) => Err(invalid("Give a reason of 1 to 1,024 bytes, on one line")),
        }
    }

    /// Checks the form, and builds the request for an action that fits the invoice. Sends nothing.
    /// A cancellation becomes a withdrawal if an attempt is open.
    pub fn change(
        &self,
        visit: &Visit<'_>,
        action: Action,
        state: &InvoiceFacts,
    ) -> Result<Change, ActionError> {
        let choices = action.choices(state);
        let picked = choices
            .iter()
            .find(|choice| choice.id.as_str() == self.entry);
        if !choices.is_empty() && picked.is_none() {
            return Err(invalid("Pick one of the recorded entries"));
        }
        if action.has_amount() && action != Action::Charged && self.amount.is_empty() {
            return Err(invalid("Give an amount"));
        }
        let invoice_id = state.invoice_id().to_owned();
        let reason = if action.has_reason() {
            self.checked_reason()?
        } else {
            String::new()
        };
        let resolve = |word| {
            Change::ResolveCharge(v1::ResolveChargeRequest {
                invoice_id: state.invoice_id().to_owned(),
                idempotency_key: newest_key(state, &visit.node.ledger_id).unwrap_or_default(),
                word: Some(word),
                evidence: self.reason.clone(),
            })
        };
        let record = |kind| self.record(action, kind, state, &visit.now());
        let retry = v1::RetryInvoiceRequest {
            invoice_id: state.invoice_id().to_owned(),
            reason: reason.clone(),
            only_waiting: state.api_status() != InvoiceStatus::Failed,
        };
        Ok(match action {
            Action::Pause | Action::Resume | Action::Allow => return Err(ActionError::Stale),
            Action::Retry | Action::RetryWithNewMethod => Change::RetryInvoice(retry),
            Action::RetryWithDefault => {
                let mut request = v1::RetryWithDefaultMethodRequest::default();
                request.retry = Some(retry);
                Change::RetryWithDefaultMethod(request)
            }
            Action::Requeue => {
                Change::RequeueInvoice(v1::RequeueInvoiceRequest { invoice_id, reason })
            }
            Action::Charged => resolve(Word::Charged(self.found_payment(state)?)),
            Action::NotCharged => resolve(Word::NotCharged(NotCharged {})),
            // If the entry is struck meanwhile, the ledger records it again with these values.
            Action::Keep | Action::Confirm => resolve(Word::Charged(Charged {
                reference: self.entry.clone(),
                amount_minor: picked.map_or(0, |choice| choice.amount.cast_signed()),
                currency: picked
                    .map(|choice| choice.currency_code().to_owned())
                    .unwrap_or_default(),
            })),
            Action::Counted => {
                let row = row_counting(state.message(), &self.entry)
                    .map_err(|_| invalid("Only your database can answer for this payment"))?;
                let mut request = v1::ReportRowsRequest::default();
                request.source = state.source_id().to_owned();
                request.rows = vec![row];
                Change::ReportRows(request)
            }
            Action::Split => Change::SplitPayment(self.split(state)?),
            Action::StateDebt => Change::StateDebts(self.statement(state)?),
            Action::MarkPaid | Action::Transfer => record(EntryKind::Transfer)?,
            Action::Credit => record(EntryKind::CreditNote)?,
            Action::Refund => record(EntryKind::Refund)?,
            Action::Strike => Change::StrikePayment(v1::StrikePaymentRequest {
                invoice_id,
                reference: self.entry.clone(),
                evidence: reason,
            }),
            Action::ForceRelease => {
                Change::ForceRelease(v1::ForceReleaseRequest { invoice_id, reason })
            }
            Action::Cancel if state.open_attempt.is_some() => {
                Change::WithdrawInvoice(v1::WithdrawInvoiceRequest { invoice_id, reason })
            }
            Action::Cancel => {
                Change::CancelInvoice(v1::CancelInvoiceRequest { invoice_id, reason })
            }
        })
    }

    fn record(
        &self,
        action: Action,
        kind: EntryKind,
        state: &InvoiceFacts,
        now: &Zoned,
    ) -> Result<Change, ActionError> {
        // An entry of today gets the present time. Midnight would put it before today's charges.
        let date = Some(&self.date)
            .filter(|date| !date.is_empty() && **date != now.date().to_string())
            .map(|text| text.parse())
            .transpose();
        let entry = TypedEntry {
            kind,
            reference: &self.reference,
            amount: action.has_amount().then_some(self.amount.as_str()),
            date: date.map_err(Mistake::Date)?,
            payment: if kind == EntryKind::Refund {
                self.entry.as_str()
            } else {
                ""
            },
        };
        Ok(Change::RecordEntry(entry.request(state, now)?))
    }

    /// The payment of the open attempt. Without an amount, it has that of the attempt.
    fn found_payment(&self, state: &InvoiceFacts) -> Result<Charged, Mistake> {
        Reference::new(&self.reference).map_err(Mistake::Reference)?;
        let amount_minor = match self.amount.as_str() {
            "" => 0,
            text => minor_units(text, state.currency_code())?,
        };
        Ok(Charged {
            reference: self.reference.clone(),
            amount_minor,
            ..Default::default()
        })
    }

    fn split(&self, state: &InvoiceFacts) -> Result<v1::SplitPaymentRequest, Mistake> {
        let (from, mut to) = split_invoices(state);
        if to.is_empty() {
            to.clone_from(&self.other_invoice);
        }
        let step = state.step().unwrap_or_default();
        let minor = share_minor(&self.amount, state.currency_code())?;
        Ok(v1::SplitPaymentRequest::new(
            &from,
            step.entry_id(),
            &to,
            minor,
        ))
    }

    /// The first statement of a debt, or the same debt with the typed amount.
    fn statement(&self, state: &InvoiceFacts) -> Result<v1::StateDebtsRequest, ActionError> {
        let mut invoice = state
            .bill
            .clone()
            .map(v1::Invoice::from)
            .unwrap_or_default();
        if !state.is_submitted() {
            let customer = customer_id(&self.customer).map_err(ActionError::Invalid)?;
            invoice.invoice_id = state.invoice_id().to_owned();
            invoice.customer_id = customer.to_string();
            invoice.currency = currency_of(&self.amount, state.currency_code()).to_owned();
        }
        invoice.amount_minor = minor_units(&self.amount, &invoice.currency)?;
        invoice.due_at = None;
        let mut statement = v1::DebtStatement::new(invoice, v1::Owner::Operator);
        statement.correct_attempted = state.is_submitted();
        let mut request = v1::StateDebtsRequest::default();
        request.statements = vec![statement];
        Ok(request)
    }

    /// Returns a warning for each sign that the `new` entry is a mistake: it resembles a recorded
    /// entry, it may be a share of another invoice's payment, it is not the open attempt's payment,
    /// or it is a refund that billingd also reads at Stripe.
    pub fn suspicions(
        &self,
        action: Action,
        state: &InvoiceFacts,
        new: &EntryFacts,
    ) -> Vec<String> {
        let typed = &self.reference;
        let object = state.object_id();
        let step = state.step().unwrap_or_default();
        let mut found = Vec::new();
        if step.kind == NextStepKind::TakeShare && new.is_receipt() {
            found.push(format!(
                "If this money is a part of \"{}\" on invoice {}, split that payment instead.",
                step.entry_id(),
                step.other_invoice_id()
            ));
        }
        if action == Action::Charged && !object.is_empty() && object != typed.as_str() {
            found.push(format!(
                "The open charge pays through {object}, not through {typed}."
            ));
        }
        if action == Action::Refund && state.is_at_stripe(&self.entry) {
            found.push(format!(
                "billingd reads the refunds of {} at Stripe. A refund there counts twice unless \
                 you record it under Stripe's id, which begins with re_.",
                self.entry
            ));
        }
        for known in state.standing_entries() {
            let is_same_kind = known.kind == new.kind || (known.is_receipt() && new.is_receipt());
            // Two clerks name one transfer differently, but not its amount.
            let is_alike = known.amount == new.amount || resembles(known.id.as_str(), typed);
            if is_same_kind && is_alike {
                let id = &known.id;
                let amount = entry_amount(known);
                found.push(format!("\"{id}\" is recorded already, with {amount}."));
            }
        }
        found
    }
}

/// The ids of the invoice that has the payment, and of the invoice that may get a part of it. The
/// second is empty if the operator must name it, as for the subsidiary of a customer.
pub fn split_invoices(state: &InvoiceFacts) -> (String, String) {
    let step = state.step().unwrap_or_default();
    match step.kind {
        NextStepKind::TakeShare => (
            step.other_invoice_id().to_owned(),
            state.invoice_id().to_owned(),
        ),
        _ => (
            state.invoice_id().to_owned(),
            step.other_invoice_id().to_owned(),
        ),
    }
}

/// `4715` resembles `Transfer 4715`.
fn resembles(one: &str, other: &str) -> bool {
    let one = folded(one);
    let other = folded(other);
    one.contains(&other) || other.contains(&one)
}

fn invalid(why: &str) -> ActionError {
    ActionError::Invalid(why.to_owned())
}
