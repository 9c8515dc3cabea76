//! Names the safety rules that a test build can switch off, one at a time, to check that the
//! simulation notices.
//!
//! `rule!(LeaseCheckedBeforeSend)` is the constant `true` in every build that is shipped. In a
//! build with the feature `sabotage` it is `false` while that rule is switched off. Nothing else
//! changes: invariants, assertions and comparisons of replicas stay in place, and one of them must
//! fail.
//!
//! No manifest enables the feature, and it does not compile without debug assertions.
//!
//! The switch is a global variable, the one exception to "the ledger is pure". It is set before a
//! run and not changed within one, so runs stay repeatable. A parameter would have to pass through
//! every call of the product in every build.

#[cfg(all(feature = "sabotage", not(debug_assertions)))]
compile_error!(
    "the feature `sabotage` switches off rules that protect money: only for builds with debug assertions"
);

/// True if the named rule is in force, which it always is in a build without the feature
/// `sabotage`.
#[cfg(not(feature = "sabotage"))]
#[macro_export]
macro_rules! rule {
    ($rule:ident) => {
        true
    };
}

/// True if the named rule is in force: false while a test has switched it off.
#[cfg(feature = "sabotage")]
#[macro_export]
macro_rules! rule {
    ($rule:ident) => {
        $crate::rules::holds($crate::rules::Rule::$rule)
    };
}

#[cfg(feature = "sabotage")]
pub use switch::{Rule, UnknownRule, holds, set_replica, switch_all_on, switch_off};

#[cfg(feature = "sabotage")]
mod switch {
    use std::cell::Cell;
    use std::fmt;
    use std::str::FromStr;
    use std::sync::atomic::{AtomicUsize, Ordering};

