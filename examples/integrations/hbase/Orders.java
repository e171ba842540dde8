import org.apache.hadoop.hbase.TableName;
import org.apache.hadoop.hbase.client.ColumnFamilyDescriptorBuilder;
import org.apache.hadoop.hbase.client.ConnectionFactory;
import org.apache.hadoop.hbase.client.TableDescriptorBuilder;
import org.apache.hadoop.hbase.util.Bytes;

/** Creates the table orders, or prints its rows. In the HBase shell: `create 'orders', 'd'` and `scan 'orders'`. */
public class Orders {
  public static void main(String[] args) throws Exception {
    var table = TableName.valueOf("orders");
    byte[] family = Bytes.toBytes("d");
    byte[] column = Bytes.toBytes("body");
    try (var connection = ConnectionFactory.createConnection()) {
      switch (args[0]) {
        case "create" -> connection.getAdmin().createTable(TableDescriptorBuilder.newBuilder(table)
            .setColumnFamily(ColumnFamilyDescriptorBuilder.of(family))
            .build());
        case "scan" -> connection.getTable(table).getScanner(family, column)
            .forEach(row -> System.out.println(Bytes.toString(row.getValue(family, column))));
        default -> throw new IllegalArgumentException(args[0] + " is neither create nor scan");
      }
    }
  }
}
