import org.apache.spark.sql.Dataset;
import org.apache.spark.sql.Row;
import org.apache.spark.sql.SparkSession;
import org.apache.spark.sql.streaming.Trigger;

/** Loads the topic orders into the Hive table orders, exactly once. Arguments: bootstrap servers, checkpoint directory. */
public class LoadOrders {
  public static void main(String[] args) throws Exception {
    SparkSession.builder().appName("load orders").enableHiveSupport().getOrCreate()
        .readStream()
        .format("kafka")
        .option("kafka.bootstrap.servers", args[0])
        .option("kafka.isolation.level", "read_committed")
        .option("subscribe", "orders")
        .option("startingOffsets", "earliest")
        .load()
        .selectExpr("CAST(value AS STRING) AS body")
        .writeStream()
        .foreachBatch(LoadOrders::load)
        .option("checkpointLocation", args[1])
        .trigger(Trigger.ProcessingTime("3 seconds"))
        .start()
        .awaitTermination();
  }

  /** After a failure Spark repeats a batch with the same id and records, which replaces the same partition. */
  private static void load(Dataset<Row> records, Long id) {
    records.createOrReplaceTempView("records");
    records.sparkSession().sql("INSERT OVERWRITE TABLE orders PARTITION (batch = " + id + ") SELECT body FROM records");
  }
}
