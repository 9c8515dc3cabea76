//! `billingctl invoice paid --file`: records each line of a file, and reports what became of it.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

use billing_client::Rejection;
use billing_explain::slips::Slip;
use billing_proto::v1::{InvoiceStatus, act_request};
use billing_sheets::Totals;
use futures::StreamExt;

use super::transfers::{Invoices, References, Transfer, total};
use crate::{
    args::{PaymentSheet, Selection},
    cluster::Cluster,
    commands::{
        act,
        bulk::{
            self, Action, Change, PAYS_A_PART,
            plan::{is_early_part, was_struck},
        },
        cancellation::has_open_payment,
        context::{Context, call_each},
        entry,
        lines::{Input, RefusedLine, Reporter, broken_json, unreadable},
        role,
    },
    failure::{Exit, Problem, or_rejection},
    invoices::{Broken, read_payments},
    output::{Card, invoice::id, json::object},
    refusal::{Message, explained},
    text::{counted, counted_was, id_argument},
};

/// What became of the lines of a file.
#[derive(Default)]
struct Report {
    paid: u64,
    /// The payments that count as `paid` or `unknown`.
    recorded: Vec<Transfer>,
    /// Recorded while a charge was open, whose money may have moved too.
    unknown: u64,
    /// By the cluster, or because the reference has paid another invoice.
    refused: Vec<RefusedLine>,
    /// Lines that are not a payment.
    broken: Vec<Broken>,
}

impl Report {
    fn refuse(&mut self, reporter: &mut Reporter<'_>, payment: Transfer, message: Message) {
        let refused = RefusedLine {
            line: payment.line,
            invoice_id: payment.invoice_id,
            reason: message.what,
            next: message.next,
        };
        reporter.refused(&refused);
        self.refused.push(refused);
    }

    /// `total`: the sum of the recorded payments, if it is known.
    fn card(mut self, total: Option<Totals>) -> Card {
        self.refused.sort_by_key(|refused| refused.line);
        let Report {
            paid,
            recorded: _,
            unknown,
            refused: refused_lines,
            broken: broken_lines,
        } = self;
        let refused = refused_lines.len() as u64;
        let broken = broken_lines.len() as u64;
        Card {
            lines: vec![
                ("paid", paid.to_string()),
                ("refused", refused.to_string()),
                ("broken", broken.to_string()),
                ("unknown", unknown.to_string()),
                (
                    "total",
                    total.map(|sum| sum.to_string()).unwrap_or_default(),
                ),
            ],
            name: paid.to_string(),
            json: object! {
                paid, refused, broken, refused_lines, broken_lines: broken_json(broken_lines),
                unknown,
            },
        }
    }
}

