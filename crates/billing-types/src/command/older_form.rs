//! Translates newer commands for a cluster in which a node of the last release still runs. A
//! translated outcome must never prove more than the original one.

use super::Command;

impl Command {
    /// Returns this command in a form that `release` can read. Returns None if there is no such
    /// form, and the command must wait until the upgrade is finished.
    #[must_use]
    pub fn in_release(self, release: u32) -> Option<Command> {
        if self.min_release() <= release {
            return Some(self);
        }
        match self {
            // The web UI has compared the invoice just before, and an `Act` has a version too.
            Self::IfUnchanged(form) => form.command.in_release(release),
            _ => None,
        }
    }
}
