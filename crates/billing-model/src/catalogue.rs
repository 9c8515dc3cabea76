//! The list of searches: each provider profile with all rules, then with single rules missing, and
//! the result that each search must reach.
//!
//! An *object* is a single-use payment object, such as a PaymentIntent.
//!
//! A *profile* is a set of assumptions about the provider. The ledger ends a declined attempt only
//! if the decline is final: STICKY says that the provider repeats it under the same key, and
//! SOLE_SEND that no other request was sent under that key.

use crate::config::{
    KeyRetention, LookUpSettings, MissingRules, NewsSettings, OwnChargeSettings, PaymentModel,
    Rule, SearchConfig, SearchResult, Stall, Warning,
};

/// Allows everything that can go wrong with any profile.
pub const BASE: SearchConfig = SearchConfig {
    name: "",
    what: "",
    expected: SearchResult::Safe,
    balance: false,
    own_charge: None,
    own_payment: None,
    workers: 3,
    abandoned_max: 3,
    keys: KeyRetention::UntilDrained,
    sticky: true,
    look_up: true,
    sole_send: true,
    objects: false,
    creates_forgotten: false,
    server_errors: false,
    late_sends: false,
    restarts: true,
    second_gates: true,
    operators: true,
    slow_operators: false,
    restore: false,
    new_keys_after_restore: false,
    leftovers_cancelled: false,
    standstill: true,
    wall_wrong: false,
    missing: MissingRules::none(),
    review_reachable: false,
};

/// Single-use objects are the only protection here: keys may be forgotten at any moment, requests
/// may arrive at any later time, and no rule asks a clock. Rules about time would only remove
/// states from this search.
const OBJECT: SearchConfig = SearchConfig {
    name: "object",
    what: "single-use objects only: keys may be forgotten at any moment, requests may arrive at any time, no rule asks a clock",
    keys: KeyRetention::Unreliable,
    objects: true,
    creates_forgotten: true,
    late_sends: true,
    abandoned_max: 2,
    standstill: false,
    missing: MissingRules::none()
        .and(Rule::GateKeepsNotAfter)
        .and(Rule::LookUpAfterDrain)
        .and(Rule::ResolveAfterDrain),
    ..BASE
};

/// After a restore the ledger no longer knows which object it used, so requests must end by
/// `in_flight_max`.
const OBJECT_RESTORE: SearchConfig = SearchConfig {
    name: "object/restore",
    what: "single-use objects and a restore; requests arrive by not_after + in_flight_max",
    keys: KeyRetention::Unreliable,
    objects: true,
    creates_forgotten: true,
    workers: 2,
    abandoned_max: 1,
    restore: true,
    ..BASE
};

const ONE_GATE_RESTORE: SearchConfig = SearchConfig {
    second_gates: false,
    ..OBJECT_RESTORE
};

/// The rules about time are in force here, so only a decline or the two proofs end an attempt
/// early.
const OBJECT_500: SearchConfig = SearchConfig {
    name: "object/500",
    what: "the provider stores a 500, and may confirm at any later time; the attempt ends without an object, or with a cancelled one",
    keys: KeyRetention::Unreliable,
    objects: true,
    creates_forgotten: true,
    server_errors: true,
    late_sends: true,
    workers: 2,
    abandoned_max: 2,
    standstill: false,
    ..BASE
};

const STICKY: SearchConfig = SearchConfig {
    name: "sticky",
    what: "the provider keeps keys and declines until no request is in flight, and has a look-up",
    ..BASE
};

const STICKY_RESTORE: SearchConfig = SearchConfig {
    name: "sticky/restore",
    what: "sticky, and a restore: old keys are issued again, and their declines prove nothing for a while",
    restore: true,
    // Counting who sent how often multiplies the states by sixty. `sticky/restore-sole-send` does
    // that with two workers.
    sole_send: false,
    ..STICKY
};

const NOT_STICKY: SearchConfig = SearchConfig {
    name: "not-sticky",
    what: "the provider keeps keys until no request is in flight, but no declines; it has a look-up",
    sticky: false,
    ..BASE
};

const NOT_STICKY_RESTORE: SearchConfig = SearchConfig {
    name: "not-sticky/restore",
    what: "the same, and a restore",
    restore: true,
    ..NOT_STICKY
};

const NO_KEYS: SearchConfig = SearchConfig {
    name: "no-keys",
    what: "the provider has neither keys nor a look-up: one request, then REVIEW",
    keys: KeyRetention::Ignored,
    sticky: false,
    look_up: false,
    review_reachable: true,
    ..BASE
};

