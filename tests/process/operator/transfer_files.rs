//! A clerk loads a month of transfers from a bank's statement. The provider's books show the
//! result.

use anyhow::Result;

use crate::office::{Office, charged, ctl, submit};

/// Writes a statement with these lines, and returns the command that loads it.
fn load(test: &Office, lines: &str) -> Result<String> {
    let text = format!("Date,Reference,Debit,Credit,invoice_id\n{lines}\n");
    Ok(format!(
        "invoice paid --file {} --time-zone UTC --yes",
        test.write("bank.csv", &text)?
    ))
}

#[tokio::test]
async fn an_application_charges_what_a_statement_leaves_open() -> Result<()> {
    let test = Office::start().await?;
    let invoices = "a,ana,8000,EUR\nb,ben,8000,EUR\nc,cy,8000,EUR";
    ctl(&test, &submit(&test, invoices)?, 0, &[])?;
    let unmapped = load(
        &test,
        "2025-11-27,t1,,30.00,a\n2025-12-01,t2,,50.00,b\n2025-12-02,t3,,30.00,b\n\
         2025-12-03,t4,,90.00,c",
    )?;
    ctl(&test, &unmapped, 1, &["may stand under \"Credit\""])?;
    let mapped = format!("{unmapped} --columns amount=Credit");
    let dry_run = mapped.replace("--yes", "--dry-run");
    ctl(
        &test,
        &dry_run,
        0,
        &["pays 90.00 EUR on 2025-12-03", "200.00 EUR"],
    )?;
    let said = ["not read: \"Debit\"", "200.00 EUR", "invoice explain c"];
    ctl(&test, &mapped, 0, &said)?;
    let movements = ctl(&test, "invoice movements -o csv", 0, &["2025-11-27"])?;

    ctl(&test, &mapped, 0, &["4 lines were recorded before"])?;
    assert_eq!(ctl(&test, "invoice movements -o csv", 0, &[])?, movements);
    assert_eq!(charged(&test).await?, [5000]);
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn no_transfer_is_dropped_for_its_reference_in_silence() -> Result<()> {
    let test = Office::start().await?;
    ctl(&test, &submit(&test, "a,ana,8000,EUR")?, 0, &[])?;
    for (lines, words) in [
        (
            "2025-11-01,rent,,20.00,a\n2025-11-01,rent,,20.00,a",
            "line 2 has the same",
        ),
        ("2025-12-01,rent,,20.00,a", "already, for another day"),
        ("2025-11-01,rent,,25.00,a", "already, with 20.00 EUR"),
        (
            "2025-11-01,t1,,25.00,later",
            "--amount AMOUNT --even-if-unknown",
        ),
    ] {
        let command = format!("{} --columns amount=Credit", load(&test, lines)?);
        ctl(&test, &command, 1, &[words])?;
    }
    assert_eq!(charged(&test).await?, [6000]);
    Ok(())
}

#[tokio::test]
async fn a_typed_transfer_does_not_count_again_under_the_text_of_the_bank() -> Result<()> {
    let test = Office::start().await?;
    let invoices = "a,ana,8000,EUR\nb,ben,8000,EUR\nc,cy,8000,EUR\nd,di,8000,EUR";
    ctl(&test, &submit(&test, invoices)?, 0, &[])?;
    for typed in [
        "a --reference 'transfer 1' --amount 40.00 --date 2025-11-27",
        // Without a date, the money may have come on any earlier day.
        "b --reference 'transfer 2' --amount 40.00",
        "c --reference 'transfer 3' --amount 30.00 --date 2025-11-26",
        // As after a run of the file that was interrupted.
        "d --reference s4 --amount 20.00 --date 2025-11-27",
    ] {
        ctl(&test, &format!("invoice paid {typed}"), 0, &[])?;
    }
    let statement = "2025-11-27,s1,,40.00,a\n2025-11-27,s2,,40.00,b\n2025-11-27,s3,,30.00,c\n\
                     2025-11-27,s4,,20.00,d\n2025-11-27,s5,,20.00,d";
    let command = format!("{} --columns amount=Credit", load(&test, statement)?);
    let dry_run = command.replace("--yes", "--dry-run");
    ctl(&test, &dry_run, 1, &["already as 'transfer 1'"])?;
    let advice = "invoice paid b --reference s2 --amount '40.00 EUR' --date 2025-11-27 \
                  --second-transfer";
    let words = [
        "already as 'transfer 1'",
        advice,
        "2 lines were not recorded",
    ];
    ctl(&test, &command, 1, &words)?;

    // Ben has really paid twice.
    ctl(&test, advice, 0, &[])?;
    ctl(&test, &command, 1, &["1 line was not recorded"])?;
    // A line without a date may be of any day.
    load(&test, ",s6,,40.00,a")?;
    ctl(&test, &command, 1, &["already as 'transfer 1'"])?;
    assert_eq!(charged(&test).await?, [4000, 2000, 4000]);
    Ok(())
}
