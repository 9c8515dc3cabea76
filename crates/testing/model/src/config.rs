//! The assumptions of one search: provider, clocks, operators, and the rules that are missing.
//!
//! The *gate* is the worker's adapter to the provider. An *object* is a PaymentIntent. A *closing*
//! attempt was declined without proof that the decline is final.
//!
//! The gate says why a decline is final. STICKY: the provider repeats it under the same key.
//! SOLE_SEND: no other request was sent under that key. `not_after` is an attempt's deadline for
//! sending, and `in_flight_max` the longest time that a request can take. An attempt is *drained*
//! once both have passed.

/// How long the provider honours an idempotency key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyRetention {
    /// Never: each request is a charge of its own.
    Ignored,
    /// Forever.
    Forever,
    /// Until no request that was sent before `not_after` can still arrive. This holds when
    /// `not_after` + `in_flight_max` is shorter than the provider's retention.
    UntilDrained,
    /// The provider may forget a key at any moment.
    Unreliable,
}

/// A rule of the ledger, of the gate or for the operator. A search can leave out each of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Rule {
    /// BeginCharge needs the current token, and so a status that can be leased.
    BeginNeedsToken,
    /// Even without the token check, a new attempt opens only on a PROCESSING invoice (invariant
    /// I6).
    BeginOnlyProcessing,
    /// A decline needs the current token.
    DeclineNeedsToken,
    /// A look-up that found nothing needs the current token.
    LookUpNeedsToken,
    /// Attaching a provider object needs the current token.
    AttachNeedsToken,
    /// The next lease holder continues the same attempt with the same idempotency key.
    OneKeyAtATime,
    /// A decline without proof that it is final leaves the attempt closing.
    DeclineNeedsFinality,
    /// The ledger accepts STICKY only if the terms say that the provider keeps declines under the
    /// key.
    StickyNeedsTerms,
    /// After a restore the ledger may issue a key again, so it rejects STICKY until the provider
    /// has forgotten all keys from before the restore.
    StickyNotAfterRestore,
    /// The ledger rejects SOLE_SEND once another gate has taken the attempt over.
    SoleSendNotAfterTakeOver,
    /// A second BeginCharge under the same token counts as a take-over too.
    BeginAgainIsTakeOver,
    /// Only evidence ends a closing attempt, never the passing of time.
    ClosingNeedsEvidence,
    /// A look-up that found nothing counts only if the lease was granted after `not_after` +
    /// `in_flight_max`.
    LookUpGrantedAfter,
    /// A look-up that found nothing counts only after `not_after` + `in_flight_max`.
    LookUpAfterDrain,
    /// The look-up deadline has passed only when ClusterTime and wall time both say so.
    LookUpBothClocks,
    /// The first attached object stays; later attaches are answered with it.
    FirstObjectWins,
    /// The object belongs to the invoice: the next attempt confirms the same object.
    ObjectOfInvoice,
    /// A gate confirms only the object that the ledger has recorded.
    OnlyRecordedConfirmed,
    /// After a server error, the recorded object is replaced only once the provider has cancelled
    /// it.
    ReplacedAfterCancel,
    /// RequeueInvoice is refused while an attempt is open or closing.
    RequeueNotWhileOpen,
    /// An operator's "not charged" is refused before `not_after` + `in_flight_max`.
    ResolveAfterDrain,
    /// An operator's "not charged" is refused while the invoice is leased.
    ResolveNotWhileLeased,
    /// After a restore the ledger refuses every BeginCharge until AllowCharges.
    RestoreClosesCharges,
    /// AllowCharges waits until no request from before the restore can still arrive.
    AllowAfterDrain,
    /// Before AllowCharges the operator compares the ledger with the provider's books.
    AllowAfterBooks,
    /// A restored ledger grants tokens above all that were ever granted.
    TokensJump,
    /// `not_after` is checked in wall time as well as in ClusterTime.
    NotAfterInWallTime,
    /// The gate sends nothing after `not_after`.
    GateKeepsNotAfter,
    /// If the provider honours no keys, only the gate that opened the attempt may send, and only
    /// once.
    OneSend,

    // The rules of `balance`.
    /// When nothing is due any more, a worker is to cancel the recorded object.
    ClosingClosesObject,
    /// When another amount is due, a worker is to cancel the recorded object.
    LoweringClosesObject,
    /// No attempt begins with an object that is to be cancelled.
    NoBeginWhileClosing,
    /// An invoice gets a new object only after the old one is cancelled.
    NewObjectAfterCancel,
    /// A cancellation, or any other change of what is due, withdraws the unresolved attempt.
    ChangeWithdrawsAttempt,
    /// No holder continues a withdrawn attempt.
    WithdrawnIsNotSent,
    /// An attempt is for what is due, not for the invoice's amount.
    AttemptIsForDue,
    /// A debit that the provider still works on makes the invoice WAITING, not PAID.
    PendingIsNotPaid,
    /// An invoice with a sum to refund is in REVIEW.
    ExcessMeansReview,
    /// A refund never raises what is due.
    RefundRaisesNothing,
    /// An overpayment that was refunded does not pay the invoice later.
    RefundedExcessPaysNothing,
    /// A dispute takes back its own amount, not the whole payment.
    DisputeCountsItsAmount,
    /// A PAID invoice becomes FAILED when a dispute or a strike leaves something due.
    LossReopensInvoice,
    /// A struck (voided) payment does not count when it is reported again.
    StruckStaysStruck,
    /// The refunds of a struck payment do not count either.
    StrikeTakesRefunds,

    // The rules of `own_charge`.
    /// Without keys, an attempt has one holder.
    SentOnce,
    /// Only a Begin with the holder's request id gets its permission again.
    RepeatNeedsId,
    /// Only a Begin that is marked as a repeat gets a permission again.
    RepeatNeedsMark,
    /// "Declined" and "not sent" end an attempt only if it had one holder.
    FinalNeedsSoleHolder,
    /// "Declined" and "not sent" end no attempt for which "unknown" was reported.
    FinalNeedsNoUnknown,
    /// "Not charged" and its look-up wait for the last send window and the time in flight.
    NotChargedWaits,
    /// That wait starts again when a holder's lease ends, and when a holder reports "unknown".
    WaitStartsAgain,
    /// "Not charged" and its look-up wait for REVIEW, where no holder can continue the attempt.
    NotChargedNeedsReview,
    /// The last holder has stopped before the look-up for "not charged".
    LastHolderStopped,
    /// All earlier holders of the attempt have stopped before that look-up too.
    EarlierHoldersStopped,
    /// That look-up follows the holders' stop by at least the time in flight.
    InFlightCountsFromStop,
    /// A holder continues an attempt only while its send window and the time in flight fit into the
    /// key's life.
    KeyLifeBoundsHolders,
    /// A report without a payment id joins the payment that its attempt has.
    ReportsAreOnePayment,
    /// A second payment id for one attempt is a question, and no reason for a refund.
    SecondIdIsQuestion,
    /// An unresolved attempt that no caller can continue goes to REVIEW when its lease ends.
    UnansweredIsListed,
    /// Once another holder has opened an attempt again, the earlier "not sent" no longer counts.
    ReopeningDropsHolder,

    // The rules of `look_up`.
    /// News without a reference belongs to no attempt until a report names its payment.
    NewsIsNotForNewest,
    /// A look-up that finds no payment can end an attempt.
    NoPaymentEndsAttempt,
    /// It does so only if each holder has reported that its request is over.
    NoPaymentNeedsEnds,
    /// "Unknown" never means that, because the request may still leave.
    UnknownEndsNoHolder,
    /// "No answer" means it.
    NoAnswerEndsHolder,
    /// The time in flight must have been over when the look-up's ticket was issued.
    TicketAfterWait,
    /// The time in flight starts again with each holder's report.
    ReportRestartsWait,
    /// An answer counts only for the state of its ticket, unless it brings a new payment.
    AnswerNeedsSameState,
    /// A look-up's failure that names no pending payment counts as "no payment".
    OtherFailureIsNoPayment,
    /// A look-up's failure joins no payment to the attempt that was looked up.
    FoundFailureJoinsNothing,
    /// A failed payment ends its attempt only if no other request with the key can charge.
    FailureNeedsLastRequest,
    /// An attempt that was opened again after "not sent" counts as one with several holders there.
    ReopenedIsNotSole,
    /// With honoured keys, the Begin after "not sent" opens the same attempt again.
    NotSentKeepsKey,
    /// A new key after "not sent" needs a look-up of the old one.
    OldKeyIsLookedUp,
    /// That also holds if the holder that has opened the attempt again is declined.
    DeclinedKeyIsLookedUp,

    // The rules of `ask_first`, beside `UnknownEndsNoHolder`.
    /// Each permission needs a fresh answer about the reference that it would have.
    LookUpBeforeAttempt,
    /// A reference that was reported as not sent is looked up once before the next attempt.
    NotSentIsLookedUp,
    /// A reference that the provider knows is used up, so the next Begin asks about the following
    /// one.
    FoundReferenceIsUsedUp,
    /// An answer is fresh only under the leader that has issued its ticket.
    FreshNeedsSameLeader,
    /// "No payment" ends an attempt only if the provider's look-up has found a payment before.
    NoPaymentNeedsProof,
    /// It does so only if its caller names the attempt's provider.
    NoPaymentNeedsProvider,
    /// Each new payment is looked up once more.
    PaymentIsChecked,
    /// That check waits for the time in flight.
    CheckAfterWait,
    /// Each earlier reference that was reported as not sent is checked too.
    NotSentIsChecked,

    // The rules of `news`.
    /// No attempt begins while a payment that was presented again is pending.
    PendingBlocks,
    /// News that is dated before the payment's latest news changes nothing.
    LateNewsIsDropped,
    /// News raises that date even if it changes no status.
    AllNewsRaisesDate,
    /// The ledger records a return even if its date is older than the payment's.
    ReturnIsNeverDropped,
    /// A return is recorded even if its success is not.
    ReturnProvesSuccess,
    /// A return that later news has overtaken makes the payment pending and unclear.
    OvertakenReturnIsUnclear,
    /// A success after a failure or a return is recorded.
    SuccessAfterLossCounts,
    /// Such a success raises a question, unless it is known to follow a new "pending".
    SuccessAfterLossAsks,
    /// An undated failure does not end a payment that is pending after a failure.
    UndatedFailureIsUnclear,
    /// A failure with a later date does not end a payment that is unclear.
    DateEndsNoUnclearPayment,
    /// Nor does it once a look-up has confirmed that payment as pending: the payment keeps no date.
    ConfirmedPaymentHasNoDate,
    /// A look-up's failure counts only a time in flight after the last news of "pending".
    FoundFailureWaits,
    /// If news can lack dates, the operator looks at the provider before retrying after a return.
    RetryLooksFirst,

    // The rules of `reversal`, beside `SecondIdIsQuestion`.
    /// A return no longer counts once it is reversed.
    ReversalCounts,
    /// The ledger keeps a reversal that comes before its return.
    ReversalMayComeFirst,
    /// Dates decide between a return and its reversal, and not the order of arrival.
    DatesOrderReversals,
    /// A person is asked if the dates cannot decide.
    UnclearOrderAsks,
    /// News that has only a day may be from any moment of that day.
    DayIsRange,
    /// News without a date may be from any moment.
    UndatedIsUnknown,
    /// The ledger keeps news under a second id.
    SecondIdIsKept,
    /// Once two ids are joined, the returns of both count for the payment.
    JoinBringsReturns,
    /// Later news under a joined id is about the payment.
    JoinedIdNamesPayment,
    /// A return under a struck id is a question.
    ReturnOfStruckIdAsks,
    /// The ledger keeps news that comes before the invoice's first Begin.
    EarlyNewsIsKept,
    /// That also holds for a return.
    EarlyReturnIsKept,
    /// A reversal is recorded with its payment, even if no other news has come.
    ReversalProvesSuccess,

    // The rules of `give_back`.
    /// GiveBack ends only the permission of the request that it names.
    GiveBackNamesRequest,
    /// GiveBack also works after the lease has ended.
    GiveBackOutlivesLease,
    /// No copy of a Begin gets a permission after its GiveBack.
    GiveBackUsesId,
    /// No copy of a refused Begin gets a permission.
    RefusalUsesId,
}

