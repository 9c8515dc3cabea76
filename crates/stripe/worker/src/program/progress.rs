//! Shows the progress of a run: one line that is redrawn on a terminal, or a log line every ten
//! seconds if it has changed. It says what limits the run, and how long the pending invoices will
//! take.

use std::fmt::Write as _;
use std::io::{self, IsTerminal, Write};
use std::sync::LazyLock;
use std::time::Duration;

use billing_client::v1;
use billing_env::MonoTime;
use billing_gate::Slowed;
use indicatif::{ProgressBar, ProgressStyle};

use crate::tally::Totals;
use crate::worker::Handle;

/// The name by which `--log` selects the progress lines.
const LOG_TARGET: &str = "billing_worker::progress";
const REDRAW_EVERY: Duration = Duration::from_millis(200);
const LOG_EVERY: Duration = Duration::from_secs(10);
/// How often the pace and the number of pending invoices are measured.
const MEASURE_EVERY: Duration = Duration::from_secs(10);

/// `None`: standard error is not a terminal.
static BAR: LazyLock<Option<ProgressBar>> = LazyLock::new(|| {
    if !io::stderr().is_terminal() {
        return None;
    }
    let bar = ProgressBar::new_spinner();
    if let Ok(style) = ProgressStyle::with_template("{spinner} {elapsed} {prefix}{msg}") {
        bar.set_style(style);
    }
    Some(bar)
});

/// The counters of a run, and the last measurement.
pub struct Progress {
    worker: Handle,
    measured_at: MonoTime,
    done_when_measured: u64,
    invoices_per_second: f64,
    pending: Option<u64>,
}

impl Progress {
    pub fn new(worker: Handle) -> Progress {
        Progress {
            measured_at: worker.client.env().clock.monotonic(),
            worker,
            done_when_measured: 0,
            invoices_per_second: 0.0,
            pending: None,
        }
    }

    /// Keeps redrawing the progress line on a terminal, or else logs it and reports it to systemd.
    /// Asks the cluster for the number of pending invoices every `MEASURE_EVERY`. Never returns.
    pub async fn show(mut self) {
        let every = if BAR.is_some() {
            REDRAW_EVERY
        } else {
            LOG_EVERY
        };
        if let Some(bar) = &*BAR
            && self.worker.gate.is_live()
        {
            bar.set_prefix("\u{1b}[1;31mLIVE\u{1b}[0m ");
        }
        let mut logged = Totals::default().to_string();
        let mut ticks = tokio::time::interval(every);
        ticks.tick().await;
        loop {
            ticks.tick().await;
            if self.now().since(self.measured_at) >= MEASURE_EVERY {
                self.measure().await;
            }
            match &*BAR {
                Some(bar) => {
                    bar.set_message(self.line());
                    bar.tick();
                }
                None => {
                    let line = self.line();
                    super::systemd::status(&line);
                    if line != logged {
                        tracing::info!(target: LOG_TARGET, live = self.worker.gate.is_live(), "{line}");
                        logged = line;
                    }
                }
            }
        }
    }

    fn now(&self) -> MonoTime {
        self.worker.client.env().clock.monotonic()
    }

    async fn measure(&mut self) {
        let now = self.now();
        let done = self.done();
        self.invoices_per_second =
            (done - self.done_when_measured) as f64 / now.since(self.measured_at).as_secs_f64();
        self.measured_at = now;
        self.done_when_measured = done;
        // Without an answer, the progress line leaves out the remaining time.
        let status = self.worker.client.status().await;
        self.pending = status.ok().map(|status| {
            status
                .invoices
                .iter()
                .filter(|count| count.status() == v1::InvoiceStatus::Pending)
                .map(|count| count.count)
                .sum()
        });
    }

    fn done(&self) -> u64 {
        let totals = self.worker.tally.totals();
        totals.charged + totals.declined + totals.rejected + totals.pending
    }

    fn line(&self) -> String {
        let mut line = if BAR.is_some() {
            self.worker.sums.to_string()
        } else {
            self.worker.tally.totals().to_string()
        };
        // Writing into a string does not fail.
        let _ = match self.worker.gate.slowed() {
            Some(Slowed::Paused { left, why }) => {
                write!(line, "; waiting {}s more: {why}", left.as_secs() + 1)
            }
            Some(Slowed::ByRate) => write!(line, "; limited by the provider's rate limit"),
            None => Ok(()),
        };
        if let Some(Err(why)) = self.worker.source.as_ref().map(|source| source.check()) {
            let _ = write!(line, "; {why}");
        }
        let pace = self.invoices_per_second;
        if let Some(pending) = self.pending
            && pace > 0.0
        {
            let left = Duration::from_secs((pending as f64 / pace) as u64);
            let left = humantime::format_duration(left);
            let _ = write!(
                line,
                "; {pace:.1}/s, {pending} pending: {left} at this pace"
            );
        }
        line
    }
}

/// Keeps showing the current result of `line` as the progress of another command.
pub async fn show_line(line: impl Fn() -> String) -> std::convert::Infallible {
    loop {
        match &*BAR {
            Some(bar) => {
                bar.set_message(line());
                bar.tick();
                tokio::time::sleep(REDRAW_EVERY).await;
            }
            None => {
                tokio::time::sleep(LOG_EVERY).await;
                tracing::info!(target: LOG_TARGET, "{}", line());
            }
        }
    }
}

/// Removes the progress line from the terminal.
pub fn clear() {
    if let Some(bar) = &*BAR {
        bar.finish_and_clear();
    }
}

/// Standard error for the log. On a terminal, log lines appear above the progress line.
pub fn stderr() -> impl Write {
    struct AboveProgress;
    impl Write for AboveProgress {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            match &*BAR {
                Some(bar) => bar.suspend(|| io::stderr().write(bytes)),
                None => io::stderr().write(bytes),
            }
        }

        fn flush(&mut self) -> io::Result<()> {
            io::stderr().flush()
        }
    }
    AboveProgress
}
