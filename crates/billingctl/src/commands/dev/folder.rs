//! The data folder of `billingctl dev`, and what it remembers of its first start.

use std::{
    fs::{self, File, TryLockError},
    io,
    os::unix::fs::DirBuilderExt,
    path::{Path, PathBuf},
};

use billing_env::Env;
use serde::{Deserialize, Serialize};
use tempfile::TempDir;

use super::ports::{Ports, Reservation};
use crate::{args::Dev, failure::Problem};

const FOLDER_DEFAULT: &str = "billingd-dev";
const SETUP_FILE: &str = "dev.json";
const SANDBOX_FILE: &str = "sandbox.jsonl";
/// Releases up to 0.3 ran `make cluster` with this ledger id and this many nodes, on the default
/// ports, and wrote no setup file.
const NODES_ONLY_LEDGER_ID: &str = "local";
const NODES_WITHOUT_SETUP_FILE: u16 = 3;
const USE_ANOTHER: &str = "name another folder with --data, or delete this one to start afresh";

/// What must stay the same for as long as the ledger exists.
#[derive(Deserialize, Serialize)]
pub struct Setup {
    /// With a worker it is random, so that two folders never share an idempotency key.
    pub ledger_id: String,
    /// The nodes record each other's addresses.
    pub ports: Ports,
    /// The ledger names objects that only this provider knows. None: the sandbox.
    pub provider_url: Option<String>,
    /// The first start fills the ledger with the sample. Releases up to 0.4 have no such field.
    #[serde(default)]
    pub sample: bool,
    /// The worker runs with `--retry-new-method`. Releases up to 0.4 have no such field.
    #[serde(default)]
    pub retry_new_method: bool,
    /// False: no start has got as far as to print its addresses.
    pub bootstrapped: bool,
}

/// A data folder that no other `billingctl dev` uses.
pub struct Folder {
    pub path: PathBuf,
    pub setup: Setup,
    /// Deletes the folder when it is dropped.
    temporary: Option<TempDir>,
    _lock: File,
    _ports: Vec<Reservation>,
}

impl Folder {
    /// Opens or creates the folder, locks it, and reserves its ports. With `--source` and no
    /// `--data`, it is temporary. Deletes the ledger and the sandbox's payments of a first start
    /// with a worker that never got ready. Fails if the folder is in use or does not fit the
    /// arguments, or if a port is in use.
    pub fn open(args: &Dev, env: &Env) -> Result<Folder, Problem> {
        // A rehearsal on an earlier one's ledger would find its rows paid already.
        let temporary = (args.data.is_none() && args.source.is_some())
            .then(|| TempDir::with_prefix("billingd-dev-"))
            .transpose()
            .map_err(|error| unusable(&std::env::temp_dir(), &error))?;
        let path = match (&args.data, &temporary) {
            (Some(path), _) => path.clone(),
            (None, Some(temporary)) => temporary.path().join("data"),
            (None, None) => PathBuf::from(FOLDER_DEFAULT),
        };
        let lock = lock(&path)?;
        let is_new = is_empty(&path)?;
        let found = if is_new {
            None
        } else {
            find_ledger(args, &path)?
        };
        let (setup, ports) = match found {
            Some(setup) => {
                let next = "end the program that uses it, or pass --free-ports with another --data";
                let reserved = setup.ports.reserve(next)?;
                (setup, reserved)
            }
            None => Setup::new(args, env)?,
        };
        let folder = Folder {
            path,
            setup,
            temporary,
            _lock: lock,
            _ports: ports,
        };
        if !folder.setup.bootstrapped {
            folder
                .save()
                .map_err(|error| unusable(&folder.path, &error))?;
        }
        if is_new {
            let ignored = fs::write(folder.path.join(".gitignore"), "*\n");
            ignored.map_err(|error| unusable(&folder.path, &error))?;
        }
        Ok(folder)
    }

    pub fn is_temporary(&self) -> bool {
        self.temporary.is_some()
    }

    /// Whether this start has yet to complete the sample.
    pub fn lacks_sample(&self) -> bool {
        self.setup.sample && !self.setup.bootstrapped
    }

    /// Returns the path of a node's data folder.
    pub fn of_node(&self, id: usize) -> PathBuf {
        node_folder(&self.path, id)
    }

    /// Returns the path of the sandbox's state file.
    pub fn of_sandbox(&self) -> PathBuf {
        self.path.join(SANDBOX_FILE)
    }

    /// Saves that the cluster is bootstrapped, so that no later start bootstraps it again.
    pub fn record_bootstrap(&mut self) -> Result<(), Problem> {
        if self.setup.bootstrapped {
            return Ok(());
        }
        self.setup.bootstrapped = true;
        self.save().map_err(|error| unusable(&self.path, &error))
    }

    fn save(&self) -> io::Result<()> {
        let file = tempfile::NamedTempFile::new_in(&self.path)?;
        serde_json::to_writer_pretty(&file, &self.setup)?;
        file.as_file().sync_all()?;
        file.persist(self.path.join(SETUP_FILE))?;
        File::open(&self.path)?.sync_all()
    }
}

