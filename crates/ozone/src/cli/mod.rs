//! The command line: global options, the command tree, and messages for invalid commands. The first
//! lines of errors and the exit codes match the Java Ozone tools; the help text is Ozonide's own.

mod missing;
mod spellings;

use std::ffi::OsString;
use std::process::ExitCode;

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{CommandFactory, Parser, Subcommand};
use ozone_admin::AdminArgs;
use ozone_cli::GlobalArgs;
use ozone_cli::failure::EXIT_USAGE;
use ozone_cli::output::stderr_line;
use ozone_debug::DebugArgs;
use ozone_fs::FsArgs;
use ozone_repair::RepairArgs;

use crate::completion::CompletionArgs;
#[cfg(feature = "daemons")]
use crate::daemon::{DatanodeArgs, GatewayArgs, OmArgs, S3gArgs, ScmArgs};
use crate::daemonlog::DaemonlogArgs;
use crate::genconf::GenconfArgs;
use crate::getconf::GetconfArgs;
use crate::interactive::ManyArgs;
use crate::keys::KeysArgs;
#[cfg(feature = "daemons")]
use crate::local::LocalArgs;
use crate::s3::S3Args;
use crate::sh::ShArgs;

/// Ozonide: a distributed object store and file system, compatible with Apache Ozone.
#[derive(Parser, Debug)]
#[command(name = "ozone", version = crate::version::SHORT, propagate_version = true)]
#[command(subcommand_value_name = "COMMAND", max_term_width = 100)]
pub struct Cli {
    /// Options for all commands.
    #[command(flatten)]
    pub global: GlobalArgs,
    /// Run a daemon in the background, stop it, or check that it runs
    #[cfg(feature = "daemons")]
    #[arg(long, value_name = "start|stop|status", help_heading = None)]
    pub daemon: Option<String>,
    /// What to do.
    #[command(subcommand)]
    pub command: Command,
    /// The command line, for the usage after an error that only the command itself detects.
    #[arg(skip)]
    pub arguments: Vec<OsString>,
}

/// The commands.
#[derive(Subcommand, Debug)]
pub enum Command {
    /// Volumes, buckets and keys
    #[command(visible_alias = "shell")]
    Sh(ShArgs),
    /// Secrets of S3 users
    S3(S3Args),
    /// Copy a bucket from another S3 store, with metadata, tags and versions
    #[cfg(feature = "daemons")]
    Import(crate::import::ImportArgs),
    /// Tenants: volumes with S3 users and administrators of their own
    Tenant(crate::tenant::TenantArgs),
    /// Start an interactive shell with completion
    Interactive,
    /// Load generators
    Freon(freon::FreonArgs),
    /// Files and directories: ls, put, get, mv, rm and others, as `hadoop fs`
    Fs(FsArgs),
    /// Block volumes: disks for virtual machines, with snapshots and clones
    Disk(crate::disk::DiskArgs),
    /// Operate a running cluster: status, backup, fsck, datanodes, upgrades
    Admin {
        /// The command.
        #[command(flatten)]
        args: AdminArgs,
        /// Several commands in its place.
        #[command(flatten)]
        many: ManyArgs,
    },
    /// Keys of users and daemons, in a secure cluster without Kerberos
    Keys(KeysArgs),
    /// Restore or recover an Ozone Manager or SCM; repair quota usage
    Repair(RepairArgs),
    /// Inspect databases, Raft logs, containers and replicas
    Debug(DebugArgs),
    /// Run a whole cluster in one process
    #[cfg(feature = "daemons")]
    Local(LocalArgs),
    /// Storage Container Manager: start it, or prepare its directory with --init
    #[cfg(feature = "daemons")]
    Scm(ScmArgs),
    /// Ozone Manager: start it, or prepare its directory with --init
    #[cfg(feature = "daemons")]
    Om(OmArgs),
    /// Start a datanode
    #[cfg(feature = "daemons")]
    Datanode(DatanodeArgs),
    /// Start an S3 gateway
    #[cfg(feature = "daemons")]
    S3g(S3gArgs),
    /// Start an NBD server for block volumes
    #[cfg(feature = "daemons")]
    Nbd(GatewayArgs),
    /// Start a gateway for hdfs:// clients
    #[cfg(feature = "daemons")]
    Hdfs(GatewayArgs),
    /// Start a gateway for WebHDFS clients
    #[cfg(feature = "daemons")]
    Httpfs(GatewayArgs),
    /// Start the web console
    #[cfg(feature = "daemons")]
    Recon(GatewayArgs),
    /// Get or set the log levels of a running daemon
    Daemonlog(DaemonlogArgs),
    /// List what Ozonide would reject or ignore in a Java cluster's configuration and Ranger policies
    #[cfg(feature = "daemons")]
    CheckMigration(crate::check_migration::CheckMigrationArgs),
    /// Write a template ozone-site.xml
    Genconf(GenconfArgs),
    /// Print configuration values
    Getconf(GetconfArgs),
    /// This program's version and that of Apache Ozone it is compatible with
    Version,
    /// Print a shell completion script
    Completion(CompletionArgs),
}

