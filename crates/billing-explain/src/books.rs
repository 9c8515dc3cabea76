//! The two books of an invoice from a table, for people: what its row has shown, what the ledger
//! has, and what follows from a total. See docs/stripe/internals/totals.md.

use billing_proto::v1::{NextStepKind, StateTotalAction};
use billing_types::limits::ENTRIES_MAX;
use billing_types::{InvoiceStatus, RowTotal};

use crate::facts::InvoiceFacts;
use crate::movements::signed_money;
use crate::text::{in_quotes, money};

/// One sum in both books, in minor units. `None`: that book does not have it.
pub struct Comparison {
    pub label: &'static str,
    pub in_row: Option<u64>,
    pub in_ledger: Option<u64>,
}

/// One payment as the invoice's row lists it.
pub struct ListedPayment {
    /// The table's own text. Empty: the line has none.
    pub reference: String,
    /// Formatted with its currency. `None`: the table gives no amount.
    pub amount: Option<String>,
    /// The ledger has an entry with this very reference.
    pub is_recorded: bool,
}

impl InvoiceFacts {
    /// Returns the total that the invoice's row or a person has stated, or else the submitted
    /// amount. After the first attempt or entry, a new total does not change that amount.
    pub fn total_minor(&self) -> i64 {
        self.row_total()
            .map_or(self.amount_minor(), |total| total.total.cast_signed())
    }

    /// Formats [`InvoiceFacts::total_minor`]. Empty if the invoice was never submitted.
    pub fn total_text(&self) -> String {
        match self.row_total() {
            Some(total) => self.sum_text(total.total),
            None if self.currency_code().is_empty() => String::new(),
            None => self.sum_text(self.amount_minor().unsigned_abs()),
        }
    }

    /// As [`InvoiceFacts::amount_text`], but zero is `0.00 EUR`.
    pub fn sum_text(&self, minor: u64) -> String {
        money(minor.into(), self.currency_code())
    }

    /// Whether the ledger asks for the invoice's total. It does that in any status, and no worker
    /// begins a charge meanwhile.
    pub fn awaits_total(&self) -> bool {
        self.names_step(NextStepKind::StateTotal)
    }

    /// Whether the invoice has a payment, a transfer or other money.
    pub fn has_money(&self) -> bool {
        !self.payments.is_empty() || self.other_money() > 0
    }

    /// Returns what the row asked for when a worker last reported it.
    pub fn open_in_row(&self) -> u64 {
        match self.books().and_then(|books| books.reading.as_ref()) {
            Some(reading) => reading.open,
            None if self.row_closed => 0,
            None => self.row_open,
        }
    }
}

/// Returns the sums of both books. The row's are those of its last report. Without a total, the
/// ledger's debt is only inferred from the row, so it is left out. So is an open amount that is in
/// question.
pub fn side_by_side(state: &InvoiceFacts) -> Vec<Comparison> {
    let reading = state.books().and_then(|books| books.reading.as_ref());
    let read = reading.and_then(|reading| reading.sums);
    let total = state.row_total();
    let sums = state.sums();
    let unless_zero = |minor: u64| (minor > 0).then_some(minor);
    let recorded = sums.paid.saturating_sub(state.other_money());
    [
        (
            "total",
            read.map(|read| read.total),
            total.map(|total| total.total),
        ),
        (
            "recorded payments",
            read.map(|read| read.paid.saturating_sub(read.other)),
            Some(recorded),
        ),
        (
            "other money",
            read.map(|read| read.other),
            total.map(|total| total.other),
        ),
        ("refunded", None, unless_zero(sums.refunded)),
        (
            "open",
            Some(state.open_in_row()),
            total.and(state.to_collect()).map(i64::unsigned_abs),
        ),
    ]
    .into_iter()
    .filter(|(_, in_row, in_ledger)| in_row.is_some() || in_ledger.is_some())
    .map(|(label, in_row, in_ledger)| Comparison {
        label,
        in_row,
        in_ledger,
    })
    .collect()
}

