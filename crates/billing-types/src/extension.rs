//! The fields that the ledger and its records have gained since release 2. The stored structs are
//! frozen, because postcard stores fields by position. An extension stores them by tag.
//!
//! To add a field, add a line here with an unused tag and the number of the next release.
//! Snapshots, backups, the archive and the state hash then include it. A rule may set it only once
//! that release is in use. The type of a released field is frozen too, unless it is an `extension!`
//! itself.
//!
//! Encoding: the fields that are set, as a list of tag and postcard bytes, by ascending tag. No
//! other form is read, so equal values have equal bytes and equal hashes in every release.

use std::convert::Infallible;
use std::ops::Range;

use serde::de::{DeserializeOwned, Error as _};
use serde::ser::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::books::{Books, PaymentLine};
use crate::collection::{Deferral, PersonReason, TriedMethods, Unpaid, UnpaidCause, WorkerGroup};
use crate::command::finding::OpenFinding;
use crate::command::{RefundPurpose, RestoredCluster};
use crate::currency::Currency;
use crate::debt::{Awaited, FormerPayer, RegisteredSource, Sharing, Stated, StopReason};
use crate::decode_error::DecodeError;
use crate::entry::Row;
use crate::ids::{
    AmountMinor, ClusterTime, Detail, FencingToken, InvoiceId, ObjectId, ProviderId, Reference,
    RetryInMs, SourceId, WallTime,
};
use crate::journal::Fact;
use crate::legacy_entry::{Decision, Entry, KeptPayment};
use crate::look_up::{LookUpProof, LostEntries};
use crate::look_up_ticket::SearchTicket;
use crate::order::{
    BeforeCustomer, EarlyAttempts, Order, RecentDeclines, Repeats, SuspendedSchedule,
};
use crate::own_charge::{OwnAttempt, RefusedBegins, RunningHolder};
use crate::own_invoice::OwnVersion;
use crate::own_payment::{
    CrossedNews, EarlyNews, ReturnDates, TrackedPayment, UncheckedPayments, UnrecordedNews,
};
use crate::row_question::{AwaitedVoidRow, Rise};

type EncodeError = postcard::SerializerError<Infallible, Infallible>;

/// Declares a struct of optional fields. A line is `name: Type = tag, since release;`.
macro_rules! extension {
    ($(#[$doc:meta])* $name:ident {$(
        $(#[doc = $field_doc:literal])*
        $field:ident: $type:ty = $tag:literal, since $release:literal;
    )*}) => {
        $(#[$doc])*
        #[derive(Clone, Debug, Default, PartialEq, Eq)]
        #[non_exhaustive]
        pub struct $name {$(
            $(#[doc = $field_doc])*
            pub $field: Option<$type>,
        )*}

        impl $name {
            /// Returns the first release that can read the fields that are set, or None if no field
            /// is set.
            #[must_use]
            pub fn min_release(&self) -> Option<u32> {
                let mut release = None;
                $(if self.$field.is_some() {
                    release = release.max(Some($release));
                })*
                release
            }

            fn fields(&self) -> Result<Fields, EncodeError> {
                // Two fields with one tag do not compile.
                #[deny(unreachable_patterns)]
                let _ = |tag: u32| match tag { $($tag => (),)* _ => () };
                let mut fields = Fields::new();
                $(fields.put($tag, self.$field.as_ref())?;)*
                Ok(fields)
            }
        }

        impl Serialize for $name {
            fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
                let fields = self.fields().map_err(S::Error::custom)?;
                to.collect_seq(fields.iter().map(|(tag, bytes)| (tag, Bytes(bytes))))
            }
        }

        impl<'de> Deserialize<'de> for $name {
            fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
                let stored = StoredFields(Vec::deserialize(from)?);
                let read = Self {$(
                    $field: stored.get($tag).map_err(D::Error::custom)?,
                )*};
                // Dropping an unknown field would change the record.
                if read.fields().map_err(D::Error::custom)?.iter().eq(stored.iter()) {
                    Ok(read)
                } else {
                    Err(D::Error::custom("an unknown tag, or another encoding"))
                }
            }
        }
    };
}

