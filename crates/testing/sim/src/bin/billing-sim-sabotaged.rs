//! `billing-sim` built with rules that can be broken on purpose. It has a name of its own, so that
//! it is never taken for the normal binary.

fn main() -> std::process::ExitCode {
    billing_sim::commands::main()
}
