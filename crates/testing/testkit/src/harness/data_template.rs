//! Creates a database server's data folder once for each test program. Copying the folder takes an
//! eighth of the CPU time of creating it, or less.

use std::{
    fs,
    hash::{DefaultHasher, Hash, Hasher},
    path::Path,
    process::Command,
};

use anyhow::{Context, Result};

use super::command::execute;

/// Fills the folder `data` as `create` does with `options`. The first caller runs the command, and
/// leaves a template beside the test program. Another `server` program gets another template.
pub(super) fn create_data_folder(
    server: &Path,
    create: &mut Command,
    options: &[&str],
    data: &Path,
) -> Result<()> {
    let mut hasher = DefaultHasher::new();
    let user = rustix::process::geteuid().as_raw();
    (server, fs::metadata(server)?.modified()?, options, user).hash(&mut hasher);
    let test_program = std::env::current_exe()?;
    let templates = test_program.parent().context("no folder")?;
    let template = templates.join(format!("database-{:016x}", hasher.finish()));
    if template.exists() {
        return copy_with_owners(&template, data);
    }
    execute(create.args(options))?;
    let Ok(staging) = tempfile::tempdir_in(templates) else {
        return Ok(()); // A user who cannot write there gets no template.
    };
    let copy = staging.path().join("data");
    copy_with_owners(data, &copy)?;
    // The rename publishes a whole template or none. It fails if another test was quicker.
    let _ = fs::rename(copy, template);
    Ok(())
}

fn copy_with_owners(from: &Path, to: &Path) -> Result<()> {
    execute(Command::new("cp").arg("-a").arg(from).arg(to))
}
