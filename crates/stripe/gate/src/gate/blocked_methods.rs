//! Keeps a worker from sending a payment method that has a lost dispute, or a decline that condemns
//! it. Derives that from the customer's payments at the provider, which `earlier.rs` has just
//! listed, and stores nothing. See docs/stripe/internals/providers.md#blocked-payment-methods.
//!
//! A *job* is one charge under a lease. A *finding* is what the gate has learned about its attempt.

use billing_env::BootTime;
use billing_proto::{convert, v1};
use billing_types::{AuditEvent, Finality, UnpaidCause, rule};

use super::lists::{NotListed, PaymentKind, first_page};
use super::method_history::{MethodHistory, Suspect};
use super::unanswered::{Confirmed, own_decline};
use super::{ChargeJob, Finding, Gate, waits};
use crate::obstacle::{Obstacle, ObstacleKind};
use crate::payers::Payer;
use crate::port::LedgerPort;
use crate::provider::{Refusal, SafeCall, UseResult};
use crate::transactions::{BooksError, NamedCharge, ProviderReturn, ReturnKind};

/// The payment method that a job is going to send.
#[derive(Clone, Copy)]
pub(super) struct ChosenMethod<'a> {
    pub payer: &'a Payer,
    /// When the job began. Only later lists of payments are up to date.
    pub chosen_at: BootTime,
}

/// Why a method is blocked.
struct Condemnation {
    /// What has happened to the payment, such as "was lost in a dispute".
    what: String,
    /// Unix milliseconds.
    at_ms: u64,
    /// False: it has happened at an unknown time after `at_ms`, so no success is known to be later.
    is_dated: bool,
}

impl Condemnation {
    /// Creates a condemnation at this Unix second.
    fn new(what: impl Into<String>, at_s: u64) -> Condemnation {
        Condemnation {
            what: what.into(),
            at_ms: at_s.saturating_mul(1_000),
            is_dated: true,
        }
    }

    /// Whether a later success or an operator's later retry frees the method. The provider's times
    /// are whole seconds, and a success in the second of the condemnation does not count.
    fn is_lifted(&self, succeeded_at: Option<u64>, retried_at_ms: Option<u64>) -> bool {
        let is_later = |at_s: u64| self.is_dated && at_s.saturating_mul(1_000) > self.at_ms;
        succeeded_at.is_some_and(is_later) || retried_at_ms.is_some_and(|at| at >= self.at_ms)
    }
}

impl Gate {
    /// Fails if the job must not send its payment method, or if the gate cannot find that out. The
    /// error is the finding to report. It reads the lists of `check_no_other_payment`.
    ///
    /// `last` is the decline that the attempt's object shows. It replaces the block if it may be
    /// the outcome of another gate's confirmation in this attempt.
    pub(super) async fn check_method(
        &self,
        job: &ChargeJob<'_, impl LedgerPort>,
        last: Option<&Refusal>,
    ) -> Result<(), Finding> {
        let why = self.why_blocked(job).await?;
        let Some(why) = why.filter(|_| rule!(BlockedMethodNotSent)) else {
            return Ok(());
        };
        if let Some(refusal) = own_decline(job, &Confirmed::before_send(job), last.cloned()).await {
            return Err(Finding::Refused(refusal, Finality::Object));
        }
        let wait = waits::after_uncounted(job.attempt);
        let obstacle = Obstacle::new(ObstacleKind::MethodBlocked, why, wait);
        Err(Finding::NotHandled(obstacle, self.finality_unsent(job)))
    }

    /// Returns the reason for operators if the job's method is blocked.
    ///
    /// For example, Ana's bank has taken January's 80 back. Her card is then blocked for February's
    /// 80, until an operator retries that invoice or she pays with the card herself.
    async fn why_blocked(
        &self,
        job: &ChargeJob<'_, impl LedgerPort>,
    ) -> Result<Option<String>, Finding> {
        let (Some(chosen), Some(customer)) = (job.method, self.customer_to_check(job)) else {
            return Ok(None);
        };
        let (method, mandate) = chosen.payer.method_and_mandate();
        if self.provider.is_test_method(method) {
            return Ok(None);
        }
        let mut history = match self.method_history(job, customer, chosen).await {
            Ok(history) => history,
            Err(NotListed::Blocked(obstacle)) => return Err(self.held_back(job, obstacle)),
            Err(error) => return Err(self.cannot_check_method(job, error)),
        };
        // A new mandate is the customer's new consent.
        history
            .suspects
            .retain(|_, suspect| mandate.is_none() || suspect.used.mandate.as_deref() == mandate);
        if history.suspects.is_empty() {
            return Ok(None);
        }
        let recorded = job.ledger.balance(&job.bill.invoice).await;
        let recorded = recorded.map_err(|failure| self.cannot_check_method(job, failure))?;
        let retried_at_ms = retried_at_ms(&recorded.collection.unwrap_or_default());
        for suspect in history.suspects.values() {
            let found = self.condemnations(job.ledger, suspect).await;
            let standing = found
                .map_err(|why| self.cannot_check_method(job, why))?
                .into_iter()
                .find(|found| !found.is_lifted(history.succeeded_at, retried_at_ms));
            if let Some(Condemnation { what, .. }) = standing {
                let payment = &suspect.payment;
                return Ok(Some(format!(
                    "the payment method {method} is blocked, because the earlier payment {payment} {what}"
                )));
            }
        }
        Ok(None)
    }

