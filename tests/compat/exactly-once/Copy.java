import java.time.Duration;
import java.util.ArrayList;
import java.util.BitSet;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.atomic.AtomicLong;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.TopicExistsException;
import org.apache.kafka.common.serialization.LongDeserializer;
import org.apache.kafka.common.serialization.LongSerializer;

/**
 * Copies the numbers 0..N-1 from one topic to another, consume-transform-produce with the offsets in the transaction,
 * and then reads the copy: each number must be there exactly once. Some transactions are aborted on purpose.
 *
 * <pre>Copy BOOTSTRAP RECORDS COPIERS</pre>
 */
public class Copy {
    static final int PARTITIONS = 6;
    static final Duration POLL = Duration.ofMillis(200);

    static String bootstrap;
    static String in, out, group;
    static final AtomicLong commits = new AtomicLong(), aborts = new AtomicLong(), restarts = new AtomicLong();
    static final Map<String, AtomicLong> errors = new ConcurrentHashMap<>();
    /** In nanoseconds: of the last commit, and the longest time between two. */
    static final AtomicLong lastCommit = new AtomicLong(), longestPause = new AtomicLong();
    static volatile boolean done;

    public static void main(String[] args) throws Exception {
        bootstrap = args[0];
        long records = Long.parseLong(args[1]);
        int copiers = Integer.parseInt(args[2]);
        String run = Long.toString(System.currentTimeMillis(), 36);
        in = "exactly-once-in-" + run;
        out = "exactly-once-out-" + run;
        group = "exactly-once-" + run;
        try (Admin admin = Admin.create(common())) {
            create(admin, PARTITIONS, in, out);
        }
        long start = System.nanoTime();
        fill(records);
        System.out.printf("filled: %d records in %.1f s%n", records, seconds(start));

        start = System.nanoTime();
        List<Thread> threads = new ArrayList<>();
        for (int i = 0; i < copiers; i++) {
            int number = i;
            Thread thread = new Thread(() -> copyUntilDone(number));
            thread.start();
            threads.add(thread);
        }
        awaitCopied(records, start);
        done = true;
        for (Thread thread : threads) thread.join();
        System.out.printf("copied: %.1f s, %d commits, at most %.1f s between two, %d aborts, %d new producers, errors %s%n",
                seconds(start), commits.get(), longestPause.get() / 1e9, aborts.get(), restarts.get(), errors);
        System.exit(check(records) ? 0 : 1);
    }

    static double seconds(long since) {
        return (System.nanoTime() - since) / 1e9;
    }

    /** Creates topics whose names are new. If a node is killed before it answers, the client's retry finds them created. */
    static void create(Admin admin, int partitions, String... names) throws Exception {
        for (String name : names) {
            try {
                admin.createTopics(List.of(new NewTopic(name, partitions, (short) 3))).all().get();
            } catch (ExecutionException error) {
                if (!(error.getCause() instanceof TopicExistsException)) throw error;
            }
        }
    }

    static Map<String, Object> common() {
        Map<String, Object> config = new HashMap<>();
        config.put("bootstrap.servers", bootstrap);
        config.put("key.serializer", LongSerializer.class.getName());
        config.put("value.serializer", LongSerializer.class.getName());
        config.put("key.deserializer", LongDeserializer.class.getName());
        config.put("value.deserializer", LongDeserializer.class.getName());
        config.put("enable.metrics.push", false);
        return config;
    }

    static void fill(long records) {
        Map<String, Object> config = common();
        config.put("linger.ms", 20);
        config.put("delivery.timeout.ms", 600_000);
        AtomicLong failed = new AtomicLong();
        try (KafkaProducer<Long, Long> producer = new KafkaProducer<>(config)) {
            for (long i = 0; i < records; i++) {
                producer.send(new ProducerRecord<>(in, i, i), (metadata, error) -> {
                    if (error != null && failed.incrementAndGet() == 1) error.printStackTrace();
                });
            }
        }
        if (failed.get() > 0) throw new IllegalStateException(failed + " records were not written");
    }

    static KafkaConsumer<Long, Long> consumer(String group) {
        Map<String, Object> config = common();
        if (group != null) config.put("group.id", group);
        config.put("enable.auto.commit", false);
        config.put("auto.offset.reset", "earliest");
        config.put("isolation.level", "read_committed");
        config.put("max.poll.records", 2000);
        config.put("session.timeout.ms", 10_000);
        return new KafkaConsumer<>(config);
    }

    static void copyUntilDone(int number) {
        while (!done) {
            Map<String, Object> config = common();
            config.put("transactional.id", group + "-" + number);
            config.put("transaction.timeout.ms", 20_000);
            try (KafkaProducer<Long, Long> producer = new KafkaProducer<>(config);
                    KafkaConsumer<Long, Long> consumer = consumer(group)) {
                producer.initTransactions();
                consumer.subscribe(List.of(in));
                while (!done) copyOnce(producer, consumer);
            } catch (KafkaException e) {
                restarts.incrementAndGet();
                count(e);
            }
        }
    }

