//! Shows the progress of a long command on stderr: a bar on a terminal, a line every few seconds
//! elsewhere.

use std::{io::Write, time::Duration};

use billing_env::{Clock, MonoTime};
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};

const LINE_EVERY: Duration = Duration::from_secs(5);

pub struct Progress<'a> {
    stderr: &'a mut dyn Write,
    clock: &'a dyn Clock,
    bar: Option<ProgressBar>,
    printed_at: MonoTime,
}

impl<'a> Progress<'a> {
    /// Shows a bar on a terminal, and otherwise prints a line now and then. `total` is the position
    /// at the end, or `None` if the input is a pipe.
    pub fn new(
        stderr: &'a mut dyn Write,
        terminal: bool,
        clock: &'a dyn Clock,
        total: Option<u64>,
    ) -> Self {
        let bar = terminal.then(|| {
            let (bar, template) = match total {
                Some(total) => (
                    ProgressBar::new(total),
                    "{bar:32} {percent:>3}%  {msg}  {elapsed}",
                ),
                None => (ProgressBar::no_length(), "{spinner}  {msg}  {elapsed}"),
            };
            bar.set_draw_target(ProgressDrawTarget::stderr());
            match ProgressStyle::with_template(template) {
                Ok(style) => bar.with_style(style),
                Err(_) => bar, // The default style shows the same.
            }
        });
        let printed_at = clock.monotonic();
        Progress {
            stderr,
            clock,
            bar,
            printed_at,
        }
    }

    /// Moves the display to `position`. `text` is that position in words.
    pub fn update(&mut self, position: u64, text: &str) {
        if let Some(bar) = &self.bar {
            bar.set_position(position);
            bar.set_message(text.to_owned());
            return;
        }
        let now = self.clock.monotonic();
        if now.since(self.printed_at) >= LINE_EVERY {
            self.printed_at = now;
            self.say(&format!("{text}\n"));
        }
    }

    /// Prints a line that the bar does not overwrite.
    pub fn say(&mut self, text: &str) {
        let stderr = &mut self.stderr;
        // If stderr is closed, the exit code still tells the outcome.
        let mut write = || drop(stderr.write_all(text.as_bytes()));
        match &self.bar {
            Some(bar) => bar.suspend(&mut write),
            None => write(),
        }
    }

    pub fn finish(self) {
        if let Some(bar) = self.bar {
            bar.finish_and_clear();
        }
    }
}
