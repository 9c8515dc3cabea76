//! Money that goes back, in any order: refunds, disputes, wins and failed debits, with an
//! operator's slips in between. The test delivers the sandbox's events, or leaves them to
//! `reconcile --fix`.

use billing_client::v1::{self, act_request::Action};
use billing_testkit::harness::steps::billingctl;

use super::*;
use crate::money::webhooks::{SECRET, delivery, sign};

const ID: &str = "inv-1";
const CARD: &str = "pm_card_visa";

/// A worker with the API and webhooks, and one invoice of 80.00 EUR.
struct Shop {
    test: TestBed,
    webhook_address: String,
}

impl Shop {
    async fn start() -> Result<Shop> {
        let mut test = TestBed::without_workers(1, &["--processing-ms", "50"]).await?;
        let secret = test.folder.path().join("secret");
        std::fs::write(&secret, SECRET)?;
        let webhook_address = format!("127.0.0.1:{}", free_ports(1)?[0]);
        test.add_worker(&[
            "--webhook-listen",
            &webhook_address,
            "--webhook-secret-file",
            &secret.display().to_string(),
        ])
        .await?;
        test.state_debt(ID, 8000, 0).await?.is(200, json!({}));
        Ok(Shop {
            test,
            webhook_address,
        })
    }

    async fn charge(&self, method: &str) -> Result<Response> {
        let fields = json!({"amount_minor": 8000, "payment_method": method});
        self.test.charge(ID, fields).await
    }

    /// Charges the invoice, and returns its PaymentIntent.
    async fn pay(&self, method: &str) -> Result<String> {
        let invoice = self.charge(method).await?.json()?;
        let id = invoice["payment_intent"].as_str();
        let id = id.or(invoice["payment"].as_str());
        Ok(id.with_context(|| invoice.to_string())?.to_owned())
    }

    /// Posts to the sandbox, and returns the id in its response.
    async fn post(&self, path: &str, form: &str) -> Result<String> {
        let line = format!("POST {path}");
        let body = self.test.provider.call(&line, form).await?;
        Ok(body["id"].as_str().context("no id")?.to_owned())
    }

    async fn pay_in_shop(&self, amount: u64) -> Result<String> {
        let form = format!(
            "amount={amount}&currency=eur&customer=cus_42&confirm=true&payment_method={CARD}&metadata[invoice_id]={ID}"
        );
        self.post("/v1/payment_intents", &form).await
    }

    async fn refund(&self, payment: &str, amount: u64) -> Result<String> {
        let form = format!("payment_intent={payment}&amount={amount}");
        self.post("/v1/refunds", &form).await
    }

    /// The customer's bank opens or decides a dispute.
    async fn bank(&self, payment: &str, form: &str) -> Result<String> {
        self.post(&format!("/_config/return/{payment}"), form).await
    }

    /// Delivers each new event of the sandbox twice.
    async fn deliver(&self) -> Result<()> {
        let events = self.test.provider.call("POST /_config/events", "").await?;
        let events = events.as_array().context("no events")?;
        for event in events.iter().chain(events) {
            let request = delivery(event, &sign(SECRET, event, 0)?);
            let response = repeated(&self.webhook_address, &request).await?;
            ensure!(response.status == 200, "{response} for {event}");
        }
        Ok(())
    }

    /// Lets the ledger hear of all changes at the sandbox.
    async fn tell(&self, by_webhook: bool) -> Result<()> {
        if by_webhook {
            self.deliver().await
        } else {
            self.reconcile("--fix").map(drop)
        }
    }

    /// Returns the findings, each as `INVOICE KIND ACTION`, and the report.
    fn reconcile(&self, flags: &str) -> Result<(Vec<String>, Value)> {
        let provider = format!("http://{}", self.test.provider.address());
        let line = format!("reconcile -o json --since 1d --wait 0s {flags}");
        let mut command = common::worker_command(&self.test.cluster, &provider, &line)?;
        let finished = run(&mut command)?;
        let report: Value = serde_json::from_str(&finished.stdout).context(finished.stderr)?;
        let describe = |finding: &Value| {
            let action = &finding["next_step"]["action"];
            format!("{} {} {action}", finding["invoice_id"], finding["kind"]).replace('"', "")
        };
        let findings = report["findings"].as_array().context("no findings")?;
        Ok((findings.iter().map(describe).collect(), report))
    }

