//! Reads the commands of a story about own payments: news, look-ups, exports and `GiveBack`.

use super::commands::{amount, key};
use super::*;

impl Play {
    /// Reads `answers inv-7/1` with `none`, `charged id pay_1`, `pending id pay_1` or `failed id
    /// pay_1`. The ticket is the last one that the caller has got.
    pub(super) fn answer(&self, who: &str, words: &[&str]) -> Command {
        let id = after(words, "id").map(|id| Reference::new(id).unwrap());
        let answer = match words[2] {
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
        };
        Command::AnswerLookUp(Box::new(AnswerLookUp {
            key: key(words[1], "L"),
            ticket: *self.tickets.get(who).expect("a ticket"),
            answer,
        }))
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

fn ticket_of(state: &OwnChargeState) -> Option<LookUpTicket> {
    match state {
        OwnChargeState::LookUp { ticket, .. } => Some(*ticket),
        OwnChargeState::WithTotal { state, .. } | OwnChargeState::WithNextCall { state, .. } => {
            ticket_of(state)
        }
        _ => None,
    }
}

/// Reads `tells inv-7 pay_1` with `succeeded of 80`, `pending expected 3d`, `failed wait 1h`,
/// `returned rt_1 of 80`, `refunded re_1 of 80` or `reversed rt_1`. The endings are `ref 1` for the
/// reference of attempt 1, `key 1`, `dated 5s`, `day 2d` for the day that begins then, and `checked`.
pub(super) fn news(words: &[&str]) -> Command {
    let back = || MoneyBack {
        id: Reference::new(words[4]).unwrap(),
        amount: amount(after(words, "of").unwrap()),
    };
    let status = match words[3] {
        "succeeded" => PaymentStatus::Succeeded {
            amount: after(words, "of").map(amount),
            currency: None,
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
    if let Some(purpose) = actions::purpose(words) {
        return Command::ReportNews(Box::new(ReportNews {
            news,
            day: None,
            purpose: Some(purpose),
            pending_currency: None,
        }));
    }
    match day {
        Some(day) => Command::ReportPaymentOfDay(Box::new(ReportPaymentOfDay { news, day })),
        None => Command::ReportPayment(Box::new(news)),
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
