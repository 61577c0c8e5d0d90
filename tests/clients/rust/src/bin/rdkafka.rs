//! The driver of the crate rdkafka.

use std::{io, thread, time::Duration};

use quorate_rust_clients::{DriverResult, Record, batches, print_offset, text};
use rdkafka::{
    ClientConfig, Message as _, Offset, TopicPartitionList,
    admin::{AdminClient, AdminOptions, NewTopic, TopicReplication},
    client::DefaultClientContext,
    consumer::{BaseConsumer, Consumer as _},
    message::{BorrowedMessage, Header, Headers as _, OwnedHeaders},
    producer::{FutureProducer, FutureRecord, Producer as _},
    util::Timeout::Never,
};

async fn produce(mut config: ClientConfig, topic: &str, partition: i32, codec: &str) -> DriverResult {
    config.set("compression.type", codec).set("enable.idempotence", "true");
    let producer: FutureProducer = config.create()?;
    let mut deliveries = Vec::new();
    for record in batches().flatten() {
        let headers = record.headers.iter().map(|(key, value)| Header { key, value: Some(value) });
        let message = FutureRecord {
            topic,
            partition: Some(partition),
            key: record.key.as_ref(),
            payload: record.value.as_ref(),
            timestamp: Some(record.timestamp),
            headers: Some(headers.fold(OwnedHeaders::new(), OwnedHeaders::insert)),
        };
        deliveries.push(producer.send_result(message).map_err(|(error, _)| error)?);
    }
    for delivery in deliveries {
        print_offset(delivery.await?.map_err(|(error, _)| error)?.offset);
    }
    Ok(())
}

/// Errors, such as a lost connection, are informational: librdkafka retries.
fn poll(consumer: &BaseConsumer) -> Option<BorrowedMessage<'_>> {
    consumer.poll(Duration::from_millis(100))?.inspect_err(|error| eprintln!("{error}")).ok()
}

fn consume(mut config: ClientConfig, topic: &str, partition: i32, offset: i64, count: usize) -> DriverResult {
    let consumer: BaseConsumer =
        config.set("group.id", "unused").set("enable.auto.commit", "false").create()?;
    let mut assignment = TopicPartitionList::new();
    assignment.add_partition_offset(topic, partition, Offset::Offset(offset))?;
    consumer.assign(&assignment)?;
    for message in std::iter::repeat_with(|| poll(&consumer)).flatten().take(count) {
        let headers = message.headers().into_iter().flat_map(|headers| headers.iter());
        let headers = headers.map(|header| (header.key.to_owned(), text(header.value.expect("a value"))));
        let record = Record {
            offset: message.offset(),
            key: message.key().map(text),
            value: message.payload().map(text),
            headers: headers.collect(),
            timestamp: message.timestamp().to_millis().ok_or("no timestamp")?,
        };
        record.print();
    }
    Ok(())
}

fn subscribe(mut config: ClientConfig, topic: &str, group: &str, protocol: &str) -> DriverResult {
    config.set("group.id", group).set("group.protocol", protocol).set("auto.offset.reset", "earliest");
    let consumer: BaseConsumer = config.create()?;
    consumer.subscribe(&[topic])?;
    let input = thread::spawn(|| io::read_to_string(io::stdin()));
    while !input.is_finished() {
        if let Some(message) = poll(&consumer) {
            println!("{}", text(message.payload().ok_or("no value")?));
        }
    }
    Ok(())
}

async fn transact(mut config: ClientConfig, from: &str, to: &str, id: &str, count: usize) -> DriverResult {
    let producer: FutureProducer = config.clone().set("transactional.id", id).create()?;
    producer.init_transactions(Never)?;
    config.set("group.id", from).set("enable.auto.commit", "false").set("auto.offset.reset", "earliest");
    let consumer: BaseConsumer = config.create()?;
    consumer.subscribe(&[from])?;
    for message in std::iter::repeat_with(|| poll(&consumer)).flatten().take(count) {
        let value = message.payload().ok_or("no value")?;
        producer.begin_transaction()?;
        let record = FutureRecord::<(), _>::to(to).payload(value);
        producer.send_result(record).map_err(|(error, _)| error)?.await?.map_err(|(error, _)| error)?;
        let group = consumer.group_metadata().ok_or("no group")?;
        producer.send_offsets_to_transaction(&consumer.position()?, &group, Never)?;
        println!("{}", text(value));
        if io::stdin().lines().next().ok_or("no outcome")?? == "commit" {
            producer.commit_transaction(Never)?;
        } else {
            producer.abort_transaction(Never)?;
        }
    }
    Ok(())
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> DriverResult {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let args: Vec<&str> = args.iter().map(String::as_str).collect();
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", args[1]);
    let admin = || config.create::<AdminClient<DefaultClientContext>>();
    let options = AdminOptions::new();
    match args[..] {
        ["produce", _, topic, partition, codec] => produce(config, topic, partition.parse()?, codec).await?,
        ["consume", _, topic, partition, offset, count] => {
            consume(config, topic, partition.parse()?, offset.parse()?, count.parse()?)?;
        }
        ["subscribe", _, topic, group, protocol] => subscribe(config, topic, group, protocol)?,
        ["transact", _, from, to, id, count] => transact(config, from, to, id, count.parse()?).await?,
        ["create", _, topic, partitions] => {
            let topic = NewTopic::new(topic, partitions.parse()?, TopicReplication::Fixed(3));
            admin()?.create_topics([&topic], &options).await?.remove(0).map_err(|(_, error)| error)?;
        }
        ["list", _] => {
            let metadata = admin()?.inner().fetch_metadata(None, Duration::from_secs(30))?;
            metadata.topics().iter().for_each(|topic| println!("{}", topic.name()));
        }
        ["delete", _, topic] => {
            admin()?.delete_topics(&[topic], &options).await?.remove(0).map_err(|(_, error)| error)?;
        }
        _ => return Err(format!("unknown command {args:?}").into()),
    }
    Ok(())
}
