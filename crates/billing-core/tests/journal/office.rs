//! A ledger with its clock, and the ways in which workers and operators use it. Judges nothing.

use std::cell::OnceCell;
use std::rc::Rc;
use std::sync::Arc;

use billing_core::*;

use crate::commands::{DAY_MS, index_of, invoice_id, minor, wall_time};

/// Longer than any story, so that the wait after a decline shows in the last schedule.
const RETRY_IN_MS: u64 = 29 * DAY_MS;

/// A copy is cheap, so a caller can try an action on one first.
#[derive(Clone)]
pub struct Office {
    pub ledger: Ledger,
    pub now_ms: u64,
    requests: u8,
    /// The views since the last command. Building them takes most of a run's time.
    views: [OnceCell<Option<Rc<InvoiceView>>>; 2],
    /// The accepted commands that are safe to repeat. The caller takes them.
    pub repeatable: Vec<Command>,
    /// Set while a failed story is played again: each command, and the ledger's next view.
    pub transcript: Option<Vec<String>>,
}

/// A lease, and the attempt that its holder has begun.
pub struct Attempt {
    pub token: FencingToken,
    pub key: IdempotencyKey,
}

impl Office {
    pub fn new() -> Self {
        let mut office = Self {
            ledger: Ledger::new(Config::default()),
            now_ms: 0,
            requests: 0,
            views: Default::default(),
            repeatable: Vec::new(),
            transcript: None,
        };
        let start = Command::StartRelease(FinishUpgrade {
            release: limits::RELEASE,
            settled_kept: u32::MAX,
            audit_kept: u32::MAX,
        });
        let bootstrap = Command::Bootstrap(Bootstrap {
            ledger_id: LedgerId::new("L").expect("a word"),
            no_prior_charges: true,
        });
        office.send(start).expect("an empty ledger");
        office.send(bootstrap).expect("an empty ledger");
        office
    }

    /// Sets the time of the next command. The clock never goes back.
    pub fn wait_until(&mut self, ms: u64) {
        self.now_ms = self.now_ms.max(ms);
    }

    pub fn view(&self, invoice: usize) -> Option<&InvoiceView> {
        let read = || self.ledger.invoice_view(&invoice_id(invoice)).map(Rc::new);
        self.views[invoice].get_or_init(read).as_deref()
    }

    pub fn journal(&self, invoice: usize) -> Option<&JournalView> {
        self.view(invoice)?.journal.as_ref()
    }

    /// Returns the sum of the invoice's movements of money.
    pub fn moved(&self, invoice: usize) -> i64 {
        let all = MovementFilter::default();
        let found = self.ledger.movements_of(&all, &invoice_id(invoice));
        let movements = found.iter().flat_map(|found| &found.movements);
        movements.map(|movement| movement.amount).sum()
    }

    pub fn version(&self, invoice: usize) -> u32 {
        self.journal(invoice).map_or(0, |journal| journal.version)
    }

    /// Adds a line to the transcript, if there is one.
    pub fn note(&mut self, line: impl FnOnce() -> String) {
        if let Some(transcript) = &mut self.transcript {
            transcript.push(line());
        }
    }

    pub fn send(&mut self, command: Command) -> Result<Reply, Rejection> {
        let stamp = Stamp {
            base: ClusterTime(0),
            elapsed_ms: self.now_ms,
            wall: wall_time(self.now_ms),
            wall_jumped_ms: 0,
        };
        let batch = [(Actor::new("op").expect("a word"), command)];
        let mut applied = self.ledger.apply(stamp, &batch);
        self.views = Default::default();
        assert_eq!(applied.failed_self_checks, []);
        let result = applied.results.remove(0);
        if self.transcript.is_some() && batch[0].1 != Command::Tick {
            let line = crate::transcript::line(self, &batch[0].1, &result);
            self.note(|| line);
        }
        result
    }

    /// Sends a command of which a copy may arrive at any later time.
    pub fn send_repeatable(&mut self, command: Command) -> Result<(), Rejection> {
        self.send(command.clone())?;
        self.repeatable.push(command);
        Ok(())
    }

    /// Sends an operator's action, and confirms it if the ledger asks.
    ///
    /// An entry, a split, a correction and an undo name their target, so their copies must be
    /// harmless without a version. Any other action, and a confirmed one, comes from a form.
    pub fn act(&mut self, action: Action) -> Result<(), Rejection> {
        let invoice = index_of(action.invoice());
        let names_its_target = matches!(
            action,
            Action::Record { .. } | Action::Split { .. } | Action::Correct(_) | Action::Undo(_)
        );
        let mut act = Act {
            action,
            version: (!names_its_target).then(|| self.version(invoice)),
            confirmed: false,
        };
        match self.send_repeatable(Command::Act(Box::new(act.clone()))) {
            Err(Rejection::InvalidArgument { field, .. }) if field == "confirmed" => {
                act.version = Some(self.version(invoice));
                act.confirmed = true;
                self.send_repeatable(Command::Act(Box::new(act)))
            }
            result => result,
        }
    }

    /// A worker takes the lease and begins to charge `amount`.
    pub fn begin(&mut self, invoice: usize, amount: i64) -> Result<Attempt, Rejection> {
        self.requests += 1;
        let acquire = AcquireLease {
            invoice: invoice_id(invoice),
            requester: Requester::Implicit {
                request: RequestId::new([self.requests; 16]),
                holder: HolderId::new("worker").expect("a word"),
                ttl: TtlMs::new(60_000).expect("a minute"),
            },
            wait: WaitMs::new(0).expect("no wait"),
        };
        let Reply::Leased(leased) = self.send(Command::AcquireLease(acquire))? else {
            panic!("a request that does not wait gets the lease or a refusal");
        };
        let token = leased.lease.token;
        let terms = Terms {
            provider: ProviderId::new("psp").expect("a word"),
            can_look_up: true,
            sticky: true,
            ..Terms::manual()
        };
        let begin = BeginPayment {
            begin: BeginCharge {
                invoice: invoice_id(invoice),
                token,
                terms: Arc::new(terms),
            },
            amount: minor(amount).expect("something is due"),
        };
        let Reply::Begun(attempt) = self.send(Command::BeginPayment(begin))? else {
            panic!("BeginPayment answers with its attempt");
        };
        Ok(Attempt {
            token,
            key: attempt.idempotency_key,
        })
    }

    /// The worker reports that the provider needs time, as for a bank debit.
    pub fn leave_running(&mut self, attempt: &Attempt) -> Result<(), Rejection> {
        let expected_by = wall_time(self.now_ms + RETRY_IN_MS);
        self.settle(attempt, AttemptOutcome::Pending { expected_by })
    }

    pub fn decline(&mut self, attempt: &Attempt, is_final: bool) -> Result<(), Rejection> {
        let waits = vec![RetryInMs::new(RETRY_IN_MS).expect("some days"); 15];
        let retry = if is_final {
            Retry::Never
        } else {
            Retry::After(RetryWaits::new(waits).expect("15 waits"))
        };
        let declined = NotCharged {
            code: DeclineCode::new("card_declined").expect("a word"),
            reason: None,
            finality: Finality::Sticky,
            retry,
        };
        self.settle(attempt, AttemptOutcome::NotCharged(Box::new(declined)))
    }

    fn settle(&mut self, attempt: &Attempt, outcome: AttemptOutcome) -> Result<(), Rejection> {
        let settle = SettleCharge {
            invoice: attempt.key.invoice.clone(),
            token: attempt.token,
            key: attempt.key.clone(),
            outcome,
        };
        self.send(Command::SettleCharge(Box::new(settle))).map(drop)
    }
}
