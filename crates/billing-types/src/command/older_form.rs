//! Translates newer commands for a cluster in which a node of the last release still runs. A
//! translated outcome must never prove more than the original one.

use super::{Command, FinishOwnCharge, OwnOutcome, ReportPaymentOfDay};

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
            // A pending payment must be recorded. Its success can still state the currency.
            Self::FinishOwnCharge(finish) => {
                Self::FinishOwnCharge(without_currency(*finish)?.into()).in_release(release)
            }
            Self::EndOwnFunction(finish) => {
                Self::EndOwnFunction(without_currency(*finish)?.into()).in_release(release)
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

/// Returns the report without the currency of its pending payment, or None if it has no such one.
fn without_currency(finish: FinishOwnCharge) -> Option<FinishOwnCharge> {
    let OwnOutcome::PendingIn(pending, _) = finish.outcome else {
        return None;
    };
    Some(FinishOwnCharge {
        outcome: OwnOutcome::Pending(pending),
        ..finish
    })
}
