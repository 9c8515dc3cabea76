//! Tests that need private state: each invariant detects a damaged ledger, snapshots are complete,
//! and clones do not change.

pub(crate) mod audit_records;
mod carried_records;
pub(crate) mod damage;
mod new_invoices;
mod packing;
mod search_keys;

use std::collections::BTreeSet;
use std::fmt::Debug;
use std::str::FromStr;
use std::sync::Arc;

use billing_leases::Proof;

use self::damage::in_slot;
use super::attempt::attempts::open_attempt;
use super::lease::end_lease_by_command;
use super::money::journal::open_journal;
use super::query::reads::InvoiceFilter;
use super::record::AuditLog;
use super::record::{Invoice, Phase};
use super::*;
use crate::audit::{CHAIN_START, chain_hash, verify_chain};
use crate::command::{Command, *};
use crate::currency::Currency;
use crate::entry::EntryKind;
use crate::ids::{
    AmountMinor, AttemptNumber, ClaimMax, ClusterTime, FencingToken, InvoiceId, Priority,
    RequestId, Seq, SessionId, Stamp, TtlMs, WaitMs, WallTime,
};
use crate::limits::{AUDIT_CHUNK_RECORDS, PAGE_MAX};
use crate::rejection::Rejection;
use crate::release::RELEASE;
use crate::reply::{AttemptState, InvoiceStatus, Reply};

fn stamp(ms: u64) -> Stamp {
    Stamp {
        base: ClusterTime(0),
        elapsed_ms: ms,
        wall: WallTime(1_790_000_000_000 + ms),
        wall_jumped_ms: 0,
    }
}

pub(crate) fn text<T: FromStr<Err: Debug>>(text: &str) -> T {
    text.parse().expect("within its bounds")
}

fn id(invoice: &str) -> InvoiceId {
    text(invoice)
}

const ANA: SessionId = SessionId::new([1; 16]);

fn apply_one(ledger: &mut Ledger, ms: u64, command: Command) -> Result<Reply, Rejection> {
    let applied = ledger.apply(stamp(ms), &[(text("tester"), command)]);
    applied.results.into_iter().next().unwrap()
}

fn acquire(seq: u64, invoice: &str, wait_ms: u64) -> Command {
    Command::AcquireLease(AcquireLease {
        invoice: id(invoice),
        requester: Requester::Session {
            session: ANA,
            seq: Seq::new(seq).unwrap(),
            done_below: 0,
            ttl: TtlMs::new(200_000).ok(),
        },
        wait: WaitMs::new(wait_ms).unwrap(),
    })
}

fn claim(seq: u64) -> Command {
    Command::ClaimInvoices(ClaimInvoices {
        session: ANA,
        seq: Seq::new(seq).unwrap(),
        done_below: 0,
        max: ClaimMax::new(2).unwrap(),
    })
}

fn submit(invoice: &str) -> Command {
    Command::SubmitInvoice(SubmitInvoice {
        invoice: id(invoice),
        customer: text("cus-1"),
        amount: AmountMinor::new(500).unwrap(),
        currency: Currency::new("EUR").unwrap(),
        due_at: None,
        priority: Priority::default(),
    })
}

fn with_status(status: InvoiceStatus) -> InvoiceFilter {
    InvoiceFilter {
        status: Some(status),
        ..InvoiceFilter::default()
    }
}

pub(crate) fn bootstrapped(config: Config) -> Ledger {
    let mut ledger = Ledger::new(config);
    let bootstrap = Bootstrap {
        ledger_id: text("L"),
        no_prior_charges: true,
    };
    apply_one(&mut ledger, 0, Command::Bootstrap(bootstrap)).unwrap();
    ledger
}

