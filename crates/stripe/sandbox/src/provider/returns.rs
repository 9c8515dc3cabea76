//! Money that goes back to the customer: refunds by the merchant, and disputes at the bank. Neither
//! changes the status of a charge or of its PaymentIntent.

use http::StatusCode;
use serde_json::{Value, json};

use super::index::Index;
use super::lists::list;
use super::{Page, Provider};
use crate::error::{ApiError, ApiResult};
use crate::objects::{ChargeStatus, Metadata, ReturnKind};

/// The statuses of a dispute. Those with `warning_` are of an inquiry, which takes no money.
const DISPUTE_STATUSES: [&str; 7] = [
    "lost",
    "needs_response",
    "under_review",
    "won",
    "warning_needs_response",
    "warning_under_review",
    "warning_closed",
];

/// How long the merchant has to answer a dispute.
const EVIDENCE_DUE_S: u64 = 9 * 86_400;

/// The parameters of a refund. Names a charge or a PaymentIntent.
pub struct NewRefund {
    pub id: String,
    pub charge: Option<String>,
    pub intent: Option<String>,
    /// None: all that the merchant still has.
    pub amount: Option<u64>,
    pub reason: Option<String>,
    pub metadata: Metadata,
}

/// A refund or a dispute.
pub struct Return {
    pub id: String,
    /// The position of the charge.
    pub charge: usize,
    pub status: &'static str,
    created: u64,
    amount: u64,
    reason: Option<String>,
    metadata: Metadata,
    /// For a dispute: each withdrawal (negative) and reinstatement, with its Unix second.
    pub funds: Vec<(i64, u64)>,
}

/// The parameters that open or update a dispute.
pub struct DisputeChange<'a> {
    pub status: &'a str,
    /// Set: it opens a new dispute.
    pub amount: Option<u64>,
    /// Replaces the usual reason of a new dispute.
    pub reason: Option<String>,
    /// The part of a lost dispute that the bank gives back.
    pub reinstated: Option<u64>,
}

impl Return {
    /// What the bank has of a dispute now.
    fn withdrawn(&self) -> u64 {
        let moved = self.funds.iter().map(|(amount, _)| amount);
        moved.sum::<i64>().unsigned_abs()
    }

    /// Moves the money of a dispute as its status asks. The bank first takes the whole amount, and
    /// then gives back what it does not keep.
    fn move_funds(&mut self, reinstated: u64, now_s: u64) {
        let is_inquiry = self.status.starts_with("warning_");
        let is_won = self.status == "won";
        let has_ended_before = is_won && !self.funds.is_empty();
        if self.withdrawn() == 0 && !is_inquiry && !has_ended_before {
            self.funds.push((-self.amount.cast_signed(), now_s));
        }
        let kept = if is_inquiry || is_won {
            0
        } else {
            self.amount - reinstated
        };
        let given_back = self.withdrawn().saturating_sub(kept);
        if given_back > 0 {
            self.funds.push((given_back.cast_signed(), now_s));
        }
    }

    /// The dispute's balance transactions. The sandbox takes no fees.
    fn balance_transactions(&self, currency: &str) -> Vec<Value> {
        let transaction = |(nth, (amount, at)): (usize, &(i64, u64))| {
            let category = if *amount < 0 {
                "dispute"
            } else {
                "dispute_reversal"
            };
            json!({
                "id": format!("{}_{nth}", self.id.replacen("du_", "txn_", 1)),
                "object": "balance_transaction", "amount": amount, "net": amount, "fee": 0,
                "fee_details": [], "currency": currency, "exchange_rate": null, "created": at,
                "available_on": at, "balance_type": "payments", "description": null,
                "reporting_category": category, "source": self.id, "status": "available",
                "type": "adjustment",
            })
        };
        self.funds.iter().enumerate().map(transaction).collect()
    }
}

/// The refunds or the disputes of the account, the oldest first.
#[derive(Default)]
pub struct Returns {
    pub all: Vec<Return>,
    pub index: Index,
}

impl Returns {
    /// Returns the position. The index has the id of the charge in the place of a customer.
    fn add(&mut self, new: Return, charge: &String) -> usize {
        self.index.add(&new.id, Some(charge), &Metadata::new());
        self.all.push(new);
        self.all.len() - 1
    }
}

