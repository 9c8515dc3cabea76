//! Reads files of payments that customers made outside billingd, by bank transfer for example.

use std::{collections::HashMap, io::Read};

use billing_core::{InvoiceId, Reference};
use billing_sheets::{
    Broken, Column, Entry, INVOICE_ID, Options, Row, Table, Unreadable, quoted, wrong,
};

use super::columns::STATUS;

const REFERENCE: Column = Column::required("reference")
    .id()
    .aliases("ref refno reference* paymentreference transactionid referenz* verwendungszweck");
const AMOUNT: Column = Column::optional("amount").aliases(
    "amount* paidamount paymentamount total* sum gross net betrag* zahlbetrag summe umsatz",
);
const COLUMNS: [Column; 4] = [INVOICE_ID, REFERENCE, AMOUNT, STATUS];
/// Longer files are refused: all references stay in memory, to be compared with those of every
/// invoice.
const PAYMENTS_MAX: usize = 100_000;

#[derive(Debug, PartialEq, Eq)]
pub struct Payment {
    pub line: u64,
    pub invoice_id: String,
    pub reference: String,
}

#[derive(Debug, Default)]
pub struct Payments {
    pub good: Vec<Payment>,
    pub broken: Vec<Broken>,
}

/// Reads all lines. A second line for the same invoice with another reference is broken, because
/// one of the two must be wrong. Refuses a file with a column for the amount or the status, since
/// each line pays its whole invoice, and one with more than [`PAYMENTS_MAX`] lines.
pub fn read_payments(input: impl Read, options: &Options) -> Result<Payments, Unreadable> {
    let mut read = Payments::default();
    let mut first_lines = HashMap::new();
    let table = Table::open_with_proposal(input, COLUMNS, options)?;
    // A failed or partial payment must not pay the invoice.
    if let Some(heading) = (2..COLUMNS.len()).find_map(|nth| table.header().heading(nth)) {
        return Err(Unreadable::Refused(format!(
            "the column {} is not checked, and each row pays its whole invoice: keep only successful payments in full, then pass --columns amount=,status=; record a part payment by its id, with --amount",
            quoted(heading)
        )));
    }
    for entry in table.without_proposal(options)? {
        let (line, cells) = match entry? {
            Entry::Row(Row { line, cells, .. }) => (line, Ok(cells)),
            Entry::Broken(Broken { line, reason }) => (line, Err(reason)),
            Entry::Skipped(_) => continue,
        };
        let payment = cells.and_then(|cells| {
            let payment = payment(line, &cells)?;
            // Recording the same payment again changes nothing.
            let id = &payment.invoice_id;
            let (first, reference) = first_lines
                .entry(id.clone())
                .or_insert((line, payment.reference.clone()));
            if *reference != payment.reference {
                return Err(format!(
                    "duplicate invoice_id {id}, first used in line {first}"
                ));
            }
            Ok(payment)
        });
        match payment {
            Ok(payment) => read.good.push(payment),
            Err(reason) => read.broken.push(Broken { line, reason }),
        }
        if read.good.len() + read.broken.len() > PAYMENTS_MAX {
            return Err(Unreadable::Refused(format!(
                "has more than {PAYMENTS_MAX} lines; split it"
            )));
        }
    }
    Ok(read)
}

fn payment(line: u64, [invoice_id, reference, ..]: &[String; 4]) -> Result<Payment, String> {
    InvoiceId::new(invoice_id).map_err(|bound| wrong(invoice_id, &bound))?;
    Reference::new(reference).map_err(|bound| wrong(reference, &bound))?;
    Ok(Payment {
        line,
        invoice_id: invoice_id.to_owned(),
        reference: reference.to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn amounts_and_statuses_are_ignored_only_on_request() {
        let ignore = Options {
            columns: "amount=,status=".parse().expect("a mapping"),
            ..Options::default()
        };
        for headings in ["amount,status", "Betrag,x", "x,Payment status"] {
            let file = format!("invoice_id,reference,{headings}\na,t1,10.00,failed");
            let error = read_payments(file.as_bytes(), &Options::default()).expect_err(headings);
            assert!(error.to_string().contains("amount=,status="), "{error}");
            let read = read_payments(file.as_bytes(), &ignore).expect(headings);
            assert_eq!(read.good.len(), 1);
        }
    }

    #[test]
    fn each_line_is_a_payment_or_reported_by_its_number() {
        let file = "reference,invoice_id\ntransfer 1,inv-1\n\n,inv-2\ntransfer 3,inv\t3\ntransfer 4,inv-1\n\"Smith, Ltd\",inv-5\ntransfer 1,inv-1\n";
        let read = read_payments(file.as_bytes(), &Options::default()).expect("it has a header");
        let good = read.good.iter().map(|payment| {
            (
                payment.line,
                payment.invoice_id.as_str(),
                payment.reference.as_str(),
            )
        });
        assert_eq!(
            good.collect::<Vec<_>>(),
            [
                (2, "inv-1", "transfer 1"),
                (7, "inv-5", "Smith, Ltd"),
                (8, "inv-1", "transfer 1")
            ]
        );
        let broken: Vec<_> = read
            .broken
            .iter()
            .map(|broken| format!("{}: {}", broken.line, broken.reason))
            .collect();
        assert_eq!(
            broken,
            [
                "4: reference is missing",
                "5: invoice_id must be 1..=128 bytes of visible text without a space at either end, not \"inv\\t3\"",
                "6: duplicate invoice_id inv-1, first used in line 2",
            ]
        );
    }
}
