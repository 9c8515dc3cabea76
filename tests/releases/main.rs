//! What any released version has stored, and programs written for the last one, work with this
//! version. `tests/released/README.md` describes the files.

mod shared;

mod archive;
mod breaks;
mod data;
mod dev;
mod flags;
mod grpc;
mod manual;
mod old_programs;
mod openapi;
mod output;
mod own_charges;
mod own_lives;
mod settings;
mod table;
