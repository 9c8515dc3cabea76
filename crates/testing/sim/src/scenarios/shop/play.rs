//! Plays stories side by side in one world, and says which of them fail. A failed story ends, and
//! the others go on.

use std::fmt;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use billing_core::AuditEvent;

use super::acts::{Act, OutsideActors, Which};
use super::closing;
use super::customer::{Customer, NextBill};
use super::debt::DOLLAR;
use super::exemptions::Nuisance;
use super::methods::Method;
use super::state::Shop;
use super::story::{FailedStory, Step, Story};
use super::worker_setup::SecondWorker;
use crate::faults::Kind;
use crate::machines::worker_name;
use crate::profile::DAY;
use crate::properties::{BrokenProperty, broken};
use crate::world::World;

/// What becomes of a step that is impossible when its turn comes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Impossible {
    /// For a drawn story.
    Skipped,
    /// For a stored story, which has such a step only if something has changed.
    Fails,
}

/// The context of the first error, with the stories that have failed.
#[derive(Debug)]
pub struct FailedStories(pub Vec<FailedStory>);

impl fmt::Display for FailedStories {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "failed stories: {}. The first error", self.0.len())
    }
}

/// The name of the property that has failed.
pub fn property_of(error: &anyhow::Error) -> &str {
    let broken = error.downcast_ref::<BrokenProperty>();
    broken.map_or("liveness", |broken| &broken.property)
}

/// Plays the stories under these faults, and ends them as [`closing::close`] does. The stories must
/// have the same storage and the same shared steps.
pub fn play(
    world: &mut World,
    stories: &[Story],
    impossible: Impossible,
    faults: &[Kind],
) -> Result<()> {
    let storage = stories.first().context("no story")?.storage;
    if world.settings.fast && !stories.iter().any(Story::needs_second_worker) {
        world.settings.workers = 1;
    }
    let customers = stories.iter().map(Customer::new).collect();
    let mut shop = Shop::open(world, storage, customers)?;
    shop.world.note(format_args!("faults: {faults:?}"));
    shop.fault_kinds = faults.to_vec();
    shop.tolerates_nuisances = impossible == Impossible::Skipped;
    let mut player = Player {
        shop,
        people: OutsideActors::default(),
        impossible,
    };
    let ended = player
        .take_steps(stories)
        .and_then(|()| closing::close(&mut player.shop, &mut player.people));
    let mut shop = player.shop;
    // An error that ends the whole world comes first, unless it is about one story.
    let mut errors = Vec::new();
    if let Err(error) = ended
        && shop.has_customers()
    {
        match shop.customer_named_by(&error) {
            Some(customer) if shop.customers[customer].failure.is_none() => {
                shop.customers[customer].failure = Some(error);
            }
            _ => errors.push(error),
        }
        let live = shop
            .customers
            .iter()
            .filter(|customer| customer.failure.is_none());
        shop.world
            .record
            .add_to_total("stories.unfinished", live.count() as u64);
    }
    shop.record_totals();
    for (customer, story) in shop.customers.iter().zip(stories) {
        for (kind, error) in &customer.nuisances {
            let prefix = Nuisance::PREFIX;
            shop.world.note(format_args!(
                "{prefix}{kind:?}: {error:#}. Its story: {story}"
            ));
        }
    }

    let mut failed = Vec::new();
    for (customer, story) in shop.customers.into_iter().zip(stories) {
        if let Some(error) = customer.failure {
            failed.push(FailedStory {
                breaks: property_of(&error).to_owned(),
                story: story.clone(),
            });
            errors.push(error);
        }
    }
    match errors.into_iter().next() {
        Some(error) => Err(error.context(FailedStories(failed))),
        None => Ok(()),
    }
}

struct Player<'w> {
    shop: Shop<'w>,
    people: OutsideActors,
    impossible: Impossible,
}

