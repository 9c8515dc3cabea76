//! Reads the commands of a story that need a journal: an operator's actions, and a gate's news.

use billing_core::RefundPurpose;
use billing_core::journal::FactKind;
use billing_core::{
    Day, Deferral, DisputeStage, IfUnchanged, LostChange, LostChangeKind, ReportDisputeStage,
    ReportLostChange, ReportReading, ReportRise, RowReading, RowSums, SeenInvoice, VoidRowAnswer,
};

use super::commands::{amount, submission};
use super::*;

impl Play {
    /// Reads `undoes 3 on inv-7`, `amends T1 on inv-7 to 30 dated 5s`, `explains re_1 on inv-7 as
    /// gift`, `accepts rules on inv-7`, `accepts repeats on inv-7`, `accepts rise of 85 on inv-7`,
    /// `accepts due of 50 on inv-7`, `accepts total 80 other 30 on inv-7`, and
    /// `decides refund on inv-7`. The other decisions are
    /// `archived` and `move to inv-8`. Also reads `accepts failures on inv-7`, `defers until 5d on
    /// inv-7`, and `defers nothing on inv-7`. `judges ch_1 on inv-7 is pi_1` joins two ids, and the
    /// other answers are `standing`, `reversed` and `checked`. `accepts loss of 5 on inv-7` gives up
    /// an open sum, and `accepts claim of 5 on inv-7` makes that much of it due.
    pub(super) fn action(&self, words: &[&str]) -> Action {
        let id = after(words, "on").expect("on inv-7");
        let invoice = invoice(id);
        match words[0] {
            "undoes" => {
                let mut number = words[1].parse().unwrap();
                if self.marker_of(id).is_some_and(|marker| marker <= number) {
                    number += 1;
                }
                Action::Undo(UndoAction {
                    invoice,
                    number,
                    recorded_at: self.recorded_at(id, number),
                    reason: None,
                })
            }
            "amends" => Action::Correct(CorrectEntry {
                invoice,
                entry: Reference::new(words[1]).unwrap(),
                amount: after(words, "to").map(amount),
                date: dated(words).map(|at| EntryDate { at, day: None }),
                reason: None,
            }),
            "judges" => Action::AnswerEntry {
                invoice,
                entry: Reference::new(words[1]).unwrap(),
                answer: match after(words, "is").unwrap() {
                    "standing" => EntryAnswer::Stands,
                    "reversed" => dated(words).map_or(EntryAnswer::Reversed, |at| {
                        EntryAnswer::ReversedOn(EntryDate { at, day: None })
                    }),
                    "checked" => EntryAnswer::NewsChecked,
                    other => EntryAnswer::SameAs(Reference::new(other).unwrap()),
                },
            },
            "explains" if words.contains(&"of") => Action::StateGift {
                invoice,
                refund: Reference::new(words[1]).unwrap(),
                gift: AmountMinor::new(after(words, "of").unwrap().parse().unwrap()).unwrap(),
            },
            "explains" => Action::ExplainRefund {
                invoice,
                refund: Reference::new(words[1]).unwrap(),
                was_gift: words.contains(&"gift"),
            },
            "defers" => Action::Defer {
                invoice,
                deferral: after(words, "until").map(|time| {
                    let until = WallTime(WALL_START_MS + ms(time));
                    let note = Evidence::new("will transfer").unwrap();
                    Deferral {
                        day: Day::of(until),
                        until,
                        note,
                    }
                }),
            },
            "accepts" if words[1] == "failures" => Action::CheckFailedRefunds { invoice },
            "accepts" if words[1] == "look-up" => Action::CheckLookUp { invoice },
            "accepts" if words[1] == "return" => Action::CheckLateReturn { invoice },
            "accepts" if words[1] == "repeats" => Action::AcceptRepeats { invoice },
            "accepts" if words[1] == "rise" => Action::AcceptRise {
                invoice,
                open: amount(after(words, "of").unwrap()),
            },
            "accepts" if words[1] == "excess" => Action::Keep {
                invoice,
                payment: Reference::new(words[2]).unwrap(),
                amount: amount(after(words, "of").unwrap()),
            },
            "accepts" if words[1] == "loss" => Action::GiveUp {
                invoice,
                amount: amount(after(words, "of").unwrap()),
            },
            "accepts" if words[1] == "claim" => Action::Reopen {
                invoice,
                amount: amount(after(words, "of").unwrap()),
                reason: None,
            },
            "accepts" if words[1] == "due" => Action::ConfirmDue {
                invoice,
                amount: amount(after(words, "of").unwrap()),
            },
            "accepts" if words[1] == "total" => Action::StateTotal {
                invoice,
                total: sum_after(words, "total").unwrap(),
                other: sum_after(words, "other").unwrap(),
            },
            "decides" => Action::DecideVoidRow {
                invoice,
                answer: match words[1] {
                    "move" => VoidRowAnswer::Move {
                        to: InvoiceId::new(words[3]).unwrap(),
                    },
                    "refund" => VoidRowAnswer::Refund,
                    _ => VoidRowAnswer::Archived,
                },
            },
            _ => Action::AcceptNewRules { invoice },
        }
    }

