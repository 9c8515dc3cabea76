//! What an operator does about a finding of `reconcile`, or about a reason why `recover` cannot
//! allow charges yet. Every sentence of advice is made here.

use std::time::Duration;

use billing_client::v1;
use billing_explain::json::Json;
use billing_explain::text::{flag, id_argument, money, quoted};
use billing_types::InvoiceId;
use serde::{Serialize, Serializer};

use crate::source::plan::{VOID_ROW_ADVICE, lowered_row_advice, paid_void_row_advice};

/// What to do next. In JSON, `action` names the variant.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(tag = "action", rename_all = "snake_case")]
pub enum OperatorStep {
    /// The invoice's own step. Only this one names a sum to refund.
    Ledger {
        #[serde(serialize_with = "ledger_step")]
        step: v1::NextStep,
        /// Empty: the debt is not stated.
        currency: String,
    },
    /// Run `reconcile --fix`.
    Fix,
    /// Change nothing until a running payment or an open dispute has ended.
    Wait,
    /// Strike an entry that the provider does not show.
    Strike { entry_id: String },
    /// Find out which debt this payment is for.
    IdentifyPayment { payment: String },
    /// Find out whether more was owed than billingd was told, because the table lists this payment.
    CheckDebt { payment: String },
    /// Repeat the changes of the invoice that a restore has lost.
    RepeatCorrection,
    /// Compare the invoice's entries with the provider's records.
    Explain,
    /// Bring back the row that the database has lost.
    RestoreRow,
    /// Take the id of a payment that has gone back out of a row that other money has paid.
    ReplaceReference,
    /// Make the row show the invoice that was charged.
    CorrectRow,
    /// Find out whether a closed row is the debt that a file has submitted under its id.
    IdentifyRow,
    /// Find out whether this is the database of the workers, who have registered another database
    /// or query under its name.
    IdentifySource,
    /// Let a worker write the result to the row.
    RunWorker,
    /// Book the payment in the application.
    BookPayment,
    /// Find out whether the row was void before its payment. Book the payment or refund it.
    CheckVoidRow,
    /// Say what becomes of the money of a row that was paid, and is void now.
    DecideVoidRow,
    /// Open the row again, unless other money has paid it.
    ReopenRow,
    /// Find out whether this money pays the invoice. A worker has booked it on the row, and neither
    /// the ledger nor the provider has it for that invoice. Record it again, or else open the row
    /// again.
    CheckBooking { reference: String },
    /// Let the row ask for only this much, because a booked transfer was lowered.
    AskForRest { due_minor: u64, currency: String },
    /// Cancel the invoice, if its row was deleted on purpose.
    CancelInvoice,
    /// Run `recover` again after this many seconds.
    RecoverAgain { in_s: u64 },
    /// Take the steps of the findings, then run `recover` again.
    FollowFindings,
    /// Check that the provider's key is that of the workers.
    CheckKey,
    /// Stop the workers and repeat all lost changes, unless `recover` has also run before charges
    /// were allowed.
    RepeatLostChanges,
    /// State the total and the other money of a paid row, as the user's books have them.
    StateTotal,
}

