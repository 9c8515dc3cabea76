//! Sums up what a customer's listed payments show about each payment method. Pure.

use std::collections::BTreeMap;

use billing_types::{InvoiceId, ObjectId};

use crate::provider::{MethodUse, Payment, UseResult};

/// A charge that may block its method: it is disputed, or its decline condemns the method.
#[derive(Clone)]
pub(super) struct Suspect {
    /// The id under which operators know the payment.
    pub payment: ObjectId,
    pub invoice: Option<InvoiceId>,
    pub used: MethodUse,
}

/// The charges of one payment method. Times are Unix seconds by the provider's clock, each of the
/// newest such charge.
#[derive(Clone, Default)]
pub(super) struct MethodHistory {
    pub succeeded_at: Option<u64>,
    /// A charge that has succeeded or is pending.
    accepted_at: Option<u64>,
    declined_at: Option<u64>,
    /// By the id of the charge.
    pub suspects: BTreeMap<ObjectId, Suspect>,
    /// The customer's newest charge was declined, or was made with another method. An object shows
    /// only its newest charge, so a list of objects may then hide a decline that still counts.
    ///
    /// For example, Ana's card is declined as stolen, and she pays the same PaymentIntent with
    /// another card. It then shows only that success.
    pub may_lack_declines: bool,
}

impl MethodHistory {
    /// Adds what another list shows about the same method. Keeps its own record of a charge that is
    /// in both.
    pub fn merge(&mut self, other: MethodHistory) {
        self.succeeded_at = self.succeeded_at.max(other.succeeded_at);
        for (charge, suspect) in other.suspects {
            self.suspects.entry(charge).or_insert(suspect);
        }
    }
}

/// The histories of one customer's payment methods, by their ids.
#[derive(Default)]
pub(super) struct MethodHistories(BTreeMap<String, MethodHistory>);

impl MethodHistories {
    /// Notes the payment's newest charge. Returns whether that has taken a new entry.
    pub fn add(&mut self, payment: &Payment) -> bool {
        let Some(used) = &payment.method_use else {
            return false;
        };
        let mut has_grown = !self.0.contains_key(&used.method);
        let history = self.0.entry(used.method.clone()).or_default();
        let created = Some(used.created);
        match used.result {
            UseResult::Succeeded | UseResult::Disputed => {
                history.succeeded_at = history.succeeded_at.max(created);
                history.accepted_at = history.accepted_at.max(created);
            }
            UseResult::Pending => history.accepted_at = history.accepted_at.max(created),
            UseResult::Declined | UseResult::Condemned(_) => {
                history.declined_at = history.declined_at.max(created);
            }
        }
        if matches!(used.result, UseResult::Disputed | UseResult::Condemned(_)) {
            let suspect = Suspect {
                payment: payment.id.clone(),
                invoice: payment.invoice.parse().ok(),
                used: used.clone(),
            };
            let replaced = history.suspects.insert(used.charge.clone(), suspect);
            has_grown |= replaced.is_none();
        }
        has_grown
    }

    /// Returns the history of one method. It is empty if no listed charge has used the method.
    pub fn of(&self, method: &str) -> MethodHistory {
        let mut own = self.0.get(method).cloned().unwrap_or_default();
        let others = self.0.iter().filter(|(id, _)| *id != method);
        let newest_other = others
            .flat_map(|(_, other)| [other.accepted_at, other.declined_at])
            .fold(own.declined_at, Ord::max);
        own.may_lack_declines = newest_other.is_some() && newest_other >= own.accepted_at;
        own
    }
}
