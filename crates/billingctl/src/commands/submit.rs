//! `billingctl invoice submit`: submits a file in batches, each of which is safe to repeat. Lines
//! that are broken or refused are reported, and do not hold up the others.

use std::{
    collections::{BTreeMap, BTreeSet},
    io::{self, Read},
};

use billing_client::{Client, Failure, Rejection};
use billing_explain::{refusal::Currencies, text::money};
use billing_proto::v1::{self, submit_invoices_response::RefusedInvoice};
use billing_sheets::{Anomalies, DuplicateGroup, InvoiceTerms, Skipped, Total, Totals};
use billing_types::{Currency, InvoiceId, Money};

use super::{
    changed_ids::ChangedIds,
    context::{Context, zone_note},
    lines::{Input, RefusedLine, Reporter, broken_json, unreadable},
    submitted_lines,
};
use crate::{
    args::{Format, Submit},
    cluster::Cluster,
    expected,
    failure::{Exit, Problem},
    invoices::{Broken, InvoiceLines, Invoices, Line, LineOutcome, Plan},
    output::{
        Card, InvoiceFacts, Json, Printer,
        json::{object, time},
    },
    progress::Progress,
    refusal::{Message, of_statement},
    text::{clean, counted_was, customer_name, date, id_argument},
};

/// Invoices of one call: enough that the round trip hardly counts, few enough to show progress.
const BATCH_INVOICES: usize = 1_000;
/// Lines of each kind that the report keeps. The others are only counted: a wrong file could have
/// millions.
const LINES_KEPT_MAX: usize = 1_000;
/// Skipped lines that are named on stderr.
const SKIPPED_SHOWN_MAX: u64 = 10;

/// What became of the lines of a file.
#[derive(Default)]
struct Report {
    dry_run: bool,
    /// New or corrected. In a dry run: the good lines.
    submitted: u64,
    /// Those of `submitted` that replaced an earlier version.
    corrected: u64,
    unchanged: u64,
    /// By the cluster, for an id that a spreadsheet may have changed, for an open amount, or because
    /// the file and the cluster disagree about whether the invoice is owed.
    refused: u64,
    /// Lines that are not an invoice.
    broken: u64,
    /// Titles, totals and rows with nothing to charge.
    skipped: u64,
    /// Of the submitted and the unchanged invoices.
    totals: Totals,
    /// Of the good lines, in a dry run.
    anomalies: Anomalies,
    skipped_lines: Vec<Skipped>,
    refused_lines: Vec<RefusedLine>,
    broken_lines: Vec<Broken>,
    /// Corrected invoices that were cancelled before, and still are.
    still_cancelled: Vec<String>,
}

impl Report {
    fn not_taken(&self) -> u64 {
        self.refused + self.broken
    }

    /// `3 submitted, 1 of them corrected, 2 refused`
    fn text(&self) -> String {
        let word = if self.dry_run { "good" } else { "submitted" };
        let mut text = format!("{} {word}", self.submitted);
        for (count, word) in [
            (self.corrected, "of them corrected"),
            (self.unchanged, "unchanged"),
            (self.refused, "refused"),
            (self.broken, "broken"),
        ] {
            if count > 0 {
                text.push_str(&format!(", {count} {word}"));
            }
        }
        text
    }

