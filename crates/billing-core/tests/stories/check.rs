//! Plays the stories: tables of commands and expected answers, one line each:
//!
//! `11s  ben acquires inv-7 for 10s  => token 2`
//!
//! A line that begins with `&` belongs to the same batch as the line before. `X is told ...` and
//! `alarm: ...` are the other results of that batch, and must be complete. Tokens are counted from
//! the bootstrap, so the first one is 1. All invariants are checked.
//!
//! `ana starts inv-7 with token 1 for 60s => L.1.inv-7 ...` stands for three lines: inv-7 is
//! submitted, ana acquires it for 60s and gets token 1, and ana begins an attempt.
//!
//! `=> REVIEW | from 9: PAID` expects another answer from release 9 on.
//!
//! What `clerk` does is an `Act`, as the web UI and `billingctl` send it: see `check/actions.rs`.
//!
//! A story is played under every release, unless its first line is `from release 3`, `until
//! release 2` or `from release 3 until 4`. Under the newest one it is played again by a ledger that
//! archives every settled invoice at once and is read back from a snapshot after every log entry.

// With these paths, the other tests can include this file too.
#[path = "check/actions.rs"]
mod actions;
#[path = "check/collection.rs"]
mod collection;
#[path = "check/commands.rs"]
mod commands;
#[path = "check/due.rs"]
mod due;
#[path = "check/own_charge.rs"]
mod own_charge;
#[path = "check/own_invoice.rs"]
mod own_invoice;
#[path = "check/own_payment.rs"]
mod own_payment;
#[path = "check/words.rs"]
mod words;

use billing_core::*;
use std::collections::BTreeMap;

const WALL_START_MS: u64 = 1_790_000_000_000;

/// Plays a story that begins with an empty ledger `L` without prior charges.
pub fn check(story: &str) {
    check_with(Config::default(), story);
}

/// Like [`check`] for a story that begins with `from release`, but only until release 4.
pub fn check_before_journal(story: &str) {
    let (first, rest) = story.trim_start().split_once('\n').unwrap_or_default();
    check(&format!("{first} until 4\n{rest}"));
}

/// Like [`check`], with other bounds.
pub fn check_with(config: Config, story: &str) {
    let (first, rest) = story.trim_start().split_once('\n').unwrap_or_default();
    let (releases, story) = match first.split_once(" release ") {
        Some(("from", releases)) => match releases.split_once(" until ") {
            Some((first, last)) => (first.parse().unwrap()..=last.parse().unwrap(), rest),
            None => (releases.parse().unwrap()..=limits::RELEASE, rest),
        },
        Some(("until", release)) => (1..=release.parse().unwrap(), rest),
        Some(_) | None => (1..=limits::RELEASE, story),
    };
    let stored = (*releases.end(), true);
    for (release, stored) in releases.map(|release| (release, false)).chain([stored]) {
        println!("release {release}, with archive and snapshots: {stored}");
        let mut play = Play::new(config.clone(), release, stored);
        if !story.contains("bootstraps") {
            play.bootstrap();
        }
        play.shows_look_ups = story.contains("# with all look-ups");
        if story.contains(" looks ") && !play.shows_look_ups {
            play.prove_look_up();
        }
        play.tell(story);
    }
}

#[derive(Clone)]
pub struct Play {
    pub ledger: Ledger,
    due: due_queue::DueQueue,
    /// Archive every settled invoice, and go through a snapshot after every log entry.
    stored: bool,
    /// The records that the ledger has moved out of memory, by number.
    archive: BTreeMap<u64, Vec<u8>>,
    base_token: u64,
    /// The base time of the leader, taken at `since_ms`.
    base: ClusterTime,
    since_ms: u64,
    wall_ahead_ms: i64,
    /// The part of `wall_ahead_ms` that came after the last comparison of the wall clocks.
    wall_jumped_ms: i64,
    now_ms: u64,
    requests: BTreeMap<String, u8>,
    /// The newest ticket for a look-up of each caller.
    tickets: BTreeMap<String, own_payment::Ticket>,
    /// The story has each look-up of release 9. Otherwise its provider has a proof, its look-ups before
    /// a permission find nothing, and it makes no checks.
    pub shows_look_ups: bool,
    batch: Vec<(Actor, Command)>,
    expected: Vec<String>,
    others: Vec<String>,
}

