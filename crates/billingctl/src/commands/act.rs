//! Sends an operator's action on money to the ledger. An action that changes an earlier one gets a
//! preview first, and a question if the ledger wants a confirmation.

use billing_client::{Client, Failure, Rejection};
use billing_explain::{
    audience::Audience,
    collection::invoice_step,
    fields::{all_sums, sum_or_question},
    question::question,
    refusal::{Currencies, in_words_with},
    story::open_at_provider,
};
use billing_proto::v1::{
    self, ActRequest, InvoiceStatus, act_request::Action, preview_change_request::Change,
};

use super::context::Context;
use crate::{
    args::Preview,
    failure::{Exit, Problem, or_rejection},
    output::{
        InvoiceFacts,
        invoice::{advice_for, with_entry},
        json::{object, status},
        story::next_step,
    },
    refusal::explained,
    text::{id_argument, span},
};

/// Sends an action without a confirmation, and returns the invoice's new status.
pub async fn send(client: &Client, action: Action) -> Result<InvoiceStatus, Failure> {
    client.act(ActRequest::new(action)).await
}

/// Converts the failure of an action on this invoice. A refusal shows its amounts as money.
pub fn problem(state: &InvoiceFacts, failure: Failure) -> Problem {
    let Failure::Rejected(rejection) = failure else {
        return Problem::from(failure).if_unknown("repeat the command: it counts only once");
    };
    let id = id_argument(state.invoice_id());
    Problem::refused(words(state, &rejection), explained(&rejection).next)
        .if_refused(format!("see its entries: billingctl invoice get {id}"))
}

fn words(state: &InvoiceFacts, rejection: &Rejection) -> String {
    let currencies = Currencies {
        recorded: state.currency_code(),
        ..Currencies::default()
    };
    in_words_with(rejection, currencies)
}

/// An undo, a correction or a split, which the operator sees before it is made.
pub struct Proposal<'a> {
    /// The invoice whose journal gets the action, as it was just read.
    pub state: &'a InvoiceFacts,
    pub action: Action,
    /// The invoice whose card the command prints.
    pub printed_id: &'a str,
    /// What the action does, such as `this undoes the cancellation`.
    pub effect: String,
    /// Why the action must be confirmed, if the ledger wants that. None: in the ledger's words.
    pub warning: Option<&'a str>,
}

/// What the ledger would do with a [`Proposal`].
struct Outcome {
    /// Each invoice that exists afterwards, before and after the action.
    invoices: Vec<(InvoiceFacts, InvoiceFacts)>,
    /// Why the ledger refuses the action unless it is confirmed.
    question: Option<String>,
}

impl Proposal<'_> {
    /// Says what the action changes, asks if the ledger wants a confirmation, makes the change, and
    /// prints the invoice. A dry run prints the invoice as it would be.
    pub async fn run(
        self,
        context: &mut Context<'_, '_>,
        flags: &Preview,
    ) -> Result<Exit, Problem> {
        let client = context.cluster.client().await?;
        let outcome = self.preview(&client).await;
        let outcome = outcome.map_err(|failure| problem(self.state, failure))?;
        for line in outcome.lines(&self.effect) {
            context.say(&line);
        }
        if flags.dry_run {
            if let Some(question) = &outcome.question {
                context.say(&format!("warning: {question}"));
            }
            let printed = outcome
                .invoices
                .iter()
                .map(|(_, after)| after)
                .find(|after| after.invoice_id() == self.printed_id);
            let status = printed.map_or(InvoiceStatus::Unspecified, InvoiceFacts::api_status);
            let format = context.options.output;
            let mut card = with_entry(self.printed_id.to_owned(), status, printed, format);
            card.json = card.json.merge(object! { dry_run: true });
            context.print(card)?;
            context.say("dry run: nothing changed");
            return Ok(Exit::Done);
        }
        let mut request = ActRequest::new(self.action);
        if let Some(question) = &outcome.question {
            if flags.yes {
                context.say(&format!("warning: {question}"));
            } else {
                context.confirm_many(question.trim_end_matches('.'))?;
            }
            // The operator's answer holds only for the state that it was given for.
            request.confirmed = true;
            request.version = self.state.journal.as_ref().map(|journal| journal.version);
        }
        let now = client.act(request).await;
        let now = now.map_err(|failure| problem(self.state, failure))?;
        print_result(context, self.printed_id, now).await
    }

    /// Asks the node what the action would do. Fails if even a confirmed action would be refused.
    async fn preview(&self, client: &Client) -> Result<Outcome, Failure> {
        let ask = |confirmed| {
            let mut act = ActRequest::new(self.action.clone());
            act.confirmed = confirmed;
            let mut request = v1::PreviewChangeRequest::default();
            request.read.get_or_insert_default().invoice_ids = self.invoice_ids();
            request.change = Some(Change::Act(act));
            client.preview_change(request)
        };
        let (response, question) = match or_rejection(ask(false).await)? {
            Ok(response) => (response, None),
            Err(rejection) => {
                let in_words = || words(self.state, &rejection);
                let question = self.warning.map_or_else(in_words, str::to_owned);
                (ask(true).await?, Some(question))
            }
        };
        let before: Vec<InvoiceFacts> = response.before.into_iter().map(Into::into).collect();
        let with_before = |after: InvoiceFacts| {
            let known = before.iter().find(|old| old.id == after.id);
            (known.cloned().unwrap_or_default(), after)
        };
        let after = response.after.into_iter().map(InvoiceFacts::from);
        Ok(Outcome {
            invoices: after.map(with_before).collect(),
            question,
        })
    }

    /// Returns the invoice's id, then the ids of the invoices that have or may get a part of one of
    /// its payments.
    fn invoice_ids(&self) -> Vec<String> {
        let step = self.state.step().unwrap_or_default();
        let splits = self.state.undoable().iter();
        let named = [
            self.state.invoice_id(),
            self.printed_id,
            step.other_invoice_id(),
        ];
        let mut ids = Vec::new();
        for id in named
            .into_iter()
            .chain(splits.map(|split| split.other_invoice_id()))
        {
            if !id.is_empty() && !ids.iter().any(|known| known == id) {
                ids.push(id.to_owned());
            }
        }
        ids
    }
}

