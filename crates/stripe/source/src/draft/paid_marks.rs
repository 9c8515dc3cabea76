//! Finds the further flags and dates of an invoice that the application changes with a payment.
//!
//! The draft writes one only if both its name and the rows say so. The rows alone prove nothing:
//! `exported` may be set in all paid rows too, and to set it would hide an invoice from the export.

use super::evidence::Evidence;
use super::hints::{Hint, SETTLEMENT, has_word};
use super::profile::{ColumnProfile, InvoiceGroup};
use super::{ColumnChange, Drafter, FileVersion};
use crate::schema::Column;
use crate::signs::ColumnSign;

/// A mark with one of these words records a job that follows a payment. To set it skips the job.
const JOBS: &str = "export* sync* sent send* mail* notif* receipt* print* remind* reconcil* \
    posted booked report* forward* payout* commission* refund*";

impl<'a> Drafter<'a> {
    /// Returns the changes for `on_paid` and `on_returned`, and a warning about the other columns
    /// that seem to change with a payment.
    pub(super) fn paid_marks(
        &self,
        evidence: &Evidence<'_, 'a>,
    ) -> (Vec<ColumnChange<'a>>, Option<String>) {
        let mut changes = Vec::new();
        let mut names = Vec::new();
        let reference = self.candidates("reference").unwrap_or_default();
        for (column, profile) in &evidence.columns {
            let mut used = self.findings.columns.values().chain(&reference);
            if self.version == FileVersion::Columns
                || self.is_changed(column)
                || used.any(|other| other.name == column.name)
            {
                continue;
            }
            // An earlier step has decided about these.
            let is_known = matches!(
                ColumnSign::of(column),
                Some(ColumnSign::PaidAmount | ColumnSign::Settled)
            );
            let follows = profile.follows_payment() && Hint::of(column) != Some(Hint::Net);
            match self.paid_mark(column, profile) {
                Some(change) if !is_known => changes.push(change),
                _ if is_known || follows => names.push(&column.name),
                _ => {}
            }
        }
        let warning = (!names.is_empty()).then(|| {
            format!("warning: on_paid leaves {names:?} untouched, which the application seems to change with a payment. Extend on_paid and on_returned if it relies on that")
        });
        (changes, warning)
    }

    /// Returns the change of a date that all paid rows have and no open row has, or of a flag whose
    /// value all paid rows share and no open row has. All open rows must share one value, because a
    /// return restores it.
    fn paid_mark(&self, column: &'a Column, profile: &ColumnProfile) -> Option<ColumnChange<'a>> {
        let all = &profile.all;
        let is_named = has_word(&column.name, SETTLEMENT)
            && !has_word(&column.name, JOBS)
            && Hint::of(column) != Some(Hint::OtherPayment);
        if !is_named || all.paid == 0 || self.inspector.is_key(self.inspector.table, column) {
            return None;
        }
        let is_paid = |group: &InvoiceGroup| group.paid == all.paid && group.open == 0;
        let literal = |value: &Option<String>| match value {
            Some(text) => self.inspector.literal(column, text),
            None => "NULL".to_owned(),
        };
        let on_paid = if profile.has_dates() && !column.is_number() {
            is_paid(&profile.set).then(|| ":paid_at".to_owned())?
        } else {
            let mut values = profile.values.iter().filter(|_| profile.is_yes_or_no());
            literal(values.find(|(_, group)| is_paid(group))?.0)
        };
        // All spellings of "not set", such as NULL and 0, count as one value.
        let (open, usual) = profile.values.iter().max_by_key(|(_, group)| group.open)?;
        if usual.open == 0 || usual.open < all.open && profile.set.open > 0 {
            return None;
        }
        Some(ColumnChange {
            column,
            on_paid,
            on_returned: literal(open),
        })
    }
}
