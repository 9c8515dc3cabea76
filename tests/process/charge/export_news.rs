//! What a provider's export says about a payment later: second ids, reversals, dates and early news.
//! No line that concerns an own invoice is dropped in silence.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result};
use billing_client::v1::{self, ChargeReason, InvoiceStatus};
use billing_client::{ChargeOutcome, PaymentNews};
use billing_testkit::harness::steps::{
    back_up, code_block, command, one_node, restore, shell, write_in,
};
use billing_testkit::harness::{Cluster, run};
use jiff::Timestamp;
use tokio::net::TcpListener;

use super::export_shop::{Fate, LOAD, Shop, bill, open_shop, today};
use crate::counting_proxy::count_answers;

const SHELL_PAGE: &str = include_str!("../../../docs/reference/shell.md");

impl Shop {
    fn reference(&self, invoice: &str) -> String {
        self.payments(invoice)[0].reference.clone()
    }

    async fn listed(&self) -> Result<Vec<String>> {
        let listed = self
            .ctl("invoice list --needs-person -o name", 0, &[])
            .await?;
        Ok(listed.lines().map(str::to_owned).collect())
    }

    /// Records the lines, and checks that they are no news the second time.
    async fn load_twice(&self, lines: &[&str], words: &[&str]) -> Result<()> {
        self.load(lines, 0, words).await?;
        let audit = self.audit().await?;
        self.load(lines, 0, &["no news"]).await?;
        assert_eq!(self.audit().await?, audit);
        Ok(())
    }

    async fn doubts(&self, invoice: &str) -> Result<Vec<v1::EntryDoubt>> {
        let own = self
            .invoice(invoice)
            .await?
            .collection
            .and_then(|case| case.own_charge);
        let questions = own.context("no own charge")?.questions;
        Ok(questions.iter().map(v1::EntryQuestion::doubt).collect())
    }
}

