import java.io.IOException;
import java.net.Socket;
import java.util.*;
import java.util.concurrent.FutureTask;
import org.apache.commons.lang3.reflect.FieldUtils;
import org.apache.hadoop.fs.*;
import org.apache.hadoop.hdfs.protocol.AlreadyBeingCreatedException;
import org.junit.Assume;
import org.junit.Test;

/** Streams outlast renames, broken connections and gateways. */
public class OpenFiles extends Scenario {
  private static Socket dataConnection(FSDataOutputStream out) throws Exception {
    return (Socket) FieldUtils.readField(FieldUtils.readField(out.getWrappedStream(), "streamer", true), "s", true);
  }

  @Test public void anOpenFileIsRenamed() throws Exception {
    FSDataOutputStream out = flush(a.create(file), "one;");
    assertTrue(b.rename(file, other));
    finish(b.create(file, false), "next");
    flush(out, "two;");
    assertEquals("one;two;", read(b, other));
    finish(out, "three;");
    assertClosedWith("one;two;three;", other);
    assertClosedWith("next", file);
  }

  @Test public void theDirectoryOfAnOpenFileIsRenamed() throws Exception {
    FSDataOutputStream out = flush(a.create(file, false, 4096, (short) 3, MB), "one;");
    assertTrue(b.rename(directory, directory.suffix("-renamed")));
    finish(flush(out, "two;"), lines(2 * MB));
    assertClosedWith("one;two;" + lines(2 * MB), directory.suffix("-renamed/file"));
    assertFalse(b.exists(directory));
  }

  @Test public void anOpenFileMovesToTheTrash() throws Exception {
    FSDataOutputStream out = flush(a.create(file), "one;");
    assertTrue(Trash.moveToAppropriateTrash(b, file, b.getConf()));
    finish(out, "two;");
    assertFalse(b.exists(file));
    // The emptier may rename Current at any time.
    await("the whole file in the trash", 10, () -> Arrays.stream(b.globStatus(new Path(b.getTrashRoot(file), "*" + file))).anyMatch(it -> it.getLen() == 8));
  }

  @Test public void createOnAnOpenFileIsAlreadyBeingCreated() throws Exception {
    FSDataOutputStream out = a.create(file);
    assertFails(AlreadyBeingCreatedException.class, () -> b.create(file, false));
    finish(out, "data");
    assertFails(FileAlreadyExistsException.class, () -> b.create(file, false));
  }

  /** The fault meets a partial checksum chunk that was flushed, and packets that were not. */
  private void writeAcross(FSDataOutputStream out, String before, Relay.Action fault) throws Exception {
    out.write(lines(300_000).getBytes());
    fault.run();
    flush(out, "after;");
    String flushed = before + lines(300_000) + "after;";
    assertArrayEquals(flushed.getBytes(), read(b, file).getBytes());
    finish(out, lines(2 * MB));
    assertClosedWith(flushed + lines(2 * MB), file);
  }

  @Test public void aWriteSurvivesABrokenDataConnection() throws Exception {
    FSDataOutputStream out = flush(a.create(file), "one;");
    writeAcross(out, "one;", dataConnection(out)::close);
  }

  @Test public void anUnflushedWriteSurvivesABrokenDataConnection() throws Exception {
    FSDataOutputStream out = a.create(file);
    writeAcross(out, "", () -> awaitAcknowledgement(out).close());
  }

  /** The client cannot send a packet again once it is acknowledged. */
  private static Socket awaitAcknowledgement(FSDataOutputStream out) throws Exception {
    Object streamer = FieldUtils.readField(out.getWrappedStream(), "streamer", true);
    await("the acknowledgements", 30, () -> FieldUtils.readField(streamer, "lastAckedSeqno", true).equals(FieldUtils.readField(streamer, "lastQueuedSeqno", true)));
    return dataConnection(out);
  }

  @Test public void anAppendSurvivesABrokenDataConnection() throws Exception {
    finish(a.create(file), "one;");
    FSDataOutputStream out = flush(a.append(file), "two;");
    writeAcross(out, "one;two;", dataConnection(out)::close);
  }

  @Test public void aWriteSurvivesTheDeathOfItsGateway() throws Exception {
    Victim gateway = victim();
    FSDataOutputStream out = flush(nameservice(gateway.address()).create(file), "one;");
    writeAcross(out, "one;", () -> {
      assertEquals("the port of the data connection", gateway.dataPort(), awaitAcknowledgement(out).getPort());
      gateway.kill();
    });
  }

