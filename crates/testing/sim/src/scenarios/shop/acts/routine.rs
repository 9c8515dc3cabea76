//! What the operator does for the whole shop: mends the workers, follows advice, makes backups and
//! restores them.

use anyhow::Result;
use tokio::sync::oneshot;

use super::OutsideActors;
use crate::scenarios::restore::take_scheduled_backup;
use crate::scenarios::shop::advice::OperatorSession;
use crate::scenarios::shop::collection;
use crate::scenarios::shop::recovery::restore_cluster;
use crate::scenarios::shop::state::Shop;
use crate::scenarios::steps::until_done;

/// The backup of the cluster. A story has one at most.
#[derive(Default)]
pub struct Backups {
    /// Gets the file. `None`: there is no backup, or it is used or discarded.
    file: Option<oneshot::Receiver<Option<Vec<u8>>>>,
    /// The backup contains at least this many of the operator's first requests.
    requests: usize,
}

impl Backups {
    pub fn discard(&mut self) {
        self.file = None;
    }
}

impl OutsideActors {
    /// Mends the operator's mistakes, and starts the workers with the correct configuration. If one
    /// was stopped, first checks that billingd lists its invoices.
    pub fn mend_workers(&mut self, shop: &mut Shop) -> Result<()> {
        shop.without_faults(|shop| {
            self.mend_now(shop)?;
            if shop.workers.is_any_stopped() {
                collection::check_stopped_workers(shop)?;
            }
            // In the full mode, days may have passed during a scan, after which a long pause comes.
            if shop.do_all_workers_run() && shop.world.settings.fast {
                return Ok(());
            }
            shop.start_stopped_workers()
        })
    }

    /// The operator first lets billingd catch up with the table and the provider.
    pub fn follow_advice(&mut self, shop: &mut Shop) -> Result<()> {
        shop.without_faults(|shop| {
            self.mend_workers(shop)?;
            shop.reconcile()?;
            // One visit of the full mode may be too short.
            if !shop.work()? {
                shop.work()?;
            }
            let findings = shop.reconcile()?;
            OperatorSession::default().follow(shop, &findings).map(drop)
        })
    }

    /// Backs the table up, and starts a backup of the cluster.
    pub fn back_up(&mut self, shop: &mut Shop) -> Result<()> {
        if let Some(table) = &mut shop.table {
            table.back_up()?;
        }
        let take = |client| until_done(client, take_scheduled_backup);
        self.backups = Backups {
            file: Some(shop.world.start_as_operator(take)?),
            requests: shop.operator.answered(),
        };
        shop.run_briefly()
    }

    /// Loses all disks, and restores the backup. False: there is none.
    pub fn restore_backup(&mut self, shop: &mut Shop, in_haste: bool) -> Result<bool> {
        shop.without_faults(|shop| {
            self.mend_workers(shop)?;
            let job = self.backups.file.take();
            let file = job.map(|job| shop.done("the backup is taken", job));
            let Some(file) = file.transpose()?.flatten() else {
                return Ok(false);
            };
            let name = if in_haste {
                "RestoreInHaste"
            } else {
                "RestoreBackup"
            };
            shop.count(name, 1);
            restore_cluster(shop, &file, self.backups.requests, in_haste)?;
            Ok(true)
        })
    }
}
