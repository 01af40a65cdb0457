import java.security.PrivilegedExceptionAction;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.fs.FileSystem;
import org.apache.hadoop.fs.Path;
import org.apache.hadoop.fs.permission.FsPermission;
import org.apache.hadoop.io.IntWritable;
import org.apache.hadoop.io.Text;
import org.apache.hadoop.mapreduce.Job;
import org.apache.hadoop.mapreduce.MRJobConfig;
import org.apache.hadoop.mapreduce.lib.input.FileInputFormat;
import org.apache.hadoop.mapreduce.lib.map.TokenCounterMapper;
import org.apache.hadoop.mapreduce.lib.output.FileOutputFormat;
import org.apache.hadoop.mapreduce.lib.reduce.IntSumReducer;
import org.apache.hadoop.security.UserGroupInformation;
import org.apache.hadoop.yarn.conf.YarnConfiguration;
import org.apache.hadoop.yarn.server.MiniYARNCluster;

/** {@code USER FILE} starts YARN, and as USER counts the words of a local file into the directory "counts" of that user's home. */
public class YarnWordCount {
  public static void main(String[] arguments) {
    boolean hasSucceeded = false;
    try (MiniYARNCluster yarn = new MiniYARNCluster("yarn", 1, 1, 1)) {
      yarn.init(new YarnConfiguration());
      yarn.start();
      PrivilegedExceptionAction<Boolean> job = () -> count(yarn.getConfig(), new Path(arguments[1]));
      hasSucceeded = UserGroupInformation.createRemoteUser(arguments[0]).doAs(job);
    } catch (Throwable error) {
      error.printStackTrace();
    }
    // YARN leaves threads running.
    System.exit(hasSucceeded ? 0 : 1);
  }

  private static boolean count(Configuration conf, Path words) throws Exception {
    Job job = Job.getInstance(conf);
    job.getConfiguration().set(MRJobConfig.MR_AM_ENV, "JAVA_HOME=" + System.getProperty("java.home"));
    FileSystem fs = FileSystem.get(conf);
    Path secret = fs.makeQualified(new Path("secret")), shared = fs.makeQualified(new Path("shared"));
    for (Path path : new Path[] {secret, shared}) {
      fs.copyFromLocalFile(words, path);
      job.addCacheFile(path.toUri());
    }
    fs.setPermission(secret, new FsPermission("600"));
    job.setMapperClass(TokenCounterMapper.class);
    job.setReducerClass(IntSumReducer.class);
    job.setOutputKeyClass(Text.class);
    job.setOutputValueClass(IntWritable.class);
    FileInputFormat.addInputPath(job, secret);
    FileOutputFormat.setOutputPath(job, new Path("counts"));
    job.submit();
    String arePublic = job.getConfiguration().get(MRJobConfig.CACHE_FILE_VISIBILITIES);
    if (!arePublic.equals("false,true")) {
      throw new AssertionError("only the second file belongs in the public cache, got " + arePublic);
    }
    return job.waitForCompletion(true);
  }
}
