//! What each version of `billing.toml` implements, and the results that it writes.

use async_trait::async_trait;
use billing_core::FencingToken;

use crate::database::{Cells, Database, Sql};
use crate::doubts::DoubtColumns;
use crate::error::Error;
use crate::row::{Debt, InvoiceColumns, Row};

/// An invoice as the ledger has it. Times are unix seconds.
#[derive(Clone, Debug)]
pub struct InvoiceResult {
    pub debt: Debt,
    pub stage: Stage,
    /// The references of the recorded payments. A paid invoice has one.
    pub payments: Vec<String>,
    /// Payments that went back to the customer.
    pub struck: Vec<String>,
    /// Zero for a paid invoice: an operator has recorded the payment.
    pub attempts: u32,
    /// Another program has made the payment at the provider, so it may be a deposit.
    pub is_outside_payment: bool,
    /// Why the invoice is not paid.
    pub reason: Option<String>,
    pub paid_at_s: Option<i64>,
    pub next_attempt_s: Option<u64>,
}

/// The statuses of an invoice that the database tells apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    Unpaid,
    /// An operator must decide.
    Review,
    Paid,
    /// No further attempt follows.
    Failed,
}

/// What became of a result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Written {
    Done,
    /// The row needs no result.
    Skipped,
    /// The application's data is as it was, and needs a person for this reason.
    Mismatch(String),
    /// The row is locked, has changed since it was read, or has the same or a newer token.
    Later,
    /// The database refuses the result, for this reason.
    Refused(String),
}

impl InvoiceResult {
    /// The payment of a paid invoice.
    pub fn payment(&self) -> Option<&str> {
        let first = self.payments.first().map(String::as_str);
        first.filter(|_| self.stage == Stage::Paid)
    }

    /// Says that the customer has paid something that the row does not ask for.
    pub(crate) fn unbooked(&self, why: &str) -> String {
        let (debt, reference) = (&self.debt, self.payment().unwrap_or_default());
        format!("received {debt} as {reference}, but {why}")
    }
}

pub(crate) const MAY_BE_DEPOSIT: &str = "another program has made it, and it may be a deposit that the amount already counts: book it in the application if it is not, or else bill the rest under a new id";
pub(crate) const POLICIES_REFUSE: &str =
    "row-level security does not let the worker's role write its result";

/// How invoices and results lie in a database. `Source` documents most methods.
#[async_trait]
pub(crate) trait Layout: Send + Sync {
    fn database(&self) -> &Database;

    fn invoice_columns(&self) -> &InvoiceColumns;

    fn doubt_columns(&self) -> Option<&DoubtColumns>;

    fn name(&self) -> String;

    fn mapping(&self) -> String;

    fn marks_failures(&self) -> bool;

    /// Returns the due rows for `read_due`, in the order of their ids.
    fn due_query(&self) -> Sql;

    async fn read_due(&self, rows: Vec<Cells>) -> Result<Vec<Row>, Error>;

    /// Returns the ids of the rows that a worker has marked as paid.
    fn paid_query(&self) -> Sql;

    async fn rows(&self, ids: &[&str]) -> Result<Vec<Row>, Error>;

    async fn notes(&self) -> Result<Vec<String>, Error>;

    async fn create_tables(&self) -> Result<(), Error>;

    /// Checks the statements that write, and the privileges for them.
    async fn check_statements(&self) -> Result<(), Error>;

    /// Says why a result would miss this owed row, or hit others. `None`: it would not.
    async fn obstacle(&self, id: &str) -> Result<Option<&'static str>, Error>;

    async fn counted_payments(&self, id: &str) -> Result<Option<Vec<String>>, Error>;

    async fn announce_charge(&self, row: &Row) -> Result<(), Error>;

    async fn write(
        &self,
        token: FencingToken,
        results: &[(Row, InvoiceResult)],
    ) -> Result<Vec<Written>, Error>;
}

pub(crate) fn json(value: &impl serde::Serialize) -> String {
    serde_json::to_string(value).expect("texts, numbers and lists have a form in JSON")
}
