//! Keeps one lease and one open attempt for each invoice.

pub mod storage;
