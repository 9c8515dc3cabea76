//! The customers' saved payment methods, and the property `blocked_methods_rest`.
//!
//! A method is *blocked* from a lost dispute or a decline that condemns it, until a later charge of
//! it succeeds. Only the provider's books decide that.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Result;
use billing_core::AuditEvent;
use serde::Deserialize;

use super::books::Charge;
use super::debt::is_by_operator;
use crate::machines::provider::ProviderMachine;
use crate::machines::webhook_sender::NEEDS_AUTHENTICATION;
use crate::properties::broken;
use crate::replay::SeenRecord;

/// How a customer's later ids at the provider begin.
pub const NEW_CUSTOMER: &str = "cus_new_";

/// How a payment method behaves.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
pub enum Method {
    Visa,
    Amex,
    /// A card with insufficient funds.
    Poor,
    /// A card that asks for 3-D Secure.
    Asks,
    Expired,
    Lost,
    Stolen,
    /// The customer has removed it at the provider.
    Removed,
    /// A bank account. Each of its debits takes four days, like those of the next three.
    Debit,
    PoorDebit,
    ClosedAccount,
    UnauthorizedDebit,
}

impl Method {
    /// The sandbox's test method.
    pub fn test_id(self) -> &'static str {
        match self {
            Method::Visa => "pm_card_visa",
            Method::Amex => "pm_card_amex",
            Method::Poor => "pm_card_visa_chargeDeclinedInsufficientFunds",
            Method::Asks => NEEDS_AUTHENTICATION,
            Method::Expired => "pm_card_chargeDeclinedExpiredCard",
            Method::Lost => "pm_card_visa_chargeDeclinedLostCard",
            Method::Stolen => "pm_card_chargeDeclinedStolenCard",
            Method::Removed => "pm_sandbox_detached",
            Method::Debit => "pm_usBankAccount",
            Method::PoorDebit => "pm_usBankAccount_insufficientFunds",
            Method::ClosedAccount => "pm_usBankAccount_accountClosed",
            Method::UnauthorizedDebit => "pm_usBankAccount_debitNotAuthorized",
        }
    }

    /// Whether its payments succeed.
    pub fn works(self) -> bool {
        matches!(self, Method::Visa | Method::Amex | Method::Debit)
    }
}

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
    /// the method was blocked by then, `records` must show that an operator has asked for this
    /// invoice's charge since.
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
                _ => false,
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
    /// How each one behaves now.
    behaviours: BTreeMap<String, Method>,
    blocks: BTreeMap<String, Block>,
}

impl Methods {
    /// Saves a method that behaves `like` this, and returns its id.
    pub fn save(&mut self, provider: &ProviderMachine, like: Method) -> Result<String> {
        let id = format!("pm_{}", self.behaviours.len() + 1);
        provider.add_method(&id, like.test_id())?;
        self.behaviours.insert(id.clone(), like);
        Ok(id)
    }

    /// Lets the method behave `like` this from now on.
    pub fn change(&mut self, provider: &ProviderMachine, id: &str, like: Method) -> Result<()> {
        self.behaviours.insert(id.to_owned(), like);
        provider.change_method(id, like.test_id())
    }

    /// Returns the id with the behaviour, for the trace.
    pub fn describe(&self, id: &str) -> String {
        format!("{id} like {:?}", self.behaviours[id])
    }

    /// Whether it is a card that the customer has not removed.
    pub fn is_card(&self, id: &str) -> bool {
        self.behaviours[id].test_id().starts_with("pm_card_")
    }

    pub fn is_removed(&self, id: &str) -> bool {
        self.behaviours[id] == Method::Removed
    }

    /// Whether a charge of it would succeed.
    pub fn works(&self, id: &str) -> bool {
        self.behaviours[id].works()
    }

    /// Updates the block of a method from its charges in the provider's books.
    pub fn note_block(&mut self, method: &str, charges: &[&Charge], now: Duration) {
        let charges = || charges.iter().filter(|charge| charge.method == method);
        let blocked_s = charges()
            .filter(|charge| charge.blocks_method)
            .map(|charge| charge.created_s)
            .max();
        let freed_s = charges()
            .filter(|charge| charge.has_succeeded && !charge.blocks_method)
            .map(|charge| charge.created_s)
            .max();
        let Some(charged_s) = blocked_s.filter(|_| freed_s < blocked_s) else {
            self.blocks.remove(method);
            return;
        };
        self.blocks.entry(method.to_owned()).or_insert(Block {
            method: method.to_owned(),
            seen_at: now,
            charged_s,
        });
    }

    /// The method's block, if it has one now.
    pub fn block(&self, id: &str) -> Option<Block> {
        self.blocks.get(id).cloned()
    }
}
