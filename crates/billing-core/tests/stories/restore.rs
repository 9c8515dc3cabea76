//! A ledger that is restored from a backup, also more than once: which commands it accepts, and
//! that it never grants a token twice.

use billing_core::*;

use crate::check::Play;

/// The token of the current lease on inv-7.
fn token(play: &Play) -> FencingToken {
    let lease = play.view("inv-7").and_then(|view| view.lease);
    lease.expect("inv-7 is leased").token
}

/// A ledger whose longest TTL is the shortest there is, and its first token.
fn bootstrapped() -> (Play, FencingToken) {
    let mut play = Play::new(Config::default(), 1, false);
    play.tell("0s  op bootstraps L for 1s, no prior charges => bootstrapped L");
    play.ask(1, "ana acquires inv-7 for 1s");
    let first = token(&play);
    (play, first)
}

/// Restores `backup` when the wall clock shows `wall_ms`, and returns the ledger with its first new
/// token. ClusterTime goes on from the backup.
fn restore_and_acquire(backup: &Play, wall_ms: u64) -> (Play, FencingToken) {
    let mut play = backup.clone();
    play.ledger.await_restore();
    let now_ms = play.ledger.now().0;
    play.tell(&format!("0s  wall is {}ms ahead", wall_ms - now_ms));
    assert_eq!(play.ask(now_ms, "op restores"), "restored L");
    assert_eq!(play.ledger.grants_in_ms(), 1_000, "the longest TTL");
    let answer = play.ask(now_ms + 1_000, "ana acquires inv-7 for 1s");
    assert!(answer.starts_with("token"), "{answer}");
    let granted = token(&play);
    (play, granted)
}

#[test]
fn a_ledger_that_awaits_its_restore_refuses_every_other_command() {
    let (mut play, first) = bootstrapped();
    play.ledger.await_restore();
    assert!(play.ledger.awaits_restore());
    for command in [
        "ana acquires inv-7 for 1s",
        &format!("ana releases inv-7 with token {}", first.0),
        "op allows charges",
        "ana keeps alive",
    ] {
        let answer = play.ask(5, command);
        assert_eq!(
            answer, "refused: the ledger is not bootstrapped",
            "{command}"
        );
    }
    assert_eq!(token(&play), first);
    assert_eq!(play.ask(6, "op restores"), "restored L");
    assert!(!play.ledger.awaits_restore());
    assert_eq!(play.ledger.leases_count(), 0, "the restore ends all leases");
    assert!(!play.ledger.charges_allowed());
}

#[test]
fn a_backup_that_is_restored_twice_grants_no_token_twice() {
    let (backup, first) = bootstrapped();
    // The first restore takes place after this time, and the second one when the first has granted a
    // lease.
    for lost_after_ms in [10, 1_000, 3_600_000] {
        let (one, granted) = restore_and_acquire(&backup, lost_after_ms);
        assert!(granted > first);
        let (_, again) = restore_and_acquire(&backup, lost_after_ms + 1_001);
        assert!(
            again > granted,
            "lost after {lost_after_ms} ms: token {again} is not above {granted}"
        );
        let (_, nested) = restore_and_acquire(&one, lost_after_ms + 1_002);
        assert!(nested > granted);
    }
}
