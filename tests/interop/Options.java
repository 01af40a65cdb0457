import java.util.TreeSet;
import picocli.CommandLine;
import picocli.CommandLine.Model.OptionSpec;

/** Prints each command of the Java tools with its names, and each of its options: golden/options.tsv. */
public class Options {
  private static final String[][] TOOLS = {
    {"sh", "org.apache.hadoop.ozone.shell.OzoneShell"},
    {"s3", "org.apache.hadoop.ozone.shell.s3.S3Shell"},
    {"tenant", "org.apache.hadoop.ozone.shell.tenant.TenantShell"},
    {"admin", "org.apache.hadoop.ozone.admin.OzoneAdmin"},
    {"debug", "org.apache.hadoop.ozone.debug.OzoneDebug"},
    {"repair", "org.apache.hadoop.ozone.repair.OzoneRepair"},
  };

  public static void main(String[] arguments) throws Exception {
    TreeSet<String> lines = new TreeSet<>();
    for (String[] tool : TOOLS) {
      Object cli = Class.forName(tool[1]).getConstructor().newInstance();
      walk(tool[0], ((org.apache.hadoop.hdds.cli.GenericCli) cli).getCmd(), lines);
    }
    lines.forEach(System.out::println);
  }

  private static void walk(String path, CommandLine command, TreeSet<String> lines) {
    lines.add(path + "\t" + String.join(" ", command.getCommandSpec().aliases()) + "\tcommand");
    for (OptionSpec option : command.getCommandSpec().options()) {
      if (!option.usageHelp() && !option.versionHelp() && !option.inherited()) {
        String kind = option.typeInfo().isBoolean() ? "flag" : "value";
        lines.add(path + "\t" + String.join(" ", option.names()) + "\t" + kind);
      }
    }
    for (CommandLine below : command.getSubcommands().values()) {
      walk(path + " " + below.getCommandName(), below, lines);
    }
  }
}
