//! Ids, amounts, times and other values, with their bounds. A value is checked when it is created
//! from a request. A stored one is read as it is, because the next release may have other bounds.

mod key;

use serde::de::Visitor;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::borrow::Cow;
use std::fmt;
use std::sync::Arc;
use unicode_normalization::UnicodeNormalization;

use crate::limits::*;
use crate::shared_text::SharedText;

pub use key::IdempotencyKey;

/// A value outside its bounds. Names the field as the gRPC API does.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
#[error("{field} must be {bound}")]
pub struct OutOfBounds {
    pub field: Cow<'static, str>,
    pub bound: Cow<'static, str>,
}

impl OutOfBounds {
    #[must_use]
    pub const fn new(field: &'static str, bound: &'static str) -> Self {
        Self {
            field: Cow::Borrowed(field),
            bound: Cow::Borrowed(bound),
        }
    }
}

/// Returns the text as one line of at most `bytes_max` bytes. It may be empty.
#[must_use]
pub fn fit_line(text: &str, bytes_max: usize) -> String {
    let mut line = String::new();
    for letter in text.chars() {
        let letter = if letter.is_control() { ' ' } else { letter };
        if line.len() + letter.len_utf8() > bytes_max {
            break;
        }
        line.push(letter);
    }
    line.trim_end().to_owned()
}

fn is_word(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_graphic())
}

fn is_readable(text: &str) -> bool {
    !text.chars().any(char::is_control)
}

/// Whether the text has no space at either end and no invisible character. "RE 17" and "RE 17 "
/// look the same, and as two invoices of 80 they would take 160.
fn is_invoice_id(text: &str) -> bool {
    let is_invisible = |letter| {
        matches!(
            letter,
            '\u{ad}' // The soft hyphen.
                | '\u{61c}' | '\u{200b}'..='\u{200f}' // Marks without a width.
                | '\u{2028}'..='\u{202e}' // Line breaks and changes of direction.
                | '\u{2060}'..='\u{206f}' // Joiners and isolates.
                | '\u{feff}' // The byte order mark.
                | char::REPLACEMENT_CHARACTER // A letter that a wrong encoding has lost.
        )
    };
    is_word(text) || (is_readable(text) && text.trim() == text && !text.contains(is_invisible))
}

/// Refuses an invoice id that is not in Unicode's composed form with plain spaces.
///
/// "é" is one character or two, and a space may be a no-break space. Two spellings of "Café 17" for
/// 80 would take 160. Unicode's tables grow, so only requests are checked, and no stored value.
fn check_spelling(text: &str) -> Result<(), OutOfBounds> {
    if text.is_ascii() || InvoiceId::respell(text) == text {
        return Ok(());
    }
    let bound = "in Unicode's composed form (NFC), with plain spaces";
    Err(OutOfBounds::new("invoice_id", bound))
}

fn is_ledger_id(text: &str) -> bool {
    // No dot, because a dot separates the parts of an idempotency key.
    text.bytes()
        .all(|byte| byte.is_ascii_alphanumeric() || byte == b'-' || byte == b'_')
}

/// Deserializes from a borrowed string. A follower reads two ids of every command, and an extra
/// copy of each would cost time.
struct Text<T>(fn(&str) -> T);

impl<T> Visitor<'_> for Text<T> {
    type Value = T;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a text")
    }

    fn visit_str<E: serde::de::Error>(self, text: &str) -> Result<T, E> {
        Ok((self.0)(text))
    }
}

