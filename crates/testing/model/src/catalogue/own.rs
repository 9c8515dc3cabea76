//! The searches of an application's own charges and their payments.

use super::{BASE, double, safe, without};
use crate::config::{
    LookUpSettings, NewsSettings, OwnChargeSettings, PaymentModel, ReversalSettings, Rule,
    SearchConfig, SearchResult, Stall, Warning,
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

const REVERSAL_SETTINGS: ReversalSettings = ReversalSettings {
    exact_dates: true,
    second_id: false,
    early: false,
    before_news: false,
};

const UNDATED_SETTINGS: ReversalSettings = ReversalSettings {
    exact_dates: false,
    ..REVERSAL_SETTINGS
};

const REVERSAL: SearchConfig = reversal(REVERSAL_SETTINGS);
const REVERSAL_UNDATED: SearchConfig = reversal(UNDATED_SETTINGS);

const SECOND_ID: SearchConfig = reversal(ReversalSettings {
    second_id: true,
    ..UNDATED_SETTINGS
});

const EARLY_NEWS: SearchConfig = reversal(ReversalSettings {
    early: true,
    ..UNDATED_SETTINGS
});

const fn reversal(settings: ReversalSettings) -> SearchConfig {
    own_payment(PaymentModel::Reversal(settings))
}

const fn look_up(keys: bool, stall: Stall) -> SearchConfig {
    own_payment(PaymentModel::LookUp(LookUpSettings { keys, stall }))
}

const fn news(all_dated: bool, warning_needed: Warning) -> SearchConfig {
    own_payment(PaymentModel::News(NewsSettings {
        all_dated,
        warning_needed,
    }))
}

pub(super) const fn own_payment(model: PaymentModel) -> SearchConfig {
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
pub(super) const fn misleading(
    name: &'static str,
    what: &'static str,
    config: SearchConfig,
) -> SearchConfig {
    SearchConfig {
        name,
        what,
        expected: SearchResult::WrongMoney,
        ..config
    }
}

pub(super) const SEARCHES: &[SearchConfig] = &[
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
        "look-up/unknown-ends-holder",
        "unknown counts as the end of its holder's request",
        without(LOOK_UP, Rule::UnknownEndsNoHolder),
    ),
    misleading(
        "look-up/no-answer-is-unknown",
        "no answer does not count as the end of its holder's request",
        without(LOOK_UP, Rule::NoAnswerEndsHolder),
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
        "reversal",
        "a bank returns a payment, gives it back and takes it again; all news has exact dates",
        REVERSAL,
    ),
    double(
        "reversal/ignored",
        "a won dispute changes nothing",
        without(REVERSAL, Rule::ReversalCounts),
    ),
    double(
        "reversal/overtaking-dropped",
        "a reversal before its return is dropped",
        without(REVERSAL, Rule::ReversalMayComeFirst),
    ),
    double(
        "reversal/by-arrival",
        "the news that has come last decides",
        without(REVERSAL, Rule::DatesOrderReversals),
    ),
    double(
        "reversal/unannounced",
        "limit: the invoice is collected again before the news of a won dispute",
        reversal(ReversalSettings {
            before_news: true,
            ..REVERSAL_SETTINGS
        }),
    ),
    safe(
        "reversal-undated",
        "the same, but any news may have only a day or no date, and a person answers",
        REVERSAL_UNDATED,
    ),
    double(
        "reversal-undated/by-arrival",
        "if the dates cannot tell, the news that has come last decides",
        without(REVERSAL_UNDATED, Rule::UnclearOrderAsks),
    ),
    double(
        "reversal-undated/day-as-moment",
        "a day counts as its first moment",
        without(REVERSAL_UNDATED, Rule::DayIsRange),
    ),
    double(
        "reversal-undated/undated-as-oldest",
        "news without a date counts as the oldest",
        without(REVERSAL_UNDATED, Rule::UndatedIsUnknown),
    ),
    safe(
        "second-id",
        "all news has a second id of the payment, which a person joins or strikes",
        SECOND_ID,
    ),
    misleading(
        "second-id/counted",
        "a second id is a further payment",
        without(SECOND_ID, Rule::SecondIdIsQuestion),
    ),
    misleading(
        "second-id/dropped",
        "news under a second id is dropped",
        without(SECOND_ID, Rule::SecondIdIsKept),
    ),
    misleading(
        "second-id/returns-stay",
        "a join leaves the returns with the second id",
        without(SECOND_ID, Rule::JoinBringsReturns),
    ),
    double(
        "second-id/later-news-dropped",
        "news under a joined id is dropped",
        without(SECOND_ID, Rule::JoinedIdNamesPayment),
    ),
    misleading(
        "second-id/struck",
        "a return under a struck id raises no question",
        without(SECOND_ID, Rule::ReturnOfStruckIdAsks),
    ),
    safe(
        "early-news",
        "the payment is from the checkout, and any of its news comes before the first Begin",
        EARLY_NEWS,
    ),
    double(
        "early-news/dropped",
        "news for an unknown invoice is dropped",
        without(EARLY_NEWS, Rule::EarlyNewsIsKept),
    ),
    misleading(
        "early-news/return-dropped",
        "a return for an unknown invoice is dropped",
        without(EARLY_NEWS, Rule::EarlyReturnIsKept),
    ),
    double(
        "early-news/reversal-alone",
        "a reversal does not prove its payment",
        without(EARLY_NEWS, Rule::ReversalProvesSuccess),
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
