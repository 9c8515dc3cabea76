//! Puts the commands of a failed story into short lines.

use billing_core::*;

use crate::commands::{DAY_MS, HOUR_MS, wall_time};
use crate::office::Office;
use crate::oracle::{FIRST, SECOND};

/// Describes a command that was just applied, and the invoices after it.
pub fn line(office: &Office, command: &Command, result: &Result<Reply, Rejection>) -> String {
    let outcome = match result {
        Ok(_) => {
            let views = [FIRST, SECOND]
                .into_iter()
                .filter_map(|invoice| office.view(invoice));
            views.map(invoice).collect::<Vec<_>>().join(" | ")
        }
        Err(rejection) => format!("refused: {rejection}"),
    };
    format!(
        "    {} {} => {outcome}",
        time(office.now_ms),
        describe(command)
    )
}

fn time(ms: u64) -> String {
    format!("{}d{:02}h", ms / DAY_MS, ms % DAY_MS / HOUR_MS)
}

fn date(at: Option<WallTime>) -> String {
    at.map_or(String::new(), |at| {
        format!(" dated {}", time(at.0 - wall_time(0).0))
    })
}

fn amount(amount: Option<AmountMinor>) -> u64 {
    amount.map_or(0, AmountMinor::get)
}

fn invoice(view: &InvoiceView) -> String {
    let Balance {
        owed,
        due,
        to_refund,
        ..
    } = view.balance;
    let step = view.next_step.as_ref();
    let step = step.map_or(String::new(), |step| {
        format!(", {:?} {}", step.kind, step.amount)
    });
    format!(
        "{}, owed {owed}, due {due}, to refund {to_refund}{step}",
        view.status
    )
}

fn entry(record: &RecordEntry) -> String {
    let RecordEntry {
        invoice, id, kind, ..
    } = record;
    let from = kind
        .payment()
        .map_or(String::new(), |payment| format!(" from {payment}"));
    let amount = amount(record.amount);
    format!(
        "{} {id} of {amount}{from} on {invoice}{}",
        kind.word(),
        date(record.at)
    )
}

fn describe(command: &Command) -> String {
    match command {
        Command::StateDebt(debt) => {
            format!(
                "state {} of {}",
                debt.submit.invoice,
                debt.submit.amount.get()
            )
        }
        Command::RecordMoney(money) => format!("report {}", entry(&money.record)),
        Command::ReportOnPayment(report) => format!("report {:?}", report.news),
        Command::Act(act) if act.confirmed => format!("{}, confirmed", action(&act.action)),
        Command::Act(act) => action(&act.action),
        other => format!("{other:?}").split('(').take(1).collect(),
    }
}

fn action(action: &Action) -> String {
    let what = match action {
        Action::Record { money, .. } | Action::RecordRefund { money, .. } => {
            return format!("type {}", entry(&money.record));
        }
        Action::Strike(strike) => format!("strike {}", strike.reference),
        Action::Cancel(_) => "cancel".to_owned(),
        Action::Resolve(_) => "keep".to_owned(),
        Action::Split { split, .. } => {
            format!("split {} of {}", amount(split.amount), split.payment)
        }
        Action::Correct(correct) => {
            let at = correct.date.map(|date| date.at);
            format!(
                "correct {} to {}{}",
                correct.entry,
                amount(correct.amount),
                date(at)
            )
        }
        Action::AcceptRise { open, .. } => format!("accept the rise to {open}"),
        Action::DecideVoidRow { answer, .. } => format!("decide about the void row: {answer:?}"),
        Action::Undo(undo) => format!("undo fact {}", undo.number),
        Action::ExplainRefund {
            refund, was_gift, ..
        } => format!("explain {refund}, gift: {was_gift}"),
        Action::AcceptNewRules { .. } => "accept the new rules".to_owned(),
        Action::AcceptRepeats { .. } => "accept the repeats".to_owned(),
        Action::ConfirmDue { amount, .. } => format!("confirm that {amount} is due"),
        Action::Defer { .. } => "defer".to_owned(),
        Action::CheckFailedRefunds { .. } => "check failed refunds".to_owned(),
        Action::CheckLookUp { .. } => "check look-up".to_owned(),
        Action::AnswerEntry { entry, .. } => format!("answer about {entry}"),
        Action::ResolveOn { .. } => "resolve with a date".to_owned(),
        Action::CheckLateReturn { .. } => "check late return".to_owned(),
        Action::StateGift { refund, gift, .. } => format!("explain {refund}, gift: {gift}"),
        Action::Keep { amount, .. } => format!("keep {amount}"),
        Action::GiveUp { amount, .. } => format!("give up {amount}"),
        Action::Reopen { amount, .. } => format!("reopen for {amount}"),
        Action::StateTotal { total, other, .. } => format!("state {total} with {other}"),
    };
    format!("{what} on {}", action.invoice())
}
