//! Sends the provider's events to the workers, as each customer's story says.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use serde_json::{Value, json};
use tokio::sync::oneshot;

use super::books::text;
use super::customer::Customer;
use super::debt::{Debt, is_stated};
use super::story::Webhooks;
use crate::machines::webhook_sender::WebhookSender;
use crate::world::World;

/// The events that the manual tells the operator to subscribe to.
const EVENTS: [&str; 6] = [
    "payment_intent.succeeded",
    "payment_intent.payment_failed",
    "payment_intent.canceled",
    "charge.refunded",
    "charge.dispute.created",
    "charge.dispute.closed",
];

/// The webhooks that are on their way.
pub struct Deliveries {
    sender: Arc<WebhookSender>,
    /// Each with its customer and its invoice.
    late: Vec<(usize, String, Value)>,
    running: Vec<oneshot::Receiver<()>>,
}

impl Deliveries {
    pub fn new(world: &World) -> Deliveries {
        Deliveries {
            sender: Arc::new(WebhookSender::new(world)),
            late: Vec::new(),
            running: Vec::new(),
        }
    }

    /// Sends, delays or loses an event about the customer. Returns which, for the counts.
    pub fn send(
        &mut self,
        world: &World,
        debt: &Debt,
        customer: &mut Customer,
        mut event: Value,
    ) -> Result<Option<&'static str>> {
        let kind = text(&event["type"]);
        if !EVENTS.contains(&kind) {
            return Ok(None);
        }
        let moves_money = kind == "payment_intent.succeeded" || kind.starts_with("charge.");
        // An event about an invoice that billingd lacks may be another program's, so it shows
        // nothing.
        let is_heard =
            customer.webhooks == Webhooks::Prompt && is_stated(&customer.records, &debt.id);
        if moves_money && !is_heard {
            customer.unshown.insert(object_of(&event).to_owned());
        }
        event["livemode"] = json!(true);
        event["data"]["object"]["livemode"] = json!(true);
        Ok(Some(match customer.webhooks {
            Webhooks::Prompt => {
                self.deliver(world, event)?;
                "webhook prompt"
            }
            Webhooks::Late => {
                self.late.push((debt.customer, debt.id.clone(), event));
                "webhook late"
            }
            Webhooks::Absent => "webhook lost",
        }))
    }

    /// Starts to deliver the late webhooks.
    pub fn send_late(&mut self, world: &World, customers: &mut [Customer]) -> Result<()> {
        while let Some((customer, invoice, event)) = self.late.pop() {
            let customer = &mut customers[customer];
            if is_stated(&customer.records, &invoice) {
                customer.unshown.remove(object_of(&event));
            }
            self.deliver(world, event)?;
        }
        Ok(())
    }

    fn deliver(&mut self, world: &World, event: Value) -> Result<()> {
        let sender = self.sender.clone();
        self.running.push(if world.settings.fast {
            world.start_as_operator(move |_| sender.deliver_by_turns(event))?
        } else {
            world.start_as_operator(move |_| sender.deliver(event, Duration::ZERO))?
        });
        Ok(())
    }

    /// Forgets the webhooks that a worker has accepted.
    pub fn listen(&mut self) {
        self.running.retain_mut(|job| job.try_recv().is_err());
    }

    /// Whether the workers have accepted every webhook that was sent.
    pub fn is_idle(&self) -> bool {
        self.running.is_empty()
    }
}

fn object_of(event: &Value) -> &str {
    text(&event["data"]["object"]["id"])
}
