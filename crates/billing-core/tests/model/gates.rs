//! Simple gates, each a random actor. They check lease and send window before each request, and
//! report only true outcomes. Otherwise they may stall, restart, repeat requests, and report an
//! early look-up late.

use billing_core::*;

use crate::deck::{evidence, id16, key_of, not_charged, payment_entry};
use crate::dice::Dice;
use crate::naive::LedgerResult;
use crate::provider::{Caller, Profile, Provider, ProviderReply};

#[derive(Clone, Debug)]
enum GatePhase {
    Idle,
    /// A command was sent to the ledger.
    Asking,
    /// That command is BeginCharge or BeginPayment, sent at the true time `since`.
    Beginning {
        invoice: InvoiceId,
        token: FencingToken,
        since: u64,
    },
    /// That command is AttachProviderObject.
    Attaching(Charge),
    Queued,
    Leased {
        invoice: InvoiceId,
        token: FencingToken,
        open: Option<ChargeAttempt>,
    },
    Begun(Charge),
    /// The provider answered clearly.
    Heard {
        charge: Charge,
        paid: Option<Reference>,
    },
    /// A look-up was made, and its result is not reported yet.
    Looked {
        invoice: InvoiceId,
        token: FencingToken,
        key: IdempotencyKey,
        found: Option<Reference>,
    },
}

/// A charge that the gate has begun.
#[derive(Clone, Debug)]
struct Charge {
    invoice: InvoiceId,
    token: FencingToken,
    attempt: Box<ChargeAttempt>,
    /// The true time at which BeginCharge was sent.
    since: u64,
    /// Requests to the provider in this run.
    sends: u32,
    /// A request has no answer yet.
    waits: bool,
}

/// The invoices in use, as the ledger showed them after the last log entry.
pub type Views = [(InvoiceId, Option<InvoiceView>)];

struct Gate {
    run: u64,
    session: SessionId,
    seq: u64,
    phase: GatePhase,
}

struct Mail {
    arrives_at: u64,
    caller: Option<Caller>,
    command: Command,
}

pub struct Gates {
    /// From release 3 on the gates send ClaimWork, BeginPayment and RecordEntry, and cancel objects.
    release: u32,
    gates: Vec<Gate>,
    pub provider: Provider,
    mail: Vec<Mail>,
    next_session: u64,
    stalls: u64,
    restarts: u64,
    late: u64,
}

impl Gates {
    pub fn new(dice: &mut Dice, provider: Provider, release: u32) -> Self {
        let many = dice.between(2, 5);
        let mut this = Self {
            release,
            gates: Vec::new(),
            provider,
            mail: Vec::new(),
            next_session: 1 << 32,
            stalls: dice.between(5, 50),
            restarts: dice.between(0, 8),
            late: dice.between(0, 30),
        };
        for _ in 0..many {
            let session = this.new_session();
            this.gates.push(Gate {
                run: 0,
                session,
                seq: 0,
                phase: GatePhase::Idle,
            });
        }
        this
    }

    fn new_session(&mut self) -> SessionId {
        self.next_session += 1;
        SessionId::new(id16(self.next_session))
    }

    /// One step of each gate, the provider and the operator. Their commands are sent to the ledger,
    /// and may arrive later.
    pub fn step(&mut self, dice: &mut Dice, now: u64, views: &Views) {
        for reply in self.provider.deliver(dice, now) {
            if let Some(movement) = &reply.moved {
                let times = *dice.pick(&[0, 0, 1, 1, 2]);
                for _ in 0..times {
                    let outcome = AttemptOutcome::Charged(charged(movement.reference.clone()));
                    let late = dice.between(0, 60_000);
                    let command = self.report(dice, FencingToken::NONE, &movement.key, outcome);
                    self.post(now + late, None, command);
                }
            }
            self.hear(dice, &reply);
        }
        if dice.percent(3) {
            self.act_as_operator(dice, now, views);
        }
        if self.release >= 3 && dice.percent(20) {
            self.close_object(dice, now, views);
        }
        for at in 0..self.gates.len() {
            if dice.percent(self.stalls) {
                continue;
            }
            if dice.below(1_000) < self.restarts * 5 {
                self.restart(dice, at);
            } else {
                self.act(dice, now, at, views);
            }
        }
    }

