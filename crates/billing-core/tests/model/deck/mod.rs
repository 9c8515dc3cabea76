//! Draws commands as careless clients would send them: with wrong tokens and keys, old seqs, late
//! copies, and ended sessions. An honest deck never reports a false payment outcome, so it can run
//! beside the gates.

mod newer;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use billing_core::*;

use crate::dice::Dice;
use crate::naive::{FinalStatus, Model};

pub use newer::payment_entry;

const LEDGER: &str = "model";
const HISTORY: usize = 64;
const ACQUIRES_KEPT: usize = 12;
/// The share of commands that aim at a rule of releases 3 and 4, in percent.
const NEWER_RULES_PERCENT: u64 = 20;

const KINDS: usize = 29;

pub struct Deck {
    weights: [u64; KINDS],
    honest: bool,
    pub invoices: Vec<InvoiceId>,
    sessions: Vec<SessionId>,
    gone: Vec<SessionId>,
    next_id: u64,
    requests: Vec<RequestId>,
    seqs: BTreeMap<SessionId, u64>,
    history: VecDeque<Command>,
    /// The newest requests for a lease, which their nodes repeat.
    acquires: VecDeque<AcquireLease>,
    terms: Vec<Arc<Terms>>,
    objects: u64,
    references: u64,
    slow_answers: u64,
    /// How often a command is a sensible next step for an invoice, in percent. Random commands
    /// alone seldom reach the later states.
    sense: u64,
}

pub fn id16(number: u64) -> [u8; 16] {
    let mut bytes = [0; 16];
    bytes[8..].copy_from_slice(&number.to_be_bytes());
    bytes
}

/// The invoice's own customer. An excess on one invoice would put the other invoices of the same
/// customer into REVIEW, and the model has no rules for that.
pub fn customer_of(invoice: &InvoiceId) -> CustomerId {
    CustomerId::new(&format!("cus-of-{invoice}")).expect("short")
}

/// The key of this attempt of an invoice.
pub fn key_of(invoice: &InvoiceId, number: u64) -> IdempotencyKey {
    IdempotencyKey {
        ledger: LedgerId::new(LEDGER).expect("short"),
        number: AttemptNumber::new(number).expect("in bounds"),
        invoice: invoice.clone(),
    }
}

pub fn evidence(text: &str) -> Evidence {
    Evidence::new(text).expect("short")
}

pub fn terms(
    provider: &str,
    account: &str,
    live: bool,
    print: &[u8],
    times: (u64, u64),
    can: (bool, bool),
) -> Arc<Terms> {
    Arc::new(Terms {
        provider: ProviderId::new(provider).expect("short"),
        account: AccountId::new(account).expect("short"),
        live,
        fingerprint: Fingerprint::new(print).expect("short"),
        valid_for: ValidForMs::new(times.0).expect("in bounds"),
        in_flight_max: InFlightMs::new(times.1).expect("in bounds"),
        can_look_up: can.0,
        sticky: can.1,
    })
}

impl Deck {
    pub fn new(dice: &mut Dice, honest: bool, invoices: Vec<InvoiceId>, first_id: u64) -> Self {
        let mut weights = [0; KINDS];
        for weight in &mut weights {
            *weight = *dice.pick(&[1, 2, 5, 10, 20]);
        }
        // Commands that end many leases or invoices are rare. Otherwise the run would test little
        // else.
        for (kind, most) in [
            (2, 4),
            (8, 6),
            (13, 4),
            (14, 3),
            (17, 3),
            (18, 2),
            (19, 2),
            (21, 2),
            (25, 2),
            (26, 2),
            (28, 4),
        ] {
            weights[kind] = weights[kind].min(most);
        }
        if dice.percent(if honest { 90 } else { 70 }) {
            weights[21] = 0;
        }
        let valid_for = *dice.pick(&[1_000, 4_000, 20_000]);
        let in_flight = *dice.pick(&[0, 500, 5_000]);
        let times = (valid_for, in_flight);
        let mut stripe = || {
            let can = (dice.percent(60), dice.percent(50));
            terms("stripe", "acct-1", true, b"a", times, can)
        };
        let usual = stripe();
        let other = stripe();
        let mut choices = vec![usual; 6];
        choices.insert(1, other);
        choices.extend([
            terms("stripe", "acct-1", true, b"b", times, (true, true)),
            terms("stripe", "acct-2", true, b"a", times, (true, true)),
            terms("stripe", "acct-1", false, b"a", times, (true, true)),
            terms("adyen", "acct-1", true, b"a", times, (false, false)),
            Arc::new(Terms::manual()),
        ]);
        let sessions = dice.between(2, 6);
        Self {
            weights,
            honest,
            invoices,
            sessions: (0..sessions)
                .map(|n| SessionId::new(id16(first_id + n)))
                .collect(),
            gone: Vec::new(),
            next_id: first_id + sessions,
            requests: Vec::new(),
            seqs: BTreeMap::new(),
            history: VecDeque::new(),
            acquires: VecDeque::new(),
            terms: choices,
            objects: dice.between(1, 3),
            references: dice.between(1, 6),
            slow_answers: dice.between(0, 10),
            sense: dice.between(20, 90),
        }
    }

