//! How the changes of `billingctl cluster fetch-access` look.

use super::{Json, Row, json::object};

/// A token or a CA that was added to a file, or removed from it.
pub struct Change {
    pub file: &'static str,
    /// `added` or `removed`.
    pub change: &'static str,
    pub item: String,
}

impl Row for Change {
    const HEADERS: &'static [&'static str] = &["FILE", "CHANGE", "ITEM"];
    fn cells(&self) -> Vec<String> {
        vec![
            self.file.to_owned(),
            self.change.to_owned(),
            self.item.clone(),
        ]
    }
    fn json(self) -> Json {
        let Change { file, change, item } = self;
        object! { file, change, item }
    }
}
