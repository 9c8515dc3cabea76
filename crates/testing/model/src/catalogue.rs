//! The list of searches: each provider profile with all rules, then with single rules missing, and
//! the result that each search must reach.
//!
//! An *object* is a single-use payment object, such as a PaymentIntent.
//!
//! A *profile* is a set of assumptions about the provider. The ledger ends a declined attempt only
//! if the decline is final: STICKY says that the provider repeats it under the same key, and
//! SOLE_SEND that no other request was sent under that key.

mod ask_first;
mod own;

use crate::config::{KeyRetention, MissingRules, Rule, SearchConfig, SearchResult};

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
    searches().find(|search| search.name == name)
}

/// Returns all searches, profile by profile.
pub fn searches() -> impl Iterator<Item = &'static SearchConfig> + Clone {
    SEARCHES
        .iter()
        .chain(own::SEARCHES)
        .chain(ask_first::SEARCHES)
}

/// The searches of the worker's charges, and over amounts.
const SEARCHES: &[SearchConfig] = &[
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
];