    pub fn draw(&mut self, dice: &mut Dice, model: &Model) -> Command {
        if dice.percent(6) && !self.history.is_empty() {
            let at = dice.index(self.history.len());
            return self.history[at].clone(); // A late copy.
        }
        let mut command = self.of_release(dice, model);
        if let Command::AcquireLease(acquire) = &command
            && !self.acquires.contains(acquire)
        {
            self.acquires.push_front(acquire.clone());
            self.acquires.truncate(ACQUIRES_KEPT);
        }
        if dice.percent(15) {
            command = self.many(dice, model, command);
        }
        // An operator reads the answer to these commands, and no program repeats them.
        if !matches!(command, Command::Restore(_) | Command::ResolveCharge(_)) {
            if self.history.len() == HISTORY {
                self.history.pop_front();
            }
            self.history.push_back(command.clone());
        }
        command
    }

    /// A command for the release that the ledger uses.
    fn of_release(&mut self, dice: &mut Dice, model: &Model) -> Command {
        if model.release < 3 {
            return self.fresh(dice, model);
        }
        if dice.percent(NEWER_RULES_PERCENT)
            && let Some(command) = self.for_newer_rule(dice, model)
        {
            return command;
        }
        let older = self.fresh(dice, model);
        self.in_newer_form(dice, model, older)
    }

    /// Combines this command with more of its kind, if there is a command for several items.
    fn many(&mut self, dice: &mut Dice, model: &Model, first: Command) -> Command {
        let more = dice.between(0, 4);
        match first {
            Command::AcquireLease(first) => {
                let mut items = vec![first];
                items.extend((0..more).map(|_| {
                    let invoice = dice.pick(&self.invoices).clone();
                    self.acquire(dice, model, invoice)
                }));
                Command::AcquireLeases(items)
            }
            Command::RenewLease(first) => {
                let mut items = vec![first];
                items.extend((0..more).map(|_| self.renew(dice, model)));
                Command::RenewLeases(items)
            }
            Command::ReleaseLease(first) => {
                let mut items = vec![first];
                items.extend((0..more).map(|_| self.release(dice, model)));
                Command::ReleaseLeases(items)
            }
            other => other,
        }
    }

    fn renew(&self, dice: &mut Dice, model: &Model) -> RenewLease {
        let invoice = dice.pick(&self.invoices).clone();
        let token = self.token(dice, model, &invoice);
        RenewLease {
            invoice,
            token,
            ttl: self.own_ttl(dice),
        }
    }

    fn release(&mut self, dice: &mut Dice, model: &Model) -> ReleaseLease {
        if dice.percent(50) {
            let (session, seq) = self.old_slot(dice, model);
            return ReleaseLease::BySeq { session, seq };
        }
        let invoice = dice.pick(&self.invoices).clone();
        let token = self.token(dice, model, &invoice);
        ReleaseLease::ByToken { invoice, token }
    }

