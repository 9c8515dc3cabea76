//! The time with which a leader stamps log entries: a base in cluster time, taken once per
//! leadership, plus the monotonic time of this process since. No wall clock moves cluster time. See
//! docs/internals/time.md.
//!
//! A *leadership* is one leader's term. A stamp also has the wall clock, which the nodes compare
//! with each other from time to time. A node whose wall clock differs from the majority's corrects
//! its stamps.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use billing_core::{ClusterTime, Stamp, WallTime, rule};
use billing_env::{Clock, MonoTime};
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};

use super::bounds::WALL_OFF_MAX_MS;
use crate::types::LeaderId;

/// How often a wall clock that is off asks for a new comparison.
const DOUBT_EVERY: Duration = Duration::from_secs(5);

/// The cluster time, and this process's clock, at the start of one leadership.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Base {
    leadership: LeaderId,
    time: ClusterTime,
    at: MonoTime,
}

/// Stamps the entries that this node proposes as a leader.
pub struct LeaderClock {
    pub node: u64,
    clock: Arc<dyn Clock>,
    base: Mutex<Option<Base>>,
    /// The leadership that has a base. The proposer waits for it.
    ready: watch::Sender<Option<LeaderId>>,
    /// Added to this machine's wall clock while it differs from a majority's.
    wall_correction_ms: AtomicI64,
    /// The result of the last comparison of wall clocks.
    anchor: Mutex<Option<Anchor>>,
    /// A stamp was so far from the last comparison that the clocks should be compared again.
    doubted: Notify,
}

/// Both clocks of this machine at one instant.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ClockReading {
    wall: WallTime,
    at: MonoTime,
}

#[derive(Debug, Clone, Copy)]
struct Anchor {
    /// The agreed time. Without an agreement, the other time that may be right.
    reading: ClockReading,
    /// No new comparison is asked for before this.
    doubt_from: MonoTime,
}

impl LeaderClock {
    pub fn new(node: u64, clock: Arc<dyn Clock>) -> LeaderClock {
        LeaderClock {
            node,
            clock,
            base: Mutex::default(),
            ready: watch::Sender::new(None),
            wall_correction_ms: AtomicI64::new(0),
            anchor: Mutex::default(),
            doubted: Notify::new(),
        }
    }

    /// Call this after each applied entry, with the `leadership` that wrote it and the ledger's
    /// `time`. At the first entry of a leadership of this node, takes `time` as the base and
    /// announces it on [`LeaderClock::ready`]. Ignores all other entries. Later ones must not move
    /// the base: they are applied after they were stamped, and a new base would lose that time.
    pub fn own_entry_applied(&self, leadership: LeaderId, time: ClusterTime) {
        if leadership.node_id != self.node {
            return;
        }
        let mut base = self.base.lock();
        if !rule!(BaseTakenOncePerLeadership)
            || base.is_none_or(|base| base.leadership != leadership)
        {
            *base = Some(Base {
                leadership,
                time,
                at: self.clock.monotonic(),
            });
            drop(base);
            self.ready.send_replace(Some(leadership));
        }
    }

    /// Forgets the base, so that the next leadership takes a new one. Call this after a snapshot
    /// was installed.
    pub fn discard(&self) {
        *self.base.lock() = None;
        self.ready.send_replace(None);
    }

