//! BalanceService: part payments, the charge of the remainder, rows of a table, and the notes that
//! describe them.

use std::assert_matches;

use anyhow::{Context, Result};
use billing_core::{Rejection, Terms};
use billing_proto::v1::debt_service_client::DebtServiceClient;
use billing_proto::v1::preview_change_request::Change;
use billing_proto::v1::{self, EntryKind, InvoiceStatus, RecordEntryRequest};
use billing_testkit::harness::{TIMEOUT, wait_until};
use prost_types::Timestamp;
use tonic::{Code, Status};

use super::calls::{
    attach, check_bounds, declined, invoice, out_of_bounds, refused, settle, submit,
};
use crate::harness::Cluster;

impl Cluster {
    pub async fn record(&self, entry: RecordEntryRequest) -> Result<InvoiceStatus, Status> {
        let response = self.balances(1).record_entry(entry).await?;
        Ok(response.get_ref().status())
    }

    pub async fn shown(&self, at: u64, ids: &[&str]) -> Result<Vec<v1::InvoiceBalance>, Status> {
        let request = v1::GetBalancesRequest {
            invoice_ids: ids.iter().map(ToString::to_string).collect(),
            ..Default::default()
        };
        let response = self.balances(at).get_balances(request).await?;
        Ok(response.into_inner().invoices)
    }

    async fn note(&self, id: &str) -> Result<String> {
        Ok(self.view(1, id).await?.note)
    }

    /// The first claim of a new session.
    async fn first_claim(&self, source: &str) -> Result<v1::ClaimWorkRequest> {
        let request = v1::ClaimWorkRequest {
            claim: Some(v1::ClaimInvoicesRequest {
                session_id: self.new_session("ana").await?,
                seq: 1,
                done_below: 0,
                max: 10,
            }),
            account: Some(account()),
            source: source.into(),
            ..Default::default()
        };
        Ok(request)
    }
}

fn account() -> v1::ProviderAccount {
    v1::ProviderAccount::new("stripe", "acct_1", true)
}

pub fn entry(invoice: &str, id: &str, kind: EntryKind, amount_minor: i64) -> RecordEntryRequest {
    let mut entry = RecordEntryRequest::new(invoice, id, kind);
    entry.amount_minor = amount_minor;
    entry
}

fn payment(invoice: &str, token: u64, amount_minor: i64) -> v1::BeginPaymentRequest {
    v1::BeginPaymentRequest {
        begin: Some(v1::BeginChargeRequest {
            invoice_id: invoice.into(),
            token,
            terms: Some(v1::ChargeTerms {
                provider: "stripe".into(),
                account: "acct_1".into(),
                ..(&Terms::manual()).into()
            }),
        }),
        amount_minor,
    }
}

fn ids(shown: &[v1::InvoiceBalance]) -> Vec<&str> {
    shown
        .iter()
        .filter_map(|shown_invoice| shown_invoice.invoice.as_ref()?.invoice.as_ref())
        .map(|invoice| &*invoice.invoice_id)
        .collect()
}

