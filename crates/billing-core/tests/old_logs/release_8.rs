//! Replays the logs of release 8 to the same replies and state hashes, and checks that the ledger
//! accepts every command and each kind of news somewhere in them.

use std::collections::BTreeSet;

use billing_core::release::ONE_SUM;
use billing_core::{
    Action, Admission, BeginOwnAttempt, Command, EntryAnswer, InvoiceId, LookUpAnswer, OwnChange,
    OwnChargeState, OwnLease, OwnOutcome, OwnRetry, PaymentNews, PaymentStatus, Rejection, Reply,
};

use crate::replies::{self, LEASE_CASES, assert_seen, cases, variant};

/// Returns the names of an enum's variants, each after the prefix of its group. Does not compile
/// unless every variant is in a group or exempt. A variant of a later release is exempt.
macro_rules! required {
    ($enum:ident, $($prefix:expr => { $($required:ident)+ }),+ $(; exempt { $($exempt:ident)+ })?) => {{
        let _names_every_variant = |value: &$enum| match value {
            $($($enum::$required { .. })|+)|+ $($(| $enum::$exempt { .. })+)? => (),
        };
        [$($(format!("{} {}", $prefix, stringify!($required))),+),+].to_vec()
    }};
}

/// The commands that the ledger must accept. One with the prefix `own` must concern an own invoice,
/// or a whole ledger that has some.
fn required_commands() -> Vec<String> {
    let commands = required!(Command,
        "own Command" => {
            // From the application.
            BeginOwnCharge BeginOwnAttempt BeginAtProvider FinishOwnCharge EndOwnFunction GiveBack
            ReportPayment ReportPaymentOfDay AnswerLookUp ChangeOwnInvoice
            // From an operator.
            Act ResolveByExport ResolveCharge ForceRelease CancelInvoice WithdrawInvoice
            CancelDebt RequeueInvoice RetryInvoice MarkInvoicePaid StrikePayment RecordEntry
            SplitPayment StateDebt PauseCharges PauseProvider Restore AllowCharges
            // From the leader.
            WithRecords AnnounceNeeds QuestionPayment PaymentsChecked
        },
        "Command" => {
            // About the cluster.
            BootstrapNamed StartRelease StopAsReplaced LiftStop Tick
            // About leases.
            OpenSession KeepAlive CloseSession AcquireLease WithdrawWaiter RenewLease
            ReleaseLease AcquireLeases RenewLeases ReleaseLeases
            // From the workers, their gates, and the programs that bill through them.
            ClaimInvoices BeginCharge AttachProviderObject SettleCharge
            SubmitOrCorrect PostponeInvoice ForgetObject ReportRow ClaimWork
            BeginPayment RequestCharge OpenCustomerAttempt RecordMoney HoldInvoice
            RegisterSource RetryWithDefaultMethod RequestAmount ReportOnPayment ReportRise
            ReportVoidRow ReportUnpaid RetryWithNewMethod RequestLowerAmount ReportRepeat
            RecordCustomerPayment ReportFinding EndFinding ReportLostChange ReportReading
            ClaimRows StateOpenAmount ReportMissingMethod LowerDispute ReportDisputeStage
            RegisterSourceWithPayments ReportReadingWithLines
        };
        exempt {
            // Only earlier releases write these.
            Bootstrap BootstrapWithin FinishUpgrade SubmitInvoice
            // Newer than release 8.
            IfUnchanged ReportNews NoteCrossedNews AnswerSearch BeginOwn
        }
    );
    let actions = required!(Action,
        "own Act" => {
            Record Strike Cancel Resolve Split Correct Undo ExplainRefund Defer CheckLookUp
            CheckLateReturn AnswerEntry ResolveOn GiveUp Reopen
        },
        "Act" => {
            AcceptRise DecideVoidRow AcceptRepeats ConfirmDue StateTotal CheckFailedRefunds
        };
        exempt {
            // It answers a question that only the upgrade from release 4 raises.
            AcceptNewRules Keep RecordRefund StateGift });
    let changes = required!(OwnChange, "own ChangeOwnInvoice" => {
 Cancel Retry Transfer CreditNote
}; exempt { Submit ChargeRise });
    let answers = required!(EntryAnswer, "own AnswerEntry" => { SameAs Stands Reversed NewsChecked }; exempt { ReversedOn });
    [commands, actions, changes, answers].concat()
}

/// The kinds of Begin, of outcomes and of news that the ledger must accept.
fn required_reports() -> Vec<String> {
    let mut required = Vec::new();
    for begin in ["BeginOwnCharge", "BeginOwnAttempt", "BeginAtProvider"] {
        required.extend(required!(OwnLease, format!("own {begin}") => { New Held }));
    }
    let callers = ["a version", "a look-up", "a reference", "keys"];
    required.extend(callers.map(|setting| format!("own Begin with {setting}")));
    required.extend(
        required!(Admission, "own Admission" => { Open Probe }; exempt {
            // `required_refusals` has it.
            Withheld
        }),
    );
    for finish in ["own FinishOwnCharge", "own EndOwnFunction"] {
        required.extend(required!(OwnOutcome, finish => {
            Charged Declined NotSent Unknown NotCharged Pending Failed
        }; exempt { PendingIn }));
    }
    required.extend(
        required!(OwnRetry, "own Declined" => { BackOff After Never }; exempt { Schedule }),
    );
    for news in ["dated", "undated", "checked", "day's"] {
        required.extend(required!(PaymentStatus, format!("own {news} news") => {
            Succeeded Pending Failed Returned Refunded Reversed
        }));
    }
    required.extend(required!(LookUpAnswer, "own AnswerLookUp" => {
        Charged Pending Failed NoPayment
    }));
    required.extend(required!(PaymentNews, "ReportOnPayment" => {
        IsDebit DisputeOpened DisputeWon RefundFailed Failed
    }));
    required
}

