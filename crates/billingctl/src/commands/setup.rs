//! `billingctl cluster setup`: writes the operator's files, and a bundle for each machine. A bundle
//! has the folders that `billingd-first-start --bundle` copies to `/etc`. Calls no node.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use billing_access::{Identity, Role, TokenFile};
use billing_env::RandomSource;
use billing_types::LedgerId;
use time::OffsetDateTime;

use super::{
    certificates::{node_subjects, now, open_authority, read, shell_word, write},
    context::Context,
};
use crate::{
    args::{NodeHosts, Setup, address_host},
    authority::{Authority, Issued, Subject},
    failure::{Exit, Problem},
    output::bundle::Bundle,
};

const CLIENT_PORT: u16 = 7101;
const RAFT_PORT: u16 = 7201;
const API_PORT: u16 = 7300;
const SANDBOX_PORT: u16 = 7301;
const WORKER_ETC: &str = "/etc/billing-worker";
/// A worker accepts one mode's tokens. So no test client moves money after `billingd-go-live`, and
/// no real client takes a test payment for money before it.
const API_MODES: [&str; 2] = ["test", "live"];
/// Most of the files hold a secret. `billingd-first-start` sets the modes in `/etc`.
const MODE: u32 = 0o600;
const OPERATOR_SETTINGS: &str = "billingctl.env";
const COPY_BUNDLES: &str =
    "next: copy each bundle to its machine as `bundle`, install the package there, and run:";
/// The units of the package read this file. An earlier package ignores it.
const STANDBY_SETTINGS: &str = "\
# While this file exists, the node gets no vote and the worker on this machine does not start.
BILLINGD_STANDBY=true
";
/// The name of the token for scrapes.
const PROMETHEUS: &str = "prometheus";
/// The folder with the credentials of an application that charges by itself, and its token's name.
const APPLICATION: &str = "application";

/// The files to write, by their path in `--dir`, and what it takes to make more of them.
struct Plan {
    files: BTreeMap<PathBuf, String>,
    authority: Authority,
    ca_pem: String,
    now: OffsetDateTime,
    valid_for: Duration,
}

/// Creates a CA, the operator's files and the bundles, and prints the next steps. With `--join`,
/// only adds bundles, with the CA and the tokens in `--dir`. Writes nothing if one of the files
/// exists.
pub fn run(mut context: Context<'_, '_>, setup: &Setup) -> Result<Exit, Problem> {
    let dir = &setup.options.dir;
    let now = now(&context)?;
    let bundles = bundles(setup)?;
    check_standbys(setup)?;
    let bootstrap = setup.ledger_id.as_ref().zip(setup.operator.as_ref());
    let (authority, ca_pem, own) = match bootstrap {
        Some(_) => {
            let (authority, own) = Authority::create(context.env.random.next_u64(), now)?;
            (authority, own.certificate_pem.clone(), Some(own))
        }
        None => (open_authority(dir, now)?, read(dir, "ca.crt")?, None),
    };
    let mut plan = Plan {
        files: BTreeMap::new(),
        authority,
        ca_pem,
        now,
        valid_for: setup.options.valid_for,
    };
    if let Some(own) = own {
        plan.add_issued(Path::new(""), own);
    }
    let endpoints: Vec<String> = setup.nodes.iter().map(client_address).collect();
    let endpoints = endpoints.join(",");
    let tokens = match bootstrap {
        Some((_, name)) => {
            let random = &*context.env.random;
            let mut tokens = plan.add_operator(dir, name, &endpoints, random)?;
            // With workers, this ledger is only a rehearsal, and must get no real charge.
            if setup.workers.is_empty() {
                plan.add_application(&mut tokens, random)?;
            }
            plan.add("tokens", tokens.to_string());
            tokens.to_string()
        }
        None if dir.join("tokens").exists() => read(dir, "tokens")?,
        // The folder of a new CA has none. A joining machine fetches the present tokens anyway.
        None => TokenFile::default().to_string(),
    };
    let nodes = [&setup.nodes[..], &setup.standbys].concat();
    for (node, subject) in nodes.iter().zip(node_subjects(&nodes)?) {
        let cluster = match bootstrap {
            Some((ledger, _)) if is_standby(setup, &node.hosts[0]) => {
                format!("ledger_id = \"{ledger}\"\n{}", joiner_settings(node))
            }
            Some((ledger, _)) => bootstrap_settings(ledger, &setup.nodes),
            None => joiner_settings(node),
        };
        plan.add_node(node, subject, &cluster, &tokens)?;
    }
    for standby in &setup.standbys {
        let path = Path::new(&standby.hosts[0]).join("billingd/standby.env");
        plan.add(path, STANDBY_SETTINGS);
    }
    if setup.join {
        for (number, host) in (last_worker_number(dir) + 1..).zip(&setup.workers) {
            plan.add_joining_worker(host, number)?;
        }
    } else if let Some((ledger, _)) = bootstrap
        && !setup.workers.is_empty()
    {
        // The first worker's machine has the sandbox, so it must not be a standby.
        let mut workers = setup.workers.clone();
        workers.sort_by_key(|host| is_standby(setup, host));
        for (number, host) in (1..).zip(&workers) {
            plan.add_worker(host, number, &endpoints, ledger)?;
        }
        plan.add_shared_sandbox(&workers, &*context.env.random);
        for mode in API_MODES {
            plan.add_api_token(dir, mode, &workers, &*context.env.random)?;
        }
    }
    plan.write(dir)?;
    context.printer().rows("bundles", bundles, false, "")?;
    let mut next = if setup.join {
        join_steps(setup)
    } else {
        bootstrap_steps(setup)
    };
    next.extend(standby_steps(setup));
    for line in next {
        context.say(&line);
    }
    Ok(Exit::Done)
}

