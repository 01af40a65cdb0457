import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import org.apache.spark.sql.Row;
import org.apache.spark.sql.SparkSession;

/** Runs a file of statements in a local Spark, and prints each row of a SELECT after the statement's index. */
public class SparkSql {
  public static void main(String[] arguments) throws Exception {
    SparkSession spark = SparkSession.builder().master("local[2]")
        .config("spark.driver.host", "127.0.0.1")
        .config("spark.ui.enabled", false)
        .config("spark.sql.shuffle.partitions", 2)
        .config("spark.sql.files.maxPartitionBytes", "1m")
        .config("spark.sql.warehouse.dir", "hdfs:///warehouse")
        .config("spark.sql.sources.partitionOverwriteMode", "dynamic")
        // The event log is a file that stays open, with an hflush after each job.
        .config("spark.eventLog.enabled", true)
        .config("spark.eventLog.dir", "hdfs:///data")
        .config("spark.sql.extensions", "org.apache.iceberg.spark.extensions.IcebergSparkSessionExtensions")
        // This catalog commits by renaming a file, without a metastore.
        .config("spark.sql.catalog.lake", "org.apache.iceberg.spark.SparkCatalog")
        .config("spark.sql.catalog.lake.type", "hadoop")
        .config("spark.sql.catalog.lake.warehouse", "hdfs:///lake")
        .getOrCreate();
    try {
      List<String> statements = Files.readAllLines(Path.of(arguments[0]));
      for (int index = 0; index < statements.size(); index++) {
        StringBuilder rows = new StringBuilder();
        for (Row row : spark.sql(statements.get(index)).collectAsList()) {
          rows.append(index).append('\t').append(row.mkString("\t")).append('\n');
        }
        System.out.print(rows);
      }
    } finally {
      spark.stop();
    }
  }
}
