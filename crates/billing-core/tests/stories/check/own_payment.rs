//! Reads the commands of a story about own payments: news, look-ups, exports and `GiveBack`.

use super::commands::{amount, key};
use super::*;

#[derive(Clone, Copy)]
pub enum Ticket {
    Older(LookUpTicket),
    Search(SearchTicket),
}

impl Play {
    /// Reads `answers inv-7/1` with `none`, `charged id pay_1`, `pending id pay_1`, `failed id
    /// pay_1` or `all`. The items of `all` are news without `tells inv-7`, with `;` between them, and
    /// may end with `by cus-1`. The ticket is the last one that the caller has got.
    pub(super) fn answer(&self, who: &str, words: &[&str]) -> Command {
        let key = key(words[1], "L");
        match *self.tickets.get(who).expect("a ticket") {
            Ticket::Older(ticket) => {
                let answer = one_answer(words);
                Command::AnswerLookUp(Box::new(AnswerLookUp {
                    key,
                    ticket,
                    answer,
                }))
            }
            Ticket::Search(ticket) => {
                let answer = search_answer(key.invoice.as_str(), words);
                Command::AnswerSearch(Box::new(AnswerSearch {
                    key,
                    ticket,
                    answer,
                }))
            }
        }
    }

    /// Lets the look-up of the callers without a provider's name find a payment of another invoice.
    pub fn prove_look_up(&mut self) {
        if self.ledger.release_in_use() < release::PROVEN_LOOK_UPS {
            return;
        }
        self.ask(0, "first asks proven of 1 to cus-0 looks 1s");
        self.ask(0, "first finishes proven/1 unknown ended token 1");
        self.ask(0, "first asks proven of 1 to cus-0 looks 1s");
        self.ask(0, "first answers proven/1 charged id P0");
        self.base_token = self.ledger.token_last().0;
    }

    /// Answers each look-up before a permission with "no payment", and repeats its Begin. Drops the
    /// tickets for proofs and checks.
    pub(super) fn hide_look_ups(
        &mut self,
        stamp: Stamp,
        batch: &[(Actor, Command)],
        applied: &mut Applied,
    ) {
        for ((who, command), result) in batch.iter().zip(&mut applied.results) {
            while let Ok(Reply::OwnChargeState(state)) = result
                && let Some(OwnChargeState::Search {
                    state: inner,
                    question,
                }) = asking(state).cloned()
            {
                match (*inner, command) {
                    (OwnChargeState::NotBefore { .. }, Command::BeginOwnAttempt(own)) => {
                        let answer = Command::AnswerSearch(Box::new(AnswerSearch {
                            key: question.key,
                            ticket: question.ticket,
                            answer: SearchAnswer::NoPayment,
                        }));
                        let mut again = own.clone();
                        let request = self.request_of(&who.to_string(), true);
                        again.begin.request = RequestId::new(*request.as_bytes());
                        let both = [answer, Command::BeginOwnAttempt(again)];
                        let both = both.map(|command| (who.clone(), command));
                        *result = self.apply_with_records(stamp, &both).results.remove(1);
                    }
                    (
                        OwnChargeState::OutcomeUnknown { .. } | OwnChargeState::Pending { .. },
                        Command::BeginOwnAttempt(_),
                    ) => break,
                    (inner, _) => *asking(state).expect("a ticket") = inner,
                }
            }
        }
    }

    /// Returns each provider with `proven`, `unproven` or its misses, and any sign of lost entries.
    pub(super) fn proofs(&self) -> String {
        let proofs = self.ledger.look_up_proofs().iter().map(|proof| {
            let name = proof.provider.as_ref().map_or("-", ProviderId::as_str);
            let missed = proof
                .missed
                .iter()
                .map(|(id, n)| format!(" misses {id}/{n}"));
            let word = if proof.stands() { "proven" } else { "unproven" };
            format!("{name} {word}{}", missed.collect::<String>())
        });
        let lost = self.ledger.lost_entries();
        let lost = lost.map(|lost| format!("lost entries of {}", lost.invoice));
        let words: Vec<String> = proofs.chain(lost).collect();
        if words.is_empty() {
            "none".into()
        } else {
            words.join("; ")
        }
    }