macro_rules! text_id {
    ($(#[$doc:meta])* $name:ident, $field:literal, $max:expr, $allowed:path, $bound:literal $(, $check:path)?) => {
        $(#[$doc])*
        #[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name(SharedText);

        impl $name {
            /// Refuses a text that is empty or too long, or that breaks this type's rule for its
            /// characters.
            pub fn new(text: &str) -> Result<Self, OutOfBounds> {
                if text.is_empty() || text.len() > $max || !$allowed(text) {
                    return Err(OutOfBounds::new($field, $bound));
                }
                $($check(text)?;)?
                Ok(Self(SharedText::from(text)))
            }

            #[must_use]
            #[inline]
            pub fn as_str(&self) -> &str {
                &self.0
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(&self.0)
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{:?}", &*self.0)
            }
        }

        impl std::str::FromStr for $name {
            type Err = OutOfBounds;
            fn from_str(text: &str) -> Result<Self, OutOfBounds> {
                Self::new(text)
            }
        }

        impl Serialize for $name {
            fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
                to.serialize_str(&self.0)
            }
        }

        impl<'de> Deserialize<'de> for $name {
            fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
                from.deserialize_str(Text(|text| Self(SharedText::from(text))))
            }
        }
    };
}

text_id!(
    /// Identifies an invoice. Chosen by the caller, and compared byte for byte.
    InvoiceId,
    "invoice_id",
    TEXT_BYTES_MAX,
    is_invoice_id,
    "1..=128 bytes of visible text without a space at either end",
    check_spelling
);
text_id!(
    CustomerId,
    "customer_id",
    TEXT_BYTES_MAX,
    is_word,
    "1..=128 printable ASCII characters without spaces"
);
text_id!(
    /// The holder's name, for people. Several sessions may have the same one.
    HolderId,
    "holder",
    TEXT_BYTES_MAX,
    is_readable,
    "1..=128 bytes of text without control characters"
);
text_id!(
    /// The provider's id of a payment. For a single-use object, the object's id.
    Reference,
    "reference",
    TEXT_BYTES_MAX,
    is_readable,
    "1..=128 bytes of text without control characters"
);
text_id!(
    /// The provider's id of a single-use object, such as a PaymentIntent.
    ObjectId,
    "object",
    TEXT_BYTES_MAX,
    is_word,
    "1..=128 printable ASCII characters without spaces"
);
text_id!(
    ProviderId,
    "provider",
    PROVIDER_BYTES_MAX,
    is_word,
    "1..=64 printable ASCII characters without spaces"
);
text_id!(
    AccountId,
    "account",
    PROVIDER_BYTES_MAX,
    is_word,
    "1..=64 printable ASCII characters without spaces"
);
text_id!(
    /// A message of the provider or the gate, for people.
    Detail,
    "detail",
    EVIDENCE_BYTES_MAX,
    is_readable,
    "1..=1024 bytes of text without control characters"
);

impl Detail {
    /// Takes a text that the ledger has made of stored values. Like those, it is not checked.
    #[doc(hidden)]
    pub fn stored(text: &str) -> Self {
        Self(SharedText::from(text))
    }
}

text_id!(
    /// The provider's code for a decline.
    DeclineCode,
    "code",
    TEXT_BYTES_MAX,
    is_readable,
    "1..=128 bytes of text without control characters"
);
text_id!(
    /// An operator's reason, for the audit log.
    Evidence,
    "evidence",
    EVIDENCE_BYTES_MAX,
    is_readable,
    "1..=1024 bytes of text without control characters"
);
text_id!(
    /// The authenticated sender of a command. Only the audit log uses it.
    Actor,
    "actor",
    TEXT_BYTES_MAX,
    is_readable,
    "1..=128 bytes of text without control characters"
);
text_id!(
    /// The name that the operator chose at the bootstrap. A restored ledger keeps it. Every
    /// idempotency key starts with it.
    LedgerId,
    "ledger_id",
    LEDGER_ID_BYTES_MAX,
    is_ledger_id,
    "1..=32 letters, digits, '-' or '_'"
);

text_id!(
    /// Names the user's table from which an invoice comes.
    SourceId,
    "source",
    TEXT_BYTES_MAX,
    is_word,
    "1..=128 printable ASCII characters without spaces"
);

text_id!(
    /// The provider's id of a payment method.
    MethodId,
    "payment_method",
    TEXT_BYTES_MAX,
    is_word,
    "1..=128 printable ASCII characters without spaces"
);

