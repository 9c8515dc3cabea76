//! Encodes a PAID or CANCELLED invoice as one record, for the archive and for the memory.

use billing_types::ClusterTime;
use serde::Serialize;

use super::index::index_entries;
use crate::ledger::record::{Invoice, Notes};

/// Most records fit, so encoding one allocates little.
const USUAL_BYTES_MAX: usize = 1024;

/// The invoice, its optional notes, and its extensions if it has any.
#[derive(Clone)]
pub(crate) struct PackedFields {
    bytes: Box<[u8]>,
    notes_start: usize,
    extensions_start: usize,
}

impl PackedFields {
    pub fn of(invoice: &Invoice) -> Self {
        let mut bytes = Vec::with_capacity(USUAL_BYTES_MAX);
        append(&mut bytes, invoice);
        let notes_start = bytes.len();
        append(&mut bytes, &invoice.notes);
        let extensions_start = bytes.len();
        if let Some(extensions) = invoice.extensions() {
            append(&mut bytes, &extensions);
        }
        Self {
            bytes: bytes.as_slice().into(),
            notes_start,
            extensions_start,
        }
    }

    /// Returns the whole record.
    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    pub fn into_bytes(self) -> Vec<u8> {
        self.bytes.into()
    }

    pub fn invoice(&self) -> &[u8] {
        &self.bytes[..self.notes_start]
    }

    pub fn notes(&self) -> Option<&[u8]> {
        // An `Option` begins with one byte, behind which None has nothing.
        let notes = &self.bytes[self.notes_start + 1..self.extensions_start];
        (!notes.is_empty()).then_some(notes)
    }

    pub fn extensions(&self) -> Option<&[u8]> {
        let extensions = &self.bytes[self.extensions_start..];
        (!extensions.is_empty()).then_some(extensions)
    }
}

/// Decodes a record, and derives its index entries. Returns None unless the bytes are an invoice
/// that can be archived.
pub(crate) fn unpack(record: &[u8]) -> Option<Invoice> {
    let ((mut invoice, notes), rest): ((Invoice, Option<Box<Notes>>), _) =
        postcard::take_from_bytes(record).ok()?;
    invoice.notes = notes;
    let whole = rest.is_empty() || {
        let (extensions, rest) = postcard::take_from_bytes(rest).ok()?;
        rest.is_empty() && invoice.extend(extensions)
    };
    if !whole {
        return None;
    }
    // The entries of a settled invoice do not depend on the time.
    invoice.indexed = index_entries(&invoice, ClusterTime(0));
    invoice.indexed.settled.is_some().then_some(invoice)
}

fn append(bytes: &mut Vec<u8>, value: &impl Serialize) {
    // Fails only for a sequence of unknown length, which no record has.
    postcard::to_extend(value, bytes).expect("a record is packed into memory");
}
