import java.io.IOException;
import java.net.URI;
import java.security.PrivilegedExceptionAction;
import java.util.*;
import org.apache.hadoop.fs.*;
import org.apache.hadoop.hdds.client.*;
import org.apache.hadoop.hdds.conf.OzoneConfiguration;
import org.apache.hadoop.ozone.OzoneAcl;
import org.apache.hadoop.ozone.client.*;
import org.apache.hadoop.ozone.om.exceptions.OMException;
import org.apache.hadoop.ozone.om.helpers.BucketLayout;
import org.apache.hadoop.ozone.client.protocol.ClientProtocol;
import org.apache.hadoop.ozone.security.acl.*;
import org.apache.hadoop.security.UserGroupInformation;

/**
 * Matrix OM RUN SUPERUSER USER...: each user tries each operation of Ozone's client and of ofs:// in each layout, on objects that the
 * superuser has made for that user. Prints `user, layout, operation, outcome` with tabs. RUN makes the names of the volumes unique.
 */
public class Matrix {
  interface Operation {
    Object run() throws IOException;
  }

  private static final String[] KEYS = {"get", "old", "gone", "from", "many1", "many2", "moved", "tags", "acl", "times", "tree/a/b", "mv/a", "rm/a", "into/a", "sub"};
  private static final OzoneAcl ACL = OzoneAcl.parseAcl("user:somebody:r");
  private static final ReplicationConfig THREE = ReplicationConfig.fromTypeAndFactor(ReplicationType.RATIS, ReplicationFactor.THREE);
  /** An Ozonide leader rejects new snapshots while its group has a Java OM. */
  private static final boolean SNAPSHOTS = System.getenv("MIXED_GROUP") == null;

  private static String user;
  private static String layout;

  public static void main(String[] args) throws Exception {
    OzoneConfiguration conf = new OzoneConfiguration();
    conf.set("fs.ofs.impl", "org.apache.hadoop.fs.ozone.RootedOzoneFileSystem");
    UserGroupInformation superuser = UserGroupInformation.createRemoteUser(args[2]);
    for (int at = 3; at < args.length; at++) {
      user = args[at];
      String volume = "data-" + args[1] + "-" + user;
      as(superuser, conf, store -> prepare(store, volume));
      as(UserGroupInformation.createRemoteUser(user), conf, store -> {
        try (FileSystem fs = FileSystem.newInstance(URI.create("ofs://" + args[0] + "/"), conf)) {
          for (BucketLayout each : BucketLayout.values()) {
            layout = each.name();
            tryKeys(store, volume, bucketOf(each));
            if (each != BucketLayout.OBJECT_STORE) {
              tryFiles(fs, "/" + volume + "/" + bucketOf(each) + "/dir/");
            }
            if (SNAPSHOTS) {
              trySnapshots(store.getClientProxy(), volume, bucketOf(each));
            }
            tryBucket(store, volume, bucketOf(each));
          }
          layout = "-";
          tryVolume(store, volume);
        }
      });
    }
    System.exit(0);
  }

  interface Session {
    void run(ObjectStore store) throws IOException;
  }

  private static void as(UserGroupInformation who, OzoneConfiguration conf, Session session) throws Exception {
    who.doAs((PrivilegedExceptionAction<Void>) () -> {
      try (OzoneClient client = OzoneClientFactory.getRpcClient(conf)) {
        session.run(client.getObjectStore());
      }
      return null;
    });
  }

  private static String bucketOf(BucketLayout layout) {
    return "bucket-" + layout.ordinal();
  }

  private static void prepare(ObjectStore store, String volume) throws IOException {
    ClientProtocol om = store.getClientProxy();
    for (String name : List.of(volume, volume + "-empty")) {
      om.createVolume(name, VolumeArgs.newBuilder().setOwner("volume-owner").build());
    }
    for (BucketLayout each : BucketLayout.values()) {
      String bucket = bucketOf(each);
      om.createBucket(volume, bucket, BucketArgs.newBuilder().setBucketLayout(each).setOwner("bucket-owner").build());
      om.createBucket(volume, bucket + "-empty", BucketArgs.newBuilder().setBucketLayout(each).setOwner("bucket-owner").build());
      om.createBucket(volume, bucket + "-link", BucketArgs.newBuilder().setSourceVolume(volume).setSourceBucket(bucket).build());
      for (String key : KEYS) {
        om.createKey(volume, bucket, "dir/" + key, 0, THREE, new HashMap<>()).close();
      }
      if (SNAPSHOTS) {
        om.createSnapshot(volume, bucket, "before");
      }
    }
  }

  private static void attempt(String name, Operation operation) {
    String outcome;
    try {
      Object result = operation.run();
      outcome = result instanceof Boolean || result instanceof Integer ? result.toString() : "ok";
    } catch (IOException | RuntimeException error) {
      Throwable cause = error;
      while (!(cause instanceof OMException) && cause.getCause() != null) {
        cause = cause.getCause();
      }
      outcome = cause instanceof OMException ? ((OMException) cause).getResult().name() : error.getClass().getSimpleName();
    }
    System.out.println(String.join("\t", user, layout, name, outcome));
  }

  interface Action {
    void run() throws IOException;
  }

  private static void perform(String name, Action action) {
    attempt(name, () -> {
      action.run();
      return null;
    });
  }

  private static OzoneObj object(OzoneObj.ResourceType type, String volume, String bucket, String name) {
    return OzoneObjInfo.Builder.newBuilder().setResType(type).setStoreType(OzoneObj.StoreType.OZONE)
        .setVolumeName(volume).setBucketName(bucket).setKeyName(name).build();
  }

