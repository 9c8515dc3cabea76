//! Runs each case three times: bare, under `flock` and under `billingctl lease acquire`. The table
//! has the three outcomes, and the reason for each difference.
//!
//! An outcome is `LOG: END`. LOG is what the job has written to its log. END is `$?` in a terminal,
//! and otherwise the exit code or the signal that the parent process sees.

use std::fs;
use std::os::unix::process::ExitStatusExt;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use billing_testkit::harness::steps::start_cluster;
use billing_testkit::harness::{
    Cluster, Output, Process, Signal, TIMEOUT, binary, run, wait_for, wait_until,
};
use billing_testkit::require_command;
use futures::{StreamExt, stream};
use rustix::process::{Pid, getpgid, kill_process, kill_process_group};
use tempfile::TempDir;

use self::Act::{Group, Keys, ProgramFile, Resume, Service, Timeout, Wrapper};
use self::Start::{NoTerminal, Terminal};

/// The script `run`, which becomes the wrapper, or the job itself if there is no wrapper.
const RUN: &str = "echo $$ >wrapper; ulimit -c 0; exec $UNDER sh job";

/// Logs each signal, and lets its child finish a step. It lingers, so that a second copy of a
/// signal would be logged too. The test writes `go` if the wrapper ends first.
const TRAPS: &str = r#"
for name in INT TERM HUP QUIT USR1 USR2; do trap "echo $name >>log; : >go" $name; done
step='echo $0 >ready; until [ -e go ]; do sleep 0.05; done; sleep 0.5; echo step >>log'
env --default-signal sh -c "$step" $$ &
until wait; do :; done
sleep 1 &
until wait; do :; done
"#;
/// A script that handles no signal. Its program logs each SIGTERM, and then finishes a step.
const PROGRAM_BELOW: &str = r#"
sh -c 'trap "echo TERM >>log" TERM; echo $$ >ready
       until [ -e log ]; do sleep 0.05; done; sleep 1 && echo step >>log'
echo next >>log
"#;
/// Handles no signal.
const PLAIN: &str = "echo $$ >ready; until [ -e go ]; do sleep 0.05; done; echo finished >>log";
/// Asks at the terminal, as `ssh` and `sudo` do for a password.
const ASKS: &str = "echo $$ >ready; read -r answer </dev/tty; echo $answer >>log";
/// A script that goes on after the job.
const SCRIPT: &str = "bash -c 'sh run; echo next >>log'";

const CTRL_C: Act = Keys("\x03");
const CTRL_BACKSLASH: Act = Keys("\x1c");
const CTRL_Z: Act = Keys("\x1a");
const ANSWER: Act = Keys("yes\n");

const FLOCK_DIES: &str = "flock handles no signal, so it dies at once and its command runs on";

