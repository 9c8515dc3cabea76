//! Reads SQLite's plans. `EXPLAIN QUERY PLAN` names neither the table behind an alias nor the
//! columns of a condition, so this reads the program that `EXPLAIN` lists. Its opcodes may change
//! between versions of SQLite, but each program of billingd has its own copy of the library.

use std::collections::BTreeMap;

use super::comparison::{Comparison, Term};
use super::read::{Access, TableRead};
use crate::database::{Cells, Session, Sql};
use crate::error::Error;

/// The root page of each table and index, its table, and its columns in their stored order. A
/// table without rowid is stored as an index.
const TREES: &str = "
    SELECT s.rootpage, s.tbl_name, c.name, c.seqno
    FROM sqlite_schema s, pragma_index_xinfo(s.name) c WHERE s.rootpage > 0
    UNION ALL SELECT s.rootpage, s.tbl_name, c.name, c.cid
    FROM sqlite_schema s, pragma_table_xinfo(s.name) c
    WHERE s.rootpage > 0 AND c.hidden <> 2 AND NOT EXISTS (SELECT 1 FROM pragma_index_xinfo(s.name))
    ORDER BY 1, 4";

/// The B-tree of a table or an index.
#[derive(Default)]
struct Tree {
    table: String,
    /// `None`: an expression, or the rowid.
    columns: Vec<Option<String>>,
}

/// A line of `EXPLAIN`. An operand that is no number is 0.
struct Instruction {
    address: usize,
    opcode: String,
    operands: [usize; 4],
}

/// The contents of a register.
#[derive(Clone, Copy)]
enum Register<'a> {
    Column { table: &'a str, column: &'a str },
    Value(Term),
}

const UNKNOWN: Register<'static> = Register::Value(Term::Computed);

impl Register<'_> {
    fn operand(self) -> Term {
        match self {
            Register::Value(operand) => operand,
            Register::Column { .. } => Term::Computed,
        }
    }
}

/// What a program has done up to an instruction.
#[derive(Default)]
struct Trace<'a> {
    cursors: BTreeMap<usize, &'a Tree>,
    registers: BTreeMap<usize, Register<'a>>,
    /// The fields of the record that was made last.
    record: Vec<Register<'a>>,
    /// The fields of each cursor's records, for an index that SQLite builds for this statement.
    inserted: BTreeMap<usize, Vec<Register<'a>>>,
    accesses: BTreeMap<&'a str, Access>,
    comparisons: BTreeMap<&'a str, Vec<Comparison>>,
}

/// Returns the statement's reads that may visit many rows, without those of its triggers.
pub async fn table_reads(session: &mut Session<'_>, sql: &Sql) -> Result<Vec<TableRead>, Error> {
    // This query also makes SQLite notice a changed schema, which EXPLAIN does not.
    let mut trees = BTreeMap::<usize, Tree>::new();
    for cells in session.rows(&Sql::plain(TREES)).await? {
        if let [_, Some(table), column, _] = &cells[..] {
            let tree = trees.entry(number(&cells, 0)).or_default();
            tree.table.clone_from(table);
            tree.columns.push(column.clone());
        }
    }
    let explain = Sql {
        text: format!("EXPLAIN {}", sql.text),
        parameters: sql.parameters.clone(),
    };
    let lines = session.rows(&explain).await?;
    // The addresses of a trigger's program begin at 0 again.
    let program: Vec<_> = lines
        .iter()
        .map(instruction)
        .enumerate()
        .take_while(|(line, instruction)| *line == instruction.address)
        .map(|(_, instruction)| instruction)
        .collect();
    // The first instruction jumps to a part at the end, which loads constants and parameters.
    let start = program.first().map_or(0, |init| init.operands[1]);
    let (body, prologue) = program.split_at(start.min(program.len()));
    let mut trace = Trace::default();
    for instruction in prologue.iter().chain(body) {
        trace.follow(instruction, &trees);
    }
    Ok(trace.into_reads())
}

fn instruction(cells: &Cells) -> Instruction {
    Instruction {
        address: number(cells, 0),
        opcode: cells.get(1).cloned().flatten().unwrap_or_default(),
        operands: [2, 3, 4, 5].map(|position| number(cells, position)),
    }
}

