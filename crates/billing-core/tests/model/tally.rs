//! Counts the commands by kind and answer. A run that never reaches a rule does not test it.

use std::collections::BTreeMap;

use billing_core::*;

/// Commands, answers and kinds of charges that the runs of release 2 and of the newest release
/// must reach.
const EXPECTED: [&str; 66] = [
    "record needed",
    "with records",
    "acquire of many",
    "renew of many",
    "release of many",
    "submit or correct",
    "corrected",
    "postpone",
    "retry",
    "mark paid",
    "withdraw an invoice",
    "strike a payment",
    "forget an object",
    "settle undecided",
    "settle not charged, uncounted",
    "settle not charged, sole send",
    "settle not charged, no object",
    "queued",
    "taken over",
    "claimed nothing",
    "PENDING",
    "PROCESSING",
    "CHARGING",
    "IN_DOUBT",
    "WAITING",
    "PAID",
    "FAILED",
    "REVIEW",
    "CANCELLED",
    "INVALID_ARGUMENT",
    "SEQ_REUSED",
    "SEQ_BELOW",
    "NOT_BOOTSTRAPPED",
    "ALREADY_BOOTSTRAPPED",
    "SESSION_NOT_FOUND",
    "SESSION_ENDED",
    "HELD_BY_OTHER",
    "STALE_TOKEN",
    "LEASE_EXPIRED",
    "LEASE_ENDED",
    "CLAIM_ENDED",
    "NOT_LEASABLE",
    "GRANTS_NOT_YET",
    "NOT_FOUND",
    "NOT_SUBMITTED",
    "SUBMITTED_OTHERWISE",
    "WRONG_STATUS",
    "ALREADY_PAID",
    "CHARGE_RECORDED",
    "ATTEMPT_OPEN",
    "NOT_DUE",
    "WRONG_TERMS",
    "CLOSING",
    "NO_OPEN_ATTEMPT",
    "WRONG_KEY",
    "FOREIGN_KEY",
    "OTHER_OBJECT",
    "TOO_EARLY",
    "CHARGES_NOT_ALLOWED",
    "CLOCKS_DISAGREE",
    "PROVIDER_PAUSED",
    "OVERLOADED",
    "charged with sticky keys",
    "charged with loose keys",
    "charged without keys",
    "charged with objects",
];

/// The commands and rules of releases 3 and 4 that the run of the newest release must reach. The
/// model counts a rule where it applies, and the ledger has then agreed with it.
const EXPECTED_NEWER: &[&str] = &[
    "claim work",
    "begin payment",
    "open customer attempt",
    "record payment",
    "record transfer",
    "record credit note",
    "record money",
    "state debt",
    "cancel debt",
    "a repeated refusal names no time",
    "a repeated refusal names less time",
    "a change of money withdraws the attempt",
    "an attempt for a part",
    "a decline without a lease",
    "a late decline sets the schedule",
    "an outdated attempt uses up no retry",
    "a decline leaves the customer's attempt open",
    "FAILED returns after a customer attempt",
    "a payment gets its key later",
    "a repeat keeps a waiter present",
    "an absent waiter returns after its deadline",
    "an absent waiter returns ahead of a later one",
    "an absent waiter gives up its place",
    "a silent waiter becomes absent",
    "a begin for another amount",
    "a begin after the customer's attempt",
    "a begin in test mode",
    "a begin with an object to close",
    "a claim skips an object to close",
    "an older claim skips a newer invoice",
    "a claim skips the attempt of another account",
    "a claim in test mode skips new work",
];

#[derive(Default)]
pub struct Tally(BTreeMap<(&'static str, &'static str), u64>);

impl Tally {
    pub fn count(&mut self, command: &Command, told: &Result<Reply, Rejection>) {
        match told {
            Ok(Reply::Each(results)) => {
                for told in results {
                    *self.0.entry((asked(command), answered(told))).or_default() += 1;
                }
            }
            Ok(_) | Err(_) => *self.0.entry((asked(command), answered(told))).or_default() += 1,
        }
    }

    pub fn add(&mut self, what: &'static str, many: u64) {
        *self.0.entry((what, "")).or_default() += many;
    }

    pub fn merge(&mut self, other: &Self) {
        for (key, many) in &other.0 {
            *self.0.entry(*key).or_default() += many;
        }
    }

    /// The expected entries that occurred fewer than `times_min` times under this release.
    pub fn missed(&self, release: u32, times_min: u64) -> Vec<&'static str> {
        let mut expected = EXPECTED.to_vec();
        if release == limits::RELEASE {
            expected.extend(EXPECTED_NEWER);
        }
        expected.retain(|name| self.times(name) < times_min);
        expected
    }

    fn times(&self, name: &str) -> u64 {
        self.0
            .iter()
            .filter(|((asked, told), _)| *asked == name || *told == name)
            .map(|(_, times)| times)
            .sum()
    }

    pub fn print(&self) {
        for ((asked, told), many) in &self.0 {
            println!("{many:>9}  {asked} {told}");
        }
    }
}

