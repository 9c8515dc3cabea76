//! The readers of billingctl as functions of bytes, which panic on a broken guarantee. The tests
//! below and the fuzzer of billing-testkit call them.

use billing_proto::v1;
use billing_sheets::Options;
use billing_types::{MarkInvoicePaid, SubmitInvoice};

use crate::args::InvoiceSheet;
use crate::invoices::{InvoiceLines, Invoices, LineOutcome, due_at, read_payments};

/// Reads the bytes as a file of invoices. Panics unless each line is an invoice or is reported by
/// its number.
pub fn invoices(bytes: &[u8]) {
    let Ok((lines, _)) = InvoiceLines::open(bytes, &InvoiceSheet::default()) else {
        return;
    };
    let Ok(lines) = Invoices::read(lines, |_| {}) else {
        return;
    };
    let mut last = 0;
    let mut count = 0;
    for entry in lines {
        let number = match entry.expect("a slice has no I/O errors") {
            LineOutcome::Invoice(line) => {
                // Only the cluster refuses a time before 1970.
                let early = line.invoice.due_at.is_some_and(|due| due.seconds < 0);
                let taken = SubmitInvoice::try_from(line.invoice);
                assert!(early || taken.is_ok(), "{taken:?}");
                line.number
            }
            LineOutcome::Skipped(skipped)
            | LineOutcome::Settled(skipped, _)
            | LineOutcome::NotInOpen(skipped, _) => skipped.line,
            LineOutcome::Broken(broken) => {
                assert!(!broken.reason.is_empty());
                broken.line
            }
        };
        assert!(number > last, "lines are counted up");
        last = number;
        count += 1;
    }
    assert!(count <= bytes.split(|byte| b"\r\n".contains(byte)).count());
}

/// Reads the bytes as a file of payments. Panics unless each good line has two fields within their
/// bounds, and the others are reported by their numbers.
pub fn payments(bytes: &[u8]) {
    let Ok(read) = read_payments(
        bytes,
        &Options::default(),
        &Default::default(),
        Some(&jiff::tz::TimeZone::UTC),
        jiff::civil::Date::MAX,
    ) else {
        return;
    };
    for payment in &read.good {
        let request = v1::MarkInvoicePaidRequest {
            invoice_id: payment.invoice_id.clone(),
            reference: payment.reference.clone(),
        };
        let taken = MarkInvoicePaid::try_from(&request);
        assert!(taken.is_ok(), "{taken:?}");
    }
    let count = read.good.len() + read.broken.len();
    assert!(count <= bytes.split(|byte| b"\r\n".contains(byte)).count());
}

/// Parses the bytes as a due date. Panics if an accepted date is out of range.
pub fn due(bytes: &[u8]) {
    if let Ok(text) = std::str::from_utf8(bytes)
        && let Ok(time) = due_at(text, &jiff::tz::TimeZone::UTC)
    {
        assert!(time.seconds.unsigned_abs() < 1 << 40);
    }
}

/// Panics on a broken guarantee.
pub type Body = fn(&[u8]);

pub const BODIES: &[(&str, Body)] = &[
    ("ctl_invoices", invoices),
    ("ctl_payments", payments),
    ("ctl_due", due),
];

#[cfg(test)]
mod tests {
    use billing_testkit::fuzz::proptest::collection::vec;
    use billing_testkit::fuzz::{CountingAllocator, Decoder, Memory, holds};

    use super::*;

    #[global_allocator]
    static ALLOCATOR: CountingAllocator = CountingAllocator;

    const HEADER: &str = "invoice_id,customer_id,amount_minor,currency,due_at,priority\n";

