import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Random;
import java.util.concurrent.atomic.AtomicLong;
import org.apache.hadoop.hbase.HBaseConfiguration;
import org.apache.hadoop.hbase.TableName;
import org.apache.hadoop.hbase.client.*;
import org.apache.hadoop.hbase.util.Bytes;

/**
 * {@code write SEED FIRST} puts rows from the number FIRST on until it is killed, and prints "acknowledged NUMBER" after each.
 * {@code scan SEED} prints the number of every row that has the right value.
 */
public class HBaseRows {
  private static final TableName TABLE = TableName.valueOf("rows");
  private static final byte[] FAMILY = {'f'};
  private static final int WRITERS = 4;

  private static byte[] value(long seed, long number) {
    Random random = new Random(seed + number * 1_000_003);
    byte[] value = new byte[1 + random.nextInt(4000)];
    random.nextBytes(value);
    return value;
  }

  public static void main(String[] arguments) throws Exception {
    long seed = Long.parseLong(arguments[1]);
    try (Connection hbase = ConnectionFactory.createConnection(HBaseConfiguration.create())) {
      if (arguments[0].equals("scan")) {
        scan(hbase, seed);
      } else {
        write(hbase, seed, new AtomicLong(Long.parseLong(arguments[2])));
      }
    }
  }

  private static void scan(Connection hbase, long seed) throws Exception {
    for (Result row : hbase.getTable(TABLE).getScanner(new Scan())) {
      long number = Bytes.toLong(row.getRow(), 1);
      if (!Arrays.equals(row.getValue(FAMILY, FAMILY), value(seed, number))) {
        throw new AssertionError("row " + number + " is corrupt");
      }
      System.out.println(number);
    }
  }

  private static void write(Connection hbase, long seed, AtomicLong next) throws Exception {
    if (next.get() == 0) {
      TableDescriptor table = TableDescriptorBuilder.newBuilder(TABLE).setColumnFamily(ColumnFamilyDescriptorBuilder.of(FAMILY)).build();
      hbase.getAdmin().createTable(table, new byte[][] {{1}, {2}});
    }
    List<Thread> writers = new ArrayList<>();
    for (int count = 0; count < WRITERS; count++) {
      Table table = hbase.getTable(TABLE);
      writers.add(new Thread(() -> {
        try {
          while (true) {
            long number = next.getAndIncrement();
            // The first byte spreads the rows over the three regions.
            byte[] key = Bytes.add(new byte[] {(byte) (number % 3)}, Bytes.toBytes(number));
            table.put(new Put(key).addColumn(FAMILY, FAMILY, value(seed, number)));
            System.out.println("acknowledged " + number);
          }
        } catch (Exception error) {
          error.printStackTrace();
          System.exit(1);
        }
      }));
    }
    writers.forEach(Thread::start);
    for (Thread writer : writers) {
      writer.join();
    }
  }
}
