//! The order of writes, syncs and acknowledgements.

use parking_lot::Mutex;
use tokio::sync::Semaphore;

use crate::codec::FolderSeed;
use crate::log::records::MemoryRecords;

use super::*;

type Steps = Arc<Mutex<Vec<&'static str>>>;

/// Records which calls the writer makes, in order.
#[derive(Default)]
struct RecordingMedium {
    steps: Steps,
    /// The call that fails.
    fails: Option<&'static str>,
    now: Duration,
}

impl RecordingMedium {
    fn step(&self, name: &'static str) -> Result<(), StoreError> {
        self.steps.lock().push(name);
        match self.fails {
            Some(fails) if fails == name => Err(StoreError::io(
                name,
                std::path::Path::new("recording"),
                std::io::Error::other("injected"),
            )),
            _ => Ok(()),
        }
    }
}

impl LogMedium for RecordingMedium {
    fn write_batch(&mut self, _batch: RecordBatch) -> Result<(), StoreError> {
        self.step("write batch")
    }

    fn journal_has_space(&self, _batch: &RecordBatch, journal_packs: &RecordBatch) -> bool {
        journal_packs
            .values()
            .flatten()
            .map(Vec::len)
            .sum::<usize>()
            < COMMIT_BYTES_MAX
    }

    fn write_batch_with_journal_packs(
        &mut self,
        _batch: RecordBatch,
        _journal_packs: RecordBatch,
    ) -> Result<(), StoreError> {
        self.step("write batch")
    }

    fn put_merged(&mut self, _batch: RecordBatch) -> Result<(), StoreError> {
        self.step("put merged")
    }

    async fn drop_journal_packs(&mut self) -> Result<(), StoreError> {
        self.step("drop journal packs")
    }

    async fn sync(&mut self) -> Result<(), StoreError> {
        self.step("sync")
    }

    fn make_readable(&mut self) -> Result<(), StoreError> {
        self.step("make readable")
    }

    fn write_high(&mut self, _slot: usize, _record: &[u8]) -> Result<(), StoreError> {
        self.step("write high")
    }

    async fn sync_high(&mut self) -> Result<(), StoreError> {
        self.step("sync high")
    }

    fn close(&mut self) -> Result<(), StoreError> {
        self.step("close")
    }

    fn now(&self) -> Duration {
        self.now
    }
}

struct Scene {
    writer: LogWriter<RecordingMedium>,
}

impl Scene {
    fn new() -> Self {
        let records = LogRecords {
            reader: Arc::new(MemoryRecords::new()),
            seed: FolderSeed(7),
            name: "recording".into(),
        };
        let high = [HighWaterMark::OF_NEW_LOG.encode(records.seed, 0), vec![]];
        let mut empty = load::load(&records, &high).expect("an empty log");
        let shared = Arc::new(SharedLog::new(&mut empty));
        let writer = LogWriter::new(RecordingMedium::default(), records, shared, empty);
        Self { writer }
    }

    fn later(&mut self, by: Duration) {
        self.writer.medium.now += by;
    }

    /// The calls for this change, with `acknowledged` or `refused` where its caller was
    /// answered.
    async fn execute(&mut self, change: LogChange) -> Result<Vec<&'static str>, StoreError> {
        self.execute_all(vec![change]).await?;
        Ok(self.done())
    }

    async fn execute_all(&mut self, all: Vec<LogChange>) -> Result<bool, StoreError> {
        let queue = Arc::new(Semaphore::new(all.len()));
        let request = |change| {
            let steps = Arc::clone(&self.writer.medium.steps);
            let done = Box::new(move |outcome: Result<(), StoreError>| match outcome {
                Ok(()) => steps.lock().push("acknowledged"),
                Err(_) => steps.lock().push("refused"),
            });
            let permit = Arc::clone(&queue).try_acquire_owned();
            let caller = WaitingCaller {
                done,
                _permit: permit.expect("one for each"),
            };
            WriteRequest { change, caller }
        };
        let requests = all.into_iter().map(request).collect();
        self.writer.execute(requests).await
    }

    fn done(&self) -> Vec<&'static str> {
        std::mem::take(&mut *self.writer.medium.steps.lock())
    }
}

fn entry(index: u64) -> LogChange {
    LogChange::Append(vec![Entry {
        index,
        bytes: Bytes::from_static(b"an entry"),
    }])
}

#[tokio::test]
async fn an_append_is_acknowledged_as_soon_as_it_is_durable() -> Result<(), StoreError> {
    let mut scene = Scene::new();
    let steps = scene.execute(entry(1)).await?;
    assert_eq!(
        steps,
        ["write batch", "sync", "acknowledged", "make readable"]
    );
    Ok(())
}

