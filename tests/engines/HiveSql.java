import java.nio.file.Files;
import java.nio.file.Path;
import java.sql.*;
import java.util.List;

/** Runs a file of statements in an embedded HiveServer2, and prints each row of a SELECT after the statement's index. */
public class HiveSql {
  public static void main(String[] arguments) {
    try (Connection hive = DriverManager.getConnection("jdbc:hive2://", System.getProperty("user.name"), "")) {
      List<String> statements = Files.readAllLines(Path.of(arguments[0]));
      for (int index = 0; index < statements.size(); index++) {
        try (Statement statement = hive.createStatement()) {
          if (statement.execute(statements.get(index))) {
            print(index, statement.getResultSet());
          }
        }
      }
    } catch (Throwable error) {
      error.printStackTrace();
      Runtime.getRuntime().halt(1);
    }
    // Hive leaves threads running.
    System.exit(0);
  }

  private static void print(int index, ResultSet result) throws SQLException {
    StringBuilder rows = new StringBuilder();
    for (int columns = result.getMetaData().getColumnCount(); result.next(); rows.append('\n')) {
      rows.append(index);
      for (int column = 1; column <= columns; column++) {
        rows.append('\t').append(result.getString(column));
      }
    }
    System.out.print(rows);
  }
}
