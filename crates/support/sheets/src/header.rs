//! Finds the header and the separator of a table, and matches the headings with the columns.

use std::{cmp::Reverse, io::Read};

use billing_explain::typed::{folded, quoted};

use crate::{Column, Heading, Mapping, Options, Unreadable, records::Records, text::listed};

/// The header must be among this many lines at the top.
const TOP_LINES_MAX: usize = 50;
/// Lines below the header whose values help to choose among its headings.
const SAMPLE_LINES: usize = 30;
/// Mappings that one message offers.
const CHOICES_SHOWN_MAX: usize = 4;
const SEPARATORS: [char; 4] = [',', ';', '\t', '|'];

/// The header of a table, and the place of each column in it.
#[derive(Debug)]
pub struct Header {
    pub line: u64,
    /// The mapping in use, if some headings only resemble their columns. The user must confirm it.
    pub proposal: Option<Mapping>,
    /// The mapping in use: the proposal, or else that of the user.
    pub mapping: Mapping,
    pub(crate) separator: char,
    pub(crate) headings: Vec<String>,
    /// For each column, its index in `headings`.
    pub(crate) places: Vec<Option<usize>>,
    /// The columns that the user has switched off, as in `status=`.
    declined: Vec<Column>,
}

impl Header {
    /// The heading of the nth column. None: the file does not have that column.
    pub fn heading(&self, nth: usize) -> Option<&str> {
        Some(&self.headings[(*self.places.get(nth)?)?])
    }

    /// The headings that no column uses, each with its index in [`Row::all`](crate::Row::all).
    pub fn unused(&self) -> impl Iterator<Item = (usize, &String)> {
        self.headings
            .iter()
            .enumerate()
            .filter(|(place, _)| !self.places.contains(&Some(*place)))
    }

    /// Whether a heading resembles a column that the user has switched off, as with
    /// `--columns status=`.
    pub fn is_declined(&self, heading: &str) -> bool {
        self.declined
            .iter()
            .any(|column| column.resembles(&folded(heading)))
    }

    /// Quotes, for a message, the headings that no column uses and whose index `is_read` rejects.
    /// `None` if there are none.
    pub fn ignored(&self, is_read: impl Fn(usize) -> bool) -> Option<String> {
        let ignored = self.unused().filter(|(place, _)| !is_read(*place));
        Some(listed(ignored.map(|(_, heading)| heading))).filter(|list| !list.is_empty())
    }

    /// Finds the header: tries each separator on the first `TOP_LINES_MAX` lines, and takes the
    /// line that matches the columns best. Fails if a needed column has no heading or an ambiguous
    /// one, or if `--columns` is wrong. Consumes only blank lines.
    pub(crate) fn find(
        records: &mut Records<impl Read>,
        columns: &[Column],
        options: &Options,
    ) -> Result<Header, Unreadable> {
        let flag = options.flag("columns");
        let checked = options.columns.check(columns);
        checked.map_err(|reason| Unreadable::Refused(format!("{flag} {reason}")))?;
        let Some(first) = records.skip_blanks(',')? else {
            return Err(Unreadable::Refused("the file is empty".to_owned()));
        };
        let declared = records
            .peek_line(0)?
            .map(|line| line.text.as_str())
            .and_then(declared_separator);
        let mut best: Option<Candidate> = None;
        let mut best_offset = 0;
        for offset in usize::from(declared.is_some())..TOP_LINES_MAX {
            for separator in declared.into_iter().chain(SEPARATORS) {
                if let Some(record) = records.peek(offset, separator)?
                    && let Ok(cells) = record.cells
                {
                    let next = Candidate::new(record.line, separator, cells, &[], columns, options);
                    if best.as_ref().is_none_or(|best| next.rank() > best.rank()) {
                        best = Some(next);
                        best_offset = offset;
                    }
                }
            }
            if best.as_ref().is_some_and(|best| best.is_certain(columns)) {
                break;
            }
        }
        let line = best.as_ref().map_or(first.line, |best| best.line);
        let header = match best {
            // Such headings would match, because their zero bytes count as punctuation.
            Some(best) if best.headings.concat().contains('\0') => {
                let flag = options.flag("encoding");
                Err(format!(
                    "the header has zero bytes: if the file is UTF-16 without a byte order mark, \
                     pass {flag} utf-16le or {flag} utf-16be"
                ))
            }
            Some(best) => {
                let rows = rows_below(records, best_offset, best.separator)?;
                Candidate::new(line, best.separator, best.headings, &rows, columns, options)
                    .into_header(columns, options)
            }
            None => first
                .cells
                .map_err(|unsplit| unsplit.reason)
                .and(Err("the header is missing".to_owned())),
        };
        header.map_err(|reason| Unreadable::Refused(format!("line {line}: {reason}")))
    }
}

