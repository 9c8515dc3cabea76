//! A ledger with the records that it has archived, as a node keeps them.

use std::collections::BTreeMap;

use billing_core::{Actor, Applied, ArchivedInvoice, Command, Config, InvoiceId, Ledger, Stamp};

#[derive(Clone)]
pub struct Replica {
    pub ledger: Ledger,
    /// The newest record of each invoice that was ever archived.
    archive: BTreeMap<InvoiceId, ArchivedInvoice>,
}

impl Replica {
    pub fn new() -> Self {
        Self {
            ledger: Ledger::new(Config::default()),
            archive: BTreeMap::new(),
        }
    }

    pub fn apply(&mut self, stamp: Stamp, batch: &[(Actor, Command)]) -> Applied {
        let applied = self.ledger.apply(stamp, batch);
        for archived in &applied.archived {
            self.archive
                .insert(archived.invoice.clone(), archived.clone());
        }
        applied
    }
}
