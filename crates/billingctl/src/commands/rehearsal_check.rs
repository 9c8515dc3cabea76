//! `billingctl cluster check-rehearsal`: decides whether `billingd-go-live` may set a ledger aside.
//! Changes nothing, and fails whenever it cannot tell. See docs/stripe/internals/go-live.md.

use std::pin::pin;

use billing_explain::strike_advice;
use billing_proto::v1;
use billing_types::LedgerId;
use futures::TryStreamExt;

use super::context::{Context, list_request};
use crate::{
    cluster,
    failure::{Exit, Problem},
    members::majority,
    output::InvoiceFacts,
    survey::Survey,
    text::quoted,
};

/// Succeeds only if the node has the ledger `expected`, and nothing in it may be real money: no
/// live attempt, and no payment or transfer outside test mode. Also refuses a ledger that does
/// not allow charges yet.
pub async fn run(context: Context<'_, '_>, expected: &LedgerId) -> Result<Exit, Problem> {
    let client = context.cluster.client().await?;
    let stale_ok = quorum_has_left(&Survey::take(context.cluster, &context.env).await)?;
    let ledger = client.ledger(stale_ok).await?;
    let refuse = |why: &str, next| Err(Problem::refused(format!("ledger {expected} {why}"), next));
    if ledger.ledger_id != expected.as_str() {
        return refuse("is not on this node", "billingctl cluster status");
    } else if ledger.live {
        return refuse("has charged real money", "");
    } else if !ledger.charges_allowed {
        let next = "if it was only ever a rehearsal: billingctl cluster allow-charges";
        return refuse("may lack real payments, as after a restore", next);
    }
    let request = list_request(v1::InvoiceStatus::Unspecified, stale_ok);
    let mut invoices = pin!(cluster::invoices(&client, request));
    while let Some(invoice) = invoices.try_next().await? {
        check_invoice(&invoice)?;
    }
    Ok(Exit::Done)
}

/// Whether so many voters have emptied their folders that no leader can answer. The last of them
/// has made this check with a quorum, so this node's own state is then enough.
fn quorum_has_left(survey: &Survey) -> Result<bool, Problem> {
    let voters = survey.voters();
    let mut remaining = 0;
    for asked in &voters {
        let answer = asked.answer.map_err(|why| {
            let what = format!("node {} does not answer: {why}", asked.member.node_id);
            Problem::failed(what, "start it, or finish its go-live")
        })?;
        remaining += u64::from(!answer.status.members.is_empty());
    }
    Ok(remaining < majority(voters.len() as u64))
}

/// `ledger.live` misses transfers, other programs' payments, manual attempts, and all attempts of
/// the releases before 3.
fn check_invoice(invoice: &InvoiceFacts) -> Result<(), Problem> {
    let id = quoted(invoice.invoice_id());
    if invoice.newest_account().is_some_and(|account| account.live) {
        let what = format!("invoice {id} has an attempt with real money");
        return Err(Problem::refused(what, ""));
    }
    // A payment that the bank took back counts as struck, and was real all the same.
    let is_disputed = invoice.sums().disputed > 0;
    let real = invoice
        .entries
        .iter()
        .find(|entry| entry.is_receipt() && !entry.test && (is_disputed || !entry.struck));
    let Some(entry) = real else {
        return Ok(());
    };
    let reference = quoted(entry.id.as_str());
    Err(Problem::refused(
        format!("invoice {id} has the payment {reference}, which may be real money"),
        format!(
            "if you made it up: {}",
            strike_advice(invoice, entry.id.as_str())
        ),
    ))
}
