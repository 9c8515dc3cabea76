//! Who belongs to the cluster and who leads it: the rules, their execution, and the hand-over of
//! the leadership.

pub(super) mod changes;
pub(super) mod hand_over;
pub(super) mod removal;
pub(crate) mod rules;
pub(super) mod standby_lag;
