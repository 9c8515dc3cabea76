//! Replays the logs of release 7 to the same replies and state hashes, and checks that the ledger
//! accepts every kind of command about an own invoice somewhere in them.

use std::collections::BTreeSet;

use billing_core::release::OWN_PAYMENTS;
use billing_core::{
    Action, Command, InvoiceId, LookUpAnswer, OwnChange, OwnChargeState, OwnLease, OwnOutcome,
    OwnRetry, PaymentStatus, Rejection, Reply,
};

use crate::replies::{self, LEASE_CASES, assert_seen, cases, variant};

/// Returns the names of an enum's required variants, each after `$prefix`. Does not compile unless
/// every variant is either required or exempt. A variant of a later release is exempt.
macro_rules! required {
    ($prefix:expr, $enum:ident { $($required:ident)+ } $(exempt { $($exempt:ident)+ })?) => {{
        let _names_every_variant = |value: &$enum| match value {
            $($enum::$required { .. })|+ $($(| $enum::$exempt { .. })+)? => (),
        };
        [$(stringify!($required)),+].map(|name| format!("{} {name}", $prefix))
    }};
}

/// The commands that the ledger must accept for an own invoice, or for the whole ledger.
fn required_commands() -> Vec<String> {
    let commands = required!("Command", Command {
            // From the application.
            BeginOwnCharge BeginOwnAttempt FinishOwnCharge EndOwnFunction GiveBack ReportPayment
            AnswerLookUp ChangeOwnInvoice
            // From an operator.
            Act ResolveByExport ResolveCharge ForceRelease CancelInvoice WithdrawInvoice
            CancelDebt RequeueInvoice RetryInvoice MarkInvoicePaid StrikePayment RecordEntry
            SplitPayment StateDebt PauseCharges Restore AllowCharges
            // From the leader.
            BootstrapNamed StartRelease WithRecords AnnounceNeeds QuestionPayment
            PaymentsChecked
        } exempt {
            // `LEASE_CASES` has the commands about leases.
            OpenSession KeepAlive CloseSession AcquireLease WithdrawWaiter RenewLease
            ReleaseLease AcquireLeases RenewLeases ReleaseLeases Tick
            // These start or stop a cluster, and change no invoice.
            Bootstrap BootstrapWithin FinishUpgrade StopAsReplaced LiftStop
            // These serve the workers, their gates, and the programs that bill through them.
            ClaimInvoices SubmitInvoice BeginCharge AttachProviderObject SettleCharge
            PauseProvider SubmitOrCorrect PostponeInvoice ForgetObject ReportRow ClaimWork
            BeginPayment RequestCharge OpenCustomerAttempt RecordMoney HoldInvoice
            RegisterSource RetryWithDefaultMethod RequestAmount ReportOnPayment ReportRise
            ReportVoidRow ReportUnpaid RetryWithNewMethod RequestLowerAmount ReportRepeat
            RecordCustomerPayment ReportFinding EndFinding ReportLostChange ReportReading
            ClaimRows StateOpenAmount ReportMissingMethod LowerDispute ReportDisputeStage
            RegisterSourceWithPayments ReportReadingWithLines
            // Release 8 has added these.
            ReportPaymentOfDay BeginAtProvider
        }
    );
    let actions = required!("Act", Action {
            Record Strike Cancel Resolve Split Correct Undo ExplainRefund Defer CheckLookUp
            CheckLateReturn
        } exempt {
            // These answer questions that only a worker's reports or an upgrade raise.
            AcceptRise DecideVoidRow AcceptNewRules AcceptRepeats ConfirmDue StateTotal
            CheckFailedRefunds
            // Release 8 has added them.
            AnswerEntry ResolveOn GiveUp Reopen
        }
    );
    let changes = required!("ChangeOwnInvoice", OwnChange { Cancel Retry Transfer CreditNote });
    [&commands[..], &actions, &changes].concat()
}

/// The kinds of Begin, of outcomes and of news that the ledger must accept.
fn required_reports() -> Vec<String> {
    let mut required = Vec::new();
    for begin in ["BeginOwnCharge", "BeginOwnAttempt"] {
        required.extend(required!(begin, OwnLease { New Held }));
    }
    let callers = ["a version", "a look-up", "a reference", "keys"];
    required.extend(callers.map(|setting| format!("Begin with {setting}")));
    for finish in ["FinishOwnCharge", "EndOwnFunction"] {
        required.extend(required!(finish, OwnOutcome {
            Charged Declined NotSent Unknown NotCharged Pending
        } exempt {
            // Release 8 has added it.
            Failed
        }));
    }
    required.extend(required!("Declined", OwnRetry { BackOff After Never }));
    for news in ["dated news", "undated news"] {
        required.extend(required!(news, PaymentStatus {
            Succeeded Pending Failed Returned Refunded
        } exempt {
            // Release 8 has added it.
            Reversed
        }));
    }
    required.extend(required!("checked news", PaymentStatus {
        Succeeded Pending Failed
    } exempt {
        // Money that has gone back is never unclear.
        Returned Refunded Reversed
    }));
    required.extend(required!("AnswerLookUp", LookUpAnswer { Charged Pending Failed NoPayment }));
    required
}

