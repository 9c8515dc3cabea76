//! Reads from the provider: lists, searches and the books. Changes nothing.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use billing_env::MonoTime;
use http::StatusCode;
use serde_json::{Value, json};

use super::index::Index;
use super::{NO_INVOICE, Provider};
use crate::error::{ApiError, ApiResult};
use crate::objects::{Charge, ChargeStatus, Intent, ReturnKind};
use crate::query::Query;

/// Which page of a list to return. Lists begin with the newest object; the page begins after
/// `starting_after`.
#[derive(Clone, Debug)]
pub struct Page {
    pub limit: usize,
    pub starting_after: Option<String>,
    /// When the objects were created, in Unix seconds.
    pub created: RangeInclusive<u64>,
}

impl Provider {
    /// Returns the object with this id, of any kind.
    pub fn object(&self, id: &str) -> Option<Value> {
        let found = match id.split_once('_')?.0 {
            "ch" => self.charge_json(id),
            "pi" => self.intent(id),
            "pm" => self.method(id),
            "re" => self.find_return(ReturnKind::Refund, id),
            "du" => self.find_return(ReturnKind::Dispute, id),
            _ => self.customer(id),
        };
        found.ok()
    }

    pub fn list_intents(&self, customer: Option<&str>, page: &Page) -> ApiResult {
        let mut selected = self.intent_index.select(customer);
        selected.retain(|position| page.created.contains(&self.intents[*position].created));
        list(
            "payment_intent",
            &selected,
            &self.intent_index,
            page,
            |position| self.intents[position].to_json(),
        )
    }

    pub fn charge_json(&self, id: &str) -> ApiResult {
        match self.charge_index.position(id) {
            Some(position) => Ok(self.charges[position].to_json()),
            None => Err(ApiError::no_such("charge", id, "id", StatusCode::NOT_FOUND)),
        }
    }

    /// Returns a page of the charges of a customer, of a PaymentIntent, or of the account. Refuses
    /// both filters together.
    pub fn list_charges(
        &self,
        customer: Option<&str>,
        intent: Option<&str>,
        page: &Page,
    ) -> ApiResult {
        let mut selected = match intent {
            None => self.charge_index.select(customer),
            Some(_) if customer.is_some() => {
                return Err(ApiError::malformed(
                    "Filter by customer or by payment_intent, not by both.",
                ));
            }
            Some(intent) => match self.intent_index.position(intent) {
                Some(position) => self.intents[position].charges.clone(),
                None => Vec::new(),
            },
        };
        selected.retain(|position| page.created.contains(&self.charges[*position].created));
        list("charge", &selected, &self.charge_index, page, |position| {
            self.charges[position].to_json()
        })
    }

    /// Finds the PaymentIntents that match the query, the newest first. Ignores those created after
    /// `visible_until`.
    pub fn search_intents(
        &self,
        query: &Query,
        limit: usize,
        visible_until: MonoTime,
    ) -> ApiResult {
        let visible = self
            .intent_index
            .candidates(query)?
            .into_iter()
            .rev()
            .map(|position| &self.intents[position])
            .filter(|intent| intent.created_at <= visible_until)
            .map(Intent::to_json);
        Ok(found("/v1/payment_intents/search", limit, query, visible))
    }

    /// Finds charges in the same way as `search_intents`.
    pub fn search_charges(
        &self,
        query: &Query,
        limit: usize,
        visible_until: MonoTime,
    ) -> ApiResult {
        let visible = self
            .charge_index
            .candidates(query)?
            .into_iter()
            .rev()
            .map(|position| &self.charges[position])
            .filter(|charge| charge.created_at <= visible_until)
            .map(Charge::to_json);
        Ok(found("/v1/charges/search", limit, query, visible))
    }

