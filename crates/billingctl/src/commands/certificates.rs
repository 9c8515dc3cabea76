//! `billingctl cluster init-tls` and `issue-cert`: write certificates and keys, and print the next
//! commands. Calls no node.

use std::{
    collections::BTreeSet,
    fs::{DirBuilder, File, Permissions},
    io::{self, Write},
    os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt, fchown},
    path::{Path, PathBuf},
    time::Duration,
};

use billing_env::loopback_or_insecure;
use tempfile::NamedTempFile;
use time::OffsetDateTime;

use super::context::Context;
use crate::{
    args::{InitTls, IssueCert, NodeHosts},
    authority::{Authority, Issued, Subject},
    failure::{Exit, Problem},
    output::{certificate::Certificate, json},
    text::quoted,
};

/// Creates a CA and a certificate for each node, writes them to `--dir`, and prints the commands
/// that start the cluster. Writes nothing if one of the files exists.
pub fn init_tls(mut context: Context<'_, '_>, init: &InitTls) -> Result<Exit, Problem> {
    let dir = &init.options.dir;
    let now = now(&context)?;
    let (authority, own) = Authority::create(context.env.random.next_u64(), now)?;
    let mut issued = vec![own];
    for subject in node_subjects(&init.nodes)? {
        issued.push(authority.issue(subject, now, init.options.valid_for)?);
    }
    let next = "add or renew certificates with `billingctl cluster issue-cert`; a new CA needs another --dir";
    refuse_existing(dir, &issued, next)?;
    write_all(&mut context, dir, issued, false)?;
    for line in first_commands(dir, &init.nodes) {
        context.say(&line);
    }
    Ok(Exit::Done)
}

/// Signs certificates for nodes or for one client with the CA in `--dir`, and writes them there
/// with new keys. Replaces files only with `--renew`.
pub fn issue_cert(mut context: Context<'_, '_>, issue: &IssueCert) -> Result<Exit, Problem> {
    let dir = &issue.options.dir;
    let now = now(&context)?;
    let authority = open_authority(dir, now)?;
    let subjects = match &issue.name {
        Some(name) => vec![Subject::client(name, &issue.roles).serving(issue.hosts.clone())],
        None => node_subjects(&issue.nodes)?,
    };
    let mut issued = Vec::new();
    let mut next = Vec::new();
    for subject in subjects {
        next.push(format!("next: pass {}", flags(dir, &subject.name)));
        issued.push(authority.issue(subject, now, issue.options.valid_for)?);
    }
    if issue.renew {
        next = vec!["next: copy the files over those in use; no restart is needed".to_owned()];
    } else {
        refuse_existing(dir, &issued, "add --renew to replace it")?;
    }
    write_all(&mut context, dir, issued, issue.renew)?;
    next.iter().for_each(|line| context.say(line));
    Ok(Exit::Done)
}

/// Loads the CA from `ca.crt` and `ca.key` in `dir`.
pub(super) fn open_authority(dir: &Path, now: OffsetDateTime) -> Result<Authority, Problem> {
    let bundle = read(dir, "ca.crt")?;
    let key = read(dir, "ca.key")?;
    Authority::open(&bundle, &key, now).map_err(|error| unusable(dir, &*error))
}

/// Reads a file that an earlier command wrote to `--dir`.
pub(super) fn read(dir: &Path, name: &str) -> Result<String, Problem> {
    let path = dir.join(name);
    billing_env::read_small_text(&path).map_err(|error| unusable(&path, &error))
}

fn unusable(path: &Path, error: &dyn std::error::Error) -> Problem {
    Problem::failed(
        format!("{}: {error}", path.display()),
        "give --dir the folder that `billingctl cluster init-tls` or `setup` wrote",
    )
}

impl From<rcgen::Error> for Problem {
    fn from(error: rcgen::Error) -> Problem {
        Problem::failed(format!("cannot create a certificate: {error}"), "")
    }
}

pub(super) fn now(context: &Context<'_, '_>) -> Result<OffsetDateTime, Problem> {
    let seconds = Duration::from_millis(context.env.clock.wall_ms()).as_secs();
    OffsetDateTime::from_unix_timestamp(seconds.cast_signed())
        .map_err(|error| Problem::failed(error.to_string(), "set this machine's clock"))
}

/// Returns the certificate subject of each node. Refuses an id that is named twice.
pub(super) fn node_subjects(nodes: &[NodeHosts]) -> Result<Vec<Subject>, Problem> {
    let mut ids = BTreeSet::new();
    match nodes.iter().find(|node| !ids.insert(node.id)) {
        Some(NodeHosts { id, .. }) => Err(Problem::failed(
            format!("node {id} is named twice"),
            format!("list its hosts together: --node {id}=HOST,HOST"),
        )),
        None => Ok(nodes.iter().map(Subject::node).collect()),
    }
}

