//! Who may use the routes: programs with the role, and no web page.

use anyhow::{Context, Result};
use billing_testkit::harness::NodeSetup;
use billing_testkit::harness::steps::run_in;
use billing_testkit::http::Request;
use serde_json::{Value, json};

use super::{acquire, begin, charge_request, held, lease_on, post, problem, request, start};
use crate::shared::tls::connect_tls;

const BOOTSTRAP: &str = "--bootstrap --no-prior-charges";

pub fn create_token(setup: &NodeSetup, name: &str, role: &str) -> Result<String> {
    let line = format!("billingctl token create --hashes hashes --name {name} --roles {role}");
    let token = run_in(setup.folder(), &line)?.expect(0, &[])?;
    Ok(token.trim().to_owned())
}

#[tokio::test]
async fn an_insecure_node_serves_leases_only_at_a_named_address() -> Result<()> {
    let setup = NodeSetup::new()?;
    let node = setup.serve(&format!("{BOOTSTRAP} --insecure")).await?;
    let take = request("acquire", &acquire("job", "ana"));
    let charge = charge_request("begin", &begin("inv-7", "ana"));
    for request in [&take, &charge, &Request::new("GET /openapi.json")] {
        let response = request.send(&setup.http).await?;
        assert!(response.status == 404 && response.body.contains("--http-listen"));
    }
    drop(node);
    let named = format!("--insecure --http-listen {}", setup.http);
    let _node = setup.serve(&named).await?;
    take.send(&setup.http).await?.ok().map(drop)
}

#[tokio::test]
async fn a_request_with_an_origin_or_a_foreign_host_is_refused() -> Result<()> {
    let (_folder, cluster) = start(1, &[]).await?;
    let node = &cluster.http_address(1);
    let own_origin = format!("http://{node}");
    let named = json!({"id": "job", "token": "1"});
    for request in [
        request("acquire", &acquire("job", "ana")),
        request("renew", &named),
        request("release", &named),
        request("get", &json!({"id": "job"})),
        charge_request("begin", &begin("job", "ana")),
        charge_request("finish", &json!({"key": "test.1.job"})),
        Request::new("OPTIONS /v1/leases/acquire"),
        Request::new("GET /openapi.json"),
    ] {
        for (name, value) in [
            ("Origin", "https://shop.example"),
            ("Origin", &own_origin),
            ("Origin", "null"),
            ("Origin", ""),
            ("Host", "shop.example"),
            ("Host", "127.0.0.1.example"),
        ] {
            let response = request.clone().header(name, value).send(node).await?;
            problem(&response, 403, "forbidden")?;
        }
    }
    assert_eq!(lease_on(node, "job").await?, Value::Null);
    let local = request("acquire", &acquire("job", "ana")).header("Host", "localhost:1");
    local.send(node).await?.ok()?;
    // The web UI still takes its own forms.
    let form = Request::new("POST /sign-out").header("Origin", &own_origin);
    assert_eq!(form.send(node).await?.status, 303);
    Ok(())
}

#[tokio::test]
async fn roles_and_owners_count_as_over_grpc_and_the_cookie_does_not() -> Result<()> {
    let setup = NodeSetup::new()?;
    let node = &setup.http;
    let ana = create_token(&setup, "ana", "worker")?;
    let ben = create_token(&setup, "ben", "worker")?;
    let reader = create_token(&setup, "reader", "reader")?;
    let flags = format!("{BOOTSTRAP} --token-hashes hashes");
    let _node = setup.serve(&flags).await?;
    let send = async |token: &str, route, body: &Value| {
        request(route, body).bearer(token).send(node).await
    };

    let lease = send(&ana, "acquire", &acquire("job", "ana")).await?;
    let lease = held(&lease.ok()?.json()?);
    let read = json!({"id": "job"});
    let other = acquire("other", "ben");
    let changes = [("acquire", &other), ("renew", &lease), ("release", &lease)];
    for (route, body) in changes.into_iter().chain([("get", &read)]) {
        let anonymous = post(node, route, body).await?;
        problem(&anonymous, 401, "unauthorized")?;
        assert_eq!(anonymous.header("www-authenticate"), Some("Bearer"));
        problem(&send("unknown", route, body).await?, 401, "unauthorized")?;
    }
    for (route, body) in changes {
        problem(&send(&reader, route, body).await?, 403, "forbidden")?;
    }
    for route in ["renew", "release"] {
        let detail = problem(&send(&ben, route, &lease).await?, 400, "invalid_request")?;
        assert!(detail.contains("another identity"), "{detail}");
    }

    let sign_in = Request::new("POST /sign-in").header("Origin", &format!("http://{node}"));
    let form = format!("token={ana}&page-secret=5ec2e7");
    let signed_in = sign_in.form(&form).send(node).await?;
    let cookie = signed_in.header("set-cookie").context("no cookie")?;
    let (cookie, _) = cookie.split_once(';').context("no attributes")?;
    let page = Request::new("GET /").header("Cookie", cookie);
    assert_eq!(page.send(node).await?.status, 401);
    page.header("Page-Secret", "5ec2e7")
        .send(node)
        .await?
        .ok()?;
    let release = request("release", &lease)
        .header("Cookie", cookie)
        .header("Page-Secret", "5ec2e7");
    problem(&release.send(node).await?, 401, "unauthorized")?;

    let found = send(&reader, "get", &read).await?.ok()?.json()?;
    assert_eq!(found["lease"]["token"], lease["token"]);
    for _ in 0..2 {
        let released = send(&ana, "release", &lease).await?.ok()?.json()?;
        assert_eq!(released, json!({"lost": false}));
    }
    Ok(())
}