text_id!(
    /// A key of a payment's metadata, without its value.
    MetadataName,
    "metadata_keys",
    METADATA_NAME_BYTES_MAX,
    is_readable,
    "1..=160 bytes of text without control characters"
);

/// Lets an ordered set of ids be searched for a prefix.
impl std::borrow::Borrow<str> for InvoiceId {
    fn borrow(&self) -> &str {
        self.as_str()
    }
}

impl InvoiceId {
    /// Takes an id from a stored text. Like every stored value, it is not checked.
    #[doc(hidden)]
    pub fn stored(text: &str) -> Self {
        Self(SharedText::from(text))
    }

    /// Returns the text in Unicode's composed form (NFC) with plain spaces, as [`InvoiceId::new`]
    /// requires. Mends nothing else, so `new` may still refuse the result. For an id that its
    /// sender cannot correct, such as the one in a shop's payment.
    #[must_use]
    pub fn respell(text: &str) -> String {
        let is_odd_space = |letter: char| letter.is_whitespace() && !letter.is_control();
        text.replace(is_odd_space, " ").nfc().collect()
    }

    /// Returns the first release whose nodes and workers can read this id and its idempotency keys.
    /// That is 1 for printable ASCII without spaces, and 4 for every other id.
    #[must_use]
    pub fn min_release(&self) -> u32 {
        if is_word(&self.0) { 1 } else { 4 }
    }
}

impl Actor {
    /// Returns the actor `ledger`, which the audit log names for changes that no client has sent:
    /// expired leases, grants to waiters, reviews.
    #[must_use]
    pub fn ledger() -> Self {
        Self(SharedText::from("ledger"))
    }
}

