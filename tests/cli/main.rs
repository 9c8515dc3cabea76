//! `billingctl` in this process, against a fake cluster.

mod backup;
mod broken_connections;
mod closed_pipe;
mod completion;
mod exports;
mod golden;
mod large_files;
mod large_ledger;
mod lists;
mod readable;
mod run;
mod script;
