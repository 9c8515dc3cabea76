//! The customers' saved payment methods, and the property `blocked_methods_rest`.
//!
//! A method is *blocked* from a lost dispute or a decline that condemns it, until a later charge of
//! it succeeds. Only the provider's books decide that.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::Result;
use billing_core::AuditEvent;

use super::books::Payments;
use super::debt::is_by_operator;
use crate::machines::provider::ProviderMachine;
use crate::machines::webhook_sender::NEEDS_AUTHENTICATION;
use crate::properties::broken;
use crate::replay::SeenRecord;

/// How a customer's later ids at the provider begin.
pub const NEW_CUSTOMER: &str = "cus_new_";
pub const VISA: &str = "pm_card_visa";
pub const POOR: &str = "pm_card_visa_chargeDeclinedInsufficientFunds";
pub const EXPIRED: &str = "pm_card_chargeDeclinedExpiredCard";
pub const STOLEN: &str = "pm_card_chargeDeclinedStolenCard";
pub const REMOVED: &str = "pm_sandbox_detached";
pub const DEBIT: &str = "pm_usBankAccount";
/// The test methods whose payments succeed.
pub const WORKING: [&str; 3] = [VISA, "pm_card_amex", DEBIT];
/// The first payment method of a customer behaves like one of these.
pub const FIRST: [&str; 11] = [
    VISA,
    VISA,
    POOR,
    POOR,
    NEEDS_AUTHENTICATION,
    NEEDS_AUTHENTICATION,
    DEBIT,
    "pm_usBankAccount_insufficientFunds",
    "pm_usBankAccount_accountClosed",
    "pm_card_visa_chargeDeclinedLostCard",
    EXPIRED,
];

/// A blocked method.
#[derive(Clone)]
pub struct Block {
    method: String,
    /// When the shop first saw the block in the provider's books.
    seen_at: Duration,
    /// The date of the charge that was declined or disputed, in unix seconds. The provider does not
    /// say when a dispute was lost.
    charged_s: u64,
}

impl Block {
    /// Checks a worker's request with this method, under a lease that was granted at `granted`. If
    /// the method was blocked by then, `records` must show that an operator or a call has asked for
    /// this invoice's charge since.
    pub fn check_use(
        &self,
        invoice: &str,
        granted: Duration,
        records: &[SeenRecord],
    ) -> Result<()> {
        let is_asked = records
            .iter()
            .filter(|seen| seen.is_of(invoice) && seen.record.wall.0 / 1_000 >= self.charged_s)
            .any(|seen| match &seen.record.what {
                AuditEvent::Requeued { reason } | AuditEvent::RetriedNow { reason } => {
                    is_by_operator(reason.as_ref())
                }
                what => *what == AuditEvent::ChargeRequested,
            });
        if is_asked || granted <= self.seen_at {
            return Ok(());
        }
        let what = format!(
            "a worker sends {} on its own, which is blocked since {:?}",
            self.method, self.seen_at
        );
        Err(broken("blocked_methods_rest", Some(invoice), what))
    }
}

/// All saved methods, by their ids.
#[derive(Default)]
pub struct Methods {
    /// The test method like which each one behaves now.
    behaviours: BTreeMap<String, &'static str>,
    blocks: BTreeMap<String, Block>,
}

impl Methods {
    /// Saves a method that behaves like this test method, and returns its id.
    pub fn save(&mut self, provider: &ProviderMachine, like: &'static str) -> Result<String> {
        let id = format!("pm_{}", self.behaviours.len() + 1);
        provider.add_method(&id, like)?;
        self.behaviours.insert(id.clone(), like);
        Ok(id)
    }

    /// Lets the method behave like this test method from now on.
    pub fn change(
        &mut self,
        provider: &ProviderMachine,
        id: &str,
        like: &'static str,
    ) -> Result<()> {
        self.behaviours.insert(id.to_owned(), like);
        provider.change_method(id, like)
    }

    fn behaviour(&self, id: &str) -> &'static str {
        self.behaviours.get(id).copied().unwrap_or_default()
    }

    /// Returns the id with the behaviour, for the trace.
    pub fn describe(&self, id: &str) -> String {
        format!("{id} like {}", self.behaviour(id))
    }

    /// Whether it is a card that the customer has not removed.
    pub fn is_card(&self, id: &str) -> bool {
        self.behaviour(id).starts_with("pm_card_")
    }

    pub fn is_removed(&self, id: &str) -> bool {
        self.behaviour(id) == REMOVED
    }

    /// Whether a charge of it would succeed.
    pub fn works(&self, id: &str) -> bool {
        WORKING.contains(&self.behaviour(id))
    }

    /// Updates the blocks from the provider's books.
    pub fn note_blocks(&mut self, payments: &Payments, now: Duration) {
        let mut blocked = BTreeMap::new();
        for charge in payments.charges().filter(|charge| charge.blocks_method) {
            let newest = blocked.entry(&charge.method).or_default();
            *newest = charge.created_s.max(*newest);
        }
        let freed: BTreeSet<_> = payments
            .charges()
            .filter(|charge| charge.has_succeeded && !charge.blocks_method)
            .filter(|charge| blocked.get(&charge.method) <= Some(&charge.created_s))
            .map(|charge| &charge.method)
            .collect();
        blocked.retain(|method, _| !freed.contains(method));
        self.blocks.retain(|method, _| blocked.contains_key(method));
        for (method, charged_s) in blocked {
            self.blocks.entry(method.clone()).or_insert(Block {
                method: method.clone(),
                seen_at: now,
                charged_s,
            });
        }
    }

    /// The method's block, if it has one now.
    pub fn block(&self, id: &str) -> Option<Block> {
        self.blocks.get(id).cloned()
    }
}
