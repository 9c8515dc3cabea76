//! Properties of decoding, as functions of arbitrary bytes: requests, responses, errors, backups and
//! restore ids. Each function panics if its property does not hold. The tests below and external
//! fuzzers call them.

use billing_core::finding::{EndFinding, Finding};
use billing_core::{
    Act, AllowCharges, AttachProviderObject, AttemptOutcome, BeginCharge, BeginPayment, CancelDebt,
    CancelInvoice, ClaimInvoices, ClaimWork, CloseSession, ForceRelease, ForgetObject, HoldInvoice,
    KeepAlive, Ledger, MarkInvoicePaid, OutOfBounds, PauseProvider, PostponeInvoice, RecordEntry,
    RegisterSource, Rejection, ReleaseLease, RenewLease, ReportLostChange, ReportOnPayment,
    RequeueInvoice, ResolveCharge, RetryInvoice, SettleCharge, SplitPayment, StrikePayment,
    SubmitInvoice, Terms,
};
use prost::Message;
use tonic::{Code, Status};

use crate::backup::{Reader, Whole};
use crate::restore::RestoreId;
use crate::v1::{self, settle_charge_request as settle};
use crate::{Failure, balance, convert, debt, raft, request, status};

/// Decodes a message, and checks that encoding and decoding it again gives the same message.
fn message<T: Message + Default + PartialEq + std::fmt::Debug>(bytes: &[u8]) -> Option<T> {
    let message = T::decode(bytes).ok()?;
    assert_eq!(
        T::decode(message.encode_to_vec().as_slice()).ok().as_ref(),
        Some(&message)
    );
    Some(message)
}

/// Translates a request to its command, and checks that every node would get the same command.
fn command<T, C: PartialEq + std::fmt::Debug>(
    bytes: &[u8],
    read: impl Fn(&T) -> Result<C, OutOfBounds>,
) where
    T: Message + Default + PartialEq + std::fmt::Debug,
{
    if let Some(request) = message::<T>(bytes) {
        assert_eq!(read(&request), read(&request));
    }
}

/// As [`command`], for a request that `TryFrom` translates.
fn converted<T, C>(bytes: &[u8])
where
    T: Message + Default + PartialEq + std::fmt::Debug,
    C: PartialEq + std::fmt::Debug + for<'a> TryFrom<&'a T, Error = OutOfBounds>,
{
    command(bytes, |request: &T| C::try_from(request));
}

