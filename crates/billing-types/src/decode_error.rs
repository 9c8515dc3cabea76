//! Names postcard's error for bytes that it cannot decode, and puts it into words for an operator.

use std::convert::Infallible;

use postcard::{DeserializerError, UnexpectedEnd};

/// The error of `postcard::from_bytes` and `postcard::take_from_bytes`.
pub type DecodeError = DeserializerError<UnexpectedEnd, Infallible>;

/// Returns the reason in plain words. postcard's own text is a variant's name, such as "Pop".
#[must_use]
pub fn describe(error: &DecodeError) -> String {
    match error {
        DeserializerError::Decode(postcard::DecodeError::Pop(_)) => "it ends too early".to_owned(),
        DeserializerError::Custom(_) => "it holds a value that its type does not allow".to_owned(),
        other => format!("it holds a badly encoded value ({other})"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_reason_is_a_sentence() {
        let reason =
            |bytes: &[u8]| describe(&postcard::from_bytes::<Result<bool, ()>>(bytes).unwrap_err());
        assert_eq!(reason(&[0]), "it ends too early");
        assert_eq!(
            reason(&[2]),
            "it holds a value that its type does not allow"
        );
        assert_eq!(reason(&[0, 2]), "it holds a badly encoded value (BadBool)");
    }
}
