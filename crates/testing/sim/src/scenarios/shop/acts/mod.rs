//! What customers, the shop, banks and operators do to one debt. Each such action is an *act*. A
//! *chore* is a later consequence of one, such as booking a payment.
//!
//! A debt's `Way` is how it reaches the ledger. Its *standing*, or `truth`, is its true sums,
//! regardless of the ledger's view. `gifts` are refunds beyond any overpayment. `price_least` is the
//! lowest price that billingd may go by.

mod chores;
mod kinds;
mod payers;
mod routine;
mod rows;
mod wrong;

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Result;
use billing_client::v1::EntryKind;
use billing_core::{AttemptNumber, AuditEvent};

use self::chores::Chore;
pub use self::kinds::{ALL, Act};
use self::routine::Backups;
use self::rows::close_row;
use super::books::{Payment, text};
use super::debt::{Share, Statement, Way};
use super::mistakes::OpenMistake;
use super::operator::Request;
use super::state::Shop;
use crate::machines::webhook_sender::NEEDS_AUTHENTICATION;
use crate::profile::SEARCH_LAG;

/// After this time a worker finds a guest's payment for two invoices: see docs/stripe/risks.md.
const LIST_LAG: Duration = Duration::from_secs(30);

/// Which payment or form an act concerns, if several suit it.
#[derive(Clone, Copy)]
pub enum Which {
    Newest,
    Oldest,
}

impl Which {
    /// `among` begins with the oldest.
    fn pick<T>(self, mut among: impl DoubleEndedIterator<Item = T>) -> Option<T> {
        match self {
            Which::Newest => among.next_back(),
            Which::Oldest => among.next(),
        }
    }
}

/// The shop, its customers, their banks and the operator: every actor but billingd.
#[derive(Default)]
pub struct OutsideActors {
    /// Each with its debt.
    chores: Vec<(usize, Chore)>,
    backups: Backups,
    /// Numbers the transfers and credit notes.
    papers: u64,
    /// The payments for two invoices. Only the operator refunds them, and no bank takes them back.
    for_both: Vec<String>,
    /// By customer. The operator makes one mistake at a time about each.
    mistakes: BTreeMap<usize, OpenMistake>,
}

impl OutsideActors {
    /// Performs the act on the debt, traces and counts it, and reads the provider's payments again.
    /// An operator's request is only queued. Returns false if the act is impossible now.
    pub fn act(&mut self, shop: &mut Shop, act: Act, debt: usize, which: Which) -> Result<bool> {
        let customer = shop.debts[debt].customer;
        self.finish_mending(shop);
        if act.relies_on_invoice() && self.mistakes.contains_key(&customer) {
            return Ok(false);
        }
        let before = shop.standing(debt);
        let Some(done) = self.attempt(shop, act, debt, which) else {
            return Ok(false);
        };
        done?;
        // billingd must collect an undisturbed debt without an operator.
        if act.changes_only_method() {
            shop.debts[debt].undisturbed = false;
        } else {
            shop.debts[debt].disturb();
        }
        let voids_money =
            matches!(act, Act::Void | Act::Cancel) && before.paid + before.running > 0;
        let may_count_twice = act == Act::MarkPaid && rows::may_have_transfer(shop, debt)?;
        let lacks_call = shop.debts[debt].way == Way::Api
            && !shop.is_stated(debt)
            && !shop.application.is_calling_about(debt);
        shop.customers[customer].is_ordinary &=
            act.is_ordinary() && !voids_money && !may_count_twice && !lacks_call;
        shop.world
            .note(format_args!("act {act:?} {}", shop.debts[debt].id));
        shop.count(&format!("{act:?}"), 1);
        if shop.customers[customer].is_guest {
            let lag = if act == Act::PayBothListed {
                LIST_LAG
            } else {
                SEARCH_LAG
            };
            shop.observer.guest_lag = shop.observer.guest_lag.max(Some(lag));
        }
        shop.read_books(customer)?;
        let is_early = shop.debts[debt].due_s > shop.now_s();
        if is_early && shop.standing(debt).paid > before.paid {
            shop.count("payment before the due date", 1);
        }
        Ok(true)
    }

