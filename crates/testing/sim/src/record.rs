//! Collects what happens in a run, with true simulated times: the trace, the moments at which lease
//! holders use their leases (*acts*), acknowledgements, and the calls of all clients. The
//! properties judge it.
//!
//! Packets and log lines are not in the trace, because they contain real dates. The same seed must
//! give the same trace, so changing the text of an event changes every recorded hash.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use billing_core::{IdempotencyKey, SessionId};
use parking_lot::{Mutex, MutexGuard};

/// Formats an event as one line of the trace.
pub fn trace_line(at: Duration, event: &str) -> String {
    format!("{:>9} {event}", at.as_millis())
}

/// A lease holder did something that only one client may do at a time, while its guard said that
/// the lease is valid.
#[derive(Debug, Clone)]
pub struct HolderAct {
    pub at: Duration,
    pub invoice: String,
    pub token: u64,
    pub who: String,
}

/// A request that can move money, as it reached the provider.
#[derive(Debug, Clone)]
pub struct Send {
    pub at: Duration,
    /// The machine that sent it.
    pub from: String,
    /// The ledger's idempotency key, without the suffix that the gate adds.
    pub key: String,
}

/// A change that was acknowledged to a client. The audit log must contain it at the end.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Acknowledgement {
    Submitted,
    Granted {
        token: u64,
    },
    Begun {
        token: u64,
        key: IdempotencyKey,
    },
    Charged {
        reference: String,
    },
    Declined {
        token: u64,
    },
    /// `was_current`: this release ended the lease.
    Released {
        token: u64,
        was_current: bool,
    },
}

/// The request of a call.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CallRequest {
    Acquire,
    Renew { token: u64 },
    Release { token: u64 },
    Get,
    Begin { token: u64 },
    Settle { token: u64, charged: bool },
}

/// The answer to a call. Calls that were certainly not applied are not recorded.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CallAnswer {
    Granted {
        token: u64,
    },
    /// Another client holds the lease, or the invoice is closed.
    Refused,
    Renewed,
    Released {
        was_current: bool,
    },
    Holds {
        token: Option<u64>,
    },
    Begun {
        attempt: u32,
    },
    Settled,
    /// The token is not the current one, or its lease has ended.
    Stale,
    /// The outcome of the call is unknown.
    Unknown,
}

/// One call, in true time.
#[derive(Debug, Clone)]
pub struct Call {
    pub invoice: String,
    pub request: CallRequest,
    pub answer: CallAnswer,
    pub called: Duration,
    /// `None`: the client got no answer.
    pub returned: Option<Duration>,
}

/// The periods and leases that restores have lost, because the backup was older.
#[derive(Debug, Clone, Default)]
pub struct Forgotten {
    /// Each time begins with the first record that the backup lacks, and ends when no answer of the
    /// lost nodes can arrive any more.
    times: Vec<(Duration, Duration)>,
    /// Leases that were granted in these times.
    tokens: BTreeSet<u64>,
}

impl Forgotten {
    /// Whether a restore may have lost a change that was acknowledged at `at`.
    pub fn heard_at(&self, at: Duration) -> bool {
        self.times.iter().any(|(from, to)| *from <= at && at < *to)
    }

    /// Whether the acknowledgement answers a release with "already ended", for a lease that a
    /// restore has lost. The restored audit log has no record of that lease.
    pub fn is_over_with_it(&self, acknowledgement: &Acknowledgement) -> bool {
        match acknowledgement {
            Acknowledgement::Released {
                token,
                was_current: false,
            } => self.tokens.contains(token),
            _ => false,
        }
    }

    /// Whether a call from `called` to `returned` overlaps a lost period, so that the lost ledger
    /// may have answered it.
    pub fn answer_to(&self, called: Duration, returned: Duration) -> bool {
        self.times
            .iter()
            .any(|(from, to)| called < *to && *from <= returned)
    }
}

#[derive(Default)]
struct Inner {
    totals: BTreeMap<String, u64>,
    trace: Vec<(Duration, String)>,
    /// Also print each event to standard error when it happens.
    loud: bool,
    now: Duration,
    acts: Vec<HolderAct>,
    sends: Vec<Send>,
    misanswered: Vec<String>,
    acknowledgements: BTreeMap<String, Vec<(Duration, Acknowledgement)>>,
    calls: Vec<Call>,
    forgotten: Forgotten,
    one_request: BTreeMap<SessionId, u64>,
}

/// Shared by `World` and all machines, which run on one thread.
#[derive(Clone, Default)]
pub struct RunRecord(Arc<Mutex<Inner>>);

