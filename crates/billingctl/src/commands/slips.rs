//! Refuses typed money that looks like a slip, or warns of it. Released scripts rely on the exit
//! codes, so only the slips that have a flag are refused.

use billing_explain::slips::{Slip, indexed_names, used_by_other_invoice};
use billing_proto::v1::EntryKind;

use super::{context::Context, export::search::invoices_of};
use crate::{failure::Problem, output::InvoiceFacts, refusal::Message};

/// The flags with which an operator records a slip all the same.
#[derive(Clone, Copy, Default)]
pub struct Overrides {
    pub other_reference: bool,
    pub outside_stripe: bool,
    pub second_transfer: bool,
}

/// Fails for the first slip that needs a flag and lacks it. Otherwise prints the warnings.
pub fn heed(
    context: &mut Context<'_, '_>,
    slips: &[Slip],
    overrides: Overrides,
) -> Result<(), Problem> {
    if let Some(message) = refusal(slips, overrides) {
        return Err(Problem::refused(message.what, message.next));
    }
    for warning in warnings(slips, overrides) {
        context.say(&warning);
    }
    Ok(())
}

/// Returns the first slip that needs a flag and lacks it, with the operator's next step.
pub fn refusal(slips: &[Slip], overrides: Overrides) -> Option<Message> {
    slips
        .iter()
        .find_map(|slip| match reaction(slip, overrides) {
            Reaction::Refuse(next) => Some(Message::new(slip.to_string(), next)),
            Reaction::Accept | Reaction::Warn(_) => None,
        })
}

/// Returns a warning for each slip that needs no flag.
pub fn warnings(slips: &[Slip], overrides: Overrides) -> Vec<String> {
    let warning = |slip| match reaction(slip, overrides) {
        Reaction::Warn(next) => Some(format!("warning: {slip}; {next}")),
        Reaction::Accept | Reaction::Refuse(_) => None,
    };
    slips.iter().filter_map(warning).collect()
}

/// The texts say what the operator does next.
enum Reaction {
    Accept,
    Warn(String),
    Refuse(String),
}

fn reaction(slip: &Slip, overrides: Overrides) -> Reaction {
    match slip {
        Slip::PaysOtherInvoice { .. }
        | Slip::GoneBackOnOtherInvoice { .. }
        | Slip::OtherLetterCase { .. }
        | Slip::OtherObject { .. }
            if overrides.other_reference =>
        {
            Reaction::Accept
        }
        Slip::SameTransfer { .. } if overrides.second_transfer => Reaction::Accept,
        Slip::RefundAtStripe { .. } if overrides.outside_stripe => Reaction::Accept,
        Slip::PaysOtherInvoice { .. } => Reaction::Refuse(
            "look for this invoice's own payment; if it pays both, use billingctl invoice split, or \
             add --other-reference if the other invoice has only its own part"
                .to_owned(),
        ),
        Slip::GoneBackOnOtherInvoice { .. } => Reaction::Refuse(
            "check the id; if each invoice has only its own part of that money, add \
             --other-reference"
                .to_owned(),
        ),
        Slip::OtherLetterCase { .. } => Reaction::Refuse(
            "if this is the same money, record nothing; only if it is other money, add \
             --other-reference"
                .to_owned(),
        ),
        Slip::SameTransfer { .. } => Reaction::Refuse(
            "if it is, record nothing; if this one came on another day, name that with --date; only \
             if the money has come twice, add --second-transfer"
                .to_owned(),
        ),
        Slip::RefundAtStripe { .. } => Reaction::Refuse(
            "run billing-worker reconcile --fix --since 30d; if the money went back another way, add \
             --outside-stripe"
                .to_owned(),
        ),
        Slip::OtherObject {
            object,
            reference,
            is_certain: true,
        } => Reaction::Refuse(format!(
            "look for {object} at the provider; to record {reference} all the same, add \
             --other-reference"
        )),
        Slip::OtherObject {
            object,
            reference,
            is_certain: false,
        } => Reaction::Warn(format!(
            "check at the provider that {reference} belongs to {object}"
        )),
        Slip::DebitRunning => Reaction::Warn(
            "once it is recorded, the invoice counts as paid until a webhook or billing-worker \
             reconcile --fix --since 30d reports such a failure"
                .to_owned(),
        ),
        Slip::Replaces { .. } => Reaction::Warn("check that it counts after all".to_owned()),
        Slip::MayBeShare { .. } => Reaction::Warn(
            "if it is, take this entry back with billingctl invoice undo, and split that payment"
                .to_owned(),
        ),
        Slip::MayBeOtherMoney { .. } => Reaction::Warn(
            "if your application has booked it, take this entry back with billingctl invoice undo"
                .to_owned(),
        ),
        Slip::Resembles { .. } => Reaction::Warn(
            "if this is the same money, take one of the two back with billingctl invoice undo"
                .to_owned(),
        ),
    }
}

/// Refuses a reference under which another invoice has money of this kind, unless `invoice_id` has
/// it too. An empty `invoice_id` stands for the invoices of a filter.
pub async fn refuse_used_reference(
    context: &mut Context<'_, '_>,
    invoice_id: &str,
    kind: EntryKind,
    reference: &str,
) -> Result<(), Problem> {
    let client = context.cluster.client().await?;
    let names = indexed_names(reference);
    let names: Vec<_> = names.iter().map(String::as_str).collect();
    let holders = invoices_of(&client, &names).await?;
    let mut ids: Vec<_> = holders.iter().map(|(_, id)| id.as_str()).collect();
    // The node names only some invoices for a common word, such as "cash".
    if !ids.is_empty() && !invoice_id.is_empty() {
        ids.push(invoice_id);
    }
    let found = client.get_balances(&ids, false).await?;
    let found: Vec<_> = found
        .into_iter()
        .flatten()
        .map(InvoiceFacts::from)
        .collect();
    let slip = used_by_other_invoice(invoice_id, kind, reference, &found);
    heed(context, slip.as_slice(), Overrides::default())
}
