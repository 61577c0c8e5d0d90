import java.io.IOException;
import java.nio.file.Path;
import java.util.Map;
import java.util.Properties;
import java.util.TreeMap;
import com.fasterxml.jackson.databind.ObjectMapper;
import kafka.server.KafkaConfig;
import org.apache.kafka.common.config.ConfigDef;
import org.apache.kafka.common.config.types.Password;
import org.apache.kafka.common.utils.Utils;

/**
 * Reads the files DIRECTORY/0 to DIRECTORY/COUNT-1 as a Kafka server does, and prints one line of JSON for each: its keys and values,
 * or null if the file is rejected. The mode `parse` stops after the syntax; `configure` validates the configs and prints their
 * typed values.
 *
 * <p>Usage: LoadConfigs parse|configure DIRECTORY COUNT
 */
public class LoadConfigs {
    public static void main(String[] args) throws IOException {
        ObjectMapper json = new ObjectMapper();
        for (int number = 0; number < Integer.parseInt(args[2]); number++) {
            Map<String, String> values;
            try {
                Properties properties = Utils.loadProps(Path.of(args[1], Integer.toString(number)).toString());
                values = args[0].equals("parse") ? parsed(properties) : configured(properties);
            } catch (Exception rejected) {
                values = null;
            }
            System.out.writeBytes(json.writeValueAsBytes(values));
            System.out.println();
        }
    }

    private static Map<String, String> parsed(Properties properties) {
        Map<String, String> values = new TreeMap<>();
        for (String key : properties.stringPropertyNames()) {
            values.put(key, properties.getProperty(key).trim());
        }
        return values;
    }

    private static Map<String, String> configured(Properties properties) {
        Map<String, ?> typed = KafkaConfig.fromProps(properties, false).values();
        Map<String, String> values = new TreeMap<>();
        for (String key : properties.stringPropertyNames()) {
            if (typed.get(key) instanceof Password password) {
                values.put(key, password.value());
            } else if (typed.get(key) != null) {
                values.put(key, ConfigDef.convertToString(typed.get(key), KafkaConfig.configDef().configKeys().get(key).type));
            }
        }
        return values;
    }
}
