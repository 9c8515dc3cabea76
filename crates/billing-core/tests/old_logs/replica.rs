//! A ledger with the records that it has archived, as a node keeps them.

use std::collections::BTreeMap;

use billing_core::release::JOURNAL;
use billing_core::{
    Actor, Applied, ArchivedRecord, Command, Config, FinishUpgrade, InvoiceFilter, InvoiceId,
    InvoiceView, Ledger, Rejection, Reply, Stamp, WithRecords,
};

#[derive(Clone)]
pub struct Replica {
    pub ledger: Ledger,
    /// The records by their numbers, also the outdated ones.
    archive: BTreeMap<u64, Vec<u8>>,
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
        assert_eq!(applied.failed_self_checks, []);
        for archived in &applied.archived {
            self.archive
                .insert(archived.number, archived.record.clone());
        }
        applied
    }

    /// Adds the archived records that the command needs, as a leader does.
    fn with_records(&self, command: Command) -> Command {
        let records: Vec<_> = self
            .ledger
            .records_needed(&command)
            .map(|number| ArchivedRecord {
                number,
                record: self.archive[&number].clone(),
            })
            .collect();
        if records.is_empty() {
            command
        } else {
            Command::WithRecords(Box::new(WithRecords { records, command }))
        }
    }

    /// Runs one command, and lets no time pass.
    pub fn run(&mut self, command: Command) -> Result<Reply, Rejection> {
        let stamp = Stamp {
            base: self.ledger.now(),
            elapsed_ms: 0,
            wall: self.ledger.wall(),
            wall_jumped_ms: 0,
        };
        let batch = [(Actor::ledger(), self.with_records(command))];
        self.apply(stamp, &batch).results.remove(0)
    }

    /// Returns a copy that has started release 5, and keeps this many settled invoices in memory.
    pub fn upgraded(&self, settled_kept: u32) -> Self {
        let mut copy = self.clone();
        let start = Command::StartRelease(FinishUpgrade {
            release: JOURNAL,
            settled_kept,
            audit_kept: u32::MAX,
        });
        assert_eq!(copy.run(start), Ok(Reply::Done));
        copy
    }

    /// Returns an invoice from the memory or the archive. None: the id was only leased.
    pub fn view(&self, id: &InvoiceId) -> Option<InvoiceView> {
        match self.ledger.archived_number(id) {
            Some(number) => self.ledger.archived_view(&self.archive[&number]),
            None => self.ledger.invoice_view(id),
        }
    }

    /// Returns the ids of all invoices, also of the archived ones.
    pub fn ids(&self) -> Vec<InvoiceId> {
        let page = self
            .ledger
            .invoices(&InvoiceFilter::default(), None, usize::MAX);
        assert_eq!(page.more_after, None);
        let archived = self
            .archive
            .values()
            .filter_map(|record| self.ledger.archived_view(record));
        let mut ids: Vec<_> = page
            .rows
            .into_iter()
            .chain(archived)
            .map(|view| view.invoice)
            .collect();
        ids.sort_unstable();
        ids.dedup();
        ids
    }
}
