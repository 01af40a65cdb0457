import static org.assertj.core.api.Assertions.assertThat;
import static org.junit.Assert.assertArrayEquals;
import static org.junit.Assert.assertThrows;

import java.io.IOException;
import java.net.Socket;
import java.net.URI;
import java.security.PrivilegedExceptionAction;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Random;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.crypto.CryptoInputStream;
import org.apache.hadoop.fs.*;
import org.apache.hadoop.hdfs.DFSClient;
import org.apache.hadoop.hdfs.protocol.LocatedBlock;
import org.apache.hadoop.hdfs.protocol.datatransfer.*;
import org.apache.hadoop.hdfs.protocol.datatransfer.sasl.*;
import org.apache.hadoop.hdfs.protocol.proto.DataTransferProtos;
import org.apache.hadoop.hdfs.security.token.block.InvalidBlockTokenException;
import org.apache.hadoop.hdfs.server.datanode.CachingStrategy;
import org.apache.hadoop.io.Text;
import org.apache.hadoop.security.AccessControlException;
import org.apache.hadoop.security.SaslInputStream;
import org.apache.hadoop.security.SecurityUtil;
import org.apache.hadoop.security.UserGroupInformation;
import org.apache.hadoop.security.token.Token;
import org.junit.*;

/** Both gateways in a Kerberos cluster whose volume /vol belongs to alice. */
public class Kerberos {
  private static final Configuration CONF = new Configuration();
  private static final List<String> SCHEMES = List.of("hdfs", "webhdfs");
  /** From weakest to strongest. */
  private static final List<String> LEVELS = List.of("plain", "authentication", "integrity", "privacy");
  private static final Path FILE = new Path("/vol/bucket/file");
  private static UserGroupInformation alice;
  private static UserGroupInformation bob;

  private static UserGroupInformation login(String name) throws IOException {
    return UserGroupInformation.loginUserFromKeytabAndReturnUGI(name, System.getProperty("keytabs") + "/" + name + ".keytab");
  }

  private interface Work<T> {
    T run(FileSystem fs) throws Exception;
  }

  private static <T> T as(UserGroupInformation user, String scheme, Work<T> work) throws Exception {
    return user.doAs((PrivilegedExceptionAction<T>) () -> work.run(FileSystem.newInstance(URI.create(System.getProperty(scheme)), CONF)));
  }

  private static String read(FileSystem fs) throws IOException {
    return contentOf(fs, FILE);
  }

  private static String contentOf(FileSystem fs, Path path) throws IOException {
    try (FSDataInputStream in = fs.open(path)) {
      return new String(in.readAllBytes());
    }
  }

  private static Void write(FSDataOutputStream out, String text) throws IOException {
    try (out) {
      out.writeBytes(text);
    }
    return null;
  }

  /** Runs `ozone sh` as the administrator. */
  private static void sh(String line) throws Exception {
    ProcessBuilder command = new ProcessBuilder(System.getProperty("ozone"), "--config", System.getProperty("ozone.conf"), "sh");
    command.command().addAll(List.of(line.split(" ")));
    command.environment().put("KRB5CCNAME", System.getProperty("admin.tickets"));
    Process process = command.redirectErrorStream(true).start();
    String output = new String(process.getInputStream().readAllBytes());
    assertThat(process.waitFor()).as(output).isZero();
  }

  /** A file of alice in a new bucket with Ozone's ACLs, to which both users may write. */
  private static Path fileInSharedBucket(String volume) throws Exception {
    sh("volume create " + volume);
    sh("volume addacl -a user:alice:r,user:bob:r " + volume);
    sh("bucket create --layout FILE_SYSTEM_OPTIMIZED " + volume + "/bucket");
    sh("bucket addacl -a user:alice:rwlc,user:bob:rwlc " + volume + "/bucket");
    Path path = new Path(volume + "/bucket/file");
    as(alice, "hdfs", fs -> write(fs.create(path), "alice;"));
    return path;
  }

