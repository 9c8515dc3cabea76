//! The text of an id: cheap to clone, and cheap to compare.

use std::cmp::Ordering;
use std::hash::{Hash, Hasher};
use std::ops::Deref;

use arcstr::ArcStr;

/// Sorts like a `str`, and has the size of an `Arc<str>`.
///
/// It has its first eight bytes in place, like an abbreviated key of PostgreSQL. So most comparisons
/// follow no pointer, which in a large index would miss the CPU's cache.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct SharedText {
    /// Big-endian, and padded with zeros.
    head: u64,
    text: ArcStr,
}

impl From<&str> for SharedText {
    fn from(text: &str) -> Self {
        let mut head = [0; 8];
        let length = text.len().min(head.len());
        head[..length].copy_from_slice(&text.as_bytes()[..length]);
        Self {
            head: u64::from_be_bytes(head),
            text: text.into(),
        }
    }
}

impl Deref for SharedText {
    type Target = str;

    #[inline]
    fn deref(&self) -> &str {
        &self.text
    }
}

impl Ord for SharedText {
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        self.head.cmp(&other.head).then_with(|| {
            if ArcStr::ptr_eq(&self.text, &other.text) {
                Ordering::Equal
            } else {
                self.text.cmp(&other.text)
            }
        })
    }
}

impl PartialOrd for SharedText {
    #[inline]
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Hash for SharedText {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.text.hash(state);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The order of ids decides which invoice a rule meets first, so it is part of the state.
    #[test]
    fn texts_compare_like_strings() {
        let texts = [
            "",
            "\0",
            "a",
            "a\0",
            "ab",
            "b",
            "invoice",
            "invoice-",
            "invoice-10",
            "invoice-9",
            "invoiceé",
            "invoiceü",
            "é",
        ];
        for one in texts {
            for other in texts {
                let [left, right] = [one, other].map(SharedText::from);
                assert_eq!(left.cmp(&right), one.cmp(other), "{one:?} {other:?}");
                assert_eq!(left == right, one == other, "{one:?} {other:?}");
            }
        }
    }
}
