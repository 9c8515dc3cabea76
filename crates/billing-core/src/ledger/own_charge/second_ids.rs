//! Asks about a further id of an attempt's payment, and joins two ids once a person has said that
//! they name one payment. Stripe, for example, has a `pi_` and a `ch_` id for each.
//!
//! The ledger never joins two ids by itself, because a library may have sent the request twice.

use billing_account::{Account, Line, standing_facts};

use super::money_back::doubt_money_back;
use super::payment::question_payment;
use crate::entry::{EntryKind, VoidReason};
use crate::ids::{AttemptNumber, Evidence, Reference, WallTime};
use crate::journal::{Doubt, FactKind, Posting};
use crate::ledger::legacy::Addition;
use crate::ledger::money::status::{MoneyChangeCause, append_fact, change_money};
use crate::ledger::record::context::Context;
use crate::ledger::record::invoice_handle::InvoiceHandle;
use crate::ledger::record::state::Invoice;
use crate::rejection::{Rejection, invalid};
use crate::reply::Reply;
use crate::rule;

/// Whether a new payment id of this attempt is a second one: the attempt is an own one, and has
/// made a payment, even one that a bank has returned.
pub(crate) fn asks_about_second_id(cx: &Context, invoice: &Invoice, number: AttemptNumber) -> bool {
    cx.has(Addition::LaterNews)
        && (invoice.has_own_payment(number) || invoice.has_returned_payment(number))
}

/// Records a payment under a second id of attempt `number`. It is in question, and counts only
/// once a person has said that it is a further payment.
pub(crate) fn record_second_id(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    mut payment: Posting,
    number: AttemptNumber,
) -> Result<Reply, Rejection> {
    if !rule!(SecondIdIsQuestion) {
        return invoice.status_reply();
    }
    let attempt = invoice.attempt(number);
    let asked = attempt.and_then(|attempt| invoice.amount_of_attempt(attempt));
    payment.amount = payment.amount.or(asked);
    payment.number = Some(number);
    payment.own = true;
    let entry = payment.id.clone();
    let words = format!("the payment of attempt {number} has the second id {entry}");
    cx.audit_decision(&invoice.id, &words);
    change_money(
        cx,
        invoice,
        MoneyChangeCause::Contradiction,
        |cx, invoice| {
            let doubt = Doubt::SecondId;
            append_fact(cx, invoice, FactKind::Entry(Box::new(payment)));
            append_fact(cx, invoice, FactKind::Doubted { entry, doubt });
        },
    );
    invoice.status_reply()
}

/// Asks about a new payment that may be a returned one under a second id. It would otherwise pay
/// the invoice with money that is gone. It is surely another payment if an attempt has made it
/// after a retry, or if its date `at` is after the return.
pub(super) fn doubt_twin_of_returned(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    id: &Reference,
    at: Option<WallTime>,
) {
    if !cx.has(Addition::LaterNews) || !invoice.has_journal() {
        return;
    }
    if invoice.attempt_of(id).is_some() && !invoice.awaits_retry() {
        return;
    }
    let account = invoice.account();
    let book = &account.book;
    let Some(new) = book
        .line(&invoice.entry_of(id))
        .filter(|line| line.is_received())
    else {
        return;
    };
    let may_be_of_new = |returned: &Line| {
        let payment = returned.kind().payment().and_then(|id| book.line(id));
        at <= returned.at()
            && payment.is_some_and(|payment| invoice.may_be_one_payment(new, payment))
    };
    if book
        .counted()
        .filter(|line| line.is_dispute())
        .any(may_be_of_new)
    {
        question_payment(cx, invoice, new.id().clone(), Doubt::MayHaveOtherId);
    }
}

