//! Tests of the gate with a real ledger and the test provider on loopback. They lose replies, make
//! the provider forget keys, and pause and restart gates. The provider's records show how often
//! each invoice was charged.

mod balances;
mod blocked;
mod causes;
mod ceiling;
mod chaos;
mod charges;
mod closing;
mod doubt;
mod doubtful;
mod earlier;
mod found_payments;
mod jobs;
mod keyed_http;
mod keys;
mod lost_disputes;
mod methods;
mod pace;
mod proxy;
mod races;
mod refusals;
mod released;
mod searches;
mod server_errors;
mod several;
mod stripe_types;
mod tls;
mod transactions;
mod transfers;
mod unnamed;
mod waits;
mod world;