impl Command {
    /// Whether it needs a word more: a verb, or how to take several.
    fn lacks_subcommand(&self) -> bool {
        match self {
            Self::Sh(args) => args.command.is_none() && !args.many.any(),
            Self::S3(args) => args.command.is_none() && !args.many.any(),
            Self::Admin { args, many } => args.command.is_none() && !many.any(),
            _ => false,
        }
    }
}

/// Understands a command line, or says on stderr what is wrong with it (or prints the help that
/// was asked for) and gives the exit code.
///
/// # Errors
/// The exit code to leave with.
pub fn parse(arguments: impl IntoIterator<Item = OsString>) -> Result<Cli, ExitCode> {
    let arguments = spellings::normalized(arguments.into_iter().collect());
    let mut cli =
        Cli::try_parse_from(&arguments).map_err(|error| usage_error(&error, &arguments))?;
    cli.global.set = spellings::all_settings(&arguments, &cli.global.set);
    if cli.command.lacks_subcommand() {
        return Err(usage_error(&clap::Error::new(ErrorKind::MissingSubcommand), &arguments));
    }
    Ok(Cli { arguments, ..cli })
}

/// The "Usage: …" line of the command that the arguments name, with its parameters.
pub(crate) fn usage(arguments: &[OsString]) -> String {
    let mut command = deepest(arguments);
    command.render_usage().to_string() + &parameters(&command)
}

/// A line for each positional parameter, since Java's names, such as `<value>`, do not say what to write.
fn parameters(command: &clap::Command) -> String {
    let line = |parameter: &clap::Arg| Some(format!("\n  {parameter}  {}", parameter.get_help()?));
    command.get_positionals().filter(|it| !it.is_hide_set()).filter_map(line).collect()
}

fn usage_error(error: &clap::Error, arguments: &[OsString]) -> ExitCode {
    let Some(line) = first_line(error, arguments) else {
        // Help and version were asked for.
        let _ = error.print();
        return ExitCode::from(u8::try_from(error.exit_code()).unwrap_or(EXIT_USAGE));
    };
    if let Some(advice) = missing::advice(arguments) {
        stderr_line!("{advice}");
        return ExitCode::from(EXIT_USAGE);
    }
    stderr_line!("{line}");
    if let Some(reason) = std::error::Error::source(error) {
        stderr_line!("Reason: {reason}");
    }
    if let Some(hint) = suggestion(error) {
        stderr_line!("Did you mean {hint}?");
    }
    match error.get(ContextKind::Usage) {
        Some(ContextValue::StyledStr(usage)) => {
            stderr_line!("{usage}{}", parameters(&deepest(arguments)))
        }
        _ => {
            let mut command = deepest(arguments);
            stderr_line!("{}", command.render_help());
        }
    }
    ExitCode::from(EXIT_USAGE)
}

