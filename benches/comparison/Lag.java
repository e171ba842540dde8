import java.time.Duration;
import java.util.Arrays;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;

/**
 * Reads a number of records, and prints as JSON how long after their timestamps they arrived.
 * Arguments: bootstrap servers, topic, records of the warm-up, records to measure.
 */
public class Lag {
  public static void main(String[] args) {
    int warmUp = Integer.parseInt(args[2]);
    long[] lags = new long[warmUp + Integer.parseInt(args[3])];
    Map<String, Object> client = Map.of("bootstrap.servers", args[0], "max.poll.records", 10_000);
    try (var consumer = new KafkaConsumer<>(client, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
      var partitions = consumer.partitionsFor(args[1]).stream().map(it -> new TopicPartition(args[1], it.partition())).toList();
      consumer.assign(partitions);
      consumer.seekToEnd(partitions);
      partitions.forEach(consumer::position);
      System.out.println("ready");
      for (int count = 0; count < lags.length; ) {
        var records = consumer.poll(Duration.ofMinutes(1));
        if (records.isEmpty()) throw new IllegalStateException("only " + count + " records arrived");
        long now = System.currentTimeMillis();
        for (var record : records) lags[count++] = now - record.timestamp();
      }
    }
    long[] sorted = Arrays.stream(lags).skip(warmUp).sorted().toArray();
    System.out.printf("{\"p50_ms\": %d, \"p99_ms\": %d, \"max_ms\": %d}%n",
        sorted[sorted.length / 2], sorted[(int) (sorted.length * 0.99)], sorted[sorted.length - 1]);
  }
}
