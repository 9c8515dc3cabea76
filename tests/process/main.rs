//! Tests with real processes, one folder for each topic. The tests run side by side, so none may
//! change the state of this process, such as its umask. `make debug-product` builds their programs.

mod charge;
mod cluster;
mod counting_proxy;
mod lease;
mod office;
mod operator;
mod shared;
