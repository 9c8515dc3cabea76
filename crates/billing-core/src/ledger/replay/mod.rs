//! The rules of releases 1 to 4, where they differ from today's. Nodes replay old log entries with
//! them. Never change their effect.
//!
//! A command that these rules do not name falls back on today's rule. Where an earlier release
//! lacks one step in the middle of such a rule, that step is an [`Addition`](crate::Addition).
//! `upgrade.rs` converts the invoices in memory when a log reaches release 5 or 8.

mod release_2;
mod release_3;
mod release_4;
mod upgrade;

use billing_types::release::{BALANCES, DEBTS, JOURNAL};
use billing_types::{Command, Rejection, Reply};

use crate::ledger::Ledger;
use release_2::{derive_mode, run_release_2};
use release_3::run_release_3;
use release_4::run_release_4;
use release_4::shares::follow_shared_payments_v4;
use upgrade::convert_unsettled;

pub(super) use upgrade::convert_own_invoices;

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
