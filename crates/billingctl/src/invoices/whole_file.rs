//! Reads a file to its end before it returns an invoice, because the last line may belong to the
//! first invoice. The lines of a large file wait in a temporary file, if there can be one.

use std::{
    collections::{HashMap, HashSet},
    io::{self, BufRead, BufReader, BufWriter, Read, Seek, Write},
    path::Path,
};

use billing_explain::typed::quoted;
use billing_proto::v1;
use billing_sheets::{Broken, Skipped, Unreadable};
use tempfile::SpooledTempFile;

use super::{
    items::{Items, Rule},
    reader::{ANY_CUSTOMER, Content, InvoiceLines, ParsedLine},
};

/// More bytes of parsed lines go to a temporary file.
const SPOOL_MEMORY_BYTES_MAX: usize = 16 << 20;
/// A file with more broken lines is refused.
const BROKEN_LINES_MAX: u64 = 100_000;
const LINES_PER_PROGRESS: u64 = 1_000;

#[derive(Debug, PartialEq)]
pub struct Line {
    pub number: u64,
    pub invoice: v1::Invoice,
    /// The amount may have payments deducted.
    pub is_open_amount: bool,
}

/// What becomes of a line. The further items of a good invoice have no outcome of their own.
pub enum LineOutcome {
    Invoice(Line),
    /// With the id of an invoice that is no longer owed.
    Settled(Skipped, String),
    /// With the id of an invoice whose status `--open` lacks. It may still be owed.
    NotInOpen(Skipped, String),
    Skipped(Skipped),
    Broken(Broken),
}

/// Stands for an id, so that millions of ids fit into memory.
type IdHash = [u8; 16];

fn id_hash(id: &str) -> IdHash {
    let hash = blake3::hash(id.as_bytes());
    std::array::from_fn(|nth| hash.as_bytes()[nth])
}

/// The lines of an id that occurs more than once.
#[derive(Default)]
struct Group {
    items: Option<Box<Items>>,
    /// The first line with this id that is not an item, and a description of that line. With such a
    /// line, the invoice is not submitted.
    obstacle: Option<(u64, &'static str)>,
}

/// A payment or a credit in a line of its own.
struct Credit {
    line: u64,
    customer: IdHash,
    invoice: Option<IdHash>,
}

/// An iterator over the outcomes of a file, in the order of its lines.
pub struct Invoices {
    spool: BufReader<SpooledTempFile>,
    groups: HashMap<IdHash, Group>,
    /// For each customer, the first line with a payment or a credit for an unknown invoice.
    loose_credits: HashMap<IdHash, u64>,
    rule: Rule,
    pub last_line: u64,
    /// What the operator should know about the file as a whole.
    pub notes: Vec<String>,
    /// Until the operator answers it, the totals may be shown, but nothing may be submitted.
    pub currency_question: Option<String>,
}

impl Invoices {
    /// Reads the whole file before any invoice is returned, to find the lines that share an id.
    /// `progress` receives the number of a line now and then. Refuses a file with too many broken
    /// lines, with a line that may be a total, or with an unread column that has other
    /// currencies or seems to mark credits.
    pub fn read(
        mut lines: InvoiceLines<impl Read>,
        mut progress: impl FnMut(u64),
    ) -> Result<Invoices, Unreadable> {
        let mut spool = BufWriter::new(new_spool(&std::env::temp_dir()));
        let mut seen = HashSet::new();
        let mut groups = HashMap::new();
        let mut credits = Vec::new();
        let mut last_line = 0;
        let mut broken = 0;
        while let Some(line) = lines.read()? {
            for hash in line.content.ids().iter().map(|id| id_hash(id)) {
                if !seen.insert(hash) {
                    groups.insert(hash, Group::default());
                }
            }
            if let Some(customer) = &line.credited_customer {
                credits.push(Credit {
                    line: line.number,
                    customer: id_hash(customer),
                    invoice: line.content.ids().first().map(|id| id_hash(id)),
                });
            }
            last_line = line.number;
            if let Content::Broken { reason, .. } = &line.content {
                broken += 1;
                if broken > BROKEN_LINES_MAX {
                    return Err(Unreadable::Refused(format!(
                        "has more than {BROKEN_LINES_MAX} broken lines, such as line {last_line}: {reason}"
                    )));
                }
            }
            write_line(&mut spool, &line).map_err(spool_error)?;
            if last_line.is_multiple_of(LINES_PER_PROGRESS) {
                progress(last_line);
            }
        }
        drop(seen);
        let notes = lines.finish()?;
        let spool = spool
            .into_inner()
            .map_err(|error| spool_error(error.into()))?;
        let mut spool = BufReader::new(spool);
        if !groups.is_empty() {
            spool.rewind()?;
            while let Some(line) = next_line(&mut spool)? {
                add_to_groups(&mut groups, &line);
            }
        }
        spool.rewind()?;
        let mut items = groups.values().filter_map(|group| group.items.as_ref());
        let rule = lines.rule(items.any(|items| items.amounts_differ));
        Ok(Invoices {
            currency_question: lines.currency_question(),
            loose_credits: loose_credits(&credits, &groups),
            spool,
            groups,
            rule,
            last_line,
            notes,
        })
    }