    fn card(self) -> Card {
        let Report {
            dry_run,
            submitted,
            corrected,
            unchanged,
            refused,
            broken,
            skipped,
            totals,
            anomalies,
            skipped_lines,
            refused_lines,
            broken_lines,
            still_cancelled,
        } = self;
        let taken = match corrected {
            0 => submitted.to_string(),
            corrected => format!("{submitted}, {corrected} of them corrected"),
        };
        let mut lines = if dry_run {
            vec![("good", taken)]
        } else {
            vec![
                ("submitted", taken),
                ("unchanged", unchanged.to_string()),
                ("refused", refused.to_string()),
            ]
        };
        if dry_run && refused > 0 {
            lines.push(("refused", refused.to_string()));
        }
        lines.push(("broken", broken.to_string()));
        if skipped > 0 {
            lines.push(("skipped", skipped.to_string()));
        }
        lines.extend(totals.iter().map(|total| ("total", total.to_string())));
        let taken = if dry_run {
            // Released programs may require the field `submitted`.
            object! { dry_run, good: submitted, submitted: 0_u64 }.merge(anomalies_json(&anomalies))
        } else {
            object! { submitted }
        };
        let skipped_line = |skipped| object! { Skipped { line, reason } = skipped };
        Card {
            lines,
            name: submitted.to_string(),
            json: taken.merge(object! {
                corrected, unchanged, refused, broken, refused_lines,
                broken_lines: broken_json(broken_lines),
                still_cancelled, skipped,
                skipped_lines: Json::list(skipped_lines, skipped_line),
                totals: Json::List(totals.iter().map(total_json).collect()),
            }),
        }
    }

    fn verdict(&self) -> Result<Exit, Problem> {
        if self.not_taken() == 0 {
            return Ok(Exit::Done);
        }
        let next = match (self.dry_run, self.submitted + self.unchanged) {
            (true, _) => "correct them; nothing was submitted",
            (false, 0) => "correct them and submit the file again",
            (false, _) => "the good ones are in; correct these and submit the file again",
        };
        let lines = counted_was(self.not_taken(), "line");
        Err(Problem::refused(format!("{lines} not taken"), next))
    }
}

pub fn total_json(total: &Total) -> Json {
    object! {
        currency: total.sum.currency.as_str(),
        invoices: total.count,
        amount_minor: u64::try_from(total.sum.minor).ok(),
        largest_amount_minor: u64::try_from(total.largest.minor).ok(),
        largest_invoice_id: total.largest_invoice_id.as_str(),
    }
}

/// The fields for the oldest due date and the possible duplicates.
pub fn anomalies_json(anomalies: &Anomalies) -> Json {
    let group_json = |group: &DuplicateGroup| {
        object! {
            customer_id: group.terms.customer_id.as_str(),
            amount_minor: group.terms.amount_minor,
            currency: group.terms.currency.as_str(),
            due_date: group.terms.due.map(|due| due.to_string()),
            invoices: group.count,
            invoice_ids: group.invoice_ids.clone(),
        }
    };
    let oldest = anomalies.oldest_due.as_ref();
    object! {
        oldest_due_date: oldest.map(|(due, _)| due.to_string()),
        oldest_invoice_id: oldest.map(|(_, invoice_id)| invoice_id.as_str()),
        possible_duplicates: anomalies.repeats.count(),
        duplicate_groups: Json::List(anomalies.groups.iter().map(group_json).collect()),
    }
}

/// Describes the first invoice of a file, or the first broken line of a file without one.
fn preview(lines: InvoiceLines<impl Read>) -> Option<String> {
    let mut first_broken = None;
    let invoices = match Invoices::read(lines, |_| {}) {
        Ok(invoices) => invoices,
        Err(error) => return Some(format!("it is then refused: {error}")),
    };
    if let Some(question) = &invoices.currency_question {
        return Some(format!("it then needs --company-currency: {question}"));
    }
    for outcome in invoices.map_while(Result::ok) {
        match outcome {
            LineOutcome::Invoice(line) => return described(line),
            LineOutcome::Broken(broken) => first_broken = first_broken.or(Some(broken)),
            LineOutcome::Settled(..) | LineOutcome::NotInOpen(..) | LineOutcome::Skipped(_) => {}
        }
    }
    first_broken.map(|Broken { line, reason }| format!("line {line} is then broken: {reason}"))
}

fn described(line: Line) -> Option<String> {
    let Line {
        number, invoice, ..
    } = line;
    let currency = Currency::new(&invoice.currency).ok()?;
    let amount = Money::new(invoice.amount_minor.unsigned_abs(), currency);
    let due = invoice
        .due_at
        .map_or("now".to_owned(), |due| date(&time(&due)));
    let id = invoice.invoice_id;
    let customer = customer_name(&invoice.customer_id);
    Some(format!(
        "line {number} is then invoice {id} of customer {customer}: {amount}, due {due}"
    ))
}

