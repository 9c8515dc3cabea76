//! What the operator has entered in the form of an action, and the values of a new form. Checks
//! nothing: [`crate::request`] does that.

use std::collections::BTreeMap;

use billing_explain::choices::{self, Amount, choices};
use billing_explain::facts::{ActionFacts, EntryFacts, InvoiceFacts};
use billing_explain::text::decimal;
use jiff::{ToSpan, ZonedDateTime};

use crate::actions::Action;
use crate::split::Split;
use crate::visit::Fields;
use crate::words::entry_day;

/// Stands in a preview for a reference, reason or customer that is not typed yet.
const NOT_TYPED: &str = "(not typed yet)";
/// A new form defers a charge for this long.
const DEFERRAL_DAYS: i32 = 14;
/// Begins the name of a field for the part of a payment. The id of the invoice follows.
const PART_FIELD_PREFIX: &str = "part:";

/// The values of the field `purpose`, which says what a refund was for.
pub const GIFT: &str = "gift";
pub const OVERPAYMENT: &str = "overpayment";

/// The values of a form. Empty: not entered, or the action has no such field.
#[derive(Clone, Default)]
pub struct Form {
    /// The id of the entry or pending payment that the operator has picked, or that the URL names.
    pub entry: String,
    /// The id of the payment that `entry` is joined to.
    pub same_as: String,
    /// The id of the action to undo, from the URL.
    pub undone: String,
    /// The id of a new entry.
    pub reference: String,
    pub amount: String,
    /// Beside a row's total, which is in `amount`.
    pub other_money: String,
    pub date: String,
    pub customer: String,
    /// The id of the invoice that gets a part of a payment, if the ledger suggests none.
    pub other_invoice: String,
    /// The parts of a payment by invoice id. `amount` has that of the first stopped invoice.
    parts: BTreeMap<String, String>,
    /// [`GIFT`] or [`OVERPAYMENT`].
    pub purpose: String,
    /// The operator wants a void even if the entry could be undone.
    pub only_void: bool,
    pub reason: String,
    /// The hash of the warning that the operator has confirmed.
    pub confirmed: String,
    /// The reference that the operator wants to record, although it looks like a mistake.
    pub insist: String,
}

/// The name of the field for [`Form::entry`].
pub fn entry_field(action: Action) -> &'static str {
    match action {
        Action::Refund | Action::Return | Action::MarkSucceeded | Action::MarkFailed => "payment",
        _ => "reference",
    }
}

/// The name of the field for the part of the `nth` stopped invoice.
pub fn part_field(nth: usize, invoice_id: &str) -> String {
    match nth {
        0 => "amount".to_owned(),
        _ => format!("{PART_FIELD_PREFIX}{invoice_id}"),
    }
}

impl Form {
    /// Takes the values from the form's URL and its posted `fields`. Trims all but `entry` and
    /// `same_as`: a recorded id may end with a space.
    pub fn read(action: Action, query: &Fields, fields: &Fields) -> Form {
        let typed = |name| fields.get(name).trim().to_owned();
        let entry = match action {
            Action::Correct | Action::Split => query.get("entry"),
            _ => fields.get(entry_field(action)),
        };
        let other_invoice = match query.get("other_invoice") {
            "" => typed("other_invoice"),
            named => named.to_owned(),
        };
        let parts = fields.iter().filter_map(|(name, value)| {
            let invoice_id = name.strip_prefix(PART_FIELD_PREFIX)?;
            Some((invoice_id.to_owned(), value.trim().to_owned()))
        });
        Form {
            entry: entry.to_owned(),
            same_as: fields.get("same_as").to_owned(),
            undone: query.get("action").to_owned(),
            reference: typed("reference"),
            amount: typed("amount"),
            other_money: typed("other_money"),
            date: typed("date"),
            customer: typed("customer"),
            other_invoice,
            parts: parts.collect(),
            purpose: typed("purpose"),
            only_void: !fields.get("only_void").is_empty(),
            reason: typed("reason"),
            confirmed: typed("confirmed"),
            insist: typed("insist"),
        }
    }

