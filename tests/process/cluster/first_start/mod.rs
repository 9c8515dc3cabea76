//! The first start, the joins and the restores of machines, with the package's scripts and real
//! processes. Needs neither root nor systemd; `make test-install` tests with both.

mod access;
mod standby;
