//! `ozone local run`, the way the README starts it.

#![cfg(feature = "daemons")]

use std::collections::BTreeSet;
use std::fs;
use std::process::Command;
use std::time::{Duration, Instant};

use test_support::TIMEOUT;

use crate::harness::Outcome;
use crate::harness::cluster::Cluster;

#[test]
fn an_ephemeral_cluster_stores_an_object_and_deletes_its_directory_on_sigterm() {
    let mut cluster = Cluster::builder().options("--try --ephemeral").spawn();
    cluster.skip_fsck("the cluster deletes itself");
    cluster.daemon().wait_for_line("Stored ");
    assert_eq!(cluster.daemon().stop(), Some(0));
    assert!(!cluster.data.exists(), "an ephemeral cluster leaves its directory behind");
}

#[test]
fn sigterm_stops_an_ephemeral_cluster_in_every_phase_of_its_start() {
    // The cluster is stopped while it starts, while the object is being stored, and after that.
    for line in [None, Some("Ozone is running"), Some("Press Ctrl-C"), Some("Stored ")] {
        let mut cluster = Cluster::builder().datanodes(1).options("--try --ephemeral").spawn();
        cluster.skip_fsck("the cluster deletes itself");
        match line {
            Some(line) => drop(cluster.daemon().wait_for_line(line)),
            None => appears(&mut cluster, "scm/scm.db"),
        }
        let code = cluster.daemon().stop();
        assert!([Some(0), Some(143)].contains(&code), "{line:?}: {code:?}");
        assert!(
            !cluster.data.exists(),
            "{line:?}: an ephemeral cluster leaves its directory behind"
        );
    }
}

#[test]
fn a_decommission_without_hosts_or_with_an_unknown_host_fails() {
    let cluster = Cluster::builder().datanodes(1).start();
    let decommission = |hosts: &str| {
        Outcome::with_input(&mut cluster.command("admin datanode decommission --force -"), hosts)
    };
    for (input, message) in [
        ("", "No host was specified"),
        ("# rack 3\n", "No host was specified"),
        ("127.0.0.1\n127.0.0.9\n", "Nothing was started"),
    ] {
        let Outcome { code, out, err, .. } = decommission(input);
        assert!(code != 0 && out.is_empty() && err.contains(message), "{input:?}: {out}{err}");
    }
    let out = decommission("# rack 3\n127.0.0.1\n").ok();
    assert_eq!(out, "Started decommissioning datanode(s):\n127.0.0.1\n");
}

