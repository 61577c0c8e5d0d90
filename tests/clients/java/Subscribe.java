import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;

/** Subscribe BOOTSTRAP TOPIC PROTOCOL REPEATS: prints the ms from subscribe to the first record, each time in a new group. */
public class Subscribe {
    public static void main(String[] args) {
        // The first group is not counted: it loads classes and creates the offsets topic.
        for (int number = 0; number <= Integer.parseInt(args[3]); number++) {
            Map<String, Object> configs = Map.of("bootstrap.servers", args[0], "group.protocol", args[2],
                "group.id", args[2] + "-" + number, "auto.offset.reset", "earliest");
            try (var consumer = new KafkaConsumer<>(configs, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
                long begun = System.nanoTime();
                consumer.subscribe(List.of(args[1]));
                if (consumer.poll(Duration.ofSeconds(60)).isEmpty()) {
                    throw new IllegalStateException("no record within a minute");
                }
                if (number > 0) {
                    System.out.println((System.nanoTime() - begun) / 1e6);
                }
            }
        }
    }
}
