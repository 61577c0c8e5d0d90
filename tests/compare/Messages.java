import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.node.ObjectNode;
import java.lang.reflect.Field;
import java.lang.reflect.ParameterizedType;
import java.lang.reflect.Type;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.Base64;
import java.util.Collection;
import java.util.HexFormat;
import java.util.List;
import java.util.Locale;
import java.util.stream.Stream;
import java.util.zip.CRC32C;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.compress.Compression;
import org.apache.kafka.common.message.FetchResponseData;
import org.apache.kafka.common.message.ShareFetchResponseData;
import org.apache.kafka.common.protocol.ApiKeys;
import org.apache.kafka.common.protocol.ApiMessage;
import org.apache.kafka.common.protocol.types.Schema;
import org.apache.kafka.common.record.internal.EndTransactionMarker;
import org.apache.kafka.common.record.internal.MemoryRecords;
import org.apache.kafka.common.record.internal.SimpleRecord;

/** Converts between JSON and Kafka's generated messages, without the validation of a client. */
final class Messages {
    /** Marks a text that stands for arbitrary bytes. */
    static final String BASE64 = "base64:";
    private static final int CRC_POSITION = 17;
    private static final int ATTRIBUTES_POSITION = 21;
    private static final int TRANSACTIONAL = 0x10;

    static ApiMessage request(ApiKeys api, short version, JsonNode fields) throws ReflectiveOperationException {
        return (ApiMessage) struct(api.messageType.newRequest().getClass(), fields, version);
    }

    static JsonNode toJson(ApiMessage message, short version) throws ReflectiveOperationException {
        Class<?> converter = Class.forName(message.getClass().getName() + "JsonConverter");
        var write = converter.getMethod("write", message.getClass(), short.class);
        JsonNode json = (JsonNode) write.invoke(null, message, version);
        // The converter writes all records as empty.
        var sets = recordSets(message).iterator();
        for (JsonNode partition : json.findParents("records")) {
            if (sets.hasNext() && sets.next() instanceof MemoryRecords records) {
                ((ObjectNode) partition).put("records", describe(records));
            }
        }
        return json;
    }

    private static Stream<?> recordSets(ApiMessage message) {
        if (message instanceof FetchResponseData fetched) {
            return fetched.responses().stream().flatMap(topic -> topic.partitions().stream()).map(one -> one.records());
        } else if (message instanceof ShareFetchResponseData shared) {
            return shared.responses().stream().flatMap(topic -> topic.partitions().stream()).map(one -> one.records());
        }
        return Stream.empty();
    }

    /** Describes the records of whole batches, without producer ids and times. */
    private static String describe(MemoryRecords records) {
        List<String> described = new ArrayList<>();
        for (var batch : records.batches()) {
            batch.ensureValid();
            for (var record : batch) {
                String kind = batch.isTransactional() ? "transactional" : "plain";
                if (batch.isControlBatch()) {
                    EndTransactionMarker marker = EndTransactionMarker.deserialize(record);
                    kind = marker.controlType() + " of coordinator epoch " + marker.coordinatorEpoch();
                }
                described.add("%d: %s, epoch %d, sequence %d, in %d bytes".formatted(
                    record.offset(), kind, batch.producerEpoch(), record.sequence(), batch.sizeInBytes()));
            }
        }
        return String.join("; ", described);
    }

    private static Object struct(Class<?> type, JsonNode fields, short version) throws ReflectiveOperationException {
        Object struct = type.getConstructor().newInstance();
        Schema schema = ((Schema[]) type.getField("SCHEMAS").get(null))[version];
        for (var entry : fields.properties()) {
            if (entry.getKey().startsWith("_")) {
                continue;
            }
            Field field = type.getDeclaredField(entry.getKey());
            String snakeCase = entry.getKey().replaceAll("[A-Z]", "_$0").toLowerCase(Locale.ROOT);
            if (schema.get(snakeCase) != null) {
                field.setAccessible(true);
                field.set(struct, value(field.getGenericType(), entry.getValue(), version));
            }
        }
        return struct;
    }

