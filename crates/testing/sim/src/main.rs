//! `billing-sim`: runs scenarios. The commands are in `commands/`.

fn main() -> std::process::ExitCode {
    billing_sim::commands::main()
}
