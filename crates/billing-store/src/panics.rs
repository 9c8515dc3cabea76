//! Tells panics inside sled and redb from bugs of our own.
//!
//! sled panics on some kinds of damage while it reads, and on a failed sync while it closes. A
//! panic hook calls [`store_error`] to report these correctly. Only a panic on the thread that
//! called sled is recognised, not one on sled's own threads.

use std::cell::{Cell, RefCell};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::Arc;

use crate::StoreError;

/// The call of sled or redb that this thread is in.
#[derive(Clone)]
enum EngineCall {
    /// Reading the log of this name.
    Read(Arc<str>),
    /// Opening the archive of this name, whose header has no checksum of ours.
    ReadArchive(Arc<str>),
    /// Closing the log of this name.
    Close(Arc<str>),
}

impl EngineCall {
    fn failed(&self, message: &str) -> StoreError {
        match self {
            EngineCall::Read(name) => {
                StoreError::damaged(&**name, format!("sled cannot read it: {message}"))
            }
            EngineCall::ReadArchive(name) => {
                StoreError::damaged(&**name, format!("redb cannot read it: {message}"))
            }
            EngineCall::Close(name) => {
                let message = std::io::Error::other(message.to_owned());
                StoreError::io("closing", Path::new(&**name), message)
            }
        }
    }
}

thread_local! {
    static CALL: RefCell<Option<EngineCall>> = const { RefCell::new(None) };
    static RECOVERS: Cell<bool> = const { Cell::new(false) };
}

/// Returns whether the store will catch the current panic and begin a repair, so that the panic
/// hook must return. Call it from the hook, on the panicking thread. It is true only once per call
/// of redb, because a second panic during unwinding would abort.
pub fn take_recovery() -> bool {
    RECOVERS.replace(false)
}

/// Returns the disk error behind the current panic, if the panic came from a call of sled or redb.
/// Call it from the panic hook, on the panicking thread, with the panic's message.
pub fn store_error(message: &str) -> Option<StoreError> {
    let call = CALL.try_with(|call| call.try_borrow().ok()?.clone());
    Some(call.ok()??.failed(message))
}

fn calling<T>(
    call: EngineCall,
    work: impl FnOnce() -> Result<T, StoreError>,
) -> Result<T, StoreError> {
    let around = CALL.replace(Some(call.clone()));
    let outcome = catch_unwind(AssertUnwindSafe(work));
    CALL.set(around);
    outcome.unwrap_or_else(|_| Err(call.failed("it panicked, see above")))
}

/// Runs `read`, which calls sled. A panic becomes [`StoreError::Damaged`].
pub(crate) fn reading<T>(
    name: &Arc<str>,
    read: impl FnOnce() -> Result<T, StoreError>,
) -> Result<T, StoreError> {
    calling(EngineCall::Read(name.clone()), read)
}

/// Like [`reading`], for a call of redb. [`take_recovery`] tells the panic hook that this panic
/// need not end the process.
pub(crate) fn reading_archive<T>(
    name: &Arc<str>,
    read: impl FnOnce() -> Result<T, StoreError>,
) -> Result<T, StoreError> {
    let outcome = calling(EngineCall::ReadArchive(name.clone()), || {
        RECOVERS.set(true);
        read()
    });
    RECOVERS.set(false);
    outcome
}

/// Drops `db`, which writes and syncs the rest of its data. A panic becomes [`StoreError::Io`].
pub(crate) fn closing(name: &Arc<str>, db: sled::Db) -> Result<(), StoreError> {
    calling(EngineCall::Close(name.clone()), || {
        drop(db);
        Ok(())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_first_panic_while_the_archive_opens_is_recovered_from() -> Result<(), StoreError> {
        let name = Arc::from("n1/archive");
        let twice = || Ok([take_recovery(), take_recovery()]);
        assert_eq!(reading_archive(&name, twice)?, [true, false]);
        reading_archive(&name, || Ok(()))?;
        assert_eq!(reading(&name, twice)?, [false, false]);
        Ok(())
    }

    #[test]
    fn a_panic_is_damage_only_while_sled_reads() {
        let name = Arc::from("n1/log");
        let mut meanwhile = None;
        let outcome: Result<(), _> = reading(&name, || {
            reading(&Arc::from("n1/log/db"), || Ok(()))?;
            meanwhile = store_error("page 7");
            panic!("as sled does");
        });
        let message = meanwhile.map(|error| error.to_string()).unwrap_or_default();
        assert!(
            message.contains("n1/log is damaged") && message.contains("page 7"),
            "{message}"
        );
        assert!(matches!(outcome, Err(StoreError::Damaged { .. })));
        assert!(store_error("page 7").is_none());
        assert!(reading(&name, || Ok(())).is_ok());
        assert!(store_error("page 7").is_none());
    }
}