    /// Fills in a new form: today's date, the only entry to pick, and the entry, refund or
    /// reference that the invoice suggests. It suggests no amount that only a bank or the
    /// merchant's accounts show.
    pub fn suggest(&mut self, action: Action, state: &InvoiceFacts, now: &ZonedDateTime) {
        // A date that the operator has not seen at the provider would outlast the provider's own.
        if !action.has_payment_date() {
            self.date = now.date().to_string();
        }
        if let [only] = action.entries_to_pick(state)[..] {
            self.entry = only.id.to_string();
        }
        match action {
            Action::Defer => {
                self.date = now.date().saturating_add(DEFERRAL_DAYS.days()).to_string()
            }
            Action::Refund => self.suggest_refund(state),
            Action::Reopen if state.uncollected_minor() > 0 => {
                let open = state.uncollected_minor().cast_signed();
                self.amount = decimal(open, state.currency_code());
            }
            Action::Strike => self.suggest_strike(state),
            Action::Join => self.suggest_join(state),
            Action::Charged => self.reference = state.object_id().to_owned(),
            Action::MarkPending => {
                let mut pending = state.pending_payments().iter();
                if let Some(unclear) = pending.find(|payment| payment.unclear) {
                    self.reference.clone_from(&unclear.payment_id);
                }
            }
            Action::MarkSucceeded | Action::MarkFailed => {
                if let [only] = state.pending_payments() {
                    self.entry.clone_from(&only.payment_id);
                }
            }
            Action::Correct => {
                if let Some(entry) = self.picked_entry(state) {
                    if !state.lacks_amount(entry.id.as_str()) {
                        self.amount = decimal(entry.amount.cast_signed(), entry.currency_code());
                    }
                    self.date = entry_day(entry, now.time_zone());
                }
            }
            _ => {}
        }
    }

    fn suggest_refund(&mut self, state: &InvoiceFacts) {
        for choice in choices(state) {
            if let choices::Action::Refund {
                payment, amount, ..
            } = choice.action
            {
                self.entry = payment;
                if let Amount::Exact(minor) = amount {
                    self.amount = decimal(minor.cast_signed(), state.currency_code());
                }
            }
        }
    }

    fn suggest_join(&mut self, state: &InvoiceFacts) {
        let mut actions = choices(state).into_iter().map(|choice| choice.action);
        let join = actions.find(|action| matches!(action, choices::Action::JoinPayments { .. }));
        if let Some(choices::Action::JoinPayments { entry, same_as, .. }) = join {
            self.entry = entry;
            self.same_as = same_as.unwrap_or_default();
        }
    }

    /// Picks no entry if the choices name several.
    fn suggest_strike(&mut self, state: &InvoiceFacts) {
        let mut named = Vec::new();
        for choice in choices(state) {
            if let choices::Action::Strike { entry, .. }
            | choices::Action::ReplaceEntry { entry, .. }
            | choices::Action::RecordMoneyBack {
                replaces: Some(entry),
                ..
            } = choice.action
            {
                named.push(entry);
            }
        }
        named.dedup();
        if let [only] = named.as_slice() {
            self.entry.clone_from(only);
        }
    }

    /// Fills in a new form of a split: the part that the named invoice has, or else the parts that
    /// fit.
    pub fn suggest_parts(&mut self, split: &Split) {
        let text = |minor| decimal(minor, split.payment.currency_code());
        if split.stopped.is_empty() {
            self.amount = match (split.given_minor(&self.other_invoice), split.spare_minor()) {
                (0, 0) => String::new(),
                (0, spare) => text(spare),
                (given, _) => text(given),
            };
        }
        let proposed = split.stopped.iter().zip(split.proposed_parts());
        for (nth, (other, part)) in proposed.enumerate() {
            if nth == 0 {
                self.amount = text(part);
            } else {
                self.parts.insert(other.id.clone(), text(part));
            }
        }
    }

    /// Returns the value of the field that [`part_field`] names.
    pub fn part(&self, nth: usize, invoice_id: &str) -> &str {
        match nth {
            0 => &self.amount,
            _ => self.parts.get(invoice_id).map_or("", String::as_str),
        }
    }

    /// Returns the entry that the form is about, if it still counts.
    pub fn picked_entry<'a>(&self, state: &'a InvoiceFacts) -> Option<&'a EntryFacts> {
        state.entry(&self.entry).filter(|entry| !entry.struck)
    }

    /// Returns the action that the form undoes, if it still stands.
    pub fn undone_action<'a>(&self, state: &'a InvoiceFacts) -> Option<&'a ActionFacts> {
        state
            .undoable()
            .iter()
            .find(|action| action.id.to_string() == self.undone)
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
}
