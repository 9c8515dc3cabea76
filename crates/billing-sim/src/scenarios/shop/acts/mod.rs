//! What customers, the shop, banks and operators do. Each such action is an *act*. A *chore* is a
//! later consequence of one, such as booking a payment. A *debt* is passed as its index in
//! `Shop::debts`.
//!
//! A debt's `Way` is how it reaches the ledger. Its *standing*, or `truth`, is its true sums,
//! regardless of the ledger's view. Its *ending* puts those beside its invoice for the final
//! checks. `gifts` are refunds beyond any overpayment. `price_least` is the lowest price that
//! billingd may go by. To *mend* a worker is to restart it with the correct configuration. `VISIT`
//! is the time that workers need to scan and charge after the clock has skipped ahead.

mod payers;
mod rows;
mod wrong;

use anyhow::Result;
use billing_client::v1::EntryKind;
use billing_core::{AttemptNumber, AuditEvent};
use tokio::sync::oneshot;

use self::rows::{book, close_row};
use super::advice::OperatorSession;
use super::books::{Payment, text};
use super::collection::{self, Collector};
use super::debt::{Share, Statement, Way, is_stated};
use super::methods::{DEBIT, POOR};
use super::mistakes::OpenMistake;
use super::operator::Request;
use super::recovery::restore_cluster;
use super::state::{Shop, VISIT};
use super::worker_setup::SecondWorker;
use crate::machines::webhook_sender::NEEDS_AUTHENTICATION;

use crate::profile::DAY;
use crate::scenarios::restore::take_scheduled_backup;
use crate::scenarios::steps::until_done;

/// What customers enter in a payment form.
const IN_FORM: [&str; 6] = [
    "pm_card_visa",
    "pm_card_visa",
    POOR,
    NEEDS_AUTHENTICATION,
    DEBIT,
    "pm_usBankAccount_insufficientFunds",
];
/// Amounts are multiples of this.
pub const DOLLAR: u64 = 100;

