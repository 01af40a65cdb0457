//! What a user reads when the cluster runs: where everything is, and commands to try. The commands work copied as they are, one after
//! another, from any directory, however often the cluster was started before.

use std::ffi::OsStr;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use hadoop_auth::keys::KEY_FILE;

use crate::local::cluster::LocalCluster;

/// What to try. None of it minds what is there already, and none needs a file that not every machine has.
const COMMANDS: [&str; 4] = [
    "fs -mkdir -p /vol/bucket",
    "sh key put /vol/bucket/hosts /etc/hosts",
    "sh key cat /vol/bucket/hosts",
    "fs -ls /vol/bucket",
];

/// Prints it.
pub fn announce(cluster: &LocalCluster, took: Duration) {
    let directory = cluster.directory();
    println!(
        "Ozone is running from {} (ready after {:.1} s)",
        directory.display(),
        took.as_secs_f64()
    );
    let scheme = if cluster.is_https_only() { "https" } else { "http" };
    let url = |address: Option<SocketAddr>| {
        address.map_or_else(String::new, |address| format!("  {scheme}://{address}/"))
    };
    let scms: Vec<_> = cluster.scms().collect();
    let oms: Vec<_> = cluster.oms().collect();
    for (name, address, http) in &oms {
        let name = if oms.len() > 1 { name } else { "Ozone Manager" };
        println!("  {name:<13}  {address}{}", url(*http));
    }
    for (name, address, http) in &scms {
        let name = if scms.len() > 1 { name } else { "SCM" };
        println!("  {name:<13}  {address}{}", url(*http));
    }
    let urls: String = cluster.datanode_pages().map(|address| url(Some(address))).collect();
    println!("  datanodes      {}{urls}", cluster.datanodes());
    let keys = match cluster.checks_s3_keys() {
        true => "keys: ozone s3 getsecret -e",
        false => "any access key and secret",
    };
    println!("  S3             {}  {keys}", url(Some(cluster.s3())).trim());
    if let Some((hdfs, httpfs)) = cluster.hdfs() {
        let scheme = if cluster.is_https_only() { "swebhdfs" } else { "webhdfs" };
        let web =
            httpfs.address().map(|address| format!("  {scheme}://{address}/")).unwrap_or_default();
        println!("  HDFS           hdfs://{}/{web}", hdfs.address());
    }
    if let Some(nbd) = cluster.nbd() {
        let scheme = if nbd.requires_tls() { "nbds" } else { "nbd" };
        let pages = url(nbd.http_address());
        println!("  NBD            {scheme}://{}/VOLUME/BUCKET/DISK{pages}", nbd.address());
    }
    if let Some(url) = cluster.console_url() {
        println!("  console        {url}");
    }
    let conf = directory.join("conf");
    println!("  configuration  {}/ozone-site.xml", conf.display());
    let host = oms.first().map(|om| om.1.ip()).filter(|host| !host.is_loopback());
    match (cluster.keys(), host) {
        (Some(keys), _) => {
            println!("Every client needs a key. To create one for another user, e.g. alice:");
            println!("  ozone -D {KEY_FILE}={} keys give alice -o alice.keys", quoted(&keys));
        }
        (None, Some(host)) => println!(
            "Other machines can use {host} only with --secure, or with -D ozonide.trusted.networks=NETWORK/BITS, which may then do everything."
        ),
        (None, None) => {}
    }
    println!("Make a bucket, store a file and read it, from another terminal:");
    let program = std::env::current_exe().unwrap_or_else(|_| PathBuf::from("ozone"));
    let call = ShellInvocation::new(&program, &std::env::var_os("PATH").unwrap_or_default());
    println!("  export OZONE_CONF_DIR={}", quoted(&conf));
    if let Some(export) = call.export {
        println!("  {export}");
    }
    for command in COMMANDS {
        println!("  {} {command}", call.word);
    }
    if oms.len() > 1 {
        println!("To try a failover, stop a member:");
        println!("  {} local stop om1", call.word);
        println!("  {} admin om roles", call.word);
        println!("  {} local start om1", call.word);
    }
    println!("Press Ctrl-C to stop.");
}

/// How this program is called from a terminal.
#[derive(PartialEq, Eq, Debug)]
struct ShellInvocation {
    /// A line that has to come first.
    export: Option<String>,
    word: String,
}

impl ShellInvocation {
    fn new(program: &Path, search: &OsStr) -> Self {
        let name = program.file_name().unwrap_or_default();
        let word = quoted(Path::new(name));
        // Relative directories lead elsewhere in another terminal.
        let found = std::env::split_paths(search)
            .filter(|directory| directory.is_absolute())
            .map(|directory| directory.join(name))
            .find(|path| path.is_file());
        if found.and_then(|path| path.canonicalize().ok()) == program.canonicalize().ok() {
            return Self { export: None, word };
        }
        match program.parent().filter(|parent| !parent.to_string_lossy().contains(':')) {
            Some(parent) => {
                Self { export: Some(format!("export PATH={}:$PATH", quoted(parent))), word }
            }
            None => Self { export: None, word: quoted(program) },
        }
    }
}

/// As a shell takes it for one word.
fn quoted(path: &Path) -> String {
    let text = path.to_string_lossy();
    shlex::try_quote(&text).map_or_else(|_| text.to_string(), |quoted| quoted.into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Directories with a program each, and the first of them.
    fn programs(directories: &[&str]) -> (tempfile::TempDir, PathBuf) {
        let home = tempfile::tempdir().unwrap();
        for directory in directories {
            std::fs::create_dir_all(home.path().join(directory)).unwrap();
            std::fs::write(home.path().join(directory).join("ozone"), "").unwrap();
        }
        let program = home.path().join(directories[0]).join("ozone");
        (home, program)
    }

    fn search(home: &tempfile::TempDir, directories: &[&str]) -> std::ffi::OsString {
        std::env::join_paths(directories.iter().map(|name| home.path().join(name))).unwrap()
    }

    #[test]
    fn a_program_on_the_path_is_called_by_its_name() {
        let (home, program) = programs(&["bin", "other"]);
        let call = ShellInvocation::new(&program, &search(&home, &["empty", "bin", "other"]));
        assert_eq!(call, ShellInvocation { export: None, word: "ozone".to_owned() });
    }

    #[test]
    fn one_that_is_elsewhere_or_behind_another_of_its_name_comes_to_the_front_of_the_path() {
        let (home, program) = programs(&["my bin", "other"]);
        let export = format!("export PATH='{}/my bin':$PATH", home.path().display());
        for order in [&["other"][..], &["other", "my bin"]] {
            let call = ShellInvocation::new(&program, &search(&home, order));
            assert_eq!(call.export.as_deref(), Some(export.as_str()));
            assert_eq!(call.word, "ozone");
        }
    }

    #[test]
    fn a_directory_that_cannot_be_on_a_path_is_written_out() {
        let (home, program) = programs(&["a:b"]);
        let call = ShellInvocation::new(&program, &search(&home, &[]));
        assert_eq!(call, ShellInvocation { export: None, word: program.display().to_string() });
    }
}
