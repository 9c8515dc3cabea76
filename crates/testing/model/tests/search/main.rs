//! The exhaustive search finds what it should, and its shortcuts hide no state.

mod equivalence;
mod verdicts;