/// Returns the payments that the row listed when a worker last read it. A reading without lines, as
/// from a file without the query `total`, has only their ids.
pub fn listed_payments(state: &InvoiceFacts) -> Vec<ListedPayment> {
    let Some(books) = state.books() else {
        return Vec::new();
    };
    let listed = |reference: &str, minor: Option<i64>| ListedPayment {
        reference: reference.to_owned(),
        amount: minor.map(|minor| signed_money(minor.into(), state.currency_code())),
        is_recorded: state.entry(reference).is_some(),
    };
    if books.payment_lines.is_empty() {
        let ids = books.reading.iter().flat_map(|reading| &reading.listed);
        return ids.map(|id| listed(id.as_str(), None)).collect();
    }
    books
        .payment_lines
        .iter()
        .map(|line| {
            let reference = line.reference.as_ref().map_or("", |text| text.as_str());
            listed(reference, line.amount)
        })
        .collect()
}

/// Whether the row may have more payments than these, because a worker reports only so many.
pub fn may_list_more(payments: &[ListedPayment]) -> bool {
    payments.len() >= ENTRIES_MAX
}

/// Says [`listed_payments`] in one clause. `None`: the row has shown none.
fn listed_clause(state: &InvoiceFacts) -> Option<String> {
    let payments = listed_payments(state);
    if payments.is_empty() {
        return None;
    }
    let describe = |payment: &ListedPayment| {
        let name = match payment.reference.as_str() {
            "" => "a line without a reference".to_owned(),
            reference => in_quotes(reference),
        };
        let amount = payment
            .amount
            .as_ref()
            .map(|amount| format!(" with {amount}"));
        let entry = if payment.is_recorded { "an" } else { "no" };
        format!(
            "{name}{} ({entry} entry in billingd)",
            amount.unwrap_or_default()
        )
    };
    let mut parts: Vec<_> = payments.iter().map(describe).collect();
    if may_list_more(&payments) {
        parts.push("and perhaps more".to_owned());
    }
    Some(format!(
        "your database lists these payments: {}",
        parts.join(", ")
    ))
}

/// Says [`side_by_side`] and [`listed_payments`] in one clause. `None`: the node shows no books.
pub(crate) fn both_books(state: &InvoiceFacts) -> Option<String> {
    state.books()?;
    let comparisons = side_by_side(state);
    let book = |sum_of: fn(&Comparison) -> Option<u64>| {
        let parts: Vec<_> = comparisons
            .iter()
            .filter_map(|line| Some(format!("{} {}", line.label, state.sum_text(sum_of(line)?))))
            .collect();
        parts.join(", ")
    };
    let sums = format!(
        "your database last showed: {}; billingd has: {}",
        book(|line| line.in_row),
        book(|line| line.in_ledger)
    );
    Some(match listed_clause(state) {
        Some(payments) => format!("{sums}; {payments}"),
        None => sums,
    })
}

/// Says who has given the total and the other money.
pub fn origin(total: &RowTotal) -> &'static str {
    if total.is_by_person {
        "stated by a person"
    } else {
        "read in your database"
    }
}

/// Returns the sentences about what the entries of the invoice do not show.
pub(crate) fn sentences(state: &InvoiceFacts) -> Vec<String> {
    let Some(total) = state.row_total() else {
        let is_guess = state.books().is_some_and(|books| books.needs_total);
        let warning = "Its sums may be wrong until its total is stated.";
        return is_guess.then(|| warning.to_owned()).into_iter().collect();
    };
    let mut sentences = Vec::new();
    if total.other > 0 {
        sentences.push(format!(
            "What is paid includes {} of other money, {}, for which billingd has no entry.",
            state.sum_text(total.other),
            origin(total)
        ));
    }
    if total.is_by_person {
        sentences.push("A person has stated its total.".to_owned());
    }
    if total.is_void {
        sentences.push("Your database has given up what was not paid.".to_owned());
    }
    sentences
}

/// Says what is due or to be refunded. `state` is the invoice after a person has stated its total.
pub fn outcome(state: &InvoiceFacts) -> String {
    let sums = state.sums();
    let due = state.sum_text(sums.due);
    let result = match state.status {
        _ if sums.to_refund > 0 => {
            format!("{} are to be refunded", state.sum_text(sums.to_refund))
        }
        Some(InvoiceStatus::Review) if sums.due == 0 => {
            "nothing is due, and another question remains".to_owned()
        }
        _ if sums.due == 0 => "nothing is due, and nothing is to be refunded".to_owned(),
        _ if state.to_collect().is_none() => "another question remains".to_owned(),
        Some(InvoiceStatus::Review) => format!("{due} are due, and another question remains"),
        _ if state.open_in_row() == 0 => {
            format!("{due} are due, which billingd charges only once your database asks for them")
        }
        _ if sums.due > state.open_in_row() => format!(
            "{due} are due, and the next charge takes them although your database asks for only {}",
            state.sum_text(state.open_in_row())
        ),
        Some(InvoiceStatus::Failed) => {
            format!("{due} are due, which billingd charges only after a retry")
        }
        // The row may have closed since its last report.
        _ => {
            format!("{due} are due, which billingd charges if the invoice is open in your database")
        }
    };
    format!("With this total, {result}.")
}