    /// Returns the books: for each invoice its charges as [id, amount, currency, status], and
    /// totals. A refund does not change the status of a charge. A charge that was lost completely
    /// in disputes is `returned`, and does not count towards `charged_twice`.
    pub fn books(&self) -> Value {
        let mut invoices = serde_json::Map::new();
        let mut charged_twice = 0_u64;
        for (invoice, positions) in &self.books {
            let rows: Vec<Value> = positions
                .iter()
                .map(|position| {
                    let charge = &self.charges[*position];
                    json!([
                        charge.id,
                        charge.amount,
                        charge.currency,
                        if charge.is_returned() {
                            "returned"
                        } else {
                            charge.status.as_str()
                        }
                    ])
                })
                .collect();
            if self.succeeded_among(positions) > 1 && invoice != NO_INVOICE {
                charged_twice += 1;
            }
            invoices.insert(invoice.clone(), json!(rows));
        }
        let count = |status| {
            self.charges
                .iter()
                .filter(|charge| charge.status == status)
                .count()
        };
        let mut amounts: BTreeMap<&str, u64> = BTreeMap::new();
        for charge in self
            .charges
            .iter()
            .filter(|charge| charge.status == ChargeStatus::Succeeded)
        {
            *amounts.entry(&charge.currency).or_default() += charge.amount;
        }
        json!({
            "invoices": invoices,
            "totals": {
                "charges": self.charges.len(), "succeeded": count(ChargeStatus::Succeeded),
                "failed": count(ChargeStatus::Failed), "pending": count(ChargeStatus::Pending),
                "refunded": self.charges.iter().filter(|charge| charge.is_refunded()).count(),
                "invoices_charged": self.books.values().filter(|rows| self.succeeded_among(rows) > 0).count(),
                "charged_twice": charged_twice, "payment_intents": self.intents.len(), "amounts": amounts,
            },
        })
    }

    /// Returns all PaymentIntents, charges, refunds and disputes, the oldest first. Includes the
    /// hidden ones.
    pub fn objects(&self) -> Value {
        let returns = |kind| {
            let positions = 0..self.returns(kind).all.len();
            positions
                .map(|position| self.return_json(kind, position))
                .collect::<Vec<_>>()
        };
        json!({
            "payment_intents": self.intents.iter().map(Intent::to_json).collect::<Vec<_>>(),
            "charges": self.charges.iter().map(Charge::to_json).collect::<Vec<_>>(),
            "refunds": returns(ReturnKind::Refund), "disputes": returns(ReturnKind::Dispute),
        })
    }

    fn succeeded_among(&self, positions: &[usize]) -> usize {
        positions
            .iter()
            .filter(|position| self.charges[**position].status == ChargeStatus::Succeeded)
            .filter(|position| !self.charges[**position].is_returned())
            .count()
    }
}

/// Returns one page of the selected objects, the newest first. `selected`: the oldest first.
pub(super) fn list(
    what: &str,
    selected: &[usize],
    index: &Index,
    page: &Page,
    to_json: impl Fn(usize) -> Value,
) -> ApiResult {
    let end = match &page.starting_after {
        None => selected.len(),
        Some(id) => {
            let after = index.position(id).ok_or_else(|| {
                ApiError::no_such(what, id, "starting_after", StatusCode::BAD_REQUEST)
            })?;
            selected.partition_point(|position| *position < after)
        }
    };
    let start = end.saturating_sub(page.limit);
    let data: Vec<Value> = selected[start..end]
        .iter()
        .rev()
        .map(|position| to_json(*position))
        .collect();
    Ok(json!({
        "object": "list", "url": format!("/v1/{what}s"), "has_more": start > 0, "total_count": selected.len(), "data": data,
    }))
}

/// Returns the first `limit` objects that match the query.
fn found(url: &str, limit: usize, query: &Query, objects: impl Iterator<Item = Value>) -> Value {
    let mut matching = objects.filter(|object| query.matches(object));
    let data: Vec<Value> = matching.by_ref().take(limit).collect();
    json!({
        "object": "search_result", "url": url, "has_more": matching.next().is_some(), "next_page": null, "data": data,
    })
}
