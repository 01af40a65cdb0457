import static org.assertj.core.api.Assertions.assertThat;
import static org.junit.Assert.assertThrows;

import java.io.IOException;
import java.net.URI;
import java.security.PrivilegedExceptionAction;
import java.util.List;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.fs.*;
import org.apache.hadoop.hdfs.DFSClient;
import org.apache.hadoop.hdfs.protocol.LocatedBlock;
import org.apache.hadoop.hdfs.protocol.datatransfer.Sender;
import org.apache.hadoop.hdfs.protocol.proto.DataTransferProtos;
import org.apache.hadoop.hdfs.server.datanode.CachingStrategy;
import org.apache.hadoop.security.AccessControlException;
import org.apache.hadoop.security.UserGroupInformation;
import org.apache.hadoop.security.token.Token;
import org.junit.*;

/** Both gateways in a Kerberos cluster whose volume /vol belongs to alice. */
public class Kerberos {
  private static final Configuration CONF = new Configuration();
  private static final List<String> SCHEMES = List.of("hdfs", "webhdfs");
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
    try (FSDataInputStream in = fs.open(FILE)) {
      return new String(in.readAllBytes());
    }
  }

  @BeforeClass public static void aliceWrites() throws Exception {
    CONF.set("hadoop.security.authentication", "kerberos");
    CONF.set("hadoop.rpc.protection", "privacy");
    CONF.set("dfs.namenode.kerberos.principal", System.getProperty("namenode"));
    UserGroupInformation.setConfiguration(CONF);
    alice = login("alice");
    bob = login("bob");
    for (String scheme : SCHEMES) {
      as(alice, scheme, fs -> {
        try (FSDataOutputStream out = fs.exists(FILE) ? fs.append(FILE) : fs.create(FILE)) {
          out.writeBytes(scheme);
        }
        return null;
      });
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

  @Test public void theDataPortRequiresASignedBlockToken() throws Exception {
    LocatedBlock block = as(alice, "hdfs", fs -> new DFSClient(fs.getUri(), CONF).getLocatedBlocks(FILE.toString(), 0).get(0));
    assertThat(replyToRead(block)).isEqualTo("SUCCESS");
    block.getBlockToken().getPassword()[0] ^= 1;
    assertThat(replyToRead(block)).isEqualTo("ERROR_ACCESS_TOKEN");
  }

  @Test public void aClientThatRequiresSaslOnTheDataPortIsToldWhyItFails() throws Exception {
    Configuration conf = new Configuration(CONF);
    conf.set("dfs.data.transfer.protection", "privacy");
    conf.setInt("dfs.client.block.write.retries", 0);
    java.io.StringWriter log = new java.io.StringWriter();
    org.apache.log4j.Logger logger = org.apache.log4j.Logger.getLogger("org.apache.hadoop.hdfs");
    logger.setLevel(org.apache.log4j.Level.INFO);
    logger.addAppender(new org.apache.log4j.WriterAppender(new org.apache.log4j.SimpleLayout(), log));
    assertThrows(IOException.class, () -> as(alice, "hdfs", fs -> {
      try (FSDataOutputStream out = FileSystem.newInstance(fs.getUri(), conf).create(FILE.suffix(".private"))) {
        out.write(1);
      }
      return null;
    }));
    assertThat(log.toString()).contains("unset dfs.data.transfer.protection");
  }

  private static String replyToRead(LocatedBlock block) throws IOException {
    try (java.net.Socket socket = new java.net.Socket(block.getLocations()[0].getIpAddr(), block.getLocations()[0].getXferPort())) {
      new Sender(new java.io.DataOutputStream(socket.getOutputStream()))
          .readBlock(block.getBlock(), block.getBlockToken(), "test", 0, 1, true, CachingStrategy.newDefaultStrategy());
      return DataTransferProtos.BlockOpResponseProto.parseDelimitedFrom(socket.getInputStream()).getStatus().name();
    }
  }
}
