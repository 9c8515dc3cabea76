//! Which calls are repeated, to which node they go, and what their failures prove.

use std::{assert_matches, future::pending, io, sync::Arc, time::Duration};

use billing_client::{
    AttemptOutcome, Client, Failure, FencingToken, LeaseGuard, Rejection, WatchOptions, v1,
};
use billing_env::{BoxFuture, BoxIo, Env, Listener, Net};
use billing_testkit::clock::IdleClock;
use billing_types::{Command, DeclineCode, Finality, InvoiceId, RequeueInvoice};
use futures::StreamExt;

use crate::fake::{Fake, Fault, both_ways, eventually, invoice, soon};

/// An address of the fake network that refuses connections.
const DOWN: &str = "down:1";

/// A cluster with one submitted invoice and a lease on it.
async fn leased(fake: &Fake) -> anyhow::Result<(Client, LeaseGuard)> {
    let client = fake.client()?;
    client.submit_invoices([invoice("inv-7")], |_| {}).await?;
    let session = client.session("ana").await?;
    let guard = session.acquire("inv-7").await?;
    Ok((client, guard))
}

#[test]
fn the_next_call_goes_to_the_leader_that_a_response_names() -> anyhow::Result<()> {
    both_ways(3, async |fake| {
        let client = fake.builder().build()?;
        assert_eq!(client.leader(), None);
        client.get_lease("inv-7", false).await?;
        fake.set_hint(&fake.addresses[2]);
        client.get_lease("inv-7", false).await?;
        assert_eq!(client.leader(), Some(fake.addresses[2].clone()));
        client.get_lease("inv-7", false).await?;
        assert_eq!(fake.nodes_called("GetLease").pop(), Some(2));
        Ok(())
    })
}

#[test]
fn a_call_is_repeated_at_once_at_the_leader_that_an_error_names() -> anyhow::Result<()> {
    both_ways(2, async |fake| {
        // Both nodes are endpoints. Either may get the first attempt, whose error names node 1.
        let client = fake.builder().build()?;
        fake.set_hint(&fake.addresses[1]);
        fake.fail_next("BeginCharge", [Fault::NotApplied]);
        let refused = client.begin_charge("inv-7", FencingToken(1), None).await;
        // The second attempt reached the ledger.
        assert_matches!(refused, Err(Failure::Rejected(_)));
        assert_eq!(fake.nodes_called("BeginCharge")[1..], [1]);
        Ok(())
    })
}

#[test]
fn a_client_stays_with_its_endpoints_if_it_cannot_check_the_leaders_cluster() -> anyhow::Result<()>
{
    both_ways(2, async |fake| {
        // The fake nodes name no data folder.
        let builder = Client::builder().env(fake.env.clone());
        let client = builder.endpoints([&fake.addresses[0]]).build()?;
        fake.set_hint(&fake.addresses[1]);
        for _ in 0..2 {
            client.get_lease("inv-7", false).await?;
        }
        assert_eq!(fake.nodes_called("GetLease"), [0, 0]);
        Ok(())
    })
}

#[test]
fn a_call_leaves_a_silent_leader_when_another_node_names_a_new_one() -> anyhow::Result<()> {
    both_ways(3, async |fake| {
        let never = Duration::from_secs(600);
        let client = fake.builder().attempt(never).deadline(never).build()?;
        fake.set_hint(&fake.addresses[0]);
        client.get_lease("inv-7", false).await?;
        fake.fail_next("GetLease", [Fault::Hang]);
        let elected = async {
            eventually("the call hangs", || Ok(fake.count("GetLease") == 2)).await?;
            fake.set_hint(&fake.addresses[1]);
            anyhow::Ok(())
        };
        let both = async { tokio::join!(client.get_lease("inv-7", false), elected) };
        let (read, elected) = soon("the new leader answers", both).await?;
        elected?;
        read?;
        assert_eq!(fake.nodes_called("GetLease")[1..], [0, 1]);
        Ok(())
    })
}

#[tokio::test]
async fn an_endpoint_without_a_server_fails_no_call_not_even_one_that_is_never_repeated()
-> anyhow::Result<()> {
    let fake = Fake::in_memory(1)?;
    let builder = || Client::builder().env(fake.env.clone());
    for _ in 0..4 {
        let client = builder().endpoints([DOWN, &fake.addresses[0]]).build()?;
        let refused = client.begin_charge("inv-7", FencingToken(1), None).await;
        assert_matches!(refused, Err(Failure::Rejected(_)));
    }
    let client = builder()
        .endpoints([DOWN])
        .deadline(Duration::from_millis(200))
        .build()?;
    let begin = client.begin_charge("inv-7", FencingToken(1), None);
    let failed = soon("a refused connection", begin).await?;
    // No byte was sent.
    assert_matches!(failed, Err(Failure::NotApplied(_)));
    Ok(())
}

