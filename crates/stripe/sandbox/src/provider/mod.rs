//! PaymentIntents and the books, which list the charges of each invoice. At most one charge of a
//! PaymentIntent succeeds. After a decline it can be confirmed again; a cancelled or succeeded one
//! never changes. `charges.rs` has direct charges. Knows nothing of HTTP, idempotency keys or
//! faults. The caller passes the time.

mod charges;
mod customers;
mod events;
mod index;
mod lists;
mod returns;

use std::collections::{BTreeMap, HashMap, HashSet, VecDeque};
use std::time::Duration;

use billing_env::MonoTime;
use http::StatusCode;
use serde_json::{Value, json};

use crate::cards::{
    self, AUTHENTICATION_FAILED, AUTHENTICATION_REQUIRED, BANK_FUNDS, DebitEnding, Decline,
    INJECTED, MANDATE_CANCELED, MethodBehaviour, MethodTraits,
};
use crate::details::Details;
use crate::error::{ApiError, ApiResult};
use crate::objects::{
    Action, Charge, ChargeStatus, Customer, Intent, IntentStatus, Metadata, Method,
    changed_metadata,
};

pub use charges::DirectCharge;
use charges::PendingDebit;
pub use customers::CustomerChange;
pub use events::Event;
use index::Index;
pub use lists::Page;
use returns::Returns;
pub use returns::{DisputeChange, NewRefund};

/// The current time, as the caller read it.
#[derive(Clone, Copy, Debug, Default)]
pub struct Moment {
    pub mono: MonoTime,
    pub unix_s: u64,
}

/// The parameters of a new PaymentIntent.
pub struct NewIntent {
    pub amount: u64,
    pub currency: String,
    pub customer: Option<String>,
    pub method: Option<String>,
    pub details: Details,
    /// False excludes wallets, even saved ones.
    pub allows_redirects: bool,
    pub manual_capture: bool,
}

/// The parameters of a confirmation.
#[derive(Clone, Debug, Default)]
pub struct Confirm {
    pub method: Option<String>,
    /// A Canadian bank debit needs one. Any id but `mandate_canceled` is accepted.
    pub mandate: Option<String>,
    /// The customer is absent, so a payment that needs authentication is declined.
    pub off_session: bool,
    /// The customer authenticates on a page of the bank, and then returns to the shop.
    pub has_return_url: bool,
    /// Declines such a payment, too, although the customer is present.
    pub error_on_requires_action: bool,
    /// Declines the payment with any card.
    pub injected_decline: bool,
}

/// The state of the provider.
#[derive(Default)]
pub struct Provider {
    /// The time of the current request, from `advance`.
    now: Moment,
    processing_for: Duration,
    customers: HashMap<String, Customer>,
    deleted_customers: HashSet<String>,
    /// The customer of each update that has changed a default payment method, the oldest first.
    default_changes: Vec<String>,
    methods: HashMap<String, Method>,
    intents: Vec<Intent>,
    intent_index: Index,
    charges: Vec<Charge>,
    charge_index: Index,
    refunds: Returns,
    disputes: Returns,
    /// The charges of each `metadata[invoice_id]`, the oldest first. "?" has the charges without an
    /// invoice id.
    books: BTreeMap<String, Vec<usize>>,
    /// Bank debits that are processing, in the order in which they end.
    processing: VecDeque<(MonoTime, PendingDebit)>,
    /// Charges that are new or changed since the journal (the file of `--books`) was last written.
    changed_charges: Vec<usize>,
    /// The outcomes for which `take_events` has returned an event.
    reported: HashSet<String>,
}

impl Provider {
    /// Creates an empty provider, whose bank debits stay `processing` for `processing_for`.
    pub fn new(processing_for: Duration) -> Provider {
        Provider {
            processing_for,
            ..Provider::default()
        }
    }

    /// Hides all PaymentIntents and charges from the API, as if another account were used. The
    /// books keep the charges, and pending bank debits still end. Returns the number of hidden
    /// PaymentIntents.
    pub fn forget_objects(&mut self) -> usize {
        self.charge_index.hide_all();
        self.refunds.index.hide_all();
        self.disputes.index.hide_all();
        self.intent_index.hide_all()
    }

    /// Sets the time, and ends the bank debits that are due. Runs before every request.
    pub fn advance(&mut self, now: Moment) {
        self.now = now;
        while let Some(&(due, debit)) = self.processing.front()
            && due <= now.mono
        {
            self.processing.pop_front();
            match debit {
                PendingDebit::Intent(position) => {
                    let ending = self.ending_of(self.intents[position].method.as_deref());
                    self.end_intent(position, ending);
                }
                PendingDebit::Charge(position) => {
                    match self.ending_of(Some(&self.charges[position].method)) {
                        DebitEnding::Never => {}
                        DebitEnding::Succeeds => self.end_charge(position, None),
                        DebitEnding::Fails(decline) => self.end_charge(position, Some(decline)),
                    }
                }
            }
        }
    }