/// How the line that runs the job is started.
#[derive(Clone, Copy)]
enum Start {
    /// Typed into an interactive bash.
    Terminal(&'static str),
    /// In a session of its own, as by cron, systemd or docker.
    NoTerminal(&'static str),
}

/// What happens when the job is ready.
#[derive(Clone, Copy)]
enum Act {
    Keys(&'static str),
    /// Waits until the shell reports a stopped job, and types `fg`.
    Resume,
    /// A signal to the wrapper alone, as from `kill` or `docker stop`.
    Wrapper(Signal),
    /// A signal to the wrapper's process group, as from `kill %1`.
    Group(Signal),
    /// A signal to the wrapper, and then to each other process, as from systemd.
    Service(Signal),
    /// A signal to each process of the job that runs the wrapper's file, as from `killall PATH`.
    ProgramFile(Signal),
    /// The time of `timeout` is over. It signals its child, and then its process group.
    Timeout,
}

struct Case {
    name: &'static str,
    start: Start,
    job: &'static str,
    acts: &'static [Act],
    /// Bare, under flock, and under billingctl. ` or ` separates the outcomes of a race.
    outcomes: [&'static str; 3],
    /// Why they differ. Empty if they do not.
    why: &'static str,
}

/// A signal to the wrapper alone, for a job that handles it.
const fn to_wrapper(acts: &'static [Act], outcomes: [&'static str; 3]) -> Case {
    Case {
        name: "a signal to the wrapper reaches the job once, and not its child",
        start: NoTerminal("exec sh run"),
        job: TRAPS,
        acts,
        outcomes,
        why: FLOCK_DIES,
    }
}

/// A job that gets the answer to its question.
const fn prompt(line: &'static str, acts: &'static [Act]) -> Case {
    Case {
        name: "a prompt can be answered",
        start: Terminal(line),
        job: ASKS,
        acts,
        outcomes: ["yes: 0"; 3],
        why: "",
    }
}

/// SIGTERM to a script and to its program.
const fn below_script(start: Start, acts: &'static [Act]) -> Case {
    let (outcomes, why) = match start {
        Terminal(_) => (["TERM step: 143"; 3], ""),
        NoTerminal(_) => (
            [
                "TERM step: signal 15",
                "TERM step: signal 15",
                "TERM step: 143",
            ],
            "billingctl reports a signal as a shell does",
        ),
    };
    Case {
        name: "a program below a script gets one SIGTERM",
        start,
        job: PROGRAM_BELOW,
        acts,
        outcomes,
        why,
    }
}

const CASES: &[Case] = &[
    to_wrapper(
        &[Wrapper(Signal::TERM)],
        ["TERM step: 0", "step: signal 15", "TERM step: 0"],
    ),
    to_wrapper(
        &[Wrapper(Signal::HUP)],
        ["HUP step: 0", "step: signal 1", "HUP step: 0"],
    ),
    to_wrapper(
        &[Wrapper(Signal::INT)],
        ["INT step: 0", "step: signal 2", "INT step: 0"],
    ),
    to_wrapper(
        &[Wrapper(Signal::QUIT)],
        ["QUIT step: 0", "step: signal 3", "QUIT step: 0"],
    ),
    to_wrapper(
        &[Wrapper(Signal::USR1)],
        ["USR1 step: 0", "step: signal 10", "USR1 step: 0"],
    ),
    to_wrapper(
        &[Wrapper(Signal::USR2)],
        ["USR2 step: 0", "step: signal 12", "USR2 step: 0"],
    ),
    Case {
        name: "a signal ends a job that does not handle it",
        start: NoTerminal("exec sh run"),
        job: PLAIN,
        acts: &[Wrapper(Signal::INT)],
        outcomes: [": signal 2", "finished: signal 2", ": 130"],
        why: "flock dies without its command. billingctl reports a signal as a shell does",
    },
    Case {
        name: "SIGKILL to the wrapper",
        start: NoTerminal("exec sh run"),
        job: "trap 'echo TERM >>log; exit' TERM; echo $$ >ready
              until [ -e go ]; do sleep 0.05; done; sleep 3; echo finished >>log",
        acts: &[Wrapper(Signal::KILL)],
        outcomes: [": signal 9", "finished: signal 9", "TERM: signal 9"],
        why: "flock's command inherits the lock. A lease needs renewals, so its command is stopped",
    },
    Case {
        name: "a signal to the process group reaches the job once, and its child",
        start: NoTerminal("exec sh run"),
        job: TRAPS,
        acts: &[Group(Signal::TERM)],
        outcomes: ["TERM: 0", "TERM: signal 15", "TERM: 0"],
        why: FLOCK_DIES,
    },
    Case {
        name: "so it does in a terminal",
        start: Terminal("sh run"),
        job: TRAPS,
        acts: &[Group(Signal::TERM)],
        outcomes: ["TERM: 0", "TERM: 143", "TERM: 0"],
        why: FLOCK_DIES,
    },
    Case {
        name: "a service manager's signal reaches the job once",
        start: NoTerminal("exec sh run"),
        job: TRAPS,
        acts: &[Service(Signal::TERM)],
        outcomes: ["TERM: 0", "TERM: signal 15", "TERM: 0"],
        why: FLOCK_DIES,
    },
    Case {
        name: "a signal by program file reaches the job once",
        start: NoTerminal("exec sh run"),
        job: TRAPS,
        acts: &[ProgramFile(Signal::TERM)],
        outcomes: ["TERM: 0", "step: signal 15", "TERM step: 0"],
        why: "bare, the job and its child run the same file. flock dies without its command",
    },
    Case {
        name: "timeout stops the job and its child",
        start: NoTerminal("exec timeout 1h sh run"),
        job: TRAPS,
        acts: &[Timeout],
        outcomes: ["TERM: 124 or TERM TERM: 124", "TERM: 124", "TERM: 124"],
        why: "timeout signals its child twice: by its id, and with its group",
    },
    Case {
        name: "SIGINT to the process group stops the calling script",
        start: NoTerminal("exec bash -c 'sh run; echo next >>log'"),
        job: PLAIN,
        acts: &[Group(Signal::INT)],
        outcomes: [": signal 2"; 3],
        why: "",
    },
    Case {
        name: "the job signals its own process group",
        start: NoTerminal("exec bash -c 'sh run; echo next >>log'"),
        job: "echo $$ >ready; kill 0",
        acts: &[],
        outcomes: [": signal 15", ": signal 15", "next: 0"],
        why: "without a terminal, billingctl gives the command a process group of its own",
    },
    Case {
        name: "a pipeline carries data, and its reader ends the job",
        start: NoTerminal("exec bash -c 'yes | sh run | head -n 2 >log; exit ${PIPESTATUS[1]}'"),
        job: "echo $$ >ready; exec cat",
        acts: &[],
        outcomes: ["y y: 141"; 3],
        why: "",
    },
    Case {
        name: "Ctrl-C stops the calling script",
        start: Terminal(SCRIPT),
        job: PLAIN,
        acts: &[CTRL_C],
        outcomes: [": 130"; 3],
        why: "",
    },
    Case {
        name: "Ctrl-C stops a script whose job cleans up and exits with 130",
        start: Terminal(SCRIPT),
        job: "trap 'exit 130' INT; echo $$ >ready; while :; do sleep 0.05; done",
        acts: &[CTRL_C],
        outcomes: ["next: 0", ": 130", ": 130"],
        why: "bash goes on unless its child has died of SIGINT, as both wrappers do",
    },
    Case {
        name: "Ctrl-C reaches a job that handles it once",
        start: Terminal("sh run"),
        job: TRAPS,
        acts: &[CTRL_C],
        outcomes: ["INT: 0", "INT: 130", "INT: 0"],
        why: FLOCK_DIES,
    },
    Case {
        name: "so it does with piped input",
        start: Terminal("echo data | sh run"),
        job: TRAPS,
        acts: &[CTRL_C],
        outcomes: ["INT: 0", "INT: 130", "INT: 0"],
        why: FLOCK_DIES,
    },
    Case {
        name: "Ctrl-C reaches a job that has moved to a process group of its own",
        start: Terminal("sh run"),
        job: "exec timeout 1h sh -c '
              echo $$ >ready; until [ -e go ]; do sleep 0.05; done; echo finished >>log'",
        acts: &[CTRL_C],
        outcomes: [": 130", "finished: 130", ": 130"],
        why: "the terminal signals only flock's group, which the command has left",
    },
    Case {
        name: "Ctrl-\\ reaches the job once",
        start: Terminal("sh run"),
        job: TRAPS,
        acts: &[CTRL_BACKSLASH],
        outcomes: ["QUIT: 0", "QUIT: 131", "QUIT: 0"],
        why: FLOCK_DIES,
    },
    below_script(NoTerminal("exec sh run"), &[Group(Signal::TERM)]),
    below_script(NoTerminal("exec sh run"), &[Service(Signal::TERM)]),
    below_script(Terminal("sh run"), &[Group(Signal::TERM)]),
    Case {
        name: "a script without #! runs, by its path and by its name",
        start: NoTerminal("chmod +x job; $UNDER ./job a && PATH=$PATH:$PWD $UNDER job b"),
        job: "echo $$ >ready; echo $1 >>log",
        acts: &[],
        outcomes: ["a b: 0"; 3],
        why: "",
    },
    prompt("sh run", &[ANSWER]),
    prompt("sh run </dev/null", &[ANSWER]),
    prompt("echo data | sh run | cat", &[ANSWER]),
    prompt("echo job | xargs sh run", &[ANSWER]),
    prompt("sh run", &[CTRL_Z, Resume, ANSWER]),
    prompt("sh run </dev/null & wait $!; fg", &[ANSWER]),
    Case {
        name: "Ctrl-C ends a prompt",
        start: Terminal("echo job | xargs sh run"),
        job: ASKS,
        acts: &[CTRL_C],
        outcomes: [": 130"; 3],
        why: "",
    },
    Case {
        name: "a script sends SIGINT to its background job with piped input",
        start: Terminal("bash -c 'echo data | env --default-signal sh run & wait $!'"),
        job: TRAPS,
        acts: &[Wrapper(Signal::INT)],
        outcomes: ["INT step: 0", "step: 130", "INT step: 0"],
        why: FLOCK_DIES,
    },
    Case {
        name: "Ctrl-C stops a script that has a background job",
        start: Terminal("bash -c 'sh run & wait'"),
        job: PLAIN,
        acts: &[CTRL_C],
        outcomes: ["finished: 130", "finished: 130", ": 130"],
        why: "a script's background job ignores SIGINT, but billingctl's command can always get it",
    },
];

/// One run of a case, in a folder of its own.
struct Run {
    start: Start,
    /// The line's own process, or the terminal. It leads a session.
    process: Process,
    folder: TempDir,
}

impl Run {
    fn start(cluster: &Cluster, case: &Case, under: &str) -> Result<Run> {
        let folder = tempfile::tempdir()?;
        fs::write(folder.path().join("run"), RUN)?;
        fs::write(folder.path().join("job"), case.job)?;
        std::os::unix::fs::symlink(binary("billingctl")?, folder.path().join("billingctl"))?;
        run(Command::new("mkfifo").arg(folder.path().join("keys")))?.expect(0, &[])?;
        let line = match case.start {
            Terminal(_) => "exec script -qfc 'exec bash --norc --noediting -i' /dev/null <>keys",
            NoTerminal(line) => line,
        };
        let mut shell = Command::new("env");
        shell
            .args(["--default-signal", "sh", "-c", line])
            .current_dir(&folder)
            .env("UNDER", under)
            .env("BILLINGCTL_ENDPOINTS", cluster.endpoint(1))
            .env("HISTFILE", "")
            .env("PROMPT_COMMAND", "end=$?; [ -e ready ] && echo $end >end");
        let output = Output::File(folder.path().join("output"));
        let run = Run {
            start: case.start,
            process: Process::start_in_session("shell", shell, &output)?,
            folder,
        };
        if let Terminal(line) = case.start {
            run.write("keys", &format!("{line}\n"))?;
        }
        Ok(run)
    }

    fn write(&self, file: &str, text: &str) -> Result<()> {
        Ok(fs::write(self.folder.path().join(file), text)?)
    }

    /// The words of a file, on one line.
    fn read(&self, file: &str) -> String {
        let text = fs::read_to_string(self.folder.path().join(file)).unwrap_or_default();
        text.split_whitespace().collect::<Vec<_>>().join(" ")
    }

    async fn wait_for_file(&self, file: &str) -> Result<String> {
        wait_for(&format!("{file} is written"), TIMEOUT, async || {
            Ok(Some(self.read(file)).filter(|text| !text.is_empty()))
        })
        .await
    }

    async fn act(&mut self, act: Act) -> Result<()> {
        let wrapper = Pid::from_raw(self.read("wrapper").parse()?).context("no wrapper")?;
        match act {
            Keys(keys) => self.write("keys", keys)?,
            Resume => {
                ensure!(self.wait_for_file("end").await? == "148");
                self.write("end", "")?;
                self.write("keys", "fg\n")?;
            }
            Wrapper(signal) => kill_process(wrapper, signal)?,
            Group(signal) => kill_process_group(getpgid(Some(wrapper))?, signal)?,
            Service(signal) | ProgramFile(signal) => {
                let mut others = others_in_session(wrapper)?;
                if matches!(act, ProgramFile(_)) {
                    let file = |id: Pid| fs::read_link(format!("/proc/{id}/exe")).ok();
                    others.retain(|other| file(*other) == file(wrapper));
                }
                kill_process(wrapper, signal)?;
                for other in others {
                    // It may have exited meanwhile.
                    let _ = kill_process(other, signal);
                }
            }
            Timeout => self.process.signal(Signal::ALARM)?,
        }
        Ok(())
    }

    async fn outcome(&mut self, acts: &[Act]) -> Result<String> {
        let job = self.wait_for_file("ready").await?;
        for act in acts {
            self.act(*act).await?;
        }
        let end = match self.start {
            Terminal(_) => self.wait_for_file("end").await?,
            NoTerminal(_) => {
                let status = self.process.ended(TIMEOUT).await?.context("no end")?;
                let signal = status.signal().map(|signal| format!("signal {signal}"));
                signal.unwrap_or_else(|| status.code().unwrap_or_default().to_string())
            }
        };
        self.write("go", "")?;
        let has_ended = async || Ok(stat(&job).first().is_none_or(|state| state == "Z"));
        wait_until("the job has ended", TIMEOUT, has_ended).await?;
        Ok(format!("{}: {end}", self.read("log")))
    }
}

/// The state, parent, process group and session of a process, and more. Empty if it is gone.
fn stat(id: &str) -> Vec<String> {
    let stat = fs::read_to_string(format!("/proc/{id}/stat")).unwrap_or_default();
    let (_, fields) = stat.rsplit_once(") ").unwrap_or_default();
    fields.split_whitespace().map(str::to_owned).collect()
}

/// The other processes in the session of `leader`. They stand for the cgroup of a service.
fn others_in_session(leader: Pid) -> Result<Vec<Pid>> {
    let session = leader.as_raw_pid().to_string();
    let mut others = Vec::new();
    for entry in fs::read_dir("/proc")? {
        let id = entry?.file_name().to_string_lossy().into_owned();
        if id != session && stat(&id).get(3) == Some(&session) {
            others.extend(Pid::from_raw(id.parse()?));
        }
    }
    Ok(others)
}

async fn check(cluster: &Cluster, number: usize, case: &Case) -> Result<()> {
    let is_same = case.outcomes == [case.outcomes[0]; 3];
    ensure!(is_same == case.why.is_empty(), "explain each difference");
    let id = format!("job-{number}");
    let billingctl = format!("./billingctl lease acquire {id} --ttl 5m --timeout 2m --");
    for (under, expected) in ["", "flock lock", &billingctl].iter().zip(case.outcomes) {
        let mut run = Run::start(cluster, case, under)?;
        let outcome = run.outcome(case.acts).await;
        let is_expected = |outcome: &String| expected.split(" or ").any(|one| one == outcome);
        ensure!(
            outcome.as_ref().is_ok_and(is_expected),
            "under {under:?}: expected {expected:?}, got {outcome:?}\n{}",
            run.process.printed()
        );
        // Only a killed billingctl leaves its lease to expire.
        if !expected.ends_with("signal 9") {
            let is_free = async || Ok(cluster.client.get_lease(&id, false).await?.is_none());
            wait_until("the lease is released", TIMEOUT, is_free).await?;
        }
    }
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_command_behaves_as_it_does_bare_or_under_flock() -> Result<()> {
    if !require_command("script", &["--version"]) || !require_command("flock", &["--version"]) {
        return Ok(());
    }
    let (_folder, cluster) = start_cluster(1, &[]).await?;
    let checks = stream::iter(CASES.iter().enumerate()).map(async |(number, case)| {
        let error = check(&cluster, number, case).await.err()?;
        Some(format!("case {number}, {}: {error:#}", case.name))
    });
    let errors: Vec<Option<String>> = checks.buffered(4).collect().await;
    let errors: Vec<String> = errors.into_iter().flatten().collect();
    ensure!(errors.is_empty(), "{}", errors.join("\n"));
    Ok(())
}
