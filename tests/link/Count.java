import java.util.Map;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.StreamsConfig;
import org.apache.kafka.streams.errors.StreamsUncaughtExceptionHandler.StreamThreadExceptionResponse;

/**
 * Counts the values of `events` by their last digit, exactly once, and writes each new count to the topic NAME.
 * Arguments: bootstrap servers, NAME, state directory, group protocol.
 */
public class Count {
  public static void main(String[] args) {
    var builder = new StreamsBuilder();
    builder.<String, String>stream("events")
        .groupBy((key, value) -> value.substring(value.length() - 1))
        .count()
        .toStream()
        .mapValues(count -> count.toString())
        .to(args[1]);
    var streams = new KafkaStreams(builder.build(), new StreamsConfig(Map.of(
        "bootstrap.servers", args[0],
        "application.id", args[1],
        "state.dir", args[2],
        "group.protocol", args[3],
        "processing.guarantee", "exactly_once_v2",
        "transaction.timeout.ms", 30_000,
        "statestore.cache.max.bytes", 0,
        "repartition.purge.interval.ms", 1000,
        "default.key.serde", Serdes.StringSerde.class,
        "default.value.serde", Serdes.StringSerde.class)));
    streams.setUncaughtExceptionHandler(error -> {
      error.printStackTrace();
      Runtime.getRuntime().halt(1);
      return StreamThreadExceptionResponse.SHUTDOWN_CLIENT;
    });
    Runtime.getRuntime().addShutdownHook(new Thread(streams::close));
    streams.start();
  }
}