/// One for each machine. Refuses two nodes or two workers on one.
fn bundles(setup: &Setup) -> Result<Vec<Bundle>, Problem> {
    let all_nodes = || setup.nodes.iter().chain(&setup.standbys);
    let nodes = all_nodes().map(|node| &node.hosts[0]);
    for (kind, hosts) in [
        ("node", nodes.clone().collect()),
        ("worker", setup.workers.iter().collect::<Vec<_>>()),
    ] {
        let mut seen = BTreeSet::new();
        if let Some(host) = hosts.into_iter().find(|host| !seen.insert(*host)) {
            let next = format!("the package runs one {kind} on each machine");
            return Err(Problem::failed(format!("{host} is named twice"), next));
        }
    }
    let hosts: BTreeSet<&String> = nodes.chain(&setup.workers).collect();
    let bundle = |host: &String| Bundle {
        host: host.clone(),
        dir: setup.options.dir.join(host).display().to_string(),
        node_id: all_nodes().find_map(|node| (node.hosts[0] == *host).then_some(node.id)),
        standby: is_standby(setup, host),
        worker: setup.workers.contains(host),
    };
    Ok(hosts.into_iter().map(bundle).collect())
}

fn is_standby(setup: &Setup, host: &str) -> bool {
    setup.standbys.iter().any(|node| node.hosts[0] == host)
}

fn is_loopback(address: &str) -> bool {
    billing_env::loopback_or_insecure(address, false).is_ok()
}

/// Whether a standby is on another machine than the nodes at these addresses, which only their own
/// machine can reach.
fn is_out_of_reach(setup: &Setup, mut voters: impl Iterator<Item = String>) -> bool {
    let mut standbys = setup.standbys.iter().map(client_address);
    standbys.any(|address| !is_loopback(&address)) && voters.any(|address| is_loopback(&address))
}

/// Refuses a new cluster that its standby cannot reach, or whose only workers are on standbys.
fn check_standbys(setup: &Setup) -> Result<(), Problem> {
    if is_out_of_reach(setup, setup.nodes.iter().map(client_address)) {
        let next = "give --node the address at which the standby reaches that machine";
        return Err(Problem::failed("a node has a loopback address", next));
    }
    if !setup.join
        && !setup.workers.is_empty()
        && setup.workers.iter().all(|host| is_standby(setup, host))
    {
        let what = "a standby's worker charges only after a restore, and there is no other";
        return Err(Problem::failed(what, "add --worker for another machine"));
    }
    Ok(())
}

impl Plan {
    fn add(&mut self, path: impl Into<PathBuf>, text: impl Into<String>) {
        self.files.insert(path.into(), text.into());
    }

