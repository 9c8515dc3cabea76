//! The functions for journals at nodes of a release without them. The fake nodes are such nodes.

use billing_client::v1::act_request::Action;
use billing_client::v1::{ActRequest, EntryKind, InvoiceStatus, PaymentNews, RecordEntryRequest};
use billing_client::{Failure, Terms, v1};

use crate::fake::{Fake, assert_matches, invoice};

#[tokio::test]
async fn an_older_node_gets_only_the_actions_that_an_older_call_does() -> anyhow::Result<()> {
    let (fake, client) = Fake::with_client(1)?;
    client.submit_invoices([invoice("inv-7")], |_| {}).await?;
    let lease = client.session("ana").await?.acquire("inv-7").await?;
    let attempt = lease.begin_payment(Terms::default(), 1_250).await?;
    let mut paid = RecordEntryRequest::new("inv-7", "ch_1", EntryKind::Payment);
    paid.idempotency_key = attempt.idempotency_key().to_owned();
    let record = ActRequest::new(Action::Record(v1::RecordAction::new(paid.clone())));

    // An older call would ignore the version and `even_if_paid`.
    let mut for_version = record.clone();
    for_version.version = Some(1);
    let mut meant = v1::RecordAction::new(paid);
    meant.even_if_paid = true;
    let undo = v1::UndoAction::new("inv-7", &v1::UndoableAction::default(), "");
    let correct = v1::CorrectAction::new("inv-7", "ch_1");
    let debit = v1::ReportOnPaymentRequest::new("inv-7", "ch_1", PaymentNews::IsDebit);
    for refused in [
        client.act(for_version).await,
        client.act(ActRequest::new(Action::Record(meant))).await,
        client.act(ActRequest::new(Action::Undo(undo))).await,
        client.act(ActRequest::new(Action::Correct(correct))).await,
        client.report_on_payment(debit).await,
    ] {
        assert_matches!(
            refused,
            Err(Failure::NotApplied(why)) if why.message().contains("upgrade")
        );
    }
    assert_eq!(fake.count("SettleCharge"), 0);

    assert_eq!(client.act(record).await?, InvoiceStatus::Paid);
    assert_eq!(client.get_balance("inv-7", false).await?.journal, None);
    Ok(())
}