/// Declares the enum together with the list of its variants.
macro_rules! acts {
    ($($(#[$doc:meta])* $act:ident,)*) => {
        /// The trace contains the names.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum Act { $($(#[$doc])* $act,)* }

        pub const ALL: &[Act] = &[$(Act::$act,)*];
    };
}

acts! {
    /// The customer pays on the shop's own page. The shop books that later.
    PayOnPage,
    PayPartOnPage,
    /// The customer sends a bank transfer. The shop or the operator books it later.
    Transfer,
    TransferPart,
    /// The customer passes 3-D Secure on a declined payment of billingd.
    CompleteChallenge,
    AbandonChallenge,
    /// The customer saves a payment method that works.
    ChangeCard,
    ExpireCard,
    /// The customer reports the card as stolen.
    LoseCard,
    /// The customer removes the card at the provider.
    RemoveCard,
    /// The shop deletes the customer at the provider.
    DeleteCustomer,
    /// The shop bills the customer a second time, as in the next month.
    BillAgain,
    /// The shop raises an unpaid row.
    LateFee,
    /// The shop voids a paid row, and issues it again under a new number.
    Reissue,
    /// The workers of the invoice exit, and the operator notices that only days later.
    StopWorker,
    /// The customer gets a new id at the provider, with a card that works.
    NewCustomer,
    Void,
    Delete,
    /// The shop lowers the row, or the operator records a credit note.
    Lower,
    /// The shop opens a void row again, or the operator requeues a cancelled invoice.
    Reopen,
    /// The shop refunds the overpayment, or else a whole payment.
    Refund,
    RefundPart,
    RestoreDatabase,
    ReturnDebit,
    LoseDispute,
    LosePartDispute,
    WinDispute,
    /// The operator records a transfer at once, also for an invoice of the table.
    MarkPaid,
    Cancel,
    Retry,
    ForceRelease,
    Reconcile,
    /// The operator starts a worker with a test key and a copy of the table, on the live cluster.
    Rehearse,
    StartWithoutSource,
    /// All disks are lost, and the operator restores the last backup.
    RestoreBackup,
    /// The application repeats its charge call, as an old job does with every run.
    CallAgain,
    CallWithOtherAmount,
    /// The application gets a payment form. The customer may use it, now or much later.
    PayNow,
    /// The customer confirms in a form, which may be an old one.
    PayInForm,
    /// The customer presses "try again", and the application skips the wait after the decline.
    TryAgain,
    /// The application or a file names a higher amount under the same id.
    AddFee,
    Discount,
    /// A copy of the application's first correction arrives.
    LateCorrection,
    /// One payment on the shop's page pays both invoices of a customer, and names the other one.
    PayBoth,
    PayBothListed,
    /// The application calls for an invoice of the table.
    CallForRow,
    ReportFromOtherTable,
    /// As `RestoreBackup`, but the operator repeats some requests late, or only when billingd asks.
    RestoreInHaste,
    /// The operator takes all next steps now, and not only when the shop closes.
    FollowAdvice,
    /// This and the next acts are mistakes of the operator, who mends each as a chore.
    WrongTransfer,
    WrongMarkPaid,
    WrongAmount,
    WrongCreditNote,
    WrongSplit,
    WrongStrike,
    WrongCancel,
    WrongKeep,
}

impl Act {
    fn is_of_the_whole_shop(self) -> bool {
        matches!(
            self,
            Act::RestoreDatabase
                | Act::Reconcile
                | Act::Rehearse
                | Act::StartWithoutSource
                | Act::StopWorker
                | Act::RestoreBackup
                | Act::RestoreInHaste
                | Act::FollowAdvice
        )
    }

    fn changes_only_method(self) -> bool {
        matches!(
            self,
            Act::ChangeCard | Act::ExpireCard | Act::LoseCard | Act::RemoveCard
        )
    }

    /// Whether the customer pays on the shop's page, which needs the customer at the provider.
    fn pays_on_page(self) -> bool {
        matches!(self, Act::PayOnPage | Act::PayPartOnPage)
    }

    /// Whether the application or the operator relies on what billingd shows of the invoice. While
    /// a mistake stands, that is wrong.
    fn relies_on_invoice(self) -> bool {
        matches!(
            self,
            Act::ChangeCard
                | Act::NewCustomer
                | Act::BillAgain
                | Act::Reissue
                | Act::Reopen
                | Act::MarkPaid
                | Act::Cancel
                | Act::Retry
                | Act::CallAgain
                | Act::CallWithOtherAmount
                | Act::PayNow
                | Act::TryAgain
                | Act::AddFee
                | Act::Discount
                | Act::LateCorrection
                | Act::PayBoth
                | Act::PayBothListed
                | Act::CallForRow
        )
    }
}

/// The acts that use the HTTP API. They are drawn a second time, so that they are frequent in some
/// runs.
pub const OF_APPLICATION: &[Act] = &[Act::CallAgain, Act::PayNow, Act::PayNow, Act::PayInForm];

/// What follows an act, hours or days later.
enum FollowUp {
    /// The shop notices a payment on its page, or a change of it.
    BookPayment {
        debt: usize,
        id: String,
    },
    BookTransfer {
        debt: usize,
        reference: String,
    },
    DecideDispute {
        debt: usize,
        id: String,
        status: &'static str,
    },
    MendSecondWorker,
    NoticeStoppedWorker,
    NoticeMistake,
    FirstCall {
        debt: usize,
    },
    UseForm {
        debt: usize,
    },
}

/// A backup of the cluster. It contains at least the operator's first `requests` requests.
struct Backup<T> {
    file: T,
    requests: usize,
}

/// The shop, its customers, their banks and the operator: every actor but billingd.
#[derive(Default)]
pub struct OutsideActors {
    /// What is due on an invoice may change to a part of it.
    amounts_change: bool,
    chores: Vec<FollowUp>,
    backup: Option<Backup<Vec<u8>>>,
    next_backup: Option<Backup<oneshot::Receiver<Option<Vec<u8>>>>>,
    restores: u8,
    /// Numbers the transfers and credit notes.
    papers: u64,
    /// The payments for two invoices. Only the operator refunds them, and no bank takes them back.
    for_both: Vec<String>,
    /// The operator makes one mistake at a time.
    mistake: Option<OpenMistake>,
}

impl OutsideActors {
    /// Creates the actors. `acts` only tells them whether amounts can change in this run. If so,
    /// the operator records each bank transfer with its amount.
    pub fn new(acts: &[Act]) -> OutsideActors {
        let in_part = [
            Act::PayPartOnPage,
            Act::TransferPart,
            Act::Lower,
            Act::LosePartDispute,
            Act::AddFee,
            Act::Discount,
        ];
        OutsideActors {
            amounts_change: acts.iter().any(|act| in_part.contains(act)),
            ..OutsideActors::default()
        }
    }

    /// Queues the application's first charge call for this debt as a chore, so that money can
    /// arrive before it.
    pub fn call_later(&mut self, debt: usize) {
        self.chores.push(FollowUp::FirstCall { debt });
    }

    /// Performs the act on the debt, traces and counts it, and reads the provider's payments again.
    /// An operator's request is only queued. Returns false if the act is impossible now.
    ///
    /// billingd must collect an `undisturbed` debt without an operator. An act that concerns only
    /// this debt clears that flag. From the first database restore on, every act also clears it on
    /// each debt that is in `Shop::lost`, or that billingd charged in its due second.
    pub fn act(&mut self, shop: &mut Shop, act: Act, debt: usize) -> Result<bool> {
        shop.read_books()?;
        self.finish_mending(shop);
        if act.relies_on_invoice() && self.has_mistake(shop, debt) {
            return Ok(false);
        }
        if [Act::FollowAdvice, Act::RestoreBackup, Act::RestoreInHaste].contains(&act) {
            self.mend_now(shop)?;
            self.notice_stopped_workers(shop)?;
        }
        let Some(done) = self.attempt(shop, act, debt) else {
            return Ok(false);
        };
        done?;
        let of_the_whole_shop = act.is_of_the_whole_shop();
        if act.changes_only_method() {
            shop.debts[debt].undisturbed = false;
        } else if !of_the_whole_shop {
            shop.debts[debt].disturb();
        }
        // Only its due date ties a row to a payment that the database has lost. A restore of the
        // ledger loses that date. So does a charge in the due second, where it looks like `now()`.
        if act == Act::RestoreDatabase || shop.counts.get("RestoreDatabase") > Some(&0) {
            for debt in &mut shop.debts {
                let is_charged_at_once = (shop.payments.of(&debt.id))
                    .any(|payment| payment.ours && payment.created_s == debt.due_s);
                if is_charged_at_once || shop.lost.contains(&debt.id) {
                    debt.disturb();
                }
            }
        }
        let invoice = if of_the_whole_shop {
            "-"
        } else {
            &shop.debts[debt].id
        };
        shop.world.note(format_args!("act {act:?} {invoice}"));
        shop.count(&format!("{act:?}"), 1);
        shop.read_books()?;
        Ok(true)
    }

    /// `None`: the act is impossible now.
    fn attempt(&mut self, shop: &mut Shop, act: Act, debt: usize) -> Option<Result<()>> {
        let id = shop.debts[debt].id.clone();
        let way = shop.debts[debt].way;
        let sibling = shop.debts[debt].sibling;
        let truth = shop.standing(debt);
        let unpaid = Some(truth.unpaid()).filter(|unpaid| *unpaid > 0);
        let row_open = match shop.row_open(debt) {
            Ok(open) => open.filter(|open| *open > 0),
            Err(error) => return Some(Err(error)),
        };
        let payment = |wanted: fn(&Payment) -> bool| {
            let among = shop
                .payments
                .of(&id)
                .filter(|payment| wanted(payment) && !self.for_both.contains(&payment.id));
            shop.random.pick(&among.cloned().collect::<Vec<_>>())
        };
        let is_untouched = |payment: &Payment| {
            payment.has_succeeded() && !payment.disputed && payment.refunded == 0
        };
        let mut ask = None;
        let done = match act {
            _ if act.pays_on_page() && shop.debts[debt].is_customer_deleted => return None,
            Act::PayOnPage => self.pay_on_page(shop, debt, unpaid?),
            Act::PayPartOnPage => self.pay_on_page(shop, debt, part_of(shop, unpaid?)?),
            Act::Transfer | Act::TransferPart => {
                let amount = match act {
                    Act::Transfer => unpaid?,
                    _ => part_of(shop, unpaid?)?,
                };
                let reference = self.transfer(shop, debt, amount);
                self.chores.push(FollowUp::BookTransfer { debt, reference });
                Ok(())
            }
            Act::MarkPaid => {
                let reference = self.transfer(shop, debt, unpaid?);
                // Without an amount, the operator vouches for whatever the ledger has as due.
                ask = Some(if self.amounts_change || way == Way::Row {
                    Request::transfer(reference, unpaid?)
                } else {
                    Request::MarkPaid { reference }
                });
                Ok(())
            }
            Act::CompleteChallenge | Act::AbandonChallenge => {
                let intent = payment(|payment| {
                    let asks = payment.needs_authentication || payment.status == "requires_action";
                    payment.ours && payment.is_payable() && asks
                })?;
                challenge(shop, &intent.id, act == Act::CompleteChallenge)
            }
            Act::ChangeCard => payers::change_card(shop, debt)?,
            Act::ExpireCard | Act::LoseCard | Act::RemoveCard => {
                payers::spoil_card(shop, debt, act)?
            }
            Act::DeleteCustomer => payers::delete_customer(shop, debt)?,
            Act::NewCustomer => payers::new_customer(shop, debt)?,
            Act::BillAgain => payers::bill_again(shop, debt)?,
            Act::LateFee => rows::add_late_fee(shop, debt, row_open?)?,
            Act::Reissue => self.reissue(shop, debt)?,
            Act::StopWorker if shop.lacks_worker(debt) => return None,
            Act::StopWorker => {
                self.chores.push(FollowUp::NoticeStoppedWorker);
                shop.stop_workers(debt)
            }
            Act::CallAgain | Act::CallWithOtherAmount | Act::TryAgain if way != Way::Api => {
                return None;
            }
            Act::CallForRow | Act::ReportFromOtherTable
                if row_open.is_none() || !is_stated(shop.world.records(), &id) =>
            {
                return None;
            }
            Act::CallAgain | Act::CallForRow => call(shop, debt, 0, None),
            Act::ReportFromOtherTable => {
                ask = Some(Request::ReportFromOtherTable(shop.invoice(debt)));
                Ok(())
            }
            Act::TryAgain => {
                let last = shop
                    .world
                    .records()
                    .iter()
                    .filter(|record| record.is_of(&id))
                    .filter_map(|record| record.record.key.as_ref())
                    .next_back()?;
                call(shop, debt, 0, Some(last.number))
            }
            Act::AddFee | Act::Discount => {
                let mut next = shop.debts[debt].statement().clone();
                let change = part_of(shop, unpaid?.min(next.amount))?;
                match act {
                    Act::AddFee => next.amount += change,
                    _ => next.amount -= change,
                }
                correct(shop, debt, next)?
            }
            Act::LateCorrection => {
                let first = shop.application.corrections.get(&debt)?.clone();
                shop.application.state(shop.world, debt, &id, first)
            }
            Act::PayBoth | Act::PayBothListed => {
                self.pay_both(shop, sibling?, debt, act == Act::PayBothListed)?
            }
            Act::FollowAdvice => follow_advice(shop),
            Act::WrongTransfer
            | Act::WrongMarkPaid
            | Act::WrongAmount
            | Act::WrongCreditNote
            | Act::WrongSplit
            | Act::WrongStrike
            | Act::WrongCancel
            | Act::WrongKeep => self.make_mistake(shop, act, debt)?,
            Act::CallWithOtherAmount => {
                // As the first call, it would be the invoice.
                shop.world.records().iter().find(|seen| {
                    seen.is_of(&id) && seen.record.what == AuditEvent::ChargeRequested
                })?;
                call(shop, debt, 1, None)
            }
            Act::PayNow => {
                self.chores.push(FollowUp::UseForm { debt });
                shop.application
                    .pay_now(shop.world, debt, &shop.debts[debt])
            }
            Act::PayInForm => pay_in_form(shop, debt, shop.random.one_of(&IN_FORM))?,
            Act::Void | Act::Delete => {
                row_open?;
                close_row(shop, debt, act == Act::Delete)
            }
            Act::Lower if way != Way::Row => {
                let amount = part_of(shop, unpaid?)?;
                self.papers += 1;
                let id = format!("credit-{}", self.papers);
                let kind = EntryKind::CreditNote;
                shop.debts[debt].credit_notes.insert(id.clone(), amount);
                ask = Some(Request::Record { id, kind, amount });
                Ok(())
            }
            Act::Lower => {
                shop.debts[debt].total -= part_of(shop, row_open?)?;
                shop.publish(debt)
            }
            Act::Reopen if shop.debts[debt].was_reissued => return None,
            Act::Reopen if truth.cancelled => {
                // A worker with a source says that the application must repeat its call.
                shop.debts[debt].needs_call |= way == Way::Api && shop.table.is_some();
                ask = Some(Request::Requeue);
                Ok(())
            }
            Act::Reopen => {
                shop.debts[debt].closed_with.take()?;
                shop.publish(debt)
            }
            Act::Refund | Act::RefundPart => {
                let payment = payment(is_untouched)?;
                let amount = match truth.excess_over(truth.price) {
                    _ if act == Act::RefundPart => part_of(shop, payment.amount)?,
                    0 => payment.amount,
                    excess => excess.min(payment.amount),
                };
                let gift = amount.saturating_sub(truth.excess_over(truth.price_least));
                refund(shop, debt, &payment.id, amount, gift)
            }
            Act::RestoreDatabase => match shop.table.as_mut()?.restore() {
                Ok(false) => return None,
                restored => restored.map(drop),
            },
            Act::ReturnDebit => {
                let debit = payment(is_untouched).filter(|payment| payment.by_debit)?;
                self.decide_dispute(shop, debt, debit.id, "lost")
            }
            Act::LoseDispute | Act::LosePartDispute | Act::WinDispute => {
                let Payment { id, amount, .. } = payment(is_untouched)?;
                let amount = match act {
                    Act::LosePartDispute => part_of(shop, amount)?,
                    _ => amount,
                };
                let status = if act == Act::WinDispute {
                    "won"
                } else {
                    "lost"
                };
                let form = format!("status=under_review&amount={amount}");
                let opened = post(shop, &format!("/_config/return/{id}"), &form);
                self.chores
                    .push(FollowUp::DecideDispute { debt, id, status });
                opened
            }
            Act::Cancel | Act::Retry | Act::ForceRelease => {
                ask = Some(match act {
                    Act::Cancel => unpaid.map(|_| Request::Cancel)?,
                    Act::Retry => Request::Retry,
                    _ => Request::ForceRelease,
                });
                Ok(())
            }
            // Faults may end it early. The reconciliation at the end must succeed.
            Act::Reconcile => shop.start_reconcile(shop.debts[debt].seller).map(drop),
            Act::Rehearse => {
                // A ledger cannot know that it is live before its first live attempt.
                shop.world
                    .records()
                    .iter()
                    .find(|seen| seen.record.what == AuditEvent::Begun)?;
                self.chores.push(FollowUp::MendSecondWorker);
                shop.start_second_worker(SecondWorker::WithTestKey)
            }
            Act::StartWithoutSource => {
                shop.table.as_ref()?;
                self.chores.push(FollowUp::MendSecondWorker);
                shop.start_second_worker(SecondWorker::WithoutSource)
            }
            Act::RestoreBackup | Act::RestoreInHaste => {
                self.fetch_backup();
                // A restore takes long, so a run has one at most.
                let backup = self.backup.take().filter(|_| self.restores == 0)?;
                self.restores += 1;
                restore_cluster(
                    shop,
                    &backup.file,
                    backup.requests,
                    act == Act::RestoreInHaste,
                )
            }
        };
        // A closed invoice takes no share, so the whole excess goes back to the customer.
        if matches!(act, Act::Void | Act::Delete | Act::Cancel) {
            shop.debts[debt].share = None;
        }
        if let Some(request) = ask {
            shop.operator.ask(&id, request);
        }
        Some(done)
    }

    fn pay_on_page(&mut self, shop: &Shop, debt: usize, amount: u64) -> Result<()> {
        let method = shop.random.one_of(&["pm_card_amex", "pm_card_amex", DEBIT]);
        let id = pay(shop, debt, &shop.debts[debt].id, amount, method)?;
        self.chores.push(FollowUp::BookPayment { debt, id });
        Ok(())
    }

    /// `None`: one of the two is not a stated debt that lacks its whole amount.
    fn pay_both(
        &mut self,
        shop: &mut Shop,
        first: usize,
        second: usize,
        is_listed: bool,
    ) -> Option<Result<()>> {
        let whole = |nth: usize| {
            let debt = &shop.debts[nth];
            let is_open = debt.share.is_none() && is_stated(shop.world.records(), &debt.id);
            Some(debt.statement().amount)
                .filter(|amount| is_open && *amount == shop.standing(nth).chargeable())
        };
        let amount = whole(second)?;
        let paid_invoice = shop.debts[first].id.clone();
        let named = if is_listed {
            format!("{paid_invoice},{}", shop.debts[second].id)
        } else {
            paid_invoice.clone()
        };
        let paid = pay(shop, first, &named, whole(first)? + amount, "pm_card_amex");
        Some(paid.map(|payment| {
            self.for_both.push(payment.clone());
            shop.debts[second].share = Some(Share {
                payment,
                paid_invoice,
                amount,
                is_listed,
            });
        }))
    }

    /// Returns the reference.
    fn transfer(&mut self, shop: &mut Shop, debt: usize, amount: u64) -> String {
        self.papers += 1;
        let reference = format!("transfer-{}", self.papers);
        shop.debts[debt].transfers.insert(reference.clone(), amount);
        reference
    }

    fn decide_dispute(&mut self, shop: &Shop, debt: usize, id: String, status: &str) -> Result<()> {
        post(
            shop,
            &format!("/_config/return/{id}"),
            &format!("status={status}"),
        )?;
        let invoice = &shop.debts[debt].id;
        (shop.world).note(format_args!(
            "the dispute about {id} of {invoice} is {status}"
        ));
        if shop.debts[debt].booked.contains(&id) {
            self.chores.push(FollowUp::BookPayment { debt, id });
        }
        Ok(())
    }

    /// If a worker is stopped: ends the faults, checks that billingd lists its invoices, and starts
    /// it.
    fn notice_stopped_workers(&mut self, shop: &mut Shop) -> Result<()> {
        if !shop.workers.is_any_stopped() {
            return Ok(());
        }
        self.mend_now(shop)?;
        let fault_kinds = std::mem::take(&mut shop.fault_kinds);
        shop.end_faults()?;
        collection::check_stopped_workers(shop)?;
        shop.fault_kinds = fault_kinds;
        shop.start_stopped_workers()
    }

    /// Ends the run. Ends the faults and does all chores. Then lets the workers finish, and checks
    /// each debt. The operator answers the questions, and then takes the steps of the other
    /// invoices that need a person, until no step is left. Ends with [`Shop::close`].
    pub fn close(mut self, mut shop: Shop) -> Result<()> {
        shop.fault_kinds.clear();
        shop.end_faults()?;
        self.mend_now(&mut shop)?;
        self.do_chores(&mut shop, true)?;
        while !self.chores.is_empty() {
            shop.skip(4 * DAY, true)?;
            shop.step()?;
            self.do_chores(&mut shop, true)?;
        }
        shop.end_faults()?;
        let mut sitting = OperatorSession::default();
        let mut collector = Collector::new(&shop);
        loop {
            let findings = shop.settle()?;
            for ending in shop.endings(&findings)? {
                ending.check_settled()?;
            }
            collector.check(&mut shop, &findings)?;
            if !sitting.follow(&mut shop, &findings)? && !collector.follow(&mut shop, &findings)? {
                return shop.close(&findings);
            }
        }
    }

    /// Does the pending chores: all of them, or each with a chance of one half. The booking of a
    /// payment that is still processing stays pending.
    pub fn do_chores(&mut self, shop: &mut Shop, all: bool) -> Result<()> {
        for chore in std::mem::take(&mut self.chores) {
            if !all && shop.random.below(2) == 0 {
                self.chores.push(chore);
                continue;
            }
            match chore {
                FollowUp::BookPayment { debt, id } => match shop.payments.find(&id).cloned() {
                    Some(payment) if payment.is_running() => {
                        self.chores.push(FollowUp::BookPayment { debt, id });
                    }
                    payment => drop(book(
                        shop,
                        debt,
                        &id,
                        payment.map_or(0, |payment| payment.paid()),
                    )?),
                },
                FollowUp::BookTransfer { debt, reference } => {
                    let amount = shop.debts[debt].transfers[&reference];
                    if !book(shop, debt, &reference, amount)? {
                        let request = Request::transfer(reference, amount);
                        shop.operator.ask(&shop.debts[debt].id, request);
                    }
                }
                FollowUp::DecideDispute { debt, id, status } => {
                    self.decide_dispute(shop, debt, id, status)?;
                }
                FollowUp::UseForm { debt } => {
                    pay_in_form(shop, debt, shop.random.one_of(&IN_FORM)).transpose()?;
                }
                FollowUp::FirstCall { debt } if self.has_mistake(shop, debt) => {
                    self.chores.push(FollowUp::FirstCall { debt });
                }
                FollowUp::FirstCall { debt } => shop.state(debt)?,
                FollowUp::NoticeMistake => self.mistake.iter_mut().for_each(OpenMistake::notice),
                FollowUp::NoticeStoppedWorker => self.notice_stopped_workers(shop)?,
                FollowUp::MendSecondWorker => {
                    shop.start_second_worker(SecondWorker::LikeTheFirst)?
                }
            }
            shop.read_books()?;
        }
        Ok(())
    }

    /// Backs the table up. Keeps the previous backup of the cluster if it has finished, and starts
    /// the next one unless one still runs.
    pub fn back_up(&mut self, shop: &mut Shop) -> Result<()> {
        if let Some(table) = &mut shop.table {
            table.back_up()?;
        }
        self.fetch_backup();
        if self.next_backup.is_none() {
            self.next_backup = Some(Backup {
                file: (shop.world)
                    .start_as_operator(|client| until_done(client, take_scheduled_backup))?,
                requests: shop.operator.made.len().saturating_sub(1),
            });
        }
        Ok(())
    }

    fn fetch_backup(&mut self) {
        if let Some(next) = &mut self.next_backup
            && let Ok(file) = next.file.try_recv()
        {
            let requests = next.requests;
            if let Some(file) = file {
                self.backup = Some(Backup { file, requests });
            }
            self.next_backup = None;
        }
    }
}

/// The operator first ends the faults, and lets billingd catch up with the table and the provider.
fn follow_advice(shop: &mut Shop) -> Result<()> {
    let fault_kinds = std::mem::take(&mut shop.fault_kinds);
    shop.end_faults()?;
    shop.mend_workers()?;
    shop.reconcile()?;
    shop.run_for(2 * VISIT)?;
    let findings = shop.reconcile()?;
    OperatorSession::default().follow(shop, &findings)?;
    shop.fault_kinds = fault_kinds;
    Ok(())
}

fn call(shop: &mut Shop, debt: usize, too_much: u64, after: Option<AttemptNumber>) -> Result<()> {
    (shop.application).charge(shop.world, debt, &shop.debts[debt], too_much, after)
}

/// The shop sends another statement, in the same way as the first one.
pub fn correct(shop: &mut Shop, nth: usize, next: Statement) -> Option<Result<()>> {
    let debt = &mut shop.debts[nth];
    if debt.way == Way::Row || debt.sibling.is_some() || debt.statements.contains(&next) {
        return None;
    }
    debt.wanted = debt.statements.len();
    debt.statements.push(next);
    debt.needs_call = debt.way == Way::Api;
    Some(shop.state(nth))
}

/// The debt's customer pays on the shop's page. Returns the payment's id.
fn pay(shop: &Shop, debt: usize, named: &str, amount: u64, method: &str) -> Result<String> {
    let customer = shop.debts[debt].payer.provider_customer.as_deref();
    let form = format!(
        "amount={amount}&currency=usd&customer={}&payment_method={method}&confirm=true\
         &metadata[invoice_id]={named}",
        customer.unwrap_or_default()
    );
    let intent = (shop.world.provider).execute("POST", "/v1/payment_intents", &form)?;
    let id = text(&intent["id"]).to_owned();
    (shop.world).note(format_args!("{named} gets {amount} with {id}"));
    Ok(id)
}

/// Draws a part of `whole`. `None`: it is too small.
fn part_of(shop: &Shop, whole: u64) -> Option<u64> {
    let most = (whole / DOLLAR).checked_sub(1).filter(|most| *most > 0)?;
    shop.part.or(Some((1 + shop.random.below(most)) * DOLLAR))
}

fn post(shop: &Shop, path: &str, form: &str) -> Result<()> {
    shop.world.provider.execute("POST", path, form).map(drop)
}

/// The shop refunds `amount` of the payment. `gift` is the part for which there was no overpayment.
fn refund(shop: &mut Shop, debt: usize, payment: &str, amount: u64, gift: u64) -> Result<()> {
    let form = format!("payment_intent={payment}&amount={amount}");
    let refund = shop.world.provider.execute("POST", "/v1/refunds", &form)?;
    let debt = &mut shop.debts[debt];
    debt.gifts += gift;
    if gift > 0 {
        debt.gift_ids.insert(text(&refund["id"]).to_owned());
    }
    Ok(())
}

fn challenge(shop: &Shop, intent: &str, completes: bool) -> Result<()> {
    let card = format!("payment_method={NEEDS_AUTHENTICATION}");
    post(
        shop,
        &format!("/v1/payment_intents/{intent}/confirm"),
        &card,
    )?;
    if completes {
        post(
            shop,
            &format!("/_config/authenticate/{intent}"),
            "outcome=success",
        )?;
    }
    Ok(())
}

/// The customer confirms with `method` in a random one of the debt's payment forms, as Stripe.js
/// does. A refusal by the provider is no error. `None`: the customer has never had a form.
pub fn pay_in_form(shop: &mut Shop, debt: usize, method: &str) -> Option<Result<()>> {
    let forms = shop
        .application
        .forms
        .iter()
        .filter(|form| form.debt == debt);
    let form = shop
        .random
        .pick(&forms.cloned().collect::<Vec<_>>())?
        .secret;
    let path = format!("/v1/payment_intents/{}/confirm", form.object);
    let body = format!(
        "client_secret={}&payment_method={method}",
        form.client_secret
    );
    // The provider refuses a declined card, and an object that has ended.
    let is_accepted = post(shop, &path, &body).is_ok();
    (shop.world).note(format_args!(
        "the customer enters {method} for {}: {is_accepted}",
        form.object
    ));
    shop.count("form accepted", is_accepted.into());
    Some(shop.read_books())
}
