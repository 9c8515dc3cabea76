//! What operators and clerks work with: `billingctl`, the web UI, metrics, traces and the manual.

mod broken_charging;
mod changed_ids;
mod clerk;
mod corrections;
mod debts;
mod default_alerts;
mod dev;
mod doctor;
mod entries;
mod look_ups;
mod manual;
mod metrics;
mod month;
mod page;
mod plain_words;
mod proxy;
mod results;
mod traces;
mod transfer_files;
mod typed_values;
mod undo;
mod wrong_ports;
