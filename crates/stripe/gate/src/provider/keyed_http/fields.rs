//! Finds the fields in which a `keyed_http` provider repeats the values of the charge request. Such
//! a provider is a JSON API that its profile, a TOML table, describes.

use serde_json::Value;

use crate::profile::KeyedHttpApi;

/// Where a payment in a response has one value of the request.
pub struct EchoedField {
    /// JSON pointers. The first one that leads to a value counts.
    pointers: Vec<String>,
    /// The profile names the field, so a successful payment must have it.
    is_named: bool,
}

impl EchoedField {
    /// Locates a field at the JSON pointer `named` from the profile. The empty pointer finds
    /// nothing.
    ///
    /// Without `named`, the field is expected where the request has `placeholder` as a whole value:
    /// from the top of the response, or from the object with the payment's id.
    pub fn new(api: &KeyedHttpApi, named: Option<&str>, placeholder: &str) -> EchoedField {
        let mut pointers = Vec::new();
        match named {
            Some("") => {}
            Some(pointer) => pointers.push(pointer.to_owned()),
            None => {
                let payment = api.reference.rsplit_once('/').unwrap_or_default().0;
                for pointer in pointers_to(&api.body, placeholder) {
                    pointers.extend([format!("{payment}{pointer}"), pointer]);
                }
                pointers.retain(|pointer| *pointer != api.reference);
            }
        }
        EchoedField {
            pointers,
            is_named: named.is_some_and(|pointer| !pointer.is_empty()),
        }
    }

    /// Returns the field's value in the payment, converted by `read`. None: the payment has no
    /// value that `read` accepts.
    pub fn find<T>(&self, payment: &Value, read: impl Fn(&Value) -> Option<T>) -> Option<T> {
        self.pointers
            .iter()
            .find_map(|pointer| payment.pointer(pointer).and_then(&read))
    }

    /// Returns the value as `find` does, but fails if the profile names the field and the payment
    /// lacks it.
    pub fn require<T>(
        &self,
        payment: &Value,
        read: impl Fn(&Value) -> Option<T>,
    ) -> Result<Option<T>, String> {
        match self.find(payment, read) {
            None if self.is_named => Err(format!("it has no usable value at {}", self.pointers[0])),
            found => Ok(found),
        }
    }
}

/// Returns the JSON pointers to all strings in the template that equal the placeholder.
fn pointers_to(template: &Value, placeholder: &str) -> Vec<String> {
    let below = |name: String, value| {
        pointers_to(value, placeholder)
            .into_iter()
            .map(move |rest| format!("/{name}{rest}"))
    };
    match template {
        Value::String(text) if text == placeholder => vec![String::new()],
        Value::Object(fields) => fields
            .iter()
            .flat_map(|(name, value)| below(name.replace('~', "~0").replace('/', "~1"), value))
            .collect(),
        Value::Array(items) => items
            .iter()
            .enumerate()
            .flat_map(|(nth, item)| below(nth.to_string(), item))
            .collect(),
        Value::String(_) | Value::Null | Value::Bool(_) | Value::Number(_) => Vec::new(),
    }
}
