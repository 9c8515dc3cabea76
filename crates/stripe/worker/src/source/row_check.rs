//! Reads an invoice's row again under the lease, just before the charge. The worker charges only if
//! the plan says so, and only while it can write results. Otherwise it postpones the invoice, and
//! reports a changed row to the ledger. `plan/mod.rs` explains *fence*, *report* and *question*.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use anyhow::Result;
use billing_client::v1::UnpaidCause;
use billing_client::v1::report_unpaid_request::Step;
use billing_client::{AcquireOptions, LeaseGuard, v1};
use billing_gate::{Payer, PayerChoice, RowPayers};
use billing_source::{Error, Row, RowState};
use billing_types::debt::ROW_CLOSED;
use billing_types::{Bill, InvoiceId};
use futures::future::BoxFuture;

use super::plan::{RowQuestion, RowStep, follows_readings};
use super::rows::RowPlan;
use super::void_rows::{VoidRow, VoidRowFinder, question_about};
use super::{FAILED_PAUSE, Source};
use crate::admission::barred;
use crate::check::ChargeCheck;
use crate::detail::fit_detail;
use crate::stop::StopSignal;

/// How long an invoice waits whose row needs an operator. Longer than the default of `--patience`,
/// so that `--until-empty` does not wait for it.
const HOLD_FOR: Duration = Duration::from_mins(15);
/// The ledger refuses to correct a leased invoice. For this time no worker claims it.
const CORRECT_WITHIN: Duration = Duration::from_secs(1);

/// How long an invoice waits after its row could not be compared with the ledger.
const UNCHECKED_FOR: Duration = Duration::from_secs(60);
/// How long a charge keeps its lease while the database is out of reach. Then it is postponed, so
/// that the ledger knows why it is late.
const DATABASE_WAIT_MAX: Duration = Duration::from_secs(60);
/// How long an invoice waits for something that a worker is doing: a write-back or another charge.
const WORK_WITHIN: Duration = Duration::from_secs(10);

/// Whom the gate charges. `None`: the run sends nothing to the provider.
type Choice = Option<PayerChoice>;

/// The [`ChargeCheck`] of a worker with a source.
pub struct RowCheck {
    source: Arc<Source>,
    stop: StopSignal,
    void_rows: VoidRowFinder,
}

impl ChargeCheck for RowCheck {
    fn source_name(&self) -> &str {
        self.source.database.source_name()
    }

    fn check<'a>(&'a self, bill: &'a Bill, lease: &'a LeaseGuard) -> BoxFuture<'a, Choice> {
        Box::pin(async move {
            let clock = &self.source.client.env().clock;
            let mut stop = self.stop.clone();
            let mut has_turn = false;
            let mut logged = false;
            let began = clock.monotonic();
            let row = loop {
                has_turn = has_turn || self.source.health.try_add_charge();
                if has_turn {
                    let read = tokio::select! {
                        biased;
                        read = self.read_row(lease.invoice_id()) => read,
                        () = stop.received() => return None,
                    };
                    match read {
                        Ok(read) => break read,
                        Err(error) if !std::mem::replace(&mut logged, true) => {
                            tracing::warn!(invoice = %bill.invoice, %error, "the charge waits for the database")
                        }
                        Err(_) => {}
                    }
                }
                let is_late = clock.monotonic().since(began) >= DATABASE_WAIT_MAX;
                if is_late && lease.open_attempt().is_none() {
                    let why = "its row cannot be read, or earlier results are not written yet";
                    return self.try_later(lease, why, FAILED_PAUSE).await.ok()?;
                }
                tokio::select! {
                    () = clock.sleep(FAILED_PAUSE) => {}
                    () = stop.received() => return None,
                    _ = lease.lost() => return None,
                }
            };
            match self.decide(row, bill, lease).await {
                Ok(choice) => choice,
                Err(error) => self.unchecked(lease, &error).await,
            }
        })
    }

    fn payers<'a>(
        &'a self,
        bills: &'a [&'a Bill],
    ) -> BoxFuture<'a, Result<BTreeMap<InvoiceId, PayerChoice>>> {
        Box::pin(async move {
            let ids: Vec<_> = bills.iter().map(|bill| bill.invoice.as_str()).collect();
            let rows = self.source.database.rows(&ids).await?;
            let rows: BTreeMap<_, _> = rows.iter().map(|row| (row.id.as_str(), row)).collect();
            let payers = bills.iter().filter_map(|bill| {
                let row = rows.get(bill.invoice.as_str())?;
                asks_for(row, bill).then(|| (bill.invoice.clone(), self.payer(row, bill)))
            });
            Ok(payers.collect())
        })
    }
}