    /// The stamp for an entry that is proposed now in `leadership`, or `None` before that
    /// leadership has a base. Wakes [`LeaderClock::doubted`] if the wall clock has jumped since the
    /// last comparison.
    pub fn stamp(&self, leadership: LeaderId) -> Option<Stamp> {
        let base = (*self.base.lock()).filter(|base| base.leadership == leadership)?;
        let now = self.clock.monotonic();
        let elapsed = now.since(base.at);
        let wall = self.wall();
        Some(Stamp {
            base: base.time,
            elapsed_ms: u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX),
            wall,
            wall_jumped_ms: self.wall_jumped_ms(wall, now),
        })
    }

    /// The cluster time that an entry would get now, or `None` as for [`LeaderClock::stamp`].
    pub fn time(&self, leadership: LeaderId) -> Option<ClusterTime> {
        let base = (*self.base.lock()).filter(|base| base.leadership == leadership)?;
        let elapsed_ms = self.clock.monotonic().since(base.at).as_millis();
        Some(base.time.plus(elapsed_ms.try_into().unwrap_or(u64::MAX)))
    }

    /// How far `wall` is ahead of the time that the last comparison predicts for now.
    fn wall_jumped_ms(&self, wall: WallTime, now: MonoTime) -> i64 {
        let mut anchor = self.anchor.lock();
        let Some(anchor) = &mut *anchor else {
            return 0;
        };
        let since = now.since(anchor.reading.at);
        let since = u64::try_from(since.as_millis()).unwrap_or(u64::MAX);
        let expected = anchor.reading.wall.plus(since);
        let off_ms = wall.0.abs_diff(expected.0);
        if off_ms > WALL_OFF_MAX_MS && now >= anchor.doubt_from {
            anchor.doubt_from = now + DOUBT_EVERY;
            self.doubted.notify_one();
        }
        let off_ms = i64::try_from(off_ms).unwrap_or(i64::MAX);
        if wall < expected { -off_ms } else { off_ms }
    }

    /// Unix time as this node stamps it: corrected while its own clock differs from a majority's.
    pub fn wall(&self) -> WallTime {
        let correction = self.wall_correction_ms.load(Ordering::Relaxed);
        WallTime(self.clock.wall_ms().saturating_add_signed(correction))
    }

    /// Added to this machine's wall clock. 0 while it agrees with a majority's.
    pub fn wall_correction_ms(&self) -> i64 {
        self.wall_correction_ms.load(Ordering::Relaxed)
    }

    /// Reads the wall clock and the monotonic clock together. Call this before the other nodes are
    /// asked: if the clock is set while they answer, their answers do not apply to the new time.
    pub fn reading(&self) -> ClockReading {
        ClockReading {
            wall: WallTime(self.clock.wall_ms()),
            at: self.clock.monotonic(),
        }
    }

    /// Records a comparison in which a majority agreed: from now on, `correction_ms` is added to
    /// this machine's wall clock. `read` is from before the comparison.
    pub fn correct_wall(&self, correction_ms: i64, read: ClockReading) {
        self.compared_as(correction_ms, correction_ms, read);
    }

    /// Records a comparison without a majority: the right correction is between `low_ms` and
    /// `high_ms`. The node uses the bound that is nearer to its correction so far. Each stamp also
    /// carries the distance to the other bound.
    pub fn doubt_wall(&self, low_ms: i64, high_ms: i64, read: ClockReading) {
        let before = self.wall_correction_ms();
        if before.abs_diff(low_ms) <= before.abs_diff(high_ms) {
            self.compared_as(low_ms, high_ms, read)
        } else {
            self.compared_as(high_ms, low_ms, read)
        }
    }

    fn compared_as(&self, stamped_ms: i64, other_ms: i64, read: ClockReading) {
        let mut anchor = self.anchor.lock();
        self.wall_correction_ms.store(stamped_ms, Ordering::Relaxed);
        *anchor = Some(Anchor {
            reading: ClockReading {
                wall: WallTime(read.wall.0.saturating_add_signed(other_ms)),
                at: read.at,
            },
            doubt_from: if stamped_ms == other_ms {
                read.at
            } else {
                read.at + DOUBT_EVERY
            },
        });
    }

    /// Resolves when the wall clocks should be compared again: a stamp's wall clock was more than
    /// `WALL_OFF_MAX_MS` away from the time that the last comparison predicts.
    pub async fn doubted(&self) {
        self.doubted.notified().await;
    }

    /// Whether the clocks were compared since this process began.
    pub fn compared(&self) -> bool {
        self.anchor.lock().is_some()
    }

    /// Returns a channel with the leadership for which this clock can stamp entries.
    pub fn ready(&self) -> watch::Receiver<Option<LeaderId>> {
        self.ready.subscribe()
    }
}

/// The result of a comparison of wall clocks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WallComparison {
    /// To be added to this machine's wall clock: the distance to the median of all clocks, or 0
    /// within the tolerance.
    Agree { correction_ms: i64 },
    /// Half of the clocks say one time and half another. The right time is between these two
    /// distances.
    Split { low_ms: i64, high_ms: i64 },
}

