//! An invoice in the company's own records. Each draws its own customer, provider and settings, so
//! that one run has many combinations. Each keeps the conditions of own-payments.md.

use std::time::Duration;

use billing_client::OwnSubmission;

use super::books::Keys;
use super::setup::{IN_FLIGHT_MIN, PROVIDER, Search, Setup, UNSEARCHED_PROVIDER};
use super::stage::PLAIN;
use crate::profile::KEY_RETENTION;
use crate::random::SeededRandom;

/// A little less than the provider's time, because the clocks drift.
const KEYS_HONOURED: Duration = KEY_RETENTION.saturating_sub(Duration::from_secs(2));
/// With the time that a request takes, it stays below the time in flight of each look-up.
const LAG_MS_MAX: u64 = 5_000;
/// No invoice has this total without its fee.
pub const FEE: u64 = 500;

/// How the customer pays.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Method {
    Card,
    Debit,
    /// Always declined.
    EmptyCard,
    /// Always declined for good.
    LostCard,
}

/// A payment that the customer has made without the application. The ledger hears of it before the
/// invoice's first Begin, unless each look-up returns a list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EarlyPayment {
    AtCheckout,
    /// It is from before billingd, so only its refund is announced.
    OldAndRefunded,
}

/// Who looks up an attempt whose outcome is unknown, once it needs a person.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Answerer {
    Application,
    Operator,
}

/// How each instance calls for an invoice by itself, beside `run`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Job {
    /// It waits as `call_again_in` says.
    FollowsAdvice,
    /// It calls every few seconds.
    Polls,
}

/// What the provider's webhooks are like.
#[derive(Clone, Copy, Debug)]
pub struct Webhooks {
    /// Only returns, refunds and their reversals are announced.
    pub only_money_back: bool,
    pub have_dates: bool,
    /// They name each payment by its second id, and always have its reference.
    pub use_second_id: bool,
    /// The share of webhooks with a reference, in halves: 0, 1 or 2.
    pub halves_with_reference: u64,
    pub delay_ms_max: u64,
}

/// What the company does with an invoice besides charging it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change {
    /// It adds [`FEE`] this long after the issue, which makes version 2.
    Fee(Duration),
    /// It cancels the invoice this long after the issue.
    Cancellation(Duration),
    /// Each instance retries the invoice whenever it needs a person, always under the same id.
    Retry,
}

#[derive(Clone, Debug)]
pub struct Debt {
    pub id: String,
    /// The total of version 1.
    pub amount: u64,
    pub change: Option<Change>,
    pub method: Method,
    pub early_payment: Option<EarlyPayment>,
    /// One for each instance.
    pub setups: [Setup; 3],
    /// The HTTP library retries after a time-out, and raises only its last error.
    pub has_retrying_library: bool,
    /// The application learns the id of a payment that succeeds or fails at once.
    pub learns_ids: bool,
    /// None: once the faults are over, only `run` makes the instances call.
    pub job: Option<Job>,
    /// The instances pass their total as `at_most_minor`, and so need not know a clerk's credit note.
    pub states_limit: bool,
    pub keys: Keys,
    /// How far the provider's search lags.
    pub lag: Duration,
    /// The provider rounds its dates down to this, so two statuses may have the same.
    pub date_step_ms: u64,
    pub webhooks: Webhooks,
    pub answerer: Answerer,
    pub is_answered_during_faults: bool,
}

impl Debt {
    /// Draws an invoice. Look-ups and keys rely on measured times, so it has neither unless the
    /// clocks keep the declared drift.
    pub fn draw(number: u64, random: &SeededRandom, clocks_keep_drift: bool) -> Debt {
        let method = match random.below(12) {
            0 => Method::EmptyCard,
            1 => Method::LostCard,
            2..7 => Method::Card,
            _ => Method::Debit,
        };
        let date_step_ms = random.one_of(&[1, 1, 5_000]);
        let mut setups = draw_setups(random, date_step_ms);
        if !clocks_keep_drift {
            for setup in &mut setups {
                setup.look_up = None;
                setup.keys_honoured = None;
            }
        }
        let all_look_up = setups.iter().all(|setup| {
            setup.look_up.is_some_and(|search| search != Search::Blind)
                && setup.sends_reference == setups[0].sends_reference
                && setup.provider == setups[0].provider
        });
        let all_have_keys = setups.iter().all(|setup| setup.keys_honoured.is_some());
        let after = random.between_ms(0, 8_000);
        let change = match random.below(8) {
            0 | 1 => Some(Change::Fee(after)),
            2 => Some(Change::Cancellation(after)),
            3 => Some(Change::Retry),
            _ => None,
        };
        // A payment that was reported as not sent would leave the fee due, and need a second one.
        let has_fee = matches!(change, Some(Change::Fee(_)));
        // So would a payment that the customer has made before the fee.
        let early_payment = match random.below(12) {
            _ if has_fee => None,
            0 | 1 => Some(EarlyPayment::AtCheckout),
            2 => Some(EarlyPayment::OldAndRefunded),
            _ => None,
        };
        // Only a list shows a payment without an attempt, and the ledger asks for none once the
        // invoice is cancelled.
        let may_be_cancelled = matches!(change, Some(Change::Cancellation(_)));
        let finds_early_payment = setups.iter().all(Setup::lists) && !may_be_cancelled;
        // A debit needs a webhook or a look-up under its own id.
        let needs_webhooks = (early_payment.is_some() && !finds_early_payment)
            || (method == Method::Debit && !all_look_up);
        // The queue cannot know which instance has the look-up that an attempt needs.
        let needs_job = setups.iter().any(|setup| *setup != setups[0]);
        let job = (needs_job || random.below(3) == 0)
            .then(|| random.one_of(&[Job::FollowsAdvice, Job::Polls, Job::Polls]));
        // The queue hands out no invoice that only a person can help.
        let answerer = match job {
            Some(_) => random.one_of(&[Answerer::Application, Answerer::Operator]),
            None => Answerer::Operator,
        };
        Debt {
            // With a fixed width, no key is a part of another one.
            id: format!("inv-{number:03}"),
            amount: 100 + number,
            change,
            method,
            early_payment,
            setups,
            // A caller that needs a new key must be able to look the old one up.
            has_retrying_library: all_look_up && all_have_keys && !has_fee && random.below(3) > 0,
            learns_ids: random.below(5) > 0,
            job,
            states_limit: random.below(2) == 0,
            keys: Keys {
                kept_for: KEY_RETENTION,
                store_declines: random.below(2) == 0,
            },
            lag: random.between_ms(0, LAG_MS_MAX),
            date_step_ms,
            webhooks: Webhooks {
                only_money_back: !needs_webhooks && random.below(2) == 0,
                have_dates: random.below(3) > 0,
                use_second_id: method == Method::Card
                    && early_payment.is_none()
                    && random.below(3) == 0,
                halves_with_reference: random.below(3),
                delay_ms_max: random.one_of(&[300, 4_000, 12_000]),
            },
            answerer,
            is_answered_during_faults: random.below(2) == 0,
        }
    }