    /// Reads `reads inv-7 of 80 paid 30 other 30 listing pi_1/pi_2`. The row asks for its rest, unless
    /// the line has `open 0` or `void`. Without `of`, the reading has no sums. It is for the present
    /// version, unless the line has `seeing 4`.
    pub(super) fn reading(&self, words: &[&str]) -> Command {
        let sums = sum_after(words, "of").map(|total| RowSums {
            total,
            paid: sum_after(words, "paid").unwrap_or(0),
            other: sum_after(words, "other").unwrap_or(0),
            is_short: words.contains(&"short"),
        });
        let is_void = words.contains(&"void");
        let rest = sums
            .filter(|_| !is_void)
            .map(|sums| sums.total.saturating_sub(sums.paid));
        let listed = after(words, "listing")
            .into_iter()
            .flat_map(|ids| ids.split('/'));
        let journal = self.view(words[1]).and_then(|view| view.journal);
        let seen = after(words, "seeing").map(|version| version.parse().unwrap());
        Command::ReportReading(Box::new(ReportReading {
            submit: submission(words),
            source: SourceId::new("shop").unwrap(),
            version: seen.or(journal.map(|journal| journal.version)).unwrap_or(0),
            reading: RowReading {
                open: sum_after(words, "open").or(rest).unwrap_or(0),
                sums,
                is_void,
                listed: listed.map(|id| Reference::new(id).unwrap()).collect(),
                accepted_rise_max: sum_after(words, "limit").unwrap_or(0),
            },
        }))
    }

    /// Returns the number by which a story undoes this action. Stories do not count the fact `OneSum`,
    /// so that an action has the same number in every release.
    pub fn story_number(&self, id: &str, action: &UndoableAction) -> u32 {
        match self.marker_of(id) {
            Some(marker) if marker < action.number => action.number - 1,
            _ => action.number,
        }
    }

    fn marker_of(&self, id: &str) -> Option<u32> {
        let journal = self.view(id)?.extension.journal?;
        let marker = journal
            .iter()
            .position(|fact| matches!(fact.kind, FactKind::OneSum | FactKind::PlainSum))?;
        marker.try_into().ok()
    }

    /// Rewrites `op confirms inv/1 P1` and `op keeps inv/1 P1 of 9` for the release in use. Before
    /// release 9, both are "charged".
    pub(super) fn as_answer_of_release(&self, line: &str) -> Option<String> {
        let words: Vec<&str> = line.split_whitespace().collect();
        let (who, verb, key, entry, rest) = match words.as_slice() {
            [who, verb @ ("confirms" | "keeps"), key, entry, rest @ ..] => {
                (who, *verb, key, entry, rest.join(" "))
            }
            _ => return None,
        };
        let (id, _) = key.split_once('/')?;
        Some(
            match (
                verb,
                self.ledger.release_in_use() >= billing_core::release::PLAIN_SUM,
            ) {
                ("confirms", true) => format!("{who} judges {entry} on {id} is standing"),
                ("confirms", false) => format!("{who} resolves {key} charged {entry}"),
                (_, true) => format!("{who} accepts excess {entry} {rest} on {id}"),
                (_, false) => format!("clerk resolves {key} charged {entry} confirmed"),
            },
        )
    }

    /// Reads `form of inv at 2 sends: op retries inv`, where 2 is the version that the form shows.
    pub(super) fn form(&mut self, form: &str, sent: &str) -> (Actor, Command) {
        let words: Vec<&str> = form.split_whitespace().collect();
        let seen = SeenInvoice {
            invoice: invoice(words[2]),
            version: words[4].parse().unwrap(),
        };
        let (actor, command) = self.command(sent);
        let form = IfUnchanged { seen, command };
        (actor, Command::IfUnchanged(Box::new(form)))
    }

    /// Returns when the fact with this number was recorded, even if it cannot be undone.
    fn recorded_at(&self, id: &str, number: u32) -> Option<WallTime> {
        let journal = self.view(id)?.extension.journal?;
        journal.get(number as usize)?.recorded_at()
    }
}

/// Reads the endings `raised` and `limit 10` of a row's report.
pub(super) fn row_report(words: &[&str], report: ReportRow) -> Command {
    if !words.contains(&"raised") {
        return Command::ReportRow(Box::new(report));
    }
    let accepted_max = after(words, "limit").map_or(0, |limit| amount(limit).get());
    Command::ReportRise(Box::new(ReportRise {
        report,
        accepted_max,
    }))
}

