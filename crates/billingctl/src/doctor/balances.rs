//! Checks for money that is not as it seems: test payments in a ledger of real money, and payments
//! that a customer can still complete although their invoice was closed or changed.

use billing_proto::v1::{GetReportResponse, ObjectToClose, ReportGroup};

use super::{Check, check::listed};
use crate::text::{counted, flag, id_argument, span};

/// How many invoices a check names.
pub const NAMED_MAX: usize = 10;
/// A running worker cancels an object much sooner.
const CLOSING_WARN_MS: u64 = 60_000;

/// The invoices of a live ledger that count a test payment.
#[derive(Debug, Default)]
pub struct TestPayments {
    pub count: u64,
    /// The first invoices, each with its test payment.
    pub named: Vec<(String, String)>,
    /// Why the remaining invoices were not read.
    pub unread: Option<String>,
}

impl TestPayments {
    /// Warns if an invoice counts a test payment, or if not all invoices could be searched.
    pub fn check(&self) -> Check {
        let all = "all of them have test in the column mode: billingctl invoice list -o csv";
        let Some((first, payment)) = self.named.first() else {
            return match &self.unread {
                Some(why) => {
                    let said = format!("not all invoices were searched for test payments: {why}");
                    Check::warn("mode", said, all)
                }
                None => Check::ok("mode", "no test payment counts as real money"),
            };
        };
        let named = self
            .named
            .iter()
            .map(|(id, payment)| format!("{id} ({payment})"));
        let said = format!(
            "{}{} paid in test mode in a live ledger, so no money moved: {}",
            self.unread.as_ref().map_or("", |_| "at least "),
            counted(self.count, "invoice"),
            listed(named, self.count)
        );
        let next = format!(
            "strike each, then retry or cancel it: billingctl charge strike {} {} --evidence TEXT\n{all}",
            id_argument(first),
            flag("--reference", payment)
        );
        Check::warn("mode", said, next)
    }
}

/// The provider objects that workers have yet to cancel.
#[derive(Debug, Default)]
pub struct ObjectsToClose {
    pub count: u64,
    /// The first objects, each with the time since its invoice last changed.
    pub waited_ms: Vec<(ObjectToClose, u64)>,
    /// Why the remaining objects were not read.
    pub unread: Option<String>,
}

impl ObjectsToClose {
    /// Warns if one of the first objects has waited for a minute or more, or if not all objects
    /// could be read.
    pub fn check(&self) -> Check {
        let late: Vec<_> = self
            .waited_ms
            .iter()
            .filter(|(_, ms)| *ms >= CLOSING_WARN_MS)
            .collect();
        let count = counted(self.count, "open payment");
        let Some((first, _)) = late.first() else {
            return match (&self.unread, self.count) {
                (Some(why), _) => {
                    let said = format!("not all payments to cancel were read: {why}");
                    Check::warn("closing", said, "")
                }
                (None, 0) => Check::ok("closing", "no payment waits to be cancelled"),
                (None, _) => Check::ok("closing", format!("workers have yet to cancel {count}")),
            };
        };
        let named = late.iter().map(|(object, ms)| {
            let id = &object.invoice_id;
            let object = &object.provider_object;
            format!("{id} ({object}, for {})", span(*ms))
        });
        let said = format!(
            "customers can still complete {count} of closed or changed invoices: {}",
            listed(named, self.count)
        );
        let account = first.account.clone().unwrap_or_default();
        let next = format!(
            "workers cancel these: is one running for {} {} in {} mode? Its log says why it cannot",
            account.provider,
            account.account,
            if account.live { "live" } else { "test" }
        );
        Check::warn("closing", said, next)
    }
}

/// Warns of entries that wait for their invoice, and of gaps. Says nothing if there are none.
pub fn unmatched_money(report: &GetReportResponse) -> impl Iterator<Item = Check> {
    let groups = [
        (ReportGroup::Awaiting, "awaiting", "entries wait for"),
        (ReportGroup::Gap, "gaps", "a restore has left a gap in"),
    ];
    groups.into_iter().filter_map(|(group, name, said)| {
        let count: u64 = report
            .currencies
            .iter()
            .flat_map(|currency| &currency.totals)
            .filter(|total| total.group() == group)
            .map(|total| total.count)
            .sum();
        let said = format!("{said} {}", counted(count, "invoice"));
        (count > 0).then(|| Check::warn(name, said, format!("billingctl invoice list --{name}")))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::doctor::Level;

    #[test]
    fn only_an_object_that_has_waited_is_a_warning() {
        let check = |waited_ms| {
            let object = ObjectToClose {
                invoice_id: "inv-7".into(),
                provider_object: "pi_7".into(),
                ..Default::default()
            };
            let objects = ObjectsToClose {
                count: 1,
                waited_ms: vec![(object, waited_ms)],
                unread: None,
            };
            objects.check()
        };
        assert_eq!(check(2_000).level, Level::Ok);
        let late = check(7_200_000);
        assert_eq!(late.level, Level::Warn);
        assert!(late.said.ends_with("inv-7 (pi_7, for 2h)"), "{}", late.said);
    }
}
