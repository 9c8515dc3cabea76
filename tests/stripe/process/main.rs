//! Tests of the Stripe worker with real processes. Build the programs first (`make debug-stripe`).
