//! Proves that a key belongs to the account that the ledger knows under the gate's account name.
//! With another account's key, a worker would miss the payment of an open attempt, and charge again.

use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::Arc;

use billing_client::{Client, v1};
use billing_explain::facts::InvoiceFacts;
use billing_gate::{Gate, KeyChangeError};
use billing_types::{InvoiceStatus, ObjectId};
use futures::{StreamExt, TryStreamExt};

use crate::reconcile::audit::AuditAnchor;

/// How many of the ledger's payments a key may be asked for. It must see one of them.
const PAYMENTS_MAX: usize = 5;
/// How many audit records, and then how many invoices, are searched for those payments.
const SEARCHED_MAX: usize = 10_000;
const RECORDS_PER_READ: usize = 500;

/// Fails unless the gate's key sees one of the newest payments that the ledger has for the gate's
/// account. Succeeds if the ledger has none, or if the provider is not Stripe.
pub async fn prove_key(client: &Client, gate: &Gate) -> Result<(), KeyChangeError> {
    if !gate.is_stripe() {
        return Ok(());
    }
    let payments = recorded_payments(client, gate)
        .await
        .map_err(|error| KeyChangeError::Unchecked(format!("{error:#}")))?;
    gate.check_sees_any(&payments).await
}

/// Only warns of a test key of another account, because test payments can be deleted.
pub async fn warn_of_test_key(client: Client, gate: Arc<Gate>) {
    if let Err(error @ KeyChangeError::OtherAccount(_)) = prove_key(&client, &gate).await {
        tracing::warn!("unless the test payments were deleted, {error}");
    }
}

/// Returns a few payments or objects that workers have made through the gate's account: the newest
/// payments of the audit log, or else the first ones in the list of invoices.
pub async fn recorded_payments(client: &Client, gate: &Gate) -> anyhow::Result<Vec<ObjectId>> {
    if gate.is_live() && !client.ledger(false).await?.live {
        return Ok(Vec::new());
    }
    let ours = gate.provider_account();
    let mut payments = newest_payments(client, &ours).await?;
    if payments.is_empty() {
        let invoices = client.balances(v1::ListBalancesRequest::default());
        let mut invoices = pin!(invoices.take(SEARCHED_MAX));
        while payments.len() < PAYMENTS_MAX
            && let Some(invoice) = invoices.try_next().await?
        {
            payments.extend(payment_through(&ours, invoice));
        }
    }
    Ok(payments)
}

/// Searches the audit log backwards for the account's payments.
async fn newest_payments(
    client: &Client,
    account: &v1::ProviderAccount,
) -> anyhow::Result<Vec<ObjectId>> {
    let mut last = AuditAnchor::newest(client).await?.index;
    let mut seen = BTreeSet::new();
    let mut payments = Vec::new();
    for _ in 0..SEARCHED_MAX / RECORDS_PER_READ {
        let count = last.min(RECORDS_PER_READ as u64);
        if count == 0 || payments.len() >= PAYMENTS_MAX {
            break;
        }
        last -= count;
        let records: Vec<_> = client.read_audit_log(last + 1, count).try_collect().await?;
        let mut ids = Vec::new();
        for record in records.iter().rev() {
            if record.what == "charged" && seen.insert(record.invoice_id.clone()) {
                ids.push(record.invoice_id.as_str());
            }
        }
        let invoices = client.get_balances(&ids, false).await?;
        for invoice in invoices.into_iter().flatten() {
            payments.extend(payment_through(account, invoice));
        }
    }
    payments.truncate(PAYMENTS_MAX);
    Ok(payments)
}

/// Returns the payment or object of the invoice's newest attempt, if that went through `account`.
/// An earlier part payment may have gone through another account, so it does not count.
fn payment_through(account: &v1::ProviderAccount, invoice: v1::InvoiceBalance) -> Option<ObjectId> {
    let invoice = InvoiceFacts::from(invoice);
    if v1::ProviderAccount::from(invoice.newest_account()?) != *account {
        return None;
    }
    if invoice.status != Some(InvoiceStatus::Paid) {
        let of_attempt = invoice.open_attempt.as_ref();
        let object = of_attempt.and_then(|attempt| attempt.object.as_ref());
        return object.or(invoice.object.as_ref()).cloned();
    }
    let receipt = invoice.receipts().next_back();
    let own = receipt.filter(|entry| entry.own && !entry.is_typed)?;
    ObjectId::new(own.id.as_str()).ok()
}
