//! What people read about invoices whose application has been refused for days. Needs libfaketime.

use std::fs;

use anyhow::{Result, ensure};
use billing_client::{ChargeOutcome, Client, OwnCharge, v1};
use billing_testkit::harness::{NodeHost, TIMEOUT, faketime, invoice, wait_until};
use serde_json::{Value, json};

use crate::office::{Office, ctl};
use crate::shared::needs::page;

/// The invoice that is recorded by a statement, and not by a Begin.
const STATED: &str = "stated";

/// An invoice whose calls are refused.
struct Case {
    id: &'static str,
    call: OwnCharge,
    /// What the application states, and what billingd has.
    words: [&'static str; 2],
    /// Its `refused_begin` in JSON, without `since`.
    json: Value,
}

fn bill(id: &str) -> OwnCharge {
    OwnCharge::new(id, 4_900, "EUR", "ana").version(7)
}

fn other_debt(id: &'static str, debt: (i64, &str, &str), words: [&'static str; 2]) -> Case {
    let (total_minor, currency, customer) = debt;
    let debt = json!({"total_minor": total_minor, "currency": currency, "customer_id": customer});
    Case {
        id,
        call: OwnCharge::new(id, total_minor, currency, customer),
        words,
        json: json!({"cause": "other_debt", "debt": debt}),
    }
}

fn cases() -> Vec<Case> {
    let totals = ["a total of 54.00 EUR", "has recorded 49.00 EUR"];
    vec![
        Case {
            id: "amount",
            call: bill("amount"),
            words: ["asks to charge 49.00 EUR", "19.00 EUR are due"],
            json: json!({"cause": "other_amount", "amount_minor": 4_900}),
        },
        Case {
            id: "version",
            call: bill("version").version(3),
            words: ["states version 3", "has stated version 7"],
            json: json!({"cause": "outdated", "version": 3, "highest_version": 7}),
        },
        other_debt("total", (5_400, "EUR", "ana"), totals),
        other_debt(STATED, (5_400, "EUR", "ana"), totals),
        other_debt(
            "currency",
            (4_900, "CHF", "ana"),
            ["49.00 CHF", "has recorded 49.00 EUR"],
        ),
        other_debt(
            "customer",
            (4_900, "EUR", "<b>ben"),
            ["ben", "has recorded 49.00 EUR for customer"],
        ),
        Case {
            id: "paused",
            call: bill("paused").provider("cards"),
            words: [
                "charges at its provider were paused",
                "each of the application",
            ],
            json: json!({"cause": "paused"}),
        },
    ]
}

/// Fails if the call gets a permission.
async fn call_in_vain(client: &Client, case: &Case) -> Result<()> {
    let mut is_sent = false;
    let send = async |_| {
        is_sent = true;
        Ok(ChargeOutcome::not_sent("not wanted"))
    };
    let answer = client.charge_once(&case.call, "app/1", send).await;
    ensure!(!is_sent, "{} gets {answer:?}", case.id);
    Ok(())
}

#[tokio::test]
#[ignore = "needs libfaketime"]
async fn each_cause_of_a_refused_begin_is_listed_with_both_values() -> Result<()> {
    let library = faketime();
    let is_present = billing_testkit::require("libfaketime", library.is_some());
    let (true, Some(library)) = (is_present, library) else {
        return Ok(());
    };
    let clock = tempfile::NamedTempFile::new()?;
    fs::write(&clock, "-2d\n")?;
    let mut test = Office::with_options(|options| {
        options.http = true;
        options.hosts = vec![NodeHost::here([
            "env".to_owned(),
            format!("LD_PRELOAD={}", library.display()),
            format!("FAKETIME_TIMESTAMP_FILE={}", clock.path().display()),
            "FAKETIME_DONT_FAKE_MONOTONIC=1".to_owned(),
        ])];
    })
    .await?;
    let client = test.cluster.client.clone();
    let cases = cases();
    // The pause records each invoice without an attempt.
    ctl(
        &test,
        "cluster pause-provider cards --reason fraud --force",
        0,
        &[],
    )?;
    let mut debt = invoice(STATED, "ana", 4_900);
    debt.currency = "EUR".to_owned();
    let mut statement = v1::DebtStatement {
        invoice: Some(debt),
        ..Default::default()
    };
    statement.set_owner(v1::Owner::Api);
    client.state_debt(statement).await?;
    for case in cases.iter().filter(|case| case.id != STATED) {
        let send = async |_| Ok(ChargeOutcome::not_sent("not wanted"));
        let first = bill(case.id).provider("cards");
        client.charge_once(&first, "app/1", send).await?;
    }
    ctl(
        &test,
        "invoice paid amount --reference t1 --amount 30.00",
        0,
        &[],
    )?;
    for case in cases.iter().chain(&cases) {
        call_in_vain(&client, case).await?;
    }
    assert_eq!(
        ctl(&test, "invoice list --needs-person -o name", 0, &[])?,
        ""
    );

    test.cluster.kill(1)?;
    fs::write(&clock, "+0\n")?;
    test.cluster.start_node(1)?;
    test.cluster.wait_for_agreement().await?;
    let list = "invoice list --needs-person begin_refused -o name";
    wait_until("all are listed", TIMEOUT, async || {
        Ok(ctl(&test, list, 0, &[])?.lines().count() == cases.len())
    })
    .await?;
    for case in &cases {
        check_is_explained(&test, case).await?;
    }
    test.cluster.stop().await
}

async fn check_is_explained(test: &Office, case: &Case) -> Result<()> {
    let id = case.id;
    let explained = ctl(test, &format!("invoice explain {id}"), 0, &[])?;
    let explained = explained.split_whitespace().collect::<Vec<_>>().join(" ");
    let html = page(&test.cluster, &format!("/invoice?id={id}")).await?;
    for text in [&explained, &html] {
        for words in case.words {
            ensure!(text.contains(words), "{id} lacks {words}: {text}");
        }
        ensure!(!text.contains("in a week"), "{id}: {text}");
    }
    ensure!(!html.contains("<b>"), "{id}: {html}");

    let printed = ctl(test, &format!("invoice get {id} -o json"), 0, &[])?;
    let invoice: Value = serde_json::from_str(&printed)?;
    let mut refused = invoice["collection"]["own_charge"]["refused_begin"].clone();
    let since = refused
        .as_object_mut()
        .and_then(|fields| fields.remove("since"));
    ensure!(since.is_some_and(|since| since.is_string()), "{printed}");
    assert_eq!(refused, case.json, "{printed}");
    Ok(())
}