/// The reasons for which a Begin must get no permission.
fn required_refusals() -> Vec<String> {
    let refusals = required!("Begin is stopped by", OwnChargeState {
        Paid Held NotBefore OutcomeUnknown NeedsPerson Cancelled Paused OtherAmount Pending LookUp
        Outdated WithTotal OtherDebt
    } exempt {
        // Release 8 has added these.
        WithNextCall Withheld
    });
    refusals.to_vec()
}

/// Names what the commands of one log do to own invoices.
#[derive(Default)]
struct OwnCases {
    /// The invoices that an application has asked for or changed so far.
    own_invoices: BTreeSet<InvoiceId>,
    seen: BTreeSet<String>,
}

impl OwnCases {
    /// Notes the command, unless the ledger has refused it or it concerns only other invoices.
    fn add(&mut self, command: &Command, result: &Result<Reply, Rejection>) {
        let reply = match result {
            Ok(Reply::RecordNeeded) | Err(_) => return,
            Ok(reply) => reply,
        };
        let inner = match command {
            Command::WithRecords(with) => &with.command,
            plain => plain,
        };
        let is_begin = matches!(
            inner,
            Command::BeginOwnCharge(_) | Command::BeginOwnAttempt(_)
        );
        let invoices: Vec<&InvoiceId> = match inner {
            Command::AnnounceNeeds(ids) => ids.iter().collect(),
            other => other.invoices_read().collect(),
        };
        if is_begin || matches!(inner, Command::ChangeOwnInvoice(_)) {
            self.own_invoices.extend(invoices.iter().copied().cloned());
        }
        let is_own = if invoices.is_empty() {
            // The command is for the whole ledger. One that prepares it comes before any invoice.
            !self.own_invoices.is_empty()
                || matches!(inner, Command::BootstrapNamed(_) | Command::StartRelease(_))
        } else {
            invoices.iter().any(|id| self.own_invoices.contains(*id))
        };
        match reply {
            _ if !is_own => {}
            Reply::OwnChargeState(state) if is_begin => self.add_refusal(state),
            _ => {
                self.note("Command", variant(command));
                self.note("Command", variant(inner));
                self.add_details(inner);
            }
        }
    }

    fn note(&mut self, prefix: &str, name: impl std::fmt::Display) {
        self.seen.insert(format!("{prefix} {name}"));
    }

    fn add_refusal(&mut self, state: &OwnChargeState) {
        self.note("Begin is stopped by", variant(state));
        if let OwnChargeState::LookUp { state, .. }
        | OwnChargeState::WithTotal { state, .. }
        | OwnChargeState::OtherDebt { state, .. } = state
        {
            self.add_refusal(state);
        }
    }

    fn add_details(&mut self, command: &Command) {
        let name = variant(command);
        match command {
            Command::BeginOwnCharge(begin) => self.note(&name, variant(&begin.lease)),
            Command::BeginOwnAttempt(own) => {
                self.note(&name, variant(&own.begin.lease));
                for (setting, is_set) in [
                    ("a version", own.caller.version.is_some()),
                    ("a look-up", own.caller.has_look_up),
                    ("a reference", own.caller.sends_reference),
                    ("keys", own.begin.times.keys_honoured.is_some()),
                ] {
                    if is_set {
                        self.note("Begin with", setting);
                    }
                }
            }
            Command::FinishOwnCharge(finish) | Command::EndOwnFunction(finish) => {
                self.note(&name, variant(&finish.outcome));
                if let OwnOutcome::Declined { retry, .. } = &finish.outcome {
                    self.note("Declined", variant(retry));
                }
            }
            Command::ReportPayment(news) => {
                let kind = if news.is_checked {
                    "checked news"
                } else if news.at.is_some() {
                    "dated news"
                } else {
                    "undated news"
                };
                self.note(kind, variant(&news.status));
            }
            Command::AnswerLookUp(found) => self.note(&name, variant(&found.answer)),
            Command::ChangeOwnInvoice(change) => self.note(&name, variant(&change.change)),
            Command::Act(act) => self.note(&name, variant(&act.action)),
            _ => {}
        }
    }
}

#[test]
#[ignore = "needs xz"]
fn every_own_command_and_each_kind_of_news_replays_to_the_same_replies_and_state_hashes() {
    let mut entries = 0;
    let mut seen = BTreeSet::new();
    for log in replies::read(OWN_PAYMENTS) {
        let mut own = OwnCases::default();
        entries += log.replay(OWN_PAYMENTS, |entry, applied| {
            seen.extend(cases(entry, applied));
            for ((_, command), result) in entry.batch.iter().zip(&applied.results) {
                own.add(command, result);
            }
        });
        seen.extend(own.seen);
    }
    let mut required = [required_commands(), required_reports(), required_refusals()].concat();
    required.extend(LEASE_CASES.iter().map(ToString::to_string));
    assert_seen(&seen, &required);
    assert_eq!(entries, 37_622);
}
