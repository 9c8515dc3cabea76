//! An application learns from events how its own calls, its provider and a clerk have changed its
//! invoices.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use billing_client::{Client, EventsError, OwnEntry, PaymentNews, v1};
use billing_testkit::harness::Cluster;
use billing_testkit::harness::application::{Application, Fate, TOTAL};
use billing_testkit::harness::steps::{
    back_up, billingctl, command, restore, start_cluster, start_in,
};
use billing_testkit::http::Request;
use serde_json::{Value, json};

use crate::office::{Office, ctl};
use crate::shared::token_cluster::TokenCluster;

/// No test waits this long, because an event comes first.
const LONG_WAIT: Duration = Duration::from_secs(60);

/// The tables of an application that reads nothing but events.
#[derive(Default)]
struct Tables {
    cursor: String,
    invoices: BTreeMap<String, v1::EventInvoice>,
    events: Vec<v1::Event>,
}

impl Tables {
    /// Reads small pages until no more events exist.
    async fn catch_up(&mut self, client: &Client) -> Result<()> {
        while self.read(client, Duration::ZERO).await? {}
        Ok(())
    }

    /// Stores one page, and returns whether more may follow.
    async fn read(&mut self, client: &Client, wait: Duration) -> Result<bool> {
        let page = client.read_events(&self.cursor, 3, wait).await?;
        for event in page.events {
            let current = event.current.clone().context("no invoice")?;
            self.invoices.insert(event.invoice_id.clone(), current);
            self.events.push(event);
        }
        self.cursor = page.cursor;
        Ok(page.has_more)
    }

    /// The invoice's events, each as its kind with its entry's id and amount, or with its reason.
    fn story(&self, invoice: &str) -> String {
        let events = self.events.iter();
        let told: Vec<String> = events
            .filter(|event| event.invoice_id == invoice)
            .map(|event| match &event.entry {
                Some(entry) => format!("{} {} {}", event.kind, entry.id, entry.amount_minor),
                None => format!("{} {}", event.kind, event.reason).trim().to_owned(),
            })
            .collect();
        told.join(", ")
    }

    /// The entries that count, of all invoices.
    fn entries(&self) -> BTreeSet<(&str, &str, i64)> {
        let mut all = BTreeSet::new();
        for (invoice, row) in &self.invoices {
            let entries = row.entries.iter();
            all.extend(entries.map(|entry| (&**invoice, &*entry.id, entry.amount_minor)));
        }
        all
    }

    /// Fails unless each row is what `get_own_invoice` shows.
    async fn check(&self, client: &Client) -> Result<()> {
        for (id, row) in &self.invoices {
            let own = client.get_own_invoice(id).await?;
            let status = client.get_invoice(id, false).await?.status();
            let is_same = row.total_minor == own.total_minor
                && row.paid_minor == own.paid_minor
                && row.returned_minor == own.returned_minor
                && row.refunded_minor == own.refunded_minor
                && row.due_minor == own.due_minor
                && row.to_refund_minor == own.to_refund_minor
                && row.needs_person == own.needs_person
                && status.as_str_name().ends_with(&row.status);
            ensure!(is_same, "{row:?} is not {own:?} in {status:?}");
        }
        Ok(())
    }
}

fn json_lines(printed: &str) -> Result<Vec<Value>> {
    let lines = printed.lines().filter(|line| line.starts_with('{'));
    Ok(lines.map(serde_json::from_str).collect::<Result<_, _>>()?)
}

/// Returns the status and the body of `GET /v1/events`.
async fn get(cluster: &Cluster, query: &str) -> Result<(u16, Value)> {
    let request = Request::new(&format!("GET /v1/events?{query}"));
    let response = request.send(&cluster.http_address(1)).await?;
    Ok((response.status, response.json()?))
}

