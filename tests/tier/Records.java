import com.fasterxml.jackson.databind.JsonNode;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.security.MessageDigest;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.header.Headers;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** Writes and reads records, and reports each as its partition, offset, timestamp and the SHA-256 of its key, value and headers. */
final class Records {
  private static final Duration POLL = Duration.ofMillis(100), READ_WITHIN = Duration.ofSeconds(150);

  /**
   * Writes `rounds` times `records` values of `size` random bytes to each partition. With a transactional id, each round is a
   * transaction and every third is aborted. `timestamps` has one for each round.
   */
  static Object write(Map<String, Object> client, String topic, JsonNode options) throws Exception {
    boolean isTransactional = client.containsKey("transactional.id");
    List<Object> committed = new ArrayList<>(), aborted = new ArrayList<>();
    try (var producer = new KafkaProducer<>(client, new ByteArraySerializer(), new ByteArraySerializer())) {
      if (isTransactional) producer.initTransactions();
      int partitions = producer.partitionsFor(topic).size();
      for (int round = 0; round < options.get("rounds").asInt(); round++) {
        if (isTransactional) producer.beginTransaction();
        Long timestamp = options.has("timestamps") ? options.get("timestamps").get(round).asLong() : null;
        var sent = new LinkedHashMap<Future<RecordMetadata>, String>();
        for (int number = 0; number < options.get("records").asInt() * partitions; number++) {
          var record = new ProducerRecord<>(topic, number % partitions, timestamp, random(8), random(options.get("size").asInt()));
          record.headers().add("header", random(4));
          sent.put(producer.send(record), digest(record.key(), record.value(), record.headers()));
        }
        producer.flush();
        boolean aborts = isTransactional && round % 3 == 1;
        for (var it : sent.entrySet()) {
          var written = it.getKey().get();
          (aborts ? aborted : committed).add(List.of(written.partition(), written.offset(), written.timestamp(), it.getValue()));
        }
        if (aborts) producer.abortTransaction();
        else if (isTransactional) producer.commitTransaction();
      }
    }
    return Map.of("committed", committed, "aborted", aborted);
  }

  /** Reads a topic in the background, from its start to its present end. An offset that is out of range fails it. */
  static final class Reader {
    private final FutureTask<Object> task;

    Reader(Map<String, Object> client, String topic) {
      var consumer = consumer(client, topic);
      var ends = consumer.endOffsets(consumer.assignment());
      consumer.assignment().forEach(consumer::position);
      task = new FutureTask<>(() -> {
        try (consumer) {
          return read(consumer, ends);
        }
      });
      new Thread(task).start();
    }

    Object finish() throws Exception {
      return task.get();
    }

    private static Object read(KafkaConsumer<byte[], byte[]> consumer, Map<TopicPartition, Long> ends) throws Exception {
      List<Object> records = new ArrayList<>(), epochs = new ArrayList<>();
      long deadline = System.nanoTime() + READ_WITHIN.toNanos();
      for (var end : ends.entrySet()) {
        while (consumer.position(end.getKey()) < end.getValue()) {
          if (System.nanoTime() > deadline) throw new TimeoutException(end + " stays at " + consumer.position(end.getKey()));
          for (var it : consumer.poll(POLL)) {
            records.add(List.of(it.partition(), it.offset(), it.timestamp(), digest(it.key(), it.value(), it.headers())));
            epochs.add(it.leaderEpoch().orElse(-1));
          }
        }
      }
      return Map.of("records", records, "epochs", epochs);
    }
  }

  /** Times a read of the first `records`, from the first poll on, when the consumer knows its positions. */
  static Object drain(Map<String, Object> client, String topic, long records) throws Exception {
    try (var consumer = consumer(client, topic)) {
      consumer.assignment().forEach(consumer::position);
      long start = System.nanoTime(), first = 0, last = start, bytes = 0;
      for (long read = 0; read < records; ) {
        var polled = consumer.poll(POLL);
        if (!polled.isEmpty()) last = System.nanoTime();
        if (System.nanoTime() - last > READ_WITHIN.toNanos()) throw new TimeoutException(topic + " stays at " + read + " records");
        if (read == 0) first = last;
        read += polled.count();
        for (var it : polled) bytes += it.serializedValueSize();
      }
      return Map.of("first_ms", (first - start) / 1e6, "seconds", (last - start) / 1e9, "mb_s", bytes * 1e3 / (last - start));
    }
  }

  /** Reads until every partition has given a record, and returns their offsets in the order of the partitions. */
  static Object firstRecords(Map<String, Object> client, String topic) throws Exception {
    try (var consumer = consumer(client, topic)) {
      var waiting = new HashSet<>(consumer.assignment());
      var offsets = new TreeMap<Integer, Long>();
      for (long last = System.nanoTime(); !waiting.isEmpty(); ) {
        if (System.nanoTime() - last > READ_WITHIN.toNanos()) throw new TimeoutException(waiting.size() + " partitions give no record");
        var polled = consumer.poll(POLL);
        polled.partitions().forEach(it -> offsets.putIfAbsent(it.partition(), polled.records(it).get(0).offset()));
        if (waiting.removeAll(polled.partitions())) {
          // Pausing them would keep their fetched records in memory.
          consumer.assign(waiting);
          last = System.nanoTime();
        }
      }
      return offsets.values();
    }
  }

  private static KafkaConsumer<byte[], byte[]> consumer(Map<String, Object> client, String topic) {
    client.put("auto.offset.reset", "none");
    var consumer = new KafkaConsumer<>(client, new ByteArrayDeserializer(), new ByteArrayDeserializer());
    consumer.assign(consumer.partitionsFor(topic).stream().map(it -> new TopicPartition(topic, it.partition())).toList());
    consumer.seekToBeginning(consumer.assignment());
    return consumer;
  }

  private static byte[] random(int size) {
    var bytes = new byte[size];
    ThreadLocalRandom.current().nextBytes(bytes);
    return bytes;
  }

  private static String digest(byte[] key, byte[] value, Headers headers) throws Exception {
    var fields = new ArrayList<>(List.of(key, value));
    headers.forEach(it -> fields.addAll(List.of(it.key().getBytes(StandardCharsets.UTF_8), it.value())));
    var digest = MessageDigest.getInstance("SHA-256");
    for (var field : fields) {
      digest.update(ByteBuffer.allocate(4).putInt(field.length).array());
      digest.update(field);
    }
    return HexFormat.of().formatHex(digest.digest());
  }
}