/// The first line of an error, as picocli words it; `None` where nothing is wrong.
fn first_line(error: &clap::Error, arguments: &[OsString]) -> Option<String> {
    let text = |kind| error.get(kind).map(|value| value.to_string());
    let argument = text(ContextKind::InvalidArg).unwrap_or_default();
    let prior = text(ContextKind::PriorArg).unwrap_or_default();
    let involves = |option| argument.starts_with(option) || prior.starts_with(option);
    Some(match error.kind() {
        ErrorKind::DisplayHelp | ErrorKind::DisplayVersion => return None,
        ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand | ErrorKind::MissingSubcommand => {
            "Missing required subcommand".to_owned()
        }
        ErrorKind::InvalidSubcommand => {
            let word = text(ContextKind::InvalidSubcommand).unwrap_or_default();
            let at = arguments.iter().position(|argument| *argument == *word);
            let rest = at.map_or(vec![word], |at| {
                arguments[at..].iter().map(|word| word.to_string_lossy().into_owned()).collect()
            });
            unmatched(&rest, arguments)
        }
        ErrorKind::UnknownArgument => unmatched(&unknown_arguments(argument, arguments), arguments),
        ErrorKind::ArgumentConflict if involves("--all") && involves("--length") => {
            "Error: --length=<limit>, --all are mutually exclusive (specify only one)".to_owned()
        }
        ErrorKind::MissingRequiredArgument => missing_arguments(error),
        ErrorKind::ArgumentConflict if !prior.is_empty() && prior != argument => {
            let [argument, prior] = [&argument, &prior].map(|name| name.replacen(' ', "=", 1));
            format!("Error: {argument}, {prior} are mutually exclusive (specify only one)")
        }
        ErrorKind::ValueValidation if argument.starts_with("--set") => {
            let value = text(ContextKind::InvalidValue).unwrap_or_default();
            format!(
                "Value for option option '--set' (<String=String>) should be in KEY=VALUE format \
                 but was {value}"
            )
        }
        ErrorKind::ValueValidation | ErrorKind::InvalidValue => {
            let value = text(ContextKind::InvalidValue).unwrap_or_default();
            let (name, label) = argument.split_once([' ', '=']).unwrap_or((&argument, ""));
            if value.is_empty() {
                format!("Missing required parameter for option '{name}' ({label})")
            } else {
                format!("Invalid value for option '{name}': '{value}' is not {}", expected(name))
            }
        }
        _ => {
            let rendered = error.to_string();
            let line = rendered.lines().next().unwrap_or_default();
            line.strip_prefix("error: ").unwrap_or(line).to_owned()
        }
    })
}

/// What an option's value has to be, in Java's words.
fn expected(option: &str) -> &'static str {
    match option {
        "--length" | "--threads" | "--clients" | "--batch-size" | "--buffer" => "an int",
        "--expectedGeneration" | "--number-of-tests" => "a long",
        _ => "valid",
    }
}

/// All words that nothing takes, beginning with `first`: clap tells of one, picocli of all.
fn unknown_arguments(first: String, arguments: &[OsString]) -> Vec<String> {
    let (mut rest, mut found, mut unknown) = (arguments.to_vec(), Vec::new(), first);
    while let Some(at) = rest.iter().position(|word| *word == *unknown) {
        rest.remove(at);
        found.push(unknown);
        let Err(error) = Cli::try_parse_from(&rest) else { return found };
        match error.get(ContextKind::InvalidArg) {
            Some(next) if error.kind() == ErrorKind::UnknownArgument => unknown = next.to_string(),
            _ => return found,
        }
    }
    // It stands there with a value behind it, or in a cluster of letters.
    if found.is_empty() { vec![unknown] } else { found }
}

/// Picocli counts the arguments after the name of the tool (`ozone sh`).
fn unmatched(words: &[String], arguments: &[OsString]) -> String {
    let plural = if words.len() == 1 { "" } else { "s" };
    let quoted = words.iter().map(|word| format!("'{word}'")).collect::<Vec<_>>().join(", ");
    let Some(first) = words.first().filter(|first| !first.starts_with('-')) else {
        return format!("Unknown option{plural}: {quoted}");
    };
    const TOOLS: [&str; 10] =
        ["disk", "sh", "shell", "s3", "tenant", "freon", "getconf", "admin", "repair", "debug"];
    let is_tool = |argument: &OsString| argument.to_str().is_some_and(|a| TOOLS.contains(&a));
    let tool = arguments.iter().position(is_tool);
    let begin = tool.map_or(1, |index| index + 1);
    let after = arguments.get(begin..).unwrap_or_default();
    let index = after.iter().position(|argument| **argument == **first).unwrap_or(0);
    let place = if words.len() == 1 { "at" } else { "from" };
    format!("Unmatched argument{plural} {place} index {index}: {quoted}")
}

