import com.fasterxml.jackson.databind.JsonNode;
import java.util.ArrayList;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Set;

/** A field with different values in the responses to a case. */
record Difference(String request, String field, String kafka, String quorate) {
    /** Compares normalized responses from `path` down. Of structs with different errors it reports only those. */
    static List<Difference> between(String request, String path, JsonNode kafka, JsonNode quorate) {
        if (kafka.equals(quorate)) {
            return List.of();
        }
        if (!kafka.isObject() || !quorate.isObject()) {
            return List.of(new Difference(request, path.isEmpty() ? "/" : path, summary(kafka), summary(quorate)));
        }
        Set<String> names = new LinkedHashSet<>(List.of("errorCode"));
        if (kafka.path("errorCode").equals(quorate.path("errorCode"))) {
            kafka.fieldNames().forEachRemaining(names::add);
            quorate.fieldNames().forEachRemaining(names::add);
        }
        List<Difference> differences = new ArrayList<>();
        for (String name : names) {
            differences.addAll(between(request, path + "/" + name, kafka.path(name), quorate.path(name)));
        }
        return differences;
    }

    List<String> columns() {
        return List.of(request, field, kafka, quorate);
    }

    private static String summary(JsonNode json) {
        if (json.isObject()) {
            return json.isEmpty() ? "[]" : json.findPath("errorCode").asText("present");
        }
        return json.asText("absent");
    }
}