impl Play {
    pub fn new(config: Config, release: u32, stored: bool) -> Self {
        let mut play = Self {
            ledger: Ledger::new(config),
            due: due_queue::DueQueue::default(),
            stored,
            archive: BTreeMap::new(),
            base_token: 0,
            base: ClusterTime(0),
            since_ms: 0,
            wall_ahead_ms: 0,
            wall_jumped_ms: 0,
            now_ms: 0,
            requests: BTreeMap::new(),
            tickets: BTreeMap::new(),
            shows_look_ups: false,
            batch: Vec::new(),
            expected: Vec::new(),
            others: Vec::new(),
        };
        if release > 1 {
            play.ask(0, &format!("op upgrades to {release}"));
        }
        play
    }

    pub fn bootstrap(&mut self) {
        self.ask(0, "op bootstraps L, no prior charges");
        self.base_token = self.ledger.token_last().0;
    }

    /// Applies one command at this time, and returns its answer in words.
    pub fn ask(&mut self, at_ms: u64, command: &str) -> String {
        self.now_ms = at_ms;
        self.batch = vec![self.command(command)];
        let applied = self.apply(at_ms);
        self.words(&applied.results[0])
    }

    /// An invoice, in memory or archived.
    pub fn view(&self, id: &str) -> Option<InvoiceView> {
        let id = invoice(id);
        self.ledger.invoice_view(&id).or_else(|| {
            let record = self.archive.get(&self.ledger.archived_number(&id)?)?;
            self.ledger.archived_view(record)
        })
    }

    /// Plays these lines of a story.
    pub fn tell(&mut self, story: &str) {
        for line in story.lines().map(str::trim).filter(|line| !line.is_empty()) {
            if line.starts_with('#') {
                continue;
            }
            let line = line.split("  #").next().unwrap_or(line).trim();
            let line = &self.for_release(line);
            if let Some(command) = line.strip_prefix("& ") {
                self.add(command);
            } else if line.contains(" is told ") || line.starts_with("alarm: ") {
                self.others.push(line.to_owned());
            } else {
                self.flush();
                let (time, command) = line
                    .split_once(' ')
                    .expect("a line has a time, a name and a command");
                self.now_ms = ms(time);
                self.begin(command.trim());
            }
        }
        self.flush();
        if let Err(broken) = self.ledger.check_invariants() {
            panic!("{broken}");
        }
    }

    /// Chooses one answer of a line such as `... => REVIEW | from 9: PAID`.
    fn for_release(&self, line: &str) -> String {
        match line.split_once(" | from 9: ") {
            Some((older, newer)) if self.ledger.release_in_use() >= 9 => {
                format!("{} => {newer}", split(older).0)
            }
            Some((older, _)) => older.to_owned(),
            None => line.to_owned(),
        }
    }