/// The paths of a certificate and its key.
fn files(dir: &Path, name: &str) -> [PathBuf; 2] {
    ["crt", "key"].map(|extension| dir.join(format!("{name}.{extension}")))
}

fn refuse_existing(dir: &Path, issued: &[Issued], next: &str) -> Result<(), Problem> {
    let mut paths = issued.iter().flat_map(|one| files(dir, &one.subject.name));
    match paths.find(|path| path.symlink_metadata().is_ok()) {
        Some(path) => Err(Problem::refused(format!("{} exists", path.display()), next)),
        None => Ok(()),
    }
}

/// Writes the files, and lists them on stdout.
fn write_all(
    context: &mut Context<'_, '_>,
    dir: &Path,
    issued: Vec<Issued>,
    replace: bool,
) -> Result<(), Problem> {
    let mut rows = Vec::new();
    for one in issued {
        let [cert, key] = files(dir, &one.subject.name);
        for (path, pem, mode) in [
            (&key, &one.key_pem, 0o600),
            (&cert, &one.certificate_pem, 0o644),
        ] {
            write(dir, path, pem, mode, replace).map_err(|error| {
                Problem::failed(format!("cannot write {}: {error}", path.display()), "")
            })?;
        }
        rows.push(Certificate {
            subject: one.subject,
            cert: cert.display().to_string(),
            key: key.display().to_string(),
            expires_at: json::time(&std::time::SystemTime::from(one.expires).into()),
        });
    }
    context.printer().rows("certificates", rows, false, "")?;
    Ok(())
}

/// Writes one file in `dir`, atomically and durably, and creates `dir` if it is missing. Fails if
/// the file exists, unless `replace` is set. A replaced file keeps its owner and its mode, so that
/// the node that uses it can still read it.
pub(super) fn write(
    dir: &Path,
    path: &Path,
    pem: &str,
    mut mode: u32,
    replace: bool,
) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(dir)?;
    let temporary = NamedTempFile::new_in(dir)?;
    let mut file = temporary.as_file();
    if let Ok(old) = path.metadata() {
        fchown(file, Some(old.uid()), Some(old.gid()))?;
        mode = old.mode();
    }
    file.set_permissions(Permissions::from_mode(mode))?;
    file.write_all(pem.as_bytes())?;
    file.sync_all()?;
    if replace {
        temporary.persist(path)?
    } else {
        temporary.persist_noclobber(path)?
    };
    File::open(dir)?.sync_all()
}

/// Quotes a path for a shell.
pub(super) fn shell_word(path: &Path) -> String {
    quoted(&path.display().to_string())
}

fn flags(dir: &Path, name: &str) -> String {
    let cacert = shell_word(&dir.join("ca.crt"));
    let [cert, key] = files(dir, name).map(|path| shell_word(&path));
    format!("--cacert {cacert} --cert {cert} --key {key}")
}

/// The commands that found a cluster with the new certificates, and ask for its status.
fn first_commands(dir: &Path, nodes: &[NodeHosts]) -> Vec<String> {
    let mut machines = Vec::new();
    let mut peers = Vec::new();
    let mut endpoints = Vec::new();
    for node @ NodeHosts { id, hosts } in nodes {
        let host = node.address_host();
        // Nodes on the same machine need different ports. `None` is this machine.
        let is_remote = loopback_or_insecure(&format!("{host}:0"), false).is_err();
        let machine = is_remote.then_some(&hosts[0]);
        let port = 7101 + machines.iter().filter(|other| **other == machine).count();
        machines.push(machine);
        peers.push(format!("{id}={host}:{port}/{host}:{}", port + 100));
        endpoints.push(format!("{host}:{port}"));
    }
    let mut lines = vec![
        "Keep ca.key away from the nodes: its holder can issue any role.".to_owned(),
        "next: give each node ca.crt and its own two files. To found a new cluster:".to_owned(),
        format!("  P={}", quoted(&peers.join(","))),
    ];
    lines.extend(nodes.iter().map(|NodeHosts { id, .. }| {
        format!(
            "  billingd --node-id {id} --data-dir data/{id} --peers \"$P\" --bootstrap --ledger-id my-ledger {} &",
            flags(dir, &format!("node-{id}"))
        )
    }));
    lines.extend([
        "Add --no-prior-charges if no invoice of this ledger was ever charged.".to_owned(),
        "Then issue a certificate in your own name, and ask the cluster:".to_owned(),
        format!(
            "  billingctl cluster issue-cert --dir {} --name ana --roles operator",
            shell_word(dir)
        ),
        format!(
            "  billingctl cluster status --endpoints {} {}",
            quoted(&endpoints.join(",")),
            flags(dir, "ana")
        ),
    ]);
    lines
}
