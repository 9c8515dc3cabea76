//! Reads the payers file, a CSV file that says how each customer pays, and reads it again when it
//! changes.

use std::io::Read;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use anyhow::{Result, anyhow};
use billing_client::{Client, Failure};
use billing_explain::facts::InvoiceFacts;
use billing_gate::{Payer, Payers};
use billing_sheets::{Options, read_payers};

use crate::admission::barred;
use crate::charger::Charger;

/// How often the file is checked for changes.
const CHECK_EVERY: Duration = Duration::from_secs(1);

/// A table with the columns `customer_id`, `provider_customer` and `payment_method`. One of the
/// last two may be empty: a test card belongs to no customer of the provider, and without a payment
/// method the customer's default one is charged. The column `mandate` is optional.
#[derive(Clone, Debug)]
pub struct PayersFile {
    path: PathBuf,
    options: Options,
    /// From before the first read, so that `follow` notices a change while the worker starts.
    first_version: Option<Version>,
}

/// When a file was changed last, and its length.
type Version = (SystemTime, u64);

fn version(path: &Path) -> Option<Version> {
    let metadata = std::fs::metadata(path).ok()?;
    Some((metadata.modified().ok()?, metadata.len()))
}

impl PayersFile {
    /// Notes the file's modification time and length, and does not read it yet.
    pub fn new(path: impl Into<PathBuf>, options: Options) -> PayersFile {
        let path = path.into();
        let first_version = version(&path);
        PayersFile {
            path,
            options,
            first_version,
        }
    }

    /// Reads and parses the file. An error names the file.
    pub fn read(&self) -> Result<Payers> {
        let shown = self.path.display().to_string();
        let file = billing_sheets::open_file(&self.path)
            .map_err(|error| anyhow!("payers file {shown}: {error}"))?;
        parse(file, &shown, &self.options)
    }

    /// Watches the file, and gives the gate the new payers after each change. Then ends the wait of
    /// the invoices whose customers can pay now, if the cluster lets this worker change invoices. A
    /// file with an error is logged and ignored. Never returns.
    pub async fn follow(self, charger: Charger) {
        let client = &charger.client;
        let gate = &charger.gate;
        let mut in_use = self.first_version;
        let mut previous = in_use;
        loop {
            client.env().clock.sleep(CHECK_EVERY).await;
            let current = version(&self.path);
            // While an editor saves the file, it may be missing or incomplete.
            let complete = current.is_some() && current == previous;
            previous = current;
            if !complete || current == in_use {
                continue;
            }
            in_use = current;
            match self.read() {
                Ok(payers) => gate.set_payers(payers),
                Err(error) => {
                    tracing::error!(%error, "the changed payers are not used; the previous ones still apply");
                    continue;
                }
            }
            let payable = charger
                .without_payer
                .take_payable(|customer| gate.knows_payer(customer));
            tracing::info!(file = %self.path.display(), payable = payable.len(), "payers read again");
            if !matches!(barred(client, gate.is_live()).await, Ok(None)) {
                continue;
            }
            for invoice in payable {
                if let Err(failure) = end_wait(client, invoice.as_str()).await {
                    tracing::info!(%invoice, %failure, "cannot retry the invoice now; a worker charges it after its usual wait");
                }
            }
        }
    }
}

/// Ends the wait of an invoice that had no payer. Another worker may have tried it since, and a
/// retry must not answer that worker's question in place of an operator.
async fn end_wait(client: &Client, id: &str) -> Result<(), Failure> {
    let invoice = InvoiceFacts::from(client.get_balance(id, false).await?);
    if invoice.payments_in_question().is_empty() {
        client
            .retry_waiting_invoice(id, "the payers changed")
            .await?;
    }
    Ok(())
}

/// `shown` names the file in errors.
fn parse(from: impl Read, shown: &str, options: &Options) -> Result<Payers> {
    let listed = read_payers(from, shown, options).map_err(anyhow::Error::msg)?;
    let payers = listed.into_iter().map(|(customer, line)| {
        let payer = Payer {
            provider_customer: line.provider_customer,
            payment_method: line.payment_method,
        };
        (customer, payer.with_mandate(&line.mandate))
    });
    Ok(Payers::Listed(payers.collect()))
}

#[cfg(test)]
mod tests {
    use billing_testkit::fuzz::{CountingAllocator, Decoder, Memory};
    use billing_types::CustomerId;

    use super::*;

    #[global_allocator]
    static ALLOCATOR: CountingAllocator = CountingAllocator;