/// A network that drops every packet to one address.
struct Firewall {
    net: Arc<dyn Net>,
    blocked: String,
}

impl Net for Firewall {
    fn connect(&self, address: &str) -> BoxFuture<'static, io::Result<BoxIo>> {
        if address == self.blocked {
            return Box::pin(pending());
        }
        self.net.connect(address)
    }

    fn listen(&self, address: &str) -> BoxFuture<'static, io::Result<Box<dyn Listener>>> {
        self.net.listen(address)
    }
}

#[tokio::test]
async fn a_leader_that_takes_no_connection_is_avoided_though_the_others_name_it()
-> anyhow::Result<()> {
    let fake = Fake::in_memory(3)?;
    fake.set_hint(&fake.addresses[0]);
    let net = Arc::new(Firewall {
        net: fake.env.net.clone(),
        blocked: fake.addresses[0].clone(),
    });
    let env = Env {
        net,
        ..fake.env.clone()
    };
    let builder = fake.builder().env(env);
    let client = builder
        .connect_timeout(Duration::from_millis(100))
        .build()?;
    for _ in 0..3 {
        // This call is never repeated after an attempt that may have been applied.
        let refused = client.begin_charge("inv-7", FencingToken(1), None).await;
        assert_matches!(refused, Err(Failure::Rejected(_)));
    }
    assert_eq!(client.leader(), None);
    Ok(())
}

#[test]
fn a_call_to_a_node_that_does_not_respond_goes_on_to_another() -> anyhow::Result<()> {
    both_ways(2, async |fake| {
        let client = fake.builder().attempt(Duration::from_millis(100)).build()?;
        fake.fail_next("GetLease", [Fault::Hang]);
        soon("the other node's answer", client.get_lease("inv-7", false)).await??;
        let nodes = fake.nodes_called("GetLease");
        assert_eq!(nodes.len(), 2);
        assert_ne!(nodes[0], nodes[1]);
        Ok(())
    })
}

#[test]
fn the_deadline_does_not_turn_a_refusal_into_an_unknown_outcome() -> anyhow::Result<()> {
    // In each case, the last attempt would begin before the deadline, and get its answer after it.
    let full = [0, 1_100, 1_100].map(|ms| Fault::DiskFull(Duration::from_millis(ms)));
    let leaderless = [1_600, 450].map(|ms| Fault::NoLeader(Duration::from_millis(ms)));
    for (faults, words) in [(&full[..], "full"), (&leaderless[..], "no leader")] {
        both_ways(1, async |fake| {
            let limit = Duration::from_secs(2);
            let client = fake.builder().deadline(limit).attempt(limit).build()?;
            fake.fail_next("BeginCharge", faults.to_vec());
            let refused = client.begin_charge("inv-7", FencingToken(1), None).await;
            assert!(
                matches!(&refused, Err(Failure::NotApplied(why)) if why.message().contains(words)),
                "{words}: {refused:?}"
            );
            assert_eq!(fake.count("BeginCharge"), faults.len() - 1, "{words}");
            Ok(())
        })?;
    }
    Ok(())
}

#[test]
fn a_refusal_stays_certain_while_the_other_nodes_are_down() -> anyhow::Result<()> {
    both_ways(1, async |fake| {
        let slow = Fault::NoLeader(Duration::from_millis(400));
        fake.fail_always("BeginCharge", Some(slow));
        // Some of these deadlines fall into an attempt that follows a refused connection.
        let calls = (20..40).map(async |tenths| {
            let builder = fake.builder().endpoints([DOWN, &fake.addresses[0]]);
            let client = builder
                .deadline(Duration::from_millis(tenths * 100))
                .build()?;
            let refused = client.begin_charge("inv-7", FencingToken(1), None).await;
            assert_matches!(refused, Err(Failure::NotApplied(_)));
            anyhow::Ok(())
        });
        futures::future::try_join_all(calls).await?;
        Ok(())
    })
}

