//! Translates newer commands for a cluster in which a node of the last release still runs. A
//! translated outcome must never prove more than the original one.

use super::{
    BeginAtProvider, BeginOwn, Command, FinishOwnCharge, OwnOutcome, OwnRetry, ReportPaymentOfDay,
};
use crate::ids::{AmountMinor, RetryInMs};
use crate::limits::DAY_MS;

impl Command {
    /// Returns this command in a form that `release` can read. Returns None if there is no such
    /// form, and the command must wait until the upgrade is finished.
    #[must_use]
    pub fn in_release(self, release: u32) -> Option<Command> {
        if self.min_release() <= release {
            return Some(self);
        }
        match self {
            // The web UI has compared the invoice just before, and an `Act` has a version too.
            Self::IfUnchanged(form) => form.command.in_release(release),
            Self::BeginOwn(own) => older_begin(*own)?.in_release(release),
            Self::FinishOwnCharge(finish) => {
                Self::FinishOwnCharge(older_finish(*finish)?.into()).in_release(release)
            }
            Self::EndOwnFunction(finish) => {
                Self::EndOwnFunction(older_finish(*finish)?.into()).in_release(release)
            }
            Self::ReportNews(report) if report.purpose.is_none() => {
                let news = report.news;
                let command = match report.day {
                    Some(day) => {
                        Self::ReportPaymentOfDay(Box::new(ReportPaymentOfDay { news, day }))
                    }
                    None => Self::ReportPayment(Box::new(news)),
                };
                command.in_release(release)
            }
            _ => None,
        }
    }
}

/// Returns the report in the form of release 8, or None if it has that form already.
fn older_finish(mut finish: FinishOwnCharge) -> Option<FinishOwnCharge> {
    match &mut finish.outcome {
        // A pending payment must be recorded. Its success can still state the currency.
        OwnOutcome::PendingIn(pending, _) => finish.outcome = OwnOutcome::Pending(pending.clone()),
        OwnOutcome::Declined { retry, .. } | OwnOutcome::Failed { retry, .. }
            if *retry == OwnRetry::Schedule =>
        {
            *retry = OwnRetry::After(RetryInMs::nearest(DAY_MS));
        }
        _ => return None,
    }
    Some(finish)
}

/// Returns the Begin in the form of release 8, which knows no upper bound and no total of zero.
fn older_begin(own: BeginOwn) -> Option<Command> {
    if own.is_at_most || own.attempt.begin.total == AmountMinor::ZERO {
        return None;
    }
    Some(match own.provider {
        Some(provider) => Command::BeginAtProvider(Box::new(BeginAtProvider {
            attempt: own.attempt,
            provider,
            admission: own.admission,
        })),
        None => Command::BeginOwnAttempt(Box::new(own.attempt)),
    })
}
