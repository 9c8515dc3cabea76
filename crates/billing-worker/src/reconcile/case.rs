//! Decides whether the ledger and the provider agree about one invoice, and what their records
//! prove. Does no I/O.

use billing_client::v1::{self, InvoiceStatus};
use billing_core::{Currency, InvoiceId, Money};
use billing_gate::{ChargeState, ProviderCharge, UNCOUNTED_PAYMENT};
use jiff::Timestamp;

use super::report::{Finding, FindingKind, Payment, PaymentState};

/// References in one finding. The finding's text has the full count.
const REFERENCES_MAX: usize = 20;

/// What both sides know about one invoice.
#[derive(Default)]
pub struct Case {
    /// None: a charge that names no invoice.
    pub id: Option<InvoiceId>,
    /// Empty if the ledger does not know the invoice.
    pub ledger: v1::GetInvoiceResponse,
    pub charges: Vec<ProviderCharge>,
    /// The recorded payments that are not among `charges`.
    pub unmatched: Vec<(String, Unmatched)>,
}

/// Why the provider shows no charge of the invoice for a recorded payment.
pub enum Unmatched {
    /// The customer paid by hand or through another account. The text says which.
    Elsewhere(String),
    NotFound,
    /// The charge belongs to this other invoice.
    OfInvoice(InvoiceId),
}

/// How `--fix` records a charge.
#[derive(Debug, PartialEq, Eq)]
pub enum Fix<'a> {
    /// The charge is the outcome of the open attempt with this key.
    Resolve(&'a str),
    /// No attempt is open. The ledger refuses this fix if one has begun meanwhile.
    MarkPaid,
}

impl Case {
    /// None: the invoice was never submitted.
    pub fn bill(&self) -> Option<&v1::Invoice> {
        self.ledger
            .invoice
            .as_ref()
            .filter(|bill| bill.amount_minor > 0)
    }

