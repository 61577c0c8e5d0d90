import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.Map.entry;

import java.io.ByteArrayOutputStream;
import java.io.OutputStream;
import java.io.PrintStream;
import java.lang.reflect.InvocationTargetException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import org.apache.kafka.common.utils.internals.Exit;

/** Runs the main classes of Kafka's scripts by the names of the scripts, and any other command in a shell. */
final class Tools {
    record Result(int exitCode, String output) {}

    private static final long TIMEOUT_SECONDS = 180;
    private static final String PACKAGE = "org.apache.kafka.tools.";
    /** As in Kafka's scripts, CLASSPATH has jars that take precedence. */
    private static final String CLASS_PATH =
        System.getenv().getOrDefault("CLASSPATH", "") + ":" + System.getProperty("java.class.path");

    /** These tools run in this JVM, which saves a second for each call. */
    private static final Map<String, String> EMBEDDED = Map.ofEntries(
        entry("kafka-acls", PACKAGE + "AclCommand"),
        entry("kafka-broker-api-versions", PACKAGE + "BrokerApiVersionsCommand"),
        entry("kafka-client-metrics", PACKAGE + "ClientMetricsCommand"),
        entry("kafka-cluster", PACKAGE + "ClusterTool"),
        entry("kafka-configs", PACKAGE + "ConfigCommand"),
        entry("kafka-consumer-groups", PACKAGE + "consumer.group.ConsumerGroupCommand"),
        entry("kafka-consumer-perf-test", PACKAGE + "ConsumerPerformance"),
        entry("kafka-delegation-tokens", PACKAGE + "DelegationTokenCommand"),
        entry("kafka-delete-records", PACKAGE + "DeleteRecordsCommand"),
        entry("kafka-dump-log", PACKAGE + "DumpLogSegments"),
        entry("kafka-e2e-latency", PACKAGE + "EndToEndLatency"),
        entry("kafka-features", PACKAGE + "FeatureCommand"),
        entry("kafka-get-offsets", PACKAGE + "GetOffsetShell"),
        entry("kafka-groups", PACKAGE + "GroupsCommand"),
        entry("kafka-leader-election", PACKAGE + "LeaderElectionCommand"),
        entry("kafka-log-dirs", PACKAGE + "LogDirsCommand"),
        entry("kafka-metadata-quorum", PACKAGE + "MetadataQuorumCommand"),
        entry("kafka-producer-perf-test", PACKAGE + "ProducerPerformance"),
        entry("kafka-reassign-partitions", PACKAGE + "reassign.ReassignPartitionsCommand"),
        entry("kafka-share-consumer-perf-test", PACKAGE + "ShareConsumerPerformance"),
        entry("kafka-share-groups", PACKAGE + "consumer.group.ShareGroupCommand"),
        entry("kafka-streams-application-reset", PACKAGE + "StreamsResetter"),
        entry("kafka-streams-groups", PACKAGE + "streams.StreamsGroupCommand"),
        entry("kafka-topics", PACKAGE + "TopicCommand"),
        entry("kafka-transactions", PACKAGE + "TransactionsCommand"));

    /** These tools have static state or shutdown hooks, and need their own JVM. */
    private static final Map<String, String> FORKED = Map.of(
        "connect-mirror-maker", "org.apache.kafka.connect.mirror.MirrorMaker",
        "kafka-console-consumer", PACKAGE + "consumer.ConsoleConsumer",
        "kafka-console-producer", PACKAGE + "ConsoleProducer",
        "kafka-console-share-consumer", PACKAGE + "consumer.ConsoleShareConsumer",
        "kafka-replica-verification", PACKAGE + "ReplicaVerificationTool",
        "kafka-verifiable-consumer", PACKAGE + "VerifiableConsumer",
        "kafka-verifiable-producer", PACKAGE + "VerifiableProducer",
        "kafka-verifiable-share-consumer", PACKAGE + "VerifiableShareConsumer");

    /** If false, the output of a command is only its standard output. */
    static boolean includesStderr = true;

    static Result run(String command, String input) throws Exception {
        List<String> words = List.of(command.split(" +"));
        if (EMBEDDED.containsKey(words.get(0))) {
            return callMain(EMBEDDED.get(words.get(0)), words.stream().skip(1).toArray(String[]::new));
        }
        Path output = Path.of("command.out");
        Process process = start(command, output);
        try (var stdin = process.getOutputStream()) {
            stdin.write(input.getBytes(UTF_8));
        }
        if (!process.waitFor(TIMEOUT_SECONDS, TimeUnit.SECONDS)) {
            process.destroyForcibly();
        }
        return new Result(process.waitFor(), Files.readString(output));
    }

    static Process start(String command, Path output) throws Exception {
        List<String> words = List.of(command.split(" +"));
        List<String> arguments = new ArrayList<>();
        if (FORKED.containsKey(words.get(0))) {
            arguments.addAll(List.of("java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"));
            arguments.addAll(List.of("-cp", CLASS_PATH, FORKED.get(words.get(0))));
            arguments.addAll(words.subList(1, words.size()));
        } else {
            arguments.addAll(List.of("sh", "-c", command));
        }
        ProcessBuilder builder = new ProcessBuilder(arguments).redirectOutput(output.toFile());
        return builder.redirectError(ProcessBuilder.Redirect.DISCARD).redirectErrorStream(includesStderr).start();
    }

    private static Result callMain(String className, String[] arguments) throws Exception {
        // The first exit counts: a tool may catch the error that ends it, print it, and exit again.
        PrintStream discarded = new PrintStream(OutputStream.nullOutputStream());
        CompletableFuture<Integer> exitCode = new CompletableFuture<>();
        Exit.setExitProcedure((code, message) -> {
            exitCode.complete(code);
            System.setOut(discarded);
            throw new Error("exit");
        });
        PrintStream stdout = System.out;
        PrintStream stderr = System.err;
        ByteArrayOutputStream output = new ByteArrayOutputStream();
        System.setOut(new PrintStream(output, true, UTF_8));
        System.setErr(includesStderr ? System.out : discarded);
        try {
            Class.forName(className).getMethod("main", String[].class).invoke(null, (Object) arguments);
        } catch (InvocationTargetException error) {
            if (exitCode.complete(1)) {
                error.getCause().printStackTrace();
            }
        } finally {
            System.setOut(stdout);
            System.setErr(stderr);
        }
        return new Result(exitCode.getNow(0), output.toString(UTF_8));
    }
}
