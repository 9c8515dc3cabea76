//! Runs one seed. Two ledgers and the model get the same log, and are compared after every entry.
//! One of the ledgers is written to a snapshot and read back now and then.

use std::collections::{BTreeMap, VecDeque};
use std::panic::{AssertUnwindSafe, catch_unwind};

use billing_core::*;

use crate::clock::Clock;
use crate::deck::{Deck, allow_charges, bootstrap, customer_of};
use crate::dice::Dice;
use crate::gates::Gates;
use crate::naive::{Batch, Model};
use crate::provider::{Caller, Profile, Provider};
use crate::tally::Tally;

/// The kind of run that a seed selects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Scene {
    /// Random commands, with false payment reports. Only the rules of the ledger are checked.
    Nonsense,
    /// Honest gates and a provider with this profile. The provider's books are checked too.
    World(Profile),
}

/// The checks of a run. `BooksAlone` runs only honest gates, and without the model.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Checks {
    Everything,
    BooksAlone,
}

const FULL_CHECK_EVERY: u64 = 400; // Entries between two full checks and comparisons of the state hash.
const SNAPSHOT_EVERY: u64 = 2_500; // Commands between two snapshots of the second ledger.
const REMEMBERED: usize = 4_000; // Entries of the log that a timeline can show.

struct Run {
    dice: Dice,
    clock: Clock,
    ledger: Ledger,
    /// The records that the ledger has moved out of memory, by number.
    archive: BTreeMap<u64, Vec<u8>>,
    replica: Ledger,
    model: Model,
    checks: Checks,
    /// The release of the ledger. For 2, some seeds stay with release 1.
    release: u32,
    /// How many invoice ids were used so far.
    named: u64,
    /// The invoices in use.
    views: Vec<(InvoiceId, Option<InvoiceView>)>,
    log: VecDeque<(Stamp, Batch, Applied)>,
    commands: u64,
    entries: u64,
    granted: FencingToken,
    snapshot_at: u64,
    audited: u64,
    audit_head: ChainHash,
    /// The current leases, as a watcher knows them from events alone.
    watched: BTreeMap<InvoiceId, (FencingToken, HolderId)>,
    watch_next: u64,
    tally: Tally,
}

/// Runs one seed for this many commands. Returns their number and the counts by kind.
pub fn run(seed: u64, commands: u64, checks: Checks, release: u32) -> Result<(u64, Tally), String> {
    let mut dice = Dice::new(seed);
    let worlds = [
        Scene::World(Profile::Sticky),
        Scene::World(Profile::Loose),
        Scene::World(Profile::Keyless),
        Scene::World(Profile::Objects),
    ];
    let scene = match checks {
        Checks::Everything if dice.percent(60) => Scene::Nonsense,
        Checks::Everything | Checks::BooksAlone => *dice.pick(&worlds),
    };
    let keeps_forever = dice.percent(60);
    let wild_wall = match scene {
        Scene::Nonsense | Scene::World(Profile::Objects) => dice.percent(50),
        // If the provider forgets keys, a wrong wall clock could let a request outlive its key, and
        // the customer would really be charged twice.
        Scene::World(_) => keeps_forever && dice.percent(50),
    };
    let far = *dice.pick(&[40_000, 400_000, 90_000_000]);
    let clock = Clock::new(&mut dice, wild_wall, scene == Scene::Nonsense, far);
    let named = dice.between(1, 5);
    let config = Config {
        answers_kept_max: *dice.pick(&[4, 16, 1_024]),
        waiters_per_invoice_max: *dice.pick(&[2, 5, 1_024]),
        waiters_per_session_max: *dice.pick(&[2, 5, 1_024]),
        leases_per_session_max: *dice.pick(&[2, 10_000]),
        sessions_open_max: *dice.pick(&[8, 100_000]),
        retries_max: *dice.pick(&[2, 8, 1_000]),
        retry_backoff_ms_min: *dice.pick(&[1_000, 60_000]),
        ..Config::default()
    };
    let mut run = Run {
        clock,
        ledger: Ledger::new(config.clone()),
        archive: BTreeMap::new(),
        replica: Ledger::new(config.clone()),
        model: Model::new(config),
        checks,
        release,
        views: (1..=named).map(|nth| (invoice(nth), None)).collect(),
        named,
        log: VecDeque::new(),
        commands: 0,
        entries: 0,
        granted: FencingToken::NONE,
        snapshot_at: SNAPSHOT_EVERY,
        audited: 0,
        audit_head: CHAIN_START,
        watched: BTreeMap::new(),
        watch_next: 1,
        tally: Tally::default(),
        dice,
    };
    let outcome = match scene {
        Scene::Nonsense => run.nonsense(commands),
        Scene::World(profile) => run.world(profile, keeps_forever, commands),
    };
    for (rule, times) in run.model.rules_applied.take() {
        run.tally.add(rule, times);
    }
    match outcome {
        Ok(()) => Ok((run.commands, run.tally)),
        Err(what) => Err(format!(
            "after {} commands of seed {seed}: {scene:?}: {what}\n\nthe last log entries:\n{}",
            run.commands,
            run.timeline(&what)
        )),
    }
}

