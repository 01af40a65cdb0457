import java.io.IOException;
import java.util.*;
import org.apache.hadoop.fs.*;
import org.apache.hadoop.fs.permission.AclEntry;
import org.apache.hadoop.fs.permission.FsPermission;
import org.apache.hadoop.io.MD5Hash;

/** The tree that is migrated. The groups are staff (alice, bob), hr (alice) and guests (carol). */
class SecureTree {
  static final List<String> USERS = List.of("alice", "bob", "carol");
  static final byte[] CONTENT = "content".getBytes();

  /** The permissions of a directory and of its files, each as "OWNER GROUP MODE [ACL]". */
  record Directory(String name, String own, String files) {}

  static final List<Directory> DIRECTORIES = List.of(
      new Directory("private", "alice hr 700", "alice hr 666"),
      new Directory("private/open", "bob staff 777", "bob staff 666"),
      new Directory("home", "bob staff 755", "bob staff 640"),
      new Directory("search-only", "carol guests 711", "carol staff 664"),
      new Directory("list-only", "carol staff 764", "carol staff 666"),
      new Directory("drop-box", "alice hr 733", "bob staff 622"),
      new Directory("team", "admin staff 770", "alice hr 440"),
      new Directory("others-only", "alice staff 577", "alice staff 006"),
      new Directory("sticky", "alice hr 1777", "bob staff 666"),
      new Directory("sticky-acl", "admin staff 1770 user:carol:rwx", "carol guests 644"),
      new Directory("named", "alice hr 750 user:carol:rwx,group:staff:r-x", "alice hr 600 user:carol:rw-,group:staff:r--"),
      new Directory("masked", "alice staff 770 user:carol:rwx,mask::r-x", "alice staff 660 user:carol:rw-,mask::r--"),
      new Directory("excluded", "carol guests 777 user:bob:--x", "carol guests 666 group:hr:---"),
      new Directory("defaults", "bob staff 775 default:user:carol:rwx,default:mask::rw-,default:other::---", "bob staff 600"));

  /** Each user has files to destroy, so that every action meets a file as DistCp left it. */
  static void create(FileSystem fs, String root) throws IOException {
    for (Directory directory : DIRECTORIES) {
      Path path = new Path(root, directory.name());
      write(fs, new Path(path, "file"), CONTENT, directory.files());
      for (String user : USERS) {
        write(fs, new Path(path, "overwrite-" + user), new byte[0], directory.files());
        write(fs, new Path(path, "delete-" + user), new byte[0], directory.files());
      }
      protect(fs, path, directory.own());
      fs.setXAttr(path, "user.purpose", directory.name().getBytes());
      fs.setXAttr(new Path(path, "file"), "trusted.binary", new byte[] {0, -1, 10});
      fs.setXAttr(new Path(path, "file"), "user.empty", new byte[0]);
    }
  }

  static void write(FileSystem fs, Path path, byte[] data, String permissions) throws IOException {
    try (FSDataOutputStream out = fs.create(path, true, 4096, (short) 1, 1 << 20)) {
      out.write(data);
    }
    protect(fs, path, permissions);
  }

  static void protect(FileSystem fs, Path path, String permissions) throws IOException {
    String[] words = permissions.split(" ");
    fs.setOwner(path, words[0], words[1]);
    fs.setPermission(path, new FsPermission(Short.parseShort(words[2], 8)));
    if (words.length > 3) {
      fs.modifyAclEntries(path, AclEntry.parseAclSpec(words[3], true));
    }
  }

  /** The properties of everything below a directory, by path. */
  static Map<String, Map<String, String>> describe(FileSystem fs, Path directory) throws IOException {
    Map<String, Map<String, String>> entries = new TreeMap<>();
    for (FileStatus status : fs.listStatus(directory)) {
      Path path = status.getPath();
      Map<String, String> attributes = new TreeMap<>();
      fs.getXAttrs(path).forEach((name, value) -> attributes.put(name, Arrays.toString(value)));
      entries.put(path.toUri().getPath(), Map.of(
          "owner", status.getOwner(),
          "group", status.getGroup(),
          "mode", status.getPermission() + (status.hasAcl() ? "+" : ""),
          "ACL", fs.getAclStatus(path).getEntries().toString(),
          "attributes", attributes.toString(),
          "time", Long.toString(status.getModificationTime()),
          "content", status.isDirectory() ? "a directory" : status.getLen() + " bytes with MD5 " + digest(fs, path)));
      if (status.isDirectory()) {
        entries.putAll(describe(fs, path));
      }
    }
    return entries;
  }

  private static MD5Hash digest(FileSystem fs, Path path) throws IOException {
    try (FSDataInputStream in = fs.open(path)) {
      return MD5Hash.digest(in);
    }
  }
}