#[tokio::test]
async fn a_reader_of_events_ends_with_the_books_through_a_killed_leader() -> Result<()> {
    let (folder, mut cluster) = start_cluster(3, &[]).await?;
    let client = cluster.client.clone();
    let endpoints = cluster.endpoints().join(",");
    let follow = command(&format!(
        "billingctl --endpoints {endpoints} --timeout 2m events --follow"
    ))?;
    let mut follower = start_in(&folder, "follow", follow)?;
    let app = Application::default();
    let mut tables = Tables::default();
    for id in ["paid", "returned", "refunded"] {
        app.charge(&cluster, id, Fate::Charged).await?;
    }
    app.charge(&cluster, "by-bank", Fate::DeclinedForGood)
        .await?;
    tables.catch_up(&client).await?;
    follower.wait_for_words("person_needed").await?;

    // Both readers wait at the leader when it dies.
    let leader = cluster.wait_for_leader().await?;
    let trouble = async {
        client.get_own_invoice("paid").await?;
        cluster.kill(leader)?;
        app.charge(&cluster, "later", Fate::Charged).await
    };
    tokio::try_join!(tables.read(&client, LONG_WAIT), trouble)?;
    cluster.start_node(leader)?;
    for line in [
        "paid by-bank --reference bank-1 --amount 30.00",
        "correct by-bank --reference bank-1 --amount 70.00",
        "credit by-bank --reference note-1 --amount 10.00",
        "returned returned --reference ret-1 --amount 80.00",
        "refunded refunded --payment pay_2 --reference re-1 --amount 9.00",
        "retry returned",
        "paid returned --reference slip --amount 5.00",
    ] {
        billingctl(&cluster, &format!("invoice {line}"), 0, &[]).await?;
        tables.catch_up(&client).await?;
        tables.check(&client).await?;
    }
    let actions = billingctl(&cluster, "invoice undo returned -o name", 0, &[]).await?;
    let slip = actions.lines().last().context("nothing to undo")?;
    let undo = format!("invoice undo returned --action {slip}");
    billingctl(&cluster, &undo, 0, &[]).await?;
    tables.catch_up(&client).await?;
    tables.check(&client).await?;

    let payments = app.payments();
    let ids: Vec<String> = (0..payments.len())
        .map(|nth| format!("pay_{nth}"))
        .collect();
    let mut books = BTreeSet::from([
        ("by-bank", "bank-1", 7_000),
        ("by-bank", "note-1", 1_000),
        ("returned", "ret-1", TOTAL),
        ("refunded", "re-1", 900),
    ]);
    let charged = payments.iter().zip(&ids);
    books.extend(charged.map(|((invoice, amount), id)| (&**invoice, &**id, *amount)));
    assert_eq!(tables.entries(), books);
    assert_eq!(
        tables.story("paid"),
        "created, charging, payment pay_0 8000, paid"
    );
    let story = "created, charging, declined R05, failed, person_needed failed, \
        transfer bank-1 3000, entry_corrected bank-1 7000, credit_note note-1 1000, \
        paid, person_not_needed";
    assert_eq!(tables.story("by-bank"), story);
    let story = "created, charging, payment pay_1 8000, paid, \
        dispute ret-1 8000, changed pay_1 8000, failed, person_needed money_returned, \
        reopened, person_not_needed, transfer slip 500, undone slip 500, struck slip 500";
    assert_eq!(tables.story("returned"), story);

    // No reader has skipped or repeated an event.
    let read: Vec<&str> = tables.events.iter().map(|event| &*event.cursor).collect();
    follower
        .wait_for_words(read.last().context("no event")?)
        .await?;
    follower
        .terminate(&["resume with: billingctl events --after"])
        .await?;
    for printed in [
        follower.printed(),
        billingctl(&cluster, "events", 0, &[]).await?,
    ] {
        let lines = json_lines(&printed)?;
        let cursors: Vec<_> = lines.iter().map(|line| &line["cursor"]).collect();
        assert_eq!(cursors, read);
    }
    Ok(())
}

#[tokio::test]
async fn the_entries_follow_a_late_id_a_second_id_and_a_reversal() -> Result<()> {
    let office = Office::start().await?;
    let client = &office.cluster.client;
    let mut tables = Tables::default();
    let mut expect = async |entries: &[(&str, i64)]| {
        tables.catch_up(client).await?;
        tables.check(client).await?;
        let wanted = entries.iter().map(|(id, amount)| ("inv", *id, *amount));
        assert_eq!(tables.entries(), wanted.collect());
        anyhow::Ok(())
    };
    office
        .app
        .charge(&office.cluster, "inv", Fate::ChargedWithoutId)
        .await?;
    let key = client
        .get_own_invoice("inv")
        .await?
        .state
        .context("a state")?
        .payment_id;
    expect(&[(&key, TOTAL)]).await?;
    for id in ["pay_a", "pay_b"] {
        let news = PaymentNews::succeeded("inv", id, Some(TOTAL)).reference(&key);
        client.report_payment(news).await?;
        expect(&[("pay_a", TOTAL)]).await?;
    }
    ctl(
        &office,
        "invoice answer inv --same-payment pay_b pay_a",
        0,
        &[],
    )?;
    expect(&[("pay_a", TOTAL)]).await?;
    let day = |nth: u64| std::time::UNIX_EPOCH + Duration::from_secs(1_700_000_000 + nth * 86_400);
    let returned = PaymentNews::returned("inv", "pay_b", "ret-1", 3_000);
    client.report_payment(returned.at(day(1))).await?;
    expect(&[("pay_a", TOTAL), ("ret-1", 3_000)]).await?;
    let reversed = PaymentNews::reversed("inv", "pay_a", "ret-1");
    client.report_payment(reversed.at(day(2))).await?;
    expect(&[("pay_a", TOTAL)]).await?;
    let story = "created, charging, payment KEY 8000, paid, entry_corrected pay_a 8000, \
        changed, review, person_needed question, changed, paid, person_not_needed, \
        dispute ret-1 3000, failed, person_needed money_returned, \
        struck ret-1 3000, dispute_won ret-1 3000, paid, person_not_needed";
    assert_eq!(tables.story("inv").replace(&key, "KEY"), story);
    Ok(())
}

