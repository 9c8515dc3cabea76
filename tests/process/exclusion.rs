//! Threads of one process, and several processes, exclude each other with leases of a real cluster.
//! The proof is outside billingd: atomic flags for threads, and a folder that only one process can
//! create.

use std::{
    fs,
    path::Path,
    process::{Command, Stdio},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    thread,
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use billing_client::{AcquireOptions, SessionOptions};
use tokio::runtime::Handle;

use crate::common::{command, start_cluster};

const WAIT_MAX: Duration = Duration::from_secs(60);
const TTL: Duration = Duration::from_secs(10);

/// An invoice whose critical section only the lease holder may enter.
#[derive(Default)]
struct CriticalSection {
    occupied: AtomicBool,
    last_token: AtomicU64,
    /// Written without an atomic increment, so that an update is lost if two threads are inside.
    entered: AtomicU64,
}

impl CriticalSection {
    /// Fails if another thread is inside, or if the token is not higher than the last one.
    fn enter(&self, token: u64) -> Result<()> {
        ensure!(
            !self.occupied.swap(true, Ordering::SeqCst),
            "two threads hold the invoice"
        );
        let previous = self.last_token.swap(token, Ordering::SeqCst);
        ensure!(
            previous < token,
            "token {token} came after token {previous}"
        );
        let entered = self.entered.load(Ordering::SeqCst);
        thread::yield_now();
        self.entered.store(entered + 1, Ordering::SeqCst);
        ensure!(
            self.occupied.swap(false, Ordering::SeqCst),
            "another thread left this thread's section"
        );
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_one_thread_at_a_time_holds_an_invoice() -> Result<()> {
    const THREADS: usize = 24;
    const ROUNDS: usize = 6;
    let (_folder, mut cluster) = start_cluster(1, &[]).await?;
    let client = cluster.client.clone();
    // The threads share two sessions: threads of one session must exclude each other, too.
    let sessions = [
        client
            .open_session(SessionOptions::new("threads-a", TTL))
            .await?,
        client
            .open_session(SessionOptions::new("threads-b", TTL))
            .await?,
    ];
    let invoices: Arc<[CriticalSection; 3]> = Arc::default();
    let threads = (0..THREADS).map(|number| {
        let session = sessions[number % sessions.len()].clone();
        let (sections, runtime) = (Arc::clone(&invoices), Handle::current());
        // Each of these tasks gets a thread of its own.
        tokio::task::spawn_blocking(move || -> Result<()> {
            for round in 0..ROUNDS {
                let index = (number + round) % sections.len();
                let invoice = format!("shared-{index}");
                let acquired = session.acquire(&invoice, AcquireOptions::wait(WAIT_MAX));
                let lease = runtime.block_on(acquired)?;
                sections[index].enter(lease.token().0)?;
                runtime.block_on(lease.release())?;
            }
            Ok(())
        })
    });
    for thread in threads.collect::<Vec<_>>() {
        thread.await??;
    }
    let entered: u64 = invoices
        .iter()
        .map(|section| section.entered.load(Ordering::SeqCst))
        .sum();
    assert_eq!(
        entered,
        (THREADS * ROUNDS) as u64,
        "an update was lost, so two threads were inside"
    );
    for session in &sessions {
        session.close().await?;
    }
    cluster.stop().await
}

/// `billingctl` holds the lease while a shell creates a folder, increments a counter, and removes
/// the folder.
fn exclusive_process(endpoints: &str, work: &Path) -> Result<Command> {
    // mkdir fails if another process is inside, and `set -e` then ends the shell with an error.
    let script = "set -e; mkdir inside; n=$(cat count); echo $((n + 1)) > count; echo $BILLING_TOKEN >> tokens; rmdir inside";
    let line = "billingctl lease acquire inv-shared --ttl 1m --wait 2m --timeout 2m";
    let mut command = command(line)?;
    command
        .current_dir(work)
        .args(["--endpoints", endpoints, "--", "sh", "-c", script])
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    Ok(command)
}

#[tokio::test]
async fn only_one_process_at_a_time_holds_an_invoice_while_the_leader_is_killed() -> Result<()> {
    const PROCESSES: usize = 12;
    let work = tempfile::tempdir()?;
    fs::write(work.path().join("count"), "0\n")?;
    let (_folder, mut cluster) = start_cluster(3, &[]).await?;
    let leader = cluster.wait_for_leader().await?;
    let endpoints = cluster.endpoints().join(",");
    let mut running = Vec::new();
    for _ in 0..PROCESSES {
        running.push(
            exclusive_process(&endpoints, work.path())?
                .spawn()
                .context("cannot start billingctl")?,
        );
    }
    cluster.kill(leader)?;
    let outputs = tokio::task::spawn_blocking(move || {
        running
            .into_iter()
            .map(|child| child.wait_with_output())
            .collect::<std::io::Result<Vec<_>>>()
    })
    .await??;
    for output in &outputs {
        assert!(
            output.status.success(),
            "{}: {}",
            output.status,
            String::from_utf8_lossy(&output.stderr)
        );
    }
    let count = fs::read_to_string(work.path().join("count"))?;
    assert_eq!(count.trim(), PROCESSES.to_string());
    let tokens = fs::read_to_string(work.path().join("tokens"))?;
    let tokens: Vec<u64> = tokens.lines().map(str::parse).collect::<Result<_, _>>()?;
    assert!(
        tokens.windows(2).all(|pair| pair[0] < pair[1]),
        "tokens do not grow: {tokens:?}"
    );
    cluster.stop().await
}
