import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.node.ArrayNode;
import com.fasterxml.jackson.databind.node.ObjectNode;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.concurrent.Future;
import java.util.concurrent.FutureTask;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.clients.producer.RecordMetadata;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.header.Header;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** The driver of the Java client. ../README.md has its commands. */
public final class Driver {
    private static final ObjectMapper JSON = new ObjectMapper();
    private static final Duration POLL_TIMEOUT = Duration.ofMillis(100);

    public static void main(String[] args) throws Exception {
        System.setOut(new PrintStream(System.out, true, StandardCharsets.UTF_8));
        switch (args[0]) {
            case "produce" -> produce(args[1], partition(args), args[4]);
            case "consume" -> consume(args[1], partition(args), Long.parseLong(args[4]), Integer.parseInt(args[5]));
            case "subscribe" -> subscribe(args[1], args[2], args[3], args[4]);
            case "share" -> ShareMember.run(args[1], args[2], args[3], args[4]);
            case "transact" -> transact(args[1], args[2], args[3], args[4], Integer.parseInt(args[5]));
            case "logins" -> Logins.run();
            default -> administer(args);
        }
    }

    private static TopicPartition partition(String[] args) {
        return new TopicPartition(args[2], Integer.parseInt(args[3]));
    }

    private static byte[] bytes(JsonNode text) {
        return text == null || text.isNull() ? null : text.asText().getBytes(StandardCharsets.UTF_8);
    }

    private static String text(byte[] bytes) {
        return bytes == null ? null : new String(bytes, StandardCharsets.UTF_8);
    }

    private static void produce(String bootstrap, TopicPartition to, String codec) throws Exception {
        Properties settings = new Properties();
        settings.put("bootstrap.servers", bootstrap);
        settings.put("compression.type", codec);
        settings.put("linger.ms", "20");
        List<Future<RecordMetadata>> sent = new ArrayList<>();
        ByteArraySerializer bytes = new ByteArraySerializer();
        try (KafkaProducer<byte[], byte[]> producer = new KafkaProducer<>(settings, bytes, bytes)) {
            BufferedReader lines = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
            for (String line = lines.readLine(); line != null; line = lines.readLine()) {
                JsonNode record = JSON.readTree(line);
                ProducerRecord<byte[], byte[]> message = new ProducerRecord<>(
                    to.topic(), to.partition(), record.get("timestamp").asLong(),
                    bytes(record.get("key")), bytes(record.get("value")));
                for (JsonNode header : record.get("headers")) {
                    message.headers().add(header.get(0).asText(), bytes(header.get(1)));
                }
                sent.add(producer.send(message));
            }
            producer.flush();
        }
        for (Future<RecordMetadata> result : sent) {
            System.out.println("{\"offset\": " + result.get().offset() + "}");
        }
    }

    private static KafkaConsumer<byte[], byte[]> consumer(String bootstrap, Map<String, String> group) {
        Properties settings = new Properties();
        settings.put("bootstrap.servers", bootstrap);
        settings.put("auto.offset.reset", "earliest");
        settings.putAll(group);
        return new KafkaConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer());
    }

    private static void consume(String bootstrap, TopicPartition from, long offset, int count) throws Exception {
        try (var consumer = consumer(bootstrap, Map.of())) {
            consumer.assign(List.of(from));
            consumer.seek(from, offset);
            int seen = 0;
            while (seen < count) {
                for (ConsumerRecord<byte[], byte[]> record : consumer.poll(POLL_TIMEOUT)) {
                    if (seen++ < count) {
                        System.out.println(line(record));
                    }
                }
            }
        }
    }

    private static void subscribe(String bootstrap, String topic, String group, String protocol) {
        FutureTask<byte[]> input = new FutureTask<>(System.in::readAllBytes);
        new Thread(input).start();
        try (var consumer = consumer(bootstrap, Map.of("group.id", group, "group.protocol", protocol))) {
            consumer.subscribe(List.of(topic));
            while (!input.isDone()) {
                consumer.poll(POLL_TIMEOUT).forEach(record -> System.out.println(text(record.value())));
            }
        }
    }

    private static void transact(String bootstrap, String from, String to, String id, int count) throws Exception {
        Map<String, Object> settings = Map.of("bootstrap.servers", bootstrap, "transactional.id", id);
        Map<String, String> group = Map.of(
            "group.id", from, "isolation.level", "read_committed", "enable.auto.commit", "false", "max.poll.records", "1");
        BufferedReader outcomes = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        ByteArraySerializer bytes = new ByteArraySerializer();
        try (var producer = new KafkaProducer<>(settings, bytes, bytes); var consumer = consumer(bootstrap, group)) {
            producer.initTransactions();
            consumer.subscribe(List.of(from));
            for (int ended = 0; ended < count; ended++) {
                var records = consumer.poll(POLL_TIMEOUT);
                while (records.isEmpty()) {
                    records = consumer.poll(POLL_TIMEOUT);
                }
                byte[] value = records.iterator().next().value();
                producer.beginTransaction();
                producer.send(new ProducerRecord<>(to, value)).get();
                producer.sendOffsetsToTransaction(records.nextOffsets(), consumer.groupMetadata());
                System.out.println(text(value));
                if (outcomes.readLine().equals("commit")) {
                    producer.commitTransaction();
                } else {
                    producer.abortTransaction();
                }
            }
        }
    }

    private static void administer(String[] args) throws Exception {
        try (Admin admin = Admin.create(Map.of("bootstrap.servers", args[1]))) {
            switch (args[0]) {
                case "create" -> {
                    NewTopic topic = new NewTopic(args[2], Integer.parseInt(args[3]), (short) 3);
                    admin.createTopics(List.of(topic)).all().get();
                }
                case "list" -> admin.listTopics().names().get().forEach(System.out::println);
                case "delete" -> admin.deleteTopics(List.of(args[2])).all().get();
                default -> throw new IllegalArgumentException("unknown command " + args[0]);
            }
        }
    }

    private static String line(ConsumerRecord<byte[], byte[]> record) throws Exception {
        ObjectNode line = JSON.createObjectNode();
        line.put("offset", record.offset());
        line.put("key", text(record.key()));
        line.put("value", text(record.value()));
        ArrayNode headers = line.putArray("headers");
        for (Header header : record.headers()) {
            headers.addArray().add(header.key()).add(text(header.value()));
        }
        line.put("timestamp", record.timestamp());
        return JSON.writeValueAsString(line);
    }
}