#[test]
fn a_call_goes_to_a_new_leader_shortly_before_its_deadline() -> anyhow::Result<()> {
    both_ways(2, async |fake| {
        let limit = Duration::from_secs(2);
        let client = fake.builder().deadline(limit).attempt(limit).build()?;
        fake.set_hint(&fake.addresses[0]);
        client.get_lease("inv-7", false).await?;
        fake.set_hint(&fake.addresses[1]);
        let slow = Fault::NoLeader(Duration::from_millis(1_600));
        fake.fail_next("BeginCharge", [slow]);
        let refused = client.begin_charge("inv-7", FencingToken(1), None).await;
        assert_matches!(refused, Err(Failure::Rejected(_)));
        assert_eq!(fake.nodes_called("BeginCharge").pop(), Some(1));
        Ok(())
    })
}

#[test]
fn a_begin_whose_response_is_lost_is_not_repeated_by_the_client() -> anyhow::Result<()> {
    both_ways(1, async |fake| {
        let (client, guard) = leased(&fake).await?;
        for fault in [Fault::LoseReply, Fault::OutcomeUnknown] {
            let before = fake.count("BeginCharge");
            fake.fail_next("BeginCharge", [fault.clone()]);
            let lost = client.begin_charge("inv-7", guard.token(), None).await;
            assert!(
                matches!(lost, Err(Failure::Unknown(_))),
                "{fault:?}: {lost:?}"
            );
            assert_eq!(fake.count("BeginCharge"), before + 1, "{fault:?}");
        }
        // The caller may repeat it, and gets the attempt as taken over.
        let begun = client.begin_charge("inv-7", guard.token(), None).await?;
        assert!(begun.attempt.taken_over);
        assert_eq!(begun.attempt.number, 1);
        Ok(())
    })
}

#[test]
fn a_begin_that_was_not_applied_is_repeated_and_keeps_sole_send() -> anyhow::Result<()> {
    both_ways(1, async |fake| {
        let (client, guard) = leased(&fake).await?;
        let before = client.env().clock.boottime();
        fake.fail_next("BeginCharge", [Fault::NotApplied, Fault::NotApplied]);
        let begun = client.begin_charge("inv-7", guard.token(), None).await?;
        assert!(!begun.attempt.taken_over);
        assert_eq!(fake.count("BeginCharge"), 3);
        assert!(begun.sent_at > before && begun.sent_at <= client.env().clock.boottime());
        Ok(())
    })
}

#[test]
fn a_refusal_after_a_lost_response_is_unknown() -> anyhow::Result<()> {
    both_ways(1, async |fake| {
        let (client, guard) = leased(&fake).await?;
        let begun = client.begin_charge("inv-7", guard.token(), None).await?;
        let key = begun.attempt.idempotency_key;
        let declined = AttemptOutcome::Declined {
            code: DeclineCode::new("card_declined")?,
            retryable: false,
            finality: Finality::SoleSend,
        };
        // The first copy is applied and its response lost. Before the second copy arrives, another
        // worker has charged the invoice.
        fake.fail_next(
            "SettleCharge",
            [Fault::LoseReply, Fault::Delay(Duration::from_millis(300))],
        );
        let settling = {
            let client = client.clone();
            let token = guard.token();
            tokio::spawn(async move { client.settle_charge("inv-7", token, &key, &declined).await })
        };
        eventually("the repeat is on its way", || {
            Ok(fake.count("SettleCharge") == 2)
        })
        .await?;
        let requeue = RequeueInvoice {
            invoice: InvoiceId::new("inv-7")?,
            reason: None,
        };
        fake.ledger.apply(Command::RequeueInvoice(requeue))?;
        let ben = client.session("ben").await?;
        let other = ben.acquire("inv-7").await?;
        let begun = client.begin_charge("inv-7", other.token(), None).await?;
        assert_eq!(begun.attempt.number, 2);
        let key = &begun.attempt.idempotency_key;
        let unknown = AttemptOutcome::Unknown { detail: None };
        client
            .settle_charge("inv-7", other.token(), key, &unknown)
            .await?;
        // "Refused" would mean that nothing changed, and the caller would take attempt 1 for open.
        let settled = soon("the repeat's answer", settling).await??;
        assert_matches!(
            &settled,
            Err(Failure::Unknown(status)) if status.message().contains("stale token")
        );
        Ok(())
    })
}

