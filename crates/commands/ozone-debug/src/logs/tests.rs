//! Both tools, from the command line to the output.

use std::fs;
use std::io::Write;

use clap::Parser;
use flate2::write::GzEncoder;
use ozone_config::Configuration;
use tempfile::TempDir;

use crate::DebugCommand;

#[derive(Parser)]
struct Cli {
    #[command(subcommand)]
    command: DebugCommand,
}

struct Logs(TempDir);

impl Logs {
    fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    fn path(&self, name: &str) -> String {
        self.0.path().join(name).to_str().unwrap().to_owned()
    }

    fn append(&self, name: &str, bytes: impl AsRef<[u8]>) {
        let file = fs::File::options().create(true).append(true).open(self.path(name));
        file.unwrap().write_all(bytes.as_ref()).unwrap();
    }

    fn audit(&self, command: &str, argument: &str) -> Result<String, String> {
        run(&["debug", "auditparser", &self.path("db"), command, argument])
    }

    fn load(&self, log: impl AsRef<[u8]>) -> Result<String, String> {
        fs::write(self.path("log"), log).unwrap();
        self.audit("load", &self.path("log"))
    }

    fn select(&self, columns: &str) -> String {
        self.audit("q", &format!("select {columns} from audit order by rowid")).unwrap()
    }

    fn container(&self, words: &str) -> Result<String, String> {
        let database = self.path("db");
        let words = "debug log container".split(' ').chain(words.split(' '));
        run(&words.chain(["--db", database.as_str()]).collect::<Vec<_>>())
    }

    fn parse(&self) -> Result<String, String> {
        run(&[
            "debug",
            "log",
            "container",
            "--db",
            &self.path("db"),
            "parse",
            "--path",
            &self.path(""),
        ])
    }
}

fn run(words: &[&str]) -> Result<String, String> {
    let mut out = Vec::new();
    let done = match Cli::try_parse_from(words).map_err(|error| error.to_string())?.command {
        DebugCommand::Auditparser(args) => super::audit::run(&args, &mut out),
        DebugCommand::Log(command) => {
            super::container::run(&Configuration::default(), &command, &mut out)
        }
        other => panic!("{other:?}"),
    };
    done.map(|()| String::from_utf8(out).unwrap()).map_err(|error| format!("{error:#}"))
}

fn gzip(text: &str) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(text.as_bytes()).unwrap();
    encoder.finish().unwrap()
}

fn entry(user: &str, params: &str, end: &str) -> String {
    format!(
        "2026-01-02 03:04:05,678 | INFO  | OMAudit | user={user} | ip=::1 | op=READ_KEY {params} | ret={end}\n"
    )
}

fn event(millis: usize, container: usize, bcsid: &str, state: &str) -> String {
    format!(
        "2026-01-02 03:04:05,{millis:03} | INFO  | ID={container} | Index=0 | BCSID={bcsid} | State={state} |  \n"
    )
}

#[test]
fn templates_count_each_entry_once_when_a_log_is_loaded_twice() {
    let logs = Logs::new();
    let log = ["g", "f", "e", "d", "c", "b"].map(|user| entry(user, "{}", "SUCCESS |  ")).concat();
    assert!(logs.load(&log).unwrap().ends_with("log has been loaded successfully\n"));
    logs.load(gzip(&(log + &entry("g", "{key=k}", "SUCCESS |")))).unwrap();
    let template = |name| logs.audit("template", name).unwrap();
    assert_eq!(template("top5users"), "g\t2\t\nb\t1\t\nc\t1\t\nd\t1\t\ne\t1\t\n\n");
    assert_eq!(template("top5cmds"), "READ_KEY\t7\t\n\n");
    assert_eq!(template("top5activetimebyseconds"), "2026-01-02 03:04:05\t7\t\n\n");
    assert_eq!(logs.select("avg(1), null, charindex(',', datetime)"), "1.0\tnull\t20\t\n\n");
}

