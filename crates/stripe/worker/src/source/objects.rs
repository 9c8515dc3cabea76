//! Cancels an invoice's provider object where the ledger has not asked for that.

use std::time::Duration;

use anyhow::Result;
use billing_client::{Client, Failure, v1};
use billing_gate::{Closed, Gate};
use billing_types::{AttemptNumber, IdempotencyKey, ObjectId};

use super::Source;
use super::ledger::{StatedInvoice, history};
use super::plan::{RowQuestion, RowStep};
use super::rows::RowPlan;

/// After this long, a failure leaves the other objects to the next scan, because the provider may be
/// away.
const FAILURES_AWAITED: Duration = Duration::from_secs(10);

/// Cancels the object that the ledger has recorded. `last_key` is that of the invoice's last attempt.
pub async fn close_recorded_object(
    client: &Client,
    gate: &Gate,
    last_key: &IdempotencyKey,
    recorded: &str,
) -> Result<Closed, Failure> {
    // The last number may be that of another program's payment.
    let attached = history(client, last_key.invoice.as_str())
        .await?
        .into_iter()
        .rfind(|record| record.what == "object attached" && record.detail == recorded);
    let object = v1::ObjectToClose {
        invoice_id: last_key.invoice.to_string(),
        provider_object: recorded.to_owned(),
        idempotency_key: attached.map_or(last_key.to_string(), |record| record.idempotency_key),
        account: Some(gate.provider_account()),
    };
    gate.close_object(client, &object).await
}

impl Source {
    /// Cancels the payable objects of the rows whose changes cannot reach the ledger.
    ///
    /// For example, a charge of 80 waits for 3-D Secure, and its row loses its customer. If that row
    /// then falls to 50, the customer could still complete the 80.
    pub(super) async fn close_objects_of_bad_rows(&self, plans: &[RowPlan]) {
        let clock = &self.client.env().clock;
        let began = clock.monotonic();
        for (invoice, object) in plans.iter().filter_map(object_of_bad_row) {
            let why = match self.close_object(invoice, object).await {
                Ok(Some(Closed::NotYet(why))) => why,
                Ok(_) => continue,
                Err(error) => format!("{error:#}"),
            };
            tracing::warn!(invoice = %invoice.bill.invoice, %object, why, "not cancelled yet");
            if clock.monotonic().since(began) >= FAILURES_AWAITED {
                return;
            }
        }
    }

    /// `None`: the object belongs to another account.
    async fn close_object(
        &self,
        invoice: &StatedInvoice,
        object: &ObjectId,
    ) -> Result<Option<Closed>> {
        let account = invoice.facts.last_account.as_ref().map(|last| {
            v1::ProviderAccount::new(last.provider.as_str(), last.account.as_str(), last.live)
        });
        if account != Some(self.gate.provider_account()) {
            return Ok(None);
        }
        self.check_admitted().await?;
        let last_key = IdempotencyKey {
            ledger: self.client.ledger(false).await?.ledger_id.parse()?,
            number: AttemptNumber::new(invoice.facts.attempts.into())?,
            invoice: invoice.bill.invoice.clone(),
        };
        let close = close_recorded_object(&self.client, &self.gate, &last_key, object.as_str());
        Ok(Some(Box::pin(close).await?))
    }
}

/// The object of an open attempt is left to its lease holder.
fn object_of_bad_row(planned: &RowPlan) -> Option<(&StatedInvoice, &ObjectId)> {
    let RowStep::Ask(
        RowQuestion::Unusable(_)
        | RowQuestion::MayStillBeOwed
        | RowQuestion::OtherDebt(..)
        | RowQuestion::OtherPaidDebt(..)
        | RowQuestion::OtherDueDate { .. },
    ) = planned.step
    else {
        return None;
    };
    let invoice = planned.ledger.stated()?;
    let facts = &invoice.facts;
    let object = facts.object.as_ref()?;
    (facts.open_attempt.is_none() && !facts.closing_object).then_some((invoice, object))
}
