//! AddPartitionsToTxn: adds all requested partitions to a transaction, or none. Clients send versions 0 to 3. Later ones are
//! for brokers, which send several transactions at once, and may only verify the partitions (KIP-890).

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use futures_util::future::join_all;
use quorate_protocol::{
    apis::{ApiKey, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
    bodies::{
        AddPartitionsToTxnRequest, AddPartitionsToTxnResponse, TopicName,
        add_partitions_to_txn_request::AddPartitionsToTxnTransaction,
        add_partitions_to_txn_response::{
            AddPartitionsToTxnPartitionResult, AddPartitionsToTxnResult, AddPartitionsToTxnTopicResult,
        },
    },
    errors::ErrorCode,
    transaction::TransactionVersion,
};

use super::coordinator::{error_code, producer};
use crate::{
    broker::inter_broker::batcher::join_without_stragglers,
    coordinator::transaction::request::{AddPartitions, VerifyPartitions},
    handler::{
        handlers::{Handler, Handlers},
        partitions::find_named_topic,
        request::{CloseReason, ConnectionContext, PendingResponse, Request},
    },
    metadata::{Image, image::Topic, internal_topics::is_internal},
    security::authorizer::{Allowed, Caller, Cluster, Operation},
};

pub(in crate::handler) const API: Declaration<Handler> = Declaration {
    key: ApiKey::ADD_PARTITIONS_TO_TXN,
    versions: 0..=5,
    listeners: ListenerPurposes::BROKER,
    permission: Permission::Resources(
        "Write on the transactional id and the topics; from version 4, ClusterAction on the cluster",
    ),
    pipelining: Pipelining::None,
    startup: StartupWait::None,
    handler: Handler::Deferred(begin),
};

/// The first version for brokers.
const BATCHED: i16 = 4;

/// The result of each partition of an [`Addition`], in its order, or one error for all of them.
type Results = Result<Vec<Result<(), ErrorCode>>, ErrorCode>;

fn begin(
    handlers: &Arc<Handlers>,
    context: &Arc<ConnectionContext>,
    request: Request,
) -> Result<PendingResponse, CloseReason> {
    let requested: AddPartitionsToTxnRequest = request.decode()?;
    let (handlers, context) = (handlers.clone(), context.clone());
    Ok(PendingResponse::later(async move {
        let response = if request.version < BATCHED {
            serve_client(&handlers, &request, requested, &context).await
        } else {
            serve_broker(&handlers, &context, &request, &requested).await
        };
        request.respond(&response)
    }))
}

async fn serve_client(
    handlers: &Handlers,
    request: &Request,
    requested: AddPartitionsToTxnRequest,
    connection: &ConnectionContext,
) -> AddPartitionsToTxnResponse {
    let transaction = AddPartitionsToTxnTransaction::default()
        .with_transactional_id(requested.v3_and_below_transactional_id)
        .with_producer_id(requested.v3_and_below_producer_id)
        .with_producer_epoch(requested.v3_and_below_producer_epoch)
        .with_topics(requested.v3_and_below_topics);
    let addition = Addition::new(request, &transaction);
    let results = addition.run(handlers, &request.caller, Some(connection)).await;
    AddPartitionsToTxnResponse::default().with_results_by_topic_v3_and_below(addition.response(results))
}

async fn serve_broker(
    handlers: &Handlers,
    context: &ConnectionContext,
    request: &Request,
    requested: &AddPartitionsToTxnRequest,
) -> AddPartitionsToTxnResponse {
    if let Err(error) = request.caller.check(Operation::ClusterAction, Cluster) {
        return AddPartitionsToTxnResponse::default().with_error_code(error.0);
    }
    // The sender has checked the permissions of the producers.
    let caller = Caller::unrestricted();
    let additions: Vec<_> = requested.transactions.iter().map(|one| Addition::new(request, one)).collect();
    let running = additions.iter().map(|addition| addition.run(handlers, &caller, None));
    let results = if context.is_multiplexed() {
        join_without_stragglers(&handlers.broker.runtime.clock, running.collect()).await
    } else {
        join_all(running).await.into_iter().map(Some).collect()
    };
    let results = additions.iter().zip(results).map(|(addition, results)| {
        AddPartitionsToTxnResult::default()
            .with_transactional_id(addition.transaction.transactional_id.clone())
            .with_topic_results(addition.response(results.unwrap_or(Err(ErrorCode::CONCURRENT_TRANSACTIONS))))
    });
    AddPartitionsToTxnResponse::default().with_results_by_transaction(results.collect())
}

/// The part of a request for one transaction.
struct Addition<'a> {
    request: &'a Request,
    transaction: &'a AddPartitionsToTxnTransaction,
    /// The distinct partitions.
    topics: BTreeMap<&'a TopicName, BTreeSet<i32>>,
}

