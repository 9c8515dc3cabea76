//! Makes the disks of running nodes slow, full or failing, through a library that each node
//! preloads.

use std::{fs, path::PathBuf, time::Duration};

use anyhow::Result;

use super::{ClusterOptions, NodeHost, compile_library};

/// The disks of a cluster's nodes.
pub struct FaultyDisks {
    folder: PathBuf,
}

impl FaultyDisks {
    /// Compiles the library, and sets the hosts of `options` so that each node preloads it.
    pub fn install(options: &mut ClusterOptions) -> Result<FaultyDisks> {
        fs::create_dir_all(&options.folder)?;
        // The library compares this path with the kernel's name for each file.
        let folder = options.folder.canonicalize()?;
        let source = folder.join("disk_faults.c");
        let library = folder.join("disk_faults.so");
        fs::write(&source, include_str!("disk_faults.c"))?;
        compile_library(&source, &library)?;
        let disks = FaultyDisks { folder };
        fs::write(disks.slow_syncs_file(), "")?;
        let host = |id: usize| {
            let data = disks.folder.join(format!("node-{id}"));
            NodeHost::here([
                "env".to_owned(),
                format!("LD_PRELOAD={}", library.display()),
                format!("DISK_FAULTS={}", disks.state_file(id).display()),
                format!("DISK_FAULTS_IN={}", data.display()),
                format!("DISK_FAULTS_LOG={}", disks.slow_syncs_file().display()),
            ])
        };
        options.hosts = (1..=options.nodes).map(host).collect();
        Ok(disks)
    }

    /// Sets the state of node `id`'s disk: `ok`, `eio`, `full` or `slow MS`.
    pub fn set(&self, id: usize, state: &str) -> Result<()> {
        Ok(fs::write(self.state_file(id), state)?)
    }

    /// How long each sync on a slow disk took, measured in the nodes.
    pub fn slow_syncs(&self) -> Result<Vec<Duration>> {
        let log = fs::read_to_string(self.slow_syncs_file())?;
        log.lines()
            .map(|line| Ok(Duration::from_micros(line.parse()?)))
            .collect()
    }

    fn state_file(&self, id: usize) -> PathBuf {
        self.folder.join(format!("disk-{id}"))
    }

    fn slow_syncs_file(&self) -> PathBuf {
        self.folder.join("slow-syncs")
    }
}