/// The readable rows among the [`SAMPLE_LINES`] lines after the line at `offset`. Consumes none.
fn rows_below(
    records: &mut Records<impl Read>,
    offset: usize,
    separator: char,
) -> Result<Vec<Vec<String>>, Unreadable> {
    let mut rows = Vec::new();
    let mut next = offset + 1;
    while next <= offset + SAMPLE_LINES
        && let Some(record) = records.peek(next, separator)?
    {
        next += record.line_count.max(1);
        rows.extend(record.cells.ok());
    }
    Ok(rows)
}

/// Reads `sep=;`, the line that tells Excel the separator.
fn declared_separator(line: &str) -> Option<char> {
    line.trim_matches('"').strip_prefix("sep=")?.chars().next()
}

/// The places of the headings that have the column's best rank. A heading that is the column's key
/// wins if no other heading is an alias.
fn best_places(column: &Column, headings: &[Heading]) -> Vec<usize> {
    let aliases: Vec<_> = headings.iter().filter(|heading| heading.is_alias).collect();
    if let [only] = aliases[..]
        && only.text == column.key
    {
        return vec![only.place];
    }
    let ranked: Vec<_> = headings
        .iter()
        .filter_map(|heading| Some(((column.rank)(heading)?, heading.place)))
        .collect();
    let best = ranked.iter().map(|(rank, _)| *rank).min();
    ranked
        .into_iter()
        .filter(|(rank, _)| Some(*rank) == best)
        .map(|(_, place)| place)
        .collect()
}

/// A line that may be the header.
struct Candidate {
    line: u64,
    separator: char,
    headings: Vec<String>,
    /// For each column, the headings with its name, or with the name that the user chose.
    exact: Vec<Vec<usize>>,
    /// For each column without such a name, the unused headings with its best rank.
    similar: Vec<Vec<usize>>,
}

impl Candidate {
    fn new(
        line: u64,
        separator: char,
        headings: Vec<String>,
        rows: &[Vec<String>],
        columns: &[Column],
        options: &Options,
    ) -> Candidate {
        let names: Vec<_> = headings.iter().map(|heading| folded(heading)).collect();
        let places = || (0..names.len()).filter(|place| !names[*place].is_empty());
        let chosen = |column| options.columns.heading(column);
        let wanted: Vec<_> = columns
            .iter()
            .map(|column| folded(chosen(column).unwrap_or(column.name)))
            .collect();
        let named = |name: &String| places().filter(|place| names[*place] == *name).collect();
        let exact: Vec<Vec<usize>> = wanted.iter().map(named).collect();
        // A command line that names all needed columns must keep working without a confirmation.
        // So only an alias is then proposed for an optional column.
        let is_complete = columns.iter().zip(&exact).all(|(column, exact)| {
            !column.needs_heading
                || !exact.is_empty()
                || headings.iter().any(|heading| heading == column.key)
        });
        let mut similar: Vec<Vec<usize>> = Vec::new();
        for (column, exact) in columns.iter().zip(&exact) {
            let is_open = exact.is_empty() && chosen(column).is_none();
            let unused = places()
                .filter(|place| is_open && !wanted.contains(&names[*place]))
                .filter(|place| similar.iter().all(|taken| *taken != [*place]))
                .map(|place| Heading {
                    text: &headings[place],
                    name: &names[place],
                    is_alias: column.resembles(&names[place]),
                    names: &names,
                    place,
                    rows,
                })
                .filter(|heading| heading.is_alias || column.needs_heading || !is_complete);
            let best = best_places(column, &unused.collect::<Vec<_>>());
            similar.push(best);
        }
        Candidate {
            line,
            separator,
            headings,
            exact,
            similar,
        }
    }

