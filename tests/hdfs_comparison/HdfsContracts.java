import java.io.IOException;
import java.util.Arrays;
import java.util.EnumSet;
import java.util.List;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.fs.FileSystem;
import org.apache.hadoop.fs.Options.HandleOpt;
import org.apache.hadoop.fs.Path;
import org.apache.hadoop.fs.XAttrSetFlag;
import org.apache.hadoop.fs.contract.AbstractContractLeaseRecoveryTest;
import org.apache.hadoop.fs.contract.AbstractContractMultipartUploaderTest;
import org.apache.hadoop.fs.contract.AbstractContractPathHandleTest;
import org.apache.hadoop.fs.contract.AbstractContractRootDirectoryTest;
import org.apache.hadoop.fs.contract.AbstractContractSafeModeTest;
import org.apache.hadoop.fs.contract.AbstractContractVectoredReadTest;
import org.apache.hadoop.fs.contract.AbstractFSContract;
import org.apache.hadoop.fs.contract.AbstractFSContractTestBase;
import org.apache.hadoop.fs.contract.ContractTestUtils;
import org.apache.hadoop.test.LambdaTestUtils;
import org.junit.Test;

/** The contract tests that Hadoop runs on HDFS in addition to those of {@link Contracts}. They delete everything in the file system. */
public final class HdfsContracts {
  private HdfsContracts() { }

  public static final class LeaseRecovery extends AbstractContractLeaseRecoveryTest {
    @Override protected AbstractFSContract createContract(Configuration conf) {
      return new Contracts.Contract(conf);
    }
  }

  public static final class MultipartUploader extends AbstractContractMultipartUploaderTest {
    @Override protected AbstractFSContract createContract(Configuration conf) {
      return new Contracts.Contract(conf);
    }

    @Override protected int partSizeInBytes() {
      return 1024;
    }

    @Override protected boolean finalizeConsumesUploadIdImmediately() {
      return true;
    }

    @Override protected boolean supportsConcurrentUploadsToSamePath() {
      return true;
    }
  }

  public static final class PathHandle extends AbstractContractPathHandleTest {
    public PathHandle(String name, HandleOpt[] options, boolean serialized) {
      super(name, options, serialized);
    }

    @Override protected AbstractFSContract createContract(Configuration conf) {
      return new Contracts.Contract(conf);
    }
  }

  public static final class RootDirectory extends AbstractContractRootDirectoryTest {
    @Override protected AbstractFSContract createContract(Configuration conf) {
      return new Contracts.Contract(conf);
    }
  }

  public static final class SafeMode extends AbstractContractSafeModeTest {
    @Override protected AbstractFSContract createContract(Configuration conf) {
      return new Contracts.Contract(conf);
    }
  }

  /** Hadoop has no contract tests of truncate and extended attributes. These begin with a file. */
  public abstract static class WithFile extends AbstractFSContractTestBase {
    final byte[] data = ContractTestUtils.dataset(3000, 'a', 26);
    FileSystem fs;
    Path file;

    @Override protected AbstractFSContract createContract(Configuration conf) {
      return new Contracts.Contract(conf);
    }

    @Override public void setup() throws Exception {
      super.setup();
      fs = getFileSystem();
      file = methodPath();
      ContractTestUtils.writeDataset(fs, file, data, data.length, 1024, true);
    }
  }

  public static final class Truncate extends WithFile {
    @Test public void keepsThePrefix() throws Exception {
      for (int length : new int[] {3000, 2048, 700, 0}) {
        // True once the block recovery has ended.
        while (!fs.truncate(file, length)) {
          Thread.sleep(200);
        }
        ContractTestUtils.verifyFileContents(fs, file, Arrays.copyOf(data, length));
      }
    }

    @Test public void rejectsAGreaterLengthAndADirectory() throws Exception {
      LambdaTestUtils.intercept(Exception.class, "larger", () -> fs.truncate(file, data.length + 1));
      LambdaTestUtils.intercept(IOException.class, "not a file", () -> fs.truncate(file.getParent(), 0));
      ContractTestUtils.verifyFileContents(fs, file, data);
    }
  }

  public static final class XAttr extends WithFile {
    @Test public void followsARenameUntilItIsRemoved() throws Exception {
      Path renamed = file.suffix(".renamed");
      fs.setXAttr(file, "user.a", new byte[] {0, -1});
      assertTrue(fs.rename(file, renamed));
      assertEquals(List.of("user.a"), fs.listXAttrs(renamed));
      assertArrayEquals(new byte[] {0, -1}, fs.getXAttr(renamed, "user.a"));
      fs.removeXAttr(renamed, "user.a");
      assertThrows(IOException.class, () -> fs.getXAttr(renamed, "user.a"));
    }

    @Test public void obeysCreateAndReplace() throws Exception {
      assertThrows(IOException.class, () -> fs.setXAttr(file, "user.a", new byte[] {1}, EnumSet.of(XAttrSetFlag.REPLACE)));
      fs.setXAttr(file, "user.a", new byte[] {2}, EnumSet.of(XAttrSetFlag.CREATE));
      assertThrows(IOException.class, () -> fs.setXAttr(file, "user.a", new byte[] {3}, EnumSet.of(XAttrSetFlag.CREATE)));
      assertArrayEquals(new byte[] {2}, fs.getXAttr(file, "user.a"));
    }
  }

  public static final class VectoredRead extends AbstractContractVectoredReadTest {
    public VectoredRead(String bufferType) {
      super(bufferType);
    }

    @Override protected AbstractFSContract createContract(Configuration conf) {
      return new Contracts.Contract(conf);
    }
  }
}
