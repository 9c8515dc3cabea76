//! An upgrade that lowers the number of audit records in memory.

use billing_core::limits::{AUDIT_CHUNK_RECORDS, AUDIT_RECORDS_KEPT, AUDIT_RECORDS_MAX};
use billing_core::release::{DEBTS, JOURNAL};
use billing_core::{
    Actor, ArchivedAudit, Bootstrap, CHAIN_START, ClusterTime, Command, Config, FinishUpgrade,
    Ledger, PauseProvider, Stamp, WallTime, verify_chain,
};

/// Applies one log entry at `ms`, and returns the chunks that it has archived.
fn apply(ledger: &mut Ledger, ms: u64, commands: Vec<Command>) -> Vec<ArchivedAudit> {
    let stamp = Stamp {
        base: ClusterTime(0),
        elapsed_ms: ms,
        wall: WallTime(1_790_000_000_000 + ms),
        wall_jumped_ms: 0,
    };
    let actor = Actor::ledger();
    let batch: Vec<_> = commands
        .into_iter()
        .map(|command| (actor.clone(), command))
        .collect();
    let applied = ledger.apply(stamp, &batch);
    assert!(applied.results.iter().all(Result::is_ok));
    applied.archived_audit
}

fn start(release: u32, audit_kept: u32) -> Vec<Command> {
    vec![Command::StartRelease(FinishUpgrade {
        release,
        settled_kept: u32::MAX,
        audit_kept,
    })]
}

/// Commands that append 1,000 audit records.
fn thousand_changes() -> Vec<Command> {
    let pause = |nth: usize| {
        Command::PauseProvider(PauseProvider {
            provider: "stripe".parse().unwrap(),
            paused: nth.is_multiple_of(2),
            reason: "a test".parse().unwrap(),
        })
    };
    (0..1_000).map(pause).collect()
}

/// A ledger of this release with a little more than `records` audit records, all in memory.
fn filled(release: u32, records: usize) -> Ledger {
    let mut ledger = Ledger::new(Config::default());
    let bootstrap = Command::Bootstrap(Bootstrap {
        ledger_id: "test".parse().unwrap(),
        no_prior_charges: true,
    });
    apply(&mut ledger, 0, start(release, u32::MAX));
    apply(&mut ledger, 0, vec![bootstrap]);
    for _ in 0..records / 1_000 {
        assert!(apply(&mut ledger, 0, thousand_changes()).is_empty());
    }
    ledger
}

fn in_memory(ledger: &Ledger) -> usize {
    (ledger.audit_last_index() + 1 - ledger.audit_first_index()) as usize
}

#[test]
#[ignore = "long"]
fn a_million_audit_records_leave_the_memory_a_chunk_at_a_time() {
    let mut ledger = filled(DEBTS, AUDIT_RECORDS_MAX - 1_000);
    let mut archived = apply(&mut ledger, 0, start(JOURNAL, AUDIT_RECORDS_KEPT));
    assert!(archived.is_empty());

    // While no time passes, new records only displace as many old ones.
    let before = in_memory(&ledger);
    for _ in 0..5 {
        archived.extend(apply(&mut ledger, 0, thousand_changes()));
        assert!(in_memory(&ledger).abs_diff(before) <= AUDIT_CHUNK_RECORDS);
    }

    let mut snapshot = Vec::new();
    ledger.write_to(&mut snapshot).unwrap();
    let mut restarted = Ledger::read_from(&mut snapshot.as_slice()).unwrap();
    for ms in (0..60_000).step_by(25) {
        let chunks = apply(&mut ledger, ms, vec![Command::Tick]);
        assert!(
            chunks.len() <= usize::from(ms.is_multiple_of(50)),
            "at {ms} ms"
        );
        assert_eq!(apply(&mut restarted, ms, vec![Command::Tick]), chunks);
        archived.extend(chunks);
    }
    assert_eq!(restarted.state_hash(), ledger.state_hash());
    let kept = AUDIT_RECORDS_KEPT as usize;
    assert!((kept - AUDIT_CHUNK_RECORDS..=kept).contains(&in_memory(&ledger)));

    let mut head = CHAIN_START;
    let mut next = 1;
    for chunk in archived {
        let (anchor, records) = ArchivedAudit::read(chunk.first, &chunk.records).unwrap();
        assert_eq!((chunk.first, anchor), (next, head));
        head = verify_chain(&records, anchor).unwrap();
        next += records.len() as u64;
    }
    assert_eq!(ledger.audit_first_index(), next);
    assert_eq!(ledger.audit_hash_before(next), Some(head));
}

#[test]
fn release_4_archives_everything_above_its_bound_at_once() {
    let mut ledger = filled(DEBTS - 1, 10_000);
    assert_eq!(apply(&mut ledger, 0, start(DEBTS, 2_048)).len(), 8);
}