    fn add_issued(&mut self, folder: &Path, issued: Issued) {
        let name = issued.subject.name;
        self.add(folder.join(format!("{name}.crt")), issued.certificate_pem);
        self.add(folder.join(format!("{name}.key")), issued.key_pem);
    }

    fn issue(&mut self, folder: &Path, subject: Subject) -> Result<(), Problem> {
        let issued = self.authority.issue(subject, self.now, self.valid_for)?;
        self.add_issued(folder, issued);
        Ok(())
    }

    /// Returns the nodes' file of token hashes.
    fn add_operator(
        &mut self,
        dir: &Path,
        name: &str,
        endpoints: &str,
        random: &dyn RandomSource,
    ) -> Result<TokenFile, Problem> {
        if name == PROMETHEUS {
            let what = format!("--operator: {name} is the name of the token for scrapes");
            return Err(Problem::failed(what, "choose another name"));
        } else if name
            .strip_prefix("api-")
            .is_some_and(|mode| API_MODES.contains(&mode))
        {
            let what = format!("--operator: {name} is the name of a token for the HTTP API");
            return Err(Problem::failed(what, "choose another name"));
        }
        self.issue(Path::new(""), Subject::client(name, &[Role::Operator]))?;
        let mut tokens = TokenFile::default();
        for (name, role) in [(PROMETHEUS, Role::Reader), (name, Role::Operator)] {
            let identity = Identity::new(name, [role])
                .map_err(|error| Problem::failed(format!("--operator: {error}"), ""))?;
            let (token, _) = tokens.create(identity, random);
            self.add(format!("{name}.token"), token + "\n");
        }
        let settings = client_settings("BILLINGCTL", endpoints, &absolute(dir)?, name);
        let exports = settings.map(|line| format!("export {line}"));
        self.add(OPERATOR_SETTINGS, exports.concat());
        Ok(tokens)
    }

    /// Adds the folder that each instance of an application needs, and its token's hash to `tokens`.
    fn add_application(
        &mut self,
        tokens: &mut TokenFile,
        random: &dyn RandomSource,
    ) -> Result<(), Problem> {
        let identity = Identity::new(APPLICATION, [Role::Charger])
            .map_err(|error| Problem::failed(error.to_string(), ""))?;
        let (token, _) = tokens.create(identity, random);
        let folder = Path::new(APPLICATION);
        self.add(folder.join("token"), token + "\n");
        self.add(folder.join("ca.crt"), self.ca_pem.clone());
        Ok(())
    }

    fn add_node(
        &mut self,
        node: &NodeHosts,
        subject: Subject,
        cluster: &str,
        tokens: &str,
    ) -> Result<(), Problem> {
        let id = node.id;
        let folder = Path::new(&node.hosts[0]).join("billingd");
        let settings = format!(
            "# All settings: /usr/share/doc/billingd/docs/reference/configuration.md\n\
             node_id = {id}\n\
             data_dir = \"/var/lib/billingd\"\n\
             {cluster}\
             cacert = \"/etc/billingd/ca.crt\"\n\
             cert = \"/etc/billingd/node-{id}.crt\"\n\
             key = \"/etc/billingd/node-{id}.key\"\n\
             token_hashes = \"/etc/billingd/tokens\"\n"
        );
        self.add(folder.join("billingd.toml"), settings);
        self.add(folder.join("ca.crt"), self.ca_pem.clone());
        self.add(folder.join("tokens"), tokens);
        self.issue(&folder, subject)?;

        let name = format!("backup-{id}");
        let etc = Path::new("/etc/billingd");
        let settings = client_settings("BILLINGCTL", &client_address(node), etc, &name);
        let settings = settings.concat() + "BILLINGCTL_BACKUP_COMPRESS=true\n";
        self.add(folder.join("backup.env"), settings);
        self.issue(&folder, Subject::client(&name, &[Role::Backup]))
    }

