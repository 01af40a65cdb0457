//! Commands of Apache Ozone that Ozonide lacks, and what serves instead.

use std::ffi::OsString;

use clap::CommandFactory;

use super::Cli;

/// A command that exists, the words below it that do not, and the advice.
const MISSING: &[(&str, &str, &str)] = &[
    ("debug", "checknative kerberos", "Use that of Apache Ozone 2.2.0"),
    (
        "debug ldb",
        "checkpoint",
        "Use `ozone admin backup`, or copy the directory of a stopped daemon",
    ),
    ("debug om", "generate-compaction-dag gcd", "Ozonide keeps no compaction log"),
    ("", "csi ratis insight vapor dtutil iceberg", "Use that of Apache Ozone 2.2.0"),
    (
        "",
        "classpath envvars --jvmargs --buildpaths --validate",
        "It is one native program, without a JVM or jars",
    ),
    ("", "--workers --hosts --hostnames", "Run the command on each host, with ssh or systemd"),
    ("debug", "--interactive --execute", "Use `ozone interactive`"),
    ("tenant", "--interactive --execute", "Use `ozone interactive`"),
    (
        "admin om",
        "snapshot updateranger",
        "Its snapshots need no defragmentation, and it does not write tenants to Ranger",
    ),
    ("admin container", "upgrade", "Use that of Apache Ozone 2.2.0 on the stopped datanode"),
    ("repair om snapshot", "chain", "Use that of Apache Ozone 2.2.0 on the stopped Ozone Manager"),
    (
        "repair datanode",
        "upgrade-container-schema",
        "Datanodes serve containers of every schema as they are",
    ),
];

/// What to print for a rejected command line that names a missing command.
pub(super) fn advice(arguments: &[OsString]) -> Option<String> {
    let root = Cli::command();
    let (mut command, mut path) = (&root, Vec::new());
    for word in arguments.iter().skip(1).filter_map(|word| word.to_str()?.split('=').next()) {
        if let Some(below) = command.find_subcommand(word) {
            command = below;
            path.push(below.get_name());
            continue;
        }
        let parent = path.join(" ");
        let names_word = |words: &str| words.split(' ').any(|missing| missing == word);
        if let Some((.., advice)) =
            MISSING.iter().find(|(of, words, _)| *of == parent && names_word(words))
        {
            path.push(word);
            return Some(format!(
                "Ozonide does not have `ozone {}` yet. {advice}.",
                path.join(" ")
            ));
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_command_is_named_and_a_misspelt_one_is_not() {
        let of = |line: &str| advice(&line.split(' ').map(OsString::from).collect::<Vec<_>>());
        let text = of("ozone --config /etc admin container upgrade").unwrap();
        assert!(
            text.starts_with("Ozonide does not have `ozone admin container upgrade` yet. Use"),
            "{text}"
        );
        assert_eq!(of("ozone sh key putt debug"), None);
    }
}
