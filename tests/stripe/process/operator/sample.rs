//! `billingctl dev --sample`, judged by the sandbox's books.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use anyhow::{Context, Result};
use billing_client::Client;
use billing_client::v1::{self, EntryKind, InvoiceStatus as Status};
use billing_testkit::harness::dev::{Dev, dev};
use billing_testkit::harness::steps::command;
use billing_testkit::harness::{Output, Process, Signal, TIMEOUT, binary, run, wait_until};
use billing_testkit::{books, require_command};
use futures::TryStreamExt;
use serde_json::Value;

/// The name of a kind of invoice, and its test.
type Kind = (&'static str, fn(&Shown) -> bool);

/// An invoice as the ledger has it.
struct Shown {
    invoice: v1::Invoice,
    state: v1::GetInvoiceResponse,
    balance: v1::Balance,
}

impl Shown {
    /// The sum of the entries of this kind.
    fn sum(&self, kind: EntryKind) -> i64 {
        self.balance
            .entries
            .iter()
            .filter(|entry| entry.kind() == kind)
            .map(|entry| entry.amount_minor)
            .sum()
    }

    fn is(&self, status: Status) -> bool {
        self.state.status() == status
    }

    fn has_decline(&self, code: &str) -> bool {
        self.state.note == format!("declined: {code}")
    }
}

async fn read_ledger(running: &Dev) -> Result<Vec<Shown>> {
    let client = Client::builder()
        .endpoints(running.endpoints())
        .deadline(TIMEOUT)
        .build()?;
    let listed = client.balances(v1::ListBalancesRequest::default());
    let listed: Vec<_> = listed.try_collect().await?;
    listed
        .into_iter()
        .map(|shown| {
            let state = shown.invoice.context("no state")?;
            Ok(Shown {
                invoice: state.invoice.clone().context("no invoice")?,
                balance: shown.balance.context("no balance")?,
                state,
            })
        })
        .collect()
}

/// Fails unless the sandbox has charged each invoice at most once, for the amount that transfers
/// and credit notes had left, and `reconcile` agrees. Returns the ledger's invoices.
async fn check_books(running: &Dev) -> Result<Vec<Shown>> {
    let ledger = read_ledger(running).await?;
    let sandbox = running.address("sandbox")?;
    let mut books = books::ask(&sandbox).await?;
    for shown in &ledger {
        let id = &shown.invoice.invoice_id;
        let booked = books.invoices.remove(id).unwrap_or_default();
        let charged: Vec<_> = booked
            .iter()
            .filter(|charge| charge.succeeded() || charge.3 == "returned")
            .map(|charge| (charge.1.cast_signed(), charge.2.to_uppercase()))
            .collect();
        let whole = shown.invoice.amount_minor;
        let expected = if shown.is(Status::Paid) {
            whole - shown.sum(EntryKind::Transfer) - shown.sum(EntryKind::CreditNote)
        } else if shown.balance.disputed_minor > 0 {
            whole
        } else {
            0
        };
        if expected == 0 {
            assert_eq!(charged, [], "{id}");
        } else {
            assert_eq!(
                charged,
                [(expected, shown.invoice.currency.clone())],
                "{id}"
            );
        }
    }
    assert!(books.invoices.is_empty(), "not in the ledger: {books:?}");

    let mut reconcile = command("billing-worker reconcile --since 1d")?;
    reconcile
        .args(["--endpoints", &running.endpoints().join(",")])
        .arg(format!("--provider-url=http://{sandbox}"))
        .env("BILLING_PROVIDER_KEY", "sk_test_sandbox");
    run(&mut reconcile)?.expect(0, &["0 twice, 0 missing"])?;
    Ok(ledger)
}

fn check_kinds(ledger: &[Shown]) {
    let count = |is_kind: fn(&Shown) -> bool| ledger.iter().filter(|shown| is_kind(shown)).count();
    assert_eq!(ledger.len(), 300);
    assert!(count(|shown| shown.is(Status::Paid)) > 270);
    let currencies: BTreeSet<_> = ledger.iter().map(|shown| &shown.invoice.currency).collect();
    assert_eq!(currencies.len(), 2);
    let kinds: [Kind; 13] = [
        ("not due yet", |shown| {
            shown.is(Status::Pending) && shown.state.attempts == 0
        }),
        ("waits for a retry", |shown| {
            shown.is(Status::Pending) && shown.has_decline("insufficient_funds")
        }),
        ("a final decline", |shown| {
            shown.is(Status::Failed) && shown.has_decline("expired_card")
        }),
        ("3-D Secure", |shown| {
            shown.is(Status::Failed) && shown.has_decline("authentication_required")
        }),
        ("paid after a decline", |shown| {
            shown.is(Status::Paid) && shown.state.attempts == 2
        }),
        ("a running debit", |shown| shown.is(Status::Waiting)),
        ("a lost dispute", |shown| {
            shown.is(Status::Failed) && shown.balance.disputed_minor > 0
        }),
        ("an overpayment", |shown| {
            shown.is(Status::Review) && shown.balance.to_refund_minor > 0
        }),
        ("a transfer", |shown| {
            shown.is(Status::Paid) && shown.sum(EntryKind::Transfer) == shown.invoice.amount_minor
        }),
        ("a credit note", |shown| shown.balance.credited_minor > 0),
        ("a refund", |shown| shown.balance.refunded_minor > 0),
        ("a name with an accent", |shown| {
            shown.invoice.customer_id == "Caf%C3%A9%20Morgenr%C3%B6te"
        }),
        ("a name with &", |shown| {
            shown.invoice.customer_id.contains("%20&%20")
        }),
    ];
    for (name, is_kind) in kinds {
        assert!(count(is_kind) > 0, "missing: {name}");
    }
}

/// The line of sums.
fn summary(running: &Dev) -> Result<String> {
    let printed = running.printed();
    let line = printed.lines().find(|line| line.starts_with("sample "));
    Ok(line.context("no summary")?.to_owned())
}

#[tokio::test]
#[ignore = "long"]
async fn the_month_has_each_kind_is_charged_once_and_outlasts_a_restart() -> Result<()> {
    if !require_command("curl", &["--version"]) {
        return Ok(());
    }
    let folder = tempfile::tempdir()?;
    let billingctl = binary("billingctl")?;
    let first = Dev::start(folder.path(), dev(&billingctl, "--nodes 3 --sample")).await?;
    let ledger = check_books(&first).await?;
    check_kinds(&ledger);
    let paid = ledger.iter().filter(|shown| shown.is(Status::Paid)).count();
    let sums = summary(&first)?;
    assert!(sums.contains(&format!(" {paid} of 300 invoices paid")));
    first.charge("inv-7")?;
    first.stop().await?;

    let second = Dev::start(folder.path(), dev(&billingctl, "--nodes 3 --sample")).await?;
    assert_eq!(summary(&second)?, sums);
    let mut ledger = check_books(&second).await?;
    let own = ledger.pop().context("no invoice")?;
    assert_eq!(own.invoice.invoice_id, "inv-7");
    check_kinds(&ledger);
    second.stop().await
}

/// Starts `billingctl dev --sample -o jsonl` in `folder`.
fn start_for_program(folder: &Path) -> Result<Process> {
    let mut command = dev(&binary("billingctl")?, "--sample --free-ports -o jsonl");
    command.current_dir(folder);
    Process::start("dev", command, &Output::File(folder.join("dev.log")))
}

#[tokio::test]
#[ignore = "long"]
async fn an_interrupted_month_begins_afresh() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let data = folder.path().join("billingd-dev");
    let mut last_payments = String::new();
    for signal in [Signal::INT, Signal::KILL] {
        let mut filling = start_for_program(folder.path())?;
        wait_until("this start has charged", TIMEOUT, async || {
            filling.check_running()?;
            let payments = fs::read_to_string(data.join("sandbox.jsonl")).unwrap_or_default();
            let is_new = last_payments.is_empty() || !payments.starts_with(&last_payments);
            Ok(is_new && payments.contains(" succeeded"))
        })
        .await?;
        filling.signal(signal)?;
        filling.ended(TIMEOUT).await?.context("it still runs")?;
        assert_eq!(filling.printed(), "", "the month was complete");
        last_payments = fs::read_to_string(data.join("sandbox.jsonl"))?;
    }

    let mut complete = start_for_program(folder.path())?;
    complete.wait_for_words("}\n").await?;
    let ready: Value = serde_json::from_str(&complete.printed())?;
    let sums = ready["sample"].as_str().context("no summary")?;
    complete.terminate(&[]).await?;

    // The folder also opens without the flag.
    let again = Dev::start(folder.path(), dev(&binary("billingctl")?, "")).await?;
    assert!(summary(&again)?.ends_with(sums));
    check_kinds(&check_books(&again).await?);
    again.stop().await
}
