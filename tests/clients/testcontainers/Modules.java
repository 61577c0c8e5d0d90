import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.Map;
import java.util.function.Supplier;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.testcontainers.containers.GenericContainer;
import org.testcontainers.kafka.ConfluentKafkaContainer;
import org.testcontainers.kafka.KafkaContainer;
import org.testcontainers.utility.DockerImageName;

/** Starts the image with each Kafka module of Testcontainers, and consumes a record in a group. */
public final class Modules {
    private static final Duration TIMEOUT = Duration.ofSeconds(60);

    @SuppressWarnings("deprecation")
    public static void main(String[] arguments) throws Exception {
        var image = DockerImageName.parse("quorate:tools");
        var apache = new KafkaContainer(image.asCompatibleSubstituteFor("apache/kafka"));
        check("KafkaContainer", apache, apache::getBootstrapServers);

        var asConfluent = image.asCompatibleSubstituteFor("confluentinc/cp-kafka");
        var confluent = new ConfluentKafkaContainer(asConfluent);
        check("ConfluentKafkaContainer", confluent, confluent::getBootstrapServers);

        var legacy = new org.testcontainers.containers.KafkaContainer(asConfluent);
        check("legacy KafkaContainer", legacy, legacy::getBootstrapServers);

        // withKraft compares the tag with Confluent's versions.
        var kraft = new org.testcontainers.containers.KafkaContainer(asConfluent.withTag("8.0.0")).withKraft();
        check("legacy KafkaContainer with KRaft", kraft, kraft::getBootstrapServers);
    }

    private static void check(String name, GenericContainer<?> container, Supplier<String> servers) throws Exception {
        try (container) {
            container.withStartupTimeout(TIMEOUT).start();
            var ready = Instant.now();
            var started = Instant.parse(container.getContainerInfo().getState().getStartedAt());
            produce(servers.get());
            consume(servers.get());
            System.out.printf("%s: ready after %d ms, first record of a group %d ms later%n", name,
                Duration.between(started, ready).toMillis(), Duration.between(ready, Instant.now()).toMillis());
        }
    }

    private static void produce(String servers) throws Exception {
        Map<String, Object> configs = Map.of("bootstrap.servers", servers);
        try (var producer = new KafkaProducer<>(configs, new StringSerializer(), new StringSerializer())) {
            producer.send(new ProducerRecord<>("orders", "one")).get();
        }
    }

    private static void consume(String servers) {
        Map<String, Object> configs =
            Map.of("bootstrap.servers", servers, "group.id", "readers", "auto.offset.reset", "earliest");
        try (var consumer = new KafkaConsumer<>(configs, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of("orders"));
            var records = consumer.poll(TIMEOUT);
            if (records.count() != 1 || !records.iterator().next().value().equals("one")) {
                throw new AssertionError("expected the record 'one', got " + records.count() + " others");
            }
            consumer.commitSync();
        }
    }
}
