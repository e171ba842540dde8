import com.fasterxml.jackson.core.type.TypeReference;
import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.util.*;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.common.IsolationLevel;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.protocol.Errors;

/** Kafka's Java clients, with the line protocol of the link suite's driver. An error begins with the name of its Kafka code. */
public class TierDriver {
  private static final ObjectMapper JSON = new ObjectMapper();
  private final Map<JsonNode, Admin> admins = new HashMap<>();
  private final Map<String, Records.Reader> readers = new HashMap<>();

  public static void main(String[] args) throws Exception {
    var driver = new TierDriver();
    var input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
    for (String line; (line = input.readLine()) != null; ) {
      Map<String, Object> answer;
      try {
        answer = Collections.singletonMap("result", driver.execute(JSON.readTree(line)));
      } catch (Exception error) {
        error.printStackTrace();
        var cause = error instanceof ExecutionException ? error.getCause() : error;
        answer = Map.of("error", Errors.forException(cause).name() + ": " + cause.getMessage());
      }
      System.out.println(JSON.writeValueAsString(answer));
    }
    Runtime.getRuntime().halt(0);
  }

  private Object execute(JsonNode request) throws Exception {
    String name = request.path("name").asText(), topic = request.path("topic").asText();
    var client = new HashMap<String, Object>(strings(request.get("client")));
    return switch (request.get("op").asText()) {
      case "write" -> Records.write(client, topic, request);
      case "start-reading" -> readers.put(name, new Records.Reader(client, topic));
      case "finish-reading" -> readers.remove(name).finish();
      case "drain" -> Records.drain(client, topic, request.get("records").asLong());
      case "first-records" -> Records.firstRecords(client, topic);
      default -> administer(admins.computeIfAbsent(request.get("client"), it -> Admin.create(client)), topic, request);
    };
  }

  private static Object administer(Admin admin, String topic, JsonNode request) throws Exception {
    var resource = new ConfigResource(ConfigResource.Type.TOPIC, topic);
    var partition = new TopicPartition(topic, request.path("partition").asInt());
    return switch (request.get("op").asText()) {
      case "brokers" -> admin.describeCluster(new DescribeClusterOptions().timeoutMs(5000)).nodes().get().stream()
          .map(it -> it.id()).sorted().toList();
      case "create" -> {
        var replicas = new HashMap<Integer, List<Integer>>();
        request.get("replicas").forEach(it -> replicas.put(replicas.size(), numbers(it)));
        var created = new NewTopic(topic, replicas).configs(strings(request.get("configs")));
        yield admin.createTopics(List.of(created), new CreateTopicsOptions().validateOnly(request.path("dry").asBoolean())).all().get();
      }
      case "delete" -> admin.deleteTopics(List.of(topic)).all().get();
      case "id" -> admin.describeTopics(List.of(topic)).allTopicNames().get().get(topic).topicId().toString();
      case "partitions" -> admin.describeTopics(List.of(topic)).allTopicNames().get().get(topic).partitions().stream()
          .map(it -> Map.of("leader", it.leader() == null ? -1 : it.leader().id(), "isr", it.isr().stream().map(node -> node.id()).sorted().toList()))
          .toList();
      case "reassign" -> {
        var target = new NewPartitionReassignment(numbers(request.get("replicas")));
        yield admin.alterPartitionReassignments(Map.of(partition, Optional.of(target))).all().get();
      }
      // A null deletes the key.
      case "configure" -> {
        var changes = strings(request.get("configs")).entrySet().stream().map(it -> new AlterConfigOp(
            new ConfigEntry(it.getKey(), it.getValue()), it.getValue() == null ? AlterConfigOp.OpType.DELETE : AlterConfigOp.OpType.SET));
        yield admin.incrementalAlterConfigs(Map.of(resource, changes.toList())).all().get();
      }
      case "configs" -> {
        var values = new TreeMap<String, String>();
        admin.describeConfigs(List.of(resource)).all().get().get(resource).entries().forEach(it -> values.put(it.name(), it.value()));
        yield values;
      }
      case "trim" -> admin.deleteRecords(Map.of(partition, RecordsToDelete.beforeOffset(request.get("offset").asLong()))).all().get();
      case "offset" -> {
        var query = Map.of(partition, spec(request.get("time").asLong()));
        var isolation = request.path("stable").asBoolean() ? IsolationLevel.READ_COMMITTED : IsolationLevel.READ_UNCOMMITTED;
        var found = admin.listOffsets(query, new ListOffsetsOptions(isolation).timeoutMs(20_000)).all().get().get(partition);
        yield List.of(found.offset(), found.leaderEpoch().orElse(-1), found.timestamp());
      }
      default -> throw new IllegalArgumentException("unknown op " + request.get("op"));
    };
  }

  private static OffsetSpec spec(long time) {
    var special = List.of(OffsetSpec.latest(), OffsetSpec.earliest(), OffsetSpec.maxTimestamp(), OffsetSpec.earliestLocal(),
        OffsetSpec.latestTiered(), OffsetSpec.earliestPendingUpload());
    return time < 0 ? special.get((int) -time - 1) : OffsetSpec.forTimestamp(time);
  }

  private static List<Integer> numbers(JsonNode array) {
    return JSON.convertValue(array, new TypeReference<List<Integer>>() {});
  }

  private static Map<String, String> strings(JsonNode object) {
    return JSON.convertValue(object, new TypeReference<Map<String, String>>() {});
  }
}