impl<'a> Addition<'a> {
    fn new(request: &'a Request, transaction: &'a AddPartitionsToTxnTransaction) -> Self {
        let mut topics = BTreeMap::<_, BTreeSet<i32>>::new();
        for topic in &transaction.topics {
            topics.entry(&topic.name).or_default().extend(&topic.partitions);
        }
        Self { request, transaction, topics }
    }

    async fn run(&self, handlers: &Handlers, caller: &Caller, client: Option<&ConnectionContext>) -> Results {
        let id = caller.check(Operation::Write, &self.transaction.transactional_id)?;
        if !handlers.broker.is_image_loaded() {
            return Err(ErrorCode::COORDINATOR_NOT_AVAILABLE);
        }
        let found = self.find_partitions(&handlers.broker.image(), caller);
        if found.iter().any(Result::is_err) {
            return Ok(found
                .into_iter()
                .map(|found| found.and(Err(ErrorCode::OPERATION_NOT_ATTEMPTED)))
                .collect());
        }
        let (count, partitions) = (found.len(), found.into_iter().flatten().collect());
        let transactional_id = id.as_str().into();
        let producer = producer(self.transaction.producer_id, self.transaction.producer_epoch);
        if self.transaction.verify_only {
            let call = VerifyPartitions { transactional_id, producer, partitions };
            let verified = handlers.call_transaction(id, call).await?.into_iter();
            return Ok(verified
                .map(|is_in| is_in.then_some(()).ok_or(ErrorCode::TRANSACTION_ABORTABLE))
                .collect());
        }
        let version = TransactionVersion::of_request(ApiKey::ADD_PARTITIONS_TO_TXN, self.request.version);
        let connection = client.map(|client| client.number);
        let call = AddPartitions { transactional_id, producer, partitions, version, connection };
        match client {
            Some(client) => handlers.call_transaction_from(client, id, call).await?,
            None => handlers.call_transaction(id, call).await?,
        }
        Ok(vec![Ok(()); count])
    }

    fn find_partitions(&self, image: &Image, caller: &Caller) -> Vec<Result<(Arc<str>, i32), ErrorCode>> {
        let partitions = self.topics.iter().flat_map(|(name, indexes)| {
            let topic = self.find_topic(image, caller, name);
            indexes.iter().map(move |&index| {
                let topic = topic?;
                topic.partition(index).ok_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)?;
                Ok((topic.name.clone(), index))
            })
        });
        partitions.collect()
    }

    fn find_topic<'i>(
        &self,
        image: &'i Image,
        caller: &Caller,
        name: &str,
    ) -> Result<Allowed<&'i Topic>, ErrorCode> {
        // As in Kafka, also without an authorizer. Clients add a group with AddOffsetsToTxn.
        if self.request.version < BATCHED && is_internal(name) {
            return Err(ErrorCode::TOPIC_AUTHORIZATION_FAILED);
        }
        let topic = find_named_topic(image, caller, Operation::Write, name)?;
        match image.mirrors.state(topic.id).is_none_or(|state| state.is_writable()) {
            true => Ok(topic),
            false if self.request.version < BATCHED => Err(ErrorCode::POLICY_VIOLATION),
            // The leader has accepted the batch, so the images differ. It retries this error.
            false => Err(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION),
        }
    }

    /// Lists the cause of a failure first, because librdkafka gives up if it reads OPERATION_NOT_ATTEMPTED before it.
    fn response(&self, results: Results) -> Vec<AddPartitionsToTxnTopicResult> {
        let is_skipped = |partition: &AddPartitionsToTxnPartitionResult| {
            partition.partition_error_code == ErrorCode::OPERATION_NOT_ATTEMPTED.0
        };
        let results = results.unwrap_or_else(|error| vec![Err(error)]);
        let mut codes = results.iter().cycle().map(|result| error_code(self.request, result));
        let topics = self.topics.iter().map(|(&name, indexes)| {
            let partitions = indexes.iter().zip(&mut codes).map(|(&index, code)| {
                AddPartitionsToTxnPartitionResult::default()
                    .with_partition_index(index)
                    .with_partition_error_code(code)
            });
            AddPartitionsToTxnTopicResult::default()
                .with_name(name.clone())
                .with_results_by_partition(move_to_end(partitions, is_skipped))
        });
        move_to_end(topics, |topic| topic.results_by_partition.iter().all(is_skipped))
    }
}

fn move_to_end<T>(elements: impl Iterator<Item = T>, is_last: impl Fn(&T) -> bool) -> Vec<T> {
    let (last, mut first): (Vec<T>, Vec<T>) = elements.partition(is_last);
    first.extend(last);
    first
}
