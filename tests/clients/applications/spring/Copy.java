import java.util.List;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.kafka.annotation.KafkaListener;
import org.springframework.kafka.core.KafkaTemplate;

/** Copies records. The listener container wraps each batch and its offsets in a transaction. */
@EnableAutoConfiguration
public final class Copy {
    private final KafkaTemplate<String, String> template;

    Copy(KafkaTemplate<String, String> template) {
        this.template = template;
    }

    public static void main(String[] args) {
        SpringApplication.run(Copy.class, args);
    }

    @KafkaListener(id = "copy", topics = "input", batch = "true")
    void copy(List<ConsumerRecord<String, String>> records) {
        records.forEach(record -> template.send("output", record.key(), record.value()));
    }
}
