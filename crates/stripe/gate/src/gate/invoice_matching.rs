//! Decides which invoice a payment is for, also if its metadata lists several or its amount covers
//! several. The gate records the payment whole on one invoice, and the ledger leaves the others to
//! an operator's review. The gate never splits a payment.

use std::collections::BTreeMap;

use billing_proto::{Failure, v1};
use billing_types::{Bill, CustomerId, InvoiceId};

use super::Gate;
use super::instalments::charged_as_whole;
use super::payer_match::PayerMatch;
use crate::id_list::{is_punctuated, listed_ids};
use crate::port::LedgerPort;
use crate::provider::Payment;
use crate::recorded::{debt, entries, is_known};
use crate::transactions::{NamedCharge, ProviderCharge};

/// The invoice on which a payment is or will be recorded, with its balance as the ledger showed it.
pub(super) struct PaymentTarget {
    pub invoice: InvoiceId,
    pub recorded: v1::InvoiceBalance,
    /// The other ids that the payment lists.
    pub others: Vec<InvoiceId>,
    /// The provider's id of the paying customer. An invoice that is submitted later may name it.
    pub provider_customer: Option<CustomerId>,
    /// How the paying customer compares with the invoice's payer.
    pub payer: PayerMatch,
}

impl PaymentTarget {
    /// Creates the target for a payment whose `metadata[invoice_id]` is `named`. If that is a list
    /// with `invoice`, its other ids become `others`.
    pub fn new(invoice: &InvoiceId, recorded: v1::InvoiceBalance, named: &str) -> PaymentTarget {
        let mut others = listed_ids(named);
        let is_listed = others.contains(invoice);
        others.retain(|other| is_listed && other != invoice);
        PaymentTarget {
            invoice: invoice.clone(),
            recorded,
            others,
            provider_customer: None,
            payer: PayerMatch::NotCompared,
        }
    }
}

/// The invoices that some payments name and that the ledger knows, with their balances.
pub(super) struct KnownInvoices(BTreeMap<InvoiceId, v1::InvoiceBalance>);

impl KnownInvoices {
    /// Reads the named invoices from the ledger. Tries each text both as one id and as a list of
    /// ids. Leaves out the ids that the ledger does not know.
    pub async fn read(ledger: &impl LedgerPort, named: &[&str]) -> Result<Self, Failure> {
        let mut ids = Vec::new();
        for text in named {
            ids.extend(InvoiceId::new(text).into_iter().chain(listed_ids(text)));
        }
        ids.sort();
        ids.dedup();
        let balances = ledger.balances(&ids).await?;
        let known = ids
            .into_iter()
            .zip(balances)
            .filter(|(_, recorded)| is_known(recorded))
            .collect();
        Ok(Self(known))
    }

    pub fn has_several(&self) -> bool {
        self.0.len() > 1
    }

    /// Chooses the invoice for the payment with the id `payment` and the `metadata[invoice_id]`
    /// `named`. None: `named` is neither a known id nor a list with one.
    ///
    /// A text that is a known id is never a list. Of a list, the invoice that has the payment
    /// already wins, or else the first known one. A list needs punctuation, or two known invoices
    /// of one customer: a payment of 80 for the unknown `RE 17` must not pay the invoice `17`.
    pub fn target(&self, named: &str, payment: &str) -> Option<PaymentTarget> {
        let whole = InvoiceId::new(named)
            .ok()
            .and_then(|id| self.0.get_key_value(&id));
        let listed = listed_ids(named);
        let known: Vec<_> = listed
            .iter()
            .filter_map(|id| self.0.get_key_value(id))
            .collect();
        let with_entry = |kind| {
            let is_this_payment =
                |entry: &v1::Entry| entry.entry_id == payment && entry.kind() == kind;
            known
                .iter()
                .find(|(_, recorded)| entries(recorded).any(is_this_payment))
        };
        let first = known.iter().find(|(_, first)| {
            let of_customer = known
                .iter()
                .filter(|(_, recorded)| customer(recorded) == customer(first));
            of_customer.count() > 1 || is_punctuated(named)
        });
        let with_payment =
            with_entry(v1::EntryKind::Payment).or(with_entry(v1::EntryKind::Transfer));
        let (invoice, recorded) = whole.or(with_payment.or(first).copied())?;
        Some(PaymentTarget::new(invoice, recorded.clone(), named))
    }

    /// Whether the charge's metadata really is a list of our invoices. It is if the ledger knows a
    /// second id of it, has the payment already, or shows less as due than the payment has paid.
    ///
    /// For example, `shop|17` may be another program's id, so 80 for it must not pay the invoice 17
    /// of 80. 130 are recorded, because an operator then reviews the payment.
    fn proves_list(&self, target: &PaymentTarget, charge: &ProviderCharge) -> bool {
        let due = target
            .recorded
            .balance
            .as_ref()
            .map(|balance| balance.due_minor);
        target.others.iter().any(|other| self.0.contains_key(other))
            || entries(&target.recorded).any(|entry| charge.has_reference(&entry.entry_id))
            || charge.amount_minor > due.unwrap_or_default().unsigned_abs()
    }
}

