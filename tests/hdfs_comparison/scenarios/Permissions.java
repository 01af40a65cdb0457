import java.net.URI;
import java.security.PrivilegedExceptionAction;
import java.util.List;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.fs.*;
import org.apache.hadoop.fs.permission.*;
import org.apache.hadoop.mapreduce.*;
import org.apache.hadoop.mapreduce.filecache.ClientDistributedCacheManager;
import org.apache.hadoop.security.AccessControlException;
import org.apache.hadoop.security.UserGroupInformation;
import org.junit.*;
import org.junit.function.ThrowingRunnable;
import org.mockito.Mockito;

/** Owners, modes and ACLs protect files. The directory is alice's home. */
public class Permissions extends Scenario {
  private FileSystem alice, bob;

  @Before public void makeHome() throws Exception {
    a.setOwner(directory, "alice", "hr");
    alice = connect(FIRST, "alice");
    bob = connect(SECOND, "bob");
    finish(alice.create(file), "hers");
  }

  private static void assertDenied(ThrowingRunnable call) {
    assertFails(AccessControlException.class, call);
  }

  private String permissionsOf(Path path) throws Exception {
    FileStatus status = b.getFileStatus(path);
    return String.format("%s:%s %o", status.getOwner(), status.getGroup(), status.getPermission().toShort());
  }

  private void assertCannotWrite(FileSystem bobs) throws Exception {
    Path home = directory.suffix("-bob"), jar = directory.suffix(".jar");
    a.mkdirs(home);
    a.setOwner(home, "bob", "eng");
    finish(a.create(jar), "code");
    finish(bobs.create(new Path(home, "file")), "his");
    assertDenied(() -> finish(bobs.append(file), "his"));
    for (Path path : List.of(file, other, jar)) {
      assertDenied(() -> finish(bobs.create(path, true), "his"));
    }
    assertDenied(() -> bobs.truncate(file, 0));
    assertClosedWith("hers", file);
    assertClosedWith("code", jar);
    assertFalse(b.exists(other));
  }

  @Test public void aUserWritesOnlyInTheirOwnHome() throws Exception {
    assertCannotWrite(bob);
  }

  @Test public void webHdfsWritesOnlyInTheUsersHome() throws Exception {
    assertCannotWrite(web("bob"));
  }

  @Test public void anOverwriteNeedsTheFileAndTheDirectory() throws Exception {
    alice.setPermission(file, mode(0666));
    finish(bob.append(file), ";his");
    assertDenied(() -> bob.create(file, true));
    alice.setPermission(file, mode(0644));
    alice.setPermission(directory, mode(0777));
    assertDenied(() -> bob.create(file, true));
    assertClosedWith("hers;his", file);
    alice.setPermission(file, mode(0666));
    finish(bob.create(file, true), "his");
    assertEquals("bob:hr 644", permissionsOf(file));
  }

  @Test public void chmodMasksADefaultAcl() throws Exception {
    alice.modifyAclEntries(directory, AclEntry.parseAclSpec("default:user:bob:rwx,default:other::---", true));
    finish(alice.create(other), "shared");
    assertEquals("shared", read(bob, other));
    alice.setPermission(other, mode(0600));
    assertDenied(() -> read(bob, other));
    Path hidden = new Path(directory, "private/file");
    alice.mkdirs(hidden.getParent(), mode(0700));
    finish(alice.create(hidden), "hers");
    assertDenied(() -> read(bob, hidden));
  }

  @Test public void accessChecksTheAction() throws Exception {
    alice.access(file, FsAction.WRITE);
    for (FileSystem fs : List.of(bob, web("bob"))) {
      fs.access(file, FsAction.READ);
      assertDenied(() -> fs.access(file, FsAction.WRITE));
    }
  }

  @Test public void newEntriesHaveTheUmaskAndTheParentsGroup() throws Exception {
    alice.mkdirs(other);
    assertEquals("alice:hr 644", permissionsOf(file));
    assertEquals("alice:hr 755", permissionsOf(other));
    assertEquals(SUPERUSER + ":supergroup 755", permissionsOf(new Path("/")));
  }

  @Test public void aPrivateFileStaysOutOfYarnsPublicCache() throws Exception {
    finish(alice.create(other), "public");
    alice.setPermission(file, mode(0600));
    Job job = Job.getInstance(a.getConf());
    job.setCacheFiles(new URI[] {a.makeQualified(file).toUri(), a.makeQualified(other).toUri()});
    ClientDistributedCacheManager.determineTimestampsAndCacheVisibilities(job.getConfiguration());
    assertEquals("false,true", job.getConfiguration().get(MRJobConfig.CACHE_FILE_VISIBILITIES));
  }

  @Test public void chownGivesAStagingDirectoryToItsUser() throws Exception {
    Path staging = a.makeQualified(new Path(directory, ".staging"));
    a.mkdirs(staging);
    a.setOwner(staging, "alice", null);
    Cluster yarn = Mockito.mock(Cluster.class);
    Mockito.when(yarn.getStagingAreaDir()).thenReturn(staging);
    UserGroupInformation user = UserGroupInformation.createRemoteUser("alice");
    user.doAs((PrivilegedExceptionAction<Path>) () -> JobSubmissionFiles.getStagingDir(yarn, new Configuration(a.getConf()), user));
    assertEquals("alice:hr 700", permissionsOf(Path.getPathWithoutSchemeAndAuthority(staging)));
  }

  @Test public void distcpPreservesOwnersAndModes() throws Exception {
    Path copy = directory.suffix("-copy");
    alice.setPermission(directory, mode(0700));
    distcp("-p", directory, copy);
    assertEquals("alice:hr 700", permissionsOf(copy));
    assertEquals("alice:hr 644", permissionsOf(new Path(copy, "file")));
    assertDenied(() -> bob.listStatus(copy));
  }
}
