//! How leases are acquired, given back, withdrawn and lost.

use std::{
    assert_matches,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use anyhow::Context;
use billing_client::{AcquireOptions, Failure, Loss, Rejection, SessionOptions};
use billing_env::RealClock;
use billing_types::{AcquireLease, Command, ForceRelease, Requester, Seq, WaitMs};

use crate::fake::{Fake, Fault, SECOND, both_ways, eventually, invoice, session_with_ttl, soon};

const TTL: Duration = Duration::from_secs(30);

#[test]
#[ignore = "long"]
fn threads_of_one_process_exclude_each_other() -> anyhow::Result<()> {
    contend_in_threads(false).context("over a Pipeline")?;
    contend_in_threads(true).context("with a call for each request")
}

/// Runs in real time: paused time would jump while the threads work.
fn contend_in_threads(unary_only: bool) -> anyhow::Result<()> {
    const THREADS: usize = 16;
    const ROUNDS: usize = 12;
    const INVOICES: usize = 3;
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()?;
    let fake = runtime.block_on(async { Fake::in_memory_with(Arc::new(RealClock::new()), 2) })?;
    let builder = fake.builder().unary_only(unary_only);
    let client = builder.attempt(TTL).deadline(2 * TTL).build()?;
    let options = SessionOptions::new("one process", TTL);
    let session = runtime.block_on(client.open_session(options))?;
    let inside: Arc<[AtomicUsize; INVOICES]> = Arc::default();
    let threads: Vec<_> = (0..THREADS)
        .map(|thread| {
            let session = session.clone();
            let inside = inside.clone();
            let handle = runtime.handle().clone();
            std::thread::spawn(move || -> anyhow::Result<Vec<u64>> {
                let mut tokens = Vec::new();
                for round in 0..ROUNDS {
                    let nth = (thread + round) % INVOICES;
                    let id = format!("inv-{nth}");
                    let options = AcquireOptions::wait(60 * SECOND);
                    let guard = handle.block_on(session.acquire(&id, options))?;
                    anyhow::ensure!(
                        inside[nth].fetch_add(1, Ordering::SeqCst) == 0,
                        "two threads hold inv-{nth}"
                    );
                    std::thread::yield_now();
                    inside[nth].fetch_sub(1, Ordering::SeqCst);
                    tokens.push(guard.token().0);
                    handle.block_on(guard.release())?;
                }
                Ok(tokens)
            })
        })
        .collect();
    let mut tokens = Vec::new();
    for thread in threads {
        tokens.extend(thread.join().expect("the thread did not panic")?);
    }
    let granted = tokens.len();
    tokens.sort_unstable();
    tokens.dedup();
    assert_eq!(
        (granted, tokens.len()),
        (THREADS * ROUNDS, THREADS * ROUNDS),
        "every grant has a token of its own"
    );
    Ok(())
}

#[test]
fn an_acquire_whose_response_is_lost_is_repeated_and_gets_the_same_lease() -> anyhow::Result<()> {
    both_ways(1, async |fake| {
        let session = fake.client()?.session("ana").await?;
        let first = session.acquire("inv-1").await?;
        for fault in [Fault::LoseReply, Fault::OutcomeUnknown, Fault::HangAfter] {
            fake.fail_next("AcquireLease", [fault.clone()]);
            let before = fake.ledger.read(|ledger| ledger.token_last());
            let guard = soon("the repeat", session.acquire("inv-2")).await??;
            assert_eq!(guard.token().0, before.0 + 1, "{fault:?}: granted once");
            guard.release().await?;
        }
        assert!(first.is_valid());
        Ok(())
    })
}

#[test]
fn an_acquire_without_a_response_is_withdrawn() -> anyhow::Result<()> {
    both_ways(1, async |fake| {
        let client = fake.impatient_client()?;
        let session = client.session("ana").await?;
        fake.fail_always("AcquireLease", Some(Fault::HangAfter));
        let lost = session.acquire("inv-7").await;
        assert_matches!(lost, Err(Failure::Unknown(_)));
        fake.fail_always("AcquireLease", None);
        // Without the withdrawal the lease would stand as long as its session.
        fake.until_free("inv-7").await?;
        assert_eq!(fake.count("ReleaseLeases"), 1);
        soon("the invoice is free", session.acquire("inv-7"))
            .await??
            .release()
            .await?;
        Ok(())
    })
}

#[test]
fn a_process_that_exits_can_wait_until_a_lost_acquire_is_withdrawn() -> anyhow::Result<()> {
    both_ways(1, async |fake| {
        let client = fake.impatient_client()?;
        assert!(client.given_back(SECOND).await, "nothing was lost yet");
        let lose_one = async || {
            fake.fail_always("AcquireLease", Some(Fault::HangAfter));
            let options = AcquireOptions::default().ttl(TTL);
            let lost = client.acquire("inv-7", "ana", options).await;
            assert_matches!(lost, Err(Failure::Unknown(_)));
        };
        lose_one().await;
        assert!(client.given_back(10 * SECOND).await);
        assert!(fake.lease("inv-7")?.is_none());
        // It also learns when the withdrawal failed.
        fake.fail_always("ReleaseLease", Some(Fault::LoseRequest));
        lose_one().await;
        assert!(!client.given_back(10 * SECOND).await);
        assert!(fake.lease("inv-7")?.is_some());
        Ok(())
    })
}

#[test]
fn a_withdrawn_request_is_refused_when_it_arrives_late() -> anyhow::Result<()> {
    both_ways(1, async |fake| {
        let client = fake.impatient_client()?;
        let session = client.session("ana").await?;
        // Arrives after the client has withdrawn it.
        fake.fail_next(
            "AcquireLease",
            [Fault::Delay(Duration::from_millis(900)), Fault::LoseRequest],
        );
        fake.fail_always("AcquireLease", Some(Fault::LoseRequest));
        let lost = session.acquire("inv-7").await;
        assert_matches!(lost, Err(Failure::Unknown(_)));
        eventually("withdrawn", || Ok(fake.count("ReleaseLeases") == 1)).await?;
        let late = AcquireLease {
            invoice: "inv-7".parse()?,
            requester: Requester::Session {
                session: session.id(),
                seq: Seq::FIRST,
                done_below: 1,
                ttl: None,
            },
            wait: WaitMs::new(0)?,
        };
        eventually("the withdrawal is in the ledger", || {
            let refused = fake.ledger.apply(Command::AcquireLease(late.clone()));
            Ok(matches!(refused, Err(Rejection::LeaseEnded { .. })))
        })
        .await?;
        assert_eq!(fake.lease("inv-7")?, None);
        Ok(())
    })
}

#[test]
fn a_dropped_acquire_leaves_the_queue() -> anyhow::Result<()> {
    both_ways(1, async |fake| {
        let client = fake.client()?;
        let ana = client.session("ana").await?;
        let ben = client.session("ben").await?;
        let held = ana.acquire("inv-7").await?;
        {
            let waiting = ben.acquire_with("inv-7", AcquireOptions::wait(60 * SECOND));
            tokio::pin!(waiting);
            let joined = fake.until_waiting("inv-7", 1);
            tokio::select! {
                granted = &mut waiting => anyhow::bail!("while ana holds it: {granted:?}"),
                joined = joined => joined?,
            }
        }
        // The node may not notice that the call has ended, so the client withdraws the request too.
        eventually("withdrawn", || Ok(fake.count("ReleaseLeases") == 1)).await?;
        fake.until_waiting("inv-7", 0).await?;
        held.release().await?;
        let cyn = client.session("cyn").await?;
        assert!(
            cyn.try_acquire("inv-7").await?.is_some(),
            "nobody got it whom nobody waits for"
        );
        Ok(())
    })
}

#[test]
fn a_waiting_acquire_survives_a_broken_connection() -> anyhow::Result<()> {
    both_ways(2, async |fake| {
        let client = fake.client()?;
        let ana = client.session("ana").await?;
        let ben = client.session("ben").await?;
        let held = ana.acquire("inv-7").await?;
        fake.fail_next("AcquireLease", [Fault::LoseWaiter]);
        let waiting = tokio::spawn(async move {
            ben.acquire_with("inv-7", AcquireOptions::wait(60 * SECOND))
                .await
        });
        // The first request, its repeat (refused, since the node withdrew it), and a new one that
        // waits.
        eventually("asked anew", || Ok(fake.count("AcquireLease") == 4)).await?;
        fake.until_waiting("inv-7", 1).await?;
        held.release().await?;
        let guard = soon("ben's turn", waiting).await???;
        assert_eq!(guard.holder(), "ben");
        Ok(())
    })
}

#[test]
fn a_refusal_names_the_holder_of_the_lease() -> anyhow::Result<()> {
    both_ways(1, async |fake| {
        let client = fake.client()?;
        let ana = client.session("ana").await?;
        let ben = client.session("ben").await?;
        let held = ana.acquire("inv-7").await?;
        assert_matches!(
            ben.acquire("inv-7").await,
            Err(Failure::Rejected(Rejection::HeldByOther { holder, expires_in_ms, .. }))
                if holder.as_str() == "ana" && (5_000..=10_000).contains(&expires_in_ms)
        );
        assert!(ben.try_acquire("inv-7").await?.is_none());
        assert!(
            ana.try_acquire("inv-7").await?.is_none(),
            "another thread of the same process is somebody else"
        );
        let read = client.get_lease("inv-7", false).await?;
        assert_eq!(read.map(|lease| lease.token), Some(held.token().0));
        Ok(())
    })
}

#[test]
fn a_dropped_guard_gives_its_lease_back_and_a_settled_one_makes_no_call() -> anyhow::Result<()> {
    both_ways(1, async |fake| {
        let session = fake.client()?.session("ana").await?;
        drop(session.acquire("inv-7").await?);
        fake.until_free("inv-7").await?;
        assert_eq!(fake.count("ReleaseLeases"), 1);

        let settled = session.acquire("inv-8").await?;
        settled.settled();
        // Leases are given back in order, so a call for inv-8 would come before that for inv-9.
        drop(session.acquire("inv-9").await?);
        fake.until_free("inv-9").await?;
        assert_eq!(fake.count("ReleaseLeases"), 2);
        assert!(fake.lease("inv-8")?.is_some());
        Ok(())
    })
}

#[test]
fn a_failed_release_is_repeated_in_the_background() -> anyhow::Result<()> {
    both_ways(1, async |fake| {
        let client = fake
            .builder()
            .attempt(Duration::from_millis(250))
            .deadline(Duration::from_millis(500))
            .build()?;
        let session = client.session("ana").await?;
        let dropped = session.acquire("inv-1").await?;
        let released = session.acquire("inv-2").await?;
        // This also fails each item of a batch, in which the background gives leases back.
        fake.fail_always("ReleaseLease", Some(Fault::NotApplied));
        drop(dropped);
        let failed = released.release().await;
        assert_matches!(failed, Err(Failure::NotApplied(_)));
        eventually("tried more than once", || {
            Ok(fake.count("ReleaseLeases") > 2)
        })
        .await?;
        assert!(fake.lease("inv-1")?.is_some() && fake.lease("inv-2")?.is_some());
        fake.fail_always("ReleaseLease", None);
        fake.until_free("inv-1").await?;
        fake.until_free("inv-2").await
    })
}

#[test]
fn a_lease_with_its_own_ttl_counts_from_its_last_renewal_request() -> anyhow::Result<()> {
    both_ways(1, async |fake| {
        let (client, laptop) = fake.laptop_client()?;
        let session = session_with_ttl(&client, 300 * SECOND).await?;
        let before = client.env().clock.boottime();
        let guard = session
            .acquire("inv-7", AcquireOptions::default().ttl(10 * SECOND))
            .await?;
        // 10 s minus twice 1 % minus 100 ms, counted from before the request.
        assert!(guard.valid_until() >= before + Duration::from_millis(9_700));
        assert!(guard.remaining() <= Duration::from_millis(9_700));
        let renewed_at = client.env().clock.boottime();
        let until = guard.renew(20 * SECOND).await?;
        assert!(
            until >= renewed_at + Duration::from_millis(19_500) && until == guard.valid_until()
        );
        fake.fail_next("RenewLease", [Fault::NotApplied, Fault::LoseReply]);
        guard.renew(20 * SECOND).await?;
        laptop.sleep_through(20 * SECOND);
        assert_eq!(
            guard.loss(),
            Some(Loss::Expired),
            "the stuck thread's lease"
        );
        assert!(session.is_valid(), "the process is well");
        assert_eq!(soon("the signal", guard.lost()).await?, Loss::Expired);
        let before = fake.count("RenewLease");
        assert!(guard.renew(20 * SECOND).await.is_err(), "lost is lost");
        assert_eq!(fake.count("RenewLease"), before, "not even asked");
        Ok(())
    })
}

#[test]
fn a_lease_granted_after_a_wait_is_renewed_before_the_caller_gets_it() -> anyhow::Result<()> {
    both_ways(1, async |fake| {
        let client = fake.client()?;
        let ana = client.session("ana").await?;
        let ben = client.session("ben").await?;
        let held = ana.acquire("inv-7").await?;
        let waiting = tokio::spawn(async move {
            ben.acquire_with("inv-7", AcquireOptions::wait(60 * SECOND).ttl(2 * SECOND))
                .await
        });
        fake.until_waiting("inv-7", 1).await?;
        client.env().clock.sleep(Duration::from_millis(1_200)).await;
        held.release().await?;
        let guard = soon("ben's turn", waiting).await???;
        // Counted from the request, less than 0.7 s would be left.
        assert!(
            guard.remaining() > Duration::from_millis(1_400),
            "{:?}",
            guard.remaining()
        );
        assert_eq!(fake.count("RenewLease"), 1);
        Ok(())
    })
}

#[test]
fn a_lease_that_an_operator_ended_is_lost_at_its_renewal() -> anyhow::Result<()> {
    both_ways(1, async |fake| {
        let session = fake.client()?.session("ana").await?;
        let guard = session
            .acquire_with("inv-7", AcquireOptions::default().ttl(10 * SECOND))
            .await?;
        fake.ledger.apply(Command::ForceRelease(ForceRelease {
            invoice: "inv-7".parse()?,
            reason: "stuck".parse()?,
        }))?;
        let refused = guard.renew(10 * SECOND).await;
        assert_matches!(refused, Err(Failure::Rejected(_)));
        assert_matches!(guard.loss(), Some(Loss::Ended(_)));
        assert!(session.is_valid());
        Ok(())
    })
}

#[test]
fn a_holder_learns_of_a_forced_release_within_a_third_of_the_ttl() -> anyhow::Result<()> {
    const TTL: Duration = Duration::from_secs(3);
    both_ways(1, async |fake| {
        let client = fake.client()?;
        let session = session_with_ttl(&client, TTL).await?;
        let kept = session.acquire("inv-6", AcquireOptions::default()).await?;
        for has_session in [true, false] {
            let options = AcquireOptions::default();
            let guard = if has_session {
                session.acquire("inv-7", options).await?
            } else {
                client.acquire("inv-7", "ana", options.ttl(TTL)).await?
            };
            let early = tokio::time::timeout(TTL / 2, guard.lost()).await;
            assert!(early.is_err(), "{early:?}");
            fake.ledger.apply(Command::ForceRelease(ForceRelease {
                invoice: "inv-7".parse()?,
                reason: "stuck".parse()?,
            }))?;
            let loss = tokio::time::timeout(TTL / 3, guard.lost()).await?;
            assert_matches!(loss, Loss::Ended(Rejection::LeaseEnded { .. }));
            assert!(!guard.is_valid() && kept.is_valid());
        }
        Ok(())
    })
}

#[test]
fn a_lease_without_a_session_is_withdrawn_after_a_lost_response() -> anyhow::Result<()> {
    both_ways(1, async |fake| {
        let client = fake.impatient_client()?;
        let options = AcquireOptions::default().ttl(30 * SECOND);
        fake.fail_next("AcquireLease", [Fault::LoseReply]);
        let guard = client.acquire("inv-7", "script", options).await?;
        assert_eq!(
            (guard.holder(), guard.token().0),
            ("script", fake.ledger.read(|ledger| ledger.token_last()).0)
        );
        guard.renew(60 * SECOND).await?;
        assert!(guard.remaining() > 50 * SECOND);
        assert!(guard.release().await?, "it was current");

        drop(client.acquire("inv-8", "script", options).await?);
        fake.until_free("inv-8").await?;

        fake.fail_always("AcquireLease", Some(Fault::HangAfter));
        let lost = client.acquire("inv-9", "script", options).await;
        assert_matches!(lost, Err(Failure::Unknown(_)));
        fake.until_free("inv-9").await
    })
}

#[test]
fn a_claim_leases_due_invoices_and_is_withdrawn_as_a_whole_after_a_lost_response()
-> anyhow::Result<()> {
    both_ways(1, async |fake| {
        let client = fake.impatient_client()?;
        let invoices = (0..10).map(|nth| invoice(&format!("inv-{nth}")));
        client.submit_invoices(invoices, |_| {}).await?;
        let session = client.session("ana").await?;

        fake.fail_next("ClaimInvoices", [Fault::LoseReply]);
        let claimed = session.claim(4).await?;
        let guards = claimed.invoices.iter().map(|claimed| &claimed.guard);
        assert!(guards.clone().all(|guard| guard.is_valid()));
        assert_eq!(
            guards.map(|guard| guard.invoice_id()).collect::<Vec<_>>(),
            ["inv-0", "inv-1", "inv-2", "inv-3"],
            "claimed once, in order of submission"
        );

        fake.fail_always("ClaimInvoices", Some(Fault::HangAfter));
        let lost = session.claim(6).await;
        assert_matches!(lost, Err(Failure::Unknown(_)));
        fake.fail_always("ClaimInvoices", None);
        for nth in 4..10 {
            fake.until_free(&format!("inv-{nth}")).await?;
        }
        assert_eq!(session.claim(10).await?.invoices.len(), 6);
        Ok(())
    })
}