    fn begin(&mut self, command: &str) {
        let words: Vec<&str> = command.split_whitespace().collect();
        match words.as_slice() {
            ["wall", "is", far, "ahead"] => self.wall_ahead_ms = i64::try_from(ms(far)).unwrap(),
            ["wall", "jumps", far, "ahead"] => self.wall_jumps(i64::try_from(ms(far)).unwrap()),
            ["wall", "jumps", far, "back"] => self.wall_jumps(-i64::try_from(ms(far)).unwrap()),
            ["wall", "is", "compared"] => self.wall_jumped_ms = 0,
            ["wall", "is", far, "behind"] => self.wall_ahead_ms = -i64::try_from(ms(far)).unwrap(),
            ["a", "new", "leader", "counts", "from", base] => {
                self.base = ClusterTime(ms(base));
                self.since_ms = self.now_ms;
            }
            [_, "starts", ..] => self.start(command),
            ["case", "of", id, ..] => assert_eq!(self.case(id), split(command).1, "{command}"),
            ["next", "call", "of", id, ..] => {
                assert_eq!(self.next_call(id), split(command).1, "{command}");
            }
            ["questions", "of", id, ..] => {
                assert_eq!(self.questions(id), split(command).1, "{command}");
            }
            ["due", ..] => assert_eq!(self.due(&words), split(command).1, "{command}"),
            ["proofs", ..] => assert_eq!(self.proofs(), split(command).1, "{command}"),
            ["sum", "of", id, ..] => assert_eq!(self.sum(id), split(command).1, "{command}"),
            ["needs", "of", id, ..] => assert_eq!(self.needs(id), split(command).1, "{command}"),
            [
                "look" | "time" | "ticks" | "events" | "balance" | "entries" | "objects" | "mode"
                | "step" | "payer" | "undoable" | "movements",
                ..,
            ] => {
                let (_, expected) = split(command);
                let seen = match words[0] {
                    "events" => self.events(words[2]),
                    "look" => self.look(words[2]),
                    "balance" => self.balance(words[2]),
                    "entries" => self.entries(words[2]),
                    "objects" => self.objects_to_close(&words),
                    "mode" => self.mode(),
                    "payer" => self.payer(words[2]),
                    "undoable" => self.undoable(words[2]),
                    "movements" => self.movements(words[2]),
                    "step" => self.next_step(words[2]),
                    "time" => format!("{} ms", self.ledger.now().0),
                    _ => self
                        .ledger
                        .tick_needed()
                        .map_or("none".into(), |every| format!("every {every} ms")),
                };
                assert_eq!(seen, expected, "at {} ms: {command}", self.now_ms);
            }
            _ => self.add(command),
        }
    }

    fn start(&mut self, line: &str) {
        let (command, begun) = split(line);
        let (_, terms) = command.split_once(" with ").expect("with token 1");
        let token = terms.split(" for ").next().unwrap_or(terms);
        for (verb, expected) in [
            ("submits", "submitted"),
            ("acquires", token),
            ("begins", begun),
        ] {
            let command = command.replacen("starts", verb, 1);
            self.add(&format!("{command} => {expected}"));
            self.flush();
        }
    }

    fn add(&mut self, line: &str) {
        let (command, expected) = split(line);
        let command = self.command(command);
        self.batch.push(command);
        self.expected.push(expected.to_owned());
    }

    fn flush(&mut self) {
        if self.batch.is_empty() {
            return;
        }
        let commands = self.batch.clone();
        let applied = self.apply(self.now_ms);
        let told: Vec<String> = applied
            .results
            .iter()
            .map(|result| self.words(result))
            .collect();
        let expected = std::mem::take(&mut self.expected);
        assert_eq!(told, expected, "at {} ms: {commands:?}", self.now_ms);
        let answers = applied.answers.iter().map(|answer| {
            let who = self
                .requests
                .iter()
                .find(|(_, id)| session(**id) == answer.session)
                .map_or("?", |(name, _)| name.split('/').next().unwrap_or(name));
            format!("{who} is told {}", self.words(&answer.result))
        });
        let alarms = applied.alarms.iter().map(|alarm| {
            format!(
                "alarm: {} {}: {}",
                alarm.invoice, alarm.reference, alarm.reason
            )
        });
        let others: Vec<String> = answers.chain(alarms).collect();
        assert_eq!(
            others,
            std::mem::take(&mut self.others),
            "other results at {} ms: {commands:?}",
            self.now_ms
        );
    }

    fn wall_jumps(&mut self, by_ms: i64) {
        self.wall_ahead_ms += by_ms;
        self.wall_jumped_ms += by_ms;
    }

