//! `billingctl charge run` with payments that take time or get lost: `pending`, the reference, and
//! which answers of `--look-up` count.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use billing_testkit::harness::steps::{billingctl, start_in};
use billing_testkit::harness::{Process, Signal, TIMEOUT, binary, wait_until};
use billing_testkit::require_command;
use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio::sync::mpsc;

use crate::charge::charge_script::{CHARGED, INVOICE, NOT_RUN, Shop, TAKE, UNTIL_GO};

/// The time in flight is short, so that a look-up soon counts. The send window also limits the
/// script and the look-up, so it must outlast the stalls of a busy machine.
const FLAGS: &str = "--sends-reference --send-window 10s --in-flight 1s --look-up ./look-up.sh";
const SHELL_PAGE: &str = include_str!("../../../docs/reference/shell.md");
const NO_PAYMENT: &str = "echo no_payment > $BILLING_OUTCOME";
const NO_ANSWER: &str = "the look-up has given no answer";

fn write_program(shop: &Shop, name: &str, text: &str) -> Result<()> {
    let path = shop.cluster.folder().join(name);
    fs::write(&path, text)?;
    Ok(fs::set_permissions(
        path,
        fs::Permissions::from_mode(0o700),
    )?)
}

fn start(shop: &Shop, id: &str, look_up: &str, script: &str) -> Result<Process> {
    write_program(shop, "look-up.sh", &format!("#!/bin/sh\n{look_up}\n"))?;
    shop.charge(&format!("{id} {FLAGS}"), script)
}

/// Makes the first attempt with `script`. No look-up may run before it.
async fn first_attempt(shop: &Shop, id: &str, script: &str, code: i32) -> Result<()> {
    let mut process = start(shop, id, "exit 9", script)?;
    process.expect_exit(code, &[]).await?;
    ensure!(
        !process.printed().contains(NOT_RUN),
        "{}",
        process.printed()
    );
    Ok(())
}

/// Runs `look_up`, and a script that charges if it is permitted.
async fn look_up(shop: &Shop, id: &str, look_up: &str, code: i32, words: &[&str]) -> Result<()> {
    let mut process = start(shop, id, look_up, &format!("{TAKE}; {CHARGED}"))?;
    let ended = process.expect_exit(code, words).await;
    ended.with_context(|| format!("{id}: {look_up}"))
}

/// The JSON of a run without a look-up that gets no permission, and exits with `code`.
async fn refusal(shop: &Shop, id: &str, code: i32) -> Result<Value> {
    let line = format!("-o json charge run {id} {INVOICE} -- false");
    let printed = billingctl(&shop.cluster, &line, code, &[NOT_RUN]).await?;
    Ok(serde_json::from_str(&printed)?)
}

async fn wait_for_end_of_flight(shop: &Shop, id: &str) -> Result<()> {
    let is_over = async || Ok(refusal(shop, id, 3).await?["state"]["wait_ms"] == 0);
    wait_until("the time in flight is over", TIMEOUT, is_over).await
}

