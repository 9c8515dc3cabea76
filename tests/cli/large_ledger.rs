//! A fake node with any number of invoices `inv-N`, which counts the audit records that it sends.
//! It makes each answer from the invoice's number, so it takes no memory for an invoice.

#![allow(clippy::result_large_err, reason = "tonic's own error type")]

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use billing_client::RELEASE_MIN;
use billing_core::IdempotencyKey;
use billing_proto::v1::{self, EntryKind, InvoiceStatus};
use billing_testkit::fake::{Answers, FakeServer};
use futures::{StreamExt, stream};
use prost_types::Timestamp;

use crate::script::NOW_MS;

const ADDRESS: &str = "127.0.0.1:7101";
const LEDGER_ID: &str = "shop";
/// The audit records of each invoice. They follow each other in the log.
const HISTORY: [&str; 3] = ["submitted", "paid", "released"];
const YESTERDAY_SECONDS: i64 = (NOW_MS / 1_000 - 86_400) as i64;

#[derive(Clone, Default)]
pub struct LargeLedger {
    /// The invoices are numbered from 1 to this.
    pub invoices: u64,
    /// PAID, IN_DOUBT or PENDING.
    pub status: InvoiceStatus,
    /// Audit records of plain leases, after those of the invoices.
    pub lease_records: u64,
    /// The records that `ReadAuditLog` has sent.
    pub records_sent: Arc<AtomicU64>,
}

/// The ids sort as their numbers do.
pub fn invoice_id(number: u64) -> String {
    format!("inv-{number:06}")
}

pub fn payment_id(number: u64) -> String {
    format!("pay-{number:06}")
}

pub fn key(number: u64) -> IdempotencyKey {
    let key = format!("{LEDGER_ID}.1.{}", invoice_id(number));
    IdempotencyKey::parse(&key).expect("a key")
}

/// Each invoice has a time of its own.
pub fn paid_at(number: u64) -> Timestamp {
    Timestamp {
        seconds: YESTERDAY_SECONDS + number.cast_signed(),
        nanos: 0,
    }
}

impl LargeLedger {
    pub fn new(invoices: u64, status: InvoiceStatus) -> LargeLedger {
        LargeLedger {
            invoices,
            status,
            ..LargeLedger::default()
        }
    }

    pub fn server(&self) -> FakeServer {
        let mut answers = Answers::new(self.clone());
        answer_about_cluster(&mut answers);
        answer_about_invoices(&mut answers);
        answer_about_audit_log(&mut answers);
        let mut server = FakeServer::default();
        server.add_node(ADDRESS, answers);
        server
    }

    /// Returns the number in the id of one of the invoices or payments.
    fn number(&self, id: &str, prefix: &str) -> Option<u64> {
        let number = id.strip_prefix(prefix)?.parse().ok()?;
        (1..=self.invoices).contains(&number).then_some(number)
    }

    fn balance(&self, number: u64) -> v1::InvoiceBalance {
        let mut state = v1::GetInvoiceResponse {
            invoice: Some(v1::Invoice {
                invoice_id: invoice_id(number),
                customer_id: "cus-1".into(),
                amount_minor: 4_900,
                currency: "EUR".into(),
                due_at: Some(paid_at(0)),
                priority: 0,
            }),
            status: self.status.into(),
            ..Default::default()
        };
        let mut sums = v1::Balance {
            owed_minor: 4_900,
            due_minor: 4_900,
            ..Default::default()
        };
        // The debt is the first fact of the journal.
        let mut journal = v1::Journal {
            version: 2,
            ..Default::default()
        };
        let mut attempt = v1::OwnAttempt {
            key: key(number).to_string(),
            reference: key(number).reference(),
            began_at: Some(paid_at(0)),
            ..Default::default()
        };
        if self.status == InvoiceStatus::Paid {
            state.charge_references = vec![payment_id(number)];
            attempt.payment_ids = vec![payment_id(number)];
            journal.version += 1;
            sums.paid_minor = 4_900;
            sums.due_minor = 0;
            sums.entries = vec![v1::Entry {
                entry_id: payment_id(number),
                kind: EntryKind::Payment.into(),
                amount_minor: 4_900,
                currency: "EUR".into(),
                at: Some(paid_at(number)),
                own: true,
                ..Default::default()
            }];
        }
        if self.status == InvoiceStatus::InDoubt {
            state.open_attempt = Some(v1::ChargeAttempt {
                number: 1,
                idempotency_key: attempt.key.clone(),
                ..Default::default()
            });
        }
        let mut collection = v1::Collection::default();
        if self.status != InvoiceStatus::Pending {
            state.attempts = 1;
            collection.own_charge.get_or_insert_default().attempts = vec![attempt];
        }
        v1::InvoiceBalance {
            invoice: Some(state),
            balance: Some(sums),
            revision: 1,
            journal: Some(journal),
            collection: Some(collection),
            ..Default::default()
        }
    }