/// Returns the differences from the user's books, and adds the sums by due date to the notes.
fn compare(
    invoices: &mut Invoices,
    expected: &[Money],
    now: &jiff::ZonedDateTime,
) -> io::Result<Vec<String>> {
    if expected.is_empty() {
        return Ok(Vec::new());
    }
    let [mut all, mut due, mut later] = <[Totals; 3]>::default();
    for outcome in invoices.by_ref() {
        if let LineOutcome::Invoice(Line { invoice, .. }) = outcome? {
            let is_later = invoice
                .due_at
                .is_some_and(|at| at.seconds > now.timestamp().as_second());
            add_to(if is_later { &mut later } else { &mut due }, &invoice);
            add_to(&mut all, &invoice);
        }
    }
    invoices.rewind()?;
    invoices
        .notes
        .push(format!("due now: {due}; due later: {later}"));
    Ok(expected::differences(expected, &all))
}

fn add_to(totals: &mut Totals, invoice: &v1::Invoice) {
    if let Ok(currency) = Currency::new(&invoice.currency) {
        let amount = invoice.amount_minor.unsigned_abs();
        totals.add(&invoice.invoice_id, amount, currency);
    }
}

/// Returns the invoice's terms, with its due date in `zone`. `None`: its currency is unknown.
fn terms(invoice: &v1::Invoice, zone: &jiff::tz::TimeZone) -> Option<InvoiceTerms> {
    let due = invoice
        .due_at
        .and_then(|at| jiff::Timestamp::from_second(at.seconds).ok());
    Some(InvoiceTerms {
        customer_id: invoice.customer_id.clone(),
        amount_minor: invoice.amount_minor.unsigned_abs(),
        currency: Currency::new(&invoice.currency).ok()?,
        due: due.map(|due| zone.to_datetime(due).date()),
    })
}