/// Decodes the bytes as many kinds of requests. Checks that each survives encoding, and that two
/// translations to a command give the same result.
pub fn requests(bytes: &[u8]) {
    const DRAWN: [u8; 16] = [7; 16];
    command(bytes, |asked| request::open_session(asked, DRAWN));
    command(bytes, |asked| request::acquire_lease(asked, || DRAWN));
    converted::<v1::KeepAliveRequest, KeepAlive>(bytes);
    converted::<v1::CloseSessionRequest, CloseSession>(bytes);
    converted::<v1::ReleaseLeaseRequest, ReleaseLease>(bytes);
    converted::<v1::RenewLeaseRequest, RenewLease>(bytes);
    converted::<v1::ReportFindingRequest, Finding>(bytes);
    converted::<v1::EndFindingRequest, EndFinding>(bytes);
    converted::<v1::ClaimInvoicesRequest, ClaimInvoices>(bytes);
    command(bytes, |asked: &v1::SubmitInvoicesRequest| {
        SubmitInvoice::try_from(asked.clone())
    });
    converted::<v1::CancelInvoiceRequest, CancelInvoice>(bytes);
    converted::<v1::RequeueInvoiceRequest, RequeueInvoice>(bytes);
    command(bytes, |asked: &v1::BeginChargeRequest| {
        BeginCharge::try_from(asked.clone())
    });
    converted::<v1::AttachProviderObjectRequest, AttachProviderObject>(bytes);
    command(bytes, |asked: &v1::SettleChargeRequest| {
        SettleCharge::try_from(asked.clone())
    });
    command(bytes, |asked: &v1::ResolveChargeRequest| {
        ResolveCharge::try_from(asked.clone())
    });
    converted::<v1::ForceReleaseRequest, ForceRelease>(bytes);
    converted::<v1::PauseProviderRequest, PauseProvider>(bytes);
    converted::<v1::AllowChargesRequest, AllowCharges>(bytes);
    converted::<v1::RetryInvoiceRequest, RetryInvoice>(bytes);
    converted::<v1::WithdrawInvoiceRequest, CancelInvoice>(bytes);
    converted::<v1::MarkInvoicePaidRequest, MarkInvoicePaid>(bytes);
    converted::<v1::PostponeInvoiceRequest, PostponeInvoice>(bytes);
    converted::<v1::StrikePaymentRequest, StrikePayment>(bytes);
    converted::<v1::ForgetProviderObjectRequest, ForgetObject>(bytes);
    converted::<v1::RecordEntryRequest, RecordEntry>(bytes);
    converted::<v1::ClaimWorkRequest, ClaimWork>(bytes);
    converted::<v1::PeekWorkRequest, billing_core::PeekWork>(bytes);
    command(bytes, |asked: &v1::RequestChargeRequest| {
        billing_core::RequestCharge::try_from(asked.clone())
    });
    command(bytes, |asked: &v1::OpenCustomerAttemptRequest| {
        billing_core::OpenCustomerAttempt::try_from(asked.clone())
    });
    command(bytes, |asked: &v1::BeginPaymentRequest| {
        BeginPayment::try_from(asked.clone())
    });
    command(bytes, |asked: &v1::ReportRowsRequest| {
        Ok(balance::rows(asked.clone())?.collect::<Vec<_>>())
    });
    command(bytes, debt::entry_command);
    command(bytes, |asked: &v1::StateDebtsRequest| {
        Ok(debt::statements(asked.clone())?.collect::<Vec<_>>())
    });
    command(bytes, |asked: &v1::CancelDebtRequest| {
        CancelDebt::try_from(asked.clone())
    });
    command(bytes, |asked: &v1::HoldInvoiceRequest| {
        HoldInvoice::try_from(asked.clone())
    });
    command(bytes, |asked: &v1::SplitPaymentRequest| {
        SplitPayment::try_from(asked.clone())
    });
    command(bytes, |asked: &v1::ActRequest| Act::try_from(asked.clone()));
    command(bytes, |asked: &v1::ReportOnPaymentRequest| {
        ReportOnPayment::try_from(asked.clone())
    });
    command(bytes, |asked: &v1::ReportLostChangeRequest| {
        ReportLostChange::try_from(asked.clone())
    });
    command(bytes, |asked: &v1::RegisterSourceRequest| {
        RegisterSource::try_from(asked.clone())
    });
    command(bytes, |asked: &v1::RetryWithDefaultMethodRequest| {
        RetryInvoice::try_from(asked.clone())
    });
    command(bytes, |asked: &v1::ListInvoicesRequest| {
        convert::status_filter(asked.status)
            .and_then(|status| Ok((status, request::page_size(asked.page_size)?)))
    });
    message::<v1::AcquireLeasesRequest>(bytes);
    message::<v1::RenewLeasesRequest>(bytes);
    message::<v1::ReleaseLeasesRequest>(bytes);
    message::<v1::ReadAuditLogRequest>(bytes);
    message::<v1::WatchLeasesRequest>(bytes);
    message::<v1::AddLearnerRequest>(bytes);
    message::<v1::PipelineRequest>(bytes);
    message::<raft::Payload>(bytes);
}

/// Decodes the bytes as many kinds of responses, and checks that each survives encoding.
pub fn answers(bytes: &[u8]) {
    message::<v1::PipelineResponse>(bytes);
    message::<v1::AcquireLeaseResponse>(bytes);
    message::<v1::AcquireLeasesResponse>(bytes);
    message::<v1::ClaimInvoicesResponse>(bytes);
    message::<v1::GetInvoiceResponse>(bytes);
    message::<v1::ListInvoicesResponse>(bytes);
    message::<v1::GetInvoiceHistoryResponse>(bytes);
    message::<v1::GetStatusResponse>(bytes);
    message::<v1::ReadAuditLogResponse>(bytes);
    message::<v1::WatchLeasesResponse>(bytes);
    message::<v1::SubmitInvoicesResponse>(bytes);
    message::<v1::BackupResponse>(bytes);
    message::<v1::ListBalancesResponse>(bytes);
    message::<v1::ListObjectsToCloseResponse>(bytes);
}

/// Decodes the bytes as a refusal, as terms, as an outcome and as a timestamp. Checks that each
/// value that the ledger's types accept survives a translation to the wire and back.
pub fn nouns(bytes: &[u8]) {
    if let Some(Ok(rejection)) = message::<v1::Rejection>(bytes).map(Rejection::try_from) {
        let back = Rejection::try_from(v1::Rejection::from(&rejection));
        assert_eq!(back, Ok(rejection));
    }
    if let Some(Ok(terms)) = message::<v1::ChargeTerms>(bytes).map(Terms::try_from) {
        assert_eq!(Terms::try_from(v1::ChargeTerms::from(&terms)), Ok(terms));
    }
    let settled = message::<v1::SettleChargeRequest>(bytes).and_then(|asked| asked.outcome);
    if let Some(Ok(outcome)) = settled.map(AttemptOutcome::try_from) {
        let back = AttemptOutcome::try_from(settle::Outcome::from(&outcome));
        assert_eq!(back, Ok(outcome));
    }
    if let Some(time) = message::<prost_types::Timestamp>(bytes)
        && let Ok(wall) = convert::wall_time(&time, "due_at")
    {
        let back = convert::wall_time(&convert::timestamp(wall), "due_at");
        assert_eq!(back, Ok(wall));
    }
}

