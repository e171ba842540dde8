import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.serialization.SimpleStringSchema;
import org.apache.flink.configuration.GlobalConfiguration;
import org.apache.flink.connector.base.DeliveryGuarantee;
import org.apache.flink.connector.kafka.sink.KafkaRecordSerializationSchema;
import org.apache.flink.connector.kafka.sink.KafkaSink;
import org.apache.flink.connector.kafka.source.KafkaSource;
import org.apache.flink.connector.kafka.source.enumerator.initializer.OffsetsInitializer;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;

/** Copies the topic orders to the topic copy, exactly once. Arguments: bootstrap servers, directory of config.yaml. */
public class CopyOrders {
  public static void main(String[] args) throws Exception {
    var source = KafkaSource.<String>builder()
        .setBootstrapServers(args[0])
        .setTopics("orders")
        .setGroupId("flink")
        .setStartingOffsets(OffsetsInitializer.earliest())
        .setValueOnlyDeserializer(new SimpleStringSchema())
        .build();

    var sink = KafkaSink.<String>builder()
        .setBootstrapServers(args[0])
        .setRecordSerializer(KafkaRecordSerializationSchema.<String>builder()
            .setTopic("copy")
            .setKeySerializationSchema(new SimpleStringSchema())
            .setValueSerializationSchema(new SimpleStringSchema())
            .build())
        .setDeliveryGuarantee(DeliveryGuarantee.EXACTLY_ONCE)
        .setTransactionalIdPrefix("copy-orders")
        // Flink's default of one hour exceeds the brokers' transaction.max.timeout.ms.
        .setProperty("transaction.timeout.ms", "900000")
        .build();

    var env = StreamExecutionEnvironment.getExecutionEnvironment(GlobalConfiguration.loadConfiguration(args[1]));
    env.fromSource(source, WatermarkStrategy.noWatermarks(), "orders").uid("orders").sinkTo(sink).uid("copy");
    env.execute("copy orders");
  }
}