fn number(cells: &Cells, position: usize) -> usize {
    let cell = cells.get(position).and_then(Option::as_deref);
    cell.and_then(|text| text.parse().ok()).unwrap_or_default()
}

impl<'a> Trace<'a> {
    /// Notes the effect of an instruction. <https://sqlite.org/opcode.html> explains the operands.
    fn follow(&mut self, instruction: &Instruction, trees: &'a BTreeMap<usize, Tree>) {
        let [p1, p2, p3, p4] = instruction.operands;
        let tree = self.cursors.get(&p1).copied();
        match instruction.opcode.as_str() {
            "OpenRead" | "OpenWrite" | "ReopenIdx" => {
                self.cursors.extend(trees.get(&p2).map(|tree| (p1, tree)));
            }
            "Rewind" => self.access(tree, Access::Scan),
            // This scan runs backwards, and may end after one row, as for `max(id)`.
            "Last" => self.access(tree, Access::Search),
            "SeekGE" | "SeekGT" | "SeekLE" | "SeekLT" => {
                if (p3..p3 + p4).all(|key| self.operand(key) == Term::Constant) {
                    self.access(tree, Access::Search);
                }
                if tree.is_none() {
                    let fields = self.inserted.get(&p1).cloned().unwrap_or_default();
                    for (field, key) in fields.into_iter().zip(p3..p3 + p4) {
                        self.compare(field, self.register(key));
                    }
                }
            }
            "MakeRecord" => self.record = (p1..p1 + p2).map(|at| self.register(at)).collect(),
            "IdxInsert" => {
                self.inserted.insert(p1, self.record.clone());
            }
            "Column" => {
                let column = tree.and_then(|tree| {
                    Some(Register::Column {
                        table: &tree.table,
                        column: tree.columns.get(p2)?.as_deref()?,
                    })
                });
                self.registers.insert(p3, column.unwrap_or(UNKNOWN));
            }
            "String8" | "Integer" | "Int64" | "Real" | "Blob" => self.load(p2, Term::Constant),
            "Variable" => self.load(p2, Term::Parameter),
            "Copy" | "SCopy" => self.load(p2, self.operand(p1)),
            "Cast" => self.load(p1, self.operand(p1)),
            "Null" | "Rowid" | "IdxRowid" => self.load(p2, Term::Computed),
            "Function" | "PureFunc" | "Concat" | "Add" | "Subtract" | "Multiply" | "Divide" => {
                self.load(p3, Term::Computed);
            }
            "Eq" | "Ne" => {
                self.compare(self.register(p1), self.register(p3));
                self.compare(self.register(p3), self.register(p1));
            }
            _ => {}
        }
    }

    fn access(&mut self, tree: Option<&'a Tree>, access: Access) {
        if let Some(tree) = tree
            && self.accesses.get(tree.table.as_str()) != Some(&Access::Scan)
        {
            self.accesses.insert(&tree.table, access);
        }
    }

    fn load(&mut self, register: usize, operand: Term) {
        self.registers.insert(register, Register::Value(operand));
    }

    fn register(&self, number: usize) -> Register<'a> {
        self.registers.get(&number).copied().unwrap_or(UNKNOWN)
    }

    fn operand(&self, register: usize) -> Term {
        self.register(register).operand()
    }

    /// Notes a comparison if `own` is a column, and `other` is no column of the same table.
    fn compare(&mut self, own: Register<'a>, other: Register<'a>) {
        let Register::Column { table, column } = own else {
            return;
        };
        if matches!(other, Register::Column { table: second, .. } if second == table) {
            return;
        }
        let comparison = Comparison {
            column: column.to_owned(),
            is_cast: false,
            with: other.operand(),
        };
        self.comparisons.entry(table).or_default().push(comparison);
    }

    fn into_reads(mut self) -> Vec<TableRead> {
        self.accesses
            .into_iter()
            .map(|(table, access)| TableRead {
                schema: None,
                table: table.to_owned(),
                is_partitioned: false,
                estimated_rows: 0.0,
                access,
                searched: Vec::new(),
                filtered: self.comparisons.remove(table).unwrap_or_default(),
            })
            .collect()
    }
}
