//! Tests the canonical form of audit records.

use crate::audit::NotCanonical;
use crate::ledger::tests::text;
use crate::*;

fn record_of(what: AuditEvent, invoice: Option<&str>) -> AuditRecord {
    AuditRecord {
        index: 7,
        at: ClusterTime(1_000),
        wall: WallTime(1_795_366_800_000),
        actor: text("worker-1"),
        what,
        invoice: invoice.map(text),
        token: FencingToken(u64::MAX),
        key: invoice.map(|_| text("demo.1.inv-7")),
        hash: CHAIN_START,
    }
}

/// Canonical bytes of records with every kind of field.
pub(crate) fn every_kind() -> Vec<Vec<u8>> {
    kinds()
        .into_iter()
        .map(|what| record_of(what, Some("inv-7")).canonical())
        .collect()
}

/// Records without details and with texts, numbers, flags, ids, options and enums.
fn kinds() -> Vec<AuditEvent> {
    let session = SessionId::new([0xab; 16]);
    vec![
        AuditEvent::Begun,
        AuditEvent::Failed,
        AuditEvent::Bootstrapped {
            ledger_id: text("demo"),
            no_prior_charges: true,
        },
        AuditEvent::Acquired {
            session,
            holder: text("ana@desk"),
        },
        AuditEvent::SessionExpired { session },
        AuditEvent::Submitted {
            customer: text("cus-0042"),
            amount: AmountMinor::new(1_250).expect("a sum"),
            currency: "EUR".to_owned().try_into().expect("a currency"),
        },
        AuditEvent::Requeued { reason: None },
        AuditEvent::Requeued {
            reason: Some(text("card renewed")),
        },
        AuditEvent::Declined {
            code: text("card_declined"),
            retryable: false,
            finality: Finality::SoleSend,
            proven: true,
        },
        AuditEvent::Pending {
            expected_by: WallTime(1),
        },
        AuditEvent::Resolved {
            verdict: Resolution::NotCharged,
            evidence: text("dashboard"),
        },
        AuditEvent::Resolved {
            verdict: Resolution::Charged(Charged {
                reference: text("pi_1"),
                amount: Some(AmountMinor::new(125).expect("a sum")),
                currency: None,
            }),
            evidence: text("dashboard"),
        },
        AuditEvent::PutInReview {
            reason: ReviewReason::OtherSum,
        },
        AuditEvent::NotCharged {
            code: text("amount_too_small"),
            reason: Some(text("Amount must be at least $0.50 usd")),
            finality: Finality::NoObject,
            proven: true,
            retry_in: Some(RetryInMs::new(86_400_000).expect("a day")),
            counted: true,
        },
        AuditEvent::PaymentStruck {
            reference: text("bank transfer 4711"),
            evidence: text("paid back"),
        },
    ]
}

#[test]
fn canonical_bytes_are_read_back_as_the_same_record() {
    for what in kinds() {
        for invoice in [None, Some("inv-7")] {
            let written = record_of(what.clone(), invoice);
            let read = AuditRecord::from_canonical(&written.canonical(), CHAIN_START)
                .expect("it was just written");
            assert_eq!(read, written);
        }
    }
}

fn read(bytes: &[u8]) -> Result<AuditRecord, NotCanonical> {
    AuditRecord::from_canonical(bytes, CHAIN_START)
}

/// Users may verify stored records years later with their own programs.
#[test]
fn the_canonical_form_stays_as_it_is() {
    let written = record_of(AuditEvent::Begun, Some("inv-7")).canonical();
    let expected = [
        &[7][..],                              // index
        &[0xe8, 0x07],                         // cluster time
        &[0x80, 0x95, 0xcd, 0xa1, 0xa0, 0x34], // wall time
        &[8],
        b"worker-1",
        &[16], // begun
        &[1, 5],
        b"inv-7",
        &[0xff; 9], // token
        &[1],
        &[1, 12],
        b"demo.1.inv-7",
    ];
    assert_eq!(written, expected.concat());
}

/// postcard also reads numbers in longer forms.
#[test]
fn a_longer_form_of_the_same_record_is_refused() {
    let bytes = record_of(AuditEvent::Begun, None).canonical();
    assert_eq!(bytes[0], 7, "the index");
    let longer = [&[0x87, 0][..], &bytes[1..]].concat();
    assert_eq!(read(&longer), Err(NotCanonical::OtherForm));
}

#[test]
fn damaged_bytes_are_not_a_record() {
    for what in kinds() {
        let record = record_of(what, Some("inv-7"));
        let bytes = record.canonical();
        for end in 0..bytes.len() {
            assert!(read(&bytes[..end]).is_err(), "cut at {end}");
        }
        let longer = [bytes.as_slice(), &[0]].concat();
        assert!(read(&longer).is_err());
        // A flipped bit gives another record or an error, never the same record and never a
        // panic.
        for nth in 0..bytes.len() * 8 {
            let mut flipped = bytes.clone();
            flipped[nth / 8] ^= 1 << (nth % 8);
            if let Ok(other) = read(&flipped) {
                assert_ne!(other, record);
            }
        }
    }
}
