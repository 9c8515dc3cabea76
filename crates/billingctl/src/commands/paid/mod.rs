//! `billingctl invoice paid`: records payments that customers made outside billingd. A reference
//! that has paid another invoice is taken for a mistake, unless `--other-reference` is given.

mod file;
mod transfers;

use std::time::Duration;

use billing_explain::entry::TypedEntry;
use billing_proto::v1::EntryKind;

use super::{
    bulk::{self, Action},
    context::Context,
    entry,
    slips::{Overrides, refuse_used_reference},
};
use crate::{
    args::Paid,
    failure::{Exit, Problem},
};

/// Records a transfer for one invoice, for the invoices of a filter, or for each line of a file.
/// A filter pays all that is open. Without `--other-reference`, refuses a reference that has paid
/// another invoice.
pub async fn run(mut context: Context<'_, '_>, paid: Paid) -> Result<Exit, Problem> {
    let Paid {
        selection,
        reference,
        other_reference,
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
        refuse_used_reference(&mut context, invoice_id, &reference).await?;
    }
    let Some(invoice_id) = selection.single() else {
        return bulk::run(context, &selection, action, Duration::ZERO).await;
    };
    let state = entry::read_invoice(context.cluster, &invoice_id, even_if_unknown).await?;
    let typed = TypedEntry {
        kind: EntryKind::Transfer,
        reference: &reference,
        amount: amount.as_deref(),
        date,
        payment: "",
    };
    let action = entry::parse(&mut context, &state, &typed, &selection.zone)?;
    entry::record(context, &state, action, Overrides::default()).await
}
