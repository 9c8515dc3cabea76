//! Plays seeded histories of careless clients, which repeat old requests and use old tokens. The
//! judge keeps its own books, from the audit log and the replies.

use std::collections::{BTreeMap, BTreeSet};

use billing_leases::{LeaseEnd, Proof, SlotHost};
use billing_types::*;
use rand::{RngExt, SeedableRng, rngs::StdRng};

use crate::host::Toy;
use crate::open;

const SEEDS: u64 = 30;
const STEPS: u64 = 300;

#[test]
fn never_two_holders_tokens_only_grow_and_never_two_open_attempts() {
    let mut seen = BTreeSet::new();
    for seed in 0..SEEDS {
        let played = std::panic::catch_unwind(|| play(seed));
        seen.extend(played.unwrap_or_else(|_| panic!("seed {seed} has failed")));
    }
    for case in [
        "waiter served",
        "opened",
        "second refused",
        "stale refused",
        "taken over",
        "resumed",
        "ended",
    ] {
        assert!(seen.contains(case), "no history has the case {case:?}");
    }
}

/// Plays one history, and returns the cases that it has met.
fn play(seed: u64) -> BTreeSet<&'static str> {
    let mut run = Run {
        random: StdRng::seed_from_u64(seed),
        toy: Toy::default(),
        sent: Vec::new(),
        books: Books::default(),
    };
    for step in 1..=STEPS {
        let id = format!("inv-{}", run.random.random_range(0..3))
            .parse()
            .unwrap();
        let mut replies = Vec::new();
        if run.random.random_bool(0.3) {
            run.change_attempt(&id);
        } else if let Some((request, Ok(reply))) = run.change_lease(&id, step) {
            replies.push((request, reply));
        }
        for answer in run.toy.finish_entry().unwrap() {
            if let Ok(reply @ Reply::Leased(_)) = answer.result {
                run.books.seen.insert("waiter served");
                replies.push(((answer.session, answer.seq), reply));
            }
        }
        run.books.judge(&mut run.toy, replies);
    }
    run.books.seen
}

type RequestKey = (SessionId, Seq);

#[derive(Default)]
struct Books {
    holders: BTreeMap<InvoiceId, FencingToken>,
    token_last: FencingToken,
    granted: BTreeMap<RequestKey, FencingToken>,
    unresolved: BTreeMap<InvoiceId, AttemptNumber>,
    numbers: BTreeSet<(InvoiceId, AttemptNumber)>,
    seen: BTreeSet<&'static str>,
}

impl Books {
    fn judge(&mut self, toy: &mut Toy, replies: Vec<(RequestKey, Reply)>) {
        for (id, token, event) in toy.events.drain(..) {
            if matches!(event, AuditEvent::Acquired { .. }) {
                assert!(token > self.token_last, "a token has not grown");
                self.token_last = token;
                assert_eq!(self.holders.insert(id, token), None, "two holders");
            } else {
                assert_eq!(self.holders.remove(&id), Some(token));
            }
        }
        for (request, reply) in replies {
            if let Reply::Leased(Leased { lease, .. }) = reply {
                assert_eq!(
                    self.holders.get(&lease.invoice),
                    Some(&lease.token),
                    "two holders"
                );
                let first = self.granted.entry(request).or_insert(lease.token);
                assert_eq!(*first, lease.token, "two leases for one request");
            }
        }
        for (id, slot) in &toy.slots {
            let unresolved = slot.unresolved_attempt().map(|attempt| &attempt.number);
            assert_eq!(
                unresolved,
                self.unresolved.get(id),
                "an end without a proof"
            );
        }
    }

    fn note_unresolved(&mut self, id: &InvoiceId, number: AttemptNumber, case: &'static str) {
        assert_eq!(
            self.unresolved.insert(id.clone(), number),
            None,
            "two open attempts"
        );
        self.seen.insert(case);
    }
}

struct Run {
    random: StdRng,
    toy: Toy,
    sent: Vec<AcquireLease>,
    books: Books,
}

impl Run {
    /// Draws the holder's token, or a recent one.
    fn token(&mut self, id: &InvoiceId) -> FencingToken {
        let age = self.random.random_range(0..4);
        match self.books.holders.get(id) {
            Some(token) if self.random.random_bool(0.6) => *token,
            _ => FencingToken(self.books.token_last.0.saturating_sub(age).max(1)),
        }
    }