fn invoice(nth: u64) -> InvoiceId {
    InvoiceId::new(&format!("inv-{nth}")).expect("short")
}

fn with_actor(command: Command) -> (Actor, Command) {
    let name = match command {
        Command::ResolveCharge(_) | Command::ForceRelease(_) | Command::AllowCharges(_) => {
            "operator"
        }
        _ => "worker",
    };
    (Actor::new(name).expect("short"), command)
}

impl Run {
    fn nonsense(&mut self, commands: u64) -> Result<(), String> {
        let first = self.dice.below(1 << 20) << 8;
        let invoices = self.invoices();
        let mut deck = Deck::new(&mut self.dice, false, invoices, first);
        self.start_release()?;
        if self.dice.percent(if self.release >= 3 { 70 } else { 90 }) {
            self.bootstrap()?; // Otherwise the deck does it later.
        }
        let most = self.dice.between(1, 6);
        while self.commands < commands {
            self.replace_what_is_over(&mut deck);
            self.clock.step(&mut self.dice);
            let many = self.dice.between(1, most);
            let commands = (0..many)
                .map(|_| deck.draw(&mut self.dice, &self.model))
                .collect();
            self.apply(commands)?;
        }
        self.finish()
    }

    fn world(
        &mut self,
        profile: Profile,
        keeps_forever: bool,
        commands: u64,
    ) -> Result<(), String> {
        let provider = Provider::new(&mut self.dice, profile, keeps_forever);
        let mut gates = Gates::new(&mut self.dice, provider, self.release);
        let invoices = self.invoices();
        let mut deck = Deck::new(&mut self.dice, true, invoices, 1 << 40);
        deck.use_terms(&gates.provider.terms);
        let nonsense = match self.checks {
            Checks::Everything => self.dice.between(0, 40),
            Checks::BooksAlone => 0, // The deck needs the model, which does not run.
        };
        self.start_release()?;
        self.bootstrap()?;
        let mut next = 0;
        while self.commands < commands {
            self.replace_what_is_over(&mut deck);
            self.clock.step(&mut self.dice);
            let now = self.clock.truth;
            gates.step(&mut self.dice, now, &self.views);
            let mut asked: Vec<(Option<Caller>, Command)> = gates.arrived(now);
            if self.dice.percent(nonsense) {
                asked.push((None, deck.draw(&mut self.dice, &self.model)));
            }
            if self.dice.percent(10) {
                next += 1;
                asked.push((None, self.submit(next)));
            }
            if self.dice.below(200) == 0 {
                asked.push((None, allow_charges()));
            }
            if asked.is_empty() {
                if self.dice.percent(70) {
                    continue;
                }
                asked.push((None, Command::Tick));
            }
            let (callers, commands): (Vec<_>, _) = asked.into_iter().unzip();
            let applied = self.apply(commands)?;
            for (caller, told) in callers.into_iter().zip(&applied.results) {
                if let Some(caller) = caller {
                    gates.answer(&mut self.dice, caller, told);
                }
            }
            for answer in &applied.answers {
                gates.waiter_answer(answer);
            }
            self.watch_books(&gates.provider)?;
        }
        let what = match profile {
            Profile::Sticky => "charged with sticky keys",
            Profile::Loose => "charged with loose keys",
            Profile::Keyless => "charged without keys",
            Profile::Objects => "charged with objects",
        };
        self.tally.add(what, gates.provider.moved.len() as u64);
        self.finish()
    }

