//! Joins the provider's charges with the ledger's invoices. Both sides change meanwhile, so it
//! reads both again before it reports a difference.

mod listed;
pub mod recheck;

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::BTreeSet;
use std::pin::pin;
use std::time::Duration;

use anyhow::{Context, bail};
use billing_client::{Client, Failure, Rejection};
use billing_env::MonoTime;
use billing_explain::facts::InvoiceFacts;
use billing_gate::{
    Gate, NamedCharge, OpenObject, PayerMatch, ProviderCharge, ReturnKind, StatedPayer,
};
use billing_source::{RowState, Source};
use billing_types::{InvoiceId, InvoiceStatus, LostChange, ProviderAccount, Reference, rule};
use futures::{StreamExt, TryStreamExt, stream};

use super::audit::{RecordedPayments, Restore};
use super::books::{ProviderLists, invoice_of};
use super::case::{ChargeWithReturns, InvoiceCase, Unmatched, is_result_of, names};
use super::judge::{InvoiceJudge, RepairAction};
use super::ledger::ComparedInvoice;
use super::lost_changes::UnpaidAttempt;
use super::repair::Repairer;
use super::report::{Compared, Finding, FindingKind, Payment, Scope, SumKind, account_name};
use super::rows::submit_lost_failures;
use super::steps::Steps;
use crate::source::ledger::history;

/// Invoices that are compared concurrently.
const CONCURRENCY: usize = 64;
/// How often an invoice with an open attempt is read during `--wait`.
const POLL_EVERY: Duration = Duration::from_millis(250);
/// The comparison fails if an invoice changes during this many checks in a row.
const CHECKS_MAX: u32 = 10;
/// Rounds of repairs for one invoice: by the lists, by a fresh read, after the report of a lost
/// change, and for what happened meanwhile.
const REPAIR_ROUNDS: u32 = 4;
/// The built-in values of `--provider` that share one list of charges.
const STRIPE_PROFILES: [&str; 2] = ["stripe", "stripe-charges"];

/// How to compare. These are also flags of `billing-worker reconcile`.
#[derive(Debug, PartialEq, Eq, clap::Args)]
pub struct CompareOptions {
    /// Record the payments, refunds and disputes that the ledger lacks, and cancel the unpaid
    /// objects that it no longer needs. Moves no money.
    #[arg(long)]
    pub fix: bool,
    /// How far before --since to look for an invoice's first charge, and for payments that
    /// succeeded or went back later.
    #[arg(long, default_value = "60d", value_name = "TIME", value_parser = humantime::parse_duration)]
    pub look_back: Duration,
    /// How long to wait, in all, for workers to record charges that have just succeeded, and as
    /// long again for them to write results to the database.
    #[arg(long, default_value = "15s", value_name = "TIME", value_parser = humantime::parse_duration)]
    pub wait: Duration,
    /// Leave out charges that name no invoice, such as a shop's sales on the same account.
    #[arg(long)]
    pub ignore_unnamed: bool,
    /// Accept that the ledger's payments all went through other accounts than --account.
    #[arg(long)]
    pub allow_idle_account: bool,
}

impl Default for CompareOptions {
    fn default() -> CompareOptions {
        CompareOptions {
            fix: false,
            look_back: Duration::from_hours(60 * 24),
            wait: Duration::from_secs(15),
            ignore_unnamed: false,
            allow_idle_account: false,
        }
    }
}