impl Outcome {
    /// Describes the action, its changes on each invoice, and the invoices whose charges then wait.
    fn lines(&self, effect: &str) -> Vec<String> {
        let version = |state: &InvoiceFacts| state.journal.as_ref().map(|journal| journal.version);
        let is_repeat = self
            .invoices
            .iter()
            .all(|(before, after)| version(before) == version(after));
        if is_repeat {
            return vec!["note: that is done already, so nothing changes".to_owned()];
        }
        let mut lines = vec![effect.to_owned()];
        for (before, after) in &self.invoices {
            let id = after.invoice_id();
            let changes = changes(before, after);
            if !changes.is_empty() {
                lines.push(format!("invoice {id}: {}", changes.join(", ")));
            }
            if after.grace_ms() > 0 && after.api_status() == InvoiceStatus::Pending {
                lines.push(format!(
                    "invoice {id}: nothing is charged for {}, so that you can finish correcting",
                    span(after.grace_ms())
                ));
            }
        }
        lines
    }
}

/// Returns the status and the sums that differ, such as `open 0.00 EUR -> 80.00 EUR`.
fn changes(before: &InvoiceFacts, after: &InvoiceFacts) -> Vec<String> {
    let status_of = |state: &InvoiceFacts| match state.id {
        Some(_) => status(state.invoice_message().status),
        None => "unknown".to_owned(),
    };
    let sum = |minor| sum_or_question(after, minor);
    let mut changes = Vec::new();
    if before.status != after.status {
        changes.push(format!("{} -> {}", status_of(before), status_of(after)));
    }
    for ((label, old), (_, new)) in all_sums(before).into_iter().zip(all_sums(after)) {
        if old != new {
            changes.push(format!("{label} {} -> {}", sum(old), sum(new)));
        }
    }
    changes
}

/// Prints an invoice after an action has left it with the status `now`, and names its next step.
pub async fn print_result(
    context: &mut Context<'_, '_>,
    invoice_id: &str,
    now: InvoiceStatus,
) -> Result<Exit, Problem> {
    // The action is recorded, whether or not the invoice can be read now.
    let after = context.cluster.invoice(invoice_id).await.ok();
    let format = context.options.output;
    context.print(with_entry(
        invoice_id.to_owned(),
        now,
        after.as_ref(),
        format,
    ))?;
    if let Some(state) = after {
        say_next(context, &state);
    }
    Ok(Exit::Done)
}

/// Tells the operator the next step for an invoice. Says nothing if it is closed for good.
pub fn say_next(context: &mut Context<'_, '_>, state: &InvoiceFacts) {
    let status = state.api_status();
    if status == InvoiceStatus::Review || state.awaits_total() {
        context.say(&format!("note: {}", question(state)));
    }
    let next = match status {
        InvoiceStatus::Review => Some(advice_for(state)),
        InvoiceStatus::Cancelled if state.awaits_total() => Some(advice_for(state)),
        InvoiceStatus::Waiting | InvoiceStatus::Paid if state.named_step.is_some() => {
            Some(advice_for(state))
        }
        InvoiceStatus::Paid | InvoiceStatus::Cancelled if state.has_own_charges() => {
            invoice_step(Audience::Operator, state)
        }
        InvoiceStatus::Paid | InvoiceStatus::Cancelled => open_at_provider(state),
        _ => {
            let now_ms = context.env.clock.wall_ms();
            Some(next_step(state, now_ms, &context.streams.local_time_zone))
        }
    };
    if let Some(next) = next {
        context.say(&format!("next: {next}"));
    }
}
