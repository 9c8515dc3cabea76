//! How the operator starts and stops the shop's workers. The fast mode has a second one only if a
//! story needs it.

use anyhow::Result;

use super::debt::Way;
use super::operator;
use super::state::Shop;
use super::table::Table;
use super::worker_setup::SecondWorker;

impl Shop<'_> {
    /// The numbers of the workers that can charge the debt.
    fn workers_of(&self, debt: usize) -> Vec<u64> {
        let debt = &self.debts[debt];
        if debt.way == Way::Row && *self.sellers().end() > 1 {
            vec![debt.seller]
        } else {
            (1..=self.world.settings.workers).collect()
        }
    }

    /// Whether each worker that could charge the debt is stopped, runs without its table, or has a
    /// test key, with which the live ledger refuses it.
    pub fn lacks_worker(&self, debt: usize) -> bool {
        let is_second_useless = match self.workers.second {
            SecondWorker::LikeTheFirst => false,
            SecondWorker::WithoutSource => self.debts[debt].way == Way::Row,
            SecondWorker::WithTestKey => true,
        };
        self.workers_of(debt).iter().all(|number| {
            self.workers.stopped.contains(number) || (*number == 2 && is_second_useless)
        })
    }

    /// Whether each worker is set up rightly, may work, and is neither stopped nor standing still.
    pub fn do_all_workers_run(&self) -> bool {
        let mut clocks = self
            .world
            .workers
            .values()
            .map(|worker| &worker.machine.clock);
        self.workers.second == SecondWorker::LikeTheFirst
            && !self.workers.is_any_stopped()
            && !self.workers.are_barred
            && !clocks.any(|clock| clock.is_stopped())
    }

    /// Stops the workers that can charge the debt. Only [`Shop::start_stopped_workers`] ends that.
    pub fn stop_workers(&mut self, debt: usize) -> Result<()> {
        let numbers = self.workers_of(debt);
        self.workers.stopped.extend(numbers);
        self.restart_workers()
    }

    /// Restarts the workers with `--retry-new-method`.
    pub fn retry_new_methods(&mut self) -> Result<()> {
        self.workers.retry_new_method = true;
        self.world
            .note(format_args!("the workers retry new methods"));
        self.restart_workers()
    }

    /// Runs the workers once with `--trust-row-ids`, and then without it again.
    pub fn trust_row_ids_once(&mut self) -> Result<()> {
        self.world.note(format_args!("the workers trust row ids"));
        self.workers.trust_row_ids = true;
        self.mend_workers()?;
        self.work()?;
        self.workers.trust_row_ids = false;
        self.restart_workers()
    }

    /// Lets `billing.toml` accept small late fees, if the shop has a table.
    pub fn accept_small_fees(&mut self) -> Result<()> {
        let Some(table) = &mut self.table else {
            return Ok(());
        };
        table.accepts_small_fees = true;
        self.world
            .note(format_args!("billing.toml accepts small fees"));
        self.restart_workers()
    }

    pub fn start_stopped_workers(&mut self) -> Result<()> {
        self.workers.stopped.clear();
        self.mend_workers()
    }

    /// Restarts both workers with the correct configuration. That also ends the long pause after a
    /// scan during which days passed.
    pub fn mend_workers(&mut self) -> Result<()> {
        self.workers.second = SecondWorker::LikeTheFirst;
        self.restart_workers()
    }

    /// Gives the workers the list of payers, if it has changed.
    pub fn update_payers(&mut self) -> Result<()> {
        if std::mem::take(&mut self.workers.has_old_payers) {
            let payers = operator::payers(&self.debts)?;
            for worker in self.world.workers.values() {
                worker.set_payers(payers.clone());
            }
        }
        Ok(())
    }

    /// Restarts both workers, so that they read their files again.
    pub fn restart_workers(&mut self) -> Result<()> {
        self.start_worker(1, SecondWorker::LikeTheFirst)?;
        self.start_second_worker(self.workers.second)
    }

    /// Restarts worker 2 with this configuration, which later restarts keep.
    pub fn start_second_worker(&mut self, how: SecondWorker) -> Result<()> {
        self.workers.second = how;
        self.start_worker(2, how)
    }

    fn start_worker(&mut self, number: u64, how: SecondWorker) -> Result<()> {
        let worker = self.world.workers[&number].clone();
        let name = &worker.machine.name;
        let live = how != SecondWorker::WithTestKey;
        worker.reconfigure(self.operator.gate(&self.debts, live)?);
        worker.serve_api();
        worker.set_retry_new_method(self.workers.retry_new_method);
        worker.set_trust_row_ids(self.workers.trust_row_ids);
        let is_unused = number > self.world.settings.workers;
        worker.set_disabled(is_unused || self.workers.stopped.contains(&number));
        worker.set_source(match how {
            SecondWorker::LikeTheFirst => self.source(name, number.min(*self.sellers().end())),
            SecondWorker::WithoutSource => None,
            SecondWorker::WithTestKey => self.table.as_ref().map(Table::copy).transpose()?,
        });
        if worker.machine.clock.is_stopped() {
            self.world.resume_machine(name);
        }
        self.world.bounce_client(name);
        Ok(())
    }
}
