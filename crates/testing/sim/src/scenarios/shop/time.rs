//! How time passes in the shop.
//!
//! The full mode simulates each millisecond of a *visit*, which lasts a few seconds. The fast mode
//! simulates only while messages travel. When all machines are idle, it moves their clocks ahead by
//! a *beat*, which wakes each task that waits for its next round. Both skip the days in between.

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use tokio::sync::oneshot;

use super::state::Shop;
use super::story::PausePoint;

/// After a skip, the workers need this long to open new sessions, to scan and to charge.
const VISIT: Duration = Duration::from_millis(2_500);
/// The shop looks at the ledger and the provider this often.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
const PATIENCE: Duration = Duration::from_secs(120);
/// The fast mode counts only the time in which something happens.
const FAST_PATIENCE: Duration = Duration::from_secs(10);
/// Longer than the pause of each loop of a worker, except that of its scans.
const BEAT: Duration = Duration::from_secs(2);
/// Longer than the pause between two scans. A scan costs more than all other loops together.
pub const LONG_BEAT: Duration = Duration::from_secs(10);
/// The machines are idle after this many ticks without a message. A sync takes less.
const IDLE_TICKS: u32 = 6;
/// Enough for the leases of a killed worker to expire.
const USUAL_ROUNDS_MAX: u32 = 30;
/// A skip during a scan makes that scan look slow, and the worker then pauses for ten minutes. That
/// is 43 rounds.
const ROUNDS_MAX: u32 = 120;

struct Scans {
    begun: u64,
    ended: u64,
}