impl OperatorStep {
    /// Returns the step in words. `invoice_id` is for the commands that some steps name.
    pub fn advice(&self, invoice_id: &str) -> String {
        let id = id_argument(invoice_id);
        match self {
            OperatorStep::Ledger { step, currency } => billing_explain::advice_for_step(invoice_id, currency, step),
            OperatorStep::Fix => "run `billing-worker reconcile --fix --since 30d`. If this stays, its log says why".to_owned(),
            OperatorStep::Wait => "collect nothing and give nothing back until the running payment or the dispute has ended".to_owned(),
            OperatorStep::Strike { entry_id } => format!(
                "check that the key belongs to the right account. If it does, remove {} from the balance, which moves no money (read billingctl charge strike --help first)",
                quoted(entry_id)
            ),
            OperatorStep::IdentifyPayment { payment } => format!(
                "find out which debt {payment} pays. If billingd collects that debt, record the payment with `billingctl invoice paid` before it is charged"
            ),
            OperatorStep::CheckDebt { payment } => format!(
                "your table lists {payment}, so find out whether more was owed than billingd was told, such as a fee. If so, state the whole debt again; a file needs --correct-attempted. If not, this names the refund: billingctl invoice get {id}"
            ),
            OperatorStep::RepeatCorrection => "repeat its corrections, splits and decisions since the backup, then compare again".to_owned(),
            OperatorStep::Explain => format!("compare the provider's records with: billingctl invoice explain {id}"),
            OperatorStep::StateTotal => format!("book the payments that you have kept and the row lacks, and close it if you have given up the rest. If this stays, look up in your books what the customer must pay in all, without what you have given up, and the money that has come without an entry in billingd. billingd then charges what an open row still owes, or says what is to be refunded: billingctl invoice answer {id} --total AMOUNT --other-money AMOUNT"),
            OperatorStep::ReplaceReference => "leave the row paid, and let it name the payment that has paid it, or none. If the row has payment lines, put that payment in place of the lost one".to_owned(),
            OperatorStep::RestoreRow => "restore the row with its id".to_owned(),
            OperatorStep::CorrectRow => format!("if the row was changed by mistake, change the row back to the invoice that was charged. Otherwise leave it, and compare the payments with your books. If it is the same invoice and the customer has paid too much, state its total, and billingd says what to refund: billingctl invoice answer {id} --total AMOUNT --other-money AMOUNT"),
            OperatorStep::IdentifyRow => format!("if the row is another debt, change nothing. If it is the same, record what has paid it, or open the row again, or: billingctl invoice cancel {id} --reason TEXT"),
            OperatorStep::IdentifySource => "change nothing, because the workers read another database or query under this name. Do what the warning about billing.toml says, then compare again".to_owned(),
            OperatorStep::RunWorker => "run a worker with --source, and read its log. If that names a payment which the row does not take, and the row is that invoice, book what you have kept of the payment in the application, unless it is there already".to_owned(),
            OperatorStep::BookPayment => "book the payment in the application under its reference, unless it is there already".to_owned(),
            OperatorStep::CheckVoidRow => VOID_ROW_ADVICE.to_owned(),
            OperatorStep::DecideVoidRow => paid_void_row_advice(invoice_id),
            OperatorStep::ReopenRow => "if other money has paid the row, record that with `billingctl invoice paid`. Otherwise open the row again".to_owned(),
            OperatorStep::CheckBooking { reference } => format!(
                "the ledger lacks this booking, so look {} up in your books. If that money pays this invoice, repeat its split if it had one, or else record it again: billingctl invoice paid {id} {} --amount 'AMOUNT CURRENCY' --even-if-unknown. Only if it was a mistake or has gone back, let the row ask for what is still owed, and, if you have billingd's tables, delete the invoice's result and its event with this reference. A worker then charges it, once any question about the invoice is answered",
                quoted(reference),
                flag("--reference", reference)
            ),
            OperatorStep::AskForRest { due_minor, currency } => lowered_row_advice(&money((*due_minor).into(), currency)),
            OperatorStep::CancelInvoice => format!("if the row was deleted on purpose: billingctl invoice cancel {id} --reason TEXT"),
            OperatorStep::RecoverAgain { in_s } => {
                let wait = humantime::format_duration(Duration::from_secs(*in_s));
                format!("run this command again in {wait}")
            }
            OperatorStep::FollowFindings => "do what the findings say, then run this command again".to_owned(),
            OperatorStep::CheckKey => "check that the key belongs to the workers' account".to_owned(),
            OperatorStep::RepeatLostChanges => "if this command has also run for this account before that, only its list is left to do. Otherwise stop the workers now. Repeat each correction, transfer, credit note and cancellation that your books show since the backup, and record the payments that your own programs took for invoices that the backup lacks. Then start the workers, and run `billing-worker reconcile --since DATE --fix`".to_owned(),
        }
    }
}

/// Returns the advice for a recorded payment that the provider shows for the invoice `other`. The
/// money is real, so it names no command that strikes the payment.
pub(super) fn misplaced_payment_advice(payment: &str, other: &InvoiceId) -> String {
    format!(
        "the provider confirms {payment}, but for invoice {other}. Find out which invoice the customer has paid, and compare: billingctl invoice explain {}. Only if this invoice is unpaid, strike the payment here",
        id_argument(other.as_str())
    )
}

/// Returns the advice for a lost dispute that has taken more than its payment.
pub(super) fn loss_above_payment_advice(invoice: &InvoiceId) -> String {
    format!(
        "find out at the provider which other payments the bank has taken back with it. Their invoices stay paid, so bill what the customer still owes for them as a new invoice. Then end this finding with {}, in a run whose period begins after the dispute",
        flag("--dismiss", invoice.as_str())
    )
}

fn ledger_step<S: Serializer>(step: &v1::NextStep, serializer: S) -> Result<S::Ok, S::Error> {
    Json::from(step.clone()).serialize(serializer)
}
