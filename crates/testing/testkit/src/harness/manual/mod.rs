//! Runs the examples of a page of the manual against `billingctl dev`, as a reader would in a
//! clone.
//!
//! An example must print the output that the page shows, and exit with 0, or with 1 if the page
//! shows `refused:`. Free ports take the place of the default ones in commands and output.

mod markdown;

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use tempfile::{NamedTempFile, TempDir};

use self::markdown::{Example, Language, examples, output_matches};
use super::dev::{Dev, dev};
use super::steps::python_with_client;
use super::{Output, Process, binary, free_ports};
use crate::{python_with, require_command};

pub use self::markdown::{code_blocks, make_dev_flags};

const DEFAULT_NODES: [&str; 3] = ["127.0.0.1:7101", "127.0.0.1:7102", "127.0.0.1:7103"];
const DEFAULT_HTTP: [&str; 3] = ["127.0.0.1:8101", "127.0.0.1:8102", "127.0.0.1:8103"];

/// A reader's clone, in which `billingctl dev` runs.
pub struct Reader {
    pub dev: Dev,
    /// The address that stands for each default address.
    addresses: BTreeMap<&'static str, String>,
    /// The examples get these variables.
    variables: BTreeMap<&'static str, OsString>,
    folder: TempDir,
}

impl Reader {
    /// Starts `billingctl dev` with these flags.
    pub async fn start(dev_flags: &str) -> Result<Reader> {
        let folder = tempfile::tempdir()?;
        let billingctl = binary("billingctl")?;
        let programs = billingctl.parent().context("a program is in a folder")?;
        fs::create_dir(folder.path().join("target"))?;
        symlink(programs, folder.path().join("target/debug"))?;
        let dev = Dev::start(folder.path(), dev(&billingctl, dev_flags)).await?;

        // The pages name three nodes. If fewer run, the other addresses refuse connections.
        let mut addresses = BTreeMap::new();
        for (defaults, kind) in [(DEFAULT_NODES, "clients"), (DEFAULT_HTTP, "web_ui")] {
            let unused = free_ports(defaults.len())?;
            for (node, default) in defaults.into_iter().enumerate() {
                let address = dev.address(&format!("nodes/{node}/{kind}"));
                let address = address.unwrap_or_else(|_| format!("127.0.0.1:{}", unused[node]));
                addresses.insert(default, address);
            }
        }
        if !dev_flags.contains("--nodes-only") {
            addresses.insert("127.0.0.1:7300", dev.address("api")?);
            addresses.insert("127.0.0.1:7301", dev.address("sandbox")?);
        }
        let variables = BTreeMap::from([
            ("no_proxy", "127.0.0.1".into()),
            ("BILLINGCTL_ENDPOINTS", dev.endpoints().join(",").into()),
        ]);
        Ok(Reader {
            dev,
            addresses,
            variables,
            folder,
        })
    }

    /// The examples' working directory.
    pub fn folder(&self) -> &Path {
        self.folder.path()
    }

    /// Sets a variable for all later examples.
    pub fn set(&mut self, name: &'static str, value: impl Into<OsString>) {
        self.variables.insert(name, value.into());
    }

    /// Saves a block of a page as an executable file.
    pub fn write(&self, name: &str, code: &str) -> Result<()> {
        let path = self.folder().join(name);
        fs::write(&path, self.with_real_addresses(code))?;
        Ok(fs::set_permissions(
            path,
            fs::Permissions::from_mode(0o700),
        )?)
    }

    /// Starts a shell script, which ends at its first error.
    pub fn spawn(&self, script: &str) -> Result<Process> {
        let mut shell = Command::new("sh");
        shell.args(["-ec", &self.with_real_addresses(script)]);
        self.start_process(script, shell)
    }

    fn start_process(&self, name: &str, mut command: Command) -> Result<Process> {
        command.current_dir(&self.folder).envs(&self.variables);
        // A file of its own, because an earlier process may still print.
        let log = NamedTempFile::new_in(&self.folder)?;
        Process::start(name, command, &Output::File(log.into_temp_path().keep()?))
    }

    /// Runs the examples of a page in a new terminal.
    pub async fn follow(&self, page: &str) -> Result<()> {
        let examples = examples(page);
        ensure!(!examples.is_empty(), "the page has no example");
        let mut exports = String::new();
        for example in &examples {
            let Example { code, shown, .. } = example;
            let mut printed = if code == "make dev" {
                self.dev.printed()
            } else {
                self.run(example, &exports).await?
            };
            for (default, address) in &self.addresses {
                printed = printed.replace(address, default);
            }
            ensure!(
                output_matches(shown, &printed),
                "{code}\nThe page shows:\n{shown}\nThe example printed:\n{printed}"
            );
            if code.starts_with("export ") {
                exports += &format!("{code}\n");
            }
        }
        Ok(())
    }

    /// Runs an example after the page's earlier `export` commands, and returns its output.
    async fn run(&self, example: &Example, exports: &str) -> Result<String> {
        let code = self.with_real_addresses(&example.code);
        let mut command = interpreter(example.language).context("a tool is missing")?;
        match example.language {
            Language::Shell => command.arg(format!("{exports}{code}")),
            Language::Python | Language::JavaScript => command.arg(code),
        };
        let mut process = self.start_process(&example.code, command)?;
        let exit_code = i32::from(example.shown.starts_with("refused:"));
        process.expect_exit(exit_code, &[]).await?;
        Ok(process.printed())
    }

    /// Replaces the default addresses. Reverses a list of all nodes, so that a client of a single
    /// node has to fail over to the last address.
    fn with_real_addresses(&self, code: &str) -> String {
        let reversed: Vec<_> = DEFAULT_NODES.into_iter().rev().collect();
        let mut code = code
            .replace("localhost:", "127.0.0.1:")
            .replace(&DEFAULT_NODES.join(","), &reversed.join(","));
        for (default, address) in &self.addresses {
            code = code.replace(default, address);
        }
        code
    }
}

/// Returns the command that runs the code in its next argument. None: a tool is missing, and the
/// test is skipped.
fn interpreter(language: Language) -> Option<Command> {
    let (mut command, flags) = match language {
        Language::Shell => {
            let shell = require_command("curl", &["--version"]).then(|| Command::new("sh"))?;
            (shell, &["-c"][..])
        }
        Language::Python => {
            python_with("grpc_reflection")?;
            (python_with_client()?, &["-c"][..])
        }
        Language::JavaScript => {
            let node = require_command("node", &["--version"]).then(|| Command::new("node"))?;
            (node, &["--input-type=module", "--eval"][..])
        }
    };
    command.args(flags);
    Some(command)
}

/// Whether the examples of these pages can run here. If not, the test is skipped.
pub fn has_tools_for<'a>(pages: impl IntoIterator<Item = &'a str>) -> bool {
    let mut all = pages.into_iter().flat_map(examples);
    all.all(|example| interpreter(example.language).is_some())
}
