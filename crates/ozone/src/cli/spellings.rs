//! Spellings that picocli takes and clap does not: long names with one dash, and `=true` or `=false` behind a flag.

use std::ffi::OsString;

use super::deepest;

const OF_ALL: [(&str, &str); 8] = [
    ("-conf", "--conf"),
    ("-getlevel", "getlevel"),
    ("-setlevel", "setlevel"),
    ("-protocol", "--protocol"),
    ("-al", "--acls"),
    ("-confKey", "confKey"),
    ("-ozonemanagers", "ozonemanagers"),
    ("-storagecontainermanagers", "storagecontainermanagers"),
];

const OF_ADMIN: [(&str, &str); 10] = [
    ("-id", "--service-id"),
    ("-host", "--service-host"),
    ("-nodeid", "--nodeid"),
    ("-hostname", "--node-host-address"),
    ("-tawt", "--transaction-apply-wait-timeout"),
    ("-tact", "--transaction-apply-check-interval"),
    ("-pct", "--prepare-check-interval"),
    ("-pt", "--prepare-timeout"),
    ("-ffc", "--filter-by-factor"),
    ("-fst", "--filter-by-state"),
];

/// The command line as clap takes it.
pub(super) fn normalized(mut arguments: Vec<OsString>) -> Vec<OsString> {
    // The words behind `fs` are its own, and those behind `--` names.
    let own = arguments.iter().position(|word| word == "fs" || word == "--");
    let foreign = arguments.split_off(own.unwrap_or(arguments.len()));
    let admin = arguments.iter().position(|word| word == "admin" || word == "debug");
    let admin = admin.unwrap_or(arguments.len());
    for (position, argument) in arguments.iter_mut().enumerate() {
        let Some(text) = argument.to_str() else { continue };
        let (name, value) = text.split_at(text.find('=').unwrap_or(text.len()));
        let mut names = OF_ALL.iter().chain(OF_ADMIN.iter().filter(|_| position > admin));
        if let Some((_, modern)) = names.find(|(old, _)| *old == name) {
            *argument = format!("{modern}{value}").into();
        }
    }
    // Java has the commands of `ozone tenant user` below `ozone sh`, too.
    if let Some(at) = arguments.windows(2).position(|words| words[0] == "sh" && words[1] == "user")
    {
        arguments[at] = "tenant".into();
    }
    [with_plain_flags(arguments), foreign].concat()
}

/// The values of `-D` at all levels of a command line. Clap keeps only the `innermost`, those behind the last subcommand that has any.
pub(super) fn all_settings(arguments: &[OsString], innermost: &[String]) -> Vec<String> {
    let mut words = arguments.iter().filter_map(|word| word.to_str());
    let mut found = Vec::new();
    while let Some(word) = words.next() {
        let value = match word {
            "-D" | "--set" => words.next(),
            _ => ["-D=", "-D", "--set="].iter().find_map(|name| word.strip_prefix(name)),
        };
        found.extend(value.map(str::to_owned));
    }
    // What follows the innermost values is not an option, such as a name behind `--`.
    match (1..=found.len()).rfind(|end| found[..*end].ends_with(innermost)) {
        Some(end) if !innermost.is_empty() => found[..end].to_vec(),
        _ => innermost.to_vec(),
    }
}

fn with_plain_flags(arguments: Vec<OsString>) -> Vec<OsString> {
    // Most command lines need no tree of commands for this.
    if arguments.iter().all(|word| switch(word).is_none()) {
        return arguments;
    }
    let command = deepest(&arguments);
    let is_flag = |name: &str| {
        let option = command.get_arguments().find(|option| names(option).any(|it| it == name));
        option.is_some_and(|option| !option.get_action().takes_values())
    };
    let plain = |word: OsString| match switch(&word) {
        Some((name, is_on)) if is_flag(name) => is_on.then(|| name.into()),
        _ => Some(word),
    };
    arguments.into_iter().filter_map(plain).collect()
}

