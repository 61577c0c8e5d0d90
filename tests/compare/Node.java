import com.fasterxml.jackson.databind.JsonNode;
import java.nio.file.Path;
import java.time.Duration;
import java.time.Instant;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import javax.net.SocketFactory;
import org.apache.kafka.common.protocol.ApiKeys;

/** A cluster of one node, which is broker and controller. */
final class Node {
    private static final Duration TIMEOUT = Duration.ofMinutes(2);
    private static final long POLL_INTERVAL_MS = 2;

    private final int port;
    private final Path clientFiles;
    private final Map<String, Listener> listeners = new HashMap<>();
    private final Listener broker;
    private int barriers = 0;

    /**
     * Waits until the node coordinates groups, transactions and share states. `clientFiles` has the settings of each
     * principal, and is null for an open node.
     */
    Node(int port, Path clientFiles) throws Exception {
        this.port = port;
        this.clientFiles = clientFiles;
        broker = connect(Scenario.Target.BROKER, Principals.ADMIN);
        String barrier = create("barrier").asText();
        awaitSuccess(ApiKeys.FIND_COORDINATOR, "{coordinatorKeys: [group]}");
        awaitSuccess(ApiKeys.OFFSET_FETCH, "{groups: [{groupId: group}]}");
        awaitSuccess(ApiKeys.INIT_PRODUCER_ID, "{transactionalId: null}");
        awaitSuccess(ApiKeys.FIND_COORDINATOR, "{keyType: 1, coordinatorKeys: [barrier]}");
        awaitSuccess(ApiKeys.INIT_PRODUCER_ID, "{transactionalId: barrier, transactionTimeoutMs: 1000}");
        awaitSuccess(ApiKeys.FIND_COORDINATOR, "{keyType: 2, coordinatorKeys: ['group:" + barrier + ":0']}");
        awaitSuccess(ApiKeys.READ_SHARE_GROUP_STATE_SUMMARY,
            "{groupId: group, topics: [{topicId: '" + barrier + "', partitions: [{}]}]}");
    }

    /** The connection of a principal, which only scenarios use. */
    Listener listener(Scenario.Target target, String principal) throws Exception {
        String key = target + " " + principal;
        if (!listeners.containsKey(key)) {
            listeners.put(key, connect(target, principal));
        }
        return listeners.get(key);
    }

    Map<ApiKeys, List<Short>> versions(Scenario.Target target) throws Exception {
        Listener listener = listener(target, Principals.ADMIN);
        listener.disconnect();
        return listener.versions();
    }

    /** Replaces all ACLs. They apply after {@link #awaitMetadata}. */
    void resetAcls(String creations) throws Exception {
        awaitSuccess(ApiKeys.DELETE_ACLS, "{filters: [{resourceTypeFilter: 1, resourceNameFilter: null, "
            + "patternTypeFilter: 1, principalFilter: null, hostFilter: null, operation: 1, permissionType: 1}]}");
        awaitSuccess(ApiKeys.CREATE_ACLS, "{creations: " + creations + "}");
    }

    /** Replaces the topics of the last run by an empty one, and returns its id. */
    JsonNode resetTopics() throws Exception {
        for (JsonNode topic : broker.call(ApiKeys.METADATA, "{topics: null}").get("topics")) {
            // Kafka does not mark __remote_log_metadata as internal.
            if (!topic.get("name").asText().matches("__.*|barrier")) {
                broker.call(ApiKeys.DELETE_TOPICS, "{topics: [{name: " + topic.get("name") + "}], timeoutMs: 30000}");
            }
        }
        JsonNode id = create("topic");
        awaitMetadata();
        awaitSuccess(ApiKeys.DESCRIBE_PRODUCERS, "{topics: [{name: topic, partitionIndexes: [0, 1]}]}");
        return id;
    }

    /**
     * Waits until the broker has acted on all changes of the metadata. Kafka's broker shows a batch of changes before
     * it acts on them, so only a second change proves that it has completed the batch of the first.
     */
    void awaitMetadata() throws Exception {
        String resource = "{resources: [{resourceType: 2, resourceName: barrier, %s}]}";
        String describe = resource.formatted("configurationKeys: [retention.ms]");
        for (int change = 0; change < 2; change++) {
            int value = ++barriers;
            String alter = resource.formatted("configs: [{name: retention.ms, value: " + value + "}]");
            broker.call(ApiKeys.INCREMENTAL_ALTER_CONFIGS, alter);
            await(alter, () -> broker.call(ApiKeys.DESCRIBE_CONFIGS, describe).findPath("value").asInt() == value);
        }
    }

    /** Waits until all transactions that are ending have their markers, which follow the response. */
    void awaitMarkers() throws Exception {
        String ending = "{stateFilters: [PrepareCommit, PrepareAbort]}";
        await(ending, () -> broker.call(ApiKeys.LIST_TRANSACTIONS, ending).get("transactionStates").isEmpty());
    }

    /** The ports are those of tests/src/security.rs. */
    private Listener connect(Scenario.Target target, String principal) throws Exception {
        boolean isOpen = clientFiles == null;
        int offset = switch (target) {
            case BROKER -> isOpen ? 0 : 5;
            case CONTROLLER -> 1;
            case SASL -> 0;
        };
        var sockets = isOpen ? SocketFactory.getDefault() : Principals.sockets(clientFiles.resolve(principal));
        return new Listener(port + offset, sockets);
    }

    private JsonNode create(String topic) throws Exception {
        String request = "{topics: [{name: " + topic + ", numPartitions: 2, replicationFactor: 1}]}";
        return broker.call(ApiKeys.CREATE_TOPICS, request).findValue("topicId");
    }

    void awaitSuccess(ApiKeys api, String request) throws Exception {
        await(request, () -> broker.call(api, request).findValuesAsText("errorCode").stream().allMatch("0"::equals));
    }

    void awaitFailure(ApiKeys api, String request) throws Exception {
        await(request, () -> !broker.call(api, request).findValuesAsText("errorCode").stream().allMatch("0"::equals));
    }

    /** `condition` is POINTER or POINTER=VALUE. */
    void awaitField(ApiKeys api, String request, String condition) throws Exception {
        String[] parts = condition.split("=");
        await(request, () -> {
            JsonNode field = broker.call(api, request).at(parts[0]);
            return parts.length == 1 ? !field.isMissingNode() : field.asText().equals(parts[1]);
        });
    }

    private void await(String request, Callable<Boolean> condition) throws Exception {
        Instant deadline = Instant.now().plus(TIMEOUT);
        while (!condition.call()) {
            if (Instant.now().isAfter(deadline)) {
                throw new IllegalStateException("port " + port + " timed out: " + request);
            }
            Thread.sleep(POLL_INTERVAL_MS);
        }
    }
}
