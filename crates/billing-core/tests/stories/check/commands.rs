//! Reads the command in a line of a story.

use std::sync::Arc;

use super::*;

impl Play {
    pub(super) fn command(&mut self, line: &str) -> (Actor, Command) {
        if let Some((start, items)) = line.split_once(" each:") {
            return self.each(start, items);
        }
        if let Some((form, sent)) = line.split_once(" sends: ") {
            return self.form(form, sent);
        }
        if let Some(answer) = self.as_answer_of_release(line) {
            return self.command(&answer);
        }
        let line = line.replace(',', " ");
        let words: Vec<&str> = line.split_whitespace().collect();
        let (who, rest) = words.split_first().expect("who does it");
        let has = |word: &str| rest.contains(&word);
        let after = |word: &str| after(rest, word);
        let number = |word: &str| {
            after(word).map(|n| {
                n.parse::<u64>()
                    .unwrap_or_else(|_| panic!("a number must follow {word}: {line}"))
            })
        };
        let token = FencingToken(number("token").map_or(0, |token| token + self.base_token));
        let ttl = after("for").map(|time| TtlMs::new(ms(time)).unwrap());
        let wait = WaitMs::new(after("waiting").map_or(0, ms)).unwrap();
        let evidence = || Evidence::new("seen in the books").unwrap();
        let second = rest.get(1).copied().unwrap_or("");
        let postpone = || PostponeInvoice {
            invoice: invoice(second),
            token,
            reason: Detail::new("no payment method").unwrap(),
            retry_in: RetryInMs::new(after("until").map_or(0, ms)).unwrap(),
        };
        let retry = || RetryInvoice {
            invoice: invoice(second),
            reason: None,
            only_waiting: line.ends_with("if it waits"),
        };
        let command = match rest.first().copied().unwrap_or(who) {
            "undoes" | "amends" | "explains" | "accepts" | "decides" | "defers" | "judges" => {
                actions::act(self.action(rest), rest)
            }
            "reads" => self.reading(rest),
            "finds" => Command::ReportVoidRow(Box::new(billing_core::ReportVoidRow {
                void: invoice(second),
                copy: invoice(after("before").unwrap()),
                source: SourceId::new("shop").unwrap(),
            })),
            "hears" => actions::report(rest),
            "sees" => actions::lost_change(rest),
            "tick" => Command::Tick,
            "asks" => self.begin_own(who, rest, token),
            "finishes" => own_charge::finish(rest, token),
            "changes" => own_invoice::change(rest),
            "tells" => own_payment::news(rest),
            "answers" => self.answer(who, rest),
            "gives" => self.give_back(who, rest),
            "exports" => own_payment::export(rest),
            "questions" => own_payment::question(rest),
            "announces" => Command::AnnounceNeeds(vec![invoice(second)]),
            "flags" | "clears" => collection::finding(rest),
            "tries" => collection::new_method(rest),
            "bootstraps" => {
                let bootstrap = Bootstrap {
                    ledger_id: LedgerId::new(second).unwrap(),
                    no_prior_charges: has("prior"),
                };
                match ttl {
                    Some(ttl_max) => {
                        Command::BootstrapWithin(BootstrapWithin { bootstrap, ttl_max })
                    }
                    None => Command::Bootstrap(bootstrap),
                }
            }
            "upgrades" => {
                let finish = FinishUpgrade {
                    release: after("to").unwrap().parse().unwrap(),
                    settled_kept: if self.stored { 0 } else { u32::MAX },
                    audit_kept: u32::MAX,
                };
                match finish.release {
                    ..=2 => Command::FinishUpgrade(finish),
                    _ => Command::StartRelease(finish),
                }
            }
            "records" if has("paid-by") => {
                let customer = |word| after(word).map(|id| CustomerId::new(id).unwrap());
                Command::RecordCustomerPayment(Box::new(RecordCustomerPayment {
                    money: money(rest, token),
                    paid_by: PayingCustomer {
                        provider_id: customer("paid-by").unwrap(),
                        known_as: customer("alias"),
                    },
                }))
            }
            "records" if has("awaiting") || has("listing") => {
                Command::RecordMoney(Box::new(money(rest, token)))
            }
            "states" if has("open") => {
                let debt = StateDebt::new(submission(rest), Owner::Operator);
                Command::StateOpenAmount(Box::new(debt))
            }
            "states" if has("cardless") => Command::ReportMissingMethod(Box::new(submission(rest))),
            "states" => Command::StateDebt(Box::new(StateDebt {
                replaces_revision: number("replacing").unwrap_or(0) as u32,
                correct_attempted: has("late"),
                former_customer: after("formerly").map(|id| CustomerId::new(id).unwrap()),
                ..StateDebt::new(submission(rest), owner(who).unwrap())
            })),
            "splits" => Command::SplitPayment(SplitPayment {
                invoice: invoice(after("on").unwrap()),
                payment: Reference::new(second).unwrap(),
                to: invoice(after("to").unwrap()),
                amount: after("giving").map(amount),
            }),
            "registers" => Command::RegisterSource(RegisterSource {
                source: RegisteredSource {
                    name: SourceId::new(second).unwrap(),
                    identity: Reference::new(after("at").unwrap()).unwrap(),
                    former_name: after("formerly").map(|name| SourceId::new(name).unwrap()),
                },
                replaces_identity: after("replacing").map(|text| Reference::new(text).unwrap()),
            }),
            "revokes" if has("unknown") => Command::CancelDebt(CancelDebt {
                cancel: CancelInvoice {
                    invoice: invoice(second),
                    reason: None,
                },
                stop_reason: None,
                even_if_unknown: true,
            }),
            "holds" => Command::HoldInvoice(HoldInvoice {
                postpone: postpone(),
                stop_reason: StopReason::PaymentRunning,
                awaited: awaited(rest),
            }),
            "records" => Command::RecordEntry(Box::new(entry(rest, token))),
            "reports" => actions::row_report(
                rest,
                ReportRow {
                    submit: submission(rest),
                    source: SourceId::new(after("table").unwrap_or("shop")).unwrap(),
                    closed: has("closed") || has("void"),
                    void: has("void"),
                    remainder: has("remainder"),
                    counted: after("counting").map_or(Vec::new(), |ids| {
                        ids.split('/')
                            .map(|id| Reference::new(id).unwrap())
                            .collect()
                    }),
                },
            ),
            "requests" => {
                let request = RequestCharge {
                    submit: submission(rest),
                    account: account(rest),
                    method: MethodId::new(after("by").unwrap()).unwrap(),
                    is_default: has("default"),
                    caller_retries: has("alone"),
                    details: PaymentDetails::new(after("about").unwrap_or("description=tea")).ok(),
                    after_attempt: number("after")
                        .map(|number| AttemptNumber::new(number).unwrap()),
                };
                match after("only").map(amount) {
                    Some(amount) => {
                        Command::RequestAmount(Box::new(RequestAmount { request, amount }))
                    }
                    None if has("lowering") => Command::RequestLowerAmount(Box::new(request)),
                    None => Command::RequestCharge(Box::new(request)),
                }
            }
            "repeats" => Command::ReportRepeat(Box::new(ReportRepeat {
                invoice: invoice(second),
                payment: Reference::new(after("getting").unwrap()).unwrap(),
                digest: number("as").unwrap(),
                keys: after("differing")
                    .iter()
                    .flat_map(|keys| keys.split('/'))
                    .map(|key| MetadataName::new(key).unwrap())
                    .collect(),
            })),
            "offers" => Command::OpenCustomerAttempt(OpenCustomerAttempt {
                invoice: invoice(second),
                terms: Arc::new(terms(&[rest, &["print", "customer"]].concat())),
            }),
            "restores" => Command::Restore(Restore { reason: evidence() }),
            "allows" => Command::AllowCharges(AllowCharges {
                evidence: evidence(),
            }),
            "pauses" | "resumes" => {
                let all = second == "everything";
                let pause = PauseProvider {
                    provider: ProviderId::new(if all { limits::ALL_PROVIDERS } else { second })
                        .unwrap(),
                    paused: rest[0] == "pauses",
                    reason: Evidence::new("an outage").unwrap(),
                };
                if all {
                    Command::PauseCharges(pause)
                } else {
                    Command::PauseProvider(pause)
                }
            }
            "forces" => Command::ForceRelease(ForceRelease {
                invoice: invoice(second),
                reason: evidence(),
            }),
            "opens" => Command::OpenSession(OpenSession {
                session: self.session_of(who),
                holder: HolderId::new(after("as").unwrap_or(who)).unwrap(),
                ttl: ttl.unwrap(),
            }),
            "keeps" => Command::KeepAlive(KeepAlive {
                session: self.session_of(who),
            }),
            "closes" => Command::CloseSession(CloseSession {
                session: self.session_of(who),
            }),
            "acquires" => {
                let requester = match number("as") {
                    Some(seq) => Requester::Session {
                        session: self.session_of(who),
                        seq: Seq::new(seq).unwrap(),
                        done_below: number("below").unwrap_or(0),
                        ttl,
                    },
                    None => Requester::Implicit {
                        request: RequestId::new(*self.request_of(who, !has("again")).as_bytes()),
                        holder: HolderId::new(who).unwrap(),
                        ttl: ttl.unwrap(),
                    },
                };
                Command::AcquireLease(AcquireLease {
                    invoice: invoice(second),
                    requester,
                    wait,
                })
            }
            "withdraws" => {
                let (session, seq) = self.slot(who, number("request"));
                Command::WithdrawWaiter(WithdrawWaiter { session, seq })
            }
            "renews" => Command::RenewLease(RenewLease {
                invoice: invoice(second),
                token,
                ttl,
            }),
            "releases" if second == "request" => {
                let (session, seq) = self.slot(who, number("request"));
                Command::ReleaseLease(ReleaseLease::BySeq { session, seq })
            }
            "releases" => Command::ReleaseLease(ReleaseLease::ByToken {
                invoice: invoice(second),
                token,
            }),
            "claims" => {
                let claim = ClaimInvoices {
                    session: self.session_of(who),
                    seq: Seq::new(number("as").unwrap()).unwrap(),
                    done_below: number("below").unwrap_or(0),
                    max: ClaimMax::new(second.parse().unwrap()).unwrap(),
                };
                if has("at") {
                    let work = Box::new(ClaimWork {
                        claim,
                        account: account(rest),
                        source: after("table").map(|name| SourceId::new(name).unwrap()),
                    });
                    if has("comparing") {
                        Command::ClaimRows(work)
                    } else {
                        Command::ClaimWork(work)
                    }
                } else {
                    Command::ClaimInvoices(claim)
                }
            }
            "corrects" => Command::SubmitOrCorrect(submission(rest)),
            "postpones" => Command::PostponeInvoice(postpone()),
            "retries" if has("default") => Command::RetryWithDefaultMethod(retry()),
            "retries" => Command::RetryInvoice(retry()),
            "marks" => Command::MarkInvoicePaid(MarkInvoicePaid {
                invoice: invoice(second),
                reference: Reference::new(after("by").unwrap()).unwrap(),
            }),
            "revokes" => Command::WithdrawInvoice(CancelInvoice {
                invoice: invoice(second),
                reason: None,
            }),
            "strikes" => Command::StrikePayment(StrikePayment {
                invoice: invoice(after("of").unwrap()),
                reference: Reference::new(second).unwrap(),
                evidence: evidence(),
            }),
            "forgets" => Command::ForgetObject(ForgetObject {
                invoice: invoice(after("of").unwrap()),
                object: ObjectId::new(second).unwrap(),
                evidence: evidence(),
            }),
            "submits" => Command::SubmitInvoice(submission(rest)),
            "cancels" => Command::CancelInvoice(CancelInvoice {
                invoice: invoice(second),
                reason: None,
            }),
            "requeues" => Command::RequeueInvoice(RequeueInvoice {
                invoice: invoice(second),
                reason: None,
            }),
            "begins" => {
                let begin = BeginCharge {
                    invoice: invoice(second),
                    token,
                    terms: Arc::new(terms(rest)),
                };
                match after("charging").map(amount) {
                    Some(amount) => Command::BeginPayment(BeginPayment { begin, amount }),
                    None => Command::BeginCharge(begin),
                }
            }
            "attaches" => Command::AttachProviderObject(AttachProviderObject {
                invoice: invoice(after("to").unwrap()),
                token,
                object: ObjectId::new(second).unwrap(),
            }),
            "settles" => {
                let key = key(second, after("ledger").unwrap_or("L"));
                let outcome = outcome(rest, WallTime(WALL_START_MS + self.now_ms));
                Command::SettleCharge(Box::new(SettleCharge {
                    invoice: key.invoice.clone(),
                    token,
                    key,
                    outcome,
                }))
            }
            "resolves" => {
                let key = key(second, after("ledger").unwrap_or("L"));
                let verdict = if has("not") {
                    Resolution::NotCharged
                } else {
                    Resolution::Charged(charged(after("charged").unwrap(), rest))
                };
                Command::ResolveCharge(Box::new(ResolveCharge {
                    invoice: key.invoice.clone(),
                    key,
                    verdict,
                    evidence: evidence(),
                }))
            }
            _ => panic!("unknown command: {line}"),
        };
        let command = collection::with_cause(command, rest);
        let command = match *who {
            "clerk" => actions::as_act(command, rest),
            _ => command,
        };
        (Actor::new(who).unwrap(), command)
    }

