//! The scenario `own_charges_restores`: a backup is taken during the faults of `own_charges`,
//! charges continue, and then every disk is lost. The operator restores the backup, which lacks the
//! newest invoices, payments and news, and follows docs/operate/backup.md. Then the faults
//! continue. In half of the runs, the operator leaves out of the export each invoice whose lost
//! payments the application's look-up can find.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use billing_client::v1::InvoiceStatus;
use billing_core::{IdempotencyKey, TtlMs};

use super::books::{Books, Payment, Status};
use super::catch_up::{self, Export};
use super::company::Company;
use super::debt::Debt;
use super::events::{self, Event};
use super::judge::{self, read_verdicts};
use super::setup::Search;
use super::{INSTANCES, holders};
use crate::random::SeededRandom;
use crate::scenarios::restore::{
    backup_length, check_leases_waited, greatest_token, restore, wait_until_restored,
};
use crate::scenarios::steps::insist;
use crate::scenarios::swarm_restores::{back_up, let_last_messages_arrive, lose_cluster};
use crate::world::{World, WorldSettings};

const LOAD_EXPORT: &str = "LoadExport";
const LOAD_EXPORT_AGAIN: &str = "LoadExportAgain";
/// The steps of the manual that a canary leaves out.
pub const STEPS: &[&str] = &[LOAD_EXPORT, LOAD_EXPORT_AGAIN];

/// In place of five minutes, in which nothing would happen.
pub(super) const TTL_MS_MAX: u64 = 20_000;
/// The longest time in flight that an instance states. It includes the lag of the search.
const IN_FLIGHT_MAX: Duration = Duration::from_secs(10);

/// The settings of the simulated world for this scenario.
pub fn settings(random: &SeededRandom) -> WorldSettings {
    WorldSettings {
        ttl_max: TtlMs::new(TTL_MS_MAX).expect("the TTL is within its bounds"),
        ..super::settings(random)
    }
}

/// Runs the scenario described at the top of this file. Fails if a check or a property fails.
pub fn run(world: &mut World) -> Result<()> {
    let mut faulty = super::begin(world)?;
    let company = faulty.load.company.clone();
    faulty.run_between_ms(world, 6_000, 14_000)?;
    company.provider.hold_debits(true);
    let file = back_up(world, &mut faulty)?;
    let kept = backup_length(&file)?;
    world.note(format_args!("a backup holds {kept} records"));
    lose_cluster(world, &mut faulty.faults, kept)?;
    let greatest = greatest_token(world);
    let has_all_records = !world.may_lack_records();
    faulty.run_between_ms(world, 0, 5_000)?;

    company.set_stopped(true);
    for name in INSTANCES {
        world.bounce_client(name);
    }
    let stopped_at = world.elapsed();
    let_last_messages_arrive(world, &mut faulty.faults)?;
    // The restore takes the records of the newest permissions away.
    if has_all_records {
        judge::check_function_calls(world, &company)?;
    }
    // The manual says to check the clock, because a node refuses a backup from its future.
    faulty.faults.correct_wall_clocks(world)?;
    restore(world, &file, kept, 0)?;
    company.note_restored();
    // The last node checks its clock in its first step, before the next fault.
    world.step()?;
    faulty.run_between_ms(world, 1_000, 6_000)?;
    super::heal(world, &mut faulty.faults)?;
    let (index, at) = wait_until_restored(world, greatest)?;
    world.run_for((stopped_at + IN_FLIGHT_MAX).saturating_sub(world.elapsed()))?;
    // With a slow operator, leases are granted again while charges are still forbidden.
    let is_slow = world.random.below(2) == 0;
    if is_slow {
        holders::wait_for_grant(world)?;
    }
    count_losses(world, &company)?;
    let export = bring_up_to_date(world, &company)?;
    company.set_stopped(false);
    if !is_slow {
        holders::wait_for_grant(world)?;
    }
    check_leases_waited(world, index, at)?;

    let calls_before = company.calls().len();
    faulty.run_between_ms(world, 3_000, 6_000)?;
    company.provider.hold_debits(false);
    faulty.run_between_ms(world, 5_000, 9_000)?;
    for call in &company.calls()[calls_before..] {
        company
            .events
            .count(Event::PermittedAfterRestore, &call.invoice);
    }
    if takes_step(world, LOAD_EXPORT_AGAIN) {
        super::heal(world, &mut faulty.faults)?;
        export.load_ended_debits(world, &company)?;
    }
    super::end(world, faulty, events::WITH_RESTORE)
}

