//! Runs a throw-away MariaDB server on a Unix socket and a free port of 127.0.0.1. If the variable
//! `TEST_MYSQL` names a folder with Oracle's `mysqld` and `mysql`, it runs those instead.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::Result;
use tempfile::TempDir;

use super::{Output, Process, data_template::create_data_folder, free_ports, run};

/// Small files and no syncs, because the data ends with the test. The character set is Debian's,
/// and its default collation ignores case and trailing spaces.
const SETTINGS: [&str; 6] = [
    "--innodb-buffer-pool-size=16M",
    "--innodb-flush-log-at-trx-commit=0",
    "--innodb-flush-method=nosync",
    "--innodb-use-native-aio=0",
    "--character-set-server=utf8mb4",
    "--skip-name-resolve",
];
const MARIADB_SETTINGS: &[&str] = &["--innodb-log-file-size=4M", "--debug-no-sync"];
const ORACLE_SETTINGS: &[&str] = &[
    "--innodb-redo-log-capacity=8M",
    "--skip-log-bin",
    "--mysqlx=OFF",
];

/// The running server, with the empty database `shop`. The user `root` needs no password, and can
/// connect only through the socket.
#[derive(Debug)]
pub struct MariaDb {
    pub port: u16,
    _process: Process,
    folder: TempDir,
}

impl MariaDb {
    /// Starts the server. Returns `None` if MariaDB is not installed. `tls`: a certificate and its
    /// key, in PEM format.
    pub async fn start(tls: Option<[&str; 2]>) -> Result<Option<MariaDb>> {
        let Some(program) = oracle_program("mysqld").or_else(find_server) else {
            return Ok(None);
        };
        let folder = tempfile::tempdir()?;
        let (installer, own_settings, options): (_, _, &[&str]) = match oracle_program("mysqld") {
            Some(server) => (server, ORACLE_SETTINGS, &["--initialize-insecure"]),
            None => (
                "mariadb-install-db".into(),
                MARIADB_SETTINGS,
                &["--auth-root-authentication-method=normal", "--skip-test-db"],
            ),
        };
        let mut install = command(&installer, folder.path());
        let options = [&SETTINGS, own_settings, options].concat();
        create_data_folder(
            &program,
            &mut install,
            &options,
            &folder.path().join("data"),
        )?;

        let port = free_ports(1)?[0];
        let mut server = command(&program, folder.path());
        server
            .args(SETTINGS)
            .args(own_settings)
            .args(["--bind-address=127.0.0.1", &format!("--port={port}")])
            .arg(path_option("socket", &folder.path().join("socket")));
        // Without this option, the server refuses to run as root.
        server.args(
            rustix::process::geteuid()
                .is_root()
                .then_some("--user=root"),
        );
        for (option, pem) in ["ssl-cert", "ssl-key"].iter().zip(tls.iter().flatten()) {
            let file = folder.path().join(option);
            fs::write(&file, pem)?;
            server.arg(path_option(option, &file));
        }
        let mut process =
            Process::start("mariadb", server, &Output::File(folder.path().join("log")))?;
        process.wait_for_words("ready for connections").await?;
        let mariadb = MariaDb {
            port,
            _process: process,
            folder,
        };
        let setup = "CREATE DATABASE shop;
            DELETE FROM user WHERE host <> 'localhost';
            FLUSH PRIVILEGES";
        mariadb.client("mysql", setup)?;
        Ok(Some(mariadb))
    }

    /// The URL of the Unix socket. `login` is `USER` or `USER:PASSWORD`.
    pub fn url(&self, login: &str) -> String {
        let socket = self.folder.path().join("socket");
        format!("mysql://{login}@localhost/shop?socket={}", socket.display())
    }

    /// Runs statements in `shop` as `root`, and returns the rows that the client prints.
    pub fn sql(&self, sql: &str) -> Result<String> {
        self.client("shop", sql)
    }

    fn client(&self, database: &str, sql: &str) -> Result<String> {
        let mut client = Command::new(oracle_program("mysql").unwrap_or("mariadb".into()));
        client
            .args(["--no-defaults", "--protocol=socket", "--user=root"])
            .arg(path_option("socket", &self.folder.path().join("socket")))
            .args(["--default-character-set=utf8mb4", "--batch", "--raw"])
            .args(["--skip-column-names", "--execute", sql, database]);
        run(&mut client)?.expect(0, &[])
    }
}

fn command(program: &Path, folder: &Path) -> Command {
    let mut command = Command::new(program);
    command
        .current_dir(folder)
        .arg("--no-defaults")
        .arg(path_option("datadir", &folder.join("data")))
        // A starting server deletes all temporary tables in this folder, also another server's.
        .arg(path_option("tmpdir", folder));
    command
}

fn path_option(name: &str, path: &Path) -> String {
    format!("--{name}={}", path.display())
}

fn oracle_program(name: &str) -> Option<PathBuf> {
    std::env::var_os("TEST_MYSQL").map(|folder| Path::new(&folder).join(name))
}

/// Debian keeps the server in /usr/sbin, which only root has in the PATH.
fn find_server() -> Option<PathBuf> {
    let path = std::env::var_os("PATH")?;
    std::env::split_paths(&path)
        .chain([PathBuf::from("/usr/sbin")])
        .map(|folder| folder.join("mariadbd"))
        .find(|program| program.is_file())
}