    fn stamp(&self, at_ms: u64) -> Stamp {
        let wall = (WALL_START_MS + at_ms)
            .checked_add_signed(self.wall_ahead_ms)
            .unwrap();
        Stamp {
            base: self.base,
            elapsed_ms: at_ms - self.since_ms,
            wall: WallTime(wall),
            wall_jumped_ms: self.wall_jumped_ms,
        }
    }

    fn apply(&mut self, at_ms: u64) -> Applied {
        let stamp = self.stamp(at_ms);
        let batch = std::mem::take(&mut self.batch);
        let mut applied = self.apply_with_records(stamp, &batch);
        if !self.shows_look_ups {
            self.hide_look_ups(stamp, &batch, &mut applied);
        }
        self.keep_tickets(&batch, &applied);
        applied
    }

    /// The leader repeats a command on archived invoices with their records.
    fn apply_with_records(&mut self, stamp: Stamp, batch: &[(Actor, Command)]) -> Applied {
        let mut applied = self.apply_entry(stamp, batch);
        for (nth, (actor, command)) in batch.iter().cloned().enumerate() {
            if applied.results[nth] == Ok(Reply::RecordNeeded) {
                let records = self
                    .ledger
                    .records_needed(&command)
                    .map(|number| {
                        let record = self.archive[&number].clone();
                        ArchivedRecord { number, record }
                    })
                    .collect();
                let with = Command::WithRecords(Box::new(WithRecords { records, command }));
                let mut again = self.apply_entry(stamp, &[(actor, with)]);
                applied.results[nth] = again.results.remove(0);
                applied.answers.extend(again.answers);
                applied.alarms.extend(again.alarms);
            }
        }
        applied
    }

    fn apply_entry(&mut self, stamp: Stamp, batch: &[(Actor, Command)]) -> Applied {
        let applied = self.ledger.apply(stamp, batch);
        assert_eq!(applied.failed_self_checks, [], "after {batch:?}");
        self.due.observe(&self.ledger, batch, &applied);
        for archived in &applied.archived {
            self.archive
                .insert(archived.number, archived.record.clone());
        }
        if self.stored {
            let mut bytes = Vec::new();
            self.ledger.write_to(&mut bytes).expect("memory");
            let read = Ledger::read_from(&mut bytes.as_slice()).expect("a whole snapshot");
            assert_eq!(
                read.state_hash(),
                self.ledger.state_hash(),
                "after {batch:?}"
            );
            self.ledger = read;
        }
        applied
    }
}

/// The word that follows `word`.
fn after<'a>(words: &[&'a str], word: &str) -> Option<&'a str> {
    let at = words.iter().position(|candidate| *candidate == word)?;
    words.get(at + 1).copied()
}

/// Reads `at psp account main test`. Each part may be missing.
fn account(words: &[&str]) -> ProviderAccount {
    ProviderAccount {
        provider: ProviderId::new(after(words, "at").unwrap_or("psp")).unwrap(),
        account: AccountId::new(after(words, "account").unwrap_or("main")).unwrap(),
        live: !words.contains(&"test"),
    }
}

fn session(id: u8) -> SessionId {
    SessionId::new([id; 16])
}

fn invoice(id: &str) -> InvoiceId {
    InvoiceId::new(id).unwrap()
}

fn split(line: &str) -> (&str, &str) {
    let (command, expected) = line
        .split_once("=>")
        .unwrap_or_else(|| panic!("the line has no => with an expected answer: {line}"));
    (command.trim(), expected.trim())
}

fn ms(time: &str) -> u64 {
    let digits = time.trim_end_matches(char::is_alphabetic);
    let number: u64 = digits
        .parse()
        .unwrap_or_else(|_| panic!("not a time: {time}"));
    match &time[digits.len()..] {
        "ms" => number,
        "s" => number * 1_000,
        "min" => number * 60_000,
        "h" => number * 3_600_000,
        "d" => number * 86_400_000,
        unit => panic!("unknown unit of time: {unit}"),
    }
}