/// Waits until the starting cluster has created a file.
fn appears(cluster: &mut Cluster, name: &str) {
    let (path, started) = (cluster.data.join(name), Instant::now());
    while !path.exists() {
        assert!(started.elapsed() < TIMEOUT, "{} never appears", path.display());
        assert!(cluster.daemon().is_running(), "ended before {}", path.display());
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

fn leader(cluster: &Cluster) -> String {
    let roles = cluster.ok("admin om roles");
    let leader = roles.lines().find(|line| line.contains(": LEADER")).expect(&roles);
    leader.split(' ').next().unwrap().to_owned()
}

#[test]
fn keys_are_written_and_read_across_failovers_of_the_om_and_scm() {
    let mut cluster = Cluster::builder().datanodes(1).options("--om 3 --scm 3 --try").spawn();
    cluster.daemon().wait_for_line("Stored ");
    fs::write(cluster.home().join("file"), "text").unwrap();
    cluster.ok("sh volume create /away");
    cluster.ok("sh bucket create /away/bucket");
    cluster.ok("sh key put /away/bucket/before file");

    let first = leader(&cluster);
    cluster.stop_member(&first);
    assert_eq!(cluster.ok("sh key cat /away/bucket/before"), "text");
    cluster.ok("sh key put /away/bucket/meanwhile file");
    assert_ne!(leader(&cluster), first);

    let transfer = format!("admin om transfer -n {first}");
    let error = cluster.run(&transfer).err;
    assert!(error.contains(&format!("leadership to {first}: it is down")), "{error}");

    cluster.start_member(&first);
    let second = leader(&cluster);
    cluster.ok(&transfer);
    assert_ne!(first, second);
    assert_eq!(leader(&cluster), first);
    assert_eq!(cluster.ok("sh key cat /away/bucket/meanwhile"), "text");

    // The first SCM began the service, and leads it.
    cluster.stop_member("scm1");
    assert!(cluster.ok("admin scm roles").contains(":LEADER:"));
    cluster.ok("sh key put /away/bucket/last file");
    Outcome::of(cluster.command("local start scm1 --data-dir").arg(&cluster.data)).ok();
    assert_eq!(cluster.daemon().stop(), Some(0));

    // The next start brings up all members together, although its options do not ask for them.
    cluster.restart_as(Cluster::builder().datanodes(1));
    assert_eq!(cluster.ok("sh key cat /away/bucket/last"), "text");
    assert_eq!(cluster.ok("admin scm roles").lines().count(), 3);
    assert_eq!(cluster.finish(), Some(0));
}

#[test]
fn every_daemon_listens_only_on_the_given_host() {
    for (host, hexadecimal, members) in
        [("127.0.0.1", "0100007F:", "1"), ("127.0.0.9", "0900007F:", "3")]
    {
        let options = format!("--host {host} --om {members} --scm {members}");
        let mut cluster = Cluster::builder().options(&options).start();
        let found = listening(cluster.daemon().pid());
        assert!(found.len() >= 3 * 5, "only {found:?}");
        let elsewhere: Vec<_> =
            found.iter().filter(|address| !address.starts_with(hexadecimal)).collect();
        assert!(elsewhere.is_empty(), "{elsewhere:?} are not on {host}");
        assert_eq!(cluster.finish(), Some(0));
    }
}

#[test]
fn the_commands_in_the_banner_work_on_a_first_start_and_a_restart() {
    let run_commands = |cluster: &mut Cluster| {
        cluster.daemon().wait_for_line("Make a bucket");
        let commands = cluster.daemon().banner().join("\n");
        let mut shell = Command::new("sh");
        shell
            .args(["-e", "-c", &commands])
            .current_dir(cluster.home())
            .env("PATH", "/usr/bin:/bin");
        let out = Outcome::of(shell.env_remove("OZONE_CONF_DIR")).ok();
        assert!(out.contains("/vol/bucket/hosts"), "{commands}\n{out}");
    };
    let mut cluster = Cluster::builder().directory("a cluster").options("--try").spawn();
    run_commands(&mut cluster);
    assert_eq!(cluster.daemon().stop(), Some(0));
    cluster.respawn(Cluster::builder());
    run_commands(&mut cluster);
    assert_eq!(cluster.finish(), Some(0));
}

#[test]
fn a_first_start_that_was_killed_is_completed_by_the_next() {
    // These files appear one after the other while a new cluster is created. The start is interrupted at each.
    let stages = ["ports", "conf/core-site.xml", "scm/scm.db", "om/om.db", "dn1/data", "dn1/ratis"];
    for stage in stages {
        let mut cluster = Cluster::builder().datanodes(1).spawn();
        appears(&mut cluster, stage);
        cluster.respawn(Cluster::builder().datanodes(1).options("--try"));
        cluster.daemon().wait_for_line("Stored ");
        assert_eq!(cluster.finish(), Some(0));
    }
}

#[test]
fn a_second_cluster_on_the_same_directory_is_rejected_with_the_pid_of_the_first() {
    let mut first = Cluster::start();
    for format in ["if-needed", "always"] {
        let second =
            format!("local run --scm-port 0 --om-port 0 --format {format} --data-dir cluster");
        let said = first.run(&second).error();
        assert!(said.contains(&format!("process {}", first.daemon().pid())), "{said}");
    }
    assert_eq!(first.finish(), Some(0));
}
