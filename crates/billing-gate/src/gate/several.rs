//! Finds the invoices of a payment that may be meant for several. The payment is recorded whole on
//! one of them, and the ledger asks an operator about the others. The gate never splits it.

use std::collections::BTreeMap;

use billing_core::{Bill, CustomerId, InvoiceId};
use billing_proto::{Failure, v1};

use super::Gate;
use crate::books::{NamedCharge, ProviderCharge};
use crate::id_list::{is_punctuated, listed_ids};
use crate::port::LedgerPort;
use crate::provider::Payment;
use crate::recorded::{debt, entries, is_known};

/// The invoice that has a payment or gets it, as the ledger showed it.
pub(super) struct Target {
    pub invoice: InvoiceId,
    pub recorded: v1::InvoiceBalance,
    /// The other ids that the payment lists.
    pub others: Vec<InvoiceId>,
    /// The provider's id of the customer who has paid. A debt that is stated later may name it.
    pub provider_customer: Option<CustomerId>,
}

impl Target {
    /// `named`: the payment's `metadata[invoice_id]`.
    pub fn new(invoice: &InvoiceId, recorded: v1::InvoiceBalance, named: &str) -> Target {
        let mut others = listed_ids(named);
        let is_listed = others.contains(invoice);
        others.retain(|other| is_listed && other != invoice);
        Target {
            invoice: invoice.clone(),
            recorded,
            others,
            provider_customer: None,
        }
    }
}

/// Those of some payments' invoices that the ledger knows.
pub(super) struct KnownInvoices(BTreeMap<InvoiceId, v1::InvoiceBalance>);

impl KnownInvoices {
    /// Reads each text as one id and as a list.
    pub async fn read(ledger: &impl LedgerPort, named: &[&str]) -> Result<Self, Failure> {
        let mut ids = Vec::new();
        for text in named {
            ids.extend(InvoiceId::new(text).into_iter().chain(listed_ids(text)));
        }
        ids.sort();
        ids.dedup();
        let balances = ledger.balances(&ids).await?;
        let read = ids.into_iter().zip(balances);
        Ok(Self(read.filter(|(_, it)| is_known(it)).collect()))
    }

    /// None: `named` is no known id and no list of them.
    ///
    /// A payment of 80 for the unknown `RE 17` must not pay the invoice `17`. So a list needs two
    /// known invoices of one customer, or punctuation.
    pub fn target(&self, named: &str, payment: &str) -> Option<Target> {
        let whole = InvoiceId::new(named).ok();
        let whole = whole.and_then(|id| self.0.get_key_value(&id));
        let listed = listed_ids(named);
        let known = Vec::from_iter(listed.iter().filter_map(|id| self.0.get_key_value(id)));
        let with_entry = |kind| {
            let is_it = |entry: &v1::Entry| entry.entry_id == payment && entry.kind() == kind;
            known.iter().find(|(_, it)| entries(it).any(is_it))
        };
        let first = known.iter().find(|(_, first)| {
            let of_customer = known
                .iter()
                .filter(|(_, it)| customer(it) == customer(first));
            of_customer.count() > 1 || is_punctuated(named)
        });
        let has_it = with_entry(v1::EntryKind::Payment).or(with_entry(v1::EntryKind::Transfer));
        let (invoice, recorded) = whole.or(has_it.or(first).copied())?;
        Some(Target::new(invoice, recorded.clone(), named))
    }

    /// 80 from anyone for `shop|17` may be another program's, and must not pay the invoice 17 of 80.
    /// 130 are recorded, because the ledger then asks an operator.
    fn proves_list(&self, target: &Target, charge: &ProviderCharge) -> bool {
        let due = target.recorded.balance.as_ref().map(|it| it.due_minor);
        target.others.iter().any(|other| self.0.contains_key(other))
            || entries(&target.recorded).any(|it| charge.has_reference(&it.entry_id))
            || charge.amount_minor > due.unwrap_or_default().unsigned_abs()
    }
}

