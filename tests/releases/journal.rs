//! The money that version 0.4 has recorded, before, during and after the upgrade that gives it
//! journals. `make test-upgrade` runs this test, because it builds that version first.

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use billing_client::v1::act_request::Action;
use billing_client::v1::{self, ActRequest, EntryKind, InvoiceStatus, PaymentNews};
use billing_client::{Client, Failure};
use billing_core::release::{JOURNAL, RELEASE};
use billing_testkit::harness::{
    Cluster, ClusterOptions, ReleasedPrograms, TIMEOUT, invoice, wait_until,
};

use crate::shared::features::since;
use crate::shared::leadership::{NODE_FLAGS, make_leader};

/// How long a client repeats a call that the test expects to be refused.
const PATIENCE: Duration = Duration::from_secs(3);

/// Each is an invoice of 80.00. The rules of both releases agree only about the first.
const AGREED: &str = "agreed";
const UNSETTLED: &str = "unsettled";
const SETTLED: &str = "settled";

/// Records an entry. A refund or a dispute takes from the payment `pi_1`.
fn record(invoice: &str, id: &str, kind: EntryKind, amount_minor: i64) -> ActRequest {
    let mut entry = v1::RecordEntryRequest::new(invoice, id, kind);
    entry.amount_minor = amount_minor;
    if matches!(kind, EntryKind::Refund | EntryKind::Dispute) {
        entry.payment_id = "pi_1".to_owned();
    }
    ActRequest::new(Action::Record(v1::RecordAction::new(entry)))
}

fn won(invoice: &str, dispute: &str) -> v1::ReportOnPaymentRequest {
    let mut news = v1::ReportOnPaymentRequest::new(invoice, "pi_1", PaymentNews::DisputeWon);
    news.entry_id = dispute.to_owned();
    news
}

/// Checks the invoice's status and the amount due, and returns its journal.
async fn expect(
    client: &Client,
    id: &str,
    status: InvoiceStatus,
    due_minor: i64,
) -> Result<Option<v1::Journal>> {
    let shown = client.get_balance(id, false).await?;
    let found = (
        shown.invoice.as_ref().map(v1::GetInvoiceResponse::status),
        shown.balance.as_ref().map(|balance| balance.due_minor),
    );
    ensure!(found == (Some(status), Some(due_minor)), "{shown:?}");
    Ok(shown.journal)
}

/// A transfer overpays the invoice, and the merchant refunds that much of the card's payment. Then
/// the bank takes the whole payment back. Release 4 forgets the refund with its payment.
async fn refund_and_lose(client: &Client, id: &str, transfer_minor: i64) -> Result<()> {
    for (entry, kind, amount_minor) in [
        ("pi_1", EntryKind::Payment, 8_000),
        ("t1", EntryKind::Transfer, transfer_minor),
        ("re_1", EntryKind::Refund, transfer_minor),
        ("du_1", EntryKind::Dispute, 8_000),
    ] {
        client.act(record(id, entry, kind, amount_minor)).await?;
    }
    Ok(())
}

/// Node 1 must pass on an action and a win in their older forms, and refuse an undo.
async fn check_older_forms(cluster: &Cluster, dispute: &str) -> Result<()> {
    let connect = |deadline| {
        let builder = Client::builder().endpoints([cluster.endpoint(1)]);
        builder.deadline(deadline).build()
    };
    let client = connect(TIMEOUT)?;
    let lost = record(AGREED, dispute, EntryKind::Dispute, 1_000);
    client.act(lost).await?;
    expect(&client, AGREED, InvoiceStatus::Pending, 4_000).await?;
    client.report_on_payment(won(AGREED, dispute)).await?;
    let journal = expect(&client, AGREED, InvoiceStatus::Pending, 3_000).await?;
    ensure!(journal.is_none(), "{journal:?}");

    let client = connect(PATIENCE)?;
    let undo = v1::UndoAction::new(AGREED, &v1::UndoableAction::default(), "");
    wait_until("the undo is refused", TIMEOUT, async || {
        match client
            .act(ActRequest::new(Action::Undo(undo.clone())))
            .await
        {
            Err(Failure::NotApplied(why)) => Ok(why.message().contains("upgrade")),
            // The deadline has cut the last attempt short.
            Err(Failure::Unknown(_)) => Ok(false),
            other => bail!("not refused: {other:?}"),
        }
    })
    .await
}

