import java.util.*;
import org.apache.hadoop.fs.*;
import org.apache.hadoop.hdfs.DistributedFileSystem;
import org.junit.*;

/** A call whose reply is lost, and that the client repeats at another gateway, takes effect once and succeeds. */
public class Retries extends Scenario {
  private static final int HEDGED_CLIENTS = 10;

  private Relay relay;

  private DistributedFileSystem losing(String method, Relay.Action meanwhile) throws Exception {
    relay = new Relay(FIRST, method, meanwhile);
    return nameservice(relay.address());
  }

  private DistributedFileSystem losing(String method) throws Exception {
    return losing(method, () -> { });
  }

  @After public void aReplyWasDropped() throws Exception {
    if (relay != null) {
      relay.close();
      assertTrue("no reply was dropped", relay.dropped.isDone());
      relay.dropped.get();
    }
  }

  @Test public void deleteSparesAFileCreatedSince() throws Exception {
    finish(a.create(file), "old");
    assertTrue(losing("delete", () -> finish(b.create(file, false), "new")).delete(file, false));
    assertClosedWith("new", file);
  }

  @Test public void renameReturnsTrue() throws Exception {
    finish(a.create(file), "data");
    assertTrue(losing("rename").rename(file, other));
    assertEquals(List.of("other"), names(b, directory));
  }

  @Test public void rename2SparesAFileCreatedSince() throws Exception {
    finish(a.create(file), "old");
    losing("rename2", () -> finish(b.create(file, false), "new")).rename(file, other, Options.Rename.OVERWRITE);
    assertClosedWith("old", other);
    assertClosedWith("new", file);
  }

  private void writeLosing(String method) throws Exception {
    finish(flush(losing(method).create(file, false), "one;"), "two;");
    assertClosedWith("one;two;", file);
  }

  @Test public void exclusiveCreateSucceeds() throws Exception {
    writeLosing("create");
  }

  @Test public void addBlockSucceeds() throws Exception {
    writeLosing("addBlock");
  }

  @Test public void fsyncSucceeds() throws Exception {
    writeLosing("fsync");
  }

  @Test public void completeSucceeds() throws Exception {
    writeLosing("complete");
  }

  @Test public void appendSucceeds() throws Exception {
    finish(a.create(file), "one;");
    finish(losing("append").append(file), "two;");
    assertClosedWith("one;two;", file);
  }

  @Test public void concatSucceeds() throws Exception {
    finish(a.create(file), "one;");
    finish(a.create(other), "two;");
    losing("concat").concat(file, new Path[] {other});
    assertClosedWith("one;two;", file);
  }

  @Test public void exclusiveSetXAttrSucceeds() throws Exception {
    losing("setXAttr").setXAttr(directory, "user.a", new byte[] {1}, EnumSet.of(XAttrSetFlag.CREATE));
    assertArrayEquals(new byte[] {1}, b.getXAttr(directory, "user.a"));
  }

  @Test public void createSnapshotSucceeds() throws Exception {
    Path root = new Path("/");
    allowSnapshots(a, root);
    try {
      assertTrue(b.exists(Path.getPathWithoutSchemeAndAuthority(losing("createSnapshot").createSnapshot(root, "retried"))));
    } finally {
      a.deleteSnapshot(root, "retried");
    }
  }

  @Test public void aWriterThatFailedOverAddsBlocksAndCloses() throws Exception {
    DistributedFileSystem fs = losing("getFileInfo");
    FSDataOutputStream out = flush(fs.create(file, false, 4096, (short) 3, MB), "one;");
    fs.getFileStatus(file);
    finish(out, lines(2 * MB));
    assertClosedWith("one;" + lines(2 * MB), file);
  }

  /** A new client sends its first call to every gateway. The relay gives HDFS's one NameNode a second address. */
  private static DistributedFileSystem hedging(Relay alias) throws Exception {
    return nameservice(FIRST.equals(SECOND) ? alias.address() : FIRST, "RequestHedgingProxyProvider");
  }

  @Test public void hedgedCreatesSucceed() throws Exception {
    try (Relay alias = new Relay(FIRST, "no method", () -> { })) {
      for (int client = 0; client < HEDGED_CLIENTS; client++) {
        finish(hedging(alias).create(file.suffix("" + client), false), "data");
        assertClosedWith("data", file.suffix("" + client));
      }
    }
  }

  @Test public void hedgedOverwritesSucceed() throws Exception {
    try (Relay alias = new Relay(FIRST, "no method", () -> { })) {
      for (int client = 0; client < HEDGED_CLIENTS; client++) {
        finish(hedging(alias).create(file, true), "data" + client);
        assertClosedWith("data" + client, file);
      }
    }
  }

  @Test public void hedgedRenamesReturnTrue() throws Exception {
    finish(a.create(file.suffix("0")), "data");
    try (Relay alias = new Relay(FIRST, "no method", () -> { })) {
      for (int client = 0; client < HEDGED_CLIENTS; client++) {
        assertTrue("rename " + client, hedging(alias).rename(file.suffix("" + client), file.suffix("" + (client + 1))));
      }
    }
    assertEquals(List.of("file" + HEDGED_CLIENTS), names(b, directory));
  }
}
