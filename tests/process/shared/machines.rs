//! Machines for the package's scripts. Each is a folder with its own `etc` and `var`, and an address
//! of the loopback network. `systemd.sh` runs their services.

use std::fs;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;

use anyhow::Result;
use billing_testkit::harness::steps::repository_path;
use billing_testkit::harness::{Finished, TIMEOUT, binary, free_ports, run, wait_until};
use tempfile::TempDir;

pub const FIRST_START: &str = "billingd-first-start --bundle $ROOT/bundle";
pub const BOOTSTRAP: &str = "--bootstrap --no-prior-charges";
pub const JOIN: &str = "join --cluster $NETWORK.1:7101";
pub const TOKENS: &str = "$ROOT/etc/billingd/tokens";
pub const CA: &str = "$ROOT/etc/billingd/ca.crt";
pub const RESTORE: &str = "billingd-first-start restore";
pub const AT_STANDBY: &str = "export BILLINGCTL_ENDPOINTS=$NETWORK.2:7101";

/// Installs the scripts and the units below `$ROOT`, with all paths moved there.
const INSTALL: &str = r#"
    mkdir -p "$ROOT" && cd "$ROOT"
    mkdir -p bin units run etc/billingd etc/billing-worker var/lib/billingd var/lib/billing-worker
    from=$REPOSITORY/crates/billing-server/packaging/systemd
    cp "$from/billingd.toml" etc/billingd && cp "$from/worker.env" etc/billing-worker
    cp "$from"/billingd-first-start "$from"/billingd-go-live "$from"/billingd-run bin
    cp "$from/billingd.service" "$from/billing-worker.service" units
    cp -r "../setup/$HOST" bundle
    sed -i -E "s,/(etc|var/lib|run)/,$ROOT&,g; s,/usr/bin/,,; s/ -g .\\\$1.//" bin/* units/* \
        $(find bundle -name '*.env' -o -name '*.toml')
    for name in systemctl systemd-run journalctl id chown runuser cp mv rm touch; do
        ln -s "$REPOSITORY/tests/process/shared/systemd.sh" bin/$name
    done
    # All workers use the site's provider.
    rm -f bundle/billing-worker/sandbox.env
    if [ -d bundle/billing-worker ]; then cat ../provider.env >>bundle/billing-worker/worker.env; fi"#;

/// The operator's desk and the machines.
pub struct Site {
    folder: TempDir,
    network: String,
    machines: usize,
}

impl Site {
    /// Copies the package and the bundles to machines 1 to `machines`. Starts nothing on them. Each
    /// worker's settings get the lines of `provider`.
    pub fn new(
        machines: usize,
        nodes: &[usize],
        standbys: &[usize],
        workers: &[usize],
        provider: &str,
    ) -> Result<Site> {
        let folder = tempfile::tempdir()?;
        fs::write(folder.path().join("provider.env"), provider)?;
        // A bundle has fixed ports. No other test has this port, so none has this network.
        let [high, low] = free_ports(1)?[0].to_be_bytes();
        let site = Site {
            folder,
            network: format!("127.{high}.{low}"),
            machines,
        };
        let nodes = nodes.iter().map(|n| format!(" --node {n}=$NETWORK.{n}"));
        let workers = workers.iter().map(|n| format!(" --worker $NETWORK.{n}"));
        let standbys = standbys
            .iter()
            .map(|n| format!(" --standby {n}=$NETWORK.{n}"));
        let hosts: String = nodes.chain(standbys).chain(workers).collect();
        let setup = "billingctl cluster setup --dir setup --ledger-id acme --operator ana";
        site.run(0, &format!("{setup}{hosts}"))?.expect(0, &[])?;
        for machine in 1..=machines {
            site.run(machine, INSTALL)?.expect(0, &[])?;
        }
        Ok(site)
    }

    /// Adds the next machine, with a bundle from `cluster setup --join` and these arguments.
    pub fn add_machine(&mut self, arguments: &str) -> Result<()> {
        let setup = format!("billingctl cluster setup --dir setup --join {arguments}");
        self.run(0, &setup)?.expect(0, &[])?;
        self.machines += 1;
        self.run(self.machines, INSTALL)?.expect(0, &[])?;
        Ok(())
    }

    /// Runs a shell's line in the desk's folder, with the programs and the `$ROOT` of this machine.
    /// Machine 0 is the desk.
    pub fn run(&self, machine: usize, line: &str) -> Result<Finished> {
        let root = self.folder.path().join(machine.to_string());
        let programs = binary("billingd")?.with_file_name("");
        let bin = root.join("bin");
        let path = std::env::var("PATH")?;
        let line = match machine {
            0 => format!("[ ! -d setup ] || . setup/billingctl.env\n{line}"),
            _ => line.to_owned(),
        };
        run(Command::new("sh")
            .args(["-ec", &line])
            .current_dir(&self.folder)
            .process_group(0)
            .env(
                "PATH",
                format!("{}:{}:{path}", bin.display(), programs.display()),
            )
            .env("REPOSITORY", repository_path("."))
            .env("ROOT", root)
            .env("NETWORK", &self.network)
            .env("HOST", format!("{}.{machine}", self.network))
            .env("no_proxy", "*")
            .env("BILLINGD_HTTP_LISTEN", "off")
            .env("BILLINGD_LEADER_TIMEOUT", "10m"))
    }

    /// Each line is `machine$ command => exit code => words`, with `desk` for machine 0.
    pub fn check(&self, lines: &str) -> Result<()> {
        for line in lines.lines().filter(|line| !line.trim().is_empty()) {
            let (machine, line) = line.trim().split_once("$ ").expect("a prompt");
            let parts: Vec<_> = line.split("=>").map(str::trim).collect();
            let finished = self.run(machine.parse().unwrap_or(0), parts[0])?;
            finished.expect(parts[1].parse()?, &parts[2..])?;
        }
        Ok(())
    }

    /// Runs a line that is killed before its first step that is not in `tried`, and adds that step.
    pub fn run_interrupted(
        &self,
        machine: usize,
        line: &str,
        tried: &mut String,
    ) -> Result<Finished> {
        let interrupt = self.path().join(format!("{machine}/interrupt"));
        fs::write(&interrupt, &tried)?;
        let finished = self.run(machine, line)?;
        *tried = fs::read_to_string(&interrupt)?;
        fs::remove_file(&interrupt)?;
        Ok(finished)
    }

    /// Waits until the line succeeds.
    pub async fn eventually(&self, machine: usize, line: &str) -> Result<()> {
        wait_until(line, TIMEOUT, async || {
            tokio::time::sleep(std::time::Duration::from_millis(200)).await;
            Ok(self.run(machine, line)?.code == Some(0))
        })
        .await
    }

    pub fn path(&self) -> &Path {
        self.folder.path()
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        for machine in 1..=self.machines {
            let _ = fs::remove_file(self.path().join(format!("{machine}/interrupt")));
            let _ = self.run(machine, "systemctl stop billing-worker billingd");
        }
    }
}

/// Submits an invoice of 10.00 EUR.
pub fn submit(invoice: &str) -> String {
    let csv = format!(r"invoice_id,customer_id,amount_minor,currency\n{invoice},cus-1,1000,EUR\n");
    format!("printf '{csv}' | billingctl invoice submit -")
}

/// Succeeds if exactly these invoices have the status.
pub fn are(status: &str, invoices: &str) -> String {
    let list = format!("billingctl invoice list --status {status} -o name");
    format!(r#"found=$({list}); [ "$(echo $found)" = '{invoices}' ]"#)
}

/// The desk asks the node on a machine about the token in this file.
pub fn whoami(machine: usize, token_file: &str) -> String {
    format!("billingctl --endpoints $NETWORK.{machine}:7101 --token-file {token_file} whoami")
}

/// The running node on machine 1 loses Ana's token, and gains Cy's token and a second CA.
pub async fn change_access(site: &Site) -> Result<()> {
    site.check(&format!(
        "1$ billingctl token revoke --hashes {TOKENS} --name ana => 0
         1$ billingctl token create --hashes {TOKENS} --name cy --roles clerk >cy.token => 0 => shown only this once
         desk$ billingctl cluster init-tls --dir new --node 1=$NETWORK.1 => 0
         desk$ billingctl cluster issue-cert --dir new --name dee --roles reader => 0
         1$ cat new/ca.crt >>{CA} => 0"
    ))?;
    site.eventually(0, &whoami(1, "cy.token")).await?;
    let dee = "billingctl --cert new/dee.crt --key new/dee.key whoami";
    site.eventually(0, dee).await?;
    Ok(())
}
