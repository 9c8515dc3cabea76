//! The table of `invoice undo`: the actions on an invoice that can be undone.

use billing_explain::{
    facts::ActionFacts,
    journal::{action_name, undo_warning},
    text::local,
};
use jiff::tz::TimeZone;

use super::{InvoiceFacts, Json, Row, json::object};

/// An action with its words.
pub struct UndoableRow<'a> {
    action: &'a ActionFacts,
    local_time: String,
    description: String,
}

impl<'a> UndoableRow<'a> {
    /// Returns a row for each action that can be undone, the oldest first.
    pub fn all(state: &'a InvoiceFacts, zone: &TimeZone) -> Vec<UndoableRow<'a>> {
        let row = |action: &'a ActionFacts| UndoableRow {
            action,
            local_time: action
                .id
                .recorded_at
                .map(|at| local(at.0, zone))
                .unwrap_or_default(),
            description: action_name(state, action),
        };
        state.undoable().iter().map(row).collect()
    }
}

impl Row for UndoableRow<'_> {
    const HEADERS: &'static [&'static str] = &["ACTION", "TIME", "DESCRIPTION", "WARNING"];

    fn cells(&self) -> Vec<String> {
        vec![
            self.action.id.to_string(),
            self.local_time.clone(),
            self.description.clone(),
            undo_warning(self.action).unwrap_or_default().to_owned(),
        ]
    }

    fn json(self) -> Json {
        Json::from(self.action).merge(object! { description: self.description })
    }
}
