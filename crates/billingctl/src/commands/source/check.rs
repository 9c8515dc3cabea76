//! `billingctl source check`: shows what a worker would charge. Changes nothing.

use std::path::Path;

use billing_source::{
    Charge, Config, Debt, Error, MissingIndex, Named, PayerCheck, Row, Sample, SampleRow, Source,
    Summary, Survey, TotalCheck, Unread,
};
use billing_types::{CustomerId, Money};

use super::print;
use crate::{
    commands::{
        context::Context,
        submit::{anomalies_json, total_json},
    },
    expected::differences,
    failure::{Exit, Problem},
    output::{self, Json, json::object},
    text::customer_name,
};

/// Prints a summary of the rows that are due, or with `rows` each of them, and compares their sum
/// with `expected`. Exits with 1 if a worker could not run the file, would refuse a row or could
/// not book its payment, if the query `total` contradicts the others, if the sums differ, or if the
/// file still has a question of `source init`.
pub async fn run(
    context: &mut Context<'_, '_>,
    file: &Path,
    rows: bool,
    expected: &[Money],
) -> Result<Exit, Problem> {
    let source = Source::open(Config::read(file)?).await?;
    let config = source.config();
    let payers = PayerCheck::new(&source)?;
    let can_pay = |row: &Row, debt: &Debt| payers.can_pay(row, debt);
    // First, because the queries below may be slow without the index.
    let missing_indexes = source.missing_indexes().await?;
    for index in &missing_indexes {
        context.say(&index.to_string());
    }
    let unread = Unread::find(&source, &std::env::temp_dir()).await?;
    let totals = TotalCheck::run(&source, &std::env::temp_dir(), &*context.env.clock).await?;
    let mut survey = Survey::begin(&source, &std::env::temp_dir()).await?;
    survey.hold_rows_of(&totals);
    survey.try_rows(context.env.clock.clone());
    let mut printer = context.printer();
    let mut listing = rows.then(|| printer.listing("rows"));
    while let Some(charges) = survey.next(can_pay).await? {
        if let Some(listing) = &mut listing {
            charges
                .into_iter()
                .try_for_each(|charge| listing.row(charge))?;
        }
    }
    let summary = &survey.summary;
    let sample = Sample::of(&source, summary, &payers).await;
    let headline = format!("{}; nothing charged", survey.summary);
    if let Some(listing) = listing {
        listing.end(false, "no row is due")?;
        for line in [vec![headline], summary.anomalies.lines(), sample.lines()].concat() {
            context.say(&line);
        }
    } else {
        let lines = [vec![headline], summary.details(), sample.lines()].concat();
        print(
            context,
            &lines,
            source.name(),
            summary_json(summary, &unread, &missing_indexes).merge(sample_json(sample)),
        )?;
    }
    for note in notes(&source).await? {
        context.say(&note);
    }
    let preflight = source.preflight().await?;
    for line in [totals.lines(), survey.notes(), preflight.lines()].concat() {
        context.say(&line);
    }
    let can_run = preflight.passes() && totals.passes() && summary.unbookable.count == 0;
    let agrees = compare(context, expected, summary, &unread);
    let needs_user =
        !agrees || summary.bad.count + summary.held.count > 0 || !config.questions().is_empty();
    Ok(if can_run && !needs_user {
        Exit::Done
    } else {
        Exit::Refused
    })
}

/// Shows the sums that may explain a difference from the user's books. False: there is one.
fn compare(
    context: &mut Context<'_, '_>,
    expected: &[Money],
    summary: &Summary,
    unread: &Unread,
) -> bool {
    unread.notes.iter().for_each(|note| context.say(note));
    if !unread.candidates.is_empty() {
        context.say("the file does not read these, and they may change what is owed:");
    }
    for (candidate, number) in unread.candidates.iter().zip(1..) {
        context.say(&format!("{number}. {candidate}"));
    }
    let now = &summary.totals;
    let later = &unread.due_later;
    if later.count() > 0 || !expected.is_empty() {
        context.say(&format!("due now: {now}; due later: {later}"));
    }
    if expected.is_empty() {
        return true;
    }
    let of_due = differences(expected, now);
    let of_all = differences(expected, &unread.open);
    if of_due.is_empty() || of_all.is_empty() {
        let when = if of_due.is_empty() {
            "now"
        } else {
            "now and later"
        };
        context.say(&format!(
            "the expected sum equals the rows that are due {when}"
        ));
        return true;
    }
    context.say(&format!(
        "due now differs from your books: {}",
        of_due.join("; ")
    ));
    if later.count() > 0 {
        context.say(&format!(
            "with the rows that are due later: {}",
            of_all.join("; ")
        ));
    }
    false
}

