//! The id by which an operator names an action to undo.

use std::fmt;
use std::str::FromStr;

use billing_proto::convert::timestamp;
use billing_proto::v1;
use billing_types::WallTime;

/// Names one action of an invoice for good, such as `3-1796083200000`: its position in the journal
/// and its time. The position alone can name another action after a restore.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ActionId {
    pub number: u32,
    /// `None`: a version before 0.5 has recorded the action.
    pub recorded_at: Option<WallTime>,
}

impl ActionId {
    /// Builds the undo of this action. `reason` may be empty.
    pub fn undo(self, invoice_id: &str, reason: &str) -> v1::UndoAction {
        let action = v1::UndoableAction {
            number: self.number,
            recorded_at: self.recorded_at.map(timestamp),
            ..Default::default()
        };
        v1::UndoAction::new(invoice_id, &action, reason)
    }
}

impl fmt::Display for ActionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.recorded_at {
            Some(at) => write!(f, "{}-{}", self.number, at.0),
            None => write!(f, "{}", self.number),
        }
    }
}

impl FromStr for ActionId {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<ActionId, Self::Err> {
        const EXPECTED: &str = "expected the id of an action, such as 3-1796083200000";
        let (number, unix_ms) = match text.split_once('-') {
            Some((number, unix_ms)) => (number, Some(unix_ms.parse().map_err(|_| EXPECTED)?)),
            None => (text, None),
        };
        Ok(ActionId {
            number: number.parse().map_err(|_| EXPECTED)?,
            recorded_at: unix_ms.map(WallTime),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_action_id_is_read_as_it_is_printed() {
        for text in ["3-1796083200000", "3"] {
            let id = text.parse::<ActionId>();
            assert_eq!(id.map(|id| id.to_string()).as_deref(), Ok(text));
        }
        for text in ["", "-3", "3-", "3-4-5", "last"] {
            assert!(text.parse::<ActionId>().is_err(), "{text}");
        }
    }
}
