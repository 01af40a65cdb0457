import org.apache.hadoop.fs.*;
import org.apache.hadoop.hdfs.DistributedFileSystem;
import org.apache.hadoop.hdfs.protocol.AlreadyBeingCreatedException;
import org.apache.hadoop.ipc.RemoteException;
import org.junit.Test;

/** What expires, and what does not: leases and the trash. */
public class Timeouts extends Scenario {
  private static final int SOFT_SECONDS = Integer.getInteger("soft"), HARD_SECONDS = Integer.getInteger("hard");
  /** Beyond every limit, including ozone.om.lease.hard.limit. */
  private static final int HOLD_SECONDS = 75;

  private long began;

  private long seconds() {
    return (System.nanoTime() - began) / 1_000_000_000;
  }

  private void leaveOpen(DistributedFileSystem writer) throws Exception {
    began = System.nanoTime();
    flush(flush(writer.create(file), "one;"), "two;");
  }

  private void awaitHardLimit(DistributedFileSystem writer) throws Exception {
    writer.getClient().closeAllFilesBeingWritten(true);
    Runner.continueInBackground();
    await("the hard limit", HARD_SECONDS + 15, () -> b.isFileClosed(file));
    assertTrue("closed after " + seconds() + " s", seconds() >= HARD_SECONDS - 1);
    assertClosedWith("one;two;", file);
  }

  @Test public void theHardLimitClosesTheFileOfAKilledGateway() throws Exception {
    Victim gateway = victim();
    DistributedFileSystem writer = connect(gateway.address(), SUPERUSER);
    leaveOpen(writer);
    gateway.kill();
    awaitHardLimit(writer);
  }

  @Test public void theHardLimitClosesTheFileOfADeadClient() throws Exception {
    leaveOpen(a);
    awaitHardLimit(a);
  }

  @Test public void anAppendTakesOverAfterTheSoftLimit() throws Exception {
    leaveOpen(a);
    a.getClient().closeAllFilesBeingWritten(true);
    Runner.continueInBackground();
    await("the soft limit", HARD_SECONDS - 2, () -> {
      try {
        finish(b.append(file), "three;");
        return true;
      } catch (RemoteException error) {
        assertTrue(error.toString(), error.getClassName().matches(".*\\.(AlreadyBeingCreated|RecoveryInProgress)Exception"));
        return false;
      }
    });
    assertTrue("taken over after " + seconds() + " s", seconds() >= SOFT_SECONDS - 1);
    assertClosedWith("one;two;three;", file);
  }

  private void holdLock(String text) throws Exception {
    FSDataOutputStream out = a.create(file);
    FileSystem web = web(SUPERUSER);
    StringBuilder written = new StringBuilder();
    Runner.continueInBackground();
    for (began = System.nanoTime(); seconds() < HOLD_SECONDS;) {
      if (!text.isEmpty()) {
        flush(out, text);
        written.append(text);
      }
      Thread.sleep(3000);
      assertFails(AlreadyBeingCreatedException.class, () -> b.append(file));
    }
    assertFails(AlreadyBeingCreatedException.class, () -> finish(web.append(file), "other;"));
    finish(out, "end;");
    assertClosedWith(written + "end;", file);
  }

  @Test public void aFileThatIsFlushedStaysLocked() throws Exception {
    holdLock("more;");
  }

  @Test public void anIdleFileStaysLockedWhileItsLeaseIsRenewed() throws Exception {
    holdLock("");
  }

  @Test public void theTrashInAHomeIsEmptied() throws Exception {
    Path expired = new Path("/user/carol/.Trash/200101000000"), kept = new Path("/user/carol/200101000000");
    assertTrue(a.mkdirs(new Path(expired, "deleted")) && a.mkdirs(kept));
    Runner.continueInBackground();
    await("the trash emptier", HOLD_SECONDS, () -> !b.exists(expired));
    assertTrue(b.exists(kept));
  }
}
