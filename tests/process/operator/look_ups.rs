//! What people are told about look-ups: the doctor, the metrics, the web UI and an invoice's advice.
//! The application is plain HTTP, so each test decides what its look-up answers.

use std::fs;

use anyhow::{Context, Result, ensure};
use billing_env::Env;
use billing_testkit::harness::scrape::value;
use billing_testkit::harness::steps::shell;
use billing_testkit::harness::{Cluster, NodeHost, TIMEOUT, faketime, wait_for, wait_until};
use billing_testkit::http::Request;
use serde_json::{Value, json};
use tempfile::NamedTempFile;

use super::broken_charging::{ALL_IS_WELL, expect};
use crate::charge::own_advice::follow;
use crate::office::{Office, ctl};
use crate::shared::needs::page;

/// An application with a look-up, whose time in flight is over at once.
pub struct Shop {
    node: String,
    provider: &'static str,
}

impl Shop {
    pub fn new(cluster: &Cluster, provider: &'static str) -> Self {
        let node = cluster.http_address(1);
        Self { node, provider }
    }

    /// Returns the state, or else the permission.
    async fn post(&self, route: &str, body: Value) -> Result<Value> {
        let request = Request::new(&format!("POST /v1/charges/{route}")).json(&body);
        let response = request.send(&self.node).await?;
        ensure!([200, 409].contains(&response.status), "{response}");
        let answer = response.json()?;
        Ok(answer.get("state").unwrap_or(&answer).clone())
    }

    async fn begin(&self, id: &str) -> Result<Value> {
        let hex = hex::encode(Env::real().random.id());
        let [a, b, c, d, e] = [0..8, 8..12, 13..16, 17..20, 20..32].map(|range| &hex[range]);
        let begin = json!({
            "invoice_id": id, "total_minor": 4_900, "currency": "EUR", "customer_id": "ana",
            "holder": "app/1", "request_id": format!("{a}-{b}-4{c}-8{d}-{e}"),
            "provider": self.provider, "has_look_up": true,
            "in_flight_ms": 1, "send_window_ms": 1_000,
        });
        self.post("begin", begin).await
    }

    /// Calls until it gets a ticket whose answer counts.
    async fn ticket(&self, id: &str) -> Result<Value> {
        wait_for("Begin asks for a look-up", TIMEOUT, async || {
            let state = self.begin(id).await?;
            let counts = state["look_up_ticket"].is_string() && state["wait_ms"].as_u64() < Some(1);
            Ok(counts.then_some(state))
        })
        .await
    }

    async fn answer(&self, asked: &Value, found: Value) -> Result<Value> {
        let all = json!({"key": asked["key"], "ticket": asked["look_up_ticket"], "answer": "all",
            "found": found});
        self.post("answer-look-up", all).await
    }

    /// Answers the next ticket with no payment, and returns the state.
    async fn find_nothing(&self, id: &str) -> Result<Value> {
        self.answer(&self.ticket(id).await?, json!([])).await
    }

    /// Answers the next ticket with a payment under its key, and returns the state.
    pub async fn find_payment(&self, id: &str) -> Result<Value> {
        let asked = self.ticket(id).await?;
        let payment = json!({"payment_id": format!("pay_{id}"), "reference": asked["key"],
            "status": "succeeded"});
        self.answer(&asked, json!([payment])).await
    }

    /// Makes the first attempt, which has this outcome.
    pub async fn send(&self, id: &str, outcome: &str) -> Result<()> {
        self.find_nothing(id).await?;
        let granted = self.begin(id).await?;
        let mut report =
            json!({"key": granted["key"], "token": granted["token"], "outcome": outcome});
        if outcome == "charged" {
            report["payment_id"] = json!(format!("pay_{id}"));
        }
        self.post("finish", report).await.map(drop)
    }
}

/// Runs the command with which the doctor's check asks a person to answer.
fn answer_as_doctor_says(test: &Office, check: &str) -> Result<()> {
    let printed: Value =
        serde_json::from_str(&shell(&test.cluster, "billingctl doctor -o json")?.stdout)?;
    let mut checks = printed["checks"].as_array().into_iter().flatten();
    let found = checks.find(|found| found["check"] == check);
    let next = found.and_then(|found| found["next"].as_str());
    let (_, command) = next
        .and_then(|next| next.rsplit_once(": "))
        .context("no command")?;
    shell(&test.cluster, command)?.expect(0, &["PAID"])?;
    Ok(())
}

/// Checks that the invoice's story and its page have each of the words.
async fn expect_advice(test: &Office, id: &str, words: &[&str]) -> Result<()> {
    let story = ctl(test, &format!("invoice explain {id}"), 0, &[])?;
    let card = ctl(test, &format!("invoice get {id}"), 0, &[])?;
    let html = page(&test.cluster, &format!("/invoice?id={id}")).await?;
    println!("{story}");
    for text in [story, card, html.replace("&quot;", "\"")] {
        let text = text.split_whitespace().collect::<Vec<_>>().join(" ");
        for words in words {
            ensure!(text.contains(words), "{id} lacks {words}: {text}");
        }
    }
    Ok(())
}