    /// Returns what the customer's lists show about the method. Lists the customer's charges if the
    /// job has not done so, and their objects may hide a decline.
    async fn method_history<L>(
        &self,
        job: &ChargeJob<'_, L>,
        customer: &str,
        chosen: ChosenMethod<'_>,
    ) -> Result<MethodHistory, NotListed> {
        let (method, _) = chosen.payer.method_and_mandate();
        let cached = |kind: PaymentKind, since| {
            self.payments[kind as usize].history(customer, method, since)
        };
        let bill = job.bill;
        let current = |kind| async move {
            loop {
                if let Some(history) = cached(kind, chosen.chosen_at) {
                    return Ok::<_, NotListed>(history);
                }
                self.payments_of(kind, customer, bill).await?;
            }
        };
        let mut history = current(PaymentKind::Usual).await?;
        let has_charges = self.provider_has(SafeCall::ListDirectCharges(&first_page(customer, 0)));
        if history.may_lack_declines && has_charges {
            history.merge(current(PaymentKind::Direct).await?);
        } else if let Some(of_charges) = cached(PaymentKind::Direct, BootTime::default()) {
            history.merge(of_charges);
        }
        Ok(history)
    }

    /// Returns the condemnations by one charge: its decline, or each of its lost disputes. A debit
    /// that was returned only for lack of funds has none.
    async fn condemnations(
        &self,
        ledger: &impl LedgerPort,
        suspect: &Suspect,
    ) -> Result<Vec<Condemnation>, String> {
        let used = &suspect.used;
        if let UseResult::Condemned(code) = &used.result {
            let what = format!("was declined with {code}");
            return Ok(vec![Condemnation::new(what, used.created)]);
        }
        let disputes = match self.read_returns(ReturnKind::Dispute, &used.charge).await {
            Ok(disputes) => disputes,
            Err(BooksError::Unavailable(why)) => return Err(why),
            // Another read would fail too, so an operator must be able to decide.
            Err(BooksError::CannotList(_) | BooksError::Rejected(_)) => {
                let what = "has a dispute that the worker may not read";
                return Ok(vec![Condemnation::new(what, used.created)]);
            }
        };
        let mut found = Vec::new();
        for dispute in disputes {
            if dispute.is_final(ReturnKind::Dispute) && !dispute.lacked_funds {
                found.push(date_loss(ledger, suspect, &dispute).await?);
            }
        }
        Ok(found)
    }

    fn cannot_check_method<L>(&self, job: &ChargeJob<'_, L>, why: impl ToString) -> Finding {
        let why = why.to_string();
        self.try_later(job, format!("cannot check the payment method: {why}"))
    }

    /// Renews the lists of the charge's customer if the charge is disputed.
    pub(super) fn note_dispute(&self, charge: &NamedCharge) {
        if charge.was_disputed
            && let Some(customer) = charge.paid_by.at_provider()
        {
            self.renew_lists(customer);
        }
    }

    /// Renews the lists of the job's customer if its decline condemns the method. A retry confirms
    /// an old object, and a debit fails days after its creation.
    pub(super) fn note_decline<L>(&self, job: &ChargeJob<'_, L>, refusal: &Refusal) {
        if refusal.cause == UnpaidCause::MethodCondemned
            && let Some(customer) = job.customer
        {
            self.renew_lists(customer);
        }
    }

    /// Makes the customer's next charge list all their payments. The cache of a long list would
    /// otherwise hide the change of an old payment for up to an hour.
    fn renew_lists(&self, customer: &str) {
        for cache in &self.payments {
            cache.list_anew(customer);
        }
    }
}

/// Returns the condemnation by a lost dispute. The provider shows only when a dispute was opened.
/// If the ledger has seen it open, the loss counts from the ledger's record of it.
///
/// For example, January's 80 are disputed in February, a worker charges March's 80, and the dispute
/// is lost in April. The success of March does not free the card.
async fn date_loss(
    ledger: &impl LedgerPort,
    suspect: &Suspect,
    dispute: &ProviderReturn,
) -> Result<Condemnation, String> {
    let mut loss = Condemnation::new("was taken back by the bank", dispute.created);
    let Some(invoice) = &suspect.invoice else {
        return Ok(loss);
    };
    let history = ledger.history(invoice).await;
    for record in history.map_err(|failure| failure.to_string())? {
        match &record.what {
            AuditEvent::DisputeOpened { id, .. } if id.as_str() == dispute.id.as_str() => {
                loss.is_dated = false;
            }
            AuditEvent::EntryRecorded { id, .. }
                if id.as_str() == dispute.id.as_str() && !loss.is_dated =>
            {
                loss.at_ms = loss.at_ms.max(record.wall.0);
                loss.is_dated = true;
            }
            _ => {}
        }
    }
    Ok(loss)
}

/// Returns when an operator last retried the invoice, in Unix milliseconds.
fn retried_at_ms(collection: &v1::Collection) -> Option<u64> {
    let at = convert::wall_time(collection.retried_at.as_ref()?, "retried_at");
    Some(at.ok()?.0)
}