/// Chooses the invoice of a payment that has different ids under the two metadata keys. Returns
/// `second` if the ledger knows it and has no debt for `first`, and a list of both if they are
/// invoices of one customer. None: `first` counts.
///
/// For example, 80 with `invoice_id=in_9` and `order_id=17` pay the known invoice 17. If the
/// customer owes `in_9` too, the two may be one debt or two, so an operator decides.
pub(super) async fn named_by_both(
    ledger: &impl LedgerPort,
    first: &str,
    second: &InvoiceId,
) -> Result<Option<InvoiceId>, Failure> {
    let known = KnownInvoices::read(ledger, &[first, second.as_str()]).await?;
    let Some(of_second) = known.0.get(second) else {
        return Ok(None);
    };
    let Some(of_first) = known
        .target(first, "")
        .filter(|target| debt(&target.recorded).is_some())
    else {
        return Ok(Some(second.clone()));
    };
    let both = format!("{first},{second}");
    let is_list = customer(&of_first.recorded) == customer(of_second)
        && listed_ids(&both).contains(&of_first.invoice);
    Ok(InvoiceId::new(&both).ok().filter(|_| is_list))
}

impl NamedCharge {
    /// If the charge names different ids under the two metadata keys, asks the ledger about both.
    /// Then sets `invoice` to the invoice that the charge pays, or to a list of both. Clears the
    /// second id, so a repeated call does nothing. An instalment that the ledger has recorded on
    /// its whole invoice stays there.
    pub async fn choose_invoice(&mut self, ledger: &impl LedgerPort) -> Result<(), Failure> {
        if let Some(second) = self.second_invoice.take()
            && let Some(named) = named_by_both(ledger, self.named(), &second).await?
        {
            self.charge.invoice = Some(named);
        }
        if let Some(instalment) = self.instalment.as_ref().filter(|_| !self.is_by_billingd()) {
            let ids = [self.reference(), self.id.as_str()];
            if let Some(whole) = charged_as_whole(ledger, instalment, &ids).await? {
                self.charge.invoice = Some(whole);
            }
        }
        Ok(())
    }
}

impl Gate {
    /// Returns the invoice on which the charge is or would be recorded. That is an invoice that its
    /// metadata lists, or else the invoice that it names, which the ledger may lack. None: the
    /// charge names no invoice.
    pub async fn invoice_of(
        &self,
        ledger: &impl LedgerPort,
        charge: &ProviderCharge,
    ) -> Result<Option<InvoiceId>, Failure> {
        let target = target_of(ledger, charge).await?;
        Ok(target.map(|target| target.invoice))
    }
}

/// Returns the invoice that [`Gate::invoice_of`] describes, with its balance.
pub(super) async fn target_of(
    ledger: &impl LedgerPort,
    charge: &ProviderCharge,
) -> Result<Option<PaymentTarget>, Failure> {
    let named = charge.named();
    let known = KnownInvoices::read(ledger, &[named]).await?;
    let target = known.target(named, charge.reference());
    // A ledger charges one invoice at a time, so its payments list nothing.
    let is_meant =
        |target: &PaymentTarget| !charge.is_by_billingd() && known.proves_list(target, charge);
    let target = target.filter(|target| target.others.is_empty() || is_meant(target));
    let unknown = |id| PaymentTarget::new(id, v1::InvoiceBalance::default(), named);
    Ok(target.or_else(|| charge.invoice.as_ref().map(unknown)))
}

/// Returns the customer's payments that name the bill, list it, or overpay another invoice by
/// enough to pay it. Each comes with the invoice on which to record it.
pub(super) async fn payments_meant_for(
    ledger: &impl LedgerPort,
    bill: &Bill,
    payments: &[Payment],
) -> Result<Vec<(Payment, PaymentTarget)>, Failure> {
    let mut by_text: BTreeMap<&str, Vec<&Payment>> = BTreeMap::new();
    for payment in payments {
        by_text.entry(&payment.invoice).or_default().push(payment);
    }
    let known = KnownInvoices::read(ledger, &by_text.keys().copied().collect::<Vec<_>>()).await?;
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

/// Returns by how much the unrecorded ones of these payments overpay `recorded`, another invoice of
/// the bill's customer.
///
/// For example, 130 for an open invoice of 80 leave 50. If 80 are its only money they leave
/// nothing, even if the merchant has cancelled the invoice because of that payment.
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
