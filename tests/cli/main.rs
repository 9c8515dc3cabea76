//! `billingctl` in this process, against a fake cluster.

mod backup;
mod closed_pipe;
mod completion;
mod exports;
mod golden;
mod readable;
mod run;
mod script;
