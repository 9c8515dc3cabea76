//! `billingctl` in this process, against a fake cluster.

mod backup;
mod completion;
mod golden;
mod run;
mod script;