/// Takes steps 2 to 5 of "Before you allow charges", and returns the export.
fn bring_up_to_date(world: &mut World, company: &Arc<Company>) -> Result<Export> {
    let refused = catch_up::state_invoices(world, company, company.debts())?;
    let mut debts = company.debts();
    if world.random.below(2) == 0 {
        debts = leave_to_look_ups(world, company, debts)?;
    }
    let export = Export::take(company, &debts);
    if takes_step(world, LOAD_EXPORT) {
        export.load(world, company)?;
    }
    catch_up::state_invoices(world, company, refused)?;
    catch_up::waive_late_fees(world, company)?;
    insist(world, "allow charges", async |client| {
        client.allow_charges("the provider's export").await
    })?;
    Ok(export)
}

/// Returns the invoices that need the export, because no look-up shows what the ledger has lost.
fn leave_to_look_ups(world: &mut World, company: &Company, debts: Vec<Debt>) -> Result<Vec<Debt>> {
    let ids = debts.iter().map(|debt| debt.id.clone()).collect();
    let mut exported = Vec::new();
    for (debt, verdict) in debts.into_iter().zip(read_verdicts(world, ids)?) {
        let books = company.provider.books(&debt);
        // The ledger asks only about an invoice that it would charge, and no provider knows the
        // order of a payment and a fee.
        let is_asked_about = debt.change.is_none()
            && !matches!(
                verdict.invoice.status(),
                InvoiceStatus::Paid | InvoiceStatus::Failed | InvoiceStatus::Review
            );
        let is_lost =
            |payment: &Payment| payment.status().is_live() && !verdict.has_pending(&payment.id);
        // A late webhook about the return would list the invoice for a person before any look-up.
        let has_won_dispute = books
            .payments()
            .iter()
            .any(|payment| payment.has_been(Status::Won));
        let event = if is_asked_about && debt.is_always_listed() && !has_won_dispute {
            Event::LeftToList
        } else if is_asked_about && is_found_by_reference(&debt, &books, verdict.invoice.attempts) {
            Event::LeftToSearchByReference
        } else {
            exported.push(debt);
            continue;
        };
        if books.payments().iter().any(is_lost) {
            company.count(event, &debt);
        }
    }
    Ok(exported)
}

/// Whether a search by reference finds all that came after attempt `number_last`. It stops at an
/// attempt that has not reached the provider, and one status cannot tell a payment's history.
fn is_found_by_reference(debt: &Debt, books: &Books, number_last: u32) -> bool {
    let all_search = debt.setups.iter().all(|setup| {
        matches!(
            setup.look_up,
            Some(Search::ByAttempt | Search::WithMoneyBack)
        ) && setup.sends_reference == debt.setups[0].sends_reference
    });
    let mut numbers = BTreeSet::new();
    for payment in books.payments() {
        let Ok(key) = IdempotencyKey::parse(&payment.request.key) else {
            return false;
        };
        let mut stages = payment.stages();
        if payment.was_presented_again() || stages.any(|stage| stage.status().is_about_money_back())
        {
            return false;
        }
        numbers.insert(key.number.get());
    }
    let next = number_last + 1;
    all_search
        && (next..)
            .zip(numbers.range(next..))
            .all(|(expected, number)| expected == *number)
}

/// Whether the operator takes this one of [`STEPS`].
fn takes_step(world: &World, step: &str) -> bool {
    world.settings.hidden_choice.as_deref() != Some(step)
}

/// Counts what the provider's books have, and the restored ledger lacks.
fn count_losses(world: &mut World, company: &Company) -> Result<()> {
    let debts = company.debts();
    let ids = debts.iter().map(|debt| debt.id.clone()).collect();
    for (debt, verdict) in debts.iter().zip(read_verdicts(world, ids)?) {
        let books = company.provider.books(debt);
        let has_payment = !verdict.invoice.charge_references.is_empty();
        if verdict.invoice.invoice.is_none() {
            company.count(Event::InvoiceLost, debt);
        }
        if verdict.invoice.open_attempt.is_some() {
            company.count(Event::OpenAttemptRestored, debt);
        }
        if books.paid().is_some() && !has_payment {
            company.count(Event::PaymentLost, debt);
        }
        for payment in books.payments() {
            if payment.status().is_running() && !verdict.has_pending(&payment.id) {
                company.count(Event::RunningDebitLost, debt);
            }
            if payment.has_been(Status::Returned) && !verdict.has_lost(&payment.id) {
                company.count(Event::ReturnLost, debt);
            }
        }
    }
    Ok(())
}