    /// Replaces paid invoices, and some others that are closed, by new ones. Otherwise all invoices
    /// would soon be closed.
    fn replace_what_is_over(&mut self, deck: &mut Deck) {
        use InvoiceStatus::{Cancelled, Failed, Paid, Review};
        for at in 0..self.views.len() {
            let view = self.views[at].1.as_ref();
            let chance = match view.map(|view| (view.status, view.charge_reference.is_some())) {
                Some((Paid, _)) => 100,
                Some((Review, true)) => 20,
                Some((Failed | Cancelled | Review, _)) => 5,
                _ => 0,
            };
            if self.dice.below(1_000) < chance {
                self.named += 1;
                let id = invoice(self.named);
                self.views[at] = (id.clone(), self.view(&id));
                deck.invoices[at] = id;
            }
        }
    }

    fn invoices(&self) -> Vec<InvoiceId> {
        self.views.iter().map(|(id, _)| id.clone()).collect()
    }

    /// Submits the invoices in turn. A repeated submission changes nothing.
    fn submit(&mut self, next: usize) -> Command {
        let invoice = self.views[next % self.views.len()].0.clone();
        Command::SubmitInvoice(SubmitInvoice {
            customer: customer_of(&invoice),
            invoice,
            amount: AmountMinor::new(1_000).expect("in bounds"),
            currency: Currency::new("EUR").expect("known"),
            due_at: None,
            priority: Priority::default(),
        })
    }

    /// From release 3 on, a new cluster starts its release before the bootstrap.
    fn start_release(&mut self) -> Result<(), String> {
        if self.release >= 3 {
            let command = Command::StartRelease(self.upgrade());
            self.apply(vec![command])?;
        }
        Ok(())
    }

    fn bootstrap(&mut self) -> Result<(), String> {
        let command = bootstrap(self.dice.percent(80));
        self.apply(vec![command])?;
        if self.release == 2 && self.dice.percent(60) {
            let command = Command::FinishUpgrade(self.upgrade());
            self.apply(vec![command])?;
        }
        Ok(())
    }

    fn upgrade(&mut self) -> FinishUpgrade {
        FinishUpgrade {
            release: self.release,
            settled_kept: *self.dice.pick(&[0, 1, 2]),
            audit_kept: u32::MAX,
        }
    }

    /// An invoice, in memory or archived.
    fn view(&self, id: &InvoiceId) -> Option<InvoiceView> {
        let archived = || {
            let number = self.ledger.archived_number(id)?;
            self.ledger.archived_view(self.archive.get(&number)?)
        };
        self.ledger.invoice_view(id).or_else(archived)
    }

    /// Applies a batch. Then repeats the commands that need archived records, as the leader does.
    fn apply(&mut self, commands: Vec<Command>) -> Result<Applied, String> {
        let batch: Batch = commands.into_iter().map(with_actor).collect();
        let mut applied = self.apply_entry(batch.clone())?;
        loop {
            let needed = |told: &Result<Reply, Rejection>| *told == Ok(Reply::RecordNeeded);
            let places: Vec<usize> = (0..batch.len())
                .filter(|at| needed(&applied.results[*at]))
                .collect();
            if places.is_empty() {
                return Ok(applied);
            }
            let repeated = places.iter().map(|at| {
                let (actor, command) = &batch[*at];
                let records = self.ledger.records_needed(command).map(|number| {
                    let record = self.archive.get(&number).expect("it was archived").clone();
                    ArchivedRecord { number, record }
                });
                let with = WithRecords {
                    records: records.collect(),
                    command: command.clone(),
                };
                (actor.clone(), Command::WithRecords(Box::new(with)))
            });
            let again = self.apply_entry(repeated.collect())?;
            for (at, result) in places.into_iter().zip(again.results) {
                applied.results[at] = result;
            }
            applied.answers.extend(again.answers);
            applied.alarms.extend(again.alarms);
        }
    }

