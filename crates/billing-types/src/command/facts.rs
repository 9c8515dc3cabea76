//! Turns the table of commands in `table.rs` into methods of [`Command`]. The compiler refuses a
//! command without a row, and a row without one of the columns.

#[cfg(doc)]
use super::Command;
use super::finding::FindingSubject;
use super::{
    AcquireLease, Action, BeginOwnCharge, IfUnchanged, ReleaseLease, RenewLease, ReportVoidRow,
    Requester, SplitPayment,
};
use crate::ids::{InvoiceId, RequestId, SessionId};

/// Who may send a command to a node that checks roles. An operator may send every command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sender {
    Worker,
    Gate,
    /// A gate that has authenticated with an access token or a certificate. Its command changes an
    /// invoice or a payment outside a charge, as `billing-worker` does for `--source`, webhooks and
    /// `reconcile --fix`.
    NamedGate,
    /// A charger, or a client with both of these roles. Its command is about an own charge.
    WorkerAndGate,
    Operator,
}

/// Whether a command starts new work or continues some. While the disks fill up, the leader refuses
/// new work first: the ledger must record a charge that a worker has made, and no lease may end for
/// lack of space.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Work {
    New,
    Ongoing,
}

/// The columns of a row, which can use the command's payload:
/// - `release`: the first release that can read the command.
/// - `work`: see [`Work`].
/// - `calls`: the gRPC methods that send it, each with its [`Sender`].
/// - `token`: the fencing token that its client must have been granted.
/// - `reads`: the invoices whose archived records it needs. `()`: none.
/// - `sessions`: the part that names sessions. `()`: none.
/// - `creates`: whether it may create an invoice. See `creates.rs`.
macro_rules! command_table {
    ($($variant:ident $(($payload:pat))? {
        release: $release:expr, work: $work:expr, calls: [$($method:literal => $sender:ident),*],
        token: $token:expr, reads: $reads:expr, sessions: $sessions:expr,
        creates: $creates:expr $(,)?
    })*) => {
        #[allow(unused_variables, reason = "few columns use the payload")]
        impl Command {
            /// Returns the first release that can read this command, including its invoice ids.
            #[must_use]
            pub fn min_release(&self) -> u32 {
                let release = match self { $(Self::$variant $(($payload))? => $release,)* };
                self.invoices_read().map(InvoiceId::min_release).fold(release, u32::max)
            }

            /// Returns whether the command starts new work, which a full disk refuses first.
            #[must_use]
            pub fn work(&self) -> Work {
                match self { $(Self::$variant $(($payload))? => $work,)* }
            }

            /// Returns whether the command may create an invoice.
            pub(super) fn creates(&self) -> Creates<'_> {
                match self { $(Self::$variant $(($payload))? => $creates,)* }
            }

            /// Returns who may call this gRPC method, or None if the table does not list it. A use
            /// that needs a stricter role has its own name, such as
            /// `"ResolveCharge with not_charged"`.
            #[must_use]
            pub fn sender_of(method: &str) -> Option<Sender> {
                match method {
                    $($($method => Some(Sender::$sender),)*)*
                    _ => None,
                }
            }

            /// Returns the fencing token that the client must have been granted. Returns
            /// [`FencingToken::NONE`] if the command needs no lease, or has items that the caller
            /// must check one by one.
            #[must_use]
            pub fn token_needed(&self) -> FencingToken {
                match self { $(Self::$variant $(($payload))? => $token,)* }
            }

            /// Returns the invoices whose records must be in memory for this command. Returns none
            /// for `WithRecords`, which brings its records, and for the release of a lease.
            pub fn invoices_read(&self) -> impl Iterator<Item = &InvoiceId> {
                let reads: facts::Reads =
                    match self { $(Self::$variant $(($payload))? => (&$reads).into(),)* };
                reads.ids()
            }
        }

        #[allow(unused_variables, reason = "few columns use the payload")]
        impl NamesSessions for Command {
            fn rename_sessions(&mut self, rename: &impl Fn([u8; 16]) -> [u8; 16]) {
                match self { $(Self::$variant $(($payload))? => $sessions.rename_sessions(rename),)* }
            }
        }
    };
}
pub(super) use command_table;

/// The column `reads`, in one type and without an allocation.
#[derive(Default)]
pub(super) struct Reads<'a>(
    [Option<&'a InvoiceId>; 2],
    &'a [AcquireLease],
    &'a [RenewLease],
);

