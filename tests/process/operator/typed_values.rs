//! `billingctl` reads amounts, dates and references as a clerk means them, or refuses them.

use anyhow::Result;
use billing_testkit::harness::application::Fate;

use crate::office::{Office, charged, ctl, submit};

/// Runs each line, and checks its exit code and some of its words.
fn check(test: &Office, lines: &[(&str, i32, &str)]) -> Result<()> {
    for (line, code, words) in lines {
        ctl(test, line, *code, &[words])?;
    }
    Ok(())
}

#[tokio::test]
async fn the_amount_of_a_resolved_charge_has_its_decimal_places() -> Result<()> {
    let test = Office::start().await?;
    for id in ["a", "b"] {
        test.app.charge(&test.cluster, id, Fate::ReplyLost).await?;
    }
    let resolve = "charge resolve a --charged pay_0 --evidence dashboard --amount";
    for amount in ["80", "8000 --currency EUR"] {
        ctl(
            &test,
            &format!("{resolve} {amount}"),
            1,
            &["write it with its decimal places"],
        )?;
    }
    ctl(&test, &format!("{resolve} 80.00"), 0, &["PAID"])?;
    let part =
        "charge resolve b --charged pay_1 --evidence dashboard --amount 79,50 --currency EUR";
    ctl(&test, part, 0, &[])?;
    for (id, minor) in [("a", 8_000), ("b", 7_950)] {
        let invoice = test.cluster.client.get_own_invoice(id).await?;
        assert_eq!(invoice.paid_minor, minor, "{id}");
    }
    Ok(())
}

#[tokio::test]
async fn a_transfer_that_is_typed_twice_counts_once() -> Result<()> {
    let test = Office::start().await?;
    ctl(
        &test,
        &submit(&test, "a,ana,8000,EUR\nb,ben,8000,EUR")?,
        0,
        &[],
    )?;
    let first = "invoice paid a --reference 'transfer 4711' --amount 40.00 --date 2025-11-27";
    let second = "invoice paid a --reference 4711";
    let same = "may be this very transfer";
    let file = test.write("rest.csv", "invoice_id,reference\na,4711\n")?;
    check(
        &test,
        &[
            (first, 0, "40.00 EUR"),
            (first, 0, "40.00 EUR"),
            (
                &format!("{second} --amount 40.00 --date 2025-11-27"),
                1,
                same,
            ),
            (
                &format!("{second} --amount 40.00 --date 2025-11-27T10:00Z"),
                1,
                same,
            ),
            (&format!("{second} --amount 40.00 --yes"), 1, same),
            // All that is open is that amount too.
            (second, 1, same),
            (&format!("{second} --dry-run"), 1, same),
            (
                "invoice paid --customer ana --reference 4711 --yes",
                1,
                same,
            ),
            (
                &format!("invoice paid --file {file} --yes"),
                1,
                "recorded already as",
            ),
            (
                &format!("{second} --amount 40.00 --date 2025-11-28 --dry-run"),
                0,
                "pays 40.00 EUR on 2025-11-28",
            ),
            (
                "invoice paid b --reference t1 --amount 30.00",
                0,
                "50.00 EUR",
            ),
            (
                "invoice paid b --reference t2 --amount 30.00 --second-transfer",
                0,
                "20.00 EUR",
            ),
        ],
    )?;
    assert_eq!(charged(&test).await?, [4_000, 2_000]);
    Ok(())
}

#[tokio::test]
async fn a_standing_order_needs_a_new_reference_for_each_transfer() -> Result<()> {
    let test = Office::start().await?;
    ctl(&test, &submit(&test, "a,ana,8000,EUR")?, 0, &[])?;
    let rent = "invoice paid a --amount 20.00 --reference rent";
    check(
        &test,
        &[
            (&format!("{rent} --date 2025-11-01"), 0, "60.00 EUR"),
            (&format!("{rent} --date 2025-11-01T10:00Z"), 0, "60.00 EUR"),
            (rent, 0, "60.00 EUR"),
            (&format!("{rent} --date 2025-12-01"), 1, "for another day"),
            (&format!("{rent}-12 --date 2025-12-01"), 0, "40.00 EUR"),
        ],
    )?;
    assert_eq!(charged(&test).await?, [4_000]);
    Ok(())
}