/// The commands that make the ledger [`busy`].
pub(crate) fn busy_commands() -> Vec<Command> {
    let first_token = bootstrapped(Config::default()).token_last().0;
    let implicit = |request, invoice, wait_ms| {
        Command::AcquireLease(AcquireLease {
            invoice: id(invoice),
            requester: Requester::Implicit {
                request: RequestId::new([request; 16]),
                holder: text("ben"),
                ttl: TtlMs::new(200_000).unwrap(),
            },
            wait: WaitMs::new(wait_ms).unwrap(),
        })
    };
    let mut commands = vec![
        Command::OpenSession(OpenSession {
            session: ANA,
            holder: text("ana"),
            ttl: TtlMs::new(300_000).unwrap(),
        }),
        Command::CloseSession(CloseSession {
            session: SessionId::new([9; 16]),
        }),
        claim(20), // Nothing is due yet.
        Command::PauseProvider(PauseProvider {
            provider: text("other"),
            paused: true,
            reason: text("an outage"),
        }),
    ];
    let invoices = [
        "charging", "doubtful", "paid", "failed", "pending", "leased",
    ];
    commands.extend(invoices.map(submit));
    let terms = Arc::new(Terms {
        sticky: true,
        can_look_up: true,
        ..Terms::manual()
    });
    for (seq, invoice) in (1..).zip(&invoices[..4]) {
        let token = FencingToken(first_token + seq);
        commands.push(acquire(seq, invoice, 0));
        commands.push(Command::BeginCharge(BeginCharge {
            invoice: id(invoice),
            token,
            terms: Arc::clone(&terms),
        }));
        commands.push(Command::AttachProviderObject(AttachProviderObject {
            invoice: id(invoice),
            token,
            object: text("pi_1"),
        }));
        let outcome = match *invoice {
            "doubtful" => AttemptOutcome::Unknown { detail: None },
            "paid" => AttemptOutcome::charged("ch-1").unwrap(),
            "failed" => AttemptOutcome::NotCharged(Box::new(NotCharged {
                code: text("stolen"),
                reason: Some(text("the card was stolen")),
                finality: Finality::Sticky,
                retry: Retry::Never,
            })),
            _ => continue, // Its attempt stays open.
        };
        commands.push(Command::SettleCharge(Box::new(SettleCharge {
            invoice: id(invoice),
            token,
            key: text(&format!("L.1.{invoice}")),
            outcome,
        })));
    }
    commands.extend([
        acquire(5, "leased", 0),
        acquire(6, "plain", 0),
        acquire(7, "leased", 60_000),
        implicit(2, "leased", 60_000),
        implicit(3, "leased", 0),
        implicit(4, "free", 0),
        Command::ReleaseLease(ReleaseLease::ByToken {
            invoice: id("free"),
            token: FencingToken(first_token + 7),
        }),
    ]);
    commands
}

/// A ledger with most kinds of invoices, open and ended sessions, answers and waiters.
pub(crate) fn busy() -> Ledger {
    let mut ledger = bootstrapped(Config::default());
    for command in busy_commands() {
        let told = apply_one(&mut ledger, 5, command);
        assert!(
            matches!(told, Ok(_) | Err(Rejection::HeldByOther { .. })),
            "{told:?}"
        );
    }
    ledger.rehash_stale();
    assert_eq!(ledger.check_invariants(), Ok(()));
    ledger
}

/// [`busy`] under the newest release, with a part payment of two invoices.
fn with_balances() -> Ledger {
    let mut ledger = busy();
    let start = FinishUpgrade {
        release: RELEASE,
        settled_kept: u32::MAX,
        audit_kept: u32::MAX,
    };
    apply_one(&mut ledger, 5, Command::StartRelease(start)).unwrap();
    for invoice in ["pending", "charging"] {
        let mut transfer = RecordEntry::new(&id(invoice), &text("t1"), EntryKind::Transfer);
        transfer.amount = AmountMinor::new(100).ok();
        apply_one(&mut ledger, 5, Command::RecordEntry(Box::new(transfer))).unwrap();
    }
    ledger.rehash_stale();
    ledger
}

/// Damages a copy of the busy ledger, and expects this invariant to notice.
#[track_caller]
fn detects(rule: &str, break_it: impl FnOnce(&mut Ledger)) {
    let mut ledger = busy();
    break_it(&mut ledger);
    match ledger.check_invariants() {
        Err(broken) => assert_eq!(broken.rule, rule, "{broken}"),
        Ok(()) => panic!("no invariant detected the damage"),
    }
}