    fn record(&self, index: u64) -> v1::AuditRecord {
        let per_invoice = HISTORY.len() as u64;
        let number = index.div_ceil(per_invoice);
        let what = if number <= self.invoices {
            HISTORY[((index - 1) % per_invoice) as usize]
        } else {
            "acquired"
        };
        v1::AuditRecord {
            index,
            invoice_id: invoice_id(number),
            what: what.into(),
            wall_time: Some(paid_at(number)),
            ..Default::default()
        }
    }
}

fn answer_about_cluster(answers: &mut Answers<LargeLedger>) {
    answers.unary(|_, _: v1::GetIdentityRequest| Ok(v1::GetIdentityResponse::default()));
    answers.unary(|ledger, _: v1::GetStatusRequest| {
        Ok(v1::GetStatusResponse {
            ledger_id: LEDGER_ID.into(),
            release_in_use: RELEASE_MIN,
            invoices: vec![v1::StatusCount {
                status: ledger.status.into(),
                count: ledger.invoices,
            }],
            ..Default::default()
        })
    });
    answers.unary(|_, _: v1::GetLedgerRequest| {
        Ok(v1::GetLedgerResponse {
            charges_allowed: true,
            ..Default::default()
        })
    });
}

fn answer_about_invoices(answers: &mut Answers<LargeLedger>) {
    answers.unary(|ledger, request: v1::GetBalancesRequest| {
        let ids = request.invoice_ids.iter();
        let numbers = ids.filter_map(|id| ledger.number(id, "inv-"));
        Ok(v1::GetBalancesResponse {
            invoices: numbers.map(|number| ledger.balance(number)).collect(),
        })
    });
    answers.unary(|ledger, request: v1::ListBalancesRequest| {
        let list = request.list.unwrap_or_default();
        let after: u64 = list.page_token.parse().unwrap_or(0);
        let last = ledger.invoices.min(after + u64::from(list.page_size));
        let mut page = v1::ListBalancesResponse {
            invoices: (after + 1..=last).map(|nth| ledger.balance(nth)).collect(),
            ..Default::default()
        };
        if last < ledger.invoices {
            page.next_page_token = last.to_string();
        }
        Ok(page)
    });
    answers.unary(|_, _: v1::FindInvoicesRequest| Ok(v1::ListInvoicesResponse::default()));
    answers.unary(|ledger, request: v1::FindInvoiceIdsRequest| {
        let mut response = v1::FindInvoiceIdsResponse::default();
        for (name_index, name) in (0..).zip(&request.names) {
            if let Some(number) = ledger.number(name, "pay-")
                && ledger.status == InvoiceStatus::Paid
            {
                response.found.push(v1::find_invoice_ids_response::Found {
                    name_index,
                    invoice_id: invoice_id(number),
                });
            }
        }
        Ok(response)
    });
    answers.unary(|_, _: v1::ReportPaymentRequest| {
        let mut response = v1::ChargeStateResponse::default();
        response.state.get_or_insert_default();
        Ok(response)
    });
}

fn answer_about_audit_log(answers: &mut Answers<LargeLedger>) {
    answers.unary(|ledger, request: v1::GetInvoiceHistoryRequest| {
        let number = ledger.number(&request.invoice_id, "inv-").expect("its id");
        let last = number * HISTORY.len() as u64;
        let indexes = last + 1 - HISTORY.len() as u64..=last;
        Ok(v1::GetInvoiceHistoryResponse {
            records: indexes.map(|index| ledger.record(index)).collect(),
            next_page_token: String::new(),
        })
    });
    answers.server_streaming(|ledger, request: v1::ReadAuditLogRequest| {
        let first = request.from_index.max(1);
        let mut last = ledger.invoices * HISTORY.len() as u64 + ledger.lease_records;
        if request.limit > 0 {
            last = last.min(first + request.limit - 1);
        }
        let ledger = ledger.clone();
        let responses = (first..=last).map(move |index| {
            ledger.records_sent.fetch_add(1, Ordering::Relaxed);
            let record = Some(ledger.record(index));
            Ok(v1::ReadAuditLogResponse { record })
        });
        Ok(stream::iter(responses).boxed())
    });
}