extension! {
    /// The newer fields of an invoice.
    InvoiceExtension {
        /// The entries of the balance. None: they follow from the payments that release 2 stores.
        /// Empty: no money has moved.
        entries: Vec<Entry> = 1, since 3;
        /// Set if the invoice comes from a user's table.
        row: Box<Row> = 2, since 3;
        /// A cancellation, or a sum that an operator has accepted. Set only with `entries`.
        decision: Decision = 3, since 3;
        /// A worker must cancel this object, if it is still the recorded one and can be paid.
        object_to_close: ObjectId = 4, since 3;
        /// Set if an application has requested the charge.
        order: Box<Order> = 5, since 3;
        /// Set while a customer attempt is unresolved.
        before_customer: BeforeCustomer = 6, since 3;
        /// The owner and the revision of the debt.
        stated: Stated = 7, since 4;
        /// Set until the invoice is submitted, if an entry, a postponement or a cancellation came
        /// before. Names the owner and the customer that the debt is expected to have.
        awaited: Box<Awaited> = 8, since 4;
        /// Why a worker has cancelled or postponed the invoice.
        stop_reason: StopReason = 9, since 4;
        /// The unexplained shortfall: see [`crate::Balance::gap`].
        gap: AmountMinor = 10, since 4;
        /// The payments that the invoice shares, or may share, with other invoices.
        sharing: Box<Sharing> = 11, since 4;
        /// The attempts that an application has requested ahead of the retry schedule.
        early_attempts: EarlyAttempts = 12, since 4;
        /// The customers whom earlier versions of the debt have named.
        former_payers: Vec<FormerPayer> = 13, since 4;
        /// The newest charge request is for exactly this amount.
        only_amount: AmountMinor = 14, since 4;
        /// A charge request has created or lowered the debt, and no statement has followed. A job
        /// may lower such a debt, and the ledger removes it if the provider lacks its customer.
        stated_by_request: () = 15, since 4;
        /// The payments that the merchant has kept at a cancellation. Their disputes lower what the
        /// cancelled invoice owes.
        kept_payments: Vec<KeptPayment> = 16, since 4;
        /// The facts about the invoice's money. With it, `entries`, `decision`, `gap` and
        /// `kept_payments` are unset, and `row` is a copy.
        journal: Vec<Fact> = 17, since 5;
        /// Set while the invoice is closed, unless workers could simply charge it after an undo.
        suspended: Box<SuspendedSchedule> = 18, since 5;
        /// No attempt begins before this time, because an undo or a correction has made money due.
        grace_until: ClusterTime = 19, since 5;
        /// Set while the row asks for more than was accepted. It is no fact of the journal, which a
        /// row with daily interest would fill.
        rise: Box<Rise> = 20, since 5;
        /// How many higher amounts of its row the ledger has asked about.
        rises_asked: u32 = 21, since 5;
        /// Set if the row is void: the newest invoice that may be its copy.
        copy: InvoiceId = 22, since 5;
        /// Set while the invoice may be the copy of a void row that still has money.
        awaited_void_row: Box<AwaitedVoidRow> = 23, since 5;
        /// Why the last lease holder has left the invoice unpaid.
        unpaid: Unpaid = 24, since 5;
        /// Set if workers try a new payment method by themselves.
        tried_methods: Box<TriedMethods> = 25, since 5;
        /// When an operator last retried it after a loss, or with a blocked or condemned method.
        retried_at: WallTime = 26, since 5;
        /// When its application last stated the debt or got an attempt. With `own_charges`, the end
        /// of the wait after that attempt.
        called_at: WallTime = 27, since 5;
        /// The need for a person that the audit log has recorded last, unless that need has ended.
        announced: PersonReason = 28, since 5;
        /// The declines that count towards the card networks' limits.
        recent_declines: RecentDeclines = 29, since 5;
        /// Set once a job's call has got a payment with other metadata than its own.
        repeats: Box<Repeats> = 30, since 5;
        /// Set while `LedgerExtension::findings` has a finding about the invoice.
        has_finding: () = 31, since 5;
        /// The invoice's application charges it with Begin and Finish, and no worker may.
        own_charges: () = 32, since 6;
        /// Set once a worker has reported a reading of the row, or a person has stated its total.
        books: Box<Books> = 33, since 6;
        /// Set if the debt is an open amount, which may have the entries before this time deducted.
        open_amount_at: WallTime = 40, since 6;
        /// No attempt begins before its day, unless the customer pays. It outlasts a payment, which
        /// may be undone.
        deferral: Box<Deferral> = 41, since 6;
        /// From this position of the journal on, the quick correction of a slip counts on the slip's
        /// date. Earlier corrections are in months that may have been exported.
        slips_from: u32 = 42, since 6;
        /// The refunds that have failed, until a person has checked them.
        failed_refunds: Vec<Reference> = 43, since 6;
        /// The own payments that are pending, have failed or were returned.
        payments: Vec<TrackedPayment> = 44, since 7;
        /// How many attempts in a row a look-up has ended without a payment.
        lost_attempts: u32 = 45, since 7;
        /// A bank has returned an own payment since the last retry.
        awaits_retry: () = 46, since 7;
        /// Set once a Begin has stated a version.
        version: Box<OwnVersion> = 47, since 7;
        /// A digest of the id of each retry that its application has asked for.
        retry_ids: Vec<u64> = 48, since 7;
        /// Set if the newest reading of the row has come with payment lines.
        payment_lines: Vec<PaymentLine> = 49, since 7;
        /// What the merchant had kept of the cancelled invoice before money went back, in minor
        /// units. Set until a person has checked that loss.
        kept_before_return: u64 = 50, since 7;
        /// The dates of the returns and refunds that news has named.
        return_dates: Vec<ReturnDates> = 51, since 8;
        /// The news that has come before the debt was stated, the oldest first.
        early_news: Vec<EarlyNews> = 52, since 8;
        /// The news about returned or refunded money that the ledger could not record.
        unrecorded_news: Vec<UnrecordedNews> = 53, since 8;
        /// Set while its application's calls are refused for a lasting cause.
        refused_begins: Box<RefusedBegins> = 60, since 8;
        /// How many forms have acted on the invoice without raising its version otherwise.
        forms: u32 = 62, since 9;
        /// The newest payments whose holder has reported their failure. Only the search reads them.
        failed_ids: Vec<Reference> = 63, since 9;
        /// The purposes that the merchant has stated with its refunds.
        refund_purposes: Vec<(Reference, RefundPurpose)> = 64, since 9;
        /// The news whose payment or reference belongs to one invoice, and which has named another.
        crossed_news: Vec<CrossedNews> = 65, since 9;
        /// When the ledger first heard of a return for an invoice whose debt is not stated.
        early_return_at: WallTime = 66, since 9;
        /// The invoice was paid when it refused another payer, and no person has checked that.
        other_payer_refused: () = 67, since 9;
        /// Set from a look-up's "no payment" until the next permission or ticket.
        answered_ticket: Box<SearchTicket> = 68, since 9;
        /// The payments that were reported as pending in another currency than the invoice's.
        pending_currencies: Vec<(Reference, Currency)> = 69, since 9;
        /// The provider for which the invoice is due. None inside: its application names none.
        provider: Option<ProviderId> = 70, since 9;
        /// The version with which its application has last stated the due date.
        due_date_version: u64 = 71, since 9;
        /// How many pending payments of own attempts have failed since the schedule began.
        failed_debits: u32 = 72, since 9;
    }
}

