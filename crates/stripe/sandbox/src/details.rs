//! The fields of a payment that the merchant chooses and that do not change the amount, with
//! Stripe's limits.

use std::collections::BTreeMap;

use crate::error::ApiError;
use crate::form::Params;
use crate::limits::SUFFIX_LENGTH_MAX;

#[derive(Clone, Debug, Default)]
pub struct Details {
    pub description: Option<String>,
    pub receipt_email: Option<String>,
    pub statement_suffix: Option<String>,
    /// Empty: Stripe chooses the types.
    pub method_types: Vec<String>,
    /// Limits the types that Stripe chooses. Empty: no limit.
    allowed_types: Vec<String>,
    pub metadata: BTreeMap<String, String>,
}

impl Details {
    /// Removes these fields from the parameters of a new payment. Refuses a statement suffix that
    /// is too long, an invalid email address, and metadata beyond Stripe's limits.
    pub fn take(params: &mut Params) -> Result<Details, ApiError> {
        let suffix = "statement_descriptor_suffix";
        let mut details = Details {
            description: params.take("description"),
            statement_suffix: params.take(suffix),
            metadata: params.take_map("metadata")?,
            allowed_types: params.take_list("allowed_payment_method_types"),
            ..Details::default()
        };
        let too_long = |text: &str| text.chars().count() > SUFFIX_LENGTH_MAX;
        if details.statement_suffix.as_deref().is_some_and(too_long) {
            let message = format!("{suffix} has {SUFFIX_LENGTH_MAX} characters at most.");
            return Err(ApiError::invalid_value(suffix, message));
        }
        details.change_on_confirmation(params)?;
        Ok(details)
    }

    /// Takes `receipt_email` and `payment_method_types` from the parameters and applies them.
    /// Stripe lets a confirmation change only these two. Refuses an invalid email address.
    pub fn change_on_confirmation(&mut self, params: &mut Params) -> Result<(), ApiError> {
        if let Some(email) = params.take_change("receipt_email") {
            self.receipt_email = Some(email).filter(|email| !email.is_empty());
        }
        if let Some(email) = &self.receipt_email
            && !email.trim_matches('@').contains('@')
        {
            let message = format!("Invalid email address: {email}");
            return Err(ApiError::invalid("email_invalid", "receipt_email", message));
        }
        let method_types = params.take_list("payment_method_types");
        if !method_types.is_empty() {
            self.method_types = method_types;
        }
        Ok(())
    }

    /// Whether the payment accepts this type of payment method.
    pub fn allows(&self, method_type: &str) -> bool {
        let allows =
            |types: &[String]| types.is_empty() || types.iter().any(|kind| kind == method_type);
        allows(&self.method_types) && allows(&self.allowed_types)
    }
}