const NO_KEYS_RESTORE: SearchConfig = SearchConfig {
    name: "no-keys/restore",
    what: "the same, and a restore",
    restore: true,
    ..NO_KEYS
};

const BALANCE: SearchConfig = SearchConfig {
    name: "balance",
    what: "amounts: the customer completes objects and pays another way; credit notes, cancellations, debits, refunds, disputes, strikes",
    balance: true,
    ..BASE
};

const OWN_SETTINGS: OwnChargeSettings = OwnChargeSettings {
    instances: 3,
    keys: false,
    stalls: true,
    stalls_outlive_keys: false,
    lost_begins: true,
    same_ids: false,
    at_limit: false,
};

const OWN_KEYS_SETTINGS: OwnChargeSettings = OwnChargeSettings {
    keys: true,
    ..OWN_SETTINGS
};

const OWN: SearchConfig = own(OWN_SETTINGS);
const OWN_KEYS: SearchConfig = own(OWN_KEYS_SETTINGS);

const OWN_SAME_IDS: SearchConfig = own(OwnChargeSettings {
    instances: 2,
    same_ids: true,
    lost_begins: false,
    ..OWN_SETTINGS
});

const LOOK_UP: SearchConfig = look_up(false, Stall::WithinKeyLife);
const LOOK_UP_KEYS: SearchConfig = look_up(true, Stall::WithinKeyLife);
const LATE_FAILURE: SearchConfig = look_up(true, Stall::AfterLateFailure);
const NEWS: SearchConfig = news(true, Warning::Clear);
const NEWS_UNDATED: SearchConfig = news(false, Warning::Clear);
const GIVE_BACK: SearchConfig = own_payment(PaymentModel::GiveBack);

const fn look_up(keys: bool, stall: Stall) -> SearchConfig {
    own_payment(PaymentModel::LookUp(LookUpSettings { keys, stall }))
}

const fn news(all_dated: bool, warning_needed: Warning) -> SearchConfig {
    own_payment(PaymentModel::News(NewsSettings {
        all_dated,
        warning_needed,
    }))
}

const fn own_payment(model: PaymentModel) -> SearchConfig {
    SearchConfig {
        own_payment: Some(model),
        ..BASE
    }
}

const fn own(settings: OwnChargeSettings) -> SearchConfig {
    SearchConfig {
        own_charge: Some(settings),
        ..BASE
    }
}

/// A holder sends only within its send window or its lease, so the wait alone protects "not charged".
const fn punctual(mut settings: OwnChargeSettings) -> SearchConfig {
    settings.stalls = false;
    let config = without(own(settings), Rule::LastHolderStopped);
    without(config, Rule::EarlierHoldersStopped)
}

/// A search of own charges in which the ledger's record misleads.
const fn misleading(name: &'static str, what: &'static str, config: SearchConfig) -> SearchConfig {
    SearchConfig {
        name,
        what,
        expected: SearchResult::WrongMoney,
        ..config
    }
}

/// The search over amounts without this rule.
const fn wrong_money(name: &'static str, what: &'static str, rule: Rule) -> SearchConfig {
    SearchConfig {
        name,
        what,
        expected: SearchResult::WrongMoney,
        ..without(BALANCE, rule)
    }
}

const fn safe(name: &'static str, what: &'static str, config: SearchConfig) -> SearchConfig {
    SearchConfig {
        name,
        what,
        expected: SearchResult::Safe,
        ..config
    }
}

const fn double(name: &'static str, what: &'static str, config: SearchConfig) -> SearchConfig {
    SearchConfig {
        name,
        what,
        expected: SearchResult::Double,
        ..config
    }
}

/// The same search without one more rule.
const fn without(config: SearchConfig, rule: Rule) -> SearchConfig {
    SearchConfig {
        missing: config.missing.and(rule),
        ..config
    }
}

const fn with_late_requests(config: SearchConfig) -> SearchConfig {
    SearchConfig {
        late_sends: true,
        ..config
    }
}

const fn no_look_up(config: SearchConfig) -> SearchConfig {
    SearchConfig {
        look_up: false,
        review_reachable: true,
        ..config
    }
}

const fn with_wrong_wall_time(config: SearchConfig) -> SearchConfig {
    SearchConfig {
        wall_wrong: true,
        ..config
    }
}

const fn with_two_workers(config: SearchConfig) -> SearchConfig {
    SearchConfig {
        workers: 2,
        ..config
    }
}

