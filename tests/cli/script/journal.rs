//! The answers to an operator's actions. `process/operator/undo.rs` tests what the real ledger does.

use billing_proto::v1::{
    InvoiceStatus, act_request::Action, preview_change_request::Change,
    resolve_charge_request::Word,
};

use super::*;

/// Gives the invoice its journal, which is empty for most.
pub(super) fn add_journal(id: &str, read: &mut v1::InvoiceBalance) {
    let mut journal = v1::Journal::default();
    match id {
        "inv-upgraded" => {
            let change = journal.rule_change.insert(Default::default());
            change.old_to_refund_minor = 300;
            change.new_due_minor = 1_250;
            let step = v1::NextStep::new(v1::NextStepKind::AcceptNewRules, "", 0);
            read.next_step = Some(step);
            let invoice = read.invoice.get_or_insert_default();
            invoice.set_status(InvoiceStatus::Review);
        }
        "inv-part" => {
            let mut transfer = v1::UndoableAction {
                number: 1,
                recorded_at: Some(timestamp(WallTime(NOW_MS))),
                ..Default::default()
            };
            transfer.set_kind(v1::ActionKind::Transfer);
            transfer.entry_id = "transfer 5".into();
            transfer.amount_minor = 500;
            transfer.set_warning(v1::UndoWarning::MoneyMovedSince);
            journal.undoable.push(transfer);
        }
        _ => {}
    }
    read.journal = Some(journal);
}

fn resolve(action: &v1::ResolveChargeRequest) -> Result<InvoiceStatus, Status> {
    scripted_error(&action.invoice_id)?;
    match action.word {
        Some(Word::Charged(_)) => Ok(InvoiceStatus::Paid),
        Some(Word::NotCharged(_)) => Ok(InvoiceStatus::Failed),
        None => Err(Status::invalid_argument("no word")),
    }
}

fn strike(action: &v1::StrikePaymentRequest) -> Result<InvoiceStatus, Status> {
    scripted_error(&action.invoice_id)?;
    let payments = state(&action.invoice_id).charge_references;
    if !payments.contains(&action.reference) {
        return Err(refused(&Rejection::InvalidArgument {
            field: "reference".into(),
            bound: "that of a payment which is recorded for the invoice".into(),
        }));
    }
    Ok(match payments.len() {
        1 => InvoiceStatus::Failed,
        _ => InvoiceStatus::Paid,
    })
}

pub(super) fn answer(answers: &mut Answers<Node>) {
    answers.unary(|node, request: v1::ActRequest| {
        let status = match request.action {
            Some(Action::Record(record)) => node.record(record.entry.unwrap_or_default())?,
            Some(Action::Cancel(_)) => InvoiceStatus::InDoubt,
            Some(Action::Strike(action)) => strike(&action)?,
            Some(Action::Resolve(action)) => resolve(&action)?,
            Some(Action::Undo(_)) if request.confirmed && request.version == Some(0) => {
                InvoiceStatus::Pending
            }
            Some(Action::AcceptNewRules(_) | Action::Defer(_)) => InvoiceStatus::Pending,
            _ => return Err(Status::invalid_argument("the script has no such action")),
        };
        Ok(v1::ActResponse {
            status: status.into(),
        })
    });
    answers.unary(|node, request: v1::PreviewChangeRequest| {
        if !matches!(request.change, Some(Change::Act(act)) if act.confirmed) {
            return Err(refused(&Rejection::InvalidArgument {
                field: "confirmed".into(),
                bound: "true: money was charged or refunded since".into(),
            }));
        }
        let before = node.balance("inv-part");
        let mut after = before.clone();
        let sums = after.balance.get_or_insert_default();
        sums.paid_minor -= 500;
        sums.due_minor += 500;
        let journal = after.journal.get_or_insert_default();
        journal.version += 1;
        journal.grace_ms = 3_600_000;
        let answer = v1::PreviewChangeResponse {
            before: vec![before],
            after: vec![after],
        };
        Ok(answer)
    });
}