/// The reasons for which a Begin must get no permission.
fn required_refusals() -> Vec<String> {
    required!(OwnChargeState, "own Begin is stopped by" => {
        Paid Held NotBefore OutcomeUnknown NeedsPerson Cancelled Paused OtherAmount Pending LookUp
        Outdated WithTotal OtherDebt WithNextCall Withheld
    }; exempt { Search })
}

/// Names the commands of one log that the ledger has accepted.
#[derive(Default)]
struct Accepted {
    /// The invoices that an application has asked for or changed so far.
    own_invoices: BTreeSet<InvoiceId>,
    seen: BTreeSet<String>,
}

impl Accepted {
    fn add(&mut self, command: &Command, result: &Result<Reply, Rejection>) {
        let reply = match result {
            Ok(Reply::RecordNeeded) | Err(_) => return,
            Ok(reply) => reply,
        };
        let inner = match command {
            Command::WithRecords(with) => &with.command,
            plain => plain,
        };
        let is_begin = inner.own_begin().is_some();
        let invoices: Vec<&InvoiceId> = match inner {
            Command::AnnounceNeeds(ids) => ids.iter().collect(),
            other => other.invoices_read().collect(),
        };
        if is_begin || matches!(inner, Command::ChangeOwnInvoice(_)) {
            self.own_invoices.extend(invoices.iter().copied().cloned());
        }
        let is_own = if invoices.is_empty() {
            !self.own_invoices.is_empty()
        } else {
            invoices.iter().any(|id| self.own_invoices.contains(*id))
        };
        let names = match reply {
            Reply::OwnChargeState(state) if is_begin => refusals(state),
            _ => {
                let mut names = details(inner);
                names.push(format!("Command {}", variant(command)));
                names.push(format!("Command {}", variant(inner)));
                names
            }
        };
        if is_own {
            let own_names = names.iter().map(|name| format!("own {name}"));
            self.seen.extend(own_names);
        }
        self.seen.extend(names);
    }
}

/// Names the state that has stopped a Begin, and the states inside it.
fn refusals(state: &OwnChargeState) -> Vec<String> {
    let mut names = match state {
        OwnChargeState::LookUp { state, .. }
        | OwnChargeState::WithTotal { state, .. }
        | OwnChargeState::OtherDebt { state, .. }
        | OwnChargeState::WithNextCall { state, .. } => refusals(state),
        _ => Vec::new(),
    };
    names.push(format!("Begin is stopped by {}", variant(state)));
    names
}

/// Names the variants and the settings inside a command.
fn details(command: &Command) -> Vec<String> {
    let name = variant(command);
    match command {
        Command::BeginOwnCharge(begin) => vec![format!("{name} {}", variant(&begin.lease))],
        Command::BeginOwnAttempt(attempt) => begin_details(&name, attempt),
        Command::BeginAtProvider(named) => {
            let mut names = begin_details(&name, &named.attempt);
            names.push(format!("Admission {}", variant(&named.admission)));
            names
        }
        Command::FinishOwnCharge(finish) | Command::EndOwnFunction(finish) => {
            let mut names = vec![format!("{name} {}", variant(&finish.outcome))];
            if let OwnOutcome::Declined { retry, .. } = &finish.outcome {
                names.push(format!("Declined {}", variant(retry)));
            }
            names
        }
        Command::ReportPayment(news) => {
            let kind = if news.is_checked {
                "checked"
            } else if news.at.is_some() {
                "dated"
            } else {
                "undated"
            };
            vec![format!("{kind} news {}", variant(&news.status))]
        }
        Command::ReportPaymentOfDay(report) => {
            vec![format!("day's news {}", variant(&report.news.status))]
        }
        Command::ReportOnPayment(report) => vec![format!("{name} {}", variant(&report.news))],
        Command::AnswerLookUp(found) => vec![format!("{name} {}", variant(&found.answer))],
        Command::ChangeOwnInvoice(change) => vec![format!("{name} {}", variant(&change.change))],
        Command::Act(act) => {
            let mut names = vec![format!("{name} {}", variant(&act.action))];
            if let Action::AnswerEntry { answer, .. } = &act.action {
                names.push(format!("AnswerEntry {}", variant(answer)));
            }
            names
        }
        _ => Vec::new(),
    }
}

fn begin_details(name: &str, attempt: &BeginOwnAttempt) -> Vec<String> {
    let mut names = vec![format!("{name} {}", variant(&attempt.begin.lease))];
    for (setting, is_set) in [
        ("a version", attempt.caller.version.is_some()),
        ("a look-up", attempt.caller.has_look_up),
        ("a reference", attempt.caller.sends_reference),
        ("keys", attempt.begin.times.keys_honoured.is_some()),
    ] {
        if is_set {
            names.push(format!("Begin with {setting}"));
        }
    }
    names
}

#[test]
#[ignore = "needs xz"]
fn every_command_and_each_kind_of_news_replays_to_the_same_replies_and_state_hashes() {
    let mut entries = 0;
    let mut seen = BTreeSet::new();
    for log in replies::read(ONE_SUM) {
        let mut accepted = Accepted::default();
        entries += log.replay(ONE_SUM, |entry, applied| {
            seen.extend(cases(entry, applied));
            for ((_, command), result) in entry.batch.iter().zip(&applied.results) {
                accepted.add(command, result);
            }
        });
        seen.extend(accepted.seen);
    }
    let mut required = [required_commands(), required_reports(), required_refusals()].concat();
    required.extend(LEASE_CASES.iter().map(ToString::to_string));
    assert_seen(&seen, &required);
    assert_eq!(entries, 56_011);
}