    fn score(&self) -> usize {
        let found = |all: &[Vec<usize>]| all.iter().filter(|places| !places.is_empty()).count();
        2 * found(&self.exact) + found(&self.similar)
    }

    fn rank(&self) -> impl Ord {
        let filled = self.headings.iter().filter(|heading| !heading.is_empty());
        (
            self.score(),
            filled.count(),
            Reverse(self.line),
            self.headings.len(),
        )
    }

    fn is_certain(&self, columns: &[Column]) -> bool {
        columns
            .iter()
            .zip(&self.exact)
            .all(|(column, exact)| !column.needs_heading || !exact.is_empty())
    }

    fn into_header(self, columns: &[Column], options: &Options) -> Result<Header, String> {
        let flag = options.flag("columns");
        let all = listed(self.headings.iter());
        let mut mapping = options.columns.clone();
        let mut places = Vec::new();
        let mut missing = Vec::new();
        let mut ambiguous = None;
        for (nth, column) in columns.iter().enumerate() {
            let exact = &self.exact[nth][..];
            let similar = &self.similar[nth][..];
            match (exact, similar, options.columns.heading(column)) {
                ([place], ..) if places.contains(&Some(*place)) => {
                    let heading = quoted(&self.headings[*place]);
                    return Err(format!("{flag} uses {heading} for two columns"));
                }
                ([_], ..) => {}
                ([place, ..], ..) => {
                    return Err(format!(
                        "the header names {} twice",
                        quoted(&self.headings[*place])
                    ));
                }
                ([], _, Some("")) if !column.needs_value => {}
                ([], _, Some(heading)) => {
                    let key = column.key;
                    let heading = quoted(heading);
                    return Err(format!(
                        "{flag} names {heading} for {key}, but the header has {all}"
                    ));
                }
                ([], [], None) if column.needs_heading => missing.push(column),
                ([], [], None) => {}
                ([], [place], None) if self.headings[*place] == column.key => {}
                ([], [place], None) => mapping = mapping.with(column, &self.headings[*place]),
                ([], several, None) => ambiguous = ambiguous.or(Some((column, several))),
            }
            places.push(exact.first().or(similar.first()).copied());
        }
        if !missing.is_empty() {
            let keys: Vec<_> = missing.iter().map(|column| column.key).collect();
            let keys = keys.join(", ");
            let mapping = missing
                .iter()
                .fold(mapping, |all, column| all.with(column, "HEADING"));
            let otherwise = match missing.iter().find(|column| !column.needs_value) {
                _ if self.score() == 0 => ", or add a header if the file has none".to_owned(),
                Some(column) => {
                    format!(", or write {}= if the file has no such column", column.key)
                }
                None => String::new(),
            };
            return Err(format!(
                "found no heading for {keys} among {all}: pass {flag} {mapping}{otherwise}"
            ));
        }
        if let Some((column, places)) = ambiguous {
            let headings = places.iter().map(|place| &self.headings[*place]);
            let choice =
                |heading: &String| format!("{flag} {}", mapping.clone().with(column, heading));
            let choices: Vec<_> = headings
                .clone()
                .take(CHOICES_SHOWN_MAX)
                .map(choice)
                .collect();
            let key = column.key;
            let headings = listed(headings);
            let choices = choices.join(" or ");
            return Err(format!("{key} can be any of {headings}: pass {choices}"));
        }
        let is_declined = |column: &Column| options.columns.heading(column) == Some("");
        Ok(Header {
            declined: columns.iter().copied().filter(is_declined).collect(),
            line: self.line,
            proposal: (mapping != options.columns).then(|| mapping.clone()),
            mapping,
            separator: self.separator,
            headings: self.headings,
            places,
        })
    }
}