impl<'a> Reads<'a> {
    /// Returns all invoice ids of the column.
    pub fn ids(self) -> impl Iterator<Item = &'a InvoiceId> {
        let acquired = self.1.iter().map(|acquire| &acquire.invoice);
        let renewed = self.2.iter().map(|renew| &renew.invoice);
        self.0.into_iter().flatten().chain(acquired).chain(renewed)
    }
}

impl From<&()> for Reads<'_> {
    fn from((): &()) -> Self {
        Self::default()
    }
}

impl<'a> From<&'a InvoiceId> for Reads<'a> {
    fn from(id: &'a InvoiceId) -> Self {
        Self([Some(id), None], &[], &[])
    }
}

impl<'a> From<&'a FindingSubject> for Reads<'a> {
    fn from(subject: &'a FindingSubject) -> Self {
        Self([subject.invoice(), None], &[], &[])
    }
}

impl<'a> From<&'a SplitPayment> for Reads<'a> {
    fn from(split: &'a SplitPayment) -> Self {
        Self([Some(&split.invoice), Some(&split.to)], &[], &[])
    }
}

impl<'a> From<&'a ReportVoidRow> for Reads<'a> {
    fn from(report: &'a ReportVoidRow) -> Self {
        Self([Some(&report.void), Some(&report.copy)], &[], &[])
    }
}

impl<'a> From<&'a Action> for Reads<'a> {
    fn from(action: &'a Action) -> Self {
        match action {
            Action::Split { split, .. } => split.into(),
            Action::DecideVoidRow { invoice, answer } => {
                Self([Some(invoice), answer.recipient()], &[], &[])
            }
            _ => action.invoice().into(),
        }
    }
}

impl<'a> From<&'a IfUnchanged> for Reads<'a> {
    fn from(form: &'a IfUnchanged) -> Self {
        let seen = &form.seen.invoice;
        let other = form.command.invoices_read().find(|id| *id != seen);
        Self([Some(seen), other], &[], &[])
    }
}

impl<'a> From<&'a Vec<AcquireLease>> for Reads<'a> {
    fn from(acquires: &'a Vec<AcquireLease>) -> Self {
        Self([None; 2], acquires, &[])
    }
}

impl<'a> From<&'a Vec<RenewLease>> for Reads<'a> {
    fn from(renews: &'a Vec<RenewLease>) -> Self {
        Self([None; 2], &[], renews)
    }
}

/// A [`Command`], or a part of one, that may name sessions.
pub trait NamesSessions {
    /// Replaces each session id, and each request id that becomes one.
    fn rename_sessions(&mut self, rename: &impl Fn([u8; 16]) -> [u8; 16]);
}

impl NamesSessions for () {
    fn rename_sessions(&mut self, _: &impl Fn([u8; 16]) -> [u8; 16]) {}
}

impl NamesSessions for SessionId {
    fn rename_sessions(&mut self, rename: &impl Fn([u8; 16]) -> [u8; 16]) {
        *self = Self::new(rename(*self.as_bytes()));
    }
}

impl NamesSessions for RequestId {
    fn rename_sessions(&mut self, rename: &impl Fn([u8; 16]) -> [u8; 16]) {
        *self = Self::new(rename(*self.as_bytes()));
    }
}

impl NamesSessions for AcquireLease {
    fn rename_sessions(&mut self, rename: &impl Fn([u8; 16]) -> [u8; 16]) {
        match &mut self.requester {
            Requester::Session { session, .. } => session.rename_sessions(rename),
            Requester::Implicit { request, .. } => request.rename_sessions(rename),
        }
    }
}

impl NamesSessions for BeginOwnCharge {
    fn rename_sessions(&mut self, rename: &impl Fn([u8; 16]) -> [u8; 16]) {
        self.request.rename_sessions(rename);
    }
}

impl NamesSessions for ReleaseLease {
    fn rename_sessions(&mut self, rename: &impl Fn([u8; 16]) -> [u8; 16]) {
        match self {
            Self::BySeq { session, .. } => session.rename_sessions(rename),
            Self::ByToken { .. } => {}
        }
    }
}

impl<T: NamesSessions> NamesSessions for Vec<T> {
    fn rename_sessions(&mut self, rename: &impl Fn([u8; 16]) -> [u8; 16]) {
        for item in self {
            item.rename_sessions(rename);
        }
    }
}