/// Whether the row is open and due, and has the bill's customer.
fn asks_for(row: &Row, bill: &Bill) -> bool {
    let is_open = row.owed && !row.due_later && row.state != RowState::Paid && row.hold.is_none();
    is_open && row.debt.iter().any(|debt| debt.customer == bill.customer)
}

impl RowCheck {
    pub fn new(source: Arc<Source>, stop: StopSignal) -> RowCheck {
        RowCheck {
            source,
            stop,
            void_rows: VoidRowFinder::default(),
        }
    }

    /// Reads the row. Fails while the last scan or write-back has failed.
    async fn read_row(&self, id: &str) -> Result<Row> {
        self.source.health.check().map_err(anyhow::Error::msg)?;
        let row = self.source.database.row_to_charge(id).await?;
        Ok(row.unwrap_or_else(|| Row::missing(id)))
    }

    /// Plans the row's step, and takes it. Returns a payer only if that step is a charge.
    async fn decide(&self, row: Row, bill: &Bill, lease: &LeaseGuard) -> Result<Choice> {
        let source = &self.source;
        let attempt = lease.open_attempt();
        let live = source.gate.is_live();
        // The gate then only finds out what became of the attempt, or cancels it.
        let withheld = Ok(Some(PayerChoice::Withheld(ROW_CLOSED.to_owned())));
        if attempt.is_some_and(|attempt| attempt.withdrawn) {
            return withheld;
        }
        let is_barred = attempt.is_some() && barred(&source.client, live).await?.is_some();
        let mut rows = source.rows();
        rows.setup.may_change_ledger = !is_barred;
        let mut plans = rows.plan_rows(vec![row]).await?;
        let planned = &mut plans[0];
        let has_readings = planned
            .ledger
            .stated()
            .is_some_and(|invoice| follows_readings(&rows.setup, invoice));
        match &planned.step {
            RowStep::Charge(_) if is_barred => return Ok(Some(self.payer(&planned.row, bill))),
            RowStep::Charge(_) => return self.charge_unless_copy(planned, bill, lease).await,
            RowStep::Ask(question) => return self.hold(lease, question).await,
            RowStep::NotOurs => return self.hold(lease, &RowQuestion::RowGone).await,
            RowStep::Book if attempt.is_none() => {
                let why = "its last result is not written to its row yet";
                return self.try_later(lease, why, WORK_WITHIN).await;
            }
            RowStep::Nothing | RowStep::Book | RowStep::Requeue => {
                return self.hold(lease, &RowQuestion::AsksLess(bill.into())).await;
            }
            // The debt is still owed, so an open attempt is not cancelled. If its charge of 80 won
            // against the cancellation, the ledger would ask for a refund of 80.
            RowStep::Wait if attempt.is_some() => return withheld,
            RowStep::Wait if has_readings && planned.row.due_later => {
                return self
                    .try_later(lease, "its row is not due yet", UNCHECKED_FOR)
                    .await;
            }
            // The report that ends the difference also ends this wait.
            RowStep::Wait if has_readings => {
                let why = "its row is not known to ask for exactly the amount due";
                return self.try_later(lease, why, HOLD_FOR).await;
            }
            RowStep::Wait => planned.step = RowStep::Cancel,
            RowStep::Report(_) | RowStep::Cancel => {}
        }
        if attempt.is_none() {
            self.try_later(lease, "its row has changed", CORRECT_WITHIN)
                .await?;
        }
        let has_changed = rows.carry_out(&mut plans).await?;
        source.has_changed.fetch_or(has_changed, Ordering::Relaxed);
        // The ledger has refused the report, and would refuse that of each later lease holder.
        match &plans[0].step {
            RowStep::Ask(question) if attempt.is_some() => self.hold(lease, question).await,
            RowStep::Ask(question) => {
                let holder = &source.options.holder;
                let terms = AcquireOptions::wait(Duration::ZERO).ttl(source.options.session_ttl);
                let lease = source.client.acquire(lease.invoice_id(), holder, terms);
                self.hold(&lease.await?, question).await
            }
            _ => Ok(None),
        }
    }

