//! Reads an invoice's row again under the lease, just before the charge. The worker charges only
//! an owed, due row whose customer and amount equal the ledger's, and only while it can write
//! results.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use billing_client::LeaseGuard;
use billing_core::Bill;
use billing_gate::{Payer, PayerChoice};
use billing_source::{Debt, Error, Row, RowState};
use futures::future::BoxFuture;

use super::ledger::{Recorded, submission, submitted_due_s};
use super::{CANCEL_REASON, FAILED_PAUSE, Source};
use crate::check::{ChargeCheck, Clearance};
use crate::stop::StopSignal;

/// How long an invoice waits whose row needs an operator. Longer than the default of `--patience`,
/// so that `--until-empty` does not wait for it.
const HOLD_FOR: Duration = Duration::from_secs(15 * 60);
/// The ledger refuses to correct a leased invoice. For this time no worker claims it.
const CORRECT_WITHIN: Duration = Duration::from_secs(1);

pub struct RowCheck {
    source: Arc<Source>,
    stop: StopSignal,
}

impl ChargeCheck for RowCheck {
    fn check<'a>(
        &'a self,
        bill: &'a Bill,
        lease: &'a LeaseGuard,
    ) -> BoxFuture<'a, Option<Clearance>> {
        Box::pin(async move {
            let (clock, mut stop) = (&self.source.client.env().clock, self.stop.clone());
            let (mut has_turn, mut logged) = (false, false);
            let (counted, row) = loop {
                has_turn = has_turn || self.source.health.try_add_charge();
                if has_turn {
                    match self.read_row(lease.invoice_id()).await {
                        Ok(read) => break read,
                        Err(error) if !std::mem::replace(&mut logged, true) => {
                            tracing::warn!(invoice = %bill.invoice, %error, "the charge waits for the database")
                        }
                        Err(_) => {}
                    }
                }
                tokio::select! {
                    () = clock.sleep(FAILED_PAUSE) => {}
                    () = stop.received() => return None,
                    _ = lease.lost() => return None,
                }
            };
            let choice = self.decide(row, bill, lease).await;
            let withheld = |error| {
                Some(PayerChoice::Withheld(format!(
                    "its row cannot be checked: {error}"
                )))
            };
            let payer = choice.unwrap_or_else(withheld)?;
            Some(Clearance { payer, counted })
        })
    }
}

impl RowCheck {
    pub fn new(source: Arc<Source>, stop: StopSignal) -> RowCheck {
        RowCheck { source, stop }
    }

    /// Reads the payments first, so that the row's amount counts each of them.
    async fn read_row(&self, id: &str) -> Result<(Option<Vec<String>>, Option<Row>)> {
        self.source.health.check().map_err(anyhow::Error::msg)?;
        let database = &self.source.database;
        Ok((
            database.counted_payments(id).await?,
            database.row_to_charge(id).await?,
        ))
    }

    async fn decide(
        &self,
        row: Option<Row>,
        bill: &Bill,
        lease: &LeaseGuard,
    ) -> Result<Option<PayerChoice>> {
        let (client, id) = (&self.source.client, lease.invoice_id());
        if lease
            .open_attempt()
            .is_some_and(|attempt| attempt.withdrawn)
        {
            // The gate cancels the payment at the provider.
            return Ok(Some(PayerChoice::Withheld(CANCEL_REASON.to_owned())));
        }
        let Some(row) = row.filter(|row| row.state != RowState::Missing) else {
            // The worker does not cancel it, because the invoice may come from a file.
            let why =
                "the table has no such row; if it was deleted, run `billingctl invoice cancel`";
            return self.hold(lease, why).await;
        };
        let recorded = async || {
            Recorded::read(client, id)
                .await?
                .context("it is not submitted")
        };
        // The row may still show a payment that was struck a moment ago.
        let is_struck = row.state == RowState::Paid
            && row.debt.is_ok()
            && row.names_any(&recorded().await?.invoice.struck_references);
        if !(row.owed || is_struck) || row.due_later {
            client.withdraw_invoice(id, CANCEL_REASON).await?;
            tracing::info!(invoice = id, "cancelled: {CANCEL_REASON}");
            return Ok(None);
        }
        if row.state == RowState::Paid && !is_struck {
            let why = "billingd has booked a payment for it that the ledger lacks; run `billing-worker reconcile --fix`";
            return self.hold(lease, why).await;
        }
        let debt = match (&row.debt, &row.hold) {
            (Err(problem), _) | (_, Some(problem)) => return self.hold(lease, problem).await,
            (Ok(debt), None) => debt,
        };
        let due_s = submitted_due_s(bill.due_at.0.cast_signed());
        let is_postponed = row
            .due_s
            .zip(due_s)
            .is_some_and(|(own, known)| own != known);
        if *debt == Debt::from(bill) && !is_postponed {
            return self.clear(&row, debt, lease).await;
        }
        let recorded = recorded().await?;
        let conflict = recorded.conflict(debt);
        if let Some(why) = conflict.or_else(|| self.source.foreign_outcome(&row, &recorded)) {
            return self.hold(lease, &why).await;
        }
        if recorded.invoice.attempts > 0 {
            // Only the due date differs, and the ledger has fixed it.
            return self.clear(&row, debt, lease).await;
        }
        let reason = format!("its row was corrected to {debt}");
        tracing::info!(invoice = id, "{reason}");
        client
            .postpone_invoice(id, lease.token(), &reason, CORRECT_WITHIN)
            .await?;
        // If the ledger refuses, the next lease holder finds the same difference.
        client
            .submit_invoices([submission(&row, debt)], |_| {})
            .await?;
        Ok(None)
    }

    /// The last step before a charge.
    async fn clear(
        &self,
        row: &Row,
        debt: &Debt,
        lease: &LeaseGuard,
    ) -> Result<Option<PayerChoice>> {
        match self.source.database.announce_charge(row).await {
            Ok(()) => Ok(Some(self.payer(row, debt))),
            Err(error @ (Error::Refused(_) | Error::Denied(_))) => {
                self.hold(lease, &format!("cannot write its fence: {error}"))
                    .await
            }
            // The next lease holder reads the row again.
            Err(error) => {
                tracing::warn!(invoice = row.id, %error, "the charge waits for the database");
                let (client, why) = (&self.source.client, "its row is locked or out of reach");
                client
                    .postpone_invoice(&row.id, lease.token(), why, FAILED_PAUSE)
                    .await?;
                Ok(None)
            }
        }
    }

    fn payer(&self, row: &Row, debt: &Debt) -> PayerChoice {
        if row.names_payer() {
            PayerChoice::Given(Payer {
                provider_customer: row.provider_customer.clone(),
                payment_method: row.payment_method.clone().unwrap_or_default(),
            })
        } else if self.source.payers_only_in_rows {
            PayerChoice::Withheld(format!(
                "customer {} has no payment method: add it to the row",
                debt.customer
            ))
        } else {
            PayerChoice::Configured
        }
    }

    async fn hold(&self, lease: &LeaseGuard, why: &str) -> Result<Option<PayerChoice>> {
        let id = lease.invoice_id();
        self.source.health.report(id, why);
        if lease.open_attempt().is_some() {
            // The gate must still find out whether the open attempt has charged.
            return Ok(Some(PayerChoice::Withheld(why.to_owned())));
        }
        self.source
            .client
            .postpone_invoice(id, lease.token(), why, HOLD_FOR)
            .await?;
        Ok(None)
    }
}
