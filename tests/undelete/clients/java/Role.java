// The roles that scenario.py describes, with Kafka's Java client.

import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

final FutureTask<byte[]> input = new FutureTask<>(System.in::readAllBytes);

void main(String[] arguments) throws InterruptedException {
    String role = arguments[0], topic = arguments[2];
    Map<String, Object> config = new HashMap<>(Map.of("bootstrap.servers", arguments[1]));
    Thread.ofPlatform().daemon().start(input);
    switch (role) {
        case "classic", "consumer" -> read(role, topic, config);
        default -> write(role, topic, config);
    }
}

void write(String role, String topic, Map<String, Object> config) throws InterruptedException {
    boolean isTransactional = role.equals("transactional");
    if (isTransactional) config.put("transactional.id", role);
    try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer())) {
        if (isTransactional) producer.initTransactions();
        for (int number = 0; !input.isDone(); number++, Thread.sleep(50)) {
            String value = role + "-" + number;
            try {
                if (isTransactional) producer.beginTransaction();
                producer.send(new ProducerRecord<>(topic, value)).get();
                if (isTransactional) producer.commitTransaction();
                IO.println(value);
            } catch (ExecutionException | KafkaException failure) {
                IO.println("failed: " + failure);
                if (isTransactional) producer.abortTransaction();
            }
        }
    }
}

void read(String role, String topic, Map<String, Object> config) {
    config.putAll(Map.of("group.id", role, "group.protocol", role));
    config.putAll(Map.of("auto.offset.reset", "earliest", "isolation.level", "read_committed"));
    try (var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
        consumer.subscribe(List.of(topic));
        while (!input.isDone()) consumer.poll(Duration.ofMillis(100)).forEach(it -> IO.println(it.value()));
    }
}