#[tokio::test]
async fn the_routes_of_a_charge_need_the_roles_worker_and_gate() -> Result<()> {
    let setup = NodeSetup::new()?;
    let node = &setup.http;
    let shop = create_token(&setup, "shop", "worker,gate")?;
    let worker = create_token(&setup, "ana", "worker")?;
    let gate = create_token(&setup, "ben", "gate")?;
    let flags = format!("{BOOTSTRAP} --token-hashes hashes");
    let _node = setup.serve(&flags).await?;
    let only_shop_may = async |request: Request| {
        problem(&request.send(node).await?, 401, "unauthorized")?;
        for token in [&worker, &gate] {
            let response = request.clone().bearer(token).send(node).await?;
            problem(&response, 403, "forbidden")?;
        }
        request.bearer(&shop).send(node).await?.ok()?.json()
    };
    let first = begin("inv-7", "shop");
    let granted = only_shop_may(charge_request("begin", &first)).await?;
    let report = json!({"key": granted["key"], "token": granted["token"], "outcome": "charged"});
    let finished = only_shop_may(charge_request("finish", &report)).await?;
    assert_eq!(finished["state"]["reason"], "paid");
    let news = json!({"invoice_id": "inv-7", "payment_id": "pay_1", "status": "succeeded"});
    only_shop_may(charge_request("report-payment", &news)).await?;
    let answer = json!({"key": granted["key"], "ticket": "0-0", "answer": "no_payment"});
    only_shop_may(charge_request("answer-look-up", &answer)).await?;
    let request = json!({"invoice_id": "inv-7", "request_id": first["request_id"]});
    only_shop_may(charge_request("give-back", &request)).await?;
    Ok(())
}

#[tokio::test]
async fn a_client_certificate_counts_but_not_from_a_web_page() -> Result<()> {
    let setup = NodeSetup::new()?;
    for line in [
        "billingctl cluster init-tls --dir . --node 1=127.0.0.1",
        "billingctl cluster issue-cert --dir . --name ana --roles worker",
    ] {
        run_in(setup.folder(), line)?.expect(0, &[])?;
    }
    let tls = "--cacert ca.crt --cert node-1.crt --key node-1.key";
    let _node = setup.serve(&format!("{BOOTSTRAP} {tls}")).await?;
    let take = request("acquire", &acquire("job", "ana"));
    let from_page = take.clone().header("Origin", "https://shop.example");
    for (request, caller, status) in [
        (&take, None, 401),
        (&from_page, Some("ana"), 403),
        (&take, Some("ana"), 200),
    ] {
        let stream = connect_tls(&setup.http, setup.folder(), caller).await?;
        let response = request.send_over(stream).await?;
        assert_eq!(response.status, status, "{response}");
    }
    Ok(())
}

#[tokio::test]
async fn a_node_with_tls_takes_a_token_only_over_tls() -> Result<()> {
    let setup = NodeSetup::new()?;
    let init = "billingctl cluster init-tls --dir . --node 1=127.0.0.1";
    run_in(setup.folder(), init)?.expect(0, &[])?;
    let token = create_token(&setup, "ana", "worker")?;
    let flags = "--cacert ca.crt --cert node-1.crt --key node-1.key --token-hashes hashes";
    let _node = setup.serve(&format!("{BOOTSTRAP} {flags}")).await?;
    let take = request("acquire", &acquire("job", "ana")).bearer(&token);
    let plain = take.send(&setup.http).await?;
    assert!(plain.status == 400 && plain.body.contains("https://"));

    // The lease is still free. With TLS, any host name is accepted, such as that of a pod.
    let take = take.header("Host", "billingd-0.billingd.billing.svc:8101");
    let stream = connect_tls(&setup.http, setup.folder(), None).await?;
    take.send_over(stream).await?.ok().map(drop)
}