/// Records the file's payments after a confirmation. A refused line does not stop the others.
pub async fn run(
    mut context: Context<'_, '_>,
    path: &Path,
    other_reference: bool,
    selection: &Selection,
    sheet: &PaymentSheet,
) -> Result<Exit, Problem> {
    let now = context.now_in(&selection.zone);
    let Input { name, text, .. } = Input::open(path, context.streams.stdin)?;
    let options = selection.sheet.options();
    let zone = selection.zone.time_zone.as_ref();
    let read = read_payments(text, &options, sheet, zone, now.date()).map_err(|error| {
        let next = "nothing was recorded; see billingctl invoice paid --help";
        unreadable(&name, error, next)
    })?;
    for note in &read.notes {
        context.say(&format!("{name}: {note}"));
    }
    let invoices = Invoices::read(context.cluster, &read.good).await?;
    let in_file = References::of(&read.good);
    let mut payments = Vec::new();
    let mut refused = Vec::new();
    for line in read.good {
        match invoices.transfer(line, &in_file, &now, other_reference) {
            Ok(payment) => payments.push(payment),
            Err(line) => refused.push(line),
        }
    }
    for payment in &payments {
        for warning in &payment.warnings {
            context.say(&format!("{name}:{}: {warning}", payment.line));
        }
    }
    let mut repeats = payments.iter().filter(|payment| payment.is_repeat());
    if let Some(first) = repeats.next() {
        context.say(&format!(
            "{name}: {} recorded before, first line {}; a further transfer needs a reference of its own",
            counted_was(1 + repeats.count() as u64, "line"),
            first.line
        ));
    }
    let count = (payments.len() + refused.len()) as u64;
    if !selection.yes && !selection.dry_run && !payments.is_empty() {
        context.confirm_many(&effect(&payments))?;
    }
    let cluster = context.cluster;
    let format = context.options.output;
    let mut reporter = Reporter::new(name, context.progress(Some(count)), format);
    for broken in &read.broken {
        reporter.line(broken.line, &broken.reason);
    }
    for line in &refused {
        reporter.refused(line);
    }
    let mut report = Report {
        refused,
        broken: read.broken,
        ..Report::default()
    };
    // A file without a good line needs no node.
    let KnownReferences { paid_by, struck } = known_references(cluster, &payments).await?;
    let is_struck =
        |new: &mut Transfer| struck.contains(&(new.invoice_id.clone(), new.reference.clone()));
    let struck_payments: Vec<_> = payments.extract_if(.., is_struck).collect();
    for payment in struck_payments {
        let state = cluster.invoice(&payment.invoice_id).await?;
        let command = entry::correcting_command(&state, &payment.reference);
        let next = format!("if it counts after all: {command}");
        let message = Message::new(was_struck(&payment.reference), next);
        report.refuse(&mut reporter, payment, message);
    }
    if !other_reference {
        payments = refuse_used_references(payments, paid_by, &mut report, &mut reporter);
    }
    if selection.dry_run {
        reporter.progress.finish();
        if !payments.is_empty() {
            role::check_dry_run(cluster, role::Needed::Gate).await?;
        }
        return dry_run(context, &invoices, &payments, report).await;
    }
    let mark = |payment: Transfer| async move {
        let client = cluster.client().await?;
        let action = act_request::Action::Record(payment.action.clone());
        let marked = or_rejection(act::send(&client, action).await)?;
        let state = match marked {
            _ if payment.has_amount() => None,
            Ok(InvoiceStatus::Paid) | Err(_) => None,
            Ok(_) => cluster.invoice(&payment.invoice_id).await.ok(),
        };
        let is_part = state
            .filter(|state| state.awaits_debt())
            .map(|state| is_early_part(&state, &payment.reference));
        Ok::<_, Problem>((payment, marked, is_part))
    };
    let outcome = call_each(payments, mark, |(payment, marked, is_early_part)| {
        match (marked, is_early_part) {
            (Ok(InvoiceStatus::Paid), _) => {
                report.paid += 1;
                report.recorded.push(payment);
            }
            (Ok(status), _) if payment.has_amount() && (payment.is_repeat() || !has_open_payment(status)) => {
                if status == InvoiceStatus::Review {
                    let see = id_argument(&payment.invoice_id);
                    let note = format!("recorded, and its invoice is in REVIEW: billingctl invoice explain {see}");
                    reporter.line(payment.line, &note);
                }
                report.paid += 1;
                report.recorded.push(payment);
            }
            (Ok(_), Some(false)) => {
                let note = "recorded; its invoice is not submitted yet, and will not be charged";
                reporter.line(payment.line, note);
                report.paid += 1;
                report.recorded.push(payment);
            }
            (Ok(open), None) if has_open_payment(open) || open == InvoiceStatus::Review => {
                let see = id_argument(&payment.invoice_id);
                let note = format!(
                    "recorded, but a charge may have taken the money too: billingctl invoice get {see}"
                );
                reporter.line(payment.line, &note);
                report.unknown += 1;
                report.recorded.push(payment);
            }
            (Ok(_), _) => {
                let message = Message::new(PAYS_A_PART, "the rest needs a reference of its own");
                report.refuse(&mut reporter, payment, message);
            }
            // If the invoice is submitted before this payment is recorded, a worker charges it.
            (Err(unknown @ (Rejection::NotFound { .. } | Rejection::NotSubmitted { .. })), _) => {
                let next = "look for it: billingctl invoice list; if the id is right and its \
                            invoice comes later: billingctl invoice paid ID --reference TEXT \
                            --even-if-unknown";
                let message = Message::new(unknown.to_string(), next);
                report.refuse(&mut reporter, payment, message);
            }
            (Err(paid @ Rejection::AlreadyPaid { .. }), _) => {
                let next = "if the customer has paid a second time: billingctl invoice paid ID \
                            --reference TEXT --amount AMOUNT";
                report.refuse(&mut reporter, payment, Message::new(paid.to_string(), next));
            }
            (Err(Rejection::InvalidArgument { field, bound }), _) if field == "entry_id" => {
                let next = "a file changes no recorded entry, and takes no correction back; the \
                            rest needs a reference of its own";
                let message = Message::new(format!("the reference must be {bound}"), next);
                report.refuse(&mut reporter, payment, message);
            }
            (Err(rejection), _) => report.refuse(&mut reporter, payment, explained(&rejection)),
        }
        let recorded = report.paid + report.unknown;
        let text = format!("{recorded} of {count} recorded");
        let done = recorded + report.refused.len() as u64;
        reporter.progress.update(done, &text);
    })
    .await;
    reporter.progress.finish();
    let paid = report.paid + report.unknown;
    let unknown = report.unknown;
    let not_recorded = (report.refused.len() + report.broken.len()) as u64;
    let total = invoices.are_known().then(|| total(&report.recorded));
    context.print(report.card(total))?;
    outcome.map_err(|problem| match paid {
        0 => problem,
        paid => Problem::unknown(
            format!("{paid} recorded before this error: {}", problem.what()),
            "run the same file again: payments that are recorded stay as they are",
        ),
    })?;
    if unknown > 0 {
        return Err(Problem::unknown(
            format!(
                "the outcome for {} is not known yet, and {} not recorded",
                counted(unknown, "invoice"),
                counted_was(not_recorded, "line")
            ),
            "each ends PAID, or in REVIEW with the sum to refund: billingctl charge list",
        ));
    }
    if not_recorded == 0 {
        return Ok(Exit::Done);
    }
    Err(Problem::refused(
        format!("{} not recorded", counted_was(not_recorded, "line")),
        "correct them and run the file again: what is recorded stays as it is",
    ))
}

