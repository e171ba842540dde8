import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.stream.IntStream;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.Metric;
import org.apache.kafka.common.MetricName;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** The loads that ranking.py describes, with kafka-clients. */
public final class Load {
  private static final int PARTITIONS = 3, STEADY_PRODUCERS = 100, RECORDS = 300, RECORD_BYTES = 20_000;
  private static String bootstrap;

  public static void main(String[] arguments) throws Exception {
    bootstrap = arguments[1];
    switch (arguments[0]) {
      case "steady" -> steady();
      case "wasteful" -> wasteful();
      case "bytes" -> System.out.printf("%.0f %.0f%n", write(), read());
      default -> throw new IllegalArgumentException(arguments[0]);
    }
  }

  private static KafkaProducer<byte[], byte[]> producer(Map<String, Object> settings) {
    var all = new HashMap<>(settings);
    all.put("bootstrap.servers", bootstrap);
    return new KafkaProducer<>(all, new ByteArraySerializer(), new ByteArraySerializer());
  }

  private static ProducerRecord<byte[], byte[]> record(String topic, int turn, int size) {
    var value = new byte[size];
    new Random().nextBytes(value);
    return new ProducerRecord<>(topic, turn % PARTITIONS, null, value);
  }

  private static void steady() throws Exception {
    var producers = new ArrayList<KafkaProducer<byte[], byte[]>>();
    for (int n = 0; n < STEADY_PRODUCERS; n++) {
      producers.add(producer(Map.of("client.id", "steady-" + n + "-app")));
    }
    for (int turn = 0; ; turn++) {
      producers.get(turn % STEADY_PRODUCERS).send(record("events", turn, 100));
      Thread.sleep(30);
    }
  }

  private static void wasteful() throws Exception {
    for (int turn = 0; ; turn++) {
      try (var producer = producer(Map.of())) {
        producer.send(record("events", turn, 100));
      }
      Thread.sleep(200);
    }
  }

  private static double write() throws Exception {
    try (var producer = producer(Map.of("client.id", "writer"))) {
      for (int turn = 0; turn < RECORDS; turn++) {
        producer.send(record("bytes", turn, RECORD_BYTES)).get();
      }
      return topicMetric(producer.metrics(), "byte-total");
    }
  }

  private static double read() {
    Map<String, Object> settings =
        Map.of("bootstrap.servers", bootstrap, "client.id", "reader", "auto.offset.reset", "earliest");
    try (var consumer = new KafkaConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
      List<TopicPartition> partitions =
          IntStream.range(0, PARTITIONS).mapToObj(it -> new TopicPartition("bytes", it)).toList();
      consumer.assign(partitions);
      for (int count = 0; count < RECORDS; ) {
        count += consumer.poll(Duration.ofSeconds(1)).count();
      }
      return topicMetric(consumer.metrics(), "bytes-consumed-total");
    }
  }

  private static double topicMetric(Map<MetricName, ? extends Metric> metrics, String name) {
    return metrics.values().stream()
        .filter(it -> it.metricName().name().equals(name) && "bytes".equals(it.metricName().tags().get("topic")))
        .mapToDouble(it -> (Double) it.metricValue())
        .findFirst()
        .orElseThrow();
  }
}
