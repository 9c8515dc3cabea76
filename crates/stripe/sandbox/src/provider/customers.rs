//! Customers and their payment methods. A customer's default method must be attached to the
//! customer.

use http::StatusCode;
use serde_json::{Value, json};

use super::{Page, Provider, missing_customer, missing_method};
use crate::cards::{self, MethodBehaviour, MethodTraits};
use crate::error::{ApiError, ApiResult};
use crate::objects::{Customer, Metadata, Method, changed_metadata};

/// Changes of a customer. `None` keeps a field, and an empty text clears it.
pub struct CustomerChange {
    pub email: Option<String>,
    pub name: Option<String>,
    pub description: Option<String>,
    pub default_method: Option<String>,
    pub default_source: Option<String>,
    pub metadata: Vec<(String, String)>,
}

impl Provider {
    /// Creates a customer, and attaches the payment method if one is given. Creates no customer if
    /// that fails, or if the id is taken. `method` holds the id of a method or the name of a test
    /// method, and then the id that a new test method gets. `is_source`: the method becomes the
    /// `default_source`.
    pub fn create_customer(
        &mut self,
        id: String,
        method: Option<(String, String)>,
        is_source: bool,
        mut change: CustomerChange,
    ) -> ApiResult {
        if self.customer(&id).is_ok() {
            let message = "Customer already exists.";
            return Err(ApiError::invalid("resource_already_exists", "id", message));
        }
        let customer = Customer {
            id: id.clone(),
            created: self.now.unix_s,
            ..Customer::default()
        };
        self.customers.insert(id.clone(), customer);
        let created = match method {
            None => self.change_customer(&id, change),
            Some((name, fresh_id)) => self.attach(&name, &id, fresh_id).and_then(|method| {
                if is_source {
                    change.default_source = method["id"].as_str().map(str::to_owned);
                }
                // The same name as the default method means this new method.
                if change.default_method.as_ref() == Some(&name) {
                    change.default_method = method["id"].as_str().map(str::to_owned);
                }
                self.change_customer(&id, change)
            }),
        };
        if created.is_err() {
            self.customers.remove(&id);
            let methods = self.methods.values_mut();
            for method in methods.filter(|method| method.customer.as_ref() == Some(&id)) {
                method.customer = None;
            }
        }
        created
    }

    /// Applies the changes as `change_customer` does. Another default payment method has an event.
    pub fn update_customer(&mut self, id: &str, change: CustomerChange) -> ApiResult {
        let defaults = |customer: &Customer| {
            [
                customer.default_method.clone(),
                customer.default_source.clone(),
            ]
        };
        let before = self.customers.get(id).map(defaults);
        let updated = self.change_customer(id, change)?;
        if self.customers.get(id).map(defaults) != before {
            self.default_changes.push(id.to_owned());
        }
        Ok(updated)
    }

    /// Applies the changes. Refuses a default payment method that is not attached to this customer.
    fn change_customer(&mut self, id: &str, change: CustomerChange) -> ApiResult {
        let Some(customer) = self.customers.get_mut(id) else {
            return Err(missing_customer(id, StatusCode::NOT_FOUND));
        };
        if let Some(default_method) = change.default_method.as_ref().filter(|id| !id.is_empty()) {
            let owner = self
                .methods
                .get(default_method)
                .map(|method| &method.customer);
            if owner.and_then(Option::as_deref) != Some(id) {
                let message = format!(
                    "The customer does not have a payment method with the ID {default_method}. The payment method must be attached to the customer."
                );
                let param = "invoice_settings[default_payment_method]";
                return Err(ApiError::invalid("resource_missing", param, message));
            }
        }
        customer.metadata = changed_metadata(&customer.metadata, change.metadata)?;
        let fields = [
            (&mut customer.email, change.email),
            (&mut customer.name, change.name),
            (&mut customer.description, change.description),
            (&mut customer.default_method, change.default_method),
            (&mut customer.default_source, change.default_source),
        ];
        for (field, change) in fields {
            if let Some(text) = change {
                *field = Some(text).filter(|text| !text.is_empty());
            }
        }
        Ok(customer.to_json())
    }

    /// Deletes a customer. The customer's payments stay.
    pub fn delete_customer(&mut self, id: &str) -> ApiResult {
        if self.customers.remove(id).is_none() {
            return Err(missing_customer(id, StatusCode::NOT_FOUND));
        }
        self.deleted_customers.insert(id.to_owned());
        self.customer(id)
    }

