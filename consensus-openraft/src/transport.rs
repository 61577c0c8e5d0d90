//! The messages between the nodes. Each received message is validated, because openraft relies on much of it.

use bytes::Bytes;
use openraft::raft::{AppendEntriesRequest, VoteRequest, VoteResponse};
use prost::{Message as _, Oneof};
use quorate_consensus::ids::{Epoch, LogIndex, NodeId};
use quorate_consensus_kit::log::Entry as KitEntry;

use crate::{
    config::MAX_ENTRY_BYTES,
    types::{
        Entry, EntryId, TypeConfig, entry_id, epoch_of, from_kit_entry, index_of, index_or_zero, node_of,
        raft_id, to_kit_entry,
    },
    vote::{LeaderId, Vote},
};

pub(crate) type AppendEntries = AppendEntriesRequest<TypeConfig>;

pub(crate) enum Request {
    AppendEntries(AppendEntries),
    Vote(VoteRequest<TypeConfig>),
    /// Requests a pre-vote for the sender, whose last entry this is.
    PreVote(Option<EntryId>),
    /// A commit index that a quorum has confirmed, from the leader.
    ReadIndex,
    /// Ends the term of the sender, which steps down as its leader. With `campaign` the receiver becomes a candidate.
    EndTerm {
        term: u64,
        campaign: bool,
    },
    /// An entry that the receiver has acknowledged to the sender as leader of the term, and that its log does not contain any more.
    ReportLostEntry {
        term: u64,
        index: LogIndex,
    },
}

pub(crate) enum Response {
    AppendEntries(AppendEntriesResponse),
    Vote(VoteResponse<TypeConfig>),
    PreVote(bool),
    ReadIndex(Result<LogIndex, String>),
    TermEnded,
}

/// The result of AppendEntries. Unlike openraft's, it does not repeat the entry ids of the request.
#[derive(Debug)]
pub(crate) enum AppendEntriesResponse {
    Success,
    /// The log matches the leader's up to this entry, which may be before the last one of the request.
    PartialSuccess(Option<EntryId>),
    /// The log does not contain the entry before those of the request.
    Conflict,
    HigherVote(Vote),
}

pub(crate) enum Message {
    Request(Request),
    Response(Response),
}

#[derive(Clone, PartialEq, prost::Message)]
struct WireVote {
    #[prost(uint64, tag = "1")]
    term: u64,
    #[prost(uint64, optional, tag = "2")]
    voted_for: Option<u64>,
    #[prost(bool, tag = "3")]
    committed: bool,
}

/// The index counts from 1, as in the port. 0 is before the first entry.
#[derive(Clone, PartialEq, prost::Message)]
struct WireEntryId {
    #[prost(uint64, tag = "1")]
    epoch: u64,
    #[prost(uint64, tag = "2")]
    index: u64,
}

#[derive(Clone, PartialEq, prost::Message)]
struct WireEntry {
    #[prost(uint64, tag = "1")]
    epoch: u64,
    #[prost(uint64, tag = "2")]
    index: u64,
    #[prost(uint32, tag = "3")]
    kind: u32,
    #[prost(bytes = "bytes", tag = "4")]
    data: Bytes,
}