const fn without_standstill(config: SearchConfig) -> SearchConfig {
    SearchConfig {
        standstill: false,
        ..config
    }
}

/// The same search with two workers and one gate for each lease. Operators resolve nothing, and
/// ClusterTime does not stand still.
const fn smaller(config: SearchConfig) -> SearchConfig {
    SearchConfig {
        workers: 2,
        abandoned_max: 2,
        second_gates: false,
        operators: false,
        standstill: false,
        review_reachable: false,
        ..config
    }
}

/// Searches that take more than a few seconds. The tests skip them, `make model` runs them.
pub const SLOW: &[&str] = &[
    "object",
    "object/500",
    "object/500-restore",
    "object/restore",
    "object/restore-three-workers",
    "object/restore-leftovers",
    "object/attach-any-token",
    "object/decline-any-token",
    "object/second-key",
    "sticky/restore-sole-send",
    "not-sticky/restore",
];

/// Returns the search with this name.
#[must_use]
pub fn named(name: &str) -> Option<&'static SearchConfig> {
    SEARCHES.iter().find(|search| search.name == name)
}

/// All searches, profile by profile.
pub const SEARCHES: &[SearchConfig] = &[
    OBJECT,
    safe(
        "object/two-workers",
        "the same with two workers and one more abandoned request",
        SearchConfig {
            workers: 2,
            abandoned_max: 3,
            ..OBJECT
        },
    ),
    OBJECT_RESTORE,
    safe(
        "object/restore-three-workers",
        "the same with three workers, but no second gate under one lease",
        SearchConfig {
            workers: 3,
            ..ONE_GATE_RESTORE
        },
    ),
    double(
        "object/restore-late-sends",
        "limit: a confirmation arrives after in_flight_max, and the restored ledger does not know its object",
        with_late_requests(ONE_GATE_RESTORE),
    ),
    safe(
        "object/restore-leftovers",
        "the same, but before AllowCharges the operator cancels objects that the ledger does not know",
        SearchConfig {
            leftovers_cancelled: true,
            ..with_late_requests(ONE_GATE_RESTORE)
        },
    ),
    double(
        "object/restore-open",
        "a restored ledger allows charges at once",
        without(ONE_GATE_RESTORE, Rule::RestoreClosesCharges),
    ),
    double(
        "object/per-attempt",
        "each attempt creates a new object",
        without(OBJECT, Rule::ObjectOfInvoice),
    ),
    double(
        "object/second-attached",
        "a later attach replaces the recorded object",
        without(OBJECT, Rule::FirstObjectWins),
    ),
    safe(
        "object/attach-any-token",
        "attach with a stale token, but the first object still wins",
        without(with_two_workers(OBJECT), Rule::AttachNeedsToken),
    ),
    double(
        "object/attach-any-token-second",
        "attach with a stale token replaces the recorded object",
        without(
            without(OBJECT, Rule::AttachNeedsToken),
            Rule::FirstObjectWins,
        ),
    ),
    SearchConfig {
        name: "object/second-key",
        what: "the next lease holder begins under a new key: two open attempts, but both confirm one object",
        expected: SearchResult::TwoOpen,
        ..without(with_two_workers(OBJECT), Rule::OneKeyAtATime)
    },
    safe(
        "object/decline-any-token",
        "a decline is accepted with a stale token",
        without(with_two_workers(OBJECT), Rule::DeclineNeedsToken),
    ),
    OBJECT_500,
    safe(
        "object/500-one-gate",
        "the same with one gate for each lease, one abandoned request, and no operators",
        SearchConfig {
            abandoned_max: 1,
            ..smaller(OBJECT_500)
        },
    ),
    safe(
        "object/500-restore",
        "a stored 500 and a restore; requests arrive by not_after + in_flight_max",
        SearchConfig {
            server_errors: true,
            standstill: false,
            ..ONE_GATE_RESTORE
        },
    ),
    double(
        "object/500-not-cancelled",
        "after a 500, an object that is still unpaid is replaced without its cancellation",
        without(OBJECT_500, Rule::ReplacedAfterCancel),
    ),
    double(
        "object/500-unrecorded",
        "a gate confirms an object that the ledger has not recorded",
        without(OBJECT_500, Rule::OnlyRecordedConfirmed),
    ),
    STICKY,
    safe(
        "sticky/no-look-up",
        "the provider has no look-up: REVIEW, then an operator",
        no_look_up(STICKY),
    ),
    safe(
        "sticky/wall-wrong",
        "wall time is wrong, but ClusterTime never stands still",
        without_standstill(with_wrong_wall_time(STICKY)),
    ),
    double(
        "sticky/both-clocks",
        "limit: wall time is wrong while ClusterTime stands still",
        with_wrong_wall_time(STICKY),
    ),
    double(
        "sticky/not-after-cluster-only",
        "not_after is checked only in ClusterTime, which stood still",
        without(STICKY, Rule::NotAfterInWallTime),
    ),
    double(
        "sticky/no-not-after",
        "the gate sends after not_after",
        without(STICKY, Rule::GateKeepsNotAfter),
    ),
    double(
        "sticky/late-sends",
        "a request arrives after in_flight_max, when the provider has forgotten its key",
        with_late_requests(STICKY),
    ),
    safe(
        "sticky/late-sends-kept-keys",
        "the same, but the provider keeps keys forever and operators resolve nothing",
        SearchConfig {
            keys: KeyRetention::Forever,
            operators: false,
            ..with_late_requests(no_look_up(STICKY))
        },
    ),
    double(
        "sticky/second-key",
        "the next lease holder begins under a new key",
        without(STICKY, Rule::OneKeyAtATime),
    ),
    double(
        "sticky/look-up-any-token",
        "a look-up is accepted with a stale token",
        without(STICKY, Rule::LookUpNeedsToken),
    ),
    double(
        "sticky/look-up-old-lease",
        "a look-up counts under a lease granted before not_after + in_flight_max",
        without(STICKY, Rule::LookUpGrantedAfter),
    ),
    double(
        "sticky/look-up-early",
        "a look-up counts at any time",
        without(STICKY, Rule::LookUpAfterDrain),
    ),
    double(
        "sticky/look-up-one-clock",
        "one clock is enough for the look-up deadline, and wall time is wrong",
        without(
            without_standstill(with_wrong_wall_time(STICKY)),
            Rule::LookUpBothClocks,
        ),
    ),
    safe(
        "sticky/decline-any-token",
        "a decline is accepted with a stale token",
        without(STICKY, Rule::DeclineNeedsToken),
    ),
    safe(
        "sticky/begin-again",
        "a gate restart is not a take-over: harmless, because the provider keeps declines",
        without(smaller(STICKY), Rule::BeginAgainIsTakeOver),
    ),
    double(
        "sticky/requeue-open",
        "requeue drops the open attempt",
        without(no_look_up(STICKY), Rule::RequeueNotWhileOpen),
    ),
    double(
        "sticky/resolve-early",
        "an operator resolves before not_after + in_flight_max",
        without(no_look_up(STICKY), Rule::ResolveAfterDrain),
    ),
    safe(
        "sticky/resolve-while-leased",
        "an operator resolves while the invoice is leased, but not early",
        without(no_look_up(STICKY), Rule::ResolveNotWhileLeased),
    ),
    double(
        "sticky/late-resolve",
        "limit: an operator looks before not_after + in_flight_max and resolves after it",
        SearchConfig {
            slow_operators: true,
            ..no_look_up(STICKY)
        },
    ),
    STICKY_RESTORE,
    safe(
        "sticky/restore-sole-send",
        "the same with two workers; a decline of the only request under an old key ends its attempt",
        SearchConfig {
            workers: 2,
            sole_send: true,
            ..STICKY_RESTORE
        },
    ),
    double(
        "sticky/restore-declines-believed",
        "a restored ledger accepts STICKY at once, and the provider forgets an older decline midway",
        without(STICKY_RESTORE, Rule::StickyNotAfterRestore),
    ),
    safe(
        "sticky/restore-new-keys",
        "a restored ledger issues no key twice and accepts STICKY at once",
        SearchConfig {
            new_keys_after_restore: true,
            ..STICKY_RESTORE
        },
    ),
    double(
        "sticky/restore-open",
        "a restored ledger allows charges at once",
        without(STICKY_RESTORE, Rule::RestoreClosesCharges),
    ),
    double(
        "sticky/allow-early",
        "AllowCharges while requests are still in flight",
        without(STICKY_RESTORE, Rule::AllowAfterDrain),
    ),
    double(
        "sticky/allow-without-books",
        "AllowCharges without a comparison with the provider's books",
        without(STICKY_RESTORE, Rule::AllowAfterBooks),
    ),
    double(
        "sticky/begin-any-token",
        "BeginCharge with a stale token, in any status",
        without(
            without(STICKY_RESTORE, Rule::BeginNeedsToken),
            Rule::BeginOnlyProcessing,
        ),
    ),
    safe(
        "sticky/begin-any-token-i6",
        "BeginCharge with a stale token, but a new attempt only on PROCESSING (invariant I6)",
        without(STICKY_RESTORE, Rule::BeginNeedsToken),
    ),
    double(
        "sticky/tokens-reused",
        "a restored ledger grants old tokens again",
        without(STICKY_RESTORE, Rule::TokensJump),
    ),
    NOT_STICKY,
    safe(
        "not-sticky/no-look-up",
        "the provider has no look-up: REVIEW, then an operator",
        no_look_up(NOT_STICKY),
    ),
    NOT_STICKY_RESTORE,
    double(
        "not-sticky/late-sends",
        "a request arrives after in_flight_max, when the provider has forgotten its key",
        with_late_requests(NOT_STICKY),
    ),
    double(
        "not-sticky/decline-no-finality",
        "a decline ends the attempt although other requests are in flight",
        without(NOT_STICKY, Rule::DeclineNeedsFinality),
    ),
    double(
        "not-sticky/sticky-believed",
        "STICKY is accepted although the provider does not keep declines",
        without(NOT_STICKY, Rule::StickyNeedsTerms),
    ),
    double(
        "not-sticky/sole-send-taken-over",
        "SOLE_SEND is accepted after a take-over",
        without(NOT_STICKY, Rule::SoleSendNotAfterTakeOver),
    ),
    double(
        "not-sticky/sole-send-restarted",
        "SOLE_SEND is accepted after a gate restart",
        without(NOT_STICKY, Rule::BeginAgainIsTakeOver),
    ),
    safe(
        "not-sticky/restarted-no-sole-send",
        "the same, but no gate states SOLE_SEND: a look-up ends each declined attempt",
        SearchConfig {
            sole_send: false,
            ..without(smaller(NOT_STICKY), Rule::BeginAgainIsTakeOver)
        },
    ),
    double(
        "not-sticky/closing-expires",
        "a closing attempt ends after some time, without evidence",
        without(no_look_up(NOT_STICKY), Rule::ClosingNeedsEvidence),
    ),
    safe(
        "not-sticky/decline-any-token",
        "a decline is accepted with a stale token",
        without(NOT_STICKY, Rule::DeclineNeedsToken),
    ),
    double(
        "not-sticky/second-key",
        "the next lease holder begins under a new key",
        without(NOT_STICKY, Rule::OneKeyAtATime),
    ),
    double(
        "not-sticky/look-up-old-lease",
        "a look-up counts under a lease granted before not_after + in_flight_max",
        without(NOT_STICKY, Rule::LookUpGrantedAfter),
    ),
    double(
        "not-sticky/restore-open",
        "a restored ledger allows charges at once",
        without(NOT_STICKY_RESTORE, Rule::RestoreClosesCharges),
    ),
    NO_KEYS,
    safe(
        "no-keys/look-up",
        "the provider has a look-up, but no keys",
        SearchConfig {
            look_up: true,
            review_reachable: false,
            ..NO_KEYS
        },
    ),
    NO_KEYS_RESTORE,
    double(
        "no-keys/no-not-after",
        "the gate sends after not_after",
        without(NO_KEYS, Rule::GateKeepsNotAfter),
    ),
    double(
        "no-keys/late-sends",
        "limit: a request arrives after in_flight_max",
        with_late_requests(NO_KEYS),
    ),
    safe(
        "no-keys/late-sends-no-operators",
        "the same, but operators resolve nothing and gates do not restart",
        SearchConfig {
            restarts: false,
            ..with_late_requests(smaller(NO_KEYS))
        },
    ),
    double(
        "no-keys/second-send",
        "the next lease holder sends again",
        without(NO_KEYS, Rule::OneSend),
    ),
    double(
        "no-keys/sole-send-restarted",
        "a restarted gate sends again",
        without(NO_KEYS, Rule::BeginAgainIsTakeOver),
    ),
    double(
        "no-keys/resolve-early",
        "an operator resolves before not_after + in_flight_max",
        without(NO_KEYS, Rule::ResolveAfterDrain),
    ),
    BALANCE,
    wrong_money(
        "balance/closed-object-stays",
        "the object of a paid or cancelled invoice is not cancelled",
        Rule::ClosingClosesObject,
    ),
    wrong_money(
        "balance/lowered-object-stays",
        "the object of a lowered invoice is not cancelled",
        Rule::LoweringClosesObject,
    ),
    wrong_money(
        "balance/begin-while-closing",
        "the next attempt confirms the object that is to be cancelled",
        Rule::NoBeginWhileClosing,
    ),
    wrong_money(
        "balance/new-object-early",
        "the next attempt gets a new object before the old one is cancelled",
        Rule::NewObjectAfterCancel,
    ),
    wrong_money(
        "balance/attempt-stays-open",
        "an attempt stays open when another amount is due",
        Rule::ChangeWithdrawsAttempt,
    ),
    wrong_money(
        "balance/withdrawn-sent",
        "the next holder continues a withdrawn attempt",
        Rule::WithdrawnIsNotSent,
    ),
    wrong_money(
        "balance/whole-amount",
        "an attempt is for the invoice's amount",
        Rule::AttemptIsForDue,
    ),
    wrong_money(
        "balance/pending-pays",
        "a debit counts as paid when it starts",
        Rule::PendingIsNotPaid,
    ),
    wrong_money(
        "balance/excess-hidden",
        "an invoice with a sum to refund is closed as usual",
        Rule::ExcessMeansReview,
    ),
    wrong_money(
        "balance/refund-due",
        "a refunded amount is due again",
        Rule::RefundRaisesNothing,
    ),
    wrong_money(
        "balance/refunded-excess-pays",
        "a refunded overpayment still counts as paid",
        Rule::RefundedExcessPaysNothing,
    ),
    wrong_money(
        "balance/dispute-strikes",
        "a dispute of a part strikes the whole payment",
        Rule::DisputeCountsItsAmount,
    ),
    wrong_money(
        "balance/loss-ignored",
        "an invoice stays PAID after a dispute or a strike",
        Rule::LossReopensInvoice,
    ),
    wrong_money(
        "balance/struck-counts-again",
        "a late report brings a struck payment back",
        Rule::StruckStaysStruck,
    ),
    wrong_money(
        "balance/struck-refund-counts",
        "the refund of a struck payment lowers the sum to refund",
        Rule::StrikeTakesRefunds,
    ),
    safe(
        "own",
        "own charges at a provider without keys; a holder may stall for any time",
        OWN,
    ),
    double(
        "own/second-holder",
        "the next lease holder sends the attempt again",
        without(OWN, Rule::SentOnce),
    ),
    double(
        "own/repeat-any-id",
        "a repeat with another request id gets the permission",
        without(OWN, Rule::RepeatNeedsId),
    ),
    safe(
        "own/same-ids",
        "two instances use one request id and one name, and no Begin is lost",
        OWN_SAME_IDS,
    ),
    double(
        "own/repeat-unmarked",
        "the same, but a Begin gets the permission again without the mark",
        without(OWN_SAME_IDS, Rule::RepeatNeedsMark),
    ),
    double(
        "own/same-ids-repeated",
        "limit: two instances use one request id and one name, and one repeats its Begin",
        own(OwnChargeSettings {
            same_ids: true,
            ..OWN_SETTINGS
        }),
    ),
    double(
        "own/decline-after-unknown",
        "a decline ends the attempt although its holder has reported unknown",
        without(OWN, Rule::FinalNeedsNoUnknown),
    ),
    safe(
        "own/punctual",
        "holders send within their window or lease, and no look-up checks that they have stopped",
        punctual(OWN_SETTINGS),
    ),
    double(
        "own/not-charged-early",
        "the same, but not charged does not wait",
        without(punctual(OWN_SETTINGS), Rule::NotChargedWaits),
    ),
    double(
        "own/wait-runs-once",
        "the same, but the wait does not start again at the end of a lease",
        without(punctual(OWN_SETTINGS), Rule::WaitStartsAgain),
    ),
    double(
        "own/holder-runs",
        "a stalled holder is wrongly said to have stopped",
        without(OWN, Rule::LastHolderStopped),
    ),
    safe(
        "own/holder-runs-listed",
        "limit: the same, and the second charge is allowed; once reported, it must be listed",
        without(
            own(OwnChargeSettings {
                at_limit: true,
                ..OWN_SETTINGS
            }),
            Rule::LastHolderStopped,
        ),
    ),
    double(
        "own/just-stopped",
        "a stalled holder sends late and stops, and the look-up follows at once",
        without(OWN, Rule::InFlightCountsFromStop),
    ),
    misleading(
        "own/two-payments",
        "reports with and without a payment id are two payments",
        without(OWN, Rule::ReportsAreOnePayment),
    ),
    misleading(
        "own/second-id-refunded",
        "a second id for an attempt's payment is to be refunded",
        without(OWN, Rule::SecondIdIsQuestion),
    ),
    misleading(
        "own/not-listed",
        "an attempt without an outcome does not go to REVIEW",
        without(OWN, Rule::UnansweredIsListed),
    ),
    safe(
        "own-keys",
        "own charges at a provider that honours keys for a time; a holder may stall, but not that long",
        OWN_KEYS,
    ),
    safe(
        "own-keys/punctual",
        "holders send within their window or lease, and no look-up checks that they have stopped",
        punctual(OWN_KEYS_SETTINGS),
    ),
    double(
        "own-keys/decline-of-any-holder",
        "a decline or not sent ends an attempt that had two holders",
        without(OWN_KEYS, Rule::FinalNeedsSoleHolder),
    ),
    double(
        "own-keys/not-sent-repeated",
        "a repeated not sent ends the attempt that the next holder has opened again",
        without(OWN_KEYS, Rule::ReopeningDropsHolder),
    ),
    double(
        "own-keys/old-key",
        "a holder continues an attempt whose key the provider may forget",
        without(OWN_KEYS, Rule::KeyLifeBoundsHolders),
    ),
    double(
        "own-keys/earlier-holder-runs",
        "only the last holder is confirmed as stopped, and an earlier one is stalled",
        without(OWN_KEYS, Rule::EarlierHoldersStopped),
    ),
    double(
        "own-keys/outdated-look-up",
        "not charged does not wait for REVIEW, and another holder follows its look-up",
        without(OWN_KEYS, Rule::NotChargedNeedsReview),
    ),
    double(
        "own-keys/long-stall",
        "limit: a holder stalls until the provider has forgotten the key",
        own(OwnChargeSettings {
            stalls_outlive_keys: true,
            ..OWN_KEYS_SETTINGS
        }),
    ),
    misleading(
        "own-keys/long-stall-hidden",
        "limit: the same, and a report without a payment id hides the second charge",
        own(OwnChargeSettings {
            instances: 2,
            stalls_outlive_keys: true,
            at_limit: true,
            ..OWN_KEYS_SETTINGS
        }),
    ),
    safe(
        "look-up",
        "debits, disordered news and lagging look-ups at a provider without keys",
        LOOK_UP,
    ),
    misleading(
        "look-up/newest-attempt",
        "news without a reference belongs to the newest attempt",
        without(LOOK_UP, Rule::NewsIsNotForNewest),
    ),
    misleading(
        "look-up/always-a-person",
        "no payment never ends an attempt",
        without(LOOK_UP, Rule::NoPaymentEndsAttempt),
    ),
    double(
        "look-up/frozen-holder",
        "no payment ends an attempt whose holder has not reported",
        without(LOOK_UP, Rule::NoPaymentNeedsEnds),
    ),
    double(
        "look-up/cancelled-function",
        "any report counts as the end of its holder's function",
        without(LOOK_UP, Rule::EndIsStated),
    ),
    double(
        "look-up/early-ticket",
        "no payment counts before the time in flight is over",
        without(LOOK_UP, Rule::TicketAfterWait),
    ),
    double(
        "look-up/wait-runs-once",
        "the time in flight does not start again with a report",
        without(LOOK_UP, Rule::ReportRestartsWait),
    ),
    double(
        "look-up/outdated-ticket",
        "an answer counts although the state has changed",
        without(LOOK_UP, Rule::AnswerNeedsSameState),
    ),
    misleading(
        "look-up/earlier-decline",
        "any failure that a look-up finds ends the attempt",
        without(LOOK_UP, Rule::OtherFailureIsNoPayment),
    ),
    misleading(
        "look-up/failure-joins",
        "a failed payment joins the attempt whose look-up has found it",
        without(LOOK_UP, Rule::FoundFailureJoinsNothing),
    ),
    safe(
        "look-up-keys",
        "the same with keys, and a library that raises only its last error; holders send within the key's life",
        LOOK_UP_KEYS,
    ),
    double(
        "look-up-keys/not-sent-new-key",
        "not sent draws a new key",
        without(LOOK_UP_KEYS, Rule::NotSentKeepsKey),
    ),
    misleading(
        "look-up-keys/declined-not-looked-up",
        "limit for callers without a look-up: the next holder is declined while a false not sent is in flight",
        without(LOOK_UP_KEYS, Rule::DeclinedKeyIsLookedUp),
    ),
    double(
        "look-up-keys/old-key-not-looked-up",
        "limit for callers without a look-up: the key is too old after a false not sent",
        without(LOOK_UP_KEYS, Rule::OldKeyIsLookedUp),
    ),
    misleading(
        "look-up-keys/long-stall",
        "limit: a failed debit ends the attempt, and a holder stalls until the provider has forgotten the key",
        look_up(true, Stall::AfterAnyFailure),
    ),
    safe(
        "look-up-keys/late-failure",
        "the same stall, but the debit fails when the key is too old for another holder",
        LATE_FAILURE,
    ),
    misleading(
        "look-up-keys/any-failure",
        "that late failure ends an attempt with a frozen holder",
        without(LATE_FAILURE, Rule::FailureNeedsLastRequest),
    ),
    misleading(
        "look-up-keys/reopened-is-sole",
        "the same, but only if the frozen holder has opened the attempt again",
        without(LATE_FAILURE, Rule::ReopenedIsNotSole),
    ),
    safe(
        "news",
        "dated news and lagging look-ups of a debit that fails or is returned, and is presented again",
        NEWS,
    ),
    double(
        "news/pending-permits",
        "an attempt begins while the debit is presented again",
        without(NEWS, Rule::PendingBlocks),
    ),
    double(
        "news/dates-ignored",
        "late news counts",
        without(NEWS, Rule::LateNewsIsDropped),
    ),
    double(
        "news/date-of-change-only",
        "news that changes no status leaves the date",
        without(NEWS, Rule::AllNewsRaisesDate),
    ),
    misleading(
        "news/late-return-dropped",
        "a return is dropped like other late news",
        without(NEWS, Rule::ReturnIsNeverDropped),
    ),
    misleading(
        "news/early-return-dropped",
        "a return before its success is dropped",
        without(NEWS, Rule::ReturnProvesSuccess),
    ),
    double(
        "news/return-overtaken",
        "a late return hides the second presentation",
        without(NEWS, Rule::OvertakenReturnIsUnclear),
    ),
    double(
        "news/second-success-dropped",
        "a success after a failure or a return is dropped",
        without(NEWS, Rule::SuccessAfterLossCounts),
    ),
    double(
        "news/lagging-failure",
        "a look-up's failure waits only if the ledger has heard of the first failure",
        without(NEWS, Rule::FoundFailureWaits),
    ),
    double(
        "news/confirmed",
        "a look-up confirms an unclear payment, and late news of its first failure then ends it",
        without(NEWS, Rule::ConfirmedPaymentHasNoDate),
    ),
    double(
        "news/unannounced",
        "limit: the next attempt begins before any news of a second presentation",
        news(true, Warning::None),
    ),
    safe(
        "news-undated",
        "the same, but any news may lack its date",
        NEWS_UNDATED,
    ),
    misleading(
        "news-undated/stale-success",
        "a success after a return raises no question",
        without(NEWS_UNDATED, Rule::SuccessAfterLossAsks),
    ),
    double(
        "news-undated/stale-failure",
        "an undated failure ends a debit that is presented again",
        without(NEWS_UNDATED, Rule::UndatedFailureIsUnclear),
    ),
    double(
        "news-undated/dated-copy",
        "the dated copy of an undated failure counts as a later failure",
        without(NEWS_UNDATED, Rule::DateEndsNoUnclearPayment),
    ),
    double(
        "news-undated/confirmed",
        "the same, after a look-up has confirmed that the payment is pending",
        without(NEWS_UNDATED, Rule::ConfirmedPaymentHasNoDate),
    ),
    misleading(
        "news-undated/blind-retry",
        "an operator retries after a return without a look at the provider",
        without(NEWS_UNDATED, Rule::RetryLooksFirst),
    ),
    double(
        "news-undated/overtaken",
        "limit: undated news of a second presentation overtakes the failure",
        news(false, Warning::LikeRepeat),
    ),
    safe(
        "give-back",
        "copies and answers of Begin are lost or late, and callers give their permissions back",
        GIVE_BACK,
    ),
    double(
        "give-back/any-request",
        "GiveBack ends another request's attempt",
        without(GIVE_BACK, Rule::GiveBackNamesRequest),
    ),
    misleading(
        "give-back/needs-lease",
        "GiveBack works only while the lease stands",
        without(GIVE_BACK, Rule::GiveBackOutlivesLease),
    ),
    misleading(
        "give-back/late-copy",
        "a copy of a Begin opens an attempt after its GiveBack",
        without(GIVE_BACK, Rule::GiveBackUsesId),
    ),
    misleading(
        "give-back/refused-copy",
        "a copy of a refused Begin opens an attempt",
        without(GIVE_BACK, Rule::RefusalUsesId),
    ),
];
