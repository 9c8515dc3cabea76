//! The settings of `billingd`: which source wins, and that each error names the setting, the source
//! of its value, and a remedy.

use std::ffi::OsStr;
use std::path::PathBuf;

use anyhow::Result;
use billing_server::cli::Cli;
use billing_server::config::Config;
use billing_server::raft::Peer;
use billing_server::settings::Settings;
use clap::{CommandFactory, Parser};

const PEERS: &str = "1=127.0.0.1:7101/127.0.0.1:7201,2=127.0.0.1:7102/127.0.0.1:7202";

/// Loads the settings for a command line, in which `{file}` stands for a file with the content
/// `toml`.
fn load(toml: &str, line: &str) -> Result<Config> {
    let folder = tempfile::tempdir()?;
    let file: PathBuf = folder.path().join("billingd.toml");
    std::fs::write(&file, toml)?;
    let line = line.replace("{file}", &file.display().to_string());
    let words = std::iter::once("billingd").chain(line.split_whitespace());
    let cli = Cli::try_parse_from(words)?;
    Ok(Config::load(cli.node)?)
}

#[test]
fn a_flag_wins_over_the_file_and_the_file_over_the_default() -> Result<()> {
    let config = load(
        "node_id = 1\ndata_dir = \"from-file\"\nheartbeat = \"200ms\"\nsnapshot_every = 500\n",
        "--config {file} --data-dir from-flag",
    )?;
    assert_eq!(config.settings.data_dir, PathBuf::from("from-flag"));
    assert_eq!(config.settings.snapshot_every, 500);
    let explained = config.explain();
    for (setting, source) in [
        ("data_dir = \"from-flag\"", "--data-dir"),
        ("heartbeat = \"200ms\"", "billingd.toml, line 3"),
        ("calls_max = 8192", "default"),
        ("listen = \"127.0.0.1:7101\"", "default"),
    ] {
        let line = explained.lines().find(|line| line.starts_with(setting));
        assert!(
            line.is_some_and(|line| line.contains(source)),
            "{setting} from {source} is not in:\n{explained}"
        );
    }
    Ok(())
}

#[test]
fn an_operator_who_raised_the_election_timeout_keeps_a_patient_cluster() -> Result<()> {
    for (flags, timeout_ms) in [
        ("", Some(300)),
        ("--election-timeout-max 5s", None),
        ("--election-timeout-max 5s --leader-timeout 2s", Some(2_000)),
        ("--leader-timeout 2s", None),
    ] {
        let settings = load("", &format!("--node-id 1 --data-dir d {flags}"))?.settings;
        let timeout = settings.leader_timeout_in_force();
        assert_eq!(
            timeout.map(|timeout| timeout.as_millis()),
            timeout_ms,
            "{flags}"
        );
    }
    Ok(())
}

#[test]
fn the_output_of_check_config_is_a_file_that_gives_the_same_settings() -> Result<()> {
    let first = load(
        "",
        &format!("--node-id 2 --data-dir d --peers {PEERS} --heartbeat 300ms --calls-max 0500"),
    )?;
    let again = load(&first.explain(), "--config {file}")?;
    assert_eq!(again.settings, first.settings);
    assert_eq!(
        first.settings.listen, "127.0.0.1:7102",
        "from the node's own entry in peers"
    );
    assert_eq!(first.settings.raft_listen, "127.0.0.1:7202");
    Ok(())
}

/// Each line has a case, and after `=>` the texts that the error must contain. `load` tries a case.
fn check_refusals(load: impl Fn(&str) -> Result<Config>, lines: &str) {
    for line in lines.lines() {
        let (case, texts) = line.split_once("=>").expect("two columns");
        let Err(error) = load(case.trim()) else {
            panic!("accepted: {line}");
        };
        let error = error.to_string();
        let is_complete = texts.split('&').all(|text| error.contains(text.trim()));
        assert!(is_complete, "{line}\n{error}");
    }
}

/// In a file, `bootstrap` would create a new cluster at every start. An empty list of peers must
/// not make a cluster of one node.
#[test]
fn an_error_in_the_file_is_refused_with_its_line() {
    let third_line = |line: &str| format!("data_dir = 'd'\nsnapshot_every = 500\n{line}\n");
    check_refusals(
        |line| load(&third_line(line), "--config {file} --node-id 1 --bootstrap"),
        "hartbeat = '200ms' => line 3 & hartbeat & heartbeat
         peers = ['2=here'] => line 3 & ID=CLIENTS/NODES
         peers = []         => line 3 & this node, 1, is not among them
         ledger_id = 'a.b'  => line 3 & ledger_id
         log = 'warning'    => line 3 & log & no level
         log = ''           => line 3 & log & no level
         calls_max = 0      => line 3 & calls_max & 1..=1000000",
    );
    check_refusals(
        |line| load(line, "--config {file}"),
        "node_id = '1'    => line 1 & node_id & a number
         bootstrap = true => line 1 & bootstrap",
    );
}