    /// `None`: the act is impossible now.
    fn attempt(
        &mut self,
        shop: &mut Shop,
        act: Act,
        debt: usize,
        which: Which,
    ) -> Option<Result<()>> {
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
            which.pick(among).cloned()
        };
        let is_untouched = |payment: &Payment| {
            payment.has_succeeded() && !payment.disputed && payment.refunded == 0
        };
        let mut ask = None;
        let done = match act {
            Act::PayOnPage => self.pay_on_page(shop, debt, unpaid?)?,
            Act::PayPartOnPage => self.pay_on_page(shop, debt, part_of(shop, debt, unpaid?)?)?,
            Act::BecomeGuest => {
                shop.customers[shop.debts[debt].customer].is_guest = true;
                Ok(())
            }
            Act::Transfer | Act::TransferPart => {
                let amount = match act {
                    Act::Transfer => unpaid?,
                    _ => part_of(shop, debt, unpaid?)?,
                };
                let reference = self.transfer(shop, debt, amount);
                self.chores.push((debt, Chore::BookTransfer { reference }));
                Ok(())
            }
            // Without a total, a closed row does not show what else it has taken.
            Act::TransferAfterCharge if shop.lacks_total(debt) => return None,
            Act::TransferAfterCharge => {
                let charged = payment(|payment| payment.ours && payment.kept() > 0)?;
                let reference = self.transfer(shop, debt, charged.amount);
                self.chores.push((debt, Chore::BookExcess { reference }));
                Ok(())
            }
            Act::TransferUnderTwoTexts => {
                let amount = unpaid.filter(|_| row_open == unpaid)?;
                let reference = self.transfer(shop, debt, amount);
                let texts = &mut shop.debts[debt].other_texts;
                texts.insert(self.papers.to_string(), reference.clone());
                self.chores.push((
                    debt,
                    Chore::RecordTransfer {
                        reference: reference.clone(),
                    },
                ));
                shop.book(debt, &reference).map(drop)
            }
            Act::MarkPaid => {
                let reference = self.transfer(shop, debt, unpaid?);
                // Without an amount, the operator vouches for whatever the ledger has as due.
                // That also lifts the cancellation of an invoice that no call has stated yet.
                let may_be_cancelled =
                    way == Way::Api && !shop.operator.is_done_with(shop.debts[debt].customer);
                ask = Some(
                    if shop.customer_of(debt).amounts_change || way == Way::Row || may_be_cancelled
                    {
                        Request::transfer(reference, unpaid?)
                    } else {
                        Request::MarkPaid { reference }
                    },
                );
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
            Act::BillNextMonth => self.bill_again(shop, debt)?,
            Act::LateFee => rows::add_late_fee(shop, debt, row_open?)?,
            Act::Reissue => self.reissue(shop, debt)?,
            Act::SpoilRow => {
                row_open.and(unpaid)?;
                shop.debts[debt].has_bad_row = true;
                shop.publish(debt)
            }
            Act::CallAgain | Act::CallWithOtherAmount | Act::TryAgain if way != Way::Api => {
                return None;
            }
            Act::CallForRow | Act::ReportFromOtherTable
                if row_open.is_none() || !shop.is_stated(debt) =>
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
                    .records_of(debt)
                    .iter()
                    .filter(|record| record.is_of(&id))
                    .filter_map(|record| record.record.key.as_ref())
                    .next_back()?;
                call(shop, debt, 0, Some(last.number))
            }
            Act::AddFee | Act::Discount => {
                let mut next = shop.debts[debt].statement().clone();
                let change = part_of(shop, debt, unpaid?.min(next.amount))?;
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
                shop.records_of(debt).iter().find(|seen| {
                    seen.is_of(&id) && seen.record.what == AuditEvent::ChargeRequested
                })?;
                call(shop, debt, 1, None)
            }
            Act::PayNow => shop
                .application
                .pay_now(shop.world, debt, &shop.debts[debt]),
            Act::PayInForm => pay_in_form(shop, debt, which)?,
            Act::Void | Act::Delete => {
                row_open?;
                close_row(shop, debt, act == Act::Delete)
            }
            Act::Lower if way != Way::Row => {
                let amount = part_of(shop, debt, unpaid?)?;
                self.papers += 1;
                let id = format!("credit-{}", self.papers);
                let kind = EntryKind::CreditNote;
                shop.debts[debt].credit_notes.insert(id.clone(), amount);
                ask = Some(Request::Record { id, kind, amount });
                Ok(())
            }
            Act::Lower => {
                shop.debts[debt].total -= part_of(shop, debt, row_open?)?;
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
                shop.debts[debt].was_reopened = true;
                shop.publish(debt)
            }
            Act::Refund | Act::RefundPart | Act::RefundDisputed => {
                let payment = match act {
                    Act::RefundDisputed => payment(|payment| {
                        payment.lost > 0 && payment.open_disputes.is_empty() && payment.kept() > 0
                    })?,
                    _ => payment(is_untouched)?,
                };
                let amount = match truth.excess_over(truth.price) {
                    _ if act == Act::RefundPart => part_of(shop, debt, payment.kept())?,
                    0 => payment.kept(),
                    excess => excess.min(payment.kept()),
                };
                let gift = amount.saturating_sub(truth.excess_over(truth.price_least));
                refund(shop, debt, &payment.id, amount, gift)
            }
            Act::ReturnDebit => {
                let debit = payment(is_untouched).filter(|payment| payment.by_debit)?;
                self.decide_dispute(shop, debt, debit.id, "lost")
            }
            Act::WinLate => {
                let lost = payment(|payment| payment.lost > 0 && !payment.by_debit)?;
                self.decide_dispute(shop, debt, lost.id, "won")
            }
            Act::LoseDispute | Act::LosePartDispute | Act::WinDispute | Act::DisputeRefunded => {
                let payment = match act {
                    Act::DisputeRefunded => payment(|payment| {
                        payment.refunded > 0 && !payment.disputed && payment.kept() > 0
                    })?,
                    _ => payment(is_untouched)?,
                };
                let amount = match act {
                    Act::LosePartDispute => part_of(shop, debt, payment.kept())?,
                    _ => payment.kept(),
                };
                let status = if act == Act::WinDispute {
                    "won"
                } else {
                    "lost"
                };
                let id = payment.id;
                let form = format!("status=under_review&amount={amount}");
                let opened = post(shop, &format!("/_config/return/{id}"), &form);
                self.chores
                    .push((debt, Chore::DecideDispute { id, status }));
                opened
            }
            Act::Defer => {
                ask = Some(unpaid.map(|_| Request::Defer(Some(shop.new_deferral())))?);
                Ok(())
            }
            Act::LiftDeferral => {
                ask = Some(shop.is_deferred(debt).then_some(Request::Defer(None))?);
                Ok(())
            }
            Act::Cancel | Act::Retry | Act::ForceRelease => {
                ask = Some(match act {
                    Act::Cancel => unpaid.map(|_| Request::Cancel)?,
                    Act::Retry => Request::Retry,
                    _ => Request::ForceRelease,
                });
                Ok(())
            }
        };
        // A closed invoice takes no share, so the whole excess goes back to the customer.
        if matches!(act, Act::Void | Act::Delete | Act::Cancel) {
            shop.debts[debt].share = None;
        }
        if let Some(request) = ask {
            shop.ask(debt, request);
        }
        Some(done)
    }

    /// `None`: the customer's method does not work, or the provider has deleted the customer.
    fn pay_on_page(&mut self, shop: &Shop, debt: usize, amount: u64) -> Option<Result<()>> {
        let method = shop.customer_of(debt).method;
        if !method.works() || shop.debts[debt].is_customer_deleted {
            return None;
        }
        let paid = pay(shop, debt, &shop.debts[debt].id, amount, method.test_id());
        Some(paid.map(|id| self.chores.push((debt, Chore::BookPayment { id }))))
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
            let is_open = debt.share.is_none() && shop.is_stated(nth);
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
        shop.world.note(format_args!(
            "the dispute about {id} of {invoice} is {status}"
        ));
        // `billing.toml` books the whole loss of a payment that billingd has booked. The shop books
        // everything else. `shop.payments` does not show the decision yet.
        let is_whole_loss = shop.payments.find(&id).is_some_and(|payment| {
            let mut disputes = payment.open_disputes.iter();
            status == "lost" && disputes.all(|dispute| payment.returns[dispute] == payment.amount)
        });
        let is_in_table = shop.bookings(debt)?.iter().any(|(booked, _)| *booked == id);
        if shop.debts[debt].booked.contains(&id) || (is_in_table && !is_whole_loss) {
            self.chores.push((debt, Chore::BookAgain { id }));
        } else if status == "lost" && !is_whole_loss {
            self.chores.push((debt, Chore::BookLoss { id }));
        }
        Ok(())
    }
}

