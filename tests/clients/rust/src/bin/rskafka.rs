//! The driver of rskafka.

use quorate_rust_clients::{DriverResult, Record, batches, print_offset, text};
use rskafka::{
    chrono::DateTime,
    client::{
        ClientBuilder,
        partition::{Compression, PartitionClient, UnknownTopicHandling},
    },
    record::RecordAndOffset,
};

const ADMIN_TIMEOUT_MS: i32 = 30_000;

async fn produce(partition: PartitionClient, codec: &str) -> DriverResult {
    let compression = match codec {
        "none" => Compression::NoCompression,
        "gzip" => Compression::Gzip,
        "snappy" => Compression::Snappy,
        "lz4" => Compression::Lz4,
        "zstd" => Compression::Zstd,
        _ => return Err(format!("unknown codec {codec}").into()),
    };
    for batch in batches() {
        let records = batch.into_iter().map(|record| rskafka::record::Record {
            key: record.key.map(String::into_bytes),
            value: record.value.map(String::into_bytes),
            headers: record.headers.into_iter().map(|(name, value)| (name, value.into_bytes())).collect(),
            timestamp: DateTime::from_timestamp_millis(record.timestamp).expect("a timestamp"),
        });
        partition.produce(records.collect(), compression).await?.into_iter().for_each(print_offset);
    }
    Ok(())
}

async fn consume(partition: PartitionClient, mut position: i64, mut count: usize) -> DriverResult {
    while count > 0 {
        let (records, _) = partition.fetch_records(position, 1..1_000_000, 500).await?;
        for RecordAndOffset { record, offset } in records.into_iter().take(count) {
            let (key, value) = (record.key.map(text), record.value.map(text));
            let headers = record.headers.into_iter().map(|(name, value)| (name, text(value))).collect();
            Record { offset, key, value, headers, timestamp: record.timestamp.timestamp_millis() }.print();
            position = offset + 1;
            count -= 1;
        }
    }
    Ok(())
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> DriverResult {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let args: Vec<&str> = args.iter().map(String::as_str).collect();
    let client = ClientBuilder::new(args[1].split(',').map(str::to_owned).collect()).build().await?;
    let open = |topic, partition| client.partition_client(topic, partition, UnknownTopicHandling::Retry);
    match args[..] {
        ["produce", _, topic, partition, codec] => {
            produce(open(topic, partition.parse()?).await?, codec).await?
        }
        ["consume", _, topic, partition, offset, count] => {
            consume(open(topic, partition.parse()?).await?, offset.parse()?, count.parse()?).await?;
        }
        ["create", _, topic, partitions] => {
            client.controller_client()?.create_topic(topic, partitions.parse()?, 3, ADMIN_TIMEOUT_MS).await?;
        }
        ["list", _] => client.list_topics().await?.iter().for_each(|topic| println!("{}", topic.name)),
        ["delete", _, topic] => client.controller_client()?.delete_topic(topic, ADMIN_TIMEOUT_MS).await?,
        _ => return Err(format!("unknown command {args:?}").into()),
    }
    Ok(())
}