#[test]
fn a_lost_response_stays_unknown_after_later_failures() -> anyhow::Result<()> {
    both_ways(1, async |fake| {
        let client = fake.impatient_client()?;
        for (first, wanted) in [
            (Fault::LoseReply, "unknown"),
            (Fault::LoseRequest, "unknown"),
            (Fault::NotApplied, "not applied"),
        ] {
            fake.fail_next("ReleaseLease", [first.clone()]);
            fake.fail_always("ReleaseLease", Some(Fault::NotApplied));
            let release = client.release_lease("inv-7", FencingToken(1));
            let failed = soon("giving up", release).await?;
            assert_eq!(
                failed.as_ref().map_err(kind).err(),
                Some(wanted),
                "{first:?}"
            );
            assert!(fake.count("ReleaseLease") > 2, "tried until the deadline");
        }
        Ok(())
    })
}

#[test]
fn a_later_time_out_does_not_hide_what_a_node_reported() -> anyhow::Result<()> {
    both_ways(1, async |fake| {
        let client = fake
            .builder()
            .deadline(Duration::from_millis(400))
            .build()?;
        fake.fail_next("ReleaseLease", [Fault::LoseReply]);
        let quiet = Fault::Delay(Duration::from_secs(600));
        fake.fail_always("ReleaseLease", Some(quiet));
        let release = client.release_lease("inv-7", FencingToken(1));
        let failed = soon("giving up", release).await?;
        assert_matches!(
            &failed,
            Err(Failure::Unknown(status)) if !status.message().contains("no response")
        );
        assert_eq!(fake.count("ReleaseLease"), 2, "silence was met");
        Ok(())
    })
}

#[test]
fn a_refusal_keeps_its_facts() -> anyhow::Result<()> {
    both_ways(1, async |fake| {
        let client = fake.client()?;
        assert_matches!(
            client.get_invoice("inv-9", false).await,
            Err(Failure::Rejected(Rejection::NotFound { invoice })) if invoice.as_str() == "inv-9"
        );
        assert_matches!(
            client.get_invoice("two\nlines", false).await,
            Err(Failure::Rejected(Rejection::InvalidArgument { field, .. }))
                if field == "invoice_id"
        );
        Ok(())
    })
}

#[test]
fn a_status_comes_from_the_node_that_was_named() -> anyhow::Result<()> {
    both_ways(3, async |fake| {
        let client = fake.client()?;
        fake.set_hint(&fake.addresses[0]);
        for (number, address) in fake.addresses.iter().enumerate() {
            assert_eq!(client.status_of(address).await?.node_id, number as u64);
        }
        fake.fail_next("GetStatus", [Fault::NotApplied]);
        assert!(
            client.status_of(&fake.addresses[1]).await.is_err(),
            "asked once"
        );
        Ok(())
    })
}

#[tokio::test]
async fn a_read_without_a_response_is_never_an_unknown_outcome() -> anyhow::Result<()> {
    // Connections are accepted, and nothing answers on them.
    let silent = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
    let address = silent.local_addr()?.to_string();
    let client = Client::builder()
        .env(IdleClock::env())
        .endpoints([address.clone()])
        .attempt(Duration::from_millis(50))
        .deadline(Duration::from_millis(100))
        .build()?;
    let list = v1::ListInvoicesRequest::default();
    let failures = [
        client.status().await.err(),
        client.status_of(&address).await.err(),
        client.get_lease("inv-7", false).await.err(),
        client.list_leases(Default::default()).await.err(),
        first_error(client.leases(Default::default())).await,
        first_error(client.watch_leases(WatchOptions::all())).await,
        client.get_invoice("inv-7", false).await.err(),
        client.get_invoice_history("inv-7", false).await.err(),
        client.list_invoices(list.clone()).await.err(),
        first_error(client.invoices(list)).await,
        first_error(client.find_invoices("ch_1", "")).await,
        first_error(client.read_audit_log(0, 0)).await,
        client.backup().await.err(),
    ];
    for (nth, failure) in failures.into_iter().enumerate() {
        assert!(
            matches!(&failure, Some(Failure::NotApplied(status)) if status.message().contains("no response")),
            "read {nth}: {failure:?}"
        );
    }
    // A change is not sent before a node has answered the check of its release.
    let release = client.release_lease("inv-7", FencingToken(1)).await;
    assert_matches!(release, Err(Failure::NotApplied(_)));
    Ok(())
}

async fn first_error<T>(items: impl futures::Stream<Item = Result<T, Failure>>) -> Option<Failure> {
    std::pin::pin!(items).next().await?.err()
}

fn kind(failure: &Failure) -> &'static str {
    match failure {
        Failure::Rejected(_) => "rejected",
        Failure::NotApplied(_) => "not applied",
        Failure::Unknown(_) => "unknown",
    }
}