#[tokio::test]
#[ignore = "long"]
async fn the_remainder_of_a_part_payment_is_charged_through_a_follower() -> Result<()> {
    let cluster = Cluster::start(3).await?;
    let follower = cluster.follower().await?;
    let mut balances = cluster.balances(follower);
    submit(&cluster, vec![invoice("inv-1", 8_000)]).await?;
    let mut transfer = entry("inv-1", "bank transfer 4711", EntryKind::Transfer, 3_000);
    transfer.at = Some(Timestamp::date(2020, 5, 17)?);
    for _ in 0..2 {
        assert_eq!(
            cluster.record(transfer.clone()).await?,
            InvoiceStatus::Pending
        );
    }
    assert_eq!(cluster.note("inv-1").await?, "still due: 50.00 EUR");

    let claim = cluster.first_claim("").await?;
    let claimed = balances
        .claim_work(claim.clone())
        .await?
        .into_inner()
        .claimed
        .pop()
        .context("nothing was claimed")?;
    assert_eq!(
        claimed.invoice.map(|invoice| invoice.amount_minor),
        Some(5_000)
    );
    let token = claimed.lease.context("a lease")?.token;
    let repeated = balances
        .claim_work(claim)
        .await?
        .into_inner()
        .claimed
        .into_iter()
        .map(|claimed| Some((claimed.lease?.token, claimed.invoice?.amount_minor)));
    assert_eq!(repeated.collect::<Vec<_>>(), [Some((token, 5_000))]);

    let whole = payment("inv-1", token, 8_000);
    let released_call = whole.begin.clone().context("a request")?;
    for answer in [
        balances.begin_payment(whole).await,
        cluster.charges(follower).begin_charge(released_call).await,
    ] {
        assert_matches!(
            refused(answer, Code::FailedPrecondition),
            Rejection::WrongTerms { field, .. } if field == "amount_minor"
        );
    }
    let rounded = payment("inv-1", token + 1, 5_000);
    out_of_bounds(balances.begin_payment(rounded).await, "token");
    let begun = balances
        .begin_payment(payment("inv-1", token, 5_000))
        .await?;
    let mut paid = entry("inv-1", "pi_1", EntryKind::Payment, 5_000);
    paid.idempotency_key = begun
        .into_inner()
        .attempt
        .context("an attempt")?
        .idempotency_key;
    paid.token = token;
    assert_eq!(cluster.record(paid).await?, InvoiceStatus::Paid);

    let shown = cluster.shown(follower, &["inv-1"]).await?.remove(0);
    let balance = shown.balance.context("a balance")?;
    let sums = [balance.owed_minor, balance.paid_minor, balance.due_minor];
    assert_eq!(sums, [8_000, 8_000, 0]);
    assert_eq!(balance.entries[0].at, transfer.at);
    let entries = balance
        .entries
        .iter()
        .map(|entry| (entry.kind(), entry.amount_minor, entry.own));
    assert_eq!(
        entries.collect::<Vec<_>>(),
        [
            (EntryKind::Transfer, 3_000, false),
            (EntryKind::Payment, 5_000, true)
        ]
    );
    assert_eq!(
        cluster.note("inv-1").await?,
        "",
        "two payments that fit are no fault"
    );
    let ledger = balances
        .get_ledger(v1::GetLedgerRequest::default())
        .await?
        .into_inner();
    assert_eq!(
        (&*ledger.ledger_id, ledger.release),
        ("tests", billing_core::release::RELEASE)
    );
    assert!(ledger.charges_allowed && ledger.live && !ledger.has_test_attempts);
    cluster.stop_all().await
}

#[tokio::test]
async fn archived_invoices_have_balances_and_take_entries() -> Result<()> {
    let cluster = Cluster::tuned(1, |config| config.settled_kept = 1).await?;
    let all = ["inv-1", "inv-2", "inv-3", "inv-4"];
    submit(&cluster, all.map(|id| invoice(id, 8_000)).into()).await?;
    for id in all {
        cluster
            .record(entry(id, &format!("pi_{id}"), EntryKind::Payment, 8_000))
            .await?;
    }
    wait_until("three invoices are archived", TIMEOUT, async || {
        Ok(cluster.archived(1).await? == 3)
    })
    .await?;
    let shown = cluster
        .shown(1, &["inv-4", "inv-2", "unknown", "inv-1", "inv-2"])
        .await?;
    assert_eq!(ids(&shown), ["inv-4", "inv-2", "inv-1", "inv-2"]);
    let mut balances = shown
        .iter()
        .map(|shown_invoice| shown_invoice.balance.clone().unwrap_or_default());
    assert!(balances.all(|balance| balance.paid_minor == 8_000 && balance.entries[0].at.is_some()));

    let list = v1::ListBalancesRequest {
        reference: "pi_inv-2".into(),
        ..Default::default()
    };
    let page = cluster.balances(1).list_balances(list).await?.into_inner();
    assert_eq!(ids(&page.invoices), ["inv-2"]);

    let mut dispute = entry("inv-1", "du_1", EntryKind::Dispute, 1_000);
    dispute.payment_id = "pi_inv-1".into();
    assert_eq!(cluster.record(dispute).await?, InvoiceStatus::Failed);
    let note = "the bank took back 10.00 EUR; still due: 10.00 EUR";
    assert_eq!(cluster.note("inv-1").await?, note);

    let again = entry("inv-2", "pi_again", EntryKind::Payment, 500);
    assert_eq!(cluster.record(again).await?, InvoiceStatus::Review);
    assert_eq!(cluster.status(1).await?.charge_alarms, 1);
    assert_matches!(cluster.note("inv-2").await?, note if note.contains("refund 5.00 EUR"));
    let mut refund = entry("inv-2", "re_1", EntryKind::Refund, 0);
    refund.payment_id = "pi_again".into();
    assert_eq!(cluster.record(refund).await?, InvoiceStatus::Paid);
    assert_eq!(cluster.note("inv-2").await?, "");
    cluster.stop_all().await
}

