//! Tests that build a released version first. `make test-upgrade` runs them.

mod all_at_once;
mod going_back;
mod node_by_node;