/// Compares the provider with the ledger, and repairs the ledger with `--fix`. Passes each result
/// to `compared`: first those of the charges without an invoice, then those of the invoices in
/// order of id, and last those of the invoices that only another invoice's struck payment leads to.
///
/// After a restore, `--fix` also submits the rows that have failed since the backup. Fails if the
/// ledger has charged only through other accounts, unless `--allow-idle-account` is set.
pub async fn compare(
    client: &Client,
    gate: &Gate,
    source: Option<&Source>,
    scope: &Scope,
    options: &CompareOptions,
    steps: &Steps,
    mut compared: impl FnMut(Compared) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let recorded = RecordedPayments::read(client, scope.period, steps)
        .await
        .context("cannot read the audit log")?;
    let ledger = client
        .ledger(false)
        .await
        .context("cannot read the ledger")?;
    // A repair would cancel the PaymentIntents of the other cluster.
    anyhow::ensure!(
        !(options.fix && ledger.replaced_by.is_some()),
        crate::admission::Barred::Replaced
    );
    let restore = if ledger.charges_allowed {
        None
    } else {
        Restore::newest(client).await?
    };
    let judge = InvoiceJudge {
        ledger,
        live: scope.live,
        lost_since: restore.as_ref().map(Restore::lost_since_s),
    };
    let to_the_present = judge.lost_since.is_some() && options.fix;
    let books =
        ProviderLists::read((client, gate), scope, to_the_present, &recorded, steps).await?;

    // The ledger knows these objects at any age.
    let to_close = client.objects_to_close(Some(&gate.provider_account()));
    let to_close: Vec<InvoiceId> = to_close
        .try_filter_map(async |object| Ok(object.invoice_id.parse().ok()))
        .try_collect()
        .await?;
    let paid = recorded.in_period().map(|payment| &payment.invoice);
    let invoices: BTreeSet<_> = books.invoices().chain(paid).chain(&to_close).collect();

    steps.begin("comparing invoices", Some(invoices.len() as u64));
    let comparison = Comparison {
        client,
        gate,
        source,
        scope,
        options,
        recorded: &recorded,
        books: &books,
        judge: &judge,
        listed_at: client.env().clock.monotonic(),
        account_used: Cell::new(false),
        other_account: OnceCell::new(),
        new_holders: RefCell::default(),
    };
    for charge in comparison.listed_for(None) {
        let case = InvoiceCase {
            charges: vec![charge],
            ..InvoiceCase::default()
        };
        compared(comparison.describe(&case)?)?;
    }
    let mut results = stream::iter(&invoices)
        .map(|id| comparison.compare_invoice(id))
        .buffered(CONCURRENCY);
    while let Some(result) = results.try_next().await? {
        steps.advance();
        if let Some(result) = result {
            compared(result)?;
        }
    }
    for id in comparison.new_holders.take() {
        if !invoices.contains(&id)
            && let Some(result) = comparison.compare_invoice(&id).await?
        {
            compared(result)?;
        }
    }
    if let Some((source, restore)) = source.zip(restore)
        && to_the_present
        && rule!(RestoreSubmitsLostFailures)
    {
        compared(Compared {
            fixed: submit_lost_failures(client, source, &restore).await?,
            ..Compared::default()
        })?;
    }
    if let Some(other) = comparison.other_account.get()
        && !comparison.account_used.get()
        && !options.allow_idle_account
    {
        bail!(
            "the ledger charged through {other}, and nothing through {}/{}: correct --account, or pass --allow-idle-account",
            scope.provider,
            scope.account
        );
    }
    Ok(())
}

/// All that the comparisons of the single invoices share.
struct Comparison<'a> {
    client: &'a Client,
    gate: &'a Gate,
    source: Option<&'a Source>,
    scope: &'a Scope,
    options: &'a CompareOptions,
    recorded: &'a RecordedPayments,
    books: &'a ProviderLists,
    judge: &'a InvoiceJudge,
    listed_at: MonoTime,
    /// An invoice has an attempt through the compared account.
    account_used: Cell<bool>,
    /// The first other account for which a payment was left out.
    other_account: OnceCell<String>,
    /// The invoices on which an operator has recorded a payment that names another invoice.
    new_holders: RefCell<BTreeSet<InvoiceId>>,
}