    /// Allows the charge, unless the row may replace a void row of its customer. The ledger then
    /// asks an operator, once that row's own payment has ended. An open attempt is only checked if
    /// it is the customer's, because `pay-now` opens it before the row is read.
    ///
    /// The ledger's question says that a row is void. If the file cannot tell that, the worker
    /// holds the invoice back instead, until an operator answers or adds the query `state`.
    async fn charge_unless_copy(
        &self,
        planned: &RowPlan,
        bill: &Bill,
        lease: &LeaseGuard,
    ) -> Result<Choice> {
        let source = &self.source;
        let has_attempt = lease.open_attempt().is_some();
        let copy = planned.ledger.stated();
        let Some(copy) = copy.filter(|copy| !has_attempt || copy.facts.customer_attempt) else {
            return self.announce_charge(&planned.row, bill, lease).await;
        };
        let mut void_rows = self.void_rows.find(source, &copy.facts).await?;
        if let Some(question) = question_about(source, &void_rows, copy).await? {
            return self.hold(lease, &question).await;
        }
        void_rows.retain(|void| void.is_voided || void.sign.is_some());
        for void in void_rows.iter().filter(|void| void.is_voided) {
            let mut report = v1::Row::new(bill.clone().into());
            report.void_invoice_id.clone_from(&void.id);
            let name = source.database.source_name();
            let answer = source.client.report_rows(name, vec![report]).await?;
            if let Some(refused) = answer.refused.into_iter().next() {
                return self
                    .hold(lease, &RowQuestion::Unusable(refused.reason))
                    .await;
            }
            if answer.submitted > 0 {
                let question = RowQuestion::MayReplace(void.id.clone());
                source.health.ask(lease.invoice_id(), &question);
                source.has_changed.store(true, Ordering::Relaxed);
                return Ok(None);
            }
        }
        if let Some(question) = void_rows.iter().find_map(VoidRow::question_about_money) {
            return self.hold(lease, &question).await;
        }
        let Some(void) = void_rows.iter().find(|void| void.is_running) else {
            return self.announce_charge(&planned.row, bill, lease).await;
        };
        let why = format!(
            "it may replace {}, whose payment is not decided yet",
            void.id
        );
        if has_attempt {
            return Ok(Some(PayerChoice::Withheld(why)));
        }
        let wait = if void.is_waiting {
            HOLD_FOR
        } else {
            WORK_WITHIN
        };
        self.postpone(lease, UnpaidCause::OtherPaymentRunning, &why, wait)
            .await
    }

    /// Writes the row's fence, which is the last step before a charge, and returns the payer. If
    /// the database does not take the fence, nothing is charged.
    async fn announce_charge(&self, row: &Row, bill: &Bill, lease: &LeaseGuard) -> Result<Choice> {
        match self.source.database.announce_charge(row).await {
            Ok(()) => Ok(Some(self.payer(row, bill))),
            Err(error @ (Error::Refused(_) | Error::Denied(_))) => {
                let question = RowQuestion::Unusable(format!("cannot write its fence: {error}"));
                self.hold(lease, &question).await
            }
            // The next lease holder reads the row again.
            Err(error) => {
                tracing::warn!(invoice = row.id, %error, "the charge waits for the database");
                let why = "its row is locked or out of reach";
                self.try_later(lease, why, FAILED_PAUSE).await
            }
        }
    }

