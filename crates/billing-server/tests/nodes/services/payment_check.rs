//! The leader's check for one payment id on two invoices.

use std::time::Duration;

use anyhow::{Context, Result};
use billing_client::{Client, PaymentNews, v1};
use billing_core::{ArchivedInvoice, Ledger};
use billing_server::node::Consistency;
use billing_store::{ArchiveRow, ArchiveTable};
use billing_testkit::harness::{TIMEOUT, wait_until};
use tokio::time::sleep;
use v1::InvoiceStatus::{Paid, Review};

use super::application::{TOTAL_MINOR, needing_person, own_charge, pay, status_of};
use super::balance::entry;
use super::calls::{acquire, batch, invoice, submit};
use super::report::{remove_index, restart, take_snapshot};
use crate::harness::Cluster;

/// Returns the invoices that need a person a second later. That is all the time that the check gets.
async fn listed_after_a_second(client: &Client) -> Result<Vec<String>> {
    sleep(Duration::from_secs(1)).await;
    needing_person(client).await
}

async fn until_in_review(client: &Client, invoice: &str) -> Result<()> {
    wait_until("the invoice is in REVIEW", TIMEOUT, async || {
        Ok(status_of(client, invoice).await? == Review)
    })
    .await
}

/// Appends this many thousands of audit records.
async fn add_audit_records(cluster: &Cluster, name: &str, thousands: usize) -> Result<()> {
    for round in 0..thousands {
        let items = (0..1_000).map(|nth| acquire(&format!("{name}-{round}-{nth}"), "ben"));
        cluster.leases(1).acquire_leases(batch(items)).await?;
    }
    Ok(())
}

async fn read<T>(cluster: &Cluster, read: impl FnOnce(&Ledger) -> T) -> Result<T> {
    Ok(cluster.node(1).read(Consistency::Stale, read).await?.0)
}

#[tokio::test]
async fn each_invoice_that_records_an_id_later_is_listed_and_names_an_earlier_one() -> Result<()> {
    let cluster = Cluster::start(1).await?;
    let client = cluster.client()?;
    pay(&client, "january", "pay_1").await?;
    pay(&client, "other", "pay_2").await?;
    pay(&client, "february", "pay_1").await?;
    assert_eq!(listed_after_a_second(&client).await?, ["february"]);

    let listed = client.list_collection(Default::default()).await?.invoices;
    let own = listed
        .into_iter()
        .find_map(|row| row.collection?.own_charge);
    let doubted = own.context("an own charge")?.doubted;
    assert_eq!(doubted.len(), 1);
    assert_eq!(doubted[0].payment_id, "pay_1");
    assert_eq!(doubted[0].other_invoice_id, "january");

    pay(&client, "march", "pay_1").await?;
    assert_eq!(listed_after_a_second(&client).await?, ["february", "march"]);
    cluster.stop_all().await
}

#[tokio::test]
async fn the_id_of_an_archived_invoice_is_found() -> Result<()> {
    let cluster = Cluster::tuned(1, |config| config.settled_kept = 0).await?;
    let client = cluster.client()?;
    pay(&client, "january", "pay_1").await?;
    pay(&client, "february", "pay_1").await?;
    assert_eq!(cluster.archived(1).await?, 2);
    assert_eq!(listed_after_a_second(&client).await?, ["february"]);
    assert_eq!(status_of(&client, "january").await?, Paid);
    cluster.stop_all().await
}

#[tokio::test]
async fn an_id_that_news_names_later_counts_on_either_invoice() -> Result<()> {
    let cluster = Cluster::tuned(1, |config| config.settled_kept = 0).await?;
    let client = cluster.client()?;
    let name = async |invoice, payment, key: &str| {
        let news = PaymentNews::succeeded(invoice, payment, None).reference(key);
        client.report_payment(news).await
    };
    let first = pay(&client, "a-1", "").await?;
    name("a-1", "pay_a", &first).await?;
    pay(&client, "b-1", "pay_b").await?;
    let second = pay(&client, "b-2", "").await?;
    let third = pay(&client, "c-1", "").await?;
    pay(&client, "c-2", "pay_c").await?;
    assert_eq!(listed_after_a_second(&client).await?, [""; 0]);

    pay(&client, "a-2", "pay_a").await?;
    name("b-2", "pay_b", &second).await?;
    name("c-1", "pay_c", &third).await?;
    let listed = listed_after_a_second(&client).await?;
    // News with the payment of another invoice lists both.
    assert_eq!(listed, ["a-2", "b-1", "b-2", "c-1", "c-2"]);
    cluster.stop_all().await
}

#[tokio::test]
async fn news_before_the_first_begin_is_checked_too() -> Result<()> {
    let cluster = Cluster::start(1).await?;
    let client = cluster.client()?;
    pay(&client, "inv-61", "pay_1").await?;
    assert_eq!(listed_after_a_second(&client).await?, [""; 0]);
    let news = PaymentNews::succeeded("inv-6", "pay_1", Some(TOTAL_MINOR));
    client.report_payment(news).await?;
    let both = ["inv-6", "inv-61"];
    assert_eq!(needing_person(&client).await?, both);

    let charge = own_charge("inv-6");
    let send = |_| async { Err("no request may be sent".into()) };
    client.charge_once(&charge, "ana", send).await?;
    assert_eq!(listed_after_a_second(&client).await?, both);
    let result = client.charge_once(&charge, "ana", send).await?;
    assert_eq!(result.state.reason(), v1::ChargeReason::NeedsPerson);
    cluster.stop_all().await
}