fn at(time: &str) -> Result<SystemTime> {
    Ok(time.parse::<Timestamp>()?.try_into()?)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_line_that_matches_nothing_is_refused_if_a_cell_names_an_own_invoice() -> Result<()> {
    let (_folder, mut shop) = open_shop().await?;
    shop.charge("a", Fate::Charged).await?;
    let reference = shop.reference("a");
    let audit = shop.audit().await?;
    let load = async |line: &str, code, words: &str| {
        let file = format!("payment_id,status,amount,currency,invoice_id,Text\n{line}\n");
        write_in(shop.cluster.folder(), "export.csv", &file)?;
        shop.ctl(&format!("{LOAD} --columns date="), code, &[words])
            .await
    };
    for line in [
        format!("ch_1,refunded,80.00,eur,,{reference}"),
        format!("ch_1,failed,80.00,eur,,order_{}", reference.to_lowercase()),
        format!("ch_1,paid,80.00,eur,in_7,{reference}"),
        format!("ch_1,paid,80.00,eur,{reference},"),
        "ch_1,paid,80.00,eur,,key=local.1.a".to_owned(),
        "chb_1,chargeback,-80.00,eur,,Original: pay-a-1 - March".to_owned(),
        "chb_1,chargeback,-80.00,eur,,(pay-a-1).".to_owned(),
    ] {
        load(&line, 1, "invoice a").await?;
    }
    load(
        "ch_2,paid,9.00,eur,,a mug for pay-a-10 ABCDEFGHIJKLMNOPQRST",
        0,
        "other",
    )
    .await?;
    assert_eq!(shop.audit().await?, audit);
    shop.cluster.stop().await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_second_id_adds_no_money_and_is_no_news_once_it_is_joined() -> Result<()> {
    let (_folder, mut shop) = open_shop().await?;
    shop.charge_all(&[("a", Fate::Charged), ("b", Fate::Charged)])
        .await?;
    let by_reference = format!("ch_a,paid,TODAY,80.00,EUR,{},,", shop.reference("a"));
    let lines = [&by_reference, "ch_b,paid,TODAY,80.00,EUR,,b,"];
    shop.write(&lines)?;
    let preview = shop.ctl(&format!("{LOAD} --dry-run"), 0, &[]).await?;
    assert_eq!(preview.matches("has paid under another id").count(), 2);
    shop.load_twice(&lines, &["needs a person"]).await?;
    for id in ["a", "b"] {
        assert_eq!(shop.sums(id).await?.paid_minor, 8_000);
        assert_eq!(shop.doubts(id).await?, [v1::EntryDoubt::SecondId]);
        let mut answer = v1::AnswerEntryAction {
            invoice_id: id.to_owned(),
            entry_id: format!("ch_{id}"),
            same_as_entry_id: format!("pay-{id}-1"),
            ..Default::default()
        };
        answer.set_answer(v1::EntryAnswer::SamePayment);
        let act = v1::ActRequest {
            action: Some(v1::act_request::Action::AnswerEntry(answer)),
            ..Default::default()
        };
        shop.cluster.client.act(act).await?;
    }
    shop.load(&lines, 0, &["no news"]).await?;
    assert_eq!(shop.listed().await?, [""; 0]);

    let returned = "ch_a,returned,TODAY,80.00,EUR,,,dp_1";
    shop.load_twice(&[&by_reference, returned], &[]).await?;
    assert_eq!(shop.status("a").await?, InvoiceStatus::Failed);
    shop.cluster.stop().await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_payment_without_an_id_gets_the_first_id_that_fits() -> Result<()> {
    let (_folder, mut shop) = open_shop().await?;
    let ids = ["once", "back", "row", "twice"];
    shop.charge_all(&ids.map(|id| (id, Fate::ChargedWithoutId)))
        .await?;
    let lines = [
        "p0,failed,TODAY,80.00,EUR,,once,",
        "p1,paid,TODAY,80.00,EUR,,once,",
        "p2,paid,TODAY,80.00,EUR,,back,",
        "p2,returned,TODAY,80.00,EUR,,back,r2",
        "p3,returned,TODAY,80.00,EUR,,row,",
        "p4,paid,TODAY,80.00,EUR,,twice,",
        "p5,paid,TODAY,80.00,EUR,,twice,",
    ];
    shop.load_twice(&lines, &["without an id"]).await?;
    assert_eq!(shop.listed().await?, ["back", "row", "twice"]);
    for (id, paid) in [("once", 8_000), ("back", 0), ("row", 0), ("twice", 8_000)] {
        assert_eq!(shop.sums(id).await?.paid_minor, paid, "{id}");
    }
    assert_eq!(shop.doubts("twice").await?, [v1::EntryDoubt::SecondId]);
    assert_eq!(shop.doubts("back").await?, []);
    shop.cluster.stop().await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_running_payment_beside_the_one_without_an_id_is_a_question() -> Result<()> {
    let (_folder, mut shop) = open_shop().await?;
    let ids = ["late", "named", "referenced"];
    shop.charge_all(&ids.map(|id| (id, Fate::ChargedWithoutId)))
        .await?;
    let reference = shop.reference("referenced");
    let lines = [
        "p0,pending,TODAY,80.00,EUR,,late,",
        "p1,paid,TODAY,80.00,EUR,,named,",
        "p2,pending,TODAY,80.00,EUR,,named,",
        &format!("p3,pending,TODAY,80.00,EUR,{reference},,"),
        &format!("p4,paid,TODAY,80.00,EUR,{reference},,"),
    ];
    shop.load_twice(&lines, &["a person is asked"]).await?;
    assert_eq!(shop.listed().await?, ["named", "referenced"]);
    for id in ids {
        assert_eq!(shop.sums(id).await?.paid_minor, 8_000, "{id}");
    }
    shop.cluster.stop().await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_typed_refund_is_verified_or_asked_about_and_hides_no_second_one() -> Result<()> {
    let (_folder, mut shop) = open_shop().await?;
    for (id, typed) in [("a", "re_1"), ("b", "mail")] {
        shop.charge(id, Fate::Charged).await?;
        let refund =
            format!("invoice refunded {id} --payment pay-{id}-1 --amount 3.00 --reference {typed}");
        shop.ctl(&refund, 0, &[]).await?;
    }
    shop.load_twice(&["pay-a-1,refunded,TODAY,3.00,EUR,,,re_1"], &[])
        .await?;
    let lines = [
        "pay-a-1,refunded,TODAY,3.00,EUR,,,re_2",
        "pay-b-1,refunded,TODAY,3.00,EUR,,,re_3",
    ];
    shop.load_twice(&lines, &[]).await?;
    assert_eq!(shop.sums("a").await?.refunded_minor, 600);
    assert_eq!(shop.listed().await?, ["b"]);
    assert_eq!(shop.doubts("b").await?, [v1::EntryDoubt::MayRepeatNews]);
    shop.cluster.stop().await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_return_without_an_id_hides_no_return_of_the_next_presentation() -> Result<()> {
    let (_folder, mut shop) = open_shop().await?;
    shop.charge("a", Fate::Charged).await?;
    let with_id = "pay-a-1,returned,TODAY,80.00,EUR,,,ret_2";
    shop.load(&["pay-a-1,returned,TODAY,80.00,EUR,,,"], 0, &[])
        .await?;
    shop.load(&[with_id], 0, &["no news"]).await?;
    for status in ["pending", "charged"] {
        let seen = format!("charge resolve a --{status} pay-a-1 --evidence dashboard");
        shop.ctl(&seen, 0, &[]).await?;
        shop.load(&[with_id], 1, &["may be the same money"]).await?;
    }
    assert_eq!(shop.status("a").await?, InvoiceStatus::Paid);
    let typed = "invoice returned a --reference ret_2 --amount 80.00";
    shop.ctl(typed, 0, &[]).await?;
    shop.load(&[with_id], 0, &[]).await?;
    assert_eq!(shop.sums("a").await?.paid_minor, 0);
    shop.cluster.stop().await
}

#[tokio::test(flavor = "multi_thread")]
async fn the_dates_decide_whether_a_return_is_reversed() -> Result<()> {
    let (_folder, mut shop) = open_shop().await?;
    let ids = ["won", "first", "day", "undated"];
    shop.charge_all(&ids.map(|id| (id, Fate::Charged))).await?;
    let paid = "pay-won-1,paid,2020-01-01,80.00,EUR,,,";
    let returned = "pay-won-1,returned,2020-01-05,-80.00,EUR,,,dp_1";
    let won = "pay-won-1,reversed,2020-01-09,80.00,EUR,,,dp_1";
    shop.load_twice(&[paid, returned], &[]).await?;
    assert_eq!(shop.listed().await?, ["won"]);
    shop.load_twice(&[paid, won], &[]).await?;
    // An older export overrides no newer date.
    shop.load(&[paid, returned], 0, &["no news"]).await?;
    assert_eq!(shop.status("won").await?, InvoiceStatus::Paid);
    let again = "pay-won-1,returned,2020-01-20,80.00,EUR,,,dp_1";
    shop.load_twice(&[paid, returned, won, again], &[]).await?;
    shop.load(&[won], 0, &["no news"]).await?;
    assert_eq!(shop.status("won").await?, InvoiceStatus::Failed);

    shop.load_twice(
        &["pay-first-1,reversed,2020-01-09,,EUR,,,dp_2"],
        &["no return or refund"],
    )
    .await?;
    shop.load_twice(&["pay-first-1,returned,2020-01-05,80.00,EUR,,,dp_2"], &[])
        .await?;
    assert_eq!(shop.status("first").await?, InvoiceStatus::Paid);

    for (id, date) in [("day", "2020-01-05"), ("undated", "")] {
        let news = PaymentNews::returned(id, &format!("pay-{id}-1"), "dp_3", 8_000);
        shop.cluster
            .client
            .report_payment(news.at(at("2020-01-05T10:00Z")?))
            .await?;
        let line = format!("pay-{id}-1,reversed,{date},80.00,EUR,,,dp_3");
        shop.load_twice(&[&line], &["needs a person"]).await?;
        assert_eq!(shop.doubts(id).await?, [v1::EntryDoubt::UnclearReversal]);
    }
    for chargeback in [
        "pay-first-1,reversed,TODAY,80.00,EUR,,,",
        "pay-first-1,Reversed,TODAY,-80.00,EUR,,,dp_4",
    ] {
        shop.load(&[chargeback], 1, &["write returned for a chargeback"])
            .await?;
    }
    shop.cluster.stop().await
}

#[tokio::test(flavor = "multi_thread")]
async fn the_export_s_dates_replace_assumed_ones_and_no_others() -> Result<()> {
    let (_folder, mut shop) = open_shop().await?;
    shop.charge_all(&[
        ("found", Fate::Charged),
        ("back", Fate::Charged),
        ("dated", Fate::Debit),
    ])
    .await?;
    for news in [
        PaymentNews::succeeded("dated", "pay-dated-1", None).at(at("2020-11-03T10:00Z")?),
        PaymentNews::refunded("found", "pay-found-1", "re_1", 500),
        PaymentNews::returned("back", "pay-back-1", "dp_1", 8_000).at(at("2020-11-05T10:00Z")?),
    ] {
        shop.cluster.client.report_payment(news).await?;
    }
    let lines = [
        "pay-found-1,paid,2020-10-31T10:00:05Z,80.00,EUR,,,",
        "pay-found-1,refunded,2020-11-02,5.00,EUR,,,re_1",
        "pay-back-1,paid,2020-10-30,80.00,EUR,,,",
        "pay-back-1,returned,2020-11-05,80.00,EUR,,,dp_1",
        "pay-dated-1,paid,2020-10-29,80.00,EUR,,,",
    ];
    shop.load_twice(&lines, &["replaces one that billingd has assumed"])
        .await?;
    for (month, expected) in [
        ("2020-10", &["pay-back-1", "pay-found-1"][..]),
        ("2020-11", &["dp_1", "pay-dated-1", "re_1"]),
    ] {
        let rows = shop
            .ctl(
                &format!("invoice movements --month {month} -o csv"),
                0,
                expected,
            )
            .await?;
        assert_eq!(rows.lines().count(), expected.len() + 1, "{rows}");
    }
    assert_eq!(shop.doubts("back").await?, []);
    shop.cluster.stop().await
}

#[tokio::test(flavor = "multi_thread")]
async fn lines_of_an_unknown_invoice_wait_for_its_first_charge() -> Result<()> {
    let (_folder, mut shop) = open_shop().await?;
    let lines = [
        "p1,pending,TODAY,80.00,eur,,runs,",
        "p2,paid,2020-01-01,80.00,eur,,paid,",
        "p3,paid,2020-01-01,80.00,eur,,back,",
        "p4,refunded,TODAY,9.00,eur,,old,re_4",
    ];
    shop.load(&lines, 0, &["kept", "does not know this invoice"])
        .await?;
    let audit = shop.audit().await?;
    shop.load(&lines, 0, &["kept"]).await?;
    assert_eq!(shop.audit().await?, audit);
    shop.load(&["p3,returned,TODAY,80.00,eur,,,dp_3"], 0, &["kept"])
        .await?;
    assert_eq!(shop.listed().await?, ["back"]);
    for (id, expected) in [
        ("runs", ChargeReason::Pending),
        ("paid", ChargeReason::Paid),
        ("back", ChargeReason::NeedsPerson),
    ] {
        assert_eq!(
            (shop.charge(id, Fate::Charged).await?, shop.taken(id)),
            (expected, 0)
        );
    }
    shop.cluster.stop().await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn after_a_restore_a_failed_line_uses_up_its_reference() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut options = one_node(folder.path());
    options.bootstrap_flags = vec!["--ttl-max=5s".to_owned()];
    let mut shop = Shop::new(Cluster::start(options).await?);
    back_up(&shop.cluster).await?;
    let ids = ["stated", "named"];
    shop.charge_all(&ids.map(|id| (id, Fate::ReplyLost("failed"))))
        .await?;
    shop.cluster.kill(1)?;
    shop.cluster = restore(&shop.cluster, "restored").await?;

    let by_reference = format!(
        "pay-stated-1,failed,TODAY,80.00,EUR,{},,",
        shop.reference("stated")
    );
    let named = format!(
        "pay-named-1,failed,TODAY,80.00,EUR,{},named,",
        shop.reference("named")
    );
    shop.load(&[&by_reference, &named], 1, &["has the reference", "kept"])
        .await?;
    let send = |_| async { Ok(ChargeOutcome::not_sent("a restore")) };
    shop.cluster
        .client
        .charge_once(&bill("stated"), "app/1", send)
        .await?;
    shop.load_twice(&[&by_reference], &["uses up"]).await?;
    shop.ctl("cluster allow-charges --evidence export", 0, &[])
        .await?;
    for id in ids {
        assert_eq!(shop.charge(id, Fate::Charged).await?, ChargeReason::Paid);
        let payments = shop.payments(id);
        assert_ne!(payments[0].reference, payments[1].reference);
    }
    shop.cluster.stop().await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_payment_of_a_submitted_invoice_is_refused_until_it_is_recorded() -> Result<()> {
    let (_folder, mut shop) = open_shop().await?;
    let invoices = "invoice_id,customer_id,amount_minor,currency\n\
                    whole,cus-whole,8000,EUR\npart,cus-part,8000,EUR\n";
    write_in(shop.cluster.folder(), "invoices.csv", invoices)?;
    shop.ctl("invoice submit invoices.csv", 0, &[]).await?;
    let deposit = "invoice paid part --reference bank-1 --amount 30.00";
    shop.ctl(deposit, 0, &[]).await?;
    shop.load(&["p0,failed,TODAY,80.00,EUR,,whole,"], 0, &[])
        .await?;
    for (id, amount) in [("whole", "80.00"), ("part", "50.00")] {
        let running = format!("p-{id},pending,TODAY,{amount},EUR,,{id},");
        shop.load(&[&running], 1, &["has called charge_once"])
            .await?;
        let paid = format!("p-{id},paid,TODAY,{amount},EUR,,{id},");
        shop.load(&[&paid], 1, &["billingctl invoice paid"]).await?;
        let record = format!("invoice paid {id} --reference p-{id} --amount {amount}");
        shop.ctl(&record, 0, &["PAID"]).await?;
        shop.load(&[&paid], 0, &[]).await?;
    }
    shop.cluster.stop().await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Python"]
async fn the_manual_s_script_converts_a_balance_report() -> Result<()> {
    if !billing_testkit::require_command("python3", &["--version"]) {
        return Ok(());
    }
    let (_folder, mut shop) = open_shop().await?;
    let ids = ["part", "back", "won", "stuck"];
    shop.charge_all(&ids.map(|id| (id, Fate::Charged))).await?;
    shop.charge("lost", Fate::ReplyLost("succeeded")).await?;
    let mut report = "balance_transaction_id,created_utc,currency,gross,fee,reporting_category,\
                      source_id,charge_id,payment_intent_id,payment_metadata[reference]\n\
                      txn_fee,2020-01-01 09:00:00,eur,-2.00,0.00,fee,,,,\n"
        .to_owned();
    let charges = ids.into_iter().chain(["lost"]);
    let charges = charges.map(|id| (id, "80.00", "charge", "ch"));
    let later = [
        ("part", "-9.00", "refund", "re"),
        ("back", "-80.00", "dispute", "du"),
        ("won", "-80.00", "dispute", "du"),
        ("won", "80.00", "dispute_reversal", "du"),
        ("stuck", "-80.00", "refund", "re"),
        ("stuck", "80.00", "refund_failure", "re"),
    ];
    for (nth, (id, gross, category, source)) in charges.chain(later).enumerate() {
        report += &format!(
            "txn_{nth},2020-01-02 10:{nth:02}:00,eur,{gross},0.99,{category},{source}_{id},ch_{id},pay-{id}-1,{}\n",
            shop.reference(id)
        );
    }
    let (_, section) = SHELL_PAGE
        .split_once("### Convert your")
        .context("no section")?;
    let folder = shop.cluster.folder();
    write_in(folder, "balance.csv", &report)?;
    write_in(folder, "convert.py", code_block(section, "python")?)?;
    let line = format!(
        "cd '{}' && {}",
        folder.display(),
        code_block(section, "sh")?.trim()
    );
    shell(&shop.cluster, &line)?.expect(0, &["recorded"])?;
    shell(&shop.cluster, &line)?.expect(0, &["no news"])?;
    for (id, held) in [
        ("part", 7_100),
        ("back", 0),
        ("won", 8_000),
        ("stuck", 8_000),
        ("lost", 8_000),
    ] {
        let sums = shop.sums(id).await?;
        assert_eq!(sums.paid_minor - sums.refunded_minor, held, "{id}");
    }
    assert_eq!(shop.listed().await?, ["back", "stuck"]);
    shop.cluster.stop().await
}

#[tokio::test(flavor = "multi_thread")]
async fn an_export_reads_no_more_from_a_larger_ledger() -> Result<()> {
    let (_folder, mut shop) = open_shop().await?;
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let address = listener.local_addr()?;
    let bytes = Arc::new(AtomicU64::new(0));
    let counter = tokio::spawn(count_answers(
        listener,
        shop.cluster.endpoint(1),
        bytes.clone(),
    ));
    let read_by = |line: &str| {
        let mut command = command(&format!("billingctl --endpoints {address} {line}"))?;
        run(command.current_dir(shop.cluster.folder()))?.expect(0, &[])?;
        anyhow::Ok(bytes.swap(0, Ordering::Relaxed))
    };
    shop.charge_all(&[("a", Fate::Charged), ("b", Fate::Charged)])
        .await?;
    shop.write(&[
        format!("ch_a,paid,{},80.00,EUR,{},,", today(), shop.reference("a")),
        "pay-b-1,refunded,TODAY,9.00,EUR,,,re_1".to_owned(),
        "pay-mug,paid,TODAY,9.00,EUR,order 17,,".to_owned(),
    ])?;
    let preview = format!("{LOAD} --dry-run");
    let small = read_by(&preview)?;
    let more: Vec<_> = (0..600)
        .map(|nth| (format!("inv-{nth}"), Fate::Charged))
        .collect();
    shop.charge_all(&more).await?;
    let large = read_by(&preview)?;
    let third = read_by("invoice list --limit 200")?;
    assert!(
        large < small + 500 && third > 5 * large,
        "{small}, {large} and {third} bytes"
    );

    let before = shop.opened_at + Duration::from_secs(1);
    let period = format!(
        "--complete-since {} --complete-before {before}",
        shop.opened_at
    );
    let complete = read_by(&format!("{preview} {period}"))?;
    assert!(complete < third, "{complete} and {third} bytes");
    counter.abort();
    shop.cluster.stop().await
}
