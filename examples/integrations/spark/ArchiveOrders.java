import org.apache.spark.sql.SparkSession;
import org.apache.spark.sql.streaming.Trigger;

/** Archives the topic orders as text files, exactly once. Arguments: bootstrap servers, output directory, checkpoint directory. */
public class ArchiveOrders {
  public static void main(String[] args) throws Exception {
    SparkSession.builder().appName("archive orders").getOrCreate()
        .readStream()
        .format("kafka")
        .option("kafka.bootstrap.servers", args[0])
        .option("kafka.isolation.level", "read_committed")
        .option("subscribe", "orders")
        .option("startingOffsets", "earliest")
        .load()
        .selectExpr("CAST(value AS STRING)")
        .writeStream()
        .format("text")
        .option("checkpointLocation", args[2])
        .trigger(Trigger.ProcessingTime("2 seconds"))
        .start(args[1])
        .awaitTermination();
  }
}
