import com.fasterxml.jackson.databind.JsonNode;
import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.common.protocol.ApiKeys;

/** Compare KAFKA_PORT QUORATE_PORT [API...]: the differential test. It runs in the root of the repository. */
final class Compare {
    private final Node kafka;
    private final Node quorate;
    private final Documented documented = new Documented();
    private int versions = 0;
    private int responses = 0;
    private int equalResponses = 0;
    private int failures = 0;

    private Compare(int kafkaPort, int quoratePort) throws Exception {
        kafka = new Node(kafkaPort);
        quorate = new Node(quoratePort);
    }

    public static void main(String[] arguments) throws Exception {
        Compare test = new Compare(Integer.parseInt(arguments[0]), Integer.parseInt(arguments[1]));
        List<ApiKeys> selected = List.of(arguments).stream().skip(2).map(Scenario::api).toList();
        List<Scenario> scenarios = Scenario.readAll();
        test.checkCoverage(scenarios);
        for (Scenario scenario : scenarios) {
            if (selected.isEmpty() || selected.contains(scenario.api())) {
                test.compare(scenario);
            }
        }
        if (selected.isEmpty()) {
            test.documented.unused().forEach(place -> test.fail("no longer occurs, remove it: " + place));
        }
        System.out.printf("%d versions of APIs, %d responses, %d equal, %d failures%n",
            test.versions, test.responses, test.equalResponses, test.failures);
        System.exit(test.failures == 0 ? 0 : 1);
    }

    private void checkCoverage(List<Scenario> scenarios) throws Exception {
        List<String> titles = scenarios.stream().map(Scenario::title).toList();
        for (boolean isForController : List.of(false, true)) {
            for (ApiKeys api : quorate.listener(isForController).versions().keySet()) {
                String title = Scenario.title(api, isForController);
                if (!titles.contains(title)) {
                    fail("advertised, but without a scenario: " + title);
                }
            }
        }
    }

    private void compare(Scenario scenario) throws Exception {
        Map<ApiKeys, List<Short>> advertised = quorate.listener(scenario.isForController()).versions();
        Map<Difference, List<Short>> unlisted = new LinkedHashMap<>();
        for (short version : advertised.getOrDefault(scenario.api(), List.of())) {
            for (Difference difference : differences(scenario, version)) {
                if (!documented.accept(difference)) {
                    unlisted.computeIfAbsent(difference, key -> new ArrayList<>()).add(version);
                }
            }
        }
        unlisted.forEach((difference, in) ->
            fail("not listed in " + Documented.FILE + ": " + difference + ", versions " + in));
    }

    private List<Difference> differences(Scenario scenario, short version) throws Exception {
        Map<String, JsonNode> expected = new Run(kafka, scenario, version).play();
        Map<String, JsonNode> actual = new Run(quorate, scenario, version).play();
        List<Difference> differences = new ArrayList<>();
        versions++;
        expected.forEach((name, response) -> {
            responses++;
            equalResponses += response.equals(actual.get(name)) ? 1 : 0;
            differences.addAll(Difference.between(scenario.title() + ": " + name, "", response, actual.get(name)));
        });
        return differences;
    }

    private void fail(String message) {
        System.out.println(message);
        failures++;
    }
}
