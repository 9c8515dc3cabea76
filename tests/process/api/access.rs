//! Who may call, and the limits.

use tokio::task::JoinSet;

use super::*;
use crate::common::command;
use crate::tls::connect_tls;

#[tokio::test]
async fn without_tokens_only_programs_of_this_machine_are_served() -> Result<()> {
    let test = TestBed::start(&[]).await?;
    for (name, value) in [
        ("Origin", "https://shop.example"),
        ("Sec-Fetch-Site", "cross-site"),
        ("Host", "shop.example:7300"),
        ("Authorization", "Bearer sk_live_1"),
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
        (&["--api-listen", "0.0.0.0:0"][..], "without a token"),
        (
            &["--api-listen", "0.0.0.0:0", "--api-token-hashes", "tokens"],
            "plain text",
        ),
        (
            &[
                "--api-listen",
                "127.0.0.1:0",
                "--provider",
                "stripe-charges",
            ],
            "PaymentIntents",
        ),
    ] {
        let mut refused = test
            .provider
            .worker("refused", &test.cluster.endpoints(), flags)?;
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
async fn over_tls_an_application_charges_and_only_accounting_credits() -> Result<()> {
    let mut test = TestBed::without_workers(1, &[]).await?;
    test.at_desk("cluster init-tls --dir tls --node 1=127.0.0.1")?;
    let (application, accounting) = (test.token("application")?, test.token("accounting")?);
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
    let credit = json!({"kind": "transfer", "amount_minor": 1, "currency": "EUR"});
    let credit = Request::new("PUT /v1/invoices/inv-1/credits/t1").json(&credit);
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
async fn a_call_beyond_the_limit_is_refused_at_once() -> Result<()> {
    let test = TestBed::start(&[]).await?;
    let address = &test.addresses[0];
    let options = billing_client::AcquireOptions::default().ttl(TIMEOUT);
    let _lease = test
        .cluster
        .client
        .acquire("inv-1", "a slow worker", options)
        .await?;
    let mut waiting = JoinSet::new();
    wait_until("a call is refused", TIMEOUT, async || {
        for _ in 0..32 {
            let (request, address) = (charge_request("inv-1", json!({})), address.clone());
            waiting.spawn(async move { request.send(&address).await });
        }
        let read = Request::new("GET /v1/invoices/inv-2").send(address).await?;
        Ok(read.body.contains("too many calls"))
    })
    .await?;
    assert!(waiting.len() >= 256);
    Request::new("GET /livez")
        .send(address)
        .await?
        .ok()
        .map(drop)
}
