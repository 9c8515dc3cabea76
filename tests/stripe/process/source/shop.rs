//! A user's database with a working folder, and the programs that run there.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context, Result};
use billing_source::{Config, Database, Location, Source};
use billing_testkit::harness::steps::{billingctl, command, end_sessions, one_node, start_in};
use billing_testkit::harness::{
    Cluster, ClusterOptions, Direction, Finished, HoldingProxy, MariaDb, Postgres, Process,
    Provider, TIMEOUT, run, wait_until,
};

use crate::common::worker_command;

/// Runs each story on SQLite and on PostgreSQL, the databases of version 1 files. The attributes of a
/// story apply to SQLite, which is the only database of `make test-stripe`.
macro_rules! on_both_databases {
    (@ $(#[$attribute:meta])* $story:ident: $($server:ident = $shop:expr),*) => {
        mod $story {
            use crate::source::shop::Shop;

            #[tokio::test]
            $(#[$attribute])*
            async fn sqlite() -> anyhow::Result<()> {
                super::$story(Shop::sqlite()?).await
            }
            $(
                #[tokio::test]
                #[ignore = "needs a database server"]
                async fn $server() -> anyhow::Result<()> {
                    match $shop {
                        Some(shop) => super::$story(shop).await,
                        None => Ok(()),
                    }
                }
            )*
        }
    };
    ($($(#[$attribute:meta])* $story:ident),* $(,)?) => {$(
        on_both_databases!(@ $(#[$attribute])* $story: postgres = Shop::postgres(None).await?);
    )*};
}
pub(crate) use on_both_databases;

/// Like `on_both_databases`, and also on MariaDB.
macro_rules! on_all_databases {
    ($($(#[$attribute:meta])* $story:ident),* $(,)?) => {$(
        crate::source::shop::on_both_databases!(@ $(#[$attribute])* $story:
            postgres = Shop::postgres(None).await?, mariadb = Shop::mariadb().await?);
    )*};
}
pub(crate) use on_all_databases;

/// Returns `server`. The test is skipped if it is `None`.
fn required<T>(name: &str, server: Option<T>) -> Option<T> {
    let present = billing_testkit::require(name, server.is_some());
    server.filter(|_| present)
}

pub struct Shop {
    /// The programs' DATABASE_URL.
    pub url: String,
    pub postgres: Option<Postgres>,
    pub mariadb: Option<MariaDb>,
    pub folder: tempfile::TempDir,
    /// The connection of the user's application.
    database: Database,
}

impl Shop {
    fn new(url: String, folder: tempfile::TempDir) -> Result<Shop> {
        Ok(Shop {
            database: Database::open(&url)?,
            url,
            postgres: None,
            mariadb: None,
            folder,
        })
    }

    pub fn sqlite() -> Result<Shop> {
        let folder = tempfile::tempdir()?;
        let url = folder.path().join("shop.db").display().to_string();
        fs::write(&url, "")?;
        Shop::new(url, folder)
    }

    pub async fn postgres(tls: Option<[&str; 2]>) -> Result<Option<Shop>> {
        let Some(postgres) = required("PostgreSQL", Postgres::start(tls).await?) else {
            return Ok(None);
        };
        postgres.psql("CREATE ROLE billing_worker LOGIN PASSWORD 'hunter2'")?;
        let mut shop = Shop::new(postgres.url("admin"), tempfile::tempdir()?)?;
        shop.postgres = Some(postgres);
        Ok(Some(shop))
    }

    pub async fn mariadb() -> Result<Option<Shop>> {
        Shop::mariadb_with(None).await
    }

    /// `tls`: a certificate and its key, in PEM format.
    pub async fn mariadb_with(tls: Option<[&str; 2]>) -> Result<Option<Shop>> {
        let Some(mariadb) = required("MariaDB", MariaDb::start(tls).await?) else {
            return Ok(None);
        };
        mariadb.sql("CREATE USER billing_worker IDENTIFIED BY 'hunter2'")?;
        let mut shop = Shop::new(mariadb.url("root"), tempfile::tempdir()?)?;
        shop.mariadb = Some(mariadb);
        Ok(Some(shop))
    }

    /// Runs a script as the administrator, with the server's own client. For SQLite, each statement
    /// must end with a semicolon and a line break.
    pub async fn admin(&self, script: &str) -> Result<()> {
        match (&self.postgres, &self.mariadb) {
            (Some(postgres), _) => postgres.psql(script),
            (_, Some(mariadb)) => mariadb.sql(script),
            (None, None) => self.sql(script).await,
        }
        .map(drop)
    }

    /// Writes billing.toml of version 2 with these keys, for the database in DATABASE_URL.
    pub fn write_queries(&self, keys: &str) -> Result<()> {
        self.write_config(&format!(
            "version = 2\n{keys}\n[database]\nurl_env = \"DATABASE_URL\"\n"
        ))
    }

    /// Writes billing.toml.
    pub fn write_config(&self, text: &str) -> Result<()> {
        self.write("billing.toml", text)
    }

    /// The path of a file in the working folder.
    pub fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    pub fn write(&self, name: &str, text: &str) -> Result<()> {
        Ok(fs::write(self.path(name), text)?)
    }

    pub fn read(&self, name: &str) -> Result<String> {
        Ok(fs::read_to_string(self.path(name))?)
    }

    /// Runs statements that end with a semicolon and a line break. Returns all cells, with spaces
    /// between them and `-` for NULL.
    pub async fn sql(&self, statements: &str) -> Result<String> {
        let statements = match self.mariadb {
            // Oracle's MySQL lacks this cast, and cannot prepare BEGIN.
            Some(_) => statements
                .replace(" AS integer)", " AS signed)")
                .replace("BEGIN;", "SET autocommit = 0;")
                .replace("COMMIT", "SET autocommit = 1"),
            None => statements.to_owned(),
        };
        let mut cells = Vec::new();
        for sql in statements.split_terminator(";\n") {
            let rows = self
                .database
                .query(sql, &[])
                .await
                .context(sql.to_owned())?;
            cells.extend(
                rows.into_iter()
                    .flatten()
                    .map(|cell| cell.unwrap_or("-".to_owned())),
            );
        }
        Ok(cells.join(" "))
    }

    /// Creates the open invoices 1 to `count`, each of 19.99 EUR, and billing.toml.
    pub async fn with_invoices(mut self, count: usize) -> Result<Shop> {
        self.sql(&format!(
            "CREATE TABLE customers (id integer PRIMARY KEY);
            CREATE TABLE invoices (id integer PRIMARY KEY, customer_id integer DEFAULT 7,
                amount numeric(12,2) DEFAULT 19.99, currency char(3) DEFAULT 'eur',
                status varchar(10) DEFAULT 'open', due_date date DEFAULT '2020-01-31',
                payment_method text DEFAULT 'pm_card_visa', paid_at timestamp,
                frozen boolean DEFAULT false, CHECK (NOT frozen OR status = 'open'));
            WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < {count})
                INSERT INTO invoices (id, customer_id) SELECT i, i FROM n"
        ))
        .await?;
        self.init(&[]).await?;
        Ok(self)
    }

    /// Writes a version 1 file with `source init`, and runs the SQL that it prints. From then on,
    /// the programs have only the printed privileges.
    pub async fn init(&mut self, flags: &[&str]) -> Result<()> {
        let sql = self
            .source(&[&["init", &self.url, "--file-version=1"], flags].concat())?
            .expect(0, &[])?;
        self.check(2, &["ALTER TABLE"])?;
        self.sql(&sql).await?;
        if let Some(postgres) = &self.postgres {
            self.url = postgres.url("billing_worker");
        }
        Ok(())
    }

    /// Runs `billingctl source`.
    pub fn source(&self, arguments: &[&str]) -> Result<Finished> {
        let mut command = command("billingctl source")?;
        command.args(arguments).env("DATABASE_URL", &self.url);
        run(command.current_dir(&self.folder))
    }

    /// Runs `billingctl source check`, checks its exit code and words, and returns stdout.
    pub fn check(&self, code: i32, words: &[&str]) -> Result<String> {
        self.source(&["check"])?.expect(code, words)
    }

    /// The rows that `source check` would charge, as `id:minor units:currency`.
    pub fn owed(&self) -> Result<String> {
        let csv = self
            .source(&["check", "--rows", "-o", "csv"])?
            .expect(0, &[])?;
        let mut rows: Vec<_> = csv
            .lines()
            .skip(1)
            .map(|line| {
                let cells: Vec<_> = line.split(',').collect();
                format!("{}:{}:{}", cells[0], cells[2], cells[3])
            })
            .collect();
        rows.sort();
        Ok(rows.join(" "))
    }

    /// Runs `source check` for each line: the password and host, the URL's options, the exit code and
    /// the words, separated by `|`. No output may show the password. The last URL stays in use.
    pub fn check_logins(&mut self, lines: &str) -> Result<()> {
        let (scheme, port, database) = match (&self.postgres, &self.mariadb) {
            (Some(server), _) => ("postgres", server.port, "postgres"),
            (_, server) => ("mysql", server.as_ref().context("no server")?.port, "shop"),
        };
        for line in lines.lines() {
            let cells: Vec<_> = line.split('|').map(str::trim).collect();
            let login = cells[0];
            let options = cells[1];
            self.url = format!("{scheme}://billing_worker:{login}:{port}/{database}?{options}");
            let check = self.source(&["check"])?;
            let printed = format!("{}{}", check.stdout, check.stderr);
            assert!(!printed.contains("hunter2"), "{line}: {printed}");
            check.expect(cells[2].parse()?, &cells[3..])?;
        }
        Ok(())
    }

    pub fn lose_state_file(&self) -> Result<()> {
        Ok(fs::remove_file(self.path("billing.toml.state"))?)
    }

    pub fn edit_mapping(&self, old: &str, new: &str) -> Result<()> {
        self.write_config(&self.read("billing.toml")?.replace(old, new))
    }

    pub async fn table(&self) -> Result<Source> {
        Ok(Source::open(self.config()?).await?)
    }

    pub fn config(&self) -> Result<Config> {
        let mut config = Config::read(&self.path("billing.toml"))?;
        *match &mut config {
            Config::Columns(config) => &mut config.database,
            Config::Queries(config) => &mut config.database,
        } = Location::Url(self.url.clone());
        Ok(config)
    }

    pub async fn count(&self, condition: &str) -> Result<usize> {
        let sql = format!("SELECT concat(count(*)) FROM invoices WHERE {condition}");
        Ok(self.sql(&sql).await?.parse()?)
    }

    pub async fn wait_for_row(&self, condition: &str) -> Result<()> {
        wait_until(condition, TIMEOUT, async || {
            Ok(self.count(condition).await? > 0)
        })
        .await
    }
}

/// A node and the sandbox for one shop.
pub struct Billing<'a> {
    pub cluster: Cluster,
    pub provider: Provider,
    shop: &'a Shop,
}

impl Billing<'_> {
    pub async fn start(shop: &Shop) -> Result<Billing<'_>> {
        Billing::with_sandbox(shop, &[]).await
    }

    pub async fn with_sandbox<'a>(shop: &'a Shop, flags: &[&str]) -> Result<Billing<'a>> {
        Billing::with_node(shop, one_node(shop.path("cluster")), flags).await
    }

    /// `flags` go to the sandbox.
    pub async fn with_node<'a>(
        shop: &'a Shop,
        options: ClusterOptions,
        flags: &[&str],
    ) -> Result<Billing<'a>> {
        Ok(Billing {
            cluster: Cluster::start(options).await?,
            provider: Provider::start(shop.folder.path(), flags).await?,
            shop,
        })
    }

    /// Starts `billing-worker` with exactly these arguments.
    pub fn worker(&self, arguments: &str) -> Result<Process> {
        let provider = format!("http://{}", self.provider.address());
        let mut command = worker_command(&self.cluster, &provider, arguments)?;
        command.env("DATABASE_URL", &self.shop.url);
        command.env("BILLING_WORKER_SOURCE_POLL", "200ms");
        start_in(&self.shop.folder, "worker", command)
    }

    /// Runs such a worker to its end, and checks its exit code and words.
    pub async fn run(&self, arguments: &str, code: i32, words: &[&str]) -> Result<()> {
        self.worker(arguments)?.expect_exit(code, words).await
    }

    /// Kills a worker and ends its session, so that the next worker need not wait for the TTL.
    pub async fn kill(&self, mut worker: Process) -> Result<()> {
        worker.kill()?;
        end_sessions(&self.cluster.client, &format!("worker-{}", worker.pid())).await
    }

    /// Runs a worker on billing.toml until no row is left.
    pub async fn charge_all(&self, code: i32, words: &[&str]) -> Result<()> {
        let flags = "--source billing.toml --yes --until-empty --patience 30s";
        self.run(flags, code, words).await
    }

    /// Runs a worker that submits the owed rows, charges none, and prints `words`.
    pub async fn submit_only(&self, words: &[&str]) -> Result<()> {
        self.operator("cluster pause-charges --reason test").await?;
        self.charge_all(1, words).await?;
        self.operator("cluster resume-charges --reason test").await
    }

    /// Starts a worker on billing.toml, and returns when the provider has made its first charge.
    /// The worker gets the response only when the caller releases the proxy.
    pub async fn worker_in_mid_charge(&self, flags: &str) -> Result<(Process, HoldingProxy)> {
        let proxy = HoldingProxy::in_front_of(&[self.provider.address().to_owned()]).await?;
        proxy.hold_at(Direction::Responses, b"succeeded");
        let mut worker = self.worker(&format!(
            "--source billing.toml --yes --concurrency 1 --provider-url http://{} {flags}",
            proxy.addresses()[0]
        ))?;
        wait_until("the proxy holds a response", TIMEOUT, async || {
            worker.check_running()?;
            Ok(proxy.is_holding())
        })
        .await?;
        Ok((worker, proxy))
    }

    /// Strikes the invoice's payment, as an operator does after a refund.
    pub async fn strike(&self, id: &str) -> Result<()> {
        let invoice = self.cluster.client.get_invoice(id, false).await?;
        self.operator(&format!(
            "charge strike {id} --reference {} --evidence refunded",
            invoice.charge_reference
        ))
        .await
    }

    pub async fn operator(&self, arguments: &str) -> Result<()> {
        billingctl(&self.cluster, arguments, 0, &[]).await.map(drop)
    }

    /// The provider's successful charges, as `invoice:amount`.
    pub async fn charges(&self) -> Result<String> {
        let books = self.provider.books().await?.invoices;
        Ok(books
            .iter()
            .flat_map(|(id, charges)| {
                charges
                    .iter()
                    .filter(|charge| charge.succeeded())
                    .map(move |charge| format!("{id}:{}", charge.1))
            })
            .collect::<Vec<_>>()
            .join(" "))
    }
}
