//! The answers of the testkit's fake server to `billingctl`. The invoice id in a request selects
//! the answer.

#![allow(clippy::result_large_err, reason = "tonic's own error type")]

mod balances;
mod cluster;
mod collection;
mod invoices;
mod journal;
mod leases;
mod names;

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use billing_core::{
    AmountMinor, AttemptNumber, AuditEvent, AuditRecord, CHAIN_START, ClusterTime, FencingToken,
    HolderId, IdempotencyKey, InvoiceId, Reference, Rejection, SessionId, WallTime, chain_hash,
};
use billing_proto::{
    convert::timestamp,
    status::{not_applied, outcome_unknown, refused},
    v1,
};
use billing_testkit::fake::{Answers, FakeServer, Fault};
use futures::{StreamExt, stream};
use prost_types::Timestamp;
use tonic::Status;

/// The time on the tests' wall clock.
pub const NOW_MS: u64 = 1_795_366_800_000;
pub const TOKEN: u64 = (NOW_MS << 20) + 7;
const SESSION: [u8; 16] = [0xab; 16];
const DUE: Timestamp = Timestamp {
    seconds: 1_796_083_200,
    nanos: 0,
};
/// The tests' clock advances only while all tasks wait. Without a delay, `bench` would never end.
const ACQUIRE_DELAY: Duration = Duration::from_millis(100);

/// How the fake cluster answers.
#[derive(Clone, Debug, Default)]
pub struct Script {
    /// Addresses of the nodes. The first node is node 1 and leads.
    pub nodes: Vec<&'static str>,
    /// The last node's state hash differs and its clock alarm is on. Backups are cut short.
    pub faulty: bool,
    /// How far the header of a backup and its last log entry are in the future.
    pub backup_days_ahead: (u64, u64),
    /// The pause before each part of a backup, except for its header.
    pub backup_pause: Duration,
    /// Index of an audit record whose shown text differs from the hashed one.
    pub forged_record: Option<u64>,
    /// The client gets no answer when it withdraws a request.
    pub withdrawals_unanswered: bool,
    /// Every problem that `doctor` looks for is present on some node.
    pub unhealthy: bool,
    /// Node 4 is a lagging learner, and nothing listens at its address.
    pub lagging_learner: bool,
    /// Node 9 was just added. It copies more of the log with each status request.
    pub joining_node: bool,
    /// There is no leader.
    pub leaderless: bool,
    /// The nodes are of version 0.7.
    pub old_nodes: bool,
    /// Today's nodes have started on the data of 0.7, and wait for node 4, which is down.
    pub upgrade_waits: bool,
    /// The invoices of `collection.rs` need a person.
    pub needs: bool,
    /// Each node says in so many of its first status answers that it is not ready.
    pub not_ready_answers: u64,
}

impl Script {
    pub fn three_nodes() -> Script {
        Script {
            nodes: vec!["127.0.0.1:7101", "127.0.0.1:7102", "127.0.0.1:7103"],
            ..Script::default()
        }
    }

    /// New nodes that follow this script.
    pub fn server(&self) -> FakeServer {
        let mut server = FakeServer::default();
        let transfers = Arc::default();
        for (address, id) in self.nodes.iter().zip(1..) {
            let mut answers = Answers::new(Node {
                id,
                script: self.clone(),
                status_requests: Arc::default(),
                transfers: Arc::clone(&transfers),
            });
            cluster::answer(&mut answers);
            if !self.old_nodes && !self.upgrade_waits {
                leases::answer(&mut answers);
                invoices::answer(&mut answers);
                balances::answer(&mut answers);
                journal::answer(&mut answers);
                collection::answer(&mut answers);
            }
            server.add_node(address, answers);
        }
        let delay = Fault::Delay(ACQUIRE_DELAY);
        server.calls.fail_always("AcquireLease", Some(delay));
        server
    }
}

/// A fake node.
#[derive(Clone)]
struct Node {
    id: u64,
    script: Script,
    /// Number of status requests. A joining node catches up with it.
    status_requests: Arc<AtomicU64>,
    /// The reference that was recorded for each invoice. All nodes share it.
    transfers: Arc<Mutex<BTreeMap<String, String>>>,
}

