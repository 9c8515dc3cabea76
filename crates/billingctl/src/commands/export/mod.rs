//! `billingctl charge resolve --file`: records the news in a provider's export, and ends the
//! unknown attempts that a complete export lacks. See docs/reference/shell.md.

mod ledger;
mod lines;
mod matching;
mod news;
mod period;
mod report;
pub mod search;

use std::{
    cell::RefCell,
    collections::{BTreeSet, HashMap},
    path::Path,
};

use billing_explain::typed::TimeArg;
use billing_proto::v1::{ChargeReason, ChargeState, ReportPaymentRequest, ResolveByExportRequest};
use billing_types::Rejection;
use jiff::{Timestamp, ZonedDateTime};

use self::{
    ledger::{Invoice, Known, Period, lacking_payments, unknown_attempt},
    matching::{Owner, Payment, match_payments},
    news::{RECORDED, Step},
    period::Verdict,
    report::{Item, Outcome, Report},
};
use super::{
    context::{Context, call_each},
    lines::{Input, Reporter, unreadable},
    role,
};
use crate::{
    args::{ExportFile, Format},
    failure::{Exit, Problem, or_rejection},
    invoices::{ExportLine, read_export},
    output::{InvoiceFacts, Printer},
    packed::Packed,
    refusal::{Message, explained},
    text::{counted, counted_was, id_argument, span},
};

/// What the command will send. Each `usize` is a position in the report's items.
struct Plan<'a> {
    report: Report<'a>,
    /// The news of each invoice are in the order in which to send them.
    news: Vec<(usize, Packed<ReportPaymentRequest>)>,
    endings: Vec<Ending>,
}

/// An attempt that the export shows as not charged.
struct Ending {
    item: usize,
    /// The holders that have not reported the end of their function.
    vanished: Option<String>,
    in_flight_ms: u64,
}

/// Shows a preview, asks, records the news, and then ends the attempts. A refused line does not
/// stop the others.
pub async fn run(
    mut context: Context<'_, '_>,
    path: &Path,
    file: &ExportFile,
    evidence: Option<&str>,
) -> Result<Exit, Problem> {
    let now = context.now_in(&file.zone);
    let period = stated_period(file, path, &now)?;
    let Input { name, text, .. } = Input::open(path, context.streams.stdin)?;
    let zone = file.zone.time_zone.as_ref();
    let export = read_export(
        text,
        &file.sheet.options(),
        &file.notation(),
        zone,
        now.date(),
    )
    .map_err(|error| {
        let next = "nothing was recorded; see billingctl charge resolve --help";
        unreadable(&name, error, next)
    })?;
    for note in &export.notes {
        context.say(&format!("{name}: {note}"));
    }
    if period.is_some() {
        period::check_file(&name, &export)?;
    }
    let known = Known::read(context.cluster, &export.lines, period).await?;
    let caller = context.cluster.client().await?.identity().await?;
    role::check_export(&caller, period.is_some())?;
    if let Some(period) = period {
        let lacking = lacking_payments(context.cluster, &known, &export.lines, period).await?;
        period::check_payments(&name, &lacking)?;
    }
    let payments = match_payments(&export, &known, now.time_zone());
    let mut plan = Plan::of_lines(&payments, now.timestamp());
    plan.report.broken = export.broken.clone();
    if let Some(period) = period {
        let refused = plan.refused_lines();
        for (invoice, verdict) in period::verdicts(period, &known, &payments, &refused) {
            plan.add_attempt(invoice, verdict);
        }
    }
    let format = context.options.output;
    let mut reporter = Reporter::new(name.clone(), context.progress(None), format);
    for broken in &export.broken {
        reporter.line(broken.line, &broken.reason);
    }
    reporter.progress.finish();
    if file.dry_run {
        plan.report.print(context.printer(), format, true)?;
        return exit(&plan.report);
    }
    confirm(&mut context, &mut plan, period, file.yes)?;
    let mut sent = plan.send_news(&mut context).await;
    if let Some(period) = period.filter(|_| sent.is_ok()) {
        let evidence = match evidence {
            Some(evidence) => evidence.to_owned(),
            None => format!("the export {name}"),
        };
        sent = plan.end_attempts(&context, period, &evidence).await;
    }
    let mut report = plan.report;
    report.note_unsent();
    report.print(context.printer(), format, false)?;
    sent.map_err(|problem| {
        let again = "run the same file again: what is recorded stays as it is";
        match report.count(&[Outcome::Recorded, Outcome::Kept, Outcome::Ended]) {
            0 => problem.if_unknown(again),
            done => {
                let what = format!("{done} recorded before this error: {}", problem.what());
                Problem::unknown(what, again)
            }
        }
    })?;
    exit(&report)
}

