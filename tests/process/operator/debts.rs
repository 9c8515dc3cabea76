//! An operator corrects debts, records money before its debt, and splits payments. Each command
//! goes through a shell, as does the advice that `billingctl` prints.

use anyhow::{Context, Result};
use billing_client::v1;

use crate::office::{Office, charged, ctl, submit};

/// The first command that `invoice explain` advises, up to its placeholder for an amount.
fn advised(test: &Office, id: &str) -> Result<String> {
    let story = ctl(test, &format!("invoice explain '{id}' -o json"), 0, &[])?;
    let (_, command) = story.split_once("billingctl ").context("a command")?;
    Ok(command.split_once("AMOUNT").context("an amount")?.0.into())
}

#[tokio::test]
async fn a_file_of_payments_advises_to_record_a_payment_before_its_invoice() -> Result<()> {
    let test = Office::start().await?;
    let file = test.write("paid.csv", "invoice_id,reference\nlater,t1\n")?;
    let paid = format!("invoice paid --file {file} --yes");
    ctl(&test, &paid, 1, &["--reference TEXT --even-if-unknown"])?;
    let advised = "invoice paid later --reference t1 --even-if-unknown";
    ctl(&test, advised, 0, &[])?;
    ctl(&test, &submit(&test, "later,ana,8000,EUR")?, 0, &[])?;
    ctl(&test, "invoice get later", 0, &["PAID"])?;
    assert!(charged(&test).await?.is_empty());
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn money_waits_for_its_invoice_and_a_late_fee_keeps_the_id() -> Result<()> {
    let test = Office::start().await?;
    for line in [
        "invoice paid 'Nº 17' --reference t1 --amount '30.00 EUR'",
        "invoice credit credited --reference CN-1 --amount '10.00 EUR'",
        "invoice cancel void --reason mistake",
    ] {
        ctl(&test, line, 1, &["add --even-if-unknown"])?;
        ctl(&test, &format!("{line} --even-if-unknown"), 0, &[])?;
    }
    let awaiting = ctl(&test, "invoice list --awaiting -o name", 0, &[])?;
    assert_eq!(awaiting, "Nº 17\ncredited\n");
    ctl(&test, "doctor | cat", 0, &["entries wait for 2 invoices"])?;
    let part = "invoice paid early --reference t2 --amount '1.00 EUR' --even-if-unknown";
    ctl(&test, part, 0, &[])?;
    let rest = test.write("paid.csv", "invoice_id,reference\nearly,t3\n")?;
    let rest = format!("invoice paid --file {rest}");
    ctl(&test, &format!("{rest} --dry-run"), 0, &[])?;
    ctl(
        &test,
        &format!("{rest} --yes"),
        0,
        &["is not submitted yet"],
    )?;
    let export = "invoice_id,customer_id,Balance,currency\nNº 17,ana,50.00,EUR\n";
    let export = test.write("export.csv", export)?;
    let export = format!("invoice submit {export} --columns amount=Balance --amounts decimal");
    ctl(&test, &export, 1, &["has 50.00 EUR open"])?;
    let lines = "Nº 17,ana,8000,EUR\ncredited,ben,5000,EUR\nvoid,cy,100,EUR\nearly,di,900,EUR";
    ctl(&test, &submit(&test, lines)?, 0, &[])?;

    let open_amounts = format!("{export} --correct-attempted");
    ctl(&test, &open_amounts, 0, &["unchanged  1"])?;
    let late_fee = submit(&test, "Nº 17,ana,8500,EUR")?;
    ctl(&test, &late_fee, 1, &["add --correct-attempted"])?;
    let late_fee = format!("{late_fee} --correct-attempted");
    ctl(&test, &late_fee, 0, &["1 of them corrected"])?;
    ctl(&test, "invoice get 'Nº 17'", 0, &["OPERATOR, revision 2"])?;
    assert_eq!(charged(&test).await?, [5_500, 4_000]);
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn the_advised_commands_split_one_transfer() -> Result<()> {
    let test = Office::start().await?;
    let lines = "RE 1,ana,8000,EUR\nRE 2,ana,2000,EUR\nRE 3,ana,5000,EUR";
    ctl(&test, &submit(&test, lines)?, 0, &[])?;
    let paid = "invoice paid 'RE 1' --reference 'bank 1' --amount 130.00";
    ctl(&test, paid, 0, &["REVIEW", "invoice split"])?;
    ctl(&test, &(advised(&test, "RE 2")? + "0"), 0, &["PENDING"])?;
    let split = advised(&test, "RE 1")? + "50.00";
    for line in [&split, &split, paid] {
        ctl(&test, line, 0, &["PAID"])?;
    }
    ctl(&test, "invoice get 'RE 3'", 0, &["split from invoice RE 1"])?;
    assert_eq!(charged(&test).await?, [2_000]);
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_gap_is_listed_until_the_lost_entries_are_recorded_again() -> Result<()> {
    let test = Office::start().await?;
    let client = &test.cluster.client;
    let mut payment = v1::RecordEntryRequest::new("a", "pi_1", v1::EntryKind::Payment);
    payment.amount_minor = 4_000;
    payment.currency = "EUR".into();
    payment.idempotency_key = format!("{}.1.a", client.ledger(false).await?.ledger_id);
    payment.awaited = Some(Default::default());
    client.record_entry(payment).await?;
    ctl(&test, &submit(&test, "a,ana,8000,EUR")?, 0, &[])?;
    let credit = "invoice credit a --reference CN-1 --amount 10.00";
    for line in [credit, &(advised(&test, "a")? + "30.00")] {
        assert_eq!(ctl(&test, "invoice list --gaps -o name", 0, &[])?, "a\n");
        ctl(&test, line, 0, &["PAID"])?;
    }
    assert_eq!(ctl(&test, "invoice list --gaps -o name", 0, &[])?, "");
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn an_operator_confirms_a_credit_note_that_waited_for_another_owner() -> Result<()> {
    let test = Office::start().await?;
    let mut note = v1::RecordEntryRequest::new("Nº 1", "CN-1", v1::EntryKind::CreditNote);
    note.amount_minor = 1_000;
    note.currency = "EUR".into();
    note.awaited = Some(v1::Awaited::new(v1::Owner::Api, ""));
    test.cluster.client.record_entry(note).await?;
    ctl(&test, &submit(&test, "Nº 1,ana,8000,EUR")?, 0, &[])?;
    let confirm = "charge resolve 'Nº 1' --charged CN-1 --evidence TEXT";
    ctl(&test, "charge list --review", 0, &[confirm])?;
    ctl(&test, confirm, 0, &["PENDING"])?;
    assert_eq!(charged(&test).await?, [7_000]);
    Ok(())
}