/// Reads the details of an error. A server or client that passes the error on must not change
/// whether it proves that nothing was applied.
pub fn error_details(bytes: &[u8]) {
    for code in [Code::Unavailable, Code::FailedPrecondition, Code::Unknown] {
        let status = Status::with_details(code, "", bytes.to_vec().into());
        let failure = Failure::from(status);
        let proves = std::mem::discriminant(&failure);
        if let Failure::Rejected(rejection) = &failure {
            let back = Failure::from(status::refused(rejection));
            assert_eq!(back.rejection(), Some(rejection));
        }
        let item = Failure::from(status::item_error(&failure));
        assert_eq!(std::mem::discriminant(&item), proves);
        let passed_on = Failure::from(Status::from(failure));
        assert_eq!(std::mem::discriminant(&passed_on), proves);
    }
    if let Some(item) = message::<v1::ItemError>(bytes) {
        drop(Failure::from(item));
    }
}

/// Reads a backup, and returns its description and the encoded ledger. None: the bytes are no
/// complete backup.
pub fn backup(bytes: &[u8]) -> Option<(Whole, Vec<u8>)> {
    let mut contents = Vec::new();
    let mut reader = Reader::open(bytes).ok()?;
    while let Some(chunk) = reader.next_chunk().ok()? {
        contents.extend_from_slice(&chunk);
    }
    Some((reader.finish().ok()?, contents))
}

/// Verifies a backup and the ledger in it, and returns the ledger's hash. None: the verification
/// has failed.
pub fn backup_verified(bytes: &[u8]) -> Option<[u8; 32]> {
    let mut file = std::io::Cursor::new(bytes);
    let (_, ledger) = crate::backup::verify::<Ledger>(&mut file, |_| ()).ok()?;
    Some(ledger.state_hash())
}

/// Checks that a restore id has only one spelling.
pub fn restore_id(bytes: &[u8]) {
    if let Ok(text) = std::str::from_utf8(bytes)
        && let Ok(id) = text.parse::<RestoreId>()
    {
        assert_eq!(id.to_string(), text);
    }
}

/// Panics if its property does not hold.
pub type Body = fn(&[u8]);

/// All functions for external fuzzers, by name.
pub const BODIES: &[(&str, Body)] = &[
    ("proto_requests", requests),
    ("proto_answers", answers),
    ("proto_nouns", nouns),
    ("proto_error_details", error_details),
    ("proto_backup", |bytes| drop(backup(bytes))),
    ("proto_backup_verified", |bytes| {
        backup_verified(bytes);
    }),
    ("proto_restore_id", restore_id),
];

#[cfg(test)]
mod tests {
    use billing_core::{
        AccountId, Actor, Bootstrap, Command, Config, Fingerprint, InFlightMs, Ledger, LedgerId,
        ProviderId, Stamp, ValidForMs,
    };
    use billing_testkit::fuzz::proptest::collection::vec;
    use billing_testkit::fuzz::proptest::prelude::*;
    use billing_testkit::fuzz::{CountingAllocator, Decoder, Memory, holds};

    use super::*;
    use crate::backup::tests::file;

    #[global_allocator]
    static ALLOCATOR: CountingAllocator = CountingAllocator;

    /// An item of a batch can take two bytes on the wire and 136 in memory. The vector of items grows
    /// by doubling, and two copies of the message exist while they are compared.
    const MESSAGES: Memory = Memory {
        fixed: 16 * 1024,
        per_byte: 600,
    };

    /// The largest item of an answer also takes two bytes on the wire. Each item needs up to five
    /// places: two in each copy, and one while the second copy's vector moves.
    const ANSWERS: Memory = Memory {
        per_byte: 5 * size_of::<v1::InvoiceBalance>() / 2,
        ..MESSAGES
    };

    fn acquire() -> v1::AcquireLeaseRequest {
        v1::AcquireLeaseRequest {
            invoice_id: "inv-7".into(),
            holder: "ana".into(),
            ttl_ms: 10_000,
            request_id: vec![1; 16],
            wait_ms: 300_000,
            ..Default::default()
        }
    }

