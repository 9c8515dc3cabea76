//! Translates requests to commands of the ledger. Checks each field, and names the field and its
//! bound in the error.

use billing_types::{
    AcquireLease, AllowCharges, AttachProviderObject, AttemptOutcome, BeginCharge, CancelInvoice,
    ClaimInvoices, ClaimMax, CloseSession, Detail, Evidence, FencingToken, ForceRelease,
    ForgetObject, HolderId, IdempotencyKey, InvoiceId, KeepAlive, MarkInvoicePaid, ObjectId,
    OpenSession, OutOfBounds, PauseProvider, PostponeInvoice, ProviderId, Reference, ReleaseLease,
    RenewLease, RequestId, Requester, RequeueInvoice, Resolution, ResolveCharge, RetryInMs,
    RetryInvoice, Seq, SessionId, SettleCharge, StrikePayment, SubmitInvoice, TtlMs, WaitMs,
    limits,
};

use crate::{
    convert::{charged_from_wire, in_field, terms_or_manual, value_or_none},
    v1::{self, resolve_charge_request as resolve},
};

/// Rows of one page when the client names no size.
pub const PAGE_SIZE_DEFAULT: usize = 100;
/// Items of one AcquireLeases, ReleaseLeases or RenewLeases.
pub const ITEMS_MAX: usize = 1_000;

/// Translates the request to its command. The random id `drawn` becomes the session's id if the
/// client names none.
pub fn open_session(
    request: &v1::OpenSessionRequest,
    drawn: [u8; 16],
) -> Result<OpenSession, OutOfBounds> {
    Ok(OpenSession {
        session: session_id(&request.session_id, drawn)?,
        holder: HolderId::new(&request.holder)?,
        ttl: TtlMs::new(request.ttl_ms)?,
    })
}

fn session_id(bytes: &[u8], drawn: [u8; 16]) -> Result<SessionId, OutOfBounds> {
    if bytes.is_empty() {
        Ok(SessionId::new(drawn))
    } else {
        SessionId::from_slice(bytes)
    }
}

/// Translates the request to its command. `drawn` returns a random id for a request with neither a
/// `session_id` nor a `request_id`. Without a `session_id`, the command asks for an implicit
/// session of its own.
pub fn acquire_lease(
    request: &v1::AcquireLeaseRequest,
    drawn: impl FnOnce() -> [u8; 16],
) -> Result<AcquireLease, OutOfBounds> {
    let requester = if request.session_id.is_empty() {
        let id = &request.request_id;
        Requester::Implicit {
            request: if id.is_empty() {
                RequestId::new(drawn())
            } else {
                RequestId::from_slice(id)?
            },
            holder: HolderId::new(&request.holder)?,
            ttl: TtlMs::new(request.ttl_ms)?,
        }
    } else {
        Requester::Session {
            session: SessionId::from_slice(&request.session_id)?,
            seq: Seq::new(request.seq)?,
            done_below: request.done_below,
            ttl: ttl_or_none(request.ttl_ms)?,
        }
    };
    Ok(AcquireLease {
        invoice: InvoiceId::new(&request.invoice_id)?,
        requester,
        wait: WaitMs::new(request.wait_ms)?,
    })
}

fn ttl_or_none(ttl_ms: u64) -> Result<Option<TtlMs>, OutOfBounds> {
    if ttl_ms == 0 {
        Ok(None)
    } else {
        TtlMs::new(ttl_ms).map(Some)
    }
}

/// Requests whose fields are those of one command.
macro_rules! commands {
    ($(($request:ident: $message:ty) -> $command:ident { $($fields:tt)* })*) => {$(
        impl TryFrom<$message> for $command {
            type Error = OutOfBounds;
            fn try_from($request: $message) -> Result<$command, OutOfBounds> {
                Ok($command { $($fields)* })
            }
        }
    )*};
}

