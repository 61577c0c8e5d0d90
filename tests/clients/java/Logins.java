import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.util.Properties;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.serialization.StringSerializer;
import org.apache.kafka.common.utils.Utils;

/** The command `logins` of the driver. */
final class Logins {
    static void run() throws Exception {
        BufferedReader lines = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line = lines.readLine(); line != null; line = lines.readLine()) {
            String[] words = line.split(" ");
            try {
                produce(words[0], Utils.loadProps(words[1]), words[2], Integer.parseInt(words[3]));
                System.out.println("ok");
            } catch (ExecutionException | KafkaException error) {
                System.out.println(error + ": " + error.getCause());
            }
        }
    }

    private static void produce(String bootstrap, Properties settings, String topic, int count) throws Exception {
        settings.put("bootstrap.servers", bootstrap);
        String tokenUrl = settings.getProperty("sasl.oauthbearer.token.endpoint.url", "");
        System.setProperty("org.apache.kafka.sasl.oauthbearer.allowed.urls", tokenUrl);
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            for (int sent = 0; sent < count; sent++) {
                producer.send(new ProducerRecord<>(topic, "value")).get();
                Thread.sleep(100);
            }
        }
    }
}