/// Like [`detects`], for damage to one invoice.
#[track_caller]
fn detects_in(invoice: &str, rule: &str, break_it: impl FnOnce(&mut Invoice)) {
    detects(rule, |ledger| {
        let damaged = ledger.invoices.get_mut(&id(invoice)).unwrap();
        break_it(Arc::make_mut(damaged));
    });
}

#[test]
fn i1_detects_two_open_attempts_and_a_paid_invoice_without_exactly_one_charge() {
    detects_in(
        "charging",
        "I1",
        in_slot(|slot| {
            let mut second = slot.attempts[0].clone();
            second.number = AttemptNumber::new(2).unwrap();
            slot.number_last = 2;
            slot.attempts.push(second);
        }),
    );
    detects_in("paid", "I1", in_slot(|slot| slot.attempts.clear()));
    detects_in("pending", "I1", |invoice| invoice.phase = Phase::Paid);
}

#[test]
fn i2_detects_leases_sessions_queues_and_indexes_that_disagree() {
    detects_in("charging", "I2", in_slot(|slot| slot.lease = None));
    detects_in("leased", "I2", |invoice| invoice.phase = Phase::Failed);
    detects("I2", |ledger| {
        // Its waiters are not served.
        ledger.with_existing_invoice(&id("leased"), end_lease_by_command);
    });
    let without_queue = in_slot(|_| {});
    detects_in("leased", "I2", without_queue);
    detects("I2", |ledger| {
        assert!(ledger.index.due.len() > 0);
        ledger.index.due = Default::default();
    });
    detects("I2", |ledger| {
        ledger.index.counts[InvoiceStatus::Paid as usize] += 1
    });
}

#[test]
fn i3_detects_a_token_that_was_never_granted_or_belongs_to_two_leases() {
    detects_in(
        "pending",
        "I3",
        in_slot(|slot| slot.token_last = FencingToken(u64::MAX)),
    );
    let token = busy().invoice(&id("plain")).unwrap().lease_token();
    detects_in(
        "charging",
        "I3",
        in_slot(|slot| {
            slot.token_last = token;
            slot.lease.as_mut().unwrap().token = token;
        }),
    );
    detects_in(
        "charging",
        "I3",
        in_slot(|slot| slot.lease.as_mut().unwrap().token.0 -= 1),
    );
}

#[test]
fn i4_detects_a_missed_deadline_and_a_time_that_went_back() {
    detects("I4", |ledger| ledger.cx.scalars.now = ClusterTime(400_000));
    let ledger = busy();
    assert_eq!(
        ledger
            .check_touched(ClusterTime(6))
            .map_err(|broken| broken.rule),
        Err("I4")
    );
}

#[test]
fn i5_detects_an_attempt_that_ended_without_sufficient_evidence() {
    detects_in(
        "failed",
        "I5",
        in_slot(|slot| slot.attempts[0].proof = None),
    );
    detects_in(
        "doubtful",
        "I5",
        in_slot(|slot| {
            // Much too early for a look-up to count.
            let at = ClusterTime(5);
            let wall = WallTime(1_790_000_000_005);
            slot.attempts[0].state = AttemptState::Cancelled;
            slot.attempts[0].proof = Some(Proof::LookedUp {
                granted_at: at,
                granted_wall: wall,
            });
        }),
    );
    detects_in(
        "failed",
        "I5",
        in_slot(|slot| {
            slot.attempts[0].proof = Some(Proof::Declined {
                finality: Finality::Object,
                object: None,
            });
        }),
    );
}

#[test]
fn i6_detects_an_attempt_number_that_could_be_reused() {
    detects_in("charging", "I6", in_slot(|slot| slot.number_last = 0));
}

