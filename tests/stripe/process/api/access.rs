//! Who may call, and the limits.

use billing_testkit::harness::steps::command;
use billing_testkit::harness::{Signal, invoices};
use tokio::task::JoinSet;

use super::*;
use crate::shared::tls::connect_tls;

#[tokio::test]
async fn without_tokens_only_programs_of_this_machine_are_served() -> Result<()> {
    let test = TestBed::start(&[]).await?;
    for (name, value) in [
        ("Origin", "https://shop.example"),
        ("Sec-Fetch-Site", "cross-site"),
        ("Host", "shop.example:7300"),
        ("Authorization", "Bearer sk_live_1"),
        ("Authorization", "Basic c2tfbGl2ZV8xOg=="),
    ] {
        let request = charge_request("inv-1", json!({})).header(name, value);
        test.send(request).await?.is(403, json!({}));
    }
    let text = Request::new("POST /v1/invoices/inv-1/charge").body("text/plain", "{}");
    test.send(text).await?.is(415, json!({}));
    let long = json!({"description": "x".repeat(17_000)});
    test.charge("inv-1", long).await?.is(413, json!({}));
    test.charge("inv-1", json!({"amount": 1}))
        .await?
        .is(400, json!({}));
    assert_eq!(test.provider.charged().await?, 0);

    for (flags, words) in [
        ("0.0.0.0:0", "without a token"),
        ("0.0.0.0:0 --api-token-hashes tokens", "plain text"),
        ("127.0.0.1:0 --provider stripe-charges", "PaymentIntents"),
    ] {
        let flags: Vec<_> = ["--api-listen"]
            .into_iter()
            .chain(flags.split(' '))
            .collect();
        let mut refused = test.start_worker("refused", &flags)?;
        refused.expect_exit(2, &[words]).await?;
    }
    let provider = format!("https://{}", test.provider.address());
    let mut live = command("billing-worker --live --api-listen 127.0.0.1:0")?;
    live.env("BILLING_PROVIDER_KEY", "sk_live_1")
        .args(["--provider-url", &provider])
        .args(["--endpoints", &test.cluster.endpoint(1)]);
    run(&mut live)?
        .expect(2, &["--live needs tokens"])
        .map(drop)
}

#[tokio::test]
#[ignore = "long"]
async fn over_tls_an_application_charges_and_only_accounting_credits() -> Result<()> {
    let mut test = TestBed::without_workers(1, &[]).await?;
    test.at_desk("cluster init-tls --dir tls --node 1=127.0.0.1")?;
    let application = test.token("application")?;
    let accounting = test.token("accounting")?;
    let file = |name| test.folder.path().join(name).display().to_string();
    let [hashes, cert, key] = ["tokens", "tls/node-1.crt", "tls/node-1.key"].map(file);
    test.add_worker(&[
        "--api-token-hashes",
        &hashes,
        "--api-cert",
        &cert,
        "--api-key",
        &key,
    ])
    .await?;
    let credit = credit_request("inv-1", "t1", "transfer", 1);
    let charge = charge_request("inv-1", json!({"payment_method": POOR}));
    let debt = json!({"amount_minor": 4900, "currency": "EUR", "customer": "cus_42"});
    let debt = Request::new("PUT /v1/invoices/a%2Fcredits%2Fb").json(&debt);
    let customer = Request::new("GET /v1/customers/cus_42");
    for (token, request, status) in [
        ("wrong", &charge, 401),
        (&accounting, &charge, 403),
        (&application, &charge, 402),
        (&application, &credit, 403),
        (&accounting, &credit, 200),
        (&accounting, &debt, 403),
        (&application, &debt, 200),
        (&accounting, &customer, 403),
    ] {
        let stream = connect_tls(&test.addresses[0], &test.folder.path().join("tls"), None).await?;
        let response = request.clone().bearer(token).send_over(stream).await?;
        assert_eq!(response.status, status, "{request:?}");
    }
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_hanging_provider_blocks_only_charges_and_the_metrics_show_it() -> Result<()> {
    let mut test = TestBed::without_workers(1, &[]).await?;
    let metrics = format!("127.0.0.1:{}", free_ports(1)?[0]);
    test.add_worker(&["--http-listen", &metrics]).await?;
    test.decline("inv-1", POOR).await?;
    test.provider.process().signal(Signal::STOP)?;
    let address = &test.addresses[0];
    let mut waiting = JoinSet::new();
    for nth in 0..=256 {
        let request = charge_request(&format!("m{nth}"), json!({}));
        let address = address.clone();
        waiting.spawn(async move { request.send(&address).await });
    }
    let refused = waiting.join_next().await.context("no call")???;
    assert!(refused.body.contains("too many calls"), "{refused}");
    let scrape = Request::new("GET /metrics").send(&metrics).await?.body;
    for line in [
        r#"billingd_api_calls_waiting{kind="provider"} 256"#,
        r#"billingd_api_calls_total{route="charge",result="unavailable"} 1"#,
        r#"billingd_api_call_duration_seconds_count{route="charge"} 2"#,
    ] {
        assert!(scrape.contains(line), "{scrape}");
    }
    for (line, status) in [
        ("GET /v1/invoices/inv-1", 200),
        ("GET /v1/events", 200),
        ("POST /v1/invoices/inv-1/cancel", 202),
    ] {
        Request::new(line)
            .send(address)
            .await?
            .is(status, json!({}));
    }
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_worker_whose_key_is_refused_is_not_ready_until_a_charge_succeeds() -> Result<()> {
    let mut test = TestBed::start(&[]).await?;
    let address = &test.addresses[0];
    let ready = Request::new("GET /readyz");
    let refuse = |form| test.provider.call("POST /_config/faults", form);
    refuse("refuse_all=401").await?;
    test.cluster.submit(invoices(1)).await?;
    let is_paused = async || Ok(ready.send(address).await?.body.contains("refuses the key"));
    wait_until("the worker pauses", TIMEOUT, is_paused).await?;
    let call = charge_request("own", json!({"payment_method": "pm_card_visa"}));
    call.send(address)
        .await?
        .is(503, json!({"code": "unavailable"}));
    refuse("refuse_all=0").await?;
    test.send(call).await?.ok()?;
    let is_ready = async || Ok(ready.send(address).await?.ok().is_ok());
    wait_until("the worker is ready", TIMEOUT, is_ready).await?;
    test.workers[0].check_running()
}
