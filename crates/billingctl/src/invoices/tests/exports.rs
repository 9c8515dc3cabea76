//! Reads exports with one line per item, and with columns that show payments. The rows are invented.

use std::io::{self, Read};

use super::*;

/// Compares all invoices of a file, written as `a=1250 b=99`. A text after `?` must be in an error.
/// Without one, the file must have no error.
#[track_caller]
pub fn check_owed(file: impl AsRef<[u8]>, flags: &str, expected: &str) {
    let unit = if flags.contains("--amounts") {
        ""
    } else {
        "--amounts decimal"
    };
    let texts = read(&file, &format!("--currency USD {unit} {flags}"));
    let (mut owed, mut errors) = (Vec::new(), String::new());
    for text in &texts {
        match text.split(' ').collect::<Vec<_>>()[..] {
            ["--columns", ..] => {}
            [line, id, _, amount, ..] if line.ends_with(':') => owed.push(format!("{id}={amount}")),
            _ => errors += text,
        }
    }
    let (invoices, error) = expected.split_once('?').unwrap_or((expected, ""));
    assert!(
        owed.join(" ") == invoices.trim()
            && errors.contains(error.trim())
            && errors.is_empty() == error.is_empty(),
        "expected `{expected}`, got {texts:#?} for {:.600}",
        String::from_utf8_lossy(file.as_ref())
    );
}

/// Each line is `headings after the customer | rows | flags | expected`. The first of the headings
/// is the amount. ` & ` separates rows.
#[track_caller]
fn check_cases(cases: &str) {
    for case in cases.lines() {
        let parts: Vec<_> = case.split('|').map(str::trim).collect();
        let file = format!(
            "Invoice;Client;{}\n{}",
            parts[0],
            parts[1].replace(" & ", "\n")
        );
        let amount = parts[0]
            .split(';')
            .next()
            .expect("a heading")
            .replace(' ', "");
        check_owed(
            file,
            &format!("--columns amount={amount} {}", parts[2]),
            parts[3],
        );
    }
}

#[test]
fn an_id_may_have_spaces_and_accents_but_a_label_is_no_id() {
    check_cases(
        "Total | Nº17;c;8 & b;c;1 & Summe 2026;c;9 | | Nº17=800 b=100 ? may be a total
         Total | a;c;80 & b;c;1 & Übertrag;c;81    | | a=8000 b=100 ? may be a total",
    );
}

#[test]
fn the_items_of_an_invoice_give_its_total_or_a_question() {
    check_cases(
        "Line Total | a;c;65 & b;c;1 & a;c;700  |              | b=100 ? --items sum for 765.00 USD
         Line Total | a;c;65 & b;c;1 & a;c;700  | --items sum  | a=76500 b=100
         Line Total | a;c;65 & a;c;65           | --items sum  | a=13000
         Line Total | a;c;65 & a;c;65           | --items once | ? amount of one item
         Line Total | a;c;0 & a;c;(5) & a;c;70  | --items sum  | a=6500
         Line Total | a;c;5 & a;c;-5            | --items sum  |
         Line Total | a;c;5 & a;c;-6            | --items sum  | ? adds up to -1.00 USD
         Line Total | a;c;10000000000 & a;c;1   | --items sum  | ? amount_minor must be
         Total      | a;c;65 & a;c;65           |              | ? 130.00 USD with --items sum, or 65.00 USD
         Total      | a;c;65 & a;c;65           | --items once | a=6500
         Total      | a;c;65 & a;c;65           | --items sum  | ? may be its total
         Total      | a;c;65 & a;c;66           | --items once | ? differ in its amount
         Amount     | a;c;2 & a;c;2 & b;c;1 & b;c;2 | --items sum | a=400 b=300
         Amount;Total       | a;c;5;10 & a;c;5;10 | --items sum | a=1000
         Line Total;Total   | a;c;5;12 & a;c;5;12 | --items sum | ? open amount of 12.00 USD
         Line Total;Total   | a;c;5;6             |             | ? open amount of 6.00 USD
         Line Total;Balance | a;c;5;4 & a;c;6;4   | --items sum | ? open amount of 4.00 USD
         Line Total;Paid    | a;c;5;5 & a;c;6;5   | --items sum | ? no column has the open amount",
    );
}