impl Provider {
    /// Refunds a charge in full or in part. The charge stays in the books. Refuses a charge with an
    /// open dispute, and more than earlier refunds and lost disputes have left.
    pub fn refund(&mut self, new: NewRefund) -> ApiResult {
        let named = new.charge.as_ref().or(new.intent.as_ref());
        let position =
            self.paid_charge(named.ok_or_else(|| ApiError::missing("payment_intent"))?)?;
        let charge = &mut self.charges[position];
        let kept = (charge.amount - charge.refunded).saturating_sub(charge.lost);
        if charge.refunded == charge.amount {
            let message = format!("Charge {} has already been refunded.", charge.id);
            return Err(ApiError::not_allowed("charge_already_refunded", message));
        }
        let disputes = self.disputes.index.select(Some(&charge.id));
        let is_open = |dispute: &usize| {
            matches!(
                self.disputes.all[*dispute].status,
                "needs_response" | "under_review"
            )
        };
        if kept == 0 || disputes.iter().any(is_open) {
            let message = format!("Charge {} has been charged back.", charge.id);
            return Err(ApiError::not_allowed("charge_disputed", message));
        }
        let amount = part_of(kept, new.amount)?;
        charge.refunded += amount;
        self.changed_charges.push(position);
        let refund = Return {
            id: new.id,
            charge: position,
            status: "succeeded",
            created: self.now.unix_s,
            amount,
            reason: new.reason,
            metadata: new.metadata,
            funds: Vec::new(),
        };
        let refund = self.refunds.add(refund, &charge.id);
        Ok(self.return_json(ReturnKind::Refund, refund))
    }

    /// Marks a refund as failed, as when the customer's bank does not accept it. Its amount no
    /// longer counts as refunded.
    pub fn fail_refund(&mut self, id: &str) -> ApiResult {
        let position = self.return_position(ReturnKind::Refund, id)?;
        let refund = &mut self.refunds.all[position];
        if std::mem::replace(&mut refund.status, "failed") != "failed" {
            self.charges[refund.charge].refunded -= refund.amount;
            self.changed_charges.push(refund.charge);
        }
        Ok(self.return_json(ReturnKind::Refund, position))
    }

    /// Opens or updates a dispute of a successful charge or PaymentIntent, and gives it the status.
    /// With an amount, it opens a new dispute. Without, it updates the payment's last dispute, or
    /// opens one for the whole amount if there is none. As at Stripe, a bank debit that the bank
    /// takes back is a `lost` dispute, and so is one that the merchant has won in part.
    pub fn return_charge(&mut self, payment: &str, change: DisputeChange<'_>) -> ApiResult {
        let DisputeChange {
            status,
            amount,
            reason,
            reinstated,
        } = change;
        let status = DISPUTE_STATUSES
            .into_iter()
            .find(|known| *known == status)
            .ok_or_else(|| {
                ApiError::malformed(format!(
                    "status must be one of {}.",
                    DISPUTE_STATUSES.join(", ")
                ))
            })?;
        let position = self.paid_charge(payment)?;
        let charge = &mut self.charges[position];
        let earlier = self.disputes.index.select(Some(&charge.id));
        let updated = earlier.last().copied().filter(|_| amount.is_none());
        let amount = match updated {
            Some(last) => self.disputes.all[last].amount,
            None => part_of(charge.amount.saturating_sub(charge.lost), amount)?,
        };
        if reinstated.is_some_and(|part| status != "lost" || part >= amount) {
            let message = format!("Only a lost dispute has a reinstated part, below {amount}.");
            return Err(ApiError::invalid_value("reinstated", message));
        }
        let dispute = match updated {
            Some(last) => last,
            None => {
                let number = "x".repeat(earlier.len());
                let usual_reason = match charge.method_kind {
                    Some("card" | "paypal") => "general",
                    _ => "debit_not_authorized",
                };
                let dispute = Return {
                    id: charge.id.replacen("ch_", "du_", 1) + &number,
                    charge: position,
                    status: "under_review",
                    created: self.now.unix_s,
                    amount,
                    reason: Some(reason.unwrap_or_else(|| usual_reason.to_owned())),
                    metadata: Metadata::new(),
                    funds: Vec::new(),
                };
                self.disputes.add(dispute, &charge.id)
            }
        };
        self.disputes.all[dispute].status = status;
        self.disputes.all[dispute].move_funds(reinstated.unwrap_or(0), self.now.unix_s);
        charge.lost = self
            .disputes
            .index
            .select(Some(&charge.id))
            .into_iter()
            .map(|dispute| &self.disputes.all[dispute])
            .filter(|dispute| dispute.status == "lost")
            .map(Return::withdrawn)
            .sum();
        charge.disputed = true;
        Ok(self.return_json(ReturnKind::Dispute, dispute))
    }

