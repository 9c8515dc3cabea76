//! Parses form-encoded bodies and queries into flat keys, such as `metadata[invoice_id]`. Each key
//! may occur once, and unknown parameters are refused.

use std::collections::BTreeMap;

use crate::error::ApiError;
use crate::limits::{METADATA_KEY_LENGTH_MAX, METADATA_PAIRS_MAX, METADATA_VALUE_LENGTH_MAX};

/// The most parameters in one request. Requests with more are refused.
const PARAMETERS_MAX: usize = 256;

/// The parameters of a request. A handler takes its parameters, and `finish` refuses the rest.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Deserialize, serde::Serialize)]
pub struct Params(BTreeMap<String, String>);

impl Params {
    /// Parses a form. Gives each item of a list such as `expand[]` a numbered key. Refuses a
    /// duplicate key, and more than `PARAMETERS_MAX` parameters.
    pub fn parse(bytes: &[u8]) -> Result<Params, ApiError> {
        let mut params = BTreeMap::new();
        for (position, (key, value)) in form_urlencoded::parse(bytes).enumerate() {
            if position >= PARAMETERS_MAX {
                return Err(ApiError::malformed(format!(
                    "More than {PARAMETERS_MAX} parameters."
                )));
            }
            // `expand[]=a&expand[]=b` is a list. Numbers its items, so that each one has its own
            // key.
            let key = match key.strip_suffix("[]") {
                Some(list) => format!("{list}[{position}]"),
                None => key.into_owned(),
            };
            if params.insert(key.clone(), value.into_owned()).is_some() {
                return Err(ApiError::malformed(format!("Duplicate parameter: {key}")));
            }
        }
        Ok(Params(params))
    }

    /// Removes and returns a parameter. An empty value counts as absent.
    pub fn take(&mut self, key: &str) -> Option<String> {
        self.0.remove(key).filter(|value| !value.is_empty())
    }

    /// Removes and returns a parameter, even an empty one. In an update, an empty value clears the
    /// field.
    pub fn take_change(&mut self, key: &str) -> Option<String> {
        self.0.remove(key)
    }

    /// Takes a parameter, and fails if it is absent or empty.
    pub fn require(&mut self, key: &str) -> Result<String, ApiError> {
        self.take(key).ok_or_else(|| ApiError::missing(key))
    }

    pub fn take_integer(&mut self, key: &str) -> Result<Option<u64>, ApiError> {
        let Some(text) = self.take(key) else {
            return Ok(None);
        };
        let invalid = |_| ApiError::invalid_integer(key, format!("Invalid integer: {text}"));
        text.parse().map(Some).map_err(invalid)
    }

    /// Takes a boolean parameter. An absent or empty one is false.
    pub fn take_bool(&mut self, key: &str) -> Result<bool, ApiError> {
        match self.take(key).as_deref() {
            // Python's `requests` encodes booleans with a capital letter.
            None | Some("false" | "False") => Ok(false),
            Some("true" | "True") => Ok(true),
            Some(text) => Err(ApiError::invalid_value(
                key,
                format!("Invalid boolean: {text}"),
            )),
        }
    }

    /// As `take_map_changes`, but drops the pairs with an empty value.
    pub fn take_map(&mut self, prefix: &str) -> Result<BTreeMap<String, String>, ApiError> {
        Ok(self
            .take_map_changes(prefix)?
            .into_iter()
            .filter(|(_, value)| !value.is_empty())
            .collect())
    }

    /// Takes `prefix[key]=value` pairs, including those with an empty value, which clears the key
    /// in an update. Refuses pairs beyond Stripe's limits for metadata.
    pub fn take_map_changes(&mut self, prefix: &str) -> Result<Vec<(String, String)>, ApiError> {
        let changes = self.take_group(prefix);
        if changes.len() > METADATA_PAIRS_MAX {
            let message = format!(
                "{prefix} holds {} pairs; {METADATA_PAIRS_MAX} is the most.",
                changes.len()
            );
            return Err(ApiError::invalid_value(prefix, message));
        }
        if changes.iter().any(|(key, value)| {
            key.chars().count() > METADATA_KEY_LENGTH_MAX
                || value.chars().count() > METADATA_VALUE_LENGTH_MAX
        }) {
            let message = format!(
                "In {prefix}, a key has up to {METADATA_KEY_LENGTH_MAX} characters, and a value up to {METADATA_VALUE_LENGTH_MAX}."
            );
            return Err(ApiError::invalid_value(prefix, message));
        }
        Ok(changes)
    }

    /// Takes the items of `key[]=a&key[]=b`.
    pub fn take_list(&mut self, key: &str) -> Vec<String> {
        self.take_group(key)
            .into_iter()
            .map(|(_, value)| value)
            .collect()
    }

    /// Drops a parameter, or all parameters with this prefix, that clients send and the sandbox
    /// does not need.
    pub fn ignore(&mut self, key: &str) {
        self.0.remove(key);
        self.take_group(key);
    }

    /// Fails if a parameter is left that no handler has taken.
    pub fn finish(self) -> Result<(), ApiError> {
        match self.0.keys().next() {
            None => Ok(()),
            Some(unknown) => Err(ApiError::unknown_parameter(unknown)),
        }
    }

    fn take_group(&mut self, prefix: &str) -> Vec<(String, String)> {
        let open = format!("{prefix}[");
        let names: Vec<String> = self
            .0
            .range(open.clone()..)
            .map(|(key, _)| key.clone())
            .take_while(|key| key.starts_with(&open))
            .collect();
        let mut group = Vec::with_capacity(names.len());
        for name in names {
            if let Some(value) = self.0.remove(&name) {
                let inner = name[open.len()..].trim_end_matches(']').to_owned();
                group.push((inner, value));
            }
        }
        group
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Params {
        Params::parse(text.as_bytes()).expect("well formed")
    }

    #[test]
    fn bracketed_keys_become_a_map_and_escapes_are_decoded() {
        let mut params = parse("metadata%5Binvoice_id%5D=inv-1&metadata[note]=a+b%26c&amount=1500");
        let map = params.take_map("metadata").expect("small enough");
        assert_eq!(map.get("invoice_id").map(String::as_str), Some("inv-1"));
        assert_eq!(map.get("note").map(String::as_str), Some("a b&c"));
        assert_eq!(params.take_integer("amount").expect("a number"), Some(1500));
        params.finish().expect("all taken");
    }

    #[test]
    fn a_repeated_parameter_is_refused_unless_it_is_a_list() {
        assert!(Params::parse(b"amount=1&amount=2").is_err());
        let mut list = parse("expand[]=a&expand[]=b");
        list.ignore("expand");
        list.finish().expect("the whole list is taken");
    }

    #[test]
    fn the_order_of_parameters_does_not_matter() {
        assert_eq!(parse("a=1&b=2"), parse("b=2&a=1"));
        assert_ne!(parse("a=1&b=2"), parse("a=1&b=3"));
    }
}
