//! What the judge demands. It compares what users see of billingd with the shop's books, and decides
//! from its own records whether all news has arrived.

use billing_core::InvoiceId;
use billing_explain::cause::Cause;
use billing_explain::collection::reason_key;

use crate::application::{is_final, to_refund};
use crate::books::{Kind, LateCancellation, View};
use crate::node::{INVOICE, Node};
use crate::story::Outcome;
use crate::world::World;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Demand {
    /// The money is right, or the invoice is listed, or its application is told to call again.
    WrongMoneyIsListed,
    /// No request takes more than is owed, or money of a cancelled invoice.
    ChargesOnlyWhatIsOwed,
    /// No sum to refund is above the overpayment, so no money goes back twice.
    RefundsOnlyTheExcess,
    /// Without a question, each line of the sum is that of the books.
    SumsAreTrue,
    /// The ledger takes each call that the guides or the advice name, and the clerk understands it.
    AdviceIsAccepted,
    /// Daily calls and true answers finish the invoice, and take it off the list.
    AdviceEmptiesTheList,
    UpgradePermitsNoMore,
    InvariantsHold,
    /// An application that reads only events has the invoice as billingd shows it.
    EveryChangeHasAnEvent,
}

pub struct Violation {
    pub demand: Demand,
    pub detail: String,
}

pub type Verdict<T = ()> = Result<T, Violation>;

impl Demand {
    pub fn fail<T>(self, detail: String) -> Verdict<T> {
        Err(Violation {
            demand: self,
            detail,
        })
    }

    pub fn require(self, holds: bool, detail: impl FnOnce() -> String) -> Verdict {
        if holds { Ok(()) } else { self.fail(detail()) }
    }
}

impl World {
    pub fn is_listed(&self) -> bool {
        self.node.facts().person_reason().is_some()
    }

    /// Whether billingd has got all news.
    pub fn has_all_news(&self) -> bool {
        self.provider.undelivered.is_empty() && self.application.late_report.is_none()
    }

    /// Whether billingd was told all that has happened, and nothing else.
    pub fn knows_the_truth(&self) -> bool {
        self.has_all_news()
            && self.slip.is_none()
            && self.books.is_reported()
            && self.application.has_called
    }

    pub fn is_finished(&self) -> bool {
        let invoice = self.node.own_invoice();
        self.knows_the_truth()
            && invoice.is_some_and(|invoice| is_final(&invoice.state))
            && !self.is_listed()
    }

    /// Judges a new request to the provider.
    pub fn judge_request(&self, amount: i64) -> Verdict {
        let most = if self.books.is_cancelled || self.books.awaits_retry {
            0
        } else {
            self.chargeable()
        };
        Demand::ChargesOnlyWhatIsOwed.require(amount <= most || !self.is_judged(), || {
            format!("a request takes {amount}, and {most} may be charged")
        })
    }

    /// `old` is the node before its upgrade.
    pub fn judge_upgrade(&mut self, old: Node) -> Verdict {
        let before = self.permitted_on(old);
        let after = self.permitted_on(self.node.clone());
        Demand::UpgradePermitsNoMore.require(after <= before, || {
            format!("release 7 has permitted {before}, and the upgrade permits {after}")
        })
    }

    /// Judges the invoice after a step.
    pub fn judge(&mut self) -> Verdict {
        if self.transcript.is_some() {
            let summary = self.summary();
            self.note(|| summary);
        }
        if let Some(fault) = &self.node.table.fault {
            return Demand::EveryChangeHasAnEvent.fail(fault.clone());
        }
        if !self.is_judged() || !self.knows_the_truth() {
            return Ok(());
        }
        let invoice = self.node.own_invoice().expect("the application has called");
        let facts = self.node.facts();
        let open = self.books.open(View::Real);
        let is_silent = !self.is_listed() && is_final(&invoice.state);
        Demand::WrongMoneyIsListed.require(open == 0 || !is_silent, || {
            format!("{open} are open, and billingd tells nobody")
        })?;

        Demand::WrongMoneyIsListed.require(
            self.books.foreign_money().is_none() || self.is_listed(),
            || "the shop has money in another currency, and billingd tells nobody".to_owned(),
        )?;
        let excess = (-open).max(0);
        let for_application = to_refund(&invoice);
        Demand::RefundsOnlyTheExcess.require([0, excess].contains(&for_application), || {
            format!("the application is to refund {for_application}, and {excess} are too much")
        })?;
        let shown = facts.sums().to_refund.cast_signed();
        // The queue has sent a cancellation that the shop has not meant, and a person must say so.
        let is_misled =
            self.is_asking() && self.books.late_cancellation == Some(LateCancellation::Repeat);
        Demand::RefundsOnlyTheExcess.require(shown <= excess || is_misled, || {
            format!("{shown} are shown to refund, and {excess} are too much")
        })?;
        if self.is_asking() {
            return Ok(());
        }
        let due = invoice.due.cast_signed();
        Demand::SumsAreTrue.require(
            is_final(&invoice.state) || [0, open].contains(&due) || self.will_ask_about_gift(),
            || format!("{due} are due, and {open} are open"),
        )?;
        self.judge_lines()
    }