    static void copyOnce(KafkaProducer<Long, Long> producer, KafkaConsumer<Long, Long> consumer) {
        ConsumerRecords<Long, Long> records = consumer.poll(POLL);
        if (records.isEmpty()) return;
        producer.beginTransaction();
        try {
            Map<TopicPartition, OffsetAndMetadata> next = new HashMap<>();
            for (ConsumerRecord<Long, Long> record : records) {
                producer.send(new ProducerRecord<>(out, record.key(), record.value()));
                next.put(new TopicPartition(record.topic(), record.partition()), new OffsetAndMetadata(record.offset() + 1));
            }
            producer.sendOffsetsToTransaction(next, consumer.groupMetadata());
            if (ThreadLocalRandom.current().nextInt(20) == 0) {
                producer.abortTransaction();
                aborts.incrementAndGet();
                rewind(consumer);
            } else {
                producer.commitTransaction();
                commits.incrementAndGet();
                long now = System.nanoTime(), last = lastCommit.getAndSet(now);
                if (last != 0) longestPause.accumulateAndGet(now - last, Math::max);
            }
        } catch (KafkaException e) {
            count(e);
            // Whoever cannot abort begins anew, with another producer.
            producer.abortTransaction();
            aborts.incrementAndGet();
            rewind(consumer);
        }
    }

    /** Back to what was committed. */
    static void rewind(KafkaConsumer<Long, Long> consumer) {
        Map<TopicPartition, OffsetAndMetadata> committed = consumer.committed(consumer.assignment());
        for (TopicPartition partition : consumer.assignment()) {
            OffsetAndMetadata offset = committed.get(partition);
            if (offset == null) consumer.seekToBeginning(List.of(partition));
            else consumer.seek(partition, offset);
        }
    }

    static void count(Exception e) {
        errors.computeIfAbsent(e.getClass().getSimpleName(), name -> new AtomicLong()).incrementAndGet();
    }

    /** Waits until the group has committed everything that was written. */
    static void awaitCopied(long records, long start) throws InterruptedException {
        try (KafkaConsumer<Long, Long> consumer = consumer(null); Admin admin = Admin.create(common())) {
            List<TopicPartition> partitions = partitions(in);
            long told = 0;
            while (true) {
                Thread.sleep(1000);
                try {
                    Map<TopicPartition, Long> ends = consumer.endOffsets(partitions);
                    Map<TopicPartition, OffsetAndMetadata> committed =
                            admin.listConsumerGroupOffsets(group).partitionsToOffsetAndMetadata().get();
                    long left = 0;
                    for (TopicPartition partition : partitions) {
                        OffsetAndMetadata offset = committed.get(partition);
                        left += ends.get(partition) - (offset == null ? 0 : offset.offset());
                    }
                    if (left == 0) return;
                    if (seconds(start) - told >= 5) {
                        told = (long) seconds(start);
                        System.out.printf("%4d s: %d left, %d commits, %d aborts, errors %s%n", told, left, commits.get(), aborts.get(), errors);
                    }
                } catch (Exception e) {
                    count(e);
                }
            }
        }
    }

    static List<TopicPartition> partitions(String topic) {
        List<TopicPartition> partitions = new ArrayList<>();
        for (int i = 0; i < PARTITIONS; i++) partitions.add(new TopicPartition(topic, i));
        return partitions;
    }

    static boolean check(long records) {
        BitSet seen = new BitSet();
        long total = 0, twice = 0;
        try (KafkaConsumer<Long, Long> consumer = consumer(null)) {
            List<TopicPartition> partitions = partitions(out);
            consumer.assign(partitions);
            consumer.seekToBeginning(partitions);
            // To the high watermark: a transaction that hangs would hide the rest from a reader of committed records.
            Map<TopicPartition, Long> ends;
            Map<String, Object> config = common();
            config.put("isolation.level", "read_uncommitted");
            try (KafkaConsumer<Long, Long> any = new KafkaConsumer<>(config)) {
                ends = any.endOffsets(partitions);
            }
            long deadline = System.nanoTime() + Duration.ofSeconds(120).toNanos();
            while (partitions.stream().anyMatch(p -> consumer.position(p) < ends.get(p))) {
                if (System.nanoTime() > deadline) {
                    System.out.println("FAIL: the end of the copy is not readable: a transaction hangs");
                    return false;
                }
                for (ConsumerRecord<Long, Long> record : consumer.poll(POLL)) {
                    total++;
                    if (seen.get((int) (long) record.value())) twice++;
                    seen.set((int) (long) record.value());
                }
            }
        }
        long missing = records - seen.cardinality();
        boolean pass = missing == 0 && twice == 0 && total == records;
        System.out.printf("%s: %d of %d records in the copy, %d missing, %d twice%n", pass ? "PASS" : "FAIL", total, records, missing, twice);
        return pass;
    }
}