fn asked(command: &Command) -> &'static str {
    match command {
        Command::Bootstrap(_) => "bootstrap",
        Command::BootstrapWithin(_) => "bootstrap within a TTL",
        Command::Restore(_) => "restore",
        Command::OpenSession(_) => "open session",
        Command::KeepAlive(_) => "keep alive",
        Command::CloseSession(_) => "close session",
        Command::AcquireLease(acquire) => match acquire.requester {
            Requester::Session { .. } => "acquire",
            Requester::Implicit { .. } => "acquire without session",
        },
        Command::WithdrawWaiter(_) => "withdraw",
        Command::RenewLease(_) => "renew",
        Command::ReleaseLease(ReleaseLease::ByToken { .. }) => "release by token",
        Command::ReleaseLease(ReleaseLease::BySeq { .. }) => "release by seq",
        Command::ClaimInvoices(_) => "claim",
        Command::SubmitInvoice(_) => "submit",
        Command::CancelInvoice(_) => "cancel",
        Command::RequeueInvoice(_) => "requeue",
        Command::BeginCharge(_) => "begin",
        Command::AttachProviderObject(_) => "attach",
        Command::SettleCharge(settle) => match &settle.outcome {
            AttemptOutcome::Charged(_) => "settle charged",
            AttemptOutcome::Declined { finality, .. } => match finality {
                Finality::None => "settle declined",
                Finality::Sticky => "settle declined, sticky",
                Finality::SoleSend => "settle declined, sole send",
                Finality::Object => "settle declined, object",
                Finality::NoObject => "settle declined, no object",
            },
            AttemptOutcome::NotCharged(ended) => match (&ended.retry, ended.finality) {
                (Retry::Uncounted(_), _) => "settle not charged, uncounted",
                (_, Finality::None) => "settle not charged",
                (_, Finality::Sticky) => "settle not charged, sticky",
                (_, Finality::SoleSend) => "settle not charged, sole send",
                (_, Finality::Object) => "settle not charged, object",
                (_, Finality::NoObject) => "settle not charged, no object",
            },
            AttemptOutcome::LookedUp(Some(_)) => "settle looked up, found",
            AttemptOutcome::LookedUp(None) => "settle looked up, none",
            AttemptOutcome::Cancelled { .. } => "settle cancelled",
            AttemptOutcome::Pending { .. } => "settle pending",
            AttemptOutcome::Unknown { .. } => "settle unknown",
            AttemptOutcome::Undecided { .. } => "settle undecided",
        },
        Command::ResolveCharge(resolve) => match resolve.verdict {
            Resolution::Charged(_) => "resolve charged",
            Resolution::NotCharged => "resolve not charged",
        },
        Command::ForceRelease(_) => "force release",
        Command::PauseProvider(_) => "pause",
        Command::PauseCharges(_) => "pause all",
        Command::FinishUpgrade(_) => "finish upgrade",
        Command::WithRecords(_) => "with records",
        Command::AllowCharges(_) => "allow charges",
        Command::Tick => "tick",
        Command::AcquireLeases(_) => "acquire of many",
        Command::RenewLeases(_) => "renew of many",
        Command::ReleaseLeases(_) => "release of many",
        Command::SubmitOrCorrect(_) => "submit or correct",
        Command::PostponeInvoice(_) => "postpone",
        Command::RetryInvoice(_) => "retry",
        Command::MarkInvoicePaid(_) => "mark paid",
        Command::WithdrawInvoice(_) => "withdraw an invoice",
        Command::StrikePayment(_) => "strike a payment",
        Command::ForgetObject(_) => "forget an object",
        Command::StartRelease(_) => "start release",
        Command::ClaimWork(_) => "claim work",
        Command::BeginPayment(_) => "begin payment",
        Command::OpenCustomerAttempt(_) => "open customer attempt",
        Command::RecordEntry(record) => match record.kind {
            EntryKind::Payment => "record payment",
            EntryKind::Transfer => "record transfer",
            EntryKind::CreditNote => "record credit note",
            EntryKind::Refund { .. } | EntryKind::Dispute { .. } => "record a loss",
        },
        Command::RecordMoney(_) => "record money",
        Command::StateDebt(_) => "state debt",
        Command::CancelDebt(_) => "cancel debt",
        _ => "a command that the model lacks",
    }
}

fn answered(told: &Result<Reply, Rejection>) -> &'static str {
    match told {
        Ok(Reply::Status { status }) => status.as_str(),
        Ok(Reply::Queued) => "queued",
        Ok(Reply::Corrected) => "corrected",
        Ok(Reply::RecordNeeded) => "record needed",
        Ok(Reply::Begun(attempt)) if attempt.taken_over => "taken over",
        Ok(Reply::Claimed(claimed)) if claimed.leased.is_empty() => "claimed nothing",
        Ok(_) => "ok",
        Err(reason) => reason.reason(),
    }
}
