//! Real nodes that check roles: with bearer tokens, and with the operator token.

use std::collections::BTreeSet;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::process::Command;

use anyhow::{Context, Result};
use billing_client::{
    ChargeOutcome, Client, OwnCharge, OwnEntry, PaymentNews, Token, is_denied, v1,
};
use billing_core::SessionId;
use billing_proto::Failure;
use billing_testkit::harness::application::Application;
use billing_testkit::harness::steps::{billingctl, command, start_cluster};
use billing_testkit::harness::{
    Cluster, ClusterOptions, NodeHost, TIMEOUT, binary, invoice, invoices, run, wait_until,
};
use futures::{StreamExt, stream};
use prost::Message;
use tokio::io::AsyncReadExt;
use tonic::transport::Channel;
use tonic::{Code, Request, Response, Status, Streaming};
use v1::balance_service_client::BalanceServiceClient;
use v1::lease_service_client::LeaseServiceClient;

use crate::office::Office;
use crate::shared::token_cluster::{ROLES, TokenCluster, actors_of};

impl TokenCluster {
    async fn channel(&self) -> Result<Channel> {
        let address = format!("http://{}", self.cluster.endpoint(1));
        Ok(Channel::from_shared(address)?.connect().await?)
    }

    fn request<T>(&self, name: &str, message: T) -> Result<Request<T>> {
        let token = fs::read_to_string(self.folder.path().join(name))?;
        let header = format!("Bearer {}", token.trim()).parse()?;
        let mut request = Request::new(message);
        request.metadata_mut().insert("authorization", header);
        Ok(request)
    }
}

/// Calls a method with an empty message.
async fn code_of(channel: &Channel, path: &str, request: Request<()>) -> Result<Code> {
    let mut grpc = tonic::client::Grpc::new(channel.clone());
    grpc.ready().await?;
    let codec = tonic_prost::ProstCodec::<(), ()>::default();
    let response = grpc.server_streaming(request, path.parse()?, codec).await;
    Ok(response.map_or_else(|status| status.code(), |_| Code::Ok))
}

async fn first<T>(responses: Response<Streaming<T>>) -> Result<T> {
    let first = responses.into_inner().message().await?;
    first.context("no response")
}

/// Whether the table in the manual lets `role` call `method`.
fn is_documented_for(role: &str, method: &str) -> bool {
    let mut rows = include_str!("../../../docs/reference/access.md").lines();
    let included = match role {
        "operator" => &ROLES[..4],
        _ => &["reader", role],
    };
    rows.any(|row| {
        let needed = row.split('|').nth(1).unwrap_or_default();
        let is_included = |role: &str| included.contains(&role.trim_matches([' ', '`']));
        needed.split(" and ").all(is_included) && row.contains(&format!("`{method}`"))
    })
}

