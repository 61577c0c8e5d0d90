import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Comparator;
import java.util.Optional;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.typeinfo.TypeInformation;
import org.apache.flink.api.common.typeinfo.Types;
import org.apache.flink.api.java.tuple.Tuple2;
import org.apache.flink.configuration.CheckpointingOptions;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.configuration.GlobalConfiguration;
import org.apache.flink.configuration.StateRecoveryOptions;
import org.apache.flink.connector.base.DeliveryGuarantee;
import org.apache.flink.connector.kafka.sink.KafkaSink;
import org.apache.flink.connector.kafka.source.KafkaSource;
import org.apache.flink.connector.kafka.source.reader.deserializer.KafkaRecordDeserializationSchema;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;
import org.apache.flink.util.Collector;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.producer.ProducerRecord;

/** Counts the records of each key on a local Flink cluster. The argument is the directory of config.yaml. */
public final class Count {
    public static void main(String[] args) throws Exception {
        Configuration config = GlobalConfiguration.loadConfiguration(args[0]);
        Path checkpoints = Files.createDirectories(Path.of("checkpoints"));
        config.set(CheckpointingOptions.CHECKPOINTS_DIRECTORY, checkpoints.toUri().toString());
        latest(checkpoints).ifPresent(file -> config.set(StateRecoveryOptions.SAVEPOINT_PATH, file.toUri().toString()));

        KafkaSource<Tuple2<String, Long>> source = KafkaSource.<Tuple2<String, Long>>builder()
            .setBootstrapServers(System.getenv("BROKERS"))
            .setTopics("input")
            .setGroupId("count")
            .setDeserializer(new KeyWithOne())
            .setProperty("enable.metrics.push", "false")
            .build();
        KafkaSink<Tuple2<String, Long>> sink = KafkaSink.<Tuple2<String, Long>>builder()
            .setBootstrapServers(System.getenv("BROKERS"))
            .setDeliveryGuarantee(DeliveryGuarantee.EXACTLY_ONCE)
            .setTransactionalIdPrefix("count")
            .setRecordSerializer((count, context, time) -> new ProducerRecord<>("output", bytes(count.f0), bytes(count.f1)))
            // Flink's default of an hour exceeds the default of transaction.max.timeout.ms.
            .setProperty("transaction.timeout.ms", "900000")
            .setProperty("enable.metrics.push", "false")
            .build();

        StreamExecutionEnvironment job = StreamExecutionEnvironment.getExecutionEnvironment(config);
        job.fromSource(source, WatermarkStrategy.noWatermarks(), "input").keyBy(count -> count.f0).sum(1).sinkTo(sink);
        job.execute();
    }

    private static Optional<Path> latest(Path checkpoints) throws IOException {
        try (var files = Files.walk(checkpoints)) {
            return files.filter(file -> file.endsWith("_metadata"))
                .max(Comparator.comparingLong(file -> file.toFile().lastModified()));
        }
    }

    private static byte[] bytes(Object value) {
        return value.toString().getBytes(StandardCharsets.UTF_8);
    }

    private static final class KeyWithOne implements KafkaRecordDeserializationSchema<Tuple2<String, Long>> {
        private static final long serialVersionUID = 1;

        @Override
        public void deserialize(ConsumerRecord<byte[], byte[]> record, Collector<Tuple2<String, Long>> output) {
            output.collect(Tuple2.of(new String(record.key(), StandardCharsets.UTF_8), 1L));
        }

        @Override
        public TypeInformation<Tuple2<String, Long>> getProducedType() {
            return Types.TUPLE(Types.STRING, Types.LONG);
        }
    }
}