    fn watch_books(&self, provider: &Provider) -> Result<(), String> {
        if let Some(invoice) = &provider.charged_twice {
            return Err(format!("the provider's books: {invoice} was charged twice"));
        }
        if provider.profile == Profile::Objects || self.checks == Checks::BooksAlone {
            return Ok(()); // The object of a declined attempt can still be confirmed.
        }
        for moved in provider.moved.iter().filter(|moved| !moved.refunded) {
            let invoice = self.model.invoices.get(&moved.key.invoice);
            let dead = invoice
                .iter()
                .flat_map(|invoice| &invoice.attempts)
                .any(|attempt| {
                    attempt.number == moved.key.number
                        && matches!(
                            attempt.state,
                            AttemptState::Declined | AttemptState::Cancelled
                        )
                });
            if dead {
                return Err(format!(
                    "I5: {} is dead to the ledger, and charged",
                    moved.key
                ));
            }
        }
        Ok(())
    }

    fn apply_entry(&mut self, batch: Batch) -> Result<Applied, String> {
        let before = self.ledger.now();
        let stamp = self.clock.stamp(&mut self.dice, before.0);
        self.commands += batch.len() as u64;
        self.entries += 1;
        // A failed assertion in the ledger panics. Report it like any other failure.
        let outcome = catch_unwind(AssertUnwindSafe(|| {
            (
                self.ledger.apply(stamp, &batch),
                self.replica.apply(stamp, &batch),
            )
        }));
        let panicked = outcome.is_err();
        let (applied, again) = outcome.unwrap_or_default();
        if self.log.len() == REMEMBERED {
            self.log.pop_front();
        }
        for ((_, command), told) in batch.iter().zip(&applied.results) {
            self.tally.count(command, told);
        }
        self.log.push_back((stamp, batch, applied.clone()));
        if panicked {
            return Err("the ledger panicked in the last batch, see above".into());
        }
        if let Some(failed) = applied.failed_self_checks.first() {
            return Err(format!("the ledger's self-check failed: {failed:?}"));
        }
        for archived in &applied.archived {
            let record = archived.record.clone();
            if self.archive.insert(archived.number, record).is_some() {
                return Err(format!("two records have number {}", archived.number));
            }
        }
        if self.checks == Checks::Everything {
            if applied != again {
                return Err(format!("I7: a replica answers {again:?}, not {applied:?}"));
            }
            self.compare(before, &applied)?;
        }
        for at in 0..self.views.len() {
            self.views[at].1 = self.view(&self.views[at].0);
        }
        if self.checks == Checks::Everything {
            for (id, view) in &self.views {
                self.model.check_view(id, view.as_ref())?;
            }
        }
        Ok(applied)
    }

    fn compare(&mut self, before: ClusterTime, applied: &Applied) -> Result<(), String> {
        let (stamp, batch, _) = self.log.back().expect("just pushed");
        self.model.check(stamp, batch, applied)?;
        if self.ledger.now() < before || self.ledger.now().0 != self.model.now {
            return Err(format!(
                "I4: time went from {before} to {}",
                self.ledger.now()
            ));
        }
        if self.ledger.token_last().0 != self.model.token_last
            || self.ledger.token_last() < self.granted
        {
            return Err(format!(
                "I3: the last token is {}",
                self.ledger.token_last()
            ));
        }
        self.granted = self.ledger.token_last();
        if self.entries.is_multiple_of(FULL_CHECK_EVERY) {
            self.check_in_full()?;
        }
        if self.commands >= self.snapshot_at {
            self.snapshot_at = self.commands + SNAPSHOT_EVERY;
            self.reload_replica()?;
        }
        Ok(())
    }

