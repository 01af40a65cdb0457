//! Daemons as an operator runs them: `--daemon`, `admin reconfig` and `admin cert`, on a secure cluster with a site file.

#![cfg(feature = "daemons")]

use std::collections::BTreeMap;
use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

use test_support::{TIMEOUT, print_log_tail, reserve_port};

use crate::harness::checks::{check_data, check_log};
use crate::harness::{Outcome, command, files};

const DAEMONS: [&str; 3] = ["datanode", "om", "scm"];
const ADMINS: &str = "ozone.administrators";

const ADDRESSES: &str = "ozone.om.address ozone.om.http-address ozone.scm.http-address \
    hdds.datanode.http-address hdds.datanode.client.address ozone.scm.client.address";
const PORTS: &str = "ozone.om.ratis.port ozone.om.grpc.port ozone.scm.datanode.port \
    ozone.scm.block.client.port ozone.scm.security.service.port ozone.scm.ratis.port ozone.scm.grpc.port \
    hdds.container.ipc.port hdds.container.ratis.ipc.port hdds.container.ratis.admin.port \
    hdds.container.ratis.server.port hdds.datanode.replication.port";
const HOSTS: &str = "ozone.scm.names hdds.datanode.hostname ozonide.datanode.bind.host \
    ozone.scm.client.bind.host ozone.scm.block.client.bind.host ozone.scm.datanode.bind.host \
    ozone.scm.security.service.bind.host ozone.scm.http-bind-host ozone.om.http-bind-host \
    hdds.datanode.http-bind-host";
const ENABLED: &str = "ozone.security.enabled hdds.grpc.tls.enabled hdds.block.token.enabled \
    hdds.container.token.enabled ozone.acl.enabled";

/// A host with a configuration directory, whose daemons run in the background. Dropping it stops them and checks their logs.
struct Host {
    home: tempfile::TempDir,
    site: BTreeMap<&'static str, String>,
    expected_errors: &'static [&'static str],
}

impl Drop for Host {
    fn drop(&mut self) {
        for daemon in DAEMONS {
            self.run("cluster", &format!("--daemon stop {daemon}"));
        }
        for log in files(&self.path("logs")) {
            match std::thread::panicking() {
                true => print_log_tail(&log),
                false => check_log(&fs::read_to_string(log).unwrap(), self.expected_errors),
            }
        }
    }
}

impl Host {
    fn new() -> Self {
        let mut host = Self {
            home: tempfile::tempdir().unwrap(),
            site: BTreeMap::new(),
            expected_errors: &[],
        };
        let home = host.home.path().display().to_string();
        let script =
            format!("export OZONE_PID_DIR={home}/pids\nOZONE_LOG_DIR=$OZONE_PID_DIR/../logs\n");
        fs::write(host.path("ozone-env.sh"), script).unwrap();
        for (keys, prefix) in [(ADDRESSES, "127.0.0.1:"), (PORTS, "")] {
            for key in keys.split(' ') {
                host.site.insert(key, format!("{prefix}{}", reserve_port()));
            }
        }
        host.site.extend(HOSTS.split(' ').map(|key| (key, "127.0.0.1".to_owned())));
        host.set(&[
            ("ozone.metadata.dirs", &format!("{home}/metadata")),
            ("hdds.datanode.dir", &format!("{home}/data")),
            ("hdds.heartbeat.interval", "1s"),
            ("hdds.heartbeat.initial-interval", "200ms"),
            ("hdds.scm.safemode.min.datanode", "1"),
            ("ozone.replication", "ONE"),
            ("ozone.replication.type", "RATIS"),
            ("hdds.datanode.volume.min.free.space", "1MB"),
            ("hdds.datanode.volume.min.free.space.percent", "0"),
            ("hdds.datanode.volume.min.free.space.hard.limit.percent", "0"),
        ]);
        host
    }