/// What a payment with two ids names. None: its first id.
///
/// 80 with `invoice_id=in_9` and `order_id=17` pay the known invoice 17. If the customer owes `in_9`
/// too, they may be one debt or two, so the payment lists both and an operator decides.
pub(super) async fn named_by_both(
    ledger: &impl LedgerPort,
    first: &str,
    second: &InvoiceId,
) -> Result<Option<InvoiceId>, Failure> {
    let known = KnownInvoices::read(ledger, &[first, second.as_str()]).await?;
    let Some(of_second) = known.0.get(second) else {
        return Ok(None);
    };
    let of_first = known.target(first, "");
    let Some(of_first) = of_first.filter(|it| debt(&it.recorded).is_some()) else {
        return Ok(Some(second.clone()));
    };
    let both = format!("{first},{second}");
    let is_list = customer(&of_first.recorded) == customer(of_second)
        && listed_ids(&both).contains(&of_first.invoice);
    Ok(InvoiceId::new(&both).ok().filter(|_| is_list))
}

impl NamedCharge {
    /// If the charge names two ids, makes `invoice` the one that it pays, or a list of both.
    pub async fn choose_invoice(&mut self, ledger: &impl LedgerPort) -> Result<(), Failure> {
        if let Some(second) = self.second_invoice.take()
            && let Some(named) = named_by_both(ledger, self.named(), &second).await?
        {
            self.charge.invoice = Some(named);
        }
        Ok(())
    }
}

impl Gate {
    /// The invoice that has the charge or would get it: an invoice that its metadata lists, or
    /// else the invoice that it names, which the ledger may lack.
    pub async fn invoice_of(
        &self,
        ledger: &impl LedgerPort,
        charge: &ProviderCharge,
    ) -> Result<Option<InvoiceId>, Failure> {
        let target = target_of(ledger, charge).await?;
        Ok(target.map(|target| target.invoice))
    }
}

/// As [`Gate::invoice_of`].
pub(super) async fn target_of(
    ledger: &impl LedgerPort,
    charge: &ProviderCharge,
) -> Result<Option<Target>, Failure> {
    let named = charge.named();
    let known = KnownInvoices::read(ledger, &[named]).await?;
    let target = known.target(named, charge.reference());
    // A ledger charges one invoice at a time, so its payments list nothing.
    let is_meant = |it: &Target| !charge.is_by_billingd() && known.proves_list(it, charge);
    let target = target.filter(|it| it.others.is_empty() || is_meant(it));
    let unknown = |id| Target::new(id, v1::InvoiceBalance::default(), named);
    Ok(target.or_else(|| charge.invoice.as_ref().map(unknown)))
}

/// Selects the customer's payments that name the bill, list it, or leave enough over to pay it.
pub(super) async fn meant_for(
    ledger: &impl LedgerPort,
    bill: &Bill,
    payments: &[Payment],
) -> Result<Vec<(Payment, Target)>, Failure> {
    let mut by_text: BTreeMap<&str, Vec<&Payment>> = BTreeMap::new();
    for payment in payments {
        by_text.entry(&payment.invoice).or_default().push(payment);
    }
    let known = KnownInvoices::read(ledger, &Vec::from_iter(by_text.keys().copied())).await?;
    let mut meant = Vec::new();
    for (named, together) in by_text {
        for payment in &together {
            if let Some(target) = known.target(named, payment.id.as_str())
                && (target.invoice == bill.invoice
                    || target.others.contains(&bill.invoice)
                    || excess(&target.recorded, &together, bill) >= bill.amount.get())
            {
                meant.push(((*payment).clone(), target));
            }
        }
    }
    Ok(meant)
}

/// By how much the unrecorded ones of these payments overpay another invoice of the bill's customer.
/// 130 for an open invoice of 80 leave 50. 80 as its only money leave nothing, even if the shop
/// has cancelled it because of that payment.
fn excess(recorded: &v1::InvoiceBalance, payments: &[&Payment], bill: &Bill) -> u64 {
    let (Some(debt), Some(balance)) = (debt(recorded), &recorded.balance) else {
        return 0;
    };
    let unrecorded = payments
        .iter()
        .filter(|payment| entries(recorded).all(|entry| entry.entry_id != payment.id.as_str()))
        .fold(0, |sum: u64, payment| {
            sum.saturating_add(payment.amount_minor)
        });
    if debt.customer_id != bill.customer.as_str()
        || debt.currency != bill.currency.as_str()
        || (debt.amount_minor.unsigned_abs() == unrecorded && entries(recorded).next().is_none())
    {
        return 0;
    }
    unrecorded.saturating_sub(balance.due_minor.unsigned_abs())
}

fn customer(recorded: &v1::InvoiceBalance) -> Option<&str> {
    Some(&debt(recorded)?.customer_id)
}
