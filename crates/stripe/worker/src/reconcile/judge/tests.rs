//! Each line is `the ledger | the provider => findings with their steps, and repairs`.
//!
//! The ledger has a status, sums in cents, and entries such as `a=80`. The provider has charges and
//! unpaid objects. A word after an entry or a charge describes it.

use anyhow::{Context, Result};
use billing_gate::{OpenObject, PaidBy, PayerMatch, ProviderCharge, ProviderReturn, ReturnState};
use billing_types::Currency;

use super::*;

#[test]
fn a_refund_is_advised_only_by_a_ledger_that_has_all_facts() -> Result<()> {
    check("
        PAID owed=80 a=40 b=40                    | a=40 b=40              =>
        PAID owed=80 a=80                         | a=80 b=30              => Twice 30: Fix, record b
        PAID owed=80 a=80                         | a=80 b=80 running      => Twice 80: Wait
        PAID owed=80 a=80                         | a=80 b=80 of_ben       => Twice 80: IdentifyPayment
        PAID owed=80 a=80                         | a=100                  => OtherAmount 20: Explain
        PAID owed=80 a=80                         | a=60                   => OtherAmount: Explain
        PAID owed=80 a=80 absent                  |                        => Missing: Strike
        REVIEW owed=80 a=80 b=30 over=30 REFUND   | a=80 b=30              => Twice 30: Refund
        REVIEW owed=80 a=80 b=30 over=30 REFUND   | a=80 b=30 contested    => Twice 30: Wait, Returned: Wait
        REVIEW owed=80 a=80 b=30 booked over=30 REFUND | a=80 b=30         => Twice 30: CheckDebt
        REVIEW owed=80 a=80 booked b=30 over=30 REFUND | a=80 b=30         => Twice 30: Refund
        REVIEW owed=80 a=80 b=80 booked absent REFUND | a=80               => Missing: Strike, NotPaid: Explain
        REVIEW owed=80 a=90 over=10 REFUND        | a=90 refund=10         => Returned 10: Fix, NotPaid: Fix, record a
        REVIEW owed=80 a=80 b=80 absent REFUND    | a=80                   => Missing: Strike, NotPaid: Explain
        REVIEW owed=80 a=85 over=5 REFUND restored | a=85                  => OtherAmount 5: RepeatCorrection
        REVIEW owed=50 a=30 b=50 LIST_PAYMENT     | a=30 b=50              => NotPaid: ListPayment, NotPaid: ListPayment
        REVIEW owed=80 a=130 paid=130 SPLIT_PAYMENT | a=130                => OtherAmount 50: SplitPayment
        PAID owed=80 a=130 moved=50               | a=130                  =>
        PAID owed=50 a=50 share                   | b=50                   => Twice 50: Fix, record b
    ")
}

#[test]
fn fix_changes_only_what_the_provider_proves() -> Result<()> {
    check(
        "
        PENDING owed=80             | a=30                => NotPaid: Fix, record a
        PENDING owed=80             | a=80 refund=80      => NotPaid: Fix, record a
        PENDING owed=80             | a=80 of_ben         => NotPaid: IdentifyPayment
        PENDING owed=80             | a=80 by_job         => NotPaid: Fix, record a
        PENDING owed=80             | a=80 dollars        => OtherAmount 80: Fix, record a
        PENDING owed=80 test_key    | a=80                => NotPaid: IdentifyPayment
        FAILED owed=80 a=80 struck  | a=80                => NotPaid: IdentifyPayment
        PAID owed=80 a=80           | a=80 refund=5       => record a
        PENDING owed=80 object      | object              =>
        CANCELLED owed=80 object    | object              => Payable: Fix, close
        PENDING owed=80             | object              => Payable: Fix, cancel
    ",
    )
}

#[test]
fn a_restore_invents_no_debt() -> Result<()> {
    check("
                                                  | a=80              => Unknown: IdentifyPayment
        restored                                  | a=80              => Unknown: Fix, record a
        restored two_ids                          | a=130             => Unknown: IdentifyPayment
        test_key                                  | a=30 b=50 ours    => Unknown: Fix, Unknown: Fix, record b, record a
        REVIEW a=80                               | a=80 ours         => Unknown: Fix, record a
        WAITING a=30 b=50 STATE_DEBT              | a=30 b=50 ours    => AwaitsDebt: StateDebt
        PAID owed=10 a=6 gap=4 RECORD_LOST_ENTRIES | a=6 ours         => Gap 4: RecordLostEntries
        PENDING owed=80 restored                  | a=80 ours of_ben  => NotPaid: RepeatCorrection
        restored                                  | a=50 ours running => Running: Fix, hold
        FAILED owed=80                            | a=80 ours running => Running: Wait
        PENDING owed=80 held_days=30              | a=80 ours running =>
        PENDING owed=80 held_days=9               | a=80 ours running => Running: Fix, hold
        PENDING owed=80 held_days=9               | a=80 ours         => NotPaid: Fix, record a
        PENDING owed=80 held_days=9               |                   => end the hold
        PENDING owed=80 held_days=9 in_words      |                   => end the hold
    ")
}

#[test]
fn a_dispute_above_its_payment_is_a_finding_also_after_a_new_charge() -> Result<()> {
    for (lost, is_charged_again, count) in [(50, false, 0), (150, false, 1), (150, true, 1)] {
        let (judge, mut case) = read_ledger("FAILED owed=50 a=50")?;
        let mut message = case.ledger.into_message();
        let entries = &mut message.balance.get_or_insert_default().entries;
        let mut entry = entries[0].clone();
        entry.own = true;
        let mut dispute = v1::Entry {
            entry_id: "du_1".to_owned(),
            payment_id: "a".to_owned(),
            amount_minor: lost,
            ..Default::default()
        };
        dispute.set_kind(v1::EntryKind::Dispute);
        entries.push(dispute);
        if is_charged_again {
            entry.entry_id = "b".to_owned();
            entries.push(entry);
        }
        case.ledger = message.into();
        read_provider("a=50", &mut case)?;
        case.charges[0].returns.push(ProviderReturn::new(
            "du_1".parse()?,
            "a".parse()?,
            ReturnKind::Dispute,
            0,
            lost.unsigned_abs(),
            ReturnState::Final,
        ));
        let findings = judge.findings(&case);
        assert_eq!(findings.len(), count, "{lost}: {findings:?}");
        for finding in findings {
            assert!(finding.detail.contains("its payment was only 0.50 EUR"));
            assert_eq!(describe(finding), "Returned: Explain");
        }
    }
    Ok(())
}

fn check(table: &str) -> Result<()> {
    for line in table.trim().lines() {
        let (sides, expected) = line.split_once("=>").context("no result")?;
        let (ledger, provider) = sides.split_once('|').context("no provider")?;
        let (judge, mut case) = read_ledger(ledger)?;
        read_provider(provider, &mut case)?;
        let mut found: Vec<_> = judge
            .findings(&case)
            .into_iter()
            .chain(judge.notice(&case))
            .map(describe)
            .collect();
        found.extend(
            judge
                .repairs(&case)
                .iter()
                .map(|repair| match repair.action {
                    RepairAction::Record(known) => format!("record {}", known.charge.id),
                    RepairAction::RecordFailures => "record the failure".to_owned(),
                    RepairAction::CloseObject => "close".to_owned(),
                    RepairAction::ReportLostChange(_) => "report the change".to_owned(),
                    RepairAction::CancelStray(_) => "cancel".to_owned(),
                    RepairAction::Hold(_) => "hold".to_owned(),
                    RepairAction::EndHold => "end the hold".to_owned(),
                }),
        );
        assert_eq!(found.join(", "), expected.trim(), "{line}");
    }
    Ok(())
}

fn describe(finding: Finding) -> String {
    let step = match finding.next_step.expect("each finding has a step") {
        OperatorStep::Ledger { step, .. } => format!("{:?}", step.kind()),
        step => format!("{step:?}"),
    };
    let name = step.split(' ').next().unwrap_or_default();
    let sum = finding.amount_minor.map(|sum| format!(" {sum}"));
    format!("{:?}{}: {name}", finding.kind, sum.unwrap_or_default())
}

fn words(text: &str) -> impl Iterator<Item = (&str, u32)> {
    text.split_whitespace().map(|word| {
        let (name, number) = word.split_once('=').unwrap_or((word, "0"));
        (name, number.parse().expect("a number"))
    })
}

fn read_ledger(text: &str) -> Result<(InvoiceJudge, InvoiceCase)> {
    let mut judge = InvoiceJudge::default();
    let mut case = InvoiceCase::default();
    judge.live = true;
    judge.ledger.charges_allowed = true;
    judge.ledger.ledger_id = "shop".to_owned();
    case.id = Some("inv".parse()?);
    case.payer_ids.push("ana".to_owned());
    let mut message = v1::InvoiceBalance::default();
    let invoice = message.invoice.get_or_insert_default();
    let sums = message.balance.get_or_insert_default();
    for (word, number) in words(text) {
        let last = invoice
            .charge_references
            .last()
            .cloned()
            .unwrap_or_default();
        match word {
            "a" | "b" => {
                let mut entry = v1::Entry {
                    entry_id: word.to_owned(),
                    amount_minor: number.into(),
                    ..Default::default()
                };
                entry.set_kind(v1::EntryKind::Payment);
                sums.entries.push(entry);
                invoice.charge_references.push(word.to_owned());
            }
            "owed" => {
                sums.owed_minor = number.into();
                invoice.invoice = Some(billing_testkit::harness::invoice(
                    "inv",
                    "ana",
                    number.into(),
                ));
            }
            "over" => sums.to_refund_minor = number.into(),
            "paid" => sums.paid_minor = number.into(),
            "gap" => sums.gap_minor = number.into(),
            "moved" => sums.entries[0].moved_minor = number.into(),
            "booked" => case.booked.push(last),
            "absent" => case.unmatched.push((last, Unmatched::NotFound)),
            "share" => case.unmatched.push((last, Unmatched::Share)),
            "struck" => invoice.struck_references = std::mem::take(&mut invoice.charge_references),
            "object" => message.provider_object = "pi_1".to_owned(),
            "held_days" => {
                invoice.next_attempt_in_ms = u64::from(number) * 86_400_000;
                message.stop_reason = v1::StopReason::PaymentRunning.into();
            }
            // A worker before 0.4 has stored the reason only as a sentence.
            "in_words" => {
                message.stop_reason = 0;
                invoice.reason = billing_explain::prose::HOLD_REASON.to_owned();
            }
            "two_ids" => case.id = Some("inv,other".parse()?),
            "test_key" => judge.live = false,
            "restored" => {
                judge.lost_since = Some(0);
                judge.ledger.charges_allowed = false;
            }
            _ if invoice.status == 0 => {
                let status = v1::InvoiceStatus::from_str_name(&format!("INVOICE_STATUS_{word}"));
                invoice.set_status(status.context("no status")?);
            }
            _ => {
                let kind = v1::NextStepKind::from_str_name(&format!("NEXT_STEP_KIND_{word}"));
                message.next_step = Some(v1::NextStep::new(kind.context("no step")?, "", 0));
                message.awaits_debt = invoice.invoice.is_none();
            }
        }
    }
    case.ledger = message.into();
    Ok((judge, case))
}

fn read_provider(text: &str, case: &mut InvoiceCase) -> Result<()> {
    for (word, number) in words(text) {
        match (word, case.charges.last_mut()) {
            ("object", _) => {
                let id = "pi_1".parse()?;
                let key = Some("shop.1.inv".parse()?);
                case.objects.push(OpenObject::new(id, "inv".parse()?, key));
            }
            ("ours", Some(last)) => last.charge.idempotency_key = Some("shop.1.inv".into()),
            ("of_ben", Some(last)) => last.paid_by = PaidBy::new(Some("ben"), None),
            ("by_job", Some(last)) => last.paid_by = PaidBy::new(Some("42"), Some("ana")),
            ("dollars", Some(last)) => last.charge.currency = Currency::new("USD")?,
            ("running", Some(last)) => last.charge.state = ChargeState::Pending,
            ("contested", Some(last)) => last.charge.state = ChargeState::DisputeOpen,
            (
                "refund",
                Some(ChargeWithReturns {
                    charge, returns, ..
                }),
            ) => {
                let id = "re_1".parse()?;
                let of = charge.id.clone();
                let sum = number.into();
                let kind = ReturnKind::Refund;
                let state = ReturnState::Final;
                returns.push(ProviderReturn::new(id, of, kind, 0, sum, state));
                charge.refunded_minor = sum;
            }
            _ => case.charges.push(ChargeWithReturns {
                paid_by: PaidBy::default(),
                payer: PayerMatch::NotCompared,
                charge: ProviderCharge {
                    id: word.parse()?,
                    object: None,
                    created: 0,
                    invoice: case.id.clone(),
                    customer: None,
                    idempotency_key: None,
                    amount_minor: number.into(),
                    refunded_minor: 0,
                    currency: Currency::new("EUR")?,
                    state: ChargeState::Succeeded,
                },
                returns: Vec::new(),
                is_debit: false,
            }),
        }
    }
    Ok(())
}