  @BeforeClass public static void aliceWrites() throws Exception {
    CONF.set("hadoop.security.authentication", "kerberos");
    CONF.set("hadoop.rpc.protection", "privacy");
    CONF.set("dfs.namenode.kerberos.principal", System.getProperty("namenode"));
    UserGroupInformation.setConfiguration(CONF);
    alice = login("alice");
    bob = login("bob");
    for (String scheme : SCHEMES) {
      as(alice, scheme, fs -> write(fs.exists(FILE) ? fs.append(FILE) : fs.create(FILE), scheme));
    }
  }

  @Test public void theOwnerReadsAndOthersAreDenied() throws Exception {
    for (String scheme : SCHEMES) {
      assertThat(as(alice, scheme, Kerberos::read)).isEqualTo("hdfswebhdfs");
      assertThat(as(alice, scheme, fs -> fs.getFileStatus(FILE)).getOwner()).isEqualTo("alice");
      assertThrows(scheme, AccessControlException.class, () -> as(bob, scheme, Kerberos::read));
      assertThrows(scheme, IOException.class, () -> as(UserGroupInformation.createRemoteUser("alice"), scheme, Kerberos::read));
      assertThrows(scheme, IOException.class, () -> as(UserGroupInformation.createProxyUser("alice", bob), scheme, Kerberos::read));
    }
  }

  @Test public void aJobWorksWithATokenUntilItIsCancelled() throws Exception {
    for (String scheme : SCHEMES) {
      Token<?> token = as(alice, scheme, fs -> fs.getDelegationToken("bob"));
      UserGroupInformation job = UserGroupInformation.createRemoteUser("alice");
      job.addToken(token);
      assertThat(as(job, scheme, Kerberos::read)).isEqualTo("hdfswebhdfs");
      long expiry = as(bob, scheme, fs -> token.renew(CONF));
      assertThat(expiry).isGreaterThan(System.currentTimeMillis());
      as(bob, scheme, fs -> {
        token.cancel(CONF);
        return null;
      });
      UserGroupInformation late = UserGroupInformation.createRemoteUser("alice");
      late.addToken(token);
      assertThrows(scheme, IOException.class, () -> as(late, scheme, Kerberos::read));
    }
  }

  @Test public void aCancelledTokenIsRejectedByEveryGateway() throws Exception {
    List<String> gateways = List.of("hdfs", "second", "webhdfs"), accepted = new ArrayList<>();
    for (String issuer : SCHEMES) {
      Token<?> token = as(alice, issuer, fs -> fs.getDelegationToken("bob"));
      for (String gateway : gateways) {
        assertThat(readWith(token, gateway)).isEqualTo("hdfswebhdfs");
      }
      as(bob, issuer, fs -> {
        token.cancel(CONF);
        return null;
      });
      for (String gateway : gateways) {
        try {
          readWith(token, gateway);
          accepted.add("cancelled at " + issuer + ", accepted at " + gateway);
        } catch (IOException error) {
          assertThat(error).hasStackTraceContaining("InvalidToken");
        }
      }
    }
    assertThat(accepted).isEmpty();
  }

  /** Reads on a new connection, with nothing but the token. */
  private static String readWith(Token<?> token, String gateway) throws Exception {
    Text kind = new Text(gateway.equals("webhdfs") ? "WEBHDFS delegation" : "HDFS_DELEGATION_TOKEN");
    Text service = SecurityUtil.buildTokenService(URI.create(System.getProperty(gateway)));
    UserGroupInformation job = UserGroupInformation.createRemoteUser("alice");
    job.addToken(new Token<>(token.getIdentifier(), token.getPassword(), kind, service));
    return as(job, gateway, Kerberos::read);
  }