    @SuppressWarnings("unchecked")
    private static Object value(Type generic, JsonNode json, short version) throws ReflectiveOperationException {
        if (json.isNull()) {
            return null;
        }
        if (!(generic instanceof Class<?> type)) {
            return fill(new ArrayList<>(), generic, json, version);
        }
        if (Collection.class.isAssignableFrom(type)) {
            var collection = (Collection<Object>) type.getConstructor().newInstance();
            return fill(collection, type.getGenericSuperclass(), json, version);
        }
        return switch (type.getSimpleName()) {
            case "boolean" -> json.asBoolean();
            case "byte", "Byte" -> (byte) json.asInt();
            case "short", "Short" -> (short) json.asInt();
            case "int", "Integer" -> json.asInt();
            case "long", "Long" -> json.asLong();
            case "double" -> json.asDouble();
            case "String" -> json.asText();
            case "Uuid" -> Uuid.fromString(json.asText());
            case "byte[]" -> bytes(json.asText());
            case "ByteBuffer" -> ByteBuffer.wrap(bytes(json.asText()));
            case "BaseRecords" -> records(json);
            default -> struct(type, json, version);
        };
    }

    private static Object fill(Collection<Object> collection, Type type, JsonNode elements, short version)
            throws ReflectiveOperationException {
        for (JsonNode element : elements) {
            collection.add(value(((ParameterizedType) type).getActualTypeArguments()[0], element, version));
        }
        return collection;
    }

    /**
     * Builds a batch with a record for each of `timestamps`, which have a value of `size` bytes. `codec`, `producer`,
     * `epoch`, `sequence` and `transactional` are optional. `patch` is a position and hexadecimal bytes that overwrite
     * it; the checksum stays valid unless it is the target. `copies` repeats the batch, and `cut` removes bytes from
     * the end.
     */
    private static MemoryRecords records(JsonNode json) {
        List<SimpleRecord> records = new ArrayList<>();
        byte[] value = new byte[json.path("size").asInt(3)];
        json.path("timestamps").forEach(time -> records.add(new SimpleRecord(time.asLong(), bytes("key"), value)));
        if (records.isEmpty()) {
            records.add(new SimpleRecord(1000, null, value));
        }
        ByteBuffer batch = MemoryRecords.withIdempotentRecords(
            Compression.of(json.path("codec").asText("none")).build(),
            json.path("producer").asLong(-1),
            (short) json.path("epoch").asInt(-1),
            json.path("sequence").asInt(-1),
            records.toArray(SimpleRecord[]::new)).buffer();
        if (json.path("transactional").asBoolean()) {
            patch(batch, ATTRIBUTES_POSITION, "%04x".formatted(batch.getShort(ATTRIBUTES_POSITION) | TRANSACTIONAL));
        }
        if (json.has("patch")) {
            patch(batch, json.at("/patch/0").asInt(), json.at("/patch/1").asText());
        }
        ByteBuffer all = ByteBuffer.allocate(batch.remaining() * json.path("copies").asInt(1));
        while (all.hasRemaining()) {
            all.put(batch.duplicate());
        }
        return MemoryRecords.readableRecords(all.slice(0, all.limit() - json.path("cut").asInt(0)));
    }

    private static void patch(ByteBuffer batch, int position, String hexadecimal) {
        batch.put(position, HexFormat.of().parseHex(hexadecimal));
        if (position != CRC_POSITION) {
            CRC32C checksum = new CRC32C();
            checksum.update(batch.duplicate().position(ATTRIBUTES_POSITION));
            batch.putInt(CRC_POSITION, (int) checksum.getValue());
        }
    }

    private static byte[] bytes(String text) {
        if (text.startsWith(BASE64)) {
            return Base64.getDecoder().decode(text.substring(BASE64.length()));
        }
        return text.getBytes(StandardCharsets.UTF_8);
    }
}
