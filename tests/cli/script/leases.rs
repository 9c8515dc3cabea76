//! The answers about sessions and leases. The invoice id selects the answer.

use billing_testkit::fake::Responses;

use super::*;

fn keep_alive(_: &Node, request: v1::KeepAliveRequest) -> Result<v1::KeepAliveResponse, Status> {
    let v1::KeepAliveRequest { tag, session_id } = request;
    let session = v1::Session {
        session_id,
        holder: "ana".into(),
        ttl_ms: 1_000,
        expires_in_ms: 1_000,
    };
    let result = Some(v1::keep_alive_response::Result::Session(session));
    Ok(v1::KeepAliveResponse { tag, result })
}

fn watch(
    _: &Node,
    request: v1::WatchLeasesRequest,
) -> Result<Responses<v1::WatchLeasesResponse>, Status> {
    use v1::{
        LeaseEventKind::{Ended, Granted},
        watch_leases_response::Part,
    };
    let v1::WatchLeasesRequest {
        invoice_id,
        from_index,
    } = request;
    if (1..100).contains(&from_index) {
        return Err(refused(&Rejection::IndexPurged {
            requested: from_index,
            oldest: 100,
        }));
    }
    let next_index = if from_index == 0 { 4_712 } else { from_index };
    let event = |index, kind: v1::LeaseEventKind, id: &str, what: &str| v1::LeaseEvent {
        index,
        kind: kind.into(),
        invoice_id: id.to_owned(),
        token: TOKEN,
        holder: "ana@desk".into(),
        cluster_time_ms: index * 1_000,
        what: what.to_owned(),
    };
    let events = [
        event(4_713, Granted, "inv-7", "acquired"),
        event(4_720, Granted, "inv-8-rather-long", "acquired"),
        event(4_731, Ended, "inv-7", "released"),
    ];
    let wanted = events.into_iter().filter(move |event| {
        let watched = invoice_id.is_empty() || event.invoice_id == invoice_id;
        watched && event.index >= next_index
    });
    let parts = std::iter::once(Part::Progress(v1::WatchProgress { next_index }))
        .chain(wanted.map(Part::Event))
        .map(|part| Ok(v1::WatchLeasesResponse { part: Some(part) }));
    // The watch stays open without further events.
    Ok(stream::iter(parts).chain(stream::pending()).boxed())
}

pub(super) fn answer(answers: &mut Answers<Node>) {
    answers.unary(keep_alive);
    answers.server_streaming(watch);
    answers.unary(|_, _: v1::GetLeaseAgesRequest| Ok(v1::GetLeaseAgesResponse::default()));
    answers.unary(|_, request: v1::OpenSessionRequest| {
        let session = v1::Session {
            session_id: request.session_id,
            holder: request.holder,
            ttl_ms: request.ttl_ms,
            expires_in_ms: request.ttl_ms,
        };
        Ok(v1::OpenSessionResponse {
            session: Some(session),
        })
    });
    answers.unary(|_, _: v1::CloseSessionRequest| Ok(v1::CloseSessionResponse { was_open: true }));
    answers.unary(|_, request: v1::AcquireLeaseRequest| {
        scripted_error(&request.invoice_id)?;
        let mut lease = lease(&request.invoice_id);
        lease.expires_in_ms = request.ttl_ms;
        if !request.holder.is_empty() {
            lease.holder = request.holder;
        }
        let doubtful = request.invoice_id == "inv-doubt";
        let open_attempt = doubtful.then(|| attempt(&request.invoice_id, v1::AttemptState::Open));
        Ok(v1::AcquireLeaseResponse {
            lease: Some(lease),
            open_attempt: open_attempt.map(Box::new),
        })
    });
    answers.unary(|node, request: v1::ReleaseLeaseRequest| {
        if request.invoice_id.is_empty() && request.seq > 0 {
            if node.script.withdrawals_unanswered {
                return Err(outcome_unknown("the leader went away once more"));
            }
            return Ok(v1::ReleaseLeaseResponse { was_current: true });
        }
        scripted_error(&request.invoice_id)?;
        Ok(v1::ReleaseLeaseResponse {
            was_current: request.token == TOKEN,
        })
    });
    answers.unary(|_, request: v1::RenewLeaseRequest| {
        scripted_error(&request.invoice_id)?;
        let mut lease = lease(&request.invoice_id);
        lease.expires_in_ms = request.ttl_ms;
        Ok(v1::RenewLeaseResponse { lease: Some(lease) })
    });
    answers.unary(|_, request: v1::GetLeaseRequest| {
        let id = request.invoice_id;
        scripted_error(&id)?;
        Ok(v1::GetLeaseResponse {
            lease: (id != "inv-free").then(|| lease(&id)),
            applied_index: 4_711,
            watch_index: 4_712,
        })
    });
    answers.unary(|_, request: v1::ListLeasesRequest| {
        let held_by = |holder: &str, id| v1::Lease {
            holder: holder.into(),
            ..lease(id)
        };
        let all = match request.holder.as_str() {
            "nobody" => Vec::new(),
            "mallory" => vec![held_by("mal\u{1b}[2Jlory", "inv-9")],
            _ => vec![
                lease("inv-7"),
                held_by("ben@backoffice", "inv-8-rather-long"),
            ],
        };
        // Returns one row per page, so that `billingctl` has to read several pages.
        let first: usize = request.page_token.parse().unwrap_or(0);
        let next_page_token = if first + 1 < all.len() {
            (first + 1).to_string()
        } else {
            String::new()
        };
        Ok(v1::ListLeasesResponse {
            leases: all.into_iter().skip(first).take(1).collect(),
            next_page_token,
            applied_index: 4_711,
            watch_index: 4_712,
        })
    });
}