/// Runs `invoice submit FILE`: reads the whole file, submits it in batches, and prints a report. If
/// the file seems to need more flags, asks for a confirmation first. Submits nothing in a dry run,
/// if the total is not `--expect-total`, or if `--company-currency` is needed.
pub async fn file(mut context: Context<'_, '_>, args: Submit) -> Result<Exit, Problem> {
    let now = context.now_in(&args.sheet.zone);
    let streams = &mut *context.streams;
    let format = context.options.output;
    let Input { name, text, bytes } = Input::open(&args.file, streams.stdin)?;
    let refused = |error| {
        let next = "nothing was submitted; see billingctl invoice submit --help";
        unreadable(&name, error, next)
    };
    let (lines, proposal) = InvoiceLines::open(text, &args.sheet).map_err(refused)?;
    let ignored_columns = lines.ignored_columns();
    let zone_note = lines.depends_on_zone().then(|| zone_note(&now));
    if let Some(proposal) = proposal {
        let mut what = vec![format!("{name} seems to need {}", proposal.flags)];
        what.extend(preview(lines));
        what.extend(proposal.doubt);
        what.extend(ignored_columns);
        // A pipe cannot be read a second time.
        if !streams.stdin_is_terminal || bytes.is_none() {
            let next = "nothing was submitted; if this is right, add these flags";
            return Err(Problem::refused(what.join("; "), next));
        }
        context.confirm(&what.join("; "))?;
        let sheet = proposal.sheet;
        return Box::pin(file(context, Submit { sheet, ..args })).await;
    }
    let terminal = streams.stderr_is_terminal;
    let clock = &*context.env.clock;
    let mut progress = Progress::new(streams.stderr, terminal, clock, None);
    let invoices = Invoices::read(lines, |line| {
        progress.update(line, &format!("{line} lines read"))
    });
    progress.finish();
    let mut invoices = invoices.map_err(refused)?;
    let differences =
        compare(&mut invoices, &args.expect_total, &now).map_err(|error| refused(error.into()))?;
    let question = invoices.currency_question.take();
    // The report of a dry run names the broken and skipped lines, which may explain a difference.
    let dry_run = args.dry_run || !differences.is_empty() || question.is_some();
    let last_line = invoices.last_line;
    let mut progress = Progress::new(streams.stderr, terminal, clock, Some(last_line));
    for note in [ignored_columns, zone_note]
        .iter()
        .flatten()
        .chain(&invoices.notes)
    {
        progress.say(&format!("{}: {note}\n", clean(&name)));
    }
    let mut changed_ids = ChangedIds::in_file(&mut invoices, &args.separate_invoice)
        .map_err(|error| refused(error.into()))?;
    match compare_ids(context.cluster, &mut changed_ids).await {
        Ok(()) => {}
        // A dry run needs no cluster.
        Err(_) if dry_run => progress.say(&format!(
            "{}: no cluster could be read, so the ids are not compared with submitted invoices\n",
            clean(&name)
        )),
        Err(problem) => return Err(problem),
    }
    let mut changed_ids = changed_ids.refusals();
    let reporter = Reporter::new(name.clone(), progress, format);
    let mut submission = Submission::new((!dry_run).then_some(context.cluster), reporter);
    submission.correct_attempted = args.correct_attempted;
    for outcome in invoices {
        match outcome {
            Ok(LineOutcome::Invoice(line)) => {
                if let Some(refused) = changed_ids.remove(&line.number) {
                    submission.refused(refused);
                    continue;
                }
                if dry_run && let Some(terms) = terms(&line.invoice, now.time_zone()) {
                    let anomalies = &mut submission.report.anomalies;
                    anomalies.add(&line.invoice.invoice_id, terms);
                }
                submission.add(line).await?;
            }
            Ok(LineOutcome::Broken(broken)) => submission.broken(broken),
            Ok(LineOutcome::Skipped(skipped)) => submission.skipped(skipped, format),
            Ok(LineOutcome::Settled(skipped, invoice_id)) => {
                submission
                    .add_settled(skipped.line, invoice_id, SkipCause::Settled)
                    .await?;
                submission.skipped(skipped, format);
            }
            Ok(LineOutcome::NotInOpen(skipped, invoice_id)) => {
                submission
                    .add_settled(skipped.line, invoice_id, SkipCause::NotInOpen)
                    .await?;
                submission.skipped(skipped, format);
            }
            Err(error) => {
                let what = format!("cannot read {name}: {error}");
                return Err(Problem::failed(what, submission.so_far()));
            }
        }
    }
    submission.flush(last_line).await?;
    submission.check_settled().await?;
    let Submission {
        mut reporter,
        report,
        ..
    } = submission;
    if report.submitted + report.unchanged + report.not_taken() == 0 {
        let text = format!("{} has a header and no invoices\n", clean(&name));
        reporter.progress.say(&text);
    }
    for line in report.anomalies.lines() {
        reporter.progress.say(&format!("{}\n", clean(&line)));
    }
    reporter.progress.finish();
    let verdict = report.verdict();
    Printer::new(streams.stdout, format, streams.stdout_columns).card(report.card())?;
    if let Some(question) = question {
        let next = "nothing was submitted; name the currency of your books with --company-currency";
        return Err(Problem::refused(question, next));
    }
    if !differences.is_empty() {
        let next = "nothing was submitted; look for the difference in the lines and columns above";
        return Err(Problem::refused(differences.join("\n"), next));
    }
    verdict
}

/// Calls the cluster only if the file has an id that a spreadsheet may have changed.
async fn compare_ids(cluster: &Cluster, changed_ids: &mut ChangedIds) -> Result<(), Problem> {
    if changed_ids.needs_ledger() {
        let client = cluster.client().await?;
        changed_ids.compare_with_ledger(&client).await?;
    }
    Ok(())
}