#[tokio::test]
async fn rows_go_only_to_a_worker_with_their_table() -> Result<()> {
    let cluster = Cluster::start(1).await?;
    let mut balances = cluster.balances(1);
    let mut report = v1::ReportRowsRequest {
        source: "shop".into(),
        ..Default::default()
    };
    let rows = [
        ("inv-1", 8_000),
        ("inv-2", -1),
        ("inv-3", 500),
        ("inv-4", 8_000),
    ];
    report.rows = rows
        .map(|(id, open)| v1::Row::new(invoice(id, open)))
        .into();
    report.rows[2].counted_payment_ids = vec!["pi_1".into(); 65];
    let answer = balances.report_rows(report.clone()).await?.into_inner();
    assert_eq!(answer.submitted, 2);
    let refused = answer
        .refused
        .iter()
        .map(|refusal| (&*refusal.invoice_id, refusal.position));
    assert_eq!(refused.collect::<Vec<_>>(), [("inv-2", 1), ("inv-3", 2)]);
    assert_eq!(balances.report_rows(report).await?.get_ref().unchanged, 2);
    assert_eq!(cluster.shown(1, &["inv-1"]).await?[0].source, "shop");

    let part = entry("inv-4", "pi_4", EntryKind::Payment, 3_000);
    assert_eq!(cluster.record(part).await?, InvoiceStatus::Review);
    let advice = "the table may or may not count pi_4";
    assert_matches!(cluster.note("inv-4").await?, note if note.starts_with(advice));

    for (source, count) in [("", 0), ("another", 0), ("shop", 1)] {
        let claimed = balances
            .claim_work(cluster.first_claim(source).await?)
            .await?;
        assert_eq!(claimed.get_ref().claimed.len(), count, "{source:?}");
    }
    cluster.stop_all().await
}

#[tokio::test]
async fn the_objects_of_closed_invoices_are_listed_until_they_are_cancelled() -> Result<()> {
    use v1::settle_charge_request::{Cancelled, Outcome};
    let cluster = Cluster::start(1).await?;
    let mut balances = cluster.balances(1);
    let mut charges = cluster.charges(1);
    let all = ["inv-1", "inv-2", "inv-3"];
    submit(&cluster, all.map(|id| invoice(id, 8_000)).into()).await?;
    for id in all {
        let held = cluster.leased(1, id, "ana").await?;
        let payment = payment(id, held.token, 8_000);
        let begun = balances.begin_payment(payment).await?.into_inner();
        let attempt = begun.attempt.context("an attempt")?;
        let attach = attach(&held, &format!("pi_{id}"));
        charges.attach_provider_object(attach).await?;
        let declined = settle(&held, &attempt, declined(true, v1::Finality::Object));
        charges.settle_charge(declined).await?;
        cluster
            .record(entry(id, "cash", EntryKind::Transfer, 0))
            .await?;
    }
    let warning = "pi_inv-1 can be paid until a worker has cancelled it";
    assert_matches!(cluster.note("inv-1").await?, note if note.starts_with(warning));

    let mut list = async |account, page_token: &str| {
        let request = v1::ListObjectsToCloseRequest {
            account,
            page_size: 2,
            page_token: page_token.into(),
        };
        anyhow::Ok(balances.list_objects_to_close(request).await?.into_inner())
    };
    let test_mode = v1::ProviderAccount::new("stripe", "acct_1", false);
    assert_eq!(list(Some(test_mode), "").await?.objects, []);
    let first = list(Some(account()), "").await?;
    let second = list(None, &first.next_page_token).await?;
    assert_eq!((first.objects.len(), second.objects.len()), (2, 1));
    assert_eq!(second.next_page_token, "");
    for object in first.objects.into_iter().chain(second.objects) {
        assert_eq!(object.account, Some(account()));
        let cancelled = v1::SettleChargeRequest {
            invoice_id: object.invoice_id,
            token: 0,
            idempotency_key: object.idempotency_key,
            outcome: Some(Outcome::Cancelled(Cancelled {
                object: object.provider_object,
            })),
        };
        let settled = charges.settle_charge(cancelled).await?;
        assert_eq!(settled.get_ref().status(), InvoiceStatus::Paid);
    }
    assert_eq!(list(None, "").await?.objects, []);
    cluster.stop_all().await
}

