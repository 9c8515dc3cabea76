//! Derives webhook events from the provider's objects. `webhooks.rs` signs and delivers them, or a
//! test does, and then decides their order and their faults.

use std::collections::HashSet;

use serde_json::{Value, json};

use super::Provider;
use crate::objects::{IntentStatus, ReturnKind};

/// A webhook event.
pub struct Event {
    /// Names the outcome that the event reports. It is the same after a restart.
    pub key: String,
    pub body: Value,
}

impl Provider {
    /// Returns an event for each outcome that no earlier call has returned.
    pub fn take_events(&mut self) -> Value {
        let mut reported = std::mem::take(&mut self.reported);
        let events = self.new_events(&mut reported, usize::MAX);
        self.reported = reported;
        events.into_iter().map(|event| event.body).collect()
    }

    /// Returns at most `limit` events whose keys are not in `reported`, and adds their keys.
    /// Derives the events from the current state, so a status that began and ended between two
    /// calls has no event.
    pub fn new_events(&self, reported: &mut HashSet<String>, limit: usize) -> Vec<Event> {
        let mut events = Vec::new();
        let json_of = |kind, position| self.return_json(kind, position);
        let mut report = |kind: &str, cause: &str, object: &dyn Fn() -> Value| {
            let key = format!("{kind} {cause}");
            if events.len() < limit && !reported.contains(&key) {
                reported.insert(key.clone());
                let body = json!({
                    "id": format!("evt_{}", reported.len()), "object": "event", "type": kind,
                    "created": self.now.unix_s, "livemode": false, "data": { "object": object() },
                });
                events.push(Event { key, body });
            }
        };
        for intent in &self.intents {
            let kind = match intent.status {
                IntentStatus::Succeeded => "payment_intent.succeeded",
                IntentStatus::Canceled => "payment_intent.canceled",
                IntentStatus::RequiresCapture => "payment_intent.amount_capturable_updated",
                IntentStatus::Processing => "payment_intent.processing",
                IntentStatus::RequiresAction => "payment_intent.requires_action",
                IntentStatus::RequiresPaymentMethod if intent.last_error.is_some() => {
                    "payment_intent.payment_failed"
                }
                IntentStatus::RequiresPaymentMethod | IntentStatus::RequiresConfirmation => {
                    continue;
                }
            };
            let cause = intent.latest_charge.as_ref().unwrap_or(&intent.id);
            report(kind, cause, &|| intent.to_json());
        }
        for charge in &self.charges {
            let kind = format!("charge.{}", charge.status.in_api().as_str());
            report(&kind, &charge.id, &|| charge.to_json());
        }
        for (position, refund) in self.refunds.all.iter().enumerate() {
            let object = || json_of(ReturnKind::Refund, position);
            report("refund.created", &refund.id, &object);
            let charge = &self.charges[refund.charge];
            report("charge.refunded", &refund.id, &|| charge.to_json());
            if refund.status == "failed" {
                report("refund.updated", &refund.id, &object);
            }
        }
        for (position, dispute) in self.disputes.all.iter().enumerate() {
            let object = || json_of(ReturnKind::Dispute, position);
            let kind = match dispute.status {
                "lost" | "won" | "warning_closed" => "charge.dispute.closed",
                _ => "charge.dispute.created",
            };
            report(kind, &format!("{} {}", dispute.id, dispute.status), &object);
            let has_come_back = dispute.funds.last().is_some_and(|(amount, _)| *amount > 0);
            if dispute.status == "lost" && has_come_back {
                let cause = format!("{} {}", dispute.id, dispute.funds.len());
                report("charge.dispute.funds_reinstated", &cause, &object);
            }
        }
        for (number, id) in self.default_changes.iter().enumerate() {
            if let Some(customer) = self.customers.get(id) {
                let cause = format!("{id} {number}");
                report("customer.updated", &cause, &|| customer.to_json());
            }
        }
        events
    }
}