    fn fresh(&mut self, dice: &mut Dice, model: &Model) -> Command {
        let invoice = dice.pick(&self.invoices).clone();
        if dice.percent(self.sense) {
            return self.step(dice, model, invoice);
        }
        match dice.weighted(&self.weights) {
            0 => self.open(dice, model),
            1 => Command::KeepAlive(KeepAlive {
                session: self.session(dice, model),
            }),
            2 => Command::CloseSession(CloseSession {
                session: self.session(dice, model),
            }),
            3 => Command::AcquireLease(self.acquire(dice, model, invoice)),
            4 => self.acquire_implicit(dice, invoice),
            5 => {
                let (session, seq) = self.old_slot(dice, model);
                Command::WithdrawWaiter(WithdrawWaiter { session, seq })
            }
            6 => Command::RenewLease(self.renew(dice, model)),
            7 => {
                let token = self.token(dice, model, &invoice);
                Command::ReleaseLease(ReleaseLease::ByToken { invoice, token })
            }
            8 => {
                let (session, seq) = self.old_slot(dice, model);
                Command::ReleaseLease(ReleaseLease::BySeq { session, seq })
            }
            9 => {
                let session = self.session(dice, model);
                let (seq, done_below) = self.seq(dice, session);
                let max = ClaimMax::new(dice.between(1, 5)).expect("in bounds");
                Command::ClaimInvoices(ClaimInvoices {
                    session,
                    seq,
                    done_below,
                    max,
                })
            }
            10 | 11 => self.submit(dice, model, invoice),
            12 => self.begin(dice, model, invoice),
            13 => Command::CancelInvoice(cancel(invoice)),
            14 | 22 => requeue(invoice),
            15 => self.attach(dice, model, invoice),
            16 => self.settle(dice, model, invoice),
            17 => self.resolve(dice, model, invoice),
            18 => Command::ForceRelease(ForceRelease {
                invoice,
                reason: evidence("stuck"),
            }),
            23 => self.postpone(dice, model, invoice),
            24 => retry(dice, invoice),
            25 => self.mark_paid(dice, invoice),
            26 => Command::WithdrawInvoice(cancel(invoice)),
            27 => self.strike(dice, model, invoice),
            28 => self.forget(dice, model, invoice),
            19 if dice.percent(25) => Command::PauseCharges(PauseProvider {
                provider: ProviderId::new(limits::ALL_PROVIDERS).expect("short"),
                paused: dice.percent(15),
                reason: evidence("outage"),
            }),
            19 => Command::PauseProvider(PauseProvider {
                provider: dice.pick(&self.terms).provider.clone(),
                paused: dice.percent(15),
                reason: evidence("outage"),
            }),
            20 => Command::Tick,
            _ => match dice.below(3) {
                0 => bootstrap(dice.percent(50)),
                1 => Command::Restore(Restore {
                    reason: evidence("disk lost"),
                }),
                _ => allow_charges(),
            },
        }
    }

    /// The next command of a careful client for this invoice. An honest deck leaves charges to the
    /// gates.
    fn step(&mut self, dice: &mut Dice, model: &Model, id: InvoiceId) -> Command {
        if model.ledger_id.is_none() && dice.percent(20) {
            return bootstrap(dice.percent(50));
        }
        if !model.charges_allowed && dice.percent(2) {
            return allow_charges();
        }
        let known = model.invoices.get(&id);
        let Some(invoice) = known.filter(|invoice| invoice.bill.is_some()) else {
            return self.submit(dice, model, id);
        };
        match &invoice.final_status {
            Some(FinalStatus::Paid) if dice.percent(10) => return self.strike(dice, model, id),
            Some(FinalStatus::Paid) => return self.keep_alive(dice, model),
            Some(_) if dice.percent(20) => return self.resolve(dice, model, id),
            Some(_) if dice.percent(20) => return self.strike(dice, model, id),
            Some(_) if dice.below(3) == 0 => return retry(dice, id),
            Some(_) => return requeue(id),
            None => {}
        }
        let live = invoice.live().map(|attempt| attempt.state);
        if invoice.lease.is_none() {
            return match dice.below(12) {
                0 if live.is_some() => self.resolve(dice, model, id),
                10 if live.is_some() => self.forget(dice, model, id),
                10 | 11 => retry(dice, id),
                1..=3 => self.keep_alive(dice, model),
                4 => self.acquire_implicit(dice, id),
                _ => Command::AcquireLease(self.acquire(dice, model, id)),
            };
        }
        match (live, dice.below(20)) {
            (_, 0..=3) => self.keep_alive(dice, model),
            (_, 4) => Command::AcquireLease(self.acquire(dice, model, id)), // Joins the queue.
            (Some(AttemptState::Open), 10) if dice.percent(20) => {
                Command::WithdrawInvoice(cancel(id))
            }
            (None, 10) => self.postpone(dice, model, id),
            (Some(_), _) if self.honest => self.settle(dice, model, id),
            (None, _) | (Some(AttemptState::Open), 5..=6) if !self.honest || dice.percent(20) => {
                self.begin(dice, model, id)
            }
            (Some(AttemptState::Open), 7..=8) => self.attach(dice, model, id),
            (_, 9) => {
                let token = self.token(dice, model, &id);
                Command::ReleaseLease(ReleaseLease::ByToken { invoice: id, token })
            }
            (Some(_), _) => self.settle(dice, model, id),
            (None, _) => Command::Tick,
        }
    }

