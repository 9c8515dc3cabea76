//! The true answers of people, given through the application or as an operator. Neither repeats a
//! failed answer at once: the next round finds the question again.

use std::sync::Arc;
use std::time::Duration;

use billing_client::v1::act_request::Action;
use billing_client::v1::resolve_charge_request::{Charged, NotCharged, Word};
use billing_client::v1::{self, EntryAnswer, InvoiceStatus, NextStepKind, PersonReason};
use billing_client::{Client, Failure, OwnEntry, PaymentNews};

use super::books::{Books, Payment, Status};
use super::company::{Company, Finding, Phase};
use super::debt::{Answerer, Debt, FEE};
use super::events::Event;
use super::questions::{answer_about_entry, answer_about_money_back, names};
use super::setup::{CURRENCY, dated_news_of, failure};
use crate::machines::node::LEDGER;

const EVIDENCE: &str = "the provider's books";
const VISIT_EVERY: Duration = Duration::from_secs(1);

/// Reports what a person finds, after Begin has answered that the outcome is unknown.
pub async fn answer_as_application(
    client: &Client,
    company: &Company,
    debt: &Debt,
    state: &v1::ChargeState,
) {
    if !company.is_answered_by(Answerer::Application, debt) {
        return;
    }
    let (event, reported) = match company.look_up(debt, &state.key, state.wait_ms) {
        Some(Finding::Charged(payment_id)) => (
            Event::ApplicationFoundCharge,
            client.report_charged(&state.key, &payment_id).await,
        ),
        Some(Finding::NotCharged) => (
            Event::ApplicationFoundNothing,
            client
                .report_not_charged(&state.key, &state.holder, EVIDENCE)
                .await,
        ),
        None => return,
    };
    // The advice of `state` is outdated now.
    company.note_change(&debt.id);
    if reported.is_ok() {
        company.count(event, debt);
    }
}

/// Works through the invoices that need a person, again and again.
pub async fn run_operator(client: Client, company: Arc<Company>) {
    loop {
        client.env().clock.sleep(VISIT_EVERY).await;
        if company.phase() == Phase::NoAnswers || company.is_stopped() {
            continue;
        }
        let Ok(listed) = list(&client).await else {
            continue;
        };
        for debt in company.debts() {
            if let Some(known) = listed.iter().find(|known| is_of(known, &debt.id)) {
                let visit = Visit {
                    client: &client,
                    company: &company,
                    debt: &debt,
                };
                if let Err(failure) = visit.answer(known).await {
                    company.note(format_args!("the operator fails on {}: {failure}", debt.id));
                }
                company.note_change(&debt.id);
            }
        }
    }
}

/// Returns the invoices that need a person. One page holds all invoices of a run.
pub async fn list(client: &Client) -> Result<Vec<v1::InvoiceBalance>, Failure> {
    let request = v1::ListCollectionRequest {
        page_size: 1_000,
        ..Default::default()
    };
    Ok(client.list_collection(request).await?.invoices)
}

/// Whether this is the ledger's invoice with this id.
pub fn is_of(known: &v1::InvoiceBalance, id: &str) -> bool {
    let invoice = known.invoice.as_ref();
    let stated = invoice.and_then(|invoice| invoice.invoice.as_ref());
    stated.is_some_and(|stated| stated.invoice_id == id)
}

/// The operator's look at one listed invoice.
struct Visit<'a> {
    client: &'a Client,
    company: &'a Company,
    debt: &'a Debt,
}

