import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.stream.Collectors;
import java.util.stream.Stream;

/**
 * Runs the commands of the given files through Kafka's tools and through `$QUORATE tool`, and compares their standard
 * outputs and their exit codes. The lines of a file are:
 *
 * <pre>
 *   $ COMMAND   runs through both; its words are separated by spaces, without quotes
 *   | TEXT      a line of its standard input
 *   ? CODE      its exit code, if that is not 0
 *   ~ RE        the matches of the regular expression are not compared
 *   unordered   neither is the order of the lines
 *   > COMMAND   runs once, in a shell or through Kafka's tool, and must succeed
 *   + COMMAND   the same in the background, until the end of the file
 * </pre>
 *
 * SIDE in a command is another word for each of the two runs, so that both can create or delete something. A backslash
 * continues a line, and # begins a comment line.
 */
public final class Comparison {
    /** A command without SIDE is repeated, as the two runs may see different states of a cluster. */
    private static final int ATTEMPTS = 5;
    private static final long RETRY_BACKOFF_MS = 200;

    private final List<Process> background = new ArrayList<>();
    private int commands;
    private int failures;

    public static void main(String[] files) throws Exception {
        Tools.includesStderr = false;
        Comparison comparison = new Comparison();
        for (String file : files) {
            String text = Files.readString(Path.of(file)).replaceAll("\\\\\n *", "").replaceAll("(?m)^(#.*)?\n", "");
            try {
                for (String step : text.replace("$BROKERS", System.getenv("BROKERS")).split("\n(?=[$>+] )")) {
                    comparison.run(step.lines().toList());
                }
            } finally {
                comparison.background.forEach(Process::destroy);
            }
        }
        System.out.printf("%d commands, %d failed%n", comparison.commands, comparison.failures);
        System.exit(comparison.failures == 0 ? 0 : 1);
    }

    private void run(List<String> step) throws Exception {
        String command = step.get(0).substring(2);
        switch (step.get(0).charAt(0)) {
            case '+' -> background.add(Tools.start(command, Path.of("background.out")));
            case '>' -> {
                if (Tools.run(command, "").exitCode() != 0) {
                    throw new IllegalStateException("failed: " + command);
                }
            }
            default -> compare(command, step);
        }
    }

    private void compare(String command, List<String> step) throws Exception {
        String served = "\"$QUORATE\" tool '" + String.join("' '", command.split(" +")) + "'";
        int exitCode = marked(step, "? ").mapToInt(Integer::parseInt).findAny().orElse(0);
        commands++;
        for (int attempt = 1; ; attempt++) {
            Tools.Result expected = result(command, "javas", step);
            Tools.Result actual = result(served, "rusts", step);
            if (expected.equals(actual) && actual.exitCode() == exitCode) {
                System.out.println("ok      " + command);
                return;
            }
            if (command.contains("SIDE") || attempt == ATTEMPTS) {
                failures++;
                System.out.printf("FAILED  %s%n%s%s", command, text("Kafka", expected), text("Quorate", actual));
                return;
            }
            Thread.sleep(RETRY_BACKOFF_MS);
        }
    }

    private static Tools.Result result(String command, String side, List<String> step) throws Exception {
        String input = marked(step, "| ").map(line -> line + "\n").collect(Collectors.joining());
        Tools.Result result = Tools.run(command.replace("SIDE", side), input);
        String output = command.contains("SIDE") ? result.output().replace(side, "SIDE") : result.output();
        for (String pattern : marked(step, "~ ").toList()) {
            output = output.replaceAll(pattern, "~");
        }
        if (step.contains("unordered")) {
            output = output.lines().map(String::strip).sorted().collect(Collectors.joining("\n"));
        }
        return new Tools.Result(result.exitCode(), output);
    }

    private static Stream<String> marked(List<String> lines, String mark) {
        return lines.stream().filter(line -> line.startsWith(mark)).map(line -> line.substring(mark.length()));
    }

    private static String text(String name, Tools.Result result) {
        return "    %s, exit code %d:%n%s".formatted(name, result.exitCode(), result.output().replace("\n", "$\n").indent(8));
    }
}