#[test]
fn no_part_of_an_invoice_with_conflicting_lines_is_submitted() {
    check_cases(
        r#"Amount          | a;c;1 & a;d;2 & b;c;3      | --items sum | b=300 ? another customer in line 3
           Amount;Currency | a;c;1;EUR & a;c;2;USD      | --items sum | ? another currency
           Amount;Due      | a;c;1; & a;c;2;2026-12-01  | --items sum | ? another due date
           Amount;Status   | a;c;1;open & a;c;1;paid    |             | ? has nothing to charge
           Amount;Type     | a;c;5;Invoice & a;c;2;Payment  |         | ? has nothing to charge
           Amount;Type     | a;c;5;Invoice & a;c;2;Estimate |         | a=500
           Amount          | a;c;1 & b;c;3 & a;c;x      | --items sum | b=300 ? line 4 may belong
           Amount          | a;c;1 & b;c;3 & a;;2       |             | b=300 ? line 4 may belong
           Amount          | a;c;1 & b;c;3 & a;"c;2     |             | b=300 ? line 4 may belong
           Amount          | a;c;1 & b;c;3 & x;a;c;2    |             | b=300 ? line 4 may belong
           Amount          | a;c;1 & ;;2 & b;c;3        |             | b=300 ? line 3 may belong
           Amount          | a;c;1 & b;c;3 & ;c;2       | --items sum | ? an item of any invoice
           Amount          | a;c;1 & b;c;3 & #REF!;c;2  | --items sum | ? an item of any invoice"#,
    );
}

#[test]
fn a_column_that_shows_a_settled_invoice_is_never_ignored() {
    check_cases(
        "Total;Date Paid     | a;c;10;2024-02-01 & b;c;20;          | | b=2000
         Total;datepaid      | a;c;10;1/2/24 & b;c;20;0000-00-00    | | b=2000
         Total;Bezahlt am    | a;c;10;01.02.2024 & b;c;20;-         | | b=2000
         Total;Paid?         | a;c;10;Yes & b;c;20;No & d;c;5;5.00  | | b=2000
         Total;is_deleted    | a;c;10;1 & b;c;20;0                  | | b=2000
         Total;Open          | a;c;10;false & b;c;20;true           | | b=2000
         Total;State         | a;c;10;void & b;c;20;Ohio            | | b=2000
         Total;Voided At (UTC)       | a;c;10;2024-02-01 12:33      | |
         Total;Status;Payment Status | a;c;10;sent;paid             | |
         Total;Status;Closed | a;c;10;open;true                     | | ? but the status is
         Total;Paid          | a;c;10;✓ & b;c;20;#N/A               | | ? --ignore-column Paid
         Total;Payment Date  | a;c;10;2024-02-01                    | | ? may be settled
         Total;Notes         | a;c;10;PAID & b;c;20;call first      | | b=2000 ? may be settled
         Total;Expected Payment Date | a;c;10;2024-02-01            | | a=1000
         Total;Date Paid     | a;c;10;2024-02-01 | --ignore-column date_paid | a=1000
         Total;Date Paid     | a;c;10;           | --ignore-column paid      | ? is missing",
    );
}

#[test]
fn an_ambiguous_column_raises_a_question_only_if_its_cell_shows_a_payment() {
    check_cases(
        "Total;Payment       | a;c;10;10.00 & b;c;20;card & d;c;5;0 | | b=2000 d=500 ? may be settled
         Total;Deposit       | a;c;10;4 & b;c;20;                   | | b=2000 ? no column has the open amount
         Total;Deposit       | a;c;10;50% & b;c;20; & d;c;9;4 paid  | | b=2000 ? which is no amount
         Total;Deposit;Owing | a;c;10;4;6 & b;c;20;;0               | | a=600
         Total;Collected     | a;c;10;yes & b;c;20;no               | | b=2000 ? may be settled
         Total;Received      | a;c;10;2024-02-01                    | | a=1000
         Total;Closed Date   | a;c;10;2024-02-01 & b;c;20;          | | b=2000 ? may be settled
         Total;due_at;Due    | a;c;10;;0 & b;c;20;;20               | | b=2000 ? differs from the amount
         Total;State         | a;c;10;cancel & b;c;20;in_payment    | |
         Total;Notes         | a;c;10;Paid by cheque & b;c;20;Paid search | | b=2000 ? deducts no payment
         Total;Status;Payment Status | a;c;10;sent;Completed & b;c;20;sent;Not Paid | | b=2000 ? unknown status",
    );
    let own_format = "invoice_id,customer_id,amount_minor,currency,credits\na,c,1000,USD,500";
    check_owed(own_format, "--amounts minor", "a=1000");
}

