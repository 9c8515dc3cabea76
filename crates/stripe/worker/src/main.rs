//! `billing-worker`. The library's module `program` has its flags, signals and exit codes.

fn main() -> std::process::ExitCode {
    billing_worker::program::main()
}