    fn keep_alive(&mut self, dice: &mut Dice, model: &Model) -> Command {
        let session = self.session(dice, model);
        if !model.is_alive(session) {
            return self.open(dice, model);
        }
        Command::KeepAlive(KeepAlive { session })
    }

    /// Uses the terms of the gates' provider, and sometimes those of another account there. For an
    /// honest deck.
    pub fn use_terms(&mut self, terms: &Arc<Terms>) {
        let other = Terms {
            account: AccountId::new("acct-2").expect("short"),
            ..Terms::clone(terms)
        };
        self.terms = vec![Arc::clone(terms); 9];
        self.terms.push(Arc::new(other));
    }

    fn session(&mut self, dice: &mut Dice, model: &Model) -> SessionId {
        if dice.percent(4) && !self.gone.is_empty() {
            return *dice.pick(&self.gone);
        }
        let at = dice.index(self.sessions.len());
        if model.ended.contains_key(&self.sessions[at]) && dice.percent(80) {
            self.gone.push(self.sessions[at]);
            self.next_id += 1;
            self.sessions[at] = SessionId::new(id16(self.next_id));
        }
        self.sessions[at]
    }

    fn open(&mut self, dice: &mut Dice, model: &Model) -> Command {
        let session = self.session(dice, model);
        let (holder, ttl) = match model.sessions.get(&session) {
            Some(open) if dice.percent(90) => (open.holder.clone(), open.ttl),
            _ => (holder(dice), *dice.pick(&[1_000, 3_000, 10_000, 60_000])),
        };
        let ttl = TtlMs::new(ttl).expect("in bounds");
        Command::OpenSession(OpenSession {
            session,
            holder,
            ttl,
        })
    }

    fn own_ttl(&self, dice: &mut Dice) -> Option<TtlMs> {
        if dice.percent(60) {
            return None;
        }
        TtlMs::new(*dice.pick(&[1_000, 2_000, 8_000, 300_000])).ok()
    }

    /// Usually the next seq, sometimes an old one. The command may then differ from the first one
    /// with that seq.
    fn seq(&mut self, dice: &mut Dice, session: SessionId) -> (Seq, u64) {
        let next = self.seqs.entry(session).or_insert(0);
        let seq = if *next > 0 && dice.percent(8) {
            dice.between((*next).saturating_sub(12).max(1), *next)
        } else {
            let most = if dice.percent(5) { 3 } else { 1 };
            *next += dice.between(1, most);
            *next
        };
        let done_below = match dice.below(10) {
            0..=4 => 0,
            5..=8 => seq.saturating_sub(self.slow_answers),
            _ => dice.between(0, seq + 1),
        };
        (Seq::new(seq).expect("from 1"), done_below)
    }

    fn old_slot(&mut self, dice: &mut Dice, model: &Model) -> (SessionId, Seq) {
        if dice.percent(30) && !self.requests.is_empty() {
            return (dice.pick(&self.requests).session(), Seq::FIRST);
        }
        let session = self.session(dice, model);
        let last = self.seqs.get(&session).copied().unwrap_or(0);
        let seq = dice.between(last.saturating_sub(6).max(1), last + 2);
        (session, Seq::new(seq).expect("from 1"))
    }

    fn wait(&self, dice: &mut Dice) -> WaitMs {
        let ms = if dice.percent(40) {
            0
        } else {
            *dice.pick(&[1, 300, 2_000, 15_000, 300_000])
        };
        WaitMs::new(ms).expect("in bounds")
    }

