//! Translates each refusal of the ledger to its protobuf message and back. One table lists every
//! refusal with its gRPC code and its facts.

use std::borrow::Cow;

use billing_types::{
    AttemptNumber, Bound, Evidence, FencingToken, HolderId, IdempotencyKey, InvoiceId,
    InvoiceStatus, LedgerId, MembershipReason, ObjectId, OutOfBounds, ProviderId, Reference,
    Rejection, Seq, SessionId,
};
use tonic::Code;

use crate::{
    convert::{WireEnum, status_from_wire, text_or_empty, value_or_none},
    v1::{self, rejection as wire, rejection::Reason},
};

/// The type of a refusal's fact, and how a protobuf field holds it.
trait Fact: Sized {
    type Field;
    fn to_field(&self) -> Self::Field;
    /// Fails if the value is outside its bounds, or if a newer server sent an enum value that this
    /// build does not know.
    fn from_field(field: Self::Field) -> Result<Self, OutOfBounds>;
}

/// Each row: the gRPC code, the refusal, and its facts as `name in the ledger: name of the field`.
/// A refusal has the same name in the ledger and on the wire.
macro_rules! rejections {
    ($($code:ident $name:ident { $($fact:ident: $field:ident),* })*) => {
        /// The gRPC code of each refusal, by the name of its message.
        pub const CODES: &[(&str, Code)] = &[$((stringify!($name), Code::$code)),*];

        /// The gRPC code of a refusal, for people and generic middleware. Programs should read the
        /// refusal itself.
        #[must_use]
        pub fn code(rejection: &Rejection) -> Code {
            match rejection {
                $(Rejection::$name { .. } => Code::$code,)*
            }
        }

        impl From<&Rejection> for v1::Rejection {
            fn from(rejection: &Rejection) -> v1::Rejection {
                let reason = match rejection {
                    $(Rejection::$name { $($fact),* } => {
                        Reason::$name(wire::$name { $($field: $fact.to_field()),* })
                    })*
                };
                v1::Rejection { reason: Some(reason) }
            }
        }

        fn from_reason(reason: Reason) -> Result<Rejection, OutOfBounds> {
            Ok(match reason {
                $(Reason::$name(wire::$name { $($field),* }) => {
                    Rejection::$name { $($fact: Fact::from_field($field)?),* }
                })*
            })
        }
    };
}

rejections! {
    InvalidArgument    InvalidArgument { field: field, bound: bound }
    InvalidArgument    SeqReused { seq: seq }
    FailedPrecondition SeqBelow { seq: seq, done_below: done_below }
    FailedPrecondition NotBootstrapped {}
    FailedPrecondition AlreadyBootstrapped { ledger_id: ledger_id }
    NotFound           SessionNotFound { session: session_id }
    FailedPrecondition SessionEnded { session: session_id }
    Aborted            HeldByOther {
        invoice: invoice_id, holder: holder, expires_in_ms: remaining_ms
    }
    FailedPrecondition StaleToken { presented: presented, current: current }
    FailedPrecondition LeaseExpired { invoice: invoice_id, token: token }
    FailedPrecondition LeaseEnded { invoice: invoice_id, token: token }
    FailedPrecondition ClaimEnded { seq: seq }
    FailedPrecondition NotLeasable { invoice: invoice_id, status: status }
    FailedPrecondition GrantsNotYet { in_ms: in_ms }
    NotFound           NotFound { invoice: invoice_id }
    FailedPrecondition NotSubmitted { invoice: invoice_id }
    FailedPrecondition SubmittedOtherwise {
        invoice: invoice_id, field: field, recorded: recorded, presented: presented
    }
    FailedPrecondition WrongStatus { invoice: invoice_id, status: status, wanted: wanted }
    AlreadyExists      AlreadyPaid { invoice: invoice_id, reference: reference }
    FailedPrecondition ChargeRecorded { invoice: invoice_id, reference: reference }
    FailedPrecondition AttemptOpen { invoice: invoice_id, number: number }
    FailedPrecondition NotDue { invoice: invoice_id, due_in_ms: due_in_ms }
    FailedPrecondition WrongTerms {
        invoice: invoice_id, field: field, recorded: recorded, presented: presented
    }
    FailedPrecondition Closing {
        invoice: invoice_id, number: number, look_up_in_ms: look_up_in_ms
    }
    FailedPrecondition NoOpenAttempt { invoice: invoice_id }
    FailedPrecondition WrongKey { invoice: invoice_id, presented: presented }
    FailedPrecondition ForeignKey { presented: presented, ledger_id: ledger_id }
    FailedPrecondition OtherObject {
        invoice: invoice_id, presented: presented, recorded: recorded
    }
    FailedPrecondition AttemptsUsedUp { invoice: invoice_id }
    FailedPrecondition TooEarly { invoice: invoice_id, in_ms: in_ms }
    FailedPrecondition ChargesNotAllowed {}
    FailedPrecondition ClocksDisagree { apart_ms: apart_ms }
    FailedPrecondition ProviderPaused { provider: provider, reason: reason }
    ResourceExhausted  Overloaded { bound: bound, max: max }
    OutOfRange         IndexPurged { requested: requested, oldest: oldest }
    FailedPrecondition MembershipRefused { node: node_id, reason: reason, detail: detail }
}