    fn check_in_full(&mut self) -> Result<(), String> {
        self.ledger
            .check_invariants()
            .map_err(|broken| broken.to_string())?;
        self.model.check_invariants()?;
        for id in self.model.invoices.keys() {
            self.model.check_view(id, self.view(id).as_ref())?;
        }
        self.watch_leases()?;
        // `state_hash_kept` stores the computed digests, `state_hash` does not. Both must agree.
        if self.ledger.state_hash() != self.replica.state_hash_kept() {
            return Err("I7: a replica has another state hash".into());
        }
        loop {
            let (records, anchor) = self.ledger.audit(self.audited + 1, limits::PAGE_MAX);
            if records.is_empty() {
                return Ok(());
            }
            if anchor != self.audit_head {
                return Err(format!(
                    "audit record {} follows another chain",
                    self.audited + 1
                ));
            }
            self.audit_head =
                verify_chain(&records, anchor).map_err(|broken| broken.to_string())?;
            self.audited += records.len() as u64;
        }
    }

    /// Checks that the events alone give exactly the current leases.
    fn watch_leases(&mut self) -> Result<(), String> {
        loop {
            let page = self.dice.between(1, 60) as usize;
            let heard = self
                .ledger
                .lease_events(self.watch_next, page)
                .map_err(|refused| format!("watch: {refused}"))?;
            for event in heard.events {
                let lease = (event.token, event.holder.clone());
                let (before, expected) = match event.kind {
                    LeaseEventKind::Granted => {
                        (self.watched.insert(event.invoice.clone(), lease), None)
                    }
                    LeaseEventKind::Ended => (self.watched.remove(&event.invoice), Some(lease)),
                };
                if before != expected {
                    return Err(format!("watch: {event:?} after {before:?}"));
                }
            }
            if heard.next_index == self.watch_next {
                break;
            }
            self.watch_next = heard.next_index;
        }
        let standing = self
            .ledger
            .leases(None, None, limits::PAGE_MAX)
            .rows
            .into_iter()
            .map(|lease| (lease.invoice, (lease.token, lease.holder)));
        if !standing.eq(self.watched.clone()) {
            return Err(format!(
                "watch: the events give other leases: {:?}",
                self.watched
            ));
        }
        Ok(())
    }

    /// Writes the second ledger to a snapshot and reads it back.
    fn reload_replica(&mut self) -> Result<(), String> {
        let mut bytes = Vec::new();
        let written = self.replica.write_to(&mut bytes);
        written.map_err(|error| error.to_string())?;
        self.replica = Ledger::read_from(&mut bytes.as_slice())
            .map_err(|error| format!("I7: snapshot: {error}"))?;
        if self.ledger.state_hash() != self.replica.state_hash() {
            return Err("I7: a ledger read from a snapshot has another state hash".into());
        }
        Ok(())
    }

    fn finish(&mut self) -> Result<(), String> {
        if self.checks == Checks::Everything {
            self.check_in_full()?;
        }
        self.reload_replica()
    }

    /// The last log entries about the invoice that the failure names, or all of the last entries.
    fn timeline(&self, what: &str) -> String {
        let invoices = self.invoices();
        let named = invoices.iter().find(|id| what.contains(id.as_str()));
        let mut lines = Vec::new();
        for (stamp, batch, applied) in self.log.iter().rev() {
            let mut entry = Vec::new();
            for ((_, command), told) in batch.iter().zip(&applied.results) {
                entry.push(format!("  {command:?}\n      => {told:?}"));
            }
            for answer in &applied.answers {
                entry.push(format!(
                    "  answer to {} seq {}: {:?}",
                    answer.session, answer.seq, answer.result
                ));
            }
            if applied.results.is_empty() {
                entry.extend(
                    batch
                        .iter()
                        .map(|(_, command)| format!("  {command:?}\n      => panic")),
                );
            }
            entry.retain(|line| named.is_none_or(|id| line.contains(&format!("{id:?}"))));
            if !entry.is_empty() {
                let head = format!("{} (wall {})", stamp.proposed(), stamp.wall.0);
                lines.push(format!("{head}\n{}", entry.join("\n")));
            }
            if lines.len() == 16 {
                break;
            }
        }
        lines.reverse();
        lines.join("\n")
    }
}
