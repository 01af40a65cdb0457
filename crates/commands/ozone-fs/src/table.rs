//! The commands by name, with their usage.

use super::attributes::{Append, Concat, GetAttributes, SetAcl, SetAttribute, Truncate};
use super::copy::{Transfer, Verb};
use super::delete::{Expunge, Remove, RemoveDirectory};
use super::display::{Cat, Checksum, Head, Tail};
use super::find::Find;
use super::ls::Ls;
use super::merge::{Merge, MoveToLocal};
use super::permissions::{Chmod, Chown, GetAcl, SetReplication};
use super::small::{MakeDirectory, Stat, Test, Touch, TouchEmpty};
use super::snapshot::{Snapshot, SnapshotVerb};
use super::usage::{Count, Df, Du};
use super::walk::Command;

/// Name, arguments, what it does; in the order of names. Those without arguments and text are old
/// names that are not listed.
const ENTRIES: &[(&str, &str, &str)] = &[
    (
        "appendToFile",
        "[-n] <localsrc> ... <dst>",
        "Appends local files to a file. Not supported by Ozone.",
    ),
    ("cat", "[-ignoreCrc] <src> ...", "Prints files."),
    ("checksum", "[-v] <src> ...", "Prints the checksums of files, without reading their data."),
    ("chgrp", "[-R] GROUP PATH...", "Has no effect: Ozone stores no group for a file."),
    (
        "chmod",
        "[-R] <MODE[,MODE]... | OCTALMODE> PATH...",
        "Has no effect: Ozone has ACLs instead of modes (see `ozone sh`).",
    ),
    (
        "chown",
        "[-R] [OWNER][:[GROUP]] PATH...",
        "Has no effect: the owner of an Ozone file cannot be changed.",
    ),
    (
        "concat",
        "<target path> <src path> <src path> ...",
        "Concatenates files. Not supported by Ozone.",
    ),
    (
        "copyFromLocal",
        "[-f] [-p] [-l] [-d] [-t <thread count>] [-q <thread pool queue size>] <localsrc> ... <dst>",
        "Same as -put.",
    ),
    (
        "copyToLocal",
        "[-f] [-p] [-crc] [-ignoreCrc] [-t <thread count>] [-q <thread pool queue size>] <src> ... \
         <localdst>",
        "Same as -get.",
    ),
    (
        "count",
        "[-q] [-h] [-v] [-t [<storage type>]] [-u] [-x] [-e] [-s] <path> ...",
        "Counts directories, files and bytes. -q: add quotas. -u: only quotas. -h: human-readable sizes. \
         -v: print a header.",
    ),
    (
        "cp",
        "[-f] [-p | -p[topax]] [-d] [-t <thread count>] [-q <thread pool queue size>] <src> ... <dst>",
        "Copies files and directories. -f: overwrite. -p: preserve timestamps (t), ownership (o) and \
         permissions (p), or those named, also ACLs (a) and extended attributes (x). -d: write without a \
         temporary file.",
    ),
    (
        "createSnapshot",
        "<snapshotDir> [<snapshotName>]",
        "Creates a snapshot of the directory's bucket.",
    ),
    ("deleteSnapshot", "<snapshotDir> <snapshotName>", "Deletes a snapshot."),
    (
        "df",
        "[-h] [<path> ...]",
        "Prints the capacity and usage of file systems. Ozone reports neither.",
    ),
    (
        "du",
        "[-s] [-h] [-v] [-x] <path> ...",
        "Prints size, size with all replicas, and path of each directory entry. -s: one total for each \
         argument.",
    ),
    ("dus", "", ""),
    (
        "expunge",
        "[-immediate] [-fs <path>]",
        "Creates a trash checkpoint and deletes expired ones. -immediate: empty the trash.",
    ),
    (
        "find",
        "<path> ... <expression> ...",
        "Prints the paths that match all expressions: -name, -iname <pattern>, -print, -print0.",
    ),
    (
        "get",
        "[-f] [-p] [-crc] [-ignoreCrc] [-t <thread count>] [-q <thread pool queue size>] <src> ... \
         <localdst>",
        "Copies to the local file system. -f: overwrite. -p: preserve timestamps and permissions. -crc: \
         write checksum files.",
    ),
    ("getfacl", "[-R] <path>", "Prints the permission bits as an ACL."),
    (
        "getfattr",
        "[-R] {-n name | -d} [-e en] <path>",
        "Extended attributes are not supported by Ozone.",
    ),
    (
        "getmerge",
        "[-nl] [-skip-empty-file] <src> <localdst>",
        "Concatenates the files of directories into one local file. -nl: add a newline after each.",
    ),
    ("head", "<file>", "Prints the first 1 KB of a file."),
    ("help", "[cmd ...]", "Prints the help of commands."),
    (
        "ls",
        "[-C] [-d] [-h] [-q] [-R] [-t] [-S] [-r] [-u] [-e] [<path> ...]",
        "Lists directories. -C: paths only. -d: directories as files. -h: human-readable sizes. -R: \
         recursive. -t, -S: sort by time or size. -r: reverse the order.",
    ),
    ("lsr", "", ""),
    (
        "mkdir",
        "[-p] <path> ...",
        "Creates directories. -p: create parents, and ignore existing directories.",
    ),
    (
        "moveFromLocal",
        "[-f] [-p] [-l] [-d] <localsrc> ... <dst>",
        "Same as -put, but deletes the source afterwards.",
    ),
    ("moveToLocal", "<src> <localdst>", "Not implemented, as in Hadoop."),
    ("mv", "<src> ... <dst>", "Renames files and directories within a bucket."),
    (
        "put",
        "[-f] [-p] [-l] [-d] [-t <thread count>] [-q <thread pool queue size>] <localsrc> ... <dst>",
        "Copies from the local file system. -f: overwrite. -p: preserve timestamps, ownership and \
         permissions. -d: write without a temporary file. <localsrc> - is standard input.",
    ),
    ("renameSnapshot", "<snapshotDir> <oldName> <newName>", "Renames a snapshot."),
    (
        "rm",
        "[-f] [-r|-R] [-skipTrash] [-safely] <src> ...",
        "Deletes files. -r: recursive. -f: ignore missing files. -skipTrash: bypass the trash. -safely: \
         ask for confirmation above 100 files.",
    ),
    ("rmdir", "[--ignore-fail-on-non-empty] <dir> ...", "Deletes empty directories."),
    ("rmr", "", ""),
    (
        "setfacl",
        "[-R] [{-b|-k} {-m|-x <acl_spec>} <path>]|[--set <acl_spec> <path>]",
        "Sets an ACL: use `ozone sh key setacl`.",
    ),
    (
        "setfattr",
        "{-n name [-v value] | -x name} <path>",
        "Extended attributes are not supported by Ozone.",
    ),
    (
        "setrep",
        "[-R] [-w] <rep> <path> ...",
        "Rewrites files with replication factor 1 or 3, recursively. -w: wait for the replicas.",
    ),
    (
        "stat",
        "[format] <path> ...",
        "Prints the status of a path: %a %A mode, %b bytes, %F type, %g group, %n name, %o block size, \
         %r replication, %u owner, %x %X access and %y %Y modification time.",
    ),
    (
        "tail",
        "[-f] [-s <sleep interval>] <file>",
        "Prints the last 1 KB of a file. -f: follow appended data, every -s milliseconds.",
    ),
    (
        "test",
        "-[defswrz] <path>",
        "Exits with 0 if the path: -e exists, -d is a directory, -f is a file, -s is not empty, -z is \
         empty, -r is readable, -w is writable.",
    ),
    (
        "text",
        "[-ignoreCrc] <src> ...",
        "Prints files, decompressing gzip and deflate, and the records of SequenceFiles.",
    ),
    (
        "touch",
        "[-a] [-m] [-t TIMESTAMP (yyyyMMdd:HHmmss) ] [-c] <path> ...",
        "Sets timestamps to now or to -t. Creates missing files, except with -c.",
    ),
    ("touchz", "<path> ...", "Creates empty files."),
    ("truncate", "[-w] <length> <path> ...", "Truncates files. Not supported by Ozone."),
    ("usage", "[cmd ...]", "Prints the usage of commands."),
];