    /// Starts again with the first line.
    pub fn rewind(&mut self) -> io::Result<()> {
        self.spool.rewind()
    }

    fn outcome(
        &self,
        ParsedLine {
            number: line,
            content,
            ..
        }: ParsedLine,
    ) -> Option<LineOutcome> {
        let broken = |reason| Some(LineOutcome::Broken(Broken { line, reason }));
        let nothing = |id: &str, cause: &str| Skipped {
            line,
            reason: match id {
                "" => format!("a line without a number ({cause})"),
                id => format!("{}, which has nothing to charge ({cause})", quoted(id)),
            },
        };
        let (id, alone) = match content {
            Content::Item { id, terms, amount } => (id, Items::new(line, terms, amount)),
            Content::Settled { id, cause } => {
                return Some(LineOutcome::Settled(nothing(&id, &cause), id));
            }
            Content::NotInOpen { id, cause } => {
                return Some(LineOutcome::NotInOpen(nothing(&id, &cause), id));
            }
            Content::OtherDocument { id, cause, .. } => {
                return Some(LineOutcome::Skipped(nothing(&id, &cause)));
            }
            Content::Skipped { reason } => {
                return Some(LineOutcome::Skipped(Skipped { line, reason }));
            }
            Content::Continuation => return None,
            Content::Broken { reason, .. } => return broken(reason),
        };
        let group = self.groups.get(&id_hash(&id));
        if let Some((other, what)) = group.and_then(|group| group.obstacle) {
            return broken(format!(
                "invoice {id} is left out, because line {other} may belong to it and {what}"
            ));
        }
        let items = group
            .and_then(|group| group.items.as_deref())
            .unwrap_or(&alone);
        if let Some(other) = self.loose_credits.get(&id_hash(items.customer_id())) {
            return broken(format!(
                "invoice {id} is left out, because line {other} is a payment or credit of its customer: export each invoice's \"Open Amount\", or deduct that line from its invoice and delete it"
            ));
        }
        if let Some(other) = self.loose_credits.get(&id_hash(ANY_CUSTOMER)) {
            return broken(format!(
                "invoice {id} is left out, because line {other} is a payment or credit that may belong to any customer: name the customer in that line, or export each invoice's \"Open Amount\""
            ));
        }
        let first = items.first_line;
        match items.invoice(&id, self.rule) {
            Err(fault) => broken(format!("invoice {id} {fault}")),
            Ok(Some(invoice)) if line == first => Some(LineOutcome::Invoice(Line {
                number: line,
                invoice,
                is_open_amount: items.is_open_amount(),
            })),
            Ok(None) if line == first => Some(LineOutcome::Settled(
                nothing(&id, "its items add up to 0"),
                id,
            )),
            Ok(_) if self.rule == Rule::Copies => broken(format!(
                "duplicate invoice_id {id}, first used in line {first}"
            )),
            Ok(_) => None,
        }
    }
}

impl Iterator for Invoices {
    type Item = io::Result<LineOutcome>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            let line = next_line(&mut self.spool).transpose()?;
            if let Some(outcome) = line.map(|line| self.outcome(line)).transpose() {
                return Some(outcome);
            }
        }
    }
}

