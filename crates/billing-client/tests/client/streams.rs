//! Submissions, lists and the audit log.

use std::assert_matches;
use std::time::Duration;

use billing_client::{Failure, Submitted, v1};
use futures::TryStreamExt;
use tonic::Status;

use crate::fake::{Fake, Fault, invoice};

fn invoices(count: usize) -> impl Iterator<Item = v1::Invoice> {
    (0..count).map(|nth| invoice(&format!("inv-{nth:05}")))
}

#[tokio::test]
#[ignore = "long"]
async fn progress_counts_acknowledged_invoices() -> anyhow::Result<()> {
    let (_fake, client) = Fake::with_client(1)?;
    let mut seen = Vec::new();
    let done = client
        .submit_invoices(invoices(2_500), |sum| seen.push(sum.acknowledged()))
        .await?;
    assert_eq!(seen, [1_000, 2_000, 2_500]);
    assert_eq!((done.submitted, done.acknowledged()), (2_500, 2_500));
    let again = client.submit_invoices(invoices(2_500), |_| {}).await?;
    assert_eq!((again.submitted, again.unchanged), (0, 2_500));
    assert_eq!(
        client.submit_invoices([], |_| {}).await?,
        Submitted::default()
    );
    Ok(())
}

#[tokio::test]
async fn bad_invoices_are_refused_with_their_position_and_good_ones_are_kept() -> anyhow::Result<()>
{
    let (_fake, client) = Fake::with_client(1)?;
    let spoiled = invoices(2_100).enumerate().map(|(nth, mut invoice)| {
        match nth {
            3 => invoice.currency = "XXX".into(),
            1_500 => invoice.amount_minor = 0,
            2_050 => {
                invoice.invoice_id = "inv-00000".into();
                invoice.amount_minor = 7;
            }
            _ => {}
        }
        invoice
    });
    let done = client.submit_invoices(spoiled, |_| {}).await?;
    assert_eq!((done.submitted, done.unchanged), (2_097, 0));
    let refused: Vec<(u64, &str)> = done
        .refused
        .iter()
        .map(|refused| (refused.position, refused.invoice_id.as_str()))
        .collect();
    assert_eq!(
        refused,
        [(3, "inv-00003"), (1_500, "inv-01500"), (2_050, "inv-00000")]
    );
    Ok(())
}

#[tokio::test]
async fn a_chunk_whose_response_is_lost_is_sent_again() -> anyhow::Result<()> {
    let (fake, client) = Fake::with_client(2)?;
    fake.fail_next("SubmitInvoices", [Fault::LoseReply, Fault::NotApplied]);
    let done = client.submit_invoices(invoices(10), |_| {}).await?;
    assert_eq!(done.acknowledged(), 10);
    assert_eq!(done.unchanged, 10, "the first copy had done it");
    Ok(())
}

#[tokio::test]
async fn a_failed_submission_keeps_the_acknowledged_invoices() -> anyhow::Result<()> {
    let fake = Fake::in_memory(1)?;
    let client = fake
        .builder()
        .deadline(Duration::from_millis(200))
        .build()?;
    let mut acknowledged = 0;
    let failed = client
        .submit_invoices(invoices(1_500), |sum| {
            acknowledged = sum.acknowledged();
            fake.fail_always("SubmitInvoices", Some(Fault::LoseReply));
        })
        .await;
    assert_matches!(failed, Err(Failure::Unknown(_)));
    assert_eq!(acknowledged, 1_000);
    Ok(())
}

#[tokio::test]
async fn a_list_has_no_gap_and_no_duplicate_between_pages() -> anyhow::Result<()> {
    let (fake, client) = Fake::with_client(1)?;
    let session = client.session("ana").await?;
    let mut guards = Vec::new();
    for nth in 0..7 {
        guards.push(session.acquire(&format!("inv-{nth}")).await?);
    }
    let request = v1::ListLeasesRequest {
        page_size: 3,
        ..Default::default()
    };
    let leases: Vec<v1::Lease> = client.leases(request.clone()).try_collect().await?;
    let listed = leases.iter().map(|lease| lease.token);
    assert!(listed.eq(guards.iter().map(|guard| guard.token().0)));
    assert_eq!(fake.count("ListLeases"), 3);
    let bad = v1::ListLeasesRequest {
        page_size: 1_001,
        ..request
    };
    let refused = client.leases(bad).try_collect::<Vec<_>>().await;
    assert_matches!(refused, Err(Failure::Rejected(_)));
    Ok(())
}

#[tokio::test]
async fn the_audit_log_continues_after_its_last_record_when_the_stream_breaks() -> anyhow::Result<()>
{
    let (fake, client) = Fake::with_client(2)?;
    let broken = Fault::FailAfter(3, Status::unavailable("connection reset"));
    fake.fail_next("ReadAuditLog", [broken.clone(), broken.clone()]);
    let records: Vec<_> = client.read_audit_log(0, 0).try_collect().await?;
    assert!(records.iter().map(|record| record.index).eq(1..=10));
    fake.fail_next("ReadAuditLog", [broken]);
    let records: Vec<_> = client.read_audit_log(4, 5).try_collect().await?;
    assert!(records.iter().map(|record| record.index).eq(4..=8));
    Ok(())
}