    /// Lets a bank debit succeed or fail that would otherwise stay `processing` for ever. Refuses
    /// any other payment.
    pub fn end_debit(&mut self, id: &str, succeeds: bool) -> ApiResult {
        let position = self.position(id)?;
        let intent = &self.intents[position];
        let ending = self.ending_of(intent.method.as_deref());
        if intent.status != IntentStatus::Processing || ending != DebitEnding::Never {
            let message = "This PaymentIntent has no debit without an end.";
            return Err(ApiError::unexpected_state(message, intent.to_json()));
        }
        let ending = if succeeds {
            DebitEnding::Succeeds
        } else {
            DebitEnding::Fails(BANK_FUNDS)
        };
        self.end_intent(position, ending);
        Ok(self.intents[position].to_json())
    }

    fn end_intent(&mut self, position: usize, ending: DebitEnding) {
        let intent = &self.intents[position];
        match (ending, intent.charges.last().copied()) {
            (DebitEnding::Never, _) | (_, None) => {}
            (DebitEnding::Succeeds, Some(charge)) => {
                self.end_charge(charge, None);
                self.intents[position].status = IntentStatus::Succeeded;
            }
            (DebitEnding::Fails(decline), Some(charge)) => {
                self.end_charge(charge, Some(decline));
                self.decline_intent(position, &decline);
            }
        }
    }

    /// Creates a PaymentIntent. With `confirm`, which includes the id for the charge, also confirms
    /// it. A decline then returns an error, and the PaymentIntent stays. If `new` names a test
    /// method, this creates a method with the id `fresh_id`.
    pub fn create_intent(
        &mut self,
        id: String,
        new: NewIntent,
        confirm: Option<(Confirm, String)>,
        fresh_id: String,
    ) -> ApiResult {
        if let Some(customer) = &new.customer
            && !self.customers.contains_key(customer)
        {
            return Err(missing_customer(customer, StatusCode::BAD_REQUEST));
        }
        let method = match &new.method {
            None => None,
            Some(name) => Some(self.usable_method(name, new.customer.as_deref(), fresh_id)?),
        };
        if confirm.is_some() && method.is_none() {
            return Err(ApiError::missing("payment_method"));
        }
        let position = self.intents.len();
        let status = if method.is_some() {
            IntentStatus::RequiresConfirmation
        } else {
            IntentStatus::RequiresPaymentMethod
        };
        let customer = new.customer.as_ref();
        self.intent_index.add(&id, customer, &new.details.metadata);
        self.intents.push(Intent {
            id,
            created: self.now.unix_s,
            created_at: self.now.mono,
            amount: new.amount,
            currency: new.currency,
            customer: new.customer,
            method,
            mandate: None,
            details: new.details,
            allows_redirects: new.allows_redirects,
            manual_capture: new.manual_capture,
            action: Action::Challenge,
            status,
            latest_charge: None,
            last_error: None,
            cancellation_reason: None,
            canceled: None,
            charges: Vec::new(),
        });
        match confirm {
            None => Ok(self.intents[position].to_json()),
            Some((confirm, charge_id)) => self.confirm_at(position, &confirm, charge_id),
        }
    }

    /// Returns a PaymentIntent as JSON.
    pub fn intent(&self, id: &str) -> ApiResult {
        self.position(id)
            .map(|position| self.intents[position].to_json())
    }

    /// The status of a PaymentIntent. `None` if there is none with this id.
    pub fn status(&self, id: &str) -> Option<IntentStatus> {
        Some(self.intents[self.intent_index.position(id)?].status)
    }

    /// Sets a PaymentIntent's status against its rules. Only a `Defect` may call it.
    pub fn force_status(&mut self, id: &str, status: IntentStatus) {
        if let Some(position) = self.intent_index.position(id) {
            self.intents[position].status = status;
        }
    }

    /// The fields of a PaymentIntent that the merchant chose, such as its payment method types.
    pub fn details(&self, id: &str) -> Result<Details, ApiError> {
        Ok(self.intents[self.position(id)?].details.clone())
    }

    pub fn check_client_secret(&self, id: &str, secret: &str) -> Result<(), ApiError> {
        if self.intents[self.position(id)?].client_secret() == secret {
            return Ok(());
        }
        let message = "This is not the client_secret of this PaymentIntent.";
        let code = "payment_intent_invalid_parameter";
        Err(ApiError::invalid(code, "client_secret", message))
    }

