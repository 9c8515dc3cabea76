//! The answers of the four routes: to good requests, to repeats and to bad input.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use billing_testkit::harness::steps::billingctl;
use billing_testkit::harness::{NodeSetup, Signal, TIMEOUT, invoice, wait_until};
use billing_testkit::http::Request;
use serde_json::{Value, json};

use super::{acquire, call, held, lease_on, post, problem, start, with};

const REQUEST_ID: &str = "0b5ad2c6-41f7-4d0e-9c55-8f3a7e1d6b24";

#[tokio::test]
#[ignore = "long"]
async fn any_text_is_an_id_at_any_node() -> Result<()> {
    let (_folder, cluster) = start(3, &[]).await?;
    let [one, two, three] = [1, 2, 3].map(|id| cluster.http_address(id));
    let longest = "ü".repeat(64);
    for id in ["a/../b", "..", "RE 17", "Café 月", "%2F?&#\"\\", &longest] {
        let lease = call(&one, "acquire", &acquire(id, "ana")).await?;
        assert_eq!(lease["id"], id);
        let token = lease["token"].as_str().context("the token is no string")?;
        let over_grpc = cluster
            .client
            .get_lease(id, false)
            .await?
            .context("no lease")?;
        assert_eq!(over_grpc.token.to_string(), token);

        let refused = post(&two, "acquire", &acquire(id, "ben")).await?;
        problem(&refused, 409, "held_by_other")?;
        assert_eq!(refused.json()?["holder"], "ana");
        let renewed = call(&two, "renew", &with(held(&lease), "ttl_ms", 200_000)).await?;
        assert_eq!(renewed["expires_in_ms"], 200_000);
        assert_eq!(lease_on(&three, id).await?["token"], token);

        let released = call(&three, "release", &held(&lease)).await?;
        assert_eq!(released, json!({"lost": false}));
        assert_eq!(lease_on(&one, id).await?, Value::Null);
        let late = post(&one, "renew", &held(&lease)).await?;
        problem(&late, 410, "lease_ended")?;
    }
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_repeated_acquire_gets_the_first_answer_and_never_a_second_lease() -> Result<()> {
    let (_folder, cluster) = start(3, &[]).await?;
    let [one, two] = [1, 2].map(|id| cluster.http_address(id));
    let ask = |id, holder| with(acquire(id, holder), "request_id", REQUEST_ID);
    let lease = call(&one, "acquire", &ask("job", "ana")).await?;
    let repeated = call(&two, "acquire", &ask("job", "ana")).await?;
    assert_eq!(repeated["token"], lease["token"]);

    let changed = with(ask("job", "ana"), "ttl_ms", 1_000);
    let changed = post(&two, "acquire", &changed).await?;
    problem(&changed, 409, "request_id_reused")?;
    let other_holder = post(&two, "acquire", &ask("job", "ben")).await?;
    problem(&other_holder, 409, "held_by_other")?;
    let other_id = call(&two, "acquire", &ask("other", "ana")).await?;
    assert_ne!(other_id["token"], lease["token"]);

    call(&one, "release", &held(&lease)).await?;
    let late = post(&two, "acquire", &ask("job", "ana")).await?;
    problem(&late, 410, "lease_ended")?;
    assert_eq!(lease_on(&one, "job").await?, Value::Null);
    Ok(())
}

#[tokio::test]
async fn a_release_tells_a_loss_from_a_repeat_and_from_a_payment() -> Result<()> {
    let (_folder, cluster) = start(1, &[]).await?;
    let node = &cluster.http_address(1);
    let take = async |id| call(node, "acquire", &acquire(id, "ana")).await;

    let released = take("job").await?;
    call(node, "release", &held(&released)).await?;
    let forced = take("job").await?;
    cluster.client.force_release("job", "test").await?;
    let short = with(acquire("job", "ana"), "ttl_ms", 60_000);
    let expired = call(node, "acquire", &short).await?;
    call(node, "renew", &with(held(&expired), "ttl_ms", 1_000)).await?;
    let is_free = async || Ok(lease_on(node, "job").await?.is_null());
    wait_until("the lease expires", TIMEOUT, is_free).await?;
    // The ends are then several pages back in the history.
    for _ in 0..10 {
        call(node, "release", &held(&take("job").await?)).await?;
    }
    let current = take("job").await?;

    cluster.submit([invoice("inv-7", "ana", 100)]).await?;
    let paid = take("inv-7").await?;
    billingctl(&cluster, "invoice paid inv-7 --reference bank-1", 0, &[]).await?;
    let again = post(node, "acquire", &acquire("inv-7", "ana")).await?;
    problem(&again, 409, "not_leasable")?;

    for (lease, lost) in [
        (held(&released), false),
        (held(&forced), true),
        (held(&expired), true),
        (held(&paid), false),
        (with(held(&paid), "id", "job"), true),
        (with(held(&paid), "id", "never leased"), true),
    ] {
        for _ in 0..2 {
            let answer = call(node, "release", &lease).await?;
            assert_eq!(answer, json!({"lost": lost}), "{lease}");
        }
    }
    assert_eq!(lease_on(node, "job").await?["token"], current["token"]);
    Ok(())
}

#[tokio::test]
async fn bad_input_is_refused_with_its_field_and_its_rule() -> Result<()> {
    let (_folder, cluster) = start(1, &[]).await?;
    let node = &cluster.http_address(1);
    let ask = |field, value: Value| ("acquire", with(acquire("job", "ana"), field, value));
    let renew = |token: Value| ("renew", json!({"id": "job", "token": token}));
    let no_ttl = json!({"id": "job", "token": "1", "ttl_ms": 0});
    for ((route, body), words) in [
        (ask("ttl", json!(5)), "unknown field `ttl`, expected one of"),
        (ask("ttl_ms", json!(30)), "ttl_ms must be a whole number"),
        (ask("ttl_ms", json!("30000")), "from 1000 to 300000"),
        (ask("ttl_ms", json!(1000.5)), "from 1000 to 300000"),
        (ask("wait_ms", json!(-1)), "from 0 to 300000"),
        (ask("wait_ms", json!(300_001)), "from 0 to 300000"),
        (ask("request_id", json!("1")), "request_id must be a random"),
        (
            ask("holder", json!("a\nb")),
            "holder must be 1 to 128 bytes",
        ),
        (ask("id", json!("")), "id must be 1 to 128 bytes"),
        (ask("id", json!("job ")), "without a space at either end"),
        (ask("id", json!("Cafe\u{301}")), "composed form"),
        (ask("id", json!(7)), "id must be a string"),
        (("get", json!({})), "missing field `id`"),
        (("get", json!(["job"])), "must be a JSON object"),
        (("get?id=job", json!({"id": "job"})), "not a query"),
        (("release", no_ttl.clone()), "unknown field `ttl_ms`"),
        (("renew", no_ttl), "from 1000 to 300000"),
        (renew(json!(1)), "token must be a string"),
        (renew(json!("0")), "token must be a string"),
        (renew(json!("+1")), "token must be a string"),
        (renew(json!("1e3")), "token must be a string"),
        (renew(json!(u64::MAX.to_string())), "all of its digits"),
    ] {
        let detail = problem(&post(node, route, &body).await?, 400, "invalid_request")?;
        assert!(detail.contains(words), "{body}: {detail}");
    }

    let get = || Request::new("POST /v1/leases/get");
    let text = |body: &str| get().body("application/json", body);
    for (request, status, code) in [
        (text(""), 400, "invalid_request"),
        (text(r#"{"id": "job""#), 400, "invalid_request"),
        (text(r#"{"id": "job"} {}"#), 400, "invalid_request"),
        (text(r#"{"id": "a", "id": "b"}"#), 400, "invalid_request"),
        (text(&" ".repeat(4_097)), 413, "too_large"),
        (get(), 415, "unsupported_media_type"),
        (
            get().form(r#"{"id": "job"}"#),
            415,
            "unsupported_media_type",
        ),
        (
            Request::new("GET /v1/leases/get"),
            405,
            "method_not_allowed",
        ),
        (Request::new("GET /v1/leases/job"), 404, "not_found"),
    ] {
        problem(&request.send(node).await?, status, code)?;
    }
    assert_eq!(lease_on(node, "job").await?, Value::Null);

    // As PHP writes it: with escapes, and null for a value that is not set.
    let body = r#"{"id":"a\/\u00e9","holder":"ana","ttl_ms":1000,"wait_ms":null}"#;
    let request = Request::new("POST /v1/leases/acquire");
    let request = request.body("Application/JSON; charset=utf-8", body);
    assert_eq!(request.send(node).await?.ok()?.json()?["id"], "a/é");
    Ok(())
}

/// With 503, a client would repeat the request, and get the kept refusal for ten minutes.
#[tokio::test]
async fn a_cluster_that_grants_nothing_yet_says_for_how_long() -> Result<()> {
    let setup = NodeSetup::new()?;
    let _node = setup.serve("--bootstrap").await?;
    let refused = post(&setup.http, "acquire", &acquire("job", "ana")).await?;
    problem(&refused, 409, "grants_not_yet")?;
    assert!(refused.json()?["retry_in_ms"].as_u64() > Some(0));
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_follower_without_peers_answers_before_the_call_time_out() -> Result<()> {
    let (_folder, mut cluster) = start(3, &[]).await?;
    let (leader, _) = cluster.wait_for_agreement().await?;
    let follower = leader % 3 + 1;
    let node = &cluster.http_address(follower);
    let lease = call(node, "acquire", &acquire("job", "ana")).await?;
    for other in (1..=3).filter(|other| *other != follower) {
        cluster.node(other)?.signal(Signal::STOP)?;
    }
    for (route, body) in [
        ("renew", held(&lease)),
        ("release", held(&lease)),
        ("get", json!({"id": "job"})),
        ("acquire", with(acquire("job", "ben"), "wait_ms", 300_000)),
    ] {
        let sent = Instant::now();
        let response = post(node, route, &body).await?;
        assert_eq!(response.status, 503, "{route}: {response}");
        // A client must not back off from a node that only lacks a leader.
        assert_eq!(response.header("retry-after"), None);
        assert!(sent.elapsed() < Duration::from_secs(10), "{route}");
    }
    Ok(())
}
