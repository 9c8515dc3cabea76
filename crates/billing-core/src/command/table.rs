//! What a node must know about each command before it proposes it.

use super::Work::{New, Ongoing};
use super::facts::{self, NamesSessions, Sender, Work, command_table};
use super::{Command, ReleaseLease};
use crate::ids::{FencingToken, InvoiceId};

const NONE: FencingToken = FencingToken::NONE;

// One row for each command. `facts.rs` explains the columns.
command_table! {
    Bootstrap(_) {
        release: 1, work: Ongoing, calls: [],
        token: NONE, reads: (), sessions: (),
    }
    Restore(_) {
        release: 1, work: Ongoing, calls: [],
        token: NONE, reads: (), sessions: (),
    }
    OpenSession(it) {
        release: 1, work: New, calls: ["OpenSession" => Worker],
        token: NONE, reads: (), sessions: it.session,
    }
    KeepAlive(it) {
        release: 1, work: Ongoing, calls: ["KeepAlive" => Worker],
        token: NONE, reads: (), sessions: it.session,
    }
    CloseSession(it) {
        release: 1, work: Ongoing, calls: ["CloseSession" => Worker],
        token: NONE, reads: (), sessions: it.session,
    }
    AcquireLease(it) {
        release: 1, work: New, calls: ["AcquireLease" => Worker],
        token: NONE, reads: it.invoice, sessions: it,
    }
    WithdrawWaiter(it) {
        release: 1, work: Ongoing, calls: [],
        token: NONE, reads: (), sessions: it.session,
    }
    RenewLease(it) {
        release: 1, work: Ongoing, calls: ["RenewLease" => Worker],
        token: it.token, reads: it.invoice, sessions: (),
    }
    // An archived invoice has no lease, so a release reads no record.
    ReleaseLease(it) {
        release: it.min_release(), work: Ongoing, calls: ["ReleaseLease" => Worker],
        token: it.token(), reads: (), sessions: it,
    }
    ClaimInvoices(it) {
        release: 1, work: New, calls: ["ClaimInvoices" => Worker],
        token: NONE, reads: (), sessions: it.session,
    }
    SubmitInvoice(it) {
        release: 1, work: New, calls: [],
        token: NONE, reads: it.invoice, sessions: (),
    }
    CancelInvoice(it) {
        release: 1, work: Ongoing, calls: ["CancelInvoice" => Operator],
        token: NONE, reads: it.invoice, sessions: (),
    }
    RequeueInvoice(it) {
        release: 1, work: Ongoing, calls: ["RequeueInvoice" => NamedGate],
        token: NONE, reads: it.invoice, sessions: (),
    }
    BeginCharge(it) {
        release: 1, work: New, calls: ["BeginCharge" => Gate],
        token: it.token, reads: it.invoice, sessions: (),
    }
    AttachProviderObject(it) {
        release: 1, work: Ongoing, calls: ["AttachProviderObject" => Gate],
        token: it.token, reads: it.invoice, sessions: (),
    }
    SettleCharge(it) {
        release: it.outcome.min_release().max(it.key.invoice.min_release()),
        work: Ongoing, calls: ["SettleCharge" => Gate],
        token: it.token_needed(), reads: it.invoice, sessions: (),
    }
    // The verdict "not charged" allows a new charge without proof.
    ResolveCharge(it) {
        release: it.key.invoice.min_release(), work: Ongoing,
        calls: ["ResolveCharge" => NamedGate, "ResolveCharge with not_charged" => Operator],
        token: NONE, reads: it.invoice, sessions: (),
    }
    ForceRelease(it) {
        release: 1, work: Ongoing, calls: ["ForceRelease" => Operator],
        token: NONE, reads: it.invoice, sessions: (),
    }
    PauseProvider(_) {
        release: 1, work: Ongoing, calls: ["PauseProvider" => Operator],
        token: NONE, reads: (), sessions: (),
    }
    AllowCharges(_) {
        release: 1, work: Ongoing, calls: ["AllowCharges" => Operator],
        token: NONE, reads: (), sessions: (),
    }
    Tick {
        release: 1, work: Ongoing, calls: [],
        token: NONE, reads: (), sessions: (),
    }
    AcquireLeases(it) {
        release: 1, work: New, calls: ["AcquireLeases" => Worker],
        token: NONE, reads: *it, sessions: it,
    }
    RenewLeases(it) {
        release: 1, work: Ongoing, calls: ["RenewLeases" => Worker],
        token: NONE, reads: *it, sessions: (),
    }
    ReleaseLeases(it) {
        release: it.iter().map(ReleaseLease::min_release).fold(1, u32::max),
        work: Ongoing, calls: ["ReleaseLeases" => Worker],
        token: NONE, reads: (), sessions: it,
    }
    BootstrapWithin(_) {
        release: 1, work: Ongoing, calls: [],
        token: NONE, reads: (), sessions: (),
    }
    SubmitOrCorrect(it) {
        release: 2, work: New, calls: ["SubmitInvoices" => NamedGate],
        token: NONE, reads: it.invoice, sessions: (),
    }
    PostponeInvoice(it) {
        release: 2, work: Ongoing, calls: ["PostponeInvoice" => Gate],
        token: it.token, reads: it.invoice, sessions: (),
    }
    // `billing-worker` sends it when the payers file changes. Without `only_waiting` it requeues.
    RetryInvoice(it) {
        release: 2, work: Ongoing,
        calls: ["RetryInvoice" => Gate, "RetryInvoice without only_waiting" => NamedGate],
        token: NONE, reads: it.invoice, sessions: (),
    }
    MarkInvoicePaid(it) {
        release: 2, work: Ongoing, calls: ["MarkInvoicePaid" => NamedGate],
        token: NONE, reads: it.invoice, sessions: (),
    }
    WithdrawInvoice(it) {
        release: 2, work: Ongoing, calls: ["WithdrawInvoice" => NamedGate],
        token: NONE, reads: it.invoice, sessions: (),
    }
    StrikePayment(it) {
        release: 2, work: Ongoing, calls: ["StrikePayment" => NamedGate],
        token: NONE, reads: it.invoice, sessions: (),
    }
    ForgetObject(it) {
        release: 2, work: Ongoing, calls: ["ForgetProviderObject" => Operator],
        token: NONE, reads: it.invoice, sessions: (),
    }
    // The method `PauseProvider` sends it too.
    PauseCharges(_) {
        release: 2, work: Ongoing, calls: [],
        token: NONE, reads: (), sessions: (),
    }
    FinishUpgrade(it) {
        release: it.release.max(2), work: Ongoing, calls: [],
        token: NONE, reads: (), sessions: (),
    }
    // Its command reads the records once they are in memory.
    WithRecords(it) {
        release: it.command.min_release().max(2), work: it.command.work(), calls: [],
        token: it.command.token_needed(), reads: (), sessions: it.command,
    }
    StartRelease(it) {
        release: it.release.max(3), work: Ongoing, calls: [],
        token: NONE, reads: (), sessions: (),
    }
    // A payment is recorded from every client, also with a wrong token.
    RecordEntry(it) {
        release: it.key.iter().map(|key| key.invoice.min_release()).fold(3, u32::max),
        work: Ongoing,
        calls: [
            "RecordEntry" => Gate,
            "RecordEntry by hand" => NamedGate,
            "RecordEntry of a dispute" => NamedGate
        ],
        token: NONE, reads: it.invoice, sessions: (),
    }
    ReportRow(it) {
        release: 3, work: if it.closed { Ongoing } else { New }, calls: ["ReportRows" => NamedGate],
        token: NONE, reads: it.submit.invoice, sessions: (),
    }
    ClaimWork(it) {
        release: 3, work: New, calls: ["ClaimWork" => Worker],
        token: NONE, reads: (), sessions: it.claim.session,
    }
    BeginPayment(it) {
        release: 3, work: New, calls: ["BeginPayment" => Gate],
        token: it.begin.token, reads: it.begin.invoice, sessions: (),
    }
    RequestCharge(it) {
        release: 3, work: New, calls: ["RequestCharge" => NamedGate],
        token: NONE, reads: it.submit.invoice, sessions: (),
    }
    OpenCustomerAttempt(it) {
        release: 3, work: New, calls: ["OpenCustomerAttempt" => NamedGate],
        token: NONE, reads: it.invoice, sessions: (),
    }
    StateDebt(it) {
        release: 4, work: New, calls: ["StateDebts" => NamedGate],
        token: NONE, reads: it.submit.invoice, sessions: (),
    }
    // The method `RecordEntry` sends it. An invoice that shares a payment is never archived.
    RecordMoney(it) {
        release: 4, work: Ongoing, calls: [],
        token: NONE, reads: it.record.invoice, sessions: (),
    }
    CancelDebt(it) {
        release: 4, work: Ongoing, calls: ["CancelDebt" => NamedGate],
        token: NONE, reads: it.cancel.invoice, sessions: (),
    }
    HoldInvoice(it) {
        release: 4, work: Ongoing, calls: ["HoldInvoice" => Gate],
        token: it.postpone.token, reads: it.postpone.invoice, sessions: (),
    }
    SplitPayment(it) {
        release: 4, work: Ongoing, calls: ["SplitPayment" => Operator],
        token: NONE, reads: *it, sessions: (),
    }
    RegisterSource(_) {
        release: 4, work: Ongoing, calls: ["RegisterSource" => NamedGate],
        token: NONE, reads: (), sessions: (),
    }
    RetryWithDefaultMethod(it) {
        release: 4, work: Ongoing, calls: ["RetryWithDefaultMethod" => Operator],
        token: NONE, reads: it.invoice, sessions: (),
    }
    RequestAmount(it) {
        release: 4, work: New, calls: [],
        token: NONE, reads: it.request.submit.invoice, sessions: (),
    }
}