    fn add_worker(
        &mut self,
        host: &str,
        number: u64,
        endpoints: &str,
        ledger: &LedgerId,
    ) -> Result<(), Problem> {
        let folder = Path::new(host).join("billing-worker");
        let name = format!("worker-{number}");
        let etc = Path::new(WORKER_ETC);
        let settings = client_settings("BILLING_WORKER", endpoints, etc, &name).concat();
        let api = api_settings(host, &name);
        let settings = format!(
            "# All variables: /usr/share/doc/billingd/docs/stripe/reference/worker.md\n\
             {settings}\
             BILLING_WORKER_LEDGER_ID={ledger}\n\
             BILLING_WORKER_RETRY_NEW_METHOD=true\n\
             {api}\
             BILLING_WORKER_API_TOKEN_HASHES={WORKER_ETC}/api-test-tokens\n"
        );
        self.add(folder.join("worker.env"), settings);
        // The worker's default provider is billing-sandbox. A real key never passes the desk.
        self.add(folder.join("provider.key"), "sk_test_sandbox\n");
        self.add_worker_certificate(&folder, host, &name)
    }

    /// Adds only the certificate and the settings that differ between workers. The provider's key,
    /// the API tokens and all other settings may have changed since the first bundles, so
    /// `billingd-first-start` takes them from a running worker.
    fn add_joining_worker(&mut self, host: &str, number: u64) -> Result<(), Problem> {
        let folder = Path::new(host).join("billing-worker");
        let name = format!("worker-{number}");
        let api = api_settings(host, &name);
        let settings = format!(
            "BILLING_WORKER_CERT={WORKER_ETC}/{name}.crt\n\
             BILLING_WORKER_KEY={WORKER_ETC}/{name}.key\n\
             {api}"
        );
        self.add(folder.join("join.env"), settings);
        self.add_worker_certificate(&folder, host, &name)
    }

    fn add_worker_certificate(
        &mut self,
        folder: &Path,
        host: &str,
        name: &str,
    ) -> Result<(), Problem> {
        self.add(folder.join("ca.crt"), self.ca_pem.clone());
        let subject = Subject::client(name, &[Role::Worker, Role::Gate]);
        self.issue(folder, subject.serving(vec![host.to_owned()]))
    }

    /// Lets several workers rehearse at one sandbox beside the first worker, so that each can
    /// continue the others' attempts. A single worker keeps its sandbox on loopback.
    ///
    /// One file names both the sandbox and its key, and overrides `worker.env`. So no worker sends
    /// the key in `provider.key` to the sandbox.
    fn add_shared_sandbox(&mut self, workers: &[String], random: &dyn RandomSource) {
        let [first, _, ..] = workers else {
            return;
        };
        let address = format!("{}:{SANDBOX_PORT}", address_host(first));
        let mut secret = [0; 16];
        random.fill(&mut secret);
        let key = format!("sk_test_{:032x}\n", u128::from_le_bytes(secret));
        for host in workers {
            let mut settings = format!(
                "# Overrides worker.env: while this file exists, the worker charges at the sandbox.\n\
                 BILLING_WORKER_PROVIDER_URL=https://{address}\n\
                 BILLING_WORKER_PROVIDER_CA={WORKER_ETC}/ca.crt\n\
                 BILLING_WORKER_PROVIDER_KEY_FILE={WORKER_ETC}/sandbox.key\n"
            );
            if host == first {
                settings += &format!(
                    "SANDBOX_FLAGS=--listen {address} --key-file {WORKER_ETC}/sandbox.key \
                     --tls-cert {WORKER_ETC}/worker-1.crt --tls-key {WORKER_ETC}/worker-1.key\n"
                );
            }
            let folder = Path::new(host).join("billing-worker");
            self.add(folder.join("sandbox.env"), settings);
            self.add(folder.join("sandbox.key"), &key);
        }
    }

    /// Adds a token for the application, its hash for each worker, and a file for `curl --config`
    /// that keeps the token off the command line.
    fn add_api_token(
        &mut self,
        dir: &Path,
        mode: &str,
        workers: &[String],
        random: &dyn RandomSource,
    ) -> Result<(), Problem> {
        let identity = Identity::new("application", [Role::Application])
            .map_err(|error| Problem::failed(error.to_string(), ""))?;
        let mut tokens = TokenFile::default();
        let (token, _) = tokens.create(identity, random);
        for host in workers {
            let path = format!("{host}/billing-worker/api-{mode}-tokens");
            self.add(path, tokens.to_string());
        }
        let ca = absolute(dir)?
            .join("ca.crt")
            .display()
            .to_string()
            .replace('\\', r"\\")
            .replace('"', "\\\"");
        let curl = format!(
            "cacert = \"{ca}\"\n\
             header = \"Authorization: Bearer {token}\"\n\
             # The API's calls are safe to repeat.\n\
             retry = 6\n\
             retry-connrefused\n"
        );
        self.add(format!("api-{mode}.curl"), curl);
        self.add(format!("api-{mode}.token"), token + "\n");
        Ok(())
    }

