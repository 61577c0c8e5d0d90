import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.dataformat.yaml.YAMLMapper;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import org.apache.kafka.common.protocol.ApiKeys;
import org.yaml.snakeyaml.Yaml;

/** The cases of one API; see README.md. */
record Scenario(ApiKeys api, boolean isForController, JsonNode defaults, JsonNode cases) {
    static final ObjectMapper YAML = new YAMLMapper();

    static List<Scenario> readAll() throws IOException {
        List<Scenario> scenarios = new ArrayList<>();
        try (var files = Files.list(Path.of("tests/compare/scenarios"))) {
            for (Path file : files.sorted().toList()) {
                // Jackson does not resolve aliases.
                Object documents = new Yaml().load(Files.readString(file));
                YAML.valueToTree(documents).forEach(document -> scenarios.add(of(document)));
            }
        }
        return scenarios;
    }

    private static Scenario of(JsonNode document) {
        boolean isForController = document.path("listener").asText().equals("controller");
        ApiKeys api = api(document.get("api").asText());
        return new Scenario(api, isForController, document.path("defaults"), document.get("cases"));
    }

    static ApiKeys api(String name) {
        return Arrays.stream(ApiKeys.values()).filter(api -> api.name.equals(name)).findAny()
            .orElseThrow(() -> new IllegalArgumentException("Kafka has no API " + name));
    }

    static String title(ApiKeys api, boolean isForController) {
        return isForController ? api.name + " on a controller" : api.name;
    }

    String title() {
        return title(api, isForController);
    }
}
