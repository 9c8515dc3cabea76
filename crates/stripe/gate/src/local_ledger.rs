//! Implements `LedgerPort` for a ledger in the gate's own process, as tests and the simulation have
//! it. All of it is generic, so a program that uses a cluster contains none of it.

use std::sync::Arc;
use std::time::Duration;

use billing_env::BootTime;
use billing_proto::{Failure, balance, v1};
use billing_types::finding::Finding;
use billing_types::{
    AmountMinor, AttachProviderObject, AttemptOutcome, AuditRecord, BeginCharge, BeginPayment,
    Command, FencingToken, IdempotencyKey, InvoiceId, InvoiceStatus, InvoiceView, LowerDispute,
    ObjectId, RecordCustomerPayment, RecordEntry, RecordMoney, Rejection, Reply,
    ReportDisputeStage, ReportOnPayment, ReportUnpaid, SettleCharge, Terms,
};
use tonic::Status;

use crate::port::{Attempt, BegunAttempt, LedgerPort};

/// A ledger that applies each command at once.
pub trait LocalLedger: Send + Sync {
    /// Applies the command, and returns the ledger's reply.
    fn execute(&self, command: Command) -> Result<Reply, Failure>;

    /// Returns the invoice's current state. None: the ledger does not know the invoice.
    fn view(&self, invoice: &InvoiceId) -> Option<InvoiceView>;

    /// Returns the invoice's audit records, the oldest first. By default there are none.
    fn audit_records(&self, _invoice: &InvoiceId) -> Vec<AuditRecord> {
        Vec::new()
    }

    /// Returns the time on the gate's clock.
    fn boottime(&self) -> BootTime;
}

impl<L: LocalLedger> LedgerPort for L {
    async fn begin(
        &self,
        invoice: &InvoiceId,
        token: FencingToken,
        terms: &Terms,
    ) -> Result<BegunAttempt, Failure> {
        begun(
            self,
            Command::BeginCharge(begin_charge(invoice, token, terms)),
        )
    }

    async fn begin_payment(
        &self,
        invoice: &InvoiceId,
        token: FencingToken,
        terms: &Terms,
        amount: AmountMinor,
    ) -> Result<BegunAttempt, Failure> {
        let begin = begin_charge(invoice, token, terms);
        begun(self, Command::BeginPayment(BeginPayment { begin, amount }))
    }

    async fn balance(&self, invoice: &InvoiceId) -> Result<v1::InvoiceBalance, Failure> {
        let view = self.view(invoice).ok_or_else(|| {
            let invoice = invoice.clone();
            Failure::Rejected(Rejection::NotFound { invoice })
        })?;
        Ok(balance::to_wire(view, 0))
    }

    async fn balances(&self, invoices: &[InvoiceId]) -> Result<Vec<v1::InvoiceBalance>, Failure> {
        let read = |invoice| self.view(invoice).map(|view| balance::to_wire(view, 0));
        Ok(invoices
            .iter()
            .map(read)
            .map(Option::unwrap_or_default)
            .collect())
    }

    async fn history(&self, invoice: &InvoiceId) -> Result<Vec<AuditRecord>, Failure> {
        Ok(self.audit_records(invoice))
    }

    async fn record(&self, entry: RecordEntry) -> Result<InvoiceStatus, Failure> {
        new_status(self, Command::RecordEntry(Box::new(entry)))
    }

    async fn record_money(&self, money: RecordMoney) -> Result<InvoiceStatus, Failure> {
        new_status(self, Command::RecordMoney(Box::new(money)))
    }

    async fn record_customer_payment(
        &self,
        report: RecordCustomerPayment,
    ) -> Result<InvoiceStatus, Failure> {
        new_status(self, Command::RecordCustomerPayment(Box::new(report)))
    }

    async fn report(&self, report: ReportOnPayment) -> Result<(), Failure> {
        new_status(self, Command::ReportOnPayment(Box::new(report))).map(drop)
    }

    async fn report_dispute_stage(&self, report: ReportDisputeStage) -> Result<(), Failure> {
        new_status(self, Command::ReportDisputeStage(Box::new(report))).map(drop)
    }

    async fn lower_dispute(&self, lower: LowerDispute) -> Result<(), Failure> {
        new_status(self, Command::LowerDispute(Box::new(lower))).map(drop)
    }

    async fn store_finding(&self, finding: Finding) -> Result<(), Failure> {
        self.execute(Command::ReportFinding(Box::new(finding)))
            .map(drop)
    }

    async fn attach(
        &self,
        invoice: &InvoiceId,
        token: FencingToken,
        object: &ObjectId,
    ) -> Result<ObjectId, Failure> {
        let attach = AttachProviderObject {
            invoice: invoice.clone(),
            token,
            object: object.clone(),
        };
        match self.execute(Command::AttachProviderObject(attach))? {
            Reply::Attached { object } => Ok(object),
            other => unexpected(&other),
        }
    }

    async fn settle(
        &self,
        invoice: &InvoiceId,
        token: FencingToken,
        key: &IdempotencyKey,
        outcome: AttemptOutcome,
    ) -> Result<InvoiceStatus, Failure> {
        let settle = SettleCharge {
            invoice: invoice.clone(),
            token,
            key: key.clone(),
            outcome,
        };
        new_status(self, Command::SettleCharge(Box::new(settle)))
    }

    async fn report_unpaid(&self, report: ReportUnpaid) -> Result<InvoiceStatus, Failure> {
        new_status(self, Command::ReportUnpaid(Box::new(report)))
    }
}

fn begin_charge(invoice: &InvoiceId, token: FencingToken, terms: &Terms) -> BeginCharge {
    BeginCharge {
        invoice: invoice.clone(),
        token,
        terms: Arc::new(terms.clone()),
    }
}

fn begun(ledger: &impl LocalLedger, command: Command) -> Result<BegunAttempt, Failure> {
    let sent_at = ledger.boottime();
    match ledger.execute(command)? {
        Reply::Begun(attempt) => Ok(BegunAttempt {
            attempt: Attempt::from(&*attempt),
            send_until: sent_at + Duration::from_millis(attempt.send_within_ms),
        }),
        other => unexpected(&other),
    }
}

fn new_status(ledger: &impl LocalLedger, command: Command) -> Result<InvoiceStatus, Failure> {
    match ledger.execute(command)? {
        Reply::Status { status } => Ok(status),
        other => unexpected(&other),
    }
}

fn unexpected<T>(reply: &Reply) -> Result<T, Failure> {
    let why = format!("the ledger's reply does not fit the command: {reply:?}");
    Err(Failure::Unknown(Status::internal(why)))
}
