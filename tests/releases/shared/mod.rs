//! What the tests of releases share with those of the Stripe worker in `tests/stripe/releases/`. It
//! needs no program but `billingd` and `billingctl`.

#![allow(dead_code, reason = "each package uses a part")]

pub mod breaks;
pub mod commands;
pub mod facts;
pub mod features;
pub mod help;
pub mod leadership;
pub mod node;
pub mod openapi;
pub mod printed;
pub mod upgrade;
