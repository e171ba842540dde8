import java.time.Duration;
import java.util.*;
import java.util.concurrent.CountDownLatch;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.*;
import org.apache.kafka.streams.*;
import org.apache.kafka.streams.CloseOptions;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.state.Stores;

/** The steps of write.py that need Kafka's clients: Clients BOOTSTRAP metadata|records. */
public class Clients {
    static String bootstrap;

    public static void main(String[] args) throws Exception {
        bootstrap = args[0];
        if (args[1].equals("metadata")) {
            fillMetadataLog();
        } else {
            share();
            streams();
            transactions();
        }
        // The last transaction stays open.
        Runtime.getRuntime().halt(0);
    }

    static Properties config(String... pairs) {
        var config = new Properties();
        config.put("bootstrap.servers", bootstrap);
        for (int i = 0; i < pairs.length; i += 2) config.put(pairs[i], pairs[i + 1]);
        return config;
    }

    /** A node takes its first snapshot after 20,000 entries. */
    static void fillMetadataLog() throws Exception {
        var admin = Admin.create(config());
        var topic = new ConfigResource(ConfigResource.Type.TOPIC, "orders");
        for (int i = 1; i <= 20_020; i++) {
            var entry = new ConfigEntry("max.message.bytes", String.valueOf(2_000_000 + i));
            admin.incrementalAlterConfigs(Map.of(topic, List.of(new AlterConfigOp(entry, AlterConfigOp.OpType.SET)))).all().get();
        }
    }

    /** Of six jobs, accepts 0, 1 and 4, rejects 3, and releases 2 and 5. */
    static void share() {
        var config = config("group.id", "workers", "share.acknowledgement.mode", "explicit");
        try (var consumer = new KafkaShareConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of("jobs"));
            ConsumerRecords<String, String> jobs;
            do jobs = consumer.poll(Duration.ofSeconds(1)); while (jobs.isEmpty());
            if (jobs.count() != 6) throw new IllegalStateException(jobs.count() + " jobs in the first batch");
            for (var job : jobs) {
                consumer.acknowledge(job, switch ((int) job.offset()) {
                    case 2, 5 -> AcknowledgeType.RELEASE;
                    case 3 -> AcknowledgeType.REJECT;
                    default -> AcknowledgeType.ACCEPT;
                });
            }
            consumer.commitSync().values().forEach(error -> error.ifPresent(it -> { throw it; }));
        }
    }

    /** Counts the three words by key, and leaves the group. */
    static void streams() throws Exception {
        var counted = new CountDownLatch(3);
        var builder = new StreamsBuilder();
        builder.stream("words").groupByKey().count(Materialized.as(Stores.inMemoryKeyValueStore("counts")))
            .toStream().foreach((word, count) -> counted.countDown());
        var serde = Serdes.StringSerde.class.getName();
        var streams = new KafkaStreams(builder.build(), config(
            "application.id", "counter", "group.protocol", "streams", "state.dir", "streams-state",
            "default.key.serde", serde, "default.value.serde", serde, "statestore.cache.max.bytes", "0"));
        streams.start();
        counted.await();
        streams.close(CloseOptions.groupMembershipOperation(CloseOptions.GroupMembershipOperation.LEAVE_GROUP));
    }

    /** One committed with a group offset, one aborted, and one open. */
    static void transactions() throws Exception {
        var config = config("transactional.id", "cashier", "transaction.timeout.ms", "900000");
        var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer());
        producer.initTransactions();
        for (var value : List.of("committed", "aborted", "open")) {
            producer.beginTransaction();
            producer.send(new ProducerRecord<>("payments", value)).get();
            if (value.equals("committed")) {
                var offsets = Map.of(new TopicPartition("orders", 1), new OffsetAndMetadata(1));
                try (var consumer = new KafkaConsumer<>(config("group.id", "auditors"), new StringDeserializer(), new StringDeserializer())) {
                    producer.sendOffsetsToTransaction(offsets, consumer.groupMetadata());
                }
                producer.commitTransaction();
            } else if (value.equals("aborted")) {
                producer.abortTransaction();
            }
        }
    }
}