    #[track_caller]
    fn expect_findings(&self, flags: &str, expected: &[&str]) -> Result<Value> {
        let (findings, report) = self.reconcile(flags)?;
        assert_eq!(findings, expected, "{report}");
        Ok(report)
    }

    async fn expect(&self, status: &str, balance: Value) -> Result<Value> {
        let invoice = self.test.call(&format!("GET /v1/invoices/{ID}")).await?;
        Ok(invoice.is(200, json!({"status": status, "balance": balance})))
    }

    /// The amounts that the sandbox has taken for the invoice.
    async fn taken(&self) -> Result<Vec<u64>> {
        Ok(self.test.books(ID).await?.0)
    }

    /// The references of the events of this kind.
    async fn events(&self, kind: &str) -> Result<Vec<String>> {
        let page = self.test.call("GET /v1/events?limit=1000").await?.json()?;
        let events = page["events"].as_array().context("no events")?;
        Ok(events
            .iter()
            .filter(|event| event["kind"] == kind)
            .map(|event| event["reference"].as_str().unwrap_or_default().to_owned())
            .collect())
    }

    async fn read(&self) -> Result<v1::InvoiceBalance> {
        Ok(self.test.cluster.client.get_balance(ID, false).await?)
    }

    /// An operator acts, and confirms the action if the ledger would ask.
    async fn act(&self, action: Action) -> Result<()> {
        let mut request = v1::ActRequest::new(action);
        request.confirmed = true;
        self.test.cluster.client.act(request).await?;
        Ok(())
    }

    async fn strike(&self, entry: &str) -> Result<()> {
        self.act(Action::Strike(v1::StrikePaymentRequest {
            invoice_id: ID.to_owned(),
            reference: entry.to_owned(),
            evidence: "wrong line".to_owned(),
        }))
        .await
    }

    async fn undo_newest(&self) -> Result<()> {
        let journal = self.read().await?.journal.context("no journal")?;
        let newest = journal.undoable.last().context("nothing to undo")?;
        self.act(Action::Undo(v1::UndoAction::new(ID, newest, "")))
            .await
    }

    async fn type_refund(&self, id: &str, payment: &str, amount: i64) -> Result<()> {
        let mut entry = v1::RecordEntryRequest::new(ID, id, v1::EntryKind::Refund);
        entry.payment_id = payment.to_owned();
        entry.amount_minor = amount;
        self.act(Action::Record(v1::RecordAction::new(entry))).await
    }

    async fn type_transfer(&self, id: &str, amount: i64) -> Result<()> {
        let mut entry = v1::RecordEntryRequest::new(ID, id, v1::EntryKind::Transfer);
        entry.amount_minor = amount;
        self.act(Action::Record(v1::RecordAction::new(entry))).await
    }

    /// Pays the invoice twice by card, and returns both payments.
    async fn pay_twice(&self) -> Result<[String; 2]> {
        let payments = [self.pay(CARD).await?, self.pay_in_shop(8000).await?];
        self.deliver().await?;
        Ok(payments)
    }
}

#[tokio::test]
async fn late_reports_of_a_refund_and_a_loss_do_not_hide_the_debt() -> Result<()> {
    let shop = Shop::start().await?;
    let first = shop.pay(CARD).await?;
    let second = shop.pay_in_shop(8000).await?;
    let refund = shop.refund(&second, 8000).await?;
    shop.bank(&first, "status=lost").await?;
    let report = shop.expect_findings("--fix", &["inv-1 returned ledger"])?;
    let step = &report["findings"][0]["next_step"]["step"];
    assert_eq!(step["kind"], "EXPLAIN_REFUND");
    let answer = v1::ExplainRefundAction::new(ID, &refund, false);
    shop.act(Action::ExplainRefund(answer)).await?;
    shop.expect("failed", json!({"due_minor": 8000})).await?;
    shop.expect_findings("", &[]).map(drop)
}