    /// Reads `gives inv-7 back`, for the caller's last request.
    pub(super) fn give_back(&mut self, who: &str, words: &[&str]) -> Command {
        Command::GiveBack(GiveBack {
            invoice: invoice(words[1]),
            request: RequestId::new(*self.request_of(who, false).as_bytes()),
        })
    }

    /// Returns the entries in question, each with its cause.
    pub fn questions(&self, id: &str) -> String {
        let collection = self.view(id).and_then(|view| view.collection);
        let own = collection
            .and_then(|collection| collection.own_charge)
            .unwrap();
        let words = own
            .questions
            .iter()
            .map(|(entry, doubt)| format!("{entry} {doubt:?}"));
        let words: Vec<String> = words.collect();
        if words.is_empty() {
            "none".into()
        } else {
            words.join(", ")
        }
    }

    pub fn has_ticket(&self, who: &str) -> bool {
        self.tickets.contains_key(who)
    }

    /// Keeps the ticket of each caller that is to look up.
    pub(super) fn keep_tickets(&mut self, batch: &[(Actor, Command)], applied: &Applied) {
        for ((who, _), result) in batch.iter().zip(&applied.results) {
            if let Ok(Reply::OwnChargeState(state)) = result
                && let Some(ticket) = ticket_of(state)
            {
                self.tickets.insert(who.to_string(), ticket);
            }
        }
    }
}

fn ticket_of(state: &OwnChargeState) -> Option<Ticket> {
    match asking(&mut state.clone())? {
        OwnChargeState::LookUp { ticket, .. } => Some(Ticket::Older(*ticket)),
        OwnChargeState::Search { question, .. } => Some(Ticket::Search(question.ticket)),
        _ => None,
    }
}

/// Returns the part of the state that has a ticket.
fn asking(state: &mut OwnChargeState) -> Option<&mut OwnChargeState> {
    match state {
        OwnChargeState::LookUp { .. } | OwnChargeState::Search { .. } => Some(state),
        OwnChargeState::WithTotal { state, .. } | OwnChargeState::WithNextCall { state, .. } => {
            asking(state)
        }
        _ => None,
    }
}

fn one_answer(words: &[&str]) -> LookUpAnswer {
    let id = after(words, "id").map(|id| Reference::new(id).unwrap());
    match words[2] {
        "none" => LookUpAnswer::NoPayment,
        "charged" => LookUpAnswer::Charged(OwnPayment {
            id,
            amount: after(words, "of").map(amount),
            currency: None,
        }),
        "pending" => LookUpAnswer::Pending(OwnPending {
            id: id.unwrap(),
            expected_in_ms: after(words, "expected").map(ms),
        }),
        "failed" => LookUpAnswer::Failed {
            payment: id.unwrap(),
            failure: failure(words),
        },
        other => panic!("unknown answer: {other}"),
    }
}

fn search_answer(id: &str, words: &[&str]) -> SearchAnswer {
    if words[2] == "all" {
        let items = words[3..].split(|word| *word == ";");
        let items = items.filter(|item| !item.is_empty());
        return SearchAnswer::All(items.map(|item| found(id, item)).collect());
    }
    let (payment, status) = match one_answer(words) {
        LookUpAnswer::NoPayment => return SearchAnswer::NoPayment,
        LookUpAnswer::Charged(OwnPayment {
            id,
            amount,
            currency,
        }) => match id {
            Some(id) => (id, PaymentStatus::Succeeded { amount, currency }),
            None => return SearchAnswer::ChargedWithoutId { amount, currency },
        },
        LookUpAnswer::Pending(OwnPending { id, expected_in_ms }) => {
            (id, PaymentStatus::Pending { expected_in_ms })
        }
        LookUpAnswer::Failed { payment, failure } => (payment, PaymentStatus::Failed(failure)),
    };
    SearchAnswer::One(Box::new(Found::new(payment, status)))
}

fn found(id: &str, item: &[&str]) -> Found {
    let report = report_of(&[&["tells", id], item].concat());
    Found {
        reference: report.news.reference,
        at: report.news.at,
        customer: after(item, "by").map(|id| CustomerId::new(id).unwrap()),
        purpose: report.purpose,
        pending_currency: report.pending_currency,
        ..Found::new(report.news.payment, report.news.status)
    }
}

