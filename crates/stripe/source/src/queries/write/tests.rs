//! Runs the stories in `cases.txt`, with statements that always succeed.

use billing_types::{AmountMinor, Currency, CustomerId};

use super::*;
use crate::queries::own_tables::StoredResult;
use crate::result::{Dispute, MadeBy, Payment, Stage};
use crate::row::Debt;

#[test]
fn each_result_adds_its_events() {
    for story in include_str!("cases.txt")
        .lines()
        .filter(|line| line.starts_with(' '))
    {
        let mut events = Vec::new();
        let mut stored = StoredResult {
            fence: FencingToken(0),
            source: None,
            state: RowState::Open,
            reference: None,
            reason: None,
            booked: false,
            closed: false,
        };
        for write in story.split('|') {
            let cells: Vec<_> = write.split('/').map(str::trim).collect();
            let mut planner = EventPlanner {
                result: &result(cells[0]),
                stored,
                events,
                unit: Unit::Minor,
                has_on_paid: true,
                has_on_returned: !write.contains("without_on_returned"),
                unbooked: None,
            };
            let mut shown = Vec::new();
            for phase in BookingPhase::ALL {
                if planner.has_work(phase) {
                    for (mut event, run) in planner.plan(phase, &row(cells[1])) {
                        shown.push(format!("{} {} {run:?}", event.kind.name(), event.amount));
                        event.applied = run != StatementRule::No;
                        planner.events.push(event);
                    }
                }
            }
            let (next, problem) = planner.next_result();
            shown.extend(problem.map(|_| "!".to_owned()));
            assert_eq!(shown.join(", "), cells[2].replace('-', ""), "{story}");
            stored = next;
            events = planner.events;
            stored.closed = stored.state == RowState::Paid;
        }
    }
}

fn debt(amount: u64) -> Debt {
    Debt {
        customer: CustomerId::new("ana").unwrap(),
        amount: AmountMinor::new(amount).unwrap(),
        currency: Currency::new("EUR").unwrap(),
    }
}

fn row(text: &str) -> Row {
    let mut row = Row::missing("1");
    let mut words = text.split(' ').map(String::from);
    let first = words.next().unwrap();
    match (first.parse(), &*first) {
        (Ok(open), _) => {
            row.state = RowState::Open;
            row.owed = true;
            row.debt = Ok(debt(open));
        }
        (_, "gone") => {}
        (_, "paid") => {
            row.state = RowState::Paid;
            row.status = Some(first);
        }
        _ => {
            row.state = RowState::Other;
            row.status = Some(first);
        }
    }
    row.counted = words.collect();
    row
}

fn result(text: &str) -> InvoiceResult {
    let mut payments = Vec::new();
    let mut disputes = Vec::new();
    for (name, amount) in text.split(' ').filter_map(|word| word.split_once('=')) {
        let amount = amount.parse().unwrap();
        let payment = |made_by| Payment {
            reference: name.into(),
            amount,
            paid_at_s: None,
            made_by,
            is_counted: false,
        };
        match name {
            "ours" => payments.push(payment(MadeBy::Billingd)),
            "wire" => payments.push(payment(MadeBy::Operator)),
            "page" => payments.push(payment(MadeBy::OtherProgram)),
            _ => disputes.push(Dispute {
                id: name.into(),
                payment: "ours".into(),
                amount,
            }),
        }
    }
    let (stage, due) = match text.split(' ').next().unwrap() {
        "paid" => (Stage::Paid, 0),
        "review" => (Stage::Review, 0),
        "failed" => (Stage::Failed, 80),
        _ => (
            Stage::Unpaid,
            disputes.first().map_or(80, |dispute| dispute.amount),
        ),
    };
    let struck: Vec<_> = text
        .contains("struck")
        .then(|| "ours".to_owned())
        .into_iter()
        .collect();
    InvoiceResult {
        debt: debt(80),
        due,
        stage,
        payments,
        disputes,
        struck,
        attempts: 1,
        reason: None,
        next_attempt_s: None,
    }
}