/// The command of this name.
pub fn command(name: &str) -> Option<Box<dyn Command>> {
    Some(match name {
        "appendToFile" => Box::new(Append),
        "cat" => Box::new(Cat { text: false }),
        "checksum" => Box::new(Checksum::default()),
        "chgrp" => Box::new(Chown::new(true)),
        "chmod" => Box::new(Chmod::default()),
        "chown" => Box::new(Chown::new(false)),
        "concat" => Box::new(Concat),
        "copyFromLocal" | "put" => Box::new(Transfer::new(Verb::Put)),
        "copyToLocal" | "get" => Box::new(Transfer::new(Verb::Get)),
        "count" => Box::new(Count::default()),
        "cp" => Box::new(Transfer::new(Verb::Copy)),
        "createSnapshot" => Box::new(Snapshot::new(SnapshotVerb::Create)),
        "deleteSnapshot" => Box::new(Snapshot::new(SnapshotVerb::Delete)),
        "df" => Box::new(Df::default()),
        "du" => Box::new(Du::default()),
        "dus" => Box::new(Du::summary()),
        "expunge" => Box::new(Expunge::default()),
        "find" => Box::new(Find::default()),
        "getfacl" => Box::new(GetAcl::default()),
        "getfattr" => Box::new(GetAttributes::default()),
        "getmerge" => Box::new(Merge::default()),
        "head" => Box::new(Head),
        "ls" => Box::new(Ls::default()),
        "lsr" => Box::new(Ls::recursive()),
        "mkdir" => Box::new(MakeDirectory::default()),
        "moveFromLocal" => Box::new(Transfer::new(Verb::MoveFromLocal)),
        "moveToLocal" => Box::new(MoveToLocal),
        "mv" => Box::new(Transfer::new(Verb::Move)),
        "renameSnapshot" => Box::new(Snapshot::new(SnapshotVerb::Rename)),
        "rm" => Box::new(Remove::default()),
        "rmdir" => Box::new(RemoveDirectory::default()),
        "rmr" => Box::new(Remove::recursive()),
        "setfacl" => Box::new(SetAcl),
        "setfattr" => Box::new(SetAttribute),
        "setrep" => Box::new(SetReplication::default()),
        "stat" => Box::new(Stat::default()),
        "tail" => Box::new(Tail::default()),
        "test" => Box::new(Test::default()),
        "text" => Box::new(Cat { text: true }),
        "touch" => Box::new(Touch::default()),
        "touchz" => Box::new(TouchEmpty),
        "truncate" => Box::new(Truncate::default()),
        _ => return None,
    })
}

