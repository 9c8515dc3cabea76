//! Translates newer commands for a cluster in which a node of an older release still runs. A
//! translated outcome never proves more than the original one.

use super::{
    Action, AttemptOutcome, Charged, Command, Finality, MarkInvoicePaid, NotCharged, OwnOutcome,
    RecordEntry, Retry, SettleCharge, StrikePayment,
};
use crate::entry::EntryKind;
use crate::ids::{Detail, TtlMs};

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
            Self::FinishOwnCharge(mut finish) | Self::EndOwnFunction(mut finish) => {
                if let OwnOutcome::Pending(pending) = &finish.outcome {
                    let detail =
                        Detail::new(&format!("the payment {} is pending", pending.id)).ok();
                    finish.outcome = OwnOutcome::Unknown { detail };
                }
                Self::FinishOwnCharge(finish)
            }
            Self::BootstrapNamed(named) if named.within.ttl_max == TtlMs::MAX => {
                Self::Bootstrap(named.within.bootstrap)
            }
            Self::BootstrapNamed(named) => Self::BootstrapWithin(named.within),
            // The reply says that nothing was given back. The client then repeats its Begin.
            Self::GiveBack(_) => Self::Tick,
            // Waiting is safe for every command.
            _ => return None,
        };
        (older.min_release() <= release).then_some(older)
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

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use crate::ledger::tests::{bootstrapped, text};
    use crate::*;

    const FINALITIES: [Finality; 5] = [
        Finality::None,
        Finality::Sticky,
        Finality::SoleSend,
        Finality::Object,
        Finality::NoObject,
    ];

    /// How far an invoice has come in a test.
    #[derive(Clone, Copy, Debug)]
    struct Situation {
        sticky: bool,
        with_object: bool,
        taken_over: bool,
    }

    fn situations() -> impl Iterator<Item = Situation> {
        (0..8).map(|bits| Situation {
            sticky: bits & 1 > 0,
            with_object: bits & 2 > 0,
            taken_over: bits & 4 > 0,
        })
    }

    fn apply(ledger: &mut Ledger, command: Command) -> Reply {
        let ms = ledger.now().0 + 1;
        let stamp = Stamp {
            base: ClusterTime(0),
            elapsed_ms: ms,
            wall: WallTime(1_790_000_000_000 + ms),
            wall_jumped_ms: 0,
        };
        let applied = ledger.apply(stamp, &[(text("tester"), command.clone())]);
        let result = applied.results.into_iter().next().expect("one result");
        result.unwrap_or_else(|refused| panic!("{command:?}: {refused}"))
    }

    /// A ledger with an open attempt, and the command that settles it with `outcome`.
    fn charging(situation: Situation, outcome: AttemptOutcome) -> (Ledger, Command) {
        let mut ledger = bootstrapped(Config::default());
        let invoice: InvoiceId = text("inv-7");
        let submit = SubmitInvoice {
            invoice: invoice.clone(),
            customer: text("cus-1"),
            amount: AmountMinor::new(500).expect("in bounds"),
            currency: Currency::new("EUR").expect("a currency"),
            due_at: None,
            priority: Priority::default(),
        };
        apply(&mut ledger, Command::SubmitInvoice(submit));
        let acquire = AcquireLease {
            invoice: invoice.clone(),
            requester: Requester::Implicit {
                request: RequestId::new([1; 16]),
                holder: text("ana"),
                ttl: TtlMs::MAX,
            },
            wait: WaitMs::new(0).expect("in bounds"),
        };
        apply(&mut ledger, Command::AcquireLease(acquire));
        let token = ledger.token_last();
        let begin = Command::BeginCharge(BeginCharge {
            invoice: invoice.clone(),
            token,
            terms: Arc::new(Terms {
                sticky: situation.sticky,
                ..Terms::manual()
            }),
        });
        apply(&mut ledger, begin.clone());
        if situation.taken_over {
            apply(&mut ledger, begin);
        }
        if situation.with_object {
            let attach = AttachProviderObject {
                invoice: invoice.clone(),
                token,
                object: text("pi_1"),
            };
            apply(&mut ledger, Command::AttachProviderObject(attach));
        }
        let settle = SettleCharge {
            invoice,
            token,
            key: text("L.1.inv-7"),
            outcome,
        };
        (ledger, Command::SettleCharge(Box::new(settle)))
    }

    /// Whether the ledger takes the attempt for ended after this command.
    fn ends_attempt(mut ledger: Ledger, command: Command) -> bool {
        apply(&mut ledger, command);
        let invoice = ledger.invoice_view(&text("inv-7")).expect("submitted");
        invoice.open_attempt.is_none()
    }

    fn outcomes() -> Vec<AttemptOutcome> {
        let wait = RetryInMs::MINUTE;
        let retries = [
            Retry::Never,
            Retry::After(RetryWaits::new(vec![wait]).expect("one wait")),
            Retry::Uncounted(wait),
        ];
        let mut outcomes = vec![AttemptOutcome::Undecided { detail: None }];
        for finality in FINALITIES {
            outcomes.push(AttemptOutcome::Declined {
                code: text("stolen"),
                retryable: true,
                finality,
            });
            outcomes.extend(retries.iter().map(|retry| {
                AttemptOutcome::NotCharged(Box::new(NotCharged {
                    code: text("stolen"),
                    reason: None,
                    finality,
                    retry: retry.clone(),
                }))
            }));
        }
        outcomes
    }

    #[test]
    fn a_translated_outcome_never_proves_more_than_the_original() {
        let mut ended = 0;
        for situation in situations() {
            for outcome in outcomes() {
                let (ledger, newer) = charging(situation, outcome);
                let older = newer.clone().in_release(1).expect("it has one");
                assert_eq!(older.min_release(), 1, "{older:?}");
                if ends_attempt(ledger.clone(), older.clone()) {
                    ended += 1;
                    assert!(
                        ends_attempt(ledger, newer.clone()),
                        "{situation:?}: {older:?} ends the attempt, and {newer:?} does not"
                    );
                }
            }
        }
        assert!(ended > 0, "no translated outcome ended an attempt");
    }

    #[test]
    fn an_uncounted_refusal_leaves_the_attempt_open_and_keeps_its_reason() {
        let outcome = AttemptOutcome::NotCharged(Box::new(NotCharged {
            code: text("rate_limit"),
            reason: None,
            finality: Finality::SoleSend,
            retry: Retry::Uncounted(RetryInMs::MINUTE),
        }));
        let unknown = AttemptOutcome::Unknown {
            detail: Some(text("rate_limit")),
        };
        assert_eq!(outcome.in_first_release(), unknown);
    }

    #[test]
    fn commands_without_an_older_form_have_to_wait() {
        let cancel = CancelInvoice {
            invoice: text("inv-7"),
            reason: None,
        };
        let retry = RetryInvoice {
            invoice: text("inv-7"),
            reason: None,
            only_waiting: false,
        };
        assert_eq!(
            Command::WithdrawInvoice(cancel.clone()).in_release(1),
            Some(Command::CancelInvoice(cancel))
        );
        assert_eq!(Command::RetryInvoice(retry).in_release(1), None);
        assert_eq!(Command::Tick.in_release(1), Some(Command::Tick));
    }

    #[test]
    fn an_upgrade_from_release_2_holds_back_only_newer_commands() {
        let with_records = |command| {
            Command::WithRecords(Box::new(WithRecords {
                records: Vec::new(),
                command,
            }))
        };
        let paid = Command::MarkInvoicePaid(MarkInvoicePaid {
            invoice: text("inv-7"),
            reference: text("transfer-1"),
        });
        for command in [paid.clone(), with_records(paid)] {
            assert_eq!(command.clone().in_release(2).as_ref(), Some(&command));
            assert_eq!(command.in_release(1), None);
        }
        let third = Command::FinishUpgrade(FinishUpgrade {
            release: 3,
            settled_kept: 1,
            audit_kept: 1,
        });
        for command in [third.clone(), with_records(third)] {
            assert_eq!(command.clone().in_release(3).as_ref(), Some(&command));
            assert_eq!(command.in_release(2), None);
        }
    }
}