impl Setup {
    fn new(args: &Dev, env: &Env) -> Result<(Setup, Vec<Reservation>), Problem> {
        let nodes = args.nodes.unwrap_or(1);
        let sandbox = args.provider_url.is_none();
        let (mut ports, ledger_id) = if args.nodes_only {
            (Ports::nodes_only(nodes), NODES_ONLY_LEDGER_ID.to_owned())
        } else {
            let ledger_id = format!("dev-{:016x}", env.random.next_u64());
            (Ports::standard(nodes, sandbox), ledger_id)
        };
        let _chosen = args.free_ports.then(|| ports.choose_free(env));
        let next = "end the program that uses it, or pass --free-ports";
        let reserved = ports.reserve(next)?;
        let setup = Setup {
            ledger_id,
            ports,
            provider_url: args.provider_url.clone(),
            sample: args.sample,
            retry_new_method: true,
            bootstrapped: false,
        };
        Ok((setup, reserved))
    }

    /// Whether the folder was created with `--nodes-only`.
    pub fn is_nodes_only(&self) -> bool {
        self.ports.api.is_none()
    }

    fn check(&self, args: &Dev, path: &Path) -> Result<(), Problem> {
        let nodes = self.ports.nodes.len();
        let first_start = if args.nodes_only != self.is_nodes_only() {
            if self.is_nodes_only() {
                "by `make cluster` or with --nodes-only".to_owned()
            } else {
                "by `billingctl dev` without --nodes-only".to_owned()
            }
        } else if args.sample && !self.sample {
            "without --sample, and the sample needs a ledger of its own".to_owned()
        } else if args.nodes.is_some_and(|asked| usize::from(asked) != nodes) {
            format!("with --nodes {nodes}")
        } else if args.provider_url != self.provider_url {
            match &self.provider_url {
                Some(url) => format!("with --provider-url {url}"),
                None => "without --provider-url".to_owned(),
            }
        } else {
            return Ok(());
        };
        let what = format!("{} was created {first_start}", path.display());
        Err(Problem::failed(what, USE_ANOTHER))
    }
}

fn node_folder(path: &Path, id: usize) -> PathBuf {
    path.join(format!("node-{id}"))
}

/// Creates the folder if it is missing. The lock ends with the process.
fn lock(path: &Path) -> Result<File, Problem> {
    let created = fs::DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(path);
    let folder = created
        .and_then(|()| File::open(path))
        .map_err(|error| unusable(path, &error))?;
    match folder.try_lock() {
        Ok(()) => Ok(folder),
        Err(TryLockError::Error(error)) => Err(unusable(path, &error)),
        Err(TryLockError::WouldBlock) => Err(Problem::failed(
            format!("another `billingctl dev` runs in {}", path.display()),
            "end it, or pass --free-ports with another --data",
        )),
    }
}

fn is_empty(path: &Path) -> Result<bool, Problem> {
    let mut entries = fs::read_dir(path).map_err(|error| unusable(path, &error))?;
    Ok(entries.next().is_none())
}

/// The setup of the ledger in a folder that has files. None: a new ledger may begin there.
fn find_ledger(args: &Dev, path: &Path) -> Result<Option<Setup>, Problem> {
    let mut setup = read_setup(args, path)?;
    let (present, missing): (Vec<_>, Vec<_>) = (1..=setup.ports.nodes.len())
        .map(|id| node_folder(path, id))
        .partition(|node| node.exists());
    if setup.is_nodes_only() {
        // The user's own workers may have charged before the addresses were printed, so the data
        // of these nodes is never deleted.
        setup.bootstrapped = !present.is_empty();
    }
    // With a worker, a first start that never printed its addresses begins afresh.
    if !setup.bootstrapped && (present.is_empty() || !args.nodes_only) {
        for node in present {
            fs::remove_dir_all(node).map_err(|error| unusable(path, &error))?;
        }
        // The new ledger would take the old one's payments for earlier payments of its invoices.
        let payments = path.join(SANDBOX_FILE);
        if payments.exists() {
            fs::remove_file(payments).map_err(|error| unusable(path, &error))?;
        }
        return Ok(None);
    }
    setup.check(args, path)?;
    match missing.first() {
        None => Ok(Some(setup)),
        Some(node) => Err(Problem::failed(
            format!(
                "{} is missing, and a node that lost its folder must not start under its old id",
                node.display()
            ),
            "put it back, or name another folder with --data",
        )),
    }
}

/// A folder without a setup file may hold a real ledger, so only `--nodes-only` opens it.
fn read_setup(args: &Dev, path: &Path) -> Result<Setup, Problem> {
    let file = path.join(SETUP_FILE);
    if !file.exists() {
        return if args.nodes_only {
            Ok(Setup {
                ledger_id: NODES_ONLY_LEDGER_ID.to_owned(),
                ports: Ports::nodes_only(NODES_WITHOUT_SETUP_FILE),
                provider_url: None,
                sample: false,
                retry_new_method: false,
                bootstrapped: true,
            })
        } else {
            Err(Problem::failed(
                format!(
                    "{} has files, and is not from `billingctl dev`",
                    path.display()
                ),
                "name a new or empty folder with --data; one of `make cluster` needs --nodes-only",
            ))
        };
    }
    let setup =
        billing_env::read_small_text(&file).and_then(|text| Ok(serde_json::from_str(&text)?));
    setup.map_err(|error: io::Error| {
        Problem::failed(
            format!("cannot read {}: {error}", file.display()),
            USE_ANOTHER,
        )
    })
}

fn unusable(path: &Path, error: &io::Error) -> Problem {
    Problem::failed(
        format!("cannot keep data in {}: {error}", path.display()),
        "name another folder with --data",
    )
}
