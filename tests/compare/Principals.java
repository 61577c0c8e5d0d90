import com.fasterxml.jackson.databind.JsonNode;
import java.io.IOException;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import javax.net.SocketFactory;
import org.apache.kafka.common.acl.AclPermissionType;
import org.apache.kafka.common.config.ConfigDef;
import org.apache.kafka.common.resource.PatternType;
import org.apache.kafka.common.security.ssl.DefaultSslEngineFactory;
import org.apache.kafka.common.utils.Utils;
import org.apache.kafka.common.utils.internals.SecurityUtils;

/** The principals that play a scenario with `needs`, and their ACLs; see README.md. */
final class Principals {
    static final String ADMIN = "admin";
    private static final List<String> TYPES = List.of("Topic", "Group", "Cluster", "TransactionalId", "User");
    /** Each has one of two needs. */
    private static final List<String> PARTIAL = List.of("first", "second");

    /** `allowed` is last, because its requests change the state. */
    static List<String> of(Scenario scenario) {
        List<String> principals = new ArrayList<>(List.of("unlisted", "denied", "describer"));
        if (scenario.needs().size() > 1) {
            principals.addAll(PARTIAL);
        }
        principals.add("allowed");
        return principals;
    }

    /** The creations of a CreateAcls request. */
    static String acls(Scenario scenario) {
        List<String> acls = new ArrayList<>();
        for (String type : scenario.needs().isArray() ? TYPES : List.<String>of()) {
            acls.add(acl("denied", AclPermissionType.ALLOW, "All", type, "*"));
            acls.add(acl("describer", AclPermissionType.ALLOW, "Describe", type, "*"));
        }
        for (int index = 0; index < scenario.needs().size(); index++) {
            String[] need = scenario.needs().get(index).asText().split(" ");
            for (String prefix : List.of("topic", "unknown", "User:unknown", scenario.api().name)) {
                acls.add(acl("allowed", AclPermissionType.ALLOW, need[0], need[1], prefix));
                acls.add(acl("denied", AclPermissionType.DENY, need[0], need[1], prefix));
                if (index < PARTIAL.size()) {
                    acls.add(acl(PARTIAL.get(index), AclPermissionType.ALLOW, need[0], need[1], prefix));
                }
            }
        }
        return acls.stream().distinct().toList().toString();
    }

    /** Returns whether a case has another response for `allowed` than for `denied` and for `unlisted`. */
    static boolean dependsOnAcls(Map<String, JsonNode> responses) {
        return responses.keySet().stream().anyMatch(name -> List.of(" as denied", " as unlisted").stream()
            .noneMatch(other -> responses.get(name).equals(responses.get(name.replace(" as allowed", other)))));
    }

    /** TLS with the certificate in a file of client settings. */
    static SocketFactory sockets(Path settings) throws IOException {
        try (DefaultSslEngineFactory factory = new DefaultSslEngineFactory()) {
            factory.configure(new ConfigDef().withClientSslSupport().parse(Utils.loadProps(settings.toString())));
            return factory.sslContext().getSocketFactory();
        }
    }

    private static String acl(String user, AclPermissionType permission, String operation, String type, String prefix) {
        boolean isCluster = type.equals("Cluster");
        PatternType pattern = isCluster || prefix.equals("*") ? PatternType.LITERAL : PatternType.PREFIXED;
        return Scenario.YAML.createObjectNode()
            .put("principal", "User:" + user)
            .put("host", "*")
            .put("permissionType", permission.code())
            .put("operation", SecurityUtils.operation(operation).code())
            .put("resourceType", SecurityUtils.resourceType(type).code())
            .put("resourcePatternType", pattern.code())
            .put("resourceName", isCluster ? "kafka-cluster" : prefix)
            .toString();
    }
}
