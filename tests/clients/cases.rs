//! The table of cases. Each invoice is 49.00 EUR. At the end of each case, the ledger must agree with
//! the provider's books, and must not need a person, unless the provider has charged twice. A month
//! has its own judge.

use std::time::Duration;

use billing_testkit::harness::own_charges::PaymentStatus::{
    Failed, Pending, Refunded, Returned, Succeeded,
};
use billing_testkit::harness::own_charges::TOTAL_MINOR;

use crate::case::Reply::{Decline, HangUp, Payment, ServerError, Unexpected};
use crate::case::Search::{Blind, Fails, Lags, Works};
use crate::case::Step::*;
use crate::case::Who::{Ana, Ben};
use crate::case::{Case, LONG, Times};
use crate::month::{self, Outage, Plan};
use crate::proxy::Loss::{AllReplies, AllRequests, DelayedReplies, FirstReply, FirstRequest};
use crate::proxy::Method::{Begin, Finish, Renew};

const ONCE: &[i64] = &[TOTAL_MINOR];
/// For the cases that wait until the ledger believes "no payment". Ben makes their later calls, because
/// a slow machine can use up Ana's send window, which also limits the shell's look-up.
const SHORT_FLIGHT: Times = Times {
    send_window_ms: 4_000,
    in_flight_ms: 2_000,
    ..LONG
};
/// On slow disks a burst outlasts this send window, so the wait for a turn must not use it up.
const BURST: Times = Times {
    send_window_ms: 30_000,
    ..LONG
};
/// A killed instance's invoices can be looked up after seconds.
const MONTH: Times = Times {
    ttl_ms: 3_000,
    send_window_ms: 3_000,
    in_flight_ms: 1_000,
    ..LONG
};