    fn acquire(&mut self, dice: &mut Dice, model: &Model, invoice: InvoiceId) -> AcquireLease {
        let session = self.session(dice, model);
        let (seq, done_below) = self.seq(dice, session);
        let ttl = self.own_ttl(dice);
        AcquireLease {
            invoice,
            requester: Requester::Session {
                session,
                seq,
                done_below,
                ttl,
            },
            wait: self.wait(dice),
        }
    }

    fn acquire_implicit(&mut self, dice: &mut Dice, invoice: InvoiceId) -> Command {
        let request = if dice.percent(25) && !self.requests.is_empty() {
            *dice.pick(&self.requests)
        } else {
            self.next_id += 1;
            let request = RequestId::new(id16(self.next_id));
            if self.requests.len() >= 12 {
                self.requests.remove(0);
            }
            self.requests.push(request);
            request
        };
        let holder = holder(dice);
        let ttl = *dice.pick(&[1_000, 4_000, 20_000]);
        let ttl = TtlMs::new(ttl).expect("in bounds");
        Command::AcquireLease(AcquireLease {
            invoice,
            requester: Requester::Implicit {
                request,
                holder,
                ttl,
            },
            wait: self.wait(dice),
        })
    }

    fn token(&self, dice: &mut Dice, model: &Model, invoice: &InvoiceId) -> FencingToken {
        let last = model
            .invoices
            .get(invoice)
            .map_or(FencingToken::NONE, |invoice| invoice.token_last);
        match dice.below(100) {
            0..=84 => last,
            85..=94 => FencingToken(last.0.saturating_sub(dice.between(1, 20))),
            95..=96 => FencingToken::NONE,
            97..=98 => FencingToken(model.token_last),
            _ => FencingToken(model.token_last + dice.between(1, 5)),
        }
    }

    fn submit(&mut self, dice: &mut Dice, model: &Model, invoice: InvoiceId) -> Command {
        let odd = dice.percent(3);
        let recorded = model
            .invoices
            .get(&invoice)
            .and_then(|invoice| invoice.bill.clone());
        let due_at = match dice.below(4) {
            0 => Some(WallTime(model.wall + dice.between(0, 20_000))),
            1 => Some(WallTime(model.wall.saturating_sub(dice.between(0, 20_000)))),
            _ => None,
        };
        let amount = recorded.map_or(1_000 + dice.below(3), |bill| u64::from(bill.amount));
        let amount = if odd { amount + dice.below(2) } else { amount };
        let customer = if odd && dice.percent(50) {
            CustomerId::new(&format!("other-of-{invoice}")).expect("short")
        } else {
            customer_of(&invoice)
        };
        let currency = if odd && dice.percent(50) {
            "USD"
        } else {
            "EUR"
        };
        let submit = SubmitInvoice {
            invoice,
            customer,
            amount: AmountMinor::new(amount).expect("in bounds"),
            currency: Currency::new(currency).expect("known"),
            due_at,
            priority: Priority::new(i64::from(dice.below(3) as u8) - 1).expect("in bounds"),
        };
        match dice.below(2) {
            0 => Command::SubmitInvoice(submit),
            _ => Command::SubmitOrCorrect(submit),
        }
    }

    fn postpone(&mut self, dice: &mut Dice, model: &Model, invoice: InvoiceId) -> Command {
        let token = self.token(dice, model, &invoice);
        Command::PostponeInvoice(PostponeInvoice {
            invoice,
            token,
            reason: detail("no payment method"),
            retry_in: retry_in(dice),
        })
    }

    fn mark_paid(&self, dice: &mut Dice, invoice: InvoiceId) -> Command {
        Command::MarkInvoicePaid(MarkInvoicePaid {
            invoice,
            reference: match dice.below(4) {
                0 => self.charged(dice).reference,
                _ => Reference::new(&format!("transfer {}", dice.below(3))).expect("short"),
            },
        })
    }

    fn strike(&self, dice: &mut Dice, model: &Model, invoice: InvoiceId) -> Command {
        if self.honest {
            return Command::Tick; // Only the actor that refunds reports it.
        }
        let known = model.invoices.get(&invoice);
        let recorded = known.map_or(&[][..], |invoice| invoice.charges.as_slice());
        let entries = known.map_or(&[][..], |invoice| invoice.entries.as_slice());
        let reference = match recorded {
            _ if !entries.is_empty() && dice.percent(30) => dice.pick(entries).id.clone(),
            [_, ..] if dice.percent(90) => dice.pick(recorded).clone(),
            _ => self.charged(dice).reference,
        };
        Command::StrikePayment(StrikePayment {
            invoice,
            reference,
            evidence: evidence("paid back"),
        })
    }

