//! `ozone local run`, the way the README starts it.

#![cfg(feature = "daemons")]

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use bytes::Bytes;
use hdds_client::{BlockLocation, BlockWriter};
use om_proto::{CommitKeyRequest, CreateFileRequest, KeyArgs, KeyLocation, OmRequest, Type};
use ozone_client::{OmAddress, OzoneClient};
use ozone_config::{Configuration, Sources};
use test_support::{Daemon, TIMEOUT};

const PROGRAM: &str = env!("CARGO_BIN_EXE_ozone");

fn start(data: &Path, options: &[&str]) -> Daemon {
    let mut command = Command::new(PROGRAM);
    command.args(["local", "run", "--scm-port", "0", "--om-port", "0", "--data-dir"]).arg(data);
    Daemon::spawn(command.args(options))
}

#[test]
fn a_new_cluster_stores_an_object_reads_it_and_ends_without_a_trace_when_asked() {
    let home = tempfile::tempdir().unwrap();
    let data = home.path().join("cluster");
    let mut cluster = start(&data, &["--try", "--ephemeral"]);
    cluster.wait_for_line("Stored ");
    assert_eq!(cluster.stop(), Some(0));
    assert!(!data.exists(), "an ephemeral cluster leaves its directory behind");
}

#[test]
fn a_signal_counts_whenever_it_comes() {
    let home = tempfile::tempdir().unwrap();
    // While it starts, while the object is stored, and behind that.
    for (n, line) in [None, Some("Ozone is running"), Some("Press Ctrl-C"), Some("Stored ")]
        .into_iter()
        .enumerate()
    {
        let data = home.path().join(n.to_string());
        let mut cluster = start(&data, &["--datanodes", "1", "--try", "--ephemeral"]);
        match line {
            Some(line) => drop(cluster.wait_for_line(line)),
            None => appears(&mut cluster, &data.join("scm/scm.db")),
        }
        let code = cluster.stop();
        assert!([Some(0), Some(143)].contains(&code), "{line:?}: {code:?}");
        assert!(!data.exists(), "{line:?}: an ephemeral cluster leaves its directory behind");
    }
}

#[test]
fn a_decommission_that_starts_nothing_says_so() {
    let home = tempfile::tempdir().unwrap();
    let data = home.path().join("cluster");
    let mut cluster = start(&data, &["--datanodes", "1"]);
    cluster.banner();
    let decommission = |input: &str| {
        let hosts = home.path().join("hosts");
        fs::write(&hosts, input).unwrap();
        let mut command = Command::new(PROGRAM);
        command.args(["admin", "datanode", "decommission", "--force", "-"]);
        command.env("OZONE_CONF_DIR", data.join("conf")).stdin(fs::File::open(hosts).unwrap());
        let output = command.output().unwrap();
        let [out, errors] = [output.stdout, output.stderr].map(|it| String::from_utf8(it).unwrap());
        (output.status.success(), out, errors)
    };
    for (input, message) in [
        ("", "No host was specified"),
        ("# rack 3\n", "No host was specified"),
        ("127.0.0.1\n127.0.0.9\n", "Nothing was started"),
    ] {
        let (is_success, out, errors) = decommission(input);
        assert!(
            !is_success && out.is_empty() && errors.contains(message),
            "{input:?}: {out}{errors}"
        );
    }
    let (is_success, out, errors) = decommission("# rack 3\n127.0.0.1\n");
    assert!(is_success, "{errors}");
    assert_eq!(out, "Started decommissioning datanode(s):\n127.0.0.1\n");
}

/// Waits for a file that a start makes.
fn appears(cluster: &mut Daemon, path: &Path) {
    let started = Instant::now();
    while !path.exists() {
        assert!(started.elapsed() < TIMEOUT, "{} never appears", path.display());
        assert!(cluster.is_running(), "ended before {}", path.display());
        std::thread::sleep(Duration::from_millis(1));
    }
}

/// Addresses that a process listens on.
fn listening(process: u32) -> BTreeSet<String> {
    let sockets: BTreeSet<String> = fs::read_dir(format!("/proc/{process}/fd"))
        .unwrap()
        .filter_map(|entry| fs::read_link(entry.ok()?.path()).ok())
        .filter_map(|link| {
            Some(link.to_str()?.strip_prefix("socket:[")?.strip_suffix(']')?.to_owned())
        })
        .collect();
    let mut found = BTreeSet::new();
    for table in ["tcp", "tcp6"] {
        let table = fs::read_to_string(format!("/proc/{process}/net/{table}")).unwrap_or_default();
        for line in table.lines().skip(1) {
            let fields: Vec<_> = line.split_whitespace().collect();
            if fields[3] == "0A" && sockets.contains(fields[9]) {
                found.insert(fields[1].to_owned());
            }
        }
    }
    found
}