pub const CASES: &[Case] = &[
    Case {
        name: "two_instances_at_once",
        times: LONG,
        steps: &[
            NoProviderName,
            Race,
            Book(Succeeded),
            Respond(Payment),
            WinnerAnswers("paid"),
            Calls(Ana, "paid"),
            Calls(Ben, "paid"),
        ],
        kept: ONCE,
    },
    Case {
        name: "id_of_a_megabyte",
        times: LONG,
        steps: &[CountRequests(Ana), RefusesHugeId(Ana), Calls(Ana, "paid")],
        kept: ONCE,
    },
    Case {
        name: "decline_and_late_fee",
        times: LONG,
        steps: &[
            NoProviderName,
            Sends(Ana),
            Respond(Decline),
            Answers(Ana, "not_before"),
            WaitIsOver,
            States(5_400, 2),
            Sends(Ana),
            Respond(Decline),
            Answers(Ana, "not_before"),
            WaitIsOver,
            States(4_900, 1),
            Calls(Ana, "outdated"),
            States(5_400, 2),
            Calls(Ana, "paid"),
        ],
        kept: &[5_400],
    },
    Case {
        name: "decline_names_its_payment",
        times: LONG,
        steps: &[
            Sends(Ana),
            Book(Failed),
            Respond(Decline),
            Answers(Ana, "not_before"),
            WaitIsOver,
            Calls(Ana, "paid"),
            Reports(Ana),
            Calls(Ana, "paid"),
        ],
        kept: ONCE,
    },
    Case {
        name: "at_most",
        times: LONG,
        steps: &[
            AtMost(4_000),
            Calls(Ana, "other_amount"),
            AtMost(0),
            Calls(Ana, "other_amount"),
            AtMost(-100),
            Calls(Ana, "other_amount"),
            ProviderRequests(0),
            CreditNote(1_400),
            AtMost(4_000),
            Calls(Ana, "paid"),
        ],
        kept: &[3_500],
    },
    Case {
        name: "total_of_zero",
        times: LONG,
        steps: &[States(0, 1), Calls(Ana, "paid"), ProviderRequests(0)],
        kept: &[],
    },
    // The network between the client and the nodes.
    Case {
        name: "lost_begin",
        times: LONG,
        steps: &[Disturb(Ana, Begin, FirstRequest), Calls(Ana, "paid")],
        kept: ONCE,
    },
    Case {
        name: "lost_reply_to_begin",
        times: LONG,
        steps: &[
            LookUpIsAnswered,
            Disturb(Ana, Begin, FirstReply),
            Calls(Ana, "paid"),
        ],
        kept: ONCE,
    },
    Case {
        name: "lost_ticket",
        times: LONG,
        steps: &[Disturb(Ana, Begin, FirstReply), Calls(Ana, "paid")],
        kept: ONCE,
    },
    Case {
        name: "lost_reply_to_a_rivals_begin",
        times: LONG,
        steps: &[
            LookUpIsAnswered,
            Sends(Ana),
            Book(Succeeded),
            Disturb(Ben, Begin, FirstReply),
            Calls(Ben, "held"),
            Respond(Payment),
            Answers(Ana, "paid"),
        ],
        kept: ONCE,
    },
    Case {
        name: "all_replies_to_begin_lost",
        times: LONG,
        steps: &[
            LookUpIsAnswered,
            Disturb(Ana, Begin, AllReplies),
            Starts(Ana),
            Granted,
            GivesUp(Ana),
            Ledger("not_before"),
            WaitIsOver,
            Calls(Ben, "paid"),
        ],
        kept: ONCE,
    },
    Case {
        name: "lost_finish",
        times: LONG,
        steps: &[Disturb(Ana, Finish, FirstRequest), Calls(Ana, "paid")],
        kept: ONCE,
    },
    Case {
        name: "lost_reply_to_finish",
        times: LONG,
        steps: &[Disturb(Ana, Finish, FirstReply), Calls(Ana, "paid")],
        kept: ONCE,
    },
    Case {
        name: "foreign_ledger_among_the_addresses",
        times: LONG,
        steps: &[
            Calls(Ana, "paid"),
            ForeignNodeFirst(Ben),
            Calls(Ben, "paid"),
        ],
        kept: ONCE,
    },
    // The leader.
    Case {
        name: "killed_leader",
        times: LONG,
        steps: &[
            Sends(Ana),
            Book(Succeeded),
            KillLeader,
            Respond(Payment),
            Answers(Ana, "paid"),
            Calls(Ben, "paid"),
        ],
        kept: ONCE,
    },
    Case {
        name: "frozen_leader",
        times: LONG,
        steps: &[
            Sends(Ana),
            Book(Succeeded),
            FreezeLeader,
            Respond(Payment),
            Answers(Ana, "paid"),
            Calls(Ben, "paid"),
        ],
        kept: ONCE,
    },
    Case {
        name: "renewal_at_a_frozen_leader",
        times: Times {
            ttl_ms: 12_000,
            ..LONG
        },
        steps: &[
            Sends(Ana),
            FreezeLeader,
            PassMs(16_000),
            Ledger("held"),
            Book(Succeeded),
            Respond(Payment),
            Answers(Ana, "paid"),
        ],
        kept: ONCE,
    },
    Case {
        name: "renewal_across_a_killed_leader",
        times: Times {
            ttl_ms: 12_000,
            ..LONG
        },
        steps: &[
            Sends(Ana),
            KillLeader,
            PassMs(16_000),
            Ledger("held"),
            Book(Succeeded),
            Respond(Payment),
            Answers(Ana, "paid"),
        ],
        kept: ONCE,
    },
    // The process.
    Case {
        name: "kill_before_the_charge",
        times: Times {
            ttl_ms: 3_000,
            ..SHORT_FLIGHT
        },
        steps: &[
            ChargesAnother(Ben),
            Sends(Ana),
            Kill(Ana),
            Ledger("outcome_unknown"),
            WaitIsOver,
            Calls(Ben, "outcome_unknown"),
            Listed,
            ConfirmNotCharged,
            WaitIsOver,
            Calls(Ben, "paid"),
        ],
        kept: ONCE,
    },
    Case {
        name: "kill_after_the_charge",
        times: Times {
            ttl_ms: 3_000,
            ..LONG
        },
        steps: &[
            NoProviderName,
            Sends(Ana),
            Book(Succeeded),
            Kill(Ana),
            Ledger("outcome_unknown"),
            Calls(Ben, "paid"),
        ],
        kept: ONCE,
    },
    Case {
        name: "kill_and_the_key_is_honoured",
        times: Times {
            ttl_ms: 3_000,
            keys_honoured_ms: 86_400_000,
            ..LONG
        },
        steps: &[
            Sends(Ana),
            Book(Succeeded),
            Kill(Ana),
            LeaseIsOver,
            SetSearch(Lags),
            Sends(Ben),
            Book(Succeeded),
            Respond(Payment),
            Answers(Ben, "paid"),
        ],
        kept: ONCE,
    },
    Case {
        name: "sigterm_in_begin",
        times: LONG,
        steps: &[
            LookUpIsAnswered,
            Disturb(Ana, Begin, DelayedReplies),
            Starts(Ana),
            Granted,
            Hit(Ana),
            Sigterm(Ana),
            PassMs(1_000),
            Mend(Ana),
            Exits(Ana),
            WaitIsOver,
            Calls(Ben, "paid"),
        ],
        kept: ONCE,
    },
    Case {
        name: "sigterm_in_the_function",
        times: LONG,
        steps: &[
            Sends(Ana),
            Sigterm(Ana),
            PassMs(1_000),
            Book(Succeeded),
            Respond(Payment),
            Exits(Ana),
            Ledger("paid"),
        ],
        kept: ONCE,
    },
    Case {
        name: "cancellation_and_exit_in_begin",
        times: LONG,
        steps: &[
            LookUpIsAnswered,
            Disturb(Ana, Begin, DelayedReplies),
            Starts(Ana),
            Granted,
            Hit(Ana),
            Cancel(Ana),
            Returns(Ana),
            Sigterm(Ana),
            Exits(Ana),
            Ledger("not_before"),
            WaitIsOver,
            Calls(Ben, "paid"),
        ],
        kept: ONCE,
    },
    Case {
        name: "cancellation_in_the_function",
        times: LONG,
        steps: &[
            Sends(Ana),
            Cancel(Ana),
            Returns(Ana),
            Ledger("outcome_unknown"),
            Calls(Ben, "outcome_unknown"),
            Book(Succeeded),
            Calls(Ben, "paid"),
        ],
        kept: ONCE,
    },
    Case {
        name: "cancellation_in_finish",
        times: LONG,
        steps: &[
            Disturb(Ana, Finish, AllRequests),
            Starts(Ana),
            Hit(Ana),
            Cancel(Ana),
            PassMs(1_000),
            Mend(Ana),
            Ledger("paid"),
        ],
        kept: ONCE,
    },
    // The function.
    Case {
        name: "no_answer_before_the_charge",
        times: SHORT_FLIGHT,
        steps: &[
            ChargesAnother(Ben),
            Sends(Ana),
            Respond(ServerError),
            Answers(Ana, "outcome_unknown"),
            WaitIsOver,
            Calls(Ben, "paid"),
        ],
        kept: ONCE,
    },
    // After an exception, a task or a queue may still send the request.
    Case {
        name: "request_leaves_late",
        times: SHORT_FLIGHT,
        steps: &[
            ChargesAnother(Ben),
            Sends(Ana),
            Respond(Unexpected),
            GivesUp(Ana),
            WaitIsOver,
            Calls(Ben, "outcome_unknown"),
            Listed,
            Book(Succeeded),
            Calls(Ben, "paid"),
        ],
        kept: ONCE,
    },
    Case {
        name: "exception_after_the_charge",
        times: SHORT_FLIGHT,
        steps: &[
            Sends(Ana),
            Book(Succeeded),
            Respond(Unexpected),
            GivesUp(Ana),
            SetSearch(Lags),
            WaitIsOver,
            Calls(Ben, "outcome_unknown"),
            SetSearch(Works),
            Calls(Ben, "paid"),
        ],
        kept: ONCE,
    },
    // Some HTTP libraries send a request again if a connection breaks that they have used before.
    Case {
        name: "lost_response_on_a_reused_connection",
        times: LONG,
        steps: &[
            KeepConnections,
            Sends(Ana),
            Respond(Decline),
            Answers(Ana, "not_before"),
            WaitIsOver,
            Sends(Ana),
            Book(Succeeded),
            Respond(HangUp),
            GivesUp(Ana),
            ProviderRequests(2),
            Calls(Ana, "paid"),
        ],
        kept: ONCE,
    },
    Case {
        name: "time_out_before_a_late_charge",
        times: Times {
            provider_timeout_ms: 5_000,
            ..LONG
        },
        steps: &[
            Sends(Ana),
            GivesUp(Ana),
            Ledger("outcome_unknown"),
            Calls(Ben, "outcome_unknown"),
            Book(Succeeded),
            Calls(Ben, "paid"),
        ],
        kept: ONCE,
    },
    Case {
        name: "function_outlasts_its_ttl",
        times: Times {
            ttl_ms: 9_000,
            ..LONG
        },
        steps: &[
            Sends(Ana),
            PassMs(12_000),
            Calls(Ben, "held"),
            Book(Succeeded),
            Respond(Payment),
            Answers(Ana, "paid"),
        ],
        kept: ONCE,
    },
    Case {
        name: "function_outlasts_its_lease",
        times: Times {
            ttl_ms: 3_000,
            ..LONG
        },
        steps: &[
            Disturb(Ana, Renew, AllRequests),
            Sends(Ana),
            Ledger("outcome_unknown"),
            Hit(Ana),
            Mend(Ana),
            Calls(Ben, "outcome_unknown"),
            PassMs(1_000),
            Book(Succeeded),
            Respond(Payment),
            Answers(Ana, "paid"),
        ],
        kept: ONCE,
    },
    Case {
        name: "permission_after_its_send_window",
        times: Times {
            send_window_ms: 1_000,
            ..LONG
        },
        steps: &[
            LookUpIsAnswered,
            Disturb(Ana, Begin, DelayedReplies),
            Starts(Ana),
            Granted,
            Hit(Ana),
            PassMs(1_100),
            Mend(Ana),
            Returns(Ana),
            WaitIsOver,
            Calls(Ben, "paid"),
            FirstPermissionUnused,
        ],
        kept: ONCE,
    },
    Case {
        name: "permission_after_its_lease",
        times: Times {
            ttl_ms: 1_000,
            ..LONG
        },
        steps: &[
            LookUpIsAnswered,
            Disturb(Ana, Begin, DelayedReplies),
            Starts(Ana),
            Granted,
            Hit(Ana),
            PassMs(1_100),
            Mend(Ana),
            Returns(Ana),
            WaitIsOver,
            Calls(Ben, "paid"),
            FirstPermissionUnused,
        ],
        kept: ONCE,
    },
    // Debits, and later news.
    Case {
        name: "debit_succeeds_by_look_up",
        times: LONG,
        steps: &[
            NoProviderName,
            Sends(Ana),
            Book(Pending),
            Respond(Payment),
            Answers(Ana, "pending"),
            Calls(Ana, "pending"),
            Book(Succeeded),
            Calls(Ana, "paid"),
        ],
        kept: ONCE,
    },
    Case {
        name: "debit_fails_by_look_up",
        times: LONG,
        steps: &[
            Sends(Ana),
            Book(Pending),
            Respond(Payment),
            Answers(Ana, "pending"),
            Book(Failed),
            Sends(Ana),
            Book(Succeeded),
            Respond(Payment),
            Answers(Ana, "paid"),
        ],
        kept: ONCE,
    },
    Case {
        name: "debit_fails_by_news",
        times: LONG,
        steps: &[
            Sends(Ana),
            Book(Pending),
            Respond(Payment),
            Answers(Ana, "pending"),
            Book(Failed),
            Reports(Ana),
            Ledger("not_before"),
            Retry,
            Calls(Ana, "paid"),
            Reports(Ana),
        ],
        kept: ONCE,
    },
    Case {
        name: "debit_succeeds_and_is_returned",
        times: LONG,
        steps: &[
            Sends(Ana),
            Book(Pending),
            Respond(Payment),
            Answers(Ana, "pending"),
            Book(Succeeded),
            Reports(Ana),
            Ledger("paid"),
            Book(Returned),
            Reports(Ana),
            Reports(Ana),
            Calls(Ana, "needs_person"),
            Listed,
            Retry,
            Calls(Ana, "paid"),
        ],
        kept: ONCE,
    },
    Case {
        name: "news_of_a_lost_payment_and_its_refund",
        times: LONG,
        steps: &[
            Sends(Ana),
            Book(Succeeded),
            Respond(HangUp),
            GivesUp(Ana),
            Reports(Ana),
            Ledger("paid"),
            Book(Refunded),
            Reports(Ana),
            Calls(Ana, "paid"),
        ],
        kept: &[],
    },
    // Look-ups.
    Case {
        name: "look_up_raises_before_the_first_attempt",
        times: LONG,
        steps: &[
            SetSearch(Fails),
            Starts(Ana),
            GivesUp(Ana),
            ProviderRequests(0),
            Ledger("not_before"),
            SetSearch(Works),
            Calls(Ana, "paid"),
        ],
        kept: ONCE,
    },
    Case {
        name: "look_up_raises_after_the_charge",
        times: LONG,
        steps: &[
            Sends(Ana),
            SetSearch(Fails),
            Book(Succeeded),
            Respond(Payment),
            Answers(Ana, "paid"),
        ],
        kept: ONCE,
    },
    Case {
        name: "look_up_is_blind",
        times: SHORT_FLIGHT,
        steps: &[
            SetSearch(Blind),
            ChargesAnother(Ben),
            Sends(Ana),
            Book(Succeeded),
            Respond(HangUp),
            Answers(Ana, "outcome_unknown"),
            WaitIsOver,
            Calls(Ben, "outcome_unknown"),
            SetSearch(Works),
            Calls(Ben, "paid"),
        ],
        kept: ONCE,
    },
    Case {
        name: "payment_from_the_checkout",
        times: LONG,
        steps: &[BookCheckout, Calls(Ana, "paid"), ProviderRequests(0)],
        kept: ONCE,
    },
    Case {
        name: "ledger_is_new",
        times: LONG,
        steps: &[
            UsesForeignLedger(Ben),
            Calls(Ben, "paid"),
            Calls(Ana, "paid"),
            ProviderRequests(1),
        ],
        kept: ONCE,
    },
    Case {
        name: "ledger_has_lost_a_payment",
        times: LONG,
        steps: &[
            BookLost(1, Failed),
            BookLost(2, Succeeded),
            Calls(Ana, "paid"),
            ProviderRequests(0),
        ],
        kept: ONCE,
    },
    Case {
        name: "ledger_has_lost_a_decline",
        times: LONG,
        steps: &[
            BookLost(1, Failed),
            Sends(Ana),
            Book(Succeeded),
            Respond(Payment),
            Answers(Ana, "paid"),
        ],
        kept: ONCE,
    },
    Case {
        name: "check_finds_a_hidden_resend",
        times: SHORT_FLIGHT,
        steps: &[
            Sends(Ana),
            Book(Succeeded),
            Respond(Payment),
            Answers(Ana, "paid"),
            BookAgain,
            CallsUntilListed(Ben),
        ],
        kept: &[TOTAL_MINOR, TOTAL_MINOR],
    },
    Case {
        name: "look_up_lags",
        times: LONG,
        steps: &[
            ChargesAnother(Ana),
            Sends(Ana),
            Book(Succeeded),
            Respond(HangUp),
            GivesUp(Ana),
            SetSearch(Lags),
            Calls(Ana, "outcome_unknown"),
            SetSearch(Works),
            Calls(Ana, "paid"),
        ],
        kept: ONCE,
    },
    Case {
        name: "look_up_raises",
        times: SHORT_FLIGHT,
        steps: &[
            Sends(Ana),
            Book(Succeeded),
            Respond(HangUp),
            GivesUp(Ana),
            WaitIsOver,
            SetSearch(Fails),
            Starts(Ben),
            GivesUp(Ben),
            Ledger("outcome_unknown"),
            SetSearch(Works),
            Calls(Ben, "paid"),
        ],
        kept: ONCE,
    },
    Case {
        name: "look_up_lags_and_the_key_is_honoured",
        times: Times {
            keys_honoured_ms: 86_400_000,
            ..LONG
        },
        steps: &[
            Sends(Ana),
            Book(Succeeded),
            Respond(HangUp),
            Returns(Ana),
            SetSearch(Lags),
            Sends(Ben),
            Book(Succeeded),
            Respond(Payment),
            Answers(Ben, "paid"),
        ],
        kept: ONCE,
    },
    Case {
        name: "outage",
        times: SHORT_FLIGHT,
        steps: &[
            ChargesAnother(Ben),
            ProviderIsDown(true),
            RunIsPaused(Ana),
            ProviderIsDown(false),
            RunIsPaid(Ben),
        ],
        kept: ONCE,
    },
    // Months. They restart nodes, which would otherwise replay the bursts' log each time.
    Case {
        name: "small_month",
        times: MONTH,
        steps: &[Month(&Plan {
            invoices: 50,
            instances: 2,
            handlers: 4,
            kills: &[month::Kill {
                at: 10,
                has_arrived: false,
            }],
            // Too short for a pause, whose probes take seconds.
            outage: Outage {
                at: 15,
                time_min: Duration::ZERO,
                failures_min: 4,
                failed_look_ups: 1,
            },
            // The new leader hands out the killed instance's ids without their wait of ten seconds.
            leader_killed_at: 35,
            is_long: false,
        })],
        kept: ONCE,
    },
    Case {
        name: "full_month",
        times: MONTH,
        steps: &[Month(&Plan {
            invoices: 1_000,
            instances: 3,
            handlers: 8,
            kills: &[
                month::Kill {
                    at: 100,
                    has_arrived: true,
                },
                month::Kill {
                    at: 550,
                    has_arrived: false,
                },
                month::Kill {
                    at: 900,
                    has_arrived: true,
                },
            ],
            outage: Outage {
                at: 250,
                time_min: Duration::from_secs(10),
                failures_min: 20,
                failed_look_ups: 10,
            },
            leader_killed_at: 700,
            is_long: true,
        })],
        kept: ONCE,
    },
    // Bursts.
    Case {
        name: "burst",
        times: BURST,
        steps: &[
            CountRequests(Ana),
            DelayResponses,
            Burst(Ana),
            ResponseIsDelayed,
            PassMs(1_000),
            FewResponsesAreDelayed,
            SendResponses,
            BurstIsPaid(Ana),
            FewRequests(Ana),
        ],
        kept: ONCE,
    },
    Case {
        name: "burst_on_slow_disks",
        times: BURST,
        steps: &[
            SlowDisks,
            CountRequests(Ana),
            Burst(Ana),
            BurstIsPaid(Ana),
            FewRequests(Ana),
        ],
        kept: ONCE,
    },
    Case {
        name: "burst_at_a_frozen_leader",
        times: BURST,
        steps: &[
            DelayResponses,
            Burst(Ana),
            ResponseIsDelayed,
            FreezeLeader,
            SendResponses,
            BurstIsPaid(Ana),
        ],
        kept: ONCE,
    },
];