#[tokio::test]
async fn a_pending_payment_has_an_exit_code_of_its_own_until_a_look_up_ends_it() -> Result<()> {
    let shop = Shop::start(1).await?;
    let debit = "echo $BILLING_KEY $BILLING_REFERENCE PM_$BILLING_INVOICE > sent
        echo pending PM_$BILLING_INVOICE expected_in=5d > $BILLING_OUTCOME";
    first_attempt(&shop, "a", debit, 4).await?;
    let state = refusal(&shop, "a", 4).await?["state"].take();
    assert_eq!(state["reason"], "PENDING");
    assert_eq!(state["needs_person"], false);
    let call_again_in_ms = state["call_again_in_ms"].as_u64();
    assert!(matches!(call_again_in_ms, Some(1..=3_600_000)), "{state}");
    // The key is not set, so a script cannot send another name than its look-up searches for.
    let names = ["reference", "payment_id"].map(|name| state[name].as_str().unwrap_or("?"));
    assert_eq!(shop.read("sent").trim(), names.join(" "));
    assert_eq!(names[0].len(), 20);

    // The look-up gets the same name, and no amount to charge.
    let still_pending = "echo $BILLING_KEY $BILLING_REFERENCE $BILLING_PAYMENT_ID \
        $BILLING_AMOUNT_MINOR > asked; echo pending $BILLING_PAYMENT_ID > $BILLING_OUTCOME";
    look_up(&shop, "a", still_pending, 4, &["PM_a is pending"]).await?;
    assert_eq!(shop.read("asked"), shop.read("sent"));
    look_up(&shop, "a", NO_PAYMENT, 4, &["answered no_payment"]).await?;
    let charged = "echo charged $BILLING_PAYMENT_ID > $BILLING_OUTCOME";
    look_up(&shop, "a", charged, 0, &["answered charged", "is paid"]).await?;

    for (id, word, rest, words) in [
        ("b", "payment_failed", "AM04", "may begin in 86400000 ms"),
        ("c", "failed", "AM04 retry=2h", "may begin in 7200000 ms"),
        ("d", "failed", "retry=never", "needs a person"),
    ] {
        first_attempt(&shop, id, debit, 4).await?;
        let failed = format!("echo {word} $BILLING_PAYMENT_ID {rest} > $BILLING_OUTCOME");
        look_up(&shop, id, &failed, 1, &[words]).await?;
    }
    assert_eq!(refusal(&shop, "d", 1).await?["state"]["needs_person"], true);
    first_attempt(&shop, "e", debit, 4).await?;
    let less = "echo charged $BILLING_PAYMENT_ID amount_minor=1 > $BILLING_OUTCOME";
    look_up(&shop, "e", less, 3, &["invoice explain e"]).await?;
    assert_eq!(shop.read("books"), "");
    Ok(())
}