  @Test public void aWriteSurvivesTheDeathOfItsGatewayAfterBrokenConnections() throws Exception {
    Victim gateway = victim();
    FSDataOutputStream out = flush(nameservice(gateway.address()).create(file), "one;");
    for (int breaks = 0; breaks < 2; breaks++) {
      dataConnection(out).close();
      flush(flush(out, "two;"), "three;");
    }
    writeAcross(out, "one;two;three;two;three;", gateway::kill);
  }

  /** The model is the text of the file. Each lease of the one client leaves a stream behind, and state on both gateways. */
  @Test public void theLeasesOfOneClientAreKeptApart() throws Exception {
    Assume.assumeFalse(IS_HDFS);
    long seed = System.nanoTime();
    Random random = new Random(seed);
    StringBuilder text = new StringBuilder();
    FSDataOutputStream fenced = null;
    a.create(file).close();
    for (int lease = 0; lease < 12; lease++) {
      if (fenced == null) {
        // A stream without a block.
        fenced = a.append(file);
        recover(file);
      }
      FSDataOutputStream out = a.append(file), old = fenced;
      for (int step = 0; step < 2; step++) {
        String piece = (lease + ";").repeat(1 + random.nextInt(2000));
        if (step > 0 && random.nextInt(4) > 0) {
          dataConnection(out).close();
        }
        flush(out, piece);
        assertTrue("seed " + seed, read(b, file).contentEquals(text.append(piece)));
      }
      assertThrows("seed " + seed, IOException.class, () -> flush(old, lines(20_000)));
      fenced = random.nextBoolean() ? out : null;
      if (fenced == null) {
        out.close();
      }
      recover(file);
      text.setLength(random.nextBoolean() ? text.length() : random.nextInt(text.length()));
      a.truncate(file, text.length());
    }
    assertClosedWith(text.toString(), file);
  }

  @Test public void ofTwoStreamsThatBeginTogetherAtMostOneIsAcknowledged() throws Exception {
    Assume.assumeFalse(IS_HDFS);
    for (int round = 0; round < 5; round++) {
      FSDataOutputStream fenced = a.create(file);
      recover(file);
      List<FutureTask<String>> writes = new ArrayList<>();
      for (FSDataOutputStream out : List.of(fenced, a.append(file))) {
        writes.add(new FutureTask<>(() -> {
          String text = out == fenced ? "old;" : "new;";
          try {
            flush(out, text);
            return text;
          } catch (IOException rejected) {
            return "";
          }
        }));
      }
      writes.forEach(it -> new Thread(it).start());
      String acknowledged = writes.get(0).get() + writes.get(1).get();
      recover(file);
      assertTrue(acknowledged, read(b, file).startsWith(acknowledged));
    }
  }

  @Test public void aLogThatAsksForReplicationKeepsItsFlushesInAnErasureCodedBucket() throws Exception {
    Assume.assumeFalse(IS_HDFS);
    ozone("sh", "bucket", "create", "/hdfs/striped", "--layout", "FILE_SYSTEM_OPTIMIZED", "-t", "EC", "-r", "rs-3-2-1024k");
    b = connect(System.getProperty("rootless"), SUPERUSER);
    file = new Path("/hdfs/striped/log");
    flush(b.createFile(file).replicate().build(), "one;");
    recover(file);
    assertClosedWith("one;", file);
  }

  @Test public void theOpenFileOfADeadGatewayIsRenamed() throws Exception {
    Victim gateway = victim();
    flush(flush(connect(gateway.address(), SUPERUSER).create(file), "one;"), "two;");
    gateway.kill();
    assertTrue(b.rename(file, other));
    recover(other);
    assertClosedWith("one;two;", other);
  }

  @Test public void aReaderOfARenamedFileSurvivesTheDeathOfItsGateway() throws Exception {
    Victim gateway = victim();
    String text = lines(3 * MB);
    finish(a.create(file), text);
    try (FSDataInputStream in = nameservice(gateway.address()).open(file)) {
      assertEquals(text.charAt(0), in.read());
      assertTrue(b.rename(file, other));
      gateway.kill();
      assertArrayEquals(text.substring(1).getBytes(), in.readAllBytes());
    }
  }
}