#[test]
fn a_wrong_setting_is_refused_with_its_name_and_a_remedy() {
    let with_peers = |flags: &str| load("", &flags.replace("PEERS", PEERS));
    check_refusals(
        with_peers,
        "--data-dir d                           => node_id is missing & --node-id & BILLINGD_NODE_ID
         --node-id 1                            => data_dir is missing & --data-dir
         --node-id 0 --data-dir d               => node_id & start at 1
         --node-id 3 --data-dir d --peers PEERS => this node, 3, is not among them",
    );
    check_refusals(
        |flags| with_peers(&format!("--node-id 1 --data-dir d {flags}")),
        "--config nowhere.toml                      => nowhere.toml & cannot read
         --listen 0.0.0.0:7101                      => --listen & loopback & --insecure
         --raft-listen 0.0.0.0:7201                 => --raft-listen & --insecure
         --listen here                              => --listen & HOST:PORT
         --raft-listen 127.0.0.1:7101               => raft_listen & their own
         --peers PEERS,1=127.0.0.1:1/127.0.0.1:2    => node id 1 is listed twice
         --peers PEERS,3=127.0.0.1:7101/127.0.0.1:2 => address 127.0.0.1:7101 is listed twice
         --peers PEERS --listen 127.0.0.1:7105      => 7105 & 7101 & another node has this id
         --peers PEERS --bootstrap                  => ledger_id & the same at each & --ledger-id
         --heartbeat soon                           => heartbeat & 250ms
         --calls-max 0                              => --calls-max & 1..=
         --log !!                                   => --log & info
         --log warning                              => --log & no level & error, warn, info
         --log billing_server=debug                 => --log & no level
         --log info,h2=loud                         => --log & info
         --no-prior-charges                         => --bootstrap
         --bootstrap --ledger-id a.b                => ledger & letters, digits
         --election-timeout-min 300ms => election_timeout_min & --election-timeout-min & twice the heartbeat
         --election-timeout-max 1s    => election_timeout_max & longer than election_timeout_min
         --heartbeat 500ms --election-timeout-max 1400ms => election_timeout_max & three times the heartbeat",
    );
}

#[test]
fn a_single_node_needs_no_ledger_id() -> Result<()> {
    let config = load("", "--node-id 1 --data-dir d --bootstrap")?;
    assert!(config.settings.ledger_id.is_none());
    assert!(
        config
            .bootstrap
            .is_some_and(|bootstrap| !bootstrap.no_prior_charges)
    );
    Ok(())
}

#[test]
fn every_setting_has_a_flag_and_a_variable_of_its_name_and_a_help() {
    let billingd = Cli::command();
    for setting in billing_settings::command::<Settings>().get_arguments() {
        let key = setting.get_id().as_str();
        let variable = format!("BILLINGD_{}", key.to_uppercase());
        assert_eq!(setting.get_long(), Some(key.replace('_', "-").as_str()));
        assert_eq!(setting.get_env(), Some(OsStr::new(&variable)));
        assert!(setting.get_help().is_some(), "{key}");
        let is_argument = billingd
            .get_arguments()
            .any(|argument| argument.get_id() == key);
        assert!(is_argument, "billingd has no argument {key}");
    }
}

#[test]
fn a_node_without_an_address_listens_where_the_members_know_it() -> Result<()> {
    let known = || Peer {
        client: "127.0.0.1:7104".to_owned(),
        raft: "127.0.0.1:7204".to_owned(),
    };
    let base = "--node-id 4 --data-dir d";
    let mut config = load("", base)?;
    assert!(config.lacks_address());
    config.listen_as_member(known())?;
    assert_eq!(config.settings.listen, known().client);
    assert_eq!(config.settings.raft_listen, known().raft);
    assert_eq!(config.own().raft, known().raft);

    // A flag wins.
    let mut config = load("", &format!("{base} --listen 127.0.0.1:9000"))?;
    assert!(config.lacks_address());
    config.listen_as_member(known())?;
    assert_eq!(config.settings.listen, "127.0.0.1:9000");
    assert_eq!(config.settings.raft_listen, known().raft);
    for given in [
        "--listen 127.0.0.1:1 --raft-listen 127.0.0.1:2",
        "--peers 4=127.0.0.1:1/127.0.0.1:2",
        "--bootstrap",
    ] {
        assert!(!load("", &format!("{base} {given}"))?.lacks_address());
    }

    // Beyond this machine, the operator must allow plain text here, too.
    let mut config = load("", base)?;
    let beyond = Peer {
        client: "10.0.0.4:7101".to_owned(),
        ..known()
    };
    let refused = config.listen_as_member(beyond);
    assert!(refused.is_err_and(|why| why.to_string().contains("--insecure")));
    Ok(())
}
