//! Lets a test call a port as another Unix user. Needs root.

use anyhow::{Result, anyhow};
use rustix::process::Uid;

pub const OTHER_USER: u32 = 64_002;

/// Runs `work` on a thread of this Unix user, who then owns the sockets that it opens.
pub fn as_user<T: Send>(uid: u32, work: impl AsyncFnOnce() -> Result<T> + Send) -> Result<T> {
    let run = || {
        rustix::thread::set_thread_uid(Uid::from_raw(uid))?;
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        runtime.enable_all().build()?.block_on(work())
    };
    std::thread::scope(|scope| scope.spawn(run).join()).map_err(|_| anyhow!("a check failed"))?
}
