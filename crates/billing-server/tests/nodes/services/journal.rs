//! JournalService: an operator's actions with their previews, and a gate's news about payments.

use anyhow::{Context, Result};
use billing_core::limits::CORRECTION_GRACE_MS;
use billing_proto::v1::act_request::Action;
use billing_proto::v1::debt_service_client::DebtServiceClient;
use billing_proto::v1::journal_service_client::JournalServiceClient;
use billing_proto::v1::preview_change_request::Change;
use billing_proto::v1::{self, ActRequest, EntryKind, InvoiceStatus, PaymentNews};
use tonic::Status;

use super::balance::entry;
use super::calls::{check_bounds, invoice, out_of_bounds, submit};
use crate::harness::Cluster;

impl Cluster {
    async fn act(&self, at: u64, request: ActRequest) -> Result<InvoiceStatus, Status> {
        let mut journals = JournalServiceClient::new(self.channel(at));
        Ok(journals.act(request).await?.get_ref().status())
    }

    async fn tell(&self, news: v1::ReportOnPaymentRequest) -> Result<InvoiceStatus, Status> {
        let mut journals = JournalServiceClient::new(self.channel(1));
        Ok(journals.report_on_payment(news).await?.get_ref().status())
    }

    async fn journal(&self, id: &str) -> Result<v1::Journal> {
        let shown = self.shown(1, &[id]).await?.pop();
        shown.and_then(|shown| shown.journal).context("a journal")
    }

    /// The request that undoes the invoice's newest action.
    async fn undo_of_newest(&self, id: &str) -> Result<ActRequest> {
        let journal = self.journal(id).await?;
        let action = journal.undoable.last().context("an action")?;
        let undo = v1::UndoAction::new(id, action, "the wrong invoice");
        Ok(ActRequest::new(Action::Undo(undo)))
    }
}

fn transfer(invoice: &str, id: &str, amount_minor: i64) -> ActRequest {
    let entry = entry(invoice, id, EntryKind::Transfer, amount_minor);
    ActRequest::new(Action::Record(v1::RecordAction::new(entry)))
}

#[tokio::test]
#[ignore = "long"]
async fn two_forms_for_one_version_count_once_at_two_nodes() -> Result<()> {
    let cluster = Cluster::start(3).await?;
    submit(&cluster, vec![invoice("a", 8_000)]).await?;
    let version = cluster.journal("a").await?.version;
    let form = |id| {
        let mut request = transfer("a", id, 3_000);
        request.version = Some(version);
        request
    };
    assert_eq!(cluster.act(2, form("t1")).await?, InvoiceStatus::Pending);
    out_of_bounds(cluster.act(3, form("t2")).await, "version");
    assert_eq!(cluster.journal("a").await?.undoable.len(), 1);
    cluster.same_state().await?;
    cluster.stop_all().await
}

#[tokio::test]
async fn the_undo_of_an_archived_invoice_is_previewed_and_safe_to_repeat() -> Result<()> {
    let cluster = Cluster::tuned(1, |config| config.settled_kept = 0).await?;
    submit(&cluster, vec![invoice("a", 8_000)]).await?;
    let paid = cluster.act(1, transfer("a", "t1", 8_000)).await?;
    assert_eq!((paid, cluster.archived(1).await?), (InvoiceStatus::Paid, 1));
    let undo = cluster.undo_of_newest("a").await?;

    let read = v1::GetBalancesRequest {
        invoice_ids: vec!["a".into()],
        ..Default::default()
    };
    let request = v1::PreviewChangeRequest {
        read: Some(read),
        change: Some(Change::Act(undo.clone())),
    };
    let mut debts = DebtServiceClient::new(cluster.channel(1));
    let preview = debts.preview_change(request).await?.into_inner();
    let after = preview.after.first().context("an invoice")?;
    let grace_ms = after.journal.as_ref().map(|journal| journal.grace_ms);
    assert_eq!(grace_ms, Some(CORRECTION_GRACE_MS));
    assert_eq!(cluster.view(1, "a").await?.status(), InvoiceStatus::Paid);

    for _ in 0..2 {
        assert_eq!(cluster.act(1, undo.clone()).await?, InvoiceStatus::Pending);
    }
    assert_eq!(cluster.archived(1).await?, 0);
    let balance = cluster.shown(1, &["a"]).await?.remove(0).balance;
    assert_eq!(balance, after.balance);
    assert_eq!(balance.context("a balance")?.due_minor, 8_000);
    // A late copy of the first request brings nothing back.
    let late = cluster.act(1, transfer("a", "t1", 8_000)).await;
    out_of_bounds(late, "confirmed");
    cluster.stop_all().await
}

#[tokio::test]
async fn a_dispute_of_an_archived_invoice_is_shown_until_it_is_won() -> Result<()> {
    let cluster = Cluster::tuned(1, |config| config.settled_kept = 0).await?;
    submit(&cluster, vec![invoice("a", 8_000)]).await?;
    let payment = entry("a", "pi_1", EntryKind::Payment, 8_000);
    cluster.record(payment).await?;
    let mut news = v1::ReportOnPaymentRequest::new("a", "pi_1", PaymentNews::DisputeOpened);
    news.entry_id = "du_1".into();
    news.amount_minor = 3_000;
    check_bounds(
        &news,
        &[
            ("news", |news| news.news = 0),
            ("entry_id", |news| news.entry_id.clear()),
            ("amount_minor", |news| news.amount_minor = 0),
            ("payment_id", |news| news.payment_id = "pi_unknown".into()),
        ],
        async |news| cluster.tell(news).await,
    )
    .await;

    assert_eq!(cluster.tell(news.clone()).await?, InvoiceStatus::Paid);
    let open = cluster.journal("a").await?.open_disputes;
    let open: Vec<_> = open
        .iter()
        .map(|dispute| (dispute.entry_id.as_str(), dispute.amount_minor))
        .collect();
    assert_eq!(open, [("du_1", 3_000)]);

    news.set_news(PaymentNews::DisputeWon);
    assert_eq!(cluster.tell(news).await?, InvoiceStatus::Paid);
    let journal = cluster.journal("a").await?;
    assert!(journal.open_disputes.is_empty() && journal.undoable.is_empty());
    cluster.stop_all().await
}