#[test]
fn the_open_amount_is_preferred_to_the_total() {
    check_cases(
        "Total;Balance           | a;c;10;4 & b;c;10;0 & d;c;10;10 | | a=400 d=1000
         Total;Balance           | a;c;10;11 & b;c;10;-2 & d;c;10; | | ? differs from the amount
         Total;Open              | a;c;10;1                        | | ? a flag or an amount
         Total;Balance (cents)   | a;c;1000;400                    | | ? differs from the amount
         Foreign Amount;Balance  | a;c;10;4                        | | ? differs from the amount
         Total;Client Balance    | a;c;10;4                        | | a=1000
         Total;Amount Paid       | a;c;10;4 & b;c;10;10 & d;c;10;0 | | a=600 d=1000
         Amount;Amount Paid      | a;c;10;4                        | | ? no column has the open amount
         Total;Balance;Paid      | a;c;10;6;4 & b;c;10;10;4        | | a=600 ? may still include it
         Total;Balance;Date Paid | a;c;10;6;1/2/24 & b;c;9;9;1/2/24 | | a=600 ? deducts no payment
         Amount Due;Amount Paid  | a;c;10;4                        | | ? may still include it
         Amount Due;Amount Paid;Amount Remaining | a;c;10;4;6      | | a=600",
    );
}

#[test]
fn a_stripe_export_is_read() {
    check_owed(
        "id,Amount Due,Closed,Currency,Customer,Due Date (UTC),Ending Balance,Forgiven,Paid,Paid At (UTC),Starting Balance,Total,Amount Paid,Status
         in_1,80.00,false,usd,cus_1,2026-12-04 12:33,0.00,false,false,,-20.00,100.00,0.00,open
         in_2,50.00,true,usd,cus_1,,0.00,false,true,2026-12-01 08:00,0.00,50.00,50.00,paid
         in_3,50.00,false,usd,cus_1,,0.00,false,false,,0.00,50.00,10.00,open",
        "",
        "in_1=8000 ? may still include it",
    );
}

#[test]
fn a_xero_export_is_read() {
    check_owed(
        "ContactName,InvoiceNumber,DueDate,Total,TaxTotal,InvoiceAmountPaid,InvoiceAmountDue,UnitAmount,LineAmount,Currency,Type,Sent,Status
         Ada,I-1,30/11/2026,110.0000,10.0000,30.0000,80.0000,35.0000,70.0000,GBP,Sales invoice,Sent,Awaiting Payment
         Ada,I-1,30/11/2026,110.0000,10.0000,30.0000,80.0000,30.0000,30.0000,GBP,Sales invoice,Sent,Awaiting Payment
         Ben,C-1,,-5.0000,0.0000,0.0000,-5.0000,-5.0000,-5.0000,GBP,Sales credit note,,Awaiting Payment",
        "",
        "I-1=8000",
    );
}

#[test]
fn a_zoho_export_is_read() {
    check_owed(
        "Invoice ID,Invoice Number,Invoice Status,Customer ID,Currency Code,SubTotal,Total,Balance,Last Payment Date,Item Total
         91,I-1,Overdue,7,USD,90.00,99.00,49.00,2026-11-02,60.00
         91,I-1,Overdue,7,USD,90.00,99.00,49.00,2026-11-02,30.00
         92,I-2,Closed,7,USD,10.00,11.00,0.00,2026-11-02,10.00",
        "",
        "91=4900",
    );
}

#[test]
fn a_freshbooks_export_is_read() {
    check_owed(
        "Client Name,Invoice #,Date Due,Invoice Status,Date Paid,Item Name,Line Subtotal,Tax 1 Amount,Line Total,Currency
         Ada,001,2026-12-01,sent,,design,600.00,50.00,650.00,USD
         Ada,001,2026-12-01,sent,,build,7000.00,240.00,7240.00,USD
         Ben,002,2026-12-01,paid,2026-11-20,build,10.00,0.00,10.00,USD
         Ben,003,2026-12-01,partial,,build,10.00,0.00,10.00,USD",
        "--items sum",
        "001=789000 ? enter the open amount",
    );
}

#[test]
fn an_invoice_ninja_export_is_read() {
    check_owed(
        "Client Name,Invoice Invoice Number,Invoice Amount,Invoice Balance,Invoice Paid to Date,Invoice Due Date,Invoice Status
         Ada,001,90.00,70.00,20.00,2026-12-01,Partial
         Ada,002,90.00,0.00,0.00,2026-12-01,Draft",
        "",
        "001=7000",
    );
}