/// All commands with their arguments.
pub fn usage() -> String {
    let mut text = "Usage: ozone fs [generic options]\n".to_owned();
    for (name, arguments, _) in ENTRIES.iter().filter(|entry| !entry.1.is_empty()) {
        text += &format!("\t[-{name} {arguments}]\n");
    }
    text + "\nGeneric options, before the command:\n\
        -conf <file>        an additional configuration file\n\
        -D <key=value>      set a configuration property\n\
        -fs <uri>           the default file system\n\n"
}

/// One command with its arguments.
pub fn usage_of(name: &str) -> Option<String> {
    let (name, arguments, _) = find(name)?;
    Some(
        format!("Usage: ozone fs [generic options] -{name} {arguments}").trim_end().to_owned()
            + "\n",
    )
}

/// One command with its arguments and what it does.
pub fn help(name: &str) -> Option<String> {
    let (name, arguments, text) = find(name)?;
    Some(format!("-{name} {arguments} :\n  {text}\n"))
}

fn find(name: &str) -> Option<&'static (&'static str, &'static str, &'static str)> {
    ENTRIES.iter().find(|entry| entry.0 == name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_command_has_its_usage() {
        assert!(ENTRIES.is_sorted_by_key(|entry| entry.0));
        for (name, ..) in ENTRIES {
            let known = command(name).is_some() || matches!(*name, "help" | "usage");
            assert!(known, "{name} is listed but unknown");
        }
        assert_eq!(usage_of("head").unwrap(), "Usage: ozone fs [generic options] -head <file>\n");
        assert_eq!(usage_of("bogus"), None);
    }
}
