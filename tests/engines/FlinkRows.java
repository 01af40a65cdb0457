import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.flink.api.common.serialization.SimpleStringEncoder;
import org.apache.flink.api.common.state.CheckpointListener;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.connector.file.sink.FileSink;
import org.apache.flink.core.fs.Path;
import org.apache.flink.streaming.api.checkpoint.ListCheckpointed;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;
import org.apache.flink.streaming.api.functions.sink.filesystem.bucketassigners.BasePathBucketAssigner;
import org.apache.flink.streaming.api.functions.sink.filesystem.rollingpolicies.DefaultRollingPolicy;
import org.apache.flink.streaming.api.functions.source.SourceFunction;

/** {@code URI CHECKPOINTED ROWS} writes numbered rows to URI/rows, fails once, and resumes from a checkpoint of CHECKPOINTED rows. */
public class FlinkRows implements SourceFunction<String>, ListCheckpointed<Long>, CheckpointListener {
  private final long checkpointed;
  private final long rows;
  private long next;
  private long awaitedCheckpoint = Long.MAX_VALUE;
  private volatile boolean isWaiting = true;

  private FlinkRows(long checkpointed, long rows) {
    this.checkpointed = checkpointed;
    this.rows = rows;
  }

  public static void main(String[] arguments) throws Exception {
    StreamExecutionEnvironment flink = StreamExecutionEnvironment.createLocalEnvironment(1, Configuration.fromMap(Map.of(
        "execution.checkpointing.interval", "500 ms",
        "execution.checkpointing.dir", arguments[0] + "/checkpoints",
        "restart-strategy.type", "fixed-delay",
        "restart-strategy.fixed-delay.attempts", "1")));
    Duration never = Duration.ofDays(1);
    flink.addSource(new FlinkRows(Long.parseLong(arguments[1]), Long.parseLong(arguments[2])))
        .sinkTo(FileSink.forRowFormat(new Path(arguments[0], "rows"), new SimpleStringEncoder<String>())
            .withBucketAssigner(new BasePathBucketAssigner<>())
            .withRollingPolicy(DefaultRollingPolicy.builder().withRolloverInterval(never).withInactivityInterval(never).build())
            .build());
    flink.execute();
  }

  @Override public void run(SourceContext<String> context) throws Exception {
    if (next > 0) {
      System.out.println("resumed at " + next);
      emitUpTo(rows, context);
      return;
    }
    emitUpTo(checkpointed, context);
    while (isWaiting) {
      Thread.sleep(20);
    }
    emitUpTo(checkpointed + rows / 3, context);
    throw new IllegalStateException("the planned failure");
  }

  private void emitUpTo(long end, SourceContext<String> context) {
    synchronized (context.getCheckpointLock()) {
      while (next < end) {
        context.collect("row " + next++);
      }
    }
  }

  @Override public List<Long> snapshotState(long checkpoint, long time) {
    if (next == checkpointed) {
      awaitedCheckpoint = Math.min(awaitedCheckpoint, checkpoint);
    } else if (next > checkpointed && next < rows) {
      throw new IllegalStateException("the planned failure, ahead of a checkpoint that would leave nothing to truncate");
    }
    return List.of(next);
  }

  @Override public void restoreState(List<Long> state) {
    next = state.get(0);
  }

  @Override public void notifyCheckpointComplete(long checkpoint) {
    if (checkpoint >= awaitedCheckpoint) {
      isWaiting = false;
    }
  }

  @Override public void cancel() {
    isWaiting = false;
  }
}
