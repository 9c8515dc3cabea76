//! The answers about journals that are hard to get from a real node: after an upgrade, and for a
//! caller with the role `gate`. `process/operator/undo.rs` tests what the real ledger does.

use billing_proto::v1::{InvoiceStatus, act_request::Action, preview_change_request::Change};

use super::*;

/// Gives the invoices of this file their journals. The others have none, as before an upgrade.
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
        _ => return,
    }
    read.journal = Some(journal);
}

pub(super) fn answer(answers: &mut Answers<Node>) {
    answers.unary(|_, request: v1::ActRequest| match request.action {
        Some(Action::Strike(_) | Action::Resolve(_)) => {
            Err(Status::permission_denied("this needs the role operator"))
        }
        Some(Action::Undo(_)) if request.confirmed && request.version == Some(0) => {
            Ok(v1::ActResponse::default())
        }
        Some(Action::AcceptNewRules(_)) => Ok(v1::ActResponse::default()),
        _ => Err(Status::invalid_argument("the script has no such action")),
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