#[tokio::test]
async fn a_value_out_of_bounds_is_refused_with_the_name_of_its_field() -> Result<()> {
    let cluster = Cluster::start(1).await?;
    let mut balances = cluster.balances(1);
    submit(&cluster, vec![invoice("inv-1", 8_000)]).await?;
    check_bounds(
        &entry("inv-1", "cash", EntryKind::Transfer, 100),
        &[
            ("invoice_id", |entry| entry.invoice_id.clear()),
            ("entry_id", |entry| entry.entry_id = "a\nb".into()),
            ("kind", |entry| entry.kind = 0),
            ("kind", |entry| entry.kind = 99),
            ("amount_minor", |entry| entry.amount_minor = -100),
            ("amount_minor", |entry| entry.amount_minor = i64::MAX),
            ("currency", |entry| entry.currency = "EURO".into()),
            ("at", |entry| entry.at.get_or_insert_default().seconds = -1),
            ("payment_id", |entry| entry.payment_id = "pi_1".into()),
            ("payment_id", |entry| entry.set_kind(EntryKind::Refund)),
            ("test", |entry| entry.test = true),
            ("owner", |entry| {
                entry.awaited.get_or_insert_default().owner = 99
            }),
            ("other_invoice_ids", |entry| {
                entry.other_invoice_ids = vec!["inv-2".into(); 17]
            }),
            ("idempotency_key", |entry| {
                entry.idempotency_key = "tests.1.inv-1".into()
            }),
            ("idempotency_key", |entry| {
                entry.set_kind(EntryKind::Payment);
                entry.idempotency_key = "tests.1.inv-2".into();
            }),
        ],
        async |request| balances.record_entry(request).await,
    )
    .await;
    let report = v1::ReportRowsRequest {
        source: "shop".into(),
        rows: vec![v1::Row::default()],
    };
    check_bounds(
        &report,
        &[
            ("source", |request| request.source.clear()),
            ("rows", |request| request.rows.clear()),
            ("rows", |request| {
                request.rows = vec![v1::Row::default(); 1_001]
            }),
        ],
        async |request| balances.report_rows(request).await,
    )
    .await;
    check_bounds(
        &cluster.first_claim("").await?,
        &[
            ("claim", |request| request.claim = None),
            ("account", |request| request.account = None),
            ("provider", |request| {
                request.account = Some(Default::default())
            }),
            ("source", |request| request.source = "my shop".into()),
        ],
        async |request| balances.claim_work(request).await,
    )
    .await;
    check_bounds(
        &payment("inv-1", 1, 8_000),
        &[
            ("begin", |request| request.begin = None),
            ("amount_minor", |request| request.amount_minor = 0),
        ],
        async |request| balances.begin_payment(request).await,
    )
    .await;
    out_of_bounds(cluster.shown(1, &[]).await, "invoice_ids");
    out_of_bounds(cluster.shown(1, &["inv-1"; 257]).await, "invoice_ids");
    out_of_bounds(cluster.shown(1, &["inv-1 "]).await, "invoice_id");
    let balance = cluster.shown(1, &["inv-1"]).await?.remove(0).balance;
    assert_eq!(
        balance.context("a balance")?.entries,
        [],
        "nothing was recorded"
    );
    cluster.stop_all().await
}

#[tokio::test]
async fn a_preview_changes_nothing_and_shows_what_the_call_then_does() -> Result<()> {
    // The transfer archives the invoice, and the refund needs that record.
    let cluster = Cluster::tuned(1, |config| config.settled_kept = 0).await?;
    submit(&cluster, vec![invoice("a", 8_000)]).await?;
    let preview = async |entry: RecordEntryRequest| {
        let read = v1::GetBalancesRequest {
            invoice_ids: vec!["a".into()],
            ..Default::default()
        };
        let request = v1::PreviewChangeRequest {
            read: Some(read),
            change: Some(Change::RecordEntry(entry)),
        };
        let mut debts = DebtServiceClient::new(cluster.channel(1));
        debts.preview_change(request).await
    };
    let balance = |shown: &[v1::InvoiceBalance]| shown[0].balance.clone();
    let mut refund = entry("a", "back", EntryKind::Refund, 3_000);
    refund.payment_id = "cash".into();
    let refusal = preview(refund.clone()).await.err().context("no refusal")?;
    assert_eq!(refusal.code(), Code::InvalidArgument);
    for mut entry in [entry("a", "cash", EntryKind::Transfer, 8_000), refund] {
        entry.at = Some(Timestamp::date(2020, 2, 3)?);
        let shown = preview(entry.clone()).await?.into_inner();
        assert_ne!(balance(&shown.before), balance(&shown.after));
        let unchanged = cluster.shown(1, &["a"]).await?;
        assert_eq!(balance(&shown.before), balance(&unchanged));
        cluster.record(entry).await?;
        let changed = cluster.shown(1, &["a"]).await?;
        assert_eq!(balance(&shown.after), balance(&changed));
    }
    cluster.stop_all().await
}
