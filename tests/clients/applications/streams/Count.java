import java.io.IOException;
import java.io.PrintStream;
import java.io.UncheckedIOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.util.Properties;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.CloseOptions;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.KeyQueryMetadata;
import org.apache.kafka.streams.StoreQueryParameters;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.processor.StandbyUpdateListener;
import org.apache.kafka.streams.processor.TaskId;
import org.apache.kafka.streams.state.QueryableStoreTypes;

/**
 * Counts the records of each key, through a repartition topic and a RocksDB store with a standby replica.
 *
 * <p>GROUP_PROTOCOL selects the protocol, and QUERY_PORT enables interactive queries. The end of the standard input stops it.
 */
public final class Count {
    private static final String STORE = "counts";
    private static final int KEYS = 12;

    public static void main(String[] args) throws IOException {
        StreamsBuilder builder = new StreamsBuilder();
        builder.stream("input").groupBy((key, value) -> key).count(Materialized.as(STORE))
            .toStream().mapValues(count -> count.toString()).to("output");

        Properties config = new Properties();
        config.put("bootstrap.servers", System.getenv("BROKERS"));
        config.put("application.id", "count");
        config.put("processing.guarantee", "exactly_once_v2");
        config.put("state.dir", "state");
        // If a commit takes longer than the default of 100 ms, as on a busy machine, Streams commits after every record.
        config.put("commit.interval.ms", 1_000);
        // Without a cache, every count is sent downstream.
        config.put("statestore.cache.max.bytes", 0);
        config.put("default.key.serde", Serdes.StringSerde.class);
        config.put("default.value.serde", Serdes.StringSerde.class);
        // Transactions and sessions outlast a failover of Apache Kafka, which takes more than 9 s.
        config.put("transaction.timeout.ms", 30_000);
        config.put("enable.metrics.push", false);
        if ("streams".equals(System.getenv("GROUP_PROTOCOL"))) {
            // Standby replicas and the session timeout are configs of the group.
            config.put("group.protocol", "streams");
            config.put("num.stream.threads", 2);
        } else {
            config.put("num.standby.replicas", 1);
            config.put("session.timeout.ms", 30_000);
        }
        String port = System.getenv("QUERY_PORT");
        if (port != null) {
            config.put("application.server", "127.0.0.1:" + port);
        }

        KafkaStreams streams = new KafkaStreams(builder.build(), config);
        streams.setStandbyUpdateListener(new StandbyLog());
        streams.start();
        if (port != null) {
            Thread queries = new Thread(() -> serve(streams, Integer.parseInt(port)));
            queries.setDaemon(true);
            queries.start();
        }
        System.in.readAllBytes();
        streams.close(CloseOptions.groupMembershipOperation(CloseOptions.GroupMembershipOperation.LEAVE_GROUP));
    }

    /** Sends each connection a line for each key: the port of its owner, its number of standbys, and its count if it is here. */
    private static void serve(KafkaStreams streams, int port) {
        try (ServerSocket server = new ServerSocket(port, 1, InetAddress.getLoopbackAddress())) {
            while (true) {
                try (Socket socket = server.accept(); PrintStream lines = new PrintStream(socket.getOutputStream())) {
                    for (int key = 0; key < KEYS; key++) {
                        lines.println(query(streams, String.valueOf(key), port));
                    }
                } catch (RuntimeException rebalancing) {
                    System.err.println("query failed: " + rebalancing);
                }
            }
        } catch (IOException failure) {
            throw new UncheckedIOException(failure);
        }
    }

    private static String query(KafkaStreams streams, String key, int port) {
        KeyQueryMetadata hosts = streams.queryMetadataForKey(STORE, key, Serdes.String().serializer());
        int owner = hosts.activeHost().port();
        var store = StoreQueryParameters.fromNameAndType(STORE, QueryableStoreTypes.<String, Long>keyValueStore());
        Long count = owner == port ? streams.store(store.withPartition(hosts.partition())).get(key) : null;
        return owner + " " + hosts.standbyHosts().size() + " " + (count == null ? 0 : count);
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