#[tokio::test]
async fn an_expired_lease_has_an_event_that_ends_a_wait_over_http() -> Result<()> {
    let office = Office::with_http(1).await?;
    let cluster = &office.cluster;
    let begin = json!({
        "invoice_id": "inv", "total_minor": 4900, "currency": "EUR", "customer_id": "ana",
        "holder": "app", "request_id": "6f1c1b2e-52a7-4f0b-9d53-0c5a3f8e7d11", "ttl_ms": 1000,
        "keys_honoured_ms": 86_400_000,
    });
    let (_, start) = get(cluster, "after=now&wait_ms=50").await?;
    assert_eq!(
        (&start["events"], &start["has_more"]),
        (&json!([]), &json!(false))
    );
    let request = Request::new("POST /v1/charges/begin").json(&begin);
    request.send(&cluster.http_address(1)).await?.ok()?;

    let mut page = start;
    for kind in ["created", "charging", "changed"] {
        let cursor = page["cursor"].as_str().context("no cursor")?;
        (_, page) = get(cluster, &format!("after={cursor}&limit=1&wait_ms=60000")).await?;
        assert_eq!(page["events"][0]["kind"], kind, "{page}");
    }
    let mut event = page["events"][0].clone();
    let fields = event.as_object_mut().context("no event")?;
    for varying in ["cursor", "at", "at_unix_ms"] {
        fields.remove(varying).context(varying)?;
    }
    let wanted = json!({
        "kind": "changed", "invoice_id": "inv", "actor": "ledger", "entry": null, "reason": null,
        "detail": "inv has changed",
        "current": {
            "status": "IN_DOUBT", "customer_id": "ana", "currency": "EUR", "total_minor": 4900,
            "version": null, "credited_minor": 0, "owed_minor": 4900, "paid_minor": 0,
            "returned_minor": 0, "refunded_minor": 0, "due_minor": 4900, "to_refund_minor": 0,
            "needs_person": false, "person_reason": null, "entries": [],
        },
    });
    assert_eq!(event, wanted);

    for query in [
        "after=7",
        "limit=0",
        "limit=1001",
        "wait_ms=60001",
        "wait_ms=-1",
        "wait=1",
    ] {
        let (status, problem) = get(cluster, query).await?;
        assert_eq!(
            (status, &problem["code"]),
            (400, &json!("invalid_request")),
            "{query}"
        );
    }
    let (status, problem) = get(cluster, "after=1-0011223344556677-8899aabb").await?;
    assert_eq!((status, &problem["code"]), (410, &json!("cursor_gone")));
    Ok(())
}

#[tokio::test]
async fn a_charger_sees_only_own_invoices_and_its_cursor_passes_the_others() -> Result<()> {
    let bed = TokenCluster::start(1).await?;
    let charger = bed.client("charger", false)?;
    let newest = charger.read_events("now", 0, Duration::ZERO).await?.cursor;
    let page = charger.read_events("", 1, Duration::ZERO).await?;
    assert_eq!((page.events, page.cursor), (Vec::new(), newest));

    let transfer = OwnEntry::new("bank-1", 500, "EUR");
    charger.record_own_transfer("mine", transfer).await?;
    for (role, invoices) in [("charger", 1), ("reader", 21), ("clerk", 21), ("ben", 21)] {
        let mut tables = Tables::default();
        tables.catch_up(&bed.client(role, false)?).await?;
        assert_eq!(tables.invoices.len(), invoices, "{role}");
        assert!(
            tables.story("mine").contains("transfer bank-1 500"),
            "{role}"
        );
    }
    bed.billingctl("events")?.expect(2, &["token"])?;
    Ok(())
}

#[tokio::test]
async fn a_cursor_from_before_a_restore_is_gone_and_a_new_start_mends_the_table() -> Result<()> {
    let (_folder, mut lost) = start_cluster(1, &[]).await?;
    let app = Application::default();
    app.charge(&lost, "inv", Fate::Charged).await?;
    back_up(&lost).await?;
    let refund = PaymentNews::refunded("inv", "pay_0", "re-1", 900);
    lost.client.report_payment(refund).await?;
    let mut tables = Tables::default();
    // The backup has this cursor's record, but not the refund that the page shows.
    tables.read(&lost.client, Duration::ZERO).await?;
    let early = tables.cursor.clone();
    tables.catch_up(&lost.client).await?;
    assert_eq!(tables.invoices["inv"].refunded_minor, 900);
    lost.kill(1)?;

    let restored = restore(&lost, "restored").await?;
    for cursor in [&early, &tables.cursor] {
        let gone = restored.client.read_events(cursor, 0, LONG_WAIT).await;
        assert!(matches!(gone, Err(EventsError::CursorGone(_))), "{gone:?}");
    }
    let words = ["before a restore", "without --after"];
    billingctl(&restored, &format!("events --after {early}"), 1, &words).await?;
    tables.cursor.clear();
    tables.catch_up(&restored.client).await?;
    assert_eq!(tables.invoices["inv"].refunded_minor, 0);
    tables.check(&restored.client).await
}