impl Visit<'_> {
    /// Takes one step. During the faults, it answers only for attempts, because any other answer
    /// could be outdated when it arrives. In place of a retry, it then has the provider present the
    /// debit of a FAILED invoice again.
    async fn answer(&self, known: &v1::InvoiceBalance) -> Result<(), Failure> {
        let invoice = known.invoice.clone().unwrap_or_default();
        let collection = known.collection.clone().unwrap_or_default();
        let own = collection.own_charge.unwrap_or_default();
        let is_settled = self.is_settled();
        let books = self.company.provider.books(self.debt);
        let is_payment_missed = books.paid().is_some() && invoice.charge_references.is_empty();
        let open = own.sum.as_ref().map_or(0, |sum| sum.uncollected_minor);
        let presents_again = self.company.phase() == Phase::Faults
            && invoice.status() == InvoiceStatus::Failed
            && self.debt.may_be_presented_again();
        if is_settled && self.answer_about_entries(known, &own, &books).await? {
            return Ok(());
        }
        match (own.pending.first(), &invoice.open_attempt) {
            (Some(pending), _) if is_settled => self.check(&books, &pending.payment_id).await,
            (_, Some(attempt)) => self.resolve_attempt(attempt).await,
            (None, None) if is_settled => match &known.next_step {
                Some(step) if step.kind() == NextStepKind::ExplainRefund => {
                    self.explain_refund(&step.entry_id).await
                }
                _ if known.person_reason() == Some(PersonReason::NoPaymentFound)
                    && !is_payment_missed =>
                {
                    self.check_look_up().await
                }
                _ if known.person_reason() == Some(PersonReason::RefundFailed) => {
                    self.check_failed_refund().await
                }
                _ if known.person_reason() == Some(PersonReason::LateReturn)
                    && books.paid().is_none() =>
                {
                    self.give_up_late_return().await
                }
                _ if open > 0
                    && known.person_reason() == Some(PersonReason::InvoiceChanged)
                    && !is_payment_missed =>
                {
                    self.give_up(open).await
                }
                _ => self.correct_money(&books, &invoice).await,
            },
            (_, None) if presents_again => {
                self.company.provider.present_again(self.debt);
                Ok(())
            }
            (_, None) => Ok(()),
        }
    }

    /// Answers the first question about a second id, a return or a refund, or else deals with news
    /// that the ledger could not record. Returns false if there is neither.
    async fn answer_about_entries(
        &self,
        known: &v1::InvoiceBalance,
        own: &v1::OwnCharge,
        books: &Books,
    ) -> Result<bool, Failure> {
        let id = &self.debt.id;
        let entries = known.balance.clone().unwrap_or_default().entries;
        let mut questions = own.questions.iter();
        if let Some(answer) =
            questions.find_map(|question| answer_about_entry(id, question, &entries, books))
        {
            self.send_answer(answer).await?;
        } else if let Some(news) = own.unrecorded.first() {
            // The ledger has this return or refund under the payment's other id.
            if let Some(answer) = answer_about_money_back(id, &news.id, books) {
                self.send_answer(answer).await?;
            }
            let checked = v1::AnswerEntryAction::new(id, &news.id, EntryAnswer::NewsChecked);
            self.send_answer(checked).await?;
        } else {
            return Ok(false);
        }
        Ok(true)
    }

    async fn send_answer(&self, answer: v1::AnswerEntryAction) -> Result<(), Failure> {
        self.company
            .note(format_args!("the operator answers {answer:?}"));
        let event = match answer.answer() {
            EntryAnswer::SamePayment => Some(Event::OperatorJoinedIds),
            EntryAnswer::Reversed => Some(Event::OperatorFoundReversal),
            EntryAnswer::Stands => Some(Event::OperatorFoundNoReversal),
            _ => None,
        };
        let request = v1::ActRequest::new(Action::AnswerEntry(answer));
        self.client.act(request).await?;
        if let Some(event) = event {
            self.company.count(event, self.debt);
        }
        Ok(())
    }

    /// Tells the ledger that a person has dealt with the failed refund.
    async fn check_failed_refund(&self) -> Result<(), Failure> {
        let check = v1::CheckFailedRefundsAction::new(&self.debt.id);
        let request = v1::ActRequest::new(Action::CheckFailedRefunds(check));
        self.client.act(request).await?;
        self.company
            .count(Event::OperatorCheckedFailedRefund, self.debt);
        Ok(())
    }

    /// Tells the ledger whether the provider has the money of this payment, and of its refund.
    async fn check(&self, books: &Books, id: &str) -> Result<(), Failure> {
        let paid = books.paid().filter(|paid| names(id, paid));
        let news = match paid {
            Some(paid) => {
                PaymentNews::succeeded(&self.debt.id, id, None).reference(&paid.request.text)
            }
            None => PaymentNews::failed(&self.debt.id, id, failure()),
        };
        self.client.report_payment(news.checked()).await?;
        if let Some(paid) = paid
            && paid.id == id
            && matches!(paid.status(), Status::Refunded(_))
        {
            self.client.report_payment(dated_news_of(paid)).await?;
        }
        self.company.count(Event::OperatorCheckedPayment, self.debt);
        Ok(())
    }

    /// The ledger asks this if one payment had two entries when it was refunded. No customer has
    /// paid too much, so each refund is a gift.
    async fn explain_refund(&self, refund: &str) -> Result<(), Failure> {
        let gift = v1::ExplainRefundAction::new(&self.debt.id, refund, true);
        let request = v1::ActRequest::new(Action::ExplainRefund(gift));
        self.client.act(request).await.map(drop)
    }

    /// Tells the ledger that the company gives up the returned money of a cancelled invoice.
    async fn give_up_late_return(&self) -> Result<(), Failure> {
        let check = v1::CheckLateReturnAction::new(&self.debt.id);
        let request = v1::ActRequest::new(Action::CheckLateReturn(check));
        self.client.act(request).await.map(drop)
    }

    /// Gives up a fee that has come after the payment began.
    async fn give_up(&self, open_minor: i64) -> Result<(), Failure> {
        let waiver = v1::GiveUpAction::new(&self.debt.id, open_minor);
        let request = v1::ActRequest::new(Action::GiveUp(waiver));
        self.client.act(request).await.map(drop)
    }

    /// Tells the ledger that the books have no payment which it lacks.
    async fn check_look_up(&self) -> Result<(), Failure> {
        let check = v1::CheckLookUpAction::new(&self.debt.id);
        let request = v1::ActRequest::new(Action::CheckLookUp(check));
        self.client.act(request).await.map(drop)
    }

    async fn resolve_attempt(&self, attempt: &v1::ChargeAttempt) -> Result<(), Failure> {
        if !self.company.is_answered_by(Answerer::Operator, self.debt) {
            return Ok(());
        }
        let key = &attempt.idempotency_key;
        match self.company.look_up(self.debt, key, attempt.look_up_in_ms) {
            Some(Finding::Charged(payment_id)) => {
                self.resolve(key, charged(&payment_id)).await?;
                self.company.count(Event::OperatorFoundCharge, self.debt);
            }
            Some(Finding::NotCharged) => {
                self.resolve(key, Word::NotCharged(NotCharged {})).await?;
                self.company.count(Event::OperatorFoundNothing, self.debt);
            }
            None => {}
        }
        Ok(())
    }

    /// Strikes an entry that the books lack, and records or confirms the books' payment. Retries an
    /// invoice without money.
    async fn correct_money(
        &self,
        books: &Books,
        invoice: &v1::GetInvoiceResponse,
    ) -> Result<(), Failure> {
        let id = &self.debt.id;
        let paid = books.paid();
        if let (Some(paid), Some(stated)) = (paid, &invoice.invoice)
            && self.company.is_restored()
            && paid.request.amount == stated.amount_minor.cast_unsigned() + FEE
        {
            return self.add_fee(stated).await;
        }
        let entries = &invoice.charge_references;
        // Of two entries for one payment, the first one with the provider's id stays.
        let right = entries
            .iter()
            .filter(|entry| paid.is_some_and(|paid| names(entry, paid)))
            .max_by_key(|entry| {
                let is_named = paid.is_some_and(|paid| **entry != paid.request.key);
                (is_named, !entry.contains('#'))
            });
        if let Some(wrong) = entries.iter().find(|entry| Some(*entry) != right) {
            self.client.strike_payment(id, wrong, EVIDENCE).await?;
            return Ok(());
        }
        let total = invoice.invoice.as_ref().map(|stated| stated.amount_minor);
        let lacks_fee = |paid: &Payment| {
            invoice.status() == InvoiceStatus::Failed
                && total == Some((paid.request.amount + FEE).cast_signed())
                && !self.company.is_fee_waived(self.debt)
        };
        match (paid, right) {
            (Some(paid), Some(_)) if lacks_fee(paid) => self.waive_fee().await,
            // The request needs a key, so `billingctl` derives one too.
            (Some(paid), Some(entry)) if paid.request.key.is_empty() => {
                let key = format!("{LEDGER}.{}.{id}", invoice.attempts.max(1));
                self.confirm(&key, entry).await
            }
            (Some(paid), Some(entry)) => self.confirm(&paid.request.key, entry).await,
            (Some(paid), None) => self.check(books, &paid.id).await,
            (None, _) if self.company.is_cancelled(self.debt) => Ok(()),
            (None, _) if self.debt.is_payable() || invoice.status() != InvoiceStatus::Failed => {
                self.client.retry_invoice(id, EVIDENCE).await?;
                self.company.count(Event::OperatorRetried, self.debt);
                Ok(())
            }
            (None, _) => Ok(()),
        }
    }

    /// Says that this entry is the attempt's payment, and keeps its money even after a cancellation.
    async fn confirm(&self, key: &str, entry: &str) -> Result<(), Failure> {
        self.resolve(key, charged(entry)).await?;
        let stands = v1::AnswerEntryAction::new(&self.debt.id, entry, v1::EntryAnswer::Stands);
        self.client
            .act(v1::ActRequest::new(Action::AnswerEntry(stands)))
            .await?;
        let known = self.client.get_balance(&self.debt.id, false).await?;
        // The balance shows no sum to refund while it may be owed, or meant for another invoice.
        let sum = known
            .collection
            .and_then(|collection| collection.own_charge?.sum);
        let excess = sum.map_or(0, |sum| -sum.open_minor);
        if excess > 0 {
            let keep = v1::KeepAction::new(&self.debt.id, entry, excess);
            let mut request = v1::ActRequest::new(Action::Keep(keep));
            request.confirmed = true;
            self.client.act(request).await?;
        }
        Ok(())
    }

    /// Credits a fee that has come after the payment began. A strike has reopened the invoice, so the
    /// fee is due, and no longer an open sum that the operator could give up.
    async fn waive_fee(&self) -> Result<(), Failure> {
        let id = &self.debt.id;
        let note = OwnEntry::new(&format!("waiver_{id}"), FEE.cast_signed(), CURRENCY);
        self.client.record_own_credit_note(id, note).await?;
        self.company.note_fee_waived(self.debt);
        Ok(())
    }

    /// Corrects an invoice whose customer has paid a fee that a restore has lost.
    async fn add_fee(&self, stated: &v1::Invoice) -> Result<(), Failure> {
        let mut statement = v1::DebtStatement {
            invoice: Some(v1::Invoice {
                amount_minor: stated.amount_minor + FEE.cast_signed(),
                ..stated.clone()
            }),
            ..Default::default()
        };
        statement.set_owner(v1::Owner::Operator);
        statement.correct_attempted = true;
        self.client.state_debt(statement).await
    }

    /// Whether the faults are over, and nothing about the invoice is under way.
    fn is_settled(&self) -> bool {
        self.company.phase() == Phase::Answers && self.company.is_quiet(self.debt)
    }

    async fn resolve(&self, key: &str, word: Word) -> Result<(), Failure> {
        let is_not_charged = matches!(word, Word::NotCharged(_));
        let mut request = v1::ActRequest::new(Action::Resolve(v1::ResolveChargeRequest {
            invoice_id: self.debt.id.clone(),
            idempotency_key: key.to_owned(),
            word: Some(word),
            evidence: EVIDENCE.to_owned(),
        }));
        // Only while the invoice is quiet can no request be a late copy.
        request.confirmed = is_not_charged || self.is_settled();
        self.client.act(request).await.map(drop)
    }
}

fn charged(entry: &str) -> Word {
    Word::Charged(Charged {
        reference: entry.to_owned(),
        ..Charged::default()
    })
}
