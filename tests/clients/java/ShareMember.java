import java.time.Duration;
import java.time.Instant;
import java.time.temporal.ChronoUnit;
import java.util.HashMap;
import java.util.HashSet;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.FutureTask;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.TopicIdPartition;
import org.apache.kafka.common.serialization.StringDeserializer;

/** The driver's command "share". ../README.md has its modes and events. */
final class ShareMember {
    private record Position(int partition, long offset) {
        Position(ConsumerRecord<?, ?> record) {
            this(record.partition(), record.offset());
        }
    }

    private final KafkaShareConsumer<String, String> consumer;
    /** In implicit mode, the records whose acknowledgement has not completed. */
    private final Map<Position, ConsumerRecord<String, String>> pending = new HashMap<>();
    /** The next poll returns these again, without a delivery. */
    private final Set<Position> renewed = new HashSet<>();

    private ShareMember(KafkaShareConsumer<String, String> consumer) {
        this.consumer = consumer;
    }

    static void run(String bootstrap, String topic, String group, String mode) {
        boolean isImplicit = mode.equals("implicit");
        Map<String, Object> configs = new HashMap<>(Map.of("bootstrap.servers", bootstrap, "group.id", group));
        configs.put("share.acknowledgement.mode", isImplicit ? "implicit" : "explicit");
        if (mode.equals("record_limit")) {
            configs.putAll(Map.of("share.acquire.mode", mode, "max.poll.records", 10));
        }
        try (var consumer = new KafkaShareConsumer<>(configs, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(topic));
            new ShareMember(consumer).consume(isImplicit);
        }
    }

    private void consume(boolean isImplicit) {
        FutureTask<byte[]> input = new FutureTask<>(System.in::readAllBytes);
        new Thread(input).start();
        if (isImplicit) {
            consumer.setAcknowledgementCommitCallback(this::completed);
        }
        for (Instant previous = Instant.now(); !input.isDone(); ) {
            Instant begun = Instant.now();
            ConsumerRecords<String, String> records = consumer.poll(Duration.ofMillis(100));
            for (var record : records) {
                if (!renewed.contains(new Position(record))) {
                    print("delivered", previous, record);
                }
            }
            if (isImplicit) {
                records.forEach(record -> pending.put(new Position(record), record));
            } else if (!records.isEmpty()) {
                acknowledge(records);
            }
            previous = begun;
        }
    }

    private void completed(Map<TopicIdPartition, Set<Long>> offsets, Exception error) {
        offsets.forEach((partition, ofPartition) -> ofPartition.forEach(offset -> {
            var record = pending.remove(new Position(partition.partition(), offset));
            if (record != null && error == null) {
                print("finished", Instant.now(), record);
            }
        }));
    }

    /** Renewals get their own commit: client 4.4 stalls if the last broker that responds to a commit with renewals has got none. */
    private void acknowledge(ConsumerRecords<String, String> records) {
        Map<ConsumerRecord<String, String>, AcknowledgeType> types = new LinkedHashMap<>();
        Map<ConsumerRecord<String, String>, AcknowledgeType> renewals = new LinkedHashMap<>();
        for (var record : records) {
            AcknowledgeType type = type(record);
            (type == AcknowledgeType.RENEW ? renewals : types).put(record, type);
        }
        commit(types);
        commit(renewals);
    }

    private void commit(Map<ConsumerRecord<String, String>, AcknowledgeType> types) {
        types.forEach(consumer::acknowledge);
        Set<Integer> confirmed = new HashSet<>();
        consumer.commitSync().forEach((partition, error) ->
            error.ifPresentOrElse(System.err::println, () -> confirmed.add(partition.partition())));
        types.forEach((record, type) -> {
            if (type != AcknowledgeType.RELEASE && confirmed.contains(record.partition())) {
                print(type == AcknowledgeType.RENEW ? "renewed" : "finished", Instant.now(), record);
            }
        });
    }

    private AcknowledgeType type(ConsumerRecord<String, String> record) {
        if (record.value().startsWith("crash-")) {
            Runtime.getRuntime().halt(1);
        }
        return switch (record.value().split("-")[0]) {
            case "release" -> record.deliveryCount().orElseThrow() == 1 ? AcknowledgeType.RELEASE : AcknowledgeType.ACCEPT;
            case "reject" -> AcknowledgeType.REJECT;
            case "renew" -> renewed.add(new Position(record)) ? AcknowledgeType.RENEW : accepted(record);
            default -> AcknowledgeType.ACCEPT;
        };
    }

    private AcknowledgeType accepted(ConsumerRecord<String, String> record) {
        renewed.remove(new Position(record));
        return AcknowledgeType.ACCEPT;
    }

    private static void print(String kind, Instant time, ConsumerRecord<String, String> record) {
        System.out.println(kind + " " + ChronoUnit.MICROS.between(Instant.EPOCH, time) + " " + record.partition() + " "
            + record.offset() + " " + record.deliveryCount().orElseThrow() + " " + record.value());
    }
}