/// Returns the period for which the operator states that the export is complete. Refuses one that
/// it cannot cover.
fn stated_period(
    file: &ExportFile,
    path: &Path,
    now: &ZonedDateTime,
) -> Result<Option<Period>, Problem> {
    let Some((since, before)) = file.complete_since.zip(file.complete_before) else {
        return Ok(None);
    };
    let resolve = |flag: &str, time: TimeArg| {
        if time.depends_on_zone() && file.zone.time_zone.is_none() {
            return Err(Problem::failed(
                format!("{flag} has no time zone"),
                "pass the export's zone as --time-zone, or write a time such as 2026-12-01T09:00:00Z",
            ));
        }
        time.start(now)
            .map_err(|error| Problem::failed(format!("{flag}: {error}"), ""))
    };
    let since = resolve("--complete-since", since)?;
    let before = resolve("--complete-before", before)?;
    let saved_at = path
        .metadata()
        .ok()
        .filter(|data| data.is_file() && path != Path::new("-"))
        .and_then(|data| Timestamp::try_from(data.modified().ok()?).ok());
    let fault = if since >= before {
        "is not after --complete-since".to_owned()
    } else if before > now.timestamp() {
        "is in the future".to_owned()
    } else if let Some(at) = saved_at.filter(|at| at.as_second() + 1 < before.as_second()) {
        format!("is after the file was saved, at {at:.0}")
    } else {
        return Ok(Some(Period { since, before }));
    };
    Err(Problem::refused(
        format!("--complete-before {before:.0} {fault}"),
        "nothing changed; state the period that the export covers",
    ))
}

/// Shows the preview and asks. Only a person at a terminal can confirm that holders have stopped,
/// because no flag can answer that before they are named. Without one, their attempts are left.
fn confirm(
    context: &mut Context<'_, '_>,
    plan: &mut Plan<'_>,
    period: Option<Period>,
    yes: bool,
) -> Result<(), Problem> {
    if !context.streams.stdin_is_terminal {
        for ending in plan
            .endings
            .extract_if(.., |ending| ending.vanished.is_some())
        {
            let item = &mut plan.report.items[ending.item];
            let next = "to confirm that, repeat this in a terminal";
            item.explain(Outcome::Left, Message::new(item.note.clone(), next));
        }
    }
    let lines = plan
        .report
        .count(&[Outcome::WouldRecord, Outcome::WouldKeep]);
    let mut what = format!("this records {}", counted(lines, "line"));
    let mut needs_person = false;
    if let Some(Period { since, before }) = period {
        what += &format!(
            ", and ends {} as not charged. If the export lacks a payment from {since:.0} to \
             {before:.0}, its customer pays twice",
            counted(plan.endings.len() as u64, "attempt")
        );
        let vanished = plan
            .endings
            .iter()
            .filter(|ending| ending.vanished.is_some());
        if let Some(in_flight_ms) = vanished.clone().map(|ending| ending.in_flight_ms).max() {
            let names = vanished.flat_map(|ending| ending.vanished.iter());
            let names: BTreeSet<_> = names.flat_map(|names| names.split(", ")).collect();
            what += &format!(
                ". These processes were permitted to charge, and must have stopped at least {} \
                 before {before:.0}: {}",
                span(in_flight_ms),
                names.into_iter().collect::<Vec<_>>().join(", ")
            );
            needs_person = true;
        }
    }
    if !needs_person && (yes || (lines == 0 && plan.endings.is_empty())) {
        return Ok(());
    }
    let columns = context.streams.stdout_columns;
    let printer = Printer::new(context.streams.stderr, Format::Table, columns);
    plan.report.print(printer, Format::Table, true)?;
    context.confirm_many(&what)
}

