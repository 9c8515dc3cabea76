//! Reads the commands of a story about collection, and puts an invoice's case into words.

use billing_core::finding::{ComparedSide, EndFinding, Finding, FindingKey, FindingSubject};

use super::*;

const CAUSES: [(&str, UnpaidCause); 9] = [
    ("decline", UnpaidCause::Declined),
    ("funds", UnpaidCause::LackOfFunds),
    ("theft", UnpaidCause::MethodCondemned),
    ("amount", UnpaidCause::AmountRefused),
    ("no-method", UnpaidCause::NoMethod),
    ("no-customer", UnpaidCause::UnknownCustomer),
    ("block", UnpaidCause::MethodBlocked),
    ("debit", UnpaidCause::OtherPaymentRunning),
    ("outage", UnpaidCause::Temporary),
];

/// Adds the endings `because theft` and `replacing pm_1` to a settlement or a postponement.
pub(super) fn with_cause(command: Command, words: &[&str]) -> Command {
    let Some(name) = after(words, "because") else {
        return command;
    };
    let step = match command {
        Command::SettleCharge(settle) => UnpaidStep::Settle(*settle),
        Command::PostponeInvoice(postpone) => UnpaidStep::Postpone(postpone),
        other => panic!("no cause fits {other:?}"),
    };
    let (_, cause) = CAUSES.iter().find(|(own, _)| *own == name).expect(name);
    Command::ReportUnpaid(Box::new(ReportUnpaid {
        step,
        cause: *cause,
        replaceable_method: after(words, "replacing").map(|id| MethodId::new(id).unwrap()),
    }))
}

/// Reads `tries pm_2 on inv-7`.
pub(super) fn new_method(words: &[&str]) -> Command {
    Command::RetryWithNewMethod(RetryWithNewMethod {
        invoice: invoice(after(words, "on").unwrap()),
        method: MethodId::new(words[1]).unwrap(),
    })
}

/// Reads `flags inv-7 in shop`, and `clears inv-7 in shop reported 5s`.
pub(super) fn finding(words: &[&str]) -> Command {
    let key = FindingKey {
        side: ComparedSide::Source(SourceId::new(after(words, "in").unwrap()).unwrap()),
        subject: FindingSubject::Invoice(invoice(words[1])),
    };
    match after(words, "reported") {
        Some(time) => Command::EndFinding(Box::new(EndFinding {
            key,
            reported_at: WallTime(WALL_START_MS + ms(time)),
        })),
        None => Command::ReportFinding(Box::new(Finding {
            key,
            payments: Vec::new(),
            detail: Detail::new("the row is open").unwrap(),
            since: WallTime(WALL_START_MS),
        })),
    }
}

impl Play {
    /// Returns the invoice's case in words. Checks that the scan and the list agree with its view.
    pub fn case(&self, id: &str) -> String {
        let case = self.view(id).and_then(|view| view.collection?.case);
        let mut scanned = self.ledger.unfinished().flatten();
        let scanned = scanned.find(|found| found.invoice.as_str() == id);
        assert_eq!(scanned.map(|found| found.case), case, "the scan");
        let filter = CollectionFilter::NeedsPerson(None);
        let listed = self.ledger.list_collection(filter, None, 100).rows;
        let is_listed = listed.iter().any(|view| view.invoice.as_str() == id);
        assert_eq!(is_listed, case.and_then(Collection::reason).is_some());
        let seconds = |at: WallTime| (at.0 - WALL_START_MS) / 1_000;
        match case {
            None => "finished".to_owned(),
            Some(Collection::NotDue { due_at }) => format!("due at {}s", seconds(due_at)),
            Some(Collection::Running) => "running".to_owned(),
            Some(Collection::Scheduled { at }) => format!("tried at {}s", seconds(at)),
            Some(Collection::AwaitsApplication) => "awaits its application".to_owned(),
            Some(Collection::NeedsPerson(reason)) => reason.as_str().to_owned(),
        }
    }

    /// Returns the needs for a person that the audit log has recorded.
    pub(super) fn needs(&self, id: &str) -> String {
        let (records, _) = self.ledger.audit(0, limits::PAGE_MAX);
        let reasons: Vec<_> = records
            .iter()
            .filter_map(AuditRecord::person_needed)
            .filter(|need| need.invoice == invoice(id))
            .map(|need| need.reason.as_str())
            .collect();
        if reasons.is_empty() {
            "none".to_owned()
        } else {
            reasons.join(", ")
        }
    }
}
