//! `ozone admin` when something is wrong: members that are down, expired certificates, invalid arguments.

#![cfg(feature = "daemons")]

use std::io::{BufRead, BufReader};
use std::net::TcpListener;
use std::process::{Child, Stdio};

use serde_json::Value;
use test_support::reserve_port;

use crate::harness::cluster::Cluster;
use crate::harness::{Outcome, retry};

/// Killed when it is dropped.
struct Process(Child);

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn admin(cluster: &Cluster, words: &str) -> Outcome {
    cluster.run(&format!("admin {words}"))
}

/// Repeats a command until it succeeds and prints `text`.
fn until(cluster: &Cluster, words: &str, text: &str) -> String {
    retry(|| match admin(cluster, words) {
        outcome if outcome.is_ok() && outcome.out.contains(text) => Ok(outcome.out),
        outcome => Err(format!("{outcome:#?}")),
    })
}

#[test]
fn roles_reports_members_that_are_down_and_a_missing_leader() {
    let cluster = Cluster::builder().options("--om 3 --scm 3").start();
    let conf = cluster.conf();
    for (kind, other, list, key) in [
        ("om", "scm", "ozoneManagers", "ozone.om.address"),
        ("scm", "om", "scms", "ozone.scm.client.address"),
    ] {
        let status: Value = serde_json::from_str(&until(&cluster, "status --json", "OK")).unwrap();
        let service = conf.get(&format!("ozone.{kind}.service.ids")).unwrap().unwrap();
        let listener = TcpListener::bind(("127.0.0.1", reserve_port())).unwrap();
        let address = listener.local_addr().unwrap();
        // The option that gives a member this address, and what `roles` says once the port is closed.
        let moved = |role: &str| {
            let member = status[list].as_array().unwrap().iter().find(|it| it["role"] == role);
            let id = member.unwrap()["id"].as_str().unwrap();
            (format!("-D{key}.{service}.{id}={address}"), format!("{id} ({address}) is down: "))
        };

        let (option, down) = moved("FOLLOWER");
        assert_eq!(admin(&cluster, &format!("{other} roles {option}")).code, 0);
        listener.set_nonblocking(true).unwrap();
        assert!(listener.accept().is_err(), "{other} roles probed an {kind}");
        drop(listener);

        let Outcome { code, out, err: error, .. } =
            admin(&cluster, &format!("{kind} roles {option}"));
        assert_eq!((code, out.lines().count()), (0, 3), "{out}{error}");
        assert!(error.starts_with(&down) && !error.contains("no leader"), "{error}");

        let (option, down) = moved("LEADER");
        let mut command = cluster.command(&format!("admin {kind} roles {option}"));
        let mut waiting = Process(command.stderr(Stdio::piped()).spawn().unwrap());
        let lines = BufReader::new(waiting.0.stderr.take().unwrap()).lines();
        let lines: Vec<String> = lines.map_while(Result::ok).take(2).collect();
        assert!(lines[0].starts_with(&down), "{lines:?}");
        assert!(lines[1].starts_with("There is no leader: 2 of 3 members"), "{lines:?}");
    }
}

#[test]
fn cert_clean_removes_expired_certificates_and_keeps_valid_ones() {
    let settings = [
        "hdds.x509.default.duration=PT20S",
        "hdds.x509.renew.grace.duration=PT10S",
        "hdds.block.token.expiry.time=10s",
    ];
    let cluster = Cluster::builder().secure().settings(&settings).start();
    let authorities = until(&cluster, "cert list --role scm", "CertCount=2");
    let removed =
        until(&cluster, "cert clean", "List of removed expired certificates:\nSerialNumber");
    let serial = removed.lines().nth(2).unwrap().split(' ').next().unwrap();
    assert!(admin(&cluster, &format!("cert info {serial}")).err.contains("CERTIFICATE_NOT_FOUND"));
    assert_eq!(admin(&cluster, "cert list --role scm").out, authorities);
}

#[test]
fn invalid_requests_are_rejected_in_the_words_of_the_java_tool() {
    let cluster = Cluster::builder().options("--om 1").start();
    for (words, expected_code, text) in [
        ("--set=ozone.om.service.ids=a,b om roles", 255, "no Ozone Manager service ID specified"),
        (
            "--set=ozone.om.service.ids=a,b om transfer -id=c -r",
            255,
            "Service ID specified does not match",
        ),
        (
            "--set=ozone.om.service.ids=a,b om transfer -id=b -r",
            255,
            "Could not find any configured addresses for OM.",
        ),
        ("container info 1 -2 0.5 abc", 2, "Invalid container IDs: -2 0.5 abc"),
        ("container report --suppress 999", 255, "Failed to suppress 1 container(s)."),
        ("container list --state nonsense", 2, "Usage: "),
        ("pipeline close nonsense", 255, "Invalid UUID string: nonsense"),
        ("pipeline create -t RATIS -f ONE", 255, "Cannot create pipeline"),
        ("pipeline list -r ONE", 255, "Replication type is required if replication is set"),
        ("pipeline list -r ONE -ffc ONE", 2, "Factor and replication are mutually exclusive"),
        ("datanode usageinfo --uuid=nonsense", 255, "Invalid UUID string: nonsense"),
        ("datanode usageinfo -m -c 0", 2, "Count must be an integer greater than 0.\nUsage: "),
        ("safemode", 2, "Missing required subcommand"),
    ] {
        admin(&cluster, words).fails(expected_code, text);
    }
}
