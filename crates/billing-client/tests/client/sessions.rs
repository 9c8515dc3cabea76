//! How long a session stays valid, and how it ends.

use std::assert_matches;
use std::time::Duration;

use billing_client::{AcquireOptions, Failure, Loss, Rejection, SessionOptions};
use billing_types::{CloseSession, Command};

use crate::fake::{Fault, SECOND, both_ways, eventually, session_with_ttl, soon};

#[test]
fn a_session_outlives_its_ttl_while_keep_alives_arrive() -> anyhow::Result<()> {
    both_ways(2, async |fake| {
        let client = fake.client()?;
        let session = session_with_ttl(&client, SECOND).await?;
        let guard = session.acquire("inv-7", AcquireOptions::default()).await?;
        // Every second keep-alive fails.
        let faults = [
            Fault::LoseReply,
            Fault::Delay(Duration::from_millis(50)),
            Fault::NotApplied,
            Fault::LoseRequest,
        ];
        fake.fail_next("KeepAlive", faults);
        client.env().clock.sleep(Duration::from_millis(2_500)).await;
        assert!(guard.is_valid() && session.is_valid());
        assert!(guard.remaining() > Duration::ZERO && guard.remaining() < SECOND);
        assert_eq!(
            fake.lease("inv-7")?.map(|lease| lease.token),
            Some(guard.token())
        );
        Ok(())
    })
}

#[test]
fn without_keep_alives_the_guard_is_lost_before_the_cluster_grants_the_lease_again()
-> anyhow::Result<()> {
    for fault in [Fault::Hang, Fault::LoseRequest, Fault::NotApplied] {
        both_ways(1, async |fake| {
            let client = fake.client()?;
            let session = session_with_ttl(&client, SECOND).await?;
            let guard = session.acquire("inv-7", AcquireOptions::default()).await?;
            fake.fail_always("KeepAlive", Some(fault.clone()));
            let loss = soon("the loss", guard.lost()).await?;
            assert_eq!(loss, Loss::Expired, "{fault:?}");
            assert!(!guard.is_valid() && guard.remaining().is_zero() && !session.is_valid());
            let lease = fake.lease("inv-7")?;
            assert_eq!(
                lease.map(|lease| lease.token),
                Some(guard.token()),
                "{fault:?}: nobody else has it yet"
            );
            fake.fail_always("KeepAlive", None);
            fake.until_free("inv-7").await?;
            assert!(!guard.is_valid(), "{fault:?}: never revived");
            Ok(())
        })?;
    }
    Ok(())
}

#[test]
fn after_a_suspend_the_session_is_lost_at_once_and_a_new_one_can_be_opened() -> anyhow::Result<()> {
    both_ways(1, async |fake| {
        let (client, laptop) = fake.laptop_client()?;
        let session = client.session("ana").await?;
        let guard = session.acquire("inv-7").await?;
        let lost = guard.lost();
        tokio::pin!(lost);
        assert!(guard.is_valid());
        // Suspended for an hour: no timer has moved, no packet was sent.
        laptop.sleep_through(3_600 * SECOND);
        assert!(!guard.is_valid());
        assert_eq!(soon("the signal", lost).await?, Loss::Expired);
        let refused = session.acquire("inv-8").await;
        assert_matches!(refused, Err(Failure::NotApplied(_)));
        assert_eq!(fake.lease("inv-8")?, None, "not even asked");

        let anew = client.session("ana").await?;
        assert_ne!(anew.id(), session.id());
        assert!(anew.acquire("inv-8").await?.is_valid());
        Ok(())
    })
}

#[test]
fn a_session_that_the_cluster_ended_is_lost_with_its_reason() -> anyhow::Result<()> {
    both_ways(1, async |fake| {
        let session = session_with_ttl(&fake.client()?, SECOND).await?;
        let guard = session.acquire("inv-7", AcquireOptions::default()).await?;
        fake.ledger.apply(Command::CloseSession(CloseSession {
            session: session.id(),
        }))?;
        let ended = Loss::Ended(Rejection::SessionEnded {
            session: session.id(),
        });
        assert_eq!(soon("the next beat", guard.lost()).await?, ended);
        assert_eq!(session.lost().await, ended);
        let refused = session.acquire("inv-8", AcquireOptions::default()).await;
        assert_matches!(
            refused,
            Err(Failure::Rejected(Rejection::SessionEnded { .. }))
        );
        Ok(())
    })
}

#[test]
fn any_refusal_can_report_the_end_of_the_session() -> anyhow::Result<()> {
    both_ways(1, async |fake| {
        let session = fake.client()?.session("ana").await?;
        fake.ledger.apply(Command::CloseSession(CloseSession {
            session: session.id(),
        }))?;
        assert!(session.is_valid(), "nobody has told it");
        assert!(session.acquire("inv-7").await.is_err());
        assert!(!session.is_valid());
        Ok(())
    })
}

#[test]
fn closing_a_session_ends_all_its_leases() -> anyhow::Result<()> {
    both_ways(1, async |fake| {
        let session = fake.client()?.session("ana").await?;
        let guard = session.acquire("inv-7").await?;
        fake.fail_next("CloseSession", [Fault::LoseReply]);
        assert!(!session.close().await?, "its repeat found it closed");
        assert_eq!(guard.loss(), Some(Loss::GivenUp));
        assert_eq!(fake.lease("inv-7")?, None);
        drop((guard, session));
        Ok(())
    })
}

#[test]
fn dropping_the_last_handle_closes_the_session() -> anyhow::Result<()> {
    both_ways(1, async |fake| {
        let session = fake.client()?.session("ana").await?;
        let clone = session.clone();
        let guard = session.acquire("inv-7").await?;
        drop((session, clone));
        assert!(guard.is_valid(), "a guard is a handle");
        assert_eq!(fake.count("CloseSession"), 0);
        drop(guard);
        eventually("closed", || Ok(fake.count("CloseSession") == 1)).await?;
        fake.until_free("inv-7").await
    })
}

#[test]
fn a_repeated_open_counts_the_time_that_the_cluster_has_left() -> anyhow::Result<()> {
    both_ways(1, async |fake| {
        let client = fake.client()?;
        let before = client.env().clock.boottime();
        fake.fail_next("OpenSession", [Fault::LoseReply, Fault::NotApplied]);
        let session = session_with_ttl(&client, 10 * SECOND).await?;
        assert_eq!(fake.count("OpenSession"), 3);
        assert!(session.valid_until() >= before + Duration::from_millis(9_700));
        assert!(
            session.valid_until() <= client.env().clock.boottime() + Duration::from_millis(9_700)
        );
        Ok(())
    })
}

#[test]
fn a_session_out_of_bounds_is_refused_with_the_field() -> anyhow::Result<()> {
    both_ways(1, async |fake| {
        let client = fake.client()?;
        for (holder, ttl, wanted) in [
            ("", SECOND, "holder"),
            ("ana", SECOND / 2, "ttl_ms"),
            ("ana", 301 * SECOND, "ttl_ms"),
        ] {
            match client.open_session(SessionOptions::new(holder, ttl)).await {
                Err(Failure::Rejected(Rejection::InvalidArgument { field, .. })) => {
                    assert_eq!(field, wanted)
                }
                other => panic!("{other:?}"),
            }
        }
        Ok(())
    })
}