fn invoice_id(id: &str) -> InvoiceId {
    InvoiceId::new(id).expect("the script's ids are within bounds")
}

/// Returns the error that the script has for an invoice id, if any.
fn scripted_error(id: &str) -> Result<(), Status> {
    let invoice = || invoice_id(id);
    match id {
        "inv-held" => Err(refused(&Rejection::HeldByOther {
            invoice: invoice(),
            holder: HolderId::new("ben").expect("a name"),
            expires_in_ms: 12_345,
        })),
        "inv-stale" => Err(refused(&Rejection::StaleToken {
            presented: FencingToken(5),
            current: FencingToken(9),
        })),
        "inv-nobody" => Err(refused(&Rejection::NotFound { invoice: invoice() })),
        "inv-paid" => Err(refused(&Rejection::AlreadyPaid {
            invoice: invoice(),
            reference: Reference::new("pi_123").expect("a reference"),
        })),
        "inv-lost" => Err(outcome_unknown("the leader went away before it answered")),
        "inv-leaderless" => Err(not_applied("no leader is known")),
        "" => Err(refused(&Rejection::InvalidArgument {
            field: "invoice_id".into(),
            bound: "1..=128 bytes of visible text without a space at either end".into(),
        })),
        _ => Ok(()),
    }
}

fn lease(id: &str) -> v1::Lease {
    v1::Lease {
        invoice_id: id.to_owned(),
        token: TOKEN,
        holder: "ana@desk".into(),
        session_id: SESSION.to_vec(),
        expires_in_ms: 29_500,
    }
}

fn attempt(id: &str, state: v1::AttemptState) -> v1::ChargeAttempt {
    v1::ChargeAttempt {
        number: 2,
        idempotency_key: format!("demo.2.{id}"),
        token: TOKEN,
        send_within_ms: 240_000,
        provider_object: "pi_3MtwBw".into(),
        taken_over: true,
        state: state.into(),
        terms: Some(terms()),
        look_up_in_ms: 0,
        withdrawn: false,
    }
}

/// The invoices that a list returns.
const INVOICES: [&str; 11] = [
    "inv-1",
    "inv-2",
    "inv-3",
    "inv-4",
    "inv-5",
    "inv-6",
    "inv-failed",
    "inv-late",
    "inv-refunded",
    "inv-silent",
    "inv-waits",
];

/// The scripted state of an invoice. It is the same in every answer.
fn state(id: &str) -> v1::GetInvoiceResponse {
    use v1::InvoiceStatus as S;
    let status = match id {
        "inv-2" | "inv-charging" => S::Charging,
        "inv-3" => S::InDoubt,
        "inv-4" => S::Waiting,
        "inv-5" | "inv-review" | "inv-late" | "inv-silent" => S::Review,
        "inv-6" | "inv-settled" => S::Paid,
        "inv-failed" | "inv-forged" | "inv-refunded" => S::Failed,
        "inv-cancelled" | "inv-withdrawn" => S::Cancelled,
        _ => S::Pending,
    };
    let leased = matches!(status, S::Processing | S::Charging);
    let charging = matches!(status, S::Charging | S::InDoubt | S::Waiting) || id == "inv-silent";
    let payments: &[&str] = match (id, status) {
        ("inv-silent", _) => &[],
        ("inv-late", _) => &["bank transfer 9"],
        (_, S::Review) => &["pi_1", "pi_2"],
        ("inv-6", _) => &["pi_6"],
        (_, S::Paid) => &["pi_3MtwBw"],
        _ => &[],
    };
    let note = match (id, status) {
        ("inv-silent", _) => "no answer, and the provider cannot be asked",
        ("inv-late", _) => "charged although cancelled",
        (_, S::Review) => "charged a second time; other charges: pi_2",
        ("inv-refunded", _) => "struck payments: pi_8",
        (_, S::Failed) => "declined: insufficient_funds",
        _ => "",
    };
    let reason = match (id, status) {
        ("inv-forged", _) => "declined\u{1b}[2J\nstatus        PAID",
        ("inv-refunded", _) => "",
        (names::INVOICE, _) => names::REASON,
        ("inv-waits", _) => "customer cus-0042 has no payment method",
        (_, S::InDoubt) => "no answer within 80s",
        (_, S::Failed) => "Your card has insufficient funds. Ask the customer for another card.",
        _ => "",
    };
    v1::GetInvoiceResponse {
        invoice: Some(v1::Invoice {
            invoice_id: id.to_owned(),
            customer_id: match id {
                names::INVOICE => names::CUSTOMER.into(),
                _ => "cus-0042".into(),
            },
            amount_minor: 1_250,
            currency: "EUR".into(),
            due_at: Some(DUE),
            priority: 5,
        }),
        status: status.into(),
        lease: leased.then(|| lease(id)),
        open_attempt: charging.then(|| attempt(id, v1::AttemptState::Open)),
        charge_reference: payments.first().copied().unwrap_or_default().into(),
        charge_references: payments.iter().map(|payment| (*payment).into()).collect(),
        struck_references: match id {
            "inv-refunded" => vec!["pi_8".into()],
            _ => Vec::new(),
        },
        attempts: if charging { 2 } else { payments.len() as u32 },
        applied_index: 4_711,
        note: note.into(),
        next_attempt_in_ms: match (id, status) {
            ("inv-waits", _) => 7_500_000,
            (_, S::InDoubt) => 64_000,
            _ => 0,
        },
        reason: reason.into(),
        last_terms: (!payments.is_empty()).then(terms),
    }
}