#[test]
fn key_names_stay_text_in_the_format_of_each_writer() {
    let json = r#"{"key":"a\\|\"} | ret=SUCCESS | user=é"}"#;
    let sql = "{key=a | b'); DROP TABLE audit; --}";
    for (written, stored) in [
        (json, json),
        (sql, sql),
        (r"{key=a} \| ret=SUCCESS \\| é}", r"{key=a} | ret=SUCCESS \| é}"),
        ("{parts=[number: 1\nname: x\n]}", "{parts=[number: 1\nname: x\n]}"),
    ] {
        let logs = Logs::new();
        logs.load(entry("o'neil|x", written, "FAILURE | no key a | b")).unwrap();
        let row = logs.select("user, params, result, exception");
        assert_eq!(row, format!("o'neil|x\t{stored}\tFAILURE\tno key a | b\t\n\n"));
    }
}

#[test]
fn stack_traces_are_kept_in_a_log_with_crlf_bom_zeros_and_invalid_utf8() {
    let logs = Logs::new();
    let failed =
        entry("a", "{}", "FAILURE | perf={opLatencyMs=1} | OMException: no\n\tat A.b(A.java:1) ");
    let log =
        format!("\u{feff}{failed}\n\0\0{}", entry("b?", "{}", "SUCCESS |  ")).replace('\n', "\r\n");
    logs.load(log.bytes().map(|byte| if byte == b'?' { 0xff } else { byte }).collect::<Vec<_>>())
        .unwrap();
    assert_eq!(
        logs.select("user, exception"),
        "a\tOMException: no\nat A.b(A.java:1)\t\nb\u{fffd}\t\t\n\n"
    );
}