#[test]
fn the_fields_of_chargebee_are_read() {
    check_owed(
        "id,customer_id,status,total,amount_paid,credits_applied,amount_adjusted,amount_due,deleted
         1,c,payment_due,90.00,20.00,5.00,1.00,64.00,false
         2,c,posted,90.00,0.00,0.00,0.00,90.00,true",
        "",
        "1=6400",
    );
}

#[test]
fn a_time_needs_a_zone_in_its_cell_or_its_heading() {
    let file = |heading, due| {
        format!("invoice_id;customer_id;amount_minor;currency;{heading}\na;c;1;EUR;{due}")
    };
    for (heading, due, expected) in [
        ("Due", "Jan 28 2021", "2021-01-28T00:00:00Z"),
        ("Due Date (UTC)", "2026-12-04 12:33", "2026-12-04T12:33:00Z"),
        ("due_utc", "2026-12-04T12:33:05", "2026-12-04T12:33:05Z"),
        ("Due (UTC)", "12/31/2026 1:05 PM", "2026-12-31T13:05:00Z"),
        ("Due", "04-Dec-2026 12:33 UTC", "2026-12-04T12:33:00Z"),
    ] {
        let file = file(heading, due);
        let (lines, _) = InvoiceLines::open(file.as_bytes(), &InvoiceSheet::default()).expect(due);
        let Some(Ok(Outcome::Invoice(line))) = Invoices::read(lines, |_| {}).expect(due).next()
        else {
            panic!("{:?}", read(file, ""));
        };
        assert_eq!(line.invoice.due_at, Some(expected.parse().expect(due)));
    }
    for heading in ["Due", "Due (UTC+2)", "Due (Dutch time)"] {
        check(file(heading, "2026-12-04 12:33"), "", "has no time zone");
    }
}

#[test]
fn due_dates_are_in_the_chosen_zone_unless_the_file_names_one() {
    for (heading, due, expected) in [
        ("due_at", "2026-12-04", "2026-12-03 23:00 UTC"),
        ("due_at", "31.07.2026 00:00", "2026-07-30 22:00 UTC"),
        ("due_at", "2026-12-04 12:33", "2026-12-04 11:33 UTC"),
        ("due_at", "2026-12-04T12:33:00Z", "2026-12-04 12:33 UTC"),
        ("due_at", "2026-12-04 12:33 UTC", "2026-12-04 12:33 UTC"),
        ("Due (UTC)", "2026-12-04 12:33", "2026-12-04 12:33 UTC"),
        ("due_at", "2026-10-25 02:30", "a change of the clocks"),
        ("due_at", "today", "due_at must be"),
    ] {
        let file =
            format!("invoice_id,customer_id,amount_minor,currency,{heading}\na,c,1,EUR,{due}\n");
        let read = read(file, "--time-zone Europe/Berlin").join("\n");
        assert!(read.contains(expected), "{due}: {read}");
    }
}

#[test]
fn an_endless_line_is_refused() {
    let pipe = HEADER.as_bytes().chain(io::repeat(b'x'));
    let error = InvoiceLines::open(pipe, &InvoiceSheet::default()).err();
    assert!(error.is_some_and(|error| error.to_string().contains("bytes in one line")));
}

#[test]
fn a_list_of_billingctl_is_submitted_with_its_open_amounts() {
    let header = crate::output::InvoiceRow::CSV_COLUMNS.join(",");
    let rows = "\
        new,c,1250,USD,,PENDING,,,,0,,,,1250,0,0,0,0,1250,0,,
        part,c,1250,USD,,PENDING,,,t,1,,,,1100,150,500,0,0,600,0,2026-12-01T00:00:00Z,x
        credited,c,1250,USD,,FAILED,,,,0,,,,1100,150,0,0,0,1100,0,,x
        twice,c,1250,USD,,REVIEW,,,t,2,,,,1250,0,2500,0,0,0,1250,2026-12-01T00:00:00Z,x
        older,c,1250,USD,,FAILED,,,,0,,,,,,,,,1250,,,";
    let file = format!(
        "{header}
{}",
        rows.replace(' ', "")
    );
    let owed = "new=1250 part=600 credited=1100 older=1250";
    check_owed(file, "--amounts minor", owed);
}
