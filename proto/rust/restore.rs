//! The id of a restore. The first restored node generates and prints it, and the operator gives it
//! to all other nodes.

use std::fmt;
use std::str::FromStr;

/// Identifies one restore, so that nodes of two restores of the same backup never form one cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RestoreId(pub [u8; RestoreId::BYTES]);

/// The text is not a restore id.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "`{found}` is not a restore id: 16 of 0-9 and a-f, as the restore of the first node printed them"
)]
pub struct NoRestoreId {
    found: String,
}

impl RestoreId {
    pub const BYTES: usize = 8;
}

impl fmt::Display for RestoreId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

impl FromStr for RestoreId {
    type Err = NoRestoreId;

    fn from_str(text: &str) -> Result<RestoreId, NoRestoreId> {
        let refused = || NoRestoreId {
            found: text.to_owned(),
        };
        // `from_str_radix` alone would also accept a plus sign, upper case and fewer digits.
        let digits = |byte: u8| byte.is_ascii_digit() || (b'a'..=b'f').contains(&byte);
        if text.len() != 2 * RestoreId::BYTES || !text.bytes().all(digits) {
            return Err(refused());
        }
        let number = u64::from_str_radix(text, 16).map_err(|_| refused())?;
        Ok(RestoreId(number.to_be_bytes()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_printed_restore_id_can_be_read() {
        for bytes in [[0; 8], [0xff; 8], [0, 1, 2, 3, 0xab, 0xcd, 0xef, 0x10]] {
            let id = RestoreId(bytes);
            assert_eq!(id.to_string().parse(), Ok(id));
        }
        for text in [
            "",
            "0123456789abcde",
            "0123456789abcdef0",
            "+123456789abcdef",
            "0123456789ABCDEF",
            "0123456789abcdeg",
            " 123456789abcdef",
            "01234567-9abcdef",
            "ä123456789abcde",
        ] {
            let refused = text.parse::<RestoreId>().err();
            let said = refused
                .map(|refused| refused.to_string())
                .unwrap_or_default();
            assert!(said.contains(&format!("`{text}`")), "{text}: {said}");
            assert!(said.contains("16 of 0-9 and a-f"), "{text}: {said}");
        }
    }
}
