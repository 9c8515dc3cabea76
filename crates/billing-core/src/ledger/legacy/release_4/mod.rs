//! The rules about money of releases 3 and 4, which store conclusions in the order of arrival.
//! Nodes replay old log entries with them, and read the records that have no journal yet. Never
//! change their effect: `tests/released/shop_logs_4.xz` and `replayed_stories.txt` pin it.
//!
//! The methods end in `_v4`, because they share their types with today's rules. Release 3 differs
//! where they ask `is_of_release_3` or for an [`super::Addition`], and in `release_3.rs`.

mod awaited;
mod balance;
mod cancellation;
mod commands;
mod debts;
mod entries;
mod next_step;
mod rebalance;
mod rows;
mod shares;

pub(super) use rebalance::MoneyChangeCause;
pub(super) use rows::check_bounds;

use crate::command::{AttemptOutcome, Command, Resolution, StateDebt};
use crate::debt::Owner;
use crate::ledger::Ledger;
use crate::rejection::Rejection;
use crate::reply::Reply;

impl Ledger {
    /// Runs a command under the rules of release 4. Leases and attempts share today's code.
    pub(super) fn run_release_4(&mut self, command: &Command) -> Result<Reply, Rejection> {
        match command {
            Command::RecordEntry(record) => self.record_entry_v4(record),
            Command::ReportRow(report) => self.report_row_v4(report),
            Command::RecordMoney(money) => self.record_money_v4(money),
            Command::SplitPayment(split) => self.split_payment_v4(split),
            Command::StateDebt(debt) => self.state_debt_v4(debt),
            Command::SubmitInvoice(submit) => self.submit_v4(submit),
            Command::SubmitOrCorrect(submit) => {
                self.state_debt_v4(&StateDebt::new(submit.clone(), Owner::Operator))
            }
            Command::CancelDebt(debt) => self.cancel_debt_v4(debt),
            Command::HoldInvoice(hold) => {
                self.on_record(&hold.postpone.invoice, hold, Self::hold_v4)
            }
            Command::RetryInvoice(retry) => self.on_invoice(&retry.invoice, retry, Self::retry_v4),
            Command::RetryWithDefaultMethod(retry) => {
                self.on_invoice(&retry.invoice, retry, Self::retry_with_default_method_v4)
            }
            Command::MarkInvoicePaid(mark) => {
                self.on_invoice(&mark.invoice, mark, Self::mark_paid_v4)
            }
            Command::WithdrawInvoice(cancel) => {
                self.on_invoice(&cancel.invoice, &cancel.into(), Self::withdraw_invoice_v4)
            }
            Command::StrikePayment(strike) => {
                self.on_invoice(&strike.invoice, strike, Self::strike_entry_v4)
            }
            Command::CancelInvoice(cancel) => {
                self.on_invoice(&cancel.invoice, &cancel.into(), Self::cancel_v4)
            }
            Command::RequeueInvoice(requeue) => {
                self.on_invoice(&requeue.invoice, requeue, Self::requeue_v4)
            }
            Command::RequestCharge(request) => self.request_charge_v4(request, None),
            Command::RequestAmount(exact) => {
                self.request_charge_v4(&exact.request, Some(exact.amount))
            }
            Command::SettleCharge(settle) => match &settle.outcome {
                AttemptOutcome::Charged(charged) | AttemptOutcome::LookedUp(Some(charged)) => {
                    self.check_key(&settle.invoice, &settle.key)?;
                    self.with_invoice_or_new(&settle.invoice, |ledger, invoice| {
                        ledger.record_charge_v4(invoice, settle.key.number, settle.token, charged)
                    })
                }
                _ => self.run_rule(command),
            },
            Command::ResolveCharge(resolve) => match &resolve.verdict {
                Resolution::Charged(charged) => {
                    self.check_key(&resolve.invoice, &resolve.key)?;
                    self.with_invoice_or_new(&resolve.invoice, |ledger, invoice| {
                        ledger.resolve_charged_v4(invoice, resolve, charged)
                    })
                }
                Resolution::NotCharged => self.run_rule(command),
            },
            _ => self.run_rule(command),
        }
    }
}
