import java.io.BufferedReader;
import java.io.FileInputStream;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Properties;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.errors.AuthenticationException;
import org.apache.kafka.common.errors.GroupAuthorizationException;
import org.apache.kafka.common.errors.TopicAuthorizationException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** Runs kafka-clients for the requests that drivers.py describes. */
final class Driver {
  public static void main(String[] arguments) throws Exception {
    var input = new BufferedReader(new InputStreamReader(System.in));
    for (String line = input.readLine(); line != null; line = input.readLine()) {
      try {
        System.out.println("ok " + perform(line.split("\t")));
      } catch (Exception error) {
        error.printStackTrace();
        System.out.println(kind(error) + " " + error.toString().replace('\n', ' '));
      }
    }
  }

  private static String kind(Throwable error) {
    if (error == null) return "error";
    if (error instanceof AuthenticationException) return "refused";
    if (error instanceof TopicAuthorizationException) return "topic-denied";
    if (error instanceof GroupAuthorizationException) return "group-denied";
    return kind(error.getCause());
  }

  private static String perform(String[] request) throws Exception {
    var settings = new Properties();
    try (var file = new FileInputStream(request[1])) {
      settings.load(file);
    }
    return switch (request[0]) {
      case "produce" -> produce(settings, request[2], Integer.parseInt(request[3]));
      case "consume" -> consume(settings, request[2], Integer.parseInt(request[3]), request[4]);
      case "token" -> token(settings);
      default -> throw new IllegalArgumentException(request[0]);
    };
  }

  private static String produce(Properties settings, String topic, int count) throws Exception {
    var text = new StringSerializer();
    try (var producer = new KafkaProducer<>(settings, text, text)) {
      for (int number = 0; number < count; number++) {
        producer.send(new ProducerRecord<>(topic, Integer.toString(number))).get();
        Thread.sleep(100);
      }
    }
    return "";
  }

  private static String consume(Properties settings, String topic, int count, String group) {
    settings.put("group.id", group);
    settings.put("auto.offset.reset", "earliest");
    settings.put("enable.auto.commit", "false");
    var text = new StringDeserializer();
    var values = new ArrayList<String>();
    try (var consumer = new KafkaConsumer<>(settings, text, text)) {
      consumer.subscribe(List.of(topic));
      while (values.size() < count) {
        consumer.poll(Duration.ofMillis(200)).forEach(record -> values.add(record.value()));
      }
      consumer.commitSync();
    }
    return String.join(",", values);
  }

  private static String token(Properties settings) throws Exception {
    try (var admin = Admin.create(settings)) {
      var token = admin.createDelegationToken().delegationToken().get();
      return token.tokenInfo().tokenId() + "," + token.hmacAsBase64String();
    }
  }
}