/// Says why only an operator may state this total. `None`: a clerk may state it too.
pub fn needs_operator(state: &InvoiceFacts, stated: &StateTotalAction) -> Option<String> {
    let books = state.books()?;
    let total = RowTotal::new(
        stated.total_minor.unsigned_abs(),
        stated.other_minor.unsigned_abs(),
    );
    if total.total > books.highest_total {
        return Some(format!(
            "only an operator may state a total above {}, the highest amount that this invoice \
             has had",
            state.sum_text(books.highest_total)
        ));
    }
    let open = state.open_in_row();
    let held = state.sums().paid.saturating_sub(state.sums().refunded);
    books.exceeds_row(&total, held, open).then(|| {
        format!(
            "only an operator may make more due than the {} that your database asks for",
            state.sum_text(open)
        )
    })
}

#[cfg(test)]
mod tests {
    use billing_proto::v1;
    use jiff::tz::TimeZone;

    use super::*;
    use crate::audience::Audience;
    use crate::collection::invoice_step;
    use crate::story::{next_step, summary};

    /// A row of 80 whose total has fallen to 70, with 30 of other money. It asks for 55.
    fn differing(status: v1::InvoiceStatus) -> v1::InvoiceBalance {
        let mut read = v1::InvoiceBalance::default();
        "shop".clone_into(&mut read.source);
        read.next_step = Some(v1::NextStep::new(NextStepKind::StateTotal, "", 0));
        let invoice = read.invoice.get_or_insert_default();
        invoice.set_status(status);
        invoice.invoice = Some(v1::Invoice {
            invoice_id: "7".to_owned(),
            customer_id: "ana".to_owned(),
            amount_minor: 8_000,
            currency: "EUR".to_owned(),
            due_at: Some(prost_types::Timestamp::default()),
            ..Default::default()
        });
        let balance = read.balance.get_or_insert_default();
        balance.owed_minor = 7_000;
        balance.paid_minor = 3_000;
        balance.due_minor = 4_000;
        let books = read
            .journal
            .get_or_insert_default()
            .books
            .insert(Default::default());
        let total = books.total.get_or_insert_default();
        total.total_minor = 7_000;
        total.other_minor = 3_000;
        books.reading.get_or_insert_default().open_minor = 5_500;
        read
    }

    #[test]
    fn the_question_for_the_total_shows_in_every_status_and_promises_no_charge() {
        use v1::InvoiceStatus::{Cancelled, Failed, Paid, Pending};
        for status in [Pending, Failed, Paid, Cancelled] {
            let state = InvoiceFacts::from(differing(status));
            let told = summary(&state).join(" ");
            assert!(told.contains("for 70.00 EUR"), "{told}");
            assert!(told.contains("30.00 EUR of other money"), "{told}");
            assert!(told.contains("asks for another amount"), "{told}");
            let next = next_step(Audience::Operator, &state, 0, &TimeZone::UTC);
            assert!(next.contains("last showed: open 55.00 EUR"), "{next}");
            assert!(next.contains("recorded payments 0.00 EUR"), "{next}");
            assert!(next.contains("invoice answer 7 --total"), "{next}");
            assert!(!next.contains("next charge follows"), "{next}");
            assert!(!state.is_on_schedule());
        }
    }

    #[test]
    fn a_failed_row_asks_for_its_total_before_a_retry() {
        let mut read = differing(v1::InvoiceStatus::Failed);
        let collection = read.collection.get_or_insert_default();
        collection.set_case(v1::CollectionCase::NeedsPerson);
        collection.set_reason(v1::PersonReason::MoneyReturned);
        let step = invoice_step(Audience::Operator, &read.into()).expect("a step");
        let (before, _) = step.split_once("invoice retry").expect("a retry");
        assert!(before.contains("--total AMOUNT"), "{step}");
    }
}
