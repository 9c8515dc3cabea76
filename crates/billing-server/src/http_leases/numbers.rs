//! Reads a number in any of the forms that JSON libraries write. A report comes after money has
//! moved, so `4900.0` and `"4900"` must be as good as `4900`.

use serde::de::{Error, Unexpected};
use serde::{Deserialize, Deserializer};
use serde_json::Value;

/// Above this, a floating-point number no longer has every whole number.
const EXACT_MAX: f64 = (1_u64 << f64::MANTISSA_DIGITS) as f64;

/// Reads an optional number, which may be in quotes.
pub fn any<'de, D: Deserializer<'de>>(from: D) -> Result<Option<f64>, D::Error> {
    let number = match Value::deserialize(from)? {
        Value::Null => return Ok(None),
        Value::Number(number) => number.as_f64(),
        Value::String(text) => text.parse().ok(),
        _ => None,
    };
    let number = number.filter(|number: &f64| number.is_finite());
    number.map(Some).ok_or_else(no_number)
}

/// Reads an optional whole number, which may be in quotes or have a fraction of zero.
pub fn whole<'de, D: Deserializer<'de>>(from: D) -> Result<Option<i64>, D::Error> {
    let value = Value::deserialize(from)?;
    if let Some(exact) = value.as_i64() {
        return Ok(Some(exact));
    }
    match any(value).map_err(|_| no_number())? {
        Some(number) if number.fract() != 0.0 || number.abs() >= EXACT_MAX => Err(no_number()),
        number => Ok(number.map(|number| number as i64)),
    }
}

/// Reads a sum whose absence has a meaning. Refuses null, which may be a database's missing value.
pub fn stated<'de, D: Deserializer<'de>>(from: D) -> Result<Option<i64>, D::Error> {
    i64::deserialize(from).map(Some)
}

/// Reads an optional time in milliseconds, and drops its fraction.
pub fn milliseconds<'de, D: Deserializer<'de>>(from: D) -> Result<Option<i64>, D::Error> {
    match any(from)? {
        Some(ms) if ms.abs() >= EXACT_MAX => Err(no_number()),
        ms => Ok(ms.map(|ms| ms as i64)),
    }
}

fn no_number<E: Error>() -> E {
    E::invalid_value(Unexpected::Other("another value"), &"a number")
}