/// Starts one node, whose clocks follow the offset in the returned file. None: libfaketime is
/// missing.
async fn start_with_clock(offset: &str) -> Result<Option<(Office, NamedTempFile)>> {
    let library = faketime();
    let is_present = billing_testkit::require("libfaketime", library.is_some());
    let (true, Some(library)) = (is_present, library) else {
        return Ok(None);
    };
    let clock = NamedTempFile::new()?;
    fs::write(&clock, offset)?;
    let test = Office::with_options(|options| {
        options.http = true;
        options.hosts = vec![NodeHost::here([
            "env".to_owned(),
            format!("LD_PRELOAD={}", library.display()),
            format!("FAKETIME_TIMESTAMP_FILE={}", clock.path().display()),
            "FAKETIME_CACHE_DURATION=1".to_owned(),
        ])];
    })
    .await?;
    Ok(Some((test, clock)))
}

#[tokio::test]
async fn a_missed_payment_is_shown_until_it_is_found_or_a_person_has_answered() -> Result<()> {
    let test = Office::with_http(3).await?;
    let cluster = &test.cluster;
    let shop = Shop::new(cluster, "cards");
    let gauges = async |node| -> Result<[f64; 2]> {
        let address = cluster.http_address(node);
        Ok([
            value(&address, r#"look_up_missed_payments{provider="cards"}"#).await?,
            value(&address, r#"look_up_proven{provider="cards"}"#).await?,
        ])
    };
    for id in ["found", "it's lost"] {
        shop.send(id, "charged").await?;
    }
    assert_eq!(shop.find_nothing("found").await?["reason"], "paid");
    let by_doctor =
        r#"WARN missed the look-up at provider "cards" has missed the payment of invoice found,"#;
    for node in 1..=3 {
        let page = expect(cluster, node, "has missed the payment", &[by_doctor]).await?;
        assert!(!page.contains(ALL_IS_WELL) && !page.contains("billingctl invoice answer"));
        assert_eq!(gauges(node).await?, [1.0, 0.0]);
    }
    shop.find_payment("found").await?;
    expect(cluster, 1, ALL_IS_WELL, &["ok missed"]).await?;
    assert_eq!(gauges(1).await?, [0.0, 1.0]);

    shop.find_nothing("it's lost").await?;
    expect(
        cluster,
        1,
        "has missed the payment",
        &["WARN missed", "ok person"],
    )
    .await?;
    answer_as_doctor_says(&test, "missed")?;
    for node in 1..=3 {
        expect(cluster, node, ALL_IS_WELL, &["ok missed"]).await?;
        assert_eq!(gauges(node).await?, [0.0, 0.0]);
    }
    Ok(())
}

#[tokio::test]
async fn lost_entries_are_shown_until_a_person_has_answered() -> Result<()> {
    let test = Office::with_http(1).await?;
    let cluster = &test.cluster;
    let shop = Shop::new(cluster, "cards");
    let gauge = async || value(&shop.node, "ledger_lost_entries").await;
    shop.send("other", "charged").await?;
    assert_eq!(gauge().await?, 0.0);

    // The provider has a payment under the key that the ledger would issue next.
    assert_eq!(shop.find_payment("inv-7").await?["reason"], "paid");
    ctl(&test, "invoice answer other --look-up-checked", 0, &[])?;
    let by_doctor = [
        "WARN lost the ledger has lost entries",
        "of invoice inv-7",
        "ok person",
    ];
    expect(cluster, 1, "The ledger has lost entries", &by_doctor).await?;
    assert_eq!(gauge().await?, 1.0);

    answer_as_doctor_says(&test, "lost")?;
    expect(cluster, 1, ALL_IS_WELL, &["ok lost"]).await?;
    assert_eq!(gauge().await?, 0.0);
    Ok(())
}

#[tokio::test]
async fn a_found_payment_that_states_too_little_is_confirmed_or_voided_by_the_advice() -> Result<()>
{
    let test = Office::with_http(1).await?;
    let shop = Shop::new(&test.cluster, "cards");
    for (id, cue, status) in [
        ("ours", "otherwise confirm it", "PAID"),
        ("theirs", "is not for this invoice", "FAILED"),
    ] {
        let payment = json!({"payment_id": format!("pay_{id}"), "status": "succeeded"});
        shop.answer(&shop.ticket(id).await?, json!([payment]))
            .await?;
        let why = "without a reference of this invoice, and does not state its customer";
        expect_advice(&test, id, &[why, "is not for this invoice"]).await?;
        follow(&test.cluster, id, cue, status)?;
    }
    // The look-up keeps showing the voided payment, which is a question once more.
    let payment = json!({"payment_id": "pay_theirs", "status": "succeeded"});
    for asks in [true, false] {
        ctl(&test, "invoice retry theirs", 0, &["PENDING"])?;
        let asked = shop.ticket("theirs").await?;
        shop.answer(&asked, json!([payment])).await?;
        if asks {
            follow(&test.cluster, "theirs", "does not show that", "FAILED")?;
        }
    }
    let granted = shop.begin("theirs").await?;
    ensure!(granted["token"].is_string(), "{granted}");
    Ok(())
}

#[tokio::test]
#[ignore = "needs libfaketime"]
async fn a_look_up_that_does_not_answer_is_shown_within_minutes_and_listed_after_a_day()
-> Result<()> {
    let Some((test, clock)) = start_with_clock("-2d\n").await? else {
        return Ok(());
    };
    let cluster = &test.cluster;
    let [cards, debits, gone] = ["cards", "debits", "gone"].map(|name| Shop::new(cluster, name));
    let waited_s = async |provider: &str| {
        let series = format!("look_up_unanswered_seconds{{provider=\"{provider}\"}}");
        value(&cards.node, &series).await
    };
    // A caller dies in a run whose other look-ups answer.
    debits.ticket("killed").await?;
    debits.send("healthy", "charged").await?;
    gone.ticket("void").await?;
    ctl(&test, "invoice cancel void --reason void", 0, &[])?;
    let slow = cards.ticket("first").await?;
    cards.ticket("second").await?;
    expect(cluster, 1, ALL_IS_WELL, &["ok unanswered"]).await?;

    fs::write(&clock, "-2874m\n")?;
    let by_doctor = r#"WARN unanswered no look-up has answered at provider "cards" for 6m"#;
    let by_doctor = [
        by_doctor,
        "so invoice first gets no permission\n",
        "ok person",
    ];
    expect(cluster, 1, "No look-up has answered", &by_doctor).await?;
    // Neither another provider's answer counts, nor one that is too late for a permission.
    debits.send("later", "charged").await?;
    cards.answer(&slow, json!([])).await?;
    assert!(waited_s("cards").await? >= 360.0);
    assert_eq!(
        [waited_s("debits").await?, waited_s("gone").await?],
        [0.0; 2]
    );

    cards.send("first", "charged").await?;
    expect(cluster, 1, ALL_IS_WELL, &["ok unanswered"]).await?;
    assert_eq!(waited_s("cards").await?, 0.0);

    fs::write(&clock, "+0\n")?;
    let list = "invoice list --needs-person begin_refused -o name";
    wait_until("both are listed", TIMEOUT, async || {
        Ok(ctl(&test, list, 0, &[])?.lines().count() == 2)
    })
    .await?;
    let why = "must run its look-up before each charge, and that has not answered";
    expect_advice(&test, "second", &[why, "log"]).await?;
    let cause = r#""cause": "look_up_unanswered""#;
    ctl(&test, "invoice get second -o json", 0, &[cause])?;
    cards.send("second", "charged").await?;
    assert_eq!(ctl(&test, list, 0, &[])?, "killed\n");
    Ok(())
}

#[tokio::test]
#[ignore = "needs libfaketime"]
async fn an_attempt_that_no_payment_cannot_end_names_the_cause() -> Result<()> {
    let Some((test, clock)) = start_with_clock("-2d\n").await? else {
        return Ok(());
    };
    let [blind, cards, renamed] =
        ["blind", "cards", "renamed"].map(|name| Shop::new(&test.cluster, name));
    cards.send("proof", "charged").await?;
    cards.find_payment("proof").await?;
    blind.send("unproven", "no_answer").await?;
    blind.send("raised", "unknown").await?;
    cards.send("unnamed", "no_answer").await?;
    for (shop, id) in [(&blind, "unproven"), (&renamed, "unnamed")] {
        assert_eq!(shop.find_nothing(id).await?["reason"], "outcome_unknown");
    }
    let unproven = r#"the look-up at provider "blind" has never found a payment"#;
    expect_advice(&test, "unproven", &[unproven]).await?;
    let may_leave = r#"request of "app/1" may still leave"#;
    ctl(&test, "invoice explain raised", 0, &[may_leave])?;
    let json = [r#""look_up_unproven": true"#, r#""provider": "blind""#];
    ctl(&test, "invoice get unproven -o json", 0, &json)?;

    fs::write(&clock, "+0\n")?;
    wait_until("all are listed", TIMEOUT, async || {
        let listed = ctl(&test, "invoice list --status REVIEW -o name", 0, &[])?;
        Ok(listed.lines().count() == 3)
    })
    .await?;
    expect_advice(&test, "unproven", &[unproven, "stop all instances"]).await?;
    expect_advice(&test, "unnamed", &[r#"with the provider "cards""#]).await?;
    cards.find_nothing("unnamed").await?;
    ctl(&test, "invoice get unnamed", 0, &["PENDING"])?;
    Ok(())
}
