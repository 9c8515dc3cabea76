//! What these tests share with the Stripe worker's, whose package in `tests/stripe` includes this
//! folder. Both packages use all of it. Steps that other tests need too are in `billing-testkit`.

pub mod browser;
pub mod collector;
pub mod disaster;
pub mod http_port;
pub mod machines;
pub mod needs;
pub mod pages;
pub mod prometheus;
pub mod random;
pub mod service;
pub mod tls;
pub mod token_cluster;
pub mod unix_user;
pub mod worker;