macro_rules! bounded {
    ($(#[$doc:meta])* $name:ident, $int:ty, $field:literal, $min:expr, $max:expr, $bound:literal) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
        #[serde(into = "u64")]
        pub struct $name($int);

        impl $name {
            /// Refuses a value outside this type's range.
            pub fn new(value: u64) -> Result<Self, OutOfBounds> {
                match <$int>::try_from(value) {
                    Ok(value) if ($min..=$max).contains(&value) => Ok(Self(value)),
                    Ok(_) | Err(_) => Err(OutOfBounds::new($field, $bound)),
                }
            }

            #[must_use]
            pub fn get(self) -> $int {
                self.0
            }
        }

        impl TryFrom<u64> for $name {
            type Error = OutOfBounds;
            fn try_from(value: u64) -> Result<Self, OutOfBounds> {
                Self::new(value)
            }
        }

        impl<'de> Deserialize<'de> for $name {
            fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
                let value = <$int>::try_from(u64::deserialize(from)?);
                value.map(Self).map_err(serde::de::Error::custom)
            }
        }

        impl From<$name> for u64 {
            fn from(value: $name) -> u64 {
                u64::from(value.0)
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }
    };
}

bounded!(
    /// How long a session or a lease lives without a renewal, in milliseconds.
    TtlMs,
    u64,
    "ttl_ms",
    TTL_MS_MIN,
    TTL_MS_MAX,
    "1000..=300000, or 0 with a session_id"
);
bounded!(
    /// How long a request may wait for a lease, in milliseconds. 0: not at all.
    WaitMs,
    u64,
    "wait_ms",
    0,
    WAIT_MS_MAX,
    "0..=300000"
);
bounded!(
    /// An amount in the currency's minor unit, such as cents.
    AmountMinor,
    u64,
    "amount_minor",
    1,
    AMOUNT_MINOR_MAX,
    "1..=1000000000000"
);

impl AmountMinor {
    /// The total of an own invoice may be zero, unlike any amount that moves.
    pub const ZERO: Self = Self(0);
}

bounded!(
    /// How many invoices one claim may lease.
    ClaimMax,
    u16,
    "max",
    1,
    CLAIM_MAX,
    "1..=1000"
);
bounded!(
    /// Numbers the requests of a session, from 1.
    Seq,
    u64,
    "seq",
    1,
    u64::MAX,
    "1 or more, counting up in a session"
);
bounded!(
    /// Numbers the charge attempts of an invoice, from 1.
    AttemptNumber,
    u32,
    "attempt",
    1,
    ATTEMPT_NUMBER_MAX,
    "1..=1000000"
);
bounded!(
    /// How long after BeginCharge the idempotency key may be sent, in milliseconds.
    ValidForMs,
    u64,
    "terms.valid_for_ms",
    VALID_FOR_MS_MIN,
    VALID_FOR_MS_MAX,
    "1000..=2592000000"
);
bounded!(
    /// The longest time from sending a request until a look-up shows its effect, in milliseconds.
    InFlightMs,
    u64,
    "terms.in_flight_max_ms",
    0,
    IN_FLIGHT_MS_MAX,
    "0..=604800000"
);

bounded!(
    /// How long until an invoice is tried again, in milliseconds.
    RetryInMs,
    u64,
    "retry_in_ms",
    RETRY_IN_MS_MIN,
    RETRY_IN_MS_MAX,
    "1000..=2678400000"
);

impl RetryInMs {
    pub const MINUTE: Self = Self(60_000);
    pub const MAX: Self = Self(RETRY_IN_MS_MAX);
    /// No wait. Only for the ledger's own use: no request has it.
    #[doc(hidden)]
    pub const NOW: Self = Self(0);

    /// Returns the wait within the bounds that is nearest to `ms`.
    #[must_use]
    pub fn nearest(ms: u64) -> Self {
        Self(ms.clamp(RETRY_IN_MS_MIN, RETRY_IN_MS_MAX))
    }
}

impl TtlMs {
    pub const MAX: Self = Self(TTL_MS_MAX);
    #[doc(hidden)]
    pub const OWN_CHARGE: Self = Self(OWN_TTL_MS);
}

impl AttemptNumber {
    pub const FIRST: Self = Self(1);
}

impl Seq {
    /// The first seq of a session, and the only one of a client without a session.
    pub const FIRST: Self = Self(1);
}

impl ValidForMs {
    #[doc(hidden)]
    pub const MANUAL: Self = Self(3_600_000); // An hour for an operator to make the charge.
}

impl InFlightMs {
    // Ten minutes for a charge that the person has started.
    #[doc(hidden)]
    pub const MANUAL: Self = Self(600_000);
}

/// Among invoices that are due at the same time, a higher priority is claimed first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
#[serde(into = "i64")]
pub struct Priority(i16);

impl Priority {
    /// The highest priority. Every invoice with a charge request has it.
    pub const MAX: Self = Self(PRIORITY_MAX);

    /// Refuses a value outside -1000..=1000.
    pub fn new(value: i64) -> Result<Self, OutOfBounds> {
        match i16::try_from(value) {
            Ok(value) if (PRIORITY_MIN..=PRIORITY_MAX).contains(&value) => Ok(Self(value)),
            Ok(_) | Err(_) => Err(OutOfBounds::new("priority", "-1000..=1000")),
        }
    }

    #[must_use]
    pub fn get(self) -> i16 {
        self.0
    }
}

impl TryFrom<i64> for Priority {
    type Error = OutOfBounds;
    fn try_from(value: i64) -> Result<Self, OutOfBounds> {
        Self::new(value)
    }
}

impl<'de> Deserialize<'de> for Priority {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let value = i16::try_from(i64::deserialize(from)?);
        value.map(Self).map_err(serde::de::Error::custom)
    }
}

impl From<Priority> for i64 {
    fn from(priority: Priority) -> i64 {
        i64::from(priority.0)
    }
}