    /// Confirms a PaymentIntent, and replaces its `details`. Depending on the payment method, the
    /// payment succeeds, is declined, is `processing`, or waits for the customer. Refuses a
    /// PaymentIntent that is paid, authorized, processing or cancelled. A new charge gets the id
    /// `charge_id`, and a new test method `fresh_id`.
    pub fn confirm(
        &mut self,
        id: &str,
        confirm: &Confirm,
        details: Details,
        charge_id: String,
        fresh_id: String,
    ) -> ApiResult {
        let position = self.position(id)?;
        let intent = &self.intents[position];
        match intent.status {
            IntentStatus::RequiresPaymentMethod
            | IntentStatus::RequiresConfirmation
            | IntentStatus::RequiresAction => {}
            IntentStatus::Succeeded => {
                let message = "You cannot confirm this PaymentIntent because it has already succeeded after being previously confirmed.";
                return Err(ApiError::unexpected_state(message, intent.to_json()));
            }
            IntentStatus::RequiresCapture | IntentStatus::Processing | IntentStatus::Canceled => {
                let message = format!(
                    "This PaymentIntent's status is {}: it could not be confirmed in this state.",
                    intent.status.as_str()
                );
                return Err(ApiError::unexpected_state(message, intent.to_json()));
            }
        }
        if let Some(name) = &confirm.method {
            let customer = intent.customer.clone();
            let method = self.usable_method(name, customer.as_deref(), fresh_id)?;
            self.intents[position].method = Some(method);
        } else if intent.method.is_none() {
            let message =
                "You cannot confirm this PaymentIntent because it's missing a payment method.";
            return Err(ApiError::unexpected_state(message, intent.to_json()));
        }
        self.intents[position].details = details;
        self.confirm_at(position, confirm, charge_id)
    }

    /// Cancels a PaymentIntent, and releases its charge if that is not captured yet. Refuses one
    /// that is processing, paid or cancelled.
    pub fn cancel(&mut self, id: &str, reason: Option<String>) -> ApiResult {
        let position = self.position(id)?;
        let intent = &mut self.intents[position];
        match intent.status {
            IntentStatus::RequiresPaymentMethod
            | IntentStatus::RequiresConfirmation
            | IntentStatus::RequiresAction
            | IntentStatus::RequiresCapture => {
                if let (IntentStatus::RequiresCapture, Some(&charge)) =
                    (intent.status, intent.charges.last())
                {
                    self.charges[charge].status = ChargeStatus::Released;
                    self.charges[charge].refunded = intent.amount;
                    self.changed_charges.push(charge);
                }
                intent.status = IntentStatus::Canceled;
                intent.canceled = Some(self.now.unix_s);
                intent.cancellation_reason = reason;
                Ok(intent.to_json())
            }
            IntentStatus::Processing | IntentStatus::Succeeded | IntentStatus::Canceled => {
                let message = format!(
                    "You cannot cancel this PaymentIntent because it has a status of {}.",
                    intent.status.as_str()
                );
                Err(ApiError::unexpected_state(message, intent.to_json()))
            }
        }
    }

    /// Updates a PaymentIntent. As at Stripe, any update clears `last_payment_error`. The charges
    /// keep their metadata.
    pub fn update_intent(
        &mut self,
        id: &str,
        description: Option<String>,
        metadata: Vec<(String, String)>,
    ) -> ApiResult {
        let position = self.position(id)?;
        let intent = &mut self.intents[position];
        let details = &mut intent.details;
        details.metadata = changed_metadata(&details.metadata, metadata)?;
        details.description = description.or(details.description.take());
        self.intent_index.add_metadata(position, &details.metadata);
        intent.last_error = None;
        Ok(intent.to_json())
    }

    /// Captures the whole amount of a PaymentIntent. Refuses any status but `requires_capture`.
    pub fn capture(&mut self, id: &str) -> ApiResult {
        let position = self.position_with(id, IntentStatus::RequiresCapture)?;
        self.end_intent(position, DebitEnding::Succeeds);
        Ok(self.intents[position].to_json())
    }

    /// Applies a bank transfer to a PaymentIntent that waits for one. For example, after 30 of 80
    /// it waits for the other 50.
    pub fn receive_transfer(&mut self, id: &str, amount: u64, charge_id: String) -> ApiResult {
        let position = self.position_with(id, IntentStatus::RequiresAction)?;
        match &mut self.intents[position].action {
            Action::Transfer { remaining } if amount < *remaining => *remaining -= amount,
            Action::Transfer { .. } => self.succeed(position, charge_id),
            Action::Challenge | Action::Redirect => {
                return Err(ApiError::malformed(
                    "This PaymentIntent awaits no transfer.",
                ));
            }
        }
        Ok(self.intents[position].to_json())
    }

