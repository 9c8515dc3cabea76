//! Describes the columns that a program reads, and the headings that the user chose for them.

use std::{fmt, str::FromStr};

use billing_explain::typed::{folded, wrong};

pub const INVOICE_ID: Column = Column::required("invoice_id").id().aliases(
    "invoice invoice# invoiceno invoicenr invoicenum* num no number id docnumber documentnumber \
     rechnung rechnungsnummer rechnungsnr rechnungnr renr belegnummer belegnr nummer nr \
     invoiceinvoicenumber",
);

pub const CUSTOMER_ID: Column = Column::required("customer_id").id().aliases(
    "customer customer# customerno customernum* customername customerfullname client clientid \
     name clientname contactname kunde kundennummer kundennr kundenid kdnr debitor*",
);

/// A column that a program reads. A heading matches in any letter case and with any punctuation.
#[derive(Clone, Copy, Debug)]
pub struct Column {
    pub name: &'static str,
    /// Its name in `--columns`. `name` is accepted there too.
    pub(crate) key: &'static str,
    pub(crate) needs_heading: bool,
    pub(crate) needs_value: bool,
    pub(crate) is_id: bool,
    pub(crate) is_amount: bool,
    aliases: &'static str,
    pub(crate) rank: fn(&Heading) -> Option<u8>,
}

/// A heading that may be proposed for a column. See [`Column::ranked_by`].
pub struct Heading<'a> {
    pub text: &'a str,
    /// `text` without letter case, accents and punctuation.
    pub name: &'a str,
    /// It is one of the column's aliases, or the column's name with a typing error.
    pub is_alias: bool,
    /// The `name` of every heading in the line.
    pub names: &'a [String],
    pub(crate) place: usize,
    pub(crate) rows: &'a [Vec<String>],
}

impl Heading<'_> {
    /// The cells below the heading that are not empty, from the first rows only.
    pub fn values(&self) -> impl Iterator<Item = &str> + Clone {
        self.rows
            .iter()
            .filter_map(|row| row.get(self.place))
            .map(String::as_str)
            .filter(|cell| !cell.is_empty())
    }

    /// For each of the first rows, the cell below this heading and the cell at `other` in `names`.
    /// A cell that a short row lacks is empty.
    pub fn values_beside(&self, other: usize) -> impl Iterator<Item = (&str, &str)> {
        self.rows.iter().map(move |row| {
            (
                row.get(self.place).map_or("", String::as_str),
                row.get(other).map_or("", String::as_str),
            )
        })
    }
}

impl Column {
    /// A column that the file may leave out.
    pub const fn optional(name: &'static str) -> Column {
        Column {
            name,
            key: name,
            needs_heading: false,
            needs_value: false,
            is_id: false,
            is_amount: false,
            aliases: "",
            rank: |heading| heading.is_alias.then_some(0),
        }
    }

    /// A column whose cells may be empty. The header must have it, unless the [`Mapping`] says
    /// that there is none.
    pub const fn expected(name: &'static str) -> Column {
        Column {
            needs_heading: true,
            ..Column::optional(name)
        }
    }

    /// A column with a value in every row.
    pub const fn required(name: &'static str) -> Column {
        Column {
            needs_value: true,
            ..Column::expected(name)
        }
    }

    /// Marks the column as one of ids. A row is then [`Broken`](crate::Broken) if a spreadsheet has
    /// rounded its id to a number such as `2.02612E+11`.
    pub const fn id(self) -> Column {
        Column {
            is_id: true,
            ..self
        }
    }

    /// Marks the column as one of amounts. The table then reports an amount that an unquoted comma
    /// may have split into two cells, and skips a last row that holds only the sum.
    pub const fn amount(self) -> Column {
        Column {
            is_amount: true,
            ..self
        }
    }

    /// Gives the column another name in `--columns`.
    pub const fn key(self, key: &'static str) -> Column {
        Column { key, ..self }
    }

    /// Sets the headings to propose for this column, separated by spaces. Write them in lower case,
    /// without accents and punctuation. A `*` at the end matches any rest.
    pub const fn aliases(self, aliases: &'static str) -> Column {
        Column { aliases, ..self }
    }

    /// Sets the function that chooses among the headings. The lowest rank is proposed, and `None`
    /// never. By default, all aliases have one rank, and other headings have none.
    pub const fn ranked_by(self, rank: fn(&Heading) -> Option<u8>) -> Column {
        Column { rank, ..self }
    }

    /// Whether a heading, without letter case, accents and punctuation, is an alias, or the name
    /// with a typing error.
    pub(crate) fn resembles(&self, heading: &str) -> bool {
        let matches = |alias: &str| match alias.strip_suffix('*') {
            Some(start) => heading.starts_with(start),
            None => heading == alias,
        };
        self.aliases.split_whitespace().any(matches)
            || (heading.len().abs_diff(self.name.len()) <= 2
                && strsim::osa_distance(heading, &folded(self.name)) <= 1)
    }

    fn has_key(&self, key: &str) -> bool {
        [self.name, self.key].map(folded).contains(&folded(key))
    }
}

/// The value of `--columns`: `invoice_id=Num,due_at=Due Date`. `due_at=` means that the file has
/// no such column. Prints as one word for a shell.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Mapping(Vec<(String, String)>);

impl Mapping {
    /// Returns the heading that the user chose for the column, if any.
    pub fn heading(&self, column: &Column) -> Option<&str> {
        let pair = self.0.iter().find(|(key, _)| column.has_key(key));
        pair.map(|(_, heading)| heading.as_str())
    }

    /// Makes `heading` the choice for the column. Replaces commas, apostrophes and control
    /// characters with spaces, because they would need escaping. Headings match without them.
    pub fn with(mut self, column: &Column, heading: &str) -> Mapping {
        let heading = heading.replace(|c: char| c.is_control() || ",'".contains(c), " ");
        self.0.retain(|(key, _)| !column.has_key(key));
        self.0.push((column.key.to_owned(), heading));
        self
    }

    /// Fails if the mapping names an unknown column, or one column twice.
    pub(crate) fn check(&self, columns: &[Column]) -> Result<(), String> {
        let mut named = Vec::new();
        for (key, _) in &self.0 {
            let Some(column) = columns.iter().find(|column| column.has_key(key)) else {
                let keys: Vec<_> = columns.iter().map(|column| column.key).collect();
                return Err(wrong(
                    key,
                    &format!("takes one of {} before each =", keys.join(", ")),
                ));
            };
            if named.contains(&column.key) {
                return Err(format!("names {} twice", column.key));
            }
            named.push(column.key);
        }
        Ok(())
    }
}

impl FromStr for Mapping {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let pair = |pair: &str| match pair.split_once('=') {
            Some((key, heading)) => Ok((key.trim().to_owned(), heading.trim().to_owned())),
            None => Err("write COLUMN=HEADING with commas between, such as customer_id=Name"),
        };
        text.split(',')
            .map(pair)
            .collect::<Result<_, _>>()
            .map(Mapping)
    }
}

impl fmt::Display for Mapping {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = self
            .0
            .iter()
            .map(|(key, heading)| format!("{key}={heading}"))
            .collect::<Vec<_>>()
            .join(",");
        write!(f, "'{}'", text.replace('\'', r"'\''"))
    }
}
