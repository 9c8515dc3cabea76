//! Tests what the older form of a command does to a ledger.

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