    /// Returns the payer that the row names, or else leaves the choice to the gate's configuration.
    fn payer(&self, row: &Row, bill: &Bill) -> PayerChoice {
        if row.names_payer() {
            PayerChoice::Given(Payer {
                provider_customer: row.provider_customer.clone(),
                payment_method: row.payment_method.clone().unwrap_or_default(),
            })
        } else if self.source.payers_only_in_rows {
            PayerChoice::Withheld(format!(
                "customer {} has no payment method: add it to the row",
                bill.customer
            ))
        } else {
            PayerChoice::Configured
        }
    }

    /// Logs the question for the operator, and keeps the invoice from being charged.
    async fn hold(&self, lease: &LeaseGuard, question: &RowQuestion) -> Result<Choice> {
        let why = question.with_advice();
        self.source.health.report(lease.invoice_id(), &why);
        match lease.open_attempt() {
            // The gate must still find out whether the open attempt has charged.
            Some(_) => Ok(Some(PayerChoice::Withheld(why))),
            None => {
                self.postpone(lease, UnpaidCause::Held, &why, HOLD_FOR)
                    .await
            }
        }
    }

    /// Keeps the invoice from being charged, because the check of its row has failed.
    async fn unchecked(&self, lease: &LeaseGuard, error: &anyhow::Error) -> Choice {
        let why = format!("its row cannot be checked: {error}");
        if lease.open_attempt().is_some() {
            return Some(PayerChoice::Withheld(why));
        }
        let invoice = lease.invoice_id();
        tracing::warn!(invoice, %why, "cannot be charged yet");
        let postponed = self.try_later(lease, "its row cannot be checked", UNCHECKED_FOR);
        if let Err(error) = postponed.await {
            tracing::debug!(invoice, %error, "not postponed");
        }
        None
    }

    /// Postpones the invoice for a passing problem, which needs no person.
    async fn try_later(&self, lease: &LeaseGuard, why: &str, wait: Duration) -> Result<Choice> {
        self.postpone(lease, UnpaidCause::Temporary, why, wait)
            .await
    }

    /// Keeps workers from claiming the invoice for `wait`. Returns that nothing is sent.
    async fn postpone(
        &self,
        lease: &LeaseGuard,
        cause: UnpaidCause,
        why: &str,
        wait: Duration,
    ) -> Result<Choice> {
        let step = Step::Postpone(v1::PostponeInvoiceRequest {
            invoice_id: lease.invoice_id().to_owned(),
            token: lease.token().0,
            reason: fit_detail(why),
            retry_in_ms: u64::try_from(wait.as_millis())?,
        });
        let request = v1::ReportUnpaidRequest::new(step, cause);
        self.source.client.report_unpaid(request).await?;
        Ok(None)
    }
}

impl RowPayers for Source {
    fn reads(&self, source: &str) -> bool {
        source == self.database.source_name()
    }

    fn provider_customer<'a>(
        &'a self,
        source: &'a str,
        debt: &'a v1::Invoice,
    ) -> BoxFuture<'a, Result<Option<String>, String>> {
        Box::pin(async move {
            if !self.reads(source) {
                return Ok(None);
            }
            let rows = self.database.rows(&[&debt.invoice_id]).await;
            let row = rows.map_err(|error| error.to_string())?.pop();
            // The row may have got another customer since its last report.
            let is_same = |row: &Row| {
                row.debt
                    .iter()
                    .all(|of_row| of_row.customer.as_str() == debt.customer_id)
            };
            Ok(row.filter(is_same).and_then(|row| row.provider_customer))
        })
    }
}
