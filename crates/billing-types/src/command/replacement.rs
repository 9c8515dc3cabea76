//! A cluster stops once it has found a later restore of its own ledger. See
//! docs/internals/elections.md.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::{Command, Resolution};
use crate::entry::EntryKind;
use crate::ids::{Detail, FencingToken};

/// Another cluster that was restored from this ledger, and has answered at a member's address.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoredCluster {
    pub name: Detail,
    pub address: Detail,
    /// Its newest fencing token. A restore raises the tokens to its wall time, so the later of
    /// two clusters has the higher one.
    pub token_last: FencingToken,
}

impl fmt::Display for RestoredCluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the restore {} at {}", self.name, self.address)
    }
}

impl Command {
    /// Whether a replaced cluster still takes this command. It records what has happened at a
    /// provider, and lets leases end. It refuses a transfer, so that the clerk records that in the
    /// cluster which charges.
    #[must_use]
    pub fn is_taken_when_replaced(&self) -> bool {
        let is_from_provider =
            |kind: &EntryKind| !matches!(kind, EntryKind::Transfer | EntryKind::CreditNote);
        match self {
            Self::WithRecords(with) => with.command.is_taken_when_replaced(),
            Self::IfUnchanged(form) => form.command.is_taken_when_replaced(),
            Self::RecordEntry(record) => is_from_provider(&record.kind),
            Self::RecordMoney(money) => is_from_provider(&money.record.kind),
            Self::RecordCustomerPayment(report) => is_from_provider(&report.money.record.kind),
            Self::ResolveCharge(resolve) => resolve.verdict != Resolution::NotCharged,
            Self::PauseProvider(pause) | Self::PauseCharges(pause) => pause.paused,
            Self::SettleCharge(_)
            | Self::FinishOwnCharge(_)
            | Self::EndOwnFunction(_)
            | Self::ReportPayment(_)
            | Self::ReportPaymentOfDay(_)
            | Self::ReportNews(_)
            | Self::NoteCrossedNews(_)
            | Self::AnswerLookUp(_)
            | Self::AnswerSearch(_)
            | Self::GiveBack(_)
            | Self::ReportOnPayment(_)
            | Self::ReportDisputeStage(_)
            | Self::LowerDispute(_)
            | Self::ReleaseLease(_)
            | Self::ReleaseLeases(_)
            | Self::CloseSession(_)
            | Self::WithdrawWaiter(_)
            | Self::Tick
            | Self::AnnounceNeeds(_)
            | Self::FinishUpgrade(_)
            | Self::StartRelease(_)
            | Self::Restore(_)
            | Self::StopAsReplaced(_)
            | Self::LiftStop(_) => true,
            // A new command is refused until it is listed here.
            _ => false,
        }
    }
}
