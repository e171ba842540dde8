import static org.junit.jupiter.api.Assertions.assertEquals;

import java.util.Map;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringSerializer;
import org.junit.jupiter.api.Test;

/** Run with {@code kontiki dev --apply ../topics.yaml -- mvn test}. */
class OrdersTest {
    static String kontiki(String line) throws Exception {
        var process = new ProcessBuilder(("kontiki " + line).split(" ")).redirectErrorStream(true).start();
        var output = new String(process.getInputStream().readAllBytes());
        assertEquals(0, process.waitFor(), output);
        return output;
    }

    @Test
    void lostAcknowledgementWritesNoDuplicate() throws Exception {
        kontiki("dev fault lose-ack --topic orders --times 1");

        Map<String, Object> settings = Map.of("bootstrap.servers", System.getenv("KAFKA_BOOTSTRAP_SERVERS"));
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            producer.send(new ProducerRecord<>("orders", "order-1")).get();
        }

        assertEquals("order-1\n", kontiki("consume orders --until-end"));
    }
}
