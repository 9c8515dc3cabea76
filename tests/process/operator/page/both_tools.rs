//! `billingctl` and the web UI show the same choices, and notice the same slips. Needs no browser.

use anyhow::{Context, Result, ensure};
use billing_client::AttemptOutcome;
use billing_client::v1::{self, EntryKind};
use billing_explain::advice::Advice;
use billing_explain::audience::Audience;
use billing_explain::facts::InvoiceFacts;
use billing_testkit::harness::steps::{billingctl, end_sessions, run_in};
use billing_testkit::harness::{Cluster, invoice};
use billing_testkit::http::{Request, Response};

use super::{HOUR_MS, add_troubled_payments, attempt, put_into_review, running_debit};
use crate::office::Office;
use crate::shared::worker::Worker;

async fn page(cluster: &Cluster, path: &str) -> Result<String> {
    let request = Request::new(&format!("GET {path}"));
    let html = request.send(&cluster.http_address(1)).await?.ok()?.body;
    Ok(html.replace("&quot;", "\""))
}

/// Returns the part of `text` after the first `start`, up to the next `end`.
fn between<'a>(text: &'a str, start: &str, end: &str) -> Result<&'a str> {
    let (_, rest) = text
        .split_once(start)
        .with_context(|| format!("no {start}"))?;
    Ok(rest.split_once(end).with_context(|| format!("no {end}"))?.0)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn both_tools_show_every_choice() -> Result<()> {
    let mut test = Office::with_http(1).await?;
    let cluster = &mut test.cluster;
    cluster.submit([invoice("twice", "Tom", 1_000)]).await?;
    put_into_review(cluster).await?;
    add_troubled_payments(cluster).await?;
    for (id, buttons) in [
        ("keep", "refund charged"),
        ("january", "split"),
        ("february", "split"),
        ("other-sum", "strike transfer credit refund charged"),
        ("dollars", "strike refund charged"),
        ("half", "strike total counted"),
        ("short", "transfer credit state-debt still-owed"),
        ("above", "state-debt"),
        ("unknown", "state-debt"),
        ("disputed-twice", ""),
        ("debited", "refund"),
        ("repeated", "accept-repeats"),
    ] {
        let state = InvoiceFacts::from(cluster.client.get_balance(id, false).await?);
        let commands = Advice::new(Audience::Operator, &state).choices;
        ensure!(!commands.is_empty(), "{id} asks no question");
        let commands: Vec<_> = commands.iter().map(String::as_str).collect();
        billingctl(cluster, &format!("invoice get {id}"), 0, &commands).await?;

        let html = page(cluster, &format!("/invoice?id={id}")).await?;
        for words in Advice::new(Audience::Clerk, &state).choices {
            // The page begins each with a capital letter.
            ensure!(html.contains(&words[1..]), "{id} lacks: {words}");
        }
        let links = between(&html, "id=\"next-actions\"", "</div>")?.split("?do=");
        let forms: Vec<_> = links
            .skip(1)
            .filter_map(|link| link.split('&').next())
            .collect();
        assert_eq!(forms.join(" "), buttons, "{id}");
    }
    cluster.stop().await
}

/// Opens the form of an action with these fields, and posts it.
async fn post(cluster: &Cluster, action: &str, id: &str, fields: &str) -> Result<Response> {
    let address = cluster.http_address(1);
    let path = format!("/action?do={action}&id={id}");
    let form = page(cluster, &path).await?;
    let version = between(&form, "name=\"version\" value=\"", "\"")?;
    Request::new(&format!("POST {path}"))
        .header("Origin", &format!("http://{address}"))
        .form(&format!("{fields}&reason=test&version={version}"))
        .send(&address)
        .await
}

