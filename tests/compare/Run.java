import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.node.ObjectNode;
import com.fasterxml.jackson.databind.node.TextNode;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.protocol.ApiKeys;
import org.apache.kafka.common.protocol.Errors;

/** Plays a scenario in one version against one node. */
final class Run {
    private static final Pattern VARIABLE = Pattern.compile("\"\\$(\\w+)\"");
    private static final Pattern COLUMN = Pattern.compile("\\$(\\d)");
    private static final String TIMED_OUT = String.valueOf(Errors.REQUEST_TIMED_OUT.code());

    private final Node node;
    private final Scenario scenario;
    private final short version;
    private final Map<String, JsonNode> variables = new HashMap<>();
    private final Map<String, JsonNode> responses = new LinkedHashMap<>();
    private boolean mayHaveChangedMetadata = false;
    private boolean hasTestedApi = false;

    /** Plays every scenario in all of Kafka's versions against the node at PORT, so that a proxy can record them. */
    public static void main(String[] arguments) throws Exception {
        Node node = new Node(Integer.parseInt(arguments[0]), null);
        for (Scenario scenario : Scenario.readAll("scenarios")) {
            ApiKeys api = scenario.api();
            if (scenario.target() == Scenario.Target.BROKER) {
                for (short version = api.oldestVersion(); version <= api.latestVersion(false); version++) {
                    new Run(node, scenario, version).play();
                }
            }
        }
    }

    Run(Node node, Scenario scenario, short version) {
        this.node = node;
        this.scenario = scenario;
        this.version = version;
    }

    /** Returns the normalized responses by the names of their cases. */
    Map<String, JsonNode> play() throws Exception {
        if (scenario.isSecured()) {
            node.resetAcls(Principals.acls(scenario));
        }
        variables.put("topicId", node.resetTopics());
        variables.put("unknownId", TextNode.valueOf(new Uuid(7, 7).toString()));
        variables.put("group", TextNode.valueOf(scenario.api().name + version));
        variables.put("transaction", TextNode.valueOf(scenario.api().name + version + "-id"));
        playCases(scenario.cases());
        if (!hasTestedApi) {
            throw new IllegalStateException(scenario.title() + " has no case for version " + version);
        }
        return responses;
    }

    private void playCases(JsonNode cases) throws Exception {
        for (var entry : cases.properties()) {
            ObjectNode fields = entry.getValue().deepCopy();
            if (version < fields.path("_since").asInt(version) || version > fields.path("_until").asInt(version)) {
                continue;
            }
            JsonNode following = fields.path("_then");
            fields.remove("_then");
            for (JsonNode row : fields.has("_each") ? fields.remove("_each") : List.of(fields.arrayNode())) {
                int column = 1;
                for (JsonNode value : row.isArray() ? row : List.of(row)) {
                    variables.put(String.valueOf(column++), substitute(value));
                }
                sendAsEach(entry.getKey(), fields);
                playCases(following);
            }
        }
    }

    private void sendAsEach(String template, ObjectNode fields) throws Exception {
        if (fields.has("_api") || fields.has("_as") || !scenario.needs().isArray()) {
            send(template, fields, fields.path("_as").asText(Principals.ADMIN));
            return;
        }
        for (String principal : Principals.of(scenario)) {
            variables.put("new", TextNode.valueOf("unknown-" + principal + version));
            send(template + " as " + principal, fields, principal);
        }
    }

    private void send(String template, ObjectNode fields, String principal) throws Exception {
        String name = COLUMN.matcher(template).replaceAll(column -> Responses.text(variable(column.group(1))));
        boolean isTested = !fields.has("_api");
        ApiKeys api = isTested ? scenario.api() : Scenario.api(fields.get("_api").asText());
        if (isTested) {
            scenario.defaults().properties().forEach(field -> fields.putIfAbsent(field.getKey(), field.getValue()));
            hasTestedApi = true;
        }
        if (mayHaveChangedMetadata && !api.forwardable) {
            node.awaitMetadata();
        }
        mayHaveChangedMetadata = api.forwardable;
        if (fields.path("_await").asText().equals("failure")) {
            node.awaitFailure(api, substitute(fields).toString());
        } else if (fields.path("_await").asText().startsWith("/")) {
            node.awaitField(api, substitute(fields).toString(), fields.get("_await").asText());
        } else if (fields.has("_await")) {
            node.awaitSuccess(api, substitute(fields).toString());
            node.awaitMarkers();
        }
        boolean isForTarget = isTested || scenario.target() == Scenario.Target.SASL;
        Listener listener = node.listener(isForTarget ? scenario.target() : Scenario.Target.BROKER, principal);
        if (!scenario.keepsConnections() || fields.has("_reconnect")) {
            listener.disconnect();
        }
        JsonNode response;
        try {
            short sent = isTested ? version : api.latestVersion(false);
            response = listener.call(api, sent, substitute(fields));
            // A search in Kafka's remote storage sometimes times out, and then succeeds at once.
            if (api == ApiKeys.LIST_OFFSETS && response.findValuesAsText("errorCode").contains(TIMED_OUT)) {
                response = listener.call(api, sent, substitute(fields));
            }
        } catch (Exception failure) {
            throw new IllegalStateException(scenario.title() + " v" + version + ": " + name, failure);
        }
        if (api == ApiKeys.END_TXN || api == ApiKeys.INIT_PRODUCER_ID) {
            node.awaitMarkers();
        }
        for (var saved : fields.path("_save").properties()) {
            JsonNode value = response.at(saved.getValue().asText());
            if (value.isBinary()) {
                value = TextNode.valueOf(Messages.BASE64 + value.asText());
            }
            // The comparison reports the missing field; the following cases are still sent.
            variables.put(saved.getKey(), value.isMissingNode() ? variable("unknownId") : value);
        }
        if (responses.put(name, Responses.normalize("", response, variables)) != null) {
            throw new IllegalStateException(scenario.title() + " has two cases with the name: " + name);
        }
    }

    private JsonNode substitute(JsonNode template) throws Exception {
        Matcher names = VARIABLE.matcher(template.toString());
        String json = names.replaceAll(name -> Matcher.quoteReplacement(variable(name.group(1)).toString()));
        return Scenario.YAML.readTree(json);
    }

    private JsonNode variable(String name) {
        return Objects.requireNonNull(variables.get(name), "undefined variable " + name);
    }
}
