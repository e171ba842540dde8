import java.io.BufferedReader;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicLong;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.LongDeserializer;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.errors.StreamsUncaughtExceptionHandler.StreamThreadExceptionResponse;
import org.apache.kafka.streams.kstream.Grouped;
import org.apache.kafka.streams.kstream.Produced;
import org.apache.kafka.streams.processor.StandbyUpdateListener;
import org.apache.kafka.streams.processor.StateRestoreListener;
import org.apache.kafka.streams.processor.TaskId;

/**
 * Counts words with two instances of Kafka Streams (exactly-once v2, one standby replica). First one instance is killed
 * and loses its state directory; then both are killed and keep theirs. Without a cache each word gives one count, so the
 * result must say 1, 2, 3, ... for each word, once each.
 *
 * <pre>Words BOOTSTRAP LINES WORK classic|streams</pre>
 */
public class Words {
    static final int WORDS = 500, PER_LINE = 5, PARTITIONS = 4;
    static final Duration LIMIT = Duration.ofMinutes(10);
    /** The value of group.protocol. */
    static String protocol;

    public static void main(String[] args) throws Exception {
        if (args[0].equals("count")) {
            protocol = args[5];
            count(args[1], args[2], args[3], args[4]);
            return;
        }
        Copy.bootstrap = args[0];
        int lines = Integer.parseInt(args[1]);
        Path work = Path.of(args[2]);
        protocol = args[3];
        String run = protocol + "-" + Long.toString(System.currentTimeMillis(), 36);
        String in = "words-in-" + run, out = "words-out-" + run;
        try (Admin admin = Admin.create(Copy.common())) {
            Copy.create(admin, PARTITIONS, in, out);
            if (protocol.equals("streams")) {
                ConfigEntry standby = new ConfigEntry("streams.num.standby.replicas", "1");
                admin.incrementalAlterConfigs(Map.of(new ConfigResource(ConfigResource.Type.GROUP, "words-" + run),
                        List.of(new AlterConfigOp(standby, AlterConfigOp.OpType.SET)))).all().get();
            }
        }
        Counter[] counters = {new Counter(in, out, run, work.resolve("state-1")), new Counter(in, out, run, work.resolve("state-2"))};
        for (Counter counter : counters) {
            if (!counter.hasStandby.await(LIMIT.toSeconds(), TimeUnit.SECONDS)) {
                System.out.printf("FAIL: %s protocol: no standby task within %s%n", protocol, LIMIT);
                System.exit(1);
            }
        }
        CompletableFuture<long[]> expected = CompletableFuture.supplyAsync(() -> fill(in, lines));
        System.exit(watch(in, out, run, work, counters, expected, (long) lines * PER_LINE) ? 0 : 1);
    }

    /** The lines, and how often each word is in them. */
    static long[] fill(String in, int lines) {
        long[] expected = new long[WORDS];
        Map<String, Object> config = Copy.common();
        config.put("key.serializer", StringSerializer.class.getName());
        config.put("value.serializer", StringSerializer.class.getName());
        config.put("linger.ms", 20);
        config.put("delivery.timeout.ms", 600_000);
        AtomicLong failed = new AtomicLong();
        java.util.Random random = new java.util.Random(1);
        try (KafkaProducer<String, String> producer = new KafkaProducer<>(config)) {
            for (int i = 0; i < lines; i++) {
                StringBuilder line = new StringBuilder();
                for (int j = 0; j < PER_LINE; j++) {
                    int word = random.nextInt(WORDS);
                    expected[word]++;
                    line.append('w').append(word).append(' ');
                }
                producer.send(new ProducerRecord<>(in, line.toString()), (metadata, error) -> {
                    if (error != null && failed.incrementAndGet() == 1) error.printStackTrace();
                });
            }
        }
        if (failed.get() > 0) throw new IllegalStateException(failed + " lines were not written");
        return expected;
    }

    /** Reads the counts as they come, and kills one instance after a third of them and both after two thirds. */
    static boolean watch(String in, String out, String run, Path work, Counter[] counters,
            CompletableFuture<long[]> expected, long total) throws Exception {
        long start = System.nanoTime(), read = 0, wrong = 0, told = 0;
        long[] counts = new long[WORDS];
        int kills = 0;
        Map<String, Object> config = Copy.common();
        config.put("isolation.level", "read_committed");
        config.put("key.deserializer", StringDeserializer.class.getName());
        config.put("value.deserializer", LongDeserializer.class.getName());
        try (KafkaConsumer<String, Long> consumer = new KafkaConsumer<>(config)) {
            List<TopicPartition> partitions = new ArrayList<>();
            for (int i = 0; i < PARTITIONS; i++) partitions.add(new TopicPartition(out, i));
            consumer.assign(partitions);
            consumer.seekToBeginning(partitions);
            long quietSince = System.nanoTime();
            // Once all are there, nothing may follow.
            while (read < total || Copy.seconds(quietSince) < 3) {
                if (Copy.seconds(start) > LIMIT.toSeconds()) {
                    System.out.printf("FAIL: %d of %d counts within %s%n", read, total, LIMIT);
                    for (Counter counter : counters) counter.kill();
                    return false;
                }
                if (expected.isCompletedExceptionally()) expected.join();
                for (ConsumerRecord<String, Long> record : consumer.poll(Copy.POLL)) {
                    int word = Integer.parseInt(record.key().substring(1));
                    if (record.value() != ++counts[word] && ++wrong <= 10) {
                        System.out.printf("%s: %d instead of %d%n", record.key(), record.value(), counts[word]);
                    }
                    read++;
                    quietSince = System.nanoTime();
                }
                if (kills < 2 && read > total * (kills + 1) / 3) {
                    kills++;
                    for (int i = 0; i < kills; i++) counters[i].kill();
                    System.out.printf("%4.0f s: killed %d after %d counts%n", Copy.seconds(start), kills, read);
                    for (int i = 0; i < kills; i++) counters[i] = new Counter(in, out, run, work.resolve("state-" + (3 - i)));
                } else if (Copy.seconds(start) - told >= 5) {
                    told = (long) Copy.seconds(start);
                    System.out.printf("%4d s: %d of %d counts%n", told, read, total);
                }
            }
        }
        for (Counter counter : counters) counter.kill();
        long off = 0;
        for (int i = 0; i < WORDS; i++) if (counts[i] != expected.join()[i]) off++;
        boolean pass = wrong == 0 && off == 0 && Counter.restored.get() > 0 && Counter.copied.get() > 0;
        System.out.printf("%s: %s protocol: %d counts of %d words in %.1f s, %d out of turn, %d words with another sum, "
                + "%d records of state restored, %d copied to standby tasks%n", pass ? "PASS" : "FAIL", protocol, read, WORDS,
                Copy.seconds(start), wrong, off, Counter.restored.get(), Counter.copied.get());
        return pass;
    }