impl Shop<'_> {
    /// Advances the simulation by at most [`POLL_INTERVAL`]. Before that, ends and injects faults,
    /// and starts the operator's next requests. Afterwards, calls [`Shop::observe`]. Returns true if
    /// the fast mode has found all machines idle.
    fn step(&mut self) -> Result<bool> {
        self.faults.heal_due(self.world)?;
        if self.world.elapsed() >= self.next_fault
            && let Some(kind) = self.fault_random.pick(&self.fault_kinds)
        {
            self.faults.bring(self.world, kind)?;
            self.count("fault", 1);
            self.next_fault = self.world.elapsed() + self.fault_random.between_ms(500, 12_000);
        }
        self.update_payers()?;
        self.operator.send_requests(self.world)?;
        let is_idle = if self.world.settings.fast {
            self.run_while_messages_travel()?
        } else {
            self.world.run_for(POLL_INTERVAL)?;
            false
        };
        let has_news = self.observe()?;
        Ok(is_idle && !has_news)
    }

    /// Returns true if the machines became idle within [`POLL_INTERVAL`].
    fn run_while_messages_travel(&mut self) -> Result<bool> {
        let until = self.world.elapsed() + POLL_INTERVAL;
        let mut idle_ticks = 0;
        while idle_ticks < IDLE_TICKS && self.world.elapsed() < until {
            self.world.step()?;
            idle_ticks += 1;
            if self.world.has_message_in_flight() {
                idle_ticks = 0;
            }
        }
        self.world.check_properties()?;
        Ok(idle_ticks == IDLE_TICKS)
    }

    /// Lets a moment pass, in which requests that were just made arrive.
    pub fn run_briefly(&mut self) -> Result<()> {
        if !self.world.settings.fast {
            return self.run_for(VISIT / 10);
        }
        let deadline = self.world.elapsed() + FAST_PATIENCE;
        while !self.step()? {
            ensure!(self.world.elapsed() < deadline, "the machines never rest");
        }
        Ok(())
    }

    fn run_for(&mut self, lasts: Duration) -> Result<()> {
        let until = self.world.elapsed() + lasts;
        while self.world.elapsed() < until {
            self.step()?;
        }
        Ok(())
    }

    /// Lets the workers run: for a visit, or in the fast mode until nothing changes any more.
    /// Returns true if that is a *quiet moment*: every worker runs, and has finished its work. The
    /// full mode has none before its end.
    pub fn work(&mut self) -> Result<bool> {
        if !self.world.settings.fast {
            self.run_for(VISIT)?;
            return Ok(false);
        }
        let can_finish = self.workers.stalled_at.is_none() && self.do_all_workers_run();
        self.run_briefly()?;
        let mut scans = self.scans();
        for round in 0..ROUNDS_MAX {
            // A worker tries an invoice again and again while it waits for a stalled charge.
            if self.workers.stalled_at.is_some() && round == USUAL_ROUNDS_MAX {
                return Ok(false);
            }
            // A proposal may wait without a message, and each long beat would then time it out
            // again.
            let rest = if round < USUAL_ROUNDS_MAX {
                Duration::ZERO
            } else {
                2 * POLL_INTERVAL
            };
            // Short beats finish the charges, and write their results. A long one brings a scan,
            // and a last short one lets the workers act on it.
            if self.beat(BEAT, rest)? || self.beat(LONG_BEAT, rest)? || self.beat(BEAT, rest)? {
                scans = self.scans();
            } else if !can_finish || (self.has_scanned_since(&scans) && !self.has_work_in_flight())
            {
                return Ok(can_finish);
            }
        }
        bail!("the workers never finish")
    }

    /// Moves the clocks ahead, and runs for `rest` and until the machines are idle again. Returns
    /// true if an invoice or a payment has changed.
    fn beat(&mut self, time: Duration, rest: Duration) -> Result<bool> {
        let changes = self.changes;
        self.world.skip(time)?;
        self.run_for(rest)?;
        self.run_briefly()?;
        Ok(self.changes > changes)
    }

    /// For each worker with a table, how many scans it has begun and ended.
    fn scans(&self) -> Vec<Scans> {
        (1..=self.world.settings.workers)
            .filter(|_| self.table.is_some())
            .map(|number| &self.world.workers[&number])
            .map(|worker| Scans {
                begun: worker.machine.pauses.times_reached("before_scan"),
                ended: worker.machine.pauses.times_reached("after_scan"),
            })
            .collect()
    }

    /// Whether each worker with a table has begun a scan since `before`, and has ended it.
    fn has_scanned_since(&self, before: &[Scans]) -> bool {
        self.scans().iter().zip(before).all(|(now, before)| {
            let begun = now.begun - before.begun;
            begun > 0 && now.ended - before.ended >= begun
        })
    }

    fn has_work_in_flight(&self) -> bool {
        let is_leased = |id: &str| {
            let invoice = self.world.replay().invoice(id);
            invoice.is_some_and(|invoice| invoice.lease.is_some())
        };
        !self.operator.is_idle()
            || !self.application.is_idle()
            || !self.deliveries.is_idle()
            || self.debts.iter().any(|debt| is_leased(&debt.id))
    }

    /// Advances the shop until `holds` is true. Fails if that takes too long.
    pub fn wait_until(&mut self, what: &str, mut holds: impl FnMut(&Shop) -> bool) -> Result<()> {
        let patience = if self.world.settings.fast {
            FAST_PATIENCE
        } else {
            PATIENCE
        };
        let deadline = self.world.elapsed() + patience;
        let mut is_idle = false;
        while !holds(self) {
            ensure!(
                self.world.elapsed() < deadline,
                "waited in vain until {what}"
            );
            if is_idle {
                self.world.skip(BEAT)?;
                // A command on an archived invoice takes two syncs without a message. A second beat
                // would time it out.
                self.run_for(2 * POLL_INTERVAL)?;
            }
            is_idle = self.step()?;
        }
        Ok(())
    }

    /// Advances the shop until the task returns its result. Fails if that takes too long.
    pub fn done<T>(&mut self, what: &str, mut job: oneshot::Receiver<T>) -> Result<T> {
        let mut result = None;
        self.wait_until(what, |_| {
            result = job.try_recv().ok();
            result.is_some()
        })?;
        result.context("a task ended without a result")
    }

    /// Moves all clocks ahead by `time`, and starts to deliver the late webhooks. The full mode
    /// may interrupt a charge.
    pub fn skip(&mut self, time: Duration) -> Result<()> {
        self.observe()?;
        self.world.skip(time)?;
        self.world
            .note(format_args!("{} minutes pass", time.as_secs() / 60));
        self.deliveries.send_late(self.world, &mut self.customers)
    }

    /// Lets the workers run, and holds each charge at this point until [`Shop::end_stall`]. Returns
    /// false, and ends the stall, if no charge has reached the point.
    pub fn stall_at(&mut self, point: PausePoint) -> Result<bool> {
        let times_reached = |shop: &Shop| -> u64 {
            shop.world
                .workers
                .values()
                .map(|worker| worker.machine.pauses.times_reached(point.name()))
                .sum()
        };
        let before = times_reached(self);
        self.hold_charges_at(Some(point));
        self.work()?;
        let is_any_held = times_reached(self) > before;
        if !is_any_held {
            self.hold_charges_at(None);
        }
        Ok(is_any_held)
    }

    /// Lets the requests arrive that were made during a stall, and then the charges go on.
    pub fn end_stall(&mut self) -> Result<()> {
        if self.workers.stalled_at.is_some() {
            self.run_briefly()?;
            self.hold_charges_at(None);
            self.run_briefly()?;
        }
        Ok(())
    }

    /// Kills the workers, also in a stall, and starts them again.
    pub fn kill_workers(&mut self) -> Result<()> {
        self.count(
            "killed in a stall",
            self.workers.stalled_at.is_some().into(),
        );
        self.restart_workers()?;
        self.hold_charges_at(None);
        Ok(())
    }

    fn hold_charges_at(&mut self, point: Option<PausePoint>) {
        self.workers.stalled_at = point;
        for worker in self.world.workers.values() {
            worker.machine.pauses.hold_at(point.map(PausePoint::name));
        }
    }

    /// Ends the current faults, and waits for a leader and for the operator's queued requests. New
    /// faults still begin unless `fault_kinds` is empty.
    pub fn end_faults(&mut self) -> Result<()> {
        if !self.world.settings.fast {
            self.faults.heal_all(self.world)?;
        }
        let has_leader = |shop: &Shop| shop.world.current_leader().is_some();
        self.wait_until("a node leads", has_leader)?;
        self.wait_for_operator()
    }

    /// Ends the current faults, and lets no new one begin during `work`.
    pub fn without_faults<T>(&mut self, work: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        let fault_kinds = std::mem::take(&mut self.fault_kinds);
        self.end_faults()?;
        let result = work(self);
        self.fault_kinds = fault_kinds;
        result
    }

    /// Advances the shop until all of the operator's queued requests are answered.
    pub fn wait_for_operator(&mut self) -> Result<()> {
        self.wait_until("the operator is done", |shop| shop.operator.is_idle())
    }
}
