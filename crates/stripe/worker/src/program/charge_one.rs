//! `billing-worker charge-one`: its flag, and the sentences that say what became of the invoice.

use anyhow::{Context, Result};
use billing_client::{Failure, Rejection};
use billing_env::Env;
use billing_explain::audience::Audience;
use billing_explain::facts::InvoiceFacts;
use billing_explain::story;
use billing_explain::text::{clean, customer_name};
use billing_types::{InvoiceId, InvoiceStatus};
use jiff::tz::TimeZone;

use super::args::Args;
use super::charge::{print_last_line, work};
use super::{DONE, REFUSED_OR_UNFINISHED};
use crate::sums::{SumKind, TriedCharge};
use crate::worker::{Handle, Worker};

const AFTER_HELP: &str = "\
Examples:
  billing-worker --payers payers.csv charge-one --invoice inv-7
  billing-worker --source billing.toml charge-one

Exit codes with --invoice: 0 the invoice is paid, now or before; 1 it is not, or an operator must act; 2 failed. Without \
--invoice they are those of a run, so a decline gives 0.";

/// The flags of `billing-worker charge-one`.
#[derive(Debug, clap::Args)]
#[command(after_help = AFTER_HELP)]
pub struct ChargeOneArgs {
    /// Charge this invoice and no other, if a run would charge it now [default: the invoice that
    /// has been due for the longest time].
    #[arg(long, value_name = "ID", value_parser = |id: &str| InvoiceId::new(id))]
    invoice: Option<InvoiceId>,
}

impl ChargeOneArgs {
    /// Runs a worker without ports that charges at most one invoice, and says what became of that
    /// invoice. Returns the exit code.
    pub async fn run(self, args: &Args) -> Result<u8> {
        let mut config = args.config()?;
        config.api = false;
        config.webhooks = None;
        config.calls_only = false;
        config.run.limit = Some(1);
        config.run.until_empty = true;
        config.only_invoice.clone_from(&self.invoice);
        let worker = Worker::new(config, Env::real())?;
        let handle = worker.handle();
        let code = work(worker, Vec::new()).await?;
        let tried = handle.sums.last_tried();
        if let Some(tried) = &tried {
            eprintln!("{}", clean(&sentence(tried)));
        }
        let is_unpaid = match (&self.invoice, &tried) {
            (Some(id), _) => !report_invoice(&handle, id, tried.as_ref()).await?,
            (None, Some(tried)) => {
                // The exit code is that of the run, even if the cluster no longer answers.
                if let Err(error) = report_invoice(&handle, &tried.bill.invoice, Some(tried)).await
                {
                    tracing::warn!("{error:#}");
                }
                false
            }
            (None, None) => false,
        };
        print_last_line(&handle).await;
        Ok(if code == DONE && is_unpaid {
            REFUSED_OR_UNFINISHED
        } else {
            code
        })
    }
}

/// Says how a charge has ended, with its invoice, customer, amount and payment.
fn sentence(tried: &TriedCharge) -> String {
    let TriedCharge { bill, amount, .. } = tried;
    let invoice = &bill.invoice;
    let customer = customer_name(bill.customer.as_str());
    let payment = tried.payment.as_ref().map_or("", |id| id.as_str());
    let charge = format!("The charge of {amount} to {customer} for invoice {invoice}");
    match tried.kind {
        SumKind::Charged => format!("{charge} succeeded, with payment {payment}."),
        SumKind::PaidEarlier => format!(
            "{customer} had already paid {amount} for invoice {invoice}, with payment {payment}."
        ),
        SumKind::Unrecorded => {
            format!("{charge} succeeded, with payment {payment}. A worker has yet to record it.")
        }
        SumKind::Running => format!("{charge} has begun."),
        SumKind::InDoubt => format!("{charge} has an unknown outcome."),
        SumKind::Declined => format!("{charge} was declined."),
        SumKind::Rejected => format!("{charge} was rejected, and no bank was asked."),
        SumKind::HeldBack => format!("{charge} is held back."),
    }
}

/// Reads the invoice, and prints its state and next step unless `tried` has paid it. Returns
/// whether it is paid. For a live worker, a payment in test mode pays nothing.
async fn report_invoice(
    worker: &Handle,
    id: &InvoiceId,
    tried: Option<&TriedCharge>,
) -> Result<bool> {
    let invoice = match worker.client.get_balance(id.as_str(), false).await {
        Err(Failure::Rejected(Rejection::NotFound { .. })) => {
            let row = if worker.source.is_some() {
                ", and the source has no due row with it that can be charged"
            } else {
                ""
            };
            eprintln!("Nothing was charged: the ledger has no invoice with the id {id}{row}.");
            return Ok(false);
        }
        read => InvoiceFacts::from(read.with_context(|| format!("cannot read invoice {id}"))?),
    };
    let is_rehearsed = worker.gate.is_live() && invoice.receipts().any(|entry| entry.test);
    let is_paid = invoice.status == Some(InvoiceStatus::Paid) && !is_rehearsed;
    if is_paid && tried.is_some_and(|tried| tried.payment.is_some()) {
        return Ok(true);
    }
    let mut sentences = story::summary(&invoice);
    // A charge that was sent and has no result leaves its attempt open, or the invoice paid.
    if tried.is_none() && is_paid {
        sentences.insert(0, "This command recorded no charge.".to_owned());
    } else if tried.is_none() && invoice.open_attempt.is_none() {
        sentences.insert(0, "Nothing was charged.".to_owned());
    }
    if invoice.is_submitted() {
        let now_ms = worker.client.env().clock.wall_ms();
        let zone = TimeZone::system();
        sentences.push(story::next_step(
            Audience::Operator,
            &invoice,
            now_ms,
            &zone,
        ));
    }
    eprintln!("{}", clean(&sentences.join(" ")));
    Ok(is_paid)
}
