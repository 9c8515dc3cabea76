//! Runs `billingctl` in this process against scripted nodes. Each command gets new nodes, so the
//! order of commands does not matter.

use std::{
    io::{self, Write},
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU8, Ordering},
    },
    time::Duration,
};

use billing_env::{BootTime, BoxFuture, Clock, Env, MonoTime, Net, RandomSource};
use billingctl::{Exit, Streams, TimeZone, run};
use tokio::time::Instant;

use crate::script::{NOW_MS, Script};

/// What a command printed, and its exit code.
#[derive(Debug)]
pub struct CliResult {
    pub stdout: String,
    pub stderr: String,
    pub code: u8,
}

impl CliResult {
    /// The output as a transcript shows it: stdout, then stderr with `2> ` before each line.
    pub fn output(&self) -> String {
        let stderr = self.stderr.lines().flat_map(|line| ["2> ", line, "\n"]);
        self.stdout.clone() + &stderr.collect::<String>()
    }
}

/// The terminal, or pipe, that a command runs in.
#[derive(Clone, Debug, Default)]
pub struct Terminal {
    pub stdin: Vec<u8>,
    pub columns: Option<u16>,
    /// Standard input is a terminal, so that the command may ask for confirmation.
    pub interactive: bool,
    /// The reader of standard output has left.
    pub stdout_closed: bool,
}

struct ClosedPipe;

impl Write for ClosedPipe {
    fn write(&mut self, _: &[u8]) -> io::Result<usize> {
        Err(io::ErrorKind::BrokenPipe.into())
    }
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Runs `billingctl`, whose waits take no real time. `line` has only the arguments.
pub fn run_billingctl(script: &Script, terminal: &Terminal, line: &[&str]) -> CliResult {
    run_on(script.server(), terminal, line)
}

/// As [`run_billingctl`], with the nodes of this network.
pub fn run_on(net: impl Net, terminal: &Terminal, line: &[&str]) -> CliResult {
    let env = Env {
        clock: Arc::new(TestClock::default()),
        net: Arc::new(net),
        random: Arc::new(CountingRandom(AtomicU8::new(0))),
        ..Env::real()
    };
    let mut stdout = Vec::new();
    let mut stderr = Vec::new();
    let mut closed = ClosedPipe;
    let out: &mut dyn Write = if terminal.stdout_closed {
        &mut closed
    } else {
        &mut stdout
    };
    let exit = run(
        ["billingctl"].iter().chain(line).map(Into::into).collect(),
        env,
        Env::clone,
        Streams {
            stdin: &mut terminal.stdin.as_slice(),
            stdout: out,
            stderr: &mut stderr,
            stdout_columns: terminal.columns,
            stderr_is_terminal: false,
            stdin_is_terminal: terminal.interactive,
            local_time_zone: TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").expect("a rule"),
        },
    );
    let text = |bytes: Vec<u8>| String::from_utf8(bytes).expect("billingctl writes UTF-8");
    CliResult {
        stdout: text(stdout),
        stderr: text(stderr),
        code: Exit::code(exit),
    }
}

/// Shows the paused time of `billingctl`'s runtime. It passes only while all tasks wait, so a
/// stalled machine changes no output.
#[derive(Default)]
struct TestClock {
    began: OnceLock<Instant>,
}

impl TestClock {
    /// The first call pauses the time: `billingctl` has started its runtime by then.
    fn began(&self) -> Instant {
        *self.began.get_or_init(|| {
            tokio::time::pause();
            Instant::now()
        })
    }
}

impl Clock for TestClock {
    fn monotonic(&self) -> MonoTime {
        MonoTime(self.began().elapsed().as_nanos() as u64)
    }
    /// Stands still, so the remaining time of a lease is always the same.
    fn boottime(&self) -> BootTime {
        BootTime(1_000_000_000)
    }
    fn wall_ms(&self) -> u64 {
        NOW_MS
    }
    fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()> {
        self.began();
        Box::pin(tokio::time::sleep(duration))
    }
}

/// Fills each request with the next number, so that ids are the same in each run.
struct CountingRandom(AtomicU8);

impl RandomSource for CountingRandom {
    fn fill(&self, bytes: &mut [u8]) {
        bytes.fill(self.0.fetch_add(1, Ordering::Relaxed));
    }
}