/// The name and the value of `--name=true`.
fn switch(word: &OsString) -> Option<(&str, bool)> {
    let (name, value) = word.to_str().filter(|word| word.starts_with('-'))?.split_once('=')?;
    Some((name, value.to_ascii_lowercase().parse().ok()?))
}

fn names(option: &clap::Arg) -> impl Iterator<Item = String> {
    let long = option.get_long().into_iter().chain(option.get_all_aliases().unwrap_or_default());
    let short =
        option.get_short().into_iter().chain(option.get_all_short_aliases().unwrap_or_default());
    long.map(|name| format!("--{name}")).chain(short.map(|name| format!("-{name}")))
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;
    use clap::error::ErrorKind;

    use super::*;
    use crate::cli::{Cli, missing};

    /// Command, names, and `command`, `flag` or `value`.
    const OF_JAVA: &str = include_str!("../../../../golden/options.tsv");

    fn words(line: &str) -> Vec<OsString> {
        normalized(format!("ozone {line}").split(' ').map(OsString::from).collect())
    }

    #[test]
    fn a_flag_takes_true_and_false_and_an_option_keeps_them_as_its_value() {
        assert_eq!(
            words("sh bucket create --enforcegdpr=TRUE /v/b"),
            words("sh bucket create --enforcegdpr /v/b")
        );
        assert_eq!(words("sh volume list -a=false"), words("sh volume list"));
        assert_eq!(words("sh key list --prefix=true /v/b")[4], "--prefix=true");
        assert_eq!(words("fs -ls -al=true")[3], "-al=true");
    }

    /// Whether the parser takes these words as one option. It may still reject the value, or miss other arguments.
    fn is_accepted(command: &clap::Command, words: &[OsString], has_value: bool) -> bool {
        let name = words[0].to_str().unwrap().split('=').next().unwrap();
        let option = command.get_arguments().find(|argument| names(argument).any(|it| it == name));
        let line = [&[OsString::from("ozone")], words].concat();
        option.is_some_and(|it| !has_value || it.get_action().takes_values())
            && command.clone().try_get_matches_from(line).err().is_none_or(|error| {
                match error.kind() {
                    ErrorKind::InvalidValue | ErrorKind::ValueValidation => has_value,
                    ErrorKind::MissingRequiredArgument | ErrorKind::MissingSubcommand => true,
                    _ => false,
                }
            })
    }

    #[test]
    fn every_command_and_option_of_the_java_tools_is_known_by_each_name_or_named_as_missing() {
        let mut root = Cli::command();
        root.build();
        let find = |path: &[OsString]| {
            path[1..].iter().try_fold(&root, |it, word| it.find_subcommand(word))
        };
        let mut unknown = Vec::new();
        for line in OF_JAVA.lines() {
            let [path, all_names, kind] = line.split('\t').collect::<Vec<_>>()[..] else {
                panic!("{line:?}")
            };
            let Some(command) = find(&words(path)) else {
                unknown.extend(missing::advice(&words(path)).is_none().then(|| path.to_owned()));
                continue;
            };
            for name in all_names.split_whitespace() {
                let is_known = if kind == "command" {
                    let parent =
                        path.rsplit_once(' ').map_or(String::new(), |(it, _)| format!("{it} "));
                    find(&words(&format!("{parent}{name}"))).is_some()
                } else {
                    let values: &[&str] = match kind {
                        // The only boolean whose value Java requires.
                        _ if all_names.contains("--stop-after-disk-even") => &[" true", "=true"],
                        "flag" => &["", "=true"],
                        _ => &[" 1", "=1"],
                    };
                    values.iter().all(|value| {
                        let spelled = words(&format!("{path} {name}{value}"));
                        is_accepted(command, &spelled[words(path).len()..], kind == "value")
                            || missing::advice(&spelled).is_some()
                    })
                };
                unknown.extend((!is_known).then(|| format!("{path} {name}")));
            }
        }
        assert!(unknown.is_empty(), "{unknown:#?}");
    }
}
