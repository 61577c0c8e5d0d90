import com.fasterxml.jackson.databind.JsonNode;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.common.protocol.ApiKeys;

/**
 * Compare KAFKA QUORATE SECURED_KAFKA SECURED_QUORATE CLIENT_FILES [API...]: the differential test. The nodes are
 * given by their ports. CLIENT_FILES has a directory for each secured port. It runs in the root of the repository.
 * Compare KAFKA QUORATE plays the scenarios of tiered storage.
 */
final class Compare {
    private record Nodes(Node kafka, Node quorate) {}

    private final List<ApiKeys> selected;
    private final Documented documented;
    private int versions = 0;
    private int responses = 0;
    private int equalResponses = 0;
    private int failures = 0;

    private Compare(List<ApiKeys> selected, String differences) throws Exception {
        documented = new Documented(Path.of("tests/compare", differences));
        this.selected = selected;
    }

    public static void main(String[] arguments) throws Exception {
        List<ApiKeys> selected = List.of(arguments).stream().skip(5).map(Scenario::api).toList();
        boolean isTiered = arguments.length == 2;
        Compare test = new Compare(selected, isTiered ? "tiered-differences.yaml" : "differences.yaml");
        Nodes nodes = new Nodes(open(arguments[0]), open(arguments[1]));
        if (isTiered) {
            for (Scenario scenario : Scenario.readAll("tiered")) {
                test.compare(nodes, scenario);
            }
        } else {
            test.compareAll(nodes, "scenarios");
            Nodes secured = new Nodes(secured(arguments[2], arguments[4]), secured(arguments[3], arguments[4]));
            test.compareAll(secured, "secured");
        }
        if (selected.isEmpty()) {
            test.documented.unused().forEach(place -> test.fail("no longer occurs, remove it: " + place));
        }
        System.out.printf("%d versions of APIs, %d responses, %d equal, %d failures%n",
            test.versions, test.responses, test.equalResponses, test.failures);
        System.exit(test.failures == 0 ? 0 : 1);
    }

    private static Node open(String port) throws Exception {
        return new Node(Integer.parseInt(port), null);
    }

    private static Node secured(String port, String clientFiles) throws Exception {
        return new Node(Integer.parseInt(port), Path.of(clientFiles, port));
    }

    private void compareAll(Nodes nodes, String directory) throws Exception {
        List<Scenario> scenarios = Scenario.readAll(directory);
        checkCoverage(nodes.quorate, scenarios);
        for (Scenario scenario : scenarios) {
            if (selected.isEmpty() || selected.contains(scenario.api())) {
                compare(nodes, scenario);
            }
        }
    }

    private void checkCoverage(Node quorate, List<Scenario> scenarios) throws Exception {
        List<String> titles = scenarios.stream().map(Scenario::title).toList();
        for (Scenario.Target target : List.of(Scenario.Target.BROKER, Scenario.Target.CONTROLLER)) {
            for (ApiKeys api : quorate.versions(target).keySet()) {
                String title = Scenario.title(api, target);
                if (!titles.contains(title)) {
                    fail("advertised, but without a scenario: " + title);
                }
            }
        }
    }

    private void compare(Nodes nodes, Scenario scenario) throws Exception {
        Map<ApiKeys, List<Short>> advertised = nodes.quorate.versions(scenario.target());
        Map<Difference, List<Short>> unlisted = new LinkedHashMap<>();
        for (short version : advertised.getOrDefault(scenario.api(), List.of())) {
            for (Difference difference : differences(nodes, scenario, version)) {
                if (!documented.accept(difference)) {
                    unlisted.computeIfAbsent(difference, key -> new ArrayList<>()).add(version);
                }
            }
        }
        unlisted.forEach((difference, in) ->
            fail("not listed in " + documented.file + ": " + difference + ", versions " + in));
    }

    private List<Difference> differences(Nodes nodes, Scenario scenario, short version) throws Exception {
        Map<String, JsonNode> expected = new Run(nodes.kafka, scenario, version).play();
        Map<String, JsonNode> actual = new Run(nodes.quorate, scenario, version).play();
        List<Difference> differences = new ArrayList<>();
        versions++;
        boolean hasNeeds = !scenario.needs().isEmpty() && scenario.target() == Scenario.Target.BROKER;
        if (hasNeeds && !Principals.dependsOnAcls(expected)) {
            fail("has no case in which its needs matter to Kafka: " + scenario.title() + " v" + version);
        }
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
