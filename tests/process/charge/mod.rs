//! Own charges: an application charges its invoices with its own call to a provider, and the
//! provider's books judge.

mod balances;
mod charge_look_up;
mod charge_script;
mod events;
mod export_news;
mod export_shop;
mod kills;
mod later_news_advice;
mod one_path;
mod outage_run;
mod outages;
pub mod own_advice;
mod own_charge;
mod own_exports;
mod own_invoices;
mod own_needs;
mod own_payment_advice;
mod own_sum;
mod refused_begins;
mod restore_guide;
