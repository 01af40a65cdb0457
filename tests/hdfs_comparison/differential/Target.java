import org.apache.hadoop.fs.Path;

/** A path argument. {@code snapshot} is empty in the live tree. In the form INODES, the id of the ancestor {@code anchor} replaces its name. */
record Target(String path, String snapshot, Form form, String anchor) {
  enum Form { PLAIN, RAW, INODES }

  static Target of(String path) {
    return new Target(path, "", Form.PLAIN, "");
  }

  static String parent(String path) {
    return path.substring(0, Math.max(1, path.lastIndexOf('/')));
  }

  static String child(String directory, String name) {
    return (directory.equals("/") ? "" : directory) + "/" + name;
  }

  static boolean isWithin(String path, String directory) {
    return directory.equals("/") || path.equals(directory) || path.startsWith(directory + "/");
  }

  Path on(Tree tree) {
    Tree.Entry entry = tree.entries.get(anchor);
    return new Path(spell(entry == null ? 0 : entry.id()));
  }

  private String spell(Object id) {
    String plain = snapshot.isEmpty() ? path : "/.snapshot/" + snapshot + path;
    return switch (form) {
      case PLAIN -> plain;
      case RAW -> "/.reserved/raw" + plain;
      case INODES -> "/.reserved/.inodes/" + id + (anchor.equals("/") ? path : path.substring(anchor.length()));
    };
  }

  @Override public String toString() {
    return spell("{" + anchor + "}").replaceAll("n{200,}", "{256 bytes}");
  }
}