impl Player<'_> {
    /// Takes each story's own steps up to the next shared one, and then that step once.
    fn take_steps(&mut self, stories: &[Story]) -> Result<()> {
        let mut rests: Vec<_> = stories
            .iter()
            .map(|story| story.steps.iter().copied().peekable())
            .collect();
        loop {
            for (customer, rest) in rests.iter_mut().enumerate() {
                while let Some(step) = rest.next_if(|step| !step.is_shared()) {
                    if self.shop.customers[customer].failure.is_none() {
                        let taken = self.take(customer, step);
                        self.shop.blame(customer, taken)?;
                    }
                }
            }
            let shared: Vec<_> = rests.iter_mut().map(Iterator::next).collect();
            ensure!(
                shared.iter().all(|step| *step == shared[0]),
                "the stories of one world have different shared steps"
            );
            let Some(step) = shared[0] else {
                return Ok(());
            };
            self.shop.world.note(format_args!("step {step:?}"));
            self.shop.before_shared_step()?;
            if step != Step::KillWorkers {
                self.shop.end_stall()?;
            }
            self.take(0, step)?;
        }
    }

    fn take(&mut self, customer: usize, step: Step) -> Result<()> {
        if self.try_step(customer, step)? || self.impossible == Impossible::Skipped {
            return Ok(());
        }
        Err(self.differs(customer, format!("{step:?} is impossible")))
    }

    /// Returns false if the step is impossible now. A shared step ignores `customer`.
    fn try_step(&mut self, customer: usize, step: Step) -> Result<bool> {
        let Player { shop, people, .. } = self;
        let own = &mut shop.customers[customer];
        match step {
            Step::Price(dollars) => own.next_bill.total = dollars * DOLLAR,
            Step::DueIn(days) => own.next_bill.due_in = days * DAY,
            Step::OddId => own.next_bill.has_odd_id = true,
            Step::Second => own.next_bill.is_second = true,
            Step::NoCall => own.next_bill.has_call = false,
            Step::Part(dollars) => own.part = dollars * DOLLAR,
            Step::With(method) => own.method = method,
            Step::Hooks(webhooks) => own.webhooks = webhooks,
            Step::Bill(method) => {
                let bill = std::mem::take(&mut own.next_bill);
                let debt = shop.bill(customer, method, &bill)?;
                if bill.has_call {
                    shop.state(debt)?;
                } else {
                    shop.state_without_call(debt)?;
                }
            }
            Step::BillAgain => {
                let first = own.newest_debt();
                let Some(first) = first.filter(|debt| people.may_bill_again(shop, *debt)) else {
                    return Ok(false);
                };
                let debt = shop.bill_again(first, NextBill::SECOND_TOTAL)?;
                shop.state(debt)?;
            }
            Step::Do(act) => return self.act(customer, act, 0, Which::Newest),
            Step::DoToOldest(act) => return self.act(customer, act, 0, Which::Oldest),
            Step::DoToEarlier(act) => return self.act(customer, act, 1, Which::Newest),
            Step::Chores => people.do_chores(shop, customer)?,
            Step::NewCard => match own.newest_debt() {
                Some(debt) => shop.replace_method(debt, Method::Visa)?,
                None => return Ok(false),
            },
            Step::Charged(_) | Step::Declines(_) | Step::Expect(_) | Step::Listed(_) => {
                self.check(customer, step)?;
            }
            Step::Work => {
                if shop.work()? {
                    people.finish_mending(shop);
                    shop.judge_quiet_moment()?;
                }
            }
            Step::Days(days) => shop.skip(days * DAY)?,
            Step::Minutes(minutes) => shop.skip(minutes * Duration::from_secs(60))?,
            Step::Stall(point) => return shop.stall_at(point),
            Step::KillWorkers => shop.kill_workers()?,
            Step::Stop(worker) => shop.world.stop_machine(&worker_name(worker), false),
            Step::Resume(worker) => shop.world.resume_machine(&worker_name(worker)),
            Step::StopWorker => match shop.debts.len().checked_sub(1) {
                Some(debt) => shop.stop_workers(debt)?,
                None => return Ok(false),
            },
            // A ledger cannot know that it is live before its first live attempt.
            Step::Rehearse if !has_attempt(shop) => return Ok(false),
            Step::Rehearse | Step::TestKey => {
                shop.start_second_worker(SecondWorker::WithTestKey)?;
            }
            Step::StartWithoutSource if shop.table.is_none() => return Ok(false),
            Step::StartWithoutSource => shop.start_second_worker(SecondWorker::WithoutSource)?,
            Step::MendWorkers => people.mend_workers(shop)?,
            Step::AcceptSmallFees => shop.accept_small_fees()?,
            Step::RetryNewMethods => shop.retry_new_methods()?,
            Step::Reconcile => shop.run_daily_reconcile()?,
            Step::FollowAdvice => people.follow_advice(shop)?,
            Step::Backup => people.back_up(shop)?,
            Step::RestoreDatabase => return shop.restore_database(),
            Step::RestoreBackup => return people.restore_backup(shop, false),
            Step::RestoreInHaste => return people.restore_backup(shop, true),
        }
        Ok(true)
    }

    /// Does the act to the customer's newest debt, or to the debt `back` places before it.
    fn act(&mut self, customer: usize, act: Act, back: usize, which: Which) -> Result<bool> {
        match self.shop.customers[customer].debts.iter().nth_back(back) {
            Some(&debt) => self.people.act(&mut self.shop, act, debt, which),
            None => Ok(false),
        }
    }

    /// Fails unless the step describes the customer's newest debt.
    fn check(&mut self, customer: usize, wanted: Step) -> Result<()> {
        let Some(debt) = self.shop.customers[customer].newest_debt() else {
            return Err(self.differs(customer, "it has no debt".to_owned()));
        };
        let shop = &mut self.shop;
        let invoice = shop.read_invoices()?.swap_remove(debt).unwrap_or_default();
        let (holds, found) = match wanted {
            Step::Charged(times) => {
                let found = shop
                    .payments
                    .of(&shop.debts[debt].id)
                    .filter(|payment| payment.ours && payment.has_succeeded())
                    .count();
                (found == times, found.to_string())
            }
            Step::Declines(times) => {
                let found = shop.customers[customer]
                    .records
                    .iter()
                    .map(|seen| &seen.record.what)
                    .filter(|event| matches!(event, AuditEvent::NotCharged { counted: true, .. }))
                    .count();
                (found == times, found.to_string())
            }
            Step::Expect(status) => {
                let found = invoice.invoice.map(|invoice| invoice.status());
                (found == Some(status.into()), format!("{found:?}"))
            }
            Step::Listed(reason) => {
                let found = invoice.person_reason();
                (found == Some(reason.into()), format!("{found:?}"))
            }
            _ => return Ok(()),
        };
        ensure!(
            holds,
            self.differs(customer, format!("{wanted:?} finds {found}"))
        );
        Ok(())
    }

    fn differs(&self, customer: usize, what: String) -> anyhow::Error {
        let debt = self.shop.customers[customer].newest_debt();
        let invoice = debt.map(|debt| self.shop.debts[debt].id.as_str());
        broken("story_holds", invoice, what)
    }
}

fn has_attempt(shop: &Shop) -> bool {
    shop.world
        .records()
        .iter()
        .any(|seen| seen.record.what == AuditEvent::Begun)
}
