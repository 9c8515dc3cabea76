//! `billingctl invoice paid`: records payments that customers made outside billingd. A reference
//! that has paid another invoice is taken for a mistake, unless `--other-reference` is given.

mod file;
mod transfers;

use std::time::Duration;

use billing_explain::entry::TypedEntry;
use billing_explain::slips::same_transfer;
use billing_proto::v1::{EntryKind, RecordAction};
use jiff::{Timestamp, civil::Date, tz::TimeZone};

use super::{
    bulk::{self, Action},
    context::Context,
    entry, role,
    slips::{Overrides, heed, refuse_used_reference},
};
use crate::{
    args::Paid,
    failure::{Exit, Problem},
    output::InvoiceFacts,
};

/// Records a transfer for one invoice, for the invoices of a filter, or for each line of a file.
/// A filter pays all that is open. Without `--other-reference`, refuses a reference that has paid
/// another invoice. Without `--second-transfer`, refuses the amount and day of a recorded transfer.
pub async fn run(mut context: Context<'_, '_>, paid: Paid) -> Result<Exit, Problem> {
    let Paid {
        selection,
        reference,
        other_reference,
        second_transfer,
        amount,
        date,
        even_if_unknown,
        sheet,
    } = paid;
    if let Some(path) = &selection.file {
        return file::run(context, path, other_reference, &selection, &sheet).await;
    }
    // clap requires a reference without --file.
    let reference = reference.unwrap_or_default();
    let action = Action::MarkPaid(&reference);
    action.check()?;
    if !other_reference {
        let invoice_id = selection.invoice_id.as_deref().unwrap_or_default();
        refuse_used_reference(&mut context, invoice_id, EntryKind::Transfer, &reference).await?;
    }
    let Some(invoice_id) = &selection.invoice_id else {
        return bulk::run(context, &selection, action, Duration::ZERO).await;
    };
    let state = entry::read_invoice(context.cluster, invoice_id, even_if_unknown).await?;
    let typed = TypedEntry {
        kind: EntryKind::Transfer,
        reference: &reference,
        amount: amount.as_deref(),
        date,
        payment: "",
    };
    let action = entry::parse(&mut context, &state, &typed, &selection.zone)?;
    let overrides = Overrides {
        other_reference,
        second_transfer,
        ..Overrides::default()
    };
    let zone = selection.zone.or_utc();
    let day = day_of(&action, &zone);
    let new = action.entry.clone().unwrap_or_default();
    let slip = same_transfer(&state, (&new).into(), day, &zone);
    heed(&mut context, slip.as_slice(), overrides)?;
    if selection.dry_run {
        entry::check(&mut context, &state, &action, overrides)?;
        return dry_run(context, state, &action, day).await;
    }
    entry::record(context, &state, action, overrides).await
}

/// Returns the day on which the transfer came. None: the operator has named no date.
fn day_of(action: &RecordAction, zone: &TimeZone) -> Option<Date> {
    let at = Timestamp::from_second(action.entry.as_ref()?.at?.seconds).ok()?;
    Some(zone.to_datetime(at).date())
}

/// Shows what one checked transfer would do.
async fn dry_run(
    mut context: Context<'_, '_>,
    state: InvoiceFacts,
    action: &RecordAction,
    day: Option<Date>,
) -> Result<Exit, Problem> {
    role::check_dry_run(context.cluster, role::Needed::Gate).await?;
    let entry = action.entry.clone().unwrap_or_default();
    let change = match entry.amount_minor.unsigned_abs() {
        0 => bulk::plan::named_change(Action::MarkPaid(&entry.entry_id), state),
        minor => {
            let is_new = state.entry(&entry.entry_id).is_none();
            bulk::plan::transfer(state, is_new.then_some(minor))
        }
    };
    bulk::report::print(&mut context, &[change.paid_on(day)], Vec::new(), true)
}