#[tokio::test]
#[ignore = "long"]
async fn a_late_win_of_a_part_is_not_charged_again() -> Result<()> {
    for hears_of_the_win in [true, false] {
        let shop = Shop::start().await?;
        let deposit = shop.pay_in_shop(5000).await?;
        let dispute = shop.bank(&deposit, "status=lost&amount=3000").await?;
        shop.deliver().await?;
        shop.bank(&deposit, "status=won").await?;
        if hears_of_the_win {
            shop.deliver().await?;
        }
        // Otherwise the search before the charge finds the win.
        shop.test.cluster.client.retry_invoice(ID, "").await?;
        shop.charge(CARD).await?.is(200, json!({"status": "paid"}));
        assert_eq!(shop.taken().await?, [5000, 3000]);
        assert_eq!(shop.events("dispute_won").await?, [dispute]);
    }
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_late_win_brings_back_a_payment_that_was_all_lost() -> Result<()> {
    for way in ["webhook", "reconcile", "search"] {
        let shop = Shop::start().await?;
        let payment = shop.pay(CARD).await?;
        shop.bank(&payment, "status=lost").await?;
        shop.deliver().await?;
        shop.expect("failed", json!({"due_minor": 8000})).await?;
        shop.bank(&payment, "status=won").await?;
        if way == "search" {
            shop.test.cluster.client.retry_invoice(ID, "").await?;
        } else {
            shop.tell(way == "webhook").await?;
        }
        shop.test.wait_for_status(ID, "paid").await?;
        assert_eq!(shop.taken().await?, [8000], "{way}");
        shop.expect_findings("", &[])?;
    }
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn only_one_paid_event_of_a_debt_is_the_first() -> Result<()> {
    let mut shop = Shop::start().await?;
    shop.type_transfer("t-1", 8000).await?;
    shop.undo_newest().await?;
    shop.type_transfer("t-2", 8000).await?;
    shop.strike("t-2").await?;
    shop.test.cluster.client.retry_invoice(ID, "").await?;
    let [_, second] = shop.pay_twice().await?;
    shop.refund(&second, 8000).await?;
    shop.deliver().await?;
    let events = shop.test.all_events(1000).await?;
    let paid = events.iter().filter(|event| event["kind"] == "paid");
    let marks: Vec<_> = paid.map(|event| event["first"].clone()).collect();
    assert_eq!(marks, [true, false, false, false]);

    shop.test.cluster.kill(1)?;
    shop.test.cluster.start_node(1)?;
    shop.test.add_worker(&[]).await?;
    assert_eq!(shop.test.all_events(1).await?, events);
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn an_open_dispute_is_an_event_with_its_amount_and_needs_a_person() -> Result<()> {
    let shop = Shop::start().await?;
    let payment = shop.pay(CARD).await?;
    let opened = "status=needs_response&amount=3000";
    let dispute = shop.bank(&payment, opened).await?;
    shop.deliver().await?;
    let entry = json!({"amount_minor": 3000, "currency": "EUR"});
    let expected = [
        json!({"kind": "dispute_opened", "reference": dispute, "customer": "cus_42", "entry": entry}),
        json!({"kind": "person_needed", "reason": "open_dispute", "amount_minor": 8000}),
    ];
    events::assert_events(&shop.test.all_events(1000).await?[3..], &expected);
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_win_outlasts_a_slower_report_of_the_loss() -> Result<()> {
    let shop = Shop::start().await?;
    let payment = shop.pay(CARD).await?;
    let dispute = shop.bank(&payment, "status=won").await?;
    shop.deliver().await?;
    let mut loss = v1::RecordEntryRequest::new(ID, &dispute, v1::EntryKind::Dispute);
    loss.payment_id = payment;
    shop.test.cluster.client.record_entry(loss).await?;
    shop.expect("paid", json!({"paid_minor": 8000})).await?;
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn no_refund_is_advised_until_a_dispute_or_an_inquiry_has_ended() -> Result<()> {
    for (opened, ended, by_webhook) in [
        ("needs_response", "lost", true),
        ("needs_response", "won", false),
        ("warning_needs_response", "warning_closed", true),
        ("warning_under_review", "lost", false),
    ] {
        let shop = Shop::start().await?;
        let [first, second] = shop.pay_twice().await?;
        let dispute = shop.bank(&first, &format!("status={opened}")).await?;
        shop.expect_findings("", &["inv-1 twice fix", "inv-1 returned fix"])?;
        shop.tell(by_webhook).await?;
        let invoice = shop.expect("review", json!({"to_refund_minor": 0})).await?;
        let open = json!({"id": dispute, "payment": first, "amount_minor": 8000});
        assert!(has(&invoice["open_disputes"][0], &open), "{invoice}");
        assert_eq!(shop.events("dispute_opened").await?, [dispute]);
        shop.expect_findings("", &["inv-1 twice wait"])?;

        shop.bank(&first, &format!("status={ended}")).await?;
        shop.tell(by_webhook).await?;
        if ended != "lost" {
            let report = shop.expect_findings("", &["inv-1 twice ledger"])?;
            let step = &report["findings"][0]["next_step"]["step"];
            assert_eq!(step["entry_id"], second);
            shop.refund(&second, 8000).await?;
            shop.tell(by_webhook).await?;
        }
        let invoice = shop.expect("paid", json!({"due_minor": 0})).await?;
        assert_eq!(invoice["open_disputes"], json!([]));
        shop.expect_findings("", &[])?;
    }
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_debit_that_is_returned_after_its_refund_is_due_again() -> Result<()> {
    let shop = Shop::start().await?;
    let debit = shop.pay("pm_usBankAccount").await?;
    wait_until("the debit is recorded", TIMEOUT, async || {
        shop.deliver().await?;
        Ok(shop.read().await?.balance.context("no balance")?.paid_minor == 8000)
    })
    .await?;
    shop.test.credit(ID, "t-1", "transfer", 8000).await?;
    let step = shop.read().await?.next_step.context("no step")?;
    assert_eq!(step.entry_id, "t-1", "a transfer is safer to refund");

    shop.refund(&debit, 8000).await?;
    shop.deliver().await?;
    shop.bank(&debit, "status=lost").await?;
    shop.expect_findings("", &["inv-1 returned fix"])?;
    shop.deliver().await?;
    shop.expect("failed", json!({"due_minor": 8000})).await?;
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_struck_payment_comes_back_with_all_its_returns() -> Result<()> {
    for by_webhook in [true, false] {
        let shop = Shop::start().await?;
        let payment = shop.pay(CARD).await?;
        shop.bank(&payment, "status=lost&amount=3000").await?;
        shop.deliver().await?;
        shop.strike(&payment).await?;
        shop.refund(&payment, 500).await?;
        shop.bank(&payment, "status=lost&amount=1000").await?;
        shop.tell(by_webhook).await?;
        shop.expect("failed", json!({"paid_minor": 0})).await?;
        shop.undo_newest().await?;
        let sums = json!({"paid_minor": 4000, "refunded_minor": 500, "due_minor": 4000});
        shop.expect("failed", sums).await?;
    }
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn the_strike_of_a_transfer_does_not_make_a_gift_due() -> Result<()> {
    let shop = Shop::start().await?;
    let payment = shop.pay(CARD).await?;
    shop.refund(&payment, 2000).await?;
    shop.deliver().await?;
    shop.test.credit(ID, "t-1", "transfer", 4500).await?;
    shop.strike("t-1").await?;
    let repeat = shop.test.credit(ID, "t-1", "transfer", 4500).await?;
    repeat.is(409, json!({"code": "entry_refused"}));
    shop.charge(CARD).await?.is(200, json!({"status": "paid"}));
    assert_eq!(shop.taken().await?, [8000]);
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn the_failure_of_a_debit_that_was_resolved_as_charged_reopens_the_invoice() -> Result<()> {
    for by_webhook in [true, false] {
        let shop = Shop::start().await?;
        let debit = shop.pay("pm_usBankAccount_processing").await?;
        let resolve = format!("charge resolve {ID} --charged {debit} --evidence seen");
        billingctl(&shop.test.cluster, &resolve, 0, &[]).await?;
        shop.tell(by_webhook).await?;
        shop.expect("paid", json!({})).await?;
        shop.expect_findings("", &["inv-1 missing wait"])?;

        let end = format!("/_config/end_debit/{debit}");
        shop.post(&end, "outcome=failure").await?;
        shop.tell(by_webhook).await?;
        shop.expect("failed", json!({"due_minor": 8000})).await?;
        shop.test.cluster.client.retry_invoice(ID, "").await?;
        shop.charge(CARD).await?.is(200, json!({"status": "paid"}));
        assert_eq!(shop.taken().await?, [8000]);
        shop.expect_findings("--fix", &[])?;
    }
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_refund_that_the_provider_shows_counts_although_it_was_undone() -> Result<()> {
    for by_webhook in [true, false] {
        let shop = Shop::start().await?;
        let [_, second] = shop.pay_twice().await?;
        let refund = shop.refund(&second, 8000).await?;
        shop.type_refund(&refund, &second, 8000).await?;
        shop.undo_newest().await?;
        shop.tell(by_webhook).await?;
        shop.expect("paid", json!({"refunded_minor": 8000})).await?;
        let journal = shop.read().await?.journal.context("no journal")?;
        assert_eq!(journal.undoable, []);

        shop.post(&format!("/_config/fail_refund/{refund}"), "")
            .await?;
        shop.tell(by_webhook).await?;
        shop.expect("review", json!({"to_refund_minor": 8000}))
            .await?;
    }
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_payment_counts_although_a_transfer_with_its_id_was_undone() -> Result<()> {
    for by_webhook in [true, false] {
        let shop = Shop::start().await?;
        // `--fix` records a test payment only on an invoice that was tried in test mode.
        shop.charge(POOR).await?;
        let payment = shop.pay_in_shop(8000).await?;
        shop.type_transfer(&payment, 8000).await?;
        shop.undo_newest().await?;
        shop.tell(by_webhook).await?;
        shop.expect("paid", json!({"due_minor": 0})).await?;
        assert_eq!(shop.taken().await?, [8000]);
    }
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_transfer_that_the_provider_shows_can_no_longer_be_undone() -> Result<()> {
    let shop = Shop::start().await?;
    let payment = shop.pay_in_shop(8000).await?;
    shop.type_transfer(&payment, 8000).await?;
    shop.deliver().await?;
    let journal = shop.read().await?.journal.context("no journal")?;
    assert_eq!(journal.undoable, []);
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_mistyped_refund_gets_the_amount_that_the_provider_shows() -> Result<()> {
    for by_webhook in [true, false] {
        let shop = Shop::start().await?;
        let [_, second] = shop.pay_twice().await?;
        let refund = shop.refund(&second, 8000).await?;
        shop.type_refund(&refund, &second, 800).await?;
        shop.tell(by_webhook).await?;
        shop.expect("paid", json!({"refunded_minor": 8000})).await?;
    }
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn reconcile_is_not_clean_while_a_strike_hides_a_loss() -> Result<()> {
    let shop = Shop::start().await?;
    let payment = shop.pay(CARD).await?;
    let dispute = shop.bank(&payment, "status=lost").await?;
    shop.deliver().await?;
    shop.strike(&dispute).await?;
    shop.expect_findings("--fix", &["inv-1 returned explain"])?;
    shop.expect("paid", json!({})).await?;
    shop.undo_newest().await?;
    shop.expect_findings("", &[]).map(drop)
}

#[tokio::test]
#[ignore = "long"]
async fn reconcile_is_clean_once_an_operator_has_dealt_with_a_second_payment() -> Result<()> {
    for way in [
        "refunded by hand",
        "refunded with an older client",
        "set aside",
        "moved",
    ] {
        let shop = Shop::start().await?;
        let [_, second] = shop.pay_twice().await?;
        shop.expect_findings("", &["inv-1 twice ledger"])?;
        match way {
            "refunded by hand" => shop.type_refund("wire 7", &second, 8000).await?,
            "refunded with an older client" => {
                let mut entry = v1::RecordEntryRequest::new(ID, "wire 7", v1::EntryKind::Refund);
                entry.payment_id = second.clone();
                shop.test.cluster.client.record_entry(entry).await?;
            }
            "set aside" => {
                let mut split = v1::SplitAction::new(ID, &second, "inv-2", 8000);
                split.even_if_unknown = true;
                shop.act(Action::Split(split)).await?;
            }
            _ => {
                shop.strike(&second).await?;
                shop.test.state_debt("inv-2", 8000, 0).await?;
                let client = &shop.test.cluster.client;
                client.mark_invoice_paid("inv-2", &second).await?;
            }
        }
        let report = shop.expect_findings("--fix", &[])?;
        assert_eq!(report["charged"], 2, "{way}");
        assert_eq!(report["fixed"], 0, "{way}");
    }
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn nothing_is_charged_in_the_hour_after_an_undo_and_no_repeat_undoes_it() -> Result<()> {
    let shop = Shop::start().await?;
    let transfer = async || shop.test.credit(ID, "t-1", "transfer", 8000).await;
    transfer().await?.is(200, json!({"status": "paid"}));
    let mut correction = v1::CorrectAction::new(ID, "t-1");
    correction.amount_minor = 800;
    shop.act(Action::Correct(correction)).await?;
    let corrected = json!({"balance": {"due_minor": 7200}});
    transfer().await?.is(200, corrected);
    assert_eq!(shop.events("entry_corrected").await?, ["t-1"]);

    shop.undo_newest().await?;
    shop.undo_newest().await?;
    transfer().await?.is(409, json!({"code": "entry_refused"}));
    assert_eq!(shop.events("undone").await?, ["t-1", "t-1"]);
    let not_yet = json!({"code": "invoice_not_due", "next_step": "call_later"});
    let pay_now = format!("POST /v1/invoices/{ID}/pay-now");
    shop.test.call(&pay_now).await?.is(409, not_yet.clone());
    let problem = shop.charge(CARD).await?.is(409, not_yet);
    assert!(problem["retry_at"].is_string(), "{problem}");
    assert!(shop.taken().await?.is_empty());
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_credit_note_keeps_its_day_and_follows_a_payment_only_if_it_is_meant() -> Result<()> {
    let shop = Shop::start().await?;
    shop.pay(CARD).await?;
    let note = async |date: &str, even_if_paid: bool| {
        let body = json!({
            "kind": "credit_note", "amount_minor": 1000, "currency": "EUR",
            "date": date, "even_if_paid": even_if_paid,
        });
        let request = Request::new(&format!("PUT /v1/invoices/{ID}/credits/c-1"));
        shop.test.send(request.json(&body)).await
    };
    for wrong in ["2026-02-30", "1.12.2025", "2999-01-01"] {
        note(wrong, true).await?.is(400, json!({"param": "date"}));
    }
    let refused = json!({"code": "entry_refused"});
    note("2025-12-01", false).await?.is(409, refused);
    for _ in 0..2 {
        let overpaid = json!({"status": "review", "balance": {"to_refund_minor": 1000}});
        note("2025-12-01", true).await?.is(200, overpaid);
    }
    let entries = shop.read().await?.balance.context("no balance")?.entries;
    assert_eq!(entries[1].day, "2025-12-01");
    Ok(())
}

#[tokio::test]
async fn a_chargeback_is_a_movement_at_once_and_no_daily_difference() -> Result<()> {
    let shop = Shop::start().await?;
    let payment = shop.pay(CARD).await?;
    let cluster = &shop.test.cluster;
    let moved = async || {
        let list = billingctl(
            cluster,
            "invoice movements -o json --from 2020-01-01",
            0,
            &[],
        )
        .await?;
        let total = serde_json::from_str::<Value>(&list)?["totals"][0].take();
        anyhow::Ok(format!(
            "{} in {}",
            total["amount_minor"], total["movements"]
        ))
    };
    shop.bank(&payment, "status=warning_needs_response").await?;
    shop.deliver().await?;
    billingctl(
        cluster,
        "invoice explain inv-1",
        0,
        &["which ends the inquiry"],
    )
    .await?;
    assert_eq!(moved().await?, "8000 in 1");

    shop.bank(&payment, "status=needs_response").await?;
    assert_eq!(shop.reconcile("")?.0.len(), 1);
    shop.reconcile("--fix")?;
    assert_eq!(shop.reconcile("")?.0, [""; 0]);
    assert_eq!(moved().await?, "0 in 2");
    shop.bank(&payment, "status=lost").await?;
    shop.deliver().await?;
    assert_eq!(moved().await?, "0 in 2");
    Ok(())
}
