import java.util.ArrayList;
import org.apache.hadoop.hive.conf.HiveConf;
import org.apache.hadoop.hive.ql.DriverFactory;
import org.apache.hadoop.hive.ql.session.SessionState;

/** Runs one statement in Hive's own engine and prints its rows, as `beeline -e` would through HiveServer2. */
public class Query {
  public static void main(String[] args) throws Exception {
    var conf = new HiveConf();
    SessionState.start(conf);
    var driver = DriverFactory.newDriver(conf);
    driver.run(args[0]);
    for (var rows = new ArrayList<String>(); driver.getResults(rows); rows.clear()) {
      rows.forEach(System.out::println);
    }
    System.exit(0);
  }
}
