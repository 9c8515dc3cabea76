//! `billingctl charge run` with payments that take time or get lost: `pending`, the reference, and
//! which answers of `--look-up` count.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use billing_testkit::harness::steps::{billingctl, command, start_in};
use billing_testkit::harness::{Process, Signal, TIMEOUT, binary, wait_until};
use billing_testkit::require_command;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio::sync::mpsc;

use crate::charge::charge_script::{CHARGED, INVOICE, NOT_RUN, Shop, TAKE, UNTIL_GO};

/// The time in flight is short, so that a look-up soon counts. The send window also limits the
/// script and the look-up, so it must outlast the stalls of a busy machine.
const FLAGS: &str = "--sends-reference --send-window 10s --in-flight 1s --look-up ./look-up.sh";
const SHELL_PAGE: &str = include_str!("../../../docs/reference/shell.md");
const NO_PAYMENT: &str = "echo no_payment > $BILLING_OUTCOME";
const REQUEST_IS_OVER: &str = "echo no_answer > $BILLING_OUTCOME";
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

/// Makes the first attempt with `script`, after a look-up that finds nothing.
async fn first_attempt(shop: &Shop, id: &str, script: &str, code: i32) -> Result<()> {
    let mut process = start(shop, id, NO_PAYMENT, script)?;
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

/// Pays another invoice, with a look-up that finds that payment. Its "no payment" then counts.
async fn prove_look_up(shop: &Shop) -> Result<()> {
    let search = format!("if [ -e proven ]; then {CHARGED}; else {NO_PAYMENT}; fi");
    let mut process = start(shop, "proof", &search, &format!("touch proven; {CHARGED}"))?;
    process.expect_exit(0, &["answered charged"]).await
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
async fn the_look_up_runs_before_the_script_and_its_failed_check_keeps_the_exit_code() -> Result<()>
{
    let shop = Shop::start(1).await?;
    look_up(&shop, "a", "exit 9", 3, &[NO_ANSWER, NOT_RUN]).await?;
    assert_eq!(shop.read("books"), "");

    // The second look-up writes nothing, and must not count as the first one's answer.
    let once = format!(
        "echo $BILLING_CUSTOMER $BILLING_CURRENCY $BILLING_ATTEMPT_OPEN $BILLING_PAYMENT_ID >> asked
        [ -e books ] || {NO_PAYMENT}"
    );
    look_up(
        &shop,
        "a",
        &once,
        0,
        &["has not checked the payment", "is paid"],
    )
    .await?;
    assert_eq!(shop.read("asked"), "cus_42 EUR 0\n".repeat(2));
    assert_eq!(shop.read("books"), "a 4900\n");
    Ok(())
}

#[tokio::test]
async fn the_look_up_of_an_open_attempt_gets_the_recorded_customer_and_currency() -> Result<()> {
    let shop = Shop::start(1).await?;
    let note = "echo $BILLING_CUSTOMER $BILLING_CURRENCY $BILLING_ATTEMPT_OPEN >> asked";
    write_program(
        &shop,
        "look-up.sh",
        &format!("#!/bin/sh\n{note}; {NO_PAYMENT}"),
    )?;
    for (version, customer, currency) in [(1, "Müller", "EUR"), (2, "cus_43", "USD")] {
        let line = format!(
            "charge run a --total 49.00 --currency {currency} --customer {customer} \
             --invoice-version {version} {FLAGS} -- true"
        );
        let mut command = command(&format!("billingctl {line}"))?;
        command.env("BILLINGCTL_ENDPOINTS", shop.cluster.endpoint(1));
        let mut process = start_in(shop.cluster.folder(), currency, command)?;
        process.expect_exit(3, &["answered no_payment"]).await?;
    }
    assert_eq!(shop.read("asked"), "Müller EUR 0\nMüller EUR 1\n");
    Ok(())
}

#[tokio::test]
async fn a_list_pays_the_invoice_only_with_a_payment_that_states_the_debt() -> Result<()> {
    let shop = Shop::start(1).await?;
    for (id, stated, code, words) in [
        ("a", "currency=eur customer_id=cus_42", 0, "is paid"),
        ("b", "currency=EUR customer_id=cus_43", 3, "needs a person"),
        ("c", "customer_id=cus_42", 3, "needs a person"),
    ] {
        let list = format!(
            "echo failed old_{id} poor reference= > $BILLING_OUTCOME
            echo charged pay_{id} amount_minor=4900 reference= {stated} >> $BILLING_OUTCOME"
        );
        look_up(&shop, id, &list, code, &["a list of 2", NOT_RUN, words]).await?;
    }
    assert_eq!(shop.read("books"), "");

    let in_dollars = "echo charged pay_d currency=USD > $BILLING_OUTCOME";
    shop.expect("d", in_dollars, 3, &["charged (pay_d)", "needs a person"])
        .await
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
    prove_look_up(&shop).await?;
    first_attempt(&shop, "a", REQUEST_IS_OVER, 3).await?;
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
        "no_answer",
        "reversed p1 back",
        r"failed p1 reference=\nno_payment",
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
async fn no_payment_counts_only_after_the_flight_of_a_script_that_has_written_no_answer()
-> Result<()> {
    let shop = Shop::start(1).await?;
    prove_look_up(&shop).await?;
    let mut crashed = start(&shop, "crashed --ttl 2s", NO_PAYMENT, UNTIL_GO)?;
    crashed.wait_for_words("ready").await?;
    crashed.kill()?;
    let orphan = format!("{REQUEST_IS_OVER}; setsid sleep 300 &");
    first_attempt(&shop, "orphan", &orphan, 3).await?;
    first_attempt(&shop, "silent", "true", 3).await?;
    first_attempt(&shop, "over", REQUEST_IS_OVER, 3).await?;
    let slow_search = "slow --in-flight 36h --look-up ./look-up.sh";
    shop.expect(slow_search, REQUEST_IS_OVER, 3, &["no_answer"])
        .await?;
    shop.wait_for_end_of_lease("crashed").await?;
    for id in ["crashed", "orphan", "silent", "over"] {
        wait_for_end_of_flight(&shop, id).await?;
    }

    let unknown = ["answered no_payment", NOT_RUN, "may have charged"];
    for id in ["crashed", "orphan", "silent"] {
        look_up(&shop, id, NO_PAYMENT, 3, &unknown).await?;
    }
    shop.expect(slow_search, TAKE, 3, &unknown).await?;
    look_up(&shop, "over", NO_PAYMENT, 0, &[]).await?;
    look_up(&shop, "crashed", CHARGED, 0, &[NOT_RUN]).await?;
    assert_eq!(shop.read("books"), "over 4900\n");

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
    let mut payments: Vec<Value> = Vec::new();
    loop {
        let mut connection = listener.accept().await?.0;
        let mut request = String::new();
        let mut buffer = [0; 1_024];
        while let Ok(length @ 1..) = connection.read(&mut buffer).await {
            request.push_str(&String::from_utf8_lossy(&buffer[..length]));
            let body = if request.ends_with("currency=EUR") {
                charges.send(request.clone()).await?;
                count += 1;
                let field = |name| request.split(name).nth(1)?.split(['&', ' ']).next();
                let payment = json!({
                    "id": format!("p{count}"),
                    "status": "succeeded",
                    "invoice_id": field("invoice_id="),
                    "reference": field("reference="),
                });
                payments.push(payment.clone());
                if count == 2 {
                    break;
                }
                payment.to_string()
            } else if request.starts_with("GET") && request.ends_with("\r\n\r\n") {
                let id = request.split(['=', ' ']).nth(2).unwrap_or_default();
                let found: Vec<_> = payments
                    .iter()
                    .filter(|paid| paid["invoice_id"] == id)
                    .collect();
                json!({"payments": found}).to_string()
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
        ("mark-paid.sh", "echo $1 >> paid; kill $PPID"), // That stops the loop.
    ] {
        write_program(&shop, name, &format!("#!/bin/sh\n{text}"))?;
    }
    let programs = binary("billingctl")?.with_file_name("");
    let path = format!("{}:{}", programs.display(), std::env::var("PATH")?);
    let ledger = shop.cluster.client.ledger(false).await?.ledger_name;
    for id in ["a", "b"] {
        let mut command = Command::new("sh");
        command.env("BILLINGCTL_LEDGER", &ledger);
        command.args(["-c", collect, "collect.sh", id]);
        command.env("PATH", &path).env("PROVIDER_URL", &url);
        command.env("no_proxy", "127.0.0.1");
        command.env("BILLINGCTL_ENDPOINTS", shop.cluster.endpoint(1));
        let mut process = start_in(shop.cluster.folder(), id, command)?;
        process.expect_exit(0, &["is paid"]).await?;
        assert_eq!(process.printed().contains("no_answer"), id == "b");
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
    // In place of the provider, `curl` prints the file `reply` or `list`, and fails if that is empty.
    // The list's second page has a payment that has succeeded.
    let provider = r#"PROVIDER_URL=; curl() { case $* in
        *page-2) echo '{"payments": [{"id": "p7", "status": "succeeded", "reference": "REF"}]}' ;;
        */payments*) grep . list || return ;;
        *) grep . reply || return ;;
    esac > answer; sed "s/REF/$BILLING_REFERENCE/g" answer; }"#;
    let search = format!("{provider}\n{search}");
    let charge = format!("{provider}\n{TAKE}\n{charge}");
    // The reader adds the provider's word for a return to the mapping.
    let mapping = shop.read("status.jq").replace(
        "else error",
        r#"elif .status == "lost" then "returned \(.id) r9 amount_minor=4900" else error"#,
    );
    fs::write(shop.cluster.folder().join("status.jq"), mapping)?;
    let run = async |id: &str, list: Value, reply: &str, code: i32, words: &str| {
        fs::write(
            shop.cluster.folder().join("list"),
            list.as_str()
                .map_or_else(|| list.to_string(), str::to_owned),
        )?;
        fs::write(shop.cluster.folder().join("reply"), reply)?;
        let ended = start(&shop, id, &search, &charge)?
            .expect_exit(code, &[words])
            .await;
        ended.with_context(|| format!("{id}: {list}, {reply}"))
    };
    let payment = |id, status| json!({"id": id, "status": status, "reference": "REF"});
    let list = |payments: &[Value]| json!({"payments": payments});

    let replies = [
        ("a", "", 3, "no_answer"),
        ("b", "busy\n503", 3, "no_answer"),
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
        ("h", "", 3, "no_answer"),
        ("i", "slow down\n429", 2, "not_sent"),
    ];
    for (id, reply, code, words) in replies {
        let status = if reply.starts_with('{') { "\n200" } else { "" };
        run(id, list(&[]), &format!("{reply}{status}"), code, words).await?;
    }

    let failed = payment("p1", "failed");
    let checkout = json!({
        "id": "p10", "status": "succeeded", "reference": "Order 12", "customer_id": "cus_42",
        "amount_minor": 4900, "currency": "eur", "at_unix_ms": 1_790_000_000_000_u64,
    });
    for (id, found, code, words) in [
        ("a", json!(""), 3, NO_ANSWER),
        ("a", json!({"error": "slow down"}), 3, NO_ANSWER),
        ("a", list(&[payment("p1", "returned")]), 3, NO_ANSWER),
        ("a", list(&[payment("p1", "pending")]), 4, "p1 is pending"),
        ("a", list(&[]), 4, "answered no_payment"),
        ("a", list(&[payment("p1", "failed")]), 1, "may begin in"),
        (
            "b",
            list(&[payment("p0", "failed"), payment("p2", "succeeded")]),
            0,
            "is paid",
        ),
        ("g", list(&[payment("p9", "lost")]), 3, "needs a person"),
        (
            "h",
            json!({"payments": [failed], "next_page": "page-2"}),
            0,
            "a list of 2",
        ),
        ("j", list(&[checkout]), 0, NOT_RUN),
    ] {
        run(id, found, "", code, words).await?;
    }
    let once_each = replies.map(|(id, ..)| format!("{id} 4900\n"));
    assert_eq!(shop.read("books"), once_each.concat());
    Ok(())
}
