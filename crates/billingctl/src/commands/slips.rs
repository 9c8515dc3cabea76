//! Refuses typed money that looks like a slip, or warns of it. Released scripts rely on the exit
//! codes, so only the slips that have a flag are refused.

use billing_explain::slips::{Slip, pays_other_invoice};
use futures::TryStreamExt;

use super::context::Context;
use crate::{cluster::Cluster, failure::Problem, output::invoice::id};

/// The flags with which an operator records a slip all the same.
#[derive(Clone, Copy, Default)]
pub struct Overrides {
    pub other_reference: bool,
    pub outside_stripe: bool,
}

/// Fails for the first slip that needs a flag and lacks it. Otherwise prints the warnings.
pub fn heed(
    context: &mut Context<'_, '_>,
    slips: &[Slip],
    overrides: Overrides,
) -> Result<(), Problem> {
    for slip in slips {
        if let Reaction::Refuse(next) = reaction(slip, overrides) {
            return Err(Problem::refused(slip.to_string(), next));
        }
    }
    for warning in warnings(slips, overrides) {
        context.say(&warning);
    }
    Ok(())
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
        Slip::PaysOtherInvoice { .. } | Slip::OtherObject { .. } if overrides.other_reference => {
            Reaction::Accept
        }
        Slip::RefundAtStripe { .. } if overrides.outside_stripe => Reaction::Accept,
        Slip::PaysOtherInvoice { .. } => Reaction::Refuse(
            "look for this invoice's own payment; if it pays both, use billingctl invoice split, or \
             add --other-reference if the other invoice has only its own part"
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

/// Refuses a reference that has paid another invoice, unless `invoice_id` has it too.
pub async fn refuse_used_reference(
    context: &mut Context<'_, '_>,
    invoice_id: &str,
    reference: &str,
) -> Result<(), Problem> {
    let holders = holders(context.cluster, reference).await?;
    let slip = pays_other_invoice(invoice_id, reference, &holders);
    heed(context, slip.as_slice(), Overrides::default())
}

async fn holders(cluster: &Cluster, reference: &str) -> Result<Vec<String>, Problem> {
    let found = cluster.client().await?.find_invoices(reference, "");
    Ok(found.map_ok(|state| id(&state)).try_collect().await?)
}
