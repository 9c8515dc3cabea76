//! Adds up the money of a run by outcome and currency, for the last line that a person reads.

use std::collections::BTreeMap;
use std::fmt;

use billing_gate::{ChargeOutcome, RefusalKind, refusal_kind};
use billing_types::money::grouped;
use billing_types::{Bill, Currency, InvoiceId, InvoiceStatus, Money, Reference};
use parking_lot::Mutex;

/// The most unpaid invoices that are remembered. Further ones are left out, and their sums then
/// begin with "at least".
const UNPAID_MAX: usize = 100_000;

/// What became of an amount, in the order of the last line.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SumKind {
    Charged,
    /// The gate has found a payment that was made outside this ledger.
    PaidEarlier,
    /// The provider has charged it, and the ledger has not recorded that yet.
    Unrecorded,
    /// The provider is processing the payment, as with a bank debit.
    Running,
    InDoubt,
    Declined,
    /// The provider or the gate has refused the request, and asked no bank.
    Rejected,
    /// No charge was made, and no attempt was used up.
    HeldBack,
}

impl SumKind {
    /// Returns the kind of an outcome. `None`: the outcome is about no amount.
    fn of(outcome: &ChargeOutcome) -> Option<SumKind> {
        Some(match outcome {
            ChargeOutcome::Charged { earlier: false, .. } => SumKind::Charged,
            ChargeOutcome::Charged { earlier: true, .. } => SumKind::PaidEarlier,
            ChargeOutcome::ChargedUnsettled { .. } => SumKind::Unrecorded,
            ChargeOutcome::Pending { .. } => SumKind::Running,
            ChargeOutcome::InDoubt { .. }
            | ChargeOutcome::NothingFound {
                status: InvoiceStatus::InDoubt,
            } => SumKind::InDoubt,
            ChargeOutcome::Declined { code, .. } => match refusal_kind(code.as_str(), true) {
                RefusalKind::Bank => SumKind::Declined,
                _ => SumKind::Rejected,
            },
            ChargeOutcome::Postponed { .. } | ChargeOutcome::NotHandled { .. } => SumKind::HeldBack,
            ChargeOutcome::NothingFound { .. }
            | ChargeOutcome::ObjectCancelled { .. }
            | ChargeOutcome::LeaseLost
            | ChargeOutcome::Refused(_)
            | ChargeOutcome::NotBegun(_) => return None,
        })
    }

    fn is_paid(self) -> bool {
        matches!(self, SumKind::Charged | SumKind::PaidEarlier)
    }

    fn words(self) -> &'static str {
        match self {
            SumKind::Charged => "charged",
            SumKind::PaidEarlier => "found already paid",
            SumKind::Unrecorded => "charged but not recorded yet",
            SumKind::Running => "still processing",
            SumKind::InDoubt => "outcome unknown for",
            SumKind::Declined => "declined",
            SumKind::Rejected => "rejected",
            SumKind::HeldBack => "held back",
        }
    }
}

/// One charge that a worker has tried.
#[derive(Clone, Debug)]
pub struct TriedCharge {
    pub bill: Bill,
    pub kind: SumKind,
    /// The amount of the payment, or else the amount that was due.
    pub amount: Money,
    pub payment: Option<Reference>,
}

/// The money of a run. Each payment counts with its own amount. An unpaid invoice counts once, with
/// its newest outcome: 80 that were held back three times and then charged are only 80 charged.
#[derive(Debug, Default)]
pub struct RunSums(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    paid: BTreeMap<SumKind, Sum>,
    unpaid: BTreeMap<InvoiceId, (SumKind, Money)>,
    /// `unpaid` was full, and lacks an invoice.
    is_incomplete: bool,
    last_tried: Option<TriedCharge>,
}

#[derive(Clone, Debug, Default)]
struct Sum {
    count: u64,
    minor: BTreeMap<Currency, u128>,
}

impl Sum {
    fn add(&mut self, amount: Money) {
        self.count += 1;
        *self.minor.entry(amount.currency).or_default() += amount.minor;
    }
}

impl RunSums {
    /// Adds the outcome of a charge. `bill` has the amount that was due.
    pub(crate) fn add(&self, bill: &Bill, outcome: &ChargeOutcome) {
        let Some(kind) = SumKind::of(outcome) else {
            self.forget_unpaid(&bill.invoice);
            return;
        };
        let mut amount = Money::new(bill.amount.get(), bill.currency);
        let mut payment = None;
        if let ChargeOutcome::Charged { charged, .. }
        | ChargeOutcome::ChargedUnsettled { charged, .. } = outcome
        {
            amount = Money::new(
                charged.amount.unwrap_or(bill.amount).get(),
                charged.currency.unwrap_or(bill.currency),
            );
            payment = Some(charged.reference.clone());
        }
        let mut state = self.0.lock();
        state.unpaid.remove(&bill.invoice);
        if kind.is_paid() {
            state.paid.entry(kind).or_default().add(amount);
        } else if state.unpaid.len() < UNPAID_MAX {
            state.unpaid.insert(bill.invoice.clone(), (kind, amount));
        } else {
            state.is_incomplete = true;
        }
        if kind != SumKind::HeldBack {
            state.last_tried = Some(TriedCharge {
                bill: bill.clone(),
                kind,
                amount,
                payment,
            });
        }
    }

    /// Takes an invoice out of the unpaid sums, because its last outcome may no longer hold.
    pub(crate) fn forget_unpaid(&self, invoice: &InvoiceId) {
        self.0.lock().unpaid.remove(invoice);
    }

    /// Returns the newest charge that was not held back.
    pub fn last_tried(&self) -> Option<TriedCharge> {
        self.0.lock().last_tried.clone()
    }

    /// Returns one of the invoices that are held back.
    pub fn first_held_back(&self) -> Option<InvoiceId> {
        let state = self.0.lock();
        state
            .unpaid
            .iter()
            .find(|(_, (kind, _))| *kind == SumKind::HeldBack)
            .map(|(invoice, _)| invoice.clone())
    }
}

/// Prints `charged 98.00 EUR + 500 JPY (3 payments); declined 49.00 EUR (1 invoice)`.
impl fmt::Display for RunSums {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let state = self.0.lock();
        let mut sums = state.paid.clone();
        for (kind, amount) in state.unpaid.values() {
            sums.entry(*kind).or_default().add(*amount);
        }
        let mut parts = Vec::new();
        if !sums.contains_key(&SumKind::Charged) && !sums.contains_key(&SumKind::Unrecorded) {
            parts.push("charged nothing".to_owned());
        }
        for (kind, sum) in sums {
            let amounts: Vec<_> = sum
                .minor
                .into_iter()
                .map(|(currency, minor)| Money::from_sum(minor, currency).to_string())
                .collect();
            let at_least = if state.is_incomplete && !kind.is_paid() {
                "at least "
            } else {
                ""
            };
            let noun = if kind.is_paid() { "payment" } else { "invoice" };
            let plural = if sum.count == 1 { "" } else { "s" };
            parts.push(format!(
                "{} {at_least}{} ({} {noun}{plural})",
                kind.words(),
                amounts.join(" + "),
                grouped(sum.count)
            ));
        }
        f.write_str(&parts.join("; "))
    }
}
