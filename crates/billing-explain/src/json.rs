//! JSON values whose objects keep the order in which their fields are written.
//!
//! Fields have the names of `proto/billing/v1`. Statuses and other enums lose their prefix
//! (`PAID`), bytes are hex, times are RFC 3339, and tokens are strings: they start at unix ms <<
//! 20, and a program that reads numbers as doubles would round them into another holder's token.

use std::borrow::Cow;

use billing_proto::v1;
use indexmap::IndexMap;
use serde::Serialize;
use serde_json::Value;

pub use crate::{object, text::time};

/// `serde_json::Value` sorts the fields of an object. Its feature that keeps them in order would
/// apply to every crate in the same build.
#[derive(Clone, Debug, Serialize)]
#[serde(untagged)]
pub enum Json {
    Null,
    /// A boolean, a number or a string. Infinity and NaN are written as `null`.
    Scalar(Value),
    List(Vec<Json>),
    Object(IndexMap<Cow<'static, str>, Json>),
}

/// `object! { invoice_id, token: text }`: an object with these fields, in this order.
///
/// `object! { v1::Lease { invoice_id, token: token.to_string() } = lease }`: an object with all
/// fields of a struct. It does not compile without one of them, so no new field is forgotten.
#[macro_export]
macro_rules! object {
    (@value $field:ident) => { $crate::json::Json::from($field) };
    (@value $field:ident $value:expr) => { $crate::json::Json::from($value) };
    ($($field:ident $(: $value:expr)?),* $(,)?) => {
        $crate::json::Json::Object([
            $((stringify!($field).into(), $crate::object!(@value $field $($value)?))),*
        ].into())
    };
    ($type:path { $($field:ident $(: $value:expr)?),* $(,)? } = $from:expr) => {{
        let $type { $($field),* } = $from;
        $crate::object! { $($field $(: $value)?),* }
    }};
}

impl Json {
    /// A list of items whose type has no conversion into [`Json`].
    pub fn list<T>(items: Vec<T>, json: impl FnMut(T) -> Json) -> Json {
        Json::List(items.into_iter().map(json).collect())
    }

    /// Adds a field that is left out when it has no value.
    pub fn and(self, name: &'static str, value: Option<impl Into<Json>>) -> Json {
        match value {
            Some(value) => self.merge(Json::Object([(name.into(), value.into())].into())),
            None => self,
        }
    }

    /// Appends the fields of another object. Returns `self` unchanged unless both are objects.
    pub fn merge(self, other: Json) -> Json {
        match (self, other) {
            (Json::Object(mut fields), Json::Object(others)) => {
                fields.extend(others);
                Json::Object(fields)
            }
            (value, _) => value,
        }
    }
}

macro_rules! scalars {
    ($($type:ty),*) => {
        $(impl From<$type> for Json {
            fn from(value: $type) -> Json {
                Json::Scalar(value.into())
            }
        })*
    };
}

scalars!(bool, u32, u64, i32, i64, f64, String, &str);

impl<T: Into<Json>> From<Option<T>> for Json {
    fn from(value: Option<T>) -> Json {
        value.map_or(Json::Null, Into::into)
    }
}

impl<T: Into<Json>> From<Vec<T>> for Json {
    fn from(items: Vec<T>) -> Json {
        Json::list(items, Into::into)
    }
}

/// Lower-case hex.
pub fn hex(bytes: &[u8]) -> String {
    hex::encode(bytes)
}

/// `PAID` for INVOICE_STATUS_PAID.
pub fn status(status: impl Into<i32>) -> String {
    enum_name(
        status.into(),
        v1::InvoiceStatus::as_str_name,
        "INVOICE_STATUS_",
    )
}

/// The name of an enum's value, without the prefix. A value of a newer server, which this
/// program has no name for, is shown by its number.
pub fn enum_name<E: TryFrom<i32>>(number: i32, name: fn(&E) -> &str, prefix: &str) -> String {
    match E::try_from(number) {
        Ok(value) => name(&value).trim_start_matches(prefix).to_owned(),
        Err(_) => number.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_keep_their_order() {
        let b = "text";
        let a = 1_u64;
        let json = object! { b, a, nothing: None::<bool> }.and("left_out", None::<bool>);
        let text = serde_json::to_string(&json).expect("plain values");
        assert_eq!(text, r#"{"b":"text","a":1,"nothing":null}"#);
    }

    #[test]
    fn a_status_from_a_newer_server_is_shown_by_its_number() {
        assert_eq!(status(v1::InvoiceStatus::Paid), "PAID");
        assert_eq!(status(77), "77");
    }
}
