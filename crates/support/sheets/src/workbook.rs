//! Turns one sheet of an `.xlsx` workbook into tab-separated text, with one line for each row.
//! Trusts no size that the workbook declares.

use std::{
    error::Error,
    io::{self, BufReader, Cursor, Read},
    iter::repeat_n,
};

use billing_explain::typed::quoted;
use calamine::{Reader, SheetType, SheetVisible, Xlsx};
use quick_xml::events::Event;
use zip::ZipArchive;

use crate::{
    Options, Unreadable, hidden_rows::hidden_rows, text::listed, workbook_cells::cell_text,
};

const PACKED_BYTES_MAX: u64 = 64 << 20;
/// Also bounds the text of the cells, because many cells can refer to one long string.
const UNPACKED_BYTES_MAX: u64 = 256 << 20;
/// Rows times columns, up to the last value.
const CELLS_MAX: u64 = 20_000_000;
/// calamine copies a font and a number format into every style that refers to them. These two
/// limits bound the copies.
const STYLES_BYTES_MAX: u64 = 4 << 20;
const STYLE_TAG_BYTES_MAX: usize = 2_048;
/// Older versions of Excel create three sheets. Among more, the reader looks for no empty ones.
const SHEETS_SEARCHED_MAX: usize = 3;

type Workbook<'a> = Xlsx<Cursor<&'a [u8]>>;

/// Why the workbook is refused. An error of a library means that the file is damaged.
struct Refusal(String);

impl<E: Error> From<E> for Refusal {
    fn from(error: E) -> Refusal {
        Refusal(format!(
            "the file is a ZIP archive, but no readable .xlsx workbook ({}); save the table as .xlsx or \"CSV UTF-8\"",
            quoted(&error.to_string())
        ))
    }
}

fn too_large(what: &str) -> Refusal {
    Refusal(format!(
        "the workbook {what}; save the table as \"CSV UTF-8\""
    ))
}

fn check_size(bytes: u64, bytes_max: u64, of: &str) -> Result<(), Refusal> {
    if bytes > bytes_max {
        return Err(too_large(&format!(
            "has more than {} MiB of {of}",
            bytes_max >> 20
        )));
    }
    Ok(())
}

/// Returns one sheet as tab-separated text: the sheet that `options` names, or the only visible one
/// with a value. Also returns the numbers of its hidden rows, in ascending order. Refuses a workbook
/// that is damaged or too large, and a formula without a result.
pub fn read(input: impl Read, options: &Options) -> Result<(String, Vec<u64>), Unreadable> {
    let mut packed = Vec::new();
    input.take(PACKED_BYTES_MAX + 1).read_to_end(&mut packed)?;
    let read = check_archive(&packed).and_then(|()| {
        let mut workbook = Xlsx::new(Cursor::new(&packed[..]))?;
        let sheet = choose_sheet(&mut workbook, options)?;
        let text = sheet_text(&mut workbook, &sheet)?;
        Ok((text, hidden_rows(&packed, &sheet)?))
    });
    read.map_err(|Refusal(reason)| Unreadable::Refused(reason))
}

/// Unpacks every part without keeping it. This also verifies the checksums.
fn check_archive(packed: &[u8]) -> Result<(), Refusal> {
    check_size(packed.len() as u64, PACKED_BYTES_MAX, "packed data")?;
    let mut archive = ZipArchive::new(Cursor::new(packed))?;
    let mut packed_bytes = 0_u64;
    let mut unpacked_bytes = 0_u64;
    for index in 0..archive.len() {
        let part = archive.by_index(index)?;
        let declared = part.size();
        // Parts can overlap, so their sum can exceed the size of the file.
        packed_bytes = packed_bytes.saturating_add(part.compressed_size());
        check_size(packed_bytes, PACKED_BYTES_MAX, "packed data")?;
        unpacked_bytes = unpacked_bytes.saturating_add(declared);
        check_size(unpacked_bytes, UNPACKED_BYTES_MAX, "unpacked data")?;
        let is_styles = part
            .name_raw()
            .to_ascii_lowercase()
            .ends_with(b"styles.xml");
        let mut part = part.take(declared + 1);
        if is_styles {
            check_size(declared, STYLES_BYTES_MAX, "styles")?;
            check_styles(&mut part)?;
        }
        io::copy(&mut part, &mut io::sink())?;
        if part.limit() == 0 {
            return Err(io::Error::other("a part is larger than it declares").into());
        }
    }
    Ok(())
}

fn check_styles(part: impl Read) -> Result<(), Refusal> {
    let mut xml = quick_xml::Reader::from_reader(BufReader::new(part));
    let mut tag = Vec::new();
    while xml.read_event_into(&mut tag)? != Event::Eof {
        if tag.len() > STYLE_TAG_BYTES_MAX {
            return Err(too_large(&format!(
                "has a style of more than {STYLE_TAG_BYTES_MAX} bytes"
            )));
        }
        tag.clear();
    }
    Ok(())
}

