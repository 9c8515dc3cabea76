//! What the shop keeps for one story while it plays.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use billing_client::v1::NextStepKind;
use billing_core::AuditEvent;

use super::debt::DOLLAR;
use super::exemptions::{Exemption, Nuisance};
use super::methods::Method;
use super::story::{Story, Webhooks};
use crate::replay::SeenRecord;

/// The terms of the story's next bill.
pub struct NextBill {
    /// In cents.
    pub total: u64,
    pub due_in: Duration,
    pub has_odd_id: bool,
    /// See [`super::story::Step::Second`].
    pub is_second: bool,
    /// An application calls for the charge at once.
    pub has_call: bool,
}

impl NextBill {
    /// The total of a payer's second invoice.
    pub const SECOND_TOTAL: u64 = 50 * DOLLAR;
}

impl Default for NextBill {
    fn default() -> NextBill {
        NextBill {
            total: 80 * DOLLAR,
            due_in: Duration::ZERO,
            has_odd_id: false,
            is_second: false,
            has_call: true,
        }
    }
}

/// The customer of a story. A fixed story may also bill several payers.
pub struct Customer {
    /// The oldest first.
    pub debts: Vec<usize>,
    pub next_bill: NextBill,
    /// The amount of each act that concerns a part, in cents.
    pub part: u64,
    /// See [`super::story::Step::With`].
    pub method: Method,
    pub webhooks: Webhooks,
    /// The customer pays on the shop's page without an id at the provider.
    pub is_guest: bool,
    /// The story can change an amount due to a part of it. So the operator records each bank
    /// transfer with its amount.
    pub amounts_change: bool,
    /// The audit records about the customer's debts, in their order.
    pub records: Vec<SeenRecord>,
    /// The changes at the provider of which no webhook and no reconciliation has told billingd: the
    /// id of each such payment, refund or dispute.
    pub unshown: BTreeSet<String>,
    /// A mistake of the operator stands.
    pub has_open_mistake: bool,
    /// So far the story has only declines, new cards, discounts, unpaid voids, refunds, and
    /// payments that are booked once and without excess.
    pub is_ordinary: bool,
    /// The kinds of questions that billingd has asked about each debt.
    pub questions: BTreeSet<(usize, NextStepKind)>,
    /// The exemptions that each debt has needed.
    pub exemptions: BTreeSet<(usize, Exemption)>,
    /// The first report of each kind of nuisance.
    pub nuisances: BTreeMap<Nuisance, anyhow::Error>,
    /// The first check that has failed. It ends the story.
    pub failure: Option<anyhow::Error>,
}

impl Customer {
    pub fn new(story: &Story) -> Customer {
        Customer {
            debts: Vec::new(),
            next_bill: NextBill::default(),
            part: 30 * DOLLAR,
            method: Method::Visa,
            webhooks: story.webhooks,
            is_guest: false,
            amounts_change: story.acts().any(|act| act.changes_amount()),
            records: Vec::new(),
            unshown: BTreeSet::new(),
            has_open_mistake: false,
            is_ordinary: true,
            questions: BTreeSet::new(),
            exemptions: BTreeSet::new(),
            nuisances: BTreeMap::new(),
            failure: None,
        }
    }

    pub fn newest_debt(&self) -> Option<usize> {
        self.debts.last().copied()
    }

    /// Whether billingd has been shown the whole truth about the customer, and nothing false. It
    /// needs no webhook for a payment that it has recorded by itself.
    pub fn is_shown(&self) -> bool {
        let is_recorded = |id: &String| {
            self.records.iter().any(|seen| {
                matches!(&seen.record.what, AuditEvent::Charged { reference } if reference.as_str() == id)
            })
        };
        !self.has_open_mistake && self.unshown.iter().all(is_recorded)
    }
}