/// What a command answers, which has to succeed in the end: a new leader may have to be found first.
fn ozone(data: &Path, arguments: &[&str]) -> String {
    let output = Command::new(PROGRAM)
        .args(arguments)
        .env("OZONE_CONF_DIR", data.join("conf"))
        .output()
        .unwrap();
    assert!(output.status.success(), "{arguments:?}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

fn leader(data: &Path) -> String {
    let roles = ozone(data, &["admin", "om", "roles"]);
    let leader = roles.lines().find(|line| line.contains(": LEADER")).expect(&roles);
    leader.split(' ').next().unwrap().to_owned()
}

#[test]
fn keys_are_written_and_read_while_the_leaders_are_away() {
    let home = tempfile::tempdir().unwrap();
    let data = home.path().join("cluster");
    let mut cluster = start(&data, &["--om", "3", "--scm", "3", "--datanodes", "1", "--try"]);
    cluster.wait_for_line("Stored ");
    let file = home.path().join("file");
    fs::write(&file, "text").unwrap();
    let file = file.to_str().unwrap();
    ozone(&data, &["sh", "volume", "create", "/away"]);
    ozone(&data, &["sh", "bucket", "create", "/away/bucket"]);
    ozone(&data, &["sh", "key", "put", "/away/bucket/before", file]);

    let first = leader(&data);
    ozone(&data, &["local", "stop", &first]);
    assert_eq!(ozone(&data, &["sh", "key", "cat", "/away/bucket/before"]), "text");
    ozone(&data, &["sh", "key", "put", "/away/bucket/meanwhile", file]);
    assert_ne!(leader(&data), first);

    let mut transfer = Command::new(PROGRAM);
    transfer
        .args(["admin", "om", "transfer", "-n", &first])
        .env("OZONE_CONF_DIR", data.join("conf"));
    let error = String::from_utf8(transfer.output().unwrap().stderr).unwrap();
    assert!(error.contains(&format!("leadership to {first}: it is down")), "{error}");

    ozone(&data, &["local", "start", &first]);
    let second = leader(&data);
    ozone(&data, &["admin", "om", "transfer", "-n", &first]);
    assert_ne!(first, second);
    assert_eq!(leader(&data), first);
    assert_eq!(ozone(&data, &["sh", "key", "cat", "/away/bucket/meanwhile"]), "text");

    // The first SCM began the service, and leads it.
    ozone(&data, &["local", "stop", "scm1"]);
    assert!(ozone(&data, &["admin", "scm", "roles"]).contains(":LEADER:"));
    ozone(&data, &["sh", "key", "put", "/away/bucket/last", file]);
    ozone(&data, &["local", "start", "scm1"]);
    assert_eq!(cluster.stop(), Some(0));

    // Next time all members come up together, however they were called for.
    let mut cluster = start(&data, &["--datanodes", "1"]);
    cluster.banner();
    assert_eq!(ozone(&data, &["sh", "key", "cat", "/away/bucket/last"]), "text");
    assert_eq!(ozone(&data, &["admin", "scm", "roles"]).lines().count(), 3);
    assert_eq!(cluster.stop(), Some(0));
}

#[test]
fn every_port_of_every_daemon_is_on_the_host_alone() {
    let home = tempfile::tempdir().unwrap();
    for (host, hexadecimal, members) in
        [("127.0.0.1", "0100007F:", "1"), ("127.0.0.9", "0900007F:", "3")]
    {
        let options = ["--host", host, "--om", members, "--scm", members];
        let mut cluster = start(&home.path().join(host), &options);
        cluster.banner();
        let found = listening(cluster.pid());
        assert!(found.len() >= 3 * 5, "only {found:?}");
        let elsewhere: Vec<_> =
            found.iter().filter(|address| !address.starts_with(hexadecimal)).collect();
        assert!(elsewhere.is_empty(), "{elsewhere:?} are not on {host}");
        assert_eq!(cluster.stop(), Some(0));
    }
}

#[test]
fn what_it_prints_works_copied_as_it_is_on_every_start() {
    let home = tempfile::tempdir().unwrap();
    let data = home.path().join("a cluster");
    for options in [&["--try"][..], &[]] {
        let mut cluster = start(&data, options);
        cluster.wait_for_line("Make a bucket");
        let commands = cluster.banner().join("\n");
        let mut shell = Command::new("sh");
        shell.args(["-e", "-c", &commands]).current_dir(home.path()).env("PATH", "/usr/bin:/bin");
        let done = shell.env_remove("OZONE_CONF_DIR").output().unwrap();
        let (out, err) =
            (String::from_utf8_lossy(&done.stdout), String::from_utf8_lossy(&done.stderr));
        assert!(done.status.success(), "{commands}\n{out}{err}");
        assert!(out.contains("/vol/bucket/hosts"), "{commands}\n{out}{err}");
        assert_eq!(cluster.stop(), Some(0));
    }
}

#[test]
fn a_first_start_that_was_killed_is_gone_on_with() {
    let home = tempfile::tempdir().unwrap();
    // What appears one after the other while a cluster is made.
    let stages = ["ports", "conf/core-site.xml", "scm/scm.db", "om/om.db", "dn1/data", "dn1/ratis"];
    for stage in stages {
        let data = home.path().join(stage.replace('/', "-"));
        let mut interrupted = start(&data, &["--datanodes", "1"]);
        appears(&mut interrupted, &data.join(stage));
        drop(interrupted);
        let mut cluster = start(&data, &["--datanodes", "1", "--try"]);
        cluster.wait_for_line("Stored ");
        assert_eq!(cluster.stop(), Some(0));
    }
}

#[test]
fn a_second_cluster_on_the_same_directory_is_rejected_by_name() {
    let home = tempfile::tempdir().unwrap();
    let mut first = start(home.path(), &[]);
    first.banner();
    for format in ["if-needed", "always"] {
        let second = Command::new(PROGRAM)
            .args([
                "local",
                "run",
                "--scm-port",
                "0",
                "--om-port",
                "0",
                "--format",
                format,
                "--data-dir",
            ])
            .arg(home.path())
            .output()
            .unwrap();
        let said = String::from_utf8_lossy(&second.stderr);
        assert!(!second.status.success());
        assert!(said.contains(&format!("process {}", first.pid())), "{said}");
    }
    assert_eq!(first.stop(), Some(0));
}

#[tokio::test]
async fn a_file_whose_writer_is_gone_is_closed_with_everything_that_datanodes_have() {
    let home = tempfile::tempdir().unwrap();
    let data = home.path().join("cluster");
    let settings = [
        "ozone.fs.hsync.enabled=true",
        "ozone.hbase.enhancements.allowed=true",
        "ozone.om.lease.soft.limit=0s",
    ];
    let settings: Vec<&str> = settings.iter().flat_map(|setting| ["-D", setting]).collect();
    let mut cluster = start(&data, &settings);
    cluster.banner();
    ozone(&data, &["sh", "volume", "create", "/vol"]);
    ozone(&data, &["sh", "bucket", "create", "/vol/tree"]);

    // A writer has 3 bytes known to the Ozone Manager, then writes on and dies.
    let sources = Sources { directory: Some(data.join("conf")), ..Sources::default() };
    let conf = Configuration::load(&sources).unwrap();
    let client = OzoneClient::new(&conf, &OmAddress::Configured).unwrap();
    let args = KeyArgs {
        volume_name: "vol".to_owned(),
        bucket_name: "tree".to_owned(),
        key_name: "log".to_owned(),
        data_size: Some(10),
        ..KeyArgs::default()
    };
    let create = CreateFileRequest {
        key_args: args.clone(),
        is_recursive: true,
        is_overwrite: false,
        client_id: None,
    };
    let request = OmRequest {
        cmd_type: Type::CreateFile.into(),
        create_file_request: Some(Box::new(create)),
        ..OmRequest::default()
    };
    let created = client.om().submit(request).await.unwrap().create_file_response.unwrap();
    let block = created.key_info.unwrap().key_location_list[0].key_locations[0].clone();
    let location = BlockLocation::from_wire(
        &block.block_id,
        block.offset,
        block.length,
        block.token.as_ref(),
        block.pipeline.as_ref(),
    );
    let mut writer = BlockWriter::new(client.datanodes(), &location).unwrap();
    writer.write(Bytes::from_static(b"0123456789"), false).await.unwrap();
    writer.finish().await.unwrap();
    let reported = KeyLocation { length: 3, pipeline: None, ..block };
    let commit = CommitKeyRequest {
        key_args: KeyArgs { data_size: Some(3), key_locations: vec![reported], ..args },
        client_id: created.id.unwrap(),
        hsync: Some(true),
        ..Default::default()
    };
    let request = OmRequest {
        cmd_type: Type::CommitKey.into(),
        commit_key_request: Some(Box::new(commit)),
        ..OmRequest::default()
    };
    client.om().submit(request).await.unwrap();
    assert_eq!(ozone(&data, &["fs", "-cat", "/vol/tree/log"]), "0123456789");

    for _ in 0..2 {
        let said = ozone(&data, &["admin", "om", "lease", "recover", "--path", "/vol/tree/log"]);
        assert_eq!(said.trim(), "Lease recovery SUCCEEDED on /vol/tree/log");
        assert_eq!(ozone(&data, &["fs", "-cat", "/vol/tree/log"]), "0123456789");
    }
    assert_eq!(cluster.stop(), Some(0));
}