fn terms() -> v1::ChargeTerms {
    v1::ChargeTerms {
        provider: "stripe".into(),
        account: "acct_1".into(),
        live: false,
        fingerprint: vec![1, 2, 3],
        valid_for_ms: 300_000,
        in_flight_max_ms: 60_000,
        can_look_up: true,
        sticky: true,
    }
}

/// Audit records with a valid hash chain. The record `forged` shows another detail than was hashed.
fn records(count: u64, forged: Option<u64>) -> Vec<v1::AuditRecord> {
    let events = (1..=count).map(|index| match index % 3 {
        1 => (
            AuditEvent::Submitted {
                customer: "cus-0042".parse().expect("an id"),
                amount: AmountMinor::new(1_250).expect("a sum"),
                currency: "EUR".to_owned().try_into().expect("a currency"),
            },
            None,
        ),
        2 => (
            AuditEvent::Acquired {
                session: SessionId::from_slice(&SESSION).expect("16 bytes"),
                holder: HolderId::new("ana@desk").expect("a name"),
            },
            None,
        ),
        _ => (
            AuditEvent::Begun,
            Some(IdempotencyKey::parse("demo.1.inv-7").expect("a key")),
        ),
    });
    chain("inv-7", events, forged)
}

/// The records of an invoice's events, each of which may have an idempotency key.
fn chain(
    id: &str,
    events: impl Iterator<Item = (AuditEvent, Option<IdempotencyKey>)>,
    forged: Option<u64>,
) -> Vec<v1::AuditRecord> {
    let mut previous = CHAIN_START;
    let mut records = Vec::new();
    for (index, (what, key)) in (1..).zip(events) {
        let mut record = AuditRecord {
            index,
            at: ClusterTime(index * 1_000),
            wall: WallTime(NOW_MS + index * 1_000),
            actor: "worker-1".parse().expect("a name"),
            token: FencingToken(if index % 3 == 1 { 0 } else { TOKEN }),
            what,
            invoice: Some(invoice_id(id)),
            key,
            hash: CHAIN_START,
        };
        let canonical = record.canonical();
        record.hash = chain_hash(&previous, &canonical);
        let is_forged = forged == Some(index);
        records.push(v1::AuditRecord {
            index,
            cluster_time_ms: record.at.0,
            wall_time: Some(timestamp(record.wall)),
            actor: record.actor.to_string(),
            what: record.what.word().into(),
            invoice_id: id.into(),
            token: record.token.0,
            idempotency_key: record
                .key
                .as_ref()
                .map(ToString::to_string)
                .unwrap_or_default(),
            detail: if is_forged {
                "125 EUR owed by cus-0042".into()
            } else {
                record.what.detail()
            },
            previous_hash: previous.to_vec(),
            hash: record.hash.to_vec(),
            canonical,
        });
        previous = record.hash;
    }
    records
}
