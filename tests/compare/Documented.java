import com.fasterxml.jackson.core.JsonParser;
import com.fasterxml.jackson.databind.DeserializationFeature;
import com.fasterxml.jackson.dataformat.yaml.YAMLMapper;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Objects;
import java.util.Set;
import java.util.regex.Pattern;
import java.util.stream.IntStream;
import java.util.stream.Stream;

/** The tolerated differences, each of which the manual must describe; see README.md. */
final class Documented {
    private static final Path PAGE = Path.of("docs/differences.md");

    private record Entry(String section, List<String> quote,
            List<String> request, List<String> field, List<String> kafka, List<String> quorate) {
        /** The patterns, in the order of {@link Difference#columns}. */
        Stream<List<String>> columns() {
            return Stream.of(request, field, kafka, quorate);
        }

        boolean isDescribedIn(String page) {
            return !quote.isEmpty() && Arrays.stream(page.split("\n#+ "))
                .filter(text -> text.startsWith(section + "\n"))
                .map(text -> text.substring(section.length()).replaceAll("\\s+", " "))
                .anyMatch(text -> quote.stream().allMatch(words -> !words.isBlank() && text.contains(words)));
        }
    }

    private record Glob(Entry entry, String text, Pattern pattern) {
        Glob(Entry entry, String text) {
            this(entry, text, Pattern.compile(Pattern.quote(text).replace("*", "\\E.*\\Q")));
        }
    }

    private record Cell(List<Glob> alternatives) {
        /** The first alternative that matches, or null. */
        Glob find(String value) {
            return alternatives.stream().filter(glob -> glob.pattern.matcher(value).matches()).findFirst().orElse(null);
        }
    }

    final Path file;
    private final List<List<Cell>> rows = new ArrayList<>();
    private final Set<Glob> unused = new LinkedHashSet<>();

    Documented(Path file) throws IOException {
        this.file = file;
        YAMLMapper yaml = YAMLMapper.builder()
            .enable(JsonParser.Feature.STRICT_DUPLICATE_DETECTION)
            .enable(DeserializationFeature.ACCEPT_SINGLE_VALUE_AS_ARRAY)
            .enable(DeserializationFeature.FAIL_ON_NULL_CREATOR_PROPERTIES)
            .build();
        String page = Files.readString(PAGE);
        for (Entry entry : yaml.readValue(file.toFile(), Entry[].class)) {
            if (!entry.isDescribedIn(page)) {
                throw new IllegalArgumentException(
                    file + ": " + entry.quote + " is not in the section '" + entry.section + "' of " + PAGE);
            }
            rows.add(entry.columns().map(patterns -> cell(entry, patterns)).toList());
        }
    }

    /** Returns whether a row lists the difference, and marks the matching alternatives as used. */
    boolean accept(Difference difference) {
        List<String> values = difference.columns();
        for (List<Cell> row : rows) {
            List<Glob> found = IntStream.range(0, row.size()).mapToObj(at -> row.get(at).find(values.get(at))).toList();
            if (found.stream().allMatch(Objects::nonNull)) {
                found.forEach(unused::remove);
                return true;
            }
        }
        return false;
    }

    List<String> unused() {
        return unused.stream().map(glob -> file + ": " + glob.entry.quote + ": " + glob.text).toList();
    }

    private Cell cell(Entry entry, List<String> patterns) {
        List<Glob> alternatives = patterns.stream().map(text -> new Glob(entry, text)).toList();
        unused.addAll(alternatives);
        return new Cell(alternatives);
    }
}