    /// The command that reports this outcome. Today's gates record a payment as an entry, and older
    /// ones beside them still settle it.
    fn report(
        &self,
        dice: &mut Dice,
        token: FencingToken,
        key: &IdempotencyKey,
        outcome: AttemptOutcome,
    ) -> Command {
        match &outcome {
            AttemptOutcome::Charged(charged) | AttemptOutcome::LookedUp(Some(charged))
                if self.release >= 3 && dice.percent(80) =>
            {
                Command::RecordEntry(Box::new(payment_entry(key, token, charged)))
            }
            _ => settle(token, key, outcome),
        }
    }

    /// A worker without a lease cancels an object that the ledger wants closed, or reports its
    /// payment.
    fn close_object(&mut self, dice: &mut Dice, now: u64, views: &Views) {
        let (id, Some(view)) = dice.pick(views) else {
            return;
        };
        let Some(object) = view.object.clone().filter(|_| view.closing_object) else {
            return;
        };
        let key = key_of(id, u64::from(view.attempts));
        let outcome = if self.provider.cancel(&object) {
            AttemptOutcome::Cancelled { object }
        } else {
            AttemptOutcome::Charged(charged(Reference::new(object.as_str()).expect("short")))
        };
        let command = self.report(dice, FencingToken::NONE, &key, outcome);
        self.post(now, None, command);
    }

    /// The commands that have arrived at the ledger by now.
    pub fn arrived(&mut self, now: u64) -> Vec<(Option<Caller>, Command)> {
        let due = self.mail.extract_if(.., |mail| mail.arrives_at <= now);
        due.map(|mail| (mail.caller, mail.command)).collect()
    }

    fn post(&mut self, arrives_at: u64, caller: Option<Caller>, command: Command) {
        self.mail.push(Mail {
            arrives_at,
            caller,
            command,
        });
    }

    fn ask(&mut self, dice: &mut Dice, now: u64, at: usize, command: Command) {
        let gate = &mut self.gates[at];
        gate.phase = GatePhase::Asking;
        let caller = Some((at, gate.run));
        let delay = if dice.percent(self.late) {
            dice.between(1, 20_000)
        } else {
            0
        };
        if dice.percent(4) {
            self.post(now + dice.between(0, 40_000), None, command.clone()); // A late copy.
        }
        if !dice.percent(2) {
            self.post(now + delay, caller, command);
        }
    }

    /// The gate restarts and knows its token at most. Or a second process starts with the same
    /// token.
    fn restart(&mut self, dice: &mut Dice, at: usize) {
        let held = match &self.gates[at].phase {
            GatePhase::Leased { invoice, token, .. }
            | GatePhase::Beginning { invoice, token, .. }
            | GatePhase::Looked { invoice, token, .. } => Some((invoice.clone(), *token)),
            GatePhase::Begun(charge)
            | GatePhase::Attaching(charge)
            | GatePhase::Heard { charge, .. } => Some((charge.invoice.clone(), charge.token)),
            GatePhase::Idle | GatePhase::Asking | GatePhase::Queued => None,
        };
        let again = match held {
            Some((invoice, token)) if dice.percent(70) => GatePhase::Leased {
                invoice,
                token,
                open: None,
            },
            _ => GatePhase::Idle,
        };
        let idle = self
            .gates
            .iter()
            .position(|gate| matches!(gate.phase, GatePhase::Idle));
        let at = idle.filter(|_| dice.percent(50)).unwrap_or(at);
        self.gates[at].run += 1;
        self.gates[at].phase = again;
    }

