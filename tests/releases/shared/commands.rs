//! Runs commands on a release's ledger and files, and turns their output into facts.

use std::{fs, path::PathBuf};

use anyhow::{Context, Result};
use billing_testkit::harness::{Cluster, NodeHost, TIMEOUT, binary, copy_folder, run, wait_until};
use tempfile::TempDir;

use super::{
    facts::Facts,
    features::Release,
    node::{host_at_time_of, restore_on},
    printed::{Compare, add_csv, add_json},
};

/// The formats, and the commands that run once in each, in this order.
pub type Commands = (Compare, &'static [&'static str], &'static [&'static str]);

/// These commands change the ledger. A new one must not change what any older command prints.
pub const CHANGES: Commands = (
    Compare::Values,
    &["json"],
    &[
        "billingctl cluster allow-charges --evidence test",
        "billingctl invoice submit new.csv",
        "billingctl invoice paid inv-040 --reference transfer-1",
        "billingctl invoice paid --file paid.csv --yes",
        "billingctl invoice cancel inv-042 --reason test",
        "billingctl invoice requeue inv-035 --reason test",
        "billingctl invoice retry inv-021",
        "billingctl charge resolve inv-026 --charged ch_26 --evidence test",
        "billingctl charge strike inv-034 --reference ch_34b --evidence test",
        "billingctl cluster pause-charges --reason test",
        "billingctl cluster resume-charges --reason test",
        "billingctl invoice paid inv-050 --reference tr-4 --amount 2.00 --date 2024-05-06",
        "billingctl invoice refunded inv-050 --reference re-1 --amount 0.50 --date 2024-05-06",
        "billingctl invoice credit inv-055 --reference note-1 --amount 0.55 --date 2024-05-06",
        "billingctl invoice get inv-050",
        "billingctl cluster setup --dir new --ledger-id acme --operator ana --node 1=127.0.0.1",
    ],
);

/// A node that has restored a release's backup, and a copy of the release's folder.
pub struct ReleasedLedger {
    pub cluster: Cluster,
    /// The copy, in which the commands run.
    pub files: PathBuf,
    /// The commands get these environment variables.
    pub variables: Vec<(&'static str, String)>,
    /// Words in the commands that stand for a value, such as an address.
    pub placeholders: Vec<(&'static str, String)>,
    host: NodeHost,
    _folders: [TempDir; 2],
}

impl ReleasedLedger {
    pub async fn start(release: &Release) -> Result<ReleasedLedger> {
        let folder = tempfile::tempdir()?;
        let files = folder.path().join("files");
        copy_folder(&release.folder(), &files)?;
        let invoices = "invoice_id,customer_id,amount_minor,currency\n\
        inv-new,cus-1,500,EUR\ninv-001,cus-1,999,USD\ninv-broken,cus-1,many,EUR\n";
        fs::write(files.join("new.csv"), invoices)?;
        let paid = "invoice_id,reference\ninv-041,transfer-2\ninv-001,transfer-3\n";
        fs::write(files.join("paid.csv"), paid)?;
        // `doctor` fails after one fsync that takes a second, so the node keeps its data in memory.
        let data = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir())?;
        // The release's data folder has the same ledger, but sends clients to its original address.
        let backup = files.join("ledger.backup");
        let host = host_at_time_of(&backup)?;
        let cluster = restore_on(host.clone(), &backup, data.path()).await?;
        wait_until("the backup's lease has ended", TIMEOUT, async || {
            Ok(cluster.client.get_lease("mutex-1", false).await?.is_none())
        })
        .await?;
        let variables = vec![
            ("TZ", "UTC".to_owned()),
            ("BILLINGCTL_ENDPOINTS", cluster.endpoint(1)),
        ];
        Ok(ReleasedLedger {
            cluster,
            files,
            variables,
            placeholders: Vec::new(),
            host,
            _folders: [folder, data],
        })
    }

    /// Runs the commands, and returns the exit code and the output of each command.
    pub fn run(&self, groups: &[Commands]) -> Result<Facts> {
        let mut facts = Facts::default();
        for (compare, formats, lines) in groups {
            for format in *formats {
                for line in *lines {
                    self.add_command(&mut facts, line, format, *compare)?;
                }
            }
        }
        Ok(facts)
    }

    fn add_command(
        &self,
        facts: &mut Facts,
        line: &str,
        format: &str,
        compare: Compare,
    ) -> Result<()> {
        let subject = format!("{} -o {format}", line.replace("FORMAT", format));
        let mut line = subject.clone();
        for (placeholder, value) in &self.placeholders {
            line = line.replace(placeholder, value);
        }
        let (program, arguments) = line.split_once(' ').context("no arguments")?;
        let finished = run(self
            .host
            .command(binary(program)?)
            .args(arguments.split(' '))
            .current_dir(&self.files)
            .envs(self.variables.iter().cloned()))?;
        let code = finished
            .code
            .filter(|code| *code < 2)
            .with_context(|| format!("neither done nor refused: {finished:?}"))?;
        facts.add(&subject, format!("exit code {code}"));
        match format {
            "csv" => add_csv(facts, &subject, &finished.stdout, compare),
            "name" => facts.add(&subject, format!("{:?}", finished.stdout)),
            _ => {
                let documents = serde_json::Deserializer::from_str(&finished.stdout);
                for (number, json) in (1..).zip(documents.into_iter()) {
                    let json = json.with_context(|| format!("{finished:?}"))?;
                    let subject = format!("{subject} #{number}");
                    add_json(facts, &subject, "", &json, compare);
                }
            }
        }
        Ok(())
    }
}