/// Returns each customer's first credit for an unknown invoice. A credit with the number of one of
/// the customer's invoices keeps only that invoice out.
fn loose_credits(credits: &[Credit], groups: &HashMap<IdHash, Group>) -> HashMap<IdHash, u64> {
    let mut loose = HashMap::new();
    for credit in credits {
        let names_invoice = credit
            .invoice
            .and_then(|id| groups.get(&id)?.items.as_deref())
            .is_some_and(|items| {
                credit.customer == id_hash(items.customer_id())
                    || credit.customer == id_hash(ANY_CUSTOMER)
            });
        if !names_invoice {
            loose.entry(credit.customer).or_insert(credit.line);
        }
    }
    loose
}

fn add_to_groups(groups: &mut HashMap<IdHash, Group>, line: &ParsedLine) {
    for id in line.content.ids() {
        let Some(group) = groups.get_mut(&id_hash(id)) else {
            continue;
        };
        match (&line.content, &mut group.items) {
            (Content::Item { terms, amount, .. }, Some(items)) => {
                items.add(line.number, terms, *amount)
            }
            (Content::Item { terms, amount, .. }, None) => {
                group.items = Some(Box::new(Items::new(line.number, terms.clone(), *amount)));
            }
            (Content::Continuation, _) => {}
            (Content::Broken { .. }, _) => {
                group.obstacle.get_or_insert((line.number, "is broken"));
            }
            (
                Content::Settled { .. }
                | Content::NotInOpen { .. }
                | Content::OtherDocument { .. }
                | Content::Skipped { .. },
                _,
            ) => {
                group
                    .obstacle
                    .get_or_insert((line.number, "has nothing to charge"));
            }
        }
    }
}

/// If `folder` is not writable, all lines stay in memory. The limits of a file bound them.
fn new_spool(folder: &Path) -> SpooledTempFile {
    match tempfile::tempfile_in(folder).and_then(|mut probe| probe.write_all(&[0])) {
        Ok(()) => SpooledTempFile::new_in(SPOOL_MEMORY_BYTES_MAX, folder),
        Err(_) => SpooledTempFile::new(usize::MAX),
    }
}

/// Appends the length of the encoded line, and then the line.
fn write_line(spool: &mut impl Write, line: &ParsedLine) -> io::Result<()> {
    let frame = postcard::to_vec(line).map_err(io::Error::other)?;
    spool.write_all(&frame.len().to_ne_bytes())?;
    spool.write_all(&frame)
}

fn next_line(spool: &mut impl BufRead) -> io::Result<Option<ParsedLine>> {
    if spool.fill_buf()?.is_empty() {
        return Ok(None);
    }
    let mut length = [0; size_of::<usize>()];
    spool.read_exact(&mut length)?;
    let mut frame = vec![0; usize::from_ne_bytes(length)];
    spool.read_exact(&mut frame)?;
    postcard::from_bytes(&frame)
        .map(Some)
        .map_err(io::Error::other)
}

fn spool_error(error: io::Error) -> io::Error {
    io::Error::other(format!(
        "cannot write to TMPDIR: {error}; with TMPDIR=/dev/null the lines stay in memory"
    ))
}

#[test]
fn a_large_file_needs_no_writable_folder() {
    let lines = vec![0; SPOOL_MEMORY_BYTES_MAX + 1];
    new_spool(Path::new("/dev/null"))
        .write_all(&lines)
        .expect("room in memory");
}