/// The rules that a search leaves out, as a bit set.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct MissingRules(u128);

impl MissingRules {
    #[must_use]
    pub const fn none() -> Self {
        Self(0)
    }

    /// Returns this set with `rule` added.
    #[must_use]
    pub const fn and(self, rule: Rule) -> Self {
        Self(self.0 | 1 << rule as u32)
    }

    /// Whether `rule` is left out.
    #[must_use]
    pub const fn has(self, rule: Rule) -> bool {
        self.0 & (1 << rule as u32) != 0
    }
}

/// What a search finds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SearchResult {
    /// No reachable state breaks a property.
    Safe,
    /// Some reachable state has two successful charges.
    Double,
    /// Some reachable state has two open attempts, but none has two successful charges.
    TwoOpen,
    /// Some reachable state of `balance` has too high a payment, or a state of any model
    /// has a status that hides the truth, or needs a person without cause.
    WrongMoney,
}

/// The assumptions of a search in [`crate::own_charge`].
#[derive(Clone, Copy, Debug)]
pub struct OwnChargeSettings {
    /// At most three.
    pub instances: usize,
    /// The provider honours keys for a limited time, and the callers state that time.
    pub keys: bool,
    /// A holder may stall after it has checked the time, and send after both its send window and its
    /// lease have ended.
    pub stalls: bool,
    /// Such a stall may last until the provider has forgotten the key.
    pub stalls_outlive_keys: bool,
    /// A Begin or its answer may be lost or delayed, so callers repeat it.
    pub lost_begins: bool,
    /// All instances use one request id and one name, because they derive both.
    pub same_ids: bool,
    /// The search is of a limit that allows a second charge. It checks only what the ledger makes
    /// of the reports.
    pub at_limit: bool,
}

