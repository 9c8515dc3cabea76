//! Connects a node's clock and its log to tokio's paused time.

use std::ops::Range;
use std::sync::{Arc, mpsc};
use std::time::Duration;

use anyhow::Result;
use billing_env::{BootTime, BoxFuture, Clock, MonoTime, RealClock};
use billing_store::{
    DiskFigures, DiskSpace, DurableCallback, Entry, LogDisk, LogState, StoreError, StoreFuture,
};
use billing_testkit::harness::{TIMEOUT, wait_until};
use bytes::Bytes;
use prometheus_client::metrics::histogram::Histogram;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

/// Lets every task run until it waits, and the messages on their way arrive.
pub async fn settle() {
    sleep(Duration::from_millis(10)).await;
}

/// Waits for a condition that needs no call. A time-out names `what`.
pub async fn until(what: &str, holds: impl Fn() -> bool) -> Result<()> {
    wait_until(what, TIMEOUT, async || Ok(holds())).await
}

/// The paused time, as one process sees it.
pub struct ProcessClock {
    began: Instant,
    began_wall_ms: u64,
    exit: CancellationToken,
}

impl ProcessClock {
    /// Pauses the time of the current runtime.
    pub fn pause() -> ProcessClock {
        tokio::time::pause();
        ProcessClock {
            began: Instant::now(),
            began_wall_ms: RealClock.wall_ms(),
            exit: CancellationToken::new(),
        }
    }

    /// After `exit`, each sleep takes a millisecond, so that a killed node shuts down at once.
    pub fn for_process(&self, wall_ahead_ms: u64, exit: CancellationToken) -> ProcessClock {
        ProcessClock {
            began: self.began,
            began_wall_ms: self.began_wall_ms + wall_ahead_ms,
            exit,
        }
    }
}

impl Clock for ProcessClock {
    fn monotonic(&self) -> MonoTime {
        MonoTime(0) + self.began.elapsed()
    }

    fn boottime(&self) -> BootTime {
        BootTime(0) + self.began.elapsed()
    }

    fn wall_ms(&self) -> u64 {
        self.began_wall_ms + self.began.elapsed().as_millis() as u64
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()> {
        let sleeping = sleep(duration);
        let exit = self.exit.clone();
        Box::pin(async move {
            if exit.run_until_cancelled(sleeping).await.is_none() {
                sleep(Duration::from_millis(1)).await;
            }
        })
    }
}

/// Time stands still until the result is dropped, because tokio waits for blocking tasks.
fn hold_time() -> mpsc::Sender<()> {
    let (hold, released) = mpsc::channel();
    tokio::task::spawn_blocking(move || released.recv());
    hold
}

fn timeless(write: StoreFuture<'_, ()>) -> StoreFuture<'_, ()> {
    Box::pin(async move {
        let _hold = hold_time();
        write.await
    })
}

/// A log whose writes take no time, unless a test slows its votes down. They run on a thread that
/// tokio does not know.
pub struct TimelessLog {
    log: Arc<dyn LogDisk>,
    vote_takes: Duration,
    exit: CancellationToken,
}

impl TimelessLog {
    /// After `exit`, the log is not closed in order any more.
    pub fn new(
        log: Arc<dyn LogDisk>,
        vote_takes: Duration,
        exit: CancellationToken,
    ) -> TimelessLog {
        TimelessLog {
            log,
            vote_takes,
            exit,
        }
    }
}

impl LogDisk for TimelessLog {
    fn append(&self, entries: Vec<Entry>, done: DurableCallback) -> StoreFuture<'_, ()> {
        let hold = hold_time();
        let done = move |result| {
            done(result);
            drop(hold);
        };
        self.log.append(entries, Box::new(done))
    }
    fn save_vote(&self, vote: Bytes) -> StoreFuture<'_, ()> {
        Box::pin(async move {
            if !self.vote_takes.is_zero() {
                sleep(self.vote_takes).await;
            }
            timeless(self.log.save_vote(vote)).await
        })
    }
    fn truncate_after(&self, last_kept: Option<u64>) -> StoreFuture<'_, ()> {
        timeless(self.log.truncate_after(last_kept))
    }
    fn purge_through(&self, index: u64, marker: Bytes) -> StoreFuture<'_, ()> {
        timeless(self.log.purge_through(index, marker))
    }
    fn close(&self) -> StoreFuture<'_, ()> {
        if self.exit.is_cancelled() {
            return Box::pin(std::future::ready(Ok(())));
        }
        timeless(self.log.close())
    }

    // The other methods do not wait for the writer's thread.
    fn state(&self) -> Result<LogState, StoreError> {
        self.log.state()
    }
    fn save_committed(&self, committed: Bytes) -> StoreFuture<'_, ()> {
        self.log.save_committed(committed)
    }
    fn read(&self, range: Range<u64>) -> StoreFuture<'_, Vec<Entry>> {
        self.log.read(range)
    }
    fn read_some(&self, range: Range<u64>, bytes_max: usize) -> StoreFuture<'_, Vec<Entry>> {
        self.log.read_some(range, bytes_max)
    }
    fn figures(&self) -> DiskFigures {
        self.log.figures()
    }
    fn sync_seconds(&self) -> Histogram {
        self.log.sync_seconds()
    }
    fn space(&self) -> Option<DiskSpace> {
        self.log.space()
    }
    fn bytes_after(&self, index: u64) -> u64 {
        self.log.bytes_after(index)
    }
    fn index_before_newest(&self, bytes: u64) -> Option<u64> {
        self.log.index_before_newest(bytes)
    }
    fn failure(&self) -> watch::Receiver<Option<StoreError>> {
        self.log.failure()
    }
}