fn missing_arguments(error: &clap::Error) -> String {
    let names = match error.get(ContextKind::InvalidArg) {
        Some(ContextValue::Strings(names)) => names.clone(),
        Some(other) => vec![other.to_string()],
        None => Vec::new(),
    };
    let quoted = |names: Vec<String>| -> String {
        names.iter().map(|name| format!("'{name}'")).collect::<Vec<_>>().join(", ")
    };
    let plural = |names: &[String]| if names.len() == 1 { "" } else { "s" };
    let (options, parameters): (Vec<_>, Vec<_>) =
        names.into_iter().partition(|name| name.starts_with('-'));
    if parameters.is_empty() {
        let options: Vec<String> = options.iter().map(|name| name.replacen(' ', "=", 1)).collect();
        return format!("Missing required option{}: {}", plural(&options), quoted(options));
    }
    format!("Missing required parameter{}: {}", plural(&parameters), quoted(parameters))
}

fn suggestion(error: &clap::Error) -> Option<String> {
    let quoted = |value: &ContextValue| match value {
        ContextValue::String(text) => Some(format!("'{text}'")),
        ContextValue::Strings(texts) => texts.first().map(|text| format!("'{text}'")),
        _ => None,
    };
    [ContextKind::SuggestedSubcommand, ContextKind::SuggestedArg]
        .into_iter()
        .find_map(|kind| error.get(kind).and_then(quoted))
}

