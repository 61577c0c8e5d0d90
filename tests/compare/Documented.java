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

/** The tables of the page of differences. The code spans of a cell are alternatives, in which `*` matches any text. */
final class Documented {
    static final Path PAGE = Path.of("docs/differences.md");
    private static final Pattern CODE_SPAN = Pattern.compile("`([^`]+)`");
    /** The columns before the reason. */
    private static final int COLUMNS = 4;

    private record Glob(int line, String text, Pattern pattern) {
        Glob(int line, String text) {
            this(line, text, Pattern.compile(Pattern.quote(text).replace("*", "\\E.*\\Q")));
        }
    }

    private record Cell(List<Glob> alternatives) {
        /** The first alternative that matches, or null. */
        Glob find(String value) {
            return alternatives.stream().filter(glob -> glob.pattern.matcher(value).matches()).findFirst().orElse(null);
        }
    }

    private final List<List<Cell>> rows = new ArrayList<>();
    private final Set<Glob> unused = new LinkedHashSet<>();

    Documented() throws IOException {
        List<String> lines = Files.readAllLines(PAGE);
        for (int index = 0; index < lines.size(); index++) {
            if (lines.get(index).startsWith("| `")) {
                addRow(index + 1, lines.get(index).substring(1).split("\\|"));
            }
        }
    }

    /** Returns whether a row lists the difference, and marks the matching alternatives as used. */
    boolean accept(Difference difference) {
        List<String> values = difference.columns();
        for (List<Cell> row : rows) {
            List<Glob> found = IntStream.range(0, COLUMNS).mapToObj(at -> row.get(at).find(values.get(at))).toList();
            if (found.stream().allMatch(Objects::nonNull)) {
                found.forEach(unused::remove);
                return true;
            }
        }
        return false;
    }

    List<String> unused() {
        return unused.stream().map(glob -> PAGE + ":" + glob.line + ": " + glob.text).toList();
    }

    private void addRow(int line, String[] cells) {
        if (cells.length != COLUMNS + 1 || cells[COLUMNS].isBlank()) {
            throw new IllegalArgumentException(PAGE + ":" + line + ": a row needs four patterns and a reason");
        }
        rows.add(Arrays.stream(cells, 0, COLUMNS).map(text -> cell(line, text)).toList());
    }

    private Cell cell(int line, String text) {
        List<Glob> alternatives = CODE_SPAN.matcher(text).results().map(span -> new Glob(line, span.group(1))).toList();
        unused.addAll(alternatives);
        return new Cell(alternatives);
    }
}