    /// Writes nothing if one of the files exists.
    fn write(&self, dir: &Path) -> Result<(), Problem> {
        let files = || self.files.iter().map(|(path, text)| (dir.join(path), text));
        if let Some((path, _)) = files().find(|(path, _)| path.symlink_metadata().is_ok()) {
            let next = "a new cluster needs another --dir; add a machine with --join, after you have deleted any earlier bundle of its host";
            return Err(Problem::refused(format!("{} exists", path.display()), next));
        }
        files().try_for_each(|(path, text)| {
            write(path.parent().unwrap_or(dir), &path, text, MODE, false).map_err(|error| {
                Problem::failed(format!("cannot write {}: {error}", path.display()), "")
            })
        })
    }
}

/// The highest number of a worker whose certificate is in `dir` or in one of its bundles. At least
/// 1, because the first start on a single machine deletes its bundle.
fn last_worker_number(dir: &Path) -> u64 {
    let entries = |folder: PathBuf| fs::read_dir(folder).into_iter().flatten().flatten();
    let in_bundles =
        entries(dir.to_owned()).flat_map(|bundle| entries(bundle.path().join("billing-worker")));
    entries(dir.to_owned())
        .chain(in_bundles)
        .filter_map(|file| {
            let name = file.file_name().into_string().ok()?;
            let number = name.strip_prefix("worker-")?.strip_suffix(".crt")?;
            number.parse::<u32>().ok()
        })
        .max()
        .map_or(1, u64::from)
}

/// The variables with which the worker `name` serves the HTTP API on `host`.
fn api_settings(host: &str, name: &str) -> String {
    let host = address_host(host);
    format!(
        "BILLING_WORKER_API_LISTEN={host}:{API_PORT}\n\
         BILLING_WORKER_API_CERT={WORKER_ETC}/{name}.crt\n\
         BILLING_WORKER_API_KEY={WORKER_ETC}/{name}.key\n"
    )
}

fn absolute(dir: &Path) -> Result<PathBuf, Problem> {
    std::path::absolute(dir).map_err(|error| Problem::failed(format!("--dir: {error}"), ""))
}

fn client_address(node: &NodeHosts) -> String {
    format!("{}:{CLIENT_PORT}", node.address_host())
}

fn raft_address(node: &NodeHosts) -> String {
    format!("{}:{RAFT_PORT}", node.address_host())
}

fn bootstrap_settings(ledger: &LedgerId, nodes: &[NodeHosts]) -> String {
    let peer = |node: &NodeHosts| {
        let client = client_address(node);
        let raft = raft_address(node);
        format!("\"{}={client}/{raft}\"", node.id)
    };
    let peers: Vec<String> = nodes.iter().map(peer).collect();
    format!("ledger_id = \"{ledger}\"\npeers = [{}]\n", peers.join(", "))
}

fn joiner_settings(node: &NodeHosts) -> String {
    let client = client_address(node);
    let raft = raft_address(node);
    format!("listen = \"{client}\"\nraft_listen = \"{raft}\"\n")
}

/// The variables of a program that has the certificate `name` in `dir`. A shell and systemd read
/// them alike.
fn client_settings(program: &str, endpoints: &str, dir: &Path, name: &str) -> [String; 4] {
    let file = |name: &str| shell_word(&dir.join(name));
    [
        format!("{program}_ENDPOINTS={endpoints}\n"),
        format!("{program}_CACERT={}\n", file("ca.crt")),
        format!("{program}_CERT={}\n", file(&format!("{name}.crt"))),
        format!("{program}_KEY={}\n", file(&format!("{name}.key"))),
    ]
}