    fn forget(&self, dice: &mut Dice, model: &Model, invoice: InvoiceId) -> Command {
        if self.honest {
            return Command::Tick; // Only a gate knows this.
        }
        let known = model.invoices.get(&invoice);
        let recorded = known.and_then(|invoice| invoice.object.as_ref());
        let object = match recorded {
            Some(object) if dice.percent(90) => object.id.clone(),
            _ => self.object(dice),
        };
        Command::ForgetObject(ForgetObject {
            invoice,
            object,
            evidence: evidence("the provider does not know it"),
        })
    }

    fn begin(&mut self, dice: &mut Dice, model: &Model, invoice: InvoiceId) -> Command {
        let token = self.token(dice, model, &invoice);
        let terms = model
            .invoices
            .get(&invoice)
            .and_then(|invoice| invoice.live())
            .and_then(|attempt| attempt.terms.clone())
            .filter(|_| dice.percent(70))
            .unwrap_or_else(|| dice.pick(&self.terms).clone());
        Command::BeginCharge(BeginCharge {
            invoice,
            token,
            terms,
        })
    }

    fn attach(&mut self, dice: &mut Dice, model: &Model, invoice: InvoiceId) -> Command {
        if self.honest {
            return Command::Tick; // Only a gate creates objects.
        }
        let token = self.token(dice, model, &invoice);
        let object = self.object(dice);
        Command::AttachProviderObject(AttachProviderObject {
            invoice,
            token,
            object,
        })
    }

    fn object(&self, dice: &mut Dice) -> ObjectId {
        ObjectId::new(&format!("pi-{}", dice.below(self.objects))).expect("short")
    }

    fn key(&self, dice: &mut Dice, model: &Model, invoice: &InvoiceId) -> IdempotencyKey {
        let known = model.invoices.get(invoice);
        let live = known
            .and_then(|invoice| invoice.live())
            .map(|attempt| u64::from(attempt.number));
        let highest = known.map_or(0, |invoice| u64::from(invoice.highest));
        let number = match dice.below(100) {
            0..=79 => live.unwrap_or(highest).max(1),
            80..=97 => dice.between(1, highest.max(1)),
            98 => highest + dice.between(1, 3),
            _ if dice.below(50) == 0 => u64::from(limits::ATTEMPT_NUMBER_MAX),
            _ => highest.max(1),
        };
        let ledger = if dice.below(100) == 0 {
            "other"
        } else {
            LEDGER
        };
        let named = if dice.below(100) == 0 {
            dice.pick(&self.invoices)
        } else {
            invoice
        };
        IdempotencyKey {
            ledger: LedgerId::new(ledger).expect("short"),
            number: AttemptNumber::new(number.min(u64::from(limits::ATTEMPT_NUMBER_MAX)))
                .expect("in bounds"),
            invoice: named.clone(),
        }
    }

    fn charged(&self, dice: &mut Dice) -> Charged {
        Charged {
            reference: match dice.below(4) {
                0 => Reference::new(self.object(dice).as_str()).expect("short"),
                _ => Reference::new(&format!("ch-{}", dice.below(self.references))).expect("short"),
            },
            amount: match dice.below(10) {
                0..=6 => None,
                _ => AmountMinor::new(1_000 + dice.below(3)).ok(),
            },
            currency: match dice.below(20) {
                0..=14 => None,
                15 => Currency::new("USD").ok(),
                _ => Currency::new("EUR").ok(),
            },
        }
    }

