//! The thread on which pages are made. The thread of the HTTP port also serves leases and probes,
//! which must not wait for a search.

use std::{io, sync::Arc, thread};

use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use tonic::Status;

/// Clones share the thread, which ends with the last of them.
#[derive(Clone)]
pub struct PageThread {
    runtime: Handle,
    _alive: Arc<oneshot::Sender<()>>,
}

impl PageThread {
    /// Fails if the system refuses a thread.
    pub fn start() -> io::Result<PageThread> {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let (alive, dropped) = oneshot::channel();
        let pages = PageThread {
            runtime: runtime.handle().clone(),
            _alive: Arc::new(alive),
        };
        thread::Builder::new()
            .name("pages".to_owned())
            .spawn(move || runtime.block_on(dropped))?;
        Ok(pages)
    }

    /// Runs `work` on the thread, and stops it if the caller stops waiting. So the listener's limit on
    /// connections bounds the work.
    pub(crate) async fn run<T: Send + 'static>(
        self,
        work: impl Future<Output = T> + Send + 'static,
    ) -> Result<T, Status> {
        let mut task = JoinSet::new();
        task.spawn_on(work, &self.runtime);
        let done = task.join_next().await.and_then(Result::ok);
        done.ok_or_else(|| Status::internal("the page could not be made"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The page blocks its thread until the caller's own thread has answered.
    #[tokio::test]
    async fn the_callers_thread_goes_on_while_a_page_is_busy() -> Result<(), Status> {
        let (begin, begun) = oneshot::channel();
        let (answer, answered) = std::sync::mpsc::sync_channel(1);
        let page = PageThread::start()?.run(async move {
            begin.send(()).is_ok()
                && answered
                    .recv_timeout(std::time::Duration::from_secs(30))
                    .is_ok()
        });
        let lease = async { begun.await.is_ok() && answer.send(()).is_ok() };
        let (page, lease) = futures::join!(page, lease);
        assert!(page? && lease);
        Ok(())
    }
}
