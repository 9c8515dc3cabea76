//! Pins the bytes of openraft's types, as released nodes store and send them. postcard is
//! positional, so a version of openraft that changes a field makes old data unreadable. If a test
//! here fails, keep the bytes, and convert through a type of our own.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;

use billing_core::Stamp;
use openraft::EntryPayload;
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, ConflictHint, SnapshotResponse,
    TransferLeaderError, TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
};
use serde::{Serialize, de::DeserializeOwned};

use crate::codec;
use crate::messages::{AppendAnswer, VoteMessage};
use crate::types::{
    Batch, Entry, LogId, Membership, Peer, Proposal, SnapshotMeta, TypeConfig, Vote, log_id_at,
};

/// `released` is in hex, with spaces between fields. Its first byte is the format.
#[track_caller]
fn check<T: Serialize + DeserializeOwned + Debug>(value: T, released: &str) {
    let released = released.replace(' ', "");
    let written = codec::encode("value", &value).expect("it can be encoded");
    assert_eq!(hex::encode(&written), released, "{value:?}");
    let read: T = codec::decode("value", &written).expect("it can be decoded");
    assert_eq!(format!("{read:?}"), format!("{value:?}"));
}

/// `030201`
fn leader() -> Vote {
    Vote::new_committed(3, 2)
}

/// `050400`
fn candidate() -> Vote {
    Vote::new(5, 4)
}

/// `0302ac02`
fn last() -> LogId {
    LogId::new(leader().leader_id, 300)
}

/// `010107`
fn earlier() -> LogId {
    log_id_at(7)
}

fn entry(payload: EntryPayload<Proposal, openraft::Membership<u64, Peer>>) -> Entry {
    Entry {
        log_id: last(),
        payload,
    }
}

/// In the middle of a change from voter 1 to voter 2.
fn members() -> openraft::Membership<u64, Peer> {
    let peer = Peer {
        raft: "r".to_owned(),
        client: "c".to_owned(),
    };
    let voters = vec![BTreeSet::from([1]), BTreeSet::from([2])];
    let nodes = BTreeMap::from([(1, peer.clone()), (2, peer)]);
    openraft::Membership::new(voters, nodes).expect("every voter has addresses")
}

const MEMBERS: &str = "02 0101 0102 02 01 0172 0163 02 0172 0163";

#[test]
fn stored_values_keep_their_bytes() {
    check(leader(), "04 030201");
    check(candidate(), "04 050400");
    check(last(), "04 0302ac02");
    check(entry(EntryPayload::Blank), "04 0302ac02 00");
    let batch = Proposal::new(Batch {
        stamp: Stamp::default(),
        commands: Vec::new(),
    });
    let normal = entry(EntryPayload::Normal(batch));
    check(normal, "04 0302ac02 01 05 0000000000");
    let change = entry(EntryPayload::Membership(members()));
    check(change, &format!("04 0302ac02 02 {MEMBERS}"));
    let meta = SnapshotMeta {
        last_log_id: Some(last()),
        last_membership: Membership::new(Some(earlier()), members()),
    };
    // The last byte is an empty snapshot id, which openraft still writes.
    check(meta, &format!("04 01 0302ac02 01 010107 {MEMBERS} 00"));
}

#[test]
fn replication_messages_keep_their_bytes() {
    let append = AppendEntriesRequest::<TypeConfig> {
        vote: leader(),
        prev_log_id: Some(earlier()),
        entries: vec![entry(EntryPayload::Blank)],
        leader_commit: Some(log_id_at(6)),
    };
    check(append, "04 030201 01 010107 01 0302ac02 00 01 010106");
    let answer = |result: AppendResult<TypeConfig>, bytes| check(AppendAnswer::from(result), bytes);
    answer(Ok(None), "04 00 00");
    answer(Ok(Some(last())), "04 00 01 0302ac02");
    let conflict = AppendError::Conflict {
        log_id: last(),
        hint: Some(ConflictHint::new(vec![earlier()])),
    };
    answer(Err(conflict), "04 01 00 0302ac02");
    let outvoted = AppendError::HigherVote(candidate());
    answer(Err(outvoted), "04 01 01 050400");
    check(SnapshotResponse::<TypeConfig>::new(leader()), "04 030201");
}

#[test]
fn election_messages_keep_their_bytes() {
    let mut request = VoteRequest::<TypeConfig>::new(candidate(), Some(last()));
    check(
        VoteMessage::from(request.clone()),
        "04 050400 01 0302ac02 00",
    );
    request.leadership_transfer_from = Some(leader());
    check(VoteMessage::from(request), "04 050400 01 0302ac02 01");
    let granted = VoteResponse::<TypeConfig>::new(candidate(), Some(last()), true);
    check(granted, "04 050400 01 01 0302ac02");

    let transfer = TransferLeaderRequest::<TypeConfig>::new(leader(), 4, Some(last()));
    check(transfer, "04 030201 04 01 0302ac02");
    let answer = check::<TransferLeaderResponse<TypeConfig>>;
    answer(Ok(()), "04 00");
    let changed = TransferLeaderError::VoteChanged {
        expected: leader(),
        actual: candidate(),
    };
    answer(Err(changed), "04 01 00 030201 050400");
    let behind = TransferLeaderError::LogNotFlushed {
        expected: Some(last()),
        actual: Some(earlier()),
    };
    answer(Err(behind), "04 01 01 01 0302ac02 01 010107");
}
