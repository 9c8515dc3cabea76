//! The verdict, as text and as JSON.

use std::fmt;
use std::process::ExitCode;

use serde::Serialize;

/// The text shows this many invoices in detail, and this many requests of each. JSON has all.
const SHOWN_MAX: usize = 10;

/// What happened instead of a prompt reply.
#[derive(Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Fault {
    Kill,
    LostReply,
    /// Loses the replies to a request and to its retries.
    Outage,
    /// Holds the replies to one run while the next run starts.
    SlowReply,
}

impl Fault {
    /// The fault in words, when it hits this caller.
    pub fn describe(self, caller: Caller) -> &'static str {
        match (self, caller) {
            (Fault::Kill, Caller::Job) => "job killed before the reply",
            (Fault::Kill, Caller::Worker) => "worker killed before the reply",
            (Fault::LostReply, _) => "reply lost",
            (Fault::Outage, _) => "reply lost in an outage",
            (Fault::SlowReply, _) => "slow reply",
        }
    }
}

/// Who sent a request. With billingd, the job calls the worker, and the worker calls the provider.
#[derive(Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Caller {
    Job,
    Worker,
}

impl Caller {
    /// The name in messages. `run` is the number of the job's run.
    pub fn name(self, run: usize) -> String {
        match self {
            Caller::Job => format!("run {run}"),
            Caller::Worker => "worker".to_owned(),
        }
    }
}

/// A request whose response contained a payment of an invoice.
#[derive(Clone, Serialize)]
pub struct RequestRecord {
    pub caller: Caller,
    /// For a request of the worker: the newest run.
    pub run: usize,
    /// Another run that was alive at the same time.
    pub overlaps_run: Option<usize>,
    pub method: String,
    pub path: String,
    pub idempotency_key: Option<String>,
    pub status: u16,
    /// The provider repeated the response that it had stored under the key.
    pub replayed: bool,
    /// The charge that this request made.
    pub charge: Option<String>,
    pub fault: Option<Fault>,
}

/// The charges of one invoice, and the requests that led to them.
#[derive(Default, Serialize)]
pub struct History {
    pub invoice: String,
    pub charges: Vec<String>,
    pub requests: Vec<RequestRecord>,
}

#[derive(Serialize)]
pub struct InjectedFault {
    pub fault: Fault,
    pub caller: Caller,
    pub run: usize,
    pub invoice: String,
}

#[derive(Clone, Copy, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum TrialVerdict {
    ChargedOnce = 0,
    ChargedTwice = 1,
    Inconclusive = 2,
}

#[derive(Serialize)]
pub struct Report {
    pub verdict: TrialVerdict,
    pub runs: usize,
    pub invoices_charged: usize,
    pub expire_keys: bool,
    pub through_billingd: bool,
    pub faults: Vec<InjectedFault>,
    pub charged_twice: Vec<History>,
    /// Why the test is incomplete.
    pub problems: Vec<String>,
}

impl Report {
    pub fn exit_code(&self) -> ExitCode {
        ExitCode::from(self.verdict as u8)
    }
}

impl fmt::Display for Report {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (position, history) in self.charged_twice.iter().enumerate() {
            let invoice = printable(&history.invoice);
            let times = history.charges.len();
            writeln!(out, "{invoice} was charged {times} times")?;
            let shown = if position < SHOWN_MAX { SHOWN_MAX } else { 0 };
            for request in history.requests.iter().take(shown) {
                writeln!(out, "  {}", printable(&request.to_string()))?;
            }
            if history.requests.len() > shown && position <= SHOWN_MAX {
                writeln!(out, "  (-o json shows all requests)")?;
            }
        }
        for problem in &self.problems {
            writeln!(out, "Incomplete: {}", printable(problem))?;
        }
        let twice = self.charged_twice.len();
        let all = self.invoices_charged;
        let runs = self.runs;
        match self.verdict {
            TrialVerdict::ChargedTwice => write!(
                out,
                "Verdict: {twice} of {all} invoices charged more than once."
            ),
            TrialVerdict::Inconclusive => write!(out, "No verdict."),
            TrialVerdict::ChargedOnce => {
                if !self.expire_keys {
                    writeln!(
                        out,
                        "Not tested: a restart after idempotency keys have expired (--expire-keys)."
                    )?;
                }
                write!(
                    out,
                    "Verdict: {all} invoices charged once each, in {runs} runs."
                )
            }
        }
    }
}

impl fmt::Display for RequestRecord {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let caller = self.caller.name(self.run);
        write!(out, "{caller}  {} {}  ", self.method, self.path)?;
        match &self.idempotency_key {
            Some(key) => write!(out, "key {key}  ")?,
            None => write!(out, "no key  ")?,
        }
        match (&self.charge, self.replayed) {
            (Some(_), _) => write!(out, "CHARGED")?,
            (None, true) => write!(out, "replayed")?,
            (None, false) => write!(out, "HTTP {}", self.status)?,
        }
        if let Some(fault) = self.fault {
            write!(out, ", {}", fault.describe(self.caller))?;
        }
        if let Some(run) = self.overlaps_run {
            write!(out, ", overlaps run {run}")?;
        }
        Ok(())
    }
}

/// Replaces control characters with U+FFFD, so that the job's text cannot control the terminal.
pub fn printable(text: &str) -> String {
    text.replace(char::is_control, "\u{fffd}")
}