/// Reads `tells inv-7 pay_1` with `succeeded of 80`, `pending expected 3d`, `failed wait 1h`,
/// `returned rt_1 of 80`, `refunded re_1 of 80` or `reversed rt_1`. The endings are `ref 1` for the
/// reference of attempt 1, `key 1`, `dated 5s`, `day 2d` for the day that begins then, `in USD` and
/// `checked`.
pub(super) fn news(words: &[&str]) -> Command {
    let report = report_of(words);
    if report.purpose.is_some() || report.pending_currency.is_some() {
        return Command::ReportNews(Box::new(report));
    }
    let news = report.news;
    match report.day {
        Some(day) => Command::ReportPaymentOfDay(Box::new(ReportPaymentOfDay { news, day })),
        None => Command::ReportPayment(Box::new(news)),
    }
}

fn report_of(words: &[&str]) -> ReportNews {
    let currency = after(words, "in").map(|code| Currency::new(code).unwrap());
    let back = || MoneyBack {
        id: Reference::new(words[4]).unwrap(),
        amount: amount(after(words, "of").unwrap()),
    };
    let status = match words[3] {
        "succeeded" => PaymentStatus::Succeeded {
            amount: after(words, "of").map(amount),
            currency,
        },
        "pending" => PaymentStatus::Pending {
            expected_in_ms: after(words, "expected").map(ms),
        },
        "failed" => PaymentStatus::Failed(failure(words)),
        "returned" => PaymentStatus::Returned(back()),
        "refunded" => PaymentStatus::Refunded(back()),
        "reversed" => PaymentStatus::Reversed(Reference::new(words[4]).unwrap()),
        other => panic!("unknown news: {other}"),
    };
    let key_of = |word| after(words, word).map(|n| key(&format!("{}/{n}", words[1]), "L"));
    let reference = key_of("ref").map(|key| key.reference());
    let reference = reference.or(key_of("key").map(|key| key.to_string()));
    let day = after(words, "day").map(wall).map(|first| TimeRange {
        first,
        last: first.plus(limits::DAY_MS - 1),
    });
    let news = ReportPayment {
        invoice: invoice(words[1]),
        payment: Reference::new(words[2]).unwrap(),
        reference: reference.map(|text| Detail::new(&text).unwrap()),
        at: after(words, "dated")
            .map(wall)
            .or(day.map(TimeRange::middle)),
        is_checked: words.contains(&"checked"),
        evidence: None,
        status,
    };
    ReportNews {
        news,
        day,
        purpose: actions::purpose(words),
        pending_currency: currency.filter(|_| words[3] == "pending"),
    }
}

/// Reads `exports inv-7/1 from 0s to 9d`, and the ending `stopped`.
pub(super) fn export(words: &[&str]) -> Command {
    Command::ResolveByExport(Box::new(ResolveByExport {
        key: key(words[1], "L"),
        from: wall(after(words, "from").unwrap()),
        to: wall(after(words, "to").unwrap()),
        holders_stopped: words.contains(&"stopped"),
        evidence: Evidence::new("export.csv").unwrap(),
    }))
}

/// Reads `questions inv-7 pay_1 beside inv-6`.
pub(super) fn question(words: &[&str]) -> Command {
    Command::QuestionPayment(Box::new(QuestionPayment {
        invoice: invoice(words[1]),
        payment: Reference::new(words[2]).unwrap(),
        other_invoice: invoice(after(words, "beside").unwrap()),
    }))
}

fn failure(words: &[&str]) -> PaymentFailure {
    let wait_ms = after(words, "wait").map_or(limits::OWN_FAILURE_WAIT_MS, ms);
    PaymentFailure {
        code: DeclineCode::new("no_funds").unwrap(),
        retry: if words.contains(&"never") {
            OwnRetry::Never
        } else {
            OwnRetry::After(RetryInMs::new(wait_ms).unwrap())
        },
    }
}

fn wall(time: &str) -> WallTime {
    WallTime(WALL_START_MS + ms(time))
}