    /// `ana acquires each: inv-7 as 1; inv-8 as 2` is one command with several items.
    fn each(&mut self, start: &str, items: &str) -> (Actor, Command) {
        let mut acquires = Vec::new();
        let mut renews = Vec::new();
        let mut releases = Vec::new();
        let mut actor = None;
        for item in items.split(';') {
            let (who, command) = self.command(&format!("{start} {item}"));
            actor = Some(who);
            match command {
                Command::AcquireLease(acquire) => acquires.push(acquire),
                Command::RenewLease(renew) => renews.push(renew),
                Command::ReleaseLease(release) => releases.push(release),
                other => panic!("no command takes several of these: {other:?}"),
            }
        }
        let command = match (acquires.is_empty(), renews.is_empty()) {
            (false, _) => Command::AcquireLeases(acquires),
            (true, false) => Command::RenewLeases(renews),
            (true, true) => Command::ReleaseLeases(releases),
        };
        (actor.expect("at least one item"), command)
    }

    fn session_of(&mut self, who: &str) -> SessionId {
        let next = u8::try_from(self.requests.len() + 1).unwrap();
        session(*self.requests.entry(who.to_owned()).or_insert(next))
    }

    /// The request id of a client without a session. `fresh`: a new one, not the last one.
    pub(super) fn request_of(&mut self, who: &str, fresh: bool) -> SessionId {
        let mine = self
            .requests
            .keys()
            .filter(|name| name.starts_with(&format!("{who}/")))
            .count();
        let nth = if fresh { mine + 1 } else { mine.max(1) };
        self.session_of(&format!("{who}/{nth}"))
    }

