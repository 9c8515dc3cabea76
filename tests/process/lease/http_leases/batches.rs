//! Several calls in one request, and the header by which a client finds the leader.

use anyhow::{Context, Result};
use billing_testkit::harness::{
    Cluster, ClusterOptions, FaultyDisks, NodeSetup, TIMEOUT, wait_for,
};
use billing_testkit::http::{Request, Response};
use serde_json::{Value, json};

use super::charges::report;
use super::guards::create_token;
use super::{acquire, begin, lease_on, post, problem, start, with};

fn call(route: &str, body: &Value) -> Value {
    json!({"route": route, "body": body.to_string()})
}

fn batch(calls: &[Value]) -> Request {
    Request::new("POST /v1/batch").json(&json!({"calls": calls}))
}

fn answers(response: Response) -> Result<Vec<Value>> {
    let answers = response.ok()?.json()?["answers"].take();
    Ok(serde_json::from_value(answers)?)
}

fn statuses(answers: &[Value]) -> Vec<&Value> {
    answers.iter().map(|answer| &answer["status"]).collect()
}

#[tokio::test]
async fn each_call_gets_the_answer_that_it_gets_alone() -> Result<()> {
    let (_folder, cluster) = start(1, &[]).await?;
    let node = &cluster.http_address(1);
    let first = begin("inv-7", "ana");
    let bad_calls = [
        json!({"route": "charges/begin", "body": "{\"invoice_id\": "}),
        json!({"route": "leases/get", "body": r#"{"id": "\ud800"}"#}),
        call("charges/begin", &with(begin("inv-8", "ana"), "tip", 1)),
        call("leases/get", &json!({"id": "x".repeat(5_000)})),
        call("leases/get?wait=1", &json!({"id": "job"})),
        call("leases/renew", &json!({"id": "job", "token": "1"})),
    ];
    let calls = [&bad_calls[..], &[call("charges/begin", &first)]].concat();
    let begun = answers(batch(&calls).send(node).await?)?;
    assert_eq!(statuses(&begun), [400, 400, 400, 413, 400, 410, 200]);
    for (call, answer) in bad_calls.iter().zip(&begun) {
        let text = |field: &str| call[field].as_str().context("a string");
        let alone = Request::new(&format!("POST /v1/{}", text("route")?));
        let alone = alone.body("application/json", text("body")?);
        assert_eq!(answer["body"], alone.send(node).await?.json()?);
        assert_eq!(answer["retry_after"], false);
    }

    // The client has lost that answer. Only its marked repeat gets the permission again.
    let granted = &begun[6]["body"];
    let repeats = [
        call("charges/begin", &with(first.clone(), "repeat", true)),
        call("charges/begin", &first),
        call("charges/begin", &begin("inv-7", "ben")),
    ];
    let repeated = answers(batch(&repeats).send(node).await?)?;
    assert_eq!(statuses(&repeated), [200, 409, 409]);
    assert_eq!(repeated[0]["body"]["key"], granted["key"]);

    // A report may be long and damaged.
    let charged = with(report(granted, "charged"), "payment_id", "pay_1");
    let damaged = with(charged, "detail", "DAMAGED".repeat(1_000)).to_string();
    let damaged = damaged.replace("DAMAGED", r"C:\dir ");
    let finish = json!({"route": "charges/finish", "body": damaged});
    let finished = answers(batch(&[finish]).send(node).await?)?;
    assert_eq!(finished[0]["body"]["state"]["reason"], "paid");
    Ok(())
}

#[tokio::test]
async fn no_call_of_a_batch_waits_or_leaves_the_routes_of_leases_and_charges() -> Result<()> {
    let (_folder, cluster) = start(1, &[]).await?;
    let node = &cluster.http_address(1);
    post(node, "acquire", &acquire("job", "ana")).await?.ok()?;
    let waiter = with(acquire("job", "ben"), "wait_ms", 300_000);
    let mut calls = vec![
        call("leases/acquire", &acquire("other", "ben")),
        call("leases/acquire", &waiter),
    ];
    for route in [
        "charges/get-due-invoices",
        "events",
        "batch",
        "../sign-in",
        "no route",
    ] {
        calls.push(call(route, &json!({"wait_ms": 60_000})));
    }
    let answered = answers(batch(&calls).send(node).await?)?;
    assert_eq!(statuses(&answered), [200, 400, 404, 404, 404, 404, 404]);
    Ok(())
}

#[tokio::test]
async fn a_batch_that_is_refused_as_a_whole_runs_no_call() -> Result<()> {
    let (_folder, cluster) = start(1, &[]).await?;
    let node = &cluster.http_address(1);
    let take = call("leases/acquire", &acquire("job", "ana"));
    let only_take = batch(std::slice::from_ref(&take));
    let from_page = only_take.clone().header("Origin", "https://shop.example");
    let stray = only_take.header("Billing-Ledger", "other");
    let too_many = batch(&vec![take.clone(); 65]);
    let no_body = batch(&[take, json!({"route": "leases/get"})]);
    let no_list = Request::new("POST /v1/batch").json(&json!({"calls": 1}));
    for (request, status, code, words) in [
        (from_page, 403, "forbidden", "Origin"),
        (stray, 421, "other_ledger", "ledger"),
        (too_many, 400, "invalid_request", "at most 64 calls"),
        (no_body, 400, "invalid_request", "body"),
        (no_list, 400, "invalid_request", "a list"),
    ] {
        let detail = problem(&request.send(node).await?, status, code)?;
        assert!(detail.contains(words), "{detail}");
    }
    assert_eq!(lease_on(node, "job").await?, Value::Null);

    let reads = json!({"calls": vec![call("leases/get", &json!({"id": "job"})); 64]}).to_string();
    let of_length = |bytes: usize| {
        let padded = " ".repeat(bytes - reads.len()) + &reads;
        Request::new("POST /v1/batch").body("application/json", &padded)
    };
    let largest = answers(of_length(256 * 1024).send(node).await?)?;
    assert_eq!(statuses(&largest), [200; 64]);
    let too_large = of_length(256 * 1024 + 1).send(node).await?;
    problem(&too_large, 413, "too_large").map(drop)
}

#[tokio::test]
async fn each_call_needs_its_own_role() -> Result<()> {
    let setup = NodeSetup::new()?;
    let node = &setup.http;
    let flags = "--bootstrap --no-prior-charges --token-hashes hashes";
    let reader = create_token(&setup, "reader", "reader")?;
    let worker = create_token(&setup, "ana", "worker")?;
    let charger = create_token(&setup, "shop", "charger")?;
    let _node = setup.serve(flags).await?;
    let request = batch(&[
        call("leases/get", &json!({"id": "job"})),
        call("leases/acquire", &acquire("job", "ana")),
        call("charges/begin", &begin("inv-7", "shop")),
    ]);
    for stranger in [request.clone(), request.clone().bearer("unknown")] {
        problem(&stranger.send(node).await?, 401, "unauthorized")?;
    }
    for (token, expected) in [
        (reader, [200, 403, 403]),
        (worker, [200, 200, 403]),
        (charger, [200, 409, 200]),
    ] {
        let answered = answers(request.clone().bearer(&token).send(node).await?)?;
        assert_eq!(statuses(&answered), expected);
    }
    Ok(())
}

#[tokio::test]
async fn each_call_counts_against_the_limit_of_requests() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut options = ClusterOptions::new(folder.path());
    options.nodes = 1;
    options.http = true;
    options.flags.push("--connections-max=16".to_owned());
    let disks = FaultyDisks::install(&mut options)?;
    let mut cluster = Cluster::start(options).await?;
    cluster.wait_for_agreement().await?;
    let node = &cluster.http_address(1);
    // No Begin ends before the node has started all of them.
    disks.set(1, "slow 300")?;
    let begins: Vec<Value> = (0..64)
        .map(|number| call("charges/begin", &begin(&format!("inv-{number}"), "ana")))
        .collect();
    let answered = answers(batch(&begins).send(node).await?)?;
    // Three quarters of the limit are for Begins.
    assert_eq!(statuses(&answered[..12]), [200; 12]);
    assert_eq!(answered[12]["status"], 503);
    assert_eq!(answered[12]["body"]["code"], "unavailable");
    assert_eq!(answered[12]["retry_after"], true);
    Ok(())
}

#[tokio::test]
async fn only_the_leader_says_that_it_leads_also_after_an_election() -> Result<()> {
    let (_folder, mut cluster) = start(3, &[]).await?;
    let mut running = vec![1, 2, 3];
    for _ in 0..2 {
        let leader = wait_for("only the leader says so", TIMEOUT, async || {
            let leader = cluster.wait_for_leader().await?;
            for id in &running {
                let response =
                    post(&cluster.http_address(*id), "get", &json!({"id": "job"})).await?;
                let expected = (*id == leader).to_string();
                if response.header("billing-is-leader") != Some(&expected) {
                    return Ok(None);
                }
            }
            Ok(Some(leader))
        })
        .await?;
        cluster.kill(leader)?;
        running.retain(|id| *id != leader);
    }
    Ok(())
}