    /// Whether the list shows a question in place of the sums. An excess or an open sum is no such question.
    pub fn is_asking(&self) -> bool {
        let facts = self.node.facts();
        let has_other_debt = facts
            .own_charge()
            .is_some_and(|own| own.next_debt.is_some());
        let has_question = facts
            .cause()
            .is_some_and(|cause| !matches!(cause, Cause::ReportedTooMuch | Cause::OpenSum));
        // Reopen and Give up ask about a gift that the shop has told nobody of.
        let goodwill = facts.own_sum().map_or(0, |sum| sum.goodwill_minor);
        let asks_about_gift =
            facts.uncollected_minor() > 0 && goodwill < self.books.goodwill(View::Real);
        self.is_listed() && (has_question || has_other_debt || asks_about_gift)
    }

    /// Whether the question about a gift that the shop has told nobody of waits for a running payment.
    pub fn will_ask_about_gift(&self) -> bool {
        let facts = self.node.facts();
        let goodwill = facts.own_sum().map_or(0, |sum| sum.goodwill_minor);
        let runs = facts.open_attempt.is_some()
            || self.provider.with_status(Outcome::Runs).next().is_some();
        self.takes_rare_steps() && runs && goodwill < self.books.goodwill(View::Real)
    }

    fn judge_lines(&self) -> Verdict {
        let view = self
            .node
            .ledger
            .invoice_view(&InvoiceId::new(INVOICE).expect("a word"));
        let Some(shown) = view.and_then(|view| view.collection?.own_charge?.sum) else {
            // An invoice without a journal, or of release 7, shows only its result.
            let sums = self.node.facts().sums();
            let shown = sums.due.cast_signed() - sums.to_refund.cast_signed();
            let open = self.books.open(View::Real);
            return Demand::SumsAreTrue.require(shown == open, || {
                format!("{shown} are shown as open, and the books have {open}")
            });
        };
        let books = &self.books;
        let sum = |kind| books.sum(View::Real, kind);
        let mut lines = vec![
            ("open", shown.open, books.open(View::Real)),
            ("total", shown.total.cast_signed(), books.total),
            (
                "credited",
                shown.credited.cast_signed(),
                sum(Kind::CreditNote),
            ),
            ("payments", shown.payments.cast_signed(), sum(Kind::Payment)),
            (
                "transfers",
                shown.transfers.cast_signed(),
                sum(Kind::Transfer),
            ),
            (
                "shares received",
                shown.shares_received.cast_signed(),
                sum(Kind::ShareReceived),
            ),
            (
                "shares given",
                shown.shares_given.cast_signed(),
                sum(Kind::ShareGiven),
            ),
            ("returned", shown.returned.cast_signed(), sum(Kind::Return)),
            ("refunded", shown.refunded.cast_signed(), sum(Kind::Refund)),
        ];
        let forgone = shown.given_up + shown.goodwill.cast_signed();
        let owed = books.held(View::Real) + books.open(View::Real);
        lines.push((
            "given up, with goodwill",
            forgone,
            books.billed(View::Real) - owed,
        ));
        // If the shop has given more away than it has billed, either line may shrink.
        if owed == books.owed(View::Real) {
            lines.push(("given up", shown.given_up, books.given_up));
        }
        if self.will_ask_about_gift() {
            lines.retain(|(line, ..)| *line != "open" && !line.starts_with("given up"));
        }
        for (line, shown, real) in lines {
            Demand::SumsAreTrue.require(shown == real, || {
                format!("the line {line:?} shows {shown}, and the books have {real}")
            })?;
        }
        Ok(())
    }

    /// Judges the invoice after the last day. No question excuses anything here.
    pub fn judge_end(&self) -> Verdict {
        Demand::AdviceEmptiesTheList.require(self.is_finished(), || self.summary())?;
        let open = self.books.open(View::Real);
        Demand::WrongMoneyIsListed
            .require(open == 0, || format!("the story ends with {open} open"))?;
        match self.node.ledger.check_invariants() {
            Ok(()) => Ok(()),
            Err(broken) => Demand::InvariantsHold.fail(broken.to_string()),
        }
    }

    /// Names the cause for which the invoice is listed.
    pub fn need(&self) -> Option<String> {
        let facts = self.node.facts();
        let reason = reason_key(facts.person_reason()?);
        Some(match facts.cause() {
            Some(cause) => format!("{reason}: {cause:?}"),
            None => reason.to_owned(),
        })
    }

    fn summary(&self) -> String {
        let facts = self.node.facts();
        let sums = facts.sums();
        format!(
            "=> {:?}, {}; {} owed, {} due, {} to refund. Books: {} open, {} given up, {} goodwill",
            facts.api_status(),
            self.need().as_deref().unwrap_or("not listed"),
            sums.owed,
            sums.due,
            sums.to_refund,
            self.books.open(View::Real),
            self.books.given_up,
            self.books.goodwill(View::Real),
        )
    }
}