#[test]
#[should_panic(expected = "only while PROCESSING")]
fn i6_detects_a_second_attempt_beside_an_open_one() {
    let mut ledger = busy();
    // `begin` checks it too. This calls the second check directly.
    let token = ledger.invoice(&id("charging")).unwrap().lease_token();
    let terms = Arc::new(Terms::manual());
    let begin = BeginCharge {
        invoice: id("charging"),
        token,
        terms,
    };
    let _ = ledger.on_record(&begin.invoice, &begin, |ledger, invoice, begin| {
        open_attempt(ledger, invoice, begin, AmountMinor::new(1).unwrap())
    });
}

#[test]
fn i9_detects_a_field_that_another_node_may_not_know() {
    detects_in("paid", "I9", |invoice| {
        invoice.extension.copy = Some(id("other"))
    });
    detects_in(
        "paid",
        "I9",
        in_slot(|slot| slot.attempts[0].extension.began_at = Some(WallTime(7))),
    );
}

#[test]
fn extensions_are_hashed_and_survive_a_snapshot_and_the_archive() {
    let paid = id("paid");
    let mut ledger = busy();
    let finish = FinishUpgrade {
        release: RELEASE,
        settled_kept: 1,
        audit_kept: u32::MAX,
    };
    apply_one(&mut ledger, 5, Command::StartRelease(finish)).unwrap();
    let mut hashes = BTreeSet::from([ledger.state_hash()]);
    let changes: [fn(&mut Invoice); 3] = [
        |invoice| invoice.extension.copy = Some(id("other")),
        |invoice| invoice.extension.rises_asked = Some(0),
        |record| in_slot(|slot| slot.attempts[0].extension.began_at = Some(WallTime(7)))(record),
    ];
    for change in changes {
        ledger.with_existing_invoice(&paid, |_, invoice| change(invoice.change()));
        assert!(hashes.insert(ledger.state_hash()));
    }
    ledger.end_changes();
    let check = |ledger: &Ledger| {
        let invoice = ledger.invoice(&paid).unwrap();
        assert_eq!(invoice.extension.copy, Some(id("other")));
        assert_eq!(invoice.extension.rises_asked, Some(0));
        assert_eq!(
            invoice.slot.attempts()[0].extension.began_at,
            Some(WallTime(7))
        );
    };

    let mut snapshot = Vec::new();
    ledger.write_to(&mut snapshot).unwrap();
    let mut ledger = Ledger::read_from(&mut snapshot.as_slice()).unwrap();
    check(&ledger);

    ledger.archive.totals.kept = 0;
    let archived = ledger.apply(stamp(5), &[]).archived.remove(0);
    assert_eq!(archived.invoice, paid);
    let view = ledger.archived_view(&archived.record).unwrap();
    assert_eq!(view.extension.rises_asked, Some(0));
    let longer = [archived.record.as_slice(), &[0]].concat();
    assert_eq!(ledger.archived_view(&longer), None);

    ledger.archive.totals.kept = 1;
    let records = vec![ArchivedRecord {
        number: archived.number,
        record: archived.record,
    }];
    let mut transfer = RecordEntry::new(&paid, &text("t1"), EntryKind::Transfer);
    transfer.amount = AmountMinor::new(100).ok();
    let with = WithRecords {
        records,
        command: Command::RecordEntry(Box::new(transfer)),
    };
    apply_one(&mut ledger, 5, Command::WithRecords(Box::new(with))).unwrap();
    check(&ledger);
    assert_eq!(ledger.check_invariants(), Ok(()));
}

#[test]
fn i10_detects_a_status_or_an_attempt_that_contradicts_the_balance() {
    let detects_in = |invoice: &str, break_it: fn(&mut Invoice)| {
        let mut ledger = with_balances();
        assert_eq!(ledger.check_invariants(), Ok(()));
        break_it(Arc::make_mut(
            ledger.invoices.get_mut(&id(invoice)).unwrap(),
        ));
        let broken = ledger.check_invariants().map_err(|broken| broken.rule);
        assert_eq!(broken, Err("I10"));
    };
    detects_in("pending", |invoice| invoice.phase = Phase::Paid);
    detects_in("pending", |invoice| open_journal(invoice).truncate(1));
    detects_in("charging", |record| {
        in_slot(|slot| slot.attempts[0].state = AttemptState::Open)(record)
    });
}