    /// Lists the refunds or disputes of a charge or PaymentIntent, or else of the account.
    pub fn list_returns(&self, kind: ReturnKind, payment: Option<&str>, page: &Page) -> ApiResult {
        let returns = self.returns(kind);
        let mut selected = match payment.map(|id| self.last_charge(id)).transpose()? {
            None => returns.index.select(None),
            Some(None) => Vec::new(),
            Some(Some(charge)) => returns.index.select(Some(&self.charges[charge].id)),
        };
        selected.retain(|position| page.created.contains(&returns.all[*position].created));
        list(kind.name(), &selected, &returns.index, page, |position| {
            self.return_json(kind, position)
        })
    }

    /// Returns the refund or dispute with this id as JSON.
    pub fn find_return(&self, kind: ReturnKind, id: &str) -> ApiResult {
        Ok(self.return_json(kind, self.return_position(kind, id)?))
    }

    /// All refunds, or all disputes, of the account.
    pub(super) fn returns(&self, kind: ReturnKind) -> &Returns {
        match kind {
            ReturnKind::Refund => &self.refunds,
            ReturnKind::Dispute => &self.disputes,
        }
    }

    /// The JSON of the refund or dispute at this position.
    pub(super) fn return_json(&self, kind: ReturnKind, position: usize) -> Value {
        let returned = &self.returns(kind).all[position];
        let charge = &self.charges[returned.charge];
        let mut json = json!({
            "id": returned.id, "object": kind.name(), "created": returned.created,
            "amount": returned.amount, "currency": charge.currency, "charge": charge.id,
            "payment_intent": charge.intent, "reason": returned.reason,
            "metadata": returned.metadata, "status": returned.status,
        });
        // Stripe's refunds have no such fields.
        if let ReturnKind::Dispute = kind {
            let is_open = returned.status.ends_with("needs_response");
            let is_refundable = returned.withdrawn() == 0 && charge.refunded < charge.amount;
            json["balance_transactions"] = json!(returned.balance_transactions(&charge.currency));
            json["enhanced_eligibility_types"] = json!([]);
            json["evidence"] = json!({ "enhanced_evidence": {} });
            json["evidence_details"] = json!({
                "due_by": is_open.then_some(returned.created + EVIDENCE_DUE_S),
                "enhanced_eligibility": {}, "has_evidence": false, "past_due": false,
                "submission_count": 0,
            });
            json["is_charge_refundable"] = json!(is_refundable);
            json["livemode"] = json!(false);
            json["payment_method_details"] = json!({ "type": charge.method_kind });
        }
        json
    }

    fn return_position(&self, kind: ReturnKind, id: &str) -> Result<usize, ApiError> {
        let unknown = || ApiError::no_such(kind.name(), id, "id", StatusCode::NOT_FOUND);
        self.returns(kind).index.position(id).ok_or_else(unknown)
    }

    /// The charge with this id, or the newest charge of the PaymentIntent with this id.
    fn last_charge(&self, id: &str) -> Result<Option<usize>, ApiError> {
        if id.starts_with("pi_") {
            return Ok(self.intents[self.position(id)?].charges.last().copied());
        }
        let unknown = || ApiError::no_such("charge", id, "charge", StatusCode::NOT_FOUND);
        Ok(Some(self.charge_index.position(id).ok_or_else(unknown)?))
    }

    fn paid_charge(&self, id: &str) -> Result<usize, ApiError> {
        self.last_charge(id)?
            .filter(|charge| self.charges[*charge].status == ChargeStatus::Succeeded)
            .ok_or_else(|| ApiError::malformed(format!("{id} does not have a successful charge.")))
    }
}

/// `amount`, or without one all of `rest`.
fn part_of(rest: u64, amount: Option<u64>) -> Result<u64, ApiError> {
    let amount = amount.unwrap_or(rest);
    if !(1..=rest).contains(&amount) {
        let message = format!("Invalid amount: {amount}; {rest} of the charge remain.");
        return Err(ApiError::invalid_value("amount", message));
    }
    Ok(amount)
}