    fn slot(&mut self, who: &str, seq: Option<u64>) -> (SessionId, Seq) {
        match seq {
            Some(seq) => (self.session_of(who), Seq::new(seq).unwrap()),
            None => (self.request_of(who, false), Seq::FIRST),
        }
    }
}

fn owner(who: &str) -> Option<Owner> {
    match who {
        "op" => Some(Owner::Operator),
        "app" => Some(Owner::Api),
        _ => None,
    }
}

/// Reads `awaiting app to cus-1`, or `awaiting anyone`.
fn awaited(words: &[&str]) -> Awaited {
    Awaited {
        owner: after(words, "awaiting").and_then(owner),
        provider_customer: after(words, "alias").map(|id| CustomerId::new(id).unwrap()),
        customer: after(words, "to").map(|id| CustomerId::new(id).unwrap()),
    }
}

pub(super) fn amount(text: &str) -> AmountMinor {
    match text {
        "zero" => AmountMinor::ZERO,
        _ => AmountMinor::new(text.parse().unwrap()).unwrap(),
    }
}

pub(super) fn submission(words: &[&str]) -> SubmitInvoice {
    let after = |word: &str| after(words, word);
    SubmitInvoice {
        invoice: invoice(words[1]),
        customer: CustomerId::new(after("to").unwrap_or("cus-1")).unwrap(),
        amount: amount(after("of").unwrap_or("500")),
        currency: Currency::new(after("in").unwrap_or("EUR")).unwrap(),
        due_at: after("due").map(|time| WallTime(WALL_START_MS + ms(time))),
        priority: Priority::new(after("priority").map_or(0, |p| p.parse().unwrap())).unwrap(),
    }
}