#[tokio::test]
async fn a_look_up_finds_that_money_has_gone_back() -> Result<()> {
    let shop = Shop::start(1).await?;
    for (word, code, words) in [
        ("returned", 3, "needs a person"),
        ("refunded", 0, "is paid"),
    ] {
        first_attempt(&shop, word, "exit 7", 3).await?;
        let found = format!("echo {word} pay_{word} back amount_minor=1234 > $BILLING_OUTCOME");
        let answered = format!("answered {word}");
        look_up(&shop, word, &found, code, &[&answered, words]).await?;
        billingctl(&shop.cluster, &format!("invoice get {word}"), 0, &["12.34"]).await?;
    }
    assert_eq!(shop.read("books"), "");
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn only_a_valid_answer_after_a_clean_exit_permits_a_new_attempt() -> Result<()> {
    let shop = Shop::start(1).await?;
    first_attempt(&shop, "a", "exit 7", 3).await?;
    wait_for_end_of_flight(&shop, "a").await?;

    let lines = [
        "",
        "none",
        "no payment",
        "NO_PAYMENT",
        "no_payment perhaps",
        r"no_payment\ncharged p1",
        "not_sent",
        "declined",
        "unknown",
        "pending",
        "failed",
        "failed retry=1s",
        "failed p1 poor retry=soon",
        "payment_failed",
        "returned p1 back",
        "returned p1 back 4900",
        "refunded p1 amount_minor=4900",
        "refunded p1 back amount_minor=0",
    ];
    for line in lines {
        let command = format!("printf '{line}' > $BILLING_OUTCOME");
        look_up(&shop, "a", &command, 3, &[NO_ANSWER]).await?;
    }
    look_up(&shop, "a", "echo no_payment", 3, &[NO_ANSWER]).await?;
    for (rest, words) in [
        ("exit 1", "exited with 1"),
        ("kill -KILL $$", NO_ANSWER),
        ("sleep 300", "within --send-window"),
        ("setsid sleep 300 & echo $! > orphan", "left processes"),
    ] {
        look_up(&shop, "a", &format!("{NO_PAYMENT}; {rest}"), 3, &[words]).await?;
    }
    ensure!(!Path::new("/proc").join(shop.read("orphan").trim()).exists());
    let ends_well = format!("trap 'exit 0' TERM; {NO_PAYMENT}; {UNTIL_GO}");
    let mut interrupted = start(&shop, "a", &ends_well, TAKE)?;
    interrupted.wait_for_words("ready").await?;
    interrupted.signal(Signal::TERM)?;
    interrupted.expect_exit(3, &["was interrupted"]).await?;
    assert_eq!(shop.read("books"), "");

    let words = ["answered no_payment", "charged (pay_a)"];
    look_up(&shop, "a", NO_PAYMENT, 0, &words).await?;
    assert_eq!(shop.read("books"), "a 4900\n");
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn no_payment_counts_only_after_the_flight_of_a_script_that_is_known_to_be_gone() -> Result<()>
{
    let shop = Shop::start(1).await?;
    let mut crashed = start(&shop, "crashed --ttl 2s", "exit 9", UNTIL_GO)?;
    crashed.wait_for_words("ready").await?;
    crashed.kill()?;
    first_attempt(&shop, "orphan", "setsid sleep 300 &", 3).await?;
    let slow_search = "slow --in-flight 36h --look-up ./look-up.sh";
    shop.expect(slow_search, "true", 3, &["no outcome"]).await?;
    shop.wait_for_end_of_lease("crashed").await?;
    for id in ["crashed", "orphan"] {
        wait_for_end_of_flight(&shop, id).await?;
    }

    let unknown = ["answered no_payment", NOT_RUN, "may have charged"];
    look_up(&shop, "crashed", NO_PAYMENT, 3, &unknown).await?;
    shop.expect(slow_search, TAKE, 3, &unknown).await?;
    look_up(&shop, "orphan", NO_PAYMENT, 0, &[]).await?;
    look_up(&shop, "crashed", CHARGED, 0, &[NOT_RUN]).await?;
    assert_eq!(shop.read("books"), "orphan 4900\n");

    let line = format!("charge run b {INVOICE} --look-up true -- true");
    billingctl(&shop.cluster, &line, 2, &["--in-flight"]).await?;
    Ok(())
}

/// Writes the manual's `status.jq` into the shop's folder, and returns its three scripts.
fn scripts_of_the_manual(shop: &Shop) -> Result<[&'static str; 3]> {
    let blocks = |start: &'static str| {
        let blocks = SHELL_PAGE.split(start).skip(1);
        blocks.filter_map(|block| block.split("```").next())
    };
    let mapping = blocks("```jq\n").next().context("the page has no jq")?;
    fs::write(shop.cluster.folder().join("status.jq"), mapping)?;
    let scripts: Vec<&str> = blocks("```sh\n#!/bin/sh\n").collect();
    scripts.try_into().ok().context("not three scripts")
}

/// A provider that keeps its connections open, and loses the reply to its second charge. Each
/// charge's request goes to `charges`.
async fn lossy_provider(listener: TcpListener, charges: mpsc::Sender<String>) -> Result<()> {
    let mut count = 0;
    loop {
        let mut connection = listener.accept().await?.0;
        let mut request = String::new();
        let mut buffer = [0; 1_024];
        while let Ok(length @ 1..) = connection.read(&mut buffer).await {
            request.push_str(&String::from_utf8_lossy(&buffer[..length]));
            let body = if request.ends_with("currency=EUR") {
                charges.send(request.clone()).await?;
                count += 1;
                if count == 2 {
                    break;
                }
                r#"{"id": "p1", "status": "succeeded"}"#
            } else if request.starts_with("GET") && request.ends_with("\r\n\r\n") {
                r#"{"payments": [{"id": "p2", "status": "succeeded"}]}"#
            } else {
                continue;
            };
            let length = body.len();
            let response = format!("HTTP/1.1 200 OK\r\nContent-Length: {length}\r\n\r\n{body}");
            connection.write_all(response.as_bytes()).await?;
            request.clear();
        }
    }
}

#[tokio::test]
#[ignore = "needs jq"]
async fn the_loop_of_the_manual_sends_one_request_although_a_second_reply_is_lost() -> Result<()> {
    if !require_command("jq", &["--version"]) || !require_command("curl", &["--version"]) {
        return Ok(());
    }
    let shop = Shop::start(1).await?;
    let [charge, search, collect] = scripts_of_the_manual(&shop)?;
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let url = format!("http://{}", listener.local_addr()?);
    let (sender, mut charges) = mpsc::channel(8);
    let provider = tokio::spawn(lossy_provider(listener, sender));
    for (name, text) in [
        ("charge.sh", charge),
        ("look-up.sh", search),
        ("read-invoice.sh", "echo 49.00 EUR cus_42 1"),
        ("mark-paid.sh", "echo $1 >> paid"),
    ] {
        write_program(&shop, name, &format!("#!/bin/sh\n{text}"))?;
    }
    let programs = binary("billingctl")?.with_file_name("");
    let path = format!("{}:{}", programs.display(), std::env::var("PATH")?);
    for id in ["a", "b"] {
        let mut command = Command::new("sh");
        command.args(["-c", collect, "collect.sh", id]);
        command.env("PATH", &path).env("PROVIDER_URL", &url);
        command.env("no_proxy", "127.0.0.1");
        command.env("BILLINGCTL_ENDPOINTS", shop.cluster.endpoint(1));
        let mut process = start_in(shop.cluster.folder(), id, command)?;
        process.expect_exit(0, &["is paid"]).await?;
        assert_eq!(process.printed().contains("answered charged"), id == "b");
    }
    provider.abort();
    assert_eq!(shop.read("paid"), "a\nb\n");
    let mut requests = Vec::new();
    charges.recv_many(&mut requests, 8).await;
    assert_eq!(requests.len(), 2, "{requests:?}");
    Ok(())
}

#[tokio::test]
#[ignore = "needs jq"]
async fn the_scripts_of_the_manual_read_the_providers_answers() -> Result<()> {
    if !require_command("jq", &["--version"]) {
        return Ok(());
    }
    let shop = Shop::start(1).await?;
    let [charge, search, _] = scripts_of_the_manual(&shop)?;
    // In place of the provider, `curl` prints the file `answer`, and fails if that is empty. The
    // list's second page has a payment that has succeeded.
    let provider = r#"PROVIDER_URL=; curl() { case $* in
        *page-2) echo '{"payments": [{"id": "p7", "status": "succeeded"}]}' ;;
        *) grep . answer ;;
    esac; }"#;
    let search = format!("{provider}\n{search}");
    let charge = format!("{provider}\n{TAKE}\n{charge}");
    let failed = r#"{"id": "p1", "status": "failed", "code": "AM04"}"#;
    let both = format!(r#"{{"payments": [{failed}, {{"id": "p2", "status": "succeeded"}}]}}"#);
    let only_failed = format!(r#"{{"payments": [{failed}]}}"#);
    let first_page = format!(r#"{{"payments": [{failed}], "next_page": "page-2"}}"#);
    // The reader adds the provider's word for a return to the mapping.
    let mapping = shop.read("status.jq").replace(
        "else error",
        r#"elif .status == "lost" then "returned \(.id) r9 amount_minor=4900" else error"#,
    );
    fs::write(shop.cluster.folder().join("status.jq"), mapping)?;
    let returned = r#"{"id": "p9", "status": "lost"}"#;
    let running =
        format!(r#"{{"payments": [{failed}, {returned}, {{"id": "p8", "status": "pending"}}]}}"#);
    for (id, answer, code, words) in [
        ("a", "", 3, "no outcome"),
        ("a", "", 3, NO_ANSWER),
        ("a", r#"{"error": "slow down"}"#, 3, NO_ANSWER),
        (
            "a",
            r#"{"payments": [{"id": "p1", "status": "returned"}]}"#,
            3,
            NO_ANSWER,
        ),
        (
            "a",
            r#"{"payments": [{"id": "p1", "status": "pending"}]}"#,
            4,
            "answered pending",
        ),
        ("a", r#"{"payments": []}"#, 4, "answered no_payment"),
        ("a", &only_failed, 1, "answered failed"),
        ("b", "", 3, "no outcome"),
        ("b", &both, 0, "answered charged"),
        (
            "c",
            r#"{"id": "p3", "status": "pending"}"#,
            4,
            "pending (p3)",
        ),
        (
            "d",
            r#"{"id": "p4", "status": "succeeded"}"#,
            0,
            "charged (p4)",
        ),
        (
            "e",
            r#"{"id": "p5", "status": "failed", "code": "AM04"}"#,
            1,
            "declined (AM04)",
        ),
        (
            "f",
            r#"{"id": "p6", "status": "failed", "will_retry": true}"#,
            4,
            "pending (p6)",
        ),
        (
            "g",
            r#"{"status": "failed", "code": "timeout"}"#,
            3,
            "no outcome",
        ),
        ("g", &running, 4, "answered pending"),
        ("h", "", 3, "no outcome"),
        ("h", &first_page, 0, "answered charged"),
    ] {
        fs::write(shop.cluster.folder().join("answer"), answer)?;
        let mut process = start(&shop, id, &search, &charge)?;
        let ended = process.expect_exit(code, &[words]).await;
        ended.with_context(|| format!("{id}: {answer}"))?;
    }
    let once_each = ["a", "b", "c", "d", "e", "f", "g", "h"].map(|id| format!("{id} 4900\n"));
    assert_eq!(shop.read("books"), once_each.concat());
    Ok(())
}
