//! The rules of releases 1 to 4, where they differ from today's. A release is a version of the
//! cluster's rules and formats. Nodes replay old log entries with these rules, and use them until
//! an upgrade is finished. Never change their effect.
//!
//! `conversion.rs` gives their records a journal, and `either.rs` reads a record with or without one.
//! `own_flags.rs` gives an own invoice of release 7 its waivers, and `own_branches.rs` has what
//! releases 6 and 7 do differently about own charges.
//!
//! All other rules are shared. Where an earlier release lacks one step in the middle of a shared
//! rule, that step is an [`Addition`].

pub(super) mod branches;
pub(super) mod causes;
mod conversion;
pub(super) mod either;
pub(super) mod own_branches;
pub(super) mod own_flags;
mod records;
mod release_2;
mod release_3;
mod release_4;
mod release_7;
mod requests;

use crate::command::Command;
use crate::ledger::Ledger;
use crate::ledger::record::context::Context;
use crate::rejection::Rejection;
use crate::release::{BALANCES, DEBTS, JOURNAL};
use crate::reply::Reply;
use conversion::convert_unsettled;
use release_2::{derive_mode, run_release_2};
use release_3::run_release_3;
use release_4::run_release_4;
use release_4::shares::follow_shared_payments_v4;

/// A feature that a later release has added to a shared rule. [`Ledger::has`] says whether it is
/// switched on.
#[derive(Clone, Copy)]
pub(crate) enum Addition {
    /// A waiter whose client disconnects can return to its place in the queue.
    AbsentWaiters,
    /// A repeated `HeldByOther` names the time that the holder has left now.
    AgedRefusals,
    /// Old invoices and audit records move to the disk.
    Archive,
    /// Any overpayment of the customer stops an invoice whose debt has changed.
    ChangedDebtsWait,
    /// Workers cancel the provider objects that an invoice no longer needs.
    ClosingObjects,
    /// The ledger says how each invoice gets paid, and announces that one needs a person.
    Collection,
    /// A gate cannot open an attempt with the terms of a customer attempt.
    CustomerAttempts,
    /// The card networks' limits count recent declines, and no schedule ends a caller's retries.
    DeclineWindows,
    /// A deferred invoice stays listed while it is held, or asks for its total.
    DeferredQuestions,
    /// The end of a need has an audit record, and so has every change of an own invoice.
    Events,
    /// The alarms about money in excess have a count of their own.
    ExcessAlarms,
    /// A failed refund needs a person.
    FailedRefunds,
    /// After an upgrade has lowered their bound, audit records leave the memory a few at a time.
    GradualAuditArchiving,
    /// Each guess at an own payment's amount is a question, and a person can correct it.
    GuessedAmounts,
    /// A cancellation stores which payments the merchant keeps.
    KeptPayments,
    /// The decline of a withdrawn or pending attempt sets the retry schedule.
    LateDeclines,
    /// A cancelled invoice needs a person if a payment that it has kept goes back.
    LateReturns,
    /// The ledger takes reversals, second ids and news before its invoice, names the cause of each
    /// question about an own payment, and loses no news.
    LaterNews,
    /// After a decline, a job may lower the debt that its request has stated.
    LowerRequests,
    /// An application's invoice that lacks a payment method needs a person before its first attempt.
    MissingMethods,
    /// The state of an own invoice says when to call again, and whether a person is needed.
    NextCalls,
    /// An own invoice has one sum, and a version's total counts at once.
    OneSum,
    /// An operator can keep each late payment of a cancelled invoice, up to its total.
    OwedAfterCancellation,
    /// An own attempt follows its holders and keeps its key after "not sent", a refused Begin uses
    /// up its request id, and no report that contradicts a payment is dropped.
    OwnPayments,
    /// A refused Begin counts as a call, and an invoice whose calls stay refused needs a person.
    RefusedBegins,
    /// The quick correction of a slip counts on the slip's date.
    SlipDates,
    /// Recording a payment also stores the owner of an invoice that an earlier release has created.
    StoredOwners,
    /// The ledger asks whether a payment without an id is one that it knows by its id, and an
    /// attempt can claim the payment that a look-up has given to an earlier one.
    UnnamedPayments,
}

/// Runs a command under the rules of the earlier release that is in use. If the command is the
/// upgrade to release 5 or later, also gives the unsettled invoices their journals.
pub(crate) fn run_as_released(ledger: &mut Ledger, command: &Command) -> Result<Reply, Rejection> {
    let result = if ledger.cx.release >= DEBTS {
        let result = run_release_4(ledger, command);
        follow_shared_payments_v4(ledger);
        result
    } else {
        run_before_debts(ledger, command)
    };
    if ledger.cx.release >= JOURNAL {
        convert_unsettled(ledger);
    }
    result
}

/// Runs a command under the rules of release 3, or of releases 1 and 2. If the command is the
/// upgrade to release 3 or later, also works out whether the ledger has charged in live or test
/// mode.
fn run_before_debts(ledger: &mut Ledger, command: &Command) -> Result<Reply, Rejection> {
    let had_balances = ledger.cx.release >= BALANCES;
    let result = if had_balances {
        run_release_3(ledger, command)
    } else {
        run_release_2(ledger, command)
    };
    if !had_balances {
        derive_mode(ledger);
    }
    // In these releases, a payment concerns one invoice.
    ledger.cx.effects.money_in.clear();
    result
}

/// Whether the command needs a newer release than the one in use, and so must wait for the end
/// of an upgrade. A command of release 2 always passes, because that release had no such check.
pub(crate) fn is_too_new(cx: &Context, command: &Command) -> bool {
    command.min_release() > cx.release.max(BALANCES - 1)
}
