//! Tells which payment object a charge belongs to. The ledger knows a payment by its PaymentIntent,
//! and an application may have booked it under the id of its charge.

use std::collections::BTreeMap;

use billing_types::ObjectId;
use parking_lot::Mutex;

use super::Gate;
use crate::provider::is_charge_id;
use crate::transactions::BooksError;

/// With more answers, the gate forgets them all.
const ANSWERS_MAX: usize = 100_000;

/// The answers so far. A charge never moves to another object.
#[derive(Default)]
pub(super) struct ChargeObjects(Mutex<BTreeMap<String, Option<ObjectId>>>);

impl Gate {
    /// Returns the payment object of the charge with this id, such as the `pi_` of a `ch_` or `py_`.
    /// None: `reference` is no charge's id at this provider, or the charge has failed or has no
    /// object. Asks the provider once for each charge.
    pub async fn object_of_charge(&self, reference: &str) -> Result<Option<ObjectId>, BooksError> {
        if !is_charge_id(reference) {
            return Ok(None);
        }
        if let Some(known) = self.charge_objects.0.lock().get(reference) {
            return Ok(known.clone());
        }
        let object = self
            .find_charge(reference)
            .await?
            .and_then(|charge| charge.object);
        let mut answers = self.charge_objects.0.lock();
        if answers.len() >= ANSWERS_MAX {
            answers.clear();
        }
        answers.insert(reference.to_owned(), object.clone());
        Ok(object)
    }
}