    /// Every listed customer can be charged.
    fn check_parse(bytes: &[u8]) {
        match parse(bytes, "fuzzed", &Options::default()) {
            Ok(Payers::Listed(listed)) => {
                assert!(
                    listed.values().all(|payer| !payer.payment_method.is_empty()
                        || payer.provider_customer.is_some())
                );
            }
            Ok(Payers::Everyone(_) | Payers::AtProvider) => panic!("a file lists its customers"),
            Err(error) => assert!(!error.to_string().is_empty()),
        }
    }

    #[test]
    fn bad_payers_files_are_refused_without_a_panic() {
        let head = "customer_id,provider_customer,payment_method\n";
        let seeds = [
            format!("{head}ana,cus_1,pm_1\nben,,pm_card_visa\n"),
            format!("{head}\"eve\",\"cus,2\",\" pm \"\r\n"),
        ]
        .map(String::into_bytes);
        let decoder = Decoder {
            name: "worker_payers",
            seeds: &seeds,
            words: &[
                b",",
                b"\n",
                b"\r",
                b"\"",
                b"\"\"",
                b"\xef\xbb\xbf",
                b"\xff",
                b"ana",
            ],
            memory: Memory {
                fixed: 64 * 1024,
                per_byte: 256,
            },
        };
        decoder.check(check_parse);
    }

    #[test]
    fn an_export_lists_customers_by_name() {
        let file =
            b"Kunden\r\nKunde;Ort;Stripe-ID\r\nM\xfcller AG;K\xf6ln;cus_1\r\n;;\r\nSumme;1;\r\n";
        let read = |columns: &str, encoding: &str| {
            let options = Options {
                columns: columns.parse().unwrap_or_default(),
                encoding: encoding.parse().ok(),
                sheet: None,
                flag_prefix: "payers-",
            };
            parse(&file[..], "export", &options).map_err(|error| error.to_string())
        };
        let columns = "payment_method=,customer_id=Kunde,provider_customer=Stripe-ID";
        let error = read("", "").expect_err("a flag is missing");
        assert!(error.contains("line 3 is not UTF-8"), "{error}");
        assert!(error.contains("--payers-encoding windows-1252"), "{error}");
        for (columns, advice) in [
            ("", "or write payment_method= if"),
            ("payment_method=", &format!("--payers-columns '{columns}'")),
        ] {
            let error = read(columns, "windows-1252").expect_err("a flag is missing");
            assert!(error.contains(advice), "{error}");
        }
        let payers = read(columns, "windows-1252").expect("a table");
        let payer = payers.of(&CustomerId::new("M%C3%BCller%20AG").expect("an id"));
        assert_eq!(
            payer.and_then(|payer| payer.provider_customer),
            Some("cus_1".to_owned())
        );
    }

    #[test]
    fn only_a_mandate_of_stripe_is_passed_on() {
        let file = "customer_id,provider_customer,payment_method,mandate\n\
                    ana,cus_1,pm_1,mandate_1\nben,cus_2,pm_2,\neve,cus_3,pm_3,SEPA-0042\n";
        let payers = parse(file.as_bytes(), "payers", &Options::default()).expect("a table");
        for (customer, method) in [("ana", "pm_1 mandate_1"), ("ben", "pm_2"), ("eve", "pm_3")] {
            let payer = payers.of(&CustomerId::new(customer).expect("an id"));
            assert_eq!(payer.expect("listed").payment_method, method);
        }
    }

    #[test]
    fn an_error_in_the_payers_file_names_its_line() {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("payers.csv");
        let read_text = |text: &str| {
            std::fs::write(&path, text).expect("written");
            PayersFile::new(&path, Options::default()).read()
        };
        let head = "customer_id,provider_customer,payment_method\n";
        let payers =
            read_text(&format!("{head}ana,cus_1,pm_1\nben,,pm_card_visa\n")).expect("a table");
        let ana = CustomerId::new("ana").expect("an id");
        assert_eq!(
            payers.of(&ana).and_then(|payer| payer.provider_customer),
            Some("cus_1".to_owned())
        );
        assert!(payers.of(&CustomerId::new("eve").expect("an id")).is_none());
        let twice = read_text(&format!("{head}ana,,pm_1\nana,,pm_2\n"))
            .expect_err("twice")
            .to_string();
        assert!(
            twice.contains("line 3") && twice.contains("twice"),
            "{twice}"
        );
        let default = read_text(&format!("{head}ana,cus_1,\n")).expect("their default method");
        assert!(
            default
                .of(&ana)
                .is_some_and(|payer| payer.payment_method.is_empty())
        );
        assert!(read_text(&format!("{head}ana,,\n")).is_err());
        assert!(read_text(&format!("{head}ana,cus_1")).is_err());
        assert!(read_text("who,what\na,b\n").is_err());
    }
}