#[tokio::test]
async fn an_id_of_money_counts_on_one_invoice_in_any_letter_case() -> Result<()> {
    let test = Office::start().await?;
    for id in ["a", "b"] {
        test.app.charge(&test.cluster, id, Fate::Charged).await?;
    }
    ctl(
        &test,
        &submit(&test, "c,cy,8000,EUR\nd,di,8000,EUR")?,
        0,
        &[],
    )?;
    let file = test.write(
        "bank.csv",
        "invoice_id,reference,amount\nc,SEPA-ü1,5.00\nd,sepa-ü1,5.00\n",
    )?;
    let load = format!("invoice paid --file {file} --yes");
    let gone_back = "is a refund or return of invoice a";
    let letter_case = "differs only in letter case";
    check(
        &test,
        &[
            ("invoice refunded a --reference Re_1 --amount 9.00", 0, ""),
            ("invoice refunded a --reference Re_1 --amount 9.00", 0, ""),
            (
                "invoice refunded a --reference RE_1 --amount 9.00",
                1,
                letter_case,
            ),
            (
                "invoice refunded b --reference Re_1 --amount 9.00",
                1,
                gone_back,
            ),
            (
                "invoice refunded b --reference RE_1 --amount 9.00",
                1,
                gone_back,
            ),
            (
                "invoice returned b --reference re_1 --amount 9.00",
                1,
                gone_back,
            ),
            (
                "invoice refunded b --reference Re_1 --amount 2.00 --other-reference",
                0,
                "",
            ),
            ("invoice refunded b --reference Re_1 --amount 2.00", 0, ""),
            ("invoice paid c --reference Sepa-Ü1 --amount 10.00", 0, ""),
            (
                "invoice paid d --reference SEPA-Ü1 --amount 10.00",
                1,
                "is the payment of invoice c",
            ),
            (&load, 1, letter_case),
            (&load, 1, "is the payment of invoice c"),
        ],
    )?;
    assert_eq!(charged(&test).await?, [8_000, 8_000, 7_000, 8_000]);
    Ok(())
}

#[tokio::test]
async fn a_file_counts_on_its_own_days_or_is_refused() -> Result<()> {
    let test = Office::start().await?;
    test.app.charge(&test.cluster, "a", Fate::Charged).await?;
    ctl(&test, &submit(&test, "b,ben,4900,EUR")?, 0, &[])?;
    let file = test.write(
        "booked.csv",
        "invoice_id,reference,Booked\nb,t1,2025-11-27\n",
    )?;
    let unread = format!("invoice paid --file {file} --time-zone UTC --yes");
    let file = test.write("bank.csv", "invoice_id,reference,date\nb,t1,2025-11-27\n")?;
    let bank = format!("invoice paid --file {file}");
    let lines = "payment_id,status,date,amount,return_id\npay_0,refunded,2025-11-28,\"9,5\",re_1\n";
    let export = format!("charge resolve --file {}", test.write("export.csv", lines)?);
    let berlin = "--time-zone Europe/Berlin";
    check(
        &test,
        &[
            (&unread, 1, "the dates may stand under \"Booked\""),
            (&format!("{bank} --yes"), 1, "has no time zone"),
            (
                &format!("{bank} {berlin} --dry-run"),
                0,
                "pays 49.00 EUR on 2025-11-27",
            ),
            (&format!("{bank} {berlin} --yes"), 0, "49.00 EUR"),
            ("invoice movements --month 2025-11 -o csv", 0, "2025-11-27"),
            (&format!("{export} --yes"), 1, "has no time zone"),
        ],
    )?;
    let dry_run = format!("{export} {berlin} --dry-run");
    ctl(&test, &dry_run, 0, &["9.50 EUR", "2025-11-28"])?;
    Ok(())
}

#[tokio::test]
async fn a_search_takes_ids_names_amounts_and_dates() -> Result<()> {
    let test = Office::start().await?;
    let invoices = "RE-1,acme,24900,EUR\nRE-17,acme,8000,EUR\nB-1,bolt,8000,EUR";
    ctl(&test, &submit(&test, invoices)?, 0, &[])?;
    let paid = "invoice paid RE-17 --reference 'SEPA 88213' --date 2025-11-27";
    ctl(&test, paid, 0, &[])?;
    for (text, ids) in [
        ("RE-1", "RE-1\n"),
        ("ACME", "RE-17\nRE-1\n"),
        ("acme 17", "RE-17\n"),
        ("sepa 88213", "RE-17\n"),
        ("8821", "RE-17\n"),
        ("249.00 EUR", "RE-1\n"),
        ("2025-11-27", "RE-17\n"),
        ("nobody", ""),
    ] {
        let found = ctl(&test, &format!("invoice find {text} -o name"), 0, &[])?;
        assert_eq!(found, ids, "{text}");
    }
    Ok(())
}
