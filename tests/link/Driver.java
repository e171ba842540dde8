import com.fasterxml.jackson.core.type.TypeReference;
import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.*;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.acl.*;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.record.TimestampType;
import org.apache.kafka.common.resource.*;
import org.apache.kafka.common.serialization.StringDeserializer;

/**
 * Kafka's Java clients in one long-lived JVM. Each line of the input is a JSON request with `op` and the `client` properties. Each
 * line of the output has its `result` or `error`.
 */
public class Driver {
  private static final ObjectMapper JSON = new ObjectMapper();
  private static final Duration READ_WITHIN = Duration.ofSeconds(120);
  private final Map<JsonNode, Admin> admins = new HashMap<>();
  private final Map<String, Load> loads = new HashMap<>();

  public static void main(String[] args) throws Exception {
    var driver = new Driver();
    var input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
    for (String line; (line = input.readLine()) != null; ) {
      Map<String, Object> answer;
      try {
        answer = Collections.singletonMap("result", driver.execute(JSON.readTree(line)));
      } catch (Exception error) {
        error.printStackTrace();
        answer = Map.of("error", error.toString());
      }
      System.out.println(JSON.writeValueAsString(answer));
    }
    Runtime.getRuntime().halt(0);
  }

  private Object execute(JsonNode request) throws Exception {
    String name = request.path("name").asText(), topic = request.path("topic").asText();
    return switch (request.get("op").asText()) {
      case "write" -> start(name, new Load.Writer(name, client(request), request));
      case "consume" -> start(name, new Load.Member(client(request), request));
      case "count" -> loads.get(name).count();
      case "stop" -> loads.remove(name).finish(true);
      case "join" -> loads.remove(name).finish(false);
      case "read" -> read(client(request), topic);
      default -> administer(admins.computeIfAbsent(request.get("client"), it -> Admin.create(client(request))), topic, request);
    };
  }

  private Object start(String name, Load load) {
    loads.put(name, load);
    load.start();
    return null;
  }

  private static Object administer(Admin admin, String topic, JsonNode request) throws Exception {
    var resource = new ConfigResource(ConfigResource.Type.TOPIC, topic);
    int partitions = request.path("partitions").asInt();
    return switch (request.get("op").asText()) {
      case "brokers" -> admin.describeCluster(new DescribeClusterOptions().timeoutMs(5000)).nodes().get().stream()
          .map(it -> it.id()).sorted().toList();
      case "create" -> {
        var created = new NewTopic(topic, partitions, request.get("replicas").shortValue());
        yield admin.createTopics(List.of(created.configs(strings(request.get("configs"))))).all().get();
      }
      case "grow" -> admin.createPartitions(Map.of(topic, NewPartitions.increaseTo(partitions))).all().get();
      case "delete" -> admin.deleteTopics(List.of(topic)).all().get();
      case "end" -> {
        var latest = new HashMap<TopicPartition, OffsetSpec>();
        admin.describeTopics(List.of(topic)).allTopicNames().get().get(topic).partitions()
            .forEach(it -> latest.put(new TopicPartition(topic, it.partition()), OffsetSpec.latest()));
        yield admin.listOffsets(latest).all().get().values().stream().mapToLong(it -> it.offset()).sum();
      }
      case "topics" -> admin.listTopics().names().get();
      case "partitions" -> admin.describeTopics(List.of(topic)).allTopicNames().get().get(topic).partitions().stream()
          .map(it -> Map.of("leader", it.leader() == null ? -1 : it.leader().id(), "isr", it.isr().size())).toList();
      case "configure" -> {
        var changes = strings(request.get("configs")).entrySet().stream()
            .map(it -> new AlterConfigOp(new ConfigEntry(it.getKey(), it.getValue()), AlterConfigOp.OpType.SET)).toList();
        yield admin.incrementalAlterConfigs(Map.of(resource, changes)).all().get();
      }
      case "config" -> admin.describeConfigs(List.of(resource)).all().get().get(resource).get(request.get("key").asText()).value();
      case "trim" -> {
        var partition = new TopicPartition(topic, request.get("partition").asInt());
        yield admin.deleteRecords(Map.of(partition, RecordsToDelete.beforeOffset(request.get("offset").asLong()))).all().get();
      }
      case "committed" -> {
        var offsets = new TreeMap<String, Object>();
        admin.listConsumerGroupOffsets(request.get("group").asText()).partitionsToOffsetAndMetadata().get()
            .forEach((partition, it) -> offsets.put(partition.toString(), List.of(it.offset(), it.metadata())));
        yield offsets;
      }
      case "commit" -> {
                var offsets = Map.of(new TopicPartition(topic, 0), new org.apache.kafka.clients.consumer.OffsetAndMetadata(0));
                yield admin.alterConsumerGroupOffsets(request.get("group").asText(), offsets).all().get();
            }
            case "user" -> {
        var credential = new ScramCredentialInfo(ScramMechanism.SCRAM_SHA_512, 4096);
        var user = new UserScramCredentialUpsertion(request.get("name").asText(), credential, request.get("password").asText());
        yield admin.alterUserScramCredentials(List.of(user)).all().get();
      }
      case "grant" -> admin.createAcls(acls(request)).all().get();
      case "revoke" -> admin.deleteAcls(acls(request).stream().map(AclBinding::toFilter).toList()).all().get().size();
      case "acls" -> admin.describeAcls(AclBindingFilter.ANY).values().get().stream().map(Driver::text).sorted().toList();
      default -> throw new IllegalArgumentException("unknown op " + request.get("op"));
    };
  }

