import java.util.Properties;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.processor.StandbyUpdateListener;
import org.apache.kafka.streams.processor.TaskId;

/** Counts the records of each key, through a repartition topic and a RocksDB store with a standby replica. */
public final class Count {
    public static void main(String[] args) {
        StreamsBuilder builder = new StreamsBuilder();
        builder.stream("input").groupBy((key, value) -> key).count()
            .toStream().mapValues(count -> count.toString()).to("output");

        Properties config = new Properties();
        config.put("bootstrap.servers", System.getenv("BROKERS"));
        config.put("application.id", "count");
        config.put("processing.guarantee", "exactly_once_v2");
        config.put("num.standby.replicas", 1);
        config.put("state.dir", "state");
        // If a commit takes longer than the default of 100 ms, as on a busy machine, Streams commits after every record.
        config.put("commit.interval.ms", 1_000);
        // Without a cache, every count is sent downstream.
        config.put("statestore.cache.max.bytes", 0);
        config.put("default.key.serde", Serdes.StringSerde.class);
        config.put("default.value.serde", Serdes.StringSerde.class);
        // Both outlast a failover of Apache Kafka, which takes more than 9 s.
        config.put("session.timeout.ms", 30_000);
        config.put("transaction.timeout.ms", 30_000);
        config.put("enable.metrics.push", false);

        KafkaStreams streams = new KafkaStreams(builder.build(), config);
        streams.setStandbyUpdateListener(new StandbyLog());
        streams.start();
    }

    private static final class StandbyLog implements StandbyUpdateListener {
        @Override
        public void onUpdateStart(TopicPartition changelog, String store, long offset) {}

        @Override
        public void onBatchLoaded(TopicPartition changelog, String store, TaskId task, long offset, long size, long end) {}

        @Override
        public void onUpdateSuspended(TopicPartition changelog, String store, long offset, long end, SuspendReason reason) {
            System.out.println("standby replica " + reason + " at offset " + offset + " of " + changelog);
        }
    }
}