/// Runs `invoice generate N --submit`.
pub async fn generated(mut context: Context<'_, '_>, plan: &Plan) -> Result<Exit, Problem> {
    let cluster = context.cluster;
    let format = context.options.output;
    let progress = context.progress(Some(plan.count));
    let reporter = Reporter::new("generated".to_owned(), progress, format);
    let mut submission = Submission::new(Some(cluster), reporter);
    let mut number = 0;
    for invoice in plan.invoices() {
        number += 1;
        let line = Line {
            number,
            invoice,
            is_open_amount: false,
        };
        submission.add(line).await?;
    }
    submission.flush(number).await?;
    submission.reporter.progress.finish();
    let report = submission.report;
    let verdict = report.verdict();
    context.print(report.card())?;
    verdict
}

/// Why the file does not charge an invoice.
#[derive(Clone, Copy)]
enum SkipCause {
    Settled,
    NotInOpen,
}

impl SkipCause {
    /// What the operator should do if the invoice is still open in the cluster. A status such as
    /// `On hold` shows no payment: marking that invoice as paid would lose the debt.
    fn advice(self, invoice_id: &str) -> String {
        let id = id_argument(invoice_id);
        let paid = format!("run billingctl invoice paid {id} --reference TEXT");
        match self {
            SkipCause::Settled => format!("{paid}, or cancel it"),
            SkipCause::NotInOpen => format!(
                "its status is not in --open: if the customer has paid, {paid}; if nothing is \
                 owed, cancel it; add the status to --open only if every row that has it is unpaid"
            ),
        }
    }
}

/// A file that is being submitted.
struct Submission<'a> {
    /// None: a dry run. Called only when the file has an invoice.
    cluster: Option<&'a Cluster>,
    reporter: Reporter<'a>,
    report: Report,
    correct_attempted: bool,
    batch: Vec<Line>,
    /// The next skipped invoices to look up, with their lines.
    settled: BTreeMap<String, (u64, SkipCause)>,
}

