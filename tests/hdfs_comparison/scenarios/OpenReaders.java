import static java.nio.charset.StandardCharsets.UTF_8;

import org.apache.hadoop.fs.*;
import org.junit.Test;
import org.junit.function.ThrowingRunnable;

/** A reader goes on with the file that it has opened, whatever another client does to it. */
public class OpenReaders extends Scenario {
  private static final String TEXT = lines(3 * MB);

  private void readsAcross(ThrowingRunnable change) throws Throwable {
    finish(b.create(file), TEXT);
    try (FSDataInputStream in = connect(FIRST, "alice").open(file)) {
      change.run();
      assertArrayEquals(TEXT.getBytes(UTF_8), in.readAllBytes());
    }
  }

  @Test public void theFileIsRenamed() throws Throwable {
    readsAcross(() -> assertTrue(b.rename(file, other)));
  }

  @Test public void theFileBecomesPrivate() throws Throwable {
    readsAcross(() -> b.setPermission(file, mode(0600)));
  }

  @Test public void theFileIsMovedIntoAPrivateDirectory() throws Throwable {
    readsAcross(() -> assertTrue(b.mkdirs(other, mode(0700)) && b.rename(file, other)));
  }

  @Test public void theFileIsASourceOfConcat() throws Throwable {
    finish(b.create(other), "first;");
    readsAcross(() -> b.concat(other, new Path[] {file}));
  }

  @Test public void theFileIsDeletedOrReplacedAndASnapshotKeepsIt() throws Throwable {
    Path bucket = IS_HDFS ? directory : new Path("/");
    allowSnapshots(b, bucket);
    readsAcross(() -> {
      b.createSnapshot(bucket, "deleted");
      assertTrue(b.delete(file, false));
    });
    readsAcross(() -> {
      b.createSnapshot(bucket, "replaced");
      finish(b.create(other), "new");
      b.rename(other, file, Options.Rename.OVERWRITE);
    });
    b.deleteSnapshot(bucket, "deleted");
    b.deleteSnapshot(bucket, "replaced");
  }
}