    /// Returns a customer as JSON. For a deleted one, returns only its id and `deleted: true`.
    pub fn customer(&self, id: &str) -> ApiResult {
        if self.deleted_customers.contains(id) {
            return Ok(json!({ "id": id, "object": "customer", "deleted": true }));
        }
        self.customers
            .get(id)
            .map(Customer::to_json)
            .ok_or_else(|| missing_customer(id, StatusCode::NOT_FOUND))
    }

    /// The id of the customer's `default_source`, or else of the default payment method.
    pub fn default_method(&self, customer: &str) -> Option<String> {
        let customer = self.customers.get(customer)?;
        customer
            .default_source
            .clone()
            .or(customer.default_method.clone())
    }

    /// Lists the payment methods of a customer, the newest first. Stripe's libraries request the
    /// next page from `url`.
    pub fn list_methods(&self, id: &str, kind: Option<&str>, page: &Page, url: &str) -> ApiResult {
        let Some(customer) = self.customers.get(id) else {
            return Err(missing_customer(id, StatusCode::NOT_FOUND));
        };
        let after = page.starting_after.as_ref();
        let end = customer.methods.iter().position(|id| Some(id) == after);
        let mut methods = customer.methods[..end.unwrap_or(customer.methods.len())]
            .iter()
            .rev()
            .filter_map(|id| self.method(id).ok())
            .filter(|method| kind.is_none_or(|kind| method["type"] == kind));
        let data: Vec<Value> = methods.by_ref().take(page.limit).collect();
        let has_more = methods.next().is_some();
        Ok(json!({ "object": "list", "url": url, "has_more": has_more, "data": data }))
    }

    pub fn create_method(&mut self, id: String, traits: MethodTraits, metadata: Metadata) -> Value {
        let method = Method {
            id: id.clone(),
            created: self.now.unix_s,
            traits,
            customer: None,
            metadata,
        };
        let json = method.to_json();
        self.methods.insert(id, method);
        json
    }

    pub fn method(&self, id: &str) -> ApiResult {
        self.methods
            .get(id)
            .map(Method::to_json)
            .ok_or_else(|| missing_method(id, StatusCode::NOT_FOUND))
    }

    /// Gives a payment method the kind and the behaviour of the test method `like`, as when a card
    /// expires. The method keeps its id and its number.
    pub fn change_method(&mut self, id: &str, like: &str) -> ApiResult {
        let like = cards::by_name(like)
            .ok_or_else(|| ApiError::invalid_value("like", "This is no test payment method."))?;
        let method = self
            .methods
            .get_mut(id)
            .ok_or_else(|| missing_method(id, StatusCode::NOT_FOUND))?;
        method.traits.kind = like.kind;
        method.traits.behaviour = like.behaviour;
        Ok(method.to_json())
    }

    /// Removes a payment method from its customer, also as the default one. The method can never be
    /// charged again.
    pub fn detach(&mut self, id: &str) -> ApiResult {
        let method = self
            .methods
            .get_mut(id)
            .ok_or_else(|| missing_method(id, StatusCode::NOT_FOUND))?;
        let Some(owner) = method.customer.take() else {
            return Err(ApiError::malformed("The payment method has no customer."));
        };
        method.traits.behaviour = MethodBehaviour::Detached;
        if let Some(customer) = self.customers.get_mut(&owner) {
            customer.methods.retain(|method| method != id);
            customer.default_method.take_if(|method| method == id);
            customer.default_source.take_if(|method| method == id);
        }
        Ok(method.to_json())
    }

    /// Attaches a payment method to a customer. If `id` names a test method, this creates a method
    /// with the id `fresh_id`. Refuses another customer's method, and declines a test card that
    /// fails when it is attached.
    pub fn attach(&mut self, id: &str, customer: &str, fresh_id: String) -> ApiResult {
        if !self.customers.contains_key(customer) {
            return Err(missing_customer(customer, StatusCode::BAD_REQUEST));
        }
        let id = self
            .find_or_create_method(id, fresh_id)
            .ok_or_else(|| missing_method(id, StatusCode::NOT_FOUND))?;
        let Some(method) = self.methods.get_mut(&id) else {
            return Err(missing_method(&id, StatusCode::NOT_FOUND));
        };
        if method
            .customer
            .as_deref()
            .is_some_and(|owner| owner != customer)
        {
            return Err(ApiError::malformed(
                "The payment method you provided has already been attached to a customer.",
            ));
        }
        if let (true, MethodBehaviour::Declines(decline)) =
            (method.traits.attach_declines, method.traits.behaviour)
        {
            return Err(decline.error());
        }
        if method.customer.replace(customer.to_owned()).is_none()
            && let Some(customer) = self.customers.get_mut(customer)
        {
            customer.methods.push(id);
        }
        Ok(method.to_json())
    }
}
