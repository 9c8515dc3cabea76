//! Reads the provider's lists for a period, and finds the items of one invoice in them.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;

use billing_client::Client;
use billing_gate::{
    Gate, NamedCharge, OpenObject, ProviderAttempt, ProviderCharge, ProviderReturn, ReturnKind,
    listed_ids,
};
use billing_types::{InvoiceId, ObjectId};
use futures::future::try_join_all;
use futures::{StreamExt, TryStreamExt, stream};

use super::audit::RecordedPayments;
use super::lost_changes::NewestAttempts;
use super::report::Scope;
use super::steps::Steps;

const DAY_S: u64 = 86_400;
/// A dispute has the date of its start, and may be decided months later.
const DISPUTE_LASTS_S: u64 = 180 * DAY_S;
/// Charges that are looked up concurrently.
const LOOK_UPS_MAX: usize = 16;

/// The provider's charges, refunds, disputes and unpaid objects, as it has listed them.
#[derive(Default)]
pub struct ProviderLists {
    /// Each with the invoice to which it belongs. In order of that invoice, then of time.
    charges: Vec<(Option<InvoiceId>, NamedCharge)>,
    /// In order of charge.
    returns: Vec<ProviderReturn>,
    /// In order of invoice.
    objects: Vec<OpenObject>,
    /// How many bank debits of each invoice have failed. An operator may have taken one for paid.
    failed_debits: BTreeMap<InvoiceId, usize>,
    /// Empty unless the lists reach to the present.
    pub attempts: NewestAttempts,
}

impl ProviderLists {
    /// Reads the unpaid objects, charges, refunds and disputes of the period and of the
    /// `--look-back` before it. Also reads the older charges of which money went back in that time,
    /// and finds the invoice of each charge. `to_the_present`: also reads all that is newer than
    /// the period, and keeps this ledger's newest attempt for each invoice.
    ///
    /// Leaves out the objects of other ledgers. Keeps a charge without an invoice only if it is of
    /// the period, and `--ignore-unnamed` is off.
    pub async fn read(
        (client, gate): (&Client, &Gate),
        scope: &Scope,
        to_the_present: bool,
        recorded: &RecordedPayments,
        steps: &Steps,
    ) -> anyhow::Result<ProviderLists> {
        let period = scope.period.seconds();
        let from = period.start.saturating_sub(scope.look_back_s);
        // The provider's clock may be ahead of ours.
        let present = client.env().clock.wall_ms() / 1_000 + DAY_S;
        let until = if to_the_present { present } else { period.end };
        let mut charges = Vec::new();
        let mut returns = Vec::new();
        let mut objects = Vec::new();
        let mut attempts = NewestAttempts::default();
        let mut attempted = |attempt: ProviderAttempt| {
            if to_the_present && attempt.key.ledger.as_str() == scope.ledger_id {
                attempts.add(attempt);
            }
        };

        // Before the charges, so that an object that is paid meanwhile is in one of the two lists.
        steps.begin("reading the provider's unpaid objects", None);
        let open = |object: OpenObject| {
            steps.advance();
            let mut key = object.key.iter();
            if key.all(|key| key.ledger.as_str() == scope.ledger_id) {
                objects.push(object);
            }
        };
        gate.list_objects(from..until, open, &mut attempted).await?;

        steps.begin("reading the provider's charges", None);
        let mut unnamed = BTreeSet::new();
        let mut failed_debits = BTreeMap::new();
        let found = |mut named: NamedCharge| {
            steps.advance();
            let charge = &mut named.charge;
            charge.invoice = recorded.invoice_of(charge);
            let is_wanted = !scope.ignore_unnamed && period.contains(&charge.created);
            if charge.invoice.is_some() || is_wanted {
                charges.push((charge.invoice.clone(), named));
            } else if charge.refunded_minor > 0 {
                // Saves its look-up below.
                unnamed.insert(named.charge.id);
            }
        };
        let failed = |invoice| *failed_debits.entry(invoice).or_default() += 1;
        gate.list_charges_and_failures(from..until, found, failed, attempted)
            .await?;

        steps.begin("reading the provider's refunds and disputes", None);
        let disputes_from = from.saturating_sub(DISPUTE_LASTS_S);
        for (kind, from) in [
            (ReturnKind::Refund, from),
            (ReturnKind::Dispute, disputes_from),
        ] {
            gate.list_returns(kind, from..present, |returned| {
                steps.advance();
                returns.push(returned);
            })
            .await?;
        }
        let mut books = ProviderLists {
            charges,
            returns,
            objects,
            failed_debits,
            attempts,
        };
        books.sort();

        let returned = books
            .returns
            .iter()
            .filter(|returned| returned.created < until);
        let mut older: BTreeSet<_> = returned.map(|returned| &returned.charge).collect();
        for listed in books
            .charges
            .iter()
            .map(|(_, charge)| &charge.id)
            .chain(&unnamed)
        {
            older.remove(listed);
        }
        steps.begin("reading older charges", Some(older.len() as u64));
        let found: Vec<_> = stream::iter(older)
            .map(|id| async {
                steps.advance();
                books.older_charge((client, gate), id, recorded).await
            })
            .buffered(LOOK_UPS_MAX)
            .try_collect()
            .await?;
        for (charge, returns) in found.into_iter().flatten() {
            books.charges.push((charge.invoice.clone(), charge));
            books.returns.extend(returns);
        }
        for charges in books.charges.chunks_mut(LOOK_UPS_MAX) {
            let mut look_ups = Vec::new();
            for (invoice, charge) in charges {
                look_ups.push(async move {
                    *invoice = invoice_of((client, gate), charge, recorded).await?;
                    anyhow::Ok(())
                });
            }
            try_join_all(look_ups).await?;
        }
        books.sort();
        Ok(books)
    }