  @Test public void anAppendRequiresWriteOnTheFile() throws Exception {
    Path path = fileInSharedBucket("/appends");
    for (String granted : List.of("x", "r")) {
      sh("key addacl -a user:bob:" + granted + " " + path);
      for (String scheme : SCHEMES) {
        assertThrows(scheme, AccessControlException.class, () -> as(bob, scheme, fs -> write(fs.append(path), "denied;")));
      }
    }
    sh("key addacl -a user:bob:w " + path);
    for (String scheme : SCHEMES) {
      as(bob, scheme, fs -> write(fs.append(path), scheme + ";"));
    }
    assertThat(contentOf(as(alice, "hdfs", fs -> fs), path)).isEqualTo("alice;hdfs;webhdfs;");
  }

  @Test public void anAclThatIsRevokedDuringAnAppendStaysRevoked() throws Exception {
    Path path = fileInSharedBucket("/revoked");
    FileSystem ofAlice = as(alice, "hdfs", fs -> fs), ofBob = as(bob, "hdfs", fs -> fs);
    sh("key addacl -a user:bob:r " + path);
    assertThat(contentOf(ofBob, path)).isEqualTo("alice;");
    try (FSDataOutputStream out = ofAlice.append(path)) {
      sh("key removeacl -a user:bob:r " + path);
      assertThrows("after removeacl", AccessControlException.class, () -> contentOf(ofBob, path));
      out.writeBytes("secret;");
      out.hsync();
      assertThrows("after hsync", AccessControlException.class, () -> contentOf(ofBob, path));
    }
    assertThrows("after close", AccessControlException.class, () -> contentOf(ofBob, path));
    assertThat(contentOf(ofAlice, path)).isEqualTo("alice;secret;");
  }

  @Test public void theDataPortRequiresASignedBlockToken() throws Exception {
    LocatedBlock block = locate("hdfs"), forged = locate("hdfs");
    forged.getBlockToken().getPassword()[0] ^= 1;
    for (String level : LEVELS) {
      assertThat(replyToRead(connect(block, level, false), block)).contains("SUCCESS");
      assertThat(replyToRead(connect(block, level, false), forged)).contains("ERROR_ACCESS_TOKEN");
      if (!level.equals("plain")) {
        assertThrows(level, InvalidBlockTokenException.class, () -> connect(forged, level, false));
      }
    }
  }

  @Test public void aGatewayServesItsSaslLevelAndStrongerOnes() throws Exception {
    for (String required : LEVELS.subList(1, LEVELS.size())) {
      LocatedBlock block = locate(required);
      for (String level : LEVELS) {
        if (LEVELS.indexOf(level) >= LEVELS.indexOf(required)) {
          assertThat(replyToRead(connect(block, level, true), block)).contains("SUCCESS");
        } else if (level.equals("plain")) {
          assertThat(replyToRead(connect(block, level, true), block)).contains("ERROR", "set dfs.data.transfer.protection");
        } else {
          assertThat(assertThrows(IOException.class, () -> connect(block, level, true))).hasMessageContaining("No common protection");
        }
      }
    }
  }

  @Test public void aesIsUsedForPrivacyIfBothSidesAcceptIt() throws Exception {
    assertStream("privacy", "privacy", true, CryptoInputStream.class);
    assertStream("privacy", "privacy", false, SaslInputStream.class);
    assertStream("hdfs", "privacy", true, SaslInputStream.class);
    assertStream("integrity", "integrity,privacy", true, SaslInputStream.class);
  }

  @Test public void filesOfSeveralBlocksAreWrittenAndReadAtEverySaslLevel() throws Exception {
    byte[] data = new byte[(9 << 20) + 5];
    new Random(1).nextBytes(data);
    FileChecksum plain = writeAndRead("hdfs", "plain", data);
    for (String level : LEVELS.subList(1, LEVELS.size())) {
      assertThat(writeAndRead(level, level, data)).as(level).isEqualTo(plain);
    }
    assertThat(writeAndRead("hdfs", "privacy", data)).as("3DES").isEqualTo(plain);
  }