/// The assumptions of a search in [`crate::look_up`].
#[derive(Clone, Copy, Debug)]
pub struct LookUpSettings {
    /// The provider honours keys for a limited time, and its library may raise "not sent" after a
    /// request.
    pub keys: bool,
    pub stall: Stall,
}

/// How late a holder may send its key. A key whose debit runs or has succeeded is never outlasted,
/// because no rule helps then, as `own-keys/long-stall` shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stall {
    /// Each request arrives while the provider honours its key.
    WithinKeyLife,
    /// A holder may outlast the key of a debit that has failed near the end of the key's life. Only
    /// the first holder's "not sent" may be false.
    AfterLateFailure,
    /// A holder may outlast the key of any failed debit.
    AfterAnyFailure,
}

/// The assumptions of a search in [`crate::ask_first`].
#[derive(Clone, Copy, Debug)]
pub struct AskFirstSettings {
    /// One or two. A caller charges and searches at one of them.
    pub providers: u8,
    /// The look-up lists all payments of the invoice. Otherwise it answers for one reference.
    pub lists: bool,
    pub sight: Sight,
    /// A holder may report "not sent" after its request has left.
    pub false_not_sent: bool,
    /// The ledger may be rolled back once, to any earlier state.
    pub rolls_back: bool,
    /// An attempt before the rollback may never have reached the provider.
    pub gaps: bool,
    /// A false "not sent" or a rollback may come before the search shows each request. A holder may
    /// also send and report after the rollback.
    pub faults_in_lag: bool,
    pub demand: Demand,
}

