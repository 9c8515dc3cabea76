//! `billingctl` in this process, against a fake cluster.

mod backup;
mod completion;
mod fake;
mod golden;
mod hold;
