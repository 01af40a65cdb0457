import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.fs.Options.HandleOpt;
import org.apache.hadoop.fs.contract.AbstractContractLeaseRecoveryTest;
import org.apache.hadoop.fs.contract.AbstractContractMultipartUploaderTest;
import org.apache.hadoop.fs.contract.AbstractContractPathHandleTest;
import org.apache.hadoop.fs.contract.AbstractContractRootDirectoryTest;
import org.apache.hadoop.fs.contract.AbstractContractSafeModeTest;
import org.apache.hadoop.fs.contract.AbstractContractVectoredReadTest;
import org.apache.hadoop.fs.contract.AbstractFSContract;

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

  public static final class VectoredRead extends AbstractContractVectoredReadTest {
    public VectoredRead(String bufferType) {
      super(bufferType);
    }

    @Override protected AbstractFSContract createContract(Configuration conf) {
      return new Contracts.Contract(conf);
    }
  }
}