commands! {
    (request: &v1::KeepAliveRequest) -> KeepAlive {
        session: SessionId::from_slice(&request.session_id)?,
    }

    (request: &v1::CloseSessionRequest) -> CloseSession {
        session: SessionId::from_slice(&request.session_id)?,
    }

    (request: &v1::RenewLeaseRequest) -> RenewLease {
        invoice: InvoiceId::new(&request.invoice_id)?,
        token: token(request.token)?,
        ttl: ttl_or_none(request.ttl_ms)?,
    }

    (request: &v1::ClaimInvoicesRequest) -> ClaimInvoices {
        session: SessionId::from_slice(&request.session_id)?,
        seq: Seq::new(request.seq)?,
        done_below: request.done_below,
        max: ClaimMax::new(request.max.into())?,
    }

    (request: &v1::CancelInvoiceRequest) -> CancelInvoice {
        invoice: InvoiceId::new(&request.invoice_id)?,
        reason: value_or_none(&request.reason, reason)?,
    }

    (request: &v1::RequeueInvoiceRequest) -> RequeueInvoice {
        invoice: InvoiceId::new(&request.invoice_id)?,
        reason: value_or_none(&request.reason, reason)?,
    }

    (request: &v1::RetryInvoiceRequest) -> RetryInvoice {
        only_waiting: request.only_waiting,
        invoice: InvoiceId::new(&request.invoice_id)?,
        reason: value_or_none(&request.reason, reason)?,
    }

    (request: &v1::WithdrawInvoiceRequest) -> CancelInvoice {
        invoice: InvoiceId::new(&request.invoice_id)?,
        reason: value_or_none(&request.reason, reason)?,
    }

    (request: &v1::MarkInvoicePaidRequest) -> MarkInvoicePaid {
        invoice: InvoiceId::new(&request.invoice_id)?,
        reference: Reference::new(&request.reference)?,
    }

    (request: &v1::PostponeInvoiceRequest) -> PostponeInvoice {
        invoice: InvoiceId::new(&request.invoice_id)?,
        token: token(request.token)?,
        reason: Detail::new(&request.reason).map_err(in_field("reason"))?,
        retry_in: RetryInMs::new(request.retry_in_ms)?,
    }

    (request: &v1::StrikePaymentRequest) -> StrikePayment {
        invoice: InvoiceId::new(&request.invoice_id)?,
        reference: Reference::new(&request.reference)?,
        evidence: Evidence::new(&request.evidence)?,
    }

    (request: &v1::ForgetProviderObjectRequest) -> ForgetObject {
        invoice: InvoiceId::new(&request.invoice_id)?,
        object: ObjectId::new(&request.object)?,
        evidence: Evidence::new(&request.evidence)?,
    }

    (request: v1::BeginChargeRequest) -> BeginCharge {
        invoice: InvoiceId::new(&request.invoice_id)?,
        token: token(request.token)?,
        terms: terms_or_manual(request.terms)?,
    }

    (request: &v1::AttachProviderObjectRequest) -> AttachProviderObject {
        invoice: InvoiceId::new(&request.invoice_id)?,
        token: token(request.token)?,
        object: ObjectId::new(&request.object)?,
    }

    (request: v1::ResolveChargeRequest) -> ResolveCharge {
        invoice: InvoiceId::new(&request.invoice_id)?,
        key: IdempotencyKey::parse(&request.idempotency_key)?,
        verdict: match request
            .word
            .ok_or(OutOfBounds::new("word", "charged or not_charged"))?
        {
            resolve::Word::Charged(resolve::Charged {
                reference,
                amount_minor,
                currency,
            }) => Resolution::Charged(charged_from_wire(&reference, amount_minor, &currency)?),
            resolve::Word::NotCharged(resolve::NotCharged {}) => Resolution::NotCharged,
        },
        evidence: Evidence::new(&request.evidence)?,
    }

    (request: &v1::ForceReleaseRequest) -> ForceRelease {
        invoice: InvoiceId::new(&request.invoice_id)?,
        reason: reason(&request.reason)?,
    }

    (request: &v1::PauseProviderRequest) -> PauseProvider {
        provider: ProviderId::new(if request.all {
limits::ALL_PROVIDERS
} else {
&request.provider
})?,
        paused: request.paused,
        reason: reason(&request.reason)?,
    }

    (request: &v1::AllowChargesRequest) -> AllowCharges {
        evidence: Evidence::new(&request.evidence)?,
    }
}

impl TryFrom<&v1::ReleaseLeaseRequest> for ReleaseLease {
    type Error = OutOfBounds;
    fn try_from(request: &v1::ReleaseLeaseRequest) -> Result<ReleaseLease, OutOfBounds> {
        match (request.invoice_id.is_empty(), request.session_id.is_empty()) {
            (false, true) => Ok(ReleaseLease::ByToken {
                invoice: InvoiceId::new(&request.invoice_id)?,
                token: token(request.token)?,
            }),
            (true, false) => Ok(ReleaseLease::BySeq {
                session: SessionId::from_slice(&request.session_id)?,
                seq: Seq::new(request.seq)?,
            }),
            (true, true) | (false, false) => Err(OutOfBounds::new(
                "invoice_id",
                "given with token, or else session_id with seq, and not both",
            )),
        }
    }
}

fn token(token: u64) -> Result<FencingToken, OutOfBounds> {
    if token == 0 {
        return Err(OutOfBounds::new(
            "token",
            "above zero, as AcquireLease returned it",
        ));
    }
    Ok(FencingToken(token))
}

impl TryFrom<v1::SubmitInvoicesRequest> for SubmitInvoice {
    type Error = OutOfBounds;
    fn try_from(request: v1::SubmitInvoicesRequest) -> Result<SubmitInvoice, OutOfBounds> {
        request
            .invoice
            .ok_or(OutOfBounds::new("invoice", "set"))?
            .try_into()
    }
}

/// A text for the audit log, from a field that is called `reason`.
fn reason(text: &str) -> Result<Evidence, OutOfBounds> {
    Evidence::new(text).map_err(in_field("reason"))
}

impl TryFrom<v1::SettleChargeRequest> for SettleCharge {
    type Error = OutOfBounds;
    fn try_from(request: v1::SettleChargeRequest) -> Result<SettleCharge, OutOfBounds> {
        let outcome = request.outcome.ok_or(OutOfBounds::new("outcome", "set"))?;
        Ok(SettleCharge {
            invoice: InvoiceId::new(&request.invoice_id)?,
            // Zero: the client has no lease. The ledger then accepts only payments and the
            // cancellation of the recorded object.
            token: FencingToken(request.token),
            key: IdempotencyKey::parse(&request.idempotency_key)?,
            outcome: AttemptOutcome::try_from(outcome)?,
        })
    }
}

/// Reads the number of items of a page. Zero means the default. Refuses more than `PAGE_MAX`.
pub fn page_size(asked: u32) -> Result<usize, OutOfBounds> {
    match asked as usize {
        0 => Ok(PAGE_SIZE_DEFAULT),
        rows if rows <= limits::PAGE_MAX => Ok(rows),
        _ => Err(OutOfBounds::new("page_size", "1..=1000, or 0 for 100")),
    }
}

/// Refuses a batch with more than [`ITEMS_MAX`] items.
pub fn items(count: usize) -> Result<(), OutOfBounds> {
    if count > ITEMS_MAX {
        return Err(OutOfBounds::new("items", "at most 1000"));
    }
    Ok(())
}