#[tokio::test]
async fn shares_transfers_and_struck_payments_are_not_listed() -> Result<()> {
    let cluster = Cluster::start(1).await?;
    let client = cluster.client()?;
    let decline = |_| async { Ok(billing_client::ChargeOutcome::declined("no_funds")) };
    for id in ["whole", "share", "typed"] {
        client.charge_once(&own_charge(id), "ana", decline).await?;
    }
    let payment = entry("whole", "pay_both", v1::EntryKind::Payment, 2 * TOTAL_MINOR);
    client.record_entry(payment).await?;
    let split = v1::SplitPaymentRequest::new("whole", "pay_both", "share", TOTAL_MINOR);
    client.split_payment(split).await?;

    client.mark_invoice_paid("typed", "rent").await?;
    pay(&client, "charged", "rent").await?;

    pay(&client, "struck", "pay_1").await?;
    client
        .strike_payment("struck", "pay_1", "it is for another invoice")
        .await?;
    pay(&client, "right", "pay_1").await?;

    sleep(Duration::from_secs(1)).await;
    for id in ["whole", "share", "typed", "charged", "right"] {
        assert_eq!(status_of(&client, id).await?, Paid, "{id}");
    }
    cluster.stop_all().await
}

#[tokio::test]
async fn a_confirmed_payment_is_not_asked_about_again_and_an_idle_cluster_writes_nothing()
-> Result<()> {
    let mut cluster = Cluster::start(1).await?;
    let client = cluster.client()?;
    pay(&client, "january", "pay_1").await?;
    pay(&client, "february", "pay_1").await?;
    assert_eq!(listed_after_a_second(&client).await?, ["february"]);
    let stands = v1::AnswerEntryAction::new("february", "pay_1", v1::EntryAnswer::Stands);
    client
        .act(v1::ActRequest::new(v1::act_request::Action::AnswerEntry(
            stands,
        )))
        .await?;
    assert_eq!(status_of(&client, "february").await?, Paid);

    restart(&mut cluster, |_| Ok(())).await?;
    let before = cluster.node(1).status().last_log;
    assert_eq!(listed_after_a_second(&client).await?, [""; 0]);
    assert_eq!(cluster.node(1).status().last_log, before);
    cluster.stop_all().await
}

#[tokio::test]
#[ignore = "long"]
async fn the_next_leader_checks_what_the_last_one_has_not() -> Result<()> {
    let mut cluster = Cluster::start(3).await?;
    let leader = cluster.leader().await?;
    let client = cluster.client()?;
    // The leader pauses after it has checked the first payment.
    pay(&client, "january", "pay_1").await?;
    pay(&client, "february", "pay_1").await?;
    assert_eq!(status_of(&client, "february").await?, Paid);
    cluster.kill(leader).await?;

    until_in_review(&client, "february").await?;
    assert_eq!(needing_person(&client).await?, ["february"]);
    cluster.same_state().await?;
    cluster.stop_all().await
}

/// Makes the second invoice unreadable, so that the index stops before it.
fn spoil(row: &mut ArchiveRow) {
    if (row.table, row.number) == (ArchiveTable::Invoices, 2) {
        row.value.push(0xff);
    }
}

fn mend(row: &mut ArchiveRow) {
    if (row.table, row.number) == (ArchiveTable::Invoices, 2) {
        row.value.pop();
        let read = ArchivedInvoice::read(row.number, row.value.clone()).expect("a record");
        row.name = read.invoice.as_str().into();
        row.tag = read.status as u8;
    }
}

#[tokio::test]
#[ignore = "long"]
async fn a_payment_waits_for_the_index_also_once_its_audit_record_is_archived() -> Result<()> {
    let mut cluster = Cluster::tuned(1, |config| {
        config.settled_kept = 0;
        config.audit_kept = 2 * 1_024;
        config.log_kept = 0;
    })
    .await?;
    let client = cluster.client()?;
    for (id, payment) in [("a", "pay_a"), ("b", "pay_b"), ("january", "pay_1")] {
        pay(&client, id, payment).await?;
    }
    add_audit_records(&cluster, "before", 5).await?;
    take_snapshot(&cluster).await?;
    restart(&mut cluster, |folder| remove_index(folder, spoil)).await?;

    pay(&client, "february", "pay_1").await?;
    let paid_at = read(&cluster, Ledger::audit_last_index).await?;
    add_audit_records(&cluster, "after", 4).await?;
    assert!(read(&cluster, Ledger::audit_first_index).await? > paid_at);
    assert_eq!(listed_after_a_second(&client).await?, [""; 0]);
    take_snapshot(&cluster).await?;
    restart(&mut cluster, |folder| remove_index(folder, mend)).await?;

    until_in_review(&client, "february").await?;
    cluster.stop_all().await
}

#[tokio::test]
#[ignore = "long"]
async fn the_leader_stores_its_progress_after_many_audit_records() -> Result<()> {
    let cluster = Cluster::start(1).await?;
    let client = cluster.client()?;
    submit(&cluster, vec![invoice("for-workers", 100)]).await?;
    client.mark_invoice_paid("for-workers", "cash").await?;
    assert_eq!(read(&cluster, Ledger::unchecked_payments).await?, None);

    pay(&client, "january", "pay_1").await?;
    add_audit_records(&cluster, "between", 9).await?;
    assert!(read(&cluster, Ledger::unchecked_payments).await?.is_some());
    pay(&client, "february", "pay_1").await?;
    assert_eq!(listed_after_a_second(&client).await?, ["february"]);
    let left = read(&cluster, Ledger::unchecked_payments).await?;
    assert!(left.is_some_and(|left| left.first > 8_192), "{left:?}");

    pay(&client, "march", "pay_1").await?;
    assert_eq!(listed_after_a_second(&client).await?, ["february", "march"]);
    cluster.stop_all().await
}