macro_rules! id_of_16_bytes {
    ($(#[$doc:meta])* $name:ident, $field:literal) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        pub struct $name([u8; 16]);

        impl $name {
            #[must_use]
            pub const fn new(bytes: [u8; 16]) -> Self {
                Self(bytes)
            }

            /// `bytes` must have 16 bytes.
            pub fn from_slice(bytes: &[u8]) -> Result<Self, OutOfBounds> {
                let bytes = bytes.try_into();
                bytes.map(Self).map_err(|_| OutOfBounds::new($field, "16 bytes"))
            }

            #[must_use]
            pub fn as_bytes(&self) -> &[u8; 16] {
                &self.0
            }
        }
    };
}

id_of_16_bytes!(
    /// Identifies a session. Chosen by the client. An id is never used again after its session has
    /// ended.
    SessionId,
    "session_id"
);
id_of_16_bytes!(
    /// Identifies one acquire of a client without a session. The ledger opens an *implicit* session
    /// for it, with the same id. If a request has none, the server draws an id before it proposes
    /// the command.
    RequestId,
    "request_id"
);

impl RequestId {
    /// Returns the id of this request's implicit session.
    #[must_use]
    pub fn session(self) -> SessionId {
        SessionId(self.0)
    }
}

/// Identifies the exact parameters of a charge. The gate computes it.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
#[serde(into = "Vec<u8>")]
pub struct Fingerprint(Arc<[u8]>);

impl Fingerprint {
    /// Refuses an empty value, and one above 64 bytes.
    pub fn new(bytes: &[u8]) -> Result<Self, OutOfBounds> {
        if bytes.is_empty() || bytes.len() > FINGERPRINT_BYTES_MAX {
            return Err(OutOfBounds::new("terms.fingerprint", "1..=64 bytes"));
        }
        Ok(Self(Arc::from(bytes)))
    }

    #[must_use]
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }
}

impl TryFrom<Vec<u8>> for Fingerprint {
    type Error = OutOfBounds;
    fn try_from(bytes: Vec<u8>) -> Result<Self, OutOfBounds> {
        Self::new(&bytes)
    }
}

impl<'de> Deserialize<'de> for Fingerprint {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        Vec::deserialize(from).map(|bytes| Self(Arc::from(bytes)))
    }
}

impl From<Fingerprint> for Vec<u8> {
    fn from(fingerprint: Fingerprint) -> Vec<u8> {
        fingerprint.0.to_vec()
    }
}

macro_rules! hex_display {
    ($name:ident) => {
        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Display::fmt(self, f)
            }
        }
    };
}

hex_display!(SessionId);
hex_display!(RequestId);
hex_display!(Fingerprint);

/// Fencing token: each granted lease gets a higher one than all before it in the whole cluster. 0
/// is never granted and stands for "none".
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct FencingToken(pub u64);

impl FencingToken {
    pub const NONE: Self = Self(0);
}

impl fmt::Display for FencingToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// Cluster time in milliseconds: advances only by the leader's monotonic clock. Has no meaning
/// outside its ledger. See docs/internals/time.md.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct ClusterTime(pub u64);

impl ClusterTime {
    #[must_use]
    pub fn plus(self, ms: u64) -> Self {
        Self(self.0.saturating_add(ms))
    }

    /// Returns the milliseconds until `later`, or 0 if that time has passed.
    #[must_use]
    pub fn ms_until(self, later: Self) -> u64 {
        later.0.saturating_sub(self.0)
    }
}

impl fmt::Display for ClusterTime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ms", self.0)
    }
}

/// Unix time in milliseconds, as the leader stamped it. For people, due dates, and to forbid a
/// charge, never to permit one.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct WallTime(pub u64);

impl WallTime {
    /// Returns the unix time in whole seconds, as providers date their payments.
    #[must_use]
    pub fn second(self) -> u64 {
        self.0 / 1_000
    }

    #[must_use]
    pub fn plus(self, ms: u64) -> Self {
        Self(self.0.saturating_add(ms))
    }

    /// Returns the milliseconds until `later`, or 0 if that time has passed.
    #[must_use]
    pub fn ms_until(self, later: Self) -> u64 {
        later.0.saturating_sub(self.0)
    }
}