fn terms(words: &[&str]) -> Terms {
    let after = |word: &str| after(words, word);
    let ProviderAccount {
        provider,
        account,
        live,
    } = account(words);
    Terms {
        provider,
        account,
        live,
        fingerprint: Fingerprint::new(after("print").unwrap_or("fp").as_bytes()).unwrap(),
        valid_for: ValidForMs::new(after("valid").map_or(3_600_000, ms)).unwrap(),
        in_flight_max: InFlightMs::new(after("flight").map_or(60_000, ms)).unwrap(),
        can_look_up: words.contains(&"lookup"),
        sticky: words.contains(&"sticky"),
    }
}

/// Reads an entry as `entry` does, with its words `awaiting` and `listing`.
fn money(words: &[&str], token: FencingToken) -> RecordMoney {
    RecordMoney {
        record: entry(words, token),
        awaited: words.contains(&"awaiting").then(|| awaited(words)),
        other_invoices: after(words, "listing")
            .iter()
            .flat_map(|ids| ids.split('/'))
            .map(invoice)
            .collect(),
    }
}

/// Reads `records refund re_1 of 30 from pi_1 on inv-7`. A payment may name its `attempt`.
fn entry(words: &[&str], token: FencingToken) -> RecordEntry {
    let after = |word: &str| after(words, word);
    let payment = || Reference::new(after("from").unwrap()).unwrap();
    let id = after("on").unwrap();
    let charged = charged(words[2], words);
    RecordEntry {
        invoice: invoice(id),
        id: charged.reference,
        kind: match words[1] {
            "payment" => EntryKind::Payment,
            "transfer" => EntryKind::Transfer,
            "credit" => EntryKind::CreditNote,
            "refund" => EntryKind::Refund { payment: payment() },
            "dispute" => EntryKind::Dispute { payment: payment() },
            other => panic!("unknown kind of entry: {other}"),
        },
        amount: charged.amount,
        currency: charged.currency,
        at: after("dated").map(|time| WallTime(WALL_START_MS + ms(time))),
        test: words.contains(&"test"),
        key: after("attempt")
            .map(|number| key(&format!("{id}/{number}"), after("ledger").unwrap_or("L"))),
        token,
        dispute: after("losing").map(|amount| LostDispute {
            id: Reference::new("du_1").unwrap(),
            amount: AmountMinor::new(amount.parse().unwrap()).unwrap(),
            at: None,
        }),
    }
}