    /// Draws a new request or a recent one.
    fn request(&mut self, id: &InvoiceId, session: SessionId, step: u64) -> AcquireLease {
        if let Some(earlier) = self.sent.iter().nth_back(self.random.random_range(0..8))
            && self.random.random_bool(0.5)
        {
            return earlier.clone();
        }
        let ttl = TtlMs::new(self.random.random_range(2_000..9_000)).unwrap();
        let requester = if self.random.random() {
            Requester::Session {
                session,
                seq: Seq::new(step).unwrap(),
                done_below: step.saturating_sub(20),
                ttl: self.random.random_bool(0.5).then_some(ttl),
            }
        } else {
            Requester::Implicit {
                request: RequestId::new(self.random.random()),
                holder: "ben".parse().unwrap(),
                ttl,
            }
        };
        let wait = WaitMs::new(self.random.random_range(0..3) * 4_000).unwrap();
        let request = AcquireLease {
            invoice: id.clone(),
            requester,
            wait,
        };
        self.sent.push(request.clone());
        request
    }

    /// Makes one random call about leases. Returns the request and the answer of an acquire.
    fn change_lease(
        &mut self,
        id: &InvoiceId,
        step: u64,
    ) -> Option<(RequestKey, Result<Reply, Rejection>)> {
        let opened = SessionId::new([(step / 50) as u8 + self.random.random_range(1..3); 16]);
        let request = self.request(id, opened, step);
        let (session, seq) = request.requester.slot();
        let token = self.token(id);
        let invoice = id.clone();
        let toy = &mut self.toy;
        match self.random.random_range(0..24) {
            0..3 => toy.advance(self.random.random_range(0..4_000)),
            3..6 => {
                let open = OpenSession {
                    session: opened,
                    holder: "ana".parse().unwrap(),
                    ttl: TtlMs::new(9_000).unwrap(),
                };
                drop(billing_leases::open_session(toy, &open));
            }
            6 => drop(billing_leases::close_session(toy, session)),
            7 => drop(billing_leases::release(
                toy,
                &ReleaseLease::ByToken { invoice, token },
            )),
            8 => drop(billing_leases::release(
                toy,
                &ReleaseLease::BySeq { session, seq },
            )),
            9 => drop(billing_leases::withdraw_waiter(
                toy,
                &WithdrawWaiter { session, seq },
            )),
            10 => {
                let ttl = request.requester.ttl();
                let renewed = billing_leases::renew(
                    toy,
                    &RenewLease {
                        invoice,
                        token,
                        ttl,
                    },
                );
                assert_eq!(renewed.is_ok(), self.books.holders.get(id) == Some(&token));
            }
            11 => {
                toy.closed = BTreeSet::from([invoice]);
                toy.end_lease(id, &LeaseEnd::ByCommand);
            }
            12 => toy.restart(),
            _ => return Some(((session, seq), billing_leases::acquire(toy, &request))),
        }
        None
    }

    /// Makes one random call about attempts.
    fn change_attempt(&mut self, id: &InvoiceId) {
        let token = self.token(id);
        let books = &mut self.books;
        let is_holder = books.holders.get(id) == Some(&token);
        let unresolved = books.unresolved.get(id).copied();
        let now = self.toy.time();
        let slot = self.toy.slots.entry(id.clone()).or_default();
        let oldest = slot.attempts().first().map(|attempt| attempt.number);
        match (self.random.random_range(0..8), unresolved, oldest) {
            (0, Some(number), _) => {
                assert_eq!(slot.take_over(id, token).ok(), is_holder.then_some(number));
                books.seen.extend(is_holder.then_some("taken over"));
            }
            (1 | 2, Some(_), _) => {
                let payment = "pay-1".parse().unwrap();
                let declined = slot.decline(token, Finality::SoleSend, None, None);
                slot.end(declined.unwrap_or(Proof::PaymentFailed { payment }));
                books.unresolved.remove(id);
                books.seen.insert("ended");
            }
            (3, _, Some(number)) => {
                if slot.resume(id, number, token).is_ok() {
                    assert!(is_holder, "a stale token has resumed an attempt");
                    books.note_unresolved(id, number, "resumed");
                }
            }
            (4, _, _) => {
                if let Ok(number) = slot.add_withdrawn(id, now) {
                    books.note_unresolved(id, number, "withdrawn");
                }
            }
            (5, _, _) => slot.forget_ended(),
            _ => {
                let opened = open(&mut self.toy, id, token);
                assert_eq!(opened.is_ok(), is_holder && unresolved.is_none());
                if let Ok(number) = opened {
                    assert!(
                        books.numbers.insert((id.clone(), number)),
                        "a number is used twice"
                    );
                    books.note_unresolved(id, number, "opened");
                } else {
                    books.seen.insert(if is_holder {
                        "second refused"
                    } else {
                        "stale refused"
                    });
                }
            }
        }
    }
}
