import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;

/** ShareStart BOOTSTRAP TOPIC REPEATS: prints the ms from subscribe to the first record, each time in a new share group. */
public final class ShareStart {
    public static void main(String[] args) throws Exception {
        // The first group is not counted: it loads classes.
        for (int number = 0; number <= Integer.parseInt(args[2]); number++) {
            Map<String, Object> configs = Map.of("bootstrap.servers", args[0], "group.id", newGroup(args[0]));
            try (var consumer = new KafkaShareConsumer<>(configs, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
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

    private static String newGroup(String bootstrap) throws Exception {
        var group = new ConfigResource(ConfigResource.Type.GROUP, UUID.randomUUID().toString());
        var earliest = new AlterConfigOp(new ConfigEntry("share.auto.offset.reset", "earliest"), AlterConfigOp.OpType.SET);
        try (Admin admin = Admin.create(Map.of("bootstrap.servers", bootstrap))) {
            admin.incrementalAlterConfigs(Map.of(group, List.of(earliest))).all().get();
        }
        // The brokers apply the config after the response.
        Thread.sleep(200);
        return group.name();
    }
}