impl Comparison<'_> {
    /// Returns the listed charges of an invoice. For `None`, returns those without an invoice.
    fn listed_for(&self, id: Option<&InvoiceId>) -> impl Iterator<Item = ChargeWithReturns> {
        self.books.charges_of(id).map(|named| ChargeWithReturns {
            charge: named.charge.clone(),
            paid_by: named.paid_by.clone(),
            payer: PayerMatch::NotCompared,
            returns: self.books.returns_of(named),
            is_debit: named.is_debit,
        })
    }

    /// Compares one invoice, repairs it with `--fix`, and returns the result. `None`: the invoice
    /// belongs to an earlier period, and the ledger has its outcome.
    async fn compare_invoice(&self, id: &InvoiceId) -> anyhow::Result<Option<Compared>> {
        let ledger = self.read_invoice(id).await?;
        if ledger
            .last_account
            .iter()
            .any(|account| self.is_our_account(account))
        {
            self.account_used.set(true);
        }
        let charges = self.listed_for(Some(id));
        let objects = self.books.objects_of(id);
        let mut case = self
            .join(id, ledger, charges.collect(), objects.to_vec())
            .await?;
        let is_relevant = |case: &InvoiceCase| {
            anyhow::Ok(self.describe(case)?.is_in_period() || self.judge.needs_attention(case))
        };
        if !is_relevant(&case)? {
            return Ok(None);
        }
        let mut fixed = Vec::new();
        case = self.settle(id, case, &mut fixed).await?;
        let holds = self.options.fix && self.judge.lost_since.is_some();
        if holds && let Some(change) = self.judge.unsettled(&case) {
            let report = RepairAction::ReportLostChange(&change);
            self.repairer(id, &case).apply(&report).await?;
            case = self.join_again(id, case).await?;
            case = self.settle(id, case, &mut fixed).await?;
        }
        let left: Vec<_> = self
            .judge
            .repairs(&case)
            .into_iter()
            .flat_map(|repair| repair.changes)
            .collect();
        fixed.retain(|change| {
            let mut references = change.references.iter();
            let was_paid =
                change.kind == FindingKind::Payable && references.any(|id| case.has_charge(id));
            !was_paid && !left.iter().any(|other| other.is_about_the_same(change))
        });
        if fixed.is_empty() && !is_relevant(&case)? {
            return Ok(None);
        }
        let mut compared = self.describe(&case)?;
        let of_listed = self.findings_of_listed(&case).await?;
        compared.findings.extend(of_listed);
        Ok(Some(Compared {
            fixed,
            is_unrepaired: !left.is_empty() || self.judge.would_charge_again(&case),
            ..compared
        }))
    }

    /// Repairs the invoice with `--fix`, and reads both sides again until they agree or no repair
    /// is left. Adds the changes to `tried`, and returns the last case.
    async fn settle(
        &self,
        id: &InvoiceId,
        mut case: InvoiceCase,
        tried: &mut Vec<Finding>,
    ) -> anyhow::Result<InvoiceCase> {
        let mut is_fresh = false;
        for _ in 0..REPAIR_ROUNDS {
            if self.options.fix && self.repair(id, &case, &mut is_fresh, tried).await? {
                case = self.join_again(id, case).await?;
            }
            if is_fresh || self.agrees(&case) {
                break;
            }
            case = self.check_again(id, &case).await?;
            is_fresh = true;
        }
        Ok(case)
    }

    /// Returns the case with the invoice as it is now, and the provider's side as it was.
    async fn join_again(&self, id: &InvoiceId, case: InvoiceCase) -> anyhow::Result<InvoiceCase> {
        let ledger = self.read_invoice(id).await?;
        let charges = [case.charges, case.by_others].concat();
        self.join(id, ledger, charges, case.objects).await
    }

    fn repairer<'a>(&'a self, id: &'a InvoiceId, case: &'a InvoiceCase) -> Repairer<'a> {
        Repairer {
            client: self.client,
            gate: self.gate,
            source: self.source,
            judge: self.judge,
            id,
            case,
        }
    }

    /// Returns the provider's sign that a restore has lost a change of the invoice, unless the
    /// ledger has heard of it.
    async fn lost_change(
        &self,
        id: &InvoiceId,
        ledger: &InvoiceFacts,
    ) -> anyhow::Result<Option<LostChange>> {
        let Some((attempt, lost_since)) = self.books.attempts.unpaid(id).zip(self.judge.lost_since)
        else {
            return Ok(None);
        };
        let unpaid = UnpaidAttempt {
            attempt,
            ledger,
            failed_debits: self.books.failed_debits_of(id),
            lost_since,
        };
        if !unpaid.may_show_change() {
            return Ok(None);
        }
        Ok(unpaid.lost_change(&history(self.client, id.as_str()).await?))
    }

    /// Whether both sides agree, so that a second read could change nothing in the result.
    fn agrees(&self, case: &InvoiceCase) -> bool {
        let has_repairs = !self.judge.repairs(case).is_empty();
        let differs = case.is_in_flight() || !self.judge.findings(case).is_empty();
        match case.ledger.bill {
            Some(_) => !(differs || (self.options.fix && has_repairs)),
            None => !has_repairs,
        }
    }

    /// Makes the case's repairs, adds their changes to `tried`, and returns whether it has tried
    /// anything.
    ///
    /// `is_fresh`: the provider's side was read just now. Without that, it only records payments,
    /// and only if no worker is busy with the invoice. Each repair sets `is_fresh` to false.
    async fn repair(
        &self,
        id: &InvoiceId,
        case: &InvoiceCase,
        is_fresh: &mut bool,
        tried: &mut Vec<Finding>,
    ) -> anyhow::Result<bool> {
        let repairer = self.repairer(id, case);
        let is_idle = !case.ledger.is_leased && case.ledger.open_attempt.is_none();
        let mut repairs = self.judge.repairs(case);
        let is_record = |action: &RepairAction<'_>| matches!(action, RepairAction::Record(_));
        if !*is_fresh {
            repairs.retain(|repair| is_idle && is_record(&repair.action));
        }
        let row_may_state_debt = case.ledger.awaits_debt() && case.row.is_some();
        let has_tried = !repairs.is_empty() || row_may_state_debt;
        let has_new_payment = repairs
            .iter()
            .flat_map(|repair| &repair.changes)
            .any(|change| change.kind == FindingKind::NotPaid);
        for repair in repairs {
            repairer.apply(&repair.action).await?;
            *is_fresh = false;
            for change in repair.changes {
                if !tried.iter().any(|other| other.is_about_the_same(&change)) {
                    tried.push(change);
                }
            }
        }
        if has_new_payment || row_may_state_debt {
            repairer.report_row().await?;
        }
        Ok(has_tried)
    }

    /// Returns the case as it is now. Reads the provider between two equal reads of the invoice, so
    /// that both sides are of one moment. Before that, waits up to `--wait` for a worker to finish.
    async fn check_again(
        &self,
        id: &InvoiceId,
        known: &InvoiceCase,
    ) -> anyhow::Result<InvoiceCase> {
        let clock = &self.client.env().clock;
        let mut ledger = self.read_invoice(id).await?;
        while (matches!(
            ledger.status,
            Some(InvoiceStatus::Charging | InvoiceStatus::InDoubt)
        ) || (ledger.closing_object && !self.options.fix))
            && clock.monotonic().since(self.listed_at) < self.options.wait
        {
            clock.sleep(POLL_EVERY).await;
            ledger = self.read_invoice(id).await?;
        }
        for _ in 0..CHECKS_MAX {
            let mut charges = Vec::<ChargeWithReturns>::new();
            let mut objects = Vec::new();
            let mut payments: Vec<_> = known
                .charges
                .iter()
                .chain(&known.by_others)
                .map(|known| &known.charge.id)
                .collect();
            for object in &known.objects {
                objects.extend(self.gate.find_open_object(&object.id).await?);
                // It may have been paid since it was listed.
                payments.push(&object.id);
            }
            for payment in payments {
                if !charges
                    .iter()
                    .any(|known| known.charge.has_reference(payment.as_str()))
                    && let Some(charge) = self.gate.find_named_charge(payment.as_str()).await?
                {
                    charges.push(self.with_returns(charge).await?);
                }
            }
            let case = self.join(id, ledger, charges, objects).await?;
            ledger = self.read_invoice(id).await?;
            let before = &case.ledger;
            if ledger.status == before.status
                && ledger.payments == before.payments
                && ledger.attempts == before.attempts
                && ledger.balance == before.balance
                && ledger.entries == before.entries
                && journal_version(&ledger) == journal_version(before)
                && ledger.recorded_object() == before.recorded_object()
            {
                return Ok(case);
            }
        }
        bail!("invoice {id} keeps changing: try again")
    }

    /// Reads the refunds and disputes of a charge from the provider.
    async fn with_returns(&self, mut named: NamedCharge) -> anyhow::Result<ChargeWithReturns> {
        named.choose_invoice(self.client).await?;
        Ok(ChargeWithReturns {
            returns: self.gate.returns_of_named(&named).await?,
            is_debit: named.is_debit,
            charge: named.charge,
            paid_by: named.paid_by,
            payer: PayerMatch::NotCompared,
        })
    }

    /// Removes the charges that an operator has struck here and recorded on another invoice. They
    /// are compared there.
    async fn remove_moved(
        &self,
        ledger: &InvoiceFacts,
        charges: &mut Vec<ChargeWithReturns>,
    ) -> anyhow::Result<()> {
        for known in std::mem::take(charges) {
            if ledger.has_disowned(&known.charge)
                && let Some(holder) = self.holder_of(&known.charge).await?
            {
                self.new_holders.borrow_mut().insert(holder);
            } else {
                charges.push(known);
            }
        }
        Ok(())
    }

    /// Returns an invoice that counts the charge as a payment.
    async fn holder_of(&self, charge: &ProviderCharge) -> anyhow::Result<Option<InvoiceId>> {
        for reference in [charge.reference(), charge.id.as_str()] {
            let mut invoices = pin!(self.client.find_invoices(reference, ""));
            while let Some(found) = invoices.try_next().await? {
                let found = InvoiceFacts::from(found);
                if found.counts(charge) {
                    return Ok(found.id);
                }
            }
        }
        Ok(None)
    }

    /// Reads the invoice. Returns the default for an id that the ledger does not know.
    async fn read_invoice(&self, id: &InvoiceId) -> anyhow::Result<InvoiceFacts> {
        match self.client.get_balance(id.as_str(), false).await {
            Err(Failure::Rejected(Rejection::NotFound { .. })) => Ok(InvoiceFacts::default()),
            read => Ok(read
                .with_context(|| format!("cannot read invoice {id}"))?
                .into()),
        }
    }

    /// Builds the case from an invoice and its charges. Asks the provider for each recorded payment
    /// that is not among `charges`, however old it is, and reads from the database what the case
    /// needs.
    async fn join(
        &self,
        id: &InvoiceId,
        ledger: InvoiceFacts,
        mut charges: Vec<ChargeWithReturns>,
        objects: Vec<OpenObject>,
    ) -> anyhow::Result<InvoiceCase> {
        self.remove_moved(&ledger, &mut charges).await?;
        let is_unknown = ledger.bill.is_none();
        let has_source = ledger.source.is_some();
        let payer_ids = self.gate.payer_ids(ledger.message());
        let mut lost_change = self.lost_change(id, &ledger).await?;
        let is_seen =
            !charges.is_empty() || lost_change.is_some() || ledger.lost_change().is_some();
        let mut row = None;
        if let Some(source) = self.source.filter(|_| is_unknown && is_seen) {
            row = source.rows(&[id.as_str()]).await?.pop();
        }
        // The table has settled this debt, and no worker states a closed row.
        if row
            .iter()
            .any(|row| !row.owed && row.state != RowState::Missing && !row.is_hidden())
        {
            lost_change = None;
        }
        let is_share = |known: &ChargeWithReturns| {
            ledger
                .id_of(&known.charge)
                .is_some_and(|id| ledger.is_share(id))
        };
        charges.retain(|known| !is_share(known));
        remove_own_charges(&ledger, &mut charges);
        let mut unmatched = Vec::new();
        for reference in ledger.payments.iter().map(Reference::as_str) {
            if charges
                .iter()
                .any(|known| known.charge.has_reference(reference))
            {
                continue;
            }
            let why = if ledger.is_share(reference) {
                Unmatched::Share
            } else if let Some(how) = self.paid_elsewhere(id, &ledger, reference) {
                Unmatched::Elsewhere(how)
            } else if let Some(mut charge) = self.gate.find_named_charge(reference).await? {
                // The audit log names a split payment under each invoice that has a share.
                let is_split_here = charge.invoice.is_none() && ledger.moved_from(reference) > 0;
                match invoice_of((self.client, self.gate), &mut charge, self.recorded).await? {
                    Some(other)
                        if other != *id
                            && !is_split_here
                            && !self.read_invoice(&other).await?.has_disowned(&charge) =>
                    {
                        Unmatched::OfInvoice(other)
                    }
                    Some(_) | None => {
                        charges.push(self.with_returns(charge).await?);
                        continue;
                    }
                }
            } else if ledger.is_unconfirmed(reference) && self.gate.has_failed(reference).await? {
                Unmatched::Failed
            } else {
                Unmatched::NotFound
            };
            unmatched.push((reference.to_owned(), why));
        }
        charges.sort_by_key(|known| known.charge.created);

        let mut booked = None;
        if let Some(source) = self
            .source
            .filter(|_| ledger.advises_refund() && !has_source)
        {
            booked = source.counted_payments(id.as_str()).await?;
        }
        let mut case = InvoiceCase {
            id: Some(id.clone()),
            ledger,
            payer_ids,
            charges,
            by_others: Vec::new(),
            unmatched,
            objects,
            lost_change,
            row,
            booked: booked.unwrap_or_default(),
        };
        self.remove_deposits(id, &mut case).await?;
        self.compare_payers(id, &mut case).await?;
        case.set_aside_other_customers();
        Ok(case)
    }

    /// Compares the customer of each charge that this ledger has not made with the invoice's payer.
    /// Adds the id that the invoice's row has for that payer to `payer_ids`.
    async fn compare_payers(&self, id: &InvoiceId, case: &mut InvoiceCase) -> anyhow::Result<()> {
        let ledger = &case.ledger;
        let charges = &case.charges;
        // Only the row may have the provider's id of the customer.
        let needs_row = charges
            .iter()
            .any(|known| known.paid_by.may_be_other_than(&case.payer_ids));
        let source = self.source.filter(|_| ledger.source.is_some() && needs_row);
        let mut in_row = None;
        if let Some(source) = source
            && let Some(row) = source.rows(&[id.as_str()]).await?.pop()
            && row
                .debt
                .iter()
                .all(|debt| case.payer_ids.contains(&debt.customer.to_string()))
        {
            in_row = row.provider_customer;
        }
        case.payer_ids.extend(in_row.clone());
        let ours = charges.iter().find(|known| self.judge.is_ours(known));
        let stated = match (&ledger.bill, ours, &case.row) {
            (Some(bill), ..) => source.map(|_| StatedPayer {
                customer: bill.customer.as_str(),
                provider_id: in_row.as_deref(),
            }),
            (None, Some(ours), _) => ours.charge.customer.as_ref().map(|customer| StatedPayer {
                customer: customer.as_str(),
                provider_id: ours.paid_by.at_provider(),
            }),
            // The account's other sales are never recorded.
            (None, None, _) if self.judge.lost_since.is_none() && !ledger.awaits_debt() => {
                return Ok(());
            }
            (None, None, row) => row.as_ref().and_then(|row| {
                Some(StatedPayer {
                    customer: row.debt.as_ref().ok()?.customer.as_str(),
                    provider_id: row.provider_customer.as_deref(),
                })
            }),
        };
        let mut compared = Vec::new();
        for known in charges {
            compared.push(if self.judge.is_ours(known) {
                PayerMatch::NotCompared
            } else {
                self.gate
                    .compare_payer(&known.charge, &known.paid_by, ledger.message(), stated)
                    .await?
            });
        }
        for (known, payer) in case.charges.iter_mut().zip(compared) {
            known.payer = payer;
        }
        Ok(())
    }

    /// Removes the charges that are deposits: the database has subtracted them before it stated the
    /// debt, so they are no payments of the ledger's invoice.
    ///
    /// For example, 30 were paid, the row asked for 50, and we charged 50. A payment since our
    /// charge is no deposit.
    async fn remove_deposits(&self, id: &InvoiceId, case: &mut InvoiceCase) -> anyhow::Result<()> {
        let ledger = &case.ledger;
        // The database has subtracted nothing from a debt that a file or an application has stated.
        // Before 0.4, a row's invoice could lack its source too.
        let predates_0_4 = ledger.has_due_date.is_none();
        if ledger.bill.is_some() && ledger.source.is_none() && !predates_0_4 {
            return Ok(());
        }
        let charges = &mut case.charges;
        // No worker submits an open row that the lost log has called paid.
        let is_lost = self.judge.lost_since.is_some()
            && case
                .row
                .iter()
                .any(|row| row.owed && row.state == RowState::Paid);
        // A ledger that knows the table can record a deposit, and then says whether our charge
        // counted it. An awaited debt gets it too: 80 on the shop's page may have paid the row
        // beside our 80.
        let last_charged = charges
            .iter()
            .filter(|known| self.judge.is_ours(known))
            .map(|known| known.charge.created)
            .max();
        let is_unknown = ledger.bill.is_none();
        let is_awaited = ledger.awaits_debt() || (is_unknown && last_charged.is_some());
        let is_recordable = self.options.fix && (ledger.source.is_some() || is_awaited || is_lost);
        let may_be_deposit = |ChargeWithReturns { charge, .. }: &ChargeWithReturns| {
            let is_result = self.options.fix && is_result_of(case.row.as_ref(), charge);
            charge.idempotency_key.is_none()
                && !ledger.counts(charge)
                && !is_recordable
                && !is_result
                && last_charged.is_none_or(|charged| charge.created < charged)
        };
        if let Some(source) = self.source.filter(|_| charges.iter().any(may_be_deposit)) {
            let counted = source
                .counted_payments(id.as_str())
                .await?
                .unwrap_or_default();
            charges.retain(|known| !(may_be_deposit(known) && names(&counted, &known.charge)));
        }
        Ok(())
    }

    /// Returns how the customer paid, if it was by hand or through another account. `None`: the
    /// compared account must show this payment.
    fn paid_elsewhere(
        &self,
        id: &InvoiceId,
        ledger: &InvoiceFacts,
        reference: &str,
    ) -> Option<String> {
        if ledger.has_own_charges() && !ledger.is_transfer(reference) {
            return Some("through its application".to_owned());
        }
        // None: recorded before the period.
        let by_hand = self
            .recorded
            .get(reference, id)
            .map(|payment| payment.by_hand)
            .or(ledger.is_transfer(reference).then_some(true));
        let other_account = ledger
            .last_account
            .as_ref()
            .filter(|account| !self.is_our_account(account) && !ledger.has_own_charges());
        match (by_hand, other_account) {
            (Some(false) | None, Some(other)) => {
                let account =
                    account_name(other.provider.as_str(), other.account.as_str(), other.live);
                self.other_account.get_or_init(|| account.clone());
                Some(format!("through {account}"))
            }
            (Some(false), None) => None,
            (Some(true), _) | (None, None) => {
                let is_by_hand = ledger.has_own_charges() || !self.gate.is_payment_id(reference);
                is_by_hand.then(|| "by hand".to_owned())
            }
        }
    }

    /// Whether this is the compared account. Ignores test and live mode, so a payment in the other
    /// mode is reported as missing.
    fn is_our_account(&self, used: &ProviderAccount) -> bool {
        let names = [used.provider.as_str(), self.scope.provider.as_str()];
        let both_stripe = names.iter().all(|name| STRIPE_PROFILES.contains(name));
        used.account.as_str() == self.scope.account && (names[0] == names[1] || both_stripe)
    }

    /// Returns the payments, sums and findings of a case for the report.
    fn describe(&self, case: &InvoiceCase) -> anyhow::Result<Compared> {
        let recorded_in_period = |reference: &str| {
            let payment = case
                .id
                .as_ref()
                .and_then(|id| self.recorded.get(reference, id));
            payment.is_some_and(|payment| payment.in_period)
        };
        let mut payments = Vec::new();
        let mut sums = Vec::new();
        let seconds = self.scope.period.seconds();
        for known in &case.charges {
            let charge = &known.charge;
            for returned in known.returns.iter().filter(|_| case.id.is_some()) {
                let kind = match returned.kind {
                    ReturnKind::Refund => SumKind::Refunded,
                    _ => SumKind::TakenBack,
                };
                if returned.is_final(returned.kind) && seconds.contains(&returned.created) {
                    sums.push((kind, known.money(returned.amount_minor)));
                }
            }
            payments.push(Payment {
                charged_in_period: seconds.contains(&charge.created),
                recorded_in_period: recorded_in_period(charge.reference())
                    || recorded_in_period(charge.id.as_str()),
                ..Payment::of_charge(case, known)?
            });
        }
        // These are in the account's totals, and belong to no invoice.
        for known in &case.by_others {
            payments.push(Payment {
                charged_in_period: seconds.contains(&known.charge.created),
                ..Payment::of_charge(&InvoiceCase::default(), known)?
            });
        }
        for (reference, why) in &case.unmatched {
            let payment = Payment::of_ledger(case, reference, why);
            payments.extend(payment.map(|payment| Payment {
                recorded_in_period: recorded_in_period(reference),
                ..payment
            }));
        }
        sums.extend(case.excess().map(|excess| (SumKind::ToRefund, excess)));
        Ok(Compared {
            payments,
            sums,
            findings: self.judge.findings(case),
            notice: self.judge.notice(case),
            in_flight: case.is_in_flight(),
            ..Compared::default()
        })
    }
}

/// Removes the charges that an application may have made itself through the compared account. The
/// ledger has such a charge under its attempt's key, or waits for the application's report of it.
/// A repair would record the same money a second time.
fn remove_own_charges(ledger: &InvoiceFacts, charges: &mut Vec<ChargeWithReturns>) {
    if ledger.has_own_charges() && ledger.open_attempt.is_some() {
        charges.retain(|known| ledger.counts(&known.charge));
    }
    for payment in ledger.payments_under_key() {
        let same = charges.iter().position(|known| {
            !ledger.counts(&known.charge) && known.charge.amount_minor == payment.amount
        });
        if let Some(position) = same {
            charges.remove(position);
        }
    }
}

fn journal_version(ledger: &InvoiceFacts) -> Option<u32> {
    Some(ledger.message().journal.as_ref()?.version)
}
