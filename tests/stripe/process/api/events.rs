//! The fields of events. `returns.rs` has the events of refunds, disputes and undos.

use billing_testkit::harness::invoices;

use super::*;

impl TestBed {
    /// Reads all events at the newest worker, in pages of at most `limit`.
    pub(super) async fn all_events(&self, limit: usize) -> Result<Vec<Value>> {
        let mut events = Vec::new();
        let mut cursor = String::new();
        loop {
            let line = format!("GET /v1/events?limit={limit}&after={cursor}");
            let page = self.call(&line).await?.is(200, json!({}));
            events.extend_from_slice(page["events"].as_array().context("no events")?);
            if page["has_more"] == false {
                return Ok(events);
            }
            cursor = page["cursor"].as_str().context("no cursor")?.to_owned();
        }
    }
}

/// Fails unless there is one event for each expected one, with all of its fields.
#[track_caller]
pub(super) fn assert_events(events: &[Value], expected: &[Value]) {
    assert_eq!(events.len(), expected.len(), "{events:#?}");
    for (event, expected) in events.iter().zip(expected) {
        assert!(has(event, expected), "{event}\nis not {expected}");
    }
}

fn without_current(mut events: Vec<Value>) -> Vec<Value> {
    for event in &mut events {
        event["current"].take();
    }
    events
}

#[tokio::test]
async fn an_event_keeps_the_customer_and_the_amounts_of_its_time() -> Result<()> {
    let test = TestBed::start(&[]).await?;
    let ok = |response: Response| response.is(200, json!({}));
    ok(test.send(debt_request("inv-1", 4000, "cus_7", 0)).await?);
    ok(test.state_debt("inv-1", 4900, 1).await?);
    ok(test.credit("inv-1", "t-1", "transfer", 900).await?);
    test.decline("inv-1", POOR).await?;
    let unpaid = test.all_events(100).await?;
    let current = json!({"customer": "cus_42", "due_minor": 4000, "paid_minor": 900});
    let entry = |amount: u64| json!({"amount_minor": amount, "currency": "EUR"});
    let expected = [
        json!({"kind": "created", "customer": "cus_7", "amount_minor": 4000, "currency": "EUR"}),
        json!({"kind": "transfer", "customer": "cus_42", "amount_minor": 4900, "entry": entry(900)}),
        json!({"kind": "declined", "reason": "insufficient_funds", "attempt": 2, "current": current}),
    ];
    assert_events(&unpaid, &expected);

    ok(test.credit("inv-1", "c-1", "credit_note", 1000).await?);
    ok(test.charge("inv-1", json!({})).await?);
    ok(test.charge("inv-2", json!({})).await?);
    let paid = test.all_events(2).await?;
    let expected = [
        json!({"kind": "credit_note", "entry": entry(1000)}),
        json!({"kind": "payment", "entry": entry(3000), "first": null}),
        json!({"kind": "paid", "first": true, "current": {"due_minor": 0, "paid_minor": 3900}}),
        json!({"kind": "created", "invoice_id": "inv-2"}),
        json!({"kind": "payment", "entry": entry(4900)}),
        json!({"kind": "paid", "first": true, "entry": null}),
    ];
    assert_events(&paid[3..], &expected);
    assert_eq!(without_current(paid)[..3], without_current(unpaid));
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_decline_names_a_next_attempt_only_if_a_worker_makes_one() -> Result<()> {
    let test = TestBed::start(&[]).await?;
    test.decline("scheduled", POOR).await?;
    let by_caller = json!({"payment_method": POOR, "retries": "caller"});
    test.charge("caller", by_caller).await?.is(402, json!({}));
    test.decline("final", SECURE).await?;
    // Each page ends before the records that decide about its event.
    let events = test.all_events(1).await?;
    let expected = [
        json!({"kind": "created", "invoice_id": "scheduled"}),
        json!({"kind": "declined", "attempt": 1}),
        json!({"kind": "created", "invoice_id": "caller"}),
        json!({"kind": "declined", "next_attempt_at": null}),
        json!({"kind": "failed", "reason": "insufficient_funds"}),
        json!({"kind": "created", "invoice_id": "final"}),
        json!({"kind": "declined", "next_attempt_at": null}),
        json!({"kind": "failed", "reason": "authentication_required"}),
        json!({"kind": "person_needed", "reason": "failed", "customer": "cus_42"}),
    ];
    assert_events(&events, &expected);

    // The schedule's first wait is one day, so the time of day stays.
    let day_and_time = |field: &str| events[1][field].as_str()?.split_once('T');
    let (day, time) = day_and_time("at").context("no time")?;
    let (next_day, next_time) = day_and_time("next_attempt_at").context("no next attempt")?;
    assert!(next_day > day && next_time == time, "{}", events[1]);
    assert!(events[1]["current"]["next_attempt_at"].is_string());
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn full_pages_have_the_details_of_every_invoice() -> Result<()> {
    const INVOICES: usize = 600;
    let mut test = TestBed::without_workers(1, &[]).await?;
    test.cluster.submit(invoices(INVOICES)).await?;
    let client = &test.cluster.client;
    let pay = async |nth| client.mark_invoice_paid(&format!("inv-{nth}"), "t-1").await;
    futures::future::try_join_all((0..INVOICES).map(pay)).await?;
    test.add_worker(&[]).await?;
    let events = test.all_events(1000).await?;
    assert_eq!(events.len(), 3 * INVOICES);
    for event in &events {
        let total = &event["amount_minor"];
        assert!(total.is_u64(), "{event}");
        assert_eq!(event["current"]["paid_minor"], *total, "{event}");
        assert_eq!(event["first"] == true, event["kind"] == "paid", "{event}");
    }
    Ok(())
}
