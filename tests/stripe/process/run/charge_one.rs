//! `billing-worker charge-one`, and what a worker prints for people. The sandbox's books show the
//! charges.

use anyhow::{Context, Result};
use billing_client::v1;
use billing_testkit::harness::steps::{billingctl, command, start_in};
use billing_testkit::harness::{Process, invoice, run};

use crate::common::{TestBed, charge_lines, worker_command};

const MUELLER: &str = "M%C3%BCller%20&%20S%C3%B6hne";
const STOLEN: &str = "pm_card_visa_chargeDeclinedStolenCard";
const POOR: &str = "pm_card_visa_chargeDeclinedInsufficientFunds";

fn worker(test: &TestBed, line: &str) -> Result<Process> {
    let url = format!("http://{}", test.provider.address());
    let command = worker_command(&test.cluster, &url, line)?;
    start_in(&test.folder, "worker", command)
}

fn in_yen(id: &str, customer: &str, amount: i64) -> v1::Invoice {
    v1::Invoice {
        currency: "JPY".to_owned(),
        ..invoice(id, customer, amount)
    }
}

#[tokio::test]
async fn only_the_chosen_invoice_is_charged_and_only_if_a_run_would_charge_it() -> Result<()> {
    let mut test = TestBed::start(&[]).await?;
    let later = v1::Invoice {
        due_at: Some("2999-01-01T00:00:00Z".parse()?),
        ..invoice("later", "ana", 1_000)
    };
    let invoices = [
        invoice("first", "ana", 1_000),
        in_yen("yen", MUELLER, 4_900),
        invoice("poor", "ben", 2_000),
        invoice("void", "ana", 1_000),
        invoice("unlisted", "eve", 1_000),
        later,
    ];
    test.cluster.submit(invoices).await?;
    billingctl(&test.cluster, "invoice cancel void --reason x", 0, &[]).await?;
    test.write_payers(&[
        "ana,,pm_card_visa",
        "Müller & Söhne,,pm_card_visa",
        &format!("ben,,{POOR}"),
    ])?;
    let paid = "4,900 JPY to Müller & Söhne for invoice yen succeeded, with payment pi_";
    for (id, code, words) in [
        ("yen", 0, paid),
        ("yen", 0, "This command recorded no charge."),
        ("poor", 1, "20.00 EUR to ben for invoice poor was declined"),
        ("poor", 1, "Nothing was charged."),
        ("void", 1, "cancelled"),
        ("later", 1, "2999-01-01"),
        ("unlisted", 1, "has no payment method"),
        ("typo", 1, "no invoice with the id typo"),
    ] {
        let line = format!("--payers payers.csv charge-one --invoice {id}");
        worker(&test, &line)?.expect_exit(code, &[words]).await?;
    }
    billingctl(&test.cluster, "cluster pause-charges --reason x", 0, &[]).await?;
    let mut paused = worker(&test, "charge-one --invoice first")?;
    paused.expect_exit(1, &["paused"]).await?;
    billingctl(&test.cluster, "cluster resume-charges --reason x", 0, &[]).await?;
    // A service cannot start with this flag in its settings.
    let mut service = worker(&test, "--invoice first")?;
    service.expect_exit(2, &["--invoice"]).await?;
    let charges = ["poor 2000 failed", "yen 4900 succeeded"];
    assert_eq!(charge_lines(test.provider.books().await?), charges);

    let mut any = worker(&test, &format!("--payment-method {STOLEN} charge-one"))?;
    any.expect_exit(0, &["for invoice first was declined"])
        .await?;
    test.cluster.stop().await
}

#[tokio::test]
async fn the_chosen_invoice_is_charged_what_a_payment_in_the_shop_has_left() -> Result<()> {
    let mut test = TestBed::start(&["--create-payers", "all"]).await?;
    let invoices = [invoice("inv-1", "cus_42", 8_000)];
    test.cluster.submit(invoices).await?;
    let deposit = "amount=3000&currency=eur&customer=cus_42&confirm=true&off_session=true&payment_method=pm_card_visa&metadata[invoice_id]=inv-1";
    test.provider
        .call("POST /v1/payment_intents", deposit)
        .await?;
    let mut one = worker(&test, "--payers stripe charge-one --invoice inv-1")?;
    one.expect_exit(0, &["charged 50.00 EUR (1 payment)"])
        .await?;
    let charges = ["inv-1 3000 succeeded", "inv-1 5000 succeeded"];
    assert_eq!(charge_lines(test.provider.books().await?), charges);
    test.cluster.stop().await
}

#[tokio::test]
#[ignore = "long"]
async fn the_last_line_has_the_money_that_was_charged_declined_and_held_back() -> Result<()> {
    let mut test = TestBed::start(&[]).await?;
    let invoices = [
        invoice("whole", "ana", 100_000),
        invoice("part", "ana", 8_000),
        in_yen("yen", "ana", 500),
        invoice("stolen", "ben", 2_000),
        in_yen("unlisted", "eve", 700),
    ];
    test.cluster.submit(invoices).await?;
    let transfer = "invoice paid part --reference t-1 --amount 30.00";
    billingctl(&test.cluster, transfer, 0, &[]).await?;
    test.write_payers(&["ana,,pm_card_visa", &format!("ben,,{STOLEN}")])?;
    let mut run = worker(&test, "--payers payers.csv --until-empty --patience 5s")?;
    run.expect_exit(0, &["charged=3 declined=1"]).await?;
    let sums = "charged 1,050.00 EUR + 500 JPY (3 payments); declined 20.00 EUR (1 invoice); \
        held back 700 JPY (1 invoice); for the reason, run: billingctl invoice explain unlisted";
    let people = "2 invoices need a person (charge failed: 1, no payment method: 1); \
        to list them, run: billingctl invoice list --needs-person";
    let line = format!("{sums}; {people}");
    assert_eq!(run.printed().lines().last(), Some(line.as_str()));
    test.cluster.stop().await
}

#[tokio::test]
async fn the_last_line_counts_the_due_invoices_that_no_worker_is_left_for() -> Result<()> {
    let mut test = TestBed::start(&[]).await?;
    let invoices = ["inv-1", "inv-2"].map(|id| invoice(id, "ana", 8_000));
    test.cluster.submit(invoices).await?;
    let sums = "charged 80.00 EUR (1 payment)";
    let left = format!(
        "{sums}; 1 invoice needs a person (charging is not running: 1); \
         to list them, run: billingctl invoice list --needs-person"
    );
    for line in [left.as_str(), sums] {
        let mut one = worker(&test, "charge-one")?;
        one.expect_exit(0, &[]).await?;
        assert_eq!(one.printed().lines().last(), Some(line));
    }
    test.cluster.stop().await
}

#[test]
fn a_terminal_of_80_columns_wraps_no_example() -> Result<()> {
    for subcommand in ["", "charge-one", "reconcile", "recover", "check-provider"] {
        let examples = |columns: &str| -> Result<String> {
            let mut help = command(&format!("billing-worker {subcommand} --help"))?;
            let help = run(help.env("COLUMNS", columns))?.expect(0, &[])?;
            let (_, rest) = help.split_once("Examples:\n").context("no examples")?;
            let lines: Vec<_> = rest
                .lines()
                .take_while(|line| line.is_empty() || line.starts_with(' '))
                .collect();
            Ok(lines.join("\n"))
        };
        assert_eq!(examples("80")?, examples("400")?);
    }
    Ok(())
}