    /// A secure cluster, whose administrator is `admin`.
    fn secure(settings: &[(&'static str, &str)]) -> Self {
        let mut host = Self::new();
        host.site.extend(ENABLED.split(' ').map(|key| (key, "true".to_owned())));
        host.set(&[
            ("ozonide.security.key.file", "${env.KEYS}"),
            (
                "ozone.acl.authorizer.class",
                "org.apache.hadoop.ozone.security.acl.OzoneNativeAuthorizer",
            ),
            (ADMINS, "admin,om,scm"),
        ]);
        host.set(settings);
        host.ok("cluster", "keys new cluster.keys");
        for user in ["admin", "alice", "bob"] {
            host.ok("cluster", &format!("keys give {user} -o {user}.keys"));
        }

        for words in ["scm --init", "--daemon start scm", "om --init", "--daemon start om"] {
            host.ok("cluster", words);
        }
        host
    }

    fn path(&self, name: &str) -> PathBuf {
        self.home.path().join(name)
    }

    fn set(&mut self, settings: &[(&'static str, &str)]) {
        self.site.extend(settings.iter().map(|(key, value)| (*key, (*value).to_owned())));
        let property = |(key, value)| {
            format!("<property><name>{key}</name><value>{value}</value></property>\n")
        };
        let properties: String = self.site.iter().map(property).collect();
        fs::write(
            self.path("ozone-site.xml"),
            format!("<configuration>\n{properties}</configuration>"),
        )
        .unwrap();
    }

    fn run(&self, user: &str, words: &str) -> Outcome {
        let mut command = command(self.home.path(), words);
        command.env("OZONE_CONF_DIR", self.home.path());
        command.env("OZONE_IDENT_STRING", "test").env("HOSTNAME", "host").env("OZONE_LOG", "info");
        Outcome::of(command.env("KEYS", self.path(&format!("{user}.keys"))))
    }

    fn code(&self, words: &str) -> i32 {
        self.run("cluster", words).code
    }

    fn may(&self, user: &str, words: &str) -> bool {
        self.run(user, words).is_ok()
    }

    #[track_caller]
    fn ok(&self, user: &str, words: &str) -> String {
        self.run(user, words).ok()
    }

    #[track_caller]
    fn error(&self, user: &str, words: &str) -> String {
        self.run(user, words).error()
    }

    fn reconfig(&self, service: &str, verb: &str) -> String {
        let address = &self.site[match service {
            "OM" => "ozone.om.address",
            "SCM" => "ozone.scm.client.address",
            _ => "hdds.datanode.client.address",
        }];
        format!("admin reconfig --service {service} --address {address} {verb}")
    }

    /// Changes the site file, has a daemon reread it, and returns the status.
    fn reconfigure(&mut self, service: &str, settings: &[(&'static str, &str)]) -> String {
        self.set(settings);
        self.ok("admin", &self.reconfig(service, "start"));
        self.ok("admin", &self.reconfig(service, "status"))
    }

    /// A page of the Ozone Manager, with the response's headers.
    fn page(&self, user: &str, path: &str) -> String {
        let header = self.ok(user, "keys header");
        let mut stream = TcpStream::connect(&self.site["ozone.om.http-address"]).unwrap();
        write!(stream, "GET {path} HTTP/1.0\r\n{}\r\n\r\n", header.trim()).unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).unwrap();
        response
    }

    fn log(&self, daemon: &str) -> String {
        fs::read_to_string(self.path(&format!("logs/ozone-test-{daemon}-host.log"))).unwrap()
    }

    /// Fails at once if a daemon that was started has exited: its pid file is then stale.
    #[track_caller]
    fn wait_until(&self, what: &str, mut done: impl FnMut() -> bool) {
        let end = Instant::now() + TIMEOUT;
        while !done() {
            for daemon in DAEMONS {
                let status = self.code(&format!("--daemon status {daemon}"));
                assert_ne!(status, 1, "the {daemon} exited before {what}");
            }
            assert!(Instant::now() < end, "{what} did not happen in {TIMEOUT:?}");
            std::thread::sleep(Duration::from_millis(100));
        }
    }
}

#[test]
fn a_daemon_is_started_once_and_stopped_and_a_failed_start_is_reported() {
    let host = Host::new();
    let pid_file = host.path("pids/ozone-test-scm.pid");
    assert_eq!((host.code("--daemon status scm"), host.code("--daemon stop scm")), (3, 0));
    assert_eq!((host.code("--daemon restart scm"), host.code("--daemon start version")), (1, 1));

    let error = host.error("cluster", "--daemon start scm");
    assert!(error.contains("--init") && error.contains("scm failed to start"), "{error}");
    assert!(!pid_file.exists());

    host.ok("cluster", "scm --init");
    host.ok("cluster", "--daemon=start scm");
    let pid = fs::read_to_string(&pid_file).unwrap().trim().to_owned();
    assert_eq!(host.code("--daemon status scm"), 0);
    let error = host.error("cluster", "--daemon start scm");
    assert_eq!(error, format!("scm is running as process {pid}.  Stop it first.\n"));
    assert!(host.path("logs/ozone-test-scm-host.out.1").exists());

    // The pid of a daemon in the pid file of another one is stale.
    fs::write(host.path("pids/ozone-test-om.pid"), &pid).unwrap();
    assert_eq!((host.code("--daemon status om"), host.code("--daemon stop om")), (1, 0));
    assert_eq!(host.code("--daemon status scm"), 0);

    host.wait_until("the start", || host.log("scm").contains("SCM is running"));
    host.ok("cluster", "--daemon stop scm");
    assert!(host.log("scm").contains("SCM stopped"));
    assert_eq!(host.code("--daemon status scm"), 3);
}

#[test]
fn a_stale_pid_file_is_removed_and_its_process_gets_no_signal() {
    let host = Host::new();
    let mut other = Command::new("sleep").arg("600").spawn().unwrap();
    fs::create_dir(host.path("pids")).unwrap();
    for text in [other.id().to_string().as_str(), "", "not a pid", "99999999999"] {
        fs::write(host.path("pids/ozone-test-om.pid"), text).unwrap();
        let codes =
            ["status", "stop", "status"].map(|mode| host.code(&format!("--daemon {mode} om")));
        assert_eq!(codes, [1, 0, 3], "{text:?}");
    }
    let ended = other.try_wait().unwrap();
    other.kill().and_then(|()| other.wait()).unwrap();
    assert_eq!(ended, None);
}

#[test]
fn a_running_cluster_is_reconfigured_by_its_administrators_only() {
    let mut host = Host::secure(&[
        ("ozone.directory.deleting.service.interval", "1h"),
        ("ozone.block.deleting.service.interval", "100ms"),
        ("ozone.key.deleting.limit.per.task", "0"),
        ("hdds.scm.safemode.log.interval", "1h"),
    ]);
    host.expected_errors = &["failed to reconfigure property"];
    host.wait_until("the OM's start", || host.may("admin", "sh volume create /vol"));
    let status = host.ok("admin", &host.reconfig("OM", "status"));
    assert!(
        status.starts_with("OM: Reconfiguring status") && status.ends_with("no task was found.\n")
    );

    scm_follows_its_new_settings(&mut host);
    host.ok("cluster", "--daemon start datanode");
    let batch = "admin reconfig --service DATANODE --in-service-datanodes properties";
    host.wait_until("the registration", || {
        host.ok("admin", batch).ends_with("1 nodes, failure 0 nodes.\n")
    });
    for service in ["OM", "SCM", "DATANODE"] {
        for verb in ["start", "status", "properties"] {
            let error = host.error("alice", &host.reconfig(service, verb));
            assert!(error.contains("Access denied for user alice"), "{service} {verb}: {error}");
        }
    }
    administrators_change(&mut host);
    a_malformed_value_changes_nothing(&mut host);
    om_deletion_follows_its_new_settings(&mut host);
    certificates_are_listed_and_keys_rotated(&host);
    check_data(|words| host.run("admin", words));
    only_administrators_lower_the_feature_level(&host);
}

fn scm_follows_its_new_settings(host: &mut Host) {
    let is_logged = |host: &Host| host.log("scm").contains("still in safe mode");
    assert!(!is_logged(host));
    let samples = ("hdds.scm.replication.container.sample.limit", "7");
    host.reconfigure("SCM", &[("hdds.scm.safemode.log.interval", "200ms"), samples]);
    host.wait_until("the safe mode message", || is_logged(host));
    let report = host.ok("admin", "admin container report --json");
    assert!(report.contains("\"sampleLimit\" : 7"), "{report}");

    let status = host.reconfigure("SCM", &[("hdds.scm.replication.event.timeout", "1m")]);
    assert!(status.contains("FAILED") && status.contains("must be less than"), "{status}");
    let status =
        host.reconfigure("SCM", &[("hdds.scm.replication.event.timeout.datanode.offset", "30s")]);
    assert_eq!(status.matches("SUCCESS").count(), 2, "{status}");
}

fn administrators_change(host: &mut Host) {
    let rights = |host: &Host, volume: &str| {
        [
            host.may("alice", &format!("sh volume create /{volume}")),
            host.may("alice", "admin replicationmanager start"),
            !host.page("alice", "/logLevel").contains("403 Forbidden"),
            host.may("bob", "sh volume info /vol"),
            host.may("bob", "admin scm finalizationstatus"),
        ]
    };
    assert_eq!(rights(host, "before"), [false; 5]);
    for (admins, readers, expected) in
        [("admin,om,scm,alice", "bob", true), ("admin,om,scm", "", false)]
    {
        for service in ["OM", "SCM"] {
            let status = host.reconfigure(
                service,
                &[(ADMINS, admins), ("ozone.readonly.administrators", readers)],
            );
            assert!(
                status.contains("SUCCESS: Changed property ozone.administrators\n\tFrom: \""),
                "{status}"
            );
        }
        assert_eq!(rights(host, &format!("is-{expected}")), [expected; 5]);
        assert_eq!(
            host.page("admin", "/conf?name=ozone.administrators").contains("alice"),
            expected
        );
    }
    // alice still owns the volume that she created.
    assert!(host.may("alice", "sh volume info /is-true"));
    host.reconfigure("OM", &[("ozone.blacklist.users", "alice")]);
    assert!(!host.may("alice", "sh volume info /is-true"));
}

fn a_malformed_value_changes_nothing(host: &mut Host) {
    const LIST_ALL: &str = "ozone.om.volume.listall.allowed";
    assert!(host.may("bob", "sh volume list --all"));
    host.reconfigure("OM", &[(LIST_ALL, "false")]);
    let status = host.reconfigure("OM", &[(LIST_ALL, "yes")]);
    let failed =
        format!("FAILED: Change property {LIST_ALL}\n\tFrom: \"false\"\n\tTo: \"yes\"\n\tError: ");
    assert!(status.contains(&failed) && status.contains("ozone-site.xml, line"), "{status}");
    assert!(!host.may("bob", "sh volume list --all"));

    // The clients read the site file too, so the daemon gets a broken file that only it sees.
    host.set(&[(LIST_ALL, "false")]);
    let intact = host.path("intact");
    fs::create_dir(&intact).unwrap();
    fs::copy(host.path("ozone-site.xml"), intact.join("ozone-site.xml")).unwrap();
    fs::write(host.path("ozone-site.xml"), "<configuration>").unwrap();
    let command = |verb| format!("--config intact {}", host.reconfig("OM", verb));
    assert!(host.error("admin", &command("start")).contains("ozone-site.xml"));
    assert!(host.ok("admin", &command("status")).contains("FAILED"));
    host.set(&[]);
}

fn om_deletion_follows_its_new_settings(host: &mut Host) {
    let root = format!("ofs://{}/vol/bucket", host.site["ozone.om.address"]);
    host.ok("admin", "sh bucket create /vol/bucket");
    host.ok("admin", &format!("fs -mkdir -p {root}/a/b"));
    host.ok("admin", &format!("fs -put ozone-site.xml ozone-env.sh {root}/a/b"));
    host.ok("admin", &format!("fs -rm -r -skipTrash {root}/a"));
    let (directories, keys) = ("purged deleted directories", "to SCM for deletion");
    assert!(!host.log("om").contains(directories));
    host.reconfigure("OM", &[("ozone.directory.deleting.service.interval", "100ms")]);
    host.wait_until("directory deletion", || host.log("om").contains(directories));
    assert!(!host.log("om").contains(keys));
    host.reconfigure("OM", &[("ozone.key.deleting.limit.per.task", "1")]);
    host.wait_until("two runs of one key", || {
        host.log("om").matches(&format!("{keys} keys=1")).count() == 2
    });
}

fn certificates_are_listed_and_keys_rotated(host: &Host) {
    let serials = |options: &str| -> Vec<u64> {
        let list = host.ok("alice", &format!("admin cert list --json{options}"));
        let list: Vec<serde_json::Value> = serde_json::from_str(&list).unwrap();
        list.iter().map(|it| it["serialNumber"].as_u64().unwrap()).collect()
    };
    let all = serials("");
    assert_eq!(all.len(), 4, "those of the root, SCM, the OM and the datanode");
    assert_eq!(serials(" --role scm"), all[..2]);
    assert_eq!(serials(&format!(" --start {} --count 2", all[1])), all[1..3]);
    let table = host.ok("alice", "admin cert list");
    assert!(
        table.starts_with(
            "Certificate list:(BatchSize=20, CertCount=4)\nSerialNumber      Valid From"
        )
    );
    let info = host.ok("alice", &format!("admin cert info {}", all[3]));
    assert!(
        info.contains(&format!("SerialNumber: {}\n", all[3])) && info.contains("SubjectDN: CN="),
        "{info}"
    );
    assert!(host.error("alice", "admin cert info 999").contains("CERTIFICATE_NOT_FOUND"));

    host.error("alice", "admin scm rotate --force");
    let rotate = "-Dozonide.login.principal=scm/127.0.0.1 admin scm rotate";
    assert_eq!(host.ok("cluster", rotate), "");
    let before = host.ok("admin", "admin om fetch-key");
    assert!(
        host.ok("cluster", &format!("{rotate} --force"))
            .starts_with("Secret key rotation is complete.")
    );
    assert_ne!(host.ok("admin", "admin om fetch-key"), before);
}

fn only_administrators_lower_the_feature_level(host: &Host) {
    host.error("alice", "admin om lower-feature-level 3");
    assert!(
        host.ok("admin", "admin om lower-feature-level 3").starts_with("The feature level is 3")
    );
    assert!(host.error("admin", "admin om lower-feature-level 4").contains("must be from 1 to 3"));
    assert_eq!(host.ok("admin", "admin om finalizationstatus").trim(), "FINALIZATION_REQUIRED");
}

#[test]
fn admin_commands_need_a_service_id_if_several_are_configured() {
    let mut host = Host::new();
    host.set(&[("ozone.om.service.ids", "one,two")]);
    for verb in [
        "roles",
        "finalizationstatus",
        "cancelprepare",
        "fetch-key",
        "list-open-files",
        "lower-feature-level 1",
        "transfer -r",
    ] {
        let error = host.error("admin", &format!("admin om {verb}"));
        assert!(
            error.starts_with("There is no Ozone Manager service ID specified"),
            "{verb}: {error}"
        );
    }
}
