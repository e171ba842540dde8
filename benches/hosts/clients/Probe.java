import java.time.Duration;
import java.util.Properties;
import java.util.concurrent.Executors;
import java.util.concurrent.TimeUnit;
import java.util.stream.IntStream;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** Java's producer and consumer. `observers.Stock` describes the input and output. */
public class Probe {
    static final String TOPIC = System.getenv("TOPIC");
    static final int PARTITIONS = Integer.parseInt(System.getenv("PARTITIONS"));
    static final int RATE = Integer.parseInt(System.getenv().getOrDefault("RATE", "7"));

    public static void main(String[] settings) throws Exception {
        var config = new Properties();
        config.put("bootstrap.servers", System.getenv("BOOTSTRAP"));
        for (var setting : settings) {
            var pair = setting.split("=", 2);
            config.put(pair[0], pair[1]);
        }
        var producer = new KafkaProducer<>(config, new ByteArraySerializer(), new ByteArraySerializer());
        Executors.newSingleThreadScheduledExecutor()
                .scheduleWithFixedDelay(() -> produce(producer), 0, 1000 / RATE, TimeUnit.MILLISECONDS);
        new Thread(() -> consume(config)).start();
        System.in.readAllBytes();
        System.exit(0);
    }

    static void produce(KafkaProducer<byte[], byte[]> producer) {
        IntStream.range(0, PARTITIONS).forEach(partition -> producer.send(
                new ProducerRecord<>(TOPIC, partition, null, new byte[2000]),
                (written, error) -> System.out.println((error == null ? "wrote " : "failed ") + partition)));
    }

    static void consume(Properties config) {
        var consumer = new KafkaConsumer<>(config, new ByteArrayDeserializer(), new ByteArrayDeserializer());
        consumer.assign(IntStream.range(0, PARTITIONS).mapToObj(it -> new TopicPartition(TOPIC, it)).toList());
        while (true) {
            consumer.poll(Duration.ofSeconds(1)).partitions().forEach(it -> System.out.println("read " + it.partition()));
        }
    }
}
