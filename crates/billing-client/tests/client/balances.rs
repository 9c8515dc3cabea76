//! The functions for balances at nodes of a release without them. The fake nodes are such nodes.

use billing_client::v1::{EntryKind, InvoiceStatus, ProviderAccount, RecordEntryRequest};
use billing_client::{Failure, Rejection, Terms, v1};
use futures::TryStreamExt;

use crate::fake::{Fake, assert_matches, invoice};

#[tokio::test]
async fn an_older_node_charges_only_the_whole_amount() -> anyhow::Result<()> {
    let (fake, client) = Fake::with_client(1)?;
    client.submit_invoices([invoice("inv-7")], |_| {}).await?;
    let lease = client.session("ana").await?.acquire("inv-7").await?;

    let part = lease.begin_payment(Terms::default(), 1_000).await;
    assert_matches!(part, Err(Failure::Rejected(Rejection::WrongTerms { .. })));
    assert_eq!(fake.count("BeginCharge"), 0);

    let attempt = lease.begin_payment(Terms::default(), 1_250).await?;
    let mut paid = RecordEntryRequest::new("inv-7", "ch_1", EntryKind::Payment);
    paid.idempotency_key = attempt.idempotency_key().to_owned();
    assert_eq!(client.record_entry(paid).await?, InvoiceStatus::Paid);

    let shown = client.get_balances(&["unknown", "inv-7"], false).await?;
    let [None, Some(shown)] = &shown[..] else {
        anyhow::bail!("{shown:?}");
    };
    assert_eq!(
        shown.invoice,
        Some(client.get_invoice("inv-7", false).await?)
    );
    assert_eq!(shown.balance, None);
    assert_eq!((shown.owner(), shown.revision), (v1::Owner::Operator, 1));
    let unknown = client.get_balance("unknown", false).await;
    assert_matches!(unknown, Err(Failure::Rejected(Rejection::NotFound { .. })));
    Ok(())
}

#[tokio::test]
async fn a_call_without_an_older_form_waits_for_the_upgrade() -> anyhow::Result<()> {
    let (_fake, client) = Fake::with_client(1)?;
    client.submit_invoices([invoice("inv-7")], |_| {}).await?;
    assert_eq!(client.ledger(false).await?.release, 1);
    let objects: Vec<_> = client.objects_to_close(None).try_collect().await?;
    assert_eq!(objects, []);

    // As `MarkInvoicePaid`, this would pay the whole invoice.
    let mut part = RecordEntryRequest::new("inv-7", "cash", EntryKind::Transfer);
    part.amount_minor = 250;
    let outside = RecordEntryRequest::new("inv-7", "pi_1", EntryKind::Payment);
    let session = client.session("ana").await?;
    let account = ProviderAccount::new("a", "b", true);
    for failure in [
        client.record_entry(part).await.err(),
        client.record_entry(outside).await.err(),
        client
            .report_rows("shop", vec![v1::Row::new(invoice("inv-7"))])
            .await
            .err(),
        client.state_debt(Default::default()).await.err(),
        client.split_payment(Default::default()).await.err(),
        client.register_source(Default::default()).await.err(),
        session.claim_work(1, &account, None).await.err(),
    ] {
        assert_matches!(
            failure,
            Some(Failure::NotApplied(why)) if why.message().contains("upgrade")
        );
    }
    assert_eq!(
        client.get_invoice("inv-7", false).await?.status(),
        InvoiceStatus::Pending
    );
    Ok(())
}