/// Whether look-ups search in the right place. A blind one finds nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sight {
    Sound,
    /// The look-up of the first provider is always blind.
    FirstIsBlind,
    /// Any look-up may be blind, as when only some instances have the wrong account.
    BlindAtTimes,
}

/// What a search in [`crate::ask_first`] demands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Demand {
    OneCharge,
    /// After the check, a second charge is listed, or an alert fires. No request leaves once the
    /// ledger has recorded a payment.
    Listed,
    /// The same, however late a request leaves.
    ListedHoweverLate,
}

/// What the ledger has heard of a second presentation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Warning {
    None,
    /// A report that has overtaken the failure or the return, and that dates cannot put in order.
    LikeRepeat,
    /// A report after the failure or the return, or any news if all news has dates.
    Clear,
}

/// The assumptions of a search in [`crate::news`].
#[derive(Clone, Copy, Debug)]
pub struct NewsSettings {
    /// All news has a date. Otherwise each copy may have one or not. Look-ups never have one.
    pub all_dated: bool,
    /// The ledger must prevent a second charge after this warning. After less, it must list it.
    pub warning_needed: Warning,
}

/// The assumptions of a search in [`crate::reversal`].
#[derive(Clone, Copy, Debug)]
pub struct ReversalSettings {
    /// All news has its exact date. Otherwise each copy may have only a day, or no date.
    pub exact_dates: bool,
    /// All news has the attempt's reference, and another id than the holder has reported.
    pub second_id: bool,
    /// The payment is from the checkout, and the first Begin follows any news of it.
    pub early: bool,
    /// A new payment is one too many even before the news that the first one has the money.
    pub before_news: bool,
}