extension! {
    /// The newer fields of a charge attempt.
    AttemptExtension {
        /// What the attempt charges, if that is not the submitted amount.
        amount: AmountMinor = 1, since 3;
        /// The customer confirms the payment, and no worker does.
        by_customer: () = 2, since 3;
        /// With `by_customer`: the customer has begun a bank debit.
        debit_running: () = 3, since 3;
        /// Set if the attempt was declined after it was withdrawn or pending: the wait after its
        /// end, or None for no further attempt.
        wait_after_decline: Option<RetryInMs> = 4, since 4;
        /// The provider has reported that the payment is running.
        was_pending: () = 5, since 4;
        /// The type of its decline, if the gate has named one.
        cause: UnpaidCause = 6, since 5;
        /// Set if an application calls the provider itself.
        own: Box<OwnAttempt> = 7, since 6;
        /// The holders of an own attempt that have not reported their end. None: any of them may run.
        running_holders: Vec<RunningHolder> = 8, since 7;
        /// The provider knows the attempt by its reference, and not by its key.
        sends_reference: () = 9, since 7;
        /// A caller with a look-up has asked for the attempt.
        has_look_up: () = 10, since 7;
        /// A look-up has found no payment since the newest permission.
        was_looked_up: () = 11, since 7;
        /// The name of the newest holder is not that of an earlier one.
        has_new_holder: () = 12, since 7;
        /// Set if the attempt has opened again after "not sent": the token of its first holder.
        first_token: FencingToken = 13, since 7;
        /// The time of the first permission.
        began_at: WallTime = 14, since 7;
        /// The invoice has got another customer or currency since this own attempt has ended.
        has_former_payer: () = 15, since 7;
        /// The provider of an own attempt. None inside: its caller names none.
        provider: Option<ProviderId> = 16, since 9;
        /// A look-up has checked the attempt's payment.
        was_checked: () = 17, since 9;
    }
}