  /** The identifier of a block token is the user name in SASL, whose messages end at 4 KB. */
  @Test public void aBlockOfManyAppendsIsReadWithSasl() throws Exception {
    Path path = FILE.suffix(".appended");
    for (int n = 0; n < 8; n++) {
      as(alice, "hdfs", fs -> write(fs.exists(path) ? fs.append(path) : fs.create(path), "x"));
    }
    Configuration conf = withSasl("privacy", true);
    conf.set("dfs.client.context", path.getName());
    conf.setInt("dfs.client.max.block.acquire.failures", 0);
    assertArrayEquals("xxxxxxxx".getBytes(), as(alice, "privacy", fs -> FileSystem.newInstance(fs.getUri(), conf).open(path).readAllBytes()));
  }

  private static FileChecksum writeAndRead(String gateway, String level, byte[] data) throws Exception {
    Path path = FILE.suffix("." + gateway + "." + level);
    Configuration conf = withSasl(level, true);
    // Clients of one context share their connections.
    conf.set("dfs.client.context", path.getName());
    conf.set("dfs.blocksize", "4m");
    // Packets may be larger than SASL's buffer.
    conf.setInt("dfs.client-write-packet-size", 300_000);
    // A retry would hide a failure.
    conf.setInt("dfs.client.block.write.retries", 0);
    conf.setInt("dfs.client.max.block.acquire.failures", 0);
    return as(alice, gateway, plain -> {
      FileSystem fs = FileSystem.newInstance(plain.getUri(), conf);
      try (FSDataOutputStream out = fs.create(path)) {
        out.write(data, 0, 7);
        out.hflush();
        out.write(data, 7, data.length - 7);
      }
      try (FSDataInputStream in = fs.open(path)) {
        assertArrayEquals(path.getName(), data, in.readAllBytes());
        for (int position : new int[] {(4 << 20) - 50, 3, data.length - 100}) {
          in.seek(position);
          assertArrayEquals(path.getName(), Arrays.copyOfRange(data, position, position + 100), in.readNBytes(100));
        }
      }
      return fs.getFileChecksum(path);
    });
  }

  private static void assertStream(String gateway, String level, boolean acceptsAes, Class<?> expected) throws Exception {
    LocatedBlock block = locate(gateway);
    IOStreamPair streams = connect(block, level, acceptsAes);
    assertThat(replyToRead(streams, block)).contains("SUCCESS");
    assertThat(streams.in).isInstanceOf(expected);
  }

  private static Configuration withSasl(String level, boolean acceptsAes) {
    Configuration conf = new Configuration(CONF);
    conf.set("dfs.data.transfer.protection", level.equals("plain") ? "" : level);
    conf.set("dfs.encrypt.data.transfer.cipher.suites", acceptsAes ? "AES/CTR/NoPadding" : "");
    return conf;
  }

  private static LocatedBlock locate(String gateway) throws Exception {
    return as(alice, gateway, fs -> new DFSClient(fs.getUri(), CONF).getLocatedBlocks(FILE.toString(), 0).get(0));
  }

  private static IOStreamPair connect(LocatedBlock block, String level, boolean acceptsAes) throws IOException {
    Configuration conf = withSasl(level, acceptsAes);
    Socket socket = new Socket(block.getLocations()[0].getIpAddr(), block.getLocations()[0].getXferPort());
    return new SaslDataTransferClient(conf, DataTransferSaslUtil.getSaslPropertiesResolver(conf), new TrustedChannelResolver())
        .socketSend(socket, socket.getOutputStream(), socket.getInputStream(), () -> null, block.getBlockToken(), block.getLocations()[0]);
  }

  private static String replyToRead(IOStreamPair streams, LocatedBlock block) throws IOException {
    try (streams) {
      new Sender(new java.io.DataOutputStream(streams.out))
          .readBlock(block.getBlock(), block.getBlockToken(), "test", 0, 1, true, CachingStrategy.newDefaultStrategy());
      return DataTransferProtos.BlockOpResponseProto.parseDelimitedFrom(streams.in).toString();
    }
  }
}