    fn terms() -> v1::ChargeTerms {
        v1::ChargeTerms {
            provider: "stripe".into(),
            account: "acct_1".into(),
            live: true,
            fingerprint: vec![9; 32],
            valid_for_ms: 1_800_000,
            in_flight_max_ms: 600_000,
            can_look_up: true,
            sticky: true,
        }
    }

    fn settles() -> Vec<v1::SettleChargeRequest> {
        let charged = settle::Charged {
            reference: "pi_1".into(),
            amount_minor: 500,
            currency: "EUR".into(),
        };
        let outcomes = [
            settle::Outcome::Charged(charged),
            settle::Outcome::Declined(settle::Declined {
                code: "card_declined".into(),
                retryable: true,
                finality: v1::Finality::SoleSend.into(),
            }),
            settle::Outcome::LookedUp(settle::LookedUp::default()),
            settle::Outcome::Cancelled(settle::Cancelled {
                object: "pi_1".into(),
            }),
            settle::Outcome::Pending(settle::Pending {
                expected_by: Some(prost_types::Timestamp {
                    seconds: 1_795_366_800,
                    nanos: 5_000_000,
                }),
            }),
            settle::Outcome::Unknown(settle::Unknown {
                detail: "no answer".into(),
            }),
        ];
        let request = |outcome| v1::SettleChargeRequest {
            invoice_id: "inv-7".into(),
            token: 41,
            idempotency_key: "demo.1.inv-7".into(),
            outcome: Some(outcome),
        };
        outcomes.map(request).into()
    }

    #[test]
    fn every_request_is_a_command_or_refused() {
        let invoice = v1::Invoice {
            invoice_id: "inv-7".into(),
            customer_id: "cus-1".into(),
            amount_minor: 500,
            currency: "EUR".into(),
            due_at: Some(prost_types::Timestamp::default()),
            priority: -5,
        };
        let submit = v1::SubmitInvoicesRequest {
            invoice: Some(invoice),
        };
        let begin = v1::BeginChargeRequest {
            invoice_id: "inv-7".into(),
            token: 41,
            terms: Some(terms()),
        };
        let many = v1::AcquireLeasesRequest {
            items: vec![acquire(); 3],
        };
        let open = v1::OpenSessionRequest {
            session_id: vec![2; 16],
            holder: "ana".into(),
            ttl_ms: 10_000,
        };
        let mut seeds = vec![
            acquire().encode_to_vec(),
            submit.encode_to_vec(),
            begin.encode_to_vec(),
            many.encode_to_vec(),
            open.encode_to_vec(),
        ];
        seeds.extend(settles().iter().map(Message::encode_to_vec));
        let decoder = Decoder {
            name: "proto_requests",
            seeds: &seeds,
            words: &[
                b"\x0a\0",
                b"\x12\0",
                b"\x0a\x05inv-7",
                b"\x08\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01",
            ],
            memory: MESSAGES,
        };
        decoder.check(requests);
        let empty: Vec<u8> = b"\x0a\0".repeat(10_000);
        Decoder {
            seeds: &[empty],
            name: "proto_requests_empty",
            ..decoder
        }
        .check(|bytes| {
            message::<v1::AcquireLeasesRequest>(bytes);
        });
    }

    #[test]
    fn every_answer_is_read_or_refused() {
        let leased = v1::AcquireLeaseResponse {
            lease: Some(v1::Lease {
                invoice_id: "inv-7".into(),
                token: u64::MAX,
                holder: "ana".into(),
                session_id: vec![1; 16],
                expires_in_ms: 9_000,
            }),
            open_attempt: Some(Box::new(v1::ChargeAttempt {
                number: 1,
                idempotency_key: "demo.1.inv-7".into(),
                terms: Some(terms()),
                ..Default::default()
            })),
        };
        let refused = crate::tests::every_rejection();
        let failed = |rejection| status::item_error(&Failure::Rejected(rejection));
        let items = refused.into_iter().take(4).map(|rejection| {
            use v1::acquire_leases_response::{Item, item::Result as Answer};
            Item {
                result: Some(Answer::Error(failed(rejection))),
            }
        });
        let many = v1::AcquireLeasesResponse {
            items: items.collect(),
        };
        let status = v1::GetStatusResponse {
            members: vec![v1::Member::default(); 3],
            state_hash: vec![1; 32],
            ..Default::default()
        };
        let seeds = [
            leased.encode_to_vec(),
            many.encode_to_vec(),
            status.encode_to_vec(),
        ];
        let decoder = Decoder {
            name: "proto_answers",
            seeds: &seeds,
            words: &[b"\x0a\0", b"\x12\0"],
            memory: ANSWERS,
        };
        decoder.check(answers);
    }