    #[test]
    fn every_line_is_an_invoice_or_reported() {
        let seeds = [
            format!("{HEADER}inv-1,cus-1,1250,EUR,2026-12-01,5\ninv-2,cus-2,1,jpy,2026-12-01T09:00:00+01:00,\ninv-3,c,7,USD\n"),
            format!("\u{feff}{HEADER}\r\n\"inv-1\",\"c\",5,EUR,,-3\r\n"),
            "currency,invoice_id,amount_minor,customer_id\nEUR,a,1,c\n".to_owned(),
            "Invoice,Client,Line Total,Currency,Total,Amount Paid,Balance,Date Paid\na,c,1.50,EUR,3,0,3,\na,c,1.50,EUR,3,1,2,Jan 2 2026\n".to_owned(),
            "Titel\nNr;Kunde;Betrag;Währung;Fällig;Text\n1;Jörg A;1.234,50 €;EUR;31.12.26;\"a\nb\"\nSumme;;1\n".to_owned(),
        ]
        .map(String::into_bytes);
        let decoder = Decoder {
            name: "ctl_invoices",
            seeds: &seeds,
            words: &[
                b",",
                b"\n",
                b"\r",
                b"\"",
                b"\"\"",
                b"\xff\xfe",
                b"\xef\xbb\xbf",
                b"\xc3\xa9",
                b"invoice_id",
                b"priority",
                b"18446744073709551615",
                b"-1001",
                b"9999-12-31",
                b"-009999-01-01T00:00:00Z",
                b"EUR",
            ],
            // The sample of rows, and the cells of a line that has only separators.
            memory: Memory {
                fixed: 128 * 1024,
                per_byte: 256,
            },
        };
        decoder.check(invoices);
    }

    #[test]
    fn every_line_is_a_payment_or_reported() {
        let seeds = [
            "invoice_id,reference\ninv-1,transfer 4711\ninv-2,\"Smith, Ltd\"\n",
            "\u{feff}reference,invoice_id\r\n\r\nx,inv-1\r\ny,inv-1\r\n",
        ]
        .map(|text| text.as_bytes().to_vec());
        let decoder = Decoder {
            name: "ctl_payments",
            seeds: &seeds,
            words: &[
                b",",
                b"\n",
                b"\r",
                b"\"",
                b"\xff\xfe",
                b"\xc3\xa9",
                b"\x1b[2J",
                b"invoice_id",
                b"reference",
                b"inv-1",
            ],
            // All lines are kept, and most bytes of a broken file may be line ends.
            memory: Memory {
                fixed: 128 * 1024,
                per_byte: 256,
            },
        };
        decoder.check(payments);
    }

    #[test]
    fn every_written_file_is_read_back() {
        let row = (
            "[!-~&&[^\",]]{1,40}",
            "[!-~&&[^\",]]{1,40}",
            1_u64..=1_000_000_000_000,
            -1_000_i32..=1_000,
        );
        holds("ctl_lists", vec(row, 0..20), |mut rows| {
            rows.sort();
            rows.dedup_by(|row, previous| row.0 == previous.0);
            let mut file = HEADER.to_owned();
            for (invoice, customer, amount, priority) in &rows {
                file += &format!("{invoice},{customer},{amount},EUR,,{priority}\n");
            }
            let invoices = crate::invoices::tests::invoices(file.as_bytes());
            assert_eq!(invoices.len(), rows.len());
            for (read, (invoice, customer, amount, priority)) in invoices.into_iter().zip(rows) {
                assert_eq!((read.invoice_id, read.customer_id), (invoice, customer));
                assert_eq!(
                    (read.amount_minor as u64, read.priority),
                    (amount, priority)
                );
            }
        });
    }

    #[test]
    fn a_time_is_read_or_refused() {
        let seeds = [
            "2026-12-01",
            "2026-12-01T09:00:00Z",
            "2026-12-01T09:00:00.123456789+14:00",
        ]
        .map(|text| text.as_bytes().to_vec());
        let decoder = Decoder {
            name: "ctl_due",
            seeds: &seeds,
            words: &[
                b"T",
                b"Z",
                b"-",
                b"+",
                b":",
                b"[UTC]",
                b"9999",
                b"-009999",
                b"24:00:60",
                b"\xc3\xa9",
                b"2026-W49-1",
            ],
            memory: Memory {
                fixed: 16 * 1024,
                per_byte: 16,
            },
        };
        decoder.check(due);
    }
}