    /// The ledger's status, such as `PAID`.
    pub fn status(&self) -> &'static str {
        self.ledger
            .status()
            .as_str_name()
            .trim_start_matches("INVOICE_STATUS_")
    }

    /// Whether a charge succeeded that a worker is going to record without an operator.
    pub fn is_in_flight(&self) -> bool {
        matches!(
            self.ledger.status(),
            InvoiceStatus::Charging | InvoiceStatus::Waiting
        ) && self
            .succeeded()
            .any(|charge| self.is_of_open_attempt(charge))
    }

    /// Whether the ledger lacks a success or a return. Both can happen after the charge's period
    /// was compared.
    pub fn lacks_outcome(&self, ledger_id: &str) -> bool {
        self.charges.iter().any(|charge| {
            let recorded = names(&self.ledger.charge_references, charge);
            match charge.state {
                ChargeState::Pending => false,
                ChargeState::Succeeded => {
                    !recorded && (self.bill().is_some() || is_of_ledger(charge, ledger_id))
                }
                ChargeState::DisputeOpen => self.bill().is_some(),
                ChargeState::Refunded | ChargeState::Disputed => recorded,
            }
        })
    }

    pub fn findings(&self) -> Vec<Finding> {
        let mut findings = Vec::new();
        let mut add = |kind, references: &[&str], detail| {
            let references = references.iter().take(REFERENCES_MAX);
            findings.push(Finding {
                kind,
                invoice_id: self.id.clone(),
                references: references.map(ToString::to_string).collect(),
                detail,
            });
        };
        let status = self.status();
        let standing = self
            .charges
            .iter()
            .filter(|charge| !charge.state.is_returned());
        let mut payments: Vec<&str> = standing.map(ProviderCharge::reference).collect();
        for (reference, unmatched) in &self.unmatched {
            let why = match unmatched {
                Unmatched::Elsewhere(_) => {
                    payments.push(reference);
                    continue;
                }
                Unmatched::NotFound => "the provider has no such successful charge".to_owned(),
                Unmatched::OfInvoice(other) => format!("this charge pays {other}"),
            };
            add(
                FindingKind::Missing,
                &[reference],
                format!("{status}, but {why}"),
            );
        }
        if payments.len() > 1 {
            add(
                FindingKind::Twice,
                &payments,
                format!("{} payments", payments.len()),
            );
        }
        for charge in &self.charges {
            if let Some((kind, detail)) = self.fault_of(charge, payments.len() == 1) {
                add(kind, &[charge.reference()], detail);
            }
        }
        findings
    }

    /// `alone`: the invoice has no other payment.
    fn fault_of(&self, charge: &ProviderCharge, alone: bool) -> Option<(FindingKind, String)> {
        let status = self.status();
        let recorded = names(&self.ledger.charge_references, charge);
        let if_recorded = |kind, why| recorded.then(|| (kind, format!("{status}, but {why}")));
        let (kind, why) = match (charge.state, self.bill()) {
            (ChargeState::Pending, _) => {
                return if_recorded(FindingKind::Missing, "the charge is still pending");
            }
            (ChargeState::Refunded, _) => {
                return if_recorded(FindingKind::Returned, "the charge was refunded");
            }
            (ChargeState::DisputeOpen, _) => {
                return if_recorded(FindingKind::Returned, "a dispute is open: wait for its end");
            }
            (ChargeState::Disputed, _) => {
                return if_recorded(FindingKind::Returned, "the bank took the money back");
            }
            (ChargeState::Succeeded, None) => (
                FindingKind::Unknown,
                "the ledger has no invoice for it".to_owned(),
            ),
            (ChargeState::Succeeded, Some(bill)) if !pays(charge, bill) => {
                let owed = match Currency::new(&bill.currency) {
                    Ok(currency) => {
                        Money::new(bill.amount_minor.unsigned_abs(), currency).to_string()
                    }
                    Err(_) => format!("{} minor units of {}", bill.amount_minor, bill.currency),
                };
                (
                    FindingKind::OtherAmount,
                    format!("the invoice is for {owed}"),
                )
            }
            (ChargeState::Succeeded, Some(_)) if !alone || self.is_in_flight() => return None,
            (ChargeState::Succeeded, Some(_)) if self.ledger.status() != InvoiceStatus::Paid => {
                (FindingKind::NotPaid, format!("the ledger says {status}"))
            }
            (ChargeState::Succeeded, Some(_)) if !recorded => (
                FindingKind::NotPaid,
                "the ledger records another payment".to_owned(),
            ),
            (ChargeState::Succeeded, Some(_)) => return None,
        };
        let charged = Money::new(charge.amount_minor, charge.currency);
        Some((kind, format!("charged {charged}, but {why}")))
    }

    /// The charge that provably pays the invoice and that the ledger lacks. Never overrules an
    /// operator who cancelled the invoice or struck the payment. `live`: the charge is real money.
    pub fn proved_fix(&self, ledger_id: &str, live: bool) -> Option<(&ProviderCharge, Fix<'_>)> {
        let (bill, charge) = (self.bill()?, self.succeeded().next()?);
        // A rehearsal on a test cluster leaves test charges with the same invoices and amounts.
        let ours = is_of_ledger(charge, ledger_id);
        let terms = self.ledger.last_terms.as_ref();
        let proved = matches!(&self.findings()[..], [only] if only.kind == FindingKind::NotPaid)
            && (ours || charge.idempotency_key.is_none())
            && (live || terms.map_or(ours, |terms| !terms.live))
            && !self.ledger.reason.contains(UNCOUNTED_PAYMENT)
            && charge.refunded_minor == 0
            && charge.has_certain_unit()
            && charge
                .customer
                .iter()
                .all(|customer| customer.as_str() == bill.customer_id)
            && self.ledger.charge_references.is_empty()
            && self.ledger.status() != InvoiceStatus::Cancelled
            && !names(&self.ledger.struck_references, charge);
        let fix = match &self.ledger.open_attempt {
            None => Fix::MarkPaid,
            Some(open) if self.is_of_open_attempt(charge) => Fix::Resolve(&open.idempotency_key),
            // The open attempt may still make a second charge.
            Some(_) => return None,
        };
        proved.then_some((charge, fix))
    }

    fn succeeded(&self) -> impl Iterator<Item = &ProviderCharge> {
        self.charges
            .iter()
            .filter(|charge| charge.state == ChargeState::Succeeded)
    }

    fn is_of_open_attempt(&self, charge: &ProviderCharge) -> bool {
        let Some(open) = &self.ledger.open_attempt else {
            return false;
        };
        match open.provider_object.as_str() {
            "" => charge.idempotency_key.as_deref() == Some(&open.idempotency_key),
            object => charge.has_reference(object),
        }
    }
}