    fn sort(&mut self) {
        let ProviderLists {
            charges,
            returns,
            objects,
            ..
        } = self;
        charges.sort_by(|a, b| (&a.0, a.1.created, &a.1.id).cmp(&(&b.0, b.1.created, &b.1.id)));
        charges.dedup_by(|a, b| a.1.id == b.1.id);
        returns.sort_by(|a, b| (&a.charge, &a.id).cmp(&(&b.charge, &b.id)));
        returns.dedup_by(|a, b| a.id == b.id);
        objects.sort_by(|a, b| (&a.invoice, &a.id).cmp(&(&b.invoice, &b.id)));
        objects.dedup_by(|a, b| a.id == b.id);
    }

    /// Looks up a charge from before the lists, with all of its refunds and disputes. `None`: it
    /// belongs to no invoice.
    async fn older_charge(
        &self,
        (client, gate): (&Client, &Gate),
        id: &ObjectId,
        recorded: &RecordedPayments,
    ) -> anyhow::Result<Option<(NamedCharge, Vec<ProviderReturn>)>> {
        let Some(mut named) = gate.find_named_charge(id.as_str()).await? else {
            return Ok(None);
        };
        let charge = &mut named.charge;
        charge.invoice = recorded.invoice_of(charge);
        // An operator may have recorded it before the period. A refund leaves that invoice paid.
        let mut returns = self.returns_of(charge).into_iter();
        if returns.any(|returned| returned.kind == ReturnKind::Dispute) {
            for reference in [charge.reference().to_owned(), charge.id.to_string()] {
                if charge.invoice.is_none() {
                    let found = pin!(client.find_invoices(&reference, ""))
                        .try_next()
                        .await?;
                    charge.invoice = found.and_then(|found| found.invoice?.invoice_id.parse().ok());
                }
            }
        }
        if charge.invoice.is_none() {
            return Ok(None);
        }
        let returns = gate.returns_of_named(&named).await?;
        Ok(Some((named, returns)))
    }

    /// Returns the invoice of each charge, unpaid object, failed debit and unpaid attempt. An
    /// invoice may come several times.
    pub fn invoices(&self) -> impl Iterator<Item = &InvoiceId> {
        self.charges
            .iter()
            .flat_map(|(invoice, _)| invoice)
            .chain(self.objects.iter().map(|object| &object.invoice))
            .chain(self.failed_debits.keys())
            .chain(self.attempts.unpaid_invoices())
    }

    /// Returns how many bank debits of an invoice have failed.
    pub fn failed_debits_of(&self, id: &InvoiceId) -> usize {
        self.failed_debits.get(id).copied().unwrap_or(0)
    }

    /// Returns the charges of an invoice, the oldest first. For `None`, returns those without an
    /// invoice.
    pub fn charges_of(&self, id: Option<&InvoiceId>) -> impl Iterator<Item = &NamedCharge> {
        let charges = equal_range(&self.charges, |(invoice, _)| invoice.as_ref().cmp(&id));
        charges.iter().map(|(_, charge)| charge)
    }

    /// Returns the listed refunds and disputes of a charge.
    pub fn returns_of(&self, charge: &ProviderCharge) -> Vec<ProviderReturn> {
        let listed = equal_range(&self.returns, |returned| returned.charge.cmp(&charge.id));
        charge.own_returns(listed.to_vec())
    }

    /// Returns the unpaid objects of an invoice.
    pub fn objects_of(&self, id: &InvoiceId) -> &[OpenObject] {
        equal_range(&self.objects, |object| object.invoice.cmp(id))
    }
}

/// Returns the invoice to which a charge belongs: the one in its metadata, or else one that has
/// recorded it. If the metadata lists several, the gate chooses one of them. If two metadata keys
/// name different ids, first sets `charge.invoice` as `NamedCharge::choose_invoice` does.
pub async fn invoice_of(
    (client, gate): (&Client, &Gate),
    charge: &mut NamedCharge,
    recorded: &RecordedPayments,
) -> anyhow::Result<Option<InvoiceId>> {
    charge.choose_invoice(client).await?;
    let named = charge.invoice.as_ref().map_or("", InvoiceId::as_str);
    if listed_ids(named).is_empty() {
        return Ok(recorded.invoice_of(charge));
    }
    Ok(gate.invoice_of(client, charge).await?)
}

fn equal_range<T>(sorted: &[T], order: impl Fn(&T) -> std::cmp::Ordering) -> &[T] {
    let start = sorted.partition_point(|item| order(item).is_lt());
    let end = sorted.partition_point(|item| order(item).is_le());
    &sorted[start..end]
}