/// The invoice must ask with both amounts due, and owe the new one only after an operator's answer.
async fn check_asks(client: &Client, id: &str, old_due_minor: i64) -> Result<()> {
    let journal = expect(client, id, InvoiceStatus::Review, old_due_minor).await?;
    let change = journal.and_then(|journal| journal.rule_change);
    let change = change.context("both sums")?;
    ensure!((change.old_due_minor, change.new_due_minor) == (old_due_minor, 8_000));
    let accept = Action::AcceptNewRules(v1::AcceptNewRulesAction::new(id));
    client.act(ActRequest::new(accept)).await?;
    expect(client, id, InvoiceStatus::Failed, 8_000).await?;
    Ok(())
}

async fn upgrade_node(cluster: &mut Cluster, id: usize) -> Result<()> {
    cluster.kill(id)?;
    cluster.run_from_now_on(None);
    cluster.start_node(id)?;
    cluster.wait_until_caught_up(id).await
}

#[tokio::test]
#[ignore = "builds a released version first: make test-upgrade"]
async fn the_money_of_version_0_4_gets_journals_when_the_last_node_is_upgraded() -> Result<()> {
    let release = since(JOURNAL - 1).next().context("release 4")?;
    let released = ReleasedPrograms::build(&[release.commit])?.remove(0);
    let folder = tempfile::tempdir()?;
    let mut options = ClusterOptions::new(folder.path());
    options.billingd = Some(released.billingd);
    options.flags = NODE_FLAGS.map(String::from).into();
    let mut cluster = Cluster::start(options).await?;
    let client = cluster.client.clone();
    // Each has a customer of its own, because an overpayment stops the customer's other invoices.
    let invoices = [AGREED, UNSETTLED, SETTLED].map(|id| invoice(id, id, 8_000));
    cluster.submit(invoices).await?;

    // The client falls back to the older calls.
    for (id, kind, amount_minor) in [
        ("pi_1", EntryKind::Payment, 3_000),
        ("t1", EntryKind::Transfer, 2_000),
    ] {
        client.act(record(AGREED, id, kind, amount_minor)).await?;
    }
    check_older_forms(&cluster, "du_1").await?;
    refund_and_lose(&client, UNSETTLED, 3_000).await?;
    refund_and_lose(&client, SETTLED, 8_000).await?;

    upgrade_node(&mut cluster, 1).await?;
    for (leader, dispute) in [(3, "du_2"), (1, "du_3")] {
        make_leader(&cluster, leader).await?;
        check_older_forms(&cluster, dispute).await?;
    }
    upgrade_node(&mut cluster, 2).await?;
    expect(&client, UNSETTLED, InvoiceStatus::Failed, 5_000).await?;
    upgrade_node(&mut cluster, 3).await?;
    wait_until("the upgrade is finished", TIMEOUT, async || {
        Ok(client.ledger(false).await?.release == RELEASE)
    })
    .await?;

    check_asks(&client, UNSETTLED, 5_000).await?;
    expect(&client, SETTLED, InvoiceStatus::Paid, 0).await?;
    client.report_on_payment(won(SETTLED, "du_other")).await?;
    check_asks(&client, SETTLED, 0).await?;

    let journal = expect(&client, AGREED, InvoiceStatus::Pending, 3_000).await?;
    let undoable = journal.context("a journal")?.undoable;
    let transfer = undoable.iter().find(|action| action.entry_id == "t1");
    let undo = v1::UndoAction::new(AGREED, transfer.context("the transfer")?, "");
    client.act(ActRequest::new(Action::Undo(undo))).await?;
    expect(&client, AGREED, InvoiceStatus::Pending, 5_000).await?;
    cluster.stop().await
}
