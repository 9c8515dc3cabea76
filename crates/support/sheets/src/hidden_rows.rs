//! Finds the rows of a worksheet that a spreadsheet program does not show. calamine reads no
//! attributes of rows, so this file reads the sheet's XML itself.

use std::io::{self, BufReader, Cursor};

use quick_xml::{
    XmlVersion,
    events::{BytesStart, Event},
};
use zip::ZipArchive;

/// In points. A clerk cannot read a lower row, and a row of the usual font has 15.
const VISIBLE_HEIGHT_MIN: f64 = 3.0;
/// Excel nests groups of rows at most this deep.
const OUTLINE_LEVEL_MAX: usize = 7;
/// The last row that a worksheet can have.
const ROW_MAX: u64 = 1 << 20;

type Archive<'a> = ZipArchive<Cursor<&'a [u8]>>;

/// What the tag of one row says.
struct RowTag {
    /// Counted from 1.
    number: u64,
    /// By hand, by a filter, or by its height.
    is_hidden: bool,
    /// The number of groups around the row.
    level: usize,
    /// The row sums up a group, which is collapsed.
    is_collapsed: bool,
}

/// Returns the numbers of the sheet's hidden rows, counted from 1 and in ascending order. The
/// caller must have checked the sizes of the archive's parts.
pub fn hidden_rows(packed: &[u8], sheet: &str) -> io::Result<Vec<u64>> {
    let mut archive = ZipArchive::new(Cursor::new(packed))?;
    let path = sheet_path(&mut archive, sheet)?;
    let mut rows: Vec<RowTag> = Vec::new();
    let mut is_summary_below = true;
    for_each_tag(&mut archive, &path, |tag| {
        match tag.local_name().as_ref() {
            "outlinePr" => {
                is_summary_below =
                    attribute(tag, "summaryBelow")?.is_none_or(|flag| is_true(&flag));
            }
            "row" => {
                let previous = rows.last().map_or(0, |row| row.number);
                let row = row_tag(tag, previous)?;
                // This also bounds the list.
                if row.number <= previous || row.number > ROW_MAX {
                    return Err(io::Error::other("the rows are out of order, or too many"));
                }
                rows.push(row);
            }
            _ => {}
        }
        Ok(())
    })?;
    if is_summary_below {
        hide_collapsed_groups(rows.iter_mut().rev());
    } else {
        hide_collapsed_groups(rows.iter_mut());
    }
    let hidden = rows.iter().filter(|row| row.is_hidden);
    Ok(hidden.map(|row| row.number).collect())
}

/// Excel marks each row of a collapsed group as hidden, but a library may mark only the group's
/// summary. `rows` must come in the order in which a summary precedes its group.
fn hide_collapsed_groups<'a>(rows: impl Iterator<Item = &'a mut RowTag>) {
    let mut visible_level_max = OUTLINE_LEVEL_MAX;
    for row in rows {
        if row.level > visible_level_max {
            row.is_hidden = true;
        } else if row.is_collapsed {
            visible_level_max = row.level;
        } else {
            visible_level_max = OUTLINE_LEVEL_MAX;
        }
    }
}

/// A row without a number follows the `previous` one.
fn row_tag(tag: &BytesStart, previous: u64) -> io::Result<RowTag> {
    let mut row = RowTag {
        number: previous + 1,
        is_hidden: false,
        level: 0,
        is_collapsed: false,
    };
    for attribute in tag.attributes().with_checks(false) {
        let attribute = attribute.map_err(io::Error::other)?;
        let value = attribute.value.trim();
        match attribute.key.as_ref() {
            "r" => row.number = value.parse().map_err(io::Error::other)?,
            "hidden" => row.is_hidden |= is_true(value),
            "ht" => {
                let height = value.parse::<f64>();
                row.is_hidden |= height.is_ok_and(|height| height < VISIBLE_HEIGHT_MIN);
            }
            "outlineLevel" => row.level = value.parse().unwrap_or(0).min(OUTLINE_LEVEL_MAX),
            "collapsed" => row.is_collapsed = is_true(value),
            _ => {}
        }
    }
    Ok(row)
}

fn is_true(flag: &str) -> bool {
    flag == "1" || flag.eq_ignore_ascii_case("true")
}

/// Follows the archive's relationships to the part that has the sheet with this name.
fn sheet_path(archive: &mut Archive, sheet: &str) -> io::Result<String> {
    let is_workbook = |kind: &str| kind.ends_with("/officeDocument");
    let workbook = find_attribute(archive, "_rels/.rels", "Type", is_workbook, "Target")?;
    let workbook = workbook.trim_start_matches('/');
    let (folder, file) = workbook.split_at(workbook.rfind('/').map_or(0, |slash| slash + 1));
    let id = find_attribute(archive, workbook, "name", |name| name == sheet, "id")?;
    let relationships = format!("{folder}_rels/{file}.rels");
    let target = find_attribute(archive, &relationships, "Id", |other| other == id, "Target")?;
    Ok(match target.strip_prefix('/') {
        Some(from_root) => from_root.to_owned(),
        None => format!("{folder}{target}"),
    })
}

/// Returns the attribute `wanted` of the part's first tag that has it, and whose attribute `key`
/// matches.
fn find_attribute(
    archive: &mut Archive,
    path: &str,
    key: &str,
    matches: impl Fn(&str) -> bool,
    wanted: &str,
) -> io::Result<String> {
    let mut found = None;
    for_each_tag(archive, path, |tag| {
        if found.is_none() && attribute(tag, key)?.is_some_and(|value| matches(&value)) {
            found = attribute(tag, wanted)?;
        }
        Ok(())
    })?;
    found.ok_or_else(|| io::Error::other(format!("{path} does not lead to the sheet")))
}

/// Returns the value of the attribute with this name, in any namespace.
fn attribute(tag: &BytesStart, name: &str) -> io::Result<Option<String>> {
    for attribute in tag.attributes().with_checks(false) {
        let attribute = attribute.map_err(io::Error::other)?;
        if attribute.key.local_name().as_ref() == name {
            let value = attribute.normalized_value(XmlVersion::Implicit1_0);
            return Ok(Some(value.map_err(io::Error::other)?.into_owned()));
        }
    }
    Ok(None)
}

/// Visits each opening tag of a part. Like calamine, takes its path in any letter case, and with
/// either kind of slash.
fn for_each_tag(
    archive: &mut Archive,
    path: &str,
    mut visit: impl FnMut(&BytesStart) -> io::Result<()>,
) -> io::Result<()> {
    for index in 0..archive.len() {
        let part = archive.by_index(index)?;
        let name = String::from_utf8_lossy(part.name_raw()).replace('\\', "/");
        if !name.eq_ignore_ascii_case(path) {
            continue;
        }
        let mut xml = quick_xml::Reader::from_reader(BufReader::new(part));
        xml.config_mut().check_end_names = false;
        let mut buffer = Vec::new();
        loop {
            match xml.read_event_into(&mut buffer).map_err(io::Error::other)? {
                Event::Start(tag) | Event::Empty(tag) => visit(&tag)?,
                Event::Eof => return Ok(()),
                _ => {}
            }
            buffer.clear();
        }
    }
    Err(io::Error::other(format!("{path} is missing")))
}
