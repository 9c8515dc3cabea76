//! `billingctl dev --source`: copies the due rows into the ledger. The worker never learns of the
//! database, so it cannot book a test payment there.

use std::{cell::RefCell, collections::BTreeSet, path::Path, time::Duration};

use billing_client::Client;
use billing_proto::v1::{self, InvoiceStatus};
use billing_source::{Charge, Config, Debt, PayerCheck, Row, Source, Survey};

use super::probes::leader_status;
use crate::{commands::context::Context, failure::Problem, text::counted};

const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// A database that fits its file.
pub struct Rehearsal {
    source: Source,
    payers: PayerCheck,
}

impl Rehearsal {
    /// Opens the database that `file` describes, for reading only. Refuses a file that still has a
    /// question of `source init` in it.
    pub async fn open(file: &Path) -> Result<Rehearsal, Problem> {
        let source = Source::open_for_reading(Config::read(file)?).await?;
        if let Some(question) = source.config().questions().first() {
            return Err(Problem::refused(
                format!("{} has an open question: {question}", file.display()),
                "answer it in the file, and delete it there",
            ));
        }
        let payers = PayerCheck::new(&source)?;
        Ok(Rehearsal { source, payers })
    }

    /// Submits the rows that a worker with `--source` would charge now. Leaves out those without a
    /// payment method, and prints a summary.
    pub async fn submit(
        self,
        context: &mut Context<'_, '_>,
        client: &Client,
    ) -> Result<(), Problem> {
        let mut survey = Survey::begin(&self.source, &std::env::temp_dir()).await?;
        let without_payer = RefCell::new(BTreeSet::new());
        let can_pay = |row: &Row, debt: &Debt| {
            let can_pay = self.payers.can_pay(row, debt);
            let id = (!can_pay).then(|| row.id.clone());
            without_payer.borrow_mut().extend(id);
            can_pay
        };
        while let Some(mut charges) = survey.next(can_pay).await? {
            let left_out = without_payer.take();
            charges.retain(|charge| !left_out.contains(&charge.id));
            let invoices = charges.into_iter().map(invoice);
            for refused in client.submit_invoices(invoices, |_| {}).await?.refused {
                context.say(&format!("row {}: {}", refused.invoice_id, refused.reason));
            }
        }
        context.say(&format!("rehearsal: {}", survey.summary));
        for line in survey.summary.details() {
            context.say(&line);
        }
        Ok(())
    }
}

/// Waits until the worker has tried every invoice, and describes the result.
pub async fn outcome(client: &Client) -> String {
    use InvoiceStatus::{Charging, InDoubt, Paid, Pending, Processing};
    loop {
        client.env().clock.sleep(POLL_INTERVAL).await;
        let Some(status) = leader_status(client).await else {
            continue;
        };
        let count = |wanted: &[InvoiceStatus]| -> u64 {
            status
                .invoices
                .iter()
                .filter(|count| wanted.contains(&count.status()))
                .map(|count| count.count)
                .sum()
        };
        if count(&[Pending, Processing, Charging, InDoubt]) <= status.pending_retries {
            let all = status.invoices.iter().map(|count| count.count).sum();
            let paid = count(&[Paid]);
            let all = counted(all, "invoice");
            return format!(
                "rehearsal: {paid} of {all} in the ledger paid; nothing was booked in the database"
            );
        }
    }
}

fn invoice(Charge { id, debt, .. }: Charge) -> v1::Invoice {
    v1::Invoice {
        invoice_id: id,
        customer_id: debt.customer.to_string(),
        amount_minor: debt.amount.get().cast_signed(),
        currency: debt.currency.to_string(),
        ..v1::Invoice::default()
    }
}
