//! Joins the provider's charges with the ledger's invoices. Both sides change meanwhile, so it
//! reads both again before it reports a difference.

use std::cell::{Cell, OnceCell};
use std::time::Duration;

use anyhow::{Context, bail};
use billing_client::v1::{self, InvoiceStatus};
use billing_client::{Client, Failure, Rejection};
use billing_core::InvoiceId;
use billing_env::MonoTime;
use billing_gate::{Gate, ProviderCharge};
use billing_source::Source;
use futures::{StreamExt, TryStreamExt, stream};

use super::audit::RecordedPayments;
use super::case::{Case, Fix, Unmatched, names};
use super::report::{Compared, Payment, Scope, account_name};
use super::steps::Steps;

/// Invoices that are compared concurrently.
const CONCURRENCY: usize = 64;
/// How often an invoice with an open attempt is read during `--wait`.
const POLL_EVERY: Duration = Duration::from_millis(250);
/// The comparison fails if an invoice changes during this many checks in a row.
const CHECKS_MAX: u32 = 10;
/// The built-in profiles that share one list of charges.
const STRIPE_PROFILES: [&str; 2] = ["stripe", "stripe-charges"];

/// How to compare. These are also flags of `billing-worker reconcile`.
#[derive(Debug, PartialEq, Eq, clap::Args)]
#[non_exhaustive]
pub struct CompareOptions {
    /// Make an invoice PAID if exactly one charge provably pays it. Changes nothing at the
    /// provider.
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
            look_back: Duration::from_secs(60 * 86_400),
            wait: Duration::from_secs(15),
            ignore_unnamed: false,
            allow_idle_account: false,
        }
    }
}