/// The sheet that the user named, or the only visible one with a value.
fn choose_sheet(workbook: &mut Workbook, options: &Options) -> Result<String, Refusal> {
    let names: Vec<_> = workbook
        .sheets_metadata()
        .iter()
        .filter(|sheet| sheet.typ == SheetType::WorkSheet && sheet.visible == SheetVisible::Visible)
        .map(|sheet| sheet.name.clone())
        .collect();
    let mut candidates = Vec::new();
    for name in &names {
        let is_candidate = match &options.sheet {
            Some(chosen) => name == chosen,
            None => names.len() > SHEETS_SEARCHED_MAX || has_value(workbook, name)?,
        };
        candidates.extend(is_candidate.then_some(name));
    }
    match candidates[..] {
        [name] => Ok(name.clone()),
        [] if options.sheet.is_none() => Err(Refusal("the workbook is empty".to_owned())),
        _ => Err(Refusal(format!(
            "the workbook has the sheets {}: pass {} with one of them",
            listed(names.iter()),
            options.flag("sheet")
        ))),
    }
}

fn has_value(workbook: &mut Workbook, sheet: &str) -> Result<bool, Refusal> {
    let mut cells = workbook.worksheet_cells_reader(sheet)?;
    while let Some(cell) = cells.next_cell()? {
        if cell_text(cell.get_value(), None).is_some() {
            return Ok(true);
        }
    }
    Ok(false)
}

fn sheet_text(workbook: &mut Workbook, sheet: &str) -> Result<String, Refusal> {
    let mut grid = Grid::default();
    let mut has_empty_cells = false;
    let mut cells = workbook.worksheet_cells_reader(sheet)?;
    while let Some((cell, style)) = cells.next_cell_with_style_id()? {
        let format = cells
            .styles()
            .get(style)
            .and_then(|style| style.number_format.as_ref());
        match cell_text(cell.get_value(), format) {
            Some(text) => grid.push(cell.get_position(), &text)?,
            None => has_empty_cells = true,
        }
    }
    drop(cells);
    if has_empty_cells {
        check_formulas(workbook, sheet)?;
    }
    Ok(grid.into_text())
}

/// Libraries write formulas without their results. Such a cell is not an empty one.
fn check_formulas(workbook: &mut Workbook, sheet: &str) -> Result<(), Refusal> {
    let mut cells = workbook.worksheet_cells_reader(sheet)?;
    while let Some(cell) = cells.next_cell_with_formula_metadata()? {
        if cell.formula.is_some() && cell_text(&cell.value, None).is_none() {
            return Err(Refusal(format!(
                "line {}: a formula has no result; open the workbook in a spreadsheet program and save it",
                cell.pos.0 + 1
            )));
        }
    }
    Ok(())
}

/// The text of a sheet so far.
#[derive(Default)]
struct Grid {
    /// Each row ends at its last value. No cell contains a tab or a line end.
    text: String,
    /// Row and column, counted from 0.
    last_cell: Option<(u32, u32)>,
    column_max: u32,
}

impl Grid {
    fn push(&mut self, (row, column): (u32, u32), cell: &str) -> Result<(), Refusal> {
        if self.last_cell >= Some((row, column)) {
            return Err(io::Error::other("the cells are out of order").into());
        }
        self.column_max = self.column_max.max(column);
        let rows = u64::from(row) + 1;
        let columns = u64::from(self.column_max) + 1;
        if rows * columns > CELLS_MAX {
            return Err(too_large(&format!(
                "has more than {CELLS_MAX} cells ({rows} rows of {columns} columns)"
            )));
        }
        let (last_row, last_column) = self.last_cell.replace((row, column)).unwrap_or_default();
        let tabs = if row == last_row {
            column - last_column
        } else {
            column
        };
        self.text.extend(repeat_n('\n', (row - last_row) as usize));
        self.text.extend(repeat_n('\t', tabs as usize));
        let cell = cell.replace(['\t', '\r', '\n'], " ").replace('"', "\"\"");
        self.text.extend(["\"", &cell, "\""]);
        check_size(self.text.len() as u64, UNPACKED_BYTES_MAX, "text")
    }

    /// Gives all rows the same width, so that none looks cut off.
    fn into_text(self) -> String {
        let mut text = String::with_capacity(self.text.len());
        for row in self.text.lines() {
            text.push_str(row);
            text.extend(repeat_n(
                '\t',
                self.column_max as usize - row.matches('\t').count(),
            ));
            text.push('\n');
        }
        text
    }
}