#[tokio::test]
#[ignore = "long"]
async fn every_method_and_every_pipelined_request_needs_its_documented_role() -> Result<()> {
    let bed = TokenCluster::start(1).await?;
    let channel = bed.channel().await?;
    let mut files = prost_types::FileDescriptorSet::decode(billing_proto::DESCRIPTORS)?.file;
    files.retain(|file| file.package() == "billing.v1");
    let mut names = BTreeSet::new();
    for service in files.iter().flat_map(|file| &file.service) {
        for method in service.method.iter().map(|method| method.name()) {
            assert!(names.insert(method), "two services have {method}");
            let path = format!("/billing.v1.{}/{method}", service.name());
            let anonymous = code_of(&channel, &path, Request::new(())).await?;
            if method == "GetIdentity" {
                assert_eq!(anonymous, Code::Ok);
                continue;
            }
            assert_eq!(anonymous, Code::Unauthenticated, "{method}");
            for role in ROLES {
                let code = code_of(&channel, &path, bed.request(role, ())?).await?;
                let allowed = ![Code::PermissionDenied, Code::Unauthenticated].contains(&code);
                assert_eq!(allowed, is_documented_for(role, method), "{role} {method}");
            }
        }
    }
    assert!(names.len() > 40);
    let health = code_of(&channel, "/grpc.health.v1.Health/Check", Request::new(()));
    assert_eq!(health.await?, Code::Ok);

    let pipelined = files
        .iter()
        .flat_map(|file| &file.message_type)
        .find(|message| message.name() == "PipelineRequest");
    let fields = pipelined.context("no PipelineRequest")?.field.iter();
    for field in fields.filter(|field| !["tag", "cancel"].contains(&field.name())) {
        let method = field
            .type_name()
            .trim_start_matches(".billing.v1.")
            .trim_end_matches("Request");
        let mut empty = Vec::new();
        prost::encoding::message::encode(field.number().try_into()?, &(), &mut empty);
        for role in ROLES {
            let requests = stream::iter([v1::PipelineRequest::decode(&*empty)?]);
            let mut leases = LeaseServiceClient::new(channel.clone());
            let response = first(leases.pipeline(bed.request(role, requests)?).await?).await?;
            let refused = matches!(
                response.result,
                Some(v1::pipeline_response::Result::Error(error)) if error.code == Code::PermissionDenied as i32
            );
            assert_eq!(!refused, is_documented_for(role, method), "{role} {method}");
        }
    }

    let refusal = bed.client("reader", false)?.session("ana").await.err();
    assert_eq!(
        refusal.context("a reader has a session")?.to_string(),
        "not applied: OpenSession needs the role worker; reader has reader"
    );
    let ben = bed.client("ben", false)?;
    let session = ben.session("ben").await?;
    let lease = session.acquire("inv-1").await?;
    let attempt = ben
        .begin_charge("inv-1", lease.token(), None)
        .await?
        .attempt;
    let resolved = ben.resolve_charge("inv-1", &attempt.idempotency_key, None, "a guess");
    assert_eq!(
        Status::from(resolved.await.expect_err("an override")).code(),
        Code::PermissionDenied
    );
    Ok(())
}

#[tokio::test]
async fn a_charger_runs_its_own_invoice_and_touches_none_of_the_workers() -> Result<()> {
    let bed = TokenCluster::start(1).await?;
    let charge = async |client: &Client, charge: &OwnCharge| {
        let send = |_| async { Ok(ChargeOutcome::charged("pay-1")) };
        client.charge_once(charge, "app/1", send).await
    };
    let entry = || OwnEntry::new("bank-1", 100, "EUR");
    let before = bed.cluster.client.get_invoice("inv-1", false).await?;
    let debt = before.invoice.as_ref().context("no invoice")?;
    let of_workers = OwnCharge::new(
        "inv-1",
        debt.amount_minor,
        &debt.currency,
        &debt.customer_id,
    );
    for unary_only in [false, true] {
        let charger = bed.client("charger", unary_only)?;
        let session = charger.session("app/1").await?;
        session.acquire("job").await?.release().await?;
        assert!(session.acquire("inv-1").await.is_err());
        assert!(session.claim(1).await.is_err());
        assert!(charge(&charger, &of_workers).await.is_err());
        assert!(charger.cancel_own_invoice("inv-1", "").await.is_err());
        assert!(charger.retry_own_invoice("inv-1", "card").await.is_err());
        assert!(charger.record_own_transfer("inv-1", entry()).await.is_err());
        assert!(
            charger
                .record_own_credit_note("inv-1", entry())
                .await
                .is_err()
        );
        let news = PaymentNews::succeeded("inv-1", "pay-1", None);
        assert!(charger.report_payment(news).await.is_err());
        session.close().await?;
    }
    let mut after = bed.cluster.client.get_invoice("inv-1", false).await?;
    after.applied_index = before.applied_index;
    assert_eq!(after, before);

    let charger = bed.client("charger", false)?;
    charger.record_own_transfer("own", entry()).await?;
    let rest = OwnCharge::new("own", 4_900, "EUR", "cus-own").amount_minor(4_800);
    let state = charge(&charger, &rest).await?.state;
    assert_eq!(state.reason(), v1::ChargeReason::Paid);
    let strike = "charge strike own --reference pay-1 --evidence none";
    let strike = format!("{strike} {}", bed.token_flag("charger"));
    bed.billingctl(&strike)?
        .expect(2, &["needs the role"])
        .map(drop)
}