    /// Ends the 3-D Secure step of a PaymentIntent in `requires_action`. If the customer `passes`,
    /// the card is charged, and may still be declined. Otherwise the PaymentIntent needs another
    /// payment method. Returns the PaymentIntent, also after a decline.
    pub fn authenticate(&mut self, id: &str, passes: bool, charge_id: String) -> ApiResult {
        let position = self.position_with(id, IntentStatus::RequiresAction)?;
        let then = self.traits_of(position).map(|traits| traits.behaviour);
        match then {
            Some(MethodBehaviour::RequiresAction { then }) if passes => match then {
                MethodBehaviour::Declines(decline) => {
                    drop(self.refuse(position, decline, charge_id))
                }
                _ => self.succeed(position, charge_id),
            },
            _ => self.decline_intent(position, &AUTHENTICATION_FAILED),
        }
        Ok(self.intents[position].to_json())
    }

    /// Returns the new and changed charges since the last call, in the journal's format.
    pub fn take_changed_charges(&mut self) -> Vec<Value> {
        let changed_charges = std::mem::take(&mut self.changed_charges);
        changed_charges
            .into_iter()
            .map(|position| {
                let charge = &self.charges[position];
                json!({
                    "charge": charge.id, "payment_intent": charge.intent, "status": charge.status.as_str(),
                    "invoice_id": charge.details.metadata.get(INVOICE_KEY), "amount": charge.amount,
                    "currency": charge.currency, "created": charge.created, "refunded": charge.is_refunded(),
                    "amount_refunded": charge.refunded,
                })
            })
            .collect()
    }

    fn position(&self, id: &str) -> Result<usize, ApiError> {
        self.intent_index
            .position(id)
            .ok_or_else(|| ApiError::no_such("payment_intent", id, "intent", StatusCode::NOT_FOUND))
    }

    /// Fails unless the PaymentIntent has this status.
    fn position_with(&self, id: &str, status: IntentStatus) -> Result<usize, ApiError> {
        let position = self.position(id)?;
        let intent = &self.intents[position];
        if intent.status != status {
            let message = format!("This PaymentIntent's status is not {}.", status.as_str());
            return Err(ApiError::unexpected_state(message, intent.to_json()));
        }
        Ok(position)
    }

    fn traits_of(&self, position: usize) -> Option<MethodTraits> {
        let id = self.intents[position].method.as_ref()?;
        self.methods.get(id).map(|method| method.traits)
    }

    /// Returns the id of the payment method. The name of a test method (`pm_card_visa`) creates a
    /// new method, as at Stripe.
    fn find_or_create_method(&mut self, name: &str, fresh_id: String) -> Option<String> {
        if self.methods.contains_key(name) {
            return Some(name.to_owned());
        }
        let traits = cards::by_name(name)?;
        self.create_method(fresh_id.clone(), traits, Metadata::new());
        Some(fresh_id)
    }

    fn usable_method(
        &mut self,
        name: &str,
        customer: Option<&str>,
        fresh_id: String,
    ) -> Result<String, ApiError> {
        let id = self
            .find_or_create_method(name, fresh_id)
            .ok_or_else(|| missing_method(name, StatusCode::BAD_REQUEST))?;
        let method = &self.methods[&id];
        match method.customer.as_deref() {
            _ if method.traits.behaviour == MethodBehaviour::Detached => {
                Err(ApiError::detached_method())
            }
            Some(owner) if Some(owner) != customer => Err(ApiError::malformed(
                "The payment method belongs to another Customer: name that customer on the PaymentIntent.",
            )),
            _ => Ok(id),
        }
    }