    fn act(&mut self, dice: &mut Dice, now: u64, at: usize, views: &Views) {
        let session = self.gates[at].session;
        let seq = self.gates[at].seq;
        match self.gates[at].phase.clone() {
            GatePhase::Idle => self.ask_for_work(dice, now, at, views),
            waits @ (GatePhase::Asking
            | GatePhase::Beginning { .. }
            | GatePhase::Attaching(_)
            | GatePhase::Queued) => {
                if dice.percent(5) {
                    self.gates[at].run += 1; // Ignores a later answer.
                    self.gates[at].phase = GatePhase::Idle;
                    if (matches!(waits, GatePhase::Queued) || dice.percent(50))
                        && let Ok(seq) = Seq::new(seq)
                    {
                        let by_seq = ReleaseLease::BySeq { session, seq };
                        self.post(now, None, Command::ReleaseLease(by_seq));
                    }
                } else if dice.percent(20) {
                    self.post(now, None, Command::KeepAlive(KeepAlive { session }));
                }
            }
            GatePhase::Leased {
                invoice,
                token,
                open,
            } => self.work(dice, now, at, (invoice, token), open, views),
            GatePhase::Begun(charge) => self.charge(dice, now, at, charge),
            GatePhase::Heard { charge, paid } => {
                let outcome = match paid {
                    Some(reference) => AttemptOutcome::Charged(charged(reference)),
                    None => {
                        let finality = self.finality(dice, &charge);
                        let code = "insufficient_funds";
                        match dice.below(2) {
                            0 => not_charged(dice, code, finality),
                            _ => AttemptOutcome::Declined {
                                code: DeclineCode::new(code).expect("short"),
                                retryable: dice.percent(90),
                                finality,
                            },
                        }
                    }
                };
                let command =
                    self.report(dice, charge.token, &charge.attempt.idempotency_key, outcome);
                self.ask(dice, now, at, command);
            }
            GatePhase::Looked {
                token, key, found, ..
            } => {
                let outcome = match found {
                    // The provider had an internal error, and may still carry out the charge.
                    None if dice.percent(5) => AttemptOutcome::Undecided { detail: None },
                    found => AttemptOutcome::LookedUp(found.map(charged)),
                };
                let command = self.report(dice, token, &key, outcome);
                self.ask(dice, now, at, command);
            }
        }
    }

    /// A finality that this gate can truthfully claim for a decline.
    fn finality(&self, dice: &mut Dice, charge: &Charge) -> Finality {
        let sole = charge.sends == 1 && !charge.attempt.taken_over;
        match self.provider.profile {
            _ if dice.percent(10) => Finality::None,
            Profile::Sticky if dice.percent(70) => Finality::Sticky,
            Profile::Objects => Finality::Object,
            _ if sole => Finality::SoleSend,
            Profile::Loose | Profile::Keyless | Profile::Sticky => Finality::None,
        }
    }

    fn ask_for_work(&mut self, dice: &mut Dice, now: u64, at: usize, views: &Views) {
        if self.gates[at].seq == 0 {
            let open = OpenSession {
                session: self.gates[at].session,
                holder: HolderId::new(["gate-1", "gate-2"][dice.index(2)]).expect("short"),
                ttl: TtlMs::new(*dice.pick(&[1_000, 4_000, 20_000])).expect("in bounds"),
            };
            self.gates[at].seq = 1;
            self.ask(dice, now, at, Command::OpenSession(open));
            return;
        }
        self.gates[at].seq += 1;
        let session = self.gates[at].session;
        let seq = Seq::new(self.gates[at].seq).expect("from 1");
        let done_below = self.gates[at].seq;
        let command = if dice.percent(40) {
            let max = ClaimMax::new(dice.between(1, 2)).expect("in bounds");
            let claim = ClaimInvoices {
                session,
                seq,
                done_below,
                max,
            };
            if self.release >= 3 {
                Command::ClaimWork(Box::new(ClaimWork {
                    claim,
                    account: ProviderAccount::from(&*self.provider.terms),
                    source: None,
                }))
            } else {
                Command::ClaimInvoices(claim)
            }
        } else {
            let wait = WaitMs::new(*dice.pick(&[0, 0, 3_000, 30_000])).expect("in bounds");
            let ttl = if dice.percent(20) {
                TtlMs::new(1_000).ok()
            } else {
                None
            };
            let requester = Requester::Session {
                session,
                seq,
                done_below,
                ttl,
            };
            let invoice = dice.pick(views).0.clone();
            Command::AcquireLease(AcquireLease {
                invoice,
                requester,
                wait,
            })
        };
        self.ask(dice, now, at, command);
    }

