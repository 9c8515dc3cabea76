//! Adds up the balance transactions of a dispute. A dispute that the merchant has won in part stays
//! `lost` with its whole amount, and only they show the rest. See
//! docs.stripe.com/disputes/best-practices#partial-refund-bp.

use billing_types::{Currency, Money};
use serde::Deserialize;

use super::amount::from_stripe;
use crate::transactions::Reinstatement;

#[derive(Deserialize)]
pub(super) struct RawBalanceTransaction {
    /// Without the fee. Negative: the bank has taken it.
    amount: i64,
    created: Option<u64>,
    currency: Option<String>,
    reporting_category: Option<String>,
    #[serde(rename = "type")]
    kind: Option<String>,
}

impl RawBalanceTransaction {
    fn is_fee(&self) -> bool {
        let mut names = self.reporting_category.iter().chain(&self.kind);
        names.any(|name| name.ends_with("fee"))
    }
}

/// Returns when Stripe first took the disputed money, in unix seconds.
pub(super) fn taken_at(transactions: &[RawBalanceTransaction]) -> Option<u64> {
    let withdrawals = transactions
        .iter()
        .filter(|moved| moved.amount < 0 && !moved.is_fee());
    withdrawals.filter_map(|moved| moved.created).min()
}

/// What a dispute has moved without its fees, in Stripe's unit of the account's currency.
pub(super) struct DisputeFunds<'a> {
    taken: u64,
    given_back: u64,
    currency: &'a str,
}

impl<'a> DisputeFunds<'a> {
    /// `currency` is the dispute's. It holds if the transactions name none.
    pub fn new(transactions: &'a [RawBalanceTransaction], currency: &'a str) -> Self {
        let mut funds = DisputeFunds {
            taken: 0,
            given_back: 0,
            currency,
        };
        for moved in transactions.iter().filter(|moved| !moved.is_fee()) {
            let sum = if moved.amount < 0 {
                &mut funds.taken
            } else {
                &mut funds.given_back
            };
            *sum = sum.saturating_add(moved.amount.unsigned_abs());
            if let Some(other) = moved.currency.as_deref().filter(|other| *other != currency) {
                funds.currency = other;
            }
        }
        funds
    }

    pub fn has_paid_out(&self) -> bool {
        self.taken > self.given_back
    }

    /// Returns how much of a lost dispute of `amount` counts, and the figures if a person must see
    /// them. The whole amount counts if the figures are in another currency, or show no loss.
    ///
    /// For example, -80 and +20 are a loss of 60, with a question. -80, +80 and -80 are a plain loss.
    pub fn loss(
        &self,
        amount: u64,
        currency: &str,
    ) -> Result<(u64, Option<Reinstatement>), String> {
        let kept = Some(self.taken.saturating_sub(self.given_back))
            .filter(|kept| *kept > 0 && self.currency == currency);
        if self.given_back == 0 || kept >= Some(amount) {
            return Ok((amount, None));
        }
        let figures = Reinstatement {
            taken: self.money(self.taken)?,
            given_back: self.money(self.given_back)?,
        };
        Ok((kept.unwrap_or(amount), Some(figures)))
    }

    fn money(&self, amount: u64) -> Result<Money, String> {
        let code = self.currency.to_ascii_uppercase();
        let minor = from_stripe(amount, &code);
        // Unlike `Currency::new`, this accepts a code that ISO 4217 has withdrawn.
        let currency: Option<Currency> = serde_json::from_value(code.into()).ok();
        minor
            .zip(currency)
            .map(|(minor, currency)| Money::new(minor, currency))
            .ok_or_else(|| format!("a dispute has moved {amount}, which is not a valid amount"))
    }
}
