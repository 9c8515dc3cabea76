//! Each line is `invoice | row | step`. An invoice is its status and amount, and then its entries.
//! `ours` is a payment of billingd, `page` one of another program, `wire` a transfer, and `lost` a
//! dispute of the entry before it. Unless a row says otherwise, it has a fence, and its source is
//! the only one and has a file of version 2 without `payments`.

use billing_explain::facts::InvoiceFacts;
use billing_types::FencingToken;

use super::*;

const TABLE: &str = "
    # An undisturbed row.
    unknown                                 | open 80 unfenced               | open 80
    pending 80 new                          | open 80 unfenced               | Charge(80)
    paid 80, ours 80                        | open 80                        | Book
    paid 80, ours 80                        | paid names=ours                | Nothing
    paid 80, ours 80                        | archived names=ours            | Nothing
    failed 80                               | open 80                        | Book
    failed 80                               | failed 80                      | Nothing

    # The row changes.
    pending 80 new                          | open 90                        | open 90
    pending 80                              | open 50                        | open 50
    pending 80                              | open 90                        | raised 90
    pending 80 row=50 owed=50               | open 50                        | Charge(50)
    pending 80 row=50 owed=50               | open 60                        | raised 60
    pending 80 new                          | open 80 customer=ben           | OtherDebt
    pending 80                              | open 80 later                  | Wait
    pending 80                              | hidden                         | MayStillBeOwed
    pending 80 payable                      | hidden                         | MayStillBeOwed
    pending 80                              | overdue                        | MayStillBeOwed
    pending 80 new                          | archived                       | MayStillBeOwed
    failed 80                               | overdue                        | MayStillBeOwed
    waiting 80 running                      | overdue                        | MayStillBeOwed
    failed 80 payable                       | hidden                         | MayStillBeOwed
    failed 80                               | hidden                         | Wait
    failed 80 payable                       | failed                         | Wait
    pending 80 new                          | void                           | Cancel
    pending 80                              | void                           | void
    pending 80                              | gone unfenced                  | void
    pending 80 closed owed=0                | gone unfenced                  | Nothing
    pending 80 old                          | gone unfenced                  | RowGone
    cancelled 80 owed=0 by_row closed       | open 80                        | open 80
    cancelled 80 owed=0 by_row closed       | open 81                        | open 80
    cancelled 80 owed=0 by_row              | open 80                        | Requeue
    cancelled 80 owed=0                     | open 80                        | Nothing
    failed 80                               | open 80 reopened written       | ReopenedAfterFailure

    # The row rises.
    failed 80                               | open 85                        | raised 85
    review 80 rise=85                       | open 85                        | Raised
    review 80 rise=85                       | open 86                        | raised 86
    review 80 rise=85                       | open 85 limit=10               | raised 85
    review 80 rise=85                       | open 80                        | open 80
    review 80 rise=85                       | open 85 customer=ben           | OtherDebt
    pending 80 row=85 owed=85               | open 85                        | Charge(85)
    cancelled 80 owed=0                     | open 85                        | Nothing
    cancelled 80 owed=0 by_row              | open 85                        | Requeue
    waiting 80 running                      | open 85                        | raised 85
    waiting 80 running                      | open 85 limit=10               | Wait
    waiting 80 running                      | open 95 limit=10               | raised 95
    paid 80, ours 80                        | open 85                        | raised 85
    paid 80, ours 80                        | open 85 unfenced               | OtherPaidDebt
    paid 80, ours 80                        | open 5 names=ours reopened     | OtherPaidDebt
    paid 80 row=75 owed=5, page 5           | open 75                        | DiffersAlthoughPaid
    paid 80 row=30 owed=80, page 80         | open 30                        | OpenAlthoughPaid
    paid 80 row=85 owed=85, ours 85         | open 85                        | Book
    pending 80 row=50, wire 30 counted      | open 55 lists=wire             | raised 55 wire
    review 80 rise=85, wire 30 asked        | open 55 lists=wire             | raised 55 wire
    review 80 rise=85, wire 30 asked        | open 50 lists=wire             | open 50 wire
    review 80, wire 85 asked                | paid 85 total unowed           | raised 85
    review 80 rise=85, wire 85 asked        | paid lists=wire                | paid wire

    # A paid row is voided.
    paid 80, ours 80                        | void names=ours                | VoidWithPayment
    paid 80 decided, ours 80                | void names=ours                | Nothing
    review 80 new copy                      | open 80 unfenced               | MayReplace

    # The row changes during or after our charge.
    paid 80, ours 80                        | void                           | void
    paid 80, ours 80                        | paid                           | paid
    paid 80, ours 80                        | gone                           | void
    review 80 closed owed=0, ours 80        | gone                           | Overpaid
    paid 80, ours 80                        | paid lists=ours                | Nothing
    paid 80, ours 80                        | open 50                        | open 50
    paid 80 refunded=50, ours 80            | open 50                        | OtherPaidDebt
    paid 80 refunded=50, ours 80            | open 130                       | OtherPaidDebt
    paid 80 refunded=80, ours 80            | open 90                        | raised 90
    review 80 row=50 owed=50, ours 80       | open 50                        | Overpaid
    paid 80, ours 80                        | open 80 names=ours reopened    | ReopenedAfterPayment

    # Payments of other programs. The ledger asks about each one that a report leaves out.
    paid 80, page 80                        | void unfenced                  | void
    paid 80, page 80                        | gone unfenced                  | PaidRowGone
    review 80, page 80 asked                | paid                           | paid page
    review 80, page 30 asked, page2 50      | paid                           | paid page page2
    review 80 row=50, page 30, page2 50     | paid                           | paid
    review 80, page 30 asked                | paid                           | paid
    review 80, page 80, page2 80            | paid                           | paid
    review 80 closed owed=0, a 30, b 50     | paid                           | paid a b
    review 80 old closed owed=0, a 80, b 80 | paid                           | paid a b
    review 80 old closed owed=0, page 30    | paid                           | paid page
    review 80, page 80 asked                | void                           | void
    review 80, page 80 asked                | paid lists=cheque              | paid cheque
    review 80, page 80, page2 80            | paid lists=page                | paid page page2
    review 80, ours 80, page 80             | paid names=ours                | paid ours page
    review 80, page 80, ours 80             | paid names=ours                | paid ours
    review 80, page 80, ours 80             | paid names=ours total          | paid page ours
    review 80, page 80, ours 80             | paid                           | paid page
    review 80 row=50, page 30 asked         | open 50                        | MayCount
    review 80, page 30 asked                | open 50 lists=page             | open 50 page
    pending 80 row=50, page 30 counted      | open 50                        | Charge(50)
    pending 80 row=50, page 30 counted      | open 80 lists=                 | open 80

    # Money goes back.
    failed 80, ours 80 struck               | paid names=ours                | Book
    failed 80 row=40 owed=40, ours 80 struck counted | open 80 lists=ours undone=ours | raised 80 ours
    failed 80 row=40 owed=40, ours 80 struck counted, lost 80 counted | open 80 lists=ours undone=lost | raised 80 ours lost
    failed 80, ours 80 struck               | paid undone=ours               | paid
    paid 80, ours 80                        | paid undone=ours               | ClosedWithoutPayment
    paid 80, ours 80                        | gone undone=ours               | PaidRowGone
    paid 80, ours 80                        | void lists= undone=ours        | VoidWithoutPayment
    paid 80, ours 80, lost 80 struck        | paid undone=lost               | ClosedWithoutPayment
    failed 80 closed, ours 80 struck counted | paid                          | LossNotInRow

    # A settled invoice stays as it is.
    cancelled 80 owed=0 closed, page 80 counted, lost 80 | gone              | Nothing

    # An operator lowers a booked transfer.
    failed 80, wire 30                      | paid names=wire                | CorrectionNotInRow
    pending 80, wire 30                     | paid names=wire version_1      | CorrectionNotInRow

    # The database is restored.
    paid 80 date=1, ours 80                 | open 80 unfenced written date=1 | Book
    paid 80 date=1, ours 80                 | open 80 unfenced date=2        | OtherDueDate
    paid 80, ours 80                        | open 80 unfenced written date=2 | PaymentLost
    paid 80, ours 80                        | paid unfenced                  | ClosedWithoutPayment
    paid 80, ours 80                        | void unfenced                  | VoidWithoutPayment
    paid 80 refunded=80, ours 80            | void unfenced                  | Nothing
    review 80 refunded=80, ours 80 asked    | void unfenced                  | void
    review 80, wire 80 asked, ours 80       | paid unfenced lists=wire       | paid wire
    paid 80, ours 80                        | gone unfenced                  | PaidRowGone

    # The ledger is restored.
    unknown                                 | paid names=ours                | LedgerLacksPayment
    pending 80 new                          | paid names=typo                | LedgerLacksPayment
    failed 80                               | paid names=typo                | LedgerLacksPayment
    pending 80, wire 30                     | paid names=typo                | LedgerLacksPayment
    cancelled 80 owed=0 new                 | paid names=typo                | Nothing
    pending 80 new                          | paid names=cash version_1      | Cancel
    awaiting, ours 80                       | open 80                        | open 80
    awaiting, ours 80                       | open 80 unfenced               | PaymentLost
    awaiting, ours 80                       | open 80 unfenced date=1        | PaymentLost
    awaiting, ours 80                       | open 80 by=fees                | PaymentLost
    awaiting, ours 80                       | paid lists=ours names=ours     | open 80
    awaiting, page 80, ours 80              | paid lists=page names=ours     | Nothing
    awaiting, ours 50                       | paid lists=cheque names=ours   | Nothing
    awaiting, ours 80                       | gone unfenced                  | Nothing
    awaiting, ours 50, wire 30              | paid lists=wire names=ours     | Nothing
    awaiting, ours 80, again 80 ours        | paid names=again               | open 80
    awaiting, page 80                       | paid lists=page                | Nothing
    awaiting, ours 80                       | paid unfenced                  | Nothing
    awaiting, ours 80                       | paid names=ours by=fees        | Nothing
    awaiting, ours 80                       | paid names=ours shared         | Nothing
    awaiting, ours 80                       | paid shared by=invoices        | open 80

    # Other owners.
    paid 80 of=api, ours 80                 | gone unfenced                  | NotOurs
    paid 80 of=file, ours 80                | gone unfenced                  | NotOurs
    pending 80 of=fees                      | void                           | NotOurs
    paid 80 of=fees, ours 80                | open 80                        | OtherSource
    pending 80 of=file                      | open 80                        | open 80
    pending 80 of=file                      | open 90                        | open 80
    pending 80 of=file                      | open 50 customer=ben           | OtherOwner
    pending 80 of=file                      | void unfenced                  | MayBeSubmitted
    pending 80 of=file new                  | paid names=other               | MayBeSubmitted
    pending 80 of=file old                  | paid unfenced                  | MayBeSubmitted
    pending 80 of=file payable              | hidden                         | MayBeSubmitted
    pending 80 of=file                      | void 80                        | void
    pending 80 of=file old                  | void 50 customer=ben           | NotOurs
    paid 80 of=file, ours 80                | void                           | NotOurs
    failed 80 of=file, ours 80, lost 30     | paid names=ours                | Book
    paid 80 of=file, ours 80                | paid names=ours by=fees        | NotOurs
    pending 80 of=former                    | open 80                        | open 80
    pending 80 of=former                    | void                           | NotOurs
    pending 80 of=former                    | void renamed                   | void
    pending 80 of=former old                | void renamed                   | NotOurs
    paid 80 of=former, ours 80              | open 80 unfenced               | OtherSource