    fn work(
        &mut self,
        dice: &mut Dice,
        now: u64,
        at: usize,
        (invoice, token): (InvoiceId, FencingToken),
        open: Option<ChargeAttempt>,
        views: &Views,
    ) {
        if dice.percent(5) {
            let release = ReleaseLease::ByToken { invoice, token };
            self.ask(dice, now, at, Command::ReleaseLease(release));
            return;
        }
        // A restarted gate reads the open attempt from the cluster.
        let view = views
            .iter()
            .find(|(id, _)| *id == invoice)
            .and_then(|(_, view)| view.as_ref());
        let open = open.or_else(|| view?.open_attempt.clone());
        if open.is_none() && dice.percent(5) {
            let postpone = PostponeInvoice {
                invoice,
                token,
                reason: Detail::new("no payment method").expect("short"),
                retry_in: RetryInMs::new(*dice.pick(&[1_000, 20_000])).expect("in bounds"),
            };
            self.ask(dice, now, at, Command::PostponeInvoice(postpone));
            return;
        }
        if let Some(attempt) = &open {
            let key = &attempt.idempotency_key;
            let object = attempt.provider_object.as_ref();
            // An operator has cancelled the invoice, so the gate cancels the payment.
            if attempt.state == AttemptState::Withdrawn
                && let Some(object) = object
                && self.provider.cancel(object)
            {
                let object = object.clone();
                let command = settle(token, key, AttemptOutcome::Cancelled { object });
                self.ask(dice, now, at, command);
                return;
            }
            let over = attempt.state != AttemptState::Open || attempt.send_within_ms == 0;
            let asked =
                self.provider.terms.can_look_up && (over && dice.percent(80) || dice.percent(15));
            if asked {
                self.gates[at].phase = GatePhase::Looked {
                    invoice,
                    token,
                    key: key.clone(),
                    found: self.provider.look_up(key, object, now),
                };
                return;
            }
        }
        let terms = std::sync::Arc::clone(&self.provider.terms);
        let begin = BeginCharge {
            invoice: invoice.clone(),
            token,
            terms,
        };
        let command = match view.and_then(|view| AmountMinor::new(view.balance.due).ok()) {
            Some(amount) if self.release >= 3 && dice.percent(80) => {
                Command::BeginPayment(BeginPayment { begin, amount })
            }
            Some(_) | None => Command::BeginCharge(begin),
        };
        self.ask(dice, now, at, command);
        self.gates[at].phase = GatePhase::Beginning {
            invoice,
            token,
            since: now,
        };
    }

