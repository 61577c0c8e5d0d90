import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.dataformat.yaml.YAMLMapper;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Locale;
import org.apache.kafka.common.protocol.ApiKeys;
import org.yaml.snakeyaml.LoaderOptions;
import org.yaml.snakeyaml.Yaml;

/** The cases of one API; see README.md. */
record Scenario(ApiKeys api, Target target, boolean isSecured, JsonNode needs, JsonNode defaults, JsonNode cases) {
    static final ObjectMapper YAML = new YAMLMapper();

    /** The listener that gets the requests of the API under test. */
    enum Target { BROKER, CONTROLLER, SASL }

    static List<Scenario> readAll(String directory) throws IOException {
        boolean isSecured = directory.equals("secured");
        List<Scenario> scenarios = new ArrayList<>();
        LoaderOptions options = new LoaderOptions();
        options.setMaxAliasesForCollections(Integer.MAX_VALUE);
        try (var files = Files.list(Path.of("tests/compare", directory))) {
            for (Path file : files.sorted().toList()) {
                // Jackson does not resolve aliases.
                Object documents = new Yaml(options).load(Files.readString(file));
                YAML.valueToTree(documents).forEach(document -> scenarios.addAll(of(document, isSecured)));
            }
        }
        return scenarios;
    }

    private static List<Scenario> of(JsonNode document, boolean isSecured) {
        ApiKeys api = api(document.get("api").asText());
        JsonNode needs = document.path("needs");
        Target named = Target.valueOf(document.path("listener").asText("broker").toUpperCase(Locale.ROOT));
        List<Target> targets = needs.isArray() ? List.of(Target.BROKER, Target.CONTROLLER) : List.of(named);
        JsonNode defaults = document.path("defaults");
        return targets.stream().map(on -> new Scenario(api, on, isSecured, needs, defaults, document.get("cases")))
            .toList();
    }

    static ApiKeys api(String name) {
        return Arrays.stream(ApiKeys.values()).filter(api -> api.name.equals(name)).findAny()
            .orElseThrow(() -> new IllegalArgumentException("Kafka has no API " + name));
    }

    static String title(ApiKeys api, Target target) {
        return target == Target.CONTROLLER ? api.name + " on a controller" : api.name;
    }

    /** A share session ends with its connection. */
    boolean keepsConnections() {
        return isSecured || api == ApiKeys.SHARE_FETCH || api == ApiKeys.SHARE_ACKNOWLEDGE;
    }

    String title() {
        return title(api, target);
    }
}
