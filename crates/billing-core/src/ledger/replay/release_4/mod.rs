//! The rules about money of releases 3 and 4, which store conclusions in the order of arrival.
//! Nodes replay old log entries with them. Never change their effect:
//! `tests/released/shop_logs_4.xz` and `replayed_stories.txt` pin it.
//!
//! A function's name ends in `_v4`. Without a comment, it has the job of today's function with that
//! name. Where that has the same effect, such as `follows_row`, they call it. Release 3 differs where
//! they ask `is_of_release_3` or for an `Addition`, and in `release_3.rs`.

mod awaited;
mod cancellation;
pub(super) mod commands;
mod debts;
pub(super) mod entries;
mod follow_ups;
mod rebalance;
pub(super) mod rows;
pub(super) mod shares;

use billing_types::{AttemptOutcome, Command, Owner, Rejection, Reply, Resolution, StateDebt};

use crate::ledger::Ledger;
use crate::ledger::attempt::check_key;
use commands::{
    cancel_debt_v4, cancel_v4, mark_paid_v4, record_charge_v4, request_charge_v4, requeue_v4,
    resolve_charged_v4, retry_v4, retry_with_default_method_v4, withdraw_invoice_v4,
};
use debts::{state_debt_v4, submit_v4};
use entries::{record_entry_v4, strike_entry_v4};
use rows::report_row_v4;
use shares::{record_money_v4, split_payment_v4};

/// Runs a command under the rules of release 4. Leases and attempts share today's code.
pub(super) fn run_release_4(ledger: &mut Ledger, command: &Command) -> Result<Reply, Rejection> {
    match command {
        Command::RecordEntry(record) => record_entry_v4(ledger, record),
        Command::ReportRow(report) => report_row_v4(ledger, report),
        Command::RecordMoney(money) => record_money_v4(ledger, money),
        Command::SplitPayment(split) => split_payment_v4(ledger, split),
        Command::StateDebt(debt) => state_debt_v4(ledger, debt),
        Command::SubmitInvoice(submit) => submit_v4(ledger, submit),
        Command::SubmitOrCorrect(submit) => {
            state_debt_v4(ledger, &StateDebt::new(submit.clone(), Owner::Operator))
        }
        Command::CancelDebt(debt) => cancel_debt_v4(ledger, debt),

        Command::RetryInvoice(retry) => ledger.on_invoice(&retry.invoice, retry, retry_v4),
        Command::RetryWithDefaultMethod(retry) => {
            ledger.on_invoice(&retry.invoice, retry, retry_with_default_method_v4)
        }
        Command::MarkInvoicePaid(mark) => ledger.on_invoice(&mark.invoice, mark, mark_paid_v4),
        Command::WithdrawInvoice(cancel) => {
            ledger.on_invoice(&cancel.invoice, &cancel.into(), withdraw_invoice_v4)
        }
        Command::StrikePayment(strike) => {
            ledger.on_invoice(&strike.invoice, strike, strike_entry_v4)
        }
        Command::CancelInvoice(cancel) => {
            ledger.on_invoice(&cancel.invoice, &cancel.into(), cancel_v4)
        }
        Command::RequeueInvoice(requeue) => {
            ledger.on_invoice(&requeue.invoice, requeue, requeue_v4)
        }
        Command::RequestCharge(request) => request_charge_v4(ledger, request, None),
        Command::RequestAmount(exact) => {
            request_charge_v4(ledger, &exact.request, Some(exact.amount))
        }
        Command::SettleCharge(settle) => match &settle.outcome {
            AttemptOutcome::Charged(charged) | AttemptOutcome::LookedUp(Some(charged)) => {
                check_key(&ledger.cx, &settle.invoice, &settle.key)?;
                ledger.with_invoice_or_new(&settle.invoice, |cx, invoice| {
                    record_charge_v4(cx, invoice, settle.key.number, settle.token, charged)
                })
            }
            _ => ledger.run_rule(command),
        },
        Command::ResolveCharge(resolve) => match &resolve.verdict {
            Resolution::Charged(charged) => {
                check_key(&ledger.cx, &resolve.invoice, &resolve.key)?;
                ledger.with_invoice_or_new(&resolve.invoice, |cx, invoice| {
                    resolve_charged_v4(cx, invoice, resolve, charged)
                })
            }
            Resolution::NotCharged => ledger.run_rule(command),
        },
        _ => ledger.run_rule(command),
    }
}
