//! The web page of a node: the charge run, its invoices, and the actions of the operator.