fn bootstrap_steps(setup: &Setup) -> Vec<String> {
    let settings = shell_word(&setup.options.dir.join(OPERATOR_SETTINGS));
    let mut lines = vec![
        COPY_BUNDLES.to_owned(),
        "  sudo billingd-first-start --bundle bundle --bootstrap".to_owned(),
        "Add --no-prior-charges if no invoice of this ledger was ever charged.".to_owned(),
        "Keep the other files here: the holder of ca.key can issue any role. Then ask the cluster:"
            .to_owned(),
        format!("  . {settings} && billingctl doctor"),
    ];
    if setup.workers.is_empty() {
        lines.extend(application_steps(setup));
    } else {
        lines.extend([
            "A machine without a node needs only --bundle.".to_owned(),
            "The workers rehearse with a sandbox until you run `sudo billingd-go-live` on each machine.".to_owned(),
        ]);
    }
    let workers = setup.workers.iter();
    let charging: Vec<_> = workers.filter(|host| !is_standby(setup, host)).collect();
    if let [only] = charging.as_slice()
        && setup.nodes.len() > 1
    {
        lines.push(format!(
            "Charging stops if {only} fails, because it has the only worker. You can pass --worker once for each machine."
        ));
    }
    lines
}

/// Says how an application connects. The ledger gets its name only at the bootstrap.
fn application_steps(setup: &Setup) -> [String; 5] {
    let file = |name: &str| shell_word(&setup.options.dir.join(APPLICATION).join(name));
    let endpoints: Vec<String> = setup.nodes.iter().map(client_address).collect();
    [
        "Give each instance of your application these settings:".to_owned(),
        format!("  endpoints   {}", endpoints.join(",")),
        format!("  cacert      {}", file("ca.crt")),
        format!("  token_file  {}", file("token")),
        "  ledger      the ledger name that `billingctl cluster status` shows once the cluster runs"
            .to_owned(),
    ]
}

fn join_steps(setup: &Setup) -> Vec<String> {
    let start = "  sudo billingd-first-start --bundle bundle";
    let join = format!("{start} join --cluster HOST:PORT");
    let mut lines = vec![COPY_BUNDLES.to_owned()];
    if !setup.nodes.is_empty() {
        lines.extend([
            "To add a voter, with --allow-even if a further one follows at once:".to_owned(),
            format!("{join} --voter"),
            "Or, to replace a lost voter:".to_owned(),
            format!("{join} --replaces ID"),
            "Or, to restore a backup if no node is left:".to_owned(),
            format!("{start} restore FILE"),
        ]);
    } else if setup.standbys.is_empty() {
        lines.push(start.to_owned());
    } else {
        lines.push(join);
    }
    lines.push(
        "Except in a restore, the command replaces the bundle's copies of `tokens` and `ca.crt` by those of the cluster."
            .to_owned(),
    );
    if !setup.workers.is_empty() {
        lines.extend([
            "A new worker needs the key, the API tokens and the settings of a running one. Pipe this into the command:".to_owned(),
            "  ssh RUNNING_WORKER sudo billingd-run export-settings".to_owned(),
        ]);
    }
    lines
}

fn standby_steps(setup: &Setup) -> Vec<String> {
    let mut lines = Vec::new();
    if !setup.standbys.is_empty() && !setup.nodes.is_empty() {
        let cluster: Vec<_> = setup.nodes.iter().map(client_address).collect();
        lines.extend([
            "Start a standby last, when the cluster is ready, with other arguments:".to_owned(),
            format!(
                "  sudo billingd-first-start --bundle bundle join --cluster {}",
                cluster.join(",")
            ),
        ]);
    }
    let has_workers =
        !setup.workers.is_empty() || setup.options.dir.join("api-live.token").exists();
    for host in setup.standbys.iter().map(|standby| &standby.hosts[0]) {
        if has_workers && !setup.workers.contains(host) {
            lines.push(format!(
                "{host} can charge after a restore only if it has a worker. You can pass --worker {host}."
            ));
        }
    }
    let settings = read(&setup.options.dir, OPERATOR_SETTINGS).unwrap_or_default();
    let endpoints = settings
        .lines()
        .filter_map(|line| line.strip_prefix("export BILLINGCTL_ENDPOINTS="))
        .flat_map(|list| list.split(','))
        .map(str::to_owned);
    if is_out_of_reach(setup, endpoints) {
        lines.push(
            "The standby cannot reach a node on a loopback address. First give that node a certificate and settings with its machine's \
             address: see \"From 127.0.0.1\" in /usr/share/doc/billingd/docs/operate/install.md."
                .to_owned(),
        );
    }
    lines
}