  /** All records that the topic has now, with the start and end of each partition. */
  private static Object read(Map<String, Object> client, String topic) {
    try (var consumer = new KafkaConsumer<>(client, new StringDeserializer(), new StringDeserializer())) {
      var partitions = consumer.partitionsFor(topic).stream().map(it -> new TopicPartition(topic, it.partition())).toList();
      consumer.assign(partitions);
      consumer.seekToBeginning(partitions);
      Map<TopicPartition, Long> starts = consumer.beginningOffsets(partitions), ends = consumer.endOffsets(partitions);
      var records = new HashMap<TopicPartition, List<Object>>();
      partitions.forEach(it -> records.put(it, new ArrayList<>()));
      long deadline = System.nanoTime() + READ_WITHIN.toNanos();
      for (var partition : partitions) {
        while (consumer.position(partition) < ends.get(partition)) {
          if (System.nanoTime() > deadline) {
            throw new IllegalStateException(partition + " stays at " + consumer.position(partition) + " of " + ends.get(partition));
          }
          for (var record : consumer.poll(Duration.ofMillis(100))) {
            records.get(new TopicPartition(topic, record.partition())).add(fields(record));
          }
        }
      }
      var logs = new TreeMap<String, Object>();
      partitions.forEach(it -> logs.put(it.toString(), Map.of("start", starts.get(it), "end", ends.get(it), "records", records.get(it))));
      return logs;
    }
  }

  static List<Object> fields(ConsumerRecord<String, String> record) {
    var headers = Arrays.stream(record.headers().toArray()).map(it -> it.key() + "=" + new String(it.value(), StandardCharsets.UTF_8));
    // Format 0 has no timestamp type. Format 2 can only say so with a create time of -1.
    boolean isAppendTime = record.timestampType() == TimestampType.LOG_APPEND_TIME;
    return Arrays.asList(record.offset(), record.key(), record.value(), record.timestamp(), isAppendTime, headers.toList());
  }

  /** Each is written as `ALLOW User:app READ TOPIC LITERAL orders`. */
  private static List<AclBinding> acls(JsonNode request) {
    var bindings = new ArrayList<AclBinding>();
    for (var acl : request.get("acls")) {
      var words = acl.asText().split(" ");
      bindings.add(new AclBinding(
          new ResourcePattern(ResourceType.valueOf(words[3]), words[5], PatternType.valueOf(words[4])),
          new AccessControlEntry(words[1], "*", AclOperation.valueOf(words[2]), AclPermissionType.valueOf(words[0]))));
    }
    return bindings;
  }

  private static String text(AclBinding acl) {
    return "%s %s %s %s %s %s".formatted(acl.entry().permissionType(), acl.entry().principal(), acl.entry().operation(),
        acl.pattern().resourceType(), acl.pattern().patternType(), acl.pattern().name());
  }

  private static Map<String, Object> client(JsonNode request) {
    return new HashMap<>(strings(request.get("client")));
  }

  private static Map<String, String> strings(JsonNode object) {
    return JSON.convertValue(object, new TypeReference<Map<String, String>>() {});
  }
}