#[test]
fn i7_detects_a_record_that_changed_without_the_hash() {
    detects_in("pending", "I7", |invoice| invoice.retries = 3);
}

pub(crate) fn bytes(ledger: &Ledger) -> Vec<u8> {
    let mut bytes = Vec::new();
    ledger.write_to(&mut bytes).unwrap();
    bytes
}

fn read_back(mut bytes: &[u8]) -> Result<Ledger, BadSnapshot> {
    let read = Ledger::read_from(&mut bytes)?;
    assert!(bytes.is_empty(), "it was read to its end");
    Ok(read)
}

#[test]
fn a_ledger_read_from_a_snapshot_behaves_the_same() {
    let mut ledger = busy();
    let mut back = read_back(&bytes(&ledger)).unwrap();
    assert_eq!(back.state_hash(), ledger.state_hash());
    for (ms, seq) in [(6, 8), (60_010, 9), (200_010, 10), (400_000, 11)] {
        let batch = [(text("tester"), claim(seq))];
        assert_eq!(
            back.apply(stamp(ms), &batch),
            ledger.apply(stamp(ms), &batch),
            "at {ms}"
        );
        // Both functions give the same hash, also when repeated.
        assert_eq!(back.state_hash_kept(), ledger.state_hash(), "at {ms}");
        assert_eq!(back.state_hash(), ledger.state_hash(), "at {ms}");
    }
}

#[test]
fn a_clone_does_not_change_with_the_ledger() {
    let mut ledger = busy();
    let then = (ledger.clone(), ledger.state_hash(), bytes(&ledger));
    for n in 0..500 {
        apply_one(&mut ledger, 6, submit(&format!("later-{n}"))).unwrap();
    }
    apply_one(&mut ledger, 500_000, Command::Tick).unwrap();
    assert_ne!(ledger.state_hash(), then.1);
    assert_eq!(then.0.state_hash(), then.1);
    assert_eq!(bytes(&then.0), then.2);
    assert_eq!(then.0.check_invariants(), Ok(()));
}

#[test]
#[ignore = "long"]
fn every_flipped_bit_and_every_cut_makes_a_snapshot_unreadable() {
    let good = bytes(&with_balances());
    for cut in 0..good.len() {
        assert!(read_back(&good[..cut]).is_err(), "cut at {cut}");
    }
    for at in 0..good.len() {
        let mut flipped = good.clone();
        flipped[at] ^= 1 << (at % 8);
        assert!(read_back(&flipped).is_err(), "flipped at {at}");
    }
}

#[test]
fn a_snapshot_of_a_newer_format_says_what_to_do() {
    let mut newer = bytes(&with_balances());
    assert_eq!(newer[..2], [13, 0], "the format comes first");
    newer[0] = 14;
    let refused = read_back(&newer).err().map(|refused| refused.to_string());
    assert_eq!(
        refused.as_deref(),
        Some("the snapshot has format 14, this binary reads up to 13: use a newer binary")
    );
}

#[test]
fn a_snapshot_of_the_first_release_can_be_read() {
    let mut ledger = bootstrapped(Config::default());
    apply_one(&mut ledger, 1, submit("pending")).unwrap();
    let mut released = bytes(&ledger);
    // Without notes, the formats 5 and 6 differ only in their number.
    released[..2].copy_from_slice(&[5, 0]);
    let read = read_back(&released).expect("format 5 is read");
    assert_eq!(read.state_hash(), ledger.state_hash());
}

