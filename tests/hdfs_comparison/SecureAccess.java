import java.io.IOException;
import java.net.URLEncoder;
import java.util.*;
import java.util.regex.Pattern;
import org.apache.hadoop.fs.*;
import org.apache.hadoop.security.AccessControlException;

/** One user's access to a cluster through one interface. */
interface SecureAccess {
  enum Action { READ, LIST, CREATE, APPEND, OVERWRITE, DELETE, RENAME }

  String ALLOWED = "allowed", DENIED = "denied", WRITTEN = "new", RENAMED = ".renamed";

  /** Returns DENIED, or ALLOWED followed by what was read, or any other error. */
  String attempt(Action action, String path) throws Exception;

  record Hadoop(FileSystem fs, String root) implements SecureAccess {
    @Override public String attempt(Action action, String path) {
      try {
        return run(action, new Path(root + path));
      } catch (IOException error) {
        if (isOfs() ? error.toString().contains("PERMISSION_DENIED") : error instanceof AccessControlException) {
          return DENIED;
        }
        error.printStackTrace();
        return error.getClass().getSimpleName();
      }
    }

    private boolean isOfs() {
      return root.startsWith("ofs:");
    }

    private String run(Action action, Path path) throws IOException {
      return switch (action) {
        case READ -> read(fs.open(path));
        case LIST -> ALLOWED + " " + Arrays.stream(fs.listStatus(path)).map(entry -> entry.getPath().getName()).sorted().toList();
        case CREATE -> write(fs.create(path, false));
        case APPEND -> write(fs.append(path));
        case OVERWRITE -> write(fs.create(path, true));
        // Ozone's Java client logs a denied deletion and returns false.
        case DELETE -> fs.delete(path, false) ? ALLOWED : isOfs() ? DENIED : "false";
        case RENAME -> fs.rename(path, path.suffix(RENAMED)) ? ALLOWED : "false";
      };
    }

    private static String read(FSDataInputStream in) throws IOException {
      try (in) {
        return ALLOWED + " " + new String(in.readAllBytes());
      }
    }

    private static String write(FSDataOutputStream out) throws IOException {
      try (out) {
        out.write(WRITTEN.getBytes());
      }
      return ALLOWED;
    }
  }

  record S3(String bucket, String credentials) implements SecureAccess {
    @Override public String attempt(Action action, String path) throws Exception {
      String prefix = path.substring(1) + "/";
      List<String> curl = new ArrayList<>(List.of("curl", "-s", "--noproxy", "*", "-w", "%{http_code}", "-u", credentials,
          "--aws-sigv4", "aws:amz:us-east-1:s3", "-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD"));
      curl.addAll(switch (action) {
        case READ -> List.of(bucket + path);
        case LIST -> List.of(bucket + "?delimiter=%2F&list-type=2&prefix=" + URLEncoder.encode(prefix, "UTF-8"));
        case CREATE, OVERWRITE -> List.of("-X", "PUT", "-H", "Content-Type: text/plain", "-d", WRITTEN, bucket + path);
        case DELETE -> List.of("-X", "DELETE", bucket + path);
        case APPEND, RENAME -> throw new IllegalArgumentException("S3 has no " + action);
      });
      String output = new String(new ProcessBuilder(curl).start().getInputStream().readAllBytes());
      String body = output.substring(0, output.length() - 3), status = output.substring(body.length());
      if (!status.startsWith("2")) {
        List<String> codes = find("<Code>(\\w+)<", body);
        return codes.contains("AccessDenied") ? DENIED : "HTTP " + status + " " + codes;
      }
      return switch (action) {
        case READ -> ALLOWED + " " + body;
        case LIST -> ALLOWED + " " + find("<(?:Key|Prefix)>" + Pattern.quote(prefix) + "([^</]+)", body);
        default -> ALLOWED;
      };
    }

    private static List<String> find(String pattern, String text) {
      return Pattern.compile(pattern).matcher(text).results().map(match -> match.group(1)).sorted().toList();
    }
  }
}