impl<'a> Submission<'a> {
    fn new(cluster: Option<&'a Cluster>, reporter: Reporter<'a>) -> Submission<'a> {
        Submission {
            report: Report {
                dry_run: cluster.is_none(),
                ..Report::default()
            },
            cluster,
            reporter,
            correct_attempted: false,
            batch: Vec::new(),
            settled: BTreeMap::new(),
        }
    }

    async fn add(&mut self, line: Line) -> Result<(), Problem> {
        let position = line.number;
        self.batch.push(line);
        if self.batch.len() < BATCH_INVOICES {
            Ok(())
        } else {
            self.flush(position).await
        }
    }

    async fn add_settled(
        &mut self,
        line: u64,
        invoice_id: String,
        cause: SkipCause,
    ) -> Result<(), Problem> {
        if self.cluster.is_some() && InvoiceId::new(&invoice_id).is_ok() {
            self.settled.entry(invoice_id).or_insert((line, cause));
        }
        if self.settled.len() < BATCH_INVOICES {
            Ok(())
        } else {
            self.check_settled().await
        }
    }

    /// Stops the skipped invoices that an earlier file submitted, and that are still open.
    async fn check_settled(&mut self) -> Result<(), Problem> {
        let lines = std::mem::take(&mut self.settled);
        let Some(cluster) = self.cluster.filter(|_| !lines.is_empty()) else {
            return Ok(());
        };
        let stopped = self.stop_settled(cluster, &lines).await;
        stopped.map_err(|problem| self.stopped(problem, cluster.was_denied(), &[]))
    }

    /// Holds each open invoice that the file does not charge, and refuses its line.
    async fn stop_settled(
        &mut self,
        cluster: &Cluster,
        lines: &BTreeMap<String, (u64, SkipCause)>,
    ) -> Result<(), Problem> {
        let client = cluster.client().await?;
        let ids: Vec<_> = lines.keys().map(String::as_str).collect();
        let states = read_invoices(&client, &ids).await?;
        for ((id, &(line, cause)), state) in lines.iter().zip(states) {
            if !submitted_lines::is_open(&state) {
                continue;
            }
            let held = submitted_lines::hold(&client, &state).await?;
            self.refused(RefusedLine {
                line,
                invoice_id: id.clone(),
                reason: format!("invoice {id} was submitted before, and is still open; {held}"),
                next: cause.advice(id),
            });
        }
        Ok(())
    }

    fn broken(&mut self, broken: Broken) {
        self.report.broken += 1;
        self.reporter.line(broken.line, &broken.reason);
        if self.report.broken_lines.len() < LINES_KEPT_MAX {
            self.report.broken_lines.push(broken);
        }
    }

    /// Bypasses the reporter's limit, so that skipped lines cannot hide broken ones.
    fn skipped(&mut self, skipped: Skipped, format: Format) {
        self.report.skipped += 1;
        if matches!(format, Format::Table | Format::Name)
            && self.report.skipped <= SKIPPED_SHOWN_MAX
        {
            let Skipped { line, reason } = &skipped;
            let text = format!("{}:{line}: skipped {reason}\n", clean(&self.reporter.name));
            self.reporter.progress.say(&text);
        }
        if self.report.skipped_lines.len() < LINES_KEPT_MAX {
            self.report.skipped_lines.push(skipped);
        }
    }

    /// Submits the batch.
    async fn flush(&mut self, position: u64) -> Result<(), Problem> {
        let batch = std::mem::take(&mut self.batch);
        if batch.is_empty() {
            return Ok(());
        }
        if let Some(cluster) = self.cluster {
            let numbers: Vec<_> = batch.iter().map(|line| line.number).collect();
            self.submit(cluster, batch, &numbers).await?;
        } else {
            for line in &batch {
                if line.is_open_amount {
                    self.refused(open_amount_refusal(line));
                } else {
                    self.report.submitted += 1;
                    add_to(&mut self.report.totals, &line.invoice);
                }
            }
        }
        let text = self.report.text();
        self.reporter.progress.update(position, &text);
        Ok(())
    }

    /// Submits the lines with whole amounts, and compares each line with its invoice unless all of
    /// them are new. `numbers` are those of the lines.
    async fn submit(
        &mut self,
        cluster: &Cluster,
        batch: Vec<Line>,
        numbers: &[u64],
    ) -> Result<(), Problem> {
        let (open, whole): (Vec<_>, Vec<_>) =
            batch.into_iter().partition(|line| line.is_open_amount);
        let client = cluster
            .client()
            .await
            .map_err(|problem| self.stopped(problem, cluster.was_denied(), numbers))?;
        let answer = self.send(&client, &whole).await;
        let denied = answer.as_ref().is_err_and(billing_client::is_denied);
        let answer = answer.map_err(|failure| self.stopped(failure.into(), denied, numbers))?;
        self.report.submitted += answer.submitted;
        self.report.corrected += answer.corrected;
        self.report.unchanged += answer.unchanged;
        let compared = async {
            self.compare_whole(&client, &whole, answer).await?;
            self.compare_open(&client, &open).await
        };
        let compared = compared.await;
        compared.map_err(|problem| self.stopped(problem, cluster.was_denied(), &[]))
    }

    /// Reports the ledger's answer about each line. Holds an invoice whose lower amount the ledger
    /// has refused, and releases one whose line it has taken.
    async fn compare_whole(
        &mut self,
        client: &Client,
        lines: &[Line],
        answer: v1::SubmitInvoicesResponse,
    ) -> Result<(), Problem> {
        let are_new = answer.unchanged + answer.corrected == 0 && answer.refused.is_empty();
        let states = if are_new {
            vec![InvoiceFacts::default(); lines.len()]
        } else {
            read_invoices(client, &invoice_ids(lines)).await?
        };
        let mut refusals: BTreeMap<_, _> = answer
            .refused
            .into_iter()
            .map(|refused| (refused.position, refused))
            .collect();
        let corrected: BTreeSet<_> = answer.corrected_invoice_ids.into_iter().collect();
        for ((position, line), state) in (0..).zip(lines).zip(states) {
            let id = &line.invoice.invoice_id;
            if let Some(refused) = refusals.remove(&position) {
                let currencies = Currencies {
                    recorded: state.currency_code(),
                    presented: &line.invoice.currency,
                };
                let mut refused =
                    refused_line(line.number, refused, currencies, self.correct_attempted);
                let is_lower = line.invoice.amount_minor < state.amount_minor();
                if is_lower && submitted_lines::is_open(&state) {
                    let held = submitted_lines::hold(client, &state).await?;
                    refused.reason = format!("{}; {held}", refused.reason);
                }
                self.refused(refused);
                continue;
            }
            let is_cancelled = state.api_status() == v1::InvoiceStatus::Cancelled;
            add_to(&mut self.report.totals, &line.invoice);
            if is_cancelled && corrected.contains(id) {
                self.still_cancelled(line.number, id.clone());
            }
            submitted_lines::release(client, &state).await?;
        }
        Ok(())
    }

    /// Refuses each line with an open amount, unless the ledger has exactly that amount due. Holds
    /// an invoice that has more due.
    ///
    /// For example, a file shows 50 of 80 as open. If 50 became the debt, a person who records the
    /// transfer of 30 afterwards would leave only 20 to charge.
    async fn compare_open(&mut self, client: &Client, lines: &[Line]) -> Result<(), Problem> {
        let states = read_invoices(client, &invoice_ids(lines)).await?;
        for (line, state) in lines.iter().zip(states) {
            let invoice = &line.invoice;
            let is_same_debt = state.customer_id() == invoice.customer_id
                && state.currency_code() == invoice.currency;
            if is_same_debt && state.open_minor() == invoice.amount_minor {
                self.report.unchanged += 1;
                add_to(&mut self.report.totals, invoice);
                submitted_lines::release(client, &state).await?;
                continue;
            }
            let mut refused = open_amount_refusal(line);
            if submitted_lines::is_open(&state) && state.open_minor() > invoice.amount_minor {
                let held = submitted_lines::hold(client, &state).await?;
                refused.reason = format!("{}; {held}", refused.reason);
            }
            self.refused(refused);
        }
        Ok(())
    }

    async fn send(
        &self,
        client: &Client,
        lines: &[Line],
    ) -> Result<v1::SubmitInvoicesResponse, Failure> {
        if lines.is_empty() {
            return Ok(v1::SubmitInvoicesResponse::default());
        }
        let invoices: Vec<_> = lines.iter().map(|line| line.invoice.clone()).collect();
        if !self.correct_attempted {
            return client.submit_or_correct_invoices(invoices).await;
        }
        let states = read_invoices(client, &invoice_ids(lines)).await?;
        let mut request = v1::StateDebtsRequest::default();
        for (invoice, known) in invoices.into_iter().zip(states) {
            let mut statement = v1::DebtStatement::new(invoice, v1::Owner::Operator);
            statement.correct_attempted = true;
            // Only for own charges does the ledger know each payment that may still be running.
            if known.has_own_charges() {
                statement.former_customer_id = known.customer_id().to_owned();
            }
            request.statements.push(statement);
        }
        client.state_debts(request).await
    }

    /// A correction does not undo a cancellation. Only `invoice requeue` does.
    fn still_cancelled(&mut self, line: u64, invoice_id: String) {
        let text = format!(
            "invoice {invoice_id} is corrected and stays CANCELLED; to charge it: billingctl invoice requeue {} --reason TEXT",
            id_argument(&invoice_id)
        );
        self.reporter.line(line, &text);
        if self.report.still_cancelled.len() < LINES_KEPT_MAX {
            self.report.still_cancelled.push(invoice_id);
        }
    }

    fn refused(&mut self, refused: RefusedLine) {
        self.report.refused += 1;
        self.reporter.refused(&refused);
        if self.report.refused_lines.len() < LINES_KEPT_MAX {
            self.report.refused_lines.push(refused);
        }
    }

    /// Adds to a problem in the middle of the file at which line it occurred, and what was
    /// submitted before. `denied`: the cause is a certificate, a token, a role or a wrong port.
    fn stopped(&self, problem: Problem, denied: bool, numbers: &[u64]) -> Problem {
        let so_far = self.so_far();
        let at = match numbers.first() {
            Some(first) => format!("{} from line {first} on: ", self.reporter.name),
            None => String::new(),
        };
        let after = |next: &str| match next {
            "" => so_far.clone(),
            next => format!("{next}; {so_far}"),
        };
        match problem {
            Problem::Refused(message) => Problem::refused(at + &message.what, after(&message.next)),
            Problem::Failed(message) if denied => {
                Problem::failed(at + &message.what, after(&message.next))
            }
            Problem::Failed(message) => {
                let next = format!("{so_far}; `billingctl cluster status` shows how the nodes are");
                Problem::failed(at + &message.what, next)
            }
            Problem::Unknown(message) => Problem::unknown(at + &message.what, so_far),
            other @ (Problem::Reported(_) | Problem::OutputClosed) => other,
        }
    }

    fn so_far(&self) -> String {
        format!(
            "so far: {}; submitting the same file again is safe",
            self.report.text()
        )
    }
}

