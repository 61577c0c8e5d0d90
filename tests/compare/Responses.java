import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.node.ObjectNode;
import com.fasterxml.jackson.databind.node.TextNode;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.stream.Collectors;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.protocol.Errors;

/** Removes from responses what also differs between two clusters of Kafka, and the wording of texts. */
final class Responses {
    /** Fields of which only the presence of a value is compared. */
    private static final Set<String> ARBITRARY = Set.of(
        "errorMessage", "batchIndexErrorMessage", "documentation", "port", "clusterId", "topicId", "memberId",
        "producerId", "logDir", "totalBytes", "usableBytes", "logAppendTimeMs", "finalizedFeaturesEpoch",
        "replicaDirectoryId", "lastFetchTimestamp", "lastCaughtUpTimestamp", "clientInstanceId", "subscriptionId",
        "tokenId", "hmac", "issueTimestamp", "issueTimestampMs", "expiryTimestamp", "expiryTimestampMs", "maxTimestamp",
        "maxTimestampMs", "authBytes", "transactionStartTimeMs", "acknowledgeErrorMessage");
    private static final Set<String> NO_VALUE = Set.of("null", "", "-1", Uuid.ZERO_UUID.toString());
    /** Fields that identify an element of an array. The protocol does not define the order of such elements. */
    private static final List<String> KEYS = List.of(
        "name", "topic", "topicName", "resourceName", "groupId", "key", "feature", "apiKey", "index", "partition",
        "partitionIndex", "partitionId", "topicId", "principal", "user", "mechanism", "entity", "tokenId",
        "transactionalId");
    /** Arrays whose order programs rely on. */
    private static final Set<String> ORDERED = Set.of("synonyms", "entity", "values");
    /** The timestamps in scenarios are lower, so a higher one is from the clock of a node. */
    private static final long CLOCK_MS_MIN = 1_000_000_000_000L;

    static JsonNode normalize(String field, JsonNode json, Map<String, JsonNode> variables) {
        if (json.isObject()) {
            ObjectNode struct = Scenario.YAML.createObjectNode();
            json.forEachEntry((name, value) -> struct.set(name, normalize(name, value, variables)));
            if (json.path("currentVoters").size() > 0) {
                // The number of elections depends on time.
                struct.remove("leaderEpoch");
            }
            return struct;
        }
        if (json.isArray() && (json.isEmpty() || json.get(0).isObject())) {
            List<JsonNode> elements = new ArrayList<>();
            json.forEach(element -> elements.add(normalize(field, element, variables)));
            return ORDERED.contains(field) ? inOrder(elements) : byKey(elements);
        }
        if (field.equals("mechanisms")) {
            return inOrder(json.valueStream().sorted(Comparator.comparing(JsonNode::asText)).toList());
        }
        return TextNode.valueOf(value(field, json, variables));
    }

    static String text(JsonNode json) {
        return json.isContainerNode() ? json.toString().replace("\"", "") : json.asText();
    }

    private static String value(String field, JsonNode json, Map<String, JsonNode> variables) {
        String text = text(json);
        if (field.equals("errorCode") || field.endsWith("ErrorCode")) {
            return Errors.forCode(json.shortValue()).name();
        }
        if (NO_VALUE.contains(text)) {
            return text.isEmpty() ? "empty" : text;
        }
        for (var variable : variables.entrySet()) {
            boolean isNamed = Character.isLetter(variable.getKey().charAt(0));
            if (isNamed && json.isTextual() && json.equals(variable.getValue())) {
                return "$" + variable.getKey();
            }
        }
        boolean isSession = field.equals("sessionId") && json.asInt() != 0;
        boolean isMarkerTime = field.equals("lastTimestamp") && json.asLong() > CLOCK_MS_MIN;
        return isSession || isMarkerTime || ARBITRARY.contains(field) ? "set" : text;
    }

    private static JsonNode inOrder(List<JsonNode> elements) {
        return TextNode.valueOf(elements.stream().map(Responses::text).collect(Collectors.joining(",", "[", "]")));
    }

    /** Returns the elements as an object. A repeated key gets a plus sign. */
    private static JsonNode byKey(List<JsonNode> elements) {
        if (elements.stream().allMatch(element -> KEYS.stream().anyMatch(element::has))) {
            elements.sort(Comparator.comparing(JsonNode::toString));
        }
        ObjectNode keyed = Scenario.YAML.createObjectNode();
        for (JsonNode element : elements) {
            String key = KEYS.stream().filter(element::has).map(name -> element.get(name).asText()).findFirst()
                .orElse(String.valueOf(keyed.size()));
            while (keyed.has(key)) {
                key += "+";
            }
            keyed.set(key, element);
        }
        return keyed;
    }
}
