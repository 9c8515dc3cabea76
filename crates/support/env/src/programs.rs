//! Finds the other programs of billingd, and tells the user how to install missing programs.

use std::{
    env,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
};

/// The programs of the package `billingd-bin`.
const IN_BILLINGD_BIN: [&str; 2] = ["billingd", "billingctl"];

/// Programs that are neither beside the running one nor on `PATH`.
#[derive(Debug)]
pub struct MissingPrograms {
    pub what: String,
    /// How to install them.
    pub next: String,
}

/// The paths of these programs. One beside the running program wins over one on `PATH`, because it
/// is of the same version. The error names all missing programs, and says how to install them.
pub fn find_programs<const N: usize>(names: [&str; N]) -> Result<[PathBuf; N], MissingPrograms> {
    let own = env::current_exe().unwrap_or_default();
    let beside = own.parent().unwrap_or(&own);
    let path = env::var_os("PATH").unwrap_or_default();
    let mut missing = Vec::new();
    let found = names.map(|name| {
        let found = [beside.to_owned()]
            .into_iter()
            .chain(env::split_paths(&path))
            .map(|folder| folder.join(name))
            .find(|file| file.is_absolute() && is_program(file));
        missing.extend(found.is_none().then_some(name));
        found.unwrap_or_default()
    });
    if missing.is_empty() {
        return Ok(found);
    }
    let installed = crate::read_small_text(&beside.with_file_name(".crates.toml"));
    Err(MissingPrograms {
        what: format!(
            "cannot find {} in {} or on PATH",
            missing.join(", "),
            beside.display()
        ),
        next: how_to_install(&missing, &installed.unwrap_or_default()),
    })
}

/// `installed` is the list of the programs that `cargo install` has put beside the running one.
fn how_to_install(missing: &[&str], installed: &str) -> String {
    let packages = missing
        .iter()
        .map(|name| match *name {
            "billingd" => "billing-server",
            name => name,
        })
        .collect::<Vec<_>>()
        .join(" ");
    if let Some((url, commit)) = git_source(installed) {
        return format!("cargo install --locked --git {url} --rev {commit} {packages}");
    }
    let ready_made = if missing.iter().all(|name| IN_BILLINGD_BIN.contains(name)) {
        "install billingd-bin's file from a release with pip or npm"
    } else {
        "keep all programs of a release's Linux archive in one folder"
    };
    format!(
        "{ready_made}; or run `make debug` in a clone; or \
         `cargo install --locked --git URL {packages}`, with the URL of billingd's repository"
    )
}

fn is_program(file: &Path) -> bool {
    let metadata = file.metadata();
    metadata.is_ok_and(|file| file.is_file() && file.permissions().mode() & 0o111 != 0)
}

/// The repository and the commit from which `cargo install` took billingd's programs, by its list
/// of lines such as `"billingctl 0.1.0 (git+URL?branch=main#COMMIT)" = ["billingctl"]`.
fn git_source(installed: &str) -> Option<(&str, &str)> {
    let line = installed
        .lines()
        .find(|line| line.starts_with("\"billingctl ") || line.starts_with("\"billing-sandbox "))?;
    let (source, _) = line.split_once("(git+")?.1.split_once(')')?;
    let (url, commit) = source.split_once('#')?;
    let url = url.split('?').next()?;
    // An HTTP URL with a user may contain an access token.
    (!(url.starts_with("http") && url.contains('@'))).then_some((url, commit))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn billingd_bin_is_advised_only_if_it_has_the_missing_programs() {
        assert!(how_to_install(&["billingd"], "").contains("billingd-bin"));
        assert!(!how_to_install(&["billingd", "billing-worker"], "").contains("billingd-bin"));
    }

    #[test]
    fn a_url_with_a_token_is_not_shown() {
        let line = |url| format!("[v1]\n\"billingctl 0.1.0 (git+{url}#0a1b)\" = []");
        let plain = line("ssh://git@example.org/b?tag=v1");
        assert_eq!(
            git_source(&plain),
            Some(("ssh://git@example.org/b", "0a1b"))
        );
        assert_eq!(git_source(&line("https://token@example.org/b")), None);
    }
}