/// A model of what follows an application's own call to its provider.
#[derive(Clone, Copy, Debug)]
pub enum PaymentModel {
    LookUp(LookUpSettings),
    AskFirst(AskFirstSettings),
    News(NewsSettings),
    Reversal(ReversalSettings),
    GiveBack,
}

/// One search.
#[derive(Clone, Copy, Debug)]
pub struct SearchConfig {
    pub name: &'static str,
    /// One line for `billing-model list`: the assumption, or the missing rule.
    pub what: &'static str,
    pub expected: SearchResult,
    /// Search the model in [`crate::balance`]. Of the settings below, it reads only `missing`.
    pub balance: bool,
    /// Search the model in [`crate::own_charge`]. Of the settings below, it reads only `missing`.
    pub own_charge: Option<OwnChargeSettings>,
    /// Search this model. Of the settings below, it reads only `missing`.
    pub own_payment: Option<PaymentModel>,
    /// At most [`crate::state::WORKERS`].
    pub workers: u8,
    /// Requests that may still arrive although their sender has stopped waiting; at most
    /// [`crate::state::ABANDONED_MAX`].
    pub abandoned_max: u8,
    pub keys: KeyRetention,
    /// The provider keeps declines: the same key gives the same decline again.
    pub sticky: bool,
    /// Charges can be looked up at the provider.
    pub look_up: bool,
    /// The gate may state SOLE_SEND as the reason why a decline is final.
    pub sole_send: bool,
    /// Charges go through single-use objects, which may be cancelled while they are unpaid.
    pub objects: bool,
    /// The provider may forget which object a create key made, and make another one.
    pub creates_forgotten: bool,
    /// The provider may answer a creation or a confirmation with status 500, and repeats that for
    /// its key. It may still carry the confirmation out. Gates end such an attempt early.
    pub server_errors: bool,
    /// A request may arrive at any later moment, even after `in_flight_max`.
    pub late_sends: bool,
    /// Gates may restart under their lease and forget which requests they sent.
    pub restarts: bool,
    /// Two gates may work under one lease.
    pub second_gates: bool,
    /// Operators resolve and requeue, directly after they have looked at the provider's books.
    pub operators: bool,
    /// Operators may resolve long after they have looked.
    pub slow_operators: bool,
    /// One backup may be taken at any moment and restored once.
    pub restore: bool,
    /// A restored ledger issues no key that it issued before the restore.
    pub new_keys_after_restore: bool,
    /// Before AllowCharges the operator cancels every object that can still be confirmed and that
    /// the ledger does not know.
    pub leftovers_cancelled: bool,
    /// ClusterTime may stand still for any length of time, as while the cluster is down.
    pub standstill: bool,
    /// Wall time may be wrong by any amount.
    pub wall_wrong: bool,
    pub missing: MissingRules,
    /// REVIEW must be reachable; otherwise the search would prove nothing about it.
    pub review_reachable: bool,
}

impl SearchConfig {
    /// Whether this search keeps the rule.
    #[must_use]
    pub const fn has(&self, rule: Rule) -> bool {
        !self.missing.has(rule)
    }

    /// Whether ClusterTime can be behind true time: it stood still, or a restore set it back.
    #[must_use]
    pub const fn cluster_lags(&self) -> bool {
        self.standstill || self.restore
    }

    /// Whether the wall clock prevents a send after `not_after`: it is checked, and it is correct.
    #[must_use]
    pub const fn wall_forbids(&self) -> bool {
        self.has(Rule::NotAfterInWallTime) && !self.wall_wrong
    }

    /// Whether no rule of this search depends on time.
    #[must_use]
    pub const fn timeless(&self) -> bool {
        !self.has(Rule::GateKeepsNotAfter)
            && !self.has(Rule::LookUpAfterDrain)
            && !self.has(Rule::ResolveAfterDrain)
            && self.late_sends
            && self.look_up
            && !matches!(self.keys, KeyRetention::UntilDrained)
            && !self.restore
    }

    /// Whether a rule depends on who opened an attempt and whether it was taken over.
    #[must_use]
    pub const fn counts_senders(&self) -> bool {
        let old_keys = self.restore && !self.new_keys_after_restore;
        matches!(self.keys, KeyRetention::Ignored)
            || (self.sole_send && !self.objects && (!self.sticky || old_keys))
    }
}