/// Calls `compared` for each charge without an invoice, then for each invoice in order of its id.
pub async fn compare(
    client: &Client,
    gate: &Gate,
    source: Option<&Source>,
    scope: &Scope,
    options: &CompareOptions,
    steps: &Steps,
    mut compared: impl FnMut(Compared) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let seconds = scope.period.seconds();
    let recorded = RecordedPayments::read(client, scope.period, steps).await;
    let recorded = recorded.context("cannot read the audit log")?;

    steps.begin("reading the provider's charges", None);
    let mut listed = Vec::new();
    let from = seconds.start.saturating_sub(options.look_back.as_secs());
    gate.list_charges(from..seconds.end, |mut charge| {
        steps.advance();
        charge.invoice = recorded.invoice_of(&charge);
        if charge.invoice.is_some()
            || (!options.ignore_unnamed && seconds.contains(&charge.created))
        {
            listed.push(charge);
        }
    })
    .await?;
    listed.sort_unstable_by(|a, b| {
        (&a.invoice, a.created, &a.id).cmp(&(&b.invoice, b.created, &b.id))
    });
    listed.dedup_by(|a, b| a.id == b.id);

    let mut invoices: Vec<&InvoiceId> = listed
        .iter()
        .filter_map(|charge| charge.invoice.as_ref())
        .chain(recorded.in_period().map(|payment| &payment.invoice))
        .collect();
    invoices.sort();
    invoices.dedup();

    steps.begin("comparing invoices", Some(invoices.len() as u64));
    let comparison = Comparison {
        client,
        gate,
        source,
        scope,
        options,
        recorded: &recorded,
        listed: &listed,
        listed_at: client.env().clock.monotonic(),
        account_used: Cell::new(false),
        other_account: OnceCell::new(),
    };
    for charge in comparison.listed_for(None) {
        let case = Case {
            charges: vec![charge.clone()],
            ..Case::default()
        };
        compared(comparison.describe(&case)?)?;
    }
    let results = stream::iter(invoices).map(|id| comparison.compare_invoice(id));
    let mut results = results.buffered(CONCURRENCY);
    while let Some(result) = results.try_next().await? {
        steps.advance();
        if let Some(result) = result {
            compared(result)?;
        }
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

struct Comparison<'a> {
    client: &'a Client,
    gate: &'a Gate,
    source: Option<&'a Source>,
    scope: &'a Scope,
    options: &'a CompareOptions,
    recorded: &'a RecordedPayments,
    /// In order of invoice.
    listed: &'a [ProviderCharge],
    listed_at: MonoTime,
    /// An invoice has an attempt through the compared account.
    account_used: Cell<bool>,
    /// The first other account for which a payment was left out.
    other_account: OnceCell<String>,
}

impl Comparison<'_> {
    fn listed_for(&self, id: Option<&InvoiceId>) -> &[ProviderCharge] {
        let start = self
            .listed
            .partition_point(|charge| charge.invoice.as_ref() < id);
        let end = self
            .listed
            .partition_point(|charge| charge.invoice.as_ref() <= id);
        &self.listed[start..end]
    }

    /// None: the invoice belongs to an earlier period, and the ledger has its outcome.
    async fn compare_invoice(&self, id: &InvoiceId) -> anyhow::Result<Option<Compared>> {
        let ledger = self.read_invoice(id).await?;
        if ledger
            .last_terms
            .iter()
            .any(|terms| self.is_our_account(terms))
        {
            self.account_used.set(true);
        }
        let mut case = self
            .join(id, ledger, self.listed_for(Some(id)).to_vec())
            .await?;
        if case.bill().is_some() && (case.is_in_flight() || !case.findings().is_empty()) {
            case = self.check_again(id).await?;
        }
        let mut compared = self.describe(&case)?;
        if !compared.is_in_period() && !case.lacks_outcome(&self.scope.ledger_id) {
            return Ok(None);
        }
        if self.options.fix && self.fix(id, &case).await? {
            let before = compared.findings;
            let ledger = self.read_invoice(id).await?;
            compared = self.describe(&self.join(id, ledger, case.charges).await?)?;
            compared.fixed = before;
        }
        Ok(Some(compared))
    }

    /// Reads the charges between two equal reads of the invoice, so both sides are of one moment.
    async fn check_again(&self, id: &InvoiceId) -> anyhow::Result<Case> {
        let clock = &self.client.env().clock;
        let mut ledger = self.read_invoice(id).await?;
        while matches!(
            ledger.status(),
            InvoiceStatus::Charging | InvoiceStatus::InDoubt
        ) && clock.monotonic().since(self.listed_at) < self.options.wait
        {
            clock.sleep(POLL_EVERY).await;
            ledger = self.read_invoice(id).await?;
        }
        for _ in 0..CHECKS_MAX {
            let mut charges = Vec::new();
            for listed in self.listed_for(Some(id)) {
                charges.extend(self.gate.find_charge(listed.id.as_str()).await?);
            }
            let case = self.join(id, ledger, charges).await?;
            ledger = self.read_invoice(id).await?;
            if ledger.status == case.ledger.status
                && ledger.charge_references == case.ledger.charge_references
            {
                return Ok(case);
            }
        }
        bail!("invoice {id} keeps changing: try again")
    }

    async fn read_invoice(&self, id: &InvoiceId) -> anyhow::Result<v1::GetInvoiceResponse> {
        let mut invoice = match self.client.get_invoice(id.as_str(), false).await {
            Err(Failure::Rejected(Rejection::NotFound { .. })) => v1::GetInvoiceResponse::default(),
            read => read.with_context(|| format!("cannot read invoice {id}"))?,
        };
        // A node of the first release names only the first payment.
        if invoice.charge_references.is_empty() && !invoice.charge_reference.is_empty() {
            invoice
                .charge_references
                .push(invoice.charge_reference.clone());
        }
        Ok(invoice)
    }

    /// Asks the provider for each recorded payment that is not among `charges`, however old it is.
    async fn join(
        &self,
        id: &InvoiceId,
        ledger: v1::GetInvoiceResponse,
        mut charges: Vec<ProviderCharge>,
    ) -> anyhow::Result<Case> {
        // A deposit that the database has subtracted is no payment of the ledger's invoice.
        let is_outside = |charge: &ProviderCharge| {
            charge.idempotency_key.is_none() && !names(&ledger.charge_references, charge)
        };
        if let Some(source) = self.source.filter(|_| charges.iter().any(is_outside)) {
            let counted = source
                .counted_payments(id.as_str())
                .await?
                .unwrap_or_default();
            charges.retain(|charge| !(is_outside(charge) && names(&counted, charge)));
        }
        let mut unmatched = Vec::new();
        for reference in &ledger.charge_references {
            if charges.iter().any(|charge| charge.has_reference(reference)) {
                continue;
            }
            let why = if let Some(how) = self.paid_elsewhere(id, &ledger, reference) {
                Unmatched::Elsewhere(how)
            } else if let Some(charge) = self.gate.find_charge(reference).await? {
                match self.recorded.invoice_of(&charge) {
                    Some(other) if other != *id => Unmatched::OfInvoice(other),
                    Some(_) | None => {
                        charges.push(charge);
                        continue;
                    }
                }
            } else {
                Unmatched::NotFound
            };
            unmatched.push((reference.clone(), why));
        }
        Ok(Case {
            id: Some(id.clone()),
            ledger,
            charges,
            unmatched,
        })
    }

    /// How the customer paid. None: the provider must know this payment.
    fn paid_elsewhere(
        &self,
        id: &InvoiceId,
        ledger: &v1::GetInvoiceResponse,
        reference: &str,
    ) -> Option<String> {
        // None: recorded before the period.
        let by_hand = self
            .recorded
            .get(reference, id)
            .map(|payment| payment.by_hand);
        let other_account = ledger
            .last_terms
            .as_ref()
            .filter(|terms| !self.is_our_account(terms));
        match (by_hand, other_account) {
            (Some(false) | None, Some(terms)) => {
                let account = account_name(&terms.provider, &terms.account, terms.live);
                self.other_account.get_or_init(|| account.clone());
                Some(format!("through {account}"))
            }
            (Some(false), None) => None,
            (Some(true), _) | (None, None) => {
                (!self.gate.is_payment_id(reference)).then(|| "by hand".to_owned())
            }
        }
    }

    /// Ignores the mode, so a payment in the other mode is reported as missing.
    fn is_our_account(&self, terms: &v1::ChargeTerms) -> bool {
        let names = [terms.provider.as_str(), self.scope.provider.as_str()];
        let both_stripe = names.iter().all(|name| STRIPE_PROFILES.contains(name));
        terms.account == self.scope.account && (names[0] == names[1] || both_stripe)
    }

    /// Returns whether the ledger has recorded a charge.
    async fn fix(&self, id: &InvoiceId, case: &Case) -> anyhow::Result<bool> {
        let Some((charge, fix)) = case.proved_fix(&self.scope.ledger_id, self.scope.live) else {
            return Ok(false);
        };
        let (invoice, reference) = (id.as_str(), charge.reference());
        // The amount is a remainder, so another program's payment may be a deposit.
        if let Some(source) = self.source.filter(|_| charge.idempotency_key.is_none())
            && source.counted_payments(invoice).await?.is_some()
        {
            return Ok(false);
        }
        let recorded = match fix {
            Fix::MarkPaid => self.client.mark_invoice_paid(invoice, reference).await,
            Fix::Resolve(key) => {
                let charged = v1::resolve_charge_request::Charged {
                    reference: reference.to_owned(),
                    amount_minor: charge.amount_minor.try_into()?,
                    currency: charge.currency.to_string(),
                };
                let evidence = format!(
                    "reconcile --fix: the provider shows that {} succeeded",
                    charge.id
                );
                self.client
                    .resolve_charge(invoice, key, Some(charged), &evidence)
                    .await
            }
        };
        if let Err(Failure::Rejected(rejection)) = recorded {
            tracing::warn!(%invoice, "not fixed: {rejection}");
            return Ok(false);
        }
        recorded.with_context(|| format!("cannot fix {invoice}; it is safe to run --fix again"))?;
        tracing::info!(%invoice, %reference, "recorded the charge");
        Ok(true)
    }

    fn describe(&self, case: &Case) -> anyhow::Result<Compared> {
        let recorded_in_period = |reference: &str| {
            let payment = case
                .id
                .as_ref()
                .and_then(|id| self.recorded.get(reference, id));
            payment.is_some_and(|payment| payment.in_period)
        };
        let mut payments = Vec::new();
        for charge in &case.charges {
            payments.push(Payment {
                charged_in_period: self.scope.period.seconds().contains(&charge.created),
                recorded_in_period: recorded_in_period(charge.reference())
                    || recorded_in_period(charge.id.as_str()),
                ..Payment::of_charge(case, charge)?
            });
        }
        for (reference, why) in &case.unmatched {
            payments.push(Payment {
                recorded_in_period: recorded_in_period(reference),
                ..Payment::of_ledger(case, reference, why)
            });
        }
        Ok(Compared {
            payments,
            findings: case.findings(),
            fixed: Vec::new(),
            in_flight: case.is_in_flight(),
        })
    }
}