/// The command that the arguments name, as far as they do.
fn deepest(arguments: &[OsString]) -> clap::Command {
    let mut command = Cli::command();
    command.build();
    for argument in arguments.iter().skip(1).filter_map(|argument| argument.to_str()) {
        if let Some(next) = command.find_subcommand(argument) {
            command = next.clone();
        }
    }
    command
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_before_and_behind_a_subcommand_add_up() {
        for line in ["-D a=1 fs -D b=2 -D a=3 -ls /", "-Da=1 sh --set=b=2 volume list --set a=3"] {
            let words = ["ozone"].into_iter().chain(line.split(' ')).map(OsString::from);
            assert_eq!(parse(words).unwrap().global.set, ["a=1", "b=2", "a=3"], "{line}");
        }
    }

    fn line(text: &str) -> String {
        let arguments = spellings::normalized(text.split(' ').map(OsString::from).collect());
        match Cli::try_parse_from(&arguments) {
            Ok(cli) if cli.command.lacks_subcommand() => {
                first_line(&clap::Error::new(ErrorKind::MissingSubcommand), &arguments)
                    .unwrap_or_default()
            }
            Ok(_) => "understood".to_owned(),
            Err(error) => first_line(&error, &arguments).unwrap_or("help".to_owned()),
        }
    }

    #[test]
    fn the_tree_of_commands_is_consistent() {
        Cli::command().debug_assert();
    }

    #[test]
    fn wrong_command_lines_are_answered_as_picocli_does() {
        assert_eq!(
            line("ozone sh key put"),
            "Missing required parameters: '<value>', '<fileName>'"
        );
        assert_eq!(line("ozone sh key put v/b/k"), "Missing required parameter: '<fileName>'");
        assert_eq!(line("ozone sh key put v/b/k f --nope"), "Unknown option: '--nope'");
        assert_eq!(
            line("ozone sh --interactive --execute list"),
            "Error: --interactive, --execute=<command> are mutually exclusive (specify only one)"
        );
        assert_eq!(line("ozone sh key bogus"), "Unmatched argument at index 1: 'bogus'");
        assert_eq!(line("ozone sh key rm v"), "Unmatched arguments from index 1: 'rm', 'v'");
        assert_eq!(line("ozone sh volume info v -q 5"), "Unknown options: '-q', '5'");
        assert_eq!(line("ozone sh volume info --no v"), "Unknown option: '--no'");
        assert_eq!(
            line("ozone sh volume info a b c"),
            "Unmatched arguments from index 3: 'b', 'c'"
        );
        assert_eq!(
            line("ozone sh -D a volume info b"),
            "Value for option option '--set' (<String=String>) should be in KEY=VALUE format but was a"
        );
        let exclusive = "Error: --length=<limit>, --all are mutually exclusive (specify only one)";
        assert_eq!(line("ozone sh volume list --length 1 -a"), exclusive);
        assert_eq!(line("ozone sh volume list -a -l 1"), exclusive);
        assert_eq!(
            line("ozone admin pipeline close --all 1"),
            "Error: --all, [pipelineId] are mutually exclusive (specify only one)"
        );
        for text in ["ozone sh bucket", "ozone sh", "ozone s3", "ozone admin"] {
            assert_eq!(line(text), "Missing required subcommand");
        }
        assert_eq!(line("ozone sh volume delete v --recursive"), "Unknown option: '--recursive'");
        assert_eq!(
            line("ozone sh key rewrite v/b/k"),
            "Missing required options: '--type=<type>', '--replication=<replication>'"
        );
    }

    #[test]
    fn java_spellings_are_understood() {
        for text in [
            "ozone --config /etc sh volume create /v",
            "ozone sh -D a=b vol ls --length -1",
            "ozone sh -conf /x.xml key ls /v/b -l 5 -p a -s b",
            "ozone sh key put /v/b/k f -t RATIS -r ONE --stream",
            "ozone sh key put /v/b/k f --replication-type=RATIS --replication=ONE",
            "ozone sh bucket create /v/b --layout obs --quota 1GB -u me",
            "ozone sh bucket setacl /v/b -al user:a:rw,group:b:r",
            "ozone sh volume getacl /v --json=false",
            "ozone sh bucket getacl /v/b --source --json",
            "ozone sh bucket getacl /v/b --source=false",
            "ozone sh volume delete -r -y -t 4 /v",
            "ozone getconf -confKey ozone.om.address",
            "ozone getconf -ozonemanagers",
            "ozone shell key cat /v/b/k --verbose",
            "ozone sh --interactive",
            "ozone admin --execute printTopology",
            "ozone admin reconfig --service=DATANODE --in-service-datanodes start",
            "ozone admin cert list -c 5 -r scm -t VALID -id=one --json",
            "ozone sh --execute volume\u{a0}list --execute exit",
            "ozone s3 get-secret -u anna -e --om-service-id first",
            "ozone s3 setsecret --secretKey=12345678",
            "ozone s3 revokesecret -y",
            "ozone freon ockg -n10 --thread 4 -s 10KB -p x -F THREE -f",
            "ozone freon ozone-client-key-generator --replication-type=RATIS -r ONE --enable-streaming",
            "ozone freon -D a=b ommg --operation CREATE_KEY -n 25000 --duration 180s --verbose",
            "ozone freon --server ome --payload-req 1 --ratis",
            "ozone freon rk --numOfVolumes 1 --num-of-buckets=2 --numOfKeys 3 --validateWrites",
            "ozone daemonlog -getlevel h:9874 org.apache.hadoop.ozone.om -protocol http",
            "ozone daemonlog -setlevel h:9874 om DEBUG",
        ] {
            assert_eq!(line(text), "understood", "{text}");
        }
    }

    #[cfg(feature = "daemons")]
    #[test]
    fn java_spellings_of_daemons_are_understood() {
        for text in ["ozone scm --init --clusterid x", "ozone --loglevel DEBUG om"] {
            assert_eq!(line(text), "understood", "{text}");
        }
    }

    #[test]
    fn a_misspelt_command_gets_a_suggestion() {
        let error = Cli::try_parse_from(["ozone", "sh", "key", "putt"]).unwrap_err();
        assert_eq!(suggestion(&error).as_deref(), Some("'put'"));
    }
}
