//! Translates newer commands for a cluster in which a node of an older release still runs. A
//! translated outcome never proves more than the original one.

use super::{
    Action, AttemptOutcome, Charged, Command, Finality, MarkInvoicePaid, NotCharged, OwnOutcome,
    RecordEntry, Retry, SettleCharge, StrikePayment,
};
use crate::entry::EntryKind;
use crate::ids::{Detail, TtlMs};
use crate::release::OWN_PAYMENTS;

impl Command {
    /// Returns this command if `release` can read it, or else its nearest older form. Returns None
    /// if there is no such form, and the command must wait until the upgrade is finished.
    #[must_use]
    pub fn in_release(self, release: u32) -> Option<Command> {
        if self.min_release() <= release {
            return Some(self);
        }
        let older = match self {
            Self::SubmitOrCorrect(submit) => Self::SubmitInvoice(submit),
            Self::WithdrawInvoice(cancel) => Self::CancelInvoice(cancel),
            Self::SettleCharge(mut settle) => {
                settle.outcome = settle.outcome.in_first_release();
                Self::SettleCharge(settle)
            }
            Self::WithRecords(mut with) => {
                with.command = with.command.in_release(release)?;
                Self::WithRecords(with)
            }
            // Without balances, the submitted amount is due.
            Self::BeginPayment(payment) => Self::BeginCharge(payment.begin),
            Self::RecordEntry(record) => record.in_second_release()?,
            // The older releases read the reason from its sentence.
            Self::CancelDebt(debt) if !debt.even_if_unknown => {
                Self::WithdrawInvoice(debt.cancel).in_release(release)?
            }
            Self::HoldInvoice(hold) => Self::PostponeInvoice(hold.postpone),
            Self::RequestAmount(amount) => Self::RequestCharge(Box::new(amount.request)),
            // If money comes before its invoice, the older releases refuse a transfer, and put a
            // payment into REVIEW.
            Self::RecordMoney(money) if money.other_invoices.is_empty() => {
                Self::RecordEntry(Box::new(money.record)).in_release(release)?
            }
            // A version cannot be checked before the upgrade, and a form of that time names none.
            Self::Act(act) if act.version.is_none() => {
                act.action.in_release_4()?.in_release(release)?
            }
            Self::ReportOnPayment(report) => {
                let (entry, evidence) = report.news.reversal(&report.payment)?;
                Self::StrikePayment(StrikePayment {
                    invoice: report.invoice.clone(),
                    reference: entry.clone(),
                    evidence,
                })
            }
            Self::ReportUnpaid(report) => report.step.command().in_release(release)?,
            // Release 6 would let a caller with the other setting continue the attempt. It would
            // also forget a version, so that a lower one could later restore an old total.
            Self::BeginOwnAttempt(own)
                if !own.caller.sends_reference && own.caller.version.is_none() =>
            {
                Self::BeginOwnCharge(Box::new(own.begin))
            }
            Self::BeginAtProvider(named) => {
                Self::BeginOwnAttempt(Box::new(named.attempt)).in_release(release)?
            }
            Self::EndOwnFunction(mut finish) if release >= OWN_PAYMENTS => {
                finish.outcome = finish.outcome.in_release(release);
                Self::EndOwnFunction(finish)
            }
            Self::FinishOwnCharge(mut finish) | Self::EndOwnFunction(mut finish) => {
                finish.outcome = finish.outcome.in_release(release);
                Self::FinishOwnCharge(finish)
            }
            Self::BootstrapNamed(named) if named.within.ttl_max == TtlMs::MAX => {
                Self::Bootstrap(named.within.bootstrap)
            }
            Self::BootstrapNamed(named) => Self::BootstrapWithin(named.within),
            Self::RegisterSourceWithPayments(register) => Self::RegisterSource(register),
            Self::ReportReadingWithLines(with) => Self::ReportReading(Box::new(with.report)),
            Self::ReportPaymentOfDay(report) => Self::ReportPayment(Box::new(report.news)),
            // The reply says that nothing was given back. The client then repeats its Begin.
            Self::GiveBack(_) => Self::Tick,
            // Waiting is safe for every command.
            _ => return None,
        };
        (older.min_release() <= release).then_some(older)
    }
}