#[test]
fn a_change_anywhere_in_the_audit_log_is_found() {
    let ledger = busy();
    let (records, anchor) = ledger.audit(0, 1_000);
    assert_eq!(
        (anchor, records.len() as u64),
        (CHAIN_START, ledger.audit_last_index())
    );
    assert_eq!(verify_chain(&records, anchor), Ok(ledger.cx.audit.head()));
    for nth in 0..records.len() {
        let mut forged = records.clone();
        forged[nth].actor = text("somebody else");
        assert!(verify_chain(&forged, anchor).is_err(), "record {nth}");
        let mut shorter = records.clone();
        shorter.remove(nth);
        let last = nth + 1 == records.len();
        assert_eq!(
            verify_chain(&shorter, anchor).is_ok(),
            last,
            "without record {nth}"
        ); // Only the hash of the newest record shows that the last one is missing.
    }
}

#[test]
fn the_audit_log_drops_whole_chunks_and_keeps_the_chain() {
    let config = Config {
        audit_records_max: 2 * AUDIT_CHUNK_RECORDS,
        ..Config::default()
    };
    let mut ledger = bootstrapped(config);
    for n in 0..2 * AUDIT_CHUNK_RECORDS + 10 {
        apply_one(&mut ledger, 1, submit(&format!("inv-{n}"))).unwrap();
    }
    let first = ledger.audit_first_index();
    assert_eq!(first, AUDIT_CHUNK_RECORDS as u64 + 1);
    let (records, anchor) = ledger.audit(0, 1_000);
    assert_eq!(records[0].index, first);
    assert!(verify_chain(&records, anchor).is_ok() && verify_chain(&records, CHAIN_START).is_err());
    assert!(
        ledger.history(&id("inv-0")).is_empty(),
        "its record was dropped"
    );
    let history = ledger.history(&id("inv-2000"));
    assert_eq!(
        history
            .iter()
            .map(|record| record.what.word())
            .collect::<Vec<_>>(),
        ["submitted"]
    );
    let back = read_back(&bytes(&ledger)).unwrap();
    assert_eq!(
        (back.audit_first_index(), back.state_hash()),
        (first, ledger.state_hash())
    );
}

#[test]
fn pages_contain_every_record_once_and_match_the_counts() {
    let ledger = busy();
    for (status, count) in ledger.counts() {
        let mut seen = 0;
        let mut after = None;
        loop {
            let page = ledger.invoices(&with_status(status), after.as_ref(), 1);
            assert!(page.rows.iter().all(|view| view.status == status));
            seen += page.rows.len() as u64;
            after = page.more_after;
            if after.is_none() {
                break;
            }
        }
        assert_eq!(seen, count, "{status}");
    }
    let leases = ledger.leases(None, None, 10);
    assert_eq!(
        leases
            .rows
            .iter()
            .map(|lease| lease.invoice.as_str())
            .collect::<Vec<_>>(),
        ["charging", "leased", "plain"]
    );
    assert_eq!(
        ledger.leases(None, Some(&id("charging")), 1).rows[0].invoice,
        id("leased")
    );
    assert_eq!(ledger.leases_count(), 3);
    assert_eq!(ledger.in_doubt(None, 10).len(), 1);
}

#[test]
fn a_search_without_results_reads_one_page_at_a_time() {
    let mut ledger = bootstrapped(Config::default());
    let all = 2 * PAGE_MAX + 10;
    for n in 0..all {
        apply_one(&mut ledger, 1, submit(&format!("inv-{n:05}"))).unwrap();
    }
    let mut looks = 0;
    let mut after = None;
    loop {
        let page = ledger.invoices(&with_status(InvoiceStatus::Paid), after.as_ref(), 10);
        assert!(page.rows.is_empty());
        looks += 1;
        after = page.more_after;
        let Some(last) = &after else { break };
        assert_eq!(*last, id(&format!("inv-{:05}", looks * PAGE_MAX - 1)));
    }
    assert_eq!(looks, 3);
}

#[test]
fn the_audit_log_hashes_what_it_keeps() {
    let record = busy().cx.audit.get(7).unwrap();
    let mut log = AuditLog::starting_at(7, CHAIN_START);
    log.push(&record.fields(), usize::MAX);
    let kept = log.get(7).expect("it was just pushed");
    assert_eq!(kept.hash, chain_hash(&CHAIN_START, &record.canonical()));
    assert_eq!(kept.canonical(), record.canonical());
}
