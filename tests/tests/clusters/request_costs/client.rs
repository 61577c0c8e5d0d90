//! A client that sends one request at a time, and no others.

use std::{
    io::{Read as _, Write as _},
    net::TcpStream,
};

use bytes::{BufMut as _, Bytes, BytesMut};
use quorate_core::{
    ids::Offset,
    protocol::{
        apis::ApiKey,
        bodies::text,
        builder::BatchBuilder,
        compression::Codec,
        errors::ErrorCode,
        fetch::{FetchPartition, FetchRequest},
        fetch_response::FetchResponse,
        produce::{ProducePartition, ProduceRequest, ProduceResponse},
        topics::TopicRef,
    },
};
use quorate_tests::cluster::{Cluster, wait_for};

use super::TIMEOUT;

/// The last version of Produce and Fetch with the names of topics.
const VERSION: i16 = 12;

/// Uses all partitions of a topic, which have one leader, and one batch.
pub(super) struct Client {
    socket: TcpStream,
    topic: TopicRef,
    partitions: i32,
    batch: Bytes,
}

impl Client {
    /// Creates a topic on all nodes, and writes a first batch of `records` with 1,000 bytes each.
    pub(super) fn new(cluster: &mut Cluster, topic: &str, partitions: u16, records: usize) -> Self {
        cluster.create_topic(topic, partitions.into(), cluster.ids().len() as u32);
        let leader = wait_for("a leader", TIMEOUT, || u32::try_from(*cluster.leaders(topic).first()?).ok());
        let socket = TcpStream::connect(cluster.node(leader).address()).expect("a connection");
        socket.set_nodelay(true).and_then(|()| socket.set_read_timeout(Some(TIMEOUT))).expect("a socket");
        let add = |batch: BatchBuilder, _| batch.simple(-1, None, Some(&[7; 1000]));
        let batch = (0..records).fold(BatchBuilder::new(Codec::None.into()), add).build().expect("a batch");
        let client = Self {
            socket,
            topic: TopicRef::Name(text(topic)),
            partitions: partitions.into(),
            batch: batch.into(),
        };
        wait_for("the first batch", TIMEOUT, || client.try_produce().ok());
        client
    }

    /// Returns the lowest offset of the batch in any partition.
    pub(super) fn produce(&self) -> Offset {
        self.try_produce().expect("an acknowledgement")
    }

    /// Fetches at least one batch of each partition.
    pub(super) fn fetch(&self, from: Offset) {
        let partition = |index| FetchPartition::new(self.topic.clone(), index, from, 1 << 20);
        let partitions = (0..self.partitions).map(partition).collect();
        let request = FetchRequest { partitions, max_bytes: 50 << 20, ..FetchRequest::default() };
        let body = self.exchange(ApiKey::FETCH, |frame| request.encode(frame, VERSION));
        let fetched = FetchResponse::decode(&body, VERSION).expect("a response").partitions;
        let complete = fetched.iter().filter(|partition| partition.records.len() >= self.batch.len());
        assert_eq!(complete.count(), request.partitions.len());
    }

    fn try_produce(&self) -> Result<Offset, ErrorCode> {
        let partition =
            |index| ProducePartition { topic: self.topic.clone(), index, records: Some(self.batch.clone()) };
        let partitions = (0..self.partitions).map(partition).collect();
        let request = ProduceRequest { transactional_id: None, acks: -1, timeout_ms: 60_000, partitions };
        let body = self.exchange(ApiKey::PRODUCE, |frame| request.encode(frame, VERSION));
        let results = ProduceResponse::decode(&body, VERSION).expect("a response").partitions;
        results.iter().try_fold(Offset(i64::MAX), |lowest, result| match result.error {
            ErrorCode::NONE => Ok(lowest.min(result.base_offset)),
            error => Err(error),
        })
    }

    fn exchange(&self, key: ApiKey, encode: impl FnOnce(&mut BytesMut)) -> Bytes {
        let (mut socket, mut frame) = (&self.socket, BytesMut::new());
        frame.put_i16(key.0);
        frame.put_i16(VERSION);
        // Correlation id 0, an empty client id, and no tagged fields.
        frame.put_bytes(0, 7);
        encode(&mut frame);
        let mut prefix = (frame.len() as u32).to_be_bytes();
        socket.write_all(&[prefix.as_slice(), &frame].concat()).expect("an open connection");
        socket.read_exact(&mut prefix).expect("a response");
        let mut response = vec![0; u32::from_be_bytes(prefix) as usize];
        socket.read_exact(&mut response).expect("a whole response");
        // The body follows the correlation id and the tagged fields.
        Bytes::from(response).slice(5..)
    }
}