fn is_of_ledger(charge: &ProviderCharge, ledger_id: &str) -> bool {
    let key = charge.idempotency_key.as_ref();
    key.is_some_and(|key| key.split('.').next() == Some(ledger_id))
}

pub fn names(references: &[String], charge: &ProviderCharge) -> bool {
    references
        .iter()
        .any(|reference| charge.has_reference(reference))
}

/// A charge that was too high pays the invoice once the excess is refunded.
fn pays(charge: &ProviderCharge, bill: &v1::Invoice) -> bool {
    let kept = charge.amount_minor.saturating_sub(charge.refunded_minor);
    charge.currency.as_str() == bill.currency
        && [charge.amount_minor, kept].contains(&bill.amount_minor.unsigned_abs())
}

impl Payment {
    /// A payment that only the ledger knows.
    pub fn of_ledger(case: &Case, reference: &str, why: &Unmatched) -> Payment {
        let (state, paid) = match why {
            Unmatched::Elsewhere(how) => (PaymentState::Elsewhere, Some(how.clone())),
            Unmatched::NotFound | Unmatched::OfInvoice(_) => (PaymentState::Missing, None),
        };
        Payment {
            paid,
            ..Payment::new(case, reference, state)
        }
    }

    pub fn of_charge(case: &Case, charge: &ProviderCharge) -> anyhow::Result<Payment> {
        let (state, returned_minor) = match charge.state {
            ChargeState::Succeeded => (PaymentState::Succeeded, charge.refunded_minor),
            ChargeState::Pending => (PaymentState::Pending, 0),
            ChargeState::Refunded => (PaymentState::Refunded, charge.amount_minor),
            ChargeState::DisputeOpen | ChargeState::Disputed => {
                (PaymentState::Disputed, charge.amount_minor)
            }
        };
        Ok(Payment {
            charge_id: Some(charge.id.clone()),
            charged_at: Some(Timestamp::from_second(charge.created.try_into()?)?),
            amount_minor: charge.amount_minor,
            returned_minor,
            currency: Some(charge.currency),
            ..Payment::new(case, charge.reference(), state)
        })
    }

