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

    /// Opens or updates a dispute of a successful charge or PaymentIntent, and gives it `status`.
    /// With `amount`, it opens a new dispute. Without, it updates the payment's last dispute, or
    /// opens one for the whole amount if there is none. As at Stripe, a bank debit that the bank
    /// takes back is a `lost` dispute. `reason` replaces the usual reason of a new dispute.
    pub fn return_charge(
        &mut self,
        payment: &str,
        status: &str,
        amount: Option<u64>,
        reason: Option<String>,
    ) -> ApiResult {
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
        let dispute = match (earlier.last(), amount) {
            (Some(last), None) => *last,
            _ => {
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
                    amount: part_of(charge.amount.saturating_sub(charge.lost), amount)?,
                    reason: Some(reason.unwrap_or_else(|| usual_reason.to_owned())),
                    metadata: Metadata::new(),
                };
                self.disputes.add(dispute, &charge.id)
            }
        };
        self.disputes.all[dispute].status = status;
        charge.lost = self
            .disputes
            .index
            .select(Some(&charge.id))
            .into_iter()
            .map(|dispute| &self.disputes.all[dispute])
            .filter(|dispute| dispute.status == "lost")
            .map(|dispute| dispute.amount)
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
