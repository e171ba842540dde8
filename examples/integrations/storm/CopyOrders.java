import java.util.List;
import java.util.Map;
import java.util.Properties;
import org.apache.kafka.common.serialization.StringSerializer;
import org.apache.storm.Config;
import org.apache.storm.LocalCluster;
import org.apache.storm.kafka.bolt.KafkaBolt;
import org.apache.storm.kafka.bolt.mapper.FieldNameBasedTupleToKafkaMapper;
import org.apache.storm.kafka.spout.KafkaSpout;
import org.apache.storm.kafka.spout.KafkaSpoutConfig;
import org.apache.storm.topology.TopologyBuilder;

/** Copies the topic orders to the topic copy, at least once. Arguments: bootstrap servers, ZooKeeper's port. */
public class CopyOrders {
  public static void main(String[] args) throws Exception {
    var spout = new KafkaSpout<>(KafkaSpoutConfig.builder(args[0], "orders")
        .setProp("group.id", "storm")
        .setProcessingGuarantee(KafkaSpoutConfig.ProcessingGuarantee.AT_LEAST_ONCE)
        .setOffsetCommitPeriodMs(1000)
        .build());

    var producer = new Properties();
    producer.put("bootstrap.servers", args[0]);
    producer.put("key.serializer", StringSerializer.class.getName());
    producer.put("value.serializer", StringSerializer.class.getName());
    var bolt = new KafkaBolt<String, String>()
        .withProducerProperties(producer)
        .withTopicSelector("copy")
        .withTupleToKafkaMapper(new FieldNameBasedTupleToKafkaMapper<>("value", "value"));

    var topology = new TopologyBuilder();
    topology.setSpout("orders", spout);
    topology.setBolt("copy", bolt).shuffleGrouping("orders");

    // On a real cluster, call StormSubmitter.submitTopology instead.
    var cluster = new LocalCluster.Builder()
        .withSupervisors(1)
        .withDaemonConf(Map.of(
            Config.STORM_ZOOKEEPER_SERVERS, List.of("127.0.0.1"),
            Config.STORM_ZOOKEEPER_PORT, Integer.parseInt(args[1])))
        .build();
    var config = new Config();
    // Idle executors poll every millisecond by default.
    config.put(Config.TOPOLOGY_SPOUT_WAIT_PROGRESSIVE_LEVEL3_SLEEP_MILLIS, 50);
    config.put(Config.TOPOLOGY_BOLT_WAIT_PROGRESSIVE_LEVEL3_SLEEP_MILLIS, 50);
    cluster.submitTopology("copy-orders", config, topology.createTopology());
    Thread.currentThread().join();
  }
}