    fn new(case: &Case, reference: &str, state: PaymentState) -> Payment {
        let bill = case.bill();
        Payment {
            invoice_id: case.id.clone(),
            customer_id: bill.map(|bill| bill.customer_id.clone()),
            invoice_status: bill.map(|_| case.status()),
            reference: reference.to_owned(),
            charge_id: None,
            charged_at: None,
            state,
            paid: None,
            amount_minor: bill.map_or(0, |bill| bill.amount_minor.unsigned_abs()),
            returned_minor: 0,
            currency: bill.and_then(|bill| Currency::new(&bill.currency).ok()),
            charged_in_period: false,
            recorded_in_period: false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use FindingKind::{Missing, NotPaid, OtherAmount, Returned, Twice};
    use InvoiceStatus::{Cancelled, Charging, Failed, InDoubt, Paid, Waiting};

    /// An invoice with one successful charge, `ch_1` of `pi_1`.
    fn charged(status: InvoiceStatus) -> Case {
        let open = v1::ChargeAttempt {
            idempotency_key: "key".into(),
            provider_object: "pi_1".into(),
            ..Default::default()
        };
        let ledger = v1::GetInvoiceResponse {
            invoice: Some(v1::Invoice {
                customer_id: "ana".into(),
                amount_minor: 500,
                currency: "EUR".into(),
                ..Default::default()
            }),
            status: status.into(),
            charge_references: Vec::from_iter((status == Paid).then(|| "pi_1".into())),
            open_attempt: matches!(status, Charging | InDoubt | Waiting).then_some(open),
            ..Default::default()
        };
        Case {
            ledger,
            charges: vec![charge(1, ChargeState::Succeeded)],
            ..Case::default()
        }
    }

    fn charge(number: u32, state: ChargeState) -> ProviderCharge {
        ProviderCharge {
            id: format!("ch_{number}").parse().expect("an id"),
            object: format!("pi_{number}").parse().ok(),
            created: 0,
            invoice: None,
            customer: "ana".parse().ok(),
            idempotency_key: Some("main.1.inv-1".into()),
            amount_minor: 500,
            refunded_minor: 0,
            currency: Currency::new("EUR").expect("a currency"),
            state,
        }
    }

    /// Expects these findings and no fix.
    #[track_caller]
    fn check(status: InvoiceStatus, expected: &[FindingKind], change: impl FnOnce(&mut Case)) {
        let mut case = charged(status);
        change(&mut case);
        let kinds: Vec<_> = case.findings().iter().map(|finding| finding.kind).collect();
        assert_eq!(
            (&kinds[..], case.proved_fix("main", false)),
            (expected, None)
        );
    }

    #[test]
    fn charges_in_flight_and_partial_refunds_are_no_findings() {
        for status in [Paid, Charging, Waiting] {
            check(status, &[], |_| {});
        }
        check(Paid, &[], |case| case.charges[0].refunded_minor = 100);
        check(Paid, &[], |case| {
            case.charges[0].amount_minor = 600;
            case.charges[0].refunded_minor = 100;
        });
    }

    #[test]
    fn a_recorded_payment_needs_its_money() {
        check(Paid, &[Missing], |case| {
            case.charges[0].state = ChargeState::Pending
        });
        check(Paid, &[Returned], |case| {
            case.charges[0].state = ChargeState::Disputed
        });
        check(Failed, &[], |case| {
            case.charges[0].state = ChargeState::Disputed
        });
    }

    #[test]
    fn a_second_charge_counts_until_it_is_returned() {
        check(Paid, &[Twice], |case| {
            case.charges.push(charge(2, ChargeState::DisputeOpen))
        });
        check(Failed, &[Twice], |case| {
            case.charges.push(charge(2, ChargeState::Pending))
        });
        check(Paid, &[], |case| {
            case.charges.push(charge(2, ChargeState::Refunded))
        });
        check(Paid, &[Returned, NotPaid], |case| {
            case.charges = vec![
                charge(1, ChargeState::Refunded),
                charge(2, ChargeState::Succeeded),
            ];
        });
    }

    #[test]
    fn only_a_proved_charge_is_fixed() {
        for (status, fix) in [(Failed, Fix::MarkPaid), (InDoubt, Fix::Resolve("key"))] {
            assert_eq!(
                charged(status)
                    .proved_fix("main", false)
                    .map(|(_, fix)| fix),
                Some(fix)
            );
        }
        check(Failed, &[NotPaid], |case| {
            case.charges[0].idempotency_key = Some("rehearsal.1.inv-1".into())
        });
        check(Failed, &[NotPaid], |case| {
            case.ledger.last_terms.get_or_insert_default().live = true
        });
        check(Failed, &[NotPaid], |case| {
            case.charges[0].idempotency_key = None
        });
        check(Cancelled, &[NotPaid], |_| {});
        check(Failed, &[NotPaid], |case| {
            case.ledger.struck_references.push("pi_1".into())
        });
        check(Failed, &[NotPaid], |case| {
            case.charges[0].customer = "ben".parse().ok()
        });
        check(Failed, &[NotPaid], |case| {
            case.charges[0].refunded_minor = 1
        });
        check(Failed, &[OtherAmount], |case| {
            case.charges[0].amount_minor = 499
        });
        for status in [InDoubt, Charging] {
            check(status, &[NotPaid], |case| {
                case.charges[0] = charge(2, ChargeState::Succeeded)
            });
        }
    }
}