/// The time that the leader proposes with a log entry. The ledger reads no other clock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stamp {
    /// The cluster time at the start of this leadership.
    pub base: ClusterTime,
    /// Milliseconds of the leader's monotonic clock since `base`.
    pub elapsed_ms: u64,
    pub wall: WallTime,
    /// If two wall times may be right: how far `wall` is ahead of the other one, in milliseconds;
    /// negative if it is behind. 0 unless the leader's wall clock has jumped since the last
    /// comparison, or no majority of the nodes agrees on the time.
    pub wall_jumped_ms: i64,
}

impl Stamp {
    /// Returns the cluster time that the leader proposes: its base plus the elapsed time.
    #[must_use]
    pub fn proposed(&self) -> ClusterTime {
        self.base.plus(self.elapsed_ms)
    }
}

impl Reference {
    /// Returns the text as an id, or its hash if it is too long or has a control character.
    #[must_use]
    #[allow(clippy::expect_used, reason = "64 hexadecimal digits are an id")]
    pub fn or_hash(text: &str) -> Self {
        Self::new(text).unwrap_or_else(|_| {
            let hash = blake3::hash(text.as_bytes()).to_hex();
            Self::new(&hash).expect("64 hexadecimal digits")
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks the bounds, and the values right below and above them.
    fn accepts_only<T>(new: fn(u64) -> Result<T, OutOfBounds>, min: u64, max: u64) {
        assert!(new(min).is_ok() && new(max).is_ok());
        assert!(min == 0 || new(min - 1).is_err());
        assert!(new(max + 1).is_err());
    }

    #[test]
    fn values_are_accepted_at_their_bounds_and_refused_beyond_them() {
        assert!(InvoiceId::new(&"a".repeat(128)).is_ok());
        for bad in [
            String::new(),
            "a".repeat(129),
            "ü".repeat(65),
            " a".into(),
            "a\u{a0}".into(),
            "\u{feff}a".into(),
            "a\u{202e}b".into(),
            "N\u{fffd} 17".into(),
            "a\n".into(),
        ] {
            let refused = InvoiceId::new(&bad).map_err(|out| out.to_string());
            assert_eq!(
                refused,
                Err("invoice_id must be 1..=128 bytes of visible text without a space at either end".into()),
                "{bad:?}"
            );
        }
        assert!(HolderId::new("Zoë's laptop").is_ok());
        assert!(HolderId::new("a\u{7}b").is_err());
        accepts_only(TtlMs::new, 1_000, 300_000);
        accepts_only(AmountMinor::new, 1, 1_000_000_000_000);
        accepts_only(ClaimMax::new, 1, 1_000);
        accepts_only(WaitMs::new, 0, 300_000);
        assert!(Seq::new(0).is_err());
        assert!(Priority::new(-1_000).is_ok() && Priority::new(1_000).is_ok());
        assert!(Priority::new(-1_001).is_err() && Priority::new(1_001).is_err());
        // These would wrap to a value within the bounds.
        assert!(ClaimMax::new(65_537).is_err() && Priority::new(65_536).is_err());
        assert_eq!(
            SessionId::from_slice(&[0; 15]).map_err(|out| out.to_string()),
            Err("session_id must be 16 bytes".into())
        );
    }

    #[test]
    fn a_stored_value_is_read_although_the_bounds_have_changed_since() {
        fn stored<T: serde::de::DeserializeOwned>(value: &impl Serialize) -> Option<T> {
            let bytes = postcard::to_vec(value).expect("a Vec takes every byte");
            postcard::from_bytes(&bytes).ok()
        }
        let long = "ü".repeat(200);
        let read: Option<InvoiceId> = stored(&long);
        assert_eq!(read.as_ref().map(InvoiceId::as_str), Some(&*long));
        assert_eq!(stored(&600_000_u64).map(TtlMs::get), Some(600_000));
        assert_eq!(stored(&-2_000_i64).map(Priority::get), Some(-2_000));
        // Another value would be read than was stored.
        assert_eq!(stored::<ClaimMax>(&65_537_u64), None);
    }
}