/// Gives the invoices that the table of slips names their money.
async fn add_money(cluster: &Cluster) -> Result<()> {
    let ids = [
        "part", "fresh", "card", "doubt", "debit", "undone", "holder", "back",
    ];
    cluster.submit(ids.map(|id| invoice(id, id, 8_000))).await?;
    cluster.submit([invoice("share", "holder", 5_000)]).await?;
    for (id, reference, kind, amount_minor) in [
        ("part", "bank-4715", EntryKind::Transfer, 1_000),
        ("undone", "t9", EntryKind::Transfer, 1_000),
        ("holder", "t8", EntryKind::Transfer, 13_000),
        ("back", "t6", EntryKind::Transfer, 8_000),
        ("card", "pi_card", EntryKind::Payment, 8_000),
    ] {
        let mut entry = v1::RecordEntryRequest::new(id, reference, kind);
        entry.amount_minor = amount_minor;
        cluster.client.record_entry(entry).await?;
    }
    cluster
        .client
        .strike_payment("undone", "t9", "not hers")
        .await?;
    let refund = "invoice refunded back --reference Re_1 --amount 1.00";
    billingctl(cluster, refund, 0, &[]).await?;
    let worker = Worker::start(cluster).await?;
    for (id, outcome) in [
        ("doubt", AttemptOutcome::Unknown { detail: None }),
        ("debit", running_debit()?),
    ] {
        attempt(&worker, id, HOUR_MS, &[outcome]).await?;
    }
    end_sessions(&cluster.client, "worker-1").await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn both_tools_notice_each_slip() -> Result<()> {
    let mut test = Office::with_http(1).await?;
    let cluster = &mut test.cluster;
    add_money(cluster).await?;
    // The web UI records none of these. `billingctl` refuses those with the exit code 1.
    for (action, id, reference, amount, code, words) in [
        (
            "transfer",
            "part",
            "4715",
            "5.00",
            0,
            "is recorded already, with 10.00 EUR",
        ),
        (
            "transfer",
            "part",
            "other",
            "10.00",
            1,
            "is recorded already, with 10.00 EUR",
        ),
        (
            "transfer",
            "part",
            "bank-4715",
            "20.00",
            1,
            "is recorded already, with 10.00 EUR",
        ),
        (
            "transfer",
            "fresh",
            "bank-4715",
            "10.00",
            1,
            "is the payment of invoice part",
        ),
        (
            "transfer",
            "fresh",
            "BANK-4715",
            "10.00",
            1,
            "is the payment of invoice part",
        ),
        (
            "transfer",
            "part",
            "Bank-4715",
            "3.00",
            1,
            "differs only in letter case",
        ),
        (
            "refund",
            "holder",
            "RE_1",
            "1.00",
            1,
            "is a refund or return of invoice back",
        ),
        ("transfer", "share", "t7", "50.00", 0, "may be a part of"),
        ("transfer", "undone", "t9", "10.00", 1, "or undone"),
        ("transfer", "debit", "pi_debit", "80.00", 1, "can fail"),
        (
            "refund",
            "card",
            "back",
            "5.00",
            1,
            "whose refunds billingd reads there",
        ),
        (
            "refund",
            "holder",
            "back",
            "200.00",
            1,
            "more than is left of payment t8",
        ),
        (
            "charged",
            "doubt",
            "pi_other",
            "",
            1,
            "pays through pi_doubt",
        ),
        ("charged", "doubt", "ch_1", "", 0, "pays through pi_doubt"),
    ] {
        let state = InvoiceFacts::from(cluster.client.get_balance(id, false).await?);
        let payment = state.payment_ids().first().copied().unwrap_or_default();
        let fields = format!("reference={reference}&amount={amount}&payment={payment}");
        let answer = post(cluster, action, id, &fields).await?;
        let is_noticed = answer.status >= 400 && answer.body.contains(words);
        ensure!(is_noticed, "{id} {reference}: {answer}");

        let line = match action {
            "transfer" => format!("invoice paid {id} --reference {reference} --amount {amount}"),
            "refund" => format!("invoice refunded {id} --reference {reference} --amount {amount}"),
            _ => format!("charge resolve {id} --charged {reference} --evidence test"),
        };
        billingctl(cluster, &line, code, &[words]).await?;
    }

    let november = "invoice paid fresh --reference rent --amount 20.00 --date 2025-11-01";
    billingctl(cluster, november, 0, &[]).await?;
    let december = "reference=rent&amount=20.00&date=2025-12-01";
    let answer = post(cluster, "transfer", "fresh", december).await?;
    let is_refused = answer.status >= 400 && answer.body.contains("for another day");
    ensure!(is_refused, "{answer}");

    let answer = post(cluster, "transfer", "part", "reference=new&amount=7.00").await?;
    ensure!(answer.body.contains("Check the new balance"), "{answer}");
    let line = "billingctl invoice paid part --reference new --amount 7.00";
    let endpoints = cluster.endpoints().join(",");
    let paid = run_in(cluster.folder(), &format!("{line} --endpoints {endpoints}"))?;
    ensure!(
        paid.code == Some(0) && !paid.stderr.contains("warning"),
        "{paid:?}"
    );
    cluster.stop().await
}
