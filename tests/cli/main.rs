//! `billingctl` in this process, against a fake cluster.

mod backup;
mod completion;
mod golden;
mod hold;
mod run;
mod script;