impl OwnOutcome {
    /// Returns this outcome if `release` can read it, or else the nearest one of release 6.
    fn in_release(self, release: u32) -> OwnOutcome {
        match self {
            known if known.min_release() <= release => known,
            Self::Pending(pending) => Self::Unknown {
                detail: Detail::new(&format!("the payment {} is pending", pending.id)).ok(),
            },
            Self::Failed { code, retry, .. } => Self::Declined { code, retry },
            first => first,
        }
    }
}

impl Action {
    /// Returns the command of release 4 that does the same, except that it stores no typed day.
    fn in_release_4(self) -> Option<Command> {
        match self {
            Self::Record {
                money,
                even_if_paid: false,
                ..
            } => Some(Command::RecordMoney(Box::new(money))),
            Self::Strike(strike) => Some(Command::StrikePayment(strike)),
            Self::Cancel(debt) => Some(Command::CancelDebt(debt)),
            Self::Resolve(resolve) => Some(Command::ResolveCharge(Box::new(resolve))),
            Self::Split {
                split,
                even_if_unknown: false,
            } => Some(Command::SplitPayment(split)),
            _ => None,
        }
    }
}

impl RecordEntry {
    fn in_second_release(self) -> Option<Command> {
        let invoice = self.invoice;
        let reference = self.id;
        match (self.kind, self.key) {
            (EntryKind::Payment, Some(key)) => {
                Some(Command::SettleCharge(Box::new(SettleCharge {
                    invoice,
                    token: self.token,
                    key,
                    outcome: AttemptOutcome::Charged(Charged {
                        reference,
                        amount: self.amount,
                        currency: self.currency,
                    }),
                })))
            }
            (EntryKind::Transfer, None) if self.amount.is_none() => {
                Some(Command::MarkInvoicePaid(MarkInvoicePaid {
                    invoice,
                    reference,
                }))
            }
            _ => None,
        }
    }
}

impl AttemptOutcome {
    /// Returns the nearest outcome that the first release understands. `NotCharged` becomes
    /// `Declined`, or `Unknown` if the attempt does not count. `Undecided` becomes `Unknown`, and
    /// the finality `NoObject` becomes `None`.
    #[must_use]
    pub fn in_first_release(self) -> AttemptOutcome {
        match self {
            Self::NotCharged(ended) => ended.in_first_release(),
            // The attempt stays open, so the next holder asks the provider again.
            Self::Undecided { detail } => Self::Unknown { detail },
            Self::Declined {
                code,
                retryable,
                finality,
            } => Self::Declined {
                code,
                retryable,
                finality: finality.in_first_release(),
            },
            known @ (Self::Charged(_)
            | Self::LookedUp(_)
            | Self::Cancelled { .. }
            | Self::Pending { .. }
            | Self::Unknown { .. }) => known,
        }
    }
}

impl NotCharged {
    fn in_first_release(self) -> AttemptOutcome {
        let retryable = match &self.retry {
            Retry::Never => false,
            Retry::After(waits) => waits.after(0).is_some(),
            // A decline would count as a failed attempt. The next holder continues this attempt
            // with the same key instead.
            Retry::Uncounted(_) => {
                let detail = self.reason.or_else(|| Detail::new(self.code.as_str()).ok());
                return AttemptOutcome::Unknown { detail };
            }
        };
        AttemptOutcome::Declined {
            code: self.code,
            retryable,
            finality: self.finality.in_first_release(),
        }
    }
}

impl Finality {
    fn in_first_release(self) -> Finality {
        match self {
            // Without a proof that the first release can check, a look-up must end the attempt.
            Self::NoObject => Self::None,
            known @ (Self::None | Self::Sticky | Self::SoleSend | Self::Object) => known,
        }
    }
}