/// Compares this machine's wall clock with the median of all members'. `offsets` are the other
/// members' clocks minus this one, and `off_max_ms` is the tolerance.
pub fn compare(offsets: &[i64], off_max_ms: u64) -> WallComparison {
    let mut all: Vec<i64> = offsets.iter().copied().chain([0]).collect();
    all.sort_unstable();
    let middle = all.len() / 2;
    let median = if all.len() % 2 == 1 {
        all[middle]
    } else {
        let low_ms = all[middle - 1];
        let high_ms = all[middle];
        if high_ms.abs_diff(low_ms) > off_max_ms && rule!(SplitWallClocksBothCount) {
            return WallComparison::Split { low_ms, high_ms };
        }
        low_ms.midpoint(high_ms)
    };
    let off = median.unsigned_abs() > off_max_ms;
    WallComparison::Agree {
        correction_ms: if off { median } else { 0 },
    }
}

#[cfg(test)]
mod tests {
    use billing_env::{BootTime, BoxFuture};
    use openraft::vote::RaftLeaderId;
    use std::sync::atomic::AtomicU64;

    use super::*;

    /// Monotonic nanoseconds, and how far the wall clock is off in milliseconds.
    #[derive(Default)]
    struct ByHand(AtomicU64, AtomicI64);

    impl ByHand {
        fn advance(&self, by: Duration) {
            self.0.fetch_add(by.as_nanos() as u64, Ordering::Relaxed);
        }
    }