";

#[test]
fn each_line_has_its_step() {
    let mut wrong = Vec::new();
    for line in TABLE.lines().filter(|line| line.contains('|')) {
        let cells: Vec<_> = line.split('|').map(str::trim).collect();
        let limit = Words(cells[1]).number("limit").map(|limit| {
            let amount = AmountMinor::new(limit.cast_unsigned()).unwrap();
            (Currency::new("EUR").unwrap(), amount)
        });
        let setup = PlanSetup {
            accepted_rises: limit.as_slice(),
            name: "invoices",
            former_name: Some("former"),
            lists_payments: Words(cells[1]).value("lists").is_some(),
            is_only_source: !Words(cells[1]).has("shared"),
            has_former_rows: Words(cells[1]).has("renamed"),
            marks_failures: true,
            may_change_ledger: true,
            was_written: Words(cells[1]).has("written"),
            ..PlanSetup::default()
        };
        let step = shown(plan(&setup, &ledger(cells[0]), &row(Words(cells[1]))));
        if step != cells[2] {
            wrong.push(format!("{line}, but the plan is {step}"));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

/// A report is the row's state, its open amount, and the entries that it counts.
fn shown(step: RowStep) -> String {
    match step {
        RowStep::Report(report) => {
            let state = match (report.closed, report.void) {
                _ if report.raised => format!("raised {}", report.invoice.unwrap().amount_minor),
                (false, _) => format!("open {}", report.invoice.unwrap().amount_minor),
                (true, false) => "paid".to_owned(),
                (true, true) => "void".to_owned(),
            };
            [vec![state], report.counted_payment_ids].concat().join(" ")
        }
        RowStep::Ask(question) => format!("{question:?}").split([' ', '(']).take(1).collect(),
        step => format!("{step:?}"),
    }
}

#[derive(Clone, Copy)]
struct Words(&'static str);

impl Words {
    fn first(self) -> &'static str {
        self.0.split(' ').next().unwrap()
    }

    fn amount(self) -> Option<i64> {
        self.0.split(' ').nth(1)?.parse().ok()
    }

    fn has(self, word: &str) -> bool {
        self.0.split(' ').any(|other| other == word)
    }

    fn value(self, key: &str) -> Option<String> {
        let (_, rest) = self.0.split_once(&format!(" {key}="))?;
        Some(Words(rest).first().to_owned())
    }

    fn number(self, key: &str) -> Option<i64> {
        self.value(key).map(|number| number.parse().unwrap())
    }

    fn debt(self) -> Option<Debt> {
        Some(Debt {
            customer: CustomerId::new(self.value("customer").as_deref().unwrap_or("ana")).unwrap(),
            amount: AmountMinor::new(self.amount()?.cast_unsigned()).unwrap(),
            currency: Currency::new("EUR").unwrap(),
        })
    }
}

fn row(words: Words) -> Row {
    let mut row = Row::missing("1");
    row.state = match words.first() {
        "open" => RowState::Open,
        "paid" => RowState::Paid,
        "failed" => RowState::Failed,
        "gone" => RowState::Missing,
        _ => RowState::Other,
    };
    row.status = Some(words.first().replace("hidden", "open"));
    row.debt = words.debt().ok_or_else(String::new);
    row.owed = row.debt.is_ok() && !words.has("void") && !words.has("unowed");
    row.written_by = words.value("by");
    row.is_voided = matches!(words.first(), "void" | "overdue");
    row.has_unclear_status = matches!(words.first(), "overdue" | "archived");
    row.reopened = words.has("reopened");
    row.due_s = words.number("date");
    row.due_later = words.has("later");
    row.is_recognised = !words.has("unfenced");
    row.fence = row.is_recognised.then_some(FencingToken(1));
    row.is_remainder = !words.has("total");
    row.reference = words.value("names");
    if !words.has("version_1") {
        row.booked.extend(words.value("names"));
    }
    row.counted.extend(words.value("names"));
    row.counted.extend(words.value("lists"));
    row.returns.extend(words.value("undone").zip(Some(true)));
    row
}

fn ledger(text: &'static str) -> InLedger {
    let mut parts = text.split(", ").map(Words);
    let words = parts.next().unwrap();
    let mut balance = v1::Balance::default();
    let mut invoice = v1::GetInvoiceResponse::default();
    for (second, words) in (1..).zip(parts) {
        let mut entry = v1::Entry {
            entry_id: words.first().to_owned(),
            currency: "EUR".to_owned(),
            amount_minor: words.amount().unwrap(),
            ..Default::default()
        };
        entry.at.get_or_insert_default().seconds = second;
        entry.own = words.has("ours");
        entry.struck = words.has("struck");
        entry.doubtful = words.has("asked");
        entry.counted_by_source = words.has("counted");
        entry.set_kind(EntryKind::Payment);
        if words.has("wire") {
            entry.set_kind(EntryKind::Transfer);
        }
        if words.has("lost") {
            entry.set_kind(EntryKind::Dispute);
            entry.payment_id = balance.entries.last().unwrap().entry_id.clone();
            let lost = if entry.struck { 0 } else { entry.amount_minor };
            balance.disputed_minor += lost;
            balance.paid_minor -= lost;
        } else if entry.struck {
            invoice.struck_references.push(entry.entry_id.clone());
        } else {
            invoice.charge_references.push(entry.entry_id.clone());
            balance.paid_minor += entry.amount_minor;
        }
        balance.entries.push(entry);
    }
    let mut message = v1::InvoiceBalance::default();
    match words.first() {
        "unknown" => return InLedger::new(InvoiceFacts::default()),
        "awaiting" => {
            message.awaits_debt = true;
            message.awaited = Some(v1::Awaited::new(v1::Owner::Unspecified, "ana"));
            message.balance = Some(balance);
            return InLedger::new(message.into());
        }
        _ => {}
    }
    let debt = words.debt().unwrap();
    let bill = invoice.invoice.get_or_insert_default();
    bill.invoice_id = "1".to_owned();
    bill.customer_id = debt.customer.to_string();
    bill.amount_minor = debt.minor();
    bill.currency = debt.currency.to_string();
    bill.due_at.get_or_insert_default().seconds = words.number("date").unwrap_or(0);
    let status = format!("INVOICE_STATUS_{}", words.first().to_uppercase());
    invoice.set_status(v1::InvoiceStatus::from_str_name(&status).unwrap());
    invoice.attempts = u32::from(!words.has("new"));
    invoice.open_attempt = words.has("running").then(Default::default);
    balance.owed_minor = words.number("owed").unwrap_or(debt.minor());
    balance.refunded_minor = words.number("refunded").unwrap_or(0);
    balance.due_minor = (balance.owed_minor - balance.paid_minor).max(0);
    balance.to_refund_minor = (balance.paid_minor - balance.owed_minor).max(0);
    message.invoice = Some(invoice);
    message.balance = Some(balance);
    match words.value("of").as_deref() {
        Some("api") => message.set_owner(v1::Owner::Api),
        Some("file") => message.set_owner(v1::Owner::Operator),
        name => {
            message.set_owner(v1::Owner::Source);
            message.source = name.unwrap_or("invoices").to_owned();
        }
    }
    message.row_open_minor = words.number("row").unwrap_or(debt.minor());
    message.row_closed = words.has("closed");
    if words.has("by_row") {
        message.set_stop_reason(v1::StopReason::RowClosed);
    }
    if words.has("payable") {
        message.provider_object = "pi_1".to_owned();
    }
    if !words.has("old") {
        message.has_due_date = Some(words.number("date").is_some());
    }
    let journal = message.journal.get_or_insert_default();
    journal.void_row_decided = words.has("decided");
    if let Some(amount) = words.number("rise") {
        journal.rise.get_or_insert_default().amount_minor = amount;
    }
    let mut step = v1::NextStep::new(v1::NextStepKind::ListPayment, "", 0);
    if words.has("copy") {
        step.set_kind(v1::NextStepKind::AwaitVoidRow);
        step.other_invoice_id = "0".to_owned();
    }
    message.next_step = Some(step);
    InLedger::new(message.into())
}

#[test]
fn the_advice_on_a_lowered_transfer_names_the_rest() {
    let due = billing_types::Money::new(5000, billing_types::Currency::new("EUR").unwrap());
    let advice = RowQuestion::CorrectionNotInRow("wire".to_owned(), due).with_advice();
    assert!(advice.contains("ask for only 50.00 EUR"), "{advice}");
}
