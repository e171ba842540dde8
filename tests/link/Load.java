import com.fasterxml.jackson.databind.JsonNode;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import java.util.concurrent.atomic.AtomicInteger;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.RebalanceInProgressException;
import org.apache.kafka.common.errors.RetriableException;
import org.apache.kafka.common.errors.TopicAuthorizationException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** A producer or a group member that runs in the background, and reports what it wrote or read. */
abstract class Load implements Callable<Object> {
  protected final AtomicInteger records = new AtomicInteger();
  private final CountDownLatch stop = new CountDownLatch(1);
  private final FutureTask<Object> task = new FutureTask<>(this);

  void start() {
    new Thread(task).start();
  }

  /** Throws the error that has ended the load, if any. */
  int count() throws Exception {
    if (task.isDone()) task.get();
    return records.get();
  }

  Object finish(boolean stops) throws Exception {
    if (stops) stop.countDown();
    return task.get(150, TimeUnit.SECONDS);
  }

  protected boolean isStoppedWithin(long ms) throws InterruptedException {
    return stop.await(ms, TimeUnit.MILLISECONDS);
  }

  /**
   * Writes NAME-1, NAME-2, ... to all partitions of `topic` in rounds, until it is stopped, has written `limit` records or loses the
   * right to write. With `keys`, keys repeat and some values are null. With a transactional id, each round is a transaction and
   * every third is aborted; `holds` keeps the first one open until the stop.
   */
  static final class Writer extends Load {
    private static final int ROUND = 12;
    private final String name;
    private final Map<String, Object> client;
    private final JsonNode options;
    private final List<String> committed = new ArrayList<>();

    Writer(String name, Map<String, Object> client, JsonNode options) {
      this.name = name;
      this.client = client;
      this.options = options;
    }

    @Override
    public Object call() throws Exception {
      boolean isTransactional = client.containsKey("transactional.id"), holds = options.path("holds").asBoolean();
      int limit = options.path("limit").asInt(Integer.MAX_VALUE);
      long pauseMs = holds ? Long.MAX_VALUE : options.has("limit") ? 0 : 100;
      try (var producer = new KafkaProducer<>(client, new StringSerializer(), new StringSerializer())) {
        if (isTransactional) producer.initTransactions();
        int partitions = producer.partitionsFor(options.get("topic").asText()).size();
        boolean isStopped = false;
        for (int round = 0; !isStopped && records.get() < limit; round++) {
          if (isTransactional) producer.beginTransaction();
          var acknowledged = new ArrayList<String>();
          boolean isRefused = !send(producer, round, partitions, acknowledged);
          records.addAndGet(acknowledged.size());
          isStopped = isRefused || isStoppedWithin(pauseMs);
          if (isTransactional && (isRefused || round % 3 == 2)) {
            producer.abortTransaction();
            continue;
          }
          if (isTransactional) producer.commitTransaction();
          committed.addAll(acknowledged);
        }
      }
      return committed;
    }

    /** Returns false if the right to write is gone. */
    private boolean send(Producer<String, String> producer, int round, int partitions, List<String> acknowledged) throws Exception {
      int keys = options.path("keys").asInt();
      var sent = new LinkedHashMap<String, Future<RecordMetadata>>();
      boolean isAllowed = true;
      try {
        for (int number = round * ROUND + 1; number <= (round + 1) * ROUND; number++) {
          String value = name + "-" + number;
          int slot = keys == 0 ? number : number % keys;
          var record = new ProducerRecord<>(options.get("topic").asText(), slot % partitions, keys == 0 ? value : "key-" + slot,
              keys != 0 && number % 7 == 0 ? null : value);
          if (options.path("headers").asBoolean(true)) record.headers().add("writer", name.getBytes(StandardCharsets.UTF_8));
          sent.put(value, producer.send(record));
        }
      } catch (KafkaException error) {
        isAllowed = rethrowUnlessRefused(error);
      }
      producer.flush();
      for (var it : sent.entrySet()) {
        try {
          it.getValue().get();
          acknowledged.add(it.getKey());
        } catch (ExecutionException error) {
          isAllowed = rethrowUnlessRefused(error);
        }
      }
      return isAllowed;
    }

    private static boolean rethrowUnlessRefused(Exception error) throws Exception {
      for (Throwable cause = error; cause != null; cause = cause.getCause()) {
        if (cause instanceof TopicAuthorizationException) return false;
      }
      throw error;
    }
  }

  /** Reads `topics` in its group, with `pause_ms` between polls. It commits after each poll, and before it leaves. */
  static final class Member extends Load {
    private final Map<String, Object> client;
    private final JsonNode options;
    private final Map<TopicPartition, NavigableMap<Long, List<Object>>> read = new HashMap<>();
    private final Map<TopicPartition, OffsetAndMetadata> positions = new HashMap<>();

    Member(Map<String, Object> client, JsonNode options) {
      this.client = client;
      this.options = options;
    }

    @Override
    public Object call() throws Exception {
      var topics = new ArrayList<String>();
      options.get("topics").forEach(it -> topics.add(it.asText()));
      client.put("enable.auto.commit", "false");
      try (var consumer = new KafkaConsumer<>(client, new StringDeserializer(), new StringDeserializer())) {
        consumer.subscribe(topics);
        boolean isCommitted;
        do {
          consumer.poll(Duration.ofMillis(100)).forEach(this::add);
          isCommitted = commit(consumer);
        } while (!isStoppedWithin(options.path("pause_ms").asLong()) || !isCommitted);
      }
      var result = new TreeMap<String, Object>();
      read.forEach((partition, it) -> result.put(partition.toString(), it.values()));
      return result;
    }

    private void add(ConsumerRecord<String, String> record) {
      var partition = new TopicPartition(record.topic(), record.partition());
      var known = read.computeIfAbsent(partition, it -> new TreeMap<>());
      // After a rebalance, a member reads again from its last commit.
      known.tailMap(record.offset(), true).clear();
      known.put(record.offset(), Driver.fields(record));
      positions.put(partition, new OffsetAndMetadata(record.offset() + 1, record.leaderEpoch(), "after " + record.key()));
      records.set(read.values().stream().mapToInt(Map::size).sum());
    }

    private boolean commit(Consumer<String, String> consumer) {
      try {
        consumer.commitSync(positions);
        return true;
      } catch (CommitFailedException | RebalanceInProgressException | RetriableException error) {
        return false;
      }
    }
  }
}