/// Says what the payments will do, for the confirmation.
fn effect(payments: &[Transfer]) -> String {
    let new = payments.iter().filter(|payment| !payment.is_repeat());
    let count = counted(new.count() as u64, "payment");
    let total = total(payments);
    let sum = if total.count() > 0 {
        format!(", {total}")
    } else {
        String::new()
    };
    if payments.iter().any(Transfer::has_amount) {
        format!("this records {count}{sum}: workers then charge only what stays open")
    } else {
        format!("this records {count}{sum}: the invoices are PAID then, and never charged")
    }
}

/// Shows what the payments of a file would do. `report` has the lines that are refused already.
async fn dry_run(
    mut context: Context<'_, '_>,
    invoices: &Invoices,
    payments: &[Transfer],
    report: Report,
) -> Result<Exit, Problem> {
    let mut changes: Vec<_> = if payments.iter().any(Transfer::has_amount) {
        let change = |payment: &Transfer| {
            let state = invoices.get(&payment.invoice_id)?;
            let minor = payment.new_money.map(|(minor, _)| minor);
            Some(bulk::plan::transfer(state, minor).paid_on(payment.day))
        };
        payments.iter().filter_map(change).collect()
    } else {
        let mut seen = BTreeSet::new();
        let firsts: Vec<_> = payments
            .iter()
            .filter(|payment| seen.insert(&payment.invoice_id))
            .collect();
        let wanted = firsts.iter().map(|payment| {
            (
                payment.invoice_id.clone(),
                Action::MarkPaid(&payment.reference),
            )
        });
        let planned = bulk::plan::by_id(&mut context, wanted.collect()).await?;
        planned
            .into_iter()
            .zip(firsts)
            .map(|(change, payment)| change.paid_on(payment.day))
            .collect()
    };
    let refused = report.refused.into_iter();
    changes.extend(refused.map(|line| Change::refused(line.invoice_id, line.reason)));
    bulk::report::print(&mut context, &changes, report.broken, true)
}

/// What the ledger knows about the references of a file.
#[derive(Default)]
struct KnownReferences {
    /// The invoice that each reference, in small letters, has paid.
    paid_by: BTreeMap<String, String>,
    /// Pairs of invoice and reference.
    struck: BTreeSet<(String, String)>,
}

/// Reads all invoices once, however many payments there are.
async fn known_references(cluster: &Cluster, new: &[Transfer]) -> Result<KnownReferences, Problem> {
    let wanted: BTreeSet<String> = new
        .iter()
        .map(|payment| payment.reference.to_lowercase())
        .collect();
    let mut known = KnownReferences::default();
    if wanted.is_empty() {
        return Ok(known);
    }
    let mut invoices = Box::pin(cluster.client().await?.find_invoices("", ""));
    while let Some(state) = invoices.next().await.transpose()? {
        for reference in &state.struck_references {
            if wanted.contains(&reference.to_lowercase()) {
                known.struck.insert((id(&state), reference.clone()));
            }
        }
        for reference in &state.charge_references {
            let reference = reference.to_lowercase();
            if wanted.contains(&reference) {
                known.paid_by.insert(reference, id(&state));
            }
        }
    }
    Ok(known)
}

/// Returns the payments whose reference pays no other invoice, in the ledger or in this file.
/// Refuses the others.
fn refuse_used_references(
    new: Vec<Transfer>,
    mut paid_by: BTreeMap<String, String>,
    report: &mut Report,
    reporter: &mut Reporter<'_>,
) -> Vec<Transfer> {
    let mut accepted = Vec::new();
    for payment in new {
        let holder = paid_by
            .entry(payment.reference.to_lowercase())
            .or_insert_with(|| payment.invoice_id.clone());
        if *holder == payment.invoice_id {
            accepted.push(payment);
            continue;
        }
        let slip = Slip::PaysOtherInvoice {
            reference: payment.reference.clone(),
            invoice: holder.clone(),
        };
        let next = if payment.has_amount() {
            "if each line has only its invoice's part, add --other-reference"
        } else {
            "--other-reference records it for both"
        };
        report.refuse(reporter, payment, Message::new(slip.to_string(), next));
    }
    accepted
}
