//! What a node must know about each command before it proposes it.

use super::Work::{New, Ongoing};
use super::creates::Creates::{self, ForMoney, Invoice, Nothing, Submission};
use super::facts::{self, NamesSessions, Sender, Work, command_table};
use super::{Command, OwnChange, ReleaseLease};
use crate::ids::{FencingToken, InvoiceId};
use crate::release::FORM_VERSIONS;

const NONE: FencingToken = FencingToken::NONE;

// One row for each command. `facts.rs` explains the columns.
command_table! {
    Bootstrap(_) {
        release: 1, work: Ongoing, calls: [],
        token: NONE, reads: (), sessions: (), creates: Nothing,
    }
    Restore(_) {
        release: 1, work: Ongoing, calls: [],
        token: NONE, reads: (), sessions: (), creates: Nothing,
    }
    OpenSession(open) {
        release: 1, work: New, calls: ["OpenSession" => Worker],
        token: NONE, reads: (), sessions: open.session, creates: Nothing,
    }
    KeepAlive(keep) {
        release: 1, work: Ongoing, calls: ["KeepAlive" => Worker],
        token: NONE, reads: (), sessions: keep.session, creates: Nothing,
    }
    CloseSession(close) {
        release: 1, work: Ongoing, calls: ["CloseSession" => Worker],
        token: NONE, reads: (), sessions: close.session, creates: Nothing,
    }
    AcquireLease(acquire) {
        release: 1, work: New, calls: ["AcquireLease" => Worker],
        token: NONE, reads: acquire.invoice, sessions: acquire, creates: Nothing,
    }
    WithdrawWaiter(withdraw) {
        release: 1, work: Ongoing, calls: [],
        token: NONE, reads: (), sessions: withdraw.session, creates: Nothing,
    }
    RenewLease(renew) {
        release: 1, work: Ongoing, calls: ["RenewLease" => Worker],
        token: renew.token, reads: renew.invoice, sessions: (), creates: Nothing,
    }
    // An archived invoice has no lease, so a release reads no record.
    ReleaseLease(release) {
        release: release.min_release(), work: Ongoing, calls: ["ReleaseLease" => Worker],
        token: release.token(), reads: (), sessions: release, creates: Nothing,
    }
    ClaimInvoices(claim) {
        release: 1, work: New, calls: ["ClaimInvoices" => Worker],
        token: NONE, reads: (), sessions: claim.session, creates: Nothing,
    }
    SubmitInvoice(submit) {
        release: 1, work: New, calls: [],
        token: NONE, reads: submit.invoice, sessions: (), creates: Submission,
    }
    CancelInvoice(cancel) {
        release: 1, work: Ongoing, calls: ["CancelInvoice" => Operator],
        token: NONE, reads: cancel.invoice, sessions: (), creates: Nothing,
    }
    RequeueInvoice(requeue) {
        release: 1, work: Ongoing, calls: ["RequeueInvoice" => NamedGate],
        token: NONE, reads: requeue.invoice, sessions: (), creates: Nothing,
    }
    BeginCharge(begin) {
        release: 1, work: New, calls: ["BeginCharge" => Gate],
        token: begin.token, reads: begin.invoice, sessions: (), creates: Nothing,
    }
    AttachProviderObject(attach) {
        release: 1, work: Ongoing, calls: ["AttachProviderObject" => Gate],
        token: attach.token, reads: attach.invoice, sessions: (), creates: Nothing,
    }
    SettleCharge(settle) {
        release: settle.outcome.min_release().max(settle.key.invoice.min_release()),
        work: Ongoing, calls: ["SettleCharge" => Gate],
        token: settle.token_needed(), reads: settle.invoice, sessions: (), creates: ForMoney,
    }
    // The verdict "not charged" allows a new charge without proof.
    ResolveCharge(resolve) {
        release: resolve.key.invoice.min_release(), work: Ongoing,
        calls: ["ResolveCharge" => NamedGate, "ResolveCharge with not_charged" => Operator],
        token: NONE, reads: resolve.invoice, sessions: (), creates: ForMoney,
    }
    ForceRelease(force) {
        release: 1, work: Ongoing, calls: ["ForceRelease" => Operator],
        token: NONE, reads: force.invoice, sessions: (), creates: Nothing,
    }
    PauseProvider(_) {
        release: 1, work: Ongoing, calls: ["PauseProvider" => Operator],
        token: NONE, reads: (), sessions: (), creates: Nothing,
    }
    AllowCharges(_) {
        release: 1, work: Ongoing, calls: ["AllowCharges" => Operator],
        token: NONE, reads: (), sessions: (), creates: Nothing,
    }
    Tick {
        release: 1, work: Ongoing, calls: [],
        token: NONE, reads: (), sessions: (), creates: Nothing,
    }
    AcquireLeases(acquires) {
        release: 1, work: New, calls: ["AcquireLeases" => Worker],
        token: NONE, reads: *acquires, sessions: acquires, creates: Nothing,
    }
    RenewLeases(renewals) {
        release: 1, work: Ongoing, calls: ["RenewLeases" => Worker],
        token: NONE, reads: *renewals, sessions: (), creates: Nothing,
    }
    ReleaseLeases(releases) {
        release: releases.iter().map(ReleaseLease::min_release).fold(1, u32::max),
        work: Ongoing, calls: ["ReleaseLeases" => Worker],
        token: NONE, reads: (), sessions: releases, creates: Nothing,
    }
    BootstrapWithin(_) {
        release: 1, work: Ongoing, calls: [],
        token: NONE, reads: (), sessions: (), creates: Nothing,
    }
    SubmitOrCorrect(submit) {
        release: 2, work: New, calls: ["SubmitInvoices" => NamedGate],
        token: NONE, reads: submit.invoice, sessions: (), creates: Submission,
    }
    PostponeInvoice(postpone) {
        release: 2, work: Ongoing, calls: ["PostponeInvoice" => Gate],
        token: postpone.token, reads: postpone.invoice, sessions: (), creates: Nothing,
    }
    // `billing-worker` sends it when the payers file changes. Without `only_waiting` it requeues.
    RetryInvoice(retry) {
        release: 2, work: Ongoing,
        calls: ["RetryInvoice" => Gate, "RetryInvoice without only_waiting" => NamedGate],
        token: NONE, reads: retry.invoice, sessions: (), creates: Nothing,
    }
    MarkInvoicePaid(mark) {
        release: 2, work: Ongoing, calls: ["MarkInvoicePaid" => NamedGate],
        token: NONE, reads: mark.invoice, sessions: (), creates: Nothing,
    }
    WithdrawInvoice(cancel) {
        release: 2, work: Ongoing, calls: ["WithdrawInvoice" => NamedGate],
        token: NONE, reads: cancel.invoice, sessions: (), creates: Nothing,
    }
    StrikePayment(strike) {
        release: 2, work: Ongoing, calls: ["StrikePayment" => NamedGate],
        token: NONE, reads: strike.invoice, sessions: (), creates: Nothing,
    }
    ForgetObject(forget) {
        release: 2, work: Ongoing, calls: ["ForgetProviderObject" => Operator],
        token: NONE, reads: forget.invoice, sessions: (), creates: Nothing,
    }
    // The method `PauseProvider` sends it too.
    PauseCharges(_) {
        release: 2, work: Ongoing, calls: [],
        token: NONE, reads: (), sessions: (), creates: Nothing,
    }
    FinishUpgrade(finish) {
        release: finish.release.max(2), work: Ongoing, calls: [],
        token: NONE, reads: (), sessions: (), creates: Nothing,
    }
    // Its command reads the records once they are in memory.
    WithRecords(with) {
        release: with.command.min_release().max(2), work: with.command.work(), calls: [],
        token: with.command.token_needed(), reads: (), sessions: with.command,
        creates: with.command.creates(),
    }
    StartRelease(start) {
        release: start.release.max(3), work: Ongoing, calls: [],
        token: NONE, reads: (), sessions: (), creates: Nothing,
    }
    // A payment is recorded from every client, also with a wrong token.
    RecordEntry(record) {
        release: record.key.iter().map(|key| key.invoice.min_release()).fold(3, u32::max),
        work: Ongoing,
        calls: [
            "RecordEntry" => Gate,
            "RecordEntry by hand" => NamedGate,
            "RecordEntry of a dispute" => NamedGate
        ],
        token: NONE, reads: record.invoice, sessions: (), creates: ForMoney,
    }
    ReportRow(report) {
        release: 3, work: if report.closed { Ongoing } else { New },
        calls: ["ReportRows" => NamedGate],
        token: NONE, reads: report.submit.invoice, sessions: (),
        creates: Invoice(&report.submit.invoice),
    }
    ClaimWork(work) {
        release: 3, work: New, calls: ["ClaimWork" => Worker],
        token: NONE, reads: (), sessions: work.claim.session, creates: Nothing,
    }
    BeginPayment(payment) {
        release: 3, work: New, calls: ["BeginPayment" => Gate],
        token: payment.begin.token, reads: payment.begin.invoice, sessions: (), creates: Nothing,
    }
    RequestCharge(request) {
        release: 3, work: New, calls: ["RequestCharge" => NamedGate],
        token: NONE, reads: request.submit.invoice, sessions: (),
        creates: Invoice(&request.submit.invoice),
    }
    OpenCustomerAttempt(open) {
        release: 3, work: New, calls: ["OpenCustomerAttempt" => NamedGate],
        token: NONE, reads: open.invoice, sessions: (), creates: Nothing,
    }
    StateDebt(debt) {
        release: 4, work: New, calls: ["StateDebts" => NamedGate],
        token: NONE, reads: debt.submit.invoice, sessions: (),
        creates: Invoice(&debt.submit.invoice),
    }
    // The method `RecordEntry` sends it. An invoice that shares a payment is never archived.
    RecordMoney(money) {
        release: 4, work: Ongoing, calls: [],
        token: NONE, reads: money.record.invoice, sessions: (), creates: money.creates(),
    }
    CancelDebt(debt) {
        release: 4, work: Ongoing, calls: ["CancelDebt" => NamedGate],
        token: NONE, reads: debt.cancel.invoice, sessions: (), creates: debt.creates(),
    }
    HoldInvoice(hold) {
        release: 4, work: Ongoing, calls: ["HoldInvoice" => Gate],
        token: hold.postpone.token, reads: hold.postpone.invoice, sessions: (), creates: Nothing,
    }
    SplitPayment(split) {
        release: 4, work: Ongoing, calls: ["SplitPayment" => Operator],
        token: NONE, reads: *split, sessions: (), creates: Nothing,
    }
    RegisterSource(_) {
        release: 4, work: Ongoing, calls: ["RegisterSource" => NamedGate],
        token: NONE, reads: (), sessions: (), creates: Nothing,
    }
    RetryWithDefaultMethod(retry) {
        release: 4, work: Ongoing, calls: ["RetryWithDefaultMethod" => Operator],
        token: NONE, reads: retry.invoice, sessions: (), creates: Nothing,
    }
    RequestAmount(exact) {
        release: 4, work: New, calls: [],
        token: NONE, reads: exact.request.submit.invoice, sessions: (),
        creates: Invoice(&exact.request.submit.invoice),
    }
    // A worker records the transfers and credit notes of its HTTP API.
    Act(act) {
        release: act.action.min_release(), work: Ongoing,
        calls: ["Act" => Gate, "Act other than a new entry" => Operator],
        token: NONE, reads: act.action, sessions: (), creates: act.action.creates(),
    }
    ReportOnPayment(report) {
        release: 5, work: Ongoing,
        calls: ["ReportOnPayment" => Gate, "ReportOnPayment of a reversal" => NamedGate],
        token: NONE, reads: report.invoice, sessions: (), creates: Nothing,
    }
    ReportLostChange(report) {
        release: 5, work: Ongoing, calls: ["ReportLostChange" => NamedGate],
        token: NONE, reads: report.invoice, sessions: (), creates: ForMoney,
    }
    // The method `ReportRows` sends these two.
    ReportRise(rise) {
        release: 5, work: New, calls: [],
        token: NONE, reads: rise.report.submit.invoice, sessions: (), creates: Nothing,
    }
    ReportVoidRow(report) {
        release: 5, work: New, calls: [],
        token: NONE, reads: **report, sessions: (), creates: ForMoney,
    }
    // The method `RecordEntry` sends it.
    RecordCustomerPayment(report) {
        release: 5, work: Ongoing, calls: [],
        token: NONE, reads: report.money.record.invoice, sessions: (), creates: ForMoney,
    }
    ReportUnpaid(report) {
        release: 5, work: Ongoing, calls: ["ReportUnpaid" => Gate],
        token: report.step.command().token_needed(), reads: *report.step.invoice(), sessions: (),
        creates: Nothing,
    }
    RetryWithNewMethod(retry) {
        release: 5, work: Ongoing, calls: ["RetryWithNewMethod" => NamedGate],
        token: NONE, reads: retry.invoice, sessions: (), creates: Nothing,
    }
    // These move no money, so a gate without a name may send them.
    ReportFinding(finding) {
        release: finding.key.side.min_release(), work: New, calls: ["ReportFinding" => Gate],
        token: NONE, reads: finding.key.subject, sessions: (), creates: Nothing,
    }
    EndFinding(end) {
        release: end.key.side.min_release(), work: Ongoing, calls: ["EndFinding" => Gate],
        token: NONE, reads: end.key.subject, sessions: (), creates: Nothing,
    }
    // An archived invoice needs no person.
    AnnounceNeeds(_) {
        release: 5, work: New, calls: [],
        token: NONE, reads: (), sessions: (), creates: Nothing,
    }
    // The method `RequestCharge` sends it.
    RequestLowerAmount(request) {
        release: 5, work: New, calls: [],
        token: NONE, reads: request.submit.invoice, sessions: (),
        creates: Invoice(&request.submit.invoice),
    }
    ReportRepeat(report) {
        release: 5, work: Ongoing, calls: ["ReportRepeat" => NamedGate],
        token: NONE, reads: report.invoice, sessions: (), creates: Nothing,
    }
    BeginOwnCharge(begin) {
        release: 6, work: New, calls: ["Begin" => WorkerAndGate],
        token: begin.token(), reads: begin.invoice, sessions: begin,
        creates: Invoice(&begin.invoice),
    }
    // A payment is recorded from every client, also with a wrong token.
    FinishOwnCharge(finish) {
        release: finish.outcome.min_release(), work: Ongoing, calls: ["Finish" => WorkerAndGate],
        token: NONE, reads: finish.key.invoice, sessions: (), creates: ForMoney,
    }
    // The method `ReportRows` sends it.
    ReportReading(report) {
        release: 6, work: if report.reading.open == 0 { Ongoing } else { New }, calls: [],
        token: NONE, reads: report.submit.invoice, sessions: (),
        creates: Invoice(&report.submit.invoice),
    }
    // The method `StateDebts` sends these two.
    StateOpenAmount(debt) {
        release: 6, work: New, calls: [],
        token: NONE, reads: debt.submit.invoice, sessions: (),
        creates: Invoice(&debt.submit.invoice),
    }
    ReportMissingMethod(submit) {
        release: 6, work: New, calls: [],
        token: NONE, reads: submit.invoice, sessions: (), creates: Invoice(&submit.invoice),
    }
    // The method `ReportOnPayment` sends it.
    LowerDispute(lower) {
        release: 6, work: Ongoing, calls: [],
        token: NONE, reads: lower.invoice, sessions: (), creates: Nothing,
    }
    // The method `ReportOnPayment` sends it.
    ReportDisputeStage(report) {
        release: 6, work: Ongoing, calls: [],
        token: NONE, reads: report.invoice, sessions: (), creates: Nothing,
    }
    StopAsReplaced(_) {
        release: 6, work: Ongoing, calls: [],
        token: NONE, reads: (), sessions: (), creates: Nothing,
    }
    LiftStop(_) {
        release: 6, work: Ongoing, calls: ["LiftStop" => Operator],
        token: NONE, reads: (), sessions: (), creates: Nothing,
    }
    // The method `ClaimWork` sends it.
    ClaimRows(work) {
        release: 6, work: New, calls: [],
        token: NONE, reads: (), sessions: work.claim.session, creates: Nothing,
    }
    // The method `Begin` sends it.
    BeginOwnAttempt(own) {
        release: 7, work: New, calls: [],
        token: own.begin.token(), reads: own.begin.invoice, sessions: own.begin,
        creates: Invoice(&own.begin.invoice),
    }
    // The method `Finish` sends it.
    EndOwnFunction(finish) {
        release: finish.outcome.min_release().max(7), work: Ongoing, calls: [],
        token: NONE, reads: finish.key.invoice, sessions: (), creates: ForMoney,
    }
    ReportPayment(news) {
        release: news.min_release(), work: Ongoing,
        calls: ["ReportPayment" => WorkerAndGate, "ReportPayment with checked" => Operator],
        token: NONE, reads: news.invoice, sessions: (), creates: ForMoney,
    }
    AnswerLookUp(found) {
        release: 7, work: Ongoing, calls: ["AnswerLookUp" => WorkerAndGate],
        token: NONE, reads: found.key.invoice, sessions: (), creates: Nothing,
    }
    // An archived invoice has no open attempt, so this reads no record.
    GiveBack(back) {
        release: 7, work: Ongoing, calls: ["GiveBack" => WorkerAndGate],
        token: NONE, reads: (), sessions: back.request, creates: Nothing,
    }
    // It allows a new charge without proof.
    ResolveByExport(export) {
        release: 7, work: Ongoing, calls: ["ResolveByExport" => Operator],
        token: NONE, reads: export.key.invoice, sessions: (), creates: Nothing,
    }
    QuestionPayment(question) {
        release: 7, work: Ongoing, calls: [],
        token: NONE, reads: question.invoice, sessions: (), creates: Nothing,
    }
    PaymentsChecked(_) {
        release: 7, work: Ongoing, calls: [],
        token: NONE, reads: (), sessions: (), creates: Nothing,
    }
    ChangeOwnInvoice(change) {
        release: change.change.min_release(),
        work: if matches!(change.change, OwnChange::Submit(_)) { New } else { Ongoing },
        calls: [
            "SubmitOwnInvoice" => WorkerAndGate,
            "CancelOwnInvoice" => WorkerAndGate,
            "RetryOwnInvoice" => WorkerAndGate,
            "RetryOwnInvoiceWithAmount" => WorkerAndGate,
            "RecordOwnTransfer" => WorkerAndGate,
            "RecordOwnCreditNote" => WorkerAndGate
        ],
        token: NONE, reads: change.invoice, sessions: (), creates: change.creates(),
    }
    BootstrapNamed(_) {
        release: 7, work: Ongoing, calls: [],
        token: NONE, reads: (), sessions: (), creates: Nothing,
    }
    // The method `RegisterSource` sends it.
    RegisterSourceWithPayments(_) {
        release: 7, work: Ongoing, calls: [],
        token: NONE, reads: (), sessions: (), creates: Nothing,
    }
    // The method `ReportRows` sends it.
    ReportReadingWithLines(with) {
        release: 7, work: if with.report.reading.open == 0 { Ongoing } else { New }, calls: [],
        token: NONE, reads: with.report.submit.invoice, sessions: (),
        creates: Invoice(&with.report.submit.invoice),
    }
    // The method `ReportPayment` sends it.
    ReportPaymentOfDay(report) {
        release: 8, work: Ongoing, calls: [],
        token: NONE, reads: report.news.invoice, sessions: (), creates: ForMoney,
    }
    // The method `Begin` sends it.
    BeginAtProvider(named) {
        release: 8, work: New, calls: [],
        token: named.attempt.begin.token(), reads: named.attempt.begin.invoice,
        sessions: named.attempt.begin, creates: Invoice(&named.attempt.begin.invoice),
    }
    // A node wraps the command of its web UI's call, after it has checked the roles for that call.
    IfUnchanged(form) {
        release: form.command.min_release().max(FORM_VERSIONS), work: form.command.work(),
        calls: [], token: form.command.token_needed(), reads: **form, sessions: form.command,
        creates: form.command.creates(),
    }
    // The method `ReportPayment` sends it.
    ReportNews(report) {
        release: 9, work: Ongoing, calls: [],
        token: NONE, reads: report.news.invoice, sessions: (), creates: ForMoney,
    }
    // A node sends it before the command of `ReportPayment`.
    NoteCrossedNews(note) {
        release: 9, work: Ongoing, calls: [],
        token: NONE, reads: note.invoice, sessions: (), creates: ForMoney,
    }
    // The method `AnswerLookUp` sends it.
    AnswerSearch(found) {
        release: 9, work: Ongoing, calls: [],
        token: NONE, reads: found.key.invoice, sessions: (), creates: Nothing,
    }
    // The method `Begin` sends it.
    BeginOwn(own) {
        release: 9, work: New, calls: [],
        token: own.attempt.begin.token(), reads: own.attempt.begin.invoice,
        sessions: own.attempt.begin, creates: Invoice(&own.attempt.begin.invoice),
    }
}