    fn charge(&mut self, dice: &mut Dice, now: u64, at: usize, mut charge: Charge) {
        let objects = self.provider.profile == Profile::Objects;
        let token = charge.token;
        let attempt = &charge.attempt;
        let key = attempt.idempotency_key.clone();
        if objects && attempt.provider_object.is_none() {
            if dice.percent(5) {
                // The provider refuses to create an object, for example because the amount is too
                // small.
                let outcome = not_charged(dice, "amount_too_small", Finality::NoObject);
                self.ask(dice, now, at, settle(token, &key, outcome));
                return;
            }
            let attach = Command::AttachProviderObject(AttachProviderObject {
                invoice: charge.invoice.clone(),
                token,
                object: self.provider.create(),
            });
            charge.waits = false;
            self.ask(dice, now, at, attach);
            self.gates[at].phase = GatePhase::Attaching(charge);
            return;
        }
        if charge.waits && !dice.percent(15) {
            return;
        }
        if let Some(object) = &attempt.provider_object
            && objects
            && dice.percent(6)
        {
            if self.provider.cancel(object) {
                let outcome = AttemptOutcome::Cancelled {
                    object: object.clone(),
                };
                let token = if dice.percent(50) {
                    token
                } else {
                    FencingToken::NONE
                };
                self.ask(dice, now, at, settle(token, &key, outcome));
            }
            return;
        }
        let inside = now < charge.since + attempt.send_within_ms;
        let first = charge.sends == 0;
        // Without idempotency keys a second request would charge again. So only the gate that
        // opened the attempt sends, and only once.
        let may_repeat =
            self.provider.profile != Profile::Keyless || (first && !attempt.taken_over);
        if inside && may_repeat && (first || dice.percent(50)) {
            let run = self.gates[at].run;
            self.provider
                .send(dice, now, key, attempt.provider_object.clone(), (at, run));
            charge.sends += 1;
            charge.waits = true;
            self.gates[at].phase = GatePhase::Begun(charge);
        } else {
            let command = settle(token, &key, AttemptOutcome::Unknown { detail: None });
            self.ask(dice, now, at, command);
        }
    }

    /// Delivers the provider's answer if the gate still waits for it in the same run.
    fn hear(&mut self, dice: &mut Dice, reply: &ProviderReply) {
        let (at, run) = reply.caller;
        let gate = &mut self.gates[at];
        if gate.run != run || dice.percent(25) {
            return;
        }
        let GatePhase::Begun(charge) = gate.phase.clone() else {
            return;
        };
        let key = &reply.key;
        let object = charge.attempt.provider_object.as_ref();
        let paid = match reply.charged {
            // No clear answer, or one for an earlier key.
            None => return,
            Some(_) if !charge.waits || charge.attempt.idempotency_key != *key => return,
            Some(false) => None,
            Some(true) => match self.provider.look_up(key, object, u64::MAX) {
                Some(reference) => Some(reference),
                None => return,
            },
        };
        gate.phase = GatePhase::Heard { charge, paid };
    }

    /// Delivers the ledger's answer to the gate that asked. It may be lost.
    pub fn answer(&mut self, dice: &mut Dice, (at, run): Caller, told: &LedgerResult) {
        if self.gates[at].run != run || dice.percent(4) {
            return;
        }
        let asked = self.gates[at].phase.clone();
        if !matches!(
            asked,
            GatePhase::Asking | GatePhase::Beginning { .. } | GatePhase::Attaching(_)
        ) {
            return;
        }
        self.gates[at].phase = match (told, asked) {
            (Ok(Reply::Leased(granted)), _) => {
                leased(&granted.lease, granted.open_attempt.as_deref())
            }
            (Ok(Reply::Claimed(claimed)), _) => match claimed.leased.last() {
                Some(one) => leased(&one.lease, one.open_attempt.as_ref()),
                None => GatePhase::Idle,
            },
            (Ok(Reply::Queued), _) => GatePhase::Queued,
            (
                Ok(Reply::Begun(attempt)),
                GatePhase::Beginning {
                    invoice,
                    token,
                    since,
                },
            ) => GatePhase::Begun(Charge {
                invoice,
                token,
                attempt: attempt.clone(),
                since,
                sends: 0,
                waits: false,
            }),
            (Ok(Reply::Attached { object }), GatePhase::Attaching(mut charge)) => {
                charge.attempt.provider_object = Some(object.clone());
                GatePhase::Begun(charge)
            }
            (Err(Rejection::SessionEnded { .. } | Rejection::SessionNotFound { .. }), _) => {
                self.gates[at].session = self.new_session();
                self.gates[at].seq = 0;
                GatePhase::Idle
            }
            _ => GatePhase::Idle,
        };
    }