impl TryFrom<v1::Rejection> for Rejection {
    type Error = OutOfBounds;

    /// Fails for a reason that this build does not know, and for facts outside their bounds.
    fn try_from(rejection: v1::Rejection) -> Result<Rejection, OutOfBounds> {
        from_reason(rejection.reason.ok_or(unknown("rejection.reason"))?)
    }
}

const fn unknown(field: &'static str) -> OutOfBounds {
    OutOfBounds::new(field, "one that this build knows")
}

macro_rules! facts {
    ($($type:ty as $field:ty: |$fact:ident| $write:expr, |$value:ident| $read:expr;)*) => {$(
        impl Fact for $type {
            type Field = $field;
            fn to_field(&self) -> $field {
                let $fact = self;
                $write
            }
            fn from_field($value: $field) -> Result<$type, OutOfBounds> {
                $read
            }
        }
    )*};
}

facts! {
    u64 as u64: |number| *number, |number| Ok(number);
    Seq as u64: |seq| seq.get(), |number| Seq::new(number);
    FencingToken as u64: |token| token.0, |number| Ok(FencingToken(number));
    AttemptNumber as u32: |number| number.get(), |number| AttemptNumber::new(number.into());
    String as String: |text| text.clone(), |text| Ok(text);
    Box<str> as String: |text| text.to_string(), |text| Ok(text.into());
    Cow<'static, str> as String: |text| text.to_string(), |text| Ok(text.into());
    Evidence as String: |text| text.to_string(), |text| Evidence::new(&text);
    HolderId as String: |id| id.to_string(), |text| HolderId::new(&text);
    IdempotencyKey as String: |key| key.to_string(), |text| IdempotencyKey::parse(&text);
    InvoiceId as String: |id| id.to_string(), |text| InvoiceId::new(&text);
    LedgerId as String: |id| id.to_string(), |text| LedgerId::new(&text);
    ProviderId as String: |id| id.to_string(), |text| ProviderId::new(&text);
    Reference as String: |id| id.to_string(), |text| Reference::new(&text);
    ObjectId as String: |id| id.to_string(), |text| ObjectId::new(&text);
    // An empty field: no object is recorded.
    Option<ObjectId> as String: |id| text_or_empty(id.as_ref()),
        |text| value_or_none(&text, ObjectId::new);
    SessionId as Vec<u8>: |id| id.as_bytes().to_vec(), |bytes| SessionId::from_slice(&bytes);
    InvoiceStatus as i32: |status| status.number(), |number| status_from_wire(number);
    Bound as i32: |bound| bound.number(),
        |number| Bound::from_number(number).ok_or(unknown("overloaded.bound"));
    MembershipReason as i32: |reason| reason.number(),
        |number| MembershipReason::from_number(number).ok_or(unknown("membership_refused.reason"));
}