extension! {
    /// The newer fields of the ledger as a whole.
    LedgerExtension {
        /// An attempt with real money has begun at a provider.
        live: () = 1, since 3;
        /// An attempt in test mode has begun at a provider.
        tested: () = 2, since 3;
        /// The names of sources that are tied to a table.
        sources: Vec<RegisteredSource> = 3, since 4;
        /// The workers that have claimed invoices lately.
        workers: Vec<WorkerGroup> = 4, since 5;
        /// The differences that reconciliations have found, unless a later one has ended them.
        findings: Vec<OpenFinding> = 5, since 5;
        /// When the cluster got rows with a total. An invoice that was settled before needs none.
        totals_since: WallTime = 6, since 6;
        /// How many of the alarms since release 6 were about money in excess.
        excess_alarms: u64 = 7, since 6;
        /// The later restore for which this cluster has stopped.
        replaced_by: Box<RestoredCluster> = 8, since 6;
        /// The name of that restore, once an operator has lifted the stop.
        given_up_cluster: Detail = 9, since 6;
        /// The audit records with own payments whose ids the leader may not have checked.
        unchecked_payments: UncheckedPayments = 10, since 7;
        /// The random part of the ledger's name.
        drawn_name: u64 = 11, since 7;
        /// The sources whose `billing.toml` has the query `payments`.
        sources_with_payments: Vec<SourceId> = 12, since 7;
        /// When an application has last called Begin, even if the ledger gave it no permission.
        last_begin_at: WallTime = 20, since 8;
        /// The providers whose look-up has found or missed a payment, the oldest first.
        look_up_proofs: Vec<LookUpProof> = 21, since 9;
        /// Set until a person has answered about that invoice.
        lost_entries: Box<LostEntries> = 22, since 9;
        /// The number of the first archived record of each recent day, the oldest first.
        archive_days: Vec<(WallTime, u64)> = 23, since 9;
        /// The sum of the digests with which invoices have left the memory.
        archived_digests: u128 = 24, since 9;
        /// When a webhook or an export has last reported a payment, a return or a reversal.
        last_news_at: WallTime = 30, since 9;
        /// When the first own attempt has paid since that news, or without any.
        paid_without_news_at: WallTime = 31, since 9;
    }
}