    fn confirm_at(&mut self, position: usize, confirm: &Confirm, charge_id: String) -> ApiResult {
        let Some(traits) = self.traits_of(position) else {
            return Err(ApiError::missing("payment_method"));
        };
        let intent = &self.intents[position];
        if !intent.details.allows(traits.kind)
            || (traits.kind == "paypal" && !intent.allows_redirects)
        {
            return Err(ApiError::incompatible_method(traits.kind, intent.to_json()));
        }
        if traits.kind == "acss_debit" && confirm.mandate.is_none() {
            return Err(ApiError::missing("mandate"));
        }
        if confirm.mandate.as_deref() == Some("mandate_canceled") {
            self.decline_intent(position, &MANDATE_CANCELED);
            return Err(MANDATE_CANCELED
                .error()
                .of_intent(self.intents[position].to_json()));
        }
        let behaviour = if confirm.injected_decline {
            MethodBehaviour::Declines(INJECTED)
        } else {
            traits.behaviour
        };
        self.intents[position].last_error = None;
        self.intents[position].mandate.clone_from(&confirm.mandate);
        match behaviour {
            MethodBehaviour::Succeeds => self.succeed(position, charge_id),
            MethodBehaviour::Declines(decline) => {
                return Err(self.refuse(position, &decline, charge_id));
            }
            MethodBehaviour::RequiresAction { .. }
                if confirm.off_session || confirm.error_on_requires_action =>
            {
                return Err(self.refuse(position, &AUTHENTICATION_REQUIRED, charge_id));
            }
            MethodBehaviour::RequiresAction { .. } | MethodBehaviour::AwaitsTransfer => {
                let intent = &mut self.intents[position];
                intent.status = IntentStatus::RequiresAction;
                intent.action = match behaviour {
                    MethodBehaviour::AwaitsTransfer => Action::Transfer {
                        remaining: intent.amount,
                    },
                    _ if confirm.has_return_url => Action::Redirect,
                    _ => Action::Challenge,
                };
            }
            MethodBehaviour::Detached => return Err(ApiError::detached_method()),
            MethodBehaviour::Processes(ending) => {
                self.charge(position, ChargeStatus::Pending, None, charge_id);
                self.intents[position].status = IntentStatus::Processing;
                if ending != DebitEnding::Never {
                    let due = self.now.mono + self.processing_for;
                    self.processing
                        .push_back((due, PendingDebit::Intent(position)));
                }
            }
        }
        Ok(self.intents[position].to_json())
    }

    fn succeed(&mut self, position: usize, charge_id: String) {
        // All callers rely on this: a PaymentIntent is paid only once.
        assert!(
            self.intents[position].status != IntentStatus::Succeeded,
            "a PaymentIntent succeeds at most once"
        );
        let (of_charge, of_intent) = if self.intents[position].manual_capture {
            (ChargeStatus::Authorized, IntentStatus::RequiresCapture)
        } else {
            (ChargeStatus::Succeeded, IntentStatus::Succeeded)
        };
        self.charge(position, of_charge, None, charge_id);
        self.intents[position].status = of_intent;
    }

    fn refuse(&mut self, position: usize, decline: &Decline, charge_id: String) -> ApiError {
        let error = decline.error().of_charge(&charge_id);
        self.charge(position, ChargeStatus::Failed, Some(decline), charge_id);
        self.decline_intent(position, decline);
        error.of_intent(self.intents[position].to_json())
    }

    /// Lets another payment method be tried.
    fn decline_intent(&mut self, position: usize, decline: &Decline) {
        let intent = &mut self.intents[position];
        intent.status = IntentStatus::RequiresPaymentMethod;
        let mut error = decline.error().to_json();
        if let Some(method) = intent.method.take().and_then(|id| self.methods.get(&id)) {
            error["error"]["payment_method"] = method.to_json();
        }
        if let (Some(charge), Some(fields)) =
            (&intent.latest_charge, error["error"].as_object_mut())
        {
            fields.insert("charge".to_owned(), json!(charge));
        }
        intent.last_error = Some(error["error"].take());
    }

    fn charge(
        &mut self,
        position: usize,
        status: ChargeStatus,
        decline: Option<&Decline>,
        id: String,
    ) {
        let intent = &self.intents[position];
        let charge = self.book(Charge {
            id: id.clone(),
            created: self.now.unix_s,
            created_at: intent.created_at,
            amount: intent.amount,
            currency: intent.currency.clone(),
            customer: intent.customer.clone(),
            intent: Some(intent.id.clone()),
            method: intent.method.clone().unwrap_or_default(),
            method_kind: self.traits_of(position).map(|traits| traits.kind),
            mandate: intent.mandate.clone(),
            details: intent.details.clone(),
            status,
            failure: decline.copied(),
            refunded: 0,
            disputed: false,
            lost: 0,
        });
        let intent = &mut self.intents[position];
        intent.charges.push(charge);
        intent.latest_charge = Some(id);
    }
}

const INVOICE_KEY: &str = "invoice_id";
const NO_INVOICE: &str = "?";

fn missing_customer(id: &str, status: StatusCode) -> ApiError {
    let in_path = status == StatusCode::NOT_FOUND;
    let param = if in_path { "id" } else { "customer" };
    ApiError::no_such("customer", id, param, status)
}

fn missing_method(id: &str, status: StatusCode) -> ApiError {
    ApiError::no_such("PaymentMethod", id, "payment_method", status)
}