    impl Clock for ByHand {
        fn monotonic(&self) -> MonoTime {
            MonoTime(self.0.load(Ordering::Relaxed))
        }
        fn boottime(&self) -> BootTime {
            BootTime(self.0.load(Ordering::Relaxed))
        }
        fn wall_ms(&self) -> u64 {
            let since_ms = self.0.load(Ordering::Relaxed) / 1_000_000;
            (1_000_000 + since_ms).saturating_add_signed(self.1.load(Ordering::Relaxed))
        }
        fn sleep(&self, _: Duration) -> BoxFuture<'static, ()> {
            Box::pin(std::future::pending())
        }
    }

    fn leadership(term: u64, node: u64) -> LeaderId {
        LeaderId::new(term, node)
    }

    /// A clock that is set by hand, and a leader with it whose leadership began at cluster time 0.
    fn leading() -> (Arc<ByHand>, LeaderClock, LeaderId) {
        let hand = Arc::new(ByHand::default());
        let own = leadership(3, 1);
        let clock = LeaderClock::new(1, hand.clone());
        clock.own_entry_applied(own, ClusterTime(0));
        (hand, clock, own)
    }

    fn proposed(clock: &LeaderClock, leadership: LeaderId) -> Option<u64> {
        clock.stamp(leadership).map(|stamp| stamp.proposed().0)
    }

    #[test]
    fn the_base_is_taken_once_per_leadership() {
        let hand = Arc::new(ByHand::default());
        let clock = LeaderClock::new(1, hand.clone());
        let first = leadership(3, 1);
        assert_eq!(proposed(&clock, first), None, "no own entry applied yet");
        clock.own_entry_applied(first, ClusterTime(5_000));
        hand.advance(Duration::from_millis(700));
        // Under load an entry is applied long after it was stamped. A new base here would make time
        // stand still.
        clock.own_entry_applied(first, ClusterTime(5_300));
        assert_eq!(proposed(&clock, first), Some(5_700));
    }

    #[test]
    fn the_time_of_another_leader_is_not_counted_twice() {
        let (hand, clock, _) = leading();
        hand.advance(Duration::from_secs(10));
        // Node 2 leads for ten seconds and applies up to 20 s. Then this node leads again.
        clock.own_entry_applied(leadership(4, 2), ClusterTime(10_000));
        hand.advance(Duration::from_secs(10));
        let again = leadership(5, 1);
        assert_eq!(proposed(&clock, again), None, "the old base is not used");
        clock.own_entry_applied(again, ClusterTime(20_000));
        hand.advance(Duration::from_secs(1));
        assert_eq!(proposed(&clock, again), Some(21_000));
    }

    #[test]
    fn a_jump_of_the_wall_clock_is_stamped_until_the_next_comparison() {
        let (hand, clock, own) = leading();
        let wall_and_jump = || {
            let stamp = clock.stamp(own)?;
            Some((stamp.wall.0, stamp.wall_jumped_ms))
        };
        hand.1.store(5_000, Ordering::Relaxed);
        assert_eq!(wall_and_jump(), Some((1_005_000, 0)), "never compared");
        clock.correct_wall(-5_000, clock.reading());
        hand.advance(Duration::from_secs(7));
        assert_eq!(wall_and_jump(), Some((1_007_000, 0)), "as the others say");
        hand.1.store(65_000, Ordering::Relaxed);
        assert_eq!(wall_and_jump(), Some((1_067_000, 60_000)), "ahead");
        hand.1.store(-25_000, Ordering::Relaxed);
        assert_eq!(wall_and_jump(), Some((977_000, -30_000)), "back");
        clock.correct_wall(0, clock.reading());
        assert_eq!(wall_and_jump(), Some((982_000, 0)), "a majority went along");
    }

    #[test]
    fn a_clock_that_is_set_during_a_comparison_counts_as_off() {
        let (hand, clock, own) = leading();
        let read = clock.reading();
        hand.1.store(3_600_000, Ordering::Relaxed);
        clock.correct_wall(0, read);
        let jumped = clock.stamp(own).map(|stamp| stamp.wall_jumped_ms);
        assert_eq!(jumped, Some(3_600_000));
    }

    #[tokio::test]
    async fn a_stamp_that_is_far_off_asks_for_a_comparison() {
        let (hand, clock, own) = leading();
        clock.correct_wall(0, clock.reading());
        let asked = async |clock: &LeaderClock| {
            let stamp = clock.stamp(own);
            assert!(stamp.is_some());
            futures::FutureExt::now_or_never(clock.doubted()).is_some()
        };
        assert!(!asked(&clock).await);
        hand.1.store(3_600_000, Ordering::Relaxed);
        assert!(asked(&clock).await);
        assert!(!asked(&clock).await, "once is enough for a while");
        hand.advance(DOUBT_EVERY);
        assert!(asked(&clock).await);
    }

    #[test]
    fn a_jump_of_the_state_discards_the_base() {
        let (_, clock, own) = leading();
        clock.discard();
        assert_eq!(proposed(&clock, own), None);
    }

    #[test]
    fn only_a_clock_off_by_more_than_the_bound_is_corrected() {
        let agree = |offsets: &[i64]| match compare(offsets, 30_000) {
            WallComparison::Agree { correction_ms } => Some(correction_ms),
            WallComparison::Split { .. } => None,
        };
        assert_eq!(agree(&[20_000, 29_000]), Some(0));
        assert_eq!(agree(&[100_000, 101_000]), Some(100_000));
        assert_eq!(
            agree(&[-100_000, 0]),
            Some(0),
            "one of three is wrong, not this one"
        );
        assert_eq!(agree(&[]), Some(0));
        assert_eq!(agree(&[10_000]), Some(0));
        assert_eq!(
            agree(&[99_000, 100_000, 100_000]),
            Some(99_500),
            "one of four is wrong: this one"
        );
    }

    #[test]
    fn two_clocks_that_differ_are_not_corrected() {
        let split = |low_ms, high_ms| WallComparison::Split { low_ms, high_ms };
        assert_eq!(compare(&[100_000], 30_000), split(0, 100_000));
        assert_eq!(compare(&[-100_000], 30_000), split(-100_000, 0));
        assert_eq!(compare(&[0, 100_000, 100_000], 30_000), split(0, 100_000));
    }

    #[test]
    fn without_a_majority_a_stamp_covers_both_times() {
        let (_, clock, own) = leading();
        let jumped = || clock.stamp(own).map(|stamp| stamp.wall_jumped_ms);
        assert!(!clock.compared());
        clock.doubt_wall(-100_000, 0, clock.reading());
        assert_eq!(jumped(), Some(100_000), "the other one is behind");
        clock.doubt_wall(0, 100_000, clock.reading());
        assert_eq!(jumped(), Some(-100_000), "the other one is ahead");
        clock.correct_wall(100_000, clock.reading());
        clock.doubt_wall(0, 100_000, clock.reading());
        assert_eq!(
            jumped(),
            Some(100_000),
            "what was agreed before is stamped still"
        );
        assert!(clock.compared());
        clock.correct_wall(-60_000, clock.reading());
        clock.doubt_wall(-200_000, 0, clock.reading());
        assert_eq!(clock.wall_correction_ms(), 0, "the nearer end is stamped");
        assert_eq!(jumped(), Some(200_000), "and both ends are told");
    }
}
