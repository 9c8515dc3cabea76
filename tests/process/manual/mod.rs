//! Runs the examples of the README and of the first pages of the manual against `billingctl dev`,
//! as a reader would in a clone. The tests create no invoice themselves.
//!
//! An example must print the output that the page shows, and exit with 0, or with 1 if the page
//! shows `refused:`. Free ports take the place of the default ones in commands and output.

mod markdown;

use std::{collections::BTreeMap, fs, os::unix::fs::symlink, process::Command};

use anyhow::{Context, Result, ensure};
use billing_testkit::{
    books,
    harness::{Output, Process, TIMEOUT, binary, free_ports, wait_until},
    require_command,
};
use tempfile::TempDir;

use self::markdown::{Example, Language, examples, make_dev_flags, output_matches};
use crate::common::{python_with, python_with_client};
use crate::dev::{Dev, dev};

/// A page of the manual.
struct Page {
    text: &'static str,
    /// The invoices for which its examples take money at the sandbox.
    charges: &'static [&'static str],
}

const README: Page = Page {
    text: include_str!("../../../README.md"),
    charges: &[],
};
const OWN_CHARGE: Page = Page {
    text: include_str!("../../../docs/clients/own-charge.md"),
    charges: &[],
};
const WEBHOOKS: Page = Page {
    text: include_str!("../../../docs/clients/webhooks.md"),
    charges: &[],
};
const INVOICE_CHANGES: Page = Page {
    text: include_str!("../../../docs/clients/invoice-changes.md"),
    charges: &[],
};
const LEASES: Page = Page {
    text: include_str!("../../../docs/clients/leases.md"),
    charges: &[],
};
const DAILY_WORK: Page = Page {
    text: include_str!("../../../docs/operate/daily-work.md"),
    charges: &[],
};
const STRIPE: Page = Page {
    text: include_str!("../../../docs/stripe/README.md"),
    charges: &["inv-7"],
};
const HTTP: Page = Page {
    text: include_str!("../../../docs/stripe/http.md"),
    charges: &["inv-7", "inv-8", "inv-9", "inv-10"],
};
const PYTHON: Page = Page {
    text: include_str!("../../../docs/reference/python.md"),
    charges: &[],
};
/// Its program reports a payment at another provider, so the sandbox must not charge that invoice.
const GRPC: Page = Page {
    text: include_str!("../../../docs/reference/grpc.md"),
    charges: &[],
};
/// `http_leases/examples.rs` runs its lease client for the shell.
const HTTP_LEASES: Page = Page {
    text: include_str!("../../../docs/reference/http-leases.md"),
    charges: &[],
};

/// The examples' invoice ids begin with this, and those of `--sample` do not.
const EXAMPLE_PREFIX: &str = "inv-";
const DEFAULT_NODES: [&str; 3] = ["127.0.0.1:7101", "127.0.0.1:7102", "127.0.0.1:7103"];

/// A reader's clone, in which `billingctl dev` runs.
struct Reader {
    dev: Dev,
    /// The address that stands for each default address.
    addresses: BTreeMap<&'static str, String>,
    folder: TempDir,
}

impl Reader {
    async fn start(dev_flags: &str) -> Result<Reader> {
        let folder = tempfile::tempdir()?;
        let billingctl = binary("billingctl")?;
        let programs = billingctl.parent().context("a program is in a folder")?;
        fs::create_dir(folder.path().join("target"))?;
        symlink(programs, folder.path().join("target/debug"))?;
        let dev = Dev::start(folder.path(), dev(&billingctl, dev_flags)).await?;

        // The pages name three nodes. If fewer run, the other addresses refuse connections.
        let unused = free_ports(DEFAULT_NODES.len())?
            .into_iter()
            .map(|port| format!("127.0.0.1:{port}"));
        let nodes = dev.endpoints().into_iter().chain(unused);
        let mut addresses: BTreeMap<_, _> = DEFAULT_NODES.into_iter().zip(nodes).collect();
        addresses.insert("127.0.0.1:7300", dev.address("api")?);
        addresses.insert("127.0.0.1:7301", dev.address("sandbox")?);
        addresses.insert("127.0.0.1:8101", dev.address("nodes/0/web_ui")?);
        Ok(Reader {
            dev,
            addresses,
            folder,
        })
    }