    /// An invoice with a good card and a search without a lag. Its payment proves the look-up of
    /// this provider.
    pub fn for_proof(number: u64, random: &SeededRandom, provider: Option<&'static str>) -> Debt {
        let setup = Setup {
            provider,
            look_up: Some(Search::ByAttempt),
            ..PLAIN
        };
        Debt {
            change: None,
            method: Method::Card,
            early_payment: None,
            setups: [setup; 3],
            has_retrying_library: false,
            job: Some(Job::Polls),
            lag: Duration::ZERO,
            ..Debt::draw(number, random, true)
        }
    }

    pub fn total(&self, has_fee: bool) -> u64 {
        if has_fee {
            self.amount + FEE
        } else {
            self.amount
        }
    }

    /// None: the application states no version, because it never changes this invoice.
    pub fn version(&self, has_fee: bool) -> Option<u64> {
        self.change.map(|_| if has_fee { 2 } else { 1 })
    }

    /// What an instance with this setup submits. `has_fee`: it has read the invoice with its fee.
    pub fn submission(&self, setup: &Setup, has_fee: bool) -> OwnSubmission {
        let submission = setup.submission(&self.id, self.total(has_fee));
        match self.version(has_fee) {
            Some(version) => submission.version(version),
            None => submission,
        }
    }

    /// Whether the look-up of each instance returns a list.
    pub fn is_always_listed(&self) -> bool {
        self.setups.iter().all(Setup::lists)
    }

    /// Whether the operator may present a debit again at the provider. The ledger hears of that
    /// only by a webhook. No person does so for an invoice that the application changes.
    pub fn may_be_presented_again(&self) -> bool {
        self.method == Method::Debit && !self.webhooks.only_money_back && self.change.is_none()
    }

    /// Whether the company may contest a chargeback. It does so only if it does not collect the money
    /// again meanwhile: by a retry, with a fee, or after a search that calls the payment failed.
    pub fn contests_returns(&self) -> bool {
        let mut look_ups = self.setups.iter().map(|setup| setup.look_up);
        matches!(self.change, None | Some(Change::Cancellation(_)))
            && look_ups.all(|search| search != Some(Search::ByInvoice))
    }

    /// Whether the customer's payments succeed once the faults are over.
    pub fn is_payable(&self) -> bool {
        matches!(self.method, Method::Card | Method::Debit)
    }
}

/// The instances agree for two invoices in three. They differ for the third, as during a rollout.
/// A blind look-up has a provider of its own, because another look-up's proof would count for it.
fn draw_setups(random: &SeededRandom, date_step_ms: u64) -> [Setup; 3] {
    let mut setups = if random.below(3) == 0 {
        std::array::from_fn(|_| draw_setup(random, date_step_ms))
    } else {
        [draw_setup(random, date_step_ms); 3]
    };
    match random.below(10) {
        0 => {
            for setup in &mut setups {
                setup.provider = Some(UNSEARCHED_PROVIDER);
                setup.look_up = setup.look_up.and(Some(Search::Blind));
            }
        }
        1 | 2 => setups.iter_mut().for_each(|setup| setup.provider = None),
        // The first instance is an older program.
        3 => setups[0].provider = None,
        _ => {}
    }
    setups
}

fn draw_setup(random: &SeededRandom, date_step_ms: u64) -> Setup {
    let look_up = match random.below(8) {
        0 | 1 => None,
        2 => Some(Search::ByAttempt),
        3 => Some(Search::ByInvoice),
        4 | 5 => Some(Search::WithMoneyBack),
        _ => Some(Search::List { date_step_ms }),
    };
    let has_keys = random.below(2) == 0;
    let in_flight = match look_up {
        Some(_) => Duration::from_secs(random.one_of(&[8, 10])),
        // The request of a holder that stalls must still arrive within the life of its key.
        None if has_keys => Duration::from_secs(5),
        None => IN_FLIGHT_MIN,
    };
    Setup {
        provider: Some(PROVIDER),
        look_up,
        keys_honoured: has_keys.then_some(KEYS_HONOURED),
        sends_reference: random.below(2) == 0,
        in_flight,
    }
}