    fn settle(&mut self, dice: &mut Dice, model: &Model, invoice: InvoiceId) -> Command {
        let mut token = self.token(dice, model, &invoice);
        let key = self.key(dice, model, &invoice);
        let declined = |retryable, finality| AttemptOutcome::Declined {
            code: DeclineCode::new("card_declined").expect("short"),
            retryable,
            finality,
        };
        let finality = *dice.pick(&[
            Finality::None,
            Finality::Sticky,
            Finality::SoleSend,
            Finality::Object,
            Finality::NoObject,
        ]);
        let outcome = if self.honest {
            match dice.below(4) {
                0 => AttemptOutcome::Unknown { detail: None },
                3 => not_charged(dice, "card_declined", Finality::None),
                1 => declined(true, Finality::None),
                _ => {
                    // False, but the ledger must refuse it because the token was never granted.
                    token = FencingToken::NONE;
                    declined(true, finality)
                }
            }
        } else {
            match dice.below(20) {
                0 => AttemptOutcome::Charged(self.charged(dice)),
                1 => declined(false, Finality::None),
                2..=5 => not_charged(dice, "card_declined", finality),
                6..=9 => declined(dice.percent(85), finality),
                10 if dice.percent(30) => AttemptOutcome::LookedUp(Some(self.charged(dice))),
                10..=13 => AttemptOutcome::LookedUp(None),
                14..=15 => AttemptOutcome::Cancelled {
                    object: self.object(dice),
                },
                16..=17 => AttemptOutcome::Pending {
                    expected_by: WallTime(model.wall + self.wait_for_provider(dice)),
                },
                18 => AttemptOutcome::Undecided { detail: None },
                _ => AttemptOutcome::Unknown { detail: None },
            }
        };
        Command::SettleCharge(Box::new(SettleCharge {
            invoice,
            token,
            key,
            outcome,
        }))
    }

    fn wait_for_provider(&self, dice: &mut Dice) -> u64 {
        match dice.below(20) {
            0 => limits::PENDING_MS_MAX + dice.below(2),
            1 => 0,
            _ => dice.below(30_000),
        }
    }

    fn resolve(&mut self, dice: &mut Dice, model: &Model, invoice: InvoiceId) -> Command {
        if self.honest {
            return Command::Tick; // Only the simulated operator decides.
        }
        let key = self.key(dice, model, &invoice);
        let verdict = if dice.percent(30) {
            Resolution::Charged(self.charged(dice))
        } else {
            Resolution::NotCharged
        };
        Command::ResolveCharge(Box::new(ResolveCharge {
            invoice,
            key,
            verdict,
            evidence: evidence("read the books"),
        }))
    }
}

fn detail(text: &str) -> Detail {
    Detail::new(text).expect("short")
}

fn retry_in(dice: &mut Dice) -> RetryInMs {
    RetryInMs::new(*dice.pick(&[1_000, 4_000, 30_000])).expect("in bounds")
}

/// A decline with the provider's message and a random schedule for the next attempt.
pub fn not_charged(dice: &mut Dice, code: &str, finality: Finality) -> AttemptOutcome {
    let retry = match dice.below(10) {
        0 => Retry::Never,
        1..=3 => Retry::Uncounted(retry_in(dice)),
        _ => {
            let waits = (0..dice.between(0, 4)).map(|_| retry_in(dice)).collect();
            Retry::After(RetryWaits::new(waits).expect("few"))
        }
    };
    AttemptOutcome::NotCharged(Box::new(NotCharged {
        code: DeclineCode::new(code).expect("short"),
        reason: dice.percent(80).then(|| detail("the bank said so")),
        finality,
        retry,
    }))
}

fn holder(dice: &mut Dice) -> HolderId {
    HolderId::new(["ana", "ben", "cleo"][dice.index(3)]).expect("short")
}

fn retry(dice: &mut Dice, invoice: InvoiceId) -> Command {
    Command::RetryInvoice(RetryInvoice {
        invoice,
        reason: None,
        only_waiting: dice.percent(30),
    })
}

pub fn bootstrap(no_prior_charges: bool) -> Command {
    Command::Bootstrap(Bootstrap {
        ledger_id: LedgerId::new(LEDGER).expect("short"),
        no_prior_charges,
    })
}

pub fn allow_charges() -> Command {
    let evidence = evidence("compared");
    Command::AllowCharges(AllowCharges { evidence })
}

fn cancel(invoice: InvoiceId) -> CancelInvoice {
    let reason = None;
    CancelInvoice { invoice, reason }
}

fn requeue(invoice: InvoiceId) -> Command {
    let reason = None;
    Command::RequeueInvoice(RequeueInvoice { invoice, reason })
}