#[test]
fn a_truncated_entry_is_skipped_and_never_gets_the_result_of_the_next() {
    let logs = Logs::new();
    let (cut, next) =
        (entry("cut", r#"{"key":"k"}"#, "FAILURE"), entry("next", "{}", "SUCCESS | "));
    let mut log = String::new();
    for length in 0..cut.trim_end().len() {
        log.extend([&cut[..length], "\n", &next, &cut[..length], &next]);
    }
    let archive = gzip(&log);
    logs.load(&archive[..archive.len() - 10]).unwrap();
    logs.load(log).unwrap();
    assert_eq!(logs.select("distinct user, params, exception"), "next\t{}\t\t\n\n");
}

#[test]
fn wrong_files_and_statements_fail_and_change_nothing() {
    let logs = Logs::new();
    assert!(logs.audit("t", "top5users").unwrap_err().contains("create it with `load`"));
    logs.load(entry("a", "{}", "SUCCESS | ")).unwrap();
    assert!(logs.load("some text").unwrap_err().contains("is not an audit log"));
    let swapped = run(&["debug", "auditparser", &logs.path("log"), "load", &logs.path("db")]);
    assert!(swapped.unwrap_err().contains("not a database"));
    for sql in
        ["", "selec", "drop table audit", "delete from audit returning *", "select 1; select 2"]
    {
        assert!(logs.audit("query", sql).unwrap_err().starts_with("query failed"), "{sql}");
    }
    assert_eq!(logs.select("user"), "a\t\n\n");
}

#[test]
fn the_health_of_containers_follows_from_their_events() {
    // Each step is DATANODES:STATE[:BCSID].
    let cases = [
        ("abc:OPEN abc:QUASI_CLOSED abc:CLOSED", "has enough replicas"),
        ("abc:CLOSED c:DELETED", "is UNDER-REPLICATED"),
        ("abcd:CLOSED", "is OVER-REPLICATED"),
        ("ab:CLOSED c:CLOSED:9", "has MISMATCHED REPLICATION"),
        ("abc:QUASI_CLOSED", "might be QUASI_CLOSED_STUCK"),
        ("abc:OPEN a:UNHEALTHY", "has UNHEALTHY replicas"),
        ("abc:OPEN a:CLOSING", "might be OPEN_UNHEALTHY"),
        ("abc:OPEN a:DELETED a:OPEN", "might have duplicate OPEN state"),
        ("abcd:OPEN", "might have duplicate OPEN state"),
        ("abc:UNHEALTHY abc:DELETED", "is UNDER-REPLICATED"),
    ];
    let (logs, mut millis) = (Logs::new(), 0);
    for (id, (steps, _)) in cases.iter().enumerate() {
        for step in steps.split(' ') {
            let parts: Vec<_> = step.split(':').chain(["1"]).collect();
            for datanode in parts[0].chars() {
                millis += 1;
                logs.append(
                    &format!("dn-container.log.{datanode}"),
                    event(millis, id, parts[2], parts[1]),
                );
            }
        }
    }
    // The second run replaces the rows of the first.
    logs.parse().unwrap();
    logs.parse().unwrap();
    for (id, (_, diagnosis)) in cases.iter().enumerate() {
        let info = logs.container(&format!("info {id}")).unwrap();
        assert!(info.contains(&format!("\nContainer {id} {diagnosis}")), "{info}");
    }
    for (health, id, count) in [
        ("UNDER_REPLICATED", 1, 2),
        ("OVER_REPLICATED -l 1", 2, 4),
        ("QUASI_CLOSED_STUCK", 4, 3),
        ("UNHEALTHY -a", 5, 1),
    ] {
        let expected =
            format!("Container ID = {id} - Count = {count}\nNumber of containers listed: 1\n");
        assert_eq!(logs.container(&format!("list --health {health}")).unwrap(), expected);
    }
    assert_eq!(
        logs.container("duplicate-open").unwrap(),
        "Container ID: 7 - OPEN state count: 4\nContainer ID: 8 - OPEN state count: 4\n\
         Total containers that might have duplicate OPEN state : 2\n"
    );
    let limited = logs.container("list --lifecycle CLOSED -l 2").unwrap();
    assert!(limited.lines().nth(3).unwrap().contains("| b "), "not by container: {limited}");
    assert!(limited.ends_with("entries.\nNumber of containers listed: 2\n"), "{limited}");
    assert_eq!(logs.container("info 99").unwrap(), "Missing container with ID: 99\n");
    for wrong in ["list", "list --lifecycle OPEN --health UNHEALTHY", "list --lifecycle OPEN -l 0"]
    {
        assert!(logs.container(wrong).is_err(), "{wrong}");
    }
}

#[test]
fn a_log_directory_is_parsed_as_a_datanode_leaves_it() {
    let logs = Logs::new();
    logs.append("dn-audit-dn-1.log", entry("a", "{}", "SUCCESS | "));
    assert!(logs.parse().unwrap_err().contains("no container logs found"));
    logs.append("dn-container-dn-1-2026-01-02-1.log.gz", gzip(&event(1, 7, "0", "OPEN")));
    let lines = [
        event(2, 7, "5", "CLOSING"),
        event(2, 7, "5", "UNHEALTHY | Volume=/d | can't read offset=4\r\n\tat A.b(A.java:1)"),
        event(3, 7, "5", "CLOS"),
        event(4, 8, "0", "UNHEALTHY").replace("Index=0", "Index=2"),
    ];
    logs.append("dn-container-dn-1.log", lines.concat());
    logs.parse().unwrap();
    // A run that fails keeps the tables.
    logs.append("x.log.corrupt", b"\x1f\x8b is not a gzip header");
    assert!(logs.parse().unwrap_err().contains("x.log.corrupt"));

    let rows = |words| -> Vec<String> {
        let compact = |line: &str| line.split('|').map(str::trim).collect::<Vec<_>>().join("|");
        logs.container(words).unwrap().lines().skip(2).map(compact).collect()
    };
    let history = [
        "2026-01-02 03:04:05,001|7|dn-1|OPEN|0|No error|0",
        "2026-01-02 03:04:05,002|7|dn-1|CLOSING|5|No error|0",
        "2026-01-02 03:04:05,002|7|dn-1|UNHEALTHY|5|can't read offset=4|0",
        "Container 7 has UNHEALTHY replicas.",
    ];
    assert_eq!(rows("info 7"), history);
    let unhealthy = [
        "2026-01-02 03:04:05,002|dn-1|7|5|can't read offset=4|0",
        "Number of containers listed: 1",
    ];
    assert_eq!(rows("list --lifecycle UNHEALTHY"), unhealthy);
    assert_eq!(rows("list --lifecycle CLOSING"), ["No containers found for state: CLOSING"]);
}
