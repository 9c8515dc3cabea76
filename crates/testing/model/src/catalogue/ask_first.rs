//! The searches of when the ledger asks for a look-up, and what it believes.

use super::own::{misleading, own_payment};
use super::{double, safe, without};
use crate::config::{AskFirstSettings, Demand, PaymentModel, Rule, SearchConfig, Sight};

/// A sound look-up by reference at one provider, and true reports.
const PLAIN: AskFirstSettings = AskFirstSettings {
    providers: 1,
    lists: false,
    sight: Sight::Sound,
    false_not_sent: false,
    rolls_back: false,
    gaps: false,
    faults_in_lag: false,
    demand: Demand::OneCharge,
};

const TWO_PROVIDERS: AskFirstSettings = AskFirstSettings {
    providers: 2,
    sight: Sight::FirstIsBlind,
    ..PLAIN
};

const NOT_SENT: AskFirstSettings = AskFirstSettings {
    false_not_sent: true,
    ..PLAIN
};

const ROLLBACK: AskFirstSettings = AskFirstSettings {
    rolls_back: true,
    ..NOT_SENT
};

const ROLLBACK_LIST: AskFirstSettings = AskFirstSettings {
    lists: true,
    gaps: true,
    ..ROLLBACK
};

const CHECK: AskFirstSettings = AskFirstSettings {
    sight: Sight::BlindAtTimes,
    faults_in_lag: true,
    demand: Demand::Listed,
    ..ROLLBACK_LIST
};

const CHECK_BY_REFERENCE: AskFirstSettings = AskFirstSettings {
    faults_in_lag: true,
    demand: Demand::Listed,
    ..NOT_SENT
};

const fn with(settings: AskFirstSettings) -> SearchConfig {
    own_payment(PaymentModel::AskFirst(settings))
}

pub(super) const SEARCHES: &[SearchConfig] = &[
    safe(
        "ask-first",
        "two providers: one look-up is blind, and the other lags; a request may leave after send has raised",
        with(TWO_PROVIDERS),
    ),
    double(
        "ask-first/no-proof",
        "no payment counts from a look-up that has never found one",
        without(with(TWO_PROVIDERS), Rule::NoPaymentNeedsProof),
    ),
    double(
        "ask-first/other-provider",
        "no payment counts from a caller of the other provider",
        without(with(TWO_PROVIDERS), Rule::NoPaymentNeedsProvider),
    ),
    double(
        "ask-first/late-request",
        "unknown counts as the end of its holder's request",
        without(with(TWO_PROVIDERS), Rule::UnknownEndsNoHolder),
    ),
    double(
        "ask-first/blind-after-proof",
        "limit: a look-up is blind although its provider has a proof",
        with(AskFirstSettings {
            lists: true,
            sight: Sight::BlindAtTimes,
            ..PLAIN
        }),
    ),
    safe(
        "not-sent",
        "a holder reports not sent for a request that the search shows; the look-up is by reference",
        with(NOT_SENT),
    ),
    double(
        "not-sent/not-looked-up",
        "only the next reference is looked up",
        without(with(NOT_SENT), Rule::NotSentIsLookedUp),
    ),
    double(
        "not-sent/lagging",
        "limit: the search does not show that request yet",
        with(AskFirstSettings {
            lists: true,
            faults_in_lag: true,
            ..NOT_SENT
        }),
    ),
    double(
        "not-sent/blind",
        "limit: the look-up is blind",
        with(AskFirstSettings {
            sight: Sight::FirstIsBlind,
            ..NOT_SENT
        }),
    ),
    safe(
        "rollback",
        "the same as not-sent, and the ledger is rolled back when the search shows all attempts",
        with(ROLLBACK),
    ),
    double(
        "rollback/no-look-up",
        "no look-up precedes an attempt",
        without(with(ROLLBACK), Rule::LookUpBeforeAttempt),
    ),
    double(
        "rollback/first-reference-only",
        "a lost attempt's failure counts as no payment, and the following reference is not looked up",
        without(with(ROLLBACK), Rule::FoundReferenceIsUsedUp),
    ),
    double(
        "rollback/old-answer",
        "an answer stays fresh under another leader",
        without(with(ROLLBACK), Rule::FreshNeedsSameLeader),
    ),
    double(
        "rollback/gap",
        "limit: a lost attempt has never reached the provider, and the search by reference stops there",
        with(AskFirstSettings {
            gaps: true,
            ..ROLLBACK
        }),
    ),
    safe(
        "rollback/list",
        "the same, but the look-up lists all payments of the invoice",
        with(ROLLBACK_LIST),
    ),
    double(
        "rollback/lagging",
        "limit: the ledger is rolled back before the search shows a request",
        with(AskFirstSettings {
            false_not_sent: false,
            faults_in_lag: true,
            ..ROLLBACK_LIST
        }),
    ),
    double(
        "rollback/blind",
        "limit: the look-up after a rollback is blind",
        with(AskFirstSettings {
            false_not_sent: false,
            sight: Sight::FirstIsBlind,
            ..ROLLBACK_LIST
        }),
    ),
    double(
        "rollback/other-provider",
        "limit: the next caller charges and searches at another provider",
        with(AskFirstSettings {
            false_not_sent: false,
            providers: 2,
            ..ROLLBACK_LIST
        }),
    ),
    safe(
        "check",
        "a list that lags or is blind, a false not sent and a rollback may charge twice; that must be listed, or fire an alert",
        with(CHECK),
    ),
    misleading(
        "check/none",
        "no payment is checked",
        without(with(CHECK), Rule::PaymentIsChecked),
    ),
    misleading(
        "check/early",
        "the check does not wait for the time in flight",
        without(with(CHECK), Rule::CheckAfterWait),
    ),
    safe(
        "check/by-reference",
        "a look-up by reference lags behind a false not sent; the second payment must be listed",
        with(CHECK_BY_REFERENCE),
    ),
    misleading(
        "check/paid-reference-only",
        "the same, but a reference that was reported as not sent is not checked",
        without(with(CHECK_BY_REFERENCE), Rule::NotSentIsChecked),
    ),
    misleading(
        "check/by-reference-rollback",
        "limit: a look-up by reference shows only one of two payments around a rollback",
        with(AskFirstSettings {
            rolls_back: true,
            ..CHECK_BY_REFERENCE
        }),
    ),
    misleading(
        "check/by-reference-blind",
        "limit: a look-up by reference is blind for one key, also at its check, and not for the next",
        with(AskFirstSettings {
            false_not_sent: false,
            sight: Sight::BlindAtTimes,
            ..CHECK_BY_REFERENCE
        }),
    ),
    misleading(
        "check/late-request",
        "limit: a request leaves after the ledger has recorded the other payment",
        with(AskFirstSettings {
            demand: Demand::ListedHoweverLate,
            ..CHECK
        }),
    ),
    misleading(
        "check/other-provider",
        "limit: the payments before and after a rollback are at two providers",
        with(AskFirstSettings {
            providers: 2,
            false_not_sent: false,
            demand: Demand::Listed,
            ..ROLLBACK_LIST
        }),
    ),
];