    #[test]
    fn nouns_and_errors_mean_the_same_there_and_back() {
        let rejections = crate::tests::every_rejection();
        let mut seeds: Vec<Vec<u8>> = rejections
            .iter()
            .map(|rejection| v1::Rejection::from(rejection).encode_to_vec())
            .collect();
        seeds.push(terms().encode_to_vec());
        seeds.extend(settles().iter().map(Message::encode_to_vec));
        let decoder = |name, seeds| Decoder {
            name,
            seeds,
            words: &[b"\x08\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01"],
            memory: MESSAGES,
        };
        decoder("proto_nouns", &seeds).check(nouns);
        let mut details: Vec<Vec<u8>> = rejections
            .iter()
            .map(|rejection| status::refused(rejection).details().to_vec())
            .collect();
        details.push(status::not_applied("no leader").details().to_vec());
        details.push(status::outcome_unknown("lost").details().to_vec());
        decoder("proto_error_details", &details).check(error_details);
    }

    #[test]
    fn every_set_of_terms_is_read_back() {
        let values = (
            "[!-~]{1,64}",
            "[!-~]{1,64}",
            any::<[bool; 3]>(),
            vec(any::<u8>(), 1..65),
            1_000_u64..=2_592_000_000,
            0_u64..=604_800_000,
        );
        holds(
            "proto_terms",
            values,
            |(provider, account, flags, fingerprint, valid_for, in_flight)| {
                let terms = Terms {
                    provider: ProviderId::new(&provider).expect("within its bounds"),
                    account: AccountId::new(&account).expect("within its bounds"),
                    live: flags[0],
                    fingerprint: Fingerprint::new(&fingerprint).expect("within its bounds"),
                    valid_for: ValidForMs::new(valid_for).expect("within its bounds"),
                    in_flight_max: InFlightMs::new(in_flight).expect("within its bounds"),
                    can_look_up: flags[1],
                    sticky: flags[2],
                };
                let bytes = v1::ChargeTerms::from(&terms).encode_to_vec();
                let read = v1::ChargeTerms::decode(bytes.as_slice()).expect("a message");
                assert_eq!(Terms::try_from(read), Ok(terms));
            },
        );
    }

    fn a_backup() -> Vec<u8> {
        let mut ledger = Ledger::new(Config::default());
        let bootstrap = Command::Bootstrap(Bootstrap {
            ledger_id: LedgerId::new("demo").expect("an id"),
            no_prior_charges: true,
        });
        ledger.apply(
            Stamp::default(),
            &[(Actor::new("tester").expect("a name"), bootstrap)],
        );
        let mut bytes = Vec::new();
        ledger.write_to(&mut bytes).expect("a Vec takes every byte");
        let pieces: Vec<Vec<u8>> = bytes.chunks(100).map(<[u8]>::to_vec).collect();
        file(ledger.state_hash(), &pieces)
    }

    #[test]
    fn a_backup_is_whole_or_refused() {
        let seeds = [
            file([1; 32], &[]),
            file([2; 32], &[vec![1; 30], vec![], vec![2; 3]]),
            a_backup(),
        ];
        let decoder = |name, seeds| Decoder {
            name,
            seeds,
            words: &[b"\x80\x80\x80\x80\x01", b"\x80\x80\x40"],
            // A message of up to 1 MiB is read, decoded, and encoded again to compare it.
            memory: Memory {
                fixed: 2 << 20,
                per_byte: 64,
            },
        };
        decoder("proto_backup", &seeds).check_sealed(backup);
        decoder("proto_backup_verified", &seeds[2..]).check_sealed(backup_verified);
        let pieces = vec(vec(any::<u8>(), 0..200), 0..6);
        holds(
            "proto_backups",
            (any::<[u8; 32]>(), pieces),
            |(hash, pieces)| {
                let (whole, contents) = backup(&file(hash, &pieces)).expect("it was just written");
                assert_eq!(whole.header.state_hash, hash);
                assert_eq!(contents, pieces.concat());
            },
        );
    }

    #[test]
    fn a_restore_id_has_one_spelling() {
        let seeds = [RestoreId([0xab; 8]).to_string().into_bytes()];
        let decoder = Decoder {
            name: "proto_restore_id",
            seeds: &seeds,
            words: &[b"+", b"A", b"0"],
            memory: Memory {
                fixed: 1_024,
                per_byte: 8,
            },
        };
        decoder.check(restore_id);
    }
}