#[derive(Clone, PartialEq, prost::Message)]
struct WireAppendRequest {
    #[prost(message, optional, tag = "1")]
    vote: Option<WireVote>,
    #[prost(message, optional, tag = "2")]
    previous: Option<WireEntryId>,
    #[prost(message, repeated, tag = "3")]
    entries: Vec<WireEntry>,
    #[prost(message, optional, tag = "4")]
    committed: Option<WireEntryId>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct WireAppendResponse {
    /// 1 success, 2 success up to `matching`, 3 conflict at `previous`, 4 a higher `vote`.
    #[prost(uint32, tag = "1")]
    kind: u32,
    #[prost(message, optional, tag = "2")]
    matching: Option<WireEntryId>,
    #[prost(message, optional, tag = "3")]
    vote: Option<WireVote>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct WireVoteMessage {
    #[prost(message, optional, tag = "1")]
    vote: Option<WireVote>,
    #[prost(message, optional, tag = "2")]
    last: Option<WireEntryId>,
    #[prost(bool, tag = "3")]
    granted: bool,
}

#[derive(Clone, PartialEq, prost::Message)]
struct WireTermMessage {
    #[prost(uint64, tag = "1")]
    term: u64,
    #[prost(bool, tag = "2")]
    campaign: bool,
    #[prost(uint64, tag = "3")]
    index: u64,
}

#[derive(Clone, PartialEq, prost::Message)]
struct WireReadIndex {
    #[prost(uint64, tag = "1")]
    index: u64,
    #[prost(string, tag = "2")]
    problem: String,
}

#[derive(Clone, PartialEq, prost::Message)]
struct WireEmpty {}

#[derive(Clone, PartialEq, prost::Message)]
struct WireMessage {
    #[prost(uint64, tag = "1")]
    id: u64,
    #[prost(oneof = "WireContent", tags = "2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12")]
    content: Option<WireContent>,
}

#[derive(Clone, PartialEq, Oneof)]
enum WireContent {
    #[prost(message, tag = "2")]
    AppendRequest(WireAppendRequest),
    #[prost(message, tag = "3")]
    AppendResponse(WireAppendResponse),
    #[prost(message, tag = "4")]
    VoteRequest(WireVoteMessage),
    #[prost(message, tag = "5")]
    VoteResponse(WireVoteMessage),
    #[prost(message, tag = "6")]
    PreVoteRequest(WireEntryId),
    #[prost(bool, tag = "7")]
    PreVoteResponse(bool),
    #[prost(message, tag = "8")]
    ReadIndexRequest(WireEmpty),
    #[prost(message, tag = "9")]
    ReadIndexResponse(WireReadIndex),
    #[prost(message, tag = "10")]
    EndTerm(WireTermMessage),
    #[prost(message, tag = "11")]
    ReportLostEntry(WireTermMessage),
    #[prost(message, tag = "12")]
    TermEnded(WireEmpty),
}

impl WireVote {
    fn of(vote: &Vote) -> Self {
        Self { term: vote.leader_id.term, voted_for: vote.leader_id.voted_for(), committed: vote.committed }
    }

    fn read(self) -> Option<Vote> {
        let is_valid = self.voted_for.is_none_or(|voted_for| node_of(voted_for).is_some());
        let leader_id = LeaderId::of(self.term, self.voted_for);
        is_valid.then_some(Vote { leader_id, committed: self.committed })
    }
}

impl WireEntryId {
    fn of(id: Option<&EntryId>) -> Self {
        Self { epoch: id.map_or(0, |id| epoch_of(id).0), index: index_or_zero(id).0 }
    }

    fn read(self) -> Option<EntryId> {
        entry_id(Epoch(self.epoch), LogIndex(self.index))
    }
}

impl WireEntry {
    fn of(entry: &Entry) -> Self {
        let KitEntry { index, epoch, kind, data } = to_kit_entry(entry);
        Self { epoch: epoch.0, index: index.0, kind: u32::from(kind), data }
    }

    fn read(self) -> Option<Entry> {
        let kind = u8::try_from(self.kind).ok()?;
        let entry = KitEntry { index: LogIndex(self.index), epoch: Epoch(self.epoch), kind, data: self.data };
        from_kit_entry(entry).filter(|entry| to_kit_entry(entry).data.len() <= MAX_ENTRY_BYTES)
    }
}

/// Encodes a message. A response has the `id` of its request.
pub(crate) fn encode(id: u64, message: &Message) -> Bytes {
    let content = match message {
        Message::Request(request) => encode_request(request),
        Message::Response(response) => encode_response(response),
    };
    WireMessage { id, content: Some(content) }.encode_to_vec().into()
}

fn encode_request(request: &Request) -> WireContent {
    match request {
        Request::AppendEntries(append) => WireContent::AppendRequest(WireAppendRequest {
            vote: Some(WireVote::of(&append.vote)),
            previous: Some(WireEntryId::of(append.prev_log_id.as_ref())),
            entries: append.entries.iter().map(WireEntry::of).collect(),
            committed: Some(WireEntryId::of(append.leader_commit.as_ref())),
        }),
        Request::Vote(vote) => WireContent::VoteRequest(WireVoteMessage {
            vote: Some(WireVote::of(&vote.vote)),
            last: Some(WireEntryId::of(vote.last_log_id.as_ref())),
            granted: false,
        }),
        Request::PreVote(last) => WireContent::PreVoteRequest(WireEntryId::of(last.as_ref())),
        Request::ReadIndex => WireContent::ReadIndexRequest(WireEmpty {}),
        Request::EndTerm { term, campaign } => {
            WireContent::EndTerm(WireTermMessage { term: *term, campaign: *campaign, index: 0 })
        }
        Request::ReportLostEntry { term, index } => {
            WireContent::ReportLostEntry(WireTermMessage { term: *term, campaign: false, index: index.0 })
        }
    }
}

fn encode_response(response: &Response) -> WireContent {
    match response {
        Response::AppendEntries(response) => {
            let (kind, matching, vote) = match response {
                AppendEntriesResponse::Success => (1, None, None),
                AppendEntriesResponse::PartialSuccess(matching) => (2, matching.as_ref(), None),
                AppendEntriesResponse::Conflict => (3, None, None),
                AppendEntriesResponse::HigherVote(vote) => (4, None, Some(WireVote::of(vote))),
            };
            let matching = Some(WireEntryId::of(matching));
            WireContent::AppendResponse(WireAppendResponse { kind, matching, vote })
        }
        Response::Vote(response) => WireContent::VoteResponse(WireVoteMessage {
            vote: Some(WireVote::of(&response.vote)),
            last: Some(WireEntryId::of(response.last_log_id.as_ref())),
            granted: response.vote_granted,
        }),
        Response::PreVote(granted) => WireContent::PreVoteResponse(*granted),
        Response::ReadIndex(read) => WireContent::ReadIndexResponse(match read {
            Ok(index) => WireReadIndex { index: index.0, problem: String::new() },
            Err(problem) => WireReadIndex { index: 0, problem: problem.clone() },
        }),
        Response::TermEnded => WireContent::TermEnded(WireEmpty {}),
    }
}

/// Decodes a message of `from` and its id. Returns `None` if it is malformed.
pub(crate) fn decode(body: Bytes, from: NodeId) -> Option<(u64, Message)> {
    let WireMessage { id, content } = WireMessage::decode(body).ok()?;
    let content = content?;
    let message = match content {
        WireContent::AppendRequest(_)
        | WireContent::VoteRequest(_)
        | WireContent::PreVoteRequest(_)
        | WireContent::ReadIndexRequest(_)
        | WireContent::EndTerm(_)
        | WireContent::ReportLostEntry(_) => Message::Request(read_request(content, from)?),
        _ => Message::Response(read_response(content)?),
    };
    Some((id, message))
}

fn read_request(content: WireContent, from: NodeId) -> Option<Request> {
    Some(match content {
        WireContent::AppendRequest(append) => Request::AppendEntries(read_append_request(append, from)?),
        WireContent::VoteRequest(WireVoteMessage { vote, last, .. }) => {
            let vote = vote?.read().filter(|vote| !vote.committed && is_candidate(from, vote))?;
            Request::Vote(VoteRequest::new(vote, last?.read()))
        }
        WireContent::PreVoteRequest(last) => Request::PreVote(last.read()),
        WireContent::ReadIndexRequest(_) => Request::ReadIndex,
        WireContent::EndTerm(WireTermMessage { term, campaign, .. }) => Request::EndTerm { term, campaign },
        WireContent::ReportLostEntry(WireTermMessage { term, index, .. }) => {
            Request::ReportLostEntry { term, index: LogIndex(index) }
        }
        _ => return None,
    })
}

fn read_response(content: WireContent) -> Option<Response> {
    Some(match content {
        WireContent::AppendResponse(response) => Response::AppendEntries(read_append_response(response)?),
        WireContent::VoteResponse(WireVoteMessage { vote, last, granted }) => Response::Vote(VoteResponse {
            vote: vote?.read()?,
            vote_granted: granted,
            last_log_id: last?.read(),
        }),
        WireContent::PreVoteResponse(granted) => Response::PreVote(granted),
        WireContent::ReadIndexResponse(WireReadIndex { index, problem }) => {
            Response::ReadIndex(if problem.is_empty() { Ok(LogIndex(index)) } else { Err(problem) })
        }
        WireContent::TermEnded(_) => Response::TermEnded,
        _ => return None,
    })
}

fn is_candidate(node: NodeId, vote: &Vote) -> bool {
    vote.leader_id.term > 0 && vote.leader_id.voted_for() == Some(raft_id(node))
}

/// Returns `None` unless the entries are consecutive, their epochs never decrease, and the sender is the leader of the term.
fn read_append_request(wire: WireAppendRequest, from: NodeId) -> Option<AppendEntries> {
    let vote = wire.vote?.read().filter(|vote| vote.committed && is_candidate(from, vote))?;
    let prev_log_id = wire.previous?.read();
    let entries: Vec<Entry> = wire.entries.into_iter().map(WireEntry::read).collect::<Option<_>>()?;
    let mut last =
        (index_or_zero(prev_log_id.as_ref()), prev_log_id.map_or(Epoch(0), |previous| epoch_of(&previous)));
    for entry in &entries {
        let (index, epoch) = (index_of(&entry.log_id), epoch_of(&entry.log_id));
        if Some(index.0) != last.0.0.checked_add(1) || epoch < last.1 || epoch.0 > vote.leader_id.term {
            return None;
        }
        last = (index, epoch);
    }
    Some(AppendEntries { vote, prev_log_id, entries, leader_commit: wire.committed?.read() })
}

fn read_append_response(wire: WireAppendResponse) -> Option<AppendEntriesResponse> {
    match wire.kind {
        1 => Some(AppendEntriesResponse::Success),
        2 => Some(AppendEntriesResponse::PartialSuccess(wire.matching?.read())),
        3 => Some(AppendEntriesResponse::Conflict),
        4 => Some(AppendEntriesResponse::HigherVote(wire.vote?.read()?)),
        _ => None,
    }
}

/// Encodes the vote of a leader, which accompanies a snapshot.
pub(crate) fn encode_vote(vote: &Vote) -> Bytes {
    WireVote::of(vote).encode_to_vec().into()
}

/// Returns `None` if the vote is malformed, or does not make `from` the leader.
pub(crate) fn decode_vote(body: Bytes, from: NodeId) -> Option<Vote> {
    WireVote::decode(body).ok()?.read().filter(|vote| vote.committed && is_candidate(from, vote))
}

#[cfg(test)]
mod tests {
    use openraft::entry::RaftEntry as _;

    use super::*;

    fn id(epoch: u64, index: u64) -> Option<EntryId> {
        entry_id(Epoch(epoch), LogIndex(index))
    }

    fn append(vote: Vote, previous: Option<EntryId>, entries: &[(u64, u64)]) -> AppendEntries {
        let entries =
            entries.iter().map(|(epoch, index)| Entry::new_blank(id(*epoch, *index).unwrap())).collect();
        AppendEntries { vote, prev_log_id: previous, entries, leader_commit: id(1, 2) }
    }

    fn is_accepted(append: AppendEntries) -> bool {
        decode(encode(1, &Message::Request(Request::AppendEntries(append))), NodeId(3)).is_some()
    }

    #[test]
    fn malformed_messages_are_rejected() {
        let vote = Vote::new_committed(5, 3);
        assert!(is_accepted(append(vote, None, &[(0, 1), (1, 2)])));
        assert!(is_accepted(append(vote, id(2, 7), &[(2, 8), (5, 9)])));
        assert!(is_accepted(append(vote, id(2, 7), &[])));
        assert!(!is_accepted(append(vote, id(2, 7), &[(2, 9)])), "a gap");
        assert!(!is_accepted(append(vote, id(2, 7), &[(1, 8)])), "a lower epoch than before");
        assert!(!is_accepted(append(vote, id(2, 7), &[(6, 8)])), "a higher epoch than the leader's");
        assert!(!is_accepted(append(Vote::new_committed(5, 4), None, &[])), "another leader");
        assert!(!is_accepted(append(Vote::new(5, 3), None, &[])), "a candidate without a quorum");
        assert!(decode(Bytes::from_static(b"\xff"), NodeId(3)).is_none());
        assert!(decode(Bytes::new(), NodeId(3)).is_none());
    }

    #[test]
    fn votes_and_responses_are_decoded_as_they_were_encoded() {
        let vote = VoteRequest::new(Vote::new(5, 3), id(2, 7));
        let Some((9, Message::Request(Request::Vote(decoded)))) =
            decode(encode(9, &Message::Request(Request::Vote(vote.clone()))), NodeId(3))
        else {
            panic!("no vote request")
        };
        assert_eq!(decoded, vote);
        for response in [
            AppendEntriesResponse::Success,
            AppendEntriesResponse::PartialSuccess(id(2, 7)),
            AppendEntriesResponse::Conflict,
            AppendEntriesResponse::HigherVote(Vote::new(8, 1)),
        ] {
            let text = format!("{response:?}");
            let encoded = encode(9, &Message::Response(Response::AppendEntries(response)));
            let Some((9, Message::Response(Response::AppendEntries(decoded)))) = decode(encoded, NodeId(3))
            else {
                panic!("no response")
            };
            assert_eq!(format!("{decoded:?}"), text);
        }
        let no_candidate = Vote { leader_id: LeaderId::of(4, None), committed: false };
        assert_eq!(WireVote::of(&no_candidate).read(), Some(no_candidate));
        assert_eq!(decode_vote(encode_vote(&Vote::new_committed(5, 3)), NodeId(2)), None);
    }
}