fn call(shop: &mut Shop, debt: usize, too_much: u64, after: Option<AttemptNumber>) -> Result<()> {
    shop.application
        .charge(shop.world, debt, &shop.debts[debt], too_much, after)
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
    let mut form = format!(
        "amount={amount}&currency=usd&payment_method={method}&confirm=true\
         &metadata[invoice_id]={named}"
    );
    if let Some(customer) = &shop.debts[debt].payer.provider_customer
        && !shop.customer_of(debt).is_guest
    {
        form += &format!("&customer={customer}");
    }
    let intent = shop
        .world
        .provider
        .execute("POST", "/v1/payment_intents", &form)?;
    let id = text(&intent["id"]).to_owned();
    shop.world
        .note(format_args!("{named} gets {amount} with {id}"));
    Ok(id)
}

/// The part that the debt's story has set. `None`: it is not less than `whole`.
fn part_of(shop: &Shop, debt: usize, whole: u64) -> Option<u64> {
    Some(shop.customer_of(debt).part).filter(|part| *part < whole)
}

fn post(shop: &Shop, path: &str, form: &str) -> Result<()> {
    shop.world.provider.execute("POST", path, form).map(drop)
}

/// The shop refunds `amount` of the payment. `gift` is the part for which there was no overpayment.
fn refund(shop: &mut Shop, debt: usize, payment: &str, amount: u64, gift: u64) -> Result<()> {
    let form = format!("payment_intent={payment}&amount={amount}");
    let refund = shop.world.provider.execute("POST", "/v1/refunds", &form)?;
    if gift > 0 {
        let id = text(&refund["id"]).to_owned();
        shop.debts[debt].gift_parts.insert(id, gift);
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

/// The customer confirms in one of the debt's payment forms, as Stripe.js does. A refusal by the
/// provider is no error. `None`: the customer has never had a form.
fn pay_in_form(shop: &mut Shop, debt: usize, which: Which) -> Option<Result<()>> {
    let forms = shop.application.forms.iter();
    let form = which
        .pick(forms.filter(|form| form.debt == debt))?
        .secret
        .clone();
    let method = shop.customer_of(debt).method.test_id();
    let path = format!("/v1/payment_intents/{}/confirm", form.object);
    let body = format!(
        "client_secret={}&payment_method={method}",
        form.client_secret
    );
    // The provider refuses a declined card, and an object that has ended.
    let is_accepted = post(shop, &path, &body).is_ok();
    shop.world.note(format_args!(
        "the customer enters {method} for {}: {is_accepted}",
        form.object
    ));
    shop.count("form accepted", is_accepted.into());
    Some(Ok(()))
}