fn invoice_ids(lines: &[Line]) -> Vec<&str> {
    lines
        .iter()
        .map(|line| line.invoice.invoice_id.as_str())
        .collect()
}

/// Reads the invoices in the order of their ids. An unknown id has empty facts.
async fn read_invoices(client: &Client, ids: &[&str]) -> Result<Vec<InvoiceFacts>, Failure> {
    let states = client.get_balances(ids, false).await?;
    Ok(states
        .into_iter()
        .map(|state| InvoiceFacts::from(state.unwrap_or_default()))
        .collect())
}

fn open_amount_refusal(line: &Line) -> RefusedLine {
    let invoice_id = line.invoice.invoice_id.clone();
    let open = money(
        line.invoice.amount_minor.unsigned_abs().into(),
        &line.invoice.currency,
    );
    RefusedLine {
        line: line.number,
        reason: format!(
            "invoice {invoice_id} has {open} open, and its line does not show that this is its total"
        ),
        next: format!(
            "record each payment with billingctl invoice paid {} --reference TEXT --amount AMOUNT \
             --even-if-unknown, and then submit its total from a file that has only a column \
             \"Total\"",
            id_argument(&invoice_id)
        ),
        invoice_id,
    }
}

fn refused_line(
    line: u64,
    refused: RefusedInvoice,
    currencies: Currencies<'_>,
    correct_attempted: bool,
) -> RefusedLine {
    let RefusedInvoice {
        invoice_id,
        reason,
        rejection,
        position: _,
    } = refused;
    // A newer server has reasons that this billingctl does not know. `reason` is the server's text.
    let rejection = rejection.and_then(|rejection| Rejection::try_from(rejection).ok());
    let Message { what, next } = match &rejection {
        Some(rejection) => of_statement(rejection, currencies, correct_attempted),
        None => Message::new(reason, ""),
    };
    RefusedLine {
        line,
        invoice_id,
        reason: what,
        next,
    }
}

#[test]
fn a_status_that_open_lacks_is_not_taken_for_a_payment() {
    let file = "invoice_id,customer_id,amount_minor,currency,status\n\
                a,c,100,EUR,On hold\nb,c,250,EUR,Paid\nd,c,70,EUR,Sent\n";
    let sheet = crate::args::InvoiceSheet {
        open: vec!["Sent".to_owned()],
        ..Default::default()
    };
    let (lines, _) = InvoiceLines::open(file.as_bytes(), &sheet).expect("a header");
    let mut outcomes = Invoices::read(lines, |_| {}).expect("a good file");
    assert!(matches!(
        outcomes.next(),
        Some(Ok(LineOutcome::NotInOpen(..)))
    ));
    assert!(matches!(
        outcomes.next(),
        Some(Ok(LineOutcome::Settled(..)))
    ));
    let advice = SkipCause::NotInOpen.advice("a");
    assert!(advice.contains("if the customer has paid, run"), "{advice}");
}