fn exit(report: &Report<'_>) -> Result<Exit, Problem> {
    let lines = report.count(&[Outcome::Refused]) + report.broken.len() as u64;
    let attempts = report.count(&[Outcome::Left]);
    let mut faults = Vec::new();
    if lines > 0 {
        faults.push(format!("{} not taken", counted_was(lines, "line")));
    }
    if attempts > 0 {
        faults.push(format!("{} left unknown", counted_was(attempts, "attempt")));
    }
    if faults.is_empty() {
        return Ok(Exit::Done);
    }
    Err(Problem::refused(
        faults.join(", and "),
        "follow their notes, and run the file again: what is recorded stays as it is",
    ))
}

impl<'a> Plan<'a> {
    fn of_lines(payments: &[Payment<'a>], now: Timestamp) -> Plan<'a> {
        let mut items = Vec::new();
        let mut all_news = Vec::new();
        let mut has_repeat = false;
        let no_invoice = InvoiceFacts::default();
        let item_of = |line: &'a ExportLine, state: &InvoiceFacts| Item {
            line: Some(line),
            invoice_id: line.invoice_id(),
            key: String::new(),
            amount: lines::money(line, state).ok().flatten(),
            outcome: Outcome::Other,
            note: String::new(),
        };
        for payment in payments {
            let Owner::Own(target) = &payment.owner else {
                for line in &payment.lines {
                    let mut item = item_of(line, &no_invoice);
                    if let Owner::Refused(message) = &payment.owner {
                        item.explain(Outcome::Refused, message.clone());
                    }
                    items.push(item);
                }
                continue;
            };
            let state = &target.invoice.state();
            for (line, step) in news::steps(&payment.lines, target, state, now) {
                let mut item = item_of(line, state);
                item.invoice_id = target.invoice.id;
                item.key = target.key.clone().unwrap_or_default();
                let (outcome, message, news) = match step {
                    Step::Send(news, _) | Step::Remember(news) if target.is_early => {
                        let note = "billingd does not know this invoice yet, and keeps the line for \
                                    its first charge_once";
                        (Outcome::WouldKeep, Message::new(note, ""), Some(news))
                    }
                    Step::Send(news, note) => {
                        (Outcome::WouldRecord, Message::new(note, ""), Some(news))
                    }
                    Step::Remember(news) => {
                        let note =
                            Message::new("it is not pending, so its failure ends nothing", "");
                        (Outcome::Unchanged, note, Some(news))
                    }
                    // One repeat tells the cluster that exports arrive, even if they have no news.
                    Step::Repeat(news) => {
                        let first = (!has_repeat).then_some(news);
                        has_repeat = true;
                        (Outcome::Unchanged, Message::new(RECORDED, ""), first)
                    }
                    Step::Skip(note) => (Outcome::Unchanged, Message::new(note, ""), None),
                    Step::Refuse(message) => (Outcome::Refused, message, None),
                };
                item.explain(outcome, message);
                if let Some(news) = news {
                    all_news.push((items.len(), Packed::new(&news.into())));
                }
                items.push(item);
            }
        }
        Plan {
            report: Report {
                items,
                broken: Vec::new(),
            },
            news: all_news,
            endings: Vec::new(),
        }
    }

    /// Returns a refused line for each invoice that has one.
    fn refused_lines(&self) -> HashMap<&'a str, u64> {
        let items = self.report.items.iter();
        items
            .filter(|item| item.outcome == Outcome::Refused)
            .filter_map(|item| Some((item.invoice_id, item.line_number()?)))
            .collect()
    }

    fn add_attempt(&mut self, invoice: Invoice<'a>, verdict: Verdict) {
        let state = &invoice.state();
        let (outcome, note) = match verdict {
            Verdict::Outside(reason) => (Outcome::Outside, reason.to_owned()),
            Verdict::Doubt(reason) => (Outcome::Left, reason),
            Verdict::End => {
                let own = state.own_charge().filter(|own| !own.holders_ended);
                let vanished = own.map(|own| own.running_holders.clone());
                let note = match &vanished {
                    Some(holders) => format!("not charged, if {holders} had stopped"),
                    None => "not charged".to_owned(),
                };
                self.endings.push(Ending {
                    item: self.report.items.len(),
                    vanished,
                    in_flight_ms: state.in_flight_ms(),
                });
                (Outcome::WouldEnd, note)
            }
        };
        let key = unknown_attempt(state).map(|attempt| attempt.key.clone());
        self.report.items.push(Item {
            line: None,
            invoice_id: invoice.id,
            key: key.unwrap_or_default(),
            amount: None,
            outcome,
            note,
        });
    }