/// The encoded fields of an extension, in one buffer.
struct Fields {
    bytes: Vec<u8>,
    /// Each field's tag and its part of `bytes`, by ascending tag.
    spans: Vec<(u32, Range<usize>)>,
}

impl Fields {
    /// Allocates enough for the extension of a usual invoice.
    fn new() -> Self {
        Self {
            bytes: Vec::with_capacity(256),
            spans: Vec::with_capacity(8),
        }
    }

    fn put(&mut self, tag: u32, value: Option<&impl Serialize>) -> Result<(), EncodeError> {
        if let Some(value) = value {
            let start = self.bytes.len();
            postcard::to_extend(value, &mut self.bytes)?;
            let at = self.spans.partition_point(|(other, _)| *other < tag);
            self.spans.insert(at, (tag, start..self.bytes.len()));
        }
        Ok(())
    }

    fn iter(&self) -> impl ExactSizeIterator<Item = (u32, &[u8])> {
        let spans = self.spans.iter();
        spans.map(|(tag, span)| (*tag, &self.bytes[span.clone()]))
    }
}

/// Bytes that serde writes with one call. postcard and the state hash encode them like a slice: the
/// length, then the bytes.
struct Bytes<'a>(&'a [u8]);

impl Serialize for Bytes<'_> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_bytes(self.0)
    }
}

/// The tags and bytes of an extension, as they were read.
struct StoredFields(Vec<(u32, Vec<u8>)>);

impl StoredFields {
    fn iter(&self) -> impl Iterator<Item = (u32, &[u8])> {
        self.0.iter().map(|(tag, bytes)| (*tag, bytes.as_slice()))
    }

    fn get<T: DeserializeOwned>(&self, tag: u32) -> Result<Option<T>, DecodeError> {
        let found = self.0.iter().find(|(other, _)| *other == tag);
        found
            .map(|(_, bytes)| postcard::from_bytes(bytes))
            .transpose()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    extension! {
        Older { paid_at: u64 = 2, since 3; }
    }

    extension! {
        Newer {
            paid_at: u64 = 2, since 3;
            memo: String = 1, since 4;
        }
    }

    #[test]
    fn a_new_field_leaves_the_bytes_of_older_records_as_they_are()
    -> Result<(), Box<dyn std::error::Error>> {
        let older = postcard::to_vec(&Older { paid_at: Some(300) })?;
        assert_eq!(older, [1, 2, 2, 0xac, 2]);
        let mut newer: Newer = postcard::from_bytes(&older)?;
        assert_eq!(postcard::to_vec(&newer)?, older);
        assert_eq!(newer.min_release(), Some(3));
        assert_eq!(Older::default().min_release(), None);

        newer.memo = Some("hi".to_owned());
        assert_eq!(newer.min_release(), Some(4));
        let bytes = postcard::to_vec(&newer)?;
        assert_eq!(bytes, [2, 1, 3, 2, b'h', b'i', 2, 2, 0xac, 2]);
        assert_eq!(postcard::from_bytes::<Newer>(&bytes)?, newer);
        assert!(postcard::from_bytes::<Older>(&bytes).is_err());
        Ok(())
    }

    #[test]
    fn only_one_encoding_is_read() {
        let read = |bytes: &[u8]| postcard::from_bytes::<Newer>(bytes).is_ok();
        assert!(read(&[2, 1, 1, 0, 2, 1, 7]));
        assert!(!read(&[2, 2, 1, 7, 1, 1, 0]), "descending tags");
        assert!(!read(&[2, 2, 1, 7, 2, 1, 7]), "one tag twice");
        assert!(!read(&[1, 2, 2, 0x87, 0]), "a longer form of 7");
        assert!(!read(&[1, 2, 2, 7, 0]), "a byte after the value");
    }
}