async fn notes(source: &Source) -> Result<Vec<String>, Error> {
    let mut notes = source.notes().await?;
    let advice = "set time_zone in the file if the application writes another";
    notes.push(match source.time_zone().await? {
        Some(zone) => format!("a time without a zone is read in {zone}: {advice}"),
        None => "the file names no due date: every open row is due at once".to_owned(),
    });
    if !source.has_payer_columns() && source.config().payers().is_none() {
        let note =
            "the file names no payment methods: without --payers, the worker charges a test card";
        notes.push(note.to_owned());
    }
    let questions = source.config().questions().iter();
    notes.extend(questions.map(|question| format!("open question: {question}")));
    Ok(notes)
}

fn summary_json(summary: &Summary, unread: &Unread, missing_indexes: &[MissingIndex]) -> Json {
    let totals = summary.totals.iter().map(total_json);
    let customers = summary
        .without_payment_method
        .iter()
        .map(CustomerId::as_str);
    let reasons = |rows: &Named| -> Vec<_> {
        rows.first
            .iter()
            .map(|(id, reason)| object! { invoice_id: id.as_str(), reason: reason.as_str() })
            .collect()
    };
    object! {
        due: summary.totals.count(),
        totals: totals.collect::<Vec<_>>(),
        without_payment_method: customers.collect::<Vec<_>>(),
        bad_rows: summary.bad.count,
        problems: reasons(&summary.bad),
        held_rows: summary.held.count,
        held: reasons(&summary.held),
        doubtful_rows: summary.doubtful.count,
        doubtful: reasons(&summary.doubtful),
        unbookable_rows: summary.unbookable.count,
        unbookable: reasons(&summary.unbookable),
        finished_rows: summary.finished.count,
        due_later: unread.due_later.iter().map(total_json).collect::<Vec<_>>(),
        candidates: unread.candidates.clone(),
        missing_indexes: missing_indexes.iter().map(index_json).collect::<Vec<_>>(),
    }
    .merge(anomalies_json(&summary.anomalies))
}

fn index_json(index: &MissingIndex) -> Json {
    object! {
        table: index.table.as_str(),
        statements: index.statements.clone(),
        create: index.create.clone(),
    }
}

fn sample_json(sample: Sample) -> Json {
    let row_json = |row: SampleRow| {
        object! {
            invoice_id: row.id,
            amount_minor: row.debt.amount.get(),
            currency: row.debt.currency.as_str(),
            due_date: row.due.map(|due| due.to_string()),
            customer_id: row.debt.customer.as_str(),
            payer_name: row.payer_name,
            provider_customer: row.provider_customer,
        }
    };
    object! { sample: Json::list(sample.rows, row_json), sample_notes: sample.notes }
}

impl output::Row for Charge {
    const HEADERS: &[&str] = &["INVOICE", "CUSTOMER", "AMOUNT", "DOUBT"];
    const CSV_HEADERS: &[&str] = &[
        "INVOICE ID",
        "CUSTOMER ID",
        "AMOUNT MINOR",
        "CURRENCY",
        "DOUBT",
        "CUSTOMER NAME",
    ];

    fn cells(&self) -> Vec<String> {
        let Charge { id, debt, doubt } = self.clone();
        let money = Money::new(debt.amount.get(), debt.currency);
        vec![
            id,
            customer_name(debt.customer.as_str()),
            money.to_string(),
            doubt.unwrap_or_default(),
        ]
    }

    fn csv_cells(&self) -> Vec<String> {
        let Charge { id, debt, doubt } = self.clone();
        let amount = debt.amount.get().to_string();
        let currency = debt.currency.to_string();
        vec![
            id,
            debt.customer.to_string(),
            amount,
            currency,
            doubt.unwrap_or_default(),
            customer_name(debt.customer.as_str()),
        ]
    }

    fn json(self) -> Json {
        object! {
            invoice_id: self.id,
            customer_id: self.debt.customer.as_str(),
            amount_minor: self.debt.amount.get(),
            currency: self.debt.currency.as_str(),
            doubt: self.doubt,
        }
    }
}
