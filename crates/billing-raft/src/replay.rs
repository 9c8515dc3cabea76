//! Estimates what a start would pay to replay the log, in bytes of a snapshot that take as long to
//! load. Counts work and measures no time, so that a simulation stays repeatable.

/// Reading and decoding a log entry, and the ledger's work for each one.
pub const ENTRY_COST: u64 = 256;
const COMMAND_COST: u64 = 128;
/// An audit record stands for a change. One command may make a thousand, and so may an expiry.
const CHANGE_COST: u64 = 128;

/// The cost of a log entry whose commands have appended `audit_records`.
pub fn cost(commands: usize, audit_records: u64) -> u64 {
    ENTRY_COST + commands as u64 * COMMAND_COST + audit_records * CHANGE_COST
}
