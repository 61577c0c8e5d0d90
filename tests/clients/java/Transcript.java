import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Instant;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import java.util.stream.Collectors;

/**
 * Runs the commands of the given files and checks their output. The lines of a file are:
 *
 * <pre>
 *   $ COMMAND   runs once; the words of Kafka's tools are separated by spaces, without quotes
 *   ~ COMMAND   is repeated until its output is as expected
 *   + COMMAND   runs in the background until "$ stop" or the end of the file, and writes to background.out
 *   | TEXT      a line of the command's standard input
 *   ? CODE      its exit code, if that is not 0
 *   ! TEXT      no line of its output contains the text
 *   = NAME RE   sets $NAME to the first group of the regular expression in its output
 *   TEXT        a line of its output contains the text
 * </pre>
 *
 * In a text, "..." matches anything, and a space any white space. $NAME is an environment variable, a backslash
 * continues a line, and # begins a comment line.
 */
public final class Transcript {
    private static final long RETRY_SECONDS = Long.getLong("retry.seconds", 180);
    private static final long RETRY_BACKOFF_MS = 500;
    private static final Pattern VARIABLE = Pattern.compile("\\$([A-Z][A-Z_0-9]*)");

    private final List<Process> background = new ArrayList<>();
    private final Map<String, String> variables = new HashMap<>(System.getenv());
    private int commands;
    private int failures;

    public static void main(String[] files) throws Exception {
        Transcript transcript = new Transcript();
        for (String file : files) {
            try {
                for (String step : read(Path.of(file)).split("\n(?=[$~+] )")) {
                    transcript.run(transcript.expand(step).lines().toList());
                }
            } finally {
                transcript.stopBackground();
            }
        }
        System.out.printf("%d commands, %d failed%n", transcript.commands, transcript.failures);
        System.exit(transcript.failures == 0 ? 0 : 1);
    }

    private static String read(Path file) throws Exception {
        return Files.readString(file).replaceAll("\\\\\n *", "").replaceAll("(?m)^(#.*)?\n", "");
    }

    private String expand(String text) {
        return VARIABLE.matcher(text).replaceAll(variable -> {
            String value = Objects.requireNonNull(variables.get(variable.group(1)), variable.group() + " is not set");
            return Matcher.quoteReplacement(value);
        });
    }

    private void run(List<String> step) throws Exception {
        char prompt = step.get(0).charAt(0);
        String command = step.get(0).substring(2);
        if (prompt == '+') {
            background.add(Tools.start(command, Path.of("background.out")));
        } else if (command.equals("stop")) {
            stopBackground();
        } else {
            check(command, step.subList(1, step.size()), prompt == '~' ? RETRY_SECONDS : 0);
        }
    }

    private void stopBackground() throws InterruptedException {
        for (Process process : background) {
            process.destroy();
            process.waitFor();
        }
        background.clear();
    }

    private void check(String command, List<String> lines, long retrySeconds) throws Exception {
        String input = marked(lines, "| ").stream().map(line -> line + "\n").collect(Collectors.joining());
        Instant deadline = Instant.now().plusSeconds(retrySeconds);
        Tools.Result result = Tools.run(command, input);
        while (!unmet(lines, result).isEmpty() && Instant.now().isBefore(deadline)) {
            Thread.sleep(RETRY_BACKOFF_MS);
            result = Tools.run(command, input);
        }
        commands++;
        List<String> unmet = unmet(lines, result);
        System.out.println((unmet.isEmpty() ? "ok      " : "FAILED  ") + command);
        if (!unmet.isEmpty()) {
            failures++;
            System.out.printf("    expected %s%n%s", unmet, result.output().indent(8));
        }
    }

    private List<String> unmet(List<String> lines, Tools.Result result) {
        List<String> unmet = new ArrayList<>();
        int exitCode = marked(lines, "? ").stream().map(Integer::parseInt).findAny().orElse(0);
        if (result.exitCode() != exitCode) {
            unmet.add("exit code " + exitCode + ", not " + result.exitCode());
        }
        for (String line : lines) {
            boolean isMet = switch (line.split(" ")[0]) {
                case "|", "?" -> true;
                case "=" -> capture(result.output(), line.substring(2));
                case "!" -> !contains(result.output(), line.substring(2));
                default -> contains(result.output(), line);
            };
            if (!isMet) {
                unmet.add(line);
            }
        }
        return unmet;
    }

    private boolean capture(String output, String definition) {
        String[] parts = definition.split(" ", 2);
        Matcher matcher = Pattern.compile(parts[1]).matcher(output);
        boolean isFound = matcher.find();
        variables.put(parts[0], isFound ? matcher.group(1) : "");
        return isFound;
    }

    private static List<String> marked(List<String> lines, String mark) {
        return lines.stream().filter(line -> line.startsWith(mark)).map(line -> line.substring(mark.length())).toList();
    }

    /** A number at the start or the end of the text does not match a part of a longer one. */
    private static boolean contains(String output, String text) {
        String pattern = Arrays.stream(text.split("\\.{3}")).map(Pattern::quote).collect(Collectors.joining(".*"));
        String boundary = "(?:(?<!\\d)|(?!\\d))";
        return Pattern.compile(boundary + pattern + boundary).matcher(output.replaceAll("\\h+", " ")).find();
    }
}
