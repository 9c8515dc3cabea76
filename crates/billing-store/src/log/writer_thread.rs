//! Runs a log's writer on a thread of its own, because sled and the syncs block it.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::mpsc::{Receiver, RecvTimeoutError, TrySendError, sync_channel};
use std::task::{Context, Poll, Waker};
use std::thread::JoinHandle;

use crate::StoreError;
use crate::error::io;
use crate::log::front::{QUEUED_REQUESTS_MAX, SubmitRequest};
use crate::log::medium::LogMedium;
use crate::log::writer::{LogWriter, WriteRequest};

/// Waits for the thread when dropped, so that the folder can be opened again afterwards. Drop the
/// [`SubmitRequest`] first: the thread ends when it is gone.
pub(crate) struct WriterThread(Option<JoinHandle<()>>);

impl Drop for WriterThread {
    fn drop(&mut self) {
        if let Some(thread) = self.0.take() {
            // The thread catches its panics and reports them to its callers.
            let _ = thread.join();
        }
    }
}

/// Starts the writer's thread, and returns the function that submits requests to it. After a
/// failure the thread leaks `leaked_on_failure` instead of dropping it.
pub(crate) fn start<M: LogMedium>(
    writer: LogWriter<M>,
    leaked_on_failure: impl Send + 'static,
) -> Result<(SubmitRequest, WriterThread), StoreError> {
    let (sender, inbox) = sync_channel(QUEUED_REQUESTS_MAX);
    let name = writer.name().to_owned();
    let thread = std::thread::Builder::new()
        .name("log-writer".to_owned())
        .spawn(move || run(writer, &inbox, leaked_on_failure))
        .map_err(io("starting the writer of", Path::new(&name)))?;
    let submit = move |request| {
        sender.try_send(request).map_err(|error| match error {
            TrySendError::Full(request) | TrySendError::Disconnected(request) => request,
        })
    };
    Ok((Box::new(submit), WriterThread(Some(thread))))
}

fn run<M: LogMedium>(
    mut writer: LogWriter<M>,
    inbox: &Receiver<WriteRequest>,
    leaked_on_failure: impl Send,
) {
    let outcome = catch_unwind(AssertUnwindSafe(|| serve(&mut writer, inbox)));
    let error = match outcome {
        Ok(Ok(())) => return,
        Ok(Err(error)) => error,
        Err(_) => StoreError::io(
            "writing",
            Path::new(writer.name()),
            std::io::Error::other("the writer panicked, see above"),
        ),
    };
    std::mem::forget(leaked_on_failure);
    writer.fail(&error);
    while let Ok(request) = inbox.recv() {
        (request.caller.done)(Err(StoreError::failed(&error)));
    }
}

fn serve<M: LogMedium>(
    writer: &mut LogWriter<M>,
    inbox: &Receiver<WriteRequest>,
) -> Result<(), StoreError> {
    let shared = writer.shared();
    let times = &shared.sync_times;
    loop {
        let first = match writer.high_due_in() {
            None => inbox.recv().ok(),
            Some(wait) => match inbox.recv_timeout(wait) {
                Ok(request) => Some(request),
                Err(RecvTimeoutError::Disconnected) => None,
                Err(RecvTimeoutError::Timeout) => {
                    times.while_running(|| block_on(writer.update_high()))?;
                    continue;
                }
            },
        };
        let Some(first) = first else {
            // The log was dropped without `close`. Everything that was queued is durable.
            return block_on(writer.flush());
        };
        let requests = std::iter::once(first)
            .chain(inbox.try_iter())
            .take(QUEUED_REQUESTS_MAX)
            .collect();
        if times.while_running(|| block_on(writer.execute(requests)))? {
            return Ok(());
        }
    }
}

/// Polls the future once, and returns its result. Panics if it is pending: it is for a medium that
/// blocks the thread instead of waiting for a waker.
pub(crate) fn block_on<T>(future: impl Future<Output = T>) -> T {
    let mut future = std::pin::pin!(future);
    match future
        .as_mut()
        .poll(&mut Context::from_waker(Waker::noop()))
    {
        Poll::Ready(value) => value,
        Poll::Pending => unreachable!("a blocking medium is never pending"),
    }
}