    macro_rules! rules {
        ($($(#[$doc:meta])+ $rule:ident,)+) => {
            /// A rule that can be switched off. Its name is the same in code and on the command
            /// line.
            #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
            pub enum Rule {
                $($(#[$doc])+ $rule,)+
            }

            impl Rule {
                pub const ALL: &[Rule] = &[$(Rule::$rule,)+];

                #[must_use]
                pub fn name(self) -> &'static str {
                    match self {
                        $(Rule::$rule => stringify!($rule),)+
                    }
                }
            }
        };
    }

    rules! {
        // The ledger: tokens and attempts.
        /// SettleCharge refuses every fencing token but the current one.
        TokenCheckedAtSettle,
        /// BeginCharge and AttachProviderObject refuse every fencing token but the current one.
        TokenCheckedAtBegin,
        /// A decline needs the current token like every other outcome.
        StaleDeclineRefused,
        /// BeginCharge on an invoice with an open attempt continues that attempt with the same
        /// idempotency key.
        TakeOverKeepsKey,
        /// A second BeginCharge marks the attempt as taken over even if the token is the same. The
        /// gate may have restarted, so it cannot know that it sent only one request.
        RepeatedBeginIsTakeOver,
        /// A look-up that found nothing is dated by the grant of the current lease, not by its
        /// report.
        LookUpDatedByLeaseGrant,
        /// A look-up that found nothing ends an attempt only after every request with its key has
        /// expired.
        EarlyLookUpProvesNothing,
        /// A command on an archived invoice gets the invoice's record. An archived invoice is never
        /// taken for a new one.
        ArchivedInvoicesKnown,
        /// The first provider object attached to an invoice stays; later ones are not recorded.
        FirstObjectStays,
        /// RequeueInvoice is refused while an attempt is open or closing.
        RequeueWaitsForAttempt,
        /// An attempt that is open when its lease ends stays open, and the invoice is IN_DOUBT.
        OpenAttemptSurvivesLease,
        /// After a restore, BeginCharge is refused until an operator calls AllowCharges.
        RestoreForbidsCharges,
        /// After a restore, new tokens are far above every token that was granted since the backup.
        RestoreSkipsTokens,
        /// A cluster that finds a later restore of its ledger at a member's address grants no
        /// lease.
        ReplacedClusterStops,
        /// After a restore, a key may have been used before, so a decline under it is not final.
        RestoreDistrustsDeclines,
        /// A decline that claims "no provider object" is final only if the ledger has recorded
        /// none.
        NoObjectComparedWithLedger,
        /// No request is sent for an attempt that an operator has withdrawn.
        WithdrawnAttemptNeverSent,
        /// After a restore, no lease is granted until the longest TTL has passed.
        RestoreDelaysLeases,
        /// An own attempt gets a second holder only if its callers state that the provider honours
        /// keys.
        OwnAttemptSentOnce,

        // The ledger: own payments.
        /// A look-up that finds nothing does not end a pending payment.
        OnlyOutcomeEndsPending,
        /// A payment that is pending after the end of its attempt blocks attempts and retries.
        PresentedAgainBlocks,
        /// News belongs to the attempt of its payment or reference, and never to the newest one.
        NewsNamesItsPayment,
        /// A failure that may be a repeat does not end a payment that was presented again.
        OldFailureEndsNothing,
        /// A failure does not end an attempt of which another holder may still charge.
        FailureWaitsForOtherHolders,
        /// The failure of a payment that has succeeded is a question.
        FailureOfPaidIsQuestion,
        /// The success of a payment that was returned or struck is a question.
        SuccessAfterReturnIsQuestion,
        /// Returned money is charged again only after a retry.
        ReturnWaitsForRetry,
        /// A return or a refund that is reversed no longer counts.
        ReversalCounts,
        /// Of a return and its reversal, the one with the later date decides.
        DatesOrderReversals,
        /// A further id of an attempt's payment is a question.
        SecondIdIsQuestion,
        /// News under a second id counts for the payment that a person has joined it to.
        JoinedIdsAreOnePayment,
        /// Money that goes back under a struck id is a question.
        ReturnOfStruckPaymentIsQuestion,
        /// A typed return or refund and the provider's news of the same amount are a question.
        TypedTwinIsQuestion,
        /// The first Begin sees the news that has come before it.
        EarlyNewsCounts,
        /// A return or a refund that the ledger cannot record lists its invoice.
        UnrecordedNewsIsListed,
        /// A failure that forbids further attempts does so also if only a look-up or news has it.
        NeverIsKept,
        /// During a provider's outage, the leader lets only probes open an attempt.
        OutageWithholdsAttempts,
        /// Only a caller that sends the same text continues an attempt or looks it up.
        SameSettingContinues,
        /// With honoured keys, the next permission after "not sent" has the same key.
        NotSentKeepsKey,
        /// A key that was kept after "not sent" is looked up before its invoice is closed.
        KeptKeyIsLookedUp,
        /// "No payment" counts only if the time in flight was over before the look-up began.
        LookUpWaitsForFlight,
        /// "No payment" counts only if each holder has reported that its function has ended.
        LookUpWaitsForHolders,
        /// The answer of a look-up counts only for the state in which it was asked.
        AnswerCountsForItsState,
        /// A failure that does not name the pending payment counts only as "no payment".
        OtherFailureIsNoPayment,
        /// The longer of two stated times in flight holds.
        LongerTimeInFlightHolds,
        /// The third attempt in a row that a look-up ends is the last.
        LostAttemptsAreLimited,
        /// A caller with a look-up gets a permission only after a fresh answer.
        LookUpComesFirst,
        /// The key of a request that was reported as not sent is looked up before the next one.
        UnsentKeyIsAskedAbout,
        /// A reference that the provider knows is never issued, and the next one is looked up.
        KnownReferenceIsUsedUp,
        /// An answer is fresh only under the leader that has asked for it.
        AnswerIsOfOneLeader,
        /// An answer that has taken more than five minutes gives no permission.
        AnswerMustBeFresh,
        /// The statuses of a list count by their rank and their dates, and not by their order.
        ListIsRanked,
        /// A look-up's undated success of a known payment changes nothing.
        UndatedSuccessIsNoNews,
        /// A payment with a reference that the ledger has not issued is a sign of lost entries.
        LostEntriesAreShown,
        /// While a provider has no proof, a holder that has made a payment looks it up.
        PaymentAsksForProof,
        /// "No payment" counts only from a look-up that has found a payment.
        LookUpNeedsProof,
        /// Only a caller that names an attempt's provider continues it, or ends it by "no payment".
        CallerNamesProvider,
        /// A look-up checks each new payment once.
        PaymentIsChecked,
        /// A check that misses its payment withdraws the proof.
        MissWithdrawsProof,
        /// A payment that a look-up finds without a reference is a question, unless it states the
        /// customer, the currency and the amount due.
        OtherPaymentMustBeStated,
        /// An unknown outcome never says that its request is over.
        UnknownEndsNoHolder,
        /// A holder that has reported its end leaves room for another one.
        EndedHolderLeavesRoom,
        /// A Begin that was refused or given back gets no permission later.
        RefusalUsesUpRequest,
        /// A holder that has reported the end of its function needs no confirmation by a person.
        EndedHolderNeedsNoPerson,
        /// After a correction of the customer or the currency, no earlier key is sent again.
        NewPayerGetsNewKey,
        /// A second presentation that a look-up confirms forgets the date of the first.
        ConfirmedDebitHasNoDate,
        /// Two entries that may be one payment show no sum to refund before an operator's answer.
        NoRefundOfPaymentInQuestion,

        // The ledger: an application's changes of its invoice.
        /// A Begin with a lower version than the highest gets no permission, and corrects nothing.
        LowerVersionIsOutdated,
        /// A paid invoice is listed if its highest version has another debt, or a sum is open.
        PaidInvoiceChangeIsListed,
        /// An application's cancellation holds for an invoice that no Begin has stated yet.
        EarlyCancellationHolds,
        /// Each id of an application's retry counts once.
        RetryCountsOnce,

        // The ledger: leases, sessions, waiters and repeated requests.
        /// ReleaseLease ends the lease only if it presents the current token.
        TokenCheckedAtRelease,
        /// A repeated AcquireLease is not answered with a lease that has ended since.
        RepeatedAcquireChecksLease,
        /// A repeated claim gets the reply to the first one and claims nothing more.
        RepeatedClaimGetsSameReply,
        /// Waiters for a lease get it in the order in which they came.
        FirstWaiterServedFirst,
        /// A wait that is repeated after its connection broke returns to its place in the queue.
        RepeatedWaitGoesOn,
        /// A waiter without a session leaves the queue when its request is not repeated for a TTL.
        GoneWaitersLeaveQueue,
        /// A snapshot contains the waiters.
        SnapshotKeepsWaiters,
        /// Every grant of a lease is written to the audit log. Switched off on node 2 only, so that
        /// the replicas differ.
        EveryGrantAudited,

        // Time.
        /// A log entry's time is the leader's base plus the time elapsed since, never the last
        /// entry's time plus that.
        ElapsedAddedToBase,
        /// A leader takes its base time once, from the first entry of its own that is applied.
        BaseTakenOncePerLeadership,
        /// ClusterTime advances before keep-alives of the same batch extend their sessions.
        TimeAdvancesBeforeKeepAlives,
        /// A session ends at its deadline, not a second earlier.
        SessionsLastTheirTtl,
        /// The wall clock limits how long a key may be sent, because ClusterTime stands still while
        /// the cluster is down.
        WallClockLimitsKeyToo,
        /// The client counts a lease's TTL from when it sent the request, not from when the reply
        /// arrived.
        TtlCountedFromRequest,
        /// A read counts the time left of a lease from now, not from the last log entry.
        TimeLeftCountedFromNow,
        /// A node checks that a lease still stands before it reports a grant after a wait.
        LateGrantChecked,
        /// The client asks the cluster whether a lease that its holder watches still stands.
        HolderChecksLease,

        // Consensus and disk.
        /// A leader confirms with a quorum that it still leads before it answers a read.
        LeadershipConfirmedBeforeRead,
        /// A node that hears no majority ends its waits and open calls.
        CutOffNodeEndsCalls,
        /// Only a node of the endpoints' cluster accepts a call to an address that a client
        /// learned.
        ClientStaysWithCluster,
        /// A vote is written to disk before it is sent.
        VotePersisted,
        /// A log entry is acknowledged after it is durable.
        FlushedBeforeAcknowledged,
        /// A node stops when its disk refuses a write or a sync.
        FailedWriteStopsNode,
        /// At the start, the log and the vote are compared with the `high` file, which holds the
        /// log's high-water mark.
        LogComparedWithHighFile,
        /// A snapshot is synced before it counts.
        SnapshotSynced,
        /// The log is purged up to the last snapshot and no further.
        PurgeEndsAtSnapshot,

        // The gate.
        /// The gate sends no request after the time until which its idempotency key may be sent.
        KeyAgeCheckedBeforeSend,
        /// The gate sends no request after it has lost the lease.
        LeaseCheckedBeforeSend,
        /// A request without an answer is not reported as a decline.
        SilenceIsNoDecline,
        /// The gate reports SOLE_SEND only if it sent exactly one request with this key.
        SendsCountedForSoleSend,
        /// SettleCharge is repeated with the same idempotency key after its answer was lost.
        SettleRetryKeepsKey,
        /// Before the first request, the gate asks the provider whether the invoice was charged
        /// before.
        EarlierPaymentsChecked,
        /// The gate cancels an unconfirmed provider object that another ledger created for the
        /// invoice.
        OtherLedgersObjectCancelled,
        /// A look-up that found nothing proves nothing where the provider may complete a charge
        /// later.
        NothingFoundMayCompleteLater,

        // Bugs that the simulation has found.
        /// No due date or deadline is counted from a wall clock that has jumped ahead since the
        /// nodes last compared their clocks.
        WallJumpNotTrusted,
        /// If half of the wall clocks say one time and half another, either may be right. Their
        /// mean is not taken for an agreed time.
        SplitWallClocksBothCount,
        /// A saved committed index counts only if the log has that entry.
        CommittedComparedWithLog,
        /// A leader stops when it cannot read the snapshot that another node needs.
        UnreadableSnapshotStopsNode,
        /// The gate calls a decline STICKY only if the attempt's terms in the ledger say so too.
        StickyNeedsLedgerTerms,

        // Balances, in the ledger.
        /// An attempt begins only for exactly the amount that is due.
        ChargeIsWhatIsDue,
        /// A change of what is due withdraws the open attempt, and closes its provider object.
        ChangedAmountWithdrawsAttempt,
        /// A provider object that its invoice no longer needs is listed for cancellation.
        ClosedInvoiceClosesObject,
        /// A refund does not raise what is due.
        RefundIsNotOwedAgain,
        /// What the bank took back has not paid the invoice.
        DisputeIsOwedAgain,
        /// An invoice that was paid too much is in REVIEW.
        OverpaymentReviewed,
        /// A payment puts its invoice into REVIEW if the row's amount may or may not have been
        /// lowered by it.
        UncountedPaymentReviewed,
        /// A payment that the table has subtracted is not subtracted from the row's amount again.
        CountedPaymentNotSubtractedAgain,
        /// A ledger that has charged real money refuses new attempts in test mode.
        LiveLedgerRefusesTests,
        /// A table's invoice goes only to workers that read this table.
        ClaimsFollowSource,
        /// An unresolved attempt goes only to workers of its provider account.
        ClaimsFollowAccount,

        // Balances, in the gate and the worker.
        /// A webhook about another program's payment of an invoice is recorded.
        OutsidePaymentsRecorded,
        /// The search before a charge counts a payment that was refunded.
        RefundedPaymentCounts,
        /// A 3-D Secure challenge that the customer has left is cancelled after a deadline.
        ChallengeHasDeadline,
        /// An object of the payer's former customer is cancelled and replaced.
        NewCustomerGetsNewObject,
        /// The worker reports a row that was closed or lowered, also if its invoice is not due.
        RowChangesReported,
        /// After a restore, a worker changes nothing until charges are allowed.
        WorkerWaitsForAllowCharges,
        /// After a restore, the payments of invoices that the backup lacks are recorded too.
        RestoreAdoptsUnknownInvoices,
        /// Of an excess on a row with a total, only the provider's payments are named for a refund.
        OnlySureExcessRefunded,
        /// A higher total, or less other money, waits for an operator.
        HigherTotalAsked,
        /// A worker charges a row with a total only if it asks for exactly the amount due.
        BooksMustAgree,
        /// A row without a total is charged only while its history is plain.
        OnlyPlainHistoryRuns,
        /// An excess on a row without a total has no sum to refund.
        NoRefundWithoutTotal,
        /// After a restore, the rows whose attempts were used up since the backup are submitted
        /// again.
        RestoreSubmitsLostFailures,
        /// An invoice is not charged while the provider shows that a restore has lost a change of
        /// it.
        LostChangeReviewed,
        /// A request for another amount, currency or customer than the invoice's gets no attempt.
        RequestComparedWithInvoice,
        /// A request for a declined payment method gets no attempt before the schedule allows one.
        RequestGetsRecordedDecline,
        /// A repeated request does not charge an invoice whose payment has gone back.
        RequestLeavesLossToOperator,
        /// No worker retries an invoice whose application retries by itself.
        CallerRetriesAlone,
        /// A customer gets the secret of an object only after the ledger has recorded that object.
        ObjectRecordedBeforeSecret,
        /// The gate reports a customer's object as cancelled only after the provider has cancelled
        /// it.
        CustomerObjectCancelledAtProvider,

        /// A FAILED invoice is FAILED again after a customer attempt without a payment.
        EarlierStateReturnsAfterCustomer,

        // Debts.
        /// An application's correction counts only if it names the present revision.
        CorrectionNamesRevision,
        /// An entry for an unknown id waits for its debt.
        MoneyWaitsForDebt,
        /// The difference between a debt and our own payment from before a restore is never
        /// charged.
        GapNeverCharged,
        /// A source cannot report the invoice of another source.
        SourceKeepsItsInvoices,
        /// A payment that may be meant for other invoices too puts them into REVIEW.
        SharedPaymentReviewed,
        /// An attempt that an application asks for ahead of the retry schedule uses up no retry.
        RequestsSpareSchedule,
        /// The decline of a withdrawn attempt decides about the next attempt.
        WithdrawnDeclineCounts,

        // Customers.
        /// A worker sends no method on its own after a lost dispute or a condemning decline.
        BlockedMethodNotSent,
        /// A row waits for an operator while a void row of its customer still has money.
        VoidRowStopsCopy,
    }

    #[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
    #[error("no rule is called {0}")]
    pub struct UnknownRule(String);

    impl FromStr for Rule {
        type Err = UnknownRule;

        fn from_str(name: &str) -> Result<Self, UnknownRule> {
            let found = Self::ALL.iter().find(|rule| rule.name() == name);
            found.copied().ok_or_else(|| UnknownRule(name.to_owned()))
        }
    }

    impl fmt::Display for Rule {
        fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str(self.name())
        }
    }

    const NONE: usize = usize::MAX;
    static SWITCHED_OFF: AtomicUsize = AtomicUsize::new(NONE);

    thread_local! {
        static REPLICA: Cell<u64> = const { Cell::new(0) };
    }

    /// Switches this rule off in the whole process, and every other rule on. Call it before a run,
    /// not within one.
    pub fn switch_off(rule: Rule) {
        SWITCHED_OFF.store(rule as usize, Ordering::SeqCst);
    }

    /// Switches every rule on again, for tests that share a process.
    pub fn switch_all_on() {
        SWITCHED_OFF.store(NONE, Ordering::SeqCst);
    }

    /// Whether the rule is in force, which it is unless [`switch_off`] has named it.
    /// `EveryGrantAudited` is off only on a thread that applies log entries for node 2.
    #[must_use]
    pub fn holds(rule: Rule) -> bool {
        let elsewhere = rule == Rule::EveryGrantAudited && REPLICA.get() != 2;
        elsewhere || SWITCHED_OFF.load(Ordering::SeqCst) != rule as usize
    }

    /// Sets the node for which this thread applies log entries. Only [`holds`] reads it.
    pub fn set_replica(node: u64) {
        REPLICA.set(node);
    }
}