#[tokio::test]
async fn a_vote_and_the_appends_with_it_wait_for_the_high_file() -> Result<(), StoreError> {
    let vote = || LogChange::Vote(Bytes::from_static(b"v"));
    for changes in [vec![vote()], vec![entry(1), vote(), entry(2)]] {
        let mut expected = vec!["write batch", "sync", "make readable"];
        expected.extend(["write high", "sync high"]);
        expected.extend(changes.iter().map(|_| "acknowledged"));
        let mut scene = Scene::new();
        scene.execute_all(changes).await?;
        assert_eq!(scene.done(), expected);
    }
    Ok(())
}

#[tokio::test]
async fn a_large_append_is_acknowledged_only_as_a_whole() -> Result<(), StoreError> {
    let mut scene = Scene::new();
    let half = |index| Entry {
        index,
        bytes: Bytes::from(vec![7; COMMIT_BYTES_MAX]),
    };
    let steps = scene
        .execute(LogChange::Append(vec![half(1), half(2)]))
        .await?;
    let count = |name| steps.iter().filter(|step| **step == name).count();
    assert_eq!((count("sync"), count("acknowledged")), (2, 1), "{steps:?}");
    let acknowledged = steps.iter().position(|step| *step == "acknowledged");
    assert!(
        acknowledged > steps.iter().rposition(|step| *step == "sync"),
        "{steps:?}"
    );
    Ok(())
}

#[tokio::test]
async fn a_failure_answers_every_caller_that_was_not_acknowledged() {
    for (fails, expected) in [
        ("write batch", &["write batch", "refused"][..]),
        ("sync", &["write batch", "sync", "refused"]),
        // The entry was durable before the failure, so its acknowledgement stays true.
        (
            "make readable",
            &["write batch", "sync", "acknowledged", "make readable"],
        ),
    ] {
        let mut scene = Scene::new();
        scene.writer.medium.fails = Some(fails);
        let outcome = scene.execute_all(vec![entry(1)]).await;
        assert!(outcome.is_err(), "{fails}");
        assert_eq!(scene.done(), expected, "{fails}");
        assert!(
            scene.writer.shared.failure().is_some(),
            "{fails}: the log must stop"
        );
    }
}

#[tokio::test]
async fn a_close_is_acknowledged_after_the_medium_is_closed() -> Result<(), StoreError> {
    let mut scene = Scene::new();
    scene.execute(entry(1)).await?;
    let steps = scene.execute(LogChange::Close).await?;
    assert_eq!(steps.last(), Some(&"acknowledged"), "{steps:?}");
    assert!(
        steps.ends_with(&["sync high", "put merged", "close", "acknowledged"]),
        "{steps:?}"
    );
    Ok(())
}

#[tokio::test]
async fn the_high_file_is_written_every_10_ms_and_synced_every_100_ms() -> Result<(), StoreError> {
    let mut scene = Scene::new();
    let mut seen = Vec::new();
    for index in 1..=250 {
        scene.later(Duration::from_millis(1));
        seen.extend(scene.execute(entry(index)).await?);
    }
    let count = |name| seen.iter().filter(|step| **step == name).count();
    assert_eq!(count("acknowledged"), 250);
    assert_eq!(count("sync high"), 2);
    // Each sync is preceded by one more write, because the file was out of date.
    assert!(
        (25..=27).contains(&count("write high")),
        "{}",
        count("write high")
    );
    // Without further appends, the file is written once more, and later synced.
    scene.later(Duration::from_millis(1));
    scene.execute(entry(251)).await?;
    let mut waited = Duration::ZERO;
    while let Some(wait) = scene.writer.high_due_in() {
        scene.later(wait);
        waited += wait;
        scene.writer.update_high().await?;
        if scene
            .writer
            .high
            .written
            .durable_end
            .map(|(index, _)| index)
            < Some(251)
        {
            continue;
        }
        let steps = scene.done();
        match steps.as_slice() {
            ["write high"] => assert!(waited <= HIGH_WRITE_INTERVAL, "{waited:?}"),
            ["sync high"] => assert!(waited <= HIGH_SYNC_INTERVAL, "{waited:?}"),
            other => panic!("after {waited:?}: {other:?}"),
        }
    }
    assert_eq!(
        scene
            .writer
            .high
            .written
            .durable_end
            .map(|(index, _)| index),
        Some(251)
    );
    Ok(())
}

#[tokio::test]
async fn an_append_after_a_pause_needs_no_write_for_the_committed_hint() -> Result<(), StoreError> {
    let mut scene = Scene::new();
    let mut steps_of = async |pause: Duration, index: u64| {
        scene.later(pause);
        let mut steps = scene.execute(entry(index)).await?;
        scene.writer.shared.view_unchecked().committed_hint = Some(Bytes::from_static(b"hint"));
        scene.later(HIGH_SYNC_INTERVAL);
        scene.writer.update_high().await?;
        steps.extend(scene.done());
        assert_eq!(steps.last(), Some(&"sync high"));
        Ok::<_, StoreError>(steps.len())
    };
    let after_pause = steps_of(PAUSE_MIN, 1).await?;
    let without_pause = steps_of(PAUSE_MIN / 2, 2).await?;
    assert_eq!(without_pause, after_pause + 1);
    Ok(())
}