    pub fn waiter_answer(&mut self, answer: &WaiterAnswer) {
        let found = self.gates.iter().position(|gate| {
            gate.session == answer.session
                && gate.seq == u64::from(answer.seq)
                && matches!(gate.phase, GatePhase::Queued)
        });
        if let Some(at) = found {
            self.gates[at].phase = match &answer.result {
                Ok(Reply::Leased(granted)) => {
                    leased(&granted.lease, granted.open_attempt.as_deref())
                }
                _ => GatePhase::Idle,
            };
        }
    }

    /// A correction by an operator. Every claim is true: the provider cancels or refunds before the
    /// ledger is told.
    fn correct(&mut self, dice: &mut Dice, id: &InvoiceId, view: &InvoiceView) -> Option<Command> {
        let invoice = id.clone();
        let reason = Some(evidence("the customer asked for it"));
        let open = view.open_attempt.as_ref();
        Some(match dice.below(5) {
            0 => Command::WithdrawInvoice(CancelInvoice { invoice, reason }),
            1 => Command::RetryInvoice(RetryInvoice {
                invoice,
                reason,
                only_waiting: dice.percent(30),
            }),
            2 => Command::MarkInvoicePaid(MarkInvoicePaid {
                invoice,
                reference: Reference::new("bank transfer 4711").expect("short"),
            }),
            3 => {
                let object = open?.provider_object.clone()?;
                self.provider.cancel(&object).then_some(())?;
                Command::ForgetObject(ForgetObject {
                    invoice,
                    object,
                    evidence: evidence("the provider does not know it"),
                })
            }
            _ => {
                let reference = view.charge_references.last()?.clone();
                let transfer = reference.as_str().starts_with("bank");
                (transfer || self.provider.refund(&reference)).then_some(())?;
                Command::StrikePayment(StrikePayment {
                    invoice,
                    reference,
                    evidence: evidence("paid back"),
                })
            }
        })
    }

    /// The operator resolves an open attempt by the provider's books, or requeues the invoice.
    fn act_as_operator(&mut self, dice: &mut Dice, now: u64, views: &Views) {
        let (id, Some(view)) = dice.pick(views) else {
            return;
        };
        if dice.percent(30) {
            if let Some(command) = self.correct(dice, id, view) {
                self.post(now, None, command);
            }
            return;
        }
        let Some(attempt) = &view.open_attempt else {
            let requeue = RequeueInvoice {
                invoice: id.clone(),
                reason: Some(evidence("try again")),
            };
            self.post(now, None, Command::RequeueInvoice(requeue));
            return;
        };
        let key = attempt.idempotency_key.clone();
        let object = attempt.provider_object.as_ref();
        let verdict = match self.provider.look_up(&key, object, now) {
            Some(reference) => Resolution::Charged(charged(reference)),
            None => Resolution::NotCharged,
        };
        let resolve = ResolveCharge {
            invoice: id.clone(),
            key,
            verdict,
            evidence: evidence("read the books"),
        };
        self.post(now, None, Command::ResolveCharge(Box::new(resolve)));
    }
}

fn leased(lease: &LeaseView, open: Option<&ChargeAttempt>) -> GatePhase {
    GatePhase::Leased {
        invoice: lease.invoice.clone(),
        token: lease.token,
        open: open.cloned(),
    }
}

fn charged(reference: Reference) -> Charged {
    Charged {
        reference,
        amount: None,
        currency: None,
    }
}

fn settle(token: FencingToken, key: &IdempotencyKey, outcome: AttemptOutcome) -> Command {
    Command::SettleCharge(Box::new(SettleCharge {
        invoice: key.invoice.clone(),
        token,
        key: key.clone(),
        outcome,
    }))
}