#[tokio::test]
async fn a_worker_records_a_transfer_and_only_an_operator_takes_it_back() -> Result<()> {
    use v1::act_request::Action;

    let bed = TokenCluster::start(1).await?;
    let worker = bed.client("ben", false)?;
    let transfer = v1::RecordEntryRequest::new("inv-1", "t1", v1::EntryKind::Transfer);
    let record = v1::ActRequest::new(Action::Record(v1::RecordAction::new(transfer)));
    assert_eq!(worker.act(record.clone()).await?, v1::InvoiceStatus::Paid);

    let journal = worker.get_balance("inv-1", false).await?.journal;
    let action = &journal.context("a journal")?.undoable[0];
    let undo = v1::ActRequest::new(Action::Undo(v1::UndoAction::new("inv-1", action, "")));
    let mut correct = v1::CorrectAction::new("inv-1", "t1");
    correct.amount_minor = 1;
    // A confirmed entry replaces one that was struck or undone.
    let mut confirmed = record;
    confirmed.confirmed = true;
    for request in [
        undo.clone(),
        confirmed,
        v1::ActRequest::new(Action::Correct(correct)),
        v1::ActRequest::new(Action::GiveUp(v1::GiveUpAction::new("inv-1", 1))),
        v1::ActRequest::new(Action::Reopen(v1::ReopenAction::new("inv-1", 1, "fee"))),
        v1::ActRequest::new(Action::AcceptNewRules(v1::AcceptNewRulesAction::new(
            "inv-1",
        ))),
    ] {
        let refusal = worker.act(request).await.expect_err("an override");
        assert_eq!(Status::from(refusal).code(), Code::PermissionDenied);
    }
    let operator = bed.client("operator", false)?;
    assert_eq!(operator.act(undo).await?, v1::InvoiceStatus::Pending);
    // The worker passes on its application's deferrals.
    let lift = v1::ActRequest::new(Action::Defer(v1::DeferAction::new("inv-1", None)));
    assert_eq!(worker.act(lift).await?, v1::InvoiceStatus::Pending);
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_clerk_decides_about_money_at_any_node_and_reports_no_payment() -> Result<()> {
    use v1::act_request::Action;

    let mut bed = TokenCluster::start(3).await?;
    let follower = bed.cluster.wait_for_leader().await? % 3 + 1;
    let at_follower = format!(
        "--token-file clerk --endpoints {}",
        bed.cluster.endpoint(follower)
    );
    for (line, code, words) in [
        ("invoice paid inv-1 --reference t1 --amount 0.01", 0, ""),
        ("invoice credit inv-1 --reference c1 --amount 0.01", 0, ""),
        ("charge strike inv-1 --reference t1 --evidence typo", 0, ""),
        ("invoice cancel inv-2 --reason duplicate", 0, ""),
        ("invoice requeue inv-2 --reason mistake", 0, ""),
        // The ledger refuses these two, so the role has passed.
        ("invoice answer inv-2 --give-up 0.01", 1, "open sum"),
        (
            "invoice requeue inv-2 --reason fee --amount 0.01",
            1,
            "application",
        ),
        ("invoice history inv-2", 0, "clerk (127.0.0.1)"),
        ("invoice generate 1 --submit", 2, "this needs the role gate"),
        ("cluster allow-charges --evidence none", 2, "role operator"),
        (PAUSE, 2, "role operator"),
    ] {
        bed.billingctl(&format!("{line} {at_follower}"))?
            .expect(code, &[words])?;
    }

    let clerk = bed.client("clerk", false)?;
    let journal = clerk.get_balance("inv-1", false).await?.journal;
    let undoable = journal.context("a journal")?.undoable;
    let strike = undoable.last().context("no action")?;
    let mut undo = v1::ActRequest::new(Action::Undo(v1::UndoAction::new("inv-1", strike, "")));
    undo.confirmed = true;
    clerk.act(undo).await?;

    let mut payment = v1::RecordEntryRequest::new("inv-3", "pi_1", v1::EntryKind::Payment);
    payment.amount_minor = 1;
    let mut of_customer = payment.clone();
    of_customer
        .paid_by
        .get_or_insert_default()
        .provider_customer_id = "cus_1".to_owned();
    let typed = v1::ActRequest::new(Action::Record(v1::RecordAction::new(payment.clone())));
    let mut confirmed = typed.clone();
    confirmed.confirmed = true;
    for failure in [
        clerk.record_entry(payment).await.err(),
        clerk.record_entry(of_customer).await.err(),
        clerk.act(typed).await.err(),
        clerk.act(confirmed).await.err(),
    ] {
        assert!(failure.as_ref().is_some_and(is_denied), "{failure:?}");
    }
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn only_an_operator_or_a_node_reads_the_hashes_of_the_tokens() -> Result<()> {
    let bed = TokenCluster::start(1).await?;
    let file = fs::read_to_string(bed.folder.path().join("hashes"))?;
    for role in ROLES {
        let client = bed.client(role, false)?;
        let answer = client.access_of(&bed.cluster.endpoint(1)).await?;
        let expected = ["operator", "node"].contains(&role).then_some(&file);
        assert_eq!(answer.token_file.as_ref(), expected, "{role}");
    }
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn sessions_and_leases_keep_their_owner_across_nodes_and_restarts() -> Result<()> {
    let mut bed = TokenCluster::start(3).await?;
    let open = v1::OpenSessionRequest {
        session_id: vec![7; 16],
        holder: "ben".to_owned(),
        ttl_ms: 300_000,
    };
    let mut leases = LeaseServiceClient::new(bed.channel().await?);
    leases.open_session(bed.request("worker", open)?).await?;
    let in_session = v1::AcquireLeaseRequest {
        invoice_id: "inv-1".to_owned(),
        session_id: vec![7; 16],
        seq: 1,
        ..Default::default()
    };
    let implicit = v1::AcquireLeaseRequest {
        invoice_id: "inv-2".to_owned(),
        request_id: vec![8; 16],
        holder: "ben".to_owned(),
        ttl_ms: 300_000,
        ..Default::default()
    };
    let owner = bed.client("worker", false)?;
    let granted = owner
        .acquire_leases(vec![in_session, implicit.clone()])
        .await?;
    let leader = bed.cluster.wait_for_leader().await?;
    bed.cluster.kill(leader)?;
    bed.cluster.wait_for_leader().await?;
    bed.cluster.start_node(leader)?;
    bed.cluster.wait_until_caught_up(leader).await?;
    let mut leases = LeaseServiceClient::new(bed.channel().await?);

    let is_foreign = |failure: &Failure| failure.to_string().contains("another identity");
    for (granted, chosen) in granted.into_iter().zip([[7; 16], [8; 16]]) {
        let lease = granted?.lease.context("no lease")?;
        let id = &lease.invoice_id;
        let token = billing_core::FencingToken(lease.token);
        let sessions = [
            SessionId::new(chosen),
            SessionId::from_slice(&lease.session_id)?,
        ];
        for ben in [bed.client("ben", true)?, bed.client("ben", false)?] {
            assert!(
                ben.release_lease(id, token)
                    .await
                    .is_err_and(|e| is_foreign(&e))
            );
            assert!(
                ben.renew_lease(id, token, TIMEOUT)
                    .await
                    .is_err_and(|e| is_foreign(&e))
            );
            let renew = v1::RenewLeaseRequest {
                invoice_id: id.clone(),
                token: token.0,
                ttl_ms: 0,
            };
            assert!(
                ben.renew_leases(vec![renew]).await?[0]
                    .as_ref()
                    .is_err_and(is_foreign)
            );
            let by_token = v1::ReleaseLeaseRequest {
                invoice_id: id.clone(),
                token: token.0,
                ..Default::default()
            };
            let by_seq = v1::ReleaseLeaseRequest {
                session_id: lease.session_id.clone(),
                seq: 1,
                ..Default::default()
            };
            let released = ben.release_leases(vec![by_token, by_seq]).await?;
            assert!(matches!(&released[..], [Err(error), Ok(false)] if is_foreign(error)));
            assert!(ben.acquire_leases(vec![implicit.clone()]).await?[0].is_err());
            for session in sessions {
                assert!(!ben.withdraw(session, 1).await? && !ben.close_session(session).await?);
            }
        }
        for (name, session) in [
            ("ben", sessions[1]),
            ("worker", sessions[0]),
            ("worker", sessions[1]),
        ] {
            let session_id = session.as_bytes().to_vec();
            let requests = stream::iter([v1::KeepAliveRequest { tag: 1, session_id }]);
            let response = first(leases.keep_alive(bed.request(name, requests)?).await?).await?;
            let kept = matches!(
                response.result,
                Some(v1::keep_alive_response::Result::Session(_))
            );
            assert_eq!(kept, name == "worker", "{response:?}");
        }
        bed.client("gate", false)?
            .begin_charge(id, token, None)
            .await?;
        assert!(owner.release_lease(id, token).await?);
    }
    assert_eq!(actors_of(&owner, "acquired").await?, "worker (127.0.0.1)");

    let work = v1::ClaimWorkRequest {
        account: Some(v1::ProviderAccount::new("stripe", "acct_1", true)),
        claim: Some(v1::ClaimInvoicesRequest {
            session_id: vec![7; 16],
            seq: 2,
            done_below: 0,
            max: 1,
        }),
        ..Default::default()
    };
    let mut balances = BalanceServiceClient::new(bed.channel().await?);
    let foreign = balances.claim_work(bed.request("ben", work.clone())?).await;
    assert!(foreign.is_err(), "{foreign:?}");
    let own = balances.claim_work(bed.request("worker", work)?).await?;
    assert_eq!(own.get_ref().claimed.len(), 1);
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_worker_charges_and_a_node_joins_with_their_own_roles() -> Result<()> {
    let mut bed = TokenCluster::start(1).await?;
    let app = Application::default();
    app.charge_all(&bed.client("ben", false)?, &[]).await?;
    assert_eq!(app.amounts().len(), 20);
    let paid = bed.billingctl("invoice list --status PAID -o name --token-file reader")?;
    assert_eq!(paid.expect(0, &[])?.lines().count(), 20);

    let flags = [&*bed.token_flag("node"), "--voter", "--allow-even"];
    let joined = bed.cluster.join(None, &flags)?;
    bed.cluster
        .node(joined)?
        .wait_for_words("this node has a vote")
        .await
}

#[tokio::test]
#[ignore = "long"]
async fn revoking_a_token_ends_its_streams_and_a_broken_file_opens_nothing() -> Result<()> {
    let mut bed = TokenCluster::start(1).await?;
    bed.billingctl("whoami --token-file ben")?
        .expect(0, &["ben", "reader,worker,gate"])?;
    let mut leases = LeaseServiceClient::new(bed.channel().await?);
    let mut pipeline = leases
        .pipeline(bed.request("ben", stream::pending())?)
        .await?;
    let mut invoices = v1::invoice_service_client::InvoiceServiceClient::new(bed.channel().await?);
    let invoice = Some(billing_testkit::harness::invoice("streamed", "cus-1", 1));
    let endless = stream::iter([v1::SubmitInvoicesRequest { invoice }]).chain(stream::pending());
    let endless = bed.request("ben", endless)?;
    let submission = tokio::spawn(async move { invoices.submit_invoices(endless).await });
    let client = bed.client("reader", true)?;
    let is_submitted = async || Ok(client.get_invoice("streamed", false).await.is_ok());
    wait_until("the stream is open", TIMEOUT, is_submitted).await?;

    let revoke = "token revoke --hashes hashes --name ben";
    bed.billingctl(revoke)?.expect(0, &["worker,gate"])?;
    bed.billingctl(revoke)?.expect(1, &["no such token"])?;
    let ended = async {
        anyhow::Ok([
            pipeline.get_mut().message().await.err(),
            submission.await?.err(),
        ])
    };
    for status in tokio::time::timeout(TIMEOUT, ended).await?? {
        let failure = Failure::from(status.context("a stream ended without an error")?);
        assert!(matches!(&failure, Failure::Unknown(why) if why.message().contains("revoked")));
    }
    bed.billingctl("whoami --token-file ben")?
        .expect(2, &["does not know the bearer token"])?;

    let hashes = bed.folder.path().join("hashes");
    let valid = fs::read_to_string(&hashes)?;
    for (text, accepted) in [
        (Some(&*format!("{valid}?")), false),
        (Some(&valid), true),
        (None, false),
    ] {
        text.map_or_else(|| fs::remove_file(&hashes), |text| fs::write(&hashes, text))?;
        let reloaded = async || Ok(client.status().await.is_ok() == accepted);
        wait_until("the node has read the file", TIMEOUT, reloaded).await?;
        bed.billingctl("invoice list")?
            .expect(2, &["no certificate and no token"])?;
    }
    bed.cluster.kill(1)?;
    bed.cluster.start_node(1)?;
    bed.cluster.expect_exit(1, 2, &["--token-hashes"]).await
}

#[test]
fn roles_without_tls_are_refused_beyond_one_machine() -> Result<()> {
    for flag in ["--operator-token", "--token-hashes=hashes"] {
        let line = "billingd check-config --node-id 1 --data-dir data --insecure --raft-listen 0.0.0.0:7201";
        run(command(line)?.arg(flag))?.expect(2, &["only on one machine"])?;
    }
    Ok(())
}

#[test]
fn check_config_reads_the_token_file() -> Result<()> {
    let line = "billingd check-config --node-id 1 --data-dir data --token-hashes Cargo.toml";
    run(&mut command(line)?)?.expect(2, &["begins with"])?;
    Ok(())
}

const PAUSE: &str = "cluster pause-charges --reason test";

#[tokio::test]
#[ignore = "long"]
async fn billingctl_finds_the_operator_token_of_each_leader() -> Result<()> {
    let (_folder, mut cluster) = start_cluster(3, &["--operator-token"]).await?;
    let leader = cluster.wait_for_agreement().await?.0;
    let file = cluster.data(leader).join("operator-token");
    let token = fs::read_to_string(&file)?;
    billingctl(&cluster, PAUSE, 0, &[]).await?;
    cluster.kill(leader)?;
    cluster.wait_for_leader().await?;
    billingctl(&cluster, PAUSE, 0, &[]).await?;

    cluster.start_node(leader)?;
    cluster.view(leader).await?;
    let bearer = Client::builder().endpoints([cluster.endpoint(leader)]);
    let identity = bearer
        .token(Token::new(token.trim())?)
        .build()?
        .identity()
        .await?;
    assert_eq!(identity.name, "operator-token");
    assert_eq!(fs::metadata(file)?.permissions().mode() & 0o777, 0o600);

    let session = cluster.client.session("unix:root (127.0.0.1)").await?;
    assert_eq!(
        actors_of(&cluster.client, "session opened").await?,
        "anonymous@127.0.0.1"
    );
    drop(session);
    assert_eq!(cluster.client.identity().await?.roles, ROLES[..3]);

    // An HTTP/2 server would begin with its settings.
    let mut node_port = tokio::net::TcpStream::connect(("127.0.0.1", cluster.ports()[3])).await?;
    assert_eq!(node_port.read(&mut [0]).await?, 0);
    let joined = cluster.join(None, &[])?;
    cluster.node(joined)?.wait_for_words("joined:").await
}

#[tokio::test]
#[ignore = "long"]
async fn billingctl_with_a_token_has_only_its_roles() -> Result<()> {
    let bed = TokenCluster::start(1).await?;
    let socket = format!("\0billingd/operator-1/{}", bed.cluster.endpoint(1));
    let socket = tokio::net::UnixListener::bind(socket)?.into_std()?;
    let refused = bed.billingctl("invoice generate 1 --submit --token-file reader")?;
    assert!(socket.accept().is_err(), "it looked for the operator token");
    assert!(!refused.stderr.contains("cluster status"));
    refused.expect(2, &["needs the role gate", "so far"])?;
    bed.billingctl("whoami")?;
    assert!(socket.accept().is_ok());
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn without_the_operator_token_a_worker_charges_and_corrects_nothing() -> Result<()> {
    let flag = "--operator-token".to_owned();
    let test = Office::with_options(|options| options.flags.push(flag)).await?;
    let table = "invoice_id,customer_id,amount_minor,currency\ninv-1,ana,500,EUR\n";
    test.write("invoices.csv", table)?;
    billingctl(&test.cluster, "invoice submit invoices.csv", 0, &[]).await?;

    let client = &test.cluster.client;
    let charged = Some(v1::resolve_charge_request::Charged::default());
    for failure in [
        client.submit_invoices(invoices(2), |_| {}).await.err(),
        client.cancel_invoice("inv-1", "why").await.err(),
        client.withdraw_invoice("inv-1", "why").await.err(),
        client.requeue_invoice("inv-1", "why").await.err(),
        client.retry_invoice("inv-1", "why").await.err(),
        client.mark_invoice_paid("inv-1", "cash").await.err(),
        client.strike_payment("inv-1", "cash", "why").await.err(),
        client
            .resolve_charge("inv-1", "local.1.inv-1", charged, "why")
            .await
            .err(),
    ] {
        assert!(failure.as_ref().is_some_and(is_denied), "{failure:?}");
    }

    client.retry_waiting_invoice("inv-1", "why").await?;

    // A plain charge run records the payments and refunds that it finds at the provider.
    for (kind, payment_id, needs_token) in [
        (v1::EntryKind::Payment, "", false),
        (v1::EntryKind::Refund, "Payment", false),
        (v1::EntryKind::Dispute, "Payment", true),
        (v1::EntryKind::Transfer, "", true),
        (v1::EntryKind::CreditNote, "", true),
    ] {
        let mut entry = v1::RecordEntryRequest::new("outside", &format!("{kind:?}"), kind);
        entry.amount_minor = 100;
        entry.payment_id = payment_id.to_owned();
        let typed = v1::act_request::Action::Record(v1::RecordAction::new(entry.clone()));
        for failure in [
            client.record_entry(entry).await.err(),
            client.act(v1::ActRequest::new(typed)).await.err(),
        ] {
            assert_eq!(
                failure.as_ref().map(is_denied),
                needs_token.then_some(true),
                "{failure:?}"
            );
        }
    }
    let rows: Vec<_> = invoices(1).map(v1::Row::new).collect();
    assert!(
        client
            .report_rows("shop", rows)
            .await
            .is_err_and(|error| is_denied(&error))
    );

    test.app
        .charge_due(client, &invoice("inv-1", "ana", 500), None)
        .await?;
    assert_eq!(test.app.amounts(), [500]);
    Ok(())
}

#[tokio::test]
#[ignore = "needs root"]
async fn another_unix_user_is_neither_operator_nor_node() -> Result<()> {
    const NODE_USER: u32 = 64_001;
    const OTHER_USER: u32 = 64_002;
    const WORKER_USER: u32 = 64_003;
    let enter = format!("setpriv --reuid={NODE_USER} --pdeathsig=keep");
    let host = NodeHost::here(enter.split(' ').map(String::from));
    let entered = host.command("true").status();
    if !billing_testkit::require(
        "root and setpriv",
        entered.is_ok_and(|status| status.success()),
    ) {
        return Ok(());
    }
    let folder = tempfile::tempdir()?;
    std::os::unix::fs::chown(&folder, Some(NODE_USER), None)?;
    fs::set_permissions(&folder, Permissions::from_mode(0o755))?;
    // Other users may be unable to enter the folder of the build.
    let programs = [binary("billingd")?, binary("billingctl")?];
    run(Command::new("install").args(programs).arg(folder.path()))?.expect(0, &[])?;
    let mut options = ClusterOptions::new(folder.path());
    options.nodes = 1;
    options.hosts = vec![host];
    options.billingd = Some(folder.path().join("billingd"));
    options.flags = vec![
        "--operator-token".to_owned(),
        format!("--worker-user={WORKER_USER}"),
    ];
    let cluster = Cluster::start(options).await?;
    let run_as = |user, line: &str| {
        let mut command = Command::new(folder.path().join("billingctl"));
        command
            .args(line.split(' '))
            .uid(user)
            .gid(user)
            .current_dir("/");
        run(command
            .env("BILLINGCTL_ENDPOINTS", cluster.endpoint(1))
            .env("SUDO_USER", "ana"))
    };
    for line in ["lease acquire inv-1", "cluster backup --out -", PAUSE] {
        run_as(OTHER_USER, line)?.expect(2, &["serves only the Unix user", "--token-hashes"])?;
    }
    run_as(WORKER_USER, "lease acquire inv-1")?.expect(0, &[])?;
    run_as(WORKER_USER, PAUSE)?.expect(2, &["needs the role operator"])?;
    run_as(WORKER_USER, "invoice generate 1 --submit")?.expect(2, &["needs a token"])?;
    run_as(NODE_USER, "whoami")?.expect(0, &["unix:64001", "operator"])?;
    run_as(0, PAUSE)?.expect(0, &[])?;
    assert_eq!(
        actors_of(&cluster.client, "paused").await?,
        "unix:root sudo:ana (127.0.0.1)"
    );

    // For the node's socket, root is another user like any other.
    let socket = format!("\0billingd/nodes/127.0.0.1:{}", cluster.ports()[1]);
    let mut socket = tokio::net::UnixStream::connect(socket).await?;
    assert_eq!(socket.read(&mut [0]).await?, 0);
    Ok(())
}