impl RunRecord {
    fn inner(&self) -> MutexGuard<'_, Inner> {
        self.0.lock()
    }

    /// Prints each further event to standard error as it happens.
    pub fn set_loud(&self) {
        self.inner().loud = true;
    }

    /// Sets the true time for calls from outside a simulated machine, such as those of `World`.
    pub fn set_true_time(&self, now: Duration) {
        self.inner().now = now;
    }

    /// The true time, on a simulated machine or outside.
    pub fn now(&self) -> Duration {
        crate::clock::host_elapsed().unwrap_or_else(|| self.inner().now)
    }

    /// Adds an event to the trace.
    pub fn note(&self, event: fmt::Arguments<'_>) {
        let now = self.now();
        let event = event.to_string();
        let mut inner = self.inner();
        if inner.loud {
            eprintln!("{}", trace_line(now, &event));
        }
        inner.trace.push((now, event));
    }

    /// Records that the client `who` acts now as the holder of the invoice's lease.
    pub fn act(&self, invoice: &str, token: u64, who: &str) {
        let act = HolderAct {
            at: self.now(),
            invoice: invoice.to_owned(),
            token,
            who: who.to_owned(),
        };
        self.inner().acts.push(act);
    }

    /// Returns the acts since the last call.
    pub fn take_acts(&self) -> Vec<HolderAct> {
        std::mem::take(&mut self.inner().acts)
    }

    /// Records that a request that can move money has reached the provider from the machine `from`.
    pub fn sent(&self, from: &str, key: &str) {
        let send = Send {
            at: self.now(),
            from: from.to_owned(),
            key: key.to_owned(),
        };
        self.inner().sends.push(send);
    }

    /// Records that a look-up has answered with another payment of the invoice, when it was asked
    /// about a key or reference that no permission has had.
    pub fn misanswered(&self, name: &str) {
        self.inner().misanswered.push(name.to_owned());
    }

    /// Returns the keys and references of [`RunRecord::misanswered`] since the last call.
    pub fn take_misanswered(&self) -> Vec<String> {
        std::mem::take(&mut self.inner().misanswered)
    }

    /// Returns the sends since the last call.
    pub fn take_sends(&self) -> Vec<Send> {
        std::mem::take(&mut self.inner().sends)
    }

    /// Records that the cluster has acknowledged this change to a client.
    pub fn acknowledged(&self, invoice: &str, acknowledgement: Acknowledgement) {
        let now = self.now();
        self.inner()
            .acknowledgements
            .entry(invoice.to_owned())
            .or_default()
            .push((now, acknowledgement));
    }

    /// All acknowledgements with their times, by invoice.
    pub fn acknowledgements(&self) -> BTreeMap<String, Vec<(Duration, Acknowledgement)>> {
        self.inner().acknowledgements.clone()
    }

    /// Marks the period from `from` until now as lost in a restore, with the leases of `tokens` and
    /// the leases that were acknowledged in it. No answer of the lost nodes may arrive after this
    /// call.
    pub fn forget(&self, from: Duration, tokens: impl IntoIterator<Item = u64>) {
        let now = self.now();
        let mut inner = self.inner();
        // Leases whose records `World` never saw count, too.
        let granted: Vec<u64> = inner
            .acknowledgements
            .values()
            .flatten()
            .filter_map(|(at, acknowledgement)| match acknowledgement {
                Acknowledgement::Granted { token } if *at >= from => Some(*token),
                _ => None,
            })
            .collect();
        inner.forgotten.times.push((from, now));
        inner
            .forgotten
            .tokens
            .extend(tokens.into_iter().chain(granted));
    }

    /// The periods and leases that restores have lost.
    pub fn forgotten(&self) -> Forgotten {
        self.inner().forgotten.clone()
    }

    /// Adds a client's call to the history for the linearizability check.
    pub fn call(&self, call: Call) {
        self.inner().calls.push(call);
    }

    pub fn calls(&self) -> Vec<Call> {
        self.inner().calls.clone()
    }

    /// Notes that the session makes only one request, possibly in several copies, for at most
    /// `leases_max` leases.
    pub fn one_request(&self, session: SessionId, leases_max: u64) {
        self.inner().one_request.insert(session, leases_max);
    }

    /// The `leases_max` that [`Self::one_request`] has noted for the session, if any.
    pub fn leases_of_one_request(&self, session: &SessionId) -> Option<u64> {
        self.inner().one_request.get(session).copied()
    }

    /// Adds `times` to a count that the run's last line shows, and that a sweep adds up.
    pub fn add_to_total(&self, name: &str, times: u64) {
        *self.inner().totals.entry(name.to_owned()).or_default() += times;
    }

    /// The counts of [`Self::add_to_total`], by name.
    pub fn totals(&self) -> BTreeMap<String, u64> {
        self.inner().totals.clone()
    }

    /// The number of events in the trace.
    pub fn events(&self) -> usize {
        self.inner().trace.len()
    }

    /// The whole trace, one event a line.
    pub fn text(&self) -> String {
        self.lines()
            .into_iter()
            .map(|(at, event)| trace_line(at, &event) + "\n")
            .collect()
    }

    /// The first 16 hex digits of the trace's BLAKE3 hash.
    pub fn hash(&self) -> String {
        blake3::hash(self.text().as_bytes()).to_hex()[..16].to_owned()
    }

    /// The events after the first `known` ones.
    pub fn lines_after(&self, known: usize) -> Vec<(Duration, String)> {
        self.inner().trace[known..].to_vec()
    }

    /// The whole trace.
    pub fn lines(&self) -> Vec<(Duration, String)> {
        self.inner().trace.clone()
    }
}