fn outcome(words: &[&str], wall: WallTime) -> AttemptOutcome {
    let has = |word: &str| words.contains(&word);
    let after = |word: &str| after(words, word);
    if let Some(code) = after("declined") {
        let finality = if has("sticky") {
            Finality::Sticky
        } else if has("sole") {
            Finality::SoleSend
        } else if has("object") {
            Finality::Object
        } else if has("unmade") {
            Finality::NoObject
        } else {
            Finality::None
        };
        let wait = |time: &str| RetryInMs::new(ms(time)).unwrap();
        let retry = match (after("uncounted"), after("waits")) {
            (Some(time), _) => Some(Retry::Uncounted(wait(time))),
            (None, Some("never")) => Some(Retry::Never),
            (None, Some(times)) => {
                let waits = times.split('/').map(wait).collect();
                Some(Retry::After(RetryWaits::new(waits).unwrap()))
            }
            (None, None) => None,
        };
        if let Some(retry) = retry {
            return AttemptOutcome::NotCharged(Box::new(NotCharged {
                code: DeclineCode::new(code).unwrap(),
                reason: Some(Detail::new("the bank said so").unwrap()),
                finality,
                retry,
            }));
        }
        return AttemptOutcome::Declined {
            code: DeclineCode::new(code).unwrap(),
            retryable: has("retryable"),
            finality,
        };
    }
    match (
        after("charged"),
        after("found"),
        after("cancelled"),
        after("pending"),
    ) {
        (Some(reference), _, _, _) => AttemptOutcome::Charged(charged(reference, words)),
        (_, Some("none"), _, _) => AttemptOutcome::LookedUp(None),
        (_, Some(reference), _, _) => AttemptOutcome::LookedUp(Some(charged(reference, words))),
        (_, _, Some(object), _) => AttemptOutcome::Cancelled {
            object: ObjectId::new(object).unwrap(),
        },
        (_, _, _, Some(until)) => AttemptOutcome::Pending {
            expected_by: wall.plus(ms(until)),
        },
        _ if has("undecided") => AttemptOutcome::Undecided { detail: None },
        _ if has("unknown") => AttemptOutcome::Unknown { detail: None },
        _ => panic!("unknown outcome: {words:?}"),
    }
}

fn charged(reference: &str, words: &[&str]) -> Charged {
    let after = |word: &str| after(words, word);
    Charged {
        reference: Reference::new(reference).unwrap(),
        amount: after("of").map(amount),
        currency: after("in").map(|code| Currency::new(code).unwrap()),
    }
}

/// Reads `inv-7/2` as the key of attempt 2.
pub(super) fn key(text: &str, ledger: &str) -> IdempotencyKey {
    let (id, number) = text.rsplit_once('/').expect("invoice/attempt");
    IdempotencyKey::parse(&format!("{ledger}.{number}.{id}")).unwrap()
}