    /** The program that counts, in a process of its own. */
    static class Counter {
        static final AtomicLong restored = new AtomicLong(), copied = new AtomicLong();
        final CountDownLatch hasStandby = new CountDownLatch(1);
        final Process process;

        Counter(String in, String out, String run, Path state) throws Exception {
            process = new ProcessBuilder(ProcessHandle.current().info().command().get(), "-Xmx384M", "-cp",
                    System.getProperty("java.class.path"), "Words", "count", Copy.bootstrap, in + "," + out, run, state.toString(), protocol)
                    .redirectError(ProcessBuilder.Redirect.INHERIT).start();
            Thread reader = new Thread(() -> {
                try (BufferedReader lines = process.inputReader()) {
                    for (String line; (line = lines.readLine()) != null; ) {
                        if (line.startsWith("restored ")) restored.addAndGet(Long.parseLong(line.substring(9)));
                        else if (line.startsWith("copied ")) copied.addAndGet(Long.parseLong(line.substring(7)));
                        else if (line.equals("standby")) hasStandby.countDown();
                        else System.out.println("counter: " + line);
                    }
                } catch (java.io.IOException e) {
                    // It was killed.
                }
            });
            reader.setDaemon(true);
            reader.start();
        }

        void kill() throws InterruptedException {
            process.destroyForcibly().waitFor();
        }
    }

    static void count(String bootstrap, String topics, String run, String state) throws Exception {
        String[] names = topics.split(",");
        Properties config = new Properties();
        config.put("bootstrap.servers", bootstrap);
        config.put("application.id", "words-" + run);
        config.put("processing.guarantee", "exactly_once_v2");
        config.put("state.dir", state);
        config.put("replication.factor", 3);
        config.put("num.stream.threads", 2);
        config.put("statestore.cache.max.bytes", 0);
        config.put("default.key.serde", Serdes.StringSerde.class.getName());
        config.put("default.value.serde", Serdes.StringSerde.class.getName());
        config.put("consumer.auto.offset.reset", "earliest");
        config.put("group.protocol", protocol);
        if (protocol.equals("classic")) {
            // With the streams protocol, the coordinator decides these.
            config.put("consumer.session.timeout.ms", 10_000);
            config.put("num.standby.replicas", 1);
        }
        config.put("enable.metrics.push", false);
        StreamsBuilder builder = new StreamsBuilder();
        builder.<String, String>stream(names[0])
                .flatMapValues(line -> List.of(line.split(" ")))
                .groupBy((key, word) -> word, Grouped.with(Serdes.String(), Serdes.String()))
                .count()
                .toStream()
                .to(names[1], Produced.with(Serdes.String(), Serdes.Long()));
        KafkaStreams streams = new KafkaStreams(builder.build(), config);
        streams.setUncaughtExceptionHandler(error -> {
            System.out.println("a thread begins anew: " + error);
            return StreamThreadExceptionResponse.REPLACE_THREAD;
        });
        streams.setGlobalStateRestoreListener(new StateRestoreListener() {
            @Override public void onRestoreStart(TopicPartition partition, String store, long from, long to) {}
            @Override public void onBatchRestored(TopicPartition partition, String store, long to, long count) {}
            @Override public void onRestoreEnd(TopicPartition partition, String store, long count) {
                System.out.println("restored " + count);
            }
        });
        streams.setStandbyUpdateListener(new StandbyUpdateListener() {
            @Override public void onUpdateStart(TopicPartition partition, String store, long from) {
                System.out.println("standby");
            }
            @Override public void onBatchLoaded(TopicPartition partition, String store, TaskId task, long to, long count, long end) {
                System.out.println("copied " + count);
            }
            @Override public void onUpdateSuspended(TopicPartition partition, String store, long at, long end, SuspendReason reason) {}
        });
        streams.start();
        // Until whoever started this is gone.
        while (System.in.read() >= 0) {}
        Runtime.getRuntime().halt(1);
    }
}