    /// Sends the news of many invoices at a time, and those of one invoice in their order.
    async fn send_news(&mut self, context: &mut Context<'_, '_>) -> Result<(), Problem> {
        let client = &context.cluster.client().await?;
        let invoice_of = |(place, _): &(usize, _)| self.report.items[*place].invoice_id;
        // The sort is stable, so it keeps the order within an invoice.
        self.news.sort_by_key(invoice_of);
        let invoices: Vec<_> = self
            .news
            .chunk_by(|one, next| invoice_of(one) == invoice_of(next))
            .collect();
        let count = invoices.len() as u64;
        let items = &RefCell::new(&mut self.report.items);
        let send = |all| async move {
            let all: &[(usize, Packed<ReportPaymentRequest>)] = all;
            let mut answers = Vec::new();
            let mut sent = Ok(());
            for (place, news) in all {
                match or_rejection(client.report_payment(news.unpack().into()).await) {
                    Ok(answer) => answers.push((*place, answer)),
                    Err(failure) => {
                        sent = Err(items.borrow_mut()[*place].note_failure(failure));
                        break;
                    }
                }
            }
            note_answers(&mut items.borrow_mut(), answers);
            sent
        };
        let mut progress = context.progress(Some(count));
        let mut done = 0;
        let sent = call_each(invoices, send, |()| {
            done += 1;
            progress.update(done, &format!("{done} of {count} invoices"));
        })
        .await;
        progress.finish();
        sent
    }

    /// Ends the attempts, except where the cluster has refused a line of their invoice.
    async fn end_attempts(
        &mut self,
        context: &Context<'_, '_>,
        period: Period,
        evidence: &str,
    ) -> Result<(), Problem> {
        let client = &context.cluster.client().await?;
        let refused = self.refused_lines();
        let mut requests = Vec::new();
        for ending in &self.endings {
            let item = &mut self.report.items[ending.item];
            if let Some(line) = refused.get(item.invoice_id) {
                item.explain(
                    Outcome::Left,
                    Message::new(format!("line {line} is refused"), ""),
                );
                continue;
            }
            let request = ResolveByExportRequest {
                key: item.key.clone(),
                from_unix_ms: period.since.as_millisecond(),
                to_unix_ms: period.before.as_millisecond(),
                holders_stopped: ending.vanished.is_some(),
                evidence: evidence.to_owned(),
            };
            requests.push((ending.item, request));
        }
        let items = &RefCell::new(&mut self.report.items);
        let end = |(place, request): (usize, _)| async move {
            let answer = or_rejection(client.resolve_by_export(request).await);
            let item = &mut items.borrow_mut()[place];
            match answer {
                Ok(Ok(state)) if state.reason() == ChargeReason::Paid => {
                    item.explain(Outcome::Ended, Message::new(state.message, ""));
                }
                Ok(Ok(_)) => item.explain(Outcome::Ended, Message::new("not charged", "")),
                Ok(Err(rejection)) => item.explain(Outcome::Left, explained(&rejection)),
                Err(failure) => return Err(item.note_failure(failure)),
            }
            Ok(())
        };
        call_each(requests, end, drop).await
    }
}

/// Gives the lines of one invoice the outcomes that the cluster has answered. Each `usize` is a
/// position in `items`.
fn note_answers(items: &mut [Item<'_>], answers: Vec<(usize, Result<ChargeState, Rejection>)>) {
    let needs_person = answers.last().is_some_and(
        |(_, answer)| matches!(answer, Ok(state) if state.reason() == ChargeReason::NeedsPerson),
    );
    for (place, answer) in answers {
        let item = &mut items[place];
        match answer {
            Ok(_) if item.outcome == Outcome::Unchanged => {}
            Ok(_) if item.outcome == Outcome::WouldKeep => item.outcome = Outcome::Kept,
            Ok(_) if needs_person => {
                let next = format!(
                    "billingctl invoice explain {}",
                    id_argument(item.invoice_id)
                );
                item.outcome = Outcome::Recorded;
                item.note = format!("the invoice needs a person: {next}");
            }
            Ok(_) => item.outcome = Outcome::Recorded,
            Err(rejection) => item.explain(Outcome::Refused, explained(&rejection)),
        }
    }
}
