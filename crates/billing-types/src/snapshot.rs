//! What the reader of a backup file needs of a ledger, and why a stored ledger cannot be used.

use std::io::{self, Read};

use crate::ids::LedgerId;

/// A ledger as a backup stores it. The wire verifies a backup through this trait, so that a client
/// compiles no ledger.
pub trait StoredLedger: Sized {
    /// A record that has left the ledger's memory.
    type Archived;

    /// Reads and checks the ledger, and passes its archived records to `archived`.
    fn read_with<R: Read>(
        from: &mut R,
        archived: &mut dyn FnMut(Self::Archived) -> io::Result<()>,
    ) -> Result<Self, BadSnapshot>;

    /// Returns the ledger's id, or None before its bootstrap.
    fn ledger_id(&self) -> Option<&LedgerId>;

    /// Returns the hash by which replicas are compared.
    fn state_hash(&self) -> [u8; 32];
}

/// Why a snapshot was refused.
#[derive(Debug, thiserror::Error)]
pub enum BadSnapshot {
    #[error("the snapshot has format {found}, this binary reads up to {known}: use a newer binary")]
    NewerFormat { found: u16, known: u16 },
    #[error("the snapshot is damaged: {0}")]
    Torn(String),
    #[error("the snapshot contains an impossible state: {0}")]
    Broken(#[from] Broken),
    #[error("the snapshot's state hash does not match its contents")]
    Hash,
    #[error("the snapshot could not be read: {0}")]
    Io(#[from] io::Error),
}

/// An invariant that does not hold, and the record that breaks it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invariant {rule} is broken: {what}")]
pub struct Broken {
    pub rule: &'static str,
    pub what: String,
}