  private static void tryAcls(ClientProtocol om, String kind, OzoneObj object) {
    attempt("get ACL of " + kind, () -> om.getAcl(object));
    attempt("add ACL to " + kind, () -> om.addAcl(object, ACL));
  }

  private static void tryKeys(ObjectStore store, String volume, String bucket) {
    ClientProtocol om = store.getClientProxy();
    perform("read key", () -> om.getKey(volume, bucket, "dir/get").close());
    perform("read missing key", () -> om.getKey(volume, bucket, "dir/missing").close());
    perform("read through link", () -> om.getKey(volume, bucket + "-link", "dir/get").close());
    attempt("list keys", () -> om.listKeys(volume, bucket, "dir/", null, 100));
    perform("create key", () -> om.createKey(volume, bucket, "dir/new", 0, THREE, new HashMap<>()).close());
    perform("create through link", () -> om.createKey(volume, bucket + "-link", "dir/linked", 0, THREE, new HashMap<>()).close());
    perform("overwrite key", () -> om.createKey(volume, bucket, "dir/old", 0, THREE, new HashMap<>()).close());
    perform("delete key", () -> om.deleteKey(volume, bucket, "dir/gone", false));
    perform("rename key", () -> om.renameKey(volume, bucket, "dir/from", "dir/to"));
    attempt("delete keys", () -> om.deleteKeys(volume, bucket, List.of("dir/many1", "dir/many2"), true).size());
    perform("put tags", () -> om.putObjectTagging(volume, bucket, "dir/tags", Map.of("a", "b")));
    attempt("get tags", () -> om.getObjectTagging(volume, bucket, "dir/tags"));
    attempt("list uploads", () -> om.listMultipartUploads(volume, bucket, "", "", "", 10));
    perform("begin and abort upload", () ->
        om.abortMultipartUpload(volume, bucket, "dir/upload", om.initiateMultipartUpload(volume, bucket, "dir/upload", THREE).getUploadID()));
    tryAcls(om, "key", object(OzoneObj.ResourceType.KEY, volume, bucket, "dir/acl"));
    tryAcls(om, "prefix", object(OzoneObj.ResourceType.PREFIX, volume, bucket, "dir/"));
  }

  private static void tryFiles(FileSystem fs, String directory) {
    attempt("ofs status", () -> fs.getFileStatus(new Path(directory + "get")));
    attempt("ofs status of directory", () -> fs.getFileStatus(new Path(directory)));
    attempt("ofs list", () -> fs.listStatus(new Path(directory + "tree")).length);
    perform("ofs open", () -> fs.open(new Path(directory + "get")).close());
    perform("ofs create", () -> fs.create(new Path(directory + "deep/file")).close());
    attempt("ofs mkdirs", () -> fs.mkdirs(new Path(directory + "made/below")));
    perform("ofs set times", () -> fs.setTimes(new Path(directory + "times"), 1000, 1000));
    attempt("ofs rename file", () -> fs.rename(new Path(directory + "moved"), new Path(directory + "renamed")));
    attempt("ofs rename into directory", () -> fs.rename(new Path(directory + "sub"), new Path(directory + "into")));
    attempt("ofs rename directory", () -> fs.rename(new Path(directory + "mv"), new Path(directory + "mv2")));
    attempt("ofs delete directory", () -> fs.delete(new Path(directory + "rm"), true));
    attempt("ofs content summary", () -> fs.getContentSummary(new Path(directory + "tree")));
  }

  private static void trySnapshots(ClientProtocol om, String volume, String bucket) {
    perform("read in snapshot", () -> om.getKey(volume, bucket, ".snapshot/before/dir/get").close());
    attempt("list snapshots", () -> om.listSnapshot(volume, bucket, null, null, 10));
    attempt("snapshot info", () -> om.getSnapshotInfo(volume, bucket, "before"));
    attempt("create snapshot", () -> om.createSnapshot(volume, bucket, "after"));
  }

  private static void tryBucket(ObjectStore store, String volume, String bucket) {
    ClientProtocol om = store.getClientProxy();
    attempt("bucket info", () -> om.getBucketDetails(volume, bucket));
    perform("set bucket quota", () -> om.setBucketQuota(volume, bucket, 1000, -1));
    tryAcls(om, "bucket", object(OzoneObj.ResourceType.BUCKET, volume, bucket, null));
    attempt("set bucket owner", () -> om.setBucketOwner(volume, bucket, "somebody"));
    perform("delete bucket", () -> om.deleteBucket(volume, bucket + "-empty"));
  }

  private static void tryVolume(ObjectStore store, String volume) {
    ClientProtocol om = store.getClientProxy();
    attempt("volume info", () -> om.getVolumeDetails(volume));
    attempt("list buckets", () -> om.listBuckets(volume, null, null, 100, false).size());
    perform("create bucket", () -> om.createBucket(volume, "new-bucket"));
    attempt("list all volumes", () -> om.listVolumes(volume, null, 100).size());
    attempt("list own volumes", () -> om.listVolumes(user, volume, null, 100).size());
    attempt("list volumes of another", () -> om.listVolumes("volume-owner", volume, null, 100).size());
    perform("create volume", () -> om.createVolume(volume + "-new"));
    perform("set volume quota", () -> om.setVolumeQuota(volume, 100, -1));
    tryAcls(om, "volume", object(OzoneObj.ResourceType.VOLUME, volume, null, null));
    perform("delete volume", () -> om.deleteVolume(volume + "-empty"));
    attempt("set volume owner", () -> om.setVolumeOwner(volume, "somebody"));
  }
}