    /// Runs the examples of a page in a new terminal.
    async fn follow(&self, page: &Page) -> Result<()> {
        let examples = examples(page.text);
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
        command
            .current_dir(&self.folder)
            .env("no_proxy", "127.0.0.1")
            .env("BILLINGCTL_ENDPOINTS", self.dev.endpoints().join(","));
        let output = Output::File(self.folder.path().join("examples.log"));
        let mut process = Process::start(&example.code, command, &output)?;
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

    /// Counts the sandbox's successful charges for each invoice of the examples that has any.
    async fn charges(&self) -> Result<BTreeMap<String, usize>> {
        let books = books::ask(&self.dev.address("sandbox")?).await?;
        let counts = books
            .invoices
            .into_iter()
            .map(|(id, charges)| {
                (
                    id,
                    charges.iter().filter(|charge| charge.succeeded()).count(),
                )
            })
            .filter(|(id, count)| id.starts_with(EXAMPLE_PREFIX) && *count > 0);
        Ok(counts.collect())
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

/// Follows the pages against one `billingctl dev`. The sandbox must then have charged each of their
/// invoices once, and no other.
async fn check(dev_flags: &str, pages: &[Page]) -> Result<()> {
    let has_tools = pages
        .iter()
        .flat_map(|page| examples(page.text))
        .all(|example| interpreter(example.language).is_some());
    if !has_tools {
        return Ok(());
    }
    let reader = Reader::start(dev_flags).await?;
    for page in pages {
        reader.follow(page).await?;
    }

    let once_each: BTreeMap<_, _> = pages
        .iter()
        .flat_map(|page| page.charges)
        .map(|id| (id.to_string(), 1))
        .collect();
    let all_charged = async || {
        let charges = reader.charges().await?;
        Ok(once_each.keys().all(|id| charges.contains_key(id)))
    };
    wait_until("the pages' invoices are charged", TIMEOUT, all_charged).await?;
    assert_eq!(reader.charges().await?, once_each);
    reader.dev.stop().await
}

/// The order is that of the manual's table of contents.
#[tokio::test]
#[ignore = "needs Python"]
async fn the_examples_run_in_the_order_of_the_pages() -> Result<()> {
    let flags = make_dev_flags(STRIPE.text).context("the page does not run `make dev`")?;
    check(
        flags,
        &[
            README,
            LEASES,
            OWN_CHARGE,
            WEBHOOKS,
            INVOICE_CHANGES,
            DAILY_WORK,
            STRIPE,
            HTTP,
            PYTHON,
            GRPC,
        ],
    )
    .await
}

#[tokio::test]
#[ignore = "needs Python"]
async fn the_leases_page_works_alone() -> Result<()> {
    check("", &[LEASES]).await
}

#[tokio::test]
#[ignore = "needs Python"]
async fn the_daily_work_page_works_alone() -> Result<()> {
    check("", &[DAILY_WORK]).await
}

#[tokio::test]
#[ignore = "needs jq"]
async fn the_http_leases_page_works_alone() -> Result<()> {
    if !require_command("jq", &["--version"]) {
        return Ok(());
    }
    check("", &[HTTP_LEASES]).await
}

#[tokio::test]
#[ignore = "needs curl"]
async fn the_http_page_works_alone() -> Result<()> {
    check("", &[HTTP]).await
}

#[tokio::test]
#[ignore = "needs Python"]
async fn the_python_page_works_alone() -> Result<()> {
    check("", &[PYTHON]).await
}

#[tokio::test]
#[ignore = "needs Python"]
async fn the_grpc_page_works_alone() -> Result<()> {
    check("", &[GRPC]).await
}
