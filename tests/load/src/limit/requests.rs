//! The requests of the load generator, in its versions. Responses have values only in the fields that it reads.

use std::{
    io::{self, Write as _},
    net::TcpStream,
    sync::atomic::Ordering::Relaxed,
};

use anyhow::{Context as _, Result, bail, ensure};
use bytes::{BufMut as _, Bytes, BytesMut};
use quorate_consensus::ids::TopicId;
use quorate_protocol::{
    apis::ApiKey,
    bodies::{
        self, InitProducerIdResponse, ListOffsetsRequest, ListOffsetsResponse, MetadataRequest,
        MetadataResponse,
        list_offsets_response::{ListOffsetsPartitionResponse, ListOffsetsTopicResponse},
        metadata_response::{MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic},
    },
    errors::ErrorCode,
    fetch::FetchRequest,
    header::{self, InternalFields, RequestHeader},
    primitives::{Reader, Writer as _},
    produce::{ProduceResponse, ProducedPartition},
    topics::TopicRef,
};
use rustix::{fs::sendfile, net::sockopt::set_tcp_cork};

use super::{
    Server,
    log::{Log, Received},
};
use crate::{cluster::EARLIEST, fetch, frames::NO_TAGS, produce};

/// Collects the batches and the response of the frame at `position`. Only a Fetch response is sent at once.
pub(super) fn handle(
    server: &Server,
    socket: &TcpStream,
    frame: &[u8],
    position: usize,
    batches: &mut Vec<Received>,
    responses: &mut BytesMut,
) -> Result<()> {
    let mut reader = Reader::new(frame);
    let _length = reader.i32()?;
    let (RequestHeader { key, version, correlation_id, .. }, _) = header::decode_request(&mut reader)?;
    let body = || Bytes::copy_from_slice(reader.rest());
    let mut response = BytesMut::with_capacity(128);
    header::write_response(&mut response, correlation_id, true, &InternalFields::default());
    match (key, version) {
        (ApiKey::PRODUCE, produce::VERSION) => {
            find_batches(reader, position, batches)?.encode(&mut response, version)
        }
        (ApiKey::FETCH, fetch::VERSION) => {
            return send_batches(&server.log, socket, &FetchRequest::decode(&body(), version)?, &response);
        }
        (ApiKey::METADATA, _) => {
            let metadata = metadata(server, socket, &bodies::decode_request(body(), version)?)?;
            bodies::encode(&mut response, &metadata, key, version)?;
        }
        (ApiKey::LIST_OFFSETS, _) => {
            let offsets = list_offsets(&server.log, &bodies::decode_request(body(), version)?);
            bodies::encode(&mut response, &offsets, key, version)?;
        }
        (ApiKey::INIT_PRODUCER_ID, _) => {
            let id = server.next_producer_id.fetch_add(1, Relaxed).into();
            bodies::encode(
                &mut response,
                &InitProducerIdResponse::default().with_producer_id(id),
                key,
                version,
            )?;
        }
        _ => bail!("{key} version {version} is not supported"),
    }
    responses.put_u32(response.len().try_into()?);
    responses.put_slice(&response);
    Ok(())
}

fn find_batches(
    mut reader: Reader<'_>,
    position: usize,
    batches: &mut Vec<Received>,
) -> Result<ProduceResponse> {
    let (_transactional_id, _acks, _timeout) = (reader.string_bytes(true)?, reader.i16()?, reader.i32()?);
    ensure!(reader.count(true, 1)? == 1, "a Produce request must have one topic");
    let (topic, mut response) = (TopicId(reader.uuid()?), ProduceResponse::default());
    for _ in 0..reader.count(true, 1)? {
        let index = reader.i32()?;
        let length = reader.nullable_bytes(true)?.context("a partition has no records")?.len();
        let end = position + reader.position();
        batches.push(Received { partition: index.try_into()?, bytes: end - length..end });
        response.partitions.push(ProducedPartition::failed(TopicRef::Id(topic), index, ErrorCode::NONE));
        reader.skip_tags(true)?;
    }
    Ok(response)
}

fn send_batches(log: &Log, mut socket: &TcpStream, request: &FetchRequest, header: &[u8]) -> Result<()> {
    let located = log.locate(request)?;
    let (mut fields, mut gaps, mut batch_bytes) = (BytesMut::zeroed(4), Vec::new(), 0);
    fields.put_slice(header);
    fields.put_bytes(0, 4 + 2 + 4); // Throttle time, error and session.
    fields.count(true, Some(1));
    fields.put_bytes(0, 16); // Topic id.
    fields.count(true, Some(located.len()));
    for one in &located {
        let bytes = one.regions.iter().map(|region| (region.end - region.start) as usize).sum();
        fields.put_i32(one.partition);
        fields.put_bytes(0, 2 + 3 * 8 + 1 + 4); // Error, offsets, aborted transactions and preferred replica.
        fields.count(true, Some(bytes));
        gaps.push(fields.len());
        fields.put_u8(NO_TAGS);
        batch_bytes += bytes;
    }
    fields.put_slice(&[NO_TAGS; 2]);
    let length = fields.len() - 4 + batch_bytes;
    fields.as_mut().put_u32(length.try_into()?);
    set_tcp_cork(socket, true)?;
    let mut sent = 0;
    for (one, gap) in located.into_iter().zip(gaps) {
        socket.write_all(&fields.split_to(gap - sent))?;
        sent = gap;
        for mut region in one.regions {
            while !region.is_empty() {
                let length = (region.end - region.start) as usize;
                ensure!(
                    sendfile(socket, &log.reader, Some(&mut region.start), length)
                        .map_err(io::Error::from)?
                        > 0,
                    "the file is truncated"
                );
            }
        }
    }
    socket.write_all(&fields)?;
    Ok(set_tcp_cork(socket, false)?)
}

fn metadata(server: &Server, socket: &TcpStream, request: &MetadataRequest) -> Result<MetadataResponse> {
    let address = socket.local_addr()?;
    let broker = MetadataResponseBroker::default()
        .with_host(bodies::text(address.ip().to_string()))
        .with_port(address.port().into());
    let mut response = MetadataResponse::default().with_brokers(vec![broker]);
    if request.topics.as_ref().is_some_and(|topics| !topics.is_empty()) {
        let partitions = (0..server.partitions)
            .map(|index| MetadataResponsePartition::default().with_partition_index(index));
        response.topics.push(MetadataResponseTopic::default().with_partitions(partitions.collect()));
    }
    Ok(response)
}

fn list_offsets(log: &Log, request: &ListOffsetsRequest) -> ListOffsetsResponse {
    let mut topic = ListOffsetsTopicResponse::default();
    for query in request.topics.iter().flat_map(|topic| &topic.partitions) {
        let index = query.partition_index;
        let offset = if query.timestamp == EARLIEST { 0 } else { log.end_offset(index) };
        topic
            .partitions
            .push(ListOffsetsPartitionResponse::default().with_partition_index(index).with_offset(offset));
    }
    ListOffsetsResponse::default().with_topics(vec![topic])
}