/// Makes one payment of two entries, with the returns and refunds of both. Later news under
/// either id is about that payment. A repeat changes nothing.
///
/// Refuses unless one of the two counts, and the other is a payment without shares.
pub(super) fn join_payments(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    one: &Reference,
    other: &Reference,
) -> Result<(), Rejection> {
    let account = invoice.account();
    let line_of = |id, field| {
        let line = account.book.line(invoice.recorded_id_of(id).unwrap_or(id));
        line.filter(|line| line.kind().is_money_in())
            .ok_or_else(|| invalid(field, "that of a payment of this invoice"))
    };
    let mut lines = [
        line_of(one, "entry_id")?,
        line_of(other, "same_as_entry_id")?,
    ];
    if lines[0].id() == lines[1].id() {
        return if one == other {
            Err(invalid("same_as_entry_id", "that of another entry"))
        } else {
            Ok(())
        };
    }
    // The entry that an attempt has made stays, so that the attempt keeps its proof.
    lines.sort_by_key(|line| (line.void.is_none(), line.posting.own, line.moved > 0));
    let [second, kept] = lines;
    let currency = |line: &Line| line.posting.currency.or(invoice.currency());
    let has_shares = second.moved > 0 || second.posting.share_of.is_some();
    if kept.void.is_some() || has_shares || currency(second) != currency(kept) {
        let bound = "that of a payment which counts, has the same currency, and is not split";
        return Err(invalid("same_as_entry_id", bound));
    }
    invoice.check_room()?;
    let words = format!("{} is the same payment as {}", second.id(), kept.id());
    cx.audit_decision(&invoice.id, &words);
    cx.evidence = Evidence::new(&words).ok();
    let is_return = |line: &&Line| {
        line.void.is_none()
            && *line.kind()
                == EntryKind::Dispute {
                    payment: second.id().clone(),
                }
    };
    for returned in account.book.lines.iter().filter(is_return) {
        // A late copy of the payment's success must look older than this return.
        let payment = invoice.provider_id_of(kept.id()).clone();
        invoice.change().note_date(&payment, returned.at());
        invoice.await_retry();
    }
    change_money(cx, invoice, MoneyChangeCause::Other, |cx, invoice| {
        let entry = second.id().clone();
        let same_as = kept.id().clone();
        append_fact(cx, invoice, FactKind::SamePayment { entry, same_as });
        // The ledger has asked whether the other entry is this payment.
        if matches!(kept.doubt, Some((Doubt::MayHaveOtherId, _))) {
            let entry = kept.id().clone();
            append_fact(cx, invoice, FactKind::Confirmed { entry });
        }
        for back in account.book.lines.iter() {
            if back.kind().payment() == Some(second.id()) {
                doubt_money_back(cx, invoice, back.id());
            }
        }
    });
    Ok(())
}

impl Invoice {
    /// Returns each second id that a person has joined, with the entry of its payment.
    pub(super) fn joined_payments(&self) -> Vec<(&Reference, &Reference)> {
        let journal = self.extension.journal.as_deref().unwrap_or_default();
        let is_join = |kind: &FactKind| matches!(kind, FactKind::SamePayment { .. });
        if !journal.iter().any(|fact| is_join(&fact.kind)) {
            return Vec::new();
        }
        let mut joined: Vec<(&Reference, &Reference)> = Vec::new();
        for (_, fact) in standing_facts(journal, |_| true) {
            if let FactKind::SamePayment { entry, same_as } = &fact.kind {
                for (_, kept) in joined.iter_mut().filter(|(_, kept)| *kept == entry) {
                    *kept = same_as;
                }
                joined.push((entry, same_as));
            }
        }
        joined
    }

    /// Returns the entry of the payment that a person has joined this id to.
    pub(super) fn joined_to(&self, id: &Reference) -> Option<&Reference> {
        let mut joined = self.joined_payments().into_iter();
        let (_, kept) = joined.find(|(second, _)| *second == id)?;
        rule!(JoinedIdsAreOnePayment).then_some(kept)
    }

    /// Returns the id under which the ledger follows this payment: its own, unless it is a second one.
    pub(super) fn first_id_of<'a>(&'a self, id: &'a Reference) -> &'a Reference {
        self.joined_to(id)
            .map_or(id, |kept| self.provider_id_of(kept))
    }

    pub(super) fn is_second_id_in_question(&self, id: &Reference) -> bool {
        // `struck` is cheap, and is true of every payment that does not count.
        self.struck(id)
            && self
                .account()
                .book
                .void_of(id)
                .is_some_and(|void| void.reason == VoidReason::SecondId)
    }

    /// Returns another payment that still has money, and may be this one under a second id.
    pub(super) fn payment_that_may_be(&self, account: &Account, line: &Line) -> Option<Reference> {
        let mut payments = account.received();
        let other = payments.find(|other| self.may_be_one_payment(line, other))?;
        Some(other.id().clone())
    }

    /// Returns a payment that an own attempt has made, other than this entry.
    pub(super) fn own_payment_beside(&self, entry: &Reference) -> Option<Reference> {
        self.slot
            .attempts()
            .iter()
            .filter(|attempt| attempt.own().is_some())
            .filter_map(|attempt| self.payment_of_attempt(attempt.number))
            .find(|payment| *payment != entry)
            .cloned()
    }

    /// Whether two entries may be one payment under two ids: the amounts are equal, and they are not
    /// known to be of different attempts.
    fn may_be_one_payment(&self, one: &Line, other: &Line) -> bool {
        let ids = [one, other].map(|line| self.provider_id_of(line.id()));
        let attempts = ids.map(|id| self.attempt_of(id));
        [one, other]
            .iter()
            .all(|line| *line.kind() == EntryKind::Payment)
            && ids[0] != ids[1]
            && one.amount == other.amount
            && (attempts.contains(&None) || attempts[0] == attempts[1])
    }
}