/// Reads the endings `seeing 4`, for the version, and `confirmed`.
pub(super) fn act(action: Action, words: &[&str]) -> Command {
    Command::Act(Box::new(Act {
        action,
        version: after(words, "seeing").map(|version| version.parse().unwrap()),
        confirmed: words.contains(&"confirmed"),
    }))
}

/// Returns the `Act` that does the same as an older command. `meant` allows a credit note after the
/// payment, and `unknown` a split to an invoice that is still to come.
pub(super) fn as_act(command: Command, words: &[&str]) -> Command {
    let record = |money| match purpose(words) {
        Some(purpose) => Action::RecordRefund {
            money,
            day: None,
            purpose,
        },
        None => Action::Record {
            money,
            day: None,
            even_if_paid: words.contains(&"meant"),
        },
    };
    let action = match command {
        Command::RecordEntry(entry) => record(RecordMoney {
            record: *entry,
            awaited: None,
            other_invoices: Vec::new(),
        }),
        Command::RecordMoney(money) => record(*money),
        Command::StrikePayment(strike) => Action::Strike(strike),
        Command::WithdrawInvoice(cancel) => Action::Cancel(CancelDebt {
            cancel,
            stop_reason: None,
            even_if_unknown: false,
        }),
        Command::ResolveCharge(resolve) => Action::Resolve(*resolve),
        Command::SplitPayment(split) => Action::Split {
            split,
            even_if_unknown: words.contains(&"unknown"),
        },
        other => return other,
    };
    act(action, words)
}

/// Reads `hears opened du_1 of 30 from pi_1 on inv-7`. The news may also be `won du_1`, `returned
/// re_1` for a failed refund, `debit`, `failed`, `inquiry du_1 of 30` and `chargeback du_1 of 30`.
pub(super) fn report(words: &[&str]) -> Command {
    let id = || Reference::new(words[2]).unwrap();
    let stage = |stage| {
        Command::ReportDisputeStage(Box::new(ReportDisputeStage {
            invoice: invoice(after(words, "on").unwrap()),
            payment: Reference::new(after(words, "from").unwrap()).unwrap(),
            dispute: id(),
            stage,
            amount: amount(after(words, "of").unwrap()),
            at: dated(words),
        }))
    };
    let news = match words[1] {
        "inquiry" => return stage(DisputeStage::Inquiry),
        "chargeback" => return stage(DisputeStage::Chargeback),
        "opened" => PaymentNews::DisputeOpened {
            id: id(),
            amount: amount(after(words, "of").unwrap()),
        },
        "won" => PaymentNews::DisputeWon { id: id() },
        "returned" => PaymentNews::RefundFailed { id: id() },
        "debit" => PaymentNews::IsDebit,
        "failed" => PaymentNews::Failed,
        other => panic!("unknown news: {other}"),
    };
    Command::ReportOnPayment(Box::new(ReportOnPayment {
        invoice: invoice(after(words, "on").unwrap()),
        payment: Reference::new(after(words, "from").unwrap()).unwrap(),
        news,
        at: dated(words),
    }))
}

/// Reads `sees pi_1 cancelled on inv-7`. The sign may also be `refused`, `unsettled`, or `unpaid of
/// 80 to ana`.
pub(super) fn lost_change(words: &[&str]) -> Command {
    let kind = match words[2] {
        "cancelled" => LostChangeKind::Cancelled,
        "refused" => LostChangeKind::DebitRefused,
        "unsettled" => LostChangeKind::Unsettled,
        "unpaid" => LostChangeKind::Unpaid {
            customer: CustomerId::new(after(words, "to").unwrap_or("cus-1")).unwrap(),
            amount: amount(after(words, "of").unwrap()),
            currency: Currency::new(after(words, "in").unwrap_or("EUR")).unwrap(),
        },
        other => panic!("unknown sign: {other}"),
    };
    let reference = Reference::new(words[1]).unwrap();
    Command::ReportLostChange(Box::new(ReportLostChange {
        invoice: invoice(after(words, "on").unwrap()),
        change: LostChange { reference, kind },
    }))
}

fn sum_after(words: &[&str], word: &str) -> Option<u64> {
    after(words, word).map(|sum| sum.parse().unwrap())
}

fn dated(words: &[&str]) -> Option<WallTime> {
    after(words, "dated").map(|time| WallTime(WALL_START_MS + ms(time)))
}

/// Reads the endings `as goodwill` and `as overpayment` of a refund.
pub(super) fn purpose(words: &[&str]) -> Option<RefundPurpose> {
    match after(words, "as")? {
        "goodwill" => Some(RefundPurpose::Goodwill),
        "overpayment" => Some(RefundPurpose::Overpayment),
        _ => None,
    }
}
